//! Observability of a log: statistics, health, the observer trait and the recovery report.

#[cfg(feature = "metrics")]
pub(crate) mod gauges;
pub(crate) mod health;
pub(crate) mod observer;
pub mod recovery_report;
pub(crate) mod stats;
