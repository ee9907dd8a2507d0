//! Shrinking: replaces a sealed segment by a file without its dead records.
//!
//! A release frees only the oldest segments. Shrinking frees space anywhere in the log, and writes
//! nothing to the log's end. The layer above decides which records stay. They get new LSNs, so its
//! readers note a [`ShrinkEpoch`] before they look one up, and start over if that has changed.

use super::Wal;
use super::manager::ShrinkEpoch;
use super::segment::{ShrunkFile, Summary};
use crate::error::Error;
use crate::format::WITH_TIMES;
use crate::io::Side;
use crate::lsn::SegmentId;
use crate::util::random::random_u64;

impl Wal {
    /// Whether segments can be shrunk. Entries keep their append times by being dated, which format
    /// version 1 cannot express. With a standby, a stalled disk could complete a rename at any
    /// time.
    pub(crate) fn can_shrink(&self) -> bool {
        self.log.segments.version() >= WITH_TIMES && self.log.dirs.pair().is_none()
    }

    /// Shrinks a segment that has its footer. Returns whether it did.
    ///
    /// `write` fills the new file and returns its summary, or `None` to leave the segment alone.
    /// `update_lsns` gets that summary as it is stored, and must not call the log.
    pub(crate) fn shrink<E: From<Error>>(
        &self,
        id: SegmentId,
        write: impl FnOnce(&mut ShrunkFile) -> Result<Option<Summary>, E>,
        update_lsns: impl FnOnce(&Summary),
    ) -> Result<bool, E> {
        self.log.pipeline.check_usable()?;
        let _at_work = self.log.pipeline.begin_work();
        let disk = self.log.dirs.at(Side::Primary);
        let mut file = ShrunkFile::create(disk, self.segment(id)?, self.log.decoder().clone(), random_u64())?;
        let Some(summary) = write(&mut file)? else { return Ok(false) };
        file.complete(&summary)?;
        self.log.segments.replace_by_shrunk(file, update_lsns)?;
        Ok(true)
    }

    #[inline]
    pub(crate) fn shrink_epoch(&self) -> ShrinkEpoch {
        self.log.table().shrink_epoch()
    }

    /// Whether the LSNs that were looked up since `epoch` may be outdated. Advances `epoch`. The
    /// caller must hold no lock that `update_lsns` takes.
    pub(crate) fn has_shrunk_since(&self, epoch: &mut ShrinkEpoch) -> bool {
        // In a forked child, the lock may be held by a thread that no longer exists.
        self.log.opener.is_here() && self.log.table().has_shrunk_since(epoch)
    }

    /// Calls `look_up` until no segment is shrunk during the call.
    pub(crate) fn between_shrinks<T>(&self, mut look_up: impl FnMut() -> T) -> T {
        let mut epoch = self.shrink_epoch();
        loop {
            let found = look_up();
            if !self.has_shrunk_since(&mut epoch) {
                return found;
            }
        }
    }

    /// The names of the segments' files, oldest first.
    #[must_use]
    #[doc(hidden)]
    pub fn segment_names(&self) -> Vec<String> {
        let segments = if self.log.opener.is_here() { self.log.table().all() } else { Vec::new() };
        segments.iter().map(|segment| segment.name.clone()).collect()
    }
}
