//! The scrubber: finds corruption in the durable part of the log before its entries are needed.
//!
//! A pass reads each segment from the device. If anything in it fails its checksum, the live
//! entries there are read one by one, and the unreadable ones are recorded. Those that are still
//! intact in the page cache are rewritten at once. Purges then free the segment.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::group::Group;
use super::shared::Shared;
use crate::Error as LogError;
use crate::groups::purge::purger::WriteKind;
use crate::groups::purge::replace_corrupt_entry::seal;
use crate::groups::store::read::entry_kind;
use crate::groups::types::error::Result;
use crate::groups::types::options::ScrubSchedule;
use crate::groups::types::position::Position;
use crate::io::Access;
use crate::io::uncached::{Pace, Uncached};
use crate::util::counter::Counter;
use crate::util::trace::event;
use crate::util::yielding::yielding;
use crate::wal::segment::SegmentReader;

/// The result of one pass of the scrubber.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ScrubReport {
    /// Bytes that were read.
    pub bytes: u64,
    /// The first problem of each corrupt file. It need not affect any live entry.
    pub problems: Vec<LogError>,
}

/// A protocol's check of a group's own files, which it reads at the given pace. The check both
/// records and returns any corruption, unless the `AtomicBool` is set: the scrubber has then been
/// stopped, which makes every read fail.
pub(crate) type ScrubFiles = Arc<dyn Fn(&Group, &Pace, &AtomicBool) -> Option<LogError> + Send + Sync>;

/// Starts scrubbing in the background, unless the log runs without threads.
pub(in crate::groups) fn start(
    shared: &Shared,
    schedule: ScrubSchedule,
    files: Option<ScrubFiles>,
) -> Result<()> {
    shared.store().check_opener()?;
    let Some(scrubber) = shared.scrubber() else { return Ok(()) };
    let of_thread = shared.without_scrubber();
    let started = scrubber.start(schedule, move |throttle| {
        // The result is not needed: `pass` has already logged each problem and told the observer.
        drop(pass(&of_thread, files.as_ref(), move |bytes| throttle.wait(bytes)));
    });
    Ok(started.map_err(LogError::at("start a thread for", shared.store().wal.disk().path()))?)
}

/// Scrubs the log once. `wait` is called before each read, and ends the pass by returning `false`.
pub(in crate::groups) fn pass(
    shared: &Shared,
    files: Option<&ScrubFiles>,
    wait: impl Fn(u64) -> bool + Send + Sync + 'static,
) -> Result<ScrubReport> {
    let store = shared.store();
    store.check_opener()?;
    let bytes = Arc::new(AtomicU64::new(0));
    let is_stopped = Arc::new(AtomicBool::new(false));
    let scrubbed = Counter::named("seawall_scrubbed_bytes_total");
    let read = Arc::clone(&bytes);
    let stop = Arc::clone(&is_stopped);
    let pace: Pace = Arc::new(move |len| {
        if !wait(len) {
            stop.store(true, Ordering::Relaxed);
            return Err(std::io::Error::other("the scrubber was stopped"));
        }
        read.fetch_add(len, Ordering::Relaxed);
        scrubbed.add(len);
        Ok(())
    });
    let runs = || !is_stopped.load(Ordering::Relaxed);
    let segments = store
        .wal
        .segments()
        .into_iter()
        .filter(|s| s.first_lsn < s.end_lsn || s.sealed)
        .take_while(|_| runs());
    let in_segments =
        segments.filter_map(|s| segment(shared, &store.wal.segment_reader(s.id).ok()?, &pace, &runs));
    let groups = store.groups.all().into_iter().take_while(|_| runs());
    let in_files = groups.filter_map(|group| files?(&Group::new(shared.clone(), group), &pace, &is_stopped));
    let mut problems = Vec::new();
    for problem in in_segments.chain(in_files) {
        event!(warn, target: "seawall::groups", error = problem.to_string(), "the scrubber found corruption");
        store.groups.corrupt.scrub_errors.add(1);
        store.wal.log().notify(|observer| observer.corruption(&problem));
        problems.push(problem);
    }
    Ok(ScrubReport { bytes: bytes.load(Ordering::Relaxed), problems })
}

/// Scrubs one segment, and returns its first problem.
fn segment(
    shared: &Shared,
    cached: &SegmentReader,
    pace: &Pace,
    runs: &dyn Fn() -> bool,
) -> Option<LogError> {
    let wal = &shared.store().wal;
    let groups = &shared.store().groups;
    // A file that cannot be opened now is tried again in the next pass.
    let file = wal.disk().open(cached.file_name(), Access::Read).and_then(|file| Uncached::open(file, pace));
    let segment = cached.through(file.ok()?).ok()?;
    segment.enable_read_ahead();
    let problem = segment.verify().err()?;
    // A failed read proves corruption only if the scrubber has not been stopped and the segment has
    // not been released or shrunk, after which its file may have been recycled.
    let is_same_file = |present: SegmentReader| present.file_name() == segment.file_name();
    let counts = || runs() && wal.segment_reader(segment.id()).is_ok_and(is_same_file);
    let lsns = segment.first_lsn()..segment.end_lsn();
    for group in yielding(groups.all()) {
        let contents = group.contents.read();
        let with_term = |(index, lsn)| Some((Position { index, term: contents.term(index)? }, lsn));
        let entries: Vec<_> = contents.positions.within(&lsns).into_iter().filter_map(with_term).collect();
        drop(contents);
        let group = Group::new(shared.clone(), group);
        for (at, lsn) in entries {
            let label = segment.read_stored(lsn).ok().and_then(|record| record.label());
            if entry_kind(label, group.id(), at.index, at.term).is_none() {
                counts().then_some(())?;
                groups.corrupt.add_entry(group.id(), at.index, lsn);
                // If the rewrite fails, the entry stays listed in `groups.corrupt`.
                drop(group.rewrite(at, None));
            }
        }
    }
    counts().then_some(())?;
    groups.corrupt.free_segments_below(lsns.end);
    if !cached.is_sealed()
        && let Err(e) = seal(shared.store(), cached.id())
    {
        // The next append seals it, and so does the next pass.
        event!(warn, target: "seawall::groups", error = e.to_string(), "cannot seal a corrupt segment");
    }
    shared.purger().inspect(|purger| purger.submitted(wal.next_lsn(), WriteKind::FreesSpace));
    Some(problem)
}
