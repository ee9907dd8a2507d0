//! The amounts in [the rule of the reserve](super::rule): its floor, its share and its full size.

use super::packing::{PAGE, Packing, block_of};
use crate::Batch;
use crate::format::DATA_START;

/// The size up to which a snapshot can count on a loan from the reserve, in bytes.
pub(crate) const SMALL_SNAPSHOT: usize = 64 << 10;

/// The bytes that a restart takes from the reserve: recovery's copy of a small last block.
pub(super) const RESTART: u64 = DATA_START + PAGE;

/// A restart that interrupts a relocation also costs two more headers and a footer, and may recur.
const RESTART_DURING_RELOCATION: u64 = 4 * RESTART;

/// The value of the field in which an application notes a compaction, such as its applied index.
const NOTE_OF_COMPACTION: u64 = 32;

/// The first checkpoint of a group adds at most this much to its State: its applied position, its
/// members, and the reference to its snapshot. It counts twice, in the floor and in the share.
const FIRST_CHECKPOINT: u64 = 512;

/// The bound on the live bytes includes padding and dead records, so only this fraction of it
/// counts as entries that a first checkpoint drops.
const DROPPED_FRACTION: u64 = 8;

/// The share pays for snapshots above one page only up to this fraction of the log's length.
/// Otherwise no small volume could hold a log with Raft groups.
const SNAPSHOT_FRACTION: u64 = 4;

/// Half of the size that the reserve has for recovery alone counts towards the share. The other
/// half stays free for writes that are not final.
const SHARED_FRACTION: u64 = 2;

/// The reserve's headroom is a multiple of this, so that the file is seldom resized.
const HEADROOM_STEP: u64 = 64 << 10;

/// A large headroom has larger steps, of which this many lead to the next power of two.
const STEPS_PER_DOUBLING: u64 = 16;

/// A Raft group commits a snapshot and a compaction at each of its two ends, and the commit index
/// between them.
const FINAL_COMMITS: u64 = 5;

/// The space for those commits and a small file. The group's second file replaces the first.
pub(super) const CHECKPOINTS: u64 = (FINAL_COMMITS + 1) * PAGE;

/// The share pays for this many restarts between final writes, however many groups there are.
const MAX_RESTARTS: u64 = 16;

/// With many groups, the space for the final commits of one round, between two purges.
const ROUND_OF_COMMITS: u64 = 16 * PAGE;

/// The totals of a log. States and keys stay live when an application has dropped all its entries.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::groups) struct Contents {
    pub(in crate::groups) groups: u64,
    pub(in crate::groups) state_bytes: u64,
    pub(in crate::groups) key_bytes: u64,
    /// The groups that save their snapshots and compact one by one, each with writes of its own.
    pub(in crate::groups) raft_groups: u64,
    /// An upper bound on the size of all live records.
    pub(in crate::groups) live: u64,
    /// The size of all records, live or dead.
    pub(in crate::groups) log_len: u64,
}

impl Contents {
    /// The bytes that are set aside for a restart. If States and keys can take several blocks, it
    /// may interrupt their relocation.
    pub(super) fn restart(&self) -> u64 {
        // A block can end half empty, because the next record does not fit.
        let is_one_block = self.state_bytes + self.key_bytes <= Packing::WITH_TIMES.batch_bytes() / 2;
        if is_one_block { RESTART } else { RESTART_DURING_RELOCATION }
    }

    /// The floor of a log whose segments have at most `segment` bytes.
    pub(super) fn floor(&self, segment: u64) -> u64 {
        // A purge record, and a field in which the application notes it.
        let per_group = 2 * Batch::record_size(0, true) + NOTE_OF_COMPACTION;
        let drop_all = DATA_START + block_of(self.groups * per_group);
        let lasting = self.state_bytes + self.key_bytes;
        // States grow as their fields are set, so all of them may come from one segment.
        let at_once = (self.state_bytes + self.key_bytes.min(segment)).max(1);
        // Each freed segment pays for relocating the next one, except for the added padding.
        let padding = Packing::WITH_TIMES.padding_of(lasting.saturating_sub(at_once));
        let purge = Packing::WITH_TIMES.level(at_once) + padding;
        // Recovery's copy of the commit takes as much as the commit, but only for a moment.
        drop_all + drop_all.max(RESTART + purge)
    }

    /// The share of a log whose segments have at most `segment` bytes.
    pub(super) fn share(&self, segment: u64, packing: Packing) -> Share {
        let in_segment = self.live.min(packing.records_in(segment, self.state_bytes));
        let growth = packing.growth(self.live, in_segment);
        let relocation = packing.level(in_segment) + growth;
        Share { checkpoints: self.worst_checkpoints(self.raft_groups), relocation, growth }
    }

    /// The space for the final writes of so many Raft groups, with large snapshots and a restart
    /// before each commit. A short log pays for a part only.
    pub(super) fn worst_checkpoints(&self, groups: u64) -> u64 {
        let worst = groups * (CHECKPOINTS + SMALL_SNAPSHOT as u64) + interruptions(groups * FINAL_COMMITS);
        let for_snapshots = self.log_len / SNAPSHOT_FRACTION;
        worst.min(least_checkpoints(groups) + for_snapshots)
    }

    /// The space for commits that delete keys. They are the newest blocks of the log, so a purge
    /// regains their space only by relocating all keys, which adds padding. They get two and a half
    /// times that padding, so that the purge regains clearly more than it costs.
    pub(super) fn for_deletes(&self) -> u64 {
        Packing::WITH_TIMES.padding_of(self.key_bytes) / 2 * 5
    }

    /// The fields and the snapshot's metadata of a group's first checkpoint stay live, and raise
    /// the floor and the share too. The dropped entries pay for that, unless they are very few.
    fn for_first_checkpoints(&self) -> u64 {
        let entries = self.live.saturating_sub(self.state_bytes + self.key_bytes) / DROPPED_FRACTION;
        (self.raft_groups * FIRST_CHECKPOINT).saturating_sub(entries)
    }

    /// The bytes by which the reserve should exceed `base`, the size that it has without groups.
    pub(in crate::groups) fn headroom(&self, base: u64, segment: u64, packing: Packing) -> u64 {
        let share = self.share(segment, packing);
        // The first relocation and the first checkpoints may add to the log for good.
        let added = share.growth + self.for_first_checkpoints();
        let for_share = share.checkpoints.min(share.whole() + added);
        let beyond_base = for_share.saturating_sub(base / SHARED_FRACTION);
        let headroom = self.restart() + self.floor(u64::MAX) + self.for_deletes() + beyond_base;
        let step = headroom.next_power_of_two() / 2 / STEPS_PER_DOUBLING;
        headroom.next_multiple_of(step.max(HEADROOM_STEP))
    }
}

/// The space for the final writes of so many Raft groups, with snapshots of one page, and a restart
/// for each group.
pub(super) fn least_checkpoints(groups: u64) -> u64 {
    groups * CHECKPOINTS + interruptions(groups)
}

/// The space that so many restarts between final writes take. Each also ends a piece.
fn interruptions(restarts: u64) -> u64 {
    restarts.min(MAX_RESTARTS) * (RESTART + DATA_START + PAGE)
}

/// The two ways to provide for the final writes of Raft groups, in bytes above the floor.
#[derive(Clone, Copy, Debug)]
pub(super) struct Share {
    /// The cost of all those writes.
    checkpoints: u64,
    /// The level from which on a purge can relocate every segment.
    pub(super) relocation: u64,
    /// The part of `relocation` that the freed segments may not return.
    growth: u64,
}

impl Share {
    /// The relocation, and the commits between two purges. They must exceed the growth, or a purge
    /// could not expect to gain anything.
    pub(super) fn relocation_and_commits(self) -> u64 {
        self.relocation + self.growth + ROUND_OF_COMMITS
    }

    /// The cheaper way. The relocation also needs the space for one snapshot at a time.
    pub(super) fn whole(self) -> u64 {
        self.checkpoints.min(self.relocation_and_commits() + SMALL_SNAPSHOT as u64 + PAGE)
    }

    pub(super) fn pays_for_each_group(self) -> bool {
        self.whole() == self.checkpoints
    }
}
