//! Tracks committed entries until the state machine has applied them.
//!
//! ```text
//!             handed out as Apply           Node::report_applied
//! committed ─────────────────────> state machine ──────────> applied ──> stored with a later batch
//!                               (caller's thread)     │
//!                                                     └── configuration changes take effect in
//!                                                         raft; the next batch has the ConfState
//! ```

use std::collections::VecDeque;

use ::raft::eraftpb::{Entry, EntryType};

use super::Node;
use super::error::{NodeError, NodeResult};
use super::snapshot::incoming::IncomingSnapshot;
use crate::raft::SnapshotPolicy;
use crate::raft::drivers::driving::guards::may_advance_apply;

/// Work for the state machine. Apply it in order, then call
/// [`Node::report_applied`](super::Node::report_applied).
#[derive(Clone, Debug)]
#[must_use = "work that is not applied and reported blocks everything after it"]
pub enum Apply {
    /// Committed entries without a gap. This includes entries without a command (empty ones that
    /// raft writes itself, and configuration changes, which the node handles); [`Apply::commands`]
    /// leaves them out.
    Entries(Vec<Entry>),
    /// A snapshot that replaces the whole state machine. If the group stores its snapshots beside
    /// the log, the snapshot is already durable there. A state machine with its own durable storage
    /// must install the snapshot atomically and durably, and then call
    /// [`Node::report_durably_applied`](super::Node::report_durably_applied); the group is blocked
    /// until it does.
    Snapshot(IncomingSnapshot),
}

impl Apply {
    /// The index and term to report once the state machine has applied all of this `Apply`.
    #[must_use]
    pub fn last(&self) -> (u64, u64) {
        match self {
            Apply::Entries(entries) => entries.last().map_or((0, 0), |e| (e.index, e.term)),
            Apply::Snapshot(snapshot) => (snapshot.index(), snapshot.term()),
        }
    }

    /// The entries that carry a command, that is, data passed to
    /// [`Node::propose`](super::Node::propose). Use [`ProposalId::of`](super::ProposalId::of) to
    /// match an entry to its proposal and reply to the client.
    pub fn commands(&self) -> impl Iterator<Item = &Entry> {
        let entries = match self {
            Apply::Entries(entries) => entries.as_slice(),
            Apply::Snapshot(_) => &[],
        };
        entries.iter().filter(|e| {
            // Entries that raft appends itself have neither data nor context.
            e.get_entry_type() == EntryType::EntryNormal && !(e.data.is_empty() && e.context.is_empty())
        })
    }
}

/// Work that was handed to the state machine and is not yet reported as applied.
#[derive(Debug)]
pub(super) struct Applying {
    /// The last index reported as applied.
    pub(super) applied: u64,
    /// The last index handed to the state machine.
    pub(super) handed_out: u64,
    /// The last index reported as durably applied. `None` under `SnapshotPolicy::Kept`.
    pub(super) durable: Option<u64>,
    outstanding: VecDeque<Outstanding>,
    unapplied_bytes: u64,
    /// The configuration changes among the outstanding entries.
    changes: VecDeque<Entry>,
}

/// The last index and the size of an [`Apply`] that was handed out and is not applied yet.
#[derive(Debug)]
struct Outstanding {
    last: u64,
    bytes: u64,
}

impl Applying {
    pub(super) fn new(applied: u64, policy: SnapshotPolicy) -> Self {
        Applying {
            applied,
            handed_out: applied,
            durable: (policy == SnapshotPolicy::OnDemand).then_some(applied),
            outstanding: VecDeque::new(),
            unapplied_bytes: 0,
            changes: VecDeque::new(),
        }
    }

    pub(super) fn hand_out(&mut self, apply: &Apply) {
        let (last, _) = apply.last();
        let bytes = match apply {
            Apply::Entries(entries) => {
                let changes = entries.iter().filter(|e| e.get_entry_type() != EntryType::EntryNormal);
                self.changes.extend(changes.cloned());
                entries.iter().map(|e| e.data.len() as u64).sum()
            }
            Apply::Snapshot(snapshot) => snapshot.in_memory(),
        };
        self.handed_out = self.handed_out.max(last);
        self.unapplied_bytes += bytes;
        self.outstanding.push_back(Outstanding { last, bytes });
    }

    /// Counts the entries up to `index` as applied, because the state machine had them at startup.
    pub(super) fn skip_to(&mut self, index: u64) {
        self.handed_out = index;
        self.durable = self.durable.map(|durable| durable.max(index));
        self.report(index);
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.outstanding.shrink_to_fit();
        self.changes.shrink_to_fit();
    }

    pub(super) fn unapplied_bytes(&self) -> u64 {
        self.unapplied_bytes
    }

    /// Removes and returns the oldest unapplied configuration change, if it is at or below `index`.
    pub(super) fn next_change(&mut self, index: u64) -> Option<Entry> {
        if self.changes.front()?.index <= index { self.changes.pop_front() } else { None }
    }

    pub(super) fn report(&mut self, index: u64) {
        self.applied = index;
        while let Some(done) = self.outstanding.front().filter(|oldest| oldest.last <= index) {
            self.unapplied_bytes = self.unapplied_bytes.saturating_sub(done.bytes);
            self.outstanding.pop_front();
        }
    }
}

impl Node {
    /// Reports that the state machine has applied everything up to `index`. Proposals up to there
    /// complete, and configuration changes among the entries take effect.
    ///
    /// # Errors
    /// [`NodeError::AppliedOutOfOrder`] for an index below the last report or beyond what was
    /// handed out.
    pub fn report_applied(&mut self, index: u64) -> NodeResult<()> {
        self.alive()?;
        let Applying { applied, handed_out, .. } = self.applying;
        if index > handed_out && index <= self.healing.already_applied {
            return Ok(());
        }
        if index < applied || index > handed_out {
            return Err(NodeError::AppliedOutOfOrder { group: self.group, index, applied, handed_out });
        }
        while let Some(entry) = self.applying.next_change(index) {
            self.change_configuration(&entry)?;
        }
        self.applying.report(index);
        if may_advance_apply(&self.raft, index) {
            self.with_raft(|raft| raft.advance_apply_to(index))?;
        }
        self.proposals.applied(index);
        Ok(())
    }
}
