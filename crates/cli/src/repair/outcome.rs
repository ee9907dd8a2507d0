//! [`Outcome`]: how a run of `repair` has ended.

use seawall::repair::Repaired;

/// The log's condition when the command ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    Verifies,
    /// No corruption is found, but the groups cannot be read without the application's codec.
    Unchecked,
    StillCorrupt,
    /// It is corrupt, and the command has changed nothing.
    Unchanged,
}

/// The result of the command.
pub(super) struct Outcome {
    pub(super) done: Option<Repaired>,
    pub(super) condition: Condition,
}
