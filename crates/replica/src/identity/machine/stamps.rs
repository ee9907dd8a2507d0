//! The stamps of a replica's outgoing frames.

use std::collections::BTreeMap;

use crate::identity::credentials::{Credentials, MessageClass};
use crate::wire::stamp::{Addressee, FrameSender, ReplicaId, Stamp};

/// All that a replica needs to stamp its frames, as of its last `Action::Publish`.
#[derive(Clone, Debug)]
pub(crate) struct Stamps {
    unaddressed: Stamp,
    credentials: Credentials,
    last_heard: BTreeMap<u64, ReplicaId>,
}

impl Stamps {
    pub(super) fn new(unaddressed: Stamp, credentials: &Credentials, heard: &LastHeard) -> Stamps {
        Stamps { unaddressed, credentials: credentials.clone(), last_heard: heard.replicas.clone() }
    }

    /// The stamp of a frame to no replica in particular.
    pub(crate) fn unaddressed(&self) -> Stamp {
        self.unaddressed
    }

    pub(crate) fn for_member(&self, member: u64) -> Stamp {
        let to = self.credentials.addressee(member);
        let last_heard = self.last_heard.get(&member).copied().filter(|_| to == Addressee::Founder);
        Stamp { to, last_heard, ..self.unaddressed }
    }

    /// The stamp of an answer to the replica that has sent a frame, even if it is not registered.
    pub(crate) fn for_answer(&self, asker: FrameSender) -> Stamp {
        Stamp { to: asker.stamp.sender.map_or(Addressee::Nobody, Addressee::Replica), ..self.unaddressed }
    }
}

/// The replicas that have sent the latest frames, while the group has no registry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct LastHeard {
    /// By member.
    replicas: BTreeMap<u64, ReplicaId>,
    /// Those of these members whose requests Raft may still have to answer.
    unanswered: Vec<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HeardReplica {
    Same,
    Other,
    /// The frame is of a member's next replica, which would take the answers to its predecessor for
    /// its own. It must be dropped.
    TooEarly,
}

impl LastHeard {
    pub(super) fn record(&mut self, sender: FrameSender, class: MessageClass) -> HeardReplica {
        let FrameSender { member, stamp } = sender;
        let is_same = self.replicas.get(&member) == stamp.sender.as_ref();
        if self.unanswered.contains(&member) {
            return if is_same { HeardReplica::Same } else { HeardReplica::TooEarly };
        }
        match stamp.sender {
            Some(replica) => self.replicas.insert(member, replica),
            None => self.replicas.remove(&member),
        };
        if class == MessageClass::Request {
            self.unanswered.push(member);
        }
        if is_same { HeardReplica::Same } else { HeardReplica::Other }
    }

    pub(super) fn has_unanswered(&self) -> bool {
        !self.unanswered.is_empty()
    }

    pub(super) fn set_answered(&mut self) {
        self.unanswered.clear();
    }
}
