//! The stamps of a replica's outgoing frames.

use crate::identity::credentials::{Credentials, Electorate};
use crate::wire::stamp::{Addressee, FrameSender, ReplicaId, Stamp};

/// All that a replica needs to stamp its frames, as of its last `Action::Publish`.
#[derive(Clone, Debug)]
pub(crate) struct Stamps {
    unaddressed: Stamp,
    credentials: Credentials,
}

impl Stamps {
    pub(super) fn new(unaddressed: Stamp, credentials: &Credentials) -> Stamps {
        Stamps { unaddressed, credentials: credentials.clone() }
    }

    /// The stamp of a frame to no replica in particular.
    pub(crate) fn unaddressed(&self) -> Stamp {
        self.unaddressed
    }

    pub(crate) fn for_member(&self, member: u64) -> Stamp {
        Stamp { to: self.credentials.addressee(member), ..self.unaddressed }
    }

    /// A member's replica, if the group has a cluster id and its registry names both that replica
    /// and this one.
    pub(crate) fn registered_peer(&self, member: u64) -> Option<ReplicaId> {
        if self.credentials.electorate() != Electorate::Registered || self.unaddressed.cluster_id.is_none() {
            return None;
        }
        self.credentials.registered(member)
    }

    /// The stamp of the frames from a [registered peer](Stamps::registered_peer) to this replica.
    pub(crate) fn expected_from(&self, peer: ReplicaId) -> Stamp {
        Stamp { sender: Some(peer), to: Addressee::Replica(self.credentials.id), ..self.unaddressed }
    }

    /// The stamp of an answer to the replica that has sent a frame, even if it is not registered.
    pub(crate) fn for_answer(&self, asker: FrameSender) -> Stamp {
        Stamp { to: asker.stamp.sender.map_or(Addressee::Nobody, Addressee::Replica), ..self.unaddressed }
    }
}
