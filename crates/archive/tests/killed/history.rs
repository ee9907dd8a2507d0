//! The expected contents of the log after a number of batches, shared by writer and checker.

use std::collections::VecDeque;

use seawall::groups::{EntryKind, GroupLog, Position, State, WriteBatch};

pub const GROUPS: u64 = 1000;

/// The state of all groups. Every batch appends one entry to group 0, so its last index counts
/// them.
#[derive(Default)]
pub struct History {
    pub batches: u64,
    groups: Vec<Held>,
}

/// The entries of a group.
#[derive(Default)]
struct Held {
    first: u64,
    /// The seed of each payload.
    entries: VecDeque<u64>,
}

/// The number of batches in a log.
pub fn batches(log: &GroupLog) -> u64 {
    log.group(0).and_then(|group| group.last().unwrap()).map_or(0, |last| last.index)
}

fn mixed(seed: u64) -> u64 {
    let mixed = (seed ^ (seed >> 31)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed ^ (mixed >> 29)
}

fn payload(seed: u64) -> Vec<u8> {
    let len = usize::try_from(seed % 300).unwrap();
    seed.to_le_bytes().into_iter().cycle().take(len).collect()
}

impl History {
    pub fn up_to(batches: u64) -> History {
        let mut history = History::default();
        (0..batches).for_each(|_| history.next(None));
        history
    }

    /// Advances by one batch, and also fills `batch` if one is given.
    pub fn next(&mut self, mut batch: Option<&mut WriteBatch>) {
        self.batches += 1;
        let number = self.batches;
        if number == 1 {
            self.groups.resize_with(usize::try_from(GROUPS).unwrap(), Held::default);
            self.groups[0].first = 1;
            for id in 0..GROUPS {
                let after = (id == 0).then(Position::default);
                batch.iter_mut().for_each(|batch| batch.create_group(id, after, State::new()).unwrap());
            }
        }
        self.append(0, mixed(number), &mut batch);
        if number.is_multiple_of(100) {
            self.purge(0, &mut batch);
        }
        for n in 0..12 {
            let seed = mixed(number * 12 + n);
            let id = 1 + seed % (GROUPS - 1);
            match mixed(seed) % 10 {
                0 => self.purge(id, &mut batch),
                1 => self.truncate(id, &mut batch),
                more => (0..more / 3).for_each(|n| self.append(id, mixed(seed + n), &mut batch)),
            }
        }
    }

    fn held(&mut self, id: u64) -> &mut Held {
        &mut self.groups[usize::try_from(id).unwrap()]
    }

    fn append(&mut self, id: u64, seed: u64, batch: &mut Option<&mut WriteBatch>) {
        let held = self.held(id);
        let next = held.first + held.entries.len() as u64;
        held.entries.push_back(seed);
        if let Some(batch) = batch {
            let mut entries = batch.append(id, next).unwrap();
            entries.push(0, EntryKind::default(), &[&payload(seed)]).unwrap();
        }
    }

    /// Drops the older half.
    fn purge(&mut self, id: u64, batch: &mut Option<&mut WriteBatch>) {
        let held = self.held(id);
        let half = held.entries.len() / 2;
        if half > 0 {
            held.entries.drain(..half);
            held.first += half as u64;
            let to = Position { index: held.first - 1, term: 0 };
            batch.iter_mut().for_each(|batch| batch.purge(id, to).unwrap());
        }
    }

    /// Drops the last entry.
    fn truncate(&mut self, id: u64, batch: &mut Option<&mut WriteBatch>) {
        let held = self.held(id);
        if held.entries.pop_back().is_some() {
            let from = held.first + held.entries.len() as u64;
            batch.iter_mut().for_each(|batch| batch.truncate(id, from).unwrap());
        }
    }

    /// Compares a log with this state, entry by entry.
    pub fn compare(&self, log: &GroupLog) -> Result<(), String> {
        if log.groups().len() != self.groups.len() {
            return Err(format!("{} groups instead of {}", log.groups().len(), self.groups.len()));
        }
        for (id, held) in (0..).zip(&self.groups) {
            let group = log.group(id).ok_or(format!("group {id} is missing"))?;
            let indexes = group.indexes().unwrap();
            let expected = held.first..held.first + held.entries.len() as u64;
            if indexes != expected {
                return Err(format!("group {id} has the entries {indexes:?} instead of {expected:?}"));
            }
            let entries = group.entries(indexes, u64::MAX).unwrap();
            let other =
                entries.iter().zip(&held.entries).find(|(entry, seed)| *entry.payload != payload(**seed));
            if let Some((entry, _)) = other {
                return Err(format!("group {id} has another entry {}", entry.index));
            }
        }
        Ok(())
    }
}
