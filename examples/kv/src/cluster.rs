//! Starts, kills and waits for the node processes of a crash test.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::Read as _;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use crate::Fallible;
use crate::client::Client;
use crate::report::NodeReport;

const SETTLE_WITHIN: Duration = Duration::from_secs(30);

/// The error for a node that exited unexpectedly, with its standard error output.
#[derive(Debug)]
pub struct Ended(String);

impl fmt::Display for Ended {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Ended {}

/// The node processes and their addresses.
pub struct Cluster {
    pub addresses: BTreeMap<u64, SocketAddr>,
    data: PathBuf,
    pub running: BTreeMap<u64, Child>,
}

impl Cluster {
    /// Picks a free loopback port for each node, so all addresses are known before any node starts.
    pub fn new(data: PathBuf, ids: &[u64]) -> Fallible<Self> {
        let mut held = Vec::new();
        let mut addresses = BTreeMap::new();
        for id in ids {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
            addresses.insert(*id, listener.local_addr()?);
            held.push(listener);
        }
        Ok(Cluster { addresses, data, running: BTreeMap::new() })
    }

    fn dir(&self, id: u64) -> PathBuf {
        self.data.join(format!("node-{id}"))
    }

    /// Starts a node with the peer addresses and `args`. The node exits when this process does.
    pub fn start(&mut self, id: u64, args: &[String]) -> Fallible<()> {
        let dir = self.dir(id);
        std::fs::create_dir_all(&self.data)?;
        let peers: Vec<String> = self.addresses.iter().map(|(id, at)| format!("{id}={at}")).collect();
        let listen = self.addresses.get(&id).ok_or("no address")?;
        let stderr_log = File::options().create(true).append(true).open(self.stderr_log(id))?;
        let child = Command::new(std::env::current_exe()?)
            .args(["--id", &id.to_string(), "--listen", &listen.to_string(), "--peers", &peers.join(",")])
            .args(["--data".as_ref(), dir.as_os_str()])
            .arg("--managed")
            .args(args)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(stderr_log)
            .spawn()?;
        self.running.insert(id, child);
        Ok(())
    }

    /// Kills a node with SIGKILL, so that it runs no handler and flushes nothing.
    pub fn kill(&mut self, id: u64) -> Fallible<()> {
        if let Some(mut child) = self.running.remove(&id) {
            child.kill()?;
            child.wait()?;
        }
        Ok(())
    }

    fn stderr_log(&self, id: u64) -> PathBuf {
        self.data.join(format!("node-{id}.err"))
    }

    /// Fails with [`Ended`] if a node has exited.
    pub fn check(&mut self) -> Fallible<()> {
        for (id, child) in &mut self.running {
            if let Some(status) = child.try_wait()? {
                let said =
                    std::fs::read_to_string(self.data.join(format!("node-{id}.err"))).unwrap_or_default();
                return Err(
                    Ended(format!("node {id} exited unexpectedly ({status}): {}", said.trim())).into()
                );
            }
        }
        Ok(())
    }

    /// Polls `ask` until it returns a value or the timeout expires.
    pub fn wait<T>(
        &mut self,
        client: &mut Client,
        what: &str,
        ask: impl FnMut(&mut Client) -> Option<T>,
    ) -> Fallible<T> {
        self.wait_within(SETTLE_WITHIN, client, what, ask)
    }

    pub fn wait_within<T>(
        &mut self,
        limit: Duration,
        client: &mut Client,
        what: &str,
        mut ask: impl FnMut(&mut Client) -> Option<T>,
    ) -> Fallible<T> {
        let begun = Instant::now();
        while begun.elapsed() < limit {
            self.check()?;
            if let Some(answer) = ask(client) {
                return Ok(answer);
            }
            thread::sleep(Duration::from_millis(10));
        }
        Err(format!("{what}: not within {limit:?}").into())
    }

    /// Waits until every group has a leader among the running nodes, which all of them follow.
    pub fn wait_for_leaders(&mut self, client: &mut Client, groups: &[u64]) -> Fallible<Vec<NodeReport>> {
        let running: Vec<u64> = self.running.keys().copied().collect();
        self.wait(client, "a leader in every group", |client| {
            let reports: Vec<_> = running.iter().filter_map(|id| client.status(*id).ok()).collect();
            let led = |group: u64| {
                let mut leaders = reports.iter().filter_map(|r| r.groups.get(&group)).map(|g| g.leader);
                let first = leaders.next()?;
                (running.contains(&first) && leaders.all(|leader| leader == first)).then_some(())
            };
            (reports.len() == running.len() && groups.iter().all(|group| led(*group).is_some()))
                .then_some(reports)
        })
    }

    /// Waits until all nodes have applied the same index in every group, and everything that is
    /// committed.
    pub fn wait_until_equal(&mut self, client: &mut Client, groups: &[u64]) -> Fallible<Vec<NodeReport>> {
        self.wait_for_leaders(client, groups)?;
        let running: Vec<u64> = self.running.keys().copied().collect();
        self.wait(client, "all nodes at the same index", |client| {
            let reports: Vec<_> = running.iter().filter_map(|id| client.status(*id).ok()).collect();
            let equal = |group: &u64| {
                let of: Vec<_> = reports.iter().filter_map(|r| r.groups.get(group)).collect();
                let last = of.iter().map(|g| g.last).max();
                of.iter().all(|g| Some(g.applied) == last)
            };
            (reports.len() == running.len() && groups.iter().all(equal)).then_some(reports)
        })
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for child in self.running.values_mut() {
            // A process that is already gone is fine.
            drop(child.kill());
            drop(child.wait());
        }
    }
}

/// Exits this process when its standard input closes. A killed orchestrator cannot stop its nodes,
/// but the OS closes its end of the pipe.
pub fn end_with_the_parent() -> Fallible<()> {
    thread::Builder::new().name("parent".into()).spawn(|| {
        let mut nothing = [0; 1];
        while matches!(std::io::stdin().read(&mut nothing), Ok(1..)) {}
        std::process::exit(0);
    })?;
    Ok(())
}
