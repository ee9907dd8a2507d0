//! The log and its groups, without raft. Each file says what it shows.

#[path = "../support/codec/mod.rs"]
mod codec_support;
#[path = "../support/common/mod.rs"]
mod common;
#[path = "../support/copy/mod.rs"]
mod copy_support;
#[path = "../support/crash/mod.rs"]
mod crash;
#[path = "../support/damage/mod.rs"]
mod damage_support;
#[path = "../support/errors/mod.rs"]
mod errors_support;
#[path = "../support/golden/mod.rs"]
mod golden_support;
#[path = "../support/process/mod.rs"]
mod process_support;

mod backup;
mod basics;
mod beside_damage;
mod codec;
mod copy_on_write;
mod crash_states;
mod damage;
mod damage_sweep;
mod disk_accounts;
mod errors_tell_what_to_do;
mod failed_calls;
mod failed_writes;
mod foreign_files;
mod golden_files;
mod golden_logs;
mod groups_awaited;
mod groups_model;
mod groups_repair;
mod groups_side_by_side;
mod growing_segments;
mod held_bytes_stay;
mod looks_beside_a_writer;
mod newest_segment;
mod observed;
mod packed;
mod repair;
mod serialized;
mod several_layers;
mod spare_pool;
mod streams;
mod times;
mod verify_progress;
mod written;
