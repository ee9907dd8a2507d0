//! Writes logs in the legacy format, which `seawall upgrade` converts.

use std::path::Path;

use seawall::format::crc32;
use seawall::{Batch, Label};

/// The kinds of the legacy Raft layer's records.
pub const ENTRY: u8 = 1;
pub const CREATED: u8 = 0x21;

/// Rewrites a closed log in the legacy format, whose generation pages do not name the previously
/// prepared segment.
pub fn convert(dir: &Path) {
    let set_checksum = |part: &mut [u8]| {
        let sum = crc32(&part[4..]).to_le_bytes();
        part[..4].copy_from_slice(&sum);
    };
    for file in std::fs::read_dir(dir).unwrap() {
        let path = file.unwrap().path();
        let is_segment = path.extension().is_some_and(|extension| extension == "seg");
        if !is_segment && !path.ends_with("superblock") {
            continue;
        }
        let mut bytes = std::fs::read(&path).unwrap();
        if is_segment {
            bytes[72..80].fill(0);
            set_checksum(&mut bytes[..72]);
        } else {
            for slot in bytes.chunks_mut(4096) {
                slot[72..88].fill(0);
                set_checksum(&mut slot[..88]);
            }
        }
        std::fs::write(&path, bytes).unwrap();
    }
}

/// Writes a record as the legacy Raft layer did.
pub fn push(batch: &mut Batch, kind: u8, group: u64, sequence: u64, payload: &[u8]) {
    batch.push_labelled(Label { kind, stream: group, sequence, extra: u64::from(sequence > 0) }, &[payload]);
}

/// The payload of a record with a group's whole state: the voter 3, and nothing else.
pub fn new_group() -> Vec<u8> {
    let numbers = |numbers: &[u64]| numbers.iter().flat_map(|n| n.to_le_bytes()).collect::<Vec<_>>();
    let lists = [&1u32.to_le_bytes()[..], &3u64.to_le_bytes(), &[0; 12]].concat();
    // Version, and no snapshot; incarnation; thirteen numbers; the members.
    [numbers(&[1, 1]), numbers(&[0; 11]), vec![1, 0], lists].concat()
}
