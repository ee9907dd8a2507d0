//! A repair by dropping groups drops only those that need an unreadable record. It reports them
//! first, leaves the other groups unchanged, can be undone bit for bit, and survives a crash at any
//! I/O call.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use seawall::error::RepairProblem;
use seawall::groups::repair::RepairPlan;
use seawall::inspect::{RecordHead, verify_on};
use seawall::io::Disk;
use seawall::io::sim::{CrashStyle, Fate, SimDisk};
use seawall::raft::repair::{CopyPlan, DropPlan};
use seawall::raft::{Error, RaftLog, RaftOptions};
use seawall::repair::{Choice, Consent, Diagnosis, Plan, Request, undo};
use seawall::{LogView, Lsn, Options};
use seawall_test_support::damage::{Files, disk_of, files_of, segments};
use seawall_test_support::raft::model::{Models, see, see_one};
use seawall_test_support::raft::{conf, entry, hard, recount};
use seawall_test_support::search::sized;
use seawall_test_support::watched_disk::{Call, WatchedDisk};

fn wal() -> Options {
    Options::new()
        .segment_size(16 << 10)
        .block_align(512)
        .mmap(false)
        .threads(false)
        .idle_marker(Duration::from_hours(1))
}

fn options() -> RaftOptions {
    RaftOptions::new().create_by_default().node_id(1).wal(wal()).snapshot_chunk(100)
}

fn on(disk: &SimDisk) -> Arc<dyn Disk> {
    Arc::new(disk.clone())
}

fn open(disk: &SimDisk) -> Result<RaftLog, Error> {
    options().open_on(on(disk))
}

fn append(log: &RaftLog, group: u64, indexes: std::ops::RangeInclusive<u64>, term: u64) {
    let commit = *indexes.end();
    let list: Vec<_> = indexes
        .map(|index| {
            let mut e = entry(index, term);
            e.data = vec![index as u8; 150].into();
            e
        })
        .collect();
    let mut batch = log.batch();
    batch.append(group, &list).unwrap();
    batch.set_hard_state(group, &hard(term, group, commit)).unwrap();
    batch.set_applied(group, commit, term).unwrap();
    log.commit(batch).unwrap();
}

/// Builds a closed log in five runs, so it has at least five segments. Groups 1 to 3 have eight
/// entries per run. Groups 1 and 2 have a snapshot, and group 1 has compacted its first run. Group
/// 4 is empty.
fn sample() -> (Files, Models) {
    let mut disk = SimDisk::new();
    let mut models = Models::new();
    for run in 0..5 {
        let log = open(&disk).unwrap();
        if run == 0 {
            for group in 1..=4 {
                log.create_group(group, conf(&[1, 2, group + 2])).unwrap();
            }
        }
        for group in 1..=3 {
            append(&log, group, run * 8 + 1..=run * 8 + 8, run + 1);
        }
        if run == 2 {
            for group in 1..=2 {
                let data = vec![group as u8 * 3; 250];
                log.group(group).unwrap().save_snapshot(8 + group, conf(&[1, 2]), data).unwrap();
            }
            let mut batch = log.batch();
            batch.compact(1, 8).unwrap();
            batch.set_conf_state(3, 17, &conf(&[1, 5, 6])).unwrap();
            log.commit(batch).unwrap();
        }
        models = see(&log).unwrap();
        log.close().unwrap();
        drop(log);
        disk = disk.kill();
    }
    (files_of(&disk), models)
}

fn heads(files: &Files) -> Vec<RecordHead> {
    let view = LogView::open_on(&on(&disk_of(files))).unwrap();
    view.segments().iter().flat_map(|s| s.heads().map(|h| h.unwrap()).collect::<Vec<_>>()).collect()
}

/// Returns the file name and offset of an LSN.
fn locate(files: &Files, lsn: Lsn) -> (String, usize) {
    let first = |name: &String| u64::from_str_radix(&name[21..37], 16).unwrap();
    let name = segments(files)
        .into_iter()
        .filter(|n| files[n][4096..8192] != [0; 4096] && first(n) <= lsn.get())
        .max_by_key(first)
        .unwrap();
    let at = 8192 + usize::try_from(lsn.get() - first(&name)).unwrap();
    (name, at)
}

/// Returns the LSN of an entry's newest record.
fn entry_at(files: &Files, group: u64, index: u64) -> Lsn {
    let is_target = |h: &RecordHead| {
        h.label.is_some_and(|l| (l.stream, l.sequence) == (group, index) && matches!(l.kind, 0x80..=0xbf))
    };
    heads(files).into_iter().rfind(is_target).unwrap().lsn
}

/// Corrupts the payload of an entry.
fn corrupt_entry(files: &mut Files, group: u64, index: u64) -> String {
    let (name, at) = locate(files, entry_at(files, group, index));
    files.get_mut(&name).unwrap()[at + 60] ^= 1;
    name
}

fn plan(disk: &SimDisk) -> Result<DropPlan, Error> {
    DropPlan::of(&on(disk), &options())
}

fn dropped(plan: &DropPlan) -> Vec<u64> {
    plan.dropped().iter().map(|d| d.group).collect()
}

/// Plans and applies the repair, and returns the dropped groups.
fn drop_groups(disk: &SimDisk) -> Vec<u64> {
    let plan = plan(disk).unwrap();
    plan.apply(None).unwrap();
    dropped(&plan)
}

/// Returns the log's files, without undo directories, the lock file and the reserve.
fn own(disk: &SimDisk) -> Files {
    let mut files = files_of(disk);
    files.retain(|name, _| !name.starts_with("repair-") && name != "lock" && name != "reserve");
    files
}

fn without(models: &Models, gone: &[u64]) -> Models {
    models.iter().filter(|(id, _)| !gone.contains(id)).map(|(id, m)| (*id, Arc::clone(m))).collect()
}

/// Checks that the surviving groups are unchanged, across two opens.
fn check_survivors(disk: &SimDisk, models: &Models, gone: &[u64]) {
    let expected = without(models, gone);
    for _ in 0..2 {
        let log = open(disk).unwrap();
        assert!(see(&log).unwrap() == expected, "a surviving group changed");
        log.close().unwrap();
    }
}

#[test]
fn drops_affected_group_and_can_be_undone() {
    let (mut files, models) = sample();
    let damaged = [10, 11, 13].map(|index| corrupt_entry(&mut files, 2, index));
    let disk = disk_of(&files);
    let plan = plan(&disk).unwrap();
    assert!(own(&disk) == own(&disk_of(&files)), "a plan changes nothing");
    assert_eq!(dropped(&plan), [2]);
    let lost: Vec<_> = plan.dropped()[0].entries.iter().map(|e| (e.first, e.last, e.term)).collect();
    assert_eq!(lost, [(10, 11, 2), (13, 13, 2)]);
    assert_eq!(plan.dropped()[0].snapshot, None);
    assert_eq!(plan.problems().len(), 3);
    let done = plan.apply(None).unwrap();
    assert!(done.undo_dir.is_some() && done.copied.iter().any(|n| n.starts_with("snapshots/")), "{done:?}");
    assert!(done.copied.contains(&damaged[0]), "{done:?}");
    assert!(!done.copied.contains(&segments(&files)[0]), "unmodified segments must not be copied: {done:?}");
    // The corrupt records remain in the log and are still reported.
    assert!(!verify_on(&on(&disk)).unwrap().is_ok());
    check_survivors(&disk, &models, &[2]);
    undo(&on(&disk), &on(&disk).subdir("repair-1").unwrap()).unwrap();
    assert!(own(&disk) == own(&disk_of(&files)), "undo did not restore the files");
}

/// Corrupts every byte in this LSN range.
fn corrupt_range(files: &mut Files, lsns: std::ops::Range<Lsn>) {
    let (name, at) = locate(files, lsns.start);
    let len = usize::try_from(lsns.end.get() - lsns.start.get()).unwrap();
    files.get_mut(&name).unwrap()[at..at + len].iter_mut().for_each(|b| *b ^= 0x5a);
}

/// Returns the LSN of the block that starts with this entry.
fn block_of(files: &Files, group: u64, index: u64) -> Lsn {
    Lsn::new(entry_at(files, group, index).get() / 512 * 512)
}

#[test]
fn corrupt_dead_data_drops_nothing() {
    let (files, models) = sample();
    // Three harmless cases: a compacted entry, a block header (records have their own checksums),
    // and State records, which the footer summary duplicates.
    let compacted: fn(&mut Files) = |f| drop(corrupt_entry(f, 1, 3));
    let block_header: fn(&mut Files) = |f| {
        let at = block_of(f, 3, 9);
        corrupt_range(f, at..at.plus(8));
    };
    let states: fn(&mut Files) = |f| {
        let is_entry = |h: &RecordHead| h.label.is_some_and(|l| matches!(l.kind, 0x80..=0xbf));
        let end = LogView::open_on(&on(&disk_of(f))).unwrap().segments()[3].end_lsn();
        for head in heads(f).into_iter().filter(|h| !is_entry(h) && h.lsn < end) {
            corrupt_range(f, head.lsn..head.lsn.plus(16));
        }
    };
    let ways = [("compacted", compacted), ("block header", block_header), ("states", states)];
    for (what, way) in ways {
        let mut damaged = files.clone();
        way(&mut damaged);
        let disk = disk_of(&damaged);
        let plan = plan(&disk).unwrap_or_else(|e| panic!("{what}: {e}"));
        assert!(plan.is_empty() && !plan.problems().is_empty(), "{what}: {:?}", plan.dropped());
        assert_eq!(plan.apply(None).unwrap().undo_dir, None, "{what}");
        assert!(own(&disk) == own(&disk_of(&damaged)), "{what}");
        check_survivors(&disk, &models, &[]);
        assert!(purge_until_clean(&disk, &[1, 2, 3]), "{what}");
    }
}

/// Writes and purges until all corrupt segments are freed, and returns whether they were. Checks
/// that no purge changes the groups.
fn purge_until_clean(disk: &SimDisk, groups: &[u64]) -> bool {
    let log = open(disk).unwrap();
    let mut expected = see(&log).unwrap();
    for _ in 0..40 {
        for group in groups {
            let (last, term) = expected[group].last();
            append(&log, *group, last + 1..=last + 8, term);
            // Group 3 lags: its entries are relocated.
            if *group != 3 {
                log.group(*group).unwrap().save_snapshot(last + 4, conf(&[1, 2]), b"state").unwrap();
                let mut batch = log.batch();
                batch.compact(*group, last + 4).unwrap();
                log.commit(batch).unwrap();
            }
        }
        expected = see(&log).unwrap();
        log.purge().unwrap();
        assert!(see(&log).unwrap() == expected, "purging changed something");
        if verify_on(&on(disk)).unwrap().is_ok() {
            log.close().unwrap();
            let log = open(disk).unwrap();
            assert!(see(&log).unwrap() == expected);
            recount(&log);
            return true;
        }
    }
    false
}

#[test]
fn purge_frees_corrupt_segments() {
    let (mut files, models) = sample();
    corrupt_entry(&mut files, 2, 10);
    let disk = disk_of(&files);
    assert_eq!(drop_groups(&disk), [2]);
    check_survivors(&disk, &models, &[2]);
    assert!(!verify_on(&on(&disk)).unwrap().is_ok());
    assert!(purge_until_clean(&disk, &[1, 3]));
    let log = open(&disk).unwrap();
    let old = seawall_test_support::raft::entries(&log.group(3).unwrap(), 1, 9, None).unwrap();
    assert_eq!(old, models[&3].entries[..8]);
}

/// The next purge may release the corrupt segment, because no group needs it. The repair therefore
/// keeps a copy.
#[test]
fn undo_works_after_purge() {
    let disk = SimDisk::new();
    for run in 0..4u64 {
        let log = open(&disk).unwrap();
        match run {
            0 => drop(log.create_group(2, conf(&[1])).unwrap()),
            1 => drop(log.create_group(3, conf(&[1])).unwrap()),
            _ => {}
        }
        append(&log, if run == 0 { 2 } else { 3 }, run.max(1) * 8 - 7..=run.max(1) * 8, 1);
        log.close().unwrap();
    }
    let mut files = files_of(&disk);
    let damaged = corrupt_entry(&mut files, 2, 5);
    let disk = disk_of(&files);
    assert_eq!(drop_groups(&disk), [2]);
    let newest =
        segments(&files_of(&disk)).into_iter().filter(|n| !files.contains_key(n)).collect::<Vec<_>>();
    assert!(newest.iter().any(|n| disk.contents(n).unwrap().len() == 16 << 10), "the segment size changed");
    let log = open(&disk).unwrap();
    log.purge().unwrap();
    log.close().unwrap();
    assert!(verify_on(&on(&disk)).unwrap().is_ok());
    assert_ne!(disk.contents(&damaged), files.get(&damaged).cloned());
    undo(&on(&disk), &on(&disk).subdir("repair-1").unwrap()).unwrap();
    assert!(own(&disk) == own(&disk_of(&files)), "undo did not restore the files");
    assert_eq!(dropped(&plan(&disk).unwrap()), [2]);
}

/// Checksums find corruption without the codec, but segments without a footer must be decoded.
#[test]
fn plan_needs_codec() {
    let with = || options().wal(wal().codec(seawall_test_support::codec::xor(7)));
    let disk = SimDisk::new();
    for run in 0..4u64 {
        let log = with().open_on(on(&disk)).unwrap();
        if run == 0 {
            (2..=3).for_each(|id| drop(log.create_group(id, conf(&[1])).unwrap()));
        }
        (2..=3).for_each(|id| append(&log, id, run * 8 + 1..=run * 8 + 8, 1));
        log.close().unwrap();
    }
    let mut files = files_of(&disk);
    corrupt_entry(&mut files, 2, 10);
    let disk = disk_of(&files);
    let e = plan(&disk).unwrap_err();
    assert_matches!(e, Error::Log(seawall::Error::UnknownCodec { .. }));
    let mut expected = Models::new();
    for given in [with(), options().wal(wal().decode_with(seawall_test_support::codec::xor(7)))] {
        let disk = disk_of(&files);
        let log = with().open_on(on(&disk)).unwrap();
        expected.insert(3, Arc::new(see_one(&log, 3).unwrap()));
        log.close().unwrap();
        let plan = DropPlan::of(&on(&disk), &given).unwrap();
        assert_eq!(dropped(&plan), [2]);
        plan.apply(None).unwrap();
        let log = with().open_on(on(&disk)).unwrap();
        assert!(see(&log).unwrap() == expected);
    }
}

#[test]
fn dropped_id_can_be_reused() {
    let (mut files, models) = sample();
    corrupt_entry(&mut files, 2, 20);
    let disk = disk_of(&files);
    assert_eq!(drop_groups(&disk), [2]);
    let log = open(&disk).unwrap();
    assert!(log.group(2).is_none());
    log.create_group(2, conf(&[7, 8])).unwrap();
    append(&log, 2, 1..=3, 1);
    let models = {
        let mut all = without(&models, &[2]);
        all.insert(2, Arc::clone(&see(&log).unwrap()[&2]));
        all
    };
    assert_eq!((models[&2].last(), models[&2].hard), ((3, 1), (1, 2, 3)));
    log.close().unwrap();
    check_survivors(&disk, &models, &[]);
    assert!(purge_until_clean(&disk, &[1, 2, 3]));
}

#[test]
fn drops_exactly_the_affected_groups() {
    let (files, models) = sample();
    // Corrupt a whole segment, or the blocks of two groups.
    let second = LogView::open_on(&on(&disk_of(&files))).unwrap().segments()[1].clone();
    let mut all = files.clone();
    corrupt_range(&mut all, second.first_lsn()..second.end_lsn());
    let mut two = files.clone();
    for group in [1, 3] {
        let at = block_of(&files, group, 9);
        corrupt_range(&mut two, at..at.plus(1200));
    }
    for (damaged, gone) in [(all, vec![1, 2, 3]), (two, vec![1, 3])] {
        let disk = disk_of(&damaged);
        let plan = plan(&disk).unwrap();
        assert_eq!(dropped(&plan), gone);
        if gone.len() == 3 {
            let lost =
                plan.dropped().iter().map(|d| (d.entries[0].first, d.entries[0].last)).collect::<Vec<_>>();
            assert_eq!(lost, [(9, 16); 3]);
        }
        plan.apply(None).unwrap();
        check_survivors(&disk, &models, &gone);
    }
}

#[test]
fn unreadable_snapshot_drops_its_group() {
    let (files, models) = sample();
    let of = |group: u64| files.keys().find(|n| n.starts_with(&format!("snapshots/{group:016x}-"))).unwrap();
    let name = of(2).clone();
    let len = files[&name].len();
    for what in ["missing", "short", "header", "data"] {
        let mut damaged = files.clone();
        let bytes = damaged.get_mut(&name).unwrap();
        match what {
            "missing" => drop(damaged.remove(&name)),
            "short" => bytes.truncate(len - 3),
            "header" => bytes[60] ^= 1,
            _ => bytes[len - 100] ^= 1,
        }
        let disk = disk_of(&damaged);
        let log = open(&disk.kill()).unwrap();
        assert!(log.group(2).unwrap().snapshot_data().is_err(), "{what}");
        assert_eq!(see_one(&log, 1).unwrap(), *models[&1], "{what}");
        drop(log);
        let plan = plan(&disk).unwrap();
        assert_eq!(dropped(&plan), [2], "{what}");
        let lost = plan.dropped()[0].snapshot.unwrap();
        assert_eq!((lost.index, lost.term, plan.dropped()[0].entries.len()), (10, 2, 0), "{what}");
        assert!(plan.problems()[0].file.ends_with(&name), "{what}: {}", plan.problems()[0]);
        plan.apply(None).unwrap();
        check_survivors(&disk, &models, &[2]);
        assert!(disk.contents(&name).is_none() && disk.contents(of(1)).is_some(), "{what}");
        assert!(verify_on(&on(&disk)).unwrap().is_ok(), "{what}");
        undo(&on(&disk), &on(&disk).subdir("repair-1").unwrap()).unwrap();
        assert!(own(&disk) == own(&disk_of(&damaged)), "{what}");
    }
}

#[test]
fn a_copy_plan_replaces_a_snapshot_and_leaves_an_entry_that_has_no_copy() {
    let (mut source, _) = sample();
    corrupt_entry(&mut source, 2, 20);
    let mut files = source.clone();
    let snapshot = files.keys().find(|name| name.starts_with("snapshots/0000000000000002-")).unwrap().clone();
    files.remove(&snapshot);
    let disk = disk_of(&files);
    let plan = CopyPlan::of(&on(&disk), &on(&disk_of(&source)), &options()).unwrap();
    assert!(matches!(plan.entries(), [entry] if entry.problem.is_some()), "{plan:?}");
    assert!(matches!(plan.snapshots(), [snapshot] if snapshot.problem.is_none()), "{plan:?}");
    plan.apply(None).unwrap();
    let group = open(&disk).unwrap().group(2).unwrap();
    group.snapshot_data().unwrap();
    assert_eq!((group.recovered().first_index, group.recovered().last_index), (1, 40));
}

#[test]
fn a_copy_plan_keeps_its_copies_when_the_source_is_gone() {
    let (whole, models) = sample();
    let mut files = whole.clone();
    corrupt_entry(&mut files, 2, 20);
    files.retain(|name, _| !name.starts_with("snapshots/0000000000000002-"));
    let disk = disk_of(&files);
    let source = disk_of(&whole);
    let plan = CopyPlan::of(&on(&disk), &on(&source), &options()).unwrap();
    source.files().iter().for_each(|name| source.remove(name).unwrap());
    // A refused attempt uses nothing up.
    let in_use = SimDisk::new();
    in_use.put("other", b"file");
    assert_eq!(problem(&plan.apply(Some(&on(&in_use))).unwrap_err()), RepairProblem::UndoDirInUse);
    plan.apply(None).unwrap();
    assert_eq!(problem(&plan.apply(None).unwrap_err()), RepairProblem::Changed);
    assert_eq!(see(&open(&disk).unwrap()).unwrap(), models);
}

fn problem(e: &Error) -> RepairProblem {
    match e {
        Error::Log(seawall::Error::Repair { problem, .. }) => *problem,
        e => panic!("{e}"),
    }
}

/// Where a footer begins in a file of this sample.
fn footer_at(bytes: &[u8]) -> Option<usize> {
    (8192..bytes.len()).step_by(512).find(|at| bytes[at + 4..at + 8] == *b"SWFT")
}

#[test]
fn unattributable_corruption_is_refused() {
    let (files, _) = sample();
    let middle = locate(&files, entry_at(&files, 2, 10)).0;
    let change = |what: fn(&mut Vec<u8>), also: bool| {
        let mut damaged = files.clone();
        if also {
            corrupt_entry(&mut damaged, 2, 10);
        }
        what(damaged.get_mut(&middle).unwrap());
        damaged
    };
    let clear: fn(&mut Vec<u8>) = |bytes| {
        let at = footer_at(bytes).unwrap();
        bytes[at..at + 48].fill(0);
    };
    let body: fn(&mut Vec<u8>) = |bytes| *bytes.last_mut().unwrap() ^= 1;
    // A footer with a valid checksum but a wrong record count. The checksum mask is preserved.
    let count: fn(&mut Vec<u8>) = |bytes| {
        let at = footer_at(bytes).unwrap();
        let sum = |bytes: &[u8]| seawall::format::crc32(&bytes[at + 4..at + 72]);
        let stored = u32::from_le_bytes(bytes[at..at + 4].try_into().unwrap());
        let before = sum(bytes);
        bytes[at + 48] ^= 1;
        let other = stored ^ before ^ sum(bytes);
        bytes[at..at + 4].copy_from_slice(&other.to_le_bytes());
    };
    let mut newest = files.clone();
    let newest_name = corrupt_entry(&mut newest, 3, 40);
    let mut missing = files.clone();
    missing.remove(&middle);
    let cases = [
        (change(clear, true), &middle, RepairProblem::NoFooter),
        (change(body, true), &middle, RepairProblem::NoFooter),
        (change(body, false), &middle, RepairProblem::DamagedFooter),
        (change(count, false), &middle, RepairProblem::DamagedFooter),
        (newest, &newest_name, RepairProblem::NewestSegment),
        (missing, &middle, RepairProblem::BrokenChain),
        (change(|b| b[4100] ^= 1, false), &middle, RepairProblem::BrokenChain),
        (change(|b| b[20] ^= 1, false), &middle, RepairProblem::BrokenChain),
    ];
    for (damaged, name, expected) in cases {
        let disk = disk_of(&damaged);
        let e = plan(&disk).unwrap_err();
        assert_eq!(problem(&e), expected, "{e}");
        let id = name.split('-').next().unwrap().trim_start_matches('0');
        assert!(e.to_string().contains("`seawall repair sim`") && e.to_string().contains(id), "{name}: {e}");
        assert!(own(&disk) == own(&disk_of(&damaged)), "{e}");
    }
    // A missing footer is harmless if no record is corrupt.
    let whole = disk_of(&change(clear, false));
    assert!(plan(&whole).unwrap().problems().is_empty());
    // Without a superblock not even the identity of the log is known.
    let mut headless = files.clone();
    headless.get_mut("superblock").unwrap().fill(0x77);
    let e = plan(&disk_of(&headless)).unwrap_err();
    assert!(e.to_string().contains("superblock"), "{e}");
    // An invalid node id.
    let e = DropPlan::of(&on(&disk_of(&files)), &options().node_id(0)).unwrap_err();
    assert_matches!(e, Error::InvalidNodeId);
}

#[test]
fn locked_or_changed_log_is_refused() {
    let (mut files, _) = sample();
    let whole = files.clone();
    corrupt_entry(&mut files, 2, 10);
    let disk = disk_of(&files);
    let shown = plan(&disk).unwrap();
    let lock = disk.lock("lock").unwrap();
    let e = shown.apply(None).unwrap_err();
    assert_matches!(e, Error::Log(seawall::Error::Locked { .. }));
    drop(lock);
    let e = shown.apply(Some(&on(&disk))).unwrap_err();
    assert_eq!(problem(&e), RepairProblem::UndoDirInUse);
    assert!(own(&disk) == own(&disk_of(&files)));
    // The plan is stale after the log was reopened and written to.
    let log = open(&disk).unwrap();
    append(&log, 3, 41..=41, 5);
    log.close().unwrap();
    let after = own(&disk);
    assert_eq!(problem(&shown.apply(None).unwrap_err()), RepairProblem::Changed);
    assert!(own(&disk) == after);
    // The plan is stale if the log has more corruption, or less.
    let shown = plan(&disk).unwrap();
    let (name, at) = locate(&whole, entry_at(&whole, 3, 11));
    let was = disk.contents(&name).unwrap();
    let mut bytes = was.clone();
    bytes[at + 60] ^= 1;
    disk.put(&name, &bytes);
    assert_eq!(problem(&shown.apply(None).unwrap_err()), RepairProblem::Changed);
    disk.put(&name, &whole[&name]);
    assert_eq!(problem(&shown.apply(None).unwrap_err()), RepairProblem::Changed);
    disk.put(&name, &was);
    shown.apply(None).unwrap();
    // The plan is stale for a different log with the same contents.
    let (mut other, _) = sample();
    corrupt_entry(&mut other, 2, 10);
    let theirs = disk_of(&files);
    let shown_of_theirs = plan(&theirs).unwrap();
    other.iter().for_each(|(name, bytes)| theirs.put(name, bytes));
    assert_eq!(problem(&shown_of_theirs.apply(None).unwrap_err()), RepairProblem::Changed);
    // After the repair, a new plan is empty.
    assert!(plan(&disk).unwrap().is_empty());
    let e = DropPlan::of(&on(&disk_of(&files)), &options().node_id(9)).unwrap_err();
    assert_matches!(e, Error::Log(seawall::Error::OwnerMismatch { .. }));
}

/// Two groups are affected, one of them through its snapshot.
fn two_corrupt_groups() -> (Files, Models) {
    let (mut files, models) = sample();
    corrupt_entry(&mut files, 2, 10);
    let of_one = format!("snapshots/{:016x}-", 1);
    files.retain(|name, _| !name.starts_with(&of_one));
    (files, models)
}

#[test]
fn crash_during_repair_is_recoverable() {
    let (files, models) = two_corrupt_groups();
    let disk = disk_of(&files);
    disk.keep_history();
    assert_eq!(drop_groups(&disk), [1, 2]);
    let before = own(&disk_of(&files));
    let mut old = 0;
    let mut new = 0;
    let mut undone = 0;
    for call in disk.history().into_iter().step_by(sized(5, 1)) {
        let at = disk.before(call).unwrap();
        for style in [CrashStyle::LoseAll, CrashStyle::KeepAll, CrashStyle::Chaos(call)] {
            // With blocks smaller than a sector, the log relies on a write not destroying the rest
            // of its sector.
            let spare =
                |fate| if matches!(fate, Fate::Zeroed | Fate::Garbage(_)) { Fate::Lost } else { fate };
            let crashed = at.crash_as(&at.fates(style).into_iter().map(spare).collect::<Vec<_>>());
            let what = format!("call {call} {style:?}");
            // Open the crashed state directly.
            let log = open(&crashed.kill()).unwrap_or_else(|e| panic!("{what}: {e}"));
            match log.groups().as_slice() {
                [3, 4] => new += 1,
                [1, 2, 3, 4] => old += 1,
                groups => panic!("{what}: {groups:?}"),
            }
            for group in [3, 4] {
                assert_eq!(see_one(&log, group).unwrap(), *models[&group], "{what}");
            }
            drop(log);
            // Rerun the repair.
            let again = crashed.kill();
            let gone = drop_groups(&again);
            assert!(gone == [1, 2] || gone.is_empty(), "{what}: {gone:?}");
            check_survivors(&again, &models, &[1, 2]);
            // Undo the repair.
            let back = crashed.kill();
            match undo(&on(&back), &on(&back).subdir("repair-1").unwrap()) {
                Err(seawall::Error::Repair { problem: RepairProblem::NoManifest, .. }) => {}
                done => {
                    done.unwrap_or_else(|e| panic!("{what}: {e}"));
                    undone += 1;
                }
            }
            assert!(own(&back) == before, "{what}: {:?}", own(&back).keys());
        }
    }
    assert!(old > sized(4, 20) && new > sized(0, 5) && undone > sized(4, 20), "{old} {new} {undone}");
}

#[test]
fn lock_is_held_throughout() {
    let (files, models) = two_corrupt_groups();
    let disk = disk_of(&files);
    let taken = Arc::new(AtomicUsize::new(0));
    let changes = Arc::new(AtomicUsize::new(0));
    let root = disk.clone();
    let locks = Arc::clone(&taken);
    let changed = Arc::clone(&changes);
    let watched = WatchedDisk::watch(on(&disk), move |call| match call {
        Call::Change => {
            assert!(root.lock("lock").is_err(), "the log was modified without the lock");
            changed.fetch_add(1, Ordering::Relaxed);
        }
        Call::Lock => {
            locks.fetch_add(1, Ordering::Relaxed);
        }
        Call::Subdir => {}
    });
    DropPlan::of(&watched, &options()).unwrap().apply(None).unwrap();
    // The lock is taken once and held to the end, so that no other process can open the log midway.
    assert_eq!(taken.load(Ordering::Relaxed), 1);
    assert!(changes.load(Ordering::Relaxed) > 10);
    check_survivors(&disk, &models, &[1, 2]);
}

#[test]
fn drops_more_groups_than_fit_in_a_batch() {
    let disk = SimDisk::new();
    let log = open(&disk).unwrap();
    let survivor = 1000;
    log.create_group(survivor, conf(&[1])).unwrap();
    for id in 1..=500 {
        log.create_group(id, conf(&[1])).unwrap();
    }
    for ids in (1..=500).collect::<Vec<u64>>().chunks(30) {
        let mut batch = log.batch();
        for id in ids {
            let mut e = entry(1, 1);
            e.data = vec![7; 100].into();
            batch.append(*id, &[e]).unwrap();
        }
        log.commit(batch).unwrap();
    }
    log.close().unwrap();
    for run in 0..2 {
        let log = open(&disk).unwrap();
        append(&log, survivor, run * 2 + 1..=run * 2 + 2, 1);
        log.close().unwrap();
    }
    let mut files = files_of(&disk);
    let is_hit = |h: &RecordHead| {
        h.label.is_some_and(|l| l.stream <= 500 && l.sequence == 1 && matches!(l.kind, 0x80..=0xbf))
    };
    for head in heads(&files).into_iter().filter(is_hit) {
        corrupt_range(&mut files, head.lsn.plus(60)..head.lsn.plus(64));
    }
    let models = Models::from([(survivor, Arc::new(see_one(&open(&disk).unwrap(), survivor).unwrap()))]);
    let disk = disk_of(&files);
    assert_eq!(drop_groups(&disk), (1..=500).collect::<Vec<_>>());
    let log = open(&disk).unwrap();
    assert_eq!(log.groups(), [survivor]);
    log.close().unwrap();
    check_survivors(&disk, &models, &[]);
}

#[test]
fn a_dropped_group_has_lost_data_when_it_is_created_again() {
    let (mut files, _) = sample();
    corrupt_entry(&mut files, 2, 20);
    let disk = disk_of(&files);
    assert_eq!(drop_groups(&disk), [2]);
    for is_of_host in [false, true] {
        let disk = disk.crash(CrashStyle::LoseAll);
        if is_of_host {
            disk.subdir("replica").unwrap();
        }
        let log = open(&disk).unwrap();
        let has_lost_data = |id| log.create_group(id, conf(&[1, 2])).unwrap().recovered().forgotten.is_some();
        assert!(has_lost_data(2));
        assert!(!has_lost_data(9));
        log.remove_group(2).unwrap();
        assert_eq!(log.create_hosted_group(2).unwrap().recovered().forgotten, None);
    }
}

#[test]
fn a_group_that_a_truncation_discards_has_lost_data_when_it_is_created_again() {
    let disk = disk_of(&sample().0);
    let log = open(&disk).unwrap();
    log.create_group(8, conf(&[1, 2])).unwrap();
    log.close().unwrap();
    let mut files = files_of(&disk);
    corrupt_entry(&mut files, 2, 20);
    let disk = disk_of(&files);
    Plan::of(&on(&disk), Choice::Cut).unwrap().apply(None).unwrap();
    let log = open(&disk.crash(CrashStyle::LoseAll)).unwrap();
    let has_lost_data = |id| log.create_group(id, conf(&[1, 2])).unwrap().recovered().forgotten.is_some();
    assert!(has_lost_data(8));
    // Only the discarded group is still marked once the other groups have caught up.
    assert!(has_lost_data(9));
    log.remove_group(8).unwrap();
    log.unmark(|group| group != 8).unwrap();
    assert!(has_lost_data(8) && !has_lost_data(10));
}

/// Whether group 2 has lost data from the start if it is created with these voters.
fn is_created_as_lost(disk: &SimDisk, options: &RaftOptions, voters: &[u64]) -> bool {
    let log = options.clone().open_on(on(&disk.kill())).unwrap();
    log.create_group(2, conf(voters)).unwrap().recovered().forgotten.is_some()
}

/// Creates group 2 after a new entry of group 1, and truncates the log at that entry.
fn create_and_truncate(disk: &SimDisk, options: &RaftOptions) -> SimDisk {
    let log = options.clone().open_on(on(disk)).unwrap();
    log.create_group(1, conf(&[1])).unwrap();
    append(&log, 1, 1..=1, 1);
    log.create_group(2, conf(&[1, 2, 3])).unwrap();
    log.close().unwrap();
    let mut files = own(disk);
    let name = corrupt_entry(&mut files, 1, 1);
    // A copy of the files would lack the empty directory by which a Raft log is recognized.
    let disk = disk.kill();
    disk.put(&name, &files[&name]);
    Plan::of(&on(&disk), Choice::Cut).unwrap().apply(None).unwrap();
    disk
}

/// Creates a group whose only base is a snapshot with a flipped byte.
fn with_corrupt_snapshot(disk: &SimDisk, options: &RaftOptions, group: u64) -> SimDisk {
    let log = options.clone().open_on(on(disk)).unwrap();
    let storage = log.create_group(group, conf(&[1, 2, 3])).unwrap();
    append(&log, group, 1..=1, 1);
    storage.checkpoint(1, &conf(&[1, 2, 3]), b"state", 0).unwrap();
    log.close().unwrap();
    let mut files = own(disk);
    let (_, snapshot) = files.iter_mut().find(|(name, _)| name.starts_with("snapshots/")).unwrap();
    *snapshot.last_mut().unwrap() ^= 1;
    disk_of(&files)
}

/// The truncation's mark does not record the members, so it alone would let these groups start.
#[test]
fn a_later_drop_does_not_weaken_the_mark_of_an_earlier_one() {
    for (options, voters) in
        [(RaftOptions::new().create_by_default().wal(wal()), &[1, 2, 3][..]), (options(), &[1])]
    {
        let disk = with_corrupt_snapshot(&SimDisk::new(), &options, 2);
        DropPlan::of(&on(&disk), &options).unwrap().apply(None).unwrap();
        assert!(is_created_as_lost(&disk, &options, voters));
        let disk = create_and_truncate(&disk, &options);
        assert!(is_created_as_lost(&disk, &options, voters));
    }
}

#[test]
fn an_undo_keeps_the_mark_of_an_earlier_truncation() {
    let disk = create_and_truncate(&SimDisk::new(), &options());
    let create = |disk: &SimDisk, group| {
        let log = open(disk).unwrap();
        log.create_group(group, conf(&[1, 2, 3])).unwrap();
        log.close().unwrap();
    };
    create(&disk, 2);
    let disk = with_corrupt_snapshot(&disk, &options(), 3);
    let copies = on(&SimDisk::new());
    plan(&disk).unwrap().apply(Some(&copies)).unwrap();
    // The undo discards this write.
    create(&disk, 4);
    undo(&on(&disk), &copies).unwrap();

    assert_eq!(drop_groups(&disk), [3]);
    let log = open(&disk).unwrap();
    log.remove_group(2).unwrap();
    log.close().unwrap();
    assert!(is_created_as_lost(&disk, &options(), &[1, 2, 3]));
}

/// The key's record has the size of a HardState's, so a repetition of that would fill its hole.
#[test]
fn a_lost_sector_is_not_rebuilt_with_other_effects_than_its_footer_has() {
    const HARD_STATE: u8 = 0xc0;
    const PUT: u8 = 0xf0;
    let intact = SimDisk::new();
    let log = open(&intact).unwrap();
    log.create_group(1, conf(&[1, 2])).unwrap();
    append(&log, 1, 1..=1, 1);
    let mut batch = log.batch();
    batch.put(1, b"k", b"v").unwrap();
    log.commit(batch).unwrap();
    (2..=60).for_each(|index| append(&log, 1, index..=index, 1));
    log.close().unwrap();
    let view = LogView::open_on(&on(&intact)).unwrap();
    let segment = &view.segments()[0];
    assert!(segment.summary().is_some());
    for (kind, nth, is_rebuilt) in [(HARD_STATE, 1, true), (PUT, 0, false)] {
        let mut heads = segment.heads().map(Result::unwrap).filter(|head| head.label.unwrap().kind == kind);
        let distance = heads.nth(nth).unwrap().lsn.distance_from(segment.first_lsn()).unwrap();
        let disk = intact.kill();
        let mut bytes = disk.contents(segment.file_name()).unwrap();
        bytes[(seawall::format::DATA_START + distance) as usize..][..48].fill(0);
        disk.put(segment.file_name(), bytes);
        let diagnosis = Diagnosis::locked(&on(&disk), Request::default()).unwrap();
        let mut plan = RepairPlan::of(diagnosis, Some(seawall::raft::repair::rules())).unwrap();
        assert!(!plan.has_loss());
        assert_eq!(plan.rewrites(), !is_rebuilt, "{kind:#x}");
        // No group changes, so the rebuilt block is the plan's only step.
        plan.apply(Consent::Lossless, None).unwrap();
        assert!(seawall::inspect::verify_on(&on(&disk)).unwrap().is_ok(), "{kind:#x}");
    }
}
