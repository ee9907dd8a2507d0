//! The `seawall` command: argument parsing and dispatch.
//!
//! All commands except `repair`, `recover` and `purge` leave the log unchanged, and the inspection
//! commands take no lock, so they work while a writer is running. `bench`, `restore`, `upgrade` and
//! `import-raft-engine` write new logs; the last two lock their source.
//!
//! Exit status: 0 on success, 1 if the log is corrupt, 2 if the command could not be carried out, 3
//! if the log opens but the open truncates a torn tail, and 141 if the output pipe was closed.
//!
//! The library's lints apply here too. Only the `output` module prints.

#![deny(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout, clippy::print_stderr)]
#![warn(clippy::indexing_slicing, clippy::cast_possible_truncation, unreachable_pub)]

mod archive;
mod bench;
#[cfg(feature = "cluster")]
mod cluster;
mod corruption;
mod disabled_commands;
mod disk_usage;
mod dump;
mod exit_status;
mod failure;
mod groups;
#[cfg(feature = "import-raft-engine")]
mod import;
mod inspect;
#[cfg(feature = "encryption")]
mod key;
mod keys;
mod man_and_completions;
mod map;
mod new_log;
mod open_log_view;
mod output;
mod phrases;
mod progress;
mod purge;
mod record_display;
#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
mod recover;
mod repair;
mod replica_display;
mod report;
#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
mod restore;
mod space_usage;
mod stream_display;
mod style;
mod tail;
mod time;
#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
mod upgrade;
mod verify;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{CommandFactory as _, Parser, Subcommand};

use exit_status::Health;
use failure::Failure;
use output::Format;

#[derive(Parser)]
#[command(
    name = "seawall",
    version,
    about = "Inspects, verifies and repairs Seawall logs; only `repair`, `recover` and `purge` modify a log",
    after_help = "Exit status: 0 success, 1 the log is corrupt, 2 the command could not be carried out, \
                  3 (verify, report) the log opens and the open truncates a torn tail"
)]
struct Args {
    /// Print JSON to standard output instead of text: one document, or one on each line for `dump`
    /// and `tail`
    #[arg(long, global = true)]
    json: bool,
    /// The keys of an encrypted log; repeat it for logs with different keys
    #[arg(long, global = true, value_name = "FILE")]
    key_file: Vec<PathBuf>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Verify every checksum, chain and footer: show any corruption, what it affects, and whether
    /// `open` would truncate or fail
    ///
    /// Reports all corruption, not only the first. For a Raft log it also reports incomplete
    /// groups, and checks the snapshots that groups reference.
    ///
    /// Exit status: 0 no corruption was found; 1 the log is corrupt, so that either an open or a
    /// read of the corrupt part fails; 2 it could not be examined, or not completely, as without
    /// its key; 3 it opens, and the open truncates a torn tail that is not known to have been
    /// durable.
    Verify(verify::Args),
    /// Show identity, segments and sizes, and what the next open would truncate
    Inspect(inspect::Args),
    /// Show each group's state and the segments that it pins
    Groups {
        /// The log's directory
        dir: PathBuf,
    },
    /// Print the records, oldest first, skipping corrupt ones; with --json, one JSON document on
    /// each line
    Dump(dump::Args),
    /// Draw the live, dead, relocated, torn and corrupt ranges of the log, on the terminal or as an
    /// image
    Map(map::Args),
    /// Write one HTML file with the map, the sizes, and what the next open would find
    Report(report::Args),
    /// Follow the durable records of a running log; with --json, one JSON document on each line
    Tail(tail::Args),
    /// Free the segments and snapshots that no group needs, as the application would
    ///
    /// Stop the application first. No group loses an entry.
    Purge(purge::Args),
    /// Show and change a running cluster of `seawall-replica`, through its admin endpoints
    #[cfg(feature = "cluster")]
    Cluster(cluster::Args),
    /// Repair a corrupt log with the least loss; shows its plan first, and can be undone
    Repair(repair::Args),
    /// Force new members on Raft groups that have permanently lost their quorum; shows the plan
    /// first, and can be undone
    #[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
    Recover(recover::Args),
    /// Write one member's log from the backups or archives of a whole Raft cluster
    ///
    /// Stop all members of the original cluster for good. Then run this on each member's machine,
    /// with the copies of ALL members. Each group is taken from its most advanced copy, and every
    /// member of the group gets the same entries. The copies are not changed.
    ///
    /// Never restore a member again after it has started, unless you restore all of them again.
    ///
    /// Exit status: 0 the log is written; 1 a copy is corrupt; 2 the command could not be carried
    /// out, or would lose data.
    #[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
    Restore(restore::Args),
    /// Inspect or verify an archive, or restore a log from it to a point in time
    ///
    /// An application writes an archive, to a directory or a bucket, with the package
    /// `seawall-archive`.
    #[command(subcommand)]
    Archive(archive::Command),
    /// Convert a log from the legacy format that precedes format version 1; later versions need no
    /// conversion
    ///
    /// Stop the application that owns the log first; its files are not changed. The whole log is
    /// read and checked, then written beside NEW, synced, read back and verified. Only then is the
    /// result renamed to NEW.
    ///
    /// Exit status: 0 the log is converted; 1 the old log is corrupt; 2 the command could not be
    /// carried out.
    #[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
    Upgrade(upgrade::Args),
    /// Convert a raft-engine log to a new Seawall log
    ///
    /// Its entries must be those of the raft crate (eraftpb.Entry of protobuf 2). Stop the
    /// application that owns the log first; its files are not changed. All groups are read and
    /// checked, then written beside INTO, synced, read back and compared. Only then is the result
    /// renamed to INTO.
    ///
    /// --dry-run alone lists the groups and their keys. A KEY is text, or 0x followed by bytes in
    /// hexadecimal.
    #[cfg(feature = "import-raft-engine")]
    ImportRaftEngine(import::Args),
    /// Create a key file for encryption; add, import or remove a key; list the keys that a log
    /// needs
    #[cfg(feature = "encryption")]
    #[command(subcommand)]
    Key(key::Command),
    /// Benchmark the device and a log on it, and check that its fsync latency is plausible
    Bench(bench::Args),
    /// Print a shell completion script
    Completions { shell: clap_complete::Shell },
    /// Print the manual page
    Man(man_and_completions::Man),
    #[cfg(not(any(feature = "raft-protobuf", feature = "raft-prost")))]
    #[command(hide = true)]
    Recover(disabled_commands::Args),
    #[cfg(not(any(feature = "raft-protobuf", feature = "raft-prost")))]
    #[command(hide = true)]
    Restore(disabled_commands::Args),
    #[cfg(not(any(feature = "raft-protobuf", feature = "raft-prost")))]
    #[command(hide = true)]
    Upgrade(disabled_commands::Args),
    #[cfg(not(feature = "import-raft-engine"))]
    #[command(hide = true)]
    ImportRaftEngine(disabled_commands::Args),
    #[cfg(not(feature = "encryption"))]
    #[command(hide = true)]
    Key(disabled_commands::Args),
    #[cfg(not(feature = "cluster"))]
    #[command(hide = true)]
    Cluster(disabled_commands::Args),
}

fn main() -> ExitCode {
    let status = match Args::try_parse() {
        Ok(args) => status(run(&args)),
        Err(help) if !help.use_stderr() => {
            output::print(style::of_help(&help).as_bytes());
            0
        }
        Err(usage) => {
            // If writing to standard error fails, there is nowhere to report it.
            drop(usage.print());
            2
        }
    };
    ExitCode::from(output::finish(status))
}

fn status(result: Result<Health, Failure>) -> u8 {
    match result {
        Ok(Health::Good) => 0,
        Ok(Health::Damaged) => 1,
        Ok(Health::Cuts) => 3,
        #[cfg(feature = "cluster")]
        Ok(Health::Unavailable) => 1,
        #[cfg(feature = "cluster")]
        Ok(Health::Degraded) => 3,
        Err(failure) => {
            output::warn(&failure);
            failure.status()
        }
    }
}

fn run(args: &Args) -> Result<Health, Failure> {
    progress::start();
    keys::load(&args.key_file)?;
    let format = if args.json { Format::Json } else { Format::Text };
    match &args.command {
        Command::Verify(verify) => verify::run(verify, format),
        Command::Inspect(inspect) => inspect::run(inspect, format),
        Command::Groups { dir } => groups::run(dir, format),
        Command::Dump(dump) => dump::run(dump, format),
        Command::Map(map) => map::run(map, format),
        Command::Report(report) => report::run(report, format),
        Command::Tail(tail) => tail::run(tail, format),
        Command::Purge(purge) => purge::run(purge, format),
        #[cfg(feature = "cluster")]
        Command::Cluster(cluster) => cluster::run(cluster, format),
        #[cfg(not(feature = "cluster"))]
        Command::Cluster(_) => Err(disabled_commands::command("cluster", "cluster")),
        Command::Repair(repair) => repair::run(repair, format),
        Command::Archive(command) => archive::run(command, format),
        #[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
        Command::Recover(recover) => recover::run(recover, format),
        #[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
        Command::Restore(restore) => restore::run(restore, format),
        #[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
        Command::Upgrade(upgrade) => upgrade::run(upgrade, format),
        #[cfg(feature = "import-raft-engine")]
        Command::ImportRaftEngine(import) => import::run(import, format),
        #[cfg(not(any(feature = "raft-protobuf", feature = "raft-prost")))]
        Command::Recover(_) => Err(disabled_commands::command("recover", "raft-protobuf")),
        #[cfg(not(any(feature = "raft-protobuf", feature = "raft-prost")))]
        Command::Restore(_) => Err(disabled_commands::command("restore", "raft-protobuf")),
        #[cfg(not(any(feature = "raft-protobuf", feature = "raft-prost")))]
        Command::Upgrade(_) => Err(disabled_commands::command("upgrade", "raft-protobuf")),
        #[cfg(not(feature = "import-raft-engine"))]
        Command::ImportRaftEngine(_) => {
            Err(disabled_commands::command("import-raft-engine", "import-raft-engine"))
        }
        #[cfg(feature = "encryption")]
        Command::Key(command) => key::run(command, format),
        #[cfg(not(feature = "encryption"))]
        Command::Key(_) => Err(disabled_commands::command("key", "encryption")),
        Command::Bench(bench) => bench::run(bench, format),
        Command::Completions { shell } => man_and_completions::completions(Args::command(), *shell),
        Command::Man(man) => man_and_completions::man(Args::command(), man),
    }
}
