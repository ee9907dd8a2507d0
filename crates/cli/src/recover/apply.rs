//! Applies the planned recoveries, each in the directory of its replica.

use std::path::PathBuf;

use seawall::raft::lost_quorum::{Recovery, Survey};
use seawall::repair::Repaired;

use super::args::Args;
use super::choose_replica::{Decision, Outcome};
use crate::failure::Failure;
use crate::repair::log_and_undo_dirs::{complete_copies, undo_disk};
use crate::repair::undo;

pub(super) const NEVER_AGAIN: &str = "THE NODES THAT LEAVE MUST NEVER BE STARTED AGAIN ON THEIR OLD DIRECTORIES: a majority of them would continue as the old group. \
                           Make sure that nothing starts them, and keep a directory until its other groups no longer need it";

/// The result for one directory.
pub(super) struct Done {
    pub(super) dir: PathBuf,
    pub(super) repaired: Repaired,
}

/// Extends an error with the directories that were already modified, including `here` if it may be
/// partly recovered.
fn with_partial_progress(
    e: Failure,
    args: &Args,
    done: &[Done],
    here: Option<(&PathBuf, PathBuf)>,
) -> Failure {
    let again = match args.undo_dir {
        // The directory given with `--undo-dir` is no longer empty, so a second attempt needs
        // another one.
        Some(_) => "the same directory and another `--undo-dir`",
        None => "the same directories",
    };
    let done = done.iter().filter_map(|Done { dir, repaired }| Some((dir, repaired.undo_dir.clone()?)));
    let written = done.chain(here).map(|(dir, undo_dir)| {
        format!(
            "\n{} IS WRITTEN ALREADY. Repeat the command with {again}, which continues with the others, or \
             restore it:\n  {}",
            dir.display(),
            undo::command(dir, &undo_dir)
        )
    });
    let written: String = written.collect();
    let told = |why: String| format!("{why}{written}\n{NEVER_AGAIN}");
    match e {
        _ if written.is_empty() => e,
        Failure::Damaged(why) => Failure::Damaged(told(why)),
        Failure::Undone(why) => Failure::Undone(told(why)),
    }
}

pub(super) fn apply(
    args: &Args,
    surveys: &[Survey],
    decisions: &[Decision<'_>],
) -> Result<Vec<Done>, Failure> {
    let undo_dir = undo_disk(args.undo_dir.as_deref())?;
    let mut done = Vec::new();
    for (number, (survey, dir)) in surveys.iter().zip(&args.dirs).enumerate() {
        let here = decisions.iter().filter_map(|decision| match &decision.outcome {
            Outcome::Recover { in_dir, recovery, .. } if *in_dir == number => Some((**recovery).clone()),
            _ => None,
        });
        let recoveries: Vec<Recovery> = here.collect();
        if recoveries.is_empty() {
            continue;
        }
        let copies = || complete_copies(dir, args.undo_dir.as_deref());
        let before = copies();
        match survey.apply(&recoveries, undo_dir.as_ref()) {
            Ok(repaired) => done.push(Done { dir: dir.clone(), repaired }),
            Err(e) => {
                let here =
                    copies().filter(|copies| Some(copies) != before.as_ref()).map(|copies| (dir, copies));
                return Err(with_partial_progress(e.into(), args, &done, here));
            }
        }
    }
    Ok(done)
}
