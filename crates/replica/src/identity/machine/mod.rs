//! The decisions of a running replica about identity, as a state machine: a state and an event go
//! in, and actions come out.
//!
//! The machine has no Raft node, file, clock or source of randomness. `Member` carries its actions
//! out on a real host, and the model checker on an abstract Raft. A restart is a new machine on the
//! record that the last one has stored. [`record`](super::record) shows the states.
//!
//! | module | decides |
//! |---|---|
//! | `frames` | which frames reach Raft |
//! | `forks` | which requests must not cross a forced recovery |
//! | `founding` | which of several foundings of its group a replica takes part in |
//! | `operator` | what a replica leaves to `init` and `recover` |
//! | `registration` | when a replica announces itself, and what it makes of the answers |
//! | `registrar` | the leader's changes to the registry |
//! | `removal` | when a replica believes that its member was removed |
//! | `rivals` | when a sole voter must stop for another leader |

pub(super) mod action;
mod event;
mod forks;
mod founding;
mod frames;
mod operator;
mod registrar;
mod registration;
mod removal;
mod rivals;
mod stamps;
mod timer;

use self::action::IdentityFailure;
use self::registrar::Registrar;
use self::removal::Removal;
use self::timer::RunningTimers;
use super::credentials::{Credentials, Electorate};
use super::record::{ReplicaRecord, Standing, mix};
use crate::wire::cluster_id::ClusterId;
use crate::wire::registry::Registry;
use crate::wire::stamp::Stamp;

pub(crate) use self::action::Action;
pub(crate) use self::event::{
    Boot, ForcedMembers, FrameKind, IdentityEvent, PeerFacts, RaftFacts, SenderLog,
};
pub(crate) use self::founding::FIRST_ENTRIES;
pub(crate) use self::operator::Awaited;
pub(crate) use self::stamps::Stamps;
pub(crate) use self::timer::IdentityTimer;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Identity {
    group: u64,
    /// The directory's incarnation from which the replica's id was derived.
    incarnation: u64,
    /// The state of the generator of nonces and histories.
    seed: u64,
    record: ReplicaRecord,
    is_record_synced: bool,
    /// The failure that ends the replica once its record is durable. A process may exit at once
    /// after a failure, and must not lead again at its next start.
    pending_failure: Option<IdentityFailure>,
    credentials: Credentials,
    /// The cluster id in the applied metadata.
    cluster_id: Option<ClusterId>,
    /// The voters and learners that the state machine has applied.
    members: Vec<u64>,
    forced: Option<ForcedMembers>,
    /// Another replica was found registered for this member, and this one has not replaced it yet.
    is_displaced: bool,
    /// The number of ticks in which a request for another replica has arrived, up to a limit.
    misaddressed_ticks: u8,
    removal: Removal,
    /// `None` unless this replica leads.
    registrar: Option<Registrar>,
    timers: RunningTimers,
}

/// The facts and the actions of one call of [`Identity::step`].
struct StepContext<'a> {
    raft: RaftFacts,
    actions: &'a mut Vec<Action>,
}

impl StepContext<'_> {
    fn push(&mut self, action: Action) {
        self.actions.push(action);
    }

    fn is_log_empty(&self) -> bool {
        self.raft.last_index == 0
    }
}

impl Identity {
    /// Starts a replica. It may not lead before it has been told its `Metadata` and its `Members`.
    pub(crate) fn start(boot: Boot, actions: &mut Vec<Action>) -> Identity {
        let record = boot.record.at_start(boot.last_index);
        let mut identity = Identity {
            group: boot.group,
            incarnation: boot.incarnation,
            seed: boot.seed,
            record,
            is_record_synced: true,
            pending_failure: None,
            credentials: Credentials {
                member: boot.member,
                id: record.replica_id(boot.incarnation, boot.group),
                standing: record.standing,
                registry: None,
                recovered_index: boot.last_index,
                is_only_voter: false,
                is_forced: false,
            },
            cluster_id: None,
            members: Vec::new(),
            forced: boot.forced,
            is_displaced: record.standing == Standing::Rejoining,
            misaddressed_ticks: 0,
            removal: Removal::at(&boot),
            registrar: None,
            timers: RunningTimers::default(),
        };
        identity.repeat_stored_failure(&boot, actions);
        let timers = [
            Some(IdentityTimer::Question),
            Some(IdentityTimer::UrgentQuestion),
            (record.standing == Standing::Waiting).then_some(IdentityTimer::GroupSilence),
        ];
        for timer in timers.into_iter().flatten() {
            identity.timers.insert(timer);
            actions.push(Action::Start(timer));
        }
        identity
    }

    /// Takes an event, and appends the resulting actions to `actions`.
    pub(crate) fn step(&mut self, event: IdentityEvent<'_>, raft: RaftFacts, actions: &mut Vec<Action>) {
        let step = &mut StepContext { raft, actions };
        if self.pending_failure.is_some() && !matches!(event, IdentityEvent::RecordSynced) {
            return;
        }
        match event {
            IdentityEvent::Metadata { cluster_id, registry, voters } => {
                self.cluster_id = cluster_id;
                self.set_registry(registry, step);
                self.review(voters, step);
            }
            IdentityEvent::Members { voters, learners } => {
                self.members = [voters, learners].concat();
                self.review(voters, step);
            }
            IdentityEvent::RemovalApplied => self.removal.note_applied(),
            IdentityEvent::Frame { sender, kind, log } => self.receive(sender, kind, log, step),
            IdentityEvent::LeaderHeard => self.hear_leader(step),
            IdentityEvent::Rival { leader } => self.hear_rival(leader, step),
            IdentityEvent::MembersConfirmed { asker } => self.answer_question(asker, step),
            IdentityEvent::Reserve { key } => self.reserve(key, step),
            IdentityEvent::RecordSynced => {
                self.is_record_synced = true;
                step.actions.extend(self.pending_failure.map(Action::Fail));
            }
            IdentityEvent::RolledBack { incarnation } => self.roll_back(incarnation, step),
            IdentityEvent::LeaderChanged => self.registrar = self.leads(step).then(Registrar::default),
            IdentityEvent::MayPropose { peers } => self.propose(peers, step),
            IdentityEvent::Timeout(timer) => self.expire(timer),
            IdentityEvent::Tick { is_listed } => self.check_removal(is_listed, step),
        }
        self.assert_invariants();
    }

    /// Takes the commit index of an append that Raft is given. That is no event, because it needs
    /// no facts and leads to no action.
    pub(crate) fn note_append(&mut self, commit: u64) {
        self.removal.note_commit(commit);
    }

    fn assert_invariants(&self) {
        let standing = self.record.standing;
        debug_assert_eq!(self.credentials.standing, standing);
        debug_assert_eq!(self.credentials.id, self.record.replica_id(self.incarnation, self.group));
        debug_assert!(
            self.credentials.electorate() != Electorate::Registered
                || (standing == Standing::Registered && !self.is_displaced),
            "the registry names a replica that is {standing:?}"
        );
        debug_assert!(
            standing != Standing::Waiting || self.credentials.registry.is_none(),
            "a waiting replica has applied a registry"
        );
        debug_assert!(
            standing != Standing::New || self.credentials.recovered_index == 0,
            "a new replica has entries"
        );
    }

    fn expire(&mut self, timer: IdentityTimer) {
        self.timers.remove(timer);
        if let (IdentityTimer::Announced(member), Some(registrar)) = (timer, &mut self.registrar) {
            registrar.forget_announcement(member);
        }
    }

    fn start_timer(&mut self, timer: IdentityTimer, step: &mut StepContext<'_>) {
        self.timers.insert(timer);
        step.push(Action::Start(timer));
    }

    fn draw_random(&mut self) -> u64 {
        self.seed = self.seed.wrapping_add(1);
        mix(self.seed).max(1)
    }

    fn store(&mut self, record: ReplicaRecord, step: &mut StepContext<'_>) {
        if std::mem::replace(&mut self.record, record).stored() != record.stored() {
            self.is_record_synced = false;
            step.push(Action::Store(record.stored()));
        }
        self.credentials.standing = record.standing;
        self.credentials.id = record.replica_id(self.incarnation, self.group);
    }

    /// Must follow the change of the record that keeps the replica from leading again.
    fn fail_when_synced(&mut self, failure: IdentityFailure, step: &mut StepContext<'_>) {
        self.pending_failure = Some(failure);
        step.push(Action::Publish);
        if self.is_record_synced {
            step.push(Action::Fail(failure));
        }
    }

    fn set_standing(&mut self, standing: Standing, step: &mut StepContext<'_>) {
        self.store(ReplicaRecord { standing, ..self.record }, step);
    }

    fn set_removed(&mut self, is_removed: bool, step: &mut StepContext<'_>) {
        self.store(ReplicaRecord { is_removed, ..self.record }, step);
    }

    fn set_registry(&mut self, registry: Option<&Registry>, step: &mut StepContext<'_>) {
        let before = std::mem::replace(&mut self.credentials.registry, registry.cloned());
        let Some(before) = before.filter(|_| self.leads(step)) else { return };
        // The leader's progress belongs to the replica that was registered before.
        let is_replaced = |peer: &u64| before.replica_of(*peer) != self.credentials.registered(*peer);
        step.actions.extend(self.peers().filter(is_replaced).map(Action::ResetPeer));
    }

    /// Follows a change of the metadata or the members.
    fn review(&mut self, voters: &[u64], step: &mut StepContext<'_>) {
        self.credentials.is_only_voter = voters == [self.credentials.member];
        let registry = self.credentials.registry.as_ref();
        let history = registry.map(Registry::history);
        let registry_index = registry.map_or(0, Registry::index);
        self.credentials.is_forced = self.forced.is_some_and(|forced| {
            forced.is_of_this_directory && forced.index > registry_index && forced.voters == voters.len()
        });
        if self.credentials.is_forced {
            // A forced recovery discards the history in which this member was removed.
            self.set_removed(false, step);
        }
        if self.credentials.electorate() == Electorate::Registered {
            self.is_displaced = false;
            self.registrar.iter_mut().for_each(Registrar::forget_responses);
            let standing = Standing::Registered;
            self.store(ReplicaRecord { standing, cluster_id: self.cluster_id, history, ..self.record }, step);
        }
        step.push(Action::Publish);
    }

    fn roll_back(&mut self, incarnation: u64, step: &mut StepContext<'_>) {
        let standing = if self.has_met_registry() { Standing::RolledBack } else { self.record.standing };
        self.incarnation = incarnation;
        self.set_standing(standing, step);
        step.push(Action::Publish);
    }

    fn leads(&self, step: &StepContext<'_>) -> bool {
        step.raft.leader == Some(self.credentials.member)
    }

    /// Whether the registry is unknown because committed entries have yet to be applied.
    fn is_replaying(&self, step: &StepContext<'_>) -> bool {
        step.raft.has_entries_to_apply && self.credentials.registry.is_none()
    }

    /// The other voters and learners.
    fn peers(&self) -> impl Iterator<Item = u64> {
        self.members.iter().copied().filter(|member| *member != self.credentials.member)
    }

    fn is_peer(&self, member: u64) -> bool {
        member != self.credentials.member && self.members.contains(&member)
    }

    /// The stamp of a frame to no replica in particular.
    fn stamp(&self) -> Stamp {
        let is_bound = !matches!(self.record.standing, Standing::New | Standing::Waiting);
        let met = self.record.cluster_id.filter(|_| is_bound);
        // No member has the id 0.
        Stamp {
            cluster_id: self.cluster_id.or(met),
            sender: Some(self.credentials.id),
            to: self.credentials.addressee(0),
        }
    }
}

/// Queries.
impl Identity {
    pub(crate) fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    pub(crate) fn incarnation(&self) -> u64 {
        self.incarnation
    }

    pub(crate) fn stamps(&self) -> Stamps {
        Stamps::new(self.stamp(), &self.credentials)
    }

    pub(crate) fn may_lead(&self) -> bool {
        let is_eligible = match self.credentials.electorate() {
            Electorate::Registered => true,
            Electorate::Restored => self.credentials.is_forced,
            Electorate::Unknown | Electorate::None => false,
        };
        !self.members.is_empty() && !self.record.is_removed && is_eligible
    }

    pub(crate) fn is_displaced(&self) -> bool {
        self.is_displaced
    }

    /// Whether the replica waits to be registered.
    pub(crate) fn is_waiting(&self) -> bool {
        self.is_displaced
            || self.credentials.electorate() == Electorate::None
            || self.credentials.needs_recovery()
    }

    /// Whether the replica has met a registry, which then decides whether it counts.
    pub(crate) fn has_met_registry(&self) -> bool {
        self.credentials.registry.is_some()
            || self.stamp().cluster_id.is_some_and(|id| Some(id) == self.record.cluster_id)
    }

    pub(crate) fn is_removed(&self) -> bool {
        self.record.is_removed
    }

    pub(crate) fn is_record_synced(&self) -> bool {
        self.is_record_synced
    }

    /// Whether a leader's request or a response needs no [`Identity::step`] if it has its sender's
    /// [expected stamp](Stamps::expected_from). That step would only deliver it.
    pub(crate) fn is_steady(&self) -> bool {
        self.record.standing == Standing::Registered
            && self.is_record_synced
            && !self.record.is_removed
            && self.pending_failure.is_none()
            && self.forced.is_none()
            && !self.has_announcements()
    }

    /// Whether the replica needs its ticks, so that its group must not become quiescent.
    pub(crate) fn is_busy(&self) -> bool {
        self.is_waiting()
            || self.pending_failure.is_some()
            || self.removal.is_unconfirmed()
            || self.has_announcements()
    }
}
