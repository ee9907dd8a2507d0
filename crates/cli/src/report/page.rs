//! Renders the report as HTML. The page is self-contained, readable on a phone and in print, and
//! follows the viewer's light or dark scheme. Symbols accompany colours, so that it is readable
//! without them.

use std::path::Path;

use indicatif::HumanBytes;
use maud::{DOCTYPE, Html, html};
use seawall::Verdict;
use seawall::error::{Corruption, quoted};

use super::advice::{self, Answer, Grade, Step};
use super::facts::{Contents, Facts, Files, Standby};
use crate::groups::{Row, State};
use crate::open_log_view::CHANGED;
use crate::phrases::list;
use crate::space_usage::Segment;
use crate::time::utc;
use crate::verify::Problem;

const STYLE: &str = include_str!("page.css");

/// Maximum number of groups listed; a log may have ten thousand.
const GROUPS: usize = 50;

pub(super) fn html(facts: &Facts) -> String {
    let (class, sign, verdict) = match facts.found.verdict {
        Verdict::Whole if !facts.found.is_complete() => {
            ("look", "?", "No corruption was found, but the check is incomplete")
        }
        Verdict::Whole => ("good", "✓", "The log is intact"),
        Verdict::Cuts => ("look", "✂", "The log opens, but its torn tail will be truncated"),
        Verdict::Damaged => ("bad", "✕", "The log is corrupt"),
    };
    let name = facts.dir.display().to_string();
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                title { (sign) " " (name) }
                style { (Html::from_already_escaped_const(STYLE)) }
            }
            body {
                header class=(class) {
                    h1 { span.sign { (sign) } " " (verdict) }
                    p { code { (name) } }
                }
                (answers(&advice::answers(facts)))
                @if facts.are_uncertain() { p { strong { "Look again: " } (CHANGED) "." } }
                @for what in &facts.found.unchecked { p { strong { "Not checked: " } (what) "." } }
                section { h2 { "What to do next" } (steps(&advice::steps(facts))) }
                @if facts.found.verdict != Verdict::Whole { section { h2 { "What was found" } (problems(facts)) } }
                @match &facts.contents {
                    Ok(contents) => (tables(facts, contents)),
                    Err(why) => section { h2 { "Contents" } p { "Nothing can be read: " (why) } },
                }
                (about(facts))
            }
        }
    };
    page.into_string()
}

fn class(grade: Grade) -> &'static str {
    match grade {
        Grade::Good => "good",
        Grade::Look => "look",
        Grade::Bad => "bad",
    }
}

fn answers(answers: &[Answer]) -> Html {
    html! {
        div.answers {
            @for answer in answers {
                section class=(class(answer.grade)) {
                    h2 { (answer.question) }
                    p.short { (answer.short) }
                    p { (answer.more) }
                }
            }
        }
    }
}

fn steps(steps: &[Step]) -> Html {
    if steps.is_empty() {
        return html! { p { "Nothing." } };
    }
    html! {
        ol {
            @for step in steps {
                li {
                    (step.what)
                    @if let Some(command) = &step.command { pre { (command) } }
                }
            }
        }
    }
}

fn problems(facts: &Facts) -> Html {
    let report = &facts.found.log;
    let of_groups = facts.found.groups.as_ref().map_or(&[][..], |of| &of.problems);
    html! {
        ul.found {
            @for problem in &report.problems { (damage(problem)) }
            @for problem in of_groups.iter().take(GROUPS) {
                @match problem {
                    Problem::File(c) => (damage(c)),
                    Problem::Incomplete { group, what, .. } => li { strong { "group " (group) " is incomplete" } ": " (what) },
                    Problem::Inconsistent(message) | Problem::Other(message) => li { (message) },
                }
            }
            @if of_groups.len() > GROUPS {
                li { "and " (of_groups.len() - GROUPS) " problems more: " code { "seawall verify " (quoted(&facts.dir)) } }
            }
            @for cut in &report.torn { li { "An open would " (cut) } }
        }
    }
}

fn damage(problem: &Corruption) -> Html {
    let file = problem.file.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    let what = match problem.missing {
        Some(id) => format!("segment {id}, which this file names, is missing"),
        None => problem.reason.to_string(),
    };
    let streams: Vec<u64> = problem.hit.iter().map(|hit| hit.stream).collect();
    let first = problem.lsns.start;
    let end = problem.lsns.end;
    html! {
        li title=(problem) {
            strong { (what) } br; code { (file) } " at offset " (problem.offset)
            @if first < end {
                br; "LSN " (first) @if end.get() == u64::MAX { " and all after it" } @else { " to " (end) }
            }
            @if !streams.is_empty() { "; affects " (list("group", &streams)) }
        }
    }
}

fn tables(facts: &Facts, contents: &Contents) -> Html {
    html! {
        section {
            h2 { "Map" }
            (Html::from_already_escaped(contents.map.svg()))
        }
        @if let Some(rows) = &contents.groups {
            section {
                h2 { "Groups" }
                @if facts.found.verdict == Verdict::Damaged {
                    p.faint { "As far as they can be read: a group may have had more." }
                }
                (groups(&facts.dir, rows))
            }
        }
        section { h2 { "Segments" } (segments(facts, contents)) }
    }
}

fn groups(dir: &Path, rows: &[Row]) -> Html {
    let mut largest: Vec<&Row> = rows.iter().filter(|row| !row.is_auxiliary).collect();
    largest.sort_by_key(|row| std::cmp::Reverse(row.total.live));
    let has_streams = rows.iter().any(|row| row.stream.is_some());
    let is_raft = !rows.iter().any(|row| matches!(row.state, State::Plain { .. }));
    html! {
        div.wide { table {
            tr {
                th { "group" } th { "live" } th { "oldest segment" } th { "first" } th { "last" }
                @if is_raft { th { "term" } th { "commit" } th { "applied" } th { "snapshot" } th { "members" } }
                @if has_streams { th.text { "stream" } th { "offsets" } }
            }
            @for row in largest.iter().take(GROUPS) {
                tr {
                    td { (row.id) } td { (HumanBytes(row.total.live)) }
                    td { @if let Some(pin) = row.pins.first() { (pin.segment) } @else { "-" } }
                    (state(&row.state))
                    @if let Some(stream) = &row.stream {
                        td.text { (crate::stream_display::quoted(&stream.name)) } td { (format!("{:?}", stream.offsets)) }
                    }
                }
            }
        } }
        @if largest.len() > GROUPS { p.faint { "and " (largest.len() - GROUPS) " smaller ones: " code { "seawall groups " (quoted(dir)) } } }
    }
}

fn state(state: &State) -> Html {
    match state {
        #[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
        State::Raft(s) => html! {
            td { (s.first_index) } td { (s.last_index) } td { (s.term) } td { (s.commit) } td { (s.applied) }
            td { @if let Some((index, _)) = s.snapshot { (index) } @else { "none" } }
            td { (crate::groups::members(s)) }
        },
        State::Plain { first, end, .. } => html! { td { (first) } td { (end.saturating_sub(1)) } },
    }
}

fn segments(facts: &Facts, contents: &Contents) -> Html {
    let has_footer = |s: &Segment| facts.found.log.segments.iter().any(|of| of.id.get() == s.id && of.footer);
    html! {
        div.wide { table {
            tr {
                th { "segment" } th { "first LSN" } th { "end LSN" } th { "records" } th { "bytes" }
                @if contents.groups.is_some() { th { "live" } } th.text { "footer" }
            }
            @for s in &contents.segments {
                tr {
                    td { (s.id) } td { (s.first) } td { (s.end) } td { (s.records) } td { (HumanBytes(s.bytes)) }
                    @if contents.groups.is_some() { td { (HumanBytes(s.live())) } }
                    td.text { (if has_footer(s) { "yes" } else { "no" }) }
                }
            }
        } }
    }
}

fn about(facts: &Facts) -> Html {
    let report = &facts.found.log;
    let files = |files: &Files| format!("{} files, {}", files.count, HumanBytes(files.bytes));
    let time = |time: Option<u64>| time.map_or("unknown".to_owned(), utc);
    html! {
        section {
            h2 { "About" }
            dl {
                dt { "generated" } dd { (utc(facts.now)) ", by seawall " (env!("CARGO_PKG_VERSION")) }
                dt { "last written" } dd { (time(facts.files.written)) }
                dt { "log" } dd { (report.uuid.map_or("unknown".to_owned(), |uuid| uuid.to_string())) }
                dt { "owner" } dd { (report.owner.map_or("none".to_owned(), |owner| owner.to_string())) }
                @if let Some(Standby { dir, disk }) = &facts.standby {
                    dt { "standby" }
                    dd { (dir.display()) @if let Some(disk) = disk { ", " (HumanBytes(disk.free)) " free of " (HumanBytes(disk.size)) } }
                }
                dt { "segment files" } dd { (files(&facts.files)) }
                @if facts.snapshots.count > 0 {
                    dt { "snapshots" } dd { (files(&facts.snapshots)) ", the newest of " (time(facts.snapshots.written)) }
                }
                @if !report.foreign.is_empty() { dt { "not part of the log" } dd { (report.foreign.join(", ")) } }
            }
        }
    }
}
