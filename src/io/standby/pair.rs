//! Two directories on two disks that hold one log: the one it is known by, and its standby.
//!
//! To whoever reads, they are one [`Disk`]: a segment is in one of them, and has the same name in either. New segments are made *here*: in the
//! first directory while it is well, else in the standby.
//!
//! The superblock, the lock and the reserve are in both. Who needs those of one directory asks for it ([`Pair::at`]).

use std::any::Any;
use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, RwLock};

use super::timeout::{LimitedDisk, UrgencyCheck};
use super::watchdog::LONGEST_LIMIT;
use crate::error::{Error, StandbyProblem};
use crate::io::{Access, Disk, File, Lock};

/// One of the two directories.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    /// The one that the log is known by.
    Primary,
    /// The standby.
    Standby,
}

impl Side {
    pub(crate) const BOTH: [Side; 2] = [Side::Primary, Side::Standby];

    pub(crate) fn other(self) -> Side {
        match self {
            Side::Primary => Side::Standby,
            Side::Standby => Side::Primary,
        }
    }
}

/// When a log with two directories changes from one to the other.
#[derive(Clone, Copy, Debug)]
pub struct Failover {
    /// A call that lasts longer is given up. With zero all calls are waited for, and no thread is started.
    pub after: Duration,
    /// How long the first directory must be well before the log returns to it.
    pub back_after: Duration,
}

/// While both disks hang, they are tried this often.
const AGAIN: Duration = Duration::from_millis(10);

impl Failover {
    /// Only when a call fails: for simulations, and for those who only read.
    pub const NEVER: Failover = Failover { after: Duration::ZERO, back_after: Duration::ZERO };
}

/// See the module's documentation.
///
/// Without a second directory it is the first one, and nothing more. The second one can come and go.
#[derive(Debug)]
pub struct Pair {
    first: Arc<Member>,
    second: Arc<Second>,
    failover: Failover,
    /// The second directory is the one that the log names.
    is_as_named: bool,
    here: Arc<Mutex<Here>>,
    /// Where files are, as far as known.
    places: Arc<Mutex<HashMap<String, Side>>>,
}

/// The disk of one of the directories.
#[derive(Debug)]
struct Member {
    disk: Arc<dyn Disk>,
    /// The same, if its calls are limited.
    limited: Option<Arc<LimitedDisk>>,
}

impl Member {
    fn new(disk: Arc<dyn Disk>, failover: Failover) -> Arc<Self> {
        Arc::new(if failover.after == Duration::ZERO {
            Member { disk, limited: None }
        } else {
            let limited = Arc::new(LimitedDisk::new(disk, failover.after));
            Member { disk: Arc::clone(&limited) as _, limited: Some(limited) }
        })
    }

    fn hangs(&self) -> bool {
        self.limited.as_ref().is_some_and(|disk| disk.hangs())
    }
}

/// The second directory, while there is one.
#[derive(Debug, Default)]
struct Second {
    member: RwLock<Option<Arc<Member>>>,
    /// Its lock, while the log is open.
    lock: Mutex<Option<Box<dyn Lock>>>,
}

impl Second {
    fn get(&self) -> Option<Arc<Member>> {
        self.member.read().clone()
    }

    fn release(&self) -> io::Result<()> {
        let held = self.lock.lock().take();
        held.map_or(Ok(()), |mut lock| lock.release())
    }
}

#[derive(Debug)]
struct Here {
    side: Side,
    /// When the first directory was last given up.
    left: Option<Instant>,
}

impl Pair {
    /// Two directories for one log.
    #[must_use]
    pub fn new(first: Arc<dyn Disk>, second: Arc<dyn Disk>, failover: Failover) -> Self {
        let pair = Pair::alone(first, failover);
        *pair.second.member.write() = Some(Member::new(second, failover));
        pair
    }

    /// One directory, which may get a second one later.
    pub(crate) fn alone(first: Arc<dyn Disk>, failover: Failover) -> Self {
        Pair {
            first: Member::new(first, failover),
            second: Arc::default(),
            failover,
            is_as_named: false,
            here: Arc::new(Mutex::new(Here { side: Side::Primary, left: None })),
            places: Arc::default(),
        }
    }

    /// The log's own directory, and the standby that it names, if it names one that is there.
    pub(crate) fn as_named(first: Arc<dyn Disk>, standby: Option<Arc<dyn Disk>>, failover: Failover) -> Self {
        let pair = match standby {
            Some(standby) => Pair::new(first, standby, failover),
            None => Pair::alone(first, failover),
        };
        Pair { is_as_named: true, ..pair }
    }

    pub(crate) fn is_as_named(&self) -> bool {
        self.is_as_named
    }

    /// From now on there is this one, too. There was no other one.
    pub(crate) fn add_second(&self, StandbyDir { member, lock }: StandbyDir) {
        *self.second.lock.lock() = lock;
        *self.second.member.write() = Some(member);
    }

    /// A directory that may become the second one.
    pub(crate) fn second_directory(&self, disk: Arc<dyn Disk>) -> StandbyDir {
        StandbyDir { member: Member::new(disk, self.failover), lock: None }
    }

    /// From now on there is only the first directory, and its calls are waited for. `None` if the log is in the second one, or is about to go there.
    pub(crate) fn take_second(&self) -> Option<StandbyDir> {
        // Nobody goes there meanwhile.
        let here = self.here.lock();
        let may_go =
            here.side == Side::Primary && self.first.limited.as_ref().is_none_or(|first| first.end());
        if !may_go {
            return None;
        }
        let member = self.second.member.write().take()?;
        self.places.lock().clear();
        Some(StandbyDir { member, lock: self.second.lock.lock().take() })
    }

    /// Returns a second handle to the same directories and failover state.
    pub(super) fn share(&self) -> Pair {
        Pair {
            first: Arc::clone(&self.first),
            second: Arc::clone(&self.second),
            here: Arc::clone(&self.here),
            places: Arc::clone(&self.places),
            ..*self
        }
    }

    pub(super) fn has_second(&self) -> bool {
        self.second.member.read().is_some()
    }

    fn member(&self, side: Side) -> Arc<Member> {
        let second = if side == Side::Standby { self.second.get() } else { None };
        second.unwrap_or_else(|| Arc::clone(&self.first))
    }

    pub(crate) fn at(&self, side: Side) -> Arc<dyn Disk> {
        Arc::clone(&self.member(side).disk)
    }

    /// The log is open: from now on calls that hang are given up.
    pub(crate) fn begin(&self, is_in_a_hurry: impl Fn() -> bool + Send + Sync + 'static) {
        let hurry: UrgencyCheck = Arc::new(is_in_a_hurry);
        for side in Side::BOTH {
            self.member(side).limited.iter().for_each(|disk| disk.begin(&hurry));
        }
    }

    /// Whether a call on this disk was given up and has not returned.
    pub(crate) fn hangs(&self, side: Side) -> bool {
        self.member(side).hangs()
    }

    /// How long a call may last that a commit waits for.
    pub(crate) fn limit(&self) -> Duration {
        self.failover.after
    }

    /// Whether a call that hangs is given up at all.
    pub(crate) fn gives_up(&self) -> bool {
        !self.failover.after.is_zero() && self.failover.after < LONGEST_LIMIT
    }

    /// See [`Failover::back_after`].
    pub(crate) fn back_after(&self) -> Duration {
        self.failover.back_after
    }

    /// Lets some time pass while the disks hang.
    pub(crate) fn wait(&self) {
        if self.first.limited.is_some() {
            std::thread::sleep(AGAIN);
        }
    }

    /// Where new segments are made.
    pub(crate) fn here(&self) -> Side {
        self.here.lock().side
    }

    /// The standby, while new segments are made there.
    pub(crate) fn standby_in_use(&self) -> Option<PathBuf> {
        (self.here() == Side::Standby).then(|| self.at(Side::Standby).path().to_owned())
    }

    /// Goes to the other directory, unless that has happened already.
    pub(crate) fn leave(&self, side: Side) {
        let mut here = self.here.lock();
        if here.side == side && self.has_second() {
            here.side = side.other();
        }
        if side == Side::Primary {
            here.left = Some(Instant::now());
        }
    }

    /// The first directory is not well yet.
    pub(crate) fn put_off_return(&self) {
        self.here.lock().left = Some(Instant::now());
    }

    /// Goes back to the first directory if it has been well for long enough. Returns whether it did.
    pub(crate) fn try_return(&self) -> bool {
        let mut here = self.here.lock();
        if self.hangs(Side::Primary) {
            here.left = Some(Instant::now());
        }
        let is_time = here.left.is_none_or(|left| left.elapsed() >= self.failover.back_after);
        if here.side == Side::Primary || !is_time {
            return false;
        }
        here.side = Side::Primary;
        true
    }

    /// Whoever opened the log before may have left it in the standby, and its calls limited.
    fn begin_again(&self) {
        *self.here.lock() = Here { side: Side::Primary, left: None };
        for side in Side::BOTH {
            if let Some(limited) = &self.member(side).limited {
                // If a call still hangs, they stay so.
                let _can_end = limited.end();
            }
        }
    }

    /// Takes the lock of the second directory, if there is one.
    pub(crate) fn lock_second(&self, name: &str) -> io::Result<()> {
        if let Some(second) = self.second.get() {
            *self.second.lock.lock() = Some(second.disk.lock(name)?);
        }
        Ok(())
    }

    /// The directory that a file with this path is in.
    pub(crate) fn side_of(&self, path: &Path) -> Side {
        let is_second = self.second.get().is_some_and(|second| path.parent() == Some(second.disk.path()));
        if is_second { Side::Standby } else { Side::Primary }
    }

    /// Whether a file with this path is in one of the directories.
    pub(crate) fn has(&self, path: &Path) -> bool {
        Side::BOTH.iter().any(|side| path.parent() == Some(self.at(*side).path()))
    }

    /// The error that says what is wrong with the two.
    pub(crate) fn refuse(&self, problem: StandbyProblem) -> Error {
        let [dir, standby] = Side::BOTH.map(|side| self.at(side).path().to_owned());
        Error::Standby { dir, standby, problem }
    }

    /// Where a file is most likely to be.
    fn guess(&self, name: &str) -> Side {
        self.known(name).unwrap_or_else(|| self.here())
    }

    fn known(&self, name: &str) -> Option<Side> {
        self.places.lock().get(name).copied()
    }

    fn note(&self, name: &str, side: Side) {
        if self.has_second() {
            self.places.lock().insert(name.to_owned(), side);
        }
    }

    /// Makes a call on the file with this name, in whichever directory that is.
    fn on<T>(&self, name: &str, call: impl Fn(&dyn Disk) -> io::Result<T>) -> io::Result<(Side, T)> {
        let side = self.guess(name);
        match call(&*self.at(side)) {
            Err(e) if e.kind() == io::ErrorKind::NotFound && self.has_second() => {
                Ok((side.other(), call(&*self.at(side.other()))?))
            }
            done => Ok((side, done?)),
        }
    }
}

impl Disk for Pair {
    fn path(&self) -> &Path {
        self.first.disk.path()
    }

    fn path_of(&self, name: &str) -> PathBuf {
        self.at(self.known(name).unwrap_or(Side::Primary)).path_of(name)
    }

    fn as_any(&self) -> Option<&dyn Any> {
        Some(self)
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn File>> {
        let here = self.here();
        let file = self.at(here).create(name)?;
        self.note(name, here);
        Ok(file)
    }

    fn open(&self, name: &str, access: Access) -> io::Result<Arc<dyn File>> {
        Ok(self.on(name, |disk| disk.open(name, access))?.1)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let (side, ()) = self.on(from, |disk| disk.rename(from, to))?;
        self.places.lock().remove(from);
        self.note(to, side);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.on(name, |disk| disk.remove(name))?;
        self.places.lock().remove(name);
        Ok(())
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = self.at(Side::Primary).list()?;
        let Some(second) = self.second.get() else { return Ok(names) };
        let others = second.disk.list()?;
        let mut known = self.places.lock();
        known.clear();
        known.extend(names.iter().map(|name| (name.clone(), Side::Primary)));
        for name in others {
            // What both have is asked for by directory.
            if !known.contains_key(&name) {
                known.insert(name.clone(), Side::Standby);
                names.push(name);
            }
        }
        Ok(names)
    }

    fn sync(&self) -> io::Result<()> {
        self.at(Side::Primary).sync()?;
        self.second.get().map_or(Ok(()), |second| second.disk.sync())
    }

    fn sync_path(&self) -> io::Result<()> {
        self.at(Side::Primary).sync_path()?;
        self.second.get().map_or(Ok(()), |second| second.disk.sync_path())
    }

    fn subdir(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        self.at(Side::Primary).subdir(name)
    }

    fn open_dir(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        self.at(Side::Primary).open_dir(name)
    }

    /// Of a standby that the log names, the lock is taken when it is certain that the log still names it ([`Pair::lock_second`]).
    fn lock(&self, name: &str) -> io::Result<Box<dyn Lock>> {
        let lock = PairLock { first: self.first.disk.lock(name)?, second: Arc::clone(&self.second) };
        // Not before: the log may be open.
        self.begin_again();
        if !self.is_as_named {
            self.lock_second(name)?;
        }
        Ok(Box::new(lock))
    }

    fn free_space(&self) -> io::Result<u64> {
        self.at(self.here()).free_space()
    }
}

/// The lock of the first directory, and that of the second one while there is one.
#[derive(Debug)]
struct PairLock {
    first: Box<dyn Lock>,
    second: Arc<Second>,
}

impl Lock for PairLock {
    fn release(&mut self) -> io::Result<()> {
        self.first.release().and(self.second.release())
    }
}

impl Drop for PairLock {
    fn drop(&mut self) {
        drop(self.second.release());
    }
}

/// A second directory that is none yet, or none any more, with its lock.
#[derive(Debug)]
pub(crate) struct StandbyDir {
    member: Arc<Member>,
    pub(crate) lock: Option<Box<dyn Lock>>,
}

impl StandbyDir {
    /// A directory whose log is opened without it.
    pub(crate) fn left(disk: Arc<dyn Disk>, lock: Box<dyn Lock>) -> Self {
        StandbyDir { member: Member::new(disk, Failover::NEVER), lock: Some(lock) }
    }

    pub(crate) fn disk(&self) -> &Arc<dyn Disk> {
        &self.member.disk
    }

    /// From now on calls that hang are given up.
    pub(crate) fn begin(&self, is_in_a_hurry: impl Fn() -> bool + Send + Sync + 'static) {
        let hurry: UrgencyCheck = Arc::new(is_in_a_hurry);
        self.member.limited.iter().for_each(|disk| disk.begin(&hurry));
    }
}
