//! A former only voter never leads a history of its own .

use std::time::Duration;

use tokio::time::sleep;

use super::super::Step;
use crate::report::{Property, fail};

/// Long enough for several elections.
const WATCH: Duration = Duration::from_secs(6);
const POLL: Duration = Duration::from_millis(20);

impl Step {
    pub(in super::super) async fn drill_former_only_voter(&mut self) -> Option<()> {
        let world = self.world;
        let scenario = &world.scenario;
        // A restore concerns all groups of a host, and needs snapshot files.
        let can_restore = world.groups().len() == 1 && !scenario.has_on_demand();
        if !can_restore || scenario.hosts < 3 {
            return None;
        }
        let group = self.pick_sound_group(|_| true)?;
        let server = self.regrow_and_revert(group, 2).await?;
        let process = server.process()?;
        for _ in 0..WATCH.div_duration_f64(POLL) as u32 {
            sleep(POLL).await;
            if process.replicas.leads_alone(group.group) {
                let what = format!("{} leads {group} alone, although the group has grown", server.site);
                fail(Property::HealthyProcedure, what);
            }
        }
        Some(())
    }
}
