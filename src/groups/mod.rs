//! Many logs in one: groups of entries, for any protocol or none.
//!
//! A [`GroupLog`] keeps any number of groups in one write-ahead log. A group is a contiguous run of entries, each
//! with an index and a term, an opaque kind and payload, and a small [`State`] for a protocol above. A [`WriteBatch`]
//! changes any number of groups and becomes durable as a whole or not at all, with one sync. This crate's Raft
//! layer is built on it, and so are [`streams`](crate::streams), for partitions of a broker or an outbox per receiver.
//!
//! ```text
//!   WriteBatch ── submit ──> Wal              one block, one sync, any number of groups
//!    checks        │
//!                  └───────> groups in memory: terms by runs, a position per entry
//!                             positions of sealed segments: mapped, in place
//! ```
//!
//! # Streams without a protocol
//!
//! ```
//! use seawall::groups::GroupLog;
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let dir = tempfile::tempdir()?;
//! let log = GroupLog::open(dir.path())?;
//! let orders = log.create_group(1, None)?;
//! let payments = log.create_group(2, None)?;
//!
//! let (indexes, _) = orders.append(&["order 17", "order 18"])?;
//! let (_, ticket) = payments.append(&["payment 4"])?;
//! ticket.wait()?; // All three are durable, with one sync.
//! assert_eq!(indexes, 0..2);
//! assert_eq!(orders.entries(0..2, u64::MAX)?[1].payload, "order 18");
//!
//! // Drop what was consumed.
//! let mut batch = log.batch();
//! batch.purge(1, orders.last()?.unwrap())?;
//! log.commit(batch)?;
//! log.purge()?;
//! # Ok(())
//! # }
//! ```
//!
//! # Order
//!
//! A batch is checked without a lock. At the moment it gets its place in the log, the groups are compared with the
//! state that was checked, and updated. So they change in log order, and readers see what a restart would find.
//! Entries are readable as soon as they are submitted. Only the ticket tells when they are durable.
//!
//! # Layers
//!
//! Each module knows those above it in this list, and none below:
//!
//! | | |
//! |---|---|
//! | `error`, `bytes`, `ids`, `state`, `stored` | errors; encoding of fields; maps by group id; positions, fields, the beginning of a log |
//! | `codec` | encoding of records |
//! | `terms`, `run`, `index` | positions and terms of a group's entries |
//! | `summary` | what a segment does to each group, kept in its footer |
//! | `listeners`, `contents` | who waits for an entry; one group in memory |
//! | `replay`, `all` | from segments to groups; all groups |
//! | `draft`, `ahead`, `staged` | a group as a batch sees it; which groups the processor fetches next; what a batch holds |
//! | `store` | the log and its groups, shared by everything below |
//! | `batch`, `entries` | changing and reading groups |
//! | `space`, `recount`, `gauges` | which bytes are live |
//! | `relocate`, `purge`, `purger` | what is freed, and when |
//! | `shared`, `group`, `newest`, `log`, `submitting` | the shared part of the handles, the handles, and a submit that is awaited |
//! | `view`, `verify`, `repair` | reading and repairing a log that is not open |
//! | `protocol` | what the layer of a protocol uses besides |

mod batch;
mod codec;
mod error;
mod find;
#[cfg(feature = "metrics")]
mod gauges;
mod group;
mod ids;
mod index;
mod inner;
mod log;
mod options;
#[doc(hidden)]
pub mod protocol;
mod purge;
mod read;
pub mod repair;
mod replay;
mod shared;
mod state;
mod submit_async;
mod subscribers;
mod summary;
mod verify;
mod view;

pub use batch::{Appender, WriteBatch};
pub use codec::LABEL_KINDS;
pub use error::{ContentProblem, Error, Missing, Result};
#[cfg(feature = "metrics")]
pub use gauges::LargestGroups;
pub use group::{Entry, Group};
pub use log::GroupLog;
pub use options::GroupOptions;
pub use purge::space::{GroupSpace, SegmentSpace, Space};
pub use purge::{Pin, PurgeReport};
pub use state::{EntryKind, Field, Position, State};
pub use submit_async::Submitting;
pub use verify::{GroupVerifyReport, verify, verify_on};
pub use view::GroupView;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handles_and_batches_go_between_threads() {
        fn shared<T: Send + Sync + 'static>() {}
        shared::<GroupLog>();
        shared::<Group>();
        shared::<WriteBatch>();
        shared::<Error>();
    }
}
