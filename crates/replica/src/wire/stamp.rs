//! The identity that every frame carries: of the group, of its sender, and of its addressee.

use std::num::NonZeroU64;

use super::cluster_id::ClusterId;
use super::cursor::{Cursor, put_u64};
use super::protocol::Protocol;

/// One member's copy of one group in one directory. It changes whenever that copy may have lost
/// something: see [`identity`](crate::identity).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ReplicaId(NonZeroU64);

impl ReplicaId {
    pub(crate) fn from_hash(hash: u64) -> ReplicaId {
        ReplicaId(NonZeroU64::new(hash).unwrap_or(NonZeroU64::MIN))
    }

    /// Encodings use 0 for no id.
    pub(crate) fn new(number: u64) -> Option<ReplicaId> {
        NonZeroU64::new(number).map(ReplicaId)
    }

    pub(crate) fn number(self) -> u64 {
        self.0.get()
    }
}

/// The replica that a frame is meant for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum Addressee {
    /// Any replica, because the sender's group has no registry yet. All frames of protocols 1 and 2
    /// are addressed like this.
    #[default]
    Founder,
    /// Any replica that was restored from a backup, as the sender was.
    Restored,
    /// The member has no registered replica.
    Nobody,
    Replica(ReplicaId),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Stamp {
    /// `None` if the sender's group has none yet, and in protocol 1.
    pub(crate) cluster_id: Option<ClusterId>,
    /// `None` before protocol 3.
    pub(crate) sender: Option<ReplicaId>,
    pub(crate) to: Addressee,
    /// With [`Addressee::Founder`], the member's replica that the sender has last heard. A frame
    /// that outlives its group thereby misses the group's successor.
    pub(crate) last_heard: Option<ReplicaId>,
}

/// The member that has sent a frame, and the frame's stamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FrameSender {
    pub(crate) member: u64,
    pub(crate) stamp: Stamp,
}

impl Stamp {
    /// The lowest protocol that a peer must speak to be sent a frame with this stamp.
    pub(crate) fn protocol(&self) -> Protocol {
        match (self.to, self.cluster_id) {
            (Addressee::Founder, None) => Protocol::V1,
            (Addressee::Founder, Some(_)) => Protocol::V2,
            _ => Protocol::V3,
        }
    }

    pub(crate) fn encode(&self, protocol: Protocol, to: &mut Vec<u8>) {
        if protocol.includes(Protocol::V2) {
            ClusterId::encode(self.cluster_id, to);
        }
        if !protocol.includes(Protocol::V3) {
            return;
        }
        put_u64(to, self.sender.map_or(0, ReplicaId::number));
        match self.to {
            Addressee::Founder => {
                to.push(0);
                put_u64(to, self.last_heard.map_or(0, ReplicaId::number));
            }
            Addressee::Restored => to.push(1),
            Addressee::Nobody => to.push(2),
            Addressee::Replica(id) => {
                to.push(3);
                put_u64(to, id.number());
            }
        }
    }

    pub(crate) fn decode(protocol: Protocol, from: &mut Cursor<'_>) -> Option<Stamp> {
        let mut stamp = Stamp::default();
        if protocol.includes(Protocol::V2) {
            stamp.cluster_id = ClusterId::decode(from)?;
        }
        if protocol.includes(Protocol::V3) {
            stamp.sender = ReplicaId::new(from.u64()?);
            stamp.to = match from.u8()? {
                0 => {
                    stamp.last_heard = ReplicaId::new(from.u64()?);
                    Addressee::Founder
                }
                1 => Addressee::Restored,
                2 => Addressee::Nobody,
                3 => Addressee::Replica(ReplicaId::new(from.u64()?)?),
                _ => return None,
            };
        }
        Some(stamp)
    }
}
