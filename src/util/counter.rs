//! An atomic counter that is mirrored to the `metrics` facade.

use std::sync::atomic::{AtomicU64, Ordering};

/// A counter that several threads increment. The feature `metrics` also exports it under its name.
#[derive(Debug)]
pub(crate) struct Counter {
    value: AtomicU64,
    #[cfg_attr(not(feature = "metrics"), allow(dead_code))]
    name: &'static str,
}

impl Counter {
    pub(crate) fn named(name: &'static str) -> Self {
        // Export the initial zero, so that an alert on the counter's increase sees the first
        // failure.
        #[cfg(feature = "metrics")]
        metrics::counter!(name).increment(0);
        Counter { value: AtomicU64::new(0), name }
    }

    pub(crate) fn add(&self, n: u64) {
        self.value.fetch_add(n, Ordering::Relaxed);
        #[cfg(feature = "metrics")]
        metrics::counter!(self.name).increment(n);
    }

    pub(crate) fn get(&self) -> u64 {
        self.value.load(Ordering::Relaxed)
    }
}
