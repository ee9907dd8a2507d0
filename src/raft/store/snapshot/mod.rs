//! Snapshots: files in the directory `snapshots` beside the log.
//!
//! A snapshot file is complete and durable under its final name before the record that refers to it
//! enters the log; that record is the commit point. A file that no group refers to has no meaning
//! and is removed by the next purge or saved snapshot, or at open.
//!
//! ```text
//!  create <name>.tmp ── write ── fsync ── rename to <name> ── fsync directory ── record committed ── old file removed
//!  \____________________ a crash here leaves an orphan ____________________/ \__ a crash here leaves the old one __/
//! ```
//!
//! The name is `<group>-<index>-<term>-<serial>.snap`, each number 16 hex digits. A serial is never
//! reused, so no two snapshots of a group share a file. All integers in the file are little-endian.
//!
//! ```text
//! header   0 "SEAWSNAP" | 8 version u32 = 1 | 12 ConfState length u32 | 16 log UUID (16)
//!          32 group u64 | 40 index u64 | 48 term u64 | 56 serial u64 | 64 data length u64 | 72 chunk length u32
//!          76 CRC-32 u32 of bytes 0..76 and the ConfState | 80 ConfState
//! chunks   each: CRC-32 u32 | data; all of the chunk length but the last
//! trailer  "SEAWSEND" | number of chunks u64 | CRC-32 u32 of the chunks' checksums
//! ```
//!
//! Later versions must keep the magic number, the version, the length at 12 and the checksum at 76:
//! a file counts as newer only if that checksum is valid.
//!
//! An encrypted log writes version 2. The key's id (4) then precedes the ConfState, and counts as
//! part of it. Each chunk's data is an envelope (`format::encrypted`), which the chunk's checksum
//! covers, so the file can be verified without the key. The lengths in the header are those of the
//! plain text. There is at least one chunk, and each is authenticated with the file's identity, the
//! ConfState, its number, and whether it is the last: chunks cannot be reordered or cut off.
//!
//! The header is written last, because the length of the data is not known earlier. The file keeps
//! its temporary name until then (see `writer`). In-memory and streamed snapshots share one writer
//! ([`SnapshotSink`](crate::raft::SnapshotSink)) and one reader ([`SnapshotSource`]); neither
//! buffers more than one chunk.
//!
//! The checksums of the chunks and the trailer are seeded with the log's UUID, the serial and the
//! chunk number, so a chunk from another offset, file or log fails its checksum.

mod archive_pins;
pub(super) mod backup_lock;
mod files;
mod header;
mod keys;
mod new_files;
pub(in crate::raft) mod provider;
mod source;
#[cfg(test)]
mod tests;
mod writer;

pub(crate) use files::{DIRECTORY, Meta, SnapshotDir, SnapshotFiles, is_snapshot};
pub(crate) use header::SUFFIX;
pub(crate) use new_files::NewFiles;
pub use source::SnapshotSource;
pub(crate) use writer::FileWriter;
