//! Encryption of a Raft log: snapshots, rotation, and corruption, which a missing key must never be
//! taken for. `wal/encryption.rs` covers the layers below.

use std::assert_matches;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use seawall::encryption::Encryption;
use seawall::format::crc32;
use seawall::raft::inspect::verify_on;
use seawall::raft::repair::{CopyPlan, DropPlan};
use seawall::raft::{Error, RaftLog, RaftOptions, verify};
use seawall::{LogView, Options, Verdict, open_log};
use seawall_test_support::encryption::{KeyService, files_with, ids, key, with_keys};
use seawall_test_support::golden::{self, files_in};
use seawall_test_support::raft::{Node, conf, entries, entry, options, state_at};

const CHUNK: usize = 4096;

fn with(encryption: Encryption) -> RaftOptions {
    // Without marker blocks, the layout of the segments does not depend on timing.
    let wal = Options::new().segment_size(32 << 10).idle_marker(Duration::from_hours(1));
    options().wal(wal.encryption(encryption))
}

fn encrypted(keys: &[u8]) -> RaftOptions {
    with(with_keys(keys))
}

/// Group 7 has the entries 1 to 40 in a segment with a footer, and a snapshot of two chunks at 15.
fn filled(options: RaftOptions) -> Node {
    let node = Node::with(options);
    node.create(7);
    node.append_committed(7, 1, 40, 2);
    node.snapshot_at(7, 15);
    node.commit(|batch| batch.set_applied(7, 20, 2));
    node.create(8);
    while node.log().wal().segments().len() < 2 {
        node.log().remove_group(8).unwrap();
        node.create(8);
    }
    node
}

fn check(log: &RaftLog) {
    let group = log.group(7).unwrap();
    assert_eq!(entries(&group, 1, 41, None).unwrap(), (1..=40).map(|i| entry(i, 2)).collect::<Vec<_>>());
    assert_eq!(group.snapshot_data().unwrap().unwrap().get_data(), state_at(15));
}

fn snapshot_file(dir: &Path) -> PathBuf {
    dir.join("snapshots").read_dir().unwrap().next().unwrap().unwrap().path()
}

/// Flips a bit of the payload of entry `index` of group 7, at `offset` in its envelope.
fn corrupt_entry(dir: &Path, index: u64, offset: u64) {
    let view = LogView::open(dir).unwrap();
    let segment = &view.segments()[0];
    let is_it = |label: seawall::Label| (label.kind & 0xe0, label.stream, label.sequence) == (0x80, 7, index);
    let head = segment.heads().map(Result::unwrap).find(|head| head.label.is_some_and(is_it)).unwrap();
    let mut bytes = std::fs::read(segment.path()).unwrap();
    bytes[(8192 + head.lsn.get() - segment.first_lsn().get() + 40 + offset) as usize] ^= 1;
    std::fs::write(segment.path(), bytes).unwrap();
}

fn assert_missing<T: std::fmt::Debug>(result: Result<T, Error>, number: u8) {
    let error = result.unwrap_err();
    let is_named = matches!(&error, Error::Log(seawall::Error::MissingKey { key: k, .. }) if *k == Some(key(number).id()));
    assert!(is_named, "{error}");
}

#[test]
fn snapshots_of_any_length_are_encrypted_while_they_are_written() {
    let node = Node::with(encrypted(&[1]));
    node.create(7);
    node.append_committed(7, 1, 10, 1);
    node.commit(|batch| batch.set_applied(7, 10, 1));
    for (index, len) in (1..).zip([0, 1, CHUNK - 1, CHUNK, CHUNK + 1, 3 * CHUNK]) {
        let data = &b"marker".repeat(CHUNK)[..len];
        let mut sink = node.group(7).snapshot_sink(index, &conf(&[1, 2, 3])).unwrap();
        sink.write_all(data).unwrap();
        assert_eq!(sink.write(&[]).unwrap(), 0);
        assert_eq!(files_with(&node.dir.path().join("snapshots"), b"marker"), [""; 0]);
        sink.finish().unwrap();
        assert_eq!(files_with(&node.dir.path().join("snapshots"), b"marker"), [""; 0]);
        assert_eq!(node.group(7).snapshot_source().unwrap().unwrap().len(), len as u64);
        assert_eq!(node.group(7).snapshot_data().unwrap().unwrap().get_data(), data);
        assert_eq!(node.group(7).find_corrupt_snapshot().unwrap(), None);
    }
}

/// Rewrites a snapshot file with these of its chunks, and with valid checksums.
fn with_chunks(file: &[u8], order: &[usize]) -> Vec<u8> {
    let data_at = 80 + u32::from_le_bytes(file[12..16].try_into().unwrap()) as usize;
    let chunks: Vec<&[u8]> = file[data_at..file.len() - 20].chunks(4 + CHUNK + 40).collect();
    let sum = |number: usize, bytes: &[u8]| {
        crc32(&[&file[16..32], &file[56..64], &(number as u64).to_le_bytes(), bytes].concat()).to_le_bytes()
    };
    let mut out = file[..data_at].to_vec();
    out[64..72].copy_from_slice(&((order.len() * CHUNK) as u64).to_le_bytes());
    let header_sum = crc32(&[&out[..76], &out[80..]].concat());
    out[76..80].copy_from_slice(&header_sum.to_le_bytes());
    let mut sums = Vec::new();
    for (number, envelope) in order.iter().map(|at| &chunks[*at][4..]).enumerate() {
        sums.extend(sum(number, envelope));
        out.extend([&sum(number, envelope), envelope].concat());
    }
    [&out[..], b"SEAWSEND", &(order.len() as u64).to_le_bytes(), &sum(order.len(), &sums)].concat()
}

#[test]
fn chunks_cannot_be_reordered_or_cut_off() {
    let node = filled(encrypted(&[1]));
    node.group(7).save_snapshot(20, conf(&[1, 2, 3]), vec![7; 3 * CHUNK]).unwrap();
    let path = snapshot_file(node.dir.path());
    let original = std::fs::read(&path).unwrap();
    assert!(with_chunks(&original, &[0, 1, 2]) == original);
    for order in [&[1, 0, 2][..], &[0, 1], &[0, 2], &[0, 1, 2, 2]] {
        std::fs::write(&path, with_chunks(&original, order)).unwrap();
        let error = node.group(7).snapshot_data().unwrap_err();
        assert!(matches!(error, Error::Log(seawall::Error::NotAuthentic { .. })), "{order:?}: {error}");
        let report = verify_on(&open_log(node.dir.path()).unwrap(), &encrypted(&[1]), |_| {}).unwrap();
        assert_eq!(report.verdict(), Verdict::Damaged);
    }
}

/// The file of version 1 that has the identity and the members of this encrypted one, and no data.
fn plain_forgery(file: &[u8]) -> Vec<u8> {
    let with_key = u32::from_le_bytes(file[12..16].try_into().unwrap());
    let conf = &file[84..80 + with_key as usize];
    let mut header = file[..76].to_vec();
    header[8..16].copy_from_slice([1, with_key - 4].map(u32::to_le_bytes).as_flattened());
    header[64..72].fill(0);
    let sum = crc32(&[&header, conf].concat()).to_le_bytes();
    let of_chunks = crc32(&[&file[16..32], &file[56..64], &[0; 8]].concat()).to_le_bytes();
    [&header[..], &sum, conf, b"SEAWSEND", &[0; 8], &of_chunks].concat()
}

#[test]
fn a_plain_file_cannot_take_the_place_of_an_encrypted_snapshot() {
    let mut node = filled(encrypted(&[1]));
    node.close();
    // The golden log's snapshot has a serial number that plain files have too, until it is
    // rewritten.
    let old = golden::copy_of(GOLDEN);
    let old_keys = Encryption::from_key_file(old.path().join("keys")).unwrap();
    with(old_keys.clone()).open(old.path()).unwrap().reencrypt().unwrap();
    for (dir, keys) in [(node.dir.path(), with_keys(&[1])), (old.path(), old_keys)] {
        let file = snapshot_file(dir);
        std::fs::write(&file, plain_forgery(&std::fs::read(&file).unwrap())).unwrap();
        let read = with(keys).open(dir).unwrap().group(7).unwrap().snapshot_data();
        assert_matches!(read, Err(Error::Log(seawall::Error::NotAuthentic { .. })));
        assert_eq!(verify(dir).unwrap().verdict(), Verdict::Damaged);
    }
}

#[test]
fn a_power_failure_brings_back_no_plain_snapshot_after_a_conversion() {
    use seawall::io::sim::{CrashStyle, SimDisk};
    use seawall_test_support::bit_rot;

    let disk = SimDisk::new();
    let log = bit_rot::open(&disk, 1, bit_rot::options());
    bit_rot::create(&log, &[1], &[1, 1, 1], 3);
    bit_rot::snapshot(&log, 2, b"a plain state", 1);
    log.close().unwrap();
    let has_plain_text = |disk: &SimDisk| {
        let text = |name: &String| String::from_utf8_lossy(&disk.contents(name).unwrap()).into_owned();
        disk.files().iter().any(|name| text(name).contains("a plain state"))
    };
    assert!(has_plain_text(&disk));
    let log = bit_rot::open(&disk, 1, bit_rot::options().encryption(with_keys(&[1])));
    let usage = log.reencrypt().unwrap();
    assert!(!usage.has_plain_text && usage.stale.is_empty() && usage.unchecked.is_empty(), "{usage:?}");
    assert!(!has_plain_text(&disk.crash(CrashStyle::LoseAll)));
}

#[test]
fn a_replaced_key_file_is_reported_while_the_data_can_be_saved() {
    use seawall::encryption::KeyFile;

    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("keys");
    let file = KeyFile::new(&path);
    let old = file.create().unwrap();
    let mut node = filled(with(Encryption::new(file.clone()).unwrap()));
    node.close();
    // The old key is not current in this run, so only the open can know that it is needed.
    file.import_retired(&key(9)).unwrap();
    let second = file.add_key().unwrap();
    let keys = Encryption::new(file.clone()).unwrap();
    let log = with(keys.clone()).open(node.dir.path()).unwrap();
    let in_memory = || log.wal().health().keys_only_in_memory;
    let saved = std::fs::read(&path).unwrap();
    let replace = || {
        std::fs::remove_file(&path).unwrap();
        file.create_with(&key(1)).unwrap();
        keys.reload().unwrap();
    };

    replace();
    assert_eq!(in_memory(), [old, second]);
    std::fs::write(&path, saved).unwrap();
    keys.reload().unwrap();
    assert_eq!(in_memory(), [key(1).id()]);

    replace();
    assert!(log.key_usage().unwrap().keys.contains(&old) && in_memory().contains(&old));
    // A search of the segments alone must not clear the keys of the snapshots.
    log.wal().key_usage().unwrap();
    assert!(in_memory().contains(&old));
    log.reencrypt().unwrap();
    assert_eq!(in_memory(), []);
    drop(log);
    check(&with(Encryption::new(file).unwrap()).open(node.dir.path()).unwrap());
}

#[test]
fn reencrypt_covers_snapshots() {
    let mut node = filled(options());
    node.close();
    let dir = node.dir.path();
    assert!(!files_with(dir, b"state at 15").is_empty());
    let service = KeyService::of(&[1]);
    let log = with(service.encryption.clone()).open(dir).unwrap();
    let usage = log.reencrypt().unwrap();
    assert_eq!((usage.keys, usage.has_plain_text), (ids(&[1]), false));
    check(&log);

    let unfinished = log.group(7).unwrap().snapshot_sink(20, &conf(&[1, 2, 3])).unwrap();
    service.rotate(2);
    assert_eq!(log.reencrypt().unwrap().keys, ids(&[1, 2]));
    drop(unfinished);
    assert_eq!(log.key_usage().unwrap().keys, ids(&[2]));
    drop(log);
    assert_eq!(files_with(dir, b"state at 15"), [""; 0]);
    check(&encrypted(&[2]).open(dir).unwrap());
}

#[test]
fn a_key_that_only_a_snapshot_needs_is_required() {
    let service = KeyService::of(&[1]);
    let mut node = filled(with(service.encryption.clone()));
    service.rotate(2);
    let groups = node.log().groups();
    while node.log().wal().key_usage().unwrap().keys != ids(&[2]) {
        for _ in 0..10 {
            node.create(9);
            node.log().remove_group(9).unwrap();
        }
        node.log().purge().unwrap();
    }
    assert_eq!(node.log().key_usage().unwrap().keys, ids(&[1, 2]));
    node.close();
    assert_missing(encrypted(&[2]).open(node.dir.path()), 1);
    let report = verify_on(&open_log(node.dir.path()).unwrap(), &encrypted(&[2]), |_| {}).unwrap();
    assert_eq!((report.verdict(), report.snapshots, report.unchecked.len()), (Verdict::Whole, 1, 1));
    node.reopen();
    assert_eq!(node.log().groups(), groups);
    check(node.log());
}

#[test]
fn verification_without_the_key_finds_corrupt_entries_and_snapshots() {
    let mut node = filled(encrypted(&[1]));
    node.close();
    let dir = node.dir.path();
    let report = verify(dir).unwrap();
    assert_eq!((report.verdict(), report.groups, report.snapshots), (Verdict::Whole, 2, 1), "{report}");
    assert!(matches!(report.unchecked[..], [seawall::Error::MissingKey { .. }]), "{report}");

    let mut bytes = std::fs::read(snapshot_file(dir)).unwrap();
    bytes[500] ^= 1;
    std::fs::write(snapshot_file(dir), bytes).unwrap();
    assert_eq!(verify(dir).unwrap().problems.len(), 1);
    corrupt_entry(dir, 30, 30);
    assert_eq!(verify(dir).unwrap().log.verdict(), Verdict::Damaged);
}

/// Offset 3 is in the key id: a flipped bit there is corruption, and not a missing key.
#[test]
fn a_corrupt_entry_is_found_and_replaced() {
    for offset in [0, 3, 30] {
        let mut node = filled(encrypted(&[2, 1]));
        node.close();
        corrupt_entry(node.dir.path(), 30, offset);
        node.reopen();
        assert_eq!(node.log().key_usage().unwrap().keys, ids(&[1]));
        assert_eq!(node.group(7).find_corrupt_entries().unwrap(), [(30, 2)]);
        let refused = node.log().reencrypt().unwrap_err();
        assert_matches!(refused, Error::Log(seawall::Error::Corruption(_)));

        let mut longer = entry(30, 2);
        longer.data = [&longer.data[..], b"!"].concat().into();
        node.group(7).replace_entry(&longer).unwrap_err();
        assert!(node.group(7).replace_entry(&entry(30, 2)).unwrap());
        node.log().reencrypt().unwrap();
        node.before_and_after_reopen(|node| check(node.log()));
        assert!(node.log().scrub().unwrap().problems.is_empty());
    }
}

#[test]
fn reencrypt_fails_while_a_quarantined_file_needs_the_old_key() {
    let service = KeyService::of(&[1]);
    let mut node = filled(with(service.encryption.clone()));
    node.close();
    corrupt_entry(node.dir.path(), 30, 30);
    node.reopen();
    while node.log().purge().unwrap().tombstones.is_empty() {
        node.create(9);
        node.log().remove_group(9).unwrap();
    }
    node.log().reencrypt().unwrap();
    service.rotate(2);
    // The unreadable record's key is unknown, so even a key that was never used counts.
    service.rotate(3);
    assert_eq!(node.log().key_usage().unwrap().keys, ids(&[1, 2, 3]));
    let refused = node.log().reencrypt().unwrap_err();
    let is_named =
        |c: &seawall::error::Corruption| c.hit.iter().any(|hit| (hit.stream, hit.first) == (7, 30));
    assert_matches!(&refused, Error::Log(seawall::Error::Corruption(c)) if is_named(c));
    assert!(node.group(7).replace_entry(&entry(30, 2)).unwrap());
    assert_eq!(node.log().reencrypt().unwrap().keys, ids(&[3]));
}

#[test]
fn repairs_need_the_keys_and_write_with_the_logs_own() {
    let mut node = filled(encrypted(&[1]));
    let mut peer = filled(encrypted(&[2]));
    node.close();
    peer.close();
    corrupt_entry(node.dir.path(), 30, 30);
    std::fs::remove_file(snapshot_file(node.dir.path())).unwrap();
    let disk = open_log(node.dir.path()).unwrap();
    let source = open_log(peer.dir.path()).unwrap();
    assert_missing(DropPlan::of(&disk, &options()), 1);
    assert_missing(DropPlan::of(&disk, &encrypted(&[2])), 1);
    assert_missing(CopyPlan::of(&disk, &source, &encrypted(&[1])), 2);

    CopyPlan::of(&disk, &source, &encrypted(&[1, 2])).unwrap().apply(None).unwrap();
    assert_eq!(files_with(node.dir.path(), b"state at 15"), [""; 0]);
    node.reopen();
    check(node.log());
}

#[test]
fn a_repair_from_an_encrypted_peer_leaves_a_plain_log_plain() {
    let mut node = filled(options());
    let mut peer = filled(encrypted(&[2]));
    node.close();
    peer.close();
    std::fs::remove_file(snapshot_file(node.dir.path())).unwrap();
    let disk = open_log(node.dir.path()).unwrap();
    CopyPlan::of(&disk, &open_log(peer.dir.path()).unwrap(), &encrypted(&[2])).unwrap().apply(None).unwrap();
    node.reopen();
    check(node.log());
}

const GOLDEN: &str = "v2-encrypted-raft";

/// Its records have two keys, and its first segment has an encrypted footer.
#[test]
fn golden_encrypted_log_opens() {
    let dir = golden::copy_of(GOLDEN);
    let keys = Encryption::from_key_file(dir.path().join("keys")).unwrap();
    let view = LogView::open(dir.path()).unwrap().with_codecs_of(&Options::new().encryption(keys.clone()));
    assert!(view.segments()[0].summary().is_some());
    let log = with(keys).open(dir.path()).unwrap();
    check(&log);
    assert_eq!(entries(&log.group(7).unwrap(), 41, 42, None).unwrap(), [entry(41, 2)]);
    assert_eq!(log.key_usage().unwrap().keys.len(), 2);
}

#[test]
#[ignore = "writes tests/golden"]
fn golden_encrypted_log_is_written() {
    if golden::is_there(GOLDEN) {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let file = seawall::encryption::KeyFile::new(dir.path().join("keys"));
    file.create().unwrap();
    let keys = Encryption::new(file.clone()).unwrap();
    let mut node = filled(with(keys.clone()));
    file.add_key().unwrap();
    keys.reload().unwrap();
    node.append_committed(7, 41, 41, 2);
    node.close();
    let mut files = files_in(node.dir.path());
    files.retain(|name, _| name != "reserve" && name != "lock");
    files.extend(files_in(dir.path()));
    golden::write(GOLDEN, &files, None);
}

/// The rewrite works only as far as the reserve can take each segment's live records.
#[test]
fn a_rotation_on_a_full_disk_loses_nothing_and_leaves_a_purge_possible() {
    use seawall::io::sim::SimDisk;
    use seawall_test_support::full_disk::{self, all_entries, compact_and_purge, is_full};

    for space in [500 << 10, 700 << 10] {
        let disk = SimDisk::new();
        let service = KeyService::of(&[1]);
        let open = |keys| {
            let wal = full_disk::simulated().encryption(keys);
            RaftOptions::new()
                .create_by_default()
                .node_id(1)
                .wal(wal)
                .open_on(std::sync::Arc::new(disk.clone()))
                .unwrap()
        };
        let log = open(service.encryption.clone());
        full_disk::create(&log);
        (0..45).for_each(|n| full_disk::grow(&log, 1 + n % full_disk::GROUPS).unwrap());
        full_disk::save(&log);
        disk.set_space(Some(space));
        full_disk::fill(&log);
        service.rotate(2);
        let before = all_entries(&log);
        match log.reencrypt() {
            Ok(usage) => assert_eq!(usage.keys, ids(&[2])),
            Err(e) => assert!(is_full(&e) && log.key_usage().unwrap().keys == ids(&[1, 2]), "{e}"),
        }
        assert_eq!(all_entries(&log), before);
        assert!(compact_and_purge(&log) > 0);

        disk.set_space(None);
        let kept = all_entries(&log);
        assert_eq!(log.reencrypt().unwrap().keys, ids(&[2]));
        log.close().unwrap();
        assert_eq!(all_entries(&open(with_keys(&[2]))), kept);
    }
}
