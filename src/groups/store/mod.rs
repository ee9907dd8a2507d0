//! `Store`: the WAL and the group table, shared by batches, purges and handles.
//!
//! See [ordering](crate::groups#order) for when a batch validates and updates this state.

pub(super) mod batch;
pub(super) mod new_groups;
pub(super) mod read;
pub(super) mod shrinking;
mod submission;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard, RwLock};

use super::codec::LABEL_KINDS;
use super::open::replay::replay;
use super::open::summarizer::GroupSummarizer;
use super::reserve::admission::Admission;
use super::reserve::ledger::ReserveLedger;
use super::staged::Staged;
use super::table::GroupTable;
use super::types::error::{Error, Result};
use super::types::options::PurgeLimits;
use super::types::raft_signature::is_of_raft;
use super::types::state::State;
use crate::util::counter::Counter;
use crate::wal::inner::FoundLog;
use crate::wal::parallel::Cores;
use crate::wal::segment::SegmentReader;
use crate::{Error as LogError, Lsn, Options, Summarizer, Wal};
use new_groups::MarkedApply;
use shrinking::Shrinking;

/// The log and its groups.
#[derive(Debug)]
pub(in crate::groups) struct Store {
    pub(in crate::groups) wal: Wal,
    pub(in crate::groups) groups: Arc<GroupTable>,
    pub(in crate::groups) limits: PurgeLimits,
    pub(in crate::groups) written: BytesWritten,
    pub(in crate::groups) memory: BatchMemory,
    pub(in crate::groups) shrinking: Shrinking,
    pub(in crate::groups) reserve: ReserveLedger,
    pub(in crate::groups) marked_apply: MarkedApply,
    /// An advisory lock with which a batch that keeps losing conflicts pauses other writers. See
    /// [`GroupLog::turnstile`](crate::groups::GroupLog::turnstile).
    pub(in crate::groups) turnstile: RwLock<()>,
    /// Set if the log was opened as a `GroupLog`, and all its groups were Raft's.
    is_raft_directory: AtomicBool,
    /// Held during a purge, because two concurrent purges would relocate the same records.
    purging: Mutex<()>,
}

/// Bytes written since the log was opened.
#[derive(Debug)]
pub(in crate::groups) struct BytesWritten {
    /// The end of the log when it was opened.
    opened_at: Lsn,
    /// Bytes of relocated records.
    pub(in crate::groups) relocated: Counter,
    /// The part of `relocated` that was rewritten for a new encryption key.
    pub(in crate::groups) reencrypted: AtomicU64,
    /// The number of relocation batches that copied a record as it was stored, under its old key.
    pub(in crate::groups) stored_form_batches: AtomicU64,
    /// Bytes of padding that purges are known to have caused.
    pub(in crate::groups) purge_padding: AtomicU64,
    /// Bytes appended as of the last purge, without `purge_padding`.
    pub(in crate::groups) at_last_purge: AtomicU64,
}

/// A pool of buffers from dropped batches. Creating and dropping a batch only use `try_lock`: in a
/// forked child, the lock may be held by a thread that no longer exists.
///
/// **Invariant.** A pooled buffer refers to no removed group, because such a reference would keep
/// the files of the group's segments from being freed.
#[derive(Debug, Default)]
pub(in crate::groups) struct BatchMemory {
    pool: Mutex<Vec<Staged>>,
    /// The number of groups removed since the log was opened. It changes under the lock of `pool`.
    removals: AtomicU64,
}

impl BatchMemory {
    /// The limits on the number and size of pooled batch buffers, sized for the usual number and
    /// size of concurrently built batches.
    const MAX: usize = 4;
    const MAX_BYTES: usize = 4 << 20;

    pub(in crate::groups) fn take(&self) -> Option<Staged> {
        self.pool.try_lock()?.pop()
    }

    pub(in crate::groups) fn removals(&self) -> u64 {
        self.removals.load(Ordering::Acquire)
    }

    /// Drops the pool's references to groups, after a group was removed from the group table.
    pub(in crate::groups) fn note_removal(&self) {
        let mut pool = self.pool.lock();
        self.removals.fetch_add(1, Ordering::Release);
        pool.iter_mut().for_each(Staged::forget_previous);
    }

    /// Takes the buffers of a dropped batch. `removals` is the value of [`BatchMemory::removals`]
    /// when that batch was created.
    pub(in crate::groups) fn keep(&self, mut staged: Staged, removals: u64) {
        staged.clear();
        if staged.capacity() <= Self::MAX_BYTES
            && let Some(mut kept) = self.pool.try_lock()
            && kept.len() < Self::MAX
        {
            if removals != self.removals() {
                staged.forget_previous();
            }
            kept.push(staged);
        }
    }
}

impl Store {
    /// Opens the WAL and replays the groups. `accept` can reject the result before any record is
    /// changed.
    pub(in crate::groups) fn open<E: From<Error> + From<LogError> + fmt::Display>(
        limits: PurgeLimits,
        options: &Options,
        accept: impl FnOnce(&GroupTable, &FoundLog) -> Result<(), E>,
        open: impl FnOnce(Arc<dyn Summarizer>, Accept<'_, E>) -> Result<Wal, E>,
    ) -> Result<Arc<Store>, E> {
        let groups = Arc::new(GroupTable::new(options));
        let summarizer = Arc::new(GroupSummarizer::new(Arc::clone(&groups)));
        let wal = open(
            summarizer,
            Box::new(|found| {
                replay(found, &groups, Cores::available(options.has_threads()))?;
                if groups.ids().is_empty() && groups.key_bytes() == 0 && !limits.free_others {
                    check_is_ours(found)?;
                }
                accept(&groups, found)
            }),
        )?;
        groups.split_key_totals(&wal.segment_layout().starts);
        if options.has_codec() {
            groups.all().iter().for_each(|group| groups.measure_state(group, &wal));
        }
        let written = BytesWritten {
            opened_at: wal.next_lsn(),
            relocated: Counter::named("seawall_groups_relocated_bytes_total"),
            reencrypted: AtomicU64::new(0),
            stored_form_batches: AtomicU64::new(0),
            purge_padding: AtomicU64::new(0),
            at_last_purge: AtomicU64::new(0),
        };
        let memory = BatchMemory::default();
        Ok(Arc::new(Store {
            wal,
            groups,
            limits,
            written,
            memory,
            shrinking: Shrinking::default(),
            reserve: ReserveLedger::default(),
            marked_apply: MarkedApply::default(),
            turnstile: RwLock::default(),
            is_raft_directory: AtomicBool::new(false),
            purging: Mutex::default(),
        }))
    }

    /// Whether the current process opened the log. A forked child must not take any lock.
    pub(in crate::groups) fn is_here(&self) -> bool {
        self.wal.opener().is_here()
    }

    #[inline]
    pub(in crate::groups) fn admission(&self) -> Admission<'_> {
        Admission::new(&self.wal, &self.groups, &self.reserve, &self.limits)
    }

    #[inline]
    pub(in crate::groups) fn check_opener(&self) -> Result<()> {
        Ok(self.wal.opener().check()?)
    }

    /// Refuses other groups from now on, if the log has groups and all of them are Raft's.
    pub(in crate::groups) fn protect_raft_directory(&self) {
        let are_of_raft = self.groups.find(|_, group| Some(is_of_raft(group.state())));
        let is_raft_directory = !are_of_raft.is_empty() && !are_of_raft.contains(&false);
        self.is_raft_directory.store(is_raft_directory, Ordering::Relaxed);
    }

    /// Whether the log has only groups of raft-rs, which may have snapshot files.
    pub(in crate::groups) fn is_raft_directory(&self) -> bool {
        self.is_raft_directory.load(Ordering::Relaxed)
    }

    /// Checks that a group with this state may be created.
    pub(in crate::groups) fn check_new_group(&self, group: u64, state: &State) -> Result<()> {
        if self.is_raft_directory() && !is_of_raft(state) {
            return Err(Error::RaftDirectory { group });
        }
        Ok(())
    }

    /// Blocks purges while the guard is held.
    pub(in crate::groups) fn hold_purges(&self) -> MutexGuard<'_, ()> {
        self.purging.lock()
    }

    /// Bytes appended since the log was opened, including headers and padding, excluding
    /// relocation.
    pub(in crate::groups) fn appended(&self) -> u64 {
        let grown = self.wal.next_lsn().distance_from(self.written.opened_at).unwrap_or(0);
        grown.saturating_sub(self.written.relocated.get())
    }
}

/// A check that can reject a log while it is being opened.
pub(crate) type Accept<'a, E> = Box<dyn FnOnce(&FoundLog) -> Result<(), E> + 'a>;

/// Rejects a log that has records but never had a group, because the first purge would free them
/// all.
fn check_is_ours(log: &FoundLog) -> Result<()> {
    let mut records = log.segments().iter().flat_map(SegmentReader::heads).peekable();
    if records.peek().is_none() {
        return Ok(());
    }
    for record in records {
        if record?.label.is_some_and(|label| LABEL_KINDS.contains(&label.kind)) {
            return Ok(());
        }
    }
    Err(Error::NotGroups { dir: log.disk().path().to_owned() })
}
