//! Lets the core do a node's writes, and turns its work into the node's [`Output`].

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use ::raft::eraftpb::{Entry, Message, MessageType, Snapshot};
use ::raft::{RawNode, SnapshotStatus};

use super::apply::Apply;
use super::error::{NodeError, NodeResult};
use super::output::Output;
use super::proposal::EntryContext;
use super::reads::ReadId;
use super::status::{Membership, Role};
use super::{Node, trace};
use crate::raft::drivers::ready_loop::writer::Pace;
use crate::raft::drivers::ready_loop::writer::pending_writes::move_all;
use crate::raft::{Error, GroupHandler, ReadyLoop, SafeStorage, Work};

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
        match node.begin_drive() {
            Ok(()) => running.push(node),
            Err(e) => driven.failed.push((node.group(), e)),
        }
    }
    let members = running.iter_mut().map(|node| &mut **node);
    // Each node knows its own failure, and groups of different logs may have the same id.
    drop(ReadyLoop::run_rounds(&mut Outputs, members, 0, Pace::DoNotWait));
    driven.outputs.reserve_exact(running.iter().filter(|node| !node.member.out.is_empty()).count());
    for node in running {
        match node.end_drive() {
            Ok(output) => driven.outputs.extend(output),
            Err(e) => driven.failed.push((node.group(), e)),
        }
    }
    driven
}

/// Collects the core's work in each node's output.
struct Outputs;

impl GroupHandler for Outputs {
    type Member = Node;
    type Error = NodeError;

    #[inline]
    fn parts(node: &mut Node) -> (&mut ReadyLoop, &mut RawNode<SafeStorage>) {
        (&mut node.member.core, &mut node.member.raw)
    }

    #[inline]
    fn handle(&mut self, node: &mut Node, work: Work) -> NodeResult<()> {
        match work {
            Work::Send(messages) => node.send(messages),
            Work::Apply(entries) => node.hand_out_entries(entries),
            Work::Restore(snapshot) => node.hand_out_snapshot(snapshot).map_err(|e| node.fail(e.into()))?,
            Work::Reads(states) => {
                for state in states {
                    if let Some(context) = EntryContext::from_bytes(&state.request_ctx)
                        && node.reads.answered(context)
                    {
                        node.member.out.reads.push((ReadId(context), state.index));
                    }
                }
            }
            Work::Leader(state) => trace::event!(
                info,
                group = node.group(),
                role = Role::from(state.raft_state) as u8,
                term = node.term(),
                leader = state.leader_id,
                "role changed"
            ),
            // The application answers `Apply::Snapshot` with `report_durably_applied`.
            Work::Checkpoint(_) => {}
        }
        Ok(())
    }

    fn snapshot(&mut self, _: &mut Node) -> Option<Vec<u8>> {
        None
    }
}

/// Driving.
impl Node {
    /// Processes completed writes, submits raft's next Ready to the log, and returns the work for
    /// the caller.
    ///
    /// Does not wait for durability. Call it after ticks, messages, proposals and reports, and when
    /// a write is durable ([`Node::set_waker`], [`Node::wait_durable`]).
    ///
    /// # Errors
    /// [`NodeError::Failed`] when a write failed or the store refused it, and on every later call.
    pub fn drive(&mut self) -> NodeResult<Output> {
        let group = self.group();
        let Driven { mut outputs, mut failed } = drive_all([self]);
        match failed.pop() {
            Some((_, e)) => Err(e),
            None => Ok(outputs.pop().unwrap_or_else(|| Output::of(group))),
        }
    }

    /// Waits until the oldest write in flight is durable, then drives. Does not wait if none is in
    /// flight.
    ///
    /// # Errors
    /// As [`Node::drive`].
    pub fn wait_durable(&mut self) -> NodeResult<Output> {
        self.check_log()?;
        self.member.core.writer.wait_for_disk().map_err(|e| self.fail(e.into()))?;
        self.drive()
    }

    /// The number of writes that are not known to be durable. One that only raises the commit index
    /// or compacts does not count: nothing waits for it, and it is synced with the log's next write
    /// or after the next [`Node::tick`].
    #[must_use]
    pub fn in_flight(&self) -> usize {
        self.member.core.writer.in_flight()
    }

    /// Registers a waker that is woken whenever [`Node::drive`] has new work: a batch of this node
    /// became durable or failed, or entries for a lagging member were fetched. The waker stays
    /// registered.
    ///
    /// With a waker set, [`Node::drive`] does not block on backpressure. If the log has no buffer
    /// space, a Ready that needs a write stays in raft, and `waker` is woken when space is
    /// available.
    ///
    /// So that one slow read cannot delay the ticks of all groups, a node reads the entries that a
    /// lagging member needs from sealed segments on a background thread. Without a waker they are
    /// sent at the next `drive`. These reads use at most 32 times `NodeConfig::max_message_size` of
    /// memory, and if one fails, the node fails with that error. They are synchronous with
    /// `Options::threads(false)`. Snapshots, and committed entries for a state machine that is far
    /// behind, are always read synchronously.
    pub fn set_waker(&mut self, waker: &Waker) {
        if self.storage().shared().is_here() {
            self.member.core.set_waker(&mut self.member.raw, waker);
            self.incoming.set_waker(waker);
        }
    }

    /// Drives the node until it has work for the caller, and resolves to the first non-empty
    /// output. Sets the node's waker, and never blocks (apart from the exceptions listed at
    /// [`Node::drive`] and [`Node::set_waker`]).
    ///
    /// The future wakes when writes become durable. To deliver a tick, message, proposal or report,
    /// drop the future, call the node, and await a new future. It is cancellation safe.
    ///
    /// # Errors
    /// As [`Node::drive`].
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # use seawall::raft::{Node, NodeResult};
    /// # async fn run(mut node: Node, mut inbox: tokio::sync::mpsc::Receiver<raft::eraftpb::Message>) -> NodeResult<()> {
    /// let mut clock = tokio::time::interval(Duration::from_millis(100));
    /// loop {
    ///     tokio::select! {
    ///         out = node.drive_async() => {
    ///             let out = out?; // send the messages, apply the entries
    /// #           drop(out);
    ///         }
    ///         Some(message) = inbox.recv() => drop(node.step(message)),
    ///         _ = clock.tick() => node.tick()?,
    ///     }
    /// }
    /// # }
    /// ```
    pub fn drive_async(&mut self) -> Driving<'_> {
        Driving { node: self }
    }

    /// Reports that the state machine has applied everything up to `index`. Proposals up to there
    /// complete, and configuration changes among the entries take effect.
    ///
    /// # Errors
    /// [`NodeError::AppliedOutOfOrder`] for an index below the last report or beyond what was
    /// handed out.
    pub fn report_applied(&mut self, index: u64) -> NodeResult<()> {
        self.check_log()?;
        let applying = self.member.core.applying();
        let applied = applying.applied;
        let handed_out = applying.handed_out;
        if index > handed_out && index <= self.healing.already_applied() {
            return Ok(());
        }
        if index < applied || index > handed_out {
            return Err(NodeError::AppliedOutOfOrder { group: self.group(), index, applied, handed_out });
        }
        self.note_applied(index);
        self.finish_call(Ok(()))
    }

    /// Reports that a durable state machine has **durably** applied everything up to `index`, so
    /// that it survives any process or machine crash. Implies [`Node::report_applied`].
    ///
    /// The log may then be compacted up to here ([`Node::compact`]); and a snapshot that was handed
    /// out ([`Apply::Snapshot`]) is installed in the log only after this report.
    ///
    /// # Errors
    /// As [`Node::report_applied`]; [`Error::SnapshotsAreKept`] in a group whose snapshots are kept
    /// beside the log.
    pub fn report_durably_applied(&mut self, index: u64) -> NodeResult<()> {
        self.check_log()?;
        if self.member.core.applying().durable.is_none() {
            return Err(Error::SnapshotsAreKept { group: self.group() }.into());
        }
        if index > self.member.core.applying().applied {
            self.report_applied(index)?;
        }
        self.member.core.report_durable(index);
        Ok(())
    }

    fn note_applied(&mut self, index: u64) {
        let members_index = self.conf_state_index();
        for ignored in self.member.core.report_applied(&mut self.member.raw, index) {
            self.proposals.rejected(ignored.at, &ignored.why.to_string());
        }
        if self.conf_state_index() != members_index && self.membership() == Membership::None {
            self.reads.removed(self.member.group(), &mut self.member.out.failed_reads);
        }
        self.backlog.report(index);
        self.proposals.applied(index);
    }

    #[inline]
    fn begin_drive(&mut self) -> NodeResult<()> {
        self.check_log()?;
        for snapshot in self.incoming.take_complete() {
            // One that has become stale is dropped, like any refused message.
            if let Err(e) = self.check_message(&snapshot.message).and_then(|()| self.step_streamed(snapshot))
            {
                self.check_log()?;
                trace::event!(
                    warn,
                    group = self.group(),
                    error = e.to_string(),
                    "a received snapshot is dropped"
                );
            }
        }
        self.review_applying().map_err(|e| self.fail(e.into()))
    }

    #[inline]
    fn end_drive(&mut self) -> NodeResult<Option<Output>> {
        self.check_log()?;
        let is_removed = self.member.core.members().removal.is_confirmed();
        self.member.out.removed = is_removed && !self.was_removed;
        self.was_removed = is_removed;
        if self.member.out.is_empty() {
            return Ok(None);
        }
        let group = self.group();
        Ok(Some(std::mem::replace(&mut self.member.out, Output::of(group))))
    }

    /// Tells the core whether the state machine can take further entries.
    #[inline]
    fn review_applying(&mut self) -> Result<(), Error> {
        self.healing.finish_adoption(&mut self.member)?;
        self.pause_if_behind();
        Ok(())
    }

    fn pause_if_behind(&mut self) {
        let is_behind = self.backlog.bytes > self.member.config.max_unapplied_size;
        self.member.core.pause_applying(is_behind || self.healing.lacks_state());
    }

    fn send(&mut self, mut messages: Vec<Message>) {
        let member = &mut self.member;
        for m in &messages {
            trace::event!(
                trace,
                group = member.group(),
                to = m.to,
                kind = m.get_msg_type() as i32,
                "message out"
            );
        }
        for mut message in messages.extract_if(.., |m| m.get_msg_type() == MessageType::MsgSnapshot) {
            // Without data, raft has since asked for another snapshot, or the read has failed.
            match member.storage().take_snapshot(&mut message) {
                Some(data) => member.send_snapshot(message, data),
                None => member.raw.report_snapshot(message.to, SnapshotStatus::Failure),
            }
        }
        move_all(messages, &mut member.out.messages);
    }

    /// Hands out committed entries, except those that the state machine had when the node started.
    fn hand_out_entries(&mut self, mut entries: Vec<Entry>) {
        if self.proposals.len() > 0 {
            let leader = self.leader();
            entries.iter().for_each(|entry| self.proposals.committed(entry, leader));
        }
        let known = entries.partition_point(|entry| entry.index <= self.healing.already_applied());
        if let Some(last) = entries.drain(..known).next_back() {
            self.note_applied(last.index);
        }
        if !entries.is_empty() {
            self.hand_out(Apply::Entries(entries));
        }
    }

    #[cold]
    fn hand_out_snapshot(&mut self, snapshot: Snapshot) -> Result<(), Error> {
        let snapshot = self.incoming.complete(snapshot, self.member.storage())?;
        let index = snapshot.index();
        self.proposals.passed(index);
        if self.healing.is_adopting() && index <= self.healing.already_applied() {
            self.note_applied(index);
            self.member.core.report_durable(index);
        } else {
            self.hand_out(Apply::Snapshot(snapshot));
        }
        self.healing.note_restored();
        self.review_applying()
    }

    fn hand_out(&mut self, apply: Apply) {
        self.backlog.push(&apply);
        self.member.out.apply.push(apply);
        self.pause_if_behind();
    }
}

/// The future returned by [`Node::drive_async`].
#[derive(Debug)]
#[must_use = "the node is not driven unless this is awaited"]
pub struct Driving<'a> {
    node: &'a mut Node,
}

impl Future for Driving<'_> {
    type Output = NodeResult<Output>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.node.set_waker(cx.waker());
        match self.node.drive() {
            Ok(out) if out.is_empty() => Poll::Pending,
            done => Poll::Ready(done),
        }
    }
}

/// Like [`Node::drive_async`] for any number of nodes, whose writes share batches as in
/// [`drive_all`]. Resolves when any node has output or has failed. A failed node resolves it
/// immediately, so leave that node out of the next call.
///
/// Every wake-up drives all of the nodes.
pub fn drive_all_async<'a>(nodes: impl IntoIterator<Item = &'a mut Node>) -> DrivingAll<'a> {
    DrivingAll { nodes: nodes.into_iter().collect() }
}

/// The future returned by [`drive_all_async`].
#[derive(Debug)]
#[must_use = "the nodes are not driven unless this is awaited"]
pub struct DrivingAll<'a> {
    nodes: Vec<&'a mut Node>,
}

impl Future for DrivingAll<'_> {
    type Output = Driven;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.nodes.iter_mut().for_each(|node| node.set_waker(cx.waker()));
        let driven = drive_all(self.nodes.iter_mut().map(|node| &mut **node));
        if driven.outputs.is_empty() && driven.failed.is_empty() {
            Poll::Pending
        } else {
            Poll::Ready(driven)
        }
    }
}
