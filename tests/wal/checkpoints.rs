//! W31: a replay returns all the records after its checkpoint, or says why it cannot.

use std::assert_matches;
use std::path::Path;
use std::sync::Arc;

use seawall::error::ReplayProblem;
use seawall::format::segment::file_name;
use seawall::format::superblock::Superblock;
use seawall::format::{DATA_START, VERSION, WITH_REPLAY_START};
use seawall::groups::{GroupLog, GroupOptions};
use seawall::inspect::verify_on;
use seawall::io::Disk;
use seawall::io::sim::{Call, CrashStyle, Fault, FaultPlan, SimDisk, Trigger};
use seawall::repair::{Choice, Plan, undo};
use seawall::{Compression, Error, Iter, Lsn, SegmentId, Wal, verify};
use seawall_test_support::common::options;
use seawall_test_support::errors::placed;
use seawall_test_support::golden;
use seawall_test_support::search::sized;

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

/// Changes the file that has `lsn` in the log `wal`, which `disk` is a copy of, from that LSN on.
fn edit(disk: &SimDisk, wal: &Wal, lsn: Lsn, change: impl FnOnce(&mut [u8])) {
    let segment = wal.segments().into_iter().rfind(|segment| segment.first_lsn <= lsn).unwrap();
    let name = file_name(segment.id, segment.first_lsn);
    let mut bytes = disk.contents(&name).unwrap();
    let offset = DATA_START + lsn.distance_from(segment.first_lsn).unwrap();
    change(&mut bytes[usize::try_from(offset).unwrap()..]);
    disk.put(&name, bytes);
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
        assert_matches!(problem(replay), ReplayProblem::Released { checkpoint: None, .. });
    }
}

#[test]
fn a_checkpoint_must_be_a_record_of_this_log() {
    let wal = open(&SimDisk::new());
    assert_eq!(lsns(wal.replay()), []);
    assert_matches!(problem(wal.replay_after(Some(Lsn::new(40)))), ReplayProblem::BeyondEnd { .. });
    assert_matches!(wal.checkpoint(Lsn::new(40)), Err(Error::NotFound { .. }));

    let first = append(&wal, 1)[0];
    let between = wal.durable_lsn();
    let second = append(&wal, 1)[0];
    for lsn in [Lsn::new(8), first.plus(1), first.plus(8), between] {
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
        assert_matches!(replay.next(), Some(Err(Error::Released { .. })));
    }
}

#[test]
fn the_log_keeps_its_checkpoint_and_never_moves_it_back() {
    let disk = SimDisk::new();
    let wal = open(&disk);
    let all = append(&wal, 19);
    assert_eq!(version(&disk.contents("superblock").unwrap()), VERSION);
    wal.checkpoint(all[18]).unwrap();
    assert_eq!(version(&disk.contents("superblock").unwrap()), WITH_REPLAY_START);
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
    assert_eq!(lsns(wal.replay_after(Some(ticket.lsns().first))), [ticket.lsn_of(second)]);
}

/// Without the superblock's evidence, the last block would pass for a torn tail, and a later record
/// would get the checkpoint's LSN.
#[test]
fn the_checkpoints_record_is_never_truncated_as_torn() {
    let disk = SimDisk::new();
    let wal = open(&disk);
    let last = append(&wal, 2)[1];
    wal.checkpoint(last).unwrap();
    let crashed = disk.crash(CrashStyle::LoseAll);
    edit(&crashed, &wal, last, |bytes| bytes[100] ^= 1);
    let wal = open(&crashed);
    assert!(wal.recovery().cut.is_empty());
    let later = append(&wal, 1);
    assert!(later[0] > last);
    assert_eq!(lsns(wal.replay()), later);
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
    assert_matches!(log.wal().checkpoint(first), Err(Error::OwnedByGroups));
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
    assert_eq!(lsns(open(&backup).replay()), all[1..]);
}

#[test]
fn a_log_that_has_lost_its_checkpoint_replays_from_the_oldest_record() {
    let disk = SimDisk::new();
    let wal = open(&disk);
    let all = append(&wal, 15);
    wal.checkpoint(all[9]).unwrap();
    drop(wal);
    disk.take(&file_name(SegmentId::new(1), Lsn::ZERO)).unwrap();

    let with_copy = disk.kill();
    rebuild_superblock(&with_copy);
    assert_eq!(lsns(open(&with_copy).replay()), all[10..]);

    disk.put("checkpointed", []);
    rebuild_superblock(&disk);
    let wal = open(&disk);
    wal.release(wal.durable_lsn()).unwrap();
    assert_eq!(lsns(wal.replay()), all[4..], "a released file that is still there comes back");
    wal.checkpoint(all[10]).unwrap();
    assert_eq!(lsns(open(&disk.kill()).replay()), all[11..]);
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
    assert!(disk.contents("checkpointed").is_some());
}

#[test]
fn a_new_log_ignores_the_mark_of_a_deleted_one() {
    let disk = SimDisk::new();
    disk.put("checkpointed", []);
    let all = append(&open(&disk), 2);
    assert_eq!(lsns(open(&disk).replay()), all);
}

#[test]
fn a_checkpoint_beyond_a_repaired_log_skips_no_record_that_reuses_its_lsn() {
    let disk = SimDisk::new();
    let wal = open(&disk);
    let all = append(&wal, 4);
    wal.checkpoint(all[2]).unwrap();
    let disk = disk.kill();
    edit(&disk, &wal, all[1], |bytes| bytes[..9000].fill(0));
    let saved = on(&SimDisk::new());
    Plan::of(&on(&disk), Choice::Cut).unwrap().apply(Some(&saved)).unwrap();

    let undone = disk.kill();
    drop(open(&undone));
    undo(&on(&undone), &saved).unwrap();
    assert_matches!(options().open_on(on(&undone)), Err(Error::Corruption(_)));

    // The state is newer than the record that is left, so a replay must not repeat that.
    let later = append(&open(&disk), 9);
    assert!(later.contains(&all[2]), "{later:?}");
    let wal = open(&disk);
    wal.release(wal.durable_lsn()).unwrap();
    assert_eq!(lsns(wal.replay()), later);

    // ff621e98 left the same checkpoint after a restore, which came with an older state.
    let restored = disk.kill();
    restored.put("restored", []);
    assert_matches!(problem(open(&restored).replay()), ReplayProblem::BeyondEnd { .. });

    wal.checkpoint(later[0]).unwrap();
    assert_eq!(lsns(wal.replay()), later[1..]);
}

#[test]
fn a_log_without_its_standby_keeps_the_primarys_checkpoint() {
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
    assert_eq!(lsns(wal.replay()), all[1..]);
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
    assert!(disk.crash(CrashStyle::LoseAll).contents("checkpointed").is_some());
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

#[test]
fn a_release_never_frees_what_a_replay_needs() {
    let disk = SimDisk::new();
    let wal = open(&disk);
    assert_eq!(lsns(wal.replay()), []);
    let all = append(&wal, 20);
    wal.release(wal.durable_lsn()).unwrap();
    assert_eq!(lsns(open(&disk.kill()).replay()), all, "before the first checkpoint");

    let hold = wal.hold(all[0]).unwrap();
    wal.checkpoint(all[9]).unwrap();
    drop(hold);
    let wal = open(&disk.kill());
    wal.release(wal.durable_lsn()).unwrap();
    assert_eq!(lsns(Ok(wal.iter())), all[8..]);
    assert_eq!(lsns(wal.replay()), all[10..]);
}

#[test]
fn a_checkpoint_at_the_last_lsn_covers_the_batch() {
    let wal = open(&SimDisk::new());
    let mut batch = wal.batch();
    let [debit, credit] = [batch.push(b"debit A"), batch.push(b"credit B")];
    let committed = wal.commit(&batch).unwrap();
    assert_eq!([committed.first, committed.last], [debit, credit].map(|at| at.from_first(committed.first)));
    // An empty batch covers nothing more, and nothing that follows it.
    let empty = wal.submit(wal.batch()).unwrap().lsns();
    let ticket = wal.submit(&batch).unwrap();
    assert_eq!(empty.last, committed.last);
    wal.checkpoint(empty.last).unwrap();
    assert_eq!(lsns(wal.replay()), [ticket.lsns().first, ticket.lsns().last]);
    assert_eq!(ticket.lsns().last, ticket.lsn_of(credit));
}

/// Every 8-byte word up to the checkpoint's end is corrupted in turn, and then all of them.
#[test]
fn corruption_before_the_checkpoint_costs_nothing() {
    for compression in [Compression::Never, Compression::Always] {
        for (before, after) in [(3, 20), (3, 0), (3, 150), (150, 2)] {
            let options = options().block_align(8).compression(compression);
            let disk = SimDisk::new();
            let wal = options.open_on(on(&disk)).unwrap();
            let _hold = wal.hold(Lsn::ZERO).unwrap();
            let write = |count| -> Vec<Lsn> { (0..count).map(|_| wal.append([7; 120]).unwrap()).collect() };
            let checkpoint = *write(before).last().unwrap();
            let covered = wal.durable_lsn();
            wal.checkpoint(checkpoint).unwrap();
            let needed = write(after);

            let words = (covered.get().saturating_sub(528)..covered.get()).step_by(8 * sized(7, 1));
            let flips = words.chain([0, 48]).map(|at| (Lsn::new(at), None));
            let start = wal.segments().iter().rfind(|s| s.first_lsn <= checkpoint).unwrap().first_lsn;
            for (at, zeros) in flips.chain([(start, covered.distance_from(start))]) {
                let disk = disk.kill();
                edit(&disk, &wal, at, |bytes| match zeros {
                    Some(len) => bytes[..usize::try_from(len).unwrap()].fill(0),
                    None => bytes[0] ^= 1,
                });
                let case = format!("{compression:?}, {before} and {after} records, at {at}, {zeros:?} zeros");
                let report = verify_on(&on(&disk)).unwrap();
                assert!(report.is_ok(), "{case}: {report}");
                // A compressed block leaves some of its range unused.
                assert!(compression == Compression::Always || !report.before_checkpoint.is_empty(), "{case}");
                assert!(Plan::of(&on(&disk), Choice::Cut).unwrap().is_empty(), "{case}");

                let wal = options.open_on(on(&disk)).unwrap();
                assert_eq!(lsns(wal.replay_after(Some(checkpoint))), needed, "{case}");
                let needed = [&needed[..], &[wal.append(b"later").unwrap()]].concat();
                let backup = SimDisk::new();
                wal.capture().unwrap().copy_to(on(&backup)).unwrap().finish().unwrap();
                for copy in [backup, disk.kill()] {
                    assert_eq!(lsns(options.open_on(on(&copy)).unwrap().replay()), needed, "{case}");
                }
            }
        }
    }
}

#[test]
fn corruption_in_the_checkpoints_group_commit_counts_only_after_the_checkpoint() {
    let disk = SimDisk::new();
    let wal = open(&disk);
    let mut batch = wal.batch();
    let offsets: Vec<_> = (0..4).map(|_| batch.push([7; 100])).collect();
    let first = wal.commit(&batch).unwrap().first;
    let mut all: Vec<Lsn> = offsets.iter().map(|offset| offset.from_first(first)).collect();
    all.extend(append(&wal, 1));
    wal.checkpoint(all[1]).unwrap();
    for (record, byte) in (0..4).flat_map(|record| [(record, 4), (record, 50)]) {
        let disk = disk.kill();
        edit(&disk, &wal, all[record], |bytes| bytes[byte] ^= 1);
        match options().open_on(on(&disk)) {
            Ok(wal) if record < 2 => assert_eq!(lsns(wal.replay()), all[2..]),
            Err(Error::Corruption(_)) if record >= 2 => {}
            other => panic!("byte {byte} of record {record}: {other:?}"),
        }
    }
}

#[test]
fn a_repair_keeps_the_records_between_the_checkpoint_and_later_corruption() {
    let disk = SimDisk::new();
    let options = options().block_align(8);
    let wal = options.open_on(on(&disk)).unwrap();
    let all = append(&wal, 9);
    wal.checkpoint(all[2]).unwrap();
    wal.close().unwrap();
    for corrupt in [0, 7] {
        edit(&disk, &wal, all[corrupt], |bytes| bytes[..500].fill(0));
    }
    let saved = on(&SimDisk::new());
    Plan::of(&on(&disk), Choice::Cut).unwrap().apply(Some(&saved)).unwrap();
    assert!(verify_on(&on(&disk)).unwrap().is_ok());
    assert_eq!(lsns(options.open_on(on(&disk.kill())).unwrap().replay()), all[3..7]);
    undo(&on(&disk), &saved).unwrap();
    assert_matches!(options.open_on(on(&disk)), Err(Error::Corruption(_)));
}

#[test]
fn a_backup_covers_the_copy_of_the_state() {
    let dir = tempfile::tempdir().unwrap();
    let wal = options().open(dir.path().join("log")).unwrap();
    let mut all = append(&wal, 3);
    wal.checkpoint(all[1]).unwrap();
    let backup = dir.path().join("backup");
    let copy_during_a_flush = |state: &Path| {
        all.extend(append(&wal, 20));
        wal.checkpoint(all[22]).unwrap();
        std::fs::create_dir(state.join("tables"))?;
        std::fs::write(state.join("tables/1"), "saved")
    };
    wal.backup(&backup, copy_during_a_flush).unwrap();
    assert_eq!(std::fs::read(backup.join("state/tables/1")).unwrap(), b"saved");
    assert_eq!(lsns(options().open(&backup).unwrap().replay()), all[2..]);
    wal.checkpoint(all[22]).unwrap();
    assert_eq!(wal.segments().len(), 1, "the backup holds nothing back any more");
}

#[test]
fn a_backup_removes_only_a_state_that_it_has_copied() {
    let dir = tempfile::tempdir().unwrap();
    let wal = options().open(dir.path().join("log")).unwrap();
    append(&wal, 1);
    let backup = dir.path().join("backup");
    let interrupted = dir.path().join("interrupted");
    let failed = wal.backup(&backup, |state| {
        std::fs::write(state.join("half"), "")?;
        golden::put(&interrupted, &golden::files_in(&backup));
        Err(std::io::Error::other("the copy has failed"))
    });
    assert!(failed.unwrap_err().to_string().contains("the copy has failed"));
    assert_eq!(std::fs::read_dir(&backup).unwrap().count(), 0);

    assert!(interrupted.join("state/half").exists() && options().open(&interrupted).is_err());
    wal.backup(&interrupted, |_| Ok(())).unwrap();
    assert!(!interrupted.join("state/half").exists());

    std::fs::create_dir(backup.join("state")).unwrap();
    std::fs::write(backup.join("state/precious"), "").unwrap();
    for _ in 0..2 {
        wal.backup(&backup, |_| Ok(())).unwrap_err();
        assert!(backup.join("state/precious").exists());
    }
}

#[test]
fn an_empty_batch_after_a_restart_keeps_the_states_lsn() {
    let disk = SimDisk::new();
    let last_of_empty = |wal: &Wal| wal.commit(wal.batch()).unwrap().last;
    let wal = open(&disk);
    let nothing = last_of_empty(&wal);
    wal.checkpoint(nothing).unwrap();
    let all = append(&wal, 3);
    assert_eq!(lsns(wal.replay_after(Some(nothing))), all);
    for saved in all.clone() {
        let wal = open(&disk.kill());
        lsns(wal.replay_after(Some(saved)));
        assert_eq!(last_of_empty(&wal), all[2]);
    }
}

#[test]
fn groups_free_a_log_that_once_had_a_checkpoint() {
    let disk = SimDisk::new();
    let open_groups = |disk: &SimDisk| GroupOptions::new().wal(options()).open_on(on(disk)).unwrap();
    open_groups(&disk).create_group(1, None).unwrap();
    let wal = open(&disk);
    wal.checkpoint(lsns(wal.replay())[0]).unwrap();
    let log = open_groups(&disk.kill());
    let group = log.group(1).unwrap();
    (0..20).for_each(|_| group.append(&[[7; 1000]]).unwrap().1.wait().map(drop).unwrap());
    log.remove_group(1).unwrap();
    assert!(log.purge().unwrap().segments_freed > 3);
}

/// A stale copy would name released files, and a repair would take the gap after them for a loss.
#[test]
fn a_rebuilt_superblock_is_right_after_a_crash_at_any_call_of_a_checkpoint() {
    let disk = SimDisk::new();
    let wal = open(&disk);
    let all = append(&wal, 40);
    wal.checkpoint(all[1]).unwrap();
    disk.keep_history();
    wal.checkpoint(all[37]).unwrap();
    for call in disk.history() {
        let killed = disk.before(call).unwrap().kill();
        rebuild_superblock(&killed);
        let replayed = lsns(open(&killed).replay());
        assert!(replayed == all[2..] || replayed == all[38..], "call {call}: {replayed:?}");
    }
}
