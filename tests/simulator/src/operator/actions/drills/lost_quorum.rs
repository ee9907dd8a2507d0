//! A group is recovered on a member that lacks an acknowledged command, and the others return.

use super::super::Step;
use crate::application::{CommandKind, clients};
use crate::environment::network::Death;
use crate::operator::runbooks::force_recovery;
use crate::operator::world::with_replica;

impl Step {
    pub(in super::super) async fn drill_lost_quorum(&mut self) -> Option<()> {
        let world = self.world;
        // Most runs meet the preconditions, and the later drills need their share.
        if !self.random.one_in(3) {
            return None;
        }
        let group = self.pick_sound_group(|_| true)?;
        let lagging = self.pick_spare_follower(group)?;
        let leader = world.server(world.leader_of(group)?).process()?;
        self.begin(format_args!("{group} on {}", lagging.site));
        lagging.stop(Death::Kill);
        let proposing = |handle| async move { drop(clients::propose(&handle, CommandKind::Plain, 0).await) };
        with_replica(leader, group, proposing).await;
        force_recovery(world, group, &[lagging.id].into(), 2).await;
        Some(())
    }
}
