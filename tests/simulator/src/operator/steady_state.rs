//! The promises of a healthy cluster: it compacts, comes to rest, restarts quickly, and returns its
//! disk space.

use std::collections::BTreeSet;
use std::time::Duration;

use seawall_replica::Status;
use tokio::time::{sleep, timeout};

use super::actions::shut_down;
use super::assessment::observe;
use super::recovery::{POLL, SOON, follow_advice, has_diverged, retry};
use super::server::Server;
use super::world::{World, with_replica};
use crate::application::{Cause, Process, clients, stream_clients};
use crate::kernel;
use crate::oracle::{Incarnation, TrimRequest};
use crate::random::Random;
use crate::report::{self, Property, fail, note};
use crate::scenario::SHORT_LOG_BYTES;

/// The time within which a healthy member must serve after a restart, besides its round trips.
const RESTART: Duration = Duration::from_secs(8);

/// The time within which a healthy host must shut down.
const SHUTDOWN: Duration = Duration::from_secs(10);

/// The time for which a leader keeps the entries after a snapshot whose transfer makes no progress.
const SNAPSHOT_HOLD: Duration = Duration::from_secs(100);

/// The bytes of commands since its last snapshot, and below it, that a group may keep in its log.
const LOG_ALLOWANCE: u64 = 16 << 20;

pub async fn check_steady_state(world: &'static World, random: &mut Random) {
    for stream in world.live_groups().into_iter().filter(|group| world.scenario.is_stream(group.group)) {
        check_stream(world, stream).await;
    }
    if let Some(group) = world.pick_group(random) {
        check_compaction(world, group).await;
        check_location(world, group, world.pick_server(random)).await;
    }
    for group in world.live_groups() {
        // A leader keeps calling a member whose host is up, but was told to delete the group.
        let lacks_replica = |status: &Status| status.members.iter().any(|it| !group.is_placed_on(it.id));
        let is_at_rest = |status: &Status| {
            status.is_quiescent || (status.leader == Some(status.id) && lacks_replica(status))
        };
        await_members(world, group, Property::Quiesces, SOON, is_at_rest).await;
        await_members(world, group, Property::Protected, SOON, |status| status.is_protected).await;
    }
    check_restart(world, random).await;
    super::leader_placement::check_leader_placement(world).await;
    check_strays(world).await;
    check_space(world).await;
}

/// Each member has all retained messages, and drops their entries after a trim.
async fn check_stream(world: &'static World, stream: &'static Incarnation) -> Option<()> {
    let members = stream.membership().newest().clone();
    for server in members.members().filter(|id| stream.is_placed_on(*id)).map(|id| world.server(id)) {
        let reading = with_replica(server.process()?, stream, |handle| async move {
            retry(|| stream_clients::read_all(&handle)).await
        });
        if let Some(Err(e)) = reading.await.filter(|_| !server.volume().has_bit_rot)
            && !has_diverged(stream, &e)
        {
            fail(Property::StreamOffsets, format!("{} cannot read {stream}: {e}", server.site));
        }
    }
    let last = stream.history().last_index();
    let request = TrimRequest::Before(stream.history().end_offset());
    let leader = world.server(world.leader_of(stream)?).process()?;
    with_replica(leader, stream, move |handle| async move { stream_clients::trim(&handle, request).await })
        .await?
        .ok()?;
    await_compaction(world, stream, last).await;
    Some(())
}

/// A host finds a group, whether it is a member or not.
async fn check_location(
    world: &'static World,
    group: &'static Incarnation,
    server: &'static Server,
) -> Option<()> {
    // A host with an earlier history may be refused by the others until an operator resets it.
    if world.forks() > 0 {
        return None;
    }
    let process = server.process()?;
    let mut deadline = kernel::now() + SOON;
    loop {
        report::called("Host::locate");
        let locating = async move { Some(process.service()?.host.locate(group.group).await) };
        let found = process.call(locating).await??;
        let voters = Vec::from_iter(group.membership().newest().voters.iter().copied());
        if found.as_ref().is_ok_and(|it| it.voters == voters && it.leader == world.leader_of(group)) {
            return Some(());
        }
        if kernel::now() > deadline {
            // A host asks and answers only those whose address it knows. A group stores its
            // members'.
            let is_member = group.membership().newest().members().any(|id| id == server.id);
            if is_member || !supply_address(world, server).await {
                fail(Property::Locates, format!("{} looks for {group}, and gets {found:?}", server.site));
            }
            deadline = kernel::now() + SOON;
        }
        sleep(POLL).await;
    }
}

/// Completes the address list of `server`, and those that lack it. Returns whether one was
/// incomplete.
async fn supply_address(world: &'static World, server: &Server) -> bool {
    let mut was_lacking = false;
    for other in world.servers.iter() {
        let is_needed = |member: &u64| *member == server.id || other.id == server.id;
        let lacks_address = other.volume().neglected_addresses.keys().any(is_needed);
        if let Some(process) = other.process().filter(|_| lacks_address) {
            let supplying =
                async move { process.service().map(|service| process.complete_addresses(&service)) };
            was_lacking |= process.call(supplying).await.flatten().is_some();
        }
    }
    was_lacking
}

/// `Partitions` deletes the replicas of the groups that a host has left, without the operator.
async fn check_strays(world: &'static World) {
    if !world.scenario.uses_partitions {
        return;
    }
    // An empty replica is deleted only after 30 s without a leader.
    let deadline = kernel::now() + SOON + Duration::from_mins(1);
    for group in world.live_groups() {
        for server in world.servers.iter() {
            while let Some(state) = stray_replica(server, group).filter(|_| world.leader_of(group).is_some())
            {
                if let Some(process) = server.process().filter(|_| needs_operator(server, group)) {
                    process.call(process.delete_replica(group.group)).await;
                }
                if kernel::now() > deadline {
                    let what = format!("{} is no member of {group}, and has a replica: {state}", server.site);
                    fail(Property::StraysDeleted, what);
                }
                sleep(POLL).await;
            }
        }
    }
}

/// Whether the guide leaves it to the operator to delete a replica that is no member's.
fn needs_operator(server: &Server, group: &Incarnation) -> bool {
    if server.process().is_some_and(|process| is_left_behind(process, group)) {
        return true;
    }
    // A recovered group cannot prove that it has what a rebuilt replica's database has. That
    // replica's status tells the operator to delete it once its member is removed.
    let is_rebuilt = || server.volume().disk.files().iter().any(|name| name.starts_with("corrupt-"));
    group.history().forks() > 0 && is_rebuilt()
}

/// Whether a replica has failed because a recovery has abandoned its history. It may be the only
/// copy of some commands, so its error asks the operator to save it and then to delete it.
fn is_left_behind(process: &Process, group: &Incarnation) -> bool {
    let ending = process.replicas.ending(group.group);
    let cause = ending.and_then(|ending| Cause::of(&process.boot, group, &ending));
    // A member that was removed before the backups may be restored with the others.
    let is_restored = process.boot.volume.lock().impersonates.contains(&group.group);
    let history = group.history();
    cause == Some(Cause::Stranded)
        && (history.is_stranded(process.id()) || (is_restored && history.forks() > 0))
}

/// Describes the replica of a host that is no member of its group.
fn stray_replica(server: &Server, group: &Incarnation) -> Option<String> {
    if group.membership().newest().has(server.id) {
        return None;
    }
    match server.process()?.service()?.host.replicas().remove(&group.group)? {
        // The application has stopped it, and so has taken it from `Partitions`.
        Err(seawall_replica::Error::Stopped { .. }) => None,
        state => Some(format!("{state:?}")),
    }
}

/// Waits until the status of every running member of a group satisfies a condition.
async fn await_members(
    world: &'static World,
    group: &'static Incarnation,
    property: Property,
    within: Duration,
    holds: impl Fn(&Status) -> bool,
) {
    let deadline = kernel::now() + within;
    let members = group.membership().newest().clone();
    let running: BTreeSet<u64> = members.members().filter(|id| group.is_placed_on(*id)).collect();
    loop {
        let seen = observe(world, group, &running).await;
        let Some(late) = seen.values().find(|it| !holds(&it.status)) else { return };
        if kernel::now() > deadline {
            let statuses = seen.values().map(|it| format!("\n{}\n  {}", it.status, it.status.node));
            fail(property, format!("member {} of {group}{}", late.status.id, statuses.collect::<String>()));
        }
        sleep(POLL).await;
    }
}

/// Waits until no running member of a group has the entry at this index any more.
async fn await_compaction(world: &'static World, group: &'static Incarnation, index: u64) {
    let members = group.membership().newest().clone();
    // A replica may have been deleted while it received a snapshot, and its leader awaits a retry.
    let lacks_replica = members.members().any(|id| !group.is_placed_on(id));
    let within = if lacks_replica { SNAPSHOT_HOLD + SOON } else { SOON };
    await_members(world, group, Property::Compacts, within, |status| status.node.first > index).await;
}

async fn check_compaction(world: &'static World, group: &'static Incarnation) -> Option<()> {
    let interval = world.scenario.snapshot_every.filter(|_| !world.scenario.is_stream(group.group))?;
    let leader = world.server(world.leader_of(group)?).process()?;
    let proposing = with_replica(leader, group, move |handle| async move {
        let last = handle.status().await?.node.last;
        // One interval may precede a snapshot, one is kept below it, and one follows it.
        let enough = group.history().len() + 3 * interval;
        for _ in 0..interval {
            clients::flood(&handle, 10, 0).await;
            if group.history().len() >= enough {
                return Some(last);
            }
        }
        None
    });
    let last = proposing.await??;
    await_compaction(world, group, last).await;
    Some(())
}

async fn check_restart(world: &'static World, random: &mut Random) {
    let server = world.pick_server(random);
    let is_member = |group: &&Incarnation| group.membership().newest().has(server.id);
    let Some(group) = random.choose(world.groups_on(server).into_iter().filter(is_member)) else { return };
    note(format_args!("{} IS RESTARTED", server.site));
    if server.process().is_some() && !shut_down(server, SHUTDOWN).await {
        fail(Property::CallsReturn, format!("{} has not shut down within {SHUTDOWN:?}", server.site));
    }
    world.start_server(server);
    let started = kernel::now();
    let Some(process) = server.process() else { return };
    let limit = RESTART + 40 * world.scenario.latency;
    while process.is_alive() && kernel::now() < started + limit {
        let read =
            with_replica(
                process,
                group,
                |handle| async move { clients::read(&handle, Duration::ZERO).await },
            );
        match timeout(POLL + 4 * world.scenario.latency, read).await {
            Ok(Some(Ok(_))) => return,
            Ok(Some(Err(e))) if has_diverged(group, &e) => return,
            _ => sleep(Duration::from_millis(100)).await,
        }
    }
    let everyone = (1..=world.scenario.hosts).collect();
    let has_acted = follow_advice(world, &everyone).await;
    if !has_acted && !server.volume().has_bit_rot {
        let statuses =
            observe(world, group, &everyone).await.into_values().map(|it| format!("\n{}", it.status));
        let what = format!("{} does not serve {group} within {limit:?}", server.site);
        fail(Property::QuickRestart, format!("{what}{}", statuses.collect::<String>()));
    }
}

/// The most disk space that a host needs for its groups: twice their live data, and the segments
/// that are active, prepared, spare or in reserve.
fn space_bound(world: &World, server: &Server) -> u64 {
    let scenario = &world.scenario;
    let space = server.process().and_then(Process::service).and_then(|service| service.log.space().ok());
    let live = world.groups_on(server).into_iter().map(|group| {
        let history = group.history();
        let overhead = 8192 + 200 * history.len();
        // No trim reaches a stream's removed replica, which stays until the application deletes it.
        let keeps_all = scenario.is_stream(group.group) && !group.membership().newest().has(server.id);
        let allowance = match scenario.has_short_log {
            _ if keeps_all => u64::MAX,
            // The sizes of entries are estimated within one batch.
            true => {
                2 * (SHORT_LOG_BYTES + scenario.state_bytes + overhead + scenario.largest_command) + (1 << 20)
            }
            false => LOG_ALLOWANCE,
        };
        // A command is sent again to each new leader, so the log may have it several times.
        let stored = space.iter().flat_map(|space| &space.groups).find(|it| it.group == group.group);
        let in_log = history
            .submitted_bytes()
            .max(stored.filter(|_| !keeps_all).map_or(0, |stored| stored.live_bytes))
            .min(allowance.max(scenario.snapshot_every.unwrap_or(0) * 2 * scenario.largest_command));
        overhead + in_log + scenario.state_bytes.min(history.submitted_bytes())
    });
    2 * live.sum::<u64>() + 8 * scenario.segment_size + (1 << 20)
}

async fn check_space(world: &'static World) {
    let deadline = kernel::now() + 2 * SOON;
    for server in world.servers.iter().filter(|server| !server.volume().has_bit_rot) {
        let bound = space_bound(world, server);
        let snapshots = || server.volume().disk.files().iter().filter(|name| name.contains("snap")).count();
        while server.volume().used_bytes() > bound || snapshots() > 2 * world.groups_on(server).len() {
            if kernel::now() > deadline {
                let used = server.volume().used_bytes();
                let files = server.volume().disk.files();
                let log = server.process().and_then(Process::service).map(|service| service.log);
                let space = log.map(|log| (log.groups(), log.space()));
                let what = format!("{} uses {used} bytes, and needs {bound} at most", server.site);
                fail(Property::SpaceReturns, format!("{what}\n{files:?}\n{space:?}"));
            }
            // A host may have joined a partition while the others were deleting it.
            follow_advice(world, &[server.id].into()).await;
            sleep(5 * POLL).await;
        }
    }
}
