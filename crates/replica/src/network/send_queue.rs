//! The frames that wait for one connection to a peer.
//!
//! A frame is encoded as it is queued, and the connection's task takes whole chunks of frames. A
//! driver thus hands over one buffer for each peer and turn, however many groups have a message,
//! unless the frames fill a chunk.

use std::collections::{HashSet, VecDeque};

use parking_lot::{Mutex, MutexGuard};
use seawall::raft::raft::eraftpb::MessageType;
use tokio::sync::Notify;

use crate::wire::dedup::CommandHeader;
use crate::wire::frame::{Body, CHUNK, Frame, first_frame};

/// The capacity of a queue, which is also limited in bytes.
const MAX_FRAMES: usize = 8192;

/// A frame of at least this many bytes is not queued while an identical frame is in the queue.
const LARGE: usize = 64 << 10;

pub(super) struct SendQueue {
    max_weight: u64,
    state: Mutex<QueueState>,
    has_chunks: Notify,
}

/// The limits also count the chunk that is being written.
#[derive(Default)]
struct QueueState {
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
        let mut state = self.state.lock();
        // On a slow link, retransmissions would queue up behind the copy that is still being
        // written.
        if key.is_some_and(|key| state.large.contains(&key)) {
            return true;
        }
        let is_too_heavy = state.weight > 0 && (state.weight + weight) as u64 > self.max_weight;
        if is_too_heavy || state.frames == MAX_FRAMES {
            return false;
        }
        state.frames += 1;
        state.weight += weight;
        state.large.extend(key);
        let encoded;
        let chunk = if weight >= CHUNK {
            // The copy takes milliseconds, and every driver needs the lock to end its turn.
            let mut bytes = Vec::with_capacity(weight);
            encoded = MutexGuard::unlocked(&mut state, || frame.encode(&mut bytes));
            state.chunks.push_back_mut(Chunk { bytes, ..Chunk::default() })
        } else {
            let QueueState { chunks, spare, .. } = &mut *state;
            let chunk = match chunks.back_mut() {
                Some(last) if last.weight < CHUNK => last,
                _ => chunks.push_back_mut(Chunk { bytes: std::mem::take(spare), ..Chunk::default() }),
            };
            encoded = frame.encode(&mut chunk.bytes);
            chunk
        };
        chunk.frames += 1;
        chunk.weight += weight;
        chunk.large.extend(key);
        if chunk.weight >= CHUNK {
            // A long turn must not fill the queue while the connection is idle.
            self.has_chunks.notify_one();
        }
        encoded.is_ok()
    }

    /// Wakes the connection's task if any frame waits for it.
    pub(super) fn flush(&self) {
        if !self.is_empty() {
            self.has_chunks.notify_one();
        }
    }

    fn is_empty(&self) -> bool {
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

    /// Passes each frame to `report` instead of a connection. Never returns.
    pub(super) async fn discard(&self, report: impl Fn(Frame)) {
        loop {
            self.wait().await;
            if let Some(chunk) = self.take() {
                chunk.frames().for_each(&report);
            }
            // A driver's inbox holds the reports of a few chunks, and drops further ones.
            tokio::task::yield_now().await;
        }
    }
}

impl TakenChunk<'_> {
    pub(super) fn bytes(&self) -> &[u8] {
        &self.chunk.bytes
    }

    fn frames(&self) -> impl Iterator<Item = Frame> {
        let mut rest = self.bytes();
        std::iter::from_fn(move || {
            let body = first_frame(rest)?;
            rest = rest.get(size_of::<u32>() + body.len()..)?;
            Frame::decode(body).ok()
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

#[cfg(test)]
mod tests {
    use seawall::raft::raft::eraftpb::{Entry, Message};

    use super::*;
    use crate::mailbox::inbox::inbox;
    use crate::wire::envelope::Payload;
    use crate::wire::frame::MAX_FRAME;
    use crate::wire::stamp::Stamp;

    fn trimmed(group: u64) -> Frame {
        Frame { group, stamp: Stamp::default(), body: Body::Trimmed { index: 5 } }
    }

    fn command(number: u64, length: usize) -> Frame {
        let header = CommandHeader { session: 9, opened: 0, number, below: 1 };
        let entry = Payload::Command { header, required_version: 0, command: &vec![7; length] }.encode();
        Frame { group: 1, stamp: Stamp::default(), body: Body::Command(entry) }
    }

    fn append(group: u64, entries: usize, length: usize) -> Frame {
        let mut append = Message { commit: 1, ..Message::default() };
        append.set_msg_type(MessageType::MsgAppend);
        for _ in 0..entries {
            append.entries.push(Entry { data: vec![7; length].into(), ..Entry::default() });
        }
        Frame { group, stamp: Stamp::default(), body: Body::Raft(append) }
    }

    fn take_all(queue: &SendQueue) -> Vec<Frame> {
        std::iter::from_fn(|| queue.take()).flat_map(|chunk| chunk.frames().collect::<Vec<_>>()).collect()
    }

    #[test]
    fn the_frames_of_a_turn_share_one_chunk_and_one_wakeup() {
        let queue = SendQueue::new(u64::MAX);
        let mut waiting = std::pin::pin!(queue.wait());
        let task = &mut std::task::Context::from_waker(std::task::Waker::noop());
        assert!(waiting.as_mut().poll(task).is_pending());
        for group in 1..=256 {
            assert!(queue.push(&trimmed(group)));
        }
        assert!(waiting.as_mut().poll(task).is_pending());
        queue.flush();
        assert!(waiting.as_mut().poll(task).is_ready());
        let frames: Vec<_> = queue.take().unwrap().frames().collect();
        assert_eq!(frames, (1..=256).map(trimmed).collect::<Vec<_>>());
    }

    #[test]
    fn a_chunk_counts_against_the_limits_until_it_is_written() {
        let queue = SendQueue::new(100 << 10);
        assert!(queue.push(&command(1, 200 << 10)), "an empty queue takes any frame");
        let in_flight = queue.take();
        assert!(!queue.push(&trimmed(1)));
        drop(in_flight);
        assert!(queue.push(&trimmed(1)));

        let queue = SendQueue::new(u64::MAX);
        assert_eq!((0..10_000).filter(|group| queue.push(&trimmed(*group))).count(), MAX_FRAMES);
        assert_eq!(take_all(&queue).len(), MAX_FRAMES);
        assert!(queue.push(&trimmed(1)));
    }

    #[test]
    fn a_large_frame_is_queued_again_only_once_its_copy_is_written() {
        let queue = SendQueue::new(u64::MAX);
        assert!(queue.push(&command(1, LARGE)));
        let in_flight = queue.take();
        assert!(queue.push(&command(1, LARGE)) && queue.push(&command(2, LARGE)));
        assert_eq!(take_all(&queue), [command(2, LARGE)]);
        drop(in_flight);
        assert!(queue.push(&command(1, LARGE)));
        assert_eq!(take_all(&queue), [command(1, LARGE)]);
    }

    #[test]
    fn large_appends_take_no_more_memory_than_the_limit() {
        let limit = 32 << 20;
        for (entries, length) in [(1, 8 << 20), (60, 16 << 10), (40, 16 << 10)] {
            let queue = SendQueue::new(limit as u64);
            let mut group = 0;
            while queue.push(&append(group, entries, length)) {
                group += 1;
            }
            let memory: usize = queue.state.lock().chunks.iter().map(|chunk| chunk.bytes.capacity()).sum();
            assert!(memory <= limit, "{memory} bytes for appends with {entries} entries of {length}");
        }
    }

    #[tokio::test]
    async fn the_reports_of_a_full_queue_do_not_overflow_an_inbox() {
        let queue = SendQueue::new(u64::MAX);
        while queue.push(&trimmed(1)) {}
        let (driver, mut inbox) = inbox();
        tokio::spawn(async move { queue.discard(|frame| driver.try_send(vec![frame.group])).await });
        let mut reports = 0;
        for _ in 0..100 {
            tokio::task::yield_now().await;
            reports += std::iter::from_fn(|| inbox.try_recv().ok()).count();
        }
        assert_eq!(reports, MAX_FRAMES);
    }

    #[test]
    fn other_drivers_can_use_the_queue_while_a_large_frame_is_encoded() {
        let queue = SendQueue::new(u64::MAX);
        let frame = append(1, 1, 16 << 20);
        let is_seen_unlocked = || {
            std::thread::scope(|threads| {
                let driver = threads.spawn(|| queue.push(&frame));
                let mut is_seen = false;
                while !driver.is_finished() {
                    let state = queue.state.lock();
                    is_seen |= state.frames == 1 && state.chunks.is_empty();
                }
                drop(queue.take());
                is_seen
            })
        };
        assert!((0..100).any(|_| is_seen_unlocked()));
    }

    #[test]
    fn an_oversized_frame_leaves_no_bytes_between_its_neighbours() {
        let queue = SendQueue::new(u64::MAX);
        assert!(queue.push(&trimmed(1)));
        assert!(!queue.push(&command(1, MAX_FRAME as usize)));
        assert!(queue.push(&trimmed(2)));
        let mut neighbours = Vec::new();
        trimmed(1).encode(&mut neighbours).unwrap();
        trimmed(2).encode(&mut neighbours).unwrap();
        let chunks: Vec<_> = std::iter::from_fn(|| queue.take()).collect();
        assert!(chunks.iter().flat_map(TakenChunk::bytes).eq(&neighbours));
    }
}
