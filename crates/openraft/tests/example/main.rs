//! Tests of the state machine of the example `openraft_kv`, which users imitate.

// The tests use only a part of the example.
#![allow(dead_code)]

#[path = "../../examples/openraft_kv/early.rs"]
mod early;
#[path = "../../examples/openraft_kv/link.rs"]
mod link;
#[path = "../../examples/openraft_kv/machine.rs"]
mod machine;
mod restarts;
#[path = "../../examples/openraft_kv/rpc.rs"]
mod rpc;
#[path = "../../examples/openraft_kv/version/mod.rs"]
mod version;

fn log_id(index: u64) -> version::LogId {
    openraft::LogId::new(openraft::vote::leader_id_std::CommittedLeaderId::new(1), index)
}
