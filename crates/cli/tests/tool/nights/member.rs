//! [`Member`]: one log of a night, and the work that the application does on it.
//!
//! Both members get the same entries. Each compacts, saves snapshots and writes keys on its own.

use raft::eraftpb::{ConfState, Entry, HardState};
use seawall::groups::{EntryKind, Field, GroupLog, KeyScope, Position};
use seawall::io::sim::Rng;
use seawall::raft::{RaftLog, SnapshotPolicy};
use seawall::streams::Streams;

use super::contents::{Layer, Log};

/// A decision of a group's leader, which both members follow.
#[derive(Clone, Copy, Debug)]
pub enum Replicated {
    Create {
        group: u64,
        is_on_demand: bool,
    },
    Remove {
        group: u64,
    },
    /// Entries from `first` on, which replace any that the group has there.
    Append {
        group: u64,
        first: u64,
        count: u64,
        term: u64,
        commit: u64,
    },
}

pub struct Member {
    pub layer: Layer,
    pub log: Log,
    pub rng: Rng,
}

/// The payload of an entry, which compresses to about half its size.
fn payload(group: u64, index: u64, term: u64) -> Vec<u8> {
    let mut rng = Rng::new(group << 40 | index << 16 | term);
    let len = 20 + rng.below(1500);
    (0..len).map(|n| if n % 32 < 16 { b'x' } else { rng.draw() as u8 }).collect()
}

pub fn snapshot_data(group: u64, index: u64) -> Vec<u8> {
    format!("group {group} at {index}; ").repeat(30).into_bytes()
}

fn members() -> ConfState {
    ConfState::from((vec![1, 2, 3], vec![]))
}

impl Member {
    pub fn follow(&mut self, step: Replicated) {
        match (&self.log, step) {
            (Log::Records(wal), Replicated::Append { group, first, count, term, .. }) => {
                (first..first + count).for_each(|index| _ = wal.append(payload(group, index, term)).unwrap());
            }
            (Log::Records(_), _) => {}
            (Log::Groups(log), _) if self.layer == Layer::Streams => follow_in_stream(log, step),
            (Log::Groups(log), _) => follow_in_group(log, step),
            (Log::Raft(log), _) => follow_in_raft(log, step),
        }
    }

    /// Does one thing that the other member does not do at the same time.
    pub fn act(&mut self) {
        let action = self.rng.below(10);
        let key = format!("key {}", self.rng.below(6)).into_bytes();
        let value = (self.rng.below(4) > 0).then(|| self.rng.draw().to_le_bytes());
        let draw = self.rng.draw();
        let pick = |groups: Vec<u64>| groups.get(draw as usize % groups.len().max(1)).copied();
        let scope = |group: Option<u64>| group.filter(|_| action > 0).map_or(KeyScope::Log, KeyScope::Group);
        match (&self.log, action) {
            (Log::Records(wal), 0) if draw.is_multiple_of(3) => {
                wal.release(
                    wal.segments()
                        .iter()
                        .rev()
                        .take(4)
                        .next_back()
                        .map_or(wal.first_lsn(), |it| it.first_lsn),
                )
                .unwrap();
            }
            (Log::Records(_), _) => {}
            (Log::Groups(log), 0..3) => {
                let mut batch = log.batch();
                let scope = scope(pick(log.groups()));
                value.map_or(batch.delete(scope, &key), |value| batch.put(scope, &key, &value)).unwrap();
                log.commit(batch).unwrap();
            }
            (Log::Raft(log), 0..3) => {
                let mut batch = log.batch();
                let scope = scope(pick(log.groups()));
                value.map_or(batch.delete(scope, &key), |value| batch.put(scope, &key, &value)).unwrap();
                log.commit(batch).unwrap();
            }
            (Log::Groups(log), 3..8) => {
                pick(log.groups()).into_iter().for_each(|id| trim(log, id, &mut self.rng))
            }
            (Log::Raft(log), 3..8) => {
                pick(log.groups()).into_iter().for_each(|id| compact(log, id, &mut self.rng))
            }
            (Log::Groups(log), _) => drop(log.purge().unwrap()),
            (Log::Raft(log), _) => drop(log.purge().unwrap()),
        }
    }
}

impl Log {
    /// Writes a record that changes nothing, and whose block proves all earlier ones durable.
    pub fn write_filler(&self) {
        match self {
            Log::Records(wal) => drop(wal.append([]).unwrap()),
            Log::Groups(log) => {
                let mut batch = log.batch();
                batch.delete(KeyScope::Log, b"filler").unwrap();
                log.commit(batch).unwrap();
            }
            Log::Raft(log) => {
                let mut batch = log.batch();
                batch.delete(KeyScope::Log, b"filler").unwrap();
                log.commit(batch).unwrap();
            }
        }
    }
}

fn follow_in_group(log: &GroupLog, step: Replicated) {
    match step {
        Replicated::Create { group, .. } => drop(log.create_group(group, Some(Position::default())).unwrap()),
        Replicated::Remove { group } => log.remove_group(group).unwrap(),
        Replicated::Append { group, first, count, term, commit } => {
            let mut batch = log.batch();
            let mut appender = batch.append(group, first).unwrap();
            for index in first..first + count {
                appender.push(term, EntryKind::ZERO, &[&payload(group, index, term)]).unwrap();
            }
            batch.set(group, Field::ALL[0], Position { index: commit, term }, b"commit").unwrap();
            log.commit(batch).unwrap();
        }
    }
}

/// A stream is never rewritten, so it takes the entries as further messages.
fn follow_in_stream(log: &GroupLog, step: Replicated) {
    let streams = Streams::of(log.clone()).unwrap();
    match step {
        Replicated::Create { group, .. } => drop(streams.stream(&group.to_string()).unwrap()),
        Replicated::Remove { group } => assert!(streams.remove(&group.to_string()).unwrap()),
        Replicated::Append { group, first, count, term, .. } => {
            let stream = streams.stream(&group.to_string()).unwrap();
            let mut batch = streams.batch();
            for index in first..first + count {
                batch.append(&stream, payload(group, index, term), 1 + index % 3);
            }
            streams.commit(&batch).unwrap();
        }
    }
}

fn follow_in_raft(log: &RaftLog, step: Replicated) {
    match step {
        Replicated::Create { group, is_on_demand } => {
            let policy = if is_on_demand { SnapshotPolicy::OnDemand } else { SnapshotPolicy::Kept };
            log.create_group_with(group, members(), policy).unwrap();
        }
        Replicated::Remove { group } => log.remove_group(group).unwrap(),
        Replicated::Append { group, first, count, term, commit } => {
            let entry = |index| {
                let mut entry = Entry::default();
                (entry.index, entry.term, entry.data) = (index, term, payload(group, index, term).into());
                entry
            };
            let mut hard = HardState::default();
            (hard.term, hard.vote, hard.commit) = (term, 1 + term % 3, commit);
            let mut batch = log.batch();
            batch.append(group, &(first..first + count).map(entry).collect::<Vec<_>>()).unwrap();
            batch.set_hard_state(group, &hard).unwrap();
            log.commit(batch).unwrap();
        }
    }
}

/// Groups with a low id keep their entries, so that purges relocate them or shrink their segments.
fn keeps_entries(group: u64, rng: &mut Rng) -> bool {
    group == 1 && rng.below(20) > 0
}

fn trim(log: &GroupLog, id: u64, rng: &mut Rng) {
    let group = log.group(id).unwrap();
    let indexes = group.indexes().unwrap();
    // The last entries may still be replaced.
    let index = indexes.end.saturating_sub(5 + rng.below(10));
    if indexes.contains(&index) && !keeps_entries(id, rng) {
        let mut batch = log.batch();
        batch.purge(id, Position { index, term: group.term(index).unwrap().unwrap() }).unwrap();
        log.commit(batch).unwrap();
    }
}

fn compact(log: &RaftLog, id: u64, rng: &mut Rng) {
    let group = log.group(id).unwrap();
    let state = group.recovered();
    let index = state.commit.saturating_sub(rng.below(4));
    if index <= state.applied || keeps_entries(id, rng) {
        return;
    }
    let term = raft::Storage::term(&group, index).unwrap();
    let mut batch = log.batch();
    match state.durably_applied {
        Some(_) => batch.set_durably_applied(id, index, term).unwrap(),
        None => batch.set_applied(id, index, term).unwrap(),
    }
    log.commit(batch).unwrap();
    if state.durably_applied.is_none() {
        group.save_snapshot(index, members(), snapshot_data(id, index)).unwrap();
    }
    let mut batch = log.batch();
    batch.compact(id, index.saturating_sub(rng.below(10))).unwrap();
    log.commit(batch).unwrap();
}
