//! A member's [`Credentials`], and the record that keeps them across restarts.

use std::ops::RangeInclusive;
use std::sync::Arc;

use seawall::raft::Node;
use seawall::raft::lost_quorum::ForcedConf;

use crate::context::Context;
use crate::identity::{
    Credentials, Electorate, Incarnations, Judgement, MessageClass, Origin, ReplicaRecord,
};
use crate::mailbox::route::FrameSender;
use crate::util::mutant::mutant;
use crate::util::random::random_id;
use crate::wire::cluster_id::ClusterId;
use crate::wire::metadata::Metadata;
use crate::wire::registration::Announcement;
use crate::wire::registry::Registry;
use crate::wire::stamp::{Addressee, Stamp};

/// Frames of a deleted group may still be in flight when it is created again. The new replica
/// believes that the old group lives on only after hearing from it in this many ticks, and that it
/// is gone after a silence of as many.
const PROOF_OF_LIFE_TICKS: u64 = 10;

/// The ticks for which an only voter in a replaced directory waits before it leads. The group may
/// have gained other voters since it was created, or since the backup was taken.
const PROBATION_TICKS: u64 = 25;

/// A leader that has lost its majority steps down well within this many ticks.
const RIVAL_TICKS: u64 = 50;

pub(super) struct ReplicaIdentity {
    context: Arc<Context>,
    group: u64,
    credentials: Credentials,
    /// The directory's incarnation from which the replica's id was derived.
    incarnation: u64,
    record: ReplicaRecord,
    /// The generation of the file that has the record.
    record_generation: u64,
    /// The cluster id in the applied metadata.
    cluster_id: Option<ClusterId>,
    forced: Option<ForcedConf>,
    /// The number of ticks in which a request for another replica has arrived, and the last one.
    misaddressed_ticks: u64,
    misaddressed_at: Option<u64>,
    /// Another replica was found registered for this member, and this one has not replaced it yet.
    is_displaced: bool,
    has_left_old_terms: bool,
    /// While the replica is empty and not registered, the tick at which it has last heard from the
    /// group that it waits for.
    waits_since: Option<u64>,
    probation: Probation,
    /// The ticks of the first and the last heartbeat of another group's leader, without a long gap.
    rival: Option<RangeInclusive<u64>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Probation {
    Due,
    Until(u64),
    Over,
}

impl ReplicaIdentity {
    pub(super) fn new(context: Arc<Context>, node: &Node) -> ReplicaIdentity {
        let group = node.group();
        let incarnation = context.incarnations.incarnation();
        let record = context.incarnations.record(group).unwrap_or_default();
        let credentials = Credentials {
            member: node.id(),
            id: Incarnations::replica_id(incarnation, group, record.nonce),
            origin: record.origin,
            registry: None,
            recovered_index: node.last_index(),
            is_only_voter: false,
            is_forced: false,
        };
        let may_be_outdated = node.last_index() == 0 || record.origin == Origin::Restored;
        let is_alone = node.conf_state().voters == [node.id()];
        let is_suspect = may_be_outdated && is_alone && context.directories.is_known_as_another();
        ReplicaIdentity {
            probation: if is_suspect { Probation::Due } else { Probation::Over },
            rival: None,
            context,
            group,
            credentials,
            incarnation,
            record,
            record_generation: 0,
            cluster_id: None,
            forced: node.storage().recovered().forced_conf,
            misaddressed_ticks: 0,
            misaddressed_at: None,
            is_displaced: record.origin == Origin::Rejoining,
            has_left_old_terms: false,
            waits_since: (record.origin == Origin::Joining && node.last_index() == 0).then_some(0),
        }
    }

    pub(super) fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    /// The stamp of a frame to no replica in particular.
    pub(super) fn stamp(&self) -> Stamp {
        let is_bound = self.record.origin != Origin::New && self.waits_since.is_none();
        let met = self.record.cluster_id.filter(|_| is_bound);
        // No member has the id 0.
        Stamp {
            cluster_id: self.cluster_id.or(met),
            sender: Some(self.credentials.id),
            to: self.credentials.addressee(0),
            last_heard: None,
        }
    }

    pub(super) fn may_lead(&self) -> bool {
        let is_eligible =
            self.credentials.electorate() != Electorate::None && self.probation == Probation::Over;
        mutant!(AnyReplica => return !self.record.is_removed);
        is_eligible && !self.record.is_removed
    }

    /// Whether this only voter is on probation with a backup, since which its group may have
    /// removed it. No leader would call it then.
    pub(super) fn may_predate_removal(&self) -> bool {
        self.probation != Probation::Over && self.cluster_id.is_some() && !self.credentials.is_forced
    }

    /// Takes a tick. Returns whether the probation has just ended.
    pub(super) fn end_probation(&mut self, now: u64) -> bool {
        let before = self.probation;
        self.probation = match before {
            Probation::Due => Probation::Until(now + PROBATION_TICKS),
            Probation::Until(end) if now < end => before,
            Probation::Until(_) | Probation::Over => Probation::Over,
        };
        before != Probation::Over && self.probation == Probation::Over
    }

    /// Takes a heartbeat of another group's leader. Returns whether that leader has lasted.
    pub(super) fn is_rivalled(&mut self, now: u64) -> bool {
        let recent = self.rival.take().filter(|heard| heard.end() + PROOF_OF_LIFE_TICKS >= now);
        let first = recent.map_or(now, |heard| *heard.start());
        self.rival = Some(first..=now);
        now >= first + RIVAL_TICKS
    }

    /// Whether the replica must skip terms before it leads, which this call counts as done. A
    /// forced recovery has skipped them already.
    pub(super) fn must_leave_old_terms(&mut self) -> bool {
        let is_restored =
            self.credentials.electorate() == Electorate::Restored && !self.credentials.is_forced;
        is_restored && !std::mem::replace(&mut self.has_left_old_terms, true)
    }

    pub(super) fn is_displaced(&self) -> bool {
        self.is_displaced
    }

    /// Whether the replica waits to be registered.
    pub(super) fn is_waiting(&self) -> bool {
        self.is_displaced || self.credentials.electorate() == Electorate::None
    }

    /// Whether the replica has met a registry, which then decides whether it counts.
    pub(super) fn has_met_registry(&self) -> bool {
        self.credentials.registry.is_some()
            || self.stamp().cluster_id.is_some_and(|id| Some(id) == self.record.cluster_id)
    }

    pub(super) fn is_removed(&self) -> bool {
        self.record.is_removed
    }

    pub(super) fn set_removed(&mut self, is_removed: bool) {
        self.store(ReplicaRecord { is_removed, ..self.record });
    }

    fn store(&mut self, record: ReplicaRecord) {
        if std::mem::replace(&mut self.record, record) != record {
            self.record_generation = self.context.incarnations.set_record(self.group, record);
            self.context.sync_identity_soon();
        }
        self.credentials.origin = record.origin;
        self.credentials.id = Incarnations::replica_id(self.incarnation, self.group, record.nonce);
    }

    /// Follows the applied metadata and voters.
    pub(super) fn update(&mut self, metadata: &Metadata, voters: &[u64]) {
        self.cluster_id = metadata.cluster_id;
        self.credentials.registry.clone_from(&metadata.registry);
        self.credentials.is_only_voter = voters == [self.credentials.member];
        let registry_index = metadata.registry.as_ref().map_or(0, |registry| registry.index());
        let is_current =
            |forced: &ForcedConf| forced.index > registry_index && forced.after.voters.len() == voters.len();
        self.credentials.is_forced = self.forced.as_ref().is_some_and(is_current);
        if self.credentials.is_forced {
            // A forced recovery discards the history in which this member was removed.
            self.set_removed(false);
        }
        if self.credentials.electorate() == Electorate::Registered {
            self.is_displaced = false;
            self.store(ReplicaRecord {
                origin: Origin::Registered,
                cluster_id: self.cluster_id,
                timeline: metadata.registry.as_ref().map(Registry::timeline),
                ..self.record
            });
        }
    }

    /// Takes a new id if the directory has found itself rolled back. Returns whether it has.
    pub(super) fn check_rollback(&mut self) -> bool {
        let incarnation = self.context.incarnations.incarnation();
        if std::mem::replace(&mut self.incarnation, incarnation) == incarnation {
            return false;
        }
        let origin = if self.has_met_registry() { Origin::RolledBack } else { self.record.origin };
        self.store(ReplicaRecord { origin, ..self.record });
        true
    }

    pub(super) fn judge(&self, sender: FrameSender, class: MessageClass, node: &Node) -> Judgement {
        let judgement = self.credentials.judge(sender.member, sender.stamp, class);
        let is_addressed =
            class == MessageClass::Request && sender.stamp.to == Addressee::Replica(self.credentials.id);
        let is_for_predecessor = self.record.origin == Origin::New
            && sender.stamp.to == Addressee::Founder
            && sender.stamp.cluster_id.is_some_and(|id| Some(id) == self.record.cluster_id);
        mutant!(AnyCluster => return Judgement::Accept);
        mutant!(AnyReplica => if class != MessageClass::Other { return Judgement::Accept; });
        match judgement {
            // The sender lags behind the first registry of a group that was deleted here.
            _ if is_for_predecessor => Judgement::Ignore,
            // Its predecessor had the same id if it was deleted before its record was durable.
            _ if is_addressed && self.record.origin == Origin::New && node.last_index() == 0 => {
                Judgement::Misaddressed
            }
            judgement => judgement,
        }
    }

    /// Takes a leader's request, which ends the wait of an empty replica if it is addressed to it,
    /// or shows that the group has been created anew. Returns whether it does.
    pub(super) fn follow_leader(&mut self, stamp: Stamp, now: u64) -> bool {
        if stamp.to == Addressee::Founder && self.may_turn_to(stamp, now) {
            self.is_displaced = false;
            self.store(ReplicaRecord { origin: Origin::New, ..self.record });
        } else if stamp.to != Addressee::Replica(self.credentials.id) {
            return false;
        }
        self.waits_since.take().is_some()
    }

    /// Whether this frame is of another group than the one that has fallen silent while this
    /// replica was waiting for it.
    fn may_turn_to(&self, stamp: Stamp, now: u64) -> bool {
        stamp.cluster_id != self.record.cluster_id
            && self.waits_since.is_some_and(|since| now >= since + PROOF_OF_LIFE_TICKS)
    }

    /// Takes a request for another replica of this member. Returns the announcement to answer with,
    /// at most once in a tick.
    pub(super) fn misaddressed(&mut self, stamp: Stamp, node: &Node, now: u64) -> Option<Announcement> {
        if self.misaddressed_at.replace(now) == Some(now) {
            return None;
        }
        self.misaddressed_ticks += 1;
        let is_empty = node.last_index() == 0;
        let may_be_late = self.misaddressed_ticks < PROOF_OF_LIFE_TICKS;
        if !is_empty && self.stamp().cluster_id.is_none() {
            // Only the leader can tell whether these entries are of its group.
            let announcement = Announcement { timeline: None, restored_index: Some(node.last_index()) };
            return (!may_be_late).then_some(announcement);
        }
        let cluster_id = stamp.cluster_id;
        let is_known_group = self.record.cluster_id == cluster_id;
        match self.record.origin {
            Origin::New if is_known_group && may_be_late => return None,
            Origin::New if is_empty => self.wait_for(cluster_id, now),
            _ if self.may_turn_to(stamp, now) => self.wait_for(cluster_id, now),
            _ if self.waits_since.is_some() && is_known_group => self.waits_since = Some(now),
            _ if self.waits_since.is_some() => return None,
            Origin::New => self.store(ReplicaRecord { origin: Origin::Joining, cluster_id, ..self.record }),
            Origin::Restored if !self.credentials.is_only_voter || self.probation != Probation::Over => {
                self.store(ReplicaRecord { origin: Origin::Rejoining, cluster_id, ..self.record });
            }
            _ => {}
        }
        let is_registered = self.credentials.electorate() == Electorate::Registered;
        self.is_displaced |= matches!(stamp.to, Addressee::Replica(_)) && !is_registered;
        // The id must survive a restart before the replica stores entries under it.
        let is_durable = self.context.incarnations.has_synced(self.record_generation);
        is_durable.then(|| self.credentials.announcement())
    }

    /// Makes an empty replica wait to be registered, under an id that has made no promises.
    fn wait_for(&mut self, cluster_id: Option<ClusterId>, now: u64) {
        self.waits_since = Some(now);
        self.store(ReplicaRecord { nonce: random_id(), origin: Origin::Joining, cluster_id, ..self.record });
    }
}
