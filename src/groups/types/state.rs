//! The state of a group: everything except its entries.
//!
//! A protocol stores its metadata in a group's [`State`]: up to twelve numbered fields, each with a
//! position and a few opaque bytes. A field is always replaced as a whole. This layer can therefore
//! relocate, replay and display a state without knowing the protocol.
//!
//! ```text
//!  packed, by ascending number:   number u8 | index varint | term varint | length varint | bytes
//! ```

use std::fmt;

use thin_vec::ThinVec;

use super::error::ContentProblem;
use super::field::Field;
use super::position::Position;
use super::primitives::{Cursor, Put};
use super::stream_tag::{self, Tag};

/// The kind of an entry: a number from 0 to 31 defined by the protocol.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EntryKind(u8);

impl EntryKind {
    /// Kind 0.
    pub const ZERO: EntryKind = EntryKind(0);

    /// The kind with this number, if it is below 32.
    #[must_use]
    pub const fn new(number: u8) -> Option<EntryKind> {
        if number < 32 { Some(EntryKind(number)) } else { None }
    }

    /// The kind whose number is the low five bits of `number`.
    #[must_use]
    pub const fn from_low_bits(number: u8) -> EntryKind {
        EntryKind(number & 31)
    }

    /// The number.
    #[must_use]
    pub const fn get(self) -> u8 {
        self.0
    }
}

/// The state of a group: the value of each [`Field`], as defined by its protocol.
#[derive(Clone)]
pub struct State {
    /// Always a valid encoding, as shown in the module documentation.
    packed: ThinVec<u8>,
}

/// The location of a field in `packed`.
struct FoundField<'a> {
    field: Field,
    at: Position,
    bytes: &'a [u8],
    /// The byte range of its encoding.
    range: std::ops::Range<usize>,
}

impl PartialEq for State {
    fn eq(&self, other: &State) -> bool {
        self.fields().eq(other.fields())
    }
}

impl Eq for State {}

impl Default for State {
    fn default() -> Self {
        State::new()
    }
}

impl State {
    /// A state without fields.
    #[must_use]
    pub fn new() -> State {
        State { packed: ThinVec::new() }
    }

    /// The same state with this field set.
    #[must_use]
    pub fn with(mut self, field: Field, at: Position, bytes: &[u8]) -> State {
        self.set(field, at, bytes);
        self
    }

    /// The content of a field.
    #[must_use]
    pub fn get(&self, field: Field) -> Option<(Position, &[u8])> {
        self.walk()
            .find(|found| found.field == field)
            .map(|found| (stream_tag::unescape(field, found.at), found.bytes))
    }

    /// The fields that are set, by ascending number.
    pub fn fields(&self) -> impl Iterator<Item = (Field, Position, &[u8])> {
        self.walk().map(|found| (found.field, stream_tag::unescape(found.field, found.at), found.bytes))
    }

    /// Whether no field is set.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.packed.is_empty()
    }

    /// Sets a field.
    pub fn set(&mut self, field: Field, at: Position, bytes: &[u8]) {
        self.set_stored(field, stream_tag::escape(field, at, bytes), bytes);
    }

    /// Sets a field to a position as given, without the escaping that keeps an application's value
    /// from looking like a stream's tag ([`stream_tag`](super::stream_tag)).
    pub(in crate::groups) fn set_stored(&mut self, field: Field, at: Position, bytes: &[u8]) {
        self.put(field, Head::of(field, at, bytes.len()).as_bytes(), bytes);
    }

    /// The stream tag in field 11, if the group belongs to a stream.
    pub(crate) fn tag(&self) -> Option<Tag<'_>> {
        self.walk()
            .find(|found| found.field == stream_tag::FIELD)
            .and_then(|found| Tag::of(found.at, found.bytes))
    }

    /// Sets a field whose encoding is `head` followed by `bytes`.
    fn put(&mut self, field: Field, head: &[u8], bytes: &[u8]) {
        let mut from = self.packed.len();
        let mut to = self.packed.len();
        for found in self.walk() {
            if found.field >= field {
                from = found.range.start;
                to = if found.field == field { found.range.end } else { from };
                break;
            }
        }
        let len = head.len() + bytes.len();
        if to - from == len {
            let (start, rest) = self.packed.split_at_mut(from).1.split_at_mut(head.len());
            start.copy_from_slice(head);
            rest.split_at_mut(bytes.len()).0.copy_from_slice(bytes);
            return;
        }
        let before = self.packed.split_at(from).0;
        let after = self.packed.split_at(to).1;
        let mut packed = ThinVec::with_capacity(before.len() + len + after.len());
        for part in [before, head, bytes, after] {
            packed.extend_from_slice(part);
        }
        self.packed = packed;
    }

    /// Sets all fields that are set in `later`.
    pub(in crate::groups) fn merge(&mut self, later: &State) {
        if self.is_empty() {
            self.clone_from(later);
            return;
        }
        for found in later.walk() {
            let (_, encoded) = later.packed.split_at(found.range.start);
            self.put(found.field, encoded.split_at(found.range.len()).0, &[]);
        }
    }

    pub(in crate::groups) fn as_bytes(&self) -> &[u8] {
        &self.packed
    }

    /// Decodes a state. Field numbers must ascend, and varints must be in their shortest form.
    pub(in crate::groups) fn decode(bytes: &[u8]) -> Result<State, ContentProblem> {
        let mut cursor = Cursor::new(bytes);
        let mut last = None;
        while !cursor.is_empty() {
            let field = take(&mut cursor)?.field;
            if last.is_some_and(|last| last >= field) {
                return Err(ContentProblem::Field("field"));
            }
            last = Some(field);
        }
        let mut packed = ThinVec::new();
        packed.reserve_exact(bytes.len());
        packed.extend_from_slice(bytes);
        Ok(State { packed })
    }

    fn walk(&self) -> impl Iterator<Item = FoundField<'_>> {
        let mut cursor = Cursor::new(&self.packed);
        let len = self.packed.len();
        std::iter::from_fn(move || {
            let start = len - cursor.left();
            if start == len {
                return None;
            }
            let taken = take(&mut cursor);
            debug_assert!(taken.is_ok(), "a state is packed by `set` or checked by `decode`");
            let DecodedField { field, at, bytes } = taken.ok()?;
            Some(FoundField { field, at, bytes, range: start..len - cursor.left() })
        })
    }
}

impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.fields()).finish()
    }
}

/// The encoded header of a field, which precedes its bytes.
struct Head {
    buffer: [u8; Head::MAX],
    len: usize,
}

impl Head {
    /// The field number and three varints.
    const MAX: usize = 1 + 3 * 10;

    fn of(field: Field, at: Position, len: usize) -> Head {
        let mut head = Head { buffer: [0; Head::MAX], len: 0 };
        head.put(&[field.number()]);
        head.put_varint(at.index);
        head.put_varint(at.term);
        head.put_varint(len as u64);
        head
    }

    fn as_bytes(&self) -> &[u8] {
        self.buffer.split_at(self.len).0
    }
}

impl Put for Head {
    fn put(&mut self, bytes: &[u8]) {
        let (_, free) = self.buffer.split_at_mut(self.len);
        free.split_at_mut(bytes.len()).0.copy_from_slice(bytes);
        self.len += bytes.len();
    }
}

struct DecodedField<'a> {
    field: Field,
    at: Position,
    bytes: &'a [u8],
}

#[inline]
fn take<'a>(cursor: &mut Cursor<'a>) -> Result<DecodedField<'a>, ContentProblem> {
    let field = Field::new(cursor.u8()?).ok_or(ContentProblem::Field("field"))?;
    let at = Position { index: cursor.varint()?, term: cursor.varint()? };
    let len = usize::try_from(cursor.varint()?).map_err(|_| ContentProblem::Short)?;
    Ok(DecodedField { field, at, bytes: cursor.bytes(len)? })
}

/// The start of a group's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::groups) struct Start {
    /// The first index that has or would have an entry.
    pub(in crate::groups) first: u64,
    /// The term of the entry before `first`; 0 if the log begins at index 0.
    pub(in crate::groups) term_before: u64,
}

impl Start {
    /// The start directly after entry `last`, or at index 0 for `None`. The index must not be
    /// `u64::MAX`.
    pub(in crate::groups) fn after(last: Option<Position>) -> Start {
        last.map_or_else(Start::default, |last| Start {
            first: last.index.saturating_add(1),
            term_before: last.term,
        })
    }

    /// The last purged entry.
    pub(in crate::groups) fn before(self) -> Option<Position> {
        self.first.checked_sub(1).map(|index| Position { index, term: self.term_before })
    }

    /// The representation used in a record label.
    pub(in crate::groups) fn as_position(self) -> Position {
        Position { index: self.first, term: self.term_before }
    }
}

/// Everything about a group except its entries; the content of a State record.
#[derive(Clone, Debug, Default)]
pub(in crate::groups) struct Root {
    pub(in crate::groups) start: Start,
    pub(in crate::groups) state: State,
}

/// Compares the stored bytes, which can differ between states that look equal to the application.
impl PartialEq for Root {
    fn eq(&self, other: &Root) -> bool {
        self.start == other.start && self.state.packed == other.state.packed
    }
}

impl Eq for Root {}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    fn config() -> ProptestConfig {
        ProptestConfig { failure_persistence: None, ..ProptestConfig::default() }
    }

    proptest! {
        #![proptest_config(config())]

        #[test]
        fn fields_keep_their_last_value(
            sets in proptest::collection::vec(
                (0u8..12, any::<u64>(), 0u64..300, proptest::collection::vec(any::<u8>(), 0..200)), 0..40),
        ) {
            let mut state = State::new();
            let mut model = BTreeMap::new();
            for (number, index, term, bytes) in sets {
                let field = Field::new(number).unwrap();
                let at = Position { index, term };
                state.set(field, at, &bytes);
                model.insert(field, (at, bytes));
                let shown: Vec<_> = state.fields().map(|(f, at, b)| (f, (at, b.to_vec()))).collect();
                prop_assert_eq!(shown, model.clone().into_iter().collect::<Vec<_>>());
                prop_assert_eq!(State::decode(state.as_bytes()).unwrap(), state.clone());
            }
            for field in Field::ALL {
                prop_assert_eq!(state.get(field).map(|(at, b)| (at, b.to_vec())), model.get(&field).cloned());
            }
        }

        #[test]
        fn arbitrary_bytes_never_panic_and_round_trip(
            bytes in proptest::collection::vec(any::<u8>(), 0..200),
        ) {
            if let Ok(state) = State::decode(&bytes) {
                let mut again = State::new();
                for (field, at, value) in state.fields() {
                    again.set(field, at, value);
                }
                prop_assert_eq!(again.as_bytes(), &bytes[..]);
            }
        }
    }
}
