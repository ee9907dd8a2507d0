//! Starts and deletes the replicas of [`Partitions`](crate::Partitions).
//!
//! Invariants:
//!
//! * One operation at a time works on a group. It runs in a task of its own, so that a caller's
//!   cancellation cannot leave a running replica out of the set.
//! * A replica with entries is deleted only on the application's call, or after a removal that its
//!   own log shows, or whose group has proven that it has those entries. The exception is a
//!   replica without commands whose founding was [superseded](crate::init).
//! * The reason of a deletion is in the replica's record before the log loses the group.
//! * Tasks that wait hold weak references, so that dropping all handles stops the host.

use std::any::Any;
use std::collections::{BTreeMap, HashSet};
use std::io;
use std::ops::RangeInclusive;
use std::pin::Pin;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use seawall::raft::NodeError;
use seawall::raft::raft::Storage as _;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{sleep, timeout};

use super::factory::Factory;
use super::join_policy::{Decision, JoinPolicy, LASTING_TICKS};
use super::strays::{STRAY_ROUND_TICKS, Suspect, Suspects};
use crate::api::host::Host;
use crate::api::replica::Replica;
use crate::application::state_machine::StateMachine;
use crate::context::Context;
use crate::context::invitations::GroupRequest;
use crate::context::telemetry::event;
use crate::error::Error;
use crate::identity::{ReplicaRecord, Standing};
use crate::init::TentativeReplica;
use crate::mailbox::Mailbox;
use crate::reason::{FailureReason, TroubleReason};

/// Groups share this many locks, which also limits the operations that run at a time.
const GROUP_LOCKS: u64 = 64;

/// Ticks after which an empty replica without a leader is deleted. Its member was removed before it
/// received anything, or else the group's next leader invites it again.
const ABANDONED_TICKS: u64 = 300;

/// Ticks before a failed join or deletion is repeated.
const REPEAT_TICKS: u64 = 10;

/// The longest pause between two restarts of a replica during a shortage.
const MAX_RESTART_TICKS: u64 = 50;

pub(super) struct Supervisor<M> {
    host: Host,
    groups: RangeInclusive<u64>,
    factory: Arc<dyn Factory<Machine = M>>,
    replicas: watch::Sender<BTreeMap<u64, Replica<M>>>,
    locks: BTreeMap<u64, tokio::sync::Mutex<()>>,
    /// The groups whose invitation has been accepted, and that have not started yet.
    joining: Mutex<HashSet<u64>>,
    /// The groups that a task starts again after a shortage.
    restarting: Mutex<HashSet<u64>>,
    /// By group, the latest replica that a task watches.
    supervised: Mutex<BTreeMap<u64, Weak<Mailbox>>>,
    suspects: Suspects,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum DeletionCause {
    Removal,
    Application,
}

impl<M> Supervisor<M> {
    pub(super) fn groups(&self) -> &RangeInclusive<u64> {
        &self.groups
    }

    pub(super) fn host(&self) -> &Host {
        &self.host
    }

    pub(super) fn replicas(&self) -> &watch::Sender<BTreeMap<u64, Replica<M>>> {
        &self.replicas
    }

    fn context(&self) -> &Arc<Context> {
        self.host.runtime().context()
    }

    fn is_stored(&self, group: u64) -> bool {
        self.host.log().is_some_and(|log| log.group(group).is_some())
    }

    /// A rebuilt group is empty too, but its state machine may have data. A reserved founder does
    /// not count either, because its group may need its vote.
    fn is_empty(&self, group: u64) -> bool {
        let standing = self.context().incarnations.record(group).map(|record| record.standing);
        let storage = self.host.log().and_then(|log| log.group(group));
        storage.is_some_and(|storage| storage.last_index() == Ok(0) && storage.conf_state().voters.is_empty())
            && !self.context().inventory.is_rebuilt(group)
            && !matches!(standing, Some(Standing::Founding { .. }))
    }
}

impl<M: StateMachine> Supervisor<M> {
    pub(super) async fn start(
        host: Host,
        groups: RangeInclusive<u64>,
        factory: Arc<dyn Factory<Machine = M>>,
    ) -> Result<Arc<Self>, Error> {
        let log = host.runtime().log(*groups.start())?;
        let context = Arc::clone(host.runtime().context());
        let this = Arc::new(Supervisor {
            host,
            groups,
            factory,
            replicas: watch::Sender::default(),
            locks: (0..GROUP_LOCKS).map(|number| (number, tokio::sync::Mutex::default())).collect(),
            joining: Mutex::default(),
            restarting: Mutex::default(),
            supervised: Mutex::default(),
            suspects: Suspects::default(),
        });
        let invitations = this.subscribe()?;
        let stored = log.groups().into_iter().filter(|group| this.groups.contains(group));
        let opening: Vec<_> = stored.map(|group| this.run(group, move |this| this.reopen(group))).collect();
        for opened in opening {
            if let Err(e) = opened.await {
                context.troubles.record(TroubleReason::Partition, e);
            }
        }
        context.tasks.spawn(Self::accept_invitations(
            Arc::downgrade(&this),
            invitations,
            Arc::clone(&context),
        ));
        context.tasks.spawn(Self::delete_strays(Arc::downgrade(&this), Arc::clone(&context)));
        Ok(this)
    }

    fn subscribe(self: &Arc<Self>) -> Result<mpsc::Receiver<GroupRequest>, Error> {
        let groups = &self.groups;
        let this = Arc::downgrade(self);
        let adopt = move |replica: &dyn Any| {
            if let (Some(this), Some(replica)) = (this.upgrade(), replica.downcast_ref::<Replica<M>>()) {
                this.adopt(replica);
            }
        };
        let requests =
            self.context().invitations.subscribe(groups.clone(), Arc::new(adopt)).ok_or_else(|| {
                Error::invalid(format!("other `Partitions` of this host have some of the groups {groups:?}"))
            })?;
        match self.host.replicas().range(groups.clone()).find(|(_, view)| view.is_ok()) {
            Some((group, _)) => Err(Error::invalid(format!(
                "group {group} is running already: give `Partitions` a range without it"
            ))),
            None => Ok(requests),
        }
    }

    /// Puts a replica that has just started into the set.
    fn adopt(self: &Arc<Self>, replica: &Replica<M>) {
        let mailbox = Arc::clone(replica.handle().mailbox());
        self.replicas.send_modify(|replicas| drop(replicas.insert(mailbox.group(), replica.clone())));
        self.supervise_once(mailbox);
    }

    /// Starts an operation on a group, which continues if the result is not awaited.
    fn run<T, F, O>(
        self: &Arc<Self>,
        group: u64,
        operation: O,
    ) -> impl Future<Output = Result<T, Error>> + use<M, T, F, O>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Error>> + Send,
        O: FnOnce(Arc<Self>) -> F + Send + 'static,
    {
        let (sender, result) = oneshot::channel();
        let this = Arc::clone(self);
        self.context().tasks.spawn(async move {
            let result = match this.locks.get(&(group % GROUP_LOCKS)) {
                Some(lock) if this.groups.contains(&group) => {
                    let _exclusive = lock.lock().await;
                    operation(Arc::clone(&this)).await
                }
                _ => Err(Error::invalid(format!("group {group} is outside the range {:?}", this.groups))),
            };
            drop(this);
            drop(sender.send(result));
        });
        async move { result.await.unwrap_or(Err(Error::Stopped { group })) }
    }

    pub(super) async fn delete(self: &Arc<Self>, group: u64) -> Result<(), Error> {
        self.run(group, move |this| this.delete_replica(group, DeletionCause::Application)).await
    }

    async fn reopen(self: Arc<Self>, group: u64) -> Result<(), Error> {
        self.start_replica(group).await
    }

    fn has_met_shortage(&self, group: u64) -> bool {
        self.host.failure(group) == Some(FailureReason::Shortage)
    }

    fn restart_if_short(self: &Arc<Self>, group: u64) {
        if self.has_met_shortage(group) && self.restarting.lock().insert(group) {
            let context = Arc::clone(self.context());
            self.context().tasks.spawn(Self::keep_restarting(Arc::downgrade(self), group, context));
        }
    }

    /// Ends once the replica has survived a whole pause, or has failed for another reason.
    // Boxed, because the start that it repeats may spawn it.
    fn keep_restarting(
        this: Weak<Self>,
        group: u64,
        context: Arc<Context>,
    ) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(async move {
            let mut pause = REPEAT_TICKS;
            loop {
                sleep(context.settings.ticks(pause)).await;
                pause = MAX_RESTART_TICKS.min(2 * pause);
                let Some(this) = this.upgrade().filter(|this| this.needs_restart(group)) else { return };
                let restarted = this.run(group, move |this| this.restart(group));
                drop(this);
                // An error is recorded as the replica's failure.
                drop(restarted.await);
            }
        })
    }

    /// Decides under the lock, so that a new failure finds either this task or none.
    fn needs_restart(&self, group: u64) -> bool {
        let mut restarting = self.restarting.lock();
        let is_needed = self.has_met_shortage(group) && self.is_stored(group);
        if !is_needed {
            restarting.remove(&group);
        }
        is_needed
    }

    async fn restart(self: Arc<Self>, group: u64) -> Result<(), Error> {
        // The application may have deleted the group meanwhile.
        if !self.has_met_shortage(group) || !self.is_stored(group) {
            return Ok(());
        }
        // The failed state machine may hold a lock on its database.
        self.host.stop_group(group).await;
        self.reopen(group).await
    }

    async fn call_factory<T: Send + 'static>(
        &self,
        call: impl FnOnce(&dyn Factory<Machine = M>) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let factory = Arc::clone(&self.factory);
        self.context().tasks.block(move || call(&*factory)).await?
    }

    async fn discard(&self, group: u64) -> Result<(), Error> {
        let discarded = self.call_factory(move |factory| factory.discard(group)).await;
        discarded
            .map_err(|e| Error::failed(group, format_args!("its state machine cannot be discarded: {e}")))
    }

    async fn start_replica(self: &Arc<Self>, group: u64) -> Result<(), Error> {
        let machine = self.call_factory(move |factory| factory.open(group)).await;
        let factory_failure = machine.as_ref().err().map(|e| match seawall::error::is_shortage(e) {
            true => FailureReason::Shortage,
            false => FailureReason::StateMachine,
        });
        let started = match machine {
            Ok(machine) => self.host.open(group, machine).await.map(drop),
            Err(e) => Err(Error::failed(group, format_args!("its state machine cannot be opened: {e}"))),
        };
        started.inspect_err(|e| {
            if self.is_stored(group) {
                let reason = match e {
                    _ if factory_failure.is_some() => factory_failure,
                    Error::Storage(NodeError::Storage(e)) if e.is_shortage() => Some(FailureReason::Shortage),
                    Error::Failed { .. } => self.host.failure(group),
                    _ => None,
                };
                self.host.runtime().start_failed(group, reason.unwrap_or(FailureReason::Storage), e.clone());
                self.suspects.add(group);
                self.restart_if_short(group);
            }
        })
    }

    async fn delete_replica(self: Arc<Self>, group: u64, cause: DeletionCause) -> Result<(), Error> {
        // A running replica would overwrite its record.
        self.host.stop_group(group).await;
        let incarnations = &self.context().incarnations;
        let record = incarnations.record(group).unwrap_or_default();
        incarnations
            .set_record(group, ReplicaRecord { is_removed: cause == DeletionCause::Removal, ..record });
        self.replicas.send_if_modified(|replicas| replicas.remove(&group).is_some());
        if self.is_stored(group) {
            if cause == DeletionCause::Removal {
                self.sync_removal(group, record.standing).await?;
            }
            self.host.delete_stored_group(group).await?;
            event!(info, "replica deleted", member = self.host.id(), group = group);
        } else {
            // A failed write is repeated in the background.
            self.context().sync_identity().await.ok();
        }
        self.discard(group).await
    }

    /// Without its record, a removal would look like the application's deletion after a crash, and
    /// a member that was not registered yet could never be added again. On a full disk the other
    /// replicas go ahead, because their deletion frees the space for the record.
    async fn sync_removal(&self, group: u64, standing: Standing) -> Result<(), Error> {
        match self.context().sync_identity().await {
            Err(e) if e.is_full() && standing != Standing::Joining => Ok(()),
            synced => synced.map_err(|e| Error::failed(group, e)),
        }
    }

    async fn accept_invitations(
        this: Weak<Self>,
        mut invitations: mpsc::Receiver<GroupRequest>,
        context: Arc<Context>,
    ) {
        let Some(mut dropped) = this.upgrade().map(|this| this.replicas.subscribe()) else { return };
        let mut policy = JoinPolicy::new(context.settings.ticks(LASTING_TICKS));
        loop {
            let request = tokio::select! {
                biased;
                changed = dropped.changed() => if changed.is_ok() { continue } else { return },
                request = invitations.recv() => request,
            };
            let (Some(request), Some(this)) = (request, this.upgrade()) else { return };
            let invitation = match request {
                GroupRequest::Join(invitation) => invitation,
                GroupRequest::StartEmpty { group, reply } => {
                    let predecessor = context.incarnations.record(group);
                    let joined = this.run(group, move |this| this.join(group, predecessor));
                    context.tasks.spawn(async move { drop(reply.send(joined.await)) });
                    continue;
                }
                GroupRequest::Delete { group, reply } => {
                    // The operator may have stopped waiting.
                    context.tasks.spawn(async move { drop(reply.send(this.delete(group).await)) });
                    continue;
                }
            };
            let group = invitation.group;
            let predecessor = context.incarnations.record(group);
            if this.is_stored(group) {
                continue;
            }
            let decision = policy.decide(invitation, predecessor);
            if decision == Decision::Decline {
                context.troubles.record(TroubleReason::DeletedHere { group }, format_args!(
                    "group {group} was deleted on this host, and others still run it. Delete it there too, or \
                     move this host's replica to another host"
                ));
            }
            if decision != Decision::Join || !this.joining.lock().insert(group) {
                continue;
            }
            let joined = this.run(group, move |this| this.join(group, predecessor));
            let this = Arc::downgrade(&this);
            let shared = Arc::clone(&context);
            context.tasks.spawn(async move {
                if let Err(e) = joined.await {
                    shared
                        .troubles
                        .record(TroubleReason::Partition, format_args!("cannot join a group: {e}"));
                    sleep(shared.settings.ticks(REPEAT_TICKS)).await;
                }
                this.upgrade().map(|this| this.joining.lock().remove(&group));
            });
        }
    }

    async fn join(self: Arc<Self>, group: u64, predecessor: Option<ReplicaRecord>) -> Result<(), Error> {
        // The application may have created or deleted the group since the invitation was accepted.
        if self.is_stored(group) || self.context().incarnations.record(group) != predecessor {
            return Ok(());
        }
        if predecessor.is_some() {
            self.discard(group).await?;
        }
        event!(info, "joining a group", member = self.host.id(), group = group);
        self.start_replica(group).await
    }

    async fn delete_strays(this: Weak<Self>, context: Arc<Context>) {
        for round in 0.. {
            sleep(context.settings.ticks(STRAY_ROUND_TICKS)).await;
            let Some(this) = this.upgrade() else { return };
            let host = this.host.runtime();
            this.adopt_unsupervised();
            this.look_for_superseded();
            for suspect in this.suspects.due(host, round) {
                // A running replica that is empty waits for its first snapshot, or is abandoned.
                if suspect.has_failed() || !this.is_empty(suspect.group()) {
                    let is_stray = suspect.ask(host, round);
                    context.tasks.spawn(Self::delete_if_stray(Arc::downgrade(&this), suspect, is_stray));
                }
            }
        }
    }

    fn tentative_replica(&self, group: u64) -> Option<TentativeReplica> {
        TentativeReplica::of(self.host.runtime().network(), &self.host.log()?, group)
    }

    /// Finds the replicas of foundings that another voter has taken over. They have no leader.
    fn look_for_superseded(self: &Arc<Self>) {
        for mailbox in self.host.runtime().mailboxes() {
            let group = mailbox.group();
            let has_leader = mailbox.view().borrow().leader.is_some();
            if self.groups.contains(&group)
                && !has_leader
                && let Some(replica) = self.tentative_replica(group)
            {
                self.context().tasks.spawn(Self::delete_if_superseded(Arc::downgrade(self), group, replica));
            }
        }
    }

    /// The deletion counts as a removal, so that the host joins the group at its leader's request.
    async fn delete_if_superseded(this: Weak<Self>, group: u64, replica: TentativeReplica) {
        let Some(network) = this.upgrade().map(|this| Arc::clone(this.host.runtime().network())) else {
            return;
        };
        if !replica.is_superseded(network).await {
            return;
        }
        let Some(this) = this.upgrade() else { return };
        let delete = move |this: Arc<Self>| async move {
            if this.tentative_replica(group) != Some(replica) {
                return Ok(());
            }
            // After an error, the next round repeats the deletion.
            Arc::clone(&this).delete_replica(group, DeletionCause::Removal).await.inspect_err(|e| {
                let trouble = format_args!("cannot delete the replica of a superseded founding: {e}");
                this.context().troubles.record(TroubleReason::Partition, trouble);
            })
        };
        drop(this.run(group, delete));
    }

    /// Supervises the replicas that the application has started in the range with another type of
    /// state machine, so that they too follow their membership.
    fn adopt_unsupervised(self: &Arc<Self>) {
        let mailboxes = self.host.runtime().mailboxes();
        self.supervised.lock().retain(|_, mailbox| mailbox.strong_count() > 0);
        for mailbox in mailboxes.into_iter().filter(|mailbox| self.groups.contains(&mailbox.group())) {
            // A replica that is being started here is supervised once it is in the set.
            let lock = self.locks.get(&(mailbox.group() % GROUP_LOCKS));
            if lock.is_some_and(|lock| lock.try_lock().is_ok()) {
                self.supervise_once(mailbox);
            }
        }
    }

    fn supervise_once(self: &Arc<Self>, mailbox: Arc<Mailbox>) {
        let before = self.supervised.lock().insert(mailbox.group(), Arc::downgrade(&mailbox));
        if before.is_none_or(|before| before.as_ptr() != Arc::as_ptr(&mailbox)) {
            self.suspects.add(mailbox.group());
            self.context().tasks.spawn(Self::supervise(Arc::downgrade(self), mailbox));
        }
    }

    async fn delete_if_stray(this: Weak<Self>, suspect: Suspect, is_stray: impl Future<Output = bool>) {
        if !is_stray.await {
            return;
        }
        let Some(this) = this.upgrade() else { return };
        let group = suspect.group();
        let delete = move |this: Arc<Self>| async move {
            if !suspect.is_unchanged(this.host.runtime()) {
                return Ok(());
            }
            Arc::clone(&this).delete_replica(group, DeletionCause::Removal).await.inspect_err(|e| {
                this.context()
                    .troubles
                    .record(TroubleReason::Partition, format_args!("cannot delete a removed replica: {e}"));
                // The next round then repeats the deletion.
                if this.is_stored(group) {
                    this.host.runtime().start_failed(group, FailureReason::Storage, e.clone());
                    this.suspects.add(group);
                }
            })
        };
        drop(this.run(group, delete));
    }

    /// Waits until a replica has ended or is abandoned, and then cleans up.
    async fn supervise(this: Weak<Self>, mailbox: Arc<Mailbox>) {
        let group = mailbox.group();
        let context = mailbox.context();
        let mut is_abandoned = false;
        while timeout(context.settings.ticks(ABANDONED_TICKS), mailbox.finished()).await.is_err() {
            if !this.upgrade().is_some_and(|this| this.is_empty(group)) {
                mailbox.finished().await;
            } else if mailbox.view().borrow().leader.is_none() {
                // Its callers are not told of a removal, because there may have been none.
                mailbox.end(&Error::Stopped { group });
                is_abandoned = true;
            }
        }
        let is_removed = is_abandoned || matches!(mailbox.end_reason(), Error::Removed { .. });
        let deletion = is_removed.then_some(DeletionCause::Removal);
        while let Some(this) = this.upgrade() {
            let ended = Arc::clone(&mailbox);
            let cleaned = this.run(group, move |this| this.clean_up(ended, deletion));
            drop(this);
            let Err(e) = cleaned.await else { return };
            context
                .troubles
                .record(TroubleReason::Partition, format_args!("cannot delete a removed replica: {e}"));
            sleep(context.settings.ticks(REPEAT_TICKS)).await;
        }
    }

    async fn clean_up(
        self: Arc<Self>,
        ended: Arc<Mailbox>,
        deletion: Option<DeletionCause>,
    ) -> Result<(), Error> {
        let group = ended.group();
        let latest = self.host.runtime().handle(group);
        let is_latest = latest.is_some_and(|latest| Arc::ptr_eq(latest.mailbox(), &ended));
        if let Some(cause) = deletion.filter(|_| is_latest) {
            return self.delete_replica(group, cause).await;
        }
        match ended.end_reason() {
            Error::Failed { .. } => {
                self.suspects.add(group);
                self.restart_if_short(group);
            }
            _ => {
                let has_ended = |replica: &Replica<M>| Arc::ptr_eq(replica.handle().mailbox(), &ended);
                self.replicas.send_if_modified(|replicas| {
                    replicas.get(&group).is_some_and(has_ended) && replicas.remove(&group).is_some()
                });
            }
        }
        Ok(())
    }
}
