//! The cost of encryption: the same work on a plain and on an encrypted log, in interleaved rounds.
//!
//! `cargo bench -p seawall-replica --bench encryption -- --millis 1500 --rounds 5`
//!
//! Entries and commands have 256 random bytes, so that compression helps neither side. The three
//! members run in this process, and talk over loopback TCP.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use seawall::Options;
use seawall::groups::{EntryKind, GroupLog, GroupOptions, Position};
use seawall::io::sim::Rng;
use seawall::raft::RaftOptions;
use seawall_replica::{HostOptions, InMemory, Tcp};
use seawall_test_support::bench_helpers::{argument, median};
use seawall_test_support::encryption::with_keys;

const GROUPS: u64 = 100;
const ENTRIES: u64 = 8;
const SIZE: usize = 256;

type Fallible<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

fn main() -> Fallible<()> {
    let time = Duration::from_millis(argument("--millis", 1500));
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    println!("{:<40} {:>12} {:>12} {:>6}", "entries per second", "plain", "encrypted", "ratio");
    for ahead in [0, 4] {
        let name = format!("batches of {GROUPS} x {ENTRIES}, {} in flight", ahead + 1);
        compare(&name, |options| batches(options, ahead, time))?;
    }
    for clients in [1, 256] {
        let name = format!("three members, clients: {clients}");
        compare(&name, |options| runtime.block_on(three_members(options, clients, time)))?;
    }
    Ok(())
}

/// Prints the median rates, and the median of each round's ratio.
fn compare(name: &str, measure: impl Fn(Options) -> Fallible<f64>) -> Fallible<()> {
    let mut plain = Vec::new();
    let mut encrypted = Vec::new();
    for _ in 0..argument("--rounds", 5) {
        plain.push(measure(Options::new())?);
        encrypted.push(measure(Options::new().encryption(with_keys(&[1])))?);
    }
    let ratio = median(encrypted.iter().zip(&plain).map(|(encrypted, plain)| encrypted / plain).collect());
    println!("{name:<40} {:>12.0} {:>12.0} {ratio:>6.2}", median(plain), median(encrypted));
    Ok(())
}

fn random_bytes(seed: u64, len: usize) -> Vec<u8> {
    let mut rng = Rng::new(seed);
    std::iter::repeat_with(|| rng.draw().to_le_bytes()).flatten().take(len).collect()
}

/// Entries per second, after a warm-up of the same length. Old entries are purged as in a service.
fn batches(options: Options, ahead: usize, time: Duration) -> Fallible<f64> {
    let dir = tempfile::tempdir()?;
    let log = GroupOptions::new().wal(options).purge_in_background(64 << 20).open(dir.path())?;
    for group in 0..GROUPS {
        log.create_group(group, None)?;
    }
    let warm = append(&log, 0, ahead, time)?;
    let begun = Instant::now();
    let end = append(&log, warm, ahead, time)?;
    Ok(((end - warm) * GROUPS) as f64 / begun.elapsed().as_secs_f64())
}

/// Appends from index `next` on, and returns the next index.
fn append(log: &GroupLog, mut next: u64, ahead: usize, time: Duration) -> Fallible<u64> {
    let payloads = random_bytes(next, (GROUPS * ENTRIES) as usize * SIZE);
    let mut in_flight = VecDeque::new();
    let begun = Instant::now();
    while begun.elapsed() < time {
        let mut batch = log.batch();
        for (group, entries) in (0..).zip(payloads.chunks(ENTRIES as usize * SIZE)) {
            if next > 0 && next.is_multiple_of(100 * ENTRIES) {
                batch.purge(group, Position { index: next - 1, term: 1 })?;
            }
            let mut appender = batch.append(group, next)?;
            for entry in entries.chunks(SIZE) {
                appender.push(1, EntryKind::ZERO, &[entry])?;
            }
        }
        next += ENTRIES;
        in_flight.push_back(log.submit(batch)?);
        if in_flight.len() > ahead {
            in_flight.pop_front().map(|ticket| ticket.wait()).transpose()?;
        }
    }
    in_flight.pop_back().map(|ticket| ticket.wait()).transpose()?;
    Ok(next)
}

/// Commands per second. Each client waits for its answer before it proposes again.
async fn three_members(options: Options, clients: u64, time: Duration) -> Fallible<f64> {
    let dir = tempfile::tempdir()?;
    let mut listeners = Vec::new();
    let mut addresses = Vec::new();
    for id in 1..=3 {
        let listener = Tcp::listen("127.0.0.1:0").await?;
        addresses.push((id, listener.local_addr()?.to_string()));
        listeners.push(listener);
    }
    let mut hosts = Vec::new();
    let mut replicas = Vec::new();
    for (id, listener) in (1..).zip(listeners) {
        let log = RaftOptions::new()
            .create_by_default()
            .node_id(id)
            .wal(options.clone())
            .open(dir.path().join(id.to_string()))?;
        let host = HostOptions::new().transport(listener).start(log, addresses.clone()).await?;
        let counter = InMemory::new(0, |count: &mut u64, _: Vec<u8>| *count += 1);
        replicas.push(host.open(1, counter).await?);
        hosts.push(host);
    }
    hosts[0].init(1, 1..=3).await?;
    replicas[0].propose(Vec::new()).await?;
    let leader = replicas.iter().find(|replica| replica.is_leader()).ok_or("there is no leader")?;
    let begun = Instant::now();
    let mut running = tokio::task::JoinSet::new();
    for client in 0..clients {
        let leader = leader.clone();
        let commands = random_bytes(client, 16 * SIZE);
        running.spawn(async move {
            let mut answers = 0.0;
            for command in commands.chunks(SIZE).cycle().take_while(|_| begun.elapsed() < time) {
                leader.propose(command.to_vec()).await?;
                answers += 1.0;
            }
            Fallible::Ok(answers)
        });
    }
    let answers: f64 = running.join_all().await.into_iter().sum::<Fallible<_>>()?;
    let rate = answers / begun.elapsed().as_secs_f64();
    for host in hosts {
        host.shutdown().await;
    }
    Ok(rate)
}
