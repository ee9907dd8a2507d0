//! Upgrades a log of plain records by copying its segments. Records keep their LSNs.

use std::path::Path;
use std::sync::Arc;

use seawall::LogView;
use seawall::format::segment::parse_file_name;
use seawall::format::superblock::FILE_NAME;
use seawall::io::{Access, Disk, copy_first, open_directory, sync_names};
use seawall::repair::OfflineLog;

use crate::failure::Failure;
use crate::style;

/// Copies the live segments and the superblock, syncs them, and verifies the result.
pub(super) fn segments(log: &LogView, old: &Arc<dyn Disk>, at: &Path) -> Result<(), Failure> {
    let new = open_directory(at)?;
    let lock = OfflineLog::lock(&new)?;
    let is_kept = |name: &String| parse_file_name(name).is_some_and(|(id, _)| id >= log.oldest());
    let names: Vec<String> = old.list()?.into_iter().filter(is_kept).collect();
    let bar = style::bar(names.len() as u64, "segments copied");
    for name in names.iter().map(String::as_str).chain([FILE_NAME]) {
        copy(&**old, &*new, name)
            .map_err(|e| Failure::Undone(format!("copying {}: {e}", old.path().join(name).display())))?;
        bar.inc(1);
    }
    bar.finish_and_clear();
    sync_names(&*new)?;
    drop(lock);
    let report = seawall::verify(at)?;
    if report.is_ok() { Ok(()) } else { Err(Failure::Undone(format!("the new log is corrupt: {report}"))) }
}

fn copy(old: &dyn Disk, new: &dyn Disk, name: &str) -> std::io::Result<()> {
    let from = old.open(name, Access::Read)?;
    let to = new.create(name)?;
    // The log will overwrite this file in place. If the file system cannot guarantee space for
    // that, a full disk causes an error later.
    drop(to.write_in_place());
    copy_first(&*from, &*to, from.len()?)?;
    to.sync_all()
}
