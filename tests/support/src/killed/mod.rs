//! The kill test for the Raft log: the operations, the group model, the child process that runs
//! them, and the parent's oracle.

pub mod child;
pub mod ops;
pub mod oracle;

use std::time::Duration;

use raft::Storage as _;
use seawall::Options;
use seawall::raft::{GroupStorage, RaftOptions};

use crate::raft::{entries, entry, state_at};

/// Options with segments of about fifteen commits. The marker block, an empty block that proves the
/// previous one durable, is written after only 1 ms of idleness.
pub fn options() -> RaftOptions {
    let wal = Options::new().segment_size(64 << 10).idle_marker(Duration::from_millis(1));
    RaftOptions::new().node_id(1).wal(wal).snapshot_chunk(4096)
}

/// The visible state of a group. The bytes of its entries and snapshot are derived from it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct View {
    pub first: u64,
    /// The term of each index, starting one before the first.
    pub terms: Vec<u64>,
    pub term: u64,
    pub vote: u64,
    pub commit: u64,
    pub applied: u64,
    pub snapshot: Option<(u64, u64)>,
}

impl View {
    /// Reads everything of a group.
    ///
    /// # Panics
    /// If the bytes of an entry or of the snapshot are wrong.
    pub fn of(group: &GroupStorage) -> View {
        let r = group.recovered();
        let view = View {
            first: r.first_index,
            terms: (r.first_index - 1..=r.last_index).map(|i| group.term(i).unwrap()).collect(),
            term: r.term,
            vote: r.vote,
            commit: r.commit,
            applied: r.applied,
            snapshot: r.snapshot,
        };
        let expected: Vec<_> = (r.first_index..=r.last_index).map(|i| entry(i, view.at(i))).collect();
        assert!(
            entries(group, r.first_index, r.last_index + 1, None).unwrap() == expected,
            "group {}: its entries are not those that were written: {view:?}",
            group.id()
        );
        if let Some(snapshot) = group.snapshot_data().unwrap() {
            let meta = snapshot.get_metadata();
            assert_eq!(Some((meta.index, meta.term)), view.snapshot, "group {}", group.id());
            assert!(snapshot.get_data() == state_at(meta.index), "group {}: {view:?}", group.id());
        }
        view
    }

    pub fn last(&self) -> u64 {
        self.first + self.terms.len() as u64 - 2
    }

    /// The term of the entry at `index`, which must be at least `first - 1`.
    pub fn at(&self, index: u64) -> u64 {
        self.terms[(index + 1 - self.first) as usize]
    }
}
