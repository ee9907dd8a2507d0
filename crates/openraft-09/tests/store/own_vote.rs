//! A restart demotes the member's own vote, and no other.

use std::sync::Arc;
use std::time::Duration;

use openraft::storage::RaftLogStorage as _;
use openraft::{Config, ServerState};
use seawall::io::sim::SimDisk;
use seawall_openraft::LogOptions;

use crate::peers::{Member, Peers, membership};
use crate::support::Nodes;
use crate::support::version::{StateMachine, Vote, append, id};

async fn vote_after_a_kill(disk: &SimDisk) -> Vote {
    let log = LogOptions::new().open_on(Arc::new(disk.kill())).unwrap();
    log.group::<Nodes>(1).await.unwrap().read_vote().await.unwrap().unwrap()
}

#[tokio::test]
async fn a_restarted_follower_keeps_its_vote() {
    let disk = SimDisk::new();
    let log = LogOptions::new().first_start(true).node_id(1).open_on(Arc::new(disk.clone())).unwrap();
    let mut store = log.group::<Nodes>(1).await.unwrap();
    // openraft uses a reader at its start, and drops it.
    drop(store.get_log_reader().await);
    store.save_vote(&Vote::new(1, 2)).await.unwrap();
    store.save_vote(&Vote::new_committed(1, 2)).await.unwrap();
    drop(append(&log, &mut store, vec![membership(id(0, 0, 0), &[1, 2, 3])]).await.unwrap());
    assert_eq!(vote_after_a_kill(&disk).await, Vote::new_committed(1, 2));
}

#[tokio::test]
async fn a_restarted_leader_holds_an_election_whatever_the_logs_node_id() {
    // The member's id, that of another member, and that of no member.
    for node_id in [1, 2, 101] {
        let disk = SimDisk::new();
        let log =
            LogOptions::new().first_start(true).node_id(node_id).open_on(Arc::new(disk.clone())).unwrap();
        let mut store = log.group::<Nodes>(1).await.unwrap();
        drop(append(&log, &mut store, vec![membership(id(0, 0, 0), &[1, 2, 3])]).await.unwrap());
        let peers = Peers::default();
        peers.accept_entries();
        let config = Arc::new(Config::default());
        let member = Member::new(1, config, peers, store, StateMachine::default()).await.unwrap();
        member.trigger().elect().await.unwrap();
        let wait = member.wait(Some(Duration::from_mins(1)));
        wait.state(ServerState::Leader, "its election").await.unwrap();
        member.client_write("a command".to_owned()).await.unwrap();

        let vote = vote_after_a_kill(&disk).await;
        assert_eq!((vote.leader_id.voted_for(), vote.committed), (Some(1), false), "node id {node_id}");
        drop(member.shutdown().await);
    }
}
