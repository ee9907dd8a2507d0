//! A disk wrapper that blocks chosen calls until the test releases them.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use seawall::io::{Access, Allocated, Disk, File, Lock};

/// A timeout that no correct run should reach.
pub const DEADLINE: Duration = Duration::from_secs(60);

/// A temporary directory on an in-memory file system, if the OS has one, so that only the gate
/// causes stalls. A real disk stalls occasionally when other processes write to it.
pub fn quick_dir() -> tempfile::TempDir {
    let memory = Path::new("/dev/shm");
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
    /// The operation that blocks, and a substring of the file or directory names on which it does.
    closed: Option<(&'static str, String)>,
    hanging: usize,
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
        self.state.lock().closed = Some((op, file.to_owned()));
    }

    /// Blocks every mutating call.
    pub fn close_all(&self) {
        self.close(ANY, "");
    }

    /// Unblocks all calls.
    pub fn open(&self) {
        self.state.lock().closed = None;
        self.changed.notify_all();
    }

    /// Adds `more` to the latency of each file sync.
    pub fn slow_down(&self, more: Duration) {
        self.state.lock().more = more;
    }

    /// Makes every mutating call fail.
    pub fn fail(&self) {
        self.state.lock().has_failed = true;
    }

    /// Sets whether renames take effect but report failure.
    pub fn deny_renames(&self, yes: bool) {
        self.state.lock().denies_renames = yes;
    }

    fn pass(&self, op: &str, file: &str) -> io::Result<()> {
        let mut state = self.state.lock();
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
            s.closed
                .as_ref()
                .is_some_and(|(o, f)| (*o == op || *o == ANY && op != READ) && file.contains(f.as_str()))
        };
        if !hangs(&state) {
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

    /// Waits until `calls` calls are blocked.
    pub fn await_hanging(&self, calls: usize) {
        let mut state = self.state.lock();
        while state.hanging < calls {
            assert!(!self.changed.wait_for(&mut state, DEADLINE).timed_out(), "no call hangs");
        }
    }
}

/// A disk whose calls hang at a gate.
#[derive(Debug)]
pub struct HangingDisk {
    disk: Arc<dyn Disk>,
    gate: Arc<Gate>,
}

impl HangingDisk {
    /// Wraps `disk`. Returns the wrapper and its gate, which starts open.
    pub fn new(disk: Arc<dyn Disk>) -> (Arc<Self>, Arc<Gate>) {
        let gate = Arc::new(Gate::default());
        (Arc::new(HangingDisk { disk, gate: Arc::clone(&gate) }), gate)
    }

    fn file(&self, name: &str, file: Arc<dyn File>) -> Arc<dyn File> {
        Arc::new(HangingFile { name: name.to_owned(), file, gate: Arc::clone(&self.gate) })
    }
}

impl Disk for HangingDisk {
    fn path(&self) -> &Path {
        self.disk.path()
    }
    fn create(&self, name: &str) -> io::Result<Arc<dyn File>> {
        self.gate.pass("create", name)?;
        self.disk.create(name).map(|file| self.file(name, file))
    }
    fn open(&self, name: &str, access: Access) -> io::Result<Arc<dyn File>> {
        self.disk.open(name, access).map(|file| self.file(name, file))
    }
    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.gate.pass("rename", from)?;
        self.disk.rename(from, to)?;
        let is_denied = self.gate.state.lock().denies_renames;
        if is_denied { Err(io::Error::from_raw_os_error(DEVICE_FAILED)) } else { Ok(()) }
    }
    fn remove(&self, name: &str) -> io::Result<()> {
        self.gate.pass("remove", name)?;
        self.disk.remove(name)
    }
    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
    }
    fn sync(&self) -> io::Result<()> {
        self.gate.pass("fsync directory", "directory")?;
        self.disk.sync()
    }
    fn subdir(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        Ok(Arc::new(HangingDisk { disk: self.disk.subdir(name)?, gate: Arc::clone(&self.gate) }))
    }
    fn open_dir(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        Ok(Arc::new(HangingDisk { disk: self.disk.open_dir(name)?, gate: Arc::clone(&self.gate) }))
    }

    fn lock(&self, name: &str) -> io::Result<Box<dyn Lock>> {
        self.disk.lock(name)
    }
    fn free_space(&self) -> io::Result<u64> {
        self.disk.free_space()
    }
}

#[derive(Debug)]
struct HangingFile {
    name: String,
    file: Arc<dyn File>,
    gate: Arc<Gate>,
}

impl File for HangingFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.gate.pass(READ, &self.name)?;
        self.file.read_at(buf, offset)
    }
    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<usize> {
        self.gate.pass("write", &self.name)?;
        self.file.write_at(buf, offset)
    }
    fn sync_data(&self) -> io::Result<()> {
        self.gate.pass("fdatasync", &self.name)?;
        self.file.sync_data()
    }
    fn sync_all(&self) -> io::Result<()> {
        self.gate.pass("fsync", &self.name)?;
        self.file.sync_all()
    }
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }
    fn set_len(&self, len: u64) -> io::Result<()> {
        self.gate.pass("truncate", &self.name)?;
        self.file.set_len(len)
    }
    fn allocate(&self, len: u64) -> io::Result<Allocated> {
        self.gate.pass("allocate", &self.name)?;
        self.file.allocate(len)
    }
    fn as_std(&self) -> Option<&std::fs::File> {
        self.file.as_std()
    }
}
