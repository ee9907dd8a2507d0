//! A simulated directory whose calls are scheduling points, and can be made to fail.

use std::collections::HashSet;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use shuttle::rand::{Rng as _, thread_rng};
use shuttle::thread::{self, ThreadId};

use crate::format::segment::parse_file_name;
use crate::io::{Access, Allocated, Disk, File, Lock, Side};

/// The name of the segment manager's thread.
const MANAGER: &str = "seawall-manager";

/// How many times a call yields while it waits for another thread to begin preparing a segment.
const MAX_YIELDS: usize = 300;

/// A period during which all calls that modify a disk fail.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outage {
    /// The outage begins at a write or sync of a commit or release. This many such calls succeed
    /// first.
    pub(super) skip: u32,
    /// Whether to steer the schedule towards two threads preparing segments at once, which few
    /// schedules reach on their own. The outage then begins only while the manager is preparing a
    /// segment, and a thread that is about to finish one waits for a second thread.
    pub(super) seeks_overlap: bool,
    /// The number of calls that fail.
    pub(super) calls: u32,
    /// Whether a failed call takes effect and reports a timeout, like an abandoned one. Otherwise
    /// it has no effect and reports an I/O error.
    pub(super) times_out: bool,
    /// The probability that a call on the standby fails during the outage. Every call on the
    /// primary fails.
    pub(super) standby_failure_rate: f64,
}

/// The state shared by both directories. Its lock is never held at a scheduling point.
#[derive(Debug, Default)]
pub(super) struct Environment(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    planned: Option<Outage>,
    ongoing: Option<Outage>,
    /// The threads between creating or renaming a segment file and syncing its directory entry.
    preparing: HashSet<ThreadId>,
    has_overlapped: bool,
}

/// The kinds of modifying calls that the environment tells apart.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Op {
    BeginSegment,
    SyncDir,
    Remove,
    Write,
}

impl Environment {
    /// Ends the current outage, and plans the given one.
    pub(super) fn set_outage(&self, outage: Option<Outage>) {
        let mut state = self.state();
        state.planned = outage;
        state.ongoing = None;
    }

    /// Whether two threads have been preparing segments at the same time.
    pub(super) fn has_overlapped(&self) -> bool {
        self.state().has_overlapped
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    fn call<T>(&self, side: Side, op: Op, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        // A scheduling point that, unlike `yield_now`, leaves the thread's priority unchanged.
        thread::sleep(Duration::ZERO);
        let me = thread::current();
        if op == Op::Write && me.name() != Some(MANAGER) {
            self.begin_outage_if_due();
        }
        if op == Op::SyncDir {
            self.yield_until(|state| state.has_overlapped || state.ongoing.is_none_or(|o| !o.seeks_overlap));
        }
        let mut state = self.state();
        let result = match state.failure(side) {
            None => call(),
            Some(Outage { times_out: true, .. }) => call().and(Err(ErrorKind::TimedOut.into())),
            Some(_) => Err(io::Error::other("injected I/O error")),
        };
        if result.is_err() || op == Op::SyncDir {
            state.preparing.remove(&me.id());
        } else if op == Op::BeginSegment {
            state.preparing.insert(me.id());
            state.has_overlapped |= state.preparing.len() > 1;
        }
        result
    }

    fn begin_outage_if_due(&self) {
        let mut state = self.state();
        let Some(outage) = state.planned.take_if(|outage| outage.skip == 0) else {
            state.planned.iter_mut().for_each(|outage| outage.skip -= 1);
            return;
        };
        drop(state);
        let is_preparing = self.yield_until(|state| !state.preparing.is_empty());
        if is_preparing || !outage.seeks_overlap {
            self.state().ongoing = Some(outage);
        } else {
            self.state().planned = Some(outage);
        }
    }

    /// Lets other threads run until `condition` holds, for a limited time. Returns whether it does.
    fn yield_until(&self, condition: impl Fn(&State) -> bool) -> bool {
        for _ in 0..MAX_YIELDS {
            if condition(&self.state()) {
                return true;
            }
            thread::yield_now();
        }
        false
    }
}

impl State {
    /// Counts a call. Returns the outage if the call must fail.
    fn failure(&mut self, side: Side) -> Option<Outage> {
        let outage = self.ongoing.as_mut().filter(|outage| outage.calls > 0)?;
        let fails = side == Side::Primary || thread_rng().gen_bool(outage.standby_failure_rate);
        outage.calls -= u32::from(fails);
        fails.then_some(*outage)
    }
}

/// A simulated directory or file, on the log's primary or standby.
#[derive(Debug)]
pub(super) struct Scheduled<T> {
    inner: T,
    side: Side,
    environment: Arc<Environment>,
}

impl<T> Scheduled<T> {
    pub(super) fn new(inner: T, side: Side, environment: &Arc<Environment>) -> Arc<Self> {
        Arc::new(Scheduled { inner, side, environment: Arc::clone(environment) })
    }

    fn call<R>(&self, op: Op, call: impl FnOnce() -> io::Result<R>) -> io::Result<R> {
        self.environment.call(self.side, op, call)
    }
}

fn op_for_new_name(name: &str) -> Op {
    if parse_file_name(name).is_some() { Op::BeginSegment } else { Op::Write }
}

impl Disk for Scheduled<Arc<dyn Disk>> {
    fn path(&self) -> &Path {
        self.inner.path()
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn File>> {
        let file = self.call(op_for_new_name(name), || self.inner.create(name))?;
        Ok(Scheduled::new(file, self.side, &self.environment))
    }

    fn open(&self, name: &str, access: Access) -> io::Result<Arc<dyn File>> {
        thread::sleep(Duration::ZERO);
        Ok(Scheduled::new(self.inner.open(name, access)?, self.side, &self.environment))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.call(op_for_new_name(to), || self.inner.rename(from, to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.call(Op::Remove, || self.inner.remove(name))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        thread::sleep(Duration::ZERO);
        self.inner.list()
    }

    fn sync(&self) -> io::Result<()> {
        self.call(Op::SyncDir, || self.inner.sync())
    }

    fn subdir(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        self.inner.subdir(name)
    }

    fn open_dir(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        self.inner.open_dir(name)
    }

    fn lock(&self, name: &str) -> io::Result<Box<dyn Lock>> {
        self.inner.lock(name)
    }

    fn free_space(&self) -> io::Result<u64> {
        self.inner.free_space()
    }
}

impl File for Scheduled<Arc<dyn File>> {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.inner.read_at(buf, offset)
    }

    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<usize> {
        self.call(Op::Write, || self.inner.write_at(buf, offset))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.call(Op::Write, || self.inner.sync_data())
    }

    fn sync_all(&self) -> io::Result<()> {
        self.call(Op::Write, || self.inner.sync_all())
    }

    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.call(Op::Write, || self.inner.set_len(len))
    }

    fn allocate(&self, len: u64) -> io::Result<Allocated> {
        self.call(Op::Write, || self.inner.allocate(len))
    }

    fn as_std(&self) -> Option<&std::fs::File> {
        None
    }

    fn identity(&self) -> io::Result<Option<u64>> {
        self.inner.identity()
    }
}
