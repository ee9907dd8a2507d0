//! A former only voter that is restored or emptied, and so may lead a history of its own.

use std::time::Duration;

use tokio::time::sleep;

use super::Step;
use crate::application::OnMissingGroup;
use crate::operator::membership_calls::{Insistence, request};
use crate::operator::runbooks;
use crate::operator::server::{Server, VolumeCopy};
use crate::oracle::{Change, Incarnation};
use crate::report;

/// The oracle knows of a change, and of a registry, after this time.
const OBSERVATION: Duration = Duration::from_secs(3);

impl Step {
    pub(super) async fn stray(&mut self) -> Option<()> {
        let group = self.world.pick_group(&mut self.random)?;
        let new_voters = self.random.one_of([1, 2, 2]);
        // Each of two such steps would remove the voters that the other one adds.
        if std::mem::replace(&mut group.placement().is_preparing_stray, true) {
            return None;
        }
        let server = self.start_stray(group, new_voters).await;
        group.placement().is_preparing_stray = false;
        // Its network may come up late.
        let links = self.links_of(server?.site);
        self.random.one_in(2).then_some(())?;
        self.block(links).await
    }

    /// Shrinks a group to one voter, lets it grow, and starts that voter as it was before.
    pub(super) async fn start_stray(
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
        let copy = VolumeCopy { changes: self.changes(), volume: self.back_up(server).await? };

        let others = (1..=world.scenario.hosts).filter(|id| *id != server.id);
        for id in self.random.sample(others, new_voters) {
            runbooks::add_voter(world, group, id, &mut self.random).await.then_some(())?;
        }
        if self.random.one_in(2) {
            let removal = Change::Remove(server.id);
            request(world, group, removal, Insistence::Checked, &mut self.random).await.then_some(())?;
        }
        sleep(OBSERVATION).await;
        if world.scenario.requires_init && forks != world.forks() {
            return None;
        }

        if group.founders.iter().eq([&server.id]) && self.random.one_in(2) {
            self.empty_founder(server, group)?;
        } else {
            self.restore(server, copy, "a backup")?;
        }
        world.start_server(server);
        Some(server)
    }

    /// Makes a group's only founder repeat its `create` on an empty volume.
    fn empty_founder(&mut self, server: &'static Server, group: &'static Incarnation) -> Option<()> {
        let world = self.world;
        let has_grown = group.membership().newest().voters.iter().any(|voter| *voter != server.id);
        let is_decided = !group.membership().has_undecided_change();
        (has_grown && is_decided && !world.scenario.uses_partitions && world.may_impersonate(server))
            .then_some(())?;
        report::reached("a former only voter is emptied");
        self.mount_empty_volume(server, OnMissingGroup::Create);
        if !world.scenario.requires_init {
            let volume = server.volume().id;
            group.history().add_stray(volume);
        }
        group.history().set_may_precede_fork(server.id);
        Some(())
    }
}
