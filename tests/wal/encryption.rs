//! Encryption of a `Wal`, of groups and of streams. `raft_log/encryption.rs` covers snapshots and
//! repairs.

use std::collections::HashSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use seawall::format::encrypted::Envelope;
use seawall::groups::{self, Field, GroupLog, GroupOptions, Position};
use seawall::repair::{Choice, Plan};
use seawall::streams::Streams;
use seawall::{Error, LogView, Options, Verdict, Wal, open_log};
use seawall_test_support::codec;
use seawall_test_support::encryption::{KeyService, files_with, ids, key, with_keys};
use seawall_test_support::golden::{copy_of, files_in, put};

const MARKER: &[u8] = b"nobody's business";

fn plain() -> Options {
    Options::new().segment_size(32 << 10)
}

fn encrypted(keys: &[u8]) -> Options {
    plain().encryption(with_keys(keys))
}

fn secret(number: u64) -> Vec<u8> {
    [MARKER.repeat(30), number.to_string().into_bytes()].concat()
}

fn payloads(wal: &Wal) -> Vec<Vec<u8>> {
    wal.iter().map(|record| record.unwrap().payload().to_vec()).collect()
}

fn open_groups(options: Options, dir: &Path) -> GroupLog {
    GroupOptions::new().wal(options).open(dir).unwrap()
}

/// Group 1 keeps its 20 entries. Group 2 purges its own, so that files are recycled.
fn fill(log: &GroupLog) {
    let kept = log.create_group(1, None).unwrap();
    let churning = log.create_group(2, None).unwrap();
    for index in 0..20 {
        drop(kept.append(&[secret(index)]).unwrap());
        let (indexes, _) = churning.append(&vec![secret(0); 20]).unwrap();
        let mut batch = log.batch();
        batch.set(1, Field::ALL[0], Position::default(), &secret(index)).unwrap();
        batch.purge(2, Position { index: indexes.end - 1, term: 0 }).unwrap();
        log.commit(batch).unwrap();
        log.purge().unwrap();
    }
    assert!(log.wal().stats().segments_recycled > 0);
}

fn check(log: &GroupLog) {
    let group = log.group(1).unwrap();
    let entries = group.entries(0..20, u64::MAX).unwrap();
    assert!(entries.iter().map(|entry| entry.payload.to_vec()).eq((0..20).map(secret)));
    assert_eq!(group.state().unwrap().get(Field::ALL[0]).unwrap().1, secret(19));
}

#[test]
fn streams_leave_no_payload_and_no_name_in_any_file() {
    for (options, is_encrypted) in [(encrypted(&[1]), true), (plain(), false)] {
        let dir = tempfile::tempdir().unwrap();
        let options = options.standby(dir.path().join("standby"));
        let open = || Streams::of(open_groups(options.clone(), &dir.path().join("log"))).unwrap();
        let streams = open();
        let stream = streams.stream("a stream's name").unwrap();
        (0..40).for_each(|number| assert_eq!(stream.append(secret(number)).unwrap(), number));
        streams.log().backup(dir.path().join("backup")).unwrap();
        drop((stream, streams));
        for marker in [MARKER, b"a stream's name"] {
            assert_eq!(files_with(dir.path(), marker).is_empty(), is_encrypted);
        }
        let read = open().find("a stream's name").unwrap().read(39, u64::MAX).unwrap();
        assert_eq!(read[0].payload, secret(39));
    }
}

#[test]
fn a_codec_runs_before_the_encryption() {
    for codec in codec::all() {
        let dir = tempfile::tempdir().unwrap();
        let wal = encrypted(&[1]).codec(Arc::clone(&codec)).open(dir.path()).unwrap();
        let lsn = wal.append(secret(0)).unwrap();
        let mut encoded = Vec::new();
        assert!(codec.encode(&[&secret(0)], &mut encoded));
        assert_eq!(wal.read(lsn).unwrap().stored_len() as usize, encoded.len() + 40);
        assert_eq!(payloads(&wal), [secret(0)]);
        drop(wal);
        let lacking = encrypted(&[1]).open(dir.path()).unwrap().read(lsn).unwrap_err();
        assert!(matches!(lacking, Error::UnknownCodec { id, .. } if id == codec.id()), "{lacking}");
    }
}

#[test]
fn the_largest_record_fits_and_a_plain_batch_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let wal = encrypted(&[1]).open(dir.path()).unwrap();
    let mut batch = wal.batch();
    batch.push_labelled(seawall::Label::default(), &[&vec![7; wal.max_record_size() as usize]]);
    wal.commit(batch).unwrap();
    let mut batch = seawall::Batch::new();
    batch.push(MARKER);
    assert!(matches!(wal.commit(batch), Err(Error::CodecMismatch { .. })));
}

/// Key 2 occurs only in the middle of the first segment, with or without a footer.
#[test]
fn an_open_needs_every_key_and_changes_nothing_without_it() {
    for records in [1, 30] {
        let dir = tempfile::tempdir().unwrap();
        let service = KeyService::of(&[1]);
        let wal = plain().encryption(service.encryption.clone()).open(dir.path()).unwrap();
        for number in [2, 3] {
            wal.append(secret(0)).unwrap();
            service.rotate(number);
        }
        for _ in 0..records {
            wal.append(secret(0)).unwrap();
        }
        assert_eq!(wal.key_usage().unwrap().keys, ids(&[1, 2, 3]));
        drop(wal);
        let before = files_in(dir.path());

        let without = plain().open(dir.path()).unwrap_err();
        assert!(matches!(without, Error::MissingKey { key: None, .. }), "{without}");
        assert!(without.to_string().contains("is encrypted, and no key was given"), "{without}");
        for (given, missing) in [([1, 3], 2), ([3, 2], 1), ([1, 2], 3)] {
            let refused = encrypted(&given).open(dir.path()).unwrap_err();
            let expected = format!("with key {}, which is not among the given keys", key(missing).id());
            assert!(refused.to_string().contains(&expected), "{refused}");
        }
        assert!(files_in(dir.path()) == before);
        assert_eq!(seawall::verify(dir.path()).unwrap().verdict(), Verdict::Whole);
        assert_eq!(payloads(&encrypted(&[3, 2, 1]).open(dir.path()).unwrap()).len(), 2 + records);
    }
}

#[test]
fn copies_of_a_directory_share_no_nonce() {
    let original = tempfile::tempdir().unwrap();
    encrypted(&[1]).open(original.path()).unwrap().append(secret(0)).unwrap();
    let continue_copy = |_| {
        let copy = tempfile::tempdir().unwrap();
        put(copy.path(), &files_in(original.path()));
        let lsn = encrypted(&[1]).open(copy.path()).unwrap().append(secret(1)).unwrap();
        let record = LogView::open(copy.path()).unwrap().segments().last().unwrap().read_stored(lsn).unwrap();
        (lsn, Envelope::decode(record.bytes()).unwrap().0.nonce)
    };
    let (lsns, nonces): (HashSet<_>, HashSet<_>) = (0..3).map(continue_copy).unzip();
    assert_eq!((lsns.len(), nonces.len()), (1, 3));
}

#[test]
fn a_rebuilt_superblock_still_requires_the_key() {
    let dir = tempfile::tempdir().unwrap();
    encrypted(&[1]).open(dir.path()).unwrap().append(secret(0)).unwrap();
    std::fs::write(dir.path().join("superblock"), [7; 8192]).unwrap();
    let choice = Choice::RebuildSuperblock { owner: None, oldest: None };
    Plan::of(&open_log(dir.path()).unwrap(), choice).unwrap().apply(None).unwrap();
    assert!(matches!(plain().open(dir.path()), Err(Error::MissingKey { .. })));
    assert_eq!(payloads(&encrypted(&[1]).open(dir.path()).unwrap()), [secret(0)]);
}

#[test]
fn a_log_of_version_1_is_upgraded_so_that_it_records_its_encryption() {
    let dir = copy_of("v1-log-closed");
    let wal = encrypted(&[1]).open(dir.path()).unwrap();
    assert!(wal.key_usage().unwrap().has_plain_text);
    drop(wal);
    assert!(matches!(plain().open(dir.path()), Err(Error::MissingKey { .. })));
}

/// The files of a plain log would keep their stale bytes if they were recycled.
#[test]
fn a_converted_wal_has_no_plain_text_once_it_is_released() {
    let dir = tempfile::tempdir().unwrap();
    let churn = |wal: &Wal| {
        for number in 0..40 {
            wal.append(secret(number)).unwrap();
            wal.release(wal.durable_lsn()).unwrap();
        }
    };
    let wal = plain().block_align(8).open(dir.path()).unwrap();
    (0..4).for_each(|_| churn(&wal));
    drop(wal);
    assert!(!files_with(dir.path(), MARKER).is_empty());
    let wal = encrypted(&[1]).open(dir.path()).unwrap();
    churn(&wal);
    assert!(!wal.key_usage().unwrap().has_plain_text);
    assert!(wal.stats().segments_recycled > 0, "the files of the encrypted log are recycled");
    drop(wal);
    assert_eq!(files_with(dir.path(), MARKER), [""; 0]);
}

#[test]
fn reencrypt_converts_a_plain_log() {
    let dir = tempfile::tempdir().unwrap();
    let log = open_groups(plain(), dir.path());
    fill(&log);
    assert!(log.reencrypt().unwrap_err().to_string().contains("without `Options::encryption`"));
    drop(log);
    let log = open_groups(encrypted(&[1]), dir.path());
    assert!(log.key_usage().unwrap().has_plain_text);
    let usage = log.reencrypt().unwrap();
    assert_eq!((usage.keys, usage.has_plain_text), (ids(&[1]), false));
    drop(log);
    assert_eq!(files_with(dir.path(), MARKER), [""; 0]);
    check(&open_groups(encrypted(&[1]), dir.path()));
}

#[test]
fn reencrypt_runs_beside_a_writer_and_leaves_no_byte_under_the_old_key() {
    let dir = tempfile::tempdir().unwrap();
    let service = KeyService::of(&[1]);
    let log = open_groups(plain().encryption(service.encryption.clone()), dir.path());
    fill(&log);
    let old_envelope =
        [1, 0, 0].into_iter().chain(u32::from_str_radix(&key(1).id().to_string(), 16).unwrap().to_be_bytes());
    let old_envelope: Vec<u8> = old_envelope.collect();
    let has_old_envelope =
        || files_in(dir.path()).values().any(|file| file.windows(7).any(|w| w == old_envelope));
    log.close().unwrap();
    drop(log);
    assert!(has_old_envelope());

    let log = open_groups(plain().encryption(service.encryption.clone()), dir.path());
    let busy = log.create_group(3, None).unwrap();
    service.rotate(2);
    let is_done = AtomicBool::new(false);
    let usage = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) && busy.indexes().unwrap().end < 300 {
                busy.append(&[secret(0)]).unwrap().1.wait().unwrap();
                check(&log);
                log.purge().unwrap();
            }
        });
        let usage = log.reencrypt();
        is_done.store(true, Ordering::Relaxed);
        usage.unwrap()
    });
    assert_eq!(usage.keys, ids(&[2]));
    drop((log, busy));
    assert!(!has_old_envelope());
    check(&open_groups(encrypted(&[2]), dir.path()));
}

#[test]
fn a_hold_or_an_unsubmitted_batch_keeps_its_key_in_use() {
    let dir = tempfile::tempdir().unwrap();
    let service = KeyService::of(&[1]);
    let log = open_groups(plain().encryption(service.encryption.clone()), dir.path());
    fill(&log);
    let hold = log.wal().hold(log.wal().first_lsn()).unwrap();
    service.rotate(2);
    assert_eq!(log.reencrypt().unwrap().keys, ids(&[1, 2]));
    drop(hold);
    log.purge().unwrap();
    assert_eq!(log.key_usage().unwrap().keys, ids(&[2]));

    let mut late = log.batch();
    late.set(2, Field::ALL[0], Position::default(), MARKER).unwrap();
    service.rotate(3);
    assert_eq!(log.reencrypt().unwrap().keys, ids(&[2, 3]));
    log.commit(late).unwrap();
    assert_eq!(log.reencrypt().unwrap().keys, ids(&[3]));
}

#[test]
fn groups_verify_without_their_key_or_codec() {
    for options in [encrypted(&[1]), plain().codec(codec::xor(7))] {
        let dir = tempfile::tempdir().unwrap();
        fill(&open_groups(options.clone(), dir.path()));
        let report = groups::verify(dir.path()).unwrap();
        assert_eq!((report.verdict(), report.groups), (Verdict::Whole, 2), "{report}");
        assert!(report.to_string().contains("not checked: the groups' states"), "{report}");
        let report = groups::verify_on(&open_log(dir.path()).unwrap(), &options, |_| {}).unwrap();
        assert!(report.verdict() == Verdict::Whole && report.unchecked.is_empty(), "{report}");
    }
}
