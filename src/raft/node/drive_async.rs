//! Driving nodes from a task, without blocking its thread.
//!
//! ```text
//!   Driving: poll ──> set_waker, drive ──> something to do ────────────────> Ready(output)
//!                        ^        └──────> nothing yet ──> Pending
//!                        └── woken: a batch is durable, or failed; the log has room again
//! ```
//!
//! Raft must be told at once what became of its Ready: nothing may be proposed or received in between. So a node does not
//! take a Ready before the log has room for it.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use super::drive::{Driven, drive_all};
use super::error::NodeResult;
use super::output::Output;
use super::{Node, RECORD};

/// Room for what is written besides entries: HardState, ConfState, applied index.
const BESIDE_ENTRIES: u64 = 4 << 10;

impl Node {
    /// Wakes `waker` each time a batch of this node becomes durable or fails, or entries for a lagging member were read: then [`Node::drive`] has something new.
    /// It stays set.
    ///
    /// From then on [`Node::drive`] does not wait for room in the log: without room, a Ready that has something to be
    /// written stays where it is, and `waker` is woken when there is room. (Another thread that writes to the log can take
    /// the room between the question and the submission; then the call waits.)
    pub fn set_waker(&mut self, waker: &Waker) {
        if self.storage.shared().is_here() {
            self.persists.set_waker(waker);
            self.incoming.set_waker(waker);
            if let Some(fetcher) = self.storage.shared().fetcher() {
                fetcher.set_waker(self.group, waker);
            }
        }
    }

    /// Whether the log has room for what raft wants written, if it wants anything written, besides the `ahead` bytes of other nodes, to which it is
    /// added. Always, if the node may block.
    pub(super) fn has_room(&mut self, ahead: &mut u64) -> bool {
        if !self.raft.wants_written() && self.configurations.unstored().is_none() {
            // Messages alone need no room: a leader's heartbeats, or a transfer of leadership.
            self.persists.leave_room();
            return true;
        }
        let entries = self.raft.raft_log.unstable_entries().iter();
        let entries: u64 = entries.map(|e| (e.data.len() + e.context.len()) as u64 + RECORD).sum();
        let bytes = *ahead + entries + BESIDE_ENTRIES;
        let is_there = self.persists.has_room(self.storage.shared().wal(), bytes);
        if is_there {
            *ahead = bytes;
        }
        is_there
    }

    /// Drives the node until there is something to do: ready with the first output that is not empty. Sets the node's
    /// waker, and never blocks (with the exceptions of [`Node::drive`] and [`Node::set_waker`]).
    ///
    /// It sees what becomes durable. Ticks, messages, proposals and reports reach the node between two of these futures:
    /// drop this one when there is such an event, and await a new one afterwards. Nothing is lost by that.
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
}

/// Drives a node until there is something to do; made by [`Node::drive_async`].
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

/// Like [`Node::drive_async`], for any number of nodes, whose writes share batches as in [`drive_all`]: ready when one of
/// them has something to do, or has failed. A failed node makes it ready at once, so leave it out the next time.
///
/// Each time it is woken it drives all of them.
pub fn drive_all_async<'a>(nodes: impl IntoIterator<Item = &'a mut Node>) -> DrivingAll<'a> {
    DrivingAll { nodes: nodes.into_iter().collect() }
}

/// Drives nodes until there is something to do; made by [`drive_all_async`].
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
