//! A replicated key-value store whose state machine is a durable database (redb), with a crash
//! test.
//!
//! `cargo run --release --example durable_kv` starts three nodes as separate processes and puts
//! them under load. Meanwhile it kills leaders, keeps one member down until the entries it needs
//! are compacted, kills all nodes at once, adds a fourth member, transfers leadership to it and
//! removes the first. Clients read throughout, and each read must return the last value
//! acknowledged before it began, or a newer one. Finally, every member's database is compared byte
//! for byte with the acknowledged writes. The exit status is 0 only if nothing is lost, wrong or
//! stale.
//!
//! ```text
//!   orchestrator ──starts, kills──> node 1   node 2   node 3   node 4      each: a log and a database, four groups
//!        └── clients ──put, get, order, dump (TCP)──┘   └── members' messages and snapshots (TCP)
//! ```
//!
//! The nodes are built on `seawall-replica`. They differ from those of `kv_cluster` in `database`:
//! the state machine is itself durable, and resumes from its last transaction after a restart.
//!
//! `--fault stale-reads` and `--fault early-answers` inject a bug into the nodes. The test must
//! detect it and fail.

mod database;
mod node;

use seawall_example_kv::replica::host_args::{HostArgs, USAGE};

fn main() -> std::process::ExitCode {
    let passed = HostArgs::extract(std::env::args().skip(1)).and_then(|(host, words)| {
        seawall_example_kv::run("durable_kv", words.into_iter(), USAGE, |node| node::run(node, &host))
    });
    seawall_example_kv::exit_code("durable_kv", passed)
}
