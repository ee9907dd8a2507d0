//! The table that keeps a producer's batch from being appended twice.
//!
//! A producer enters the table only by registering. One that is missing has therefore been evicted,
//! and is told so: its batch is never taken for a new one.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use super::command::{BatchId, StreamAnswer};
use crate::wire::cursor::{Cursor, put_u64};

/// The batches of each producer whose offsets are kept.
const RECENT_BATCHES: usize = 5;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ProducerRecord {
    /// The log index of its registration or its last batch.
    used: u64,
    next_sequence: u64,
    /// The offsets of its last batches, newest first.
    recent: VecDeque<Range<u64>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Producers(BTreeMap<u64, ProducerRecord>);

impl Producers {
    /// Adds a producer, and evicts those that have been idle for longest.
    pub(super) fn register(&mut self, producer: u64, index: u64, capacity: u32) {
        self.0.entry(producer).or_default().used = index;
        while self.0.len() > capacity as usize
            && let Some((&idle, _)) = self.0.iter().min_by_key(|(_, record)| record.used)
        {
            self.0.remove(&idle);
        }
    }

    /// The answer to a batch that must not be appended.
    pub(super) fn refusal(&self, id: BatchId) -> Option<StreamAnswer> {
        let Some(record) = self.0.get(&id.producer) else { return Some(StreamAnswer::UnknownProducer) };
        let Some(batches_since) = record.next_sequence.checked_sub(id.sequence) else {
            return Some(StreamAnswer::Expects(record.next_sequence));
        };
        let age = usize::try_from(batches_since.checked_sub(1)?).unwrap_or(usize::MAX);
        Some(record.recent.get(age).cloned().map_or(StreamAnswer::AppendedEarlier, StreamAnswer::Offsets))
    }

    pub(super) fn record(&mut self, producer: u64, index: u64, offsets: Range<u64>) {
        if let Some(record) = self.0.get_mut(&producer) {
            record.used = index;
            record.next_sequence += 1;
            record.recent.truncate(RECENT_BATCHES - 1);
            record.recent.push_front(offsets);
        }
    }

    pub(super) fn encode(&self, to: &mut Vec<u8>) {
        put_u64(to, self.0.len() as u64);
        for (producer, ProducerRecord { used, next_sequence, recent }) in &self.0 {
            let offsets = recent.iter().flat_map(|offsets| [offsets.start, offsets.end]);
            let numbers = [*producer, *used, *next_sequence, recent.len() as u64].into_iter().chain(offsets);
            numbers.for_each(|number| put_u64(to, number));
        }
    }

    pub(super) fn decode(from: &mut Cursor<'_>) -> Option<Producers> {
        let producer = |from: &mut Cursor<'_>| {
            let id = from.u64()?;
            let used = from.u64()?;
            let next_sequence = from.u64()?;
            let recent = from.list(|from| Some(from.u64()?..from.u64()?))?;
            Some((id, ProducerRecord { used, next_sequence, recent }))
        };
        from.list(producer).map(Producers)
    }
}
