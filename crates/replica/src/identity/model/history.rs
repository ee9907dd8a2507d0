//! A record of all elections and commits, which outlives the directories that held them.

use super::raft_replica::{LogEntry, MemberSet};

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct History {
    /// One bit for each term that has had a leader.
    led_terms: u32,
    committed: Vec<LogEntry>,
    pub(super) has_two_leaders_in_a_term: bool,
    pub(super) has_replaced_a_committed_entry: bool,
    /// The members whose removal a replica has applied.
    removed: MemberSet,
    pub(super) has_ended_without_removal: bool,
    pub(super) has_skipped_a_change: bool,
}

impl History {
    pub(super) fn record_election(&mut self, term: u8) {
        self.has_two_leaders_in_a_term |= self.led_terms & (1 << term) != 0;
        self.led_terms |= 1 << term;
    }

    /// Takes all entries that one replica holds to be committed.
    pub(super) fn record_commit(&mut self, entries: &[LogEntry]) {
        let committed = &mut self.committed;
        if entries.starts_with(committed) {
            committed.extend_from_slice(&entries[committed.len()..]);
        } else if !committed.starts_with(entries) {
            self.has_replaced_a_committed_entry = true;
        }
    }

    pub(super) fn record_removal(&mut self, member: u64) {
        self.removed = self.removed.with(member);
    }

    pub(super) fn record_end(&mut self, member: u64) {
        self.has_ended_without_removal |= !self.removed.contains(member);
    }
}
