//! Foundings on slow disks. These tests run in real time, because a paused clock does not advance
//! while a thread blocks.

use std::sync::Arc;
use std::time::Duration;

use seawall::Options;
use seawall::io::sim::SimDisk;
use seawall::raft::{RaftLog, RaftOptions};
use seawall_replica::{Host, Partitions, StreamState};
use seawall_test_support::gated_disk::{Gate, HangingDisk};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::cluster::{Cluster, GROUP, address};
use crate::init::{LONG, planned};

struct GatedHost {
    host: Host,
    partitions: Partitions<StreamState>,
    gate: Arc<Gate>,
}

async fn gated_hosts(cluster: &Cluster) -> Vec<GatedHost> {
    let mut hosts = Vec::new();
    for id in 1..=3 {
        let (disk, gate) = HangingDisk::new(Arc::new(SimDisk::new()));
        let log_options =
            RaftOptions::new().create_by_default().node_id(id).wal(Options::new().segment_size(256 << 10));
        let log = log_options.open_on(disk).unwrap();
        let options = (cluster.options)(id).timeout(LONG).transport(cluster.mesh.listen(&address(id)));
        let host = options.start(log, cluster.addresses.clone()).await.unwrap();
        let partitions = Partitions::start(&host, GROUP.., |_| StreamState::new()).await.unwrap();
        hosts.push(GatedHost { host, partitions, gate });
    }
    hosts
}

/// While the coordinator syncs the record of its first snapshot, Raft already offers that snapshot,
/// and the log is not compacted yet. A stream's snapshot then names the first entry.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_survives_its_coordinator_after_the_first_snapshot() {
    let cluster = planned(3);
    let mut hosts = gated_hosts(&cluster).await;
    hosts[0].gate.slow_down(Duration::from_millis(300));
    cluster.mesh.set_latency(&address(1), Duration::from_millis(30));
    let caller = hosts[2].partitions.clone();
    let logs = [&hosts[1], &hosts[2]].map(|it| it.host.log().unwrap());
    let last_index = |log: &RaftLog| log.group(GROUP).map_or(0, |storage| storage.recovered().last_index);
    let received = async {
        while logs.iter().all(|log| last_index(log) == 0) {
            sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::select! {
        biased;
        () = received => {}
        result = caller.init_new(GROUP, 1..=3) => panic!("{result:?}"),
    }
    cluster.mesh.cut(&address(1));
    drop(hosts.remove(0));

    // A replica does not campaign before its log has the second entry, which is the registry.
    caller.init_new(GROUP, 1..=3).await.unwrap();
    assert_eq!(caller.get(GROUP).unwrap().stream().append(&["first"]).await.unwrap(), 0..1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_takes_over_from_a_coordinator_whose_disk_creates_no_files() {
    take_over_without_files(Duration::ZERO, Duration::ZERO).await;
}

/// The coordinator's heartbeats reach the third voter between its successor's reservation and vote
/// requests.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_distant_voter_takes_over_from_a_coordinator_that_still_sends_heartbeats() {
    take_over_without_files(Duration::from_millis(150), Duration::ZERO).await;
}

/// The coordinator is elected again meanwhile, and the successor's log has grown.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_takes_over_again_after_an_outage_as_the_first_leader() {
    take_over_without_files(Duration::from_millis(150), Duration::from_secs(3)).await;
}

/// The coordinator cannot save its first snapshot. Its log has no pending write, so only the
/// preallocation of a segment shows the stall. The successor's outage begins with its election.
async fn take_over_without_files(latency_of_successor: Duration, outage: Duration) {
    let cluster = planned(3);
    cluster.mesh.set_latency(&address(2), latency_of_successor);
    let hosts = gated_hosts(&cluster).await;
    // Hosts connect on demand, and a founding leaves out one that is late: a second fault.
    for GatedHost { host, .. } in &hosts {
        drop(host.locate(u64::MAX).await);
    }
    let GatedHost { partitions, gate, .. } = &hosts[0];
    partitions.init_new(GROUP + 1, [1]).await.unwrap();
    let filler = partitions.get(GROUP + 1).unwrap().stream();
    // Only segments and snapshots have such names. An identity file would show the stall too.
    gate.close("create", "00000000");
    while gate.hanging() == 0 {
        filler.append(&[[0; 4000]]).await.unwrap();
        sleep(Duration::from_millis(5)).await;
    }
    let cut_off = async {
        if !outage.is_zero() {
            while !hosts[1].partitions.get(GROUP).is_some_and(|it| it.is_leader()) {
                sleep(Duration::from_millis(2)).await;
            }
            cluster.mesh.cut(&address(2));
            sleep(outage).await;
            cluster.mesh.heal();
        }
        std::future::pending().await
    };
    let founded = tokio::select! {
        founded = hosts[2].partitions.init_new(GROUP, 1..=3) => founded,
        () = cut_off => unreachable!(),
    };
    gate.open();
    founded.unwrap();
    assert_eq!(hosts[2].partitions.get(GROUP).unwrap().stream().append(&["first"]).await.unwrap(), 0..1);
}

/// A coordinator that runs on an old image of its disk would lose acknowledged commands if the
/// empty voter elected it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_the_founding_an_empty_voter_stays_with_its_leader() {
    let cluster = planned(3);
    let hosts = gated_hosts(&cluster).await;
    for GatedHost { host, .. } in &hosts {
        drop(host.locate(u64::MAX).await);
    }
    // The third voter cannot sync its first snapshot, so it stays empty and reserved.
    hosts[2].gate.close("fsync", "00000000");
    hosts[1].partitions.init_new(GROUP, 1..=3).await.unwrap();
    let [coordinator, leader] = [0, 1].map(|number| hosts[number].partitions.get(GROUP).unwrap());
    leader.transfer_leader(2).await.unwrap();
    coordinator.stream().append(&["first"]).await.unwrap();
    cluster.mesh.cut_between(&address(1), &address(2));
    let mut view = coordinator.watch();
    let elected = timeout(Duration::from_secs(6), view.wait_for(|view| view.leader == Some(1))).await.is_ok();
    hosts[2].gate.open();
    assert!(!elected, "the coordinator has deposed a leader that the voter still hears");
}

/// Runs a founding while a host's disk is so slow under load that it always has a write that is old
/// enough to count as stalled.
async fn with_slow_disk<T>(slow: &GatedHost, founding: impl Future<Output = T>) -> T {
    slow.partitions.init_new(GROUP + 1, [slow.host.id()]).await.unwrap();
    let stream = slow.partitions.get(GROUP + 1).unwrap().stream();
    slow.gate.slow_down(Duration::from_millis(2200));
    let load = async {
        let mut appends = JoinSet::new();
        loop {
            let stream = stream.clone();
            appends.spawn(async move { stream.append(&["load"]).await });
            sleep(Duration::from_millis(200)).await;
        }
    };
    let founding = async {
        sleep(Duration::from_secs(3)).await;
        founding.await
    };
    let result = tokio::select! {
        result = founding => result,
        () = load => unreachable!(),
    };
    slow.gate.slow_down(Duration::ZERO);
    result
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_founding_that_needs_a_slow_voter_waits_for_it() {
    let cluster = planned(3);
    let hosts = gated_hosts(&cluster).await;
    assert!(with_slow_disk(&hosts[2], hosts[0].host.init(GROUP, 1..=3)).await.unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_host_founds_a_group_of_which_it_is_the_only_voter() {
    let cluster = planned(3);
    let hosts = gated_hosts(&cluster).await;
    let GatedHost { host, partitions, .. } = &hosts[0];
    let founding = async { tokio::join!(host.init(GROUP, [1]), partitions.init_new(GROUP + 10, [1])) };
    let (by_all_hosts, by_majority) = with_slow_disk(&hosts[0], founding).await;
    assert!(by_all_hosts.unwrap() && by_majority.unwrap());
}

/// The registry lacks the replica that such a voter reserves after it has reported the stall.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_whose_reservation_came_too_late_joins_and_votes() {
    let cluster = planned(3);
    let mut hosts = gated_hosts(&cluster).await;
    assert!(with_slow_disk(&hosts[2], hosts[0].partitions.init_new(GROUP, 1..=3)).await.unwrap());
    let stream = hosts[1].partitions.get(GROUP).unwrap().stream();
    assert_eq!(stream.append(&["first"]).await.unwrap(), 0..1);
    sleep(Duration::from_secs(8)).await;
    hosts.remove(0).host.shutdown().await;
    assert_eq!(stream.append(&["second"]).await.unwrap(), 1..2);
}
