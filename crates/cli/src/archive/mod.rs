//! `seawall archive`: inspects and restores the archives that `seawall-archive` writes.

#[cfg(feature = "cloud")]
mod cloud;
pub(crate) mod keys;
mod list;
pub(crate) mod location;
pub(crate) mod print;
pub(crate) mod restore;
mod restored_member_check;
mod status;
mod verify;

use serde_json::json;

use crate::exit_status::Health;
use crate::failure::Failure;
use crate::output::{Format, say};
use crate::time;
use location::Location;

#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// Show the time ranges that can be restored, the timelines, and the size
    ///
    /// Checks that the objects exist; only `verify` reads them.
    ///
    /// Exit status: 0 the archive is in order; 1 an object is missing, there is a gap, the current
    /// timeline is contested, or the last run is older than --max-age; 2 the archive is empty or
    /// could not be read.
    Status {
        #[command(flatten)]
        location: Location,
        /// Exit with status 1 unless the archiver completed a run within this time, such as 10m
        #[arg(long, value_name = "DURATION", value_parser = time::parse_duration)]
        max_age: Option<u64>,
    },
    /// List the restore points, each with its time and the LSN at which it ends
    List {
        #[command(flatten)]
        location: Location,
    },
    /// Read every object, check its checksum, and show the time ranges that can be restored
    ///
    /// With --key-file, it reads the segments a second time, and checks that the file has every key
    /// that a restore point needs.
    ///
    /// Exit status: 0 every restore point can be restored; 1 the archive is damaged; 2 it could not
    /// be read, or --key-file lacks a key.
    Verify {
        #[command(flatten)]
        location: Location,
    },
    /// List the encryption keys that the restore points need; this needs no key
    ///
    /// Downloads every segment, on all timelines. Objects that no restore point names, and a
    /// bucket's noncurrent versions, are not examined.
    ///
    /// Exit status: 0 the list is complete; 1 a damaged object may hide a key, so nothing is
    /// listed; 2 the archive could not be read.
    Keys {
        #[command(flatten)]
        location: Location,
    },
    /// Restore the log as it was at a given second or LSN
    ///
    /// All groups and streams are restored to the same instant, and every byte is checked against
    /// its checksum. If the command is interrupted, run it again with the same arguments.
    ///
    /// Exit status: 0 the log is restored; 1 the archive is damaged; 2 the command could not be
    /// carried out, or the archive does not have the requested time or LSN.
    Restore(restore::Args),
    /// Declare which timeline is in production, when `status` shows several as contested
    ///
    /// `restore --at` then uses this timeline for every second since it began. Nothing is deleted,
    /// and the command can be repeated with another timeline.
    Promote {
        #[command(flatten)]
        location: Location,
        /// The number of the timeline
        timeline: u32,
    },
}

pub(crate) fn run(command: &Command, format: Format) -> Result<Health, Failure> {
    match command {
        Command::Status { location, max_age } => status::run(location, *max_age, format),
        Command::List { location } => list::run(location, format),
        Command::Verify { location } => verify::run(location, format),
        Command::Keys { location } => keys::run(location, format),
        Command::Restore(args) => restore::run(args, format),
        Command::Promote { location, timeline } => {
            let store = &*location.open()?;
            if seawall_archive::moments(store)?.is_empty() {
                return Err(Failure::Undone(location.why_empty(store)));
            }
            seawall_archive::promote(store, *timeline)?;
            if format == Format::Json {
                say!("{:#}", json!({ "timeline": timeline }));
            } else {
                say!("timeline {timeline} is now the current one");
            }
            Ok(Health::Good)
        }
    }
}
