//! `seawall archive verify`.

use anstyle::AnsiColor;
use indicatif::HumanBytes;
use seawall_archive::{Error, Report, verify};
use serde_json::{Value, json};

use super::location::Location;
use super::print::{self, point, point_json, with_progress};
use crate::exit_status::Health;
use crate::failure::Failure;
use crate::output::{Format, say};
use crate::style;

/// Text output lists at most this many lost restore points.
const SHOWN: usize = 10;

pub(super) fn run(location: &Location, format: Format) -> Result<Health, Failure> {
    let store = &*location.open()?;
    let report = with_progress("verifying", format, |progress| verify(store, progress));
    let report = report.map_err(|e| location.failed(store, e))?;
    if format == Format::Json {
        print_json(&report);
    } else {
        print_text(&report);
    }
    Ok(if report.is_ok() { Health::Good } else { Health::Damaged })
}

fn print_json(report: &Report) {
    let problem = |e: &Error| match e {
        Error::Damaged { name, what } => json!({ "object": name, "what": what }),
        other => json!({ "object": Value::Null, "what": other.to_string() }),
    };
    let document = json!({
        "ok": report.is_ok(), "moments": report.moments, "bytes": report.bytes,
        "problems": report.problems.iter().map(problem).collect::<Vec<_>>(),
        "lost": report.lost.iter().copied().map(point_json).collect::<Vec<_>>(),
        "last": report.last.map(point_json), "gaps": print::gaps_json(&report.gaps),
        "ranges": print::ranges_json(&report.ranges), "timelines": print::timelines_json(&report.timelines),
    });
    say!("{document:#}");
}

fn print_text(report: &Report) {
    say!("{} restore points, {} checked", report.moments, HumanBytes(report.bytes));
    for problem in &report.problems {
        let text = match problem {
            Error::Damaged { name, what } => format!("{name}: {what}"),
            other => other.to_string(),
        };
        say!("{}", style::wrong(&text));
    }
    print::coverage(&report.ranges, &report.timelines);
    print::gaps(&report.gaps);
    if report.is_ok() {
        let (exception, colour) = match report.gaps.is_empty() {
            true => ("", AnsiColor::Green),
            false => (", but nothing within the gaps", AnsiColor::Yellow),
        };
        let verdict = format!("intact: every restore point can be restored{exception}");
        say!("{}", style::in_colour(&verdict, colour));
        return;
    }
    let lost = report.lost.len();
    let all = report.moments;
    say!("{}", style::wrong(&format!("damaged: {lost} of {all} restore points cannot be restored")));
    report.lost.iter().take(SHOWN).for_each(|lost| say!("  {}", point(*lost)));
    if lost > SHOWN {
        say!("  and {} more", lost - SHOWN);
    }
    match report.last {
        Some(last) => say!("the last one that can: {}", point(last)),
        None => say!("none can be restored"),
    }
}
