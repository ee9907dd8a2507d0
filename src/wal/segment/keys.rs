//! The keys that a segment needs, and the encryption of its footer.
//!
//! A summary's head repeats the state of groups, so an encrypted log encrypts it. In front of it
//! the footer lists the segment's keys, so that an open can check them without reading the records.

use std::collections::BTreeSet;

use super::{RecordHead, SegmentReader, Summary, TOMBSTONE};
use crate::error::{Error, KeyId, Result};
use crate::format::encrypted::{CODEC, Envelope, FooterHead, footer_context};
use crate::wal::codec::cipher::{ENCRYPT, KeyUsage};

impl SegmentReader {
    /// The summary as the footer stores it.
    pub(crate) fn encrypt_summary(&self, summary: &Summary) -> Result<Summary> {
        let Some(cipher) = self.decoder.keys().cipher() else { return Ok(summary.clone()) };
        let mut encryptor = cipher.encryptor();
        let mut keys = BTreeSet::from([encryptor.key()]);
        // The log has every key that its records need, so with one key there is nothing to find.
        if cipher.keys().len() > 1 {
            keys.extend(self.readable_keys());
        }
        let context = footer_context(self.id(), self.first_lsn(), &keys);
        let mut envelope = Vec::new();
        encryptor
            .encrypt(&[&summary.head], None, &context, &mut envelope)
            .map_err(Error::at(ENCRYPT, self.path()))?;
        Ok(Summary {
            head: FooterHead { keys, envelope: &envelope }.encode().into(),
            body: summary.body.clone(),
        })
    }

    /// The summary that the footer stores as `stored`; `None` if it cannot be decrypted. The
    /// records then take its place, and report the reason.
    pub(crate) fn decrypt_summary(&self, stored: &Summary) -> Option<Summary> {
        let Some(FooterHead { keys, envelope }) = FooterHead::decode(&stored.head) else {
            return Some(stored.clone());
        };
        let context = footer_context(self.id(), self.first_lsn(), &keys);
        let head = self.decoder.keys().decrypt_without_codec(envelope, &context).ok()?;
        Some(Summary { head: head.into(), body: stored.body.clone() })
    }

    /// Fails unless this reader has every key that the segment needs.
    pub(crate) fn check_keys(&self) -> Result<()> {
        if self.decoder.has_own_codec(CODEC) {
            return Ok(());
        }
        let needed = self.footer_keys().unwrap_or_else(|| self.readable_keys());
        let checked = needed.into_iter().try_for_each(|key| self.decoder.keys().require(key));
        checked.map_err(|missing| missing.at(self.path().to_owned(), 0))
    }

    /// Adds the keys of the footer and of all records to `usage`. Corrupt records need no key.
    ///
    /// # Errors
    /// The first read error. `usage` then has the keys of all other records.
    pub(crate) fn add_key_usage(&self, usage: &mut KeyUsage) -> Result<()> {
        usage.keys.extend(self.footer_keys().unwrap_or_default());
        let mut failure = None;
        for head in self.salvage() {
            match head.and_then(|head| self.add_record(&head, usage)) {
                Ok(()) | Err(Error::Corruption(_)) => {}
                Err(e) => failure = failure.or(Some(e)),
            }
        }
        failure.map_or(Ok(()), Err)
    }

    /// The key of the newest encrypted record that can be read.
    pub(crate) fn newest_key(&self) -> Option<KeyId> {
        self.encrypted_heads().filter_map(|head| self.key_of(&head).ok()?).last()
    }

    /// The first record that passes its checksum but cannot be decrypted, as an error.
    pub(crate) fn first_undecryptable(&self) -> Option<Error> {
        let errors = self.encrypted_heads().filter_map(|head| self.read(head.lsn).err());
        errors
            .into_iter()
            .find(|e| matches!(e, Error::NotAuthentic { .. } | Error::UnsupportedVersion { .. }))
    }

    pub(crate) fn encrypted_heads(&self) -> impl Iterator<Item = RecordHead> {
        self.salvage().flatten().filter(|head| head.codec == Some(CODEC))
    }

    /// `None` without a footer. A footer from before the log was encrypted lists no keys.
    fn footer_keys(&self) -> Option<BTreeSet<KeyId>> {
        let stored = self.stored_summary()?;
        Some(FooterHead::decode(&stored.head).map(|head| head.keys).unwrap_or_default())
    }

    /// The keys of the records that can be read. Reads and scrubs report the others.
    fn readable_keys(&self) -> BTreeSet<KeyId> {
        let mut keys = BTreeSet::new();
        keys.extend(self.encrypted_heads().filter_map(|head| self.key_of(&head).ok()?));
        keys
    }

    fn add_record(&self, head: &RecordHead, usage: &mut KeyUsage) -> Result<()> {
        match head.codec {
            Some(CODEC) => usage.keys.extend(self.key_of(head)?),
            Some(TOMBSTONE) => {}
            _ => usage.has_plain_text |= head.payload_len > 0,
        }
        Ok(())
    }

    /// The payload is verified first, so that a flipped bit is never taken for a missing key.
    fn key_of(&self, head: &RecordHead) -> Result<Option<KeyId>> {
        let record = self.read_stored(head.lsn)?;
        Ok(Envelope::decode(record.bytes()).ok().map(|(envelope, _)| envelope.key))
    }
}
