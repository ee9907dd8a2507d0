//! Corruption that keeps a member from applying, for the errors of requests that time out.

use seawall::raft::NodeStatus;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Corruption {
    #[error(
        "entry {0} is corrupt, and no member has an intact copy, so an operator must first take it from a backup \
         with `seawall repair --from`"
    )]
    LostEntry(u64),
    #[error("entry {0} is corrupt here, and no peer has sent a copy yet")]
    Entry(u64),
    #[error(
        "this member's snapshot is corrupt or its database is older than its log, and no peer has sent a snapshot yet"
    )]
    Snapshot,
}

impl Corruption {
    /// Whether it keeps a member that has applied this index from going on.
    pub(crate) fn is_above(self, applied: u64) -> bool {
        match self {
            Corruption::LostEntry(index) | Corruption::Entry(index) => index > applied,
            Corruption::Snapshot => true,
        }
    }

    pub(crate) fn of(node: &NodeStatus) -> Option<Corruption> {
        let lost = node.corrupt.iter().find(|entry| entry.is_lost);
        let unapplied = node.corrupt.iter().find(|entry| entry.index > node.applied);
        lost.map(|entry| Corruption::LostEntry(entry.index))
            .or(node.awaits_snapshot.then_some(Corruption::Snapshot))
            .or(unapplied.map(|entry| Corruption::Entry(entry.index)))
    }
}
