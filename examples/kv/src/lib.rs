//! The code shared by the key-value examples `kv_cluster`, `durable_kv`, `openraft_kv` and
//! `openraft_09_kv`: the client protocol, a client, and a crash test that kills node processes.
//!
//! Each example supplies its own node: the log, the Raft groups and the state machine.
#![allow(missing_docs)]

pub mod admin;
pub mod args;
pub mod client;
pub mod cluster;
pub mod fault;
mod load;
#[cfg(feature = "replica")]
pub mod replica;
pub mod report;
mod scenario;
pub mod trial;
pub mod wire;

use std::process::ExitCode;

use args::{Command, NodeArgs};

/// A result whose error is a message for the person at the terminal.
pub type Fallible<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The key under which a dump lists a group's members.
pub fn members_key(group: u64) -> String {
    format!("(members of group {group})")
}

/// The `main` function of the example `name`: runs the [`trial`], or one node through `run_node`.
pub fn main(name: &str, run_node: impl FnOnce(NodeArgs) -> Fallible<()>) -> ExitCode {
    exit_code(name, run(name, std::env::args().skip(1), "", run_node))
}

/// Like [`main`], for an example that has taken its own options out of `words` and describes them
/// in `more_usage`. Returns whether the run passed.
pub fn run(
    name: &str,
    words: impl Iterator<Item = String>,
    more_usage: &str,
    run_node: impl FnOnce(NodeArgs) -> Fallible<()>,
) -> Fallible<bool> {
    match args::parse(name, words)? {
        Command::Help => {
            println!("{}", format!("{}\n{more_usage}", args::usage(name)).trim_end());
            Ok(true)
        }
        Command::Trial(trial) => trial::run(&trial, &trial::Plan::default()),
        Command::Node(node) => run_node(node).map(|()| true),
    }
}

/// Returns 0 if the run passed, 1 if it found a fault, and 2 if it could not be carried out.
pub fn exit_code(name: &str, passed: Fallible<bool>) -> ExitCode {
    match passed {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(e) => {
            eprintln!("{name}: {e}");
            ExitCode::from(2)
        }
    }
}
