//! A workload on a simulated disk, and the oracle that judges the state after a crash.

pub mod evidence;
pub mod idle;
pub mod skip_sync;

use std::sync::Arc;
use std::time::Duration;

use seawall::io::sim::{Rng, SimDisk};
use seawall::{Batch, Error, Lsn, Options, Record, Wal};

/// Options for a log with small segments and no background threads.
pub fn options() -> Options {
    Options::new().segment_size(24 << 10).threads(false).idle_marker(Duration::from_hours(1))
}

pub fn open(options: &Options, disk: &SimDisk) -> Result<Wal, Error> {
    options.open_on(skip_sync::disk(disk))
}

/// Tracks which batches were submitted to a log and which it acknowledged.
#[derive(Clone, Debug, Default)]
pub struct Oracle {
    /// Every batch that was submitted, in order.
    pub batches: Vec<Arc<Submitted>>,
    /// The number of acknowledged batches. A batch that was recovered by an open counts as
    /// acknowledged.
    pub acknowledged: usize,
    /// The LSN of each batch's first record, if known.
    pub lsns: Vec<Option<Lsn>>,
    /// The batches before this index were released, so they may be gone.
    pub released: usize,
    /// One batch in four gets a further record of at least this many bytes.
    pub long_record: Option<u64>,
}

/// A batch that was submitted.
#[derive(Debug)]
pub struct Submitted {
    /// A unique id.
    pub id: u64,
    pub records: Vec<Vec<u8>>,
}

/// Why a recovered log is wrong. W1 to W4 are guarantees in `docs/reference/guarantees.md`.
#[derive(Debug, PartialEq, Eq)]
pub enum Wrong {
    /// W1: an acknowledged batch is not there.
    Lost { batch: usize },
    /// W2: a batch is only partly present.
    Torn { batch: usize },
    /// W3: a record was never submitted, or is at the wrong LSN.
    Phantom { lsn: Lsn },
    /// W4: the open failed although no provably durable data is corrupt.
    Refused(String),
}

impl Oracle {
    /// Submits and awaits one random batch.
    pub fn append(&mut self, wal: &Wal, rng: &mut Rng) -> Result<(), Error> {
        self.submit(wal, rng, |batch| wal.commit(batch).map(|lsns| (lsns.first, true)))
    }

    /// Submits one random batch, which need not be durable yet.
    pub fn write(&mut self, wal: &Wal, rng: &mut Rng) -> Result<(), Error> {
        self.submit(wal, rng, |batch| {
            wal.write(batch).map(|ticket| (ticket.lsns().first, ticket.is_durable()))
        })
    }

    fn submit(
        &mut self,
        wal: &Wal,
        rng: &mut Rng,
        submit: impl FnOnce(&Batch) -> Result<(Lsn, bool), Error>,
    ) -> Result<(), Error> {
        let batch = self.random_batch(rng);
        let mut b = wal.batch();
        for record in &batch.records {
            b.push(record);
        }
        self.batches.push(Arc::new(batch));
        self.lsns.push(None);
        let (lsn, durable) = submit(&b)?;
        *self.lsns.last_mut().unwrap() = Some(lsn);
        if durable {
            self.acknowledged = self.batches.len();
        }
        Ok(())
    }

    /// Removes the newest batch, which the log rejected without submitting any of it.
    pub fn forget_last(&mut self) {
        self.batches.pop();
        self.lsns.pop();
    }

    /// Adds a record to the newest batch in the oracle only, so that the log's copy looks partial.
    pub fn lengthen_last(&mut self) {
        if let Some(last) = self.batches.last_mut() {
            let records = last.records.iter().cloned().chain([Vec::new()]).collect();
            *last = Arc::new(Submitted { id: !last.id, records });
        }
    }

    /// A hash of the oracle's state, for deduplication.
    pub fn key(&self) -> u64 {
        let counts = [self.batches.len(), self.acknowledged, self.released].map(|n| n as u64);
        let numbers = self.batches.iter().map(|b| b.id).chain(counts);
        numbers.fold(0, |sum: u64, n| Rng::new(sum ^ n).draw())
    }

    fn random_batch(&self, rng: &mut Rng) -> Submitted {
        let id = rng.draw();
        let count = 1 + rng.below(4);
        let mut records: Vec<Vec<u8>> = (0..count)
            .map(|_| {
                let len = match rng.below(4) {
                    0 => 0,
                    1 => rng.below(40),
                    2 => rng.below(1000),
                    _ => rng.below(3500),
                };
                // Include all-zero payloads, which the log must treat like any others.
                let fill = rng.below(3);
                let seed = rng.draw();
                let mut inner = Rng::new(seed);
                (0..len).map(|_| if fill == 0 { 0 } else { inner.draw().to_le_bytes()[0] }).collect()
            })
            .collect();
        if let Some(least) = self.long_record
            && rng.below(4) == 0
        {
            // Half of it can be compressed.
            let len = least + rng.below(least / 2);
            records.push(
                (0..len).map(|at| if at < len / 2 { 7 } else { rng.draw().to_le_bytes()[0] }).collect(),
            );
        }
        Submitted { id, records }
    }

    /// Releases everything before batch `batch`.
    pub fn release(&mut self, wal: &Wal, batch: usize) -> Result<(), Error> {
        if let Some(Some(lsn)) = self.lsns.get(batch) {
            self.released = self.released.max(batch);
            wal.release(*lsn)?;
        }
        Ok(())
    }

    /// Checks the contents of a reopened log. From then on they count as acknowledged.
    pub fn check(&mut self, wal: &Wal) -> Result<(), Wrong> {
        let records: Vec<Record> =
            wal.iter().collect::<Result<_, _>>().map_err(|e| Wrong::Refused(e.to_string()))?;
        let Some(start) = self.find_start(&records) else {
            return match records.first() {
                Some(record) => Err(Wrong::Phantom { lsn: record.lsn() }),
                None => Err(Wrong::Lost { batch: self.released }),
            };
        };
        let mut rest = &records[..];
        let mut batch = start;
        while !rest.is_empty() {
            let first = rest[0].lsn();
            let Some(expected) = self.batches.get(batch).map(|b| &b.records) else {
                return Err(Wrong::Phantom { lsn: first });
            };
            if let Some(Some(lsn)) = self.lsns.get(batch)
                && *lsn != first
            {
                return Err(Wrong::Phantom { lsn: first });
            }
            if rest.len() < expected.len() {
                return Err(Wrong::Torn { batch });
            }
            for (want, got) in expected.iter().zip(rest) {
                if want != got.payload() {
                    return Err(Wrong::Phantom { lsn: got.lsn() });
                }
            }
            self.lsns[batch] = Some(first);
            rest = &rest[expected.len()..];
            batch += 1;
        }
        if batch < self.acknowledged {
            return Err(Wrong::Lost { batch });
        }
        // Recovered batches now count as acknowledged. The rest never were, and are dropped.
        self.acknowledged = batch;
        self.batches.truncate(batch);
        self.lsns.truncate(batch);
        Ok(())
    }

    /// Finds the batch of the first record, and checks that no required batch is missing before it.
    fn find_start(&self, records: &[Record]) -> Option<usize> {
        match records.first() {
            // The newest segment is never released. It holds a batch, unless the log failed over
            // and wrote only an empty (marker) block.
            None => (self.acknowledged <= self.released).then_some(self.acknowledged),
            Some(first) => {
                let known = self.lsns.iter().position(|l| *l == Some(first.lsn()));
                // The first record can have an unknown LSN only if it belongs to the very first
                // batch.
                let start = known.unwrap_or(0);
                (start <= self.released).then_some(start)
            }
        }
    }
}
