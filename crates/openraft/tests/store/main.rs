//! Tests of the log store for openraft 0.10.

#[path = "../support/mod.rs"]
mod support;

mod abandoned_calls;
mod applied;
mod cluster;
mod contract;
mod copy;
mod crashes;
mod defaults;
mod disk;
mod dropped;
mod encodings;
mod first_start;
mod golden_files;
mod lost_data;
mod migrate;
mod peers;
mod restored_leader;
mod snapshots;
mod suite;
mod way_out;
