//! Storage and drivers for tikv/raft 0.7. All groups of a node share one log, and each fsync.
//!
//! Begin with [`ReadyLoop`] if you have a server around raft's `RawNode`. [`Node`] owns such a
//! loop and its `RawNode`, and also tracks proposals and reads. The module [`node`] explains it.
//!
//! A running program needs none of the other modules. [`inspect`] and [`verify`] examine a log
//! without opening it. [`repair`], [`lost_quorum`], [`restore`] and [`migration`] change a log that
//! no driver uses.
//!
//! # The storage
//!
//! [`RaftOptions`] opens a [`RaftLog`], which keeps the entries, HardState, ConfState and snapshots
//! of any number of groups. A [`GroupStorage`] is one group's `raft::Storage`. Every write goes
//! through a [`WriteBatch`], which is atomic, and is checked against the stored state before
//! anything is staged.
//!
//! ```text
//!   raft ── Ready ──> WriteBatch ── submit ──> Wal            one block, one sync, any number of groups
//!    ^                 checks         │
//!    │                                └──────> groups in memory: terms by runs, a position per entry
//!    └── Storage ── GroupStorage <───────────────┘             positions of sealed segments: mapped, in place
//! ```
//!
//! # Example
//!
//! ```
//! use raft::Storage;
//! use raft::eraftpb::{ConfState, Entry, HardState};
//! use seawall::raft::RaftOptions;
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let dir = tempfile::tempdir()?;
//! # let is_first_start = true;
//! let members = is_first_start.then(|| ConfState::from((vec![1, 2, 3], vec![])));
//! let group = RaftOptions::new().open_group(dir.path(), 7, members)?;
//! let log = group.log();
//!
//! let mut entry = Entry::default();
//! entry.index = 1;
//! entry.term = 1;
//! entry.data = b"set x = 1".to_vec().into();
//! let mut hs = HardState::default();
//! hs.term = 1;
//! hs.commit = 1;
//!
//! let mut batch = log.batch();
//! batch.append(7, &[entry])?;
//! batch.set_hard_state(7, &hs)?;
//! log.commit(batch)?; // Entry and HardState are durable, together.
//! assert_eq!(group.last_index()?, 1);
//!
//! // A violation of Raft's invariants is rejected before anything is staged.
//! let mut batch = log.batch();
//! hs.commit = 0;
//! assert!(batch.set_hard_state(7, &hs).is_err());
//! # Ok(())
//! # }
//! ```
//!
//! # Order
//!
//! Batches are applied, and become visible to readers, in [the order defined by
//! `groups`](crate::groups#order).
//!
//! # Source files
//!
//! | folder | job |
//! |---|---|
//! | `store` | [`RaftLog`], [`GroupStorage`] and [`WriteBatch`]: each group's entries, state and snapshots |
//! | `drivers` | [`ReadyLoop`], and [`Node`] on top of it |
//! | `offline` | inspection, repair, a lost quorum, restores and migration, while no driver runs |
//!
//! `drivers` and `offline` import only `store` and `error`.

mod drivers;
mod error;
mod offline;
mod store;

pub use drivers::node;
pub use offline::{inspect, lost_quorum, migration, repair, restore};

/// The protobuf crate that encodes the messages of raft 0.7, in the version that raft uses.
#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
pub use ::protobuf;
/// The raft crate that this crate was built with.
pub use ::raft;
/// The logging crate that raft takes its `Logger` from.
pub use ::slog;

pub use crate::groups::{
    GroupSpace, KeyLimit, KeyScope, KeyValue, Pin, PurgeReport, ScanOrder, ScrubReport, SegmentSpace, Space,
};
pub use drivers::ready_loop::{ChangeOutcome, GroupFailure, GroupHandler, ReadyLoop, Refusal, Work};
pub use error::{ContentProblem, Error, Missing, Result, StartProblem};
#[doc(inline)]
pub use node::{
    Applied, Apply, CorruptEntry, Driven, Driving, DrivingAll, IncomingSnapshot, Membership, Node,
    NodeConfig, NodeError, NodeResult, NodeStatus, OutgoingSnapshot, Output, PeerState, PeerStatus, Proposal,
    ProposalError, ProposalId, ReadError, ReadId, RepairMessage, Role, SnapshotReceiving, SnapshotWriter,
    drive_all, drive_all_async,
};
pub use offline::verify::{RaftVerifyReport, verify};
pub use store::batch::WriteBatch;
#[doc(hidden)]
pub use store::checkpoint::OwnedCheckpoint;
pub use store::log::RaftLog;
pub use store::options::RaftOptions;
pub use store::reconcile_state_machine::Start;
pub use store::safe_storage::SafeStorage;
pub use store::snapshot::SnapshotSource;
pub use store::snapshot::provider::{Provided, SnapshotData, SnapshotProvider, SnapshotRequest};
pub use store::snapshot_receiver::{ReceivedSnapshot, SnapshotReceiver};
pub use store::snapshot_sink::SnapshotSink;
pub use store::state::{Forgotten, SnapshotPolicy};
pub use store::storage::{GroupStorage, Recovered};
pub use store::submit_async::Submitting;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handles_and_batches_are_send_and_sync() {
        fn shared<T: Send + Sync + 'static>() {}
        shared::<RaftLog>();
        shared::<GroupStorage>();
        shared::<WriteBatch>();
        shared::<Node>();
        shared::<ReadyLoop>();
        shared::<Error>();
    }
}
