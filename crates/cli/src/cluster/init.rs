//! `seawall cluster init`.

use std::collections::BTreeSet;
use std::time::Duration;

use seawall_replica::admin::cluster::{AnsweringHost, Cluster, Group, list_groups, printable};
use seawall_replica::admin::{AdminCall, AdminClient, AdminError};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::ChangeOptions;
use super::status::POLL_INTERVAL;
use crate::exit_status::Health;
use crate::failure::Failure;
use crate::output::{self, Format, say};

#[derive(Default)]
struct Outcome {
    /// In a dry run, those that would be founded.
    founded: Vec<u64>,
    existing: Vec<u64>,
}

pub(super) async fn run(
    clients: &[AdminClient],
    groups: &[u64],
    voters: &[u64],
    options: &ChangeOptions,
    format: Format,
) -> Result<Health, Failure> {
    let cluster = &Cluster::ask(clients).await?;
    let voters = if voters.is_empty() { listed_hosts(cluster) } else { voters.iter().copied().collect() };
    let voters = Vec::from_iter(voters);
    let groups: BTreeSet<u64> = match groups {
        [] => cluster.groups.keys().copied().collect(),
        named => named.iter().copied().collect(),
    };
    if groups.is_empty() {
        return Err(Failure::Undone(
            "no host has started a group. To found a partition, name its id".to_owned(),
        ));
    }
    let mut outcome = Outcome::default();
    let mut failure = None;
    for group in groups {
        match found(cluster, group, &voters, options).await {
            Ok(true) => outcome.founded.push(group),
            Ok(false) => outcome.existing.push(group),
            // The other groups would fail for the same reason, each after its timeout.
            Err(why) => {
                failure = Some(Failure::Undone(printable(&why)));
                break;
            }
        }
    }
    if failure.is_none() && !options.dry_run {
        let groups = [&outcome.founded[..], &outcome.existing].concat();
        match await_leaders(clients, &groups, options.timeout()).await {
            Ok(None) => {}
            Ok(Some(Unserved { groups, why })) => {
                // The error describes these groups. Scripts still find them in the JSON.
                if format != Format::Json {
                    outcome.existing.retain(|group| !groups.contains(group));
                }
                failure = Some(Failure::Undone(printable(&why)));
            }
            // The groups that were founded are printed all the same.
            Err(unreachable) => failure = Some(unreachable),
        }
    }
    print(&outcome, &voters, options.dry_run, format);
    match failure {
        Some(failure) => Err(failure),
        None => Ok(Health::Good),
    }
}

/// Groups that are founded, and have no leader.
struct Unserved {
    groups: Vec<u64>,
    why: String,
}

fn why_deleted(group: u64) -> String {
    format!("group {group} was founded and then deleted, and a partition's id cannot be used again")
}

fn have_all_answered(cluster: &Cluster) -> bool {
    listed_hosts(cluster).iter().all(|host| cluster.hosts.contains_key(host))
}

/// Waits until each group serves. That a host knows a group does not show that it ever will.
async fn await_leaders(
    clients: &[AdminClient],
    groups: &[u64],
    timeout: Duration,
) -> Result<Option<Unserved>, Failure> {
    let deadline = Instant::now() + timeout;
    let mut awaited = groups.to_vec();
    loop {
        let cluster = Cluster::ask(clients).await?;
        let have_all_answered = have_all_answered(&cluster);
        awaited.retain(|id| match cluster.groups.get(id) {
            Some(group) if group.waiting().count() < group.replicas.len() => group.leader.is_none(),
            // It may run on hosts whose endpoints were not given. A replica that waits to be added
            // cannot tell.
            _ => have_all_answered,
        });
        let Some(first) = awaited.first() else { return Ok(None) };
        let Some(group) = cluster.groups.get(first) else {
            return Ok(Some(Unserved { why: why_deleted(*first), groups: awaited }));
        };
        if Instant::now() >= deadline {
            let why = group.view.why_no_leader.as_deref().unwrap_or("see `seawall cluster status`");
            let why = format!("{}: founded, but without a leader: {why}", list_groups(&awaited));
            return Ok(Some(Unserved { groups: awaited, why }));
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn listed_hosts(cluster: &Cluster) -> BTreeSet<u64> {
    let peers = cluster.hosts.values().flat_map(|host| &host.overview.peers);
    let peers = peers.filter(|peer| !peer.is_former).map(|peer| peer.id);
    cluster.hosts.keys().copied().chain(peers).collect()
}

fn is_known(cluster: &Cluster, group: u64) -> bool {
    let mut replicas = cluster.groups.get(&group).into_iter().flat_map(|group| group.replicas.values());
    cluster.removed.contains_key(&group)
        || replicas.any(|it| !it.voters.is_empty() || it.cluster_id.is_some())
}

/// Whether a host has deleted this partition.
async fn is_deleted(cluster: &Cluster, group: u64, timeout: Duration) -> Result<bool, String> {
    for (id, host) in &cluster.hosts {
        let answer = host.client.call(AdminCall::IsDeleted { group }, timeout).await;
        if answer.map_err(|e| format!("group {group}: host {id}: {e}"))? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns whether this command founds the group.
async fn found(
    cluster: &Cluster,
    group: u64,
    voters: &[u64],
    options: &ChangeOptions,
) -> Result<bool, String> {
    if is_known(cluster, group) {
        return Ok(false);
    }
    let agent =
        check(cluster, group, voters).map_err(|why| format!("group {group} is not founded: {why}"))?;
    if options.dry_run {
        if !is_deleted(cluster, group, options.timeout()).await? {
            return Ok(true);
        }
        // As in a real run, the partition may live on with hosts that were not asked.
        return if have_all_answered(cluster) { Err(why_deleted(group)) } else { Ok(false) };
    }
    let call = AdminCall::Init { group, voters: voters.to_vec() };
    agent.client.call(call, options.timeout()).await.map_err(|e| match e {
        AdminError::Refused(why) => why,
        e => format!("group {group}: {}: {e}. Run the command again", agent.client.endpoint()),
    })
}

/// Predicts the hosts' refusals, so that a dry run shows them. Returns the host to call.
fn check<'a>(cluster: &'a Cluster, group: u64, voters: &[u64]) -> Result<&'a AnsweringHost, String> {
    if let Some(silent) = cluster.silent.first() {
        return Err(format!(
            "the endpoint {} does not answer ({}), and its host may have the group",
            silent.endpoint, silent.error
        ));
    }
    if let Some(unknown) = voters.iter().find(|voter| cluster.address(**voter).is_none()) {
        return Err(format!("no host has an address for host {unknown}"));
    }
    let replicas = cluster.groups.get(&group).map(|group| &group.replicas);
    let may_be_partition = cluster.groups.get(&group).is_none_or(Group::is_partition);
    let mut needed = listed_hosts(cluster).into_iter().chain(voters.iter().copied());
    if let Some((host, why)) = needed.find_map(|host| Some((host, cluster.why_down(host)?))) {
        return Err(format!(
            "host {host} is down ({why}), and may have the group. Start it. If it is gone for good, run \
             `seawall cluster retire {host}`, and remove it from the address lists"
        ));
    }
    for (id, host) in &cluster.hosts {
        let replica = replicas.and_then(|replicas| replicas.get(id));
        if let Some(why) = replica.and_then(|replica| replica.error.as_ref()) {
            return Err(format!("the replica on host {id} {why}"));
        }
        if voters.contains(id) && replica.is_none() && !(may_be_partition && host.overview.has_partitions) {
            return Err(format!("host {id} has not started the group"));
        }
    }
    let first_voter = voters.iter().find_map(|voter| cluster.hosts.get(voter));
    first_voter.or(cluster.hosts.values().next()).ok_or_else(|| "no host has answered".to_owned())
}

fn print(Outcome { founded, existing }: &Outcome, voters: &[u64], is_dry_run: bool, format: Format) {
    if format == Format::Json {
        say!(
            "{:#}",
            json!({ "dry_run": is_dry_run, "voters": voters, "founded": founded, "existing": existing })
        );
    } else {
        if !existing.is_empty() {
            say!("{}: founded already, and left unchanged", list_groups(existing));
        }
        if !founded.is_empty() {
            let action = if is_dry_run { "dry run: would found" } else { "founded" };
            say!("{action} {} with the voters {voters:?}", list_groups(founded));
        }
    }
    output::flush();
}
