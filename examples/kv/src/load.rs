//! The clients of the crash test: writers that store counters and files, and readers that detect
//! stale reads.
//!
//! Each counter has one writer, which puts the values 1, 2, 3, ... under its key. A read that
//! begins after the put of `n` was acknowledged, or after another read has returned `n`, must
//! return `n` or more, and nothing that was not put yet.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use crate::client::Client;

const WRITERS: usize = 4;
const READERS: usize = 3;
const KEYS: usize = 300;
/// A writer reads a key back whenever the counter that it has just put is a multiple of this.
const READ_AFTER: u64 = 2;
const PUT_WITHIN: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(5);

/// A key and the progress of its writer.
struct Key {
    name: String,
    /// The last value that was sent.
    sent: AtomicU64,
    /// The last value that was acknowledged, or returned by a read.
    known: AtomicU64,
}

/// Everything that the clients share.
pub(crate) struct Load<'a> {
    keys: Vec<Key>,
    files: &'a BTreeMap<String, Vec<u8>>,
    addresses: BTreeMap<u64, SocketAddr>,
    stop: AtomicBool,
    pub(crate) puts: AtomicU64,
    /// Reads that were answered, and are checked.
    pub(crate) reads: AtomicU64,
    /// The violations found so far.
    wrong: Mutex<Vec<String>>,
}

impl<'a> Load<'a> {
    pub(crate) fn new(
        addresses: &BTreeMap<u64, SocketAddr>,
        key_of_counter: fn(usize) -> String,
        files: &'a BTreeMap<String, Vec<u8>>,
    ) -> Self {
        let key = |n| Key { name: key_of_counter(n), sent: AtomicU64::new(0), known: AtomicU64::new(0) };
        Load {
            keys: (0..KEYS).map(key).collect(),
            files,
            addresses: addresses.clone(),
            stop: AtomicBool::new(false),
            puts: AtomicU64::new(0),
            reads: AtomicU64::new(0),
            wrong: Mutex::default(),
        }
    }

    /// Runs the clients until the closure has returned and all files are stored. On return, every
    /// put has either been acknowledged or recorded as a violation.
    pub(crate) fn during<T>(&self, scenario: impl FnOnce() -> T) -> T {
        thread::scope(|scope| {
            for n in 0..WRITERS {
                scope.spawn(move || self.write(n));
                scope.spawn(move || self.store_files(n));
            }
            for n in 0..READERS {
                scope.spawn(move || self.read(n));
            }
            let done = scenario();
            self.stop.store(true, Ordering::SeqCst);
            done
        })
    }

    /// The state that every member must have: the last value of each key.
    pub(crate) fn expected(&self) -> BTreeMap<String, Vec<u8>> {
        let last = |key: &Key| key.known.load(Ordering::SeqCst);
        let written = self.keys.iter().filter(|key| last(key) > 0);
        let counters = written.map(|key| (key.name.clone(), value(&key.name, last(key))));
        counters.chain(self.files.clone()).collect()
    }

    /// The violations found so far.
    pub(crate) fn wrong(&self) -> Vec<String> {
        self.wrong.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn record_violation(&self, what: String) {
        self.wrong.lock().unwrap_or_else(PoisonError::into_inner).push(what);
    }

    fn is_over(&self) -> bool {
        self.stop.load(Ordering::SeqCst)
    }

    fn write(&self, writer: usize) {
        let mut client = Client::new(&self.addresses);
        let mine = self.keys.iter().skip(writer).step_by(WRITERS).cycle();
        let nodes = || self.addresses.keys().cycle();
        for (key, (at, other)) in mine.zip(nodes().zip(nodes().skip(1))) {
            if self.is_over() {
                return;
            }
            let n = key.sent.fetch_add(1, Ordering::SeqCst) + 1;
            if let Err(e) = client.put(*at, &key.name, &value(&key.name, n), PUT_WITHIN) {
                self.record_violation(format!("put {n} of {:?}: {e}", key.name));
                return;
            }
            key.known.fetch_max(n, Ordering::SeqCst);
            self.puts.fetch_add(1, Ordering::Relaxed);
            // Read immediately from another node, where a premature acknowledgement is most likely
            // to show. The read is allowed to fail.
            if n % READ_AFTER == 0 {
                self.check(&mut client, key, *other);
            }
        }
    }

    fn store_files(&self, writer: usize) {
        let mut client = Client::new(&self.addresses);
        let mine = self.files.iter().skip(writer).step_by(WRITERS);
        for ((name, content), at) in mine.zip(self.addresses.keys().cycle()) {
            if let Err(e) = client.put(*at, name, content, PUT_WITHIN) {
                return self.record_violation(format!("put of a file: {e}"));
            }
            self.puts.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn read(&self, reader: usize) {
        let mut client = Client::new(&self.addresses);
        let mut random = Random(reader as u64 + 1);
        let nodes: Vec<u64> = self.addresses.keys().copied().collect();
        while !self.is_over() {
            let Some(key) = self.keys.get(random.below(self.keys.len())) else { return };
            let Some(node) = nodes.get(random.below(nodes.len())) else { return };
            if !self.check(&mut client, key, *node) {
                thread::sleep(PAUSE);
            }
        }
    }

    /// Reads a key at a node and checks the value. Returns whether the node answered; it does not
    /// if it is down, was removed, or knows no leader.
    fn check(&self, client: &mut Client, key: &Key, node: u64) -> bool {
        let least = key.known.load(Ordering::SeqCst);
        let Ok(found) = client.get(node, &key.name) else { return false };
        let most = key.sent.load(Ordering::SeqCst);
        self.reads.fetch_add(1, Ordering::Relaxed);
        match found.as_deref().map_or(Some(0), |found| number(&key.name, found)) {
            Some(n) if (least..=most).contains(&n) => drop(key.known.fetch_max(n, Ordering::SeqCst)),
            Some(n) => self.record_violation(format!(
                "node {node} returned value {n} of {:?}, which had {least} before and {most} after the read",
                key.name
            )),
            None => self.record_violation(format!(
                "node {node} returned bytes of {:?} that were never written",
                key.name
            )),
        }
        true
    }
}

/// The `n`th value of a key: the number, followed by bytes derived from the key and the number.
fn value(key: &str, n: u64) -> Vec<u8> {
    let seed = key.bytes().fold(n, |seed, byte| seed.wrapping_mul(31).wrapping_add(u64::from(byte)));
    let mut random = Random(seed | 1);
    let mut value = n.to_le_bytes().to_vec();
    for _ in 0..random.below(1000) {
        value.extend_from_slice(&random.next().to_le_bytes());
    }
    value
}

/// The inverse of [`value`]; `None` if the bytes are not a valid value of this key.
fn number(key: &str, found: &[u8]) -> Option<u64> {
    let n = u64::from_le_bytes(*found.first_chunk()?);
    (value(key, n) == found).then_some(n)
}

/// A xorshift generator. The state must not be 0.
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0
    }

    fn below(&mut self, most: usize) -> usize {
        (self.next() >> 20) as usize % most.max(1)
    }
}
