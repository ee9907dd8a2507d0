//! Four hosts with default options, of which three run the streams at first.

use std::path::{Path, PathBuf};

use seawall::raft::RaftOptions;
use seawall::{Compression, Options};
use seawall_replica::{Host, HostOptions, Replica, StreamState};
use seawall_test_support::ports::free_address;

use crate::Failure;

pub(crate) struct Hosts {
    dir: tempfile::TempDir,
    addresses: Vec<(u64, String)>,
    running: Vec<Host>,
}

fn bytes_below(dir: &Path) -> u64 {
    let size = |entry: std::fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => bytes_below(&entry.path()),
        found => found.map_or(0, |metadata| metadata.len()),
    };
    std::fs::read_dir(dir).into_iter().flatten().flatten().map(size).sum()
}

impl Hosts {
    pub(crate) async fn start() -> Result<Hosts, Failure> {
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
        let addresses = (1..=4).map(|id| (id, free_address())).collect();
        let mut hosts = Hosts { dir, addresses, running: Vec::new() };
        for _ in 1..=3 {
            hosts.add().await?;
        }
        Ok(hosts)
    }

    fn dir_of(&self, id: u64) -> PathBuf {
        self.dir.path().join(id.to_string())
    }

    /// Starts the host with the next id.
    pub(crate) async fn add(&mut self) -> Result<&Host, Failure> {
        let id = self.running.len() as u64 + 1;
        // All messages are equal, and compression would hide their cost.
        let log = RaftOptions::new()
            .create_by_default()
            .node_id(id)
            .wal(Options::new().compression(Compression::Never));
        // `init` needs every listed host, so the fourth is listed only once it runs.
        let listed = &self.addresses[..id.max(3) as usize];
        let host = HostOptions::new().start_in(self.dir_of(id), log, listed.to_vec()).await?;
        for other in &self.running {
            other.set_address(id, &listed[id as usize - 1].1);
        }
        self.running.push(host);
        Ok(&self.running[id as usize - 1])
    }

    /// Shuts down the host that was started last.
    pub(crate) async fn stop_last(&mut self) {
        if let Some(host) = self.running.pop() {
            host.shutdown().await;
        }
    }

    /// Founds a stream on hosts 1 to 3, and returns its leader's replica.
    pub(crate) async fn create(&self, group: u64) -> Result<Replica<StreamState>, Failure> {
        let mut replicas = Vec::new();
        for host in self.running.iter().take(3) {
            replicas.push(host.open(group, StreamState::new()).await?);
        }
        self.running[0].init(group, 1..=3).await?;
        let leader = (group - 1) % 3;
        let replica = replicas.swap_remove(leader as usize);
        replica.transfer_leader(leader + 1).await?;
        Ok(replica)
    }

    /// The size of the files of host 1.
    pub(crate) fn disk_bytes(&self) -> u64 {
        bytes_below(&self.dir_of(1))
    }

    pub(crate) async fn shut_down(mut self) {
        while !self.running.is_empty() {
            self.stop_last().await;
        }
    }
}
