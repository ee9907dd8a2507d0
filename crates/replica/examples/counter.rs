//! A replicated counter. Run `cargo run -p seawall-replica --example counter -- 1`, and the same
//! with 2 and 3, each in its own terminal. Add `--init` to one of them, at its first start only.
//! Type a number to add it. Stop one member, and start it again.

use seawall::raft::RaftOptions;
use seawall_replica::{Host, InMemory};

/// Applies a command. Every member runs this, and the proposer receives the result.
fn add(sum: &mut u64, number: u64) -> u64 {
    *sum = sum.saturating_add(number);
    *sum
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let id = std::env::args().nth(1).ok_or("which member is this: 1, 2 or 3?")?.parse()?;
    let addresses = [(1, "127.0.0.1:7101"), (2, "127.0.0.1:7102"), (3, "127.0.0.1:7103")];
    let host = Host::start(format!("counter-{id}"), RaftOptions::new().node_id(id), addresses).await?;
    let counter = host.open(1, InMemory::new(0, add)).await?;
    // A new group is founded once, when all its hosts are up.
    if std::env::args().any(|arg| arg == "--init") {
        while let Err(e) = host.init(1, [1, 2, 3]).await {
            if !e.is_transient() {
                return Err(e.into());
            }
            println!("{e}");
        }
    }

    println!("member {id} is up: type a number to add it; anything else shows the sum");
    for line in std::io::stdin().lines() {
        match counter.propose(line?.trim().parse().unwrap_or(0)).await {
            Ok(sum) => println!("{sum}"),
            // The status knows which command a replica waits for.
            Err(e) if e.is_transient() => match counter.status().await?.why_no_leader {
                Some(why) => println!("{e}: {why}"),
                None => println!("{e}"),
            },
            Err(e) => return Err(e.into()),
        }
    }
    host.shutdown().await;
    Ok(())
}
