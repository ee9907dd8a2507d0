//! `seawall archive`: what `seawall-archive` has saved of a log.

mod place;
mod replicas;
pub(crate) mod restore;
mod status;
mod verify;

use std::path::PathBuf;

use crate::exit::Health;
use crate::failure::Failure;

#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// Show which log it is of, since when, up to when, and how large it is
    Status {
        /// The directory of the archive
        archive: PathBuf,
    },
    /// Read everything in it, compare it with its checksums, and say what can be restored
    ///
    /// Exit status: 0 every moment can be restored; 1 it is damaged; 2 it could not be read.
    Verify {
        /// The directory of the archive
        archive: PathBuf,
    },
    /// Make a log again, as it was at any second
    ///
    /// All groups and streams come back as they were together. Each byte is compared with its checksum. An interrupted command is
    /// repeated with the same arguments.
    ///
    /// Exit status: 0 the log is restored; 1 the archive is damaged; 2 the command could not be carried out.
    Restore(restore::Args),
}

pub(crate) fn run(command: &Command, as_json: bool) -> Result<Health, Failure> {
    match command {
        Command::Status { archive } => status::run(archive, as_json),
        Command::Verify { archive } => verify::run(archive, as_json),
        Command::Restore(args) => restore::run(args, as_json),
    }
}
