//! The handles through which an application uses a host and its replicas.

pub(crate) mod host;
pub(crate) mod replica;
mod running_host;
pub(crate) mod status;
