//! The service that the simulated hosts run, written as the guide says.

mod boot;
mod causes;
pub mod clients;
mod handle;
pub mod hooks;
mod journal;
mod partitions;
mod process;
mod replicas;

pub use self::boot::{Boot, OnMissingGroup, SkippedCommand};
pub use self::handle::{Cause, Ending, Handle};
pub use self::journal::{COMMAND_MARKER, CommandKind, INJECTED, command_in, stored_position};
pub use self::process::Process;
