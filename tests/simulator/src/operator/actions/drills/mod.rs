//! Drills: one fault or procedure of the guide, alone on a cluster that has recovered.
//!
//! Among other faults a call may fail, so the oracle must accept nearly any outcome. A drill can
//! require the one that the guide describes. It also sets up its own preconditions, which random
//! steps seldom meet.

mod broken_founder;
mod corruption;
mod evacuation;
mod former_only_voter;
mod full_follower;
mod lost_quorum;
mod mistaken_recovery;
mod new_partition;
mod overload;
mod replacement;
mod restore;
mod rival_inits;
mod stalled_receiver;

use std::collections::BTreeSet;

use super::{Action, Step};
use crate::operator::recovery::converge;
use crate::operator::server::Server;
use crate::operator::world::World;
use crate::oracle::Incarnation;
use crate::random::Random;
use crate::report::{Property, fail};
use crate::scenario::NEWEST_VERSION;

/// Waiting for more groups to settle again would take most of a run's time.
const MAX_GROUPS: usize = 4;

/// Performs at most one drill whose preconditions hold. All groups must then serve again.
pub async fn perform_drill(world: &'static World, allowed: &BTreeSet<Action>, random: &mut Random) {
    let groups = world.live_groups();
    if groups.len() > MAX_GROUPS || !world.servers.iter().all(is_unharmed) {
        return;
    }
    for &drill in allowed.iter().filter(|it| it.is_drill()) {
        // Otherwise the first drills would leave too few runs to the later ones.
        if random.one_in(3) {
            continue;
        }
        drill.perform(world, random.fork()).await;
        if world.has_begun(Action::is_drill) {
            let all = (1..=world.scenario.hosts).collect();
            if let Some(group) = converge(world, &all, random).await.first() {
                fail(Property::ElectsLeader, format!("{group} has lost its quorum in {drill}"));
            }
            return;
        }
    }
}

fn is_unharmed(server: &Server) -> bool {
    let has_current_process =
        server.process().is_some_and(|it| it.boot.application_version == NEWEST_VERSION);
    let had_disk_fault = server.conditions.with(|now| now.had_disk_error || now.had_shortage);
    let volume = server.volume();
    has_current_process && !had_disk_fault && !volume.has_bit_rot && volume.neglected_addresses.is_empty()
}

/// Whether exactly the members run a group, and each has its right state.
fn is_sound(world: &World, group: &Incarnation) -> bool {
    let members: BTreeSet<u64> = group.membership().newest().members().collect();
    let is_intact = members.iter().all(|id| world.is_intact(group, *id));
    let is_established = group.membership().is_established();
    let placement = group.placement();
    is_intact
        && is_established
        && placement.hosts == members
        && placement.unstarted.is_empty()
        && placement.diverged.is_none()
        && !placement.is_poisoned
}

fn has_spare_voter(group: &Incarnation) -> bool {
    group.membership().newest().voters.len() >= 3
}

impl Step {
    fn pick_sound_group(
        &mut self,
        is_suitable: impl Fn(&Incarnation) -> bool,
    ) -> Option<&'static Incarnation> {
        let world = self.world;
        let groups = world.live_groups().into_iter();
        self.random.choose(groups.filter(|group| is_sound(world, group) && is_suitable(group)))
    }

    /// A voter of the group, other than its leader, whose data no group depends on.
    fn pick_spare_follower(&mut self, group: &Incarnation) -> Option<&'static Server> {
        let world = self.world;
        let leader = world.leader_of(group)?;
        let voters = group.membership().newest().voters.clone();
        let followers = voters.into_iter().filter(|id| *id != leader).map(|id| world.server(id));
        self.random.choose(followers.filter(|server| is_spare(world, server)))
    }
}

/// Whether all groups of a host can do without its data.
fn is_spare(world: &World, server: &Server) -> bool {
    world.groups_on(server).iter().all(|group| is_sound(world, group) && has_spare_voter(group))
}
