//! A former only voter never leads a history of its own if its group's leader can reach it.

use std::time::Duration;

use tokio::time::sleep;

use super::super::Step;
use crate::report::{self, Property, fail};

/// On a slower network, the hosts may take more than the promised 2 s to meet.
const MAX_LATENCY: Duration = Duration::from_millis(40);

/// Longer than the member's probation and an election.
const WATCH: Duration = Duration::from_secs(6);
const POLL: Duration = Duration::from_millis(20);

impl Step {
    pub(in super::super) async fn drill_former_only_voter(&mut self) -> Option<()> {
        let world = self.world;
        let scenario = &world.scenario;
        // A restore concerns all groups of a host, and needs snapshot files.
        let can_restore = world.groups().len() == 1 && !scenario.has_on_demand();
        (can_restore && scenario.hosts >= 3 && scenario.latency <= MAX_LATENCY).then_some(())?;
        // The guide promises less after a forced recovery.
        let group = self.pick_sound_group(|group| group.history().forks() == 0)?;
        let server = self.start_stray(group, 2).await?;
        // Only a leader calls the member, and an election can outlast the member's wait.
        world.leader_of(group)?;
        report::reached("a former only voter meets its group at once");
        let process = server.process()?;
        for _ in 0..WATCH.div_duration_f64(POLL) as u32 {
            sleep(POLL).await;
            if process.replicas.leads_alone(group.group) {
                let what = format!("{} leads {group} alone, although it can reach the others", server.site);
                fail(Property::HealthyProcedure, what);
            }
        }
        Some(())
    }
}
