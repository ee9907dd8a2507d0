//! A log store for [openraft](https://docs.rs/openraft/0.9) 0.9 on [Seawall](seawall): any number
//! of Raft groups in one write-ahead log, with one fsync for all of them.
//!
//! A [`Log`] is a directory. [`Log::group`] returns the [`GroupStore`] of one group, which
//! implements openraft's `RaftLogStorage`. The package `seawall-openraft` offers the same API and
//! on-disk format for openraft 0.10, and its documentation applies here. The manual
//! (`docs/embed/openraft.md`) shows how to migrate a service from another store.
//!
//! # Files
//!
//! `version`, `traits`, `machine` and `adaptor` are specific to openraft 0.9. The files in
//! `generated` are copies from `seawall-openraft`: edit them there and run `.ci/copy`.

#![deny(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout, clippy::print_stderr)]
#![warn(clippy::indexing_slicing, clippy::cast_possible_truncation, unreachable_pub)]

mod adaptor;
mod generated;
mod machine;
mod own_vote;
mod traits;
mod version;

// The copies refer to each other by the paths that they have in `seawall-openraft`.
use generated::{codec, copy, error, log, options, purge_gate, raw, snapshots, store, threads};

pub use adaptor::Adaptor;
pub use generated::codec::{Codec, MessagePack};
pub use generated::error::{Error, Result};
pub use generated::log::Log;
pub use generated::options::LogOptions;
pub use generated::snapshots::SnapshotBytes;
pub use generated::store::{GroupReader, GroupStore};
pub use machine::DurableSnapshots;
pub use seawall;

/// The README's code is compiled with the tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

#[cfg(doctest)]
mod manual;
