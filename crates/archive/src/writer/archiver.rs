//! The archiver's public interface, and the sequence of one run.

use std::fmt;
use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use seawall::{Lsn, Source, Wal};

use super::attach::{Expectation, attach};
use super::continuity::{link, segments_of};
use super::expiry::{Expiry, Pass};
use super::holds::Holds;
use super::session::{Draft, Session};
use super::uploader::Uploader;
use crate::catalog::Catalog;
use crate::error::{Error, Result};
use crate::layout::archived_file_names::FileRef;
use crate::layout::batch_boundaries::BatchBoundaries;
use crate::layout::manifest::Contents;
use crate::local_archiver_state::State;
use crate::mutant::Mutant;
use crate::store::{Client, Store};
use crate::time::{Millis, Seconds};

/// The minimum and maximum lease when the application calls [`Archiver::save`] itself.
/// The lease is how long the archiver counts as alive after a run.
const MANUAL_LEASE: RangeInclusive<Seconds> = Seconds::new(600)..=Seconds::DAY;

/// Archives a log in a [`Store`], one run at a time.
///
/// Each run saves what is durable, as a restore point of the whole log. Use one archiver per log
/// and store. The archiver keeps a few small files in the subdirectory `archiver` of the log.
///
/// Dropping an archiver whose last run succeeded writes one more object, which records that the
/// archiver has stopped. A restored log's timeline can then become the current one at once.
pub struct Archiver {
    log: Arc<dyn Source>,
    store: Arc<dyn Store>,
    holds: Holds,
    /// The archiver's claim on a timeline, and its last manifest there. `None` until the first run,
    /// and after the store has changed unexpectedly.
    session: Option<Session>,
    expectation: Expectation,
    uploader: Uploader,
    expiry: Expiry,
    retention: Option<Duration>,
    /// The interval of [`Archiver::every`].
    interval: Option<Duration>,
    last_run_succeeded: bool,
}

/// The result of [`Archiver::save`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Saved {
    /// Everything below this LSN is in the store.
    pub end: Lsn,
    /// The stored size of the file data that this run uploaded.
    pub bytes: u64,
    /// The timeline that this log is archived on.
    pub timeline: u32,
}

/// Whether the log's directory has a snapshot directory, and whether that has snapshots.
fn look_for_snapshots(wal: &Wal) -> Result<(bool, bool)> {
    match wal.disk().open_dir("snapshots").and_then(|directory| directory.list()) {
        Ok(names) => Ok((true, names.iter().any(|name| name.ends_with(".snap")))),
        Err(e) if matches!(e.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
            Ok((false, false))
        }
        Err(e) => Err(Error::io("list", wal.disk().path().join("snapshots"))(e)),
    }
}

impl fmt::Debug for Archiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let last = self.session.as_ref().map(Session::id);
        f.debug_struct("Archiver").field("log", &self.log).field("last", &last).finish_non_exhaustive()
    }
}

impl Archiver {
    /// Creates an archiver that continues the log's archive in `store`, or starts one. The store is
    /// first contacted by [`Archiver::save`], so the log can be used while the store is
    /// unavailable.
    ///
    /// `log` is a [`Wal`], or a `RaftLog`, whose snapshots are archived with it.
    #[must_use]
    pub fn new<L: Source + Clone + 'static>(log: &L, store: Arc<dyn Store>) -> Archiver {
        let log: Arc<dyn Source> = Arc::new(log.clone());
        Archiver {
            holds: Holds::during_runs(Arc::clone(&log)),
            log,
            store,
            session: None,
            expectation: Expectation::default(),
            uploader: Uploader::new(),
            expiry: Expiry::default(),
            retention: None,
            interval: None,
            last_run_succeeded: false,
        }
    }

    /// Retains records and replaced Raft snapshots until they are archived, even if the application
    /// releases them, so that the archive has no gaps.
    ///
    /// If the store fails or hangs and more than `most_bytes` accumulate, they are released anyway:
    /// the archive must not fill the log's disk.
    ///
    /// # Errors
    /// [`Error::Log`].
    pub fn keep_until_saved(mut self, most_bytes: u64) -> Result<Archiver> {
        self.holds = Holds::until_archived(Arc::clone(&self.log), most_bytes)?;
        Ok(self)
    }

    /// Expires restore points that are older than `age`, except the newest of them, along with the
    /// objects that only they need.
    ///
    /// Expiry is part of [`Archiver::save`], and also follows a failed run, so a full store
    /// recovers. A step of the clock between two runs does not count toward the age if it is longer
    /// than both an hour and four times the usual interval, because the clock may be wrong.
    #[must_use]
    pub fn keep_for(mut self, age: Duration) -> Archiver {
        self.retention = Some(age);
        self
    }

    /// Allows the next run to start a new archive if the store is empty, although this log had an
    /// archive there.
    ///
    /// Use it once, after the archive was lost or deleted. In a permanent configuration it would
    /// make the archiver write to the empty mount point of an unmounted volume.
    #[must_use]
    pub fn start_new_archive(mut self) -> Archiver {
        self.expectation.may_start_anew = true;
        self
    }

    pub(super) fn set_interval(&mut self, interval: Duration) {
        self.interval = Some(interval);
    }

    /// Archives everything that is durable, as a new restore point. If the log is unchanged,
    /// records that it was idle until now.
    ///
    /// Each run also checks some of the objects that the restore point relies on, and uploads those
    /// that are missing or corrupt again. After an error, the next call resumes the upload.
    ///
    /// # Errors
    /// [`Error::Store`]; [`Error::ArchiveMissing`]; [`Error::OtherLog`]; [`Error::Fenced`];
    /// [`Error::NewerLayout`]; [`Error::TooSlow`]; [`Error::LeavesOutSnapshots`]; [`Error::Log`] if
    /// the log has failed or one of its records is corrupt.
    pub fn save(&mut self) -> Result<Saved> {
        self.run_and_expire(false)
    }

    /// Like [`Archiver::save`], but checks the whole archive instead of a sample, and repairs all
    /// that the log still has the data for. This downloads everything.
    ///
    /// # Errors
    /// [`Error::Damaged`] if an older restore point needs an object that cannot be repaired; the
    /// new restore point has been saved then. Otherwise as [`Archiver::save`].
    pub fn check(&mut self) -> Result<Saved> {
        let saved = self.run_and_expire(true)?;
        let report = crate::status_and_verify::verify(&*self.store, |_| {})?;
        report.problems.into_iter().next().map_or(Ok(saved), Err)
    }

    /// Expires restore points that are older than `age`, except the newest of them, along with the
    /// objects that only they need. Returns the number of restore points removed.
    ///
    /// A step of the clock of more than 90 days between two runs does not count toward the age.
    /// [`Archiver::keep_for`] does this automatically, and trusts the clock less.
    ///
    /// # Errors
    /// [`Error::Store`]: the next call removes the rest. [`Error::OtherLog`]; [`Error::Contested`].
    pub fn forget_older_than(&mut self, age: Duration) -> Result<usize> {
        self.expire(age, true, true)
    }

    fn expire(&mut self, age: Duration, is_explicit: bool, always_sweep: bool) -> Result<usize> {
        let pass =
            Pass { age, is_explicit, always_sweep, epoch: self.session.as_ref().map(|s| s.id().epoch) };
        self.expiry.run(Client::new(&*self.store), self.log.wal(), &mut self.uploader, pass)
    }

    fn run_and_expire(&mut self, check_all: bool) -> Result<Saved> {
        self.last_run_succeeded = false;
        let result = self.run(check_all).inspect_err(|_| self.holds.failed());
        self.last_run_succeeded = result.is_ok();
        let Some(age) = self.retention else { return result };
        let is_due = match &result {
            Ok(_) => self.expiry.is_due(self.log.wal().now().into(), age),
            Err(e) => {
                matches!(e, Error::Store { op: "write", .. }) && !Mutant::ExpireOnlyAfterSuccess.is_on()
            }
        };
        let expired = if is_due { self.expire(age, false, result.is_err()) } else { Ok(0) };
        result.and_then(|saved| expired.map(|_| saved))
    }

    fn run(&mut self, check_all: bool) -> Result<Saved> {
        let (store, log) = (Arc::clone(&self.store), Arc::clone(&self.log));
        let (client, wal) = (Client::new(&*store), log.wal());
        let is_attached =
            self.session.as_mut().map_or(Ok(false), |s| s.is_valid(client, wal.now().into()))?;
        // List the archive before capturing the log's state, so that no listed restore point of
        // this log is newer than that state.
        let catalog = (!is_attached).then(|| Catalog::load(client)).transpose()?;

        let (capture, side_files) = log.moment()?;
        // Read the clock after capturing the log's state, so that no block in it is newer.
        let now_ms = Millis::from(wal.precise_time());
        let (now, has_side_files) = (now_ms.to_seconds(), side_files.is_some());
        let (is_raft, has_snapshots) = if has_side_files { (true, false) } else { look_for_snapshots(wal)? };
        if has_snapshots {
            return Err(Error::LeavesOutSnapshots);
        }
        let (end, superblock, segments) = (capture.end_lsn(), capture.superblock(), segments_of(&capture));
        let recent_batches = wal.recent_batches()?;
        let snapshots_since = self.holds.begin(capture, side_files);

        let session = match (catalog, &mut self.session) {
            (None, Some(session)) => session,
            (catalog, slot) => {
                *slot = None;
                let catalog = catalog.map_or_else(|| Catalog::load(client), Ok)?;
                let session = attach(&catalog, wal, &self.holds, self.expectation, now)?;
                self.expectation = Expectation { archive: Some(session.archive()), may_start_anew: false };
                self.uploader.reset(session.id().epoch);
                slot.insert(session)
            }
        };
        let (side_files, replaced) =
            if has_side_files { self.uploader.side_files(&self.holds)? } else { Default::default() };
        let captured = Contents { superblock, segments, side_files, replaced, released: Vec::new() };
        let mut contents = captured.clone();
        let previous = session.previous();
        let linked = self.holds.with_capture(|c| link(c, &mut contents, previous, (now, snapshots_since)))?;
        let base = previous.map_or(Lsn::ZERO, |previous| previous.base);
        let batches = BatchBoundaries::of(&recent_batches, base..end).filter(|_| linked.has_shared_block);
        let elapsed =
            previous.map_or(Seconds::ZERO, |previous| now.saturating_sub(previous.manifest.point.until()));
        let bytes = upload(&mut self.uploader, client, &self.holds, &captured, (elapsed, check_all))?;

        let lease = match self.interval {
            Some(interval) => (Seconds::from(interval).min(Seconds::new(1 << 30)) * 3).max(Seconds::MINUTE),
            None => (elapsed * 3).clamp(*MANUAL_LEASE.start(), *MANUAL_LEASE.end()),
        };
        session.commit(client, Draft { contents, linked, batches, end, now_ms, lease, is_raft })?;
        // The store's volume may have been unmounted while the run was writing to it.
        if !session.has_identity(client)? {
            return Err(Error::ArchiveMissing {
                record: State::of(&**wal.disk()).path_of(session.archive()),
            });
        }
        self.holds.succeeded(end)?;
        Ok(Saved { end, bytes, timeline: session.id().timeline })
    }
}

/// Checks the store's copies of the files in `captured`, and uploads what is missing or corrupt.
/// Returns the number of bytes stored.
fn upload(
    uploader: &mut Uploader,
    client: Client<'_>,
    holds: &Holds,
    captured: &Contents,
    (elapsed, check_all): (Seconds, bool),
) -> Result<u64> {
    let live: Vec<&FileRef> = captured.all().collect();
    uploader.list(client, &live, captured.segments.len(), check_all)?;
    uploader.scrub(client, elapsed, check_all)?;
    let mut bytes = 0;
    for file in captured.side_files.iter().chain(&captured.replaced) {
        bytes += uploader.side_file(client, holds, file)?;
    }
    for file in &captured.segments {
        bytes += uploader.segment(client, holds, file)?;
        holds.release_segment();
    }
    Ok(bytes)
}

impl Drop for Archiver {
    fn drop(&mut self) {
        if let Some(session) = self.session.as_ref().filter(|_| self.last_run_succeeded)
            && !std::thread::panicking()
            && self.log.wal().opener().is_here()
        {
            // Record that this archiver has stopped. If that fails, it counts as alive until its
            // lease runs out, as after a crash.
            drop(session.release(Client::new(&*self.store)));
        }
    }
}
