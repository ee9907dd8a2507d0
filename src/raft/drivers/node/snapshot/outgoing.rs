//! A node's outgoing snapshots: their data, and the requests for a snapshot that a member needs.
//! [`Transfers`] times them, and keeps the entries for their receivers.

use std::fmt;
use std::io::{self, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ::raft::eraftpb::{Message, MessageType};
use ::raft::{INVALID_INDEX, ProgressState, SnapshotStatus, StateRole};

use crate::raft::drivers::driving::snapshot_data::{self, Declared};
use crate::raft::drivers::driving::transfers::{Lost, Sent, Transfers};
use crate::raft::drivers::node::error::NodeResult;
use crate::raft::drivers::node::{Node, trace};
use crate::raft::store::codec::conf_state::is_listed;
use crate::raft::store::scrub_and_replace::shows_corrupt_snapshot;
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
    /// Whether dropping the data before its end fails the transfer.
    fails_if_dropped: bool,
    /// See [`Outgoing::corrupt`].
    corrupt: Arc<AtomicU64>,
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
        self.fails_if_dropped = false;
    }

    /// Whether the sender has stopped leading, so that the member would discard the snapshot.
    #[doc(hidden)]
    #[must_use]
    pub fn is_obsolete(&self) -> bool {
        self.data.progress().is_obsolete.load(Ordering::Relaxed)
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
        // The length of a view may have been unknown so far.
        if data.is_empty() {
            snapshot_data::declare(&mut message, Declared::Empty);
        } else {
            message.clear_context();
        }
        #[allow(clippy::useless_conversion)] // `Bytes` under one codec, `Vec<u8>` under the other
        let data = data.into();
        message.mut_snapshot().data = data;
        Ok(message)
    }
}

impl Read for OutgoingSnapshot {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        self.data.read(buf).inspect_err(|e| {
            let cause = e.get_ref().and_then(|cause| cause.downcast_ref());
            if matches!(cause, Some(Error::Log(cause)) if shows_corrupt_snapshot(cause)) {
                self.corrupt.store(self.message.get_snapshot().get_metadata().index, Ordering::Relaxed);
            }
        })
    }
}

impl Drop for OutgoingSnapshot {
    fn drop(&mut self) {
        if self.fails_if_dropped && self.data.remaining() > 0 {
            self.data.progress().is_aborted.store(true, Ordering::Relaxed);
        }
    }
}

/// A leader's transfers, and what they have shown about its snapshot.
#[derive(Debug, Default)]
pub(in crate::raft::drivers::node) struct Outgoing {
    pub(in crate::raft::drivers::node) transfers: Transfers,
    /// If members were waiting for a snapshot at the last tick: the lowest snapshot index that
    /// satisfies all of them.
    pub(in crate::raft::drivers::node) awaited: Option<u64>,
    /// The snapshot at this index was sent to a member that it does not list, because the member
    /// was added later. Raft discards such a snapshot, so the member needs a later one.
    predates_member: Option<u64>,
    /// The index of a snapshot that a transfer has found to be corrupt, or 0.
    corrupt: Arc<AtomicU64>,
}

impl Outgoing {
    /// Registers a new transfer, which is lost after `deadline` ticks without progress.
    pub(in crate::raft::drivers::node) fn send(
        &mut self,
        message: Message,
        data: SnapshotData,
        deadline: u64,
    ) -> OutgoingSnapshot {
        let meta = message.get_snapshot().get_metadata();
        if !is_listed(meta.get_conf_state(), message.to) {
            self.predates_member = Some(meta.index);
        }
        let snapshot = self.untracked(message, data);
        self.transfers.begin(Sent {
            to: snapshot.to(),
            index: snapshot.index(),
            deadline,
            progress: Arc::clone(snapshot.data.progress()),
            is_view: snapshot.len() == SnapshotData::UNKNOWN_LENGTH,
        });
        snapshot
    }

    /// A transfer that raft does not wait for.
    pub(in crate::raft::drivers::node) fn untracked(
        &self,
        mut message: Message,
        data: SnapshotData,
    ) -> OutgoingSnapshot {
        let declared = if data.is_empty() { Declared::Empty } else { Declared::Streamed };
        snapshot_data::declare(&mut message, declared);
        OutgoingSnapshot { message, data, fails_if_dropped: true, corrupt: Arc::clone(&self.corrupt) }
    }

    /// Whether [`Outgoing::take_corrupt`] would return an index.
    pub(in crate::raft::drivers::node) fn has_found_corruption(&self) -> bool {
        self.corrupt.load(Ordering::Relaxed) != 0
    }

    /// The index of a snapshot that a transfer has found to be corrupt since the last call.
    pub(in crate::raft::drivers::node) fn take_corrupt(&self) -> Option<u64> {
        Some(self.corrupt.swap(0, Ordering::Relaxed)).filter(|index| *index != 0)
    }
}

impl Node {
    /// Lowers `index` so that compaction retains the entries that follow outgoing snapshots.
    pub(in crate::raft::drivers::node) fn compactable(&self, index: u64) -> u64 {
        self.outgoing
            .transfers
            .keeps_from(self.config.snapshots.hold, 0)
            .map_or(index, |keep| keep.min(index))
    }

    /// Times out stalled transfers, and works out whether a member needs a new snapshot. Called on
    /// each tick.
    pub(in crate::raft::drivers::node) fn watch_snapshots(&mut self) -> NodeResult<()> {
        self.out.wanted_snapshot = None;
        if self.raft.state != StateRole::Leader {
            self.outgoing.awaited = None;
            self.outgoing.transfers.abandon_all();
            return Ok(());
        }
        let committed = self.raft.raft_log.committed;
        for Lost { to, why } in
            self.outgoing.transfers.advance(1, self.raft.prs(), committed, self.config.snapshots.hold)
        {
            self.outgoing.transfers.forget(to);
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
    pub(in crate::raft::drivers::node) fn note_delivery(&mut self, m: &Message) -> NodeResult<()> {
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
        let unreadable = self.outgoing.transfers.unreadable().filter(|index| *index < self.applying.applied);
        let awaited = self.outgoing.awaited.map(|index| index.max(unreadable.map_or(0, |index| index + 1)));
        let index = awaited.max(self.outgoing.predates_member.map(|index| index + 1))?;
        let index = self.lowest_offer(index);
        let newest = self.storage.recovered().snapshot.map(|(newest, _)| newest).or(self.applying.durable);
        (self.saves_on_request() && newest < Some(index)).then_some(index)
    }

    /// Whether the durably applied index must be written now, because a member needs an on-demand
    /// snapshot, which cannot go beyond the recorded index. Normally the index piggybacks on other
    /// writes, but an idle group has none.
    pub(in crate::raft::drivers::node) fn must_store_durable_index(&self) -> bool {
        self.outgoing.awaited.is_some() && self.unstored_durable().is_some()
    }
}
