//! The segment manager's handling of a standby directory.
//!
//! ```text
//!              a call fails or stalls, or the disk is full
//!  primary --------------------------------------------------> standby
//!     ^                                                           |
//!     +------- the primary has been healthy for `return_after` ---+
//! ```
//!
//! New segments are created in the *active* directory. Nothing here blocks on a stalled disk,
//! because every call has a timeout (see [`Pair`](crate::io::Pair)). Work that cannot be done on
//! that disk is left for later, or for the next open.
//!
//! **Invariant.** Segment ids increase along the log. A failover creates a segment with a new id,
//! so all unused segments prepared before it are discarded and never written to.

mod attach;
mod failover;
mod full_dir;
mod prefetch_with_timeout;
mod probe;
mod save_last_durable_block;
mod state;

pub(super) use failover::Retry;
pub(super) use state::Standby;
