//! The admin endpoint, and the client with which `seawall cluster` calls it. Not a stable API.
//!
//! A connection serves one call, in three frames that `docs/internals/format-replica.md` specifies:
//!
//! ```text
//!   host ──greeting──> client     (TLS handshake)     client ──request──> host ──reply──> client
//! ```
//!
//! Invariants:
//!
//! * With TLS, no request is read before the caller has shown an admin certificate. Without TLS,
//!   the endpoint listens only on a loopback address.
//! * A caller cannot make the host hold more than one short request per connection, or a
//!   connection for longer than its timeout.
//! * A host acts only on its own replicas, and keeps no state for a client. Every call can be
//!   repeated, a backup under a new name.
//! * A caller cannot make the host write outside its log's directory and its directory for backups.

mod calls;
mod client;
pub mod cluster;
mod describe;
pub mod evacuation;
pub mod health;
mod maintenance;
mod message;
mod overview;
pub mod plan;
mod probe;
pub(crate) mod server;
pub mod spread;

#[cfg(feature = "test-hooks")]
pub use self::calls::call_directly;
pub use self::client::{AdminClient, AdminError};
pub use self::describe::{EntryDescription, describe_conf_change, describe_entry};
pub use self::maintenance::{HostBackup, KeyRotation, check_restorable};
pub use self::message::{AdminCall, GroupDetail};
#[cfg(feature = "test-hooks")]
pub(crate) use self::message::{CallRequest, Greeting};
pub use self::overview::{HostOverview, MemberLag, PeerOverview, ReplicaOverview};
