//! A log written by a released version opens with every record intact and accepts appends.
//! `golden_files.rs` pins the byte format.

use std::fmt::Write as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use seawall::groups::{EntryKind, Field, GroupLog, GroupOptions, KeyScope, Position, ScanOrder, State};
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::io::{Disk, Failover, Pair, RealDisk};
use seawall::repair::{Choice, Plan, undo};
use seawall::{Compression, Label, Options, Verdict, Wal, verify};
use seawall_test_support::codec;
use seawall_test_support::golden::{self as golden, Files, files_in, quote};
use seawall_test_support::raw_records;

/// Old logs must open without special options, apart from their codecs.
fn options() -> Options {
    codec::all().into_iter().fold(Options::new().segment_size(32 << 10), Options::decode_with)
}

/// Renders the log's contents as text.
fn records(wal: &Wal) -> String {
    let mut text = format!("log {}, owner {:?}, first {}\n", wal.uuid(), wal.owner(), wal.first_lsn());
    for record in wal.iter().map(|record| record.unwrap()) {
        let read = wal.read(record.lsn()).unwrap();
        assert_eq!((read.label(), read.payload()), (record.label(), record.payload()));
        let label = record.label().map_or(String::new(), |l| {
            format!(" kind {} stream {} sequence {} extra {}", l.kind, l.stream, l.sequence, l.extra)
        });
        writeln!(text, "{}{label}: {}", record.lsn(), quote(record.payload())).unwrap();
    }
    text
}

fn keys(log: &GroupLog, scope: KeyScope) -> String {
    let all = log.scan(scope, .., ScanOrder::Ascending, usize::MAX).unwrap();
    all.iter().map(|found| format!("  key {}: {}\n", quote(&found.key), quote(&found.value))).collect()
}

fn groups(log: &GroupLog) -> String {
    let mut text = format!("log {}, owner {:?}\n", log.wal().uuid(), log.wal().owner());
    text += &keys(log, KeyScope::Log);
    for id in log.groups() {
        let group = log.group(id).unwrap();
        let indexes = group.indexes().unwrap();
        let state = group.state().unwrap();
        let before = indexes.start.checked_sub(1).and_then(|index| group.term(index).unwrap());
        writeln!(text, "group {id}: {indexes:?} after term {before:?}").unwrap();
        text += &keys(log, id.into());
        for (field, at, bytes) in state.fields() {
            let number = field.number();
            let bytes = quote(bytes);
            writeln!(text, "  field {number} at {} in term {}: {bytes}", at.index, at.term).unwrap();
        }
        for entry in group.entries(indexes, u64::MAX).unwrap() {
            let kind = entry.kind.get();
            let payload = quote(&entry.payload);
            writeln!(text, "  {} in term {}, kind {kind}: {payload}", entry.index, entry.term).unwrap();
        }
    }
    text
}

/// Verifies and opens the log, and renders the verdict and the contents.
fn open_and_dump_log(dir: &Path, mmap: bool) -> (Wal, String) {
    let verdict = verify(dir).unwrap().verdict();
    let wal = options().mmap(mmap).open(dir).unwrap();
    let found = format!("{verdict:?}\n{}", records(&wal));
    (wal, found)
}

fn open_and_dump_groups(dir: &Path) -> (GroupLog, String) {
    let verdict = seawall::groups::inspect::verify(dir).unwrap().verdict();
    let log = GroupOptions::new().wal(options()).open(dir).unwrap();
    let found = format!("{verdict:?}\n{}", groups(&log));
    (log, found)
}

#[test]
fn released_logs_open_and_accept_appends() {
    // The `-codecs` logs need LZ4.
    let is_readable = |name: &String| cfg!(feature = "lz4") || !name.ends_with("-codecs");
    for name in golden::logs_of("log").into_iter().filter(is_readable) {
        for mmap in [true, false] {
            let dir = golden::copy_of(&name);
            let (wal, found) = open_and_dump_log(dir.path(), mmap);
            golden::check(&name, &found);
            let last = (0..20).map(|n| wal.append(format!("more {n}").repeat(100)).unwrap()).max().unwrap();
            let longer = records(&wal);
            assert!(longer.starts_with(found.split_once('\n').unwrap().1) && longer.lines().count() > 20);
            wal.close().unwrap();
            drop(wal);
            let (wal, again) = open_and_dump_log(dir.path(), mmap);
            assert_eq!(again, format!("{:?}\n{longer}", Verdict::Whole), "{name}");
            wal.release(last).unwrap();
            assert!(wal.first_lsn() > seawall::Lsn::ZERO && wal.read(last).is_ok());
        }
    }
}

#[test]
fn released_group_logs_open_and_accept_appends() {
    for name in golden::logs_of("groups") {
        let dir = golden::copy_of(&name);
        let (log, found) = open_and_dump_groups(dir.path());
        golden::check(&name, &found);
        for id in log.groups() {
            let group = log.group(id).unwrap();
            let end = group.indexes().unwrap().end;
            let term = group.last().unwrap().map_or(0, |at| at.term);
            let mut batch = log.batch();
            batch.append(id, end).unwrap().push(term, EntryKind::ZERO, &[b"more"]).unwrap();
            batch.set(id, Field::ALL[2], Position { index: end, term }, b"changed").unwrap();
            log.commit(batch).unwrap();
        }
        log.purge().unwrap();
        let longer = groups(&log);
        assert_ne!(longer, found);
        log.close().unwrap();
        drop(log);
        assert_eq!(open_and_dump_groups(dir.path()).1, format!("{:?}\n{longer}", Verdict::Whole), "{name}");
    }
}

/// A log whose checkpoint is its third record from the end.
const CHECKPOINTED: &str = "v5-log-checkpoint";

#[test]
fn released_checkpoint_is_replayed() {
    for name in ["v4-log-checkpoint", CHECKPOINTED] {
        let dir = golden::copy_of(name);
        let wal = options().open(dir.path()).unwrap();
        let replayed: Vec<_> = wal.replay().unwrap().map(|record| record.unwrap().into_bytes()).collect();
        assert_eq!(replayed, ["1.4;".repeat(601), "1.5;".repeat(751)]);
        let superblock = &files_in(&golden::golden_file(name))["superblock"];
        let slot = superblock.first_chunk().unwrap();
        assert_eq!(&seawall::format::superblock::Superblock::decode(slot).unwrap().encode(), slot);
    }
}

/// Version 4 does not store where the checkpoint's record ends.
#[test]
fn a_checkpoint_of_version_4_covers_corruption_too() {
    let intact = files_in(&golden::golden_file("v4-log-checkpoint"));
    for payload in ["1.1;1.1;", "1.3;1.3;"] {
        let mut files = intact.clone();
        let find = |bytes: &[u8]| bytes.windows(8).position(|window| window == payload.as_bytes());
        let bytes = files.values_mut().find(|bytes| find(bytes).is_some()).unwrap();
        let at = find(bytes).unwrap();
        bytes[at] ^= 1;
        let dir = tempfile::tempdir().unwrap();
        golden::put(dir.path(), &files);
        assert_eq!(verify(dir.path()).unwrap().before_checkpoint.len(), 1);
        assert_eq!(options().open(dir.path()).unwrap().replay().unwrap().map(Result::unwrap).count(), 2);
    }
}

/// Undo directories written by a released version must stay usable too.
#[test]
fn released_repair_can_be_undone() {
    let repaired: Vec<String> =
        golden::logs_of("log").into_iter().filter(|name| name.ends_with("-repaired")).collect();
    assert!(!repaired.is_empty());
    for name in repaired {
        let dir = golden::copy_of(&name);
        assert!(verify(dir.path()).unwrap().is_ok());
        let disk: Arc<dyn Disk> = Arc::new(RealDisk::open(dir.path()).unwrap());
        undo(&disk, &disk.open_dir("repair-1").unwrap()).unwrap();
        assert_eq!(verify(dir.path()).unwrap().verdict(), Verdict::Damaged);
    }
}

/// The directories of a log with a standby, after a repair has rebuilt both superblocks.
const STANDBY_UNDO: &str = "v2-undo-standby";

#[test]
fn released_repair_of_a_standby_can_be_undone() {
    let dir = golden::copy_of(STANDBY_UNDO);
    let repaired = files_in(dir.path());
    assert_ne!(repaired["standby/superblock"], repaired["undo/superblock.standby"]);

    undo(&primary_and_standby(dir.path()), &real_disk(&dir.path().join("undo"))).unwrap();
    let undone = files_in(dir.path());
    assert_eq!(undone["primary/superblock"], repaired["undo/superblock"]);
    assert_eq!(undone["standby/superblock"], repaired["undo/superblock.standby"]);
    assert!(!undone.contains_key("primary/superblock.standby"));
}

#[test]
fn golden_files_never_change() {
    golden::check_that_none_changed();
}

/// The name of a golden log and the function that writes it.
type History = (&'static str, fn() -> Files);

const LOGS: [History; 8] = [
    ("backup", backup),
    ("closed", closed),
    ("codecs", codecs),
    ("compressed", compressed),
    ("killed", killed),
    ("odd", odd),
    ("power-failed", power_failed),
    ("repaired", repaired),
];

const GROUPS: [History; 3] =
    [("closed", closed_groups), ("keys", groups_with_keys), ("killed", killed_groups)];

/// Run manually, once for each new format version: `cargo test --test wal golden_ -- --ignored`.
#[test]
#[ignore = "writes the golden logs of a new format version; never changes those of a released one"]
fn write_golden_logs() {
    type Dump = fn(&Path) -> String;
    let log: Dump = |dir| open_and_dump_log(dir, true).1;
    let group: Dump = |dir| open_and_dump_groups(dir).1;
    let logs = LOGS.map(|(history, write)| (golden::name("log", history), write, log)).into_iter();
    let groups = GROUPS.map(|(history, write)| (golden::name("groups", history), write, group));
    // No new log has these versions.
    let checkpointed = (CHECKPOINTED.to_owned(), checkpointed as fn() -> Files, log);
    let shrunk = ("v3-groups-shrunk".to_owned(), shrunk_groups as fn() -> Files, group);
    for (name, write, dump) in logs.chain(groups).chain([shrunk, checkpointed]) {
        if !golden::is_there(&name) {
            let files = write();
            let copy = tempfile::tempdir().unwrap();
            golden::put(copy.path(), &files);
            golden::write(&name, &files, Some(&dump(copy.path())));
        }
    }
    if !golden::is_there(STANDBY_UNDO) {
        golden::write(STANDBY_UNDO, &rebuilt_superblocks(), None);
    }
}

/// Plain and labelled records of many sizes.
fn append(wal: &Wal, run: u64) -> Vec<seawall::Lsn> {
    let mut lsns = vec![wal.append(b"").unwrap(), wal.append(format!("run {run}")).unwrap()];
    let mut batch = wal.batch();
    for sequence in 0..4 {
        let label = Label { kind: 7, stream: 1 << 40, sequence, extra: u64::MAX - run };
        batch.push_labelled(label, &[b"in one ", format!("batch {sequence}").as_bytes()]);
    }
    lsns.push(wal.commit(&batch).unwrap().first);
    lsns.extend((0..6).map(|n| wal.append(format!("{run}.{n};").repeat(1 + 150 * n)).unwrap()));
    lsns
}

fn in_a_directory(write: impl FnOnce(&Path)) -> Files {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path());
    files_in(dir.path())
}

/// Three runs: the second releases the oldest segments, and the third recycles their files.
fn closed() -> Files {
    in_a_directory(|dir| {
        for run in 0..3 {
            let wal = Options::new().segment_size(32 << 10).owner(42).spare_segments(1).open(dir).unwrap();
            let lsns = append(&wal, run);
            if run == 1 {
                wal.release(lsns[3]).unwrap();
            }
            wal.close().unwrap();
        }
    })
}

/// Copies the files of an open log, which simulates a kill: the newest blocks are unconfirmed.
fn killed() -> Files {
    let dir = tempfile::tempdir().unwrap();
    append(&Options::new().segment_size(32 << 10).open(dir.path()).unwrap(), 0);
    let options = Options::new().segment_size(32 << 10).idle_marker(Duration::from_hours(1));
    let wal = options.open(dir.path()).unwrap();
    append(&wal, 1);
    files_in(dir.path())
}

/// Each run uses a different segment size and block alignment, with records of many lengths.
fn odd() -> Files {
    in_a_directory(|dir| {
        for (run, (segment, align)) in
            [(16_392, 8), (33_280, 512), (20_480, 4096), (16_448, 64)].into_iter().enumerate()
        {
            let options = Options::new().segment_size(segment).block_align(align).max_record_size(5000);
            let wal = options.max_staged_size(1).mmap(false).spare_segments(0).open(dir).unwrap();
            for len in 0..24 {
                wal.append(vec![b'a' + u8::try_from(len).unwrap(); len * (1 + 40 * (run % 2))]).unwrap();
            }
            wal.close().unwrap();
        }
    })
}

/// One run with each codec, then one without a codec.
fn codecs() -> Files {
    in_a_directory(|dir| {
        let all = codec::all();
        for (run, codec) in all.iter().cloned().map(Some).chain([None]).enumerate() {
            let options = Options::new().segment_size(64 << 10);
            let options = all.iter().cloned().fold(options, Options::decode_with);
            let wal = codec.map_or(options.clone(), |codec| options.codec(codec)).open(dir).unwrap();
            append(&wal, run as u64);
            wal.close().unwrap();
        }
    })
}

/// Compressed and uncompressed blocks.
fn compressed() -> Files {
    in_a_directory(|dir| {
        for run in 0..2 {
            let options = Options::new().segment_size(64 << 10).block_align(512);
            let wal = options.compression(Compression::Always).open(dir).unwrap();
            append(&wal, run);
            let mut batch = wal.batch();
            for n in 0..60 {
                let label = Label { kind: 3, stream: n / 8, sequence: 100 + n, extra: 5 };
                batch
                    .push_labelled(label, &[format!("{{\"number\":{},\"run\":{run}}}", n * 7919).as_bytes()]);
                batch.push(vec![b'a'; 5 * usize::try_from(n).unwrap()]);
            }
            wal.commit(&batch).unwrap();
            assert!(wal.stats().written_bytes < wal.stats().batch_bytes);
            wal.close().unwrap();
        }
    })
}

fn backup() -> Files {
    in_a_directory(|dir| {
        let source = tempfile::tempdir().unwrap();
        let wal = Options::new().segment_size(32 << 10).open(source.path()).unwrap();
        append(&wal, 0);
        wal.backup(dir, |_| Ok(())).unwrap();
    })
}

/// A log truncated by a repair at corruption in its middle. `repair-1` holds the undo data.
fn repaired() -> Files {
    let mut files = closed();
    let segment = files.keys().filter(|name| name.ends_with(".seg")).nth(2).unwrap().clone();
    files.get_mut(&segment).unwrap()[8192 + 60] ^= 1;
    in_a_directory(|dir| {
        golden::put(dir, &files);
        let disk: Arc<dyn Disk> = Arc::new(RealDisk::open(dir).unwrap());
        let plan = Plan::of(&disk, Choice::Cut).unwrap();
        assert!(!plan.is_empty());
        plan.apply(None).unwrap();
    })
}

fn real_disk(dir: &Path) -> Arc<dyn Disk> {
    std::fs::create_dir_all(dir).unwrap();
    Arc::new(RealDisk::open(dir).unwrap())
}

fn primary_and_standby(dir: &Path) -> Arc<dyn Disk> {
    Arc::new(Pair::new(real_disk(&dir.join("primary")), real_disk(&dir.join("standby")), Failover::NEVER))
}

fn rebuilt_superblocks() -> Files {
    in_a_directory(|dir| {
        let disk = primary_and_standby(dir);
        let wal = Options::new().segment_size(32 << 10).spare_segments(0).open_on(Arc::clone(&disk)).unwrap();
        wal.append(b"one record").unwrap();
        wal.close().unwrap();
        drop(wal);
        // The contents differ, so that an undo which confuses the two files is noticed.
        for side in ["primary", "standby"] {
            std::fs::write(dir.join(side).join("superblock"), format!("corrupt on the {side}")).unwrap();
        }
        let plan = Plan::of(&disk, Choice::RebuildSuperblock { owner: None, oldest: None }).unwrap();
        plan.apply(Some(&real_disk(&dir.join("undo")))).unwrap();
    })
}

fn on_one_thread() -> Options {
    Options::new().segment_size(32 << 10).threads(false).idle_marker(Duration::from_hours(1))
}

fn files_of(disk: &SimDisk) -> Files {
    disk.files().into_iter().map(|name| (name.clone(), disk.contents(&name).unwrap())).collect()
}

/// Returns the run's last crash state that satisfies the predicate.
fn last_state(disk: &SimDisk, predicate: impl Fn(&SimDisk) -> bool) -> Files {
    let states = disk.history().into_iter().rev().flat_map(|call| {
        let before = disk.before(call).unwrap();
        [CrashStyle::KeepAll, CrashStyle::Chaos(call)].map(|style| before.crash(style))
    });
    files_of(&states.into_iter().find(predicate).unwrap())
}

/// A power failure during a write, which leaves a torn tail.
fn power_failed() -> Files {
    let disk = SimDisk::new();
    disk.keep_history();
    let wal = on_one_thread().open_on(Arc::new(disk.clone())).unwrap();
    append(&wal, 0);
    append(&wal, 1);
    last_state(&disk, |state| {
        let wal = on_one_thread().open_on(Arc::new(state.kill())).unwrap();
        !wal.recovery().cut.is_empty()
    })
}

/// Writes entries of several terms and kinds, state fields, and a record outside any group. Groups
/// are truncated, purged, reset and removed.
fn fill(log: &GroupLog) {
    let append = |batch: &mut seawall::groups::WriteBatch, id: u64, from: u64, count: u64, term: u64| {
        let mut appender = batch.append(id, from).unwrap();
        for n in 0..count {
            let kind = EntryKind::new(u8::try_from((id + n) % 32).unwrap()).unwrap();
            let payload = format!("{id}.{};", from + n).repeat(1 + 9 * usize::try_from(n).unwrap());
            appender.push(term, kind, &[payload.as_bytes()]).unwrap();
        }
    };
    let state = || {
        let with = |state: State, field: Field| {
            let at = Position { index: u64::from(field.number()) * 1000, term: 3 };
            state.with(field, at, format!("field {}", field.number()).as_bytes())
        };
        Field::ALL.into_iter().fold(State::new(), with)
    };
    let mut batch = log.batch();
    for id in 1..=4 {
        batch.create_group(id, None, State::new()).unwrap();
        append(&mut batch, id, 0, 8, 1);
    }
    batch.create_group(5, Some(Position { index: 99, term: 4 }), state()).unwrap();
    append(&mut batch, 5, 100, 3, 5);
    log.commit(batch).unwrap();
    let mut batch = log.batch();
    append(&mut batch, 1, 5, 4, 2);
    batch.truncate(2, 6).unwrap();
    batch.purge(3, Position { index: 5, term: 1 }).unwrap();
    batch.reset(4, Some(Position { index: 50, term: 7 }), State::new()).unwrap();
    log.commit(batch).unwrap();
    log.create_group(6, None).unwrap();
    log.remove_group(6).unwrap();
    raw_records::append(log.wal(), b"not of a group").unwrap();
    // These purges relocate the live records of the groups above.
    log.create_group(7, None).unwrap();
    for n in 0..30 {
        log.group(7).unwrap().append(&vec![vec![b'a' + n; 300]; 8]).unwrap().1.wait().unwrap();
        let mut batch = log.batch();
        batch.purge(7, Position { index: u64::from(n) * 8 + 5, term: 0 }).unwrap();
        log.commit(batch).unwrap();
        log.purge().unwrap();
    }
}

fn closed_groups() -> Files {
    in_a_directory(|dir| {
        let wal = Options::new().segment_size(32 << 10).block_align(512).spare_segments(1);
        let wal = wal.codec(codec::xor(0x5a));
        let log = GroupOptions::new().wal(wal).open(dir).unwrap();
        fill(&log);
        log.close().unwrap();
    })
}

/// Keys of groups and of the log are put, overwritten, deleted and relocated. Each kind of record
/// is in a segment with a footer, and puts and deletes are also in segments that have none.
fn groups_with_keys() -> Files {
    in_a_directory(|dir| {
        for run in 0..4 {
            let wal = on_one_thread().segment_size(16 << 10).block_align(64).spare_segments(0);
            let log = GroupOptions::new().wal(wal).open(dir).unwrap();
            let mut batch = log.batch();
            if run == 0 {
                (0..3).for_each(|id| batch.create_group(id, None, State::new()).unwrap());
            }
            for scope in [KeyScope::Log, KeyScope::Group(0), KeyScope::Group(1), KeyScope::Group(2)] {
                let value = format!("{scope} in run {run}");
                for key in [String::new(), format!("kept {run}"), format!("deleted {run}")] {
                    batch.put(scope, key.as_bytes(), value.as_bytes()).unwrap();
                }
                batch.put(scope, b"\xff\0empty", b"").unwrap();
                batch.delete(scope, format!("deleted {}", run - 1).as_bytes()).unwrap();
            }
            if run == 0 {
                // This makes the segment mostly dead, so that a purge relocates its keys.
                batch.put(0, b"deleted 0", &[0; 5000]).unwrap();
            }
            if run == 2 {
                batch.reset(1, Some(Position { index: 5, term: 1 }), State::new()).unwrap();
                batch.remove_group(2).unwrap();
                batch.create_group(2, None, State::new()).unwrap();
            }
            log.commit(batch).unwrap();
            if run == 1 {
                assert!(log.purge().unwrap().keys_relocated > 0);
            }
            log.close().unwrap();
        }
    })
}

/// The first run raises the format version, so the segments of the second run have it too.
fn checkpointed() -> Files {
    in_a_directory(|dir| {
        for run in 0..2 {
            let wal =
                on_one_thread().segment_size(32 << 10).block_align(512).spare_segments(0).open(dir).unwrap();
            let lsns = append(&wal, run);
            wal.checkpoint(lsns[lsns.len() - 3]).unwrap();
            wal.close().unwrap();
        }
    })
}

/// Group 1 keeps its entries, so the segments that group 2 has purged are shrunk.
fn shrunk_groups() -> Files {
    in_a_directory(|dir| {
        let wal = on_one_thread().segment_size(32 << 10).block_align(64).spare_segments(0);
        let log = GroupOptions::new().wal(wal).max_relocated_size(1 << 20).open(dir).unwrap();
        log.allow_shrinking();
        let [keeps, purges] = [1, 2].map(|id| log.create_group(id, None).unwrap());
        (0..6).for_each(|n| drop(keeps.append(&[format!("{n};").repeat(9000)]).unwrap()));
        for n in 0..16 {
            keeps.append(&[format!("kept {n}")]).unwrap().1.wait().unwrap();
            purges.append(&[format!("purged {n:02};").repeat(700)]).unwrap().1.wait().unwrap();
            let mut batch = log.batch();
            batch.put(1, format!("key {}", n % 9).as_bytes(), &[n]).unwrap();
            batch.purge(2, purges.last().unwrap().unwrap()).unwrap();
            log.commit(batch).unwrap();
        }
        log.purge().unwrap();
        assert!(log.wal().segment_names().iter().any(|name| name.ends_with(".1.seg")));
        log.close().unwrap();
    })
}

/// A log of groups killed at its last I/O call.
fn killed_groups() -> Files {
    let disk = SimDisk::new();
    disk.keep_history();
    let wal = on_one_thread().block_align(64);
    let log = GroupOptions::new().wal(wal).open_on(Arc::new(disk.clone())).unwrap();
    fill(&log);
    last_state(&disk, |_| true)
}
