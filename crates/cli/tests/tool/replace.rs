//! `seawall cluster replace` and `retire` beside a partition that nobody founds, and beside
//! partitions that keep appearing. The example `partitions` has the tests with foundings that
//! finish.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use crate::cluster::{Cluster, echo};

#[test]
fn a_replacement_does_not_wait_its_whole_timeout_for_an_abandoned_founding() {
    let cluster = Cluster::with(|options| options, &[]);
    cluster.run("init 1 --voters 1,2,3", 0);
    let _unfounded = cluster.runtime.block_on(cluster.hosts[&2].0.open(2, echo(2))).unwrap();
    cluster.run("status --group 1 --wait 60", 0);

    let began = Instant::now();
    let text = cluster.run("replace 3 4 --timeout 600", 0);
    assert!(text.contains("1 of 1 replicas moved"));
    assert!(began.elapsed() < Duration::from_mins(1));
}

/// Relays one admin call, and runs `before_introduce` first if that call is `Introduce`.
fn relay(caller: &TcpStream, endpoint: &str, before_introduce: impl FnOnce()) {
    let host = TcpStream::connect(endpoint).unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| std::io::copy(&mut &host, &mut &*caller).and(caller.shutdown(Shutdown::Both)));
        let mut length = [0; 4];
        (&*caller).read_exact(&mut length).unwrap();
        let mut request = vec![0; u32::from_le_bytes(length) as usize];
        (&*caller).read_exact(&mut request).unwrap();
        if String::from_utf8_lossy(&request).contains("introduce") {
            before_introduce();
        }
        (&host).write_all(&[&length[..], &request].concat()).unwrap();
        drop(std::io::copy(&mut &*caller, &mut &host).and(host.shutdown(Shutdown::Write)));
    });
}

fn fails_if_partitions_still_appear_after_five_rounds(command: &str) {
    let mut cluster = Cluster::with(|options| options, &[1, 2, 3]);
    cluster.run("status --wait 60", 0);
    let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = std::mem::replace(&mut cluster.endpoints[2], proxy.local_addr().unwrap().to_string());
    let (host, partitions) = cluster.hosts[&1].clone();
    let runtime = cluster.runtime.handle().clone();
    let create = async move |group| {
        host.init(group, 1..=3).await.unwrap();
        let replica = partitions.get(group).unwrap().within(Duration::from_mins(1));
        replica.propose("hello".to_owned()).await.unwrap();
    };

    // Each round introduces host 4 to host 3 once, after it has planned its moves.
    let target = endpoint.clone();
    std::thread::spawn(move || {
        let mut new_groups = 7..;
        for caller in proxy.incoming() {
            relay(&caller.unwrap(), &target, || runtime.block_on(create(new_groups.next().unwrap())));
        }
    });
    let text = cluster.run(command, 2);
    assert!(text.contains("10 of 11 replicas moved") && text.contains("still appear on host 3"));
    assert!(!text.contains("FAILED") && !text.contains("REFUSED"));

    cluster.endpoints[2] = endpoint;
    assert!(cluster.run(command, 0).contains("1 of 1 replicas moved"));
}

#[test]
fn a_replacement_fails_if_partitions_still_appear_after_five_rounds() {
    fails_if_partitions_still_appear_after_five_rounds("replace 3 4");
}

#[test]
fn a_retirement_fails_if_partitions_still_appear_after_five_rounds() {
    fails_if_partitions_still_appear_after_five_rounds("retire 3");
}
