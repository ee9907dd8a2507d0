//! Reads from a stopped host's directory `replica/` whose election each replica would take part in.
//!
//! `docs/internals/format-replica.md` specifies the files. A CLI without the feature `cluster` has
//! no other reader of them.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;

use seawall::LostData;
use seawall::format::crc32;
use seawall::io::{Access, Disk, read_exact_at};
use seawall::raft::lost_quorum::DirectoryFingerprint;

use crate::failure::Failure;
use crate::repair::log_and_undo_dirs::open;

/// A longer file is corrupt.
const MAX_FILE_BYTES: u64 = 256 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// Its group has registered it. It votes only for other originals.
    Original,
    /// It votes for a restored replica that was recovered. So does any replica of another program.
    Restored,
    /// `init` has reserved it. It votes for the group's originals, even while it is empty.
    Reserved,
    /// It has lost data, or has met a leader since its restore, and votes for nobody.
    Unregistered,
}

struct Record {
    origin: Origin,
    /// That of the registry which the replica has met, or 0.
    cluster_id: u64,
    /// The key of the founding for which the replica is reserved.
    reservation: Option<u64>,
}

/// The origins of one directory's replicas.
pub(super) struct Origins {
    by_group: BTreeMap<u64, Record>,
    /// The log has lost records since the last start.
    is_truncated: bool,
}

struct FileKind {
    name: &'static str,
    magic: &'static [u8; 8],
    newest_version: u8,
}

const IDENTITY: FileKind = FileKind { name: "identity", magic: b"seawallR", newest_version: 1 };
const INCARNATIONS: FileKind = FileKind { name: "incarnations", magic: b"seawallI", newest_version: 2 };
const FINGERPRINT: FileKind = FileKind { name: "fingerprint", magic: b"seawallF", newest_version: 1 };

impl Origins {
    /// Those of each directory, in the same order.
    pub(super) fn of_all(dirs: &[PathBuf]) -> Result<Vec<Origins>, Failure> {
        let mut by_dir = Vec::new();
        for dir in dirs {
            let unreadable =
                |e| Failure::Undone(format!("cannot read {}: {e}", dir.join("replica").display()));
            by_dir.push(Origins::read(&*open(dir)?).map_err(unreadable)?);
        }
        Ok(by_dir)
    }

    fn read(disk: &dyn Disk) -> io::Result<Origins> {
        let identity = read_body(disk, &IDENTITY)?.unwrap_or_default();
        let incarnations = read_body(disk, &INCARNATIONS)?.unwrap_or_default();
        // A host that cannot trust these files counts all its replicas as restored.
        let mut by_group = BTreeMap::new();
        if !is_copy(disk)? {
            by_group = decode_origins(&mut Fields(&identity), &mut Fields(&incarnations)).unwrap_or_default();
        }
        Ok(Origins { by_group, is_truncated: LostData::awaits_host(disk).map_err(io::Error::other)? })
    }

    pub(super) fn of(&self, group: u64) -> Origin {
        if self.is_truncated {
            return Origin::Unregistered;
        }
        self.by_group.get(&group).map_or(Origin::Restored, |record| record.origin)
    }

    /// Whether the directory's member, `node`, has reserved the replica for a founding that it was
    /// coordinating itself.
    pub(super) fn is_reserved_by(&self, node: u64, group: u64) -> bool {
        let key = self.by_group.get(&group).and_then(|record| record.reservation);
        key.is_some_and(|key| key >> 32 == hash_of_coordinator(node))
    }

    /// Whether the two directories have registered replicas of different foundings of this group.
    pub(super) fn has_other_founding_than(&self, other: &Origins, group: u64) -> bool {
        let (Some(own), Some(other)) = (self.by_group.get(&group), other.by_group.get(&group)) else {
            return false;
        };
        own.origin == Origin::Original
            && other.origin == Origin::Original
            && own.cluster_id != other.cluster_id
    }
}

/// The upper half of a reservation's key: that of the finalizer of `SplitMix64`.
fn hash_of_coordinator(id: u64) -> u64 {
    let number = (id ^ (id >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    (number ^ (number >> 31)) >> 32
}

fn read_file(disk: &dyn Disk, name: &str) -> io::Result<Option<Vec<u8>>> {
    let file = match disk.open_dir("replica").and_then(|dir| dir.open(name, Access::Read)) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    let mut bytes = vec![0; usize::try_from(file.len()?.min(MAX_FILE_BYTES)).map_err(io::Error::other)?];
    read_exact_at(&*file, &mut bytes, 0)?;
    Ok(Some(bytes))
}

/// The bytes between a file's version and its checksum, of which a corrupt file has none.
fn read_body(disk: &dyn Disk, kind: &FileKind) -> io::Result<Option<Vec<u8>>> {
    let Some(bytes) = read_file(disk, kind.name)? else { return Ok(None) };
    let checked = match bytes.split_last_chunk() {
        Some((checked, checksum)) if crc32(checked) == u32::from_le_bytes(*checksum) => checked,
        _ => &[],
    };
    match checked.strip_prefix(kind.magic) {
        Some([version, ..]) if *version > kind.newest_version => Err(io::Error::other(format!(
            "replica/{} has version {version}, which needs a newer version of this command",
            kind.name
        ))),
        Some([_, body @ ..]) => Ok(Some(body.to_vec())),
        _ => Ok(Some(Vec::new())),
    }
}

fn is_copy(disk: &dyn Disk) -> io::Result<bool> {
    let Some(body) = read_body(disk, &FINGERPRINT)? else { return Ok(false) };
    let Some(present) = DirectoryFingerprint::of(disk)? else { return Ok(false) };
    match Fields(&body).numbers() {
        Some([inode, created]) => Ok(!present.matches(DirectoryFingerprint { inode, created })),
        None => Ok(true),
    }
}

/// Returns `None` if a file is corrupt, or if the two are of different directories.
fn decode_origins(identity: &mut Fields<'_>, incarnations: &mut Fields<'_>) -> Option<BTreeMap<u64, Record>> {
    let [directory, _incarnation, _starts, _run] = incarnations.numbers()?;
    let roster = identity.list()?;
    if !roster.iter().any(|[_member, _log, nonce]| *nonce == directory) {
        return None;
    }
    let _earlier_runs = incarnations.list::<1>()?;
    let _starts_of_peers = incarnations.list::<4>()?;
    let [count] = incarnations.numbers()?;
    let mut by_group = BTreeMap::new();
    for _ in 0..count {
        let [group, _nonce, cluster_id, _history] = incarnations.numbers()?;
        let [code] = incarnations.bytes()?;
        let mut reservation = None;
        if matches!(code, 6 | 7) {
            let [number] = incarnations.numbers()?;
            if code == 6 {
                reservation = Some(number);
            }
        }
        let [_is_removed] = incarnations.bytes()?;
        let origin = match code {
            1 => Origin::Original,
            6 => Origin::Reserved,
            3 | 4 | 5 | 7 => Origin::Unregistered,
            _ => Origin::Restored,
        };
        by_group.insert(group, Record { origin, cluster_id, reservation });
    }
    Some(by_group)
}

/// The unread part of a file's body.
struct Fields<'a>(&'a [u8]);

impl Fields<'_> {
    fn bytes<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (bytes, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*bytes)
    }

    fn numbers<const N: usize>(&mut self) -> Option<[u64; N]> {
        let mut numbers = [0; N];
        for number in &mut numbers {
            *number = u64::from_le_bytes(self.bytes()?);
        }
        Some(numbers)
    }

    fn list<const N: usize>(&mut self) -> Option<Vec<[u64; N]>> {
        let [count] = self.numbers()?;
        (0..count).map(|_| self.numbers()).collect()
    }
}
