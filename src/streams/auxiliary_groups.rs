//! Reads and writes the auxiliary groups of streams, whose layout is in `groups::stream_owner`.

use crate::groups::types::stream_owner::{
    METADATA, Owner, POSITION, VALUE, new_state, number_in, parse, random_id,
};
use crate::groups::{Group, GroupLog, Position, Result, State, WriteBatch};

/// Whether the stream still exists.
fn exists(log: &GroupLog, owner: Owner) -> bool {
    let is_it = |state: &State| state.tag().is_some_and(|tag| tag.name().is_some() && tag.id == owner.id);
    log.group(owner.group).is_some_and(|group| group.read().is_ok_and(|contents| is_it(contents.state())))
}

/// The name and position of a consumer, if `state` is that of an auxiliary group which stores a
/// consumer position.
pub(super) fn position(state: &State) -> Option<(String, u64)> {
    let key = parse(state).filter(|key| key.kind == POSITION)?;
    Some((key.name.to_owned(), number_in(state)?))
}

/// The number that the auxiliary group with this key stores.
pub(super) fn number(log: &GroupLog, key: &[u8]) -> Option<u64> {
    number_in(log.named(key).pop()?.read().ok()?.state())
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
    batch.create_group(random_id(), None, new_state(key, at, bytes))
}

/// Stages the removal of an auxiliary group.
pub(super) fn remove(batch: &mut WriteBatch, group: &Group) -> Result<()> {
    group.add_to(batch)?;
    batch.remove_group(group.id())
}

/// The auxiliary groups of a stream.
pub(super) fn all_of(log: &GroupLog, owner: Owner) -> impl Iterator<Item = Group> {
    [POSITION, METADATA].into_iter().flat_map(move |kind| log.named_with_prefix(&owner.key(kind, "")))
}

/// The auxiliary groups whose stream is gone.
pub(super) fn orphans(log: &GroupLog) -> Vec<Group> {
    let owner = |group: &Group| Some(parse(group.read().ok()?.state())?.owner);
    let all = [POSITION, METADATA].into_iter().flat_map(|kind| log.named_with_prefix(&[kind]));
    all.filter(|group| owner(group).is_some_and(|owner| !exists(log, owner))).collect()
}
