//! The crash sweep's workload ([`Subject`]) for a plain `Wal` that keeps a checkpoint.
//!
//! After any crash, a replay must return exactly the records after the last acknowledged
//! checkpoint, or after a later one whose call did not succeed. It may fail only if the workload
//! has released records before its first checkpoint.

use std::sync::Arc;

use seawall::error::ReplayProblem;
use seawall::io::Disk;
use seawall::io::sim::Rng;
use seawall::{Error, Iter, Lsn, Wal};

use super::core::{Core, Known};
use super::{Kind, NotOpened, Step, Subject, Wrong};

/// Adds checkpoints to the steps of [`Core`].
#[derive(Debug)]
pub struct WithCheckpoints(pub Core);

/// The expected contents of a log. A checkpoint is at the first record of the batch with its index.
#[derive(Clone, Debug, Default)]
pub struct Checkpointed {
    known: Known,
    acknowledged: Option<usize>,
    in_doubt: Vec<usize>,
    /// The batches before this index were passed to `release`.
    released: usize,
}

impl Checkpointed {
    fn lsn_of(&self, checkpoint: Option<usize>) -> Option<Lsn> {
        self.known.oracle.lsns[checkpoint?]
    }

    fn checkpoint(&mut self, wal: &Wal, rng: &mut Rng) -> Result<Step, Wrong> {
        let back = usize::try_from(rng.below(3)).unwrap();
        let batch = self.known.oracle.batches.len().saturating_sub(1 + back);
        let Some(&Some(lsn)) = self.known.oracle.lsns.get(batch) else { return Ok(Step::Refused) };
        let oracle = &mut self.known.oracle;
        oracle.released = oracle.released.max(batch);
        match wal.checkpoint(lsn) {
            Ok(()) => {
                oracle.acknowledged = oracle.acknowledged.max(batch + 1);
                self.acknowledged = self.acknowledged.max(Some(batch));
                self.in_doubt.retain(|other| *other > batch);
                Ok(Step::Done)
            }
            Err(Error::Released { .. }) if batch < oracle.released => Ok(Step::Refused),
            Err(e @ (Error::Io { .. } | Error::Poisoned { .. } | Error::Closed)) => {
                self.in_doubt.push(batch);
                Ok(self.known.failed(&e))
            }
            Err(e) => Err(Wrong::new(Kind::Refused, e)),
        }
    }

    /// Whether `replay` is a correct result for this checkpoint.
    fn allows(&self, checkpoint: Option<usize>, replay: &Result<Vec<Vec<u8>>, Error>) -> bool {
        match replay {
            Ok(found) => {
                let batches = &self.known.oracle.batches[checkpoint.unwrap_or(0)..];
                let records = batches.iter().flat_map(|batch| &batch.records);
                records.skip(usize::from(checkpoint.is_some())).eq(found)
            }
            Err(Error::Replay { problem: ReplayProblem::Released { checkpoint: None, .. }, .. }) => {
                checkpoint.is_none() && self.released > 0
            }
            Err(_) => false,
        }
    }
}

fn payloads(replay: Result<Iter, Error>) -> Result<Vec<Vec<u8>>, Error> {
    replay?.map(|record| Ok(record?.payload().to_vec())).collect()
}

impl Subject for WithCheckpoints {
    type Log = Wal;
    type Oracle = Checkpointed;

    fn open(&self, disk: Arc<dyn Disk>) -> Result<Wal, NotOpened> {
        self.0.open(disk)
    }

    fn wal<'a>(&self, log: &'a Wal) -> &'a Wal {
        log
    }

    fn step(&self, wal: &Wal, state: &mut Checkpointed, seed: u64) -> Result<Step, Wrong> {
        let mut rng = Rng::new(seed);
        if rng.below(3) == 0 {
            return state.checkpoint(wal, &mut rng);
        }
        // The oracle has one field for what checkpoints and releases may have freed.
        let earlier = std::mem::take(&mut state.known.oracle.released);
        let step = self.0.step(wal, &mut state.known, rng.draw());
        state.released = state.released.max(state.known.oracle.released);
        state.known.oracle.released = earlier.max(state.released);
        step
    }

    fn check(&self, wal: &Wal, state: &mut Checkpointed) -> Result<(), Wrong> {
        self.0.check(wal, &mut state.known)?;
        let batches = state.known.oracle.batches.len();
        let in_doubt = std::mem::take(&mut state.in_doubt).into_iter().filter(|batch| *batch < batches);
        let mut possible: Vec<_> = in_doubt.map(Some).filter(|batch| *batch > state.acknowledged).collect();
        possible.push(state.acknowledged);

        let replay = payloads(wal.replay());
        let Some(&found) = possible.iter().find(|checkpoint| state.allows(**checkpoint, &replay)) else {
            let records = replay.map(|records| records.len());
            let what = format!("replayed {records:?}, with a checkpoint at one of the batches {possible:?}");
            return Err(Wrong::new(Kind::Lost, what));
        };
        state.acknowledged = found;
        if !state.allows(found, &payloads(wal.replay_after(state.lsn_of(found)))) {
            return Err(Wrong::new(Kind::Lost, format!("the replay after batch {found:?} differs")));
        }
        Ok(())
    }

    fn during(&self, before: &Checkpointed, after: &Checkpointed) -> Checkpointed {
        let in_doubt = before.in_doubt.iter().chain(&after.in_doubt).chain(&after.acknowledged);
        Checkpointed {
            known: self.0.during(&before.known, &after.known),
            acknowledged: before.acknowledged,
            in_doubt: in_doubt.copied().collect(),
            released: after.released,
        }
    }

    fn key(&self, state: &Checkpointed) -> u64 {
        let acknowledged = state.acknowledged.map_or(0, |batch| batch + 1);
        let numbers = [acknowledged, state.released].into_iter().chain(state.in_doubt.iter().copied());
        numbers.fold(self.0.key(&state.known), |sum, n| Rng::new(sum ^ n as u64).draw())
    }
}
