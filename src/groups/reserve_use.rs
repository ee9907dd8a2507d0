//! Applies [the rule of the reserve](super::reserve_rule) to the writes of a log.
//!
//! Most decisions need only running totals, because the reserve stays above its floor. Below the
//! floor, the rule needs a [`LiveBound`]. The ledger keeps that up to date, so a decision visits only
//! the groups that have changed.

use std::io;

use super::codec::StateKind;
use super::codec::key_record::{KeyAction, KeyKind};
use super::live_bound::{LiveBound, replaced_keys};
use super::reserve_ledger::Claim;
use super::reserve_rule::{Contents, Outlook, Purpose, Reserve, Segment, Write, block_of, blocks_of};
use super::staged::{InBatch, Staged};
use super::store::Store;
use super::summary::changes::Change;
use crate::util::mutant::mutant;
use crate::{Error as LogError, Lsn};

/// The largest field value or key record, in bytes, that a batch may write and still use the
/// reserve (the disk space that the log sets aside so that it can free segments on a full disk).
pub(super) const SMALL: usize = 1 << 10;

/// The size up to which a snapshot can count on a loan from the reserve, in bytes.
pub(crate) const SMALL_SNAPSHOT: usize = 64 << 10;

/// Why a batch asks for the reserve on a full disk. A batch with new entries does not ask.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReserveUse {
    Never,
    /// Only if the batch drops entries, keys or groups.
    IfFreeing,
    /// Also if it only stores small values that let the application drop data.
    Bookkeeping(Purpose),
    /// The batch appends a snapshot, which lets the application drop data.
    Snapshot(Purpose),
    /// The batch is a part of one that the rule has admitted.
    Admitted,
}

/// The answer to a batch.
pub(super) enum Decision<'a> {
    /// The batch does not ask for the reserve.
    Ordinary,
    /// Keep the claim until the batch is submitted.
    Admitted(Option<Claim<'a>>),
    /// The batch may use ordinary space only.
    Refused,
}

impl ReserveUse {
    pub(super) fn decide<'a>(self, store: &'a Store, staged: &Staged) -> Decision<'a> {
        let purpose = match self {
            ReserveUse::Admitted => return Decision::Admitted(None),
            ReserveUse::Snapshot(purpose) => purpose,
            ReserveUse::Bookkeeping(Purpose::Final) if is_bookkeeping(staged) => Purpose::Final,
            ReserveUse::IfFreeing | ReserveUse::Bookkeeping(_) if frees_space(staged) => {
                purpose_of_drop(staged)
            }
            ReserveUse::Bookkeeping(purpose) if is_bookkeeping(staged) => {
                mutant!(purpose, PositionsSpendReserve => Purpose::Final)
            }
            _ => return Decision::Ordinary,
        };
        let block = block_of(staged.records.size_in_log());
        decide(store, Write { purpose, bytes: block, block }, Some(staged))
    }
}

/// Decides on a batch that may be too large for the log, and will be submitted in parts.
pub(super) fn decide_for_parts<'a>(store: &'a Store, staged: &Staged) -> Decision<'a> {
    let size = staged.records.size_in_log();
    let write = Write { purpose: purpose_of_drop(staged), bytes: blocks_of(size), block: block_of(size) };
    decide(store, write, Some(staged))
}

/// Decides on a write that applies `staged`, or that drops nothing.
pub(super) fn decide<'a>(store: &'a Store, write: Write, staged: Option<&Staged>) -> Decision<'a> {
    // A whole reserve pays for the first write that finds the disk full.
    if mutant!(!store.wal.may_be_full(), ReserveHeadroom => true) {
        store.wal.size_next_piece(0);
        return Decision::Admitted(None);
    }
    let claim = store.reserve.claim(write.bytes);
    let reserve = reserve_of(store).without(claim.earlier);
    let contents = store.groups.contents();
    let mut piece = reserve.admits(write, None, Outlook { contents, segments: &[] });
    // Unless the disk is known to be full, the batch tries ordinary space before the costly part.
    if let Some(staged) = staged
        && store.wal.is_disk_full()
    {
        if piece.is_none() {
            piece = admits_below_floor(store, reserve, write, staged);
        }
        store.reserve.set_refused(if piece.is_some() { 0 } else { write.bytes });
    }
    let Some(capacity) = piece else { return Decision::Refused };
    store.wal.size_next_piece(capacity);
    Decision::Admitted(Some(claim))
}

fn admits_below_floor(store: &Store, reserve: Reserve, write: Write, staged: &Staged) -> Option<u64> {
    let wal = &store.wal;
    let (mut before, mut after) = with_bound(store, |bound| {
        let after = mutant!(bound.after(wal, &store.groups, staged), BatchUncounted => bound.before(wal));
        (bound.before(wal), after)
    });
    keep_relocatable(store, &mut before);
    keep_relocatable(store, &mut after);
    let before = Outlook { contents: store.groups.contents(), segments: &before };
    reserve.admits(write, Some(before), Outlook { contents: contents_after(store, staged), segments: &after })
}

fn with_bound<T>(store: &Store, read: impl FnOnce(&LiveBound) -> T) -> T {
    store.reserve.with_bound(&store.wal, &store.groups, read)
}

/// Computes the bound ahead of the commits that free space, if the disk is full.
pub(super) fn prepare_bound(store: &Store) {
    if store.wal.is_disk_full() && !store.reserve.has_bound() {
        with_bound(store, |_| ());
    }
}

/// If relocation is turned off, a purge stops at the first segment with a live record.
pub(super) fn keep_relocatable(store: &Store, segments: &mut Vec<Segment>) {
    if store.limits.relocate == 0 {
        segments.truncate(segments.iter().take_while(|segment| segment.live == 0).count());
    }
}

/// The log's totals without the groups and keys that the batch removes.
fn contents_after(store: &Store, staged: &Staged) -> Contents {
    let mut after = store.groups.contents();
    let mut keys = replaced_keys(&store.groups.log_keys().contents.read(), staged.log_key_changes(Lsn::ZERO));
    for in_batch in staged.groups().iter().filter(|in_batch| in_batch.created.is_none()) {
        let group = in_batch.draft.group.contents.read();
        if in_batch.draft.is_removed() {
            after.groups = after.groups.saturating_sub(1);
            after.state_bytes = after.state_bytes.saturating_sub(group.state_bytes());
            after.key_bytes = after.key_bytes.saturating_sub(group.keys.size());
        } else {
            keys.extend(replaced_keys(&group, staged.changes_of(in_batch)));
        }
    }
    let replaced: u64 = keys.iter().map(|record| u64::from(record.bytes)).sum();
    after.key_bytes = after.key_bytes.saturating_sub(replaced) + staged.put_bytes();
    after
}

pub(super) fn reserve_of(store: &Store) -> Reserve {
    let space = store.wal.reserve_space();
    let segment = store.wal.segments().iter().map(|segment| segment.file_bytes).max().unwrap_or(0);
    let log_len = store.wal.next_lsn().distance_from(store.wal.first_lsn()).unwrap_or(0);
    let target = space.target.max(space.file);
    Reserve { level: space.file, target, in_piece: space.in_segment, segment, log_len }
}

/// Calls `write`, which writes a file of about `file_bytes`, with disk space from the log's spare
/// files, or from the reserve if the rule admits the file. Returns `None` if there is none.
///
/// `write` must not submit a batch or wait for one.
pub(super) fn with_loan<T>(
    store: &Store,
    purpose: Purpose,
    file_bytes: u64,
    write: impl FnOnce() -> T,
) -> Result<Option<T>, LogError> {
    store.wal.refill_reserve();
    let kept = reserve_of(store).lends(store.groups.contents(), purpose, file_bytes);
    // Concurrent decisions count the lent space as part of the reserve.
    let _claim = kept.map(|_| store.reserve.claim(file_bytes));
    store.wal.lend(kept.unwrap_or(u64::MAX), write)
}

/// Calls `write`, and again with a loan if the disk is full.
pub(super) fn write_snapshot_file<T>(
    store: &Store,
    purpose: Purpose,
    data_len: usize,
    mut write: impl FnMut() -> Result<T, LogError>,
) -> Result<T, LogError> {
    /// The header of a file, with the members of a large group.
    const HEADER: u64 = 256;
    let mut written = write();
    if written.as_ref().is_err_and(LogError::is_full) {
        let purpose = mutant!(purpose, LoansSpendShare => Purpose::Final);
        written = with_loan(store, purpose, block_of(HEADER + data_len as u64), write)?.unwrap_or(written);
    }
    match written {
        // No purge makes the reserve large enough for a large file.
        Err(e) if e.is_full() && data_len <= SMALL_SNAPSHOT => Err(explain(store, e)),
        written => written,
    }
}

/// Adds to the error of a write that was refused on a full disk what the application must do.
pub(super) fn explain(store: &Store, error: LogError) -> LogError {
    let LogError::Io { op, path, source } = &error else { return error };
    let holders = with_bound(store, LiveBound::describe_holders);
    let message = format!(
        "{source}, and the rest of the reserve is needed to free a segment. Purge, and repeat the write. If it is \
         refused again, drop more in the same commit: the oldest segment is held by {holders}"
    );
    LogError::io(op, path, io::Error::new(source.kind(), message))
}

/// A batch that removes a group, or drops its last entry, cannot be repeated for that group.
fn purpose_of_drop(staged: &Staged) -> Purpose {
    let is_emptied = |in_batch: &InBatch| {
        let draft = &in_batch.draft;
        let had_entries = || {
            let contents = draft.group.contents.read();
            contents.end_index() > contents.first_index()
        };
        let ends = draft.ends();
        draft.is_removed() || (ends.last == ends.purged && had_entries())
    };
    let mut changed = staged.groups().iter().filter(|in_batch| in_batch.is_changed());
    if changed.any(is_emptied) { Purpose::Final } else { Purpose::Drops }
}

/// Whether the batch is small, apart from the groups that it creates for consumer positions.
fn is_bookkeeping(staged: &Staged) -> bool {
    staged.changes.iter().all(|(_, change)| match change {
        Change::State(StateKind::Created, record, _) => record.bytes as usize <= SMALL,
        _ => is_small_change(&change),
    })
}

/// Whether the batch is small and frees space.
pub(super) fn frees_space(staged: &Staged) -> bool {
    if !is_small(staged) {
        return false;
    }
    let mut compactions = 0usize;
    let mut puts = 0;
    let mut deletes = 0usize;
    for (_, change) in staged.changes.iter() {
        match change {
            Change::Purge(_) | Change::Remove => compactions += 1,
            Change::Key(KeyKind { action: KeyAction::Delete, .. }, ..) => deletes += 1,
            Change::Key(..) => puts += 1,
            _ => {}
        }
    }
    // An application may record each compaction in a key. Any further key is new data.
    compactions + deletes > 0 && puts <= compactions
}

fn is_small(staged: &Staged) -> bool {
    staged.changes.iter().all(|(_, change)| is_small_change(&change))
}

fn is_small_change(change: &Change<'_>) -> bool {
    match change {
        Change::Purge(_) | Change::Remove | Change::Truncate(_) | Change::State(StateKind::Reset, ..) => true,
        Change::Key(KeyKind { action: KeyAction::Delete, .. }, ..) => true,
        Change::Set(.., bytes) | Change::Key(.., bytes) => bytes.len() <= SMALL,
        Change::Append { .. } | Change::Relocate(..) | Change::State(..) => false,
    }
}
