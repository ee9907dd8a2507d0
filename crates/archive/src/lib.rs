//! Continuous archiving and point-in-time recovery for [Seawall](seawall) logs.
//!
//! An [`Archiver`] copies the new data of a running log to a [`Store`]. [`restore`] rebuilds the
//! log as it was at a given second or LSN, with all groups and streams at the same instant.
//!
//! ```
//! use std::sync::Arc;
//! use std::time::Duration;
//!
//! use seawall::Wal;
//! use seawall_archive::{Archiver, Directory, Moment, restore, status};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let log = tempfile::tempdir()?;
//! # let archive = tempfile::tempdir()?;
//! # let copy = tempfile::tempdir()?;
//! let wal = Wal::open(log.path())?;
//! let store = Arc::new(Directory::open(archive.path())?);
//! let archiver = Archiver::new(&wal, store.clone()).every(Duration::from_mins(1));
//!
//! wal.append(b"something to remember")?;
//! archiver.stop()?; // runs once more
//! # drop(wal);
//!
//! restore(&*store, copy.path(), Moment::At(status(&*store)?.until))?;
//! assert_eq!(Wal::open(copy.path())?.iter().count(), 1);
//! # Ok(())
//! # }
//! ```
//!
//! The guide's chapter on archives (`docs/operate/archiving.md`) covers buckets, and leads to
//! those on monitoring and restores. `docs/internals/format-archive.md` specifies the objects.
//!
//! # Invariants
//!
//! | invariant | enforced in |
//! |---|---|
//! | A file's key and an offset determine a byte for ever, so writers cannot corrupt each other's parts. | `layout/archived_file_names.rs` |
//! | A restore point is committed after all its parts, and expires before them. | `writer/` |
//! | A snapshot list only grows, has one writer, and frees no snapshot while it is damaged. | `layout/snapshot_list.rs`, `writer/file_users.rs` |
//! | A log writes only to the archive that it knows; an empty store is not a first start. | `writer/attach.rs` |
//! | The log frees nothing that is not archived, within a limit, even while no archiver exists. | `seawall`: `wal/manager/backlog.rs` |
//! | A timeline has one writer, and every other copy of the log gets its own. | `writer/attach.rs`, `writer/session.rs` |
//! | The current timeline changes only after its writer has stopped, or by promotion. | `current_timeline.rs` |
//! | An incomplete listing is never acted on. | `catalog.rs` |
//! | `status`, `verify` and `restore` map seconds to restore points in the same way, and refuse ambiguous ones. | `restorable_times.rs` |
//! | The order of restore points does not depend on the clock, and a jump of the clock does not age them. | `layout/restore_point.rs`, `writer/ages.rs` |
//! | A restore point expires only by its own age, and not before its own timeline's retention has passed. | `writer/ages.rs`, `writer/expiry.rs` |
//! | No single object, file or disk stops the restore points of everything else. | `store/retrying_client.rs`, `writer/uploader.rs`, `writer/log_records.rs` |
//! | A restore has the snapshots that its groups refer to, and splits no batch. | `restore.rs`, `group_scan.rs`, `layout/batch_boundaries.rs` |
//! | A log that is restored for a state has all that the state lacks, and all that it includes since its checkpoint. | `state_age.rs`, `earlier_segments.rs` |
//! | Any other restored log is marked before it can be opened, whatever its kind or codec. | `restore.rs` |
//!
//! # Design
//!
//! ```text
//! writer/   session, attach ── holds ── inventory, uploader ── session ── expiry
//!           check and claim    capture   check and upload      commit     ages, file_users
//! readers   catalog ── current_timeline ── restorable_times ── restore_target ── download ── restore
//! layout/   names and encodings; legacy.rs translates layout 1
//! store/    the `Store` trait, and the one client that calls it
//! ```
//!
//! * **Parts and manifests.** A *part* is a byte range of a file, under a key that fixes its bytes
//!   for ever. A *manifest* names the files of one restore point, never parts, so parts can be
//!   merged or replaced freely. Parts are written before their manifest and removed after it. A
//!   manifest's name holds all that is needed to choose it, so one listing is the catalog.
//! * **Timelines.** Every copy of a log writes its own timeline, under a claim that it renews
//!   hourly with a conditional put. Claims are numbered, which orders all writers without a clock.
//!   Readers derive the current timeline from the manifests and promotions; nothing stores it.
//! * **Age.** A restore point expires only if both its date and the sum of its own timeline's clock
//!   steps say so. The time since another timeline ended is measured by restore points with later
//!   claims, never by comparing two machines' clocks.
//! * **Defects stay local.** The client tells a damaged object from a failing store by the kind
//!   of error, and by reading a sentinel. The uploader replaces damaged parts under new names, so
//!   it needs no right to delete.
//!   A corrupt sealed segment is archived with its footer under a key of its own. The log's records
//!   of its archives are cached in memory, so a run needs no primary disk.
//! * **Restores check their result** before the superblock is written: snapshots from the labels of
//!   the records, which no codec encodes, and batch boundaries from what the archiver stored.

#![deny(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout, clippy::print_stderr)]
#![warn(clippy::indexing_slicing, clippy::cast_possible_truncation, unreachable_pub)]

mod catalog;
mod current_timeline;
mod download;
mod earlier_segments;
mod error;
mod gap;
mod group_scan;
mod keys;
mod layout;
mod local_archiver_state;
mod restorable_times;
mod restore;
mod restore_target;
mod segment_walk;
mod state_age;
mod state_backup;
mod status_and_verify;
mod store;
mod time;
mod truncate_restored_log;
mod writer;

pub use current_timeline::promote;
pub use error::{Error, Result, StateProblem};
pub use gap::Gap;
pub use keys::{KeyReport, NeededBy, keys};
pub use restore::{Plan, Restored, moments, restore};
pub use restore_target::Moment;
pub use state_age::StateAge;
pub use status_and_verify::{Progress, Report, Role, Status, Timeline, status, verify};
#[cfg(feature = "object-store")]
pub use store::Bucket;
#[doc(hidden)]
pub use store::without_credentials;
pub use store::{Directory, Store};
pub use writer::{Archiver, Running, Saved};

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
mod readme {}

#[cfg(doctest)]
mod manual;
