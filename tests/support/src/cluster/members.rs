//! The members that a group has at each index, computed from its committed entries alone.

use std::collections::BTreeMap;

use raft::eraftpb::{ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState, Entry};
use raft::storage::MemStorage;
use raft::{Config, RawNode};
use seawall::raft::slog;

pub fn sorted(mut members: ConfState) -> ConfState {
    members.voters.sort_unstable();
    members.learners.sort_unstable();
    members.voters_outgoing.sort_unstable();
    members.learners_next.sort_unstable();
    members
}

/// Every member, whether it votes or not.
pub fn ids(members: &ConfState) -> Vec<u64> {
    [&members.voters[..], &members.learners, &members.voters_outgoing].concat()
}

#[derive(Debug)]
pub struct MemberHistory {
    /// The members from each index on.
    from: BTreeMap<u64, ConfState>,
}

impl MemberHistory {
    pub fn new(founders: ConfState) -> MemberHistory {
        MemberHistory { from: BTreeMap::from([(0, sorted(founders))]) }
    }

    pub fn at(&self, index: u64) -> &ConfState {
        self.from.range(..=index).next_back().unwrap().1
    }

    /// The members after the change at `index`; `None` if raft ignores that change.
    pub fn after_change(&self, index: u64) -> Option<&ConfState> {
        self.from.get(&index)
    }

    /// The last change up to `index` that needed more than one voter for its commit; 0 if none.
    pub fn last_shared_change(&self, index: u64) -> u64 {
        let is_shared = |change: &u64| {
            let before = self.at(change - 1);
            before.voters.iter().chain(&before.voters_outgoing).any(|id| *id != before.voters[0])
        };
        let changes = self.from.range(..=index).map(|(change, _)| *change).filter(|change| *change > 0);
        changes.rev().find(is_shared).unwrap_or(0)
    }

    /// Lets a raft of its own apply the next committed change.
    pub fn commit(&mut self, entry: &Entry) {
        let storage = MemStorage::new_with_conf_state(self.at(entry.index).clone());
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let mut reference = RawNode::new(&Config::new(1000), storage, &logger).unwrap();
        if let Ok(members) = reference.apply_conf_change(&decode(&entry.data)) {
            self.from.insert(entry.index, sorted(members));
        }
    }
}

/// Decodes a `ConfChangeV2` whose numbers and lengths are all below 128. Raft's versions and codecs
/// share no protobuf library.
fn decode(mut bytes: &[u8]) -> ConfChangeV2 {
    use ConfChangeTransition::{Auto, Explicit, Implicit};
    let mut change = ConfChangeV2::default();
    while let [tag, number, rest @ ..] = bytes {
        let number = usize::from(*number);
        bytes = rest;
        if *tag == 0x08 {
            change.set_transition([Auto, Implicit, Explicit][number]);
        } else {
            change.changes.push(decode_single(&rest[..number]));
            bytes = &rest[number..];
        }
    }
    change
}

fn decode_single(bytes: &[u8]) -> ConfChangeSingle {
    use ConfChangeType::{AddLearnerNode, AddNode, RemoveNode};
    let mut single = ConfChangeSingle::default();
    for field in bytes.chunks(2) {
        match field[0] {
            0x08 => single.set_change_type([AddNode, RemoveNode, AddLearnerNode][usize::from(field[1])]),
            _ => single.node_id = u64::from(field[1]),
        }
    }
    single
}
