//! Finds the members that could not take over at once, by watching them for a moment.
//!
//! A lag in entries says nothing about time: ten entries may be a minute of a slow link. So a
//! member counts as current if, within the probe, it stores and applies what was committed when the
//! probe began. A host counts as reachable if one of its heartbeats arrives within it, and
//! as congested unless a frame passes its connection for entries within it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::api::census;
use crate::api::running_host::RunningHost;
use crate::api::status::Status;
use crate::error::Error;
use crate::network::congested_hosts;

/// One election timeout, but long enough to outlast a hiccup of the scheduler.
const PROBE_TICKS: u64 = 10;
const MIN_PROBE_TIME: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Laggards {
    /// By group, the members that have not caught up.
    members: BTreeMap<u64, Lagging>,
    /// By host that has not been heard from, the number of its heartbeats so far.
    hosts: BTreeMap<u64, u64>,
    congested: Vec<u64>,
}

struct Lagging {
    /// The commit index when the probe began.
    commit: u64,
    members: BTreeSet<u64>,
}

/// The members that, as far as this replica knows, have not got as far as `commit`.
fn members_below(status: &Status, commit: u64) -> BTreeSet<u64> {
    let followers = status.node.peers.iter().filter(|peer| peer.id != status.id && peer.matched < commit);
    let own = (status.node.applied < commit).then_some(status.id);
    followers.map(|peer| peer.id).chain(own).collect()
}

fn heartbeats(host: &RunningHost) -> BTreeMap<u64, u64> {
    host.network()
        .received_heartbeats()
        .into_iter()
        .map(|(id, received)| (id, received.host_heartbeats))
        .collect()
}

impl Laggards {
    /// Returns as soon as everyone has caught up, or is known to be unreachable.
    pub(super) async fn probe(
        host: &RunningHost,
        statuses: &BTreeMap<u64, Result<Status, Error>>,
        timeout: Duration,
    ) -> Laggards {
        let settings = &host.context().settings;
        let deadline = Instant::now() + settings.ticks(PROBE_TICKS).max(MIN_PROBE_TIME).min(timeout);
        let mut laggards = Laggards::at_start(host, statuses);
        let voters = laggards.hosts.keys().copied().collect();
        let watching = async {
            while laggards.may_catch_up(host) && Instant::now() < deadline {
                sleep(settings.tick / 2).await;
                laggards.update(host, timeout).await;
            }
        };
        let ((), congested) = tokio::join!(watching, congested_hosts(host.network(), voters, deadline));
        Laggards { congested, ..laggards }
    }

    fn at_start(host: &RunningHost, statuses: &BTreeMap<u64, Result<Status, Error>>) -> Laggards {
        let mut laggards = Laggards::default();
        let counts = heartbeats(host);
        for status in statuses.values().flatten() {
            let commit = status.node.commit;
            let members = members_below(status, commit);
            if !members.is_empty() {
                laggards.members.insert(status.group, Lagging { commit, members });
            }
            let voters = status.members.iter().filter(|member| member.votes);
            laggards.hosts.extend(voters.filter_map(|voter| Some((voter.id, *counts.get(&voter.id)?))));
        }
        laggards
    }

    fn may_catch_up(&self, host: &RunningHost) -> bool {
        let members = self.members.values().flat_map(|lagging| &lagging.members);
        members.chain(self.hosts.keys()).any(|id| host.network().error(*id).is_none())
    }

    async fn update(&mut self, host: &RunningHost, timeout: Duration) {
        let counts = heartbeats(host);
        self.hosts.retain(|id, before| counts.get(id) == Some(before));
        let handles = self.members.keys().map(|group| (*group, host.running(*group))).collect();
        let statuses = census::statuses(handles, timeout).await;
        self.members.retain(|group, lagging| {
            if let Some(Ok(status)) = statuses.get(group) {
                let below = members_below(status, lagging.commit);
                // A member that has stopped leading learns nothing more about the others.
                let is_known = |id: &u64| *id == status.id || status.leader == Some(status.id);
                lagging.members.retain(|id| below.contains(id) || !is_known(id));
            }
            !lagging.members.is_empty()
        });
    }

    pub(super) fn behind(&self, group: u64) -> Vec<u64> {
        self.members.get(&group).into_iter().flat_map(|lagging| &lagging.members).copied().collect()
    }

    pub(super) fn is_congested(&self, host: u64) -> bool {
        self.congested.contains(&host)
    }

    pub(super) fn is_silent(&self, host: u64) -> bool {
        self.hosts.contains_key(&host)
    }
}
