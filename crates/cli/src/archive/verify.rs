//! `seawall archive verify`.

use std::path::Path;

use anstyle::AnsiColor;
use indicatif::HumanBytes;
use seawall_archive::{Error, Report, verify};
use serde_json::{Value, json};

use super::place::{document, failed, moment, open, watched};
use crate::exit::Health;
use crate::failure::Failure;
use crate::output::say;
use crate::style;

/// As many lost moments are listed.
const SHOWN: usize = 10;

pub(crate) fn run(archive: &Path, as_json: bool) -> Result<Health, Failure> {
    let store = open(archive)?;
    let report = watched("verifying", as_json, |progress| verify(&store, progress));
    let report = report.map_err(|e| failed(&store, e))?;
    if as_json {
        of_program(&report)
    } else {
        of_person(&report)
    }
    Ok(if report.is_ok() { Health::Good } else { Health::Damaged })
}

fn of_program(report: &Report) {
    let problem = |e: &Error| match e {
        Error::Damaged { name, what } => json!({ "object": name, "what": what }),
        other => json!({ "object": Value::Null, "what": other.to_string() }),
    };
    let document = json!({
        "ok": report.is_ok(), "moments": report.moments, "bytes": report.bytes,
        "problems": report.problems.iter().map(problem).collect::<Vec<_>>(),
        "lost": report.lost.iter().copied().map(document).collect::<Vec<_>>(),
        "last": report.last.map(document),
    });
    say!("{document:#}");
}

fn of_person(report: &Report) {
    say!("{} moments, {} read", report.moments, HumanBytes(report.bytes));
    for problem in &report.problems {
        let text = match problem {
            Error::Damaged { name, what } => format!("{name}: {what}"),
            other => other.to_string(),
        };
        say!("{}", style::wrong(&text));
    }
    if report.is_ok() {
        say!("{}", style::in_colour("whole: every moment can be restored", AnsiColor::Green));
        return;
    }
    say!(
        "{}",
        style::wrong(&format!(
            "damaged: {} of {} moments cannot be restored",
            report.lost.len(),
            report.moments
        ))
    );
    report.lost.iter().take(SHOWN).for_each(|lost| say!("  {}", moment(*lost)));
    if let Some(more) = report.lost.len().checked_sub(SHOWN).filter(|more| *more > 0) {
        say!("  and {more} more");
    }
    match report.last {
        Some(last) => say!("the last one that can: {}", moment(last)),
        None => say!("none can be restored"),
    }
}
