//! The stamps of a replica's outgoing frames.

use crate::identity::credentials::{Credentials, Electorate};
use crate::wire::stamp::{Addressee, FrameSender, Stamp};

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

    /// The stamp of a member's frames to this replica, if the registry names both.
    pub(crate) fn expected_from(&self, member: u64) -> Option<Stamp> {
        if self.credentials.electorate() != Electorate::Registered {
            return None;
        }
        Some(Stamp {
            cluster_id: Some(self.unaddressed.cluster_id?),
            sender: Some(self.credentials.registered(member)?),
            to: Addressee::Replica(self.credentials.id),
        })
    }

    /// The stamp of an answer to the replica that has sent a frame, even if it is not registered.
    pub(crate) fn for_answer(&self, asker: FrameSender) -> Stamp {
        Stamp { to: asker.stamp.sender.map_or(Addressee::Nobody, Addressee::Replica), ..self.unaddressed }
    }
}
