//! `Replaceable`: the corruption that an open accepts, because the layer above can repair it.
//!
//! A record's header has its own checksum. If it is intact, its label says which entry a corrupt
//! payload belonged to, just as a footer would, and the records after it can still be found.
//! Corrupt padding loses nothing. Both are accepted only in blocks that are proven durable:
//! anywhere else they are the sign of a torn write.

use crate::error::CorruptionReason;
use crate::format::Identity;
use crate::format::block::{BLOCK_HEADER, BlockHeader};
use crate::lsn::{Label, Lsn};
use crate::wal::segment::{compressed_pieces, examine_block};

/// Tells by a record's label whether a higher layer can do without its payload until it has an
/// intact copy.
pub(crate) type IsReplaceable = fn(Label) -> bool;

/// The corruption that a scan may accept.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Replaceable {
    pub(crate) is_replaceable: IsReplaceable,
    /// The blocks that begin below this LSN are proven durable.
    pub(crate) durable: Lsn,
}

/// A corrupt block that an open has accepted.
#[derive(Clone, Debug)]
pub(crate) struct CorruptBlock {
    pub(crate) lsn: Lsn,
    /// The records with a corrupt payload; none if only padding is corrupt.
    pub(crate) records: Vec<CorruptRecord>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct CorruptRecord {
    pub(crate) lsn: Lsn,
    pub(crate) label: Label,
}

impl Replaceable {
    /// Examines a block that fails verification. Returns `None` unless all of its corruption can be
    /// accepted.
    pub(super) fn accept(
        self,
        bytes: &[u8],
        header: &BlockHeader,
        identity: &Identity,
    ) -> Option<CorruptBlock> {
        let is_complete = bytes.len() >= BLOCK_HEADER + header.body_len as usize;
        // A compressed block stores the labels in the same checksummed pieces as the payloads.
        if header.lsn >= self.durable || !is_complete || compressed_pieces(bytes, header, identity).is_some()
        {
            return None;
        }
        let mut records = Vec::new();
        let mut is_attributed = true;
        let rest = examine_block(bytes, header, identity, |at, record, damage| {
            if damage.is_some_and(|damage| damage.reason == CorruptionReason::Payload) {
                match record.label.filter(|label| (self.is_replaceable)(*label)) {
                    Some(label) => records.push(CorruptRecord { lsn: header.lsn.plus(at as u64), label }),
                    None => is_attributed = false,
                }
            }
            is_attributed
        });
        let has_all_headers = rest.err().is_none_or(|damage| damage.reason == CorruptionReason::Padding);
        (is_attributed && has_all_headers).then_some(CorruptBlock { lsn: header.lsn, records })
    }
}
