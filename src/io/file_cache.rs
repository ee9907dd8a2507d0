//! Bounds the descriptors of a log: [`FileCache`] closes the files that were opened longest ago,
//! and a [`CachedFile`] reopens its file by name when it is needed again.
//!
//! The caches of a process also share one budget. While it is used up, a cache that opens a file
//! closes its own, down to [`MIN_FILES`]. It never closes those of another log, whose disk may
//! stall.
//!
//! No lock here is held while a file is called or dropped: that may block, and the model checker,
//! which does not know these locks, may switch threads there. A call in progress keeps its file
//! open even if the cache evicts it meanwhile.

use std::collections::VecDeque;
use std::fmt;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;

use super::process::open_file_limit;
use super::{Access, Allocated, Disk, File, Timeouts, Unprobed};
use crate::error::Error;

/// The number of files that every cache may keep open.
const MIN_FILES: usize = 4;

/// The number of descriptors in all caches of the process.
static DESCRIPTORS: AtomicUsize = AtomicUsize::new(0);

/// The number of files that one cache keeps open: an eighth of the process's limit, within bounds.
pub(super) fn files_per_log() -> usize {
    (open_file_limit() / 8).clamp(MIN_FILES, 1024)
}

/// An open file that its cache may close.
struct OpenFile {
    file: Weak<CachedFile>,
    /// Whether the file counts in [`DESCRIPTORS`]. A simulated file does not.
    has_descriptor: bool,
}

impl OpenFile {
    fn new(file: Weak<CachedFile>, has_descriptor: bool) -> Self {
        DESCRIPTORS.fetch_add(usize::from(has_descriptor), Ordering::Relaxed);
        OpenFile { file, has_descriptor }
    }
}

impl Drop for OpenFile {
    fn drop(&mut self) {
        DESCRIPTORS.fetch_sub(usize::from(self.has_descriptor), Ordering::Relaxed);
    }
}

/// The open files of one log, or of one view of a log.
pub(crate) struct FileCache {
    disk: Arc<dyn Disk>,
    /// [`Access::Read`] for a view, whose files a writer may delete at any time.
    access: Access,
    capacity: usize,
    /// The bound on [`DESCRIPTORS`]: a quarter of the process's limit.
    process_budget: usize,
    /// Whether a file is closed again after each use: see [`FileCache::disable`].
    is_disabled: AtomicBool,
    /// The files that may be closed, in the order in which they were opened.
    open: Mutex<VecDeque<OpenFile>>,
    /// The number of files that [`CachedFile::keep_open`] has exempted, at most `capacity`.
    kept: AtomicUsize,
}

impl fmt::Debug for FileCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FileCache").field("capacity", &self.capacity).finish_non_exhaustive()
    }
}

impl FileCache {
    pub(crate) fn new(disk: &Arc<dyn Disk>, access: Access) -> Arc<Self> {
        Self::with_capacity(disk, access, files_per_log())
    }

    fn with_capacity(disk: &Arc<dyn Disk>, access: Access, capacity: usize) -> Arc<Self> {
        Arc::new(FileCache {
            disk: Arc::clone(disk),
            access,
            capacity,
            process_budget: open_file_limit() / 4,
            is_disabled: AtomicBool::new(false),
            open: Mutex::default(),
            kept: AtomicUsize::new(0),
        })
    }

    /// Closes all files, and from now on keeps none open between two calls.
    pub(crate) fn disable(&self) {
        self.is_disabled.store(true, Ordering::SeqCst);
        self.shrink_to(0);
    }

    /// Lets the cache close `file`, which can be reopened as `name`.
    pub(crate) fn adopt(self: &Arc<Self>, file: &Arc<CachedFile>, name: &str) {
        let origin = Origin { cache: Arc::clone(self), name: name.to_owned(), file: Arc::downgrade(file) };
        if file.origin.set(origin).is_ok() {
            self.add(OpenFile::new(Arc::downgrade(file), file.is_mappable));
        }
    }

    fn add(&self, file: OpenFile) {
        let descriptors = if file.has_descriptor { DESCRIPTORS.load(Ordering::Relaxed) } else { 0 };
        let excess = descriptors.saturating_sub(self.process_budget);
        let mut open = self.open.lock();
        if open.len() >= self.capacity || excess > 0 {
            open.retain(|open| open.file.strong_count() > 0);
        }
        open.push_back(file);
        let within_budget = open.len().saturating_sub(excess).max(MIN_FILES);
        drop(open);
        let is_disabled = self.is_disabled.load(Ordering::SeqCst);
        self.shrink_to(if is_disabled { 0 } else { within_budget.min(self.capacity) });
    }

    fn shrink_to(&self, files: usize) {
        loop {
            let mut open = self.open.lock();
            if open.len() <= files {
                return;
            }
            let oldest = open.pop_front();
            drop(open);
            if let Some(file) = oldest.and_then(|oldest| oldest.file.upgrade()) {
                file.close();
            }
        }
    }

    /// Opens a file. If the process has no descriptor left, the cache closes its own.
    fn reopen(&self, name: &str, access: Access) -> io::Result<Arc<dyn File>> {
        loop {
            let cached = self.open.lock().len();
            match self.disk.open(name, access) {
                Err(e) if Error::is_file_limit(&e) && cached > 0 => self.shrink_to(cached - 1),
                opened => return opened,
            }
        }
    }
}

/// A file that its cache may close between two calls. It stays open until a cache adopts it.
///
/// A sync reports only the failed writes of its own descriptor. Once the file may be closed, write
/// and sync it through one handle from [`CachedFile::writable`].
#[derive(Debug)]
pub(crate) struct CachedFile {
    state: Mutex<State>,
    origin: OnceLock<Origin>,
    is_mappable: bool,
    timeouts: Option<Timeouts>,
}

#[derive(Debug)]
enum State {
    /// As it was first opened.
    Original(Arc<dyn File>),
    Closed,
    /// Open for reading only, which also works after the file system has become read-only.
    Reopened(Arc<dyn File>),
    /// Never closed again, because its name may be gone.
    Kept {
        file: Arc<dyn File>,
        _permit: Option<KeepPermit>,
    },
}

/// The right to keep one of a cache's files open for good.
#[derive(Debug)]
struct KeepPermit(Arc<FileCache>);

impl KeepPermit {
    fn take(cache: &Arc<FileCache>) -> Option<Self> {
        let permit = KeepPermit(Arc::clone(cache));
        (cache.kept.fetch_add(1, Ordering::Relaxed) < cache.capacity).then_some(permit)
    }
}

impl Drop for KeepPermit {
    fn drop(&mut self) {
        self.0.kept.fetch_sub(1, Ordering::Relaxed);
    }
}

impl State {
    #[inline]
    fn file(&self) -> Option<&Arc<dyn File>> {
        match self {
            State::Original(file) | State::Reopened(file) | State::Kept { file, .. } => Some(file),
            State::Closed => None,
        }
    }
}

#[derive(Debug)]
struct Origin {
    cache: Arc<FileCache>,
    name: String,
    file: Weak<CachedFile>,
}

impl CachedFile {
    pub(crate) fn new(file: Arc<dyn File>) -> Arc<Self> {
        let is_mappable = file.as_std().is_some();
        let timeouts = file.timeouts();
        Arc::new(CachedFile {
            state: Mutex::new(State::Original(file)),
            origin: OnceLock::new(),
            is_mappable,
            timeouts,
        })
    }

    /// Whether calls on this file have a timeout. Every commit asks, so this takes no lock.
    #[inline]
    pub(crate) fn has_timeout(&self) -> bool {
        self.timeouts.as_ref().is_some_and(Timeouts::are_enabled)
    }

    /// Whether [`File::as_std`] of this file's handles returns a file.
    pub(crate) fn is_mappable(&self) -> bool {
        self.is_mappable
    }

    pub(crate) fn is_adopted(&self) -> bool {
        self.origin.get().is_some()
    }

    /// The open file, for reading.
    #[inline]
    pub(crate) fn handle(&self) -> io::Result<Arc<dyn File>> {
        self.if_open().map_or_else(|| self.reopen(), Ok)
    }

    #[inline]
    fn if_open(&self) -> Option<Arc<dyn File>> {
        self.state.lock().file().cloned()
    }

    /// The open file, with the access that it first had.
    #[inline]
    pub(crate) fn writable(&self) -> io::Result<Arc<dyn File>> {
        if let State::Original(file) | State::Kept { file, .. } = &*self.state.lock() {
            return Ok(Arc::clone(file));
        }
        let origin = self.origin()?;
        origin.cache.reopen(&origin.name, origin.cache.access)
    }

    /// Makes the file independent of its name, so that it stays readable after it is deleted.
    /// Returns `false` if that would take too many descriptors.
    pub(crate) fn keep_open(&self) -> bool {
        let mut state = self.state.lock();
        let cache = match (&*state, self.origin.get()) {
            (State::Kept { .. }, _) => return true,
            // A cache that adopts the file later must not close it.
            (State::Original(file), None) => {
                *state = State::Kept { file: Arc::clone(file), _permit: None };
                return true;
            }
            (_, origin) => origin.map(|origin| &origin.cache),
        };
        drop(state);
        let Some(permit) = cache.and_then(KeepPermit::take) else { return false };
        // The segment may still get its footer, unless the file system has become read-only.
        let file = match self.writable().or_else(|_| self.handle()) {
            Ok(file) => file,
            Err(e) => return e.kind() == io::ErrorKind::NotFound,
        };
        let replaced =
            std::mem::replace(&mut *self.state.lock(), State::Kept { file, _permit: Some(permit) });
        drop(replaced);
        true
    }

    /// Closes all files of this file's cache. They are reopened when they are needed.
    pub(crate) fn close_all_of_cache(&self) {
        if let Some(origin) = self.origin.get() {
            origin.cache.shrink_to(0);
        }
    }

    fn origin(&self) -> io::Result<&Origin> {
        self.origin.get().ok_or_else(|| io::Error::other("a file without a cache was closed"))
    }

    #[cold]
    fn reopen(&self) -> io::Result<Arc<dyn File>> {
        let origin = self.origin()?;
        let opened = origin.cache.reopen(&origin.name, Access::Read);
        let mut state = self.state.lock();
        // Another thread may have opened the file first, and even deleted it since.
        if let Some(file) = state.file() {
            return Ok(Arc::clone(file));
        }
        let file = opened?;
        *state = State::Reopened(Arc::clone(&file));
        drop(state);
        origin.cache.add(OpenFile::new(Weak::clone(&origin.file), self.is_mappable));
        Ok(file)
    }

    fn close(&self) {
        let mut state = self.state.lock();
        if !matches!(*state, State::Kept { .. }) {
            let file = std::mem::replace(&mut *state, State::Closed);
            drop(state);
            drop(file);
        }
    }

    /// The open file; `None` if it belongs to a view and a writer has deleted or renamed it. It
    /// then reads as empty, so that the view treats it like a file that was recycled while it was
    /// open.
    fn handle_unless_released(&self) -> io::Result<Option<Arc<dyn File>>> {
        let is_of_view = || self.origin.get().is_some_and(|origin| origin.cache.access == Access::Read);
        match self.handle() {
            Err(e) if e.kind() == io::ErrorKind::NotFound && is_of_view() => Ok(None),
            opened => opened.map(Some),
        }
    }
}

impl File for CachedFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.handle_unless_released()?.map_or(Ok(0), |file| file.read_at(buf, offset))
    }

    fn len(&self) -> io::Result<u64> {
        self.handle_unless_released()?.map_or(Ok(0), |file| file.len())
    }

    #[inline]
    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<usize> {
        self.writable()?.write_at(buf, offset)
    }

    #[inline]
    fn sync_data(&self) -> io::Result<()> {
        self.writable()?.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.writable()?.sync_all()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.writable()?.set_len(len)
    }

    fn allocate(&self, len: u64) -> io::Result<Allocated> {
        self.writable()?.allocate(len)
    }

    fn unprobed(&self) -> Option<Unprobed> {
        self.if_open()?.unprobed()
    }

    fn timeouts(&self) -> Option<Timeouts> {
        self.timeouts.clone()
    }

    /// A borrowed descriptor could be closed at any time: use [`CachedFile::handle`].
    fn as_std(&self) -> Option<&std::fs::File> {
        None
    }

    fn identity(&self) -> io::Result<Option<u64>> {
        self.handle()?.identity()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::sim::SimDisk;

    struct Fixture {
        disk: Arc<dyn Disk>,
        files: Vec<Arc<CachedFile>>,
    }

    /// Five files that hold their number, in a cache for two.
    fn fixture(access: Access) -> Fixture {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new());
        let cache = FileCache::with_capacity(&disk, access, 2);
        let create = |n: u8| {
            let file = CachedFile::new(disk.create(&n.to_string()).unwrap());
            file.write_at(&[n], 0).unwrap();
            cache.adopt(&file, &n.to_string());
            file
        };
        let files = (0..5).map(create).collect();
        Fixture { disk, files }
    }

    fn content(file: &CachedFile) -> io::Result<Vec<u8>> {
        let mut bytes = [0; 8];
        file.read_at(&mut bytes, 0).map(|len| bytes[..len].to_vec())
    }

    #[test]
    fn closed_files_are_reopened_for_reads_and_writes() {
        let Fixture { files, .. } = fixture(Access::ReadWrite);
        for (n, file) in (0..).zip(&files) {
            file.write_at(&[9], 1).unwrap();
            assert_eq!(content(file).unwrap(), [n, 9]);
            assert_eq!(files.iter().filter(|file| file.state.lock().file().is_some()).count(), 2);
        }
    }

    #[test]
    fn a_bounded_number_of_deleted_files_stays_readable() {
        let Fixture { disk, mut files } = fixture(Access::ReadWrite);
        assert!(files[0].keep_open() && files[1].keep_open() && !files[2].keep_open());
        disk.remove("1").unwrap();
        files[2..].iter().for_each(|file| drop(content(file).unwrap()));
        assert_eq!(content(&files[1]).unwrap(), [1]);
        files.remove(0);
        assert!(files[1].keep_open());
    }

    #[test]
    fn a_deleted_file_is_empty_in_a_view_and_an_error_in_a_log() {
        let [view, log] = [Access::Read, Access::ReadWrite].map(fixture);
        view.disk.remove("0").unwrap();
        log.disk.remove("0").unwrap();
        assert_eq!(content(&view.files[0]).unwrap(), [0; 0]);
        assert_eq!(content(&log.files[0]).unwrap_err().kind(), io::ErrorKind::NotFound);
    }
}
