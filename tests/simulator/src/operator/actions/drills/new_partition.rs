//! A new partition is founded once, and serves, while a host is down.

use std::collections::BTreeSet;

use tokio::time::sleep;

use super::super::Step;
use crate::environment::network::Death;
use crate::kernel;
use crate::operator::founding::check_success;
use crate::operator::recovery::{POLL, SOON, converge};
use crate::operator::server::Server;
use crate::operator::world::World;
use crate::oracle::Incarnation;
use crate::report::{Property, fail, note};

/// Repeats the call until it succeeds. Returns `None` if an earlier call may have founded it.
pub(super) async fn init_new(world: &World, caller: &Server, group: &'static Incarnation) -> Option<bool> {
    let process = caller.process().expect("only one host is down");
    let deadline = kernel::now() + SOON;
    let mut is_in_doubt = false;
    loop {
        let result = process.call(process.init_new_partition(group)).await.flatten()?;
        note(format_args!("{} founds {group}: {result:?}", caller.site));
        if result.is_ok() {
            check_success(world, group);
        }
        match result {
            Ok(false) if is_in_doubt => return None,
            Ok(is_founded) => return Some(is_founded),
            Err(e) if e.is_transient() && kernel::now() < deadline => is_in_doubt |= !e.had_no_effect(),
            Err(e) => fail(Property::HealthyProcedure, format!("{} cannot found {group}: {e}", caller.site)),
        }
        sleep(POLL).await;
    }
}

impl Step {
    pub(in super::super) async fn drill_new_partition(&mut self) -> Option<()> {
        let world = self.world;
        let scenario = &world.scenario;
        let can_spare_host =
            scenario.hosts > scenario.voters as u64 || (scenario.hosts >= 3 && scenario.voters >= 3);
        // A host with an earlier history may be refused by the others until an operator resets it.
        if !scenario.uses_partitions || !can_spare_host || world.forks() > 0 {
            return None;
        }
        let group = world.plan_group(world.groups().len() as u64 + 1, &mut self.random);
        // The faults spare the hosts that are up, so all their replicas are registered.
        group.placement().is_founded_by_majority = false;
        let is_spare = |id: &u64| group.founders.len() >= 3 || !group.founders.contains(id);
        let down = world.server(self.random.choose((1..=scenario.hosts).filter(is_spare))?);
        self.begin(format_args!("{group}, without {}", down.site));
        down.stop(self.random.one_of([Death::Kill, Death::PowerFailure]));
        sleep(self.random.millis(1..=3000)).await;

        let healthy: BTreeSet<u64> = (1..=scenario.hosts).filter(|id| *id != down.id).collect();
        let first = world.server(self.random.choose(healthy.iter().copied())?);
        let second = world.server(self.random.choose(healthy.iter().copied())?);
        if let (Some(first), Some(second)) =
            tokio::join!(init_new(world, first, group), init_new(world, second, group))
            && first == second
        {
            fail(Property::FoundedOnce, format!("both calls that found {group} return {first}"));
        }
        group.placement().is_founded = true;
        group.placement().has_init_finished = true;
        let lost = converge(world, &healthy, &mut self.random).await;
        if lost.iter().any(|lost| lost.number == group.number) {
            fail(Property::ElectsLeader, format!("the new {group} has no quorum without {}", down.site));
        }
        world.start_server(down);
        Some(())
    }
}
