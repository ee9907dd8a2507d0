//! `Node`, the driver of raft. Each file says what it shows.
#![cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]

mod cold_reads;
mod durability;
mod errors_tell_what_to_do;
mod forgotten;
mod input;
mod joining;
mod proposals;
mod recover;
mod restart;
mod second_disk;
mod snapshots;
mod stuck;
mod trouble;
