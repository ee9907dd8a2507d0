//! `seawall repair`: plans and applies the repair of a corrupt log.

mod args;
mod detach_standby;
mod drop_groups;
mod from_peer;
pub(crate) mod log_and_undo_dirs;
mod print;
mod remaining_groups;
pub(crate) mod undo;

use seawall::error::Corruption;
use seawall::repair::{Choice, Layer, Plan, Repaired};
use seawall::{LogView, SegmentId};

pub(crate) use self::args::Args;
pub(crate) use self::drop_groups::{Cost, cost};
use self::log_and_undo_dirs::{open_both, undo_dir};
use self::print::{document, print_end, print_plan, print_problems};
use self::remaining_groups::RemainingGroups;
use self::undo::{undo, with_undo_hint};
use crate::exit_status::Health;
use crate::failure::Failure;
use crate::output::{Format, say};
use crate::{open_log_view, space_usage};

pub(crate) fn run(args: &Args, format: Format) -> Result<Health, Failure> {
    if args.give_up_standby {
        return detach_standby::detach(args, format);
    }
    let disk = open_both(args)?;
    if args.undo {
        return undo(args, &disk, format);
    }
    // Without the keys, no plan could show what it costs, or that a cheaper repair exists. A log
    // that cannot be viewed at all is left to the plan.
    if let Ok(log) = LogView::open_damaged_on(&disk) {
        open_log_view::decoding(log).check_keys()?;
    }
    if let Some(other) = &args.from {
        return from_peer::run(args, &disk, other, format);
    }
    if args.drop_groups {
        let (problems, done) = drop_groups::run(args, &disk, format)?;
        return Ok(health(done.as_ref(), &problems));
    }
    let mut plan = Plan::of(&disk, choice(args))?;
    let groups = RemainingGroups::of(&args.dir, &plan);
    let problems = [plan.problems(), groups.as_ref().map_or(&[], RemainingGroups::tombstones)].concat();
    if let Some(Layer { directory, ending }) = space_usage::files_of_raft(&args.dir) {
        plan = plan.with_directory(directory, ending);
    }
    let done = match args.yes {
        true => {
            let undo_dir = undo_dir(args)?;
            Some(with_undo_hint(args, || plan.apply(undo_dir.as_ref()))?)
        }
        false => None,
    };
    if format == Format::Json {
        say!("{:#}", document(&plan, &problems, groups.as_ref(), done.as_ref()));
    } else {
        print_problems(&problems);
        print_plan(&plan, args);
        if let Some(groups) = &groups {
            groups.print();
        }
        print_end(args, &plan, &problems, done.as_ref());
    }
    Ok(health(done.as_ref(), &problems))
}

fn choice(args: &Args) -> Choice {
    match (args.cut, args.rebuild_superblock) {
        (true, _) => Choice::Cut,
        (_, true) => Choice::RebuildSuperblock { owner: args.owner, oldest: args.oldest.map(SegmentId::new) },
        _ => Choice::RebuildFooters,
    }
}

/// Success if a repair was applied or none was needed.
fn health(done: Option<&Repaired>, problems: &[Corruption]) -> Health {
    if done.is_some_and(|d| d.undo_dir.is_some()) || problems.is_empty() {
        Health::Good
    } else {
        Health::Damaged
    }
}
