//! Moves a small openraft 0.9 service to Seawall: `cargo run -p seawall-openraft-09 --example
//! replace_your_store`
//!
//! The service counts visits, and is started three times on each store. With the in-memory store
//! that most openraft projects begin with, each start begins at zero. The guide's page "Replace
//! your store" explains the change.

mod memory;
mod service;

use std::path::Path;

use seawall_openraft::LogOptions;
use service::{Failure, Visits, start, visit};

async fn in_memory() -> Result<u64, Failure> {
    visit(start(memory::LogStore::default(), Visits::default()).await?).await
}

/// A real service takes `is_first_start` from its operator, for example from a flag `--init`.
async fn on_seawall(dir: &Path, is_first_start: bool) -> Result<u64, Failure> {
    let log = LogOptions::new().node_id(1).first_start(is_first_start).open_async(dir).await?;
    let store = log.group(1).await?;
    let machine = store.durable_snapshots(Visits::default()).await?;
    let visits = visit(start(store, machine).await?).await?;
    log.close().await?;
    Ok(visits)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Failure> {
    let dir = tempfile::tempdir()?;
    for start in 1..=3 {
        let memory = in_memory().await?;
        let seawall = on_seawall(dir.path(), start == 1).await?;
        println!("start {start}: visit {memory} in memory, visit {seawall} on Seawall");
    }
    Ok(())
}
