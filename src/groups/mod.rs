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
//! | [`GroupLog::purge`] | that it is called regularly, or runs in the background |
//!
//! # Modules
//!
//! A module imports only from those before it in this table:
//!
//! | module | contents |
//! |---|---|
//! | `key_types`, `error`, `problem`, `id_map`, `options`, `worker` | the types and limits of keys; errors; maps by group id; options; background threads |
//! | `primitives`, `position`, `field`, `stream_tag`, `state`, `stream_owner`, `raft_signature` | a group's state; the tag that makes a group a stream; the keys of its auxiliary groups; the fields of a Raft group |
//! | `codec` | the encoding of records |
//! | `index`, `summary` | the locations of a group's entries; segment footers |
//! | `entry_waiters`, `table`, `replay`, `field_positions` | async readers; groups in memory; rebuilding them at open, or in part without a codec |
//! | `staged`, `shrinking`, `reserve_rule`, `live_bound`, `reserve_ledger`, `reserve_request`, `reserve_use`, `summarizer`, `store`, `batch`, `read` | the contents of a batch; the state of segment shrinking; the live bytes of segments, and other memory of decisions about the reserve; the WAL with its groups; which batches may use the reserve; writing; reading |
//! | `purge`, `largest_groups`, `scrubber` | space accounting, relocation and freeing segments; the scrubber's thread |
//! | `shared`, `group`, `retention_lookup`, `corrupt_entries`, `scrub`, `submitting`, `log`, `keys` | the public handles |
//! | `view`, `verify`, `repair` | reading and repairing a log that is not open |
//! | `raft_interface` | crate-private API for the Raft layer |

// Some crate-private methods have the Raft layer as their only caller.
#![cfg_attr(not(feature = "raft"), allow(dead_code))]

mod batch;
mod codec;
mod corrupt_entries;
mod entry_waiters;
mod error;
mod field;
#[cfg(any(feature = "raft-protobuf", feature = "raft-prost-only"))]
mod field_positions;
mod group;
mod id_map;
mod index;
mod key_types;
mod keys;
#[cfg(feature = "metrics")]
mod largest_groups;
mod live_bound;
mod log;
mod options;
mod position;
mod primitives;
mod problem;
mod purge;
#[cfg(feature = "raft")]
pub(crate) mod raft_interface;
mod raft_signature;
mod read;
pub mod repair;
mod replay;
mod reserve_ledger;
mod reserve_request;
mod reserve_rule;
mod reserve_use;
mod retention_lookup;
mod scrub;
mod scrubber;
mod shared;
mod shrinking;
mod staged;
mod state;
mod store;
pub(crate) mod stream_owner;
pub(crate) mod stream_tag;
mod submitting;
mod summarizer;
mod summary;
mod table;
mod verify;
mod view;
mod worker;

pub use batch::{Appender, WriteBatch};
pub use codec::LABEL_KINDS;
pub use error::{ContentProblem, Error, Missing, Result, StreamProblem};
pub use field::Field;
pub use group::{Entry, Group};
pub use key_types::{
    KEY_OVERHEAD, KeyLimit, KeyScope, KeyValue, MAX_KEY_LEN, MAX_TOTAL_KEY_BYTES, MAX_VALUE_LEN, ScanOrder,
};
#[cfg(feature = "metrics")]
pub use largest_groups::LargestGroups;
pub use log::GroupLog;
pub use options::GroupOptions;
pub use position::Position;
pub use purge::erase::Erased;
pub use purge::space::{GroupSpace, SegmentSpace, Space};
pub use purge::{Pin, PurgeReport};
pub use scrub::ScrubReport;
pub use state::{EntryKind, State};
pub use submitting::Submitting;
pub use verify::{GroupVerifyReport, verify, verify_on};
pub use view::GroupView;
#[doc(hidden)]
pub use view::ReadableGroups;

// For the streams layer.
pub(crate) use purge::space::Sizes;
pub(crate) use reserve_request::ReserveUse;
pub(crate) use reserve_rule::Purpose;
pub(crate) use retention_lookup::Cutoff;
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
