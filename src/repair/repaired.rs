//! The result of a repair.

use std::path::PathBuf;
use std::sync::Arc;

use super::later_writes::{record_end, record_groups};
use crate::error::Result;
use crate::io::Disk;

/// A summary of a completed repair.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Repaired {
    /// The undo directory with the copies; `None` if there was nothing to do.
    pub undo_dir: Option<PathBuf>,
    /// The files copied before anything was changed.
    pub copied: Vec<String>,
    /// The file that the repair wrote, if any: the rewritten last segment, or the rebuilt
    /// superblock.
    pub written: Option<String>,
    /// The files that are no longer part of the log.
    pub removed: Vec<String>,
    /// The files whose footer was removed.
    pub footers: Vec<String>,
}

impl Repaired {
    /// The result if there was nothing to do.
    pub(crate) fn nothing() -> Self {
        Repaired {
            undo_dir: None,
            copied: Vec::new(),
            written: None,
            removed: Vec::new(),
            footers: Vec::new(),
        }
    }
}

/// A repair that has saved its undo copies, and may still write to the log.
#[derive(Debug)]
#[must_use]
pub(crate) struct Saved {
    disk: Arc<dyn Disk>,
    undo_dir: Arc<dyn Disk>,
    done: Repaired,
}

impl Saved {
    pub(super) fn new(disk: &Arc<dyn Disk>, undo_dir: Arc<dyn Disk>, done: Repaired) -> Saved {
        Saved { disk: Arc::clone(disk), undo_dir, done }
    }

    /// Lets an undo pass over the records that a later purge only relocates.
    pub(crate) fn record_groups(&self) -> Result<()> {
        record_groups(&self.undo_dir)
    }

    /// Ends the repair. An undo takes all later writes for the application's.
    pub(crate) fn finish(self) -> Result<Repaired> {
        record_end(&self.disk, &self.undo_dir)?;
        Ok(self.done)
    }
}
