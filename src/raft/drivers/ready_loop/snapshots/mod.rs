//! A leader's snapshots, on their way out and on their way in.

pub(in crate::raft) mod incoming;
pub(super) mod install;
pub(in crate::raft) mod outgoing;
pub(in crate::raft) mod transfers;
