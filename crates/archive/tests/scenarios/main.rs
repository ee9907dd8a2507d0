//! Incidents that backup tools are known to have, one test each, on real directories.

mod checkpoints;
mod clocks;
mod consistency;
mod cost;
mod expiry;
mod golden;
mod limits;
mod manifests;
mod outages;
mod retention;
mod snapshot_lists;
mod state_search;
mod store;
mod timelines;
mod with_snapshots;
mod world;
