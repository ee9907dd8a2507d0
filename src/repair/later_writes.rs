//! Detects whether the application has written to a log since its repair, so that an undo would
//! discard acknowledged data.
//!
//! A repair ends by recording the end of the log in its undo directory, as the name of an empty
//! file. An interrupted repair has no such file, nor has one of an earlier release, and then no
//! write is detected.

use std::sync::Arc;

use super::replica_files::is_raft_log;
use super::undo_dir::{create_empty, remove_if_present};
use crate::error::{Error, Result};
use crate::format::UNFINISHED_UNDO;
use crate::inspect::view::LogView;
use crate::io::{Disk, names, sync_names};
use crate::lsn::Lsn;
use crate::wal::segment::SegmentReader;

const END_PREFIX: &str = "end-";

/// An undo leaves this file in the undo directory before it discards later writes. If that undo is
/// interrupted, the log no longer shows them.
const WRITTEN_SINCE: &str = "written-since";

/// The repaired log has groups. The labels of any other log are its writer's own.
const HAS_GROUPS: &str = "has-groups";

/// The repair has left a log that is known to lack its end.
const LACKS_END: &str = "lacks-end";

/// The label kind of the lost-data mark, which the open of a Raft log may write.
pub(crate) const MARK_KIND: u8 = 0xc1;

/// Whether a record puts or deletes one of the keys that accompany the marks. A record that cannot
/// be read counts as the application's.
fn is_restore_key(segment: &SegmentReader, lsn: Lsn, kind: u8) -> bool {
    if !matches!(kind, 0xf4 | 0xf5) {
        return false;
    }
    let Ok(record) = segment.read(lsn) else { return false };
    // The key follows its length.
    record.payload().get(2..).is_some_and(|key| key.starts_with(b"\xff\xffseawall/restored/"))
}

/// Whether a record with this label kind only repeats an entry, a state or a key for a purge. The
/// tests of `groups::codec` compare these numbers with its own.
pub(crate) fn is_relocation(kind: u8) -> bool {
    matches!(kind, 0xa0..=0xbf | 0xe0 | 0xf2 | 0xf6)
}

/// `None` if not even the identity of the log can be read.
pub(super) fn view_of(disk: &Arc<dyn Disk>) -> Result<Option<LogView>> {
    match LogView::open_damaged_on(disk) {
        Ok(view) => Ok(Some(view)),
        Err(Error::Corruption(_) | Error::Foreign { .. } | Error::Standby { .. }) => Ok(None),
        Err(e) => Err(e),
    }
}

/// Records the end of the repaired log.
pub(super) fn record_end(disk: &Arc<dyn Disk>, undo_dir: &Arc<dyn Disk>) -> Result<()> {
    let Some(view) = view_of(disk)? else { return Ok(()) };
    if lacks_records_from(&view, view.end_lsn()) {
        create_empty(undo_dir, LACKS_END)?;
    }
    create_empty(undo_dir, &format!("{END_PREFIX}{}", view.end_lsn().get()))
}

/// Records that a purge of the repaired log may relocate records.
pub(super) fn record_groups(undo_dir: &Arc<dyn Disk>) -> Result<()> {
    create_empty(undo_dir, HAS_GROUPS)
}

/// Whether the log proves that it had records from `lsn` on, which it has lost.
fn lacks_records_from(view: &LogView, lsn: Lsn) -> bool {
    view.damage().is_some_and(|damage| damage.lsns.start >= lsn && damage.lsns.end > lsn)
}

fn parse_end(name: &str) -> Option<Lsn> {
    name.strip_prefix(END_PREFIX)?.parse().ok().map(Lsn::new)
}

/// Whether the log in `disk` has been written to since the repair that made `undo_dir`.
///
/// # Errors
/// [`Error::Io`].
#[doc(hidden)]
pub fn is_written_since(disk: &Arc<dyn Disk>, undo_dir: &Arc<dyn Disk>) -> Result<bool> {
    let saved = names(&**undo_dir)?;
    if saved.iter().any(|name| name == WRITTEN_SINCE) {
        return Ok(true);
    }
    let Some(end) = saved.iter().find_map(|name| parse_end(name)) else { return Ok(false) };
    // The records of the earlier state may be back already.
    if names(&**disk)?.iter().any(|name| name == UNFINISHED_UNDO) {
        return Ok(false);
    }
    let Some(view) = view_of(disk)? else { return Ok(false) };
    // If the log no longer includes that position, nothing shows what was written after it.
    let first = view.segments().first().map_or(Lsn::ZERO, |segment| segment.first_lsn());
    if end < first || view.end_lsn() < end {
        return Ok(true);
    }
    if lacks_records_from(&view, end) && !saved.iter().any(|name| name == LACKS_END) {
        return Ok(true);
    }
    let is_raft = is_raft_log(disk)?;
    let has_groups = is_raft || saved.iter().any(|name| name == HAS_GROUPS);
    for segment in view.segments().iter().filter(|segment| segment.end_lsn() > end) {
        let is_mark = |lsn, kind| kind == MARK_KIND || is_restore_key(segment, lsn, kind);
        let is_maintenance =
            |lsn, kind| (has_groups && is_relocation(kind)) || (is_raft && is_mark(lsn, kind));
        for head in segment.salvage() {
            let is_write = match head {
                Ok(head) => {
                    head.lsn >= end && !head.label.is_some_and(|label| is_maintenance(head.lsn, label.kind))
                }
                Err(Error::Corruption(corruption)) => corruption.lsns.start >= end,
                Err(e) => return Err(e),
            };
            if is_write {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Durably records that an undo is about to discard later writes.
pub(super) fn record_discard(undo_dir: &Arc<dyn Disk>) -> Result<()> {
    create_empty(undo_dir, WRITTEN_SINCE)
}

/// Removes the recorded end, which says nothing about the restored log.
pub(super) fn remove_end(undo_dir: &Arc<dyn Disk>) -> Result<()> {
    for name in names(&**undo_dir)? {
        if parse_end(&name).is_some() {
            remove_if_present(undo_dir, &name)?;
        }
    }
    sync_names(&**undo_dir)
}
