//! W24 in segments without a footer: an intact header attributes a corrupt entry.

use std::assert_matches;
use std::sync::Arc;

use raft::{GetEntriesContext, Storage as _};
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::raft::{Error, RaftLog, RaftOptions};
use seawall_test_support::bit_rot::*;

/// A log whose only segment has three entries, and a later block that proves them durable.
fn three_entries(disk: &SimDisk) -> RaftLog {
    let log = open(disk, 1, options());
    create(&log, &[1, 2, 3], &[1, 1, 1], 2);
    let mut batch = log.batch();
    batch.set_commit(GROUP, 3).unwrap();
    log.commit(batch).unwrap();
    log
}

fn try_open(disk: &SimDisk) -> Result<RaftLog, Error> {
    RaftOptions::new().create_by_default().node_id(1).wal(options()).open_on(Arc::new(disk.clone()))
}

#[track_caller]
fn check_intact(log: &RaftLog) {
    let group = log.group(GROUP).unwrap();
    let entries = group.entries(1, 4, None, GetEntriesContext::empty(false)).unwrap();
    assert_eq!(entries, [1, 2, 3].map(|index| entry(index, 1)));
    assert_eq!(group.hard_state().commit, 3);
}

/// Replaces the corrupt entry, if there still is one, and frees its segment.
#[track_caller]
fn heal(log: &RaftLog, disk: &SimDisk) {
    log.group(GROUP).unwrap().replace_entry(&entry(2, 1)).unwrap();
    check_intact(log);
    log.scrub().unwrap();
    log.purge().unwrap();
    assert!(log.wal().health().is_healthy() && !log.has_corrupt_segment());
    log.close().unwrap();
    let disk: Arc<dyn seawall::io::Disk> = Arc::new(disk.clone());
    assert!(seawall::inspect::verify_on(&disk).unwrap().is_ok());
}

#[test]
fn an_open_lists_the_corrupt_entry_and_a_plain_open_refuses() {
    let disk = SimDisk::new();
    three_entries(&disk).close().unwrap();
    corrupt(&disk, &entry(2, 1).data);
    let plain = options().owner(1).open_on(Arc::new(disk.clone()));
    assert_matches!(plain, Err(seawall::Error::Corruption(_)));

    let log = try_open(&disk).unwrap();
    let group = log.group(GROUP).unwrap();
    assert_eq!(group.corrupt_entries().unwrap(), [(2, 1)]);
    assert_eq!(log.wal().health().condition().to_string(), "unreadable entries: group 7 [2..=2]");
    assert!(group.entries(2, 3, None, GetEntriesContext::empty(false)).is_err());
    let mut wrong = entry(2, 1);
    wrong.data = entry(3, 1).data;
    assert_matches!(group.replace_entry(&wrong), Err(Error::WrongReplacement { .. }));
    heal(&log, &disk);
}

/// Whatever the byte, the log is refused or has all its state, and lists what it cannot read.
#[test]
fn only_entries_and_padding_are_tolerated() {
    let intact = SimDisk::new();
    three_entries(&intact).close().unwrap();
    let (file, first) = find(&intact, &entry(1, 1).data);
    let payloads = [1, 2, 3].map(|index| find(&intact, &entry(index, 1).data).1);
    let len = entry(1, 1).data.len();
    let mut refused = 0;
    for offset in first - 80..payloads[2] + 200 {
        let disk = intact.crash(CrashStyle::KeepAll);
        flip(&disk, &file, offset, 0x10);
        let hit = (1..).zip(payloads).find(|(_, start)| (*start..start + len).contains(&offset));
        match (try_open(&disk), hit) {
            (Ok(log), Some((index, _))) => {
                assert_eq!(log.group(GROUP).unwrap().corrupt_entries().unwrap(), [(index, 1)]);
            }
            (Ok(log), None) => {
                assert_eq!(intact.contents(&file).unwrap()[offset], 0, "{offset} is no padding");
                check_intact(&log);
                assert!(log.has_corrupt_segment());
            }
            (Err(Error::Log(seawall::Error::Corruption(_))), None) => refused += 1,
            (Err(e), _) => panic!("{offset}: {e}"),
        }
    }
    // The block's header, four record headers, and the vote.
    assert_eq!(refused, 40 + 4 * 40 + 8);
}

#[test]
fn a_corrupt_entry_in_an_unconfirmed_block_is_a_torn_tail() {
    let disk = SimDisk::new();
    let log = three_entries(&disk);
    let mut batch = log.batch();
    batch.append(GROUP, &[entry(4, 1)]).unwrap();
    log.commit(batch).unwrap();
    let disk = disk.kill();
    corrupt(&disk, &entry(2, 1).data);
    corrupt(&disk, &entry(4, 1).data);
    let log = try_open(&disk).unwrap();
    assert_eq!(log.wal().recovery().cut.len(), 1);
    assert_eq!(log.group(GROUP).unwrap().last_index(), Ok(3));
    heal(&log, &disk);
}

#[test]
fn the_scrubber_covers_the_active_segment() {
    for case in ["payload", "header", "dead record"] {
        let disk = SimDisk::new();
        let log = three_entries(&disk);
        let (file, offset) = find(&disk, &entry(2, 1).data);
        match case {
            "payload" => flip(&disk, &file, offset, 1),
            "header" => flip(&disk, &file, offset - 20, 6),
            // The header of the first HardState, which the second has replaced.
            _ => flip(&disk, &file, find(&disk, &entry(3, 1).data).1 + 50, 6),
        }
        assert_eq!(log.scrub().unwrap().problems.len(), 1, "{case}");
        let corrupt = log.group(GROUP).unwrap().corrupt_entries().unwrap();
        assert_eq!(corrupt.contains(&(2, 1)), case != "dead record", "{case}");
        heal(&log, &disk);
        check_intact(&try_open(&disk).unwrap());
    }
}

#[test]
fn a_crash_at_any_call_of_a_replacement_loses_nothing() {
    let disk = SimDisk::new();
    let log = three_entries(&disk);
    corrupt(&disk, &entry(2, 1).data);
    disk.keep_history();
    assert_eq!(log.group(GROUP).unwrap().find_corrupt_entries().unwrap(), [(2, 1)]);
    heal(&log, &disk);
    for call in disk.history() {
        let before = disk.before(call).unwrap();
        for style in [CrashStyle::KeepAll, CrashStyle::LoseAll, CrashStyle::Chaos(call)] {
            let crashed = before.crash(style);
            heal(&try_open(&crashed).unwrap_or_else(|e| panic!("call {call}, {style:?}: {e}")), &crashed);
        }
    }
}

/// The footer is all that attributes a corrupt header, so an open must not rely on one that a power
/// failure can still take away.
#[test]
fn an_open_syncs_the_footer_of_a_killed_process() {
    let disk = SimDisk::new();
    let log = three_entries(&disk);
    let file = find(&disk, &entry(2, 1).data).0;
    let segment = log.wal().segments()[0].id;
    disk.keep_history();
    seal(&log);
    let mut unsynced = 0;
    for call in disk.history() {
        let killed = disk.before(call).unwrap().kill();
        let is_synced = || killed.crash(CrashStyle::LoseAll).contents(&file) == killed.contents(&file);
        let was_synced = is_synced();
        let log = try_open(&killed).unwrap();
        if log.wal().summary(segment).is_ok_and(|summary| summary.is_some()) {
            unsynced += u32::from(!was_synced);
            assert!(is_synced(), "call {call}");
        }
    }
    assert!(unsynced > 0, "no kill left an unsynced footer");
}
