//! Raft groups with a codec: the files contain no plaintext, an open without the codec is refused,
//! and raft reads the same entries as without a codec.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;
use std::path::Path;
use std::sync::Arc;

use raft::eraftpb::Entry;
use seawall::raft::inspect::RaftView;
use seawall::raft::{Error, RaftLog, RaftOptions};
use seawall::{Codec, DecodeError, LogView, Options};
use seawall_test_support::codec::{Xor, all, xor};
use seawall_test_support::raft::{Node, check_recount, conf, entries, entry, hard};
use seawall_test_support::search;

const SECRET: &[u8] = b"this is nobody's business";

fn with(codec: Arc<dyn Codec>) -> RaftOptions {
    RaftOptions::new().create_by_default().node_id(1).wal(Options::new().segment_size(64 << 10).codec(codec))
}

fn secret_entry(index: u64, term: u64) -> Entry {
    let mut e = entry(index, term);
    e.data = SECRET.repeat(40).into();
    e.context = SECRET.to_vec().into();
    e
}

/// Writes entries and state for two groups. Group 8 lags, so its entries are relocated.
fn fill(log: &RaftLog) {
    for id in [7, 8] {
        log.create_group(id, conf(&[1, 2])).unwrap();
    }
    for first in (1..400).step_by(20) {
        let mut batch = log.batch();
        for id in [7, 8] {
            if id == 8 && first > 41 {
                continue;
            }
            let list: Vec<Entry> = (first..first + 20).map(|i| secret_entry(i, 1)).collect();
            batch.append(id, &list).unwrap();
            batch.set_hard_state(id, &hard(1, 2, first + 19)).unwrap();
            batch.set_applied(id, first + 19, 1).unwrap();
        }
        log.commit(batch).unwrap();
        let group = log.group(7).unwrap();
        group.save_snapshot(first + 19, conf(&[1, 2]), b"the snapshot").unwrap();
        let mut batch = log.batch();
        batch.compact(7, first + 15).unwrap();
        log.commit(batch).unwrap();
        log.purge().unwrap();
    }
}

fn check(log: &RaftLog) {
    let group = log.group(8).unwrap();
    let read = entries(&group, 1, 61, None).unwrap();
    assert_eq!(read, (1..=60).map(|i| secret_entry(i, 1)).collect::<Vec<_>>());
    assert_eq!(group.hard_state(), hard(1, 2, 60));
    assert_eq!(group.conf_state(), conf(&[1, 2]));
    let group = log.group(7).unwrap();
    assert_eq!(
        entries(&group, 397, 401, None).unwrap(),
        (397..=400).map(|i| secret_entry(i, 1)).collect::<Vec<_>>()
    );
    check_recount(log);
}

fn contains(dir: &Path, what: &[u8]) -> bool {
    std::fs::read_dir(dir)
        .unwrap()
        .map(|f| f.unwrap().path())
        .filter(|p| p.is_file())
        .any(|path| std::fs::read(path).unwrap().windows(what.len()).any(|w| w == what))
}

#[test]
fn groups_survive_relocation_and_reopen() {
    for codec in all() {
        let mut node = Node::with(with(Arc::clone(&codec)));
        fill(node.log());
        let relocated = node.log().purge().unwrap().total_relocated;
        assert!(relocated > 0, "the test relocates nothing");
        check(node.log());
        node.reopen();
        check(node.log());
        node.close();
        let view = LogView::open(node.dir.path()).unwrap().decode_with(codec);
        assert_eq!(RaftView::of(&view).unwrap().recovered(8).unwrap().last_index, 60);
    }
}

#[test]
fn files_contain_no_plaintext() {
    let mut node = Node::with(with(xor(0x77)));
    fill(node.log());
    node.close();
    assert!(!contains(node.dir.path(), SECRET));
    // Control: without a codec, the plaintext is in the files.
    let mut plain = Node::with(
        RaftOptions::new().create_by_default().node_id(1).wal(Options::new().segment_size(64 << 10)),
    );
    fill(plain.log());
    plain.close();
    assert!(contains(plain.dir.path(), SECRET));

    let without = RaftOptions::new().create_by_default().open(node.dir.path()).unwrap_err();
    assert_matches!(&without, Error::Log(seawall::Error::UnknownCodec { .. }));
    let other = with(xor(0x78)).open(node.dir.path()).unwrap_err();
    assert_matches!(&other, Error::Log(seawall::Error::Undecodable { .. }));
    check(&with(xor(0x77)).open(node.dir.path()).unwrap());
}

/// An open decodes only records in segments without a footer. Here those are all entries, whose
/// headers are enough for the index.
#[test]
fn codec_is_required_even_if_open_decodes_nothing() {
    let options = |codec| {
        let wal = Options::new().segment_size(64 << 10).threads(false);
        RaftOptions::new().create_by_default().node_id(1).wal(match codec {
            Some(key) => wal.codec(xor(key)),
            None => wal,
        })
    };
    let dir = tempfile::tempdir().unwrap();
    let log = options(Some(0x77)).open(dir.path()).unwrap();
    log.create_group(7, conf(&[1, 2])).unwrap();
    for index in 1..=200 {
        let mut batch = log.batch();
        batch.append(7, &[secret_entry(index, 1)]).unwrap();
        log.commit(batch).unwrap();
    }
    assert!(log.wal().segments().len() > 2);
    drop(log);
    let without = options(None).open(dir.path()).unwrap_err();
    assert_matches!(&without, Error::Log(seawall::Error::UnknownCodec { .. }));
    let other = options(Some(0x78)).open(dir.path()).unwrap_err();
    assert_matches!(&other, Error::Log(seawall::Error::Undecodable { .. }));
    options(Some(0x77)).open(dir.path()).unwrap();
}

/// The size limit of `Storage::entries` applies to decoded sizes, not stored ones.
#[test]
fn entries_limit_uses_decoded_size() {
    let plain = Node::new();
    let list: Vec<Entry> = (1..=50)
        .map(|i| {
            let mut e = entry(i, 1);
            e.data = vec![b'z'; 10 * i as usize].into();
            e
        })
        .collect();
    plain.create(1);
    plain.append(1, &list);
    for codec in all() {
        let node = Node::with(with(codec));
        node.create(1);
        node.append(1, &list);
        for max in [0, 1, 20, 100, 500, 3000, 100_000] {
            let expected = entries(&plain.group(1), 1, 51, Some(max)).unwrap();
            assert_eq!(entries(&node.group(1), 1, 51, Some(max)).unwrap(), expected, "limit {max}");
        }
    }
}

/// Appends `each` entries to group 7 from `first` on, then saves a snapshot and compacts.
fn append_and_compact(log: &RaftLog, first: u64, each: u64) {
    let last = first + each - 1;
    let mut batch = log.batch();
    batch.append(7, &(first..=last).map(|i| secret_entry(i, 1)).collect::<Vec<_>>()).unwrap();
    batch.set_hard_state(7, &hard(1, 2, last)).unwrap();
    batch.set_applied(7, last, 1).unwrap();
    log.commit(batch).unwrap();
    log.group(7).unwrap().save_snapshot(last, conf(&[1, 2]), b"the snapshot").unwrap();
    let mut batch = log.batch();
    batch.compact(7, last).unwrap();
    log.commit(batch).unwrap();
}

/// Runs `turns` rounds of appends and purges, so that other groups' entries in the oldest segments
/// are relocated.
fn churn(log: &RaftLog, first: u64, turns: u64, each: u64) {
    for first in (first..).step_by(each as usize).take(turns as usize) {
        append_and_compact(log, first, each);
        log.purge().unwrap();
    }
}

/// Relocation re-encodes entries with the current codec, so the old codec eventually becomes
/// unnecessary.
#[test]
fn relocation_reencodes_with_current_codec() {
    let second: Arc<dyn Codec> = Arc::new(Xor { id: 301, key: 9 });
    let dir = tempfile::tempdir().unwrap();
    fill(&with(xor(4)).open(dir.path()).unwrap());
    let wal = Options::new().segment_size(64 << 10).codec(Arc::clone(&second)).decode_with(xor(4));
    let log = RaftOptions::new().create_by_default().node_id(1).wal(wal).open(dir.path()).unwrap();
    check(&log);
    churn(&log, 401, 80, 20);
    drop(log);
    let ids: std::collections::BTreeSet<u16> = LogView::open(dir.path())
        .unwrap()
        .segments()
        .iter()
        .flat_map(|s| s.heads().filter_map(|head| head.unwrap().codec.map(|id| id.get())).collect::<Vec<_>>())
        .collect();
    assert_eq!(ids.into_iter().collect::<Vec<_>>(), [301]);
    let log = with(second).open(dir.path()).unwrap();
    assert_eq!(entries(&log.group(8).unwrap(), 1, 61, None).unwrap().len(), 60);
}

/// A codec that makes every record longer than its payload.
struct Expanding;

const EXPANDING: u16 = 302;
const OVERHEAD: usize = 200;

impl Codec for Expanding {
    fn id(&self) -> NonZeroU16 {
        NonZeroU16::new(EXPANDING).unwrap()
    }

    fn encode(&self, payload: &[&[u8]], out: &mut Vec<u8>) -> bool {
        out.extend([b'w'; OVERHEAD]);
        out.extend(payload.concat());
        true
    }

    fn decode(&self, stored: &[u8], _: usize, out: &mut Vec<u8>) -> Result<(), DecodeError> {
        out.extend(&stored[OVERHEAD..]);
        Ok(())
    }
}

fn sized(segment: u64) -> Options {
    Options::new().segment_size(segment)
}

/// Writes the entries of a lagging group 8 with the options `before`. Reopens with `after` and
/// writes to group 7 until the first segment is freed. Checks group 8, also after another reopen.
fn relocate_under(before: Options, entries_of_8: &[Entry], after: Options) -> (tempfile::TempDir, RaftLog) {
    let dir = tempfile::tempdir().unwrap();
    let open = |wal: &Options| {
        RaftOptions::new().create_by_default().node_id(1).wal(wal.clone()).open(dir.path()).unwrap()
    };
    let log = open(&before);
    for id in 7..=40 {
        log.create_group(id, conf(&[1, 2])).unwrap();
    }
    for entry in entries_of_8 {
        let mut batch = log.batch();
        batch.append(8, std::slice::from_ref(entry)).unwrap();
        log.commit(batch).unwrap();
    }
    let first = log.wal().segments()[0].id;
    drop(log);
    let log = open(&after);
    churn(&log, 1, 60, 4);
    assert!(log.wal().segments()[0].id > first, "nothing was freed");
    let check = |log: &RaftLog| {
        let read = entries(&log.group(8).unwrap(), 1, entries_of_8.len() as u64 + 1, None).unwrap();
        assert!(read == entries_of_8, "the entries changed");
        check_recount(log);
    };
    check(&log);
    drop(log);
    let log = open(&after);
    check(&log);
    (dir, log)
}

fn entry_of(index: u64, size: usize) -> Entry {
    let mut e = entry(index, 1);
    e.data = vec![b'z'; size].into();
    e
}

/// Returns the set of codec ids used by the newest records of group 8's entries.
fn codecs_of_8(log: &RaftLog) -> BTreeSet<Option<u16>> {
    let mut newest = BTreeMap::new();
    for segment in log.wal().segments() {
        for head in log.wal().segment_reader(segment.id).unwrap().heads() {
            let head = head.unwrap();
            if let Some(label) =
                head.label.filter(|label| label.stream == 8 && matches!(label.kind, 0x80 | 0xa0))
            {
                newest.insert(label.sequence, head.codec.map(NonZeroU16::get));
            }
        }
    }
    newest.into_values().collect()
}

/// Maximum size of a record in a 64 KiB segment.
const MAX_RECORD: usize = 57_264;

#[test]
fn entry_too_large_to_reencode_is_relocated_raw() {
    let large = [entry_of(1, MAX_RECORD), entry_of(2, 100)];
    let plain = sized(64 << 10);
    let (_dir, log) = relocate_under(plain.clone(), &large, plain.clone().codec(xor(3)));
    assert_eq!(codecs_of_8(&log), [None, Some(300)].into(), "entries that fit must be re-encoded");
    // Switch to a codec with more overhead.
    let large = [entry_of(1, MAX_RECORD - 5), entry_of(2, 100)];
    let both = plain.clone().codec(Arc::new(Expanding)).decode_with(xor(3));
    let (_dir, log) = relocate_under(plain.codec(xor(3)), &large, both);
    assert_eq!(codecs_of_8(&log), [Some(300), Some(EXPANDING)].into());
}

#[test]
fn relocation_with_expanding_codec() {
    let small: Vec<Entry> = (1..=search::sized(60, 200)).map(|index| entry_of(index, 1)).collect();
    let plain = sized(16 << 10);
    let (_dir, log) = relocate_under(plain.clone(), &small, plain.codec(Arc::new(Expanding)));
    assert_eq!(codecs_of_8(&log), [Some(EXPANDING)].into());
}

#[test]
fn entry_above_lowered_limit_is_relocated() {
    let large = [entry_of(1, 50_000), entry_of(2, 100)];
    let plain = sized(64 << 10);
    let lowered = plain.clone().max_record_size(5000);
    relocate_under(plain.clone(), &large, lowered.clone());
    let (_dir, log) = relocate_under(plain.clone().codec(xor(3)), &large, lowered.codec(xor(3)));
    assert_eq!(codecs_of_8(&log), [Some(300)].into());
    let e = log.commit({
        let mut batch = log.batch();
        batch.append(8, &[entry_of(3, 5001)]).unwrap();
        batch
    });
    assert_matches!(e, Err(Error::Log(seawall::Error::RecordTooLarge { size: 5001, max: 5000 })));
}

/// The entry is small when stored, but exceeds the current size limit when decoded. It stays
/// readable, and must not pin its segment.
#[cfg(feature = "lz4")]
#[test]
fn entry_above_the_default_limit_is_relocated_and_read() {
    let dir = tempfile::tempdir().unwrap();
    let codec = Arc::new(seawall::Lz4);
    let open = |wal: Options| {
        RaftOptions::new()
            .create_by_default()
            .node_id(1)
            .wal(wal.codec(codec.clone()))
            .open(dir.path())
            .unwrap()
    };
    let raised = || sized(64 << 20).max_record_size(20 << 20);
    let log = open(raised());
    for id in [7, 8] {
        log.create_group(id, conf(&[1, 2])).unwrap();
    }
    let large = entry_of(1, 17 << 20);
    let mut batch = log.batch();
    batch.append(8, std::slice::from_ref(&large)).unwrap();
    log.commit(batch).unwrap();
    let first = log.wal().segments()[0].id;
    drop(log);
    let log = open(sized(128 << 10));
    churn(&log, 1, 60, 4);
    assert!(log.wal().segments()[0].id > first, "nothing was freed");
    assert!(entries(&log.group(8).unwrap(), 1, 2, None).unwrap() == [large]);
}

/// An entry that fits in no segment of the current size stays in place, and the purge reports an
/// error.
#[test]
fn entry_larger_than_segment_blocks_purge() {
    let dir = tempfile::tempdir().unwrap();
    let open = |segment: u64| {
        RaftOptions::new().create_by_default().node_id(1).wal(sized(segment)).open(dir.path()).unwrap()
    };
    let log = open(64 << 10);
    for id in [7, 8] {
        log.create_group(id, conf(&[1, 2])).unwrap();
    }
    let mut batch = log.batch();
    batch.append(8, &[entry_of(1, 50_000)]).unwrap();
    log.commit(batch).unwrap();
    drop(log);
    let log = open(16 << 10);
    let mut refused = None;
    for round in 0..80 {
        append_and_compact(&log, 1 + 4 * round, 4);
        refused = refused.or(log.purge().err());
    }
    let refused = refused.unwrap();
    assert_matches!(refused, Error::Log(seawall::Error::BatchTooLarge { .. }));
    assert!(refused.to_string().ends_with("split it, or use larger segments"), "{refused}");
    drop(log);
    let log = open(64 << 10);
    log.purge().unwrap();
    assert_eq!(entries(&log.group(8).unwrap(), 1, 2, None).unwrap(), [entry_of(1, 50_000)]);
}
