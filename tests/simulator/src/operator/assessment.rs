//! Judges from the statuses of the healthy hosts whether a group has come back.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use seawall::raft::{Membership as Role, PeerState};
use seawall_replica::{Error, Status, TroubleReason};
use tokio::time::timeout;

use super::founding::{awaits_init, is_only_in_backups, is_unfinished};
use super::world::{World, with_replica};
use crate::application::clients::check_diverged_member;
use crate::oracle::{Configuration, Incarnation, Membership, Position};
use crate::report::{Property, Violation};

/// A healthy host answers within this time.
const RESPONSE: Duration = Duration::from_secs(20);

pub enum Assessment {
    /// The group has a leader, and these healthy members have caught up.
    Settled { members: Vec<u64>, voters: Vec<u64> },
    /// The group owes this, if the state lasts.
    Unsettled(Violation),
    /// The faults have left no healthy majority, so the group owes nothing but a report.
    NoQuorum,
}

pub struct Observation {
    pub status: Status,
    /// `None` if the member has diverged, and so refuses reads.
    state: Option<Position>,
}

/// The statuses of the healthy hosts that run the group.
pub async fn observe(
    world: &'static World,
    group: &'static Incarnation,
    healthy: &BTreeSet<u64>,
) -> BTreeMap<u64, Observation> {
    let mut observations = BTreeMap::new();
    for process in healthy.iter().filter_map(|id| world.server(*id).process()) {
        let observing = with_replica(process, group, |handle| async move {
            let state = match handle.replica.read_within(Duration::MAX, |it| it.position()).await {
                Err(Error::Diverged { .. }) => None,
                read => Some(read.ok()?),
            };
            let status = handle.status().await?;
            check_diverged_member(&handle, &status).await;
            Some(Observation { status, state })
        });
        if let Ok(Some(Some(observation))) = timeout(RESPONSE, observing).await {
            observations.insert(process.id(), observation);
        }
    }
    observations
}

pub fn withholds_snapshot(status: &Status, receiver: u64) -> bool {
    status.node.peers.iter().any(|peer| peer.id == receiver && peer.state == PeerState::Snapshot)
        && status.trouble_reasons.contains(&TroubleReason::SnapshotWithheld { member: receiver })
}

/// Whether a diverged leader says that all other running voters need its snapshot, which it must
/// not send. The group then has to wait for a voter that is down.
fn is_last_source_of_snapshots(status: &Status, running_voters: &[u64]) -> bool {
    let is_any_down = Configuration::of(status).voters.iter().any(|id| !running_voters.contains(id));
    let mut others = running_voters.iter().copied().filter(|id| *id != status.id).peekable();
    is_any_down && others.peek().is_some() && others.all(|id| withholds_snapshot(status, id))
}

pub async fn assess(
    world: &'static World,
    group: &'static Incarnation,
    healthy: &BTreeSet<u64>,
) -> Assessment {
    let commands = group.history().len();
    let last_index = group.history().last_index();
    let seen = observe(world, group, healthy).await;
    let newest = group.membership().newest().clone();
    let members: Vec<u64> =
        newest.members().filter(|id| healthy.contains(id) && group.is_placed_on(*id)).collect();
    let unsettled = |property, what: String| {
        let statuses = seen.values().map(|it| format!("\n{}\n  {}", it.status, it.status.node));
        let detail = format!("{group}, of {newest:?}: {what}{}", statuses.collect::<String>());
        Assessment::Unsettled(Violation { property, detail })
    };

    if awaits_init(group) || is_unfinished(world, group, healthy) {
        if healthy.len() < world.servers.len() {
            return Assessment::NoQuorum;
        }
        return unsettled(Property::ElectsLeader, "`init` fails".to_owned());
    }

    if is_only_in_backups(world, group, healthy) {
        return Assessment::NoQuorum;
    }

    // Until a member learns of a change, it elects by the configuration before it.
    let believed = members.iter().filter_map(|id| seen.get(id)).map(|it| Configuration::of(&it.status));
    let mut configurations = believed.filter(|it| !it.voters.is_empty()).chain([newest.clone()]);
    let can_vote = |id: u64| healthy.contains(&id) && world.is_intact(group, id);
    if !configurations.all(|configuration| configuration.has_majority(can_vote)) {
        return Assessment::NoQuorum;
    }
    let running_voters: Vec<u64> = newest.voters.iter().copied().filter(|id| seen.contains_key(id)).collect();
    if seen.values().any(|it| is_last_source_of_snapshots(&it.status, &running_voters)) {
        return Assessment::NoQuorum;
    }
    let leaders: BTreeSet<u64> = members.iter().filter_map(|id| seen.get(id)?.status.leader).collect();
    if leaders.len() != 1 {
        return unsettled(Property::ElectsLeader, format!("the members follow {leaders:?}"));
    }
    let has_caught_up = |id: &u64| {
        let is_current = |it: &Observation| {
            Membership::shows_health(&it.status)
                && it.state.is_none_or(|state| state.commands >= commands)
                // The state of a stream may be ahead of its log.
                && it.status.node.applied >= last_index
                && it.status.node.corrupt.is_empty()
        };
        let Some(current) = seen.get(id).filter(|it| is_current(it)) else { return false };
        if let Some(state) = current.state {
            group.history().rejoin(*id, state);
        }
        !group.history().is_stranded(*id)
    };
    if let Some(id) = members.iter().find(|id| !has_caught_up(id)) {
        let error = world.server(*id).process().and_then(|process| process.replicas.ending(group.group));
        let has_bit_rot = world.server(*id).volume().has_bit_rot;
        let property = if has_bit_rot { Property::CorruptionHeals } else { Property::CatchesUp };
        return unsettled(property, format!("member {id} has not caught up; its last error: {error:?}"));
    }
    let is_unaware = |it: &&Observation| {
        let knows_a_member = it.status.members.iter().any(|member| members.contains(&member.id));
        let is_outsider = !newest.has(it.status.id) && !group.history().is_stranded(it.status.id);
        is_outsider && it.status.node.membership != Role::None && knows_a_member
    };
    if let Some(removed) = seen.values().find(is_unaware) {
        return unsettled(
            Property::Removal,
            format!("member {} has not learned of its removal", removed.status.id),
        );
    }
    let voters = members.iter().copied().filter(|id| newest.voters.contains(id)).collect();
    Assessment::Settled { members, voters }
}
