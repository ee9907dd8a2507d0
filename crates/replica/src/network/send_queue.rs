//! The frames that wait for one connection to a peer.
//!
//! A frame is encoded as it is queued, and the connection's task takes whole chunks of frames. A
//! driver thus hands over one buffer for each peer and turn, however many groups have a message.

use std::collections::{HashSet, VecDeque};

use parking_lot::Mutex;
use seawall::raft::raft::eraftpb::MessageType;
use tokio::sync::Notify;

use crate::wire::cursor::Cursor;
use crate::wire::dedup::CommandHeader;
use crate::wire::frame::{Body, CHUNK, Frame};

/// The capacity of a queue, which is also limited in bytes.
const MAX_FRAMES: usize = 8192;

/// A frame of at least this many bytes is not queued while an identical frame is in the queue.
const LARGE: usize = 64 << 10;

pub(super) struct SendQueue {
    max_weight: u64,
    state: Mutex<State>,
    has_chunks: Notify,
}

/// The limits also count the chunk that is being written.
#[derive(Default)]
struct State {
    chunks: VecDeque<Chunk>,
    /// The buffer of the last chunk that was written.
    spare: Vec<u8>,
    frames: usize,
    weight: usize,
    large: HashSet<Key>,
}

#[derive(Default)]
struct Chunk {
    bytes: Vec<u8>,
    frames: usize,
    weight: usize,
    large: Vec<Key>,
}

/// A chunk that keeps its share of the queue's limits until it is dropped.
pub(super) struct TakenChunk<'a> {
    queue: &'a SendQueue,
    chunk: Chunk,
}

/// Identifies the content of a large frame.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Key {
    Append { group: u64, term: u64, index: u64, entries: usize },
    Command { session: u128, number: u64 },
}

impl Key {
    fn of(frame: &Frame) -> Option<Key> {
        match &frame.body {
            Body::Raft(m) if m.get_msg_type() == MessageType::MsgAppend => Some(Key::Append {
                group: frame.group,
                term: m.term,
                index: m.index,
                entries: m.entries.len(),
            }),
            Body::Command(entry) => {
                let CommandHeader { session, number, .. } = CommandHeader::of(entry)?;
                Some(Key::Command { session, number })
            }
            _ => None,
        }
    }
}

impl SendQueue {
    pub(super) fn new(max_weight: u64) -> SendQueue {
        SendQueue { max_weight, state: Mutex::default(), has_chunks: Notify::new() }
    }

    /// Queues a frame, which may wait there until [`SendQueue::flush`]. Returns false if the frame
    /// was dropped, because the queue is full or no peer would accept a frame of its size.
    pub(super) fn push(&self, frame: &Frame) -> bool {
        let weight = frame.weight();
        let key = if weight >= LARGE { Key::of(frame) } else { None };
        let state = &mut *self.state.lock();
        // On a slow link, retransmissions would queue up behind the copy that is still being
        // written.
        if key.is_some_and(|key| state.large.contains(&key)) {
            return true;
        }
        let is_too_heavy = state.weight > 0 && (state.weight + weight) as u64 > self.max_weight;
        if is_too_heavy || state.frames == MAX_FRAMES {
            return false;
        }
        let chunk = match state.chunks.back_mut() {
            Some(last) if last.weight < CHUNK => last,
            _ => state
                .chunks
                .push_back_mut(Chunk { bytes: std::mem::take(&mut state.spare), ..Chunk::default() }),
        };
        if frame.encode(&mut chunk.bytes).is_err() {
            return false;
        }
        chunk.frames += 1;
        chunk.weight += weight;
        chunk.large.extend(key);
        state.frames += 1;
        state.weight += weight;
        state.large.extend(key);
        if chunk.weight >= CHUNK {
            // A long turn must not fill the queue while the connection is idle.
            self.has_chunks.notify_one();
        }
        true
    }

    /// Wakes the connection's task if any frame waits for it.
    pub(super) fn flush(&self) {
        if !self.is_empty() {
            self.has_chunks.notify_one();
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.state.lock().chunks.is_empty()
    }

    /// Waits until [`SendQueue::take`] has a chunk. Only one task may wait.
    pub(super) async fn wait(&self) {
        while self.is_empty() {
            self.has_chunks.notified().await;
        }
    }

    pub(super) fn take(&self) -> Option<TakenChunk<'_>> {
        let chunk = self.state.lock().chunks.pop_front()?;
        Some(TakenChunk { queue: self, chunk })
    }
}

impl TakenChunk<'_> {
    pub(super) fn bytes(&self) -> &[u8] {
        &self.chunk.bytes
    }

    pub(super) fn frames(&self) -> impl Iterator<Item = Frame> {
        let mut from = Cursor::new(&self.chunk.bytes);
        std::iter::from_fn(move || {
            let length = from.u32()?;
            Frame::decode(from.bytes(length.into())?).ok()
        })
    }
}

impl Drop for TakenChunk<'_> {
    fn drop(&mut self) {
        let Chunk { bytes, frames, weight, large } = &mut self.chunk;
        let mut state = self.queue.state.lock();
        state.frames -= *frames;
        state.weight -= *weight;
        for key in large {
            state.large.remove(key);
        }
        if bytes.capacity() <= 2 * CHUNK {
            bytes.clear();
            std::mem::swap(&mut state.spare, bytes);
        }
    }
}
