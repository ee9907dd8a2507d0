//! What a stream costs a member: bytes written, disk space, pauses, and the time of a restart.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use seawall::streams::Keep;
use seawall_replica::{Stream, StreamState};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::hosts::Hosts;
use crate::system::{anonymous_kibibytes, written_bytes};
use crate::{BATCH, BATCH_BYTES, Failure, arguments};

const PRODUCERS: u64 = 16;
const TRIM_INTERVAL: Duration = Duration::from_secs(1);
const SMALL_STREAMS: u64 = 100;
const SMALL_BYTES: u64 = 10 << 20;

#[derive(Clone)]
struct Retained {
    stream: Stream,
    bytes: u64,
}

/// Producers that each wait for their batch, and a task that trims.
struct Load {
    batches: Arc<AtomicU64>,
    is_over: Arc<AtomicBool>,
    tasks: JoinSet<Result<Vec<Duration>, Failure>>,
    began: Instant,
    written_before: Option<u64>,
}

impl Load {
    /// The first stream gets `share` per cent of the batches, and the others get equal parts.
    fn start(streams: &[Retained], share: u64) -> Load {
        let batches = Arc::new(AtomicU64::new(0));
        let is_over = Arc::new(AtomicBool::new(false));
        let mut tasks = JoinSet::new();
        for _ in 0..PRODUCERS {
            tasks.spawn(produce(streams.to_vec(), share, Arc::clone(&batches), Arc::clone(&is_over)));
        }
        tasks.spawn(trim(streams.to_vec(), Arc::clone(&is_over)));
        Load { batches, is_over, tasks, began: Instant::now(), written_before: written_bytes() }
    }

    fn produced(&self) -> u64 {
        self.batches.load(Ordering::Relaxed) * BATCH_BYTES
    }

    /// Runs until this many bytes are produced. Returns the most disk space that a host has used.
    async fn run_for(&mut self, hosts: &Hosts, bytes: u64) -> Result<u64, Failure> {
        let mut peak = 0;
        while self.produced() < bytes {
            if let Some(ended) = self.tasks.try_join_next() {
                ended??;
            }
            sleep(Duration::from_millis(100)).await;
            peak = peak.max(hosts.disk_bytes());
        }
        Ok(peak)
    }

    /// Prints the rate and the latencies, and the bytes written if only three members wrote.
    async fn finish(mut self, phase: &str, has_three_members: bool) -> Result<(), Failure> {
        self.is_over.store(true, Ordering::Relaxed);
        let seconds = self.began.elapsed().as_secs_f64();
        let mut latencies = Vec::new();
        while let Some(of_task) = self.tasks.join_next().await {
            latencies.append(&mut of_task??);
        }
        latencies.sort_unstable();
        let at = |percent: usize| latencies.get(latencies.len().saturating_sub(1) * percent / 100).copied();
        let [median, p99, slowest] = [50, 99, 100].map(|percent| at(percent).unwrap_or_default());
        let produced = self.produced() as f64;
        println!("{phase}: {:.0} MB/s for {seconds:.0} s", produced / seconds / 1e6);
        let times = slowest.div_duration_f64(p99);
        println!(
            "  an append: median {median:.1?}, p99 {p99:.1?}, slowest {slowest:.1?} ({times:.1} times the p99)"
        );
        if let Some((before, now)) = self.written_before.zip(written_bytes()).filter(|_| has_three_members) {
            println!(
                "  bytes written per byte produced, by each member: {:.2}",
                (now - before) as f64 / 3.0 / produced
            );
        }
        Ok(())
    }
}

async fn produce(
    streams: Vec<Retained>,
    share: u64,
    batches: Arc<AtomicU64>,
    is_over: Arc<AtomicBool>,
) -> Result<Vec<Duration>, Failure> {
    let mut latencies = Vec::new();
    while !is_over.load(Ordering::Relaxed) {
        let number = batches.fetch_add(1, Ordering::Relaxed);
        // The small streams shift by one after each hundred batches, so that all get their part.
        let at =
            if number % 100 < share { 0 } else { 1 + (number / 100 + number) % (streams.len() as u64 - 1) };
        let began = Instant::now();
        streams[at as usize].stream.append(&BATCH).await?;
        latencies.push(began.elapsed());
    }
    Ok(latencies)
}

async fn trim(streams: Vec<Retained>, is_over: Arc<AtomicBool>) -> Result<Vec<Duration>, Failure> {
    while !is_over.load(Ordering::Relaxed) {
        sleep(TRIM_INTERVAL).await;
        for Retained { stream, bytes } in &streams {
            stream.trim(Keep::all().about(*bytes)).await?;
        }
    }
    Ok(Vec::new())
}

fn print_space(peak: u64, retained: u64) {
    let ratio = peak as f64 / retained as f64;
    println!("  most disk space: {} MiB for {} MiB retained ({ratio:.2} times)", peak >> 20, retained >> 20);
}

fn print_memory(when: &str) {
    if let Some(kibibytes) = anonymous_kibibytes() {
        println!("memory of all hosts {when}: {} MiB", kibibytes >> 10);
    }
}

async fn measure_restart(hosts: &mut Hosts, retained: u64) -> Result<(), Failure> {
    hosts.stop_last().await;
    let began = Instant::now();
    hosts.add().await?.open(1, StreamState::new()).await?.stream().offsets().await?;
    println!("restart of a follower with {} MiB, until it serves: {:.0?}", retained >> 20, began.elapsed());
    print_memory("afterwards");
    Ok(())
}

pub(crate) async fn of_one_stream() -> Result<(), Failure> {
    let bytes = arguments::number("--mebibytes", 2048_u64)? << 20;
    let mut hosts = Hosts::start().await?;
    let replica = hosts.create(1).await?;
    let streams = [Retained { stream: replica.stream(), bytes }];
    for (phase, produced) in [("a new log", bytes / 8), ("while the log grows", bytes - bytes / 8)] {
        let mut load = Load::start(&streams, 100);
        load.run_for(&hosts, produced).await?;
        load.finish(phase, true).await?;
        let offsets = replica.stream().offsets().await?;
        measure_restart(&mut hosts, (offsets.end - offsets.start) << 10).await?;
    }
    for phase in ["when retention begins", "while retention runs"] {
        let mut load = Load::start(&streams, 100);
        let peak = load.run_for(&hosts, bytes).await?;
        load.finish(phase, true).await?;
        print_space(peak, bytes);
    }
    let joiner = hosts.add().await?.open(1, StreamState::new()).await?;
    let load = Load::start(&streams, 100);
    replica.within(Duration::from_secs(1000)).set_members([1, 2, 3, 4], []).await?;
    load.finish("while a member is added", false).await?;
    println!("  it has got {} snapshots", joiner.status().await?.snapshots_received);
    hosts.shut_down().await;
    Ok(())
}

pub(crate) async fn of_mixed_retention() -> Result<(), Failure> {
    let bytes = arguments::number("--mebibytes", 2048_u64)? << 20;
    let share = arguments::number("--share", 10)?;
    let hosts = Hosts::start().await?;
    let mut streams = vec![Retained { stream: hosts.create(1).await?.stream(), bytes }];
    let mut load = Load::start(&streams, 100);
    load.run_for(&hosts, bytes).await?;
    load.finish("one stream is filled", true).await?;
    for group in 2..=SMALL_STREAMS + 1 {
        streams.push(Retained { stream: hosts.create(group).await?.stream(), bytes: SMALL_BYTES });
    }
    let retained = bytes + SMALL_STREAMS * SMALL_BYTES;
    for round in 1..=arguments::number("--rounds", 3)? {
        let mut load = Load::start(&streams, share);
        let peak = load.run_for(&hosts, retained).await?;
        load.finish(&format!("round {round}, with {share} % for the large stream"), true).await?;
        print_space(peak, retained);
    }
    hosts.shut_down().await;
    Ok(())
}
