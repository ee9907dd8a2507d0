//! A replicated key-value store on openraft and Seawall, and a trial of it that kills processes.
//!
//! `cargo run --release -p seawall-openraft --example openraft_kv` starts three nodes as separate processes and puts them under load.
//! Meanwhile it kills leaders, keeps a member away until its entries are purged, kills all nodes at once, adds a fourth member, hands leadership
//! over to it and removes the first one. In the end every member's state is compared with what was acknowledged, byte for byte. The exit
//! status is 0 only if nothing is lost, wrong or stale.
//!
//! ```text
//!   trial ──starts, kills──> node 1   node 2   node 3   node 4      each: one Log, four groups, a `Raft` for each
//!     └── clients ──put, get, order, dump (TCP)──┘   └── openraft's calls (TCP) ──┘
//! ```
//!
//! The trial and its clients are those of Seawall's example `durable_kv`, which is the same service on tikv/raft. A program of your own needs
//! what is in `node` (the log and its groups), `machine` (the state machine) and `link` (the network), and openraft's traits for them in `version`.
//!
//! `--fault stale-reads` and `--fault early-answers` build a mistake into the nodes. The trial must find it, and fail.

mod early;
mod link;
mod listen;
mod machine;
mod membership;
mod node;
mod removed;
mod rpc;
mod version;

fn main() -> std::process::ExitCode {
    seawall_example_kv::main("openraft_kv", node::run)
}
