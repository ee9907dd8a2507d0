//! Operates real broker processes under load, with `seawall cluster` alone. `--nocapture` shows the
//! commands and their output.
#![cfg(unix)]

mod cluster;
mod load;

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;
use std::thread::sleep;
use std::time::{Duration, Instant};

use cluster::{Cluster, PARTITIONS};
use load::{Load, http};

fn wait_until(cluster: &Cluster, what: &str, condition: impl Fn() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < Duration::from_secs(120), "{what}: never. {:#}", cluster.status());
        sleep(Duration::from_millis(500));
    }
    println!("{what}: after {:.1?}", began.elapsed());
}

fn start_three(cluster: &mut Cluster) {
    (1..=3).for_each(|id| cluster.start(id, PARTITIONS));
    wait_until(cluster, "all partitions exist", || cluster.status()["groups"] == PARTITIONS);
    cluster.run("status --wait 120", 0);
}

fn metric(cluster: &Cluster, id: u64, name: &str) -> Option<f64> {
    let (_, text) = http(&cluster.http()[id as usize - 1], "GET /metrics", "")?;
    text.lines().find_map(|line| line.strip_prefix(&format!("{name}{{member=\"{id}\"}} "))?.parse().ok())
}

fn wait_for_spread_leaders(cluster: &Cluster) {
    wait_until(cluster, "each host leads within 10 % of its share", || {
        let leads = cluster.by_host("leads");
        let share = PARTITIONS / leads.len() as u64;
        leads.values().all(|leads| leads.abs_diff(share) <= share / 10)
    });
}

#[test]
fn hosts_are_restarted_replaced_and_added_without_a_loss() {
    let mut cluster = Cluster::new();
    start_three(&mut cluster);
    let began = Instant::now();
    let mut load = Load::start(cluster.http(), PARTITIONS);
    let as_member = cluster.command("member-1", "status").output().unwrap();
    assert!(String::from_utf8_lossy(&as_member.stderr).contains("lacks the DNS name `admin`"));

    let key = cluster.dir(2).with_file_name("member-2.key");
    let usable = std::fs::read(&key).unwrap();
    std::fs::write(&key, "half a file").unwrap();
    assert!(cluster.run("status", 3).contains("host 2: its certificate files are unusable"));
    cluster.run("drain 2", 3);
    std::fs::write(&key, usable).unwrap();
    cluster.run("resume 2", 0);
    cluster.run("status --wait 120", 0);
    load.end_phase("before the restarts", began);

    for id in 1..=3 {
        cluster.run(&format!("drain {id}"), 0);
        assert_eq!(cluster.by_host("leads")[&id], 0);
        cluster.stop(id);
        cluster.start(id, 0);
        assert!(cluster.run("status --wait 120", 0).contains("drained"));
        cluster.run(&format!("resume {id}"), 0);
    }
    wait_for_spread_leaders(&cluster);

    cluster.kill(3);
    wait_until(&cluster, "all groups have failed over", || {
        let status = cluster.status();
        status["verdict"] == "degraded" && status["hosts"][2]["leads"] == 0
    });
    assert!(cluster.run("status", 3).contains("300 lacking a replica"));
    cluster.start(4, 0);
    wait_until(&cluster, "host 4 is up", || metric(&cluster, 4, "seawall_replica_groups").is_some());
    assert!(cluster.run("replace 3 4 --dry-run", 3).contains("300 replicas would move"));
    let began = Instant::now();
    // The operator's terminal is closed after the first few groups.
    let mut interrupted = cluster.command("admin", "replace 3 4").stdout(Stdio::piped()).spawn().unwrap();
    assert!(BufReader::new(interrupted.stdout.as_mut().unwrap()).lines().nth(20).is_some());
    interrupted.kill().unwrap();
    interrupted.wait().unwrap();
    // The dead host cannot say whether it has the only copy of a group.
    cluster.run("replace 3 4", 3);
    load.end_phase("during the replacement", began);
    cluster.run("status --wait 120", 0);
    assert_eq!(cluster.by_host("replicas"), [(1, 300), (2, 300), (4, 300)].into());

    cluster.start(5, 0);
    cluster.run("status --wait 120", 0);
    cluster.run("move --to 5", 0);
    assert_eq!(cluster.by_host("replicas"), [(1, 225), (2, 225), (4, 225), (5, 225)].into());
    wait_for_spread_leaders(&cluster);
    cluster.run("status --wait 120", 0);
    wait_until(&cluster, "the moved replicas are deleted", || {
        [1, 2, 4, 5].into_iter().all(|id| metric(&cluster, id, "seawall_replica_groups") == Some(225.0))
    });
    load.check_nothing_is_lost();
}

#[test]
#[ignore = "needs mount"]
fn a_disk_that_one_partition_has_filled_is_freed() {
    let mut cluster = Cluster::new();
    cluster.mount(3, 48);
    start_three(&mut cluster);
    let load = Load::start(cluster.http(), PARTITIONS - 1);
    let hosts = cluster.http();
    let large = "x".repeat(256 << 10);
    wait_until(&cluster, "the disk of host 3 is full", || {
        (0..8).for_each(|_| drop(http(&hosts[0], &format!("POST /{PARTITIONS}"), &large)));
        metric(&cluster, 3, "seawall_full") == Some(1.0)
    });
    wait_until(&cluster, "the status says so", || {
        let status = cluster.status();
        status["verdict"] == "degraded" && status["problems"].to_string().contains("host 3: the disk is full")
    });

    for host in &hosts[..3] {
        assert_eq!(http(host, &format!("DELETE /{PARTITIONS}"), ""), Some((200, String::new())));
    }
    assert!(cluster.run("status --wait 120", 0).contains("299 groups"));
    wait_until(&cluster, "the space is free", || {
        metric(&cluster, 3, "seawall_full") == Some(0.0)
            && metric(&cluster, 3, "seawall_disk_bytes").is_some_and(|bytes| bytes < f64::from(16 << 20))
    });
    wait_until(&cluster, "host 3 leads again", || cluster.by_host("leads")[&3] >= 90);
    load.check_nothing_is_lost();
}

#[test]
fn the_glue_has_at_most_100_lines() {
    let lines = include_str!("../../src/main.rs").lines().map(str::trim);
    let code = lines.filter(|line| !line.is_empty() && !line.starts_with("//")).count();
    println!("{code} lines");
    assert!(code <= 100, "{code}");
}
