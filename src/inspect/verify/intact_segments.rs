//! The sealed segments that an earlier pass has found intact.
//!
//! Corruption is confirmed by a second pass, and a repair verifies each of its steps. A sealed
//! segment never changes under its name, so those passes read only the other segments again.

use std::collections::HashMap;

use crate::error::Result;
use crate::format::segment::Predecessor;
use crate::lsn::Lsn;
use crate::wal::recovery::{ChainSegment, Counts, scan_sealed};

/// By file name.
#[derive(Clone, Debug, Default)]
pub(crate) struct IntactSegments(HashMap<String, IntactSegment>);

#[derive(Clone, Copy, Debug)]
struct IntactSegment {
    /// The digest in here covers the salt, and so identifies the file's generation.
    end: Predecessor,
    counts: Counts,
}

impl IntactSegments {
    /// Like [`scan_sealed`], unless the segment is known to be intact up to this end.
    pub(super) fn scan(
        &mut self,
        member: &ChainSegment,
        end: &Predecessor,
        covered: Lsn,
    ) -> Result<Option<Counts>> {
        let name = &member.segment.name;
        if let Some(known) = self.0.get(name).filter(|known| known.end == *end) {
            return Ok(Some(known.counts));
        }
        let counts = scan_sealed(member, end, covered)?;
        if let Some(counts) = counts {
            self.0.insert(name.clone(), IntactSegment { end: *end, counts });
        }
        Ok(counts)
    }

    /// A copy for a directory in which these files differ.
    #[must_use]
    pub(crate) fn without(&self, is_changed: impl Fn(&str) -> bool) -> IntactSegments {
        let mut unchanged = self.clone();
        unchanged.0.retain(|name, _| !is_changed(name));
        unchanged
    }
}
