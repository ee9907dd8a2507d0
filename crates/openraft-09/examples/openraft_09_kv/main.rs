//! The example `openraft_kv` of `seawall-openraft`, on openraft 0.9.
//!
//! `cargo run --release -p seawall-openraft-09 --example openraft_09_kv` runs the same trial. Only
//! `version` differs; the other modules are compiled from that example's sources.

#![allow(clippy::result_large_err)] // the errors are openraft's

#[path = "../../../openraft/examples/openraft_kv/early.rs"]
mod early;
#[path = "../../../openraft/examples/openraft_kv/link.rs"]
mod link;
#[path = "../../../openraft/examples/openraft_kv/listen.rs"]
mod listen;
#[path = "../../../openraft/examples/openraft_kv/machine.rs"]
mod machine;
#[path = "../../../openraft/examples/openraft_kv/membership.rs"]
mod membership;
#[path = "../../../openraft/examples/openraft_kv/node.rs"]
mod node;
#[path = "../../../openraft/examples/openraft_kv/rpc.rs"]
mod rpc;
mod version;

fn main() -> std::process::ExitCode {
    seawall_example_kv::main("openraft_09_kv", node::run)
}
