//! The ways in which a member loses data, on simulated disks and below the Raft layer. The tests of
//! both openraft crates include this file too.

use std::sync::Arc;

use seawall::groups::repair::{RepairPlan, Rules};
use seawall::groups::{GroupOptions, KeyScope};
use seawall::io::sim::{CrashStyle, FaultPlan, Rng, SimDisk};
use seawall::io::{Disk, Failover, Pair};
use seawall::repair::{Choice, Consent, Diagnosis, Only, Plan, Request, undo};
use seawall::{LogView, Options};
use seawall_archive::{Archiver, Directory, Moment, Store};
use seawall_test_support::damage::files_of;
use seawall_test_support::search::seeds;

pub const GROUP: u64 = 7;

/// The last command that the member acknowledges. Every way loses it.
pub const LOST: &str = "the lost command";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    Backup,
    Archive,
    ArchiveOfDroppedGroup,
    /// What `seawall repair` does by itself about a corrupt entry.
    Repair,
    /// What it does about a missing superblock.
    RepairOfSuperblock,
    Truncation,
    /// A truncation that discards the creation of the group.
    TruncatedGroup,
    DroppedGroup,
    RebuiltSuperblock,
    Undo,
    FlippedBit,
    LostStandby,
    RemovedThenFounded,
    RemovedThenJoined,
    EmptyDirectory,
    OtherDirectory,
    /// An older disk image, which only a peer's message reveals.
    PeersProof,
    /// A backup by a release that did not write the file `lost-data`.
    BackupOfEarlierRelease,
    /// An empty directory, on which the member declares the loss.
    LostDisk,
}

const WAYS: [Way; 19] = [
    Way::Backup,
    Way::Archive,
    Way::ArchiveOfDroppedGroup,
    Way::Repair,
    Way::RepairOfSuperblock,
    Way::Truncation,
    Way::TruncatedGroup,
    Way::DroppedGroup,
    Way::RebuiltSuperblock,
    Way::Undo,
    Way::FlippedBit,
    Way::LostStandby,
    Way::RemovedThenFounded,
    Way::RemovedThenJoined,
    Way::EmptyDirectory,
    Way::OtherDirectory,
    Way::PeersProof,
    Way::BackupOfEarlierRelease,
    Way::LostDisk,
];

/// Runs `case` for every way with every seed.
pub fn search(case: impl Fn(Way, &mut Rng)) {
    for seed in seeds(0..3) {
        for way in WAYS {
            println!("seed {seed}, {way:?}");
            case(way, &mut Rng::new(seed << 8 | way as u64));
        }
    }
}

/// The member that loses data, under one Raft layer.
pub trait Victim {
    /// Creates the log and the group, and votes.
    fn found(&mut self, disk: Arc<dyn Disk>);
    /// Opens the existing log with the default options, and starts the group if it is there.
    fn start(&mut self, disk: Arc<dyn Disk>);
    /// Durably acknowledges some entries, the last of which has this command.
    fn acknowledge(&mut self, command: &str);
    /// Closes the log.
    fn stop(&mut self);
    fn backup(&self) -> SimDisk;
    fn archiver(&self, store: Arc<dyn Store>) -> Archiver;
    fn remove_group(&mut self);
    /// A copy of the directory of another member of the group.
    fn other_directory(&mut self) -> SimDisk;
    /// The rules that the CLI chooses for a repair of this layer's log.
    fn rules() -> Rules;
}

/// The defaults, except for what a quick and repeatable run needs.
pub fn wal() -> Options {
    Options::new().segment_size(64 << 10).mmap(false).threads(false)
}

pub fn on(disk: &SimDisk) -> Arc<dyn Disk> {
    Arc::new(disk.clone())
}

/// The disk after a power failure.
pub fn crash(disk: &SimDisk, rng: &mut Rng) -> SimDisk {
    let styles = [CrashStyle::LoseAll, CrashStyle::KeepAll, CrashStyle::Subset(rng.draw())];
    disk.crash(styles[rng.below(3) as usize])
}

/// The disk after a power failure, and perhaps after more of them that each interrupt `start`.
pub fn crash_and_retry(disk: &SimDisk, rng: &mut Rng, mut start: impl FnMut(&SimDisk)) -> SimDisk {
    let mut disk = crash(disk, rng);
    while rng.below(3) == 0 {
        disk.keep_history();
        start(&disk);
        // The last calls of a start are those that store the marks.
        let calls = disk.history();
        let among = if rng.below(2) == 0 { calls.len() } else { calls.len().min(8) };
        let call = calls[calls.len() - 1 - rng.below(among as u64) as usize];
        disk = crash(&disk.before(call).unwrap(), rng);
    }
    disk
}

/// Lets the member acknowledge [`LOST`]. Returns the directory on which it starts after the loss.
pub fn lose<V: Victim>(way: Way, victim: &mut V, rng: &mut Rng) -> SimDisk {
    let mut disk = SimDisk::new();
    if way == Way::LostStandby {
        let standby = SimDisk::new().subdir("standby").unwrap();
        victim.found(Arc::new(Pair::new(on(&disk), standby, Failover::NEVER)));
        victim.acknowledge("on the primary");
        disk.plan(FaultPlan::power_off_at(0));
        victim.acknowledge(LOST);
        victim.stop();
        let primary = crash(&disk, rng);
        reopen(&primary, wal().give_up_standby(true));
        return primary;
    }

    if way == Way::TruncatedGroup {
        // A truncation must leave something, so the group begins in the second segment.
        reopen(&disk, wal());
    }
    victim.found(on(&disk));
    victim.acknowledge("in a sealed segment");
    victim.stop();
    write_footers(&disk);
    let undo_dir = on(&SimDisk::new());
    if way == Way::Undo {
        // This repair loses nothing, so only its undo can mark the group.
        corrupt_segment(&disk, 0, |segment| segment.len() - 1);
        Plan::of(&on(&disk), Choice::RebuildFooters).unwrap().apply(Some(&undo_dir)).unwrap();
    }
    victim.start(on(&disk));
    victim.acknowledge("in a later segment");
    let earlier_copy = match way {
        Way::Backup | Way::BackupOfEarlierRelease => victim.backup(),
        Way::Archive => archive_and_restore(victim),
        _ => disk.kill(),
    };
    victim.acknowledge(LOST);
    if matches!(way, Way::RemovedThenFounded | Way::RemovedThenJoined) {
        victim.remove_group();
    }
    let crashed = disk.crash(CrashStyle::LoseAll);
    victim.stop();
    if matches!(way, Way::RebuiltSuperblock | Way::RepairOfSuperblock) {
        // The newest writes are lost together with the superblock.
        disk = earlier_copy.kill();
        disk.take("superblock");
    }

    match way {
        Way::Backup | Way::Archive | Way::PeersProof => return earlier_copy,
        Way::RemovedThenFounded | Way::RemovedThenJoined => return crashed,
        Way::BackupOfEarlierRelease => {
            earlier_copy.take("lost-data");
            return earlier_copy;
        }
        Way::EmptyDirectory | Way::LostDisk => return SimDisk::new(),
        Way::OtherDirectory => return victim.other_directory(),
        Way::FlippedBit => {
            flip_a_bit(&crashed, rng);
            return crashed;
        }
        Way::Repair => {
            flip_a_bit(&disk, rng);
            repair::<V>(&disk, None);
        }
        Way::Truncation => {
            flip_a_bit(&disk, rng);
            Plan::of(&on(&disk), Choice::Cut).unwrap().apply(None).unwrap();
        }
        Way::TruncatedGroup => {
            corrupt_segment(&disk, 1, |_| FIRST_BLOCK);
            repair::<V>(&disk, Some(Only::Cut));
        }
        Way::DroppedGroup | Way::ArchiveOfDroppedGroup => {
            // Only a footer shows which groups the corruption affects.
            write_footers(&disk);
            flip_a_bit(&disk, rng);
            repair::<V>(&disk, Some(Only::DropGroups));
        }
        Way::RebuiltSuperblock => {
            let choice = Choice::RebuildSuperblock { owner: None, oldest: None };
            Plan::of(&on(&disk), choice).unwrap().apply(None).unwrap();
        }
        Way::RepairOfSuperblock => repair::<V>(&disk, None),
        Way::Undo => {
            undo(&on(&disk), &undo_dir).unwrap();
            Plan::of(&on(&disk), Choice::RebuildFooters).unwrap().apply(None).unwrap();
        }
        Way::LostStandby => unreachable!(),
    }
    if way == Way::ArchiveOfDroppedGroup {
        victim.start(on(&disk));
        let restored = archive_and_restore(victim);
        victim.stop();
        return restored;
    }
    crash(&disk, rng)
}

/// An offset in the first block of a segment.
const FIRST_BLOCK: usize = 8192 + 40;

/// Writes to the log like a tool that knows no Raft. That seals its newest segment.
fn reopen(disk: &SimDisk, options: Options) {
    let log = GroupOptions::new().wal(options).open_on(on(disk)).unwrap();
    let mut batch = log.batch();
    batch.put(KeyScope::Log, b"key", b"value").unwrap();
    log.commit(batch).unwrap();
    log.close().unwrap();
}

/// A log without threads writes the footer of a sealed segment at its next open.
fn write_footers(disk: &SimDisk) {
    reopen(disk, wal());
    reopen(disk, wal());
}

fn archive_and_restore(victim: &impl Victim) -> SimDisk {
    let dir = tempfile::tempdir().unwrap();
    let store = Arc::new(Directory::open(dir.path()).unwrap());
    let mut archiver = victim.archiver(store.clone());
    // The first run reports the corruption that a dropped group has left in its segment.
    archiver.save().or_else(|_| archiver.save()).unwrap();
    let restored = SimDisk::new();
    seawall_archive::Plan::new(&*store, Moment::Latest).unwrap().restore_on(on(&restored), |_| {}).unwrap();
    restored
}

fn repair<V: Victim>(disk: &SimDisk, only: Option<Only>) {
    let diagnosis = Diagnosis::locked(&on(disk), Request { only, ..Request::default() }).unwrap();
    RepairPlan::of(diagnosis, Some(V::rules())).unwrap().apply(Consent::Loss, None).unwrap();
}

/// Flips one bit of [`LOST`].
fn flip_a_bit(disk: &SimDisk, rng: &mut Rng) {
    let offset_in = |bytes: &[u8]| bytes.windows(LOST.len()).position(|part| part == LOST.as_bytes());
    let found = files_of(disk).into_iter().find_map(|(name, bytes)| Some((name, offset_in(&bytes)?, bytes)));
    let (name, offset, mut bytes) = found.unwrap();
    bytes[offset + rng.below(LOST.len() as u64) as usize] ^= 1 << rng.below(8);
    disk.put(&name, bytes);
}

fn corrupt_segment(disk: &SimDisk, nth: usize, offset_in: impl Fn(&[u8]) -> usize) {
    let name = LogView::open_on(&on(disk)).unwrap().segments()[nth].file_name().to_owned();
    let mut bytes = disk.contents(&name).unwrap();
    let offset = offset_in(&bytes);
    bytes[offset] ^= 0xff;
    disk.put(&name, bytes);
}
