//! Calls that are cancelled, or made outside the host's runtime.

use std::time::Duration;

use seawall::io::sim::SimDisk;
use seawall_replica::{HostOptions, Partitions};
use tokio::time::sleep;

use crate::cluster::{self, Cluster, GROUP, Journal, address, found, once};
use crate::mesh::Mesh;

/// Polls a call a few times, and drops it.
async fn cancel<T>(call: impl Future<Output = T>, polls: u64) -> Option<T> {
    let mut call = std::pin::pin!(call);
    for _ in 0..polls {
        let polled = std::future::poll_fn(|task| std::task::Poll::Ready(call.as_mut().poll(task))).await;
        if let std::task::Poll::Ready(result) = polled {
            return Some(result);
        }
        sleep(Duration::from_millis(1)).await;
    }
    None
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_start_can_be_repeated() {
    let (host, _syncing) = cluster::host(&Mesh::default(), 1, &SimDisk::new()).await;
    for group in [GROUP, 100, 101] {
        found(&host, group, [1], Journal::default()).await;
        host.stop_group(group).await;
    }
    assert!(cancel(host.open(GROUP, Journal::default()), 1).await.is_none());
    once(host.open(GROUP, Journal::default()).await.unwrap(), 1).await.unwrap();

    let start = || Partitions::start(&host, 100.., |_| Journal::default());
    assert!(cancel(start(), 1).await.is_none());
    let partitions = start().await.unwrap();
    for group in [100, 101] {
        once(partitions.get(group).unwrap(), 1).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn an_address_can_be_set_from_a_thread_or_a_runtime_that_ends() {
    for has_runtime in [false, true] {
        let mut cluster = Cluster::new(1, |_| HostOptions::new());
        let all = cluster.addresses.clone();
        cluster.addresses.truncate(1);
        cluster.found(1).await;
        cluster.addresses = all;
        cluster.start(2, SimDisk::new()).await;
        let host = cluster.servers[&1].host.clone();
        let setting = std::thread::spawn(move || {
            let runtime = has_runtime.then(|| tokio::runtime::Builder::new_current_thread().build().unwrap());
            let _entered = runtime.as_ref().map(tokio::runtime::Runtime::enter);
            host.set_address(2, address(2));
        });
        setting.join().unwrap();
        cluster.replica(1).add_learner(2).await.unwrap();
        cluster.replica(1).promote(2).await.unwrap();
    }
}
