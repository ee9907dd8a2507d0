//! Runs seeded random histories against raft-engine and against the example that offers its calls
//! on Seawall, and compares every answer. Each deliberate difference is listed in that example's
//! header.

#[path = "../../../../examples/raft_engine_api/engine.rs"]
#[allow(unreachable_pub)]
mod engine;

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use raft::eraftpb::{Entry, HardState};
use seawall::Options;
use seawall::groups::{Error as GroupError, GroupOptions};
use seawall::io::sim::Rng;
use seawall_test_support::search::seeds;

use crate::import_support::{Entries, STARTING, Source, hard};

const REGIONS: Range<u64> = 0..4;
const HARD_STATE: &[u8] = b"hard state";

impl engine::MessageExt for Entries {
    type Entry = Entry;

    fn index(entry: &Entry) -> u64 {
        entry.index
    }
}

/// One history on both engines.
struct Both {
    theirs: Source,
    ours: Option<engine::Engine>,
    rng: Rng,
    /// The indexes that each region's entries will have once the staged batches are written.
    spans: BTreeMap<u64, Range<u64>>,
    /// The keys that were deleted and not put again, with their regions.
    deleted: BTreeSet<(u64, Vec<u8>)>,
}

/// The same batch for both engines.
#[derive(Default)]
struct Batches {
    theirs: raft_engine::LogBatch,
    ours: engine::LogBatch,
}

/// Evaluates `$ask` with `$engine` bound to each of the engines, and compares the answers.
macro_rules! same {
    ($both:expr, |$engine:ident| $ask:expr) => {{
        let theirs = {
            let $engine = $both.theirs();
            $ask
        };
        let $engine = $both.ours();
        assert_eq!($ask, theirs, "{}", stringify!($ask));
    }};
}

impl Both {
    fn new(seed: u64) -> Both {
        let mut both = Both {
            theirs: Source::new(),
            ours: None,
            rng: Rng::new(seed),
            spans: BTreeMap::new(),
            deleted: BTreeSet::new(),
        };
        both.reopen();
        both
    }

    fn theirs(&self) -> &raft_engine::Engine {
        self.theirs.engine.as_ref().unwrap()
    }

    fn ours(&self) -> &engine::Engine {
        self.ours.as_ref().unwrap()
    }

    fn reopen(&mut self) {
        self.theirs.close();
        self.theirs.reopen();
        let _no_child = STARTING.lock();
        self.ours = None;
        let options = GroupOptions::new().wal(Options::new().segment_size(128 << 10));
        self.ours = Some(engine::Engine::open(&self.theirs.made(), options).unwrap());
    }

    /// Repeats the deletes and compactions that raft-engine has forgotten: see
    /// `only_raft_engine_brings_back_deleted_keys_and_compacted_entries`. If the entries that
    /// replaced a suffix were all compacted, that suffix can return too.
    fn remove_what_returned(&self) {
        let mut batch = raft_engine::LogBatch::default();
        for (region, key) in &self.deleted {
            if self.theirs().get(*region, key).is_some() {
                batch.delete(*region, key.clone());
            }
        }
        for (region, span) in &self.spans {
            let index = match self.theirs().last_index(*region) {
                Some(last) if span.is_empty() => last + 1,
                _ => span.start,
            };
            if self.theirs().first_index(*region).is_some_and(|first| first < index) {
                batch.add_command(*region, raft_engine::Command::Compact { index });
            }
        }
        self.theirs().write(&mut batch, false).unwrap();
    }

    fn bytes(&mut self, most: u64) -> Vec<u8> {
        (0..self.rng.below(most)).map(|_| self.rng.draw().to_le_bytes()[0]).collect()
    }

    /// One of 85 keys, many of which are prefixes of others. That is more than a page of a scan.
    fn key(&mut self) -> Vec<u8> {
        (0..self.rng.below(9).min(3)).map(|_| [0, 7, 8, 255][self.rng.below(4) as usize]).collect()
    }

    fn add_entries(&mut self, batches: &mut Batches, region: u64) {
        let span = self.spans.get(&region).cloned().unwrap_or_default();
        let first = match span.is_empty() {
            // As in Raft, a region's indexes do not fall below those that it has compacted.
            true => span.end.max(1) + self.rng.below(3) * 5,
            false => span.end.saturating_sub(self.rng.below(8).saturating_sub(4)).max(span.start),
        };
        let indexes = first..first + 1 + self.rng.below(6);
        let term = self.rng.draw();
        let entry = |index| Entry { index, term, data: self.bytes(900).into(), ..Entry::default() };
        let entries: Vec<Entry> = indexes.clone().map(entry).collect();
        batches.theirs.add_entries::<Entries>(region, &entries).unwrap();
        batches.ours.add_entries::<Entries>(region, &entries).unwrap();
        self.spans.insert(region, if span.is_empty() { first } else { span.start }..indexes.end);
    }

    /// An index to compact to, at most one beyond the region's last entry.
    fn compaction(&mut self, region: u64) -> u64 {
        let span = self.spans.entry(region).or_default();
        let index = span.end.saturating_sub(self.rng.below(12));
        span.start = span.start.max(index);
        index
    }

    fn batches(&mut self) -> Batches {
        let mut batches = Batches::default();
        for _ in 0..=self.rng.below(5) {
            let region = self.rng.below(REGIONS.end);
            match self.rng.below(100) {
                0..35 => self.add_entries(&mut batches, region),
                35..60 => {
                    for _ in 0..=self.rng.below(2) * 20 {
                        let (key, value) = (self.key(), self.bytes(60));
                        self.deleted.remove(&(region, key.clone()));
                        batches.theirs.put(region, key.clone(), value.clone()).unwrap();
                        batches.ours.put(region, key, value).unwrap();
                    }
                }
                60..70 => {
                    let state = hard(self.rng.below(9), 1, self.rng.draw());
                    batches.theirs.put_message(region, HARD_STATE.to_vec(), &state).unwrap();
                    batches.ours.put_message(region, HARD_STATE.to_vec(), &state).unwrap();
                }
                70..88 => {
                    let key = self.key();
                    self.deleted.insert((region, key.clone()));
                    batches.theirs.delete(region, key.clone());
                    batches.ours.delete(region, key);
                }
                88..99 => {
                    let index = self.compaction(region);
                    batches.theirs.add_command(region, raft_engine::Command::Compact { index });
                    batches.ours.add_command(region, engine::Command::Compact { index });
                }
                _ => {
                    self.spans.remove(&region);
                    batches.theirs.add_command(region, raft_engine::Command::Clean);
                    batches.ours.add_command(region, engine::Command::Clean);
                }
            }
        }
        batches
    }

    fn step(&mut self) {
        match self.rng.below(40) {
            0 => {
                self.reopen();
                self.remove_what_returned();
            }
            1..5 => {
                self.theirs().purge_expired_files().unwrap();
                self.ours().purge_expired_files().unwrap();
            }
            5..8 => {
                let region = self.rng.below(REGIONS.end);
                let index = self.compaction(region);
                assert_eq!(
                    self.ours().compact_to(region, index).unwrap(),
                    self.theirs().compact_to(region, index)
                );
            }
            8 => same!(self, |engine| engine.sync().is_ok()),
            choice => {
                let mut batches = self.batches();
                if choice % 3 == 0 {
                    let mut more = self.batches();
                    batches.theirs.merge(&mut more.theirs).unwrap();
                    batches.ours.merge(&mut more.ours).unwrap();
                }
                self.theirs().write(&mut batches.theirs, choice == 9).unwrap();
                self.ours().write(&mut batches.ours, choice == 9).unwrap();
            }
        }
    }

    fn compare_keys(&mut self, region: u64) {
        let key = self.key();
        assert_eq!(self.ours().get(region, &key).unwrap(), self.theirs().get(region, &key));
        same!(self, |engine| engine.get_message::<HardState>(region, HARD_STATE).unwrap());
        let mut bounds = [self.key(), self.key()];
        bounds.sort();
        let [start, end] = bounds.each_ref().map(|key| (self.rng.below(3) > 0).then_some(&key[..]));
        for (start, end, most) in [(None, None, usize::MAX), (start, end, 3), (start, end, usize::MAX)] {
            let reverse = self.rng.below(2) == 0;
            same!(self, |engine| {
                let mut found = Vec::new();
                let each = |key: &[u8], value: &[u8]| {
                    found.push((key.to_vec(), value.to_vec()));
                    found.len() < most
                };
                engine.scan_raw_messages(region, start, end, reverse, each).unwrap();
                found
            });
        }
    }

    fn compare_entries(&mut self, region: u64) {
        same!(self, |engine| (engine.first_index(region), engine.last_index(region)));
        let span = self.spans.get(&region).cloned().unwrap_or_default();
        let mut near = || (span.start + self.rng.below(span.end - span.start + 4)).saturating_sub(2);
        let some = [near(), near()];
        let some = some[0].min(some[1])..some[0].max(some[1]);
        same!(self, |engine| engine.get_entry::<Entries>(region, some.start).unwrap());
        let limit = Some(self.rng.below(2000) as usize);
        // After a reopen, raft-engine may or may not have a region that is empty or was cleaned. A
        // read from it fails only if it does.
        let listed = [self.theirs().raft_groups(), self.ours().raft_groups()];
        let is_known = listed.iter().all(|regions| regions.contains(&region));
        assert!(is_known || span.is_empty());
        for (range, limit) in [(span, None), (some, limit)].into_iter().filter(|_| is_known) {
            same!(self, |engine| {
                let mut found = Vec::new();
                let count =
                    engine.fetch_entries_to::<Entries>(region, range.start, range.end, limit, &mut found);
                (count.map_err(|e| format!("{e:?}")), found)
            });
        }
    }
}

#[test]
fn the_example_answers_as_raft_engine_does() {
    // With the last seed, raft-engine brings back a replaced suffix.
    for seed in seeds((0..6).chain([1_849_931_371_000_059])) {
        let mut both = Both::new(seed);
        for _ in 0..250 {
            both.step();
            let region = both.rng.below(REGIONS.end);
            both.compare_keys(region);
            both.compare_entries(region);
        }
        both.reopen();
        both.remove_what_returned();
        for region in REGIONS {
            both.compare_keys(region);
            both.compare_entries(region);
        }
        let has_purged = !both.theirs.old().join("0000000000000001.raftlog").exists()
            && seawall::LogView::open(both.theirs.made()).unwrap().oldest().get() > 1;
        assert!(has_purged, "the history is too short to free a file");
    }
}

/// raft-engine moves old keys and entries to a second queue of files. It then frees the file that
/// has their delete or compaction before the file that has them.
#[test]
fn only_raft_engine_brings_back_deleted_keys_and_compacted_entries() {
    let mut both = Both::new(0);
    let write = |both: &mut Both, mut batches: Batches| {
        both.theirs().write(&mut batches.theirs, false).unwrap();
        both.ours().write(&mut batches.ours, false).unwrap();
        for _ in 0..100 {
            let mut filler = Batches::default();
            let value = both.bytes(8000);
            filler.theirs.put(2, b"filler".to_vec(), value.clone()).unwrap();
            filler.ours.put(2, b"filler".to_vec(), value).unwrap();
            both.theirs().write(&mut filler.theirs, false).unwrap();
            both.ours().write(&mut filler.ours, false).unwrap();
        }
        both.theirs().purge_expired_files().unwrap();
        both.ours().purge_expired_files().unwrap();
    };
    let mut batches = Batches::default();
    let entries = crate::import_support::entries(1..=5, 1);
    batches.theirs.add_entries::<Entries>(1, &entries).unwrap();
    batches.ours.add_entries::<Entries>(1, &entries).unwrap();
    batches.theirs.put(1, b"key".to_vec(), b"value".to_vec()).unwrap();
    batches.ours.put(1, b"key".to_vec(), b"value".to_vec()).unwrap();
    write(&mut both, batches);
    let mut batches = Batches::default();
    batches.theirs.delete(1, b"key".to_vec());
    batches.ours.delete(1, b"key".to_vec());
    batches.theirs.add_command(1, raft_engine::Command::Compact { index: 4 });
    batches.ours.add_command(1, engine::Command::Compact { index: 4 });
    write(&mut both, batches);
    both.reopen();
    assert_eq!(
        (both.theirs().get(1, b"key"), both.theirs().first_index(1)),
        (Some(b"value".to_vec()), Some(1))
    );
    assert_eq!((both.ours().get(1, b"key").unwrap(), both.ours().first_index(1)), (None, Some(4)));
}

/// raft-engine panics on the first two of these, and accepts the others.
#[test]
fn the_example_refuses_what_the_guide_says() {
    let both = Both::new(0);
    let write = |stage: &dyn Fn(&mut engine::LogBatch) -> engine::Result<()>| {
        let mut batch = engine::LogBatch::default();
        stage(&mut batch).and_then(|()| both.ours().write(&mut batch, true))
    };
    let append =
        |index| write(&|batch| batch.add_entries::<Entries>(1, &[Entry { index, ..Entry::default() }]));
    append(5).unwrap();
    assert_matches!(append(7), Err(engine::Error::Log(GroupError::Gap { .. })));
    assert_matches!(append(4), Err(engine::Error::Log(GroupError::BelowFirst { .. })));
    let apart = [6, 10].map(|index| Entry { index, ..Entry::default() });
    let with_gap = write(&|batch| batch.add_entries::<Entries>(1, &apart));
    assert_matches!(with_gap, Err(engine::Error::Log(GroupError::NotContiguous { index: 10, .. })));
    let long_key = write(&|batch| batch.put(1, vec![0; 1025], Vec::new()));
    assert_matches!(long_key, Err(engine::Error::Log(GroupError::KeyLimit { .. })));
    let long_value = write(&|batch| batch.put(1, vec![0], vec![0; (1 << 20) + 1]));
    assert_matches!(long_value, Err(engine::Error::Log(GroupError::KeyLimit { .. })));
    let large = |index| Entry { index, data: vec![0; 100 << 10].into(), ..Entry::default() };
    let large_batch = write(&|batch| batch.add_entries::<Entries>(1, &[large(6), large(7)]));
    assert!(matches!(
        large_batch,
        Err(engine::Error::Log(GroupError::Log(seawall::Error::BatchTooLarge { .. })))
    ));
    assert_eq!(both.ours().compact_to(1, 100).unwrap(), 1);
}

#[test]
fn the_example_refuses_the_directory_of_a_raft_log() {
    let dir = tempfile::tempdir().unwrap();
    let members = raft::eraftpb::ConfState::from((vec![1], vec![]));
    seawall::raft::RaftOptions::new()
        .first_start(true)
        .open(dir.path())
        .unwrap()
        .create_group(7, members)
        .unwrap();
    let refused = engine::Engine::open(dir.path(), seawall::groups::GroupOptions::new());
    assert_matches!(refused, Err(engine::Error::ForeignGroup(7)));
}

#[test]
fn the_example_refuses_the_directory_of_raft_engine() {
    let mut both = Both::new(0);
    (0..20).for_each(|_| both.step());
    both.theirs.close();
    let dir = both.theirs.old();
    let refused = engine::Engine::open(&dir, GroupOptions::new());
    assert_matches!(refused, Err(engine::Error::RaftEngineDirectory(_)));
    let refused = seawall::raft::RaftLog::open(&dir);
    assert_matches!(refused, Err(seawall::raft::Error::RaftEngineDirectory { .. }));
}

#[test]
fn both_take_an_entry_of_17_mebibytes() {
    let mut both = Both::new(0);
    let dir = tempfile::tempdir().unwrap();
    both.ours = Some(engine::Engine::open(dir.path(), GroupOptions::new()).unwrap());
    let entries = [Entry { index: 1, data: vec![7; 17 << 20].into(), ..Entry::default() }];
    let mut batches = Batches::default();
    batches.theirs.add_entries::<Entries>(1, &entries).unwrap();
    batches.ours.add_entries::<Entries>(1, &entries).unwrap();
    both.theirs().write(&mut batches.theirs, false).unwrap();
    both.ours().write(&mut batches.ours, false).unwrap();
    same!(both, |engine| engine.get_entry::<Entries>(1, 1).unwrap().as_ref() == entries.first());
}

/// Region 1 lags with many entries, region 2 with few, and region 3 keeps up.
#[test]
fn both_name_a_lagging_region_until_it_is_compacted() {
    let mut both = Both::new(0);
    let append = |both: &mut Both, region, indexes: Range<u64>| {
        let entry = |index| Entry { index, data: both.bytes(8000).into(), ..Entry::default() };
        let entries: Vec<Entry> = indexes.map(entry).collect();
        for entry in entries.chunks(1) {
            let mut batches = Batches::default();
            batches.theirs.add_entries::<Entries>(region, entry).unwrap();
            batches.ours.add_entries::<Entries>(region, entry).unwrap();
            both.theirs().write(&mut batches.theirs, false).unwrap();
            both.ours().write(&mut batches.ours, false).unwrap();
        }
    };
    let compact = |both: &Both, region, index| {
        assert_eq!(both.ours().compact_to(region, index).unwrap(), both.theirs().compact_to(region, index));
    };
    append(&mut both, 1, 1..50);
    append(&mut both, 2, 1..10);
    append(&mut both, 3, 1..400);
    compact(&both, 3, 390);
    for _ in 0..3 {
        same!(both, |engine| engine.purge_expired_files().unwrap());
    }
    assert_eq!(both.ours().purge_expired_files().unwrap(), [1]);
    assert!(both.ours().clone().purge_threshold(1 << 30).purge_expired_files().unwrap().is_empty());
    compact(&both, 1, 40);
    same!(both, |engine| engine.purge_expired_files().unwrap().is_empty());
}
