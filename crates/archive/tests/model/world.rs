//! One seeded history: the things that happen, and the checks after each of them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use seawall::io::sim::{Rng, SimDisk};
use seawall_archive::{Archiver, Error, Moment, Saved, promote, status, verify};

use crate::node::{Copy, Node, at, restore, seconds};
use crate::store::{Fault, POINTS, Unreliable, Volume};
use crate::truth::Truth;

const START: u64 = 1_700_000_000;
const TEN_YEARS: i64 = 315_360_000;
const RETENTION: u64 = 100;
const STEPS: usize = 20;

/// A violation of the oracle.
pub type Outcome<T = ()> = Result<T, String>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    StoreFault,
    StoreFaultAtRestart,
    Restart,
    Unmount,
    Lifecycle,
    Corruption,
    WrongClock,
    RestoreInPlace,
    TrialRestore,
    ClonedDisk,
    FullStore,
    Downtime,
    ManySmallRuns,
}

const TROUBLES: [Trouble; 13] = {
    use Trouble::*;
    [
        StoreFault,
        StoreFaultAtRestart,
        Restart,
        Unmount,
        Lifecycle,
        Corruption,
        WrongClock,
        RestoreInPlace,
        TrialRestore,
        ClonedDisk,
        FullStore,
        Downtime,
        ManySmallRuns,
    ]
};

/// How often each thing happened.
pub type Tally = BTreeMap<&'static str, u64>;

pub struct World<'a> {
    rng: Rng,
    store: Arc<Unreliable>,
    clock: Arc<AtomicU64>,
    /// The true time, and the clock's error.
    now: u64,
    skew: i64,
    /// The first one is in production.
    nodes: Vec<Node>,
    retired: Vec<Truth>,
    next_record: u64,
    /// Whether the archivers have the default limit on their backlog, rather than 0.
    has_holds: bool,
    has_retention: bool,
    /// The true time at which each restore point was first written.
    written_at: BTreeMap<String, u64>,
    /// The kinds of things that have happened in this history.
    events: Vec<&'static str>,
    tally: &'a mut Tally,
}

/// The timeline, epoch and run in the name of a manifest.
pub fn id_of(name: &str) -> String {
    name.split('-').take(3).collect::<Vec<_>>().join("-")
}

impl<'a> World<'a> {
    /// With `only`, the history has just that kind of trouble.
    pub fn run(seed: u64, only: Option<Trouble>, tally: &'a mut Tally) -> Outcome {
        let mut rng = Rng::new(seed);
        let clock = Arc::new(AtomicU64::new(START));
        let nodes = vec![Node::open(SimDisk::new(), Truth::default(), &clock)];
        let has_holds = rng.below(2) == 0;
        let has_retention = rng.below(3) == 0;
        let (store, retired, written_at, events) = Default::default();
        let mut world = World {
            rng,
            store,
            clock,
            now: START,
            skew: 0,
            nodes,
            retired,
            next_record: 0,
            has_holds,
            has_retention,
            written_at,
            events,
            tally,
        };
        let outcome = world.steps(only);
        if outcome.is_err() && std::env::var_os("SEAWALL_TRACE").is_some() {
            world.store.volume().print();
            for truth in world.truths() {
                println!("{:?}", truth.records);
                truth.trace.iter().for_each(|seen| println!("{seen:?}"));
            }
        }
        outcome.map_err(|why| format!("seed {seed}: {why}\nafter {:?}", world.events))
    }

    fn steps(&mut self, only: Option<Trouble>) -> Outcome {
        // Each history enables only some kinds of trouble, so that none always masks another.
        let troubles: Vec<Trouble> =
            (0..self.rng.below(5)).map(|_| only.unwrap_or(TROUBLES[self.pick(TROUBLES.len())])).collect();
        self.restart_archiver(0, false);
        self.set_clock();
        for _ in 0..STEPS {
            let node = if self.rng.below(4) == 0 { self.pick(self.nodes.len()) } else { 0 };
            match self.rng.below(12) {
                0..4 => self.write(node),
                4..7 => drop(self.save(node)?),
                7 => self.release(node),
                _ if troubles.is_empty() => self.tick(1),
                _ => {
                    let trouble = troubles[self.pick(troubles.len())];
                    self.trouble(trouble, node)?;
                }
            }
            let seconds = [0, 1, 1, 2, 30][self.pick(5)];
            self.tick(seconds);
        }
        self.store.volume().fault = None;
        self.check_ranges()?;
        let recovered = self.save(0)?.is_ok() || self.save(0)?.is_ok();
        ensure!(recovered, "archiving does not recover: {:?}", self.save(0)?);
        self.check_ranges()?;
        self.check_lsn()
    }

    fn trouble(&mut self, kind: Trouble, node: usize) -> Outcome {
        match kind {
            Trouble::StoreFault | Trouble::StoreFaultAtRestart => {
                use Fault::{EmptyListing, Error, LostResponse, Panic, TruncatedListing};
                let fault = [Error, LostResponse, Panic, EmptyListing, TruncatedListing][self.pick(5)];
                self.note("store fault");
                if kind == Trouble::StoreFaultAtRestart {
                    self.restart_archiver(node, true);
                }
                let passing = self.rng.below(if fault == Error { 12 } else { 3 });
                self.store.volume().fault = Some((fault, passing));
                drop(self.save(node)?);
            }
            Trouble::Restart => self.restart(node),
            Trouble::Unmount => self.unmount(node)?,
            Trouble::Lifecycle => self.lose_objects(),
            Trouble::Corruption => self.corrupt_an_object(),
            Trouble::WrongClock => {
                self.note("wrong clock");
                self.skew = if self.skew == 0 { [-TEN_YEARS, TEN_YEARS][self.pick(2)] } else { 0 };
                self.set_clock();
                self.restart_archiver(node, false);
            }
            Trouble::RestoreInPlace => self.restore_in_place()?,
            Trouble::TrialRestore => self.trial_restore()?,
            Trouble::ClonedDisk => self.clone_disk(),
            Trouble::FullStore => self.fill_the_store()?,
            Trouble::Downtime => {
                self.note("downtime");
                self.tick(7200);
            }
            Trouble::ManySmallRuns if self.has("many small runs") => {}
            Trouble::ManySmallRuns => {
                self.note("many small runs");
                for _ in 0..16 {
                    self.append(node, &[8]);
                    drop(self.run_archiver(node)?);
                }
            }
        }
        Ok(())
    }

    fn pick(&mut self, len: usize) -> usize {
        usize::try_from(self.rng.below(len as u64)).unwrap()
    }

    fn note(&mut self, event: &'static str) {
        self.events.push(event);
        self.count(event);
    }

    fn count(&mut self, event: &'static str) {
        *self.tally.entry(event).or_default() += 1;
    }

    fn has(&self, event: &str) -> bool {
        self.events.contains(&event)
    }

    fn has_only(&self, harmless: &[&str]) -> bool {
        self.events.iter().all(|event| harmless.contains(event))
    }

    fn reading(&self) -> u64 {
        self.clock.load(Ordering::Relaxed)
    }

    fn observe(&mut self, node: usize, captured: Option<u32>) {
        let clock = self.reading();
        let skew = self.skew;
        self.nodes[node].observe(clock, skew, captured);
    }

    fn set_clock(&mut self) {
        self.clock.store(self.now.checked_add_signed(self.skew).unwrap(), Ordering::Relaxed);
        (0..self.nodes.len()).for_each(|node| self.observe(node, None));
    }

    fn tick(&mut self, seconds: u64) {
        self.now += seconds;
        self.set_clock();
    }

    fn write(&mut self, node: usize) {
        let sizes: Vec<usize> = (0..=self.rng.below(3)).map(|_| [8, 90, 700, 1900][self.pick(4)]).collect();
        self.append(node, &sizes);
    }

    /// Commits the records in one block.
    fn append(&mut self, node: usize, sizes: &[usize]) {
        let Node { wal, truth, .. } = &mut self.nodes[node];
        let mut tickets = Vec::new();
        for size in sizes {
            self.next_record += 1;
            let mut batch = wal.batch();
            batch.push(self.next_record.to_le_bytes().repeat(size / 8));
            tickets.push((wal.submit(&batch).unwrap(), self.next_record));
        }
        truth
            .records
            .extend(tickets.into_iter().map(|(ticket, number)| (ticket.wait().unwrap().first, number)));
        self.observe(node, None);
    }

    fn release(&mut self, node: usize) {
        let wal = &self.nodes[node].wal;
        wal.release(wal.durable_lsn()).unwrap();
        if !self.has_holds {
            self.note("release without a hold");
        }
        self.observe(node, None);
    }

    fn stop_archiver(&mut self, node: usize, is_killed: bool) {
        self.store.volume().is_down = is_killed;
        self.nodes[node].archiver = None;
        let mut volume = self.store.volume();
        volume.is_down = false;
        volume.written.clear();
    }

    fn restart_archiver(&mut self, node: usize, is_killed: bool) {
        let mut archiver = Archiver::new(&self.nodes[node].wal, self.store.clone());
        if !self.has_holds {
            archiver = archiver.keep_until_saved(0).unwrap();
        }
        if self.has_retention {
            archiver = archiver.keep_for(Duration::from_secs(RETENTION));
        }
        self.stop_archiver(node, is_killed);
        self.nodes[node].archiver = Some(archiver);
        self.nodes[node].may_start_anew = false;
    }

    fn restart(&mut self, node: usize) {
        self.note("restart");
        let is_killed = self.rng.below(2) == 0;
        self.stop_archiver(node, is_killed);
        let old = &self.nodes[node];
        if !is_killed {
            old.wal.close().unwrap();
        }
        let new = Node::open(old.disk.kill(), old.truth.clone(), &self.clock);
        self.nodes[node] = Node { timeline: old.timeline, ..new };
        // Not drawn, so that the seeds which once failed keep their actions.
        if self.nodes[node].timeline.is_some() && self.next_record.is_multiple_of(2) {
            self.observe(node, None);
            self.release(node);
        }
        self.restart_archiver(node, false);
        self.observe(node, None);
    }

    fn unmount(&mut self, node: usize) -> Outcome {
        if self.nodes[node].timeline.is_none() || self.nodes[node].may_start_anew {
            return Ok(());
        }
        self.note("unmounted");
        if self.rng.below(2) == 0 {
            self.restart_archiver(node, true);
        }
        let mounted = std::mem::take(&mut *self.store.volume());
        let saved = self.nodes[node].archiver.as_mut().unwrap().save();
        *self.store.volume() = mounted;
        ensure!(saved.is_err(), "a run succeeded on the empty mount point");
        Ok(())
    }

    /// A lifecycle rule expires the oldest objects, in the whole archive or below one prefix.
    fn lose_objects(&mut self) {
        self.note("lifecycle rule");
        let oldest_kept = self.rng.below(self.store.volume().puts + 2);
        let prefix = ["", "segments/"][self.pick(2)];
        self.store.volume().objects.retain(|name, (put, _)| *put >= oldest_kept || !name.starts_with(prefix));
    }

    fn corrupt_an_object(&mut self) {
        self.note("corruption");
        let count = self.store.volume().objects.len();
        let nth = self.pick(count.max(1));
        let at = self.pick(1 << 20);
        if let Some((_, bytes)) = self.store.volume().objects.values_mut().nth(nth) {
            let at = at % bytes.len();
            bytes[at] ^= 4;
        }
    }

    /// Restores a random time or LSN of the production log, as a new node.
    fn restore_a_node(&mut self) -> Outcome<Option<Node>> {
        self.store.volume().fault = None;
        let production = &self.nodes[0];
        let draw = self.rng.draw() >> 8;
        let Truth { records, trace } = &production.truth;
        let moment = match draw % 3 {
            0 if !records.is_empty() => Moment::Below(records[(draw / 3) as usize % records.len()].0),
            1 => Moment::At(at(trace[(draw / 3) as usize % trace.len()].clock)),
            _ => Moment::Latest,
        };
        let Ok(copy) = restore(&*self.store, production.timeline, moment) else { return Ok(None) };
        ensure!(copy.disk.contents("lost-data").is_some(), "the restored log is not marked");
        let ancestor = self.truths().find_map(|truth| {
            let end = truth.records.iter().position(|record| Some(record) == copy.records.last())?;
            Some(truth.records[..=end].to_vec())
        });
        let truth = Truth { records: ancestor.unwrap_or_default(), trace: Vec::new() };
        Ok(Some(Node::open(copy.disk, truth, &self.clock)))
    }

    fn restore_in_place(&mut self) -> Outcome {
        let Some(node) = self.restore_a_node()? else { return Ok(()) };
        self.note("restore in place");
        let is_killed = self.rng.below(2) == 0;
        self.stop_archiver(0, is_killed);
        let old = std::mem::replace(&mut self.nodes[0], node);
        self.retired.push(old.truth);
        self.restart_archiver(0, false);
        self.tick(1);
        if let (Ok(saved), true) = (self.save(0)?, is_killed) {
            promote(&*self.store, saved.timeline).map_err(|e| e.to_string())?;
            let latest = restore(&*self.store, None, Moment::Latest).map(|copy| copy.timeline);
            ensure!(matches!(latest, Ok(n) if n == saved.timeline), "after a promotion: {latest:?}");
        }
        Ok(())
    }

    fn add_node(&mut self, node: Node) -> usize {
        self.nodes.push(node);
        let node = self.nodes.len() - 1;
        self.restart_archiver(node, false);
        self.observe(node, None);
        node
    }

    /// A tester runs a restored log with the production configuration.
    fn trial_restore(&mut self) -> Outcome {
        if self.nodes.len() > 2 || self.save(0)?.is_err() {
            return Ok(());
        }
        let latest =
            |world: &World<'_>| restore(&*world.store, None, Moment::Latest).map(|copy| copy.timeline);
        let (Some(node), production) = (self.restore_a_node()?, self.nodes[0].timeline) else {
            return Ok(());
        };
        let was_current = latest(self).ok() == production;
        self.note("trial restore");
        let trial = self.add_node(node);
        self.write(trial);
        drop(self.save(trial)?);
        ensure!(
            !was_current || latest(self).ok().is_none_or(|n| Some(n) == production),
            "the trial took over"
        );
        if self.save(0)?.is_ok() && was_current && !self.has("wrong clock") {
            ensure!(latest(self).ok() == production, "production is not current: {:?}", latest(self));
        }
        Ok(())
    }

    /// A snapshot of the production disk is started beside the original.
    fn clone_disk(&mut self) {
        if self.nodes.len() <= 2 {
            self.note("cloned disk");
            let original = &self.nodes[0];
            let clone = Node::open(original.disk.kill(), original.truth.clone(), &self.clock);
            self.add_node(clone);
        }
    }

    fn fill_the_store(&mut self) -> Outcome {
        if !self.has_retention || !self.has_only(&["restart", "release without a hold", "full store"]) {
            return Ok(());
        }
        self.note("full store");
        let began = self.now;
        let size = self.store.volume().size();
        self.store.volume().capacity = Some(size);
        for _ in 0..3 {
            self.tick(RETENTION / 2 + 1);
            self.append(0, &[1900, 1900]);
            drop(self.run_archiver(0)?);
        }
        let mut volume = self.store.volume();
        volume.capacity = None;
        let mut ids: Vec<String> =
            volume.objects.keys().filter_map(|n| n.strip_prefix(POINTS)).map(id_of).collect();
        ids.dedup();
        ids.retain(|id| self.written_at[id] <= began);
        ensure!(ids.len() <= 1, "a full store still has {} expired restore points", ids.len());
        Ok(())
    }

    /// Runs the archiver once, and checks that it expired nothing too early.
    fn run_archiver(&mut self, node: usize) -> Outcome<Result<Saved, Error>> {
        let mut saved = self.nodes[node].archiver.as_mut().unwrap().save();
        if matches!(saved, Err(Error::ArchiveMissing { .. })) {
            ensure!(self.has("lifecycle rule") || self.has("corruption"), "{saved:?}");
            self.count("new archive");
            self.nodes[node].may_start_anew = true;
            let archiver = self.nodes[node].archiver.take().unwrap().start_new_archive();
            saved = self.nodes[node].archiver.insert(archiver).save();
        }
        self.nodes[node].may_start_anew &= saved.is_err();
        let store = Arc::clone(&self.store);
        let Volume { written, removed, objects, .. } = &mut *store.volume();
        let mut captured = saved.as_ref().ok().map(|saved| saved.timeline);
        for name in written.drain(..) {
            captured = name.split('-').next().unwrap().parse().ok();
            self.written_at.entry(id_of(&name)).or_insert(self.now);
        }
        let may_have_forked =
            ["restore in place", "trial restore", "cloned disk", "lifecycle rule"].map(|e| self.has(e));
        for id in removed.drain(..).map(|name| id_of(&name)) {
            if !objects.keys().any(|name| name.strip_prefix(POINTS).is_some_and(|name| name.starts_with(&id)))
            {
                let age = self.now - self.written_at[&id];
                ensure!(may_have_forked.contains(&true) || age > RETENTION, "{id} expired after {age} s");
                self.count("expired restore point");
            }
        }
        self.count(if saved.is_ok() { "successful run" } else { "failed run" });
        self.nodes[node].timeline =
            saved.as_ref().ok().map(|saved| saved.timeline).or(self.nodes[node].timeline);
        self.observe(node, captured);
        Ok(saved)
    }

    /// After a successful run, its data can be restored.
    fn save(&mut self, node: usize) -> Outcome<Result<Saved, Error>> {
        let mut result = self.run_archiver(node)?;
        // A run reads back only a sample, so corruption may take several runs to heal. So may the
        // loss of parts, once a log has more files than one run lists.
        let is_sampled = self.has("corruption")
            || (self.has("lifecycle rule") && self.nodes[node].wal.segments().len() > 8);
        let mut runs_left = if is_sampled { self.store.volume().objects.len() } else { 0 };
        while let Ok(saved) = result {
            // A listing may be wrong for the reader too. It may then fail, but not restore stale
            // data.
            let was_faulty = self.store.volume().fault.is_some();
            match restore(&*self.store, Some(saved.timeline), Moment::Latest) {
                Ok(Copy { records, .. }) => {
                    ensure!(
                        self.nodes[node].truth.is_current(&records),
                        "the latest restore point has {records:?}"
                    );
                    self.count("restore after a run");
                    break;
                }
                Err(_) if was_faulty => self.store.volume().fault = None,
                Err(Error::Damaged { .. }) if runs_left > 0 => {
                    runs_left -= 1;
                    result = self.run_archiver(node)?;
                }
                Err(e) => return Err(format!("a successful run cannot be restored: {e}")),
            }
        }
        self.store.volume().fault = None;
        Ok(result)
    }

    fn truths(&self) -> impl Iterator<Item = &Truth> {
        self.nodes.iter().map(|node| &node.truth).chain(&self.retired)
    }

    /// Every second that is reported restores to what the log held then, and no other second does.
    fn check_ranges(&mut self) -> Outcome {
        // Only `verify` reads the parts, so only it can know about corruption.
        let reported = match self.has("corruption") {
            true => verify(&*self.store, |_| {}).map(|report| (report.ranges, report.timelines)),
            false => status(&*self.store).map(|status| (status.ranges, status.timelines)),
        };
        let (mainline, timelines) = match reported {
            Ok(reported) => reported,
            Err(Error::NoMoment | Error::Damaged { .. }) => Default::default(),
            Err(e) => return Err(format!("status fails: {e}")),
        };
        if self.has_only(&["store fault", "unmounted", "downtime", "many small runs"]) && !self.has_retention
        {
            ensure!(
                mainline.len() <= 1 || !self.has_holds,
                "a history without losses has gaps: {mainline:?}"
            );
        }
        if self.has_holds
            && self.has_only(&["store fault", "unmounted", "downtime", "many small runs", "restart"])
        {
            let gaps = status(&*self.store).map(|status| status.gaps).unwrap_or_default();
            ensure!(gaps.is_empty(), "the log has freed records before they were archived: {gaps:?}");
        }
        let one = timelines.get(self.pick(2 * timelines.len().max(1))).filter(|_| timelines.len() > 1);
        let (timeline, ranges) = one.map_or((None, &mainline), |one| (Some(one.number), &one.ranges));
        let ranges: Vec<(u64, u64)> =
            ranges.iter().map(|r| (seconds(*r.start()), seconds(*r.end()))).collect();
        let mut readings: Vec<u64> =
            self.truths().flat_map(|truth| &truth.trace).map(|seen| seen.clock).collect();
        readings.extend(ranges.iter().flat_map(|(from, to)| [*from, *to, from.midpoint(*to), to + 1]));
        for _ in 0..3 {
            let second = readings[self.pick(readings.len())];
            let range = ranges.iter().find(|(from, to)| (*from..=*to).contains(&second));
            match (range, restore(&*self.store, timeline, Moment::At(at(second)))) {
                (Some((_, to)), Ok(copy)) => {
                    let is_right = |truth: &Truth| {
                        truth.has_written(copy.timeline)
                            && truth.held_at(copy.timeline, second, second == *to, &copy.records)
                    };
                    ensure!(
                        self.truths().any(is_right),
                        "second {second} of {ranges:?} has {:?}",
                        copy.records
                    );
                    self.count("restore by time");
                }
                (Some(_), Err(e)) => return Err(format!("second {second} of {ranges:?} is refused: {e}")),
                (None, Ok(_)) => return Err(format!("second {second} is restored, outside of {ranges:?}")),
                (None, Err(_)) => self.count("refused time"),
            }
        }
        Ok(())
    }

    /// A restore by LSN has exactly the records below it.
    fn check_lsn(&mut self) -> Outcome {
        let count = self.pick(self.nodes[0].truth.records.len().max(1));
        let Node { truth, timeline, .. } = &self.nodes[0];
        // A clone may have written to this timeline before the original noticed.
        if count == 0 || self.has("cloned disk") {
            return Ok(());
        }
        let lsn = truth.records[count].0;
        match restore(&*self.store, *timeline, Moment::Below(lsn)) {
            Ok(copy) => {
                let first = truth.trace.iter().find(|seen| seen.count > count).unwrap().first.min(count - 1);
                let is_right = truth.is_state(&copy.records, first, count)
                    || copy.records.is_empty() && first + 1 == count;
                ensure!(is_right, "below {lsn}, record {count}: {:?}", copy.records);
                self.count("restore by LSN");
            }
            Err(e) => {
                let harmless = [
                    "store fault",
                    "unmounted",
                    "downtime",
                    "many small runs",
                    "wrong clock",
                    "trial restore",
                ];
                ensure!(
                    self.has_retention || !self.has_holds || !self.has_only(&harmless),
                    "below {lsn}: {e}"
                );
            }
        }
        Ok(())
    }
}
