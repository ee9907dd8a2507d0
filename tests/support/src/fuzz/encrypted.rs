//! Fuzzes the parsers of encrypted data: envelopes, footers, snapshot files and key files.
//!
//! Whatever the bytes, a reader with the key gets the original data or an error.

use std::sync::Arc;

use seawall::encryption::Encryption;
use seawall::format::encrypted::{Envelope, FooterHead, HEADER};
use seawall::io::sim::SimDisk;
use seawall::{Codec, DecodeError, Error, LogView, Options};

use super::cursor::Cursor;
use crate::encryption::{key, with_keys};

/// Runs this fuzz target on one input.
pub fn run(input: &[u8]) {
    let mut input = Cursor::new(input);
    let kind = input.below(5);
    let has_prefix = input.below(4) > 0;
    let rest = input.take(4096);
    let prefixed = |prefix: &[u8]| [if has_prefix { prefix } else { &[] }, rest].concat();
    match kind {
        0 => envelope(&prefixed(&[1])),
        1 => footer(&prefixed(b"SWEF\x02\0\0\0")),
        2 => key_file(&prefixed(b"seawall keys 1\n")),
        3 => record(&prefixed(&envelope_of_key_1())),
        _ => snapshot(rest),
    }
}

fn envelope_of_key_1() -> Vec<u8> {
    Envelope { codec: None, key: key(1).id(), salt: [0; 5], nonce: [0; 12] }.encode()[..7].to_vec()
}

fn envelope(bytes: &[u8]) {
    if let Ok((envelope, sealed)) = Envelope::decode(bytes) {
        assert_eq!((&envelope.encode()[..], sealed), bytes.split_at(HEADER));
    }
}

fn footer(bytes: &[u8]) {
    if let Some(head) = FooterHead::decode(bytes) {
        assert_eq!(FooterHead::decode(&head.encode()), Some(head));
    }
}

fn key_file(bytes: &[u8]) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, bytes).unwrap();
    if let Ok(loaded) = Encryption::from_key_file(file.path()) {
        let text = String::from_utf8_lossy(bytes).to_lowercase();
        assert!(text.contains(&loaded.current_key().to_string()));
    }
}

/// Stores payloads unchanged under the codec id of encrypted records, and so with valid checksums.
struct Forger;

impl Codec for Forger {
    fn id(&self) -> std::num::NonZeroU16 {
        seawall::format::encrypted::CODEC
    }

    fn encode(&self, payload: &[&[u8]], out: &mut Vec<u8>) -> bool {
        out.extend(payload.concat());
        true
    }

    fn decode(&self, stored: &[u8], _: usize, out: &mut Vec<u8>) -> Result<(), DecodeError> {
        out.extend(stored);
        Ok(())
    }
}

/// A forged record is never returned, and never reported as corruption.
fn record(stored: &[u8]) {
    if stored.is_empty() {
        return;
    }
    let disk = Arc::new(SimDisk::new()) as Arc<_>;
    let options = Options::new().threads(false).segment_size(16 << 10);
    let lsn =
        options.clone().codec(Arc::new(Forger)).open_on(Arc::clone(&disk)).unwrap().append(stored).unwrap();
    let view = LogView::open_on(&disk).unwrap().with_codecs_of(&options.encryption(with_keys(&[1])));
    view.key_usage().unwrap();
    let error = view.segments()[0].read(lsn).unwrap_err();
    let is_expected = matches!(
        error,
        Error::NotAuthentic { .. } | Error::MissingKey { .. } | Error::UnsupportedVersion { .. }
    );
    assert!(is_expected, "{error}");
}

/// Changes bytes of a snapshot file, as pairs of an offset and bits, and corrects the header's
/// checksum.
#[cfg(feature = "raft")]
fn snapshot(changes: &[u8]) {
    use seawall::io::{Access, Disk as _};

    use crate::bit_rot::{self, GROUP};

    let disk = SimDisk::new();
    let log = bit_rot::open(&disk, 1, bit_rot::options().encryption(with_keys(&[1])));
    bit_rot::create(&log, &[1], &[1], 1);
    bit_rot::snapshot(&log, 1, b"the state", 1);
    let name = disk.files().into_iter().find(|name| name.ends_with(".snap")).unwrap();
    let mut bytes = disk.contents(&name).unwrap();
    for [offset, bits] in changes.as_chunks().0.iter().take(3) {
        let offset = usize::from(*offset) * 5 % bytes.len();
        bytes[offset] ^= bits;
    }
    let conf_len = u32::from_le_bytes(bytes[12..16].try_into().unwrap()) as usize;
    if let Some(conf) = bytes[80..].get(..conf_len) {
        let sum = seawall::format::crc32(&[&bytes[..76], conf].concat());
        bytes[76..80].copy_from_slice(&sum.to_le_bytes());
    }
    assert_eq!(disk.open(&name, Access::ReadWrite).unwrap().write_at(&bytes, 0).unwrap(), bytes.len());
    if let Ok(snapshot) = log.group(GROUP).unwrap().snapshot_data() {
        let snapshot = snapshot.unwrap();
        assert_eq!(snapshot.get_data(), b"the state");
        assert_eq!(snapshot.get_metadata().get_conf_state().voters, [1]);
    }
}

#[cfg(not(feature = "raft"))]
fn snapshot(_: &[u8]) {}
