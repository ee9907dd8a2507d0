//! Buffers the reads of a view, and of a pass over a segment without a mapping. They would
//! otherwise make several system calls for each record.
//!
//! Each thread keeps one window of one segment, so the memory does not grow with the log. The
//! window doubles while the reads are nearly sequential, and becomes small again after a jump.
//!
//! **Invariant.** Only a segment whose readers have a fixed end reads ahead. Bytes below that end
//! were written before the first read, so a window cannot be older than they are. Whatever is read
//! from a window is verified as usual, and corruption discards the window, because a read that
//! fails its checksum may succeed next time.

use std::cell::RefCell;
use std::ops::Range;
use std::sync::atomic::Ordering;

use super::{Segment, SegmentReader};
use crate::format::PAGE;
use crate::io::File as _;
use crate::util::sync::thread_local;
use crate::util::zeros;

/// The size of a read after a jump. It costs about as much as the read of a header.
const MIN_WINDOW: usize = 1 << 10;
const MAX_WINDOW: usize = 128 << 10;

struct Window {
    /// The segment's `number`.
    segment: u64,
    offset: u64,
    bytes: Vec<u8>,
    /// The file offsets of the last fill that failed in this segment. Reads that begin there bypass
    /// the window, because a drive can take seconds each time it fails to read a sector.
    failed: Range<u64>,
}

thread_local! {
    static WINDOW: RefCell<Window> = const { RefCell::new(Window { segment: 0, offset: 0, bytes: Vec::new(), failed: 0..0 }) };
}

impl Window {
    /// The position of a file offset relative to the window, unless it lies before it.
    fn position(&self, segment: &Segment, offset: u64) -> Option<usize> {
        if self.segment != segment.number {
            return None;
        }
        usize::try_from(offset.checked_sub(self.offset)?).ok()
    }

    fn get(&self, segment: &Segment, offset: u64, len: usize) -> Option<&[u8]> {
        self.bytes.get(self.position(segment, offset)?..)?.get(..len)
    }

    /// Reads at least `len` bytes at `offset`, if the file has them and the read succeeds.
    fn fill(&mut self, segment: &Segment, offset: u64, len: usize) {
        if self.segment != segment.number {
            self.failed = 0..0;
        } else if self.failed.contains(&offset) {
            return;
        }
        // The next record may lie behind a block's padding.
        let is_sequential = self.position(segment, offset).is_some_and(|at| at < self.bytes.len() + PAGE);
        let wanted = if is_sequential { 2 * self.bytes.len() } else { 0 };
        zeros::resize(&mut self.bytes, wanted.max(len).clamp(MIN_WINDOW, MAX_WINDOW));
        if let Ok(read) = segment.file.read_at(&mut self.bytes, offset) {
            self.bytes.truncate(read);
        } else {
            // The error may concern only bytes that nobody asked for. The caller's own read tells.
            self.failed = offset..offset.saturating_add(self.bytes.len() as u64);
            self.bytes.clear();
        }
        self.segment = segment.number;
        self.offset = offset;
    }
}

impl SegmentReader {
    /// Makes all readers of this segment read ahead. None of them may read beyond this one's end.
    pub(crate) fn enable_read_ahead(&self) {
        self.segment.reads_ahead.store(true, Ordering::Relaxed);
    }
}

impl Segment {
    /// Passes `len` bytes at `offset` to `read`. `None` if the caller must read the file itself.
    pub(super) fn buffered<T>(&self, offset: u64, len: usize, read: impl FnOnce(&[u8]) -> T) -> Option<T> {
        if !self.reads_ahead.load(Ordering::Relaxed) || len > MAX_WINDOW / 2 {
            return None;
        }
        let with_window = |window: &RefCell<Window>| {
            // An application's `Disk` may read a view while it fills the window.
            let mut window = window.try_borrow_mut().ok()?;
            if window.get(self, offset, len).is_none() {
                window.fill(self, offset, len);
            }
            window.get(self, offset, len).map(read)
        };
        // The thread-local is unavailable while the thread exits.
        WINDOW.try_with(with_window).ok().flatten()
    }

    pub(super) fn discard_read_ahead(&self) {
        if self.reads_ahead.load(Ordering::Relaxed) {
            drop(WINDOW.try_with(|window| window.try_borrow_mut().map(|mut window| window.bytes.clear())));
        }
    }
}
