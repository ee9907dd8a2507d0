//! The mutants that omit one field of a header from its checksum.
//!
//! If a field is also compared with an expected value (a magic number, an LSN, an identity), only
//! the golden files detect its omission, because the same input must produce the same bytes.

use std::ops::Range;

use super::suites::{BITS, GOLDEN, Suite};
use super::{Edit, edit};

/// The checksum of one structure.
pub(super) struct Checksum {
    pub(super) structure: &'static str,
    /// The places that compute the checksum.
    pub(super) edits: &'static [Edit],
    pub(super) fields: &'static [Field],
}

/// A field that a checksum covers.
pub(super) struct Field {
    /// The field's bytes in the structure's diagram.
    pub(super) bytes: Range<usize>,
    pub(super) name: &'static str,
    pub(super) suite: Suite,
}

const fn field(bytes: Range<usize>, name: &'static str, suite: Suite) -> Field {
    Field { bytes, name, suite }
}

#[rustfmt::skip]
pub(super) const CHECKSUMS: &[Checksum] = &[
    Checksum { structure: "block", edits: &[
        edit("src/format/block.rs",
            "let crc = «crc32(&b[4..])»", "crate::mutant::crc32_without_field(&b[4..])"),
        edit("src/format/block.rs", "!= «crc32(&b[4..])»", "crate::mutant::crc32_without_field(&b[4..])"),
    ], fields: &[
        field(4..6, "magic", GOLDEN),
        field(6..7, "kind", GOLDEN),
        field(8..16, "LSN", GOLDEN),
        field(16..24, "durable LSN", BITS),
        field(24..28, "body length", BITS),
        field(28..32, "number of records", BITS),
        field(32..36, "previous digest", BITS),
        field(36..40, "time", BITS),
    ]},
    Checksum { structure: "record", edits: &[
        edit("src/format/record.rs",
            "LE::write_u32(crc, «crc32(covered.split_at(header - 4).0)»",
            "crate::mutant::crc32_without_field(covered.split_at(header - 4).0)"),
        edit("src/format/record.rs", "!= «crc32(covered)»", "crate::mutant::crc32_without_field(covered)"),
        edit("src/format/compressed/mod.rs",
            "^ «crc32(covered)»", "crate::mutant::crc32_without_field(covered)"),
    ], fields: &[
        field(4..8, "payload length", BITS),
        field(8..12, "payload checksum", BITS),
        field(12..13, "form", GOLDEN),
        field(13..14, "label kind", BITS),
        field(16..24, "label stream", BITS),
        field(24..32, "label sequence", BITS),
        field(32..40, "label extra", BITS),
    ]},
    Checksum { structure: "generation", edits: &[
        edit("src/format/segment.rs",
            "let crc = «crc32(&page[4..GENERATION_LEN])»; LE::write_u32(&mut page[..4], crc); if",
            "crate::mutant::crc32_without_field(&page[4..GENERATION_LEN])"),
        edit("src/format/mod.rs",
            "!= «crc32(covered)» ||",
            "if len == 80 { crate::mutant::crc32_without_field(covered) } else { crc32(covered) }"),
    ], fields: &[
        field(8..12, "version", GOLDEN),
        field(12..16, "block align", GOLDEN),
        field(16..32, "log UUID", BITS),
        field(32..40, "segment id", BITS),
        field(40..48, "salt", BITS),
        field(48..56, "first LSN", BITS),
        field(56..64, "capacity", BITS),
        field(64..65, "earlier generation", BITS),
        field(72..80, "segment made ready before", BITS),
    ]},
    Checksum { structure: "header", edits: &[
        edit("src/format/segment.rs",
            "let crc = «crc32(&page[4..HEADER_LEN])»",
            "crate::mutant::crc32_without_field(&page[4..HEADER_LEN])"),
        edit("src/format/segment.rs",
            "!= «crc32(&page[4..HEADER_LEN])»", "crate::mutant::crc32_without_field(&page[4..HEADER_LEN])"),
    ], fields: &[
        field(8..16, "segment id", BITS),
        field(16..24, "first LSN", GOLDEN),
        field(24..32, "salt", GOLDEN),
        field(32..40, "predecessor's id", BITS),
        field(40..48, "predecessor's end", BITS),
        field(48..52, "predecessor's digest", BITS),
        field(56..64, "durable LSN", BITS),
    ]},
    Checksum { structure: "footer", edits: &[
        edit("src/format/footer.rs",
            "let crc = «crc32(&b[4..])»", "crate::mutant::crc32_without_field(&b[4..])"),
        edit("src/format/footer.rs", "!= «crc32(&b[4..])»", "crate::mutant::crc32_without_field(&b[4..])"),
    ], fields: &[
        field(8..16, "segment id", GOLDEN),
        field(16..24, "end LSN", GOLDEN),
        field(24..28, "digest", BITS),
        field(28..32, "head checksum", BITS),
        field(32..36, "head length", BITS),
        field(36..40, "body checksum", BITS),
        field(40..48, "body length", BITS),
        field(48..56, "number of records", BITS),
        field(56..64, "number of blocks", BITS),
        field(64..68, "time of the first block", BITS),
        field(68..72, "time of the last block", BITS),
    ]},
    Checksum { structure: "superblock", edits: &[
        edit("src/format/superblock.rs",
            "let crc = «crc32(&page[4..LEN])»", "crate::mutant::crc32_without_field(&page[4..LEN])"),
        edit("src/format/mod.rs",
            "!= «crc32(covered)» ||",
            "if len == 88 { crate::mutant::crc32_without_field(covered) } else { crc32(covered) }"),
    ], fields: &[
        field(8..12, "version", GOLDEN),
        field(12..16, "owner flag", BITS),
        field(16..32, "log UUID", BITS),
        field(32..40, "sequence", BITS),
        field(40..48, "oldest segment", BITS),
        field(48..56, "newest segment", BITS),
        field(56..64, "durable LSN", BITS),
        field(64..72, "owner", BITS),
        field(72..80, "segment made ready", BITS),
        field(80..88, "first LSN of the segment made ready", BITS),
    ]},
    Checksum { structure: "superblock's end", edits: &[
        edit("src/format/superblock.rs",
            "let crc = «crc32(&page[92..LEN_2])»", "crate::mutant::crc32_without_field(&page[92..LEN_2])"),
        edit("src/format/superblock.rs",
            "!= «crc32(&page[92..LEN_2])»", "crate::mutant::crc32_without_field(&page[92..LEN_2])"),
    ], fields: &[
        field(4..8, "codec", BITS),
    ]},
];
