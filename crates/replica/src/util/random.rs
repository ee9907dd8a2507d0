//! Random identifiers. They must be unique, not secret.

use std::hash::{BuildHasher, RandomState};
use std::time::SystemTime;

/// Returns a random number other than 0, which the protocol uses for "unknown".
pub(crate) fn random_id() -> u64 {
    // `RandomState` takes its keys from the OS once per thread and changes them on every call. The
    // process id and the time separate processes that were forked or cloned with the same keys.
    RandomState::new().hash_one((std::process::id(), SystemTime::now())).max(1)
}
