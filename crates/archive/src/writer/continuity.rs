//! Relates a [`Capture`], the state of the log that a run archives, to the previous restore point:
//! whether the log continues it, and which states between the two can be restored.

use std::collections::BTreeSet;

use seawall::format::DATA_START;
use seawall::{Capture, CapturedBlock, Lsn};

use crate::error::Result;
use crate::layout::archived_file_names::FileRef;
use crate::layout::manifest::{Contents, Manifest, Tail, predecessor_in};
use crate::layout::restore_point::Link;
use crate::restorable_times::LONGEST_INTERVAL;
use crate::time::{Millis, Seconds};

/// A block is timestamped before its fsync, so it can be this much older than a restore
/// point that does not contain it.
const FSYNC_SLACK: Seconds = Seconds::MINUTE;

/// The previous restore point, and the LSN up to which the log still has its blocks.
#[derive(Clone, Debug)]
pub(super) struct Previous {
    pub(super) manifest: Manifest,
    pub(super) base: Lsn,
}

/// The properties of the log's history between the previous restore point and a new one.
pub(super) struct Linked {
    pub(super) link: Link,
    pub(super) first_write: Option<Seconds>,
    pub(super) tail: Option<Tail>,
    /// Whether a block has several records, so that an LSN can lie inside it.
    pub(super) has_shared_block: bool,
}

impl Linked {
    /// Rules out restores to the states between the two restore points.
    pub(super) fn make_gap(&mut self) {
        self.link = Link::Gap;
        self.first_write = None;
    }
}

pub(super) fn segments_of(capture: &Capture) -> Vec<FileRef> {
    capture
        .segments()
        .map(|segment| FileRef::segment(segment.name(), segment.salt(), segment.len()))
        .collect()
}

/// The time of a capture, given the clock's readings before and after it.
///
/// A restore point must hold every record that was durable before its second, and no block of a
/// later second. If a second ended between the readings, neither of them is sure to satisfy both.
pub(super) fn time_of(capture: &Capture, before: Millis, after: Millis) -> Millis {
    if after.to_seconds() <= before.to_seconds() {
        return after;
    }
    let segments = segments_of(capture);
    let Some(last) = segments.iter().rfind(|segment| segment.len > DATA_START) else { return before };
    let mut newest = Seconds::ZERO;
    match capture.for_each_block(last.first_lsn(), |block| newest = Seconds::new(block.time.into())) {
        Ok(()) => newest.to_millis().max(before).min(after),
        // The run must go on despite a corrupt block, and no block is newer than this reading.
        Err(_) => after,
    }
}

fn first_pages(capture: &Capture) -> Result<Vec<u8>> {
    capture.segments().next().map_or(Ok(Vec::new()), |segment| Ok(segment.read_unverified(0..DATA_START)?))
}

impl Previous {
    /// Whether this is the state that the log was restored to, and not a manifest in the store.
    pub(super) fn is_origin(&self) -> bool {
        self.manifest.point.id.run == 0
    }

    /// Returns `None` if the log has diverged from the restore point: it was restored, rolled back
    /// or repaired.
    pub(super) fn if_continued(manifest: Manifest, capture: &Capture) -> Result<Option<Previous>> {
        Ok(base_of(&manifest, capture)?.map(|base| Previous { manifest, base }))
    }
}

fn base_of(manifest: &Manifest, capture: &Capture) -> Result<Option<Lsn>> {
    let segments = segments_of(capture);
    let end = manifest.point.end;
    let Some(last) = manifest.contents.segments.last() else { return Ok(Some(end)) };
    if segments.iter().any(|segment| segment.key == last.key && segment.len >= last.len) {
        return Ok(Some(end));
    }
    let Some(first) = segments.first().map(FileRef::first_lsn) else { return Ok(None) };
    let Some(tail) = manifest.tail else { return Ok((first >= end).then_some(end)) };
    // A shrunk segment has other blocks, and nothing in it can show whether the log has diverged.
    if segments.iter().rfind(|segment| segment.first_lsn() <= tail.start).is_some_and(FileRef::is_shrunk) {
        return Ok((capture.end_lsn() >= end).then_some(end));
    }
    if tail.start >= first {
        // Compare by content: crash recovery copies the last blocks to a new segment, and may drop
        // trailing marker blocks, which have no records.
        // A block that has become corrupt is no sign that the log has diverged.
        let is_same = match capture.fingerprint(tail.start) {
            Err(seawall::Error::Corruption(_)) => true,
            fingerprint => fingerprint? == Some(tail.fingerprint),
        };
        return Ok(is_same.then_some(tail.end));
    }
    // The restore point's last records were released, so only the predecessor in the oldest
    // segment's header can tell whether the log continues from them.
    Ok(match predecessor_in(&first_pages(capture)?) {
        // Crash recovery has copied the last block to another segment, which changed its digest.
        Some(before) if before.end == end && Some(before.id) != last.segment_id() => Some(end),
        Some(before) if before.end == end => (before.digest == tail.last_digest).then_some(end),
        Some(before) if before.end < tail.end => None,
        Some(before) if before.end < end => Some(tail.end),
        _ => Some(end),
    })
}

/// Adds to `contents` the files needed for the states since `previous`, and describes that history
/// (the [`Link`]). `now` is the second in which `capture` was taken. `snapshots_since` is the LSN
/// since which replaced snapshots have been retained.
pub(super) fn link(
    capture: &Capture,
    contents: &mut Contents,
    previous: Option<&Previous>,
    now: Seconds,
    snapshots_since: Option<Lsn>,
) -> Result<Linked> {
    let before = previous.map(|previous| &previous.manifest);
    let has_all_snapshots = has_all_snapshots(contents, previous, snapshots_since);
    let is_linked = contents.link_to(before.map(|before| &before.contents), |_| first_pages(capture))?;
    let mut link = match (is_linked, has_all_snapshots) {
        (false, _) => Link::Gap,
        (true, true) => Link::Complete,
        (true, false) => Link::Unproven,
    };
    let earliest = before.map_or(Seconds::ZERO, |before| before.point.until());
    let mut times =
        Timestamps { last: earliest.saturating_sub(FSYNC_SLACK), first: None, are_plausible: true };
    let mut last_block = None;
    let mut last_with_records = None;
    let mut has_shared_block = false;
    let mut visit = |block: CapturedBlock| {
        // Format version 1 has no timestamps. All blocks since the previous restore point get the
        // same time, so a restore includes all of them or none.
        times.add(
            &block,
            if block.time == 0 { now.min(earliest.next()) } else { Seconds::new(block.time.into()) },
        );
        has_shared_block |= block.records > 1;
        last_block = Some(block);
        last_with_records = Some(block).filter(|block| block.records > 0).or(last_with_records);
    };
    let base = previous.map_or(Lsn::ZERO, |previous| previous.base);
    // A block header that cannot be read hides the times of the blocks after it. Whether the
    // archive has that block intact is the uploader's concern.
    if capture.for_each_block(base, &mut visit).is_err() {
        link = Link::Gap;
        let newest = contents.segments.last().map_or(base, FileRef::first_lsn);
        capture.for_each_block(newest.max(base), &mut visit)?;
    }
    let mut tail = before.and_then(|before| before.tail);
    if let Some(block) = last_with_records {
        let start = block.lsn;
        let end = block.end;
        let fingerprint = match capture.fingerprint(start) {
            Err(seawall::Error::Corruption(_)) => None,
            fingerprint => fingerprint?,
        };
        tail = fingerprint.map(|fingerprint| Tail { start, end, fingerprint, last_digest: 0 });
    }
    if let (None, Some(tail)) = (last_block, tail) {
        // No block is new, but crash recovery may have rewritten the last one. If it is unreadable,
        // the old digest is the best there is.
        drop(capture.for_each_block(tail.start, |block| last_block = Some(block)));
    }
    let tail =
        tail.map(|tail| Tail { last_digest: last_block.map_or(tail.last_digest, |b| b.digest), ..tail });
    times.step_to(now);
    // Another copy of the log has released data that this one still has. The previous restore point
    // is then no state of this log, and must not stand for the seconds after it.
    let oldest = |segments: &[FileRef]| segments.first().map(FileRef::first_lsn);
    let is_older_copy =
        before.is_some_and(|before| oldest(&segments_of(capture)) < oldest(&before.contents.segments));
    let is_timed = times.are_plausible && earliest <= now && link != Link::Gap && !is_older_copy;
    let first_write = is_timed.then_some(times.first.unwrap_or(now)).filter(|second| *second > Seconds::ZERO);
    Ok(Linked { link, first_write, tail, has_shared_block })
}

/// Whether the archive gets every snapshot that the log has had since `previous`.
fn has_all_snapshots(contents: &Contents, previous: Option<&Previous>, retained_since: Option<Lsn>) -> bool {
    let Some(previous) = previous else {
        return contents.replaced.is_empty() && contents.side_files.is_empty();
    };
    let archived = &previous.manifest.contents;
    if archived.unread_list().is_some() {
        return false;
    }
    // A snapshot list does not keep the order.
    let is_unchanged = contents.replaced.is_empty()
        && BTreeSet::from_iter(&contents.side_files) == BTreeSet::from_iter(&archived.side_files);
    is_unchanged || retained_since.is_some_and(|since| since <= previous.base)
}

/// Checks that the timestamps of the blocks since the previous restore point never decrease, and
/// that the clock did not jump ahead after the first record. A reader can find such a jump only by
/// comparing a restore point with its predecessor, which may have expired or may never have
/// existed.
struct Timestamps {
    /// The timestamp of the first block with records.
    first: Option<Seconds>,
    last: Seconds,
    are_plausible: bool,
}

impl Timestamps {
    fn add(&mut self, block: &CapturedBlock, time: Seconds) {
        self.step_to(time);
        self.first = self.first.or((block.records > 0).then_some(time));
    }

    fn step_to(&mut self, time: Seconds) {
        let is_jump = self.first.is_some() && time.saturating_sub(self.last) > LONGEST_INTERVAL;
        self.are_plausible &= time >= self.last && !is_jump;
        self.last = time;
    }
}
