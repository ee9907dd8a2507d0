//! The format is pinned: old bytes can be read, and the same input writes the same bytes.
//!
//! The files in `tests/golden/` were written once and are never regenerated. This module covers
//! `v1`, `v2`, `v1-encoded` (some payloads encoded by codecs) and `v2-dated`. It builds them with
//! the format encoders, so that the UUID and the salts are fixed. `golden_logs.rs` covers whole
//! logs written through the public API.

use std::collections::BTreeMap;
use std::num::NonZeroU16;
use std::time::{Duration, UNIX_EPOCH};

use seawall::format::block::{BLOCK_HEADER, BlockHeader, BlockKind};
use seawall::format::footer::Footer;
use seawall::format::record::{RecordHeader, encode_dated, encode_unmasked, remask};
use seawall::format::segment::{Generation, Predecessor, SegmentHeader, file_name, parse_file_name};
use seawall::format::superblock::{FILE_NAME, Superblock};
use seawall::format::{DATA_START, PAGE, crc32};
use seawall::{Error, Label, LogUuid, Lsn, Options, SegmentId, verify};
use seawall_test_support::golden::{self as golden, copy_of, golden_file};

fn uuid() -> LogUuid {
    LogUuid::from_bytes(*b"seawall-golden-1")
}

struct GoldenBlock {
    kind: BlockKind,
    records: Vec<GoldenRecord>,
}

struct GoldenRecord {
    label: Option<Label>,
    codec: u16,
    /// The stored, possibly encoded, bytes.
    payload: Vec<u8>,
    /// For a relocated record, the time of the original write.
    date: Option<u32>,
}

/// When the first block was written, in seconds since 1970.
const WRITTEN: u32 = 1_700_000_000;

fn data(records: Vec<(Option<Label>, Vec<u8>)>) -> GoldenBlock {
    let plain = |(label, payload)| GoldenRecord { label, codec: 0, payload, date: None };
    GoldenBlock { kind: BlockKind::Data, records: records.into_iter().map(plain).collect() }
}

/// The content of the golden log: two segments, the first one sealed.
fn content() -> [Vec<GoldenBlock>; 2] {
    let label = |sequence| Some(Label { kind: 7, stream: 0x0102_0304_0506_0708, sequence, extra: u64::MAX });
    [
        vec![
            data(vec![(None, b"hello".to_vec()), (None, Vec::new())]),
            data(vec![(label(1), vec![0; 700]), (label(2), b"labelled".to_vec())]),
        ],
        vec![
            data(vec![(None, (0..=255).collect())]),
            GoldenBlock { kind: BlockKind::Marker, records: Vec::new() },
        ],
    ]
}

/// An LZ4 block of sixteen bytes: one literal, a match of 250 bytes one byte back, and five
/// literals.
const LZ4_OF_256: &[u8] = b"\0\x01\0\0\x1fz\x01\0\xe7\x50zzzzz";

/// The content of the golden log with codecs: a record stored unchanged, one encoded by LZ4, one by
/// codec 300 of `seawall_test_support::codec`.
fn encoded_content() -> [Vec<GoldenBlock>; 1] {
    let label = Some(Label { kind: 7, stream: 1, sequence: 2, extra: 3 });
    let hidden: Vec<u8> = b"hidden".iter().map(|b| b ^ 0x5a).collect();
    let records = vec![
        GoldenRecord { date: None, label: None, codec: 0, payload: b"as given".to_vec() },
        GoldenRecord { date: None, label: None, codec: 1, payload: LZ4_OF_256.to_vec() },
        GoldenRecord { date: None, label, codec: 300, payload: [&b"xor!\x5a"[..], &hidden].concat() },
    ];
    let marker = GoldenBlock { kind: BlockKind::Marker, records: Vec::new() };
    [vec![GoldenBlock { kind: BlockKind::Data, records }, marker]]
}

/// A block with a plain record and a relocated one, followed by a second block.
fn dated_content() -> [Vec<GoldenBlock>; 1] {
    let label = Label { kind: 0xa0, stream: 5, sequence: 7, extra: 1 };
    let mut first = data(vec![(None, b"first".to_vec()), (Some(label), b"repeated".to_vec())]);
    first.records[1].date = Some(WRITTEN - 70);
    [vec![first, data(vec![(None, b"later".to_vec())])]]
}

/// Each golden log: its name, and its files.
fn logs() -> [(&'static str, BTreeMap<String, Vec<u8>>); 4] {
    [
        ("v1", write(1, content())),
        ("v1-encoded", write(1, encoded_content())),
        ("v2", write(2, content())),
        ("v2-dated", write(2, dated_content())),
    ]
}

/// A golden log's files, written by this crate's encoders alone.
fn write<const N: usize>(version: u32, content: [Vec<GoldenBlock>; N]) -> BTreeMap<String, Vec<u8>> {
    let align = 512u32;
    let mut files = BTreeMap::new();
    let mut first = Lsn::ZERO;
    let mut predecessor = None::<Predecessor>;
    let mut digest = 0;
    for (n, blocks) in content.into_iter().enumerate() {
        let id = SegmentId::new(n as u64 + 1);
        let salt = 0x5a17 + n as u64;
        // Version 1 has no times.
        let time = |block: usize| if version == 1 { 0 } else { WRITTEN + 100 * n as u32 + block as u32 };
        let generation = Generation {
            version,
            uuid: uuid(),
            id,
            salt,
            first_lsn: first,
            capacity: 8192,
            block_align: align,
            recycled: false,
            before: predecessor.map(|p| p.id),
            shrunk: None,
        };
        let identity = generation.identity();
        let header = SegmentHeader { id, first_lsn: first, salt, predecessor, durable: first };
        let mut bytes = generation.encode().to_vec();
        bytes.extend_from_slice(&header.encode(uuid()));
        let mut lsn = first;
        let mut records = 0u64;
        for (at, block) in blocks.iter().enumerate() {
            let mut body = Vec::new();
            for GoldenRecord { label, codec, payload, date } in &block.records {
                let len = u32::try_from(payload.len()).unwrap();
                let codec = NonZeroU16::new(*codec);
                match date {
                    Some(date) => {
                        let parts = [&payload[..], &date.to_le_bytes()];
                        encode_dated(&mut body, label.unwrap(), codec, &parts, len + 4);
                    }
                    None => encode_unmasked(&mut body, *label, codec, &[payload], len),
                }
            }
            let count = remask(&mut body, lsn.plus(BLOCK_HEADER as u64), |l| identity.mask(l));
            let header = BlockHeader {
                kind: block.kind,
                lsn,
                durable: lsn,
                body_len: u32::try_from(body.len()).unwrap(),
                records: count,
                previous: digest,
                time: time(at),
            };
            let encoded = header.encode(&identity);
            digest = BlockHeader::digest(&encoded);
            bytes.extend_from_slice(&encoded);
            bytes.extend_from_slice(&body);
            lsn = lsn.plus(header.padded_len(align));
            bytes.resize(usize::try_from(DATA_START + lsn.distance_from(first).unwrap()).unwrap(), 0);
            records += u64::from(count);
        }
        if n + 1 < N {
            let footer = Footer {
                id,
                end: lsn,
                digest,
                head_crc: crc32(b"head"),
                head_len: 4,
                body_crc: crc32(b"body!"),
                body_len: 5,
                records,
                blocks: blocks.len() as u64,
                times: (time(0), time(blocks.len() - 1)),
            };
            bytes.extend_from_slice(&footer.encode(&identity));
            bytes.extend_from_slice(b"head\0\0\0\0body!");
        } else {
            bytes.resize(usize::try_from(DATA_START).unwrap() + 8192, 0);
        }
        files.insert(file_name(id, first), bytes);
        predecessor = Some(Predecessor { id, end: lsn, digest });
        first = generation.first_lsn.plus(8192);
    }
    let superblock = Superblock {
        version,
        uuid: uuid(),
        sequence: 9,
        oldest: SegmentId::new(1),
        newest: Some(SegmentId::new(N as u64)),
        durable: predecessor.unwrap().end,
        owner: Some(42),
        ready: Some((SegmentId::new(N as u64), Lsn::new(8192 * (N as u64 - 1)))),
        other: None,
        checkpoint: None,
        codec: if version == 1 { None } else { NonZeroU16::new(300) },
    };
    files.insert(FILE_NAME.into(), [superblock.encode(), superblock.encode()].concat());
    files
}

#[test]
fn encoding_is_stable() {
    for (log, files) in logs() {
        for (name, bytes) in files {
            let path = golden_file(log).join(&name);
            let pinned = std::fs::read(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
            assert_eq!(pinned.len(), bytes.len(), "{name}");
            let differs = pinned.iter().zip(&bytes).position(|(a, b)| a != b);
            assert_eq!(differs, None, "{} differs at this byte", path.display());
        }
    }
}

#[test]
fn reads_v1() {
    let dir = copy_of("v1");
    let report = verify(dir.path()).unwrap();
    assert!(report.is_ok(), "{report}");
    assert_eq!((report.uuid, report.owner), (Some(uuid()), Some(42)));
    let wal = Options::new().open(dir.path()).unwrap();
    assert!(wal.recovery().clean, "{}", wal.recovery());
    let summary = wal.summary(SegmentId::new(1)).unwrap().unwrap();
    assert_eq!((&summary.head[..], &summary.body[..]), (&b"head"[..], &b"body!"[..]));
    let read: Vec<_> = wal.iter().map(|r| r.unwrap()).map(|r| (r.label(), r.payload().to_vec())).collect();
    let written: Vec<_> =
        content().into_iter().flatten().flat_map(|b| b.records).map(|r| (r.label, r.payload)).collect();
    assert_eq!(read, written);
}

#[test]
fn reads_timestamps() {
    let dir = copy_of("v2-dated");
    assert!(verify(dir.path()).unwrap().is_ok());
    let wal = Options::new().decode_with(seawall_test_support::codec::xor(1)).open(dir.path()).unwrap();
    let records: Vec<_> = wal.iter().map(|record| record.unwrap()).collect();
    let at = |seconds: u32| UNIX_EPOCH + Duration::from_secs(seconds.into());
    let times: Vec<_> = records.iter().map(|record| wal.time_of(record.lsn()).unwrap().unwrap()).collect();
    assert_eq!(times, [at(WRITTEN), at(WRITTEN - 70), at(WRITTEN + 1)]);
    assert_eq!(records[1].payload(), b"repeated");
    assert_eq!(wal.find_time(at(WRITTEN + 1)).unwrap(), Some(records[2].lsn()));
}

#[test]
fn reads_v1_encoded() {
    let dir = copy_of("v1-encoded");
    assert!(verify(dir.path()).unwrap().is_ok());
    let mut options = Options::new();
    for codec in seawall_test_support::codec::all() {
        options = options.decode_with(codec);
    }
    let wal = options.open(dir.path()).unwrap();
    let heads: Vec<_> = wal.segment_reader(SegmentId::new(1)).unwrap().heads().map(|h| h.unwrap()).collect();
    assert_eq!(heads.iter().map(|h| h.codec.map_or(0, NonZeroU16::get)).collect::<Vec<_>>(), [0, 1, 300]);
    assert_eq!(wal.read(heads[0].lsn).unwrap().payload(), b"as given");
    match wal.read(heads[1].lsn) {
        Ok(record) => assert_eq!(record.payload(), [b'z'; 256]),
        Err(e) => assert!(cfg!(not(feature = "lz4")) && matches!(e, Error::UnknownCodec { .. }), "{e}"),
    }
    let hidden = wal.read(heads[2].lsn).unwrap();
    assert_eq!((hidden.payload(), hidden.label().unwrap().sequence), (&b"hidden"[..], 2));
}

/// Compares with `docs/internals/format.md`, byte by byte.
#[test]
fn field_offsets_match_format_doc() {
    let files = write(1, content());
    let first = &files[&file_name(SegmentId::new(1), Lsn::ZERO)];
    let u32_at = |at: usize| u32::from_le_bytes(first[at..at + 4].try_into().unwrap());
    let u64_at = |at: usize| u64::from_le_bytes(first[at..at + 8].try_into().unwrap());
    assert_eq!(&first[4..8], b"SWLF");
    assert_eq!((u32_at(8), u32_at(12)), (1, 512));
    assert_eq!(&first[16..32], b"seawall-golden-1");
    assert_eq!((u64_at(32), u64_at(40), u64_at(48), u64_at(56)), (1, 0x5a17, 0, 8192));
    assert_eq!(u32_at(0), crc32(&first[4..80]));
    assert_eq!(&first[PAGE + 4..PAGE + 8], b"SWSH");
    assert_eq!((u64_at(PAGE + 8), u64_at(PAGE + 24)), (1, 0x5a17));
    // The first block: header, a plain record "hello", an empty one.
    let block = 8192;
    assert_eq!(&first[block + 4..block + 7], b"SB\x01");
    assert_eq!((u64_at(block + 8), u64_at(block + 16)), (0, 0));
    assert_eq!((u32_at(block + 24), u32_at(block + 28), u32_at(block + 32)), (40, 2, 0));
    let record = block + 40;
    assert_eq!((u32_at(record + 4), u32_at(record + 8)), (5, crc32(b"hello")));
    assert_eq!(&first[record + 12..record + 24], b"\x01\0\0\0hello\0\0\0");
    let identity = seawall::format::Identity::new(uuid(), 0x5a17);
    let header = RecordHeader::decode(&first[record..], &identity, Lsn::new(40)).unwrap();
    assert_eq!(u32_at(record), crc32(&first[record + 4..record + 16]) ^ identity.mask(Lsn::new(40)));
    assert_eq!(header.payload_len, 5);
    // The second block starts at the next multiple of 512 and stores the first block's checksum.
    assert_eq!(u32_at(block + 512 + 32), u32_at(block));
    assert_eq!(
        parse_file_name("00000000000000000002-0000000000002000.seg"),
        Some((SegmentId::new(2), Lsn::new(8192)))
    );
}

/// Run manually, once for each new format version: `cargo test --test wal golden_ -- --ignored`.
#[test]
#[ignore = "writes the golden files of a new format version; never changes those of a released one"]
fn write_golden_files() {
    for (name, files) in logs().into_iter().filter(|(name, _)| !golden::is_there(name)) {
        golden::write(name, &files, None);
    }
}
