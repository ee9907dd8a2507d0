//! One member is recovered with all voters, although the others have continued without it. They
//! must keep their commands, even a voter that does not know them to be committed.

use super::super::Step;
use super::has_spare_voter;
use crate::application::{CommandKind, clients};
use crate::environment::network::Death;
use crate::operator::runbooks::recover_restored;
use crate::operator::server::share;
use crate::operator::world::with_replica;
use crate::report;

impl Step {
    pub(in super::super) async fn drill_mistaken_recovery(&mut self) -> Option<()> {
        let world = self.world;
        // Most runs meet the preconditions, and the later drills need their share.
        if !self.random.one_in(4) {
            return None;
        }
        let group = self.pick_sound_group(has_spare_voter)?;
        let mistaken = self.pick_spare_follower(group)?;
        let leader = world.server(world.leader_of(group)?).process()?;
        self.begin(format_args!("{group} on {}", mistaken.site));
        mistaken.stop(Death::Kill);
        let proposing = |handle| async move { clients::propose(&handle, CommandKind::Plain, 0).await };
        if !matches!(with_replica(leader, group, proposing).await, Some(Ok(_))) {
            world.start_server(mistaken);
            return None;
        }
        if !self.random.one_in(3) {
            world.servers.iter().for_each(|server| server.stop(Death::PowerFailure));
        }
        if self.random.one_in(3) {
            let mut copy = mistaken.volume().image();
            self.turn_into_copy(&mut copy);
            copy.impersonates = copy.incarnations.keys().copied().collect();
            mistaken.swap_volume(share(copy));
        }
        let voters = group.membership().newest().voters.clone();
        recover_restored(world, mistaken, group, &voters);
        group.history().set_recovered_alone(mistaken.id);
        if group.history().forks() > 0 {
            report::reached("a mistaken recovery follows an earlier fork");
        }
        self.start_in_any_order().await;
        Some(())
    }
}
