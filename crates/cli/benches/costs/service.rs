//! A host of `seawall-replica` whose groups have one member. Its own benchmark `cluster` measures
//! three hosts. The baseline includes raft itself.

use std::hint::black_box;
use std::path::Path;

use seawall_replica::{Host, HostOptions, InMemory, Replica, StateMachine, StreamState};
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use crate::baseline::Step::{Commit, Files, Index, Print, Read};
use crate::commands::command;
use crate::logs::{BATCH, payload, raft_options};
use crate::raft_drivers::{proposals, raft_in_memory};
use crate::reasons::{EARLY_SYNCS, SOME_PREALLOCATION};
use crate::report::Outcome;
use crate::run::{Case, Run, case};

/// The messages in each append to a replicated stream.
const MESSAGES: u64 = 100;

pub(crate) const CASES: &[Case] = &[
    case("host: propose", "raft", |run| {
        let service = Service::found(run, &run.empty_dir(), counter);
        let job = [Commit { records: proposals(run), syncs: proposals(run) / BATCH }];
        let cost = run.cost_of(|| service.propose(proposals(run))).1;
        let baseline = run.baseline_of(&job, || {
            raft_in_memory(groups(run), proposals(run));
            service.ask_a_task(proposals(run));
        });
        Outcome { cost, baseline }
    })
    .needs(&[SOME_PREALLOCATION, EARLY_SYNCS]),
    case("host: linearizable reads", "raft", |run| {
        let service = Service::found(run, &run.empty_dir(), counter);
        let read_all =
            || service.each(proposals(run), async |replica, _| replica.read(|_| ()).await.unwrap());
        // Raft confirms its leadership once for each group and round, as it commits an entry.
        let rounds = proposals(run) / BATCH;
        let in_raft = || {
            raft_in_memory(groups(run), rounds * groups(run).next_multiple_of(BATCH));
            service.ask_a_task(proposals(run));
        };
        Outcome {
            cost: run.cost_of(read_all).1,
            baseline: run.baseline_of(&[Index(proposals(run))], in_raft),
        }
    }),
    case("host: restart and replay", "raft", |run| {
        let dir = run.empty_dir();
        Service::found(run, &dir, counter).propose(proposals(run));
        let restart = || {
            let service = Service::start(run, &dir, counter);
            service.each(groups(run), async |replica, _| replica.read(|_| ()).await.unwrap());
            service
        };
        let job = [Read(2 * proposals(run)), Commit { records: groups(run), syncs: 2 }, Files(2)];
        let cost = run.cost_of(restart).1;
        Outcome { cost, baseline: run.baseline_of(&job, || raft_in_memory(groups(run), proposals(run))) }
    })
    .needs(&[SOME_PREALLOCATION, EARLY_SYNCS]),
    case("host: append to streams, and read them", "raft", |run| {
        let service = Service::found(run, &run.empty_dir(), StreamState::new);
        let appends = run.records / 5 / MESSAGES;
        let job = [Commit { records: run.records / 5, syncs: appends / 10 }, Read(run.records / 5)];
        run.measure(&job, || {
            service.each(appends, async |replica, number| {
                let messages = Vec::from_iter((0..MESSAGES).map(|n| payload(number * MESSAGES + n)));
                let offsets = replica.stream().append(&messages).await.unwrap();
                black_box(replica.stream().read(offsets.start, 1).await.unwrap());
            });
        })
    })
    .needs(&[SOME_PREALLOCATION]),
    case("seawall cluster status", "raft-many", |run| {
        let service = Service::found(run, &run.empty_dir(), counter);
        let line = format!("cluster status --endpoints {}", service.endpoint);
        // The host prints each group, and the CLI parses it.
        command(run, &[Print(20 * groups(run))], &line, &run.dir())
    }),
];

/// A tenth of the other layers' groups, because each founding takes a few ticks.
fn groups(run: &Run<'_>) -> u64 {
    if run.kind.has_many { run.groups / 10 } else { run.groups }
}

type Counter = InMemory<u64, String, ()>;

fn counter() -> Counter {
    InMemory::new(0, |count, _| *count += 1)
}

struct Service<M: StateMachine> {
    host: Host,
    replicas: Vec<Replica<M>>,
    endpoint: String,
    runtime: Runtime,
}

impl<M: StateMachine> Service<M> {
    fn start(run: &Run<'_>, dir: &Path, new: fn() -> M) -> Service<M> {
        let runtime = Runtime::new().unwrap();
        let endpoint = seawall_test_support::ports::free_address();
        let options = HostOptions::new().admin(&endpoint);
        let starting = options.start_in(dir, raft_options(run.kind.options()), [(1, "127.0.0.1:0")]);
        let host = runtime.block_on(starting).unwrap();
        let open = |group| runtime.block_on(host.open(group, new())).unwrap();
        Service { replicas: (1..=groups(run)).map(open).collect(), host, endpoint, runtime }
    }

    fn found(run: &Run<'_>, dir: &Path, new: fn() -> M) -> Service<M> {
        let service = Service::start(run, dir, new);
        let host = service.host.clone();
        service.each(groups(run), move |replica, number| {
            let host = host.clone();
            async move {
                host.init(number + 1, [1]).await.unwrap();
                replica.read(|_| ()).await.unwrap();
            }
        });
        service
    }

    /// The least that a service does for this many calls: one task answers them all.
    fn ask_a_task(&self, calls: u64) {
        let (requests, mut queue) = mpsc::unbounded_channel::<oneshot::Sender<()>>();
        self.runtime.spawn(async move {
            while let Some(caller) = queue.recv().await {
                caller.send(()).unwrap();
            }
        });
        self.each(calls, |_, _| {
            let (caller, answer) = oneshot::channel();
            requests.send(caller).unwrap();
            async move { answer.await.unwrap() }
        });
    }

    /// Makes this many calls, spread over the groups, a batch at a time.
    fn each<F>(&self, calls: u64, call: impl Fn(Replica<M>, u64) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.runtime.block_on(async {
            for first in (0..calls).step_by(BATCH as usize) {
                let replica = |number: u64| self.replicas[number as usize % self.replicas.len()].clone();
                let batch = (first..calls.min(first + BATCH)).map(|number| call(replica(number), number));
                JoinSet::from_iter(batch).join_all().await;
            }
        });
    }
}

impl Service<Counter> {
    fn propose(&self, commands: u64) {
        self.runtime.block_on(async {
            for first in (0..commands).step_by(BATCH as usize) {
                let submit = |number: u64| {
                    let command = String::from_utf8(payload(number).to_vec()).unwrap();
                    self.replicas[number as usize % self.replicas.len()].submit(command).unwrap()
                };
                for mut proposal in Vec::from_iter((first..first + BATCH).map(submit)) {
                    proposal.answer().await.unwrap();
                }
            }
        });
    }
}

impl<M: StateMachine> Drop for Service<M> {
    fn drop(&mut self) {
        self.runtime.block_on(self.host.clone().shutdown());
    }
}
