//! The server side of the examples that are built on `seawall-replica`.

pub mod host_args;
pub mod listen;
mod shared_port;
pub mod writes;
