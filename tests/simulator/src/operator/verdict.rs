//! The promise of `seawall cluster status`: once it says "healthy", any one host may be stopped.

use std::pin::pin;
use std::time::Duration;

use seawall_replica::admin::cluster::{AnsweringHost, Cluster, SilentEndpoint};
use seawall_replica::admin::health::{Verdict, summarize};
use seawall_replica::admin::{AdminCall, AdminClient, call_directly};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::server::Server;
use super::world::{World, with_replica};
use crate::application::{CommandKind, Process, clients};
use crate::environment::network::{self, Death};
use crate::kernel;
use crate::oracle::Incarnation;
use crate::random::Random;
use crate::report::{self, Property, fail, note};
use crate::scenario::Scenario;

/// The limit that the CLI gives a host.
const OVERVIEW_TIME: Duration = Duration::from_secs(5);

/// As `status --wait`.
const WAIT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(500);

/// A failover takes at most this long, besides its round trips.
const PROMPTLY: Duration = Duration::from_secs(10);

/// A failover with this many elections without a winner may take twice as long.
const SPLIT_VOTES: u64 = 3;

const LONGEST_ROUND_TRIP: Duration = Duration::from_millis(800);

/// The longest time for which a replica that is told to stop tries to hand its leadership over.
const STOP_TIME: Duration = Duration::from_secs(3);

/// A straggler misses this many bytes, which its link carries in half a minute.
const MISSED_BYTES: u64 = 600_000;
const STRAGGLER_BANDWIDTH: u32 = 20_000;

/// Fewer than the lag in entries that the status reports by itself.
const MAX_MISSED_COMMANDS: u64 = 600;

/// Makes a call on a host's admin endpoint.
pub(super) async fn call(
    process: &'static Process,
    call: AdminCall,
    limit: Duration,
) -> Option<serde_json::Value> {
    process.call(async move { call_directly(&process.service()?.host, call, limit).await.ok() }).await?
}

async fn ask(server: &'static Server) -> Result<AnsweringHost, SilentEndpoint> {
    let endpoint = server.site.to_string();
    let asking =
        async { call(server.process()?, AdminCall::Overview { first_group: 0 }, OVERVIEW_TIME).await };
    match timeout(2 * OVERVIEW_TIME, asking).await {
        Ok(Some(overview)) => {
            let overview = serde_json::from_value(overview).expect("the CLI can decode an overview");
            Ok(AnsweringHost { client: AdminClient::new(&endpoint), overview })
        }
        _ => Err(SilentEndpoint { endpoint, error: "no answer".to_owned() }),
    }
}

/// The state of the cluster, as the CLI sees it.
pub(super) async fn ask_all(world: &'static World) -> Cluster {
    let asking: JoinSet<_> = world.servers.iter().map(ask).collect();
    let (hosts, silent): (Vec<_>, Vec<_>) = asking.join_all().await.into_iter().partition(Result::is_ok);
    let silent = silent.into_iter().filter_map(Result::err).collect();
    Cluster::merge(hosts.into_iter().flatten().collect(), silent).expect("the hosts are one cluster")
}

/// The result of `seawall cluster status`, if its verdict is "healthy".
pub(super) async fn healthy_cluster(world: &'static World) -> Option<Cluster> {
    let cluster = ask_all(world).await;
    (summarize(&cluster, None).verdict == Verdict::Healthy).then_some(cluster)
}

/// Lets a voter miss some commands, and starts it again behind a slow link.
async fn leave_straggler(world: &'static World, random: &mut Random) -> Option<()> {
    let group = world.pick_group(random)?;
    let leader = world.server(world.leader_of(group)?).process()?;
    let voters = group.membership().newest().voters.clone();
    let straggler = world.server(random.choose(voters.into_iter().filter(|id| *id != leader.id()))?);
    note(format_args!("{} MISSES COMMANDS of {group}, and returns behind a slow link", straggler.site));
    straggler.stop(Death::Kill);
    let padding = world.scenario.largest_command;
    let writing = with_replica(leader, group, move |handle| async move {
        for _ in 0..MISSED_BYTES.div_ceil(padding).min(MAX_MISSED_COMMANDS) {
            clients::propose(&handle, CommandKind::Plain, padding).await.ok()?;
        }
        Some(())
    });
    _ = timeout(Duration::from_mins(1), writing).await;
    clients::expect_apply_time(Duration::MAX);
    network::change_faults(|faults| faults.bandwidth.insert(straggler.site, STRAGGLER_BANDWIDTH));
    world.start_server(straggler);
    Some(())
}

/// Stops a host as soon as the status is healthy, and requires that commands go on. The faults of
/// the network may last. The others must have ended, because an idle host cannot know of them.
pub(super) async fn check_healthy_verdict(world: &'static World, random: &mut Random) {
    let began = kernel::now();
    if random.one_in(3) {
        leave_straggler(world, random).await;
    }
    let deadline = kernel::now() + WAIT;
    let cluster = loop {
        match healthy_cluster(world).await {
            Some(cluster) => break cluster,
            None if kernel::now() < deadline => sleep(POLL).await,
            None => return,
        }
    };
    let stopped = world.pick_server(random);
    note(format_args!("THE STATUS IS HEALTHY, so {} is stopped", stopped.site));
    report::reached("a host is stopped on a healthy verdict");
    stopped.stop(random.one_of([Death::Kill, Death::PowerFailure]));
    let mut commands = JoinSet::new();
    for group in world.live_groups().into_iter().filter(|group| !group.placement().is_poisoned) {
        let view = cluster.groups.get(&group.group).map(|it| it.view.clone()).unwrap_or_default();
        let voters = view.voters;
        let is_stopped = |id: &u64| world.server(*id).process().is_some_and(|it| !it.replicas.runs(group));
        // The status does not show a `stop_group` that is still under way.
        if kernel::now() < began + STOP_TIME && voters.iter().any(is_stopped) {
            continue;
        }
        let others = voters.iter().copied().filter(|id| *id != stopped.id && voters.len() >= 3);
        if let Some(process) = random.choose(others).and_then(|id| world.server(id).process()) {
            commands.spawn(check_command(process, group, view.term));
        }
    }
    commands.join_all().await;
}

/// Whether a round trip, with the ticks around it, nearly takes an election timeout.
fn has_too_slow_link(scenario: &Scenario) -> bool {
    let mut extras: Vec<Duration> = network::change_faults(|it| it.extra_latency.values().copied().collect());
    extras.sort_unstable();
    let of_both_ends: Duration = extras.iter().rev().take(2).sum();
    2 * (scenario.latency + of_both_ends) > LONGEST_ROUND_TRIP
}

/// `term` is the group's term before the host was stopped.
async fn check_command(process: &'static Process, group: &'static Incarnation, term: u64) {
    let limit = PROMPTLY + 20 * network::longest_delay();
    let insisting = with_replica(process, group, |handle| async move { clients::insist(&handle, 0).await });
    let mut insisting = pin!(insisting);
    if timeout(limit, &mut insisting).await.is_err() {
        let status = with_replica(process, group, |handle| async move { handle.status().await }).await;
        let status = status.flatten();
        // On a slow network, chance can split the votes in several elections in a row.
        let has_split_votes = status.as_ref().is_some_and(|status| status.node.term > term + SPLIT_VOTES);
        if has_split_votes && timeout(limit, insisting).await.is_ok() {
            return;
        }
        if has_too_slow_link(process.boot.scenario) {
            return;
        }
        // A removal that was under way has left a group that cannot lose a voter.
        let voters = status.iter().flat_map(|status| &status.members).filter(|member| member.votes).count();
        if matches!(voters, 1 | 2) {
            return;
        }
        let status = status.map(|status| status.to_string()).unwrap_or_default();
        fail(Property::HealthyVerdict, format!("{group}: a command has no answer after {limit:?}\n{status}"));
    }
}
