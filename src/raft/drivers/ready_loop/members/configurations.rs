//! The configurations of a group that a snapshot may still need.

use std::collections::VecDeque;

use ::raft::eraftpb::ConfState;

/// The history of configurations by index.
///
/// A snapshot must carry the configuration as of its index, not the present one.
#[derive(Debug)]
pub(super) struct Configurations {
    /// Sorted by index; never empty.
    history: VecDeque<(u64, ConfState)>,
    /// The last index in `history`, which a driver asks for at every call.
    newest: u64,
    /// The index of the newest configuration that was written to the log.
    stored: u64,
}

impl Configurations {
    pub(super) fn new(index: u64, state: ConfState) -> Self {
        Configurations { history: VecDeque::from([(index, state)]), newest: index, stored: index }
    }

    pub(super) fn push(&mut self, index: u64, state: ConfState) {
        debug_assert!(index >= self.newest_index());
        self.history.push_back((index, state));
        self.newest = index;
    }

    pub(super) fn newest_index(&self) -> u64 {
        self.newest
    }

    /// Whether the newest configuration was written to the log.
    pub(super) fn is_stored(&self) -> bool {
        self.newest <= self.stored
    }

    /// Each configuration with the index from which it holds, oldest first.
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = (u64, &ConfState)> {
        self.history.iter().map(|(index, state)| (*index, state))
    }

    /// The configuration as of `index`.
    pub(super) fn at(&self, index: u64) -> Option<&ConfState> {
        self.history.iter().rev().find(|(from, _)| *from <= index).map(|(_, state)| state)
    }

    /// The newest configuration, if it has not been written to the log yet.
    pub(super) fn unstored(&self) -> Option<(u64, &ConfState)> {
        self.history.back().filter(|(index, _)| *index > self.stored).map(|(index, state)| (*index, state))
    }

    pub(super) fn set_stored(&mut self, index: u64) {
        self.stored = self.stored.max(index);
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.history.shrink_to_fit();
    }

    /// Drops the configurations that are only needed for indexes below `index`.
    pub(super) fn forget_below(&mut self, index: u64) {
        while self.history.get(1).is_some_and(|(from, _)| *from <= index) {
            self.history.pop_front();
        }
    }
}
