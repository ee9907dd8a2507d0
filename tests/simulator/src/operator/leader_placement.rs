//! The promises about where the leaders of a healthy cluster are.

use std::collections::BTreeMap;

use seawall_replica::View;
use tokio::time::sleep;

use super::recovery::{POLL, SOON};
use super::world::World;
use crate::application::Process;
use crate::kernel;
use crate::oracle::Incarnation;
use crate::report::{self, Property, fail};

/// The leadership state that a host reports.
#[derive(Debug)]
struct HostState {
    is_drained: bool,
    views: BTreeMap<u64, View>,
    share: f64,
    surplus: f64,
}

async fn state_of(process: &'static Process) -> Option<HostState> {
    let host_state = async move {
        let host = process.service()?.host;
        let id = host.id();
        report::called("Host::replicas");
        let running = host.replicas().into_iter().filter_map(|(group, view)| Some((group, view.ok()?)));
        let views: BTreeMap<u64, View> = running.collect();
        let as_voter = views.values().filter(|view| view.voters.contains(&id));
        let share: f64 = as_voter.map(|view| 1.0 / view.voters.len() as f64).sum();
        let leaders = views.values().filter(|view| view.leader == Some(id)).count();
        report::called("Host::is_drained");
        Some(HostState { is_drained: host.is_drained(), surplus: leaders as f64 - share, share, views })
    };
    process.call(host_state).await?
}

pub(super) async fn is_drained(process: &'static Process) -> bool {
    state_of(process).await.is_some_and(|state| state.is_drained)
}

/// Says why a group's leader should be elsewhere, if it should.
fn misplacement(group: &Incarnation, hosts: &BTreeMap<u64, HostState>) -> Option<String> {
    let view_of = |id: &u64| hosts.get(id)?.views.get(&group.group);
    let (&leader, host) =
        hosts.iter().find(|(id, _)| view_of(id).is_some_and(|it| it.leader == Some(**id)))?;
    let view = view_of(&leader)?;
    let follows = |id: &&u64| **id != leader && view_of(id).is_some_and(|it| it.leader == Some(leader));
    let others = view.voters.iter().filter(follows).map(|id| (*id, &hosts[id]));
    let mut willing = others.filter(|(_, other)| !other.is_drained);
    if !group.placement().tainted.is_empty() {
        return None;
    }
    if host.is_drained {
        return willing.next().map(|(id, _)| format!("host {leader} is drained, and host {id} is not"));
    }
    if group.placement().transferred_to.contains(&leader) || view.preferred_leader == Some(leader) {
        return None;
    }
    willing.find_map(|(id, other)| {
        let tolerance = (host.share.min(other.share) / 10.0).max(1.0) + 0.01;
        if view.preferred_leader == Some(id) {
            Some(format!("host {leader} leads, and host {id} is preferred"))
        } else {
            (host.surplus - other.surplus > tolerance)
                .then(|| format!("host {leader} leads more than host {id}"))
        }
    })
}

pub(super) async fn check_leader_placement(world: &'static World) {
    let deadline = kernel::now() + SOON;
    loop {
        let mut hosts = BTreeMap::new();
        for process in world.processes().collect::<Vec<_>>() {
            hosts.extend(state_of(process).await.map(|state| (process.id(), state)));
        }
        let misplaced = |group| Some(format!("{group}: {}", misplacement(group, &hosts)?));
        let Some(why) = world.live_groups().into_iter().find_map(misplaced) else { return };
        if kernel::now() > deadline {
            fail(Property::LeadersSpread, format!("{why}\n{hosts:?}"));
        }
        report::reached("a leader is misplaced for a while");
        sleep(POLL).await;
    }
}
