//! Two calls of `init` that name different voters found one group, and say whose it is.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::sleep;

use super::super::Step;
use crate::application::Boot;
use crate::environment::Volume;
use crate::environment::network::{self, Death};
use crate::kernel;
use crate::operator::assessment::observe;
use crate::operator::recovery::{POLL, SOON};
use crate::operator::server::{Server, share};
use crate::operator::world::World;
use crate::oracle::{Configuration, Incarnation};
use crate::report::{self, Property, fail, note};

/// One operator's call.
struct RivalCall {
    caller: &'static Server,
    voters: BTreeSet<u64>,
    delay: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CallOutcome {
    Founded,
    Existed,
    /// The group exists, and an earlier attempt of this operator may have founded it.
    InDoubt,
}

impl RivalCall {
    /// Repeats the call until it succeeds.
    async fn perform(&self, group: &'static Incarnation) -> CallOutcome {
        sleep(self.delay).await;
        let deadline = kernel::now() + SOON;
        let mut if_existing = CallOutcome::Existed;
        loop {
            let result = match self.caller.process() {
                Some(process) => process.call(process.init(group.group, self.voters.clone())).await.flatten(),
                None => None,
            };
            note(format_args!("{} founds {group} on {:?}: {result:?}", self.caller.site, self.voters));
            match result {
                Some(Ok(true)) => return CallOutcome::Founded,
                Some(Ok(false)) => return if_existing,
                _ if kernel::now() > deadline => {
                    fail(Property::HealthyProcedure, format!("{group} cannot be founded: {result:?}"))
                }
                Some(Err(e)) if e.had_no_effect() => {}
                _ => if_existing = CallOutcome::InDoubt,
            }
            sleep(POLL).await;
        }
    }
}

/// Starts a host that lists only the hosts with which it shares one of these circles.
fn start_among(world: &'static World, server: &'static Server, circles: &[BTreeSet<u64>]) {
    let mut addresses = world.boot(server).addresses;
    let is_listed =
        |id: &u64| circles.iter().any(|circle| circle.contains(id) && circle.contains(&server.id));
    addresses.retain(|(id, _)| *id == server.id || is_listed(id));
    world.start_with(server, Boot { addresses, ..world.boot(server) });
}

impl Step {
    pub(in super::super) async fn drill_rival_inits(&mut self) -> Option<()> {
        let world = self.world;
        if world.scenario.hosts < 2 {
            return None;
        }
        let calls = [self.draw_rival_call(), self.draw_rival_call()];
        let [first, second] = &calls;
        self.begin(format_args!("{:?} and {:?}", first.voters, second.voters));
        // Any other group would tell the hosts each other's addresses.
        self.empty_all_hosts();
        let group = world.plan_group_on(world.groups().len() as u64 + 1, &first.voters | &second.voters);
        let all: BTreeSet<u64> = (1..=world.scenario.hosts).collect();
        // No host could notice two foundings that share neither a voter nor an address.
        let circles = if first.voters.is_disjoint(&second.voters) || self.random.one_in(3) {
            vec![all.clone()]
        } else {
            report::reached("two foundings meet only at their common voters");
            vec![first.voters.clone(), second.voters.clone()]
        };
        world.servers.iter().for_each(|server| start_among(world, server, &circles));
        sleep(self.random.millis(500..=3000)).await;

        let (of_first, of_second, ()) =
            tokio::join!(first.perform(group), second.perform(group), self.disturb_founding(&circles));
        sleep(3 * POLL).await;
        let seen = observe(world, group, &all).await;
        let founded: Vec<_> = seen.values().filter(|it| !it.status.members.is_empty()).collect();
        let cluster_ids: BTreeSet<_> =
            founded.iter().filter_map(|it| it.status.cluster_id.as_ref()).collect();
        let voters = founded.first().map(|it| Configuration::of(&it.status).voters).unwrap_or_default();
        let has_won = |call: &RivalCall, own, other| {
            call.voters == voters && own != CallOutcome::Existed && other != CallOutcome::Founded
        };
        let has_winner = has_won(first, of_first, of_second) || has_won(second, of_second, of_first);
        if cluster_ids.len() != 1 || !has_winner {
            let what = format!("{group} has the cluster ids {cluster_ids:?} and the voters {voters:?}");
            fail(Property::FoundedOnce, format!("{what}, after {of_first:?} and {of_second:?}"));
        }
        group.placement().has_init_finished = true;
        all.difference(&voters).for_each(|id| group.unplace(*id));
        world.servers.iter().for_each(|server| world.restart(server));
        Some(())
    }

    fn draw_rival_call(&mut self) -> RivalCall {
        let hosts = self.world.scenario.hosts;
        let count = self.random.between(1..=hosts.min(4)) as usize;
        let voters = self.random.sample(1..=hosts, count);
        let caller = self.world.server(voters[0]);
        RivalCall { caller, voters: voters.into_iter().collect(), delay: self.draw_delay() }
    }

    /// At most the time that a founding takes.
    fn draw_delay(&mut self) -> Duration {
        self.random.millis(1..=300 + 12 * self.world.scenario.latency.as_millis() as u64)
    }

    fn empty_all_hosts(&self) {
        let world = self.world;
        for group in world.groups() {
            group.placement().is_retired = true;
            world.servers.iter().for_each(|server| group.unplace(server.id));
        }
        for server in &world.servers {
            server.swap_volume(share(Volume::empty()));
        }
    }

    async fn disturb_founding(&mut self, circles: &[BTreeSet<u64>]) {
        for _ in 0..self.random.between(0..=2) {
            sleep(self.draw_delay()).await;
            let server = self.pick_server();
            if self.random.one_in(2) {
                network::reset_connections(server.site);
            } else {
                server.stop(Death::PowerFailure);
                sleep(self.random.millis(1..=5000)).await;
                start_among(self.world, server, circles);
            }
        }
    }
}
