//! Replicated services on tokio.
//!
//! The program brings a state machine and its commands. This crate runs it on several machines, so that it goes on when one of them fails,
//! and loses nothing that was answered. It stands on [`seawall::raft`], which keeps the commands of all groups in one log.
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
//! // The same on three machines, each with its own id.
//! let addresses = [(1, "10.0.0.1:7001"), (2, "10.0.0.2:7001"), (3, "10.0.0.3:7001")];
//! let log = RaftOptions::new().node_id(1).open("/var/lib/counter")?;
//! let host = Host::start(log, addresses).await?;
//! let counter = host.create(1, [1, 2, 3], Counter::default()).await?;
//!
//! let sum = counter.propose(5).await?;                   // applied everywhere, once
//! let same = counter.read(|counter| counter.0).await?;   // nothing that was answered is missing
//! # let _ = (sum, same);
//! # Ok(())
//! # }
//! ```
//!
//! * **[`StateMachine`]** is what the program writes; [`Data`] is how its commands and answers become bytes.
//! * **[`Host`]** is this process: a log, connections to the other members, and any number of groups.
//! * **[`Replica`]** is its member of a group. Commands, reads and changes of members work at each member, whoever leads.
//!
//! # Once
//!
//! A command is applied once, although it may be sent more than once: when a leader fails, when a message is lost, when a call is late.
//! Which commands were applied is a part of the replicated state, and of each snapshot. It is bounded.
//!
//! The [guide](mod@guide) leads from nothing to three processes, and says what errors mean.

#![deny(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout, clippy::print_stderr)]
#![warn(clippy::indexing_slicing, clippy::cast_possible_truncation, unreachable_pub)]

mod admin;
mod data;
mod dedup;
mod driver;
mod error;
mod event;
#[cfg(any(doc, doctest))]
/// [Raft in an afternoon]: seawall::guide::raft
/// [lost quorums]: seawall::guide::lost_quorum
/// [slow or dying disk]: seawall::guide::slow_disk
/// [state machines]: seawall::guide::state_machine
///
#[doc = include_str!("../guide.md")]
pub mod guide {}
mod applier;
mod envelope;
mod host;
mod in_memory;
mod mailbox;
mod membership;
mod network;
mod replica;
mod runtime;
mod session;
mod settings;
mod state_machine;
mod status;
mod tasks;
mod transport;
mod view;
mod wakeups;

pub use data::Data;
#[cfg(feature = "json")]
pub use data::Json;
pub use error::Error;
pub use host::{Host, HostOptions};
pub use in_memory::InMemory;
pub use replica::{Proposal, Replica};
pub use state_machine::{Durable, StateMachine};
pub use status::{MemberStatus, Status};
pub use transport::{Tcp, Transport};
pub use view::View;

/// The README's code is compiled with the tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
