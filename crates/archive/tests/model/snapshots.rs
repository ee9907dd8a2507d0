//! Seeded histories of a log whose snapshots outgrow its manifests, and so need snapshot lists.
//!
//! The oracle: every restore point restores with the snapshots that the log had then. A damaged
//! list may refuse a restore, but loses no snapshot for good. In the end, expiry leaves only what
//! the last restore point needs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use seawall::io::Disk;
use seawall::io::sim::{Rng, SimDisk};
use seawall::{Lsn, Source as _};
use seawall_archive::{Archiver, Error, Moment, Plan, moments, verify};

use crate::node::Node;
use crate::store::{Fault, Unreliable};
use crate::truth::Truth;
use crate::with_snapshots::WithSnapshots;
use crate::world::{Outcome, Tally};

const LISTS: &str = "files/lists/";
const RETENTION: u64 = 60;

struct History<'a> {
    rng: Rng,
    store: Arc<Unreliable>,
    clock: Arc<AtomicU64>,
    log: WithSnapshots,
    archiver: Archiver,
    groups: u64,
    last_index: u64,
    /// The log's snapshots at each run, by the log's end.
    captured: BTreeMap<Lsn, Vec<String>>,
    tally: &'a mut Tally,
}

pub fn run(seed: u64, tally: &mut Tally) -> Outcome {
    let mut rng = Rng::new(seed);
    let clock = Arc::new(AtomicU64::new(1_700_000_000));
    let store = Arc::new(Unreliable::default());
    let log = WithSnapshots::new(Node::open(SimDisk::new(), Truth::default(), &clock).wal);
    let archiver = archiver_of(&log, &store);
    // With few groups, the replaced snapshots decide whether a restore point has a list.
    let groups = [12, 17, 60][rng.below(3) as usize];
    let captured = BTreeMap::new();
    let mut history = History { rng, store, clock, log, archiver, groups, last_index: 0, captured, tally };
    history.steps().map_err(|why| format!("seed {seed}: {why}"))
}

fn archiver_of(log: &WithSnapshots, store: &Arc<Unreliable>) -> Archiver {
    Archiver::new(log, store.clone()).keep_for(Duration::from_secs(RETENTION))
}

impl History<'_> {
    fn steps(&mut self) -> Outcome {
        self.snapshot(self.groups);
        self.save()?;
        for _ in 0..25 {
            match self.rng.below(10) {
                0..3 => self.snapshot(1),
                3 => self.snapshot(self.groups),
                4 => self.fail_a_run(),
                5 => self.restart(),
                6 => self.hide_a_part()?,
                7 => self.lose_the_current_list()?,
                8 if self.rng.below(4) == 0 => {
                    for _ in 0..17 {
                        self.snapshot(1);
                        self.save()?;
                    }
                }
                _ => {}
            }
            if self.rng.below(4) > 0 {
                self.save()?;
            }
            if self.rng.below(8) == 0 {
                self.check_restore_points()?;
            }
        }
        self.save()?;
        self.check_restore_points()?;
        self.check_space()
    }

    fn count(&mut self, event: &'static str) {
        *self.tally.entry(event).or_default() += 1;
    }

    /// Replaces the snapshots of this many groups.
    fn snapshot(&mut self, count: u64) {
        let first = self.rng.below(self.groups);
        for group in first..first + count {
            self.last_index += 1;
            self.log.save_snapshot(group % self.groups, self.last_index);
        }
    }

    fn try_save(&mut self) -> Result<(), Error> {
        let seconds = [0, 1, 1, 1, 5, 20, 20, 4000][self.rng.below(8) as usize];
        self.clock.fetch_add(seconds, Ordering::Relaxed);
        self.captured.insert(self.log.wal().durable_lsn(), self.log.names());
        self.archiver.save().map(drop)
    }

    fn save(&mut self) -> Outcome {
        self.try_save().map_err(|e| format!("a run fails: {e}"))?;
        if self.objects(LISTS).iter().any(|name| name.ends_with("-m")) {
            self.count("merged list");
        }
        Ok(())
    }

    fn restart(&mut self) {
        self.count("restart");
        self.store.volume().is_down = self.rng.below(2) == 0;
        self.archiver = archiver_of(&self.log, &self.store);
        self.store.volume().is_down = false;
    }

    /// A run, or its expiry, ends at some call. Its process may end with it.
    fn fail_a_run(&mut self) {
        self.snapshot(1);
        use Fault::{EmptyListing, Error, LostResponse, Panic, TruncatedListing};
        let fault = [Error, LostResponse, Panic, EmptyListing, TruncatedListing][self.rng.below(5) as usize];
        let passing = self.rng.below(match fault {
            Error => 60,
            LostResponse => 5,
            _ => 20,
        });
        self.store.volume().fault = Some((fault, passing));
        if self.try_save().is_err() {
            self.count("failed run");
        }
        self.store.volume().fault = None;
        if self.rng.below(2) == 0 {
            self.restart();
        }
    }

    fn objects(&self, prefix: &str) -> Vec<String> {
        self.store.volume().objects.keys().filter(|name| name.starts_with(prefix)).cloned().collect()
    }

    /// A part of any list is gone during a run and an expiry, and then returns.
    fn hide_a_part(&mut self) -> Outcome {
        let parts = self.objects(LISTS);
        if parts.is_empty() {
            return Ok(());
        }
        let name = &parts[self.rng.below(parts.len() as u64) as usize];
        let object = self.store.volume().objects.remove(name).unwrap();
        if !verify(&*self.store, |_| {}).unwrap().is_ok() {
            self.count("damaged list");
        }
        if self.rng.below(2) == 0 {
            self.restart();
        }
        self.snapshot(1);
        self.save()?;
        self.archiver.forget_older_than(Duration::from_secs(RETENTION)).map_err(|e| e.to_string())?;
        self.store.volume().objects.insert(name.clone(), object);
        Ok(())
    }

    /// The archiver repairs the list that it appends to, even while the log is idle.
    fn lose_the_current_list(&mut self) -> Outcome {
        self.snapshot(1);
        self.save()?;
        let Some(key) = self.last_list() else { return Ok(()) };
        let is_corrupt = self.rng.below(2) == 0;
        for name in self.objects(&key) {
            let objects = &mut self.store.volume().objects;
            if is_corrupt {
                objects.get_mut(&name).unwrap().1[0] ^= 4;
            } else {
                objects.remove(&name);
            }
        }
        let refused = Plan::new(&*self.store, Moment::Latest).err();
        ensure!(matches!(refused, Some(Error::Damaged { .. })), "a restore without its list: {refused:?}");
        self.count("repaired list");
        self.archiver.check().map(drop).map_err(|e| format!("the list is not repaired: {e}"))
    }

    /// The key of the list in the last manifest.
    fn last_list(&self) -> Option<String> {
        let name = self.objects(crate::store::POINTS).pop()?;
        let manifest = String::from_utf8(self.store.volume().objects[&name].1.clone()).unwrap();
        let line = manifest.lines().find_map(|line| line.strip_prefix("list "))?;
        Some(line.split_once(' ')?.0.to_owned())
    }

    fn restored_snapshots(&self, end: Lsn) -> Result<Vec<String>, Error> {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new());
        Plan::new(&*self.store, Moment::Below(end))?.restore_on(Arc::clone(&disk), |_| {})?;
        let mut names = disk.open_dir("snapshots").unwrap().list().unwrap();
        names.sort();
        Ok(names)
    }

    fn check_restore_points(&mut self) -> Outcome {
        let report = verify(&*self.store, |_| {}).unwrap();
        ensure!(report.is_ok(), "{:?}", report.problems);
        let ends: BTreeSet<Lsn> = moments(&*self.store).unwrap().into_iter().map(|(end, _)| end).collect();
        for end in ends {
            let restored = self.restored_snapshots(end).map_err(|e| format!("below {end}: {e}"))?;
            let expected = &self.captured[&end];
            ensure!(expected.iter().all(|name| restored.contains(name)), "below {end}: {restored:?}");
            self.count("restore");
        }
        if self.last_list().is_none() {
            self.count("manifest without a list");
        }
        if self.objects(LISTS).iter().filter(|name| name.contains("/000000000000-")).count() > 1 {
            self.count("several lists");
        }
        Ok(())
    }

    fn check_space(&mut self) -> Outcome {
        for _ in 0..3 {
            self.log.wal().append(b"entry").unwrap();
            self.clock.fetch_add(2 * RETENTION, Ordering::Relaxed);
            self.save()?;
        }
        self.archiver.forget_older_than(Duration::from_secs(RETENTION)).map_err(|e| e.to_string())?;
        self.count("expiry");
        let list = self.last_list();
        let mut needed = self.log.names();
        needed.extend(list);
        let mut left = self.objects("files/");
        left.retain(|name| !needed.iter().any(|needed| name.contains(needed)));
        ensure!(left.is_empty(), "expiry leaves {left:?}");
        self.check_restore_points()
    }
}
