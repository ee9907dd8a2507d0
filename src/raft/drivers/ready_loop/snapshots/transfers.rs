//! Outgoing snapshots: the deadline of each transfer, and the entries that its receiver needs.
//!
//! ```text
//! sent ──> in transit ──> outcome known ──> the member has caught up: the record is dropped
//!             │ no progress     └── until then, the entries after the snapshot are kept
//!             └──> lost: the driver tells raft, which sends another
//! ```
//!
//! Raft pauses replication to a member until it learns the outcome of its snapshot, for ever if it
//! never does. And a snapshot is useful only if the entries after it still exist when it arrives.
//! Both limits on keeping them ensure that a dead member cannot fill the disk.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ::raft::{ProgressState, ProgressTracker};

use crate::raft::store::snapshot::provider::DataProgress;

/// How long compaction keeps the entries for one receiver.
#[derive(Clone, Copy, Debug)]
pub(in crate::raft) struct HoldLimits {
    /// Ticks without progress.
    pub(in crate::raft) ticks: u64,
    /// Bytes of entries since the snapshot was sent.
    pub(in crate::raft) bytes: u64,
}

/// A snapshot that is about to leave.
#[derive(Debug)]
pub(in crate::raft) struct Sent {
    pub(in crate::raft) to: u64,
    pub(in crate::raft) index: u64,
    /// The ticks without progress after which it counts as lost.
    pub(in crate::raft) deadline: u64,
    pub(in crate::raft) progress: Arc<DataProgress>,
    /// Whether the data is the view of a database. Its receiver acknowledges nothing until it has
    /// loaded all of it, however long that takes.
    pub(in crate::raft) is_view: bool,
}

/// A transfer whose failure the driver must report to raft.
#[derive(Debug)]
pub(in crate::raft) struct Lost {
    pub(in crate::raft) to: u64,
    pub(in crate::raft) why: &'static str,
}

/// The snapshots that a leader has sent, until their receivers have caught up.
#[derive(Debug, Default)]
pub(in crate::raft) struct Transfers {
    by_receiver: BTreeMap<u64, Transfer>,
    ticks: u64,
    /// The commit index at the previous tick.
    committed: u64,
    /// Bytes of entries so far.
    bytes: u64,
}

#[derive(Debug)]
struct Transfer {
    /// The snapshot's index, and after its installation the receiver's match index.
    index: u64,
    /// `None` while the snapshot is still being made.
    sent: Option<Sent>,
    /// The value of `DataProgress::bytes` that was last seen.
    seen_bytes: u64,
    /// The tick at which the transfer, or the member's catching up, last made progress.
    progressed_at: u64,
    /// The value of `Transfers::bytes` when the hold began.
    bytes_before: u64,
    /// The deadlines that have passed for this receiver.
    timeouts: u32,
}

impl Transfers {
    fn hold(&mut self, to: u64, index: u64, sent: Option<Sent>) {
        let transfer = Transfer {
            index,
            sent,
            seen_bytes: 0,
            progressed_at: self.ticks,
            bytes_before: self.bytes,
            timeouts: self.timeouts(to),
        };
        self.by_receiver.insert(to, transfer);
    }

    /// Registers a transfer. An earlier one to that member may still arrive, so its entries are
    /// kept if the log has them. The log is compacted up to `compacted`.
    pub(in crate::raft) fn begin(&mut self, sent: Sent, compacted: u64) {
        match self.by_receiver.get_mut(&sent.to) {
            Some(earlier) if earlier.sent.is_some() && (compacted..=sent.index).contains(&earlier.index) => {
                earlier.sent = Some(sent);
                earlier.seen_bytes = 0;
                earlier.progressed_at = self.ticks;
            }
            _ => self.hold(sent.to, sent.index, Some(sent)),
        }
    }

    /// Keeps the whole log for a member whose snapshot is being made, because that snapshot is
    /// useless if the log is compacted beyond it.
    pub(in crate::raft) fn await_snapshot(&mut self, to: u64, compacted: u64) {
        if self.by_receiver.get(&to).is_none_or(|earlier| earlier.index < compacted) {
            self.hold(to, compacted, None);
        }
    }

    /// Drops all transfers, because this member does not lead.
    pub(in crate::raft) fn abandon_all(&mut self) {
        while let Some((_, transfer)) = self.by_receiver.pop_first() {
            transfer.sent.inspect(|sent| sent.progress.is_obsolete.store(true, Ordering::Relaxed));
        }
    }

    /// Counts bytes of new entries.
    pub(in crate::raft) fn count(&mut self, bytes: u64) {
        self.bytes = self.bytes.saturating_add(bytes);
    }

    /// Whether no transfer is in progress or keeps entries.
    pub(in crate::raft) fn is_idle(&self) -> bool {
        self.by_receiver.is_empty()
    }

    /// The number of deadlines that have passed for this member since it fell behind.
    pub(in crate::raft) fn timeouts(&self, to: u64) -> u32 {
        self.by_receiver.get(&to).map_or(0, |transfer| transfer.timeouts)
    }

    /// Bytes read of the snapshot on its way to this member.
    pub(in crate::raft) fn read_for(&self, to: u64) -> Option<u64> {
        Some(self.by_receiver.get(&to)?.sent.as_ref()?.progress.bytes.load(Ordering::Relaxed))
    }

    /// The entry after which compaction must keep all, for the receivers that are within `limits`.
    /// A receiver whose entries are gone already, because they end at `compacted`, does not count.
    pub(in crate::raft) fn keeps_from(&self, limits: HoldLimits, compacted: u64) -> Option<u64> {
        let within = self.by_receiver.values().filter(|transfer| {
            let ticks = self.ticks - transfer.progressed_at;
            let bytes = self.bytes - transfer.bytes_before;
            ticks <= limits.ticks && bytes <= limits.bytes && transfer.index >= compacted
        });
        within.map(|transfer| transfer.index).min()
    }

    /// Restarts the deadline of each stream whose data still exists, and has not been read yet.
    pub(in crate::raft) fn restart_unread(&mut self) {
        for transfer in self.by_receiver.values_mut() {
            let Some(Sent { progress, .. }) = &transfer.sent else { continue };
            if Arc::strong_count(progress) > 1 && progress.bytes.load(Ordering::Relaxed) == 0 {
                transfer.progressed_at = self.ticks;
            }
        }
    }

    /// Lets some ticks pass on a leader, perhaps none. Drops the records of the members that have
    /// caught up or left, and returns the transfers that are lost.
    pub(in crate::raft) fn advance(
        &mut self,
        ticks: u64,
        members: &ProgressTracker,
        committed: u64,
        limits: HoldLimits,
    ) -> Vec<Lost> {
        self.ticks = self.ticks.saturating_add(ticks);
        let now = self.ticks;
        // Under steady writes even a healthy member lacks the newest entries.
        let wanted = self.committed;
        if ticks > 0 {
            self.committed = committed;
        }
        let mut lost = Vec::new();
        self.by_receiver.retain(|&to, transfer| {
            debug_assert!(transfer.progressed_at <= now && transfer.bytes_before <= self.bytes);
            let Some(member) = members.get(to) else { return false };
            if member.state == ProgressState::Snapshot {
                let Some(why) = transfer.why_lost(now) else { return true };
                lost.push(Lost { to, why });
                // A transfer that was only slow may still arrive.
                return transfer
                    .sent
                    .as_ref()
                    .is_some_and(|sent| !sent.progress.is_aborted.load(Ordering::Relaxed));
            }
            let is_view = transfer.sent.as_ref().is_some_and(|sent| sent.is_view);
            if is_view && member.recent_active && member.matched < transfer.index {
                transfer.progressed_at = now;
            }
            transfer.is_catching_up(member.matched, wanted, now)
                && now - transfer.progressed_at <= limits.ticks
        });
        if self.by_receiver.is_empty() {
            // An empty map keeps its last node, which adds up over many groups.
            self.by_receiver = BTreeMap::new();
        }
        lost
    }
}

impl Transfer {
    /// The reason, if the data was dropped before its end, or has made no progress for too long.
    fn why_lost(&mut self, now: u64) -> Option<&'static str> {
        let Sent { progress, deadline, .. } = self.sent.as_mut()?;
        let bytes = progress.bytes.load(Ordering::Relaxed);
        if self.seen_bytes != bytes {
            self.seen_bytes = bytes;
            self.progressed_at = now;
        }
        let is_aborted = progress.is_aborted.load(Ordering::Relaxed);
        if !is_aborted && now - self.progressed_at <= *deadline {
            return None;
        }
        self.timeouts += 1;
        // Raft sends the next snapshot before the driver registers it, which this record must not
        // report as lost too.
        *deadline = u64::MAX;
        Some(if progress.is_unreadable.load(Ordering::Relaxed) {
            "its data could not be read"
        } else if !is_aborted {
            "the transfer made no progress until its deadline"
        } else if bytes == 0 {
            "the transport dropped it without reading it"
        } else {
            "the transport dropped it before its end"
        })
    }

    /// Whether the receiver awaits a retry, or lacks entries up to `wanted`.
    fn is_catching_up(&mut self, matched: u64, wanted: u64, now: u64) -> bool {
        if matched > self.index {
            self.index = matched;
            self.progressed_at = now;
        }
        matched < self.index.max(wanted)
    }
}
