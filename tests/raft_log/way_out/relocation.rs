//! The records that a purge relocates on a full disk, and recovery's copy of them.

use std::collections::HashSet;
use std::io;
use std::sync::Arc;

use seawall::groups::{GroupLog, GroupOptions};
use seawall::io::Disk as _;
use seawall::io::sim::{CrashStyle, FaultPlan, SimDisk};
use seawall_test_support::intercepted_disk::{InterceptedDisk, Interceptor, Op};
use seawall_test_support::raw_records;
use seawall_test_support::search::sized;

use super::small_log::{
    SPACE, append, assert_way_out, create_groups, drop_entries, encrypted, full_of_groups, open, options,
    small_disk, spend_reserve, take_free_space,
};

#[test]
fn the_reserve_pays_for_the_fields_that_were_set_since_a_state_was_written() {
    let log = full_of_groups(&small_disk(), 200, 900);
    spend_reserve(&log);
    assert_way_out(&log);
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
    for (groups, field) in [(40, 5000), (1200, 30)].into_iter().take(sized(1, 2)) {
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
        raw_records::submit_from_reserve(&wal, &batch).unwrap()
    };
    let tickets = [100, 100, 40_000, 100].map(submit);
    wal.sync().unwrap();
    let pages = tickets
        .each_ref()
        .map(|ticket| ticket.lsns().first.distance_from(tickets[0].lsns().first).unwrap() / 4096);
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

/// Like ext4 when a directory's blocks are full: a new name needs a free page.
#[derive(Clone)]
struct FullDirectory(SimDisk);

impl Interceptor for FullDirectory {
    fn around<T>(&self, op: Op<'_>, _: &str, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        if matches!(op, Op::Rename { .. }) && self.0.free_space()? < 4096 {
            return Err(io::ErrorKind::StorageFull.into());
        }
        call()
    }
}

#[test]
fn the_reserve_pays_for_the_directory_entry_of_its_piece() {
    let disk = small_disk();
    drop(full_of_groups(&disk, 1, 0));
    let full = InterceptedDisk::wrap(Arc::new(disk.clone()), FullDirectory(disk.clone()));
    let log = GroupOptions::new().wal(options()).open_on(full).unwrap();
    while append(&log, 0, 100) {}
    disk.set_space(Some(u64::MAX / 2));
    disk.set_space(Some(u64::MAX / 2 - disk.free_space().unwrap()));
    assert_way_out(&log);
}

#[test]
fn a_power_failure_while_a_tail_is_copied_into_the_reserve_leaves_a_log_that_opens() {
    let disk = small_disk();
    let log = open(&disk, options());
    create_groups(&log, 0..1, 1);
    (0..300).for_each(|_| assert!(append(&log, 0, 3000)));
    take_free_space(&disk);
    while append(&log, 0, 3000) {}
    let entries = log.group(0).unwrap().indexes().unwrap();
    let disk = disk.kill();
    disk.set_space(Some(SPACE));
    take_free_space(&disk);
    disk.plan(FaultPlan::none());
    disk.keep_history();
    assert!(open(&disk, options()).wal().recovery().rewritten > 0);
    for call in disk.history() {
        for seed in 0..8 {
            let crashed = disk.before(call).unwrap().crash(CrashStyle::Chaos(seed));
            crashed.set_space(Some(SPACE));
            take_free_space(&crashed);
            let log = open(&crashed, options());
            assert_eq!(log.group(0).unwrap().indexes().unwrap(), entries, "call {call}, seed {seed}");
        }
    }
}

#[test]
fn the_reserve_pays_for_the_directory_entry_of_a_copied_tail() {
    let disk = small_disk();
    let log = full_of_groups(&disk, 1, 0);
    while append(&log, 0, 100) {}
    let disk = disk.kill();
    let full = InterceptedDisk::wrap(Arc::new(disk.clone()), FullDirectory(disk.clone()));
    let log = GroupOptions::new().wal(options()).open_on(full).unwrap();
    assert!(log.wal().recovery().rewritten > 0);
    assert_way_out(&log);
}
