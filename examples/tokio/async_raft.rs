//! A complete Raft service on tokio: it starts a cluster, writes keys and reads them linearizably,
//! adds one member, removes another, and restarts all of them.
//!
//! `cargo run --release --example async_raft`
//!
//! `seawall-replica` runs the members. The application supplies the state, the function that
//! applies a command, and the encoding of both. Here all members run in one process.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use seawall::raft::RaftOptions;
use seawall_replica::{Data, Host, HostOptions, InMemory, Replica};

type Failure = Box<dyn std::error::Error + Send + Sync>;
type Addresses = BTreeMap<u64, String>;

const GROUP: u64 = 1;
const TICK: Duration = Duration::from_millis(30);

#[derive(Default)]
struct Pairs(BTreeMap<String, String>);

/// Lines of `key=value`.
impl Data for Pairs {
    fn encode(&self) -> Result<Vec<u8>, Failure> {
        Ok(self.0.iter().map(|(key, value)| format!("{key}={value}\n")).collect::<String>().into_bytes())
    }

    fn decode(lines: &[u8]) -> Result<Pairs, Failure> {
        let pairs = std::str::from_utf8(lines)?.lines().filter_map(|line| line.split_once('='));
        Ok(Pairs(pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()))
    }
}

/// Applies a command. Runs on every member.
fn put(pairs: &mut Pairs, Pairs(new): Pairs) {
    pairs.0.extend(new);
}

type Store = InMemory<Pairs, Pairs, ()>;

struct Member {
    host: Host,
    store: Replica<Store>,
}

impl Member {
    /// Every start is the same. An empty replica waits until the group is founded, or adds it.
    async fn start(dir: &Path, id: u64, addresses: &Addresses) -> Result<Member, Failure> {
        let log = RaftOptions::new().node_id(id);
        // Requests wait for a leader, and an election can take a while on a slow disk.
        let options = HostOptions::new().tick(TICK).timeout(Duration::from_mins(1));
        let host = options.start_in(dir.join(id.to_string()), log, addresses.clone()).await?;
        let store = host.open(GROUP, InMemory::new(Pairs::default(), put)).await?;
        Ok(Member { host, store })
    }

    async fn put(&self, key: &str, value: &str) -> Result<(), Failure> {
        Ok(self.store.propose(Pairs([(key.to_owned(), value.to_owned())].into())).await?)
    }

    async fn get(&self, key: &str) -> Result<Option<String>, Failure> {
        Ok(self.store.read(|store| store.state.0.get(key).cloned()).await?)
    }
}

/// The ports are below those that the system hands out, so nothing takes one during a restart.
fn free_addresses() -> impl Iterator<Item = String> {
    (7201..7300).map(|port| format!("127.0.0.1:{port}")).filter(|address| TcpListener::bind(address).is_ok())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Failure> {
    let dir = tempfile::tempdir()?;
    let mut free = free_addresses();
    let mut addresses: Addresses = (1..=3).zip(&mut free).collect();
    let mut members = Vec::new();
    for id in 1..=3 {
        members.push(Member::start(dir.path(), id, &addresses).await?);
    }
    members[0].host.init(GROUP, [1, 2, 3]).await?;
    // Any member accepts a write and forwards it to the leader.
    members[2].put("colour", "blue").await?;
    for member in &members {
        println!("node {}: colour is {:?}", member.host.id(), member.get("colour").await?);
    }

    addresses.insert(4, free.next().ok_or("no port is free")?);
    let fourth = Member::start(dir.path(), 4, &addresses).await?;
    members[0].host.set_address(4, &addresses[&4]);
    members[0].store.add_learner(4).await?;
    members[0].put("colour", "green").await?;
    println!("node 4, a learner: colour is {:?}", fourth.get("colour").await?);
    fourth.store.promote(4).await?;
    fourth.store.transfer_leader(4).await?;
    fourth.store.remove(1).await?;
    members.remove(0).host.shutdown().await;
    println!("node 4 leads, and node 1 is removed");

    members.push(fourth);
    for member in members.drain(..) {
        member.host.shutdown().await;
    }
    for id in 2..=4 {
        members.push(Member::start(dir.path(), id, &addresses).await?);
    }
    members[0].put("shape", "round").await?;
    for member in &members {
        let colour = member.get("colour").await?;
        let shape = member.get("shape").await?;
        println!("node {}, started again: colour is {colour:?}, shape is {shape:?}", member.host.id());
        if (colour.as_deref(), shape.as_deref()) != (Some("green"), Some("round")) {
            return Err("something is lost".into());
        }
    }
    Ok(())
}
