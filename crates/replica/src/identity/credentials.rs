//! The rules by which a replica addresses its frames and judges those of others.

use super::record::Standing;
use crate::wire::registration::Announcement;
use crate::wire::registry::Registry;
use crate::wire::stamp::{Addressee, ReplicaId, Stamp};

/// The replicas whose votes count for this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Electorate {
    /// Those that were restored from backups, as this one was.
    Restored,
    /// Those in the registry, which names this replica too.
    Registered,
    /// The replica was registered, but has yet to read its registry from its log or a snapshot. It
    /// must not lead, and it may need a peer's copy of a corrupt entry to get there.
    Unknown,
    /// This replica is not registered, as far as it knows, and must not lead.
    None,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MessageClass {
    /// Asks the receiver for a promise, or relies on its earlier ones.
    Request,
    /// Counts towards a quorum.
    Response,
    /// Needs only to come from the same history.
    Other,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Judgement {
    Accept,
    Ignore,
    /// A request for another replica of this member.
    Misaddressed,
}

/// A replica's knowledge of who it is.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Credentials {
    pub(crate) member: u64,
    pub(crate) id: ReplicaId,
    pub(crate) standing: Standing,
    /// As of the last applied entry.
    pub(crate) registry: Option<Registry>,
    /// The last index of the log when the replica started.
    pub(crate) recovered_index: u64,
    pub(crate) is_only_voter: bool,
    /// An operator has forced the present members on this replica.
    pub(crate) is_forced: bool,
}

impl Credentials {
    pub(crate) fn electorate(&self) -> Electorate {
        match self.standing {
            Standing::Rivalled { .. } => Electorate::None,
            _ if self.registered(self.member) == Some(self.id) => Electorate::Registered,
            _ if self.is_forced => Electorate::Restored,
            Standing::Restored => Electorate::Restored,
            Standing::Registered if self.registry.is_none() => Electorate::Unknown,
            _ => Electorate::None,
        }
    }

    /// Whether only a leader or an operator can let this replica lead, because it may be outdated.
    /// It still votes for a restored replica that an operator has recovered.
    pub(crate) fn needs_recovery(&self) -> bool {
        let may_be_outdated = matches!(self.standing, Standing::Restored | Standing::RolledBack);
        may_be_outdated && !self.is_forced && self.electorate() != Electorate::Registered
    }

    pub(crate) fn addressee(&self, member: u64) -> Addressee {
        match self.electorate() {
            Electorate::Restored => Addressee::Restored,
            Electorate::Unknown => Addressee::Unspecified,
            Electorate::Registered | Electorate::None => {
                self.registered(member).map_or(Addressee::Nobody, Addressee::Replica)
            }
        }
    }

    pub(crate) fn registered(&self, member: u64) -> Option<ReplicaId> {
        self.registry.as_ref()?.replica_of(member)
    }

    pub(crate) fn judge(&self, from: u64, stamp: Stamp, class: MessageClass) -> Judgement {
        let electorate = self.electorate();
        let is_addressed = stamp.to == Addressee::Replica(self.id);
        let counts = match electorate {
            Electorate::Restored => is_addressed || stamp.to == Addressee::Restored,
            Electorate::Unknown => is_addressed || stamp.to == Addressee::Unspecified,
            Electorate::Registered | Electorate::None => {
                stamp.sender.is_some() && stamp.sender == self.registered(from)
            }
        };
        let is_accepted = match (class, stamp.to) {
            (MessageClass::Request, _) if is_addressed => true,
            (MessageClass::Request, Addressee::Replica(_) | Addressee::Nobody) => {
                return Judgement::Misaddressed;
            }
            // The sender may not have applied the entry that began its history yet.
            (MessageClass::Request, Addressee::Restored) => counts && electorate != Electorate::None,
            (MessageClass::Request, Addressee::Unspecified) => false,
            (MessageClass::Response, _) => counts,
            (MessageClass::Other, _) => counts || is_addressed,
        };
        if is_accepted { Judgement::Accept } else { Judgement::Ignore }
    }

    pub(crate) fn announcement(&self) -> Announcement {
        let is_restored = matches!(self.standing, Standing::Restored | Standing::Rejoining);
        Announcement {
            history: self.registry.as_ref().map(Registry::history),
            restored_index: is_restored.then_some(self.recovered_index),
        }
    }

    /// Like [`Credentials::is_prefix`], but the replica may also have entries without a
    /// cluster id. Those belong to this group only if they are older than its registry.
    pub(crate) fn shares_history(&self, stamp: Stamp, announcement: Announcement) -> bool {
        let fork_index = self.registry.as_ref().map(Registry::fork_index);
        let is_old_enough = announcement.restored_index <= fork_index;
        self.is_prefix(announcement) && (stamp.cluster_id.is_some() || is_old_enough)
    }

    /// Whether an announced replica's committed entries are a prefix of this one's log.
    pub(crate) fn is_prefix(&self, announcement: Announcement) -> bool {
        let Some((ours, theirs)) = self.registry.as_ref().zip(announcement.history) else { return true };
        let precedes_fork = announcement.restored_index.is_some_and(|index| index <= ours.fork_index());
        theirs == ours.history() || (theirs == ours.parent() && precedes_fork)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn before_its_replay(member: u64) -> Credentials {
        Credentials {
            member,
            id: ReplicaId::from_hash(member),
            standing: Standing::Registered,
            registry: None,
            recovered_index: 10,
            is_only_voter: false,
            is_forced: false,
        }
    }

    /// The copy of a corrupt entry is a response.
    #[test]
    fn a_replica_can_be_repaired_before_it_has_read_its_registry() {
        let [own, peer] = [1, 2].map(before_its_replay);
        let stamp = |to| Stamp { cluster_id: None, sender: Some(peer.id), to };
        for to in [Addressee::Replica(own.id), peer.addressee(1)] {
            assert_eq!(own.judge(2, stamp(to), MessageClass::Response), Judgement::Accept, "{to:?}");
        }
        for to in [Addressee::Restored, peer.addressee(1)] {
            assert_eq!(own.judge(2, stamp(to), MessageClass::Request), Judgement::Ignore, "{to:?}");
        }
    }
}
