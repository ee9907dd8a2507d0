//! [`Host`], which starts, lists and deletes the replicas of one process.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use seawall::raft::{GroupStorage, RaftLog};

use crate::api::drain;
use crate::api::group_handle::GroupHandle;
use crate::api::location::{self, Location};
use crate::api::membership::{self, Replacement};
use crate::api::replica::Replica;
use crate::api::running_host::RunningHost;
use crate::application::state_machine::StateMachine;
use crate::error::Error;
use crate::identity::GroupStart;
use crate::init::{self, InitCall};
use crate::mailbox::view::View;
use crate::network::Source;
use crate::reason::FailureReason;
use crate::wire::init::InitScope;

/// One process of a cluster: a log, connections to the other members, and any number of groups.
/// Clones are handles on the same host.
///
/// It runs from [`Host::start`] until [`Host::shutdown`]. If all handles on it and on its replicas
/// are dropped instead, it stops abruptly, as if the process were killed.
#[derive(Clone)]
pub struct Host {
    runtime: Arc<RunningHost>,
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Host").field("id", &self.id()).finish_non_exhaustive()
    }
}

impl Host {
    /// This member's id.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.runtime.context().id
    }

    /// The host's log, for backups and archives; `None` after a shutdown. The log stays open for as
    /// long as the application keeps this handle.
    #[must_use]
    pub fn log(&self) -> Option<RaftLog> {
        self.runtime.log(0).ok()
    }

    /// Sets the address of a member that is new or has moved, and closes connections to its
    /// previous address. Each group stores the address if this host leads it or adds the member to
    /// it; [`Replica::set_address`] stores it from any host.
    pub fn set_address(&self, id: u64, address: impl Into<String>) {
        self.runtime.network().set_address(id, address.into(), Source::Set);
    }

    /// Founds a group with these voters, unless a host knows it. Returns whether this call has
    /// founded it, in which case every voter has it by then. With either result, a majority has
    /// stored the group, so that no single host is needed to elect its leader. Any host may make
    /// the call.
    ///
    /// Each voter must run an empty replica ([`Host::open`]), or [`Partitions`](crate::Partitions)
    /// for this id. Every host in the address list must answer, because it might have the group. A
    /// host answers only if its own address list has the one that asks. To found a partition while
    /// a host is down, use [`Partitions::init_new`](crate::Partitions::init_new).
    ///
    /// The call can be repeated, or made on several hosts at once. But make it only for a group
    /// that you know to be new, and never at every start: if all hosts have lost the group,
    /// it would be founded again.
    ///
    /// # Errors
    /// [`Error::Invalid`] if this host lacks the address of a voter; [`Error::Refused`] if another
    /// host has met a group with this id that no host has any more; [`Error::Unavailable`] if a
    /// host has not answered, or not started the group, within the
    /// [timeout](crate::HostOptions::timeout); [`Error::Undecided`] if the founding has begun and
    /// not finished, as when the group has never elected a leader. The call may then have founded
    /// the group, although its repetition returns false.
    pub async fn init(&self, group: u64, voters: impl IntoIterator<Item = u64>) -> Result<bool, Error> {
        self.found(InitCall { group, voters: voters.into_iter().collect(), scope: InitScope::AllHosts }).await
    }

    pub(crate) async fn found(&self, founding: InitCall) -> Result<bool, Error> {
        self.runtime.log(founding.group)?;
        init::init(self.runtime.network(), &founding, self.runtime.context().settings.timeout).await
    }

    /// Starts this member of a group. `machine` is the state before the first command. If the call
    /// is cancelled, the replica stops, and the call can be repeated.
    ///
    /// Every start is the same. If the log does not have the group, an empty replica waits for a
    /// leader or for [`Host::init`]. A replica from a backup or a copy of a directory waits for a
    /// leader or for `seawall recover`.
    ///
    /// # Errors
    /// [`Error::Storage`] if the group is already running or cannot be read; [`Error::Failed`] if
    /// its state cannot be loaded.
    pub async fn open<M: StateMachine>(&self, group: u64, machine: M) -> Result<Replica<M>, Error> {
        let runtime = Arc::clone(&self.runtime);
        let log = self.runtime.log(group)?;
        if log.group(group).is_some_and(|storage| storage.conf_state().voters == [self.id()]) {
            // Only a peer can tell that this directory has replaced another one, or is an image.
            runtime.network().meet_peers().await;
        }
        let lock = runtime.lock_group(group).await;
        let starting = async move {
            let owner = Arc::clone(&runtime);
            let started = runtime.context().tasks.block(move || {
                let start =
                    if log.group(group).is_some() { GroupStart::Reopened } else { GroupStart::Created };
                let storage = storage_of(&owner, &log, group)?;
                let started = owner.start_group(storage, start, machine)?;
                Ok(Replica::new(owner, started))
            });
            let started = started.await.unwrap_or_else(|e| Err(Error::failed(group, e)));
            if let Ok(replica) = &started {
                runtime.context().invitations.offer(group, replica);
            }
            // Nobody would have a handle on the replica, and a second call could not start it.
            let runtime = started.is_ok().then(|| Arc::downgrade(&runtime));
            let stopping = async move {
                if let Some(runtime) = runtime.and_then(|runtime| runtime.upgrade()) {
                    runtime.stop_group(group).await;
                }
                drop(lock);
            };
            (started, stopping)
        };
        let started = self.runtime.context().tasks.undo_if_cancelled(starting).await;
        started.unwrap_or(Err(Error::Stopped { group }))
    }

    /// Stops this host's replica of one group the way [`Host::shutdown`] stops all, and drops its
    /// state machine. Its handles return [`Error::Stopped`], and [`Host::open`] starts it again.
    /// Does nothing if the group is not running.
    pub async fn stop_group(&self, group: u64) {
        self.runtime.stop_group(group).await;
    }

    /// Stops this host's replica of a group and deletes its entries and snapshots. First
    /// [remove](Replica::remove) the member from the group, or else delete the group on all its
    /// hosts. The application deletes the data of a [durable](crate::Durable) state machine itself.
    ///
    /// # Errors
    /// [`Error::Invalid`] unless the group has been started on this host, or its state has failed
    /// to load. [`Error::Storage`] if the log fails; the replica is then stopped, and the call can
    /// be repeated.
    pub async fn delete_group(&self, group: u64) -> Result<(), Error> {
        self.runtime.log(group)?;
        if self.runtime.handle(group).is_none() && !self.runtime.has_failed_to_start(group) {
            return Err(Error::invalid(format!(
                "group {group} has not been started on this host; open it first"
            )));
        }
        self.delete_stored_group(group).await
    }

    /// Like [`Host::delete_group`], even if the group has not been started.
    pub(crate) async fn delete_stored_group(&self, group: u64) -> Result<(), Error> {
        let log = self.runtime.log(group)?;
        let context = self.runtime.context();
        // A stop can take long, so only a concurrent start is stopped under the lock.
        self.runtime.stop_group(group).await;
        let lock = self.runtime.lock_group(group).await;
        self.runtime.stop_group(group).await;
        context.directories.forget_failed_batch(group);
        context.incarnations.mark_deleted(group);
        // A full disk must not prevent the deletion that frees it. The write is repeated later.
        context.sync_identity().await.ok();
        let removed =
            context.tasks.block(move || log.remove_group_without_tombstone(group).map(|()| lock)).await;
        let lock = removed.map_err(|e| Error::failed(group, e))??;
        self.runtime.unregister(group);
        context.inventory.remove(group);
        context.set_diverged(group, None);
        drop(lock);
        context.sync_inventory().await.ok();
        Ok(())
    }

    /// The groups in the log, each with the view of its replica, or with the reason why that does
    /// not run: [`Error::Stopped`] (or never started), [`Error::Removed`], or the
    /// error with which it has failed.
    #[must_use]
    pub fn replicas(&self) -> BTreeMap<u64, Result<View, Error>> {
        let replicas = self.runtime.replicas().into_iter();
        replicas.map(|(group, handle)| (group, handle.and_then(|handle| handle.view()))).collect()
    }

    /// Finds the hosts on which a group runs, so that a client can be sent to one of them.
    ///
    /// Unless this host has a replica that knows the leader, it asks all hosts whose address it
    /// knows. It returns with the leader's answer, and otherwise waits up to ten ticks for the
    /// others. The result is a hint, because the group may move at any time. Let the client keep
    /// it, and ask again when that host refuses.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if no host that answered runs the group. A host answers only if it
    /// knows the address of this one. `seawall cluster add` and `move` tell the others a new host's
    /// address. A group stores only its members' addresses, so a host that is in no group must be
    /// in the others' address lists.
    pub async fn locate(&self, group: u64) -> Result<Location, Error> {
        location::locate(&self.runtime, group).await
    }

    /// Why this host's replica of a group has failed, or could not be started with
    /// [`Error::Failed`]. `None` once the replica is started again or deleted.
    #[must_use]
    pub fn failure(&self, group: u64) -> Option<FailureReason> {
        self.runtime.failure(group)
    }

    /// Replaces member `old` by member `new` in all groups that run on this host, 16 at a time, and
    /// calls `progress` after each. The new host must run [`Partitions`](crate::Partitions), or
    /// join the groups. Call this on the old host, or if that is dead, on each of the others.
    ///
    /// In each group `new` catches up as a learner, and takes the role of `old`, which is removed
    /// last. `timeout` limits each of these steps. After an error or a crash, repeat the call.
    ///
    /// # Errors
    /// The first error of a group, as for [`Replica::set_members`]. The other groups are still
    /// changed, unless `new` cannot be reached. [`Error::Refused`] for a group with an odd number
    /// of voters that include both members, because it would shrink. [`Error::Incomplete`] for
    /// a refusal after another change was made, and for a group in which a concurrent change has
    /// left a surplus member; the error says how to remove that.
    pub async fn replace_member(
        &self,
        old: u64,
        new: u64,
        timeout: Duration,
        progress: impl FnMut(Replacement),
    ) -> Result<(), Error> {
        membership::check_replacement(old, new)?;
        self.runtime.log(0)?;
        let has_old =
            |handle: &GroupHandle| handle.view().is_ok_and(|view| view.members().any(|id| id == old));
        let handles = self.runtime.replicas().into_values().flatten().filter(has_old);
        membership::replace_in_all(handles.map(|handle| handle.within(timeout)).collect(), old, new, progress)
            .await
    }

    /// Hands over every group that this host leads, for maintenance. Until [`Host::resume`], even
    /// after a restart, the host leads a group only while no other voter can. Its replicas still
    /// vote and serve. Returns when it leads only groups that have no other voter, and no transfer
    /// to it can be under way, which takes 15 ticks.
    ///
    /// # Errors
    /// [`Error::Undecided`] if no group was handed over within the
    /// [timeout](crate::HostOptions::timeout), or the state cannot be stored. The host is drained
    /// all the same, and keeps trying.
    pub async fn drain(&self) -> Result<(), Error> {
        let stored = drain::set_drained(&self.runtime, true).await;
        drain::await_handovers(&self.runtime).await.and(stored)
    }

    /// Ends [`Host::drain`]. The other hosts give this one its share of leaders within seconds.
    ///
    /// # Errors
    /// [`Error::Undecided`] if the state cannot be stored. The host is resumed all the same.
    pub async fn resume(&self) -> Result<(), Error> {
        drain::set_drained(&self.runtime, false).await
    }

    /// Whether the host is [drained](Host::drain).
    #[must_use]
    pub fn is_drained(&self) -> bool {
        self.runtime.context().balancer.is_drained()
    }

    /// Replaces the certificates and the trusted authorities, for all connections that are opened
    /// from now on. With [`Tls::from_files`](crate::Tls::from_files) the host does this by itself.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the host was started without TLS, or the certificate is not this
    /// member's, is not valid now for both clients and servers, or is not from one of the
    /// authorities. The host then keeps its certificates.
    #[cfg(feature = "tls")]
    pub fn set_tls(&self, tls: &crate::network::tls::Tls) -> Result<(), Error> {
        let current = self.runtime.network().tls();
        let current = current.ok_or_else(|| Error::invalid("this host was started without TLS"))?;
        current.replace(self.id(), tls)
    }

    pub(crate) fn of(runtime: Arc<RunningHost>) -> Host {
        Host { runtime }
    }

    pub(crate) fn runtime(&self) -> &Arc<RunningHost> {
        &self.runtime
    }

    /// Shuts down gracefully: refuses new commands, waits up to 30 ticks for pending ones, hands
    /// leadership over, and closes the log. The log stays open if the application has a handle on
    /// it. The call also waits for running calls of the state machines, and for a backup or key
    /// rotation that `seawall cluster` has begun.
    pub async fn shutdown(self) {
        self.runtime.shutdown().await;
    }
}

/// Finds a group's storage, or creates an empty one. Blocks.
fn storage_of(runtime: &RunningHost, log: &RaftLog, group: u64) -> Result<GroupStorage, Error> {
    if let Some(storage) = log.group(group) {
        return Ok(storage);
    }
    runtime.end_reservation(group)?;
    Ok(log.create_hosted_group(group)?)
}
