//! Operates real broker processes under load, with `seawall cluster` alone. `--nocapture` shows the
//! commands and their output.
#![cfg(unix)]

mod cluster;
mod founding;
mod load;
mod restore;
#[cfg(target_os = "linux")]
mod tutorial;

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Output, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use cluster::{Cluster, cli};
use load::{Load, http, http_once};
use seawall::raft::Recovered;
use seawall::raft::raft::{GetEntriesContext, Storage as _};
use serde_json::Value;

const PARTITIONS: u64 = 300;

/// Enough for the tests that do not depend on the number.
const FEW_PARTITIONS: u64 = 30;

fn wait_until(cluster: &Cluster, what: &str, condition: impl Fn() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < Duration::from_mins(2), "{what}: never. {:#}", cluster.status());
        sleep(Duration::from_millis(500));
    }
    println!("{what}: after {:.1?}", began.elapsed());
}

fn start_three(cluster: &mut Cluster, partitions: u64) {
    (1..=3).for_each(|id| cluster.start(id, partitions));
    wait_for_partitions(cluster, partitions);
}

/// The status also counts the metadata group.
fn wait_for_partitions(cluster: &Cluster, partitions: u64) {
    wait_until(cluster, &format!("{partitions} partitions exist"), || {
        cluster.status()["groups"] == partitions + 1
    });
    cluster.run("status --wait 120", 0);
}

/// Starts a new host, which then waits to be added to the metadata group.
fn start_new(cluster: &mut Cluster, id: u64) {
    cluster.start(id, 0);
    wait_until(cluster, "the new host waits", || {
        cluster.status()["problems"].to_string().contains(&format!("host {id} waits to be added"))
    });
}

/// Creates a topic through a host, and returns the id of its first partition.
fn create_topic(cluster: &Cluster, host: u64, name_and_query: &str) -> u64 {
    let (status, topic) =
        http(&cluster.http()[host as usize - 1], &format!("PUT /topics/{name_and_query}"), "").unwrap();
    assert_eq!(status, 200, "{topic}");
    serde_json::from_str::<Value>(&topic).unwrap()["partitions"]["start"].as_u64().unwrap()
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
    start_three(&mut cluster, PARTITIONS);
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
    assert!(cluster.run("status", 3).contains("301 lacking a replica"));
    start_new(&mut cluster, 4);
    assert!(cluster.run("replace 3 4 --dry-run", 0).contains("301 replicas would move"));
    let began = Instant::now();
    // The operator's terminal is closed after the first few groups.
    let mut interrupted = cluster.command("admin", "replace 3 4").stdout(Stdio::piped()).spawn().unwrap();
    assert!(BufReader::new(interrupted.stdout.as_mut().unwrap()).lines().nth(20).is_some());
    interrupted.kill().unwrap();
    interrupted.wait().unwrap();
    cluster.run("replace 3 4", 0);
    load.end_phase("during the replacement", began);
    cluster.run("status --wait 120", 0);
    assert_eq!(cluster.by_host("replicas"), [(1, 301), (2, 301), (4, 301)].into());

    start_new(&mut cluster, 5);
    cluster.run("add 0 5", 0);
    cluster.run("status --wait 120", 0);
    cluster.run("move --to 5", 0);
    assert_eq!(cluster.by_host("replicas"), [(1, 226), (2, 226), (4, 226), (5, 226)].into());
    wait_for_spread_leaders(&cluster);
    cluster.run("status --wait 120", 0);
    wait_until(&cluster, "the moved replicas are deleted", || {
        [1, 2, 4, 5].into_iter().all(|id| metric(&cluster, id, "seawall_replica_groups") == Some(226.0))
    });
    load.check_nothing_is_lost();
}

#[test]
fn three_hosts_grow_to_five_and_shrink_to_three_while_topics_come_and_go() {
    let mut cluster = Cluster::new();
    start_three(&mut cluster, FEW_PARTITIONS);
    let hosts = cluster.http();
    let load = Load::start(hosts.clone(), FEW_PARTITIONS);
    for id in 4..=5 {
        start_new(&mut cluster, id);
        assert_eq!(http(&hosts[id as usize - 1], "GET /1", "").unwrap().0, 503);
        cluster.run(&format!("add 0 {id}"), 0);
        cluster.run(&format!("move --to {id}"), 0);
    }
    cluster.run("status --wait 120", 0);
    assert!(cluster.by_host("replicas").values().all(|replicas| (18..=20).contains(replicas)));

    let news = create_topic(&cluster, 5, "news?partitions=5&retain_bytes=18");
    wait_for_partitions(&cluster, FEW_PARTITIONS + 5);
    let statuses = hosts.iter().map(|host| http_once(host, &format!("GET /{news}"), "").unwrap().0);
    assert_eq!(statuses.filter(|status| *status == 307).count(), 2);
    for (offset, host) in hosts.iter().enumerate() {
        assert_eq!(
            http(host, &format!("POST /{news}"), &format!("m{offset}")),
            Some((200, offset.to_string()))
        );
    }
    let retained = Some((200, r#"["m2","m3","m4"]"#.to_owned()));
    wait_until(&cluster, "old messages expire", || http(&hosts[0], &format!("GET /{news}"), "") == retained);
    assert_eq!(http(&hosts[0], &format!("GET /{news}/1"), "").unwrap().0, 410);

    // Both are voters of the metadata group.
    for id in 1..=2 {
        cluster.run(&format!("retire {id}"), 0);
        cluster.run("status --wait 120", 0);
        assert_eq!(cluster.by_host("replicas")[&id], 0);
        assert_eq!(http(&hosts[id as usize - 1], "GET /1", "").unwrap().0, 503);
        cluster.stop(id);
    }
    assert_eq!(http(&hosts[3], &format!("GET /{news}"), ""), retained);
    assert_eq!(http(&hosts[3], "DELETE /topics/news", "").unwrap().0, 200);
    wait_for_partitions(&cluster, FEW_PARTITIONS);
    assert_eq!(http(&hosts[4], &format!("GET /{news}"), "").unwrap().0, 404);
    assert_eq!(cluster.by_host("replicas"), [3, 4, 5].map(|id| (id, FEW_PARTITIONS + 1)).into());
    load.check_nothing_is_lost();
}

#[test]
fn the_first_of_three_pods_has_lost_its_volume_and_acknowledges_nothing() {
    let mut cluster = Cluster::new();
    let hosts = cluster.http();
    let asks_for_init = |cluster: &Cluster| cluster.status()["problems"].to_string().contains("cluster init");
    cluster.start_among(1, 1, 0);
    wait_until(&cluster, "the status advises `init`", || asks_for_init(&cluster));
    assert!(cluster.run("init", 0).contains("founded group 0 with the voters [1]"));
    let news = create_topic(&cluster, 1, "news?partitions=1");
    let append = |message| http(&hosts[0], &format!("POST /{news}"), message);
    wait_until(&cluster, "one pod serves", || append("one pod").is_some_and(|(status, _)| status == 200));
    (2..=3).for_each(|id| start_new(&mut cluster, id));
    cluster.run("replicate", 0);
    assert!(!cluster.run("status --wait 120", 0).contains("has failed"));
    assert_eq!(append("three pods"), Some((200, "1".to_owned())));

    (1..=3).for_each(|id| cluster.stop(id));
    std::fs::remove_dir_all(cluster.dir(1)).unwrap();
    cluster.start(1, 0);
    wait_until(&cluster, "the empty pod waits", || asks_for_init(&cluster));
    assert!(cluster.run("init --voters 1 --timeout 3", 2).contains("host 2"));
    cluster.run("status", 1);
    assert_ne!(append("lost").unwrap().0, 200);

    (2..=3).for_each(|id| cluster.start(id, 0));
    cluster.run("status --wait 120", 0);
    assert!(cluster.run("init", 0).contains("founded already"));
    let messages = Some((200, r#"["one pod","three pods"]"#.to_owned()));
    wait_until(&cluster, "pod 1 has all messages", || {
        http(&hosts[0], &format!("GET /{news}"), "") == messages
    });
}

#[test]
fn three_copies_are_regained_from_one_backup() {
    let mut cluster = Cluster::new();
    start_three(&mut cluster, FEW_PARTITIONS);
    let hosts = cluster.http();
    assert_eq!(http(&hosts[0], "POST /7", "before the backup").unwrap().0, 200);
    cluster.run("backup nightly", 0);
    for id in 1..=3 {
        cluster.kill(id);
        std::fs::remove_dir_all(cluster.dir(id)).unwrap();
    }
    std::fs::rename(cluster.backups().join("nightly/host-1"), cluster.dir(1)).unwrap();
    assert!(recover(&cluster, &[1], "--all-groups --voters 1 --yes").status.success());

    cluster.start(1, 0);
    wait_until(&cluster, "one host serves", || cluster.status()["verdict"] == "degraded");
    assert!(cluster.run("status", 3).contains("only 1 of 3 intended voters"));
    let load = Load::start(hosts.clone(), FEW_PARTITIONS);
    (4..=5).for_each(|id| start_new(&mut cluster, id));
    cluster.run("replicate", 0);
    cluster.run("status --wait 120", 0);
    assert_eq!(cluster.by_host("replicas"), [1, 4, 5].map(|id| (id, FEW_PARTITIONS + 1)).into());
    assert_eq!(http(&hosts[4], "GET /7/0", ""), Some((200, "before the backup".to_owned())));
    load.check_nothing_is_lost();
}

/// Runs `seawall recover` on the directories of these hosts.
fn recover(cluster: &Cluster, hosts: &[u64], arguments: &str) -> Output {
    let dirs = hosts.iter().map(|id| cluster.dir(*id));
    Command::new(cli()).arg("recover").args(dirs).args(arguments.split(' ')).output().unwrap()
}

#[test]
fn a_topic_is_created_while_a_host_is_dead() {
    let mut cluster = Cluster::new();
    start_three(&mut cluster, 2);
    let hosts = cluster.http();
    cluster.kill(1);
    wait_until(&cluster, "all groups have failed over", || cluster.status()["verdict"] == "degraded");
    let news = create_topic(&cluster, 2, "news?partitions=3");
    for partition in news..news + 3 {
        assert_eq!(http(&hosts[2], &format!("POST /{partition}"), "hello"), Some((200, "0".to_owned())));
    }

    start_new(&mut cluster, 4);
    let advice = cluster.run("status", 3);
    assert!(advice.contains("`seawall cluster replace 1 4`") && !advice.contains("cluster add"), "{advice}");
    cluster.run("replace 1 4", 0);
    cluster.run("status --wait 120", 0);
    assert_eq!(cluster.by_host("replicas"), [2, 3, 4].map(|id| (id, 6)).into());
    assert_eq!(http(&hosts[3], &format!("GET /{news}/0"), ""), Some((200, "hello".to_owned())));
}

#[test]
fn a_replaced_host_that_starts_again_sends_clients_away_and_raises_no_alert() {
    let mut cluster = Cluster::new();
    start_three(&mut cluster, 2);
    cluster.kill(3);
    start_new(&mut cluster, 4);
    cluster.run("replace 3 4", 0);

    let address = cluster.http()[2].clone();
    let requests =
        ["POST /1", "GET /2", "GET /topics", "PUT /topics/news?partitions=1", "DELETE /topics/default"];
    for groups in [0.0, 1.0] {
        cluster.start(3, 0);
        wait_until(&cluster, "host 3 has no partition left", || {
            std::thread::scope(|scope| {
                for request in requests {
                    let address = &address;
                    scope.spawn(move || {
                        let response = http(address, request, "");
                        assert!(matches!(response, None | Some((503, _))), "{request}: {response:?}");
                    });
                }
            });
            metric(&cluster, 3, "seawall_replica_groups") == Some(groups)
                && !cluster.status()["problems"].to_string().contains("has a replica")
        });
        assert_eq!(http(&address, "POST /1", "").unwrap().0, 503);
        assert_eq!(http(&address, "GET /topics", "").unwrap().0, 503);
        wait_until(&cluster, "host 3 misses no leader", || {
            metric(&cluster, 3, "seawall_replica_leaderless_groups") == Some(0.0)
        });
        cluster.stop(3);
    }
}

#[test]
fn the_retention_of_a_topic_can_be_changed() {
    let mut cluster = Cluster::new();
    start_three(&mut cluster, 1);
    let address = &cluster.http()[0];
    for message in ["m0", "m1", "m2"] {
        assert_eq!(http(address, "POST /1", message).unwrap().0, 200);
    }
    assert_eq!(http(address, "PATCH /topics/missing?retain_bytes=6", "").unwrap().0, 404);
    assert_eq!(http(address, "PATCH /topics/default?retain_bytes=6", "").unwrap().0, 200);
    for misspelt in [
        "PATCH /topics/default?retain_byte=5",
        "PUT /topics/new?partitions=1&retain_byte=5",
        "POST /1?produce=1",
    ] {
        assert_eq!(http(address, misspelt, "").unwrap().0, 400, "{misspelt}");
    }
    let retained = Some((200, r#"["m2"]"#.to_owned()));
    wait_until(&cluster, "old messages expire", || http(address, "GET /1", "") == retained);
}

#[test]
fn a_host_that_a_recovery_has_left_behind_keeps_the_only_copy() {
    let mut cluster = Cluster::new();
    start_three(&mut cluster, 3);
    let hosts = cluster.http();
    cluster.stop(1);
    let append = || http(&hosts[1], "POST /1", "the only copy");
    wait_until(&cluster, "a message is acknowledged", || append().is_some_and(|(status, _)| status == 200));
    (2..=3).for_each(|id| cluster.kill(id));
    assert!(recover(&cluster, &[1], "--all-groups --voters 1 --yes").status.success());
    cluster.start_among(1, 1, 0);
    wait_until(&cluster, "one host serves", || cluster.status()["verdict"] == "degraded");

    // The broker exits when its replica of the metadata has failed.
    for start in 1..=2 {
        cluster.start(2, 0);
        let refusals = || cluster.errors(2).matches("may be the only copy").count();
        wait_until(&cluster, "host 2 has met the recovered one", || refusals() >= start);
        sleep(Duration::from_secs(3));
        cluster.kill(2);
    }
    let log = seawall::raft::RaftOptions::new().create_by_default().node_id(2).open(cluster.dir(2)).unwrap();
    assert_eq!(log.groups(), [0, 1, 2, 3]);
    let partition = log.group(1).unwrap();
    let Recovered { first_index, last_index, .. } = partition.recovered();
    let entries =
        partition.entries(first_index, last_index + 1, None, GetEntriesContext::empty(false)).unwrap();
    assert!(entries.iter().any(|entry| String::from_utf8_lossy(&entry.data).contains("the only copy")));
}

#[test]
fn a_recovery_that_mixes_backups_and_an_original_is_refused_with_one_that_works() {
    let mut cluster = Cluster::new();
    start_three(&mut cluster, 1);
    let hosts = cluster.http();
    cluster.run("backup nightly", 0);
    assert_eq!(http(&hosts[0], "POST /1", "after the backup").unwrap().0, 200);
    (1..=3).for_each(|id| cluster.kill(id));
    for id in 2..=3 {
        std::fs::remove_dir_all(cluster.dir(id)).unwrap();
        std::fs::rename(cluster.backups().join(format!("nightly/host-{id}")), cluster.dir(id)).unwrap();
    }
    let advice = "recover with `--group 1 --voters 1`";
    for dirs in [&[1, 2, 3][..], &[1]] {
        let refused = recover(&cluster, dirs, "--group 1 --voters 1,2,3 --restored --yes");
        assert_eq!(refused.status.code(), Some(2), "{refused:?}");
        assert!(String::from_utf8_lossy(&refused.stderr).contains(advice), "{refused:?}");
    }
    // A recovery of all groups skips such a group instead.
    let skipped = recover(&cluster, &[1], "--all-groups --voters 1,2,3 --restored --yes");
    let said = String::from_utf8_lossy(&skipped.stdout);
    assert_eq!(skipped.status.code(), Some(1), "{skipped:?}");
    assert!(said.contains(advice) && said.contains("nothing was changed"), "{said}");
    assert!(recover(&cluster, &[2, 3], "--all-groups --voters 1,2,3 --restored").status.success());

    assert!(recover(&cluster, &[1], "--all-groups --voters 1 --restored --yes").status.success());
    cluster.start(1, 0);
    for id in 2..=3 {
        std::fs::remove_dir_all(cluster.dir(id)).unwrap();
        start_new(&mut cluster, id);
    }
    cluster.run("replicate", 0);
    cluster.run("status --wait 120", 0);
    assert_eq!(http(&hosts[2], "GET /1/0", ""), Some((200, "after the backup".to_owned())));
}

#[test]
#[ignore = "needs mount"]
fn disks_that_a_topic_has_filled_are_freed() {
    let mut cluster = Cluster::new();
    (1..=3).for_each(|id| cluster.mount(id, 64));
    start_three(&mut cluster, FEW_PARTITIONS);
    let hosts = cluster.http();
    let load = Load::start(hosts.clone(), FEW_PARTITIONS);
    let large = "x".repeat(256 << 10);
    for way in ["the program", "the operator", "a shorter retention"] {
        let videos = create_topic(&cluster, 1, "videos?partitions=1");
        wait_for_partitions(&cluster, FEW_PARTITIONS + 1);
        // A refused group saves a snapshot, which may free enough space for some more messages.
        wait_until(&cluster, "large messages are refused, and the status names the group", || {
            let mut responses = (0..8).filter_map(|_| http(&hosts[0], &format!("POST /{videos}"), &large));
            responses.any(|(status, why)| status == 503 && why.contains("are nearly full"))
                && cluster.status()["problems"]
                    .to_string()
                    .contains(&format!("full. Its largest group is {videos} "))
        });
        let is_free = || cluster.by_host("free_bytes").values().all(|bytes| *bytes > 24 << 20);
        if way == "a shorter retention" {
            assert_eq!(http(&hosts[1], "PATCH /topics/videos?retain_bytes=1000000", "").unwrap().0, 200);
            let append = || http(&hosts[0], &format!("POST /{videos}"), &large).unwrap().0;
            wait_until(&cluster, "the topic accepts messages again", || is_free() && append() == 200);
            continue;
        }
        if way == "the operator" {
            cluster.run(&format!("delete {videos}"), 0);
        } else {
            assert_eq!(http(&hosts[1], "DELETE /topics/videos", ""), Some((200, String::new())));
        }
        wait_for_partitions(&cluster, FEW_PARTITIONS);
        wait_until(&cluster, &format!("{way} has freed the space"), is_free);
    }
    load.check_nothing_is_lost();
}

#[test]
fn a_host_that_has_left_the_metadata_group_restarts_with_its_partitions() {
    let mut cluster = Cluster::new();
    start_three(&mut cluster, 2);
    assert_eq!(http(&cluster.http()[0], "POST /1", "hello").unwrap().0, 200);
    start_new(&mut cluster, 4);
    cluster.run("move 0 --from 1 --to 4", 0);
    cluster.run("status --wait 120", 0);
    cluster.stop(1);
    cluster.start(1, 0);
    wait_until(&cluster, "host 1 serves again", || {
        http(&cluster.http()[0], "GET /1/0", "") == Some((200, "hello".to_owned()))
    });
}

#[test]
fn a_host_that_has_just_frozen_is_noticed_without_its_endpoint() {
    let mut cluster = Cluster::new();
    start_three(&mut cluster, 2);
    sleep(Duration::from_secs(3));
    cluster.freeze(3);
    assert!(cluster.run("status", 3).contains("the replica on host 3"));
    cluster.run("drain 1 --dry-run", 3);
}
