//! `seawall archive restore`.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use indicatif::HumanBytes;
use seawall::Lsn;
use seawall::error::quoted;
use seawall_archive::{Error, Moment, Plan, Restored, StateAge};
use serde_json::{Value, json};

use super::location::Location;
use super::print::{point, point_json, with_progress};
use super::restored_member_check::{Replicas, prepare};
use crate::exit_status::Health;
use crate::failure::Failure;
use crate::new_log::{NewLog, Site};
use crate::output::{Format, say, warn};
use crate::time;

/// The suffix of the directory in which the log is built.
const STAGING: &str = ".restoring";

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    location: Location,
    /// The directory of the restored log: missing or empty
    dir: PathBuf,
    /// Restore the log as it was at the end of this second, instead of the latest restore point
    ///
    /// For example "2026-12-21 03:00:00" (UTC), 2026-12-21T04:00:00+01:00, @1797822000, or "10
    /// minutes ago". The output of `date`, git, systemd and --json works too.
    #[arg(long, value_name = "TIME", value_parser = time::parse)]
    at: Option<u64>,
    /// Restore the records below this LSN; give the first LSN of a batch
    #[arg(long, value_name = "LSN", conflicts_with = "at")]
    below: Option<u64>,
    /// The application will start from the state in this backup, which `Wal::backup` wrote
    ///
    /// The restored log then has every record that this state lacks. A log that keeps a checkpoint
    /// needs one of the --state options.
    #[arg(long, value_name = "BACKUP", group = "state")]
    state_backup: Option<PathBuf>,
    /// The application will start from its state as it was at this time
    ///
    /// For a state that has outlived its log, give the time at which it was last saved.
    #[arg(long, value_name = "TIME", value_parser = time::parse, group = "state")]
    state_at: Option<u64>,
    /// The application will start without a state, and needs every record since the log began
    #[arg(long, group = "state")]
    state_empty: bool,
    /// Restore from this timeline instead of the current one
    #[arg(long, value_name = "NUMBER")]
    timeline: Option<u32>,
    /// Restore even if --below may split a batch, or a Raft group lacks its snapshot
    #[arg(long)]
    force: bool,
    /// The memory for objects that are being downloaded, in MiB [default: 64]
    ///
    /// An object takes up to 16 MiB, and one is always read. More memory allows more parallel reads
    /// from a distant bucket.
    #[arg(long, value_name = "MIB")]
    max_memory_mib: Option<u32>,
    /// Show the plan without writing anything
    #[arg(long)]
    dry_run: bool,
}

impl Args {
    fn state_age(&self) -> Option<StateAge> {
        match (&self.state_backup, self.state_at) {
            (Some(dir), _) => Some(StateAge::Backup(dir.clone())),
            (_, Some(second)) => Some(StateAge::At(last_instant_of(second))),
            _ if self.state_empty => Some(StateAge::Empty),
            _ => None,
        }
    }
}

/// The state at the end of a second since 1970.
pub(crate) fn end_of(second: u64) -> Moment {
    Moment::At(last_instant_of(second))
}

fn last_instant_of(second: u64) -> SystemTime {
    UNIX_EPOCH + Duration::new(second, 999_999_999)
}

pub(super) fn run(args: &Args, format: Format) -> Result<Health, Failure> {
    let Args { location, dir, .. } = args;
    let store = &*location.open()?;
    let moment = match (args.at, args.below) {
        (Some(second), _) => end_of(second),
        (_, Some(lsn)) => Moment::Below(Lsn::new(lsn)),
        _ => Moment::Latest,
    };
    if let Some(second) = args.at.filter(|_| format == Format::Text) {
        say!("restoring to {}", time::utc(second));
    }
    let plan =
        args.timeline.map_or_else(|| Plan::new(store, moment), |n| Plan::on_timeline(store, n, moment));
    let mut plan = plan.map_err(|e| location.failed(store, e))?;
    if let Some(age) = args.state_age() {
        plan = plan.for_state(&age)?;
    }
    if plan.needs_state_age() {
        return Err(Error::NeedsStateAge.into());
    }
    if let Some(mib) = args.max_memory_mib {
        plan = plan.max_memory(u64::from(mib) << 20);
    }
    if args.force {
        plan = plan.force();
    }
    if let Some(free) = free_space(dir).filter(|free| *free < plan.bytes()) {
        let needed = HumanBytes(plan.bytes());
        let free = HumanBytes(free);
        warn(&format!("{} has {free} free, and up to {needed} is needed", dir.display()));
    }
    if format == Format::Text {
        say!("the archive ends at {}", point(plan.archive_end()));
        say!("reading the restore point of timeline {} saved at {}", plan.timeline(), point(plan.saved()));
    }
    let mut document = json!({
        "segments": plan.segments(), "bytes": plan.bytes(), "done": false, "from": point_json(plan.saved()),
        "timeline": plan.timeline(), "archive_end": point_json(plan.archive_end()), "at": args.at,
    });
    if args.dry_run {
        Site::check(dir, &location.permissions_template(), STAGING)?;
        dry_run(&plan, dir, (format == Format::Json).then_some(&document));
        return Ok(Health::Good);
    }
    // The log is built under a temporary name, so nobody opens it before it has been checked.
    let new = NewLog::beside(dir, &location.permissions_template(), STAGING)?;
    let restored = with_progress("restoring", format, |progress| plan.restore(new.at(), progress));
    let restored = restored.map_err(|e| location.failed(store, e))?;
    let replicas = prepare(new.at(), plan.is_raft())?;
    accept(restored, &replicas, args)?;
    new.place()?;
    let result = json!({
        "end_lsn": restored.end.get(), "segments": restored.segments, "bytes": restored.bytes, "done": true,
        "waiting_groups": replicas.waiting,
        "may_split_batch": restored.may_split_batch,
        "missing_snapshots": restored.missing_snapshots.max(replicas.lacking_snapshots.len()),
        "marked_restored": args.state_age().is_none(),
    });
    match (document.as_object_mut(), result) {
        (Some(fields), Value::Object(result)) if format == Format::Json => {
            fields.extend(result);
            say!("{document:#}");
        }
        _ => print_result(dir, restored, &replicas),
    }
    Ok(Health::Good)
}

/// Warns of a state that may not be consistent. With the log's codec, opening the log can find a
/// missing snapshot that the restore itself could not.
fn accept(restored: Restored, replicas: &Replicas, args: &Args) -> Result<(), Failure> {
    if !replicas.lacking_snapshots.is_empty() && !args.force {
        return Err(Error::MissingSnapshots { groups: replicas.lacking_snapshots.clone() }.into());
    }
    let missing = restored.missing_snapshots.max(replicas.lacking_snapshots.len());
    if missing > 0 {
        warn(&format!("{missing} groups lack their snapshots; `seawall verify` names them"));
    }
    if restored.may_split_batch {
        warn(&"the log may end inside a batch");
    }
    Ok(())
}

fn print_result(dir: &Path, restored: Restored, replicas: &Replicas) {
    let Restored { end, segments, bytes, .. } = restored;
    say!("{}: {segments} segments with {bytes} bytes, up to LSN {end}", dir.display());
    if replicas.waiting > 0 {
        say!(
            "{} Raft groups are marked: this member neither votes nor campaigns in them until it has \
             caught up. If no other node is left, see `seawall restore`",
            replicas.waiting
        );
    }
    if replicas.are_unreadable {
        say!(
            "The log's groups cannot be read without their key or codec. The log is marked as restored: once the application \
             opens it, its Raft members neither vote nor campaign until they have caught up"
        );
    }
    say!(
        "To check the result:\n  seawall inspect {0}{1}\n  seawall verify {0}{1}",
        quoted(dir),
        crate::keys::arguments()
    );
}

fn dry_run(plan: &Plan<'_>, dir: &Path, json: Option<&Value>) {
    if let Some(document) = json {
        say!("{document:#}");
    } else {
        let segments = plan.segments();
        let bytes = HumanBytes(plan.bytes());
        say!("{}: up to {segments} segments with {bytes} would be restored", dir.display());
        say!("nothing was written; leave out --dry-run to restore");
    }
}

/// The free space on the file system that will hold the directory.
fn free_space(dir: &Path) -> Option<u64> {
    let dir = std::path::absolute(dir).ok()?;
    fs2::available_space(dir.ancestors().find(|above| above.is_dir())?).ok()
}
