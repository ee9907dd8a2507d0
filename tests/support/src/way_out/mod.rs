//! A full disk always has a way out: a search over the layers, the sizes of commits, restarts, a
//! standby, and a neighbour that takes every freed byte.
//!
//! An application fills the disk, and then drops its data in steps. It repeats a refused commit
//! with all that it has dropped since. The search checks that
//!
//! * the commit that drops the rest is accepted after at most one purge, and the space returns.
//!   `Run::check_last_refusal` has the exceptions, in which the commit needs free space;
//! * a commit that is refused after a purge is refused after another, and its error names the
//!   groups that hold the oldest segment;
//! * the log opens at every point, with exactly the data that was acknowledged.

mod volumes;

use std::fmt::Debug;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use seawall::groups::Space;
use seawall::io::Disk;
use seawall::io::sim::{CrashStyle, Rng, SimDisk};
use seawall::{Options, SegmentId};

use volumes::{Standby, UNLIMITED, Volume, Volumes};

/// The message of an error for which `is_full` is true.
#[derive(Debug)]
pub struct Refused(pub String);

/// Any other error fails the test.
pub fn refused(is_full: bool, error: &dyn std::error::Error) -> Refused {
    assert!(is_full, "{error}");
    Refused(error.to_string())
}

/// New items of one group.
pub struct Append {
    pub group: u64,
    pub items: Range<u64>,
}

/// An application of one layer. It stores numbered items in groups, and drops the oldest.
pub trait Application {
    fn create(&mut self, groups: Range<u64>) -> Result<(), Refused>;

    /// How many groups it can surely create in a segment of this size.
    fn groups_per_segment(&self, segment_size: u64) -> u64 {
        segment_size / 300
    }

    fn append(&mut self, group: u64, items: Range<u64>, size: usize) -> Result<(), Refused>;

    /// Appends to several groups, in one block if it can. Returns how many of them got their items.
    fn append_together(&mut self, appends: &[Append], size: usize) -> usize {
        let is_appended = |append: &&Append| self.append(append.group, append.items.clone(), size).is_ok();
        appends.iter().take_while(is_appended).count()
    }

    /// Durably drops these items of each group, in one call if the layer has one. Each has `size`.
    fn drop_items(&mut self, dropped: &[Range<u64>], size: usize) -> Result<(), Refused>;

    /// Whether `drop_items` may drop a few items more or less, unless it drops all.
    fn is_approximate(&self) -> bool {
        false
    }

    /// A number that grows with each write that must precede a drop, such as a snapshot.
    fn prepared(&self) -> u64 {
        0
    }

    /// The number of items that a group has.
    fn count(&mut self, group: u64) -> u64;

    /// The application's group that has this id in the log; `None` if it holds other data.
    fn group_with_id(&self, id: u64) -> Option<u64> {
        Some(id)
    }

    fn space(&self) -> Space;

    fn purge(&self);

    fn close(&mut self);
}

pub type Opened = Result<Box<dyn Application>, Box<dyn std::error::Error>>;

/// A way to use the log.
pub trait Layer: Copy + Debug {
    fn open(self, disk: Arc<dyn Disk>, wal: Options) -> Opened;
}

/// The result of `drop_group` for each group that has items to drop, in a layer that needs a call
/// for each. `ends` tells whether the items are a group's last.
pub fn drop_one_by_one(
    dropped: &[Range<u64>],
    ends: impl Fn(u64, u64) -> bool,
    mut drop_group: impl FnMut(u64, u64) -> Result<(), Refused>,
) -> Result<(), Refused> {
    let mut outcome = Ok(());
    for (items, group) in dropped.iter().zip(0..).filter(|(items, _)| !items.is_empty()) {
        // Each refusal may write a file, so skip those that are likely, to save time.
        if outcome.is_ok() || ends(group, items.end) {
            outcome = outcome.and(drop_group(group, items.end));
        }
    }
    outcome
}

/// After so many steps or refusals, an application drops the rest of its data at once.
const MAX_STEPS: u64 = 300;
const MAX_REFUSALS: u64 = 20;

#[derive(Clone, Copy, Debug)]
enum Order {
    RoundRobin,
    OneGroupAtATime,
    Random,
    /// Like `Random`, but after a refusal it drops all that the error's groups have.
    AsAdvised,
}

/// When the groups are created, apart from the last few.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Creation {
    AtTheStart,
    /// Just before a neighbour takes all free space.
    BeforeNeighbour,
    /// Just after that, in the segments that the log has prepared.
    AfterNeighbour,
}

/// The parameters that a seed draws.
#[derive(Debug)]
struct Case<L> {
    layer: L,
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
    /// The groups that get more than one item. They are the last ones, so the others drop first.
    busy_groups: u64,
    /// Whether many groups share each block, which leaves little padding for a purge to gain.
    is_dense: bool,
    /// How often the process is killed during a purge.
    kill_every: u64,
    creation: Creation,
    standby: Standby,
    /// The segment size that an operator tries on the full disk, before restoring the old one.
    tried_segment_size: Option<u64>,
}

pub fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.below(choices.len() as u64) as usize]
}

fn happens(rng: &mut Rng, every: u64) -> bool {
    every > 0 && rng.below(every) == 0
}

impl<L: Layer> Case<L> {
    fn draw(layer: L, seed: u64, rng: &mut Rng) -> Case<L> {
        let segment_size = pick(rng, &[64 << 10, 64 << 10, 128 << 10, 256 << 10]);
        let item_size = pick(rng, &[40, 200, 1000, 3000, 9000]);
        // A large item exceeds the blocks that a relocation plans for.
        let item_size = if seed % 19 == 18 { segment_size / 5 * 2 } else { item_size };
        let item_size = item_size + rng.below(item_size);
        let groups = pick(rng, &[1, 1, 2, 3, 16, 17, 60, 200]);
        // A generator of their own keeps the other parameters of the known seeds.
        let later = &mut Rng::new(item_size << 32 | groups);
        let space = 4 * segment_size + (rng.below(700) << 10);
        Case {
            layer,
            groups,
            segment_size,
            space,
            item_size: item_size as usize,
            items_per_append: 1 + rng.below((20_000 / item_size).max(1)),
            items_per_step: pick(rng, &[1, 1, 3, 30, 1000]),
            order: pick(rng, &[Order::RoundRobin, Order::OneGroupAtATime, Order::Random, Order::AsAdvised]),
            // Opening many groups at every step would take most of the search's time.
            restart_every: pick(rng, &[0, u64::from(groups <= 3), 3, 30]),
            purge_every: pick(rng, &[0, 1, 20]),
            drop_all_every: pick(rng, &[0, 0, 60]),
            has_neighbour: happens(rng, 3),
            busy_groups: pick(later, &[groups, groups, groups.div_ceil(8)]),
            is_dense: happens(later, 3),
            kill_every: pick(later, &[0, 0, 4]),
            creation: match seed % 7 {
                4 => Creation::BeforeNeighbour,
                5 => Creation::AfterNeighbour,
                _ => Creation::AtTheStart,
            },
            standby: match seed {
                _ if seed % 13 == 3 => Standby::SameVolume,
                _ if seed % 11 == 8 => Standby::OwnVolume { space: later.below(3 * space) },
                _ => Standby::None,
            },
            tried_segment_size: match seed % 17 {
                7 => Some(64 << 10),
                12 => Some(4 * segment_size),
                _ => None,
            },
        }
    }

    fn open(&self, volumes: &Volumes) -> Opened {
        self.layer.open(volumes.disk()?, self.options())
    }

    fn options(&self) -> Options {
        let options = Options::new().segment_size(self.segment_size).threads(false).mmap(false);
        // The clock never stands still, so that a trim can drop all that was written before it.
        static SECONDS: AtomicU64 = AtomicU64::new(1_800_000_000);
        let clock = || UNIX_EPOCH + Duration::from_secs(SECONDS.fetch_add(1, Ordering::Relaxed));
        options.clock(clock).idle_marker(Duration::from_hours(1))
    }
}

struct Run<L> {
    case: Case<L>,
    rng: Rng,
    volumes: Volumes,
    /// The size of the primary's volume without the neighbour.
    volume: u64,
    /// Whether the log has accepted the late groups before it found out that the disk is full.
    has_created_on_full_disk: bool,
    application: Box<dyn Application>,
    /// The acknowledged items of each group.
    stored: Vec<Range<u64>>,
    /// The first item of each group that the application still wants.
    wanted: Vec<u64>,
}

impl<L: Layer> Run<L> {
    fn start(layer: L, seed: u64) -> Run<L> {
        let mut rng = Rng::new(seed);
        let case = Case::draw(layer, seed, &mut rng);
        let mut volumes = Volumes::unlimited(case.standby);
        let mut application = case.open(&volumes).unwrap();
        application.create(0..case.groups).unwrap();
        volumes.primary.leave_free(case.space);
        let groups = case.groups as usize;
        let mut run = Run {
            case,
            rng,
            volume: volumes.primary.size(),
            has_created_on_full_disk: false,
            volumes,
            application,
            stored: vec![0..0; groups],
            wanted: vec![0; groups],
        };
        if run.case.creation != Creation::AtTheStart {
            run.start_again_with_late_groups();
        }
        if let (Some(standby), Standby::OwnVolume { space }) = (&mut run.volumes.standby, run.case.standby) {
            standby.leave_free(space);
        }
        run
    }

    /// The late groups come first in most orders, and hold none of the oldest segments.
    fn start_again_with_late_groups(&mut self) {
        let Case { groups, segment_size, creation, .. } = self.case;
        self.volumes = Volumes::unlimited(self.case.standby);
        self.application = self.case.open(&self.volumes).unwrap();
        let late = groups.saturating_sub(1 + self.rng.below(8));
        let late = late.min(self.application.groups_per_segment(segment_size));
        self.application.create(late..groups).unwrap();
        let most = pick(&mut self.rng, &[1, segment_size, self.case.space - 2 * segment_size]);
        let used = self.volumes.primary.used() + self.rng.below(most);
        while self.append_to_each(late..groups) && self.volumes.primary.used() < used {}
        if creation == Creation::AfterNeighbour {
            self.volumes.primary.leave_free(0);
        }
        if self.application.create(0..late).is_ok() {
            self.has_created_on_full_disk = creation == Creation::AfterNeighbour;
        } else {
            // The reserve could not grow for them, so the neighbour must leave for a moment.
            assert_eq!(creation, Creation::AfterNeighbour);
            self.volumes.primary.resize(UNLIMITED);
            self.application.create(0..late).unwrap();
        }
        self.volumes.primary.leave_free(0);
    }

    fn let_neighbour_write(&mut self) {
        if self.case.has_neighbour {
            self.volumes.take_free_space();
        }
    }

    fn append(&mut self, group: usize) -> Result<(), Refused> {
        let end = self.stored[group].end;
        let items = end..end + self.case.items_per_append;
        self.application.append(group as u64, items.clone(), self.case.item_size)?;
        self.stored[group].end = items.end;
        Ok(())
    }

    /// Gives each of these groups one item, as far as there is space.
    fn append_to_each(&mut self, groups: Range<u64>) -> bool {
        let one_item = |group: u64| {
            let end = self.stored[group as usize].end;
            Append { group, items: end..end + 1 }
        };
        let appends: Vec<_> = groups.map(one_item).collect();
        appends.chunks((50_000 / (self.case.item_size + 100)).max(1)).all(|appends| {
            let appended = self.application.append_together(appends, self.case.item_size);
            appends[..appended].iter().for_each(|append| self.stored[append.group as usize].end += 1);
            appended == appends.len()
        })
    }

    fn fill(&mut self) {
        let busy = self.case.groups - self.case.busy_groups..self.case.groups;
        self.append_to_each(0..busy.start);
        while self.case.is_dense && self.append_to_each(busy.clone()) {}
        for group in busy.cycle() {
            if self.append(group as usize).is_err() {
                break;
            }
        }
        self.let_neighbour_write();
    }

    fn try_segment_size(&mut self, size: u64) {
        let usual = std::mem::replace(&mut self.case.segment_size, size);
        self.restart();
        // A record that exceeds the tried size cannot be relocated, which fails a purge.
        if (self.case.item_size as u64) < size / 2 {
            self.purge();
        }
        self.case.segment_size = usual;
        self.restart();
    }

    fn purge(&mut self) {
        if happens(&mut self.rng, self.case.kill_every) {
            self.kill_a_purge();
        }
        self.application.purge();
        self.let_neighbour_write();
    }

    /// Continues from a random moment of a purge.
    fn kill_a_purge(&mut self) {
        self.volumes.keep_history();
        self.application.purge();
        self.volumes = self.volumes.killed_at_random(&mut self.rng);
        self.application = self.open(&self.volumes);
    }

    fn restart(&mut self) {
        match self.rng.below(3) {
            0 => self.application.close(),
            1 => self.volumes = self.volumes.after(SimDisk::kill),
            _ => self.volumes = self.volumes.after(|disk| disk.crash(CrashStyle::LoseAll)),
        }
        self.application = self.open(&self.volumes);
        self.let_neighbour_write();
    }

    fn open(&self, volumes: &Volumes) -> Box<dyn Application> {
        let mut application = self
            .case
            .open(volumes)
            .unwrap_or_else(|e| panic!("{e}: {:?}: {}", self.case, volumes.describe()));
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
            let is_exact = !self.application.is_approximate() || *wanted == items.end;
            assert!(result.is_err() || !is_exact || items.start == *wanted, "{:?}", self.case);
            *wanted = items.start.max(*wanted);
        }
        self.let_neighbour_write();
        result
    }

    /// Commits, and follows the advice of the manual if that is refused.
    fn commit_with_purge(&mut self) -> Result<(), Refused> {
        const MAX_PURGES: u64 = 1000;
        if self.commit().is_ok() {
            return Ok(());
        }
        if happens(&mut self.rng, self.case.restart_every) {
            self.restart();
        }
        for _ in 0..MAX_PURGES {
            self.purge();
            let stored = self.stored.clone();
            let prepared = self.application.prepared();
            let oldest = self.oldest_segment();
            let result = self.commit();
            // Data that needs several commits may need a purge for each. A driver also purges by
            // itself, which outdates the error of an earlier group.
            let is_unchanged = || {
                self.stored == stored
                    && self.application.prepared() == prepared
                    && self.oldest_segment() == oldest
            };
            if result.is_ok() || is_unchanged() {
                return result;
            }
        }
        panic!("each purge rewrites the log: {:?}", self.case);
    }

    fn oldest_segment(&self) -> SegmentId {
        self.application.space().segments[0].id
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
                Order::Random | Order::AsAdvised => pick(&mut self.rng, &groups),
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
        if self.groups_with_items().is_empty() {
            return self.check_last_refusal(message);
        }
        let named = self.check_holders(message);
        if happens(&mut self.rng, 20) {
            self.application.purge();
            self.let_neighbour_write();
            assert!(self.commit().is_err(), "one purge was not enough: {:?}", self.case);
        }
        if matches!(self.case.order, Order::AsAdvised) {
            for group in named {
                self.wanted[group] = self.stored[group].end;
            }
            if let Err(Refused(message)) = self.commit_with_purge()
                && self.groups_with_items().is_empty()
            {
                self.check_last_refusal(&message);
            }
        }
    }

    /// The commit that drops the rest may be refused only if it would cost space: each group that
    /// is left needs a snapshot's file that is larger than its items. The log must have given back
    /// all other space, so it accepts them once the neighbour has left. Files that outgrow the
    /// primary need a larger one, and the last few items may need the space that the error names.
    fn check_last_refusal(&mut self, message: &str) {
        const SMALLEST_FILE: u64 = 4096;
        if self.has_few_items_beside_short_reserve(message) {
            return self.commit_with_needed_space(message);
        }
        let size = self.case.item_size as u64;
        let costs_space = self.stored.iter().all(|items| (items.end - items.start) * size < SMALLEST_FILE);
        let has_neighbour = self.case.has_neighbour || self.volumes.primary.size() < self.volume;
        let is_of_file = message.contains(".snap");
        let is_excused = is_of_file && ((has_neighbour && costs_space) || self.has_outgrown_primary());
        assert!(is_excused, "dead end: {message}: {:?}: {}", self.case, self.volumes.describe());
        self.case.has_neighbour = false;
        self.volumes.primary.resize(if self.has_outgrown_primary() { UNLIMITED } else { self.volume });
        if let Err(Refused(message)) = self.commit_with_purge() {
            panic!("dead end without the neighbour: {message}: {:?}", self.case);
        }
    }

    /// Whether the reserve could not grow for groups that were created on a full disk, and dropping
    /// the last items would take more space than it frees. The log must have less dead data than a
    /// segment, so that no purge could make the reserve whole.
    fn has_few_items_beside_short_reserve(&self, message: &str) -> bool {
        const SMALLEST_BLOCK: u64 = 4096;
        let items: u64 = self.stored.iter().map(|items| items.end - items.start).sum();
        let costs_space = items * (self.case.item_size as u64) < SMALLEST_BLOCK;
        let dead: u64 = self.application.space().segments.iter().map(|segment| segment.dead_bytes).sum();
        let is_purged = dead < self.case.segment_size;
        // The error asks for one segment, and for the bytes that the reserve lacks.
        self.has_created_on_full_disk
            && costs_space
            && is_purged
            && needed_bytes(&message) > self.case.segment_size
    }

    /// Frees exactly the space that the error asks for, as an operator does with the ballast.
    fn commit_with_needed_space(&mut self, message: &str) {
        self.volumes.primary.leave_free(needed_bytes(&message));
        if let Err(Refused(again)) = self.commit() {
            panic!("dead end with the needed space: {message}, and then: {again}: {:?}", self.case);
        }
    }

    /// Snapshot files do not fail over, so the entries that a group drops on the standby do not pay
    /// for its file. Whether the primary has given all its space to such files.
    fn has_outgrown_primary(&self) -> bool {
        const LARGEST_FILE: u64 = 4096;
        let Volumes { primary, standby, .. } = &self.volumes;
        let is_on_standby = standby.as_ref().is_some_and(|standby| standby.bytes_of(".seg") > 0);
        is_on_standby && primary.size() - primary.used() + primary.bytes_of("reserve") < LARGEST_FILE
    }

    /// Compares the groups that an error names with the log's own account, and returns them.
    fn check_holders(&self, message: &str) -> Vec<usize> {
        /// No State of these applications is larger.
        const STATE: u64 = 400;
        let case = &self.case;
        let Holders { named, more } = Holders::of(message);
        let space = self.application.space();
        let oldest = space.segments[0].id;
        let mut pinning = Vec::new();
        let mut holding = Vec::new();
        for group in &space.groups {
            let Some((_, bytes)) = group.pins.iter().find(|(segment, _)| *segment == oldest) else {
                continue;
            };
            pinning.push(group.group);
            if *bytes > STATE {
                holding.push(group.group);
            }
        }
        assert!(named.iter().all(|id| pinning.contains(id)), "{message}: {pinning:?}: {case:?}");
        let unnamed = holding.iter().filter(|id| !named.contains(id)).count();
        assert!(unnamed <= more, "{message}: {holding:?}: {case:?}");
        let groups = named.iter().filter_map(|id| self.application.group_with_id(*id));
        groups.map(|group| group as usize).collect()
    }

    /// Purges, and checks the states in which a crash could have left that purge.
    fn purge_with_crashes(&mut self) {
        self.volumes.keep_history();
        self.application.purge();
        for _ in 0..self.volumes.moments().min(2) {
            let killed = self.volumes.killed_at_random(&mut self.rng);
            drop(self.open(&killed));
        }
    }
}

/// The groups of an error's message.
struct Holders {
    named: Vec<u64>,
    more: usize,
}

impl Holders {
    fn of(message: &str) -> Holders {
        let (_, held) =
            message.split_once("the oldest segment is held by").unwrap_or_else(|| panic!("{message}"));
        let held = held.split('(').next().unwrap();
        let (named, more) = held.split_once(" and ").unwrap_or((held, "0"));
        let numbers = |text: &str| -> Vec<u64> {
            text.split(|c: char| !c.is_ascii_digit()).filter_map(|number| number.parse().ok()).collect()
        };
        Holders { named: numbers(named), more: numbers(more)[0] as usize }
    }
}

/// Runs one of the layers. Returns the number of commits that were refused even after a purge.
pub fn run_seed<L: Layer>(layers: &[L], seed: u64) -> u64 {
    let mut run = Run::start(layers[(seed % layers.len() as u64) as usize], seed);
    // Late groups are created without a limit, so the log may start with more than the volume.
    let space = run.volume.max(run.volumes.primary.size());
    let of_standby = run.volumes.standby.as_ref().map(Volume::size);
    run.fill();
    if let Some(size) = run.case.tried_segment_size {
        run.try_segment_size(size);
    }
    let refusals = run.drop_everything();
    run.purge_with_crashes();
    // The neighbour returns what it took, and the log has no more space than at the start.
    run.volumes.primary.resize(space);
    run.volumes.standby.iter_mut().zip(of_standby).for_each(|(standby, size)| standby.resize(size));
    let mut appended = run.append(0);
    if appended.is_err() {
        // The last purge may not have known that the disk is still full.
        run.application.purge();
        appended = run.append(0);
    }
    assert!(appended.is_ok(), "{appended:?}: {:?}: {space} bytes for {}", run.case, run.volumes.describe());
    refusals
}

/// The free space for which the error of a full disk asks.
pub fn needed_bytes(error: &impl std::fmt::Display) -> u64 {
    let message = error.to_string();
    let (_, rest) = message.split_once("the write needs ").unwrap_or_else(|| panic!("no size in: {message}"));
    rest.split(' ').next().unwrap().parse().unwrap()
}
