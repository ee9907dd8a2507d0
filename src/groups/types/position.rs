//! `Position`: the index and term of an entry.

/// An entry's position in its group: its index, and the term of the leader that created it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// The index.
    pub index: u64,
    /// The term; always 0 in a protocol that has none.
    pub term: u64,
}
