//! Tests that need privileges on a real system: system calls that are made to fail (`strace`), separate file systems
//! (`mount`), and files of several users. Where these are unavailable, a test is shown as ignored, not as
//! passed. What it needs stands beside its name.
//!
//! `SEAWALL_INJECT=all` tries every call with every error that its manual page lists, at more places.

mod child;
mod frozen;
mod injected;
#[cfg(feature = "raft")]
mod mounted;
#[cfg(unix)]
mod owners;

use libtest_mimic::{Arguments, Trial};

fn main() {
    if let Some(dir) = std::env::var_os(child::DIR) {
        child::run(dir.as_ref());
    }
    if let Some(first) = std::env::var_os(frozen::FIRST) {
        frozen::append(first.as_ref());
    }
    let mut arguments = Arguments::from_args();
    // They wait for the disk and for other processes nearly all the time.
    arguments.test_threads.get_or_insert(6);
    #[allow(unused_mut)] // without the Raft layer, on Windows
    let mut trials: Vec<Trial> = injected::trials();
    trials.extend(frozen::trials());
    #[cfg(unix)]
    trials.extend(owners::trials());
    #[cfg(feature = "raft")]
    trials.extend(mounted::trials());
    libtest_mimic::run(&arguments, trials).exit();
}
