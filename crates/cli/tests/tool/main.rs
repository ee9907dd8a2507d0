//! End-to-end tests that run the `seawall` binary.

#[cfg(feature = "raft-protobuf")]
mod page_support;
#[cfg(target_os = "linux")]
mod read_counts;
#[cfg(feature = "raft-protobuf")]
mod schema_support;
#[cfg(feature = "raft-protobuf")]
mod tool_support;

#[cfg(feature = "raft-protobuf")]
mod absent;
#[cfg(feature = "raft-protobuf")]
mod archive;
mod bench;
#[cfg(feature = "cluster")]
mod cluster;
#[cfg(feature = "raft-protobuf")]
mod cluster_restore;
#[cfg(target_os = "linux")]
mod costs;
#[cfg(all(feature = "raft-protobuf", feature = "encryption"))]
mod encryption;
#[cfg(feature = "raft-protobuf")]
mod exit_status;
#[cfg(feature = "raft-protobuf")]
mod group_keys;
#[cfg(all(feature = "cluster", unix))]
mod host_pages;
mod inspection;
#[cfg(feature = "raft-protobuf")]
mod json;
#[cfg(feature = "raft-protobuf")]
mod log_pages;
#[cfg(target_os = "linux")]
mod many_segments;
#[cfg(all(feature = "raft-protobuf", feature = "encryption"))]
mod nights;
#[cfg(feature = "raft-protobuf")]
mod openraft_groups;
#[cfg(feature = "raft-protobuf")]
mod output;
#[cfg(all(feature = "raft-protobuf", unix))]
mod permissions;
#[cfg(all(feature = "raft-protobuf", unix))]
mod printed_commands;
#[cfg(all(feature = "encryption", target_os = "linux"))]
mod progress;
#[cfg(feature = "raft-protobuf")]
mod purge;
#[cfg(feature = "raft-protobuf")]
mod raft_archives;
#[cfg(feature = "raft-protobuf")]
mod recover;
#[cfg(all(feature = "raft-protobuf", feature = "encryption"))]
#[cfg(feature = "raft-protobuf")]
mod repair;
#[cfg(feature = "raft-protobuf")]
mod repair_cases;
#[cfg(feature = "raft-protobuf")]
mod repair_dropped_groups;
#[cfg(feature = "raft-protobuf")]
mod repair_from;
#[cfg(feature = "raft-protobuf")]
mod repair_hazards;
#[cfg(feature = "raft-protobuf")]
mod repair_refusals;
#[cfg(feature = "raft-protobuf")]
mod repair_scale;
#[cfg(feature = "cluster")]
mod replace;
#[cfg(all(feature = "raft-protobuf", feature = "encryption"))]
mod replays;
#[cfg(feature = "raft-protobuf")]
mod report;
#[cfg(feature = "raft-protobuf")]
mod restore;
#[cfg(feature = "raft-protobuf")]
mod standby;
#[cfg(feature = "raft-protobuf")]
mod streams;
#[cfg(feature = "raft-protobuf")]
mod undo;
mod upgrade;
