//! A host's summary of itself and its replicas.

use std::collections::BTreeMap;
use std::time::Duration;

use seawall::Condition;
use seawall::raft::RaftLog;
use serde::{Deserialize, Serialize};

use super::probe::Laggards;
use crate::api::census;
use crate::api::running_host::RunningHost;
use crate::api::status::Status;
use crate::error::Error;

/// The replicas in one reply, which must fit into a frame.
const OVERVIEW_PAGE: usize = 1000;

/// The characters kept of an error, whose text may be the application's.
const MAX_ERROR_CHARS: usize = 1000;

/// A busy or stalled disk must not delay the rest of an overview for longer.
const DISK_TIME: Duration = Duration::from_secs(1);

/// One host, and some of its replicas.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct HostOverview {
    pub id: u64,
    /// The address at which members reach it.
    pub address: String,
    pub cluster_name: String,
    pub is_drained: bool,
    /// Why the log does not work as it should.
    pub log_problem: Option<String>,
    pub is_disk_full: bool,
    pub is_short_of_space: bool,
    pub free_bytes: Option<u64>,
    /// The additional free space with which it would no longer be nearly full.
    pub missing_bytes: Option<u64>,
    /// Whether the host runs `Partitions`.
    pub has_partitions: bool,
    pub is_certificate_expiring: bool,
    /// Why the certificate files would not serve after a restart.
    pub certificate_problem: Option<String>,
    pub troubles: Vec<String>,
    pub peers: Vec<PeerOverview>,
    pub replicas: Vec<ReplicaOverview>,
    /// The first group that did not fit into this reply.
    pub next_group: Option<u64>,
}

/// Another host, as this one sees it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct PeerOverview {
    pub id: u64,
    pub address: String,
    /// Why it cannot be reached.
    pub error: Option<String>,
    /// This host has a connection to it. An uncalled peer has neither this nor an error.
    pub is_connected: bool,
    /// It votes in a group of this host, and none of its heartbeats has arrived during the call.
    pub is_silent: bool,
    /// It votes in a group of this host, and an entry would not have reached it during the call.
    pub is_congested: bool,
    /// It is retired or was never listed, and shares no group with this host.
    pub is_former: bool,
}

/// One replica.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct ReplicaOverview {
    pub group: u64,
    /// Whether `Partitions` manages it.
    pub is_partition: bool,
    /// Its entries and its snapshot.
    pub bytes: u64,
    pub intended_voters: Option<usize>,
    /// Why the replica does not run. The fields below are then empty.
    pub error: Option<String>,
    pub has_failed: bool,
    /// Its member was removed, and it has not been deleted yet.
    pub is_removed: bool,
    /// The term of its last entry.
    pub last_term: u64,
    pub cluster_id: Option<String>,
    pub leader: Option<u64>,
    pub why_no_leader: Option<String>,
    pub term: u64,
    pub applied: u64,
    pub unapplied: u64,
    pub voters: Vec<u64>,
    pub learners: Vec<u64>,
    /// On the leader, the members that lack entries.
    pub lags: Vec<MemberLag>,
    /// On the leader, the members that do not respond.
    pub silent: Vec<u64>,
    /// The members that have not caught up during the call: followers on the leader, and this
    /// member if its state machine has not.
    pub behind: Vec<u64>,
    /// Why this replica is of no full use to its group.
    pub defect: Option<String>,
    /// It applies nothing until a peer has sent a snapshot.
    pub awaits_snapshot: bool,
    /// It is empty, and has never met its group.
    pub awaits_init: bool,
    /// The group's latest trouble on this host.
    pub trouble: Option<String>,
}

/// The entries that a member lacks.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct MemberLag {
    pub member: u64,
    pub entries: u64,
}

pub(super) async fn of_host(host: &RunningHost, first_group: u64, timeout: Duration) -> HostOverview {
    let network = host.network();
    let context = host.context();
    let mut replicas = host.replicas().split_off(&first_group);
    let next_group = replicas.keys().nth(OVERVIEW_PAGE).copied();
    if let Some(next) = next_group {
        replicas.split_off(&next);
    }
    let statuses = census::statuses(replicas, timeout).await;
    let (laggards, disk) = tokio::join!(
        Laggards::probe(host, &statuses, timeout),
        DiskUse::of(host, statuses.keys().copied().collect())
    );
    let replicas = statuses.into_iter().map(|(group, status)| ReplicaOverview {
        is_partition: context.invitations.covers(group),
        bytes: disk.group_bytes.get(&group).copied().unwrap_or(0),
        intended_voters: intended_voters(host, group),
        last_term: last_term(host, group).unwrap_or(0),
        behind: laggards.behind(group),
        ..status.map_or_else(|e| of_ended_replica(group, &e), of_replica)
    });
    let peer = |id| {
        Some(PeerOverview {
            is_former: network.is_former(id),
            id,
            address: network.address(id)?,
            error: network.error(id),
            is_connected: network.is_connected(id),
            is_silent: laggards.is_silent(id),
            is_congested: laggards.is_congested(id),
        })
    };
    #[cfg(feature = "tls")]
    let is_certificate_expiring =
        network.tls().and_then(|tls| tls.expiry()).is_some_and(|expiry| expiry.is_near);
    #[cfg(not(feature = "tls"))]
    let is_certificate_expiring = false;
    #[cfg(feature = "tls")]
    let certificate_problem = certificate_problem(host).await;
    #[cfg(not(feature = "tls"))]
    let certificate_problem = None;
    HostOverview {
        id: context.id,
        address: network.address(context.id).unwrap_or_default(),
        cluster_name: context.settings.cluster_name.clone(),
        is_drained: context.balancer.is_drained(),
        log_problem: log_problem(host),
        is_disk_full: host.log(0).is_ok_and(|log| context.is_disk_full(&log.wal().health())),
        is_short_of_space: context.is_nearly_full(),
        free_bytes: disk.free_bytes,
        missing_bytes: context.disk_space.missing_bytes(),
        has_partitions: context.invitations.has_subscriber(),
        is_certificate_expiring,
        certificate_problem,
        troubles: context.troubles.recent().into_iter().map(|trouble| trouble.line).collect(),
        peers: network.peer_ids().into_iter().filter_map(peer).collect(),
        replicas: replicas.collect(),
        next_group,
    }
}

#[derive(Default)]
struct DiskUse {
    free_bytes: Option<u64>,
    group_bytes: BTreeMap<u64, u64>,
}

impl DiskUse {
    async fn of(host: &RunningHost, groups: Vec<u64>) -> DiskUse {
        let Ok(log) = host.log(0) else { return DiskUse::default() };
        let measuring = host.context().tasks.block(move || DiskUse::measure(&log, &groups));
        tokio::time::timeout(DISK_TIME, measuring).await.ok().and_then(Result::ok).unwrap_or_default()
    }

    /// Blocks.
    fn measure(log: &RaftLog, groups: &[u64]) -> DiskUse {
        let in_log = log.space().into_iter().flat_map(|space| space.groups);
        let mut group_bytes: BTreeMap<u64, u64> = in_log.map(|it| (it.group, it.live_bytes)).collect();
        for storage in groups.iter().filter_map(|group| log.group(*group)) {
            if let Ok(Some(snapshot)) = storage.snapshot_source() {
                *group_bytes.entry(storage.id()).or_default() += snapshot.len();
            }
        }
        DiskUse { free_bytes: log.wal().disk().free_space().ok(), group_bytes }
    }
}

fn last_term(host: &RunningHost, group: u64) -> Option<u64> {
    crate::util::fork::last_term(&host.log(group).ok()?.group(group)?)
}

/// A group that was recovered from a lost quorum should return to the voters that it had.
fn intended_voters(host: &RunningHost, group: u64) -> Option<usize> {
    let before_recovery =
        || Some(host.log(group).ok()?.group(group)?.recovered().forced_conf?.before.voters.len());
    host.context().settings.intended_voters.or_else(before_recovery)
}

/// Reads the files anew, because an operator restarts a host right after replacing them.
#[cfg(feature = "tls")]
async fn certificate_problem(host: &RunningHost) -> Option<String> {
    let tls = host.network().tls()?.clone();
    let member = host.context().id;
    let checking = host.context().tasks.block(move || tls.check_files(member));
    match tokio::time::timeout(Duration::from_secs(2), checking).await {
        Ok(Ok(checked)) => checked.err().map(|e| e.to_string()),
        Ok(Err(e)) => Some(e.to_string()),
        Err(_) => Some("reading them has stalled".to_owned()),
    }
}

/// Groups that have ended for one reason then have one text.
fn without_group(e: &Error) -> String {
    let text = match e {
        Error::Failed { why, .. } => format!("has failed: {why}"),
        Error::Stopped { .. } => "is not started".to_owned(),
        Error::Unavailable { why, .. } => format!("does not respond: {why}"),
        other => format!("does not run: {other}"),
    };
    text.chars().take(MAX_ERROR_CHARS).collect()
}

fn log_problem(host: &RunningHost) -> Option<String> {
    let health = host.log(0).ok()?.wal().health();
    if let Some(e) = &health.poisoned {
        return Some(format!("the log is poisoned: {e}"));
    }
    if let Some(e) = health.full.as_ref().filter(|_| host.context().is_disk_full(&health)) {
        return Some(format!("the disk is full: {e}"));
    }
    match health.condition() {
        // One slow call is normal on a busy disk.
        Condition::Busy(_) if health.is_stuck(Duration::from_secs(5)) => {
            Some("the disk has stalled".to_owned())
        }
        _ if health.on_standby.is_some() => Some("the log has failed over to its standby".to_owned()),
        _ if !health.unreadable.is_empty() => Some("the log has corrupt entries or snapshots".to_owned()),
        _ => health.standby_failed.as_ref().map(|e| format!("the standby has failed: {e}")),
    }
}

fn defect(status: &Status) -> Option<&'static str> {
    let node = &status.node;
    let has_diverged =
        status.members.iter().any(|member| member.id == status.id && member.diverged_at.is_some());
    [
        (has_diverged, "has diverged: replace it"),
        (node.corrupt.iter().any(|entry| entry.is_lost), "has a corrupt entry that no member can replace"),
        (node.failed, "waits for disk space, or for another resource"),
        (status.awaits_recovery && !status.is_protected, "waits for a leader to register it"),
        (status.awaits_recovery, "is restored or copied, and waits for a leader to register it"),
        (node.forgotten.is_some(), "has lost its data, and does not vote yet"),
        (node.awaits_snapshot, "is being repaired, if a peer has an intact snapshot or database"),
        (!node.corrupt.is_empty(), "is being repaired"),
        (status.members.is_empty(), "is empty"),
    ]
    .into_iter()
    .find_map(|(applies, defect)| applies.then_some(defect))
}

fn of_ended_replica(group: u64, e: &Error) -> ReplicaOverview {
    ReplicaOverview {
        group,
        error: Some(without_group(e)),
        has_failed: matches!(e, Error::Failed { .. } | Error::Storage(_)),
        is_removed: matches!(e, Error::Removed { .. }),
        ..ReplicaOverview::default()
    }
}

fn of_replica(status: Status) -> ReplicaOverview {
    let others = || status.members.iter().filter(|member| member.id != status.id);
    let (voters, learners): (Vec<_>, Vec<_>) = status.members.iter().partition(|member| member.votes);
    let lags = others().filter_map(|member| Some(MemberLag { member: member.id, entries: member.lacks? }));
    ReplicaOverview {
        group: status.group,
        leader: status.leader,
        term: status.node.term,
        applied: status.node.applied,
        unapplied: status.unapplied,
        voters: voters.iter().map(|member| member.id).collect(),
        learners: learners.iter().map(|member| member.id).collect(),
        lags: lags.filter(|lag| lag.entries > 0).collect(),
        silent: others().filter(|member| member.is_active == Some(false)).map(|member| member.id).collect(),
        defect: defect(&status).map(str::to_owned),
        awaits_snapshot: status.node.awaits_snapshot,
        awaits_init: status.awaits_init,
        trouble: status.troubles.into_iter().next(),
        cluster_id: status.cluster_id,
        why_no_leader: status.why_no_leader,
        ..ReplicaOverview::default()
    }
}
