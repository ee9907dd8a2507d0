//! What openraft and its users rely on. Each file says what it shows.

#[path = "../support/mod.rs"]
mod support;

mod applied;
mod cluster;
mod contract;
mod copy;
mod crashes;
mod disk;
mod golden_files;
mod removed_leader;
mod restored_leader;
mod suite;
