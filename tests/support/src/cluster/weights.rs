//! The actions of the simulation, and how often a seed takes each.

use seawall::io::sim::Rng;

use super::plan::{Mix, pick};

#[derive(Clone, Copy, Debug)]
pub enum Action {
    Deliver,
    DriveAll,
    DriveOne,
    Wait,
    Tick,
    Propose,
    Apply,
    Snapshot,
    Compact,
    Purge,
    Read,
    Campaign,
    Transfer,
    ChangeConf,
    Restart,
    Part,
    Heal,
    Crash,
    CrashAll,
    Kill,
    Stop,
    Arm,
    Hang,
    ReadFault,
    Wipe,
    /// Every process ticks, and works until it has nothing left to do.
    Round,
    WaitAll,
    Burst,
    Isolate,
    /// A member is asked for a read, and gets copies of old messages.
    Echo,
    FillDisk,
    SpoilCheckpoint,
    Split,
    RequestSnapshot,
    StrayReady,
    WriteKey,
    /// A follower gets a proposal, and forwards it.
    Forward,
}

/// Frequencies of the events.
#[derive(Clone, Debug)]
pub struct Weights {
    of: Vec<(Action, u64)>,
    sum: u64,
    /// Whether a process may fail again while it starts.
    pub faults: bool,
}

impl Weights {
    /// Draws random weights. Some episodes have few faults and make much progress; in others,
    /// hardly any process stays up for long.
    pub fn of(mix: Mix, rng: &mut Rng) -> Self {
        let storm = [1, 2, 4, 10][rng.below(4) as usize];
        let mut of = vec![
            (Action::Deliver, 3000),
            (Action::DriveAll, 1500),
            (Action::DriveOne, 700),
            (Action::Wait, 1200),
            (Action::Tick, 1000 + rng.below(800)),
            (Action::Propose, 1000),
            (Action::Apply, 900),
            (Action::Snapshot, 80),
            (Action::Compact, 80),
            (Action::Purge, 40),
            (Action::Read, 40),
            (Action::Campaign, 4),
            (Action::Transfer, 20),
            (Action::ChangeConf, 60),
            (Action::Restart, 300),
            (Action::Part, 4 * storm),
            (Action::Heal, 50),
            (Action::Crash, 3 * storm),
            (Action::CrashAll, storm),
            (Action::Kill, 3 * storm),
            (Action::Stop, storm),
            (Action::Arm, 5 * storm),
            (Action::Hang, 3 * storm),
            (Action::ReadFault, 30),
            (Action::Wipe, 40),
        ];
        match mix {
            Mix::Faults => {}
            Mix::Wide(_) => widen(&mut of, rng),
            Mix::Stalls(_) => keep_to_stalls(&mut of),
        }
        let sum = of.iter().map(|(_, weight)| weight).sum();
        Weights { of, sum, faults: !mix.has_threads() }
    }

    pub fn pick(&self, rng: &mut Rng) -> Action {
        let mut at = rng.below(self.sum);
        for (action, weight) in &self.of {
            match at.checked_sub(*weight) {
                Some(rest) => at = rest,
                None => return *action,
            }
        }
        Action::Deliver
    }
}

/// Adds the application's actions, and switches a random part of the rare ones off or up.
fn widen(weights: &mut Vec<(Action, u64)>, rng: &mut Rng) {
    weights.retain(|(action, _)| !matches!(action, Action::Wipe));
    weights.extend([
        (Action::Round, pick(rng, &[100, 400, 1200])),
        (Action::WaitAll, 500),
        (Action::Burst, 30),
        (Action::Isolate, 15),
        (Action::Echo, 80),
        (Action::FillDisk, 5),
        (Action::SpoilCheckpoint, 30),
        (Action::Split, 80),
        (Action::RequestSnapshot, 20),
        (Action::StrayReady, 10),
        (Action::WriteKey, 80),
        (Action::Forward, 60),
    ]);
    for (_, weight) in weights.iter_mut().filter(|(_, weight)| *weight < 100) {
        *weight *= pick(rng, &[0, 1, 1, 3]);
    }
}

fn keep_to_stalls(weights: &mut Vec<(Action, u64)>) {
    use Action::{Apply, ChangeConf, Deliver, DriveAll, DriveOne, Propose, Read, Snapshot, Tick, Wait};
    weights.retain(|(action, _)| {
        matches!(
            action,
            Deliver | DriveAll | DriveOne | Wait | Tick | Propose | Apply | Snapshot | Read | ChangeConf
        )
    });
    weights.extend([
        (Action::Round, 400),
        (Action::Burst, 150),
        (Action::Hang, 30),
        (Action::WriteKey, 80),
        (Action::Crash, 10),
        (Action::Restart, 300),
    ]);
}
