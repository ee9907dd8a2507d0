//! Flips bytes in the files of a running cluster of three, and shows how it repairs itself:
//! `cargo run -p seawall-replica --example self_healing`.

use std::io::{Seek as _, SeekFrom, Write as _};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use seawall::raft::RaftOptions;
use seawall::{Compression, Observer, Options, Verdict};
use seawall_replica::{Host, HostOptions, InMemory, Replica, Tcp};
use tokio::time::{sleep, timeout};

type Fallible<T> = Result<T, Box<dyn std::error::Error>>;

/// One line for each order.
type Ledger = InMemory<String, String, ()>;

const ORDERS: u64 = 200;

fn order(number: u64) -> String {
    format!("order {number:03} {}\n", "-".repeat(1000))
}

/// Prints what a member's scrubber finds.
struct Printer(u64);

impl Observer for Printer {
    fn corruption(&self, error: &seawall::Error) {
        if let seawall::Error::Corruption(found) = error {
            println!(
                "member {}: the scrubber found corruption at byte {}: {}",
                self.0, found.offset, found.reason
            );
        }
    }
}

/// Starts members 1 to 3, each in its own directory and on its own port.
async fn start(dir: &Path) -> Fallible<Vec<(Host, Replica<Ledger>)>> {
    let mut listeners = Vec::new();
    let mut addresses = Vec::new();
    let mut members = Vec::new();
    for id in 1..=3 {
        let listener = Tcp::listen("127.0.0.1:0").await?;
        addresses.push((id, listener.local_addr()?.to_string()));
        listeners.push((id, listener));
    }
    for (id, listener) in listeners {
        let wal = Options::new()
            .segment_size(256 << 10)
            .compression(Compression::Never)
            .observer(Arc::new(Printer(id)));
        let log = RaftOptions::new().node_id(id).wal(wal);
        // By default a pass begins once an hour.
        let options = HostOptions::new().scrub(8 << 20, Duration::from_secs(2));
        let host =
            options.transport(listener).start_in(dir.join(id.to_string()), log, addresses.clone()).await?;
        let ledger = InMemory::new(String::new(), |lines: &mut String, line: String| lines.push_str(&line));
        let replica = host.open(1, ledger).await?;
        members.push((host, replica));
    }
    Ok(members)
}

/// Changes one byte of an order in a member's segment files.
fn corrupt(dir: &Path, number: u64) -> Fallible<()> {
    let needle = order(number).into_bytes();
    for path in std::fs::read_dir(dir)?.flatten().map(|entry| entry.path()) {
        // A file may be renamed at any moment.
        let bytes = std::fs::read(&path).unwrap_or_default();
        if let Some(at) = bytes.windows(needle.len()).position(|window| window == needle) {
            let mut file = std::fs::File::options().write(true).open(&path)?;
            file.seek(SeekFrom::Start(at as u64))?;
            return Ok(file.write_all(b"X")?);
        }
    }
    Err(format!("order {number} is not in {}", dir.display()).into())
}

async fn wait_for_repair(id: u64, replica: &Replica<Ledger>, dir: &Path) -> Fallible<()> {
    let is_repaired = async || Fallible::Ok(replica.status().await?.node.repaired > 0);
    while !is_repaired().await? {
        // A purge moves entries, and then frees their old copies without reading them again.
        let is_intact = seawall::raft::verify(dir)?.verdict() != Verdict::Damaged && !is_repaired().await?;
        // No file has the order while it is being moved or repaired.
        if is_intact && corrupt(dir, id).is_ok() {
            println!(
                "member {id}: that copy of order {id} was no longer needed; flipped a byte of the present one"
            );
        }
        sleep(Duration::from_millis(200)).await;
    }
    println!("member {id}: replaced the corrupt entry with a peer's copy");
    while seawall::raft::verify(dir)?.verdict() == Verdict::Damaged {
        sleep(Duration::from_millis(200)).await;
    }
    println!("member {id}: freed the corrupt segment; its files verify");
    Ok(())
}

#[tokio::main]
async fn main() -> Fallible<()> {
    let dir = tempfile::tempdir()?;
    let members = start(dir.path()).await?;
    members[0].0.init(1, [1, 2, 3]).await?;
    let dir_of = |id: u64| dir.path().join(id.to_string());
    for number in 0..ORDERS {
        members[0].1.propose(order(number)).await?;
    }
    println!("three members have committed {ORDERS} orders");
    for ((_, replica), id) in members.iter().zip(1..) {
        replica.read(|_| ()).await?;
        corrupt(&dir_of(id), id)?;
        println!("member {id}: flipped a byte of order {id} on its disk");
    }
    for ((_, replica), id) in members.iter().zip(1..) {
        timeout(Duration::from_mins(1), wait_for_repair(id, replica, &dir_of(id))).await??;
    }

    println!("restarting all members, which rebuild their state from their logs");
    for (host, _) in members {
        host.shutdown().await;
    }
    let members = start(dir.path()).await?;
    let mut lost = 0;
    for (_, replica) in &members {
        let lines = replica.read(|ledger| ledger.state.clone()).await?;
        lost += (0..ORDERS).filter(|number| !lines.contains(&order(*number))).count();
    }
    println!("lost {lost}");
    for (host, _) in members {
        host.shutdown().await;
    }
    if lost == 0 { Ok(()) } else { Err("orders were lost".into()) }
}
