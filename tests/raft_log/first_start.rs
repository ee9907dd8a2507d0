//! Only a declared first start creates a log, and only a group's own member starts on it.

use std::assert_matches;
use std::sync::Arc;

use raft::eraftpb::{Message, MessageType};
use raft::{Config, RawNode};
use seawall::Options;
use seawall::groups::ScanOrder;
use seawall::io::Disk;
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::raft::lost_quorum::{NewMembers, Survey};
use seawall::raft::{
    Error, Node, NodeConfig, NodeError, RaftLog, RaftOptions, ReadyLoop, Result, SafeStorage, StartProblem,
    slog,
};
use seawall_test_support::full_disk::{compact_and_purge, create, fill, grow, save, simulated};
use seawall_test_support::raft::{conf, entry, hard, snapshot};

fn options() -> RaftOptions {
    RaftOptions::new().wal(simulated())
}

fn open(disk: &SimDisk) -> RaftLog {
    options().open_on(Arc::new(disk.clone())).unwrap()
}

fn new_log(disk: &SimDisk) -> RaftLog {
    options().first_start(true).open_on(Arc::new(disk.clone())).unwrap()
}

fn start(log: &RaftLog, group: u64, id: u64) -> Result<(RawNode<SafeStorage>, ReadyLoop)> {
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    ReadyLoop::start(&Config::new(id), log.group(group).unwrap(), &logger)
}

#[track_caller]
fn assert_belongs_to<T>(outcome: Result<T>, member: u64) {
    let Err(refused) = outcome else { panic!("it has started") };
    let Error::CannotStart { problem: StartProblem::OtherNode { owner, .. }, .. } = refused else {
        panic!("{refused}")
    };
    assert_eq!(owner, member);
}

/// The disk of member 3 of group 7, after a power failure that follows its first vote.
fn disk_of_member_3() -> SimDisk {
    let disk = SimDisk::new();
    let log = new_log(&disk);
    log.create_group(7, conf(&[1, 2, 3])).unwrap();
    let (mut raw, mut ready_loop) = start(&log, 7, 3).unwrap();
    let mut request = Message { from: 1, to: 3, term: 1, ..Message::default() };
    request.set_msg_type(MessageType::MsgRequestVote);
    ready_loop.step(&mut raw, request).unwrap();
    while ready_loop.next(&mut raw).unwrap().is_some() {}
    disk.crash(CrashStyle::LoseAll)
}

#[test]
fn only_a_declared_first_start_creates_a_log() {
    let mount_point = tempfile::tempdir().unwrap();
    let missing = mount_point.path().join("missing");
    for dir in [mount_point.path(), &missing] {
        let undeclared = RaftOptions::new().node_id(1).wal(Options::new());
        for opened in
            [RaftLog::open(dir), undeclared.clone().open(dir), undeclared.first_start(false).open(dir)]
        {
            let refused = opened.unwrap_err();
            assert_matches!(refused, Error::NoLog { .. });
            assert!(refused.to_string().contains("`RaftOptions::first_start`"), "{refused}");
        }
    }
    assert!(!missing.exists());
    assert_matches!(options().open_on(Arc::new(SimDisk::new())), Err(Error::NoLog { .. }));

    let declared = RaftOptions::new().first_start(true).wal(Options::new());
    declared.clone().open(&missing).unwrap().create_group(7, conf(&[1])).unwrap();
    assert_eq!(declared.open(&missing).unwrap().groups(), [7]);
    assert_eq!(RaftLog::open(&missing).unwrap().groups(), [7]);
}

#[test]
fn only_a_vote_or_a_commit_ends_the_first_start() {
    let dir = tempfile::tempdir().unwrap();
    let declared = [
        RaftOptions::new().first_start(true),
        RaftOptions::new().wal(Options::new().create_if_missing(true)),
    ];
    let log = declared[0].clone().open(&dir).unwrap();
    log.create_group(7, conf(&[1, 2, 3])).unwrap();
    log.create_group_behind(8, snapshot(5, 5, &[1, 2, 3]).get_metadata()).unwrap();
    drop(log);

    // This member commits an entry of a leader for which it has not voted.
    let log = declared[0].clone().open(&dir).unwrap();
    let mut batch = log.batch();
    batch.append(7, &[entry(1, 1)]).unwrap();
    batch.set_hard_state(7, &hard(1, 0, 1)).unwrap();
    log.commit(batch).unwrap();
    drop(log);
    for options in declared {
        assert_matches!(options.open(&dir), Err(Error::NotFirstStart { group: 7, .. }));
    }
    let open_group = |id| RaftOptions::new().open_group(&dir, id, Some(conf(&[1, 2, 3])));
    assert_matches!(open_group(7), Err(Error::NotFirstStart { group: 7, .. }));

    // A group that is added later has a first start of its own, which may be repeated.
    open_group(9).unwrap();
    open_group(9).unwrap();
}

#[test]
fn no_driver_starts_on_a_copy_of_another_member() {
    let log = open(&disk_of_member_3());
    assert_eq!(log.group(7).unwrap().recovered().vote, 1);
    assert_belongs_to(start(&log, 7, 2), 3);
    let refused = Node::new(NodeConfig::new(2), log.group(7).unwrap());
    assert_matches!(refused, Err(NodeError::WrongDirectory { log: Some(3), .. }));

    drop(start(&log, 7, 3).unwrap());
    Node::new(NodeConfig::new(3), log.group(7).unwrap()).unwrap();
    assert!(log.scan(7, .., ScanOrder::Ascending, 10).unwrap().is_empty());
}

#[test]
fn a_node_id_does_not_take_over_another_members_directory() {
    let disk = disk_of_member_3();
    assert_belongs_to(options().node_id(2).open_on(Arc::new(disk.clone())), 3);
    let log = options().node_id(3).open_on(Arc::new(disk)).unwrap();
    start(&log, 7, 3).unwrap();
}

/// The restore of a whole cluster from one archive sets the owner below the Raft layer.
#[test]
fn the_owner_that_a_restore_has_set_overrules_the_stored_id() {
    let disk = disk_of_member_3();
    let below = seawall::groups::GroupOptions::new().wal(simulated().owner(2));
    below.open_on(Arc::new(disk.clone())).unwrap().close().unwrap();
    let log = open(&disk);
    assert_belongs_to(start(&log, 7, 3), 2);
    start(&log, 7, 2).unwrap();
}

#[test]
fn any_member_may_catch_up_from_a_restored_backup() {
    let log = open(&disk_of_member_3());
    log.declare_restored().unwrap();
    Node::new(NodeConfig::new(2), log.group(7).unwrap()).unwrap();
    assert!(log.group(7).unwrap().recovered().forgotten.is_some());
}

#[test]
fn each_group_has_its_own_member_until_it_is_removed() {
    let log = open(&disk_of_member_3());
    log.create_group(8, conf(&[11])).unwrap();
    drop(start(&log, 8, 11).unwrap());
    log.remove_group(7).unwrap();
    log.create_group(7, conf(&[])).unwrap();
    drop(start(&log, 7, 4).unwrap());
    assert_belongs_to(start(&log, 7, 3), 4);
    assert_belongs_to(start(&log, 8, 4), 11);
}

#[test]
fn a_recovery_from_a_lost_quorum_knows_the_member() {
    let copy = disk_of_member_3();
    let disk: Arc<dyn Disk> = Arc::new(copy.clone());
    Survey::of(&disk, &options().node_id(2)).unwrap_err();
    let survey = Survey::of(&disk, &options()).unwrap();
    let recovery = survey.replica(7).unwrap().recovery(&NewMembers::voters([3])).unwrap();
    survey.apply(&[recovery], None).unwrap();
    let log = open(&copy);
    assert_belongs_to(start(&log, 7, 2), 3);
    start(&log, 7, 3).unwrap();
}

#[test]
fn groups_that_start_together_share_the_sync_of_their_ids() {
    let options = RaftOptions::new().first_start(true).wal(Options::new().threads(false));
    let log = options.open_on(Arc::new(SimDisk::new())).unwrap();
    let mut batch = log.batch();
    (1..=10_000).for_each(|group| batch.create_group(group, &conf(&[1, 2, 3])).unwrap());
    log.commit(batch).unwrap();
    let before = log.wal().stats().syncs;
    for group in 1..=5000 {
        start(&log, group, 1).unwrap();
        Node::new(NodeConfig::new(1), log.group(group + 5000).unwrap()).unwrap();
    }
    let syncs = log.wal().stats().syncs - before;
    assert!(syncs <= 10, "{syncs}");
}

/// No driver has run on these groups, so they have no id, like those of an earlier release.
#[test]
fn on_a_full_disk_the_id_is_stored_with_the_next_vote_or_entry() {
    let disk = SimDisk::new();
    let log = new_log(&disk);
    create(&log);
    (0..300).for_each(|n| grow(&log, 1 + n % 3).unwrap());
    save(&log);
    disk.set_space(Some(800 << 10));
    fill(&log);
    // Use up the end of the last segment too.
    let put = || {
        let mut batch = log.batch();
        batch.put(1, b"key", b"").unwrap();
        log.commit(batch)
    };
    while put().is_ok() {}
    for group in 1..=3 {
        drop(start(&log, group, 1).unwrap());
    }
    assert!(compact_and_purge(&log) > 0);
    disk.set_space(None);

    grow(&log, 1).unwrap();
    let mut batch = log.batch();
    batch.set_hard_state(2, &hard(2, 1, log.group(2).unwrap().recovered().commit)).unwrap();
    log.commit(batch).unwrap();
    let log = open(&disk.crash(CrashStyle::LoseAll));
    assert_belongs_to(start(&log, 1, 2), 1);
    assert_belongs_to(start(&log, 2, 2), 1);
    // The disk did refuse the ids: this group has written nothing since, and still has none.
    start(&log, 3, 2).unwrap();
}
