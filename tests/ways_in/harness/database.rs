//! A state machine that outlives its member, and from which snapshots are made on demand.

use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use raft::eraftpb::SnapshotMetadata;
use seawall::raft::{Provided, SnapshotData, SnapshotProvider, SnapshotRequest};
use seawall_test_support::node::encode;

use super::Commands;

/// Each change is durable at once.
#[derive(Clone, Default)]
pub struct Database(Arc<Mutex<Contents>>);

#[derive(Default)]
pub struct Contents {
    /// The last entry, and the members of the last installed snapshot.
    pub position: SnapshotMetadata,
    pub commands: Commands,
    was_asked: bool,
}

impl Database {
    pub fn contents(&self) -> MutexGuard<'_, Contents> {
        self.0.lock()
    }
}

impl SnapshotProvider for Database {
    fn provide(&self, request: &SnapshotRequest) -> Provided {
        let mut contents = self.contents();
        let index = contents.position.index;
        assert!(request.at_least <= index, "{request:?} at {index}");
        // The first snapshot takes some time, as a real one would.
        let was_asked = std::mem::replace(&mut contents.was_asked, true);
        if !was_asked || index > request.at_most {
            return Provided::BeingMade;
        }
        Provided::Snapshot { index, data: SnapshotData::from_bytes(encode(&contents.commands)) }
    }
}
