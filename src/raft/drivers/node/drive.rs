//! A node's Ready loop: writes raft's Ready to the log, and releases its messages once it is
//! durable.
//!
//! **Invariant.** A leader reveals that a change of the members is committed only once its commit
//! index is durable. A removed member may be deleted as soon as anyone knows, and a leader that had
//! forgotten the commit would wait for that member's vote forever.

use std::sync::Arc;

use ::raft::eraftpb::{HardState, Message, MessageType};
use ::raft::{Ready, SnapshotStatus, Storage as _};

use super::apply::Apply;
use super::error::{NodeError, NodeResult};
use super::output::Output;
use super::proposal::EntryContext;
use super::raw_node::Raw;
use super::reads::ReadId;
use super::snapshot::incoming::IncomingSnapshot;
use super::snapshot::install::Taken;
use super::{Node, trace};
use crate::Flush;
use crate::raft::drivers::driving::batching::{CONFLICT_ATTEMPTS, submit_all};
use crate::raft::drivers::driving::group_write::{GroupWrite, OnBackpressure};
use crate::raft::drivers::driving::pending_writes::{InFlight, SharedTicket, move_all};
use crate::raft::drivers::driving::readys::{self, Advanced};
use crate::raft::{Error, GroupStorage, SnapshotPolicy, WriteBatch};

/// An action of a node that waits until a write is durable.
#[derive(Debug)]
pub(super) enum FollowUp {
    /// The write records that a durable state machine is about to install a snapshot.
    Announced,
    /// The write has a leader's commit index that covers a change of the members. All messages and
    /// committed entries wait for it.
    CommitOfChange,
    /// The write installs a snapshot in the log.
    Installed {
        index: u64,
        /// The snapshot that the state machine must restore; `None` if it has done so already.
        for_state_machine: Option<IncomingSnapshot>,
    },
}

/// The result of driving many nodes.
#[derive(Debug, Default)]
#[must_use = "messages must be sent and committed entries applied"]
pub struct Driven {
    /// Work to do; nodes without any are left out.
    pub outputs: Vec<Output>,
    /// The nodes that have failed, by group, with the reason. Other nodes are not affected.
    pub failed: Vec<(u64, NodeError)>,
}

/// Drives any number of nodes: all their writes go into one batch with one fsync (per log), or
/// into several batches if they do not fit into a segment.
///
/// Returns as soon as everything is submitted. Call it again when there is something new: after
/// ticks, messages, proposals and reports, and when a batch is durable ([`Node::set_waker`]).
pub fn drive_all<'a>(nodes: impl IntoIterator<Item = &'a mut Node>) -> Driven {
    let mut driven = Driven::default();
    let mut running: Vec<&mut Node> = Vec::new();
    for node in nodes {
        match node.check_log().and_then(|()| node.take_fetched()).and_then(|()| node.step_received()) {
            Ok(()) => running.push(node),
            Err(e) => driven.failed.push((node.group, e)),
        }
    }
    loop {
        running.retain_mut(|node| match node.take_durable() {
            Ok(()) => true,
            Err(e) => {
                driven.failed.push((node.group, e));
                false
            }
        });
        let writes = take_writes(&mut running);
        if writes.is_empty() {
            break;
        }
        submit_all(writes, Flush::Now);
    }
    driven.outputs.reserve_exact(running.iter().filter(|node| !node.out.is_empty()).count());
    for node in running {
        match node.failure() {
            Some(e) => driven.failed.push((node.group, e)),
            None if node.out.is_empty() => {}
            None => driven.outputs.push(node.take_output()),
        }
    }
    driven
}

fn take_writes<'a>(nodes: &'a mut [&mut Node]) -> Vec<PendingWrite<'a>> {
    let mut writes = Vec::new();
    let mut ahead = 0;
    let count = nodes.len();
    for (position, node) in nodes.iter_mut().enumerate() {
        if let Some(write) = PendingWrite::take(node, &mut ahead) {
            // A write is large, so the list is allocated only once.
            writes.reserve_exact(count - position);
            writes.push(write);
        }
    }
    writes
}

/// A node and the data it is about to write.
struct PendingWrite<'a> {
    node: &'a mut Node,
    /// If this is `Nothing`, there is no Ready, and only the node's own bookkeeping (such as the
    /// ConfState or the applied index) is written.
    taken: Taken,
    bytes: u64,
    must_sync: bool,
}

impl<'a> PendingWrite<'a> {
    /// Takes the node's Ready, if it has one and the log has buffer space for it in addition to the
    /// `ahead` bytes of other nodes.
    fn take(node: &'a mut Node, ahead: &mut u64) -> Option<Self> {
        // A node that fails here is skipped; the caller reports its failure.
        node.answer_heartbeats().ok()?;
        if !node.has_buffer_space(ahead) {
            node.with_raft(Raw::coalesce_heartbeat_responses).ok()?;
            return None;
        }
        let taken = node.take_ready().ok()?;
        node.clear_data_loss_if_recovered();
        let bytes = match &taken {
            Taken::Ready(ready) => {
                let entries: usize = ready.entries().iter().map(|e| e.data.len() + e.context.len()).sum();
                (entries + ready.snapshot().get_data().len()) as u64
            }
            Taken::Nothing if !node.has_unstored_bookkeeping() => return None,
            Taken::Nothing | Taken::Announcement(_) => 0,
        };
        let must_sync = match &taken {
            Taken::Ready(ready) => {
                ready.must_sync() || node.has_unstored_bookkeeping() || node.raft.commits_change()
            }
            Taken::Nothing | Taken::Announcement(_) => true,
        };
        Some(PendingWrite { node, taken, bytes, must_sync })
    }
}

impl PendingWrite<'_> {
    fn has_snapshot(&self) -> bool {
        self.ready().is_some_and(|ready| !ready.snapshot().is_empty())
    }
}

impl GroupWrite for PendingWrite<'_> {
    fn storage(&self) -> &GroupStorage {
        &self.node.storage
    }

    fn ready(&self) -> Option<&Ready> {
        match &self.taken {
            Taken::Ready(ready) => Some(ready),
            Taken::Nothing | Taken::Announcement(_) => None,
        }
    }

    fn hard_state(&self) -> HardState {
        self.node.raft.hard_state()
    }

    fn bytes(&self) -> u64 {
        self.bytes
    }

    fn must_sync(&self) -> bool {
        self.must_sync
    }

    fn on_backpressure(&self) -> OnBackpressure {
        if self.has_snapshot() || !self.node.persists.is_async(self.node.storage.shared()) {
            OnBackpressure::Block
        } else {
            OnBackpressure::Postpone
        }
    }

    fn stage(&self, batch: &mut WriteBatch) -> Result<(), Error> {
        match &self.taken {
            Taken::Announcement(metadata) => batch.announce_snapshot(self.node.group, metadata),
            Taken::Ready(ready) => {
                self.node.stage(batch, Some(ready))?;
                // This comes last, because it replaces the smaller right of a commit index.
                if self.node.may_follow_on_full_disk(ready) {
                    batch.allow_reserve();
                }
                Ok(())
            }
            Taken::Nothing => self.node.stage(batch, None),
        }
    }

    fn stage_own(&self, batch: &mut WriteBatch) -> Result<(), Error> {
        if self.has_snapshot() {
            // The snapshot brings its own configuration and applied index.
            return self.node.lost.stage(self.node.group, batch);
        }
        self.node.stage(batch, None)
    }

    fn own_submitted(&mut self) {
        self.node.note_bookkeeping_stored();
    }

    fn stage_snapshot(&self, batch: &mut WriteBatch) -> Result<(), Error> {
        let Some(ready) = self.ready() else { return Ok(()) };
        readys::stage_snapshot(batch, self.node.group, ready, self.node.incoming.received(ready.snapshot()))?;
        self.node.stage_snapshot_members(batch, ready)
    }

    /// A node's limit on entries leaves space for the commit index, unless a codec takes it.
    fn postpone_commit(&mut self) -> bool {
        false
    }

    fn fail(&mut self, error: Error) {
        self.node.fail(error.into());
    }

    fn submitted(self, ticket: Option<&Arc<SharedTicket>>) {
        let PendingWrite { node, taken, bytes, must_sync } = self;
        let done = match taken {
            Taken::Announcement(metadata) => {
                node.install.begin(metadata);
                node.persists
                    .push(InFlight { follow_up: Some(FollowUp::Announced), ..InFlight::of(0, ticket) });
                Ok(())
            }
            Taken::Ready(ready) if must_sync => node.submitted(Some(ready), bytes, ticket),
            Taken::Ready(ready) => {
                if let Some(ticket) = ticket.filter(|_| ready.hs().is_some()) {
                    node.persists.defer(ticket);
                }
                node.submitted(Some(ready), bytes, None)
            }
            Taken::Nothing => node.submitted(None, bytes, ticket),
        };
        // An error has already marked the node as failed, and its next call returns it.
        drop(done);
    }

    fn postpone(self, bytes: u64, written: usize) {
        let PendingWrite { node, taken, .. } = self;
        if let Taken::Ready(ready) = taken {
            node.raft.give_back(ready, written);
        }
        node.persists.await_buffer_space(node.storage.shared().wal(), bytes);
    }
}

impl Node {
    /// Processes completed writes, submits raft's next Ready to the log, and returns the work for
    /// the caller.
    ///
    /// Does not wait for durability. (Exception: the file of a leader's snapshot is written and
    /// synced within the call, before the record that refers to it.) Call it after ticks, messages,
    /// proposals and reports, and when a batch is durable ([`Node::set_waker`],
    /// [`Node::wait_durable`]).
    ///
    /// # Errors
    /// [`NodeError::Failed`] when a write failed or the store refused it, and on every later call.
    pub fn drive(&mut self) -> NodeResult<Output> {
        let group = self.group;
        let Driven { mut outputs, mut failed } = drive_all([self]);
        match failed.pop() {
            Some((_, e)) => Err(e),
            None => Ok(outputs.pop().unwrap_or_else(|| Output::of(group))),
        }
    }

    /// Waits until the oldest batch in flight is durable, then drives. Does not wait if none is in
    /// flight.
    ///
    /// # Errors
    /// As [`Node::drive`].
    pub fn wait_durable(&mut self) -> NodeResult<Output> {
        self.alive()?;
        if let Err(e) = self.persists.wait_oldest() {
            return Err(self.fail(Error::from(e).into()));
        }
        self.drive()
    }

    /// Number of batches submitted and not known to be durable. A batch that only raises the commit
    /// index does not count: nothing waits for it, and it is synced with the log's next write or
    /// after the next [`Node::tick`].
    #[must_use]
    pub fn in_flight(&self) -> usize {
        self.persists.len()
    }

    /// Whether to take a Ready now. While the state machine is behind, or its next entry is corrupt
    /// or held back, a Ready that holds only committed entries is left in raft.
    pub(super) fn wants_ready(&self) -> bool {
        if !self.raft.has_ready() {
            return false;
        }
        self.raft.has_more_than_committed()
            || !(self.is_behind() || self.is_apply_blocked() || self.is_committing_change())
    }

    /// Whether the state machine's backlog exceeds `max_unapplied_size`.
    pub(super) fn is_behind(&self) -> bool {
        self.applying.unapplied_bytes() > self.config.max_unapplied_size
    }

    /// Whether a write with a [`FollowUp::CommitOfChange`] is not durable yet.
    pub(super) fn is_committing_change(&self) -> bool {
        self.persists.follow_ups().any(|action| matches!(action, FollowUp::CommitOfChange))
    }

    /// Whether there is something to write without a Ready.
    pub(super) fn has_unstored_bookkeeping(&self) -> bool {
        let conf_is_unstored = !self.is_installing() && self.configurations.unstored().is_some();
        conf_is_unstored || self.lost.is_unstored() || self.must_store_durable_index()
    }

    /// Whether a Ready may use the space that is reserved for a full disk. A leader's snapshot
    /// frees the whole log, and a follower gets it only if it can store the leader's term and
    /// commit index.
    fn may_follow_on_full_disk(&self, ready: &Ready) -> bool {
        let is_follower = self.leader().is_some_and(|leader| leader != self.config.id);
        self.config.repairs && is_follower && ready.entries().is_empty()
    }

    /// Puts a Ready, and other pending writes, into a batch.
    fn stage(&self, batch: &mut WriteBatch, ready: Option<&Ready>) -> Result<(), Error> {
        // The data-loss state can be staged first: a snapshot later in the same batch preserves it.
        self.lost.stage(self.group, batch)?;
        let mut writes = self.configurations.unstored().is_some() || self.must_store_durable_index();
        if let Some(ready) = ready {
            writes |= readys::stage(batch, self.group, ready, self.incoming.received(ready.snapshot()))?;
            // The snapshot brings its own configuration and applied index.
            if !ready.snapshot().is_empty() {
                return self.stage_snapshot_members(batch, ready);
            }
        }
        if writes { self.stage_bookkeeping(batch) } else { Ok(()) }
    }

    /// Stores the index from which the members of the Ready's snapshot hold, if that is a later one
    /// than the snapshot's.
    fn stage_snapshot_members(&self, batch: &mut WriteBatch, ready: &Ready) -> Result<(), Error> {
        let meta = ready.snapshot().get_metadata();
        let members_index = self.incoming.members_index(ready.snapshot());
        if members_index > meta.index {
            batch.set_conf_state_ahead(self.group, members_index, meta.get_conf_state())?;
        }
        Ok(())
    }

    /// Adds the applied index and the ConfState to a batch that is being written anyway.
    fn stage_bookkeeping(&self, batch: &mut WriteBatch) -> Result<(), Error> {
        let applied = self.applying.applied;
        // While a snapshot is pending, configuration changes below it are skipped, so the applied
        // index must not be stored. (Raft considers those entries gone, and reports term 0 for
        // them.)
        if self.pending_snapshot_index().is_none()
            && applied > batch.applied_index(self.group)?
            && let Ok(term) = self.storage.term(applied)
        {
            batch.set_applied(self.group, applied, term)?;
        }
        if let Some((index, state)) = self.configurations.unstored() {
            batch.set_conf_state(self.group, index, state)?;
        }
        if let Some(applied) = self.unstored_durable() {
            batch.set_durably_applied(self.group, applied.index, applied.term)?;
        }
        Ok(())
    }

    /// Writes the applied index and the ConfState immediately, and compacts up to `compact` if
    /// given. With `None`, the write precedes the saving of a snapshot. Both may use the space that
    /// is reserved for a full disk.
    pub(super) fn write_bookkeeping(&mut self, compact: Option<u64>) -> NodeResult<()> {
        let log = self.storage.log();
        for _ in 0..CONFLICT_ATTEMPTS {
            let mut batch = log.batch();
            self.lost.stage(self.group, &mut batch)?;
            self.stage_bookkeeping(&mut batch)?;
            if let Some(index) = compact {
                batch.compact(self.group, index)?;
            }
            batch.allow_reserve_up_to(self.group, compact.unwrap_or(self.applying.applied))?;
            match log.submit(batch) {
                Ok(ticket) => {
                    return self.submitted(None, 0, Some(&SharedTicket::new(ticket)));
                }
                Err(Error::BatchConflict { .. }) => {}
                Err(e) => return Err(e.into()),
            }
        }
        Err(Error::BatchConflict { group: self.group }.into())
    }

    /// Advances raft after its batch was submitted, and is therefore ordered and readable. Anything
    /// that depends on durability is queued.
    fn submitted(
        &mut self,
        ready: Option<Ready>,
        bytes: u64,
        ticket: Option<&Arc<SharedTicket>>,
    ) -> NodeResult<()> {
        self.note_bookkeeping_stored();
        self.outgoing.transfers.count(bytes);
        let mut item = match ready {
            Some(ready) => self.dispatch_ready(ready, bytes, ticket)?,
            None => InFlight::of(0, ticket),
        };
        item.bytes = bytes;
        self.persists.push(item);
        Ok(())
    }

    fn note_bookkeeping_stored(&mut self) {
        if let Some((index, _)) = self.configurations.unstored() {
            self.configurations.set_stored(index);
        }
        self.lost.set_stored();
    }

    fn dispatch_ready(
        &mut self,
        ready: Ready,
        bytes: u64,
        ticket: Option<&Arc<SharedTicket>>,
    ) -> NodeResult<InFlight<FollowUp>> {
        trace::event!(
            debug,
            group = self.group,
            number = ready.number(),
            entries = ready.entries().len(),
            bytes = bytes,
            snapshot = ready.snapshot().get_metadata().index,
            commit = self.raft.raft_log.committed,
            "ready submitted"
        );
        let commits_change = self.raft.commits_change();
        debug_assert!(ticket.is_some() || !commits_change);
        let advanced = self.raft.advance(ready, ticket, &self.persists);
        let Advanced { write: mut item, mut messages, reads, snapshot } =
            advanced.map_err(|e| self.fail(e))?;
        if commits_change {
            item.follow_up = Some(FollowUp::CommitOfChange);
        }
        let is_held_back = commits_change || self.is_committing_change();
        if is_held_back {
            messages.append(&mut item.messages);
            item.messages = messages;
        } else {
            self.send(messages)?;
        }
        for state in reads {
            if let Some(context) = EntryContext::from_bytes(&state.request_ctx)
                && self.reads.answered(context)
            {
                self.out.reads.push((ReadId(context), state.index));
            }
        }
        if let Some(snapshot) = snapshot {
            self.install.finish();
            let meta = snapshot.get_metadata();
            self.configurations
                .restart(self.incoming.members_index(&snapshot), meta.get_conf_state().clone());
            let content = self.incoming.take_content(&snapshot);
            let is_kept = self.storage.snapshot_policy() == SnapshotPolicy::Kept;
            item.follow_up = Some(FollowUp::Installed {
                index: meta.index,
                for_state_machine: is_kept.then(|| IncomingSnapshot::new(&snapshot, content)),
            });
        }
        if !is_held_back {
            self.hand_out_committed()?;
        }
        Ok(item)
    }

    fn hand_out_committed(&mut self) -> NodeResult<()> {
        let committed = self.raft.take_committed();
        if committed.is_empty() {
            return Ok(());
        }
        if self.proposals.len() > 0 {
            let leader = self.leader();
            committed.iter().for_each(|entry| self.proposals.committed(entry, leader));
        }
        self.hand_out_entries(committed)
    }

    pub(super) fn hand_out(&mut self, apply: Apply) {
        self.applying.hand_out(&apply);
        self.out.apply.push(apply);
    }

    /// Takes the work that has accumulated since the previous call.
    fn take_output(&mut self) -> Output {
        std::mem::replace(&mut self.out, Output::of(self.group))
    }

    /// Notifies raft of entries that were fetched in the background for lagging members.
    fn take_fetched(&mut self) -> NodeResult<()> {
        let Some(fetcher) = self.storage.shared().fetcher().filter(|fetcher| fetcher.has_answers()) else {
            return Ok(());
        };
        for (context, read) in fetcher.answers(self.group) {
            match read {
                Ok(()) => self.with_raft(|raft| raft.on_entries_fetched(context))?,
                Err(_) if self.config.repairs => self.with_raft(|raft| raft.on_fetch_failed(context))?,
                Err(e) => return Err(self.fail(e.into())),
            }
        }
        Ok(())
    }

    /// Pops the durable writes from the front of the queue, and releases the messages held for
    /// them.
    fn take_durable(&mut self) -> NodeResult<()> {
        self.alive()?;
        loop {
            match self.persists.pop_durable() {
                Ok(None) => return Ok(()),
                Ok(Some(item)) => self.durable(item)?,
                Err(e) => return Err(self.fail(Error::from(e).into())),
            }
        }
    }

    fn durable(&mut self, item: InFlight<FollowUp>) -> NodeResult<()> {
        trace::event!(
            debug,
            group = self.group,
            bytes = item.bytes,
            micros = item.ticket.as_ref().map_or(0, |ticket| ticket.age().as_micros()),
            "durable"
        );
        if let Some(number) = item.number {
            self.with_raft(|raft| raft.on_persist_ready(number))?;
        }
        self.send(item.messages)?;
        match item.follow_up {
            Some(FollowUp::Announced) => self.announced(),
            // The entries may include a later change, whose own write then releases them.
            Some(FollowUp::CommitOfChange) if self.is_committing_change() => {}
            Some(FollowUp::CommitOfChange) => self.hand_out_committed()?,
            Some(FollowUp::Installed { index, for_state_machine }) => {
                if let Some(snapshot) = for_state_machine {
                    self.proposals.passed(self.applying.handed_out, index);
                    self.hand_out(Apply::Snapshot(snapshot));
                }
                // The entries below the snapshot are gone and its configuration is in effect, so
                // raft can treat it as applied. Raft does not need to know when the state machine
                // finishes.
                if index > self.raft.raft_log.applied {
                    self.with_raft(|raft| raft.advance_apply_to(index))?;
                }
            }
            None => {}
        }
        Ok(())
    }

    /// Whether a write that installs a snapshot in the log is not durable yet.
    pub(super) fn is_writing_snapshot(&self) -> bool {
        self.persists.follow_ups().any(|action| matches!(action, FollowUp::Installed { .. }))
    }

    fn send(&mut self, mut messages: Vec<Message>) -> NodeResult<()> {
        if messages.is_empty() {
            return Ok(());
        }
        for message in &messages {
            trace::event!(
                trace,
                group = self.group,
                to = message.to,
                kind = message.get_msg_type() as i32,
                term = message.term,
                index = message.index,
                entries = message.entries.len(),
                "message out"
            );
        }
        let is_snapshot = |message: &mut Message| message.get_msg_type() == MessageType::MsgSnapshot;
        for mut message in messages.extract_if(.., is_snapshot) {
            let metadata = message.get_snapshot().get_metadata();
            // If `take_snapshot` returns no data, raft has since requested another snapshot, or the
            // read failed. Treat the message as lost.
            match self.storage.take_snapshot(message.to, metadata) {
                Some(data) => {
                    self.set_state_index(&mut message, &data);
                    self.out.snapshots.push(self.outgoing.send(
                        message,
                        data,
                        self.config.snapshots.deadline,
                    ));
                }
                None => self.with_raft(|raft| raft.report_snapshot(message.to, SnapshotStatus::Failure))?,
            }
        }
        move_all(messages, &mut self.out.messages);
        Ok(())
    }
}
