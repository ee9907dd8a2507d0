//! Derives the report's summary and next steps from the facts. The steps follow the guide's
//! chapters on operation and repair.

use std::collections::BTreeSet;
use std::path::Path;

use indicatif::HumanBytes;
use seawall::Verdict;
use seawall::error::{Corruption, CorruptionReason, quoted};

use super::facts::{Facts, Standby};
use crate::keys;
use crate::phrases::{list, repair_command};
use crate::verify::Problem;

/// The severity of an [`Answer`] in the report's summary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Grade {
    Good,
    Look,
    Bad,
}

/// One of the first questions of an on-call engineer, with its answer.
pub(super) struct Answer {
    pub(super) question: &'static str,
    pub(super) grade: Grade,
    pub(super) short: String,
    pub(super) more: String,
}

/// A recommended action, with its command if there is one.
pub(super) struct Step {
    pub(super) what: String,
    pub(super) command: Option<String>,
}

pub(super) fn answers(facts: &Facts) -> [Answer; 3] {
    [is_it_intact(facts), is_it_full(facts), who_pins_it(facts)]
}

/// The number of corrupt ranges or, if there are none, of problems with groups.
fn places(facts: &Facts) -> usize {
    let of_groups = || facts.found.groups.iter().flat_map(|of| &of.problems);
    let files = of_groups().filter(|problem| matches!(problem, Problem::File(_))).count();
    match facts.found.log.problems.len() + files {
        0 => of_groups().count(),
        places => places,
    }
}

fn is_it_intact(facts: &Facts) -> Answer {
    let (grade, short, more) = match facts.found.verdict {
        Verdict::Whole | Verdict::Cuts if !facts.found.is_complete() => {
            let more = "No corruption was found, but some checks need the log's key or codec.";
            (Grade::Look, "Unknown".to_owned(), more.to_owned())
        }
        Verdict::Whole => {
            (Grade::Good, "Yes".to_owned(), "Every checksum verifies, and it opens as it is.".to_owned())
        }
        Verdict::Cuts => {
            let bytes: u64 = facts.found.log.torn.iter().map(|cut| cut.bytes).sum();
            let more = format!("It opens, and the open truncates a torn tail of {bytes} bytes.");
            (Grade::Look, "Yes, except for a torn tail".to_owned(), more)
        }
        Verdict::Damaged => {
            let short = match places(facts) {
                1 => "No: corrupt".to_owned(),
                places => format!("No: corrupt in {places} places"),
            };
            (Grade::Bad, short, format!("{} {}", opens(facts), harm(facts)))
        }
    };
    Answer { question: "Is it intact?", grade, short, more }
}

fn opens(facts: &Facts) -> &'static str {
    let opens = match &facts.cost {
        // Corruption that affects only individual groups does not prevent an open.
        Some(_) => true,
        None => facts.contents.as_ref().is_ok_and(|contents| !contents.refused),
    };
    if opens { "The log opens, but the corrupt part cannot be read." } else { "The log cannot be opened." }
}

fn harm(facts: &Facts) -> String {
    match (&facts.cost, hit(facts).as_slice()) {
        (Some(cost), _) if cost.groups.is_empty() => "No group needs it any more.".to_owned(),
        (Some(cost), _) => format!("It affects live data of {}.", list("group", &cost.groups)),
        (None, []) => String::new(),
        (None, hit) => format!("The corruption affects {}.", list("group", hit)),
    }
}

/// The groups that the corruption is known to affect.
fn hit(facts: &Facts) -> Vec<u64> {
    let of = |c: &Corruption| c.hit.iter().map(|hit| hit.stream).collect::<Vec<u64>>();
    let mut groups: BTreeSet<u64> = facts.found.log.problems.iter().flat_map(of).collect();
    for problem in facts.found.groups.iter().flat_map(|found| &found.problems) {
        match problem {
            Problem::File(c) => groups.extend(of(c)),
            Problem::Incomplete { group, .. } => groups.extend([*group]),
            Problem::Inconsistent(_) | Problem::Other(_) => {}
        }
    }
    groups.into_iter().collect()
}

fn is_it_full(facts: &Facts) -> Answer {
    let question = "Is it full?";
    let log = format!("The log takes {}", HumanBytes(facts.files.bytes));
    let live: Option<u64> = facts
        .contents
        .as_ref()
        .ok()
        .filter(|contents| contents.groups.is_some())
        .map(|contents| contents.segments.iter().map(|segment| segment.live()).sum());
    let log = match live {
        Some(live) => format!("{log}, of which {} are live.", HumanBytes(live)),
        None => format!("{log}."),
    };
    let log = match &facts.standby {
        Some(Standby { dir, disk: Some(disk) }) if disk.free < facts.files.largest => {
            format!("{log} Its standby {} has no space for another segment.", dir.display())
        }
        _ => log,
    };
    let Some(disk) = &facts.disk else {
        return Answer { question, grade: Grade::Look, short: "Unknown".to_owned(), more: log };
    };
    let free = format!("{} free of {}", HumanBytes(disk.free), HumanBytes(disk.size));
    let (grade, short) = match disk.free {
        // The next segment cannot be allocated.
        free if free < facts.files.largest => (Grade::Bad, "Yes"),
        free if free < disk.size / 10 => (Grade::Look, "Soon"),
        _ => (Grade::Good, "No"),
    };
    Answer { question, grade, short: format!("{short}: {free}"), more: log }
}

fn who_pins_it(facts: &Facts) -> Answer {
    let answer = |short: &str, more: &str| Answer {
        question: "Who pins it?",
        grade: Grade::Good,
        short: short.to_owned(),
        more: more.to_owned(),
    };
    let Ok(contents) = &facts.contents else { return answer("Unknown", "Nothing can be read.") };
    let Some(groups) = &contents.groups else {
        return answer("The application", "It has no groups: the application releases records.");
    };
    let mut by_size: Vec<_> = groups.iter().filter(|row| row.total.live > 0).collect();
    by_size.sort_by_key(|row| std::cmp::Reverse(row.total.live));
    let Some(largest) = by_size.first() else {
        return answer("Nobody", "No group needs anything in it.");
    };
    let short = format!("Group {} holds most: {}", largest.id, HumanBytes(largest.total.live));
    let oldest = groups.iter().filter_map(|row| row.pins.first()).map(|pin| pin.segment).min();
    let of_oldest: Vec<u64> = groups
        .iter()
        .filter(|row| row.pins.first().map(|pin| pin.segment) == oldest)
        .map(|row| row.id)
        .collect();
    let more = oldest.map_or_else(String::new, |oldest| {
        format!("Segment {oldest}, the oldest in use, is held by {}.", list("group", &of_oldest))
    });
    answer(&short, &more)
}

pub(super) fn steps(facts: &Facts) -> Vec<Step> {
    let dir = quoted(&facts.dir);
    let mut steps = match facts.found.verdict {
        Verdict::Whole => Vec::new(),
        Verdict::Cuts => vec![
            Step::new("Start the application: there is no evidence that the torn tail was acknowledged."),
            Step::run(
                "To see the records before the torn tail:",
                format!("seawall dump {dir}{}", keys::arguments()),
            ),
        ],
        Verdict::Damaged => after_damage(facts),
    };
    if is_it_full(facts).grade != Grade::Good && facts.disk.is_some() {
        let what = "Free space: grow the disk, or let the application compact the largest groups and purge.";
        steps.push(Step::run(what, format!("seawall groups {dir}{}", keys::arguments())));
    }
    steps
}

fn after_damage(facts: &Facts) -> Vec<Step> {
    // A rebuilt superblock would turn the part that was copied into a log that looks whole.
    if facts.found.log.problems.iter().any(seawall::error::Corruption::is_unfinished_copy) {
        return vec![Step::new("Run the interrupted backup or restore again. Do not repair this copy.")];
    }
    if facts.cost.as_ref().is_some_and(|cost| cost.groups.is_empty()) {
        return vec![
            Step::new(
                "Nothing is lost. The application can keep running: purging that segment removes the corruption. So \
                 does `seawall repair`, while the application is stopped.",
            ),
            Step::new("Check the device: the system log, and the other logs on it."),
        ];
    }
    let copy = |dir: &Path| format!("cp -a {} {}", quoted(dir), quoted(&beside(dir)));
    let standby = facts.standby.iter().map(|standby| copy(&standby.dir));
    let copies: Vec<_> = std::iter::once(copy(&facts.dir)).chain(standby).collect();
    let mut steps =
        vec![Step::run("Stop the application, and keep a copy of its files:", copies.join(" && "))];
    let problems = &facts.found.log.problems;
    if problems.iter().any(|c| c.reason == CorruptionReason::MissingSegment) {
        steps.push(Step::new("Look for the missing file: restoring it may make the log intact again."));
    }
    if !facts.found.unchecked.is_empty() {
        steps.push(Step::new(
            "If the log is encrypted, run this report again with --key-file: it may then find that less is lost.",
        ));
    }
    let source =
        if facts.found.groups.is_some() { "another member's directory, or a backup" } else { "a backup" };
    let what = format!(
        "Show the plan of a repair, which changes nothing. If it would lose data, add --from with {source}:"
    );
    steps.push(Step::run(what, repair_command(&facts.dir)));
    steps
}

fn beside(dir: &Path) -> std::path::PathBuf {
    let mut name = dir.as_os_str().to_owned();
    name.push(".damaged");
    name.into()
}

impl Step {
    fn new(what: impl Into<String>) -> Step {
        Step { what: what.into(), command: None }
    }

    fn run(what: impl Into<String>, command: String) -> Step {
        Step { what: what.into(), command: Some(command) }
    }
}
