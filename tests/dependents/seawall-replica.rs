//! Runs a replicated counter with one member.

use std::assert_matches;

use seawall::raft::RaftOptions;
use seawall_replica::{Error, Host, InMemory, Tls};

fn add(sum: &mut u64, number: u64) -> u64 {
    *sum += number;
    *sum
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    // This program has the feature `tls`, and has chosen no provider.
    assert_matches!(Tls::from_pem(b"", b"", b""), Err(Error::NoCryptoProvider));
    let host = Host::start("log", RaftOptions::new().node_id(1), [(1, "127.0.0.1:0")]).await?;
    let counter = host.open(1, InMemory::new(0, add)).await?;
    host.init(1, [1]).await?;
    assert_eq!((counter.propose(5).await?, counter.propose(2).await?), (5, 7));
    host.shutdown().await;
    Ok(())
}
