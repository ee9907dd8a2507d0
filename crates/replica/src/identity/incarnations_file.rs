//! The file `replica/incarnations` in the log's directory. `docs/FORMAT.md` specifies it.

use std::collections::BTreeMap;

use super::record::{ReplicaRecord, Standing};
use super::stored_file::FileFormat;
use crate::wire::cluster_id::ClusterId;
use crate::wire::cursor::{Cursor, put_u64};
use crate::wire::registry::HistoryId;
use crate::wire::starts::{Start, Starts};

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

fn standing_byte(standing: Standing) -> u8 {
    match standing {
        Standing::New => 0,
        Standing::Registered => 1,
        Standing::Restored => 2,
        Standing::RolledBack => 3,
        Standing::Waiting | Standing::Joining => 4,
        Standing::Rejoining => 5,
    }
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
            put_u64(to, record.history.map_or(0, |history| history.0));
            to.extend([standing_byte(record.standing), u8::from(record.is_removed)]);
        }
    }

    fn decode_body(from: &mut Cursor<'_>) -> Option<IncarnationsFile> {
        use Standing::*;

        let record = |from: &mut Cursor<'_>| {
            Some(ReplicaRecord {
                nonce: from.u64()?,
                cluster_id: ClusterId::decode(from)?,
                history: Some(from.u64()?).filter(|number| *number != 0).map(HistoryId),
                standing: *[New, Registered, Restored, RolledBack, Joining, Rejoining]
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
            standing: Standing::Joining,
            cluster_id: ClusterId::new(9),
            history: Some(HistoryId(4)),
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
