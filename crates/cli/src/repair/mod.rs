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
pub(crate) use self::planned::{Cost, cost};
use self::planned::{Planned, opens};
use self::undo::{undo, with_undo_hint};
use crate::exit_status::Health;
use crate::failure::Failure;
use crate::output::{Format, say};
use crate::space_usage::Kind;
use crate::verify::{Problem, verify_disk};

pub(crate) fn run(args: &Args, format: Format) -> Result<Health, Failure> {
    if args.give_up_standby {
        return detach_standby::detach(args, format);
    }
    let disk = open_both(args)?;
    if args.undo {
        return undo(args, &disk, format);
    }
    let mut planned = Planned::of(args, &disk)?;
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
        Outcome { done: Some(done), condition: condition(args, planned.kind(), format)? }
    } else {
        let condition = if planned.is_intact() { Condition::Verifies } else { Condition::Unchanged };
        Outcome { done: None, condition }
    };
    match &mut document {
        Some(document) => say!("{:#}", document::with_outcome(document, &outcome)),
        None => plan_text::print_outcome(args, &planned, &outcome),
    }
    if args.yes && outcome.condition == Condition::Verifies {
        crate::output::flush();
        log_and_undo_dirs::finish_losses(planned.unfinished_losses());
    }
    Ok(match outcome.condition {
        Condition::Verifies => Health::Good,
        Condition::Opens if args.only().is_some() => Health::Good,
        Condition::Opens | Condition::Closed | Condition::Unchanged => Health::Damaged,
    })
}

/// Verifies the repaired log, as `seawall verify` would.
fn condition(args: &Args, kind: Kind, format: Format) -> Result<Condition, Failure> {
    let disk = log_and_undo_dirs::open(&args.dir)?;
    let found = verify_disk(&disk, format)?;
    if found.verdict != Verdict::Damaged {
        return Ok(Condition::Verifies);
    }
    let mut of_groups = found.groups.iter().flat_map(|groups| &groups.problems);
    let is_refused =
        of_groups.any(|problem| matches!(problem, Problem::Incomplete { .. } | Problem::Other(_)));
    Ok(if opens(&disk, kind, is_refused) { Condition::Opens } else { Condition::Closed })
}
