//! Segment rotation: the segment that new blocks go to, and the request for the one after it.
//!
//! In this file `tail` is the LSN at which the next block would begin.
//!
//! **Invariant.** An *oversized* batch, which no ordinary segment can hold, is the only data block
//! of a segment that was requested for such a batch. So that segment's size is paid for once, and
//! neither its failure nor its space reaches an ordinary batch.

use std::sync::Arc;
use std::time::Instant;

use crate::error::{Error, Result};
use crate::format::block::BLOCK_HEADER;
use crate::lsn::{Lsn, SegmentId};
use crate::wal::segment::{Segment, SegmentSource, SpacePool};

/// A log requests its second segment once it has used this many bytes of its first. A log that
/// stays smaller, as in most of an application's tests, never pays for a second segment. A plain
/// log does the same after each open, because a short run would prepare that segment in vain.
const SECOND_SEGMENT_AFTER: u64 = 64 << 10;

/// The state of the segment after the current one.
#[derive(Debug)]
enum Next {
    /// The segment manager is preparing it.
    Requested,
    Ready(Arc<Segment>),
    /// The segment is being prepared, but will be rejected on delivery: the disk has filled up or
    /// the log has failed over since the request.
    Stale,
    /// The segment will be requested once the block in flight is written. An earlier request would
    /// compete with that block for disk space.
    Deferred,
    /// The log is in its first segment, or its first since the open, and requests the second when
    /// its records reach this LSN.
    NotBefore(Lsn),
    /// Preparing the segment failed. No data is affected: the commit that needs the segment gets
    /// the error, and the request is repeated.
    Failed(Error),
    /// The outcome of a request for an oversized batch of `batch` bytes.
    Oversized {
        batch: u64,
        prepared: Result<Arc<Segment>>,
    },
}

/// The retry state of one batch that needs the next segment: whether the request has been repeated
/// with ordinary disk space, or with the reserve (the file that holds space for a full disk).
///
/// ```text
///  None --(earlier failure)--> Ordinary --(disk full, and the batch may use the reserve)--> Reserve
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Attempts {
    #[default]
    None,
    Ordinary,
    Reserve,
}

impl Attempts {
    /// The disk space (ordinary or reserve) with which to repeat the request after failure `e`, or
    /// `None` if the batch must fail. The first failure is always retried: its request predates the
    /// batch, and space may have been freed since.
    fn retry_after(&mut self, e: &Error, pool: SpacePool) -> Option<SpacePool> {
        let (attempts, next) = match *self {
            Attempts::None => (Attempts::Ordinary, SpacePool::Ordinary),
            Attempts::Ordinary if e.is_full() && pool == SpacePool::Reserve => {
                (Attempts::Reserve, SpacePool::Reserve)
            }
            Attempts::Ordinary | Attempts::Reserve => return None,
        };
        *self = attempts;
        Some(next)
    }
}

/// The segment that new blocks go to, and the state of the request for the next one.
#[derive(Debug)]
pub(crate) struct Rotation {
    /// `None` until the first segment is needed, and after [`Rotation::abandon`].
    current: Option<Arc<Segment>>,
    /// Whether the log has had a current segment since the open.
    has_begun: bool,
    /// A segment that takes no further data blocks, although it has space.
    retired: Option<SegmentId>,
    next: Next,
    /// The size of the oversized batch for which the next segment is being prepared.
    requested_for: Option<u64>,
    /// When a submit first had to wait for the next segment.
    blocked_since: Option<Instant>,
    /// The retry state shared by all `try_submit` callers, which cannot keep their own.
    shared_attempts: Attempts,
    /// The last failure that a batch has got, until a segment is prepared.
    refusal: Option<Refusal>,
}

/// A batch of `pool` has failed, because its segment could not be prepared.
#[derive(Debug)]
struct Refusal {
    error: Error,
    pool: SpacePool,
}

impl Rotation {
    /// The next segment starts out as `Requested`: the code that opens the log must make that first
    /// request.
    pub(super) fn new(current: Option<Arc<Segment>>) -> Self {
        Rotation {
            has_begun: current.is_some(),
            current,
            retired: None,
            next: Next::Requested,
            requested_for: None,
            blocked_since: None,
            shared_attempts: Attempts::None,
            refusal: None,
        }
    }

    pub(crate) fn current(&self) -> Option<&Arc<Segment>> {
        self.current.as_ref()
    }

    /// The current segment, if a block with `len` bytes of records fits into it at `start`, and a
    /// batch of `pool` may use it. A segment made from the reserve (the disk space set aside for a
    /// full disk) takes only batches that may use the reserve.
    #[inline]
    pub(crate) fn current_with_space(&self, start: Lsn, len: u64, pool: SpacePool) -> Option<&Arc<Segment>> {
        let end = start.plus(BLOCK_HEADER as u64 + len);
        let current = self.current.as_ref().filter(|segment| self.retired != Some(segment.id()));
        current.filter(|segment| pool.may_use(segment.pool) && end <= segment.limit())
    }

    /// Makes the next data block begin a new segment, if `id` is the current one. Returns whether
    /// it is.
    pub(super) fn retire(&mut self, id: SegmentId) -> bool {
        let is_current = self.current.as_ref().is_some_and(|segment| segment.id() == id);
        if is_current {
            self.retired = Some(id);
        }
        is_current
    }

    /// Whether the next segment is ready and can hold a block with `len` bytes of records.
    pub(crate) fn next_has_space(&self, len: u64) -> bool {
        matches!(&self.next, Next::Ready(next) if can_hold(next, len))
    }

    /// Whether the next segment is being prepared and will be accepted.
    pub(crate) fn is_next_requested(&self) -> bool {
        matches!(self.next, Next::Requested)
    }

    /// Whether preparing the next segment has failed, and no batch has seen that failure yet.
    pub(crate) fn has_next_failed(&self) -> bool {
        matches!(self.next, Next::Failed(_))
    }

    /// The error with which an earlier batch has failed, if no segment has been prepared since, and
    /// a batch of `pool` has no better chance.
    pub(crate) fn refusal_for(&self, pool: SpacePool) -> Option<Error> {
        let Refusal { error, pool: refused } = self.refusal.as_ref()?;
        let has_reserve_left = error.is_full() && pool == SpacePool::Reserve && *refused != pool;
        (!has_reserve_left).then(|| error.clone())
    }

    pub(super) fn blocked_since(&self) -> Option<Instant> {
        self.blocked_since
    }

    /// The first LSN of the next segment. `tail` is the LSN at which the next block would begin.
    fn next_start(&self, tail: Lsn) -> Lsn {
        self.current.as_ref().map_or(tail, |segment| segment.limit())
    }

    /// Accepts the requested segment, or the error from preparing it.
    pub(crate) fn accept(&mut self, segment: Result<Arc<Segment>>) {
        if segment.is_ok() {
            self.refusal = None;
        }
        self.next = match (self.requested_for.take(), segment) {
            (Some(batch), prepared) => Next::Oversized { batch, prepared },
            (None, Ok(segment)) => Next::Ready(segment),
            (None, Err(e)) => Next::Failed(e),
        };
        self.blocked_since = None;
    }

    /// If the segment being delivered is stale (requested before the disk filled up or the log
    /// failed over), returns the first LSN of its replacement. The caller must then return the
    /// segment to the manager and request that replacement.
    pub(crate) fn reject_stale(&mut self, tail: Lsn) -> Option<Lsn> {
        matches!(self.next, Next::Stale).then(|| {
            self.next = Next::Requested;
            self.requested_for = None;
            self.next_start(tail)
        })
    }

    /// Makes the next segment the current one, requests its successor, and returns its first LSN.
    /// Returns `None` if the batch has to wait for the segment.
    pub(super) fn advance(
        &mut self,
        tail: Lsn,
        pool: SpacePool,
        attempts: &mut Attempts,
        segments: &dyn SegmentSource,
    ) -> Result<Option<Lsn>> {
        match std::mem::replace(&mut self.next, Next::Requested) {
            Next::Ready(segment) if pool.may_use(segment.pool) => {
                let first = segment.first_lsn();
                let is_first_of_plain_run =
                    !self.has_begun && segment.pool == SpacePool::Ordinary && segments.is_plain();
                self.has_begun = true;
                if (first == Lsn::ZERO || is_first_of_plain_run) && successor_can_wait(&segment) {
                    self.next = Next::NotBefore(first.plus(SECOND_SEGMENT_AFTER));
                } else {
                    segments.request(segment.limit(), SpacePool::Ordinary);
                }
                self.current = Some(segment);
                return Ok(Some(first));
            }
            // The batch for which this segment was made from the reserve may never return. Once the
            // reserve is whole without it, the disk may have space for an ordinary one.
            Next::Ready(segment) if segments.is_reserve_whole() => {
                let first = segment.first_lsn();
                segments.discard_later(vec![segment]);
                segments.request(first, SpacePool::Ordinary);
            }
            Next::Ready(segment) => {
                segments.request_refill(segment.first_lsn());
                let full = Error::io("allocate", &segment.path, std::io::ErrorKind::StorageFull.into());
                self.next = Next::Ready(segment);
                return Err(full.needing_space(segments.space_for_segment()));
            }
            Next::Failed(e) => {
                let retry = attempts.retry_after(&e, pool);
                segments.request(self.next_start(tail), retry.unwrap_or(SpacePool::Ordinary));
                if retry.is_none() {
                    self.refusal = Some(Refusal { error: e.clone(), pool });
                    return Err(e);
                }
            }
            // The oversized batch may never return. If it does, it repeats its request.
            Next::Oversized { prepared, .. } => {
                segments.discard_later(prepared.into_iter().collect());
                segments.request(self.next_start(tail), SpacePool::Ordinary);
            }
            next @ (Next::Deferred | Next::Stale) => self.next = next,
            Next::NotBefore(_) => segments.request(self.next_start(tail), SpacePool::Ordinary),
            Next::Requested => {}
        }
        self.blocked_since.get_or_insert_with(Instant::now);
        Ok(None)
    }

    /// Like [`Rotation::advance`], for an oversized batch of `len` bytes, which never uses the
    /// reserve. Returns the new current segment, which is retired already.
    pub(super) fn advance_for_oversized(
        &mut self,
        tail: Lsn,
        len: u64,
        attempts: &mut Attempts,
        segments: &dyn SegmentSource,
    ) -> Result<Option<Arc<Segment>>> {
        let unfit = match std::mem::replace(&mut self.next, Next::Requested) {
            Next::Oversized { prepared: Ok(segment), .. } if can_hold(&segment, len) => {
                segments.request(segment.limit(), SpacePool::Ordinary);
                self.has_begun = true;
                self.retired = Some(segment.id());
                self.current = Some(Arc::clone(&segment));
                return Ok(Some(segment));
            }
            Next::Oversized { prepared: Err(e), batch } if batch <= len => {
                segments.request(self.next_start(tail), SpacePool::Ordinary);
                return Err(e);
            }
            Next::Oversized { prepared, .. } => prepared.ok(),
            Next::Ready(segment) if segment.pool == SpacePool::Ordinary => Some(segment),
            Next::NotBefore(_) => None,
            // While an ordinary batch would have to wait or fail, so does this one.
            next @ (Next::Ready(_) | Next::Failed(_) | Next::Requested | Next::Stale | Next::Deferred) => {
                self.next = next;
                let first = self.advance(tail, SpacePool::Ordinary, attempts, segments)?;
                debug_assert!(first.is_none(), "an oversized batch got an ordinary segment");
                return Ok(None);
            }
        };
        segments.discard_later(unfit.into_iter().collect());
        segments.request_oversized(self.next_start(tail), len);
        self.requested_for = Some(len);
        self.blocked_since.get_or_insert_with(Instant::now);
        Ok(None)
    }

    /// If the next segment is ready but too small for `len` bytes, exchanges it for a new one.
    pub(super) fn replace_undersized_next(
        &mut self,
        len: u64,
        pool: SpacePool,
        segments: &dyn SegmentSource,
    ) {
        if let Next::Ready(next) = &self.next
            && pool.may_use(next.pool)
            && !can_hold(next, len)
        {
            let first = next.first_lsn();
            let next = Arc::clone(next);
            self.next = Next::Requested;
            segments.discard_later(vec![next]);
            segments.request(first, SpacePool::Ordinary);
        }
    }

    /// Stops using the current and the next segment, and defers the request for a new one. Returns
    /// those that are empty, newest first.
    pub(super) fn abandon(&mut self, tail: Lsn) -> Vec<Arc<Segment>> {
        let mut empty = Vec::new();
        match std::mem::replace(&mut self.next, Next::Deferred) {
            Next::Ready(segment) => empty.push(segment),
            Next::Oversized { prepared, .. } => empty.extend(prepared),
            Next::Requested | Next::Stale => self.next = Next::Stale,
            Next::Deferred | Next::NotBefore(_) | Next::Failed(_) => {}
        }
        empty.extend(self.current.take().filter(|segment| segment.first_lsn() == tail));
        empty
    }

    /// Makes the request for the next segment that [`Rotation::abandon`] has deferred, if there is
    /// one.
    #[inline]
    pub(super) fn request_deferred(&mut self, tail: Lsn, segments: &dyn SegmentSource) {
        if matches!(self.next, Next::Deferred) {
            self.next = Next::Requested;
            segments.request(tail, SpacePool::Ordinary);
        }
    }

    /// Requests the log's second segment if it is due, now that the records end at `end`.
    #[inline]
    pub(crate) fn request_second(&mut self, end: Lsn, segments: &dyn SegmentSource) {
        if matches!(self.next, Next::NotBefore(due) if end >= due) {
            self.next = Next::Requested;
            segments.request(self.next_start(end), SpacePool::Ordinary);
        }
    }

    /// Failover has replaced segment `old` with `new`.
    pub(crate) fn replace_current(&mut self, old: SegmentId, new: &Arc<Segment>) {
        if let Some(current) = self.current.as_mut().filter(|current| current.id() == old) {
            *current = Arc::clone(new);
            if self.retired == Some(old) {
                self.retired = Some(new.id());
            }
        }
    }

    /// Replaces a next segment that was requested before a failover.
    pub(crate) fn renew_next(&mut self, tail: Lsn, segments: &dyn SegmentSource) {
        match std::mem::replace(&mut self.next, Next::Requested) {
            Next::Ready(next) | Next::Oversized { prepared: Ok(next), .. } => {
                segments.discard_later(vec![next]);
                segments.request(self.next_start(tail), SpacePool::Ordinary);
            }
            Next::Requested | Next::Stale => self.next = Next::Stale,
            next @ (Next::Deferred | Next::NotBefore(_) | Next::Failed(_) | Next::Oversized { .. }) => {
                self.next = next
            }
        }
    }

    /// Takes the retry state that the last refused `try_submit` has left.
    pub(crate) fn resume_attempts(&mut self) -> Attempts {
        std::mem::take(&mut self.shared_attempts)
    }

    /// Keeps the retry state after a refused `try_submit`, so that the next caller resumes from it.
    pub(crate) fn suspend_attempts(&mut self, attempts: Attempts) {
        self.shared_attempts = attempts;
    }
}

/// Whether a first segment is so large that seven eighths of it are left after
/// [`SECOND_SEGMENT_AFTER`]. A log with a standby (whose calls have a timeout) does not wait,
/// because it probes the standby whenever it has prepared a segment.
fn successor_can_wait(segment: &Segment) -> bool {
    segment.generation.capacity >= 8 * SECOND_SEGMENT_AFTER && !segment.file.has_timeout()
}

/// Whether an empty segment can hold a block with `len` bytes of records.
fn can_hold(segment: &Segment, len: u64) -> bool {
    BLOCK_HEADER as u64 + len <= segment.generation.capacity
}
