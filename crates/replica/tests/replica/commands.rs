//! Each command is applied once, whatever happens to messages and members.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use seawall::Options;
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall_replica::{Error, HostOptions, Proposal};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::cluster::{
    Cluster, FILL, GROUP, Journal, Note, POISON, Server, UNREADABLE, address, fill, found, log_options, once,
    others, outcome, start_syncing, status_when,
};
use crate::mesh::Faults;

fn sorted(mut journal: Vec<u64>) -> Vec<u64> {
    journal.sort_unstable();
    journal
}

#[tokio::test(start_paused = true)]
async fn every_member_answers_and_reads_what_was_answered() {
    let cluster = Cluster::of_three(1).await;
    for id in 1..=3 {
        assert_eq!(cluster.replica(id).propose(Note(id, 0)).await.unwrap(), 1);
        for reader in 1..=3 {
            assert_eq!(cluster.replica(reader).read(|journal| journal.0.len()).await.unwrap() as u64, id);
        }
    }
    let replica = cluster.replica(2);
    assert_eq!(replica.read_within(Duration::from_mins(1), |journal| journal.0.len()).await.unwrap(), 3);
    assert_eq!(cluster.journal().await, [1, 2, 3]);
}

#[tokio::test(start_paused = true)]
async fn an_append_that_is_read_together_with_an_invalid_frame_is_stored() {
    let cluster = Cluster::of_three(1).await;
    let leader = cluster.settle().await;
    let command = u64::from_le_bytes(*b"farewell");
    cluster.mesh.garble_after(command.to_le_bytes());
    let _proposal = cluster.replica(leader).submit(Note(command, 0)).unwrap();
    let follower = cluster.replica(others(leader).0);
    status_when(follower, |status| status.leader.is_some_and(|id| id != leader)).await;
    assert_eq!(follower.read(|journal| journal.0.clone()).await.unwrap(), [command]);
}

#[tokio::test(start_paused = true)]
async fn messages_are_lost_duplicated_and_reordered() {
    for seed in 0..3 {
        let cluster = Cluster::of_three(seed).await;
        cluster.leader().await;
        cluster.mesh.set_faults(Faults { lost: 10, repeated: 10, late: 10 });
        let mut clients = JoinSet::new();
        for command in 0..100 {
            clients.spawn(once(cluster.replica(1 + command % 3).clone(), command));
        }
        while let Some(done) = clients.join_next().await {
            done.unwrap().unwrap();
        }
        cluster.mesh.heal();
        assert_eq!(sorted(cluster.journal().await), (0..100).collect::<Vec<_>>(), "seed {seed}");
    }
}

/// The round trip to the leader is longer than the interval at which a read is retried.
#[tokio::test(start_paused = true)]
async fn a_member_that_is_far_away_reads() {
    let cluster = Cluster::of_three(21).await;
    let leader = cluster.leader().await;
    let far = 1 + leader % 3;
    cluster.mesh.set_latency(&address(far), Duration::from_millis(400));
    for command in 0..3 {
        cluster.replica(leader).propose(Note(command, 0)).await.unwrap();
        let read = cluster.replica(far).read(|journal| journal.0.len() as u64).await;
        assert_eq!(read.unwrap(), command + 1);
    }
}

/// Leaders lose power in turn, also between commit and answer, while a surviving member has
/// proposals pending.
#[tokio::test(start_paused = true)]
async fn leaders_lose_power() {
    let mut cluster = Cluster::of_three(3).await;
    let mut clients = JoinSet::new();
    let mut commands = 0;
    for round in 0..6 {
        let leader = cluster.leader().await;
        let survivor = 1 + leader % 3;
        for _ in 0..20 {
            clients.spawn(once(cluster.replica(survivor).clone(), commands));
            commands += 1;
        }
        // Some commands are in flight and some are committed.
        tokio::time::sleep(Duration::from_millis(round)).await;
        let disk = cluster.kill(leader, CrashStyle::Chaos(round));
        while let Some(done) = clients.join_next().await {
            done.unwrap().unwrap();
        }
        cluster.start(leader, disk).await;
    }
    assert_eq!(sorted(cluster.journal().await), (0..commands).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn a_command_that_is_tried_again_is_applied_once() {
    let cluster = Cluster::of_three(4).await;
    let leader = cluster.leader().await;
    let cut_off = cluster.replica(1 + leader % 3).within(Duration::from_secs(1));
    cut_off.propose(Note(1, 0)).await.unwrap();
    cluster.mesh.cut(&address(1 + leader % 3));
    let mut proposal = cut_off.submit(Note(2, 0)).unwrap();
    let e = proposal.answer().await.unwrap_err();
    assert!(matches!(e, Error::Undecided { .. }) && e.is_transient() && !e.had_no_effect(), "{e}");
    // By now it knows that it has no leader, so this command is never sent.
    tokio::time::sleep(Duration::from_secs(3)).await;
    let e = cut_off.propose(Note(3, 0)).await.unwrap_err();
    assert!(matches!(e, Error::Unavailable { .. }) && e.had_no_effect(), "{e}");
    cluster.mesh.heal();
    let again = tokio::time::timeout(Duration::from_mins(1), async {
        loop {
            if let Ok(count) = proposal.answer().await {
                return count;
            }
        }
    });
    assert_eq!(again.await.unwrap(), 1);
    assert_eq!(cluster.journal().await, [1, 2]);
}

/// Proposes 1 at this member, and partitions the member after the leader has received the command
/// but before it is committed.
async fn submit_and_cut_off(cluster: &Cluster, proposer: u64) -> Proposal<Journal> {
    let proposal = cluster.replica(proposer).submit(Note(1, 0)).unwrap();
    for _ in 0..1000 {
        tokio::task::yield_now().await;
    }
    cluster.mesh.cut(&address(proposer));
    proposal
}

/// The next leader already has the command, and receives a second copy.
#[tokio::test(start_paused = true)]
async fn a_leader_dies_between_commit_and_answer() {
    let mut cluster = Cluster::of_three(8).await;
    let leader = cluster.leader().await;
    let proposer = 1 + leader % 3;
    cluster.replica(proposer).propose(Note(0, 0)).await.unwrap();
    let mut proposal = submit_and_cut_off(&cluster, proposer).await;
    while cluster.replica(leader).read_within(Duration::MAX, |journal| journal.0.len()).await.unwrap() < 2 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    cluster.kill(leader, CrashStyle::LoseAll);
    cluster.mesh.heal();
    while let Err(e) = proposal.answer().await {
        assert!(e.is_transient(), "{e}");
    }
    once(cluster.replica(proposer).clone(), 2).await.unwrap();
    assert_eq!(cluster.journal().await, [0, 1, 2]);
}

/// The command's entry is compacted before the proposer returns, so the answer comes from a
/// snapshot.
#[tokio::test(start_paused = true)]
async fn a_snapshot_answers_a_proposer_that_was_cut_off() {
    let cluster = Cluster::of_three(6).await;
    let leader = cluster.leader().await;
    let proposer = 1 + leader % 3;
    cluster.replica(proposer).propose(Note(0, 0)).await.unwrap();
    let mut proposal = submit_and_cut_off(&cluster, proposer).await;
    fill(cluster.replica(leader), 10).await;
    assert!(
        cluster.replica(proposer).read_within(Duration::MAX, |journal| journal.0.len() == 1).await.unwrap()
    );
    cluster.mesh.heal();
    assert_eq!(proposal.answer().await.unwrap(), 1);
    assert_eq!(cluster.journal().await.len() as u64, FILL + 2);
}

/// The group remembers 64 sessions. A replica whose idle session was evicted continues with a new
/// one.
#[tokio::test(start_paused = true)]
async fn an_evicted_proposer_starts_a_new_session() {
    let mut cluster = Cluster::of_three(7).await;
    let quiet = cluster.replica(1).clone();
    quiet.propose(Note(0, 0)).await.unwrap();
    for run in 1..=70 {
        let disk = cluster.kill(3, CrashStyle::KeepAll);
        cluster.start(3, disk).await;
        once(cluster.replica(3).clone(), run).await.unwrap();
    }
    once(quiet, 71).await.unwrap();
    assert_eq!(cluster.journal().await, (0..=71).collect::<Vec<_>>());
}

/// While a proposer is partitioned, its session is evicted and a snapshot replaces the entries. It
/// gets `Forgotten`, and reads the state to learn the outcomes.
#[tokio::test(start_paused = true)]
async fn a_proposer_evicted_during_a_partition_reads_the_state() {
    let mut cluster = Cluster::of_three(11).await;
    let leader = cluster.leader().await;
    let proposer = 1 + leader % 3;
    let other = 1 + (leader + 1) % 3;
    let replica = cluster.replica(proposer).clone();
    replica.propose(Note(0, 0)).await.unwrap();
    let arrived = submit_and_cut_off(&cluster, proposer).await;
    let lost = replica.submit(Note(2, 0)).unwrap();
    for run in 1..=70 {
        let disk = cluster.kill(other, CrashStyle::KeepAll);
        cluster.start(other, disk).await;
        once(cluster.replica(other).clone(), 10 + run).await.unwrap();
    }
    fill(cluster.replica(leader), 100).await;
    cluster.mesh.heal();
    for proposal in [arrived, lost] {
        let e = outcome(proposal).await.unwrap_err();
        assert_matches!(e, Error::Forgotten { .. });
    }
    let applied = replica.read(|journal| [1, 2].map(|command| journal.0.contains(&command))).await.unwrap();
    assert_eq!(applied, [true, false]);
    once(replica, 2).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_host_is_shut_down_while_a_command_has_no_answer() {
    let mut cluster = Cluster::of_three(12).await;
    let stopping = 1 + cluster.leader().await % 3;
    cluster.mesh.cut(&address(stopping));
    let Server { host, replica, syncing: _syncing, .. } = cluster.servers.remove(&stopping).unwrap();
    let waiting = tokio::spawn(outcome(replica.submit(Note(1, 0)).unwrap()));
    // A signal handler and the end of `main` may both shut the host down.
    tokio::join!(host.clone().shutdown(), host.shutdown());
    let e = waiting.await.unwrap().unwrap_err();
    assert_matches!(e, Error::Stopped { .. });
    // A retry loop ends too.
    assert!(!replica.propose(Note(2, 0)).await.unwrap_err().is_transient());
    assert!(!replica.read(|_| ()).await.unwrap_err().is_transient());
}

#[tokio::test(start_paused = true)]
async fn a_broken_state_machine_ends_its_replica_only() {
    for (command, why) in [
        (POISON, "a command that the state machine does not survive"),
        (UNREADABLE, "a command whose decoder has a fault"),
    ] {
        let cluster = Cluster::of_three(5).await;
        let host = &cluster.servers[&1].host;
        let other = found(host, 8, [1], Journal::default()).await;
        let e = cluster.replica(1).propose(Note(command, 0)).await.unwrap_err();
        assert!(e.to_string().contains(why), "{e}");
        assert_matches!(cluster.replica(1).propose(Note(1, 0)).await, Err(Error::Failed { .. }));
        assert_matches!(cluster.replica(1).ended().await, Error::Failed { .. });
        assert_eq!(other.propose(Note(1, 0)).await.unwrap(), 1);
    }
}

/// A follower's node takes half a segment before it must write, and here more arrives at once.
#[tokio::test(start_paused = true)]
async fn a_follower_that_lacks_many_segments_catches_up_in_few_round_trips() {
    let mut cluster = Cluster::new(1, |_| HostOptions::new());
    for id in 1..=3 {
        let disk = SimDisk::new();
        let small_segments = Options::new().threads(false).segment_size(32 << 10);
        let log = log_options(Some(id)).wal(small_segments).open_on(Arc::new(disk.clone())).unwrap();
        let syncing = start_syncing(&log);
        let options = HostOptions::new().transport(cluster.mesh.listen(&address(id)));
        let host = options.start(log, cluster.addresses.clone()).await.unwrap();
        let replica = match id {
            3 => found(&host, GROUP, 1..=3, Journal::default()).await,
            _ => host.open(GROUP, Journal::default()).await.unwrap(),
        };
        cluster.servers.insert(id, Server { host, replica, disk, syncing });
    }
    let leader = cluster.settle().await;
    let (follower, _) = others(leader);
    cluster.mesh.cut(&address(follower));
    for number in 0..400 {
        outcome(cluster.replica(leader).submit(Note(number, 4000)).unwrap()).await.unwrap();
    }
    let commit = cluster.replica(leader).status().await.unwrap().node.commit;
    cluster.mesh.set_latency(&address(follower), Duration::from_millis(100));
    cluster.mesh.heal();
    let began = Instant::now();
    status_when(cluster.replica(follower), |status| status.node.applied >= commit).await;
    assert!(began.elapsed() < Duration::from_secs(4), "{:?}", began.elapsed());
}
