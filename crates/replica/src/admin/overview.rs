//! A host's summary of itself and its replicas.

use std::time::Duration;

use seawall::Condition;
use serde::{Deserialize, Serialize};

use crate::api::census;
use crate::api::running_host::RunningHost;
use crate::api::status::Status;
use crate::error::Error;

/// The replicas in one reply, which must fit into a frame.
const OVERVIEW_PAGE: usize = 1000;

/// The characters kept of an error, whose text may be the application's.
const MAX_ERROR_CHARS: usize = 1000;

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
}

/// One replica.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct ReplicaOverview {
    pub group: u64,
    /// Why the replica does not run. The other fields are then empty.
    pub error: Option<String>,
    pub has_failed: bool,
    /// Its member was removed, and it has not been deleted yet.
    pub is_removed: bool,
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
    /// Why this replica is of no full use to its group.
    pub defect: Option<String>,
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
    let statuses = census::statuses(replicas, timeout).await.into_iter();
    let replicas = statuses.map(|(group, status)| match status {
        Ok(status) => of_replica(status),
        Err(e) => ReplicaOverview {
            group,
            error: Some(without_group(&e)),
            has_failed: matches!(e, Error::Failed { .. } | Error::Storage(_)),
            is_removed: matches!(e, Error::Removed { .. }),
            ..ReplicaOverview::default()
        },
    });
    let peer = |id| Some(PeerOverview { id, address: network.address(id)?, error: network.error(id) });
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
        is_certificate_expiring,
        certificate_problem,
        troubles: context.troubles.recent().into_iter().map(|trouble| trouble.line).collect(),
        peers: network.peer_ids().into_iter().filter_map(peer).collect(),
        replicas: replicas.collect(),
        next_group,
    }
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
    if let Some(e) = &health.full {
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
        (node.failed, "waits for disk space"),
        (node.forgotten.is_some(), "has lost its data, and does not vote yet"),
        (node.awaits_snapshot || !node.corrupt.is_empty(), "is being repaired"),
        (status.members.is_empty(), "is empty"),
    ]
    .into_iter()
    .find_map(|(applies, defect)| applies.then_some(defect))
}

fn of_replica(status: Status) -> ReplicaOverview {
    let others = || status.members.iter().filter(|member| member.id != status.id);
    let (voters, learners): (Vec<_>, Vec<_>) = status.members.iter().partition(|member| member.votes);
    let lags = others().filter_map(|member| Some(MemberLag { member: member.id, entries: member.lacks? }));
    ReplicaOverview {
        group: status.group,
        error: None,
        has_failed: false,
        is_removed: false,
        leader: status.leader,
        term: status.node.term,
        applied: status.node.applied,
        unapplied: status.unapplied,
        voters: voters.iter().map(|member| member.id).collect(),
        learners: learners.iter().map(|member| member.id).collect(),
        lags: lags.filter(|lag| lag.entries > 0).collect(),
        silent: others().filter(|member| member.is_active == Some(false)).map(|member| member.id).collect(),
        defect: defect(&status).map(str::to_owned),
        trouble: status.troubles.into_iter().next(),
        cluster_id: status.cluster_id,
        why_no_leader: status.why_no_leader,
    }
}
