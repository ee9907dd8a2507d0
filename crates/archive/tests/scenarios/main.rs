//! Incidents that backup tools are known to have, one test each, on real directories.

mod clocks;
mod cost;
mod expiry;
mod golden;
mod limits;
mod manifests;
mod store;
mod timelines;
mod world;
