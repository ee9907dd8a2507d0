//! The simulated state machine: a hash chain over all applied entries. Two replicas agree at an
//! index only if they applied the same entries up to it.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use raft::eraftpb::Entry;
use seawall::io::sim::Rng;

/// A hash of an entry. Equal entries have equal hashes on every node.
pub fn digest(e: &Entry) -> u64 {
    let mut hasher = DefaultHasher::new();
    (e.index, e.term, e.get_entry_type() as i32, &e.data[..], &e.context[..]).hash(&mut hasher);
    hasher.finish()
}

/// Extends the hash chain `hash` by an entry's `digest`.
pub fn chain(hash: u64, digest: u64) -> u64 {
    let mut hasher = DefaultHasher::new();
    (hash, digest).hash(&mut hasher);
    hasher.finish()
}

/// A replica's state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Machine {
    pub index: u64,
    pub term: u64,
    pub hash: u64,
}

impl Machine {
    pub fn apply(&mut self, e: &Entry) {
        *self = Machine { index: e.index, term: e.term, hash: chain(self.hash, digest(e)) };
    }

    /// The state as a snapshot's data, of varying length.
    pub fn encode(&self, rng: &mut Rng) -> Vec<u8> {
        let mut bytes: Vec<u8> =
            [self.index, self.term, self.hash].iter().flat_map(|n| n.to_le_bytes()).collect();
        bytes.resize(24 + rng.below(3000) as usize, 0xa5);
        bytes
    }

    /// Decodes a snapshot; `None` if [`Machine::encode`] did not produce `data` at position `at`.
    pub fn restored(at: (u64, u64), data: &[u8]) -> Option<Machine> {
        let number = |at: usize| data.get(at..at + 8)?.try_into().ok().map(u64::from_le_bytes);
        let machine = Machine { index: number(0)?, term: number(8)?, hash: number(16)? };
        ((machine.index, machine.term) == at).then_some(machine)
    }
}
