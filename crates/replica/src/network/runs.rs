//! Detects two live processes with the same member id and copies of the same directory, if
//! they speak a protocol before 3.
//!
//! A run is one lifetime of a host, identified by a random number that it draws at its start. A
//! process that has restarted never returns to an earlier run, so an earlier run that calls again
//! while a later one is connected reveals two processes. Otherwise the order may be wrong, because
//! the last call of a dead process can arrive after the first one of its successor.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::wire::roster::DirectoryId;

/// The number of runs (lifetimes of a host's process) that are remembered for each member.
const MAX_RUNS: usize = 16;

/// One lifetime of a host's process.
struct Run {
    id: u64,
    /// Protocol 1 does not carry the directory.
    directory: Option<DirectoryId>,
    connections: Arc<()>,
}

/// Counts as an open connection of a run until it is dropped.
pub(super) struct RunConnection {
    _count: Arc<()>,
}

/// The runs of each member that were admitted here, the latest last.
#[derive(Default)]
pub(super) struct Runs(Mutex<HashMap<u64, Vec<Run>>>);

impl Runs {
    /// Records the run of a caller that has passed the identity checks.
    pub(super) fn record(&self, member: u64, id: u64, directory: Option<DirectoryId>) -> RunConnection {
        let mut runs = self.0.lock();
        let runs = runs.entry(member).or_default();
        if let Some(known) = runs.iter().find(|run| run.id == id && run.directory == directory) {
            return RunConnection { _count: Arc::clone(&known.connections) };
        }
        let connections = Arc::new(());
        runs.push(Run { id, directory, connections: Arc::clone(&connections) });
        runs.drain(..runs.len().saturating_sub(MAX_RUNS));
        RunConnection { _count: connections }
    }

    /// Whether a later run of `member` is connected from the same data directory as this one. Runs
    /// of other directories do not count, or a host of another cluster could lock out the member
    /// whose id it shares.
    pub(super) fn is_superseded(&self, member: u64, id: u64) -> bool {
        let runs = self.0.lock();
        let mut from_run = runs.get(&member).into_iter().flatten().skip_while(|run| run.id != id);
        let Some(run) = from_run.next() else { return false };
        from_run.any(|later| later.directory == run.directory && Arc::strong_count(&later.connections) > 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_is_superseded_only_while_a_later_one_is_connected() {
        let runs = Runs::default();
        let _first = runs.record(2, 70, None);
        let later = runs.record(2, 30, None);
        assert!(runs.is_superseded(2, 70) && !runs.is_superseded(2, 30));
        drop(later);
        assert!(!runs.is_superseded(2, 70));
    }
}
