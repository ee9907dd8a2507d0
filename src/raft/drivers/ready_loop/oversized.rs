//! Writes a Ready that is too large for one batch.
//!
//! Raft puts every entry that arrived since the previous Ready into the next one, without a limit.
//! Each part has the Ready's term and vote, and commits no entry beyond its own. A crash between
//! two parts therefore leaves the state of a member that had received fewer entries.

use ::raft::eraftpb::{Entry, HardState};
use ::raft::util::entry_approximate_size;
use ::raft::{Raft, Ready};

use crate::raft::drivers::driving::pending_writes::size_in_log;
use crate::raft::{GroupStorage, ReceivedSnapshot, Result, SafeStorage, WriteBatch};

/// The number of leading `entries` that go into one batch: at least one, if there is one. Half of
/// the batch is left for the group's state, and for a codec that enlarges the entries.
pub(super) fn count_fitting(storage: &GroupStorage, entries: &[Entry]) -> usize {
    let limit = storage.shared().wal().max_batch_size() / 2;
    let mut bytes = 0;
    let fits = |entry: &&Entry| {
        bytes += size_in_log(entry);
        bytes <= limit
    };
    entries.iter().take_while(fits).count().max(1).min(entries.len())
}

pub(super) fn is_oversized(storage: &GroupStorage, ready: &Ready) -> bool {
    count_fitting(storage, ready.entries()) < ready.entries().len()
}

/// Stages some of the Ready's entries. The part that begins with its first entry has the snapshot.
pub(super) fn stage_part(
    batch: &mut WriteBatch,
    storage: &GroupStorage,
    ready: &Ready,
    part: &[Entry],
    received: Option<&ReceivedSnapshot>,
    mut hard_state: HardState,
) -> Result<()> {
    let group = storage.id();
    let index = |entries: &[Entry]| entries.first().map(|entry| entry.index);
    if !ready.snapshot().is_empty() && index(part) == index(ready.entries()) {
        batch.install(group, ready.snapshot(), received.cloned())?;
    }
    batch.append(group, part)?;
    hard_state.commit = part.last().map_or(hard_state.commit, |last| hard_state.commit.min(last.index));
    batch.set_hard_state(group, &hard_state)
}

/// Takes the entries that are in the log already out of raft's next Ready. They count as durable
/// when the rest does.
pub(super) fn skip_written(raft: &mut Raft<SafeStorage>, count: usize) {
    let unstable = &mut raft.raft_log.unstable;
    debug_assert!(unstable.snapshot.is_none() && count < unstable.entries.len());
    unstable.entries_size -=
        unstable.entries.drain(..count).map(|entry| entry_approximate_size(&entry)).sum::<usize>();
    unstable.offset += count as u64;
}
