//! `seawall cluster` without TLS, against hosts in this process. The example `partitions` has the
//! test with TLS, processes and load.

use std::collections::BTreeMap;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use seawall::Options;
use seawall::encryption::{Encryption, KeyFile};
use seawall::raft::RaftOptions;
use seawall_replica::{Host, HostOptions, InMemory, Partitions, Tcp};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::json::check;
use crate::tool_support::{seawall, text};

pub(crate) type Echo = InMemory<String, String, u64>;

const TICK: Duration = Duration::from_millis(30);
const ANY_PORT: &str = "127.0.0.1:0";

/// A group outside the range of `Partitions`.
const METADATA: u64 = 0;

/// Delays the commands that begin with `slow`, on the hosts whose threads have this name.
const SLOW_THREAD: &str = "slow";

pub(crate) fn echo(_: u64) -> Echo {
    Echo::new(String::new(), |state, command| {
        if command.starts_with('k') {
            state.push_str(&command);
        }
        if command.starts_with("slow") && std::thread::current().name() == Some(SLOW_THREAD) {
            std::thread::sleep(Duration::from_millis(100));
        }
        command.len() as u64
    })
}

pub(crate) struct Cluster {
    pub(crate) hosts: BTreeMap<u64, (Host, Partitions<Echo>)>,
    /// The address list of the hosts.
    addresses: BTreeMap<u64, String>,
    pub(crate) endpoints: Vec<String>,
    pub(crate) runtime: Runtime,
    /// That of host 4.
    slow_runtime: Runtime,
    pub(crate) dir: TempDir,
}

impl Cluster {
    /// Four hosts, of which the first three have groups 1 to 6.
    fn start() -> Cluster {
        let cluster = Cluster::with(|options| options, &[1, 2, 3]);
        cluster.run("status --wait 60", 0);
        cluster
    }

    pub(crate) fn with(configure: impl Fn(HostOptions) -> HostOptions, voters: &[u64]) -> Cluster {
        Cluster::with_logs(configure, voters, |_| Options::new())
    }

    fn with_logs(
        configure: impl Fn(HostOptions) -> HostOptions,
        voters: &[u64],
        wal: impl Fn(u64) -> Options,
    ) -> Cluster {
        let runtime = Runtime::new().unwrap();
        let slow_runtime = tokio::runtime::Builder::new_multi_thread()
            .thread_name(SLOW_THREAD)
            .enable_all()
            .build()
            .unwrap();
        let dir = TempDir::new().unwrap();
        let mut cluster = Cluster {
            hosts: BTreeMap::new(),
            addresses: BTreeMap::new(),
            endpoints: Vec::new(),
            runtime,
            slow_runtime,
            dir,
        };
        let listeners: Vec<_> = (1..=4).map(|id| cluster.listen(id)).collect();
        for (id, tcp) in (1..).zip(listeners) {
            cluster.start_host(id, configure(HostOptions::new().tick(TICK).transport(tcp)), wal(id));
        }
        if !voters.is_empty() {
            (1..=6).for_each(|group| cluster.init(group, voters));
        }
        cluster
    }

    fn init(&self, group: u64, voters: &[u64]) {
        let begun = std::time::Instant::now();
        while let Err(e) = self.runtime.block_on(self.hosts[&1].0.init(group, voters.to_vec())) {
            assert!(e.is_transient() && begun.elapsed() < Duration::from_mins(1), "{e}");
        }
    }

    fn runtime_of(&self, id: u64) -> &Runtime {
        if id == 4 { &self.slow_runtime } else { &self.runtime }
    }

    pub(crate) fn log_dir(&self, id: u64) -> PathBuf {
        self.dir.path().join(format!("var/lib/node-{id}"))
    }

    /// Listens at a host's address, which a new host gets here.
    fn listen(&mut self, id: u64) -> Tcp {
        let address = self.addresses.get(&id).map_or(ANY_PORT, String::as_str);
        let tcp = self.runtime.block_on(Tcp::listen(address)).unwrap();
        self.addresses.insert(id, tcp.local_addr().unwrap().to_string());
        tcp
    }

    fn start_host(&mut self, id: u64, options: HostOptions, wal: Options) {
        let position = usize::try_from(id).unwrap() - 1;
        if position == self.endpoints.len() {
            let unused = self.runtime.block_on(Tcp::listen(ANY_PORT)).unwrap();
            self.endpoints.push(unused.local_addr().unwrap().to_string());
        }
        let dir = self.log_dir(id);
        std::fs::create_dir_all(&dir).unwrap();
        let options = options.admin(&self.endpoints[position]);
        let log = RaftOptions::new().create_by_default().node_id(id).wal(wal.segment_size(1 << 20));
        let started = self.runtime_of(id).block_on(async {
            let host = options.start_in(dir, log, self.addresses.clone()).await.unwrap();
            let partitions = Partitions::start(&host, 1.., echo).await.unwrap();
            (host, partitions)
        });
        self.hosts.insert(id, started);
    }

    /// Starts a stopped host, or the next new one.
    #[cfg(unix)]
    pub(crate) fn launch(&mut self, id: u64) {
        let options = HostOptions::new().tick(TICK).transport(self.listen(id));
        self.start_host(id, options, Options::new());
    }

    fn output(&self, arguments: &str) -> std::process::Output {
        let mut command = Command::new(env!("CARGO_BIN_EXE_seawall"));
        command.arg("cluster").args(arguments.split(' ')).args(["--endpoints", &self.endpoints.join(",")]);
        let output = command.env_clear().output().unwrap();
        println!("$ seawall cluster {arguments}\n{}", text(&output));
        output
    }

    pub(crate) fn run(&self, arguments: &str, status: i32) -> String {
        let output = self.output(arguments);
        assert_eq!(output.status.code(), Some(status));
        assert!(status != 0 || !output.stdout.is_empty(), "a result belongs on the standard output");
        text(&output)
    }

    /// Repeats a status until it is degraded and shows `problem`. On a busy machine, an election or
    /// a slow sync can hide the problem for a moment.
    pub(crate) fn await_degraded(&self, arguments: &str, problem: &str) -> String {
        let begun = std::time::Instant::now();
        loop {
            let output = self.output(arguments);
            if output.status.code() == Some(3) && text(&output).contains(problem) {
                return text(&output);
            }
            assert!(begun.elapsed() < Duration::from_mins(1), "the status never shows: {problem}");
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    fn json(&self, arguments: &str, status: i32) -> Value {
        let text = self.run(&format!("{arguments} --json"), status);
        serde_json::Deserializer::from_str(&text).into_iter().next().unwrap().unwrap()
    }

    pub(crate) fn stop(&mut self, id: u64) {
        self.runtime.block_on(self.hosts.remove(&id).unwrap().0.shutdown());
    }

    pub(crate) fn propose(&self, group: u64, command: &str) {
        let replica = self.hosts[&1].1.get(group).unwrap().within(Duration::from_mins(1));
        self.runtime.block_on(replica.propose(command.to_owned())).unwrap();
    }
}

#[test]
fn the_status_tells_healthy_from_degraded_and_unavailable() {
    let mut cluster = Cluster::start();
    let mut statuses = vec![cluster.json("status --wait 60", 0)];
    cluster.runtime.block_on(cluster.hosts[&3].1.delete(5)).unwrap();
    cluster.propose(5, "host 3 misses this");
    cluster.await_degraded("status", "group 5: the replica on host 3 is missing");
    assert!(cluster.run("status --group 4 --wait 60", 0).contains("group 4, member 2"));
    let detail = cluster.json("status --group 5", 3);
    assert_eq!((&detail["voters"], &detail["replicas"][1]["status"]["id"]), (&json!([1, 2, 3]), &json!(2)));
    assert!(cluster.run("status --group 9", 2).contains("has a group 9"));

    cluster.stop(2);
    cluster.stop(3);
    statuses.push(cluster.json("status --wait 3", 1));
    assert!(cluster.run("status", 1).contains("host 2 is down"));
    cluster.stop(1);
    cluster.stop(4);
    assert!(cluster.run("status", 2).contains("no host answered"));
    let finding = json!({ "text": "", "groups": [1] });
    let lag = json!({ "group": 1, "host": 1, "entries": 1 });
    let possible = [
        (".troubles", json!([finding])),
        (".worst_lag", lag),
        (".worst_lag", Value::Null),
        (".address", Value::Null),
        (".free_bytes", Value::Null),
    ];
    check("cluster status", statuses, possible, &[]);
}

/// Connects a caller to an endpoint, until the endpoint closes the connection.
fn forward(caller: &TcpStream, endpoint: &str) {
    let host = TcpStream::connect(endpoint).unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| std::io::copy(&mut &*caller, &mut &host).and(host.shutdown(Shutdown::Write)));
        drop(std::io::copy(&mut &host, &mut &*caller).and(caller.shutdown(Shutdown::Both)));
    });
}

/// The new leader answers before the transfer, and the old one after it. So neither of them says
/// that it leads.
#[test]
fn a_transfer_of_leadership_during_the_status_is_no_outage() {
    let mut cluster = Cluster::start();
    cluster.run("transfer-leader 5 1", 0);
    let proxy = TcpListener::bind(ANY_PORT).unwrap();
    let endpoint = std::mem::replace(&mut cluster.endpoints[0], proxy.local_addr().unwrap().to_string());
    let leader = cluster.hosts[&1].1.get(5).unwrap().within(Duration::from_mins(1));
    let runtime = cluster.runtime.handle().clone();
    std::thread::spawn(move || {
        let (first_caller, _) = proxy.accept().unwrap();
        // The other hosts answer in this time.
        std::thread::sleep(Duration::from_millis(500));
        runtime.block_on(leader.transfer_leader(2)).unwrap();
        forward(&first_caller, &endpoint);
        proxy.incoming().for_each(|caller| forward(&caller.unwrap(), &endpoint));
    });
    // On a busy machine, a slow host makes the cluster degraded.
    let output = cluster.output("status --group 5");
    assert!(matches!(output.status.code(), Some(0 | 3)), "{}", output.status);
}

#[test]
fn a_dry_run_changes_nothing_and_a_change_can_be_repeated() {
    let mut cluster = Cluster::start();
    let replicas = |cluster: &Cluster| -> Vec<Value> {
        let status = cluster.json("status --wait 60", 0);
        status["hosts"].as_array().unwrap().iter().map(|host| host["replicas"].clone()).collect()
    };
    let mut moves = vec![cluster.json("move --to 4 --dry-run", 0), cluster.json("replace 3 4 --dry-run", 0)];
    assert_eq!(replicas(&cluster), [6, 6, 6, 0]);
    assert!(cluster.run("replace 3 9", 2).contains("host 9 has not answered"));
    assert!(cluster.run("replace 33 4", 2).contains("knows a host 33"));
    moves.push(cluster.json("replace 3 2", 2));
    assert!(cluster.run("transfer-leader 1 4", 2).contains("none of the voters"));
    check("cluster transfer-leader", [cluster.json("transfer-leader 1 3", 0)], [(".from", Value::Null)], &[]);
    assert_eq!(cluster.json("status --group 1 --wait 60", 0)["leader"], 3);

    assert!(cluster.run("move 1 2 --from 3 --to 4", 0).contains("2 of 2 replicas moved"));
    assert!(cluster.run("move 1 2 --from 3 --to 4", 0).contains("0 of 0 replicas moved"));
    moves.push(cluster.json("replace 3 4", 0));
    cluster.run("replace 3 4", 0);
    assert_eq!(replicas(&cluster), [6, 6, 0, 6]);
    check("cluster move", moves, [], &[]);

    cluster.endpoints.push(cluster.endpoints[0].clone());
    assert!(cluster.run("status", 2).contains("are both host 1"));
}

#[test]
fn dump_decodes_the_entries_of_a_replica_and_groups_shows_its_members() {
    let mut cluster = Cluster::start();
    cluster.propose(1, "wash the car");
    cluster.run("move 1 --from 3 --to 4", 0);
    cluster.propose(1, "dry it");
    cluster.stop(1);
    let dir = cluster.log_dir(1);
    let dir = dir.to_str().unwrap();
    let dump = text(&seawall(&["dump", dir, "--group", "1"]));
    println!("{dump}");
    for expected in [
        "sets the cluster id",
        "command 1 of session",
        "12 bytes: wash the car",
        "adds member 4 as a learner",
        "makes member 4 a voter",
        "removes member 3",
    ] {
        assert!(dump.contains(expected), "{expected}");
    }
    assert!(text(&seawall(&["dump", dir, "--json"])).contains(r#""command":"647279206974""#));
    assert!(text(&seawall(&["groups", dir])).contains(" 1,2,4 "));
}

#[test]
fn a_drain_says_whether_the_host_can_be_stopped() {
    let mut cluster = Cluster::start();
    let mut drains = vec![cluster.json("drain 2 --dry-run", 0)];
    assert!(!cluster.hosts[&2].0.is_drained());
    assert!(cluster.run("drain 2", 0).contains("and leads 0"));
    assert_eq!(cluster.json("status --wait 60", 0)["hosts"][1]["state"], "drained");
    check("cluster resume", [cluster.json("resume 2", 0)], [], &[]);
    assert!(!cluster.hosts[&2].0.is_drained());
    assert!(cluster.run("drain 7", 2).contains("answered as host 7"));

    cluster.stop(3);
    cluster.await_degraded("status", "host 3 is down");
    drains.push(cluster.json("drain 1", 3));
    assert_eq!(drains[1]["needed_by"], json!([1, 2, 3, 4, 5, 6]));
    assert!(cluster.run("drain 2 --timeout 1", 2).contains("stays drained"));
    check("cluster drain", drains, [], &[]);
}

#[test]
fn a_dry_run_predicts_a_refusal_and_a_dead_host_is_replaced_with_a_warning() {
    let mut cluster = Cluster::start();
    let is_refused = |cluster: &Cluster, command: &str, why: &str| {
        for suffix in [" --dry-run", ""] {
            let text = cluster.run(&format!("{command}{suffix}"), 2);
            assert!(text.contains(why) && !text.contains("may have taken effect"));
        }
    };
    is_refused(&cluster, "replace 3 1", "both vote already");
    is_refused(&cluster, "move 1 --from 3 --to 1", "both vote already");
    cluster.run("drain 2", 0);
    is_refused(&cluster, "transfer-leader 1 2", "host 2 is drained");
    cluster.run("drain 3", 0);
    cluster.run("status --wait 60", 0);
    assert!(cluster.run("drain 1 --dry-run", 2).contains("would still lead"));
    cluster.run("resume 2", 0);

    cluster.stop(3);
    cluster.await_degraded("status", "If it is gone for good, run `seawall cluster replace 3 4`");
    is_refused(&cluster, "transfer-leader 1 3", "host 3 is down");
    for command in ["replace 3 4 --dry-run", "replace 3 4", "replace 3 4"] {
        assert!(cluster.run(command, 0).contains("Keep its disk"));
    }
}

#[test]
fn the_status_shows_a_replica_that_its_host_should_not_have() {
    let cluster = Cluster::start();
    // `Partitions` does not delete a replica that the application has stopped.
    let host = &cluster.hosts[&3].0;
    cluster.run("transfer-leader 2 1", 0);
    cluster.runtime.block_on(host.stop_group(2));
    cluster.run("move 2 --from 3 --to 4", 0);
    cluster.await_degraded("status", "group 2: host 3 still has a replica");
    cluster.runtime.block_on(host.delete_group(2)).unwrap();
    cluster.run("status --wait 60", 0);
}

impl Cluster {
    fn voters(&self, group: u64) -> Value {
        self.json(&format!("status --group {group} --wait 60"), 0)["voters"].clone()
    }

    fn replicas(&self) -> Value {
        self.json("status --wait 60", 0)["hosts"]
            .as_array()
            .unwrap()
            .iter()
            .map(|it| it["replicas"].clone())
            .collect()
    }

    pub(crate) fn applied(&self, host: u64, group: u64) -> u64 {
        self.runtime.block_on(self.hosts[&host].1.get(group).unwrap().status()).unwrap().node.applied
    }
}

#[test]
fn a_cluster_with_a_metadata_group_grows_and_shrinks() {
    let cluster = Cluster::start();
    let host = |id: u64| &cluster.hosts[&id].0;
    let mut metadata: Vec<_> =
        (1..=3).map(|id| cluster.runtime.block_on(host(id).open(METADATA, echo(0))).unwrap()).collect();
    cluster.init(METADATA, &[1, 2, 3]);
    cluster.run("status --wait 60", 0);
    assert!(cluster.run("retire 3", 2).contains("no host is left to vote in group 0"));

    metadata.push(cluster.runtime.block_on(host(4).open(METADATA, echo(0))).unwrap());
    cluster.await_degraded("status", "run `seawall cluster add 0 4`");
    let additions = [cluster.json("add 0 4 --dry-run", 0), cluster.json("add 0 4", 0)];
    check("cluster add", additions, [(".error", json!(""))], &[".changes[].from"]);
    cluster.run("add 0 4", 0);
    cluster.run("move --to 4", 0);
    assert_eq!(cluster.voters(METADATA), json!([1, 2, 3]));
    assert_eq!(cluster.replicas()[3], 5);

    assert!(cluster.run("move --from 4 --to 1", 0).contains("seawall cluster retire 4"));
    assert!(cluster.run("retire 4 --dry-run", 0).contains("5 replicas would move from host 4"));
    check("cluster retire", [cluster.json("retire 4", 0)], [(".error", json!(""))], &[]);
    cluster.runtime.block_on(host(4).delete_group(METADATA)).unwrap();
    assert_eq!(cluster.replicas(), json!([7, 7, 7, 0]));

    metadata.push(cluster.runtime.block_on(host(4).open(METADATA, echo(0))).unwrap());
    cluster.run("retire 1", 0);
    assert!((METADATA..=6).all(|group| host(2).replicas()[&group].as_ref().unwrap().voters.len() >= 3));
    cluster.runtime.block_on(host(1).delete_group(METADATA)).unwrap();
    assert_eq!(cluster.replicas(), json!([0, 7, 7, 7]));
}

#[test]
fn groups_with_too_few_voters_are_reported_and_replicated() {
    let cluster = Cluster::with(|options| options.intended_voters(3), &[1]);
    (0..4).for_each(|_| cluster.propose(2, &"x".repeat(512 << 10)));
    cluster.await_degraded("status --wait 1", "only 1 of 3 intended voters");
    assert!(cluster.run("replicate 2 --voters 5", 2).contains("no host is left to vote in group 2"));
    assert!(cluster.run("replicate 2", 0).contains("(2 of 2), 4.0"));
    check("cluster replicate", [cluster.json("replicate", 0)], [(".error", json!(""))], &[".changes[].from"]);
    assert_eq!(cluster.replicas(), json!([6, 4, 4, 4]));
    assert!(cluster.run("status --wait 60", 0).contains("largest groups: 2 (2.0"));
    assert!(cluster.run("replicate", 0).contains("0 of 0"));
}

#[test]
fn a_replica_that_is_slow_to_apply_is_waited_for_and_is_not_healthy() {
    let cluster = Cluster::start();
    let propose_slow = || {
        let replica = cluster.hosts[&1].1.get(1).unwrap().within(Duration::from_mins(1));
        let proposals: Vec<_> = (0..60).map(|_| replica.submit("slow".to_owned()).unwrap()).collect();
        proposals.into_iter().for_each(|mut it| _ = cluster.runtime.block_on(it.answer()).unwrap());
        cluster.applied(1, 1)
    };
    let last = propose_slow();
    cluster.run("move 1 --from 3 --to 4", 0);
    assert!(cluster.applied(4, 1) >= last);

    cluster.run("transfer-leader 1 1", 0);
    propose_slow();
    cluster.await_degraded("status --group 1", "host 4 is slow to apply");
    cluster.run("status --wait 60", 0);
}

#[test]
fn a_partition_is_deleted_on_all_hosts() {
    let mut cluster = Cluster::start();
    let _metadata = cluster.runtime.block_on(cluster.hosts[&1].0.open(METADATA, echo(0))).unwrap();
    cluster.init(METADATA, &[1]);
    assert!(cluster.run("delete 0", 2).contains("only the program can delete it"));
    let mut deletions = vec![cluster.json("delete 5 --dry-run", 0)];
    assert!(cluster.hosts[&1].1.get(5).is_some());
    cluster.run("delete 5", 0);
    assert!(
        cluster.hosts.values().all(|(host, it)| it.get(5).is_none() && !host.replicas().contains_key(&5))
    );
    assert_eq!(cluster.json("status --wait 60", 0)["groups"], 6);

    cluster.stop(3);
    deletions.push(cluster.json("delete 6", 3));
    check("cluster delete", deletions, [], &[]);
}

#[test]
fn each_host_stores_a_backup_below_its_own_directory_for_them() {
    assert!(Cluster::start().run("backup", 2).contains("set `HostOptions::backup_dir`"));

    let backups = TempDir::new().unwrap();
    let mut cluster = Cluster::with(|options| options.backup_dir(backups.path()), &[1, 2, 3]);
    cluster.propose(5, "in the backup");
    let mut documents = vec![cluster.json("backup monday --dry-run", 0)];
    assert_eq!(backups.path().read_dir().unwrap().count(), 0);
    documents.push(cluster.json("backup monday", 0));
    let copy = backups.path().join("monday/host-1");
    assert_eq!(documents[1]["hosts"][0]["result"]["path"], copy.to_str().unwrap());
    assert!(seawall(&["verify", copy.to_str().unwrap()]).status.success());
    assert!(text(&seawall(&["dump", copy.to_str().unwrap(), "--replica"])).contains("in the backup"));

    documents.push(cluster.json("backup monday --host 2", 2));
    for name in ["../outside", "/tmp", ".."] {
        assert!(cluster.run(&format!("backup {name}"), 2).contains("a backup's name has"));
    }
    cluster.stop(3);
    assert!(cluster.run("backup", 3).contains("hosts [3] were left out"));
    cluster.run("backup --host 3", 2);
    check("cluster backup", documents, [], &[]);
}

#[test]
fn the_keys_of_all_hosts_are_rotated_while_they_run() {
    assert!(Cluster::start().run("rotate-key", 2).contains("without `Options::encryption`"));

    let keys = TempDir::new().unwrap();
    let file = |id: u64| keys.path().join(id.to_string());
    let old: Vec<_> = (1..=4).map(|id| KeyFile::new(file(id)).create().unwrap().to_string()).collect();
    let encrypted = |id| Options::new().encryption(Encryption::from_key_file(file(id)).unwrap());
    let cluster = Cluster::with_logs(|options| options, &[1, 2, 3], encrypted);
    cluster.propose(5, "under the old key");
    assert!(cluster.run("rotate-key", 0).contains("run `seawall key add`"));

    let new: Vec<_> = (1..=4).map(|id| KeyFile::new(file(id)).add_key().unwrap()).collect();
    let mut documents = vec![cluster.json("rotate-key --dry-run", 0), cluster.json("rotate-key", 0)];
    for (id, number) in (1..=3).zip(0..) {
        assert_eq!(documents[1]["hosts"][number]["result"]["retired"], json!([old[number]]));
        let needed = cluster.hosts[&id].0.log().unwrap().key_usage().unwrap().keys;
        assert_eq!(needed, [new[number]].into());
    }
    cluster.propose(5, "under the new key");
    let newest: Vec<_> = (1..=4).map(|id| KeyFile::new(file(id)).add_key().unwrap()).collect();
    let expected = format!("host 1: the log is rewritten under key {}", newest[0]);
    assert!(cluster.run("rotate-key", 0).contains(&expected));
    assert!(cluster.run("rotate-key", 0).contains("no log needs an earlier one"));

    std::fs::write(file(2), "not a key").unwrap();
    documents.push(cluster.json("rotate-key --host 2", 2));
    cluster.propose(5, "the host keeps its keys");
    let possible = [(".still_needed", json!([""])), (".unchecked", json!([""]))];
    check("cluster rotate-key", documents, possible, &[]);
}

#[test]
fn the_status_names_a_nearly_full_disk_and_a_remedy() {
    // The hosts start in the order of their ids.
    let minimums = std::cell::RefCell::new([u64::MAX, 0, 0, u64::MAX].into_iter());
    let cluster =
        Cluster::with(|options| options.min_free_bytes(minimums.borrow_mut().next().unwrap()), &[1, 2, 3]);
    // The state keeps these, because host 1 may free its log with a snapshot at any moment.
    cluster.propose(5, &"k".repeat(900_000));
    cluster.propose(5, &"k".repeat(900_000));
    // Each host measures its disk at its own time.
    let of_host_1 = "host 1: the disk is nearly full. Its largest group is 5 (";
    cluster.await_degraded("status --wait 1", of_host_1);
    cluster.await_degraded("status --wait 1", "host 4: the disk is nearly full. Its groups are small");
    for command in ["retire 1 --dry-run", "move 5 --from 1 --to 4"] {
        assert!(
            cluster
                .run(command, 2)
                .contains("group 5: host 1 -> host 4 REFUSED: the disk of host 4 is nearly full")
        );
    }
    cluster.run("move 6 --from 1 --to 4", 0);
}

#[test]
fn init_founds_the_groups_that_wait_and_can_be_repeated() {
    let mut cluster = Cluster::with(|options| options, &[]);
    assert!(cluster.run("init", 2).contains("no host has started a group"));
    let open = |id: u64| cluster.runtime.block_on(cluster.hosts[&id].0.open(METADATA, echo(0))).unwrap();
    let mut metadata = vec![open(1), open(2)];
    assert!(cluster.run("init --voters 1,2,3 --dry-run", 2).contains("host 3 has not started the group"));
    metadata.push(open(3));
    assert!(cluster.run("status", 1).contains("run `seawall cluster init`"));
    let mut outputs = vec![cluster.json("init --voters 1,2,3 --dry-run", 0)];
    cluster.run("status", 1);

    assert!(cluster.run("init --voters 1,2,3", 0).contains("founded group 0 with the voters [1, 2, 3]"));
    outputs.push(cluster.json("init 0 5", 0));
    assert_eq!((&outputs[1]["existing"], &outputs[1]["founded"]), (&json!([0]), &json!([5])));
    assert_eq!((cluster.voters(METADATA), cluster.voters(5)), (json!([1, 2, 3]), json!([1, 2, 3, 4])));
    check("cluster init", outputs, [], &[]);

    cluster.run("init 8 --voters 1,4", 0);
    cluster.run("delete 8", 0);
    assert!(cluster.run("init 8", 2).contains("was founded and then deleted"));

    cluster.stop(4);
    assert!(cluster.run("init 6 --voters 1", 2).contains("its host may have the group"));
    assert!(cluster.run("init", 0).contains("groups 0, 5: founded already"));
    cluster.stop(3);
    cluster.run("status --wait 2", 1);
    assert!(cluster.run("init 5 --timeout 1", 2).contains("group 5: founded, but without a leader"));
}

#[test]
fn a_learner_is_removed_and_a_voter_is_not() {
    let cluster = Cluster::start();
    cluster.run("add 2 4", 0);
    assert!(cluster.run("remove 2 3", 2).contains("host 3 is a voter"));
    let removals =
        ["remove 2 4 --dry-run", "remove 2 4", "remove 2 4"].map(|command| cluster.json(command, 0));
    assert_eq!(removals.each_ref().map(|removal| removal["was_learner"] == true), [true, true, false]);
    check("cluster remove", removals, [], &[]);
    assert_eq!(cluster.replicas(), json!([6, 6, 6, 0]));
}
