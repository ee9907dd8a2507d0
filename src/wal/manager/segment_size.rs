//! Chooses the size of the next segment.
//!
//! A log starts with small segments, so that it opens quickly and an application with little data
//! has a small directory. Segments grow while they fill up quickly with few blocks, because each
//! rotation costs several syncs. They also grow with the log, to limit the number of files. They
//! shrink again when the write rate drops.
//!
//! A plain log's batch that exceeds the largest size gets an *oversized* segment of its own. That
//! segment has no effect on the size of later ones, and its file is not recycled.

use std::time::{Duration, Instant};

use crate::format::block::BLOCK_HEADER;
use crate::format::{DATA_START, align_up};
use crate::wal::options::Checked;
use crate::wal::segment::Segment;

/// A segment that fills up faster than this is too small, unless it holds [`MANY_BLOCKS`] blocks.
const MIN_LIFETIME: Duration = Duration::from_secs(4);
/// With this many blocks per segment, each with its own sync, the cost of a rotation is negligible.
const MANY_BLOCKS: u64 = 512;
/// A segment that lasts longer than this is larger than necessary.
const MAX_LIFETIME: Duration = Duration::from_mins(1);

/// In a log shorter than this many initial segments, segments stop growing once they hold a quarter
/// of [`MANY_BLOCKS`] blocks. Disk usage matters more in a short log, because the directory holds
/// five files of segment size.
const SHORT_LOG_SEGMENTS: u64 = 8;

/// A segment is at least the log's length divided by this, which keeps the log to a few dozen
/// files.
const TARGET_FILES: u64 = 64;

#[derive(Debug)]
pub(super) struct SegmentSizer {
    /// The file size of the newest segment.
    newest: u64,
    /// The file size of the newest segment before [`SegmentSizer::start_small`], or 0. Segments may
    /// grow back to it in one step.
    before_restart: u64,
    /// Whether the newest segment has blocks or follows one that has. The first append after an
    /// open requests a segment without having filled one, which says nothing about the write rate.
    is_in_use: bool,
    /// When the log started writing to the predecessor of the newest segment.
    since: Option<Instant>,
    /// The disk was too full for the last requested segment.
    was_disk_full: bool,
}

/// The inputs that determine the size of the next segment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Demand {
    /// The length of the log in bytes.
    log: u64,
    /// The largest batch that did not fit into the segment in use.
    batch: u64,
    /// The average length of recent blocks.
    block: u64,
    /// The largest file size, unless a batch needs more.
    limit: u64,
}

impl Demand {
    pub(super) fn new(log: u64, batch: u64, block: u64) -> Self {
        Demand { log, batch, block, limit: u64::MAX }
    }

    pub(super) fn at_most(self, limit: u64) -> Self {
        Demand { limit, ..self }
    }
}

/// The capacity of the segment for an oversized batch of `batch` bytes: its block and a marker
/// block. The margin is for a caller that adds to a refused batch before it tries again, and would
/// otherwise never find a segment that fits. The footer cuts off what stays unused.
pub(super) fn oversized_capacity(batch: u64, options: &Checked) -> u64 {
    let block = |body| align_up(BLOCK_HEADER as u64 + body, u64::from(options.block_align));
    block(batch + batch / 64) + block(0)
}

impl SegmentSizer {
    /// `newest` is the newest segment of the log at open, unless that is oversized.
    pub(super) fn new(newest: Option<&Segment>) -> Self {
        SegmentSizer {
            newest: newest.map_or(0, |segment| segment.generation.file_len()),
            before_restart: 0,
            is_in_use: newest.is_some_and(|segment| segment.end().is_none()),
            since: None,
            was_disk_full: false,
        }
    }

    /// Gives the first segment after an open the initial size, unless the log continues in its
    /// newest one. A commit waits for that segment, so there is no time to zero-fill a new file,
    /// and small commits are slower until they reach the next one.
    pub(super) fn start_small(&mut self) {
        if !self.is_in_use {
            self.before_restart = std::mem::take(&mut self.newest);
        }
    }

    /// The capacity for the next segment, in bytes of blocks.
    pub(super) fn next_capacity(&self, demand: &Demand, options: &Checked) -> u64 {
        let is_short = demand.log < options.first_size.saturating_mul(SHORT_LOG_SEGMENTS);
        let blocks = if is_short { MANY_BLOCKS / 4 } else { MANY_BLOCKS };
        let needed = blocks * demand.block;
        let size = match self.since.map(|since| since.elapsed()) {
            Some(lasted) if lasted < MIN_LIFETIME && self.newest < needed => {
                (2 * self.newest).max(needed.min(self.before_restart))
            }
            Some(lasted) if lasted > MAX_LIFETIME => self.newest / 2,
            _ => self.newest,
        };
        // A batch also needs a block header and alignment padding.
        let for_batch = DATA_START + BLOCK_HEADER as u64 + demand.batch + u64::from(options.block_align);
        // On a full disk, a small segment is better than none.
        let size = if self.was_disk_full { 0 } else { size.max(demand.log / TARGET_FILES) };
        let size = size.min(demand.limit).max(options.first_size).max(for_batch);
        let capacity = size.next_power_of_two().saturating_sub(DATA_START);
        (capacity & !(u64::from(options.block_align) - 1)).min(options.capacity)
    }

    /// Notes that a segment with this capacity was created.
    pub(super) fn note_created(&mut self, capacity: u64) {
        self.newest = DATA_START + capacity;
        self.since = self.is_in_use.then(Instant::now);
        self.is_in_use = true;
        self.was_disk_full = false;
    }

    /// Notes that an oversized segment was created. It ends the one in use early, which says
    /// nothing about the write rate.
    pub(super) fn note_oversized(&mut self) {
        self.since = None;
    }

    /// Whether the disk was too full for the last requested segment.
    pub(super) fn was_disk_full(&self) -> bool {
        self.was_disk_full
    }

    /// Notes that the disk was too full for the requested segment.
    pub(super) fn note_disk_full(&mut self) {
        self.was_disk_full = true;
        self.before_restart = 0;
    }

    /// The capacity of the newest segment, which is in use while the next one is prepared; 0 if
    /// there is none.
    pub(super) fn current_capacity(&self) -> u64 {
        self.newest.saturating_sub(DATA_START)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Options;

    const DEMAND: Demand = Demand { log: 16 << 20, batch: 0, block: 256 << 10, limit: u64::MAX };

    fn ago(time: Duration) -> Option<Instant> {
        Instant::now().checked_sub(time)
    }

    #[test]
    fn segments_grow_while_they_fill_up_quickly() {
        let options = Options::new().check().unwrap();
        let mut sizer = SegmentSizer::new(None);
        let mut sizes = Vec::new();
        for _ in 0..9 {
            let capacity = sizer.next_capacity(&DEMAND, &options);
            sizer.note_created(capacity);
            sizes.push((DATA_START + capacity) >> 20);
        }
        assert_eq!(sizes, [1, 1, 2, 4, 8, 16, 32, 64, 64]);
        sizer.newest = 1 << 20;
        assert_eq!(sizer.next_capacity(&Demand { block: 4096, ..DEMAND }, &options), (2 << 20) - DATA_START);
        assert_eq!(
            sizer.next_capacity(&Demand { block: 4096, log: 5 << 20, ..DEMAND }, &options),
            (1 << 20) - DATA_START
        );
        sizer.newest = 2 << 20;
        assert_eq!(sizer.next_capacity(&Demand { block: 4096, ..DEMAND }, &options), (2 << 20) - DATA_START);
        sizer.newest = 64 << 20;
        sizer.since = ago(2 * MIN_LIFETIME);
        assert_eq!(sizer.next_capacity(&DEMAND, &options), options.capacity);
        sizer.since = ago(2 * MAX_LIFETIME);
        assert_eq!(sizer.next_capacity(&DEMAND, &options), (32 << 20) - DATA_START);
        assert_eq!(sizer.next_capacity(&Demand { log: 8 << 30, ..DEMAND }, &options), options.capacity);
    }

    #[test]
    fn a_batch_fits_into_the_segment_sized_for_it() {
        for align in [8, 4096] {
            let options = Options::new().segment_size(4 << 20).block_align(align).check().unwrap();
            let sizer = SegmentSizer::new(None);
            // Sample the whole range, and every size near that of a full file.
            let around = |size: u64| (size - DATA_START - 100)..=(size - DATA_START);
            let sizes = (0..options.max_body).step_by(9999).chain(around(2 << 20)).chain([options.max_body]);
            for batch in sizes {
                let capacity = sizer.next_capacity(&Demand { batch, ..DEMAND }, &options);
                let block = BLOCK_HEADER as u64 + batch;
                assert!(block <= capacity && capacity <= options.capacity, "{batch} in {capacity}");
            }
        }
    }
}
