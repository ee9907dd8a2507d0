//! Auxiliary groups: data about a stream that is stored outside its own group, whose fields belong
//! to the application.
//!
//! ```text
//!  key      kind u8 | the stream's group u64 | the stream's id u64 | consumer name, if any
//!  field 0  kind 0xff: a consumer's position, as the index
//!           kind 0xfe: clock marks, as the bytes; see `retention`
//! ```
//!
//! The key is the group's tag. It is never valid UTF-8, so it cannot collide with a stream's name,
//! and it contains the stream's id, so a later stream with the same name does not inherit the data.

use crate::groups::stream_tag::{self, Tag};
use crate::groups::{Field, Group, GroupLog, Position, Result, State, WriteBatch};
use crate::util::mutant::mutant;
use crate::wal::manager::random_salt;

/// The field that holds an auxiliary group's value.
pub(super) const VALUE: Field = Field::ALL[0];

/// The first byte of an auxiliary group's key, which gives the kind of data that the group holds.
pub(super) const POSITION: u8 = 0xff;
pub(super) const CLOCK_MARKS: u8 = 0xfe;

/// The stream that an auxiliary group belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Owner {
    pub(super) group: u64,
    pub(super) id: u64,
}

impl Owner {
    pub(super) fn key(self, kind: u8, name: &str) -> Vec<u8> {
        let owner = mutant!([self.group, self.id], StreamIncarnation => [0u64; 2]);
        [&[kind][..], owner.map(u64::to_le_bytes).as_flattened(), name.as_bytes()].concat()
    }

    /// Whether the stream still exists.
    fn exists(self, log: &GroupLog) -> bool {
        let is_it = |state: &State| state.tag().is_some_and(|tag| tag.name().is_some() && tag.id == self.id);
        log.group(self.group).is_some_and(|group| group.read().is_ok_and(|contents| is_it(contents.state())))
    }
}

/// Splits the key of an auxiliary group into its kind, owner and name.
pub(super) fn parse(state: &State) -> Option<(u8, Owner, &str)> {
    let (kind, rest) = state.tag()?.key.split_first().filter(|(kind, _)| **kind >= CLOCK_MARKS)?;
    let (group, rest) = rest.split_first_chunk()?;
    let (id, name) = rest.split_first_chunk()?;
    let owner = Owner { group: u64::from_le_bytes(*group), id: u64::from_le_bytes(*id) };
    Some((*kind, owner, std::str::from_utf8(name).ok()?))
}

/// The name and position of a consumer, if `state` is that of an auxiliary group which stores a
/// consumer position.
pub(super) fn position(state: &State) -> Option<(Owner, &str, u64)> {
    let (_, owner, name) = parse(state).filter(|(kind, ..)| *kind == POSITION)?;
    Some((owner, name, state.get(VALUE)?.0.index))
}

/// Stages the value of the auxiliary group with this key, and creates the group if necessary.
pub(super) fn put(
    log: &GroupLog,
    batch: &mut WriteBatch,
    key: &[u8],
    index: u64,
    bytes: &[u8],
) -> Result<()> {
    let at = Position { index, term: 0 };
    if let Some(group) = log.named(key).pop() {
        group.add_to(batch)?;
        return batch.set(group.id(), VALUE, at, bytes);
    }
    let state = State::new().with(VALUE, at, bytes).with(stream_tag::FIELD, Tag::position(0), key);
    batch.create_group(random_id(), None, state)
}

/// Stages the removal of an auxiliary group.
pub(super) fn remove(batch: &mut WriteBatch, group: &Group) -> Result<()> {
    group.add_to(batch)?;
    batch.remove_group(group.id())
}

/// The auxiliary groups of a stream.
pub(super) fn all_of(log: &GroupLog, owner: Owner) -> impl Iterator<Item = Group> {
    [POSITION, CLOCK_MARKS].into_iter().flat_map(move |kind| log.named_with_prefix(&owner.key(kind, "")))
}

/// The auxiliary groups whose stream is gone.
pub(super) fn orphans(log: &GroupLog) -> Vec<Group> {
    let owner = |group: &Group| Some(parse(group.read().ok()?.state())?.1);
    let all = [POSITION, CLOCK_MARKS].into_iter().flat_map(|kind| log.named_with_prefix(&[kind]));
    all.filter(|group| owner(group).is_some_and(|owner| !owner.exists(log))).collect()
}

/// A random id with the top bit set, so that it is never 0 and has a fixed length as a varint.
pub(super) fn random_id() -> u64 {
    random_salt() | 1 << 63
}
