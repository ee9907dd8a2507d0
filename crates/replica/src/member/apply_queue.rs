//! The committed entries that a member has handed to its applier.

use std::collections::VecDeque;
use std::sync::Arc;

use seawall::groups::Position;
use seawall::raft::Apply;
use seawall::raft::raft::eraftpb::{EntryType, SnapshotMetadata};

use crate::apply::applier::AnyApplier;
use crate::apply::view_offer::ViewOffer;
use crate::context::Context;
use crate::mailbox::Activity;
use crate::util::hooks::{self, RareBranch};

/// The memory of an entry besides its data.
const ENTRY_MEMORY: u64 = 128;

pub(super) struct ApplyQueue {
    applier: Arc<dyn AnyApplier>,
    /// The last index reported to the node as applied.
    applied: u64,
    /// The end of the last batch.
    handed_out: Position,
    /// The tick at which `applied` last rose.
    progressed_at: u64,
    /// The index of the last unapplied snapshot.
    snapshot: Option<u64>,
    /// The last snapshot that was handed out on demand, which the log installs after the database.
    installed: Option<Box<SnapshotMetadata>>,
    /// `None` unless the group has snapshots on demand.
    view_offer: Option<Arc<ViewOffer>>,
    /// The batches that the applier has not finished.
    batches: VecDeque<QueuedBatch>,
    bytes: u64,
    /// The index of the last unapplied membership change or snapshot.
    membership_change: Option<u64>,
    activity: Arc<Activity>,
}

struct QueuedBatch {
    last_index: u64,
    bytes: u64,
    /// A tick.
    arrived: u64,
}

/// Entries that the applier has applied at once, on the driver's task.
pub(super) struct AppliedInline {
    pub(super) index: u64,
    /// Whether the node may have more work after them.
    pub(super) needs_turn: bool,
}

impl ApplyQueue {
    pub(super) fn new(applier: Arc<dyn AnyApplier>, applied: Position, activity: Activity) -> ApplyQueue {
        ApplyQueue {
            installed: None,
            view_offer: applier.view_offer().cloned(),
            applier,
            applied: applied.index,
            handed_out: applied,
            progressed_at: 0,
            snapshot: None,
            batches: VecDeque::new(),
            bytes: 0,
            membership_change: None,
            activity: Arc::new(activity),
        }
    }

    pub(super) fn context(&self) -> &Context {
        self.activity.0.context()
    }

    pub(super) fn applier(&self) -> &dyn AnyApplier {
        &*self.applier
    }

    pub(super) fn applied(&self) -> u64 {
        self.applied
    }

    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.batches.shrink_to_fit();
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes > self.context().settings.limits.apply_queue_bytes
            || hooks::takes(RareBranch::FullApplyQueue)
    }

    /// The whole ticks for which the oldest batch has waited.
    pub(super) fn oldest_age(&self, now: u64) -> u64 {
        self.batches.front().map_or(0, |batch| (now - batch.arrived).saturating_sub(1))
    }

    /// The ticks for which the applier has had work, and has finished none of it.
    pub(super) fn stalled_ticks(&self, now: u64) -> u64 {
        self.batches.front().map_or(0, |batch| now - batch.arrived.max(self.progressed_at))
    }

    pub(super) fn has_snapshot(&self) -> bool {
        self.snapshot.is_some()
    }

    pub(super) fn has_snapshot_at(&self, index: u64) -> bool {
        self.snapshot == Some(index)
    }

    /// Forgets all unapplied work. The state machine is at this position.
    pub(super) fn rewind(&mut self, state: Position) {
        self.applier.rewind();
        self.handed_out = state;
        self.snapshot = None;
        self.installed = None;
        self.batches.clear();
        self.bytes = 0;
        self.membership_change = None;
    }

    pub(super) fn is_on_demand(&self) -> bool {
        self.view_offer.is_some()
    }

    /// The index of an unreported snapshot that the database has installed durably by `applied`.
    pub(super) fn durable_snapshot(&self, applied: u64) -> Option<u64> {
        self.snapshot.filter(|index| *index <= applied && self.is_on_demand())
    }

    /// The last snapshot on demand, if the database has got nothing since.
    pub(super) fn installed_snapshot(&self) -> Option<&SnapshotMetadata> {
        self.installed.as_deref().filter(|snapshot| snapshot.index == self.handed_out.index)
    }

    /// The state machine's position, if it has no work left.
    pub(super) fn resting_position(&self) -> Option<Position> {
        self.is_empty().then_some(self.handed_out)
    }

    pub(super) fn push(&mut self, work: Apply, now: u64) -> Option<AppliedInline> {
        let (last_index, term) = work.last();
        self.handed_out = Position { index: last_index, term };
        let mut bytes = 0;
        let mut change = Some(last_index);
        if let Apply::Entries(entries) = &work {
            bytes = entries.iter().map(|entry| entry.data.len() as u64 + ENTRY_MEMORY).sum();
            let last_change = entries.iter().rfind(|entry| entry.get_entry_type() != EntryType::EntryNormal);
            change = last_change.map(|entry| entry.index);
        } else {
            self.snapshot = Some(last_index);
        }
        if let Apply::Snapshot(snapshot) = &work
            && self.is_on_demand()
        {
            self.installed = Some(Box::new(snapshot.metadata().clone()));
        }
        self.membership_change = change.or(self.membership_change);
        self.batches.push_back(QueuedBatch { last_index, bytes, arrived: now });
        self.bytes += bytes;
        let index = Arc::clone(&self.applier).apply(work, &self.activity)?;
        // After a large batch, the node may have held more entries back.
        let is_large = bytes > self.context().settings.limits.apply_batch_bytes / 16;
        Some(AppliedInline { index, needs_turn: is_large || change.is_some() })
    }

    /// Records the applier's progress. Returns whether the members may have changed.
    pub(super) fn advance(&mut self, applied: u64, now: u64) -> bool {
        self.applied = applied;
        self.progressed_at = now;
        self.snapshot.take_if(|snapshot| *snapshot <= applied);
        while let Some(batch) = self.batches.front().filter(|batch| batch.last_index <= applied) {
            self.bytes -= batch.bytes;
            self.batches.pop_front();
        }
        let may_have_changed = self.membership_change.is_some();
        self.membership_change.take_if(|change| *change <= applied);
        may_have_changed
    }

    pub(super) fn save_if_due(&self) {
        Arc::clone(&self.applier).save_if_due(&self.activity);
    }

    pub(super) fn capture_view_if_wanted(&self) {
        if self.view_offer.as_ref().is_some_and(|offer| offer.is_wanted()) {
            self.save_if_due();
        }
    }

    pub(super) fn save_if_blocked(&self) {
        let disk_space = &self.context().disk_space;
        if disk_space.has_shortages() || disk_space.episode().is_some() {
            Arc::clone(&self.applier).save_if_blocked(&self.activity);
        }
    }

    pub(super) fn request_snapshot(&self, at_least: u64, is_corrupt: bool) {
        Arc::clone(&self.applier).request_snapshot(at_least, is_corrupt, &self.activity);
    }
}
