//! The invariants that a member relies on, asserted in debug builds and in the simulator.
//!
//! They state the guarantees in terms of the applied metadata and the Raft node, and so do not
//! share a mistake with the code that decides.

use seawall::raft::{Apply, Node};

use super::apply_queue::ApplyQueue;
use crate::identity::{FrameKind, Identity};
use crate::wire::metadata::Metadata;
use crate::wire::stamp::{Addressee, FrameSender, ReplicaId};

pub(super) struct Invariants<'a> {
    pub(super) node: &'a Node,
    pub(super) identity: &'a Identity,
    pub(super) metadata: &'a Metadata,
    pub(super) queue: &'a ApplyQueue,
}

impl Invariants<'_> {
    fn own_registry_names(&self, member: u64, replica: Option<ReplicaId>) -> bool {
        replica.is_some() && self.metadata.registry.as_ref().and_then(|it| it.replica_of(member)) == replica
    }

    fn is_registered(&self) -> bool {
        self.own_registry_names(self.node.id(), Some(self.identity.credentials().id))
    }

    /// A registered replica counts only registered peers, and obeys only requests that are meant
    /// for it.
    pub(super) fn assert_may_deliver(&self, FrameSender { member, stamp }: FrameSender, kind: FrameKind) {
        let is_from_registered = || self.own_registry_names(member, stamp.sender);
        match (kind, stamp.to) {
            (FrameKind::Response, _) => debug_assert!(
                !self.is_registered() || is_from_registered(),
                "a response of an unregistered replica of member {member} counts"
            ),
            (FrameKind::LeaderRequest | FrameKind::VoteRequest, Addressee::Restored) => {
                debug_assert!(
                    !self.is_registered() || is_from_registered(),
                    "a registered replica obeys an unregistered one of member {member}"
                );
            }
            (FrameKind::LeaderRequest | FrameKind::VoteRequest, to) => debug_assert_eq!(
                to,
                Addressee::Replica(self.identity.credentials().id),
                "a request for another replica is obeyed"
            ),
            (FrameKind::Registration(_) | FrameKind::Other, _) => {}
        }
    }

    /// Raft counts votes by the registry of the last applied entry, which a snapshot would replace.
    pub(super) fn assert_may_lead(&self) {
        debug_assert!(self.identity.may_lead(), "a replica that must not lead was elected");
        debug_assert!(!self.queue.has_snapshot(), "a replica was elected before it loaded its snapshot");
    }

    /// A state machine gets each entry once, and only after its commit.
    pub(super) fn assert_may_apply(&self, work: &Apply) {
        let (last, _) = work.last();
        debug_assert!(last <= self.node.status().commit, "entry {last} is applied before its commit");
        if let Apply::Entries(entries) = work {
            let applied = self.queue.applied();
            debug_assert!(
                entries.iter().all(|entry| entry.index > applied),
                "entry {applied} is applied again"
            );
        }
    }

    /// No timer runs for a quiescent member, so it must have nothing left to do.
    pub(super) fn assert_may_rest(&self) {
        debug_assert!(self.node.leader().is_some(), "a member without a leader is quiescent");
        debug_assert_eq!(self.queue.applied(), self.node.last_index(), "a member with work is quiescent");
    }
}
