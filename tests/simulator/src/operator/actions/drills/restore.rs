//! A restored cluster waits for `seawall recover --restored`, and then elects its leaders.

use std::time::Duration;

use tokio::time::sleep;

use super::super::Step;
use super::super::cluster_restore::Restore;
use super::is_sound;
use crate::environment::network::Death;
use crate::operator::old_members::{VISIT, check_is_kept};
use crate::operator::recovery::{converge, recover_lost_groups};
use crate::operator::verdict::ask_cluster;
use crate::report::{self, Property, fail};

/// Long enough for several elections.
const WAIT: Duration = Duration::from_secs(6);
const POLL: Duration = Duration::from_millis(100);

impl Step {
    pub(in super::super) async fn drill_restore(&mut self) -> Option<()> {
        let world = self.world;
        let are_all_sound = world.groups().into_iter().all(|group| is_sound(world, group));
        // Most runs meet the preconditions, and the later drills need their share.
        if !world.scenario.requires_init || !are_all_sound || !self.random.one_in(2) {
            return None;
        }
        let all = (1..=world.scenario.hosts).collect();
        let mut backups = self.back_up_cluster().await?;
        for _ in 0..self.random.one_of([1, 2]) {
            self.write_to_any_group().await;
            let restore = self.restore_cluster(&mut backups)?;
            let lacks_option = self.drop_option_of_one(&restore).is_some();
            if self.random.one_in(2) {
                self.check_that_none_leads(&restore).await;
            }
            restore.recover(world);
            self.start_in_any_order().await;
            if let Some(original) = restore.original {
                sleep(VISIT).await;
                let groups = world.groups_on(original);
                groups.into_iter().for_each(|group| check_is_kept(world, group, original));
            }
            // Without the option, a restored replica that has met an original one votes no more.
            // Running both is a second mistake, after which the status asks for a recovery.
            if lacks_option && restore.original.is_some() {
                recover_lost_groups(world, &all, &mut self.random).await;
                break;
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

    /// Perhaps takes the option from one host, if it is no group's only voter.
    fn drop_option_of_one(&mut self, restore: &Restore) -> Option<()> {
        let server = self.random.choose(restore.restored.iter().copied())?;
        let groups = self.world.groups_on(server);
        let has_peers = groups.iter().all(|group| group.membership().newest().voters.len() > 1);
        if !has_peers || self.random.one_in(3) {
            return None;
        }
        report::reached("a restored host lacks the option");
        server.state().lacks_option = true;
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
        ask_cluster(world).await;
        world.servers.iter().for_each(|server| server.stop(Death::Kill));
    }
}
