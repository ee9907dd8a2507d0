//! Thousands of groups in one process, on one log and two runtime threads: the cost per group, and
//! the log's share of it.
//!
//! `cargo bench -p seawall-openraft --bench many_groups -- --groups 5000 --seconds 3 --rounds 3`
//!
//! Each group has one voter, so there is no network traffic. The first column is the log alone,
//! with the calls that openraft would make.

#[path = "../tests/support/mod.rs"]
mod support;

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use openraft::entry::RaftEntry as _;
use openraft::impls::leader_id_adv::LeaderId;
use openraft::storage::{RaftLogStorage as _, RaftLogStorageExt as _};
use openraft::type_config::alias::EntryOf;
use openraft::{Config, LogId, SnapshotPolicy, Vote};
use seawall_openraft::{GroupStore, Log, LogOptions};
use seawall_test_support::counting_allocator;

use support::network::{Member, Network};
use support::{Machine, Nodes};

#[global_allocator]
static ALLOCATOR: counting_allocator::Counting = counting_allocator::Counting;

/// Bytes of a command.
const DATA: usize = 256;

const ROWS: [(&str, &str); 5] = [
    ("heap a group", "KiB"),
    ("until all groups lead", "s"),
    ("entries a second", "thousand"),
    ("median write", "ms"),
    ("syncs an entry", ""),
];

type Failure = Box<dyn std::error::Error + Send + Sync>;
type Figures = [f64; ROWS.len()];

fn main() -> Result<(), Failure> {
    let groups = argument("--groups", 5000);
    let span = Duration::from_secs(argument("--seconds", 3));
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let mut columns: [Vec<Figures>; 2] = Default::default();
    for _ in 0..argument("--rounds", 3) {
        columns[0].push(runtime.block_on(log_alone(groups, span))?);
        columns[1].push(runtime.block_on(with_openraft(groups, span))?);
    }
    println!("{groups} groups");
    println!("{:<22}          {:>12} {:>12}", "", "log alone", "openraft");
    for (row, (name, unit)) in ROWS.iter().enumerate() {
        let [alone, openraft] = columns.each_ref().map(|rounds| median(rounds.iter().map(|r| r[row])));
        println!("{name:<22} {unit:<8} {alone:>12.3} {openraft:>12.3}");
    }
    Ok(())
}

fn argument(name: &str, default: u64) -> u64 {
    let mut args = std::env::args();
    args.find(|arg| arg == name).and_then(|_| args.next()?.parse().ok()).unwrap_or(default)
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.collect();
    values.sort_unstable_by(f64::total_cmp);
    values[values.len() / 2]
}

/// One group, seen from its client.
trait Group: Send + 'static {
    fn write(&mut self, data: String) -> impl Future<Output = Result<(), Failure>> + Send;
}

/// A group without openraft.
struct Alone {
    store: GroupStore<Nodes>,
    next: u64,
}

impl Group for Alone {
    async fn write(&mut self, data: String) -> Result<(), Failure> {
        let id = LogId::new(LeaderId { term: 1, node_id: 1 }, self.next);
        self.next += 1;
        self.store.blocking_append([EntryOf::<Nodes>::new_normal(id, data)]).await?;
        Ok(self.store.save_committed(Some(id)).await?)
    }
}

impl Group for Member {
    async fn write(&mut self, data: String) -> Result<(), Failure> {
        self.client_write(data).await?;
        Ok(())
    }
}

async fn log_alone(groups: u64, span: Duration) -> Result<Figures, Failure> {
    let dir = tempfile::tempdir()?;
    let log = LogOptions::new().first_start(true).node_id(1).open_async(dir.path()).await?;
    let heap = counting_allocator::allocated();
    let begun = Instant::now();
    let begin = (0..groups).map(async |id| {
        // The writes that openraft makes until a voter leads: the membership, two votes, and a
        // blank entry.
        let mut group = Alone { store: log.group(id).await?, next: 0 };
        group.write(String::new()).await?;
        group.store.save_vote(&Vote::new(1, 1)).await?;
        group.store.save_vote(&Vote::new_committed(1, 1)).await?;
        group.write(String::new()).await?;
        Ok::<_, Failure>(group)
    });
    let members = try_join_all(begin).await?;
    let first = [(counting_allocator::allocated() - heap) as f64, begun.elapsed().as_secs_f64()];
    let (figures, members) = under_load(&log, first, members, span).await?;
    drop(members);
    log.close().await?;
    Ok(figures)
}

async fn with_openraft(groups: u64, span: Duration) -> Result<Figures, Failure> {
    let config = Config { snapshot_policy: SnapshotPolicy::Never, ..Config::default() };
    let config = Arc::new(config.validate()?);
    let network = Network::default();
    let dir = tempfile::tempdir()?;
    let log = LogOptions::new().first_start(true).node_id(1).open_async(dir.path()).await?;
    let heap = counting_allocator::allocated();
    let begun = Instant::now();
    let begin = (0..groups).map(async |id| {
        let store = log.group(id).await?;
        let config = Arc::clone(&config);
        let member = Member::new(1, config, network.of(id), store, Machine::default()).await?;
        member.initialize(BTreeMap::from([(1, Default::default())])).await?;
        member.wait(None).current_leader(1, "the only voter").await?;
        Ok::<_, Failure>(member)
    });
    let members = try_join_all(begin).await?;
    let first = [(counting_allocator::allocated() - heap) as f64, begun.elapsed().as_secs_f64()];
    let (figures, members) = under_load(&log, first, members, span).await?;
    try_join_all(members.iter().map(|member| member.shutdown())).await?;
    drop(members);
    log.close().await?;
    Ok(figures)
}

/// Each group writes entries sequentially for `span`, and at least one.
async fn under_load<G: Group>(
    log: &Log,
    [heap, seconds]: [f64; 2],
    groups: Vec<G>,
    span: Duration,
) -> Result<(Figures, Vec<G>), Failure> {
    let count = groups.len() as f64;
    let syncs = || log.group_log().wal().stats().syncs;
    let before = syncs();
    let begun = Instant::now();
    let writers = groups.into_iter().map(|mut group| {
        tokio::spawn(async move {
            let mut took = Vec::new();
            while took.is_empty() || begun.elapsed() < span {
                let asked = Instant::now();
                group.write("x".repeat(DATA)).await?;
                took.push(asked.elapsed().as_secs_f64() * 1000.0);
            }
            Ok::<_, Failure>((group, took))
        })
    });
    let mut all = Vec::new();
    let mut groups = Vec::new();
    for writer in writers.collect::<Vec<_>>() {
        let (group, took) = writer.await??;
        groups.push(group);
        all.extend(took);
    }
    let entries = all.len() as f64;
    let syncs = (syncs() - before) as f64;
    let rate = entries / begun.elapsed().as_secs_f64() / 1000.0;
    Ok(([heap / count / 1024.0, seconds, rate, median(all.into_iter()), syncs / entries], groups))
}
