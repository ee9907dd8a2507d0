//! A member that breaks while it receives a snapshot does not delay the snapshot of another.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::super::Step;
use crate::application::clients::expect_apply_time;
use crate::application::hooks::{Aim, next_moment};
use crate::environment::network::Death;
use crate::kernel;
use crate::operator::assessment::observe;
use crate::operator::recovery::POLL;
use crate::operator::runbooks;
use crate::operator::server::Server;
use crate::operator::world::World;
use crate::oracle::Incarnation;
use crate::report::{self, Property, fail};

/// Less than the time after which a stalled transfer fails by itself.
const CATCH_UP_TIME: Duration = Duration::from_secs(45);

/// Replaces a replica by an empty one.
async fn reset(server: &'static Server, group: &'static Incarnation) -> Option<()> {
    let process = server.process()?;
    let is_reset = process.call(process.delete_replica(group.group)).await?
        && runbooks::start_replica(server, group).await;
    is_reset.then_some(())
}

async fn require_catch_up(world: &'static World, server: &'static Server, group: &'static Incarnation) {
    let last = group.history().last_index();
    let deadline = kernel::now() + CATCH_UP_TIME;
    loop {
        let observed = observe(world, group, &[server.id].into()).await.remove(&server.id);
        if observed.is_some_and(|it| it.status.node.applied >= last) {
            return;
        }
        if kernel::now() > deadline {
            fail(Property::CatchesUp, format!("{group}: {} waits behind a stalled receiver", server.site));
        }
        sleep(POLL).await;
    }
}

impl Step {
    pub(in super::super) async fn drill_stalled_receiver(&mut self) -> Option<()> {
        let world = self.world;
        let group = self.pick_sound_group(|group| group.membership().newest().voters.len() >= 5)?;
        let broken = self.pick_spare_follower(group)?;
        let healthy = self.pick_spare_follower(group).filter(|server| server.id != broken.id)?;
        self.begin(format_args!("{group} on {}, and then on {}", broken.site, healthy.site));
        let transfer = next_moment(Aim::SnapshotBegins, Some(broken.id));
        reset(broken, group).await?;
        timeout(CATCH_UP_TIME, transfer).await.ok()??;
        report::reached("a receiver breaks while another member needs a snapshot");
        expect_apply_time(Duration::MAX);
        if self.random.one_in(2) {
            broken.stop(Death::PowerFailure);
        } else {
            broken.conditions.with(|now| now.is_disk_stalled = true);
        }
        if reset(healthy, group).await.is_some() {
            require_catch_up(world, healthy, group).await;
        }
        broken.conditions.with(|now| now.is_disk_stalled = false);
        world.start_server(broken);
        Some(())
    }
}
