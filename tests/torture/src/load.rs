//! The client workload. Each client issues one operation at a time to any node, and every operation
//! is recorded.
//!
//! Only a few keys are active at a time, so that operations conflict. A key is retired after a few
//! dozen operations, because checking time grows quickly with the length of a history. Retired keys
//! are still read occasionally, since data loss may show much later.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, RwLock};

use crate::client::{Client, NoAnswer};
use crate::cluster::Members;
use crate::history::{Action, Operation, Value, decode, encode, piece};
use crate::network::Network;
use crate::wire::{Answer, Request};

pub(crate) const CLIENTS: usize = 8;
/// Keys in use at a time.
const KEYS: usize = 6;
/// A key is retired after this many operations, or after too many unanswered ones.
const OPERATIONS: usize = 60;
const UNKNOWN: usize = 5;
/// One operation in this many reads a retired key.
const LATE: usize = 12;
/// A value of more pieces is replaced, not appended to.
const LONG: usize = 6;
const ANSWER_WITHIN: Duration = Duration::from_millis(1500);
/// The maximum number of leader redirects that a write follows.
const HOPS: usize = 3;
const PAUSE: Duration = Duration::from_millis(10);
/// In the end, every key must be readable within this time.
const SETTLE_WITHIN: Duration = Duration::from_secs(30);

/// A key and its history.
pub(crate) struct Key {
    pub(crate) name: String,
    pub(crate) operations: Mutex<Vec<Operation>>,
    begun: AtomicUsize,
    unknown: AtomicUsize,
    /// The last node that answered a write: probably the leader.
    leader: AtomicU64,
}

/// The state shared by the clients.
pub(crate) struct Load {
    begun: Instant,
    members: Members,
    all: Mutex<Vec<Arc<Key>>>,
    current: Vec<RwLock<Arc<Key>>>,
    last_number: AtomicU32,
    is_over: AtomicBool,
    is_suspended: AtomicBool,
    pub(crate) operations: AtomicU64,
    pub(crate) unknown: AtomicU64,
    /// The time of the last acknowledged write in milliseconds since the start, and the longest gap
    /// between two.
    last_write: AtomicU64,
    pub(crate) longest_pause: AtomicU64,
}

impl Load {
    pub(crate) fn new(begun: Instant, members: &Members) -> Self {
        let all = Mutex::default();
        let current = (0..KEYS).map(|_| RwLock::new(new_key(&all))).collect();
        Load {
            begun,
            members: members.clone(),
            all,
            current,
            last_number: AtomicU32::new(0),
            is_over: AtomicBool::new(false),
            is_suspended: AtomicBool::new(false),
            operations: AtomicU64::new(0),
            unknown: AtomicU64::new(0),
            last_write: AtomicU64::new(0),
            longest_pause: AtomicU64::new(0),
        }
    }

    pub(crate) fn end(&self) {
        self.is_over.store(true, Ordering::Relaxed);
    }

    /// Stops or resumes the clients. The time in between does not count as a gap between writes.
    pub(crate) fn suspend(&self, is_suspended: bool) {
        self.last_write.fetch_max(self.begun.elapsed().as_millis() as u64, Ordering::Relaxed);
        self.is_suspended.store(is_suspended, Ordering::Relaxed);
    }

    pub(crate) fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    /// All keys, active and retired.
    pub(crate) fn keys(&self) -> Vec<Arc<Key>> {
        self.all.lock().clone()
    }

    /// One client, until the load ends.
    pub(crate) fn run(&self, id: usize, seed: u64, network: &Network, think_time: Duration) {
        let client = Client::new(network.nodes());
        let mut user = User { load: self, id, random: fastrand::Rng::with_seed(seed), client };
        while !self.is_over() {
            let is_answered = !self.is_suspended.load(Ordering::Relaxed) && user.operate();
            thread::sleep(if is_answered { think_time } else { think_time.max(PAUSE) });
        }
    }

    /// Reads every key one last time. Returns the keys that no node could serve.
    pub(crate) fn read_all(&self, network: &Network) -> Vec<String> {
        let keys = self.keys();
        let next = AtomicUsize::new(0);
        let unread = Mutex::new(Vec::new());
        let end = Instant::now() + SETTLE_WITHIN;
        thread::scope(|scope| {
            for id in 0..CLIENTS {
                let keys = &keys;
                let next = &next;
                let unread = &unread;
                scope.spawn(move || {
                    let client = Client::new(network.nodes());
                    let random = fastrand::Rng::with_seed(id as u64);
                    let mut user = User { load: self, id, random, client };
                    while let Some(key) = keys.get(next.fetch_add(1, Ordering::Relaxed)) {
                        let mut node = self.members.any(&mut user.random);
                        while !user.read(key, node) {
                            if Instant::now() > end {
                                unread.lock().push(key.name.clone());
                                break;
                            }
                            thread::sleep(PAUSE);
                            node = self.members.next(node);
                        }
                    }
                });
            }
        });
        unread.into_inner()
    }

    /// The key in this slot. Replaces it with a new one when it is due to retire.
    fn key(&self, place: usize) -> Option<Arc<Key>> {
        let slot = self.current.get(place)?;
        let key = Arc::clone(&slot.read());
        let is_used_up = key.begun.fetch_add(1, Ordering::Relaxed) >= OPERATIONS
            || key.unknown.load(Ordering::Relaxed) >= UNKNOWN;
        if !is_used_up {
            return Some(key);
        }
        let mut slot = slot.write();
        if slot.name == key.name {
            *slot = new_key(&self.all);
        }
        Some(Arc::clone(&slot))
    }

    /// Resets the measurement of the longest gap between writes.
    pub(crate) fn forget_pauses(&self) {
        self.note_write();
        self.longest_pause.store(0, Ordering::Relaxed);
    }

    fn note_write(&self) {
        let now = self.begun.elapsed().as_millis() as u64;
        let last = self.last_write.fetch_max(now, Ordering::Relaxed);
        self.longest_pause.fetch_max(now.saturating_sub(last), Ordering::Relaxed);
    }
}

fn new_key(all: &Mutex<Vec<Arc<Key>>>) -> Arc<Key> {
    let mut all = all.lock();
    let key = Arc::new(Key {
        name: format!("key {}", all.len()),
        operations: Mutex::default(),
        begun: AtomicUsize::new(0),
        unknown: AtomicUsize::new(0),
        leader: AtomicU64::new(1),
    });
    all.push(Arc::clone(&key));
    key
}

/// One client.
struct User<'a> {
    load: &'a Load,
    id: usize,
    random: fastrand::Rng,
    client: Client,
}

impl User<'_> {
    /// Performs one random operation. Returns whether it was answered.
    fn operate(&mut self) -> bool {
        let node = self.load.members.any(&mut self.random);
        if self.random.usize(..LATE) == 0 {
            let all = self.load.keys();
            return self.random.choice(&all).is_some_and(|key| self.read(key, node));
        }
        let Some(key) = self.load.key(self.random.usize(..KEYS)) else { return false };
        if self.random.bool() {
            return self.read(&key, node);
        }
        let n = self.load.last_number.fetch_add(1, Ordering::Relaxed) + 1;
        let known = last_known(&key);
        let action = match self.random.u8(..4) {
            0 if known.len() < LONG => Action::Append(n),
            1 | 2 if !known.is_empty() => Action::Swap { old: known, new: n, done: None },
            _ => Action::Put(n),
        };
        // Send most writes to the presumed leader.
        let node = if self.random.u8(..4) == 0 { node } else { key.leader.load(Ordering::Relaxed) };
        self.write(&key, node, action)
    }

    fn record(&self, key: &Key, node: u64, action: Action, begun: Duration, is_answered: bool) {
        let ended = is_answered.then(|| self.load.begun.elapsed());
        key.operations.lock().push(Operation { client: self.id, node, action, begun, ended });
        self.load.operations.fetch_add(1, Ordering::Relaxed);
        if !is_answered {
            key.unknown.fetch_add(1, Ordering::Relaxed);
            self.load.unknown.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn read(&mut self, key: &Key, node: u64) -> bool {
        let begun = self.load.begun.elapsed();
        let found = match self.client.ask(node, &Request::Get { key: key.name.clone() }, ANSWER_WITHIN) {
            // Record undecodable bytes as an id that no client writes, so that the check fails.
            Ok(Answer::Value { value }) => decode(&value).unwrap_or_else(|| vec![u32::MAX]),
            Ok(Answer::Nothing) => Value::new(),
            _ => return false,
        };
        self.record(key, node, Action::Read { found }, begun, true);
        true
    }

    fn write(&mut self, key: &Key, mut node: u64, mut action: Action) -> bool {
        let name = key.name.clone();
        let request = match &action {
            Action::Put(n) => Request::Put { key: name, value: piece(*n) },
            Action::Append(n) => Request::Append { key: name, value: piece(*n) },
            Action::Swap { old, new, .. } => {
                Request::Swap { key: name, old: encode(old), value: piece(*new) }
            }
            Action::Read { .. } => return false,
        };
        let begun = self.load.begun.elapsed();
        for _ in 0..HOPS {
            let answer = self.client.ask(node, &request, ANSWER_WITHIN);
            let is_done = match answer {
                Ok(Answer::GoTo { leader: 0 }) | Err(NoAnswer::NotSent) => {
                    // Try the next member, which may know the leader.
                    key.leader.store(self.load.members.next(node), Ordering::Relaxed);
                    return false;
                }
                Ok(Answer::GoTo { leader }) => {
                    node = leader;
                    continue;
                }
                Ok(Answer::Done) => true,
                Ok(Answer::Refused) => false,
                Ok(_) | Err(NoAnswer::Unknown) => {
                    self.record(key, node, action, begun, false);
                    return false;
                }
            };
            if let Action::Swap { done, .. } = &mut action {
                *done = Some(is_done);
            }
            key.leader.store(node, Ordering::Relaxed);
            self.record(key, node, action, begun, true);
            self.load.note_write();
            return true;
        }
        false
    }
}

/// The most recently read value.
fn last_known(key: &Key) -> Value {
    let operations = key.operations.lock();
    let mut reads = operations.iter().rev().filter_map(|operation| match &operation.action {
        Action::Read { found } => Some(found.clone()),
        _ => None,
    });
    reads.next().unwrap_or_default()
}
