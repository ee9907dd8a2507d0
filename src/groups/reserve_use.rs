//! Applies [the rule of the reserve](super::reserve_rule) to the writes of a log.
//!
//! Most decisions need only running totals, because the reserve stays above its floor. Below the
//! floor, the rule needs a [`LiveBound`]. That is computed once, and again only if it would refuse
//! a batch although the log has changed since.

use std::io;
use std::sync::Arc;

use super::codec::StateKind;
use super::codec::key_record::{KeyAction, KeyKind};
use super::live_bound::{LiveBound, replaced_keys};
use super::reserve_ledger::Claim;
use super::reserve_rule::{Contents, Outlook, Purpose, Reserve, Segment, Write, block_of, blocks_of};
use super::staged::Staged;
use super::store::Store;
use super::summary::changes::Change;
use crate::util::mutant::mutant;
use crate::{Error as LogError, Lsn};

/// The largest field value or key record, in bytes, that a batch may write and still use the
/// reserve (the disk space that the log sets aside so that it can free segments on a full disk).
pub(super) const SMALL: usize = 1 << 10;

/// Why a batch asks for the reserve on a full disk. A batch with new data never gets it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReserveUse {
    Never,
    /// Only if the batch drops entries, keys or groups.
    IfFreeing,
    /// The batch lets the application drop data, but may be repeated without end.
    Repeatable,
    /// The application must write the batch before it can drop data, and needs it only once while
    /// the disk is full.
    Precondition,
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
            ReserveUse::IfFreeing | ReserveUse::Repeatable if frees_space(staged) => Purpose::Drops,
            ReserveUse::Repeatable if is_bookkeeping(staged) => {
                mutant!(Purpose::Repeats, PositionsSpendReserve => Purpose::Prepares)
            }
            ReserveUse::Precondition if is_bookkeeping(staged) => Purpose::Prepares,
            _ => return Decision::Ordinary,
        };
        let block = block_of(staged.records.size_in_log());
        decide(store, Write { purpose, bytes: block, block }, Some(staged))
    }
}

/// Decides on a batch that may be too large for the log, and will be submitted in parts.
pub(super) fn decide_for_parts<'a>(store: &'a Store, staged: &Staged) -> Decision<'a> {
    let size = staged.records.size_in_log();
    let write = Write { purpose: Purpose::Drops, bytes: blocks_of(size), block: block_of(size) };
    decide(store, write, Some(staged))
}

/// Decides on a write that applies `staged`, or that drops nothing.
pub(super) fn decide<'a>(store: &'a Store, write: Write, staged: Option<&Staged>) -> Decision<'a> {
    // Admission also exempts a batch from backpressure, which it should get on any other disk.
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
    let contents = store.groups.contents();
    let remaining = contents_after(store, staged);
    let admits = |bound: &LiveBound| {
        let mut before = bound.before(wal);
        let mut after = mutant!(bound.after(wal, &store.groups, staged), BatchUncounted => before.clone());
        keep_relocatable(store, &mut before);
        keep_relocatable(store, &mut after);
        // An old bound overstates the shortfall, which would excuse too much.
        let mut before = Some(Outlook { contents, segments: &before });
        if !bound.is_current(wal) {
            before = None;
        }
        reserve.admits(write, before, Outlook { contents: remaining, segments: &after })
    };
    if let Some(known) = store.reserve.bound().filter(|known| known.is_valid(wal)) {
        let piece = admits(&known);
        if piece.is_some() || known.is_current(wal) {
            return piece;
        }
    }
    admits(&new_bound(store))
}

fn new_bound(store: &Store) -> Arc<LiveBound> {
    let bound = Arc::new(LiveBound::of(&store.wal, &store.groups));
    store.reserve.set_bound(Some(Arc::clone(&bound)));
    bound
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
    Reserve { level: space.file, target: space.target.max(space.file), in_piece: space.in_segment, segment }
}

/// Calls `write` with disk space that the log takes from its spare files, or from the part of the
/// reserve above the floor. Returns `None` if there is none.
pub(super) fn with_borrowed_space<T>(
    store: &Store,
    write: impl FnOnce() -> T,
) -> Result<Option<T>, LogError> {
    store.wal.refill_reserve()?;
    let reserve = reserve_of(store);
    // Another program may take what is lent, so lend at most half.
    let kept = reserve.lowest_level(store.groups.contents()).max(reserve.level / 2);
    store.wal.with_borrowed_space(kept, write)
}

/// Adds to the error of a batch that was refused on a full disk what the application must do.
pub(super) fn explain(store: &Store, error: LogError) -> LogError {
    const MAX_NAMED: usize = 10;
    let LogError::Io { op, path, source } = &error else { return error };
    let bound = store.reserve.bound().unwrap_or_else(|| new_bound(store));
    let holders = bound.holders();
    let named: Vec<String> = holders.iter().take(MAX_NAMED).map(u64::to_string).collect();
    let named = named.join(", ");
    let held = match holders.len() {
        0 => "by no group".to_owned(),
        1 => format!("by group {named}"),
        2..=MAX_NAMED => format!("by groups {named}"),
        count => format!("by groups {named} and {} more", count - MAX_NAMED),
    };
    let message = format!(
        "{source}, and the rest of the reserve is needed to free a segment. Purge, and repeat the write. If it is \
         refused again, drop more in the same commit: the oldest segment is held {held}"
    );
    LogError::io(op, path, io::Error::new(source.kind(), message))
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
