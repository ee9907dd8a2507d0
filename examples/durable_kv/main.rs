//! A replicated key-value store whose state machine is a database of its own (redb), and a trial of it.
//!
//! `cargo run --release --example durable_kv` starts three nodes as separate processes and puts them under load. Meanwhile
//! it kills leaders, keeps a member away until its entries are compacted, kills all nodes at once, adds a fourth member,
//! hands leadership over to it and removes the first one. Clients read all the time, and each read must return what was
//! acknowledged before it began, or something newer. In the end every member's database is compared with what was
//! acknowledged, byte for byte. The exit status is 0 only if nothing is lost, wrong or stale.
//!
//! ```text
//!   orchestrator ──starts, kills──> node 1   node 2   node 3   node 4      each: a log and a database, four groups
//!        └── clients ──put, get, order, dump (TCP)──┘   └── members' messages and snapshots (TCP)
//! ```
//!
//! The nodes stand on `seawall-replica`, and differ from those of `kv_cluster` in `database`: the state machine is durable by itself, and goes on
//! after a restart where its last transaction left it.
//!
//! `--fault stale-reads` and `--fault early-answers` build a mistake into the nodes. The trial must find it, and fail.

mod database;
mod node;

fn main() -> std::process::ExitCode {
    seawall_example_kv::main("durable_kv", node::run)
}
