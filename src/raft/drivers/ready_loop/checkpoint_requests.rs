//! Decides when a `ReadyLoop` asks for a checkpoint, and when it asks again.

use std::ops::Range;
use std::sync::Arc;

use ::raft::{Raft, StateRole};

use super::snapshots::outgoing::{probed_peers, waiting_for_snapshot};
use super::writer::pending_writes::size_in_log;
use crate::raft::store::entry_budget::BudgetShare;
use crate::raft::{GroupStorage, Result, SafeStorage};

/// The default number of bytes of entries between two checkpoints.
const INTERVAL: u64 = 16 << 20;

/// Bytes of entries that are read at a time in order to measure them.
const CHUNK: u64 = 1 << 20;

/// The most times that the pause before a repeated request is doubled.
const MAX_DOUBLINGS: u32 = 5;

/// 2^64 divided by the golden ratio. Its multiples spread consecutive ids evenly.
const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;

#[derive(Debug, Default)]
pub(super) struct CheckpointRequests {
    interval: u64,
    /// The size of the newest snapshot. At least as many bytes of entries pass before the next one,
    /// so that snapshots never take more writes than the log does.
    snapshot_size: u64,
    /// The index of the newest checkpoint that was saved or asked for.
    newest: u64,
    /// Bytes of the entries that were applied since then.
    bytes: u64,
    /// The part of `bytes` above `snapshot_size`. `None` if the application has set the interval.
    share: Option<BudgetShare>,
    /// The entries that the state machine applied before this start, and that `bytes` does not
    /// count yet. Otherwise a member that restarts often would never reach the interval.
    unmeasured: Range<u64>,
    /// Whether the present interval is shortened by a part that depends on the group's id. Groups
    /// that are created or changed together would otherwise take all their checkpoints together.
    is_staggered: bool,
    /// The length of a shortened interval, in 64ths of a whole one.
    sixty_fourths: u64,
    /// The index of the corrupt snapshot whose replacement was last asked for.
    replacing: Option<u64>,
    unanswered: Option<Unanswered>,
    /// Each checkpoint that the application is saving holds a clone.
    attempts: Attempt,
}

/// Shows that a checkpoint is being saved, as long as it exists.
pub(super) type Attempt = Arc<()>;

/// A request that no checkpoint has fulfilled yet.
#[derive(Debug)]
struct Unanswered {
    index: u64,
    /// Whether the application has begun a checkpoint since. If that has ended, it has failed.
    was_attempted: bool,
    repeats: u32,
    ticks_left: u64,
}

impl CheckpointRequests {
    /// The requests for a state machine that starts at `applied`.
    pub(super) fn new(storage: &GroupStorage, applied: u64) -> CheckpointRequests {
        let newest = storage.checkpoint_index();
        let first = storage.recovered().first_index.max(newest + 1);
        let sixty_fourths = 1 + (storage.id().wrapping_mul(GOLDEN_RATIO) >> 58);
        let mut requests = CheckpointRequests {
            interval: INTERVAL,
            snapshot_size: 0,
            newest,
            bytes: 0,
            share: Some(storage.shared().entry_budget().share(sixty_fourths)),
            unmeasured: first..applied + 1,
            is_staggered: newest == 0,
            sixty_fourths,
            replacing: None,
            unanswered: None,
            attempts: Attempt::default(),
        };
        // A state machine that is ahead of its snapshot is not restored from it.
        if storage.shared().providers().streams(storage.id()) {
            requests.measure_snapshot_file(storage);
        }
        requests
    }

    pub(super) fn set_interval(&mut self, bytes: u64) {
        self.interval = bytes;
        self.share = None;
    }

    /// The bytes of entries between two checkpoints.
    pub(super) fn interval(&self) -> u64 {
        self.interval.max(self.snapshot_size)
    }

    /// Counts bytes of applied entries.
    pub(super) fn count(&mut self, bytes: u64) {
        self.bytes += bytes;
        self.update_share();
    }

    fn update_share(&mut self) {
        if let Some(share) = &mut self.share {
            share.set(self.bytes.saturating_sub(self.snapshot_size));
        }
    }

    /// Whether the log's groups have applied so much that this one must end its interval early.
    #[inline]
    pub(super) fn is_over_budget(&self) -> bool {
        self.share.as_ref().is_some_and(BudgetShare::is_exceeded)
    }

    /// Whether a request may have to be repeated after some ticks.
    pub(super) fn is_unanswered(&self) -> bool {
        self.unanswered.is_some()
    }

    pub(super) fn advance(&mut self, ticks: u64) {
        if let Some(request) = &mut self.unanswered {
            request.ticks_left = request.ticks_left.saturating_sub(ticks);
        }
    }

    /// Records that the application begins a checkpoint, which lasts until the result is dropped.
    pub(super) fn begin_attempt(&mut self, index: u64) -> Attempt {
        if let Some(request) = &mut self.unanswered {
            request.was_attempted |= index >= request.index;
        }
        Arc::clone(&self.attempts)
    }

    /// Records a checkpoint that was asked for, saved or received.
    pub(super) fn note_checkpoint(&mut self, index: u64) {
        if index > self.newest {
            self.newest = index;
            self.bytes = 0;
            self.update_share();
            self.unmeasured = 0..0;
            self.is_staggered = false;
        }
    }

    pub(super) fn note_snapshot_size(&mut self, bytes: usize) {
        self.snapshot_size = bytes as u64;
    }

    /// Takes the size of a snapshot whose data has not passed through the loop from its file.
    pub(super) fn measure_snapshot_file(&mut self, storage: &GroupStorage) {
        // The size only delays the next checkpoint. An unreadable file need not fail the loop,
        // because that checkpoint replaces it.
        if let Ok(Some(source)) = storage.open_snapshot() {
            self.snapshot_size = source.len();
        }
    }

    /// Records that a checkpoint at `index` is asked for.
    pub(super) fn note_request(&mut self, raft: &Raft<SafeStorage>, index: u64) {
        self.note_checkpoint(index);
        let repeats = self.unanswered.as_ref().map_or(0, |earlier| earlier.repeats + 1);
        let ticks_left = (raft.election_timeout() as u64).saturating_mul(1 << repeats.min(MAX_DOUBLINGS));
        self.unanswered = Some(Unanswered { index, was_attempted: false, repeats, ticks_left });
    }

    /// Whether any reason for [`CheckpointRequests::take_due`] may hold. Usually none does.
    #[inline]
    pub(super) fn may_be_due(&self, raft: &Raft<SafeStorage>, members_index: u64) -> bool {
        self.unanswered.is_some()
            || members_index > self.newest
            || !self.unmeasured.is_empty()
            || self.bytes >= self.staggered_interval()
            || self.is_over_budget()
            || (raft.state == StateRole::Leader && probed_peers(raft).next().is_some())
    }

    /// The present interval, if the log has several groups.
    #[inline]
    fn staggered_interval(&self) -> u64 {
        if self.is_staggered { self.interval() / 64 * self.sixty_fourths } else { self.interval() }
    }

    /// Whether to ask for a checkpoint at `applied` now, which then begins a new interval. The
    /// members last changed at `members_index`. `is_installing` says that the group waits for its
    /// database.
    pub(super) fn take_due(
        &mut self,
        raft: &Raft<SafeStorage>,
        applied: u64,
        members_index: u64,
        is_installing: bool,
    ) -> Result<bool> {
        // During a replay, the members as of `applied` may be older than the stored ones.
        if applied < members_index {
            return Ok(false);
        }
        // A new member discards a snapshot that does not list it.
        let have_members_changed = members_index > self.newest;
        let is_awaited = waiting_for_snapshot(raft).next().is_some();
        let is_due = self.must_repeat(raft, is_installing, is_awaited)
            || (is_awaited && self.must_replace_snapshot(raft))
            || (applied > self.newest
                && (have_members_changed
                    || (is_awaited && self.is_requested(raft, applied))
                    || self.has_grown(raft.store().group())?));
        if is_due {
            self.note_checkpoint(applied);
            self.is_staggered |= have_members_changed;
        }
        Ok(is_due)
    }

    /// Whether the last request was in vain. An application that is merely slow must not get ever
    /// more requests, so silence counts only while a member waits.
    fn must_repeat(&mut self, raft: &Raft<SafeStorage>, is_installing: bool, is_awaited: bool) -> bool {
        let Some(request) = &self.unanswered else { return false };
        let storage = raft.store().group();
        if storage.checkpoint_index() >= request.index
            && storage.corrupt_snapshot().is_none()
            && !is_installing
        {
            self.unanswered = None;
            return false;
        }
        if request.ticks_left > 0 || Arc::strong_count(&self.attempts) > 1 {
            return false;
        }
        request.was_attempted || is_installing || is_awaited
    }

    /// Whether a member has requested a snapshot that only a new checkpoint can provide.
    fn is_requested(&self, raft: &Raft<SafeStorage>, applied: u64) -> bool {
        let unsaved = self.newest + 1..=applied;
        waiting_for_snapshot(raft).any(|(_, peer)| unsaved.contains(&peer.pending_request_snapshot))
    }

    fn has_grown(&mut self, storage: &GroupStorage) -> Result<bool> {
        let interval = self.interval();
        while !self.unmeasured.is_empty() && self.bytes < interval {
            // The application may have compacted the log by itself.
            self.unmeasured.start = self.unmeasured.start.max(storage.read()?.first_index());
            let entries = storage.collect(self.unmeasured.clone(), Some(CHUNK))?;
            self.unmeasured.start = entries.last().map_or(self.unmeasured.end, |last| last.index + 1);
            self.bytes += entries.iter().map(size_in_log).sum::<u64>();
        }
        self.update_share();
        let is_early = self.bytes >= self.staggered_interval();
        Ok(self.bytes >= interval || self.is_over_budget() || (is_early && storage.shared().drives_many()))
    }

    /// Whether the snapshot for which a member waits is corrupt. Answers `true` once for each.
    fn must_replace_snapshot(&mut self, raft: &Raft<SafeStorage>) -> bool {
        let corrupt = raft.store().group().corrupt_snapshot().map(|(index, _)| index);
        let is_new = corrupt.is_some() && corrupt != self.replacing;
        self.replacing = corrupt;
        is_new
    }
}
