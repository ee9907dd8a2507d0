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
mod request;
pub mod stream_clients;

pub use self::boot::{Boot, SkippedCommand};
pub use self::handle::{Cause, Ending, Handle};
pub use self::journal::{INJECTED, stored_position};
pub use self::process::Process;
pub use self::request::{COMMAND_MARKER, Command, CommandKind, command_in};
