//! Tests that need privileges: system call fault injection (`strace`), separate file systems
//! (`mount`), and files of several users. A test whose requirement is missing is reported as
//! ignored, with the requirement next to its name.
//!
//! `SEAWALL_INJECT=all` tries every call with every error in its manual page, at more injection
//! points.

mod aborted;
mod child;
mod frozen;
mod injected;
#[cfg(feature = "raft")]
mod mounted;
#[cfg(feature = "raft")]
mod new_log;
#[cfg(unix)]
mod owners;
#[cfg(feature = "raft")]
mod repairs;
#[cfg(all(unix, feature = "raft"))]
mod reserve_calls;
#[cfg(all(unix, feature = "raft"))]
mod way_out;

use libtest_mimic::{Arguments, Trial};

fn main() {
    if std::env::var_os(aborted::DISABLE).is_some() {
        seawall::io::disable_journal_probe();
    }
    if let Some(dir) = std::env::var_os(aborted::CHILD) {
        aborted::run_child(dir.as_ref());
    }
    if let Some(dir) = std::env::var_os(child::DIR) {
        child::run(dir.as_ref());
    }
    if let Some(first) = std::env::var_os(frozen::FIRST) {
        frozen::append(first.as_ref());
    }
    #[cfg(feature = "raft")]
    if let Ok(kind) = std::env::var(new_log::KIND) {
        new_log::run_child(&kind);
    }
    #[cfg(all(unix, feature = "raft"))]
    if let Ok(job) = std::env::var(reserve_calls::JOB) {
        reserve_calls::run_child(&job);
    }
    let mut arguments = Arguments::from_args();
    // These tests mostly wait for the disk or for other processes.
    arguments.test_threads.get_or_insert(6);
    #[allow(unused_mut)] // without the Raft layer, on Windows
    let mut trials: Vec<Trial> = injected::trials();
    trials.extend(frozen::trials());
    trials.extend(aborted::trials());
    #[cfg(unix)]
    trials.extend(owners::trials());
    #[cfg(feature = "raft")]
    trials.extend(mounted::trials().into_iter().chain(new_log::trials()).chain(repairs::trials()));
    #[cfg(all(unix, feature = "raft"))]
    trials.extend(way_out::trials().into_iter().chain(reserve_calls::trials()));
    libtest_mimic::run(&arguments, trials).exit();
}
