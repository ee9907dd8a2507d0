//! A former only voter that is restored or emptied, and must not lead a history of its own.

use std::time::Duration;

use tokio::time::sleep;

use super::Step;
use crate::operator::membership_calls::{Insistence, request};
use crate::operator::runbooks;
use crate::operator::server::Server;
use crate::oracle::{Change, Incarnation};
use crate::report;

/// The oracle knows of a change after this time.
const OBSERVATION: Duration = Duration::from_secs(3);

impl Step {
    pub(super) async fn former_only_voter(&mut self) -> Option<()> {
        let group = self.world.pick_group(&mut self.random)?;
        let new_voters = self.random.one_of([1, 2, 2]);
        // Each of two such steps would remove the voters that the other one adds.
        if std::mem::replace(&mut group.placement().is_being_regrown, true) {
            return None;
        }
        let server = self.regrow_and_revert(group, new_voters).await;
        group.placement().is_being_regrown = false;
        // Its network may come up late.
        let links = self.links_of(server?.site);
        self.random.one_in(2).then_some(())?;
        self.block(links).await
    }

    /// Shrinks a group to one voter, lets it grow, and starts that voter on a backup from before,
    /// or on an empty volume.
    pub(super) async fn regrow_and_revert(
        &mut self,
        group: &'static Incarnation,
        new_voters: usize,
    ) -> Option<&'static Server> {
        let world = self.world;
        let members = group.membership().newest().clone();
        let server = world.server(self.random.choose(members.voters.iter().copied())?);
        self.begin(format_args!("{group} on {}", server.site));
        for other in members.members().filter(|other| *other != server.id) {
            runbooks::retire_member(world, group, other, &mut self.random).await.then_some(())?;
        }
        let forks = world.forks();
        let backup = self.back_up(server).await?;

        let others = (1..=world.scenario.hosts).filter(|id| *id != server.id);
        for id in self.random.sample(others, new_voters) {
            runbooks::add_voter(world, group, id, &mut self.random).await.then_some(())?;
        }
        if self.random.one_in(2) {
            let removal = Change::Remove(server.id);
            request(world, group, removal, Insistence::Checked, &mut self.random).await.then_some(())?;
        }
        sleep(OBSERVATION).await;
        if forks != world.forks() || !world.may_lose_data(server) {
            return None;
        }

        if self.random.one_in(3) {
            self.mount_empty_volume(server);
            report::reached("a former only voter is emptied");
        } else {
            self.restore(server, backup, "a backup")?;
            report::reached("a former only voter is restored");
        }
        world.start_server(server);
        Some(server)
    }
}
