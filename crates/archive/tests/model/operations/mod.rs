//! A seeded history of several days of operations. Each step draws one action from the seed's
//! subset, and nothing waits for health in between.
//!
//! | property | checked |
//! |---|---|
//! | Nothing younger than its writer's `keep_for` is removed, and no restore point loses an object. | after each run |
//! | A run succeeds whenever the store is reachable, on the same timeline, and can be restored. | after each run |
//! | A side branch that has ended is never contested again, unless its clock was ahead. | after each step |
//! | The log retains no more for the archiver than its limit. | after each failed run |
//! | Archiving resumes, damage heals, and the space of expired restore points returns. | at the end |

mod actions;
mod checks;
mod machine;

use std::collections::BTreeMap;
use std::sync::Arc;

use seawall::io::sim::Rng;

use crate::store::Unreliable;
use crate::world::{Outcome, Tally};
pub use actions::Action;
use machine::Machine;

const START: u64 = 1_700_000_000;
const DAY: u64 = 86_400;
const KEEP_FOR: u64 = 2 * DAY;
const BACKLOG_LIMIT: u64 = 24 << 10;
const STEPS: usize = 40;

/// The true times at which a manifest was first and last written.
#[derive(Clone, Copy)]
struct Written {
    first: u64,
    last: u64,
    /// The retention of the archiver that wrote it.
    keep_for: u64,
}

/// The circumstances in which a side branch ended.
struct EndedSide {
    /// The earlier timeline from which a later one had taken over by then.
    replaced: Option<u32>,
    /// The earlier side branches that a takeover had passed over. Production may be one of them.
    passed_over: Vec<u32>,
    /// The timelines of the running logs whose clocks were behind its own; `None` for a log that
    /// had not archived yet.
    behind: Vec<Option<u32>>,
}

pub struct Operations<'a> {
    rng: Rng,
    store: Arc<Unreliable>,
    /// The true time. Each machine's clock may differ from it.
    now: u64,
    machines: Vec<Machine>,
    next_record: u64,
    /// By the timeline, epoch and run of the restore point.
    written: BTreeMap<String, Written>,
    /// Timelines that were side branches when their machine was shut down, since the last
    /// promotion.
    ended_sides: BTreeMap<u32, EndedSide>,
    history: Vec<Action>,
    tally: &'a mut Tally,
}

impl<'a> Operations<'a> {
    /// With `only`, those actions join the ones that every history has.
    pub fn run(seed: u64, only: Option<&[Action]>, tally: &'a mut Tally) -> Outcome {
        let store = Arc::<Unreliable>::default();
        let mut operations = Operations {
            rng: Rng::new(seed),
            machines: vec![Machine::first(seed, &store)],
            store,
            now: START,
            next_record: 0,
            written: BTreeMap::new(),
            ended_sides: BTreeMap::new(),
            history: Vec::new(),
            tally,
        };
        let outcome = operations.steps(only);
        if std::env::var_os("SEAWALL_TRACE").is_some() {
            operations.store.volume().print();
        }
        outcome.map_err(|why| format!("seed {seed}: {why}\nafter {:?}", operations.history))
    }

    fn steps(&mut self, only: Option<&[Action]>) -> Outcome {
        let mut enabled = vec![Action::Write, Action::Write, Action::Run, Action::Run, Action::Run];
        match only {
            Some(actions) => enabled.extend(actions),
            None => enabled.extend(Action::OPTIONAL.into_iter().filter(|_| self.rng.below(3) == 0)),
        }
        for _ in 0..STEPS {
            let action = enabled[self.pick(enabled.len())];
            let machine = self.pick(self.machines.len());
            if std::env::var_os("SEAWALL_TRACE").is_some() {
                println!("{}: {action:?} on machine {machine}", self.now - START);
            }
            self.history.push(action);
            self.act(action, machine)?;
            if std::env::var_os("SEAWALL_TRACE").is_some() {
                self.print_roles();
            }
            self.check_ended_sides()?;
            let seconds = [0, 1, 60, 900][self.pick(4)];
            self.tick(seconds);
        }
        self.check_that_archiving_resumes()?;
        self.check_that_space_returns()
    }

    fn pick(&mut self, len: usize) -> usize {
        usize::try_from(self.rng.below(len as u64)).unwrap()
    }

    fn count(&mut self, event: &'static str) {
        *self.tally.entry(event).or_default() += 1;
    }

    fn tick(&mut self, seconds: u64) {
        self.now += seconds;
        self.machines.iter().for_each(|machine| machine.set_clock(self.now));
    }

    /// Whether an object of the archive has been corrupted or made unreadable.
    fn has_damage(&self) -> bool {
        self.history.iter().any(|action| matches!(action, Action::CorruptObject | Action::ReadError))
    }
}
