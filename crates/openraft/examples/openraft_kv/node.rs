//! One node: a log, and one member of each group on it.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::select_all;
use openraft::{Config, SnapshotPolicy};
use seawall_example_kv::args::{NodeArgs, SEGMENT};
use seawall_example_kv::fault::Fault;
use seawall_example_kv::trial::GROUPS;
use seawall_example_kv::{Fallible, cluster};
use seawall_openraft::{Log, LogOptions};
use tokio::net::TcpListener;

use crate::early::EarlyAck;
use crate::link::Network;
use crate::listen;
use crate::machine::Machine;
use crate::version::{BasicNode, Raft, Types};

/// The group that a key belongs to. All nodes run the same program, so they agree.
pub(crate) fn group_of(key: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    key.hash(&mut hasher);
    1 + hasher.finish() % GROUPS.len() as u64
}

/// One group on this node.
pub(crate) struct Member {
    pub(crate) raft: Raft,
    pub(crate) machine: Machine,
}

pub(crate) struct Node {
    pub(crate) id: u64,
    pub(crate) log: Log,
    pub(crate) recovered: Duration,
    pub(crate) members: BTreeMap<u64, Member>,
    /// All nodes that are members or may become members.
    pub(crate) peers: BTreeMap<u64, SocketAddr>,
    pub(crate) fault: Option<Fault>,
}

fn config() -> Fallible<Arc<Config>> {
    let config = Config {
        heartbeat_interval: 60,
        election_timeout_min: 300,
        election_timeout_max: 600,
        // Frequent, so that the crash test covers many snapshots.
        snapshot_policy: SnapshotPolicy::LogsSinceLast(100),
        max_in_snapshot_log_to_keep: 50,
        ..Config::default()
    };
    Ok(Arc::new(config.validate()?))
}

/// Runs a node until it is killed or fails.
pub(crate) fn run(args: NodeArgs) -> Fallible<()> {
    if args.managed {
        cluster::end_with_the_parent()?;
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    runtime.block_on(serve(args))
}

async fn serve(args: NodeArgs) -> Fallible<()> {
    std::fs::create_dir_all(&args.data)?;
    let begun = Instant::now();
    let options = LogOptions::new().node_id(args.id).first_start(args.first_start).wal(args.log_options());
    let log = options.purge_in_background(SEGMENT).open_async(args.data.join("log")).await?;
    let recovered = begun.elapsed();
    if args.first_start {
        // Once a group has voted, the first start cannot be repeated, so all must exist by then.
        for group in GROUPS {
            log.group::<Types>(group).await?;
        }
        log.sync().await?;
        eprintln!("the log is created: from now on, start without --first-start");
    }
    let mut members = BTreeMap::new();
    for group in GROUPS {
        members.insert(group, start(&args, &log, group).await?);
    }
    let ends = members.values().map(|member| {
        let raft = member.raft.clone();
        Box::pin(async move { raft.wait(None).metrics(|now| now.running_state.is_err(), "its end").await })
    });
    let end = select_all(ends.collect::<Vec<_>>());
    let listener = TcpListener::bind(args.listen).await.map_err(|e| format!("{}: {e}", args.listen))?;
    let node = Node { id: args.id, log, recovered, members, peers: args.peers, fault: args.fault };
    tokio::select! {
        done = listen::run(&listener, Arc::new(node)) => Ok(done?),
        (metrics, ..) = end => Ok(metrics?.running_state?),
    }
}

/// Starts this node's member of a group, and initializes the group if it is new.
async fn start(args: &NodeArgs, log: &Log, group: u64) -> Fallible<Member> {
    let machine = Machine::open(&args.data.join(format!("snapshot-{group}")))?;
    let store = log.group::<Types>(group).await?;
    let durable = machine.stored_in(&store).await?;
    let network = Network { group, peers: args.peers.clone() };
    let raft = match args.fault {
        Some(Fault::EarlyAnswers) => {
            Raft::new(args.id, config()?, network, EarlyAck::new(store), durable).await?
        }
        _ => Raft::new(args.id, config()?, network, store, durable).await?,
    };
    if !args.members.is_empty() && !raft.is_initialized().await? {
        let first: BTreeSet<_> = args.members.iter().collect();
        let first = args.peers.iter().filter(|(id, _)| first.contains(id));
        let first: BTreeMap<_, _> = first.map(|(id, address)| (*id, BasicNode::new(address))).collect();
        // Another member may have initialized the group first.
        drop(raft.initialize(first).await);
    }
    Ok(Member { raft, machine })
}
