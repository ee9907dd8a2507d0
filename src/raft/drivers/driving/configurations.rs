//! The configurations of a group that a snapshot may still need.

use std::collections::VecDeque;

use ::raft::eraftpb::ConfState;

/// The history of configurations by index.
///
/// A snapshot must carry the configuration as of its index, not the present one.
#[derive(Debug)]
pub(in crate::raft) struct Configurations {
    /// Sorted by index; never empty.
    history: VecDeque<(u64, ConfState)>,
    /// The last index in `history`, which a driver asks for at every call.
    newest: u64,
    /// The index of the newest configuration that was written to the log.
    stored: u64,
}

impl Configurations {
    pub(in crate::raft) fn new(index: u64, state: ConfState) -> Self {
        Configurations { history: VecDeque::from([(index, state)]), newest: index, stored: index }
    }

    pub(in crate::raft) fn push(&mut self, index: u64, state: ConfState) {
        debug_assert!(index >= self.newest_index());
        self.history.push_back((index, state));
        self.newest = index;
    }

    /// Resets the history to a snapshot's configuration, which is already stored.
    pub(in crate::raft) fn restart(&mut self, index: u64, state: ConfState) {
        *self = Self::new(index, state);
    }

    /// The lowest index for which the configuration is known.
    pub(in crate::raft) fn known_from(&self) -> u64 {
        self.history.front().map_or(0, |(index, _)| *index)
    }

    pub(in crate::raft) fn newest_index(&self) -> u64 {
        self.newest
    }

    /// Whether the newest configuration was written to the log.
    pub(in crate::raft) fn is_stored(&self) -> bool {
        self.newest <= self.stored
    }

    /// Each configuration with the index from which it holds, oldest first.
    pub(in crate::raft) fn iter(&self) -> impl DoubleEndedIterator<Item = (u64, &ConfState)> {
        self.history.iter().map(|(index, state)| (*index, state))
    }

    /// The configuration as of `index`.
    pub(in crate::raft) fn at(&self, index: u64) -> Option<&ConfState> {
        self.history.iter().rev().find(|(from, _)| *from <= index).map(|(_, state)| state)
    }

    /// The newest configuration, if it has not been written to the log yet.
    pub(in crate::raft) fn unstored(&self) -> Option<(u64, &ConfState)> {
        self.history.back().filter(|(index, _)| *index > self.stored).map(|(index, state)| (*index, state))
    }

    pub(in crate::raft) fn set_stored(&mut self, index: u64) {
        self.stored = self.stored.max(index);
    }

    pub(in crate::raft) fn shrink_to_fit(&mut self) {
        self.history.shrink_to_fit();
    }

    /// Drops the configurations that are only needed for indexes below `index`.
    pub(in crate::raft) fn forget_below(&mut self, index: u64) {
        while self.history.get(1).is_some_and(|(from, _)| *from <= index) {
            self.history.pop_front();
        }
    }
}
