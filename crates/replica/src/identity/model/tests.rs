//! The scenarios that are checked. `--nocapture` shows their state counts and counterexamples.

use stateright::{Checker, HasDiscoveries, Model};

use super::faults::Fault::{self, *};
use super::properties::{COMMITS_LAST, Goal, ONE_LEADER, REGISTERED_LEADERS, SOUND_HEARTBEATS};
use super::scenario::{FaultChoice, MemberChange, Mutant, SPARE, Scenario};

const ANY_LOSS: &[Fault] = &[Wipe, Delete, Restore, Clone];
const REPLACED: &[Goal] = &[Goal::Reregistered, Goal::NewReplicaLeads];
const MOVE: &[MemberChange] = &[MemberChange::Add(SPARE), MemberChange::Remove(3)];

/// The two followers are symmetric at the start.
const LEADER_OR_FOLLOWER: &[u64] = &[1, 3];

fn strike(faults: &'static [Fault], members: &'static [u64]) -> FaultChoice {
    FaultChoice { faults, members }
}

/// A scenario with one election after the first.
fn scenario(faults: &[FaultChoice]) -> Scenario {
    Scenario { faults: faults.to_vec(), max_term: 2, ..Scenario::default() }
}

/// Visits every state, and requires that all invariants hold and all goals are reached.
fn assert_safe(scenario: Scenario) {
    let checker = scenario.checker().threads(1).finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    checker.assert_properties();
    println!("{} states", checker.unique_state_count());
}

fn assert_violates(scenario: Scenario, invariant: &'static str) {
    let finish = HasDiscoveries::AnyOf([invariant].into());
    let checker = scenario.checker().threads(1).finish_when(finish).spawn_bfs().join();
    let path = checker.assert_any_discovery(invariant);
    let holds = checker.model().property(invariant).condition;
    println!("a counterexample to \"{invariant}\":");
    // The checker may report a path that continues after the first violation.
    let steps = path.into_vec().into_iter().take_while(|(cluster, _)| holds(checker.model(), cluster));
    steps.filter_map(|(_, next)| next).for_each(|next| println!("  {next:?}"));
}

#[test]
fn one_loss_is_safe_with_a_delayed_message() {
    assert_safe(Scenario { delays: 1, goals: REPLACED, ..scenario(&[strike(ANY_LOSS, LEADER_OR_FOLLOWER)]) });
}

#[test]
fn one_loss_is_safe_if_changes_are_applied_late() {
    let one_loss = scenario(&[strike(ANY_LOSS, LEADER_OR_FOLLOWER)]);
    assert_safe(Scenario { commands: 1, applies_late: true, goals: REPLACED, ..one_loss });
}

#[test]
fn an_old_directory_may_return() {
    let faults = [strike(&[Wipe], LEADER_OR_FOLLOWER), strike(&[Return], LEADER_OR_FOLLOWER)];
    assert_safe(Scenario { commands: 1, goals: REPLACED, ..scenario(&faults) });
}

#[test]
fn a_member_may_be_removed_and_added_again() {
    assert_safe(Scenario {
        member_changes: &[MemberChange::Remove(3), MemberChange::Add(3)],
        goals: &[Goal::MembersChanged, Goal::Reregistered],
        ..scenario(&[strike(&[Delete, Restore, Clone], LEADER_OR_FOLLOWER)])
    });
}

#[test]
fn a_snapshot_may_skip_a_removal_or_a_registration() {
    assert_safe(Scenario {
        member_changes: &[MemberChange::Remove(3), MemberChange::Add(3)],
        has_snapshots: true,
        goals: &[Goal::ChangeSkipped, Goal::MembersChanged, Goal::Reregistered],
        ..scenario(&[strike(&[Delete, Restore], &[3])])
    });
}

#[test]
fn a_snapshot_may_arrive_late() {
    let wipe = scenario(&[strike(&[Wipe], &[3])]);
    assert_safe(Scenario { has_snapshots: true, delays: 1, goals: &[Goal::ChangeSkipped], ..wipe });
}

#[test]
fn a_member_may_move() {
    let wipe = scenario(&[strike(&[Wipe], &[3])]);
    assert_safe(Scenario { member_changes: MOVE, goals: &[Goal::MembersChanged], ..wipe });
}

#[test]
fn a_replaced_member_may_restart_at_any_time() {
    let faults = [strike(ANY_LOSS, &[3]), strike(&[Restart], LEADER_OR_FOLLOWER)];
    assert_safe(Scenario { goals: REPLACED, ..scenario(&faults) });
}

#[test]
fn only_a_removed_member_ends_as_removed() {
    assert_safe(Scenario {
        member_changes: &[MemberChange::Remove(3)],
        asks: true,
        goals: &[Goal::RemovalNoticed],
        ..scenario(&[strike(&[Restart, Wipe, Restore], LEADER_OR_FOLLOWER)])
    });
}

fn lost_majority() -> Scenario {
    scenario(&[strike(ANY_LOSS, LEADER_OR_FOLLOWER), strike(ANY_LOSS, &[2])])
}

#[test]
fn a_lost_majority_elects_nobody() {
    assert_safe(Scenario { goals: &[Goal::Reregistered], ..lost_majority() });
}

/// The founder of a group that grows, and may then remove it, loses its data and restarts.
fn former_only_voter() -> Scenario {
    Scenario {
        has_only_voter: true,
        member_changes: &[MemberChange::Add(2), MemberChange::Remove(1)],
        asks: true,
        commands: 1,
        ..scenario(&[strike(&[Wipe, Restore, Clone], &[1]), strike(&[Restart], &[1, 2])])
    }
}

#[test]
fn a_former_only_voter_never_leads_alone() {
    assert_safe(Scenario { max_term: 3, goals: &[Goal::RemovalNoticed], ..former_only_voter() });
}

#[test]
fn a_founder_may_be_lost_or_restarted_before_it_has_an_entry() {
    let fault = strike(&[Restart, Wipe, Delete], LEADER_OR_FOLLOWER);
    let goals = &[Goal::ReservedReplicaLeads, Goal::Reregistered];
    assert_safe(Scenario { starts_at_init: true, max_term: 3, goals, ..scenario(&[fault]) });
}

#[test]
#[ignore = "visits too many states for every run"]
fn larger_bounds_are_safe() {
    let first = strike(ANY_LOSS, LEADER_OR_FOLLOWER);
    let second = strike(&[Wipe, Restore, Clone, Return, Restart], &[1, 2, 3]);
    assert_safe(Scenario { commands: 1, goals: REPLACED, ..scenario(&[first, second]) });
    assert_safe(Scenario { commands: 1, max_term: 3, goals: REPLACED, ..scenario(&[first]) });
}

/// Each test breaks one invariant of the design.
mod negative_controls {
    use super::*;

    #[test]
    fn obeying_any_addressee_is_unsafe() {
        let wipe = scenario(&[strike(&[Wipe], &[3])]);
        assert_violates(Scenario { mutant: Some(Mutant::ObeysAnyAddressee), ..wipe }, SOUND_HEARTBEATS);
    }

    #[test]
    fn counting_any_sender_is_unsafe() {
        let wipe = Scenario { commands: 1, delays: 1, ..scenario(&[strike(&[Wipe], &[3])]) };
        assert_violates(Scenario { mutant: Some(Mutant::CountsAnySender), ..wipe }, SOUND_HEARTBEATS);
    }

    #[test]
    fn leading_unregistered_is_unsafe() {
        let restore = Scenario { commands: 1, ..scenario(&[strike(&[Restore], &[3])]) };
        let broken = Scenario { mutant: Some(Mutant::LeadsUnregistered), ..restore };
        assert_violates(broken.clone(), ONE_LEADER);
        assert_violates(broken, COMMITS_LAST);
    }

    #[test]
    fn restored_replicas_that_elect_themselves_are_unsafe() {
        for scenario in [lost_majority(), former_only_voter()] {
            let broken = Scenario { commands: 1, mutant: Some(Mutant::LeadsUnregistered), ..scenario };
            assert_violates(broken.clone(), REGISTERED_LEADERS);
            assert_violates(broken, COMMITS_LAST);
        }
    }

    #[test]
    fn replacing_in_one_entry_is_unsafe() {
        let returns = scenario(&[strike(&[Wipe], &[3]), strike(&[Return], &[3])]);
        let broken = Scenario { commands: 1, mutant: Some(Mutant::ReplacesInOneEntry), ..returns };
        assert_violates(broken.clone(), ONE_LEADER);
        assert_violates(broken, COMMITS_LAST);
    }
}
