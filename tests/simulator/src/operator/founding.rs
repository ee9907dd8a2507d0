//! The operator who founds groups with `init`, and sometimes repeats that by mistake.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use seawall::io::Disk;
use seawall::io::sim::CrashStyle;
use seawall::raft::lost_quorum::Survey;
use seawall_replica::Error;
use tokio::time::sleep;

use super::server::Server;
use super::world::World;
use super::{Action, runbooks};
use crate::oracle::Incarnation;
use crate::random::Random;
use crate::report::{self, Property, fail, note};

/// The number of entries with which `init` founds a group.
const FIRST_ENTRIES: u64 = 2;

/// A coordinator may continue for this long after its caller has timed out.
const AFTERMATH: Duration = Duration::from_secs(10);

/// See `Placement::init_witnesses`.
struct Witness {
    group: &'static Incarnation,
    host: u64,
}

impl Witness {
    fn new(group: &'static Incarnation, host: u64) -> Witness {
        group.placement().init_witnesses.push(host);
        Witness { group, host }
    }
}

impl Drop for Witness {
    fn drop(&mut self) {
        let witnesses = &mut self.group.placement().init_witnesses;
        let at = witnesses.iter().position(|host| *host == self.host).expect("it was added");
        witnesses.remove(at);
    }
}

/// The last index of the group that a power failure would leave on a server's present volume.
fn durable_index(world: &World, server: &Server, group: &Incarnation) -> u64 {
    let volume = server.volume();
    let disk: Arc<dyn Disk> = Arc::new(volume.disk.crash(CrashStyle::LoseAll));
    let is_current = volume.incarnations.get(&group.group) == Some(&group.number);
    drop(volume);
    if !is_current {
        return 0;
    }
    let Ok(survey) = Survey::of(&disk, &world.scenario.offline_options(server.id)) else { return 0 };
    survey.replica(group.group).map_or(0, |replica| replica.state.last_index)
}

fn has_entries(world: &World, server: &Server, group: &Incarnation) -> bool {
    durable_index(world, server, group) > 0
}

/// Checks, at the moment of a call's success, that no single host has the only replica that could
/// be elected. A replica may lead only if its log has reached the registry.
pub(super) fn check_success(world: &World, group: &Incarnation) {
    let has_registry = |id: &u64| durable_index(world, world.server(*id), group) >= FIRST_ENTRIES;
    let holders: Vec<u64> = group.founders.iter().copied().filter(has_registry).collect();
    if 2 * holders.len() <= group.founders.len() {
        let what =
            format!("`init` of {group} succeeds, but only {holders:?} of {:?} have it", group.founders);
        fail(Property::DurableFounding, what);
    }
}

/// Whether no fault so far can have taken entries from a founder.
fn have_founders_kept_their_data(world: &World) -> bool {
    let takes_entries = |action: Action| {
        action.starts_empty_replicas() && !matches!(action, Action::CreateGroup | Action::RepeatInit)
    };
    !world.has_begun(takes_entries) && world.servers.iter().all(|server| !server.volume().has_bit_rot)
}

pub(super) fn awaits_init(group: &Incarnation) -> bool {
    !group.is_retired() && !group.placement().is_founded
}

/// Whether an `init` has not finished, so that none of these hosts has received the group. It has
/// then committed nothing. Once a call has returned `Ok(true)`, that takes the loss of a majority.
pub(super) fn is_unfinished(world: &World, group: &Incarnation, hosts: &BTreeSet<u64>) -> bool {
    !group.is_retired()
        && !group.placement().has_init_finished
        && group.history().last_index() <= FIRST_ENTRIES
        && group.membership().newest().index() <= FIRST_ENTRIES
        && !hosts.iter().any(|id| has_entries(world, world.server(*id), group))
}

/// Whether an `init` has not finished, and only restored directories have its entries. They may
/// be outdated, so the group waits for a forced recovery.
pub(super) fn is_only_in_backups(world: &World, group: &Incarnation, hosts: &BTreeSet<u64>) -> bool {
    let intact = hosts.iter().copied().filter(|id| world.is_intact(group, *id)).collect();
    is_unfinished(world, group, &intact) && !is_unfinished(world, group, hosts)
}

/// The hosts that may coordinate the founding.
fn coordinators(world: &'static World, group: &Incarnation) -> Vec<&'static Server> {
    let count = if group.placement().is_founded_by_majority { usize::MAX } else { 1 };
    group.founders.iter().take(count).map(|id| world.server(*id)).collect()
}

fn is_written(world: &'static World, group: &Incarnation) -> bool {
    coordinators(world, group).iter().any(|server| has_entries(world, server, group))
}

#[derive(Clone, Copy)]
enum FoundingCall {
    Init,
    InitNew,
}

/// Makes the call on one host. Returns `None` if it has no result.
async fn call_init(
    world: &'static World,
    group: &'static Incarnation,
    caller: &Server,
    call: FoundingCall,
) -> Option<bool> {
    let process = caller.process()?;
    let calling = async move {
        match call {
            FoundingCall::Init => process.init(group.group, group.founders.clone()).await,
            FoundingCall::InitNew => process.init_new_partition(group).await,
        }
    };
    group.placement().init_calls += 1;
    let result = process.call(calling).await??;
    note(format_args!("{} founds {group}: {result:?}", caller.site));
    if matches!(result, Ok(false)) || result.as_ref().is_err_and(Error::had_no_effect) {
        group.placement().init_calls -= 1;
    }
    // A host may still have an earlier group with this id.
    let has_no_founder =
        group.placement().init_calls == 0 && Incarnation::first_of(group.group).number == group.number;
    if has_no_founder && matches!(result, Ok(false)) && !group.is_retired() {
        fail(Property::FoundedOnce, format!("each call of `init` says that another has founded {group}"));
    }
    if result.is_ok() && awaits_init(group) && have_founders_kept_their_data(world) {
        check_success(world, group);
    }
    group.placement().has_init_finished |= matches!(result, Ok(true));
    if let Err(Error::Refused { why, .. }) = &result
        && awaits_init(group)
    {
        reset_replica_named_in(world, group, why).await;
    } else if result.is_err() {
        // The error names a host that does not answer, perhaps because it lacks an address.
        for process in world.processes().collect::<Vec<_>>() {
            let supplying = async move { process.service().map(|it| process.complete_addresses(&it)) };
            world.spawn(async move { _ = process.call(supplying).await });
        }
    }
    result.ok()
}

/// Follows the advice for a host that has met the deleted predecessor, or a founding that was lost.
async fn reset_replica_named_in(world: &'static World, group: &'static Incarnation, why: &str) -> Option<()> {
    let server = world.servers.iter().find(|server| why.contains(&format!("host {} has met", server.id)))?;
    report::reached("a host remembers a group that no host has");
    if world.scenario.uses_partitions {
        note(format_args!("{group} is abandoned, because it needs another id"));
        group.placement().is_retired = true;
        world.servers.iter().for_each(|server| group.unplace(server.id));
        return Some(());
    }
    let process = server.process()?;
    process.call(process.delete_replica(group.group)).await?;
    runbooks::start_replica(server, group).await.then_some(())
}

/// Makes one attempt to found a group that awaits it.
pub(super) async fn try_to_found(
    world: &'static World,
    group: &'static Incarnation,
    caller: &'static Server,
) {
    let is_stored = is_written(world, group);
    if !is_stored && awaits_init(group) {
        group.membership().forget_leaders();
    }
    let is_by_majority = group.placement().is_founded_by_majority;
    let call = if is_by_majority { FoundingCall::InitNew } else { FoundingCall::Init };
    if is_stored || call_init(world, group, caller, call).await.is_some() {
        group.placement().is_founded = true;
    }
}

/// Repeats `init` until the group exists.
pub(super) async fn found(world: &'static World, group: &'static Incarnation, mut random: Random) {
    let coordinators = coordinators(world, group);
    let witnesses = || Vec::from_iter(coordinators.iter().map(|server| Witness::new(group, server.id)));
    // `init_new` may found a group twice if one voter loses its reservation while another is down.
    let is_by_majority = group.placement().is_founded_by_majority;
    let _voters = if is_by_majority { witnesses() } else { Vec::new() };
    while awaits_init(group) {
        // Its volume may return, with the first entries of an earlier attempt.
        if coordinators.iter().any(|server| server.state().unmounted.is_some()) {
            sleep(Duration::from_secs(1)).await;
            continue;
        }
        let witness = witnesses();
        let callers = [(); 2].map(|()| world.server(random.between(1..=world.scenario.hosts)));
        let has_second_caller = random.one_in(4);
        tokio::join!(try_to_found(world, group, callers[0]), async {
            if has_second_caller {
                try_to_found(world, group, callers[1]).await;
            }
        });
        if has_second_caller || awaits_init(group) {
            sleep(if awaits_init(group) { AFTERMATH } else { Duration::from_secs(1) }).await;
            if is_written(world, group) {
                group.placement().is_founded = true;
            }
        }
        drop(witness);
        sleep(random.millis(1..=2000)).await;
    }
}

/// Repeats the `init` of a group that a host still has, and requires that it founds nothing.
pub(super) async fn repeat_init(
    world: &'static World,
    group: &'static Incarnation,
    holder: &Server,
    caller: &Server,
) -> Option<()> {
    if !has_entries(world, holder, group) {
        return None;
    }
    let _witness = Witness::new(group, holder.id);
    let changes = group.membership().changes_begun();
    let is_founded_again = call_init(world, group, caller, FoundingCall::Init).await == Some(true);
    if is_founded_again && changes == group.membership().changes_begun() {
        fail(Property::FoundedOnce, format!("{group} is founded again, although {} has it", holder.site));
    }
    sleep(AFTERMATH).await;
    Some(())
}
