//! The traits that the application implements.

use std::io::{self, Read, Write};

use crate::application::data::Data;
use crate::application::snapshot_view::SnapshotView;
use crate::application::undeclared::default_durable;

/// The application's logic: a state that changes only through commands.
///
/// Every member applies the same commands in the same order to its own instance. The result must
/// therefore depend only on the state and the command, and not on the clock, random numbers, the
/// iteration order of a `HashMap`, or files. The proposer puts such inputs into the command.
///
/// ```
/// use std::io::{self, Read, Write};
/// use seawall_replica::StateMachine;
///
/// #[derive(Default)]
/// struct Counter(u64);
///
/// impl StateMachine for Counter {
///     type Command = u64;
///     type Answer = u64;
///
///     fn apply(&mut self, add: u64) -> u64 {
///         self.0 += add;
///         self.0
///     }
///
///     fn save(&self, to: &mut dyn Write) -> io::Result<()> {
///         to.write_all(&self.0.to_le_bytes())
///     }
///
///     fn load(&mut self, from: &mut dyn Read) -> io::Result<()> {
///         let mut bytes = [0; 8];
///         from.read_exact(&mut bytes)?;
///         self.0 = u64::from_le_bytes(bytes);
///         Ok(())
///     }
/// }
/// ```
pub trait StateMachine: Send + Sync + 'static {
    /// A change to the state.
    type Command: Data;
    /// The result of a command, which its proposer receives.
    type Answer: Data;

    /// Applies a command. It cannot fail: a rejection is an answer like any other.
    ///
    /// It may run on a thread of the tokio runtime, and reads wait for it, so it should be fast.
    /// If it can be slow, set [`HostOptions::isolate_apply`](crate::HostOptions::isolate_apply).
    /// If it blocks there, the whole host falls silent, and other hosts replace its leaders. A
    /// panic fails this replica, and every other replica when it reaches the same command.
    fn apply(&mut self, command: Self::Command) -> Self::Answer;

    /// Applies a command with its log index. The library calls only this method, which by default
    /// calls [`StateMachine::apply`].
    ///
    /// The index is the same on every member and increases with every command, with gaps. That
    /// makes it a fencing token, or a revision for watches.
    fn apply_at(&mut self, index: u64, command: Self::Command) -> Self::Answer {
        let _ = index;
        self.apply(command)
    }

    /// The lowest [application version](crate::HostOptions::application_version) that applies this
    /// command correctly; 0 by default.
    ///
    /// The command is accepted only while every member has that version. A member that has been
    /// rolled back since then fails at the command instead of misinterpreting it.
    ///
    /// # Example
    ///
    /// ```
    /// # use std::io::{self, Read, Write};
    /// use seawall_replica::{HostOptions, Json, StateMachine};
    ///
    /// #[derive(serde::Serialize, serde::Deserialize)]
    /// struct Acquire {
    ///     lock: String,
    ///     shared: Option<bool>, // new in version 2
    /// }
    /// impl Json for Acquire {}
    ///
    /// # struct Locks { has_shared_locks: bool, hash: u64 }
    /// impl StateMachine for Locks {
    ///     type Command = Acquire;
    ///     type Answer = bool;
    ///
    ///     fn required_version(command: &Acquire) -> u32 {
    ///         if command.shared.is_some() { 2 } else { 0 }
    ///     }
    ///
    ///     fn snapshot_version(&self) -> u32 {
    ///         if self.has_shared_locks { 2 } else { 0 }
    ///     }
    ///
    ///     fn digest(&self) -> Option<u64> {
    ///         Some(self.hash) // updated by every command
    ///     }
    ///
    ///     // apply, save and load as usual
    /// #     fn apply(&mut self, _: Acquire) -> bool { true }
    /// #     fn save(&self, _: &mut dyn Write) -> io::Result<()> { Ok(()) }
    /// #     fn load(&mut self, _: &mut dyn Read) -> io::Result<()> { Ok(()) }
    /// }
    ///
    /// let options = HostOptions::new().application_version(2);
    /// ```
    fn required_version(command: &Self::Command) -> u32
    where
        Self: Sized,
    {
        let _ = command;
        0
    }

    /// The lowest application version that can load what [`StateMachine::save`] would write now; 0
    /// by default. A member with a lower version refuses the snapshot before storing it, and keeps
    /// running. A snapshot also requires the version of every command in it.
    fn snapshot_version(&self) -> u32 {
        0
    }

    /// A hash of the whole state, or `None`, the default, for no comparisons.
    ///
    /// All members compute it at the same log index, once per
    /// [`digest_interval`](crate::HostOptions::digest_interval), and a member whose digest differs
    /// is reported in every member's status. If a majority contradicts it, it stops
    /// [answering its clients](crate::Error::Diverged). The hash function must be the same on every
    /// platform and in every version of the application. Commands wait for this method, so a large
    /// state should maintain its hash incrementally.
    fn digest(&self) -> Option<u64> {
        None
    }

    /// Writes a snapshot of the whole state, for restarts and for members that lag far behind.
    /// Commands wait for it, unless there is a [view](StateMachine::snapshot_view); reads do not.
    ///
    /// # Errors
    /// Those of `to`.
    fn save(&self, to: &mut dyn Write) -> io::Result<()>;

    /// A view of the present state that is written in place of [`StateMachine::save`], while
    /// commands are applied. With `None`, the default, commands wait for `save`.
    ///
    /// Commands wait for this method, so the view should be cheap: a read transaction, a database's
    /// checkpoint, or a clone of a persistent data structure. Nothing that happens later may change
    /// it, neither [`StateMachine::apply`] nor [`StateMachine::load`]. A replica has at most one
    /// view at a time.
    ///
    /// # Errors
    /// Those of the database. The snapshot is skipped, and the replica keeps running.
    fn snapshot_view(&self) -> io::Result<Option<SnapshotView>> {
        Ok(None)
    }

    /// Replaces the whole state with one written by [`StateMachine::save`], possibly in an earlier
    /// version of the application.
    ///
    /// # Errors
    /// Those of `from`; `InvalidData` if the bytes are not a valid state.
    fn load(&mut self, from: &mut dyn Read) -> io::Result<()>;

    /// A state machine that stores its state in a database returns itself here. After a restart it
    /// then resumes from its last transaction instead of the last snapshot.
    ///
    /// A host refuses to start a type that implements [`Durable`] and does not override this.
    fn durable(&mut self) -> Option<&mut dyn Durable> {
        default_durable::<Self>()
    }

    /// The `StreamState` that this state machine is, or contains.
    #[doc(hidden)]
    fn stream_state(&self) -> Option<&dyn std::any::Any> {
        None
    }
}

/// A [`StateMachine`] in a database. It changes in transactions, and stores its position in the log
/// with each of them.
///
/// ```text
///   begin ──> apply, apply, ... or load ──> commit(position) ──> (after a restart) position
/// ```
///
/// These calls, and those between them, run on threads that may block. An error fails the replica,
/// and the uncommitted commands are applied again after the next start. [`StateMachine::apply`]
/// cannot return an error, so keep the first error that it meets and return it from
/// [`Durable::commit`].
///
/// # Example
///
/// ```
/// # use std::io::{self, Read, Write};
/// use seawall_replica::{Durable, StateMachine};
///
/// # #[derive(Default)]
/// # struct Database { rows: Vec<String>, position: Option<Vec<u8>> }
/// # impl Database {
/// #     fn execute(&mut self, row: String) -> u64 { self.rows.push(row); self.rows.len() as u64 }
/// # }
/// # struct Accounts { database: Database }
/// impl StateMachine for Accounts {
///     type Command = String;
///     type Answer = u64;
///
///     fn apply(&mut self, command: String) -> u64 {
///         self.database.execute(command)                    // within the transaction
///     }
///
///     fn durable(&mut self) -> Option<&mut dyn Durable> {
///         Some(self)
///     }
///
///     // save and load, as usual
/// #     fn save(&self, to: &mut dyn Write) -> io::Result<()> { to.write_all(self.database.rows.join("\n").as_bytes()) }
/// #     fn load(&mut self, from: &mut dyn Read) -> io::Result<()> {
/// #         self.database.rows = io::read_to_string(from)?.lines().map(str::to_owned).collect();
/// #         Ok(())
/// #     }
/// }
///
/// impl Durable for Accounts {
///     fn position(&mut self) -> io::Result<Option<Vec<u8>>> {
///         Ok(self.database.position.clone())                // SELECT position
///     }
///
///     fn begin(&mut self) -> io::Result<()> {
///         Ok(())                                            // BEGIN
///     }
///
///     fn commit(&mut self, position: &[u8]) -> io::Result<()> {
///         self.database.position = Some(position.to_vec()); // UPDATE position; COMMIT
///         Ok(())
///     }
/// }
/// ```
pub trait Durable {
    /// The position that the last transaction stored; `None` if there has been none.
    ///
    /// # Errors
    /// Those of the database.
    fn position(&mut self) -> io::Result<Option<Vec<u8>>>;

    /// Begins a transaction.
    ///
    /// # Errors
    /// Those of the database.
    fn begin(&mut self) -> io::Result<()>;

    /// Overwrites the stored position and commits the transaction, atomically even across a power
    /// failure.
    ///
    /// # Errors
    /// Those of the database, including one that `apply` met since [`Durable::begin`].
    fn commit(&mut self, position: &[u8]) -> io::Result<()>;

    /// Makes all committed transactions survive a power failure, because the log is about to be
    /// compacted behind them. A database that syncs each commit just returns `Ok(())`.
    ///
    /// Only a host with
    /// [`HostOptions::snapshots_on_demand`](crate::HostOptions::snapshots_on_demand) calls this,
    /// and never within a transaction. The default fails, so that no log is compacted behind a
    /// database that has made no such promise.
    ///
    /// # Errors
    /// Those of the database.
    fn sync(&mut self) -> io::Result<()> {
        let why = "`HostOptions::snapshots_on_demand` needs an implementation of `Durable::sync`";
        Err(io::Error::new(io::ErrorKind::Unsupported, why))
    }
}
