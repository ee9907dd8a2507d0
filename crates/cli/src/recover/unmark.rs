//! `recover --restored` without `--voters`: lets groups that may have lost data vote again, under
//! raft-rs or openraft.

use std::path::Path;

use seawall::LostData;
use seawall::groups::GroupOptions;
use seawall::groups::inspect::GroupView;
use seawall::raft::RaftOptions;
use seawall::repair::OfflineLog;
use serde_json::json;

use super::args::Args;
use crate::exit_status::Health;
use crate::failure::Failure;
use crate::output::{Format, say};
use crate::phrases::list;
use crate::repair::log_and_undo_dirs::open;
use crate::space_usage::{self, Kind};
use crate::{open_log_view, purge, style};

const WARNING: &str = "THESE GROUPS WILL VOTE WITH THE DATA THAT THEY HAVE. Beside a member that was not restored, that \
                       can replace committed entries. This cannot be undone";

pub(super) fn run(args: &Args, format: Format) -> Result<Health, Failure> {
    // Every refusal precedes the first change.
    let mut unknown = args.group.clone();
    for dir in &args.dirs {
        let disk = open(dir)?;
        // A host that has taken new replica ids cannot return to the old ones. The application's
        // own groups in its log can then be named.
        if LostData::is_of_host(&*disk)? && args.all_groups != LostData::awaits_host(&*disk)? {
            return Err(Failure::Undone(format!(
                "{} is a host's of seawall-replica: name its voters with --voters. Only between a repair and the \
                 next start is --all-groups enough. For your own groups in its log, start the host once, and then use --group",
                dir.display()
            )));
        }
        if args.yes {
            // Fails while the application runs.
            drop(OfflineLog::lock(&disk)?);
        }
        remove_known(dir, &mut unknown)?;
    }
    if !unknown.is_empty() {
        return Err(Failure::Undone(format!("none of these directories has {}", list("group", &unknown))));
    }
    if format == Format::Text {
        say!("{}", style::wrong(WARNING));
    }
    for dir in args.dirs.iter().filter(|_| args.yes) {
        let unmarked = unmark(dir, args)?;
        match format {
            Format::Json => {}
            Format::Text if unmarked.is_empty() => say!("{}: none of these groups was marked", dir.display()),
            Format::Text => say!("{}: done; {} may vote again", dir.display(), list("group", &unmarked)),
        }
        if format == Format::Text && args.all_groups {
            say!("{}: new groups start unmarked", dir.display());
        }
    }
    if format == Format::Json {
        say!("{:#}", json!({ "done": args.yes, "groups": [], "written": [] }));
    } else if !args.yes {
        say!("nothing was changed; add --yes to apply");
    }
    Ok(Health::Good)
}

/// Removes the groups that the log in `dir` has, or has lost with their data. Fails if it lacks a
/// key that an open needs.
fn remove_known(dir: &Path, unknown: &mut Vec<u64>) -> Result<(), Failure> {
    let log = open_log_view::open_damaged(dir)?;
    log.check_keys()?;
    if unknown.is_empty() {
        return Ok(());
    }
    let discarded = LostData::read(&*open(dir)?, log.end_lsn())?.groups;
    let (groups, _) = GroupView::salvage(&log)?;
    for group in std::mem::take(unknown) {
        let exists = groups.indexes(group).is_some();
        if !exists && !discarded.contains_key(&group) && !groups.has_marked_tombstone(group)? {
            unknown.push(group);
        }
    }
    Ok(())
}

/// Returns the groups that were marked.
fn unmark(dir: &Path, args: &Args) -> Result<Vec<u64>, Failure> {
    let chosen = |group: u64| args.all_groups || args.group.contains(&group);
    let view = open_log_view::open_damaged(dir)?;
    let kind = space_usage::kind(dir, &view);
    let options = purge::options(&view);
    drop(view);
    let unmarked;
    if kind == Kind::Raft {
        let log = RaftOptions::new().wal(options).open(dir)?;
        let disk = log.wal().disk();
        if LostData::awaits_host(&**disk)? {
            LostData::clear(&**disk, log.wal().durable_lsn())?;
            log.unmark(chosen)?;
            unmarked = log.groups();
        } else {
            unmarked = log.unmark(chosen)?;
        }
        if args.all_groups {
            log.declare_caught_up()?;
        }
        log.close()?;
    } else {
        // Even a log without a group may have tombstones, or the ids of discarded groups.
        let log = GroupOptions::new().wal(options).open(dir)?;
        log.mark_after_loss()?;
        unmarked = log.unmark(chosen)?;
        if args.all_groups {
            log.declare_caught_up()?;
        }
        log.close()?;
    }
    Ok(unmarked)
}
