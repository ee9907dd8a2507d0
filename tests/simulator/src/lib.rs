//! A deterministic simulator that searches for faults in clusters of `seawall-replica`.
//!
//! ```text
//!   search       runs each seed in a real process of its own, and shrinks a failure
//!   run          draws a scenario and a schedule, performs its steps, and checks the recovery
//!   operator     injects faults, follows runbooks, and judges liveness
//!   application  the service on each host: its state machine, replicas and clients
//!   oracle       judges safety from what they all saw
//!   environment  the network and the disks
//!   kernel       threads, time and random numbers
//! ```
//!
//! `tests/simulator/README.md` says how to use it, and what it leaves out.
//!
//! A run sees only the environment variables whose names begin with `SEAWALL_`. To add an action,
//! add a variant to `Action` in `tests/simulator/src/operator/actions/mod.rs`; that changes the run
//! of every seed.

// The kernel replaces functions of the GNU C library, so elsewhere the library is empty.
#![cfg(all(target_os = "linux", target_env = "gnu"))]

mod application;
mod command_line;
mod environment;
mod kernel;
mod operator;
mod oracle;
mod product_events;
mod random;
mod report;
mod run;
mod scenario;
mod schedule;
mod search;

pub use command_line::main;
