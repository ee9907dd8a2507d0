//! tikv/raft 0.7 on [`groups`](crate::groups): all groups of one node in one log.
//!
//! A [`RaftLog`] keeps the entries, HardState, ConfState and snapshots of any number of groups. A [`GroupStorage`] is
//! the view of one group and implements `raft::Storage` of raft 0.7. Everything is written through a [`WriteBatch`],
//! which is checked against the stored state before anything is staged, and becomes durable as a whole or not at all.
//!
//! ```text
//!   raft ── Ready ──> WriteBatch ── submit ──> Wal            one block, one sync, any number of groups
//!    ^                 checks         │
//!    │                                └──────> groups in memory: terms by runs, a position per entry
//!    └── Storage ── GroupStorage <───────────────┘             positions of sealed segments: mapped, in place
//! ```
//!
//! # A group from nothing
//!
//! ```
//! use raft::Storage;
//! use raft::eraftpb::{ConfState, Entry, HardState};
//! use seawall::raft::RaftOptions;
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let dir = tempfile::tempdir()?;
//! let log = RaftOptions::new().node_id(1).open(dir.path())?;
//! let group = log.create_group(7, ConfState::from((vec![1, 2, 3], vec![])))?;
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
//! // What raft must never do is refused before anything is staged.
//! let mut batch = log.batch();
//! hs.commit = 0;
//! assert!(batch.set_hard_state(7, &hs).is_err());
//! # Ok(())
//! # }
//! ```
//!
//! # Order
//!
//! Batches change the groups, and readers see the changes, in [the order of the layer below](crate::groups#order).
//!
//! # Layers
//!
//! Entries, positions, space, purging, replay and the view of a log that is not open belong to [`crate::groups`], of which this
//! module uses the public API and `groups::protocol`. Here are:
//!
//! | | |
//! |---|---|
//! | `error`, `state`, `codec` | errors; what a group has besides entries, and its encoding in fields |
//! | `check` | raft's rules |
//! | `snapshot`, `sink`, `receiver` | snapshot files, and writing them piece by piece |
//! | `provider`, `references`, `fetch` | snapshots for members; which of them a backup may copy; old entries, read by a thread |
//! | `options`, `store` | how a log is opened; what its handles share |
//! | `storage`, `start`, `safe` | [`GroupStorage`], which raft reads; where raft starts from; answers that raft survives |
//! | `batch`, `submitting`, `log` | [`WriteBatch`], a submit that is awaited, [`RaftLog`] |
//! | `view`, `verify`, `repair`, `lost_quorum` | a log that is not open |
//! | `node` | [`Node`], which drives raft |

mod batch;
mod check;
mod codec;
mod error;
mod fetch;
mod log;
pub mod lost_quorum;
pub mod node;
mod options;
/// The earlier name of [`lost_quorum`].
#[doc(hidden)]
#[deprecated(note = "renamed to `lost_quorum`")]
pub mod recover {
    pub use super::lost_quorum::*;
}
mod inner;
pub mod repair;
mod safe_storage;
mod snapshot;
mod start;
mod state;
mod storage;
mod submit_async;
mod verify;
mod view;

/// The crate with which the messages of raft 0.7 are encoded, in the version that raft uses.
#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
pub use ::protobuf;
/// The raft crate that this crate was built with.
pub use ::raft;

pub use crate::groups::{GroupSpace, Pin, PurgeReport, SegmentSpace, Space};
pub use batch::WriteBatch;
pub use error::{ContentProblem, Error, Missing, Result};
pub use log::RaftLog;
pub use node::{
    Applied, Apply, Driven, Driving, DrivingAll, IncomingSnapshot, Membership, Node, NodeConfig, NodeError,
    NodeResult, NodeStatus, OutgoingSnapshot, Output, PeerState, PeerStatus, Proposal, ProposalError,
    ProposalId, ReadError, ReadId, Role, SnapshotReceiving, SnapshotWriter, drive_all, drive_all_async,
};
pub use options::RaftOptions;
pub use safe_storage::SafeStorage;
pub use snapshot::SnapshotSource;
pub use snapshot::provider::{Provided, SnapshotData, SnapshotProvider, SnapshotRequest};
pub use snapshot::receiver::{ReceivedSnapshot, SnapshotReceiver};
pub use snapshot::sink::SnapshotSink;
pub use start::Start;
pub use state::{Forgotten, SnapshotPolicy};
pub use storage::{GroupStorage, Recovered};
pub use submit_async::Submitting;
pub use verify::{RaftVerifyReport, verify, verify_on};
pub use view::RaftView;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handles_and_batches_go_between_threads() {
        fn shared<T: Send + Sync + 'static>() {}
        shared::<RaftLog>();
        shared::<GroupStorage>();
        shared::<WriteBatch>();
        shared::<Node>();
        shared::<Error>();
    }
}
