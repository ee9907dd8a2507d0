//! Outgoing snapshots: transfer timeouts, and log retention for their receivers.
//!
//! ```text
//! sent ──> streaming ──> outcome reported ──> the member has caught up: the record is dropped
//!             │ no progress        └── until then, the entries after the snapshot are retained
//!             └──> reported as failed: raft retries
//! ```
//!
//! Raft pauses replication to a member until the outcome of its snapshot is reported, indefinitely
//! if it never is. A transfer that makes no progress is therefore reported as failed. A snapshot is
//! only useful if the entries after it still exist when it arrives, so compaction retains them, up
//! to limits in bytes and ticks ([`NodeConfig`](crate::raft::node::NodeConfig)).

use std::collections::HashMap;
use std::fmt;
use std::io::{self, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use ::raft::eraftpb::{Message, MessageType};
use ::raft::{INVALID_INDEX, ProgressState, ProgressTracker, SnapshotStatus, StateRole};

use crate::raft::node::config::SnapshotLimits;
use crate::raft::node::error::NodeResult;
use crate::raft::node::{Node, trace};
use crate::raft::scrub_and_replace::shows_corrupt_snapshot;
use crate::raft::{Error, SnapshotData};

/// A snapshot to be streamed to a member: raft's message, without the data, and the data.
///
/// Send the message first, then stream the data, and report the outcome with
/// [`Node::report_snapshot`](crate::raft::node::Node::report_snapshot). The receiver calls
/// [`Node::receive_snapshot`](crate::raft::node::Node::receive_snapshot). If this value is dropped
/// before it was read to the end, the next tick reports the transfer as failed.
///
/// For small snapshots, [`OutgoingSnapshot::into_message`] puts everything into one message.
#[must_use = "the member waits for it"]
pub struct OutgoingSnapshot {
    message: Message,
    data: SnapshotData,
    progress: Arc<Progress>,
    /// See [`Outgoing::corrupt`].
    corrupt: Arc<AtomicU64>,
}

/// The progress of a snapshot, as far as the sender can see.
#[derive(Debug, Default)]
struct Progress {
    bytes: AtomicU64,
    aborted: AtomicBool,
    /// The snapshot's data could not be read.
    is_unreadable: AtomicBool,
    /// The sender no longer leads.
    is_obsolete: AtomicBool,
}

impl fmt::Debug for OutgoingSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OutgoingSnapshot")
            .field("to", &self.to())
            .field("index", &self.index())
            .field("data", &self.data)
            .finish_non_exhaustive()
    }
}

impl OutgoingSnapshot {
    /// The id of the member that the snapshot is sent to.
    #[must_use]
    pub fn to(&self) -> u64 {
        self.message.to
    }

    /// The index of the last entry that the snapshot covers.
    #[must_use]
    pub fn index(&self) -> u64 {
        self.message.get_snapshot().get_metadata().index
    }

    /// The message, without data.
    #[must_use]
    pub fn message(&self) -> &Message {
        &self.message
    }

    /// The length of the data in bytes.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.data.len()
    }

    /// Whether there are no data.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.data.is_empty()
    }

    /// Closes the snapshot without failing its transfer. The node waits for
    /// [`Node::report_snapshot`], after which it offers a snapshot again.
    #[doc(hidden)]
    pub fn postpone(mut self) {
        self.progress = Arc::default();
    }

    /// Whether the sender has stopped leading, so that the member would discard the snapshot.
    #[doc(hidden)]
    #[must_use]
    pub fn is_obsolete(&self) -> bool {
        self.progress.is_obsolete.load(Ordering::Relaxed)
    }

    /// The message with all data in it, for a small snapshot; the receiver gives it to
    /// [`Node::step`](crate::raft::node::Node::step).
    ///
    /// # Errors
    /// Those of reading the data. The snapshot is then reported as failed.
    pub fn into_message(mut self) -> io::Result<Message> {
        let mut data = Vec::new();
        self.read_to_end(&mut data)?;
        let mut message = std::mem::take(&mut self.message);
        #[allow(clippy::useless_conversion)] // `Bytes` under one codec, `Vec<u8>` under the other
        let data = data.into();
        message.mut_snapshot().data = data;
        Ok(message)
    }
}

impl Read for OutgoingSnapshot {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let n = self.data.read(buf).inspect_err(|e| {
            let is_lasting = e.kind() != io::ErrorKind::Interrupted;
            self.progress.is_unreadable.fetch_or(is_lasting, Ordering::Relaxed);
            let cause = e.get_ref().and_then(|cause| cause.downcast_ref());
            if matches!(cause, Some(Error::Log(cause)) if shows_corrupt_snapshot(cause)) {
                self.corrupt.store(self.message.get_snapshot().get_metadata().index, Ordering::Relaxed);
            }
        })?;
        self.progress.bytes.fetch_add(n as u64, Ordering::Relaxed);
        Ok(n)
    }
}

impl Drop for OutgoingSnapshot {
    fn drop(&mut self) {
        if self.data.remaining() > 0 {
            self.progress.aborted.store(true, Ordering::Relaxed);
        }
    }
}

/// The snapshots that this leader has sent, until their receivers have caught up.
#[derive(Debug, Default)]
pub(in crate::raft::node) struct Outgoing {
    /// Transfers by receiver id.
    transfers: HashMap<u64, Transfer>,
    /// If members were waiting for a snapshot at the last tick: the lowest snapshot index that
    /// satisfies all of them.
    pub(in crate::raft::node) awaited: Option<u64>,
    /// The snapshot at this index could not be read.
    unreadable: Option<u64>,
    /// The snapshot at this index was sent to a member that it does not list, because the member
    /// was added later. Raft discards such a snapshot, so the member needs a later one.
    predates_member: Option<u64>,
    /// The index of a snapshot that a transfer has found to be corrupt, or 0.
    corrupt: Arc<AtomicU64>,
    /// Ticks of this node so far.
    ticks: u64,
    /// The commit index at this node's previous tick as a leader.
    committed: u64,
    /// Bytes of entries written by this node so far.
    bytes: u64,
}

#[derive(Debug)]
struct Transfer {
    /// The snapshot's index, and after its installation the receiver's match index.
    index: u64,
    progress: Arc<Progress>,
    /// The value of `progress.bytes` that was last seen.
    seen_bytes: u64,
    /// The tick at which the transfer, or the member's catching up, last made progress.
    progressed_at: u64,
    /// The value of `Outgoing::bytes` when the snapshot was sent.
    bytes_before: u64,
    /// Whether the data is the view of a database. Its receiver acknowledges nothing until it has
    /// loaded all of it, however long that takes.
    is_view: bool,
}

impl Outgoing {
    /// Registers a new transfer.
    pub(in crate::raft::node) fn send(&mut self, message: Message, data: SnapshotData) -> OutgoingSnapshot {
        let meta = message.get_snapshot().get_metadata();
        let conf = meta.get_conf_state();
        let lists = [conf.get_voters(), conf.get_learners(), conf.get_voters_outgoing()];
        if lists.iter().all(|ids| !ids.contains(&message.to)) {
            self.predates_member = Some(meta.index);
        }
        let snapshot = self.untracked(message, data);
        self.transfers.insert(
            snapshot.to(),
            Transfer {
                index: snapshot.index(),
                progress: Arc::clone(&snapshot.progress),
                seen_bytes: 0,
                progressed_at: self.ticks,
                bytes_before: self.bytes,
                is_view: snapshot.len() == SnapshotData::UNKNOWN_LENGTH,
            },
        );
        snapshot
    }

    /// A transfer that raft does not wait for.
    pub(in crate::raft::node) fn untracked(&self, message: Message, data: SnapshotData) -> OutgoingSnapshot {
        OutgoingSnapshot { message, data, progress: Arc::default(), corrupt: Arc::clone(&self.corrupt) }
    }

    /// Whether [`Outgoing::take_corrupt`] would return an index.
    pub(in crate::raft::node) fn has_found_corruption(&self) -> bool {
        self.corrupt.load(Ordering::Relaxed) != 0
    }

    /// The index of a snapshot that a transfer has found to be corrupt since the last call.
    pub(in crate::raft::node) fn take_corrupt(&self) -> Option<u64> {
        Some(self.corrupt.swap(0, Ordering::Relaxed)).filter(|index| *index != 0)
    }

    /// Counts bytes of entries written. Compaction retains the entries that follow an outgoing
    /// snapshot only until `SnapshotLimits::hold_bytes` more bytes were written.
    pub(in crate::raft::node) fn note_written(&mut self, bytes: u64) {
        self.bytes = self.bytes.saturating_add(bytes);
    }

    /// The lowest snapshot index among the transfers that are still within `limits`, in ticks since
    /// their last progress and in bytes written since they were sent. Compaction retains the
    /// entries after that index.
    pub(in crate::raft::node) fn keeps_from(&self, limits: &SnapshotLimits) -> Option<u64> {
        let within = self.transfers.values().filter(|sent| {
            let ticks = self.ticks - sent.progressed_at;
            let bytes = self.bytes - sent.bytes_before;
            ticks <= limits.hold_ticks && bytes <= limits.hold_bytes
        });
        within.map(|sent| sent.index).min()
    }

    /// Bytes read of the snapshot on its way to this member.
    pub(in crate::raft::node) fn read_for(&self, member: u64) -> Option<u64> {
        self.transfers.get(&member).map(|sent| sent.progress.bytes.load(Ordering::Relaxed))
    }

    /// Ticks on a non-leader, which drops all transfers.
    pub(in crate::raft::node) fn tick_idle(&mut self) {
        self.ticks += 1;
        self.awaited = None;
        if !self.transfers.is_empty() {
            for (_, sent) in self.transfers.drain() {
                sent.progress.is_obsolete.store(true, Ordering::Relaxed);
            }
        }
    }

    /// Whether no transfer is in progress or retains entries.
    pub(in crate::raft::node) fn is_idle(&self) -> bool {
        self.transfers.is_empty()
    }

    /// Ticks on a leader. Returns the transfers that have failed.
    pub(in crate::raft::node) fn tick(
        &mut self,
        members: &ProgressTracker,
        committed: u64,
        limits: &SnapshotLimits,
    ) -> Vec<FailedTransfer> {
        self.ticks += 1;
        let now = self.ticks;
        let mut failed = Vec::new();
        // Under steady writes even a healthy member lacks the newest entries.
        let wanted = std::mem::replace(&mut self.committed, committed);
        self.transfers.retain(|to, sent| {
            if sent.progress.is_unreadable.load(Ordering::Relaxed) {
                self.unreadable = self.unreadable.max(Some(sent.index));
            }
            let Some(member) = members.get(*to) else {
                return false; // no longer a member
            };
            if member.state != ProgressState::Snapshot {
                if sent.is_view && member.recent_active && member.matched < sent.index {
                    sent.progressed_at = now;
                }
                return sent.is_catching_up(member.matched, wanted, now)
                    && now - sent.progressed_at <= limits.hold_ticks;
            }
            let is_lost = sent.is_lost(now, limits.deadline);
            if is_lost {
                failed.push(FailedTransfer { to: *to, why: sent.why_lost() });
            }
            !is_lost
        });
        failed
    }
}

pub(in crate::raft::node) struct FailedTransfer {
    to: u64,
    why: &'static str,
}

impl Transfer {
    fn why_lost(&self) -> &'static str {
        if self.progress.is_unreadable.load(Ordering::Relaxed) {
            "its data could not be read"
        } else if !self.progress.aborted.load(Ordering::Relaxed) {
            "the transfer made no progress for `snapshot_deadline` ticks"
        } else if self.seen_bytes == 0 {
            "the transport dropped it without reading it"
        } else {
            "the transport dropped it before its end"
        }
    }

    /// Whether the snapshot was dropped before it was read to the end, or has made no progress for
    /// too long.
    fn is_lost(&mut self, now: u64, deadline: u64) -> bool {
        let bytes = self.progress.bytes.load(Ordering::Relaxed);
        if self.seen_bytes != bytes {
            self.seen_bytes = bytes;
            self.progressed_at = now;
        }
        self.progress.aborted.load(Ordering::Relaxed) || now - self.progressed_at > deadline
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

impl Node {
    /// Lowers `index` so that compaction retains the entries that follow outgoing snapshots.
    pub(in crate::raft::node) fn compactable(&self, index: u64) -> u64 {
        self.outgoing.keeps_from(&self.config.snapshots).map_or(index, |keep| keep.min(index))
    }

    /// Times out stalled transfers, and works out whether a member needs a new snapshot. Called on
    /// each tick.
    pub(in crate::raft::node) fn watch_snapshots(&mut self) -> NodeResult<()> {
        self.out.wanted_snapshot = None;
        if self.raft.state != StateRole::Leader {
            self.outgoing.tick_idle();
            return Ok(());
        }
        for FailedTransfer { to, why } in
            self.outgoing.tick(self.raft.prs(), self.raft.raft_log.committed, &self.config.snapshots)
        {
            trace::event!(warn, group = self.group, to = to, reason = why, "snapshot was not delivered");
            self.with_raft(|raft| raft.report_snapshot(to, SnapshotStatus::Failure))?;
        }
        let first = self.raft.raft_log.first_index();
        let awaits = |member: &::raft::Progress| match member.pending_request_snapshot {
            INVALID_INDEX => (member.next_idx < first).then(|| first - 1),
            index => Some(index),
        };
        self.outgoing.awaited = self.raft.prs().iter().filter_map(|(_, member)| awaits(member)).max();
        self.out.wanted_snapshot = self.missing_snapshot();
        Ok(())
    }

    /// Treats an acknowledgement at or above a pending snapshot's index as a delivery report. Raft
    /// does not: it would send another snapshot to a member that had requested one, and then wait
    /// for that report.
    pub(in crate::raft::node) fn note_delivery(&mut self, m: &Message) -> NodeResult<()> {
        let raft = &self.raft;
        let acknowledges =
            m.get_msg_type() == MessageType::MsgAppendResponse && !m.reject && m.term == raft.term;
        let has_it =
            |to: &::raft::Progress| to.state == ProgressState::Snapshot && m.index >= to.pending_snapshot;
        if acknowledges && raft.state == StateRole::Leader && raft.prs().get(m.from).is_some_and(has_it) {
            self.with_raft(|raft| raft.report_snapshot(m.from, SnapshotStatus::Finish))?;
        }
        Ok(())
    }

    /// The minimum index of a snapshot that a member needs and the application has not saved yet.
    fn missing_snapshot(&self) -> Option<u64> {
        // Ask for a replacement of an unreadable snapshot. The replacement needs a higher index, so
        // wait until an entry after the unreadable snapshot is applied.
        let unreadable = self.outgoing.unreadable.filter(|index| *index < self.applying.applied);
        let awaited = self.outgoing.awaited.map(|index| index.max(unreadable.map_or(0, |index| index + 1)));
        let index = awaited.max(self.outgoing.predates_member.map(|index| index + 1))?;
        let index = self.lowest_offer(index);
        let newest = self.storage.recovered().snapshot.map(|(newest, _)| newest).or(self.applying.durable);
        (self.saves_on_request() && newest < Some(index)).then_some(index)
    }

    /// Whether the durably applied index must be written now, because a member needs an on-demand
    /// snapshot, which cannot go beyond the recorded index. Normally the index piggybacks on other
    /// writes, but an idle group has none.
    pub(in crate::raft::node) fn must_store_durable_index(&self) -> bool {
        self.outgoing.awaited.is_some() && self.unstored_durable().is_some()
    }
}
