//! With the default options, an in-memory state machine restarts with every acknowledged write.

use std::sync::Arc;
use std::time::Duration;

use openraft::storage::RaftLogStorage as _;
use openraft::{Config, ServerState};
use seawall::Options;
use seawall::io::sim::SimDisk;
use seawall_openraft::{Error, GroupStore, Log, LogOptions};

use crate::peers::{Member, Peers, install_snapshot, membership, read_barrier};
use crate::support::Nodes;
use crate::support::any_start::AnyStart as _;
use crate::support::version::{StateMachine, Vote, append, entry, id, read_vote, start};

const TIMEOUT: Option<Duration> = Some(Duration::from_mins(1));

async fn open(disk: &SimDisk, options: LogOptions) -> (Log, GroupStore<Nodes>) {
    let log = options.node_id(1).open_or_create_on(Arc::new(disk.clone())).unwrap();
    let store = log.group(1).await.unwrap();
    (log, store)
}

/// The disk of a member that was killed just after it had applied entry 50 of this leader. The
/// last commit that reached the disk is 49.
async fn killed_after_a_write(leader: u64, voters: &[u64]) -> SimDisk {
    let disk = SimDisk::new();
    // Without threads, nothing becomes durable by chance.
    let options = LogOptions::new().wal(Options::new().threads(false).mmap(false));
    let (log, mut store) = open(&disk, options).await;
    let mut entries = vec![membership(id(0, 0, 0), voters)];
    entries.extend((1..=50).map(|index| entry(id(1, leader, index), "a command")));
    drop(append(&log, &mut store, entries).await.unwrap());
    store.save_committed(Some(id(1, leader, 49))).await.unwrap();
    store.save_vote(&Vote::new_committed(1, leader)).await.unwrap();
    store.save_committed(Some(id(1, leader, 50))).await.unwrap();
    disk.kill()
}

/// Node 1, with openraft's default configuration and an empty state machine in memory.
struct Node {
    log: Log,
    member: Member,
    machine: StateMachine,
    peers: Peers,
}

impl Node {
    async fn start(disk: &SimDisk, options: LogOptions) -> Node {
        let (log, store) = open(disk, options).await;
        let machine = StateMachine::default();
        let peers = Peers::default();
        let config = Arc::new(Config::default());
        let member = Member::new(1, config, peers.clone(), store, machine.clone()).await.unwrap();
        Node { log, member, machine, peers }
    }

    async fn wait_until_it_leads(&self) {
        self.member.wait(TIMEOUT).state(ServerState::Leader, "its election").await.unwrap();
    }

    fn applied(&self) -> u64 {
        self.machine.applied().unwrap().index
    }

    async fn stop(self) {
        self.member.shutdown().await.unwrap();
        self.log.close().await.unwrap();
    }
}

#[tokio::test]
async fn a_linearizable_read_on_a_restarted_leader_sees_its_last_write() {
    let node = Node::start(&killed_after_a_write(1, &[1, 2, 3]).await, LogOptions::new()).await;
    assert_eq!(node.applied(), 49);
    node.wait_until_it_leads().await;

    // The peers confirm its leadership, but it cannot learn yet that entry 50 is committed.
    let early = tokio::time::timeout(Duration::from_millis(300), read_barrier(&node.member)).await;
    assert!(!matches!(early, Ok(Ok(()))), "a read saw {} of 50 writes", node.applied());

    node.peers.accept_entries();
    node.member.wait(TIMEOUT).applied_index_at_least(Some(50), "its last write").await.unwrap();
    read_barrier(&node.member).await.unwrap();
}

/// A restarted follower of openraft 0.9 does so at its leader's first heartbeat.
#[tokio::test]
async fn saving_the_stored_vote_again_needs_no_space() {
    let (log, mut store) = open(&killed_after_a_write(2, &[1, 2, 3]).await, LogOptions::new()).await;
    let end = log.group_log().wal().next_lsn();
    let vote = Vote::new_committed(1, 2);
    store.save_vote(&vote).await.unwrap();
    assert_eq!(log.group_log().wal().next_lsn(), end);
    assert_eq!(read_vote(&mut store).await.unwrap(), Some(vote));
}

#[tokio::test]
async fn an_in_memory_state_machine_restarts_after_openraft_has_asked_for_a_purge() {
    let disk = killed_after_a_write(1, &[1]).await;
    let node = Node::start(&disk, LogOptions::new()).await;
    node.wait_until_it_leads().await;
    for _ in 0..51 {
        let writes = (0..100).map(|n| node.member.client_write(n.to_string()));
        futures_util::future::try_join_all(writes).await.unwrap();
    }
    node.member.wait(TIMEOUT).metrics(|now| now.purged.is_some(), "the purge").await.unwrap();
    let before = node.machine.data();
    node.stop().await;

    let node = Node::start(&disk, LogOptions::new()).await;
    assert!(before.len() > 5100 && node.machine.data().starts_with(&before));
}

/// The log cannot rebuild that snapshot, and could not continue after it without a gap.
#[tokio::test]
async fn a_snapshot_that_is_installed_only_in_memory_stops_a_member_that_can_restart() {
    // The snapshot ends after the log, and at an entry that conflicts with the log.
    for last in [id(2, 3, 6000), id(2, 3, 50)] {
        let disk = killed_after_a_write(2, &[1, 2, 3]).await;
        let node = Node::start(&disk, LogOptions::new()).await;
        drop(install_snapshot(&node.member, Vote::new_committed(9, 3), last).await);
        let wait = node.member.wait(TIMEOUT);
        let stopped = wait.metrics(|now| now.running_state.is_err(), "its stop").await.unwrap();
        let why = stopped.running_state.unwrap_err().to_string();
        assert!(why.contains("durable_snapshots") && why.contains("durable_state_machines"), "{why}");
        node.log.close().await.unwrap();

        assert_eq!(Node::start(&disk, LogOptions::new()).await.applied(), 49);
    }
}

/// As a group of an earlier release may be, or one that was migrated from another store.
#[tokio::test]
async fn a_purged_group_starts_only_once_its_state_is_declared_durable() {
    let disk = killed_after_a_write(1, &[1]).await;
    let declared = LogOptions::new().durable_state_machines(true);
    let (log, mut store) = open(&disk, declared.clone()).await;
    store.purge(id(1, 1, 20)).await.unwrap();
    log.close().await.unwrap();
    let mut machine = StateMachine::default();
    machine.set_applied(id(1, 1, 20));

    let (log, mut store) = open(&disk, LogOptions::new()).await;
    let refused = start(&mut store, &mut machine).await.unwrap_err().to_string();
    assert!(refused.contains(&Error::UndeclaredPurge { group: 1, index: 20 }.to_string()), "{refused}");
    assert!(refused.contains("`LogOptions::durable_state_machines(true)`"), "{refused}");
    store.purge(id(1, 1, 30)).await.unwrap();
    assert_eq!(store.get_log_state().await.unwrap().last_purged_log_id, Some(id(1, 1, 20)));
    log.close().await.unwrap();

    let (_log, mut store) = open(&disk, declared).await;
    start(&mut store, &mut machine).await.unwrap();
}

/// The upgrade step for a durable state machine that has installed a snapshot beyond the log.
#[tokio::test]
async fn a_state_machine_that_is_ahead_of_the_log_starts_once_it_is_declared_durable() {
    let disk = killed_after_a_write(2, &[1, 2, 3]).await;
    let mut machine = StateMachine::default();
    machine.set_applied(id(2, 3, 6000));
    let (log, mut store) = open(&disk, LogOptions::new()).await;
    let refused = start(&mut store, &mut machine).await.unwrap_err();
    assert!(refused.to_string().contains("durable_state_machines"), "{refused}");
    log.close().await.unwrap();

    let (_log, mut store) = open(&disk, LogOptions::new().durable_state_machines(true)).await;
    start(&mut store, &mut machine).await.unwrap();
    assert_eq!(store.get_log_state().await.unwrap().last_purged_log_id, Some(id(2, 3, 6000)));
}

/// openraft gives a store no way to refuse one entry and continue.
#[tokio::test]
async fn an_oversized_command_stops_a_member_that_restarts_with_all_its_writes() {
    let disk = killed_after_a_write(1, &[1]).await;
    let node = Node::start(&disk, LogOptions::new()).await;
    node.wait_until_it_leads().await;
    node.member.client_write("acknowledged".to_owned()).await.unwrap();
    let before = node.machine.data();

    node.member.client_write("x".repeat(17 << 20)).await.unwrap_err();
    let wait = node.member.wait(TIMEOUT);
    let stopped = wait.metrics(|now| now.running_state.is_err(), "its stop").await.unwrap();
    let why = stopped.running_state.unwrap_err().to_string();
    assert!(why.contains("max_record_size"), "{why}");
    node.log.close().await.unwrap();

    let node = Node::start(&disk, LogOptions::new()).await;
    node.wait_until_it_leads().await;
    node.member.client_write("later".to_owned()).await.unwrap();
    assert!(node.machine.data().starts_with(&before));
}
