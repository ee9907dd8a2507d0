//! The store for openraft, with the calls that openraft makes. The store for 0.9 has the same code.

use std::hint::black_box;
use std::path::Path;

use openraft::entry::RaftEntry as _;
use openraft::impls::leader_id_adv::LeaderId;
use openraft::storage::{IOFlushed, RaftLogStorage as _};
use openraft::type_config::alias::EntryOf;
use openraft::{LogId, RaftLogReader as _, Vote};
use seawall_openraft::{GroupStore, Log, LogOptions};

use crate::baseline::Step::{Commit, Index, Read, Seek, Serialize};
use crate::logs::{BATCH, block_on, payload};
use crate::reasons::{EARLY_SYNCS, HAND_OFF, HAND_OFF_FOR_EACH_GROUP, PREALLOCATION, ROUND_TRIP, SEARCH};
use crate::run::{Case, Run, case};
use crate::writes::{open_job, single_commits};

openraft::declare_raft_types!(Types: D = String, R = ());

pub(crate) const CASES: &[Case] = &[
    case("openraft: append", "raft", |run| {
        let (log, mut stores) = open(run, &run.empty_dir());
        let commit = Commit { records: run.records, syncs: run.records / BATCH };
        let job = [Serialize(run.records), commit, Index(run.records)];
        run.measure(&job, || append(run, &log, &mut stores))
    })
    .needs(&[PREALLOCATION, EARLY_SYNCS, ROUND_TRIP]),
    case("openraft: save votes", "raft", |run| {
        let (_log, mut stores) = open(run, &run.empty_dir());
        run.measure(&[single_commits(run)], || {
            for term in 1..=run.repeats() {
                block_on(stores[(term % run.groups) as usize].save_vote(&Vote::new(term, 1))).unwrap();
            }
        })
    })
    .needs(&[HAND_OFF]),
    case("openraft: read every group", "raft", |run| {
        let (log, mut stores) = open(run, &run.empty_dir());
        append(run, &log, &mut stores);
        let read = if run.kind.has_many { Seek(run.records) } else { Read(run.records) };
        run.measure(&[read, Serialize(run.records)], || {
            for store in &mut stores {
                let mut reader = block_on(store.get_log_reader());
                for first in (0..run.records / run.groups).step_by(BATCH as usize) {
                    black_box(block_on(reader.try_get_log_entries(first..first + BATCH)).unwrap());
                }
            }
        })
    }),
    case("openraft: open every group", "raft", |run| {
        let dir = run.empty_dir();
        let (log, mut stores) = open(run, &dir);
        append(run, &log, &mut stores);
        block_on(log.close()).unwrap();
        drop((log, stores));
        run.measure(&[&open_job(run)[..], &[Seek(run.groups)]].concat(), || {
            let (log, mut stores) = open(run, &dir);
            stores.iter_mut().for_each(|store| drop(block_on(store.get_log_state()).unwrap()));
            (log, stores)
        })
    })
    .needs(&[SEARCH, HAND_OFF_FOR_EACH_GROUP]),
];

fn open(run: &Run<'_>, dir: &Path) -> (Log, Vec<GroupStore<Types>>) {
    let options = LogOptions::new().first_start(true).node_id(1).durable_state_machines(true);
    let log = options.wal(run.kind.options()).open(dir).unwrap();
    let stores = (1..=run.groups).map(|id| log.group_blocking(id).unwrap()).collect();
    (log, stores)
}

/// Spreads the records over the groups as the other layers do, and waits after each batch.
fn append(run: &Run<'_>, log: &Log, stores: &mut [GroupStore<Types>]) {
    let entry = |number: u64| {
        let id = LogId::new(LeaderId { term: 1, node_id: 1 }, number / run.groups);
        EntryOf::<Types>::new_normal(id, String::from_utf8(payload(number).to_vec()).unwrap())
    };
    for start in (0..run.records).step_by(BATCH as usize) {
        for first in (start..start + BATCH).take(run.groups as usize) {
            let entries = Vec::from_iter((first..start + BATCH).step_by(run.groups as usize).map(entry));
            block_on(stores[(first % run.groups) as usize].append(entries, IOFlushed::noop())).unwrap();
        }
        block_on(log.sync()).unwrap();
    }
}
