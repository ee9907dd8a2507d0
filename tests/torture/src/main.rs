//! A Jepsen-style test: checks that a replicated store stays linearizable while its processes,
//! network and disks fail.
//!
//! The nodes are Seawall's unmodified examples, each in its own process. Clients read, put, append
//! and compare-and-swap at all nodes, while a nemesis kills, pauses and partitions the nodes. The
//! recorded history is then checked: some sequential order of the operations must explain all
//! answers.
//!
//! ```text
//!   round ──> cluster: 3 processes <── network: a proxy for each link
//!     ├─────> nemesis ──kills, pauses──┘      └──cuts, delays── nemesis
//!     ├─────> load: clients ──operations──> nodes
//!     └─────> check: each key's history ──> verdict, smallest failing part, picture
//! ```
//!
//! `--fault` injects a bug into the nodes, which the check must detect.
//!
//! These negative controls fail within two rounds of `--nodes kv_cluster --round 30 --fault NAME`.
//! For the last three, build the nodes in the directory that `mutations --copy` prints, and pass
//! them with `--programs`.
//!
//! | `--fault` | bug | symptom |
//! |---|---|---|
//! | `stale-reads` | reads bypass the leader | reads go back in time |
//! | `early-answers` | writes are answered before a majority has them | reads go back in time |
//! | `MessagesEarly` | votes and acknowledgements do not wait for the disk | lost writes, two leaders in a term |
//! | `VoteUnsaved` | votes are not stored | two leaders in a term |
//! | `ForgottenVote` | a wiped voter votes | lost writes |
//!
//! # Faults
//!
//! The nemesis kills and pauses nodes, partitions the network in one or both directions, and
//! delays, drops, duplicates and reorders messages. It makes syncs hang or fail, fails reads, fills
//! disks, and moves clocks by up to a day (with libfaketime). It transfers leadership, replaces
//! members and wipes a voter. Nodes built on `seawall-replica` also meet a leader of another
//! cluster, an unsafe removal, and a flood of writes. Their quiescent groups must replace a leader
//! that is killed, paused, cut off or on a hung disk, while no client uses them. With `--tls`, half
//! of their rounds use mutual TLS. `--standbys` adds a standby disk and breaks the primary, and
//! `--compress` compresses every block; `kv_cluster` supports neither.

#[cfg(not(unix))]
compile_error!("this test needs Linux: it pauses nodes with signals and injects faults with strace");

mod admin;
mod args;
mod bit_rot;
mod certificates;
mod check;
mod client;
mod clock;
mod cluster;
mod convergence;
mod disk;
mod history;
mod idle;
mod kind;
mod load;
mod nemesis;
mod network;
mod operator_errors;
mod outage;
mod overload;
mod report;
mod round;
mod sequences;
mod timeline;
mod watch;
mod wire;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Parser as _;

use args::Args;
use cluster::Disks;
use report::Report;
use round::Round;
use wire::Form;

/// The result of fallible functions here; the message is for the person at the terminal.
pub(crate) type Fallible<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

fn main() -> ExitCode {
    match run(&Args::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(e) => {
            eprintln!("torture: {e}");
            ExitCode::from(2)
        }
    }
}

/// Runs the requested mode. Returns whether it passed.
fn run(args: &Args) -> Fallible<bool> {
    if let Some(kind) =
        args.nodes.iter().find(|kind| (args.standbys || args.compress) && !kind.takes_log_options())
    {
        return Err(format!("the logs of {} have no options", kind.name()).into());
    }
    let Some(times) = args.outages else { return rounds(args) };
    for kind in &args.nodes {
        outage::run(*kind, times, args)?;
    }
    Ok(true)
}

/// Runs rounds until the time is up or one fails. Returns whether all passed.
fn rounds(args: &Args) -> Fallible<bool> {
    let first = args.seed.unwrap_or_else(|| fastrand::u64(..1_000_000_000));
    let end = Instant::now() + Duration::from_secs_f64(60.0 * args.minutes);
    let mut report = Report::new();
    for (seed, kind) in (first..).zip(args.nodes.iter().cycle()) {
        let program = kind.program(args.programs.as_deref())?;
        let time = Duration::from_secs_f64(args.round);
        let dir = report::directory(args.data.as_deref(), *kind, seed)?;
        let disks =
            Disks { are_small: are_small(seed), have_standbys: args.standbys, compress: args.compress };
        let uses_tls = kind.form() == Form::Replica && args.tls && draws_tls(seed);
        let think_time = Duration::from_millis(args.think_time);
        let fault = args.fault.clone();
        let round = Round { kind: *kind, program, seed, time, think_time, fault, disks, uses_tls };
        let outcome = round.run(dir.path())?;
        if !report.add(&round, outcome, dir)? {
            return Ok(false);
        }
        if Instant::now() + time > end {
            break;
        }
    }
    report.summarize();
    Ok(true)
}

/// Whether a round uses small in-memory disks, which can be filled. Their syncs take no time, so
/// half of the rounds use the real disk. The choice does not simply alternate, because the kinds of
/// nodes rotate too.
fn are_small(seed: u64) -> bool {
    fastrand::Rng::with_seed(seed).bool()
}

/// Half of the rounds use TLS if it was asked for.
fn draws_tls(seed: u64) -> bool {
    fastrand::Rng::with_seed(!seed).bool()
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_kind_of_nodes_gets_small_disks_in_about_half_of_its_rounds() {
        for kinds in 1..=3 {
            for first in 0..kinds {
                let small = (first..).step_by(kinds).take(100).filter(|seed| super::are_small(*seed as u64));
                let count = small.count();
                assert!((30..=70).contains(&count), "{count} of 100");
            }
        }
    }
}
