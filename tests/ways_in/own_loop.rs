//! The store under a loop that the harness's does not resemble: one that creates its `RawNode`
//! itself, writes batches, or stops between two calls.

use std::assert_matches;
use std::io::Write as _;
use std::sync::Arc;

use raft::eraftpb::ConfChangeType::{AddLearnerNode, AddNode};
use raft::eraftpb::{ConfState, Entry, EntryType, Message, MessageType, SnapshotMetadata};
use raft::{Config, RawNode, Ready, Storage};
use seawall::Flush;
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::raft::{
    Error, GroupStorage, Provided, ReadyLoop, Refusal, SafeStorage, SnapshotPolicy, SnapshotProvider,
    SnapshotRequest, StartProblem, Work, WriteBatch,
};
use seawall_test_support::node::change;
use seawall_test_support::raft::{conf, entry, snapshot, streamed};

use crate::harness::{logger, open, options};

const GROUP: u64 = 7;

fn new_group(disk: &SimDisk, policy: SnapshotPolicy) -> GroupStorage {
    let log = options().first_start(true).open_on(Arc::new(disk.clone())).unwrap();
    log.create_group_with(GROUP, conf(&[1, 2]), policy).unwrap()
}

fn after_power_failure(disk: &SimDisk) -> GroupStorage {
    open(Arc::new(disk.crash(CrashStyle::LoseAll))).unwrap().group(GROUP).unwrap()
}

fn start(storage: &GroupStorage, id: u64) -> Result<RawNode<SafeStorage>, Error> {
    storage.start(&Config::new(id), &logger(), &SnapshotMetadata::default())
}

fn message(kind: MessageType, from: u64, to: u64) -> Message {
    let mut message = Message { from, to, term: 1, ..Message::default() };
    message.set_msg_type(kind);
    message
}

fn commit(
    storage: &GroupStorage,
    stage: impl FnOnce(&mut WriteBatch) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut batch = storage.log().batch();
    stage(&mut batch).inspect_err(|_| assert!(batch.is_empty()))?;
    storage.log().commit(batch).map(drop)
}

fn problem_of(outcome: Result<impl Sized, Error>) -> StartProblem {
    match outcome {
        Err(Error::CannotStart { problem, .. }) => problem,
        Err(e) => panic!("{e}"),
        Ok(_) => panic!("it is accepted"),
    }
}

/// The Ready in which this member grants a vote.
fn vote(raw: &mut RawNode<impl Storage>, term: u64) -> Ready {
    raw.step(Message { term, ..message(MessageType::MsgRequestVote, 3, raw.raft.id) }).unwrap();
    raw.ready()
}

#[test]
fn raft_does_not_start_or_vote_on_a_marked_group() {
    let storage = new_group(&SimDisk::new(), SnapshotPolicy::Kept);
    let mut running = RawNode::new(&Config::new(2), storage.clone(), &logger()).unwrap();
    storage.log().declare_restored().unwrap();
    let ready = vote(&mut running, 1);
    assert_eq!(problem_of(commit(&storage, |batch| batch.ready(GROUP, &ready))), StartProblem::NeedsDriver);

    // The store of a driver's `RawNode` is no way around that.
    let (driven, _) = ReadyLoop::start(&Config::new(2), storage.clone(), &logger()).unwrap();
    let refusals = [
        RawNode::new(&Config::new(2), storage.clone(), &logger()).err(),
        RawNode::new(&Config::new(2), SafeStorage::new(storage), &logger()).err(),
        RawNode::new(&Config::new(2), driven.store().clone(), &logger()).err(),
    ];
    for refusal in refusals {
        assert!(refusal.unwrap().to_string().contains("Run it under `ReadyLoop`"));
    }
}

#[test]
fn the_members_id_is_learned_from_a_ready() {
    let disk = SimDisk::new();
    let storage = new_group(&disk, SnapshotPolicy::Kept);
    let ready = vote(&mut RawNode::new(&Config::new(1), storage.clone(), &logger()).unwrap(), 1);
    commit(&storage, |batch| batch.ready(GROUP, &ready)).unwrap();

    let copy = after_power_failure(&disk);
    let other_node = StartProblem::OtherNode { configured: 2, owner: 1 };
    let ready = vote(&mut RawNode::new(&Config::new(2), copy.clone(), &logger()).unwrap(), 2);
    assert_eq!(problem_of(commit(&copy, |batch| batch.ready(GROUP, &ready))), other_node);
    assert_eq!(problem_of(start(&copy, 2)), other_node);

    // Repeating the stored vote changes no HardState.
    let mut other = RawNode::new(&Config::new(2), SafeStorage::new(copy), &logger()).unwrap();
    let ready = vote(&mut other, 1);
    assert_eq!(problem_of(SafeStorage::save_ready(&other, &ready)), other_node);
}

#[test]
fn a_bare_hard_state_is_stored_only_in_a_log_that_was_opened_with_a_node_id() {
    let disk = SimDisk::new();
    let store_vote = |storage: &GroupStorage| {
        let ready = vote(&mut RawNode::new(&Config::new(2), storage.clone(), &logger()).unwrap(), 1);
        commit(storage, |batch| batch.set_hard_state(GROUP, ready.hs().unwrap()))
    };
    let storage = new_group(&disk, SnapshotPolicy::Kept);
    assert_eq!(problem_of(store_vote(&storage)), StartProblem::UnknownMember);
    // Nor does a Ready show the id once its messages are taken.
    let mut ready = vote(&mut RawNode::new(&Config::new(2), storage.clone(), &logger()).unwrap(), 1);
    drop(ready.take_persisted_messages());
    assert_eq!(problem_of(commit(&storage, |it| it.ready(GROUP, &ready))), StartProblem::UnknownMember);
    drop(storage);
    let open_as = |id| options().node_id(id).open_on(Arc::new(disk.clone()));
    store_vote(&open_as(2).unwrap().group(GROUP).unwrap()).unwrap();
    open_as(3).unwrap_err();
}

#[test]
fn a_new_term_needs_no_members_id() {
    let storage = new_group(&SimDisk::new(), SnapshotPolicy::Kept);
    let mut raw = RawNode::new(&Config::new(2), storage.clone(), &logger()).unwrap();
    raw.step(Message { term: 3, reject: true, ..message(MessageType::MsgRequestVoteResponse, 1, 2) })
        .unwrap();
    let ready = raw.ready();
    assert!(ready.persisted_messages().is_empty());
    commit(&storage, |batch| batch.ready(GROUP, &ready)).unwrap();
    assert_eq!(storage.hard_state().term, 3);
}

#[test]
fn an_only_voter_shows_its_id_by_leading() {
    let disk = SimDisk::new();
    let log = options().first_start(true).open_on(Arc::new(disk.clone())).unwrap();
    let storage = log.create_group(GROUP, conf(&[1])).unwrap();
    let mut raw = RawNode::new(&Config::new(1), storage.clone(), &logger()).unwrap();
    raw.campaign().unwrap();
    let ready = raw.ready();
    commit(&storage, |batch| batch.ready(GROUP, &ready)).unwrap();

    let copy = after_power_failure(&disk);
    assert_eq!(problem_of(start(&copy, 2)), StartProblem::OtherNode { configured: 2, owner: 1 });
    let mut other = RawNode::new(&Config::new(2), copy.clone(), &logger()).unwrap();
    other
        .step(Message { term: 5, index: 9, log_term: 4, ..message(MessageType::MsgRequestVote, 3, 2) })
        .unwrap();
    let mut ready = other.ready();
    assert!(!ready.take_persisted_messages()[0].reject);
    assert_eq!(problem_of(commit(&copy, |batch| batch.ready(GROUP, &ready))), StartProblem::UnknownMember);
}

#[test]
fn a_member_that_rejoins_does_not_vote_twice_in_a_term() {
    let storage = new_group(&SimDisk::new(), SnapshotPolicy::Kept);
    let vote_in = |storage: &GroupStorage, term| {
        let ready = vote(&mut RawNode::new(&Config::new(2), storage.clone(), &logger()).unwrap(), term);
        commit(storage, |batch| batch.ready(GROUP, &ready))
    };
    vote_in(&storage, 5).unwrap();
    storage.log().remove_group(GROUP).unwrap();
    let joining = storage.log().create_group(GROUP, ConfState::default()).unwrap();
    assert_eq!(problem_of(vote_in(&joining, 5)), StartProblem::NeedsDriver);
    vote_in(&joining, 6).unwrap();
}

#[test]
fn a_member_that_rejoins_tells_a_leader_of_a_lower_term() {
    let storage = new_group(&SimDisk::new(), SnapshotPolicy::Kept);
    let mut earlier = start(&storage, 2).unwrap();
    let ready = vote(&mut earlier, 5);
    SafeStorage::save_ready(&earlier, &ready).unwrap();
    drop(earlier);
    storage.log().remove_group(GROUP).unwrap();
    let joining = storage.log().create_group(GROUP, ConfState::default()).unwrap();
    // The second start finds the term stored.
    for _ in 0..2 {
        let mut raw = start(&joining, 2).unwrap();
        raw.step(message(MessageType::MsgHeartbeat, 1, 2)).unwrap();
        let ready = raw.ready();
        SafeStorage::save_ready(&raw, &ready).unwrap();
        assert_eq!(Vec::from_iter(ready.persisted_messages().iter().map(|answer| answer.term)), [5]);
    }
}

#[test]
fn a_group_has_one_raw_node() {
    let storage = new_group(&SimDisk::new(), SnapshotPolicy::Kept);
    let first = start(&storage, 1).unwrap();
    assert_eq!(problem_of(start(&storage, 1)), StartProblem::AlreadyDriven);
    drop(first);
    let (driven, _ready_loop) = ReadyLoop::start(&Config::new(1), storage, &logger()).unwrap();
    assert_matches!(SafeStorage::save_commit(&driven), Err(Error::ReadyTakenElsewhere { .. }));
}

/// A follower with the entries 1 to 3, and the Ready that commits the first two.
fn follower_with_commit(storage: &GroupStorage, flush: Flush) -> Ready {
    let mut raw = RawNode::new(&Config::new(2), storage.clone(), &logger()).unwrap();
    let mut append = message(MessageType::MsgAppend, 1, 2);
    append.entries.extend((1..=3).map(|index| entry(index, 1)));
    raw.step(append).unwrap();
    let ready = raw.ready();
    let mut batch = storage.log().batch();
    batch.ready(GROUP, &ready).unwrap();
    let ticket = storage.log().submit_with(batch, flush).unwrap();
    if flush == Flush::ByCaller {
        ticket.wait().unwrap();
    }
    drop(raw.advance(ready));
    raw.step(Message { commit: 2, ..message(MessageType::MsgHeartbeat, 1, 2) }).unwrap();
    let ready = raw.ready();
    assert_eq!(ready.committed_entries().len(), 2);
    ready
}

type Report = fn(&GroupStorage, u64) -> Result<(), Error>;

/// The calls that report an entry as applied.
const REPORTS: [(SnapshotPolicy, Report); 4] = [
    (SnapshotPolicy::Kept, |storage, index| {
        commit(storage, |it| it.set_conf_state(GROUP, index, &conf(&[2])))
    }),
    (SnapshotPolicy::Kept, |storage, index| commit(storage, |it| it.set_applied(GROUP, index, 1))),
    (SnapshotPolicy::Kept, |storage, index| storage.checkpoint(index, &conf(&[1, 2]), b"state", 0)),
    (SnapshotPolicy::OnDemand, |storage, index| {
        commit(storage, |it| it.set_durably_applied(GROUP, index, 1))
    }),
];

#[test]
fn entries_may_be_applied_before_their_hard_state_is_stored() {
    for (policy, report) in REPORTS {
        let disk = SimDisk::new();
        let storage = new_group(&disk, policy);
        let ready = follower_with_commit(&storage, Flush::ByCaller);
        // Another leader may still replace entry 3.
        report(&storage, 3).unwrap_err();
        report(&storage, 1).unwrap();
        assert_eq!(after_power_failure(&disk).hard_state().commit, 1);
        commit(&storage, |batch| batch.ready(GROUP, &ready)).unwrap();
        assert_eq!(storage.hard_state().commit, 2);
    }
}

#[test]
fn the_commit_index_rises_only_to_a_durable_entry() {
    for (policy, report) in REPORTS {
        let storage = new_group(&SimDisk::new(), policy);
        drop(follower_with_commit(&storage, Flush::WithNext));
        report(&storage, 1).unwrap_err();
        storage.log().sync().unwrap();
        report(&storage, 1).unwrap();
    }
}

/// Stores and advances a Ready, and applies nothing.
fn store_ready(raw: &mut RawNode<SafeStorage>) -> Vec<Entry> {
    let mut ready = raw.ready();
    SafeStorage::save_ready(raw, &ready).unwrap();
    let mut committed = ready.take_committed_entries();
    committed.extend(raw.advance(ready).take_committed_entries());
    SafeStorage::save_commit(raw).unwrap();
    committed
}

/// A leader that has committed the addition of a learner, and that entry.
fn leader_with_change(disk: &SimDisk) -> (RawNode<SafeStorage>, Entry) {
    let mut raw = start(&new_group(disk, SnapshotPolicy::Kept), 1).unwrap();
    raw.campaign().unwrap();
    store_ready(&mut raw);
    raw.step(message(MessageType::MsgRequestVoteResponse, 2, 1)).unwrap();
    raw.propose_conf_change(Vec::new(), change(3, AddLearnerNode)).unwrap();
    store_ready(&mut raw);
    raw.step(Message { index: 2, ..message(MessageType::MsgAppendResponse, 2, 1) }).unwrap();
    let added = store_ready(&mut raw).remove(1);
    (raw, added)
}

/// The leader's messages leave before it applies the change.
#[test]
fn a_leader_syncs_the_commit_index_of_a_change() {
    let disk = SimDisk::new();
    let (_raw, added) = leader_with_change(&disk);
    assert_eq!(after_power_failure(&disk).hard_state().commit, added.index);
}

#[test]
fn a_change_takes_effect_once_wherever_the_state_machine_restarts() {
    let disk = SimDisk::new();
    let (mut raw, added) = leader_with_change(&disk);
    let learners = |storage: &GroupStorage| storage.conf_state().learners;
    // A database has the change, and the log does not have its members.
    let behind = after_power_failure(&disk);
    let position = SnapshotMetadata { index: added.index, term: added.term, ..Default::default() };
    let restarted = behind.start(&Config::new(1), &logger(), &position).unwrap();
    assert!(restarted.raft.prs().get(3).is_some());
    assert_eq!(learners(&behind), [3]);

    // The log has the members, and a state machine in memory replays the change.
    SafeStorage::apply_conf_change(&mut raw, &added).unwrap();
    let ahead = after_power_failure(&disk);
    assert_eq!(learners(&ahead), [3]);
    let replayed = SafeStorage::apply_conf_change(&mut start(&ahead, 1).unwrap(), &added).unwrap();
    assert_eq!(replayed, Some(ahead.conf_state()));
}

#[test]
fn a_member_that_joins_without_a_snapshot_does_not_become_the_only_voter() {
    let log = options().first_start(true).open_on(Arc::new(SimDisk::new())).unwrap();
    let storage = log.create_group(GROUP, ConfState::default()).unwrap();
    let mut raw = start(&storage, 2).unwrap();
    let mut added = entry(2, 1);
    added.set_entry_type(EntryType::EntryConfChangeV2);
    added.data = protobuf::Message::write_to_bytes(&change(2, AddNode)).unwrap().into();
    let mut append = Message { commit: 2, ..message(MessageType::MsgAppend, 1, 2) };
    append.entries.extend([entry(1, 1), added]);
    raw.step(append).unwrap();
    let committed = store_ready(&mut raw);
    let refused = SafeStorage::apply_conf_change(&mut raw, &committed[1]);
    assert_matches!(refused, Err(Error::UnusableConfState { index: 2, .. }));
    assert!(!raw.raft.promotable());
}

struct NoSnapshots;

impl SnapshotProvider for NoSnapshots {
    fn provide(&self, _: &SnapshotRequest) -> Provided {
        Provided::BeingMade
    }
}

fn streaming_database() -> GroupStorage {
    let storage = new_group(&SimDisk::new(), SnapshotPolicy::OnDemand);
    storage.set_snapshot_provider(Arc::new(NoSnapshots));
    storage.stream_snapshots();
    storage
}

fn streamed_at(index: u64) -> Message {
    Message { from: 1, to: 2, term: 1, ..streamed(&snapshot(index, 1, &[1, 2]), b"state".len()) }
}

fn receive(
    storage: &GroupStorage,
    index: u64,
    data: &[u8],
) -> Result<seawall::raft::ReceivedSnapshot, Error> {
    let mut receiver = storage.snapshot_receiver(&streamed_at(index))?;
    receiver.write_all(data).unwrap();
    receiver.finish()
}

fn data_to_install(storage: &GroupStorage) -> Option<(u64, ConfState, Vec<u8>)> {
    let snapshot = storage.snapshot_data().unwrap()?;
    let metadata = snapshot.get_metadata();
    Some((metadata.index, metadata.get_conf_state().clone(), snapshot.data.to_vec()))
}

#[test]
fn a_member_that_does_not_stream_installs_only_a_whole_snapshot() {
    let storage = new_group(&SimDisk::new(), SnapshotPolicy::Kept);
    let mut raw = start(&storage, 2).unwrap();
    receive(&storage, 5, b"sta").unwrap_err();
    raw.step(streamed_at(5)).unwrap();
    receive(&storage, 9, b"sta").unwrap_err();
    let ready = raw.ready();
    assert_matches!(SafeStorage::save_ready(&raw, &ready), Err(Error::SnapshotNotReceived { .. }));
    let _received = receive(&storage, 5, b"state").unwrap();
    SafeStorage::save_ready(&raw, &ready).unwrap();
    assert_eq!(data_to_install(&storage), Some((5, conf(&[1, 2]), b"state".to_vec())));
}

/// Raft installs a snapshot at the commit index if the member has requested it.
#[test]
fn a_later_transfer_does_not_hide_a_requested_snapshot() {
    let storage = new_group(&SimDisk::new(), SnapshotPolicy::Kept);
    let mut raw = start(&storage, 2).unwrap();
    let mut append = Message { commit: 5, ..message(MessageType::MsgAppend, 1, 2) };
    append.entries.extend((1..=5).map(|index| entry(index, 1)));
    raw.step(append).unwrap();
    store_ready(&mut raw);
    raw.request_snapshot().unwrap();
    store_ready(&mut raw);
    drop(receive(&storage, 5, b"state").unwrap());
    raw.step(streamed_at(5)).unwrap();
    receive(&storage, 9, b"sta").unwrap_err();
    let ready = raw.ready();
    assert_matches!(SafeStorage::save_ready(&raw, &ready), Err(Error::SnapshotNotReceived { .. }));
}

#[test]
fn a_database_installs_only_a_whole_snapshot() {
    let storage = streaming_database();
    let mut raw = start(&storage, 2).unwrap();
    assert_matches!(receive(&storage, 5, b"sta"), Err(Error::SnapshotLength { sent: 5, received: 3, .. }));
    raw.step(streamed_at(5)).unwrap();
    let ready = raw.ready();
    let announce =
        || commit(&storage, |batch| batch.announce_snapshot(GROUP, ready.snapshot().get_metadata()));
    assert_matches!(announce(), Err(Error::SnapshotNotReceived { .. }));

    let received = receive(&storage, 5, b"state").unwrap();
    announce().unwrap();
    assert_eq!(data_to_install(&storage), Some((5, conf(&[1, 2]), b"state".to_vec())));
    SafeStorage::save_ready(&raw, &ready).unwrap();
    drop(received);
    assert_eq!((storage.durably_applied(), data_to_install(&storage)), (Some((5, 1)), None));
}

#[test]
fn a_database_under_a_ready_loop_installs_only_a_whole_snapshot() {
    let storage = streaming_database();
    let (mut raw, mut ready_loop) =
        ReadyLoop::start_durable(&Config::new(2), storage.clone(), &logger(), &Default::default()).unwrap();
    assert_matches!(ready_loop.step(&mut raw, streamed_at(5)), Err(Refusal::SnapshotWithoutData { .. }));

    ready_loop.step_snapshot(&mut raw, streamed_at(5), receive(&storage, 5, b"state").unwrap()).unwrap();
    let mut installed = Vec::new();
    while let Some(work) = ready_loop.next(&mut raw).unwrap() {
        match work {
            Work::Restore(_) => {
                // A newer snapshot arrives before the database reads this one.
                if installed.is_empty() {
                    let newer = receive(&storage, 9, b"newer").unwrap();
                    ready_loop.step_snapshot(&mut raw, streamed_at(9), newer).unwrap();
                }
                installed.push(data_to_install(&storage).unwrap().2);
            }
            Work::Checkpoint(index) => ready_loop.checkpoint_durable(&raw, index, 0).unwrap(),
            _ => {}
        }
    }
    assert_eq!(installed, [b"state", b"newer"]);
    assert_eq!((storage.durably_applied(), data_to_install(&storage)), (Some((9, 1)), None));
}
