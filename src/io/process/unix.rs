//! Fork detection on Unix, lock descriptors that forked children do not inherit, and the calls for
//! range locks, resource limits and file extents that have no safe wrapper.
//!
//! A child made by `fork(2)` has its parent's memory and descriptors but none of its threads. An
//! inherited handle must do nothing there: its blocks would overwrite those of the parent, its
//! locks may be held by threads that do not exist, and the descriptor of the lock file keeps an
//! `flock` alive after the parent is gone.
//!
//! ```text
//!  parent   token 1 in a page ──fork──> child   the page is cleared: 0; the next token is 2
//!  handle   opened by 1       ──fork──> handle  opened by 1: belongs to another process
//!  lock     descriptor        ──fork──> closed by a handler that runs in the child
//! ```
//!
//! **Detection.** The kernel zeroes a page marked `MADV_WIPEONFORK` in the child, however the child
//! was created, so the check costs one load and no system call. The child takes its own token on
//! first use. That token is higher than any token of its ancestors, so no inherited handle has it.
//! Where this advice is unsupported (macOS, Linux before 4.14), each check calls `getpid`.
//!
//! **The lock.** An `flock` belongs to the open file description, which parent and child share. The
//! opener releases it explicitly ([`Lock::release`](crate::io::Lock::release)). To release it also
//! when the opener is killed, a `pthread_atfork(3)` handler closes the descriptor in each child of
//! `fork(3)`. A child forked before the descriptor is registered would keep it, so if a fork may
//! have raced with the open, the file is reopened before it is locked. A child of a raw `clone(2)`
//! keeps the descriptor. The same applies to the byte lock on the directory.

#![allow(unsafe_code)]

use std::fs::File;
use std::io;
use std::mem::ManuallyDrop;
use std::os::fd::AsRawFd as _;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicI32, AtomicU64, Ordering};
use std::time::Duration;

use memmap2::{MmapMut, MmapRaw};

/// Identifies a process.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Process {
    token: u64,
    /// The location of the token (a number) that identifies the current process; `None` if the
    /// process id serves as the token.
    place: Option<&'static AtomicU64>,
}

impl Process {
    /// The current process.
    #[must_use]
    pub(crate) fn current() -> Self {
        match PAGE.get_or_init(Page::new) {
            Some(page) => Process { token: page.token(), place: Some(page.word()) },
            None => Process { token: u64::from(std::process::id()), place: None },
        }
    }

    /// Whether this is the current process.
    #[inline]
    #[must_use]
    pub(crate) fn is_current(self) -> bool {
        let now = match self.place {
            Some(place) => place.load(Ordering::Acquire),
            None => u64::from(std::process::id()),
        };
        now == self.token
    }
}

/// The page that holds the number identifying this process. `None` on a system that cannot clear a
/// page on `fork`.
static PAGE: OnceLock<Option<Page>> = OnceLock::new();

/// The last token (a number that identifies a process) taken by this process or an ancestor. It is
/// in ordinary memory, so a child inherits it.
static LAST: AtomicU64 = AtomicU64::new(0);

/// A page that reads as zeros in a child of the process that wrote it.
struct Page(MmapRaw);

impl Page {
    fn new() -> Option<Self> {
        let map = MmapRaw::from(MmapMut::map_anon(size_of::<AtomicU64>()).ok()?);
        clear_in_children(&map).then(|| Page(map))
    }

    fn word(&self) -> &AtomicU64 {
        // SAFETY: a mapping begins at a page boundary, so it is aligned for the word, and it is
        // large enough; it lives as long as `self`; and it is only accessed through this atomic, or
        // cleared by the kernel before the child has run.
        unsafe { AtomicU64::from_ptr(self.0.as_mut_ptr().cast()) }
    }

    fn token(&self) -> u64 {
        match self.word().load(Ordering::Acquire) {
            0 => Page::draw(self.word()),
            token => token,
        }
    }

    #[cold]
    fn draw(word: &AtomicU64) -> u64 {
        let token = LAST.fetch_add(1, Ordering::Relaxed) + 1;
        match word.compare_exchange(0, token, Ordering::AcqRel, Ordering::Acquire) {
            Ok(_) => token,
            Err(drawn_by_another_thread) => drawn_by_another_thread,
        }
    }
}

/// Asks the kernel to zero the page in forked children. Returns whether that is supported.
#[cfg(target_os = "linux")]
fn clear_in_children(map: &MmapRaw) -> bool {
    use rustix::mm::{Advice, madvise};
    // SAFETY: the range is our own private, anonymous mapping, and nothing else refers to it. The
    // advice changes what a child finds there to zeros, which are a valid `AtomicU64`.
    unsafe { madvise(map.as_mut_ptr().cast(), map.len(), Advice::LinuxWipeOnFork) }.is_ok()
}

#[cfg(not(target_os = "linux"))]
fn clear_in_children(_: &MmapRaw) -> bool {
    false
}

/// An open file whose descriptor forked children do not keep.
#[derive(Debug)]
pub(crate) struct NotInherited {
    file: ManuallyDrop<File>,
    slot: &'static Slot,
    process: Process,
}

/// Fork counters: the low half counts forks in progress, and the high half (`ONE_MORE`) forks ever
/// begun.
static FORKS: AtomicU64 = AtomicU64::new(0);

const ONE_MORE: u64 = 1 << 32;

/// The maximum number of attempts to open a file in an application that forks constantly.
const TRIES: usize = 1000;

impl NotInherited {
    /// Opens a file that no existing child has inherited, and that future children close.
    pub(crate) fn open(open: impl Fn() -> io::Result<File>) -> io::Result<Self> {
        static HANDLERS: OnceLock<i32> = OnceLock::new();
        // SAFETY: the handlers are functions without arguments that exist forever. The one for the
        // child does only what POSIX allows in a child of a multi-threaded program: atomic
        // operations and `close`.
        let failed = *HANDLERS.get_or_init(|| unsafe {
            libc::pthread_atfork(Some(before_fork), Some(after_fork), Some(close_in_child))
        });
        if failed != 0 {
            return Err(io::Error::from_raw_os_error(failed));
        }
        let mut tries = 0;
        loop {
            let forks = FORKS.load(Ordering::SeqCst);
            let file = open()?;
            let slot = Slot::take(file.as_raw_fd());
            let opened = NotInherited { file: ManuallyDrop::new(file), slot, process: Process::current() };
            tries += 1;
            if forks.is_multiple_of(ONE_MORE) && FORKS.load(Ordering::SeqCst) == forks || tries == TRIES {
                return Ok(opened);
            }
            drop(opened);
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// The file, if the current process opened it.
    pub(crate) fn file(&self) -> Option<&File> {
        self.process.is_current().then_some(&self.file)
    }

    /// Locks one byte of the file, which may be a directory, with an open file description lock.
    /// Returns whether the lock was acquired.
    ///
    /// A directory cannot be opened for writing, so it supports only shared (read) locks. Each
    /// contender therefore takes a shared lock and then checks whether anyone else holds one. Two
    /// simultaneous contenders may both fail, but cannot both succeed.
    pub(crate) fn lock_byte(&self, at: i32) -> io::Result<bool> {
        set_range_lock(&self.file, RangeLock::Shared, at.into(), 1)?;
        let is_alone = !is_range_locked(&self.file, at.into(), 1)?;
        if !is_alone {
            self.unlock_byte(at)?;
        }
        Ok(is_alone)
    }

    pub(crate) fn unlock_byte(&self, at: i32) -> io::Result<()> {
        set_range_lock(&self.file, RangeLock::None, at.into(), 1)
    }
}

/// The lock that an open file description holds on a range.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RangeLock {
    Shared,
    None,
}

/// Sets the lock of this open file description on a range, without waiting.
pub(crate) fn set_range_lock(
    file: &File,
    lock: RangeLock,
    start: libc::off_t,
    len: libc::off_t,
) -> io::Result<()> {
    let (set, _) = OFD_COMMANDS.ok_or_else(no_byte_locks)?;
    let kind = match lock {
        RangeLock::Shared => libc::F_RDLCK,
        RangeLock::None => libc::F_UNLCK,
    };
    record_lock(file, set, kind_of(kind), start, len).map(|_| ())
}

/// Whether another open file description holds a lock within a range.
pub(crate) fn is_range_locked(file: &File, start: libc::off_t, len: libc::off_t) -> io::Result<bool> {
    let (_, get) = OFD_COMMANDS.ok_or_else(no_byte_locks)?;
    Ok(record_lock(file, get, kind_of(libc::F_WRLCK), start, len)? != kind_of(libc::F_UNLCK))
}

/// Whether an error means that the OS or the file system has no open file description locks. On
/// macOS, `EOPNOTSUPP` and `ENOTSUP` differ.
pub(crate) fn lacks_range_locks(error: &io::Error) -> bool {
    let none = [libc::EINVAL, libc::EOPNOTSUPP, libc::ENOTSUP, libc::ENOSYS];
    error.raw_os_error().is_some_and(|code| none.contains(&code))
}

/// Calls `fcntl` with an open file description lock command, and returns the resulting lock type.
fn record_lock(
    file: &File,
    command: i32,
    kind: i16,
    start: libc::off_t,
    len: libc::off_t,
) -> io::Result<i16> {
    // SAFETY: the structure has only integer fields, for which zero is valid.
    let mut lock: libc::flock = unsafe { std::mem::zeroed() };
    lock.l_type = kind;
    lock.l_start = start;
    lock.l_len = len;
    loop {
        // SAFETY: these commands read and write one `libc::flock`, and `lock` is ours.
        if unsafe { libc::fcntl(file.as_raw_fd(), command, &raw mut lock) } != -1 {
            return Ok(lock.l_type);
        }
        let error = io::Error::last_os_error();
        if error.kind() != io::ErrorKind::Interrupted {
            return Err(error);
        }
    }
}

/// The number of files that this process may have open.
pub(crate) fn open_file_limit() -> usize {
    const SMALLEST_DEFAULT: usize = 256;
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the call writes one `libc::rlimit`, and `limit` is ours.
    match unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit) } {
        0 => usize::try_from(limit.rlim_cur).unwrap_or(usize::MAX),
        _ => SMALLEST_DEFAULT,
    }
}

/// A contiguous range of a file that has disk space: Linux's `struct fiemap_extent`.
#[cfg(target_os = "linux")]
#[derive(Default)]
#[repr(C)]
pub(crate) struct Extent {
    start: u64,
    _physical: u64,
    len: u64,
    _reserved: [u64; 2],
    flags: u32,
    _padding: [u32; 3],
}

#[cfg(target_os = "linux")]
impl Extent {
    /// The first extent that ends after `offset`. Returns `None` if there is none, or if the file
    /// system does not tell.
    pub(crate) fn first_after(file: &File, offset: u64) -> Option<Extent> {
        const FS_IOC_FIEMAP: u32 = 0xc020_660b;
        /// Linux's `struct fiemap`, with space for one extent.
        #[derive(Default)]
        #[repr(C)]
        struct Request {
            start: u64,
            len: u64,
            _flags: u32,
            found: u32,
            capacity: u32,
            _reserved: u32,
            extent: Extent,
        }
        let mut request = Request { start: offset, len: u64::MAX, capacity: 1, ..Request::default() };
        #[allow(clippy::cast_lossless, clippy::cast_possible_wrap)] // glibc and musl differ in the type
        let command = FS_IOC_FIEMAP as _;
        // SAFETY: the call reads and writes one `struct fiemap`, and writes at most `capacity`
        // extents after it. `request` has that layout, has only integer fields, and is ours.
        let status = unsafe { libc::ioctl(file.as_raw_fd(), command, &raw mut request) };
        (status == 0 && request.found == 1).then_some(request.extent)
    }

    pub(crate) fn range(&self) -> std::ops::Range<u64> {
        self.start..self.start.saturating_add(self.len)
    }

    /// Whether its space is allocated and belongs to this file alone. That is not so if it is
    /// shared with a reflink copy, compressed, or waits for its allocation.
    pub(crate) fn is_exclusive(&self) -> bool {
        const LAST: u32 = 0x1;
        const UNWRITTEN: u32 = 0x800;
        const MERGED: u32 = 0x1000;
        self.flags & !(LAST | UNWRITTEN | MERGED) == 0
    }
}

/// The `fcntl` commands that set and query an open file description lock.
#[cfg(not(target_os = "freebsd"))]
const OFD_COMMANDS: Option<(i32, i32)> = Some((libc::F_OFD_SETLK, libc::F_OFD_GETLK));

/// FreeBSD has only byte locks that belong to the process. They are no substitute, because closing
/// any descriptor of the directory releases them.
#[cfg(target_os = "freebsd")]
const OFD_COMMANDS: Option<(i32, i32)> = None;

fn no_byte_locks() -> io::Error {
    io::Error::from_raw_os_error(libc::ENOTSUP)
}

/// Converts a lock type constant to the type of `l_type`. On some platforms the two types are the
/// same.
#[allow(clippy::cast_possible_truncation)] // 0 to 3
fn kind_of(lock: impl Into<i32>) -> i16 {
    lock.into() as i16
}

impl Drop for NotInherited {
    fn drop(&mut self) {
        // In a child the descriptor is already closed, and the number may belong to another file by
        // now.
        if self.process.is_current() {
            self.slot.fd.store(FREE, Ordering::SeqCst);
            // SAFETY: the file is not used again, because `self` is being dropped.
            unsafe { ManuallyDrop::drop(&mut self.file) };
        }
    }
}

/// A descriptor to close in children. Slots are never freed, so the handler can walk them without a
/// lock.
#[derive(Debug)]
struct Slot {
    fd: AtomicI32,
    next: OnceLock<Box<Slot>>,
}

const FREE: i32 = -1;

static SLOTS: Slot = Slot { fd: AtomicI32::new(FREE), next: OnceLock::new() };

impl Slot {
    fn take(fd: i32) -> &'static Slot {
        let mut slot = &SLOTS;
        while slot.fd.compare_exchange(FREE, fd, Ordering::SeqCst, Ordering::SeqCst).is_err() {
            slot =
                slot.next.get_or_init(|| Box::new(Slot { fd: AtomicI32::new(FREE), next: OnceLock::new() }));
        }
        slot
    }
}

extern "C" fn before_fork() {
    FORKS.fetch_add(ONE_MORE + 1, Ordering::SeqCst);
}

extern "C" fn after_fork() {
    FORKS.fetch_sub(1, Ordering::SeqCst);
}

extern "C" fn close_in_child() {
    // Forks in progress on the parent's other threads never complete in the child.
    FORKS.store(0, Ordering::SeqCst);
    let mut slot = Some(&SLOTS);
    while let Some(here) = slot {
        let fd = here.fd.swap(FREE, Ordering::SeqCst);
        if fd != FREE {
            // SAFETY: the descriptor is the child's own copy. Its owner, a `NotInherited` of the
            // parent, neither uses nor closes it here.
            unsafe { libc::close(fd) };
        }
        slot = here.next.get().map(|next| &**next);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "only Linux clears a page in a child")]
    fn a_cleared_page_yields_a_new_process_token() {
        assert!(Process::current().is_current());
        let page = Page::new().unwrap();
        let first = page.token();
        assert_eq!(page.token(), first);
        // Zero the page, as the kernel does in a forked child.
        page.word().store(0, Ordering::Relaxed);
        assert!(page.token() > first);
    }

    #[test]
    fn slots_are_used_again() {
        let file = || NotInherited::open(tempfile::tempfile).unwrap();
        let held: Vec<_> = (0..5).map(|_| file()).collect();
        let mut distinct: Vec<_> = held.iter().map(|h| std::ptr::from_ref(h.slot)).collect();
        distinct.sort();
        distinct.dedup();
        assert_eq!(distinct.len(), 5);
        drop(held);
        assert!(file().file().is_some());
    }

    /// Forks a child that idles, and exits by itself after 30 seconds.
    fn fork_idle_child() -> i32 {
        // SAFETY: the child only calls `alarm` and `pause`, which POSIX allows there.
        unsafe {
            let pid = libc::fork();
            if pid == 0 {
                libc::alarm(30);
                loop {
                    libc::pause();
                }
            }
            pid
        }
    }

    #[test]
    fn a_child_that_is_forked_while_a_file_is_opened_does_not_keep_its_lock() {
        let dir = tempfile::tempdir().unwrap();
        let lock = || File::create(dir.path().join("lock"));
        let child = OnceLock::new();
        let opened = NotInherited::open(|| {
            let file = lock()?;
            child.get_or_init(fork_idle_child);
            Ok(file)
        });
        let opened = opened.unwrap();
        fs2::FileExt::try_lock_exclusive(opened.file().unwrap()).unwrap();
        // As when the process is killed: nothing releases the lock.
        drop(opened);
        let locked = fs2::FileExt::try_lock_exclusive(&lock().unwrap());
        let child = *child.get().unwrap();
        assert!(child > 0);
        // SAFETY: ends a child of this process, and waits for it without asking for its status.
        unsafe {
            libc::kill(child, libc::SIGKILL);
            libc::waitpid(child, std::ptr::null_mut(), 0);
        }
        locked.unwrap();
    }
}
