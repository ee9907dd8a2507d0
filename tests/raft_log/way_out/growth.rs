//! The reserve grows with the groups' States, and they grow only as far as it can.

use std::ops::Range;
use std::sync::Arc;

use seawall::Options;
use seawall::groups::{Field, GroupLog, Position, State, WriteBatch};
use seawall::io::sim::{CrashStyle, Rng, SimDisk};
use seawall::raft::RaftOptions;
use seawall_test_support::raft::{conf, entry, hard};

use super::small_log::{
    SPACE, append, assert_way_out, create_groups, open, options, set_field, small_disk, take_free_space,
};

/// Without compression, the States would exceed the volume.
#[cfg(feature = "lz4")]
#[test]
fn the_reserve_counts_large_states_as_they_are_compressed() {
    let log = open(&small_disk(), options().codec(Arc::new(seawall::Lz4)));
    let mut batch = log.batch();
    for group in 0..500 {
        batch.create_group(group, None, State::new()).unwrap();
        batch.set(group, Field::ALL[8], Position::default(), &[7; 8000]).unwrap();
    }
    log.commit(batch).unwrap();
    let appends = (0..).take_while(|_| append(&log, 0, 100)).count();
    assert!(appends > 300, "{appends}");
    assert_way_out(&log);
}

#[cfg(feature = "lz4")]
#[test]
fn the_reserve_counts_large_fields_that_the_codec_cannot_compress() {
    let disk = SimDisk::new();
    let wal = options().codec(Arc::new(seawall::Lz4));
    let mut log = open(&disk, wal.clone());
    let mut rng = seawall::io::sim::Rng::new(1);
    let value: Vec<u8> = (0..8000).map(|_| rng.below(256) as u8).collect();
    for group in 0..100 {
        log.create_group(group, None).unwrap();
        assert!(set_field(&log, group, &[0; 8000]));
        assert!(set_field(&log, group, &value));
    }
    for _ in 0..2 {
        (0..70).for_each(|_| assert!(append(&log, 0, 100)));
        assert!(log.wal().stats().reserve_bytes > 1_000_000);
        drop(log);
        log = open(&disk, wal.clone());
    }
}

#[test]
fn new_groups_are_refused_while_the_reserve_cannot_grow_for_them() {
    let disk = small_disk();
    let log = open(&disk, options());
    let creation = |group| {
        let mut batch = log.batch();
        batch
            .create_group(group, None, State::new().with(Field::ALL[8], Position::default(), &[7; 3900]))
            .unwrap();
        batch
    };
    (0..20).for_each(|group| assert!(log.commit(creation(group)).is_ok()));
    take_free_space(&disk);
    let refused = (20..).find(|group| log.commit(creation(*group)).is_err()).unwrap();
    let error = log.commit(creation(refused)).unwrap_err();
    assert!(error.is_full() && error.to_string().contains("grow"), "{error}");
    assert!(log.wal().health().full.is_some());
    assert!(!matches!(
        log.try_submit(creation(refused)).unwrap_err(),
        seawall::TrySubmitError::WouldBlock(_)
    ));
    assert!(append(&log, 0, 100));
    disk.set_space(Some(SPACE));
    log.try_submit(creation(refused)).unwrap().wait().unwrap();
}

#[test]
fn fields_are_refused_only_if_they_outgrow_the_reserve() {
    let disk = small_disk();
    let log = open(&disk, options());
    create_groups(&log, 0..600, 1);
    (0..50).for_each(|_| assert!(append(&log, 0, 20_000)));
    // The fields get the rest of this segment, and the whole next one.
    let prepared = log.wal().stats().segments_prepared;
    while log.wal().stats().segments_prepared == prepared {
        assert!(append(&log, 0, 100));
    }
    take_free_space(&disk);
    let is_set = |first: &u64| {
        let mut batch = log.batch();
        for group in *first..first + 12 {
            batch.set(group, Field::ALL[8], Position::default(), &[7; 980]).unwrap();
        }
        log.commit(batch).is_ok()
    };
    let refused = (0..600).step_by(12).find(|first| !is_set(first)).unwrap();
    assert!(is_set(&0), "these values replace others of their size");
    assert!(set_field(&log, refused, &[7]));
    while append(&log, 0, 100) {}
    assert_way_out(&log);
}

#[test]
fn a_power_failure_keeps_the_reserve_that_has_grown_for_new_groups() {
    for is_killed in [false, true] {
        let mut disk = small_disk();
        let mut log = open(&disk, options());
        create_groups(&log, 0..1, 1);
        (0..10).for_each(|_| assert!(append(&log, 0, 50_000)));
        create_groups(&log, 1..20, 3900);
        if is_killed {
            disk = disk.kill();
            log = open(&disk, options());
        }
        (0..10).for_each(|_| assert!(append(&log, 0, 50_000)));
        let reserve = |disk: &SimDisk| disk.contents("reserve").unwrap().len();
        assert_eq!(reserve(&disk), reserve(&disk.crash(CrashStyle::LoseAll)));
    }
}

#[test]
fn a_power_failure_keeps_the_reserve_after_a_refused_snapshot() {
    let disk = SimDisk::new();
    let log = RaftOptions::new()
        .first_start(true)
        .node_id(1)
        .wal(options())
        .open_on(Arc::new(disk.clone()))
        .unwrap();
    let members = conf(&[1, 2, 3, 4, 5, 6, 7, 8, 9]);
    let storage = log.create_group(0, members.clone()).unwrap();
    let mut batch = log.batch();
    batch.append(0, &[entry(1, 1)]).unwrap();
    batch.set_hard_state(0, &hard(1, 0, 1)).unwrap();
    log.commit(batch).unwrap();
    let reserve = |disk: &SimDisk| disk.contents("reserve").unwrap().len();
    let is_durable = || reserve(&disk) == reserve(&disk.crash(CrashStyle::LoseAll));
    let grows_without_sync = |group: &u64| log.create_group(*group, members.clone()).is_ok() && !is_durable();
    (1..1000).find(grows_without_sync).unwrap();

    disk.set_space(Some(SPACE));
    take_free_space(&disk);
    assert!(storage.checkpoint(1, &members, vec![1; 2 << 20], 0).unwrap_err().is_full());
    assert!(is_durable());
}

/// The log is still in its first segment, so it has never asked for another.
#[test]
fn a_power_failure_keeps_a_reserve_that_could_not_grow_further() {
    let disk = small_disk();
    let log = open(&disk, options());
    create_groups(&log, 0..10, 3900);
    take_free_space(&disk);
    create_groups(&log, 10..30, 3900);
    let reserve = |disk: &SimDisk| disk.contents("reserve").unwrap().len();
    assert_eq!(reserve(&disk), reserve(&disk.crash(CrashStyle::LoseAll)));
}

const MANY: u64 = 1000;

/// A log of many groups, whose neighbour has left it two nearly empty segments.
fn with_prepared_segments(wal: Options) -> GroupLog {
    let disk = small_disk();
    let log = open(&disk, wal);
    create_groups(&log, 0..MANY, 1);
    (0..400).for_each(|_| assert!(append(&log, 0, 100)));
    let prepared = log.wal().stats().segments_prepared;
    while log.wal().stats().segments_prepared == prepared {
        assert!(append(&log, 0, 100));
    }
    take_free_space(&disk);
    log
}

/// A batch that sets the first `fields` of each group to incompressible values.
fn with_fields(log: &GroupLog, groups: Range<u64>, fields: usize, size: usize) -> WriteBatch {
    let mut batch = log.batch();
    for group in groups {
        let mut rng = Rng::new(group);
        for field in &Field::ALL[..fields] {
            let value: Vec<u8> = (0..size).map(|_| rng.below(256) as u8).collect();
            batch.set(group, *field, Position::default(), &value).unwrap();
        }
    }
    batch
}

/// Commits a batch for every twenty groups, until the reserve's size refuses one.
fn grow_until_refused(log: &GroupLog, batch_for: impl Fn(Range<u64>) -> WriteBatch) {
    let refused =
        (0..MANY).step_by(20).find_map(|first| log.commit(batch_for(first..first + 20)).err()).unwrap();
    assert!(refused.is_full() && refused.to_string().starts_with("grow"), "{refused}");
}

#[test]
fn fields_are_refused_however_small_each_of_them_is() {
    let log = with_prepared_segments(options());
    grow_until_refused(&log, |groups| with_fields(&log, groups, 9, 64));
    while append(&log, 0, 100) {}
    assert_way_out(&log);
}

#[test]
fn a_batch_that_drops_one_entry_cannot_grow_the_states_without_limit() {
    let log = with_prepared_segments(options());
    grow_until_refused(&log, |groups| {
        let index = log.group(0).unwrap().indexes().unwrap().start;
        let mut batch = with_fields(&log, groups, 1, 980);
        batch.purge(0, Position { index, term: 0 }).unwrap();
        batch
    });
    while append(&log, 0, 100) {}
    assert_way_out(&log);
}

#[test]
fn a_batch_that_deletes_keys_may_note_its_progress_when_no_state_may_grow() {
    let log = with_prepared_segments(options());
    let mut batch = log.batch();
    batch.put(0, b"key", b"value").unwrap();
    log.commit(batch).unwrap();
    grow_until_refused(&log, |groups| with_fields(&log, groups, 1, 980));
    let with_note = |group| with_fields(&log, group..group + 1, 2, 400);
    let refused = (0..MANY).rev().find(|group| log.commit(with_note(*group)).is_err()).unwrap();
    let mut batch = with_note(refused);
    batch.delete(0, b"key").unwrap();
    log.commit(batch).unwrap();
}

#[cfg(feature = "lz4")]
#[test]
fn a_value_that_does_not_compress_can_be_replaced_when_no_state_may_grow() {
    let log = with_prepared_segments(options().codec(Arc::new(seawall::Lz4)));
    grow_until_refused(&log, |groups| with_fields(&log, groups, 1, 980));
    log.commit(with_fields(&log, 0..20, 1, 980)).unwrap();
    log.commit(with_fields(&log, 0..20, 1, 600)).unwrap();
}

#[cfg(feature = "lz4")]
#[test]
fn a_small_field_does_not_make_the_codec_encode_a_large_state_again() {
    use std::num::NonZeroU16;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use seawall::{Codec, DecodeError, Lz4};

    #[derive(Default)]
    struct Counting(AtomicUsize);

    impl Codec for Counting {
        fn id(&self) -> NonZeroU16 {
            NonZeroU16::MAX
        }

        fn encode(&self, payload: &[&[u8]], out: &mut Vec<u8>) -> bool {
            self.0.fetch_add(payload.iter().map(|part| part.len()).sum(), Ordering::Relaxed);
            Lz4.encode(payload, out)
        }

        fn decode(&self, stored: &[u8], max: usize, out: &mut Vec<u8>) -> Result<(), DecodeError> {
            Lz4.decode(stored, max, out)
        }
    }

    let codec = Arc::new(Counting::default());
    let log = open(&SimDisk::new(), options().codec(codec.clone()));
    create_groups(&log, 0..1, 60_000);
    let before = codec.0.load(Ordering::Relaxed);
    (0..50).for_each(|_| assert!(log.commit(with_fields(&log, 0..1, 1, 600)).is_ok()));
    let encoded = codec.0.load(Ordering::Relaxed) - before;
    assert!(encoded < 60_000, "{encoded} bytes");
}
