//! Relocation: rewrites live records at the end of the log, so that their old segment can be freed.
//!
//! ```text
//!  list, read, frame a batch of records ── submit ── nothing changed since? ── assigned: update the index
//!  from the old segment                       ^                 │ changed
//!                                             └── frame again ──┘
//! ```
//!
//! This file lists the records and submits their batches. Why a relocated record is correct is in
//! [`relocate_entries`](super::relocate_entries), [`relocate_states`](super::relocate_states) and
//! [`relocate_keys`](super::relocate_keys).
//!
//! An entry's stored form keeps its plain text or its old key, so a re-encryption fails instead of
//! copying one: see [`StoredForm`].

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::relocate_entries::{Content, LiveEntry, Piece, frame, is_current, live_entries, note};
use super::relocate_keys::{FramedKey, LiveKey};
use super::relocate_states::{Restated, restate};
use super::salvage::{EntryReader, Read};
use super::space::StateSize;
use crate::Error as LogError;
use crate::format::PAGE;
use crate::format::block::BLOCK_HEADER;
use crate::groups::codec::tombstone::TombstoneRecord;
use crate::groups::index::location::RecordLocation;
use crate::groups::reserve::admission::Decision;
use crate::groups::reserve::packing::{Packing, block_of};
use crate::groups::reserve::rule::{Purpose, Write};
use crate::groups::store::Store;
use crate::groups::store::read::{entry_kind, read_original};
use crate::groups::summary::changes::Changes;
use crate::groups::table::shared_group::SharedGroup;
use crate::groups::types::error::{Error, Result};
use crate::groups::types::key_types::KeyScope;
use crate::groups::types::position::Position;
use crate::groups::types::state::EntryKind;
use crate::util::yielding::yielding;
use crate::wal::segment::{BlockTimes, SegmentReader};
use crate::{
    Batch, Label, Lsn, Placement, Record, SegmentId, SegmentInfo, StoredRecord, StreamRange, SubmitOptions,
    Ticket, Wal,
};

/// The maximum batch size, unless a single record is larger. It bounds how long a commit waits for
/// relocation. At 64 KiB here and for footers, the p99 of a busy log is a third shorter, but its
/// rate is 3 to 6 % lower, and a purge needs four times as many syncs.
const MAX_BATCH: u64 = 256 << 10;

/// The result of a relocation.
#[derive(Debug, Default)]
pub(in crate::groups) struct Moved {
    pub(in crate::groups) entries: usize,
    pub(in crate::groups) states: usize,
    pub(in crate::groups) keys: usize,
    pub(in crate::groups) bytes: u64,
    /// The error of the first unreadable entry.
    pub(in crate::groups) unreadable: Option<LogError>,
    /// The unreadable entry that was left in place.
    pub(in crate::groups) stopped_at: Option<StreamRange>,
    /// The entries that were replaced by tombstones.
    pub(in crate::groups) tombstones: Vec<StreamRange>,
}

/// How to relocate one segment.
#[derive(Clone, Copy, Debug)]
pub(in crate::groups) struct Policy {
    /// Stop when the whole relocation has moved this many bytes.
    pub(in crate::groups) limit: u64,
    /// An estimate of the segment's live bytes.
    pub(in crate::groups) live: u64,
    /// The segment must be freed even if it has unreadable entries.
    pub(in crate::groups) is_urgent: bool,
}

/// The treatment of an entry that cannot be decoded, or does not fit once it is encoded again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StoredForm {
    Copy,
    /// Fail with [`Error::NotReencrypted`].
    Refuse,
}

/// For each segment, the latest timestamp of the segments before it. That is a lower bound on its
/// entries' times, even if the clock was set back. It must be applied at relocation, because the
/// earlier segments may be freed afterwards. Timestamps in the future are ignored.
pub(in crate::groups) fn earlier_times(wal: &Wal, segments: &[SegmentInfo]) -> BTreeMap<SegmentId, u32> {
    let now = wal.present().unwrap_or(0);
    let mut latest = 0;
    let mut earlier = BTreeMap::new();
    for segment in segments {
        earlier.insert(segment.id, latest);
        let time = wal.last_time_of(segment.id);
        latest = latest.max(if time <= now { time } else { 0 });
    }
    earlier
}

/// Relocates one segment after another. The live records of several segments share a batch, to save
/// block padding. A batch is written when it is full, and by [`Relocation::flush`].
pub(in crate::groups) struct Relocation<'a> {
    store: &'a Store,
    /// For each segment, a lower bound on the append times of its entries: see [`earlier_times`].
    earlier: &'a BTreeMap<SegmentId, u32>,
    /// The batch size. Several batches fit into a segment, so little space is wasted at its end.
    batch_bytes: u64,
    stored_form: StoredForm,
    moved: Moved,
    /// The value of `moved.bytes` at which the current segment is expected to be free.
    goal: u64,
    /// The value of `moved.bytes` up to which the purge of a full disk has planned the reserve.
    planned: Option<u64>,
    packing: Packing,
    pieces: Vec<Piece>,
    /// The groups whose State must be rewritten, with the State's current LSN.
    states: Vec<(Arc<SharedGroup>, Lsn)>,
    keys: Vec<LiveKey>,
    /// The total size of `pieces`, `states` and `keys`.
    staged: u64,
    state_size: StateSize,
    /// The last submitted batch. The next one waits for it, so that a commit queues after at most
    /// one relocation batch.
    ahead: Option<Ticket>,
}

impl<'a> Relocation<'a> {
    /// Relocates into segments whose files have `segment_bytes`.
    pub(in crate::groups) fn new(
        store: &'a Store,
        earlier: &'a BTreeMap<SegmentId, u32>,
        segment_bytes: u64,
    ) -> Self {
        // Blocks are padded to a page by default, so size the batch to fill whole pages with the
        // block header.
        let page = PAGE as u64;
        let block = (segment_bytes / 8).clamp(page, MAX_BATCH) / page * page;
        let batch_bytes = block - BLOCK_HEADER as u64;
        Relocation {
            store,
            earlier,
            batch_bytes,
            stored_form: StoredForm::Copy,
            moved: Moved::default(),
            goal: 0,
            planned: None,
            packing: Packing::WITH_TIMES,
            pieces: Vec::new(),
            states: Vec::new(),
            keys: Vec::new(),
            staged: 0,
            state_size: StateSize::in_log(&store.wal),
            ahead: None,
        }
    }

    /// Makes the relocation fail at an entry that it cannot write under the current key.
    pub(super) fn reencrypting(self) -> Self {
        Relocation { stored_form: StoredForm::Refuse, ..self }
    }

    /// Bytes moved or about to be moved.
    pub(in crate::groups) fn bytes(&self) -> u64 {
        self.moved.bytes + self.staged
    }

    /// Calls `relocate` and flushes, with the reserve that was planned for `live` bytes.
    pub(super) fn in_reserve<T>(
        &mut self,
        live: u64,
        packing: Packing,
        relocate: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let usual = std::mem::replace(&mut self.batch_bytes, packing.batch_bytes());
        self.packing = packing;
        self.planned = Some(self.bytes() + live);
        let result = relocate(self).and_then(|done| self.flush().map(|()| done));
        self.planned = None;
        self.packing = Packing::WITH_TIMES;
        self.batch_bytes = usual;
        result
    }

    pub(in crate::groups) fn finish(self) -> Moved {
        self.moved
    }

    /// Relocates the live records of `groups` in a sealed segment, and the keys of no group.
    /// Returns whether all of them were moved.
    pub(in crate::groups) fn segment(
        &mut self,
        segment: &SegmentInfo,
        groups: &[&Arc<SharedGroup>],
        Policy { limit, live, is_urgent }: Policy,
    ) -> Result<bool> {
        self.goal = self.bytes() + live;
        let lsns = segment.first_lsn..segment.end_lsn;
        let reader = self.store.wal.segment_reader(segment.id)?;
        let earlier = self.earlier.get(&segment.id).copied().unwrap_or(0);
        let present = self.store.wal.present();
        let mut times = BlockTimes::after(earlier);
        // An upper bound on the time of an entry that was appended in this segment.
        let last_time = Some(reader.last_time()).filter(|time| *time > 0).map_or(0, |time| time.max(earlier));
        let mut entries = EntryReader::new(self.store, &reader);
        if !self.stage_keys(KeyScope::Log, self.store.groups.log_keys(), &reader, &lsns, limit)? {
            return Ok(false);
        }
        for group in yielding(groups) {
            if !self.stage_state(group, &lsns, limit)?
                || !self.stage_keys(KeyScope::Group(group.id), group, &reader, &lsns, limit)?
            {
                return Ok(false);
            }
            for LiveEntry { index, term, lsn: from } in yielding(live_entries(group, &lsns)) {
                let (kind, date, content) = match entries.read(group.id, Position { index, term }, from)? {
                    Read::Intact(kind, record) => {
                        let date = reader.date_of(&record, &mut times);
                        (kind, date, self.content_of(&reader, record, group.id, index)?)
                    }
                    Read::Unreadable(error, kind, new) => {
                        // If a tombstone is unreadable itself, its body is still in memory.
                        let old = group.contents.read().tombstone(index);
                        let may_replace = old.is_none() && is_urgent;
                        let body = if may_replace { entries.prepare_tombstone(&error, new)? } else { old };
                        // A relocated entry's own timestamp can be later than its block's, if the
                        // clock was behind during relocation.
                        let found = if matches!(error, LogError::Io { .. }) { present } else { new.date() };
                        self.moved.unreadable.get_or_insert(error);
                        let Some(body) = body else {
                            self.moved.stopped_at =
                                Some(StreamRange { stream: group.id, first: index, last: index });
                            return Ok(false);
                        };
                        (
                            kind,
                            last_time.max(found.unwrap_or(0)),
                            Content::Tombstone { body, is_new: old.is_none() },
                        )
                    }
                };
                let mut date = present.map(|present| match date {
                    // The entry's append time is unknown. Assume the present, because retention
                    // drops entries by age.
                    0 => present,
                    date => date,
                });
                let mut bytes = content.likely_bytes();
                if !self.packing.keeps_times() {
                    date = None;
                    bytes = content.stored_bytes();
                }
                if !self.reserve(bytes, limit)? {
                    return Ok(false);
                }
                let group = Arc::clone(group);
                self.pieces.push(Piece { group, index, term, kind, from, date, content });
            }
        }
        Ok(true)
    }

    /// Repeats the smallest State, or else the smallest key of no group, in the reserve. It
    /// writes nothing if that block would exceed `max_block`.
    pub(super) fn smallest_record(&mut self, max_block: u64) -> Result<()> {
        let groups = &self.store.groups;
        let all = Lsn::ZERO..Lsn::MAX;
        let size = |group: &Arc<SharedGroup>| groups.restated_bytes(&group.contents.read());
        self.in_reserve(0, Packing::WITH_TIMES, |this| {
            match groups.all().into_iter().min_by_key(size) {
                Some(group) if block_of(size(&group)) <= max_block => {
                    this.stage_state(&group, &all, u64::MAX)?;
                }
                _ => {
                    let key = LiveKey::within(KeyScope::Log, groups.log_keys(), &all)
                        .into_iter()
                        .min_by_key(LiveKey::bytes);
                    this.keys.extend(key.filter(|key| block_of(key.bytes()) <= max_block));
                }
            }
            Ok(())
        })
    }

    /// Stages the group's State if its record is within `lsns`. Returns `false` at the limit.
    fn stage_state(&mut self, group: &Arc<SharedGroup>, lsns: &Range<Lsn>, limit: u64) -> Result<bool> {
        let contents = group.contents.read();
        let state = contents.record.map(|record| record.lsn);
        let Some(lsn) = state.filter(|lsn| lsns.contains(lsn) && !contents.gone) else { return Ok(true) };
        let size = self.state_size.of(&contents);
        drop(contents);
        if !self.reserve(size, limit)? {
            return Ok(false);
        }
        self.states.push((Arc::clone(group), lsn));
        Ok(true)
    }

    /// Stages the keys of one scope whose records are within `lsns`. Returns `false` at the limit.
    fn stage_keys(
        &mut self,
        scope: KeyScope,
        holder: &Arc<SharedGroup>,
        segment: &SegmentReader,
        lsns: &Range<Lsn>,
        limit: u64,
    ) -> Result<bool> {
        for mut key in yielding(LiveKey::within(scope, holder, lsns)) {
            if !self.reserve(key.bytes(), limit)? {
                return Ok(false);
            }
            if self.planned.is_some() {
                key.copy_if(segment, |record| self.would_grow(record));
            }
            self.keys.push(key);
        }
        Ok(true)
    }

    fn content_of(
        &self,
        segment: &SegmentReader,
        record: StoredRecord,
        group: u64,
        index: u64,
    ) -> Result<Content> {
        match self.stored_form {
            StoredForm::Copy if self.planned.is_none() => Ok(Content::of(segment, record)),
            // The reserve was planned for the stored sizes.
            StoredForm::Copy => Ok(match Content::of(segment, record.clone()) {
                Content::Decoded(decoded) if self.would_grow(&decoded) => Content::Stored(record),
                content => content,
            }),
            StoredForm::Refuse => {
                Content::decoded(segment, record).map_err(|source| not_reencrypted(group, index, source))
            }
        }
    }

    /// Whether the log would now store the record in more space, because it has lost a codec or has
    /// begun to encrypt.
    fn would_grow(&self, record: &Record) -> bool {
        let mut trial = self.store.wal.batch();
        trial.push_restated(Label::default(), &[record.payload()]);
        trial.size_in_log() > Batch::record_size(record.stored_len().into(), true)
    }

    /// Rewrites the entries whose tombstones refer to a quarantined record that can be read again.
    pub(in crate::groups) fn restore(&mut self, below: Lsn) -> Result<()> {
        let wal = &self.store.wal;
        // Reading a bad sector can take seconds, so each file gets one failed attempt.
        let mut failed = BTreeSet::new();
        for group in self.store.groups.all() {
            let tombstones: Vec<_> = group.contents.read().live_tombstones().collect();
            for record in tombstones.into_iter().filter(|record| record.lsn < below) {
                let TombstoneRecord { index, lsn: from, body: tombstone } = record;
                let Some((id, _)) = tombstone.original().filter(|(id, _)| !failed.contains(id)) else {
                    continue;
                };
                let (reader, record) = match read_original(self.store, &tombstone) {
                    Ok(original) => original,
                    Err(Some(LogError::Corruption(_) | LogError::NotFound { .. })) => continue,
                    Err(_) => {
                        failed.insert(id);
                        continue;
                    }
                };
                let Some(term) = group.contents.read().term(index) else { continue };
                let Some(kind) = entry_kind(record.label(), group.id, index, term) else { continue };
                let date = Some(reader.date_of(&record, &mut BlockTimes::default())).filter(|date| *date > 0);
                let date = wal.present().map(|present| date.unwrap_or(present));
                let content = Content::Stored(record);
                self.reserve(content.likely_bytes(), u64::MAX)?;
                self.pieces.push(Piece { group: Arc::clone(&group), index, term, kind, from, date, content });
            }
        }
        self.flush()
    }

    /// Submits `record` as the entry that the group has at `from`. Returns `false` if the entry has
    /// been relocated or removed since.
    pub(super) fn one(
        mut self,
        group: &Arc<SharedGroup>,
        Position { index, term }: Position,
        (segment, from): (&SegmentReader, Lsn),
        (kind, record): (EntryKind, StoredRecord),
        date: Option<u32>,
    ) -> Result<bool> {
        let group = Arc::clone(group);
        let content = Content::of(segment, record);
        self.write(vec![Piece { group, index, term, kind, from, date, content }], &[], &[])?;
        Ok(self.moved.entries > 0)
    }

    /// Submits the State of a group again, unless it has a newer record than that at `from`.
    pub(super) fn one_state(mut self, group: Arc<SharedGroup>, from: Lsn) -> Result<()> {
        self.write(Vec::new(), &[(group, from)], &[])
    }

    /// Submits one of the keys of no group again, if there is any.
    pub(super) fn one_log_key(mut self) -> Result<()> {
        let mut keys = LiveKey::within(KeyScope::Log, self.store.groups.log_keys(), &(Lsn::ZERO..Lsn::MAX));
        keys.truncate(1);
        self.write(Vec::new(), &[], &keys)
    }

    /// Reserves space for a record in the batch, if the limit allows it. The first record is always
    /// accepted; otherwise a record larger than the limit would pin the log forever.
    fn reserve(&mut self, size: u64, limit: u64) -> Result<bool> {
        if limit == 0 || (self.bytes() > 0 && self.bytes() + size > limit) {
            return Ok(false);
        }
        if self.staged + size > self.batch_bytes {
            self.flush()?;
        }
        self.staged += size;
        Ok(true)
    }

    /// Submits the staged records.
    pub(in crate::groups) fn flush(&mut self) -> Result<()> {
        self.staged = 0;
        let pieces = std::mem::take(&mut self.pieces);
        let states = std::mem::take(&mut self.states);
        let keys = std::mem::take(&mut self.keys);
        self.write(pieces, &states, &keys)
    }

    /// Submits these records in one batch, splitting it if it is rejected.
    fn write(
        &mut self,
        mut pieces: Vec<Piece>,
        states: &[(Arc<SharedGroup>, Lsn)],
        keys: &[LiveKey],
    ) -> Result<()> {
        let refused = match self.submit(&mut pieces, states, keys) {
            Ok(true) => return Ok(()),
            Ok(false) => None,
            Err(Error::Log(e @ (LogError::BatchTooLarge { .. } | LogError::RecordTooLarge { .. }))) => {
                Some(e)
            }
            Err(e) => return Err(e),
        };
        let others = pieces.len() + states.len();
        if let ([key], 0) = (keys, others) {
            return refused.map_or(Ok(()), |source| Err(key.not_relocated(source)));
        }
        if let ([(group, _)], 1, []) = (states, others, keys) {
            let not_relocated = |e| Error::StateNotRelocated { group: group.id, source: Box::new(e) };
            return refused.map_or(Ok(()), |source| Err(not_relocated(source)));
        }
        if !keys.is_empty() {
            // The first part has all other records and at most half of the keys, so both parts are
            // strictly smaller.
            let (keys, other_keys) = keys.split_at(keys.len() / 2);
            self.write(pieces, states, keys)?;
            return self.write(Vec::new(), &[], other_keys);
        }
        if others > 1 {
            // Both halves are strictly smaller. With one entry and one State, the entry goes first,
            // alone.
            let rest = pieces.split_off(pieces.len().div_ceil(2));
            let (states, other_states) = states.split_at(states.len() / 2);
            self.write(pieces, states, &[])?;
            return self.write(rest, other_states, &[]);
        }
        let smaller = match pieces.pop() {
            // A replacement from another member has no stored form in this log.
            Some(Piece { content: Content::Decoded(record), group, index, term, kind, from, date })
                if record.lsn() != Lsn::MAX && self.stored_form == StoredForm::Copy =>
            {
                let content = Content::Stored(self.stored(record.lsn())?);
                Piece { group, index, term, kind, from, date, content }
            }
            Some(piece) if piece.date.is_some() => Piece { date: None, ..piece },
            Some(Piece { group, index, .. }) if self.stored_form == StoredForm::Refuse => {
                return refused.map_or(Ok(()), |source| Err(not_reencrypted(group.id, index, source)));
            }
            _ => return refused.map_or(Ok(()), |e| Err(e.into())),
        };
        self.write(vec![smaller], &[], &[])
    }

    /// Submits the records that are still current, in one batch. Returns `false` if a group changed
    /// concurrently and the batch has several States: when all of them change constantly, only a
    /// smaller batch can succeed.
    fn submit(
        &mut self,
        pieces: &mut Vec<Piece>,
        states: &[(Arc<SharedGroup>, Lsn)],
        keys: &[LiveKey],
    ) -> Result<bool> {
        if let Some(ahead) = self.ahead.take() {
            ahead.wait()?;
        }
        let copies_keys = keys.iter().any(LiveKey::is_copied);
        loop {
            pieces.retain(is_current);
            let mut batch = self.store.wal.batch();
            let mut changes = Changes::default();
            let records: Vec<RecordLocation> =
                pieces.iter().map(|piece| frame(&mut batch, &mut changes, piece)).collect();
            let restated: Vec<Restated<'_>> =
                states.iter().filter_map(|state| restate(&mut batch, &mut changes, state)).collect();
            let keys: Vec<FramedKey<'_>> =
                keys.iter().filter_map(|key| key.frame(&mut batch, &mut changes)).collect();
            if batch.is_empty() {
                return Ok(true);
            }
            // A retry omits the entries and keys that were overwritten or removed in the meantime,
            // so each retry makes progress.
            let admit = || {
                let current = pieces.iter().all(is_current)
                    && restated.iter().all(Restated::is_current)
                    && keys.iter().all(FramedKey::is_current);
                if current { Ok(()) } else { Err(Refused::Changed) }
            };
            let place = |at: &Placement| {
                self.store.groups.recent.add(at, &changes);
                note(pieces, &records, at);
                restated.iter().for_each(|state| state.note(at));
                keys.iter().for_each(|key| key.note(at));
                self.store.reserve.note_applied(&changes);
            };
            let decision = self.ask_for_reserve(batch.size_in_log());
            let how = SubmitOptions::new().use_reserve(matches!(decision, Decision::Admitted(_)));
            let ticket = match self.store.wal.submit_with(&batch, how, admit, place) {
                Ok(ticket) => ticket,
                Err(Refused::Changed) if states.len() > 1 => return Ok(false),
                Err(Refused::Changed) => continue,
                Err(Refused::Log(e)) => return Err(e.into()),
            };
            if copies_keys || pieces.iter().any(|piece| matches!(piece.content, Content::Stored(_))) {
                self.store.written.stored_form_batches.fetch_add(1, Ordering::Relaxed);
            }
            self.count_entries(pieces);
            self.moved.states += restated.len();
            self.moved.keys += keys.len();
            self.moved.bytes += batch.size_in_log();
            self.store.written.relocated.add(batch.size_in_log());
            self.ahead = Some(ticket);
            return Ok(true);
        }
    }

    /// Decides whether a batch may use the reserve. It asks for the rest of its segment too,
    /// because a part of a segment frees nothing.
    fn ask_for_reserve(&self, batch_bytes: u64) -> Decision<'a> {
        let goal = self.planned.unwrap_or(self.goal);
        let block = block_of(batch_bytes);
        let rest = goal.saturating_sub(self.moved.bytes);
        let bytes = if rest > batch_bytes { self.packing.blocks_of(rest) } else { block };
        if self.planned.is_some() {
            self.store.wal.size_next_piece(bytes);
            return Decision::Admitted(None);
        }
        self.store.admission().decide(Write { purpose: Purpose::Drops, bytes, block }, None)
    }

    /// Adds the entries of a submitted batch to the result.
    fn count_entries(&mut self, pieces: &[Piece]) {
        for piece in pieces {
            if matches!(piece.content, Content::Tombstone { is_new: true, .. }) {
                StreamRange::extend(&mut self.moved.tombstones, piece.group.id, piece.index);
            }
        }
        self.moved.entries += pieces.len();
    }

    /// Reads the stored form of the record at `lsn`. Its segment is kept until all its live records
    /// are rewritten.
    fn stored(&self, lsn: Lsn) -> Result<StoredRecord> {
        let wal = &self.store.wal;
        let segment = wal.segments().into_iter().find(|s| (s.first_lsn..s.end_lsn).contains(&lsn));
        let gone = LogError::Released { lsn, first: wal.first_lsn() };
        Ok(wal.segment_reader(segment.ok_or(gone)?.id)?.read_stored(lsn)?)
    }
}

/// The reason why a relocation batch was rejected.
enum Refused {
    /// One of its entries, States or keys changed concurrently.
    Changed,
    Log(LogError),
}

impl From<LogError> for Refused {
    fn from(e: LogError) -> Self {
        Refused::Log(e)
    }
}

fn not_reencrypted(group: u64, index: u64, source: LogError) -> Error {
    Error::NotReencrypted { group, index, source: Box::new(source) }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU16;
    use std::sync::mpsc::channel;
    use std::sync::{Arc, OnceLock};
    use std::time::Duration;

    use parking_lot::Mutex;

    use crate::error::DecodeError;
    use crate::groups::{Field, GroupLog, GroupOptions, Position, State};
    use crate::{Codec, Options};

    /// A codec that, whenever a State is framed, modifies the group whose State was framed before
    /// it.
    #[derive(Default)]
    struct Mutating {
        log: OnceLock<GroupLog>,
        last: Mutex<Option<u8>>,
    }

    impl Codec for Mutating {
        fn id(&self) -> NonZeroU16 {
            NonZeroU16::MAX
        }

        fn encode(&self, payload: &[&[u8]], _: &mut Vec<u8>) -> bool {
            // A State ends with the field that has the group's number.
            let group = payload.last().and_then(|part| part.last()).copied();
            if let (Some(log), Some(last)) =
                (self.log.get(), std::mem::replace(&mut *self.last.lock(), group))
            {
                let mut batch = log.batch();
                let state = log.group(last.into()).unwrap().state().unwrap();
                let field = Field::ALL[8];
                let index = state.get(field).map_or(1, |(at, _)| at.index + 1);
                batch.set(last.into(), field, Position { index, term: 0 }, &[]).unwrap();
                drop(log.submit(batch).unwrap());
            }
            false
        }

        fn decode(&self, _: &[u8], _: usize, _: &mut Vec<u8>) -> Result<(), DecodeError> {
            unreachable!("nothing was encoded")
        }
    }

    #[test]
    fn constantly_changing_states_are_still_relocated() {
        let dir = tempfile::tempdir().unwrap();
        let codec = Arc::new(Mutating::default());
        let options = Options::new().segment_size(64 << 10).codec(codec.clone());
        let log = GroupOptions::new().wal(options).open(dir.path()).unwrap();
        for group in 0..20u8 {
            let mut batch = log.batch();
            let state = State::new().with(Field::ALL[11], Position::default(), &[group]);
            batch.create_group(group.into(), None, state).unwrap();
            log.commit(batch).unwrap();
        }
        // Afterwards the States are the only live records in the sealed segments.
        let other = log.create_group(99, None).unwrap();
        (0..10).for_each(|_| assert!(other.append(&[[7; 30_000]]).unwrap().1.wait().is_ok()));
        let mut batch = log.batch();
        batch.purge(99, other.last().unwrap().unwrap()).unwrap();
        log.commit(batch).unwrap();
        assert!(codec.log.set(log.clone()).is_ok());
        let (done, is_done) = channel();
        std::thread::spawn(move || drop(done.send(log.purge())));
        let purged = is_done.recv_timeout(Duration::from_secs(30)).expect("the purge does not end").unwrap();
        assert!(purged.states_rewritten >= 20);
    }
}
