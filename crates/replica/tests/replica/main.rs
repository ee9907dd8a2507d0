//! Whole hosts in paused time: their disks are simulated, and their network is in memory.

mod cluster;
mod commands;
mod durable;
mod identity;
mod membership;
mod mesh;
mod over_tcp;
mod settings;
