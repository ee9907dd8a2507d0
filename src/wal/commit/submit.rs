//! How a batch is submitted, and what a higher layer does when it gets its place.

use crate::error::Error;
use crate::lsn::{Lsn, SegmentId};
use crate::wal::segment::SpacePool;

use super::batch::RecordOffset;

/// Who makes a submitted batch durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Flush {
    /// The log's own thread, immediately. The default.
    #[default]
    Now,
    /// The caller, who will [`wait`](crate::Ticket::wait) for the ticket: the log's thread is not woken for it.
    ByCaller,
    /// No one in particular: the batch goes out with the next flush, or when its ticket is waited for, or when the
    /// log is closed. For data that need not be durable on its own, such as a commit index.
    WithNext,
    /// The log's own thread, after [`Options::sync_every`](crate::Options::sync_every) at the latest. When the submit returns, the system has the
    /// batch: it survives the end of the process, but not a power failure before that sync. See [`Wal::write`](crate::Wal::write).
    Soon,
}

/// How [`Wal::submit_with`](crate::Wal::submit_with) submits a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[doc(hidden)]
pub struct SubmitOptions {
    flush: Flush,
    reserve: bool,
}

impl SubmitOptions {
    /// The same as [`Wal::submit`](crate::Wal::submit).
    #[must_use]
    pub fn new() -> Self {
        SubmitOptions::default()
    }

    /// Who makes the batch durable.
    #[must_use]
    pub fn flush(mut self, flush: Flush) -> Self {
        self.flush = flush;
        self
    }

    /// Whether the batch may use the reserve on a full disk, as
    /// [`Wal::submit_from_reserve`](crate::Wal::submit_from_reserve) does: only for operations that free space.
    #[must_use]
    pub fn from_reserve(mut self, reserve: bool) -> Self {
        self.reserve = reserve;
        self
    }

    pub(super) fn who_flushes(self) -> Flush {
        self.flush
    }

    pub(super) fn pool(self) -> SpacePool {
        if self.reserve { SpacePool::Reserve } else { SpacePool::Ordinary }
    }
}

/// The place of a batch in the log. Its order is fixed, but it is not durable yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub struct Placement {
    pub(super) segment: Option<SegmentId>,
    pub(super) first: Lsn,
    pub(super) end: Lsn,
}

impl Placement {
    /// The segment that the batch is in; `None` if it has no records.
    #[must_use]
    pub fn segment(&self) -> Option<SegmentId> {
        self.segment
    }

    /// Address of the batch's first record.
    #[must_use]
    pub fn lsn(&self) -> Lsn {
        self.first
    }

    /// Address of a record of the batch.
    #[must_use]
    pub fn lsn_of(&self, record: RecordOffset) -> Lsn {
        record.from_first(self.first)
    }

    /// The address after the batch.
    #[must_use]
    pub fn end(&self) -> Lsn {
        self.end
    }
}

/// How far the attempts to get the next segment for one batch have gone.
///
/// ```text
///  Nothing --(an old failure)--> Ordinary --(the disk is full, and the reserve may be used)--> Reserve
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Tried {
    #[default]
    Nothing,
    Ordinary,
    Reserve,
}

impl Tried {
    /// The pool to try next, if any. An attempt that began before the batch came says nothing about the present: since then, room
    /// may have been made.
    pub(super) fn after(&mut self, e: &Error, pool: SpacePool) -> Option<SpacePool> {
        let (tried, next) = match *self {
            Tried::Nothing => (Tried::Ordinary, SpacePool::Ordinary),
            Tried::Ordinary if e.is_full() && pool == SpacePool::Reserve => {
                (Tried::Reserve, SpacePool::Reserve)
            }
            Tried::Ordinary | Tried::Reserve => return None,
        };
        *self = tried;
        Some(next)
    }
}
