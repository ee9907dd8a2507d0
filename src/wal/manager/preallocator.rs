//! Tracks prepared segments from their creation until their first block is durable.
//!
//! ```text
//!  try_append ──> unrecorded ── superblock synced ──> recorded ── first block durable ──> table
//!                     │                                  │
//!                     └───────────── discarded ──────────┘
//!                                     │       └─ a later segment links to it ──> retained
//!                                     v                                             │
//!                                  deleted <──────── a segment starts ──────────────┘
//! ```
//!
//! **Invariant.** The commit path receives a segment only after the superblock records it durably,
//! so recovery notices the loss of any file that may hold acknowledged blocks. Each segment's
//! generation page (the first page of its file) links to the segment prepared before it. Recording
//! the newest segment of this chain therefore covers all segments that may be in use without a
//! durable header.

use std::sync::Arc;

use super::segment_size::{Demand, SegmentSizer};
use crate::lsn::{Lsn, SegmentId};
use crate::util::sync::{Mutex, MutexGuard};
use crate::wal::options::Checked;
use crate::wal::segment::Segment;

/// The state of preallocation. The module `next_segment` does the I/O.
pub(super) struct Preallocator {
    chain: Mutex<Chain>,
    sizer: Mutex<SegmentSizer>,
    exclusive: Mutex<()>,
}

/// The prepared segments that have no durable block yet.
struct Chain {
    /// The segment prepared last. At open, the newest segment of the log.
    last: Option<SegmentId>,
    /// Segments that the superblock records and the commit path has received.
    recorded: Vec<Arc<Segment>>,
    /// A segment whose superblock update is in progress or has failed. The superblock may record
    /// it, so the file must stay, and the update is retried before another segment is prepared.
    unrecorded: Option<Arc<Segment>>,
    /// Discarded segments that a later one links to. Their files stay until the later segment has a
    /// durable block, because recovery follows the links.
    retained: Vec<Arc<Segment>>,
    /// A commit will need the next segment soon, because the log is new, or has just failed over to
    /// a segment that covers only the remainder of the failed one. The next segment is then not
    /// zero-filled, and after a failover the reserve file is replenished later.
    is_urgent: bool,
}

impl Chain {
    fn live(&self) -> impl Iterator<Item = &Arc<Segment>> {
        self.recorded.iter().chain(&self.unrecorded)
    }

    /// Moves `segment` to `retained` if a later segment links to it. Returns whether it did.
    fn retain_if_linked(&mut self, segment: &Arc<Segment>) -> bool {
        let is_linked = self.last > Some(segment.id());
        if is_linked {
            self.recorded.retain(|other| other.id() != segment.id());
            self.retained.push(Arc::clone(segment));
        }
        is_linked
    }
}

/// The result of [`Preallocator::begin_discard`].
pub(super) enum Discard {
    /// A later segment links to the discarded one, whose file therefore stays for now. The discard
    /// is complete.
    Retained,
    /// The superblock must record the given segment (id and first LSN), or none, in place of the
    /// discarded one. Then call [`Preallocator::finish_discard`].
    RollBackTo(Option<(SegmentId, Lsn)>),
}

/// A prepared segment that the superblock does not record yet.
pub(super) enum Unrecorded {
    Usable(Arc<Segment>),
    Unusable(Arc<Segment>),
}

impl Preallocator {
    /// `last` is the segment that the log's end refers to.
    pub(super) fn new(last: Option<SegmentId>, sizer: SegmentSizer) -> Self {
        let chain = Chain {
            last,
            recorded: Vec::new(),
            unrecorded: None,
            retained: Vec::new(),
            is_urgent: last.is_none(),
        };
        Preallocator { chain: Mutex::new(chain), sizer: Mutex::new(sizer), exclusive: Mutex::default() }
    }

    /// The background thread holds this lock while it prepares a segment. Other threads take it to
    /// keep that thread from using disk space or the standby.
    pub(super) fn exclusive(&self) -> MutexGuard<'_, ()> {
        self.exclusive.lock()
    }

    /// The segment that the next prepared one must link to.
    pub(super) fn last(&self) -> Option<SegmentId> {
        self.chain.lock().last
    }

    /// Appends a newly created segment to the chain. Returns `false` if another thread changed the
    /// end of the chain in the meantime: the segment's link is then stale, and it must be replaced.
    pub(super) fn try_append(&self, segment: &Segment) -> bool {
        let mut chain = self.chain.lock();
        let is_next = segment.generation.before == chain.last;
        if is_next {
            chain.last = Some(segment.id());
        }
        is_next
    }

    /// Notes that the background thread is about to record `segment` in the superblock.
    pub(super) fn set_unrecorded(&self, segment: &Arc<Segment>) {
        self.chain.lock().unrecorded = Some(Arc::clone(segment));
    }

    /// The segment whose superblock update failed, and whether it can serve a request for
    /// `first_lsn`. It cannot if it starts at another LSN, or if a later segment exists: ids must
    /// increase along the log.
    pub(super) fn unrecorded(&self, first_lsn: Lsn) -> Option<Unrecorded> {
        let chain = self.chain.lock();
        let segment = chain.unrecorded.clone()?;
        let is_usable = segment.first_lsn() == first_lsn && Some(segment.id()) >= chain.last;
        Some(if is_usable { Unrecorded::Usable(segment) } else { Unrecorded::Unusable(segment) })
    }

    /// Forgets the unrecorded segment after it was discarded.
    pub(super) fn clear_unrecorded(&self) {
        self.chain.lock().unrecorded = None;
    }

    /// Notes that the superblock durably records `segment`.
    pub(super) fn mark_recorded(&self, segment: &Arc<Segment>) {
        let mut chain = self.chain.lock();
        // After a failover, `unrecorded` may be a different segment, whose file would leak.
        chain.unrecorded.take_if(|unrecorded| unrecorded.id() == segment.id());
        chain.recorded.push(Arc::clone(segment));
    }

    /// Keeps the file of an unusable segment, because the superblock may record the segment and
    /// recovery would then look for it.
    pub(super) fn retain(&self, segment: &Arc<Segment>) {
        self.chain.lock().retained.push(Arc::clone(segment));
    }

    /// Notes that a segment has its first durable block. Returns the discarded segments whose files
    /// were retained for recovery, which no longer looks for them.
    pub(super) fn mark_started(&self, id: SegmentId) -> Vec<Arc<Segment>> {
        let mut chain = self.chain.lock();
        chain.recorded.retain(|segment| segment.id() != id);
        std::mem::take(&mut chain.retained)
    }

    /// Begins to discard a segment that has no block.
    pub(super) fn begin_discard(&self, segment: &Arc<Segment>) -> Discard {
        let mut chain = self.chain.lock();
        if chain.retain_if_linked(segment) {
            return Discard::Retained;
        }
        let previous = chain.recorded.iter().rfind(|other| other.id() != segment.id());
        Discard::RollBackTo(previous.map(|previous| (previous.id(), previous.first_lsn())))
    }

    /// Completes a discard once the superblock no longer records the segment. Returns whether its
    /// file can be deleted: a failover may have linked a new segment to it in the meantime.
    pub(super) fn finish_discard(&self, segment: &Arc<Segment>) -> bool {
        let mut chain = self.chain.lock();
        if chain.retain_if_linked(segment) {
            return false;
        }
        chain.recorded.retain(|other| other.id() != segment.id());
        chain.last = segment.generation.before;
        true
    }

    /// The prepared segments that have not been discarded.
    pub(super) fn segments(&self) -> Vec<Arc<Segment>> {
        self.chain.lock().live().cloned().collect()
    }

    /// Drops the prepared segments of a closed log.
    pub(super) fn clear(&self) {
        let mut chain = self.chain.lock();
        let mut segments = std::mem::take(&mut chain.recorded);
        segments.extend(chain.unrecorded.take());
        segments.append(&mut chain.retained);
        // Their files are closed only after the lock is released.
        drop(chain);
    }

    /// Whether this is one of [`Preallocator::segments`].
    pub(super) fn contains(&self, id: SegmentId) -> bool {
        self.chain.lock().live().any(|segment| segment.id() == id)
    }

    /// Whether this segment was handed to the commit path and has no durable block yet.
    pub(super) fn is_recorded(&self, id: SegmentId) -> bool {
        self.chain.lock().recorded.iter().any(|segment| segment.id() == id)
    }

    /// Whether `test` holds for any segment that recovery would look for, including discarded ones
    /// whose files are retained.
    pub(super) fn any(&self, test: impl Fn(&Arc<Segment>) -> bool) -> bool {
        let chain = self.chain.lock();
        chain.live().chain(&chain.retained).any(test)
    }

    /// The first LSNs of the segments that were handed to the commit path.
    pub(super) fn first_lsns(&self) -> Vec<Lsn> {
        self.chain.lock().recorded.iter().map(|segment| segment.first_lsn()).collect()
    }

    /// Notes that a commit will need the next segment soon.
    pub(super) fn mark_urgent(&self) {
        self.chain.lock().is_urgent = true;
    }

    /// Whether a commit will need the next segment soon. Clears the flag set by
    /// [`Preallocator::mark_urgent`].
    pub(super) fn take_urgent(&self) -> bool {
        std::mem::take(&mut self.chain.lock().is_urgent)
    }

    /// The capacity for the next segment, in bytes of blocks.
    pub(super) fn next_capacity(&self, demand: &Demand, options: &Checked) -> u64 {
        self.sizer.lock().next_capacity(demand, options)
    }

    /// The capacity of the segment that commits write to while the next one is prepared.
    pub(super) fn current_capacity(&self) -> u64 {
        self.sizer.lock().current_capacity()
    }

    /// Notes that an ordinary segment (one not made from the reserve) with this capacity was
    /// created.
    pub(super) fn note_created(&self, capacity: u64) {
        self.sizer.lock().note_created(capacity);
    }

    /// Notes that an oversized segment was created.
    pub(super) fn note_oversized(&self) {
        self.sizer.lock().note_oversized();
    }

    /// Notes that the disk was too full for the requested segment.
    pub(super) fn note_disk_full(&self) {
        self.sizer.lock().note_disk_full();
    }

    /// Whether the disk was too full for the last requested segment.
    pub(super) fn was_disk_full(&self) -> bool {
        self.sizer.lock().was_disk_full()
    }
}
