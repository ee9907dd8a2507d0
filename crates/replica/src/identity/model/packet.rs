//! The messages of the abstract Raft.

use super::raft_replica::{LogEnd, LogEntry};
use crate::identity::FrameKind;
use crate::wire::stamp::{FrameSender, Stamp};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Rpc {
    RequestVote(LogEnd),
    Vote,
    Append {
        log: Vec<LogEntry>,
        commit: usize,
    },
    /// It stands for the entries that its sender has applied.
    Snapshot {
        log: Vec<LogEntry>,
    },
    Appended {
        index: usize,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Packet {
    pub(super) from: u64,
    pub(super) to: u64,
    pub(super) stamp: Stamp,
    pub(super) term: u8,
    pub(super) rpc: Rpc,
}

impl Packet {
    pub(super) fn sender(&self) -> FrameSender {
        FrameSender { member: self.from, stamp: self.stamp }
    }

    pub(super) fn kind(&self) -> FrameKind {
        match self.rpc {
            Rpc::RequestVote(_) => FrameKind::VoteRequest,
            Rpc::Append { .. } | Rpc::Snapshot { .. } => FrameKind::LeaderRequest,
            Rpc::Vote | Rpc::Appended { .. } => FrameKind::Response,
        }
    }
}
