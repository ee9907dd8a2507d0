//! Tests of the state machine of the example `openraft_kv`, which users imitate.

// The tests use only a part of the example.
#![allow(dead_code)]
#![allow(clippy::result_large_err)] // the errors are openraft's

#[path = "../../../openraft/examples/openraft_kv/early.rs"]
mod early;
#[path = "../../../openraft/examples/openraft_kv/link.rs"]
mod link;
#[path = "../../../openraft/examples/openraft_kv/machine.rs"]
mod machine;
#[path = "../../../openraft/tests/example/restarts.rs"]
mod restarts;
#[path = "../../../openraft/examples/openraft_kv/rpc.rs"]
mod rpc;
#[path = "../../examples/openraft_09_kv/version/mod.rs"]
mod version;

fn log_id(index: u64) -> version::LogId {
    openraft::LogId::new(openraft::CommittedLeaderId::new(1, 1), index)
}
