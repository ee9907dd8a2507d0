//! A group that a repair has dropped with its vote casts no second one.

use std::sync::Arc;
use std::time::Duration;

use openraft::Config;
use openraft::storage::RaftLogStorage as _;
use seawall::Options;
use seawall::groups::repair::DropPlan;
use seawall::io::Disk;
use seawall::io::sim::SimDisk;
use seawall_openraft::{Log, LogOptions};

use crate::copy::{copy, other};
use crate::isolated::{self, Member, grants, heartbeat};
use crate::support::Nodes;
use crate::support::version::{Failure, StateMachine, Vote, append, entry, id, read_vote};

/// Opens a log without a node id, as earlier releases created them.
fn open(disk: &SimDisk) -> seawall_openraft::Result<Log> {
    let options = Options::new().segment_size(64 << 10).threads(false).mmap(false);
    if disk.files().is_empty() {
        seawall::groups::GroupOptions::new().wal(options.clone()).open_on(Arc::new(disk.clone()))?.close()?;
    }
    Ok(LogOptions::new().wal(options).open_on(Arc::new(disk.clone()))?.first_start())
}

/// A log in which a repair has dropped group 1.
async fn with_dropped_group() -> SimDisk {
    let disk = SimDisk::new();
    let log = open(&disk).unwrap();
    drop(other(&log).await);
    log.close().await.unwrap();
    // The corrupt segment must have its footer.
    let log = open(&disk).unwrap();
    drop(copy(&log, 2, &mut log.group::<Nodes>(1).await.unwrap()).await.unwrap());
    log.close().await.unwrap();
    let disk = disk.kill();
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let view = seawall::LogView::open_on(&shared).unwrap();
    let corrupt = view.segments().iter().find_map(|segment| {
        let mut bytes = disk.contents(segment.file_name())?;
        let at = bytes.windows(12).position(|part| part == b"100100100100")?;
        bytes[at] ^= 1;
        Some((segment.file_name().to_owned(), bytes))
    });
    drop(view);
    let (name, bytes) = corrupt.unwrap();
    disk.put(&name, bytes);
    DropPlan::of(&shared, &Options::new().threads(false)).unwrap().apply(None).unwrap();
    disk
}

/// Whether the store of group 1 accepts the last of these votes, after the earlier ones.
async fn saves(log: Log, is_founder: bool, votes: &[Vote]) -> bool {
    let mut store = log.first_start().group::<Nodes>(1).await.unwrap();
    if is_founder {
        drop(append(&log, &mut store, vec![entry(id(0, 0, 0), "members".to_owned())]).await.unwrap());
    }
    let (last, earlier) = votes.split_last().unwrap();
    for vote in earlier {
        store.save_vote(vote).await.unwrap();
    }
    let Err(refused) = store.save_vote(last).await else { return true };
    assert!(refused.to_string().contains("a repair has dropped it"), "{refused}");
    assert_eq!(read_vote(&mut store).await.unwrap().as_ref(), earlier.last());
    false
}

#[tokio::test]
async fn a_dropped_group_grants_no_vote_before_it_has_had_a_leader() {
    let disk = with_dropped_group().await;
    let log = || open(&disk.kill()).unwrap();
    assert!(!saves(log(), false, &[Vote::new(1, 2)]).await);
    assert!(!saves(log(), false, &[Vote::new(3, 2)]).await);
    // The application initializes its node at every start.
    assert!(!saves(log(), true, &[Vote::new(3, 2)]).await);
    // A follower that lags could elect the member in a later term.
    for next in [Vote::new(1, 2), Vote::new(2, 1), Vote::new_committed(3, 1), Vote::new_committed(3, 2)] {
        assert!(!saves(log(), true, &[Vote::new(1, 1), next]).await, "{next}");
    }
    log().group::<Nodes>(3).await.unwrap().save_vote(&Vote::new(3, 2)).await.unwrap();

    // The way out that the error names.
    let disk = disk.kill();
    disk.remove("dropped-group-1.term-0.commit-0.members").unwrap();
    assert!(saves(open(&disk).unwrap(), false, &[Vote::new(3, 2)]).await);
}

#[tokio::test]
async fn an_only_voter_and_a_new_member_start_afresh() {
    let disk = with_dropped_group().await;
    let log = || open(&disk.kill()).unwrap();
    let log_of_node_1 = || {
        let options = Options::new().threads(false).mmap(false);
        LogOptions::new().wal(options).node_id(1).open_on(Arc::new(disk.kill())).unwrap()
    };
    let alone = [Vote::new(1, 1), Vote::new_committed(1, 1), Vote::new(2, 2)];
    assert!(saves(log(), true, &alone).await);
    assert!(saves(log_of_node_1(), true, &alone).await);

    let following = [Vote::new_committed(3, 5), Vote::new(4, 2)];
    assert!(saves(log(), false, &following).await);
    assert!(!saves(log_of_node_1(), false, &following[..1]).await);

    // No commit was saved, so only the vote shows that the group has had a leader.
    let grown = [Vote::new(1, 1), Vote::new_committed(1, 1), Vote::new(2, 2), Vote::new_committed(2, 2)];
    assert!(saves(log_of_node_1(), true, &grown).await);
}

/// Starts node 1 on a copy of the disk. It campaigns only when it is initialized.
async fn started(disk: &SimDisk, options: LogOptions, machine: StateMachine) -> (Log, Member) {
    let log = options
        .durable_state_machines(true)
        .wal(Options::new().mmap(false))
        .open_on(Arc::new(disk.kill()))
        .unwrap();
    let config = Config { enable_elect: false, ..Config::default() };
    let member = isolated::start(1, config, log.first_start().group(1).await.unwrap(), machine).await;
    (log, member)
}

fn of_node_1() -> LogOptions {
    LogOptions::new().node_id(1)
}

async fn initialize(member: &Member, voters: &[u64]) {
    isolated::initialize(member, voters.iter().map(|id| (*id, Default::default())).collect()).await;
}

/// Waits until the leases of a new member and of its leader have expired.
async fn outlast_leases() {
    tokio::time::sleep(Duration::from_millis(2 * Config::default().election_timeout_max)).await;
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(outcome: Result<T, Failure>) {
    let refused = outcome.unwrap_err();
    assert!(refused.to_string().contains("a repair has dropped it"), "{refused}");
}

#[tokio::test]
async fn a_raft_of_an_only_voter_commits_again() {
    let disk = with_dropped_group().await;
    for options in [LogOptions::new(), of_node_1()] {
        let (_log, member) = started(&disk, options, StateMachine::default()).await;
        initialize(&member, &[1]).await;
        member.wait(Some(Duration::from_secs(60))).current_leader(1, "its election").await.unwrap();
        member.client_write("a command".to_owned()).await.unwrap();
    }
}

#[tokio::test]
async fn a_raft_of_a_new_member_follows_and_then_votes() {
    let disk = with_dropped_group().await;
    let (_log, member) = started(&disk, LogOptions::new(), StateMachine::default()).await;
    heartbeat(&member, Vote::new_committed(3, 5)).await.unwrap();
    outlast_leases().await;
    assert!(grants(&member, Vote::new(4, 2), id(3, 5, 700)).await.unwrap());
}

/// The leader fails before the member has learned of a commit, and so does the first candidate.
#[tokio::test]
async fn a_raft_of_a_new_member_votes_in_a_second_election() {
    let disk = with_dropped_group().await;
    let (_log, member) = started(&disk, LogOptions::new(), StateMachine::default()).await;
    heartbeat(&member, Vote::new_committed(3, 5)).await.unwrap();
    for vote in [Vote::new(4, 2), Vote::new(5, 3)] {
        outlast_leases().await;
        assert!(grants(&member, vote, id(3, 5, 700)).await.unwrap());
    }
}

/// The candidate has been dropped too, so it campaigns in term 1 with all that it had applied.
#[tokio::test]
async fn a_raft_of_the_old_member_does_not_elect_another_dropped_member() {
    let disk = with_dropped_group().await;
    let machine = StateMachine::default();
    machine.set_applied(id(3, 2, 40));
    let (_log, member) = started(&disk, of_node_1(), machine).await;
    outlast_leases().await;
    assert_refused(grants(&member, Vote::new(1, 3), id(3, 2, 40)).await);
}

/// The member may be empty, be initialized at every start, or have a state machine that is durable.
#[tokio::test]
async fn a_raft_of_the_old_member_neither_votes_nor_follows() {
    let disk = with_dropped_group().await;
    for case in ["empty", "initialized", "durable"] {
        for vote in [Vote::new(3, 2), Vote::new_committed(3, 2), Vote::new_committed(1, 2)] {
            let machine = StateMachine::default();
            if case == "durable" {
                machine.set_applied(id(1, 2, 40));
            }
            let (_log, member) = started(&disk, of_node_1(), machine).await;
            if case == "initialized" {
                initialize(&member, &[1, 2, 3]).await;
            }
            if vote.is_committed() {
                assert_refused(heartbeat(&member, vote).await);
            } else {
                outlast_leases().await;
                assert_refused(grants(&member, vote, id(2, 2, 700)).await);
            }
        }
    }
}
