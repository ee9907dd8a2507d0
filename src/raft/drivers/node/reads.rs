//! Linearizable reads (ReadIndex).
//!
//! Raft silently drops a request if its messages are lost or the node is removed, so each request
//! has a deadline.

use std::collections::VecDeque;
use std::fmt;
use std::time::{Duration, Instant};

use super::proposal::{EntryContext, deadline_after};

/// Identifies a request of [`Node::read_index`](super::Node::read_index) until its answer is
/// returned.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct ReadId(pub(super) EntryContext);

/// Why a request of [`Node::read_index`](super::Node::read_index) has no answer.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The deadline passed.
    #[error(
        "group {group}: no leader has confirmed the read within its deadline: ask again, perhaps at another node"
    )]
    TimedOut {
        /// The group.
        group: u64,
    },
    /// This node is no longer a member of the group.
    #[error("group {group}: this node was removed from the group: ask a member")]
    Removed {
        /// The group.
        group: u64,
    },
}

/// Prints the message rather than the fields, like [`crate::Error`].
impl fmt::Debug for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The pending read requests, oldest first.
#[derive(Debug, Default)]
pub(super) struct Reads {
    open: VecDeque<(EntryContext, Instant)>,
}

impl Reads {
    pub(super) fn shrink_to_fit(&mut self) {
        self.open.shrink_to_fit();
    }

    pub(super) fn asked(&mut self, context: EntryContext, timeout: Duration) {
        self.open.push_back((context, deadline_after(timeout)));
    }

    /// Removes a request whose answer has arrived. Returns whether it was still pending.
    pub(super) fn answered(&mut self, context: EntryContext) -> bool {
        let before = self.open.len();
        self.open.retain(|(open, _)| *open != context);
        self.open.len() < before
    }

    pub(super) fn expire(&mut self, group: u64, failed: &mut Vec<(ReadId, ReadError)>) {
        if !self.open.is_empty() {
            let now = Instant::now();
            self.open.retain(|(context, deadline)| {
                failed
                    .extend((*deadline <= now).then_some((ReadId(*context), ReadError::TimedOut { group })));
                *deadline > now
            });
        }
    }

    pub(super) fn removed(&mut self, group: u64, failed: &mut Vec<(ReadId, ReadError)>) {
        failed
            .extend(self.open.drain(..).map(|(context, _)| (ReadId(context), ReadError::Removed { group })));
    }
}
