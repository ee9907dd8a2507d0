//! The identity file, `replica/identity` in the log's directory. `docs/FORMAT.md` specifies it.

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;

use seawall::io::{Access, Disk, read_exact_at, write_all_at};

use super::error::FormatError;
use crate::wire::cluster_id::ClusterId;
use crate::wire::cursor::{Cursor, put_u32, put_u64};
use crate::wire::roster::{Roster, decode_roster, encode_roster};

const DIRECTORY: &str = "replica";
const NAME: &str = "identity";
const TEMPORARY: &str = "identity.tmp";
const IDENTITY_MAGIC: [u8; 8] = *b"seawallR";
const VERSION: u8 = 1;
const MAX_FILE_LENGTH: u64 = 256 << 20;

/// The state of a group whose data this member is known to have lost or deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    /// An earlier directory of this member had the group, and the member has not caught up yet in
    /// its current directory.
    Pending,
    /// The member has caught up since the loss, so further reports of the same loss are ignored.
    Recovered,
    /// The application deleted the group, which had this cluster id.
    Deleted(ClusterId),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Contents {
    pub(super) roster: Roster,
    pub(super) losses: BTreeMap<u64, Loss>,
    /// By group, the indexes of the durable state machine's last failed transaction.
    /// The next start applies these entries one at a time, to find the command that fails.
    pub(super) failed_batches: BTreeMap<u64, RangeInclusive<u64>>,
}

impl Contents {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut to = [&IDENTITY_MAGIC[..], &[VERSION]].concat();
        encode_roster(&self.roster, &mut to);
        put_u64(&mut to, self.losses.len() as u64);
        for (group, loss) in &self.losses {
            let (kind, cluster_id) = match loss {
                Loss::Pending => (1, None),
                Loss::Recovered => (2, None),
                Loss::Deleted(cluster_id) => (3, Some(*cluster_id)),
            };
            put_u64(&mut to, *group);
            to.push(kind);
            ClusterId::encode(cluster_id, &mut to);
        }
        put_u64(&mut to, self.failed_batches.len() as u64);
        for (group, batch) in &self.failed_batches {
            [*group, *batch.start(), *batch.end()].into_iter().for_each(|number| put_u64(&mut to, number));
        }
        let checksum = crc32fast::hash(&to);
        put_u32(&mut to, checksum);
        to
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Contents, FormatError> {
        let (body, checksum) = bytes.split_last_chunk().ok_or(FormatError::Corrupt)?;
        let mut from = Cursor::new(body);
        if crc32fast::hash(body) != u32::from_le_bytes(*checksum) || from.array() != Some(IDENTITY_MAGIC) {
            return Err(FormatError::Corrupt);
        }
        match from.u8() {
            Some(VERSION) => Contents::decode_body(&mut from).ok_or(FormatError::Corrupt),
            Some(newer @ 2..) => Err(FormatError::Newer(newer)),
            _ => Err(FormatError::Corrupt),
        }
    }

    fn decode_body(from: &mut Cursor<'_>) -> Option<Contents> {
        let loss = |from: &mut Cursor<'_>| match (from.u64()?, from.u8()?, from.u64()?) {
            (group, 1, _) => Some((group, Loss::Pending)),
            (group, 2, _) => Some((group, Loss::Recovered)),
            (group, 3, cluster_id) => Some((group, Loss::Deleted(ClusterId::new(cluster_id)?))),
            _ => None,
        };
        Some(Contents {
            roster: decode_roster(from)?,
            losses: from.list(loss)?,
            failed_batches: from.list(|from| Some((from.u64()?, from.u64()?..=from.u64()?)))?,
        })
    }
}

pub(super) fn path(disk: &dyn Disk) -> String {
    disk.path().join(DIRECTORY).join(NAME).display().to_string()
}

/// Returns `None` if there is no file.
pub(super) fn read(disk: &dyn Disk) -> io::Result<Option<Contents>> {
    let file = match disk.open_dir(DIRECTORY).and_then(|dir| dir.open(NAME, Access::Read)) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    let mut bytes = vec![0; usize::try_from(file.len()?.min(MAX_FILE_LENGTH)).map_err(io::Error::other)?];
    read_exact_at(&*file, &mut bytes, 0)?;
    Contents::decode(&bytes).map(Some).map_err(io::Error::other)
}

/// Replaces the file atomically and durably.
pub(super) fn write(disk: &dyn Disk, bytes: &[u8]) -> io::Result<()> {
    let dir = disk.subdir(DIRECTORY)?;
    match dir.remove(TEMPORARY) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
        _ => {}
    }
    let file = dir.create(TEMPORARY)?;
    write_all_at(&*file, bytes, 0)?;
    file.sync_all()?;
    drop(file);
    dir.rename(TEMPORARY, NAME)?;
    dir.sync()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::golden;
    use crate::wire::roster::DirectoryId;

    #[test]
    fn the_file_matches_the_golden_file_and_every_flipped_bit_is_detected() {
        let contents = Contents {
            roster: [(1, DirectoryId { log: 10, nonce: 11 })].into(),
            losses: [
                (5, Loss::Pending),
                (6, Loss::Recovered),
                (7, Loss::Deleted(ClusterId::new(9).unwrap())),
            ]
            .into(),
            failed_batches: [(5, 100..=120)].into(),
        };
        let bytes = golden::check("identity-1", &contents.encode());
        assert_eq!(Contents::decode(&bytes), Ok(contents));
        for bit in 0..8 * bytes.len() {
            let mut corrupt = bytes.clone();
            corrupt[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Contents::decode(&corrupt), Err(FormatError::Corrupt));
        }
        let mut newer = b"seawallR\x02".to_vec();
        newer.extend(crc32fast::hash(&newer).to_le_bytes());
        assert_eq!(Contents::decode(&newer), Err(FormatError::Newer(2)));
    }
}
