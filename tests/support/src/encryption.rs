//! Fixed keys, and a search for plain text.

use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use seawall::encryption::{Encryption, Key, KeyId, KeyProvider};

use crate::golden::files_in;

pub fn key(number: u8) -> Key {
    Key::from_bytes(&[number; 32])
}

/// These keys, of which the last is current.
pub fn with_keys(numbers: &[u8]) -> Encryption {
    KeyService::of(numbers).encryption
}

pub fn ids(numbers: &[u8]) -> std::collections::BTreeSet<KeyId> {
    numbers.iter().map(|number| key(*number).id()).collect()
}

/// A key service whose keys a test can change.
#[derive(Clone, Debug)]
pub struct KeyService {
    numbers: Numbers,
    pub encryption: Encryption,
}

#[derive(Clone, Debug)]
struct Numbers(Arc<Mutex<Vec<u8>>>);

impl KeyProvider for Numbers {
    fn keys(&self) -> Result<Vec<Key>, Box<dyn std::error::Error + Send + Sync>> {
        Ok(self.0.lock().iter().copied().map(key).collect())
    }
}

impl KeyService {
    pub fn of(numbers: &[u8]) -> KeyService {
        let numbers = Numbers(Arc::new(Mutex::new(numbers.to_vec())));
        KeyService { encryption: Encryption::new(numbers.clone()).unwrap(), numbers }
    }

    /// Makes this key the current one.
    pub fn rotate(&self, number: u8) {
        self.numbers.0.lock().push(number);
        assert_eq!(self.encryption.reload().unwrap(), key(number).id());
    }
}

/// The names of the files below `dir` that contain `marker`.
pub fn files_with(dir: &Path, marker: &[u8]) -> Vec<String> {
    // A lossy conversion keeps ASCII, and `str::contains` is fast even in a debug build.
    let marker = std::str::from_utf8(marker).unwrap();
    let has_marker = |bytes: &[u8]| String::from_utf8_lossy(bytes).contains(marker);
    files_in(dir).into_iter().filter(|(_, bytes)| has_marker(bytes)).map(|(name, _)| name).collect()
}
