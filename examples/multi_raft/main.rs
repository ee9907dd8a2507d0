//! Three processes that replicate hundreds of Raft groups, each process with one log and one thread
//! for raft: `ReadyLoop::run_all` with ticks, wakers, a transport and linearizable reads.
//!
//! `cargo run --release --example multi_raft`
//!
//! `server.rs` is the part to copy. This file starts the servers and is their client: it writes to
//! every group, kills a server, writes again, and checks what the restarted server reads.

mod server;
mod transport;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

type Fallible<T> = Result<T, Box<dyn std::error::Error>>;

const GROUPS: u64 = 300;

/// A server. It takes requests on its standard input, and exits when that is closed.
struct Process {
    child: Child,
    address: String,
    answers: Receiver<String>,
}

impl Process {
    fn tell(&mut self, line: &str) -> Fallible<()> {
        Ok(self.child.stdin.as_mut().ok_or("no pipe")?.write_all(format!("{line}\n").as_bytes())?)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Err(e) = self.child.kill().and_then(|()| self.child.wait()) {
            eprintln!("cannot stop a server: {e}");
        }
    }
}

#[derive(Default)]
struct Cluster {
    processes: BTreeMap<u64, Process>,
    last_request: u64,
}

impl Cluster {
    fn start(&mut self, dir: &Path, id: u64, flags: &[&str]) -> Fallible<()> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg(id.to_string()).arg(dir.join(id.to_string())).args(flags);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let output = BufReader::new(child.stdout.take().ok_or("no pipe")?);
        let (sender, answers) = channel();
        std::thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|l| sender.send(l)));
        let mut new = Process { child, address: String::new(), answers };
        new.address = new.answers.recv()?;
        for (other_id, other) in &mut self.processes {
            other.tell(&format!("peer {id} {}", new.address))?;
            new.tell(&format!("peer {other_id} {}", other.address))?;
        }
        self.processes.insert(id, new);
        Ok(())
    }

    /// Sends a request to every group through one server, and checks that each answers `expected`.
    /// Raft may drop a request without notice, so the client repeats it under a new number.
    fn ask_all(&mut self, id: u64, request: &str, expected: u64) -> Fallible<()> {
        let process = self.processes.get_mut(&id).ok_or("no such server")?;
        let begun = Instant::now();
        let mut unanswered: BTreeSet<u64> = (1..=GROUPS).collect();
        let mut group_of = HashMap::new();
        while !unanswered.is_empty() {
            assert!(begun.elapsed() < Duration::from_mins(1), "no answer from the groups {unanswered:?}");
            for group in &unanswered {
                self.last_request += 1;
                group_of.insert(self.last_request, *group);
                process.tell(&format!("{} {group} {request}", self.last_request))?;
            }
            while !unanswered.is_empty()
                && let Ok(answer) = process.answers.recv_timeout(Duration::from_millis(300))
            {
                let (number, value) = answer.split_once(' ').ok_or("malformed answer")?;
                if let Some(group) = group_of.get(&number.parse()?) {
                    assert_eq!(value.parse::<u64>()?, expected, "group {group}");
                    unanswered.remove(group);
                }
            }
        }
        println!("server {id}, `{request}`: {GROUPS} groups answer {expected} in {:.0?}", begun.elapsed());
        Ok(())
    }
}

fn main() -> Fallible<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    if let [id, dir, flags @ ..] = args.as_slice() {
        return server::run(id.parse()?, dir, flags == ["--init"]);
    }
    let dir = tempfile::tempdir()?;
    let mut cluster = Cluster::default();
    for id in 1..=3 {
        cluster.start(dir.path(), id, &["--init"])?;
    }
    cluster.ask_all(1, "raise 10", 10)?; // waits for the first elections
    cluster.ask_all(2, "raise 20", 20)?;
    cluster.ask_all(3, "read", 20)?;

    cluster.processes.remove(&1);
    println!("server 1 is killed");
    cluster.ask_all(2, "raise 30", 30)?;

    cluster.start(dir.path(), 1, &[])?;
    println!("server 1 runs again, and has missed a write");
    cluster.ask_all(1, "read", 30)
}
