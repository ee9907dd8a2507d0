//! Conversion, key rotation and erasure, with each pair of other features, and encryption at each
//! size limit.
//!
//! The oracle is a search of all stored bytes. Whenever the log says that old data is gone, every
//! file that still has some must be one that the log has named.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use seawall::encryption::KeyUsage;
use seawall::groups::{Field, GroupLog, GroupOptions, Position};
use seawall::io::sim::{Call, CrashStyle, Fault, FaultPlan, SimDisk, Trigger};
use seawall::io::{Disk, Failover, Pair, write_all_at};
use seawall::{Compression, Hold, LogView, Options};
use seawall_test_support::codec;
use seawall_test_support::encryption::{ids, key, with_keys};
use seawall_test_support::raw_records;
use seawall_test_support::search::sized;

const OLD: &str = "old-and-secret";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Goal {
    /// No plain text is left.
    Convert,
    /// Nothing is left under key 1.
    Rotate,
    /// No dropped entry is left.
    Erase,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Feature {
    /// The old data has been through the pool of spare files.
    Recycling,
    /// The log has no entries when it is reopened.
    Emptied,
    NoGroups,
    Standby,
    /// The log fails over while it has old data.
    EarlyFailover,
    /// The log fails over just before the rewrite.
    LateFailover,
    Kill,
    PowerFailure,
    Compression,
    Codec,
    SmallBlocks,
    GrowingSegments,
    NoSpares,
    Hold,
    UndoDirectory,
}

const FEATURES: [Feature; 15] = [
    Feature::Recycling,
    Feature::Emptied,
    Feature::NoGroups,
    Feature::Standby,
    Feature::EarlyFailover,
    Feature::LateFailover,
    Feature::Kill,
    Feature::PowerFailure,
    Feature::Compression,
    Feature::Codec,
    Feature::SmallBlocks,
    Feature::GrowingSegments,
    Feature::NoSpares,
    Feature::Hold,
    Feature::UndoDirectory,
];

#[derive(Debug)]
struct Case {
    goal: Goal,
    features: [Feature; 2],
}

impl Case {
    fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    fn disk(&self, machine: &SimDisk) -> Arc<dyn Disk> {
        let first = machine.subdir("first").unwrap();
        if ![Feature::Standby, Feature::EarlyFailover, Feature::LateFailover].into_iter().any(|f| self.has(f))
        {
            return first;
        }
        let failover = Failover { back_after: Duration::from_hours(1), ..Failover::NEVER };
        Arc::new(Pair::new(first, machine.subdir("second").unwrap(), failover))
    }

    fn open(&self, machine: &SimDisk, keys: &[u8]) -> GroupLog {
        let options = Options::new().segment_size(32 << 10).threads(false).compression(Compression::Never);
        let options = self.features.iter().fold(options, |options, feature| match feature {
            Feature::Compression => options.compression(Compression::Always),
            // This key leaves the text as it is, so that the search finds it.
            Feature::Codec => options.codec(codec::xor(0)),
            Feature::SmallBlocks => options.block_align(512),
            Feature::GrowingSegments => options.first_segment_size(16 << 10),
            Feature::NoSpares => options.spare_segments(0),
            _ => options,
        });
        let options = if keys.is_empty() { options } else { options.encryption(with_keys(keys)) };
        GroupOptions::new().wal(options).open_on(self.disk(machine)).unwrap()
    }

    /// The keys of the first and the second run.
    fn keys(&self) -> [&'static [u8]; 2] {
        match self.goal {
            Goal::Convert => [&[], &[2]],
            Goal::Rotate => [&[1], &[1, 2]],
            Goal::Erase => [&[], &[]],
        }
    }

    /// The files with bytes that the goal wants gone.
    fn files_with_old_data(&self, machine: &SimDisk) -> Vec<String> {
        let id = u32::from_str_radix(&key(1).id().to_string(), 16).unwrap().to_be_bytes();
        let needle = if self.goal == Goal::Rotate { &id[..] } else { OLD.as_bytes() };
        let has = |name: &String| contains(&machine.contents(name).unwrap(), needle);
        machine.files().into_iter().filter(has).collect()
    }

    #[track_caller]
    fn assert_only_in(&self, machine: &SimDisk, named: &[PathBuf], when: &str) {
        for file in self.files_with_old_data(machine) {
            let is_named = |path: &PathBuf| {
                Path::new(&file).ancestors().any(|above| above.parent().is_some() && path.ends_with(above))
            };
            assert!(named.iter().any(is_named), "{self:?}, {when}: {file} is not among {named:?}");
        }
    }

    fn admits_old_data(&self, usage: &KeyUsage) -> bool {
        if self.goal == Goal::Rotate { usage.keys.contains(&key(1).id()) } else { usage.has_plain_text }
    }

    /// Checks what the open log and a view of its files say.
    fn check_claims(&self, machine: &SimDisk, log: &GroupLog, when: &str) {
        if self.goal == Goal::Erase {
            return;
        }
        let online = log.key_usage().unwrap();
        let offline = LogView::open_on(&self.disk(machine)).unwrap().key_usage().unwrap();
        for usage in [online, offline].into_iter().filter(|usage| !self.admits_old_data(usage)) {
            self.assert_only_in(machine, &[usage.unchecked, usage.stale].concat(), when);
        }
    }

    /// Writes the old data, and returns the machine as the next run finds it.
    fn first_run(&self) -> SimDisk {
        let machine = SimDisk::new();
        let log = self.open(&machine, self.keys()[0]);
        log.create_group(1, None).unwrap();
        log.create_group(2, None).unwrap();
        // A live record is old data only where it has to be converted.
        let live = if self.goal == Goal::Erase { "kept" } else { OLD };
        if !self.has(Feature::Emptied) {
            append(&log, 1, live);
        }
        for round in 0..if self.has(Feature::Recycling) { 40 } else { 8 } {
            append(&log, 2, OLD);
            set_field(&log, OLD);
            if round == 3 && self.has(Feature::EarlyFailover) {
                fail_over(&machine, &log, OLD);
            }
            if self.has(Feature::Recycling) {
                drop_entries(&log);
                log.purge().unwrap();
            }
        }
        drop_entries(&log);
        set_field(&log, "");
        if self.has(Feature::NoGroups) {
            [1, 2].map(|group| log.remove_group(group)).into_iter().for_each(|removed| removed.unwrap());
        }
        if self.has(Feature::UndoDirectory) {
            let copy = machine.subdir("first").unwrap().subdir("repair-3").unwrap().create("copy").unwrap();
            let file = self.files_with_old_data(&machine).remove(0);
            write_all_at(&*copy, &machine.contents(&file).unwrap(), 0).unwrap();
        }
        assert!(!self.files_with_old_data(&machine).is_empty(), "{self:?}: the search is blind");
        if self.has(Feature::PowerFailure) {
            return machine.crash(CrashStyle::LoseAll);
        }
        if !self.has(Feature::Kill) {
            log.close().unwrap();
        }
        machine.kill()
    }

    fn run(&self) {
        let machine = self.first_run();
        let log = self.open(&machine, self.keys()[1]);
        self.check_claims(&machine, &log, "after the open");
        let hold: Option<Hold> =
            self.has(Feature::Hold).then(|| log.wal().hold(log.wal().first_lsn()).unwrap());
        if self.has(Feature::LateFailover) {
            fail_over(&machine, &log, "new");
        }
        log.purge().unwrap();
        self.check_claims(&machine, &log, "after a purge");

        let rewrite = || match self.goal {
            Goal::Erase => Some(log.erase().unwrap().remaining),
            Goal::Convert | Goal::Rotate => {
                let usage = log.reencrypt().unwrap();
                (!self.admits_old_data(&usage)).then(|| [usage.unchecked, usage.stale].concat())
            }
        };
        if hold.is_some() {
            rewrite().iter().for_each(|named| self.assert_only_in(&machine, named, "under a hold"));
            drop(hold);
        }
        let named = rewrite().unwrap_or_else(|| panic!("{self:?}: the rewrite left old records"));
        assert!(named.iter().all(|path| path.ends_with("repair-3")), "{self:?} leaves {named:?}");
        self.check_claims(&machine, &log, "after the rewrite");
        self.assert_only_in(&machine, &named, "after the rewrite");

        let machine = machine.crash(CrashStyle::LoseAll);
        self.assert_only_in(&machine, &named, "after a power failure");
        let log = self.open(&machine, if self.goal == Goal::Erase { &[] } else { &[2] });
        if !self.has(Feature::Emptied) && !self.has(Feature::NoGroups) {
            assert_eq!(log.group(1).unwrap().entries(0..1, u64::MAX).unwrap().len(), 1, "{self:?}");
        }
    }
}

/// `windows` is slow in a debug build, and most bytes are zeros.
fn contains(bytes: &[u8], needle: &[u8]) -> bool {
    let has_start = |page: &usize| bytes[*page..bytes.len().min(page + 256)].contains(&needle[0]);
    let starts_in =
        |page: usize| (page..bytes.len().min(page + 256)).any(|at| bytes[at..].starts_with(needle));
    (0..bytes.len()).step_by(256).filter(has_start).any(starts_in)
}

fn append(log: &GroupLog, group: u64, text: &str) {
    log.group(group).unwrap().append(&[text.repeat(20)]).unwrap().1.wait().unwrap();
}

fn set_field(log: &GroupLog, text: &str) {
    let mut batch = log.batch();
    batch.set(2, Field::ALL[0], Position::default(), text.as_bytes()).unwrap();
    log.commit(batch).unwrap();
}

fn drop_entries(log: &GroupLog) {
    let mut batch = log.batch();
    batch.purge(2, log.group(2).unwrap().last().unwrap().unwrap()).unwrap();
    log.commit(batch).unwrap();
}

/// Fails single writes, until the log is on its standby. The last block before has `text`.
fn fail_over(machine: &SimDisk, log: &GroupLog, text: &str) {
    while log.wal().health().on_standby.is_none() {
        raw_records::append(log.wal(), text).unwrap();
        machine.plan(FaultPlan::none().with(Trigger::Nth(Call::Write, 0), Fault::Os(5)));
        raw_records::append(log.wal(), "after the error").unwrap();
    }
    machine.plan(FaultPlan::none());
}

fn search(goal: Goal) {
    for (at, first) in FEATURES.into_iter().enumerate() {
        for second in FEATURES[at..].iter().step_by(sized(5, 1)) {
            Case { goal, features: [first, *second] }.run();
        }
    }
}

#[test]
fn a_conversion_leaves_no_plain_text_that_it_does_not_name() {
    search(Goal::Convert);
}

#[test]
fn a_rotation_leaves_nothing_under_the_old_key_that_it_does_not_name() {
    search(Goal::Rotate);
}

#[test]
fn an_erasure_leaves_no_dropped_record_that_it_does_not_name() {
    search(Goal::Erase);
}

/// The envelope adds 40 bytes to a record, and a relocation 4 more.
#[test]
fn an_entry_or_a_field_at_the_size_limit_is_stored_relocated_and_reencrypted() {
    let small = || Options::new().segment_size(32 << 10).threads(false);
    let unencrypted = GroupOptions::new().wal(small()).open_on(Arc::new(SimDisk::new())).unwrap();
    let fits = u32::try_from(unencrypted.wal().max_record_size()).unwrap();
    for limit in [None, Some(fits), Some(fits - 39), Some(fits - 40), Some(fits - 48), Some(1000)] {
        for below in [0, 1, 4, 8, 40, 44] {
            let disk = SimDisk::new();
            let open = |keys: &[u8]| {
                let options =
                    limit.into_iter().fold(small(), Options::max_record_size).encryption(with_keys(keys));
                GroupOptions::new().wal(options).open_on(Arc::new(disk.clone())).unwrap()
            };
            let log = open(&[1]);
            let payload = vec![7; (log.wal().max_record_size() - below) as usize];
            let case = format!("{} bytes under the limit {limit:?}", payload.len());
            let group = log.create_group(1, None).unwrap();
            group.append(&[&payload]).expect(&case).1.wait().unwrap();
            // A group's State must fit into a segment, and has a header.
            let field = payload.len() - 24;
            let mut batch = log.batch();
            batch.set(1, Field::ALL[0], Position::default(), &payload[..field]).unwrap();
            log.commit(batch).expect(&case);
            log.close().unwrap();

            let log = open(&[1, 2]);
            assert_eq!(log.reencrypt().expect(&case).keys, ids(&[2]), "{case}");
            log.close().unwrap();
            let log = open(&[2]);
            let group = log.group(1).unwrap();
            assert!(group.entries(0..1, u64::MAX).unwrap()[0].payload == payload, "{case}");
            assert_eq!(group.state().unwrap().get(Field::ALL[0]).unwrap().1.len(), field, "{case}");
        }
    }
}
