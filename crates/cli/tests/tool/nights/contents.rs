//! [`Contents`]: everything that an application can read from a log, and [`Log`], a log of any layer.

use std::collections::BTreeMap;
use std::sync::Arc;

use raft::eraftpb::{ConfState, SnapshotMetadata};
use raft::{GetEntriesContext, Storage};
use seawall::groups::{GroupLog, GroupOptions, KeyScope, KeyValue, ScanOrder};
use seawall::io::Disk;
use seawall::raft::{RaftLog, RaftOptions};
use seawall::{Options, Wal};

use crate::tool_support::is_refused_for_lost_data;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layer {
    Records,
    Groups,
    Streams,
    Raft,
}

pub enum Log {
    Records(Wal),
    Groups(GroupLog),
    Raft(RaftLog),
}

pub type Keys = BTreeMap<String, Vec<u8>>;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Contents {
    pub records: BTreeMap<u64, Vec<u8>>,
    pub groups: BTreeMap<u64, Group>,
    pub keys: Keys,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Group {
    pub first: u64,
    pub entries: BTreeMap<u64, Entry>,
    /// All of its state, as text.
    pub state: String,
    pub keys: Keys,
    pub replica: Option<Replica>,
}

#[derive(Clone, PartialEq)]
pub struct Entry {
    pub term: u64,
    pub payload: Vec<u8>,
}

impl std::fmt::Debug for Entry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "term {}, {} bytes", self.term, self.payload.len())
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Replica {
    pub term: u64,
    pub vote: u64,
    pub commit: u64,
    /// The last entry that the snapshot or the durable state machine contains.
    pub base: u64,
    pub snapshot: Option<Vec<u8>>,
    pub is_on_demand: bool,
}

fn keys(found: Vec<KeyValue>) -> Keys {
    found.into_iter().map(|it| (String::from_utf8(it.key).unwrap(), it.value)).collect()
}

impl Log {
    pub fn open(layer: Layer, node: u64, options: Options, disk: Arc<dyn Disk>) -> Result<Log, String> {
        let options = options.owner(node);
        match layer {
            Layer::Records => options.open_on(disk).map(Log::Records).map_err(|e| e.to_string()),
            Layer::Groups | Layer::Streams => {
                GroupOptions::new().wal(options).open_on(disk).map(Log::Groups).map_err(|e| e.to_string())
            }
            Layer::Raft => RaftOptions::new()
                .create_by_default()
                .node_id(node)
                .wal(options)
                .open_on(disk)
                .map(Log::Raft)
                .map_err(|e| e.to_string()),
        }
    }

    pub fn close(self) {
        match self {
            Log::Records(wal) => wal.close().unwrap(),
            Log::Groups(log) => log.close().unwrap(),
            Log::Raft(log) => log.close().unwrap(),
        }
    }

    /// The Raft groups that are marked as having lost data.
    pub fn refused_groups(&self) -> Vec<u64> {
        let Log::Raft(log) = self else { return Vec::new() };
        log.groups().into_iter().filter(|group| is_refused_for_lost_data(log, *group)).collect()
    }

    /// Creates each Raft group of `before` that the log no longer has, as an application does when
    /// a peer writes to it. The calls that can create a group take turns.
    pub fn create_missing_groups(&self, before: &Contents) {
        let Log::Raft(log) = self else { return };
        let members = ConfState::from((vec![1, 2, 3], vec![]));
        for &id in before.groups.keys().filter(|id| log.group(**id).is_none()) {
            match id % 3 {
                0 => drop(log.create_group(id, ConfState::default()).unwrap()),
                1 => {
                    let mut batch = log.batch();
                    batch.create_group(id, &members).unwrap();
                    log.commit(batch).unwrap();
                }
                _ => {
                    let mut start = SnapshotMetadata::default();
                    start.index = 5;
                    start.term = 1;
                    start.set_conf_state(members.clone());
                    log.create_group_behind(id, &start).unwrap();
                }
            }
        }
    }

    pub fn contents(&self) -> Contents {
        match self {
            Log::Records(wal) => {
                let records =
                    wal.iter().map(Result::unwrap).map(|it| (it.lsn().get(), it.payload().to_vec()));
                Contents { records: records.collect(), ..Contents::default() }
            }
            Log::Groups(log) => {
                let keys_of =
                    |scope: KeyScope| keys(log.scan(scope, .., ScanOrder::Ascending, usize::MAX).unwrap());
                let groups =
                    log.groups().into_iter().map(|id| (id, plain_group(log, id, keys_of(id.into()))));
                Contents { groups: groups.collect(), keys: keys_of(KeyScope::Log), ..Contents::default() }
            }
            Log::Raft(log) => {
                let keys_of =
                    |scope: KeyScope| keys(log.scan(scope, .., ScanOrder::Ascending, usize::MAX).unwrap());
                let groups = log.groups().into_iter().map(|id| (id, raft_group(log, id, keys_of(id.into()))));
                Contents { groups: groups.collect(), keys: keys_of(KeyScope::Log), ..Contents::default() }
            }
        }
    }
}

fn plain_group(log: &GroupLog, id: u64, keys: Keys) -> Group {
    let group = log.group(id).unwrap();
    let indexes = group.indexes().unwrap();
    let entries = group.entries(indexes.clone(), u64::MAX).unwrap().into_iter();
    Group {
        first: indexes.start,
        entries: entries
            .map(|it| (it.index, Entry { term: it.term, payload: it.payload.to_vec() }))
            .collect(),
        state: format!("{:?}", group.state().unwrap().fields().collect::<Vec<_>>()),
        keys,
        replica: None,
    }
}

/// Shows raft a group that a repair has marked, which the store would refuse to start.
struct EvenIfMarked(seawall::raft::GroupStorage);

impl Storage for EvenIfMarked {
    fn initial_state(&self) -> raft::Result<raft::RaftState> {
        Ok(raft::RaftState::new(self.0.hard_state(), self.0.conf_state()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> raft::Result<Vec<raft::eraftpb::Entry>> {
        self.0.entries(low, high, max_size, context)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        self.0.term(index)
    }

    fn first_index(&self) -> raft::Result<u64> {
        self.0.first_index()
    }

    fn last_index(&self) -> raft::Result<u64> {
        self.0.last_index()
    }

    fn snapshot(&self, request_index: u64, to: u64) -> raft::Result<raft::eraftpb::Snapshot> {
        self.0.snapshot(request_index, to)
    }
}

fn raft_group(log: &RaftLog, id: u64, keys: Keys) -> Group {
    let group = log.group(id).unwrap();
    let state = group.recovered();
    let context = GetEntriesContext::empty(false);
    let entries = Storage::entries(&group, state.first_index, state.last_index + 1, None, context).unwrap();
    let snapshot = state.snapshot.map(|_| group.snapshot_data().unwrap().unwrap().data.to_vec());
    // Raft itself must accept the state.
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    let applied = state.snapshot.or(state.durably_applied).map_or(0, |(index, _)| index);
    let config = raft::Config { id: log.node_id().unwrap(), applied, ..raft::Config::default() };
    raft::RawNode::new(&config, EvenIfMarked(group), &logger).unwrap();
    assert!(applied + 1 >= state.first_index, "group {id} lacks the entries after its snapshot: {state:?}");
    assert!(state.last_term <= state.term && state.conf_state_index <= state.commit, "group {id}: {state:?}");
    Group {
        first: state.first_index,
        entries: entries
            .into_iter()
            .map(|it| (it.index, Entry { term: it.term, payload: it.data.to_vec() }))
            .collect(),
        state: format!(
            "{:?}",
            (state.term, state.vote, state.commit, state.applied, &state.conf_state, applied)
        ),
        keys,
        replica: Some(Replica {
            term: state.term,
            vote: state.vote,
            commit: state.commit,
            base: applied,
            snapshot,
            is_on_demand: state.durably_applied.is_some(),
        }),
    }
}
