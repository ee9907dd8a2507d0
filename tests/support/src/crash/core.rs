//! The crash sweep's workload ([`Subject`]) for a plain `Wal`.

use std::sync::Arc;

use seawall::io::Disk;
use seawall::io::sim::Rng;
use seawall::{Error, Options, Wal};

use super::{Kind, NotOpened, Step, Subject, Wrong};
use crate::common::{self, Oracle};

#[derive(Debug)]
pub struct Core {
    pub options: Options,
    /// Whether some batches are written without waiting for a sync.
    pub early: bool,
    /// See [`Oracle::long_record`].
    pub long_record: Option<u64>,
}

impl Core {
    pub fn new() -> Self {
        // Segments grow, and the first ones are too small for some batches.
        Core::of(common::options().segment_size(40 << 10).first_segment_size(16 << 10))
    }

    pub fn of(options: Options) -> Self {
        Core { options, early: false, long_record: None }
    }

    /// A workload in which some batches are larger than a segment.
    pub fn oversized() -> Self {
        Core { early: true, long_record: Some(16 << 10), ..Core::of(common::options()) }
    }
}

/// The expected contents of a log, and whether it may still acknowledge writes.
#[derive(Clone, Debug, Default)]
pub struct Known {
    pub oracle: Oracle,
    poisoned: bool,
}

impl From<common::Wrong> for Wrong {
    fn from(wrong: common::Wrong) -> Self {
        let kind = match wrong {
            common::Wrong::Lost { .. } => Kind::Lost,
            common::Wrong::Torn { .. } => Kind::Half,
            common::Wrong::Phantom { .. } => Kind::Phantom,
            common::Wrong::Refused(_) => Kind::Refused,
        };
        Wrong::new(kind, format!("{wrong:?}"))
    }
}

impl Known {
    /// Classifies the error of a failed step.
    pub(super) fn failed(&mut self, error: &Error) -> Step {
        let first = matches!(error, Error::Poisoned { .. }) && !self.poisoned;
        self.poisoned |= first;
        if first { Step::InDoubt } else { Step::Refused }
    }

    fn append(&mut self, wal: &Wal, rng: &mut Rng, early: bool) -> Result<Step, Wrong> {
        let was_poisoned = self.poisoned;
        let appended = if early { self.oracle.write(wal, rng) } else { self.oracle.append(wal, rng) };
        match appended {
            Ok(()) if was_poisoned => {
                Err(Wrong::new(Kind::AckAfterFailure, format!("batch {}", self.oracle.batches.len() - 1)))
            }
            Ok(()) => Ok(Step::Done),
            Err(e) => {
                let step = self.failed(&e);
                if step == Step::Refused {
                    self.oracle.forget_last();
                }
                Ok(step)
            }
        }
    }
}

impl Subject for Core {
    type Log = Wal;
    type Oracle = Known;

    fn open(&self, disk: Arc<dyn Disk>) -> Result<Wal, NotOpened> {
        self.options
            .open_on(disk)
            .map_err(|e| NotOpened { io: matches!(e, Error::Io { .. }), why: e.to_string() })
    }

    fn wal<'a>(&self, log: &'a Wal) -> &'a Wal {
        log
    }

    fn step(&self, wal: &Wal, known: &mut Known, seed: u64) -> Result<Step, Wrong> {
        let mut rng = Rng::new(seed);
        let done = |known: &mut Known, result: Result<(), Error>| match result {
            Ok(()) => Step::Done,
            Err(e) => known.failed(&e),
        };
        match rng.below(16) {
            0 | 1 => {
                let at = usize::try_from(rng.below(known.oracle.batches.len() as u64 + 1)).unwrap();
                let released = known.oracle.release(wal, at);
                Ok(done(known, released))
            }
            2 if rng.below(2) == 0 => {
                let closed = wal.close();
                Ok(done(known, closed))
            }
            _ => {
                let early = self.early && rng.below(2) == 0;
                known.oracle.long_record = self.long_record;
                known.append(wal, &mut rng, early)
            }
        }
    }

    fn check(&self, wal: &Wal, known: &mut Known) -> Result<(), Wrong> {
        known.poisoned = false;
        Ok(known.oracle.check(wal)?)
    }

    fn during(&self, before: &Known, after: &Known) -> Known {
        let mut during = after.clone();
        during.oracle.acknowledged = before.oracle.acknowledged.min(after.oracle.batches.len());
        during
    }

    fn key(&self, known: &Known) -> u64 {
        known.oracle.key()
    }
}
