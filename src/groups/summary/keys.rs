//! The net effect of a segment on the keys of one scope, as a summary stores it.
//!
//! ```text
//! for each key, ascending:   key length varint | key | bytes of its record varint, 0 if it was deleted
//!                            unless deleted:   LSN of its record varint | value length varint | value
//! ```
//!
//! A summary repeats the values, as it does a group's State. An open therefore reads no record of a
//! sealed segment, and a corrupt record there loses no key.

use std::collections::BTreeMap;

use thin_vec::ThinVec;

use crate::Lsn;
use crate::groups::index::location::RecordLocation;
use crate::groups::types::error::ContentProblem;
use crate::groups::types::key_types::{MAX_KEY_LEN, MAX_VALUE_LEN};
use crate::groups::types::primitives::{Cursor, Put};

/// A change to one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) enum KeyChange<'a> {
    Put { key: &'a [u8], value: &'a [u8], record: RecordLocation },
    Delete { key: &'a [u8] },
}

impl<'a> KeyChange<'a> {
    pub(in crate::groups) fn key(self) -> &'a [u8] {
        match self {
            KeyChange::Put { key, .. } | KeyChange::Delete { key } => key,
        }
    }
}

/// The last change in a segment to each key of one scope.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::groups) struct KeyEffect {
    /// Always a valid encoding, as shown in the module documentation.
    packed: ThinVec<u8>,
}

impl KeyEffect {
    /// Decodes an effect. Its keys must ascend.
    pub(super) fn decode(bytes: &[u8]) -> Result<KeyEffect, ContentProblem> {
        let mut cursor = Cursor::new(bytes);
        let mut last = None;
        while !cursor.is_empty() {
            let key = take(&mut cursor)?.key();
            if last.is_some_and(|last| last >= key) {
                return Err(ContentProblem::Field("keys"));
            }
            last = Some(key);
        }
        Ok(KeyEffect { packed: bytes.into() })
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.packed
    }

    pub(in crate::groups) fn is_empty(&self) -> bool {
        self.packed.is_empty()
    }

    /// The changes, by ascending key.
    pub(in crate::groups) fn changes(&self) -> impl Iterator<Item = KeyChange<'_>> {
        let mut cursor = Cursor::new(&self.packed);
        std::iter::from_fn(move || {
            if cursor.is_empty() {
                return None;
            }
            let change = take(&mut cursor);
            debug_assert!(change.is_ok(), "an effect is packed by `finish` or checked by `decode`");
            change.ok()
        })
    }
}

fn take<'a>(cursor: &mut Cursor<'a>) -> Result<KeyChange<'a>, ContentProblem> {
    let key = take_sized(cursor, MAX_KEY_LEN, "key")?;
    let bytes = u32::try_from(cursor.varint()?).map_err(|_| ContentProblem::Field("record"))?;
    if bytes == 0 {
        return Ok(KeyChange::Delete { key });
    }
    let record = RecordLocation { lsn: Lsn::new(cursor.varint()?), bytes };
    let value = take_sized(cursor, MAX_VALUE_LEN, "value")?;
    Ok(KeyChange::Put { key, value, record })
}

fn take_sized<'a>(
    cursor: &mut Cursor<'a>,
    max: usize,
    field: &'static str,
) -> Result<&'a [u8], ContentProblem> {
    match usize::try_from(cursor.varint()?) {
        Ok(len) if len <= max => cursor.bytes(len),
        _ => Err(ContentProblem::Field(field)),
    }
}

/// Collects the changes of a segment to the keys of one scope.
#[derive(Debug, Default)]
pub(super) struct KeyEffectBuilder {
    /// The encoding of each key's last change, without the key.
    last: BTreeMap<Box<[u8]>, Vec<u8>>,
}

impl KeyEffectBuilder {
    pub(super) fn add(&mut self, change: KeyChange<'_>) {
        if let Some(encoded) = self.last.get_mut(change.key()) {
            encoded.clear();
            put_after_key(encoded, change);
            return;
        }
        // A delete is kept even if the segment has no put of its key, because an older one may.
        let mut encoded = Vec::new();
        put_after_key(&mut encoded, change);
        self.last.insert(change.key().into(), encoded);
    }

    pub(super) fn finish(self) -> KeyEffect {
        let mut packed = Vec::new();
        for (key, encoded) in self.last {
            packed.put_varint(key.len() as u64);
            packed.put(&key);
            packed.put(&encoded);
        }
        KeyEffect { packed: packed.as_slice().into() }
    }
}

fn put_after_key(out: &mut Vec<u8>, change: KeyChange<'_>) {
    match change {
        KeyChange::Delete { .. } => out.put_varint(0),
        KeyChange::Put { value, record, .. } => {
            debug_assert!(record.bytes > 0, "a record has a header");
            out.put_varint(record.bytes.into());
            out.put_varint(record.lsn.get());
            out.put_varint(value.len() as u64);
            out.put(value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rustfmt::skip]
    const GOLDEN: &[u8] = &[
        1, b'a', 0,                             // "a" was deleted
        2, b'i', b'd', 48, 0xac, 2, 1, b'7',    // "id": 48 bytes at LSN 300, with the value "7"
    ];

    #[test]
    fn an_effect_has_the_last_change_of_each_key_and_its_bytes_never_change() {
        let record = RecordLocation { lsn: Lsn::new(300), bytes: 48 };
        let last = [KeyChange::Delete { key: b"a" }, KeyChange::Put { key: b"id", value: b"7", record }];
        let mut builder = KeyEffectBuilder::default();
        builder.add(KeyChange::Delete { key: b"id" });
        builder.add(KeyChange::Put { key: b"a", value: b"earlier", record });
        last.into_iter().for_each(|change| builder.add(change));
        assert_eq!(builder.finish().as_bytes(), GOLDEN);
        assert!(KeyEffect::decode(GOLDEN).unwrap().changes().eq(last));
    }

    #[test]
    fn a_truncated_or_unordered_effect_is_refused() {
        for len in (1..GOLDEN.len()).filter(|len| *len != 3) {
            assert_eq!(KeyEffect::decode(&GOLDEN[..len]), Err(ContentProblem::Short));
        }
        assert_eq!(KeyEffect::decode(&GOLDEN.repeat(2)), Err(ContentProblem::Field("keys")));
    }
}
