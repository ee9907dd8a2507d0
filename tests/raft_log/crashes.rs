//! One fixed history in which entries, HardState and snapshots change together. It is crashed at
//! each I/O call, and run with each sync skipped, which must be detected. `crash_states` has random
//! histories.

use std::assert_matches;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use raft::eraftpb::{Entry, Snapshot};
use seawall::Options;
use seawall::io::Disk;
use seawall::io::sim::{Call, CrashStyle, Fault, FaultPlan, Rng, SimDisk, SyncFailure, Trigger};
use seawall::raft::{Error, RaftLog, RaftOptions, Recovered, Result};
use seawall_test_support::common::idle::wait_until_idle;
use seawall_test_support::common::skip_sync::{self, SkipSyncDisk, SkippedSync};
use seawall_test_support::raft::{conf, entries, entry, hard, snapshot, state_at};
use seawall_test_support::search::sized;

fn open(disk: &SimDisk) -> Result<RaftLog> {
    options().open_on(skip_sync::disk(disk))
}

fn options() -> RaftOptions {
    let wal = Options::new().segment_size(24 << 10).mmap(false).idle_marker(Duration::from_hours(1));
    RaftOptions::new().create_by_default().node_id(1).wal(wal).snapshot_chunk(1000)
}

/// The negative control: like [`open`], without one of the syncs.
fn open_forgetful(disk: &SimDisk, forgets: SkippedSync) -> RaftLog {
    options().open_on(SkipSyncDisk::on(Arc::new(disk.clone()), forgets)).unwrap()
}

/// The observable state of a group.
type Seen = (u64, Recovered, Vec<Entry>, Option<Snapshot>);

fn see(log: &RaftLog) -> Vec<Seen> {
    try_observe(log).unwrap()
}

fn try_observe(log: &RaftLog) -> Result<Vec<Seen>> {
    let group = |id: u64| {
        let group = log.group(id).unwrap();
        let recovered = group.recovered();
        let all = entries(&group, recovered.first_index, recovered.last_index + 1, None).unwrap();
        Ok((id, recovered, all, group.snapshot_data()?))
    };
    log.groups().into_iter().map(group).collect()
}

fn append(log: &RaftLog, id: u64, from: u64, to: u64, term: u64) -> Result<()> {
    let list: Vec<Entry> = (from..=to).map(|index| entry(index, term)).collect();
    let mut batch = log.batch();
    batch.append(id, &list)?;
    batch.set_hard_state(id, &hard(term, 1, to))?;
    batch.set_applied(id, to, term)?;
    log.commit(batch).map(|_| ())
}

fn append_uncommitted(log: &RaftLog, id: u64, range: RangeInclusive<u64>, term: u64) -> Result<()> {
    let list: Vec<Entry> = range.map(|index| entry(index, term)).collect();
    let mut batch = log.batch();
    batch.append(id, &list)?;
    log.commit(batch).map(|_| ())
}

fn save(log: &RaftLog, id: u64, index: u64) -> Result<()> {
    log.group(id).unwrap().save_snapshot(index, conf(&[1, 2]), state_at(index))
}

fn compact(log: &RaftLog, id: u64, index: u64) -> Result<()> {
    let mut batch = log.batch();
    batch.compact(id, index)?;
    log.commit(batch).map(|_| ())
}

/// Writes a snapshot, the following entries and the HardState in one batch, together with another
/// group's entry.
fn install(log: &RaftLog, id: u64, index: u64, other: u64) -> Result<()> {
    let mut batch = log.batch();
    batch.install_snapshot(id, &snapshot(index, 5, &[1, 2]))?;
    batch.append(id, &[entry(index + 1, 5), entry(index + 2, 6)])?;
    batch.set_hard_state(id, &hard(6, 2, index + 2))?;
    let last = log.group(other).unwrap().recovered().last_index;
    batch.append(other, &[entry(last + 1, 9)])?;
    log.commit(batch).map(|_| ())
}

const STEPS: usize = 35;

/// The steps whose purges relocate the entries of lagging groups.
const RELOCATING: [usize; 2] = [26, 32];

/// Runs step `n` of the history.
fn step(log: &RaftLog, n: usize) -> Result<()> {
    match n {
        0..=2 => log.create_group(n as u64 + 1, conf(&[1, 2])).map(|_| ()),
        3 => append(log, 1, 1, 40, 1),
        4 => append(log, 2, 1, 30, 2),
        5 => save(log, 1, 35),
        6 => compact(log, 1, 30),
        7 => append(log, 1, 41, 90, 3),
        8 => install(log, 2, 100, 1),
        9 => append(log, 1, 92, 140, 9),
        10 => save(log, 1, 130),
        11 => compact(log, 1, 130),
        12 => log.purge().map(|_| ()),
        13 => log.remove_group(2),
        14 => append(log, 3, 1, 60, 4),
        15 => log.create_group(2, conf(&[7])).map(|_| ()),
        17 => log.create_group(4, conf(&[1, 2])).map(|_| ()),
        18 => append_uncommitted(log, 4, 1..=30, 1),
        // Group 1 fills several segments while groups 3 and 4 lag.
        19..=23 => append(log, 1, 141 + 50 * (n as u64 - 19), 190 + 50 * (n as u64 - 19), 9),
        24 => save(log, 1, 390),
        25 => compact(log, 1, 390),
        // Overwrite some of the relocated entries.
        27 => append_uncommitted(log, 4, 21..=25, 3),
        28..=29 => append(log, 1, 391 + 90 * (n as u64 - 28), 480 + 90 * (n as u64 - 28), 9),
        30 => save(log, 1, 570),
        31 => compact(log, 1, 570),
        33 => log.remove_group(4),
        _ => log.purge().map(|_| ()),
    }
}

/// Runs the first `steps` steps and waits for background work, so that the next I/O calls belong to
/// the next step.
fn after_steps(disk: &SimDisk, steps: usize) -> RaftLog {
    take_steps(open(disk).unwrap(), steps)
}

fn take_steps(log: RaftLog, steps: usize) -> RaftLog {
    for n in 0..steps {
        step(&log, n).unwrap();
    }
    wait_until_idle(log.wal());
    log
}

/// The visible state before the first step and after each.
fn states() -> Vec<Vec<Seen>> {
    let log = open(&SimDisk::new()).unwrap();
    let mut states = vec![see(&log)];
    for n in 0..STEPS {
        step(&log, n).unwrap();
        states.push(see(&log));
    }
    states
}

/// Runs until something fails; returns the number of acknowledged steps.
fn run(disk: &SimDisk) -> usize {
    let Ok(log) = open(disk) else { return 0 };
    (0..STEPS).position(|n| step(&log, n).is_err()).unwrap_or(STEPS)
}

/// The state after a crash is that of the last acknowledged step, or of the one after it.
fn check(found: &SimDisk, acknowledged: usize, states: &[Vec<Seen>]) -> std::result::Result<(), String> {
    let log = open(found).map_err(|e| format!("open: {e}"))?;
    let seen = try_observe(&log).map_err(|e| format!("after {acknowledged} steps: {e}"))?;
    let allowed = states.iter().skip(acknowledged).take(2);
    if allowed.clone().any(|state| *state == seen) {
        return Ok(());
    }
    Err(format!("after {acknowledged} steps: {seen:?}"))
}

fn styles(rng: &mut Rng) -> Vec<CrashStyle> {
    let mut all = vec![CrashStyle::LoseAll, CrashStyle::KeepAll];
    all.extend((0..2).map(|_| CrashStyle::Chaos(rng.draw())));
    all.push(CrashStyle::Subset(rng.draw()));
    all
}

/// Confirms that the history includes relocation, so that the sweeps below cover it.
#[test]
fn history_includes_relocation() {
    for n in RELOCATING {
        let log = after_steps(&SimDisk::new(), n);
        let report = log.purge().unwrap();
        assert!(report.entries_relocated >= 80 && report.segments_freed >= 2, "step {n}: {report:?}");
    }
}

#[test]
fn power_failure_at_every_call() {
    let states = states();
    let disk = SimDisk::new();
    disk.keep_history();
    let log = open(&disk).unwrap();
    // The I/O call count at which each step was acknowledged.
    let done: Vec<u64> = (0..STEPS)
        .map(|n| {
            step(&log, n).unwrap();
            disk.calls()
        })
        .collect();
    drop(log);
    let mut reached = [0usize; STEPS + 1];
    for cut in disk.history().into_iter().step_by(sized(17, 1)) {
        let before = disk.before(cut).unwrap();
        let acknowledged = done.iter().filter(|at| **at <= cut).count();
        reached[acknowledged] += 1;
        let mut rng = Rng::new(cut);
        for style in styles(&mut rng) {
            let mut found = before.crash(style);
            if rng.below(3) == 0 {
                found.plan(FaultPlan::power_off_at(rng.below(40)));
                drop(open(&found));
                found = found.crash(CrashStyle::Chaos(rng.draw()));
            }
            if let Err(e) = check(&found, acknowledged, &states) {
                panic!("power off at call {cut}, {style:?}: {e}\n  {}", disk.trace().join("\n  "));
            }
        }
    }
    // Background work interleaves, so which call belongs to which step differs a little from run to
    // run.
    let interrupted = reached[..STEPS].iter().filter(|n| **n > 0).count();
    assert!(interrupted >= sized(5, STEPS - 2), "{reached:?}");
}

#[test]
fn io_error_at_every_call() {
    let states = states();
    let faults = [
        (Call::Sync, Fault::Sync(SyncFailure::DropsPages)),
        (Call::SyncDir, Fault::Sync(SyncFailure::KeepsDirty)),
        (Call::Write, Fault::Error(std::io::ErrorKind::StorageFull)),
        (Call::Write, Fault::Short),
        (Call::Rename, Fault::Error(std::io::ErrorKind::Other)),
        (Call::Create, Fault::Error(std::io::ErrorKind::StorageFull)),
        (Call::Remove, Fault::Error(std::io::ErrorKind::Other)),
    ];
    for (call, fault) in faults {
        for n in (0..30).step_by(sized(17, 1)) {
            let disk = SimDisk::new();
            disk.plan(FaultPlan::none().with(Trigger::Nth(call, n), fault));
            let acknowledged = run(&disk);
            for style in [CrashStyle::LoseAll, CrashStyle::KeepAll, CrashStyle::Chaos(n)] {
                if let Err(e) = check(&disk.crash(style), acknowledged, &states) {
                    panic!("{call:?} {n} fails with {fault:?}, {style:?}: {e}");
                }
            }
        }
    }
}

/// Negative control: skipping the sync of blocks or of segment directory entries loses acknowledged
/// data, and `check` detects it.
#[test]
fn skipped_sync_is_detected() {
    let states = states();
    for forgotten in [SkippedSync::BlockSync, SkippedSync::SegmentName] {
        let disk = SimDisk::new();
        let log = open_forgetful(&disk, forgotten);
        for n in 0..12 {
            step(&log, n).unwrap();
        }
        // Crash before the handle closes, because closing could sync the missing data.
        let found = disk.crash(CrashStyle::LoseAll);
        assert!(check(&found, 12, &states).is_err(), "{forgotten:?} goes unnoticed");
        drop(log);
    }
}

/// The same for each sync of saving a snapshot: without it, the snapshot is lost or its file is
/// incomplete.
#[test]
fn skipped_snapshot_sync_is_detected() {
    let states = states();
    for forgotten in [None, Some(SkippedSync::SnapshotSync), Some(SkippedSync::SnapshotName)] {
        let disk = SimDisk::new();
        let log = match forgotten {
            Some(forgotten) => open_forgetful(&disk, forgotten),
            None => open(&disk).unwrap(),
        };
        let log = take_steps(log, 5);
        step(&log, 5).unwrap();
        let found = check(&disk.crash(CrashStyle::LoseAll), 6, &states);
        assert_eq!(found.is_err(), forgotten.is_some(), "{forgotten:?}: {found:?}");
        drop(log);
    }
}

#[test]
fn failed_snapshot_write_can_be_retried() {
    let faults = [Call::Create, Call::Write, Call::Sync, Call::Rename, Call::SyncDir];
    for call in faults {
        let disk = SimDisk::new();
        let log = after_steps(&disk, 5);
        let before = see(&log);
        let fault = Fault::Error(std::io::ErrorKind::StorageFull);
        // The write is repeated with space from the reserve, so the fault must persist.
        disk.plan(FaultPlan::none().with(Trigger::From(call, 0), fault));
        let error = step(&log, 5).unwrap_err();
        assert!(matches!(&error, Error::Log(seawall::Error::Io { .. })), "{call:?}: {error}");
        assert_eq!(see(&log), before);
        disk.plan(FaultPlan::none().with(Trigger::Nth(call, 0), fault));
        let mut batch = log.batch();
        batch.install_snapshot(2, &snapshot(100, 5, &[1])).unwrap_err();
        assert!(batch.is_empty());
        disk.plan(FaultPlan::none());
        step(&log, 5).unwrap();
        let left = disk.files().into_iter().filter(|name| name.starts_with("snapshots/")).count();
        assert_eq!(left, 1, "{call:?}: {:?}", disk.files());
    }
}

#[test]
fn poisoned_log_refuses_writes_and_reopens() {
    let disk = SimDisk::new();
    let log = after_steps(&disk, 5);
    let before = see(&log);
    disk.plan(FaultPlan::none().with(Trigger::Nth(Call::Sync, 0), Fault::Sync(SyncFailure::DropsPages)));
    append(&log, 1, 41, 50, 2).unwrap_err();
    let poisoned = append(&log, 2, 31, 32, 2).unwrap_err();
    assert_matches!(poisoned, Error::Log(seawall::Error::Poisoned { .. }));
    save(&log, 1, 35).unwrap_err();
    log.purge().unwrap_err();
    drop(log);
    let log = open(&disk.crash(CrashStyle::LoseAll)).unwrap();
    assert_eq!(see(&log), before);
    append(&log, 1, 41, 50, 2).unwrap();
}

/// A footer's body is its segment's index, and is used without verifying its checksum. A crash that
/// keeps the footer's first sector and loses the next must not leave a valid footer with an index
/// of zeros.
#[test]
fn torn_footer_is_ignored() {
    let (crashes, wrong) = tear_a_footer(skip_sync::disk);
    assert!(crashes >= 40, "{crashes}");
    assert_eq!(wrong, Vec::<String>::new());
    // The negative control.
    let (_, wrong) = tear_a_footer(|disk| SkipSyncDisk::on(Arc::new(disk.clone()), SkippedSync::FooterBody));
    assert!(!wrong.is_empty());
}

/// Crashes a log at each I/O call that writes its first footer. Returns the number of crashes and
/// the violations found.
fn tear_a_footer(wrap_disk: impl Fn(&SimDisk) -> Arc<dyn Disk>) -> (usize, Vec<String>) {
    // Writes enough entries for an index of more than one sector. Returns the call count at the
    // start of the commit that writes the footer.
    let fill = |disk: &SimDisk| -> Result<u64> {
        let wal = Options::new().segment_size(64 << 10).mmap(false).threads(false);
        let log = RaftOptions::new().create_by_default().node_id(1).wal(wal).open_on(wrap_disk(disk))?;
        log.create_group(1, conf(&[1]))?;
        let mut next = 1;
        let mut before = 0;
        while log.wal().segments().first().is_some_and(|s| log.wal().summary(s.id).unwrap().is_none()) {
            before = disk.calls();
            let empty = |index| {
                let mut e = Entry::default();
                e.index = index;
                e.term = 1;
                e
            };
            let mut batch = log.batch();
            batch.append(1, &(next..next + 300).map(empty).collect::<Vec<_>>())?;
            log.commit(batch)?;
            next += 300;
        }
        Ok(before)
    };
    let disk = SimDisk::new();
    disk.keep_history();
    let before = fill(&disk).unwrap();
    let mut crashes = 0;
    let mut wrong = Vec::new();
    for cut in disk.history().into_iter().filter(|cut| *cut >= before) {
        let disk = disk.before(cut).unwrap();
        for bits in 0..1 << disk.unsynced().len().min(4) {
            crashes += 1;
            let log = open(&disk.crash(CrashStyle::Subset(bits))).unwrap();
            let group = log.group(1).unwrap();
            let Recovered { first_index, last_index, .. } = group.recovered();
            let found = entries(&group, first_index, last_index + 1, None).map(|all| all.len());
            if !matches!(found, Ok(900..)) {
                wrong.push(format!("cut at {cut}: {found:?}"));
            }
        }
    }
    (crashes, wrong)
}
