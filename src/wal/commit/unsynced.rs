//! Writes without sync ([`Flush::Soon`](super::Flush::Soon)), and the write lock that orders all
//! writes to the active segment.
//!
//! A batch in the page cache survives the death of the process, and survives a power failure after
//! the next sync. The open block may be written before its flush, and again whenever more batches
//! have joined it. In the file it is a [partial block](crate::format::partial_block) until its
//! flush turns it into a data block. A killed process leaves it as it was after the last complete
//! write.
//!
//! **Invariants**
//!
//! 1. Every write to the active segment is made under the write lock, which is taken before the
//!    commit lock or with `try_lock`. The exception is a committer under the watchdog: it releases
//!    the lock before it writes, because its replacement needs the lock if it stalls.
//! 2. Blocks are written in order. A partial block is written only after the previous block has
//!    been written in its final form, because it stores that header's digest. A segment's first
//!    block is written only once everything before it is durable.
//! 3. The data that is written and not durable never exceeds
//!    [`Options::max_staged_size`](crate::Options::max_staged_size), because recovery rewrites that
//!    data, and on a full disk has only the reserve (the space that the log sets aside) for it.
//!    The exception is the flush of a single batch that is larger than this limit.
//! 4. The trailer of a partial block, which tells recovery how many records are in the file, is not
//!    overwritten before the block's header covers those records.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::pipeline::{Assigned, Pipeline};
use super::state::{BlockSeq, StagedBlock, Staging, State};
use crate::error::{Error, Result};
use crate::format::PAGE;
use crate::format::block::BLOCK_HEADER;
use crate::format::partial_block::{TRAILER, Trailer};
use crate::format::segment::SegmentHeader;
use crate::io::{File, Urgent, write_all_at};
use crate::lsn::Lsn;
use crate::util::sync::{Mutex, MutexGuard, thread};
use crate::wal::reentrancy::ThreadRole;
use crate::wal::segment::{Progress, Segment, Tip};

/// How long a caller spins while another thread writes. Then a task stops trying, and a blocking
/// caller begins to sleep.
const SPIN: Duration = Duration::from_micros(200);

/// The longest sleep of a blocking caller between two checks.
const MAX_SLEEP: Duration = Duration::from_millis(5);

// The next batch overwrites a partial block's trailer (its length and record count so far), so the
// trailer must keep the alignment of records.
const _: () = assert!(TRAILER.is_multiple_of(8));

/// The right to write to the active segment. It also guards a scratch buffer for the bytes to
/// write.
#[derive(Default)]
pub(super) struct WriteLock(Mutex<Vec<u8>>);

impl std::fmt::Debug for WriteLock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WriteLock").finish_non_exhaustive()
    }
}

/// The guard of the write lock, held until the write has returned.
pub(super) type WriteGuard<'a> = MutexGuard<'a, Vec<u8>>;

impl WriteLock {
    /// Takes the write lock. The caller must not hold the commit lock.
    pub(super) fn lock(&self) -> WriteGuard<'_> {
        self.0.lock()
    }

    /// Takes the write lock for the flush leader, which holds the commit lock. If the leader has to
    /// wait, the commit lock is released meanwhile.
    #[inline]
    pub(super) fn lock_as_leader(&self, state: &mut MutexGuard<'_, State>) -> WriteGuard<'_> {
        match self.0.try_lock() {
            Some(guard) => guard,
            None => MutexGuard::unlocked(state, || self.0.lock()),
        }
    }
}

/// The outcome of an attempt to write a batch without sync.
enum Attempt {
    /// The batch is in the page cache.
    Written,
    /// The write may be possible once the block in flight, which ends at `end`, is durable.
    AfterSyncOf { seq: BlockSeq, end: Lsn },
    /// The batch needs a regular flush.
    NeedsFlush,
}

impl Pipeline {
    /// Writes a batch to the page cache before its submit returns. If that is not possible, a
    /// blocking caller (`blocks` is set) tries again after the sync in progress. If there is none,
    /// it waits until the batch is durable.
    pub(super) fn write_unsynced(&self, batch: &Assigned, blocks: bool) -> Result<()> {
        let may_wait = || blocks && self.opener.may_wait_for(ThreadRole::FlushLeader).is_ok();
        loop {
            match self.try_write_unsynced(batch, blocks) {
                Ok(Attempt::Written) => return Ok(()),
                Err(e) if blocks => return Err(e),
                // Waiting for the batch's own sync too would leave the disk idle afterwards, until
                // this caller has filled the next block.
                Ok(Attempt::AfterSyncOf { seq, end }) if may_wait() => self.wait_for(seq, end)?,
                Ok(Attempt::NeedsFlush) if may_wait() => return self.wait_for(batch.seq, batch.at.end()),
                // The caller must not block, or is the flush leader itself, so only request a
                // flush. Any failure is reported through the ticket.
                _ => {
                    self.request_flush(&mut self.state.lock());
                    return Ok(());
                }
            }
        }
    }

    /// Takes the write lock and the commit lock, once the block in flight is in the page cache.
    /// Returns `None` to a caller that must not block if this takes longer than [`SPIN`]: most
    /// writes take microseconds, but a stalled one may never return.
    fn lock_for_unsynced_write(
        &self,
        batch: &Assigned,
        blocks: bool,
    ) -> Option<(WriteGuard<'_>, MutexGuard<'_, State>)> {
        // If this thread is the flush leader, it may hold the write lock already.
        let may_wait = self.opener.may_wait_for(ThreadRole::FlushLeader).is_ok();
        let begun = Instant::now();
        loop {
            let guard =
                if may_wait && blocks { Some(self.write_lock.lock()) } else { self.write_lock.0.try_lock() };
            if let Some(guard) = guard {
                let state = self.state.lock();
                // Another thread may have written this batch together with its own.
                let is_written = self.progress.written() >= batch.at.end();
                if is_written
                    || is_in_flight_written(state.staging(), &self.progress)
                    || state.status().is_poisoned()
                {
                    return Some((guard, state));
                }
            }
            let waited = begun.elapsed();
            let has_spun = waited >= SPIN;
            if !may_wait || (has_spun && !blocks) {
                return None;
            }
            if has_spun { thread::sleep(waited.min(MAX_SLEEP)) } else { thread::yield_now() }
        }
    }

    /// Writes a batch, and all batches before it, to the page cache, if that is possible now.
    fn try_write_unsynced(&self, batch: &Assigned, blocks: bool) -> Result<Attempt> {
        if self.progress.written() >= batch.at.end() {
            return Ok(Attempt::Written);
        }
        let Some((mut scratch, mut state)) = self.lock_for_unsynced_write(batch, blocks) else {
            return Ok(Attempt::NeedsFlush);
        };
        if self.progress.written() >= batch.at.end() {
            return Ok(Attempt::Written);
        }
        if let Some(poison) = state.status().poison() {
            return Err(poison.clone());
        }
        let now = self.options.clock.now();
        let limit = self.options.max_staged;
        let plan =
            PartialWrite::plan(state.staging_mut(), batch.seq, &mut scratch, &self.progress, limit, now);
        let Some(plan) = plan else {
            return Ok(match state.staging().in_flight() {
                Some(block) => Attempt::AfterSyncOf { seq: block.seq(), end: block.padded_end() },
                None => Attempt::NeedsFlush,
            });
        };
        drop(state);
        let call = self.monitor.unsynced.begin("write", &plan.segment.path, Instant::now());
        let urgent = Urgent::begin();
        let written = plan.write(&scratch);
        drop(urgent);
        drop(call);
        if written.is_err() {
            // The flush will repeat the write and handle the error. The block may be closed by now.
            self.state.lock().staging_mut().unmark_written(batch.seq, plan.written_before);
            return Ok(Attempt::NeedsFlush);
        }
        self.progress.publish_written(plan.end);
        Ok(Attempt::Written)
    }
}

/// Whether the block in flight is in the page cache. Until it is, no later block may be written,
/// because a killed process would leave a gap.
fn is_in_flight_written(staging: &Staging, progress: &Progress) -> bool {
    let end = staging.in_flight().map_or(staging.tip().end, |block| block.tip().end);
    progress.delivered() >= end
}

/// The writes that extend the open block in the file.
struct PartialWrite {
    segment: Arc<Segment>,
    lsn: Lsn,
    /// The part of the block that was in the file already.
    written_before: Option<Trailer>,
    /// A block header that covers `written_before`, if it must be written before the old trailer is
    /// overwritten. Until then, that trailer tells recovery how many records are in the file
    /// (invariant 4 of this module).
    header_before: Option<[u8; BLOCK_HEADER]>,
    /// The offset of the new bytes in the block.
    offset: usize,
    /// A header that covers the new bytes too, if no trailer (the length and record count that
    /// follow a partial block) fits before the next block.
    header_after: Option<[u8; BLOCK_HEADER]>,
    /// The LSN after the last batch.
    end: Lsn,
    /// The end of the log before this block, if this is the first write to its segment.
    predecessor: Option<Tip>,
}

impl PartialWrite {
    /// Plans the write of open block `seq` up to its last batch, and puts the new bytes into `out`.
    /// Returns `None` if an invariant forbids the write now. `limit` is the most bytes that may be
    /// written and not durable (invariant 3).
    fn plan(
        staging: &mut Staging,
        seq: BlockSeq,
        out: &mut Vec<u8>,
        progress: &Progress,
        limit: u64,
        now: u32,
    ) -> Option<Self> {
        let (before, in_flight_len) = match staging.in_flight() {
            Some(block) => (block.tip(), block.bytes().block().len() as u64),
            None => (staging.tip(), 0),
        };
        let is_all_durable = staging.in_flight().is_none();
        let durable = progress.durable();
        let is_previous_written = is_in_flight_written(staging, progress);
        let block = staging.sole_open_block(seq)?;
        let id = Some(block.segment().id());
        let at = block.segment().offset(block.lsn());
        let starts_segment = before.segment != id;
        // A segment with a lower id than its predecessor was prepared before a failover. Do not
        // write to it: the flush will move the block to a new segment.
        let is_possible = before.segment <= id
            && (!starts_segment || is_all_durable)
            && is_previous_written
            && in_flight_len + block.padded_len() <= limit
            && is_within_a_page(at, BLOCK_HEADER);
        if !is_possible {
            return None;
        }
        block.stamp(now);
        let written_before = block.mark_written();
        let content = block.content();
        let header = |content| block.partial_header(content, durable, before.digest);
        let used = block.bytes().used();
        let (offset, header_before, header_after) = match written_before {
            Some(old) if !is_within_a_page(at, used.len()) => {
                let offset = unpadded_len(old);
                let has_trailer = (used.len() + TRAILER) as u64 <= block.padded_len();
                out.clear();
                out.extend_from_slice(used.split_at(offset).1);
                if has_trailer {
                    out.extend_from_slice(&content.encode(&block.segment().identity, block.lsn()));
                }
                let is_atomic = has_trailer && is_within_a_page(at + offset as u64, out.len());
                let header_before = (!is_atomic).then(|| header(old));
                (offset, header_before, (!has_trailer).then(|| header(content)))
            }
            _ => {
                block.encode_partial(out, durable, before.digest);
                (0, None, None)
            }
        };
        Some(PartialWrite {
            segment: Arc::clone(block.segment()),
            lsn: block.lsn(),
            written_before,
            header_before,
            offset,
            header_after,
            end: block.end(),
            predecessor: (starts_segment && written_before.is_none()).then_some(before),
        })
    }

    fn write(&self, bytes: &[u8]) -> Result<()> {
        if let Some(before) = self.predecessor {
            write_header_page(&self.segment, before)?;
        }
        let file = &*self.segment.file;
        if let Some(header) = &self.header_before {
            write_at(&self.segment, file, self.lsn, header)?;
        }
        write_at(&self.segment, file, self.lsn.plus(self.offset as u64), bytes)?;
        match &self.header_after {
            Some(header) => write_at(&self.segment, file, self.lsn, header),
            None => Ok(()),
        }
    }
}

/// The part of a block that is in the file when its flush begins, and a header that covers it.
#[derive(Debug)]
pub(super) struct WrittenPrefix {
    len: usize,
    header: [u8; BLOCK_HEADER],
}

impl WrittenPrefix {
    pub(super) fn of(block: &StagedBlock, durable: Lsn, previous: u32) -> Option<Self> {
        let content = block.written()?;
        let header = block.partial_header(content, durable, previous);
        Some(WrittenPrefix { len: unpadded_len(content), header })
    }
}

/// Writes a closed block. If a prefix is in the file already, the writes are ordered so that the
/// prefix stays valid wherever the process is killed.
#[inline(always)]
pub(super) fn write_block(
    segment: &Segment,
    file: &dyn File,
    lsn: Lsn,
    block: &[u8],
    prefix: Option<&WrittenPrefix>,
) -> Result<()> {
    match prefix {
        Some(prefix) if !is_within_a_page(segment.offset(lsn), block.len()) => {
            let header = block.split_at(BLOCK_HEADER).0;
            let rest = block.split_at(prefix.len).1;
            write_at(segment, file, lsn, &prefix.header)?;
            write_at(segment, file, lsn.plus(prefix.len as u64), rest)?;
            write_at(segment, file, lsn, header)
        }
        _ => write_at(segment, file, lsn, block),
    }
}

/// Writes a segment's header page. The log before the segment ends at `before`, and is durable.
pub(super) fn write_header_page(segment: &Segment, before: Tip) -> Result<()> {
    let header = SegmentHeader {
        id: segment.id(),
        first_lsn: segment.first_lsn(),
        salt: segment.generation.salt,
        predecessor: before.predecessor(),
        durable: before.end,
    };
    let page = header.encode(segment.generation.uuid);
    write_all_at(&*segment.file, &page, PAGE as u64).map_err(Error::at("write", &segment.path))
}

/// The length of a block with this content, without padding.
fn unpadded_len(content: Trailer) -> usize {
    BLOCK_HEADER + content.body_len as usize
}

/// Whether a write lies within one page, which makes it atomic if the process is killed.
fn is_within_a_page(at: u64, len: usize) -> bool {
    at % PAGE as u64 + len as u64 <= PAGE as u64
}

/// Writes through `file`, which is a handle of the segment's file.
#[inline]
fn write_at(segment: &Segment, file: &dyn File, lsn: Lsn, bytes: &[u8]) -> Result<()> {
    write_all_at(file, bytes, segment.offset(lsn)).map_err(Error::at("write", &segment.path))
}
