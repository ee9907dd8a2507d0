//! [`Partitions`]: a range of groups whose replicas the host starts and deletes by itself.

pub(crate) mod factory;
mod join_policy;
mod strays;
mod supervisor;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::{Bound, RangeBounds, RangeInclusive};
use std::sync::Arc;

use tokio::sync::watch;

use self::factory::Factory;
use self::supervisor::Supervisor;
use crate::api::host::Host;
use crate::api::replica::Replica;
use crate::api::running_host::RunningHost;
use crate::application::state_machine::StateMachine;
use crate::error::Error;
use crate::init::InitCall;
use crate::wire::init::InitScope;

/// A host's replicas of a range of groups, which follow the groups' membership. Clones are handles
/// on the same set.
///
/// * The groups that the log has are opened at the start.
/// * A group that adds this member, or has it although its directory is new, is joined.
/// * A replica whose member is removed is deleted, even if it has failed. So is an empty one that
///   has no leader for 300 ticks.
/// * A replica that a forced recovery or a restore has left behind is kept, and fails with
///   [`OtherHistory`](crate::FailureReason::OtherHistory). It may be the only copy of some
///   commands. So may a replica that has entries and no cluster id, which is kept unless it applies
///   its own removal.
/// * A replica that the application starts in the range, with [`Host::open`], joins the set.
///
/// All this ends when the last handle is dropped. A replica that fails stays in the set until its
/// member is removed, and its calls return the cause. After a
/// [shortage](crate::FailureReason::Shortage) a new replica takes its place.
///
/// ```
/// use seawall_replica::{Error, Host, InMemory, Partitions};
///
/// # async fn example(host: Host) -> Result<(), Error> {
/// let counter = |_group| InMemory::new(0_u64, |sum: &mut u64, add: u64| { *sum += add; *sum });
/// let partitions = Partitions::start(&host, 100.., counter).await?;
/// host.init(100, [1, 2, 3]).await?; // on any one host
/// if let Some(replica) = partitions.get(100) {
///     replica.propose(5).await?;
/// }
/// # Ok(())
/// # }
/// ```
#[must_use = "groups are joined and deleted only while a handle exists"]
pub struct Partitions<M>(Arc<Supervisor<M>>);

impl<M> Clone for Partitions<M> {
    fn clone(&self) -> Self {
        Partitions(Arc::clone(&self.0))
    }
}

impl<M> fmt::Debug for Partitions<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Partitions").field("groups", self.0.groups()).finish_non_exhaustive()
    }
}

fn inclusive(groups: &impl RangeBounds<u64>) -> Option<RangeInclusive<u64>> {
    let first = match groups.start_bound() {
        Bound::Included(first) => *first,
        Bound::Excluded(before) => before.checked_add(1)?,
        Bound::Unbounded => 0,
    };
    let last = match groups.end_bound() {
        Bound::Included(last) => *last,
        Bound::Excluded(end) => end.checked_sub(1)?,
        Bound::Unbounded => u64::MAX,
    };
    (first <= last).then_some(first..=last)
}

/// Stops the replicas of a supervisor that was dropped, once it has let go of its range.
async fn stop_all(host: &RunningHost, groups: RangeInclusive<u64>) {
    while host.context().invitations.covers(*groups.start()) {
        tokio::time::sleep(host.context().settings.tick / 10).await;
    }
    for group in host.replicas().into_keys().filter(|group| groups.contains(group)) {
        host.stop_group(group).await;
    }
}

impl<M: StateMachine> Partitions<M> {
    /// Takes over the host's groups with ids in this range, and opens those that the log has. A
    /// group that fails to open is listed by [`Host::replicas`], and does not fail this call. A
    /// cancelled call stops the groups again, and can be repeated.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the range is empty, overlaps that of other `Partitions`, or has a
    /// group that is running already.
    pub async fn start(
        host: &Host,
        groups: impl RangeBounds<u64>,
        factory: impl Factory<Machine = M>,
    ) -> Result<Partitions<M>, Error> {
        let groups = inclusive(&groups).ok_or_else(|| Error::invalid("the range of groups is empty"))?;
        let first = *groups.start();
        let lock = host.runtime().lock_partitions_start().await;
        let owner = host.clone();
        let starting = async move {
            let runtime = Arc::downgrade(owner.runtime());
            let started = Supervisor::start(owner, groups.clone(), Arc::new(factory)).await;
            let runtime = started.is_ok().then_some(runtime);
            let stopping = async move {
                if let Some(runtime) = runtime.and_then(|runtime| runtime.upgrade()) {
                    stop_all(&runtime, groups).await;
                }
                drop(lock);
            };
            (started, stopping)
        };
        let started = host.runtime().context().tasks.undo_if_cancelled(starting).await;
        started.unwrap_or(Err(Error::Stopped { group: first })).map(Partitions)
    }

    /// This host's replica of a group.
    #[must_use]
    pub fn get(&self, group: u64) -> Option<Replica<M>> {
        self.0.replicas().borrow().get(&group).cloned()
    }

    /// This host's replicas by group, now and after one is added or deleted.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<BTreeMap<u64, Replica<M>>> {
        self.0.replicas().subscribe()
    }

    /// Founds a partition whose id the application knows to be new. Unlike [`Host::init`], the call
    /// asks only the voters, and succeeds while a minority of them is down, has a stalled disk, or
    /// cannot store it. Any host may make the call, and several may at once.
    ///
    /// Returns whether this call has founded the partition. With either result, a majority of the
    /// voters has stored it. If all voters took part, any one of them may then fail.
    ///
    /// The other voters join when they return, and vote once the partition's leader has registered
    /// them. Until then they cannot tell the new partition from one that they have lost, so they
    /// do not make up for a founder that fails.
    ///
    /// The hosts that are not asked cannot object, so the knowledge must come from a replicated
    /// record, such as a metadata group's list of partitions:
    ///
    /// 1. The record assigns the id, which it never assigns again, and the voters. All calls for
    ///    that id pass those voters.
    /// 2. After a call has succeeded, the record marks the partition as created. Call this only if
    ///    a [linearizable read](Replica::read) shows no such mark.
    /// 3. Clients use the partition only once it has the mark. Before that, the loss of one voter's
    ///    directory while another is down can lead to a second group with this id.
    ///
    /// If the voter that coordinates the founding stops or stalls, another one takes over. The
    /// first may have started a replica that never gets a leader. When it returns, a new replica
    /// takes the place of that one, so call [`Partitions::get`] again after [`Error::Stopped`].
    ///
    /// # Errors
    /// [`Error::Invalid`] if the group is outside the range; otherwise as [`Host::init`].
    pub async fn init_new(&self, group: u64, voters: impl IntoIterator<Item = u64>) -> Result<bool, Error> {
        let groups = self.0.groups();
        if !groups.contains(&group) {
            return Err(Error::invalid(format!("group {group} is outside the range {groups:?}")));
        }
        let founding = InitCall { group, voters: voters.into_iter().collect(), scope: InitScope::Majority };
        self.0.host().found(founding).await
    }

    /// Deletes this host's replica of a group, if it has one. Call it on all hosts. Those that
    /// still have the group do not bring it back here, unless this host had a working replica, and
    /// they remove its member and add it again. The host reports a group that it declines.
    /// A host with a full disk records the deletion later. Repeat the call if it crashes first.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the group is outside the range; [`Error::Failed`] if
    /// [`Factory::discard`] fails; otherwise as [`Host::delete_group`]. The call can be repeated.
    pub async fn delete(&self, group: u64) -> Result<(), Error> {
        self.0.delete(group).await
    }
}
