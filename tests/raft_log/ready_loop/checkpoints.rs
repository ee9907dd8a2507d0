//! Checkpoints that fail, and what a checkpoint keeps.

use std::assert_matches;
use std::sync::Arc;

use raft::eraftpb::ConfState;
use raft::{Config, Storage as _};
use seawall::io::sim::{Call, CrashStyle, Fault, FaultPlan, SimDisk, Trigger};
use seawall::raft::{Error, Work};
use seawall_test_support::raft::checkpoint_batch::CheckpointBatch;
use seawall_test_support::raft::conf;

use super::member::{Member, after_a_split, exchange};
use super::{GROUP, options};

/// A leader that has added a learner, and has not answered the request for a checkpoint yet.
fn asked_leader(disk: &SimDisk) -> Member {
    let mut leader = Member::on(1, &options(false).open_on(Arc::new(disk.clone())).unwrap(), &conf(&[1]));
    leader.lead();
    leader.commit(b"a");
    leader.saves_checkpoints = false;
    leader.add_learner(2);
    leader.saves_checkpoints = true;
    leader
}

fn requests_during(leader: &mut Member, ticks: usize) -> usize {
    let tick = |_| {
        leader.raw.tick();
        leader.take_work().iter().filter(|work| matches!(work, Work::Checkpoint(_))).count()
    };
    (0..ticks).map(tick).sum()
}

#[test]
fn a_checkpoint_that_has_failed_is_asked_for_again() {
    let failures: [fn(&mut Member, &SimDisk); 3] = [
        |leader, disk| {
            disk.plan(FaultPlan::none().with(Trigger::Nth(Call::Create, 0), Fault::Os(5)));
            leader.ready_loop.checkpoint(&leader.raw, 3, b"a", 0).unwrap_err();
        },
        |leader, _| drop(leader.ready_loop.snapshot_sink(3).unwrap()),
        |leader, _| CheckpointBatch::new().add(&mut leader.ready_loop, 3, b"a".to_vec(), 0).unwrap(),
    ];
    for fail in failures {
        let disk = SimDisk::new();
        let mut leader = asked_leader(&disk);
        fail(&mut leader, &disk);
        assert_eq!(requests_during(&mut leader, 19), 0);
        leader.raw.tick();
        leader.run();
        assert_eq!(leader.storage().recovered().snapshot, Some((3, 1)));
        assert_eq!(requests_during(&mut leader, 200), 0);
    }
}

#[test]
fn a_request_without_an_answer_is_repeated_only_for_a_member_that_waits() {
    let mut leader = asked_leader(&SimDisk::new());
    leader.raw.raft.mut_prs().get_mut(2).unwrap().recent_active = false;
    assert_eq!(requests_during(&mut leader, 100), 0);
    let mut joiner = Member::new(2, &ConfState::default());
    exchange(&mut leader, &mut joiner, 10);
    assert_eq!(joiner.state, b"a");
}

#[test]
fn a_checkpoint_that_is_being_saved_is_not_asked_for_again() {
    let mut leader = asked_leader(&SimDisk::new());
    let _sink = leader.ready_loop.snapshot_sink(3).unwrap().unwrap();
    assert_eq!(requests_during(&mut leader, 200), 0);
}

#[test]
fn a_change_of_the_members_costs_no_entry_that_is_to_be_kept() {
    let mut leader = asked_leader(&SimDisk::new());
    leader.ready_loop.checkpoint(&leader.raw, 3, b"a", u64::MAX).unwrap();
    let mut joiner = Member::new(2, &ConfState::default());
    exchange(&mut leader, &mut joiner, 3);
    assert_eq!((&joiner.state[..], leader.storage().first_index().unwrap()), (&b"a"[..], 1));
}

#[test]
fn a_key_is_written_with_the_next_ready_and_before_a_checkpoint() {
    let disk = SimDisk::new();
    let log = options(false).open_on(Arc::new(disk.clone())).unwrap();
    let mut member = Member::start(&Config::new(1), log.create_group(GROUP, conf(&[1])).unwrap());
    member.lead();
    let after_power_failure = || {
        let left = options(false).open_on(Arc::new(disk.crash(CrashStyle::LoseAll))).unwrap();
        left.get(GROUP, b"key").unwrap()
    };
    member.ready_loop.put(GROUP, &[0; 2000], b"").unwrap_err();
    let syncs = log.wal().stats().syncs;
    member.ready_loop.put(GROUP, b"key", b"1").unwrap();
    member.commit(b"x");
    assert_eq!((after_power_failure(), log.wal().stats().syncs - syncs), (Some(b"1".to_vec()), 1));

    member.ready_loop.put(GROUP, b"key", b"2").unwrap();
    member.run();
    assert_eq!((log.get(GROUP, b"key").unwrap(), log.wal().stats().syncs - syncs), (Some(b"2".to_vec()), 1));

    member.ready_loop.delete(GROUP, b"key").unwrap();
    member.ready_loop.checkpoint(&member.raw, 2, b"x", 0).unwrap();
    assert_eq!(after_power_failure(), None);
}

#[test]
fn the_storage_of_a_loop_refuses_a_checkpoint_at_an_uncommitted_entry() {
    let member = after_a_split();
    let storage = member.storage();
    let refused = storage.checkpoint(6, &conf(&[1, 2]), b"state", 0);
    assert_matches!(refused, Err(Error::AppliedBeyondCommit { index: 6, .. }));
    assert_eq!(storage.hard_state().commit, 5);
    storage.checkpoint(5, &conf(&[1, 2]), b"state", 0).unwrap();
}
