//! Payload codecs: pluggable compression or encryption of individual records.
//!
//! ```text
//!  push ── parts ──> Codec::encode ──> record: id of the codec, stored bytes, their length and checksum
//!                                        │
//!  Record::payload <── Codec::decode <───┴─ read, and verified, first
//! ```
//!
//! **Invariants.** Each record header names the codec that encoded it, or none; the codec is never
//! guessed from the payload. A payload is decoded only after it passes its checksum. A log with a
//! codec rejects batches that were built without it; only records that are already in the log may
//! be rewritten unchanged.
//!
//! Encryption is a second stage, after the application's codec. Its records have a reserved codec
//! id, and their envelope names the codec of the first stage.

pub(crate) mod cipher;
mod encoder;
pub mod encryption;
#[cfg(feature = "lz4")]
mod lz4;

use std::fmt;
use std::num::NonZeroU16;
use std::sync::Arc;

#[cfg(feature = "lz4")]
pub use lz4::Lz4;

use crate::error::DecodeError;
use crate::format::encrypted::{self, Envelope, record_context};
use crate::lsn::Label;
use cipher::{Keys, NotDecrypted};
pub(crate) use encoder::{BatchEncryptor, Encoder, free_if_large};

/// Encodes and decodes payloads; see [`Options::codec`](crate::Options::codec).
///
/// Each record is encoded separately. Not encoded: labels, lengths, empty payloads, summaries in
/// footers, and files that a layer above keeps beside the log. For secrecy, use
/// encryption (`docs/operate/encryption.md`) instead of a codec.
///
/// The methods are called on the thread that pushes into a batch or reads, without holding any lock
/// of the log.
///
/// A codec's failure is returned as `Error::Undecodable`, never as corruption. `RecordHead::codec`
/// identifies a record's codec.
///
/// # Example
///
/// ```
/// use std::num::NonZeroU16;
/// use std::sync::Arc;
/// use seawall::{Codec, DecodeError, Options};
///
/// /// Drops trailing zeros, for records that are mostly empty pages.
/// struct WithoutTail;
///
/// impl Codec for WithoutTail {
///     fn id(&self) -> NonZeroU16 {
///         const { NonZeroU16::new(1000).unwrap() } // ids below 256 are reserved
///     }
///
///     fn encode(&self, payload: &[&[u8]], out: &mut Vec<u8>) -> bool {
///         let whole = payload.concat();
///         let used = whole.iter().rposition(|b| *b != 0).map_or(0, |last| last + 1);
///         out.extend_from_slice(&(whole.len() as u64).to_le_bytes());
///         out.extend_from_slice(&whole[..used]);
///         out.len() < whole.len() // false: store the payload unchanged
///     }
///
///     fn decode(&self, stored: &[u8], max_len: usize, out: &mut Vec<u8>) -> Result<(), DecodeError> {
///         let invalid = || DecodeError::Invalid("no length in front".into());
///         let (len, used) = stored.split_first_chunk().ok_or_else(invalid)?;
///         let len = u64::from_le_bytes(*len);
///         let fits = usize::try_from(len).ok().filter(|len| *len <= max_len); // check before allocating
///         let len = fits.ok_or(DecodeError::TooLong { len, max: max_len as u64 })?;
///         out.extend_from_slice(used);
///         out.resize(len, 0);
///         Ok(())
///     }
/// }
///
/// # let dir = tempfile::tempdir().unwrap();
/// let wal = Options::new().codec(Arc::new(WithoutTail)).open(dir.path())?;
/// let mut page = [0; 4096];
/// page[..5].copy_from_slice(b"hello");
/// let lsn = wal.append(page)?;
/// let record = wal.read(lsn)?;
/// assert_eq!((record.payload(), record.stored_len()), (&page[..], 8 + 5));
///
/// // A log that was written with a codec does not open without it.
/// wal.close()?;
/// drop(wal);
/// assert!(matches!(Options::new().open(dir.path()), Err(seawall::Error::UnknownCodec { .. })));
/// # Ok::<(), seawall::Error>(())
/// ```
pub trait Codec: Send + Sync {
    /// The codec's id, which is stored in each record. It must not change while the log holds
    /// records that the codec encoded. Ids below 256 are reserved for this crate.
    fn id(&self) -> NonZeroU16;

    /// Appends the encoded form of a payload, given in pieces, to `out`, which is empty. Returns
    /// `false` if the payload should be stored as it is; then `out` is ignored. A codec that
    /// encrypts must always return `true`; otherwise the payload is stored unencrypted.
    fn encode(&self, payload: &[&[u8]], out: &mut Vec<u8>) -> bool;

    /// Decodes `stored` and appends the payload to `out`, which is empty. If the payload would be
    /// longer than `max_len`, the codec must return an error before allocating memory for it.
    /// `stored` has been verified: up to a 32-bit checksum, it is what [`encode`](Codec::encode)
    /// produced.
    ///
    /// # Errors
    /// Why these bytes cannot be decoded.
    fn decode(&self, stored: &[u8], max_len: usize, out: &mut Vec<u8>) -> Result<(), DecodeError>;
}

/// The limit on a decoded payload. The writer's limit is not stored, so this is the format's.
const MAX_DECODED: usize = u32::MAX as usize;

/// Decodes stored payloads.
#[derive(Clone)]
pub(crate) struct Decoder {
    codecs: Vec<Arc<dyn Codec>>,
    keys: Keys,
}

/// Why a payload was not decoded.
#[derive(Debug)]
pub(crate) enum Refused {
    /// This codec is not known.
    Unknown(NonZeroU16),
    /// This codec failed.
    Failed(NonZeroU16, DecodeError),
    NotDecrypted(NotDecrypted),
}

impl fmt::Debug for Decoder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.codecs.iter().map(|codec| codec.id())).finish()
    }
}

impl Decoder {
    /// A decoder that knows no codec yet.
    pub(crate) const fn new() -> Self {
        Decoder { codecs: Vec::new(), keys: Keys::none() }
    }

    /// Adds a codec. Returns `false` if a different codec already has its id.
    pub(crate) fn add(&mut self, codec: Arc<dyn Codec>) -> bool {
        let same = self.codecs.iter().find(|known| known.id() == codec.id());
        if let Some(known) = same {
            return Arc::ptr_eq(known, &codec);
        }
        self.codecs.push(codec);
        true
    }

    pub(crate) fn codecs(&self) -> &[Arc<dyn Codec>] {
        &self.codecs
    }

    pub(crate) fn set_keys(&mut self, keys: Keys) {
        self.keys = keys;
    }

    pub(crate) fn keys(&self) -> &Keys {
        &self.keys
    }

    pub(crate) fn knows(&self, id: NonZeroU16) -> bool {
        self.has_own_codec(id) || (id == encrypted::CODEC && self.keys.cipher().is_some())
    }

    /// Whether the application has given a codec with this id. Low ids are reserved, but nothing
    /// has kept an application from using them.
    pub(crate) fn has_own_codec(&self, id: NonZeroU16) -> bool {
        self.codecs.iter().any(|codec| codec.id() == id)
    }

    pub(crate) fn decode(
        &self,
        id: NonZeroU16,
        label: Option<Label>,
        stored: &[u8],
    ) -> Result<Vec<u8>, Refused> {
        if id != encrypted::CODEC || self.has_own_codec(id) {
            return self.decode_with(id, stored);
        }
        let (envelope, sealed) = Envelope::decode(stored).map_err(|e| Refused::NotDecrypted(e.into()))?;
        let context = record_context(label, envelope.codec);
        let content = self.keys.decrypt(&envelope, sealed, &context).map_err(Refused::NotDecrypted)?;
        match envelope.codec {
            Some(inner) => self.decode_with(inner, &content),
            None => Ok(content),
        }
    }

    /// The stored payload of a record, for a copy with another label. An envelope authenticates its
    /// label, so its content is encrypted again, without being decoded. `None` if that fails.
    pub(crate) fn relabelled(
        &self,
        id: Option<NonZeroU16>,
        from: Option<Label>,
        to: Label,
        stored: &[u8],
    ) -> Option<Vec<u8>> {
        if id != Some(encrypted::CODEC) || self.has_own_codec(encrypted::CODEC) {
            return Some(stored.to_vec());
        }
        let (envelope, sealed) = Envelope::decode(stored).ok()?;
        let content = self.keys.decrypt(&envelope, sealed, &record_context(from, envelope.codec)).ok()?;
        let context = record_context(Some(to), envelope.codec);
        let mut copy = Vec::new();
        self.keys.cipher()?.encryptor().encrypt(&[&content], envelope.codec, &context, &mut copy).ok()?;
        Some(copy)
    }

    fn decode_with(&self, id: NonZeroU16, stored: &[u8]) -> Result<Vec<u8>, Refused> {
        let codec = self.codecs.iter().find(|codec| codec.id() == id).ok_or(Refused::Unknown(id))?;
        let mut payload = Vec::new();
        codec.decode(stored, MAX_DECODED, &mut payload).map_err(|e| Refused::Failed(id, e))?;
        if payload.len() > MAX_DECODED {
            let too_long = DecodeError::TooLong { len: payload.len() as u64, max: MAX_DECODED as u64 };
            return Err(Refused::Failed(id, too_long));
        }
        Ok(payload)
    }
}
