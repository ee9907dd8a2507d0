//! [`RepairProblem`]: the reasons why a repair or its undo is refused.

use std::path::Path;

use super::remedy::Remedy;
use super::shell_quoting::quoted;

/// Why a repair or an undo is not possible.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RepairProblem {
    /// No segment is intact before the first corruption.
    #[error("no data is intact before the first corruption, so truncating would leave an empty log")]
    NothingLeft,
    /// The log has changed since the repair was planned.
    #[error("the log has changed since the plan was made; make a new plan")]
    Changed,
    /// The undo directory, where a repair saves the files that it changes, is not empty.
    #[error("the undo directory is not empty; choose another one")]
    UndoDirInUse,
    /// The undo directory has no manifest, which is written once all files are saved there.
    #[error(
        "there is no manifest of a complete copy: either that repair was already undone, or it ended before it \
         changed anything. There is nothing to undo"
    )]
    NoManifest,
    /// The undo directory's manifest is corrupt.
    #[error(
        "the manifest fails its checksum, so it cannot be used to restore anything; the copies beside it can be restored by hand"
    )]
    Manifest,
    /// A saved copy of a file is missing or corrupt.
    #[error("the copy is missing or differs from the manifest; recover it, or restore the others by hand")]
    CopyDamaged,
    /// A file that the repair did not save in the undo directory has changed since.
    #[error(
        "the repair did not copy this file, and it was changed or released since: the log cannot be restored as it was. \
         The copies can be restored by hand"
    )]
    ChangedSince,
    /// Individual streams cannot be dropped, because the corrupt segment has no valid footer.
    #[error(
        "it is corrupt, and has no valid footer that lists its records: single streams (groups) cannot be \
         dropped"
    )]
    NoFooter,
    /// Individual streams cannot be dropped, because the corruption is in the newest segment.
    #[error(
        "it is corrupt, and as the newest segment it has no footer yet that lists its records: \
         single streams (groups) cannot be dropped"
    )]
    NewestSegment,
    /// Individual streams cannot be dropped until the corrupt footer is rebuilt.
    #[error("its footer is corrupt, but its records are intact")]
    DamagedFooter,
    /// Individual streams cannot be dropped, because a segment is missing or unrecognizable.
    #[error(
        "the chain of segments is broken here, and what is missing may belong to any stream: single streams (groups) cannot be dropped"
    )]
    BrokenChain,
    /// The superblock cannot be rebuilt, because no segment is intact enough to identify the log.
    #[error(
        "no segment identifies the log, so the superblock cannot be rebuilt. If the log has a standby, its segments may be \
         there: name it (`--standby`). Otherwise {}. A log that never held \
         anything can be started again in an empty directory",
        Remedy::Backup
    )]
    NoSegment,
    /// The superblock cannot be rebuilt, because the log's first segment is unknown.
    #[error(
        "it is a segment of this log, and a segment between it and the newer ones is missing: either the log had released both, \
         or a needed one is lost, and nothing left tells which. Recover the missing one; or, if the log is known to \
         begin later, say with which segment (`--oldest`)"
    )]
    OlderSegments,
    /// The superblock cannot be rebuilt, because the chain of segments is broken.
    #[error(
        "its predecessor is unknown, because its first pages are corrupt, it is missing, or it contradicts another \
         segment: no superblock can be built from a broken chain. Recover the file, or say which later segment the log \
         begins with (`--oldest`)"
    )]
    UnknownBefore,
    /// The undo directory was written by the repair of another log.
    #[error("the undo directory belongs to another log; check both paths")]
    OtherLog,
    /// The log that the repair has written fails verification, so it has not replaced the old one.
    #[error(
        "the repaired log fails verification, so the old one was kept. Check the device; if it is healthy, please \
         report this as a bug"
    )]
    Unverified,
    /// An interrupted undo has left a mixture of the repaired files and the earlier ones.
    #[error(
        "an undo was interrupted, so the files of two states are mixed. Repeat it (`--undo --yes`), and then repair \
         the log. If its copies are gone, delete this file instead, and expect a loss"
    )]
    UnfinishedUndo,
    /// The log has been written to since the repair, and the undo was not allowed to discard that.
    #[error(
        "the log has been written to since the repair, and an undo would discard those writes. Nothing was changed; \
         add `--accept-loss` to discard them"
    )]
    WrittenSince,
    /// A volume has less free space than the repair needs.
    #[error(
        "the plan needs {needed} bytes on this volume, but only {free} are free, so the log was not changed. Free \
         some space, or keep the undo copies on another volume (`--undo-dir`)"
    )]
    #[non_exhaustive]
    NoSpace {
        /// The free space that the repair needs on this volume, in bytes.
        needed: u64,
        /// The free space that the volume has for this process, in bytes.
        free: u64,
    },
}

impl RepairProblem {
    /// The CLI command to append to the message, or an empty string. `file` is the log's
    /// directory, or the file in it that prevents the chosen repair.
    pub(super) fn command(self, file: &Path) -> String {
        let has_other_repair = matches!(
            self,
            RepairProblem::NothingLeft
                | RepairProblem::NoFooter
                | RepairProblem::NewestSegment
                | RepairProblem::BrokenChain
                | RepairProblem::DamagedFooter
                | RepairProblem::OlderSegments
                | RepairProblem::UnknownBefore
        );
        if !has_other_repair {
            return String::new();
        }
        let is_segment = file.extension().is_some_and(|extension| extension == "seg");
        let is_file = is_segment || file.ends_with("superblock");
        let dir = file.parent().filter(|_| is_file).unwrap_or(file);
        format!(". A full repair can continue here: `seawall repair {}`", quoted(dir))
    }
}
