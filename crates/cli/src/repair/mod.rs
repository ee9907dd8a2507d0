//! `seawall repair`: plans and applies the repair of a corrupt log.

mod args;
mod detach_standby;
mod document;
mod group_text;
pub(crate) mod log_and_undo_dirs;
mod next_step;
mod outcome;
mod plan_text;
mod planned;
mod remaining_groups;
mod summary;
pub(crate) mod undo;

use seawall::Verdict;

pub(crate) use self::args::Args;
use self::log_and_undo_dirs::{open_both, undo_dir};
use self::outcome::{Condition, Outcome};
use self::planned::Planned;
pub(crate) use self::planned::{Cost, cost};
use self::undo::{undo, with_undo_hint};
use crate::exit_status::Health;
use crate::failure::Failure;
use crate::output::{Format, say};
use crate::space_usage::{Kind, can_read_groups};
use crate::verify::verify_disk;

pub(crate) fn run(args: &Args, format: Format) -> Result<Health, Failure> {
    if args.give_up_standby {
        return detach_standby::detach(args, format);
    }
    let disk = open_both(args)?;
    if args.undo {
        return undo(args, &disk, format);
    }
    let mut planned = Planned::of(args, &disk)?;
    check_oldest(args, &planned)?;
    let consent = args.consent();
    let applies = args.yes && planned.plan().has_steps(consent);
    if format == Format::Text {
        // Before the first change, so that even an interrupted repair has named its loss.
        plan_text::print(args, &planned, applies.then_some(consent));
        crate::output::flush();
    }
    let mut document = (format == Format::Json).then(|| document::of_plan(&planned));
    let outcome = if applies {
        let undo_dir = undo_dir(args)?;
        let done = with_undo_hint(args, || planned.apply(consent, undo_dir.as_ref()))?;
        Outcome { done: Some(done), condition: condition(args)? }
    } else {
        Outcome { done: None, condition: condition_as_found(&planned)? }
    };
    match &mut document {
        Some(document) => say!("{:#}", document::with_outcome(document, &outcome)),
        None => plan_text::print_outcome(args, &planned, &outcome),
    }
    if args.yes && matches!(outcome.condition, Condition::Verifies | Condition::Unchecked) {
        crate::output::flush();
        log_and_undo_dirs::finish_losses(planned.unfinished_losses());
    }
    exit_status(outcome.condition)
}

fn exit_status(condition: Condition) -> Result<Health, Failure> {
    match condition {
        Condition::Verifies => Ok(Health::Good),
        Condition::StillCorrupt | Condition::Unchanged => Ok(Health::Damaged),
        Condition::Unchecked => {
            crate::output::flush();
            Err(Failure::Undone(
                "the groups were not checked, because this tool lacks their codec. Open the log, or call the \
                 library's `verify_on`, in a program that has it"
                    .to_owned(),
            ))
        }
    }
}

/// Fails if `--oldest` names no segment of an intact log, whose plan ignores the option.
fn check_oldest(args: &Args, planned: &Planned) -> Result<(), Failure> {
    if let Some(oldest) = args.oldest
        && planned.is_intact()
        && !planned.plan().diagnosis().view()?.segments().iter().any(|segment| segment.id().get() == oldest)
    {
        return Err(Failure::Undone(format!("the log has no segment {oldest}")));
    }
    Ok(())
}

fn condition_as_found(planned: &Planned) -> Result<Condition, Failure> {
    if !planned.is_intact() {
        return Ok(Condition::Unchanged);
    }
    let is_checked = planned.kind() == Kind::Records || can_read_groups(&planned.plan().diagnosis().view()?);
    Ok(if is_checked { Condition::Verifies } else { Condition::Unchecked })
}

/// Verifies the repaired log, as `seawall verify` would.
fn condition(args: &Args) -> Result<Condition, Failure> {
    let found = verify_disk(&log_and_undo_dirs::open(&args.dir)?)?;
    Ok(match found.verdict {
        Verdict::Damaged => Condition::StillCorrupt,
        Verdict::Whole | Verdict::Cuts if found.is_complete() => Condition::Verifies,
        Verdict::Whole | Verdict::Cuts => Condition::Unchecked,
    })
}
