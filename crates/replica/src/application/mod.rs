//! The traits that an application implements, and the ready-made implementations.

pub(crate) mod data;
pub(crate) mod in_memory;
pub(crate) mod snapshot_view;
pub(crate) mod state_machine;
mod undeclared;
