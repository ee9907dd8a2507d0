//! Garbage collection: frees the segments that no group needs.
//!
//! A group needs its newest State record, its entries from the first index on, and the newest
//! record of each key. The WAL frees whole segments, oldest first, so the lowest LSN that any group
//! or key needs limits how much can be freed.
//!
//! ```text
//!  segment   | 1      | 2      | 3      | 4      | 5 (written) |
//!  group 7     S                 x x x    x x x    e e
//!  group 8     e e      S                   x x    x e              a lagging group
//!  group 9     S                                                    an idle group: only a State
//!              \_______________________________/
//!               S of 7 and 9, e of 8, then S of 8 are rewritten in 5: after that, 1 to 4 can be freed
//! ```
//!
//! Live records in the oldest segments are relocated (`relocate`), oldest segment first, so that
//! the releasable range is always a prefix. Relocation costs writes, so it is done only
//!
//! * if at most an eighth of the segment is live, if it or a later one has corrupt bytes, or
//! * while the files exceed twice the live bytes plus two segments, minus the bytes expected to be
//!   appended during relocation (at most a quarter of the live bytes).
//!
//! **Why the bound holds.** Suppose a lagging group has L live bytes while other groups append and
//! purge. Relocation must write L bytes before the dead segments after them can be freed, and
//! rewriting a fully live segment frees as much as it costs. If a call may write b bytes and a
//! bytes are appended between calls, the others append L a/b bytes before relocation finishes.
//! Relocation starts that much earlier, so disk usage stays within 2 L plus three segments, which
//! cover the partial segments at either end. Since b is at least 4 a, the head start is at most
//! L/4. Afterwards everything that the others appended up to that point is free. They append 3/4 L
//! to L per round, so 1 to 4/3 bytes are relocated per appended byte: somewhat less because of the
//! two extra segments, somewhat more because of headers and padding. The ratio is also capped at
//! 3/2 plus one round, for logs that cannot be stored densely because each record fills just over
//! half a segment.
//!
//! A log that may *shrink* its segments does that first (`shrink`), and so rarely gets near the
//! bound. It relocates only segments with very little live data.
//!
//! The state in memory may not be durable yet. If a crash undoes a purge record, its entries are
//! needed again; if it undoes a relocation, the old record is. So nothing is released until
//! everything submitted before the decision is durable.

mod disk_full;
mod disk_usage;
pub(super) mod erase;
#[cfg(feature = "metrics")]
pub(super) mod largest_groups;
pub(super) mod purger;
pub(super) mod recount;
pub(super) mod reencrypt;
pub(super) mod relocate;
mod relocate_entries;
mod relocate_keys;
mod relocate_states;
pub(super) mod replace_corrupt_entry;
mod salvage;
mod shrink;
mod shrink_segment;
pub(super) mod space;

use std::cell::LazyCell;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::index::Accuracy;
use super::store::Store;
use super::table::shared_group::SharedGroup;
use super::types::error::Result;
use crate::util::trace::{event, span};
use crate::{Batch, Lsn, SegmentInfo, StreamRange};
use disk_full::{free_with_reserve, frees_enough};
use disk_usage::DiskUsage;
use relocate::{Policy, Relocation, earlier_times};
use shrink::{ShrinkPass, held_bytes, shrink_segments, small_amount};
use space::{Account, GroupSpace, account, disk_bytes, release_interval, span};

/// A segment is always worth relocating if at most 1/`CHEAP` of it is live.
const CHEAP: u64 = 8;

/// The maximum number of groups in `PurgeReport::pinned_by`. Listing ten thousand idle groups would
/// add a megabyte to the application's log after each purge.
const MAX_PINS: usize = 100;

/// The number of bytes that a purge may relocate per byte appended since the previous purge.
const PACE: u64 = 4;

/// The result of a purge.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct PurgeReport {
    /// Records below this LSN have been released.
    pub released_to: Lsn,
    /// Number of segments freed.
    pub segments_freed: usize,
    /// Total size of the freed segments' files in bytes, plus what other segments have shrunk by.
    pub bytes_freed: u64,
    /// Number of State records rewritten to free segments.
    pub states_rewritten: usize,
    /// Number of entries rewritten to free segments.
    pub entries_relocated: usize,
    /// Number of keys rewritten to free segments.
    pub keys_relocated: usize,
    /// Bytes of the State records, entries and keys that were rewritten.
    pub bytes_relocated: u64,
    /// Bytes appended to the log since it was opened, headers and padding included, without
    /// relocation.
    pub total_appended: u64,
    /// Bytes of all records relocated since the log was opened.
    pub total_relocated: u64,
    /// An estimate of the live bytes. [`GroupLog::space`](super::GroupLog::space) counts them
    /// exactly.
    pub live_bytes: u64,
    /// Bytes of the segment files, without footers.
    pub disk_bytes: u64,
    /// Up to 100 groups that pin the oldest remaining segment, ordered by their live bytes in it.
    /// Empty if that segment is the active one.
    pub pinned_by: Vec<Pin>,
    /// The lowest LSN held by a reader of the log ([`Wal::hold`](crate::Wal::hold)), or
    /// retained until it is archived.
    pub held_from: Option<Lsn>,
    /// The groups whose estimated size exceeds
    /// [`GroupOptions::group_limit`](super::GroupOptions::group_limit), largest first.
    pub over_limit: Vec<GroupSpace>,
    /// Relocation stopped early because the disk is full. Segments that needed no relocation were
    /// still freed.
    pub no_room: bool,
    /// The unreadable entry at which relocation stopped, if any. It pins its segment until it is
    /// purged or repaired, or until the log outgrows its space bound.
    pub unreadable: Option<StreamRange>,
    /// The unreadable entries that this purge replaced by tombstones in order to free their
    /// segments. Reading them fails with `Corruption`, as it did before.
    pub tombstones: Vec<StreamRange>,
}

/// A group that prevents the oldest segment from being freed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Pin {
    /// The group.
    pub group: u64,
    /// The lowest LSN that the group needs, or the start of that LSN's segment.
    pub lsn: Lsn,
    /// The distance from `lsn` to the end of the log.
    pub bytes: u64,
    /// An estimate of the group's live bytes in the oldest segment.
    pub live_bytes: u64,
}

/// A finished purge.
pub(super) struct Purged {
    pub(super) report: PurgeReport,
    /// The error of the first unreadable entry that the purge met.
    pub(super) unreadable: Option<crate::Error>,
}

pub(super) fn purge(store: &Store) -> Result<Purged> {
    let _one_at_a_time = store.hold_purges();
    if crate::without('r') {
        store.wal.release_for_layer(Lsn::new(store.wal.next_lsn().get().saturating_sub(300 << 20)))?;
        return Ok(Purged { report: PurgeReport::default(), unreadable: None });
    }
    let _span = span!(INFO, "purge");
    let batches = store.groups.applied();
    let appended = store.appended();
    let purged = relocate_and_describe(store);
    // The purge has measured sizes that the bound had to overstate.
    store.reserve.forget_bound();
    store.admission().prepare_bound();
    // Appended bytes earn later purges their budget. If a purge's own padding counted, a log that
    // cannot be stored more densely would be rewritten for ever.
    if store.groups.applied() == batches {
        store.written.purge_padding.fetch_add(store.appended().saturating_sub(appended), Ordering::Relaxed);
    }
    purged
}

fn relocate_and_describe(store: &Store) -> Result<Purged> {
    let wal = &store.wal;
    let before = wal.segments();
    let earlier = earlier_times(wal, &before);
    let mut report = PurgeReport { released_to: release(store)?, ..PurgeReport::default() };
    let size = wal.segments().last().map_or(0, |s| s.file_bytes);
    let mut relocation = Relocation::new(store, &earlier, size);
    if !wal.quarantined().is_empty() && !wal.is_disk_full() {
        // Restore only tombstones in sealed segments, so that this purge does not relocate an entry
        // into the same segment twice.
        let sealed = wal.segments().iter().rfind(|s| s.sealed).map_or(Lsn::ZERO, |s| s.end_lsn);
        match relocation.restore(sealed) {
            // The next purge tries again.
            Err(e) if e.is_full() => {}
            restored => restored?,
        }
        report.released_to = release(store)?;
    }
    free_segments(store, &mut relocation, &mut report)?;
    let outcome = relocation.finish();
    report.states_rewritten = outcome.states;
    report.entries_relocated += outcome.entries;
    report.keys_relocated = outcome.keys;
    report.bytes_relocated += outcome.bytes;
    report.unreadable = outcome.stopped_at;
    report.tombstones = outcome.tombstones;
    let unreadable = outcome.unreadable;
    if let Some(e) = &unreadable {
        let replaced = !report.tombstones.is_empty();
        event!(warn, target: "seawall::groups", error = e.to_string(), replaced = replaced, "purge met an unreadable entry");
    }
    if let Some(StreamRange { stream, first, .. }) = report.unreadable
        && let Some(lsn) = store.groups.get(stream).and_then(|group| group.contents.read().lsn(first))
    {
        store.groups.corrupt.add_entry(stream, first, lsn);
    }
    store.groups.list_unreadable(report.unreadable);
    describe(store, &before, &mut report)?;
    Ok(Purged { report, unreadable })
}

/// Shrinks, relocates and releases segments. On a full disk, each segment that is freed provides
/// the space to relocate the next one.
fn free_segments(store: &Store, relocation: &mut Relocation<'_>, report: &mut PurgeReport) -> Result<()> {
    let wal = &store.wal;
    let end = wal.next_lsn();
    let mut budget = None;
    loop {
        let oldest = wal.first_lsn();
        let was_full = wal.is_disk_full();
        let mut account = account(wal, &store.groups, Accuracy::ExactIfStable)?;
        let budget = budget.get_or_insert_with(|| Budget::new(store, account.live_bytes()));
        let ShrinkPass { total: shrunk, no_room } = shrink_segments(store, &account, budget.all)?;
        budget.cannot_shrink = no_room;
        if shrunk.bytes_written > 0 {
            report.entries_relocated += shrunk.entries;
            report.bytes_relocated += shrunk.bytes_written;
            account = space::account(wal, &store.groups, Accuracy::Estimate)?;
        }
        let has_failed = is_full(relocate_and_release(store, &account, budget, relocation, report))?;
        report.no_room = has_failed || no_room;
        if !has_failed && !wal.is_disk_full() {
            return Ok(());
        }
        let mut release = || release(store).map(|to| report.released_to = to);
        release()?;
        let free = || free_with_reserve(store, end, budget.all, relocation, &mut release);
        if is_full(store.reserve.while_relocating(free))? {
            release()?;
        }
        if wal.first_lsn() == oldest && was_full == wal.is_disk_full() {
            return Ok(());
        }
    }
}

/// Whether a call has failed because the disk is full. Returns any other error.
fn is_full(result: Result<()>) -> Result<bool> {
    match result {
        Ok(()) => Ok(false),
        Err(e) if e.is_full() => Ok(true),
        Err(e) => Err(e),
    }
}

/// Relocates the quarantined entries that can be read again. A backup copies no quarantined file,
/// so it would otherwise have only their tombstones.
pub(super) fn restore_quarantined(store: &Store) -> Result<()> {
    if store.wal.quarantined().is_empty() {
        return Ok(());
    }
    let _one_at_a_time = store.hold_purges();
    let segments = store.wal.segments();
    let earlier = earlier_times(&store.wal, &segments);
    let size = segments.last().map_or(0, |s| s.file_bytes);
    match Relocation::new(store, &earlier, size).restore(Lsn::MAX) {
        // A full disk must not prevent a backup.
        Err(e) if e.is_full() => return Ok(()),
        restored => restored?,
    }
    store.groups.list_unreadable(None);
    Ok(())
}

/// Releases all records below the lowest live LSN, and returns that LSN.
///
/// Groups may change while they are scanned: a group's lowest live LSN never decreases, because
/// records are only rewritten at higher LSNs, and a group or key created during the scan lies above
/// `end`.
fn release(store: &Store) -> Result<Lsn> {
    let end = store.wal.next_lsn();
    let groups = store.groups.scan().chain([Arc::clone(store.groups.log_keys())]);
    let lowest = groups.filter_map(|group| group.lowest_lsn()).min();
    let to = lowest.map_or(end, |lowest| lowest.min(end));
    let unneeded = salvage::unneeded_quarantines(store);
    // The state in memory may not be durable yet. An empty batch's ticket resolves when all earlier
    // batches are durable.
    store.wal.submit(Batch::new())?.wait()?;
    store.wal.release_for_layer(to)?;
    unneeded.into_iter().try_for_each(|id| store.wal.end_quarantine(id))?;
    store.wal.refill_reserve_if_full();
    Ok(to)
}

/// The number of bytes that one purge may relocate.
struct Budget {
    /// The limit on all bytes that the purge relocates.
    all: u64,
    /// The limit for segments that are not cheap to relocate.
    expensive: u64,
    /// The bytes expected to be appended until all live data is relocated, at the current rate.
    ahead: u64,
    /// The disk is too full to shrink a segment, although the log may not have run out of segments.
    cannot_shrink: bool,
}

impl Budget {
    fn new(store: &Store, live: u64) -> Budget {
        let written = &store.written;
        let appended = store.appended().saturating_sub(written.purge_padding.load(Ordering::Relaxed));
        let before = written.at_last_purge.swap(appended, Ordering::Relaxed);
        let limit = store.limits.relocate;
        let recent = appended.saturating_sub(before);
        let pace = recent.saturating_mul(PACE);
        let all = if limit == 0 { 0 } else { limit.max(pace) };
        let most = (appended / 2).saturating_mul(3).saturating_add(live);
        let by_purges = written.relocated.get().saturating_sub(written.reencrypted.load(Ordering::Relaxed));
        let expensive = all.min(most.saturating_sub(by_purges));
        // If several calls are needed, count the bytes appended between them, up to a quarter of
        // the live bytes.
        let calls = live.checked_div(all).unwrap_or(0);
        Budget { all, expensive, ahead: calls.saturating_mul(recent).min(live / PACE), cannot_shrink: false }
    }
}

/// Relocates the live records of the oldest segments and releases them, while that pays off and the
/// budget lasts.
fn relocate_and_release(
    store: &Store,
    account: &Account,
    budget: &Budget,
    relocation: &mut Relocation<'_>,
    report: &mut PurgeReport,
) -> Result<()> {
    let Some(size) = account.segments.last().map(|s| s.file_bytes) else { return Ok(()) };
    let live = account.live_bytes();
    let live_by_segment = account.live_by_segment();
    let small = small_amount(store, size);
    let held = small.map_or(0, |_| held_bytes(store, &account.segments));
    let aim = live.saturating_mul(2).saturating_add(2 * size + held).saturating_sub(budget.ahead);
    // Releases are batched, because each waits for a sync. `waiting` is the size of the files that
    // are relocated but not yet released, and `released_at` is the relocated byte count at the last
    // release.
    let mut waiting = 0;
    let mut released_at = relocation.bytes();
    let interval = release_interval(&store.groups);
    let mut usage = DiskUsage::with_floor(small.unwrap_or(0));
    let holders = LazyCell::new(|| account.holders_by_segment());
    let segments = account.segments.iter().zip(&live_by_segment);
    for (n, (segment, live)) in segments.clone().enumerate().filter(|(_, (s, _))| s.sealed) {
        if !store.wal.has_segment(segment.id) {
            usage.note_freed(segment);
            continue;
        }
        // A segment held by another user cannot be freed.
        if store.wal.lowest_hold().is_some_and(|held| held < segment.end_lsn) {
            break;
        }
        let is_cheap = *live <= small.unwrap_or(span(segment) / CHEAP)
            || store.groups.corrupt.should_free(segment.first_lsn);
        let is_full = store.wal.is_disk_full() || budget.cannot_shrink;
        let is_urgent = usage.get(&store.wal, waiting, relocation.bytes()) > aim
            || (is_full && frees_enough(segments.clone().skip(n)));
        if !is_cheap && !is_urgent {
            break;
        }
        let groups = holders.get(n).map_or(&[][..], Vec::as_slice);
        let limit = if is_cheap { budget.all } else { budget.expensive };
        if !relocation.segment(segment, groups, Policy { limit, live: *live, is_urgent })? {
            break;
        }
        usage.note_freed(segment);
        waiting += segment.file_bytes.saturating_sub(segment.footer_bytes);
        if relocation.bytes().saturating_sub(released_at) >= size / 2 && waiting >= interval {
            (waiting, released_at) = (0, flush_and_release(store, relocation, report)?);
        }
    }
    relocation.flush()?;
    // Release even if nothing can be freed yet, so that relocated records are durable when the
    // purge succeeds.
    if waiting > 0 || relocation.bytes() > released_at {
        report.released_to = release(store)?;
    }
    Ok(())
}

/// Frees the segments that have been relocated so far. Returns the bytes that this took.
fn flush_and_release(
    store: &Store,
    relocation: &mut Relocation<'_>,
    report: &mut PurgeReport,
) -> Result<u64> {
    relocation.flush()?;
    report.released_to = release(store)?;
    Ok(relocation.bytes())
}

/// Fills in the report from the state after the purge.
fn describe(store: &Store, before: &[SegmentInfo], report: &mut PurgeReport) -> Result<()> {
    let account = account(&store.wal, &store.groups, Accuracy::Estimate)?;
    space::measure_states(&store.wal, &store.groups, &account);
    let is_freed = |s: &&SegmentInfo| account.segments.first().is_none_or(|oldest| s.id < oldest.id);
    report.segments_freed = before.iter().filter(is_freed).count();
    let kept = before.iter().filter(|s| !is_freed(s)).zip(&account.segments);
    // Only shrinking changes the file of a segment that has its footer.
    let by_shrinking =
        kept.filter(|(s, _)| s.footer_bytes > 0).map(|(s, now)| s.file_bytes.saturating_sub(now.file_bytes));
    report.bytes_freed = before.iter().filter(is_freed).map(|s| s.file_bytes).chain(by_shrinking).sum();
    report.live_bytes = account.live_bytes();
    report.disk_bytes = disk_bytes(&account.segments);
    report.pinned_by = pins(&account, store.wal.next_lsn());
    report.held_from = store.wal.lowest_hold();
    report.over_limit = account.groups_above(store.limits.group);
    report.total_appended = store.appended();
    report.total_relocated = store.written.relocated.get() + store.shrinking.written();
    Ok(())
}

/// The groups with the most live bytes in the oldest segment, unless it is the active one.
fn pins(account: &Account, next: Lsn) -> Vec<Pin> {
    if !account.segments.first().is_some_and(|s| s.sealed) {
        return Vec::new();
    }
    let pin = |(group, live_bytes): (&Arc<SharedGroup>, u64)| {
        let lsn = group.lowest_lsn()?;
        Some(Pin { group: group.id, lsn, bytes: next.distance_from(lsn).unwrap_or(0), live_bytes })
    };
    account.holders(0).into_iter().filter_map(pin).take(MAX_PINS).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use crate::Options;
    use crate::groups::{EntryKind, GroupOptions, Position, State};
    use crate::io::sim::SimDisk;

    #[test]
    fn report_lists_the_largest_pins() {
        let options = Options::new().threads(false).segment_size(64 << 10);
        let log = GroupOptions::new().wal(options).max_relocated_size(0);
        let log = log.open_on(Arc::new(SimDisk::new())).unwrap();
        let mut batch = log.batch();
        (0..300).for_each(|group| batch.create_group(group, None, State::new()).unwrap());
        for (group, size) in [(200, 900), (299, 1000)] {
            batch.append(group, 0).unwrap().push(1, EntryKind::ZERO, &[&vec![1; size]]).unwrap();
        }
        log.commit(batch).unwrap();
        let writer = log.group(0).unwrap();
        while log.wal().segments().len() < 3 {
            writer.append(&[[1; 4000]]).unwrap().1.wait().unwrap();
        }
        let pins = log.purge().unwrap().pinned_by;
        assert_eq!(pins.len(), 100);
        let most: Vec<u64> = pins.iter().map(|pin| pin.group).filter(|group| *group != 0).take(2).collect();
        assert_eq!(most, [299, 200], "{pins:?}");
        assert!(pins.is_sorted_by(|a, b| a.live_bytes >= b.live_bytes), "{pins:?}");
    }

    /// Writes long records followed by short ones and purges the long ones, so that the average
    /// size overestimates the rest.
    fn without_its_long_records() -> crate::groups::GroupLog {
        let options = Options::new().threads(false).segment_size(64 << 10);
        let log = GroupOptions::new().wal(options).max_relocated_size(0);
        let log = log.open_on(Arc::new(SimDisk::new())).unwrap();
        let mut batch = log.batch();
        (0..20).for_each(|group| batch.create_group(group, None, State::new()).unwrap());
        log.commit(batch).unwrap();
        for group in 0..20 {
            for size in [8000; 6].into_iter().chain([10; 60]) {
                log.group(group).unwrap().append(&[vec![1; size]]).unwrap().1.wait().unwrap();
            }
        }
        cut(&log, 5);
        log
    }

    fn cut(log: &crate::groups::GroupLog, index: u64) {
        let mut batch = log.batch();
        (0..20).for_each(|group| batch.purge(group, Position { index, term: 0 }).unwrap());
        log.commit(batch).unwrap();
    }

    #[test]
    fn unchanged_runs_are_measured_by_the_next_purge() {
        let log = without_its_long_records();
        log.purge().unwrap();
        let found_again = log.purge().unwrap().live_bytes;
        assert_eq!(found_again, log.space().unwrap().live_bytes);
    }

    #[test]
    fn repeatedly_trimmed_runs_are_measured_eventually() {
        let log = without_its_long_records();
        let cut_and_purge = |index| {
            cut(&log, index);
            log.purge().unwrap().live_bytes
        };
        let [first, _, _, fourth] = [6, 7, 8, 9].map(cut_and_purge);
        let live = log.space().unwrap().live_bytes;
        assert!(first > 2 * live && fourth < live + live / 10, "{first}, then {fourth} for {live}");
    }
}
