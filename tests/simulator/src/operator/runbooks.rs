//! The guide's procedures. Each stops at its first step that fails, and may be interrupted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use seawall::io::Disk;
use seawall::io::sim::SimDisk;
use seawall::raft::lost_quorum::{NewMembers, RecoverError, Replica, Survey};
use seawall::raft::raft::{GetEntriesContext, Storage as _};

use super::membership_calls::{Insistence, request};
use super::old_members::{check_return, may_return};
use super::server::Server;
use super::world::World;
use crate::application::{command_in, stored_position};
use crate::environment::Volume;
use crate::environment::network::Death;
use crate::oracle::{Change, CommandId, Incarnation};
use crate::random::Random;
use crate::report::{self, Property, fail, note};

/// Starts a group on a host that is to run it. Returns whether it runs.
pub async fn start_replica(server: &Server, group: &'static Incarnation) -> bool {
    let Some(process) = server.process() else { return false };
    process.call(process.start_replica(group)).await == Some(true)
}

/// Starts a group on a host that is about to be added to it. Returns whether it runs.
pub async fn place(world: &'static World, group: &'static Incarnation, id: u64) -> bool {
    group.placement().hosts.insert(id);
    // A group stores no address of a host that is no member, so it cannot correct an outdated one.
    let address = world.server(id).state().address.clone();
    for server in &world.servers {
        let mut volume = server.volume();
        let is_outdated = volume.neglected_addresses.get(&id).is_some_and(Option::is_some);
        volume.neglected_addresses.retain(|member, _| *member != id || !is_outdated);
        drop(volume);
        if let Some(process) = server.process().filter(|_| is_outdated) {
            let address = address.clone();
            process.set_addresses.lock().insert(id, address.clone());
            let setting = async move { process.service().map(|it| it.host.set_address(id, address)) };
            world.spawn(async move { _ = process.call(setting).await });
        }
    }
    start_replica(world.server(id), group).await
}

pub async fn add_learner(
    world: &'static World,
    group: &'static Incarnation,
    id: u64,
    random: &mut Random,
) -> bool {
    if group.is_retired() {
        return false;
    }
    place(world, group, id).await
        && request(world, group, Change::AddLearner(id), Insistence::Checked, random).await
}

pub async fn add_voter(
    world: &'static World,
    group: &'static Incarnation,
    id: u64,
    random: &mut Random,
) -> bool {
    add_learner(world, group, id, random).await
        && request(world, group, Change::Promote(id), Insistence::Checked, random).await
}

/// Removes a member, and deletes the group on its host, at the latest when that starts again.
pub async fn retire_member(
    world: &'static World,
    group: &'static Incarnation,
    id: u64,
    random: &mut Random,
) -> bool {
    let changes = group.membership().changes_begun();
    if !request(world, group, Change::Remove(id), Insistence::Checked, random).await {
        return false;
    }
    // Another operator may have added the member again.
    if group.membership().changes_begun() != changes + 1 {
        return false;
    }
    group.unplace(id);
    match world.server(id).process() {
        Some(process) => process.call(process.delete_unplaced(group.group)).await == Some(true),
        None => true,
    }
}

/// Deletes a group on all hosts. Returns whether no mounted volume has it any more.
pub async fn delete_everywhere(world: &'static World, group: &'static Incarnation) -> bool {
    note(format_args!("{group} is deleted everywhere"));
    group.placement().is_retired = true;
    world.servers.iter().for_each(|server| group.unplace(server.id));
    let mut is_gone = true;
    for server in &world.servers {
        is_gone &= match server.process() {
            Some(process) => process.call(process.delete_unplaced(group.group)).await == Some(true),
            None => !server.volume().incarnations.contains_key(&group.group),
        };
    }
    is_gone
}

/// A stopped member's state of a group, as `seawall recover` shows it.
pub fn survey(world: &World, member: u64, volume: &Volume, group: &Incarnation) -> Option<(Survey, Replica)> {
    let survey = Survey::of(&volume.offline_disk(), &world.scenario.offline_options(member)).ok()?;
    let is_current = volume.incarnations.get(&group.group) == Some(&group.number);
    let replica = survey.replica(group.group).filter(|_| is_current)?.clone();
    Some((survey, replica))
}

/// Recovers a group from a lost quorum: the most advanced survivor among `hosts` becomes the only
/// member, and up to `returns` of the others come back. The group is deleted if there is no
/// survivor.
pub async fn force_recovery(
    world: &'static World,
    group: &'static Incarnation,
    hosts: &BTreeSet<u64>,
    returns: usize,
) {
    report::reached("a forced recovery");
    world.servers.iter().for_each(|server| server.stop(Death::Kill));
    world.discard_copies();
    let mut returning: Vec<_> =
        world.servers.iter().filter(|server| may_return(world, server, group)).collect();
    let survivors = hosts
        .iter()
        .map(|id| world.server(*id))
        .filter(|server| !group.history().is_stranded(server.id))
        .filter_map(|server| {
            let volume = server.volume().clone();
            let (survey, replica) = survey(world, server.id, &volume, group)?;
            let members = &replica.members;
            let is_member = members.voters.contains(&server.id) || members.learners.contains(&server.id);
            // A stream's replica that is still catching up cannot be recovered.
            let is_whole = replica.state.last_index >= replica.state.conf_state_index;
            (is_member && is_whole && !volume.has_bit_rot).then_some((server, survey, replica))
        });
    match survivors.max_by_key(|(_, _, replica)| replica.progress()) {
        Some((server, survey, replica)) => {
            recover_on(world, server, group, &survey, &replica);
            returning.retain(|old| old.id != server.id);
            for old in returning.into_iter().take(returns) {
                check_return(world, group, server, old).await;
            }
        }
        None => {
            note(format_args!("{group} has no survivor"));
            group.placement().is_retired = true;
            world.servers.iter().for_each(|server| group.unplace(server.id));
        }
    }
    for server in world.servers.iter().filter(|server| !group.is_placed_on(server.id)) {
        remove_offline(world, server, group);
    }
    world.servers.iter().for_each(|server| world.start_server(server));
}

/// By index, the commands in a stopped member's log that it does not know to be committed.
pub fn uncommitted_commands(
    world: &World,
    member: u64,
    volume: &Volume,
    replica: &Replica,
) -> BTreeMap<u64, CommandId> {
    let copy = Arc::new(volume.image().disk);
    let log = world.scenario.offline_options(member).open_on(copy).expect("the survey has read the log");
    let storage = log.group(replica.group).expect("the survey has found the group");
    let command_at = |index| {
        let entries = storage.entries(index, index + 1, None, GetEntriesContext::empty(false)).ok()?;
        Some((index, command_in(&entries.first()?.data)?))
    };
    (replica.state.commit + 1..=replica.state.last_index).filter_map(command_at).collect()
}

fn recover_on(world: &World, survivor: &Server, group: &Incarnation, survey: &Survey, replica: &Replica) {
    note(format_args!("{group} is recovered by force on host {}", survivor.id));
    // The recovery must keep the survivor's whole log, although it is not known to be committed.
    let uncommitted = uncommitted_commands(world, survivor.id, &survivor.volume(), replica);
    let kept = group.history().common_index(replica.state.commit, &uncommitted);
    if kept > replica.state.commit {
        report::reached("a forced recovery keeps entries beyond the commit index");
    }
    let learners = replica.members.learners.iter().copied().filter(|learner| *learner != survivor.id);
    let undo_dir: Arc<dyn Disk> = Arc::new(SimDisk::new());
    let members = NewMembers::voters([survivor.id]).drop_learners(learners).restored();
    let recovered =
        replica.recovery(&members).and_then(|recovery| survey.apply(&[recovery], Some(&undo_dir)));
    match recovered {
        Ok(_) | Err(RecoverError::QuorumRemains { .. }) => {}
        Err(e) => fail(Property::ElectsLeader, format!("{group} cannot be recovered by force: {e}")),
    }
    let volume = survivor.volume();
    let in_database = volume.transaction(group.group).map_or(0, |bytes| stored_position(bytes).commands);
    group.history().fork(kept, in_database, [].into());
    group.membership().force(survivor.id, volume.id);
    let mut placement = group.placement();
    placement.hosts = [survivor.id].into();
    placement.unstarted.clear();
}

/// Lets a stopped host lead the restored replicas of a group, which keeps its voters.
pub fn recover_restored(world: &World, server: &Server, group: &Incarnation, voters: &BTreeSet<u64>) {
    let volume = server.volume().clone();
    let (survey, replica) = survey(world, server.id, &volume, group).expect("the backup has the group");
    let undo_dir: Arc<dyn Disk> = Arc::new(SimDisk::new());
    let recovery = replica.recovery(&NewMembers::voters(voters.iter().copied()).restored());
    if let Err(e) = recovery.and_then(|recovery| survey.apply(&[recovery], Some(&undo_dir))) {
        fail(Property::ElectsLeader, format!("the restored {group} cannot be recovered: {e}"));
    }
}

/// Makes sure that a stopped host never runs its replica of a group again.
fn remove_offline(world: &World, server: &Server, group: &Incarnation) {
    let disk = server.volume().disk.clone();
    if let Ok(log) = world.scenario.offline_options(server.id).open_on(Arc::new(disk))
        && let Some(storage) = log.group(group.group)
    {
        let is_empty = storage.recovered().last_index == 0;
        log.remove_group_without_tombstone(group.group).expect("the disk is healthy");
        // `Partitions` does not join again by itself if the deleted replica was not registered.
        let volume = server.volume().id;
        if is_empty || !group.membership().is_intact(server.id, volume) {
            server.volume().deleted.insert(group.group);
        }
    }
    server.volume().impersonates.remove(&group.group);
}
