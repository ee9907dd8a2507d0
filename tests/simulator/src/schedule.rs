//! The steps of a run, which its seed decides before it begins.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::ValueEnum as _;
use serde::{Deserialize, Serialize};

use crate::operator::Action;
use crate::random::Random;

/// How the draws of a run are weighted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
pub enum Mix {
    /// All sizes of data, and all faults alike.
    #[default]
    Broad,
    /// Little data and more faults, always with some that change members or replace volumes.
    Dense,
}

pub struct ScheduledStep {
    pub number: usize,
    /// The time since the previous step.
    pub pause: Duration,
    pub action: Action,
    /// The step's own choices, which stay the same when other steps are left out.
    pub random: Random,
}

pub struct Schedule {
    /// The kinds of actions that the steps are drawn from.
    pub enabled: Vec<Action>,
    pub steps: Vec<ScheduledStep>,
}

impl Schedule {
    /// Enables a random subset of the `allowed` faults (swarm testing). With only a few kinds, a
    /// run repeats and combines each of them, and no fault hides the others.
    pub fn draw(random: &mut Random, allowed: &BTreeSet<Action>, mix: Mix) -> Schedule {
        let (clients, faults): (Vec<_>, Vec<_>) = Action::value_variants()
            .iter()
            .copied()
            .filter(|it| !it.is_drill())
            .partition(|it| it.is_client());
        let client_kinds = random.between(1..=clients.len() as u64) as usize;
        let fault_kinds = random.one_of([1, 2, 2, 3, 3, 3, 4, 4, 5, 6, 8, 12, 20]);
        let mut draw = |all: Vec<Action>, count| -> Vec<Action> {
            random.sample(all, usize::MAX).into_iter().filter(|it| allowed.contains(it)).take(count).collect()
        };
        let clients = draw(clients, client_kinds);
        let of_replicas = faults.iter().copied().filter(|it| it.starts_empty_replicas()).collect();
        let mut faults = draw(faults, fault_kinds);
        if mix == Mix::Dense {
            faults.extend(draw(of_replicas, 1 + fault_kinds % 3));
        }
        let longest_pause = random.one_of([300, 3000, 3000, 20_000]);
        let steps_per_client_step = if mix == Mix::Dense { 6 } else { 2 };
        let mut steps = Vec::new();
        for number in 0..random.between(8..=60) as usize {
            let kinds = if random.one_in(steps_per_client_step) { &clients } else { &faults };
            let action = random.choose(kinds.iter().copied()).unwrap_or(Action::Read);
            let is_under_load = number == 0 && allowed.contains(&Action::Workload) && random.one_in(3);
            let action = if is_under_load { Action::Workload } else { action };
            // Most faults are allowed only once the groups have been seen healthy.
            let is_warm_up = number == 0 && !random.one_in(4);
            let pause = if is_warm_up {
                Duration::from_secs(5)
            } else {
                random.millis(longest_pause / 100..=longest_pause)
            };
            steps.push(ScheduledStep { number, pause, action, random: random.fork() });
        }
        Schedule { enabled: [clients, faults].concat(), steps }
    }
}
