//! The archiver's public interface, and the sequence of one run.

use std::fmt;
use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use seawall::{BacklogHold, Lsn, RecentBatches, Source};

use super::attach::{Expectation, attach};
use super::continuity::{Linked, Previous, link, segments_of, time_of};
use super::expiry::{Expiry, Pass, Trigger};
use super::holds::Holds;
use super::inventory::{Depth, Survey};
use super::log_records::{LogRecords, store_id};
use super::session::{Draft, Session};
use super::uploader::Uploader;
use crate::catalog::Catalog;
use crate::error::{Error, Result};
use crate::gap::Gap;
use crate::layout::archived_file_names::FileRef;
use crate::layout::batch_boundaries::BatchBoundaries;
use crate::layout::manifest::Contents;
use crate::layout::parts::Parts;
use crate::layout::restore_point::Link;
use crate::local_archiver_state::hash_location;
use crate::store::{Cancellable, Client, Deadline, Store};
use crate::time::{Millis, Seconds};

/// How long an archiver that is stopping waits for the store.
pub(super) const STOP_DEADLINE: Deadline = Deadline::PerCall(Duration::from_mins(1));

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
///
/// # Retention
///
/// The log retains records and replaced Raft snapshots until they are archived, even if the
/// application releases them. Once a run has succeeded, it also does so while no archiver exists,
/// as between an open and [`Archiver::new`].
///
/// It stops when this backlog exceeds a quarter of the volume or the volume's free space, or when
/// the disk is full. What it then frees is missing from the archive: see [`Gap`].
/// [`Archiver::keep_until_saved`] sets another limit.
///
/// To stop archiving for good, delete the subdirectory `archiver` while the log is closed.
///
/// # Checks
///
/// The archiver checks its own work, and uploads missing or corrupt objects again:
///
/// | check | how often |
/// |---|---|
/// | the archive's identity, the latest manifest, other archivers | every run |
/// | the parts of the log's live files exist | ten files in each run, or sixteen an hour while the log is idle; all of them once one is missing |
/// | those parts match their checksums | up to four parts in each run, aiming at all of them once a week |
/// | the whole archive; an error if something cannot be repaired | `Archiver::check`, `Running::check` |
///
/// An object that the store cannot read, while it reads others, counts as corrupt. If a sealed
/// segment of the log itself is corrupt, it is archived as it is; an unreadable Raft snapshot is
/// left out. Such a run saves its restore point and then returns the log's error.
///
/// # A second store, or a new one
///
/// To archive to two stores, start an archiver for each; the archives are independent. At a new,
/// empty location, an archiver begins a new archive with a full copy of the log. Delete the old
/// archive yourself once you no longer need its restore points. The log retains a backlog for the
/// old store too, up to the limit, unless you delete `archiver/saved-*` while it is closed.
///
/// # Cost
///
/// A run makes about a dozen requests, and more if much has changed. Their number does not grow
/// with the archive's age, except for two listings: of the restore points once an hour, and of the
/// archivers' hourly claims in every run. With [`Archiver::keep_for`], it also lists all objects
/// once a day, and reads the manifests after a restart. A manifest names all live segments, at
/// about a hundred bytes each. Of many Raft snapshots, an archiver's first run names all, and later
/// runs only those that have changed.
///
/// The archiver has no limit on its bandwidth. If you need one, implement [`Store`] around your
/// store, and delay `put`.
///
/// Padding is not uploaded, and the rest is compressed with LZ4. Small parts are merged once,
/// sixteen at a time, and a restore reads sixteen objects in parallel.
pub struct Archiver {
    log: Arc<dyn Source>,
    store: Arc<dyn Store>,
    /// Identifies `store` among the stores of the log's archivers.
    store_id: u64,
    records: Arc<LogRecords>,
    holds: Holds,
    backlog: BacklogHold,
    /// The argument of [`Archiver::keep_until_saved`].
    backlog_limit: Option<u64>,
    /// The archiver's claim on a timeline, and its last manifest there. `None` until the first run,
    /// and after the store has changed unexpectedly.
    session: Option<Session>,
    expectation: Expectation,
    uploader: Uploader,
    expiry: Expiry,
    retention: Option<Duration>,
    /// The interval of [`Archiver::every`].
    interval: Option<Duration>,
    /// Whether the log's directory had a snapshot directory when it could last be read.
    has_snapshot_directory: Option<bool>,
    last_run_succeeded: bool,
    last_gap: Option<Gap>,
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
    /// The latest gap that a run of this archiver has found before its restore point. Alert when it
    /// changes. Later runs repeat it, so polling [`Running::last`](crate::Running::last) cannot
    /// miss it. [`Status::gaps`](crate::Status::gaps) also has those of earlier archivers.
    pub last_gap: Option<Gap>,
}

/// The state of the log that one run archives, apart from the files that [`Holds`] pins.
struct Captured {
    contents: Contents,
    end: Lsn,
    now_ms: Millis,
    recent_batches: RecentBatches,
    has_side_files: bool,
    /// The LSN since which replaced snapshots have been retained.
    snapshots_since: Option<Lsn>,
}

/// Completes a check: the first problem of the whole archive is an error.
pub(super) fn verify_after(saved: Saved, store: &dyn Store) -> Result<Saved> {
    let report = crate::status_and_verify::verify(store, |_| {})?;
    report.problems.into_iter().next().map_or(Ok(saved), Err)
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
    /// `log` is a [`Wal`](seawall::Wal), or a `RaftLog`, whose snapshots are archived with it.
    /// For a `GroupLog`, pass its `wal()`, and for `Streams`, pass `log().wal()`.
    #[must_use]
    pub fn new<L: Source + Clone + 'static>(log: &L, store: Arc<dyn Store>) -> Archiver {
        let log: Arc<dyn Source> = Arc::new(log.clone());
        Archiver {
            holds: Holds::default(),
            backlog: log.wal().hold_backlog(hash_location(store.location().as_deref())),
            backlog_limit: None,
            records: LogRecords::of(log.wal()),
            store_id: store_id(&store),
            has_snapshot_directory: None,
            log,
            store,
            session: None,
            expectation: Expectation::default(),
            uploader: Uploader::new(),
            expiry: Expiry::default(),
            retention: None,
            interval: None,
            last_run_succeeded: false,
            last_gap: None,
        }
    }

    /// Sets how many unarchived bytes the log [retains](Archiver#retention), in place of the limit
    /// that follows from its volume. The log remembers the limit, for the time between its next
    /// open and the next archiver. A full disk ends the retention whatever the limit.
    ///
    /// # Errors
    /// None at present.
    pub fn keep_until_saved(mut self, most_bytes: u64) -> Result<Archiver> {
        self.backlog_limit = Some(most_bytes);
        self.backlog.set_limit(most_bytes);
        Ok(self)
    }

    /// Expires restore points that are older than `age`, except the newest of them, along with the
    /// objects that only they need.
    ///
    /// Restore points expire at the first run, and then once an hour, or sixteen times within `age`
    /// if that is more often.
    ///
    /// Expiry is part of [`Archiver::save`], and also follows a failed run, so a full store
    /// recovers. A step of the clock between two runs does not count toward the age if it is longer
    /// than an hour and far longer than all but two others, because the clock may be wrong.
    ///
    /// The archive records `age` with this log's timeline. Another copy of the log, such as a trial
    /// restore, does not expire these restore points sooner, whatever its own retention.
    ///
    /// If another timeline's recorded retention is longer than `age`, this archiver also keeps its
    /// own restore points for that long, until the other timeline has expired: they prove how much
    /// time has passed. To withdraw an ended timeline's retention, delete its objects in
    /// `catalog/retention/`. A timeline whose archiver never had `keep_for` expires by the current
    /// archiver's.
    #[must_use]
    pub fn keep_for(mut self, age: Duration) -> Archiver {
        self.retention = Some(age);
        self
    }

    /// Allows the next run to start a new archive if the store is empty, although this log had an
    /// archive there. The permission lasts until a run has claimed a timeline.
    ///
    /// Use it once, after the archive was lost or deleted. In a permanent configuration it would
    /// make the archiver write to the empty mount point of an unmounted volume.
    #[must_use]
    pub fn start_new_archive(mut self) -> Archiver {
        self.expectation.may_start_anew = true;
        self
    }

    /// Prepares for runs at this interval, and returns the handle that can abandon them.
    pub(super) fn move_to_background(&mut self, interval: Duration) -> Arc<Cancellable> {
        self.interval = Some(interval);
        let store = Arc::new(Cancellable::new(Arc::clone(&self.store)));
        self.store = Arc::clone(&store) as _;
        store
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
    /// the log has failed or one of its files is corrupt. If that is a sealed segment or a Raft
    /// snapshot, the restore point has been saved: with the segment as it is, which is reported
    /// once, or without the snapshot, which is reported until the snapshot is replaced.
    pub fn save(&mut self) -> Result<Saved> {
        self.run_and_expire(Depth::Sample)
    }

    /// Like [`Archiver::save`], but checks the whole archive instead of a sample, and repairs all
    /// that the log still has the data for. This downloads everything.
    ///
    /// # Errors
    /// [`Error::Damaged`] if an older restore point needs an object that cannot be repaired; the
    /// new restore point has been saved then. Otherwise as [`Archiver::save`], except that a delete
    /// which the store refuses during expiry is no error.
    pub fn check(&mut self) -> Result<Saved> {
        verify_after(self.run_and_expire(Depth::Everything)?, &*self.store)
    }

    /// Expires restore points that are older than `age`, except the newest of them, along with the
    /// objects that only they need. Returns the number of restore points removed.
    ///
    /// A step of the clock of more than 90 days between two runs does not count toward the age.
    /// [`Archiver::keep_for`] does this automatically, and trusts the clock less. Restore points
    /// that another copy of the log wrote stay for at least the `keep_for` of its archiver.
    ///
    /// # Errors
    /// [`Error::Store`]: the next call removes the rest. [`Error::OtherLog`]; [`Error::Contested`].
    pub fn forget_older_than(&mut self, age: Duration) -> Result<usize> {
        self.expire(age, Trigger::Request)
    }

    fn expire(&mut self, age: Duration, trigger: Trigger) -> Result<usize> {
        let pass = Pass {
            client: Client::new(&*self.store),
            wal: self.log.wal(),
            records: &self.records,
            age: age.into(),
            trigger,
            claim: self.session.as_ref().map(|session| session.id().epoch),
        };
        self.expiry.run(pass, self.uploader.inventory())
    }

    pub(super) fn run_and_expire(&mut self, depth: Depth) -> Result<Saved> {
        self.last_run_succeeded = false;
        let result = self.run(depth);
        self.last_run_succeeded = result.is_ok();
        let expired = match (self.retention, &result) {
            (Some(age), Ok(_)) if self.expiry.is_due(self.log.wal().now().into(), age.into()) => {
                self.expire(age, Trigger::Schedule)
            }
            (Some(age), Err(Error::Store { op: "write", .. })) => self.expire(age, Trigger::FailedWrite),
            _ => Ok(0),
        };
        let saved = result?;
        let expired = match expired {
            // A check reports whether the archive is whole. The next `save` reports this.
            Err(Error::Store { op: "remove", .. }) if matches!(depth, Depth::Everything) => Ok(0),
            expired => expired,
        };
        self.uploader.take_defect().map_or(expired, Err).map(|_| saved)
    }

    fn run(&mut self, depth: Depth) -> Result<Saved> {
        let _watchdog = self.holds.watch(self.log.wal(), self.backlog_limit)?;
        let store = Arc::clone(&self.store);
        let client = Client::new(&*store);
        let now = self.log.wal().now().into();
        let is_attached = self.session.as_mut().map_or(Ok(false), |session| session.is_valid(client, now))?;
        let (mut session, captured) = match self.session.take().filter(|_| is_attached) {
            Some(session) => (session, self.capture()),
            None => self.attach(client).map(|(session, captured)| (session, Ok(captured)))?,
        };
        let saved = captured.and_then(|captured| self.commit(client, &mut session, captured, depth));
        self.session = Some(session);
        saved
    }

    fn attach(&mut self, client: Client<'_>) -> Result<(Session, Captured)> {
        let records = Arc::clone(&self.records);
        let _attaching = records.begin_attaching(self.store_id)?;
        // List the archive before capturing the log's state, so that no listed restore point of
        // this log is newer than that state.
        let catalog = Catalog::load(client)?;
        let captured = self.capture()?;
        let now = captured.now_ms.to_seconds();
        let session = attach(&catalog, self.log.wal(), &records, &self.holds, self.expectation, now)?;
        self.expectation = Expectation { archive: Some(session.archive()), may_start_anew: false };
        let archived =
            catalog.head(session.id().timeline).into_iter().flat_map(|head| head.contents.current());
        self.uploader.begin_session(session.id(), archived);
        Ok((session, captured))
    }

    fn capture(&mut self) -> Result<Captured> {
        self.backlog.begin_run();
        let before = Millis::from(self.log.wal().precise_time());
        let (capture, side_files) = self.log.moment()?;
        let after = Millis::from(self.log.wal().precise_time());
        let now_ms = time_of(&capture, before, after);
        let has_side_files = side_files.is_some();
        if !has_side_files {
            self.look_for_snapshots()?;
        }
        let captured = Captured {
            contents: Contents {
                superblock: capture.superblock(),
                segments: segments_of(&capture),
                side_files: Vec::new(),
                replaced: Vec::new(),
                released: Vec::new(),
                snapshot_list: None,
            },
            end: capture.end_lsn(),
            now_ms,
            recent_batches: self.log.wal().recent_batches()?,
            has_side_files,
            snapshots_since: side_files.as_ref().map(|files| files.complete_since()),
        };
        self.holds.pin(capture, side_files);
        Ok(captured)
    }

    /// Refuses the `Wal` of a `RaftLog` that has snapshots. They are on the primary disk, so this
    /// is skipped while that disk fails.
    fn look_for_snapshots(&mut self) -> Result<()> {
        let wal = self.log.wal();
        if wal.health().on_standby.is_some() {
            return Ok(());
        }
        self.has_snapshot_directory =
            match wal.disk().open_dir("snapshots").and_then(|directory| directory.list()) {
                Ok(names) if names.iter().any(|name| name.ends_with(".snap")) => {
                    return Err(Error::LeavesOutSnapshots);
                }
                Ok(_) => Some(true),
                Err(e) if matches!(e.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
                    Some(false)
                }
                Err(_) if self.has_snapshot_directory.is_some() => return Ok(()),
                Err(e) => return Err(Error::io("list", wal.disk().path().join("snapshots"))(e)),
            };
        Ok(())
    }

    /// Uploads the captured state, and commits it as a restore point.
    fn commit(
        &mut self,
        client: Client<'_>,
        session: &mut Session,
        mut captured: Captured,
        depth: Depth,
    ) -> Result<Saved> {
        if let Some(age) = self.retention {
            session.promise(client, age.into())?;
        }
        let previous = session.previous();
        // The bytes of a failed run do not count.
        self.uploader.take_stored();
        let linked = self.upload(client, previous, &mut captured, depth)?;
        let Captured { contents, end, now_ms, recent_batches, has_side_files, .. } = captured;
        let base = previous.map_or(Lsn::ZERO, |previous| previous.base);
        let batches = BatchBoundaries::of(&recent_batches, base..end).filter(|_| linked.has_shared_block);
        let lease = match self.interval {
            Some(interval) => (Seconds::from(interval).min(Seconds::new(1 << 30)) * 3).max(Seconds::MINUTE),
            None => (elapsed(previous, now_ms) * 3).clamp(*MANUAL_LEASE.start(), *MANUAL_LEASE.end()),
        };
        let is_raft = has_side_files || self.has_snapshot_directory == Some(true);
        let draft = Draft { contents, linked, batches, end, now_ms, lease, is_raft };
        let gap = session.commit(client, &mut self.uploader, draft)?;
        let bytes = self.uploader.take_stored();
        self.last_gap = gap.or(self.last_gap);
        // The store's volume may have been unmounted while the run was writing to it.
        if !session.has_identity(client)? {
            return Err(Error::ArchiveMissing { record: self.records.path_of(session.archive()) });
        }
        self.backlog.advance(end);
        Ok(Saved { end, bytes, timeline: session.id().timeline, last_gap: self.last_gap })
    }

    /// Checks the store's copies of the captured files, uploads what is missing or damaged, and
    /// completes `captured.contents`.
    fn upload(
        &mut self,
        client: Client<'_>,
        previous: Option<&Previous>,
        captured: &mut Captured,
        depth: Depth,
    ) -> Result<Linked> {
        let Archiver { uploader, holds, .. } = self;
        let (current, replaced) = match captured.has_side_files {
            true => holds.with_side_files(|files| Ok((files.names().to_vec(), files.earlier().to_vec())))?,
            false => Default::default(),
        };
        let archived = previous.map_or(&[][..], |previous| &previous.manifest.contents.side_files);
        let contents = &mut captured.contents;
        let side_files = uploader.describe(holds, &current, archived)?;
        let earlier = uploader.describe(holds, &replaced, archived)?;
        uploader.remember(side_files.iter().chain(&earlier));
        let segments: Vec<FileRef> =
            contents.segments.iter().map(|file| uploader.archived_as(file)).collect();
        let list = uploader.snapshot_list();
        let survey = Survey {
            files: &segments.iter().chain(&side_files).chain(&earlier).chain(&list).collect::<Vec<_>>(),
            segments: segments.len(),
            depth,
            elapsed: elapsed(previous, captured.now_ms),
            has_changed: previous.is_none_or(|previous| previous.manifest.point.end != captured.end),
        };
        uploader.inventory().survey(client, survey)?;
        // An idle run appends nothing to the list, but repairs it.
        uploader.upload_snapshot_list(client)?;
        contents.side_files = uploader.side_files(client, holds, side_files)?;
        contents.replaced = uploader.side_files(client, holds, earlier)?;
        let lacks_snapshots =
            contents.side_files.len() + contents.replaced.len() < current.len() + replaced.len();

        let now = captured.now_ms.to_seconds();
        let mut linked =
            holds.with_capture(|log| link(log, contents, previous, now, captured.snapshots_since))?;
        if lacks_snapshots && linked.link == Link::Complete {
            linked.link = Link::Unproven;
        }
        // The restore point that a log was restored from may have expired since, with its files.
        if previous.is_some_and(Previous::is_origin) && !Parts::cover(client, contents.earlier())? {
            contents.released.clear();
            contents.replaced.clear();
            linked.make_gap();
        }
        let base = previous.map_or(Lsn::ZERO, |previous| previous.base);
        for file in &mut contents.segments {
            let copy = uploader.segment(client, holds, file)?;
            holds.release_segment();
            // A log that is cut in a corrupt segment or at its end has no footer for it, and does
            // not open.
            if copy != *file && file.end_lsn() >= base {
                linked.make_gap();
            }
            *file = copy;
        }
        Ok(linked)
    }
}

/// The time since the last run.
fn elapsed(previous: Option<&Previous>, now: Millis) -> Seconds {
    previous
        .map_or(Seconds::ZERO, |previous| now.to_seconds().saturating_sub(previous.manifest.point.until()))
}

impl Drop for Archiver {
    fn drop(&mut self) {
        if let Some(session) = self.session.as_ref().filter(|_| self.last_run_succeeded)
            && !std::thread::panicking()
            && self.log.wal().opener().is_here()
        {
            let store = Cancellable::new(Arc::clone(&self.store));
            store.set_deadline(STOP_DEADLINE);
            // Record that this archiver has stopped. If that fails, it counts as alive until its
            // lease runs out, as after a crash.
            drop(session.release(Client::new(&store)));
        }
    }
}
