//! A replicated key-value store on `seawall-replica`, and a trial of it that kills processes.
//!
//! `cargo run --release --example kv_cluster` starts three nodes as separate processes, loads a directory's files
//! into them (this repository's, or `--input DIR`), kills the leader halfway through, keeps one node away until it
//! can only return through a snapshot, kills all of them at once, and finally compares every node's state with the
//! files, byte for byte. The exit status is 0 only if nothing acknowledged is lost and nothing is wrong.
//!
//! ```text
//!   orchestrator ──starts, kills──> node 1   node 2   node 3        each: one log, five groups (meta, data 2..=5)
//!        └── clients ──put, get, status, dump (TCP)──┘   └── members (TCP) ──┘
//! ```
//!
//! What a service of your own needs is in `node` (the log and its groups) and `machine` (the state machine). The rest is the trial.
//! The client protocol is in `examples/kv`.
//!
//! The same binary runs a single node: `kv_cluster --id 1 --listen ADDR --peers 1=ADDR,2=ADDR,3=ADDR --data DIR`, and
//! acts as a client of it: `kv_cluster client ADDR,... status | get KEY | put KEY VALUE`.

mod args;
mod commands;
mod input;
mod machine;
mod node;
mod orchestrate;

use std::process::ExitCode;

use args::Command;

fn main() -> ExitCode {
    let done = args::parse(std::env::args().skip(1)).and_then(|command| match command {
        Command::Help => {
            println!("{}", args::USAGE);
            Ok(true)
        }
        Command::Trial(trial) => orchestrate::run(&trial),
        Command::Node { node, snapshot_every } => node::run(&node, snapshot_every).map(|()| true),
        Command::Client(client) => commands::run(&client).map(|()| true),
    });
    seawall_example_kv::exit_code("kv_cluster", done)
}
