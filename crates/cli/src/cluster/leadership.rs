//! `seawall cluster drain`, `resume` and `transfer-leader`.

use std::time::Duration;

use seawall_replica::admin::{AdminCall, AdminClient, AdminError};
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

use super::ChangeOptions;
use super::refusals;
use super::status::POLL_INTERVAL;
use crate::exit_status::Health;
use crate::failure::Failure;
use crate::output::{self, Format, say};
use crate::style;
use seawall_replica::admin::cluster::{Cluster, Group, list_groups, printable};
use seawall_replica::admin::health::why_lacking;

/// A host needs about this long to say why it cannot hand a group over.
const LAST_ATTEMPT: Duration = Duration::from_secs(6);

/// The time that the other voters get to catch up with their new leaders.
const SETTLING_TIME: Duration = Duration::from_secs(5);

fn failed(e: AdminError) -> Failure {
    Failure::Undone(printable(&e.to_string()))
}

/// The groups that would have no majority of healthy voters without this host.
fn dependent_groups(cluster: &Cluster, host: u64) -> Vec<u64> {
    let depends = |group: &Group| {
        let voters = &group.view.voters;
        let others = voters.iter().filter(|id| **id != host && why_lacking(cluster, group, **id).is_none());
        voters.contains(&host) && 2 * others.count() <= voters.len()
    };
    cluster.groups.iter().filter(|(_, group)| depends(group)).map(|(id, _)| *id).collect()
}

/// Repeats the call until the time is up, because the other voters may just be starting.
async fn hand_over(client: AdminClient, host: u64, deadline: Instant) -> Result<(), AdminError> {
    let mut leads_any = true;
    loop {
        match client.call(AdminCall::Drain, deadline - Instant::now()).await {
            Err(AdminError::Refused(_)) if leads_any && Instant::now() + LAST_ATTEMPT < deadline => {
                sleep(POLL_INTERVAL).await;
                // If it leads none and still fails, its disk is the cause.
                let cluster = Cluster::ask(std::slice::from_ref(&client)).await;
                leads_any = cluster.map_or(true, |cluster| cluster.led_by(host).next().is_some());
            }
            result => return result,
        }
    }
}

/// The cluster after a handover. A voter looks silent or behind for a moment after each change of
/// its leader, which is no reason to keep the drained host running.
async fn settled_cluster(clients: &[AdminClient], host: u64, deadline: Instant) -> Result<Cluster, Failure> {
    let deadline = deadline.min(Instant::now() + SETTLING_TIME);
    loop {
        let cluster = Cluster::ask(clients).await?;
        if dependent_groups(&cluster, host).is_empty() || Instant::now() + POLL_INTERVAL >= deadline {
            return Ok(cluster);
        }
        sleep(POLL_INTERVAL).await;
    }
}

pub(super) async fn drain(
    clients: &[AdminClient],
    host: u64,
    options: &ChangeOptions,
    format: Format,
) -> Result<Health, Failure> {
    let mut cluster = Cluster::ask(clients).await?;
    let client = cluster.host(host)?.client.clone();
    let led = cluster.led_by(host).count();
    if options.dry_run {
        let stuck = refusals::without_successor(&cluster, host);
        if !stuck.is_empty() {
            return Err(Failure::Undone(format!(
                "host {host} would still lead {}, because no other voter is up and not drained",
                list_groups(&stuck)
            )));
        }
    } else {
        let deadline = Instant::now() + options.timeout();
        let mut draining = tokio::spawn(hand_over(client.clone(), host, deadline));
        let mut shown = None;
        let drained = loop {
            if let Ok(drained) = timeout(2 * POLL_INTERVAL, &mut draining).await {
                break drained;
            }
            let leads = Cluster::ask(std::slice::from_ref(&client)).await?.led_by(host).count();
            if format == Format::Text && shown.replace(leads) != Some(leads) {
                // A drained host still wins the elections that nobody else can.
                say!("host {host} still leads {leads} of {} groups", led.max(leads));
                output::flush();
            }
        };
        let stays = |e| Failure::Undone(format!("{}. The host stays drained until `resume`", failed(e)));
        drained.map_err(std::io::Error::from)?.map_err(|e| match e {
            AdminError::Refused(_) => stays(e),
            _ => failed(e),
        })?;
        cluster = settled_cluster(clients, host, deadline).await?;
    }
    let leads = cluster.led_by(host).count();
    let dependent = dependent_groups(&cluster, host);
    if format == Format::Json {
        say!(
            "{:#}",
            json!({ "dry_run": options.dry_run, "host": host, "led": led, "leads": leads, "needed_by": dependent })
        );
    } else if options.dry_run {
        say!("dry run: host {host} would hand over the {led} groups that it leads");
    } else {
        say!("host {host} is drained: it led {led} groups, and leads {leads}");
    }
    if format == Format::Text && !dependent.is_empty() {
        say!(
            "{}",
            style::wrong(&format!("stopping it now would leave no majority in {}", list_groups(&dependent)))
        );
    }
    let restart_problem = cluster.restart_problem(host);
    if let Some(problem) = &restart_problem {
        output::warn(&format!("host {host}: {problem}"));
    }
    Ok(if dependent.is_empty() && restart_problem.is_none() { Health::Good } else { Health::Degraded })
}

pub(super) async fn resume(
    cluster: &Cluster,
    id: u64,
    options: &ChangeOptions,
    format: Format,
) -> Result<Health, Failure> {
    let host = cluster.host(id)?;
    let was_drained = host.overview.is_drained;
    if !options.dry_run {
        host.client.call::<()>(AdminCall::Resume, options.timeout()).await.map_err(failed)?;
    }
    match (format, was_drained, options.dry_run) {
        (Format::Json, ..) => {
            say!("{:#}", json!({ "dry_run": options.dry_run, "host": id, "was_drained": was_drained }))
        }
        (Format::Text, false, _) => say!("host {id} is not drained"),
        (Format::Text, true, true) => say!("dry run: host {id} would lead again"),
        (Format::Text, true, false) => say!("host {id} is resumed, and gets its share of leaders"),
    }
    Ok(Health::Good)
}

pub(super) async fn transfer(
    cluster: &Cluster,
    id: u64,
    to: u64,
    options: &ChangeOptions,
    format: Format,
) -> Result<Health, Failure> {
    let group = cluster.group(id)?;
    let agent = cluster.agent(group, None);
    let agent = agent.ok_or_else(|| Failure::Undone(format!("no host that answered runs group {id}")))?;
    if let Some(why) = refusals::of_transfer(cluster, group, to) {
        return Err(Failure::Undone(format!("group {id}: {why}")));
    }
    if !options.dry_run {
        agent
            .call::<()>(AdminCall::TransferLeader { group: id, to }, options.timeout())
            .await
            .map_err(failed)?;
    }
    let before = group.leader.map_or("nobody".to_owned(), |host| format!("host {host}"));
    match (format, options.dry_run) {
        (Format::Json, _) => {
            say!("{:#}", json!({ "dry_run": options.dry_run, "group": id, "from": group.leader, "to": to }))
        }
        (Format::Text, true) => say!("dry run: host {to} would lead group {id}, which {before} leads"),
        (Format::Text, false) => say!("host {to} leads group {id}, which {before} led"),
    }
    Ok(Health::Good)
}
