//! A log store for [openraft](https://docs.rs/openraft/0.9) 0.9 on [Seawall](seawall): any number
//! of Raft groups in one write-ahead log, with one fsync for all of them.
//!
//! A [`Log`] is a directory. [`Log::group`] returns the [`GroupStore`] of one group, which
//! implements openraft's `RaftLogStorage`. The package `seawall-openraft` offers the same API and
//! on-disk format for openraft 0.10, and its documentation applies here. The [guide](mod@guide)
//! shows how to migrate a service from another store.
//!
//! # Files
//!
//! `version`, `traits`, `machine` and `adaptor` are specific to openraft 0.9. The other files are
//! copies from `seawall-openraft`: edit them there and run `.ci/copy`.

#![deny(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout, clippy::print_stderr)]
#![warn(clippy::indexing_slicing, clippy::cast_possible_truncation, unreachable_pub)]

mod adaptor;
mod codec;
mod copy;
mod error;
#[cfg(any(doc, doctest))]
/// [openraft stores]: seawall::guide::openraft
///
#[doc = include_str!("../guide.md")]
pub mod guide {}
mod log;
mod machine;
mod migrate;
mod options;
mod purge_gate;
mod raw;
mod snapshots;
mod store;
mod threads;
mod traits;
mod version;

pub use adaptor::Adaptor;
pub use codec::{Codec, MessagePack};
pub use error::{Error, Result};
pub use log::Log;
pub use machine::DurableSnapshots;
pub use options::LogOptions;
pub use seawall;
pub use snapshots::SnapshotBytes;
pub use store::{GroupReader, GroupStore};

/// The README's code is compiled with the tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
