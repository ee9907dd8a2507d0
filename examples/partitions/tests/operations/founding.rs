//! Hosts fail while a topic is created, or just after.

use std::cell::OnceCell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{JoinHandle, sleep, spawn};
use std::time::Duration;

use serde_json::Value;

use crate::cluster::Cluster;
use crate::load::http;
use crate::{create_topic, metric, recover, start_new, start_three, wait_until};

const TOPIC_PARTITIONS: u64 = 40;

/// Appends to each partition of the topic through one host.
fn append_to_all(cluster: &Cluster, host: u64, first_partition: u64) {
    let address = &cluster.http()[host as usize - 1];
    for partition in first_partition..first_partition + TOPIC_PARTITIONS {
        let is_appended =
            || http(address, &format!("POST /{partition}"), "hello").is_some_and(|it| it.0 == 200);
        wait_until(cluster, &format!("partition {partition} serves"), is_appended);
    }
}

/// Repeats the request until its answer is 200, and returns the topic's first partition at once.
fn create_events(cluster: &Cluster, host: u64) -> u64 {
    let address = &cluster.http()[host as usize - 1];
    let request = format!("PUT /topics/events?partitions={TOPIC_PARTITIONS}");
    let answer = OnceCell::new();
    wait_until(cluster, "the topic is created", || match http(address, &request, "") {
        Some((200, topic)) => answer.set(topic).is_ok(),
        _ => false,
    });
    serde_json::from_str::<Value>(answer.get().unwrap()).unwrap()["partitions"]["start"].as_u64().unwrap()
}

/// Asks host 2 to create the topic, and kills host 1, which coordinates the foundings, as soon as
/// `is_due` or the request has ended. Returns the thread that waits for the answer.
fn kill_coordinator_when(cluster: &mut Cluster, is_due: impl Fn(&Cluster) -> bool) -> JoinHandle<()> {
    let address = cluster.http()[1].clone();
    let request = format!("PUT /topics/events?partitions={TOPIC_PARTITIONS}");
    let creating = spawn(move || drop(http(&address, &request, "")));
    while !is_due(cluster) && !creating.is_finished() {
        sleep(Duration::from_millis(5));
    }
    cluster.kill(1);
    creating
}

/// Whether host 2 has a replica of a new partition.
fn has_begun_founding(cluster: &Cluster) -> bool {
    http(&cluster.http()[1], "GET /metrics", "").unwrap().1.contains("group=\"2\"")
}

fn survives_a_kill_after_the_answer(victim: u64) {
    let mut cluster = Cluster::new();
    start_three(&mut cluster, 1);
    let survivor = victim % 3 + 1;
    let first = create_events(&cluster, survivor);
    cluster.kill(victim);
    append_to_all(&cluster, survivor, first);
}

#[test]
fn any_host_may_be_killed_as_soon_as_a_topic_is_created() {
    (1..=3).for_each(survives_a_kill_after_the_answer);
}

#[test]
fn one_replacement_suffices_for_a_host_that_is_lost_while_it_founds() {
    let mut cluster = Cluster::new();
    start_three(&mut cluster, 1);
    kill_coordinator_when(&mut cluster, has_begun_founding).join().unwrap();

    let first = create_events(&cluster, 2);
    append_to_all(&cluster, 3, first);
    start_new(&mut cluster, 4);
    cluster.run("replace 1 4", 0);
    cluster.run("status --wait 120", 0);
    assert_eq!(cluster.by_host("replicas"), [2, 3, 4].map(|id| (id, TOPIC_PARTITIONS + 2)).into());
}

#[test]
fn a_replacement_waits_for_the_partitions_that_are_being_founded() {
    let mut cluster = Cluster::new();
    start_three(&mut cluster, 1);
    start_new(&mut cluster, 4);
    let creating = kill_coordinator_when(&mut cluster, has_begun_founding);

    let text = cluster.run("replace 1 4 --json", 0);
    let (json, _warning) = text.split_once("seawall: ").unwrap();
    let changes = &serde_json::from_str::<Value>(json).unwrap()["changes"];
    assert_eq!(changes.as_array().unwrap().len() as u64, TOPIC_PARTITIONS + 2);
    creating.join().unwrap();
    cluster.run("status --wait 120", 0);
    assert_eq!(cluster.by_host("replicas"), [2, 3, 4].map(|id| (id, TOPIC_PARTITIONS + 2)).into());
}

#[test]
fn a_retired_host_has_no_replica_left_although_clients_create_topics() {
    let mut cluster = Cluster::new();
    start_three(&mut cluster, 1);
    start_new(&mut cluster, 4);
    cluster.run("add 0 4", 0);
    let address = &cluster.http()[1];
    let is_over = AtomicBool::new(false);
    let retired = std::thread::scope(|scope| {
        scope.spawn(|| {
            for topic in (0..30).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                drop(http(address, &format!("PUT /topics/{topic}?partitions=4"), ""));
            }
        });
        let retired = cluster.command("admin", "retire 1").output().unwrap();
        is_over.store(true, Ordering::Relaxed);
        retired
    });
    assert!(retired.status.success(), "{retired:?}");
    assert_eq!(cluster.by_host("replicas")[&1], 0, "{retired:?}");
}

#[test]
fn a_recovery_does_not_count_a_host_that_has_missed_the_founding() {
    let mut cluster = Cluster::new();
    start_three(&mut cluster, 1);
    cluster.kill(3);
    wait_until(&cluster, "all groups have failed over", || cluster.status()["verdict"] == "degraded");
    let news = create_topic(&cluster, 1, "news?partitions=1");
    let address = cluster.http()[0].clone();
    assert_eq!(http(&address, &format!("POST /{news}"), "hello").unwrap().0, 200);
    (1..=2).for_each(|id| cluster.kill(id));

    let refused = recover(&cluster, &[1, 3], "--all-groups --voters 1,3 --yes");
    let text = String::from_utf8(refused.stdout).unwrap();
    assert_eq!(refused.status.code(), Some(1), "{text}");
    let advice = format!("--group {news} --voters 1");
    assert!(text.contains(&format!("`{advice}`")), "{text}");
    assert!(recover(&cluster, &[1, 3], &format!("{advice} --yes")).status.success());
    cluster.start(1, 0);
    cluster.start(3, 0);
    let message = Some((200, "hello".to_owned()));
    wait_until(&cluster, "the partition serves", || http(&address, &format!("GET /{news}/0"), "") == message);
}

/// Host 1 has the first entries of some partitions that the other two have then founded anew.
#[test]
fn a_recovery_does_not_count_a_host_whose_founding_was_taken_over() {
    let mut cluster = Cluster::new();
    start_three(&mut cluster, 1);
    let elections = |cluster: &Cluster| metric(cluster, 1, "seawall_replica_elections_total");
    let elections_before = elections(&cluster);
    // A coordinator campaigns as soon as it has written the first entries.
    kill_coordinator_when(&mut cluster, |cluster| elections(cluster) != elections_before).join().unwrap();
    let first = create_events(&cluster, 2);
    append_to_all(&cluster, 3, first);
    (2..=3).for_each(|id| cluster.kill(id));

    let refused = recover(&cluster, &[1, 3], "--all-groups --voters 1,3");
    let text = String::from_utf8(refused.stdout).unwrap();
    let is_skipped = |group: &u64| text.contains(&format!("`--group {group} --voters 3`"));
    let skipped = (first..first + TOPIC_PARTITIONS).filter(is_skipped);
    let skipped: Vec<String> = skipped.map(|group| group.to_string()).collect();
    println!("{} partitions need a recovery", skipped.len());
    if !skipped.is_empty() {
        let advice = format!("--group {} --voters 3 --yes", skipped.join(","));
        assert!(recover(&cluster, &[1, 3], &advice).status.success());
    }
    cluster.start(1, 0);
    cluster.start(3, 0);
    append_to_all(&cluster, 3, first);
}

#[test]
fn init_says_only_what_is_so() {
    let mut cluster = Cluster::new();
    start_three(&mut cluster, 1);
    assert_eq!(http(&cluster.http()[0], "DELETE /topics/default", "").unwrap().0, 200);
    wait_until(&cluster, "the partition is deleted", || cluster.status()["groups"] == 1);
    for command in ["init 1 --dry-run", "init 1"] {
        let text = cluster.run(command, 2);
        assert!(text.contains("was founded and then deleted") && !text.contains("founded already"), "{text}");
    }

    // Host 4 is now in the others' address lists, but no member of the metadata group.
    start_new(&mut cluster, 4);
    for id in 1..=3 {
        cluster.stop(id);
        cluster.start_among(id, 4, 0);
    }
    wait_until(&cluster, "the group has a leader", || cluster.status()["verdict"] == "degraded");
    let mut init = cluster.command("admin", "init --timeout 20");
    let output = init.env("SEAWALL_ENDPOINTS", cluster.endpoint(4)).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn a_topic_that_cannot_be_created_does_not_block_a_later_one() {
    let mut cluster = Cluster::new();
    start_three(&mut cluster, 1);
    start_new(&mut cluster, 4);
    cluster.run("add 0 4", 0);
    // The metadata group keeps its majority, because host 4 is only a learner there.
    (3..=4).for_each(|id| cluster.kill(id));
    wait_until(&cluster, "all groups have failed over", || cluster.status()["verdict"] == "degraded");

    // Partition 2 gets the voters 3, 4 and 1, and partition 3 the voters 4, 1 and 2.
    let address = &cluster.http()[0];
    let (status, why) = http(address, "PUT /topics/blocked?partitions=1", "").unwrap();
    assert!(status == 503 && why.contains("not founded yet"), "{status}: {why}");
    let later = create_topic(&cluster, 1, "later?partitions=1");
    assert_eq!(http(address, &format!("POST /{later}"), "hello").unwrap().0, 200);
}
