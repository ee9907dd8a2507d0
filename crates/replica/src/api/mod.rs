//! The handles through which an application uses a host and its replicas.

#[cfg(feature = "tls")]
mod certificate_watch;
mod drain;
pub(crate) mod group_handle;
pub(crate) mod host;
pub(crate) mod membership;
pub(crate) mod replica;
pub(crate) mod running_host;
pub(crate) mod status;
