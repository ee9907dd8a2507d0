//! A search over the life of a plain log, in which an operator follows the manual.
//!
//! **The property.** After each start, the program's state equals that after some acknowledged
//! prefix of whole batches, which is no older than the operation promises. The program starts
//! whenever the log has the records for it.

mod program;
mod world;

use std::collections::BTreeSet;

use seawall::format::block::BLOCK_HEADER;
use seawall::format::superblock::Checkpoint;
use seawall::format::{DATA_START, PAGE};
use seawall::{Error, LogView, Lsn};
use seawall_test_support::{golden, search};

use self::world::{History, World};
use crate::tool_support::{edit, seawall, segments};

#[derive(Clone, Copy, Debug)]
enum Action {
    Checkpoint,
    /// The process dies between a save and its checkpoint.
    SaveAndCrash,
    Release,
    Restart,
    RotateKey,
    Corrupt,
    LoseSuperblock,
    LoseCoveredSegment,
    FailOver,
    LoseStandby,
    Backup,
    RestoreBackup,
    Archive,
    RestoreArchive,
}

const ACTIONS: [Action; 14] = [
    Action::Checkpoint,
    Action::SaveAndCrash,
    Action::Release,
    Action::Restart,
    Action::RotateKey,
    Action::Corrupt,
    Action::LoseSuperblock,
    Action::LoseCoveredSegment,
    Action::FailOver,
    Action::LoseStandby,
    Action::Backup,
    Action::RestoreBackup,
    Action::Archive,
    Action::RestoreArchive,
];

/// The outcomes that the known seeds must reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    KeyRemoved,
    CoveredCorruption,
    RepairWithLoss,
    SuperblockRebuilt,
    CoveredSegmentFreed,
    StandbyLost,
    BackupRestored,
    ArchiveRestored,
}

struct Backup {
    name: String,
    history: History,
    log: usize,
    /// Whether the archive had begun, and so has all records since.
    is_archived: bool,
}

struct Search {
    world: World,
    backups: Vec<Backup>,
    /// The history at each successful run of this log's archiver.
    runs: Vec<History>,
    /// Whether this log has lost data or gone back, so that its archive may refuse a request.
    is_disturbed: bool,
    reached: BTreeSet<Outcome>,
}

impl Search {
    fn act(&mut self, action: Action) {
        let world = &mut self.world;
        world.note(format!("{action:?} at step {}", world.history.newest()));
        let lag = world.rng.below(3) as usize;
        match action {
            Action::Checkpoint => world.checkpoint(lag),
            Action::SaveAndCrash => {
                world.save(lag);
                self.act(Action::Restart);
            }
            Action::Release => world.running().wal.release(Lsn::MAX).unwrap(),
            Action::Restart => {
                world.stop();
                world.start(world.history.newest());
            }
            Action::RotateKey if world.keys.is_some() => self.rotate_key(),
            Action::Corrupt => self.corrupt(),
            Action::LoseSuperblock if !world.has_standby => self.lose_superblock(),
            Action::LoseCoveredSegment => self.lose_covered_segment(),
            Action::FailOver if world.has_standby => {
                world.gate.fail();
                world.write();
                world.gate.stop_failing();
            }
            Action::LoseStandby if world.has_standby => self.lose_standby(),
            Action::Backup => self.back_up(),
            Action::RestoreBackup => self.restore_backup(),
            Action::Archive => self.archive(),
            Action::RestoreArchive => self.restore_archive(),
            Action::RotateKey | Action::LoseSuperblock | Action::FailOver | Action::LoseStandby => {}
        }
    }

    /// `docs/operate/encryption.md`
    fn rotate_key(&mut self) {
        let keys = self.world.keys.clone().unwrap();
        let old = keys.reload().unwrap();
        assert_eq!(self.world.run("key add /keys").0, 0);
        let current = keys.reload().unwrap();
        let is_archived = self.world.path("log/archiver").exists();
        let is_rotated = (0..100).any(|_| {
            self.world.write();
            if is_archived {
                self.archive();
            }
            self.world.checkpoint(0);
            self.world.running().wal.key_usage().is_ok_and(|usage| usage.keys.iter().eq([&current]))
        });
        assert!(is_rotated || (self.is_disturbed && is_archived), "the old key stays in use");
        if self.backups.is_empty() && !is_archived && self.runs.is_empty() {
            (1..30).for_each(|n| self.world.remove(&format!("log/repair-{n}")));
            assert_eq!(self.world.run(&format!("key remove /keys {old} --log /log")).0, 0);
            keys.reload().unwrap();
            self.reached.insert(Outcome::KeyRemoved);
        }
        self.act(Action::Restart);
    }

    /// Flips a bit of a batch, or overwrites all blocks of its group commit.
    fn corrupt(&mut self) {
        let world = &mut self.world;
        let first = world.running().wal.first_lsn();
        let steps = world.history.steps.iter().enumerate();
        let kept =
            steps.filter_map(|(n, step)| Some((n, step.stored?))).filter(|(_, it)| it.group_first > first);
        let kept: Vec<_> = kept.collect();
        if kept.is_empty() {
            return;
        }
        let (hit, stored) = kept[world.rng.below(kept.len() as u64) as usize];
        let mut group = kept.iter().filter(|(_, other)| other.group_first == stored.group_first);
        let before_group = group.next().unwrap().0 - 1;
        let group_last = group.next_back().map_or(before_group + 1, |(n, _)| *n);
        let is_flip = world.rng.below(2) == 0;
        let (lsns, last_hit) = if is_flip {
            let len = stored.lsns.last.plus(16).distance_from(stored.lsns.first).unwrap();
            let at = stored.lsns.first.plus(world.rng.below(len));
            (at..at.plus(1), hit)
        } else {
            (Lsn::new(stored.group_first.get() - BLOCK_HEADER as u64)..stored.group_end, group_last)
        };
        world.stop();
        world.note(format!(
            "corrupted {lsns:?} of step {hit}, checkpoint at step {}",
            world.history.checkpoint
        ));
        for segment in LogView::open(world.path("log")).unwrap().segments() {
            let offset = |lsn: Lsn| {
                let lsn = lsn.clamp(segment.first_lsn(), segment.end_lsn());
                (DATA_START + lsn.distance_from(segment.first_lsn()).unwrap()) as usize
            };
            edit(segment.path(), |bytes| match &mut bytes[offset(lsns.start)..offset(lsns.end)] {
                [byte] if is_flip => *byte ^= 4,
                bytes => bytes.fill(0),
            });
        }
        self.is_disturbed = true;
        let is_covered = last_hit <= world.history.checkpoint;
        if !world.has_standby && world.history.checkpoint > 0 && world.rng.below(4) == 0 {
            world.remove("log/superblock");
            let promised = if is_covered { world.history.newest() } else { before_group };
            self.repair(promised);
        } else if is_covered {
            assert_eq!(world.run("verify /log").0, 0);
            world.start(world.history.newest());
            self.reached.insert(Outcome::CoveredCorruption);
        } else {
            self.repair(before_group);
        }
    }

    /// `docs/recover/corrupt-log.md`
    fn repair(&mut self, promised: usize) {
        let world = &mut self.world;
        if world.run("verify /log").0 == 1 {
            let (_, plan) = world.run("repair /log");
            // The step of `docs/recover/replay-refused.md`, for a log without a checkpoint yet.
            let loss = [("--cut", "--cut --accept-loss"), ("--accept-loss", "--accept-loss")];
            let loss = loss.into_iter().find(|(advice, _)| plan.contains(advice)).map(|(_, flags)| flags);
            let repair = format!("repair /log --yes {}", loss.unwrap_or_default());
            assert_eq!(world.run(repair.trim_end()).0, 0);
            if !world.has_standby && world.rng.below(3) == 0 {
                // The operator has a look at the result, undoes it, and repairs again.
                world.options().open(world.path("log")).unwrap().close().unwrap();
                assert_eq!(world.run("repair /log --undo --yes").0, 0);
                assert_eq!(world.run(repair.trim_end()).0, 0);
            }
            if loss.is_some() {
                self.reached.insert(Outcome::RepairWithLoss);
            }
        }
        self.start_after_loss(promised);
    }

    /// `docs/log/checkpoints.md`, on a state that is newer than the last record that remains.
    fn start_after_loss(&mut self, promised: usize) {
        let world = &mut self.world;
        let view = LogView::open(world.path("log")).unwrap();
        let first = view.segments().first().map_or(Lsn::MAX, |segment| segment.first_lsn());
        // Without a checkpoint, a log that has lost its start cannot supply a replay.
        let lacks_start =
            first > Lsn::ZERO && view.checkpoint().is_none() && !world.path("log/checkpointed").exists();
        let history = &mut world.history;
        for step in &mut history.steps {
            step.stored = step.stored.filter(|stored| stored.lsns.last < view.end_lsn());
        }
        if !matches!(view.checkpoint(), Some(Checkpoint::At { .. })) {
            history.checkpoint = 0;
        }
        let saved = history.saved;
        let last_record =
            history.steps.iter().rposition(|step| step.stored.is_some_and(|it| it.lsns.last >= first));
        if last_record.is_some_and(|last| last < saved) || lacks_start {
            assert!(promised <= saved, "the log has lost step {promised}");
            world.note("the state is kept, with a new log");
            world.history.steps.iter_mut().for_each(|step| step.stored = None);
            world.history.checkpoint = 0;
            self.replace_log();
            self.world.logs = self.world.transcript.len();
            self.runs.clear();
        }
        self.world.start(promised.max(saved));
    }

    fn replace_log(&mut self) {
        self.world.remove("log");
        self.world.remove("standby");
        self.is_disturbed = true;
    }

    fn lose_superblock(&mut self) {
        let world = &mut self.world;
        if world.running().wal.segments().is_empty() {
            return;
        }
        world.stop();
        world.remove("log/superblock");
        self.is_disturbed = true;
        self.reached.insert(Outcome::SuperblockRebuilt);
        self.repair(self.world.history.newest());
    }

    /// Loses the first page of a segment that only a hold has kept.
    fn lose_covered_segment(&mut self) {
        let world = &mut self.world;
        let hold = world.running().wal.hold(world.running().wal.first_lsn()).unwrap();
        (0..6).for_each(|_| world.write());
        world.checkpoint(0);
        drop(hold);
        world.write();
        let checkpoint = world.history.steps[world.history.checkpoint].stored.unwrap().lsns.last;
        world.stop();
        let view = LogView::open(world.path("log")).unwrap();
        let covered: Vec<_> =
            view.segments().iter().filter(|segment| segment.end_lsn() < checkpoint).collect();
        if !covered.is_empty() {
            let segment = covered[world.rng.below(covered.len() as u64) as usize];
            match world.rng.below(2) {
                0 => std::fs::remove_file(segment.path()).unwrap(),
                _ => edit(segment.path(), |bytes| bytes[..2 * PAGE].fill(7)),
            }
            assert_eq!(world.run("repair /log --yes").0, 0);
            self.is_disturbed = true;
            self.reached.insert(Outcome::CoveredSegmentFreed);
        }
        self.start_after_loss(self.world.history.newest());
    }

    /// `docs/operate/standby-disk.md`
    fn lose_standby(&mut self) {
        let world = &mut self.world;
        world.stop();
        let was_used = golden::files_in(&world.path("standby")).keys().any(|name| name.ends_with(".seg"));
        let promised = if was_used { 0 } else { world.history.newest() };
        world.remove("standby");
        match world.options().clone().give_up_standby(true).open(world.path("log")) {
            Ok(wal) => wal.close().unwrap(),
            Err(Error::Corruption(_)) => drop(world.run("repair /log --give-up-standby --yes --accept-loss")),
            Err(e) => panic!("{e}"),
        }
        self.is_disturbed = true;
        self.reached.insert(Outcome::StandbyLost);
        self.repair(promised);
    }

    /// `docs/operate/backups.md`, with flushes before and after the copy of the state.
    fn back_up(&mut self) {
        let world = &mut self.world;
        let name = format!("backup-{}", self.backups.len());
        let checkpoint = world.history.checkpoint;
        let mut saved = 0;
        let flush = |world: &mut World| {
            for _ in 0..world.rng.below(4) {
                world.write();
                world.checkpoint(1);
            }
        };
        let wal = world.running().wal.clone();
        let copy = wal.backup(world.path(&name), |state| {
            flush(world);
            saved = world.history.saved;
            if world.path("saved").exists() {
                std::fs::copy(world.path("saved"), state.join("saved"))?;
            }
            flush(world);
            Ok(())
        });
        copy.unwrap();
        assert_eq!(world.run(&format!("verify /{name}")).0, 0);
        let history = History { saved, checkpoint, ..world.history.clone() };
        self.backups.push(Backup { name, history, log: world.logs, is_archived: !self.runs.is_empty() });
    }

    fn any_backup(&mut self) -> Option<usize> {
        let of_this_log = |n: &usize| self.backups[*n].log == self.world.logs;
        let usable: Vec<usize> = (0..self.backups.len()).filter(of_this_log).collect();
        usable.get(self.world.rng.below(usable.len().max(1) as u64) as usize).copied()
    }

    fn put_back_state(&mut self, backup: usize) {
        self.world.remove("saved");
        let state = self.world.path(&format!("{}/state/saved", self.backups[backup].name));
        if state.exists() {
            std::fs::copy(state, self.world.path("saved")).unwrap();
        }
    }

    /// `docs/recover/restore.md`, from a backup alone.
    fn restore_backup(&mut self) {
        let Some(n) = self.any_backup() else { return };
        self.world.stop();
        self.replace_log();
        golden::put(&self.world.path("log"), &golden::files_in(&self.world.path(&self.backups[n].name)));
        self.world.remove("log/state");
        self.put_back_state(n);
        self.world.history = self.backups[n].history.clone();
        self.world.start(self.world.history.newest());
        self.reached.insert(Outcome::BackupRestored);
    }

    fn archive(&mut self) {
        match self.world.archive() {
            Ok(()) => self.runs.push(self.world.history.clone()),
            Err(e) if self.is_disturbed => self.world.note(format!("the run fails: {e}")),
            Err(e) => panic!("{e}"),
        }
    }

    /// `docs/recover/restore.md`, with the state of a backup and the latest records.
    fn restore_archive(&mut self) {
        // Too few seeds would draw these steps in this order by themselves.
        if self.world.rng.below(2) == 0 {
            for action in [Action::Archive, Action::Backup, Action::Checkpoint, Action::Archive] {
                (0..5).for_each(|_| self.world.write());
                self.act(action);
            }
        }
        let (Some(n), Some(latest)) = (self.any_backup(), self.runs.last()) else { return };
        let backup = &self.backups[n];
        let must_succeed =
            !self.is_disturbed && backup.is_archived && backup.history.newest() < latest.newest();
        let command =
            format!("archive restore /archive-{} /new --state-backup /{}", self.world.logs, backup.name);
        let History { saved, checkpoint, .. } = backup.history;
        self.world.stop();
        if self.world.run(&command).0 != 0 {
            assert!(!must_succeed, "the archive has all records since the backup");
            return self.world.start(self.world.history.newest());
        }
        self.replace_log();
        std::fs::rename(self.world.path("new"), self.world.path("log")).unwrap();
        self.put_back_state(n);
        self.world.try_start().expect("the program does not start");
        let accounts = &self.world.running().accounts;
        let run = self.runs.iter().rposition(|run| run.steps[run.newest()].accounts == *accounts);
        let run = run.unwrap_or_else(|| panic!("no run has archived these accounts: {accounts:?}"));
        assert!(!must_succeed || run == self.runs.len() - 1);
        self.world.history = History { saved, checkpoint, ..self.runs[run].clone() };
        self.reached.insert(Outcome::ArchiveRestored);
    }
}

#[test]
fn the_tutorials_program_always_starts_with_an_acknowledged_state() {
    let mut reached = BTreeSet::new();
    for seed in search::seeds(0..search::sized(12, 40)) {
        let mut world = World::draw(seed);
        let mut actions: Vec<Action> = ACTIONS.into_iter().filter(|_| world.rng.below(3) > 0).collect();
        actions.push(Action::Checkpoint);
        world.start(0);
        let mut search = Search {
            world,
            backups: Vec::new(),
            runs: Vec::new(),
            is_disturbed: false,
            reached: BTreeSet::new(),
        };
        // The old key can be removed only while no backup or archive needs it.
        search.world.write();
        search.act(Action::RotateKey);
        for _ in 0..25 {
            (0..search.world.rng.below(4)).for_each(|_| search.world.write());
            let action = actions[search.world.rng.below(actions.len() as u64) as usize];
            search.act(action);
        }
        search.act(Action::Restart);
        reached.append(&mut search.reached);
    }
    assert_eq!(reached.len(), 8, "{reached:?}");
}

#[test]
fn a_state_at_the_checkpoint_starts_after_a_repair_that_leaves_no_record() {
    let dir = tempfile::tempdir().unwrap();
    let wal = seawall::Wal::open(dir.path()).unwrap();
    let mut batch = wal.batch();
    (0..2).for_each(|_| _ = batch.push([7; 100]));
    let lsns = wal.commit(&batch).unwrap();
    wal.checkpoint(lsns.first).unwrap();
    drop(wal);
    edit(&segments(dir.path())[0], |bytes| bytes[(DATA_START + lsns.last.get()) as usize + 50] ^= 1);
    assert!(seawall(&["repair", dir.path().to_str().unwrap(), "--yes", "--accept-loss"]).status.success());

    let later = seawall::Wal::open(dir.path()).unwrap().append(b"later").unwrap();
    let wal = seawall::Wal::open(dir.path()).unwrap();
    for replay in [wal.replay(), wal.replay_after(Some(lsns.first))] {
        assert_eq!(replay.unwrap().map(|record| record.unwrap().lsn()).collect::<Vec<_>>(), [later]);
    }
}

/// The repair keeps nothing, because the segment with the checkpoint is gone.
#[test]
fn an_undo_brings_back_the_records_and_the_checkpoint() {
    for loses_superblock in [false, true] {
        let mut world = World::draw(2);
        world.has_standby = false;
        world.start(0);
        (0..10).for_each(|_| world.write());
        world.checkpoint(0);
        (0..30).for_each(|_| world.write());
        world.program = None;
        let view = LogView::open(world.path("log")).unwrap();
        let oldest = view.segments()[0].path();
        let released = golden::files_in(&world.path("log")).into_keys();
        released.take_while(|name| name != view.segments()[0].file_name()).for_each(|name| {
            world.remove(&format!("log/{name}"));
        });
        std::fs::rename(oldest, world.path("found")).unwrap();
        if loses_superblock {
            world.remove("log/superblock");
        }
        assert_ne!(world.run("repair /log --yes").0, 0);
        assert_eq!(world.run("repair /log --yes --accept-loss").0, 0);
        world.try_start().unwrap();
        assert_eq!(world.running().accounts, world.history.steps[world.history.saved].accounts);
        world.program = None;

        assert_eq!(world.run("repair /log --undo --yes").0, 0);
        std::fs::rename(world.path("found"), oldest).unwrap();
        assert_eq!(world.run("repair /log --yes").0, 0);
        world.start(world.history.newest());
    }
}

#[test]
fn a_segment_that_ends_with_the_checkpoint_is_not_needed() {
    for loses_superblock in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let options = seawall::Options::new().segment_size(32 << 10).threads(false);
        let wal = options.open(dir.path()).unwrap();
        // Each segment takes one of these, and leaves LSNs unused.
        let all: Vec<Lsn> = (0..3).map(|_| wal.append([7; 15_000]).unwrap()).collect();
        wal.checkpoint(all[0]).unwrap();
        drop(wal);
        std::fs::remove_file(&segments(dir.path())[0]).unwrap();
        if loses_superblock {
            std::fs::remove_file(dir.path().join("superblock")).unwrap();
        }
        assert!(seawall(&["repair", dir.path().to_str().unwrap(), "--yes"]).status.success());
        let replay = options.open(dir.path()).unwrap().replay().unwrap();
        assert_eq!(replay.map(|record| record.unwrap().lsn()).collect::<Vec<_>>(), all[1..]);
    }
}
