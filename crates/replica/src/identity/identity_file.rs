//! The identity file, `replica/identity` in the log's directory. `docs/internals/format-replica.md`
//! specifies it.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use super::stored_file::FileFormat;
use crate::wire::cursor::{Cursor, put_u64};
use crate::wire::roster::{Roster, decode_roster, encode_roster};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct IdentityFile {
    pub(super) roster: Roster,
    /// By group, the indexes of the durable state machine's last failed transaction.
    /// The next start applies these entries one at a time, to find the command that fails.
    pub(super) failed_batches: BTreeMap<u64, RangeInclusive<u64>>,
}

impl FileFormat for IdentityFile {
    const NAME: &str = "identity";
    const MAGIC: [u8; 8] = *b"seawallR";

    fn encode_body(&self, to: &mut Vec<u8>) {
        encode_roster(&self.roster, to);
        // The length of the unused list.
        put_u64(to, 0);
        put_u64(to, self.failed_batches.len() as u64);
        for (group, batch) in &self.failed_batches {
            [*group, *batch.start(), *batch.end()].into_iter().for_each(|number| put_u64(to, number));
        }
    }

    fn decode_body(from: &mut Cursor<'_>) -> Option<IdentityFile> {
        let roster = decode_roster(from)?;
        let _unused: Vec<[u8; 17]> = from.list(Cursor::array)?;
        Some(IdentityFile {
            roster,
            failed_batches: from.list(|from| Some((from.u64()?, from.u64()?..=from.u64()?)))?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::error::FormatError;
    use crate::wire::golden;
    use crate::wire::roster::DirectoryId;

    #[test]
    fn the_file_matches_the_golden_file_and_every_flipped_bit_is_detected() {
        let contents = IdentityFile {
            roster: [(1, DirectoryId { log: 10, nonce: 11 })].into(),
            failed_batches: [(5, 100..=120)].into(),
        };
        // The golden file has items in the unused list.
        let bytes = golden::read("identity-1");
        assert_eq!(IdentityFile::decode(&contents.encode()).as_ref(), Ok(&contents));
        assert_eq!(IdentityFile::decode(&bytes), Ok(contents));
        for bit in 0..8 * bytes.len() {
            let mut corrupt = bytes.clone();
            corrupt[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(IdentityFile::decode(&corrupt), Err(FormatError::Corrupt));
        }
        let mut newer = b"seawallR\x02".to_vec();
        newer.extend(crc32fast::hash(&newer).to_le_bytes());
        assert_eq!(IdentityFile::decode(&newer), Err(FormatError::Newer(2)));
    }
}
