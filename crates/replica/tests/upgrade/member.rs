//! One member of a replicated sum, controlled through standard input. The rolling upgrade test
//! builds this file against the current library and against the last release, so it may use only
//! the API that both have.
//!
//! Usage: `member ID DIRECTORY ADDRESS_1 ADDRESS_2 ADDRESS_3`. Each input line gets one output
//! line.

use seawall::Options;
use seawall::raft::RaftOptions;
use seawall_replica::{HostOptions, InMemory};

fn add(sum: &mut u64, number: u64) -> u64 {
    *sum += number;
    *sum
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [id, dir, addresses @ ..] = &args[..] else { return Err("usage: member ID DIR ADDRESS...".into()) };
    let log = RaftOptions::new().node_id(id.parse()?).wal(Options::new().segment_size(1 << 20));
    let options = HostOptions::new().snapshot_every(10).timeout(std::time::Duration::from_mins(1));
    let host = options.start_in(dir, log, (1..).zip(addresses)).await?;
    let sum = host.open(1, InMemory::new(0, add)).await?;
    for line in std::io::stdin().lines() {
        let reply = match line?.split_once(' ') {
            Some(("add", number)) => sum.propose(number.parse()?).await.map(|sum| sum.to_string()),
            Some(("init", _)) => host.init(1, [1, 2, 3]).await.map(|is_new| is_new.to_string()),
            Some(("lead", id)) => sum.transfer_leader(id.parse()?).await.map(|()| "ok".to_owned()),
            Some(("read", _)) => sum.read(|sum| sum.state.to_string()).await,
            _ => sum.status().await.map(|status| format!("{status:?}")),
        };
        println!("{}", reply.unwrap_or_else(|e| format!("error: {e}")));
    }
    host.shutdown().await;
    Ok(())
}
