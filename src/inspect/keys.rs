//! The encryption keys of a log that is not open.

use super::view::LogView;
use crate::error::{Error, Result};
use crate::format::encrypted;
use crate::format::superblock::FILE_NAME;
use crate::wal::codec::cipher::{KeyUsage, Keys};
use crate::wal::leftovers::Leftovers;
use crate::wal::options::Options;
use crate::wal::segment::SegmentReader;

impl LogView {
    /// Fails unless the view has every key that the segments need. An encrypted log needs some key
    /// even before its first encrypted record, because it does not open without one.
    ///
    /// # Errors
    /// [`Error::MissingKey`].
    #[doc(hidden)]
    pub fn check_keys(&self) -> Result<()> {
        // A corrupt log may have lost the superblock that says whether it is encrypted.
        if !self.is_encrypted() && self.damage().is_none() {
            return Ok(());
        }
        if self.has_keys().get().is_none() {
            self.segments().iter().try_for_each(SegmentReader::check_keys)?;
            self.has_keys().get_or_init(|| ());
        }
        if self.missing_codec() == Some(encrypted::CODEC) {
            return Err(Error::MissingKey { file: self.path().to_owned(), key: None, given: Vec::new() });
        }
        Ok(())
    }

    /// Fails if an open with this view's keys and codecs would be refused for lack of one.
    pub(crate) fn check_keys_and_codecs(&self) -> Result<()> {
        self.check_keys()?;
        if let Some(id) = self.missing_codec() {
            return Err(Error::UnknownCodec { file: self.path().join(FILE_NAME), lsn: self.end_lsn(), id });
        }
        if self.is_encrypted() && self.keys().cipher().is_some() {
            self.segments().iter().try_for_each(SegmentReader::check_keys_and_codecs)?;
        }
        Ok(())
    }

    /// The keys that the segments need. Reads all records.
    ///
    /// # Errors
    /// [`Error::Io`]; [`Error::Corruption`] for a missing or corrupt segment, which may hide a key.
    #[doc(hidden)]
    pub fn key_usage(&self) -> Result<KeyUsage> {
        if let Some(damage) = self.damage() {
            return Err(damage.clone().into());
        }
        let mut usage = KeyUsage::default();
        self.segments().iter().try_for_each(|segment| segment.add_key_usage(&mut usage))?;
        let live = self.segments().iter().map(|segment| segment.file_name().to_owned()).collect();
        let Leftovers { copies, quarantined, stale } = Leftovers::find(&**self.disk(), &live);
        usage.unchecked = [copies, quarantined].concat();
        usage.stale.extend(stale);
        Ok(usage)
    }

    /// Decrypts every record for which the view has the key, and returns each segment's first
    /// failure. Corruption is left to verification.
    #[doc(hidden)]
    #[must_use]
    pub fn authenticate(&self) -> Vec<Error> {
        if !self.is_encrypted() || self.keys().cipher().is_none() {
            return Vec::new();
        }
        self.segments().iter().filter_map(SegmentReader::first_undecryptable).collect()
    }

    /// `options` for a tool that appends to this log. The tool may hold the keys of several
    /// members, and the application must be able to read what it writes. So a plain log stays
    /// plain, and an encrypted one continues with the key of its newest record.
    #[doc(hidden)]
    #[must_use]
    pub fn keeping_encryption(&self, options: Options) -> Options {
        if !self.is_encrypted() {
            return options.with_keys(Keys::none());
        }
        let newest = self.segments().iter().rev().find_map(SegmentReader::newest_key);
        match options.keys().cipher().zip(newest).and_then(|(cipher, key)| cipher.with_current(key)) {
            Some(cipher) => options.with_keys(Keys::of(cipher)),
            // The open reports a missing key.
            None => options,
        }
    }

    pub(crate) fn keys(&self) -> Keys {
        self.segments().first().map_or(Keys::none(), |segment| segment.decoder.keys().clone())
    }
}
