//! Tests of whole hosts. Most run in paused time, on simulated disks and an in-memory network.

mod admin;
mod alerts;
mod cluster;
mod commands;
mod corruption;
mod durable;
mod empty_replicas;
mod encryption;
mod identity;
mod membership;
mod mesh;
mod mistakes;
mod over_tcp;
mod overload;
mod partitions;
mod placement;
mod quiescence;
mod rebuild;
mod settings;
mod snapshots;
mod storms;
mod telemetry;
mod tls;
mod unfit;
mod upgrade;
mod versions;
