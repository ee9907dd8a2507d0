//! The keys that an open log needs.

use std::collections::BTreeSet;
use std::path::PathBuf;

use super::Wal;
use super::codec::cipher::{KeyUsage, Keys, Scope};
use super::commit::Batch;
use super::leftovers::Leftovers;
use crate::error::{Error, KeyId, Result};
use crate::format::segment::parse_file_name;
use crate::io::sync_names;
use crate::lsn::SegmentId;

/// # Encryption
impl Wal {
    /// The encryption keys that the log's segments need. It syncs the log and reads all records.
    ///
    /// For a Raft log, call `RaftLog::key_usage` instead, which includes the snapshots.
    ///
    /// While a quarantined file cannot be read completely, all of the log's keys count as needed.
    ///
    /// # Errors
    /// [`Error::Corruption`] for a corrupt record, unless its segment's footer lists the keys;
    /// [`Error::Io`] when a segment cannot be read; as [`Wal::commit`].
    pub fn key_usage(&self) -> Result<KeyUsage> {
        self.log.opener.check()?;
        self.keys().search(Scope::Segments, || self.search_segments())
    }

    /// Calls `Encryption::reload` on the log's keys, and returns the current key; `None` if the log
    /// was opened without encryption.
    ///
    /// # Errors
    /// The error of the keys' provider.
    #[doc(hidden)]
    pub fn reload_keys(&self) -> Result<Option<KeyId>, Box<dyn std::error::Error + Send + Sync>> {
        self.keys().cipher().map(|cipher| cipher.reload_keys()).transpose()
    }

    fn search_segments(&self) -> Result<KeyUsage> {
        // In this order: data under a key that is no longer in use has been submitted by now.
        let keys = self.keys().cipher().map(|cipher| cipher.keys_in_use()).unwrap_or_default();
        let mut usage = KeyUsage { keys, ..KeyUsage::default() };
        let _hold = self.hold_all()?;
        self.commit(Batch::new())?;
        let mut live = BTreeSet::new();
        for segment in self.segments() {
            match self.segment_reader(segment.id) {
                Ok(reader) => {
                    live.insert(reader.file_name().to_owned());
                    match reader.add_key_usage(&mut usage) {
                        // The footer does not say whether the corrupt record is encrypted.
                        Err(Error::Corruption(_)) if reader.lists_keys() => {
                            usage.stale.push(reader.path().into())
                        }
                        added => added?,
                    }
                }
                Err(Error::Released { .. }) => {}
                Err(e) => return Err(e),
            }
        }
        for id in self.quarantined() {
            // Read errors are expected here, but the records may become readable again.
            if self.quarantined_reader(id).is_none_or(|reader| reader.add_key_usage(&mut usage).is_err()) {
                usage.keys.extend(self.keys().cipher().map(|cipher| cipher.keys()).unwrap_or_default());
            }
        }
        let leftovers = Leftovers::find(&**self.disk(), &live);
        usage.unchecked = leftovers.copies;
        usage.stale.extend(leftovers.stale);
        // Their unreadable records are not known to be encrypted.
        usage.stale.extend(leftovers.quarantined);
        usage.stale.sort();
        usage.stale.dedup();
        Ok(usage)
    }

    /// Keeps every record that the log has now.
    fn hold_all(&self) -> Result<super::manager::Hold> {
        loop {
            match self.hold(self.first_lsn()) {
                Err(Error::Released { .. }) => {}
                held => return held,
            }
        }
    }

    pub(crate) fn keys(&self) -> &Keys {
        self.log.decoder().keys()
    }

    /// The files and directories that may have bytes from before the call of
    /// [`Wal::discard_stale_files`] that returned `first_clean`.
    pub(crate) fn files_from_before(&self, first_clean: SegmentId) -> Vec<PathBuf> {
        let disk = self.disk();
        let live: BTreeSet<String> = self.segment_names().into_iter().collect();
        let Leftovers { copies, quarantined, stale } = Leftovers::find(&**disk, &live);
        let mut files: Vec<PathBuf> =
            live.iter().map(|name| disk.path_of(name)).chain(quarantined).chain(stale).collect();
        files.retain(|path| {
            let segment = path.file_name().and_then(|name| parse_file_name(name.to_str()?));
            segment.is_none_or(|(id, _)| id < first_clean)
        });
        [files, copies].concat()
    }

    /// Keeps a plain log from recycling the files that may have records under an earlier key. A
    /// repair that rebuilds the superblock would bring those back, after the key has been removed.
    pub(super) fn discard_files_of_earlier_keys(&self) -> Result<()> {
        let Some(cipher) = self.keys().cipher() else { return Ok(()) };
        let keys = cipher.keys_in_use();
        let mut recyclable = self.log.keys_of_recyclable.lock();
        if *recyclable != keys {
            self.log.segments.discard_stale_files()?;
            *recyclable = keys;
        }
        Ok(())
    }

    /// Deletes the recycled files, and recycles no file that exists now. Returns the id from which
    /// on segments have no stale bytes from before this call.
    pub(crate) fn discard_stale_files(&self) -> Result<SegmentId> {
        self.log.pipeline.check_usable()?;
        let _at_work = self.log.pipeline.begin_work();
        self.log.segments.discard_stale_files()
    }

    /// Deletes what a standby has of the released segments, and makes all deletions durable.
    pub(crate) fn finish_discarding(&self) -> Result<()> {
        self.log.pipeline.check_usable()?;
        let _at_work = self.log.pipeline.begin_work();
        self.log.segments.delete_released_block_copies()?;
        match sync_names(&**self.disk()) {
            // A failed disk keeps its files until it recovers, and they are reported as leftovers.
            Err(_) if self.log.dirs.pair().is_some() => Ok(()),
            synced => synced,
        }
    }
}
