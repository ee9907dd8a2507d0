//! The vocabulary of the layer: values, options and errors, which depend on no log.

pub(super) mod error;
pub(super) mod field;
pub(super) mod group_tombstone;
pub(super) mod id_map;
pub(super) mod key_types;
pub(super) mod options;
pub(super) mod position;
pub(super) mod primitives;
pub(super) mod problem;
pub(super) mod raft_signature;
pub(super) mod restore_key;
pub(super) mod state;
pub(crate) mod stream_owner;
pub(crate) mod stream_tag;
