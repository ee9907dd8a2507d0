//! The rules for driving raft on a [`RaftLog`](crate::raft::RaftLog), which
//! [`Node`](crate::raft::Node) and [`ReadyLoop`](crate::raft::ReadyLoop) share. Each module asserts
//! its invariants.
//!
//! | module | rule |
//! |---|---|
//! | `input`, `refusal` | raft sees only the messages, proposals and calls that it can handle |
//! | `changes` | a leader proposes only a change of the members that will take effect |
//! | `data_loss` | some messages prove that this member has lost acknowledged data |
//! | `readys` | a Ready is advanced or given back before any other call of raft, and only durable entries are applied |
//! | `batching` | the Readys of many groups share one batch, and a refused Ready fails only its group |
//! | `group_write`, `parts` | a write that the log refuses as too large is submitted in parts |
//! | `pending_writes` | a message is held until the writes that it depends on are durable |
//! | `read_rounds` | only a heartbeat that was sent after a read's arrival can confirm that read |
//! | `install` | a database installs a snapshot before the log does |
//! | `snapshot_data` | the sender declares whether a snapshot without data is empty or streamed |
//! | `transfers` | a lost snapshot is sent again, and the entries after a snapshot are kept for its receiver |
//! | `configurations` | a snapshot carries the members as of its index |
//! | `guards` | raft is never put into a state in which it panics |

pub(super) mod batching;
pub(super) mod changes;
pub(super) mod configurations;
pub(super) mod data_loss;
pub(super) mod group_write;
pub(super) mod guards;
pub(super) mod input;
pub(in crate::raft) mod install;
mod parts;
pub(super) mod pending_writes;
pub(super) mod read_rounds;
pub(super) mod readys;
pub(super) mod refusal;
pub(super) mod snapshot_data;
pub(super) mod transfers;
