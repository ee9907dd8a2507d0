//! The identity that every frame carries: of the group, of its sender, and of its addressee.

use std::num::NonZeroU64;

use super::cluster_id::ClusterId;
use super::cursor::{Cursor, put_u64};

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
    /// The frame is for a host, or its sender has yet to read its registry. No replica obeys such a
    /// request.
    #[default]
    Unspecified,
    /// Any replica that was restored from a backup, as the sender was.
    Restored,
    /// The member has no registered replica.
    Nobody,
    Replica(ReplicaId),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Stamp {
    /// `None` if the sender's group has none yet.
    pub(crate) cluster_id: Option<ClusterId>,
    /// `None` if no replica has sent the frame.
    pub(crate) sender: Option<ReplicaId>,
    pub(crate) to: Addressee,
}

/// The member that has sent a frame, and the frame's stamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FrameSender {
    pub(crate) member: u64,
    pub(crate) stamp: Stamp,
}

impl Stamp {
    pub(crate) fn encode(&self, to: &mut Vec<u8>) {
        ClusterId::encode(self.cluster_id, to);
        put_u64(to, self.sender.map_or(0, ReplicaId::number));
        match self.to {
            Addressee::Unspecified => {
                to.push(0);
                put_u64(to, 0);
            }
            Addressee::Restored => to.push(1),
            Addressee::Nobody => to.push(2),
            Addressee::Replica(id) => {
                to.push(3);
                put_u64(to, id.number());
            }
        }
    }

    pub(crate) fn decode(from: &mut Cursor<'_>) -> Option<Stamp> {
        let cluster_id = ClusterId::decode(from)?;
        let sender = ReplicaId::new(from.u64()?);
        let to = match from.u8()? {
            0 => {
                let _unused = from.u64()?;
                Addressee::Unspecified
            }
            1 => Addressee::Restored,
            2 => Addressee::Nobody,
            3 => Addressee::Replica(ReplicaId::new(from.u64()?)?),
            _ => return None,
        };
        Some(Stamp { cluster_id, sender, to })
    }
}
