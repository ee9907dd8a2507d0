//! The liveness phase: the faults stop, and the cluster must come back.
//!
//! 1. A minority of the hosts stays broken. Each group with a healthy majority must settle without
//!    a client, and then serve.
//! 2. All hosts become healthy, and the same must hold. A group that has lost its quorum for good
//!    must say so, and must come back after a forced recovery.
//!
//! Meanwhile the operator does only what an error or a status asks for.

use std::collections::BTreeSet;
use std::time::Duration;

use seawall::io::sim::FaultPlan;
use seawall_replica::{Error, TroubleReason};
use tokio::time::{sleep, timeout};

use super::actions::{Action, remount};
use super::assessment::{Assessment, assess, observe, withholds_snapshot};
use super::founding::{awaits_init, is_unfinished, try_to_found};
use super::membership_calls::{Insistence, request};
use super::runbooks;
use super::server::{Server, share};
use super::verdict::check_healthy_verdict;
use super::world::{World, with_replica};
use crate::application::{Cause, Handle, Process, clients, hooks, stream_clients};
use crate::environment::network::{self, Death, Link, NetworkFaults};
use crate::environment::{Conditions, Volume};
use crate::kernel;
use crate::oracle::{Change, Incarnation, TrimRequest};
use crate::random::Random;
use crate::report::{self, Property, fail, note};
use crate::scenario::NEWEST_VERSION;

pub(super) const POLL: Duration = Duration::from_secs(1);

/// The time within which a group must settle, or a call must succeed.
pub(super) const SOON: Duration = Duration::from_secs(75);

/// The time for which a settled group is watched for elections.
const STABLE: Duration = Duration::from_secs(8);

/// A group that has no healthy majority for this long is not expected to get one.
const NO_QUORUM_WAIT: Duration = Duration::from_secs(25);

/// Returns when all hosts are healthy, and all groups serve.
pub async fn check_recovery(world: &'static World, random: &mut Random) {
    world.interrupt_actions().await;
    hooks::end_rare_branches();
    world.clones.lock().iter().for_each(|clone| network::end_process(clone.pid, Death::Kill));
    world.foreign.iter().for_each(|server| server.stop(Death::Kill));
    let all: BTreeSet<u64> = (1..=world.scenario.hosts).collect();
    if random.one_in(3) {
        heal_hosts(world, &all);
        check_healthy_verdict(world, random).await;
    }
    let broken = pick_broken(world, random);
    let healthy = &all - &broken;
    note(format_args!("THE FAULTS STOP; hosts {broken:?} stay broken"));
    heal(world, &healthy, random).await;
    if !broken.is_empty() {
        broken.iter().for_each(|id| keep_broken(world, world.server(*id), random));
        let lost = converge(world, &healthy, random).await;
        let is_served = |group: &&Incarnation| lost.iter().all(|lost| lost.number != group.number);
        if let Some(group) = random.choose(world.live_groups().into_iter().filter(is_served)) {
            check_stable_leader(world, group, &healthy).await;
            check_dead_members(world, group, &healthy).await;
        }
        note("ALL HOSTS ARE HEALTHY");
        heal(world, &all, random).await;
    }
    recover_lost_groups(world, &all, random).await;
}

/// Waits until all groups serve. One without a quorum must say so, and gets a forced recovery.
async fn recover_lost_groups(world: &'static World, all: &BTreeSet<u64>, random: &mut Random) {
    for _ in 0..3 {
        let lost = converge(world, all, random).await;
        if lost.is_empty() {
            return;
        }
        for group in &lost {
            check_loss_is_reported(world, group, all).await;
        }
        // A killed process keeps its real threads, of which a run may have about 30,000. So the
        // hosts do not run between the recoveries, and old members return only to a few groups.
        for (number, group) in lost.into_iter().enumerate() {
            let returns = if number < 3 { 2 } else { 0 };
            runbooks::force_recovery(world, group, all, returns).await;
        }
    }
    fail(Property::ElectsLeader, "a group has no quorum after a forced recovery");
}

fn pick_broken(world: &World, random: &mut Random) -> BTreeSet<u64> {
    let count = random.between(0..=(world.scenario.hosts - 1) / 2);
    (0..count).map(|_| world.pick_server(random).id).collect()
}

/// Ends all faults of the network, and those of these hosts.
async fn heal(world: &'static World, hosts: &BTreeSet<u64>, random: &mut Random) {
    network::change_faults(|faults| *faults = NetworkFaults::default());
    network::end_congestion();
    heal_hosts(world, hosts);
    if hosts.len() == world.servers.len() {
        clients::expect_free_disks();
    }
    // A process that is still opening its log is left alone, unless it was told to stop.
    sleep(random.millis(500..=1000)).await;
}

fn heal_hosts(world: &'static World, hosts: &BTreeSet<u64>) {
    for server in &world.servers {
        server.conditions.with(|now| {
            now.sync_delay = Duration::ZERO;
            now.apply_delay = Duration::ZERO;
        });
    }
    for server in hosts.iter().map(|id| world.server(*id)) {
        server.conditions.with(|now| {
            *now = Conditions {
                had_disk_error: now.had_disk_error,
                had_shortage: now.had_shortage,
                ..Conditions::default()
            }
        });
        remount(server);
        server.volume().disk.set_space(None);
        server.volume().disk.plan(FaultPlan::none());
        server.process().into_iter().for_each(|process| kernel::resume(process.pid));
        if server.process().is_some_and(|process| !is_configured(world, process, server)) {
            server.stop(Death::Kill);
        }
        world.start_server(server);
    }
}

/// Whether a process has the present configuration. An interrupted runbook may have left it
/// without.
fn is_configured(world: &'static World, process: &Process, server: &'static Server) -> bool {
    let boot = world.boot(server);
    process.boot.addresses == boot.addresses
        && process
            .set_addresses
            .lock()
            .iter()
            .all(|(id, address)| world.server(*id).state().address == *address)
        && !process.is_stopping()
}

/// Adds a lasting fault to those that a host has.
fn keep_broken(world: &'static World, server: &'static Server, random: &mut Random) {
    let others = world.servers.iter().map(|other| other.site).filter(|site| *site != server.site);
    let inbound = others.clone().map(|from| Link { from, to: server.site });
    let outbound = others.map(|to| Link { from: server.site, to });
    let groups = world.groups().into_iter().map(|group| group.group);
    clients::expect_apply_time(Duration::MAX);
    let fault = random.one_of(["dead", "dead", "paused", "deaf", "mute", "isolated", "stalled", "hanging"]);
    note(format_args!("{} is {fault}", server.site));
    match fault {
        // With an outdated address it would miss only one member, and could go on leading.
        _ if server.process().is_some_and(|it| !is_configured(world, it, server)) => server.stop(Death::Kill),
        "paused" => server.process().into_iter().for_each(|process| kernel::pause(process.pid)),
        "deaf" => network::change_faults(|faults| faults.blocked.extend(inbound)),
        "mute" => network::change_faults(|faults| faults.blocked.extend(outbound)),
        "isolated" => network::change_faults(|faults| faults.blocked.extend(inbound.chain(outbound))),
        "stalled" => server.conditions.with(|now| now.is_disk_stalled = true),
        "hanging" if world.plans(|action| action == Action::HangStateMachine) => {
            server.conditions.with(|now| now.hanging.extend(groups))
        }
        _ => server.stop(Death::PowerFailure),
    }
}

/// Waits until each group has settled and serves, or has no quorum. Returns the latter.
pub(super) async fn converge(
    world: &'static World,
    healthy: &BTreeSet<u64>,
    random: &mut Random,
) -> Vec<&'static Incarnation> {
    let mut since = kernel::now();
    let mut unserved = world.live_groups();
    loop {
        if follow_advice(world, healthy).await {
            since = kernel::now();
        }
        let waited = kernel::now() - since;
        let mut settled = Vec::new();
        let mut is_any_unsettled = false;
        for &group in &unserved {
            match assess(world, group, healthy).await {
                Assessment::Settled { members, voters } => settled.push((group, members, voters)),
                Assessment::Unsettled(violation) if waited > SOON => {
                    fail(violation.property, violation.detail)
                }
                Assessment::Unsettled(_) => is_any_unsettled = true,
                Assessment::NoQuorum => {}
            }
        }
        // No client may wake a host while a group still has to settle.
        if !is_any_unsettled && (settled.len() == unserved.len() || waited > NO_QUORUM_WAIT) {
            if settled.is_empty() {
                return unserved;
            }
            for (group, members, voters) in settled {
                let new_leader = pick_new_leader(world, group, voters, random).await;
                if check_service(world, group, &members, new_leader, healthy).await {
                    unserved.retain(|other| other.number != group.number);
                }
            }
        }
        sleep(POLL).await;
    }
}

/// Half of the groups get none, and so leave the place of their leader to the hosts.
async fn pick_new_leader(
    world: &'static World,
    group: &Incarnation,
    voters: Vec<u64>,
    random: &mut Random,
) -> Option<u64> {
    // A member that has diverged or is drained is refused as a leader.
    let id = random.choose(voters).filter(|_| random.one_in(2) && group.placement().tainted.is_empty())?;
    let process = world.server(id).process()?;
    (!super::leader_placement::is_drained(process).await).then_some(())?;
    group.placement().transferred_to.insert(process.id());
    Some(id)
}

/// Does what the errors and statuses of the healthy hosts ask for. Returns whether that was
/// anything new.
pub(super) async fn follow_advice(world: &'static World, healthy: &BTreeSet<u64>) -> bool {
    let mut has_acted = false;
    for server in healthy.iter().map(|id| world.server(*id)) {
        let Some(process) = server.process() else {
            has_acted |= restart_after_failed_start(world, server);
            continue;
        };
        for group in world.groups() {
            let following = follow_advice_for(world, server, process, group);
            has_acted |= timeout(SOON, following).await.unwrap_or_else(|_| {
                fail(Property::Serves, format!("{} does not start or delete {group}", server.site))
            });
        }
    }
    if healthy.len() == world.servers.len() {
        // The coordinator has lost the first entries, and the statuses ask for `init` again.
        for group in world.groups() {
            if !awaits_init(group) && is_unfinished(world, group, healthy) {
                report::reached("an unfinished founding is repeated");
                world.discard_copies();
                group.placement().is_founded = false;
            }
        }
        for group in world.groups().into_iter().filter(|group| awaits_init(group)) {
            try_to_found(world, group, world.favourite_server()).await;
            has_acted |= !awaits_init(group);
        }
    }
    has_acted
}

fn restart_after_failed_start(world: &'static World, server: &'static Server) -> bool {
    let error = server.state().process.and_then(Process::startup_error);
    // The options are valid, so the host has refused to rebuild its log or its identity.
    let is_corrupt = matches!(error, Some(Error::Invalid { .. }));
    if server.volume().has_bit_rot && is_corrupt && may_be_needed(world, server) {
        note(format_args!("{} gets a new disk", server.site));
        server.swap_volume(share(Volume::empty()));
    } else if !server.conditions.with(|now| now.had_disk_error || now.had_shortage) {
        let property =
            if server.volume().has_bit_rot { Property::CorruptionHeals } else { Property::ExplainedFailure };
        fail(property, format!("{} cannot start: {error:?}", server.site));
    }
    world.start_server(server);
    true
}

/// Whether a host may know of a group that cannot do without its vote, so that it must leave its
/// corrupt files to the operator.
fn may_be_needed(world: &World, server: &Server) -> bool {
    let is_needed = |group: &Incarnation| group.founders.len() <= 2 || group.membership().changes_begun() > 0;
    // The log also has the groups that were retired for lack of a survivor.
    let stored: Vec<_> = server.volume().incarnations.values().map(|it| Incarnation::numbered(*it)).collect();
    world.plans(Action::changes_groups) || world.groups_on(server).into_iter().chain(stored).any(is_needed)
}

async fn follow_advice_for(
    world: &'static World,
    server: &'static Server,
    process: &'static Process,
    group: &'static Incarnation,
) -> bool {
    if !process.is_alive() {
        return false;
    }
    if !group.is_placed_on(server.id) {
        // The others refuse a host for as long as it has any group of an abandoned history, so
        // `Partitions` cannot learn that this one has removed it.
        if process.replicas.runs(group) && leave_abandoned_history(process, group).await {
            return true;
        }
        let may_have_it = server.volume().incarnations.contains_key(&group.group);
        let is_left = may_have_it && process.call(process.delete_unplaced(group.group)).await == Some(false);
        // The error of a poisoned log says to open it again. The failed deletion may look done.
        let is_poisoned = process.service().is_some_and(|it| it.log.wal().health().poisoned.is_some());
        let must_restart = (is_left || is_poisoned) && server.conditions.with(|now| now.had_disk_error);
        if must_restart {
            world.restart(server);
        }
        return must_restart;
    }
    if process.replicas.runs(group) {
        return leave_abandoned_history(process, group).await
            || upgrade_if_asked(world, server, group).await
            || trim_lost_messages(process, group).await.is_some()
            || relieve_diverged_last_copy(world, process, group).await.is_some();
    }
    let ending = process.replicas.ending(group.group);
    let ending = match ending.as_ref().map(|ending| (ending, &ending.error)) {
        Some((_, Error::Removed { .. })) if !group.membership().newest().has(server.id) => return false,
        None | Some((_, Error::Stopped { .. } | Error::Removed { .. })) => {
            runbooks::start_replica(server, group).await;
            return false;
        }
        Some((ending, _)) => ending,
    };
    let message = &ending.error;
    match Cause::of(&process.boot, group, ending) {
        Some(Cause::TransientPanic | Cause::DiskError) => {}
        Some(Cause::Poison(command)) => _ = world.skipped.lock().insert(command),
        Some(Cause::OldApplication) => server.state().application_version = NEWEST_VERSION,
        Some(Cause::Stranded) => {
            return process.call(process.delete_replica(group.group)).await == Some(true);
        }
        Some(Cause::Shortage) if process.replicas.has_failed(group.group) => {
            fail(Property::ResumesAfterShortage, format!("{}: {message}", server.site))
        }
        Some(Cause::Corruption) if process.replicas.has_failed(group.group) => {
            fail(Property::CorruptionHeals, format!("{}: {message}", server.site))
        }
        _ => {
            // The start may have met a fault that is over, or a cancelled call.
            process.call(process.start_replica(group)).await;
            return false;
        }
    }
    world.restart(server);
    true
}

/// Deletes a replica whose status says that its group has continued from an earlier state.
async fn leave_abandoned_history(process: &'static Process, group: &'static Incarnation) -> bool {
    let is_stranded = group.history().is_stranded(process.id());
    let is_reported = is_stranded
        && (reports(process, group, TroubleReason::OtherCluster).await
            || reports(process, group, TroubleReason::OtherHistory).await);
    is_reported && process.call(process.delete_replica(group.group)).await == Some(true)
}

/// Gives up the messages of a stream if no member has an intact copy of one.
async fn trim_lost_messages(process: &'static Process, group: &'static Incarnation) -> Option<()> {
    (process.boot.scenario.is_stream(group.group) && process.boot.volume.lock().has_bit_rot).then_some(())?;
    let trimming = with_replica(process, group, move |handle| async move {
        handle.status().await?.node.corrupt.iter().find(|entry| entry.is_lost)?;
        let end = group.history().end_offset();
        stream_clients::trim(&handle.within(POLL), TrimRequest::Before(end)).await.ok().map(drop)
    });
    timeout(10 * POLL, trimming).await.ok()??
}

/// Acts for a leader that says that it withholds a snapshot, if no other voter can ever send one:
/// promotes a learner, or else accepts the leader's state.
async fn relieve_diverged_last_copy(
    world: &'static World,
    process: &'static Process,
    group: &'static Incarnation,
) -> Option<()> {
    let id = process.id();
    group.placement().tainted.contains(&id).then_some(())?;
    let voters = group.membership().newest().voters.clone();
    let is_only_voter = voters.iter().eq([&id]);
    let has_lost_data = |voter: &u64| {
        let volume = world.server(*voter).volume().id;
        !group.membership().is_intact(*voter, volume)
    };
    (is_only_voter || voters.iter().any(has_lost_data)).then_some(())?;
    let status = observe(world, group, &[id].into()).await.remove(&id)?.status;
    status.members.iter().find(|member| withholds_snapshot(&status, member.id))?;
    let mut others = voters.iter().filter(|voter| **voter != id);
    others.all(|voter| has_lost_data(voter) || withholds_snapshot(&status, *voter)).then_some(())?;
    // With other voters, a promotion would need their acknowledgements.
    let mut learners = status.members.iter().filter(|member| is_only_voter && !member.votes);
    match learners.find(|it| it.lacks == Some(0) && it.is_active == Some(true) && it.diverged_at.is_none()) {
        Some(learner) => {
            let promotion = Change::Promote(learner.id);
            request(world, group, promotion, Insistence::Checked, &mut Random::new(kernel::now().as_secs()))
                .await
                .then_some(())?;
        }
        None => {
            let server = world.server(id);
            server.stop(Death::Kill);
            server.volume().disk.take("replica/diverged");
            world.restart(server);
        }
    }
    Some(())
}

/// Upgrades the application on a host if a status of its group asks for that.
async fn upgrade_if_asked(
    world: &'static World,
    server: &'static Server,
    group: &'static Incarnation,
) -> bool {
    if server.state().application_version == NEWEST_VERSION {
        return false;
    }
    for process in world.processes().filter(|process| process.replicas.runs(group)).collect::<Vec<_>>() {
        if reports(process, group, TroubleReason::OldApplication).await {
            server.state().application_version = NEWEST_VERSION;
            world.restart(server);
            return true;
        }
    }
    false
}

async fn reports(process: &'static Process, group: &'static Incarnation, trouble: TroubleReason) -> bool {
    let status = with_replica(process, group, |handle| async move { handle.status().await });
    let status = timeout(POLL, status).await.ok().flatten().flatten();
    status.is_some_and(|status| status.trouble_reasons.contains(&trouble))
}

/// Checks that each member serves a command and a read, and that the leader can be changed. Returns
/// false if a replica has ended meanwhile, or the group has lost its quorum.
async fn check_service(
    world: &'static World,
    group: &'static Incarnation,
    members: &[u64],
    new_leader: Option<u64>,
    healthy: &BTreeSet<u64>,
) -> bool {
    for &member in members {
        let Some(process) = world.server(member).process() else { return false };
        let new_leader = new_leader.filter(|_| Some(&member) == members.last());
        let served = with_replica(process, group, move |handle| async move {
            check_pending_commands(&handle).await;
            retry(|| clients::propose_and_await(&handle)).await?;
            retry(|| clients::read(&handle, Duration::ZERO)).await?;
            match new_leader {
                Some(id) => retry(|| handle.replica.transfer_leader(id)).await,
                None => Ok(()),
            }
        });
        let why = match timeout(4 * SOON, served).await {
            Ok(Some(Ok(()))) => continue,
            Ok(Some(Err(e))) if has_diverged(group, &e) => continue,
            Ok(Some(Err(e))) if e.is_transient() => e.to_string(),
            Ok(_) => return false,
            Err(_) => "a call does not return".to_owned(),
        };
        if matches!(assess(world, group, healthy).await, Assessment::NoQuorum) {
            return false;
        }
        let statuses =
            observe(world, group, healthy).await.into_values().map(|it| format!("\n{}", it.status));
        fail(Property::Serves, format!("member {member}: {why}{}", statuses.collect::<String>()));
    }
    true
}

/// Whether a member rightly refuses its clients. It need not be a tainted one: a wrong state may
/// have spread to a majority before the first verdict.
pub(super) fn has_diverged(group: &Incarnation, error: &Error) -> bool {
    matches!(error, Error::Diverged { .. }) && !group.placement().tainted.is_empty()
}

/// Checks that the earlier commands of a member finish without the help of a new one.
async fn check_pending_commands(handle: &Handle) {
    if !handle.await_outcomes(SOON).await {
        let what = format!("{}: a command on {} has no outcome", handle.incarnation, handle.boot.site);
        fail(Property::CommandsFinish, what);
    }
}

pub(super) async fn retry<T, F: Future<Output = Result<T, Error>>>(
    call: impl Fn() -> F,
) -> Result<(), Error> {
    let deadline = kernel::now() + SOON / 2;
    loop {
        match call().await {
            Err(e) if e.is_transient() && kernel::now() < deadline => sleep(POLL).await,
            result => return result.map(drop),
        }
    }
}

async fn check_stable_leader(world: &'static World, group: &'static Incarnation, healthy: &BTreeSet<u64>) {
    let term = async || observe(world, group, healthy).await.values().map(|it| it.status.node.term).max();
    let before = term().await;
    sleep(STABLE).await;
    // A broken member that still leads may hand over once, in an election that may be split.
    if let Some((before, after)) = before.zip(term().await).filter(|(before, after)| *after > before + 2) {
        fail(Property::StableLeader, format!("{group} has gone from term {before} to {after} in {STABLE:?}"));
    }
}

/// Checks that a leader does not show a member as active whose host has been dead for a while.
async fn check_dead_members(world: &'static World, group: &'static Incarnation, healthy: &BTreeSet<u64>) {
    let is_dead = |id| world.server(id).state().stopped_at.is_some_and(|at| at + STABLE <= kernel::now());
    for status in observe(world, group, healthy).await.into_values().map(|it| it.status) {
        if let Some(dead) = status.members.iter().find(|it| it.is_active == Some(true) && is_dead(it.id)) {
            fail(Property::SilenceIsReported, format!("member {} is dead, but: {status}", dead.id));
        }
    }
}

async fn check_loss_is_reported(world: &'static World, group: &'static Incarnation, all: &BTreeSet<u64>) {
    report::reached("a group loses its quorum");
    for status in observe(world, group, all).await.into_values().map(|it| it.status) {
        if status.leader.is_none() && status.why_no_leader.is_none() {
            fail(Property::LossIsReported, status);
        }
    }
}
