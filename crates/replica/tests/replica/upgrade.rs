//! A rolling upgrade of real processes from an earlier release. `tests/upgrade/run.sh` builds the
//! two binaries and runs this test.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use crate::over_tcp::free_address;

struct Process(Child, BufReader<ChildStdout>);

impl Process {
    fn ask(&mut self, request: &str) -> String {
        writeln!(self.0.stdin.as_ref().unwrap(), "{request}").unwrap();
        let mut line = String::new();
        self.1.read_line(&mut line).unwrap();
        assert!(!line.is_empty() && !line.starts_with("error"), "{request}: {line:?}");
        line.trim_end().to_owned()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

struct Cluster {
    dir: tempfile::TempDir,
    addresses: [String; 3],
    members: [Option<Process>; 3],
    sum: u64,
    /// Applies to the members that start from now on.
    requires_init: bool,
}

impl Cluster {
    fn stopped() -> Cluster {
        let binary = |name| std::fs::read(std::env::var_os(name).expect("run tests/upgrade/run.sh")).unwrap();
        assert!(binary("OLD_MEMBER") != binary("NEW_MEMBER"), "the old binary is the new one");
        let dir = tempfile::tempdir().unwrap();
        let addresses = [(); 3].map(|()| free_address());
        Cluster { dir, addresses, members: [None, None, None], sum: 0, requires_init: false }
    }

    fn of_old_members() -> Cluster {
        let mut cluster = Cluster::stopped();
        (1..=3).for_each(|id| cluster.start(id, "OLD_MEMBER"));
        cluster.exercise();
        cluster
    }

    /// Restarts a member with the binary that this environment variable names.
    fn start(&mut self, id: usize, binary: &str) {
        self.members[id - 1] = None;
        let mut command = Command::new(std::env::var_os(binary).expect("run tests/upgrade/run.sh"));
        command.arg(id.to_string()).arg(self.dir.path().join(id.to_string())).args(&self.addresses);
        if self.requires_init {
            command.env("REQUIRE_INIT", "1");
        }
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        self.members[id - 1] = Some(Process(child, output));
    }

    fn ask(&mut self, id: usize, request: &str) -> String {
        self.members[id - 1].as_mut().unwrap().ask(request)
    }

    fn add(&mut self, id: usize) {
        self.sum += 1;
        assert_eq!(self.ask(id, "add 1"), self.sum.to_string());
    }

    /// Lets every member lead, with transfers, commands and reads from every member.
    fn exercise(&mut self) {
        for leader in 1..=3 {
            self.ask(1 + leader % 3, &format!("lead {leader}"));
            for id in 1..=3 {
                self.add(id);
                assert_eq!(self.ask(1 + id % 3, "read sum"), self.sum.to_string());
            }
        }
    }

    /// Keeps a member down until it needs a snapshot from `leader`, then starts it with `binary`.
    fn replace(&mut self, id: usize, binary: &str, leader: usize) {
        self.ask(leader, &format!("lead {leader}"));
        self.members[id - 1] = None;
        (0..60).for_each(|_| self.add(leader));
        self.replace_stopped(id, binary);
    }

    fn replace_stopped(&mut self, id: usize, binary: &str) {
        self.start(id, binary);
        assert_eq!(self.ask(id, "read sum"), self.sum.to_string());
        assert!(!self.ask(id, "status").contains("snapshots_received: 0"));
        self.exercise();
    }
}

#[test]
#[ignore = "needs a binary of an earlier commit: run tests/upgrade/run.sh"]
fn a_running_cluster_is_upgraded_one_member_at_a_time() {
    let old = "OLD_MEMBER";
    let new = "NEW_MEMBER";
    let mut cluster = Cluster::of_old_members();

    // Snapshots go from old to new and from new to old. Then an upgraded member is rolled back.
    cluster.replace(1, new, 2);
    cluster.replace(2, old, 1);
    cluster.replace(2, new, 1);
    cluster.replace(1, old, 2);
    cluster.replace(1, new, 3);

    // The last old member is down for a while, which must not make the upgrade final.
    cluster.replace(3, old, 1);

    cluster.replace(3, new, 1);
    let started = Instant::now();
    while !(1..=3).all(|id| cluster.ask(id, "status").matches("protocol: Some(4)").count() == 3) {
        assert!(started.elapsed() < Duration::from_secs(60), "protocol 4 is not in use");
        std::thread::sleep(Duration::from_millis(100));
    }
    cluster.exercise();
    (1..=3).for_each(|id| cluster.start(id, new));
    cluster.exercise();
    assert!(cluster.ask(1, "status").contains("cluster_id: Some"));

    // A member may now lose its directory more than once.
    for _ in 0..2 {
        cluster.members[2] = None;
        std::fs::remove_dir_all(cluster.dir.path().join("3")).unwrap();
        cluster.replace_stopped(3, new);
    }
}

#[test]
#[ignore = "needs a binary of an earlier commit: run tests/upgrade/run.sh da96aa3e"]
fn a_rolling_upgrade_adopts_require_init() {
    let mut cluster = Cluster::of_old_members();
    let status = cluster.ask(1, "status");
    assert!(status.contains("is_protected: true"), "{status}");

    // One restart brings both the new build and the option. Member 1 is rolled back once.
    for (id, binary) in
        [(1, "NEW_MEMBER"), (2, "NEW_MEMBER"), (1, "OLD_MEMBER"), (3, "NEW_MEMBER"), (1, "NEW_MEMBER")]
    {
        cluster.requires_init = binary == "NEW_MEMBER";
        cluster.replace(id, binary, 1 + id % 3);
    }
    cluster.members = [None, None, None];
    (1..=3).for_each(|id| cluster.start(id, "NEW_MEMBER"));
    cluster.exercise();

    // Two empty directories call `create`, which would have founded a second group.
    cluster.members = [None, None, None];
    let dir = |id: usize, suffix: &str| cluster.dir.path().join(format!("{id}{suffix}"));
    let (second, unmounted) = (dir(2, ""), dir(2, ".unmounted"));
    std::fs::remove_dir_all(dir(1, "")).unwrap();
    std::fs::rename(&second, &unmounted).unwrap();
    (1..=2).for_each(|id| cluster.start(id, "NEW_MEMBER"));
    std::thread::sleep(Duration::from_secs(6));
    assert!((1..=2).all(|id| cluster.ask(id, "status").contains("awaits_init: true")));

    cluster.members[1] = None;
    std::fs::remove_dir_all(&second).unwrap();
    std::fs::rename(&unmounted, &second).unwrap();
    (2..=3).for_each(|id| cluster.start(id, "NEW_MEMBER"));
    assert_eq!(cluster.ask(1, "read sum"), cluster.sum.to_string());
    cluster.exercise();
}

/// With the option, the old hosts speak protocol 5, and the new ones protocol 6.
#[test]
#[ignore = "needs a binary of an earlier commit: run tests/upgrade/run.sh 0cbfb3aa"]
fn old_and_new_hosts_found_a_group_together() {
    for founder in ["OLD_MEMBER", "NEW_MEMBER"] {
        let mut cluster = Cluster { requires_init: true, ..Cluster::stopped() };
        cluster.start(1, founder);
        cluster.start(2, "OLD_MEMBER");
        cluster.start(3, "NEW_MEMBER");
        assert!((1..=3).all(|id| cluster.ask(id, "status").contains("awaits_init: true")));
        assert_eq!(cluster.ask(1, "init group"), "true");
        cluster.exercise();
        assert!((1..=3).all(|id| cluster.ask(id, "init group") == "false"));
        cluster.replace(3, "OLD_MEMBER", 1);
        (1..=3).for_each(|id| cluster.replace(id, "NEW_MEMBER", 1 + id % 3));
    }
}
