//! The throughput and latency of three members, beside the [hand-written loop](crate::raft_loop) on
//! each of its stores, in interleaved rounds.
//!
//! `--rows 1x1,16x16,16x1:reads` chooses the [workloads](Workload); `--clients 1,16` is short for
//! one group. Each client connects to its group's leader, or with `--at-follower` to a follower.
//! `--servers replica,ready-loop,try-next,file,raft-log,raft-engine` chooses among
//! `seawall-replica`, `ReadyLoop` with `next` or with `try_next`, and the hand-written loop's
//! stores. `--against PROGRAM` also measures the members of another build of this benchmark, and
//! `--etcd PROGRAM` measures etcd in the rows that have one group, no TLS and no slow sync.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::client_protocol::Connection;
use crate::etcd::Etcd;
use crate::many_groups::await_leaders;
use crate::server_process::Server;
use crate::usage::Usage;
use crate::workload::{Variant, Workload};
use crate::{Failure, arguments, certificates, load};

const ROWS: &str = "1x1,16x1,256x1,16x16,256x256,1000x1000,16x1:1ms,16x1:16k,16x1:64k,16x1:reads,16x1:tls";

const REPLICA: &str = "replica";
const OTHER_BUILD: &str = "other build";
const READY_LOOP: &str = "ready-loop";
const TRY_NEXT: &str = "try-next";
const ON_FILE: &str = "file";
const ON_RAFT_ENGINE: &str = "raft-engine";
const ON_RAFT_LOG: &str = "raft-log";

/// The rates that are divided, round by round, if a row has both.
const RATIOS: [[&str; 2]; 7] = [
    [READY_LOOP, ON_RAFT_ENGINE],
    [READY_LOOP, ON_FILE],
    [TRY_NEXT, ON_RAFT_ENGINE],
    [ON_RAFT_LOG, ON_RAFT_ENGINE],
    [ON_FILE, ON_RAFT_ENGINE],
    [REPLICA, ON_RAFT_ENGINE],
    [REPLICA, OTHER_BUILD],
];

/// A founder leads all its groups, until the hosts have been up for about seven seconds.
const BALANCING: Duration = Duration::from_secs(20);

/// Three running servers.
struct Cluster {
    name: &'static str,
    servers: Servers,
    _dir: tempfile::TempDir,
}

enum Servers {
    Members(Vec<Server>),
    Etcd(Etcd),
}

/// One measurement. The costs are those of all three servers, for each command.
#[derive(Clone, Copy)]
struct Sample {
    rate: f64,
    p99_millis: f64,
    cpu_micros: f64,
    context_switches: f64,
}

impl Cluster {
    fn start(
        name: &'static str,
        start: impl FnOnce(&Path) -> Result<Servers, Failure>,
    ) -> Result<Cluster, Failure> {
        let dir = tempfile::tempdir()?;
        certificates::create(dir.path())?;
        Ok(Cluster { name, servers: start(dir.path())?, _dir: dir })
    }

    /// Waits until each member leads about a third of the groups, as those of the loop do from the
    /// start.
    fn await_balance(&mut self, groups: u64) -> Result<(), Failure> {
        let Servers::Members(servers) = &mut self.servers else { return Ok(()) };
        let most = groups.div_ceil(3) + groups / 25;
        let begun = Instant::now();
        while begun.elapsed() < BALANCING {
            let leaders = await_leaders(servers, groups)?;
            let led_by = |member| leaders.iter().filter(|leader| **leader == member).count() as u64;
            if (1..=3).all(|member| led_by(member) <= most) {
                return Ok(());
            }
            std::thread::sleep(Duration::from_millis(200));
        }
        eprintln!("the leaders of {} are not balanced after {BALANCING:?}", self.name);
        Ok(())
    }

    async fn sample(&mut self, workload: Workload, span: Duration) -> Result<Sample, Failure> {
        let (servers, by_group) = match &mut self.servers {
            Servers::Etcd(etcd) => {
                return sample(etcd.connect(workload).await?, &etcd.process_ids(), workload, span).await;
            }
            Servers::Members(servers) => {
                let mut members = await_leaders(servers, workload.groups)?;
                if is_at_follower() {
                    members.iter_mut().for_each(|leader| *leader = *leader % 3 + 1);
                }
                (servers, members)
            }
        };
        let mut clients = Vec::new();
        for (member, group) in by_group.iter().zip(1..).cycle().take(workload.clients as usize) {
            clients.push(Connection::open(servers[member - 1].client_address(), group).await?);
        }
        let process_ids: Vec<u32> = servers.iter().map(Server::process_id).collect();
        sample(clients, &process_ids, workload, span).await
    }
}

async fn sample(
    clients: Vec<impl load::Client>,
    process_ids: &[u32],
    workload: Workload,
    span: Duration,
) -> Result<Sample, Failure> {
    let before = Usage::of(process_ids);
    let measured = load::run(clients, workload.command_bytes(), span).await?;
    let used = Usage::since(before, process_ids);
    Ok(Sample {
        rate: measured.answers / measured.time.as_secs_f64(),
        p99_millis: 1000.0 * measured.p99.as_secs_f64(),
        cpu_micros: used.map_or(f64::NAN, |used| used.cpu.as_micros() as f64 / measured.answers),
        context_switches: used.map_or(f64::NAN, |used| used.context_switches as f64 / measured.answers),
    })
}

/// The lowest, the median and the highest value.
fn spread(values: impl Iterator<Item = f64>) -> [f64; 3] {
    let mut values: Vec<_> = values.collect();
    values.sort_unstable_by(f64::total_cmp);
    [0, values.len() / 2, values.len() - 1].map(|at| values[at])
}

fn is_at_follower() -> bool {
    std::env::args().any(|word| word == "--at-follower")
}

fn ratio_of_rates(own: &[Sample], other: &[Sample]) -> String {
    let [lowest, median, highest] = spread(own.iter().zip(other).map(|(own, other)| own.rate / other.rate));
    format!("{median:.2} ({lowest:.2}-{highest:.2})")
}

fn is_chosen(name: &str) -> bool {
    arguments::text("--servers").is_none_or(|chosen| chosen.split(',').any(|word| word == name))
}

fn start_clusters(row: &str, workload: Workload) -> Result<Vec<Cluster>, Failure> {
    let own = std::env::current_exe()?;
    let members = |program: &Path, dir: &Path| {
        Server::start_three(program, &["member", "--workload", row], dir).map(Servers::Members)
    };
    let mut clusters = Vec::new();
    if is_chosen(REPLICA) {
        clusters.push(Cluster::start(REPLICA, |dir| members(&own, dir))?);
    }
    for parts in arguments::text("--without").iter().flat_map(|all| all.split(',')) {
        let name: &'static str = parts.to_owned().leak();
        let arguments = [&format!("WITHOUT={parts}"), own.to_str().unwrap(), "member", "--workload", row];
        let start = |dir: &Path| Server::start_three(Path::new("env"), &arguments, dir).map(Servers::Members);
        clusters.push(Cluster::start(name, start)?);
    }
    // The loop has no reads and no TLS, and does not forward commands.
    if !matches!(workload.variant, Variant::LinearizableReads | Variant::Tls) && !is_at_follower() {
        let is_built = |store: &str| cfg!(peers) || store != ON_RAFT_ENGINE;
        for store in [READY_LOOP, TRY_NEXT, ON_FILE, ON_RAFT_LOG, ON_RAFT_ENGINE] {
            if is_built(store) && is_chosen(store) {
                let arguments = ["loop", "--store", store, "--workload", row];
                let start = |dir: &Path| Server::start_three(&own, &arguments, dir).map(Servers::Members);
                clusters.push(Cluster::start(store, start)?);
            }
        }
    }
    if let Some(other) = arguments::text("--against").map(PathBuf::from) {
        clusters.push(Cluster::start(OTHER_BUILD, |dir| members(&other, dir))?);
    }
    if let Some(etcd) = arguments::text("--etcd").map(PathBuf::from)
        && workload.groups == 1
        && !matches!(workload.variant, Variant::Tls | Variant::SlowSync)
    {
        clusters.push(Cluster::start("etcd", |dir| Etcd::start(&etcd, dir).map(Servers::Etcd))?);
    }
    Ok(clusters)
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn measure() -> Result<(), Failure> {
    let rounds = arguments::number("--rounds", 5)?.max(1);
    let span = Duration::from_millis(arguments::number("--millis", 1000)?);
    let rows = arguments::text("--rows").or_else(|| arguments::text("--clients"));
    println!("row         servers      commands/s   p99 ms  µs of CPU  context switches");
    for row in rows.as_deref().unwrap_or(ROWS).split(',') {
        let workload: Workload = row.parse()?;
        let mut clusters = start_clusters(row, workload)?;
        for cluster in &mut clusters {
            cluster.await_balance(workload.groups)?;
            cluster.sample(workload, span).await?;
        }
        let mut samples = vec![Vec::new(); clusters.len()];
        for _ in 0..rounds {
            for (cluster, samples) in clusters.iter_mut().zip(&mut samples) {
                samples.push(cluster.sample(workload, span).await?);
                // Its background work must not slow the next cluster down.
                std::thread::sleep(Duration::from_millis(100));
            }
        }
        for (cluster, own) in clusters.iter().zip(&samples) {
            let median = |value: fn(&Sample) -> f64| spread(own.iter().map(value))[1];
            println!(
                "{row:<11} {:<12} {:>10.0} {:>8.2} {:>10.1} {:>17.2}",
                cluster.name,
                median(|sample| sample.rate),
                median(|sample| sample.p99_millis),
                median(|sample| sample.cpu_micros),
                median(|sample| sample.context_switches),
            );
        }
        let samples_of = |name| Some(&samples[clusters.iter().position(|cluster| cluster.name == name)?]);
        for (cluster, own) in clusters.iter().zip(&samples) {
            let cpu = spread(own.iter().zip(&samples[0]).map(|(own, first)| own.cpu_micros / first.cpu_micros));
            println!("{} / first: rate {}, CPU {:.2}", cluster.name, ratio_of_rates(own, &samples[0]), cpu[1]);
        }
        let all = clusters.iter().map(|cluster| [cluster.name, ON_RAFT_ENGINE]);
        for [own, other] in all.chain(RATIOS) {
            if let Some((own_samples, other_samples)) = samples_of(own).zip(samples_of(other)) {
                println!("{row:<11} {own} / {other}: {}", ratio_of_rates(own_samples, other_samples));
            }
        }
    }
    Ok(())
}
