//! `seawall archive restore`, and `seawall restore`, which it was called first.

use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use indicatif::HumanBytes;
use seawall::Lsn;
use seawall::error::quoted;
use seawall_archive::{Moment, Plan, Store, moments};
use serde_json::json;

use super::place::{document, failed, moment, open, watched};
use super::replicas::prepare;
use crate::exit::Health;
use crate::failure::Failure;
use crate::new_log::NewLog;
use crate::output::{say, warn};
use crate::time;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The directory of the archive
    archive: PathBuf,
    /// The directory of the restored log: missing or empty
    dir: PathBuf,
    #[command(flatten)]
    how: How,
}

/// As the command was called first, when it listed the moments as well.
#[derive(clap::Args)]
pub(crate) struct EarlierArgs {
    /// The directory of the archive
    archive: PathBuf,
    /// The directory of the restored log: missing or empty; without it, the moments that were saved are listed
    dir: Option<PathBuf>,
    #[command(flatten)]
    how: How,
}

#[derive(clap::Args)]
struct How {
    /// Restore the log as it was at the end of this second, in UTC, such as "2026-12-21 03:00:00"; otherwise the last moment
    #[arg(long, value_name = "TIME", value_parser = time::parse, requires = "dir")]
    at: Option<u64>,
    /// Restore only what is below this address
    #[arg(long, value_name = "LSN", requires = "dir", conflicts_with = "at")]
    below: Option<u64>,
    /// For Raft groups whose nodes are ALL restored from this archive, as of the same time: the log is for this NODE, and its replicas may vote at
    /// once. Otherwise they wait until the other members have brought them up to date. The guide has the steps: "archives"
    #[arg(long, value_name = "NODE", requires = "dir")]
    whole_cluster: Option<u64>,
    /// Only show what would be done
    #[arg(long, requires = "dir")]
    dry_run: bool,
}

pub(crate) fn run(args: &Args, as_json: bool) -> Result<Health, Failure> {
    restore(&args.archive, &args.dir, &args.how, as_json)
}

pub(crate) fn run_earlier(args: &EarlierArgs, as_json: bool) -> Result<Health, Failure> {
    match &args.dir {
        Some(dir) => restore(&args.archive, dir, &args.how, as_json),
        None => list(&open(&args.archive)?, as_json),
    }
}

fn restore(archive: &Path, dir: &Path, how: &How, as_json: bool) -> Result<Health, Failure> {
    let store = &open(archive)?;
    let wanted = match (how.at, how.below) {
        (Some(at), _) => Moment::At(UNIX_EPOCH + Duration::from_secs(at)),
        (_, Some(lsn)) => Moment::Below(Lsn::new(lsn)),
        _ => Moment::Latest,
    };
    let mut plan = Plan::new(store, wanted).map_err(|e| failed(store, e))?;
    if let Some(node) = how.whole_cluster {
        plan = plan.for_node(node);
    }
    if let Some(room) = room(dir).filter(|room| *room < plan.bytes()) {
        let (needed, room) = (HumanBytes(plan.bytes()), HumanBytes(room));
        warn(&format!("{} has room for {room}, and {needed} may be needed", dir.display()));
    }
    if how.dry_run {
        return dry_run(&plan, dir, as_json);
    }
    // Nobody sees it before it is whole and its replicas know what they may do. It belongs to whoever the archive belongs to.
    let new = NewLog::beside(dir, &archive.join("moments"), ".restoring")?;
    let restored = watched("restoring", as_json, |progress| plan.restore(new.at(), progress));
    let restored = restored.map_err(|e| failed(store, e))?;
    let replicas = prepare(new.at(), how.whole_cluster)?;
    new.place()?;
    let (end, segments, bytes) = (restored.end.get(), restored.segments, restored.bytes);
    if as_json {
        let document = json!({
            "end_lsn": end, "segments": segments, "bytes": bytes, "done": true, "from": document(plan.saved()),
            "waiting_groups": replicas.waiting, "removed_groups": replicas.removed,
        });
        say!("{document:#}");
    } else {
        say!("{}: {segments} segments with {bytes} bytes, up to LSN {end}", dir.display());
        if replicas.waiting > 0 {
            say!(
                "{} Raft groups have other voters: their replicas here follow, but neither vote nor campaign until they have again what they acknowledged \
                 after that moment. If no other node is left, see --whole-cluster",
                replicas.waiting
            );
        }
        if replicas.removed > 0 {
            say!("{} groups are left out, because this node is no member of them", replicas.removed);
        }
        say!("Look at it, and check it:\n  seawall inspect {0}\n  seawall verify {0}", quoted(dir));
    }
    Ok(Health::Good)
}

fn dry_run(plan: &Plan<'_>, dir: &Path, as_json: bool) -> Result<Health, Failure> {
    let mut there = std::fs::read_dir(dir).into_iter().flatten().map_while(Result::ok);
    // What an interrupted restore has left is no hindrance.
    if there.any(|entry| entry.file_name() == "superblock") {
        return Err(taken(dir));
    }
    if as_json {
        let document = json!({
            "segments": plan.segments(), "bytes": plan.bytes(), "done": false, "from": document(plan.saved()),
        });
        say!("{document:#}");
        return Ok(Health::Good);
    }
    say!(
        "{}: up to {} segments with {} would be restored",
        dir.display(),
        plan.segments(),
        HumanBytes(plan.bytes())
    );
    say!("from what was saved at {}", moment(plan.saved()));
    say!("nothing was written; leave out --dry-run to do it");
    Ok(Health::Good)
}

/// The free space where the directory is or will be.
fn room(dir: &Path) -> Option<u64> {
    let dir = std::path::absolute(dir).ok()?;
    fs2::available_space(dir.ancestors().find(|above| above.is_dir())?).ok()
}

fn taken(dir: &Path) -> Failure {
    Failure::Undone(format!(
        "{}: it is not empty; a new log needs a missing or an empty directory",
        dir.display()
    ))
}

fn list(store: &dyn Store, as_json: bool) -> Result<Health, Failure> {
    let moments = moments(store)?;
    if as_json {
        say!("{:#}", json!({ "moments": moments.into_iter().map(document).collect::<Vec<_>>() }));
    } else if moments.is_empty() {
        say!("nothing was saved yet");
    } else {
        moments.into_iter().for_each(|saved| say!("{}", moment(saved)));
    }
    Ok(Health::Good)
}
