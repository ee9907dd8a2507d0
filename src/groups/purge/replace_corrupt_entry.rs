//! Replaces an unreadable entry by relocating an intact copy of it.
//!
//! The new record is an ordinary relocated entry, so [`relocate`](super::relocate) has the argument
//! for crashes and concurrent changes. It is admitted only while the group still has the entry at
//! the LSN that was examined. A concurrent purge therefore needs no lock: one of the two rewrites
//! wins, and if that is a tombstone, the replacement starts again.
//!
//! If the corrupt record is in the active segment, the replacement begins a new one. The corrupt
//! segment then gets its footer, and can be freed.
//!
//! # Checks of a replacement
//!
//! | survives | must match |
//! |---|---|
//! | the footer, or the index in memory | group, index and term |
//! | the record's header | also kind, length and checksum |
//! | the next header or the block's end | also an upper bound of the length |
//!
//! The checksum cannot be compared if the record is encrypted, if its codec is randomized, or if it
//! was relocated and has lost the append time that its checksum includes.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::relocate::{Relocation, earlier_times};
use crate::format::encrypted;
use crate::format::record::{DATE, RecordHeader};
use crate::groups::codec::tombstone::Tombstone;
use crate::groups::store::Store;
use crate::groups::store::read::{entry_kind, read_original};
use crate::groups::table::shared_group::{GroupContents, SharedGroup};
use crate::groups::types::error::{Error, Result};
use crate::groups::types::position::Position;
use crate::groups::types::state::EntryKind;
use crate::util::clock::seconds;
use crate::util::trace::event;
use crate::wal::segment::{Remains, SegmentReader};
use crate::{Batch, Codec, Error as LogError, Lsn, SegmentId, StoredRecord, Wal};

/// No record was written before this Unix time, so a lower timestamp must be corrupt.
const EARLIEST_DATE: u32 = 1_700_000_000;

/// The surviving part of an entry's record.
pub(in crate::groups) enum Original {
    Intact(EntryKind, StoredRecord),
    /// Only the header is intact. The second value is the record's append time, unverified.
    Header(RecordHeader, u32),
    /// Not even the header is intact. Holds an upper bound of the stored length, or `None` if it
    /// has not been computed.
    Nothing(Option<u64>),
}

impl Original {
    /// Examines an entry whose record, or whose `tombstone`, is at `lsn` in `segment`.
    pub(in crate::groups) fn of(
        (segment, lsn): (&SegmentReader, Lsn),
        group: u64,
        at: Position,
        tombstone: Option<Tombstone>,
    ) -> Self {
        let kind_of = |label| entry_kind(label, group, at.index, at.term);
        if let Some(tombstone) = tombstone {
            let label = segment.head(lsn).ok().and_then(|head| head.label);
            return match tombstone.header(label) {
                Ok((header, date)) => Original::Header(header, date),
                Err(max_len) => Original::Nothing(Some(max_len)),
            };
        }
        let remains = match segment.read_stored(lsn) {
            Ok(record) if kind_of(record.label()).is_some() => Remains::Intact(record),
            _ => segment.remains(lsn, |label| kind_of(label).is_some()),
        };
        match remains {
            Remains::Intact(record) => Original::Intact(kind_of(record.label()).unwrap_or_default(), record),
            Remains::Header(header, date) => Original::Header(header, date),
            Remains::Nothing => Original::Nothing(None),
        }
    }

    /// Checks a replacement for the record at `lsn`. The error says what differs.
    pub(in crate::groups) fn check(
        &self,
        (segment, lsn): (&SegmentReader, Lsn),
        kind: EntryKind,
        payload: &[u8],
    ) -> Result<(), &'static str> {
        let encode = |codec: &Arc<dyn Codec>| {
            let mut stored = Vec::new();
            codec.encode(&[payload], &mut stored).then_some(stored)
        };
        let codecs = segment.decoder.codecs();
        let (header, date) = match self {
            Original::Intact(..) => return Ok(()),
            Original::Header(header, date) => (header, *date),
            Original::Nothing(bound) => {
                // A corrupt summary may have supplied the LSN, and then the LSN gives no bound on
                // the length.
                let measure = || segment.summary().map(|_| segment.max_payload_len(lsn, segment.end_lsn()));
                let fits = |stored: &[u8], most| stored.len() as u64 <= most;
                let fits_encoded = |most| codecs.iter().filter_map(encode).any(|stored| fits(&stored, most));
                let may_be_it =
                    bound.or_else(measure).is_none_or(|most| fits(payload, most) || fits_encoded(most));
                return if may_be_it { Ok(()) } else { Err("it is longer than the original") };
            }
        };
        if header.label.is_some_and(|l| entry_kind(Some(l), l.stream, l.sequence, l.extra) != Some(kind)) {
            return Err("its kind differs from the original's");
        }
        if header.codec == Some(encrypted::CODEC) && !segment.decoder.has_own_codec(encrypted::CODEC) {
            // The corrupt envelope cannot be trusted to name the codec that preceded the
            // encryption.
            let overhead = encrypted::OVERHEAD + if header.dated { DATE } else { 0 };
            let has_length = |content: &[u8]| content.len() + overhead == header.payload_len as usize;
            let may_be_it =
                has_length(payload) || codecs.iter().filter_map(encode).any(|encoded| has_length(&encoded));
            return if may_be_it { Ok(()) } else { Err("its length differs from the original's") };
        }
        let mut encoded = None;
        let mut is_randomized = false;
        if let Some(id) = header.codec {
            let codec = codecs.iter().find(|codec| codec.id() == id);
            let codec = codec.ok_or("the log was opened without the original's codec")?;
            encoded = encode(codec);
            is_randomized = encoded != encode(codec);
        }
        let stored = encoded.as_deref().unwrap_or(payload);
        if stored.len() + if header.dated { DATE } else { 0 } != header.payload_len as usize {
            return Err("its length differs from the original's");
        }
        match is_randomized || has_checksum(stored, header, date, segment.last_time()) {
            true => Ok(()),
            false => Err("its checksum differs from the original's"),
        }
    }
}

/// Whether `stored` has the header's checksum, as far as that can be told. One byte of `date` may
/// be corrupt. `latest` is the time of the segment's last block, or 0.
fn has_checksum(stored: &[u8], header: &RecordHeader, date: u32, latest: u32) -> bool {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(stored);
    if !header.dated {
        return hasher.finalize() == header.payload_crc;
    }
    let matches = |date: u32| {
        let mut hasher = hasher.clone();
        hasher.update(&date.to_le_bytes());
        hasher.finalize() == header.payload_crc
    };
    let is_lost = date < EARLIEST_DATE || (latest > 0 && date > latest);
    is_lost || (0..4).any(|byte| (0..256).any(|flips| matches(date ^ (flips << (8 * byte)))))
}

/// The result of an attempt to rewrite an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rewrite {
    /// The new record is submitted.
    Submitted,
    /// The entry is intact.
    NotNeeded,
    /// The log has no intact copy, and none was given.
    NeedsCopy,
}

/// Rewrites a corrupt entry: from the log's own record if that can be read again or corrected, and
/// otherwise from `copy`. Does not wait for the write.
pub(in crate::groups) fn rewrite(
    store: &Store,
    group: &Arc<SharedGroup>,
    at: Position,
    copy: Option<(EntryKind, &[u8])>,
) -> Result<Rewrite> {
    let wal = &store.wal;
    let known = &store.groups.corrupt;
    let index = at.index;
    let mut epoch = wal.shrink_epoch();
    loop {
        let contents = group.contents.read();
        let (entry, lsn) = look_up(group.id, &contents, at)?;
        let tombstone = contents.tombstone(index);
        let summary = contents.positions.summarized_in(index);
        drop(contents);
        let segments = wal.segments();
        let holder = segments.iter().rfind(|s| s.first_lsn <= summary.unwrap_or(lsn));
        let segment = match holder.map(|s| wal.segment_reader(s.id)) {
            Some(Ok(segment)) => segment.unmapped()?,
            // A purge has moved the entry.
            _ if group.contents.read().lsn(index) != Some(lsn) => continue,
            _ => return Err(LogError::Released { lsn, first: wal.first_lsn() }.into()),
        };
        if wal.has_shrunk_since(&mut epoch) {
            continue;
        }
        if tombstone.is_none() && summary.is_none() && lsn >= segment.end_lsn() {
            // The record is not durable yet, so it is read from memory.
            wal.read(lsn)?;
            known.remove_entry(group.id, index);
            return Ok(Rewrite::NotNeeded);
        }
        let restored = tombstone.and_then(|tombstone| from_quarantine(store, &tombstone, group.id, entry));
        let is_suspect = tombstone.is_some() || !known.entries(group, index..index + 1, 1).is_empty();
        let original = restored.unwrap_or_else(|| Original::of((&segment, lsn), group.id, entry, tombstone));
        let (kind, record) = match (original, copy) {
            (Original::Intact(..), _) if !is_suspect && segment.head(lsn).is_ok() => {
                return Ok(Rewrite::NotNeeded);
            }
            (Original::Intact(kind, record), _) => (kind, record),
            (_, None) => return Ok(Rewrite::NeedsCopy),
            (original, Some((kind, payload))) => {
                let checked = original.check((&segment, lsn), kind, payload);
                checked.map_err(|why| Error::WrongReplacement { group: group.id, index, why })?;
                // This record has no LSN, so relocation cannot fall back on reading it.
                let bytes = Bytes::copy_from_slice(payload);
                (kind, StoredRecord { lsn: Lsn::MAX, label: None, codec: None, bytes, date: None })
            }
        };
        let earlier = earlier_times(wal, &segments);
        let date = replacement_date(wal, &earlier, &segment, tombstone.map(|_| lsn));
        if tombstone.is_none() {
            // A segment cannot have both an entry and its relocated copy.
            wal.retire_segment(segment.id());
        }
        if Relocation::new(store, &earlier, 0).one(group, entry, (&segment, lsn), (kind, record), date)? {
            if tombstone.is_none() {
                known.free_segments_below(segment.end_lsn());
            }
            known.remove_entry(group.id, index);
            known.replaced.add(1);
            store.groups.list_unreadable(None);
            event!(info, target: "seawall::groups", group = group.id, index = index, "replaced a corrupt entry");
            return Ok(Rewrite::Submitted);
        }
    }
}

/// The append time of a replacement for an entry in `segment`, or for the tombstone at this LSN. It
/// must not be too early, because retention drops entries by age.
fn replacement_date(
    wal: &Wal,
    earlier: &BTreeMap<SegmentId, u32>,
    segment: &SegmentReader,
    tombstone: Option<Lsn>,
) -> Option<u32> {
    let of_tombstone = tombstone.and_then(|lsn| wal.date_in(lsn).ok()?).map(seconds);
    let of_segment = Some(segment.last_time()).filter(|time| *time > 0);
    let of_segment = of_segment.map(|time| time.max(earlier.get(&segment.id()).copied().unwrap_or(0)));
    wal.present().map(|present| of_tombstone.or(of_segment).unwrap_or(present))
}

/// The entry that `tombstone` replaced, if its record in the quarantined file is readable again.
fn from_quarantine(store: &Store, tombstone: &Tombstone, group: u64, entry: Position) -> Option<Original> {
    let (_, record) = read_original(store, tombstone).ok()?;
    Some(Original::Intact(entry_kind(record.label(), group, entry.index, entry.term)?, record))
}

/// Seals a segment that is still active, so that it gets a footer and can be freed even if the log
/// is idle. A new segment needs a record, and repeating a group's State or a key changes nothing.
pub(in crate::groups) fn seal(store: &Store, segment: SegmentId) -> Result<()> {
    store.wal.retire_segment(segment);
    let state_of = |group: Arc<SharedGroup>| {
        let lsn = group.contents.read().record?.lsn;
        Some((group, lsn))
    };
    let earlier = BTreeMap::new();
    let relocation = Relocation::new(store, &earlier, 0);
    match store.groups.all().into_iter().find_map(state_of) {
        Some((group, lsn)) => relocation.one_state(group, lsn)?,
        None => relocation.one_log_key()?,
    }
    store.wal.commit(Batch::new())?;
    Ok(())
}

/// The position and LSN of the group's entry at `at.index`, which must have the term `at.term`.
fn look_up(group: u64, contents: &GroupContents, at: Position) -> Result<(Position, Lsn)> {
    let Position { index, term } = at;
    let first = contents.first_index();
    match contents.term(index).zip(contents.lsn(index)) {
        _ if contents.gone => Err(Error::NoSuchGroup { group }),
        None if index < first => Err(Error::BelowFirst { group, index, first }),
        None => Err(Error::Gap { group, index, expected: contents.end_index() }),
        Some((expected, _)) if term != expected => Err(Error::TermMismatch { group, index, term, expected }),
        Some((term, lsn)) => Ok((Position { index, term }, lsn)),
    }
}
