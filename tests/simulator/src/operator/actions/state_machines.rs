//! State machines that are slow, hang, panic or compute a wrong result.

use std::time::Duration;

use tokio::time::sleep;

use super::Step;
use crate::application::clients::{self, expect_apply_time};
use crate::application::{Cause, CommandKind};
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

    pub(super) async fn diverge_state_machine(&mut self) -> Option<()> {
        self.world.scenario.has_digests.then_some(())?;
        let (server, group) = self.hit_state_machine()?;
        let is_first = *group.placement().diverged.get_or_insert(server.id) == server.id;
        is_first.then(|| _ = server.conditions.with(|now| now.diverging.insert(group.group)))
    }

    /// Proposes a command on which every member panics, and follows the guide to skip it.
    pub(super) async fn poisoned_command(&mut self) -> Option<()> {
        let world = self.world;
        let group = world.pick_group(&mut self.random)?;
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
