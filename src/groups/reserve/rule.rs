//! The rule that decides whether a write may use the reserve on a full disk. It does no I/O.
//!
//! The reserve is a file that sets disk space aside. Appends never use it. For a commit that helps
//! to free space, the log cuts a *piece* off it, which becomes a segment. For a snapshot's file, it
//! frees a part as a *loan*. The space returns only when a purge frees the oldest segments, and the
//! purge needs a piece itself, for the live records that it relocates.
//!
//! **The rule is frozen**: it may lose terms, and gains none. Where it leaves no way out, the
//! operator deletes a ballast file.
//!
//! # Amounts
//!
//! All numbers are KiB. A commit takes a *block*: its records, rounded up to pages of 4. A piece
//! takes 8 for its header, and its blocks. A snapshot's file is rounded up to pages too.
//!
//! | amount | meaning | size |
//! |---|---|---|
//! | *level* | the size of the reserve file | |
//! | *target* | the level of a whole reserve | [`Contents::headroom`] above one segment, or above 16 MiB |
//! | *restart* | recovery's copy of the last block | 12, or 48 if States and keys exceed 16 |
//! | *floor* | one commit that drops everything, a restart, and the purge after it | 48 for up to 36 groups with up to 3 of States and keys; see [`Contents::floor`] |
//! | *relocation* of `live` | the level that a purge needs to free a segment with so many live bytes | 0 if none is live; up to 1,000, it is 2 × (8 + the block of `live`), of which the purge spends half. Without Raft groups, see [`Packing::level`] |
//! | *share* | the space for the final writes of Raft groups | 0 without Raft groups; otherwise as below |
//! | *others* | the share without the part of one group | share − 208, and at least 0 |
//! | *margin* | space that is kept for more useful writes | a quarter of (target − floor − others), or of a segment if that is less |
//!
//! A Raft group must save a snapshot before it can drop entries, and cannot share that commit with
//! other groups. The share provides for those writes in the cheaper of two ways
//! ([`Contents::share`]):
//!
//! * With **few groups**, it pays for each of the `n` that have entries: 88 × `n`, and 24 for each
//!   of 5 × `n` restarts, but for at most 16. That makes 208, 416 and 624 for 1, 2 and 3 groups. A
//!   log that is shorter than four times that may get less.
//! * With **many groups**, it pays for *rewriting* the log, which is the relocation of its fullest
//!   segment and the padding that all segments gain, and for a *round* of commits and one snapshot.
//!   The blocks of final writes are almost all padding, which the rewrite returns to the reserve.
//!   So after each purge the next groups can follow, however many there are.
//!
//! # Purposes
//!
//! Each write must *leave* an amount above the floor. A write is *final* if its group needs it only
//! once in order to drop everything. On a full disk a Raft group gets no new entries, so a snapshot
//! or compaction is final if it reaches the stored commit index or the last entry. A checkpoint is
//! also final if it drops more entries than it keeps.
//!
//! | [`Purpose`] | writes | leaves, with few groups | with many |
//! |---|---|---|---|
//! | none | new entries; keys and fields, apart from a small note | never uses the reserve | the same |
//! | `Repeats` | a commit index or consumer's position before the end; a snapshot's file that is not final, or is larger than 64 | the larger of share and others + 2 × margin | the same |
//! | `Drops` | any other commit that drops entries or keys | the larger of share and others + margin | the same |
//! | `Final` | the commit of a final checkpoint; a commit that empties or removes a group; a commit index or position at the end | 0 | the rewrite |
//! | `FinalSnapshot` | a final snapshot's file of one page | 0 | as in the next two rows |
//! | | a larger one that exceeds the entries and the snapshot that it replaces | as `Drops` | as `Drops` |
//! | | any other one | 24 for each other group, and 24 more for up to 16 of them | the rewrite and a round |
//! | `Shrinks` | the copy of a segment's live records, which replaces that segment at once | 0 | 0 |
//!
//! # The decision
//!
//! **A file** gets its loan if level − file ≥ 8 + floor + leave ([`ReserveState::lends`]). What it
//! would let the group drop does not count, because the file itself drops nothing.
//!
//! **A commit** is admitted by the first of these steps that applies ([`ReserveState::admits`]).
//! Let *rest* be level − (8 + block) − restart. The *gap* is what is missing in step 3.
//!
//! 1. It fits into the unused end of the newest piece, and the level is at least 8 + block. The
//!    piece must keep unused as much as the gap, or as the write must leave if that is less.
//! 2. rest ≥ floor + leave.
//! 3. With the commit applied, a purge can bring rest up to floor + leave. The purge frees segments
//!    oldest first, and stops at one whose relocation it cannot pay for. Each gains its file's
//!    size, less what the purge spends. But the purge cannot use what final writes may spend before
//!    it. For `Repeats`, that is the whole leave. For `Drops`, it is the share, and for final
//!    writes their leave, as far as rest has that above the floor. The best outcome is the *reach*.
//! 4. There was a gap before the commit, and the commit drops enough not to widen it.
//!
//! Steps 2 to 4 also need 8 + block to remain in the reserve, for recovery's copy of that block. If
//! the reach is below the floor itself, a final commit counts a restart as 12 in any log.
//!
//! # An example
//!
//! Three Raft groups without keys have filled a disk with 100 MiB, in segments of 4,096. The target
//! is 4,160, the floor 48, the share 624, and others 416. The margin is
//! (4,160 − 48 − 416) / 4 = 924. So `Drops` leaves 1,340, and `Repeats` 2,264. Earlier writes have
//! brought the level down to 1,000, and their piece is used up. The oldest segment has 3,000 live,
//! which no purge can pay for. For a commit of one page, rest is 1,000 − 12 − 12 = 976.
//!
//! | write | purpose | outcome |
//! |---|---|---|
//! | a commit index before the last entry | `Repeats` | refused: 976 < 48 + 2,264, and it drops nothing |
//! | a compaction that leaves 300 live in the oldest segment | `Drops` | refused: 976 < 48 + 1,340. The purge has 976 − 624 = 352, and needs 2 × (8 + 304) = 624 |
//! | a compaction that leaves 100 live there | `Drops` | admitted in step 3: the purge needs 2 × (8 + 104) = 224, and gains 4,096 − 112 |
//! | a commit that empties a group | `Final` | admitted in step 2: 976 ≥ 48 |
//! | a final snapshot's file of 60, for 30 MiB of entries | `FinalSnapshot` | lent: 940 ≥ 8 + 48 + 96 |
//! | a final snapshot's file of 100 | `Repeats` | refused: 900 < 8 + 48 + 2,264 |
//!
//! # Why it works
//!
//! **There is a way out.** Appends get a new segment only when the reserve is whole, and the target
//! exceeds the floor and the share. If the reserve cannot grow with the groups and keys in that
//! segment, new data is refused ([`ReserveState::covers`]). So the reach is at least the floor when
//! the disk fills up, and the rule keeps it there. A purge takes the steps from which the reach was
//! computed ([`ReserveState::purge_outcomes`]), with live bytes that are no larger, so after a
//! purge the level itself is at least the floor. That pays for a commit that drops everything. Then
//! only States and keys are live, and the rest of the floor pays for relocating them, which frees
//! every segment. The reach leaves out the unused end of a piece, because a restart cannot append
//! to it. The real purge may use that end for as many bytes as the States and keys have, which only
//! adds to what it can free.
//!
//! **The log opens.** Recovery copies the last block into the reserve, so no commit may leave less
//! than a piece for that block. Recovery needs no space for a block that has only relocated
//! records.
//!
//! **If the reserve is lost.** Both arguments assume that the log gets back the space that it
//! frees. On a volume that is over its user's limit it does not, and the first piece leaves a level
//! of 0. The log can then free space only with that piece, so step 1 does not ask for a level once
//! that is below 12. A crash before the purge can leave a log that needs the ballast to open.
//!
//! **If the floor was never reached**, as after an older release has filled the disk, step 4
//! applies. What is left of the share goes to the groups that hold the segment at which a purge
//! stops, or an older one, because no other write can raise the reach. The final writes of the
//! other groups count as `Drops` ([`ReserveState::judge_final_as`]).
//!
//! **With a standby**, each directory has a reserve, and the rule judges a commit by the one that
//! it takes space from. If neither can grow, the log moves to the larger one. Only the primary's
//! lends, and a loan takes it below the floor only while the standby's is at the floor. So the log
//! can always move to a reserve for which the argument above holds, unless that disk fails.

use super::packing::{PAGE, Packing};
use super::sizes::{CHECKPOINTS, Contents, RESTART, least_checkpoints};
use crate::format::DATA_START;

/// A piece is at most this fraction of a whole reserve, because a restart loses its unused end.
const PIECE_FRACTION: u64 = 4;

/// The margin is this fraction of what a whole reserve has above the floor and the share. Writes
/// that are not final leave up to two margins, so they can always use half of that space.
const MARGIN_FRACTION: u64 = 4;

/// A sealed segment that a purge may free.
#[derive(Clone, Copy, Debug)]
pub(in crate::groups) struct PurgeCandidate {
    pub(in crate::groups) file_bytes: u64,
    /// An upper bound on the bytes that must be relocated first.
    pub(in crate::groups) live: u64,
}

/// The outcome of freeing the oldest segments.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::groups) struct PurgeOutcome {
    pub(in crate::groups) segments: usize,
    pub(in crate::groups) file_bytes: u64,
    pub(in crate::groups) live: u64,
    /// The bytes that relocation takes from the reserve.
    pub(in crate::groups) cost: u64,
    /// The level afterwards.
    pub(in crate::groups) level: u64,
}

/// The role of a write in freeing space, which decides the share that it must leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// It drops nothing, and may be repeated without end. It leaves the largest share.
    Repeats,
    /// It drops data, but perhaps too little, and may be repeated without end.
    Drops,
    /// A group needs it once in order to drop all its data. It may use the share.
    Final,
    /// Like `Final`, for a snapshot that stays on the disk. `replaced` is the size of the group's
    /// last snapshot, and of the entries that the new one covers.
    FinalSnapshot { bytes: u64, replaced: u64 },
    /// A shrunk segment, whose original returns more space at once. It leaves no share.
    Shrinks,
}

impl Purpose {
    /// The purpose of a write that raises a position of a Raft group, such as its snapshot's index,
    /// to `reached`. `commit` is the commit index that was stored before the write.
    ///
    /// A full disk keeps the `last` index from moving, so a position gets there only once. The last
    /// entries may never be committed, so the commit index is an end too. It does not move once the
    /// share is in use, except to `last`: a write that raises it any less is not final itself.
    pub(crate) fn of_step(reached: u64, commit: u64, last: u64) -> Purpose {
        if reached == commit || reached >= last { Purpose::Final } else { Purpose::Repeats }
    }

    pub(super) fn is_final(self) -> bool {
        matches!(self, Purpose::Final | Purpose::FinalSnapshot { .. })
    }
}

/// A write that asks for the reserve.
#[derive(Clone, Copy, Debug)]
pub(in crate::groups) struct Write {
    pub(in crate::groups) purpose: Purpose,
    /// The space that all its blocks take.
    pub(in crate::groups) bytes: u64,
    /// The space that the largest of them takes.
    pub(in crate::groups) block: u64,
}

/// A log, with or without a write. Leaving out segments only lowers the reach.
#[derive(Clone, Copy, Debug)]
pub(in crate::groups) struct Outlook<'a> {
    pub(in crate::groups) contents: Contents,
    /// Oldest first.
    pub(in crate::groups) segments: &'a [PurgeCandidate],
}

/// The groups that have entries or keys in some of the oldest segments.
#[derive(Clone, Copy, Debug)]
pub(in crate::groups) struct Holders {
    pub(in crate::groups) count: u64,
    /// Whether a write belongs to one of them.
    pub(in crate::groups) include_writer: bool,
}

/// The totals and the purpose by which a write is judged.
#[derive(Clone, Copy, Debug)]
pub(in crate::groups) struct JudgedAs {
    pub(in crate::groups) contents: Contents,
    pub(in crate::groups) purpose: Purpose,
}

/// The state of the reserve.
#[derive(Clone, Copy, Debug)]
pub(in crate::groups) struct ReserveState {
    pub(in crate::groups) level: u64,
    /// The level of a whole reserve.
    pub(in crate::groups) target: u64,
    /// The unused space in the newest piece.
    pub(in crate::groups) in_piece: u64,
    /// The size of the log's largest segment.
    pub(in crate::groups) segment: u64,
    /// The densest packing that the log's entries allow.
    pub(in crate::groups) packing: Packing,
}

impl ReserveState {
    /// The reserve that is left if writes of this many bytes come first.
    pub(in crate::groups) fn without(self, bytes: u64) -> ReserveState {
        if bytes <= self.in_piece {
            return ReserveState { in_piece: self.in_piece - bytes, ..self };
        }
        let level = self.level.saturating_sub(DATA_START + bytes - self.in_piece);
        ReserveState { level, in_piece: 0, ..self }
    }

    /// The bytes above the floor that a write of this purpose must leave. The module's header has
    /// these cases as a table.
    fn share(&self, contents: Contents, purpose: Purpose) -> u64 {
        let share = contents.share(self.segment, self.packing);
        // A final snapshot for which the share has not paid gets its group's part and this margin.
        let of_others = share.whole().saturating_sub(contents.worst_checkpoints(1));
        let spare = self.target.saturating_sub(contents.floor(self.segment) + of_others);
        let margin = spare.min(self.segment) / MARGIN_FRACTION;
        let has_few_groups = share.pays_for_each_group();
        match purpose {
            // Writes that drop nothing stop first, which leaves a margin to those that drop data.
            Purpose::Repeats => share.whole().max(of_others + 2 * margin),
            Purpose::Drops => share.whole().max(of_others + margin),
            // The share has a page for each group's snapshot.
            Purpose::FinalSnapshot { bytes, .. } if has_few_groups && bytes <= PAGE => 0,
            // This snapshot takes more space than it frees, so it may not use the share.
            Purpose::FinalSnapshot { bytes, replaced } if replaced < bytes => {
                self.share(contents, Purpose::Drops)
            }
            // A larger snapshot must leave every other group its commits and its page.
            Purpose::FinalSnapshot { .. } if has_few_groups => {
                let others = contents.raft_groups.saturating_sub(1);
                least_checkpoints(others)
            }
            // No purge returns a file's space, so the file must leave the commits of its round too.
            Purpose::FinalSnapshot { .. } => share.relocation_and_commits(),
            // The share is for these writes, and has enough for all of them.
            Purpose::Final if has_few_groups => 0,
            // The next round of groups needs the purge that returns the padding of this one.
            Purpose::Final => share.relocation,
            Purpose::Shrinks => 0,
        }
    }

    /// Whether the reserve leaves a log with these contents a way out, without any purge.
    pub(in crate::groups) fn covers(self, contents: Contents) -> bool {
        let share = contents.share(self.segment, self.packing).whole();
        let floor = contents.restart() + contents.floor(self.segment);
        self.level >= floor + contents.for_deletes() + share
    }

    /// Whether the reserve provides for the final writes of all Raft groups, now or after a purge.
    pub(in crate::groups) fn has_share(self, log: Outlook<'_>) -> bool {
        let Outlook { contents, segments } = log;
        let wanted = match contents.share(self.segment, self.packing).pays_for_each_group() {
            true => contents.floor(self.segment) + contents.raft_groups * CHECKPOINTS,
            false => self.level_for(contents, Purpose::Final, PAGE),
        };
        contents.raft_groups == 0 || self.reach(segments) >= wanted
    }

    /// The totals and the purpose by which to judge a final write. They differ from the real ones
    /// only if the share is incomplete. `holders_of` gives the holders of so many of the oldest
    /// segments.
    pub(in crate::groups) fn judge_final_as(
        self,
        log: Outlook<'_>,
        purpose: Purpose,
        holders_of: impl FnOnce(usize) -> Holders,
    ) -> JudgedAs {
        let Outlook { mut contents, segments } = log;
        if self.has_share(log) {
            return JudgedAs { contents, purpose };
        }
        let freeable = self.without_piece().purge_outcomes(segments).len();
        if freeable < segments.len() {
            let holders = holders_of(freeable + 1);
            contents.raft_groups = contents.raft_groups.min(holders.count);
            if !holders.include_writer && holders.count > 0 {
                return JudgedAs { contents, purpose: Purpose::Drops };
            }
        }
        // Leaving a share that no purge could restore would protect nothing.
        if self.share(contents, Purpose::Final) > 0 && !self.has_share(Outlook { contents, segments }) {
            contents.raft_groups = 0;
        }
        JudgedAs { contents, purpose }
    }

    /// The floor, with the share that a write of this purpose must leave.
    fn floor(&self, contents: Contents, purpose: Purpose) -> u64 {
        contents.floor(self.segment) + self.share(contents, purpose)
    }

    /// Applies the rule to a file outside the log. Such a file drops nothing yet, so the level
    /// itself must stay at the floor.
    ///
    /// Returns the lowest level to which the reserve may be cut while the file is written, or
    /// `None` to refuse it. A file system may need spare blocks to create a file, but another
    /// program may take what is lent, so the loan is half of the reserve if the rule allows that.
    ///
    /// `standby` is the size of the standby's reserve. If that pays for all final commits, the
    /// file of a final snapshot may use up this reserve.
    pub(in crate::groups) fn lends(
        &self,
        contents: Contents,
        purpose: Purpose,
        file_bytes: u64,
        standby: u64,
    ) -> Option<u64> {
        // Of a restart's cost, only the header is lost: the footer cuts off the copied block.
        let lowest_for = |purpose| (DATA_START + self.floor(contents, purpose)).next_multiple_of(PAGE);
        let is_spare = purpose.is_final() && standby >= lowest_for(Purpose::Final);
        let lowest = if is_spare { 0 } else { lowest_for(purpose) };
        let rest = self.level.checked_sub(file_bytes)?;
        if rest < lowest {
            return None;
        }
        Some(lowest.max(rest.min(self.level / 2) / PAGE * PAGE))
    }

    /// The level at which a block of this size is admitted, whatever it drops.
    pub(in crate::groups) fn level_for(&self, contents: Contents, purpose: Purpose, block: u64) -> u64 {
        let piece = DATA_START + block;
        piece + piece.max(contents.restart() + self.floor(contents, purpose))
    }

    /// The densest packing in which the reserve can take this many live bytes.
    pub(in crate::groups) fn packing_for(&self, live: u64) -> Option<Packing> {
        let mut packings = std::iter::successors(Some(self.packing), |packing| packing.smaller());
        let in_new_piece = packings.find(|packing| packing.level(live) <= self.level);
        // The newest piece is paid for, and recovery needs no space for relocated records.
        if in_new_piece.is_none() && self.packing.blocks_of(live) <= self.in_piece {
            return Some(self.packing);
        }
        in_new_piece
    }

    /// How many of these segments a purge can free at once, without the space of any of them.
    ///
    /// A step's piece may remain the newest segment, which appends can neither use nor free. So
    /// segments share a step only as long as that piece is smaller than a segment.
    pub(in crate::groups) fn step(&self, segments: &[PurgeCandidate]) -> usize {
        let mut live = 0;
        let fits = |segment: &&PurgeCandidate| {
            let is_first = live == 0;
            live += segment.live;
            let is_small = is_first || segment.live == 0 || live <= self.segment / 2;
            is_small && self.packing_for(live).is_some()
        };
        segments.iter().take_while(fits).count()
    }

    /// The outcomes of freeing the first of these segments, the first two, and so on, as far as a
    /// purge can get. The purge works in steps, and each step pays for the next.
    pub(in crate::groups) fn purge_outcomes(mut self, mut segments: &[PurgeCandidate]) -> Vec<PurgeOutcome> {
        let highest = self.target.max(self.level);
        let mut purge_outcomes = Vec::new();
        let mut outcome = PurgeOutcome::default();
        loop {
            let (step, rest) = segments.split_at(self.step(segments));
            if step.is_empty() {
                return purge_outcomes;
            }
            let start = outcome;
            for segment in step {
                outcome.segments += 1;
                outcome.file_bytes += segment.file_bytes;
                outcome.live += segment.live;
                let live = outcome.live - start.live;
                let cost = self.packing_for(live).unwrap_or(self.packing).cost(live);
                debug_assert!(
                    cost <= self.level.max(DATA_START + self.in_piece),
                    "a step is paid for in advance"
                );
                outcome.cost = start.cost + cost;
                let freed = outcome.file_bytes - start.file_bytes;
                outcome.level = (self.level.saturating_sub(cost) + freed).min(highest);
                purge_outcomes.push(outcome);
            }
            self.level = outcome.level;
            // A step that relocates anything has used the piece, or has ended it with a new one.
            if outcome.live > start.live {
                self.in_piece = 0;
            }
            segments = rest;
        }
    }

    /// The highest level to which a purge can bring the reserve after a restart.
    fn reach(self, segments: &[PurgeCandidate]) -> u64 {
        let outcomes = self.without_piece().purge_outcomes(segments);
        outcomes.iter().map(|outcome| outcome.level).fold(self.level, u64::max)
    }

    /// A restarted log cannot append to its newest piece, so no promise may count on that space.
    fn without_piece(self) -> ReserveState {
        ReserveState { in_piece: 0, ..self }
    }

    /// By how much the reach falls short of the floor.
    fn shortfall(self, log: Outlook<'_>, purpose: Purpose) -> u64 {
        self.shortfall_after(log.contents.restart(), log, purpose)
    }

    /// The same, if a restart takes so many bytes.
    fn shortfall_after(self, restart: u64, log: Outlook<'_>, purpose: Purpose) -> u64 {
        let level = self.level.saturating_sub(restart);
        let floor = log.contents.floor(self.segment);
        // Final writes spend their share before any purge, so a purge cannot count on it.
        let spent = match purpose {
            Purpose::Repeats => level.min(self.share(log.contents, purpose)),
            Purpose::Drops => {
                level.saturating_sub(floor).min(log.contents.share(self.segment, self.packing).whole())
            }
            // Nor can it count on a relocation for which the write leaves too little.
            Purpose::Final | Purpose::FinalSnapshot { .. } | Purpose::Shrinks => {
                level.saturating_sub(floor).min(self.share(log.contents, purpose))
            }
        };
        let reach = ReserveState { level: level - spent, ..self }.reach(log.segments);
        self.floor(log.contents, purpose).saturating_sub(reach + spent)
    }

    /// Applies the rule to a write that turns the log `before` into `after`. Without `before`,
    /// no gap to the floor is excused.
    ///
    /// Returns the capacity of the piece to cut for the write, or `None` to refuse it. A piece is
    /// as large as the rule allows, up to a segment or a quarter of the reserve, so that many
    /// commits share its header.
    pub(in crate::groups) fn admits(
        self,
        write: Write,
        before: Option<Outlook<'_>>,
        after: Outlook<'_>,
    ) -> Option<u64> {
        let tail_copy = DATA_START + write.block;
        // Such a reserve pays for no copy, whichever block is the last. See the module's header.
        let is_lost = self.level < RESTART;
        // Using the newest piece leaves the reach as it is. But a final write may have cut that
        // piece from the share, so the rest of the piece must hold what the share lacks.
        if write.bytes <= self.in_piece && (tail_copy <= self.level || is_lost) {
            let lacking = self.shortfall(after, write.purpose).min(self.share(after.contents, write.purpose));
            if lacking <= self.in_piece - write.bytes {
                return Some(write.bytes);
            }
        }
        // Below the floor, providing for a crash must not block the only way out.
        let is_last_resort = write.purpose.is_final()
            && before.is_some_and(|before| self.shortfall(before, Purpose::Shrinks) > 0);
        let restart = if is_last_resort { RESTART } else { after.contents.restart() };
        let allowed = before.map_or(0, |before| self.shortfall_after(restart, before, write.purpose));
        // Try the largest piece first, and a quarter less each time, down to the write itself.
        let largest = (self.target / PIECE_FRACTION).min(self.segment.saturating_sub(DATA_START));
        let mut capacity = largest / PAGE * PAGE;
        loop {
            capacity = capacity.max(write.bytes);
            let level = self.level.saturating_sub(DATA_START + capacity);
            let is_safe =
                ReserveState { level, ..self }.shortfall_after(restart, after, write.purpose) <= allowed;
            if is_safe && tail_copy <= level {
                // The files of later snapshots need the share too, and cannot use a piece.
                if write.purpose.is_final() {
                    capacity = (capacity / 2 / PAGE * PAGE).max(write.bytes);
                }
                return Some(capacity);
            }
            if capacity == write.bytes {
                return None;
            }
            capacity = capacity / 4 * 3 / PAGE * PAGE;
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::Batch;
    use crate::format::block::BLOCK_HEADER;
    use crate::groups::reserve::packing::block_of;

    #[test]
    fn the_example_of_the_header() {
        const KIB: u64 = 1 << 10;
        let segment = 4096 * KIB;
        let log_len = 100 << 20;
        let contents =
            Contents { groups: 3, state_bytes: 600, key_bytes: 0, raft_groups: 3, live: log_len, log_len };
        let packing = Packing::dense(segment);
        let target = segment + contents.headroom(segment, segment, packing);
        let reserve = ReserveState { level: 1000 * KIB, target, in_piece: 0, segment, packing };
        assert_eq!(target, 4160 * KIB);
        assert_eq!(contents.floor(segment), 48 * KIB);
        assert_eq!(reserve.share(contents, Purpose::Drops), 1340 * KIB);
        assert_eq!(reserve.share(contents, Purpose::Repeats), 2264 * KIB);

        let is_admitted = |purpose, live_after: u64| {
            let oldest = |live| [PurgeCandidate { file_bytes: segment, live: live * KIB }];
            let before = Outlook { contents, segments: &oldest(3000) };
            let after = Outlook { contents, segments: &oldest(live_after) };
            reserve.admits(Write { purpose, bytes: PAGE, block: PAGE }, Some(before), after).is_some()
        };
        assert!(!is_admitted(Purpose::Repeats, 3000));
        assert!(!is_admitted(Purpose::Drops, 300));
        assert!(is_admitted(Purpose::Drops, 100));
        assert!(is_admitted(Purpose::Final, 3000));
        let small = Purpose::FinalSnapshot { bytes: 60 * KIB, replaced: 30 << 20 };
        assert_eq!(reserve.share(contents, small), 96 * KIB);
        assert!(reserve.lends(contents, small, 60 * KIB, 0).is_some());
        assert!(reserve.lends(contents, Purpose::Repeats, 100 * KIB, 0).is_none());
    }

    #[test]
    fn only_final_writes_use_a_piece_that_was_cut_from_their_share() {
        let contents = Contents {
            groups: 50,
            state_bytes: 10_000,
            key_bytes: 0,
            raft_groups: 50,
            live: 8 << 20,
            log_len: 8 << 20,
        };
        let segment = 1 << 20;
        let packing = Packing::dense(segment);
        let target = segment + contents.headroom(segment, segment, packing);
        let whole = ReserveState { level: target, target, in_piece: 10 * PAGE, segment, packing };
        let is_admitted = |level, purpose| {
            let log = Outlook { contents, segments: &[] };
            let write = Write { purpose, bytes: PAGE, block: PAGE };
            ReserveState { level, ..whole }.admits(write, Some(log), log).is_some()
        };
        for purpose in [Purpose::Repeats, Purpose::Drops] {
            let level = whole.floor(contents, purpose) + RESTART;
            assert!(is_admitted(level - 9 * PAGE, purpose));
            assert!(!is_admitted(level - 10 * PAGE, purpose));
            assert!(is_admitted(level - 10 * PAGE, Purpose::Final));
        }
    }

    #[test]
    fn an_incomplete_share_goes_to_the_holders_of_the_oldest_segment() {
        let segment = 32 << 20;
        let live = 2 * segment;
        let contents = Contents {
            groups: 400,
            state_bytes: 40_000,
            key_bytes: 0,
            raft_groups: 400,
            live,
            log_len: live,
        };
        let log = Outlook {
            contents,
            segments: &[PurgeCandidate { file_bytes: segment, live: segment - DATA_START }],
        };
        let reserve = ReserveState {
            level: 1 << 20,
            target: 16 << 20,
            in_piece: 0,
            segment,
            packing: Packing::dense(segment),
        };
        let is_lent = |include_writer| {
            let purpose = Purpose::FinalSnapshot { bytes: 60_000, replaced: 70_000 };
            let terms = reserve.judge_final_as(log, purpose, |_| Holders { count: 5, include_writer });
            reserve.lends(terms.contents, terms.purpose, 60_000, 0).is_some()
        };
        assert!(is_lent(true));
        assert!(!is_lent(false));
    }

    #[test]
    fn a_large_last_snapshot_leaves_another_group_only_its_part_of_the_share() {
        let contents =
            Contents { groups: 2, raft_groups: 2, live: 64 << 10, log_len: 0, ..Contents::default() };
        let segment = 1 << 20;
        let packing = Packing::dense(segment);
        let level = DATA_START + contents.floor(segment) + contents.share(segment, packing).whole();
        let reserve = ReserveState { level, target: level, in_piece: 0, segment, packing };
        let lends =
            |bytes| reserve.lends(contents, Purpose::FinalSnapshot { bytes, replaced: bytes }, bytes, 0);
        let lowest = lends(8 * PAGE).unwrap();
        assert!(lowest >= contents.floor(segment) + CHECKPOINTS + RESTART);
        assert!(lends(level - contents.floor(segment) - CHECKPOINTS).is_none());
    }

    proptest! {
        /// The step of the proof for many groups: a purge returns what final commits have taken.
        #[test]
        fn the_share_pays_for_relocating_every_segment(
            count in 1..200u64,
            segment in prop_oneof![Just(64u64 << 10), Just(1 << 20), Just(2 << 20), Just(64 << 20)],
        ) {
            let live = segment - DATA_START - BLOCK_HEADER as u64;
            let groups = 100_000;
            let contents = Contents { groups, raft_groups: groups, live: count * live, ..Contents::default() };
            let packing = Packing::dense(live);
            let share = contents.share(segment, packing);
            let target = share.relocation_and_commits();
            let mut segments: Vec<_> = (0..count).map(|_| PurgeCandidate { file_bytes: segment, live }).collect();
            segments.push(PurgeCandidate { file_bytes: target - share.relocation, live: 0 });
            let spent = ReserveState { level: share.relocation, target, in_piece: 0, segment, packing };
            prop_assert!(spent.reach(&segments) >= share.relocation + 16 * PAGE);
        }

        /// The step of the proof that depends on the formula of the floor.
        #[test]
        fn the_floor_pays_for_dropping_everything(
            groups in 1..20_000u64,
            state in 40..300u64,
            key_bytes in prop_oneof![Just(0), 0..(8u64 << 20)],
            segment in prop_oneof![Just(64u64 << 10), Just(1 << 20), Just(64 << 20)],
        ) {
            let contents = Contents { groups, state_bytes: groups * state, key_bytes, ..Contents::default() };
            let packing = Packing::WITH_TIMES;
            let base = segment.min(16 << 20);
            let target = base + contents.headroom(base, segment, packing);
            let whole = ReserveState { level: target, target, in_piece: 0, segment, packing };
            // The lowest level that the rule leaves, after a restart.
            let level = whole.floor(contents, Purpose::Final) + contents.restart() - RESTART;
            let reserve = ReserveState { level, ..whole };
            // The States and keys fill the oldest segments. The spent reserve follows them.
            let mut segments = Vec::new();
            let mut lasting = contents.state_bytes + key_bytes;
            while lasting > 0 {
                let live = lasting.min(segment - DATA_START);
                segments.push(PurgeCandidate { file_bytes: live + DATA_START + live / 4, live });
                lasting -= live;
            }
            segments.push(PurgeCandidate { file_bytes: 2 * target, live: 0 });
            let block = block_of(groups * Batch::record_size(0, true));
            let write = Write { purpose: Purpose::Drops, bytes: block, block };
            let after = Outlook { contents, segments: &segments };
            prop_assert!(reserve.admits(write, None, after).is_some());
        }
    }
}
