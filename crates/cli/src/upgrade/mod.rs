//! `seawall upgrade`: converts a log from the legacy format that precedes format version 1.
//!
//! ```text
//!   LegacyDisk                       plain records   segments are copied with a new first page
//!   presents the legacy files  ->
//!   in the current format         Raft groups     replayed, rewritten and compared
//! ```
//!
//! The whole old log is read and checked before anything is written. It is locked, and its
//! directory only gains the migration record.

mod copy_segments;
mod legacy_disk;
mod legacy_raft_records;
mod legacy_snapshot;
mod print;
mod replay_legacy_groups;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use seawall::LogView;
use seawall::io::Disk;

use crate::exit_status::Health;
use crate::failure::Failure;
use crate::new_log::migrate_once::{Migration, warn_if_converted};
use crate::new_log::print::Converted;
use crate::new_log::write_and_verify_groups::{compare, write};
use crate::open_log_view::decoding;
use crate::output::Format;
use crate::style;
use legacy_disk::LegacyDisk;
use replay_legacy_groups::{Groups, Plan};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The directory of the old log
    old: PathBuf,
    /// The directory of the new log: missing or empty
    #[arg(required_unless_present = "dry_run")]
    new: Option<PathBuf>,
    /// Convert a log that was converted before. Safe only if no application ran on that result
    #[arg(long)]
    again: bool,
    /// Only check the old log, and show what is in it
    #[arg(long)]
    dry_run: bool,
}

pub(crate) fn run(args: &Args, format: Format) -> Result<Health, Failure> {
    let old = LegacyDisk::open(&args.old)?;
    let disk: Arc<dyn Disk> = old.clone();
    let log = decoding(LogView::open_damaged_on(&disk)?);
    if !old.is_old() {
        let why = "this log needs no upgrade: its format version is supported as it is";
        return Err(Failure::Undone(format!("{}: {why}", args.old.display())));
    }
    let into = args.new.as_deref().filter(|_| !args.dry_run);
    let new = into.map(|into| Migration::begin(into, &args.old, ".upgrading", args.again)).transpose()?;
    check_intact(&log, &args.old)?;
    let groups = Groups::of(&log, &disk)?;
    if groups.is_none() && crate::keys::are_given() {
        let why =
            "a log without groups keeps its LSNs, so the upgrade cannot encrypt it: leave out --key-file";
        return Err(Failure::Undone(why.to_owned()));
    }
    let plan = groups.as_ref().map(Groups::plan).transpose()?;
    let planned = plan.as_ref().map(|plan| &plan.groups[..]);
    let converted = if let Some((new, dir)) = new.zip(into) {
        match (&groups, &plan) {
            (Some(groups), Some(plan)) => rewrite_groups(new.at(), log.owner(), groups, plan)?,
            _ => copy_segments::segments(&log, &disk, new.at())?,
        }
        Some(Converted { dir, is_recorded: new.finish(planned.unwrap_or_default())? })
    } else {
        warn_if_converted(&args.old)?;
        None
    };
    print::print(&log, planned, converted, format)?;
    Ok(Health::Good)
}

fn rewrite_groups(at: &Path, node: Option<u64>, groups: &Groups<'_>, plan: &Plan) -> Result<(), Failure> {
    let options = plan.options(node);
    write(at, &options, groups, &plan.groups)?;
    compare(at, &options, groups, &plan.groups)?;
    // These come last, because a log with records and no group does not open as a Raft log.
    groups.write_others(at, &options)?;
    groups.compare_others(at)
}

/// Rejects a corrupt log, because after the conversion its corruption would look like absent data.
fn check_intact(old: &LogView, dir: &Path) -> Result<(), Failure> {
    let bar = style::byte_bar("verifying the old log");
    let report = old.verify(|at| {
        bar.set_length(at.total);
        bar.set_position(at.done);
    });
    bar.finish_and_clear();
    let report = report?;
    if report.is_ok() {
        return old.damage().map_or(Ok(()), |damage| Err(seawall::Error::from(damage.clone()).into()));
    }
    let place = |c: &seawall::error::Corruption| {
        format!("\n  {} at offset {}: {}", c.file.display(), c.offset, c.reason)
    };
    let list: String = report.problems.iter().map(place).collect();
    Err(Failure::Damaged(format!(
        "{}: the log is corrupt, so it is not converted:{list}\nReplace this Raft member, restore any other log from a backup, or repair it with the version \
         that wrote it",
        dir.display()
    )))
}
