//! A replicated key-value store built on `seawall-replica`, with a crash test that kills its
//! processes.
//!
//! `cargo run --release --example kv_cluster` starts three nodes as separate processes and loads
//! the files of a directory into them (this repository, or `--input DIR`). It kills the leader
//! during the load, keeps one node down until it needs a snapshot to catch up, and kills all nodes
//! at once. Finally, it compares every node's state with the files, byte for byte. The exit status
//! is 0 only if no acknowledged write is lost or wrong, and no read was stale.
//!
//! ```text
//!   orchestrator ──starts, kills──> node 1   node 2   node 3        each: one log, five groups (meta, data 2..=5)
//!        └── clients ──put, get, status, dump (TCP)──┘   └── members (TCP) ──┘
//! ```
//!
//! `node` has the log and its groups, and `machine` the state machine. The crash test and the
//! client protocol are in `examples/kv`. To build your own service, start from `examples/jobs`.
//!
//! The same binary runs a single node: `kv_cluster --id 1 --listen ADDR --peers
//! 1=ADDR,2=ADDR,3=ADDR --data DIR`. Add `--init` at the first start of node 1, which founds the
//! groups. It also acts as a client: `kv_cluster client ADDR,... status | get KEY | put KEY VALUE`.

mod args;
mod commands;
mod crash_test;
mod input;
mod machine;
mod node;

use std::process::ExitCode;

use args::Command;
use seawall_example_kv::replica::host_args;

fn main() -> ExitCode {
    let done = args::parse(std::env::args().skip(1)).and_then(|command| match command {
        Command::Help => {
            println!("{}\n{}", args::USAGE, host_args::USAGE);
            Ok(true)
        }
        Command::Trial(trial) => crash_test::run(trial),
        Command::Node { node, host, snapshot_every } => {
            node::run(&node, &host, snapshot_every).map(|()| true)
        }
        Command::Client(client) => commands::run(&client).map(|()| true),
    });
    seawall_example_kv::exit_code("kv_cluster", done)
}
