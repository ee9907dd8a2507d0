//! An embedded write-ahead log, and durable storage for one Raft group or ten thousand.
//!
#![cfg_attr(any(feature = "raft-protobuf", feature = "raft-prost-only"), doc = include_str!("raft/front_page.md"))]
//! # As a plain log
//!
//! Four calls are enough to begin: [`Wal::open`], [`Wal::replay`], [`Wal::append`] and
//! [`Wal::checkpoint`]. An [`Lsn`] addresses each record. A [`Batch`] makes several records atomic,
//! and a [`Ticket`] resolves when they are durable.
//!
//! ```
//! # fn main() -> seawall::Result<()> {
//! # let dir = tempfile::tempdir().unwrap();
//! # let dir = dir.path();
//! # fn apply(_: &[u8]) {}
//! # fn save_state_durably() {}
//! use seawall::Wal;
//!
//! let wal = Wal::open(dir)?;
//! for record in wal.replay()? {
//!     apply(record?.payload()); // every record after the checkpoint, or an error
//! }
//!
//! let lsn = wal.append(b"hello")?; // durable when it returns
//! apply(wal.read(lsn)?.payload());
//!
//! save_state_durably();
//! wal.checkpoint(lsn)?; // frees the log up to this record; the next replay begins after it
//!
//! let mut batch = wal.batch(); // atomic
//! batch.push(b"one");
//! batch.push(b"two");
//! let ticket = wal.submit(batch)?; // readable now; durable when the ticket completes
//! ticket.wait()?; // or .await it
//! # Ok(())
//! # }
//! ```
//!
//! # Other tasks of a running program
//!
//! All layers store their data in one [`Wal`], so they share each fsync.
//!
//! | task | begin with |
//! |---|---|
//! | keep named logs with retention and consumers | [`streams::Streams`] |
//! | keep logs with dense indexes and suffix truncation, for a protocol of your own | [`groups::GroupLog`] |
//! | change sizes and limits, compress or encrypt, or add a standby disk | [`Options`] |
//! | monitor a log | [`Health`], [`Stats`], [`Observer`] |
//! | use another file system, or test crashes on a simulated one | [`io`] |
//!
//! # Without opening the log
//!
//! A running program needs none of these, and the CLI does the same from a shell. Reading and
//! verifying take no lock. A repair needs a closed log.
//!
//! | task | a plain log | groups and streams | a Raft log |
//! |---|---|---|---|
//! | read | [`LogView`], [`inspect`] | [`groups::inspect`] | [`raft::inspect`] |
//! | verify | [`verify`] | [`groups::inspect::verify()`] | [`raft::verify`] |
//! | repair | [`repair`] | [`groups::repair`] | [`raft::repair`], [`raft::lost_quorum`], [`raft::restore`] |
//!
//! # The manual
//!
//! Acknowledged data survives any crash, batches are atomic, and corruption is reported and never
//! skipped. The manual is the book in the package's folder `docs`. It has those guarantees in full
//! (`docs/reference/guarantees.md`), what to do after a failure (`docs/recover/index.md`), and the
//! packages for openraft, replicated services, archives and the CLI (`docs/README.md`).
//!
//! # Features
//!
//! | | |
//! |---|---|
//! | `raft` (default) | the Raft layer, with exactly one codec of the raft crate: `raft-protobuf` (default) or `raft-prost`, which needs `protoc`; `raft-prost-only` is for later versions of raft (`docs/embed/fork.md`). If both are enabled, the compiler says "duplicate definitions with name `generate_files`" in `protobuf-build` |
//! | `sim` | [`io`]'s simulated disk, for testing your own program against crashes |
//! | `lz4` | `Lz4`, a codec that compresses payloads where it saves space |
//! | `encryption` | encryption at rest (`docs/operate/encryption.md`); it builds C code (ring) |
//! | `tracing`, `metrics` | spans, events and counters through those facades; [`Options::observer`] needs neither |
//! | `serde` | statistics and reports implement `serde::Serialize` |
//!
//! With default features disabled, the crate provides the log, groups and streams, with fewer
//! dependencies.

// The front page links to the Raft layer.
#![cfg_attr(not(feature = "raft"), allow(rustdoc::broken_intra_doc_links))]
#![cfg_attr(docsrs, feature(doc_cfg))]
#![deny(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout, clippy::print_stderr)]
#![warn(clippy::indexing_slicing, clippy::cast_possible_truncation, unreachable_pub)]

pub mod error;
#[doc(hidden)]
pub mod format;
pub mod groups;
pub mod inspect;
pub mod io;
mod lsn;
#[cfg(any(feature = "raft-protobuf", feature = "raft-prost-only"))]
pub mod raft;
pub mod repair;
pub mod streams;
mod util;
mod wal;

pub use error::{DecodeError, Error, LogUuid, Result};
pub use inspect::verify::{Verdict, VerifyProgress, VerifyReport, verify, verify_with};
pub use inspect::view::LogView;
pub use lsn::{BatchLsns, Label, Lsn, SegmentId, StreamRange};
pub use wal::Wal;
pub use wal::backup::BackupReport;
pub use wal::codec::Codec;
#[cfg(feature = "lz4")]
pub use wal::codec::Lz4;
#[doc(inline)]
pub use wal::codec::encryption;
pub use wal::commit::{Batch, Flush, RecordOffset, Submitting, Ticket, TrySubmitError};
pub use wal::manager::Hold;
pub use wal::observe::health::{Condition, DiskCall, Health};
pub use wal::observe::observer::{Flushed, Observer};
#[doc(inline)]
pub use wal::observe::recovery_report as report;
pub use wal::observe::recovery_report::Recovery;
pub use wal::observe::stats::{Bucket, Histogram, Stats};
pub use wal::options::{Compression, Options, TailPolicy};
pub use wal::reader::{Follow, Iter, Reader};
pub use wal::segment::Record;
pub use wal::segment_list::SegmentInfo;

/// The version of the `metrics` crate to which Seawall reports. Install your recorder with this
/// module's `set_global_recorder`: a recorder for another version, which would receive nothing,
/// then does not compile.
#[cfg(feature = "metrics")]
pub use metrics;

// Hidden items are for the other packages of this repository, and may change in any release.
#[doc(hidden)]
pub use util::random::random_u64;
#[doc(hidden)]
pub use wal::backlog::BacklogHold;
#[doc(hidden)]
pub use wal::backup::{Capture, CapturedBlock, CapturedSegment, FilesBeside, Source, UnfinishedBackup};
#[doc(hidden)]
pub use wal::commit::{Placement, RecentBatches, SubmitOptions, Submitter, Wait};
#[cfg(feature = "metrics")]
#[doc(hidden)]
pub use wal::observe::gauges::Gauges;
#[doc(hidden)]
pub use wal::recovery::{LostData, forget_standby, open_log, open_log_with_standby, standby_of};
#[doc(hidden)]
pub use wal::segment::{ReserveDemand, Salvage, StoredRecord, Summarizer, Summary};
#[doc(hidden)]
pub use wal::split_block::{SplitBlock, uncompressed_block};

#[cfg(all(feature = "raft", not(any(feature = "raft-protobuf", feature = "raft-prost-only"))))]
compile_error!(
    "the feature `raft` needs a codec of the raft crate, and so does seawall-replica. Add \
     `features = [\"raft-protobuf\"]` to your dependency on seawall, or `[\"raft-prost\"]` for prost"
);
#[cfg(all(feature = "raft-protobuf", feature = "raft-prost-only"))]
compile_error!(
    "`raft-protobuf` and `raft-prost` exclude each other: the raft crate is built with one codec. \
     Disable the default features to choose `raft-prost`"
);

/// The README's code is compiled with the tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

#[cfg(doctest)]
mod manual;

/// Whether the experiment leaves out the part with this letter.
#[doc(hidden)]
#[inline]
#[must_use]
pub fn without(part: char) -> bool {
    static PARTS: std::sync::LazyLock<u32> = std::sync::LazyLock::new(|| {
        let letters = std::env::var("WITHOUT").unwrap_or_default();
        letters.bytes().fold(0, |parts, letter| parts | 1 << (letter - b'a'))
    });
    *PARTS & 1 << (part as u8 - b'a') != 0
}
