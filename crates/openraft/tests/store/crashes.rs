//! Whatever crashes or fails: votes never go back, what a callback acknowledged is there, and each group is as some call left it.
//!
//! The oracle knows the states that the groups had, one after the other. After a crash the log has one of them, all groups
//! together, and none older than what was acknowledged.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt as _;
use openraft::RaftLogReader as _;
use openraft::storage::RaftLogStorage as _;
use seawall::io::Disk;
use seawall::io::sim::Rng;
use seawall::{Options, Wal};
use seawall_openraft::{Error, GroupStore, Log, LogOptions};
use seawall_test_support::common::forgetful::Forgotten;
use seawall_test_support::crash::controls::Forgetful;
use seawall_test_support::crash::minimise::report;
use seawall_test_support::crash::run::run;
use seawall_test_support::crash::sweep::{Form, sweep_seed};
use seawall_test_support::crash::{Kind, NotOpened, Step, Subject, Wrong};

use crate::support::Nodes;
use crate::support::version::{
    Callback, Entry, Failure, Id, SWEPT, Vote, append, entry, id, read_vote, truncate_after,
};

const FORM: Form = Form { steps: 25, faults: 4, ..Form::QUICK };

const GROUPS: u64 = 3;

/// Everything that openraft can ask a group for.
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

/// What is known about the log.
#[derive(Clone, Debug, Default)]
struct Known {
    /// The states that the groups had since the log was opened.
    states: Vec<Arc<Groups>>,
    /// States before this one are impossible.
    promised: usize,
    poisoned: bool,
    /// Tells what led here.
    trail: u64,
}

impl Known {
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
    /// Callbacks that were not called yet, with the state that each will acknowledge.
    callbacks: Mutex<Vec<(usize, Callback)>>,
}

/// On a log without threads nothing is ever pending.
fn now<T>(future: impl Future<Output = T>) -> T {
    future.now_or_never().expect("a call waits although nobody else could end that")
}

fn see(open: &Open) -> Result<Groups, Failure> {
    let mut seen = Groups::new();
    for (id, store) in &mut *open.stores.lock().unwrap() {
        let mut reader = now(store.get_log_reader());
        let state = now(store.get_log_state())?;
        let group = Group {
            vote: now(read_vote(store))?,
            committed: now(store.read_committed())?,
            purged: state.last_purged_log_id,
            entries: now(reader.try_get_log_entries(..))?,
        };
        assert_eq!(state.last_log_id, group.last());
        seen.insert(*id, group);
    }
    Ok(seen)
}

/// Takes the step that follows from the seed. The states that it leads to are noted before it is taken.
fn operate(open: &Open, known: &mut Known, rng: &mut Rng) -> Result<(), Failure> {
    let (group_id, mut groups) = (1 + rng.below(GROUPS), known.now());
    let mut stores = open.stores.lock().unwrap();
    let Some(group) = groups.get_mut(&group_id) else {
        groups.insert(group_id, Group::default());
        known.add(&groups);
        stores.insert(group_id, now(open.log.group(group_id))?);
        return Ok(());
    };
    let store = stores.get_mut(&group_id).unwrap();
    let term = group.vote.map_or(1, |vote| vote.leader_id.term);
    match rng.below(16) {
        0 if rng.below(3) == 0 => {
            groups.remove(&group_id);
            known.add(&groups);
            stores.remove(&group_id);
            now(open.log.remove_group(group_id))?;
            known.promised = known.states.len() - 1;
        }
        0..=2 => {
            let vote = match group.vote {
                Some(mut vote) if !vote.committed => {
                    vote.committed = true;
                    vote
                }
                _ => Vote::new(term + 1, rng.below(5)),
            };
            group.vote = Some(vote);
            known.add(&groups);
            now(store.save_vote(&vote))?;
            known.promised = known.states.len() - 1;
        }
        3 => {
            group.committed = group.last();
            let committed = group.committed;
            known.add(&groups);
            now(store.save_committed(committed))?;
        }
        4 => {
            let keep = rng.below(group.entries.len() as u64 + 1) as usize;
            let removes = keep < group.entries.len();
            group.entries.truncate(keep);
            let last = group.last();
            known.add(&groups);
            now(truncate_after(store, last))?;
            if removes {
                known.promised = known.states.len() - 1;
            }
        }
        5 | 6 if group.next() > 0 => {
            let upto = match group.entries.get(rng.below(group.entries.len() as u64 + 1) as usize) {
                Some(entry) => entry.log_id,
                None => id(term, 9, group.next() + rng.below(3)),
            };
            group.entries.retain(|entry| entry.log_id.index > upto.index);
            group.purged = Some(upto);
            known.add(&groups);
            now(store.purge(upto))?;
        }
        7 => drop(open.log.group_log().purge()?),
        _ => {
            let replaced = if rng.below(4) == 0 { rng.below(group.entries.len() as u64 + 1) } else { 0 };
            group.entries.truncate(group.entries.len() - replaced as usize);
            let (first, count) = (group.next(), 1 + rng.below(5));
            known.add(&groups);
            let leader = rng.below(3);
            let entries: Vec<Entry> = (first..first + count)
                .map(|index| {
                    let data = char::from(b'a' + rng.below(26) as u8).to_string();
                    entry(id(term, leader, index), data.repeat(rng.below(1500) as usize))
                })
                .collect();
            // A large append is several batches; any of them may be the last that is there.
            for entry in &entries {
                groups.get_mut(&group_id).unwrap().entries.push(entry.clone());
                known.add(&groups);
            }
            let callback = now(append(&open.log, store, entries))?;
            open.callbacks.lock().unwrap().push((known.states.len() - 1, callback));
        }
    }
    Ok(())
}

/// Appends of three groups in one log, with everything else that openraft does to it.
struct Adapter {
    options: LogOptions,
}

impl Adapter {
    fn new() -> Self {
        let wal = Options::new()
            .segment_size(24 << 10)
            .mmap(false)
            .threads(false)
            .idle_marker(Duration::from_secs(3600));
        Adapter { options: LogOptions::new().node_id(1).wal(wal) }
    }
}

impl Open {
    /// Hears which appends are acknowledged.
    fn listen(&self, known: &mut Known) -> Result<(), Wrong> {
        let mut acknowledged = false;
        self.callbacks.lock().unwrap().retain_mut(|(state, callback)| match callback.now_or_never() {
            Some(outcome) => {
                if outcome.expect("a callback was dropped without being called").is_ok() {
                    known.promised = known.promised.max(*state);
                    acknowledged = true;
                }
                false
            }
            None => true,
        });
        if acknowledged && known.poisoned {
            return Err(Wrong::new(Kind::AckAfterFailure, "a callback"));
        }
        Ok(())
    }

    /// After an error that harmed nothing the groups are as one of the steps on the way left them.
    fn refused(&self, known: &mut Known, before: usize) -> Result<Step, Wrong> {
        let seen = see(self).map_err(|e| Wrong::new(Kind::Refused, e))?;
        let at = known.states.iter().rposition(|state| **state == seen);
        match at.filter(|at| at + 1 >= before) {
            Some(at) => known.states.truncate(at + 1),
            None => return Err(Wrong::new(Kind::Half, "after an error that is not final")),
        }
        Ok(Step::Refused)
    }
}

impl Subject for Adapter {
    type Log = Open;
    type Oracle = Known;

    fn open(&self, disk: Arc<dyn Disk>) -> Result<Open, NotOpened> {
        let refused = |e: Error| {
            use seawall::Error::{Io, Poisoned};
            let io = matches!(&e, Error::Log(seawall::groups::Error::Log(Io { .. } | Poisoned { .. })));
            NotOpened { io, why: e.to_string() }
        };
        let log = self.options.clone().open_on(disk).map_err(refused)?;
        let mut stores = BTreeMap::new();
        for id in log.groups() {
            stores.insert(id, now(log.group(id)).map_err(refused)?);
        }
        Ok(Open { log, stores: Mutex::new(stores), callbacks: Mutex::default() })
    }

    fn wal<'a>(&self, open: &'a Open) -> &'a Wal {
        open.log.group_log().wal()
    }

    fn step(&self, open: &Open, known: &mut Known, seed: u64) -> Result<Step, Wrong> {
        let mut rng = Rng::new(seed);
        known.trail = Rng::new(known.trail ^ seed).draw();
        if known.poisoned {
            for store in open.stores.lock().unwrap().values_mut() {
                if now(store.save_vote(&Vote::new(1000, 1))).is_ok() {
                    return Err(Wrong::new(Kind::AckAfterFailure, "a vote"));
                }
            }
            open.listen(known)?;
            return Ok(Step::Refused);
        }
        let before = known.states.len();
        let done = operate(open, known, &mut rng);
        open.listen(known)?;
        match done {
            Ok(()) => Ok(Step::Done),
            Err(_) if open.log.health().poisoned.is_some() => {
                known.poisoned = true;
                Ok(Step::InDoubt)
            }
            Err(_) => open.refused(known, before),
        }
    }

    fn check(&self, open: &Open, known: &mut Known) -> Result<(), Wrong> {
        let seen = see(open).map_err(|e| Wrong::new(Kind::Refused, e))?;
        let at = known.states.iter().rposition(|state| **state == seen);
        let fresh = known.states.is_empty() && seen.is_empty();
        if !fresh && at.is_none_or(|at| at < known.promised) {
            let kind = if at.is_some() || seen.is_empty() { Kind::Lost } else { Kind::Phantom };
            let promised = known.states.get(known.promised);
            return Err(Wrong::new(kind, format!("found: {seen:#?}\npromised: {promised:#?}")));
        }
        *known = Known { states: vec![Arc::new(seen)], trail: known.trail, ..Known::default() };
        Ok(())
    }

    fn during(&self, before: &Known, after: &Known) -> Known {
        Known { promised: before.promised, ..after.clone() }
    }

    fn key(&self, known: &Known) -> u64 {
        Rng::new(known.trail ^ ((known.promised as u64) << 32) ^ known.states.len() as u64).draw()
    }
}

#[test]
fn groups_are_as_promised_after_a_crash_or_a_failure_at_every_call() {
    let adapter = Adapter::new();
    let (tally, finding) = run(&adapter, &FORM, 1, |states| states >= SWEPT);
    assert!(finding.is_none(), "{}", report(&adapter, &finding.unwrap()));
    println!("{tally:?}");
    assert!(tally.clean(), "{tally:?}");
    for n in [tally.cut, tally.rewritten, tally.double_crashes, tally.written_on, tally.failures] {
        assert!(n > SWEPT / 200, "{tally:?}");
    }
}

/// The control: without one of the log's syncs, the sweep finds what is lost.
#[test]
fn a_sync_that_is_left_out_is_found() {
    for forgotten in [Forgotten::BlockSync, Forgotten::SegmentName] {
        let forgetful = Forgetful(Adapter::new(), forgotten);
        let found = (1..20).find_map(|seed| sweep_seed(&forgetful, &FORM, seed).1);
        println!("{forgotten:?}: {:?}", found.expect("what is broken goes unnoticed").wrong.kind);
    }
}
