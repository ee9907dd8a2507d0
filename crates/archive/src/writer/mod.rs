//! The writing side: copies a running log to a store.
//!
//! ```text
//!  one run:  check the archive ── capture the log ── check and upload parts ── commit a manifest
//!             (timeline_writer)     (pinned_data)           (upload)          (timeline_writer)
//! ```
//!
//! Parts (the objects with file data) go first and the manifest last, so a restore point appears
//! only when all of its data is in the store. Expiry removes in the opposite order.

mod archiver;
mod attach;
mod background;
mod continuity;
mod expiry;
mod pinned_data;
mod retention_clock;
mod timeline_writer;
mod upload;

pub use archiver::{Archiver, Saved};
pub use background::Running;
