//! The faults of one machine that last for a while.

use std::collections::BTreeSet;
use std::time::Duration;

use parking_lot::Mutex;

/// A blocked call checks at this interval whether its fault is over.
const POLL: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, Default)]
pub struct Conditions {
    /// The extra time of each sync.
    pub sync_delay: Duration,
    /// Every call on the disk blocks.
    pub is_disk_stalled: bool,
    /// The power fails after this many more calls that change the disk.
    pub power_fails_after: Option<u64>,
    /// The extra time that a state machine takes for each command.
    pub apply_delay: Duration,
    /// The groups whose state machines block.
    pub hanging: BTreeSet<u64>,
    /// The groups whose state machines panic at their next command.
    pub panicking: BTreeSet<u64>,
    /// The groups whose state machines get their next command wrong.
    pub diverging: BTreeSet<u64>,
    /// The state machines fail halfway through saving a snapshot.
    pub fails_saves: bool,
    /// A call on the disk is going to fail.
    pub has_fault_plan: bool,
    /// Whether the present process has met a disk that returned an error, or a shortage.
    pub had_disk_error: bool,
    pub had_shortage: bool,
}

#[derive(Debug, Default)]
pub struct SharedConditions(Mutex<Conditions>);

impl SharedConditions {
    pub fn with<T>(&self, call: impl FnOnce(&mut Conditions) -> T) -> T {
        call(&mut self.0.lock())
    }

    pub fn block_while(&self, is_faulty: impl Fn(&mut Conditions) -> bool) {
        while self.with(&is_faulty) {
            std::thread::sleep(POLL);
        }
    }
}
