//! Every loss that the log can notice marks its groups, and a removed group leaves a tombstone.

use std::assert_matches;
use std::sync::Arc;

use raft::eraftpb::{Message, MessageType};
use seawall::Options;
use seawall::groups::repair::RepairPlan;
use seawall::groups::{GroupOptions, KeyScope, ScanOrder};
use seawall::inspect::verify_on;
use seawall::io::Disk;
use seawall::io::sim::{Call, CrashStyle, Fault, FaultPlan, SimDisk, Trigger};
use seawall::raft::repair::rules;
use seawall::raft::{Error, Node, NodeConfig, RaftLog, RaftOptions};
use seawall::repair::{Choice, Consent, Diagnosis, Only, Plan, Request};
use seawall_test_support::damage::files_of;
use seawall_test_support::raft::{conf, entry, hard, snapshot};
use seawall_test_support::search::sized;

const GROUP: u64 = 7;

fn wal() -> Options {
    Options::new().segment_size(64 << 10).mmap(false).threads(false)
}

fn on(disk: &SimDisk) -> Arc<dyn Disk> {
    Arc::new(disk.clone())
}

fn open(disk: &SimDisk) -> RaftLog {
    RaftOptions::new().create_by_default().node_id(1).wal(wal()).open_on(on(disk)).unwrap()
}

/// A log whose group has voted for node 3 in term 5, and whose last block has the entry `precious`.
fn voted(disk: &SimDisk) -> RaftLog {
    let log = open(disk);
    log.create_group(GROUP, conf(&[1, 2, 3])).unwrap();
    let mut precious = entry(1, 5);
    precious.data = b"precious".to_vec().into();
    let mut batch = log.batch();
    batch.append(GROUP, &[precious]).unwrap();
    batch.set_hard_state(GROUP, &hard(5, 3, 0)).unwrap();
    log.commit(batch).unwrap();
    log
}

fn flip_a_bit(disk: &SimDisk) {
    for (name, mut bytes) in files_of(disk) {
        if let Some(at) = bytes.windows(8).position(|part| part == b"precious") {
            bytes[at] ^= 1;
            disk.put(&name, bytes);
        }
    }
}

fn is_marked(log: &RaftLog, group: u64) -> bool {
    log.group(group).unwrap().recovered().forgotten.is_some()
}

fn grants_vote(log: &RaftLog, term: u64) -> bool {
    let mut node = Node::new(NodeConfig::new(1), log.group(GROUP).unwrap()).unwrap();
    let mut request = Message { from: 2, to: 1, term, index: 9, log_term: term, ..Message::default() };
    request.set_msg_type(MessageType::MsgRequestVote);
    node.step(request).unwrap();
    node.status().vote == Some(2)
}

/// Opens the log with a power failure at each call. The next open must find the mark.
fn assert_marked_despite_crashes(disk: &SimDisk) {
    let whole = disk.crash(CrashStyle::KeepAll);
    let log = open(&whole);
    let calls = whole.calls();
    assert!(is_marked(&log, GROUP) && !grants_vote(&log, 6));
    for call in (0..=calls).step_by(sized(5, 1)) {
        let disk = disk.crash(CrashStyle::KeepAll);
        disk.plan(FaultPlan::power_off_at(call));
        drop(RaftOptions::new().node_id(1).wal(wal()).open_on(on(&disk)));
        for style in [CrashStyle::LoseAll, CrashStyle::KeepAll] {
            assert!(is_marked(&open(&disk.crash(style)), GROUP), "call {call}");
        }
    }
}

#[test]
fn a_backup_is_marked_and_its_original_is_not() {
    let backup = SimDisk::new();
    let log = voted(&SimDisk::new());
    log.backup_on(on(&backup)).unwrap();
    assert!(!is_marked(&log, GROUP));
    // A tool that knows no Raft leaves the fact alone.
    GroupOptions::new().wal(wal()).open_on(on(&backup)).unwrap().close().unwrap();
    assert_marked_despite_crashes(&backup);

    let restored = open(&backup);
    assert_eq!(restored.unmark(|_| true).unwrap(), [GROUP]);
    assert!(!is_marked(&open(&backup.crash(CrashStyle::LoseAll)), GROUP));
}

#[test]
fn a_flipped_bit_in_the_last_block_marks_the_groups() {
    let disk = SimDisk::new();
    let _log = voted(&disk);
    let disk = disk.crash(CrashStyle::LoseAll);
    assert!(!is_marked(&open(&disk.kill()), GROUP));
    flip_a_bit(&disk);
    assert!(verify_on(&on(&disk)).unwrap().torn[0].has_flipped_bit);
    assert_marked_despite_crashes(&disk);
}

#[test]
fn a_rebuilt_superblock_marks_the_groups() {
    let disk = SimDisk::new();
    voted(&disk).close().unwrap();
    disk.take("superblock");
    let diagnosis = Diagnosis::locked(&on(&disk), Request::default()).unwrap();
    RepairPlan::of(diagnosis, Some(rules())).unwrap().apply(Consent::Lossless, None).unwrap();
    assert!(is_marked(&open(&disk), GROUP));
}

#[test]
fn ten_thousand_groups_share_the_syncs_of_their_marks() {
    let options =
        || RaftOptions::new().create_by_default().wal(Options::new().segment_size(4 << 20).threads(false));
    let syncs_of_open = |groups: u64| {
        let log = options().open_on(on(&SimDisk::new())).unwrap();
        let mut batch = log.batch();
        (1..=groups).for_each(|group| batch.create_group(group, &conf(&[1, 2, 3])).unwrap());
        log.commit(batch).unwrap();
        let backup = SimDisk::new();
        log.backup_on(on(&backup)).unwrap();
        let backup = backup.kill();
        let restored = options().open_on(on(&backup)).unwrap();
        assert!((1..=groups).all(|group| is_marked(&restored, group)));
        backup.trace().iter().filter(|call| call.contains("sync")).count()
    };
    let of_one = syncs_of_open(1);
    assert!(of_one > 0);
    let of_all = syncs_of_open(10_000);
    // The marks and keys of all groups take a megabyte, which fills the first, small segment.
    assert!(of_all <= of_one + 20, "{of_all} syncs, and {of_one} for one group");
}

#[test]
fn the_marks_of_earlier_releases_become_the_mark() {
    for name in ["restored", "lost-data", "dropped-group-7.term-5.commit-3.members-1-2-3"] {
        let disk = SimDisk::new();
        voted(&disk).close().unwrap();
        disk.put(name, []);
        assert_marked_despite_crashes(&disk);
        open(&disk).unmark(|_| true).unwrap();
        assert!(!is_marked(&open(&disk), GROUP), "{name} counts once");
    }

    let disk = SimDisk::new();
    let log = voted(&disk);
    let mut batch = log.batch();
    // Node 3 claims index 300 in term 7, and node 9 claims term 2.
    batch.put(GROUP, b"\xff\xffseawall/claims", &[1, 3, 0xac, 2, 7, 0, 9, 0, 2, 1]).unwrap();
    log.commit(batch).unwrap();
    log.close().unwrap();
    assert_marked_despite_crashes(&disk);
    let log = open(&disk);
    let state = log.group(GROUP).unwrap().recovered();
    assert_eq!((state.forgotten.map(|it| (it.index, it.term)), state.term), (Some((300, 7)), 7));
    assert_eq!(log.get(GROUP, b"\xff\xffseawall/claims").unwrap(), None);
}

#[test]
fn the_backup_of_an_earlier_release_is_marked() {
    let backup = SimDisk::new();
    voted(&SimDisk::new()).backup_on(on(&backup)).unwrap();
    backup.take("lost-data");
    assert_marked_despite_crashes(&backup);
    open(&backup).unmark(|_| true).unwrap();
    assert!(!is_marked(&open(&backup.kill()), GROUP));

    // In a log that has been used, the file is for the consumers of streams.
    let disk = SimDisk::new();
    voted(&disk).close().unwrap();
    disk.put("rewound", []);
    assert!(!is_marked(&open(&disk), GROUP));
}

/// Whether each call that creates a group marks it, after a power failure.
fn marks_new_groups(disk: &SimDisk) -> bool {
    let log = open(&disk.crash(CrashStyle::LoseAll));
    log.create_group(100, conf(&[1, 2, 3])).unwrap();
    log.create_group_behind(101, snapshot(5, 1, &[1, 2, 3]).get_metadata()).unwrap();
    let mut batch = log.batch();
    batch.create_group(102, &conf(&[])).unwrap();
    batch.install_snapshot(102, &snapshot(5, 1, &[1, 2, 3])).unwrap();
    log.commit(batch).unwrap();
    log.create_hosted_group(103).unwrap();
    assert!(!is_marked(&log, 103), "a host takes a new replica id instead");
    let marked = is_marked(&log, 100);
    assert_eq!([is_marked(&log, 101), is_marked(&log, 102)], [marked; 2]);
    marked
}

#[test]
fn new_groups_are_marked_until_each_restored_group_is_unmarked_or_removed() {
    let original = voted(&SimDisk::new());
    original.create_group(8, conf(&[1, 2, 3])).unwrap();
    let disk = SimDisk::new();
    original.backup_on(on(&disk)).unwrap();
    let log = open(&disk);
    log.create_group(9, conf(&[1, 2, 3])).unwrap();
    log.declare_caught_up().unwrap();
    log.unmark(|group| group == GROUP).unwrap();
    assert!(marks_new_groups(&disk));
    log.remove_group(8).unwrap();
    assert!(!marks_new_groups(&disk) && is_marked(&log, 9));
    assert_eq!(log.scan(KeyScope::Log, .., ScanOrder::Ascending, 10).unwrap(), []);
}

#[test]
fn a_log_without_groups_marks_new_ones_until_that_is_ended() {
    let losses: [fn(&SimDisk) -> RaftLog; 3] = [
        |disk| RaftOptions::new().lost_disk(true).wal(wal()).open_on(on(disk)).unwrap(),
        |disk| {
            let log = open(disk);
            log.declare_restored().unwrap();
            log
        },
        |disk| {
            open(&SimDisk::new()).backup_on(on(disk)).unwrap();
            open(disk)
        },
    ];
    for lose in losses {
        let disk = SimDisk::new();
        let log = lose(&disk);
        log.create_group(GROUP, conf(&[1, 2, 3])).unwrap();
        assert_eq!(log.unmark(|_| true).unwrap(), [GROUP]);
        assert!(marks_new_groups(&disk));
        log.declare_caught_up().unwrap();
        assert!(!marks_new_groups(&disk));
    }
}

#[test]
fn no_crash_leaves_an_unmarked_log_on_a_lost_disk() {
    let start = |disk: &SimDisk| RaftOptions::new().lost_disk(true).wal(wal()).open_on(on(disk));
    let whole = SimDisk::new();
    let _log = start(&whole).unwrap();
    for call in (0..=whole.calls()).step_by(sized(3, 1)) {
        let disk = SimDisk::new();
        disk.plan(FaultPlan::power_off_at(call));
        drop(start(&disk));
        for style in [CrashStyle::LoseAll, CrashStyle::KeepAll] {
            let disk = disk.crash(style);
            if RaftOptions::new().wal(wal()).open_on(on(&disk)).is_err() {
                start(&disk).unwrap();
            }
            assert!(marks_new_groups(&disk), "call {call}");
        }
    }
}

#[test]
fn a_lost_disk_needs_no_members_and_its_flag_marks_no_group_twice() {
    let dir = tempfile::tempdir().unwrap();
    let start =
        || RaftOptions::new().lost_disk(true).wal(wal()).open_group(dir.path().join("log"), GROUP, None);
    let log = start().unwrap().log();
    assert!(is_marked(&log, GROUP));
    log.unmark(|_| true).unwrap();
    // A refused open leaves the running log alone.
    start().unwrap_err();
    assert!(!dir.path().join("log/lost-data").exists());
    drop(log);
    let log = start().unwrap().log();
    assert!(!is_marked(&log, GROUP));
    log.declare_caught_up().unwrap();
    drop(log);
    assert_matches!(start(), Err(Error::NoLostDisk { .. }));
    let log = RaftOptions::new().wal(wal()).open(dir.path().join("log")).unwrap();
    assert!(!is_marked(&log, GROUP));
}

#[test]
fn a_group_that_is_founded_again_casts_no_second_vote() {
    for is_one_batch in [false, true] {
        let disk = SimDisk::new();
        let mut log = voted(&disk);
        let mut batch = log.batch();
        batch.remove_group(GROUP).unwrap();
        if !is_one_batch {
            log.commit(batch).unwrap();
            log = open(&disk.crash(CrashStyle::LoseAll));
            batch = log.batch();
        }
        batch.create_group(GROUP, &conf(&[1, 2, 3])).unwrap();
        log.commit(batch).unwrap();
        assert!(!grants_vote(&log, 5));
        assert!(grants_vote(&log, 7));
        assert_eq!(log.scan(KeyScope::Log, .., ScanOrder::Ascending, 10).unwrap(), []);
    }
}

#[test]
fn a_joining_member_gets_no_term_and_does_not_lower_the_tombstone() {
    let log = voted(&SimDisk::new());
    log.remove_group(GROUP).unwrap();
    let joining = log.create_group(GROUP, conf(&[])).unwrap().recovered();
    assert_eq!((joining.term, joining.forgotten), (0, None));
    log.remove_group(GROUP).unwrap();

    assert_eq!(log.create_group(GROUP, conf(&[1, 2, 3])).unwrap().recovered().term, 6);
}

#[test]
fn removing_a_marked_group_does_not_end_its_mark() {
    let log = voted(&SimDisk::new());
    log.declare_restored().unwrap();
    log.remove_group(GROUP).unwrap();
    log.create_group(GROUP, conf(&[1, 2, 3])).unwrap();
    assert!(!grants_vote(&log, 9));
}

/// The repair's own check may count on space that the file system then refuses.
#[test]
fn a_repair_that_finds_no_space_has_changed_nothing() {
    let disk = SimDisk::new();
    let log = open(&disk);
    log.create_group(1, conf(&[1, 2, 3])).unwrap();
    log.close().unwrap();
    drop(log);
    voted(&disk).close().unwrap();
    let newest =
        seawall::LogView::open_on(&on(&disk)).unwrap().segments().last().unwrap().file_name().to_owned();
    let mut bytes = disk.contents(&newest).unwrap();
    let at = bytes.windows(8).position(|part| part == b"precious").unwrap();
    // Also the header of its record, so that the repair must rewrite the log.
    bytes[at - 40..at].fill(0xee);
    disk.put(&newest, bytes);

    for way in ["truncation", "restricted", "whole"] {
        let disk = disk.crash(CrashStyle::KeepAll);
        let before = files_of(&disk);
        let copies = SimDisk::new();
        let full = Fault::Error(std::io::ErrorKind::StorageFull);
        disk.plan(FaultPlan::none().with(Trigger::From(Call::Write, 0), full));
        if way == "truncation" {
            Plan::of(&on(&disk), Choice::Cut).unwrap().apply(Some(&on(&copies))).unwrap_err();
        } else {
            let only = if way == "whole" { None } else { Some(Only::Cut) };
            let diagnosis = Diagnosis::locked(&on(&disk), Request { only, ..Request::default() }).unwrap();
            let mut plan = RepairPlan::of(diagnosis, Some(rules())).unwrap();
            plan.apply(Consent::Loss, Some(&on(&copies))).unwrap_err();
        }
        assert!(files_of(&disk) == before, "{way}: {:?}", disk.files());
        assert_eq!(copies.files(), [""; 0], "{way}");
    }
}
