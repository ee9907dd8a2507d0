//! Scripted cases of a member that has lost data, and of the end of its mark.

use raft::eraftpb::{Message, MessageType};
use seawall::io::sim::SimDisk;
use seawall_test_support::raft::conf;

use super::ways::{LOST, on};
use super::{ALL, LAGGING, LEADER, VICTIM};
use crate::harness::{Cluster, Input, Pace, TIMEOUT, WayIn, through};

/// The leader has committed [`LOST`] with the victim alone, whose directory is then emptied.
fn after_a_wipe(way_in: WayIn, initial_members: &[u64]) -> Cluster {
    let mut cluster = Cluster::new(way_in, &ALL);
    cluster.elect(LEADER);
    cluster.cut_off = [LAGGING].into();
    cluster.commit(LOST);
    cluster.add(VICTIM, conf(initial_members));
    cluster
}

fn backup(cluster: &mut Cluster) -> SimDisk {
    let backup = SimDisk::new();
    cluster.member(VICTIM).storage.log().backup_on(on(&backup)).unwrap();
    backup
}

/// Takes the leader's next heartbeat for the victim out of the network.
fn next_heartbeat(cluster: &mut Cluster) -> Message {
    loop {
        cluster.give(LEADER, Input::Tick);
        let is_wanted = |m: &Message| m.to == VICTIM && m.get_msg_type() == MessageType::MsgHeartbeat;
        if let Some(heartbeat) = cluster.deliver_until(is_wanted) {
            return heartbeat;
        }
    }
}

/// Cuts the leader off. Together, the two others would elect a leader that lacks [`LOST`].
fn assert_no_vote(cluster: &mut Cluster) {
    use MessageType::{MsgRequestPreVote, MsgRequestPreVoteResponse, MsgRequestVote, MsgRequestVoteResponse};
    let votes = [MsgRequestPreVote, MsgRequestPreVoteResponse, MsgRequestVote, MsgRequestVoteResponse];
    cluster.cut_off = [LEADER].into();
    cluster.member(VICTIM).give(Input::Campaign).unwrap_err();
    let mut requests = 0;
    for _ in 0..5 * TIMEOUT {
        cluster.tick();
        let vote = cluster.deliver_until(|message| {
            let is_vote = votes.contains(&message.get_msg_type()) && !message.reject;
            requests += u64::from(is_vote && message.from == LAGGING);
            is_vote && message.from == VICTIM
        });
        assert_eq!(vote, None);
    }
    assert!(requests > 5);
}

/// With the leader, the victim catches up. It can then replace that leader.
fn assert_catches_up(cluster: &mut Cluster) {
    cluster.cut_off.clear();
    cluster.commit("with all members");
    cluster.pass(TIMEOUT);
    cluster.restart(VICTIM);
    let leader = cluster.commit("after a restart");
    assert!(!cluster.member(VICTIM).is_marked() && cluster.member(VICTIM).app.has(LOST));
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
                let proof = next_heartbeat(&mut cluster);
                // The leader sent this one before the victim had acknowledged anything.
                let older = Message { commit: 0, ..proof.clone() };
                cluster.member(VICTIM).step(proof).unwrap_err();
                cluster.deliver(older, Pace::All);
                if restarts {
                    cluster.restart(VICTIM);
                }
                assert_no_vote(&mut cluster);
                assert_catches_up(&mut cluster);
            }
        }
    });
}

/// The first leader reaches only the victim, which has forgotten that it helped to replace it.
#[test]
fn a_member_that_lost_data_does_not_help_a_deposed_leader_to_commit() {
    through(WayIn::DRIVERS, |way_in| {
        let mut cluster = Cluster::new(way_in, &ALL);
        cluster.elect(LEADER);
        let backup = backup(&mut cluster);
        // A restart ends the lease of the first leader, which gets no ticks meanwhile.
        cluster.cut_off = [LEADER].into();
        cluster.restart(VICTIM);
        cluster.restart(LAGGING);
        cluster.elect(LAGGING);
        cluster.give(LAGGING, Input::Propose(LOST.into()));
        cluster.settle();
        assert!(cluster.member(LAGGING).app.has(LOST));

        cluster.start_on(VICTIM, backup).unwrap();
        cluster.cut_off = [LAGGING].into();
        cluster.give(LEADER, Input::Propose(b"of the deposed leader".into()));
        cluster.pass(5 * TIMEOUT);
        assert!(cluster.member(LEADER).app.commands.is_empty() && cluster.member(VICTIM).is_marked());
        assert_catches_up(&mut cluster);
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
