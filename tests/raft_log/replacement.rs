//! Corrupt entries and snapshots are listed, and replaced by copies that match what survives.

use std::assert_matches;
use std::sync::Arc;

use raft::eraftpb::{Entry, EntryType, SnapshotMetadata};
use raft::{GetEntriesContext, Storage as _};
use seawall::error::CorruptionReason;
use seawall::io::Disk;
use seawall::io::sim::{CrashStyle, SECTOR, SimDisk};
use seawall::raft::{Error, RaftLog, RaftOptions};
use seawall::{Options, Verdict};
use seawall_test_support::bit_rot::*;
use seawall_test_support::codec::xor;
use seawall_test_support::search::sized;

const TERMS: [u64; 4] = [1, 2, 2, 3];

fn sealed_log(options: Options) -> (SimDisk, RaftLog) {
    let disk = SimDisk::new();
    let log = open(&disk, 1, options);
    create(&log, &[1, 2, 3], &TERMS, 4);
    seal(&log);
    (disk, log)
}

fn read(log: &RaftLog, index: u64) -> Option<Entry> {
    log.group(GROUP).unwrap().entries(index, index + 1, None, GetEntriesContext::empty(false)).ok()?.pop()
}

/// Purges until a tombstone stands for the corrupt entry.
fn purge_to_tombstone(log: &RaftLog) {
    (0..4).for_each(|_| seal(log));
    assert_eq!(log.purge().unwrap().tombstones.len(), 1);
}

fn check_healed(disk: &SimDisk, log: RaftLog, options: &Options) {
    log.purge().unwrap();
    assert!(log.wal().health().is_healthy() && !log.has_corrupt_segment());
    drop(log);
    let on = Arc::new(disk.clone()) as Arc<dyn Disk>;
    let with = RaftOptions::new().create_by_default().wal(options.clone());
    let report = seawall::raft::inspect::verify_on(&on, &with, |_| {}).unwrap();
    assert_eq!(report.verdict(), Verdict::Whole, "{report}");
    let log = open(disk, 1, options.clone());
    TERMS.iter().zip(1..).for_each(|(term, index)| assert_eq!(read(&log, index), Some(entry(index, *term))));
}

#[test]
fn only_a_copy_that_matches_what_survives_is_accepted() {
    let good = entry(2, 2);
    let with = |change: fn(&mut Entry)| {
        let mut wrong = good.clone();
        change(&mut wrong);
        wrong
    };
    let longer = with(|e| e.data = vec![1; 200].into());
    let other_data = with(|e| e.data = entry(2, 9).data);
    let other_kind = with(|e| e.set_entry_type(EntryType::EntryConfChange));
    for case in 0..16 {
        let [has_header, is_tombstone, is_encoded, is_relocated] = [1, 2, 4, 8].map(|bit| case & bit != 0);
        let options = if is_encoded { options().codec(xor(0x5a)) } else { options() };
        let (disk, log) = sealed_log(options.clone());
        if is_relocated {
            assert_eq!(log.purge().unwrap().entries_relocated, 4);
            // This also overwrites the original, in its recycled file.
            (0..3).for_each(|_| seal(&log));
        }
        let stored: Vec<u8> = good.data.iter().map(|b| b ^ if is_encoded { 0x5a } else { 0 }).collect();
        let (file, offset) = find(&disk, &stored);
        flip(&disk, &file, if has_header { offset } else { offset - 20 }, 0xff);
        let group = log.group(GROUP).unwrap();
        if is_tombstone {
            purge_to_tombstone(&log);
        } else {
            assert_eq!(group.find_corrupt_entries().unwrap(), [(2, 2)]);
        }
        assert_eq!(group.corrupt_entries().unwrap(), [(2, 2)], "case {case}");
        assert_eq!(log.wal().health().condition().to_string(), "unreadable entries: group 7 [2..=2]");

        let of_another_term = group.replace_entry(&Entry { term: 1, ..good.clone() });
        assert!(matches!(of_another_term, Err(Error::TermMismatch { expected: 2, .. })), "case {case}");
        for wrong in [&longer, &other_data, &other_kind].into_iter().take(if has_header { 3 } else { 1 }) {
            let refused = group.replace_entry(wrong);
            assert!(matches!(refused, Err(Error::WrongReplacement { .. })), "case {case}: {refused:?}");
        }
        assert_eq!(read(&log, 2), None);
        assert!(!group.replace_entry(&Entry { data: longer.data.clone(), ..entry(3, 2) }).unwrap());
        assert!(group.replace_entry(&good).unwrap() && !group.replace_entry(&good).unwrap(), "case {case}");
        assert_eq!((read(&log, 2), group.corrupt_entries().unwrap()), (Some(good.clone()), vec![]));
        drop(group);
        // The footer describes a tombstone and its replacement in one segment.
        seal(&log);
        check_healed(&disk, log, &options);
    }
}

#[test]
fn an_unreadable_sector_counts_as_corruption() {
    let (disk, log) = sealed_log(options());
    let (file, offset) = find(&disk, &entry(2, 2).data);
    disk.break_sector(&file, offset / SECTOR);
    let group = log.group(GROUP).unwrap();
    let lost = group.find_corrupt_entries().unwrap();
    assert!(lost.contains(&(2, 2)));
    lost.into_iter().for_each(|(index, term)| assert!(group.replace_entry(&entry(index, term)).unwrap()));
    drop(group);
    check_healed(&disk, log, &options());
}

#[test]
fn a_replacement_that_no_record_can_hold_is_refused_as_too_large() {
    let disk = SimDisk::new();
    let mut large = entry(1, 1);
    large.data = [&large.data[..], &[7; 50 << 10]].concat().into();
    let log = open(&disk, 1, options().segment_size(128 << 10));
    create(&log, &[1], &[], 0);
    let mut batch = log.batch();
    batch.append(GROUP, std::slice::from_ref(&large)).unwrap();
    log.commit(batch).unwrap();
    seal(&log);
    drop(log);
    corrupt(&disk, &entry(1, 1).data);
    // The log now has smaller segments.
    let log = open(&disk, 1, options());
    let refused = log.group(GROUP).unwrap().replace_entry(&large);
    assert_matches!(refused, Err(Error::Log(seawall::Error::RecordTooLarge { .. })));
}

#[test]
fn a_snapshot_file_of_the_wrong_length_is_called_short_only_if_it_is() {
    for (change, expected) in [(-1, CorruptionReason::ShortFile), (1, CorruptionReason::Content)] {
        let (disk, log) = sealed_log(options());
        snapshot(&log, 3, b"the state", 2);
        let (file, _) = find(&disk, b"the state");
        let mut bytes = disk.take(&file).unwrap();
        bytes.resize(bytes.len().saturating_add_signed(change), 0);
        disk.put(&file, bytes);
        let read = log.group(GROUP).unwrap().snapshot_data();
        assert_matches!(&read, Err(Error::Log(seawall::Error::Corruption(c))) if c.reason == expected);
    }
}

fn metadata(log: &RaftLog, index: u64, term: u64) -> SnapshotMetadata {
    let mut metadata = SnapshotMetadata::default();
    metadata.index = index;
    metadata.term = term;
    metadata.set_conf_state(log.group(GROUP).unwrap().conf_state());
    metadata
}

#[test]
fn a_corrupt_snapshot_is_replaced_by_one_that_the_log_continues() {
    for index in [2, 3] {
        let (disk, log) = sealed_log(options());
        snapshot(&log, 3, b"the state", 2);
        let group = log.group(GROUP).unwrap();
        let replace = |index, term| group.replace_snapshot(&metadata(&log, index, term), &b"a copy"[..]);
        assert!(!replace(3, 2).unwrap(), "the snapshot is intact");
        corrupt(&disk, b"the state");
        assert_eq!(group.find_corrupt_snapshot().unwrap(), Some((3, 2)));
        assert!(!log.wal().health().is_healthy());
        assert_matches!(replace(3, 1), Err(Error::TermMismatch { .. }));
        assert_matches!(replace(1, 1), Err(Error::BelowFirst { .. }));
        assert_matches!(replace(4, 3), Err(Error::SnapshotBeyondApplied { .. }));
        assert!(replace(index, 2).unwrap());
        assert_eq!(group.snapshot_data().unwrap().unwrap().get_data(), b"a copy");
        assert!(group.corrupt_snapshot().is_none() && log.wal().health().is_healthy());
    }
}

#[test]
fn a_crash_at_any_call_leaves_the_corrupt_data_or_its_replacement() {
    let seeds = std::env::var("SEAWALL_REPAIR_CRASHES").map_or(1, |n| n.parse().unwrap());
    for is_tombstone in [false, true] {
        let (disk, log) = sealed_log(options());
        snapshot(&log, 1, b"the state", 0);
        corrupt(&disk, b"the state");
        corrupt(&disk, &entry(2, 2).data);
        if is_tombstone {
            purge_to_tombstone(&log);
        }
        let repair = |log: &RaftLog| {
            let group = log.group(GROUP).unwrap();
            group.replace_entry(&entry(2, 2)).unwrap();
            let acknowledged = disk.calls();
            group.replace_snapshot(&metadata(log, 1, 1), &b"a copy"[..]).unwrap();
            log.purge().unwrap();
            acknowledged
        };
        disk.keep_history();
        let acknowledged = repair(&log);
        assert!(disk.history().len() > 10);
        for call in disk.history().into_iter().step_by(sized(3, 1)) {
            for style in [CrashStyle::LoseAll, CrashStyle::KeepAll]
                .into_iter()
                .chain((0..seeds).map(CrashStyle::Chaos))
            {
                let crashed = disk.before(call).unwrap().crash(style);
                let log = open(&crashed, 1, options());
                let found = read(&log, 2);
                assert!(
                    found == Some(entry(2, 2)) || (found.is_none() && call < acknowledged),
                    "{call} {style:?}"
                );
                repair(&log);
                assert_eq!(log.group(GROUP).unwrap().snapshot_data().unwrap().unwrap().get_data(), b"a copy");
                check_healed(&crashed, log, &options());
            }
        }
    }
}
