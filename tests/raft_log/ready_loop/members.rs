//! The outcomes of configuration changes.

use std::assert_matches;
use std::sync::Arc;

use raft::eraftpb::ConfChangeType::{self, AddLearnerNode, RemoveNode};
use raft::eraftpb::{ConfChangeSingle, ConfChangeV2, ConfState};
use raft::{Config, StateRole};
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::raft::{ChangeOutcome, Refusal, ScanOrder, Work};
use seawall_test_support::golden;
use seawall_test_support::node::change;
use seawall_test_support::raft::conf;

use super::member::{Member, exchange, settle};
use super::{GROUP, options};

/// Takes all work, without a checkpoint.
fn outcomes(member: &mut Member) -> Vec<ChangeOutcome> {
    let mut outcomes = Vec::new();
    while let Some(work) = member.ready_loop.next(&mut member.raw).unwrap() {
        if let Work::Apply(entries) = work {
            outcomes.extend(entries.iter().filter_map(|entry| member.ready_loop.change_outcome(entry)));
        }
    }
    outcomes
}

/// The outcomes if the only voter removes itself, adds a learner, removes itself again, and removes
/// the learner.
fn expected_outcomes() -> [ChangeOutcome; 4] {
    let with_learner = ConfState::from((vec![1], vec![2]));
    [
        ChangeOutcome::Ignored,
        ChangeOutcome::Applied(with_learner),
        ChangeOutcome::Ignored,
        ChangeOutcome::Applied(conf(&[1])),
    ]
}

#[test]
fn a_replay_has_the_outcomes_of_the_first_time() {
    let disk = SimDisk::new();
    let start =
        |disk: &SimDisk| Member::on(1, &options(false).open_on(Arc::new(disk.clone())).unwrap(), &conf(&[1]));
    let mut member = start(&disk);
    member.lead();
    let mut first_time = Vec::new();
    for (kind, id) in [(RemoveNode, 1), (AddLearnerNode, 2), (RemoveNode, 1), (RemoveNode, 2)] {
        member.propose_change(kind, id);
        first_time.extend(outcomes(&mut member));
    }
    let expected = expected_outcomes();
    assert_eq!(first_time, expected);

    // All four changes come in one `Work::Apply` now.
    let mut restarted = start(&disk.crash(CrashStyle::LoseAll));
    assert_eq!(outcomes(&mut restarted), expected);
    let log = restarted.storage().log();
    assert_eq!(log.scan(GROUP, .., ScanOrder::Descending, 1).unwrap(), []);
}

/// A `ReadyLoop` of release 0cbfb3aa wrote this log. Only its member history has the outcomes.
#[test]
fn a_released_member_history_gives_the_outcomes() {
    let copy = golden::copy_of("v2-raft-members");
    let log = options(false).open(copy.path()).unwrap();
    assert_eq!(outcomes(&mut Member::on(1, &log, &conf(&[1]))), expected_outcomes());
}

/// Whoever learns of the removal may delete the removed member, whose vote the leader would need if
/// it forgot that the removal is committed.
#[test]
fn a_leader_that_has_revealed_the_removal_of_its_only_peer_is_elected_after_a_power_failure() {
    reveal_removal(|_| {});
}

/// With `check_quorum`, a tick makes the leader step down without a new term.
#[test]
fn a_leader_that_has_revealed_a_removal_while_it_stepped_down_is_elected_too() {
    reveal_removal(|leader| leader.raw.raft.become_follower(leader.raw.raft.term, raft::INVALID_ID));
}

fn reveal_removal(after_commit: fn(&mut Member)) {
    const REMOVAL: u64 = 2;
    let start = |disk: &SimDisk| {
        Member::on(1, &options(false).open_on(Arc::new(disk.clone())).unwrap(), &conf(&[1, 2]))
    };
    let disk = SimDisk::new();
    let mut leader = start(&disk);
    let mut follower = Member::new(2, &conf(&[1, 2]));
    leader.campaign().unwrap();
    settle(&mut [&mut leader, &mut follower]);
    leader.propose_change(RemoveNode, 2);
    leader.run();
    leader.send_to(&mut follower);
    follower.run();
    follower.send_to(&mut leader);
    after_commit(&mut leader);
    let mut revelations = 0;
    while let Some(work) = leader.ready_loop.next(&mut leader.raw).unwrap() {
        let reveals = match &work {
            Work::Send(messages) => messages.iter().any(|message| message.commit >= REMOVAL),
            work => matches!(work, Work::Apply(_)),
        };
        if reveals {
            revelations += 1;
            let mut restarted = start(&disk.crash(CrashStyle::LoseAll));
            restarted.run();
            restarted.lead();
            assert_eq!(restarted.raw.raft.state, StateRole::Leader, "after {work:?}");
        }
    }
    assert_eq!(revelations, 2);
}

fn propose_checked(member: &mut Member, singles: &[(ConfChangeType, u64)]) -> Result<(), Refusal> {
    let mut change = ConfChangeV2::default();
    for &(kind, id) in singles {
        let mut single = ConfChangeSingle::default();
        single.set_change_type(kind);
        single.node_id = id;
        change.changes.push(single);
    }
    member.ready_loop.propose_conf_change(&mut member.raw, vec![], change)
}

#[test]
fn a_change_that_raft_would_drop_is_refused() {
    let [mut leader, mut follower] = [1, 2].map(|id| Member::new(id, &conf(&[1, 2])));
    leader.campaign().unwrap();
    settle(&mut [&mut leader, &mut follower]);
    assert_matches!(propose_checked(&mut follower, &[(AddLearnerNode, 3)]), Err(Refusal::NotNow { .. }));
    for invalid in
        [&[][..], &[(AddLearnerNode, 0)], &[(RemoveNode, 1)], &[(AddLearnerNode, 1)], &[(RemoveNode, 9)]]
    {
        assert!(
            matches!(propose_checked(&mut leader, invalid), Err(Refusal::InvalidChange { .. })),
            "{invalid:?}"
        );
    }
    propose_checked(&mut leader, &[(AddLearnerNode, 3)]).unwrap();
    assert_matches!(propose_checked(&mut leader, &[(AddLearnerNode, 4)]), Err(Refusal::NotNow { .. }));
    settle(&mut [&mut leader, &mut follower]);
    assert_eq!((follower.ready_loop.applied(), follower.storage().conf_state().learners), (2, vec![3]));
}

#[test]
fn a_change_that_was_dropped_at_the_limit_of_uncommitted_entries_blocks_no_later_one() {
    for is_called_directly in [false, true] {
        let storage = Member::new(1, &conf(&[1])).storage();
        let config = Config { max_uncommitted_size: 100, max_size_per_msg: 100, ..Config::new(1) };
        let mut leader = Member::start(&config, storage);
        leader.lead();
        leader.propose(b"", &[1; 100]).unwrap();
        if is_called_directly {
            leader.raw.propose_conf_change(vec![], change(2, AddLearnerNode)).unwrap_err();
        } else {
            let refusal = propose_checked(&mut leader, &[(AddLearnerNode, 2)]).unwrap_err();
            assert_matches!(refusal, Refusal::ProposalDropped { .. });
        }
        leader.run();
        propose_checked(&mut leader, &[(AddLearnerNode, 2)]).unwrap();
        leader.run();
        assert_eq!(leader.storage().conf_state().learners, [2]);
    }
}

#[test]
fn a_member_whose_owner_steps_raft_directly_learns_of_its_removal() {
    let [mut leader, mut removed] = [1, 2].map(|id| Member::new(id, &conf(&[1, 2])));
    leader.lead();
    exchange(&mut leader, &mut removed, 1);
    leader.propose_change(RemoveNode, 2);
    leader.run();
    leader.send_to(&mut removed);
    removed.run();
    removed.send_to(&mut leader);
    leader.run();
    leader.send_to(&mut removed);
    removed.run();
    assert_eq!(removed.ready_loop.applied(), 2);
}

#[test]
fn a_change_of_the_members_is_no_command() {
    let mut change = raft::eraftpb::Entry { index: 2, data: vec![1].into(), ..Default::default() };
    change.set_entry_type(raft::eraftpb::EntryType::EntryConfChangeV2);
    let command = raft::eraftpb::Entry { index: 3, data: vec![1].into(), ..Default::default() };
    let work = Work::Apply(vec![Default::default(), change, command.clone()]);
    assert!(work.commands().eq([&command]));
}
