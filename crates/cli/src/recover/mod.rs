//! `seawall recover`: forces new members on Raft groups that have lost their quorum.

mod apply;
mod args;
mod choose_replica;
mod empty_voters;
mod marked_voters;
mod print;
mod replica_origins;
mod restored_voters;
mod unmark;

use std::collections::BTreeSet;

use seawall::raft::RaftOptions;
use seawall::raft::lost_quorum::Survey;

use self::apply::apply;
pub(crate) use self::args::Args;
use self::choose_replica::Decision;
use crate::exit_status::Health;
use crate::failure::Failure;
use crate::open_log_view;
use crate::output::{Format, say};
use crate::phrases::list;
use crate::repair::log_and_undo_dirs::open;
use crate::space_usage;

pub(crate) fn run(args: &Args, format: Format) -> Result<Health, Failure> {
    let of_one = [("--undo-dir", args.undo_dir.is_some()), ("--node-id", args.node_id.is_some())];
    if let Some((flag, _)) = of_one.iter().find(|(_, given)| *given && args.dirs.len() > 1) {
        return Err(Failure::Undone(format!("{flag} is for a single DIR; leave it out")));
    }
    if args.restored && args.voters.is_empty() {
        return unmark::run(args, format);
    }
    let surveys = surveys(args)?;
    let mut decisions = Vec::new();
    for group in chosen(args, &surveys) {
        decisions.push(Decision::of(group, args, &surveys)?);
    }
    empty_voters::check(args, &surveys, &mut decisions)?;
    marked_voters::check(args, &surveys, &mut decisions)?;
    restored_voters::check(args, &surveys, &mut decisions)?;
    let losing: Vec<u64> = decisions.iter().filter(|it| it.loses_data()).map(|it| it.group).collect();
    let is_refused = args.yes && !losing.is_empty() && !args.accept_loss;
    let done = if args.yes && !is_refused { apply(args, &surveys, &decisions)? } else { Vec::new() };
    if format == Format::Json {
        say!("{:#}", print::document(args, &decisions, &done));
    } else {
        print::text(args, &decisions, &done);
    }
    if is_refused {
        return Err(Failure::Undone(format!(
            "the recovery would lose data of {}. Change --voters as the plan says, or add --accept-loss",
            list("group", &losing)
        )));
    }
    let has_skipped = decisions.iter().any(Decision::is_skipped);
    Ok(if args.yes && has_skipped { Health::Damaged } else { Health::Good })
}

fn surveys(args: &Args) -> Result<Vec<Survey>, Failure> {
    let mut options = RaftOptions::new().wal(open_log_view::options());
    if let Some(id) = args.node_id {
        options = options.node_id(id);
    }
    let mut surveys: Vec<Survey> = Vec::new();
    for dir in &args.dirs {
        space_usage::refuse_other_protocol(dir)?;
        let survey = match args.all_groups {
            true => Survey::of(&open(dir)?, &options)?,
            false => Survey::of_groups(&open(dir)?, &options, &args.group)?,
        };
        if survey.node().is_some() && surveys.iter().any(|s| s.node() == survey.node()) {
            let dir = dir.display();
            let node = survey.node().unwrap_or_default();
            let why = format!("{dir} is a second directory of node {node}: give the newer one only");
            return Err(Failure::Undone(why));
        }
        surveys.push(survey);
    }
    Ok(surveys)
}

fn chosen(args: &Args, surveys: &[Survey]) -> BTreeSet<u64> {
    if args.all_groups {
        surveys.iter().flat_map(|survey| survey.replicas().map(|replica| replica.group)).collect()
    } else {
        args.group.iter().copied().collect()
    }
}
