//! Space accounting for a simulated file: the extra space that a write needs.
//!
//! ```text
//!                 reserved    written once    written again
//!  in place       nothing     nothing         nothing
//!  copy-on-write  nothing     nothing         a second extent, until the next sync
//!  shared         a new extent, once: the old one belongs to the copy
//! ```

use std::ops::Range;

use super::SECTOR;

/// The allocation state of each sector of a file. Sectors beyond the end of these vectors are
/// unwritten and unshared.
#[derive(Clone, Debug, Default)]
pub(super) struct Extents {
    written: Vec<bool>,
    /// Sectors shared with a reflink copy. Their space is charged to the copy.
    shared: Vec<bool>,
    /// Sectors that occupy two extents, the old and the new, until the next sync.
    twice: Vec<bool>,
    /// Copy-on-write is disabled for this file.
    pub(super) in_place: bool,
}

fn set(list: &mut Vec<bool>, at: usize) {
    if list.len() <= at {
        list.resize(at + 1, false);
    }
    if let Some(flag) = list.get_mut(at) {
        *flag = true;
    }
}

fn clear(list: &mut [bool], at: usize) {
    if let Some(flag) = list.get_mut(at) {
        *flag = false;
    }
}

fn is_set(list: &[bool], at: usize) -> bool {
    list.get(at).copied().unwrap_or_default()
}

fn bytes(list: &[bool]) -> u64 {
    (list.iter().filter(|set| **set).count() * SECTOR) as u64
}

/// The sectors that hold these bytes.
pub(super) fn sectors(bytes: Range<usize>) -> Range<usize> {
    bytes.start / SECTOR..bytes.end.div_ceil(SECTOR)
}

impl Extents {
    /// The extents of a fully written file of this length.
    pub(super) fn of_written(len: usize) -> Self {
        Extents { written: vec![true; len.div_ceil(SECTOR)], ..Extents::default() }
    }

    /// Whether writing this sector needs new space. `copies` says whether the disk is
    /// copy-on-write.
    pub(super) fn needs_place(&self, sector: usize, copies: bool) -> bool {
        let copied =
            copies && !self.in_place && is_set(&self.written, sector) && !is_set(&self.twice, sector);
        copied || is_set(&self.shared, sector)
    }

    /// Records a write to the sector.
    pub(super) fn write(&mut self, sector: usize, copies: bool) {
        if self.needs_place(sector, copies) && !is_set(&self.shared, sector) {
            set(&mut self.twice, sector);
        }
        clear(&mut self.shared, sector);
        set(&mut self.written, sector);
    }

    /// Frees the old extents of overwritten sectors.
    pub(super) fn sync(&mut self) {
        self.twice.clear();
    }

    pub(super) fn resize(&mut self, len: usize) {
        for list in [&mut self.written, &mut self.shared, &mut self.twice] {
            list.truncate(len.div_ceil(SECTOR));
        }
    }

    /// The space charged to the file, given its length.
    pub(super) fn own_bytes(&self, len: usize) -> u64 {
        len as u64 - self.shared_bytes(len) + bytes(&self.twice)
    }

    /// Shares the written sectors with a reflink copy. Returns the space that is now charged to the
    /// copy.
    pub(super) fn share(&mut self, len: usize) -> u64 {
        let before = self.shared_bytes(len);
        self.shared.clone_from(&self.written);
        self.shared_bytes(len) - before
    }

    /// Number of bytes that are shared, in a file of this length: it may end within a sector.
    pub(super) fn shared_bytes(&self, len: usize) -> u64 {
        bytes(&self.shared).min(len as u64)
    }

    /// Gives the shared sectors their own extents.
    pub(super) fn unshare(&mut self) {
        self.shared.clear();
    }
}
