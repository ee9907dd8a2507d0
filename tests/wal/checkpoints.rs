//! W31: a replay returns exactly the records after its checkpoint, or says why it cannot.

use std::path::Path;
use std::sync::Arc;

use seawall::error::ReplayProblem;
use seawall::format::segment::file_name;
use seawall::format::superblock::Superblock;
use seawall::format::{DATA_START, VERSION, WITH_CHECKPOINT};
use seawall::groups::GroupLog;
use seawall::io::Disk;
use seawall::io::sim::{Call, CrashStyle, Fault, FaultPlan, SimDisk, Trigger};
use seawall::repair::{Choice, Plan, undo};
use seawall::{Error, Iter, Lsn, Wal, verify};
use seawall_test_support::common::options;
use seawall_test_support::errors::placed;
use seawall_test_support::golden;

fn on(disk: &SimDisk) -> Arc<dyn Disk> {
    Arc::new(disk.clone())
}

fn open(disk: &SimDisk) -> Wal {
    options().open_on(on(disk)).unwrap()
}

/// Four of these records fill a segment.
fn append(wal: &Wal, count: usize) -> Vec<Lsn> {
    (0..count).map(|_| wal.append([7; 1000]).unwrap()).collect()
}

fn lsns(replay: seawall::Result<Iter>) -> Vec<Lsn> {
    replay.unwrap().map(|record| record.unwrap().lsn()).collect()
}

fn problem(replay: seawall::Result<Iter>) -> ReplayProblem {
    match replay {
        Err(Error::Replay { problem, .. }) => problem,
        other => panic!("{other:?}"),
    }
}

fn version(superblock: &[u8]) -> u32 {
    Superblock::decode(superblock.first_chunk().unwrap()).unwrap().version
}

fn rebuild_superblock(disk: &SimDisk) {
    disk.take("superblock").unwrap();
    let plan = Plan::of(&on(disk), Choice::RebuildSuperblock { owner: None, oldest: None }).unwrap();
    plan.apply(Some(&on(&SimDisk::new()))).unwrap();
}

#[test]
fn an_older_checkpoint_is_refused_once_its_records_are_released() {
    let wal = open(&SimDisk::new());
    let all = append(&wal, 20);
    assert_eq!(lsns(wal.replay_after(None)), all);
    wal.release(all[13]).unwrap();
    assert_eq!(lsns(wal.replay_after(Some(all[13]))), all[14..]);
    assert_eq!(
        placed(Path::new("sim"), &wal.replay_after(Some(all[5])).unwrap_err().to_string()),
        "cannot replay DIR: the checkpoint is at LSN 20520, but the log begins at 49152. The records in between \
         were released for a newer checkpoint, or discarded by a repair. Load the newest checkpoint, or restore a \
         backup of the log"
    );
    for replay in [wal.replay_after(None), wal.replay()] {
        assert!(matches!(problem(replay), ReplayProblem::Released { checkpoint: None, .. }));
    }
}

#[test]
fn a_checkpoint_must_be_a_record_of_this_log() {
    let wal = open(&SimDisk::new());
    assert_eq!(lsns(wal.replay()), []);
    assert!(matches!(problem(wal.replay_after(Some(Lsn::ZERO))), ReplayProblem::BeyondEnd { .. }));
    assert!(matches!(wal.checkpoint(Lsn::ZERO), Err(Error::NotFound { .. })));

    let first = append(&wal, 1)[0];
    let between = wal.durable_lsn();
    let second = append(&wal, 1)[0];
    for lsn in [Lsn::ZERO, first.plus(1), first.plus(8), between] {
        assert!(matches!(problem(wal.replay_after(Some(lsn))), ReplayProblem::NoRecord { .. }), "{lsn}");
        assert!(matches!(wal.checkpoint(lsn), Err(Error::NotFound { .. })), "{lsn}");
    }
    for lsn in [wal.durable_lsn(), wal.next_lsn(), Lsn::MAX] {
        assert!(matches!(problem(wal.replay_after(Some(lsn))), ReplayProblem::BeyondEnd { .. }), "{lsn}");
        assert!(matches!(wal.checkpoint(lsn), Err(Error::NotFound { .. })), "{lsn}");
    }
    assert_eq!(lsns(wal.replay()), [first, second]);
}

#[test]
fn a_replay_ends_where_the_log_ended_when_it_began() {
    let wal = open(&SimDisk::new());
    let all = append(&wal, 10);
    let mut replayed = Vec::new();
    for record in wal.replay().unwrap().take(100) {
        let lsn = record.unwrap().lsn();
        replayed.push(lsn);
        append(&wal, 1);
        wal.checkpoint(lsn).unwrap();
    }
    assert_eq!(replayed, all);
}

#[test]
fn a_release_that_overtakes_a_replay_is_an_error() {
    let wal = open(&SimDisk::new());
    let all = append(&wal, 20);
    let replays = [wal.replay().unwrap(), wal.replay_after(Some(all[1])).unwrap()];
    wal.checkpoint(all[19]).unwrap();
    for mut replay in replays {
        assert!(matches!(replay.next(), Some(Err(Error::Released { .. }))));
    }
}

#[test]
fn the_log_keeps_its_checkpoint_and_never_moves_it_back() {
    let disk = SimDisk::new();
    let wal = open(&disk);
    let all = append(&wal, 19);
    assert_eq!(version(&disk.contents("superblock").unwrap()), VERSION);
    wal.checkpoint(all[18]).unwrap();
    assert_eq!(version(&disk.contents("superblock").unwrap()), WITH_CHECKPOINT);
    wal.checkpoint(all[17]).unwrap();
    wal.checkpoint(all[0]).unwrap();
    assert_eq!(wal.segments().len(), 1);

    let wal = open(&disk.crash(CrashStyle::LoseAll));
    assert_eq!(lsns(wal.replay()), []);
    assert_eq!(lsns(Ok(wal.iter())), all[16..], "`iter` ignores the checkpoint");
    let later = append(&wal, 2);
    assert_eq!(lsns(wal.replay()), later);
}

#[test]
fn unsynced_records_are_synced_first() {
    let disk = SimDisk::new();
    let wal = open(&disk);
    append(&wal, 1);
    let mut batch = wal.batch();
    let [first, second] = [batch.push(b"saved"), batch.push(b"not saved")];
    let ticket = wal.write(&batch).unwrap();
    assert!(!ticket.is_durable());
    wal.checkpoint(ticket.lsn_of(first)).unwrap();
    assert_eq!(lsns(open(&disk.crash(CrashStyle::LoseAll)).replay()), [ticket.lsn_of(second)]);

    let ticket = wal.write(&batch).unwrap();
    assert_eq!(lsns(wal.replay_after(Some(ticket.lsn()))), [ticket.lsn_of(second)]);
}

/// Without the superblock's evidence, the last block would pass for a torn tail.
#[test]
fn the_checkpoints_record_is_never_truncated_as_torn() {
    let disk = SimDisk::new();
    let wal = open(&disk);
    let last = append(&wal, 2)[1];
    wal.checkpoint(last).unwrap();
    let crashed = disk.crash(CrashStyle::LoseAll);
    let name = file_name(wal.segments()[0].id, Lsn::ZERO);
    let mut bytes = crashed.contents(&name).unwrap();
    bytes[usize::try_from(DATA_START + last.get()).unwrap() + 100] ^= 1;
    crashed.put(&name, bytes);
    assert!(matches!(options().open_on(on(&crashed)), Err(Error::Corruption(_))));
}

#[test]
fn a_hold_delays_the_release_but_not_the_checkpoint() {
    let wal = open(&SimDisk::new());
    let all = append(&wal, 19);
    let hold = wal.hold(all[0]).unwrap();
    wal.checkpoint(all[17]).unwrap();
    assert_eq!(lsns(wal.replay()), all[18..]);
    assert_eq!(lsns(Ok(wal.iter())), all);
    drop(hold);
    wal.checkpoint(all[17]).unwrap();
    assert_eq!(wal.segments().len(), 1);
}

#[test]
fn a_checkpoint_frees_a_full_disk() {
    let disk = SimDisk::new();
    disk.set_space(Some(300 << 10));
    let wal = open(&disk);
    for _ in 0..3 {
        let last = std::iter::from_fn(|| wal.append([7; 1000]).ok()).last().unwrap();
        assert!(wal.append([7; 1000]).unwrap_err().is_full());
        wal.checkpoint(last).unwrap();
        assert_eq!(lsns(wal.replay()), []);
    }
}

#[test]
fn the_log_of_groups_keeps_no_checkpoint() {
    let dir = tempfile::tempdir().unwrap();
    let log = GroupLog::open(dir.path()).unwrap();
    log.create_group(1, None).unwrap();
    let first = lsns(log.wal().replay_after(None))[0];
    assert!(matches!(log.wal().checkpoint(first), Err(Error::InvalidOptions { .. })));
}

#[test]
fn a_log_of_format_1_is_upgraded_by_its_first_checkpoint() {
    let dir = golden::copy_of("v1-log-closed");
    let wal = Wal::open(dir.path()).unwrap();
    let all = append(&wal, 2);
    wal.checkpoint(all[0]).unwrap();
    drop(wal);
    let wal = Wal::open(dir.path()).unwrap();
    let later = append(&wal, 1)[0];
    assert_eq!(lsns(wal.replay()), [all[1], later]);
    drop(wal);
    assert!(verify(dir.path()).unwrap().is_ok());
}

#[test]
fn a_backup_has_the_checkpoint_of_its_time() {
    let wal = open(&SimDisk::new());
    let all = append(&wal, 3);
    wal.checkpoint(all[0]).unwrap();
    let backup = SimDisk::new();
    let capture = wal.capture().unwrap();
    wal.checkpoint(append(&wal, 1)[0]).unwrap();
    capture.copy_to(on(&backup)).unwrap().finish().unwrap();
    assert_eq!(lsns(open(&backup.kill()).replay()), all[1..]);

    rebuild_superblock(&backup);
    assert_eq!(problem(open(&backup).replay()), ReplayProblem::CheckpointLost);
}

#[test]
fn a_rebuilt_superblock_has_lost_the_checkpoint() {
    let disk = SimDisk::new();
    let all = append(&open(&disk), 3);
    rebuild_superblock(&disk);
    let wal = open(&disk);
    assert_eq!(lsns(wal.replay()), all, "this log never had a checkpoint");
    wal.checkpoint(all[0]).unwrap();
    drop(wal);

    rebuild_superblock(&disk);
    let wal = open(&disk);
    assert_eq!(problem(wal.replay()), ReplayProblem::CheckpointLost);
    // Follow the message's advice.
    assert_eq!(lsns(Ok(wal.iter())), all);
    wal.checkpoint(all[1]).unwrap();
    assert_eq!(lsns(open(&disk.kill()).replay()), all[2..]);
}

#[test]
fn an_open_completes_an_interrupted_first_checkpoint() {
    let disk = SimDisk::new();
    let wal = open(&disk);
    let all = append(&wal, 2);
    disk.plan(FaultPlan::none().with(Trigger::Nth(Call::Create, 0), Fault::Os(5)));
    wal.checkpoint(all[0]).unwrap_err();
    let disk = disk.kill();
    assert_eq!(lsns(open(&disk).replay()), all[1..]);
    rebuild_superblock(&disk);
    assert_eq!(problem(open(&disk).replay()), ReplayProblem::CheckpointLost);
}

#[test]
fn a_new_log_ignores_the_mark_of_a_deleted_one() {
    let disk = SimDisk::new();
    disk.put("checkpointed", []);
    let all = append(&open(&disk), 2);
    assert_eq!(lsns(open(&disk).replay()), all);
}

#[test]
fn a_checkpoint_beyond_a_repaired_log_stays_invalid_when_its_lsn_is_reused() {
    let disk = SimDisk::new();
    let wal = open(&disk);
    let all = append(&wal, 3);
    wal.checkpoint(all[2]).unwrap();
    let name = file_name(wal.segments()[0].id, Lsn::ZERO);
    drop(wal);
    let mut bytes = disk.contents(&name).unwrap();
    bytes[usize::try_from(DATA_START + all[1].get()).unwrap()] ^= 1;
    disk.put(&name, bytes);
    let saved = on(&SimDisk::new());
    Plan::of(&on(&disk), Choice::Cut).unwrap().apply(Some(&saved)).unwrap();

    let undone = disk.kill();
    drop(open(&undone));
    undo(&on(&undone), &saved).unwrap();
    assert!(matches!(options().open_on(on(&undone)), Err(Error::Corruption(_))));

    let later = append(&open(&disk), 3);
    assert!(later.contains(&all[2]), "{later:?}");
    let wal = open(&disk);
    let ReplayProblem::BeyondEnd { checkpoint, end, .. } = problem(wal.replay()) else { panic!() };
    assert_eq!(checkpoint, all[2]);
    assert_eq!(lsns(Ok(wal.iter_from(end))), later);
    wal.checkpoint(later[0]).unwrap();
    assert_eq!(lsns(wal.replay()), later[1..]);
}

#[test]
fn only_a_lost_standby_loses_the_checkpoint() {
    let dir = tempfile::tempdir().unwrap();
    let [primary, standby, copy] = ["primary", "standby", "copy"].map(|name| dir.path().join(name));
    let wal = options().standby(&standby).open(&primary).unwrap();
    let all = append(&wal, 2);
    wal.checkpoint(all[0]).unwrap();
    // The primary of a log that was not closed, and so may have failed over.
    golden::put(&copy, &golden::files_in(&primary));
    drop(wal);
    assert_eq!(lsns(options().give_up_standby(true).open(&primary).unwrap().replay()), all[1..]);

    std::fs::remove_dir_all(&standby).unwrap();
    let wal = options().give_up_standby(true).open(&copy).unwrap();
    assert_eq!(problem(wal.replay()), ReplayProblem::CheckpointLost);
}

#[test]
fn concurrent_checkpoints_never_break_a_replay() {
    let dir = tempfile::tempdir().unwrap();
    let wal = options().threads(true).open(dir.path()).unwrap();
    std::thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| {
                for _ in 0..15 {
                    wal.checkpoint(append(&wal, 2)[1]).unwrap();
                    wal.replay().unwrap();
                }
            });
        }
    });
    assert_eq!(lsns(wal.replay()), []);
    drop(wal);
    assert_eq!(lsns(options().open(dir.path()).unwrap().replay()), []);
}

/// XFS and Btrfs can refuse even an empty file, and a release that recycles frees no space.
#[test]
fn the_first_checkpoint_succeeds_without_space_for_its_mark() {
    const ENOSPC: i32 = 28;
    let disk = SimDisk::new();
    let wal = open(&disk);
    let all = append(&wal, 3);
    disk.plan(FaultPlan::none().with(Trigger::Nth(Call::Create, 0), Fault::Os(ENOSPC)));
    wal.checkpoint(all[0]).unwrap();
    assert_eq!(disk.contents("checkpointed"), None);
    assert_eq!(lsns(open(&disk.crash(CrashStyle::LoseAll)).replay()), all[1..]);

    wal.checkpoint(all[1]).unwrap();
    let disk = disk.crash(CrashStyle::LoseAll);
    rebuild_superblock(&disk);
    assert_eq!(problem(open(&disk).replay()), ReplayProblem::CheckpointLost);
}

#[test]
fn either_superblock_slot_has_the_checkpoint() {
    let disk = SimDisk::new();
    let wal = open(&disk);
    let all = append(&wal, 19);
    for saved in [0, 9, 10] {
        wal.checkpoint(all[saved]).unwrap();
        for offset in [20, 1144, 1152, 4096 + 20, 4096 + 1144, 4096 + 1152] {
            let crashed = disk.crash(CrashStyle::LoseAll);
            let mut bytes = crashed.contents("superblock").unwrap();
            bytes[offset] ^= 1;
            crashed.put("superblock", bytes);
            assert_eq!(lsns(open(&crashed).replay()), all[saved + 1..], "byte {offset}");
        }
    }
}
