//! A member's part in the founding of its group: see [`init`](crate::init).

use seawall::raft::raft::CAMPAIGN_TRANSFER;
use seawall::raft::raft::eraftpb::Message;
use seawall::raft::{Node, OutgoingSnapshot};

use crate::identity::{FIRST_ENTRIES, Identity, RaftFacts};
use crate::wire::metadata::Metadata;

/// Marks a vote request as that of a leadership transfer, if its sender has reserved this empty
/// replica, and its founding is tentative. Raft then considers the request although it has recently
/// heard from a leader.
///
/// A takeover needs this. The first coordinator may be unable to send its snapshot, and its
/// heartbeats would renew the leader lease for as long as its disk hangs. Linearizable reads are
/// not affected, because each one asks a quorum (Raft's `ReadOnlyOption::Safe`).
pub(super) fn waive_lease_for_coordinator(request: &mut Message, identity: &Identity, facts: RaftFacts) {
    // Later the lease must hold, because the coordinator may run on an old image of its disk.
    let is_tentative = request.commit <= FIRST_ENTRIES;
    if is_tentative && identity.is_reserved_by(request.from, facts) {
        request.context = CAMPAIGN_TRANSFER.into();
    }
}

/// The message that announces a snapshot. A stream's message names the start of the sender's log,
/// and its receiver cannot lead before the later entries have arrived. A first snapshot therefore
/// names the index of its state, so that the group does not depend on this host. That differs only
/// if Raft has taken the snapshot after its save, and before the log's compaction.
pub(super) fn snapshot_message(snapshot: &OutgoingSnapshot, is_tentative: bool) -> Box<Message> {
    let mut message = Box::new(snapshot.message().clone());
    if is_tentative && message.commit == FIRST_ENTRIES {
        // The first entries have one term, and no messages.
        message.mut_snapshot().mut_metadata().index = FIRST_ENTRIES;
    }
    message
}

/// Whether this replica has written its group's first entries, which no other has yet.
pub(super) fn has_just_founded(node: &Node, metadata: &Metadata) -> bool {
    let registry = metadata.registry.as_ref();
    node.last_index() == FIRST_ENTRIES && registry.is_some_and(|it| it.index() == FIRST_ENTRIES)
}
