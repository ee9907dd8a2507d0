//! Many logs in one: groups of entries, for any protocol or none.
//!
//! A [`GroupLog`] stores any number of groups in one write-ahead log. A group is a contiguous
//! sequence of entries plus a small [`State`]. Each entry has an index, a term, and an opaque kind
//! and payload. A group can also have [keys](GroupLog::get), and so can the log as a whole. A
//! [`WriteBatch`] changes any number of groups atomically, with one sync. This crate's Raft layer
//! and [`streams`](crate::streams) are built on groups.
//!
//! ```text
//!   WriteBatch ── submit ──> Wal              one block, one sync, any number of groups
//!    checks        │
//!                  └───────> groups in memory: terms by runs, a position per entry
//!                             positions of sealed segments: mapped, in place
//! ```
//!
//! # Example without a protocol
//!
//! ```
//! use seawall::groups::{EntryKind, GroupLog};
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
//! // Append a payment at index 1 in term 0, and drop the consumed orders, atomically.
//! let mut batch = log.batch();
//! batch.append(2, 1)?.push(0, EntryKind::ZERO, &[b"payment 5"])?;
//! batch.purge(1, orders.last()?.unwrap())?;
//! log.commit(batch)?;
//! log.purge()?;
//! # Ok(())
//! # }
//! ```
//!
//! # Order
//!
//! A batch is validated optimistically, without a lock. When it is assigned its LSN, its groups are
//! checked for conflicting changes and then updated, under the commit lock. Groups therefore change
//! in log order, and readers see the state that replay would produce. Entries are readable as soon
//! as they are submitted; only the ticket says when they are durable.
//!
//! # Implementing a protocol
//!
//! This layer guarantees that a group's indexes are contiguous and that a batch is atomic. It does
//! not interpret terms, kinds or fields. A protocol must ensure the rest:
//!
//! | method | the protocol must ensure |
//! |---|---|
//! | [`WriteBatch::append`], [`Appender::push`] | that terms follow its rules (they may decrease here), and that an append below the end replaces no committed entry |
//! | [`WriteBatch::truncate`] | that no committed entry is removed |
//! | [`WriteBatch::purge`] | that nobody needs the entries any more, and that the term is right if the position is beyond the last entry |
//! | [`WriteBatch::set`] | that the value is valid, and that fields which must change together are set in one batch. A batch conflicts only on the [sets of fields](Field) that it writes, not on those it has read |
//! | [`WriteBatch::reset`] | that the new state repeats every field that must survive |
//! | [`WriteBatch::create_group`], [`WriteBatch::remove_group`] | that a reused id is not mistaken for the earlier group |
//! | [`GroupLog::submit`] | that nothing is acknowledged before the ticket resolves, and that a batch is rebuilt after [`Error::BatchConflict`] |
//! | [`Group::entries`], [`Group::state`] | that data which is not yet durable ([`Group::durable_end`]) is not treated as durable |
//!
//! # Modules
//!
//! A module imports only from those before it in this table:
//!
//! | module | contents |
//! |---|---|
//! | `worker` | background threads |
//! | `types` | positions, fields, States and keys; the tags of streams; options; errors |
//! | `codec` | the encoding of records |
//! | `index` | the locations of a group's entries |
//! | `summary` | segment footers |
//! | `table` | the groups in memory |
//! | `staged` | the contents of a batch |
//! | `reserve` | which writes may use the reserve on a full disk |
//! | `open` | rebuilding the groups at open; summarizing sealed segments |
//! | `store` | the WAL with its groups; submitting batches; reading entries |
//! | `purge` | space accounting, relocation and freeing segments |
//! | `handles` | the public handles; the scrubber |
//! | `inspect` | reading and verifying a log that is not open |
//! | `repair` | repairing such a log |
//! | `raft_interface` | crate-private API for the Raft layer |

// Some crate-private methods have the Raft layer as their only caller.
#![cfg_attr(not(feature = "raft"), allow(dead_code))]

mod codec;
mod handles;
mod index;
pub mod inspect;
mod open;
mod purge;
#[cfg(feature = "raft")]
pub(crate) mod raft_interface;
pub mod repair;
mod reserve;
mod staged;
mod store;
mod summary;
mod table;
pub(crate) mod types;
mod worker;

pub use codec::LABEL_KINDS;
pub use handles::group::{Entry, Group};
pub use handles::log::GroupLog;
pub use handles::scrub::ScrubReport;
pub use handles::submitting::Submitting;
pub use purge::erase::Erased;
#[cfg(feature = "metrics")]
pub use purge::largest_groups::LargestGroups;
pub use purge::space::{GroupSpace, SegmentSpace, Space};
pub use purge::{Pin, PurgeReport};
pub use store::batch::{Appender, WriteBatch};
pub use types::error::{ContentProblem, Error, Missing, Result, StreamProblem};
pub use types::field::Field;
#[doc(hidden)]
pub use types::group_tombstone::GroupTombstone;
pub use types::key_types::{
    KEY_OVERHEAD, KeyLimit, KeyScope, KeyValue, MAX_KEY_LEN, MAX_TOTAL_KEY_BYTES, MAX_VALUE_LEN, ScanOrder,
};
pub use types::options::GroupOptions;
pub use types::position::Position;
pub use types::state::{EntryKind, State};

// For the streams layer.
pub(crate) use handles::retention_lookup::Cutoffs;
pub(crate) use purge::space::Sizes;
pub(crate) use reserve::request::ReserveUse;
pub(crate) use reserve::rule::Purpose;
pub(crate) use table::shared_group::GroupContents;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handles_and_batches_are_send_and_sync() {
        fn shared<T: Send + Sync + 'static>() {}
        shared::<GroupLog>();
        shared::<Group>();
        shared::<WriteBatch>();
        shared::<Error>();
    }
}
