//! `seawall repair --give-up-standby`: detaches a log's standby directory.

use std::path::{Path, PathBuf};

use seawall::error::StandbyProblem;
use seawall::{Error, LogView, Lsn, Options, Wal};
use serde_json::json;

use super::args::Args;
use super::outcome::Condition;
use crate::exit_status::Health;
use crate::failure::Failure;
use crate::open_log_view;
use crate::output::{Format, say};

/// The standby directory that a log records.
struct Standby {
    dir: PathBuf,
    is_there: bool,
    /// It is missing, and may have held acknowledged records.
    is_loss: bool,
}

fn standby(args: &Args) -> Result<Option<Standby>, Failure> {
    let is_there = match LogView::open_damaged(&args.dir) {
        Ok(log) => {
            // The open copies the standby's segments before it checks the keys.
            let log = open_log_view::decoding(log);
            if args.yes && log.standby().is_some() {
                log.check_keys()?;
            }
            log.standby().is_some()
        }
        Err(Error::Standby { problem: StandbyProblem::Missing, .. }) => false,
        Err(e) => return Err(e.into()),
    };
    let named = seawall::standby_of(&seawall::open_log(&args.dir)?);
    Ok(named.map(|(dir, is_unused)| Standby { dir, is_there, is_loss: !is_there && !is_unused }))
}

/// A log that lacks its standby cannot be viewed, so only the open shows whether it is encrypted.
fn open_detached(dir: &Path) -> seawall::Result<Wal> {
    let open = |options: Options| options.create_if_missing(false).give_up_standby(true).open(dir);
    match open(open_log_view::with_codecs(Options::new())) {
        Err(Error::MissingKey { .. }) => open(open_log_view::options()),
        opened => opened,
    }
}

pub(super) fn detach(args: &Args, format: Format) -> Result<Health, Failure> {
    let found = standby(args)?;
    let is_loss = found.as_ref().is_some_and(|standby| standby.is_loss);
    let applies = args.yes && (args.accept_loss || !is_loss);
    // An application whose log needs its own codec can detach the standby itself, with
    // `Options::give_up_standby`.
    let opened = match applies && found.is_some() {
        true => Some(open_detached(&args.dir)),
        false => None,
    };
    // The standby is detached even if segments that only it held are now missing.
    let (end, damage) = match opened {
        Some(Ok(wal)) => {
            let end = wal.durable_lsn();
            wal.close()?;
            (Some(end), None)
        }
        // Detach despite the corruption only if the standby is absent: a present but unreadable one
        // may hold the newest writes.
        Some(Err(Error::Corruption(damage))) if found.as_ref().is_some_and(|standby| !standby.is_there) => {
            seawall::forget_standby(&args.dir)?;
            (None, Some(damage))
        }
        Some(Err(e)) => return Err(e.into()),
        None => (None, None),
    };
    let condition = if damage.is_some() {
        Condition::StillCorrupt
    } else if is_loss && !applies {
        Condition::Unchanged
    } else {
        // An open does not read the segments that have a footer.
        super::condition(args)?
    };
    if format == Format::Json {
        let dir = found.as_ref().map(|standby| standby.dir.display().to_string());
        let is_there = found.map(|standby| standby.is_there);
        say!(
            "{:#}",
            json!({ "standby": dir, "is_there": is_there, "done": applies, "end_lsn": end.map(Lsn::get), "damage": damage.map(|d| d.to_string()) })
        );
        return super::exit_status(condition);
    }
    print_standby(args, found.as_ref(), applies);
    match (end, &damage) {
        (Some(end), _) => say!("the log has one directory now, and ends at LSN {end}"),
        (_, Some(damage)) => say!("the log has one directory now, and segments are missing: {damage}"),
        _ if is_loss => say!("nothing was changed; add --yes --accept-loss to apply"),
        _ if found.is_some() => say!("nothing was changed; add --yes to apply"),
        _ => {}
    }
    if condition == Condition::StillCorrupt {
        say!("the log is corrupt; see what can be kept:\n  {}", crate::phrases::repair_command(&args.dir));
    }
    super::exit_status(condition)
}

fn print_standby(args: &Args, found: Option<&Standby>, applies: bool) {
    match found {
        None => say!("{}: this log has no standby", args.dir.display()),
        Some(Standby { dir, is_there: true, .. }) => {
            say!("the segments in the standby {} move into {}", dir.display(), args.dir.display())
        }
        Some(Standby { dir, is_loss: false, .. }) => {
            say!("the standby {} is missing, but held none of the log's records", dir.display())
        }
        Some(Standby { dir, is_loss: true, .. }) => {
            say!(
                "the standby {} is missing: the data acknowledged while the log wrote there is lost",
                dir.display()
            );
            say!(
                "a Raft member then must not vote until it has caught up, so its next start marks its groups"
            );
            if !applies {
                say!("if it can be mounted again, nothing is lost");
            }
        }
    }
}
