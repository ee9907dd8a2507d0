//! A call that is dropped while it waits leaves neither its task nor memory behind, and the same
//! call works afterwards. The calls wait because their host is cut off from its peers.

use std::sync::{Arc, Barrier};
use std::time::{Duration, SystemTime};

use seawall::io::sim::SimDisk;
use seawall::streams::Keep;
use seawall_replica::admin::AdminClient;
use seawall_replica::{BatchId, HostOptions, Partitions, StreamState};
use seawall_test_support::counting_allocator::allocated_without_buffers;
use seawall_test_support::raft::conf;
use seawall_test_support::task::Task;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::cluster::{Cluster, GROUP, Journal, Note, address, log_options};
use crate::mesh::Mesh;
use crate::{BLOCKING_THREADS, run_alone};

const CALLS: usize = 100;

/// The calls that have left something behind.
#[derive(Default)]
struct Leaks(Vec<String>);

impl Leaks {
    /// Drops each call after the host has had the time to act on it.
    async fn check<F: Future>(&mut self, what: &str, mut call: impl FnMut() -> F) {
        let alive = || Handle::current().metrics().num_alive_tasks();
        let mut heap = usize::MAX;
        let mut spawned = usize::MAX;
        // A leak shows in every round, and a buffer that grows to its usual size does not.
        for _ in 0..3 {
            let before = (allocated_without_buffers(), alive());
            let task = Task::new();
            let mut calls: Vec<_> = (0..CALLS).map(|_| Box::pin(call())).collect();
            for _ in 0..3 {
                calls.retain_mut(|call| !task.poll(call));
                assert!(!calls.is_empty(), "{what} does not wait");
                sleep(Duration::from_millis(20)).await;
            }
            drop(calls);
            // Longer than a call's timeout, until which a request may stay in a queue.
            sleep(Duration::from_secs(6)).await;
            if task.is_referenced() {
                self.0.push(format!("{what} keeps its task"));
            }
            heap = heap.min(allocated_without_buffers().saturating_sub(before.0));
            spawned = spawned.min(alive().saturating_sub(before.1));
        }
        if heap > 16 * CALLS || spawned > 0 {
            self.0.push(format!("{what} leaves {heap} bytes and {spawned} tasks for {CALLS} calls"));
        }
    }
}

#[test]
fn calls_of_a_replica_and_its_host() {
    run_alone(async {
        let cluster = Cluster::of_three(1).await;
        cluster.elect_first().await;
        let (host, replica) = (&cluster.servers[&2].host, cluster.replica(2));
        let partitions = Partitions::start(host, 100.., |_| Journal::default()).await.unwrap();
        cluster.mesh.cut(&address(2));
        sleep(Duration::from_secs(10)).await;
        let mut leaks = Leaks::default();
        leaks.check("propose", || replica.propose(Note(1, 100))).await;
        leaks.check("answer", || async { replica.submit(Note(1, 100))?.answer().await }).await;
        leaks.check("read", || replica.read(|_| ())).await;
        leaks.check("read_within", || replica.read_within(Duration::ZERO, |_| ())).await;
        leaks.check("wait_for", || replica.wait_for(|_| None::<()>)).await;
        leaks.check("ended", || replica.ended()).await;
        leaks.check("set_members", || replica.set_members([1, 2], [3])).await;
        leaks.check("add_learner", || replica.add_learner(4)).await;
        leaks.check("promote", || replica.promote(4)).await;
        leaks.check("remove", || replica.remove(3)).await;
        leaks.check("transfer_leader", || replica.transfer_leader(2)).await;
        leaks.check("prefer_leader", || replica.prefer_leader(Some(2))).await;
        leaks.check("set_address", || replica.set_address(3, address(3))).await;
        leaks.check("replace_member", || host.replace_member(3, 4, Duration::from_secs(5), |_| {})).await;
        leaks.check("locate", || host.locate(GROUP + 1)).await;
        leaks.check("init", || host.init(GROUP + 1, [1, 2, 3])).await;
        leaks.check("init_new", || partitions.init_new(100, [1, 2, 3])).await;
        assert_eq!(leaks.0, [""; 0]);

        cluster.mesh.heal();
        let replica = replica.within(Duration::from_mins(1));
        assert_eq!(replica.propose(Note(2, 0)).await.unwrap(), 1);
        replica.transfer_leader(3).await.unwrap();
    });
}

#[test]
fn calls_of_a_stream() {
    run_alone(async {
        let mut cluster = Cluster::empty(3, |_| HostOptions::new());
        cluster.found_with([(); 3].map(|()| StreamState::new())).await;
        cluster.elect_first().await;
        let stream = cluster.replica(2).stream();
        let producer = stream.register_producer().await.unwrap();
        stream.append(&[b"first"]).await.unwrap();
        cluster.mesh.cut(&address(2));
        sleep(Duration::from_secs(10)).await;
        let first = BatchId { producer, sequence: 0 };
        let mut leaks = Leaks::default();
        leaks.check("id", || stream.id()).await;
        leaks.check("append", || stream.append(&[b"x"])).await;
        leaks.check("append_once", || stream.append_once(first, &[b"x"])).await;
        leaks.check("register_producer", || stream.register_producer()).await;
        leaks.check("offsets", || stream.offsets()).await;
        leaks.check("wait_for", || stream.wait_for(1)).await;
        leaks.check("find_time", || stream.find_time(SystemTime::now())).await;
        leaks.check("trim", || stream.trim(Keep::all().about(0))).await;
        leaks.check("trim_before", || stream.trim_before(1)).await;
        assert_eq!(leaks.0, [""; 0]);
        abandon("read", stream.read(0, 100)).await;
        assert_eq!(stream.read(0, 100).await.unwrap().len(), 1);

        cluster.mesh.heal();
        let stream = stream.within(Duration::from_mins(1));
        assert_eq!(stream.append_once(first, &[b"second"]).await.unwrap(), 1..2);
    });
}

/// Drops a call after its first poll. That suits the calls that wait only for the host's own tasks.
async fn abandon(what: &str, call: impl Future) {
    let task = Task::new();
    task.poll(&mut Box::pin(call));
    sleep(Duration::from_secs(6)).await;
    assert!(!task.is_referenced(), "{what} keeps its task");
}

#[test]
fn a_start_that_is_dropped_at_any_point_can_be_repeated() {
    run_alone(async {
        for is_restart in [false, true] {
            let mut polls = 1;
            while drop_start_after(polls, is_restart).await {
                polls += 1;
            }
            assert!(polls > 1, "the start does not wait");
        }
    });
}

/// Occupies the pool during `poll`. A pool thread could otherwise finish before the poll looks.
fn without_blocking_threads(poll: impl FnOnce() -> bool) -> bool {
    let polled = Arc::new(Barrier::new(BLOCKING_THREADS + 1));
    for _ in 0..BLOCKING_THREADS {
        let polled = polled.clone();
        spawn_blocking(move || polled.wait());
    }
    let is_ready = poll();
    polled.wait();
    is_ready
}

/// Returns false if the start has completed within that many polls.
async fn drop_start_after(polls: usize, is_restart: bool) -> bool {
    let (mesh, disk) = (Mesh::default(), SimDisk::new());
    let start = || {
        let options = HostOptions::new().transport(mesh.listen(&address(1)));
        options.start_on(Arc::new(disk.clone()), log_options(Some(1)), [(1, address(1))])
    };
    if is_restart {
        // A group that the host does not know yet makes the start write its identity file.
        let log = log_options(Some(1)).open_on(Arc::new(disk.clone())).unwrap();
        drop(log.create_group(GROUP, conf(&[1])).unwrap());
        log.close().unwrap();
    }
    let task = Task::new();
    let mut starting = Box::pin(start());
    for _ in 0..polls {
        if without_blocking_threads(|| task.poll(&mut starting)) {
            return false;
        }
        // The paused clock advances only once the blocking work is done.
        sleep(Duration::from_millis(1)).await;
    }
    drop(starting);
    sleep(Duration::from_secs(6)).await;
    assert!(!task.is_referenced(), "the start keeps its task after {polls} polls");
    assert_eq!(Handle::current().metrics().num_alive_tasks(), 0, "after {polls} polls");
    start().await.unwrap().shutdown().await;
    true
}

#[test]
fn an_admin_call_closes_its_connection() {
    run_alone(async {
        tokio::time::resume();
        let silent_host = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = AdminClient::new(&silent_host.local_addr().unwrap().to_string());
        let task = Task::new();
        let mut call = Box::pin(client.overview());
        task.poll_pending(&mut call);
        let (mut connection, _) = silent_host.accept().await.unwrap();
        task.poll(&mut call);
        drop(call);
        assert_eq!(connection.read(&mut [0]).await.unwrap(), 0);
        tokio::time::pause();
        sleep(Duration::from_secs(1)).await;
        assert!(!task.is_referenced());
    });
}

#[test]
fn local_calls_can_be_repeated() {
    run_alone(async {
        let cluster = Cluster::of_three(1).await;
        cluster.elect_first().await;
        let (host, replica) = (&cluster.servers[&1].host, cluster.replica(1));
        abandon("status", replica.status()).await;
        replica.status().await.unwrap();
        abandon("drain", host.drain()).await;
        host.drain().await.unwrap();
        abandon("resume", host.resume()).await;
        host.resume().await.unwrap();
        abandon("stop_group", host.stop_group(GROUP)).await;
        host.stop_group(GROUP).await;
        abandon("open", host.open(GROUP, Journal::default())).await;
        host.open(GROUP, Journal::default()).await.unwrap();
        abandon("delete_group", host.delete_group(GROUP)).await;
        // The dropped call has stopped the replica, and only a started one can be deleted.
        host.stop_group(GROUP).await;
        host.open(GROUP, Journal::default()).await.unwrap();
        host.delete_group(GROUP).await.unwrap();
        let partitions = Partitions::start(host, 100.., |_| Journal::default()).await.unwrap();
        abandon("delete", partitions.delete(100)).await;
        partitions.delete(100).await.unwrap();
        drop(partitions);
        abandon("shutdown", host.clone().shutdown()).await;
        host.clone().shutdown().await;
        assert!(host.log().is_none());
    });
}
