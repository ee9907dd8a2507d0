//! Applies [the rule of the reserve](super::rule) to the writes of a log.
//!
//! Most decisions need only running totals, because the reserve stays above its floor. Below the
//! floor, the rule needs a [`LiveBound`]. The ledger keeps that up to date, so a decision visits
//! only the groups that have changed.

use std::io;

use super::ledger::{Claim, ReserveLedger};
use super::live_bound::{LiveBound, replaced_keys};
use super::packing::{Packing, block_of};
use super::request::{ReserveUse, SMALL, is_compaction, is_emptied, purpose_of_drop};
use super::rule::{JudgedAs, Outlook, PurgeCandidate, Purpose, ReserveState, Write};
use super::sizes::{Contents, SMALL_SNAPSHOT};
use crate::groups::codec::StateKind;
use crate::groups::staged::{InBatch, Staged};
use crate::groups::summary::changes::Change;
use crate::groups::table::GroupTable;
use crate::groups::types::options::PurgeLimits;
use crate::wal::segment::{LogLength, ReserveDemand};
use crate::{Error as LogError, Lsn, Wal};

/// The answer to a batch.
pub(in crate::groups) enum Decision<'a> {
    /// The batch does not ask for the reserve.
    Ordinary,
    /// Keep the claim until the batch is submitted.
    Admitted(Option<Claim<'a>>),
    /// The batch may use ordinary space only.
    Refused,
}

/// The totals that decide how much of the reserve a full disk must keep.
fn contents_of(groups: &GroupTable, log_len: u64) -> Contents {
    Contents {
        groups: groups.count(),
        state_bytes: groups.state_bytes(),
        key_bytes: groups.key_bytes(),
        raft_groups: if groups.has_raft_groups() { groups.with_entries() } else { 0 },
        live: log_len,
        log_len,
    }
}

fn densest_packing(groups: &GroupTable, max_batch: u64) -> Packing {
    if groups.has_raft_groups() { Packing::dense(max_batch) } else { Packing::WITH_TIMES }
}

/// The bytes by which the reserve should exceed its basic size.
pub(in crate::groups) fn headroom(groups: &GroupTable, demand: ReserveDemand) -> u64 {
    let (LogLength::Planned(log_len) | LogLength::Present(log_len)) = demand.log_len;
    let mut contents = contents_of(groups, log_len);
    // By the end of the next segment, every group may have entries, and all of them may be live.
    if matches!(demand.log_len, LogLength::Planned(_)) && groups.has_raft_groups() {
        contents.raft_groups = contents.groups;
    }
    contents.headroom(demand.base, demand.segment, densest_packing(groups, demand.max_batch))
}

/// The space that a snapshot's file takes, with the members of a large group in its header.
pub(crate) fn snapshot_file_bytes(data_len: u64) -> u64 {
    const HEADER: u64 = 256;
    block_of(HEADER + data_len)
}

/// The parts of a log on which a decision depends.
#[derive(Clone, Copy)]
pub(in crate::groups) struct Admission<'a> {
    wal: &'a Wal,
    groups: &'a GroupTable,
    ledger: &'a ReserveLedger,
    may_relocate: bool,
}

impl<'a> Admission<'a> {
    pub(in crate::groups) fn new(
        wal: &'a Wal,
        groups: &'a GroupTable,
        ledger: &'a ReserveLedger,
        limits: &PurgeLimits,
    ) -> Self {
        Admission { wal, groups, ledger, may_relocate: limits.relocate > 0 }
    }

    #[inline]
    pub(in crate::groups) fn decide_for_batch(self, request: ReserveUse, staged: &Staged) -> Decision<'a> {
        if request == ReserveUse::Admitted {
            return Decision::Admitted(None);
        }
        let Some(purpose) = request.purpose(staged) else { return Decision::Ordinary };
        // The library's own bookkeeping sets only the fields for which the share provides.
        let is_checked = request == ReserveUse::IfFreeing;
        if is_checked && self.wal.is_disk_full() && self.outgrows_reserve(staged) {
            return Decision::Ordinary;
        }
        let block = block_of(staged.records.size_in_log());
        self.decide(Write { purpose, bytes: block, block }, Some(staged))
    }

    /// Refuses an ordinary batch if the reserve would leave its data no way out, and cannot grow.
    #[inline]
    pub(in crate::groups) fn check_new_data(self, staged: &Staged, may_block: bool) -> Result<(), LogError> {
        if self.wal.is_disk_full() { self.check_covered(staged, may_block) } else { Ok(()) }
    }

    #[cold]
    fn check_covered(self, staged: &Staged, may_block: bool) -> Result<(), LogError> {
        let Some(after) = self.contents_with_new_data(staged) else { return Ok(()) };
        if self.state().covers(after) {
            return Ok(());
        }
        let mut free = 0;
        if may_block {
            self.wal.refill_reserve();
        } else {
            // Space may have returned since the last refill.
            free = self.wal.disk().free_space().unwrap_or(0);
            self.wal.request_refill(self.wal.next_lsn());
        }
        let mut reserve = self.state();
        reserve.level = reserve.level.saturating_add(free);
        if !self.wal.reserve_lacks_space() || reserve.level >= reserve.target || reserve.covers(after) {
            return Ok(());
        }
        self.wal.refuse_for_reserve()
    }

    /// The log's totals with the batch; `None` if it adds no entry or key, and grows no State.
    fn contents_with_new_data(self, staged: &Staged) -> Option<Contents> {
        let has_entries = staged.changes.iter().any(|(_, change)| matches!(change, Change::Append { .. }));
        let state_bytes = self.state_growth(staged);
        if !has_entries && state_bytes == 0 && staged.put_bytes() == 0 {
            return None;
        }
        let mut after = self.contents_after(self.contents(), staged);
        after.groups += staged.groups().iter().filter(|in_batch| in_batch.created.is_some()).count() as u64;
        after.state_bytes += state_bytes;
        if has_entries && self.groups.has_raft_groups() {
            let is_empty = |in_batch: &&InBatch| !in_batch.draft.group.contents.read().has_entries();
            after.raft_groups += staged.groups().iter().filter(is_empty).count() as u64;
            after.live += staged.records.size_in_log();
        }
        Some(after)
    }

    /// An upper bound on the bytes that the batch's new groups and fields add to the States.
    fn state_growth(self, staged: &Staged) -> u64 {
        let mut growth = 0;
        for in_batch in staged.groups() {
            for change in staged.changes_of(in_batch) {
                match change {
                    Change::State(StateKind::Created, record, _) => growth += u64::from(record.bytes),
                    Change::Set(field, _, value) => {
                        let group = in_batch.draft.group.contents.read();
                        growth += self.groups.growth_by(&group, field, value);
                    }
                    _ => {}
                }
            }
        }
        growth.min(staged.records.size_in_log())
    }

    /// Whether the batch adds more to the States than a note for each compaction, and the reserve
    /// does not provide for that. Such a batch is new data, whatever it drops.
    #[cold]
    fn outgrows_reserve(self, staged: &Staged) -> bool {
        let compactions = staged.changes.iter().filter(|(_, change)| is_compaction(change)).count();
        // A batch that only deletes keys may note its progress too.
        if self.state_growth(staged) <= (compactions.max(1) * SMALL) as u64 {
            return false;
        }
        self.contents_with_new_data(staged).is_some_and(|after| !self.state().covers(after))
    }

    /// Decides on a batch that may be too large for the log, and will be submitted in parts.
    pub(in crate::groups) fn decide_for_parts(self, staged: &Staged) -> Decision<'a> {
        let size = staged.records.size_in_log();
        let write = Write {
            purpose: purpose_of_drop(staged),
            bytes: Packing::WITH_TIMES.blocks_of(size),
            block: block_of(size),
        };
        self.decide(write, Some(staged))
    }

    /// Decides on a write that applies `staged`, or that drops nothing.
    pub(in crate::groups) fn decide(self, write: Write, staged: Option<&Staged>) -> Decision<'a> {
        // A whole reserve pays for the first write that finds the disk full.
        if !self.wal.may_be_full() {
            self.wal.size_next_piece(0);
            return Decision::Admitted(None);
        }
        let claim = self.ledger.claim(write.bytes);
        let state = self.state();
        let reserve = state.without(claim.earlier);
        let writers = staged.into_iter().flat_map(Staged::groups).map(|in_batch| in_batch.draft.group.id);
        let JudgedAs { contents, purpose } = self.judged_as(state, write.purpose, writers);
        let write = Write { purpose, ..write };
        let mut piece = reserve.admits(write, None, Outlook { contents, segments: &[] });
        // Unless the disk is known to be full, the batch tries ordinary space before the costly
        // part.
        if let Some(staged) = staged
            && self.wal.is_disk_full()
        {
            if piece.is_none() {
                piece = self.admits_below_floor(reserve, contents, write, staged);
            }
            self.ledger.set_refused(if piece.is_some() { 0 } else { write.bytes });
        }
        let Some(capacity) = piece else { return Decision::Refused };
        self.wal.size_next_piece(capacity);
        Decision::Admitted(Some(claim))
    }

    fn admits_below_floor(
        self,
        reserve: ReserveState,
        contents: Contents,
        write: Write,
        staged: &Staged,
    ) -> Option<u64> {
        let wal = self.wal;
        let (mut before, mut after) = self.with_bound(|bound| {
            let after = bound.after(wal, self.groups, staged);
            (bound.before(wal), after)
        });
        self.keep_relocatable(&mut before);
        self.keep_relocatable(&mut after);
        let before = Outlook { contents, segments: &before };
        reserve.admits(
            write,
            Some(before),
            Outlook { contents: self.contents_after(contents, staged), segments: &after },
        )
    }

    fn with_bound<T>(self, read: impl FnOnce(&LiveBound) -> T) -> T {
        self.ledger.with_bound(self.wal, self.groups, read)
    }

    /// Computes the bound ahead of the commits that free space, if the disk is full.
    pub(in crate::groups) fn prepare_bound(self) {
        if self.wal.is_disk_full() && !self.ledger.has_bound() {
            self.with_bound(|_| ());
        }
    }

    /// If relocation is turned off, a purge stops at the first segment with a live record.
    pub(in crate::groups) fn keep_relocatable(self, segments: &mut Vec<PurgeCandidate>) {
        if !self.may_relocate {
            segments.truncate(segments.iter().take_while(|segment| segment.live == 0).count());
        }
    }

    /// The log's totals without the groups and keys that the batch removes.
    fn contents_after(self, before: Contents, staged: &Staged) -> Contents {
        let mut after = before;
        let mut keys =
            replaced_keys(&self.groups.log_keys().contents.read(), staged.log_key_changes(Lsn::ZERO));
        for in_batch in staged.groups().iter().filter(|in_batch| in_batch.created.is_none()) {
            if is_emptied(in_batch) {
                after.raft_groups = after.raft_groups.saturating_sub(1);
            }
            let group = in_batch.draft.group.contents.read();
            if in_batch.draft.is_removed() {
                after.groups = after.groups.saturating_sub(1);
                after.state_bytes = after.state_bytes.saturating_sub(self.groups.restated_bytes(&group));
                after.key_bytes = after.key_bytes.saturating_sub(group.keys.size());
            } else {
                keys.extend(replaced_keys(&group, staged.changes_of(in_batch)));
            }
        }
        let replaced: u64 = keys.iter().map(|record| u64::from(record.bytes)).sum();
        after.key_bytes = after.key_bytes.saturating_sub(replaced) + staged.put_bytes();
        after
    }

    pub(in crate::groups) fn contents(self) -> Contents {
        let log_len = self.wal.next_lsn().distance_from(self.wal.first_lsn()).unwrap_or(0);
        let mut contents = contents_of(self.groups, log_len);
        if self.groups.has_raft_groups() && self.wal.is_disk_full() {
            contents.live = log_len.min(self.with_bound(LiveBound::total));
        }
        contents
    }

    /// The totals and the purpose by which to judge a write that belongs to the groups `writers`.
    fn judged_as(
        self,
        reserve: ReserveState,
        purpose: Purpose,
        writers: impl IntoIterator<Item = u64>,
    ) -> JudgedAs {
        let contents = self.contents();
        if !purpose.is_final()
            || reserve.has_share(Outlook { contents, segments: &[] })
            || self.ledger.is_relocating()
        {
            return JudgedAs { contents, purpose };
        }
        self.with_bound(|bound| {
            // A hold ends some time, so it is no reason to spend the share.
            let mut segments = bound.sealed_below(None);
            self.keep_relocatable(&mut segments);
            let log = Outlook { contents, segments: &segments };
            reserve.judge_final_as(log, purpose, |oldest| bound.holders_of(oldest, writers))
        })
    }

    pub(in crate::groups) fn state(self) -> ReserveState {
        let space = self.wal.reserve_space();
        ReserveState {
            level: space.file,
            target: space.target.max(space.file),
            in_piece: space.in_segment,
            segment: self.wal.largest_segment(),
            packing: densest_packing(self.groups, self.wal.max_batch_size()),
        }
    }

    /// The reserve, with only as much of the newest piece as the States and keys need. The rest may
    /// be the last space for the commits that drop entries, which is cheaper than relocating them.
    pub(in crate::groups) fn state_for_purge(self) -> ReserveState {
        let reserve = self.state();
        let lasting = reserve.packing.blocks_of(self.groups.state_bytes() + self.groups.key_bytes());
        ReserveState { in_piece: reserve.in_piece.min(lasting), ..reserve }
    }

    /// Calls `write`, which writes a file of about `file_bytes`, with disk space from the log's
    /// spare files, or with up to `max_loan` bytes of the primary's reserve if the rule admits the
    /// file. Returns `None` if there is none.
    ///
    /// `write` must not submit a batch or wait for one.
    pub(in crate::groups) fn with_loan<T>(
        self,
        group: Option<u64>,
        purpose: Purpose,
        file_bytes: u64,
        max_loan: u64,
        write: impl FnOnce() -> T,
    ) -> Result<Option<T>, LogError> {
        self.wal.refill_reserve();
        let space = self.wal.reserve_space();
        let reserve = ReserveState { level: space.of_primary, ..self.state() };
        let JudgedAs { contents, purpose } = self.judged_as(reserve, purpose, group);
        let Some(lowest) = reserve.lends(contents, purpose, file_bytes, space.of_standby) else {
            return self.wal.lend(u64::MAX, write);
        };
        // Concurrent decisions count the lent space as part of the reserve.
        let _claim = self.ledger.claim(file_bytes);
        self.wal.lend(lowest.max(reserve.level.saturating_sub(max_loan)), write)
    }

    /// Calls `write`, and again with a loan if the disk is full. Only then is `purpose` called.
    pub(in crate::groups) fn write_snapshot_file<T>(
        self,
        group: u64,
        purpose: impl FnOnce() -> Purpose,
        data_len: usize,
        mut write: impl FnMut() -> Result<T, LogError>,
    ) -> Result<T, LogError> {
        let mut written = write();
        if written.as_ref().is_err_and(LogError::is_full) && self.wal.abandon_backlog()? {
            written = write();
        }
        let mut full = match written {
            Err(e) if e.is_full() => e,
            written => return written,
        };
        let is_small = data_len <= SMALL_SNAPSHOT;
        let purpose = if is_small { purpose() } else { Purpose::Repeats };
        let file_bytes = snapshot_file_bytes(data_len as u64);
        // Another program may take what the file leaves of a loan, so the first one is exact.
        for max_loan in [file_bytes, u64::MAX] {
            match self.with_loan(Some(group), purpose, file_bytes, max_loan, &mut write)? {
                Some(Err(e)) if e.is_full() => full = e,
                Some(written) => return written,
                None => break,
            }
        }
        // The reserve takes what it lacks from any new space first.
        let reserve = self.state();
        let full = full.needing_space(file_bytes + reserve.target - reserve.level);
        // A purge need not make the reserve large enough for a large file.
        if !is_small {
            return Err(full);
        }
        self.ledger.set_refused(file_bytes);
        Err(self.explain(full))
    }

    /// Adds to the error of a write that was refused on a full disk what the application must do.
    pub(in crate::groups) fn explain(self, error: LogError) -> LogError {
        let LogError::Io { op, path, source, note } = &error else { return error };
        let holders = self.with_bound(LiveBound::describe_holders);
        let needed = crate::error::note_in_message(note.as_deref());
        let message = format!(
            "{source}{needed}, and the rest of the reserve is needed to free a segment. Purge, and repeat the write. If it is \
         refused again, drop more in the same commit: the oldest segment is held by {holders}"
        );
        LogError::io(op, path, io::Error::new(source.kind(), message))
    }
}
