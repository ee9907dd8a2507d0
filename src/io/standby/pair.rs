//! A primary and a standby directory, on two disks, that together hold one log.
//!
//! Readers see them as one [`Disk`]: each segment is in one of them, and its name does not depend
//! on which. New segments are created in the *active* directory, which is the primary while that is
//! healthy and the standby otherwise.
//!
//! The superblock, the lock file and the reserve (a file that holds space for use on a full disk)
//! exist in both directories. [`Pair::at`] gives access to a specific directory.

use std::any::Any;
use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::timeout::{TimedDisk, UrgencyCheck};
use super::watchdog::MAX_TIMEOUT;
use crate::error::{Error, StandbyProblem};
use crate::io::{Access, Disk, File, Lock};
use crate::util::sync::{Mutex, RwLock, thread};

/// One of the two directories of a log with a standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    /// The directory that the application opens.
    Primary,
    /// The directory that the log fails over to.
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

/// When a log with a standby fails over and fails back.
#[derive(Clone, Copy, Debug)]
pub struct Failover {
    /// The timeout after which a disk call is abandoned. Zero disables timeouts, and no I/O thread
    /// is started.
    pub after: Duration,
    /// How long the primary must be healthy before the log fails back to it.
    pub back_after: Duration,
}

/// The interval between retries while both disks are stalled.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

impl Failover {
    /// Fail over only when a call returns an error. For simulations and read-only use.
    pub const NEVER: Failover = Failover { after: Duration::ZERO, back_after: Duration::ZERO };
}

/// A primary directory and its standby, presented as one [`Disk`].
///
/// The standby can be attached and detached while the log is open. Without one, the pair behaves
/// exactly like the primary.
#[derive(Debug)]
pub struct Pair {
    primary: Arc<Member>,
    standby: Arc<StandbySlot>,
    failover: Failover,
    /// The standby was taken from the superblock rather than passed by the application.
    is_from_superblock: bool,
    active: Arc<Mutex<Active>>,
    /// A cache of the directory that each file is in.
    locations: Arc<Mutex<HashMap<String, Side>>>,
}

/// The disk of the primary or the standby directory.
#[derive(Debug)]
struct Member {
    disk: Arc<dyn Disk>,
    /// The same disk, if its calls have a timeout.
    timed: Option<Arc<TimedDisk>>,
}

impl Member {
    fn new(disk: Arc<dyn Disk>, failover: Failover) -> Arc<Self> {
        Arc::new(if failover.after == Duration::ZERO {
            Member { disk, timed: None }
        } else {
            let timed = Arc::new(TimedDisk::new(disk, failover.after));
            Member { disk: Arc::clone(&timed) as _, timed: Some(timed) }
        })
    }

    fn is_stalled(&self) -> bool {
        self.timed.as_ref().is_some_and(|disk| disk.is_stalled())
    }
}

/// The standby directory, while one is attached.
#[derive(Debug, Default)]
struct StandbySlot {
    member: RwLock<Option<Arc<Member>>>,
    /// The standby's directory lock, held while the log is open.
    lock: Mutex<Option<Box<dyn Lock>>>,
}

impl StandbySlot {
    fn get(&self) -> Option<Arc<Member>> {
        self.member.read().clone()
    }

    fn release(&self) -> io::Result<()> {
        let held = self.lock.lock().take();
        held.map_or(Ok(()), |mut lock| lock.release())
    }
}

#[derive(Debug)]
struct Active {
    side: Side,
    /// When the primary was last seen to be unhealthy.
    unhealthy_at: Option<Instant>,
}

impl Pair {
    /// Combines a primary directory and its standby.
    #[must_use]
    pub fn new(primary: Arc<dyn Disk>, standby: Arc<dyn Disk>, failover: Failover) -> Self {
        let pair = Pair::without_standby(primary, failover);
        *pair.standby.member.write() = Some(Member::new(standby, failover));
        pair
    }

    /// A primary to which a standby may be attached later.
    pub(crate) fn without_standby(primary: Arc<dyn Disk>, failover: Failover) -> Self {
        Pair {
            primary: Member::new(primary, failover),
            standby: Arc::default(),
            failover,
            is_from_superblock: false,
            active: Arc::new(Mutex::new(Active { side: Side::Primary, unhealthy_at: None })),
            locations: Arc::default(),
        }
    }

    /// A primary and the standby that its superblock records, if that directory exists.
    pub(crate) fn from_superblock(
        primary: Arc<dyn Disk>,
        standby: Option<Arc<dyn Disk>>,
        failover: Failover,
    ) -> Self {
        let pair = match standby {
            Some(standby) => Pair::new(primary, standby, failover),
            None => Pair::without_standby(primary, failover),
        };
        Pair { is_from_superblock: true, ..pair }
    }

    pub(crate) fn is_from_superblock(&self) -> bool {
        self.is_from_superblock
    }

    /// Attaches a standby. The pair must have none.
    pub(crate) fn attach_standby(&self, StandbyDir { member, lock }: StandbyDir) {
        *self.standby.lock.lock() = lock;
        *self.standby.member.write() = Some(member);
    }

    /// Wraps a directory with this pair's timeouts, so that it can be attached as the standby.
    pub(crate) fn candidate_standby(&self, disk: Arc<dyn Disk>) -> StandbyDir {
        StandbyDir { member: Member::new(disk, self.failover), lock: None }
    }

    /// Detaches the standby and disables the primary's timeouts. Returns `None` if the standby is
    /// active, or is about to be because the primary has stalled.
    pub(crate) fn detach_standby(&self) -> Option<StandbyDir> {
        // This lock prevents a concurrent failover.
        let active = self.active.lock();
        let can_detach = active.side == Side::Primary
            && self.primary.timed.as_ref().is_none_or(|primary| primary.disable_timeouts());
        if !can_detach {
            return None;
        }
        let member = self.standby.member.write().take()?;
        self.locations.lock().clear();
        Some(StandbyDir { member, lock: self.standby.lock.lock().take() })
    }

    /// Returns a second handle to the same directories and failover state.
    pub(super) fn share(&self) -> Pair {
        Pair {
            primary: Arc::clone(&self.primary),
            standby: Arc::clone(&self.standby),
            active: Arc::clone(&self.active),
            locations: Arc::clone(&self.locations),
            ..*self
        }
    }

    pub(super) fn has_standby(&self) -> bool {
        self.standby.member.read().is_some()
    }

    fn member(&self, side: Side) -> Arc<Member> {
        let standby = if side == Side::Standby { self.standby.get() } else { None };
        standby.unwrap_or_else(|| Arc::clone(&self.primary))
    }

    pub(crate) fn at(&self, side: Side) -> Arc<dyn Disk> {
        Arc::clone(&self.member(side).disk)
    }

    /// Starts to abandon calls that time out. Called once the log is open.
    pub(crate) fn enable_timeouts(&self, is_awaited: impl Fn() -> bool + Send + Sync + 'static) {
        let is_awaited: UrgencyCheck = Arc::new(is_awaited);
        for side in Side::BOTH {
            self.member(side).timed.iter().for_each(|disk| disk.enable_timeouts(&is_awaited));
        }
    }

    /// Whether an abandoned call on this side has not returned yet.
    pub(crate) fn is_stalled(&self, side: Side) -> bool {
        self.member(side).is_stalled()
    }

    /// The timeout of a call that a commit waits for.
    pub(crate) fn timeout(&self) -> Duration {
        self.failover.after
    }

    /// Whether stalled calls are ever abandoned.
    pub(crate) fn has_timeouts(&self) -> bool {
        !self.failover.after.is_zero() && self.failover.after < MAX_TIMEOUT
    }

    /// How long the primary must be healthy before the log fails back ([`Failover::back_after`]).
    pub(crate) fn failback_delay(&self) -> Duration {
        self.failover.back_after
    }

    /// Sleeps briefly before stalled disks are retried.
    pub(crate) fn pause_before_retry(&self) {
        if self.primary.timed.is_some() {
            thread::sleep(RETRY_INTERVAL);
        }
    }

    /// The side on which new segments are created.
    pub(crate) fn active(&self) -> Side {
        self.active.lock().side
    }

    /// The path of the standby, while it is the active directory.
    pub(crate) fn standby_in_use(&self) -> Option<PathBuf> {
        (self.active() == Side::Standby).then(|| self.at(Side::Standby).path().to_owned())
    }

    /// Makes the opposite of `side` the active directory, unless it already is.
    pub(crate) fn fail_over_from(&self, side: Side) {
        let mut active = self.active.lock();
        if active.side == side && self.has_standby() {
            active.side = side.other();
        }
        if side == Side::Primary {
            active.unhealthy_at = Some(Instant::now());
        }
    }

    /// Restarts the failback delay, because the primary is still unhealthy.
    pub(crate) fn postpone_failback(&self) {
        self.active.lock().unhealthy_at = Some(Instant::now());
    }

    /// Fails back to the primary if it has been healthy for long enough. Returns whether it did.
    pub(crate) fn try_fail_back(&self) -> bool {
        let mut active = self.active.lock();
        if self.is_stalled(Side::Primary) {
            active.unhealthy_at = Some(Instant::now());
        }
        let is_time =
            active.unhealthy_at.is_none_or(|unhealthy_at| unhealthy_at.elapsed() >= self.failover.back_after);
        if active.side == Side::Primary || !is_time {
            return false;
        }
        active.side = Side::Primary;
        true
    }

    /// Resets the failover state when the log is opened. The previous open may have left the
    /// standby active and timeouts enabled.
    fn reset(&self) {
        *self.active.lock() = Active { side: Side::Primary, unhealthy_at: None };
        for side in Side::BOTH {
            if let Some(timed) = &self.member(side).timed {
                // Timeouts stay enabled if a call is still stalled.
                let _disabled = timed.disable_timeouts();
            }
        }
    }

    /// Locks the standby directory, if one is attached.
    pub(crate) fn lock_standby(&self, name: &str) -> io::Result<()> {
        if let Some(standby) = self.standby.get() {
            *self.standby.lock.lock() = Some(standby.disk.lock(name)?);
        }
        Ok(())
    }

    /// The directory that a file with this path is in.
    pub(crate) fn side_of(&self, path: &Path) -> Side {
        let is_standby = self.standby.get().is_some_and(|standby| path.parent() == Some(standby.disk.path()));
        if is_standby { Side::Standby } else { Side::Primary }
    }

    /// Whether a file with this path is in the primary or the standby directory.
    pub(crate) fn contains(&self, path: &Path) -> bool {
        Side::BOTH.iter().any(|side| path.parent() == Some(self.at(*side).path()))
    }

    /// Builds an [`Error::Standby`] with the paths of both directories.
    pub(crate) fn refuse(&self, problem: StandbyProblem) -> Error {
        let [dir, standby] = Side::BOTH.map(|side| self.at(side).path().to_owned());
        Error::Standby { dir, standby, problem }
    }

    /// The side that a file is most likely to be on.
    fn likely_side(&self, name: &str) -> Side {
        self.cached_side(name).unwrap_or_else(|| self.active())
    }

    fn cached_side(&self, name: &str) -> Option<Side> {
        self.locations.lock().get(name).copied()
    }

    fn remember(&self, name: &str, side: Side) {
        if self.has_standby() {
            self.locations.lock().insert(name.to_owned(), side);
        }
    }

    /// Runs `call` on the directory that holds the file `name`, and returns that side too.
    fn on_file<T>(&self, name: &str, call: impl Fn(&dyn Disk) -> io::Result<T>) -> io::Result<(Side, T)> {
        let side = self.likely_side(name);
        match call(&*self.at(side)) {
            Err(e) if e.kind() == io::ErrorKind::NotFound && self.has_standby() => {
                Ok((side.other(), call(&*self.at(side.other()))?))
            }
            done => Ok((side, done?)),
        }
    }
}

impl Disk for Pair {
    fn path(&self) -> &Path {
        self.primary.disk.path()
    }

    fn path_of(&self, name: &str) -> PathBuf {
        self.at(self.cached_side(name).unwrap_or(Side::Primary)).path_of(name)
    }

    fn as_any(&self) -> Option<&dyn Any> {
        Some(self)
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn File>> {
        let side = self.active();
        let file = self.at(side).create(name)?;
        self.remember(name, side);
        Ok(file)
    }

    fn open(&self, name: &str, access: Access) -> io::Result<Arc<dyn File>> {
        Ok(self.on_file(name, |disk| disk.open(name, access))?.1)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let (side, ()) = self.on_file(from, |disk| disk.rename(from, to))?;
        self.locations.lock().remove(from);
        self.remember(to, side);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.on_file(name, |disk| disk.remove(name))?;
        self.locations.lock().remove(name);
        Ok(())
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = self.at(Side::Primary).list()?;
        let Some(standby) = self.standby.get() else { return Ok(names) };
        let others = standby.disk.list()?;
        let mut known = self.locations.lock();
        known.clear();
        known.extend(names.iter().map(|name| (name.clone(), Side::Primary)));
        for name in others {
            // List a name that exists on both sides once. Such files are accessed through
            // `Pair::at`.
            if !known.contains_key(&name) {
                known.insert(name.clone(), Side::Standby);
                names.push(name);
            }
        }
        Ok(names)
    }

    fn sync(&self) -> io::Result<()> {
        self.at(Side::Primary).sync()?;
        self.standby.get().map_or(Ok(()), |standby| standby.disk.sync())
    }

    fn sync_path(&self) -> io::Result<()> {
        self.at(Side::Primary).sync_path()?;
        self.standby.get().map_or(Ok(()), |standby| standby.disk.sync_path())
    }

    fn sync_path_of_new_file(&self) -> io::Result<bool> {
        if self.has_standby() { Ok(false) } else { self.at(Side::Primary).sync_path_of_new_file() }
    }

    fn subdir(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        self.at(Side::Primary).subdir(name)
    }

    /// With a standby, the next directory sync may go to the standby alone.
    fn subdir_unsynced(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        if self.has_standby() { self.subdir(name) } else { self.at(Side::Primary).subdir_unsynced(name) }
    }

    fn open_dir(&self, name: &str) -> io::Result<Arc<dyn Disk>> {
        self.at(Side::Primary).open_dir(name)
    }

    /// A standby taken from the superblock is not locked here. The caller locks it with
    /// `Pair::lock_standby` after confirming that the superblock still records it.
    fn lock(&self, name: &str) -> io::Result<Box<dyn Lock>> {
        let lock = PairLock { primary: self.primary.disk.lock(name)?, standby: Arc::clone(&self.standby) };
        // Reset the failover state only with the lock held: until then another handle may still
        // have the log open.
        self.reset();
        if !self.is_from_superblock {
            self.lock_standby(name)?;
        }
        Ok(Box::new(lock))
    }

    fn privileged_space(&self) -> u64 {
        self.at(self.active()).privileged_space()
    }

    fn volume_size(&self) -> Option<u64> {
        self.at(self.active()).volume_size()
    }

    fn free_space(&self) -> io::Result<u64> {
        self.at(self.active()).free_space()
    }
}

/// The lock of the primary, and that of the standby while one is attached.
#[derive(Debug)]
struct PairLock {
    primary: Box<dyn Lock>,
    standby: Arc<StandbySlot>,
}

impl Lock for PairLock {
    fn release(&mut self) -> io::Result<()> {
        self.primary.release().and(self.standby.release())
    }
}

impl Drop for PairLock {
    fn drop(&mut self) {
        drop(self.standby.release());
    }
}

/// A standby directory that is about to be attached or has been detached, with its directory lock.
#[derive(Debug)]
pub(crate) struct StandbyDir {
    member: Arc<Member>,
    lock: Option<Box<dyn Lock>>,
}

impl StandbyDir {
    /// A locked standby that the log is being opened without.
    pub(crate) fn detached(disk: Arc<dyn Disk>, lock: Box<dyn Lock>) -> Self {
        StandbyDir { member: Member::new(disk, Failover::NEVER), lock: Some(lock) }
    }

    /// Keeps the directory's lock for as long as it is the standby.
    pub(crate) fn set_lock(&mut self, lock: Box<dyn Lock>) {
        self.lock = Some(lock);
    }

    pub(crate) fn take_lock(&mut self) -> Option<Box<dyn Lock>> {
        self.lock.take()
    }

    pub(crate) fn disk(&self) -> &Arc<dyn Disk> {
        &self.member.disk
    }

    /// Starts to abandon calls that time out.
    pub(crate) fn enable_timeouts(&self, is_awaited: impl Fn() -> bool + Send + Sync + 'static) {
        let is_awaited: UrgencyCheck = Arc::new(is_awaited);
        self.member.timed.iter().for_each(|disk| disk.enable_timeouts(&is_awaited));
    }
}
