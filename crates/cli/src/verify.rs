//! `seawall verify`: checks a log, its groups and their snapshots.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anstyle::AnsiColor;
use seawall::error::{Corruption, CorruptionReason, StandbyProblem};
use seawall::io::Disk;
use seawall::{LogView, Verdict, VerifyProgress, VerifyReport, open_log, open_log_with_standby};
use serde::Serialize;
use serde_json::json;

use crate::exit_status::Health;
use crate::failure::{Failure, without_rust_names};
use crate::open_log_view::Seen;
use crate::output::{Format, say, warn};
use crate::phrases::repair_command;
use crate::space_usage::{self, Kind};
use crate::{keys, open_log_view, style};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The log's directory
    dir: PathBuf,
    /// The log's standby directory, if it is no longer at the path that the log records
    #[arg(long, value_name = "DIR")]
    standby: Option<PathBuf>,
}

/// The result of verifying a log.
pub(crate) struct Verified {
    pub(crate) log: VerifyReport,
    pub(crate) verdict: Verdict,
    pub(crate) groups: Option<OfGroups>,
    /// The checks that were left out for lack of a key or a codec, each with its reason.
    pub(crate) unchecked: Vec<String>,
    /// `None` if no file identifies the log.
    viewed: Option<Viewed>,
}

struct Viewed {
    log: LogView,
    kind: Kind,
}

/// The result of verifying a log's groups.
pub(crate) struct OfGroups {
    groups: usize,
    /// Number of valid Raft snapshots; `None` for groups of another protocol.
    snapshots: Option<usize>,
    pub(crate) problems: Vec<Problem>,
}

/// A problem with the log's groups or their snapshots.
pub(crate) enum Problem {
    /// Corruption in a snapshot file, or a tombstone: a record that stands for an entry which was
    /// unreadable when its segment was freed.
    File(Box<Corruption>),
    /// An incomplete group: the missing part, and the full error message with its advice.
    Incomplete {
        group: u64,
        what: String,
        message: String,
    },
    /// An inconsistency that does not keep the log from opening.
    Inconsistent(String),
    Other(String),
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Problem::File(c) => c.fmt(f),
            Problem::Incomplete { message, .. }
            | Problem::Inconsistent(message)
            | Problem::Other(message) => f.write_str(message),
        }
    }
}

impl From<&seawall::groups::Error> for Problem {
    fn from(e: &seawall::groups::Error) -> Self {
        use seawall::groups::{ContentProblem, Error};
        match e {
            Error::Content { problem: ContentProblem::FallingOffset, .. } => {
                Problem::Inconsistent(e.to_string())
            }
            Error::Log(seawall::Error::Corruption(c)) => Problem::File(c.clone()),
            Error::Incomplete { group, index, what } => Problem::incomplete(*group, *index, what, e),
            other => Problem::Other(other.to_string()),
        }
    }
}

#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
impl From<&seawall::raft::Error> for Problem {
    fn from(e: &seawall::raft::Error) -> Self {
        use seawall::raft::Error;
        match e {
            Error::Log(seawall::Error::Corruption(c)) => Problem::File(c.clone()),
            Error::Incomplete { group, index, what } => Problem::incomplete(*group, *index, what, e),
            other => Problem::Other(other.to_string()),
        }
    }
}

impl Problem {
    /// The problem as an output line, prefixed with "corrupt" if the log still opens, and otherwise
    /// with "refused".
    fn line(&self) -> String {
        match self {
            Problem::File(c) if c.reason == CorruptionReason::Tombstone => format!("corrupt: {self}"),
            Problem::Inconsistent(_) => format!("corrupt: {self}"),
            _ => format!("refused: {self}"),
        }
    }

    fn incomplete(group: u64, index: u64, what: &impl ToString, message: &impl ToString) -> Problem {
        let what = format!("{} at index {index}", what.to_string());
        Problem::Incomplete { group, what, message: message.to_string() }
    }
}

impl Verified {
    /// Applies `read` to the verified log and its kind, as [`open_log_view::read_from`] does.
    pub(crate) fn read<T>(
        &self,
        dir: &Path,
        mut read: impl FnMut(&LogView, Kind) -> Result<T, Failure>,
        wrong: impl Fn(&T) -> bool,
    ) -> Result<Seen<T>, Failure> {
        let kind = |log: &LogView| match &self.viewed {
            Some(viewed) => viewed.kind,
            None => space_usage::kind(dir, log),
        };
        let opened = self.viewed.as_ref().map(|viewed| viewed.log.clone());
        open_log_view::read_from(opened, dir, |log| read(log, kind(log)), wrong)
    }

    /// Whether every payload can be read, including those that no open or replay needs.
    pub(crate) fn has_intact_payloads(&self) -> bool {
        self.verdict != Verdict::Damaged && self.log.before_checkpoint.is_empty()
    }

    /// Whether no check was left out.
    pub(crate) fn is_complete(&self) -> bool {
        self.unchecked.is_empty()
    }

    /// The last line of the text output.
    fn conclusion(&self) -> String {
        match self.verdict {
            Verdict::Whole if self.is_complete() => {
                style::in_colour(&self.verdict.to_string(), AnsiColor::Green)
            }
            Verdict::Whole => style::in_colour(
                "no corruption was found, but the log was not checked completely",
                AnsiColor::Yellow,
            ),
            Verdict::Cuts if self.is_complete() => {
                style::in_colour(&self.verdict.to_string(), AnsiColor::Yellow)
            }
            Verdict::Cuts => style::in_colour(
                "an open would truncate the torn tail, and the log was not checked completely; nothing was changed",
                AnsiColor::Yellow,
            ),
            Verdict::Damaged => style::in_colour(&self.verdict.to_string(), AnsiColor::Red),
        }
    }

    pub(crate) fn health(&self) -> Health {
        match self.verdict {
            Verdict::Whole => Health::Good,
            Verdict::Cuts => Health::Cuts,
            Verdict::Damaged => Health::Damaged,
        }
    }
}

pub(crate) fn run(args: &Args, format: Format) -> Result<Health, Failure> {
    let dir = &args.dir;
    let disk =
        args.standby.as_ref().map_or_else(|| open_log(dir), |standby| open_log_with_standby(dir, standby))?;
    let found = verify_disk(&disk)?;
    if format == Format::Json {
        say!("{:#}", json!(document(&found)));
    } else {
        say!("{}", found.log);
        if let Some(of) = &found.groups {
            match of.snapshots {
                Some(snapshots) => say!("{} groups, {snapshots} snapshots verify", of.groups),
                None => say!("{} groups", of.groups),
            }
            of.problems.iter().for_each(|problem| say!("{}", style::wrong(&problem.line())));
        }
        found.unchecked.iter().for_each(|what| say!("not checked: {what}"));
        say!("{}", found.conclusion());
        if found.verdict == Verdict::Damaged && !found.log.problems.iter().any(Corruption::is_unfinished_copy)
        {
            say!("to see how it can be repaired: {}", repair_command(dir));
        }
    }
    if !found.is_complete() && found.verdict != Verdict::Damaged {
        crate::output::flush();
        return Err(Failure::Undone(
            "the check is incomplete. Pass --key-file for an encrypted log. A log with \
             the application's own codec needs the library's `verify_on`, with that codec"
                .to_owned(),
        ));
    }
    Ok(found.health())
}

/// Verifies the log for a command that displays it, and so need not read its payloads. Warns of
/// what could not be checked.
pub(crate) fn verify_for_display(dir: &Path) -> Result<Verified, Failure> {
    let found = verify_disk(&open_log(dir)?)?;
    found.unchecked.iter().for_each(|what| warn(&format!("not checked and not shown: {what}")));
    Ok(found)
}

/// Reports to the progress line, until it is dropped.
fn progress() -> impl FnMut(VerifyProgress) {
    let bar = style::byte_bar("verifying");
    move |at| {
        bar.set_length(at.total);
        bar.set_position(at.done);
    }
}

pub(crate) fn verify_disk(disk: &Arc<dyn Disk>) -> Result<Verified, Failure> {
    let log = LogView::open_damaged_on(disk).map(open_log_view::decoding);
    if let Err(seawall::Error::Standby { dir, standby, problem: StandbyProblem::Missing }) = &log {
        return Err(Failure::Undone(format!(
            "the log in {} has a standby in {}, which is missing or empty and may have held acknowledged records. Check \
             that its volume is mounted; if it has moved, give its new path to the command verify with --standby. If \
             only its superblock is gone, run `{}`",
            dir.display(),
            standby.display(),
            repair_command(dir)
        )));
    }
    let log = match log {
        Ok(log) => log,
        // The groups are skipped, so only a verdict of corruption can be trusted.
        Err(e) => {
            let found = of_records(seawall::inspect::verify_on_with(disk, progress())?, None)?;
            return if found.verdict == Verdict::Damaged { Ok(found) } else { Err(e.into()) };
        }
    };
    keys::check_given(&log)?;
    let mut kind = space_usage::likely_kind(disk.path(), &log);
    let found = loop {
        match kind {
            Kind::Raft => break verify_raft(disk, &log, progress())?,
            Kind::Groups => break verify_groups(disk, &log, progress())?,
            Kind::Records => {}
        }
        let report = log.verify(progress())?;
        kind = space_usage::certain_kind(disk.path(), &log)?;
        if kind == Kind::Records {
            break of_records(report, Some(&log))?;
        }
    };
    Ok(Verified { viewed: Some(Viewed { log, kind }), ..found })
}

/// Completes the verification of a log without groups.
fn of_records(log: VerifyReport, view: Option<&LogView>) -> Result<Verified, Failure> {
    if let Some(altered) = view.and_then(|view| view.authenticate().into_iter().next()) {
        return Err(Failure::Damaged(altered.to_string()));
    }
    let missing: Vec<_> = view.and_then(|view| view.check_keys().err()).into_iter().collect();
    Ok(Verified {
        verdict: log.verdict(),
        log,
        groups: None,
        unchecked: unchecked(&[], &missing)?,
        viewed: None,
    })
}

/// Says that `checks` were left out because of the codecs or keys that are `missing`. If keys were
/// given, a missing one is an error.
fn unchecked(checks: &[&str], missing: &[seawall::Error]) -> Result<Vec<String>, Failure> {
    let describe = |missing: &seawall::Error| {
        let mut checks = checks.to_vec();
        match missing {
            seawall::Error::MissingKey { .. } if keys::are_given() => return Err(missing.clone().into()),
            seawall::Error::MissingKey { .. } => checks.push("whether the data decrypts"),
            _ => {}
        }
        Ok(format!("{}. {}", checks.join("; "), without_rust_names(missing)))
    };
    missing.iter().map(describe).collect()
}

fn verify_groups(
    disk: &Arc<dyn Disk>,
    log: &LogView,
    progress: impl FnMut(VerifyProgress),
) -> Result<Verified, Failure> {
    let found = seawall::groups::inspect::verify_from(Some(log), disk, &open_log_view::options(), progress)?;
    let verdict = found.verdict();
    let problems = found.problems.iter().map(Problem::from).collect();
    let groups = OfGroups { groups: found.groups, snapshots: None, problems };
    let unchecked = unchecked(&["the groups' states and the streams' names"], &found.unchecked)?;
    Ok(Verified { log: found.log, verdict, groups: Some(groups), unchecked, viewed: None })
}

#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
fn verify_raft(
    disk: &Arc<dyn Disk>,
    log: &LogView,
    progress: impl FnMut(VerifyProgress),
) -> Result<Verified, Failure> {
    use seawall::raft::RaftOptions;
    let options = RaftOptions::new().wal(open_log_view::options());
    let found = seawall::raft::inspect::verify_from(Some(log), disk, &options, progress)?;
    let verdict = found.verdict();
    let problems = found.problems.iter().map(Problem::from).collect();
    let groups = OfGroups { groups: found.groups, snapshots: Some(found.snapshots), problems };
    let checks = ["the groups' votes, commit indexes and members", "whether every snapshot exists"];
    let unchecked = unchecked(&checks, &found.unchecked)?;
    Ok(Verified { log: found.log, verdict, groups: Some(groups), unchecked, viewed: None })
}

#[cfg(not(any(feature = "raft-protobuf", feature = "raft-prost")))]
fn verify_raft(_: &Arc<dyn Disk>, _: &LogView, _: impl FnMut(VerifyProgress)) -> Result<Verified, Failure> {
    Err(Failure::Undone("this build has no Raft layer".to_owned()))
}

/// The document of `--json`.
#[derive(Serialize)]
struct Document<'a> {
    /// Whether no corruption was found and no check was left out.
    ok: bool,
    /// Whether no check was left out.
    complete: bool,
    verdict: Verdict,
    #[serde(flatten)]
    log: &'a VerifyReport,
    groups: Option<GroupsDocument>,
    unchecked: &'a [String],
}

#[derive(Serialize)]
struct GroupsDocument {
    count: usize,
    snapshots: Option<usize>,
    problems: Vec<String>,
}

fn document(found: &Verified) -> Document<'_> {
    Document {
        ok: found.verdict != Verdict::Damaged && found.is_complete(),
        complete: found.is_complete(),
        verdict: found.verdict,
        log: &found.log,
        unchecked: &found.unchecked,
        groups: found.groups.as_ref().map(|of| GroupsDocument {
            count: of.groups,
            snapshots: of.snapshots,
            problems: of.problems.iter().map(ToString::to_string).collect(),
        }),
    }
}

#[cfg(test)]
mod tests {
    use seawall::groups::GroupOptions;
    use seawall::io::sim::{Call, Fault, FaultPlan, SimDisk, Trigger};

    use super::*;

    #[test]
    fn a_passing_read_error_does_not_hide_the_groups() {
        let written = SimDisk::new();
        let log = GroupOptions::new().open_on(Arc::new(written.clone())).unwrap();
        log.create_group(1, None).unwrap();
        log.close().unwrap();
        for read in 0..40 {
            let disk = written.kill();
            disk.plan(FaultPlan::none().with(Trigger::Nth(Call::Read, read), Fault::Os(5)));
            let disk: Arc<dyn Disk> = Arc::new(disk);
            if let Ok(found) = verify_disk(&disk) {
                assert!(found.groups.is_some() || found.verdict == Verdict::Damaged, "read {read}");
            }
        }
    }
}
