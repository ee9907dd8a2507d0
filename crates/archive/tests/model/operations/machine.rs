//! A machine with its own clock, a log on two disks, and an archiver.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use seawall::io::sim::{Call, Fault, FaultPlan, SimDisk, Trigger};
use seawall::io::{Failover, Pair};
use seawall::{Options, Wal};
use seawall_archive::Archiver;

use super::{BACKLOG_LIMIT, KEEP_FOR, START};
use crate::node::at;
use crate::store::Unreliable;
use crate::truth::Record;

pub const SEGMENT_SIZE: u64 = 16 << 10;

pub struct Machine {
    /// Dropped before the log.
    pub archiver: Option<Archiver>,
    pub wal: Wal,
    pub primary: SimDisk,
    standby: SimDisk,
    clock: Arc<AtomicU64>,
    /// The constant error of this machine's clock, in seconds.
    skew: i64,
    /// The retention of its archiver, in seconds.
    pub keep_for: u64,
    /// `None` for the default.
    pub backlog_limit: Option<u64>,
    pub records: Vec<Record>,
    /// The timeline of its last successful run, if its primary disk could record that.
    pub timeline: Option<u32>,
    pub has_failed_over: bool,
    pub has_corrupt_record: bool,
}

pub fn options() -> Options {
    Options::new().segment_size(SEGMENT_SIZE).block_align(256).threads(false).spare_segments(0)
}

fn open(primary: &SimDisk, standby: &SimDisk, clock: &Arc<AtomicU64>) -> Wal {
    let clock = Arc::clone(clock);
    let pair = Pair::new(Arc::new(primary.clone()), Arc::new(standby.clone()), Failover::NEVER);
    options().clock(move || at(clock.load(Ordering::Relaxed))).open_on(Arc::new(pair)).unwrap()
}

impl Machine {
    pub fn first(seed: u64, store: &Arc<Unreliable>) -> Machine {
        let mut machine = Machine::new(SimDisk::new(), START, 0, KEEP_FOR, store);
        // Not drawn, so that the seeds which once failed keep their actions.
        if seed % 4 == 3 {
            machine.backlog_limit = None;
            machine.start_archiver(store);
        }
        machine
    }

    pub fn new(primary: SimDisk, now: u64, skew: i64, keep_for: u64, store: &Arc<Unreliable>) -> Machine {
        let clock = Arc::new(AtomicU64::new(now.checked_add_signed(skew).unwrap()));
        let standby = SimDisk::new();
        let mut machine = Machine {
            archiver: None,
            wal: open(&primary, &standby, &clock),
            primary,
            standby,
            clock,
            skew,
            keep_for,
            backlog_limit: Some(BACKLOG_LIMIT),
            records: Vec::new(),
            timeline: None,
            has_failed_over: false,
            has_corrupt_record: false,
        };
        machine.start_archiver(store);
        machine
    }

    pub fn set_clock(&self, now: u64) {
        self.clock.store(now.checked_add_signed(self.skew).unwrap(), Ordering::Relaxed);
    }

    pub fn start_archiver(&mut self, store: &Arc<Unreliable>) {
        let mut archiver = Archiver::new(&self.wal, store.clone());
        if let Some(limit) = self.backlog_limit {
            archiver = archiver.keep_until_saved(limit).unwrap();
        }
        self.archiver = Some(archiver.keep_for(Duration::from_secs(self.keep_for)));
    }

    /// Starts a new process on the same disks, which are healthy again.
    pub fn reopen(&mut self) {
        self.primary = self.primary.kill();
        self.standby = self.standby.kill();
        self.wal = open(&self.primary, &self.standby, &self.clock);
        self.has_failed_over = false;
    }

    /// Makes these calls to the primary disk fail, and all that change it.
    pub fn break_primary(&mut self, reads: &[Call]) {
        let changes = [Call::Write, Call::Sync, Call::SyncDir, Call::Create, Call::Resize, Call::Rename];
        let fail = |plan: FaultPlan, call: &Call| plan.with(Trigger::From(*call, 0), Fault::Os(5));
        self.primary.plan(changes.iter().chain(reads).fold(FaultPlan::none(), fail));
        self.has_failed_over = true;
    }
}
