//! The amounts in [the rule of the reserve](super::rule): its floor, its share and its full size.

use super::packing::{PAGE, Packing, block_of};
use crate::Batch;
use crate::format::DATA_START;

/// The size up to which a snapshot can count on a loan from the reserve, in bytes.
pub(crate) const SMALL_SNAPSHOT: usize = 64 << 10;

/// The bytes that a restart takes from the reserve: recovery's copy of a small last block.
pub(super) const RESTART: u64 = DATA_START + PAGE;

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
    /// may interrupt their relocation. That costs two more headers and a footer, and may recur.
    pub(super) fn restart(&self) -> u64 {
        let is_one_block = self.state_bytes + self.key_bytes <= Packing::WITH_TIMES.batch_bytes() / 2;
        if is_one_block { RESTART } else { 4 * RESTART }
    }

    /// The floor of a log whose segments have at most `segment` bytes.
    pub(super) fn floor(&self, segment: u64) -> u64 {
        // A purge record, and a field in which the application notes it.
        let per_group = 2 * Batch::record_size(0, true) + 32;
        let drop_all = DATA_START + block_of(self.groups * per_group);
        // Each freed segment pays for relocating the next one, except for the added padding.
        let lasting = self.state_bytes + self.key_bytes;
        // States grow as their fields are set, so all of them may come from one segment.
        let at_once = (self.state_bytes + self.key_bytes.min(segment)).max(1);
        let purge = Packing::WITH_TIMES.level(at_once) + lasting.saturating_sub(at_once) / 4;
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
    /// before each commit. A short log pays for a part only, or no small volume could hold one.
    pub(super) fn worst_checkpoints(&self, groups: u64) -> u64 {
        let worst = groups * (CHECKPOINTS + SMALL_SNAPSHOT as u64) + interruptions(groups * FINAL_COMMITS);
        let for_snapshots = self.log_len / 4;
        worst.min(plain_checkpoints(groups) + for_snapshots)
    }

    /// A purge that relocates all keys should regain more than its padding costs.
    pub(super) fn for_deletes(&self) -> u64 {
        self.key_bytes / 8 * 5
    }

    /// The fields and the snapshot's metadata of a group's first checkpoint stay live, and raise
    /// the floor and the share too. The dropped entries pay for that, unless they are very few.
    fn for_first_checkpoints(&self) -> u64 {
        const PER_GROUP: u64 = 512;
        // The bound includes padding and dead records, so only a part of it counts.
        let entries = self.live.saturating_sub(self.state_bytes + self.key_bytes) / 8;
        (self.raft_groups * PER_GROUP).saturating_sub(entries)
    }

    /// The bytes by which the reserve should exceed `base`, the size that it has without groups.
    pub(in crate::groups) fn headroom(&self, base: u64, segment: u64, packing: Packing) -> u64 {
        let share = self.share(segment, packing);
        // The first relocation and the first checkpoints may add to the log for good.
        let added = share.growth + self.for_first_checkpoints();
        let for_share = share.checkpoints.min(share.whole() + added);
        let headroom =
            self.restart() + self.floor(u64::MAX) + self.for_deletes() + for_share.saturating_sub(base / 2);
        // Rounding makes resizing rare.
        headroom.next_multiple_of(64 << 10)
    }
}

/// A Raft group commits a snapshot and a compaction at each of its two ends, and the commit index
/// between them.
const FINAL_COMMITS: u64 = 5;

/// The space for those commits and a small file. The group's second file replaces the first.
pub(super) const CHECKPOINTS: u64 = (FINAL_COMMITS + 1) * PAGE;

/// The space for the final writes of so many Raft groups, with snapshots of one page, and a restart
/// for each group.
pub(super) fn least_checkpoints(groups: u64) -> u64 {
    groups * CHECKPOINTS + interruptions(groups)
}

/// The same, but the only group of a log may be restarted before each commit.
fn plain_checkpoints(groups: u64) -> u64 {
    let of_one = groups.min(1) * (CHECKPOINTS + interruptions(FINAL_COMMITS));
    of_one.max(least_checkpoints(groups))
}

/// The space that so many restarts between final writes take. Each also ends a piece.
fn interruptions(restarts: u64) -> u64 {
    const MAX_RESTARTS: u64 = 16;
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
        self.relocation + self.growth + 16 * PAGE
    }

    /// The cheaper way. The relocation also needs the space for one snapshot at a time.
    pub(super) fn whole(self) -> u64 {
        self.checkpoints.min(self.relocation_and_commits() + SMALL_SNAPSHOT as u64 + PAGE)
    }

    pub(super) fn pays_for_each_group(self) -> bool {
        self.whole() == self.checkpoints
    }
}
