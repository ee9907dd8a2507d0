//! The log's view of encryption. Only the implementation needs the feature `encryption`, so a build
//! without it still recognizes encrypted data and names the key.

use std::collections::BTreeSet;
use std::num::NonZeroU16;
use std::path::PathBuf;
use std::sync::Arc;
use std::{fmt, io};

use crate::error::{Error, KeyId};
use crate::format::encrypted::{Envelope, NoEnvelope, VERSION};

/// The operation that an [`Error::Io`] names when [`Encryptor::encrypt`] fails.
pub(crate) const ENCRYPT: &str = "encrypt data for";

/// A set of keys, one of which is current. Keys are never removed from it.
pub(crate) trait Cipher: fmt::Debug + Send + Sync {
    /// An encryptor for the current key.
    fn encryptor(&self) -> Box<dyn Encryptor>;

    /// Decrypts and authenticates `sealed`, which followed `envelope` in the stored bytes.
    fn decrypt(&self, envelope: &Envelope, sealed: &[u8], context: &[u8]) -> Result<Vec<u8>, NotDecrypted>;

    fn keys(&self) -> Vec<KeyId>;

    /// The current key, and the keys of all encryptors that exist.
    fn keys_in_use(&self) -> BTreeSet<KeyId>;

    /// The same keys with `key` as the current one; `None` if it is not among them.
    fn with_current(&self, key: KeyId) -> Option<Arc<dyn Cipher>>;
}

/// Encrypts the records of one batch, or the chunks of one file, under one key.
pub(crate) trait Encryptor: fmt::Debug + Send + Sync {
    fn key(&self) -> KeyId;

    /// Replaces the content of `out` by an envelope with the concatenation of `parts`.
    ///
    /// # Errors
    /// If the OS provides no random bytes.
    fn encrypt(
        &mut self,
        parts: &[&[u8]],
        codec: Option<NonZeroU16>,
        context: &[u8],
        out: &mut Vec<u8>,
    ) -> io::Result<()>;

    /// Another encryptor for the same key. It shares no nonces with this one.
    fn sibling(&self) -> Box<dyn Encryptor>;
}

/// Why an envelope that passed its checksum was not decrypted. None of these is corruption.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NotDecrypted {
    MissingKey { key: KeyId, given: Vec<KeyId> },
    Newer(u8),
    NotAuthentic,
}

impl From<NoEnvelope> for NotDecrypted {
    fn from(problem: NoEnvelope) -> Self {
        match problem {
            NoEnvelope::Newer(version) => NotDecrypted::Newer(version),
            NoEnvelope::Malformed => NotDecrypted::NotAuthentic,
        }
    }
}

impl NotDecrypted {
    pub(crate) fn at(self, file: PathBuf, offset: u64) -> Error {
        match self {
            NotDecrypted::MissingKey { key, given } => Error::MissingKey { file, key: Some(key), given },
            NotDecrypted::Newer(found) => {
                Error::UnsupportedVersion { path: file, found: found.into(), supported: VERSION.into() }
            }
            NotDecrypted::NotAuthentic => Error::NotAuthentic { file, offset },
        }
    }
}

/// The keys that a reader has, if any.
#[derive(Clone, Debug, Default)]
pub(crate) struct Keys(Option<Arc<dyn Cipher>>);

impl Keys {
    pub(crate) const fn none() -> Self {
        Keys(None)
    }

    pub(crate) fn of(cipher: Arc<dyn Cipher>) -> Self {
        Keys(Some(cipher))
    }

    pub(crate) fn cipher(&self) -> Option<&Arc<dyn Cipher>> {
        self.0.as_ref()
    }

    /// Fails unless `key` is among these keys.
    pub(crate) fn require(&self, key: KeyId) -> Result<(), NotDecrypted> {
        let given = self.0.as_ref().map_or_else(Vec::new, |cipher| cipher.keys());
        if given.contains(&key) { Ok(()) } else { Err(NotDecrypted::MissingKey { key, given }) }
    }

    pub(crate) fn decrypt(
        &self,
        envelope: &Envelope,
        sealed: &[u8],
        context: &[u8],
    ) -> Result<Vec<u8>, NotDecrypted> {
        let missing = || NotDecrypted::MissingKey { key: envelope.key, given: Vec::new() };
        self.0.as_ref().ok_or_else(missing)?.decrypt(envelope, sealed, context)
    }

    /// Decrypts an envelope that is not a record's, and so has no codec.
    pub(crate) fn decrypt_without_codec(
        &self,
        stored: &[u8],
        context: &[u8],
    ) -> Result<Vec<u8>, NotDecrypted> {
        let (envelope, sealed) = Envelope::decode(stored)?;
        if envelope.codec.is_some() {
            return Err(NotDecrypted::NotAuthentic);
        }
        self.decrypt(&envelope, sealed, context)
    }
}

/// The keys that a log needs. A key that is not listed may be removed, unless a backup, an archive
/// or an undo directory still needs it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct KeyUsage {
    /// The keys of the log's data. For an open log, also the keys of the data that is being
    /// written.
    pub keys: BTreeSet<KeyId>,
    /// Whether some of the log's data is not encrypted.
    pub has_plain_text: bool,
}
