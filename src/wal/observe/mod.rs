//! Observability of a log: statistics, health, the observer trait and the recovery report.

pub(crate) mod health;
pub(crate) mod observer;
pub mod recovery_report;
pub(crate) mod stats;
