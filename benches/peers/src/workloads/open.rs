//! (f) Opening a log of many entries, after a clean close and after its process died; and the heap
//! used afterwards. Also opening a plain log, for Seawall alone.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use seawall::Options;

use super::Plan;
use super::groups::fill;
use crate::heap;
use crate::measure::{Content, Pool, Row};
use crate::subject::GroupSubject;
use crate::subjects::GROUP_STORES;

/// The argument that makes a child process fill a store and end without closing it.
pub const FILL: &str = "--fill";

/// The child's part: `--fill SUBJECT DIR GROUPS ENTRIES clean|dies`.
pub fn fill_and_end(args: &[String]) {
    let [subject, dir, groups, entries, end] = args else { panic!("{args:?}") };
    let subject = GROUP_STORES.iter().find(|s| s.name == subject).expect("a subject");
    let groups: u64 = groups.parse().expect("a number");
    let store = (subject.open)(Path::new(dir), groups);
    fill(&*store, groups, entries.parse().expect("a number"), Content::Random);
    match end.as_str() {
        "clean" => store.close(),
        _ => std::process::abort(),
    }
}

/// A full run has both sizes, so that they are compared under the same conditions.
pub fn open(plan: &Plan) -> Vec<Row> {
    let sizes: &[u64] = if plan.quick { &[400_000] } else { &[400_000, 4_000_000] };
    let mut rows: Vec<Row> = sizes.iter().flat_map(|entries| open_with(plan, *entries)).collect();
    rows.push(open_plain(plan));
    rows
}

/// Opens a plain log whose only segment is nearly full, so that most of the time goes into
/// verifying its records.
fn open_plain(plan: &Plan) -> Row {
    let mut time = Row::new("f", "a plain log of 60 MB in one segment, closed", "ms", false);
    if !plan.has_setting(&time.setting) {
        return time;
    }
    let place = plan.place();
    let options = Options::new().first_segment_size(64 << 20);
    let wal = options.open(place.path()).expect("open");
    let pool = Pool::new(256);
    for first in (0..220_000).step_by(400) {
        let mut batch = wal.batch();
        for n in first..first + 400 {
            batch.push(pool.record(n));
        }
        wal.commit(batch).expect("commit");
    }
    wal.close().expect("close");
    drop(wal);
    for _ in 0..plan.rounds {
        // Right after a close, Linux often leaves all threads of the next open on one core.
        std::thread::sleep(Duration::from_millis(100));
        let start = Instant::now();
        let wal = options.open(place.path()).expect("open");
        time.add("seawall", start.elapsed().as_secs_f64() * 1000.0);
        wal.close().expect("close");
    }
    time
}

#[allow(clippy::cast_precision_loss)]
fn open_with(plan: &Plan, entries: u64) -> Vec<Row> {
    let mut rows = Vec::new();
    for groups in [100u64, 10_000] {
        for end in ["clean", "dies"] {
            let what = format!(
                "{} M entries, {groups} groups, {}",
                entries as f64 / 1e6,
                if end == "dies" { "killed" } else { "closed" }
            );
            if !plan.has_setting(&what) {
                continue;
            }
            let mut time = Row::new("f", what.clone(), "ms", false);
            let mut heap = Row::new("f", format!("{what}: heap an entry"), "B", false);
            let filled: Vec<_> =
                GROUP_STORES.iter().map(|s| (s, filled(plan, s, groups, entries / groups, end))).collect();
            for _ in 0..plan.rounds {
                for (subject, from) in &filled {
                    let place = plan.place();
                    copy(from.path(), place.path());
                    let start = Instant::now();
                    let (store, bytes) = heap::growth_during(|| (subject.open)(place.path(), groups));
                    time.add(subject.name, start.elapsed().as_secs_f64() * 1000.0);
                    heap.add(subject.name, bytes as f64 / entries as f64);
                    assert!(store.read(groups, 1, 2) > 0);
                    store.close();
                }
            }
            rows.extend([time, heap]);
        }
    }
    rows
}

fn filled(plan: &Plan, subject: &GroupSubject, groups: u64, entries: u64, end: &str) -> tempfile::TempDir {
    let place = plan.place();
    let args = [
        subject.name,
        place.path().to_str().expect("a path"),
        &groups.to_string(),
        &entries.to_string(),
        end,
    ];
    let program = std::env::current_exe().expect("this program");
    let status = Command::new(program).arg(FILL).args(args).stderr(std::process::Stdio::null()).status();
    assert_eq!(status.expect("a child").success(), end == "clean");
    place
}

fn copy(from: &Path, to: &Path) {
    let from = format!("{}/.", from.display());
    let copied = Command::new("cp").args(["-r", "--reflink=auto", &from]).arg(to).status();
    assert!(copied.expect("cp").success());
    // Otherwise an open that syncs a file would pay for writing the copy of it.
    let synced = Command::new("sync").arg("--file-system").arg(to).status();
    assert!(synced.expect("sync").success());
}
