//! Decides at an open whether the log's checkpoint still describes its records.
//!
//! A crash never invalidates a checkpoint, but a repair can. It leaves the checkpoint as it is, and
//! the next open judges the result before any LSN is reused. The result stays in the superblock
//! until the application sets a new checkpoint.

use super::Opened;
use crate::error::{Error, Result};
use crate::format::superblock::Checkpoint;
use crate::io::{Disk, sync_names};
use crate::wal::segment::{CHECKPOINTED, copied_checkpoint, copy_checkpoint, keeps_copy_current};

impl Opened {
    /// The checkpoint that the superblock must hold from now on.
    pub(super) fn judge_checkpoint(&self) -> Option<Checkpoint> {
        let end = self.tip.end;
        match self.superblock.content().checkpoint {
            None if self.is_checkpointed && !self.report.created => Some(Checkpoint::Lost),
            Some(Checkpoint::At { lsn, next }) if next > end => {
                Some(Checkpoint::BeyondEnd { lsn: lsn.max(end), end })
            }
            Some(Checkpoint::BeyondEnd { lsn, end: earlier }) => {
                Some(Checkpoint::BeyondEnd { lsn, end: earlier.min(end) })
            }
            stored => stored,
        }
    }

    /// Makes the file [`CHECKPOINTED`] agree with the superblock, which must be up to date.
    pub(super) fn settle_checkpoint_mark(&self, primary: &dyn Disk) -> Result<()> {
        let sb = self.superblock.content();
        let is_outdated = || keeps_copy_current(sb) && sb.checkpoint != copied_checkpoint(primary, sb.uuid);
        if sb.checkpoint.is_some() && (!self.is_checkpointed || is_outdated()) {
            return copy_checkpoint(primary, sb);
        }
        if sb.checkpoint.is_none() && self.is_checkpointed {
            // A deleted log has left its file in the directory of this new one.
            primary.remove(CHECKPOINTED).map_err(Error::at("remove", primary.path().join(CHECKPOINTED)))?;
            sync_names(primary)?;
        }
        Ok(())
    }
}
