//! The service that the simulated hosts run, written as the guide says.

mod boot;
pub mod clients;
mod handle;
mod journal;
mod partitions;
mod process;
mod replicas;

pub use self::boot::{Boot, OnMissingGroup, SkippedCommand};
pub use self::handle::{Cause, Handle};
pub use self::journal::{COMMAND_MARKER, CommandKind, INJECTED, stored_position};
pub use self::process::Process;
