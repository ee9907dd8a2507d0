//! One run, in a real process of its own.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::application::hooks;
use crate::kernel;
use crate::operator::{Action, World, check_recovery, check_steady_state, perform_drill};
use crate::product_events::{self, Verbosity};
use crate::random::Random;
use crate::report::{self, Property, fail, note};
use crate::scenario::Scenario;
use crate::schedule::{Mix, Schedule};

/// A run that takes longer in simulated time makes no progress.
const MAX_TIME: Duration = Duration::from_hours(1);

/// Everything that determines a run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Run {
    pub seed: u64,
    pub allowed: BTreeSet<Action>,
    /// The numbers of the steps that are performed; all if `None`. The others only take their time.
    pub steps: Option<BTreeSet<usize>>,
    pub mix: Mix,
    pub verbosity: Verbosity,
}

impl Run {
    pub fn schedule(&self) -> Schedule {
        Schedule::draw(&mut Random::new(self.seed).fork(), &self.allowed, self.mix)
    }

    /// Performs the run in this process, prints its report, and exits.
    pub fn perform(self) -> ! {
        kernel::pin_to_one_cpu();
        product_events::build_descriptors();
        // The main thread has drawn real random keys for its hash tables.
        let simulating = std::thread::spawn(move || {
            kernel::boot(self.seed);
            product_events::install(self.verbosity);
            let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
            runtime.block_on(async {
                if tokio::time::timeout(MAX_TIME, self.simulate()).await.is_err() {
                    fail(Property::Terminates, format!("the run has not ended after {MAX_TIME:?}"));
                }
            });
            report::finish()
        });
        simulating.join().expect("the run exits the process")
    }

    async fn simulate(&self) {
        let schedule = self.schedule();
        let mut random = Random::new(!self.seed);
        let mut scenario = Scenario::draw(&mut random);
        if self.mix == Mix::Dense {
            scenario = scenario.with_little_data(&mut random);
        }
        scenario.has_tls |= schedule.enabled.contains(&Action::RotateCertificates);
        note(format_args!("{scenario:?}"));
        hooks::install(random.fork());
        let world = World::start(scenario, &schedule.enabled, &mut random);
        for step in schedule.steps {
            sleep(step.pause).await;
            if self.steps.as_ref().is_none_or(|steps| steps.contains(&step.number)) {
                world.spawn(step.action.perform(world, step.random));
            }
            check_memory(world);
        }
        sleep(random.millis(1..=10_000)).await;
        check_recovery(world, &mut random).await;
        check_steady_state(world, &mut random).await;
        check_memory(world);
        perform_drill(world, &self.allowed, &mut random).await;
    }
}

/// Checks each process against the sum of the guide's limits on its queues, for one busy group.
fn check_memory(world: &World) {
    let scenario = &world.scenario;
    let queues = (32 + 64 * (scenario.hosts - 1) + 64 + 32) << 20;
    let commands = scenario.max_pending_bytes + queues;
    // Small commands cannot fill the queues, so a tighter bound applies to them.
    let bound = (16 << 20)
        + commands.min(2000 * scenario.largest_command)
        + 4 * scenario.groups * scenario.state_bytes;
    for process in world.processes() {
        let bytes = kernel::heap_bytes(process.pid) as u64;
        if bytes > bound {
            fail(
                Property::BoundedMemory,
                format!("{} has {bytes} bytes, and may have {bound}", process.boot.site),
            );
        }
    }
}
