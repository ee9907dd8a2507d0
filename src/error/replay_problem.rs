//! [`ReplayProblem`]: why a log cannot supply all the records after a checkpoint.

use std::fmt;

use crate::lsn::Lsn;

/// Why a log cannot supply all the records after a checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReplayProblem {
    /// The log begins after the checkpoint, so the records in between may be gone.
    #[non_exhaustive]
    Released {
        /// The checkpoint; `None` for a replay from the start.
        checkpoint: Option<Lsn>,
        /// Where the log begins.
        first: Lsn,
    },
    /// The log has lost its newest records, including the checkpoint's.
    #[non_exhaustive]
    BeyondEnd {
        /// The checkpoint.
        checkpoint: Lsn,
        /// Where the log ended after the loss. Any record from here on was appended later.
        end: Lsn,
    },
    /// No record of this log begins at the checkpoint's LSN.
    #[non_exhaustive]
    NoRecord {
        /// The checkpoint.
        checkpoint: Lsn,
    },
}

impl fmt::Display for ReplayProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ReplayProblem::Released { checkpoint: Some(checkpoint), first } => write!(
                f,
                "the checkpoint is at LSN {checkpoint}, but the log begins at {first}. The records in between were released \
                 for a newer checkpoint, or discarded by a repair. Load the newest checkpoint, or restore a backup of the log"
            ),
            ReplayProblem::Released { checkpoint: None, first } => write!(
                f,
                "there is no checkpoint, but the log begins at LSN {first}. The earlier records were released for a \
                 checkpoint, or discarded by a repair. Pass that checkpoint to `Wal::replay_after`, or restore a backup of the log"
            ),
            ReplayProblem::BeyondEnd { checkpoint, end } => write!(
                f,
                "the checkpoint is at LSN {checkpoint}, but the log ended at {end}. The log was restored, repaired or \
                 replaced, and has lost its newest records. Check the directory. Then either delete this checkpoint and load \
                 an older one, or keep your state and start a new log"
            ),
            ReplayProblem::NoRecord { checkpoint } => write!(
                f,
                "the checkpoint is at LSN {checkpoint}, where no record begins. A checkpoint must be the LSN of the last \
                 record that the state includes. If this one is, it belongs to another log, or the log was restored or repaired since"
            ),
        }
    }
}
