//! The benchmark workloads: the raw device, and a log with three kinds of writers.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use seawall::io::{Disk as _, File, RealDisk, write_all_at};
use seawall::{Batch, Options, Ticket, Wal};

use super::interrupt::has_time;
use super::latency::Latencies;
use crate::failure::Failure;

/// Size of a record in bytes. One record fits into the minimum write of a commit.
pub(super) const RECORD: usize = 1024;

/// Minimum bytes written by a commit.
const PAGE: usize = 4096;

/// Size of the file used to measure the device.
const FILE: u64 = 64 << 20;

/// Number of records in flight when they are submitted with tickets.
const IN_FLIGHT: usize = 256;

/// A repeatable operation.
pub(super) trait Load {
    fn name(&self) -> String;
    /// Repeats the operation for the duration `turn`; returns the elapsed time.
    fn run(&mut self, turn: Duration, latencies: &mut Latencies) -> Result<Duration, Failure>;
}

/// A file that is preallocated and zero-filled like a segment, so that fdatasync writes no
/// metadata.
pub(super) struct Device {
    file: Arc<dyn File>,
    at: u64,
}

impl Device {
    pub(super) fn new(dir: &Path) -> Result<Self, Failure> {
        let file = RealDisk::open(dir)?.create("device")?;
        let zeros = vec![0; 1 << 20];
        for at in (0..FILE).step_by(zeros.len()) {
            write_all_at(&*file, &zeros, at)?;
        }
        file.sync_all()?;
        Ok(Device { file, at: 0 })
    }

    /// Writes and syncs pages sequentially. `all` gets the total latencies, `syncs` those of the
    /// syncs alone.
    pub(super) fn run(
        &mut self,
        turn: Duration,
        all: &mut Latencies,
        syncs: &mut Latencies,
    ) -> Result<Duration, Failure> {
        let page = [0x5a; PAGE];
        let start = Instant::now();
        while has_time(start, turn) {
            let before = Instant::now();
            write_all_at(&*self.file, &page, self.at)?;
            let written = Instant::now();
            self.file.sync_data()?;
            syncs.add(written.elapsed());
            all.add(before.elapsed());
            self.at = (self.at + PAGE as u64) % FILE;
        }
        Ok(start.elapsed())
    }
}

/// A log and its writers.
pub(super) struct Log {
    wal: Wal,
    writers: Writers,
}

enum Writers {
    /// This many threads, each waiting for its record.
    Blocking(usize),
    /// One thread that waits for the oldest of many tickets.
    Tickets,
}

impl Log {
    pub(super) fn blocking(dir: &Path, threads: usize) -> Result<Self, Failure> {
        Self::new(dir, Writers::Blocking(threads))
    }

    pub(super) fn tickets(dir: &Path) -> Result<Self, Failure> {
        Self::new(dir, Writers::Tickets)
    }

    fn new(dir: &Path, writers: Writers) -> Result<Self, Failure> {
        let name = match writers {
            Writers::Blocking(threads) => format!("blocking-{threads}"),
            Writers::Tickets => "tickets".to_owned(),
        };
        Ok(Log { wal: Options::new().segment_size(16 << 20).open(dir.join(name))?, writers })
    }

    /// Periodically releases what was written, so that the log stays within a few segments.
    fn release(&self, done: u64) -> Result<(), Failure> {
        if done.is_multiple_of(4096) {
            self.wal.release(self.wal.durable_lsn())?;
        }
        Ok(())
    }

    fn write_blocking(&self, turn: Duration, releases: bool) -> Result<Latencies, Failure> {
        let record = vec![0x5a; RECORD];
        let mut latencies = Latencies::default();
        let mut done = 0;
        let start = Instant::now();
        while has_time(start, turn) {
            let before = Instant::now();
            self.wal.append(&record)?;
            latencies.add(before.elapsed());
            done += 1;
            if releases {
                self.release(done)?;
            }
        }
        Ok(latencies)
    }

    fn write_tickets(&self, turn: Duration) -> Result<Latencies, Failure> {
        let record = vec![0x5a; RECORD];
        let mut latencies = Latencies::default();
        let mut done = 0;
        let mut waiting: VecDeque<(Instant, Ticket)> = VecDeque::new();
        let start = Instant::now();
        while has_time(start, turn) || !waiting.is_empty() {
            if has_time(start, turn) && waiting.len() < IN_FLIGHT {
                let mut batch = Batch::new();
                batch.push(&record);
                let before = Instant::now();
                waiting.push_back((before, self.wal.submit(&batch)?));
                continue;
            }
            let Some((before, ticket)) = waiting.pop_front() else { continue };
            ticket.wait()?;
            latencies.add(before.elapsed());
            done += 1;
            self.release(done)?;
        }
        Ok(latencies)
    }
}

impl Load for Log {
    fn name(&self) -> String {
        match self.writers {
            Writers::Blocking(1) => "a log, 1 blocking writer".to_owned(),
            Writers::Blocking(threads) => format!("a log, {threads} blocking writers"),
            Writers::Tickets => format!("a log, 1 writer, {IN_FLIGHT} tickets in flight"),
        }
    }

    fn run(&mut self, turn: Duration, latencies: &mut Latencies) -> Result<Duration, Failure> {
        let start = Instant::now();
        match self.writers {
            Writers::Tickets => latencies.merge(&self.write_tickets(turn)?),
            Writers::Blocking(threads) => {
                let log = &*self;
                let done: Vec<_> = std::thread::scope(|scope| {
                    let writers: Vec<_> =
                        (0..threads).map(|n| scope.spawn(move || log.write_blocking(turn, n == 0))).collect();
                    writers.into_iter().map(|w| w.join()).collect()
                });
                for found in done {
                    latencies.merge(&found.map_err(|_| Failure::Undone("a writer panicked".to_owned()))??);
                }
            }
        }
        Ok(start.elapsed())
    }
}
