//! Detects two live processes with the same member id and copies of the same directory, if
//! they speak a protocol before 3.
//!
//! A run is one lifetime of a host, identified by a random number that it draws at its start. A
//! process that has restarted never returns to an earlier run, so an earlier run that calls again
//! reveals two processes.

use std::collections::HashMap;

use parking_lot::Mutex;

use crate::wire::roster::DirectoryId;

/// The number of runs (lifetimes of a host's process) that are remembered for each member.
const MAX_RUNS: usize = 16;

/// The random id of one run of a host's process, and its data directory. Protocol 1 does not carry
/// the directory.
type Run = (u64, Option<DirectoryId>);

/// The runs of each member that were admitted here, the latest last.
#[derive(Default)]
pub(super) struct Runs(Mutex<HashMap<u64, Vec<Run>>>);

impl Runs {
    /// Records the run (the random id drawn at the host's start) of a caller that has passed the
    /// identity checks.
    pub(super) fn record(&self, member: u64, run: u64, directory: Option<DirectoryId>) {
        let mut runs = self.0.lock();
        let runs = runs.entry(member).or_default();
        if !runs.contains(&(run, directory)) {
            runs.push((run, directory));
            runs.drain(..runs.len().saturating_sub(MAX_RUNS));
        }
    }

    /// Whether a later run (process lifetime) of `member` has connected from the same data
    /// directory as `run`. Runs of other directories do not count, or a host of another cluster
    /// could lock out the member whose id it shares.
    pub(super) fn is_superseded(&self, member: u64, run: u64) -> bool {
        let runs = self.0.lock();
        let mut from_run = runs.get(&member).into_iter().flatten().skip_while(|(known, _)| *known != run);
        from_run.next().is_some_and(|(_, directory)| from_run.any(|(_, later)| later == directory))
    }
}
