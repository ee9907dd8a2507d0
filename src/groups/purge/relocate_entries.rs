//! The entries in a relocation batch.
//!
//! # Why a relocated entry is correct
//!
//! When a relocated entry (i, t) is assigned its LSN, the commit path checks that the group still
//! has entry i at the LSN that was read. The record therefore states a fact about its own LSN: *at
//! this point the group has entry i with term t and this payload.* It changes only the entry's
//! location. It need not name the incarnation of the group, because it lies between the records
//! that create and remove the group.
//!
//! Replay sees the log from an LSN B on. Everything below B was released, and B is never above a
//! live record. At any LSN L, call an entry *held* if replay has it at L, and *true* if the group
//! had it when L was written.
//!
//! 1. *Every held entry is true.* An entry is held because of a record at or above B. Any record
//!    that ended it (an append or truncation at or below its index, a purge, a reset, a removal)
//!    lies above that record, so replay saw it too. A relocated record adds only an entry that is
//!    true at its LSN.
//! 2. *Every true entry whose newest record is at or above B is held,* by the same argument from
//!    that record on.
//! 3. So at a relocated (i, t), either (i, t) is held, or nothing is held at i because the previous
//!    record of the entry was in a released segment. Another term at i is impossible and is
//!    reported as a contradiction.
//! 4. At the end of the log, every true entry has its newest record at or above B, by the choice of
//!    B. So every group is complete unless acknowledged data is missing. Before the end there may
//!    be gaps.
//!
//! A crash before the relocating batch is durable leaves the old record in place, because a release
//! waits until everything submitted is durable. A crash after it leaves both records, and the newer
//! one wins, as it does in memory. The same holds for an entry that is relocated several times. An
//! append that overwrites a relocated entry lies above it, and replaces it in replay like any other
//! entry.
//!
//! # Why a relocated entry fits
//!
//! The payload is decoded and re-encoded with the current codec, so that a log can migrate away
//! from an old codec. That can make the record, and so the batch, larger, and the record size limit
//! may have been lowered. A batch that is rejected as too large is therefore split in half, and a
//! single entry is copied in its stored form, which fitted before. An entry that exceeds the
//! current decoding limit is copied in the same way. It can fail to fit only if the segment size
//! has been reduced. Four extra bytes hold the original append time; an entry that fits only
//! without them is treated as appended now.

use std::ops::Range;
use std::sync::Arc;

use crate::format::record::DATE;
use crate::groups::codec::tombstone::Tombstone;
use crate::groups::codec::{Kind, label};
use crate::groups::index::Written;
use crate::groups::index::location::RecordLocation;
use crate::groups::summary::changes::{Change, Changes};
use crate::groups::table::shared_group::SharedGroup;
use crate::groups::types::position::Position;
use crate::groups::types::state::EntryKind;
use crate::wal::segment::SegmentReader;
use crate::{Batch, Error as LogError, Lsn, Placement, Record, StoredRecord};

/// An entry being relocated.
pub(super) struct Piece {
    pub(super) group: Arc<SharedGroup>,
    pub(super) index: u64,
    pub(super) term: u64,
    pub(super) kind: EntryKind,
    /// The entry's LSN when it was read.
    pub(super) from: Lsn,
    /// The entry's append time; `None` if the log's format has no times, or the record fits only
    /// without one.
    pub(super) date: Option<u32>,
    pub(super) content: Content,
}

/// How an entry is rewritten.
pub(super) enum Content {
    /// Re-encoded with the current codec.
    Decoded(Record),
    /// As stored, because it does not fit otherwise or cannot be decoded.
    Stored(StoredRecord),
    /// The record is unreadable, so a placeholder is written instead: see
    /// [`salvage`](super::salvage).
    Tombstone { body: Tombstone, is_new: bool },
}

impl Content {
    pub(super) fn of(segment: &SegmentReader, record: StoredRecord) -> Content {
        // Decoding fails for a record that was written with another codec, key or size limit. The
        // stored bytes are intact, so copying them loses nothing.
        Content::decoded(segment, record.clone()).unwrap_or(Content::Stored(record))
    }

    pub(super) fn decoded(segment: &SegmentReader, record: StoredRecord) -> Result<Content, LogError> {
        match record.tombstone_body().and_then(|body| Tombstone::decode(body).ok()) {
            Some(body) => Ok(Content::Tombstone { body, is_new: false }),
            None => segment.decode(record).map(Content::Decoded),
        }
    }

    fn tombstone(&self) -> Option<Tombstone> {
        if let Content::Tombstone { body, .. } = self { Some(*body) } else { None }
    }

    /// Estimated size of the rewritten record, decoded and encoded again, possibly with another
    /// codec. The exact size is known when it is framed.
    pub(super) fn likely_bytes(&self) -> u64 {
        let payload = match self {
            Content::Decoded(record) => (record.payload().len() as u64).max(record.stored_len().into()),
            Content::Stored(record) => record.bytes().len() as u64,
            Content::Tombstone { body, .. } => body.encode().len() as u64,
        };
        Batch::record_size(payload + DATE as u64, true)
    }

    /// The size of the rewritten record if it has no time, and the codec is the same.
    pub(super) fn stored_bytes(&self) -> u64 {
        match self {
            Content::Decoded(record) => Batch::record_size(record.stored_len().into(), true),
            Content::Stored(_) | Content::Tombstone { .. } => self.likely_bytes(),
        }
    }
}

pub(super) struct LiveEntry {
    pub(super) index: u64,
    pub(super) term: u64,
    pub(super) lsn: Lsn,
}

/// The entries that a group has in this part of the log, ascending by index.
pub(super) fn live_entries(group: &SharedGroup, lsns: &Range<Lsn>) -> Vec<LiveEntry> {
    let contents = group.contents.read();
    if contents.gone {
        return Vec::new();
    }
    let found = contents.positions.within(lsns).into_iter();
    found
        .filter_map(|(index, lsn)| Some(LiveEntry { index, term: contents.terms.get(index)?, lsn }))
        .collect()
}

pub(super) fn frame(batch: &mut Batch, changes: &mut Changes, piece: &Piece) -> RecordLocation {
    let group = piece.group.id;
    let entry = Position { index: piece.index, term: piece.term };
    let label = label(Kind::Relocated(piece.kind), group, entry);
    let at = match (&piece.content, piece.date) {
        (Content::Decoded(record), date) => batch.push_relocated(label, record.payload(), date),
        (Content::Stored(record), date) => batch.push_stored(label, record, date),
        (Content::Tombstone { body, .. }, date) => {
            batch.push_stored(label, &StoredRecord::tombstone(piece.from, &body.encode()), date)
        }
    };
    let record = RecordLocation::last_of(batch, at);
    changes.push(group, &Change::Relocate(entry, record, piece.content.tombstone().map(Arc::new)));
    record
}

pub(super) fn is_current(piece: &Piece) -> bool {
    let contents = piece.group.contents.read();
    !contents.gone && contents.positions.lsn(piece.index) == Some(piece.from)
}

/// Updates the groups' indexes after the batch has been assigned its LSN.
pub(super) fn note(pieces: &[Piece], records: &[RecordLocation], at: &Placement) {
    let mut rest = pieces.iter().zip(records).peekable();
    while let Some((first, _)) = rest.peek().copied() {
        let mut written = Vec::new();
        let mut contents = first.group.contents.write();
        while let Some((piece, record)) = rest.next_if(|(piece, _)| Arc::ptr_eq(&piece.group, &first.group)) {
            let RecordLocation { lsn, bytes } = record.placed(at.lsn());
            written.push(Written { index: piece.index, lsn, size: bytes });
            if let Some(body) = piece.content.tombstone() {
                contents.tombstones.insert(piece.index, lsn, body);
            }
        }
        contents.relocate(&written);
    }
}
