//! A repair by dropping groups drops only those that need an unreadable record. It reports them
//! first and can be undone byte for byte. `raft_log::repair` has the tests for Raft.

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use seawall::error::RepairProblem;
use seawall::groups::inspect::verify_on;
use seawall::groups::repair::{CopyPlan, DropPlan, RepairPlan, Rules};
use seawall::groups::{Entry, Error, Field, GroupLog, GroupOptions, Position, State};
use seawall::io::Disk;
use seawall::io::sim::SimDisk;
use seawall::repair::{Choice, Consent, Diagnosis, Plan, Request, undo};
use seawall::{LogView, Options, Verdict};
use seawall_test_support::damage::{Files, disk_of, files_of, segments};

fn wal() -> Options {
    Options::new()
        .segment_size(16 << 10)
        .block_align(512)
        .mmap(false)
        .threads(false)
        .idle_marker(Duration::from_hours(1))
}

fn on(disk: &SimDisk) -> Arc<dyn Disk> {
    Arc::new(disk.clone())
}

fn open(disk: &SimDisk) -> GroupLog {
    GroupOptions::new().wal(wal()).open_on(on(disk)).unwrap()
}

/// A group's entries, index range and state.
type Contents = (Vec<Entry>, std::ops::Range<u64>, State);

fn contents(log: &GroupLog) -> BTreeMap<u64, Contents> {
    let of = |id: u64| {
        let group = log.group(id).unwrap();
        let indexes = group.indexes().unwrap();
        let entries = group.entries(indexes.clone(), u64::MAX).unwrap();
        (id, (entries, indexes, group.state().unwrap()))
    };
    log.groups().into_iter().map(of).collect()
}

/// Builds a closed log of at least four segments. In each, groups 1 to 3 append six entries and
/// change a field. Group 1 has purged its first six entries.
fn sample() -> (Files, BTreeMap<u64, Contents>) {
    let mut disk = SimDisk::new();
    let mut seen = BTreeMap::new();
    for run in 0..4u64 {
        let log = open(&disk);
        for id in 1..=3 {
            if run == 0 {
                log.create_group(id, None).unwrap();
            }
            let payloads = vec![vec![id as u8; 150]; 6];
            log.group(id).unwrap().append(&payloads).unwrap().1.wait().unwrap();
            let mut batch = log.batch();
            batch.set(id, Field::ALL[8], Position { index: run, term: 0 }, &[run as u8; 20]).unwrap();
            log.commit(batch).unwrap();
        }
        if run == 2 {
            let mut batch = log.batch();
            batch.purge(1, Position { index: 5, term: 0 }).unwrap();
            log.commit(batch).unwrap();
        }
        seen = contents(&log);
        log.close().unwrap();
        drop(log);
        disk = disk.kill();
    }
    (files_of(&disk), seen)
}

/// Corrupts the payload of an entry; returns the file.
fn corrupt_entry(files: &mut Files, group: u64, index: u64) -> String {
    let view = LogView::open_on(&on(&disk_of(files))).unwrap();
    let mut found = None;
    for segment in view.segments() {
        for head in segment.heads().map(|h| h.unwrap()) {
            let is_target = |l: seawall::Label| (l.stream, l.sequence) == (group, index) && l.kind < 0xc0;
            if head.label.is_some_and(is_target) {
                let at = 8192 + (head.lsn.get() - segment.first_lsn().get()) as usize;
                found = Some((segment.file_name().to_owned(), at + 60));
            }
        }
    }
    let (name, at) = found.unwrap();
    files.get_mut(&name).unwrap()[at] ^= 1;
    name
}

fn plan(disk: &SimDisk) -> Result<DropPlan, Error> {
    DropPlan::of(&on(disk), &wal())
}

#[test]
fn drops_only_affected_group() {
    let (mut files, seen) = sample();
    corrupt_entry(&mut files, 2, 7);
    corrupt_entry(&mut files, 2, 8);
    // This entry was purged, so no group needs it.
    corrupt_entry(&mut files, 1, 3);
    let disk = disk_of(&files);
    let report = verify_on(&on(&disk), &wal(), |_| {}).unwrap();
    assert_eq!((report.verdict(), report.log.problems.len()), (Verdict::Damaged, 3));

    let plan = plan(&disk).unwrap();
    assert!(!plan.is_empty());
    assert_eq!(plan.problems().len(), 3);
    let lost: Vec<_> = plan.dropped()[&2].iter().map(|l| (l.first, l.last, l.term)).collect();
    assert_eq!((plan.dropped().len(), lost), (1, vec![(7, 8, 0)]));
    assert_eq!((plan.indexes(2), plan.indexes(1), plan.indexes(4)), (Some(0..24), Some(6..24), None));
    assert!(files_of(&disk) == files, "making a plan changes nothing");

    let done = plan.apply(None).unwrap();
    let after = contents(&open(&disk));
    assert_eq!(after, seen.into_iter().filter(|(id, _)| *id != 2).collect());

    let undo_dir = disk.subdir(done.undo_dir.unwrap().file_name().unwrap().to_str().unwrap()).unwrap();
    undo(&on(&disk), &undo_dir).unwrap();
    let mut back = files_of(&disk);
    back.retain(|name, _| files.contains_key(name));
    assert!(back == files, "undo must restore every byte");
}

#[test]
fn corrupt_dead_record_drops_nothing() {
    let (mut files, seen) = sample();
    assert!(plan(&disk_of(&files)).unwrap().is_empty());
    corrupt_entry(&mut files, 1, 0);
    let disk = disk_of(&files);
    let plan = plan(&disk).unwrap();
    assert!(plan.is_empty() && plan.problems().len() == 1);
    assert!(plan.apply(None).unwrap().undo_dir.is_none());
    assert!(files_of(&disk) == files);
    assert_eq!(contents(&open(&disk)), seen);
}

#[test]
fn unattributable_corruption_is_refused() {
    let refused = |files: &Files| match plan(&disk_of(files)) {
        Err(Error::Log(seawall::Error::Repair { problem, .. })) => problem,
        other => panic!("{other:?}"),
    };
    let (whole, _) = sample();
    // The newest segment has no footer.
    let mut files = whole.clone();
    corrupt_entry(&mut files, 3, 23);
    assert_eq!(refused(&files), RepairProblem::NewestSegment);
    // Without the footer, the corrupt record's group is unknown.
    let mut files = whole.clone();
    let name = corrupt_entry(&mut files, 3, 1);
    let bytes = files.get_mut(&name).unwrap();
    let footer = bytes.len() - 4096;
    bytes[footer..].fill(0);
    assert_matches!(refused(&files), RepairProblem::NoFooter | RepairProblem::DamagedFooter);
    // A missing segment.
    let mut files = whole;
    let oldest = segments(&files).remove(0);
    files.remove(&oldest);
    assert_eq!(refused(&files), RepairProblem::BrokenChain);
}

#[test]
fn stale_plan_and_wrong_owner_are_refused() {
    let (mut files, _) = sample();
    corrupt_entry(&mut files, 2, 7);
    let disk = disk_of(&files);
    let plan = plan(&disk).unwrap();
    let log = open(&disk);
    let locked = plan.apply(None).unwrap_err();
    assert_matches!(locked, Error::Log(seawall::Error::Locked { .. }));
    log.group(3).unwrap().append(&["more"]).unwrap().1.wait().unwrap();
    log.close().unwrap();
    drop(log);
    let before = files_of(&disk);
    match plan.apply(None) {
        Err(Error::Log(seawall::Error::Repair { problem: RepairProblem::Changed, .. })) => {}
        other => panic!("{other:?}"),
    }
    assert!(files_of(&disk) == before);

    let owned = GroupOptions::new().wal(wal().owner(5)).open_on(on(&disk)).unwrap();
    owned.close().unwrap();
    drop(owned);
    match DropPlan::of(&on(&disk), &wal().owner(6)) {
        Err(Error::Log(seawall::Error::OwnerMismatch { expected: 6, found: 5, .. })) => {}
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_copy_plan_repairs_any_segment() {
    let (whole, seen) = sample();
    let source = disk_of(&sample().0);
    let is_intact =
        |disk: &SimDisk| verify_on(&on(disk), &wal(), |_| {}).unwrap().verdict() == Verdict::Whole;
    for index in [7, 23] {
        let mut files = whole.clone();
        // No source has this purged entry, so only a purge removes its corrupt bytes.
        corrupt_entry(&mut files, 1, 3);
        corrupt_entry(&mut files, 2, index);
        let disk = disk_of(&files);
        let plan = CopyPlan::of(&on(&disk), &on(&source), &wal()).unwrap();
        let wanted: Vec<_> = plan.entries().iter().map(|it| (it.group, it.at.index, it.problem)).collect();
        assert_eq!(wanted, [(2, index, None)]);
        plan.apply(None).unwrap();
        assert!(is_intact(&disk), "entry {index}");
        assert_eq!(contents(&open(&disk)), seen);
    }
}

#[test]
fn a_plan_is_refused_once_the_corruption_has_spread() {
    let (files, _) = sample();
    let disk = disk_of(&files);
    let name = &segments(&files)[1];
    let zero_up_to = |end: usize| {
        let mut bytes = files[name].clone();
        bytes[8192..8192 + end].fill(0);
        disk.put(name, bytes);
    };
    zero_up_to(512);
    let copying = CopyPlan::of(&on(&disk), &on(&disk_of(&files)), &wal()).unwrap();
    let dropping = DropPlan::of(&on(&disk), &wal()).unwrap();
    zero_up_to(3072);
    for applied in [copying.apply(None), dropping.apply(None)] {
        let is_refused = matches!(
            applied,
            Err(Error::Log(seawall::Error::Repair { problem: RepairProblem::Changed, .. }))
        );
        assert!(is_refused, "{applied:?}");
    }
}

/// The rewritten segment has a higher id than the files that the cut has not removed yet.
#[test]
fn a_repair_continues_an_interrupted_cut() {
    let (mut files, _) = sample();
    corrupt_entry(&mut files, 2, 7);
    let disk = disk_of(&files);
    disk.keep_history();
    Plan::of(&on(&disk), Choice::Cut).unwrap().apply(None).unwrap();
    let truncated = contents(&open(&disk.kill()));
    let trace = disk.trace();
    let is_removal =
        |call: &u64| trace[*call as usize].contains("remove") && trace[*call as usize].ends_with(".seg");
    let removals: Vec<u64> = disk.history().into_iter().filter(is_removal).collect();
    assert!(removals.len() > 2, "{trace:#?}");
    for call in removals {
        let killed = disk.before(call).unwrap().kill();
        let diagnosis = Diagnosis::locked(&on(&killed), Request { options: wal(), ..Request::default() });
        let mut plan = RepairPlan::of(diagnosis.unwrap(), Some(Rules::of_plain_groups())).unwrap();
        assert!(plan.has_loss(), "call {call}");
        plan.apply(Consent::Loss, None).unwrap();
        assert!(contents(&open(&killed)) == truncated, "call {call}");
    }
}

#[test]
fn a_copy_plan_refuses_a_log_that_does_not_open() {
    let (mut files, _) = sample();
    let source = disk_of(&files);
    files.remove(&segments(&files)[1]);
    match CopyPlan::of(&on(&disk_of(&files)), &on(&source), &wal()) {
        Err(Error::Log(seawall::Error::Repair { problem: RepairProblem::BrokenChain, .. })) => {}
        other => panic!("{other:?}"),
    }
}
