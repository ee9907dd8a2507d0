//! `seawall cluster status`.

use std::collections::BTreeSet;
use std::time::Duration;

use indicatif::HumanBytes;
use seawall_replica::admin::{AdminCall, AdminClient, GroupDetail};
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::exit_status::Health;
use crate::failure::Failure;
use crate::output::{Format, say};
use crate::style;
use seawall_replica::admin::cluster::{Cluster, Group, list_groups, printable};
use seawall_replica::admin::health::{Finding, Lag, Summary, Verdict, summarize};

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The most times that the hosts are asked again because a group seems to have no leader.
const MAX_CONFIRMATIONS: usize = 4;

const DETAIL_TIMEOUT: Duration = Duration::from_secs(5);

/// The findings of one kind that the text shows. The JSON has all.
const FINDINGS_SHOWN: usize = 20;

pub(super) async fn run(
    clients: &[AdminClient],
    group: Option<u64>,
    wait: Duration,
    format: Format,
) -> Result<Health, Failure> {
    let deadline = Instant::now() + wait;
    let is_healthy = |cluster: &Cluster| {
        group.is_none_or(|id| cluster.group(id).is_ok())
            && summarize(cluster, group).verdict == Verdict::Healthy
    };
    let mut cluster = Cluster::ask(clients).await;
    while !cluster.as_ref().is_ok_and(is_healthy) && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
        cluster = Cluster::ask(clients).await;
    }
    let cluster = confirm_missing_leaders(cluster?, clients, group).await?;
    let summary = summarize(&cluster, group);
    match group {
        Some(id) => show_group(&cluster, id, &summary, format).await?,
        None if format == Format::Json => say!("{:#}", json!(summary)),
        None => print(&summary),
    }
    Ok(match summary.verdict {
        Verdict::Healthy => Health::Good,
        Verdict::Degraded => Health::Degraded,
        Verdict::Unavailable => Health::Unavailable,
    })
}

/// Asks the hosts again until all groups have a leader, or one group has had none twice in a row.
///
/// The hosts answer at different moments, and a transfer of leadership includes an election. So a
/// healthy group can seem to have no leader whenever leaders are balanced or a host is drained.
async fn confirm_missing_leaders(
    mut cluster: Cluster,
    clients: &[AdminClient],
    group: Option<u64>,
) -> Result<Cluster, Failure> {
    let mut leaderless_before = BTreeSet::new();
    for _ in 0..MAX_CONFIRMATIONS {
        let leaderless = summarize(&cluster, group).without_leader;
        let is_certain = |id: &u64| {
            let could_elect = cluster.groups.get(id).is_some_and(has_answering_majority);
            leaderless_before.contains(id) || !could_elect
        };
        if leaderless.is_empty() || leaderless.iter().any(is_certain) {
            break;
        }
        leaderless_before = BTreeSet::from_iter(leaderless);
        sleep(POLL_INTERVAL).await;
        cluster = Cluster::ask(clients).await?;
    }
    Ok(cluster)
}

fn has_answering_majority(group: &Group) -> bool {
    let voters = &group.view.voters;
    let answering = voters.iter().filter(|voter| group.replicas.contains_key(voter)).count();
    2 * answering > voters.len()
}

fn print_findings(heading: &str, findings: &[Finding]) {
    if !findings.is_empty() {
        say!("\n{}", style::heading(heading));
    }
    for Finding { text, groups } in findings.iter().take(FINDINGS_SHOWN) {
        let scope = if groups.is_empty() { String::new() } else { list_groups(groups) + ": " };
        say!("  {scope}{text}");
    }
    if findings.len() > FINDINGS_SHOWN {
        say!("  and {} more, which --json shows", findings.len() - FINDINGS_SHOWN);
    }
}

fn verdict(summary: &Summary) -> String {
    match summary.verdict {
        Verdict::Healthy => "healthy".to_owned(),
        Verdict::Degraded => style::wrong("degraded"),
        Verdict::Unavailable => style::wrong("unavailable"),
    }
}

fn print(summary: &Summary) {
    say!(
        "{}: {} groups, {} without a leader, {} lacking a replica",
        verdict(summary),
        summary.groups,
        summary.without_leader.len(),
        summary.lacking_replica.len()
    );
    if let Some(Lag { group, host, entries }) = summary.worst_lag {
        let unit = if entries == 1 { "entry" } else { "entries" };
        say!("worst lag: host {host} is {entries} {unit} behind in group {group}");
    }
    say!(
        "\n{}",
        style::heading(&format!("{:>6}  {:<8} {:>8} {:>6}  address", "host", "state", "replicas", "leads"))
    );
    for host in &summary.hosts {
        let address = host.address.as_deref().unwrap_or("unknown");
        say!("{:>6}  {:<8} {:>8} {:>6}  {address}", host.id, host.state, host.replicas, host.leads);
    }
    print_space(summary);
    print_findings("problems", &summary.problems);
    print_findings("troubles", &summary.troubles);
}

/// Shows the tightest disk, and the groups that are large enough to matter to it.
fn print_space(summary: &Summary) {
    let Some((bytes, host)) = summary.hosts.iter().filter_map(|host| Some((host.free_bytes?, host.id))).min()
    else {
        return;
    };
    say!("\nleast free disk space: {} on host {host}", HumanBytes(bytes));
    let large = summary.largest_groups.iter().filter(|size| size.bytes >= 1 << 20);
    let large: Vec<_> = large.map(|size| format!("{} ({})", size.group, HumanBytes(size.bytes))).collect();
    if !large.is_empty() {
        say!("largest groups: {}", large.join(", "));
    }
}

async fn show_group(cluster: &Cluster, id: u64, summary: &Summary, format: Format) -> Result<(), Failure> {
    let group = cluster.group(id)?;
    let mut details = Vec::new();
    for (host, answering) in cluster.hosts.iter().filter(|(host, _)| group.replicas.contains_key(host)) {
        let detail =
            answering.client.call::<GroupDetail>(AdminCall::Group { group: id }, DETAIL_TIMEOUT).await;
        details.push((*host, detail.map_err(|e| e.to_string())));
    }
    if format == Format::Json {
        let replica = |(host, detail): &(u64, Result<GroupDetail, String>)| json!({ "host": host, "status": detail.as_ref().ok().map(|it| &it.status), "error": detail.as_ref().err() });
        let document = json!({
            "verdict": summary.verdict, "group": id, "leader": group.leader,
            "voters": group.view.voters, "learners": group.view.learners,
            "problems": summary.problems, "replicas": details.iter().map(replica).collect::<Vec<_>>(),
        });
        say!("{document:#}");
        return Ok(());
    }
    let leader = group.leader.map_or("no leader".to_owned(), |host| format!("led by host {host}"));
    say!(
        "{}: group {id}, {leader}, voters {:?}, learners {:?}",
        verdict(summary),
        group.view.voters,
        group.view.learners
    );
    print_findings("problems", &summary.problems);
    for (host, detail) in details {
        say!("\n{}", style::heading(&format!("host {host}")));
        detail.map_or_else(|e| e, |detail| detail.text).lines().for_each(|line| say!("{}", printable(line)));
    }
    Ok(())
}
