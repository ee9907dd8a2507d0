//! Runs the state machines: committed entries, and the saving and loading of snapshots.

pub(crate) mod applier;
pub(crate) mod error;
pub(crate) mod log_growth;
pub(crate) mod replicated_state;
