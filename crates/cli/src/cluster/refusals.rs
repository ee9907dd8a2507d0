//! Predicts from the state of a cluster that a change cannot succeed. A dry run and the real
//! command both use this, so that they agree, and the real one does not wait for its timeout.

use indicatif::HumanBytes;
use seawall_replica::admin::cluster::{Cluster, Group, printable};

/// A larger group would refuse commands on hosts that are nearly full.
const SMALL_GROUP_BYTES: u64 = 1 << 20;

/// Why a host's replica cannot take part in its group. A replica that merely lags can.
fn why_unusable(cluster: &Cluster, group: &Group, host: u64) -> Option<String> {
    let why = match group.replicas.get(&host) {
        Some(replica) if replica.has_failed => replica.error.as_deref()?,
        None if cluster.hosts.contains_key(&host) => "is missing",
        None if cluster.why_down(host).is_some() => "is down",
        _ => return None,
    };
    Some(printable(&format!("the replica on host {host} {why}")))
}

pub(super) fn of_any_change(cluster: &Cluster, group: &Group) -> Option<String> {
    if cluster.agent(group, None).is_none() {
        return Some("no host that answered runs the group".to_owned());
    }
    if group
        .of_other_group()
        .iter()
        .any(|host| group.replicas.get(host).is_some_and(|it| it.leader.is_some()))
    {
        return Some("two groups with this id have leaders: see `seawall cluster status`".to_owned());
    }
    let voters = &group.view.voters;
    let unusable: Vec<_> = voters.iter().filter_map(|id| why_unusable(cluster, group, *id)).collect();
    let lacks_majority = group.leader.is_none() && 2 * unusable.len() >= voters.len();
    lacks_majority.then(|| format!("the group has no majority: {}", unusable.join(", ")))
}

/// The bytes that a host must still receive to become a full member.
pub(super) fn bytes_to_copy(group: &Group, to: u64) -> u64 {
    let present = group.replicas.get(&to).map_or(0, |replica| replica.bytes);
    if group.view.voters.contains(&to) { 0 } else { group.bytes().saturating_sub(present) }
}

/// Why a host has no space for a replica of the group, besides the `planned` bytes of others.
pub(super) fn of_copy(cluster: &Cluster, group: &Group, to: u64, planned: u64) -> Option<String> {
    let host = &cluster.hosts.get(&to)?.overview;
    let free = host.free_bytes?;
    let bytes = bytes_to_copy(group, to);
    let needs = format!("with {} free, and the group has {}", HumanBytes(free), HumanBytes(group.bytes()));
    if !group.has(to) && cluster.is_short_of_space(to) && bytes > free.min(SMALL_GROUP_BYTES) {
        // With less, the copy would make the host nearly full again.
        let amount = match host.missing_bytes {
            Some(missing) => {
                format!(", about {}", HumanBytes(missing.saturating_add(bytes).saturating_add(planned)))
            }
            None => String::new(),
        };
        return Some(format!("the disk of host {to} is nearly full, {needs}: add space there{amount}"));
    }
    if bytes <= free.saturating_sub(planned) {
        return None;
    }
    let others = match planned {
        0 => String::new(),
        planned => format!(", besides the {} that this command moves there first", HumanBytes(planned)),
    };
    let missing = HumanBytes(bytes.saturating_add(planned) - free);
    Some(format!("the disk of host {to} is too small, {needs}{others}: add space there, at least {missing}"))
}

pub(super) fn of_replacement(cluster: &Cluster, group: &Group, old: u64, new: u64) -> Option<String> {
    let voters = &group.view.voters;
    // With an even number of voters, removing one costs no fault tolerance.
    if voters.contains(&old) && voters.contains(&new) && !voters.len().is_multiple_of(2) {
        return Some(format!(
            "hosts {old} and {new} both vote already, so the group would tolerate one failure less: move the \
             replica of host {old} to another host"
        ));
    }
    let is_promoted = voters.contains(&old) && !voters.contains(&new);
    if is_promoted && group.replicas.get(&new).is_some_and(|replica| replica.has_failed) {
        return Some(format!(
            "host {new} still has a failed replica of the group: wait until it is deleted, or restart that host"
        ));
    }
    of_any_change(cluster, group)
}

pub(super) fn of_transfer(cluster: &Cluster, group: &Group, to: u64) -> Option<String> {
    of_any_change(cluster, group).or_else(|| of_successor(cluster, group, to))
}

fn of_successor(cluster: &Cluster, group: &Group, host: u64) -> Option<String> {
    if !group.view.voters.contains(&host) {
        return Some(format!("host {host} is none of the voters {:?}", group.view.voters));
    }
    if cluster.is_drained(host) {
        return Some(format!("host {host} is drained: resume it first"));
    }
    let defect = group.replicas.get(&host).and_then(|replica| replica.defect.as_ref());
    let defect = defect.map(|defect| printable(&format!("the replica on host {host} {defect}")));
    defect.or_else(|| why_unusable(cluster, group, host))
}

/// The groups that a host leads, and whose other voters all cannot take over now.
pub(super) fn without_successor(cluster: &Cluster, host: u64) -> Vec<u64> {
    let is_stuck = |group: &Group| {
        let mut others = group.view.voters.iter().filter(|id| **id != host);
        group.view.voters.len() > 1 && others.all(|id| of_successor(cluster, group, *id).is_some())
    };
    cluster.led_by(host).filter(|id| cluster.groups.get(id).is_some_and(is_stuck)).collect()
}
