//! The RPCs between the members of a group, encoded as MessagePack.

use std::io;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::version::{Append, Lead, SnapshotMeta, Vote, VoteRequest};

/// An RPC from one member to another.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Call {
    Append(Append),
    Vote(VoteRequest),
    Snapshot {
        vote: Vote,
        meta: SnapshotMeta,
        #[serde(with = "serde_bytes")]
        data: Vec<u8>,
    },
    Lead(Lead),
}

pub(crate) fn encode(value: &impl Serialize) -> io::Result<Vec<u8>> {
    rmp_serde::to_vec_named(value).map_err(io::Error::other)
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    rmp_serde::from_slice(bytes).map_err(|e| io::Error::new(io::ErrorKind::InvalidData, e))
}
