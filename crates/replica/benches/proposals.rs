//! Compares the throughput of `seawall-replica` with that of a minimal loop around `Node`, for one
//! group and for a thousand.
//!
//! `cargo bench -p seawall-replica --bench proposals -- --seconds 4 --rounds 5`
//!
//! Each group has one member, so nothing is sent. The clients are tasks, and each waits for its
//! answer before it proposes again.

use std::collections::VecDeque;
use std::future::Future;
use std::sync::Arc;
use std::task::{Wake, Waker};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use seawall::raft::raft::eraftpb::ConfState;
use seawall::raft::{Apply, Node, NodeConfig, RaftLog, RaftOptions, drive_all};
use seawall_replica::{Host, InMemory, Replica};
use seawall_test_support::counting_allocator;
use tokio::sync::{Notify, mpsc, oneshot};

#[global_allocator]
static ALLOCATOR: counting_allocator::Counting = counting_allocator::Counting;

const DATA: usize = 256;
const TICK: Duration = Duration::from_millis(100);
/// A timeout that no proposal reaches.
const LONG: Duration = Duration::from_mins(1);

type Failure = Box<dyn std::error::Error + Send + Sync>;

fn main() -> Result<(), Failure> {
    let seconds = argument("--seconds", 4);
    let rounds = argument("--rounds", 5);
    let span = Duration::from_secs(seconds);
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    println!("{:<28} {:>14} {:>14} {:>8} {:>16}", "", "Node", "replica", "ratio", "heap a group");
    for (groups, clients) in [(1, 64), (1, 1), (1000, 1)] {
        let mut bare = Vec::new();
        let mut replica = Vec::new();
        let mut heap = Vec::new();
        for _ in 0..rounds {
            bare.push(runtime.block_on(with_node(groups, clients, span))?);
            let (rate, bytes) = runtime.block_on(with_replica(groups, clients, span))?;
            replica.push(rate);
            heap.push(bytes);
        }
        let ratio = median(bare.iter().zip(&replica).map(|(bare, replica)| replica / bare));
        let rates = format!(
            "{:>12.0}/s {:>12.0}/s {ratio:>8.2}",
            median(bare.into_iter()),
            median(replica.into_iter())
        );
        print!("{:<28} {rates}", format!("groups {groups}, clients of each {clients}"));
        // With a single group, the log's own memory would dominate.
        if groups > 1 {
            print!(" {:>12.1} KiB", median(heap.into_iter()) / 1024.0);
        }
        println!();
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

/// A client's handle on a group.
trait Group: Clone + Send + 'static {
    fn propose(&self, data: Vec<u8>) -> impl Future<Output = Result<(), Failure>> + Send;
}

/// Returns the answers per second.
async fn load<G: Group>(groups: Vec<G>, clients: u64, span: Duration) -> Result<f64, Failure> {
    let begun = Instant::now();
    let clients = groups.iter().flat_map(|group| (0..clients).map(|_| group.clone()));
    let running: Vec<_> = clients
        .map(|group| {
            tokio::spawn(async move {
                let mut answers = 0.0;
                while begun.elapsed() < span {
                    group.propose(vec![7; DATA]).await?;
                    answers += 1.0;
                }
                Ok::<_, Failure>(answers)
            })
        })
        .collect();
    let mut answers = 0.0;
    for client in running {
        answers += client.await??;
    }
    Ok(answers / begun.elapsed().as_secs_f64())
}

impl Group for Replica<InMemory<u64, Vec<u8>, ()>> {
    async fn propose(&self, data: Vec<u8>) -> Result<(), Failure> {
        Ok(self.propose(data).await?)
    }
}

/// Returns the throughput, and the heap memory of an idle group.
async fn with_replica(groups: u64, clients: u64, span: Duration) -> Result<(f64, f64), Failure> {
    let dir = tempfile::tempdir()?;
    let host = Host::start(dir.path(), RaftOptions::new().node_id(1), [(1, "127.0.0.1:0")]).await?;
    let before = counting_allocator::allocated();
    let mut replicas = Vec::new();
    for group in 1..=groups {
        let count = |count: &mut u64, _: Vec<u8>| *count += 1;
        replicas.push(host.open(group, InMemory::new(0, count)).await?);
    }
    // Each founding takes a few ticks.
    for batch in Vec::from_iter(1..=groups).chunks(64) {
        let mut foundings = tokio::task::JoinSet::new();
        for &group in batch {
            let host = host.clone();
            foundings.spawn(async move { host.init(group, [1]).await });
        }
        foundings.join_all().await.into_iter().collect::<Result<Vec<_>, _>>()?;
    }
    for replica in &replicas {
        replica.watch().wait_for(|view| view.leader == Some(1)).await?;
    }
    tokio::time::sleep(3 * TICK).await;
    let heap = (counting_allocator::allocated() - before) as f64 / groups as f64;
    let rate = load(replicas, clients, span).await?;
    host.shutdown().await;
    Ok((rate, heap))
}

/// A request to the loop: the group, the command, and the channel for the answer.
type Request = (usize, Vec<u8>, oneshot::Sender<()>);

#[derive(Clone)]
struct Client {
    group: usize,
    requests: mpsc::Sender<Request>,
}

impl Group for Client {
    async fn propose(&self, data: Vec<u8>) -> Result<(), Failure> {
        let (reply, answer) = oneshot::channel();
        self.requests.send((self.group, data, reply)).await.map_err(|_| "the loop has ended")?;
        Ok(answer.await?)
    }
}

/// The groups that the log has woken.
#[derive(Default)]
struct Rung {
    groups: Mutex<Vec<usize>>,
    notify: Notify,
}

struct Bell(usize, Arc<Rung>);

impl Wake for Bell {
    fn wake(self: Arc<Self>) {
        self.1.groups.lock().push(self.0);
        self.1.notify.notify_one();
    }
}

struct Member {
    node: Node,
    /// The clients that wait for an answer, in log order.
    waiting: VecDeque<oneshot::Sender<()>>,
    count: u64,
    has_work: bool,
}

async fn with_node(groups: u64, clients: u64, span: Duration) -> Result<f64, Failure> {
    let dir = tempfile::tempdir()?;
    let log = RaftOptions::new().first_start(true).node_id(1).open(dir.path())?;
    let rung = Arc::new(Rung::default());
    let members: Result<Vec<_>, _> = (0..groups as usize).map(|at| member(&log, at, &rung)).collect();
    let (requests, inbox) = mpsc::channel(4096);
    let running = tokio::spawn(run(members?, rung, inbox));
    let groups = (0..groups as usize).map(|group| Client { group, requests: requests.clone() }).collect();
    drop(requests);
    let rate = load(groups, clients, span).await?;
    running.await??;
    log.close()?;
    Ok(rate)
}

fn member(log: &RaftLog, at: usize, rung: &Arc<Rung>) -> Result<Member, Failure> {
    let storage = log.create_group(at as u64 + 1, ConfState::from((vec![1], vec![])))?;
    let mut node = Node::new(NodeConfig::new(1), storage)?;
    node.campaign()?;
    node.set_waker(&Waker::from(Arc::new(Bell(at, Arc::clone(rung)))));
    Ok(Member { node, waiting: VecDeque::new(), count: 0, has_work: true })
}

async fn run(
    mut members: Vec<Member>,
    rung: Arc<Rung>,
    mut inbox: mpsc::Receiver<Request>,
) -> Result<(), Failure> {
    let mut clock = tokio::time::interval(TICK);
    let mut requests = Vec::new();
    loop {
        tokio::select! {
            () = rung.notify.notified() => {}
            taken = inbox.recv_many(&mut requests, 512) => if taken == 0 { return Ok(()) },
            _ = clock.tick() => {
                for member in &mut members {
                    member.node.tick()?;
                    member.has_work = true;
                }
            }
        }
        for (group, data, reply) in requests.drain(..) {
            let member = &mut members[group];
            // Commands are applied in the order in which they were proposed.
            drop(member.node.propose(data, LONG)?);
            member.waiting.push_back(reply);
            member.has_work = true;
        }
        for group in std::mem::take(&mut *rung.groups.lock()) {
            members[group].has_work = true;
        }
        let has_work = |member: &mut Member| std::mem::take(&mut member.has_work);
        let working = members.iter_mut().filter_map(|member| has_work(member).then_some(&mut member.node));
        for out in drive_all(working).outputs {
            let member = &mut members[out.group as usize - 1];
            for apply in out.apply {
                let Apply::Entries(entries) = apply else { continue };
                for entry in entries.iter().filter(|entry| !entry.data.is_empty()) {
                    member.count += u64::from(entry.data.len() == DATA);
                    // The client may be gone.
                    member.waiting.pop_front().map(|reply| reply.send(()).ok());
                }
                if let Some(last) = entries.last() {
                    member.node.report_applied(last.index)?;
                    member.has_work = true;
                    rung.notify.notify_one();
                }
            }
        }
    }
}
