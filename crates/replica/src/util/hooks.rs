//! The points at which the cluster simulator watches a host, and makes it take rare branches.
//! Without the feature `test-hooks` they compile to nothing.

// Without that feature the module is private, and nothing reads the moments.
#![cfg_attr(not(feature = "test-hooks"), allow(dead_code))]

use seawall::raft::raft::eraftpb::Message;

/// A moment at which a fault is most likely to expose a bug.
#[derive(Clone, Copy, Debug)]
pub enum Moment<'a> {
    /// A Raft message is about to leave.
    Sending(&'a Message),
    /// This member has become the leader.
    Elected,
    /// This leader hands committed entries to its state machine.
    Committed(Commit<'a>),
    /// An unregistered replica has announced itself.
    Announced,
    /// This leader has proposed a change of the members or the registry.
    ChangeProposed,
    /// A peer's snapshot begins to arrive.
    SnapshotBegins,
    /// A peer's snapshot is about to be loaded.
    SnapshotReceived,
    /// A snapshot of this member's own has become durable.
    SnapshotSaved,
    /// A command is refused before it is sent.
    Refused(AdmissionRefusal),
}

/// The reason at [`Moment::Refused`].
#[derive(Clone, Copy, Debug)]
pub enum AdmissionRefusal {
    /// A state machine needs too long for its backlog, given the command's timeout.
    Backlog {
        /// That timeout.
        timeout: std::time::Duration,
    },
    /// Too many commands, or bytes of them, are pending.
    Pending,
    /// Too many disks are nearly full.
    Space,
}

/// A leader's state at [`Moment::Committed`].
#[derive(Clone, Copy, Debug)]
pub struct Commit<'a> {
    /// The last of the committed entries.
    pub index: u64,
    /// The leader's term.
    pub term: u64,
    /// The last index of the leader's log.
    pub last_index: u64,
    /// The voters that Raft counts.
    pub voters: &'a [u64],
}

/// A branch that is always correct to take, but needs a rare state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RareBranch {
    /// A frame is dropped, as if its queue were full.
    FullSendQueue,
    /// A follower drops an append, as if its state machine were far behind.
    FullApplyQueue,
    /// A leader rejects a command, as if it had too many.
    BusyLeader,
    /// A member leaves an election to the others.
    DeferredCampaign,
    /// The log is compacted right up to its snapshot.
    NoRetention,
    /// The next entries are applied on a blocking thread.
    SlowStateMachine,
}

/// The simulator's side of the hooks. It is called on the host's own threads.
pub trait Hooks: Sync {
    /// Takes a moment in this group.
    fn reach(&self, group: u64, moment: Moment<'_>);

    /// Whether the host takes this branch now, although it need not.
    fn takes(&self, branch: RareBranch) -> bool;
}

static HOOKS: std::sync::OnceLock<&'static dyn Hooks> = std::sync::OnceLock::new();

/// Sets the hooks of all hosts in this process. Only the first call has an effect.
pub fn install(hooks: &'static dyn Hooks) {
    HOOKS.get_or_init(|| hooks);
}

#[inline]
fn installed() -> Option<&'static dyn Hooks> {
    if cfg!(feature = "test-hooks") { HOOKS.get().copied() } else { None }
}

/// Whether a moment is worth the work of describing it.
#[inline]
pub(crate) fn are_installed() -> bool {
    installed().is_some()
}

#[inline]
pub(crate) fn reach(group: u64, moment: Moment<'_>) {
    if let Some(hooks) = installed() {
        hooks.reach(group, moment);
    }
}

#[inline]
pub(crate) fn takes(branch: RareBranch) -> bool {
    installed().is_some_and(|hooks| hooks.takes(branch))
}
