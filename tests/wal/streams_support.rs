//! A simulated disk and clock for the tests of streams.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use seawall::groups::GroupOptions;
use seawall::io::Disk;
use seawall::io::sim::SimDisk;
use seawall::streams::{Keep, Stream, Streams};
use seawall::{Compression, Options};
use seawall_test_support::golden;

pub const START: u64 = 1_800_000_000;
pub const HOUR: u64 = 3600;
pub const YEAR: u64 = 365 * 24 * HOUR;
pub const SEGMENT: u64 = 64 << 10;

pub fn at(seconds: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(seconds)
}

pub fn for_an_hour() -> Keep {
    Keep::all().for_at_most(Duration::from_secs(HOUR))
}

pub struct Env {
    pub disk: SimDisk,
    clock: Arc<AtomicU64>,
    pub options: Options,
}

impl Env {
    pub fn new() -> Self {
        Env::with(Options::new().segment_size(SEGMENT))
    }

    pub fn with(options: Options) -> Self {
        Env { disk: SimDisk::new(), clock: Arc::new(AtomicU64::new(START)), options }
    }

    pub fn set_clock(&self, seconds: u64) {
        self.clock.store(seconds, Ordering::Relaxed);
    }

    pub fn options(&self) -> Options {
        let clock = Arc::clone(&self.clock);
        let options = self.options.clone().threads(false).mmap(false).compression(Compression::Never);
        options.clock(move || at(clock.load(Ordering::Relaxed)))
    }

    pub fn open(&self) -> Streams {
        let log = GroupOptions::new().wal(self.options()).open_on(Arc::new(self.disk.clone())).unwrap();
        Streams::of(log).unwrap()
    }

    /// A log with the files of a golden log, whose segments have 16 KiB.
    pub fn golden(name: &str) -> Self {
        let env = Env::with(Options::new().segment_size(16 << 10).block_align(8));
        golden::files_in(&golden::golden_file(name))
            .iter()
            .for_each(|(name, bytes)| env.disk.put(name, bytes));
        env
    }

    /// The problems that a verification finds in the groups.
    pub fn verify(&self) -> Vec<seawall::groups::Error> {
        seawall::groups::inspect::verify_on(&self.as_disk(), &self.options(), |_| {}).unwrap().problems
    }

    pub fn as_disk(&self) -> Arc<dyn Disk> {
        Arc::new(self.disk.clone())
    }

    /// The number of segment files that are in quarantine.
    pub fn quarantined(&self) -> usize {
        self.disk.files().iter().filter(|name| name.ends_with(".keep")).count()
    }

    /// The file and offset of each copy of `needle`.
    pub fn find(&self, needle: &[u8]) -> Vec<(String, usize)> {
        let mut found = Vec::new();
        for name in self.disk.files() {
            let bytes = self.disk.contents(&name).unwrap();
            let hits =
                bytes.windows(needle.len()).enumerate().filter(|(_, w)| w[0] == needle[0] && *w == needle);
            found.extend(hits.map(|(offset, _)| (name.clone(), offset)));
        }
        found
    }

    /// Flips a bit at `distance` from the start of each copy of `needle`. The log must be closed.
    pub fn flip(&self, needle: &[u8], distance: isize) {
        let found = self.find(needle);
        assert!(!found.is_empty(), "nothing to corrupt");
        for (name, offset) in found {
            let mut bytes = self.disk.take(&name).unwrap();
            bytes[offset.checked_add_signed(distance).unwrap()] ^= 1;
            self.disk.put(&name, bytes);
        }
    }

    /// Gives every segment so far a footer; without one, corruption fails the open. A log without
    /// threads writes footers only while it waits for a segment. The log must be closed.
    pub fn write_footers(&self) {
        let streams = self.open();
        fill_segments(&streams, &streams.stream("filler").unwrap(), 3);
        streams.remove("filler").unwrap();
        streams.log().close().unwrap();
    }

    pub fn used_bytes(&self) -> u64 {
        self.disk.files().iter().map(|name| self.disk.contents(name).unwrap().len() as u64).sum()
    }
}

/// Appends to `stream` until the log has started this many new segments.
pub fn fill_segments(streams: &Streams, stream: &Stream, segments: usize) {
    let newest = || streams.log().wal().segments().last().unwrap().id;
    for _ in 0..segments {
        let before = newest();
        while newest() == before {
            stream.append([7; 12_000]).unwrap();
        }
    }
}

/// The offsets and payloads of all durable records.
pub fn contents(stream: &Stream) -> Vec<(std::ops::Range<u64>, String)> {
    let messages = stream.read(stream.offsets().unwrap().start, u64::MAX).unwrap().into_iter();
    messages.map(|m| (m.offsets, String::from_utf8(m.payload.to_vec()).unwrap())).collect()
}
