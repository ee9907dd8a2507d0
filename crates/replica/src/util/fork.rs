//! The part of a Raft term that counts how often a group was taken back in time.

use seawall::raft::raft::Storage as _;
use seawall::raft::{GroupStorage, Node};

/// Terms that are further apart count as those of different forks. Two forks begin closer than this
/// in one case of 16,000 at most.
const MAX_ELECTIONS: u64 = 1 << 16;

/// A forced recovery raises the upper 32 bits of the term. Elections raise the lower ones.
pub(crate) fn fork_of(term: u64) -> u64 {
    term >> 32
}

/// The term of a log's last entry. Unlike the member's own term, a rejected vote request does not
/// raise it, so it shows which fork the entries belong to.
pub(crate) fn last_term(storage: &GroupStorage) -> Option<u64> {
    storage.term(storage.last_index().ok()?).ok()
}

/// A term that identifies the fork of a node's last entry: its own, or 0 if the group has never
/// been forked. This is asked for every frame, and most groups have no fork.
pub(crate) fn fork_term(node: &Node) -> Option<u64> {
    if fork_of(node.term()) == 0 { Some(0) } else { last_term(node.storage()) }
}

/// Whether only elections lie between two terms. Two recoveries of one history raise the upper bits
/// alike, but each draws the lower ones from a hash or at random.
pub(crate) fn are_of_one_fork(first: u64, second: u64) -> bool {
    fork_of(first) == fork_of(second) && (fork_of(first) == 0 || first.abs_diff(second) < MAX_ELECTIONS)
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct EntryId {
    pub(crate) term: u64,
    pub(crate) index: u64,
}
