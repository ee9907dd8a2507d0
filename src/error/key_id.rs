//! The name of an encryption key, as it appears in stored data and in errors.

use std::fmt;

/// Identifies an encryption key. It is derived from the key and reveals nothing about it, so a
/// wrong key has another id. Displayed as eight hex digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyId(pub(crate) [u8; 4]);

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", u32::from_be_bytes(self.0))
    }
}

impl fmt::Debug for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(feature = "serde")]
impl serde::Serialize for KeyId {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// The body of the message of [`Error::MissingKey`](super::Error::MissingKey).
pub(super) fn missing_key(key: Option<KeyId>, given: &[KeyId]) -> String {
    let needed = key.map_or_else(String::new, |key| format!(" with key {key}"));
    if given.is_empty() {
        return format!(
            "is encrypted{needed}, and no key was given. This is not corruption: pass the key to \
             `Options::encryption` (feature `encryption`)"
        );
    }
    let given: Vec<String> = given.iter().map(KeyId::to_string).collect();
    format!(
        "is encrypted{needed}, which is not among the given keys ({}). This is not corruption: the \
         keys belong to another log, or an older key was removed too early. Add the missing key",
        given.join(", ")
    )
}
