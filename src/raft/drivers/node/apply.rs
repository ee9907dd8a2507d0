//! The work that a node hands to its state machine.

use std::collections::VecDeque;

use ::raft::eraftpb::Entry;

use super::snapshot::incoming::IncomingSnapshot;
use crate::raft::drivers::ready_loop::work::commands_among;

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
        match self {
            Apply::Entries(entries) => commands_among(entries),
            Apply::Snapshot(_) => commands_among(&[]),
        }
    }
}

/// The work that was handed to the state machine, and is not yet reported as applied.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    outstanding: VecDeque<Outstanding>,
    pub(super) bytes: u64,
}

/// The last index and the size of an [`Apply`].
#[derive(Debug)]
struct Outstanding {
    last: u64,
    bytes: u64,
}

impl Backlog {
    pub(super) fn push(&mut self, apply: &Apply) {
        let bytes = match apply {
            Apply::Entries(entries) => {
                entries.iter().map(|e| (size_of::<Entry>() + e.data.len() + e.context.len()) as u64).sum()
            }
            Apply::Snapshot(snapshot) => snapshot.in_memory(),
        };
        self.bytes += bytes;
        self.outstanding.push_back(Outstanding { last: apply.last().0, bytes });
    }

    pub(super) fn report(&mut self, index: u64) {
        while let Some(done) = self.outstanding.front().filter(|oldest| oldest.last <= index) {
            self.bytes -= done.bytes;
            self.outstanding.pop_front();
        }
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.outstanding.shrink_to_fit();
    }
}
