//! Recovery from a permanently lost quorum. The survivors keep every acknowledged entry that any of
//! them has. An unsafe recovery is refused and changes nothing.

use std::assert_matches;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use protobuf::Message as _;
use raft::Storage as _;
use raft::eraftpb::{ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState};
use raft::eraftpb::{Entry, EntryType, HardState};
use seawall::error::{Error as LogError, RepairProblem};
use seawall::io::{Disk, RealDisk};
use seawall::raft::lost_quorum::{NewMembers, RecoverError, Survey};
use seawall::raft::{Error, Proposal, RaftLog, RaftOptions};
use seawall::repair::undo;
use seawall_test_support::errors::{check, met};
use seawall_test_support::node::{GROUP, Group, SOON, change};
use seawall_test_support::search::{seeds, sized};
use tempfile::TempDir;

fn disk(dir: &Path) -> Arc<dyn Disk> {
    Arc::new(RealDisk::open(dir).unwrap())
}

fn survey(dir: &Path) -> Survey {
    Survey::of(&disk(dir), &RaftOptions::new()).unwrap()
}

/// Recovers the group with these voters in this directory.
fn recover(dir: &Path, voters: &[u64]) {
    let survey = survey(dir);
    let recovery = survey.replica(GROUP).unwrap().recovery(&NewMembers::voters(voters.to_vec())).unwrap();
    survey.apply(&[recovery], None).unwrap();
}

/// The commands that were acknowledged to clients.
fn acknowledged(open: &BTreeMap<u8, Proposal>) -> Vec<u8> {
    open.iter().filter(|(_, p)| matches!(p.outcome(), Some(Ok(_)))).map(|(n, _)| *n).collect()
}

/// Destroys the `lost` members and stops the others.
fn destroy(group: &mut Group, lost: &[u64]) {
    for id in lost {
        drop(group.members.remove(id));
    }
    for member in group.members.values_mut() {
        member.stop();
    }
}

fn restart(group: &mut Group) {
    for member in group.members.values_mut() {
        member.restart();
    }
    group.settle();
}

/// Waits until these members have applied everything. The leader reads old entries in the
/// background.
fn caught_up(group: &mut Group, ids: &[u64]) {
    let begun = Instant::now();
    while begun.elapsed() < Duration::from_mins(1) {
        let commit = ids.iter().map(|id| group.node(*id).status().commit).max();
        if ids.iter().all(|id| Some(group.node(*id).status().applied) == commit) {
            return;
        }
        std::thread::sleep(Duration::from_millis(1));
        group.tick();
    }
    panic!("{}", group.node(ids[0]).status());
}

fn voters(group: &mut Group, id: u64) -> Vec<u64> {
    let mut voters = group.node(id).conf_state().get_voters().to_vec();
    voters.sort_unstable();
    voters
}

fn most_advanced(group: &Group) -> u64 {
    let progress = |id: &u64| survey(group.members[id].dir()).replica(GROUP).unwrap().progress();
    *group.members.keys().max_by_key(|id| progress(id)).unwrap()
}

/// Five members under load, of which two survive at different points of the log.
fn five_under_load() -> (Group, Vec<u8>) {
    let mut group = Group::new(&[1, 2, 3, 4, 5]);
    group.elect(2);
    let mut open = BTreeMap::new();
    for n in 0..40_u8 {
        // Node 1 is behind from the middle on, and 3 has everything.
        group.cut = if n >= 20 { [1].into() } else { [].into() };
        open.insert(n, group.propose(2, &[n]));
        group.settle();
    }
    // These entries reach node 3, but not a majority.
    group.cut = [1, 4, 5].into();
    for n in 40..45_u8 {
        open.insert(n, group.propose(2, &[n]));
        group.settle();
    }
    let acknowledged = acknowledged(&open);
    assert_eq!(acknowledged, (0..40).collect::<Vec<_>>());
    group.cut.clear();
    (group, acknowledged)
}

#[test]
fn two_of_five_keep_acknowledged_entries() {
    let (mut group, acknowledged) = five_under_load();
    destroy(&mut group, &[2, 4, 5]);
    assert_eq!(most_advanced(&group), 3);
    recover(group.members[&3].dir(), &[1, 3]);
    restart(&mut group);
    group.elect(3);
    caught_up(&mut group, &[1, 3]);
    for n in 100..110_u8 {
        let open = group.propose(3, &[n]);
        group.settle();
        assert!(matches!(open.outcome(), Some(Ok(_))), "{n}");
    }
    for id in [1, 3] {
        let commands = group.commands(id);
        assert!(acknowledged.iter().all(|n| commands.contains(&vec![*n])), "{id}: {commands:?}");
        // Entries that might have been acknowledged are kept too.
        assert!((40..45).all(|n| commands.contains(&vec![n])));
        assert_eq!(voters(&mut group, id), [1, 3]);
        let stored = group.member(id).log().group(GROUP).unwrap().conf_state();
        assert_eq!(stored.get_voters(), [1, 3]);
    }
    assert_eq!(group.commands(1), group.commands(3));
    // After another restart, the group accepts membership changes.
    for member in group.members.values_mut() {
        member.stop();
    }
    restart(&mut group);
    group.elect(1);
    let added = group.node(1).propose_conf_change(change(7, ConfChangeType::AddLearnerNode), SOON).unwrap();
    group.settle();
    assert_matches!(added.outcome(), Some(Ok(_)));
    let trace = group.member(3).log().group(GROUP).unwrap().recovered().forced_conf.unwrap();
    assert_eq!((trace.before.voters.len(), trace.after.voters.clone()), (5, vec![1, 3]));
    assert!(trace.unix_time > 1_600_000_000);
}

/// The negative control: without the recovery the two stay without a leader.
#[test]
fn two_of_five_elect_no_leader_without_recovery() {
    let (mut group, _) = five_under_load();
    destroy(&mut group, &[2, 4, 5]);
    restart(&mut group);
    for _ in 0..200 {
        group.tick();
    }
    assert_eq!(group.leader(), None);
}

#[test]
fn single_survivor_of_three() {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(1);
    let open: BTreeMap<u8, Proposal> = (0..10_u8).map(|n| (n, group.propose(1, &[n]))).collect();
    group.settle();
    let acknowledged = acknowledged(&open);
    assert_eq!(acknowledged.len(), 10);
    destroy(&mut group, &[1, 3]);
    recover(group.members[&2].dir(), &[2]);
    restart(&mut group);
    group.elect(2);
    group.settle();
    assert_eq!(voters(&mut group, 2), [2]);
    assert_eq!(group.commands(2), acknowledged.iter().map(|n| vec![*n]).collect::<Vec<_>>());
}

/// The guide's way out for a group whose voters have all been marked as having lost data.
#[test]
fn recovery_ends_the_mark_of_lost_data() {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(1);
    let open: BTreeMap<u8, Proposal> = (0..10_u8).map(|n| (n, group.propose(1, &[n]))).collect();
    group.settle();
    assert_eq!(acknowledged(&open).len(), 10);
    for member in group.members.values_mut() {
        member.drop_node();
        assert_eq!(member.log().declare_restored().unwrap(), [GROUP]);
    }
    restart(&mut group);
    for _ in 0..200 {
        group.tick();
    }
    assert_eq!(group.leader(), None);

    destroy(&mut group, &[1, 3]);
    recover(group.members[&2].dir(), &[2]);
    restart(&mut group);
    assert_eq!(group.node(2).status().forgotten, None);
    group.elect(2);
    assert_eq!(group.commands(2), (0..10).map(|n| vec![n]).collect::<Vec<_>>());
}

/// Until the removal of node 2 is committed, raft needs its vote.
#[test]
fn quorum_lost_during_member_removal() {
    let mut group = Group::new(&[1, 2]);
    group.elect(1);
    let _acknowledged = group.propose(1, b"a");
    group.settle();
    group.cut = [2].into();
    let removal = change(2, ConfChangeType::RemoveNode);
    let _unknown = group.node(1).propose_conf_change(removal, SOON).unwrap();
    group.settle();
    destroy(&mut group, &[2]);
    restart(&mut group);
    (0..200).for_each(|_| group.tick());
    assert_eq!(group.leader(), None);
    group.member(1).stop();
    let before = survey(group.members[&1].dir()).replica(GROUP).unwrap().progress();
    recover(group.members[&1].dir(), &[1]);
    // The recovery raises the term, so the recovered node never votes for an unrecovered survivor.
    assert!(survey(group.members[&1].dir()).replica(GROUP).unwrap().progress().0 > before.0);
    restart(&mut group);
    group.elect(1);
    group.settle();
    assert_eq!((voters(&mut group, 1), group.commands(1)), (vec![1], vec![b"a".to_vec()]));
}

#[test]
fn survivor_that_was_being_removed() {
    let mut group = Group::new(&[1, 2, 3]);
    group.elect(2);
    let _acknowledged = group.propose(2, b"a");
    group.settle();
    let removal = change(1, ConfChangeType::RemoveNode);
    let _unknown = group.node(2).propose_conf_change(removal, SOON).unwrap();
    // Node 1 receives the removal, but its response is lost.
    let sent = group.member(2).settle();
    group.deliver(sent);
    group.member(1).settle();
    destroy(&mut group, &[2, 3]);
    let members = survey(group.members[&1].dir()).replica(GROUP).unwrap().members.clone();
    assert!(!members.voters.contains(&1), "{members:?}");
    recover(group.members[&1].dir(), &[1]);
    restart(&mut group);
    group.elect(1);
    group.settle();
    assert_eq!((voters(&mut group, 1), group.commands(1)), (vec![1], vec![b"a".to_vec()]));
    assert!(!group.member(1).removed);
}

/// If both survivors are recovered by mistake, their terms differ, so their logs cannot be
/// confused.
#[test]
fn recoveries_of_two_survivors_differ_in_term() {
    let (mut group, _) = five_under_load();
    destroy(&mut group, &[2, 4, 5]);
    let term = |id: u64| {
        let survey = survey(group.members[&id].dir());
        survey.replica(GROUP).unwrap().recovery(&NewMembers::voters([1, 3])).unwrap().term()
    };
    let before = survey(group.members[&3].dir()).replica(GROUP).unwrap().state.term;
    assert_ne!(term(1), term(3));
    assert!(term(1) >> 32 == (before >> 32) + 1 && term(3) > before);
}

/// As after `seawall restore`: all nodes have the same log.
#[test]
fn recoveries_of_identical_logs_differ_in_term() {
    let dir = TempDir::new().unwrap();
    let log = RaftOptions::new().create_by_default().open(dir.path()).unwrap();
    log.create_group(GROUP, conf(&[1, 2, 3, 4, 5], &[6])).unwrap();
    log.close().unwrap();
    let term = |node: u64, members: NewMembers| {
        let survey = Survey::of(&disk(dir.path()), &RaftOptions::new().node_id(node)).unwrap();
        survey.replica(GROUP).unwrap().recovery(&members).unwrap().term()
    };
    let alone = |node: u64| NewMembers::voters([node]);
    let both = || NewMembers::voters([1, 2]);
    let terms = [
        term(1, alone(1)),
        term(2, alone(2)),
        term(1, both()),
        term(2, both()),
        term(1, alone(1).drop_learners([6])),
    ];
    let different: std::collections::BTreeSet<u64> = terms.into_iter().collect();
    assert_eq!(different.len(), terms.len(), "{terms:?}");
    assert_eq!(term(1, alone(1)), terms[0]);
}

#[test]
fn recoveries_of_two_restores_of_one_backup_differ_in_term() {
    let dir = TempDir::new().unwrap();
    let log = RaftOptions::new().create_by_default().open(dir.path().join("original")).unwrap();
    log.create_group(GROUP, conf(&[1, 2, 3], &[])).unwrap();
    log.backup(dir.path().join("first")).unwrap();
    log.backup(dir.path().join("second")).unwrap();
    let [first, second] = ["first", "second"].map(|name| {
        let survey = Survey::of(&disk(&dir.path().join(name)), &RaftOptions::new().node_id(1)).unwrap();
        survey.replica(GROUP).unwrap().clone()
    });
    assert_eq!(first, second);
    let alone = NewMembers::voters([1]);
    assert_ne!(first.recovery(&alone).unwrap().term(), second.recovery(&alone).unwrap().term());
}

fn entry(index: u64, term: u64, change: Option<ConfChangeV2>) -> Entry {
    let mut entry = Entry::default();
    entry.index = index;
    entry.term = term;
    if let Some(change) = change {
        entry.set_entry_type(EntryType::EntryConfChangeV2);
        entry.data = change.write_to_bytes().unwrap().into();
    }
    entry
}

/// A replica of node 1 with these entries, the first of them committed.
fn replica(conf: ConfState, entries: &[Entry]) -> TempDir {
    let dir = TempDir::new().unwrap();
    let log = RaftOptions::new().create_by_default().node_id(1).open(dir.path()).unwrap();
    log.create_group(GROUP, conf).unwrap();
    let mut hard = HardState::default();
    hard.term = 3;
    hard.vote = 2;
    hard.commit = 1;
    let mut batch = log.batch();
    batch.append(GROUP, entries).unwrap();
    batch.set_hard_state(GROUP, &hard).unwrap();
    log.commit(batch).unwrap();
    log.close().unwrap();
    dir
}

fn conf(voters: &[u64], learners: &[u64]) -> ConfState {
    ConfState::from((voters.to_vec(), learners.to_vec()))
}

/// Returns the configuration that a member gets by applying the whole log.
fn replayed(log: &RaftLog, from: ConfState) -> ConfState {
    let storage = log.group(GROUP).unwrap();
    let end = storage.last_index().unwrap() + 1;
    let entries = storage.entries(1, end, None, raft::GetEntriesContext::empty(false)).unwrap();
    let other = raft::storage::MemStorage::new_with_conf_state(from);
    let config = raft::Config { id: 1, ..raft::Config::default() };
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    let mut raw = raft::RawNode::new(&config, other, &logger).unwrap();
    for entry in entries.iter().filter(|e| e.get_entry_type() == EntryType::EntryConfChangeV2) {
        let mut change = ConfChangeV2::default();
        change.merge_from_bytes(&entry.data).unwrap();
        raw.apply_conf_change(&change).unwrap();
    }
    raw.raft.prs().conf().to_conf_state()
}

#[test]
fn uncommitted_conf_changes_precede_recovery() {
    let start = conf(&[1, 2, 3], &[]);
    let add = change(9, ConfChangeType::AddNode);
    let dir = replica(start.clone(), &[entry(1, 1, None), entry(2, 3, Some(add)), entry(3, 3, None)]);
    let survey = survey(dir.path());
    let replica = survey.replica(GROUP).unwrap();
    assert_eq!((replica.members.voters.len(), replica.changes.clone()), (4, vec![2]));
    let recovery = replica.recovery(&NewMembers::voters([1])).unwrap();
    assert_eq!(recovery.uncertain(), 2..=3);
    assert_eq!(recovery.after().voters, [1]);
    survey.apply(&[recovery], None).unwrap();
    let log = RaftLog::open(dir.path()).unwrap();
    let recovered = log.group(GROUP).unwrap().recovered();
    assert_eq!((recovered.last_index, recovered.commit, recovered.conf_state_index), (6, 6, 6));
    assert_eq!((recovered.vote, recovered.term), (1, recovered.last_term));
    assert_eq!(recovered.conf_state, conf(&[1], &[]));
    assert_eq!(replayed(&log, start), conf(&[1], &[]));
}

/// A remaining quorum needs a majority both at the commit index, to elect a leader, and at the end
/// of the log, to make progress.
#[test]
fn quorum_check_covers_uncommitted_changes() {
    let start = conf(&[1, 2, 3, 4], &[]);
    let remove = change(3, ConfChangeType::RemoveNode);
    let dir = replica(start.clone(), &[entry(1, 1, None), entry(2, 3, Some(remove))]);
    let survey = survey(dir.path());
    let replica = survey.replica(GROUP).unwrap();
    let refused = |voters: &[u64]| replica.recovery(&NewMembers::voters(voters.to_vec())).unwrap_err();
    assert_matches!(refused(&[1, 2, 4]), RecoverError::QuorumRemains { .. });
    // Node 3 votes until its removal is committed.
    assert_matches!(refused(&[1, 2, 3]), RecoverError::QuorumRemains { .. });
    // Node 3 cannot be a new voter, because it would stop on applying its own removal.
    assert_matches!(refused(&[1, 3]), RecoverError::NotMembers { ids, .. } if ids == [3]);
    // Two are a majority of three, and not of four.
    let recovery = replica.recovery(&NewMembers::voters([1, 2])).unwrap();
    survey.apply(&[recovery], None).unwrap();
    let log = RaftLog::open(dir.path()).unwrap();
    for mut after in [log.group(GROUP).unwrap().conf_state(), replayed(&log, start)] {
        after.voters.sort_unstable();
        assert_eq!(after, conf(&[1, 2], &[]));
    }
}

#[test]
fn joint_configuration_is_left_first() {
    let start = conf(&[1, 2, 3], &[6]);
    let mut joint = ConfChangeV2::default();
    let single = |id, kind| {
        let mut single = ConfChangeSingle::default();
        single.node_id = id;
        single.set_change_type(kind);
        single
    };
    joint.set_changes(
        vec![
            single(4, ConfChangeType::AddNode),
            single(5, ConfChangeType::AddNode),
            single(1, ConfChangeType::AddLearnerNode),
        ]
        .into(),
    );
    joint.set_transition(ConfChangeTransition::Explicit);
    let dir = replica(start.clone(), &[entry(1, 1, None), entry(2, 3, Some(joint))]);
    let survey = survey(dir.path());
    let replica = survey.replica(GROUP).unwrap();
    assert!(!replica.members.voters_outgoing.is_empty());
    let recovery = replica.recovery(&NewMembers::voters([1]).drop_learners([6])).unwrap();
    survey.apply(&[recovery], None).unwrap();
    let log = RaftLog::open(dir.path()).unwrap();
    let after = log.group(GROUP).unwrap().conf_state();
    assert_eq!(after, conf(&[1], &[]));
    assert_eq!(replayed(&log, start), after);
}

#[test]
fn learners_stay_unless_dropped() {
    let dir = replica(conf(&[1, 2, 3], &[6, 7]), &[entry(1, 1, None)]);
    let survey = survey(dir.path());
    let replica = survey.replica(GROUP).unwrap();
    let after = |members: NewMembers| replica.recovery(&members).unwrap().after().clone();
    assert_eq!(after(NewMembers::voters([1])).learners.len(), 2);
    assert_eq!(after(NewMembers::voters([1]).drop_learners([6])), conf(&[1], &[7]));
    // A learner has the data, so it may vote.
    let promoted = after(NewMembers::voters([1, 7]).drop_learners([6]));
    assert_eq!((promoted.voters.len(), promoted.learners.len()), (2, 0));
}

#[test]
fn unsafe_recovery_is_refused() {
    let dir = replica(conf(&[1, 2, 3], &[6]), &[entry(1, 1, None)]);
    let survey = survey(dir.path());
    let replica = survey.replica(GROUP).unwrap();
    let refused = |members: NewMembers| replica.recovery(&members).unwrap_err();
    let e = refused(NewMembers::voters([]));
    assert_matches!(e, RecoverError::NoVoters { group: GROUP });
    let e = refused(NewMembers::voters([1, 8]));
    assert_matches!(&e, RecoverError::NotMembers { ids, .. } if *ids == [8]);
    let e = refused(NewMembers::voters([2]));
    assert_matches!(&e, RecoverError::NodeIsNoVoter { node: 1, .. });
    let e = refused(NewMembers::voters([1, 3]));
    assert_matches!(&e, RecoverError::QuorumRemains { .. });
    for learners in [[2], [8]] {
        let e = refused(NewMembers::voters([1]).drop_learners(learners));
        assert_matches!(&e, RecoverError::NotLearners { ids, .. } if *ids == learners);
    }
    let e = refused(NewMembers::voters([1, 6]).drop_learners([6]));
    assert_matches!(&e, RecoverError::NotLearners { .. });
    assert!(survey.replica(GROUP + 1).is_none());
    // A member that never got its first snapshot.
    let empty = TempDir::new().unwrap();
    let log = RaftOptions::new().create_by_default().node_id(1).open(empty.path()).unwrap();
    log.create_group(GROUP, ConfState::default()).unwrap();
    log.close().unwrap();
    let e =
        self::survey(empty.path()).replica(GROUP).unwrap().recovery(&NewMembers::voters([1])).unwrap_err();
    assert_matches!(&e, RecoverError::NotMembers { ids, .. } if *ids == [1]);
    // The log is open in a running node.
    let recovery = replica.recovery(&NewMembers::voters([1])).unwrap();
    let log = RaftLog::open(dir.path()).unwrap();
    let e = survey.apply(std::slice::from_ref(&recovery), None).unwrap_err();
    assert_matches!(e, RecoverError::Storage(Error::Log(LogError::Locked { .. })));
    // The group changed after the survey.
    let mut batch = log.batch();
    batch.append(GROUP, &[entry(2, 3, None)]).unwrap();
    log.commit(batch).unwrap();
    let before = log.group(GROUP).unwrap().recovered();
    log.close().unwrap();
    let e = survey.apply(&[recovery], None).unwrap_err();
    assert!(
        matches!(
            e,
            RecoverError::Storage(Error::Log(LogError::Repair { problem: RepairProblem::Changed, .. }))
        ),
        "{e:?}"
    );
    assert_eq!(RaftLog::open(dir.path()).unwrap().group(GROUP).unwrap().recovered(), before);
}

#[test]
fn unpinned_directory_needs_node_id() {
    let dir = TempDir::new().unwrap();
    let log = RaftOptions::new().create_by_default().open(dir.path()).unwrap();
    log.create_group(GROUP, conf(&[1, 2, 3], &[])).unwrap();
    log.close().unwrap();
    let e = survey(dir.path()).replica(GROUP).unwrap().recovery(&NewMembers::voters([1])).unwrap_err();
    assert_matches!(e, RecoverError::NodeUnknown { group: GROUP });
    let named = Survey::of(&disk(dir.path()), &RaftOptions::new().node_id(1)).unwrap();
    assert_eq!(named.node(), Some(1));
    let recovery = named.replica(GROUP).unwrap().recovery(&NewMembers::voters([1])).unwrap();
    named.apply(&[recovery], None).unwrap();
    assert_eq!(survey(dir.path()).node(), Some(1));
    assert_eq!(survey(dir.path()).replica(GROUP).unwrap().members.voters, [1]);
}

#[test]
fn every_refusal_is_actionable() {
    let dir = replica(conf(&[1, 2, 3], &[6]), &[entry(1, 1, None)]);
    let of_dir = survey(dir.path());
    let refused = |members: NewMembers| of_dir.replica(GROUP).unwrap().recovery(&members).unwrap_err();
    let nobody = TempDir::new().unwrap();
    let log = RaftOptions::new().create_by_default().open(nobody.path()).unwrap();
    log.create_group(GROUP, conf(&[1, 2, 3], &[])).unwrap();
    log.close().unwrap();
    let of_nobody = survey(nobody.path());
    let late = replica(conf(&[1, 2, 3], &[]), &[entry(1, 1, None)]);
    let log = RaftLog::open(late.path()).unwrap();
    let mut hard = HardState::default();
    hard.term = u64::MAX - 5;
    hard.commit = 1;
    let mut batch = log.batch();
    batch.set_hard_state(GROUP, &hard).unwrap();
    log.commit(batch).unwrap();
    log.close().unwrap();
    let twice = replica(conf(&[1, 1], &[]), &[entry(1, 1, None)]);
    let all = [
        met(
            refused(NewMembers::voters([])),
            "group 7: a group without voters cannot elect a leader: name the survivors that are to vote",
        ),
        met(
            of_nobody.replica(GROUP).unwrap().recovery(&NewMembers::voters([1])).unwrap_err(),
            "group 7: the directory belongs to no node, so it is unknown which member this replica is: give its node id \
             (`RaftOptions::node_id`)",
        ),
        met(
            refused(NewMembers::voters([2])),
            "group 7: the directory belongs to node 1, which is not among the new voters [2]. Recover the replica of one of them, or \
             name node 1 as well",
        ),
        met(
            refused(NewMembers::voters([1, 8])),
            "group 7: [8] are not among its members [1, 2, 3, 6] at the end of this log. Name survivors that are; others are added \
             afterwards with a configuration change",
        ),
        met(
            refused(NewMembers::voters([1]).drop_learners([2])),
            "group 7: [2] cannot be dropped: only learners that are not to vote can; they are [6]",
        ),
        met(
            refused(NewMembers::voters([1, 3])),
            "group 7: the new voters are a majority of its voters [1, 2, 3] and can elect a leader as they are: start them, and \
             remove the others with a configuration change. Only if their status asks for it, add `--restored`",
        ),
        met(
            survey(late.path()).replica(GROUP).unwrap().recovery(&NewMembers::voters([1])).unwrap_err(),
            "group 7: its term 18446744073709551610 is too high for another recovery: restore it from a backup",
        ),
        met(
            Survey::of(&disk(twice.path()), &RaftOptions::new()).unwrap_err(),
            "group 7 cannot be started: its configuration lists a node twice. Store its members as of index 0 with \
             `WriteBatch::set_conf_state`",
        ),
    ];
    let unreached = [("CatchingUp", "needs a replicated stream: `seawall-replica` tests it in `streams.rs`")];
    check(include_str!("../../src/raft/offline/lost_quorum/error.rs"), "RecoverError", &all, &unreached);
}

#[test]
fn recovery_can_be_undone() {
    let dir = replica(conf(&[1, 2, 3], &[]), &[entry(1, 1, None), entry(2, 3, None)]);
    let state = || RaftLog::open(dir.path()).unwrap().group(GROUP).unwrap().recovered();
    let before = state();
    let copies = TempDir::new().unwrap();
    let survey = survey(dir.path());
    let recovery = survey.replica(GROUP).unwrap().recovery(&NewMembers::voters([1])).unwrap();
    let done = survey.apply(&[recovery], Some(&disk(copies.path()))).unwrap();
    assert!(done.undo_dir.is_some());
    assert_ne!(state(), before);
    // The survey holds log files open, and Wine cannot replace an open file.
    drop(survey);
    undo(&disk(dir.path()), &disk(copies.path())).unwrap();
    assert_eq!(state(), before);
}

/// The record of a forced recovery survives a later snapshot and a restart.
#[test]
fn forced_conf_survives_snapshot() {
    let dir = replica(conf(&[1, 2, 3], &[]), &[entry(1, 1, None)]);
    recover(dir.path(), &[1]);
    let log = RaftLog::open(dir.path()).unwrap();
    let trace = log.group(GROUP).unwrap().recovered().forced_conf;
    assert!(trace.is_some());
    let mut snapshot = raft::eraftpb::Snapshot::default();
    snapshot.mut_metadata().index = 50;
    snapshot.mut_metadata().term = trace.as_ref().unwrap().term + 1;
    snapshot.mut_metadata().set_conf_state(conf(&[1, 4], &[]));
    let mut batch = log.batch();
    batch.install_snapshot(GROUP, &snapshot).unwrap();
    log.commit(batch).unwrap();
    log.close().unwrap();
    let log = RaftLog::open(dir.path()).unwrap();
    assert_eq!(log.group(GROUP).unwrap().recovered().forced_conf, trace);
}

/// A deterministic pseudo-random generator.
struct Lcg(u64);

impl Lcg {
    fn below(&mut self, n: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % n
    }

    /// Picks at most `most` of `ids`.
    fn some_of(&mut self, mut ids: Vec<u64>, most: u64) -> Vec<u64> {
        let count = self.below(most + 1) as usize;
        (0..count).map(|_| ids.remove(self.below(ids.len() as u64) as usize)).collect()
    }
}

/// The commands in this member's log.
fn commands_in_log(group: &Group, id: u64) -> Vec<u8> {
    let storage = group.members[&id].log().group(GROUP).unwrap();
    let first = storage.first_index().unwrap();
    let end = storage.last_index().unwrap() + 1;
    let entries = storage.entries(first, end, None, raft::GetEntriesContext::empty(false)).unwrap();
    let is_command = |e: &&Entry| e.get_entry_type() == EntryType::EntryNormal && e.data.len() == 1;
    entries.iter().filter(is_command).map(|e| e.data[0]).collect()
}

/// Random partitions and leader changes, after which three random members are destroyed.
#[test]
fn any_two_of_five_recover_after_random_load() {
    let mut kept = 0;
    let mut uncertain = 0;
    for seed in seeds(0..sized(3, 12)) {
        let mut rng = Lcg(seed);
        let all = [1, 2, 3, 4, 5];
        let mut group = Group::new(&all);
        group.elect(1 + rng.below(5));
        let mut open = BTreeMap::new();
        for n in 0..40_u8 {
            if n % 10 == 9 {
                group.cut.clear();
                group.elect(1 + rng.below(5));
            }
            let Some(leader) = group.leader() else { continue };
            let others = all.into_iter().filter(|id| *id != leader).collect();
            group.cut = rng.some_of(others, 3).into_iter().collect();
            match group.node(leader).propose(vec![n], SOON) {
                Ok(proposal) => drop(open.insert(n, proposal)),
                Err(_) => continue,
            }
            group.settle();
            if rng.below(15) == 0 {
                let learner = change(20 + u64::from(n), ConfChangeType::AddLearnerNode);
                drop(group.node(leader).propose_conf_change(learner, SOON));
                group.settle();
            }
        }
        let acknowledged = acknowledged(&open);
        let lost = {
            let mut ids = all.to_vec();
            (0..3).map(|_| ids.remove(rng.below(ids.len() as u64) as usize)).collect::<Vec<u64>>()
        };
        let survivors: Vec<u64> = all.into_iter().filter(|id| !lost.contains(id)).collect();
        let there: Vec<u8> = survivors.iter().flat_map(|id| commands_in_log(&group, *id)).collect();
        destroy(&mut group, &lost);
        let best = most_advanced(&group);
        let uncertain_here = {
            let survey = survey(group.members[&best].dir());
            let recovery = survey.replica(GROUP).unwrap().recovery(&NewMembers::voters(survivors.clone()));
            !recovery.unwrap().uncertain().is_empty()
        };
        recover(group.members[&best].dir(), &survivors);
        group.cut.clear();
        restart(&mut group);
        group.elect(best);
        caught_up(&mut group, &survivors);
        for id in &survivors {
            let commands = group.commands(*id);
            for n in acknowledged.iter().filter(|n| there.contains(n)) {
                assert!(commands.contains(&vec![*n]), "seed {seed}: node {id} lacks {n}");
                kept += 1;
            }
            assert_eq!(voters(&mut group, *id), survivors, "seed {seed}");
        }
        assert_eq!(group.commands(survivors[0]), group.commands(survivors[1]), "seed {seed}");
        uncertain += u32::from(uncertain_here);
    }
    assert!(kept > sized(50, 250) && uncertain > sized(0, 2), "the load is too gentle: {kept}, {uncertain}");
}
