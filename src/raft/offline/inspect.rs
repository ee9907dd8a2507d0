//! Reading and verifying a Raft log that is not open. [`RaftView`] reads its groups.
//! [`raft::verify`](crate::raft::verify) checks a directory, and [`verify_on`] does so with your
//! codecs or keys. None of them takes a lock or changes anything.

pub use super::verify::{verify_from, verify_on};
pub use super::view::RaftView;
