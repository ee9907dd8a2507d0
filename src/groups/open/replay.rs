//! Replay: rebuilds the groups from the segments at open.
//!
//! Each segment is represented by its summary, taken from its footer or built from its records. For
//! each group, summaries are applied oldest first. Older segments may have been released. A group
//! that began in them must either be completed by a later State record or be removed later: at the
//! end, every group must be complete.
//!
//! A summary lists its groups by ascending id, so replay is a k-way merge that builds one group at
//! a time. With many groups this is cache-friendly, and each core can build its own range of ids.
//!
//! ```text
//!   segment 5:   1   3   4       7           |
//!   segment 6:   1       4   5   7   9       |  a column is a group
//!   segment 8:       3   4           9       v
//! ```
//!
//! A removed group cannot reappear. Its removal record is newer than all its other records, and
//! segments are released oldest first, so the removal outlives them. The same holds for a deleted
//! key.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use crate::error::Error as LogError;
use crate::groups::codec::Kind;
use crate::groups::codec::key_record::{KEY_HEADER, KeyAction, KeyRecord};
use crate::groups::index::SegmentPositions;
use crate::groups::summary::builder::States;
use crate::groups::summary::decode::Effects;
use crate::groups::summary::{Before, Effect, RootRecord, Suffix, builder};
use crate::groups::table::GroupTable;
use crate::groups::table::keys::KeyTable;
use crate::groups::table::shared_group::{GroupContents, SharedGroup};
use crate::groups::types::error::{ContentProblem, Error, Result};
use crate::groups::types::key_types::MAX_KEY_LEN;
use crate::util::trace::event;
use crate::wal::inner::FoundLog;
use crate::wal::parallel::Cores;
use crate::wal::segment::SegmentReader;
use crate::{Label, Lsn, Summary};

/// A segment without a footer is scanned in parallel pieces of at least this size.
const MIN_PIECE: u64 = 2 << 20;

/// The minimum number of groups per core when replay runs in parallel.
const MIN_GROUPS: usize = 500;

/// All groups.
const ALL_IDS: RangeInclusive<u64> = 0..=u64::MAX;

/// Fills `groups` with the contents of the log.
pub(in crate::groups) fn replay(log: &FoundLog, groups: &GroupTable, cores: Cores) -> Result<()> {
    check_keys(log)?;
    let mut parts = parts_of(log.segments(), cores)?;
    let by_cores = |parts: &[Part]| merge_by(parts, &ranges_for(parts, cores, MIN_GROUPS), cores);
    let merged = merge_with_fallback(&mut parts, by_cores, Part::of_records)?;
    for (id, contents) in &merged {
        contents.verify_complete(*id)?;
    }
    check_codec(log, &merged)?;
    let has_tombstones = merged.iter().any(|(_, contents)| contents.live_tombstones().next().is_some());
    groups.put_all(merged.into_iter().map(|(id, contents)| SharedGroup::new(id, contents)));
    groups.put_log_keys(log_keys_of(&parts)?);
    if has_tombstones {
        groups.list_unreadable(None);
    }
    note_corruption(log, groups);
    Ok(())
}

/// Rejects a log in which recovery has found the corrupt record of a key. Its segment has no footer
/// with a copy, and skipping the record would lose the key or bring back an older value.
fn check_keys(log: &FoundLog) -> Result<()> {
    for record in log.corrupt_blocks().iter().flat_map(|block| &block.records) {
        let Some(Kind::Key(kind)) = Kind::of(record.label) else { continue };
        let Err(source) = log.read(record.lsn) else { continue };
        let segment = log.segments().iter().rfind(|segment| segment.first_lsn() <= record.lsn);
        let start = segment.and_then(|s| s.unverified_payload(record.lsn, KEY_HEADER + MAX_KEY_LEN));
        let found = start.as_ref().and_then(|start| KeyRecord::decode(KeyAction::Put, start).ok());
        let key = found.map(|found| found.key.to_vec());
        return Err(Error::CorruptKey { scope: kind.scope(record.label.stream), key, source: source.into() });
    }
    Ok(())
}

/// Replays the keys of no group. A merge has already decoded these summaries.
pub(in crate::groups) fn log_keys_of(parts: &[Part]) -> Result<KeyTable> {
    let mut keys = KeyTable::default();
    for (part, of) in parts.iter().enumerate() {
        let (_, effects) = Effects::of(of.segment.id(), &of.summary)
            .map_err(|problem| MergeError::Unreadable { part, problem }.into_error())?;
        effects.log_keys().changes().for_each(|change| keys.apply(change));
    }
    Ok(keys)
}

/// Lists the corrupt entries that recovery has found, and asks purges to free their segments.
fn note_corruption(log: &FoundLog, groups: &GroupTable) {
    for block in log.corrupt_blocks() {
        event!(warn, target: "seawall::groups", lsn = block.lsn.get(), entries = block.records.len(), "opened with a corrupt block");
        groups.corrupt.free_segments_below(block.lsn.plus(1));
        for record in &block.records {
            let Label { stream: id, sequence: index, .. } = record.label;
            if groups.get(id).is_some_and(|group| group.contents.read().lsn(index) == Some(record.lsn)) {
                groups.corrupt.add_entry(id, index, record.lsn);
            }
        }
    }
}

/// Rejects a log whose newest State record cannot be decoded. If all segments have footers, open
/// decodes nothing else, so an encrypted log could be opened without its key and would then store
/// new entries in plain text. If the codec was added later, the check takes effect once a purge has
/// rewritten that State.
fn check_codec(log: &FoundLog, groups: &Merged) -> Result<()> {
    let states = groups.iter().filter_map(|(_, contents)| contents.record);
    let Some(newest) = states.map(|record| record.lsn).max() else { return Ok(()) };
    match log.read(newest) {
        // Open does not verify segments that have a footer. Reads and `verify` report their
        // corruption.
        Ok(_) | Err(LogError::Corruption(_)) => Ok(()),
        Err(e) => Err(e.into()),
    }
}

/// Merges the summaries. If a footer's summary cannot be decoded, `read` rebuilds it from the
/// records and the merge restarts.
fn merge_with_fallback(
    parts: &mut [Part],
    mut merge: impl FnMut(&[Part]) -> std::result::Result<Merged, MergeError>,
    mut read: impl FnMut(&SegmentReader) -> Result<Part>,
) -> Result<Merged> {
    loop {
        let failure = match merge(parts) {
            Ok(merged) => return Ok(merged),
            Err(failure) => failure,
        };
        let unreadable = match &failure {
            MergeError::Unreadable { part, .. } => parts.get_mut(*part).filter(|part| part.from_footer),
            MergeError::Contradiction(_) => None,
        };
        let Some(part) = unreadable else { return Err(failure.into_error()) };
        *part = read(&part.segment)?;
    }
}

/// Replays these segments, oldest first. A footer's summary is used only if all of it passes its
/// checksums.
pub(in crate::groups) fn of_segments(segments: &[SegmentReader]) -> Result<Merged> {
    let parts =
        segments.iter().filter(|s| s.first_lsn() < s.end_lsn()).map(|segment| match segment.summary() {
            Some(summary) => Ok(Part::of_footer(segment, summary)),
            None => Part::of_records(segment),
        });
    merge_with_fallback(&mut parts.collect::<Result<Vec<_>>>()?, merge, Part::of_records)
}

/// The summary of a segment, or of some blocks of one.
#[derive(Debug)]
pub(in crate::groups) struct Part {
    segment: SegmentReader,
    summary: Summary,
    /// Whether the summary was read from a footer. A footer may come from another version of this
    /// crate, so one that cannot be decoded is treated as missing.
    from_footer: bool,
}

impl Part {
    /// Uses the summary in the segment's footer.
    fn of_footer(segment: &SegmentReader, summary: Summary) -> Part {
        Part { segment: segment.clone(), summary, from_footer: true }
    }

    /// Builds the summary from the segment's records.
    pub(in crate::groups) fn of_records(segment: &SegmentReader) -> Result<Part> {
        Part::of_piece(segment, &(segment.first_lsn()..segment.end_lsn()))
    }

    /// Builds the summary from the segment's readable records, and adds the problems to `wrong`.
    fn salvage(segment: &SegmentReader, states: States, wrong: &mut Vec<Error>) -> Result<Part> {
        let (summary, found) = builder::summarize_readable(segment, states)?;
        wrong.extend(found);
        Ok(Part { segment: segment.clone(), summary: summary.encode(), from_footer: false })
    }

    fn of_piece(segment: &SegmentReader, blocks: &Range<Lsn>) -> Result<Part> {
        let summary = builder::summarize_piece(segment, blocks)?;
        Ok(Part { segment: segment.clone(), summary, from_footer: false })
    }
}

/// The source of a [`Part`].
enum Source {
    Footer(Summary),
    Records(Range<Lsn>),
}

/// The summaries of the non-empty segments, oldest first. A segment without a footer is scanned in
/// parallel and yields several parts.
fn parts_of(segments: &[SegmentReader], cores: Cores) -> Result<Vec<Part>> {
    let mut sources = Vec::new();
    for segment in segments.iter().filter(|s| s.first_lsn() < s.end_lsn()) {
        if let Some(summary) = segment.summary_head() {
            sources.push((segment, Source::Footer(summary)));
            continue;
        }
        for blocks in segment.pieces(cores.get(), MIN_PIECE)? {
            sources.push((segment, Source::Records(blocks)));
        }
    }
    cores.map(&sources, |(segment, source)| match source {
        Source::Footer(summary) => Ok(Part::of_footer(segment, summary.clone())),
        Source::Records(blocks) => Part::of_piece(segment, blocks),
    })
}

/// The result of merging the summaries of a log: groups by ascending id. Completeness is not
/// checked.
pub(in crate::groups) type Merged = Vec<(u64, GroupContents)>;

/// The reason why a merge failed.
#[derive(Debug)]
pub(in crate::groups) enum MergeError {
    /// The summary at index `part` cannot be decoded.
    Unreadable { part: usize, problem: ContentProblem },
    /// The summaries can be decoded but contradict each other.
    Contradiction(Error),
}

impl From<crate::Error> for MergeError {
    fn from(error: crate::Error) -> MergeError {
        MergeError::Contradiction(error.into())
    }
}

impl MergeError {
    pub(in crate::groups) fn into_error(self) -> Error {
        match self {
            // An undecodable footer is replaced by a summary built from the records, so this
            // summary was built by this process.
            MergeError::Unreadable { problem, .. } => {
                Error::internal(format!("the summary of a segment's records cannot be decoded: {problem}"))
            }
            MergeError::Contradiction(error) => error,
        }
    }
}

/// A cursor over one summary.
struct Reading<'a> {
    part: usize,
    array: Arc<SegmentPositions>,
    effects: Effects<'a>,
    /// The highest group id to read.
    last: u64,
    /// The segment's effect on the next group, decoded but not yet applied.
    next: Effect,
}

/// The contents of a log that may be corrupt.
pub(in crate::groups) struct Salvaged {
    pub(in crate::groups) groups: Merged,
    pub(in crate::groups) log_keys: KeyTable,
    /// Corruption, and records that contradict earlier ones.
    pub(in crate::groups) problems: Vec<Error>,
}

/// Salvages the groups of these segments. Only the first problem of each group is reported, and the
/// group keeps the state it had before that problem.
pub(in crate::groups) fn salvage(segments: &[SegmentReader], states: States) -> Result<Salvaged> {
    let mut parts = Vec::new();
    let mut wrong = Vec::new();
    for segment in segments.iter().filter(|s| s.first_lsn() < s.end_lsn()) {
        // A valid footer describes the segment's contents even if its records are corrupt.
        let part = match segment.summary() {
            Some(summary) => Part::of_footer(segment, summary),
            None => Part::salvage(segment, states, &mut wrong)?,
        };
        parts.push(part);
    }
    let mut contradictions = Vec::new();
    let merge = |parts: &[Part]| {
        // A restarted merge finds the same contradictions again.
        contradictions.clear();
        merge_with(parts, &ALL_IDS, &mut |error| {
            contradictions.push(error);
            Ok(())
        })
    };
    let merged =
        merge_with_fallback(&mut parts, merge, |segment| Part::salvage(segment, states, &mut wrong))?;
    wrong.append(&mut contradictions);
    Ok(Salvaged { groups: merged, log_keys: log_keys_of(&parts)?, problems: wrong })
}

/// Merges the summaries of segments, oldest first.
pub(in crate::groups) fn merge(parts: &[Part]) -> std::result::Result<Merged, MergeError> {
    merge_strictly(parts, &ALL_IDS)
}

fn merge_strictly(parts: &[Part], ids: &RangeInclusive<u64>) -> std::result::Result<Merged, MergeError> {
    merge_with(parts, ids, &mut |error| Err(MergeError::Contradiction(error)))
}

/// Like [`merge`], with one core per range of group ids. The ranges must cover all ids.
fn merge_by(
    parts: &[Part],
    ranges: &[RangeInclusive<u64>],
    cores: Cores,
) -> std::result::Result<Merged, MergeError> {
    let merged = cores.map(ranges, |ids| merge_strictly(parts, ids))?.into_iter();
    let joined = merged.reduce(|mut all, more| {
        all.extend(more);
        all
    });
    Ok(joined.unwrap_or_default())
}

/// Splits the id space into at most one range per core, each with about the same number of groups
/// and at least `least`. The distribution of ids is estimated from the longest summary.
fn ranges_for(parts: &[Part], cores: Cores, least: usize) -> Vec<RangeInclusive<u64>> {
    let longest = parts.iter().max_by_key(|part| part.summary.head.len());
    let mut ranges = Vec::new();
    let mut start = 0;
    // A summary that cannot be decoded is reported by the merge.
    if let Some((_, mut effects)) = longest.and_then(|p| Effects::of(p.segment.id(), &p.summary).ok()) {
        let share = effects.left().div_ceil(cores.get()).max(least);
        loop {
            let mut of_share = 0..share;
            let Ok(Some(next)) = effects.pass_while(|_| of_share.next().is_some()) else { break };
            ranges.push(start..=next - 1);
            start = next;
        }
    }
    ranges.push(start..=u64::MAX);
    ranges
}

/// Like [`merge`], for the groups with these ids. A contradiction is reported, and from there on
/// the group is ignored until it is removed.
fn merge_with(
    parts: &[Part],
    ids: &RangeInclusive<u64>,
    contradiction: &mut dyn FnMut(Error) -> std::result::Result<(), MergeError>,
) -> std::result::Result<Merged, MergeError> {
    let mut merged = Merged::new();
    let mut readings = Vec::with_capacity(parts.len());
    let mut queue = BinaryHeap::with_capacity(parts.len());
    for (part, of) in parts.iter().enumerate() {
        let unreadable = |problem| MergeError::Unreadable { part, problem };
        let (array, mut effects) = Effects::of(of.segment.id(), &of.summary).map_err(unreadable)?;
        effects.pass_while(|id| id < *ids.start()).map_err(unreadable)?;
        let mut reading = Reading { part, array, effects, last: *ids.end(), next: Effect::default() };
        queue.extend(reading.advance()?.map(|group| Reverse((group, part))));
        readings.push(reading);
    }
    let mut made: Option<(u64, Option<GroupContents>)> = None;
    let mut broken = false;
    while let Some(mut first) = queue.peek_mut() {
        let Reverse((id, part)) = *first;
        let Some(reading) = readings.get_mut(part) else {
            return Err(MergeError::Contradiction(Error::internal(
                "a summary is queued that is not being read",
            )));
        };
        if made.as_ref().is_none_or(|(of, _)| *of != id) {
            keep(&mut merged, made.replace((id, None)));
            broken = false;
        }
        broken &= reading.next.before != Before::Gone;
        if let Some((_, group)) = made.as_mut().filter(|_| !broken)
            && let Err(error) = apply(group, id, &reading.next, &reading.array)
        {
            broken = true;
            contradiction(error)?;
        }
        match reading.advance()? {
            Some(next) => *first = Reverse((next, part)),
            None => drop(PeekMut::pop(first)),
        }
    }
    keep(&mut merged, made);
    Ok(merged)
}

/// Adds the group in `made` to `merged`, unless it has no contents.
fn keep(merged: &mut Merged, made: Option<(u64, Option<GroupContents>)>) {
    if let Some((id, Some(contents))) = made {
        merged.push((id, contents));
    }
}

impl Reading<'_> {
    /// Reads the segment's effect on its next group. Returns that group's id, or `None` at the end
    /// of this cursor's range of ids.
    fn advance(&mut self) -> std::result::Result<Option<u64>, MergeError> {
        match self.effects.next() {
            Some(Ok((group, _))) if group > self.last => Ok(None),
            Some(Ok((group, effect))) => {
                self.next = effect;
                Ok(Some(group))
            }
            Some(Err(problem)) => Err(MergeError::Unreadable { part: self.part, problem }),
            None => Ok(None),
        }
    }
}

/// Applies one segment's effect to one group, which need not exist yet.
pub(in crate::groups) fn apply(
    group: &mut Option<GroupContents>,
    id: u64,
    effect: &Effect,
    array: &Arc<SegmentPositions>,
) -> Result<()> {
    if effect.before == Before::Gone {
        *group = None;
    }
    if effect.removed {
        return Ok(());
    }
    let group = group.get_or_insert_default();
    if let Some(RootRecord { record, root }) = &effect.root {
        match effect.before {
            Before::EntriesGone => group.reset(root.clone(), *record),
            Before::Unchanged | Before::Gone => group.restate(root.clone(), *record),
        }
    }
    // Relocated entries can be applied before the appended ones: within a segment's summary they
    // lie below the appended range, so the append replaces none of them.
    for range in &effect.relocated {
        group.replay_relocated(range, array).map_err(|index| Error::Content {
            group: id,
            index,
            lsn: array.first_lsn,
            problem: ContentProblem::Order,
        })?;
    }
    for record in &effect.tombstones {
        group.tombstones.insert(record.index, record.lsn, record.body);
    }
    match &effect.suffix {
        Suffix::Unchanged => {}
        Suffix::Cut(first) => group.cut_for(*first),
        Suffix::Replaced(range) => {
            group.cut_for(range.slice.first);
            group.push_mapped(range, array);
        }
    }
    if let Some(to) = effect.purged {
        group.purge(to);
    }
    group.change(&effect.state);
    if !effect.keys.is_empty() {
        effect.keys.changes().for_each(|change| group.keys.apply(change));
    }
    // A State record in the middle of the segment may have purged some of the segment's entries.
    group.trim();
    // Everything found at open is durable.
    group.reset_lsn = None;
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::groups::index::location::RecordLocation;
    use crate::groups::index::terms::TermRun;
    use crate::groups::types::field::Field;
    use crate::groups::types::position::Position;
    use crate::groups::types::state::{EntryKind, Root, State};
    use crate::groups::{GroupLog, GroupOptions};
    use crate::{Options, Wal};

    /// The result of replay for one group: its State, the State's location, terms and LSNs.
    type Shape = (u64, Root, Option<RecordLocation>, Vec<TermRun>, Option<u64>, Vec<Lsn>);

    fn shapes(merged: Merged) -> Vec<Shape> {
        let shape = |(id, group): (u64, GroupContents)| {
            let mut lsns = Vec::new();
            let first = group.positions.first();
            let end = group.positions.end().unwrap_or(0);
            group.positions.copy(first.unwrap_or(0), end, &mut lsns);
            (id, group.root, group.record, group.terms.runs().collect(), first, lsns)
        };
        merged.into_iter().map(shape).collect()
    }

    fn in_pieces(wal: &Wal, most: usize) -> Vec<Part> {
        let mut parts = Vec::new();
        for segment in wal.segments() {
            let reader = wal.segment_reader(segment.id).unwrap();
            let pieces = reader.pieces(most, 1).unwrap();
            assert!(
                pieces.len() <= most
                    && pieces.iter().zip(pieces.iter().skip(1)).all(|(a, b)| a.end == b.start)
            );
            parts.extend(pieces.iter().map(|piece| Part::of_piece(&reader, piece).unwrap()));
        }
        parts
    }

    fn step(log: &GroupLog, id: u64, draw: u64) {
        let mut batch = log.batch();
        let Some(group) = log.group(id) else {
            let after = draw.is_multiple_of(2).then_some(Position { index: draw, term: 1 });
            log.create_group(id, after).unwrap();
            return;
        };
        let indexes = group.indexes().unwrap();
        let last = group.last().unwrap().unwrap_or_default();
        match draw % 16 {
            0 if draw > 200 => batch.remove_group(id).unwrap(),
            1 => {
                let after = Position { index: last.index + 3, term: last.term + 1 };
                batch.reset(id, Some(after), State::new().with(Field::ALL[4], after, &[])).unwrap();
            }
            2 if draw > 100 => {
                batch.purge(id, Position { index: indexes.end + draw % 3, term: last.term }).unwrap();
            }
            2 | 3 if !indexes.is_empty() => {
                let index = indexes.start + draw % (indexes.end - indexes.start);
                let term = group.term(index).unwrap().unwrap();
                batch.purge(id, Position { index, term }).unwrap();
            }
            4 if !indexes.is_empty() => {
                batch.truncate(id, indexes.start + draw % (indexes.end - indexes.start)).unwrap();
            }
            _ => {
                let overwritten = (indexes.end - indexes.start).min(draw % 4);
                let term = last.term + draw % 2;
                let mut appender = batch.append(id, indexes.end - overwritten).unwrap();
                for _ in 0..5 {
                    appender.push(term, EntryKind::ZERO, &[&[7; 90]]).unwrap();
                }
                batch.set(id, Field::ALL[0], Position { index: draw, term }, &draw.to_le_bytes()).unwrap();
            }
        }
        log.commit(batch).unwrap();
    }

    fn history(dir: &tempfile::TempDir) -> GroupLog {
        let log = GroupOptions::new().wal(Options::new().segment_size(64 << 10)).open(dir.path()).unwrap();
        let mut random = 9u64;
        for _ in 0..900 {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            step(&log, (random >> 33) % 7 + 1, (random >> 40) % 256);
        }
        log
    }

    #[test]
    fn replay_in_pieces_matches_replay_of_whole_segments() {
        let dir = tempfile::tempdir().unwrap();
        let log = history(&dir);
        let wal = log.wal();
        assert!(wal.segments().len() > 3);
        let whole = shapes(merge(&in_pieces(wal, 1)).unwrap());
        assert_eq!(whole.len(), log.groups().len());
        for most in [2, 3, 50] {
            let parts = in_pieces(wal, most);
            assert!(parts.len() > wal.segments().len());
            assert_eq!(shapes(merge(&parts).unwrap()), whole, "{most} pieces");
        }
    }

    #[test]
    fn parallel_merge_matches_sequential_merge() {
        let dir = tempfile::tempdir().unwrap();
        let log = history(&dir);
        let parts = in_pieces(log.wal(), 1);
        let whole = shapes(merge(&parts).unwrap());
        assert!(whole.len() > 3);
        for most in [1, 2, 3, 50] {
            let cores = Cores::of(most);
            let ranges = ranges_for(&parts, cores, 1);
            assert!(ranges.len() >= most.min(3) && ranges.len() <= most, "{ranges:?}");
            assert_eq!((ranges.first().unwrap().start(), ranges.last().unwrap().end()), (&0, &u64::MAX));
            assert!(ranges.iter().zip(ranges.iter().skip(1)).all(|(a, b)| a.end() + 1 == *b.start()));
            assert_eq!(shapes(merge_by(&parts, &ranges, cores).unwrap()), whole, "{ranges:?}");
        }
        assert_eq!(ranges_for(&parts, Cores::of(2), 500), [ALL_IDS]);
    }

    #[test]
    fn undecodable_footer_falls_back_to_the_records() {
        let dir = tempfile::tempdir().unwrap();
        let log = history(&dir);
        let mut parts = in_pieces(log.wal(), 1);
        let whole = shapes(merge(&parts).unwrap());
        let broken = parts.len() / 2;
        let good = parts[broken].summary.clone();
        let from = parts[broken].segment.clone();
        let cut = good.head.slice(..good.head.len() - 3);
        parts[broken].summary.head = cut.clone();
        let failure = merge(&parts).unwrap_err();
        assert_matches!(failure, MergeError::Unreadable { part, .. } if part == broken);
        parts[broken].from_footer = true;
        assert_eq!(shapes(merge_with_fallback(&mut parts, merge, Part::of_records).unwrap()), whole);
        assert!(!parts[broken].from_footer);
        parts[broken] =
            Part { segment: from, summary: Summary { head: cut, body: good.body }, from_footer: false };
        let refused = merge_with_fallback(&mut parts, merge, Part::of_records).unwrap_err();
        assert_matches!(refused, Error::Log(crate::Error::Internal { .. }));
    }
}
