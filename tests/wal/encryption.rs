//! Encryption of a `Wal`, of groups and of streams. `raft_log/encryption.rs` covers snapshots and
//! repairs.

use std::assert_matches;
use std::collections::HashSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use seawall::encryption::{KeyFile, KeyId, KeyProvider as _};
use seawall::format::encrypted::Envelope;
use seawall::groups::{self, Field, GroupLog, GroupOptions, Position};
use seawall::repair::{Choice, Plan};
use seawall::streams::Streams;
use seawall::{Error, LogView, Options, Verdict, Wal, open_log};
use seawall_test_support::codec;
use seawall_test_support::encryption::{KeyService, files_with, ids, key, with_keys};
use seawall_test_support::golden::{copy_of, files_in, put};
use seawall_test_support::raw_records;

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
        let lacking = encrypted(&[1]).open(dir.path()).unwrap_err();
        assert_matches!(lacking, Error::UnknownCodec { id, .. } if id == codec.id());
    }
}

/// In the end only a footer says that the codec is needed.
#[test]
fn a_codec_is_required_until_its_records_are_released() {
    for first in [encrypted(&[1]), plain()] {
        let dir = tempfile::tempdir().unwrap();
        first.codec(codec::xor(7)).open(dir.path()).unwrap().append(secret(0)).unwrap();
        let migrating = || encrypted(&[1]).decode_with(codec::xor(7)).open(dir.path()).unwrap();
        for records in [0, 20] {
            let wal = migrating();
            (0..records).for_each(|number| assert!(wal.append(secret(number)).is_ok()));
            drop(wal);
            let before = files_in(dir.path());
            assert_matches!(encrypted(&[1]).open(dir.path()), Err(Error::UnknownCodec { .. }));
            assert!(files_in(dir.path()) == before);
        }
        let wal = migrating();
        wal.release(wal.durable_lsn()).unwrap();
        drop(wal);
        encrypted(&[1]).open(dir.path()).unwrap();
    }
}

#[test]
fn the_largest_record_fits_and_a_plain_batch_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let log = open_groups(encrypted(&[1]), dir.path());
    let wal = log.wal();
    let mut batch = wal.batch();
    batch.push_labelled(seawall::Label::default(), &[&vec![7; wal.max_record_size() as usize]]);
    raw_records::commit(wal, &batch).unwrap();
    let mut batch = seawall::Batch::new();
    batch.push(MARKER);
    assert_matches!(raw_records::commit(wal, &batch), Err(Error::CodecMismatch { .. }));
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
        assert_matches!(without, Error::MissingKey { key: None, .. });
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
    assert_matches!(plain().open(dir.path()), Err(Error::MissingKey { .. }));
    assert_eq!(payloads(&encrypted(&[1]).open(dir.path()).unwrap()), [secret(0)]);
}

#[test]
fn a_log_of_version_1_is_upgraded_so_that_it_records_its_encryption() {
    let dir = copy_of("v1-log-closed");
    let wal = encrypted(&[1]).open(dir.path()).unwrap();
    assert!(wal.key_usage().unwrap().has_plain_text);
    drop(wal);
    assert_matches!(plain().open(dir.path()), Err(Error::MissingKey { .. }));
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
        let log = open_groups(options.clone(), dir.path());
        fill(&log);
        // Footers describe states without the codec, so one must be in the segment that has none.
        let mut batch = log.batch();
        batch.set(1, Field::ALL[1], Position::default(), MARKER).unwrap();
        log.commit(batch).unwrap();
        drop(log);
        let report = groups::inspect::verify(dir.path()).unwrap();
        assert_eq!((report.verdict(), report.groups), (Verdict::Whole, 2), "{report}");
        assert!(report.to_string().contains("not checked: the groups' states"), "{report}");
        let report = groups::inspect::verify_on(&open_log(dir.path()).unwrap(), &options, |_| {}).unwrap();
        assert!(report.verdict() == Verdict::Whole && report.unchecked.is_empty(), "{report}");
    }
}

fn assert_converted(log: &GroupLog, key: u8) {
    let usage = log.reencrypt().unwrap();
    assert_eq!((usage.keys, usage.has_plain_text), (ids(&[key]), false));
}

#[test]
fn a_relocated_empty_entry_is_not_plain_text_but_four_bytes_are() {
    let dir = tempfile::tempdir().unwrap();
    drop(open_groups(plain(), dir.path()).create_group(1, None).unwrap().append(&["", "four"]).unwrap());
    assert_converted(&open_groups(encrypted(&[1]), dir.path()), 1);
    let dir = tempfile::tempdir().unwrap();
    let wal = plain().open(dir.path()).unwrap();
    wal.append("four").unwrap();
    assert!(wal.key_usage().unwrap().has_plain_text);
}

#[test]
fn reencrypt_converts_an_entry_above_the_record_limit_or_names_one_that_does_not_fit() {
    let dir = tempfile::tempdir().unwrap();
    let large = MARKER.repeat(1200);
    let log = open_groups(plain(), dir.path());
    log.create_group(5, None).unwrap().append(&[MARKER, &large]).unwrap().1.wait().unwrap();
    drop(log);

    let log = open_groups(encrypted(&[1]).segment_size(16 << 10), dir.path());
    let refused = log.reencrypt().unwrap_err();
    assert_matches!(refused, groups::Error::NotReencrypted { group: 5, index: 1, .. });
    assert!(refused.to_string().contains("a larger `segment_size`"), "{refused}");
    drop(log);
    for (keys, current) in [(&[1][..], 1), (&[1, 2], 2)] {
        let log = open_groups(encrypted(keys).max_record_size(1000), dir.path());
        assert_converted(&log, current);
        assert_eq!(log.group(5).unwrap().entries(1..2, u64::MAX).unwrap()[0].payload, large);
    }
    assert_eq!(files_with(dir.path(), MARKER), [""; 0]);
}

#[test]
fn reencrypt_names_an_entry_that_it_cannot_decode() {
    let dir = tempfile::tempdir().unwrap();
    let log = open_groups(plain().codec(codec::xor(7)), dir.path());
    log.create_group(5, None).unwrap().append(&[MARKER]).unwrap().1.wait().unwrap();
    drop(log);
    // The open reads no record of a segment that has a footer, except for the newest State.
    let log = open_groups(plain().decode_with(codec::xor(7)), dir.path());
    let other = log.create_group(6, None).unwrap();
    (0..20).for_each(|number| assert!(other.append(&[secret(number)]).unwrap().1.wait().is_ok()));
    drop((other, log));
    let refused = open_groups(encrypted(&[1]), dir.path()).reencrypt().unwrap_err();
    assert_matches!(refused, groups::Error::NotReencrypted { group: 5, index: 0, .. });
    assert_converted(&open_groups(encrypted(&[1]).decode_with(codec::xor(7)), dir.path()), 1);
}

#[test]
fn reencrypt_converts_a_log_without_groups() {
    let dir = tempfile::tempdir().unwrap();
    let log = open_groups(plain(), dir.path());
    drop(log.create_group(1, None).unwrap().append(&[MARKER]).unwrap());
    let mut batch = log.batch();
    batch.remove_group(1).unwrap();
    log.commit(batch).unwrap();
    drop(log);
    for (keys, current) in [(&[1][..], 1), (&[1, 2], 2), (&[2], 2)] {
        let log = open_groups(encrypted(keys), dir.path());
        assert_converted(&log, current);
        assert_eq!(log.groups(), [0; 0]);
    }
    assert_eq!(files_with(dir.path(), MARKER), [""; 0]);
    assert_eq!(groups::inspect::verify(dir.path()).unwrap().verdict(), Verdict::Whole);
}

fn ids_in(file: &KeyFile) -> Vec<KeyId> {
    file.keys().unwrap().iter().map(seawall::encryption::Key::id).collect()
}

fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(unit).collect()
}

#[test]
fn a_key_file_is_read_and_extended_as_editors_save_it() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("keys");
    let file = KeyFile::new(&path);
    let first = file.create().unwrap();
    let text = std::fs::read_to_string(&path).unwrap();
    let texts = [
        text.clone(),
        format!("\u{feff}{text}"),
        format!("\u{feff}# Schlüssel ਣ\n\n{text}"),
        format!("{} # since May", text.trim_end()),
        format!("{text}\u{1a}"),
        text.replace('\n', "\r\n"),
        text.replace('\n', "\r"),
        text.replace(' ', " \t"),
        text.replace(' ', "\u{a0}"),
    ];
    for text in texts {
        for stored in [utf16(&text, u16::to_le_bytes), utf16(&text, u16::to_be_bytes), text.clone().into()] {
            std::fs::write(&path, &stored).unwrap();
            let second = file.add_key().unwrap();
            assert_eq!(ids_in(&file), [first, second], "{text:?}");
            assert!(std::fs::read(&path).unwrap().starts_with(&stored));
        }
    }
    for invalid in [String::new(), format!("our keys\n{text}"), format!("{text}our keys")] {
        std::fs::write(&path, &invalid).unwrap();
        let refused = file.add_key().unwrap_err().to_string();
        assert!(refused.contains("is not a valid key file") && !refused.contains("key new"), "{refused}");
        assert_eq!(std::fs::read_to_string(&path).unwrap(), invalid);
    }
}

/// `cli/tests/tool/encryption.rs` shows that an interrupted append leaves such a comment.
#[test]
fn a_key_file_survives_a_torn_append() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("keys");
    let file = KeyFile::new(&path);
    let first = file.create().unwrap();
    let text = std::fs::read_to_string(&path).unwrap();
    let encodings: [fn(&str) -> Vec<u8>; 3] =
        [|text| text.into(), |text| utf16(text, u16::to_le_bytes), |text| utf16(text, u16::to_be_bytes)];
    for encode in encodings {
        let line = encode("#1234567 89ab\n");
        let cut = (0..=line.len()).map(|len| line[..len].to_vec());
        let zeroed = [4, line.len()].map(|len| [&vec![0; len], &line[len..]].concat());
        for torn in cut.chain(zeroed) {
            std::fs::write(&path, [encode(&text), torn].concat()).unwrap();
            assert_eq!(ids_in(&file), [first]);
            let second = file.add_key().unwrap();
            assert_eq!(ids_in(&file), [first, second]);
        }
    }
}

#[test]
fn concurrent_additions_to_a_key_file_are_all_kept() {
    let dir = tempfile::tempdir().unwrap();
    let file = KeyFile::new(dir.path().join("keys"));
    let mut added = HashSet::from([file.create().unwrap()]);
    std::thread::scope(|scope| {
        let adding = [(); 4].map(|()| scope.spawn(|| [(); 10].map(|()| file.add_key().unwrap())));
        added.extend(adding.into_iter().flat_map(|thread| thread.join().unwrap()));
    });
    assert_eq!(added.len(), 41);
    assert_eq!(ids_in(&file).into_iter().collect::<HashSet<_>>(), added);
}

fn current_of(path: &Path) -> KeyId {
    seawall::encryption::Encryption::from_key_file(path).unwrap().current_key()
}

fn without_dates(text: &str) -> String {
    text.lines().map(|line| format!("{}\n", line.split(" #").next().unwrap())).collect()
}

#[test]
fn appending_an_old_key_file_does_not_make_a_retired_key_current() {
    let dir = tempfile::tempdir().unwrap();
    let [path, other] = ["keys", "other"].map(|name| dir.path().join(name));
    let text = |path: &Path| std::fs::read_to_string(path).unwrap();
    let file = KeyFile::new(&path);
    let retired = file.create().unwrap();
    let old = text(&path);
    let current = file.add_key().unwrap();
    let extended = text(&path);
    let replacing = KeyFile::new(&other).create().unwrap();
    let replaced = text(&other);
    let cases = [
        (format!("{extended}{old}"), current),
        (format!("{old}{extended}"), current),
        (without_dates(&format!("{extended}{old}")), current),
        (format!("{replaced}{old}"), replacing),
        (format!("{old}{replaced}"), replacing),
        (format!("{replaced}{}", without_dates(&old)), replacing),
        // Within one section, the operator chooses by the order of the lines.
        (format!("{extended}{}\n", old.lines().last().unwrap()), retired),
    ];
    for (content, expected) in cases {
        std::fs::write(&path, &content).unwrap();
        assert_eq!((current_of(&path), file.is_current_uncertain().unwrap()), (expected, false), "{content}");
        assert!(ids_in(&file).contains(&retired));
    }
    std::fs::write(&path, without_dates(&format!("{replaced}{old}"))).unwrap();
    assert_eq!((current_of(&path), file.is_current_uncertain().unwrap()), (retired, true));
    assert_eq!((file.add_key().unwrap(), false), (current_of(&path), file.is_current_uncertain().unwrap()));
}

/// Imports, removals and concatenations with earlier copies, in each encoding.
#[test]
fn a_key_file_follows_its_model() {
    let encodings: [fn(&str) -> Vec<u8>; 3] = [
        |text| text.into(),
        |text| format!("\u{feff}{}", text.replace('\n', "\r\n")).into(),
        |text| utf16(&format!("\u{feff}{text}"), u16::to_le_bytes),
    ];
    for seed in 0..24 {
        let mut rng = seawall::io::sim::Rng::new(seed);
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("keys");
        let file = KeyFile::new(&path);
        file.create_with(&key(0)).unwrap();
        let first = encodings[seed as usize % 3](&std::fs::read_to_string(&path).unwrap());
        std::fs::write(&path, &first).unwrap();
        let mut current = key(0).id();
        let mut all = ids(&[0]);
        for step in 0..12 {
            let drawn = key(rng.below(4) as u8);
            match rng.below(4) {
                0 => {
                    file.import_current(&drawn).unwrap();
                    current = drawn.id();
                    all.insert(current);
                }
                1 => {
                    file.import_retired(&drawn).unwrap();
                    all.insert(drawn.id());
                }
                2 if drawn.id() == current => drop(file.remove_key(current).unwrap_err()),
                2 => assert_eq!(file.remove_key(drawn.id()).unwrap(), all.remove(&drawn.id())),
                _ => {
                    std::fs::write(&path, [std::fs::read(&path).unwrap(), first.clone()].concat()).unwrap();
                    all.insert(key(0).id());
                }
            }
            let found = (current_of(&path), ids_in(&file).into_iter().collect());
            assert_eq!(found, (current, all.clone()), "seed {seed}, step {step}");
        }
        let stored: Vec<u8> = std::fs::read(&path).unwrap().into_iter().filter(|byte| *byte != 0).collect();
        for number in 1..4 {
            let has_digits = String::from_utf8_lossy(&stored).contains(&format!("{number:02x}").repeat(32));
            assert_eq!(has_digits, all.contains(&key(number).id()), "seed {seed}");
        }
    }
}
