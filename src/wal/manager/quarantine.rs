//! Quarantine: keeps the file of a released segment that had read errors.
//!
//! Segments are released oldest first, so one unreadable record would pin the whole log. But a read
//! error may go away, and recycling the file would then have destroyed intact records. The layer
//! above therefore quarantines the segment before it releases it. An empty marker file records
//! that, so that an open leaves the file alone too. When the layer needs the file no longer, it is
//! deleted, and never recycled.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::Arc;

use super::SegmentManager;
use crate::error::Result;
use crate::format::PAGE;
use crate::format::segment::{Generation, quarantine_marker};
use crate::io::{Access, read_full_at};
use crate::lsn::SegmentId;
use crate::util::sync::Mutex;
use crate::wal::segment::{Segment, size_of};

/// The file names of the quarantined segments, each of which has a marker file.
pub(super) struct Quarantine(Mutex<BTreeMap<SegmentId, String>>);

impl Quarantine {
    pub(super) fn new(marked: BTreeMap<SegmentId, String>) -> Self {
        Quarantine(Mutex::new(marked))
    }

    pub(super) fn has(&self, id: SegmentId) -> bool {
        self.0.lock().contains_key(&id)
    }
}

impl SegmentManager {
    /// Durably marks a segment, so that its file is kept after its release.
    pub(crate) fn quarantine(&self, segment: &Segment) -> Result<()> {
        let disk = self.dirs.disk();
        let marker = quarantine_marker(&segment.name);
        let _one_at_a_time = self.pause_releases();
        let tracker = &self.monitor.release;
        match tracker.call("create", &disk.path_of(&marker), || disk.create(&marker)) {
            Err(e) if e.io_kind() != Some(ErrorKind::AlreadyExists) => return Err(e),
            _ => tracker.call("fsync", disk.path(), || disk.sync())?,
        }
        self.quarantine.0.lock().insert(segment.id(), segment.name.clone());
        Ok(())
    }

    /// The quarantined segments, released or not.
    pub(crate) fn quarantined(&self) -> Vec<SegmentId> {
        self.quarantine.0.lock().keys().copied().collect()
    }

    /// Opens the file of a quarantined segment, without a mapping. `None` if it is gone, or its
    /// first page cannot be read.
    pub(crate) fn open_quarantined(&self, id: SegmentId) -> Option<Arc<Segment>> {
        let disk = self.dirs.disk();
        let name = self.quarantine.0.lock().get(&id)?.clone();
        let file = disk.open(&name, Access::Read).ok()?;
        let mut page = [0; PAGE];
        read_full_at(&*file, &mut page, 0).ok()?;
        let generation = Generation::decode(&page).ok().filter(|g| (g.uuid, g.id) == (self.uuid(), id))?;
        let path = disk.path_of(&name);
        Segment::new(generation, file, name, path, false).ok().map(Arc::new)
    }

    /// Deletes a quarantined segment's file and the empty marker file that protects it, if the
    /// segment has been released.
    pub(crate) fn end_quarantine(&self, id: SegmentId) -> Result<()> {
        let _one_at_a_time = self.pause_releases();
        if self.table.get(id).is_some() {
            return Ok(());
        }
        self.prove_relocations()?;
        let Some(name) = self.quarantine.0.lock().remove(&id) else { return Ok(()) };
        // A crash may undo either deletion. A segment file without its marker is recycled; a marker
        // without its file keeps the segment listed as quarantined, so this call is repeated.
        let bytes = size_of(self.dirs.disk(), &name);
        self.recycler.discard_files([(quarantine_marker(&name), 0), (name, bytes)]);
        self.recycler.delete_obsolete(&self.monitor.release)
    }
}

#[cfg(all(test, feature = "sim"))]
mod tests {
    use std::sync::Arc;

    use crate::Options;
    use crate::io::sim::SimDisk;
    use crate::lsn::SegmentId;

    /// The file may have the originals of the relocated records in that block.
    #[test]
    fn the_end_of_a_quarantine_proves_the_last_block_durable() {
        let open = |disk: SimDisk| {
            Options::new().segment_size(64 << 10).threads(false).open_on(Arc::new(disk)).unwrap()
        };
        let disk = SimDisk::new();
        disk.set_space(Some(512 << 10));
        let wal = open(disk.clone());
        while wal.append([7; 100]).is_ok() {}
        wal.end_quarantine(SegmentId::new(1000)).unwrap();
        assert_eq!(open(disk.kill()).recovery().rewritten, 0);
    }
}
