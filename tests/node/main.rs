//! Tests of `Node`, the raft driver.
#![cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]

mod arbitrary_messages;
mod batching;
mod cold_reads;
mod data_loss;
mod disk_stall;
mod durability;
mod error_messages;
mod fault_isolation;
mod healing;
mod input;
mod joining;
mod members;
mod proposals;
mod recover;
mod restart;
mod snapshots;
mod standby;
