//! `RaftLog`, the groups of raft in one log. Each file says what it shows.
#![cfg(feature = "raft")]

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
