//! One copy of the log, with its archiver.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use seawall::io::Disk;
use seawall::io::sim::SimDisk;
use seawall::{LogView, Options, Wal};
use seawall_archive::{Archiver, Error, Moment, Plan, Store};

use crate::truth::{Observation, Record, Truth};

pub fn at(seconds: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(seconds)
}

pub fn seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap().as_secs()
}

pub struct Node {
    /// Dropped before the log.
    pub archiver: Option<Archiver>,
    pub wal: Wal,
    pub disk: SimDisk,
    pub truth: Truth,
    /// The timeline of its last successful run.
    pub timeline: Option<u32>,
    /// Its archiver may start a new archive, and has not had a successful run since.
    pub may_start_anew: bool,
}

impl Node {
    pub fn open(disk: SimDisk, truth: Truth, clock: &Arc<AtomicU64>) -> Node {
        let clock = Arc::clone(clock);
        let options = Options::new().segment_size(16 << 10).block_align(256).threads(false).spare_segments(0);
        let options = options.clock(move || at(clock.load(Ordering::Relaxed)));
        let wal = options.open_on(Arc::new(disk.clone())).unwrap();
        Node { archiver: None, wal, disk, truth, timeline: None, may_start_anew: false }
    }

    pub fn observe(&mut self, clock: u64, skew: i64, captured: Option<u32>) {
        let records = &self.truth.records;
        let start = self.wal.first_lsn();
        let first = records.partition_point(|(lsn, _)| *lsn < start);
        let count = records.len();
        self.truth.trace.push(Observation { clock, skew, first, count, captured });
    }
}

/// A log that was restored into a simulated disk.
pub struct Copy {
    pub disk: SimDisk,
    pub timeline: u32,
    pub records: Vec<Record>,
}

pub fn restore(store: &dyn Store, timeline: Option<u32>, moment: Moment) -> Result<Copy, Error> {
    let plan = timeline.map_or_else(|| Plan::new(store, moment), |n| Plan::on_timeline(store, n, moment))?;
    let disk = SimDisk::new();
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    plan.restore_on(Arc::clone(&shared), |_| {})?;
    let view = LogView::open_on(&shared)?;
    assert!(view.would_cut().is_empty() && view.damage().is_none(), "{moment:?} has a torn tail");
    let mut records = Vec::new();
    for segment in view.segments() {
        for head in segment.heads() {
            let record = segment.read(head?.lsn)?;
            records.push((record.lsn(), u64::from_le_bytes(record.payload()[..8].try_into().unwrap())));
        }
    }
    Ok(Copy { disk, timeline: plan.timeline(), records })
}
