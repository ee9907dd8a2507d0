//! Bugs that can be injected into a node, to show that the tests detect them.

use crate::Fallible;

/// An injected bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Reads use the local state without getting a read index from the leader.
    StaleReads,
    /// Writes are acknowledged before they are durable on a majority.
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
