//! `ReadyLoop`, `Node` and snapshots. The baseline of a driver includes raft itself, on a
//! `MemStorage`.

use std::convert::Infallible;
use std::io::Write as _;
use std::time::Duration;

use raft::RawNode;
use raft::storage::MemStorage;
use seawall::raft::migration::OldGroup;
use seawall::raft::{GroupHandler, Node, NodeConfig, RaftLog, ReadyLoop, SafeStorage, Work, slog};
use seawall_test_support::raft::{conf, hard};

use crate::baseline::Step::{Commit, Files, Index, Read, Scan, Seek, Store};
use crate::logs::Interface::{self, Async, Blocking};
use crate::logs::{BATCH, Log, block_on, payload, raft_entry, raft_options};
use crate::reasons::{PREALLOCATION, SOME_PREALLOCATION};
use crate::report::Outcome;
use crate::run::{Case, Run, case};
use crate::writes::purge_job;

pub(crate) const CASES: &[Case] = &[
    case("ReadyLoop: start, elect and replay", "raft", |run| {
        let log = run.open_copy();
        let read = if run.kind.has_many { Seek(run.records) } else { Read(run.records) };
        let cost = run.cost_of(|| start(raft(&log), run.groups)).1;
        let job = [read, Commit { records: run.groups, syncs: 2 }];
        Outcome { cost, baseline: run.baseline_of(&job, || raft_in_memory(run.groups, 0)) }
    }),
    case("ReadyLoop: run_all", "raft", |run| {
        let log = run.new_log(run.kind.options());
        let mut members = start(raft(&log), run.groups);
        beside_raft(run, run.groups, || {
            for first in (0..proposals(run)).step_by(BATCH as usize) {
                (first..first + BATCH).for_each(|n| propose(&mut members[(n % run.groups) as usize], n));
                let busy = members.iter_mut().skip(first_busy(first, run.groups)).take(BATCH as usize);
                assert!(ReadyLoop::run_all(&mut Ignore, busy, 0).is_empty());
            }
        })
    })
    .needs(&[SOME_PREALLOCATION]),
    case("ReadyLoop: next", "raft-few", |run| one_ready_loop(run, Blocking)).needs(&[SOME_PREALLOCATION]),
    case("ReadyLoop: next, async", "raft-few", |run| one_ready_loop(run, Async)).needs(&[SOME_PREALLOCATION]),
    case("Node: propose and drive", "raft-few", |run| one_node(run, Blocking)).needs(&[SOME_PREALLOCATION]),
    case("Node: propose and drive, async", "raft-few", |run| one_node(run, Async))
        .needs(&[SOME_PREALLOCATION]),
    case("save small snapshots", "raft-many", |run| {
        let log = applied_log(run);
        let save = |id| raft(&log).group(id).unwrap().save_snapshot(1, conf(&[1]), payload(id)).unwrap();
        run.measure(&[Files(run.repeats())], || (1..=run.repeats()).for_each(save))
    }),
    case("stream a large snapshot in and out", "raft-few", |run| {
        let log = applied_log(run);
        let group = raft(&log).group(1).unwrap();
        run.measure(&[Store(run.bytes), Files(1), Scan(run.bytes)], || {
            let mut sink = group.snapshot_sink(1, &conf(&[1])).unwrap();
            (0..run.bytes >> 16).for_each(|_| sink.write_all(&[7; 1 << 16]).unwrap());
            sink.finish().unwrap();
            std::io::copy(&mut group.snapshot_source().unwrap().unwrap(), &mut std::io::sink()).unwrap()
        })
    }),
    case("compact all Raft groups and purge", "raft", |run| {
        let log = applied_log(run);
        let last = run.records / run.groups;
        run.measure(&purge_job(run), || {
            let mut batch = raft(&log).batch();
            for id in 1..=run.groups {
                batch.snapshots_on_demand(id, last, 1).unwrap();
                batch.compact(id, last).unwrap();
            }
            raft(&log).commit(batch).unwrap();
            raft(&log).purge().unwrap()
        })
    }),
    case("migrate from another Storage", "raft", migrate).needs(&[PREALLOCATION]),
];

type Member = (RawNode<SafeStorage>, ReadyLoop);

struct Ignore;

impl GroupHandler for Ignore {
    type Member = Member;
    type Error = Infallible;

    fn parts((raw, ready_loop): &mut Member) -> (&mut ReadyLoop, &mut RawNode<SafeStorage>) {
        (ready_loop, raw)
    }

    fn handle(&mut self, _: &mut Member, _: Work) -> Result<(), Infallible> {
        Ok(())
    }

    fn snapshot(&mut self, _: &mut Member) -> Option<Vec<u8>> {
        None
    }
}

fn raft(log: &Log) -> &RaftLog {
    log.as_raft().unwrap()
}

fn logger() -> slog::Logger {
    slog::Logger::root(slog::Discard, slog::o!())
}

pub(crate) fn proposals(run: &Run<'_>) -> u64 {
    run.records / 5
}

/// A copy of the log in which every entry is applied.
pub(crate) fn applied_log(run: &Run<'_>) -> Log {
    let log = run.open_copy();
    let mut batch = raft(&log).batch();
    (1..=run.groups).for_each(|id| batch.set_applied(id, run.records / run.groups, 1).unwrap());
    raft(&log).commit(batch).unwrap();
    log
}

fn start(log: &RaftLog, groups: u64) -> Vec<Member> {
    let logger = logger();
    let start = |id| ReadyLoop::start(&ReadyLoop::config(1), log.group(id).unwrap(), &logger).unwrap();
    let mut members: Vec<Member> = (1..=groups).map(start).collect();
    members.iter_mut().for_each(|(raw, ready_loop)| ready_loop.campaign(raw).unwrap());
    assert!(ReadyLoop::run_all(&mut Ignore, &mut members, 0).is_empty());
    members
}

fn propose((raw, ready_loop): &mut Member, number: u64) {
    ready_loop.propose(raw, Vec::new(), payload(number).to_vec()).unwrap();
}

/// The first of the groups that get a proposal in the batch that begins with this one.
fn first_busy(proposal: u64, groups: u64) -> usize {
    if groups > BATCH { (proposal % groups) as usize } else { 0 }
}

fn beside_raft(run: &Run<'_>, groups: u64, work: impl FnOnce()) -> Outcome {
    let job = [Commit { records: proposals(run), syncs: proposals(run) / BATCH }];
    Outcome {
        cost: run.cost_of(work).1,
        baseline: run.baseline_of(&job, || raft_in_memory(groups, proposals(run))),
    }
}

/// Elects a single voter in each group, and commits the proposals in batches.
pub(crate) fn raft_in_memory(groups: u64, proposals: u64) {
    fn handle_ready(raw: &mut RawNode<MemStorage>) {
        while raw.has_ready() {
            let ready = raw.ready();
            raw.store().wl().append(ready.entries()).unwrap();
            raw.advance(ready);
            raw.advance_apply();
        }
    }
    let logger = logger();
    let start = |_| {
        let storage = MemStorage::new_with_conf_state(conf(&[1]));
        let mut raw = RawNode::new(&ReadyLoop::config(1), storage, &logger).unwrap();
        raw.campaign().unwrap();
        handle_ready(&mut raw);
        raw
    };
    let mut all: Vec<_> = (0..groups).map(start).collect();
    for first in (0..proposals).step_by(BATCH as usize) {
        for number in first..first + BATCH {
            all[(number % groups) as usize].propose(Vec::new(), payload(number).to_vec()).unwrap();
        }
        all.iter_mut().skip(first_busy(first, groups)).take(BATCH as usize).for_each(handle_ready);
    }
}

fn one_ready_loop(run: &Run<'_>, interface: Interface) -> Outcome {
    let log = run.new_log(run.kind.options());
    let mut member = start(raft(&log), 1).remove(0);
    beside_raft(run, 1, || {
        for first in (0..proposals(run)).step_by(BATCH as usize) {
            (first..first + BATCH).for_each(|number| propose(&mut member, number));
            let (raw, ready_loop) = &mut member;
            match interface {
                Blocking => while ready_loop.next(raw).unwrap().is_some() {},
                Async => while block_on(ready_loop.next_async(raw)).unwrap().is_some() {},
            }
        }
    })
}

fn one_node(run: &Run<'_>, interface: Interface) -> Outcome {
    let log = run.new_log(run.kind.options());
    let mut node = Node::new(NodeConfig::new(1), raft(&log).group(1).unwrap()).unwrap();
    let apply_all = |node: &mut Node| {
        while node.status().applied < node.last_index() {
            let output = match interface {
                Blocking => node.wait_durable(),
                Async => block_on(node.drive_async()),
            };
            output.unwrap().apply.iter().for_each(|apply| node.report_applied(apply.last().0).unwrap());
        }
    };
    node.campaign().unwrap();
    apply_all(&mut node);
    beside_raft(run, 1, || {
        for first in (0..proposals(run)).step_by(BATCH as usize) {
            let propose = |n| node.propose(payload(n).to_vec(), Duration::from_mins(10)).unwrap();
            let pending: Vec<_> = (first..first + BATCH).map(propose).collect();
            apply_all(&mut node);
            pending.into_iter().for_each(|proposal| _ = proposal.wait().unwrap());
        }
    })
}

fn migrate(run: &Run<'_>) -> Outcome {
    let last = run.records / run.groups;
    let fill = |id| {
        let storage = MemStorage::new_with_conf_state(conf(&[1]));
        storage
            .wl()
            .append(&Vec::from_iter((1..=last).map(|index| raft_entry(index, id * last + index))))
            .unwrap();
        storage.wl().set_hardstate(hard(1, 1, last));
        storage
    };
    let stores: Vec<MemStorage> = (1..=run.groups).map(fill).collect();
    let groups: Vec<_> =
        stores.iter().zip(1..).map(|(storage, id)| OldGroup { id, storage, applied: 0 }).collect();
    let (new, old) = (run.empty_dir(), run.empty_dir());
    // A migration reads its copy back, and compares it.
    let job =
        [Commit { records: run.records, syncs: run.records / BATCH }, Read(run.records), Index(run.groups)];
    run.measure(&job, || raft_options(run.kind.options()).migrate(new, old, &groups).unwrap())
}
