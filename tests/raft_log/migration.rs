//! A migration from another `raft::Storage` happens once, and a stale old store is never copied
//! again.

use std::assert_matches;
use std::cell::Cell;
use std::ops::Deref;
use std::sync::Arc;

use raft::eraftpb::{ConfState, Entry, HardState};
use raft::storage::MemStorage;
use raft::{GetEntriesContext, Storage};
use seawall::Options;
use seawall::io::Disk as _;
use seawall::io::sim::{CrashStyle, FaultPlan, SimDisk};
use seawall::raft::migration::{MigrationError, OldGroup, Record, SnapshotProblem};
use seawall::raft::{
    Error, Provided, RaftLog, RaftOptions, ReadyLoop, SnapshotProvider, SnapshotRequest, Work,
};
use seawall_test_support::raft::{conf, entry, hard, snapshot};

/// A whole group, a compacted one, and one that waits for its first snapshot.
struct Old {
    stores: [WithSnapshot; 3],
    applied: [u64; 3],
}

impl Old {
    fn new() -> Old {
        let stores =
            [MemStorage::new_with_conf_state(conf(&[1, 2, 3])), MemStorage::new(), MemStorage::new()];
        stores[0]
            .wl()
            .append(&(1..=300).map(|index| entry(index, 1 + index / 200)).collect::<Vec<_>>())
            .unwrap();
        stores[0].wl().set_hardstate(hard(3, 0, 250));
        stores[1].wl().apply_snapshot(snapshot(40, 2, &[1, 2])).unwrap();
        stores[1].wl().append(&[entry(41, 2), entry(42, 3)]).unwrap();
        stores[1].wl().set_hardstate(hard(3, 2, 41));
        stores[2].wl().set_hardstate(hard(2, 0, 0));
        let stores =
            stores.map(|entries| WithSnapshot { entries, ..WithSnapshot::of(snapshot(40, 2, &[1, 2])) });
        Old { stores, applied: [220, 40, 0] }
    }

    fn groups(&self) -> Vec<OldGroup<'_, WithSnapshot>> {
        let group = |(id, (storage, applied))| OldGroup { id, storage, applied };
        (7..).zip(self.stores.iter().zip(self.applied)).map(group).collect()
    }

    fn migrate(&self, new: &SimDisk, old: &SimDisk) -> Result<RaftLog, MigrationError> {
        options().migrate_on(Arc::new(new.clone()), old, &self.groups())
    }

    #[track_caller]
    fn assert_is_in(&self, log: &RaftLog) {
        assert_eq!(log.groups(), [7, 8, 9]);
        for old in self.groups() {
            let new = log.group(old.id).unwrap();
            assert!(contents(&new) == contents(old.storage), "group {} differs", old.id);
            assert_eq!(new.applied().0, old.applied);
        }
    }
}

fn contents(store: &impl Storage) -> (u64, u64, Option<Vec<Entry>>, HardState, ConfState) {
    let first = store.first_index().unwrap();
    let end = store.last_index().unwrap() + 1;
    let entries =
        (first < end).then(|| store.entries(first, end, None, GetEntriesContext::empty(false)).unwrap());
    let state = store.initial_state().unwrap();
    (first, store.term(first - 1).unwrap(), entries, state.hard_state, state.conf_state)
}

fn options() -> RaftOptions {
    RaftOptions::new().node_id(1).wal(Options::new().segment_size(64 << 10).threads(false).mmap(false))
}

fn append(log: &RaftLog, index: u64) {
    let mut batch = log.batch();
    batch.append(7, &[entry(index, 3)]).unwrap();
    log.commit(batch).unwrap();
}

#[test]
fn an_unmounted_volume_is_not_taken_for_a_first_start() {
    let old = Old::new();
    let old_dir = tempfile::tempdir().unwrap();
    let above = tempfile::tempdir().unwrap();
    let dir = above.path().join("log");
    let volume = above.path().join("volume");
    let migrate = || options().migrate(&dir, old_dir.path(), &old.groups());
    let log = migrate().unwrap();
    old.assert_is_in(&log);
    append(&log, 301);
    drop(log);

    std::fs::rename(&dir, &volume).unwrap();
    let refuse = || {
        let refused = migrate().unwrap_err();
        assert_matches!(refused, MigrationError::AlreadyMigrated { .. });
    };
    refuse();
    assert!(!dir.exists());
    std::fs::create_dir(&dir).unwrap();
    refuse();
    assert!(!dir.join("superblock").exists());
    options().create_by_default().open(&dir).unwrap().create_group(7, conf(&[1])).unwrap();
    refuse();

    std::fs::remove_dir_all(&dir).unwrap();
    std::fs::rename(&volume, &dir).unwrap();
    assert_eq!(migrate().unwrap().group(7).unwrap().last_index().unwrap(), 301);
    // A missing directory says nothing about the record.
    options().migrate(&dir, old_dir.path().join("missing"), &old.groups()).unwrap_err();
}

#[test]
fn a_crash_of_either_disk_leaves_no_usable_partial_copy() {
    let old = Old::new();
    let whole = [SimDisk::new(), SimDisk::new()];
    whole.iter().for_each(SimDisk::keep_history);
    let _log = old.migrate(&whole[0], &whole[1]).unwrap();
    let mut unfinished = 0;
    for failing in [0, 1] {
        for (n, call) in whole[failing].history().into_iter().enumerate() {
            let disks = [SimDisk::new(), SimDisk::new()];
            disks[failing].plan(FaultPlan::power_off_at(call));
            let _interrupted = old.migrate(&disks[0], &disks[1]);
            let style = [CrashStyle::LoseAll, CrashStyle::KeepAll][n % 2];
            let [new, old_dir] = disks.each_ref().map(|disk| disk.crash(style));
            match options().create_by_default().open_on(Arc::new(new.clone())) {
                Err(Error::MigrationUnfinished { .. }) => unfinished += 1,
                Ok(log) if log.groups().is_empty() => {}
                usable => {
                    old.assert_is_in(&usable.unwrap());
                    assert!(
                        Record::read(&old_dir).unwrap().is_some(),
                        "call {call}: usable, but not recorded"
                    );
                }
            }
            old.assert_is_in(&old.migrate(&new, &old_dir).unwrap());
        }
    }
    assert!(unfinished > 8, "{unfinished}");
}

#[test]
fn a_power_loss_after_the_call_keeps_the_log_and_the_record() {
    let old = Old::new();
    let new = SimDisk::new();
    let old_dir = SimDisk::new();
    let _log = old.migrate(&new, &old_dir).unwrap();
    old.assert_is_in(&options().open_on(Arc::new(new.crash(CrashStyle::LoseAll))).unwrap());
    assert!(Record::read(&old_dir.crash(CrashStyle::LoseAll)).unwrap().is_some());
}

#[test]
fn many_groups_share_their_syncs() {
    let storage = MemStorage::new_with_conf_state(conf(&[1, 2, 3]));
    storage.wl().append(&[entry(1, 1), entry(2, 1)]).unwrap();
    storage.wl().set_hardstate(hard(1, 1, 2));
    let groups: Vec<_> = (1..=100).map(|id| OldGroup { id, storage: &storage, applied: 1 }).collect();
    let new = SimDisk::new();
    let log = options().migrate_on(Arc::new(new.clone()), &SimDisk::new(), &groups).unwrap();
    let syncs = log.wal().stats().syncs;
    assert!(syncs < 10, "{syncs}");
    let log = options().open_on(Arc::new(new.crash(CrashStyle::LoseAll))).unwrap();
    assert!((1..=100).all(|id| contents(&log.group(id).unwrap()) == contents(&storage)));
}

#[test]
fn an_old_store_that_was_used_again_is_refused() {
    let uses: [fn(&MemStorage); 3] = [
        |store| store.wl().set_hardstate(hard(4, 0, 250)),
        |store| store.wl().set_hardstate(hard(3, 2, 250)),
        |store| store.wl().append(&[entry(301, 3)]).unwrap(),
    ];
    for (use_again, recorded) in uses.into_iter().flat_map(|f| [(f, true), (f, false)]) {
        let old = Old::new();
        let new = SimDisk::new();
        let old_dir = SimDisk::new();
        drop(old.migrate(&new, &old_dir).unwrap());
        use_again(&old.stores[0]);
        let refused = old.migrate(&new, &if recorded { old_dir } else { SimDisk::new() }).unwrap_err();
        assert_matches!(refused, MigrationError::SourceChanged { group: 7 });
    }
}

#[test]
fn the_old_store_may_be_compacted_or_deleted() {
    let old = Old::new();
    let new = SimDisk::new();
    let old_dir = SimDisk::new();
    drop(old.migrate(&new, &old_dir).unwrap());
    old.stores[0].wl().compact(200).unwrap();
    old.stores[1].wl().apply_snapshot(snapshot(90, 3, &[1, 2])).unwrap();
    Old::new().assert_is_in(&old.migrate(&new, &old_dir).unwrap());
    Old::new().assert_is_in(&options().migrate_on::<MemStorage>(Arc::new(new), &old_dir, &[]).unwrap());
}

#[test]
fn a_log_that_was_filled_without_a_record_is_kept_and_gets_one() {
    let old = Old::new();
    let new = SimDisk::new();
    let old_dir = SimDisk::new();
    append(&old.migrate(&new, &SimDisk::new()).unwrap(), 301);
    assert_eq!(old.migrate(&new, &old_dir).unwrap().group(7).unwrap().last_index().unwrap(), 301);
    assert_matches!(old.migrate(&SimDisk::new(), &old_dir), Err(MigrationError::AlreadyMigrated { .. }));

    old.migrate(&new, &old_dir).unwrap().remove_group(9).unwrap();
    old.migrate(&new, &old_dir).unwrap();
    let refused = old.migrate(&new, &SimDisk::new()).unwrap_err();
    assert_matches!(refused, MigrationError::SourceChanged { group: 9 });
}

#[test]
fn a_failed_copy_is_not_recorded() {
    let mut old = Old::new();
    let new = SimDisk::new();
    let old_dir = SimDisk::new();
    old.applied[1] = 39;
    let refused = old.migrate(&new, &old_dir).unwrap_err();
    assert_matches!(refused, MigrationError::Storage(Error::AppliedOutOfRange { group: 8, .. }));
    // After a compaction, `MemStorage` no longer knows the term of the applied entry.
    old.stores[0].wl().compact(221).unwrap();
    assert_matches!(old.migrate(&new, &old_dir), Err(MigrationError::NoSnapshot { group: 7, .. }));
    assert!(old_dir.list().unwrap().is_empty());
}

#[test]
fn the_records_format_is_stable_and_an_unusable_record_stops_the_migration() {
    let old = Old::new();
    let new = SimDisk::new();
    let old_dir = SimDisk::new();
    let log = old.migrate(&new, &old_dir).unwrap().wal().uuid();
    let record = format!(
        "seawall migration 1\nlog {log}\npath {}\ngroup 7 term 3 vote 0 last 300\ngroup 8 term 3 vote 2 last 42\n\
         group 9 term 2 vote 0 last 0\nend\n",
        new.path().display()
    );
    assert_eq!(old_dir.contents("seawall-migrated").unwrap(), record.as_bytes());
    let refusal = |content: &str| {
        let empty = SimDisk::new();
        let old_dir = SimDisk::new();
        old_dir.put("seawall-migrated", content);
        let refused = old.migrate(&empty, &old_dir).unwrap_err();
        assert!(empty.files().is_empty());
        refused.to_string()
    };
    for len in 0..record.len() - 1 {
        assert!(refusal(&record[..len]).contains("malformed"), "{len}");
    }
    assert!(refusal("seawall migration 2\n").contains("newer release"));
}

/// A store that is the only home of its state machine's snapshot, which it serves only to the
/// voters that the snapshot lists.
struct WithSnapshot {
    entries: MemStorage,
    snapshot: Option<raft::eraftpb::Snapshot>,
    is_implemented: bool,
    /// How many of the next calls of `snapshot` fail.
    failures: Cell<u32>,
}

impl Deref for WithSnapshot {
    type Target = MemStorage;

    fn deref(&self) -> &MemStorage {
        &self.entries
    }
}

impl WithSnapshot {
    fn of(snapshot: raft::eraftpb::Snapshot) -> WithSnapshot {
        WithSnapshot {
            entries: MemStorage::new(),
            snapshot: Some(snapshot),
            is_implemented: true,
            failures: Cell::new(0),
        }
    }

    /// Entries 81 to 100, and a snapshot at `index`.
    fn at(index: u64) -> WithSnapshot {
        let entries = MemStorage::new();
        entries.wl().apply_snapshot(snapshot(80, 2, &[1])).unwrap();
        entries.wl().append(&(81..=100).map(|index| entry(index, 2)).collect::<Vec<_>>()).unwrap();
        entries.wl().set_hardstate(hard(2, 1, 85));
        WithSnapshot { entries, ..WithSnapshot::of(snapshot(index, 2, &[1])) }
    }

    /// Entries 91 to `last` of term 3, and a snapshot at 90, whose term only the snapshot has.
    fn forgetful(last: u64, failures: u32) -> WithSnapshot {
        let old = WithSnapshot::at(90);
        old.entries.wl().append(&(91..=last).map(|index| entry(index, 3)).collect::<Vec<_>>()).unwrap();
        old.entries.wl().set_hardstate(hard(3, 1, 95));
        old.entries.wl().compact(91).unwrap();
        old.failures.set(failures);
        old
    }

    /// Checks that a state machine in memory can be rebuilt from the log.
    #[track_caller]
    fn assert_restores_from(&self, log: &RaftLog) {
        let new = log.group(7).unwrap();
        assert_eq!(new.snapshot_data().unwrap(), self.snapshot);
        let end = self.last_index().unwrap() + 1;
        let blocking = || GetEntriesContext::empty(false);
        assert!(new.entries(91, end, None, blocking()) == self.entries(91, end, None, blocking()));
        assert_eq!((new.hard_state(), new.applied().0), (hard(3, 1, 95), 95));

        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let (mut raw, mut ready_loop) = ReadyLoop::start(&raft::Config::new(1), new, &logger).unwrap();
        assert_matches!(ready_loop.next(&mut raw).unwrap(), Some(Work::Restore(_)));
    }

    fn migrate_forgetful(&self, new: &SimDisk, old_dir: &SimDisk) -> Result<RaftLog, MigrationError> {
        options().migrate_on(
            Arc::new(new.clone()),
            old_dir,
            &[OldGroup { id: 7, storage: self, applied: 95 }],
        )
    }

    fn migrate(&self, new: &SimDisk, applied: u64) -> Result<RaftLog, MigrationError> {
        options().migrate_on(
            Arc::new(new.clone()),
            &SimDisk::new(),
            &[OldGroup { id: 7, storage: self, applied }],
        )
    }
}

impl Storage for WithSnapshot {
    fn initial_state(&self) -> raft::Result<raft::RaftState> {
        self.entries.initial_state()
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        self.entries.entries(low, high, max, context)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        self.entries.term(index)
    }

    fn first_index(&self) -> raft::Result<u64> {
        self.entries.first_index()
    }

    fn last_index(&self) -> raft::Result<u64> {
        self.entries.last_index()
    }

    fn snapshot(&self, _: u64, to: u64) -> raft::Result<raft::eraftpb::Snapshot> {
        assert!(self.is_implemented, "not implemented");
        if self.failures.get() > 0 {
            self.failures.set(self.failures.get() - 1);
            return Err(raft::StorageError::SnapshotTemporarilyUnavailable.into());
        }
        let snapshot = self.snapshot.clone().ok_or_else(|| std::io::Error::other("unreadable"))?;
        if !snapshot.get_metadata().get_conf_state().voters.contains(&to) {
            return Err(raft::StorageError::SnapshotTemporarilyUnavailable.into());
        }
        Ok(snapshot)
    }
}

#[test]
fn the_snapshot_is_carried_over() {
    for (index, applied) in [(80, 80), (80, 100), (90, 100), (90, 80)] {
        let old = WithSnapshot::at(index);
        let disk = SimDisk::new();
        let _log = old.migrate(&disk, applied).unwrap();
        let left: Arc<dyn seawall::io::Disk> = Arc::new(disk.crash(CrashStyle::LoseAll));
        assert!(seawall::raft::inspect::verify_on(&left, &options(), |_| {}).unwrap().problems.is_empty());
        let new = options().open_on(left).unwrap().group(7).unwrap();
        assert_eq!((new.snapshot_data().unwrap(), new.applied().0), (old.snapshot, applied));

        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let (mut raw, mut ready_loop) = ReadyLoop::start(&raft::Config::new(1), new, &logger).unwrap();
        let first = ready_loop.next(&mut raw).unwrap();
        assert_matches!(first, Some(Work::Restore(snapshot)) if snapshot.get_metadata().index == index);
    }
}

#[test]
fn each_voter_asks_for_the_snapshot() {
    let old = WithSnapshot::at(80);
    old.wl().set_conf_state(conf(&[4, 1]));
    let log = old.migrate(&SimDisk::new(), 100).unwrap();
    assert_eq!(log.group(7).unwrap().recovered().snapshot, Some((80, 2)));
}

#[test]
fn a_compacted_log_is_not_migrated_without_its_snapshot() {
    fn refusal(storage: &impl Storage) -> SnapshotProblem {
        let (new, old_dir) = (SimDisk::new(), SimDisk::new());
        let groups = [OldGroup { id: 7, storage, applied: 80 }];
        let refused = options().migrate_on(Arc::new(new.clone()), &old_dir, &groups).unwrap_err();
        assert!(old_dir.list().unwrap().is_empty());
        assert_matches!(options().open_on(Arc::new(new.clone())), Err(Error::MigrationUnfinished { .. }));

        let groups = [OldGroup { id: 7, storage: &WithSnapshot::at(80), applied: 80 }];
        let log = options().migrate_on(Arc::new(new), &old_dir, &groups).unwrap();
        assert_eq!(log.group(7).unwrap().recovered().snapshot, Some((80, 2)));
        let MigrationError::NoSnapshot { group: 7, problem } = refused else { panic!("{refused}") };
        problem
    }
    assert_matches!(refusal(&WithSnapshot::at(79)), SnapshotProblem::NotInLog { index: 79, term: 2 });
    assert_matches!(refusal(&WithSnapshot::at(101)), SnapshotProblem::NotInLog { index: 101, term: 2 });
    let unreadable = WithSnapshot { snapshot: None, ..WithSnapshot::at(80) };
    assert_matches!(refusal(&unreadable), SnapshotProblem::Failed(_));
    let unimplemented = WithSnapshot { is_implemented: false, ..WithSnapshot::at(80) };
    assert_matches!(refusal(&unimplemented), SnapshotProblem::Panicked);
    // `MemStorage` makes up a snapshot without data.
    assert_matches!(refusal(&WithSnapshot::at(80).entries), SnapshotProblem::Empty);
}

#[test]
fn a_new_node_is_told_to_open_its_log() {
    let top = tempfile::tempdir().unwrap();
    let (empty, missing) = (top.path(), &*top.path().join("missing"));
    let migrate = |dir, old_dir| options().migrate::<MemStorage>(dir, old_dir, &[]);
    for dir in [missing, empty] {
        let refused = migrate(dir, missing).unwrap_err();
        assert!(refused.to_string().contains("calls `RaftOptions::open`"), "{refused}");
        assert_matches!(migrate(dir, empty), Err(MigrationError::Storage(Error::NoLog { .. })));
    }
    // A node that has groups, or a migration record, is not new.
    let old = Old::new();
    let with_groups = options().migrate(empty, missing, &old.groups()).unwrap_err();
    drop(options().migrate(empty, empty, &old.groups()).unwrap());
    let with_record = options().migrate::<MemStorage>(missing, empty, &[]).unwrap_err();
    for refused in [with_groups, with_record] {
        assert!(!refused.to_string().contains("new node"), "{refused}");
    }
}

#[test]
fn without_groups_and_without_a_record_no_log_is_created() {
    let mount_point = tempfile::tempdir().unwrap();
    let migrate = || options().migrate::<MemStorage>(&mount_point, &mount_point, &[]);
    let refused = migrate().unwrap_err();
    assert_matches!(refused, MigrationError::Storage(Error::NoLog { .. }));
    assert!(!mount_point.path().join("superblock").exists());
    options().create_by_default().open(&mount_point).unwrap().create_group(7, conf(&[1])).unwrap();
    assert_eq!(migrate().unwrap().groups(), [7]);
}

#[test]
fn no_log_is_created_beside_the_files_of_raft_engine_by_accident() {
    let with = |name: &str, len: usize| {
        let disk = SimDisk::new();
        disk.put(name, vec![1; len]);
        disk
    };
    let open = |disk: &SimDisk| options().create_by_default().open_on(Arc::new(disk.clone()));
    for name in ["0000000000000007.raftlog", "0000000000000001.rewrite"] {
        let disk = with(name, 100);
        assert_matches!(open(&disk), Err(Error::RaftEngineDirectory { .. }));
        assert_eq!(disk.files(), [name]);

        // In place, by `migrate` or by hand. The log then opens as any other.
        let old = Old::new();
        drop(old.migrate(&disk, &disk).unwrap());
        old.assert_is_in(&open(&disk).unwrap());
        let disk = with(name, 100);
        drop(
            options()
                .create_by_default()
                .allow_raft_engine_files(true)
                .open_on(Arc::new(disk.clone()))
                .unwrap(),
        );
        open(&disk).unwrap();
    }
    open(&with("0000000000000001.raftlog", 69)).unwrap();
    open(&with("notes.raftlog", 100)).unwrap();
}

/// `MemStorage` forgets the term before its first entry when it compacts.
#[test]
fn a_compacted_mem_storage_is_migrated() {
    let store = WithSnapshot::of(snapshot(15, 1, &[1]));
    store.wl().set_conf_state(conf(&[1]));
    store.wl().append(&(1..=20).map(|index| entry(index, 1)).collect::<Vec<_>>()).unwrap();
    store.wl().set_hardstate(hard(1, 1, 20));
    store.wl().compact(10).unwrap();
    let migrate = |applied| {
        options().migrate_on(
            Arc::new(SimDisk::new()),
            &SimDisk::new(),
            &[OldGroup { id: 7, storage: &store, applied }],
        )
    };
    let new = migrate(15).unwrap().group(7).unwrap().recovered();
    assert_eq!((new.first_index, new.applied, new.last_index), (11, 15, 20));
    let refused = migrate(9).unwrap_err().to_string();
    assert!(refused.contains("the term of entry 9, which precedes its first"), "{refused}");

    let old = WithSnapshot::at(90);
    old.entries.wl().compact(91).unwrap();
    let new = old.migrate(&SimDisk::new(), 90).unwrap().group(7).unwrap().recovered();
    assert_eq!((new.first_index, new.snapshot), (91, Some((90, 2))));
}

/// A copy without entry 91 could never be continued from the snapshot at 90.
#[test]
fn a_store_with_neither_a_snapshot_nor_its_compacted_term_is_refused_until_it_answers() {
    for (last, failures) in [(5000, 4), (5000, 1), (100, 4)] {
        let old = WithSnapshot::forgetful(last, failures);
        let (new, old_dir) = (SimDisk::new(), SimDisk::new());
        for _ in 0..failures {
            let refused = old.migrate_forgetful(&new, &old_dir).unwrap_err();
            assert_matches!(refused, MigrationError::NoSnapshot { group: 7, .. });
            assert!(old_dir.list().unwrap().is_empty());
            let opened = options().open_on(Arc::new(new.clone()));
            assert_matches!(opened, Err(Error::MigrationUnfinished { .. }));
        }
        old.assert_restores_from(&old.migrate_forgetful(&new, &old_dir).unwrap());
    }
}

/// A store may return an empty or an outdated snapshot while it makes the real one.
#[test]
fn a_snapshot_that_does_not_reach_the_first_entry_is_no_answer() {
    for early in [raft::eraftpb::Snapshot::default(), snapshot(89, 2, &[1])] {
        let old = WithSnapshot { snapshot: Some(early), ..WithSnapshot::forgetful(100, 0) };
        let refused = old.migrate(&SimDisk::new(), 95).unwrap_err();
        assert_matches!(refused, MigrationError::NoSnapshot { group: 7, .. });
    }
}

#[test]
fn a_database_needs_neither_the_snapshot_nor_the_compacted_term() {
    struct Never;
    impl SnapshotProvider for Never {
        fn provide(&self, _: &SnapshotRequest) -> Provided {
            Provided::BeingMade
        }
    }
    let old = WithSnapshot::forgetful(100, u32::MAX);
    let groups = [OldGroup { id: 7, storage: &old, applied: 95 }];
    let options = options().snapshots_on_demand(Arc::new(Never));
    let log = options.migrate_on(Arc::new(SimDisk::new()), &SimDisk::new(), &groups).unwrap();
    assert_eq!(log.group(7).unwrap().start_from(95, 3).unwrap().applied, 95);
}
