//! Mistakes that can be built into a node, to see that they are found.

use crate::Fallible;

/// A mistake in the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Reads do not ask the leader how far they must go.
    StaleReads,
    /// Writes are answered before a majority has them durably.
    EarlyAnswers,
}

impl Fault {
    pub fn name(self) -> &'static str {
        match self {
            Fault::StaleReads => "stale-reads",
            Fault::EarlyAnswers => "early-answers",
        }
    }

    pub fn parse(name: &str) -> Fallible<Fault> {
        let all = [Fault::StaleReads, Fault::EarlyAnswers];
        let found = all.into_iter().find(|fault| fault.name() == name);
        Ok(found.ok_or_else(|| format!("unknown fault {name:?}: stale-reads and early-answers are known"))?)
    }
}
