//! `seawall cluster replace`.
//!
//! A partition that is being founded may have the old host among its first voters, but no replica
//! shows its voters yet. So the command works in rounds: after its moves it waits for such
//! foundings, and then moves the groups that have appeared on the old host.

use std::collections::BTreeSet;
use std::time::Duration;

use seawall_replica::admin::AdminClient;
use seawall_replica::admin::cluster::{Cluster, Group};
use seawall_replica::admin::plan::{self, Change, Role};
use tokio::time::{Instant, sleep};

use super::MoveOptions;
use super::changes::{self, Outcomes};
use super::status::POLL_INTERVAL;
use crate::exit_status::Health;
use crate::failure::Failure;
use crate::output::Format;

/// An application may never stop creating partitions on the old host.
const MAX_ROUNDS: usize = 5;

/// An abandoned founding looks like one that is under way, so the command stops waiting when none
/// has finished for this long.
const MAX_TIME_WITHOUT_FOUNDING: Duration = Duration::from_secs(10);

pub(super) async fn run(
    clients: &[AdminClient],
    old: u64,
    new: u64,
    MoveOptions { address, pace }: &MoveOptions,
    format: Format,
) -> Result<Health, Failure> {
    let address = address.as_deref();
    let first = Cluster::ask(clients).await?;
    let mut plan = plan::of_replace(&first, old, new)?;
    let mut outcomes = changes::carry_out(&first, &plan, Outcomes::new(), address, pace, format).await?;

    // An endpoint that was silent would delay each poll.
    let clients: Vec<_> = first.hosts.values().map(|host| host.client.clone()).collect();
    let mut unchecked = BTreeSet::from_iter(plan::unknown_groups(&first));
    let mut checked: BTreeSet<u64> = founded(&first).map(|(id, _)| id).collect();
    for round in 1..=MAX_ROUNDS {
        let has_moved_all = outcomes.values().flatten().count() == plan.changes.len();
        if pace.change.dry_run || !has_moved_all {
            break;
        }
        let Some(cluster) = await_foundings(&clients, &mut unchecked, pace.change.timeout()).await else {
            break;
        };
        let planned = plan.changes.len();
        for (id, group) in founded(&cluster) {
            if checked.insert(id) && group.has(old) {
                plan.changes.push(Change { group: id, to: new, role: Role::SuccessorOf(old) });
            }
        }
        // The report counts the changes that follow the last round as not made.
        if plan.changes.len() == planned || round == MAX_ROUNDS {
            break;
        }
        outcomes = changes::carry_out(&cluster, &plan, outcomes, address, pace, format).await?;
    }

    // The old host may stop once it has left its groups, so only its first silence is a gap.
    let unchecked: Vec<u64> = unchecked.difference(&checked).copied().collect();
    plan.gaps = plan::gaps_of_replace(&first, old, &unchecked);
    let health = changes::report(&plan, &outcomes, pace, format)?;
    changes::announce_retirement(&first, old, pace).await;
    Ok(health)
}

/// The groups whose members a replica knows.
fn founded(cluster: &Cluster) -> impl Iterator<Item = (u64, &Group)> {
    cluster.groups.iter().filter(|(_, group)| !group.view.voters.is_empty()).map(|(id, group)| (*id, group))
}

/// Whether a voter has reserved its replica for a founding that has not been written yet. Groups
/// outside `Partitions` may wait for an operator, and their founding needs the old host.
fn is_being_founded(group: &Group) -> bool {
    group.view.voters.is_empty() && group.replicas.values().any(|it| it.is_partition && it.awaits_init)
}

/// Waits for the partitions that are being founded now, and adds those that remain to `unchecked`.
/// Returns the latest state of the cluster, or `None` if no host answers any more.
async fn await_foundings(
    clients: &[AdminClient],
    unchecked: &mut BTreeSet<u64>,
    timeout: Duration,
) -> Option<Cluster> {
    let deadline = Instant::now() + timeout;
    let mut cluster = Cluster::ask(clients).await.ok()?;
    let mut awaited = plan::unknown_groups(&cluster);
    awaited.retain(|id| cluster.groups.get(id).is_some_and(is_being_founded));
    let mut progressed_at = Instant::now();
    while !awaited.is_empty() && Instant::now() < deadline.min(progressed_at + MAX_TIME_WITHOUT_FOUNDING) {
        sleep(POLL_INTERVAL).await;
        let Ok(latest) = Cluster::ask(clients).await else { break };
        cluster = latest;
        let count = awaited.len();
        awaited.retain(|id| cluster.groups.get(id).is_some_and(|group| group.view.voters.is_empty()));
        if awaited.len() < count {
            progressed_at = Instant::now();
        }
    }
    unchecked.extend(awaited);
    Some(cluster)
}
