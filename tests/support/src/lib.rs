//! Helpers shared by Seawall's tests, benchmarks and fuzz targets.
//!
//! No feature is on by default, so a benchmark that uses a helper still measures the library as
//! applications build it. `sim` adds the helpers that need the simulated disk, `encryption`
//! those with keys, and `raft-protobuf` or `raft-prost` those for the Raft layer.
#![allow(missing_docs, clippy::new_without_default)]

pub mod bench_helpers;
#[cfg(feature = "raft")]
pub mod bit_rot;
#[cfg(feature = "raft")]
pub mod cluster;
pub mod codec;
#[cfg(feature = "sim")]
pub mod common;
pub mod copy;
pub mod counting_allocator;
#[cfg(feature = "sim")]
pub mod crash;
#[cfg(feature = "sim")]
pub mod damage;
pub mod defaults;
#[cfg(feature = "encryption")]
pub mod encryption;
#[cfg(feature = "sim")]
pub mod errors;
#[cfg(feature = "raft")]
pub mod full_disk;
#[cfg(feature = "sim")]
pub mod fuzz;
pub mod gated_disk;
pub mod golden;
pub mod intercepted_disk;
#[cfg(feature = "raft")]
pub mod killed;
pub mod legacy_format;
pub mod meter;
#[cfg(feature = "raft")]
pub mod multi_group_cluster;
#[cfg(feature = "raft")]
pub mod node;
pub mod ports;
pub mod process;
#[cfg(feature = "raft")]
pub mod raft;
pub mod raw_records;
pub mod search;
#[cfg(feature = "raft")]
pub mod soak;
pub mod task;
pub mod wait;
pub mod watched_disk;
#[cfg(feature = "sim")]
pub mod way_out;
