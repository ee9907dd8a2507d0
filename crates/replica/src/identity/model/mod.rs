//! An exhaustive check of the [`identity`](crate::identity) design with the model checker
//! `stateright`.
//!
//! The model runs the real [`Identity`](super::Identity), the real changes of a
//! [`ReplicaRecord`](super::ReplicaRecord) and the real
//! [`Registry`](crate::wire::registry::Registry) over an abstract Raft. It only carries out their
//! actions. A negative control carries one out wrongly.
//!
//! As in raft-rs:
//!
//! * Votes and progress are kept by member id, and a message reaches whichever replica runs at its
//!   member's address when it arrives.
//! * Changes of the members and of the registry take effect when they are applied. A leader has one
//!   pending at a time, and no replica campaigns before it has applied the committed ones.
//! * Logs are compared by index and term only.
//!
//! To keep the state space small:
//!
//! * A request and its response are one step, except for a bounded number of messages that are
//!   delayed for any time, or lost. Nothing is duplicated.
//! * An append carries the leader's whole log, and a snapshot is loaded as soon as it arrives.
//!   Heartbeats are checked as a property instead of being sent.
//! * A campaign starts only if one voter would grant its vote, as with pre-vote.
//! * Messages about registration and removal arrive at once. An announcement, and the leader's
//!   proposal that follows from it, are one step.
//! * Every timer expires before the next step, so no property rests on one.
//! * Every write is durable at once, and one process at a time runs for each member.
//!
//! The model leaves out liveness, reads, forced recovery, the messages of `init`, other clusters,
//! the roster, and block images, which only the count of starts detects.
//!
//! The larger bounds run with
//! `cargo test -p seawall-replica --lib identity::model -- --ignored --nocapture`.

mod cluster;
mod faults;
mod history;
mod host;
mod moves;
mod packet;
mod properties;
mod raft_replica;
mod scenario;
mod tests;
