//! The backlog: the records and replaced snapshots that a log retains until they are archived.
//!
//! The log owns this state, and not the archiver, because it must hold from the open, before any
//! archiver exists. For each store it is a position, up to which that store has the log.
//!
//! **Invariants.**
//!
//! * Nothing above a store's position is freed while that store's backlog is within its limit.
//! * Beyond the limit, or on a full disk, nothing is retained for that store. Its archive gets a
//!   gap however much is freed, so a store that nobody writes to any more soon costs no space.
//! * A stored position is never ahead of its store. A crash leaves an older one, or none, and the
//!   next open then retains more than it must. If recovery or a repair has shortened the log, the
//!   open lowers the position, because new records will reuse those LSNs.
//!
//! A position is stored in the name of an empty file, so an update is atomic and needs no space.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;

use super::SegmentManager;
use crate::error::{Error, Result};
use crate::io::{Dirs, Disk};
use crate::lsn::Lsn;
use crate::wal::segment::{Progress, SegmentSource as _};

/// The subdirectory of a log that has been archived, or restored from an archive.
pub(crate) const ARCHIVER: &str = "archiver";

/// By default, a backlog may take this fraction of the volume.
const VOLUME_FRACTION: u64 = 4;

/// How far a store has the log, and how much the log may retain for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Mark {
    /// Identifies the store. `None` in a log that waits for its first archiver: the backlog then
    /// counts from `saved`, but the store may lack earlier records too.
    pub(crate) store: Option<u64>,
    pub(crate) saved: Lsn,
    /// `None` for the default.
    pub(crate) limit: Option<u64>,
}

impl Mark {
    /// The mark of a log that ends at `end` when it begins to wait for an archiver.
    pub(crate) fn without_store(end: Lsn) -> Mark {
        Mark { store: None, saved: end, limit: None }
    }

    fn name(self) -> String {
        let name = match self.store {
            Some(store) => format!("saved-{store:016x}-{:016x}", self.saved.get()),
            None => format!("saved-{:016x}", self.saved.get()),
        };
        match self.limit {
            Some(limit) => format!("{name}-{limit:016x}"),
            None => name,
        }
    }

    fn parse(name: &str) -> Option<Mark> {
        let fields = name.strip_prefix("saved-")?.split('-').map(|field| u64::from_str_radix(field, 16).ok());
        match *fields.collect::<Option<Vec<u64>>>()? {
            [end] => Some(Mark::without_store(Lsn::new(end))),
            [store, saved] => Some(Mark { store: Some(store), saved: Lsn::new(saved), limit: None }),
            [store, saved, limit] => {
                Some(Mark { store: Some(store), saved: Lsn::new(saved), limit: Some(limit) })
            }
            _ => None,
        }
    }

    /// The marks of the log in `disk`; `None` if it has never had an archive.
    pub(crate) fn read_all(disk: &dyn Disk) -> Result<Option<Vec<Mark>>> {
        match disk.open_dir(ARCHIVER).and_then(|directory| directory.list()) {
            Ok(names) => Ok(Some(names.iter().filter_map(|name| Mark::parse(name)).collect())),
            Err(e) if matches!(e.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
            // The log has an archive, and its archiver will report the error.
            Err(e) if e.kind() == ErrorKind::PermissionDenied => Ok(Some(Vec::new())),
            Err(e) => Err(Error::io("list", disk.path().join(ARCHIVER), e)),
        }
    }

    /// The marks of a log that is being opened and ends at `end`, none of which is beyond that.
    fn load(disk: &dyn Disk, end: Lsn) -> Result<Vec<Mark>> {
        let Some(mut marks) = Mark::read_all(disk)? else { return Ok(Vec::new()) };
        if marks.is_empty() {
            // Unless it is stored, the backlog begins anew at each open, and never lapses.
            let start = Mark::without_store(end);
            start.write_at_open(disk)?;
            marks.push(start);
        }
        for mark in marks.iter_mut().filter(|mark| mark.saved > end) {
            mark.saved = end;
            mark.write_at_open(disk)?;
        }
        Ok(marks)
    }

    fn write_at_open(self, disk: &dyn Disk) -> Result<()> {
        match self.write(disk).map_err(Error::at("write", disk.path().join(ARCHIVER))) {
            // A full disk must not fail the open, and ends the retention anyway.
            Err(e) if e.is_full() => Ok(()),
            // As in `read_all`.
            Err(Error::Io { source, .. }) if source.kind() == ErrorKind::PermissionDenied => Ok(()),
            written => written,
        }
    }

    /// Replaces the store's mark, or the one without a store, in the log in `disk`.
    pub(crate) fn write(self, disk: &dyn Disk) -> io::Result<()> {
        let directory = disk.subdir(ARCHIVER)?;
        let name = self.name();
        let mut earlier = directory.list()?;
        earlier.retain(|name| {
            Mark::parse(name).is_some_and(|mark| mark.store.is_none() || mark.store == self.store)
        });
        if earlier.is_empty() {
            directory.create(&name)?;
        }
        for old in earlier.iter().filter(|old| **old != name) {
            directory.rename(old, &name)?;
        }
        directory.sync()
    }
}

/// Side files that are a part of the backlog.
pub(crate) trait RetainedFiles: Send + Sync {
    /// Removes those that nothing needs, in a log that is durable up to `durable`.
    fn free(&self, durable: Lsn);
}

/// Identifies an archiver of an open log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ArchiverId(u64);

/// What the log retains for one store.
#[derive(Debug)]
struct Position {
    /// `None` stands for the store of the first archiver.
    store: Option<u64>,
    archiver: Option<ArchiverId>,
    /// The lowest LSN that the store may lack.
    keeps_from: Lsn,
    /// The LSN from which the backlog is measured. It is above `keeps_from` while the store's
    /// position is unknown, because a large log may well be archived already.
    counts_from: Lsn,
    limit: Option<u64>,
    /// The backlog had to make way for a write. The next run of the archiver ends that.
    is_abandoned: bool,
}

impl Position {
    fn unknown(store: Option<u64>, end: Lsn) -> Position {
        let keeps_from = Lsn::ZERO;
        Position { store, archiver: None, keeps_from, counts_from: end, limit: None, is_abandoned: false }
    }

    fn move_to(&mut self, lsn: Lsn) {
        self.keeps_from = lsn;
        self.counts_from = lsn;
        self.is_abandoned = false;
    }
}

/// The last measurement of the log's volume.
#[derive(Clone, Copy, Debug)]
struct Volume {
    size: u64,
    free: u64,
    /// The log lacks the space for its next segment.
    is_full: bool,
}

#[derive(Debug)]
struct State {
    positions: Vec<Position>,
    archivers_started: u64,
    volume: Volume,
    /// The free space that the volume reported when it last refused a segment.
    refused_at: u64,
    /// The LSNs between the log's segments, which take no space.
    skipped: Vec<Range<Lsn>>,
    side_file_bytes: u64,
    /// The highest LSN up to which a release would have freed the log, but for the backlog.
    withheld: Lsn,
}

impl State {
    fn limit(&self, chosen: Option<u64>) -> u64 {
        if self.volume.is_full {
            return 0;
        }
        // The free space counts because the application's own files may need the volume too.
        chosen.unwrap_or((self.volume.size / VOLUME_FRACTION).min(self.volume.free))
    }

    /// The lowest LSN that is retained for `position`, in a log that ends at `end`.
    fn retained_for(&self, position: &Position, end: Lsn) -> Option<Lsn> {
        let limit = self.limit(position.limit);
        let mut records = end.distance_from(position.counts_from).unwrap_or(0);
        for Range { start, end: next } in &self.skipped {
            let skipped = end.min(*next).distance_from(position.counts_from.max(*start));
            records = records.saturating_sub(skipped.unwrap_or(0));
        }
        if position.is_abandoned || limit == 0 || records.saturating_add(self.side_file_bytes) > limit {
            return None;
        }
        let left = limit.saturating_sub(records);
        Some(position.keeps_from.max(Lsn::new(position.counts_from.get().saturating_sub(left))))
    }

    fn of(&mut self, archiver: ArchiverId) -> Option<&mut Position> {
        self.positions.iter_mut().find(|position| position.archiver == Some(archiver))
    }
}

/// See the module's documentation. Only `open` does I/O.
#[derive(Debug)]
pub(crate) struct Backlog {
    progress: Arc<Progress>,
    state: Mutex<State>,
    side_files: OnceLock<Weak<dyn RetainedFiles>>,
}

impl Backlog {
    /// The backlog of a log that has just been recovered, and has no new record yet.
    pub(crate) fn open(dirs: &Dirs, progress: Arc<Progress>) -> Result<Backlog> {
        let end = progress.durable();
        let marks = match Mark::load(&**dirs.disk(), end) {
            // The marks are on the primary, and a log with a standby must open although that fails.
            Err(_) if dirs.pair().is_some() => Vec::new(),
            marks => marks?,
        };
        let mut positions = Vec::new();
        for Mark { store, saved, limit } in marks {
            let mut position = Position { limit, ..Position::unknown(store, saved) };
            if store.is_some() {
                position.move_to(saved);
            }
            positions.push(position);
        }
        let volume = Volume { size: u64::MAX, free: u64::MAX, is_full: false };
        let state = State {
            positions,
            archivers_started: 0,
            volume,
            refused_at: 0,
            skipped: Vec::new(),
            side_file_bytes: 0,
            withheld: Lsn::ZERO,
        };
        Ok(Backlog { progress, state: Mutex::new(state), side_files: OnceLock::new() })
    }

    /// Whether the log has an archiver, or waits for one.
    pub(crate) fn is_archived(&self) -> bool {
        !self.state.lock().positions.is_empty()
    }

    /// The lowest LSN that is retained for any store.
    pub(crate) fn lowest(&self) -> Option<Lsn> {
        let end = self.progress.durable();
        let state = self.state.lock();
        state.positions.iter().filter_map(|position| state.retained_for(position, end)).min()
    }

    /// Stops retaining what is not archived yet.
    pub(crate) fn abandon(&self) {
        self.state.lock().positions.iter_mut().for_each(|position| position.is_abandoned = true);
    }

    /// Keeps a release that the backlog has held up from freeing the records from `lsn` on.
    pub(crate) fn spare_from(&self, lsn: Lsn) {
        let mut state = self.state.lock();
        state.withheld = state.withheld.min(lsn);
    }

    /// Gives a new archiver the position of its store.
    pub(crate) fn start(&self, store: u64) -> ArchiverId {
        let end = self.progress.durable();
        let mut state = self.state.lock();
        state.archivers_started += 1;
        let id = ArchiverId(state.archivers_started);
        let is_waiting = |position: &&mut Position| {
            position.archiver.is_none() && position.store.is_none_or(|known| known == store)
        };
        match state.positions.iter_mut().find(is_waiting) {
            Some(position) => {
                position.store = Some(store);
                position.archiver = Some(id);
            }
            None => {
                state.positions.push(Position { archiver: Some(id), ..Position::unknown(Some(store), end) })
            }
        }
        id
    }

    /// The position stays for the store's next archiver, unless that exists already.
    pub(crate) fn stop(&self, archiver: ArchiverId) {
        let mut state = self.state.lock();
        let Some(store) = state.of(archiver).map(|position| position.store) else { return };
        if state.positions.iter().filter(|position| position.store == store).count() > 1 {
            state.positions.retain(|position| position.archiver != Some(archiver));
        } else if let Some(position) = state.of(archiver) {
            position.archiver = None;
        }
    }

    pub(crate) fn set_limit(&self, archiver: ArchiverId, limit: Option<u64>) {
        if let Some(position) = self.state.lock().of(archiver) {
            position.limit = limit;
        }
    }

    /// The limit in bytes that follows from the `chosen` one and the volume's last measurement.
    pub(crate) fn limit(&self, chosen: Option<u64>) -> u64 {
        self.state.lock().limit(chosen)
    }

    /// Retains what is written from now on, if nothing is retained for this archiver any more.
    pub(crate) fn resume(&self, archiver: ArchiverId) {
        let end = self.progress.durable();
        let mut state = self.state.lock();
        let mut own = state.positions.iter().filter(|position| position.archiver == Some(archiver));
        let has_lapsed = own.any(|position| state.retained_for(position, end).is_none());
        if has_lapsed && let Some(position) = state.of(archiver) {
            position.move_to(end);
        }
    }

    pub(crate) fn advance(&self, archiver: ArchiverId, saved: Lsn) {
        if let Some(position) = self.state.lock().of(archiver) {
            position.move_to(saved);
        }
    }

    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn include(&self, side_files: Weak<dyn RetainedFiles>) {
        self.side_files.get_or_init(|| side_files);
    }

    #[cfg_attr(not(feature = "raft"), allow(dead_code))] // only the Raft layer needs it
    pub(crate) fn set_side_file_bytes(&self, bytes: u64) {
        self.state.lock().side_file_bytes = bytes;
    }
}

impl SegmentManager {
    pub(crate) fn backlog(&self) -> &Arc<Backlog> {
        &self.backlog
    }

    /// Updates the backlog's limits from the state of the volume.
    pub(crate) fn measure_volume(&self) {
        if !self.backlog.is_archived() {
            return;
        }
        let disk = self.dirs.active_disk();
        // A failed measurement is no reason to give records up.
        let free = disk.free_space().unwrap_or(u64::MAX);
        let first = self.table.oldest().map_or(Lsn::ZERO, |oldest| oldest.first_lsn());
        let log_len = self.progress.durable().distance_from(first).unwrap_or(0);
        let size = disk.volume_size().unwrap_or(free.saturating_add(log_len));
        let lacks_space = self.lacks_space_for_segment(free);
        let was_refused = self.monitor.is_full();
        let mut state = self.backlog.state.lock();
        // A quota may not show in the free space, so a refusal counts until some space is freed.
        let is_full = lacks_space || (was_refused && free <= state.refused_at);
        state.volume = Volume { size, free, is_full };
        drop(state);
        self.measure_skipped_lsns();
    }

    pub(super) fn measure_skipped_lsns(&self) {
        let mut state = self.backlog.state.lock();
        if state.positions.is_empty() {
            return;
        }
        let segments = self.table.all();
        let pairs = segments.iter().zip(segments.iter().skip(1));
        state.skipped = pairs.filter_map(|(one, next)| Some(one.end()?..next.first_lsn())).collect();
    }

    /// Notes that the disk was too full for an ordinary segment.
    pub(super) fn note_refusal(&self) {
        if self.backlog.is_archived() {
            let free = self.dirs.active_disk().free_space().unwrap_or(u64::MAX);
            self.backlog.state.lock().refused_at = free;
            self.recall_release();
        }
    }

    fn lacks_space_for_segment(&self, free: u64) -> bool {
        let needed = self.space_for_segment().max(self.preallocator.current_capacity());
        free.saturating_add(self.recycler.bytes()) < needed
    }

    /// The LSN below which a release of the records below `lsn` may free segments.
    /// `checkpoint` is the one that the release stores.
    pub(super) fn below_backlog(&self, lsn: Lsn, checkpoint: Option<Lsn>) -> Lsn {
        if let Some(checkpoint) = checkpoint {
            // A replay needs the records from there on, whatever was released before.
            self.backlog.spare_from(checkpoint);
        }
        self.measure_volume();
        // The segment with the last archived byte stays too. Recovery may have moved that block to
        // a segment which the archive has never seen, and which links it to the later ones.
        match self.backlog.lowest().map(|lowest| Lsn::new(lowest.get().saturating_sub(1))) {
            Some(lowest) if lowest < lsn => {
                let mut state = self.backlog.state.lock();
                state.withheld = state.withheld.max(lsn);
                lowest
            }
            _ => lsn,
        }
    }

    /// Counts the stored checkpoint's release as held up, which it may have been before the open.
    /// This waits until a segment has lacked space, so that the application has tried to write by
    /// the time that the release is completed. It takes its holds only after the open.
    fn recall_release(&self) {
        // Groups release their own records, even in a log that began as a plain one.
        if !self.has_higher_layer()
            && let Some(checkpoint) = self.superblock().checkpoint
        {
            let mut state = self.backlog.state.lock();
            state.withheld = state.withheld.max(checkpoint.oldest_needed());
        }
    }

    /// Completes the releases that the backlog has held up, if their space is needed. The
    /// application has made them, and need not repeat them before it can write.
    pub(crate) fn free_backlog_if_short_of_space(&self) -> Result<()> {
        if !self.backlog.is_archived() {
            return Ok(());
        }
        self.measure_volume();
        let first = self.table.oldest().map_or(Lsn::ZERO, |oldest| oldest.first_lsn());
        let state = self.backlog.state.lock();
        let State { withheld, volume, side_file_bytes, .. } = *state;
        drop(state);
        let retained = withheld.distance_from(first).unwrap_or(0).saturating_add(side_file_bytes);
        let is_abandoned = self.backlog.lowest().is_none();
        if retained == 0 || !(is_abandoned || retained > volume.free) {
            return Ok(());
        }
        if let Some(side_files) = self.backlog.side_files.get().and_then(Weak::upgrade) {
            side_files.free(self.progress.durable());
        }
        // The lock's owner may be waiting for the segment that this thread is about to prepare.
        let Some(held) = self.holds.try_lowest() else { return Ok(()) };
        // A checkpoint may have lowered it since.
        let withheld = self.backlog.state.lock().withheld;
        self.release(withheld.min(held.lsn)).map(drop)
    }

    /// Completes the releases that the backlog has held up, if the disk lacks `needed` bytes for an
    /// oversized batch. Abandons the backlog only if that makes the batch fit.
    pub(super) fn free_backlog_for(&self, needed: u64) -> Result<()> {
        if !self.backlog.is_archived() {
            return Ok(());
        }
        let shortage = needed.saturating_sub(self.free_space().saturating_add(self.overhead().spare));
        if shortage == 0 {
            return Ok(());
        }
        let Some(held) = self.holds.try_lowest() else { return Ok(()) };
        self.recall_release();
        let withheld = self.backlog.state.lock().withheld.min(held.lsn);
        let frees_enough = |lsn| {
            let count = self.table.releasable(lsn).map_or(0, |(count, _)| count);
            self.table.all().iter().take(count).map(|segment| segment.file_bytes()).sum::<u64>() >= shortage
        };
        if !frees_enough(self.below_backlog(withheld, None)) && frees_enough(withheld) {
            self.backlog.abandon();
        }
        self.release(withheld).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_of_marks_are_stable() {
        let default = Mark { store: Some(0x1_0000_00ab), saved: Lsn::new(0x3000), limit: None };
        let limited = Mark { limit: Some(1 << 30), ..default };
        let name = "saved-00000001000000ab-0000000000003000";
        for (mark, name) in [
            (default, name.to_owned()),
            (limited, format!("{name}-0000000040000000")),
            (Mark::without_store(default.saved), "saved-0000000000003000".to_owned()),
        ] {
            assert_eq!(mark.name(), name);
            assert_eq!(Mark::parse(&name), Some(mark));
        }
    }
}
