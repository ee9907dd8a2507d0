//! Groups with a durable state machine keep no snapshot file. They compact up to the durably
//! applied index, and the application provides snapshots on request.

use std::assert_matches;
use std::io::Read as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use raft::eraftpb::{Snapshot, SnapshotMetadata};
use raft::{Storage as _, StorageError};
use seawall::raft::{
    Error, GroupStorage, Provided, RaftLog, RaftOptions, SnapshotData, SnapshotPolicy, SnapshotProvider,
    SnapshotRequest,
};
use seawall_test_support::raft::{conf, entry, hard};

/// Provides snapshots at `index`, or reports one as in progress while `index` is 0.
#[derive(Default)]
struct Provider {
    index: AtomicU64,
    asked: Mutex<Vec<SnapshotRequest>>,
}

fn content(index: u64) -> Vec<u8> {
    format!("the state at {index}").into_bytes()
}

impl SnapshotProvider for Provider {
    fn provide(&self, request: &SnapshotRequest) -> Provided {
        self.asked.lock().push(request.clone());
        match self.index.load(Ordering::Relaxed) {
            0 => Provided::BeingMade,
            index => Provided::Snapshot { index, data: SnapshotData::from_bytes(content(index)) },
        }
    }
}

fn open(dir: &Path, app: &Arc<Provider>) -> RaftLog {
    let provider = Arc::clone(app) as Arc<dyn SnapshotProvider>;
    RaftOptions::new().create_by_default().node_id(1).snapshots_on_demand(provider).open(dir).unwrap()
}

/// Group 7 with entries 1 to 20, committed, in term 2.
fn filled(log: &RaftLog) -> GroupStorage {
    let group = log.create_group(7, conf(&[1, 2, 3])).unwrap();
    let entries: Vec<_> = (1..=20).map(|index| entry(index, 2)).collect();
    let mut batch = log.batch();
    batch.append(7, &entries).unwrap();
    batch.set_hard_state(7, &hard(2, 3, 20)).unwrap();
    log.commit(batch).unwrap();
    group
}

fn report(log: &RaftLog, index: u64) {
    let mut batch = log.batch();
    batch.set_durably_applied(7, index, 2).unwrap();
    log.commit(batch).unwrap();
}

fn at(index: u64, term: u64) -> SnapshotMetadata {
    let mut metadata = SnapshotMetadata::default();
    metadata.index = index;
    metadata.term = term;
    metadata.set_conf_state(conf(&[1, 2, 4]));
    metadata
}

fn snapshot(index: u64, term: u64) -> Snapshot {
    let mut snapshot = Snapshot::default();
    snapshot.set_metadata(at(index, term));
    snapshot
}

fn files(dir: &Path) -> usize {
    std::fs::read_dir(dir.join("snapshots")).map_or(0, Iterator::count)
}

#[test]
fn compaction_is_limited_to_durably_applied() {
    let dir = tempfile::tempdir().unwrap();
    let app = Arc::new(Provider::default());
    let log = open(dir.path(), &app);
    let group = filled(&log);
    assert_eq!(group.snapshot_policy(), SnapshotPolicy::OnDemand);
    // `set_applied` alone does not allow compaction.
    let mut batch = log.batch();
    batch.set_applied(7, 15, 2).unwrap();
    let refused = batch.compact(7, 10).unwrap_err();
    assert_matches!(refused, Error::CompactBeyondDurable { group: 7, index: 10, durable: 0 });
    batch.set_durably_applied(7, 12, 2).unwrap();
    batch.compact(7, 12).unwrap();
    let refused = batch.compact(7, 13).unwrap_err();
    assert_matches!(refused, Error::CompactBeyondDurable { group: 7, index: 13, durable: 12 });
    log.commit(batch).unwrap();
    let mut batch = log.batch();
    let falls = batch.set_durably_applied(7, 11, 2).unwrap_err();
    assert_matches!(falls, Error::AppliedFalls { index: 11, current: 12, .. });
    let other = batch.set_durably_applied(7, 13, 1).unwrap_err();
    assert_matches!(other, Error::TermMismatch { index: 13, term: 1, expected: 2, .. });
    let beyond = batch.set_durably_applied(7, 21, 2).unwrap_err();
    assert_matches!(beyond, Error::AppliedBeyondCommit { index: 21, commit: 20, .. });
    assert_matches!(group.save_snapshot(15, conf(&[1]), b""), Err(Error::SnapshotsOnDemand { group: 7 }));
    drop((batch, group));
    log.close().unwrap();
    drop(log);
    let log = open(dir.path(), &app);
    let group = log.group(7).unwrap();
    let recovered = group.recovered();
    assert_eq!((recovered.durably_applied, recovered.applied), (Some((12, 2)), 15));
    assert_eq!((group.first_index().unwrap(), recovered.snapshot, files(dir.path())), (13, None, 0));
    assert!(seawall::raft::verify(dir.path()).unwrap().problems.is_empty());
}

#[test]
fn provider_gets_required_range() {
    let dir = tempfile::tempdir().unwrap();
    let app = Arc::new(Provider::default());
    let log = open(dir.path(), &app);
    let group = filled(&log);
    let unavailable = |request_index| {
        let refused = group.snapshot(request_index, 3).unwrap_err();
        matches!(refused, raft::Error::Store(StorageError::SnapshotTemporarilyUnavailable))
    };
    assert!(unavailable(0) && app.asked.lock().is_empty(), "nothing is durably applied");
    let mut batch = log.batch();
    batch.set_durably_applied(7, 12, 2).unwrap();
    batch.set_conf_state(7, 9, &conf(&[1, 2, 3])).unwrap();
    batch.compact(7, 5).unwrap();
    log.commit(batch).unwrap();
    assert!(unavailable(11));
    let asked = app.asked.lock().pop().unwrap();
    assert_eq!((asked.group, asked.to, asked.at_least, asked.at_most), (7, 3, 11, 12));
    assert_eq!(asked.conf_state, conf(&[1, 2, 3]));
    assert!(unavailable(0));
    assert_eq!(app.asked.lock().pop().unwrap().at_least, 9, "older members are not known");
    for index in [8, 13] {
        app.index.store(index, Ordering::Relaxed);
        assert!(unavailable(0), "{index}");
    }
    app.index.store(10, Ordering::Relaxed);
    let made = group.snapshot(0, 3).unwrap();
    assert_eq!(&made.data[..], content(10));
    let metadata = made.get_metadata();
    assert_eq!((metadata.index, metadata.term), (10, 2));
    assert_eq!(metadata.get_conf_state(), &conf(&[1, 2, 3]));
    // With streaming enabled, the message carries no data.
    group.stream_snapshots();
    let made = group.snapshot(0, 3).unwrap();
    assert!(made.data.is_empty());
    let mut message = raft::eraftpb::Message { to: 2, ..Default::default() };
    message.set_snapshot(made);
    assert!(group.take_snapshot(&mut message).is_none(), "another member");
    message.to = 3;
    let mut data = group.take_snapshot(&mut message).unwrap();
    assert_eq!((data.len(), data.read_rest().unwrap()), (15, content(10)));
    assert!(group.take_snapshot(&mut message).is_none(), "taken");
}

#[test]
fn short_source_is_an_error() {
    let mut short = SnapshotData::new(10, &b"12345"[..]);
    let error = short.read_to_end(&mut Vec::new()).unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::UnexpectedEof);
    let mut long = SnapshotData::new(3, &b"12345"[..]);
    assert_eq!(long.read_rest().unwrap(), b"123");
    assert_eq!(long.remaining(), 0);
}

#[test]
fn install_requires_announcement() {
    let dir = tempfile::tempdir().unwrap();
    let app = Arc::new(Provider::default());
    let log = open(dir.path(), &app);
    let group = filled(&log);
    report(&log, 10);
    let mut batch = log.batch();
    let early = batch.install_snapshot(7, &snapshot(50, 3)).unwrap_err();
    assert_matches!(early, Error::SnapshotNotAnnounced { group: 7, index: 50 });
    batch.announce_snapshot(7, &at(50, 3)).unwrap();
    log.commit(batch).unwrap();
    assert_eq!(group.recovered().announced, Some((50, 3)));
    assert_eq!(group.last_index().unwrap(), 20, "the log is unchanged");
    let mut batch = log.batch();
    let other = batch.install_snapshot(7, &snapshot(51, 3)).unwrap_err();
    assert_matches!(other, Error::SnapshotNotAnnounced { index: 51, .. });
    batch.install_snapshot(7, &snapshot(50, 3)).unwrap();
    log.commit(batch).unwrap();
    let recovered = group.recovered();
    assert_eq!((recovered.durably_applied, recovered.announced), (Some((50, 3)), None));
    assert_eq!((recovered.first_index, recovered.commit, recovered.term, recovered.vote), (51, 50, 3, 0));
    assert_eq!((recovered.conf_state, files(dir.path())), (conf(&[1, 2, 4]), 0));
}

/// The four states in which a crash can leave log and state machine.
#[test]
fn interrupted_install_is_finished_at_start() {
    let dir = tempfile::tempdir().unwrap();
    let app = Arc::new(Provider::default());
    let log = open(dir.path(), &app);
    let group = filled(&log);
    report(&log, 10);
    // Not announced: a state machine ahead of its log means that the log lost entries.
    let lost = group.finish_snapshot(&at(50, 3)).unwrap_err();
    assert_matches!(lost, Error::SnapshotNotAnnounced { group: 7, index: 50 });
    let mut batch = log.batch();
    batch.announce_snapshot(7, &at(50, 3)).unwrap();
    log.commit(batch).unwrap();
    // Announced, and not installed.
    assert!(!group.finish_snapshot(&at(10, 2)).unwrap());
    assert!(group.finish_snapshot(&at(49, 3)).is_err(), "another one than announced");
    drop(group);
    log.close().unwrap();
    drop(log);
    // Installed in the state machine alone.
    let log = open(dir.path(), &app);
    let group = log.group(7).unwrap();
    assert!(group.finish_snapshot(&at(50, 3)).unwrap());
    assert_eq!((group.first_index().unwrap(), group.term(50).unwrap()), (51, 3));
    assert_eq!(group.hard_state(), hard(3, 0, 50));
    // Installed in both.
    assert!(!group.finish_snapshot(&at(50, 3)).unwrap());
    drop(group);
    log.close().unwrap();
    drop(log);
    let log = open(dir.path(), &app);
    assert!(!log.group(7).unwrap().finish_snapshot(&at(50, 3)).unwrap());
}

#[test]
fn install_keeps_vote_of_same_term() {
    let dir = tempfile::tempdir().unwrap();
    let app = Arc::new(Provider::default());
    let log = open(dir.path(), &app);
    let group = filled(&log);
    let mut batch = log.batch();
    batch.set_hard_state(7, &hard(9, 2, 20)).unwrap();
    batch.announce_snapshot(7, &at(50, 3)).unwrap();
    log.commit(batch).unwrap();
    assert!(group.finish_snapshot(&at(50, 3)).unwrap());
    assert_eq!(group.hard_state(), hard(9, 2, 50));
}

#[test]
fn switching_snapshot_policy() {
    let dir = tempfile::tempdir().unwrap();
    let log = RaftOptions::new().first_start(true).node_id(1).open(dir.path()).unwrap();
    let group = filled(&log);
    let mut batch = log.batch();
    let refused = batch.set_durably_applied(7, 10, 2).unwrap_err();
    assert_matches!(refused, Error::SnapshotsAreKept { group: 7 });
    assert_matches!(batch.announce_snapshot(7, &at(50, 3)), Err(Error::SnapshotsAreKept { group: 7 }));
    assert_matches!(batch.keep_snapshots(7), Err(Error::SnapshotsAreKept { group: 7 }));
    batch.set_applied(7, 15, 2).unwrap();
    log.commit(batch).unwrap();
    group.save_snapshot(10, conf(&[1, 2, 3]), content(10)).unwrap();
    assert_eq!(files(dir.path()), 1);
    let mut batch = log.batch();
    batch.snapshots_on_demand(7, 12, 2).unwrap();
    batch.compact(7, 12).unwrap();
    log.commit(batch).unwrap();
    assert_eq!((log.remove_obsolete_snapshots(), files(dir.path())), (0, 0));
    assert_eq!(group.recovered().durably_applied, Some((12, 2)));
    // Without a provider, no snapshot is available.
    let unavailable = group.snapshot(0, 2).unwrap_err();
    assert_matches!(unavailable, raft::Error::Store(StorageError::SnapshotTemporarilyUnavailable));
    group.set_snapshot_provider(Arc::new(Provider { index: 12.into(), ..Provider::default() }));
    assert_eq!(&group.snapshot(0, 2).unwrap().data[..], content(12));
    drop(group);
    log.close().unwrap();
    drop(log);
    let log = RaftOptions::new().create_by_default().node_id(1).open(dir.path()).unwrap();
    let group = log.group(7).unwrap();
    assert_eq!(group.snapshot_policy(), SnapshotPolicy::OnDemand);
    let mut batch = log.batch();
    batch.keep_snapshots(7).unwrap();
    let refused = batch.compact(7, 14).unwrap_err();
    assert_matches!(refused, Error::CompactBeyondSnapshot { index: 14, snapshot: 0, .. });
    log.commit(batch).unwrap();
    group.save_snapshot(15, conf(&[1, 2, 3]), content(15)).unwrap();
    assert_eq!(group.recovered().snapshot, Some((15, 2)));
    assert_eq!(&group.snapshot(0, 2).unwrap().data[..], content(15));
}

#[test]
fn a_group_that_switches_ahead_of_its_applied_index_opens_again() {
    let mut node = seawall_test_support::raft::seasoned();
    node.commit(|batch| batch.snapshots_on_demand(7, 24, 3));
    node.before_and_after_reopen(|node| assert_eq!(node.group(7).applied(), (24, 3)));

    // Release 4c428eef left the stored applied index behind, and then refused its own log.
    node.close();
    let groups = seawall::groups::GroupLog::open(node.dir.path()).unwrap();
    let applied = seawall::groups::Field::ALL[4];
    assert_eq!(groups.group(7).unwrap().state().unwrap().get(applied).unwrap().0.index, 24);
    let mut batch = groups.batch();
    batch.set(7, applied, seawall::groups::Position { index: 20, term: 2 }, &[]).unwrap();
    groups.commit(batch).unwrap();
    drop(groups);
    node.reopen();
    assert_eq!(node.group(7).applied(), (24, 3));
}
