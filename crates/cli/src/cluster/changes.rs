//! Carries out the plan of `move` or `replace`, a few groups at a time.

use std::collections::BTreeMap;
use std::time::Duration;

use seawall_replica::admin::{AdminCall, AdminClient, AdminError};
use serde_json::json;
use tokio::task::JoinSet;

use super::MoveOptions;
use super::plan::{Change, Plan};
use super::refusals;
use super::state::{Cluster, printable};
use crate::exit_status::Health;
use crate::failure::Failure;
use crate::output::{self, Format, say};

/// The results by group. A group that was not tried has none.
type Outcomes = BTreeMap<u64, Result<(), String>>;

pub(super) async fn run(
    cluster: &Cluster,
    plan: Plan,
    options: &MoveOptions,
    format: Format,
) -> Result<Health, Failure> {
    let Plan { to, changes, .. } = &plan;
    let address = address_of_target(cluster, *to, options)?;
    let is_dry_run = options.change.dry_run;
    let mut outcomes = refused(cluster, &plan);
    let possible = changes.len() - outcomes.len();
    let print = |change: Change, note: &str| {
        if format == Format::Text {
            say!("group {}: host {} -> host {to}{note}", change.group, change.from);
            output::flush();
        }
    };
    for change in changes {
        match outcomes.get(&change.group) {
            Some(Err(why)) => print(*change, &format!(" REFUSED: {why}")),
            _ if is_dry_run => print(*change, ""),
            _ => {}
        }
    }
    if !is_dry_run && possible > 0 {
        introduce(cluster, *to, &address, options.change.timeout()).await?;
        outcomes = execute(cluster, &plan, outcomes, options, print).await?;
    }
    let moved = outcomes.values().flatten().count();
    if format == Format::Json {
        let row = |change: &Change| {
            let outcome = outcomes.get(&change.group);
            let error = outcome.and_then(|outcome| outcome.as_ref().err());
            json!({ "group": change.group, "from": change.from, "to": to, "done": outcome == Some(&Ok(())), "error": error })
        };
        say!(
            "{:#}",
            json!({ "dry_run": is_dry_run, "changes": changes.iter().map(row).collect::<Vec<_>>() })
        );
    } else if is_dry_run {
        say!("dry run: {possible} replicas would move to host {to}");
    } else {
        say!("{moved} of {} replicas moved to host {to}", changes.len());
    }
    output::flush();
    plan.gaps.iter().for_each(|gap| output::warn(gap));
    if is_dry_run && possible < changes.len() {
        return Err(Failure::Undone(format!("{} replicas would not move", changes.len() - possible)));
    }
    if !is_dry_run && moved < changes.len() {
        return Err(Failure::Undone(format!(
            "{} replicas were not moved. No group has lost a voter; fix the cause, and run the command again",
            changes.len() - moved
        )));
    }
    Ok(if plan.gaps.is_empty() { Health::Good } else { Health::Degraded })
}

/// The failures of the changes that cannot succeed.
fn refused(cluster: &Cluster, plan: &Plan) -> Outcomes {
    let refuse = |change: &Change| {
        let group = cluster.groups.get(&change.group)?;
        Some((change.group, Err(refusals::of_replacement(cluster, group, change.from, plan.to)?)))
    };
    plan.changes.iter().filter_map(refuse).collect()
}

fn address_of_target(cluster: &Cluster, to: u64, options: &MoveOptions) -> Result<String, Failure> {
    let own = cluster.hosts.get(&to).map(|host| &host.overview.address);
    options.address.as_ref().or(own).cloned().ok_or_else(|| {
        Failure::Undone(format!(
            "host {to} has not answered: start it and add its endpoint to --endpoints, or give its --address"
        ))
    })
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

async fn replace(agent: Option<AdminClient>, call: AdminCall, timeout: Duration) -> Result<(), String> {
    let agent = agent.ok_or("no host that answered runs the group")?;
    agent.call(call, timeout).await.map_err(|e| match e {
        AdminError::Refused(why) => printable(&why),
        other => printable(&format!("{}: {other}", agent.endpoint())),
    })
}

/// Carries out the changes that have no outcome yet.
///
/// Stops early when a whole round has timed out, because the cause is then not in the groups.
async fn execute(
    cluster: &Cluster,
    plan: &Plan,
    mut outcomes: Outcomes,
    options: &MoveOptions,
    print: impl Fn(Change, &str),
) -> Result<Outcomes, Failure> {
    let parallel = usize::from(options.parallel);
    let timeout = options.change.timeout();
    let mut waiting = plan.changes.clone();
    waiting.retain(|change| !outcomes.contains_key(&change.group));
    // Groups without a leader go last, so that they do not hold up the others.
    waiting
        .sort_by_key(|change| cluster.groups.get(&change.group).is_none_or(|group| group.leader.is_none()));
    let mut waiting = waiting.into_iter();
    let mut running = JoinSet::new();
    let mut timeouts_in_a_row = 0;
    loop {
        while running.len() + timeouts_in_a_row < parallel
            && let Some(change) = waiting.next()
        {
            let agent = cluster.agent(cluster.group(change.group)?, Some(change.from)).cloned();
            let call = AdminCall::Replace { group: change.group, old: change.from, new: plan.to };
            let started = std::time::Instant::now();
            running.spawn(async move { (replace(agent, call, timeout).await, change, started.elapsed()) });
        }
        let Some(finished) = running.join_next().await else { return Ok(outcomes) };
        let (outcome, change, time) = finished.map_err(std::io::Error::from)?;
        let progress = format!("{} of {}", outcomes.len() + 1, plan.changes.len());
        match &outcome {
            Ok(()) => {
                timeouts_in_a_row = 0;
                print(change, &format!(" ({progress})"));
            }
            Err(why) => {
                timeouts_in_a_row += usize::from(time >= timeout);
                print(change, &format!(" ({progress}) FAILED: {why}"));
            }
        }
        outcomes.insert(change.group, outcome);
    }
}
