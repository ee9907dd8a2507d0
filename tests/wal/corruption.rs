//! W4, W7, W9: corruption of data known to be durable is refused and located, without changing any
//! file. A torn tail is truncated and reported. No input makes the log panic or return wrong data.

use std::assert_matches;

use seawall::error::{CorruptionReason, WitnessSource};
use seawall::format::superblock::Superblock;
use seawall::format::{PAGE, segment};
use seawall::inspect::verify_on;
use seawall::io::Disk;
use seawall::io::sim::{Rng, SimDisk};
use seawall::{Batch, Error, Label, Lsn, Options, SegmentId};
use seawall_test_support::common::open;
use seawall_test_support::damage::{Files, Outcome, Records, disk_of, examine, files_of, segments};

fn options() -> Options {
    seawall_test_support::common::options().segment_size(16 << 10).block_align(512)
}

/// Builds a log of a few segments. Unless it is `closed`, nothing confirms that its newest block
/// was durable.
fn build(seed: u64, closed: bool) -> (Files, Records) {
    let disk = SimDisk::new();
    let wal = open(&options(), &disk).unwrap();
    let mut rng = Rng::new(seed);
    let mut records = Vec::new();
    for n in 0..14u64 {
        let mut batch = Batch::new();
        let mut pushed = Vec::new();
        for m in 0..2u64 {
            let len = usize::try_from(rng.below(900)).unwrap();
            // All-zero payloads must not be mistaken for unwritten space.
            let payload = vec![if m == 0 { 0 } else { u8::try_from(n).unwrap() }; len];
            let label = Label { kind: 1, stream: 40 + m, sequence: n, extra: 0 };
            pushed.push((batch.push_labelled(label, &[&payload]), payload));
        }
        let first = wal.commit(&batch).unwrap();
        records.extend(pushed.into_iter().map(|(o, p)| (o.from_first(first.first), p)));
    }
    if closed {
        wal.close().unwrap();
    }
    (files_of(&disk), records)
}

#[test]
fn w4_one_bad_superblock_slot_is_tolerated() {
    let (files, records) = build(5, true);
    let page = vec![0x55; PAGE];
    for at in [0, PAGE] {
        let mut damaged = files.clone();
        damaged.get_mut("superblock").unwrap()[at..at + PAGE].copy_from_slice(&page);
        assert_eq!(
            examine(&options(), &disk_of(&damaged), &records).unwrap(),
            Outcome::Whole,
            "slot at {at}"
        );
    }
    let mut both = files.clone();
    both.get_mut("superblock").unwrap().fill(0x55);
    assert_eq!(examine(&options(), &disk_of(&both), &records).unwrap(), Outcome::Refused);
    let mut gone = files.clone();
    gone.remove("superblock");
    assert_eq!(examine(&options(), &disk_of(&gone), &records).unwrap(), Outcome::Refused);
}

/// W3: a segment of another log is reported as foreign rather than corrupt.
#[test]
fn w3_foreign_segment_is_identified() {
    let (files, _) = build(6, true);
    let (others, _) = build(6, true); // the same content, another log
    for name in segments(&files) {
        let mut foreign = files.clone();
        foreign.insert(name.clone(), others[&name].clone());
        let e = open(&options(), &disk_of(&foreign)).unwrap_err();
        assert_matches!(e, Error::Foreign { .. });
    }
}

#[test]
fn error_locates_corruption() {
    let (files, records) = build(7, false);
    let name = segments(&files).into_iter().nth_back(1).unwrap();
    // Corrupt the newest segment's first block. The later blocks prove that it was durable.
    let mut damaged = files.clone();
    let bytes = damaged.get_mut(&name).unwrap();
    let at = 8192 + 40 + 40 + 3;
    bytes[at] ^= 0x10;
    let e = open(&options(), &disk_of(&damaged)).unwrap_err();
    let Error::Corruption(c) = &e else { panic!("{e}") };
    assert!(c.file.ends_with(&name));
    assert!(c.offset > 8192 && c.offset <= at as u64, "{c}");
    assert!(matches!(c.reason, CorruptionReason::Payload | CorruptionReason::RecordHeader), "{c}");
    assert!(matches!(c.witness.unwrap().source, WitnessSource::Block(_)), "{c}");
    assert!(c.hit.iter().any(|h| h.stream == 40 || h.stream == 41), "{c}");
    assert!(c.lsns.start < c.lsns.end && c.lsns.end <= records.last().unwrap().0.plus(4096));
    let text = e.to_string();
    for word in ["offset", "LSN", "durable", "stream", "restore"] {
        assert!(text.contains(word), "{text}");
    }
}

#[test]
fn w7_arbitrary_bytes_never_yield_wrong_data() {
    let (files, records) = build(8, true);
    let mut rng = Rng::new(1);
    for _ in 0..300 {
        let mut d = files.clone();
        let names: Vec<String> = d.keys().cloned().collect();
        let name = &names[usize::try_from(rng.below(names.len() as u64)).unwrap()];
        let bytes = d.get_mut(name).unwrap();
        match rng.below(3) {
            0 => *bytes = (0..rng.below(20_000)).map(|_| rng.draw().to_le_bytes()[0]).collect(),
            1 => {
                let cut = usize::try_from(rng.below(bytes.len() as u64)).unwrap();
                bytes.drain(..cut);
            }
            _ => {
                for _ in 0..50 {
                    let at = usize::try_from(rng.below(bytes.len() as u64)).unwrap();
                    bytes[at] = rng.draw().to_le_bytes()[0];
                }
            }
        }
        let outcome = examine(&options(), &disk_of(&d), &records).unwrap_or_else(|e| panic!("{name}: {e}"));
        assert_ne!(outcome, Outcome::Cut, "{name}");
    }
}

/// The superblock's oldest segment does not exist yet. The next segment must not get a lower id, or
/// the next open would delete it as obsolete.
#[test]
fn w1_empty_log_numbers_segments_from_oldest() {
    let disk = SimDisk::new();
    drop(open(&options(), &disk).unwrap());
    let mut files = files_of(&disk);
    files.retain(|name, _| name == "superblock");
    let bytes = files.get_mut("superblock").unwrap();
    let mut sb = Superblock::decode(bytes.first_chunk::<PAGE>().unwrap()).unwrap();
    sb.oldest = SegmentId::new(1 << 40);
    *bytes = [sb.encode(), sb.encode()].concat();
    let mut full = files.clone();
    let disk = disk_of(&files);
    let lsn = open(&options(), &disk).unwrap().append(b"acknowledged").unwrap();
    assert_eq!(open(&options(), &disk).unwrap().read(lsn).unwrap().payload(), b"acknowledged");

    // Near the last segment id, the log opens but refuses appends.
    sb.oldest = SegmentId::new(u64::MAX - 100);
    full.insert("superblock".into(), [sb.encode(), sb.encode()].concat());
    let wal = open(&options(), &disk_of(&full)).unwrap();
    let e = wal.append(b"refused").unwrap_err();
    assert_matches!(e, Error::Exhausted { .. });
    // With no ids left, the open fails before it changes any file.
    sb.oldest = SegmentId::new(u64::MAX - 1);
    full.insert("superblock".into(), [sb.encode(), sb.encode()].concat());
    let disk = disk_of(&full);
    let e = open(&options(), &disk).unwrap_err();
    assert_matches!(e, Error::Exhausted { .. });
    assert_eq!(files_of(&disk), full);
}

/// Returns a killed log of three full segments, its superblock from the time of the first segment,
/// and the segments' file names.
fn three_segments() -> (Files, Vec<u8>, impl Fn(usize) -> String) {
    let disk = SimDisk::new();
    let wal = open(&options(), &disk).unwrap();
    wal.append(b"first").unwrap();
    let superblock = disk.contents("superblock").unwrap();
    while wal.segments().len() < 3 || wal.next_lsn() < wal.segments()[2].first_lsn.plus(2048) {
        wal.append(vec![7; 300]).unwrap();
    }
    let segments = wal.segments();
    (files_of(&disk), superblock, move |n| segment::file_name(segments[n].id, segments[n].first_lsn))
}

/// The newest segment's header page and first block are corrupt, its predecessor has no footer, and
/// the superblock is stale. Only the later blocks show that the segment held durable data.
#[test]
fn w4_later_blocks_expose_lost_header() {
    let (mut files, superblock, name) = three_segments();
    let before = name(1);
    let newest = name(2);
    // Remove the predecessor's footer, which would be evidence too.
    files.get_mut(&before).unwrap().truncate(16 << 10);
    files.insert("superblock".into(), superblock);
    files.get_mut(&newest).unwrap()[4096..8192 + 512].fill(0);
    let disk = disk_of(&files);
    let e = open(&options(), &disk).unwrap_err();
    let Error::Corruption(c) = &e else { panic!("{e}") };
    assert_eq!(c.reason, CorruptionReason::SegmentHeader, "{c}");
    assert!(c.file.ends_with(&newest), "{c}");
    assert_eq!(files_of(&disk), files);
}

/// The newest remaining segment's last block is corrupt, its successor is missing, and the
/// superblock is stale. Only the footer shows that the block was durable.
#[test]
fn w4_footer_proves_blocks_durable() {
    let (mut files, superblock, name) = three_segments();
    files.remove(&name(2));
    files.insert("superblock".into(), superblock);
    let disk = disk_of(&files);
    let second = name(1);
    // Corrupt the last data sector, just before the footer at 16 KiB.
    files.get_mut(&second).unwrap()[(16 << 10) - 512..16 << 10].fill(0x55);
    let damaged = disk_of(&files);
    let e = open(&options(), &disk).unwrap_err();
    assert_matches!(&e, Error::Corruption(c) if c.reason == CorruptionReason::MissingSegment);
    let e = open(&options(), &damaged).unwrap_err();
    let Error::Corruption(c) = &e else { panic!("{e}") };
    assert_eq!(c.witness.unwrap().source, WitnessSource::Footer, "{c}");
    assert!(c.file.ends_with(&second), "{c}");
    assert_eq!(files_of(&damaged), files);
}

/// The newest segment was renamed to another id, and the superblock is stale. The file name must
/// match the header.
#[test]
fn w4_renamed_segment_is_refused() {
    let (mut files, superblock, name) = three_segments();
    let newest = files.remove(&name(2)).unwrap();
    files.get_mut(&name(1)).unwrap().truncate(16 << 10);
    files.insert("superblock".into(), superblock);
    files.insert(segment::file_name(SegmentId::new(9), Lsn::new(1 << 20)), newest);
    let disk = disk_of(&files);
    let e = open(&options(), &disk).unwrap_err();
    assert_matches!(&e, Error::Corruption(c) if c.reason == CorruptionReason::SegmentChain);
    assert_eq!(files_of(&disk), files);
}

/// An empty segment becomes the newest because its successor is unusable. Evidence that it once had
/// a block must be checked now. Otherwise the next open would refuse a log that this one accepted.
#[test]
fn w4_evidence_for_empty_segment_is_checked_first() {
    let (mut files, superblock, name) = three_segments();
    let mut sb = Superblock::decode(superblock.first_chunk::<PAGE>().unwrap()).unwrap();
    // Remove the preallocated segment, which has the successor's id.
    files.retain(|file, _| (0..3).any(|n| *file == name(n)));
    let empty = files.get_mut(&name(2)).unwrap();
    empty[2 * PAGE..].fill(0);
    let mut generation = segment::Generation::decode(empty.first_chunk::<PAGE>().unwrap()).unwrap();
    let page = empty[PAGE..].first_chunk::<PAGE>().unwrap();
    let mut header = segment::SegmentHeader::decode(page, sb.uuid).unwrap();
    header.durable = Lsn::ZERO;
    empty[PAGE..2 * PAGE].copy_from_slice(&header.encode(sb.uuid));
    let id = generation.id;
    let first = generation.first_lsn;

    let mut successor = empty.clone();
    generation.id = id.next();
    let digest = header.predecessor.unwrap().digest;
    header.id = generation.id;
    header.predecessor = Some(segment::Predecessor { id, end: first, digest });
    successor[..PAGE].copy_from_slice(&generation.encode());
    successor[PAGE..2 * PAGE].copy_from_slice(&header.encode(sb.uuid));
    files.insert(segment::file_name(generation.id, first), successor);
    let mut files_with = |newest, footer: bool| {
        sb.newest = newest;
        sb.ready = None;
        files.insert("superblock".into(), [sb.encode(), sb.encode()].concat());
        let mut files = files.clone();
        if !footer {
            files.get_mut(&name(1)).unwrap().truncate(16 << 10);
        }
        files
    };

    for (newest, footer, source) in
        [(None, true, WitnessSource::Footer), (Some(id), false, WitnessSource::Superblock)]
    {
        let files = files_with(newest, footer);
        let disk = disk_of(&files);
        let e = open(&options(), &disk).unwrap_err();
        let Error::Corruption(c) = &e else { panic!("{e}") };
        assert_eq!(c.witness.map(|w| w.source), Some(source), "{c}");
        assert_eq!(c.reason, CorruptionReason::SegmentChain, "{c}");
        assert_eq!(files_of(&disk), files);
    }
    // Control: without such evidence the log opens, and no later close, release or backup creates
    // any.
    let files = files_with(None, false);
    let disk = disk_of(&files);
    let wal = open(&options(), &disk).unwrap();
    let end = wal.next_lsn();
    assert_eq!(open(&options(), &disk.kill()).unwrap().next_lsn(), end);
    let copy = SimDisk::new();
    wal.capture().unwrap().copy_to(std::sync::Arc::new(copy.clone())).unwrap().finish().unwrap();
    assert_eq!(open(&options(), &copy).unwrap().next_lsn(), end);
    wal.close().unwrap();
    let wal = open(&options(), &disk).unwrap();
    assert_eq!(wal.next_lsn(), end);
    wal.release(end).unwrap();
    assert_eq!(wal.segments().len(), 1);
    assert_eq!(open(&options(), &disk.kill()).unwrap().next_lsn(), end);
    let lsn = wal.append(b"continues").unwrap();
    drop(wal);
    assert_eq!(open(&options(), &disk).unwrap().read(lsn).unwrap().payload(), b"continues");
}

/// The superblock records a segment with a durable block, but the next segment has no predecessor.
/// Only the superblock shows that a segment is missing.
#[test]
fn w4_chain_skipping_recorded_segment_is_refused() {
    let opened = |newest: Option<usize>| {
        let (mut files, superblock, name) = three_segments();
        let mut sb = Superblock::decode(superblock.first_chunk::<PAGE>().unwrap()).unwrap();
        let id = |n| segment::parse_file_name(&name(n)).unwrap().0;
        sb.newest = newest.map(id);
        sb.oldest = id(1);
        sb.durable = Lsn::ZERO;
        sb.ready = None;
        files.insert("superblock".into(), [sb.encode(), sb.encode()].concat());
        files.remove(&name(0));
        files.remove(&name(1));
        let bytes = files.get_mut(&name(2)).unwrap();
        bytes[8192..].fill(0x55);
        let page = bytes[PAGE..].first_chunk::<PAGE>().unwrap();
        let mut header = segment::SegmentHeader::decode(page, sb.uuid).unwrap();
        header.durable = Lsn::ZERO;
        header.predecessor = None;
        bytes[PAGE..2 * PAGE].copy_from_slice(&header.encode(sb.uuid));
        open(&options(), &disk_of(&files)).map(|_| ())
    };
    let refused = opened(Some(1)).unwrap_err();
    assert_matches!(&refused, Error::Corruption(c) if c.reason == CorruptionReason::MissingSegment);
    // Control: without that evidence the log opens.
    opened(None).unwrap();
}

/// All segments but the newest were released, and the newest is unusable and unconfirmed. The
/// truncation is reported, and LSNs continue from that segment instead of from zero.
#[test]
fn w3_emptied_log_does_not_restart_at_zero() {
    let (mut files, superblock, name) = three_segments();
    let mut sb = Superblock::decode(superblock.first_chunk::<PAGE>().unwrap()).unwrap();
    let (id, first) = segment::parse_file_name(&name(2)).unwrap();
    sb.oldest = id;
    sb.newest = None;
    sb.durable = Lsn::ZERO;
    files.insert("superblock".into(), [sb.encode(), sb.encode()].concat());
    files.remove(&name(0));
    files.remove(&name(1));
    let bytes = files.get_mut(&name(2)).unwrap();
    bytes[8192..].fill(0x55);
    // Rewrite the header as that of a log's first segment.
    let page = bytes[PAGE..].first_chunk::<PAGE>().unwrap();
    let mut header = segment::SegmentHeader::decode(page, sb.uuid).unwrap();
    header.durable = Lsn::ZERO;
    header.predecessor = None;
    bytes[PAGE..2 * PAGE].copy_from_slice(&header.encode(sb.uuid));
    let disk = disk_of(&files);
    let wal = open(&options(), &disk).unwrap();
    assert_eq!((wal.recovery().cut.len(), wal.next_lsn()), (1, first));
    // Kill the log before it writes. The discarded file is deleted in the background, so it may
    // already be gone.
    let disk = disk.kill();
    if wal.segments().is_empty() {
        disk.take(&name(2)).unwrap();
    }
    let lsn = open(&options(), &disk).unwrap().append(b"continues").unwrap();
    assert!(lsn > first);
    assert_eq!(open(&options(), &disk).unwrap().read(lsn).unwrap().payload(), b"continues");
}

/// `verify` scans for intact blocks after corruption only once, however many blocks are corrupt.
#[test]
fn w4_verify_cost_is_independent_of_corruption() {
    let disk = SimDisk::new();
    let wal = open(&options().segment_size(1 << 20).first_segment_size(1 << 20), &disk).unwrap();
    let records: Vec<Lsn> = (0..400).map(|_| wal.append(vec![7; 2000]).unwrap()).collect();
    wal.close().unwrap();
    let files = files_of(&disk);
    let name = segments(&files).remove(0);
    let read_with = |damaged: usize| {
        let mut files = files.clone();
        for record in records.iter().step_by(2).take(damaged) {
            // Corrupt the header of the record's block.
            files.get_mut(&name).unwrap()[2 * PAGE + usize::try_from(record.get()).unwrap() - 10] ^= 1;
        }
        let disk = disk_of(&files);
        let report = verify_on(&(std::sync::Arc::new(disk.clone()) as std::sync::Arc<dyn Disk>)).unwrap();
        assert_eq!(report.problems.len(), damaged, "{report}");
        let bytes_of =
            |call: &String| call.split_once(" read ")?.1.split_once(" bytes")?.0.parse::<u64>().ok();
        disk.trace().iter().filter_map(bytes_of).sum::<u64>()
    };
    let little = read_with(1);
    let much = read_with(200);
    assert!(much < 2 * little, "{much} bytes were read, and {little} for one damaged block");
}

/// The files of a killed log whose last block has these payloads, and that block's bytes in its
/// file.
fn killed_after(options: &Options, payloads: &[&[u8]]) -> (Files, String, std::ops::Range<usize>) {
    let disk = SimDisk::new();
    let wal = open(options, &disk).unwrap();
    wal.append(b"earlier").unwrap();
    let before = files_of(&disk);
    let mut batch = Batch::new();
    for (sequence, payload) in (0..).zip(payloads) {
        batch.push_labelled(Label { kind: 1, stream: 7, sequence, extra: 0 }, &[payload]);
    }
    wal.commit(&batch).unwrap();
    let files = files_of(&disk);
    let (name, bytes) = files.iter().find(|(name, bytes)| before[*name] != **bytes).unwrap();
    let differs = |at: &usize| bytes[*at] != before[name][*at];
    let start = (0..bytes.len()).find(differs).unwrap() / 512 * 512;
    let end = (0..bytes.len()).rfind(differs).unwrap() + 1;
    (files.clone(), name.clone(), start..end)
}

fn reports_flipped_bit(options: &Options, files: &Files) -> Option<bool> {
    open(options, &disk_of(files)).unwrap().recovery().cut.first().map(|cut| cut.has_flipped_bit)
}

#[test]
fn a_flipped_bit_in_the_last_block_is_told_from_a_torn_write() {
    let text = b"some text that can be compressed. ".repeat(200);
    let plain = options().compression(seawall::Compression::Never);
    let compressed = options().compression(seawall::Compression::Always);
    for (options, len) in [(plain, 601), (compressed, 6000)] {
        let (files, name, block) = killed_after(&options, &[&text[..len], &[0; 3], b"last"]);
        assert!(block.len() < 2000, "{block:?}");
        let mut cuts = 0;
        for at in block.clone() {
            let mut flipped = files.clone();
            flipped.get_mut(&name).unwrap()[at] ^= 1 << (at % 8);
            let reported = reports_flipped_bit(&options, &flipped);
            assert_ne!(reported, Some(false), "byte {at} of {block:?}");
            cuts += usize::from(reported.is_some());
        }
        assert!(cuts > block.len() * 3 / 4, "{cuts} of {block:?}");
        for sector in block.step_by(512) {
            let mut torn = files.clone();
            torn.get_mut(&name).unwrap()[sector..sector + 512].fill(0);
            assert_ne!(reports_flipped_bit(&options, &torn), Some(true), "sector {sector}");
        }
    }
}

#[test]
fn an_unwritten_sector_that_lacks_one_bit_is_torn() {
    let options = options().compression(seawall::Compression::Never);
    let payload = [&[0; 1000][..], &[4]].concat();
    let (mut files, name, block) = killed_after(&options, &[&payload]);
    files.get_mut(&name).unwrap()[block.end - 1] = 0;
    assert_eq!(reports_flipped_bit(&options, &files), Some(false));
}
