//! A full disk always has a way out: a search over the layers, the sizes of commits, restarts, and
//! a neighbour that takes every freed byte.
//!
//! An application fills the disk, and then drops its data in steps. It repeats a refused commit
//! with all that it has dropped since. The search checks that
//!
//! * the commit that drops the rest is accepted after at most one purge, and the space returns;
//! * a commit that is refused after a purge is refused after another, and names the groups to drop;
//! * the log opens at every point, with exactly the data that was acknowledged.

mod applications;
mod recipes;

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use seawall::Options;
use seawall::io::Disk as _;
use seawall::io::sim::{CrashStyle, Rng, SimDisk};
use seawall_test_support::search::seeds;

use applications::{Application, Layer, Refused};

/// After so many steps or refusals, an application drops the rest of its data at once.
const MAX_STEPS: u64 = 300;
const MAX_REFUSALS: u64 = 20;

#[derive(Clone, Copy, Debug)]
enum Order {
    RoundRobin,
    OneGroupAtATime,
    Random,
}

/// The parameters that a seed draws.
#[derive(Debug)]
struct Case {
    layer: Layer,
    groups: u64,
    segment_size: u64,
    /// The disk space beyond that of the empty groups.
    space: u64,
    item_size: usize,
    items_per_append: u64,
    items_per_step: u64,
    order: Order,
    /// Each of these happens once in so many times; never if it is 0.
    restart_every: u64,
    purge_every: u64,
    drop_all_every: u64,
    has_neighbour: bool,
}

fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.below(choices.len() as u64) as usize]
}

fn happens(rng: &mut Rng, every: u64) -> bool {
    every > 0 && rng.below(every) == 0
}

impl Case {
    fn draw(seed: u64, rng: &mut Rng) -> Case {
        let segment_size = pick(rng, &[64 << 10, 64 << 10, 128 << 10, 256 << 10]);
        let layer = Layer::ALL[(seed % Layer::ALL.len() as u64) as usize];
        let item_size = pick(rng, &[40, 200, 1000, 3000, 9000]);
        let item_size = item_size + rng.below(item_size);
        Case {
            layer,
            groups: pick(rng, &[1, 1, 2, 3, 16, 17, 60, 200]),
            segment_size,
            space: 4 * segment_size + (rng.below(700) << 10),
            item_size: item_size as usize,
            items_per_append: 1 + rng.below(20_000 / item_size),
            items_per_step: pick(rng, &[1, 1, 3, 30, 1000]),
            order: pick(rng, &[Order::RoundRobin, Order::OneGroupAtATime, Order::Random]),
            restart_every: pick(rng, &[0, 0, 3, 30]),
            purge_every: pick(rng, &[0, 1, 20]),
            drop_all_every: pick(rng, &[0, 0, 60]),
            has_neighbour: happens(rng, 3),
        }
    }

    fn options(&self) -> Options {
        let options = Options::new().segment_size(self.segment_size).threads(false).mmap(false);
        // The clock never stands still, so that a trim can drop all that was written before it.
        static SECONDS: AtomicU64 = AtomicU64::new(1_800_000_000);
        let clock = || UNIX_EPOCH + Duration::from_secs(SECONDS.fetch_add(1, Ordering::Relaxed));
        options.clock(clock).idle_marker(Duration::from_secs(3600))
    }
}

struct Run {
    case: Case,
    rng: Rng,
    disk: SimDisk,
    space: u64,
    application: Application,
    /// The acknowledged items of each group.
    stored: Vec<Range<u64>>,
    /// The first item of each group that the application still wants.
    wanted: Vec<u64>,
}

impl Run {
    fn start(seed: u64) -> Run {
        let mut rng = Rng::new(seed);
        let case = Case::draw(seed, &mut rng);
        let disk = SimDisk::new();
        let space = u64::MAX / 2;
        disk.set_space(Some(space));
        let application = Application::open(case.layer, &disk, case.options()).unwrap();
        application.create(case.groups);
        let groups = case.groups as usize;
        let mut run =
            Run { case, rng, disk, space, application, stored: vec![0..0; groups], wanted: vec![0; groups] };
        run.set_space(run.used() + run.case.space);
        run
    }

    fn used(&self) -> u64 {
        self.space - self.disk.free_space().unwrap()
    }

    fn set_space(&mut self, space: u64) {
        self.space = space;
        self.disk.set_space(Some(space));
    }

    fn let_neighbour_write(&mut self) {
        if self.case.has_neighbour {
            self.set_space(self.used());
        }
    }

    fn append(&mut self, group: usize) -> Result<(), Refused> {
        let end = self.stored[group].end;
        let items = end..end + self.case.items_per_append;
        self.application.append(group as u64, items.clone(), self.case.item_size)?;
        self.stored[group].end = items.end;
        Ok(())
    }

    fn fill(&mut self) {
        for group in (0..self.stored.len()).cycle() {
            if self.append(group).is_err() {
                break;
            }
        }
        self.let_neighbour_write();
    }

    fn purge(&mut self) {
        self.application.purge();
        self.let_neighbour_write();
    }

    fn restart(&mut self) {
        match self.rng.below(3) {
            0 => self.application.close(),
            1 => self.disk = self.disk.kill(),
            _ => self.disk = self.disk.crash(CrashStyle::LoseAll),
        }
        self.application = self.open(&self.disk);
        self.let_neighbour_write();
    }

    fn open(&self, disk: &SimDisk) -> Application {
        let application = Application::open(self.case.layer, disk, self.case.options())
            .unwrap_or_else(|e| panic!("{e}: {:?}", self.case));
        let stored = self.stored.iter().zip(0..);
        for (items, group) in stored {
            assert_eq!(application.count(group), items.end - items.start, "group {group}: {:?}", self.case);
        }
        application
    }

    /// Commits all that the application has dropped.
    fn commit(&mut self) -> Result<(), Refused> {
        let dropped = self.stored.iter().zip(&self.wanted).map(|(items, wanted)| items.start..*wanted);
        let result = self.application.drop_items(&dropped.collect::<Vec<_>>(), self.case.item_size);
        // A trim or a series of checkpoints may have succeeded for some groups only.
        for ((items, wanted), group) in self.stored.iter_mut().zip(&mut self.wanted).zip(0..) {
            if items.start == *wanted {
                continue;
            }
            items.start = items.end - self.application.count(group);
            let is_exact = self.case.layer != Layer::Streams || *wanted == items.end;
            assert!(result.is_err() || !is_exact || items.start == *wanted, "{:?}", self.case);
            *wanted = items.start.max(*wanted);
        }
        self.let_neighbour_write();
        result
    }

    /// Commits, and follows the advice of the manual if that is refused.
    fn commit_with_purge(&mut self) -> Result<(), Refused> {
        if self.commit().is_ok() {
            return Ok(());
        }
        if happens(&mut self.rng, self.case.restart_every) {
            self.restart();
        }
        loop {
            self.purge();
            let stored = self.stored.clone();
            let result = self.commit();
            // Data that needs several commits may need a purge for each.
            if result.is_ok() || self.stored == stored {
                return result;
            }
        }
    }

    /// The groups that have items left to drop.
    fn groups_with_items(&self) -> Vec<usize> {
        (0..self.stored.len()).filter(|group| self.wanted[*group] < self.stored[*group].end).collect()
    }

    /// Returns the number of commits that were refused even after a purge.
    fn drop_everything(&mut self) -> u64 {
        let mut refusals = 0;
        for step in 0.. {
            let groups = self.groups_with_items();
            if groups.is_empty() {
                break;
            }
            let group = match self.case.order {
                Order::RoundRobin => groups[step as usize % groups.len()],
                Order::OneGroupAtATime => groups[groups.len() - 1],
                Order::Random => pick(&mut self.rng, &groups),
            };
            self.wanted[group] = self.stored[group].end.min(self.wanted[group] + self.case.items_per_step);
            if step >= MAX_STEPS
                || refusals >= MAX_REFUSALS
                || happens(&mut self.rng, self.case.drop_all_every)
            {
                self.wanted = self.stored.iter().map(|items| items.end).collect();
            }
            if let Err(refused) = self.commit_with_purge() {
                refusals += 1;
                self.check_refusal(&refused);
            }
            if happens(&mut self.rng, self.case.purge_every) {
                self.purge();
            }
            if happens(&mut self.rng, self.case.restart_every) {
                self.restart();
            }
        }
        refusals
    }

    fn check_refusal(&mut self, Refused(message): &Refused) {
        assert!(!self.groups_with_items().is_empty(), "dead end: {message}: {:?}", self.case);
        assert!(message.contains("oldest segment"), "{message}: {:?}", self.case);
        if happens(&mut self.rng, 20) {
            self.purge();
            assert!(self.commit().is_err(), "one purge was not enough: {:?}", self.case);
        }
    }

    /// Purges, and checks the states in which a crash could have left that purge.
    fn purge_with_crashes(&mut self) {
        self.disk.keep_history();
        self.application.purge();
        let calls = self.disk.history();
        for _ in 0..calls.len().min(2) {
            let killed = self.disk.before(pick(&mut self.rng, &calls)).unwrap();
            drop(self.open(&killed));
        }
    }
}

/// Returns the number of commits that were refused even after a purge.
fn run_seed(seed: u64) -> u64 {
    let mut run = Run::start(seed);
    let space = run.space;
    run.fill();
    let refusals = run.drop_everything();
    run.purge_with_crashes();
    // The neighbour returns what it took, and the log has no more space than at the start.
    run.set_space(space);
    let appended = run.append(0);
    assert!(appended.is_ok(), "{appended:?}: {:?}", run.case);
    refusals
}

#[test]
fn a_full_disk_always_has_a_way_out() {
    // In the last five, the neighbour can take space that the reserve has lent or not synced.
    let known = (0..10).chain([69, 193, 300, 2044, 2414]);
    let refusals: u64 = seeds(known).map(run_seed).sum();
    assert!(refusals > 0, "no commit had to wait for more dropped data");
}
