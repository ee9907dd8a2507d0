//! Writes the snapshot files of many groups with one sync of their directory.
//!
//! Each file has an fsync of its own. A sync of the whole file system would wait for the dirty
//! pages of other programs, and report their errors.

use std::sync::Arc;

use super::files::{Meta, SnapshotDir};
use super::writer::FileWriter;
use crate::Error;
use crate::raft::store::state::SnapshotRef;

/// Snapshot files of one directory whose names are not durable yet. The caller discards the files
/// to which it does not refer in the end.
#[derive(Debug, Default)]
pub(crate) struct NewFiles {
    /// Only this file stays open. It shows whether the directory is still in its place.
    newest: Option<FileWriter>,
    /// A failed sync has lost files whose references were already returned.
    failure: Option<Error>,
}

impl NewFiles {
    /// Writes a file. Nothing may refer to it before [`NewFiles::sync`] has succeeded.
    pub(crate) fn write(
        &mut self,
        directory: &Arc<SnapshotDir>,
        meta: &Meta<'_>,
        data: &[u8],
    ) -> Result<SnapshotRef, Error> {
        let mut writer = FileWriter::create(directory, meta)?;
        writer.take_all(data)?;
        let file = writer.write_ends()?;
        writer.sync()?;
        writer.rename()?;
        if let Some(mut previous) = self.newest.replace(writer) {
            previous.keep();
        }
        Ok(file)
    }

    /// Makes the names of all files durable.
    pub(crate) fn sync(&mut self) -> Result<(), Error> {
        if let Some(mut newest) = self.newest.take() {
            match newest.sync_directory() {
                Ok(()) => newest.keep(),
                Err(e) => self.failure = Some(e),
            }
        }
        self.failure.clone().map_or(Ok(()), Err)
    }
}
