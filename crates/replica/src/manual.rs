//! Compiles the Rust code in the manual's pages as doctests.

#[doc = include_str!("../../../docs/operate/cluster-tls.md")]
mod operate_cluster_tls {}

#[cfg(feature = "metrics")]
#[doc = include_str!("../../../docs/operate/monitoring.md")]
mod operate_monitoring {}

#[doc = include_str!("../../../docs/service/commands.md")]
mod service_commands {}

#[cfg(feature = "tls")]
#[doc = include_str!("../../../docs/service/host.md")]
mod service_host {}

#[doc = include_str!("../../../docs/service/members.md")]
mod service_members {}

#[cfg(all(feature = "admin", feature = "tls"))]
#[doc = include_str!("../../../docs/service/partitions.md")]
mod service_partitions {}

#[doc = include_str!("../../../docs/service/reads.md")]
mod service_reads {}

#[doc = include_str!("../../../docs/service/streams.md")]
mod service_streams {}

#[doc = include_str!("../../../docs/start/service.md")]
mod start_service {}
