//! State machines that are slow, hang, panic or compute a wrong result.

use std::time::Duration;

use tokio::time::sleep;

use super::{Action, Step};
use crate::application::clients::{self, expect_apply_time};
use crate::application::{Cause, CommandKind};
use crate::environment::network::Death;
use crate::operator::server::Server;
use crate::operator::world::with_replica;
use crate::oracle::Incarnation;
use crate::report::note;

impl Step {
    fn hit_state_machine(&mut self) -> Option<(&'static Server, &'static Incarnation)> {
        let server = self.pick_server();
        let group = self.random.choose(self.world.groups_on(server))?;
        self.begin(format_args!("{group} on {}", server.site));
        Some((server, group))
    }

    pub(super) async fn slow_state_machine(&mut self) -> Option<()> {
        let delay = self.random.millis(1..=60);
        let servers = match self.random.one_in(2) {
            true => self.world.servers.iter().collect(),
            false => vec![self.pick_server()],
        };
        self.begin(format_args!("{delay:?} for each command, on {} hosts", servers.len()));
        expect_apply_time(delay);
        servers.iter().for_each(|server| server.conditions.with(|now| now.apply_delay = delay));
        self.fault_lasts().await;
        servers.iter().for_each(|server| server.conditions.with(|now| now.apply_delay = Duration::ZERO));
        Some(())
    }

    pub(super) async fn hang_state_machine(&mut self) -> Option<()> {
        let (server, group) = self.hit_state_machine()?;
        expect_apply_time(Duration::MAX);
        server.conditions.with(|now| now.hanging.insert(group.group));
        self.fault_lasts().await;
        note(format_args!("{group} on {} no longer hangs", server.site));
        server.conditions.with(|now| now.hanging.remove(&group.group));
        Some(())
    }

    pub(super) async fn panic_state_machine(&mut self) -> Option<()> {
        let (server, group) = self.hit_state_machine()?;
        server.conditions.with(|now| now.panicking.insert(group.group));
        self.fault_lasts().await;
        crate::operator::runbooks::start_replica(server, group).await.then_some(())
    }

    pub(super) async fn break_saving(&mut self) -> Option<()> {
        let server = self.hit_server();
        server.conditions.with(|now| now.fails_saves = true);
        self.fault_lasts().await;
        server.conditions.with(|now| now.fails_saves = false);
        Some(())
    }

    /// The state must remain on another voter, so no other fault of the run may destroy data.
    pub(super) async fn lose_database(&mut self) -> Option<()> {
        let world = self.world;
        let destroys = |action: Action| {
            let of_state = [Action::DivergeStateMachine, Action::PoisonedCommand].contains(&action);
            of_state
                || action.starts_empty_replicas()
                || (Action::RotSealedData..=Action::RotLastBlock).contains(&action)
        };
        let is_protected =
            |group: &&Incarnation| world.scenario.is_durable(group.group) && group.founders.len() >= 3;
        let server = world.favourite_server();
        let group = self.random.choose(world.groups_on(server).into_iter().filter(is_protected))?;
        (!world.plans(destroys) && world.may_lose_data(server))
            .then(|| self.begin(format_args!("{group} on {}", server.site)))?;
        server.stop(Death::Kill);
        server.volume().databases.remove(&group.group);
        self.return_later(server).await
    }

    pub(super) async fn diverge_state_machine(&mut self) -> Option<()> {
        self.world.scenario.has_digests.then_some(())?;
        let (server, group) = self.hit_state_machine()?;
        let is_first = *group.placement().diverged.get_or_insert(server.id) == server.id;
        is_first.then(|| _ = server.conditions.with(|now| now.diverging.insert(group.group)))
    }

    /// Proposes a command on which every member panics, and follows the guide to skip it.
    pub(super) async fn poisoned_command(&mut self) -> Option<()> {
        let world = self.world;
        // A stream has no command that could fail.
        let group =
            world.pick_group(&mut self.random).filter(|group| !world.scenario.is_stream(group.group))?;
        let process = world.pick_member(group, &mut self.random)?;
        self.begin(group);
        group.placement().is_poisoned = true;
        with_replica(process, group, |handle| async move {
            clients::propose(&handle, CommandKind::Poison, 0).await
        })
        .await;
        sleep(self.random.millis(100..=10_000)).await;
        let ending = process.replicas.ending(group.group)?;
        let Cause::Poison(command) = Cause::of(&process.boot, group, &ending)? else {
            return None;
        };
        world.skipped.lock().insert(command);
        world.servers.iter().for_each(|server| world.restart(server));
        Some(())
    }
}
