//! The payload of a record that puts or deletes a key.
//!
//! ```text
//! 0                2
//! | key length u16 | key | value, to the end; none in a delete
//! ```
//!
//! The key is in the payload and not in the label, so encryption covers it.

use crate::groups::types::error::ContentProblem;
use crate::groups::types::key_types::{KeyScope, MAX_KEY_LEN, MAX_VALUE_LEN};
use crate::groups::types::primitives::Cursor;

/// The bytes that precede the key.
pub(in crate::groups) const KEY_HEADER: usize = 2;

/// The effect of a key record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyAction {
    Put,
    Delete,
    /// A put that repeats the key's value, so that an old segment can be released.
    Relocate,
}

/// The kind of a key record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeyKind {
    pub(crate) action: KeyAction,
    /// Whether the key belongs to no group. Every id is valid for a group, so the label's stream
    /// cannot say that.
    pub(crate) is_of_log: bool,
}

impl KeyKind {
    /// The kind of a record in this scope, and the stream in its label.
    pub(in crate::groups) fn with_stream(action: KeyAction, scope: KeyScope) -> (KeyKind, u64) {
        match scope {
            KeyScope::Log => (KeyKind { action, is_of_log: true }, 0),
            KeyScope::Group(group) => (KeyKind { action, is_of_log: false }, group),
        }
    }

    /// The scope of a record of this kind whose label has this stream.
    pub(in crate::groups) fn scope(self, stream: u64) -> KeyScope {
        if self.is_of_log { KeyScope::Log } else { KeyScope::Group(stream) }
    }
}

/// The content of a key record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) struct KeyRecord<'a> {
    pub(in crate::groups) key: &'a [u8],
    /// `None` in a delete.
    pub(in crate::groups) value: Option<&'a [u8]>,
}

impl<'a> KeyRecord<'a> {
    /// Passes the parts of the payload to `write`. The key must be within [`MAX_KEY_LEN`].
    pub(in crate::groups) fn encode<T>(self, write: impl FnOnce(&[&[u8]]) -> T) -> T {
        debug_assert!(self.key.len() <= MAX_KEY_LEN);
        let [low, high, ..] = self.key.len().to_le_bytes();
        write(&[&[low, high], self.key, self.value.unwrap_or_default()])
    }

    pub(in crate::groups) fn decode(action: KeyAction, payload: &'a [u8]) -> Result<Self, ContentProblem> {
        let mut cursor = Cursor::new(payload);
        let len = usize::from(cursor.u16()?);
        if len > MAX_KEY_LEN {
            return Err(ContentProblem::Field("key"));
        }
        let key = cursor.bytes(len)?;
        if action == KeyAction::Delete {
            cursor.finish()?;
            return Ok(KeyRecord { key, value: None });
        }
        if cursor.left() > MAX_VALUE_LEN {
            return Err(ContentProblem::Field("value"));
        }
        Ok(KeyRecord { key, value: Some(cursor.rest()) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_a_key_record_never_change() {
        let put = KeyRecord { key: b"id", value: Some(b"seven") };
        let delete = KeyRecord { key: b"id", value: None };
        assert_eq!(put.encode(|parts| parts.concat()), b"\x02\0idseven");
        assert_eq!(delete.encode(|parts| parts.concat()), b"\x02\0id");
        assert_eq!(KeyRecord::decode(KeyAction::Put, b"\x02\0idseven"), Ok(put));
        assert_eq!(KeyRecord::decode(KeyAction::Delete, b"\x02\0id"), Ok(delete));
    }

    #[test]
    fn a_malformed_key_record_is_refused() {
        assert_eq!(KeyRecord::decode(KeyAction::Put, b"\x03\0id"), Err(ContentProblem::Short));
        assert_eq!(KeyRecord::decode(KeyAction::Delete, b"\x01\0id"), Err(ContentProblem::Trailing));
        assert_eq!(KeyRecord::decode(KeyAction::Put, b"\x01\x04"), Err(ContentProblem::Field("key")));
        let long = vec![0; KEY_HEADER + MAX_VALUE_LEN + 1];
        assert_eq!(KeyRecord::decode(KeyAction::Put, &long), Err(ContentProblem::Field("value")));
    }
}
