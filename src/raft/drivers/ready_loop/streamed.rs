//! Marks a streamed snapshot for a receiver that calls `RawNode::step` directly.
//!
//! `ReadyLoop::step` needs no such mark: see `driving::snapshot_data`. But raft keeps nothing of a
//! message but its `Snapshot`, in which every field has a meaning to a receiver of an earlier
//! release. So the mark is a field that raft's schema lacks. `protobuf` carries such a field
//! through encoding and decoding, and `prost` has no place for one.

use ::raft::eraftpb::Snapshot;

#[cfg(feature = "raft-protobuf")]
mod field {
    use ::protobuf::Message as _;
    use ::raft::eraftpb::Snapshot;

    /// Far above the numbers that raft may add.
    const NUMBER: u32 = 24_224;

    pub(super) fn set(snapshot: &mut Snapshot) {
        snapshot.mut_unknown_fields().add_varint(NUMBER, 1);
    }

    pub(super) fn is_set(snapshot: &Snapshot) -> bool {
        snapshot.get_unknown_fields().get(NUMBER).is_some()
    }
}

#[cfg(not(feature = "raft-protobuf"))]
mod field {
    use ::raft::eraftpb::Snapshot;

    pub(super) fn set(_: &mut Snapshot) {}

    pub(super) fn is_set(_: &Snapshot) -> bool {
        false
    }
}

pub(super) fn mark(snapshot: &mut Snapshot) {
    field::set(snapshot);
}

pub(super) fn is_marked(snapshot: &Snapshot) -> bool {
    field::is_set(snapshot)
}

/// The snapshot as the application is to see it.
pub(super) fn unmarked(mut snapshot: Snapshot) -> Snapshot {
    if !is_marked(&snapshot) {
        return snapshot;
    }
    let mut plain = Snapshot::default();
    plain.set_metadata(snapshot.take_metadata());
    plain.set_data(snapshot.take_data());
    plain
}
