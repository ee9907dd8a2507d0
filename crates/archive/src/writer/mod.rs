//! The writing side: copies a running log to a store.
//!
//! ```text
//!  one run:  check the archive ── capture the log ── check and upload parts ── commit a manifest
//!            (session, attach)        (holds)         (inventory, uploader)        (session)
//! ```
//!
//! Parts (the objects with file data) go first and the manifest last, so a restore point appears
//! only when all of its data is in the store. Expiry removes in the opposite order.

mod ages;
mod archiver;
mod attach;
mod continuity;
mod expiry;
mod file_users;
mod holds;
mod inventory;
mod log_records;
mod running;
mod session;
mod uploader;

pub use archiver::{Archiver, Saved};
pub use running::Running;
