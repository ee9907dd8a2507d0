//! Tracks committed entries until the state machine has applied them, and the configuration
//! history.
//!
//! ```text
//!             handed out as Apply           Node::report_applied
//! committed ─────────────────────> state machine ──────────> applied ──> stored with a later batch
//!                               (caller's thread)     │
//!                                                     └── configuration changes take effect in
//!                                                         raft; the next batch has the ConfState
//! ```

use std::collections::VecDeque;

use ::raft::eraftpb::{ConfState, Entry, EntryType};

use super::Node;
use super::error::{NodeError, NodeResult};
use super::snapshot::incoming::IncomingSnapshot;
use crate::raft::SnapshotPolicy;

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

/// The history of configurations by index.
///
/// A snapshot must carry the configuration as of its index, not the present one.
#[derive(Debug)]
pub(super) struct Configurations {
    /// Sorted by index; never empty.
    history: VecDeque<(u64, ConfState)>,
    /// The index of the newest configuration that was written to the log.
    stored: u64,
}

impl Configurations {
    pub(super) fn new(index: u64, state: ConfState) -> Self {
        Configurations { history: VecDeque::from([(index, state)]), stored: index }
    }

    pub(super) fn push(&mut self, index: u64, state: ConfState) {
        self.history.push_back((index, state));
    }

    /// Resets the history to a snapshot's configuration, which is already stored.
    pub(super) fn restart(&mut self, index: u64, state: ConfState) {
        *self = Self::new(index, state);
    }

    /// The lowest index for which the configuration is known.
    pub(super) fn known_from(&self) -> u64 {
        self.history.front().map_or(0, |(index, _)| *index)
    }

    pub(super) fn newest_index(&self) -> u64 {
        self.history.back().map_or(0, |(index, _)| *index)
    }

    /// The configuration as of `index`.
    pub(super) fn at(&self, index: u64) -> Option<&ConfState> {
        self.history.iter().rev().find(|(from, _)| *from <= index).map(|(_, state)| state)
    }

    /// The lowest known index from which all configurations list this member.
    pub(super) fn member_since(&self, member: u64) -> Option<u64> {
        let lists_member = |state: &ConfState| {
            let lists = [state.get_voters(), state.get_learners(), state.get_voters_outgoing()];
            lists.iter().any(|ids| ids.contains(&member))
        };
        let with_member = self.history.iter().rev().take_while(|(_, state)| lists_member(state));
        with_member.last().map(|(index, _)| *index)
    }

    /// The newest configuration, if it has not been written to the log yet.
    pub(super) fn unstored(&self) -> Option<(u64, &ConfState)> {
        self.history.back().filter(|(index, _)| *index > self.stored).map(|(index, state)| (*index, state))
    }

    pub(super) fn set_stored(&mut self, index: u64) {
        self.stored = self.stored.max(index);
    }

    /// Drops the configurations that are only needed for indexes below `index`.
    pub(super) fn forget_below(&mut self, index: u64) {
        while self.history.get(1).is_some_and(|(from, _)| *from <= index) {
            self.history.pop_front();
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
        let log = &self.raft.raft_log;
        // After a snapshot, raft's applied index may already be higher. A snapshot itself is
        // reported to raft only once it is durable in the log.
        if index > log.applied && index <= log.committed.min(log.persisted) {
            self.with_raft(|raft| raft.advance_apply_to(index))?;
        }
        self.proposals.applied(index);
        Ok(())
    }
}
