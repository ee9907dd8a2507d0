//! [`SpaceNeeded`]: the free space that a repair needs, which is checked before it writes.

use std::sync::Arc;

use crate::error::{Error, RepairProblem, Result};
use crate::format::{PAGE, align_up};
use crate::io::{Access, Dirs, Disk, Side};

/// The free space that a repair needs, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[doc(hidden)]
pub struct SpaceNeeded {
    /// For the undo copies.
    pub undo: u64,
    /// For new files in the log's directory, at their peak.
    pub log: u64,
}

impl SpaceNeeded {
    /// Without an `undo_dir`, the copies are in the log's directory too.
    pub(crate) fn check(self, log: &Arc<dyn Disk>, undo_dir: Option<&Arc<dyn Disk>>) -> Result<()> {
        let primary = Dirs::of(log).at(Side::Primary);
        // Two volumes hardly ever have the same number of free bytes.
        let is_elsewhere =
            |undo_dir: &&Arc<dyn Disk>| undo_dir.free_space().ok() != primary.free_space().ok();
        match undo_dir.filter(is_elsewhere) {
            None => require(&primary, self.undo.saturating_add(self.log)),
            Some(undo_dir) => {
                require(undo_dir, self.undo)?;
                require(&primary, self.log)
            }
        }
    }
}

fn require(disk: &Arc<dyn Disk>, bytes: u64) -> Result<()> {
    // If the disk cannot tell, a write reports the lack of space.
    if let Ok(free) = usable_space(disk)
        && free < bytes
    {
        let problem = RepairProblem::NoSpace { needed: bytes, free };
        return Err(Error::Repair { path: disk.path().to_owned(), problem });
    }
    Ok(())
}

/// The most that a repair can allocate. Root may also use the blocks that ext4 reserves for it.
pub(super) fn usable_space(disk: &Arc<dyn Disk>) -> std::io::Result<u64> {
    Ok(disk.free_space()?.saturating_add(disk.privileged_space()))
}

/// The space that a copy of this file takes. Unless the log is locked, a writer may remove it.
pub(super) fn size_of_copy(disk: &Arc<dyn Disk>, name: &str) -> Result<u64> {
    use std::io::ErrorKind::{InvalidInput, NotFound};
    match disk.open(name, Access::Read).and_then(|file| file.len()) {
        Ok(len) => Ok(align_up(len, PAGE as u64)),
        // `InvalidInput` is for a link or another file that is not the log's.
        Err(e) if matches!(e.kind(), NotFound | InvalidInput) => Ok(0),
        Err(e) => Err(Error::io("open", disk.path_of(name), e)),
    }
}
