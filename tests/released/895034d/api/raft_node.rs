//! Type-checks the items of `seawall::raft::node`.

#[rustfmt::skip]
pub fn check() {
    names!(seawall::raft::node {
        Applied, Apply, Driven, Driving, DrivingAll, IncomingSnapshot, Membership, Node, NodeConfig,
        NodeError, NodeResult, NodeStatus, OutgoingSnapshot, Output, PeerState, PeerStatus, Proposal,
        ProposalError, ProposalId, ReadError, ReadId, Role, SnapshotReceiving, SnapshotWriter, drive_all,
        drive_all_async,
    });
}
