//! Judges the state of a cluster. [`Summary`] is the JSON of `seawall cluster status`.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::state::{Cluster, Group, printable};
use crate::exit_status::Health;

/// A member that lacks more entries than this could not take over at once.
const MAX_HEALTHY_LAG: u64 = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Verdict {
    Healthy,
    Degraded,
    Unavailable,
}

#[derive(Serialize)]
pub(super) struct Summary {
    pub(super) verdict: Verdict,
    pub(super) hosts: Vec<HostRow>,
    pub(super) groups: usize,
    pub(super) without_leader: Vec<u64>,
    pub(super) lacking_replica: Vec<u64>,
    pub(super) worst_lag: Option<Lag>,
    /// The present reasons for the verdict.
    pub(super) problems: Vec<Finding>,
    /// Recent events, which do not affect the verdict.
    pub(super) troubles: Vec<Finding>,
}

#[derive(Serialize)]
pub(super) struct HostRow {
    pub(super) id: u64,
    pub(super) address: Option<String>,
    pub(super) state: &'static str,
    pub(super) replicas: usize,
    pub(super) leads: usize,
}

#[derive(Clone, Copy, Serialize)]
pub(super) struct Lag {
    pub(super) group: u64,
    pub(super) host: u64,
    pub(super) entries: u64,
}

/// One text, with all the groups to which it applies.
#[derive(Serialize)]
pub(super) struct Finding {
    pub(super) text: String,
    pub(super) groups: Vec<u64>,
}

#[derive(Default)]
struct Findings(BTreeMap<String, Vec<u64>>);

impl Findings {
    fn add(&mut self, text: &str, group: Option<u64>) {
        self.0.entry(printable(text)).or_default().extend(group);
    }

    /// Those of hosts come first, because they are usually the cause of the others.
    fn into_list(self) -> Vec<Finding> {
        let mut all: Vec<_> = self.0.into_iter().map(|(text, groups)| Finding { text, groups }).collect();
        all.sort_by_key(|finding| (!finding.groups.is_empty(), std::cmp::Reverse(finding.groups.len())));
        all
    }
}

impl Verdict {
    pub(super) fn health(self) -> Health {
        match self {
            Verdict::Healthy => Health::Good,
            Verdict::Degraded => Health::Degraded,
            Verdict::Unavailable => Health::Unavailable,
        }
    }
}

/// The entries that a member has not applied, as far as they are known.
fn lag(group: &Group, host: u64) -> u64 {
    let unreplicated = group.view.lags.iter().find(|lag| lag.member == host).map_or(0, |lag| lag.entries);
    unreplicated.saturating_add(group.replicas.get(&host).map_or(0, |replica| replica.unapplied))
}

/// Why a member is of no full use to its group.
pub(super) fn why_lacking(cluster: &Cluster, group: &Group, host: u64) -> Option<String> {
    let replica = group.replicas.get(&host);
    let is_of_other_group = replica.is_some_and(|replica| {
        replica.cluster_id.as_ref().zip(group.view.cluster_id.as_ref()).is_some_and(|(its, ours)| its != ours)
    });
    let why = match replica.and_then(|replica| replica.error.as_ref().or(replica.defect.as_ref())) {
        Some(why) => why,
        None if is_of_other_group => "belongs to another group with this id",
        None if replica.is_none() && cluster.hosts.contains_key(&host) => "is missing",
        None if cluster.why_down(host).is_some() => "is down",
        None if group.view.silent.contains(&host) => "does not answer its leader",
        None if lag(group, host) > MAX_HEALTHY_LAG => "is far behind",
        None => return None,
    };
    Some(format!("the replica on host {host} {why}"))
}

fn host_rows(cluster: &Cluster) -> Vec<HostRow> {
    let row = |(id, replicas)| HostRow {
        id,
        address: cluster.address(id).map(printable),
        state: match cluster.hosts.get(&id) {
            Some(host) if host.overview.is_drained => "drained",
            Some(_) => "up",
            None if cluster.why_down(id).is_some() => "down",
            None => "unknown",
        },
        replicas,
        leads: cluster.led_by(id).count(),
    };
    cluster.replica_counts().into_iter().map(row).collect()
}

fn find_in_hosts(cluster: &Cluster, problems: &mut Findings, troubles: &mut Findings) {
    for silent in &cluster.silent {
        problems.add(&format!("the endpoint {} does not answer: {}", silent.endpoint, silent.error), None);
    }
    for id in cluster.replica_counts().into_keys() {
        let Some(host) = cluster.hosts.get(&id).map(|host| &host.overview) else {
            match cluster.why_down(id) {
                Some(why) => problems.add(&format!("host {id} is down: {why}"), None),
                None => troubles
                    .add(&format!("host {id} was not asked: groups that only it has are not shown"), None),
            }
            continue;
        };
        if let Some(problem) = &host.log_problem {
            problems.add(&format!("host {id}: {problem}"), None);
        }
        if host.is_certificate_expiring {
            problems.add(&format!("host {id}: its certificate is about to expire, or has expired"), None);
        }
        if let Some(problem) = cluster.restart_problem(id) {
            problems.add(&format!("host {id}: {problem}"), None);
        }
        host.troubles.iter().for_each(|trouble| troubles.add(&format!("host {id}: {trouble}"), None));
    }
}

/// Finds the replicas of hosts that are no members of their groups.
fn find_strays(cluster: &Cluster, only: Option<u64>, problems: &mut Findings) {
    let is_shown = |id: u64| only.is_none_or(|only| only == id);
    let mut add = |id: u64, host: u64| {
        let text = format!(
            "host {host} still has a replica, but is no member. `Partitions` deletes it once the host reaches a \
             member; otherwise call `Host::delete_group` there"
        );
        problems.add(&text, Some(id));
    };
    for (&id, group) in
        cluster.groups.iter().filter(|(id, group)| is_shown(**id) && !group.view.voters.is_empty())
    {
        group.replicas.keys().filter(|host| !group.has(**host)).for_each(|host| add(id, *host));
    }
    for (&id, hosts) in cluster.removed.iter().filter(|(id, _)| is_shown(**id)) {
        hosts.iter().for_each(|host| add(id, *host));
    }
}

/// Summarizes all groups and hosts, or only one group.
pub(super) fn summarize(cluster: &Cluster, only: Option<u64>) -> Summary {
    let mut problems = Findings::default();
    let mut troubles = Findings::default();
    if only.is_none() {
        find_in_hosts(cluster, &mut problems, &mut troubles);
    }
    find_strays(cluster, only, &mut problems);
    let groups = || cluster.groups.iter().filter(|(id, _)| only.is_none_or(|only| only == **id));
    let mut without_leader = Vec::new();
    let mut lacking_replica = BTreeSet::new();
    for (&id, group) in groups() {
        if group.leader.is_none() {
            without_leader.push(id);
            let why = group.view.why_no_leader.as_deref().unwrap_or("no replica says that it leads");
            problems.add(&format!("no leader: {why}"), Some(id));
        }
        // If no replica runs, the members are not known.
        let strangers = group.replicas.keys().copied().filter(|_| group.view.voters.is_empty());
        for why in group.members().chain(strangers).filter_map(|host| why_lacking(cluster, group, host)) {
            lacking_replica.insert(id);
            problems.add(&why, Some(id));
        }
        for (host, replica) in &group.replicas {
            // Without its age and group, a trouble of many groups is one line.
            if let Some((trouble, _)) = replica.trouble.as_ref().and_then(|trouble| trouble.rsplit_once(" ("))
            {
                let trouble = trouble.strip_prefix(&format!("group {id}: ")).unwrap_or(trouble);
                troubles.add(&format!("host {host}, earlier: {trouble}"), Some(id));
            }
        }
    }
    let lags = groups().flat_map(|(&id, group)| {
        group.members().map(move |host| Lag { group: id, host, entries: lag(group, host) })
    });
    let problems = problems.into_list();
    Summary {
        verdict: match (without_leader.is_empty(), problems.is_empty()) {
            (false, _) => Verdict::Unavailable,
            (true, false) => Verdict::Degraded,
            (true, true) => Verdict::Healthy,
        },
        hosts: host_rows(cluster),
        groups: groups().count(),
        without_leader,
        lacking_replica: lacking_replica.into_iter().collect(),
        worst_lag: lags.filter(|lag| lag.entries > 0).max_by_key(|lag| lag.entries),
        problems,
        troubles: troubles.into_list(),
    }
}
