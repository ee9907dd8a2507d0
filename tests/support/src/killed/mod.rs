//! The kill test for the Raft log: the operations, the child process that runs them, and the
//! parent's oracle.

pub mod child;
pub mod ops;
pub mod oracle;

use std::time::Duration;

use seawall::Options;
use seawall::raft::{RaftLog, RaftOptions};

use crate::raft::model::{Model, see_one};

/// Options with segments of about fifteen commits. The marker block, an empty block that proves the
/// previous one durable, is written after only 1 ms of idleness.
pub fn options() -> RaftOptions {
    let wal = Options::new().segment_size(64 << 10).idle_marker(Duration::from_millis(1));
    RaftOptions::new().create_by_default().node_id(1).wal(wal).snapshot_chunk(4096)
}

/// Reads everything of a group.
///
/// # Panics
/// If the group's summary disagrees with its contents.
fn read(log: &RaftLog, id: u64) -> Model {
    let model = see_one(log, id).unwrap();
    let summary = log.group(id).unwrap().recovered();
    let snapshot = model.snapshot.as_ref().map(|it| (it.get_metadata().index, it.get_metadata().term));
    assert_eq!(
        (summary.first_index - 1, summary.last_index),
        (model.compacted.0, model.last().0),
        "group {id}"
    );
    assert_eq!((summary.term, summary.vote, summary.commit), model.hard, "group {id}");
    assert_eq!((summary.applied, summary.snapshot), (model.applied.0, snapshot), "group {id}");
    model
}
