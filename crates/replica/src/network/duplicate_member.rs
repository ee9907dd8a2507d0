//! Detects two live processes with the same member id.

use std::collections::HashMap;

use parking_lot::Mutex;

/// Earlier runs that are remembered for each member.
const MAX_RUNS: usize = 16;

/// The runs of each member that have called here, the latest last.
#[derive(Default)]
pub(super) struct Runs(Mutex<HashMap<u64, Vec<u64>>>);

impl Runs {
    /// Records a run. A process that has restarted never returns to an earlier run, so an earlier
    /// run that calls again reveals two processes with one id.
    pub(super) fn is_latest(&self, member: u64, run: u64) -> bool {
        let mut runs = self.0.lock();
        let runs = runs.entry(member).or_default();
        if !runs.contains(&run) {
            runs.push(run);
            runs.drain(..runs.len().saturating_sub(MAX_RUNS));
        }
        runs.last() == Some(&run)
    }
}
