//! Judges the state of a cluster. [`Summary`] is the JSON of `seawall cluster status`.
//!
//! *Healthy* means that any one host may be stopped, and every group with a voter to spare goes on
//! promptly (W29 in `docs/reference/guarantees.md`).

#![allow(missing_docs, clippy::must_use_candidate)] // Not a stable API.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::cluster::{Cluster, Group, have_other_ids, printable};
use super::overview::ReplicaOverview;
use crate::util::fork::fork_of;

const LISTED_GROUPS: usize = 5;

const NO_STATE: &str = "no member that is up has an intact snapshot or a recent database: start any member that is \
                        down, or restore one member's snapshot or database from a backup";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    Healthy,
    Degraded,
    Unavailable,
}

#[derive(Debug, Serialize)]
pub struct Summary {
    pub verdict: Verdict,
    pub hosts: Vec<HostRow>,
    pub groups: usize,
    pub without_leader: Vec<u64>,
    pub lacking_replica: Vec<u64>,
    pub worst_lag: Option<Lag>,
    pub largest_groups: Vec<GroupSize>,
    /// The present reasons for the verdict.
    pub problems: Vec<Finding>,
    /// Recent events and warnings, which do not affect the verdict.
    pub troubles: Vec<Finding>,
}

#[derive(Debug, Serialize)]
pub struct HostRow {
    pub id: u64,
    pub address: Option<String>,
    pub state: &'static str,
    pub replicas: usize,
    pub leads: usize,
    pub free_bytes: Option<u64>,
}

#[derive(Clone, Copy, Debug, Serialize)]
pub struct GroupSize {
    pub group: u64,
    pub bytes: u64,
}

#[derive(Clone, Copy, Debug, Serialize)]
pub struct Lag {
    pub group: u64,
    pub host: u64,
    pub entries: u64,
}

/// One text, with all the groups to which it applies.
#[derive(Debug, Serialize)]
pub struct Finding {
    pub text: String,
    pub groups: Vec<u64>,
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

/// The entries that a member has not applied, as far as they are known.
fn lag(group: &Group, host: u64) -> u64 {
    let unreplicated = group.view.lags.iter().find(|lag| lag.member == host).map_or(0, |lag| lag.entries);
    unreplicated.saturating_add(group.replicas.get(&host).map_or(0, |replica| replica.unapplied))
}

/// Why a member is of no full use to its group.
pub fn why_lacking(cluster: &Cluster, group: &Group, host: u64) -> Option<String> {
    let replica = group.replicas.get(&host);
    let is_of_other_group = replica.is_some_and(|replica| have_other_ids(replica, &group.view));
    let why = match replica.and_then(|replica| replica.error.as_ref().or(replica.defect.as_ref())) {
        Some(why) => why,
        None if is_of_other_group => "belongs to another group with this id",
        None if replica.is_none() && cluster.hosts.contains_key(&host) => "is missing",
        None if cluster.why_down(host).is_some() => "is down",
        None if group.view.silent.contains(&host) => "does not answer its leader",
        None if group.view.behind.contains(&host) => "has not caught up with its leader",
        None if replica.is_some_and(|replica| replica.behind.contains(&host)) => "is slow to apply",
        // Without the leader, the other voters must be able to elect one, and to replicate.
        None if group.view.voters.contains(&host) => {
            let complainant = |has_fault| cluster.complainant(host, &group.view.voters, has_fault);
            &match complainant(|peer| peer.is_silent) {
                Some(other) => format!("is not heard by host {other}"),
                None => {
                    format!("has a congested connection from host {}", complainant(|peer| peer.is_congested)?)
                }
            }
        }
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
        free_bytes: cluster.hosts.get(&id).and_then(|host| host.overview.free_bytes),
    };
    cluster.replica_counts().into_iter().map(row).collect()
}

fn remedy_for_space(cluster: &Cluster, host: u64) -> String {
    let learned = cluster.groups.iter().filter(|(_, group)| group.view.learners.contains(&host));
    if let Some((mebibytes @ 1.., id)) = learned.map(|(id, group)| (group.bytes() >> 20, id)).max() {
        return format!(
            "It is only a learner of group {id} ({mebibytes} MiB). Add space, or drop that replica with \
             `seawall cluster remove {id} {host}`"
        );
    }
    let with_size = |(id, group): (&u64, &Group)| {
        Some((group.replicas.get(&host)?.bytes >> 20, *id, group.is_partition()))
    };
    let Some((mebibytes @ 1.., id, is_partition)) = cluster.groups.iter().filter_map(with_size).max() else {
        return "Its groups are small: add space, or remove other files".to_owned();
    };
    let deletion = match is_partition {
        true => "delete a partition with `seawall cluster delete`, or have your program trim it",
        false => "have your program delete or trim data",
    };
    format!("Its largest group is {id} ({mebibytes} MiB). Add space, or {deletion}")
}

/// A host that can take the place of one that is down: it waits to be added to a group of that
/// host, or else has no replica yet.
fn successor_of(cluster: &Cluster, dead: u64) -> Option<u64> {
    let shared = cluster.groups.values().filter(|group| group.has(dead) && !group.is_partition());
    let waiting = shared.flat_map(Group::waiting);
    let empty = cluster.replica_counts().into_iter().filter(|(_, count)| *count == 0).map(|(host, _)| host);
    waiting.chain(empty).next()
}

fn advice_on_waiting(cluster: &Cluster, group: u64, host: u64) -> String {
    let is_replaceable =
        |other: &u64| cluster.why_down(*other).is_some() && successor_of(cluster, *other) == Some(host);
    match cluster.replica_counts().into_keys().find(is_replaceable) {
        Some(dead) => format!(
            "host {host} waits to be added, and host {dead} is down: start host {dead}, or run `seawall cluster \
             replace {dead} {host}`"
        ),
        None => format!(
            "host {host} waits to be added: run `seawall cluster add {group} {host}`, or stop the host if you \
             have retired it"
        ),
    }
}

fn why_host_is_down(cluster: &Cluster, id: u64) -> Option<String> {
    let why = cluster.why_down(id)?;
    let remedy = match successor_of(cluster, id) {
        Some(new) => format!(". If it is gone for good, run `seawall cluster replace {id} {new}`"),
        None => String::new(),
    };
    Some(format!("host {id} is down: {why}{remedy}"))
}

fn find_in_hosts(cluster: &Cluster, problems: &mut Findings, troubles: &mut Findings) {
    for silent in &cluster.silent {
        problems.add(&format!("the endpoint {} does not answer: {}", silent.endpoint, silent.error), None);
    }
    for id in cluster.replica_counts().into_keys() {
        let Some(host) = cluster.hosts.get(&id).map(|host| &host.overview) else {
            match why_host_is_down(cluster, id) {
                Some(why) => problems.add(&why, None),
                None => troubles
                    .add(&format!("host {id} was not asked: groups that only it has are not shown"), None),
            }
            continue;
        };
        if host.is_disk_full {
            // The failed write may need more than `missing_bytes`, and its error says how much.
            let needs = match &host.log_problem {
                Some(problem) => format!(". Its log reports: {problem}"),
                None => String::new(),
            };
            let remedy = remedy_for_space(cluster, id);
            problems.add(&format!("host {id}: the disk is full. {remedy}{needs}"), None);
        } else if let Some(problem) = &host.log_problem {
            problems.add(&format!("host {id}: {problem}"), None);
        } else if host.is_short_of_space {
            let needs = match host.missing_bytes {
                Some(bytes) => format!(". The host needs {bytes} more bytes of free space"),
                None => String::new(),
            };
            let remedy = remedy_for_space(cluster, id);
            problems.add(&format!("host {id}: the disk is nearly full. {remedy}{needs}"), None);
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

/// Lists the hosts of each group that has this id. `others` are outside the group of the view.
fn several_groups(group: &Group, others: &[u64]) -> String {
    let mut of_view = Vec::new();
    let mut by_history = BTreeMap::<_, Vec<u64>>::new();
    for (&host, replica) in group.replicas.iter().filter(|(_, replica)| !replica.voters.is_empty()) {
        if others.contains(&host) {
            by_history.entry((&replica.cluster_id, fork_of(replica.term))).or_default().push(host);
        } else {
            of_view.push(host);
        }
    }
    let mut of_others: Vec<_> = by_history.into_values().collect();
    of_others.sort();
    let count = match of_others.len() {
        1 => "two".to_owned(),
        several => (several + 1).to_string(),
    };
    let of_others: Vec<_> = of_others.iter().map(|hosts| format!("one on hosts {hosts:?}")).collect();
    format!(
        "{count} groups have this id, one on hosts {of_view:?} and {}. Each may have commands that another \
         lacks, so back up all of them before you change any. Send clients to only one, and see \
         docs/recover/diverged-member.md",
        of_others.join(" and ")
    )
}

/// What to do with the replica of a host that is no member. `group` is `None` if the hosts that
/// have answered have only removed replicas of it.
fn advice_on_stray(group: Option<&Group>, host: u64, replica: &ReplicaOverview) -> String {
    match group.filter(|group| group.leader.is_some() && group.of_other_group().is_empty()) {
        // Without one working group, that replica may be the only copy of some commands.
        None => format!(
            "host {host} has a replica, but seems to be no member. It may be the only copy, so keep it until \
             the group is healthy, unless you no longer need the group"
        ),
        Some(group) if replica.last_term > 0 && fork_of(replica.last_term) < fork_of(group.view.term) => {
            format!(
                "host {host} is no member, and has a replica from before the group was recovered or restored. It \
             may be the only copy of acknowledged commands that the group has lost, so keep it until you have \
             a backup of that host: see docs/recover/lost-quorum.md"
            )
        }
        Some(_) => format!(
            "host {host} still has a replica, but is no member. `Partitions` deletes it once a member proves that \
             the group has its entries. If the replica stays, keep a backup of that host, and call \
             `Host::delete_group` there"
        ),
    }
}

/// Finds the replicas of hosts that are no members of their groups.
fn find_strays(cluster: &Cluster, only: Option<u64>, problems: &mut Findings) {
    let is_shown = |id: u64| only.is_none_or(|only| only == id);
    for (&id, group) in
        cluster.groups.iter().filter(|(id, group)| is_shown(**id) && !group.view.voters.is_empty())
    {
        let of_other_group = group.of_other_group();
        if !of_other_group.is_empty() {
            problems.add(&several_groups(group, &of_other_group), Some(id));
        }
        let is_stray = |host: u64| !group.has(host) && !of_other_group.contains(&host);
        for (&host, replica) in group.replicas.iter().filter(|(host, _)| is_stray(**host)) {
            let text = match !group.is_partition() && group.waiting().any(|waiting| waiting == host) {
                true => advice_on_waiting(cluster, id, host),
                false => advice_on_stray(Some(group), host, replica),
            };
            problems.add(&text, Some(id));
        }
    }
    for (&id, replicas) in cluster.removed.iter().filter(|(id, _)| is_shown(**id)) {
        for (&host, replica) in replicas {
            problems.add(&advice_on_stray(cluster.groups.get(&id), host, replica), Some(id));
        }
    }
}

fn why_no_leader(cluster: &Cluster, group: &Group) -> String {
    let why = group.view.why_no_leader.as_deref().unwrap_or("no replica says that it leads");
    let is_missing = |host: &&u64| cluster.hosts.contains_key(host) && !group.replicas.contains_key(host);
    let missing = group.view.voters.iter().filter(is_missing).count();
    // A recovery would bring a deleted group back.
    if group.is_partition() && 2 * missing > group.view.voters.len() {
        return format!(
            "most voters have no replica. If the partition was deleted, repeat `seawall cluster delete`. \
             Otherwise: {why}"
        );
    }
    why.to_owned()
}

fn why_too_few_voters(group: &Group) -> Option<String> {
    let voters = group.view.voters.len();
    let intended = group.intended_voters().filter(|intended| (1..*intended).contains(&voters))?;
    Some(format!("only {voters} of {intended} intended voters: run `seawall cluster replicate`"))
}

/// Whether each member that is up waits for a snapshot, so that none can send one. Such members
/// may still elect a leader, but they apply nothing.
fn lacks_state(cluster: &Cluster, group: &Group) -> bool {
    let cannot_apply = |host: u64| match group.replicas.get(&host) {
        Some(replica) => replica.awaits_snapshot || replica.error.is_some(),
        None => cluster.hosts.contains_key(&host) || cluster.why_down(host).is_some(),
    };
    group.replicas.values().any(|replica| replica.awaits_snapshot) && group.members().all(cannot_apply)
}

fn largest<'a>(groups: impl Iterator<Item = (&'a u64, &'a Group)>) -> Vec<GroupSize> {
    let sizes = groups.map(|(id, group)| GroupSize { group: *id, bytes: group.bytes() });
    let mut sizes: Vec<_> = sizes.filter(|size| size.bytes > 0).collect();
    sizes.sort_by_key(|size| std::cmp::Reverse(size.bytes));
    sizes.truncate(LISTED_GROUPS);
    sizes
}

/// Summarizes all groups and hosts, or only one group.
pub fn summarize(cluster: &Cluster, only: Option<u64>) -> Summary {
    let mut problems = Findings::default();
    let mut troubles = Findings::default();
    if only.is_none() {
        find_in_hosts(cluster, &mut problems, &mut troubles);
    }
    find_strays(cluster, only, &mut problems);
    let groups = || cluster.groups.iter().filter(|(id, _)| only.is_none_or(|only| only == **id));
    let mut without_leader = Vec::new();
    let mut has_group_without_state = false;
    let mut lacking_replica = BTreeSet::new();
    for (&id, group) in groups() {
        if group.leader.is_none() {
            without_leader.push(id);
            problems.add(&format!("no leader: {}", why_no_leader(cluster, group)), Some(id));
        } else if lacks_state(cluster, group) {
            has_group_without_state = true;
            problems.add(NO_STATE, Some(id));
        }
        // If no replica runs, the members are not known.
        let is_stranger = |replica: &ReplicaOverview| group.view.voters.is_empty() && !replica.awaits_init;
        let strangers =
            group.replicas.iter().filter(|(_, replica)| is_stranger(replica)).map(|(host, _)| *host);
        let lacking = group.members().chain(strangers).filter_map(|host| why_lacking(cluster, group, host));
        for why in lacking.chain(why_too_few_voters(group)) {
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
        verdict: match (without_leader.is_empty() && !has_group_without_state, problems.is_empty()) {
            (false, _) => Verdict::Unavailable,
            (true, false) => Verdict::Degraded,
            (true, true) => Verdict::Healthy,
        },
        hosts: host_rows(cluster),
        groups: groups().count(),
        without_leader,
        lacking_replica: lacking_replica.into_iter().collect(),
        worst_lag: lags.filter(|lag| lag.entries > 0).max_by_key(|lag| lag.entries),
        largest_groups: largest(groups()),
        problems,
        troubles: troubles.into_list(),
    }
}
