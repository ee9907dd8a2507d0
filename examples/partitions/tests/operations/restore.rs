//! Restores five hosts, none of which has every partition, from their backups.

use std::collections::BTreeSet;
use std::process::Command;

use crate::cluster::{Cluster, HOSTS, cli};
use crate::load::{http, http_once};
use crate::{create_topic, start_new, start_three, wait_for_partitions};

const PARTITIONS: u64 = 10;
const MESSAGES: u64 = 20;

#[test]
fn five_hosts_return_with_every_partition_and_message() {
    let mut cluster = Cluster::new();
    start_three(&mut cluster, PARTITIONS);
    for id in 4..=HOSTS {
        start_new(&mut cluster, id);
        cluster.run(&format!("add 0 {id}"), 0);
        cluster.run(&format!("move --to {id}"), 0);
    }
    wait_for_partitions(&cluster, PARTITIONS);
    assert!(cluster.by_host("replicas").values().all(|replicas| *replicas <= PARTITIONS));
    let hosts = cluster.http();
    let messages = |partition| (0..MESSAGES).map(move |number| format!("{partition}-{number}"));
    for partition in 1..=PARTITIONS {
        for message in messages(partition) {
            assert_eq!(http(&hosts[0], &format!("POST /{partition}"), &message).unwrap().0, 200);
        }
    }
    cluster.run("backup nightly", 0);
    assert_eq!(http(&hosts[0], "POST /1", "after the backup").unwrap().0, 200);
    let placement = cluster.by_host("replicas");
    (1..=HOSTS).for_each(|id| cluster.kill(id));

    let backups: Vec<_> =
        (1..=HOSTS).map(|id| cluster.backups().join(format!("nightly/host-{id}"))).collect();
    let mut plans = BTreeSet::new();
    for id in 1..=HOSTS {
        std::fs::remove_dir_all(cluster.dir(id)).unwrap();
        let mut restore = Command::new(cli());
        restore.arg("restore").arg(cluster.dir(id)).args(["--host", &id.to_string(), "--from"]);
        let output = restore.args(&backups).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let said = String::from_utf8(output.stdout).unwrap();
        println!("{said}");
        plans.insert(said.lines().last().unwrap().to_owned());
    }
    assert_eq!(plans.len(), 1, "{plans:?}");
    (1..=HOSTS).for_each(|id| cluster.start(id, 0));
    wait_for_partitions(&cluster, PARTITIONS);
    assert_eq!(cluster.by_host("replicas"), placement);
    for partition in 1..=PARTITIONS {
        let responses = hosts.iter().filter_map(|host| http_once(host, &format!("GET /{partition}"), ""));
        let copies: Vec<_> = responses.filter(|(status, _)| *status == 200).collect();
        assert_eq!(copies.len(), 3, "partition {partition}");
        for (_, copy) in copies {
            assert!(serde_json::from_str::<Vec<String>>(&copy).unwrap().into_iter().eq(messages(partition)));
        }
    }
    assert_eq!(http(&hosts[4], "POST /1", "after the restore"), Some((200, MESSAGES.to_string())));
    assert_eq!(create_topic(&cluster, 5, "new?partitions=1"), PARTITIONS + 1);
}
