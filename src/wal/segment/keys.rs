//! The keys that a segment needs, and the encryption of its footer.
//!
//! A summary's head repeats the state of groups, so an encrypted log encrypts it. In front of it
//! the footer lists the segment's keys and codecs, so that an open can check them without reading
//! the records.

use super::{RecordHead, SegmentReader, Summary, TOMBSTONE};
use crate::error::{Error, KeyId, Result};
use crate::format::encrypted::{CODEC, Envelope, FooterHead, Needs, footer_context};
use crate::format::record::DATE;
use crate::wal::codec::cipher::{ENCRYPT, KeyUsage};

impl SegmentReader {
    /// The summary as the footer stores it.
    pub(crate) fn encrypt_summary(&self, summary: &Summary) -> Result<Summary> {
        let Some(cipher) = self.decoder.keys().cipher() else { return Ok(summary.clone()) };
        let mut encryptor = cipher.encryptor();
        // The log has every key and codec that its records need, so there may be nothing to find.
        let has_choice = cipher.keys().len() > 1 || !self.decoder.codecs().is_empty();
        let mut needs = if has_choice { self.needs_of_records() } else { Needs::default() };
        needs.keys.insert(encryptor.key());
        let context = footer_context(self.id(), self.first_lsn(), &needs);
        let mut envelope = Vec::new();
        encryptor
            .encrypt(&[&summary.head], None, &context, &mut envelope)
            .map_err(Error::at(ENCRYPT, self.path()))?;
        Ok(Summary {
            head: FooterHead { needs, envelope: &envelope }.encode().into(),
            body: summary.body.clone(),
        })
    }

    /// The summary that the footer stores as `stored`; `None` if it cannot be decrypted. The
    /// records then take its place, and report the reason.
    pub(crate) fn decrypt_summary(&self, stored: &Summary) -> Option<Summary> {
        let Some(FooterHead { needs, envelope }) = FooterHead::decode(&stored.head) else {
            return Some(stored.clone());
        };
        let context = footer_context(self.id(), self.first_lsn(), &needs);
        let head = self.decoder.keys().decrypt_without_codec(envelope, &context).ok()?;
        Some(Summary { head: head.into(), body: stored.body.clone() })
    }

    /// Fails unless this reader has every key that the segment needs.
    pub(crate) fn check_keys(&self) -> Result<()> {
        if self.decoder.has_own_codec(CODEC) {
            return Ok(());
        }
        self.require_keys(&self.needs())
    }

    /// Fails unless this reader has every key and every codec that the segment needs.
    pub(crate) fn check_keys_and_codecs(&self) -> Result<()> {
        let needs = self.needs();
        self.require_keys(&needs)?;
        match needs.codecs.into_iter().find(|id| !self.decoder.knows(*id)) {
            Some(id) => Err(Error::UnknownCodec { file: self.path().to_owned(), lsn: self.first_lsn(), id }),
            None => Ok(()),
        }
    }

    fn require_keys(&self, needs: &Needs) -> Result<()> {
        let checked = needs.keys.iter().try_for_each(|key| self.decoder.keys().require(*key));
        checked.map_err(|missing| missing.at(self.path().to_owned(), 0))
    }

    /// Adds the keys of the footer and of all records to `usage`.
    ///
    /// # Errors
    /// The first read error or corruption. `usage` then has the keys of all other records.
    pub(crate) fn add_key_usage(&self, usage: &mut KeyUsage) -> Result<()> {
        usage.keys.extend(self.needs_of_footer().unwrap_or_default().keys);
        // The unwritten space of a recycled file has older bytes. An encrypted log recycles only
        // the files that it has written itself.
        if self.segment.generation.recycled && self.encrypted_heads().next().is_none() {
            usage.stale.push(self.path().to_owned());
        }
        let mut failure = None;
        let reader = self.for_one_pass();
        for head in reader.salvage() {
            failure = failure.or(head.and_then(|head| reader.add_record(&head, usage)).err());
        }
        failure.map_or(Ok(()), Err)
    }

    /// Whether the segment has a footer that lists the keys of its records.
    pub(crate) fn lists_keys(&self) -> bool {
        self.needs_of_footer().is_some_and(|needs| !needs.keys.is_empty())
    }

    /// The key of the newest encrypted record that can be read.
    pub(crate) fn newest_key(&self) -> Option<KeyId> {
        self.encrypted_heads()
            .filter_map(|head| self.envelope_of(&head).ok()?)
            .last()
            .map(|envelope| envelope.key)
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

    fn needs(&self) -> Needs {
        self.needs_of_footer().unwrap_or_else(|| self.needs_of_records())
    }

    /// `None` without a footer. A footer from before the log was encrypted lists nothing.
    fn needs_of_footer(&self) -> Option<Needs> {
        let stored = self.stored_summary()?;
        Some(FooterHead::decode(&stored.head).map(|head| head.needs).unwrap_or_default())
    }

    /// The needs of the records that can be read. Reads and scrubs report the others.
    fn needs_of_records(&self) -> Needs {
        let mut needs = Needs::default();
        let reader = self.for_one_pass();
        for head in reader.salvage().flatten() {
            match head.codec {
                Some(CODEC) => {
                    let Ok(Some(envelope)) = reader.envelope_of(&head) else { continue };
                    needs.keys.insert(envelope.key);
                    needs.codecs.extend(envelope.codec);
                }
                Some(TOMBSTONE) => {}
                codec => needs.codecs.extend(codec),
            }
        }
        needs
    }

    fn add_record(&self, head: &RecordHead, usage: &mut KeyUsage) -> Result<()> {
        match head.codec {
            Some(CODEC) => usage.keys.extend(self.envelope_of(head)?.map(|envelope| envelope.key)),
            Some(TOMBSTONE) => {}
            // This may be an empty payload, followed by the append time of a relocated entry.
            _ if head.payload_len as usize == DATE => {
                usage.has_plain_text |= !self.read_stored(head.lsn)?.bytes().is_empty();
            }
            _ => usage.has_plain_text |= head.payload_len > 0,
        }
        Ok(())
    }

    /// The payload is verified first, so that a flipped bit is never taken for a missing key.
    fn envelope_of(&self, head: &RecordHead) -> Result<Option<Envelope>> {
        let record = self.read_stored(head.lsn)?;
        Ok(Envelope::decode(record.bytes()).ok().map(|(envelope, _)| envelope))
    }
}
