//! Random numbers for salts and identifiers. They must be unique, not secret.

use std::hash::{BuildHasher as _, RandomState};
use std::time::SystemTime;

/// A number that no other call, in any process, is likely to return.
#[must_use]
pub fn random_u64() -> u64 {
    // `RandomState` takes its keys from the OS once per thread and changes them on every call. The
    // process id and the time separate processes that were forked or cloned with the same keys.
    RandomState::new().hash_one((std::process::id(), SystemTime::now()))
}
