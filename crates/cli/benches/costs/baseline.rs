//! The baselines: each job done with plain file calls, and with no format, index or recovery.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::hint::black_box;
use std::io::{BufReader, BufWriter, Read as _, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};

use crate::logs::{Encoding, PAYLOAD, payload, scattered};

const BUFFER: usize = 256 << 10;

/// The unit of compression.
const PIECE: usize = 16 << 10;

/// One step of a job.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    /// Reads and checksums this many bytes.
    Scan(u64),
    /// Reads this many records in order. Each is copied, checksummed and decoded.
    Read(u64),
    /// Reads this many records, with a `pread` for each.
    Seek(u64),
    /// Encodes, checksums and appends records, in this many writes with an `fdatasync` each.
    Commit { records: u64, syncs: u64 },
    /// Like `Commit`, with a write for each record and one sync at the end.
    WriteEach(u64),
    /// Checksums and writes this many bytes to a new file, and syncs it.
    Store(u64),
    /// Creates this many small files durably: write, sync, rename, and a sync of the directory.
    Files(u64),
    /// Allocates a file of this size, and reads it into the page cache.
    Prefault(u64),
    /// Writes this many zeros to a new file, and syncs after each 256 KiB.
    ZeroFill(u64),
    /// Compresses this many bytes with LZ4, as the archive does.
    Compress(u64),
    /// Decompresses this many bytes with LZ4.
    Decompress(u64),
    /// Appends a page and syncs it, again and again for this long.
    SyncFor(Duration),
    /// Inserts this many keys into a `BTreeMap`.
    Index(u64),
    /// Keeps this many payloads in a `BTreeMap` under keys on the heap, and copies each out twice.
    KeepValues(u64),
    /// Lists a directory of a few files this many times.
    List(u64),
    /// Encodes or decodes this many entries with MessagePack.
    Serialize(u64),
    /// Asks another thread this many times, and waits for each answer.
    HandOff(u64),
    /// Formats this many lines of a few numbers and a short text.
    Print(u64),
}

impl Step {
    /// Reads this many bytes of a log as records, whether they are entries or metadata.
    pub(crate) fn read_bytes(bytes: u64) -> Step {
        Step::Read(bytes / PAYLOAD as u64)
    }
}

/// The data that the steps read, prepared before anything is measured.
pub(crate) struct Baseline {
    file: File,
    len: u64,
    key: LessSafeKey,
    piece: Vec<u8>,
    compressed_piece: Vec<u8>,
}

impl Baseline {
    /// The file is as large as the largest log, so that it does not fit the CPU's caches either.
    pub(crate) fn new(records: u64) -> Baseline {
        let file = tempfile::tempfile().unwrap();
        let mut writer = BufWriter::with_capacity(BUFFER, &file);
        (0..records).for_each(|number| writer.write_all(&payload(number)).unwrap());
        drop(writer);
        file.sync_all().unwrap();
        let piece: Vec<u8> = (0..).flat_map(payload).take(PIECE).collect();
        Baseline {
            file,
            len: records * PAYLOAD as u64,
            key: LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &[7; 32]).unwrap()),
            compressed_piece: lz4_flex::block::compress(&piece),
            piece,
        }
    }

    /// New files go to `dir`.
    pub(crate) fn run(&self, step: Step, encoding: Encoding, dir: &Path) {
        match step {
            Step::Scan(bytes) => self.scan(bytes),
            Step::Read(records) => self.read(records, encoding),
            Step::Seek(records) => self.seek(records, encoding),
            Step::Commit { records, syncs } => self.write(records, syncs, true, encoding, dir),
            Step::WriteEach(records) => self.write(records, records, false, encoding, dir),
            Step::Store(bytes) => store(bytes, dir),
            Step::Files(count) => (0..count).for_each(|number| create_file(number, dir)),
            Step::Prefault(bytes) => prefault(bytes, dir),
            Step::ZeroFill(bytes) => zero_fill(bytes, dir),
            Step::Compress(bytes) => {
                (0..bytes)
                    .step_by(PIECE)
                    .for_each(|_| drop(black_box(lz4_flex::block::compress(&self.piece))));
            }
            Step::Decompress(bytes) => (0..bytes).step_by(PIECE).for_each(|_| self.decompress_piece()),
            Step::SyncFor(time) => sync_for(time, dir),
            Step::Index(keys) => {
                let mut index = BTreeMap::new();
                for key in 0..keys {
                    index.insert(scattered(key), key);
                }
                black_box(index);
            }
            Step::KeepValues(keys) => keep_values(keys),
            Step::List(times) => (0..times).for_each(|_| _ = fs::read_dir(dir).unwrap().count()),
            Step::Serialize(entries) => serialize(entries),
            Step::HandOff(times) => hand_off(times),
            Step::Print(lines) => {
                let mut out = BufWriter::new(File::create("/dev/null").unwrap());
                for line in 0..lines {
                    let text = &payload(line)[..48];
                    writeln!(out, "{:>12} {line:>8} {PAYLOAD:>6} {}", line * 216, text.escape_ascii())
                        .unwrap();
                }
            }
        }
    }

    fn scan(&self, bytes: u64) {
        let mut buffer = vec![0; BUFFER.min(bytes as usize)];
        for offset in (0..bytes).step_by(BUFFER) {
            let read = self.file.read_at(&mut buffer, offset % self.len).unwrap();
            black_box(crc32fast::hash(&buffer[..read]));
        }
    }

    fn read(&self, records: u64, encoding: Encoding) {
        let mut reader = BufReader::with_capacity(BUFFER, &self.file);
        for number in 0..records {
            if (number * PAYLOAD as u64).is_multiple_of(self.len) {
                std::io::Seek::rewind(&mut reader).unwrap();
            }
            let mut record = vec![0; PAYLOAD];
            reader.read_exact(&mut record).unwrap();
            self.check(&mut record, encoding);
            if encoding == Encoding::Compressed && number.is_multiple_of((PIECE / PAYLOAD) as u64) {
                self.decompress_piece();
            }
        }
    }

    fn seek(&self, records: u64, encoding: Encoding) {
        for number in 0..records {
            let mut record = vec![0; PAYLOAD];
            self.file.read_at(&mut record, scattered(number) % self.len).unwrap();
            self.check(&mut record, encoding);
            if encoding == Encoding::Compressed {
                self.decompress_piece();
            }
        }
    }

    fn write(&self, records: u64, writes: u64, syncs_each: bool, encoding: Encoding, dir: &Path) {
        let mut file = File::create(dir.join("appended")).unwrap();
        let mut buffer = Vec::new();
        for write in 0..writes {
            buffer.clear();
            for number in write * records / writes..(write + 1) * records / writes {
                let start = buffer.len();
                buffer.extend_from_slice(&payload(number));
                self.check(&mut buffer[start..], encoding);
            }
            if encoding == Encoding::Compressed {
                buffer = buffer.chunks(PIECE).map(lz4_flex::block::compress).collect::<Vec<_>>().concat();
            }
            file.write_all(&buffer).unwrap();
            if syncs_each || write + 1 == writes {
                file.sync_data().unwrap();
            }
        }
    }

    /// Encryption stands for decryption too, which costs the same.
    fn check(&self, record: &mut [u8], encoding: Encoding) {
        if encoding == Encoding::Encrypted {
            let nonce = Nonce::assume_unique_for_key([0; 12]);
            black_box(self.key.seal_in_place_separate_tag(nonce, Aad::empty(), record).unwrap().as_ref());
        }
        black_box(crc32fast::hash(record));
    }

    fn decompress_piece(&self) {
        black_box(lz4_flex::block::decompress(&self.compressed_piece, self.piece.len()).unwrap());
    }
}

fn store(bytes: u64, dir: &Path) {
    let mut file = File::create(dir.join("stored")).unwrap();
    let buffer = vec![7; BUFFER.min(bytes as usize)];
    for _ in (0..bytes).step_by(BUFFER) {
        black_box(crc32fast::hash(&buffer));
        file.write_all(&buffer).unwrap();
    }
    file.sync_data().unwrap();
}

/// The pages are preallocated, as the log's are.
fn sync_for(time: Duration, dir: &Path) {
    let mut file = File::create(dir.join("synced")).unwrap();
    fs2::FileExt::allocate(&file, 64 << 20).unwrap();
    let start = Instant::now();
    while start.elapsed() < time {
        file.write_all(&[7; 4096]).unwrap();
        file.sync_data().unwrap();
    }
}

/// Encoding costs about as much as decoding, so half of the entries get both.
fn serialize(entries: u64) {
    for number in 0..entries / 2 {
        let entry = ((1, 1, number), String::from_utf8(payload(number).to_vec()).unwrap());
        let bytes = rmp_serde::to_vec(&entry).unwrap();
        black_box(rmp_serde::from_slice::<((u64, u64, u64), String)>(&bytes).unwrap());
    }
}

fn hand_off(times: u64) {
    let (ask, questions) = mpsc::channel();
    let (answer, answers) = mpsc::channel();
    std::thread::spawn(move || questions.iter().for_each(|()| answer.send(()).unwrap()));
    for _ in 0..times {
        ask.send(()).unwrap();
        answers.recv().unwrap();
    }
}

fn keep_values(keys: u64) {
    let key = |number: u64| scattered(number).to_string();
    let mut values = BTreeMap::new();
    (0..keys).for_each(|number| drop(values.insert(key(number), payload(number).to_vec())));
    (0..keys).for_each(|number| drop(black_box(values[&key(number)].clone())));
    black_box(values.clone());
}

fn prefault(bytes: u64, dir: &Path) {
    let file = File::options().read(true).append(true).create(true).open(dir.join("allocated")).unwrap();
    fs2::FileExt::allocate(&file, bytes).unwrap();
    let mut buffer = vec![0; BUFFER];
    (0..bytes).step_by(BUFFER).for_each(|offset| _ = file.read_at(&mut buffer, offset).unwrap());
}

fn zero_fill(bytes: u64, dir: &Path) {
    let mut file = File::create(dir.join("zeros")).unwrap();
    let zeros = vec![0; BUFFER];
    for _ in (0..bytes).step_by(BUFFER) {
        file.write_all(&zeros).unwrap();
        file.sync_data().unwrap();
    }
}

fn create_file(number: u64, dir: &Path) {
    let temporary = dir.join("temporary");
    let mut file = File::create(&temporary).unwrap();
    file.write_all(&payload(number)).unwrap();
    file.sync_all().unwrap();
    fs::rename(&temporary, dir.join(number.to_string())).unwrap();
    File::open(dir).unwrap().sync_all().unwrap();
}
