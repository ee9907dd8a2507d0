//! The records that a purge relocates on a full disk, and recovery's copy of them.

use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use seawall::Options;
use seawall::encryption::{Encryption, Key};
use seawall::groups::{Field, GroupLog, GroupOptions, Position, State};
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::io::{Disk as _, Failover, Pair};

const SPACE: u64 = 3 << 20;

fn options() -> Options {
    Options::new().segment_size(256 << 10).threads(false).mmap(false)
}

fn encrypted() -> Options {
    options().encryption(Encryption::new(Key::from_bytes(&[1; 32])).unwrap())
}

fn small_disk() -> SimDisk {
    let disk = SimDisk::new();
    disk.set_space(Some(SPACE));
    disk
}

fn open(disk: &SimDisk, wal: Options) -> GroupLog {
    GroupOptions::new().wal(wal).open_on(Arc::new(disk.clone())).unwrap()
}

fn append(log: &GroupLog, group: u64, size: usize) -> bool {
    log.group(group).unwrap().append(&[vec![7; size]]).map(|(_, ticket)| ticket.wait().unwrap()).is_ok()
}

fn set_field(log: &GroupLog, group: u64, value: &[u8]) -> bool {
    let mut batch = log.batch();
    batch.set(group, Field::ALL[8], Position::default(), value).unwrap();
    log.commit(batch).map_err(|refused| assert!(refused.is_full(), "{refused}")).is_ok()
}

fn create_groups(log: &GroupLog, groups: Range<u64>, field: usize) {
    let mut batch = log.batch();
    let state = State::new().with(Field::ALL[8], Position::default(), &vec![7; field]);
    groups.for_each(|group| batch.create_group(group, None, state.clone()).unwrap());
    log.commit(batch).unwrap();
}

fn take_free_space(disk: &SimDisk) {
    disk.set_space(Some(SPACE - disk.free_space().unwrap()));
}

fn drop_entries(log: &GroupLog, group: u64) {
    let mut batch = log.batch();
    batch.purge(group, log.group(group).unwrap().last().unwrap().unwrap()).unwrap();
    log.commit(batch).unwrap();
}

/// Drops the entries of group 0 one by one, as far as that is accepted without a purge.
fn spend_reserve(log: &GroupLog) {
    for index in log.group(0).unwrap().indexes().unwrap() {
        let mut batch = log.batch();
        batch.purge(0, Position { index, term: 0 }).unwrap();
        log.commit(batch).map(drop).unwrap_or_else(|refused| assert!(refused.is_full(), "{refused}"));
    }
}

/// A full log whose groups have set a field of this size. Only group 0 has entries.
fn full_of_groups(disk: &SimDisk, groups: u64, field: usize) -> GroupLog {
    let log = open(disk, options());
    let mut batch = log.batch();
    (0..groups).for_each(|group| batch.create_group(group, None, State::new()).unwrap());
    log.commit(batch).unwrap();
    let mut batch = log.batch();
    for group in (0..groups).filter(|_| field > 0) {
        batch.set(group, Field::ALL[8], Position::default(), &vec![7; field]).unwrap();
    }
    log.commit(batch).unwrap();
    while append(&log, 0, 3000) {}
    take_free_space(disk);
    log
}

fn assert_way_out(log: &GroupLog) {
    log.purge().unwrap();
    drop_entries(log, 0);
    log.purge().unwrap();
    assert!(append(log, 0, 20_000));
}

#[test]
fn the_reserve_pays_for_the_fields_that_were_set_since_a_state_was_written() {
    let log = full_of_groups(&small_disk(), 200, 900);
    spend_reserve(&log);
    assert_way_out(&log);
}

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
    assert!(!log.try_submit(creation(refused)).unwrap_err().would_block());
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
    assert!(set_field(&log, refused, &[7; 64]));
    while append(&log, 0, 100) {}
    assert_way_out(&log);
}

#[test]
fn a_full_primary_fails_over_although_its_reserve_cannot_grow() {
    let primary = small_disk();
    let failover = Failover { after: Duration::from_secs(60), back_after: Duration::from_secs(3600) };
    let pair = Pair::new(primary.subdir("a").unwrap(), SimDisk::new().subdir("b").unwrap(), failover);
    let log = GroupOptions::new().wal(options()).open_on(Arc::new(pair)).unwrap();
    create_groups(&log, 0..1, 1);
    (0..5).for_each(|_| assert!(append(&log, 0, 50_000)));
    take_free_space(&primary);
    create_groups(&log, 1..20, 3900);
    (1..5).for_each(|round| create_groups(&log, round * 50..round * 50 + 50, 3900));
    assert!(log.wal().health().on_standby.is_some());
}

#[test]
fn a_power_failure_keeps_the_reserve_that_has_grown_for_new_groups() {
    let disk = small_disk();
    let log = open(&disk, options());
    create_groups(&log, 0..1, 1);
    (0..10).for_each(|_| assert!(append(&log, 0, 50_000)));
    create_groups(&log, 1..20, 3900);
    (0..10).for_each(|_| assert!(append(&log, 0, 50_000)));
    let reserve = |disk: &SimDisk| disk.contents("reserve").unwrap().len();
    assert_eq!(reserve(&disk), reserve(&disk.crash(CrashStyle::LoseAll)));
}

#[test]
fn encryption_can_be_turned_on_while_the_disk_is_full() {
    let disk = small_disk();
    drop(full_of_groups(&disk, 1200, 0));
    let log = open(&disk, encrypted());
    spend_reserve(&log);
    assert_way_out(&log);
}

#[test]
fn a_kill_during_the_relocation_of_states_leaves_a_way_out() {
    for (groups, field) in [(1200, 30), (40, 5000)] {
        let disk = small_disk();
        kill_a_purge_after_each_block(&disk, &full_of_groups(&disk, groups, field));
    }
}

#[test]
fn a_kill_during_the_relocation_of_keys_leaves_a_way_out() {
    let disk = small_disk();
    let log = open(&disk, options());
    log.create_group(0, None).unwrap();
    let mut batch = log.batch();
    (0..150u8).for_each(|key| batch.put(0, &[key], &[7; 1000]).unwrap());
    log.commit(batch).unwrap();
    while append(&log, 0, 3000) {}
    take_free_space(&disk);
    kill_a_purge_after_each_block(&disk, &log);
}

fn kill_a_purge_after_each_block(disk: &SimDisk, log: &GroupLog) {
    spend_reserve(log);
    let oldest = log.wal().first_lsn();
    disk.keep_history();
    log.purge().unwrap();
    let opened = disk.history().into_iter().map(|call| open(&disk.before(call).unwrap(), options()));
    let mut seen = HashSet::new();
    for log in opened.take_while(|log| log.wal().first_lsn() == oldest) {
        if seen.insert((log.wal().next_lsn(), log.wal().recovery().rewritten)) {
            assert_way_out(&log);
        }
    }
    assert!(seen.len() > 4, "{seen:?}");
}

/// The purge has planned its part of the reserve for the compressed size.
#[cfg(feature = "lz4")]
#[test]
fn keys_stay_compressed_if_the_codec_is_turned_off_on_a_full_disk() {
    use seawall::Lz4;

    for wal in [options(), encrypted()] {
        let disk = small_disk();
        let log = open(&disk, wal.clone().codec(Arc::new(Lz4)));
        log.create_group(0, None).unwrap();
        let value = vec![7; 200_000];
        let mut batch = log.batch();
        batch.put(0, b"key", &value).unwrap();
        log.commit(batch).unwrap();
        drop(log);

        let wal = wal.decode_with(Arc::new(Lz4));
        let log = open(&disk, wal.clone());
        while append(&log, 0, 5000) {}
        take_free_space(&disk);
        spend_reserve(&log);
        let purged = log.purge().unwrap();
        let of_key = purged.bytes_relocated - purged.entries_relocated as u64 * 5000;
        assert!(purged.keys_relocated == 1 && of_key < 20_000, "{purged:?}");
        // An open may take the key from a footer.
        assert!(log.wal().iter().all(|record| record.is_ok()));
        assert!(append(&log, 0, 5000));
        assert_eq!(open(&disk.kill(), wal).get(0, b"key").unwrap().unwrap()[..], value[..]);
    }
}

/// The reserve must hold recovery's copy of the last block, unless that has only relocated records.
#[test]
fn only_small_batches_share_a_block_in_the_reserve() {
    let disk = small_disk();
    let wal = options().segment_size(1 << 20).open_on(Arc::new(disk.clone())).unwrap();
    while wal.append([7; 100]).is_ok() {}
    let submit = |size: usize| {
        let mut batch = wal.batch();
        batch.push(vec![7; size]);
        wal.submit_from_reserve(&batch).unwrap()
    };
    let tickets = [100, 100, 40_000, 100].map(submit);
    wal.sync().unwrap();
    let pages = tickets.each_ref().map(|ticket| ticket.lsn().distance_from(tickets[0].lsn()).unwrap() / 4096);
    assert_eq!(pages, [0, 0, 1, 11]);
}

/// Recovery may write over an unproven block of relocated records, so their originals must outlive
/// that state.
#[test]
fn a_release_proves_the_relocated_records_durable() {
    let disk = small_disk();
    let log = open(&disk, options());
    (0..2).for_each(|group| drop(log.create_group(group, None).unwrap()));
    append(&log, 0, 1000);
    while append(&log, 1, 20_000) {}
    take_free_space(&disk);
    drop_entries(&log, 1);
    let oldest = log.wal().first_lsn();
    disk.keep_history();
    assert_eq!(log.purge().unwrap().entries_relocated, 1);
    let mut opened = disk.history().into_iter().map(|call| open(&disk.before(call).unwrap(), options()));
    let first_without_original = opened.find(|log| log.wal().first_lsn() > oldest).unwrap();
    assert_eq!(first_without_original.wal().recovery().rewritten, 0);
}

/// A shrunk segment lacks the originals too.
#[test]
fn a_shrink_proves_the_last_block_durable() {
    let disk = small_disk();
    let log = open(&disk, options());
    log.allow_shrinking();
    (0..2).for_each(|group| drop(log.create_group(group, None).unwrap()));
    while append(&log, 0, 2000) && append(&log, 1, 20_000) {}
    take_free_space(&disk);
    drop_entries(&log, 1);
    let before = log.wal().segments();
    disk.keep_history();
    log.purge().unwrap();
    let has_shrunk = |log: &GroupLog| {
        log.wal()
            .segments()
            .iter()
            .zip(&before)
            .take(5)
            .any(|(now, old)| now.id == old.id && now.file_bytes < old.file_bytes / 2)
    };
    let mut opened = disk.history().into_iter().map(|call| open(&disk.before(call).unwrap(), options()));
    assert_eq!(opened.find(has_shrunk).unwrap().wal().recovery().rewritten, 0);
}

/// Group 1 keeps most of the oldest segment, so the purge needs a large piece.
#[test]
fn a_purge_regains_the_unused_end_of_the_piece_of_an_interrupted_one() {
    let disk = small_disk();
    let log = open(&disk, options());
    (0..2).for_each(|group| drop(log.create_group(group, None).unwrap()));
    (0..40).for_each(|_| assert!(append(&log, 1, 4000)));
    while append(&log, 0, 3000) {}
    take_free_space(&disk);
    drop_entries(&log, 0);
    let oldest = log.wal().first_lsn();
    disk.keep_history();
    assert!(log.purge().unwrap().segments_freed > 0);
    for call in disk.history() {
        let log = open(&disk.before(call).unwrap(), options().threads(call % 2 == 0));
        if log.wal().first_lsn() > oldest {
            break;
        }
        assert!(log.purge().unwrap().segments_freed > 0, "call {call}");
    }
}
