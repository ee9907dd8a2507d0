//! The outcomes of configuration changes.

use std::sync::Arc;

use raft::eraftpb::ConfChangeType::{AddLearnerNode, RemoveNode};
use raft::eraftpb::ConfState;
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::raft::{ChangeOutcome, ScanOrder, Work};
use seawall_test_support::golden;
use seawall_test_support::raft::conf;

use super::member::{Member, exchange};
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
