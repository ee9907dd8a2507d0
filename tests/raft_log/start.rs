//! Helpers for applications that drive `RawNode` directly: `start_from` gives raft valid start
//! values, and `light_ready` stores the commit index.
#![cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]

use std::assert_matches;

use protobuf::Message as _;
use raft::eraftpb::{ConfChange, ConfChangeType, ConfState, EntryType};
use raft::{Config, RawNode, Storage as _};
use seawall::raft::{Error, GroupStorage, Start};
use seawall_test_support::raft::*;
use slog::{Discard, Logger, o};

fn raw(storage: &GroupStorage, applied: u64) -> RawNode<GroupStorage> {
    let config = Config { id: 1, applied, max_inflight_msgs: 8, ..Config::default() };
    RawNode::new(&config, storage.clone(), &Logger::root(Discard, o!())).unwrap()
}

/// Entries 1 to 3 of term 1, HardState commit 1: the state machine may have applied all three.
fn behind() -> Node {
    let node = Node::new();
    node.create(7);
    node.commit(|batch| {
        batch.append(7, &[entry(1, 1), entry(2, 1), entry(3, 1)])?;
        batch.set_hard_state(7, &hard(1, 2, 1))
    });
    node
}

fn change(index: u64, learner: u64) -> raft::eraftpb::Entry {
    let mut change = ConfChange::default();
    change.set_change_type(ConfChangeType::AddLearnerNode);
    change.node_id = learner;
    let mut entry = entry(index, 1);
    entry.set_entry_type(EntryType::EntryConfChange);
    entry.data = change.write_to_bytes().unwrap().into();
    entry
}

fn start(storage: &GroupStorage, index: u64, term: u64) -> Start {
    storage.start_from(index, term).unwrap()
}

/// Applies the changes and returns the learners raft then has.
fn learners(storage: &GroupStorage, from: &Start) -> Vec<u64> {
    let mut raw = raw(storage, from.applied);
    for entry in &from.conf_changes {
        let mut change = ConfChange::default();
        change.merge_from_bytes(&entry.data).unwrap();
        raw.apply_conf_change(&change).unwrap();
    }
    raw.raft.prs().conf().to_conf_state().learners
}

/// The negative control: without `start_from` raft panics.
#[test]
#[should_panic(expected = "applied(3) is out of range")]
fn raft_panics_if_applied_exceeds_commit() {
    let node = behind();
    raw(&node.group(7), 3);
}

#[test]
fn state_machine_ahead_of_commit() {
    let mut node = behind();
    let from = start(&node.group(7), 3, 1);
    assert_eq!((from.applied, from.replayed), (3, 4..4));
    node.before_and_after_reopen(|node| {
        let group = node.group(7);
        assert_eq!(group.hard_state(), hard(1, 2, 3));
        let raw = raw(&group, 3);
        assert_eq!((raw.raft.raft_log.applied, raw.raft.raft_log.committed), (3, 3));
    });
}

#[test]
fn state_machine_behind_commit() {
    let node = seasoned();
    let from = start(&node.group(7), 15, 2);
    assert_eq!((from.applied, from.replayed.clone()), (15, 16..26));
    let mut raw = raw(&node.group(7), from.applied);
    assert!(raw.has_ready());
    let handed: Vec<u64> = raw.ready().take_committed_entries().iter().map(|e| e.index).collect();
    assert_eq!(handed, from.replayed.collect::<Vec<_>>());
    // Nothing had to be stored.
    assert_eq!(node.group(7).hard_state().commit, 25);
}

#[test]
fn invalid_applied_position_is_refused() {
    let node = seasoned();
    let group = node.group(7);
    let before = group.recovered();
    for index in [0, 9, 41, u64::MAX] {
        let e = group.start_from(index, 3).unwrap_err();
        assert_matches!(e, Error::AppliedOutOfRange { group: 7, lowest: 10, highest: 40, index: at } if at == index);
    }
    let e = group.start_from(30, 2).unwrap_err();
    assert_matches!(e, Error::AppliedTermMismatch { group: 7, index: 30, given: 2, found: 3 });
    assert_eq!(group.recovered(), before);
    // Each end of the range is accepted.
    start(&group, 10, group.term(10).unwrap());
    start(&group, 40, 3);
}

#[test]
fn empty_group() {
    let node = Node::new();
    node.create(7);
    let from = start(&node.group(7), 0, 0);
    assert_eq!((from.applied, from.replayed.clone(), from.conf_changes.len()), (0, 1..1, 0));
    assert_eq!(from.conf_state_index, 0);
}

#[test]
fn removed_group_is_refused() {
    let node = behind();
    let group = node.group(7);
    node.log().remove_group(7).unwrap();
    assert_matches!(group.start_from(0, 0).unwrap_err(), Error::NoSuchGroup { group: 7 });
}

#[test]
fn returns_conf_changes_not_yet_stored() {
    let node = Node::new();
    node.create(7);
    node.commit(|batch| {
        batch.append(7, &[entry(1, 1), change(2, 8), entry(3, 1), change(4, 9), change(5, 10)])?;
        batch.set_hard_state(7, &hard(1, 0, 4))
    });
    let group = node.group(7);
    let indexes = |from: &Start| from.conf_changes.iter().map(|e| e.index).collect::<Vec<_>>();
    // No ConfState is stored, so all changes up to the applied index are returned.
    let from = start(&group, 4, 1);
    assert_eq!(indexes(&from), [2, 4]);
    assert_eq!(learners(&group, &from), [8, 9]);
    assert_eq!(indexes(&start(&group, 3, 1)), [2]);
    // The stored ConfState at index 2 includes the change at 2, even for a state machine that
    // starts from scratch.
    let with_8 = ConfState::from((vec![1, 2, 3], vec![8]));
    node.commit(|batch| batch.set_conf_state(7, 2, &with_8));
    let from = start(&group, 4, 1);
    assert_eq!((indexes(&from), from.conf_state_index), (vec![4], 2));
    assert_eq!(learners(&group, &from), [8, 9]);
    let from = start(&group, 0, 0);
    assert_eq!(indexes(&from), []);
    assert!((2..4).contains(&from.conf_state_index));
}

#[test]
fn unusable_conf_state_is_refused() {
    let node = behind();
    let group = node.group(7);
    let twice = ConfState::from((vec![1, 1], vec![]));
    node.commit(|batch| batch.set_conf_state(7, 1, &twice));
    let e = group.start_from(1, 1).unwrap_err();
    assert_matches!(e, Error::UnusableConfState { group: 7, index: 1, .. });
    // Follow the advice in the error message.
    node.commit(|batch| batch.set_conf_state(7, 1, &conf(&[1])));
    start(&group, 1, 1);
}

#[test]
fn set_commit_keeps_term_and_vote() {
    let mut node = behind();
    node.commit(|batch| {
        batch.set_commit(7, 2)?;
        batch.set_applied(7, 2, 1)
    });
    node.before_and_after_reopen(|node| assert_eq!(node.group(7).hard_state(), hard(1, 2, 2)));
    let refuse = |index| node.log().batch().set_commit(7, index).unwrap_err();
    assert_matches!(refuse(1), Error::CommitFalls { group: 7, index: 1, current: 2 });
    assert_matches!(refuse(4), Error::CommitBeyondLast { group: 7, index: 4, last: 3 });
}

#[test]
fn light_ready_stores_commit() {
    let node = Node::new();
    node.log().create_group(7, conf(&[1])).unwrap();
    let group = node.group(7);
    let mut raw = raw(&group, 0);
    raw.campaign().unwrap();
    let mut light_commits = Vec::new();
    while raw.has_ready() {
        let ready = raw.ready();
        node.commit(|batch| batch.ready(7, &ready));
        let light = raw.advance(ready);
        node.commit(|batch| batch.light_ready(7, &light));
        light_commits.extend(light.commit_index());
        assert_eq!(group.hard_state().commit, raw.raft.raft_log.committed);
        raw.advance_apply();
    }
    assert_eq!(light_commits, [1]);
}

/// raft hands out such a snapshot after `request_snapshot`, when no entry follows it.
#[test]
fn snapshot_at_commit_index_is_installed_unless_entries_follow() {
    let mut node = seasoned();
    let refused = node.log().batch().install_snapshot(7, &snapshot(25, 3, &[1, 2]));
    assert_matches!(refused, Err(Error::SnapshotOutOfDate { index: 25, commit: 25, .. }));
    node.commit(|batch| batch.set_commit(7, 40));
    node.commit(|batch| batch.install_snapshot(7, &snapshot(40, 3, &[1, 2])));
    node.before_and_after_reopen(|node| {
        let recovered = node.group(7).recovered();
        assert_eq!((recovered.first_index, recovered.last_index, recovered.commit), (41, 40, 40));
        assert_eq!(recovered.snapshot, Some((40, 3)));
    });
}

/// Entries 2 and 3 may yet be replaced by another leader's.
#[test]
fn no_call_takes_an_entry_beyond_the_stored_commit_index_for_applied() {
    let node = behind();
    let storage = node.group(7);
    let before = storage.recovered();
    let members = storage.conf_state();
    let refused = storage.checkpoint(3, &members, b"state", 0).unwrap_err();
    assert_matches!(refused, Error::AppliedBeyondCommit { group: 7, index: 3, commit: 1 });
    storage.save_snapshot(3, members.clone(), b"state").unwrap_err();
    storage.snapshot_sink(3, &members).unwrap_err();
    node.log().batch().set_applied(7, 3, 1).unwrap_err();
    node.log().batch().set_conf_state(7, 3, &members).unwrap_err();
    assert_eq!(storage.recovered(), before);

    // What the error advises a loop that has left a `LightReady`'s commit index unstored.
    node.commit(|batch| batch.set_commit(7, 3));
    storage.checkpoint(3, &members, b"state", 0).unwrap();
    assert_eq!(storage.recovered().snapshot, Some((3, 1)));
}
