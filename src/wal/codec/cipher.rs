//! The log's view of encryption. Only the implementation needs the feature `encryption`, so a build
//! without it still recognizes encrypted data and names the key.

use std::collections::BTreeSet;
use std::num::NonZeroU16;
use std::path::PathBuf;
use std::sync::Arc;
use std::{fmt, io};

use parking_lot::Mutex;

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

    /// Loads the keys again, and returns the current one.
    fn reload_keys(&self) -> Result<KeyId, Box<dyn std::error::Error + Send + Sync>>;

    /// The number of times that the keys have been loaded again.
    fn reloads(&self) -> u64;

    /// The keys that the provider no longer returns.
    fn withdrawn(&self) -> Vec<Withdrawn>;

    /// The same keys with `key` as the current one; `None` if it is not among them.
    fn with_current(&self, key: KeyId) -> Option<Arc<dyn Cipher>>;
}

/// A key that is in memory, although its provider no longer returns it.
#[cfg_attr(not(feature = "encryption"), allow(dead_code))]
pub(crate) struct Withdrawn {
    pub(crate) key: KeyId,
    /// The last value of [`Cipher::reloads`] at which the key was the current one.
    pub(crate) last_current: Option<u64>,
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
pub(crate) struct Keys(Option<Arc<LogKeys>>);

#[derive(Debug)]
struct LogKeys {
    cipher: Arc<dyn Cipher>,
    needs: Mutex<KnownNeeds>,
}

/// The keys that a log is known to need, so that its health can be judged without I/O.
///
/// **Invariant.** All data of the log is under one of `keys`, or under a key that has been current
/// since `as_of`.
#[derive(Debug)]
struct KnownNeeds {
    keys: BTreeSet<KeyId>,
    /// A value of [`Cipher::reloads`].
    as_of: u64,
    /// The widest scope in which the log has data.
    scope: Scope,
}

/// The files that a search for keys covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scope {
    Segments,
    #[cfg_attr(not(feature = "raft"), allow(dead_code))]
    WithSnapshots,
}

impl Keys {
    pub(crate) const fn none() -> Self {
        Keys(None)
    }

    pub(crate) fn of(cipher: Arc<dyn Cipher>) -> Self {
        let needs = KnownNeeds { keys: BTreeSet::new(), as_of: cipher.reloads(), scope: Scope::Segments };
        Keys(Some(Arc::new(LogKeys { cipher, needs: Mutex::new(needs) })))
    }

    /// The same keys, for a log that is being opened and has needs of its own.
    pub(crate) fn for_one_log(&self) -> Self {
        self.cipher().cloned().map_or(Keys::none(), Keys::of)
    }

    pub(crate) fn cipher(&self) -> Option<&Arc<dyn Cipher>> {
        self.0.as_ref().map(|keys| &keys.cipher)
    }

    /// Notes that the log needs `key`, and fails unless it is among these keys.
    pub(crate) fn require(&self, key: KeyId) -> Result<(), NotDecrypted> {
        if let Some(keys) = &self.0 {
            keys.needs.lock().keys.insert(key);
        }
        let given = self.cipher().map_or_else(Vec::new, |cipher| cipher.keys());
        if given.contains(&key) { Ok(()) } else { Err(NotDecrypted::MissingKey { key, given }) }
    }

    /// Notes that the log has snapshot files, so that a search of its segments is not complete.
    #[cfg_attr(not(feature = "raft"), allow(dead_code))]
    pub(crate) fn expect_snapshots(&self) {
        if let Some(keys) = &self.0 {
            keys.needs.lock().scope = Scope::WithSnapshots;
        }
    }

    /// Runs `search`, and remembers its result if `scope` covers all of the log's data.
    pub(crate) fn search<E>(
        &self,
        scope: Scope,
        search: impl FnOnce() -> Result<KeyUsage, E>,
    ) -> Result<KeyUsage, E> {
        let Some(LogKeys { cipher, needs }) = self.0.as_deref() else { return search() };
        let as_of = cipher.reloads();
        let usage = search()?;
        let mut needs = needs.lock();
        if scope >= needs.scope {
            needs.keys.clone_from(&usage.keys);
            needs.as_of = as_of;
        }
        Ok(usage)
    }

    /// The keys that the log may need, and that the provider no longer returns.
    pub(crate) fn only_in_memory(&self) -> Vec<KeyId> {
        let Some(LogKeys { cipher, needs }) = self.0.as_deref() else { return Vec::new() };
        let withdrawn = cipher.withdrawn();
        let needs = needs.lock();
        let may_be_needed = |withdrawn: &Withdrawn| {
            needs.keys.contains(&withdrawn.key) || withdrawn.last_current >= Some(needs.as_of)
        };
        withdrawn.into_iter().filter(may_be_needed).map(|withdrawn| withdrawn.key).collect()
    }

    pub(crate) fn decrypt(
        &self,
        envelope: &Envelope,
        sealed: &[u8],
        context: &[u8],
    ) -> Result<Vec<u8>, NotDecrypted> {
        let missing = || NotDecrypted::MissingKey { key: envelope.key, given: Vec::new() };
        self.cipher().ok_or_else(missing)?.decrypt(envelope, sealed, context)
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

/// The keys that a log needs. A key that is not listed may be removed, unless something in
/// `unchecked`, a backup, an archive or a former standby still needs it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct KeyUsage {
    /// The keys of the log's data. For an open log, also the keys of the data that is being
    /// written.
    pub keys: BTreeSet<KeyId>,
    /// Whether some of the log's records or snapshots are not encrypted. No plain text is left in
    /// its directories only if `unchecked` and `stale` are empty too.
    pub has_plain_text: bool,
    /// The files and directories that were not read, and that may need other keys or hold plain
    /// text: undo directories, logs that were set aside, and the quarantined files of a log that is
    /// not open.
    #[cfg_attr(feature = "serde", serde(serialize_with = "crate::util::serialize::paths"))]
    pub unchecked: Vec<PathBuf>,
    /// The files with leftover bytes, such as spare segments. They were not read. Nothing needs
    /// these bytes, but they may be in plain text or under any earlier key.
    #[cfg_attr(feature = "serde", serde(serialize_with = "crate::util::serialize::paths"))]
    pub stale: Vec<PathBuf>,
}
