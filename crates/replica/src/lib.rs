//! Replicated services on tokio.
//!
//! The application provides a state machine and its commands. This crate replicates it with Raft,
//! so that the service survives the failure of a minority of its machines and loses no acknowledged
//! command. Those promises have exceptions (`docs/reference/identity.md`), most
//! of which concern restored or emptied directories. The crate is built on [`seawall::raft`], which
//! stores the commands of all groups in one log.
//!
//! ```no_run
//! # use std::io::{self, Read, Write};
//! use seawall::raft::RaftOptions;
//! use seawall_replica::{Host, StateMachine};
//!
//! # #[derive(Default)]
//! # struct Counter(u64);
//! # impl StateMachine for Counter {
//! #     type Command = u64;
//! #     type Answer = u64;
//! #     fn apply(&mut self, add: u64) -> u64 { self.0 += add; self.0 }
//! #     fn save(&self, to: &mut dyn Write) -> io::Result<()> { to.write_all(&self.0.to_le_bytes()) }
//! #     fn load(&mut self, from: &mut dyn Read) -> io::Result<()> { self.0 = 0; let _ = from; Ok(()) }
//! # }
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! // Run this in three processes, each with its own id. Every start is the same.
//! // On separate machines, start the hosts with `HostOptions::tls`.
//! let addresses = [(1, "127.0.0.1:7001"), (2, "127.0.0.1:7002"), (3, "127.0.0.1:7003")];
//! let host = Host::start("counter-1", RaftOptions::new().node_id(1), addresses).await?;
//! let counter = host.open(1, Counter::default()).await?;
//! if std::env::args().any(|arg| arg == "--init") {
//!     host.init(1, [1, 2, 3]).await?;                    // once, when all three are up
//! }
//!
//! let sum = counter.propose(5).await?;                   // applied exactly once
//! let same = counter.read(|counter| counter.0).await?;   // a linearizable read
//! # let _ = (sum, same);
//! # Ok(())
//! # }
//! ```
//!
//! * **[`StateMachine`]** is implemented by the application; [`Data`] encodes its commands and
//!   answers.
//! * **[`Host`]** is one process: a log, connections to the other members, and any number of
//!   groups.
//! * **[`Replica`]** is the host's member of one group. Commands, reads and membership changes work
//!   on every member, whichever one leads.
//! * **[`Partitions`]** starts and deletes the replicas of many groups as their members change.
//! * **[`Stream`]** is a group without a state machine to write: a sequence of messages in the log.
//!
//! # Exactly-once application
//!
//! A command may be sent more than once, after a leader change, a lost message or a delay, but it
//! is applied only once. The bounded table that detects duplicates is part of the replicated state
//! and of every snapshot.
//!
//! The manual has tutorials for a three-process service (`docs/start/service.md`) and for founding
//! a cluster (`docs/start/cluster.md`). The pages in `docs/service` have the rest.

#![deny(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout, clippy::print_stderr)]
#![warn(clippy::indexing_slicing, clippy::cast_possible_truncation, unreachable_pub)]

#[cfg(feature = "admin")]
#[doc(hidden)]
pub mod admin;
mod api;
mod application;
mod apply;
mod balance;
mod context;
mod driver;
mod error;
#[cfg(feature = "test-hooks")]
#[doc(hidden)]
pub mod fuzzing;
mod health;
mod host_options;
mod identity;
mod init;
mod leader;
mod mailbox;
mod member;
mod network;
mod partitions;
mod reason;
mod rebuild;
mod stream;
mod util;
mod wire;

pub use api::host::Host;
pub use api::location::Location;
pub use api::membership::Replacement;
pub use api::replica::{Proposal, Replica};
pub use api::status::{MemberStatus, Status};
pub use api::stream::Stream;
pub use application::data::Data;
#[cfg(feature = "json")]
pub use application::data::Json;
pub use application::in_memory::InMemory;
pub use application::snapshot_view::SnapshotView;
pub use application::state_machine::{Durable, StateMachine};
pub use error::Error;
pub use host_options::HostOptions;
pub use mailbox::view::View;
#[cfg(feature = "tls")]
pub use network::tls::Tls;
pub use network::transport::{Tcp, Transport};
pub use partitions::Partitions;
pub use partitions::factory::Factory;
pub use reason::{FailureReason, TroubleReason};
pub use stream::command::BatchId;
#[doc(hidden)]
pub use stream::command::{StreamAnswer, StreamCommand};
pub use stream::reader::StreamMessage;
pub use stream::state::StreamState;
#[cfg(feature = "test-hooks")]
#[doc(hidden)]
pub use util::hooks;

/// The README's code is compiled with the tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

#[cfg(doctest)]
mod manual;
