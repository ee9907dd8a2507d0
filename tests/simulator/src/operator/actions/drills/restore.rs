//! A restored cluster waits for `seawall recover --restored`, and then elects its leaders.

use std::time::Duration;

use tokio::time::sleep;

use super::super::Step;
use super::super::cluster_restore::Restore;
use super::is_sound;
use crate::environment::network::Death;
use crate::operator::old_members::{VISIT, check_is_kept};
use crate::operator::recovery::converge;
use crate::operator::verdict::healthy_cluster;
use crate::report::{Property, fail};

/// Long enough for several elections.
const WAIT: Duration = Duration::from_secs(6);
const POLL: Duration = Duration::from_millis(100);

impl Step {
    pub(in super::super) async fn drill_restore(&mut self) -> Option<()> {
        let world = self.world;
        let are_all_sound = world.groups().into_iter().all(|group| is_sound(world, group));
        // Most runs meet the preconditions, and the later drills need their share.
        if !are_all_sound || !self.random.one_in(2) {
            return None;
        }
        let all = (1..=world.scenario.hosts).collect();
        let mut backups = self.back_up_cluster().await?;
        for _ in 0..self.random.one_of([1, 2]) {
            self.write_to_any_group().await;
            let restore = self.restore_cluster(&mut backups)?;
            if !restore.is_recovered && self.random.one_in(2) {
                self.check_that_none_leads(&restore).await;
            }
            restore.recover(world);
            self.start_in_any_order().await;
            if let Some(original) = restore.original {
                sleep(VISIT).await;
                let groups = world.groups_on(original);
                groups.into_iter().for_each(|group| check_is_kept(world, group, original));
            }
            if let Some(group) = converge(world, &all, &mut self.random).await.first() {
                fail(Property::ElectsLeader, format!("{group} has no leader after `recover --restored`"));
            }
            // The next backups are of a group that has been restored before.
            if self.random.one_in(2) {
                backups = self.back_up_cluster().await?;
            }
        }
        Some(())
    }

    /// Runs the hosts before any of them is recovered.
    async fn check_that_none_leads(&mut self, restore: &Restore) {
        let world = self.world;
        self.start_in_any_order().await;
        for _ in 0..WAIT.div_duration_f64(POLL) as u32 {
            sleep(POLL).await;
            for group in restore.continuations.iter().map(|continuation| continuation.group) {
                if let Some(leader) = world.leader_of(group) {
                    let what = format!("member {leader} leads the restored {group} without a recovery");
                    fail(Property::HealthyProcedure, what);
                }
            }
        }
        if healthy_cluster(world).await.is_some() {
            fail(Property::HealthyVerdict, "a restored cluster is healthy without a recovery");
        }
        world.servers.iter().for_each(|server| server.stop(Death::Kill));
    }
}
