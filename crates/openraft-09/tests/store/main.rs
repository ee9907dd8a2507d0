//! What openraft 0.9 and its users rely on. Each file says what it shows.

#[path = "../support/mod.rs"]
mod support;

mod adaptor;
mod applied;
mod copy;
mod crashes;
mod suite;
