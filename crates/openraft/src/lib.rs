//! A log store for [openraft](https://docs.rs/openraft) on [Seawall](seawall): any number of Raft
//! groups in one write-ahead log, with one fsync for all of them.
//!
//! A [`Log`] is a directory. [`Log::group`] returns the [`GroupStore`] of one group, which
//! implements openraft's `RaftLogStorage`. The manual (`docs/embed/openraft.md`) shows how to use
//! it, and says when each write is durable.
//!
//! ```text
//!   Raft of group 1 ── append ──> GroupStore ──┐
//!   Raft of group 2 ── append ──> GroupStore ──┼──> seawall::groups ──> one write, one sync
//!   Raft of group 3 ── vote ────> GroupStore ──┘            │
//!        ^                                                  │
//!        └───────────── IOFlushed, from the flush ──────────┘
//! ```
//!
//! # Features
//!
//! | feature | effect |
//! |---|---|
//! | `durable-snapshots` | `GroupStore::durable_snapshots`, which stores an in-memory state machine's snapshots in the log |
//! | `single-threaded` | turns on openraft's feature of that name, whose types are not `Send` |
//!
//! # The format
//!
//! The on-disk format is that of [`seawall::groups`], specified in Seawall's
//! `docs/internals/format-groups.md`. An entry has the index and term of its log id, kind 0, and as
//! its payload the whole `Entry`, encoded by the group's [`Codec`]. Everything else is in fields of
//! the group's state:
//!
//! | field | index and term | bytes |
//! |---|---|---|
//! | 0 | 0, and the vote's term | the vote, by the codec |
//! | 4 | the last purged log id's | that log id, by the codec |
//! | 8 | the last committed log id's | that log id, by the codec; empty without one |
//! | 9 | 0, 0 | `openraft/` and the name of the codec, such as `openraft/messagepack` |
//!
//! Log ids are stored whole, because a leader id may contain more than a term. The term beside them
//! is for the log's index and the CLI. It is 0 if the application defines leader ids that are
//! neither openraft's `CommittedLeaderId` nor the same as its `LeaderId`.
//!
//! # Files
//!
//! Only `version`, `traits` and `machine` depend on openraft's version; `seawall-openraft-09` has
//! copies of the other files. `log` is the handle on all groups, `store` encodes openraft's values,
//! and `raw` stores the bytes. `snapshots` and `purge_gate` keep a state machine's snapshots in the
//! log. `copy` and `migrate` take a group over from another store. `threads` runs the calls that
//! would block a task.

#![deny(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout, clippy::print_stderr)]
#![warn(clippy::indexing_slicing, clippy::cast_possible_truncation, unreachable_pub)]

mod codec;
mod copy;
mod error;
mod log;
#[cfg(feature = "durable-snapshots")]
mod machine;
mod migrate;
mod options;
mod purge_gate;
mod raw;
#[cfg_attr(not(feature = "durable-snapshots"), allow(dead_code, unreachable_pub))]
mod snapshots;
mod store;
mod threads;
mod traits;
mod version;

pub use codec::{Codec, MessagePack};
pub use error::{Error, Result};
pub use log::Log;
#[cfg(feature = "durable-snapshots")]
pub use machine::DurableSnapshots;
pub use options::LogOptions;
pub use seawall;
#[cfg(feature = "durable-snapshots")]
pub use snapshots::SnapshotBytes;
pub use store::{GroupReader, GroupStore};

/// The README's code is compiled with the tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

#[cfg(doctest)]
mod manual;
