//! The throughput of one group of three members, beside the floor, in interleaved rounds.
//!
//! `--clients 1,16,256` chooses the rows. `--at-follower` connects the clients to a follower.
//! `--against PROGRAM` also measures the members of another build of this benchmark.

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::many_groups::await_leaders;
use crate::server_process::Server;
use crate::{Failure, arguments, client_protocol};

/// Three running servers.
struct Cluster {
    name: &'static str,
    servers: Vec<Server>,
    _dir: tempfile::TempDir,
}

/// One measurement. The costs are those of the server that the clients use, for each command.
#[derive(Clone, Copy)]
struct Sample {
    rate: f64,
    cpu_micros: f64,
    context_switches: f64,
}

impl Cluster {
    fn start(name: &'static str, program: &Path, role: &str) -> Result<Cluster, Failure> {
        let dir = tempfile::tempdir()?;
        Ok(Cluster { name, servers: Server::start_three(program, &[role], dir.path())?, _dir: dir })
    }

    async fn sample(&mut self, clients: u64, span: Duration) -> Result<Sample, Failure> {
        let led = await_leaders(&mut self.servers, 1)?;
        let wants_leader = self.name == "floor" || !std::env::args().any(|word| word == "--at-follower");
        let server = self.servers.iter().zip(led).find(|(_, led)| (*led == 1) == wants_leader);
        let (server, _) = server.ok_or("no leader")?;
        let before = server.usage();
        let (answers, time) = client_protocol::load(server.client_address(), clients, span).await?;
        let used = server.usage_since(before);
        Ok(Sample {
            rate: answers / time.as_secs_f64(),
            cpu_micros: used.map_or(f64::NAN, |used| used.cpu.as_micros() as f64 / answers),
            context_switches: used.map_or(f64::NAN, |used| used.context_switches as f64 / answers),
        })
    }
}

/// The lowest, the median and the highest value.
fn spread(values: impl Iterator<Item = f64>) -> [f64; 3] {
    let mut values: Vec<_> = values.collect();
    values.sort_unstable_by(f64::total_cmp);
    [0, values.len() / 2, values.len() - 1].map(|at| values[at])
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn measure() -> Result<(), Failure> {
    let program = std::env::current_exe()?;
    let rounds = arguments::number("--rounds", 5)?.max(1);
    let span = Duration::from_millis(arguments::number("--millis", 1000)?);
    let mut clusters = vec![
        Cluster::start("floor", &program, "floor")?,
        Cluster::start("seawall-replica", &program, "member")?,
    ];
    if let Some(other) = arguments::text("--against").map(PathBuf::from) {
        clusters.push(Cluster::start("the other build", &other, "member")?);
    }
    for cluster in &mut clusters {
        cluster.sample(64, span).await?;
    }
    println!("clients  servers          commands/s  of the floor      µs of CPU  context switches");
    for clients in arguments::text("--clients").as_deref().unwrap_or("1,16,256").split(',') {
        let clients = clients.parse().map_err(|_| "--clients needs numbers with commas between them")?;
        let mut samples = vec![Vec::new(); clusters.len()];
        for _ in 0..rounds {
            for (cluster, samples) in clusters.iter_mut().zip(&mut samples) {
                samples.push(cluster.sample(clients, span).await?);
            }
        }
        for (cluster, own) in clusters.iter().zip(&samples) {
            let median = |value: fn(&Sample) -> f64| spread(own.iter().map(value))[1];
            let [lowest, ratio, highest] =
                spread(own.iter().zip(&samples[0]).map(|(own, floor)| own.rate / floor.rate));
            println!(
                "{clients:>7}  {:<16} {:>10.0}  {ratio:.2} ({lowest:.2}-{highest:.2}) {:>10.1} {:>17.2}",
                cluster.name,
                median(|sample| sample.rate),
                median(|sample| sample.cpu_micros),
                median(|sample| sample.context_switches),
            );
        }
    }
    Ok(())
}
