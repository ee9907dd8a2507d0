//! The public handles on an open log, and the scrubber that they own.

pub(super) mod corrupt_entries;
pub(super) mod group;
pub(super) mod keys;
pub(super) mod log;
mod marks;
mod restored;
pub(super) mod retention_lookup;
pub(super) mod scrub;
pub(super) mod scrubber;
pub(super) mod shared;
pub(super) mod submitting;
