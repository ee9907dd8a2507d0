//! `Encryption`: the keys that a provider has returned so far.
//!
//! **Invariant.** Keys are only added. An open checks that the keyring has every key that the log
//! needs, so a running log never meets data that it has no key for.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};

use super::aead::MasterKey;
use super::key::{Key, KeyError, KeyProvider};
use super::key_file::KeyFile;
use crate::error::KeyId;
use crate::format::encrypted::Envelope;
use crate::util::trace::event;
use crate::wal::codec::cipher::{Cipher, Encryptor, Keys, NotDecrypted, Withdrawn};

/// The keys for [`Options::encryption`](crate::Options::encryption). Clones share their keys, so
/// keep one in order to [rotate](Encryption::reload) them while the log runs.
#[derive(Clone)]
pub struct Encryption {
    keyring: Arc<Keyring>,
}

impl fmt::Debug for Encryption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Encryption").field(&self.keyring).finish()
    }
}

impl Encryption {
    /// Loads the keys of `provider`.
    ///
    /// # Errors
    /// If the provider fails, or returns no key.
    pub fn new(provider: impl KeyProvider + 'static) -> Result<Encryption, KeyError> {
        let loaded = Loaded::of(None, fetch(&provider)?)?;
        let keyring = Keyring { provider: Arc::new(Mutex::new(provider)), loaded: RwLock::new(loaded) };
        Ok(Encryption { keyring: Arc::new(keyring) })
    }

    /// Loads the keys of the [`KeyFile`] at `path`.
    ///
    /// # Errors
    /// If the file cannot be read, or is invalid.
    pub fn from_key_file(path: impl Into<PathBuf>) -> Result<Encryption, KeyError> {
        Encryption::new(KeyFile::new(path))
    }

    /// Asks the provider again, and returns the key that encrypts new data from now on. Keys that
    /// the provider no longer returns stay in memory, so running logs can still read their data.
    /// Such a log cannot be reopened, and lists the key in
    /// [`Health::keys_only_in_memory`](crate::Health::keys_only_in_memory).
    ///
    /// # Errors
    /// As [`Encryption::new`]. The keys are then unchanged.
    pub fn reload(&self) -> Result<KeyId, KeyError> {
        self.keyring.reload()
    }

    /// The key that encrypts new data.
    #[must_use]
    pub fn current_key(&self) -> KeyId {
        self.keyring.loaded.read().current.key().id()
    }

    /// The keys that the provider returned last.
    #[doc(hidden)]
    #[must_use]
    pub fn provided_keys(&self) -> Vec<KeyId> {
        self.keyring.loaded.read().provided.iter().copied().collect()
    }

    pub(crate) fn keys(&self) -> Keys {
        Keys::of(Arc::clone(&self.keyring) as _)
    }
}

fn fetch(provider: &dyn KeyProvider) -> Result<Vec<Key>, KeyError> {
    provider.keys().map_err(|e| e.downcast().map_or_else(|e| KeyError::Provider(e.into()), |e| *e))
}

struct Keyring {
    /// Locked during a reload, so that an earlier answer of the provider cannot replace a later
    /// one.
    provider: Arc<Mutex<dyn KeyProvider>>,
    loaded: RwLock<Loaded>,
}

impl Keyring {
    fn reload(&self) -> Result<KeyId, KeyError> {
        let provider = self.provider.lock();
        let before = self.loaded.read().clone();
        let loaded = Loaded::of(Some(&before), fetch(&*provider)?)?;
        for key in before.provided.difference(&loaded.provided) {
            event!(
                warn,
                key = key.to_string(),
                "the provider no longer returns this key; a log that still needs it cannot be reopened"
            );
        }
        let current = loaded.current.key().id();
        *self.loaded.write() = loaded;
        Ok(current)
    }
}

#[derive(Clone)]
struct Loaded {
    all: Vec<Arc<MasterKey>>,
    current: Arc<MasterKey>,
    /// The keys in the provider's last answer.
    provided: BTreeSet<KeyId>,
    reloads: u64,
    /// The last value of `reloads` at which each key was the current one.
    last_current: BTreeMap<KeyId, u64>,
}

impl Loaded {
    /// The keys from `before` and the `provided` ones, of which the last is current.
    fn of(before: Option<&Loaded>, provided: Vec<Key>) -> Result<Loaded, KeyError> {
        let mut all = before.map(|before| before.all.clone()).unwrap_or_default();
        let ids = provided.iter().map(Key::id).collect();
        let mut current = None;
        for key in provided {
            current = match all.iter().find(|master| master.key().id() == key.id()) {
                Some(master) if master.key().bytes() == key.bytes() => Some(Arc::clone(master)),
                Some(_) => return Err(KeyError::SameId(key.id())),
                None => {
                    all.push(Arc::new(MasterKey::new(key)));
                    all.last().cloned()
                }
            };
        }
        let current = current.ok_or(KeyError::NoKey)?;
        let reloads = before.map_or(0, |before| before.reloads + 1);
        let mut last_current = before.map(|before| before.last_current.clone()).unwrap_or_default();
        last_current.insert(current.key().id(), reloads);
        Ok(Loaded { all, current, provided: ids, reloads, last_current })
    }

    fn find(&self, key: KeyId) -> Option<&Arc<MasterKey>> {
        self.all.iter().rfind(|master| master.key().id() == key)
    }

    fn ids(&self) -> Vec<KeyId> {
        self.all.iter().map(|master| master.key().id()).collect()
    }
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let loaded = self.loaded.read();
        f.debug_struct("Keyring")
            .field("keys", &loaded.ids())
            .field("current", &loaded.current.key().id())
            .finish()
    }
}

impl Cipher for Keyring {
    fn encryptor(&self) -> Box<dyn Encryptor> {
        // Created under the lock, so that `keys_in_use` sees it after any later reload.
        self.loaded.read().current.encryptor()
    }

    fn decrypt(&self, envelope: &Envelope, sealed: &[u8], context: &[u8]) -> Result<Vec<u8>, NotDecrypted> {
        let loaded = self.loaded.read();
        let missing = || NotDecrypted::MissingKey { key: envelope.key, given: loaded.ids() };
        let master = loaded.find(envelope.key).ok_or_else(missing)?;
        master.decrypt(envelope, sealed, context).ok_or(NotDecrypted::NotAuthentic)
    }

    fn keys(&self) -> Vec<KeyId> {
        self.loaded.read().ids()
    }

    fn keys_in_use(&self) -> BTreeSet<KeyId> {
        let loaded = self.loaded.read();
        let writing = loaded.all.iter().filter(|master| master.has_encryptors());
        writing.chain([&loaded.current]).map(|master| master.key().id()).collect()
    }

    fn reload_keys(&self) -> Result<KeyId, Box<dyn std::error::Error + Send + Sync>> {
        Ok(self.reload()?)
    }

    fn reloads(&self) -> u64 {
        self.loaded.read().reloads
    }

    fn withdrawn(&self) -> Vec<Withdrawn> {
        let loaded = self.loaded.read();
        let all = loaded.all.iter().map(|master| master.key().id());
        let withdrawn = all.filter(|key| !loaded.provided.contains(key));
        withdrawn.map(|key| Withdrawn { key, last_current: loaded.last_current.get(&key).copied() }).collect()
    }

    fn with_current(&self, key: KeyId) -> Option<Arc<dyn Cipher>> {
        let loaded = self.loaded.read();
        let current = Arc::clone(loaded.find(key)?);
        let loaded = RwLock::new(Loaded { current, ..loaded.clone() });
        Some(Arc::new(Keyring { provider: Arc::clone(&self.provider), loaded }))
    }
}
