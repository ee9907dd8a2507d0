//! Measures how long clients cannot write when a single event hits an otherwise healthy cluster.
//!
//! One node leads every group, and the event hits that node. Writers at each node continuously put
//! the same few keys and follow redirects. The result is the longest time in which some key had no
//! acknowledged write.

use std::fs;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::Fallible;
use crate::admin::Operator;
use crate::args::Args;
use crate::client::Client;
use crate::cluster::{Cluster, Disks};
use crate::disk::DiskFault;
use crate::kind::Kind;
use crate::network::Network;
use crate::wire::{Answer, Request};

/// Enough keys to have one in every group.
const KEYS: usize = 12;
/// A writer tries another node after this timeout. The other writers of its key time out at other
/// moments.
const ANSWER_WITHIN: Duration = Duration::from_millis(200);
const PAUSE: Duration = Duration::from_millis(5);
const SETTLE_WITHIN: Duration = Duration::from_mins(1);
const CALM: Duration = Duration::from_millis(700);
/// The duration of an event that does not end by itself.
const LASTS: Duration = Duration::from_secs(4);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    Nothing,
    LeaderKilled,
    LeaderPaused,
    LeaderCutOff,
    FollowerCutOff,
    SlowDisk,
    FullDisk,
    Restarts,
    PlannedRestarts,
}

const EVENTS: [(Event, &str); 9] = [
    (Event::Nothing, "nothing"),
    (Event::LeaderKilled, "the leader is killed"),
    (Event::LeaderPaused, "the leader is paused"),
    (Event::LeaderCutOff, "the leader is cut off from the others"),
    (Event::FollowerCutOff, "a follower is cut off from the others"),
    (Event::SlowDisk, "syncs of the leader's disk hang"),
    (Event::FullDisk, "the leader's disk is full"),
    (Event::Restarts, "each node is killed and started, one after the other"),
    (Event::PlannedRestarts, "the same, after it has handed over its leadership"),
];

/// When writes to one key were acknowledged, in microseconds since the beginning.
#[derive(Default)]
struct Pulse {
    last: AtomicU64,
    longest: AtomicU64,
}

impl Pulse {
    fn beat(&self, now: Duration) {
        let now = now.as_micros() as u64;
        let last = self.last.fetch_max(now, Ordering::Relaxed);
        self.longest.fetch_max(now.saturating_sub(last), Ordering::Relaxed);
    }
}

/// Measures each event this many times, and prints a row for it.
pub(crate) fn run(kind: Kind, times: usize, args: &Args) -> Fallible<()> {
    let dir = tempfile::Builder::new().prefix("torture-outages-").tempdir()?;
    println!("{}, {times} times each\n\n| what happens | median | worst |\n|---|---|---|", kind.name());
    for (event, what) in EVENTS {
        // Use in-memory disks only for this event, because their syncs take no time.
        let are_small = event == Event::FullDisk;
        let disks = Disks { are_small, have_standbys: args.standbys, compress: args.compress };
        let place = dir.path().join(format!("{event:?}"));
        fs::create_dir(&place)?;
        let cluster =
            Cluster::new(kind, kind.program(args.programs.as_deref())?, &place, None, disks, false)?;
        let mut pauses = Trials::new(cluster).run(event, times)?;
        pauses.sort_unstable();
        let at = |n: usize| pauses.get(n).copied().unwrap_or_default().as_millis();
        println!("| {what} | {} ms | {} ms |", at(pauses.len() / 2), at(pauses.len() - 1));
    }
    Ok(())
}

/// One cluster, under load.
struct Trials {
    cluster: Cluster,
    operator: Operator,
    pulses: Vec<Pulse>,
    begun: Instant,
    is_over: AtomicBool,
}

impl Trials {
    fn new(cluster: Cluster) -> Self {
        let operator = Operator::new(cluster.kind, &cluster.network, &cluster.members);
        let pulses = (0..KEYS).map(|_| Pulse::default()).collect();
        Trials { cluster, operator, pulses, begun: Instant::now(), is_over: AtomicBool::new(false) }
    }

    fn run(self, event: Event, times: usize) -> Fallible<Vec<Duration>> {
        let Trials { mut cluster, mut operator, pulses, begun, is_over } = self;
        let network = std::sync::Arc::clone(&cluster.network);
        thread::scope(|scope| {
            for (n, pulse) in pulses.iter().enumerate() {
                for node in cluster.members.all() {
                    let network = &network;
                    let is_over = &is_over;
                    scope.spawn(move || write(network, n, node, || pulse.beat(begun.elapsed()), is_over));
                }
            }
            let mut measure = || -> Fallible<Duration> {
                let leader = settle(&mut cluster, &mut operator, &pulses, begun)?;
                pulses.iter().for_each(|pulse| pulse.longest.store(0, Ordering::Relaxed));
                happen(&mut cluster, &mut operator, event, leader)?;
                let longest = pulses.iter().map(|pulse| {
                    pulse.beat(begun.elapsed());
                    pulse.longest.load(Ordering::Relaxed)
                });
                Ok(Duration::from_micros(longest.max().unwrap_or_default()))
            };
            let done = (0..times).map(|_| measure()).collect();
            is_over.store(true, Ordering::Relaxed);
            done
        })
    }
}

/// Puts a key repeatedly, starting at `node` each time.
fn write(network: &Network, key: usize, node: u64, beat: impl Fn(), is_over: &AtomicBool) {
    let mut client = Client::new(network.nodes());
    let request = Request::Put { key: format!("key {key}"), value: vec![b'.'; 1000] };
    while !is_over.load(Ordering::Relaxed) {
        let answer = match client.ask(node, &request, ANSWER_WITHIN) {
            Ok(Answer::GoTo { leader }) if leader != 0 => client.ask(leader, &request, ANSWER_WITHIN),
            answer => answer,
        };
        if answer == Ok(Answer::Done) {
            beat();
        }
        thread::sleep(PAUSE);
    }
}

/// Waits until all nodes run and all groups are led by the same one, and writes flow. Returns that
/// node.
fn settle(cluster: &mut Cluster, operator: &mut Operator, pulses: &[Pulse], begun: Instant) -> Fallible<u64> {
    cluster.exited()?;
    let members = cluster.members.all();
    members.iter().try_for_each(|id| cluster.start(*id))?;
    let leader = cluster.members.next(0);
    operator.order(&format!("lead {leader}"), SETTLE_WITHIN)?;
    let end = Instant::now() + SETTLE_WITHIN;
    loop {
        pulses.iter().for_each(|pulse| pulse.longest.store(0, Ordering::Relaxed));
        thread::sleep(CALM);
        let now = begun.elapsed().as_micros() as u64;
        let is_calm = |pulse: &Pulse| {
            let pause =
                pulse.longest.load(Ordering::Relaxed).max(now - pulse.last.load(Ordering::Relaxed).min(now));
            Duration::from_micros(pause) < CALM / 2
        };
        if pulses.iter().all(is_calm) {
            return Ok(leader);
        }
        if Instant::now() > end {
            return Err(format!("writes do not flow again within {SETTLE_WITHIN:?}").into());
        }
    }
}

/// Triggers the event, and then undoes it.
fn happen(cluster: &mut Cluster, operator: &mut Operator, event: Event, leader: u64) -> Fallible<()> {
    let follower = cluster.members.next(leader);
    match event {
        Event::Nothing => thread::sleep(LASTS),
        Event::LeaderKilled => {
            cluster.kill(leader)?;
            thread::sleep(LASTS);
        }
        Event::LeaderPaused => {
            cluster.pause(leader, true)?;
            thread::sleep(LASTS);
            cluster.pause(leader, false)?;
        }
        Event::LeaderCutOff | Event::FollowerCutOff => {
            let victim = if event == Event::LeaderCutOff { leader } else { follower };
            cluster.network.cut(true, |from, to| from == victim || to == victim);
            thread::sleep(LASTS);
            cluster.network.cut(false, |_, _| true);
        }
        Event::SlowDisk => {
            let hangs = cluster.inject(leader, DiskFault::SlowSync(LASTS * 2))?;
            thread::sleep(LASTS * 2);
            drop(hangs);
        }
        Event::FullDisk => {
            let disk = cluster.disk(leader).ok_or("no file system can be mounted here")?;
            disk.fill()?;
            // The log uses up its preallocated space first.
            thread::sleep(LASTS * 4);
            disk.free()?;
        }
        Event::Restarts | Event::PlannedRestarts => {
            for id in cluster.members.all() {
                if event == Event::PlannedRestarts {
                    let other = cluster.members.next(id);
                    operator.order(&format!("lead {other}"), SETTLE_WITHIN)?;
                }
                cluster.kill(id)?;
                cluster.start(id)?;
                thread::sleep(LASTS / 2);
            }
        }
    }
    Ok(())
}
