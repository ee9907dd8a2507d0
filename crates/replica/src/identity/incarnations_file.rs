//! The file `replica/incarnations` in the log's directory. `docs/FORMAT.md` specifies it.

use std::collections::BTreeMap;

use super::stored_file::FileFormat;
use crate::wire::cluster_id::ClusterId;
use crate::wire::cursor::{Cursor, put_u64};
use crate::wire::registry::Timeline;
use crate::wire::starts::{Start, Starts};

/// How a replica came to its data, which decides what it may do while it is not registered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum Origin {
    /// The replica has never met a registry. It may take part in a group that has none.
    #[default]
    New = 0,
    /// The replica has seen itself in a registry.
    Registered = 1,
    /// The data is older than the replica's id. The replica may begin a new timeline with others
    /// like it.
    Restored = 2,
    /// A peer has shown that the directory was rolled back, or a repair has truncated its log. Only
    /// a sole voter continues by itself.
    RolledBack = 3,
    /// The replica has met a registered one, and waits to be registered. It was new, or restored.
    Joining = 4,
    Rejoining = 5,
}

/// A directory's knowledge of its replica of one group. Most new replicas need no record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct ReplicaRecord {
    /// Tells the replica from earlier ones of this group in this directory.
    pub(crate) nonce: u64,
    pub(crate) origin: Origin,
    /// The cluster id of the registry that the replica has met. For a new replica, that of its
    /// predecessor in this directory.
    pub(crate) cluster_id: Option<ClusterId>,
    /// The timeline in which the replica, or else its predecessor, was last registered.
    pub(crate) timeline: Option<Timeline>,
    /// A peer has said that the member was removed, which the replica's own log does not show.
    pub(crate) is_removed: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct IncarnationsFile {
    /// The nonce of the directory's id. The file is void with another identity file.
    pub(super) directory: u64,
    pub(super) starts: Starts,
    /// By member, the latest start that this host has seen at the member's address.
    pub(super) peers: BTreeMap<u64, Start>,
    /// By group.
    pub(super) replicas: BTreeMap<u64, ReplicaRecord>,
}

impl FileFormat for IncarnationsFile {
    const NAME: &str = "incarnations";
    const MAGIC: [u8; 8] = *b"seawallI";

    fn encode_body(&self, to: &mut Vec<u8>) {
        put_u64(to, self.directory);
        self.starts.encode(to);
        put_u64(to, self.peers.len() as u64);
        for (member, start) in &self.peers {
            put_u64(to, *member);
            start.encode(to);
        }
        put_u64(to, self.replicas.len() as u64);
        for (group, record) in &self.replicas {
            put_u64(to, *group);
            put_u64(to, record.nonce);
            ClusterId::encode(record.cluster_id, to);
            put_u64(to, record.timeline.map_or(0, |timeline| timeline.0));
            to.extend([record.origin as u8, u8::from(record.is_removed)]);
        }
    }

    fn decode_body(from: &mut Cursor<'_>) -> Option<IncarnationsFile> {
        use Origin::*;

        let record = |from: &mut Cursor<'_>| {
            Some(ReplicaRecord {
                nonce: from.u64()?,
                cluster_id: ClusterId::decode(from)?,
                timeline: Some(from.u64()?).filter(|number| *number != 0).map(Timeline),
                origin: *[New, Registered, Restored, RolledBack, Joining, Rejoining]
                    .get(usize::from(from.u8()?))?,
                is_removed: from.bool()?,
            })
        };
        Some(IncarnationsFile {
            directory: from.u64()?,
            starts: Starts::decode(from)?,
            peers: from.list(|from| Some((from.u64()?, Start::decode(from)?)))?,
            replicas: from.list(|from| Some((from.u64()?, record(from)?)))?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::golden;

    #[test]
    fn the_file_matches_the_golden_file() {
        let mut starts = Starts::first(5, 100);
        starts.add(101);
        let record = ReplicaRecord {
            nonce: 3,
            origin: Origin::Joining,
            cluster_id: ClusterId::new(9),
            timeline: Some(Timeline(4)),
            is_removed: true,
        };
        let contents = IncarnationsFile {
            directory: 11,
            starts,
            peers: [(2, Start { incarnation: 6, count: 7, run: 8 })].into(),
            replicas: [(1, ReplicaRecord::default()), (7, record)].into(),
        };
        assert_eq!(
            IncarnationsFile::decode(&golden::check("incarnations-1", &contents.encode())),
            Ok(contents)
        );
    }
}
