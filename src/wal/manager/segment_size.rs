//! How large the next segment is.
//!
//! A log begins with small segments: it is ready soon, and a service with few data keeps a small directory. Segments grow while they are filled
//! quickly and with few blocks, because each one costs a few syncs; and with the log, because each one is a file. They shrink again when the log rests.

use std::time::{Duration, Instant};

use crate::format::DATA_START;
use crate::format::block::BLOCK_HEADER;
use crate::wal::options::Checked;
use crate::wal::segment::Segment;

/// Segments that last less than this are too small,
const QUICK: Duration = Duration::from_secs(4);
/// unless they hold so many blocks, each with a sync of its own; and those that last longer than this are larger than they need be.
const MANY_BLOCKS: u64 = 512;
const SLOW: Duration = Duration::from_secs(60);

/// In a log that is shorter than so many first segments, a quarter of those blocks is enough: its directory has five files, each as large as a segment.
const SHORT: u64 = 8;

/// A segment is at least this part of the log, so that the log has some dozens of files.
const PART: u64 = 64;

#[derive(Debug)]
pub(super) struct Growth {
    /// Size of the file of the newest segment.
    newest: u64,
    /// Whether it has blocks or comes after one that has. The first append after an open asks for the next segment, and has filled none.
    is_in_use: bool,
    /// Since when the one before it is in use.
    since: Option<Instant>,
    /// The disk had no room for the last one that was asked for.
    is_tight: bool,
}

/// What the size of the next segment depends on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Need {
    /// Bytes from the log's beginning to its end.
    pub(super) log: u64,
    /// The largest batch that did not fit into the segment in use.
    pub(super) batch: u64,
    /// The length of a block.
    pub(super) block: u64,
}

impl Growth {
    /// For a log with this newest segment.
    pub(super) fn new(newest: Option<&Segment>) -> Self {
        Growth {
            newest: newest.map_or(0, |segment| segment.generation.file_len()),
            is_in_use: newest.is_some_and(|segment| segment.end().is_none()),
            since: None,
            is_tight: false,
        }
    }

    /// Bytes for blocks in the next segment.
    pub(super) fn next(&self, need: &Need, options: &Checked) -> u64 {
        let is_short = need.log < options.first_size.saturating_mul(SHORT);
        let blocks = if is_short { MANY_BLOCKS / 4 } else { MANY_BLOCKS };
        let size = match self.since.map(|since| since.elapsed()) {
            Some(lasted) if lasted < QUICK && self.newest < blocks * need.block => 2 * self.newest,
            Some(lasted) if lasted > SLOW => self.newest / 2,
            _ => self.newest,
        };
        // A batch takes the header of its block, too, and the space up to the next one.
        let of_batch = DATA_START + BLOCK_HEADER as u64 + need.batch + u64::from(options.block_align);
        // On a full disk a small one is better than none.
        let size = if self.is_tight { 0 } else { size.max(need.log / PART) };
        let size = size.max(options.first_size).max(of_batch);
        let capacity = size.next_power_of_two().saturating_sub(DATA_START);
        (capacity & !(u64::from(options.block_align) - 1)).min(options.capacity)
    }

    /// A segment with this much space was made.
    pub(super) fn note(&mut self, capacity: u64) {
        self.newest = DATA_START + capacity;
        self.since = self.is_in_use.then(Instant::now);
        (self.is_in_use, self.is_tight) = (true, false);
    }

    /// Whether the disk had no room for the last one that was asked for.
    pub(super) fn is_tight(&self) -> bool {
        self.is_tight
    }

    /// There was no room for the segment that was asked for.
    pub(super) fn note_full(&mut self) {
        self.is_tight = true;
    }

    /// Bytes for blocks in the newest segment, which is in use when the next one is made; 0 if there is none.
    pub(super) fn in_use(&self) -> u64 {
        self.newest.saturating_sub(DATA_START)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Options;

    const NEED: Need = Need { log: 16 << 20, batch: 0, block: 256 << 10 };

    fn ago(time: Duration) -> Option<Instant> {
        Instant::now().checked_sub(time)
    }

    #[test]
    fn segments_grow_while_they_are_filled_quickly() {
        let options = Options::new().check().unwrap();
        let mut growth = Growth::new(None);
        let mut sizes = Vec::new();
        for _ in 0..9 {
            let capacity = growth.next(&NEED, &options);
            growth.note(capacity);
            sizes.push((DATA_START + capacity) >> 20);
        }
        assert_eq!(sizes, [1, 1, 2, 4, 8, 16, 32, 64, 64]);
        growth.newest = 1 << 20;
        assert_eq!(growth.next(&Need { block: 4096, ..NEED }, &options), (2 << 20) - DATA_START);
        assert_eq!(
            growth.next(&Need { block: 4096, log: 5 << 20, ..NEED }, &options),
            (1 << 20) - DATA_START
        );
        growth.newest = 2 << 20;
        assert_eq!(growth.next(&Need { block: 4096, ..NEED }, &options), (2 << 20) - DATA_START);
        growth.newest = 64 << 20;
        growth.since = ago(2 * QUICK);
        assert_eq!(growth.next(&NEED, &options), options.capacity);
        growth.since = ago(2 * SLOW);
        assert_eq!(growth.next(&NEED, &options), (32 << 20) - DATA_START);
        assert_eq!(growth.next(&Need { log: 8 << 30, ..NEED }, &options), options.capacity);
    }

    #[test]
    fn a_batch_fits_into_the_segment_that_is_made_for_it() {
        for align in [8, 4096] {
            let options = Options::new().segment_size(4 << 20).block_align(align).check().unwrap();
            let growth = Growth::new(None);
            // All sizes, and those around a full file.
            let around = |size: u64| (size - DATA_START - 100)..=(size - DATA_START);
            let sizes = (0..options.max_body).step_by(9999).chain(around(2 << 20)).chain([options.max_body]);
            for batch in sizes {
                let capacity = growth.next(&Need { batch, ..NEED }, &options);
                let block = BLOCK_HEADER as u64 + batch;
                assert!(block <= capacity && capacity <= options.capacity, "{batch} in {capacity}");
            }
        }
    }
}
