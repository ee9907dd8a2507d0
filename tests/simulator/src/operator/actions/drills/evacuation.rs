//! `seawall cluster retire` and `replace` empty a host, dead or alive, while partitions are being
//! founded on it. The drill runs the CLI's plans and rounds, and makes their calls itself.

use std::collections::BTreeSet;
use std::time::Duration;

use seawall_replica::admin::cluster::Cluster;
use seawall_replica::admin::evacuation::{Evacuation, NewHosts, Next};
use seawall_replica::admin::plan::{self, HostCall};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::super::Step;
use super::broken_founder::connect_all;
use super::new_partition::init_new;
use super::{has_spare_voter, is_sound};
use crate::application::clients::expect_apply_time;
use crate::environment::network::Death;
use crate::operator::assessment::observe;
use crate::operator::membership_calls::Changes;
use crate::operator::recovery::{POLL, SOON};
use crate::operator::runbooks;
use crate::operator::server::Server;
use crate::operator::verdict::{ask_all, call, healthy_cluster};
use crate::operator::world::World;
use crate::oracle::{Change, Configuration, Incarnation};
use crate::report::{self, Property, fail, note};

/// The manual says to run a command again if it fails.
const ATTEMPTS: usize = 4;

/// With a shorter timeout, the calls that found a group may fail until the command has ended. The
/// command promises nothing about a founding that begins that late.
const SHORT_TIMEOUT: Duration = Duration::from_secs(2);

/// Makes the calls of one change, and tells the oracle of it.
async fn make(world: &'static World, change: plan::Change, calls: Vec<HostCall>) -> Option<()> {
    let group = Incarnation::first_of(change.group);
    runbooks::place(world, group, change.to).await.then_some(())?;
    let changes = Changes::begin(group, vec![Change::Remove(change.from()?)]);
    let mut agent = None;
    for HostCall { client, call: request } in calls {
        let server = world.servers.iter().find(|server| server.site.to_string() == client.endpoint())?;
        let process = server.process()?;
        call(process, request, SOON).await?;
        agent = Some(process);
    }
    changes.confirm(world, agent?);
    Some(())
}

async fn make_all(
    world: &'static World,
    cluster: &Cluster,
    changes: Vec<plan::Change>,
) -> Result<(), String> {
    note(format_args!("the command plans {changes:?}"));
    let mut making = JoinSet::new();
    for change in changes {
        let calls = plan::calls_of(cluster, &cluster.groups[&change.group], change);
        making.spawn(async move {
            let made = async { make(world, change, calls?).await }.await;
            made.ok_or_else(|| format!("{change:?} has failed"))
        });
    }
    making.join_all().await.into_iter().collect()
}

async fn run_command(world: &'static World, host: u64, destination: NewHosts) -> Result<(), String> {
    let cluster = ask_all(world).await;
    let (mut evacuation, plan) =
        Evacuation::begin(&cluster, host, destination, Instant::now()).map_err(|e| e.to_string())?;
    make_all(world, &cluster, plan.changes).await?;
    loop {
        let cluster = ask_all(world).await;
        match evacuation.next(&cluster, Instant::now()).map_err(|e| e.to_string())? {
            Next::Move(changes) => {
                report::reached("a host is emptied in several rounds");
                make_all(world, &cluster, changes).await?;
            }
            Next::Wait => sleep(POLL).await,
            Next::Done => return Ok(()),
        }
    }
}

async fn insist(world: &'static World, host: u64, destination: NewHosts) {
    for attempt in 1..=ATTEMPTS {
        let result = run_command(world, host, destination).await;
        note(format_args!("the command ends: {result:?}"));
        match result {
            Ok(()) => return,
            Err(why) if attempt == ATTEMPTS => {
                fail(Property::HealthyProcedure, format!("host {host} is not emptied: {why}"))
            }
            Err(_) => {}
        }
    }
}

/// Founds the groups one after another, as an application does that works through a queue.
async fn found_all(world: &World, caller: &Server, groups: &[&'static Incarnation]) {
    for &group in groups {
        init_new(world, caller, group).await;
        group.placement().is_founded = true;
        group.placement().has_init_finished = true;
    }
}

/// Checks the members of each group as its most advanced replica shows them.
async fn check_empty(world: &'static World, host: u64, others: &BTreeSet<u64>) {
    for group in world.live_groups() {
        let seen = observe(world, group, others).await;
        let newest = seen.values().map(|it| Configuration::of(&it.status)).max_by_key(Configuration::index);
        if newest.is_some_and(|members| members.has(host)) {
            fail(Property::HostIsEmptied, format!("host {host} is called empty, and is a member of {group}"));
        }
    }
}

impl Step {
    pub(in super::super) async fn drill_retire(&mut self) -> Option<()> {
        let host = self.pick_server();
        self.evacuate(host, NewHosts::Emptiest).await
    }

    pub(in super::super) async fn drill_replace(&mut self) -> Option<()> {
        let world = self.world;
        let old = self.pick_server();
        // The command refuses a group in which both hosts vote.
        let shares_no_group = |id: &u64| {
            let mut groups = world.live_groups().into_iter();
            *id != old.id && !groups.any(|group| group.is_placed_on(old.id) && group.is_placed_on(*id))
        };
        let new = self.random.choose((1..=world.scenario.hosts).filter(shares_no_group))?;
        self.evacuate(old, NewHosts::One(new)).await
    }

    async fn evacuate(&mut self, host: &'static Server, destination: NewHosts) -> Option<()> {
        let world = self.world;
        let scenario = &world.scenario;
        // A host with an earlier history may be refused by the others until an operator resets it.
        if !scenario.uses_partitions || scenario.hosts < 4 || world.forks() > 0 {
            return None;
        }
        let groups = world.live_groups();
        let can_move = |group: &&Incarnation| {
            let has_free_host = group.placement().hosts.len() < scenario.hosts as usize;
            is_sound(world, group) && (has_free_host || !group.is_placed_on(host.id))
        };
        // `Partitions` may decline a group that an operator has deleted on its host.
        let may_decline =
            |server: &Server| groups.iter().any(|group| server.volume().deleted.contains(&group.group));
        if !groups.iter().all(can_move) || world.servers.iter().any(may_decline) {
            return None;
        }
        // The command would also move what is left of a deleted group.
        if healthy_cluster(world).await?.groups.len() != groups.len() {
            return None;
        }
        let may_die = groups.iter().all(|group| has_spare_voter(group) || !group.is_placed_on(host.id));
        let dies = may_die && self.random.one_in(2);
        let others: BTreeSet<u64> = (1..=scenario.hosts).filter(|id| *id != host.id).collect();
        let caller = world.server(self.random.choose(others.iter().copied())?);
        self.begin(format_args!("{} to {destination:?}, dies: {dies}", host.site));
        expect_apply_time(Duration::MAX);
        connect_all(world).await;

        let mut new_groups = Vec::new();
        for _ in 0..self.random.between(1..=3) {
            let candidates = others.iter().copied().filter(|id| destination != NewHosts::One(*id));
            let founders = self.random.sample(candidates, 2).into_iter().chain([host.id]).collect();
            new_groups.push(world.plan_group_on(world.groups().len() as u64 + 1, founders));
        }
        if dies {
            host.stop(self.random.one_of([Death::Kill, Death::PowerFailure]));
        }
        let delay = self.random.millis(1..=1000);
        let commanding = async {
            sleep(delay).await;
            insist(world, host.id, destination).await;
        };
        tokio::join!(found_all(world, caller, &new_groups), commanding);
        if scenario.timeout < SHORT_TIMEOUT {
            insist(world, host.id, destination).await;
        }
        check_empty(world, host.id, &others).await;

        world.live_groups().iter().for_each(|group| group.unplace(host.id));
        world.start_server(host);
        Some(())
    }
}
