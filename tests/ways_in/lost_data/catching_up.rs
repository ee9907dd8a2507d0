//! Scripted cases of a member that has lost data, and of the end of its mark.

use std::assert_matches;

use raft::eraftpb::{Message, MessageType};
use seawall::io::sim::SimDisk;
use seawall::raft::lost_quorum::{NewMembers, Survey};
use seawall::raft::{NodeError, Refusal};
use seawall_test_support::raft::conf;

use super::proofs::{heartbeat, is_vote};
use super::ways::{GROUP, LOST, on};
use super::{ALL, LAGGING, LEADER, VICTIM};
use crate::harness::{Cluster, Input, Pace, TIMEOUT, Tuning, WayIn, is_snapshot, message, options, through};

/// The leader has committed [`LOST`] with the victim alone, whose directory is then emptied.
fn after_a_wipe(way_in: WayIn, initial_members: &[u64]) -> Cluster {
    let mut cluster = Cluster::new(way_in, &ALL);
    cluster.elect(LEADER);
    cluster.cut_off = [LAGGING].into();
    cluster.commit(LOST);
    cluster.add(VICTIM, conf(initial_members));
    cluster
}

pub fn backup(cluster: &mut Cluster) -> SimDisk {
    let backup = SimDisk::new();
    cluster.member(VICTIM).storage.log().backup_on(on(&backup)).unwrap();
    backup
}

/// Takes a leader's next heartbeat for the victim out of the network.
pub fn next_heartbeat(cluster: &mut Cluster, leader: u64) -> Message {
    loop {
        cluster.give(leader, Input::Tick);
        let is_wanted = |m: &Message| m.to == VICTIM && m.get_msg_type() == MessageType::MsgHeartbeat;
        if let Some(heartbeat) = cluster.deliver_until(is_wanted) {
            return heartbeat;
        }
    }
}

/// Cuts the leader off. Together, the two others would elect a leader that lacks [`LOST`].
fn assert_no_vote(cluster: &mut Cluster) {
    cluster.cut_off = [LEADER].into();
    let refusal = cluster.member(VICTIM).give(Input::Campaign).unwrap_err();
    if cluster.way_in == WayIn::Node {
        assert_matches!(refusal.downcast_ref(), Some(NodeError::HasForgotten { .. }));
    } else {
        assert_matches!(refusal.downcast_ref(), Some(Refusal::MayHaveLostData { .. }));
    }
    let mut requests = 0;
    for _ in 0..5 * TIMEOUT {
        cluster.tick();
        let vote = cluster.deliver_until(|message| {
            requests += u64::from(is_vote(message) && message.from == LAGGING);
            is_vote(message) && message.from == VICTIM
        });
        assert_eq!(vote, None);
    }
    assert!(requests > 5);
}

/// With the leader, the victim catches up. It can then replace that leader.
pub fn assert_catches_up(cluster: &mut Cluster) {
    cluster.cut_off.clear();
    cluster.commit("with all members");
    cluster.pass(TIMEOUT);
    cluster.restart(VICTIM);
    let leader = cluster.commit("after a restart");
    assert!(!cluster.member(VICTIM).is_marked());
    assert!(cluster.running.values().all(|member| member.app.has(LOST)));
    cluster.cut_off = [if leader == VICTIM { LEADER } else { leader }].into();
    cluster.commit("with the victim in the majority");
}

/// A member without members cannot know that the sender is a voter.
#[test]
fn one_heartbeat_keeps_an_emptied_member_from_voting() {
    through(WayIn::DRIVERS, |way_in| {
        for initial_members in [&ALL[..], &[]] {
            for restarts in [false, true] {
                let mut cluster = after_a_wipe(way_in, initial_members);
                let proof = next_heartbeat(&mut cluster, LEADER);
                // The leader sent this one before the victim had acknowledged anything.
                let older = Message { commit: 0, ..proof.clone() };
                cluster.member(VICTIM).step(proof).unwrap_err();
                cluster.deliver(older, Pace::All);
                assert!(cluster.member(VICTIM).is_marked());
                if restarts {
                    cluster.restart(VICTIM);
                }
                assert_no_vote(&mut cluster);
                assert_catches_up(&mut cluster);
            }
        }
    });
}

/// The leader believes that the member is up to date, so it would repeat nothing.
#[test]
fn a_member_of_an_idle_group_catches_up_despite_the_loss_of_any_message() {
    through(WayIn::DRIVERS, |way_in| {
        for lost in 0..30 {
            let mut cluster = Cluster::new(way_in, &ALL);
            cluster.elect(LEADER);
            let backup = backup(&mut cluster);
            cluster.commit(LOST);
            cluster.start_on(VICTIM, backup).unwrap();
            let mut count = 0..;
            for _ in 0..10 * TIMEOUT {
                if cluster.member(VICTIM).is_marked() {
                    cluster.tick();
                    cluster.deliver_until(|m| [m.from, m.to].contains(&VICTIM) && count.next() == Some(lost));
                    cluster.settle();
                }
            }
            let victim = cluster.member(VICTIM);
            assert!(victim.app.has(LOST) && !victim.is_marked(), "without message {lost}");
        }
    });
}

/// The leader has committed entries 2 to 10 with the victim alone, whose directory is then emptied.
/// Each command has at least this many bytes.
fn after_a_wipe_of_ten_entries(way_in: WayIn, bytes: usize) -> Cluster {
    let tuning = |id| Tuning { max_message_size: 4 << 10, ..Tuning::staggered(id) };
    let mut cluster = Cluster::tuned(way_in, &ALL, tuning);
    cluster.elect(LEADER);
    cluster.cut_off = [LAGGING].into();
    for index in 2..=10 {
        cluster.propose(LEADER, &format!("{index:bytes$}"));
    }
    assert_eq!(cluster.member(LEADER).status().commit, 10);
    cluster.add(VICTIM, conf(&ALL));
    cluster
}

/// Ticks only the leader, until it has sent a heartbeat.
fn heartbeat_round(cluster: &mut Cluster) {
    for _ in 0..2 {
        cluster.give(LEADER, Input::Tick);
        cluster.settle();
    }
}

/// The negative control of this module: without a proof, the same steps lose committed entries.
#[test]
fn a_loss_that_nothing_reveals_loses_committed_entries() {
    through(WayIn::ALL, |way_in| {
        let mut cluster = after_a_wipe_of_ten_entries(way_in, 1);
        assert_eq!(cluster.member(VICTIM).mark(), None);
        cluster.running.remove(&LEADER);
        cluster.cut_off.clear();
        // The cluster's own check would notice the loss.
        cluster.committed.clear();
        cluster.pass(3 * TIMEOUT);
        let lagging = cluster.member(LAGGING);
        assert!(lagging.is_leader() && lagging.status().last < 10, "{:?}", lagging.status());
    });
}

/// The vote was granted before the proof arrived.
#[test]
fn a_proof_withdraws_a_vote_that_has_not_been_sent() {
    through(WayIn::DRIVERS, |way_in| {
        for has_begun_work in [false, true] {
            let mut cluster = after_a_wipe(way_in, &ALL);
            let proof = next_heartbeat(&mut cluster, LEADER);
            // Without pre-votes, the other member asks for real votes.
            cluster.tuning = Tuning::without_leases;
            cluster.restart(LAGGING);
            let victim = cluster.member(VICTIM);
            victim.step(message(MessageType::MsgRequestVote, LAGGING, VICTIM, 2)).unwrap();
            if has_begun_work {
                victim.run_at(Pace::Little).unwrap();
                victim.take_messages();
            }
            victim.step(proof).unwrap_err();
            assert_eq!(victim.status().vote, Some(LAGGING), "the vote itself stays");
            // The application may tick several times before it does the work.
            for _ in 0..2 * TIMEOUT {
                victim.give(Input::Tick).unwrap();
            }
            assert_no_vote(&mut cluster);
        }
    });
}

#[test]
fn a_marked_member_forgets_a_silent_leader() {
    through(WayIn::DRIVERS, |way_in| {
        let mut cluster = Cluster::tuned(way_in, &ALL, |_| Tuning::DEFAULT);
        let victim = cluster.member(VICTIM);
        victim.step(heartbeat(LEADER, 1, 50)).unwrap_err();
        assert_eq!(victim.status().leader, Some(LEADER));
        victim.pass(TIMEOUT);
        assert_eq!((victim.status().leader, victim.status().term), (None, 1));
    });
}

/// The leader believes that the member is up to date.
#[test]
fn the_same_leader_sends_the_lost_entries_again() {
    through(WayIn::DRIVERS, |way_in| {
        // In the last case the entries do not fit in one message.
        for (is_idle, bytes) in [(true, 1), (false, 1), (true, 600)] {
            let mut cluster = after_a_wipe_of_ten_entries(way_in, bytes);
            heartbeat_round(&mut cluster);
            if !is_idle {
                cluster.propose(LEADER, "more");
            }
            (0..5).for_each(|_| heartbeat_round(&mut cluster));
            let last = if is_idle { 10 } else { 11 };
            let victim = cluster.member(VICTIM);
            assert_eq!((victim.mark(), victim.status().commit, victim.status().term), (None, last, 1));
            assert_eq!(victim.app.commands.len() as u64, last - 1);
            assert_eq!(cluster.member(LEADER).status().peers[&VICTIM].matched, last);
        }
    });
}

#[test]
fn a_snapshot_below_the_lost_index_does_not_end_the_mark() {
    through(WayIn::DRIVERS, |way_in| {
        let mut cluster = after_a_wipe_of_ten_entries(way_in, 1);
        let marked_index = |cluster: &mut Cluster| cluster.member(VICTIM).mark().map(|mark| mark.index);
        let commit = |cluster: &mut Cluster, indexes: std::ops::RangeInclusive<u64>| {
            for index in indexes {
                cluster.propose(LEADER, &index.to_string());
                heartbeat_round(cluster);
            }
        };
        cluster.cut_off = [VICTIM].into();
        // A leader keeps the entries since its previous checkpoint.
        for index in [11, 12] {
            commit(&mut cluster, index..=index);
            cluster.member(LEADER).checkpoint(0).unwrap();
        }
        commit(&mut cluster, 13..=14);
        // The victim has acknowledged up to 10. Pretend that it has acknowledged up to 20.
        cluster.member(VICTIM).step(heartbeat(LEADER, 1, 20)).unwrap_err();
        cluster.cut_off = [LAGGING].into();
        commit(&mut cluster, 15..=18);
        heartbeat_round(&mut cluster);
        let stored = cluster.member(VICTIM).storage.recovered();
        assert!(stored.first_index > 10 && cluster.member(VICTIM).status().commit == 18, "{stored:?}");
        assert_eq!(marked_index(&mut cluster), Some(20));
        cluster.restart(VICTIM);
        assert_eq!(marked_index(&mut cluster), Some(20));
        commit(&mut cluster, 19..=21);
        heartbeat_round(&mut cluster);
        assert_eq!(marked_index(&mut cluster), None);
    });
}

/// A leader that was elected without the member's vote has all committed entries.
#[test]
fn an_entry_of_a_later_leader_ends_the_mark_at_any_index() {
    through(WayIn::DRIVERS, |way_in| {
        let mut cluster = after_a_wipe_of_ten_entries(way_in, 1);
        heartbeat_round(&mut cluster);
        cluster.member(VICTIM).step(heartbeat(LEADER, 1, 1000)).unwrap_err();
        cluster.cut_off.clear();
        for _ in 0..5 {
            cluster.propose(LEADER, "more");
            cluster.pass(2);
        }
        let victim = cluster.member(VICTIM);
        assert!(victim.status().commit > 10);
        assert_eq!(victim.mark().map(|mark| (mark.index, mark.is_final)), Some((1000, true)));
        cluster.restart(LEADER);
        cluster.elect(LAGGING);
        cluster.pass(2);
        assert_eq!(cluster.member(VICTIM).mark(), None);
    });
}

#[test]
fn the_mark_of_a_restored_member_that_lacks_nothing_ends_without_a_snapshot() {
    through(WayIn::DRIVERS, |way_in| {
        for voters in [&ALL[..2], &ALL] {
            for compacting in [&[][..], &[LEADER], &[LEADER, VICTIM]] {
                let mut cluster = Cluster::new(way_in, voters);
                cluster.elect(LEADER);
                cluster.pass(2);
                for id in compacting {
                    cluster.member(*id).checkpoint(0).unwrap();
                }
                cluster.give(LEADER, Input::Unreachable(VICTIM));
                let backup = backup(&mut cluster);
                cluster.start_on(VICTIM, backup).unwrap();
                assert!(cluster.member(VICTIM).is_marked());
                let sent = cluster.watch(TIMEOUT);
                assert!(!cluster.member(VICTIM).is_marked(), "{voters:?}, {compacting:?}");
                assert!(!sent.iter().any(is_snapshot));
            }
        }
    });
}

/// The member runs on a disk image, and is the only survivor.
#[test]
fn a_recovery_from_a_lost_quorum_ends_the_mark() {
    through(WayIn::DRIVERS, |way_in| {
        let mut cluster = Cluster::new(way_in, &ALL);
        let disk = SimDisk::new();
        let log = options().first_start(true).node_id(VICTIM).open_on(on(&disk)).unwrap();
        log.create_group(GROUP, conf(&ALL)).unwrap();
        drop(log);
        cluster.start_on(VICTIM, disk.clone()).unwrap();
        cluster.elect(LEADER);
        let image = disk.kill();
        cluster.commit(LOST);
        cluster.start_on(VICTIM, image.clone()).unwrap();
        let proof = next_heartbeat(&mut cluster, LEADER);
        let victim = cluster.member(VICTIM);
        victim.step(proof).unwrap_err();
        victim.run().unwrap();
        assert!(victim.is_marked());
        victim.give(Input::Campaign).unwrap_err();

        let left = image.kill();
        let survey = Survey::of(&on(&left), &options()).unwrap();
        let recovery = survey.replica(GROUP).unwrap().recovery(&NewMembers::voters([VICTIM])).unwrap();
        survey.apply(&[recovery], None).unwrap();
        cluster.start_on(VICTIM, left).unwrap();
        let survivor = cluster.member(VICTIM);
        // The first call does nothing, because the forced change is not applied yet.
        for _ in 0..2 {
            survivor.give(Input::Campaign).unwrap();
            survivor.run().unwrap();
        }
        assert!(survivor.is_leader());
    });
}
