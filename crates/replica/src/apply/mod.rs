//! Runs the state machines: committed entries, and the saving and loading of snapshots.

pub(crate) mod applier;
pub(crate) mod error;
pub(crate) mod log_growth;
mod pipe;
pub(crate) mod replicated_state;
pub(crate) mod startup;
mod view_contention;
pub(crate) mod view_offer;
