//! Shared by the benchmarks: logs in temporary directories that do not fill the disk.
//!
//! A benchmark creates its log at the first use, so that a filter or `--list` skips that too.
#![allow(dead_code)] // each benchmark uses its part

use std::time::Duration;

use criterion::Criterion;
use seawall::Wal;
use tempfile::TempDir;

/// Size of most records in bytes.
pub const RECORD: usize = 256;

/// Few, short samples: on a shared machine more samples do not improve the medians.
/// `criterion_group!` applies the command line afterwards, so its flags take precedence.
pub fn criterion() -> Criterion {
    Criterion::default()
        .sample_size(20)
        .warm_up_time(Duration::from_millis(500))
        .measurement_time(Duration::from_secs(4))
}

/// An open log and its directory.
pub struct Log {
    pub wal: Wal,
    pub dir: TempDir,
    writes: u64,
}

impl Log {
    /// With the default options.
    pub fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Log { wal: Wal::open(dir.path()).unwrap(), dir, writes: 0 }
    }

    /// Releases old records now and then, so that a long run stays within a few segments.
    pub fn trim(&mut self, writes: u64) {
        self.writes += writes;
        if self.writes >= 512 {
            self.writes = 0;
            self.wal.release(self.wal.durable_lsn()).unwrap();
        }
    }
}

/// Bytes that differ from record to record.
pub fn payload(len: usize, n: u64) -> Vec<u8> {
    let mut bytes = vec![0x5a; len];
    let number = n.to_le_bytes();
    let head = number.len().min(len);
    bytes[..head].copy_from_slice(&number[..head]);
    bytes
}

/// A random number generator for choosing what to read.
pub struct Pick(u64);

impl Pick {
    pub fn new() -> Self {
        Pick(0x9e37_79b9_7f4a_7c15)
    }

    pub fn below(&mut self, n: u64) -> u64 {
        // xorshift64
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % n
    }
}
