//! A disk wrapper that blocks chosen calls until the test releases them.

use std::io;
use std::mem::DropGuard;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use seawall::io::Disk;

use crate::intercepted_disk::{InterceptedDisk, Interceptor, Op};
pub use crate::wait::DEADLINE;

/// A temporary directory on an in-memory file system, if the OS has one, so that only the gate
/// causes stalls. A real disk stalls occasionally when other processes write to it.
pub fn quick_dir() -> tempfile::TempDir {
    // Under Wine, the absolute path has a drive letter and other separators, as messages do.
    let memory = std::path::absolute("/dev/shm").unwrap();
    if memory.is_dir() { tempfile::tempdir_in(memory) } else { tempfile::tempdir() }.unwrap()
}

/// Controls which calls block, and counts the calls that are blocked.
#[derive(Debug, Default)]
pub struct Gate {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// Each operation that blocks, and a substring of the file or directory names on which it does.
    closed: Vec<(&'static str, String)>,
    hanging: usize,
    /// The number of calls that have reached the gate.
    arrived: u64,
    /// The number of matching calls that pass before the first one blocks.
    exempt: u64,
    /// Whether blocked calls fail when they are released.
    fail: bool,
    /// Extra latency added to each sync.
    more: Duration,
    /// Whether every mutating call fails.
    has_failed: bool,
    /// Whether renames take effect but report failure.
    denies_renames: bool,
}

/// A wildcard that matches every mutating operation.
const ANY: &str = "any";

const READ: &str = "read";

/// The OS error code for a device I/O error.
const DEVICE_FAILED: i32 = if cfg!(windows) { 1117 } else { 5 };

impl Gate {
    /// Blocks the operation `op` on files (or the directory) whose name contains `file`.
    pub fn close(&self, op: &'static str, file: &str) {
        self.state.lock().closed = vec![(op, file.to_owned())];
    }

    /// Like [`Gate::close`], but lets the first `calls` of them pass.
    pub fn close_after(&self, calls: u64, op: &'static str, file: &str) {
        self.state.lock().exempt = calls;
        self.close(op, file);
    }

    /// Blocks every mutating call.
    pub fn close_all(&self) {
        self.close(ANY, "");
    }

    /// Blocks every mutating call, in addition to the calls that block already.
    pub fn also_close_all(&self) {
        self.state.lock().closed.push((ANY, String::new()));
    }

    /// Unblocks all calls.
    pub fn open(&self) {
        self.state.lock().closed.clear();
        self.changed.notify_all();
    }

    /// Opens the gate when the guard is dropped, so that a failed test does not wait for a blocked
    /// thread.
    pub fn open_on_drop(&self) -> impl Drop {
        DropGuard::new(self, Gate::open)
    }

    /// Adds `more` to the latency of each file sync.
    pub fn slow_down(&self, more: Duration) {
        self.state.lock().more = more;
    }

    /// Makes every mutating call fail.
    pub fn fail(&self) {
        self.state.lock().has_failed = true;
    }

    /// Undoes [`Gate::fail`].
    pub fn stop_failing(&self) {
        self.state.lock().has_failed = false;
    }

    /// Sets whether renames take effect but report failure.
    pub fn deny_renames(&self, yes: bool) {
        self.state.lock().denies_renames = yes;
    }

    fn pass(&self, op: &str, file: &str) -> io::Result<()> {
        let mut state = self.state.lock();
        state.arrived += 1;
        if state.has_failed && op != READ {
            return Err(io::Error::from_raw_os_error(DEVICE_FAILED));
        }
        if op == "fdatasync" && !state.more.is_zero() {
            let more = state.more;
            drop(state);
            std::thread::sleep(more);
            state = self.state.lock();
        }
        let hangs = |s: &State| {
            s.closed.iter().any(|(o, f)| (*o == op || *o == ANY && op != READ) && file.contains(f.as_str()))
        };
        if !hangs(&state) {
            return Ok(());
        }
        if state.exempt > 0 {
            state.exempt -= 1;
            return Ok(());
        }
        state.hanging += 1;
        self.changed.notify_all();
        while hangs(&state) {
            self.changed.wait(&mut state);
        }
        state.hanging -= 1;
        if state.fail { Err(io::Error::from_raw_os_error(DEVICE_FAILED)) } else { Ok(()) }
    }

    /// Sets whether blocked calls fail when the gate opens.
    pub fn let_fail(&self, fail: bool) {
        self.state.lock().fail = fail;
    }

    /// The number of calls that are blocked now.
    pub fn hanging(&self) -> usize {
        self.state.lock().hanging
    }

    /// The number of calls that have reached the gate, blocked or not.
    pub fn arrived(&self) -> u64 {
        self.state.lock().arrived
    }

    /// Waits until `calls` calls are blocked.
    pub fn await_hanging(&self, calls: usize) {
        let mut state = self.state.lock();
        while state.hanging < calls {
            assert!(!self.changed.wait_for(&mut state, DEADLINE).timed_out(), "no call hangs");
        }
    }
}

/// A disk whose calls hang at a gate.
pub type HangingDisk = InterceptedDisk<Arc<Gate>>;

impl HangingDisk {
    /// Wraps `disk`. Returns the wrapper and its gate, which starts open.
    pub fn new(disk: Arc<dyn Disk>) -> (Arc<Self>, Arc<Gate>) {
        let gate = Arc::new(Gate::default());
        (InterceptedDisk::wrap(disk, Arc::clone(&gate)), gate)
    }
}

impl Interceptor for Arc<Gate> {
    fn around<T>(&self, op: Op<'_>, name: &str, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        match op {
            Op::Create => self.pass("create", name)?,
            Op::Rename { .. } => self.pass("rename", name)?,
            Op::Remove => self.pass("remove", name)?,
            Op::SyncDirectory | Op::SyncPath => self.pass("fsync directory", "directory")?,
            Op::Read => self.pass(READ, name)?,
            Op::Write => self.pass("write", name)?,
            Op::SyncData => self.pass("fdatasync", name)?,
            Op::SyncAll => self.pass("fsync", name)?,
            Op::SetLen => self.pass("truncate", name)?,
            Op::Allocate => self.pass("allocate", name)?,
            _ => {}
        }
        let done = call()?;
        let is_denied = matches!(op, Op::Rename { .. }) && self.state.lock().denies_renames;
        if is_denied { Err(io::Error::from_raw_os_error(DEVICE_FAILED)) } else { Ok(done) }
    }
}
