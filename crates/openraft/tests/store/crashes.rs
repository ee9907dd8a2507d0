//! After any crash or I/O failure, votes have not regressed, acknowledged entries are present, and
//! each group is in a state that some call left it in.
//!
//! The oracle records the sequence of states of all groups. After a crash the log must be in one of
//! them, and not in one older than the last acknowledged.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt as _;
use openraft::RaftLogReader as _;
use openraft::storage::RaftLogStorage as _;
use seawall::groups::Field;
use seawall::io::Disk;
use seawall::io::sim::Rng;
use seawall::{Options, Wal};
use seawall_openraft::{Codec as _, Error, GroupStore, Log, LogOptions, MessagePack};
use seawall_test_support::common::skip_sync::SkippedSync;
use seawall_test_support::crash::controls::SkipSync;
use seawall_test_support::crash::run::search;
use seawall_test_support::crash::sweep::{Form, sweep_seed};
use seawall_test_support::crash::{Kind, NotOpened, Step, Subject, Wrong};

use crate::support::Nodes;
use crate::support::any_start::AnyStart as _;
use crate::support::version::{
    Callback, Entry, Failure, Id, Vote, append, at_start, entry, id, read_vote, truncate_after,
};

const FORM: Form = Form { steps: 25, faults: 4, ..Form::QUICK };

const GROUPS: u64 = 3;

/// A group's state, as openraft can observe it.
#[derive(Clone, Debug, Default, PartialEq)]
struct Group {
    vote: Option<Vote>,
    committed: Option<Id>,
    purged: Option<Id>,
    entries: Vec<Entry>,
}

type Groups = BTreeMap<u64, Group>;

impl Group {
    fn last(&self) -> Option<Id> {
        self.entries.last().map(|entry| entry.log_id).or(self.purged)
    }

    fn next(&self) -> u64 {
        self.last().map_or(0, |last| last.index + 1)
    }
}

/// The oracle.
#[derive(Clone, Debug, Default)]
struct Oracle {
    /// The states that the groups had since the log was opened.
    states: Vec<Arc<Groups>>,
    /// The index of the last acknowledged state; earlier states must not come back.
    acknowledged_state: usize,
    poisoned: bool,
    /// A hash of the steps so far.
    history_hash: u64,
}

impl Oracle {
    fn now(&self) -> Groups {
        self.states.last().map_or_else(Groups::default, |now| (**now).clone())
    }

    fn add(&mut self, groups: &Groups) {
        self.states.push(Arc::new(groups.clone()));
    }
}

struct Open {
    log: Log,
    stores: Mutex<BTreeMap<u64, GroupStore<Nodes>>>,
    /// Pending callbacks, each with the state that it will acknowledge.
    callbacks: Mutex<Vec<(usize, Callback)>>,
}

/// In a log without threads, no future is ever pending.
fn now<T>(future: impl Future<Output = T>) -> T {
    future.now_or_never().expect("a call is pending in a log without threads")
}

/// The vote in the log, which openraft 0.9 does not get to see unchanged after a restart.
fn stored_vote(log: &Log, group: u64) -> Result<Option<Vote>, Failure> {
    let state = log.group_log().group(group).ok_or("the group is missing")?.state()?;
    Ok(state.get(Field::ALL[0]).map(|(_, bytes)| MessagePack::decode(bytes)).transpose()?)
}

fn observe(open: &Open) -> Result<Groups, Failure> {
    let mut seen = Groups::new();
    for (id, store) in &mut *open.stores.lock().unwrap() {
        let mut reader = now(store.get_log_reader());
        let state = now(store.get_log_state())?;
        let vote = stored_vote(&open.log, *id)?;
        assert_eq!(now(read_vote(store))?.map(at_start), vote.map(at_start));
        let group = Group {
            vote,
            committed: now(store.read_committed())?,
            purged: state.last_purged_log_id,
            entries: now(reader.try_get_log_entries(..))?,
        };
        assert_eq!(state.last_log_id, group.last());
        seen.insert(*id, group);
    }
    Ok(seen)
}

/// Takes a random step. The states that it can produce are recorded first.
fn operate(open: &Open, oracle: &mut Oracle, rng: &mut Rng) -> Result<(), Failure> {
    let group_id = 1 + rng.below(GROUPS);
    let mut groups = oracle.now();
    let mut stores = open.stores.lock().unwrap();
    let Some(group) = groups.get_mut(&group_id) else {
        groups.insert(group_id, Group::default());
        oracle.add(&groups);
        stores.insert(group_id, now(open.log.group(group_id))?);
        return Ok(());
    };
    let store = stores.get_mut(&group_id).unwrap();
    let term = group.vote.map_or(1, |vote| vote.leader_id.term);
    match rng.below(16) {
        0 if rng.below(3) == 0 => {
            groups.remove(&group_id);
            oracle.add(&groups);
            stores.remove(&group_id);
            now(open.log.remove_group(group_id))?;
            oracle.acknowledged_state = oracle.states.len() - 1;
        }
        0..=2 => {
            let vote = match group.vote {
                Some(mut vote) if !vote.committed => {
                    vote.committed = true;
                    vote
                }
                // The store refuses a first vote in a later term that a removed group has reached.
                None => Vote::new(1, rng.below(5)),
                _ => Vote::new(term + 1, rng.below(5)),
            };
            group.vote = Some(vote);
            oracle.add(&groups);
            now(store.save_vote(&vote))?;
            oracle.acknowledged_state = oracle.states.len() - 1;
        }
        3 => {
            group.committed = group.last();
            let committed = group.committed;
            oracle.add(&groups);
            now(store.save_committed(committed))?;
        }
        4 => {
            let keep = rng.below(group.entries.len() as u64 + 1) as usize;
            let removes = keep < group.entries.len();
            group.entries.truncate(keep);
            let last = group.last();
            oracle.add(&groups);
            now(truncate_after(store, last))?;
            if removes {
                oracle.acknowledged_state = oracle.states.len() - 1;
            }
        }
        5 | 6 if group.next() > 0 => {
            let upto = match group.entries.get(rng.below(group.entries.len() as u64 + 1) as usize) {
                Some(entry) => entry.log_id,
                None => id(term, 9, group.next() + rng.below(3)),
            };
            group.entries.retain(|entry| entry.log_id.index > upto.index);
            group.purged = Some(upto);
            oracle.add(&groups);
            now(store.purge(upto))?;
        }
        7 => drop(open.log.group_log().purge()?),
        _ => {
            let replaced = if rng.below(4) == 0 { rng.below(group.entries.len() as u64 + 1) } else { 0 };
            group.entries.truncate(group.entries.len() - replaced as usize);
            let first = group.next();
            let count = 1 + rng.below(5);
            oracle.add(&groups);
            let leader = rng.below(3);
            let entries: Vec<Entry> = (first..first + count)
                .map(|index| {
                    let data = char::from(b'a' + rng.below(26) as u8).to_string();
                    entry(id(term, leader, index), data.repeat(rng.below(1500) as usize))
                })
                .collect();
            // A large append takes several batches, and a crash may keep any prefix of them.
            for entry in &entries {
                groups.get_mut(&group_id).unwrap().entries.push(entry.clone());
                oracle.add(&groups);
            }
            let callback = now(append(&open.log, store, entries))?;
            open.callbacks.lock().unwrap().push((oracle.states.len() - 1, callback));
        }
    }
    Ok(())
}

/// The subject of the sweep: three groups in one log, with every operation that openraft uses.
struct Adapter {
    options: LogOptions,
}

impl Adapter {
    fn new() -> Self {
        let wal = Options::new()
            .segment_size(24 << 10)
            .mmap(false)
            .threads(false)
            .idle_marker(Duration::from_hours(1));
        Adapter { options: LogOptions::new().durable_state_machines(true).node_id(1).wal(wal) }
    }
}

impl Open {
    /// Collects the appends that have been acknowledged.
    fn collect_acks(&self, oracle: &mut Oracle) -> Result<(), Wrong> {
        let mut acknowledged = false;
        self.callbacks.lock().unwrap().retain_mut(|(state, callback)| match callback.now_or_never() {
            Some(outcome) => {
                if outcome.expect("a callback was dropped without being called").is_ok() {
                    oracle.acknowledged_state = oracle.acknowledged_state.max(*state);
                    acknowledged = true;
                }
                false
            }
            None => true,
        });
        if acknowledged && oracle.poisoned {
            return Err(Wrong::new(Kind::AckAfterFailure, "a callback"));
        }
        Ok(())
    }

    /// After a non-fatal error, the groups must be in one of the step's intermediate states.
    fn refused(&self, oracle: &mut Oracle, before: usize) -> Result<Step, Wrong> {
        let seen = observe(self).map_err(|e| Wrong::new(Kind::Refused, e))?;
        let at = oracle.states.iter().rposition(|state| **state == seen);
        match at.filter(|at| at + 1 >= before) {
            Some(at) => oracle.states.truncate(at + 1),
            None => return Err(Wrong::new(Kind::Half, "after an error that is not final")),
        }
        Ok(Step::Refused)
    }
}

impl Subject for Adapter {
    type Log = Open;
    type Oracle = Oracle;

    fn open(&self, disk: Arc<dyn Disk>) -> Result<Open, NotOpened> {
        let refused = |e: Error| {
            use seawall::Error::{Io, Poisoned};
            let io = matches!(&e, Error::Log(seawall::groups::Error::Log(Io { .. } | Poisoned { .. })));
            NotOpened { io, why: e.to_string() }
        };
        let log = self.options.clone().open_or_create_on(disk).map_err(refused)?;
        let mut stores = BTreeMap::new();
        for id in log.groups() {
            stores.insert(id, now(log.group(id)).map_err(refused)?);
        }
        Ok(Open { log, stores: Mutex::new(stores), callbacks: Mutex::default() })
    }

    fn wal<'a>(&self, open: &'a Open) -> &'a Wal {
        open.log.group_log().wal()
    }

    fn step(&self, open: &Open, oracle: &mut Oracle, seed: u64) -> Result<Step, Wrong> {
        let mut rng = Rng::new(seed);
        oracle.history_hash = Rng::new(oracle.history_hash ^ seed).draw();
        if oracle.poisoned {
            for store in open.stores.lock().unwrap().values_mut() {
                if now(store.save_vote(&Vote::new(1000, 1))).is_ok() {
                    return Err(Wrong::new(Kind::AckAfterFailure, "a vote"));
                }
            }
            open.collect_acks(oracle)?;
            return Ok(Step::Refused);
        }
        let before = oracle.states.len();
        let done = operate(open, oracle, &mut rng);
        open.collect_acks(oracle)?;
        match done {
            Ok(()) => Ok(Step::Done),
            Err(_) if open.log.health().poisoned.is_some() => {
                oracle.poisoned = true;
                Ok(Step::InDoubt)
            }
            Err(_) => open.refused(oracle, before),
        }
    }

    fn check(&self, open: &Open, oracle: &mut Oracle) -> Result<(), Wrong> {
        let seen = observe(open).map_err(|e| Wrong::new(Kind::Refused, e))?;
        let at = oracle.states.iter().rposition(|state| **state == seen);
        let fresh = oracle.states.is_empty() && seen.is_empty();
        if !fresh && at.is_none_or(|at| at < oracle.acknowledged_state) {
            let kind = if at.is_some() || seen.is_empty() { Kind::Lost } else { Kind::Phantom };
            let acknowledged_state = oracle.states.get(oracle.acknowledged_state);
            return Err(Wrong::new(kind, format!("found: {seen:#?}\npromised: {acknowledged_state:#?}")));
        }
        *oracle =
            Oracle { states: vec![Arc::new(seen)], history_hash: oracle.history_hash, ..Oracle::default() };
        Ok(())
    }

    fn during(&self, before: &Oracle, after: &Oracle) -> Oracle {
        Oracle { acknowledged_state: before.acknowledged_state, ..after.clone() }
    }

    fn key(&self, oracle: &Oracle) -> u64 {
        Rng::new(
            oracle.history_hash ^ ((oracle.acknowledged_state as u64) << 32) ^ oracle.states.len() as u64,
        )
        .draw()
    }
}

#[test]
fn acknowledged_state_survives_a_crash_or_failure_at_every_call() {
    let tally = search(&Adapter::new(), &Form { calls: 3, ..FORM }, [1]);
    for n in [tally.cut, tally.rewritten, tally.double_crashes, tally.written_on, tally.failures] {
        assert!(n > 10, "{tally:?}");
    }
}

/// Negative control: if the disk drops one kind of sync, the sweep finds the data loss.
#[test]
fn the_sweep_detects_a_dropped_sync() {
    for skipped in [SkippedSync::BlockSync, SkippedSync::SegmentName] {
        let subject = SkipSync(Adapter::new(), skipped);
        let found = (1..20).find_map(|seed| sweep_seed(&subject, &FORM, seed).1);
        println!("{skipped:?}: {:?}", found.expect("the sweep missed the dropped sync").wrong.kind);
    }
}
