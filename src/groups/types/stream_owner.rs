//! `Owner`: the stream that an auxiliary group belongs to. Auxiliary groups store data about a
//! stream outside its own group, whose fields belong to the application.
//!
//! ```text
//!  key      kind u8 | the stream's group u64 | the stream's tag id u64 | name
//!  field 0  kind 0xff, a consumer's name:  its position, as the index
//!           kind 0xfe, no name:            clock marks, as the bytes; see `streams::retention`
//!           kind 0xfe, "rewound":          a random number for the last rewind, as the index
//! ```
//!
//! The key is the group's tag. It is never valid UTF-8, so it cannot collide with a stream's name,
//! and it contains the tag's id, so a later stream with the same name does not inherit the data.

use super::field::Field;
use super::position::Position;
use super::state::State;
use super::stream_tag::{self, Tag};
use crate::util::random::random_u64;

/// The field that holds an auxiliary group's value.
pub(crate) const VALUE: Field = Field::ALL[0];

/// The first byte of an auxiliary group's key, which gives the kind of data that the group holds.
pub(crate) const POSITION: u8 = 0xff;
pub(crate) const METADATA: u8 = 0xfe;

const TOP_BIT: u64 = 1 << 63;

/// The stream that an auxiliary group belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Owner {
    pub(crate) group: u64,
    /// The id in the stream's tag, which never changes.
    pub(crate) id: u64,
}

impl Owner {
    pub(crate) fn key(self, kind: u8, name: &str) -> Vec<u8> {
        let owner = [self.group, self.id];
        [&[kind][..], owner.map(u64::to_le_bytes).as_flattened(), name.as_bytes()].concat()
    }

    pub(crate) fn clock_marks_key(self) -> Vec<u8> {
        self.key(METADATA, "")
    }

    pub(crate) fn rewind_key(self) -> Vec<u8> {
        self.key(METADATA, "rewound")
    }

    /// The id that consumers see, given the number of the log's history and that of the stream's
    /// last rewind. Each is 0 if there was no such event.
    pub(crate) fn public_id(self, history: u64, rewind: u64) -> u64 {
        if history == 0 && rewind == 0 { self.id } else { (self.id ^ history ^ rewind) | TOP_BIT }
    }
}

/// The state of a new auxiliary group.
pub(crate) fn new_state(key: &[u8], at: Position, bytes: &[u8]) -> State {
    State::new().with(VALUE, at, bytes).with(stream_tag::FIELD, Tag::position(0), key)
}

/// The number that an auxiliary group stores.
pub(crate) fn number_in(state: &State) -> Option<u64> {
    state.get(VALUE).map(|(at, _)| at.index)
}

/// A random id with the top bit set, so that it is never 0 and has a fixed length as a varint.
pub(crate) fn random_id() -> u64 {
    random_u64() | TOP_BIT
}

/// The parts of an auxiliary group's key.
pub(crate) struct Key<'a> {
    pub(crate) kind: u8,
    pub(crate) owner: Owner,
    pub(crate) name: &'a str,
}

/// `None` if `state` is not that of an auxiliary group.
pub(crate) fn parse(state: &State) -> Option<Key<'_>> {
    let (kind, rest) = state.tag()?.key.split_first().filter(|(kind, _)| **kind >= METADATA)?;
    let (group, rest) = rest.split_first_chunk()?;
    let (id, name) = rest.split_first_chunk()?;
    let owner = Owner { group: u64::from_le_bytes(*group), id: u64::from_le_bytes(*id) };
    Some(Key { kind: *kind, owner, name: std::str::from_utf8(name).ok()? })
}
