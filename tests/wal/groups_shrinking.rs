//! A log that may shrink its segments leaves long-lived entries in place. `groups_model.rs` has the
//! random search.

use std::assert_matches;
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use seawall::format::DATA_START;
use seawall::groups::inspect::verify_on;
use seawall::groups::{GroupLog, GroupOptions};
use seawall::io::Disk;
use seawall::io::sim::{CrashStyle, Fate, Fault, FaultPlan, SimDisk, Trigger};
use seawall::repair::{Choice, Plan, undo};
use seawall::{Flush, LogView, Options, Verdict};
use seawall_test_support::damage::files_of;
use seawall_test_support::encryption::{KeyService, files_with, ids};
use seawall_test_support::gated_disk::HangingDisk;
use seawall_test_support::raw_records;
use seawall_test_support::search::sized;

const SEGMENT: u64 = 256 << 10;
const ENTRY: usize = 4000;

/// The group that never purges, and the one that purges at once.
const KEEPS: u64 = 1;
const PURGES: u64 = 2;

fn wal() -> Options {
    Options::new().segment_size(SEGMENT).block_align(512).threads(false)
}

fn on(disk: &SimDisk) -> Arc<dyn Disk> {
    Arc::new(disk.clone())
}

fn prepare(log: GroupLog) -> GroupLog {
    log.allow_shrinking();
    for id in [KEEPS, PURGES].into_iter().filter(|id| log.group(*id).is_none()) {
        log.create_group(id, None).unwrap();
    }
    log
}

fn open(disk: &SimDisk) -> GroupLog {
    prepare(GroupOptions::new().wal(wal()).open_on(on(disk)).unwrap())
}

/// These logs align their blocks below the disk's sector size, so a sector that is being written
/// may hold acknowledged data. That is safe only on a disk that never destroys such a sector.
fn crash_at_random(disk: &SimDisk, seed: u64) -> SimDisk {
    let spare = |fate| if matches!(fate, Fate::Zeroed | Fate::Garbage(_)) { Fate::Lost } else { fate };
    disk.crash_as(&disk.fates(CrashStyle::Chaos(seed)).into_iter().map(spare).collect::<Vec<_>>())
}

fn payload(group: u64, index: u64) -> Vec<u8> {
    format!("<{group}:{index:06}>").repeat(ENTRY / 10).into_bytes()
}

fn append(log: &GroupLog, id: u64, count: u64) {
    let group = log.group(id).unwrap();
    let end = group.indexes().unwrap().end;
    let payloads: Vec<_> = (end..end + count).map(|index| payload(id, index)).collect();
    group.append(&payloads).unwrap().1.wait().unwrap();
}

/// Purges the short-lived entries. The record of that is not durable yet.
fn expire(log: &GroupLog) {
    expire_group(log, PURGES);
}

fn expire_group(log: &GroupLog, id: u64) {
    let mut batch = log.batch();
    batch.purge(id, log.group(id).unwrap().last().unwrap().unwrap()).unwrap();
    drop(log.submit_with(batch, Flush::WithNext).unwrap());
}

/// Appends entries of which a tenth is long-lived. Six rounds fill a segment.
fn write_mixed(log: &GroupLog, rounds: u64) {
    for _ in 0..rounds {
        append(log, KEEPS, 1);
        append(log, PURGES, 9);
    }
}

fn check_entries(log: &GroupLog) -> u64 {
    for id in log.groups() {
        let group = log.group(id).unwrap();
        let entries = group.entries(group.indexes().unwrap(), u64::MAX).unwrap();
        assert!(entries.iter().all(|entry| entry.payload == payload(id, entry.index)));
    }
    log.group(KEEPS).unwrap().indexes().unwrap().end
}

fn shrunk_files(log: &GroupLog) -> Vec<String> {
    log.wal().segment_names().into_iter().filter(|name| name.matches('.').count() == 2).collect()
}

/// A log whose next purge shrinks several segments.
fn sparse(log: GroupLog) -> GroupLog {
    (0..4).for_each(|_| append(&log, KEEPS, 50));
    write_mixed(&log, 40);
    expire(&log);
    log
}

fn shrunk(log: GroupLog) -> GroupLog {
    let log = sparse(log);
    log.purge().unwrap();
    assert!(shrunk_files(&log).len() >= 3, "{:?}", log.wal().segment_names());
    log
}

fn verdict(disk: &SimDisk) -> Verdict {
    verify_on(&on(disk), &wal(), &mut |_| {}).unwrap().verdict()
}

#[test]
fn long_lived_entries_are_copied_once() {
    let disk = SimDisk::new();
    let options = GroupOptions::new().wal(wal().segment_size(4 * SEGMENT));
    let log = prepare(options.open_on(on(&disk)).unwrap());
    for _ in 0..100 {
        write_mixed(&log, 10);
        expire(&log);
        let report = log.purge().unwrap();
        assert!(report.disk_bytes <= report.live_bytes * 13 / 10 + 3 * 4 * SEGMENT, "{report:?}");
    }
    let report = log.purge().unwrap();
    assert!(report.total_relocated <= report.live_bytes * 12 / 10, "{report:?}");
    assert!(log.wal().stats().segments_recycled > 20, "the originals are reused");
    assert_eq!(check_entries(&log), 1000);
}

#[test]
fn the_files_behind_an_idle_group_stay_within_the_bound() {
    let disk = SimDisk::new();
    let log = open(&disk);
    append(&log, KEEPS, 50);
    for _ in 0..200 {
        append(&log, PURGES, 55);
        expire(&log);
        let report = log.purge().unwrap();
        assert!(report.disk_bytes <= 2 * report.live_bytes + 4 * SEGMENT, "{report:?}");
    }
    assert_eq!(check_entries(&open(&disk.kill())), 50);
}

#[test]
fn a_lagging_hold_does_not_make_the_log_relocate() {
    let log = open(&SimDisk::new());
    let mut hold = log.wal().hold(log.wal().first_lsn()).unwrap();
    for round in 1..=100 {
        write_mixed(&log, 6);
        expire(&log);
        if round % 20 == 0 {
            hold = log.wal().hold(log.wal().durable_lsn()).unwrap();
        }
        log.purge().unwrap();
    }
    drop(hold);
    let report = log.purge().unwrap();
    assert!(report.total_relocated <= report.live_bytes * 15 / 10, "{report:?}");
}

fn fill_disk(disk: &SimDisk) {
    disk.set_space(Some(files_of(disk).values().map(|bytes| bytes.len() as u64).sum()));
}

/// Most of the log is live, so relocation would not help.
#[test]
fn segments_are_shrunk_on_a_full_disk() {
    for (spares, has_run_out) in [(0, false), (2, false), (0, true)] {
        let disk = SimDisk::new();
        let log = prepare(GroupOptions::new().wal(wal().spare_segments(spares)).open_on(on(&disk)).unwrap());
        (0..spares).for_each(|_| append(&log, PURGES, 55));
        (0..40).for_each(|_| append(&log, KEEPS, 55));
        write_mixed(&log, 120);
        expire(&log);
        fill_disk(&disk);
        let group = log.group(PURGES).unwrap();
        while has_run_out && group.append(&[payload(PURGES, group.indexes().unwrap().end)]).is_ok() {}
        assert_eq!(log.wal().health().full.is_some(), has_run_out);
        let before = log.space().unwrap().disk_bytes;
        let reserve = disk.contents("reserve").unwrap().len();
        disk.keep_history();
        log.purge().unwrap();
        let after = log.space().unwrap().disk_bytes;
        assert!(after + 4 * SEGMENT <= before, "{spares} spares, {has_run_out}: from {before} to {after}");
        assert!(disk.contents("reserve").unwrap().len() >= reserve);
        for call in disk.history().into_iter().take(40).step_by(sized(7, 1)) {
            let crashed = crash_at_random(&disk.before(call).unwrap(), call);
            assert_eq!(open(&crashed).group(KEEPS).unwrap().indexes().unwrap(), 0..2320, "call {call}");
        }
        append(&log, PURGES, 55);
        assert_eq!(check_entries(&log), 2320);
    }
}

/// The log has not run out of segments, so only the failed shrinking tells that the disk is full.
#[test]
fn relocation_takes_over_if_a_shrunk_segment_does_not_fit() {
    let disk = SimDisk::new();
    let options = wal().segment_size(2 << 20).spare_segments(0).max_staged_size(1 << 20);
    let log = prepare(GroupOptions::new().wal(options).open_on(on(&disk)).unwrap());
    for _ in 0..440 {
        append(&log, KEEPS, 4);
        append(&log, PURGES, 5);
    }
    expire(&log);
    fill_disk(&disk);
    let report = log.purge().unwrap();
    assert!(report.segments_freed > 0, "{report:?}");
    assert_eq!(check_entries(&log), 1760);
}

#[test]
fn a_log_keeps_its_format_until_a_segment_is_shrunk() {
    let version = |disk: &SimDisk| disk.contents("superblock").unwrap()[8];
    let disk = SimDisk::new();
    let log = sparse(open(&disk));
    assert_eq!(version(&disk), 2);
    log.purge().unwrap();
    assert_eq!(version(&disk), 3);
    drop(log);
    drop(GroupOptions::new().wal(wal().newest_format(true)).open_on(on(&disk)).unwrap());
    assert_eq!(version(&disk), 3);
}

#[test]
fn a_crash_at_any_call_loses_nothing() {
    let disk = SimDisk::new();
    let log = sparse(open(&disk));
    disk.keep_history();
    log.purge().unwrap();
    // The originals are recycled meanwhile.
    (0..3).for_each(|_| append(&log, PURGES, 50));
    assert!(shrunk_files(&log).len() >= 3);
    for call in disk.history().into_iter().step_by(sized(7, 1)) {
        let before = disk.before(call).unwrap();
        let crashes = [CrashStyle::LoseAll, CrashStyle::Subset(0b10)].map(|style| before.crash(style));
        for crashed in crashes.into_iter().chain([crash_at_random(&before, call), before.kill()]) {
            let log = open(&crashed);
            assert_eq!(check_entries(&log), 240, "call {call}");
            log.purge().unwrap();
            drop(log);
            // A spare file may still have a torn first block.
            assert!(matches!(verdict(&crashed), Verdict::Whole | Verdict::Cuts), "call {call}");
        }
    }
}

/// A purge starts with a sync, so only a record that is submitted during it can still be lost.
#[test]
fn a_crash_brings_back_all_entries_that_expired_during_the_purge() {
    const LATE: u64 = 3;
    let disk = SimDisk::new();
    let (gated, gate) = HangingDisk::new(on(&disk));
    let log = prepare(GroupOptions::new().wal(wal()).open_on(gated).unwrap());
    log.create_group(LATE, None).unwrap();
    (0..4).for_each(|_| append(&log, KEEPS, 50));
    for _ in 0..40 {
        write_mixed(&log, 1);
        append(&log, LATE, 1);
    }
    expire(&log);
    disk.keep_history();
    gate.close("rename", ".1.seg");
    std::thread::scope(|threads| {
        threads.spawn(|| log.purge().unwrap());
        gate.await_hanging(1);
        expire_group(&log, LATE);
        gate.open();
    });
    assert!(shrunk_files(&log).len() >= 3);
    for call in disk.history() {
        let log = open(&disk.before(call).unwrap().crash(CrashStyle::LoseAll));
        let indexes = log.group(LATE).unwrap().indexes().unwrap();
        assert!(indexes == (0..40) || indexes == (40..40), "call {call}: {indexes:?}");
        assert_eq!(check_entries(&log), 240, "call {call}");
    }
}

#[test]
fn a_failure_of_any_call_loses_nothing() {
    let original = SimDisk::new();
    sparse(open(&original)).close().unwrap();
    let calls = {
        let disk = original.kill();
        let log = open(&disk);
        let before = disk.calls();
        log.purge().unwrap();
        disk.calls() - before
    };
    for call in (0..calls).step_by(sized(31, 5)) {
        let disk = original.kill();
        let log = open(&disk);
        disk.plan(FaultPlan::none().with(Trigger::At(disk.calls() + call), Fault::Error(ErrorKind::Other)));
        drop(log.purge());
        disk.plan(FaultPlan::none());
        assert_eq!(check_entries(&log), 240, "call {call}");
        assert_eq!(check_entries(&open(&crash_at_random(&disk, call))), 240, "call {call}");
    }
}

#[test]
fn readers_never_notice() {
    let dir = tempfile::tempdir().unwrap();
    let log = prepare(GroupOptions::new().wal(wal().threads(true)).open(dir.path()).unwrap());
    (0..4).for_each(|_| append(&log, KEEPS, 50));
    let group = log.group(KEEPS).unwrap();
    let is_done = AtomicBool::new(false);
    let mut kept = Vec::new();
    std::thread::scope(|threads| {
        threads.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                let end = group.indexes().unwrap().end;
                let entries = group.entries(end - 50..end, u64::MAX).unwrap();
                assert!(entries.iter().all(|entry| entry.payload.starts_with(b"<1:")));
                assert!(group.time_of(end - 25).unwrap().is_some());
            }
        });
        threads.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                assert!(log.scrub().unwrap().problems.is_empty());
                assert!(seawall::verify(dir.path()).is_ok_and(|report| report.problems.is_empty()));
            }
        });
        for round in 0..sized(24, 60) {
            write_mixed(&log, 6);
            if round % 4 == 0 {
                kept.extend(group.entries(200 + 6 * round..201 + 6 * round, u64::MAX).unwrap());
            }
            expire(&log);
            log.purge().unwrap();
        }
        is_done.store(true, Ordering::Relaxed);
    });
    assert!(shrunk_files(&log).len() > sized(10, 30));
    assert!(kept.iter().all(|entry| entry.payload == payload(KEEPS, entry.index)), "W28");
    assert!(log.wal().poisoned().is_none());
}

#[test]
fn entries_keep_their_times() {
    const START: u64 = 1_800_000_000;
    let at = |second| UNIX_EPOCH + Duration::from_secs(START + second);
    let clock = Arc::new(AtomicU64::new(0));
    let now = Arc::clone(&clock);
    let options = GroupOptions::new().wal(wal().clock(move || at(now.load(Ordering::Relaxed))));
    let log = prepare(options.open_on(on(&SimDisk::new())).unwrap());
    for second in 0..100 {
        clock.store(second, Ordering::Relaxed);
        write_mixed(&log, 1);
    }
    expire(&log);
    log.purge().unwrap();
    assert!(shrunk_files(&log).len() > 10);
    let group = log.group(KEEPS).unwrap();
    for second in 0..100 {
        assert_eq!(group.time_of(second).unwrap(), Some(at(second)));
        assert_eq!(group.find_time(at(second)).unwrap(), Some(second));
    }
}

#[test]
fn held_segments_and_records_of_other_users_stay() {
    let log = sparse(open(&SimDisk::new()));
    let hold = log.wal().hold(log.wal().first_lsn()).unwrap();
    log.purge().unwrap();
    assert_eq!(shrunk_files(&log), [""; 0]);
    drop(hold);
    let other = raw_records::append(log.wal(), "of another user").unwrap();
    write_mixed(&log, 30);
    expire(&log);
    log.purge().unwrap();
    assert!(shrunk_files(&log).len() > 6);
    assert_eq!(log.wal().read(other).unwrap().payload(), b"of another user");
}

#[test]
fn a_view_knows_that_a_segment_was_shrunk() {
    let disk = SimDisk::new();
    let log = sparse(open(&disk));
    let view = LogView::open_on(&on(&disk)).unwrap();
    log.purge().unwrap();
    let names = log.wal().segment_names();
    assert!(view.has_changed().unwrap());
    for segment in view.segments() {
        let is_present = names.iter().any(|name| name == segment.file_name());
        assert_eq!(view.has_released(segment.id()).unwrap(), !is_present);
    }
}

#[test]
fn a_backup_has_the_shrunk_files() {
    let log = shrunk(open(&SimDisk::new()));
    let dir = tempfile::tempdir().unwrap();
    let report = log.backup(dir.path()).unwrap();
    assert!(report.bytes <= log.wal().stats().disk_bytes);
    assert_eq!(seawall::groups::inspect::verify(dir.path()).unwrap().verdict(), Verdict::Whole);
    assert_eq!(check_entries(&GroupLog::open(dir.path()).unwrap()), 240);
}

/// A closed log with shrunk segments, without their originals.
fn closed_and_shrunk() -> (SimDisk, Vec<String>) {
    let disk = SimDisk::new();
    let names = shrunk_files(&shrunk(open(&disk)));
    // They wait to be recycled.
    names.iter().for_each(|name| drop(disk.take(&name.replace(".1.seg", ".seg"))));
    (disk, names)
}

#[test]
fn lost_footers_and_a_lost_superblock_are_rebuilt() {
    let (disk, names) = closed_and_shrunk();
    for name in &names {
        let bytes = disk.take(name).unwrap();
        disk.put(name, &bytes[..bytes.len() - 9]);
    }
    disk.take("superblock").unwrap();
    let choice = Choice::RebuildSuperblock { owner: None, oldest: None };
    Plan::of(&on(&disk), choice).unwrap().apply(None).unwrap();
    assert_eq!(disk.contents("superblock").unwrap()[8], 3);
    assert_eq!(check_entries(&open(&disk)), 240);
    assert_eq!(verdict(&disk), Verdict::Whole);
}

#[test]
fn corruption_in_a_shrunk_segment_is_found_and_can_be_cut() {
    let (intact, names) = closed_and_shrunk();
    for offset in [82, 86, 90, 4100, DATA_START as usize + 20, DATA_START as usize + 9000] {
        let disk = intact.kill();
        let mut bytes = disk.take(&names[1]).unwrap();
        bytes[offset] ^= 1;
        disk.put(&names[1], bytes);
        let report = seawall::inspect::verify_on(&on(&disk)).unwrap();
        assert!(!report.problems.is_empty(), "offset {offset}");
        assert!(report.problems.iter().all(|problem| problem.file.ends_with(&names[1])), "{report}");
        let before = files_of(&disk);
        let copies = on(&SimDisk::new());
        Plan::of(&on(&disk), Choice::Cut).unwrap().apply(Some(&copies)).unwrap();
        assert!(seawall::inspect::verify_on(&on(&disk)).unwrap().is_ok(), "offset {offset}");
        assert!((200..240).contains(&check_entries(&open(&disk.kill()))), "offset {offset}");
        undo(&on(&disk), &copies).unwrap();
        assert!(files_of(&disk) == before, "offset {offset}");
    }
}

#[test]
fn a_missing_shrunk_segment_is_refused() {
    let (disk, names) = closed_and_shrunk();
    disk.take(&names[1]).unwrap();
    let refused = GroupOptions::new().wal(wal()).open_on(on(&disk)).unwrap_err();
    assert_matches!(refused, seawall::groups::Error::Log(seawall::Error::Corruption(_)));
}

#[test]
fn shrunk_segments_stay_encrypted_and_can_be_rewritten() {
    let dir = tempfile::tempdir().unwrap();
    let keys = KeyService::of(&[1]);
    let open = || {
        prepare(GroupOptions::new().wal(wal().encryption(keys.encryption.clone())).open(dir.path()).unwrap())
    };
    let log = sparse(open());
    keys.rotate(2);
    log.purge().unwrap();
    assert!(shrunk_files(&log).len() >= 3);
    assert_eq!(files_with(dir.path(), b"<1:000001><1:"), [""; 0]);
    drop(log);
    let log = open();
    assert_eq!(check_entries(&log), 240);
    assert_eq!(log.reencrypt().unwrap().keys, ids(&[2]));
    assert_eq!(check_entries(&log), 240);
}

#[test]
fn erasing_leaves_no_original() {
    let dir = tempfile::tempdir().unwrap();
    let log = shrunk(prepare(GroupOptions::new().wal(wal()).open(dir.path()).unwrap()));
    assert_eq!(log.erase().unwrap().remaining.len(), 0);
    assert_eq!(files_with(dir.path(), b"<2:"), [""; 0]);
    assert_eq!(check_entries(&log), 240);
}
