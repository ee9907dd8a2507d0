//! `RaftLog`, the groups of raft in one log. Each file says what it shows.
#![cfg(feature = "raft")]

#[path = "../support/codec/mod.rs"]
mod codec_support;
#[path = "../support/common/mod.rs"]
mod common;
#[path = "../support/copy/mod.rs"]
mod copy_support;
#[path = "../support/crash/mod.rs"]
mod crash;
#[path = "../support/crash/raft.rs"]
mod crash_raft;
#[path = "../support/damage/mod.rs"]
mod damage_support;
#[path = "../support/errors/mod.rs"]
mod errors_support;
#[path = "../support/full_disk/mod.rs"]
mod full_disk_support;
#[path = "../support/gate/mod.rs"]
mod gate_support;
#[path = "../support/golden/mod.rs"]
mod golden_support;
#[path = "../support/raft/mod.rs"]
mod raft_support;
#[path = "../support/raw_loop/mod.rs"]
mod raw_loop;
#[path = "../support/watched/mod.rs"]
mod watched_support;

mod background_purge;
mod backup;
mod codec;
mod crash_states;
mod crashes;
mod damage;
mod errors_tell_what_to_do;
mod full_disk;
mod golden_files;
mod groups_that_begin_later;
mod looks_change_nothing;
mod looks_overtaken;
mod model;
mod on_demand_crashes;
mod raw_node_loop;
mod refused_opens;
mod refuses_bad_operations;
mod repair;
mod repair_of_any_history;
mod snapshots;
mod snapshots_beside_raft;
mod snapshots_in_pieces;
mod snapshots_on_demand;
mod space_accounts;
mod space_bound;
mod space_of_ten_thousand_groups;
mod start;
mod storage_contract;
