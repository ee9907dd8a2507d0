//! Checks Raft's safety properties, and that no message precedes the durability it promises, under
//! crashes, kills, disk failures and network faults. Includes negative controls. The long form is
//! `tests/checks/src/bin/raft_faults.rs`.
//!
//! Several nodes with several groups each run on simulated disks, and on a network that loses,
//! delays, duplicates and reorders messages, and partitions. Every step checks election safety, log
//! matching, leader completeness and state-machine safety. Every message is checked against the
//! disk state that a crash would leave. Every stored state must be one that a prefix of raft's
//! Readys leaves.
//!
//! The members run as `Node`s, and as `ReadyLoop`s with the source that the manual shows. A seed
//! draws raft's `Config`, a codec, whether input passes through the loop, and a subset of the
//! actions: linearizable reads, splits, replays, full disks, failing checkpoints and the mistakes
//! that the API allows. Every member and every replay must hand out the same entries and outcomes.
//! Afterwards each group must make progress, with one sync for each proposal and bounded disk
//! space.
//!
//! Drills with a single known fault follow: a transfer of the leadership, a leader that is cut off,
//! and a member that must catch up from one snapshot under load. A further mix stalls the disks of
//! logs with threads, fills their buffers and cuts their power, and fails if a call blocks that
//! promises not to. `.ci/run raft-master` runs it all on raft's master branch.
#![cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]

use std::collections::BTreeMap;
use std::ops::Range;

use raft::eraftpb::Entry;
use seawall_test_support::cluster::machine::Machine;
use seawall_test_support::cluster::oracle::Facts;
use seawall_test_support::cluster::{
    Checks, DriverKind, Kind, Mix, Sabotage, Tally, episode, episode_of, episode_with_bit_rot,
};
use seawall_test_support::search::{seeds, sized};

fn run(seeds: impl Iterator<Item = u64>, steps: u64, checks: Checks) -> Tally {
    let mut total = Tally::default();
    for seed in seeds {
        let report = episode(seed, steps, checks, Sabotage::None);
        assert!(report.finding.is_none(), "{}", report.finding.unwrap());
        total += report.tally;
    }
    total
}

/// Runs the seeds with a sabotage, and counts the violations by kind.
fn found(seeds: Range<u64>, sabotage: Sabotage, checks: Checks) -> BTreeMap<Kind, u64> {
    let mut kinds = BTreeMap::new();
    for seed in seeds {
        if let Some(finding) = episode(seed, 4000, checks, sabotage).finding {
            *kinds.entry(finding.violation.kind).or_insert(0) += 1;
        }
    }
    kinds
}

#[test]
fn safety_and_durability_hold() {
    let tally = run(seeds(61..sized(65, 101)), 4000, Checks::ALL);
    // The schedule reaches the intended situations.
    let least = [
        (tally.elections, 160),
        (tally.commands_applied, 4000),
        (tally.crashes, 200),
        (tally.crashes_in_recovery, 40),
        (tally.kills, 120),
        (tally.poisonings, 12),
        (tally.hangs, 120),
        (tally.stuck_leaders, 40),
        (tally.read_faults, 120),
        (tally.nodes_replaced, 12),
        (tally.wipes, 8),
        (tally.losses_proved, 12),
        (tally.databases_synced, 200),
        (tally.snapshots_saved, 80),
        (tally.snapshots_sent, 8),
        (tally.snapshots_restored, 2),
        (tally.conf_changes, 8),
        (tally.purges_that_freed, 40),
        (tally.reads_answered, 12),
        (tally.messages_lost, 2000),
        (tally.messages_duplicated, 800),
        (tally.promises_checked_by_crash, 200),
    ];
    // The quick size has a tenth of the episodes, which may miss the rare situations.
    assert!(least.iter().all(|(seen, least)| *seen >= least / sized(41, 1)), "{least:?}");
}

/// Runs a mix, and requires of its known seeds that they reach these situations.
fn search(mix: Mix, known: Range<u64>, reached: fn(&Tally) -> Vec<u64>) {
    let mut total = Tally::default();
    for seed in seeds(known) {
        let report = episode_of(mix, seed, 2000, Checks::ALL);
        assert!(report.finding.is_none(), "{}", report.finding.unwrap());
        total += report.tally;
    }
    assert!(!reached(&total).contains(&0), "{total:?}");
}

#[test]
fn a_ready_loop_survives_faults_and_mistakes() {
    search(Mix::Wide(DriverKind::ReadyLoop), 0..sized(3, 30), |tally| {
        vec![
            tally.splits,
            tally.full_disks,
            tally.checkpoints_spoiled,
            tally.mistakes,
            tally.reads_answered,
            tally.drills,
        ]
    });
}

#[test]
fn a_node_survives_faults_and_mistakes() {
    search(Mix::Wide(DriverKind::Node), 0..sized(2, 12), |tally| {
        vec![tally.splits, tally.reads_answered, tally.drills]
    });
}

#[test]
fn a_ready_loop_does_not_block_on_a_stalled_disk() {
    search(Mix::Stalls(DriverKind::ReadyLoop), 0..sized(1, 3), |tally| vec![tally.hangs]);
}

#[test]
fn a_node_does_not_block_on_a_stalled_disk() {
    search(Mix::Stalls(DriverKind::Node), 0..sized(1, 3), |tally| vec![tally.hangs]);
}

#[test]
fn bit_rot_is_repaired_or_waited_for() {
    let mut total = Tally::default();
    for seed in seeds(0..4) {
        let report = episode_with_bit_rot(seed, 5000, Checks::ALL);
        assert!(report.finding.is_none(), "{}", report.finding.unwrap());
        total += report.tally;
    }
    println!("{} flipped, {} repaired by peers", total.bits_flipped, total.entries_repaired);
    assert!(total.bits_flipped >= 5 && total.entries_repaired >= 1, "{total:?}");
}

/// In this episode, a read with a size limit ends directly before a corrupt entry.
#[test]
fn a_corrupt_entry_just_past_a_size_limit_fails_no_node() {
    let report = episode_with_bit_rot(57_259, 10_000, Checks::ALL);
    assert!(report.finding.is_none(), "{}", report.finding.unwrap());
}

/// A crash between installing a snapshot in the state machine and in the log is rare, so try seeds
/// from a known one until it occurs.
#[test]
fn interrupted_install_is_finished_at_start() {
    let completes = |seed: &u64| run(*seed..seed + 1, 10_000, Checks::ALL).installations_completed > 0;
    let seed = (986..1086).find(completes).expect("no installation was completed at a start");
    println!("seed {seed} has one");
}

#[test]
fn every_output_survives_immediate_crash() {
    let tally = run(seeds(500..502), 2000, Checks::paranoid());
    assert_eq!(tally.promises_checked, tally.promises_checked_by_crash);
    assert!(tally.promises_checked > 300, "{tally:?}");
}

#[test]
fn episode_is_deterministic() {
    let steps = sized(900, 3000);
    for seed in 3..sized(4, 7) {
        let [one, two] = [0; 2].map(|_| episode(seed, steps, Checks::ALL, Sabotage::None));
        assert_eq!((one.digest, one.tally), (two.digest, two.tally), "seed {seed}");
        let with_other_checks = episode(seed, steps, Checks::NONE, Sabotage::None);
        assert_eq!(one.digest, with_other_checks.digest, "seed {seed}");
        let other = episode(seed + 100, steps, Checks::ALL, Sabotage::None);
        assert_ne!(one.digest, other.digest);
    }
    // The drills of this mix take long, however few the steps are.
    for seed in 3..sized(3, 7) {
        let wide = Mix::Wide(DriverKind::ReadyLoop);
        let [first, second] = [0; 2].map(|_| episode_of(wide, seed, steps / 3, Checks::ALL).digest);
        assert_eq!(first, second, "seed {seed}");
    }
}

/// The negative control for "sent before it was durable": disks that claim to sync but do not.
#[test]
fn early_message_is_detected() {
    let found = found(1..5, Sabotage::Lies, Checks { by_crash: 1, ..Checks::NONE });
    assert!(found[&Kind::SentBeforeDurable] >= 2, "{found:?}");
}

/// With the same lying disks, a crash loses an unsynced tail that holds acknowledged data.
#[test]
fn lost_tail_is_detected_at_restart() {
    let found = found(1..5, Sabotage::Lies, Checks { at_restart: true, ..Checks::NONE });
    assert!(found[&Kind::Forgotten] >= 2, "{found:?}");
}

/// Losing votes and entries at a restart violates Raft's safety. The oracle detects that from
/// outside, without tracking what the nodes promised.
#[test]
fn rollback_violates_safety() {
    // A change to the code can move a violation to a later seed.
    for (kind, known) in [(Kind::ElectionSafety, 12), (Kind::LogMatching, 10), (Kind::LeaderCompleteness, 8)]
    {
        let violates =
            |seed: &u64| found(*seed..seed + 1, Sabotage::Rollback, Checks::NONE).contains_key(&kind);
        let seed = (known..known + 100).find(violates).unwrap_or_else(|| panic!("{kind:?} is not violated"));
        println!("seed {seed} violates {kind:?}");
    }
}

fn entry(index: u64, term: u64, data: &[u8]) -> Entry {
    let mut e = Entry::default();
    e.index = index;
    e.term = term;
    e.data = data.to_vec().into();
    e
}

#[test]
fn oracle_detects_two_leaders() {
    let mut facts = Facts::default();
    assert!(facts.leads(1, 4).unwrap());
    assert!(!facts.leads(1, 4).unwrap());
    assert!(facts.leads(2, 5).unwrap());
    assert_eq!(facts.leads(2, 4).unwrap_err().kind, Kind::ElectionSafety);
}

#[test]
fn oracle_detects_log_mismatch() {
    let mut facts = Facts::default();
    facts.add(1, 0, &[entry(1, 1, b"a"), entry(2, 1, b"b"), entry(3, 2, b"c")]).unwrap();
    facts.add(2, 1, &[entry(2, 1, b"b"), entry(3, 3, b"d")]).unwrap();
    // First different content, then a different preceding term.
    assert_eq!(facts.add(2, 1, &[entry(3, 2, b"x")]).unwrap_err().kind, Kind::LogMatching);
    assert_eq!(facts.add(2, 2, &[entry(3, 3, b"d")]).unwrap_err().kind, Kind::LogMatching);
}

#[test]
fn oracle_detects_diverging_state_machines() {
    let mut facts = Facts::default();
    let a = entry(1, 1, b"a");
    let b = entry(2, 1, b"b");
    let x = entry(2, 1, b"x");
    facts.add(1, 0, &[a.clone(), b.clone()]).unwrap();
    assert!(facts.commit((1, 1), 1) && facts.commit((2, 1), 1) && !facts.commit((3, 1), 1));
    let applied = |entries: &[&Entry]| {
        let mut machine = Machine::default();
        entries.iter().for_each(|e| machine.apply(e));
        machine
    };
    facts.applies(1, &applied(&[&a])).unwrap();
    facts.applies(1, &applied(&[&a, &b])).unwrap();
    for wrong in [applied(&[&b]), applied(&[&a, &x]), applied(&[&a, &a, &b])] {
        assert_eq!(facts.applies(1, &wrong).unwrap_err().kind, Kind::StateMachineSafety);
    }
}
