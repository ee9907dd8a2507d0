//! A bare group-commit loop: threads share each sync and do nothing else. It is the upper bound for
//! a log with blocking writers.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;

use atomic_wait::{wait, wake_all, wake_one};

use super::{Device, padded};
use crate::subject::Log;

/// The number of blocks whose writers may still be waking up.
const GATES: usize = 1024;

pub fn open(dir: &Path) -> Box<dyn Log> {
    let shared = Arc::new(Shared::default());
    let device = Device::open(dir);
    let flusher = std::thread::spawn({
        let shared = Arc::clone(&shared);
        move || shared.flush(device)
    });
    Box::new(SharedSync { shared, flusher: Some(flusher) })
}

struct SharedSync {
    shared: Arc<Shared>,
    flusher: Option<JoinHandle<()>>,
}

struct Shared {
    next: Mutex<Next>,
    /// Incremented when there is data to write.
    wanted: AtomicU32,
    ends: AtomicBool,
    /// Each gate holds the number of the last synced block that maps to it.
    gates: Vec<AtomicU32>,
}

impl Default for Shared {
    fn default() -> Self {
        Shared {
            next: Mutex::default(),
            wanted: AtomicU32::new(0),
            ends: AtomicBool::new(false),
            gates: (0..GATES).map(|_| AtomicU32::new(0)).collect(),
        }
    }
}

/// The next block.
#[derive(Default)]
struct Next {
    number: u32,
    bytes: usize,
    flusher_sleeps: bool,
}

impl Shared {
    fn next(&self) -> MutexGuard<'_, Next> {
        self.next.lock().expect("no thread panics with the lock")
    }

    fn gate(&self, block: u32) -> &AtomicU32 {
        &self.gates[block as usize % GATES]
    }

    fn wake_flusher(&self) {
        self.wanted.fetch_add(1, Ordering::Release);
        wake_one(&self.wanted);
    }

    fn flush(&self, mut device: Device) {
        let mut zeros = Vec::new();
        loop {
            let seen = self.wanted.load(Ordering::Acquire);
            let mut next = self.next();
            next.flusher_sleeps = next.bytes == 0;
            if next.flusher_sleeps {
                drop(next);
                if self.ends.load(Ordering::Acquire) {
                    return;
                }
                wait(&self.wanted, seen);
                continue;
            }
            next.number += 1;
            let block = next.number;
            let bytes = std::mem::take(&mut next.bytes);
            drop(next);
            zeros.resize(zeros.len().max(padded(bytes)), 0);
            device.write(&zeros[..padded(bytes)]);
            self.gate(block).store(block, Ordering::Release);
            wake_all(self.gate(block));
        }
    }
}

impl Log for SharedSync {
    fn append(&self, _: usize, record: &[u8]) {
        let mut next = self.shared.next();
        next.bytes += record.len();
        let block = next.number + 1;
        let must_wake = std::mem::take(&mut next.flusher_sleeps);
        drop(next);
        if must_wake {
            self.shared.wake_flusher();
        }
        let gate = self.shared.gate(block);
        loop {
            let synced = gate.load(Ordering::Acquire);
            if synced >= block {
                return;
            }
            wait(gate, synced);
        }
    }

    fn append_many(&self, records: &[&[u8]]) {
        records.iter().for_each(|record| self.append(0, record));
    }

    fn forget(&self) {}
}

impl Drop for SharedSync {
    fn drop(&mut self) {
        self.shared.ends.store(true, Ordering::Release);
        self.shared.wake_flusher();
        if let Some(flusher) = self.flusher.take() {
            flusher.join().expect("the thread that syncs");
        }
    }
}
