//! Carries out a plan that gives hosts replicas, a few groups at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::{Duration, Instant};

use indicatif::{HumanBytes, HumanDuration};
use seawall_replica::admin::cluster::{Cluster, Group, printable};
use seawall_replica::admin::plan::{Change, HostCall, NewRole, Plan, PlanPurpose, calls_of};
use seawall_replica::admin::{AdminCall, AdminError};
use serde_json::json;
use tokio::task::JoinSet;

use super::PaceOptions;
use super::refusals;
use crate::exit_status::Health;
use crate::failure::Failure;
use crate::output::{self, Format, say};

/// The results by position in the plan. A change that was not tried has none.
pub(super) type Outcomes = BTreeMap<usize, Result<(), ChangeError>>;

#[derive(Debug)]
pub(super) enum ChangeError {
    /// The state of the cluster shows that the change cannot succeed.
    Impossible {
        why: String,
    },
    NoAgent,
    NotCaughtUp {
        why: String,
    },
    Call {
        endpoint: String,
        source: AdminError,
    },
}

impl fmt::Display for ChangeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&printable(&match self {
            ChangeError::Impossible { why } | ChangeError::Call { source: AdminError::Refused(why), .. } => {
                why.clone()
            }
            ChangeError::NoAgent => "no host that answered runs the group".to_owned(),
            ChangeError::NotCaughtUp { why } => format!("the new replica has not caught up: {why}"),
            ChangeError::Call { endpoint, source } => format!("{endpoint}: {source}"),
        }))
    }
}

/// Less data than this moves at once, so its progress is not shown.
const NOTABLE_BYTES: u64 = 1 << 20;

/// `address` is that of the one host that gets replicas, if the operator has given it.
pub(super) async fn run(
    cluster: &Cluster,
    plan: &Plan,
    address: Option<&str>,
    options: &PaceOptions,
    format: Format,
) -> Result<Health, Failure> {
    let outcomes = carry_out(cluster, plan, Outcomes::new(), address, options, format).await?;
    report(plan, &outcomes, options, format)
}

/// Makes the changes that are not `done` yet, and prints each. A dry run only prints them.
pub(super) async fn carry_out(
    cluster: &Cluster,
    plan: &Plan,
    done: Outcomes,
    address: Option<&str>,
    options: &PaceOptions,
    format: Format,
) -> Result<Outcomes, Failure> {
    let changes = &plan.changes;
    let targets = addresses_of_targets(cluster, plan, address)?;
    let is_dry_run = options.change.dry_run;
    let mut outcomes = refused(cluster, plan);
    outcomes.extend(done);
    let possible = changes.len() - outcomes.len();
    let print = |change: Change, note: &str| {
        if format == Format::Text {
            say!("{}{note}", describe(cluster, change));
            output::flush();
        }
    };
    for (number, change) in changes.iter().enumerate() {
        match outcomes.get(&number) {
            Some(Err(why)) => print(*change, &format!(" REFUSED: {why}")),
            _ if is_dry_run => print(*change, ""),
            _ => {}
        }
    }
    if !is_dry_run && possible > 0 {
        for (to, address) in targets {
            introduce(cluster, to, address, options.change.timeout()).await?;
        }
        outcomes = execute(cluster, plan, outcomes, options, print).await?;
    }
    Ok(outcomes)
}

/// Prints the summary, and fails unless all changes were made.
pub(super) fn report(
    plan: &Plan,
    outcomes: &Outcomes,
    options: &PaceOptions,
    format: Format,
) -> Result<Health, Failure> {
    let Plan { purpose, changes, .. } = plan;
    let is_dry_run = options.change.dry_run;
    let done = outcomes.values().flatten().count();
    // The outcomes of a dry run are its refusals.
    let possible = changes.len() - outcomes.len();
    let (would, did, place) = match purpose {
        PlanPurpose::MoveTo(to) => ("move", "moved", format!(" to host {to}")),
        PlanPurpose::Retire(host) => ("move", "moved", format!(" from host {host}")),
        PlanPurpose::Add => ("be added", "added", String::new()),
    };
    if format == Format::Json {
        print_json(plan, outcomes, is_dry_run);
    } else if is_dry_run {
        say!("dry run: {possible} replicas would {would}{place}");
    } else {
        say!("{done} of {} replicas {did}{place}", changes.len());
    }
    output::flush();
    plan.gaps.iter().chain(&plan.hint).for_each(|warning| output::warn(warning));
    if is_dry_run && possible < changes.len() {
        return Err(Failure::Undone(format!("{} replicas would not {would}", changes.len() - possible)));
    }
    if !is_dry_run && done < changes.len() {
        return Err(Failure::Undone(format!(
            "{} replicas were not {did}. No group has lost a voter; fix the cause, and run the command again. \
             A group that has been deleted meanwhile needs nothing more",
            changes.len() - done
        )));
    }
    Ok(if plan.gaps.is_empty() { Health::Good } else { Health::Degraded })
}

fn describe(cluster: &Cluster, Change { group, to, role }: Change) -> String {
    let is_learner =
        |host: u64| cluster.groups.get(&group).is_some_and(|it| it.view.learners.contains(&host));
    let is_member = cluster.groups.get(&group).is_some_and(|it| it.has(to));
    match role {
        NewRole::SuccessorOf(from) if is_learner(from) && is_member => {
            format!("group {group}: learner {from} leaves")
        }
        NewRole::SuccessorOf(from) => format!("group {group}: host {from} -> host {to}"),
        NewRole::Voter => format!("group {group}: new voter on host {to}"),
        NewRole::Learner => format!("group {group}: new learner on host {to}"),
    }
}

fn print_json(plan: &Plan, outcomes: &Outcomes, is_dry_run: bool) {
    let row = |(number, change): (usize, &Change)| {
        let outcome = outcomes.get(&number);
        let error = outcome.and_then(|outcome| outcome.as_ref().err()).map(ToString::to_string);
        let is_done = matches!(outcome, Some(Ok(())));
        json!({ "group": change.group, "from": change.from(), "to": change.to, "done": is_done, "error": error })
    };
    let rows: Vec<_> = plan.changes.iter().enumerate().map(row).collect();
    say!("{:#}", json!({ "dry_run": is_dry_run, "changes": rows }));
}

/// The failures of the changes that cannot succeed.
fn refused(cluster: &Cluster, plan: &Plan) -> Outcomes {
    let mut planned = BTreeMap::<u64, u64>::new();
    let refuse = |(number, change): (usize, &Change)| {
        let group = cluster.groups.get(&change.group)?;
        let why = match change.from() {
            Some(from) => refusals::of_replacement(cluster, group, from, change.to),
            None => refusals::of_any_change(cluster, group),
        };
        let planned = planned.entry(change.to).or_default();
        let Some(why) = why.or_else(|| refusals::of_copy(cluster, group, change.to, *planned)) else {
            *planned += refusals::bytes_to_copy(group, change.to);
            return None;
        };
        Some((number, Err(ChangeError::Impossible { why })))
    };
    plan.changes.iter().enumerate().filter_map(refuse).collect()
}

fn addresses_of_targets<'a>(
    cluster: &'a Cluster,
    plan: &Plan,
    given: Option<&'a str>,
) -> Result<BTreeMap<u64, &'a str>, Failure> {
    let own = |to: u64| cluster.hosts.get(&to).map(|host| &*host.overview.address);
    let PlanPurpose::MoveTo(to) = plan.purpose else {
        return Ok(plan.changes.iter().filter_map(|change| Some((change.to, own(change.to)?))).collect());
    };
    let address = given.or(own(to)).ok_or_else(|| {
        Failure::Undone(format!(
            "host {to} has not answered: start it and add its endpoint to --endpoints, or give its --address"
        ))
    })?;
    Ok([(to, address)].into())
}

/// Tells the target and the other hosts of each other. A host joins a group only at the request of
/// one whose address it knows.
async fn introduce(cluster: &Cluster, to: u64, address: &str, timeout: Duration) -> Result<(), Failure> {
    for (id, host) in &cluster.hosts {
        let others =
            cluster.replica_counts().into_keys().filter_map(|other| Some((other, cluster.address(other)?)));
        let news = if *id == to { others.collect() } else { vec![(to, address)] };
        for (member, address) in news {
            let call = AdminCall::Introduce { member, address: address.to_owned() };
            let failed = |e: AdminError| Failure::Undone(printable(&format!("host {id}: {e}")));
            host.client.call::<()>(call, timeout).await.map_err(failed)?;
        }
    }
    Ok(())
}

async fn make(calls: Option<Vec<HostCall>>, timeout: Duration) -> Result<(), ChangeError> {
    for HostCall { client, call } in calls.ok_or(ChangeError::NoAgent)? {
        let is_wait = matches!(call, AdminCall::CatchUp { .. });
        client.call::<()>(call, timeout).await.map_err(|e| match e {
            AdminError::Refused(why) if is_wait => ChangeError::NotCaughtUp { why },
            source => ChangeError::Call { endpoint: client.endpoint().to_owned(), source },
        })?;
    }
    Ok(())
}

/// The bytes that have been copied, from which the remaining time is estimated.
struct Progress {
    began: Instant,
    copied: u64,
    total: u64,
}

impl Progress {
    fn note(&self) -> String {
        if self.total < NOTABLE_BYTES {
            return String::new();
        }
        let bytes = format!(", {} of {}", HumanBytes(self.copied), HumanBytes(self.total));
        let share_left = (self.total - self.copied) as f64 / self.copied as f64;
        match Duration::try_from_secs_f64(self.began.elapsed().as_secs_f64() * share_left) {
            // Small groups take time without bytes, so an early estimate would be far too long.
            Ok(left) if left.as_secs() > 0 && self.copied >= NOTABLE_BYTES => {
                format!("{bytes}, about {} left", HumanDuration(left))
            }
            _ => bytes,
        }
    }
}

/// Carries out the changes that have no outcome yet.
///
/// Stops early when a whole round has timed out, because the cause is then not in the groups.
async fn execute(
    cluster: &Cluster,
    plan: &Plan,
    mut outcomes: Outcomes,
    options: &PaceOptions,
    print: impl Fn(Change, &str),
) -> Result<Outcomes, Failure> {
    let parallel = usize::from(options.parallel);
    let timeout = options.change.timeout();
    let state = |change: &Change| cluster.groups.get(&change.group);
    let bytes = |change: &Change| state(change).filter(|group| !group.has(change.to)).map_or(0, Group::bytes);
    let mut waiting: Vec<_> = plan.changes.iter().copied().enumerate().collect();
    waiting.retain(|(number, _)| !outcomes.contains_key(number));
    // Groups without a leader go last, so that they do not hold up the others.
    waiting.sort_by_key(|(_, change)| state(change).is_none_or(|group| group.leader.is_none()));
    let total = waiting.iter().map(|(_, change)| bytes(change)).sum();
    let mut progress = Progress { began: Instant::now(), copied: 0, total };
    let mut running = JoinSet::new();
    let mut busy_groups = BTreeSet::new();
    let mut timeouts_in_a_row = 0;
    loop {
        while running.len() + timeouts_in_a_row < parallel
            && let Some(next) = waiting.iter().position(|(_, change)| !busy_groups.contains(&change.group))
        {
            let (number, change) = waiting.remove(next);
            let calls = calls_of(cluster, cluster.group(change.group)?, change);
            let started = Instant::now();
            busy_groups.insert(change.group);
            running.spawn(async move { (make(calls, timeout).await, number, change, started.elapsed()) });
        }
        let Some(finished) = running.join_next().await else { return Ok(outcomes) };
        let (outcome, number, change, time) = finished.map_err(std::io::Error::from)?;
        busy_groups.remove(&change.group);
        let count = format!("{} of {}", outcomes.len() + 1, plan.changes.len());
        match &outcome {
            Ok(()) => {
                timeouts_in_a_row = 0;
                progress.copied += bytes(&change);
                print(change, &format!(" ({count}){}", progress.note()));
            }
            Err(why) => {
                timeouts_in_a_row += usize::from(time >= timeout);
                progress.total -= bytes(&change);
                print(change, &format!(" ({count}) FAILED: {why}"));
            }
        }
        outcomes.insert(number, outcome);
    }
}

#[cfg(test)]
mod tests {
    use seawall_replica::admin::cluster::AnsweringHost;
    use seawall_replica::admin::{AdminClient, HostOverview, ReplicaOverview};

    use seawall_replica::admin::plan::of_move;

    use super::*;

    #[test]
    fn a_move_that_cannot_fit_is_refused() {
        let replica = |(group, mebibytes): (u64, u64)| ReplicaOverview {
            group,
            bytes: mebibytes << 20,
            leader: Some(1),
            voters: vec![1],
            is_partition: true,
            ..ReplicaOverview::default()
        };
        let host = |id, replicas| AnsweringHost {
            client: AdminClient::new("unused"),
            overview: HostOverview {
                id,
                replicas,
                has_partitions: true,
                free_bytes: Some(45 << 20),
                ..Default::default()
            },
        };
        let replicas = [(1, 67), (2, 30), (3, 30)].map(replica).to_vec();
        let cluster = Cluster::merge(vec![host(1, replicas), host(2, Vec::new())], Vec::new()).unwrap();
        let refusals =
            |groups: &[u64]| refused(&cluster, &of_move(&cluster, groups, Some(1), 2).unwrap()).len();
        assert_eq!([refusals(&[1]), refusals(&[2]), refusals(&[2, 3]), refusals(&[1, 3])], [1, 0, 1, 1]);
    }
}
