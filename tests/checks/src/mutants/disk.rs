//! The mutants that a disk wrapper implements (`tests/support/src/common/skip_sync.rs`). They need
//! no edit of the product.

use super::suites::{FAILED, FOOTER, GROUPS, POWER, at};
use super::{Mutant, mutant};

#[rustfmt::skip]
pub(super) const MUTANTS: &[Mutant] = &[
    mutant("BlockSync", "a commit is acknowledged without `fdatasync`", &[POWER], &[]),
    mutant("SegmentSync", "a new segment's bytes are not synced", &[POWER], &[]),
    mutant("SegmentName", "a new segment's directory entry is not synced", &[POWER], &[]),
    mutant("SuperblockSync", "the superblock is not synced", &[POWER], &[]),
    mutant("SuperblockName", "a new superblock's directory entry is not synced", &[POWER], &[]),
    mutant("FooterBody", "a footer's body is not synced before its head", &[FOOTER], &[]),
    mutant("OpenNames", "an open relies on unsynced directory entries", &[at("wal", &["crash_states::w5_superblock_entry"])], &[]),
    mutant("RewriteSync", "the copy of an unconfirmed tail is not synced", &[POWER], &[]),
    mutant("RewriteOrder", "the copy is renamed into place before it is synced", &[POWER], &[]),
    mutant("RewriteName", "the copy's directory entry is not synced", &[POWER], &[]),
    mutant("SnapshotSync", "a snapshot's file is not synced", &[GROUPS], &[]),
    mutant("SnapshotName", "a snapshot's directory entry is not synced", &[GROUPS], &[]),
    mutant("ReadError", "a failed read is treated as end of file", &[FAILED], &[]),
];
