//! A rolling upgrade of real processes from the last release, and the refusal of other protocols.
//! `tests/upgrade/run.sh` builds the two binaries and runs these tests.

use std::io::{BufRead as _, BufReader, Write as _};
use std::mem::DropGuard;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use seawall::io::sim::SimDisk;
use seawall_replica::{Transport as _, TroubleReason};
use seawall_test_support::golden::golden_file;
use seawall_test_support::ports::free_address;
use seawall_test_support::wait::until;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::cluster::{GROUP, Journal, address, host, status_with};
use crate::mesh::Mesh;

#[derive(Clone, Copy, PartialEq)]
enum Build {
    Release,
    Current,
}

impl Build {
    fn binary(self) -> std::ffi::OsString {
        let name = if self == Build::Current { "NEW_MEMBER" } else { "OLD_MEMBER" };
        std::env::var_os(name).expect("run tests/upgrade/run.sh")
    }
}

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
    members: [Mutex<Option<Process>>; 3],
    /// The sum with which each command was acknowledged. Every command adds 1.
    answers: Mutex<Vec<usize>>,
}

impl Cluster {
    /// Member 1 founds the group.
    fn founded(builds: [Build; 3]) -> Cluster {
        let [old, new] = [Build::Release, Build::Current].map(|build| std::fs::read(build.binary()).unwrap());
        assert!(old != new, "the old binary is the new one");
        let cluster = Cluster {
            dir: tempfile::tempdir().unwrap(),
            addresses: [(); 3].map(|()| free_address()),
            members: Default::default(),
            answers: Mutex::default(),
        };
        (1..=3).zip(builds).for_each(|(id, build)| cluster.start(id, build));
        assert!((1..=3).all(|id| cluster.ask(id, "status").contains("awaits_init: true")));
        assert_eq!(cluster.ask(1, "init group"), "true");
        cluster
    }

    /// Kills a member between two of its own requests. Those of the others are in flight.
    fn kill(&self, id: usize) {
        *self.members[id - 1].lock().unwrap() = None;
    }

    fn start(&self, id: usize, build: Build) {
        self.kill(id);
        let mut command = Command::new(build.binary());
        command.arg(id.to_string()).arg(self.dir.path().join(id.to_string())).args(&self.addresses);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        *self.members[id - 1].lock().unwrap() = Some(Process(child, output));
    }

    fn ask(&self, id: usize, request: &str) -> String {
        self.members[id - 1].lock().unwrap().as_mut().unwrap().ask(request)
    }

    fn acknowledged(&self) -> usize {
        self.answers.lock().unwrap().len()
    }

    /// Runs `steps` while a client on each member sends commands. Then checks that each command was
    /// applied once, on every member.
    fn under_load(&self, steps: impl FnOnce()) {
        let is_over = &AtomicBool::new(false);
        std::thread::scope(|scope| {
            // Ends the clients even if the test panics.
            let _stop = DropGuard::new(is_over, |is_over| is_over.store(true, Ordering::Relaxed));
            for member in &self.members {
                scope.spawn(move || {
                    while !is_over.load(Ordering::Relaxed) {
                        let answer = member.lock().unwrap().as_mut().map(|process| process.ask("add 1"));
                        self.answers.lock().unwrap().extend(answer.map(|sum| sum.parse::<usize>().unwrap()));
                        std::thread::sleep(Duration::from_millis(1));
                    }
                });
            }
            steps();
        });
        let mut answers = self.answers.lock().unwrap().clone();
        answers.sort_unstable();
        assert!(answers.iter().copied().eq(1..=answers.len()), "a command was lost or repeated");
        (1..=3).for_each(|id| assert_eq!(self.ask(id, "read sum"), answers.len().to_string()));
        println!("{} commands were acknowledged, and each member has all", answers.len());
    }

    fn await_commands(&self, count: usize) {
        let wanted = self.acknowledged() + count;
        until("the group takes no commands", || self.acknowledged() >= wanted);
    }

    /// Lets every member lead, with transfers and linearizable reads from every member.
    fn exercise(&self) {
        for leader in 1..=3 {
            self.ask(1 + leader % 3, &format!("lead {leader}"));
            self.await_commands(20);
            for id in 1..=3 {
                let acknowledged = self.acknowledged();
                assert!(self.ask(id, "read sum").parse::<usize>().unwrap() >= acknowledged);
            }
        }
    }

    /// Kills a member while it leads, and keeps it down until it needs a snapshot from `sender`.
    fn replace(&self, id: usize, build: Build, sender: usize) {
        self.ask(id, &format!("lead {id}"));
        self.kill(id);
        self.await_commands(100);
        self.ask(sender, &format!("lead {sender}"));
        self.start(id, build);
        until("no snapshot arrives", || !self.ask(id, "status").contains("snapshots_received: 0"));
        self.exercise();
    }
}

#[test]
#[ignore = "needs a binary of the last release: run tests/upgrade/run.sh"]
fn a_cluster_is_upgraded_one_member_at_a_time_under_load() {
    let cluster = Cluster::founded([Build::Release; 3]);
    cluster.under_load(|| {
        // Snapshots go from old to new and from new to old. Member 1 is rolled back once.
        cluster.replace(1, Build::Current, 2);
        cluster.replace(2, Build::Release, 1);
        cluster.replace(2, Build::Current, 1);
        cluster.replace(1, Build::Release, 2);
        cluster.replace(1, Build::Current, 3);

        // A release's leader registers an emptied new member, and then the reverse.
        for (id, build, leader) in [(2, Build::Current, 3), (3, Build::Release, 1)] {
            cluster.ask(leader, &format!("lead {leader}"));
            cluster.kill(id);
            std::fs::remove_dir_all(cluster.dir.path().join(id.to_string())).unwrap();
            cluster.start(id, build);
            cluster.exercise();
        }
        cluster.replace(3, Build::Current, 1);
    });
}

#[test]
#[ignore = "needs a binary of the last release: run tests/upgrade/run.sh"]
fn old_and_new_hosts_found_a_group_together() {
    for founder in [Build::Release, Build::Current] {
        let cluster = Cluster::founded([founder, Build::Release, Build::Current]);
        cluster.under_load(|| cluster.exercise());
        assert!((1..=3).all(|id| cluster.ask(id, "init group") == "false"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_caller_with_another_protocol_is_refused_with_the_upgrade_step() {
    let golden = |name: &str| std::fs::read(golden_file(&format!("{name}.bin"))).unwrap();
    let framed = |body: Vec<u8>| [&u32::try_from(body.len()).unwrap().to_le_bytes()[..], &body].concat();
    for (after_hello, expected) in [
        (golden("frames-1"), "member 1 speaks protocol 1, and member 2 only protocol 6. Restart member 1"),
        (framed(golden("introduction-2")), "speaks protocol 2"),
        (framed(golden("introduction-3")), "speaks protocol 3"),
        (framed(vec![9, 1, 5]), "speaks protocol 5"),
        (framed(vec![9, 7, 8]), "upgrade member 2"),
    ] {
        let mesh = Mesh::seeded(1);
        let (host, _syncing) = host(&mesh, 2, &SimDisk::new()).await;
        let replica = host.open(GROUP, Journal::default()).await.unwrap();
        let mut stream = mesh.listen("caller").connect(&address(2)).await.unwrap();
        stream.write_all(&[framed(golden("hello-1")), after_hello].concat()).await.unwrap();
        let mut reply = Vec::new();
        stream.read_to_end(&mut reply).await.unwrap();
        assert!(String::from_utf8_lossy(&reply).contains(expected), "{expected}");
        let status = status_with(&replica, TroubleReason::OldProtocol).await;
        assert!(status.to_string().contains(expected), "{status}");
    }
}
