//! The rules that hold for a Raft group however the application drives it. Each rule is one test,
//! which runs through every [`WayIn`](harness::WayIn).
#![cfg(feature = "raft")]

mod databases;
mod failed_apply;
mod first_start;
mod harness;
mod joining;
mod lost_data;
mod members;
mod own_loop;
mod reads;
mod search;
mod snapshots;
mod transfers;
mod writes;
