//! Decides when a `ReadyLoop` asks for a checkpoint, and how far a checkpoint compacts the log.

use std::ops::Range;

use ::raft::eraftpb::Entry;
use ::raft::{Progress, ProgressState, Raft, StateRole};

use crate::raft::driving::pending_writes::size_in_log;
use crate::raft::{GroupStorage, Result, SafeStorage, SnapshotPolicy};

/// The default number of bytes of entries between two checkpoints.
const INTERVAL: u64 = 16 << 20;

/// For a member that catches up from a snapshot, a leader keeps the entries of at most this many
/// intervals: 1 GiB by default.
const HELD_INTERVALS: u64 = 64;

/// Bytes of entries that are read at a time in order to measure them.
const CHUNK: u64 = 1 << 20;

#[derive(Debug)]
pub(super) struct CheckpointPolicy {
    interval: u64,
    /// The size of the newest snapshot. At least as many bytes of entries pass before the next one,
    /// so that snapshots never take more writes than the log does.
    snapshot_size: u64,
    /// The index of the newest checkpoint that was saved or asked for.
    newest: u64,
    /// Bytes of the entries that were applied since then.
    bytes: u64,
    /// The entries that the state machine applied before this start, and that `bytes` does not
    /// count yet. Otherwise a member that restarts often would never reach the interval.
    unmeasured: Range<u64>,
    catching_up: Vec<CatchUp>,
    /// The index to which the newest checkpoint would have compacted without `catching_up`.
    deferred: Option<u64>,
    /// The index of the corrupt snapshot whose replacement was last asked for.
    replacing: Option<u64>,
}

/// A member that was sent a snapshot, or for which one is being made, and that has not caught up
/// since.
#[derive(Debug)]
struct CatchUp {
    peer: u64,
    /// The index of the first snapshot that was sent. It may still arrive after a second one was.
    first_snapshot: Option<u64>,
    /// Bytes of the entries that were applied since then.
    bytes: u64,
}

/// The entry after which a leader continues to replicate to this peer.
fn position(peer: &Progress) -> u64 {
    match peer.state {
        ProgressState::Snapshot => peer.pending_snapshot,
        ProgressState::Probe => peer.next_idx.saturating_sub(1),
        ProgressState::Replicate => peer.matched,
    }
}

/// The peers that answer a leader, and for which raft has not got the snapshot that they need.
fn waiting_for_snapshot(raft: &Raft<SafeStorage>) -> impl Iterator<Item = (&u64, &Progress)> {
    raft.prs().iter().filter(|(_, peer)| {
        raft.state == StateRole::Leader
            && peer.state == ProgressState::Probe
            && peer.recent_active
            && !peer.is_paused()
            && (peer.pending_request_snapshot != 0 || peer.next_idx < raft.raft_log.first_index())
    })
}

/// The index of the group's newest checkpoint; 0 without one.
fn saved_index(storage: &GroupStorage) -> u64 {
    let recovered = storage.recovered();
    recovered.snapshot.or(recovered.durably_applied).map_or(0, |(index, _)| index)
}

impl CheckpointPolicy {
    /// The policy for a state machine that starts at `applied`.
    pub(super) fn new(storage: &GroupStorage, applied: u64) -> CheckpointPolicy {
        let newest = saved_index(storage);
        let first = storage.recovered().first_index.max(newest + 1);
        let mut policy = CheckpointPolicy {
            interval: INTERVAL,
            snapshot_size: 0,
            newest,
            bytes: 0,
            unmeasured: first..applied + 1,
            catching_up: Vec::new(),
            deferred: None,
            replacing: None,
        };
        // A state machine that is ahead of its snapshot is not restored from it.
        if storage.shared().providers().streams(storage.id()) {
            policy.measure_snapshot_file(storage);
        }
        policy
    }

    pub(super) fn set_interval(&mut self, bytes: u64) {
        self.interval = bytes;
    }

    pub(super) fn count(&mut self, applied: &[Entry]) {
        let bytes: u64 = applied.iter().map(size_in_log).sum();
        self.bytes += bytes;
        self.catching_up.iter_mut().for_each(|member| member.bytes += bytes);
    }

    pub(super) fn note_snapshot_sent(&mut self, raft: &Raft<SafeStorage>, peer: u64, index: u64) {
        let first_index = raft.raft_log.first_index();
        let is_usable =
            |member: &CatchUp| member.first_snapshot.is_some_and(|earlier| earlier + 1 >= first_index);
        self.catching_up.retain(|member| member.peer != peer || is_usable(member));
        if self.catching_up.iter().all(|member| member.peer != peer) {
            self.catching_up.push(CatchUp { peer, first_snapshot: Some(index), bytes: 0 });
        }
    }

    /// The last entry that a checkpoint at `index` may compact: at most `keep` entries before it.
    ///
    /// A leader also keeps the entries that a peer needs next: since the previous checkpoint for
    /// any peer, and for much longer after a snapshot, which would otherwise be out of date when it
    /// arrives. Both are bounded, so a dead peer cannot fill the disk.
    pub(super) fn compaction_point(&mut self, raft: &Raft<SafeStorage>, index: u64, keep: u64) -> u64 {
        let wanted = index.saturating_sub(keep);
        self.deferred = None;
        if raft.state != StateRole::Leader {
            self.catching_up.clear();
            return wanted;
        }
        // A snapshot that is being made on demand is useless if the log is compacted beyond it.
        let is_on_demand = raft.store().group().snapshot_policy() == SnapshotPolicy::OnDemand;
        let waiting: Vec<u64> =
            waiting_for_snapshot(raft).filter(|_| is_on_demand).map(|(id, _)| *id).collect();
        for &peer in &waiting {
            if self.catching_up.iter().all(|member| member.peer != peer) {
                self.catching_up.push(CatchUp { peer, first_snapshot: None, bytes: 0 });
            }
        }
        let previous = saved_index(raft.store().group());
        let compacted = raft.raft_log.first_index() - 1;
        self.forget_caught_up(raft, previous);
        if !self.catching_up.is_empty() {
            self.deferred = Some(wanted);
        }
        let held = raft.prs().iter().filter_map(|(id, peer)| {
            let Some(member) = self.catching_up.iter().find(|member| member.peer == *id) else {
                return Some(position(peer)).filter(|position| *position >= previous);
            };
            if waiting.contains(id) {
                return Some(compacted);
            }
            let in_transit = member.first_snapshot.filter(|_| peer.state == ProgressState::Snapshot);
            in_transit.into_iter().chain([position(peer)]).filter(|position| *position >= compacted).min()
        });
        held.fold(wanted, u64::min)
    }

    /// Stops holding entries for the members that have reached the checkpoint at `checkpoint`, have
    /// left the group, or have exceeded the limit.
    fn forget_caught_up(&mut self, raft: &Raft<SafeStorage>, checkpoint: u64) {
        let limit = self.interval.max(self.snapshot_size).saturating_mul(HELD_INTERVALS);
        let is_behind = |peer: &Progress| peer.state != ProgressState::Replicate || peer.matched < checkpoint;
        self.catching_up
            .retain(|member| member.bytes <= limit && raft.prs().get(member.peer).is_some_and(is_behind));
    }

    /// The last entry to compact now, if the newest checkpoint kept entries for members that no
    /// longer need them. An idle group would otherwise keep them until its next checkpoint.
    pub(super) fn take_deferred(&mut self, raft: &Raft<SafeStorage>) -> Option<u64> {
        let deferred = self.deferred?;
        let saved = saved_index(raft.store().group());
        if raft.state != StateRole::Leader {
            self.catching_up.clear();
        }
        self.forget_caught_up(raft, saved);
        if !self.catching_up.is_empty() {
            return None;
        }
        self.deferred = None;
        // The checkpoint may have failed.
        Some(deferred.min(saved))
    }

    /// Records a checkpoint that was asked for, saved or received.
    pub(super) fn note_checkpoint(&mut self, index: u64) {
        if index > self.newest {
            self.newest = index;
            self.bytes = 0;
            self.unmeasured = 0..0;
        }
    }

    pub(super) fn note_snapshot_size(&mut self, bytes: usize) {
        self.snapshot_size = bytes as u64;
    }

    /// Takes the size of a snapshot whose data has not passed through the loop from its file.
    pub(super) fn measure_snapshot_file(&mut self, storage: &GroupStorage) {
        // The size only delays the next checkpoint. An unreadable file need not fail the loop,
        // because that checkpoint replaces it.
        if let Ok(Some(source)) = storage.snapshot_source() {
            self.snapshot_size = source.len();
        }
    }

    /// Whether to ask for a checkpoint at `applied`. The members last changed at `members_index`.
    pub(super) fn is_due(
        &mut self,
        raft: &Raft<SafeStorage>,
        applied: u64,
        members_index: u64,
    ) -> Result<bool> {
        // During a replay, the members as of `applied` may be older than the stored ones.
        if applied < members_index {
            return Ok(false);
        }
        if self.must_replace_snapshot(raft) {
            return Ok(true);
        }
        if applied <= self.newest {
            return Ok(false);
        }
        // A new member discards a snapshot that does not list it.
        let have_members_changed = members_index > self.newest;
        let is_requested = waiting_for_snapshot(raft)
            .any(|(_, peer)| (self.newest + 1..=applied).contains(&peer.pending_request_snapshot));
        Ok(have_members_changed || is_requested || self.has_grown(raft.store().group())?)
    }

    fn has_grown(&mut self, storage: &GroupStorage) -> Result<bool> {
        let limit = self.interval.max(self.snapshot_size);
        while !self.unmeasured.is_empty() && self.bytes < limit {
            // The application may have compacted the log by itself.
            self.unmeasured.start = self.unmeasured.start.max(storage.read()?.first_index());
            let entries = storage.collect(self.unmeasured.clone(), Some(CHUNK))?;
            self.unmeasured.start = entries.last().map_or(self.unmeasured.end, |last| last.index + 1);
            self.count(&entries);
        }
        Ok(self.bytes >= limit)
    }

    /// Whether a member waits for a snapshot that is corrupt. Answers `true` once for each.
    fn must_replace_snapshot(&mut self, raft: &Raft<SafeStorage>) -> bool {
        if waiting_for_snapshot(raft).next().is_none() {
            return false;
        }
        let corrupt = raft.store().group().corrupt_snapshot().map(|(index, _)| index);
        std::mem::replace(&mut self.replacing, corrupt) != corrupt && corrupt.is_some()
    }
}
