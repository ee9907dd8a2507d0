//! The bytes that a `ReadyLoop` puts into the message of a snapshot whose data is streamed.
//!
//! Without them the message looks like that of an empty state machine, and a receiver that does not
//! expect a stream would install it as one. They take the place of the data, because every codec
//! and every transport that could deliver the data also delivers them.

use ::raft::eraftpb::Snapshot;

const PLACEHOLDER: &[u8] = b"\0seawall: the data of this snapshot is streamed\0";

pub(crate) fn put_in(snapshot: &mut Snapshot) {
    snapshot.data = PLACEHOLDER.into();
}

pub(crate) fn is_in(snapshot: &Snapshot) -> bool {
    snapshot.data == PLACEHOLDER
}

/// Leaves other data in place.
pub(crate) fn remove_from(snapshot: &mut Snapshot) {
    if is_in(snapshot) {
        snapshot.data.clear();
    }
}
