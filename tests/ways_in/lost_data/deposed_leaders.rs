//! A member that has lost data may have forgotten that it helped to replace a leader. That leader
//! must get no help from it, neither with a commit nor with a read.

use raft::eraftpb::ConfChangeType::AddNode;
use raft::eraftpb::Message;
use seawall_test_support::node::change;
use seawall_test_support::raft::conf;

use super::catching_up::{assert_catches_up, backup, next_heartbeat};
use super::proofs::heartbeat;
use super::ways::LOST;
use super::{ALL, VICTIM};
use crate::harness::{Cluster, Input, TIMEOUT, Tuning, WayIn, through};

const DEPOSED: u64 = 1;
const SUCCESSOR: u64 = 3;
const STALE: &str = "of the deposed leader";

/// The two others replace the leader, which does not notice that, and commit [`LOST`].
fn depose(cluster: &mut Cluster) {
    cluster.without(DEPOSED, |cluster| {
        // A restart ends the lease of the first leader.
        cluster.restart(VICTIM);
        cluster.restart(SUCCESSOR);
        cluster.elect(SUCCESSOR);
        cluster.propose(SUCCESSOR, LOST);
        assert!(cluster.member(SUCCESSOR).app.has(LOST));
    });
}

fn emptied_after_deposing(way_in: WayIn) -> Cluster {
    let mut cluster = Cluster::tuned(way_in, &ALL, Tuning::without_leases);
    cluster.elect(DEPOSED);
    depose(&mut cluster);
    cluster.add(VICTIM, conf(&ALL));
    cluster
}

/// The deposed leader reaches only the victim, whose backup knows nothing of the successor.
#[test]
fn a_restored_member_helps_a_deposed_leader_neither_to_commit_nor_to_read() {
    through(WayIn::DRIVERS, |way_in| {
        for tuning in [Tuning::staggered, Tuning::without_leases] {
            let mut cluster = Cluster::tuned(way_in, &ALL, tuning);
            cluster.elect(DEPOSED);
            let backup = backup(&mut cluster);
            depose(&mut cluster);

            cluster.start_on(VICTIM, backup).unwrap();
            cluster.give(DEPOSED, Input::Propose(STALE.into()));
            cluster.give(DEPOSED, Input::Read);
            let sent = cluster.without(SUCCESSOR, |cluster| cluster.watch(5 * TIMEOUT));
            assert!(cluster.member(DEPOSED).app.commands.is_empty() && cluster.member(VICTIM).is_marked());
            let has_context =
                |id| sent.iter().any(|message| message.from == id && !message.context.is_empty());
            assert!(has_context(DEPOSED) && !has_context(VICTIM));
            assert!(cluster.member(DEPOSED).app.reads.is_empty());

            cluster.pass(2 * TIMEOUT);
            for member in cluster.running.values() {
                assert!(member.app.commands.values().eq([LOST.as_bytes()]) && !member.is_marked());
            }
            assert_catches_up(&mut cluster);
        }
    });
}

/// The victim reaches the two leaders in turns.
#[test]
fn an_emptied_member_does_not_help_a_deposed_leader_to_commit() {
    through(WayIn::DRIVERS, |way_in| {
        let mut cluster = emptied_after_deposing(way_in);
        cluster.member(DEPOSED).give(Input::Propose(STALE.into())).unwrap();
        for _ in 0..TIMEOUT {
            cluster.without(DEPOSED, |cluster| cluster.pass(2));
            cluster.without(SUCCESSOR, |cluster| cluster.pass(2));
            assert!(!cluster.member(DEPOSED).app.has(STALE));
        }
    });
}

/// The deposed leader's heartbeat arrives after the proof, or so shortly before it that the answer
/// has not been sent.
#[test]
fn an_emptied_member_does_not_confirm_a_read_of_a_deposed_leader() {
    through(WayIn::DRIVERS, |way_in| {
        for is_proof_first in [true, false] {
            let mut cluster = emptied_after_deposing(way_in);
            cluster.cut_off = [DEPOSED, SUCCESSOR].into();
            let proof = next_heartbeat(&mut cluster, SUCCESSOR);
            cluster.give(DEPOSED, Input::Read);
            // With a commit index, this heartbeat would be a proof too.
            let request = Message { commit: 0, ..next_heartbeat(&mut cluster, DEPOSED) };
            assert!(request.from == DEPOSED && !request.context.is_empty());
            let victim = cluster.member(VICTIM);
            for message in if is_proof_first { [proof, request] } else { [request, proof] } {
                drop(victim.step(message));
            }
            victim.run().unwrap();
            assert!(victim.take_messages().iter().all(|answer| answer.context.is_empty()));
        }
    });
}

/// By the members in the backup, nobody could have replaced the leader.
#[test]
fn a_backup_from_a_time_with_two_voters_does_not_help_a_deposed_leader() {
    through(WayIn::DRIVERS, |way_in| {
        let mut cluster = Cluster::tuned(way_in, &[DEPOSED, VICTIM], Tuning::without_leases);
        cluster.add(SUCCESSOR, conf(&[DEPOSED, VICTIM]));
        cluster.running.values_mut().for_each(|member| member.app.saves_checkpoints = false);
        cluster.elect(DEPOSED);
        let backup = backup(&mut cluster);
        cluster.give(DEPOSED, Input::Change(change(SUCCESSOR, AddNode)));
        cluster.pass(4);
        cluster.without(DEPOSED, |cluster| {
            cluster.elect(SUCCESSOR);
            cluster.propose(SUCCESSOR, LOST);
        });
        assert!(cluster.member(SUCCESSOR).app.has(LOST));

        cluster.start_on(VICTIM, backup).unwrap();
        cluster.member(VICTIM).step(heartbeat(DEPOSED, 1, 1)).unwrap();
        cluster.give(VICTIM, Input::Tick);
        cluster.give(DEPOSED, Input::Propose(STALE.into()));
        cluster.without(SUCCESSOR, |cluster| cluster.pass(5 * TIMEOUT));
        assert!(cluster.member(DEPOSED).app.commands.is_empty() && cluster.member(VICTIM).is_marked());
    });
}
