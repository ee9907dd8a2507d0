//! Collects a log's corruption for the inspection commands, so that they agree with `verify`.

use seawall::error::Corruption;

use crate::exit_status::Health;
use crate::output::say;
use crate::style;
use crate::verify::{Problem, Verified};

/// The problems found in a log.
#[derive(Default)]
pub(crate) struct Damage {
    /// The corrupt ranges.
    pub(crate) places: Vec<Corruption>,
    /// The reasons why an open would reject the groups.
    pub(crate) refused: Vec<String>,
}

impl Damage {
    pub(crate) fn is_none(&self) -> bool {
        self.places.is_empty() && self.refused.is_empty()
    }

    /// The problems that verification has `found`. If it has found none, returns `met`, the
    /// problems that the command itself ran into.
    pub(crate) fn of(found: Verified, met: Damage) -> Damage {
        let mut damage = Damage { places: found.log.problems, refused: Vec::new() };
        for problem in found.groups.into_iter().flat_map(|of| of.problems) {
            match problem {
                Problem::File(c) => damage.places.push(*c),
                // An inconsistency does not affect what these commands show, so only `verify`
                // reports it.
                Problem::Inconsistent(_) => {}
                Problem::Incomplete { message, .. } | Problem::Other(message) => damage.refused.push(message),
            }
        }
        if damage.is_none() { met } else { damage }
    }

    pub(crate) fn print(&self) {
        for place in &self.places {
            say!("{}", style::wrong(&format!("corrupt: {place}")));
        }
        for why in &self.refused {
            say!("{}", style::wrong(&format!("open would fail: {why}")));
        }
    }

    pub(crate) fn health(&self) -> Health {
        if self.is_none() { Health::Good } else { Health::Damaged }
    }
}
