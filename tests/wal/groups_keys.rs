//! Keys beside the entries: reads, limits, merged batches, space, a full disk, corruption and
//! encryption. `groups_model` and the crash sweep of Raft groups have them in random histories.

use std::assert_matches;
use std::collections::BTreeMap;
use std::num::NonZeroU16;
use std::ops::Bound;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use seawall::error::DecodeError;
use seawall::groups::inspect::verify_on;
use seawall::groups::repair::DropPlan;
use seawall::groups::{
    EntryKind, Error, Field, GroupLog, GroupOptions, KEY_OVERHEAD, KeyLimit, KeyScope, MAX_KEY_LEN,
    MAX_VALUE_LEN, Position, ScanOrder, State, WriteBatch,
};
use seawall::io::Disk;
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::{Codec, Compression, Options, Verdict};
use seawall_test_support::damage::{Files, disk_of, files_of, segments};
use seawall_test_support::encryption::{KeyService, files_with, ids, with_keys};
use seawall_test_support::search::sized;

const SEGMENT: u64 = 64 << 10;
const GROUP: KeyScope = KeyScope::Group(0);
const SCOPES: [KeyScope; 2] = [KeyScope::Log, GROUP];

/// The group whose entries fill the log.
const FILLER: u64 = 99;

fn wal() -> Options {
    let wal = Options::new().segment_size(SEGMENT).max_staged_size(8 << 10).block_align(512).mmap(false);
    wal.threads(false).idle_marker(Duration::from_hours(1))
}

fn on(disk: &SimDisk) -> Arc<dyn Disk> {
    Arc::new(disk.clone())
}

fn try_open(disk: &SimDisk) -> Result<GroupLog, Error> {
    GroupOptions::new().wal(wal()).open_on(on(disk))
}

fn open(disk: &SimDisk) -> GroupLog {
    try_open(disk).unwrap()
}

/// Creates group 0, whose keys have the same stream in their labels as those of no group.
fn with_groups(log: GroupLog) -> GroupLog {
    log.create_group(0, None).unwrap();
    log.create_group(FILLER, None).unwrap();
    log
}

fn commit(log: &GroupLog, stage: impl FnOnce(&mut WriteBatch) -> Result<(), Error>) -> Result<(), Error> {
    let mut batch = log.batch();
    stage(&mut batch)?;
    log.commit(batch).map(drop)
}

fn put(log: &GroupLog, scope: KeyScope, key: &str, value: impl AsRef<[u8]>) {
    commit(log, |batch| batch.put(scope, key.as_bytes(), value.as_ref())).unwrap();
}

type Keys = BTreeMap<(KeyScope, Vec<u8>), Vec<u8>>;

fn all_keys(log: &GroupLog) -> Keys {
    let scopes = log.groups().into_iter().map(KeyScope::Group).chain([KeyScope::Log]);
    let of_scope = |scope| {
        let found = log.scan(scope, .., ScanOrder::Ascending, usize::MAX).unwrap();
        found.into_iter().map(move |found| ((scope, found.key), found.value))
    };
    scopes.flat_map(of_scope).collect()
}

fn append_filler(log: &GroupLog) -> Result<(), Error> {
    log.group(FILLER).unwrap().append(&[[7; 4000]])?.1.wait()?;
    Ok(())
}

fn drop_filler(log: &GroupLog) {
    let last = log.group(FILLER).unwrap().last().unwrap().unwrap();
    commit(log, |batch| batch.purge(FILLER, last)).unwrap();
}

/// Writes about this many segments of entries, and drops them.
fn write_dead_segments(log: &GroupLog, count: u64) {
    (0..count * SEGMENT / 4000).for_each(|_| append_filler(log).unwrap());
    drop_filler(log);
}

#[test]
fn scans_respect_bounds_order_and_limit() {
    let log = with_groups(open(&SimDisk::new()));
    ["", "a", "ab", "b", "c"].into_iter().for_each(|key| put(&log, GROUP, key, key.repeat(2)));
    put(&log, KeyScope::Log, "aa", "of no group");
    let scan = |start: Bound<&str>, end: Bound<&str>, order, limit| {
        let found = log.scan(0, (start.map(str::as_bytes), end.map(str::as_bytes)), order, limit).unwrap();
        assert!(found.iter().all(|found| found.value == found.key.repeat(2)));
        found.into_iter().map(|found| String::from_utf8(found.key).unwrap()).collect::<Vec<_>>()
    };
    use Bound::{Excluded, Included, Unbounded};
    use ScanOrder::{Ascending, Descending};
    assert_eq!(scan(Unbounded, Unbounded, Ascending, 9), ["", "a", "ab", "b", "c"]);
    assert_eq!(scan(Included("a"), Excluded("c"), Descending, 2), ["b", "ab"]);
    assert_eq!(scan(Excluded("a"), Included("c"), Ascending, 9), ["ab", "b", "c"]);
    assert_eq!(scan(Included("b"), Included("b"), Descending, 9), ["b"]);
    for (start, end) in [(Excluded("b"), Excluded("b")), (Included("c"), Included("a"))] {
        assert_eq!(scan(start, end, Ascending, 9), [""; 0]);
    }
    assert_eq!(log.get(0, b"").unwrap(), Some(Vec::new()));
    assert_eq!(log.get(0, b"aa").unwrap(), None);
    assert_matches!(log.get(5, b"a"), Err(Error::NoSuchGroup { group: 5 }));
}

#[test]
fn a_key_or_value_above_its_limit_is_refused() {
    let disk = SimDisk::new();
    let open = || GroupOptions::new().wal(wal().segment_size(4 << 20)).open_on(on(&disk)).unwrap();
    let log = open();
    let key = vec![1; MAX_KEY_LEN + 1];
    let value = vec![2; MAX_VALUE_LEN + 1];
    let mut batch = log.batch();
    let limit = |result| match result {
        Err(Error::KeyLimit { limit, .. }) => limit,
        other => panic!("{other:?}"),
    };
    assert_eq!(limit(batch.put(KeyScope::Log, &key, b"")), KeyLimit::Key);
    assert_eq!(limit(batch.delete(KeyScope::Log, &key)), KeyLimit::Key);
    assert_eq!(limit(batch.put(KeyScope::Log, b"", &value)), KeyLimit::Value);
    assert!(batch.is_empty());
    batch.put(KeyScope::Log, &key[1..], &value[1..]).unwrap();
    log.commit(batch).unwrap();
    drop(log);
    assert!(open().get(KeyScope::Log, &key[1..]).unwrap().unwrap() == value[1..]);
}

#[test]
fn the_largest_value_of_a_plain_log_can_be_encrypted() {
    let disk = SimDisk::new();
    let log = open(&disk);
    let value = vec![1; usize::try_from(log.wal().max_batch_size() - KEY_OVERHEAD).unwrap()];
    let refused = log.batch().put(KeyScope::Log, b"k", &value);
    assert_matches!(refused, Err(Error::KeyLimit { limit: KeyLimit::Segment, .. }));
    put(&log, KeyScope::Log, "k", &value[1..]);
    drop(log);
    let log = GroupOptions::new().wal(wal().encryption(with_keys(&[1]))).open_on(on(&disk)).unwrap();
    assert!(!log.reencrypt().unwrap().has_plain_text);
    assert!(log.get(KeyScope::Log, b"k").unwrap().unwrap() == value[1..]);
}

#[test]
fn a_key_that_exceeds_a_lowered_limit_is_named() {
    let disk = SimDisk::new();
    let log = GroupOptions::new().wal(wal().segment_size(4 * SEGMENT)).open_on(on(&disk)).unwrap();
    put(&with_groups(log), GROUP, "large", [1; 100_000]);
    let log = open(&disk);
    let refused = log.erase().unwrap_err();
    assert_matches!(&refused, Error::KeyNotRelocated { scope: GROUP, key, .. } if key == b"large");
    commit(&log, |batch| batch.delete(GROUP, b"large")).unwrap();
    log.erase().unwrap();
}

#[test]
fn keys_conflict_only_with_the_removal_of_their_group() {
    let log = with_groups(open(&SimDisk::new()));
    let staged = |value: &[u8]| {
        let mut batch = log.batch();
        batch.put(0, b"key", value).unwrap();
        batch
    };
    let [second, too_late] = [b"second", b"unseen"].map(|value| staged(value));
    put(&log, GROUP, "key", "first");
    commit(&log, |batch| batch.reset(0, None, State::new())).unwrap();
    log.commit(second).unwrap();
    assert_eq!(log.get(0, b"key").unwrap().unwrap(), b"second");
    log.remove_group(0).unwrap();
    log.create_group(0, None).unwrap();
    assert_matches!(log.commit(too_late), Err(Error::NoSuchGroup { group: 0 }));
    assert_eq!(all_keys(&log), Keys::new());
}

#[test]
fn a_put_writes_only_its_key() {
    let log = with_groups(open(&SimDisk::new()));
    (0..50).for_each(|n| put(&log, GROUP, &format!("key {n}"), [1; 100]));
    let before = log.wal().stats().batch_bytes;
    put(&log, GROUP, "key 7", "v");
    assert_eq!(log.wal().stats().batch_bytes - before, 48);
}

type Stage = fn(&mut WriteBatch) -> Result<(), Error>;

const APPEND: Stage = |batch| batch.append(0, 3)?.push(0, EntryKind::ZERO, &[b"d"]).map(drop);
const TRUNCATE: Stage = |batch| batch.truncate(0, 1);
const PURGE: Stage = |batch| batch.purge(0, Position { index: 1, term: 0 });
const SET: Stage = |batch| batch.set(0, Field::ALL[8], Position::default(), b"field");
const PUT: Stage = |batch| batch.put(0, b"key", b"value");
const REMOVE: Stage = |batch| batch.remove_group(0);
const CREATE: Stage = |batch| batch.create_group(1, None, State::new());

fn staged(log: &GroupLog, stage: Stage) -> WriteBatch {
    let mut batch = log.batch();
    stage(&mut batch).unwrap();
    batch
}

fn with_three_entries() -> GroupLog {
    let log = with_groups(open(&SimDisk::new()));
    log.group(0).unwrap().append(&["a", "b", "c"]).unwrap().1.wait().unwrap();
    log
}

#[test]
fn a_refused_merge_changes_neither_batch() {
    let log = with_three_entries();
    let conflict = Error::BatchConflict { group: 0 };
    for (first, second, expected) in [
        (APPEND, APPEND, &conflict),
        (TRUNCATE, PURGE, &conflict),
        (PURGE, TRUNCATE, &conflict),
        (SET, SET, &conflict),
        (APPEND, REMOVE, &conflict),
        (REMOVE, PUT, &Error::NoSuchGroup { group: 0 }),
        (CREATE, CREATE, &Error::GroupExists { group: 1 }),
    ] {
        let mut batches = [first, second].map(|stage| staged(&log, stage));
        let sizes = batches.each_ref().map(WriteBatch::size_in_log);
        let [ours, theirs] = &mut batches;
        assert_eq!(ours.merge(theirs).unwrap_err().to_string(), expected.to_string());
        assert_eq!(batches.each_ref().map(WriteBatch::size_in_log), sizes);
    }
    let foreign = with_three_entries();
    assert_matches!(log.batch().merge(&mut staged(&foreign, PUT)), Err(Error::ForeignBatch));
}

#[test]
fn a_merged_batch_conflicts_with_what_either_part_does() {
    for (first, second) in [(APPEND, PURGE), (PURGE, APPEND), (PUT, APPEND), (SET, PURGE), (PURGE, SET)] {
        for concurrent in [first, second].into_iter().filter(|stage| !std::ptr::fn_addr_eq(*stage, PUT)) {
            let log = with_three_entries();
            let mut batch = log.batch();
            let mut parts = [first, second].map(|stage| staged(&log, stage));
            commit(&log, concurrent).unwrap();
            let mut younger = log.batch();
            parts.iter_mut().for_each(|part| batch.merge(part).unwrap());
            younger.merge(&mut batch).unwrap();
            assert_matches!(log.commit(younger), Err(Error::BatchConflict { group: 0 }));
        }
    }
}

/// Some keys are written once, some in every batch, and some are deleted again.
#[test]
fn w26_keys_stay_within_the_space_bound() {
    let disk = SimDisk::new();
    let log = with_groups(open(&disk));
    let mut expected = Keys::new();
    let mut relocated = 0;
    for round in 0..400u32 {
        let mut batch = log.batch();
        for scope in SCOPES {
            let once = (round < 150).then(|| format!("once {round}"));
            for key in ["hot".to_owned(), format!("brief {round}")].into_iter().chain(once) {
                let value = round.to_le_bytes().repeat(90);
                batch.put(scope, key.as_bytes(), &value).unwrap();
                expected.insert((scope, key.into_bytes()), value);
            }
            let old = format!("brief {}", round.wrapping_sub(40)).into_bytes();
            batch.delete(scope, &old).unwrap();
            expected.remove(&(scope, old));
        }
        log.commit(batch).unwrap();
        if round % 10 == 0 {
            let report = log.purge().unwrap();
            let live: usize = expected.iter().map(|((_, key), value)| 42 + key.len() + value.len()).sum();
            assert!(report.live_bytes.abs_diff(live as u64) <= 8 * expected.len() as u64 + 200, "{report:?}");
            assert!(report.disk_bytes <= 2 * report.live_bytes + 3 * SEGMENT, "{report:?}");
            relocated += report.keys_relocated;
            assert!(all_keys(&open(&disk.crash(CrashStyle::LoseAll))) == expected, "round {round}");
        }
    }
    assert!(relocated >= 100, "{relocated}");
    // Deletes are not live, so they leave nothing behind.
    for (scope, key) in expected.keys() {
        commit(&log, |batch| batch.delete(*scope, key)).unwrap();
    }
    let report = log.purge().unwrap();
    assert!(report.live_bytes < 200 && report.disk_bytes <= 2 * SEGMENT, "{report:?}");
}

/// Visiting a group's keys takes several acquisitions of its lock.
#[test]
fn thousands_of_keys_of_one_group_pin_no_segment() {
    let disk = SimDisk::new();
    let log = with_groups(open(&disk));
    for thousand in (0..3u16).rev() {
        let mut keys = (1000 * thousand..1000 * (thousand + 1)).map(u16::to_be_bytes);
        commit(&log, |batch| keys.try_for_each(|key| batch.put(0, &key, b""))).unwrap();
    }
    let written = log.wal().next_lsn();
    write_dead_segments(&log, 8);
    assert_eq!(log.purge().unwrap().keys_relocated, 3000);
    assert!(log.wal().first_lsn() > written);
    assert_eq!(all_keys(&open(&disk.kill())).len(), 3000);
}

/// A codec that stores payloads unchanged, and runs a task while the next record is framed.
#[derive(Default)]
struct Interrupting(Mutex<Option<Box<dyn FnOnce() + Send>>>);

impl Codec for Interrupting {
    fn id(&self) -> NonZeroU16 {
        NonZeroU16::MAX
    }

    fn encode(&self, payload: &[&[u8]], _: &mut Vec<u8>) -> bool {
        let is_the_key = payload.concat().ends_with(b"old value");
        let task = self.0.lock().unwrap().take_if(|_| is_the_key);
        task.into_iter().for_each(|task| task());
        false
    }

    fn decode(&self, _: &[u8], _: usize, _: &mut Vec<u8>) -> Result<(), DecodeError> {
        unreachable!("nothing was encoded")
    }
}

#[test]
fn a_key_that_changes_during_its_relocation_does_not_return() {
    let changes: [(KeyScope, Stage); 4] = [
        (KeyScope::Log, |batch| batch.delete(KeyScope::Log, b"key")),
        (GROUP, |batch| batch.delete(0, b"key")),
        (GROUP, |batch| batch.put(0, b"key", b"new value")),
        (GROUP, |batch| batch.remove_group(0).and_then(|()| batch.create_group(0, None, State::new()))),
    ];
    for (scope, change) in changes {
        let disk = SimDisk::new();
        let codec = Arc::new(Interrupting::default());
        let options = GroupOptions::new().wal(wal().codec(codec.clone()));
        let log = with_groups(options.clone().open_on(on(&disk)).unwrap());
        put(&log, scope, "key", "old value");
        write_dead_segments(&log, 3);
        let writer = log.clone();
        *codec.0.lock().unwrap() = Some(Box::new(move || commit(&writer, change).unwrap()));
        assert!(log.purge().unwrap().segments_freed > 0);
        assert!(codec.0.lock().unwrap().is_none(), "the key was not relocated");
        let reopened = all_keys(&options.open_on(on(&disk.kill())).unwrap());
        assert_eq!(reopened, all_keys(&log));
        assert!(reopened.values().all(|value| value == b"new value"));
    }
}

/// The oldest segments hold only live keys, more than the smallest reserve can take.
#[test]
fn w26_keys_do_not_pin_a_full_disk() {
    for space in (1200..1600).step_by(97) {
        let disk = SimDisk::new();
        let log = with_groups(open(&disk));
        disk.set_space(Some(space << 10));
        (0..60).for_each(|n| put(&log, SCOPES[n % 2], &format!("key {n}"), [1; 2500]));
        let keys = all_keys(&log);
        for _ in 0..3 {
            let appended = (0..).take_while(|_| append_filler(&log).is_ok()).count();
            assert!(appended > 30, "{space} KiB: {appended}");
            assert!(append_filler(&log).unwrap_err().is_full());
            drop_filler(&log);
            log.purge().unwrap();
        }
        assert!(all_keys(&open(&disk.crash(CrashStyle::LoseAll))) == keys);
    }
}

#[test]
fn a_full_disk_takes_deletes_but_no_new_keys() {
    for space in (600..1000).step_by(97) {
        let disk = SimDisk::new();
        let log = with_groups(open(&disk));
        disk.set_space(Some(space << 10));
        let put = |n: u32| commit(&log, |batch| batch.put(0, &n.to_be_bytes(), &[1; 900]));
        let count = (0..).find(|n| put(*n).is_err()).unwrap();
        let renamed = commit(&log, |batch| {
            batch.delete(0, &0u32.to_be_bytes())?;
            batch.put(0, b"new", &[1; 900])
        });
        assert!(renamed.unwrap_err().is_full());
        commit(&log, |batch| batch.delete(0, &0u32.to_be_bytes())).unwrap();
        let mut most = (1..count).filter(|n| n % 8 != 0);
        commit(&log, |batch| most.try_for_each(|n| batch.delete(0, &n.to_be_bytes()))).unwrap();
        assert!(log.purge().unwrap().segments_freed > 0, "{space} KiB");
        (0..50).for_each(|n| put(count + n).unwrap());
    }
}

/// A closed log whose keys were put, overwritten and deleted in three runs, and so in three
/// segments. The last of them has no footer.
fn sample() -> (Files, Keys) {
    let disk = SimDisk::new();
    let mut keys = Keys::new();
    for run in 0..3 {
        let log =
            GroupOptions::new().wal(wal().segment_size(16 << 10).block_align(8)).open_on(on(&disk)).unwrap();
        if run == 0 {
            log.create_group(0, None).unwrap();
        }
        for scope in SCOPES {
            let mut batch = log.batch();
            batch.put(scope, format!("key {run}").as_bytes(), format!("value {run}").as_bytes()).unwrap();
            if run > 0 {
                batch.delete(scope, b"key 0").unwrap();
            }
            log.commit(batch).unwrap();
        }
        keys = all_keys(&log);
        log.close().unwrap();
    }
    (files_of(&disk), keys)
}

/// The offset of the first occurrence of `text`, which is in a record and not in the footer.
fn offset_of(file: &[u8], text: &[u8]) -> usize {
    file.windows(text.len()).position(|window| window == text).unwrap()
}

/// Corrupts each byte of the blocks and footers. The log has exactly its keys, or does not open.
#[test]
fn corruption_never_loses_a_key_or_brings_one_back() {
    let (files, keys) = sample();
    let mut opened = 0;
    let mut named = 0;
    for name in segments(&files) {
        let end = files[&name].iter().rposition(|byte| *byte != 0).unwrap_or(0);
        for at in (8192..=end).step_by(sized(5, 1)) {
            let mut corrupt = files.clone();
            corrupt.get_mut(&name).unwrap()[at] ^= 1 << (at % 8);
            let disk = disk_of(&corrupt);
            match try_open(&disk) {
                Ok(log) => {
                    assert_eq!(all_keys(&log), keys, "{name} at {at}");
                    opened += 1;
                }
                Err(Error::CorruptKey { .. }) => named += 1,
                Err(Error::Log(seawall::Error::Corruption(_))) => {}
                Err(e) => panic!("{name} at {at}: {e}"),
            }
        }
    }
    assert!(opened > sized(100, 500) && named >= sized(5, 40), "{opened} opened, {named} named a key");
}

#[test]
fn a_corrupt_key_without_a_footer_is_an_error_that_names_it() {
    let (mut files, _) = sample();
    let file = files.values_mut().find(|file| file.windows(7).any(|bytes| bytes == b"value 2")).unwrap();
    let at = offset_of(file, b"value 2");
    file[at] ^= 1;
    let disk = disk_of(&files);
    let refused = try_open(&disk).unwrap_err();
    assert!(!refused.to_string().contains("affects stream"), "a key is taken for an entry: {refused}");
    let Error::CorruptKey { scope: KeyScope::Log, key: Some(key), .. } = &refused else {
        panic!("{refused}")
    };
    assert_eq!(key, b"key 2");
    assert_eq!(verify_on(&on(&disk), &wal(), |_| {}).unwrap().verdict(), Verdict::Damaged);
    assert!(segments(&files).iter().all(|name| disk.contents(name).as_ref() == files.get(name)));
}

#[test]
fn a_corrupt_key_in_a_sealed_segment_is_restored_from_the_footer() {
    let (mut files, keys) = sample();
    let file = files.values_mut().find(|file| file.windows(7).any(|bytes| bytes == b"value 1")).unwrap();
    let at = offset_of(file, b"value 1");
    file[at] ^= 1;
    let disk = disk_of(&files);
    let verdict = || verify_on(&on(&disk), &wal(), |_| {}).unwrap().verdict();
    assert_eq!(verdict(), Verdict::Damaged);
    assert!(DropPlan::of(&on(&disk), &wal()).unwrap().is_empty());
    let log = open(&disk);
    assert_eq!(log.scrub().unwrap().problems.len(), 1);
    log.purge().unwrap();
    log.close().unwrap();
    assert_eq!(verdict(), Verdict::Whole);
    assert_eq!(all_keys(&open(&disk.kill())), keys);
}

#[test]
fn a_scrub_saves_a_corrupt_key_of_the_active_segment_in_a_log_without_groups() {
    let disk = SimDisk::new();
    let log = open(&disk);
    put(&log, KeyScope::Log, "id", "the store's id");
    put(&log, KeyScope::Log, "later", "proves the first block durable");
    let name = segments(&files_of(&disk)).remove(0);
    let mut file = disk.contents(&name).unwrap();
    let at = offset_of(&file, b"the store's id");
    file[at] ^= 1;
    let flipped = disk.open(&name, seawall::io::Access::ReadWrite).unwrap();
    flipped.write_at(&file[at..=at], at as u64).unwrap();
    flipped.sync_data().unwrap();
    assert_eq!(log.scrub().unwrap().problems.len(), 1);
    log.close().unwrap();
    assert_eq!(open(&disk.kill()).get(KeyScope::Log, b"id").unwrap().unwrap(), b"the store's id");
}

#[test]
fn keys_are_encrypted_compressed_and_backed_up() {
    let [dir, backup] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let service = KeyService::of(&[1]);
    let wal = wal().compression(Compression::Always).encryption(service.encryption.clone());
    let options = GroupOptions::new().wal(wal);
    let log = with_groups(options.clone().open(dir.path()).unwrap());
    for scope in SCOPES {
        put(&log, scope, "secret name", "secret value");
        put(&log, scope, "secret and deleted", "");
        write_dead_segments(&log, 1);
        commit(&log, |batch| batch.delete(scope, b"secret and deleted")).unwrap();
    }
    let keys = all_keys(&log);
    assert_eq!(keys.len(), 2);
    log.backup(backup.path()).unwrap();
    assert_eq!(files_with(dir.path(), b"secret"), [""; 0]);
    assert_eq!(all_keys(&options.clone().open(backup.path()).unwrap()), keys);
    service.rotate(2);
    assert_eq!(log.reencrypt().unwrap().keys, ids(&[2]));
    drop(log);
    assert_eq!(all_keys(&options.open(dir.path()).unwrap()), keys);
}
