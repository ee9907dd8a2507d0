//! `seawall repair --undo`, and the undo hint that is printed when a repair fails midway.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use seawall::LogView;
use seawall::error::quoted;
use seawall::io::Disk;
use seawall::repair::{UNDO_DIR_PREFIX, Undone, is_written_since, undo_with};
use serde_json::json;

use super::args::Args;
use super::log_and_undo_dirs::{complete_copies, earlier_undo_dir, last_undo_dir, open};
use super::next_step::UNDO_LOSES;
use crate::exit_status::Health;
use crate::failure::Failure;
use crate::output::{Format, say};
use crate::space_usage::{self, Kind};
use crate::{open_log_view, style};

/// The command line that undoes a repair by restoring the copies in `undo_dir`.
pub(crate) fn command(dir: &Path, undo_dir: &Path) -> String {
    format!("seawall repair {} --undo --yes --undo-dir {}", quoted(dir), quoted(undo_dir))
}

/// Runs a repair. If it fails after making new undo copies, adds the undo command to the error.
pub(super) fn with_undo_hint<T, E: Into<Failure>>(
    args: &Args,
    repair: impl FnOnce() -> Result<T, E>,
) -> Result<T, Failure> {
    let copies = || complete_copies(&args.dir, args.undo_dir.as_deref());
    let before = copies();
    repair()
        .map_err(|e| interrupted(e.into(), args, copies().filter(|copies| Some(copies) != before.as_ref())))
}

fn interrupted(e: Failure, args: &Args, copies: Option<PathBuf>) -> Failure {
    match (e, copies) {
        (Failure::Undone(why), Some(undo_dir)) => Failure::Undone(format!(
            "{why}\nIf the repair was interrupted, this restores the earlier state:\n  {}",
            command(&args.dir, &undo_dir)
        )),
        (other, _) => other,
    }
}

pub(super) fn undo(args: &Args, disk: &Arc<dyn Disk>, format: Format) -> Result<Health, Failure> {
    let Some(path) = args.undo_dir.clone().or_else(|| last_undo_dir(&args.dir)) else {
        let why = format!(
            "{}: there is no {UNDO_DIR_PREFIX}<n> with copies to restore; use --undo-dir for another directory",
            args.dir.display()
        );
        return Err(Failure::Undone(why));
    };
    let undo_dir = open(&path)?;
    let has_replicas = has_replicas(&args.dir, disk);
    let earlier = earlier_undo_dir(&args.dir, &path);
    let done = match args.yes {
        true => undo_with(disk, &undo_dir, args.consent())?,
        false => Undone::default(),
    };
    let is_late = if args.yes { done.discarded_writes } else { is_written_since(disk, &undo_dir)? };
    if format == Format::Json {
        say!(
            "{:#}",
            json!({ "done": args.yes, "undo_dir": path.display().to_string(), "loses_data": is_late, "restored": done.restored, "removed": done.removed })
        );
        return Ok(Health::Good);
    }
    if args.yes {
        say!("restored from {}: {}", path.display(), done.restored.join(", "));
        say!("removed newer files: {}", list(&done.removed));
    } else {
        say!("would restore the files in {}", path.display());
    }
    if is_late {
        say!("{}", style::wrong("the undo discards what was written to the log since the repair"));
    }
    if has_replicas {
        say!("{}", style::wrong(UNDO_LOSES));
    }
    if let Some(earlier) = earlier {
        say!(
            "an earlier repair, which may be unfinished, stays in place. After this undo, this one undoes it too:"
        );
        let standby =
            args.standby.as_ref().map_or(String::new(), |dir| format!(" --standby {}", quoted(dir)));
        say!("  {}{standby}", command(&args.dir, &earlier));
    }
    if !args.yes {
        let flags = if is_late { "--yes --accept-loss" } else { "--yes" };
        say!("nothing was changed; add {flags} to apply");
    }
    Ok(Health::Good)
}

/// Whether the log's groups are voting replicas. A half-repaired log may be unreadable.
fn has_replicas(dir: &Path, disk: &Arc<dyn Disk>) -> bool {
    if space_usage::files_of_raft(dir).is_some() {
        return true;
    }
    let Ok(log) = LogView::open_damaged_on(disk).map(open_log_view::decoding) else { return false };
    let kind = space_usage::kind(dir, &log);
    kind != Kind::Records && space_usage::are_replicas(kind, &log)
}

fn list(names: &[String]) -> String {
    if names.is_empty() { "nothing".to_owned() } else { names.join(", ") }
}
