//! The keys in a relocation batch.
//!
//! A key is rewritten from its value in memory, so a corrupt record of it pins nothing.
//!
//! # Why a deleted key never returns
//!
//! 1. A relocated record is admitted, under the commit lock, only while its key still has the
//!    record that was listed. So no record of a key's value follows the delete of that key, or the
//!    removal of its group, unless the application has put the key again.
//! 2. Segments are released oldest first, and the superblock records the new oldest segment before
//!    any file is touched. So replay sees a delete whenever it sees an earlier put of that key,
//!    even after a crash during a purge. A backup and a restore also have a contiguous range of the
//!    log.
//!
//! A delete record is therefore never live, and is never relocated.

use std::ops::Range;
use std::sync::Arc;

use crate::groups::codec::key_record::{KeyAction, KeyKind, KeyRecord};
use crate::groups::codec::{Kind, label};
use crate::groups::index::location::RecordLocation;
use crate::groups::staged::push_key;
use crate::groups::summary::changes::Changes;
use crate::groups::table::shared_group::SharedGroup;
use crate::groups::types::error::Error;
use crate::groups::types::key_types::KeyScope;
use crate::groups::types::position::Position;
use crate::wal::segment::SegmentReader;
use crate::{Batch, Label, Lsn, Placement, Record, StoredRecord};

/// A key whose record is to be rewritten.
pub(super) struct LiveKey {
    scope: KeyScope,
    holder: Arc<SharedGroup>,
    key: Box<[u8]>,
    /// The key's record when it was listed.
    from: RecordLocation,
    /// That record, if it is to be copied as it is.
    stored: Option<StoredRecord>,
}

impl LiveKey {
    /// The keys of `scope`, which `holder` has, whose records are in this part of the log.
    pub(super) fn within(scope: KeyScope, holder: &Arc<SharedGroup>, lsns: &Range<Lsn>) -> Vec<LiveKey> {
        let mut live = Vec::new();
        if holder.contents.read().keys.totals().all(|(lowest, _)| lowest >= lsns.end) {
            return live;
        }
        holder.for_each_key(|key, from| {
            if lsns.contains(&from.lsn) {
                live.push(LiveKey { scope, holder: Arc::clone(holder), key: key.into(), from, stored: None });
            }
        });
        live
    }

    /// The size of the key's present record.
    pub(super) fn bytes(&self) -> u64 {
        self.from.bytes.into()
    }

    /// Copies the key's record as it is stored, if `is_wanted` says so. An unreadable record is
    /// rewritten from memory, like any other.
    pub(super) fn copy_if(&mut self, segment: &SegmentReader, is_wanted: impl FnOnce(&Record) -> bool) {
        let Ok(stored) = segment.read_stored(self.from.lsn) else { return };
        if segment.decode(stored.clone()).is_ok_and(|record| is_wanted(&record)) {
            self.stored = segment.relabelled(&stored, self.label());
        }
    }

    fn label(&self) -> Label {
        let (kind, stream) = KeyKind::with_stream(KeyAction::Relocate, self.scope);
        label(Kind::Key(kind), stream, Position::default())
    }

    /// Whether the key keeps its stored form, which may be plain text.
    pub(super) fn is_copied(&self) -> bool {
        self.stored.is_some()
    }

    /// The error for a key whose record the log has refused as too large.
    pub(super) fn not_relocated(&self, source: crate::Error) -> Error {
        Error::KeyNotRelocated { scope: self.scope, key: self.key.to_vec(), source: Box::new(source) }
    }

    /// Frames the key, unless it has been rewritten or deleted since it was listed.
    pub(super) fn frame(&self, batch: &mut Batch, changes: &mut Changes) -> Option<FramedKey<'_>> {
        let contents = self.holder.contents.read();
        let value = contents.keys.get(&self.key).filter(|stored| stored.record == self.from)?.value.to_vec();
        // Framing runs the application's codec, which must not find the group locked.
        drop(contents);
        let content = KeyRecord { key: &self.key, value: Some(&value) };
        let record = match &self.stored {
            None => push_key(batch, changes, self.scope, KeyAction::Relocate, content),
            Some(stored) => {
                let (kind, stream) = KeyKind::with_stream(KeyAction::Relocate, self.scope);
                let at = batch.push_stored(self.label(), stored, None);
                let record = RecordLocation::last_of(batch, at);
                changes.push_key(stream, kind, record, content);
                record
            }
        };
        Some(FramedKey { live: self, record })
    }
}

/// A key that has been framed for relocation.
pub(super) struct FramedKey<'a> {
    live: &'a LiveKey,
    record: RecordLocation,
}

impl FramedKey<'_> {
    pub(super) fn is_current(&self) -> bool {
        let LiveKey { holder, key, from, .. } = self.live;
        holder.contents.read().keys.get(key).is_some_and(|stored| stored.record == *from)
    }

    /// Updates the key's location after the batch has been assigned its LSN.
    pub(super) fn note(&self, at: &Placement) {
        let mut contents = self.live.holder.contents.write();
        contents.keys.enter_segment(at.segment_start());
        contents.keys.relocate(&self.live.key, self.record.placed(at.lsn()));
    }
}
