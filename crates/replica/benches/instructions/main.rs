//! Commits commands in groups of three replicas without a network, so that
//! `benches/instructions.sh` can count their instructions.
//!
//! `instructions GROUPS ROUNDS`. Each round commits one command in each group.
//!
//! The three hosts share one thread. Their clock is paused, and this program advances it by the
//! time that a round takes at full speed. Callgrind's slowness therefore adds no ticks and no
//! elections.

mod apply_time;

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use seawall::raft::RaftOptions;
use seawall_replica::{Host, HostOptions, InMemory, Replica, Transport};
use tokio::io::{DuplexStream, duplex};
use tokio::sync::{Mutex, mpsc};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::advance;

type Failure = Box<dyn std::error::Error + Send + Sync>;
type Counter = Replica<InMemory<u64, Vec<u8>, ()>>;

const MEMBERS: [u64; 3] = [1, 2, 3];
const COMMAND_BYTES: usize = 256;
const PIPE_BYTES: usize = 1 << 20;

/// The time of a round, as the benchmark `cluster` measures it with a client for each group.
const ROUND_TIME: Duration = Duration::from_micros(400);
const ROUND_TIME_PER_GROUP: Duration = Duration::from_micros(30);

/// A new replica applies its first commands on the blocking pool.
const WARM_UP_ROUNDS: u32 = 24;

/// Valgrind supports fewer threads than tokio would start.
const BLOCKING_THREADS: usize = 16;

/// The step by which the clock advances while the groups elect their leaders.
const SETUP_STEP: Duration = Duration::from_millis(5);

/// Connects the hosts by pipes in memory. A host's address is its id.
struct Pipes {
    listeners: Arc<BTreeMap<String, mpsc::UnboundedSender<DuplexStream>>>,
    incoming: Mutex<mpsc::UnboundedReceiver<DuplexStream>>,
}

impl Transport for Pipes {
    type Stream = DuplexStream;

    fn is_local(&self) -> bool {
        true
    }

    async fn connect(&self, address: &str) -> io::Result<DuplexStream> {
        let listener = self.listeners.get(address).ok_or(io::ErrorKind::NotFound)?;
        let (own, theirs) = duplex(PIPE_BYTES);
        listener.send(theirs).map_err(|_| io::ErrorKind::ConnectionRefused)?;
        Ok(own)
    }

    async fn accept(&self) -> io::Result<DuplexStream> {
        self.incoming.lock().await.recv().await.ok_or(io::ErrorKind::NotConnected.into())
    }
}

async fn start_hosts(dir: &Path) -> Result<Vec<Host>, Failure> {
    let mut listeners = BTreeMap::new();
    let mut receivers = Vec::new();
    for id in MEMBERS {
        let (listener, receiver) = mpsc::unbounded_channel();
        listeners.insert(id.to_string(), listener);
        receivers.push(receiver);
    }
    let listeners = Arc::new(listeners);
    let mut hosts = Vec::new();
    for (id, receiver) in MEMBERS.into_iter().zip(receivers) {
        let log = RaftOptions::new().create_by_default().node_id(id).open(dir.join(id.to_string()))?;
        let pipes = Pipes { listeners: Arc::clone(&listeners), incoming: Mutex::new(receiver) };
        let options = HostOptions::new().transport(pipes).drivers(1);
        hosts.push(options.start(log, MEMBERS.map(|id| (id, id.to_string()))).await?);
    }
    Ok(hosts)
}

/// Returns the leader's replica of each group.
async fn start_groups(hosts: &[Host], groups: u32) -> Result<Vec<Counter>, Failure> {
    let mut replicas = Vec::new();
    for group in 1..=u64::from(groups) {
        let mut of_group = BTreeMap::new();
        for (id, host) in MEMBERS.into_iter().zip(hosts) {
            let counter = InMemory::new(0, |count: &mut u64, _: Vec<u8>| {
                apply_time::hide();
                *count += 1;
            });
            of_group.insert(id, host.open(group, counter).await?);
        }
        hosts[0].init(group, MEMBERS).await?;
        replicas.push(of_group);
    }
    let mut leaders = Vec::new();
    for mut of_group in replicas {
        let first = of_group.get(&MEMBERS[0]).ok_or("a group has no replica")?;
        first.propose(Vec::new()).await?;
        let leader = first.watch().borrow().leader;
        leaders.push(leader.and_then(|id| of_group.remove(&id)).ok_or("a group has no leader")?);
    }
    Ok(leaders)
}

/// Runs a client for each group. The client of the first group advances the clock.
async fn commit_commands(leaders: &[Counter], rounds: u32) -> Result<(), Failure> {
    let round_time = ROUND_TIME + ROUND_TIME_PER_GROUP * u32::try_from(leaders.len())?;
    let mut clients = JoinSet::new();
    for (position, leader) in leaders.iter().cloned().enumerate() {
        clients.spawn(async move {
            for _ in 0..rounds {
                leader.propose(vec![0x5a; COMMAND_BYTES]).await?;
                if position == 0 {
                    advance(round_time).await;
                }
            }
            Ok::<_, Failure>(())
        });
    }
    clients.join_all().await.into_iter().collect()
}

/// Advances the clock, but leaves the logs time for their syncs.
async fn run_clock_during_setup() {
    while spawn_blocking(|| std::thread::sleep(SETUP_STEP)).await.is_ok() {
        advance(SETUP_STEP).await;
    }
}

/// Callgrind counts from a call of this function to the next one.
#[inline(never)]
fn counting_boundary() {
    std::hint::black_box(());
}

fn main() -> Result<(), Failure> {
    let mut numbers = std::env::args().filter_map(|word| word.parse::<u32>().ok());
    let (Some(groups), Some(rounds)) = (numbers.next(), numbers.next()) else {
        return Err("instructions GROUPS ROUNDS".into());
    };
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().start_paused(true).max_blocking_threads(BLOCKING_THREADS);
    runtime.build()?.block_on(run(groups, rounds))
}

async fn run(groups: u32, rounds: u32) -> Result<(), Failure> {
    // While a blocking task runs, tokio does not advance a paused clock by itself.
    let (_is_running, ended) = std::sync::mpsc::channel::<()>();
    spawn_blocking(move || ended.recv());

    let dir = tempfile::tempdir()?;
    let clock = tokio::spawn(run_clock_during_setup());
    let hosts = start_hosts(dir.path()).await?;
    let leaders = start_groups(&hosts, groups).await?;
    commit_commands(&leaders, WARM_UP_ROUNDS).await?;
    clock.abort();

    counting_boundary();
    commit_commands(&leaders, rounds).await?;
    counting_boundary();
    Ok(())
}
