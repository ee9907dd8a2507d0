//! Non-blocking calls return during a disk stall: `try_submit`, polling an async submit, and
//! driving a node that has a waker. A blocking submit is the control, and does block.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use seawall::groups::{EntryKind, GroupLog, GroupOptions, WriteBatch};
use seawall::io::RealDisk;
use seawall::{Batch, Error, Flush, Options, SubmitOptions, Ticket, TrySubmitError, Wait, Wal};
use seawall_test_support::gated_disk::{DEADLINE, Gate, HangingDisk, quick_dir};
use seawall_test_support::raw_records;

/// The limit on staged bytes.
const STAGED: u64 = 16 << 10;

fn options() -> Options {
    Options::new().segment_size(64 << 10).max_staged_size(STAGED).idle_marker(Duration::from_hours(1))
}

fn hanging() -> (tempfile::TempDir, Arc<HangingDisk>, OpenOnDrop) {
    let dir = quick_dir();
    let (disk, gate) = HangingDisk::new(Arc::new(RealDisk::open(dir.path()).unwrap()));
    (dir, disk, OpenOnDrop(gate))
}

/// Opens the gate when the test ends, however it does.
struct OpenOnDrop(Arc<Gate>);

impl Drop for OpenOnDrop {
    fn drop(&mut self) {
        self.0.open();
    }
}

fn at_rest(wal: &Wal) {
    wal.append(b"first").unwrap();
    until(|| wal.stats().segments_prepared == 2 && wal.health().longest_call.is_none());
}

fn until(mut done: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !done() {
        assert!(begun.elapsed() < DEADLINE, "timed out");
        std::thread::sleep(Duration::from_millis(1));
    }
}

fn one(n: u32) -> Batch {
    let mut batch = Batch::new();
    let mut payload = vec![7; 1000];
    payload[..4].copy_from_slice(&n.to_le_bytes());
    batch.push(payload);
    batch
}

/// The numbers of the records, in the order of the log.
fn numbers(wal: &Wal) -> Vec<u32> {
    let records = wal.iter().map(|r| r.unwrap()).filter(|r| r.payload().len() == 1000);
    records.map(|r| u32::from_le_bytes(r.payload()[..4].try_into().unwrap())).collect()
}

/// Runs `f` on a thread and fails the test if it does not return, instead of hanging.
fn with_timeout<T: Send + 'static>(f: impl FnOnce() -> T + Send + 'static) -> T {
    in_background(f).recv_timeout(DEADLINE).expect("the call blocked")
}

fn in_background<T: Send + 'static>(f: impl FnOnce() -> T + Send + 'static) -> Receiver<T> {
    let (send, receive) = channel();
    std::thread::spawn(move || drop(send.send(f())));
    receive
}

#[derive(Default)]
struct WakeCounter(AtomicUsize);

impl Wake for WakeCounter {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}

impl WakeCounter {
    fn woken(&self) -> usize {
        self.0.load(Ordering::SeqCst)
    }
}

fn poll<F: Future + Unpin>(future: &mut F, wakes: &Arc<WakeCounter>) -> Poll<F::Output> {
    Pin::new(future).poll(&mut Context::from_waker(&Waker::from(Arc::clone(wakes))))
}

/// Polls a future to completion, waiting for a wake-up between polls.
fn finish<F: Future + Unpin>(future: &mut F) -> F::Output {
    let wakes = Arc::new(WakeCounter::default());
    loop {
        let before = wakes.woken();
        if let Poll::Ready(done) = poll(future, &wakes) {
            return done;
        }
        until(|| wakes.woken() > before);
    }
}

/// Returns a batch with the next entry of group 1.
fn entry(log: &GroupLog) -> WriteBatch {
    let mut batch = log.batch();
    let next = batch.end_index(1).unwrap();
    batch.append(1, next).unwrap().push(1, EntryKind::default(), &[&[0; 1000]]).unwrap();
    batch
}

/// Submits until the log applies backpressure, and returns the tickets.
fn fill(wal: &Wal, next: &mut u32) -> Vec<Ticket> {
    let mut tickets = Vec::new();
    loop {
        match wal.try_submit(one(*next)) {
            Ok(ticket) => {
                tickets.push(ticket);
                *next += 1;
            }
            Err(e) => {
                assert!(matches!(e, TrySubmitError::WouldBlock(_)), "{e}");
                assert_eq!(e.into_batch().size_in_log(), one(*next).size_in_log());
                return tickets;
            }
        }
        assert!(tickets.len() < 1000, "it is never full");
    }
}

#[test]
fn during_stalled_sync_or_write() {
    for op in ["fdatasync", "write"] {
        let (_dir, disk, gate_guard) = hanging();
        let wal = options().open_on(disk).unwrap();
        let gate_guard = gate_guard; // dropped before the log, which closes
        at_rest(&wal);
        gate_guard.0.close(op, ".seg");
        let log = wal.clone();
        let (tickets, mut next) = with_timeout(move || {
            let mut next = 0;
            // The first block stalls at the disk. Then fill the staging buffer.
            let mut tickets = vec![log.try_submit(one(0)).unwrap()];
            next += 1;
            until(|| log.stats().staged_bytes == 0);
            tickets.extend(fill(&log, &mut next));
            (tickets, next)
        });
        gate_guard.0.await_hanging(1);
        assert!(tickets.len() as u64 >= STAGED / 1100, "{}", tickets.len());

        let log = wal.clone();
        let first_queued = next;
        let (mut waiting, wake_counters) = with_timeout(move || {
            let mut waiting: Vec<_> = (0..5).map(|n| log.submit_async(one(first_queued + n))).collect();
            let wake_counters: Vec<_> = waiting.iter().map(|_| Arc::new(WakeCounter::default())).collect();
            for (submitting, wakes) in waiting.iter_mut().zip(&wake_counters) {
                assert!(poll(submitting, wakes).is_pending());
                assert!(poll(submitting, wakes).is_pending(), "the second poll, too");
            }
            assert!(matches!(log.try_submit(one(0)), Err(TrySubmitError::WouldBlock(_))));
            (waiting, wake_counters)
        });
        next += 5;
        // Control: a blocking submit blocks.
        let log = wal.clone();
        let blocks = in_background(move || drop(log.submit(one(u32::MAX)).unwrap()));
        assert!(
            blocks.recv_timeout(Duration::from_millis(300)).is_err(),
            "the blocking submit did not block"
        );
        assert!(wake_counters.iter().all(|wakes| wakes.woken() == 0), "woken before any space was free");
        assert!(tickets.iter().all(|ticket| !ticket.is_durable()));

        // Cancel one submit. Its batch is not written, and it does not block the others.
        drop(waiting.remove(2));
        gate_guard.0.open();
        blocks.recv_timeout(DEADLINE).unwrap();
        until(|| wake_counters[0].woken() > 0);
        for submitting in &mut waiting {
            drop(finish(submitting).unwrap());
        }
        for ticket in tickets {
            ticket.wait().unwrap();
        }
        wal.append(b"last").unwrap();
        let expected: Vec<u32> = (0..next).filter(|n| *n != first_queued + 2).collect();
        let found: Vec<u32> = numbers(&wal).into_iter().filter(|n| *n != u32::MAX).collect();
        assert_eq!(found, expected, "in the order of submission");
    }
}

#[test]
fn during_stalled_preallocation() {
    let (_dir, disk, gate_guard) = hanging();
    let wal = options().max_staged_size(1 << 20).open_on(disk).unwrap();
    let gate_guard = gate_guard; // dropped before the log, which closes
    at_rest(&wal);
    gate_guard.0.close("create", "");
    // Fill the first segment and the second, which may become ready a moment later.
    let mut next = 0;
    until(|| {
        let log = wal.clone();
        let mut end = next;
        let (tickets, end) = with_timeout(move || (fill(&log, &mut end), end));
        next = end;
        for ticket in tickets {
            ticket.wait().unwrap();
        }
        wal.stats().rotations == 1
    });
    let wakes = Arc::new(WakeCounter::default());
    let mut submitting = wal.submit_async(one(next));
    assert!(poll(&mut submitting, &wakes).is_pending());
    assert_eq!(wal.stats().staged_bytes, 0, "only the segment is missing");
    let log = wal.clone();
    let blocks = in_background(move || drop(log.submit(one(u32::MAX)).unwrap()));
    assert!(blocks.recv_timeout(Duration::from_millis(200)).is_err(), "the blocking submit did not block");
    assert_eq!(wakes.woken(), 0);
    gate_guard.0.open();
    blocks.recv_timeout(DEADLINE).unwrap();
    until(|| wakes.woken() > 0);
    finish(&mut submitting).unwrap().wait().unwrap();
    let found: Vec<u32> = numbers(&wal).into_iter().filter(|n| *n != u32::MAX).collect();
    assert_eq!(found, (0..=next).collect::<Vec<_>>());
}

#[test]
fn close_fails_blocked_submits() {
    let (_dir, disk, gate_guard) = hanging();
    let wal = options().open_on(disk).unwrap();
    let gate_guard = gate_guard; // dropped before the log, which closes
    at_rest(&wal);
    gate_guard.0.close("fdatasync", ".seg");
    drop(wal.submit(one(0)).unwrap());
    until(|| wal.stats().staged_bytes == 0);
    drop(fill(&wal, &mut 1));
    let wakes = Arc::new(WakeCounter::default());
    let mut submitting = wal.submit_async(one(99));
    assert!(poll(&mut submitting, &wakes).is_pending());
    let log = wal.clone();
    let closed = in_background(move || log.close());
    until(|| wakes.woken() > 0);
    assert!(matches!(poll(&mut submitting, &wakes), Poll::Ready(Err(Error::Closed))));
    assert!(submitting.into_batch().is_some(), "the batch is not lost");
    match wal.try_submit(one(99)) {
        Err(TrySubmitError::Failed { error: Error::Closed, batch }) => assert_eq!(batch.len(), 1),
        other => panic!("{other:?}"),
    }
    gate_guard.0.open();
    closed.recv_timeout(DEADLINE).unwrap().unwrap();
}

#[test]
fn failed_sync_fails_blocked_submits() {
    let (_dir, disk, gate_guard) = hanging();
    let wal = options().open_on(disk).unwrap();
    let gate_guard = gate_guard; // dropped before the log, which closes
    at_rest(&wal);
    gate_guard.0.let_fail(true);
    gate_guard.0.close("fdatasync", ".seg");
    drop(wal.submit(one(0)).unwrap());
    until(|| wal.stats().staged_bytes == 0);
    drop(fill(&wal, &mut 1));
    let wakes = Arc::new(WakeCounter::default());
    let mut submitting = wal.submit_async(one(99));
    assert!(poll(&mut submitting, &wakes).is_pending());
    gate_guard.0.await_hanging(1);
    gate_guard.0.open();
    until(|| wakes.woken() > 0);
    assert!(matches!(poll(&mut submitting, &wakes), Poll::Ready(Err(Error::Poisoned { .. }))));
    assert!(matches!(
        wal.try_submit(one(1)),
        Err(TrySubmitError::Failed { error: Error::Poisoned { .. }, .. })
    ));
}

/// Batches with a deferred flush are flushed anyway when their buffer space is needed.
#[test]
fn backpressure_flushes_deferred_batches() {
    for flush in [Flush::WithNext, Flush::ByCaller] {
        let dir = quick_dir();
        let wal = options().open(dir.path()).unwrap();
        at_rest(&wal);
        let log = wal.clone();
        with_timeout(move || {
            let how = SubmitOptions::new().flush(flush);
            for n in 0..100 {
                drop(log.submit_with(one(n), how, || Ok::<_, Error>(()), |_| {}).unwrap());
            }
            for n in 100..200 {
                let mut submitter = log.submitter();
                let batch = one(n);
                let mut submitting = std::future::poll_fn(|cx| {
                    let wait = Wait::Task(&mut submitter, cx);
                    let submitted =
                        log.submit_waiting(&batch, how, wait, || Ok::<_, Error>(()), |_| {}, |()| {});
                    submitted.transpose().map_or(Poll::Pending, Poll::Ready)
                });
                drop(finish(&mut submitting).unwrap());
            }
            log.append(b"last").unwrap();
        });
        assert_eq!(numbers(&wal), (0..200).collect::<Vec<_>>());
    }
}

/// A large batch is not starved by small ones that would fit before it.
#[test]
fn wait_queue_is_fifo() {
    let (_dir, disk, gate_guard) = hanging();
    let wal = options().open_on(disk).unwrap();
    let gate_guard = gate_guard; // dropped before the log, which closes
    at_rest(&wal);
    gate_guard.0.close("fdatasync", ".seg");
    drop(wal.submit(one(0)).unwrap());
    until(|| wal.stats().staged_bytes == 0);
    drop(wal.try_submit(one(1)).unwrap());
    let mut large = Batch::new();
    for _ in 0..15 {
        large.push([1; 1010]);
    }
    assert!(large.size_in_log() <= STAGED && large.size_in_log() + one(1).size_in_log() > STAGED);
    let wake_counters: Vec<_> = (0..2).map(|_| Arc::new(WakeCounter::default())).collect();
    let mut first = wal.submit_async(large);
    let mut second = wal.submit_async(one(2));
    assert!(poll(&mut first, &wake_counters[0]).is_pending());
    assert!(poll(&mut second, &wake_counters[1]).is_pending(), "it would fit, but is not first");
    assert!(
        matches!(wal.try_submit(one(3)), Err(TrySubmitError::WouldBlock(_))),
        "it would fit, but others wait"
    );
    drop(first);
    until(|| wake_counters[1].woken() > 0);
    let second = finish(&mut second).unwrap();
    drop(wal.try_submit(one(3)).unwrap());
    gate_guard.0.open();
    second.wait().unwrap();
    wal.append(b"last").unwrap();
    assert_eq!(numbers(&wal), [0, 1, 2, 3]);
}

/// Blocking, non-blocking and async submitters compete for a small buffer across many rotations.
/// The log holds exactly the accepted batches, once each, in each submitter's order.
#[test]
fn mixed_submitters_keep_order() {
    let dir = quick_dir();
    let wal = options().open(dir.path()).unwrap();
    let refused = AtomicUsize::new(0);
    let all: Vec<Vec<u32>> = std::thread::scope(|scope| {
        let handles: Vec<_> = (0..6u32)
            .map(|id| {
                let wal = &wal;
                let refused = &refused;
                scope.spawn(move || {
                    let mut accepted = Vec::new();
                    let mut last = None;
                    for n in 0..300u32 {
                        let number = id << 16 | n;
                        let ticket = match id % 3 {
                            0 => wal.submit(one(number)).unwrap(),
                            1 => {
                                let mut submitting = wal.submit_async(one(number));
                                // Cancel some of the submits.
                                if n % 7 == 0 && poll(&mut submitting, &Arc::default()).is_pending() {
                                    continue;
                                }
                                if submitting.into_batch().is_none() {
                                    accepted.push(number);
                                    continue;
                                }
                                finish(&mut wal.submit_async(one(number))).unwrap()
                            }
                            _ => match wal.try_submit(one(number)) {
                                Ok(ticket) => ticket,
                                Err(e) => {
                                    assert!(matches!(e, TrySubmitError::WouldBlock(_)));
                                    refused.fetch_add(1, Ordering::Relaxed);
                                    std::thread::yield_now();
                                    continue;
                                }
                            },
                        };
                        assert!(last.is_none_or(|last| last < ticket.lsns().first));
                        last = Some(ticket.lsns().first);
                        accepted.push(number);
                    }
                    accepted
                })
            })
            .collect();
        handles.into_iter().map(|handle| handle.join().unwrap()).collect()
    });
    wal.close().unwrap();
    assert!(refused.load(Ordering::Relaxed) > 0, "the test never hit backpressure");
    drop(wal);
    let found = numbers(&options().open(dir.path()).unwrap());
    for (id, accepted) in (0u32..).zip(&all) {
        let of_id: Vec<u32> = found.iter().copied().filter(|n| n >> 16 == id).collect();
        assert_eq!(&of_id, accepted);
    }
    assert_eq!(found.len(), all.iter().map(Vec::len).sum::<usize>());
}

/// An async submit with `Flush::Soon` does not block on a stalled write either.
#[test]
fn async_write_during_stalled_write() {
    let (_dir, disk, gate_guard) = hanging();
    let log = GroupOptions::new().wal(options()).open_on(disk).unwrap();
    let gate_guard = gate_guard; // dropped before the log, which closes
    log.create_group(1, None).unwrap();
    until(|| log.wal().stats().segments_prepared == 2 && log.wal().health().longest_call.is_none());
    gate_guard.0.close("write", ".seg");
    let first = log.try_submit(entry(&log)).unwrap();
    gate_guard.0.await_hanging(1);
    let other = log.clone();
    let second =
        with_timeout(move || finish(&mut other.submit_async_with(entry(&other), Flush::Soon)).unwrap());
    gate_guard.0.open();
    first.wait().unwrap();
    second.wait().unwrap();
}

/// A write that would exceed the limit on unsynced bytes waits for the sync in progress, but not
/// for the sync of its own block.
#[test]
fn write_under_backpressure_waits_for_one_sync() {
    let (_dir, disk, first_sync) = hanging();
    let (disk, second_sync) = HangingDisk::new(disk);
    let wal = options().open_on(disk).unwrap();
    let (first_sync, second_sync) = (first_sync, OpenOnDrop(second_sync)); // dropped before the log
    at_rest(&wal);
    first_sync.0.close("fdatasync", ".seg");
    let first = wal.submit(one(0)).unwrap();
    first_sync.0.await_hanging(1);
    second_sync.0.close("fdatasync", ".seg");

    let mut large = Batch::new();
    large.push(vec![7; 13 << 10]);
    let log = wal.clone();
    let writing = in_background(move || log.write(large).unwrap());
    until(|| wal.stats().staged_bytes > 0);
    assert!(writing.recv_timeout(Duration::from_millis(50)).is_err(), "the limit was exceeded");
    first_sync.0.open();
    let second = writing.recv_timeout(DEADLINE).expect("the write waits for its own sync");
    assert!(first.is_durable() && second.is_written() && !second.is_durable());
    second_sync.0.open();
    second.wait().unwrap();
}

/// In a log without threads, a caller that waits for buffer space must flush once the leader has
/// left. The leader unlocks while it wakes its waiters, and the rounds let the caller run then.
#[test]
fn backpressure_without_threads_ends_after_the_leader_leaves() {
    let (_dir, disk, gate) = hanging();
    let wal = options().threads(false).open_on(disk).unwrap();
    let gate = gate; // dropped before the log
    for round in 0..100 {
        let tickets: Vec<Ticket> = (0..8).map(|n| wal.submit(one(n)).unwrap()).collect();
        gate.0.close("fdatasync", ".seg");
        let waiters: Vec<_> = tickets.into_iter().map(|ticket| in_background(|| ticket.wait())).collect();
        gate.0.await_hanging(1);

        let space_waits = wal.stats().space_waits;
        let log = wal.clone();
        let blocked = in_background(move || (0..20).for_each(|n| drop(log.submit(one(n)).unwrap())));
        let begun = Instant::now();
        // At the end of a segment, the caller may wait for the next one instead.
        until(|| wal.stats().space_waits > space_waits || begun.elapsed() > Duration::from_millis(10));
        gate.0.open();
        assert!(blocked.recv_timeout(DEADLINE).is_ok(), "nobody flushes in round {round}");
        for waiter in waiters {
            waiter.recv_timeout(DEADLINE).unwrap().unwrap();
        }
        wal.sync().unwrap();
    }
}

#[test]
fn reserve_submit_bypasses_backpressure() {
    let (_dir, disk, gate_guard) = hanging();
    let wal = options().open_on(disk).unwrap();
    let gate_guard = gate_guard; // dropped before the log, which closes
    at_rest(&wal);
    gate_guard.0.close("fdatasync", ".seg");
    let log = wal.clone();
    let before = wal.stats().blocks;
    let frees = with_timeout(move || {
        let first = log.try_submit(one(0)).unwrap();
        until(|| log.stats().staged_bytes == 0);
        fill(&log, &mut 1);
        assert!(!first.is_durable());
        raw_records::submit_from_reserve(&log, &one(0)).unwrap()
    });
    gate_guard.0.open();
    frees.wait().unwrap();
    // The batch gets its own block. Together with the staged batches it might exceed the reserve if
    // recovery had to rewrite it.
    assert_eq!(wal.stats().blocks - before, 3);
}

#[test]
fn group_log_submits() {
    let (_dir, disk, gate_guard) = hanging();
    let log = GroupOptions::new().wal(options()).open_on(disk).unwrap();
    let gate_guard = gate_guard; // dropped before the log, which closes
    log.create_group(1, None).unwrap();
    until(|| log.wal().stats().segments_prepared == 2 && log.wal().health().longest_call.is_none());
    gate_guard.0.close("fdatasync", ".seg");
    let other = log.clone();
    let (mut tickets, refused) = with_timeout(move || {
        let mut tickets = vec![other.try_submit(entry(&other)).unwrap()];
        until(|| other.wal().stats().staged_bytes == 0);
        loop {
            match other.try_submit(entry(&other)) {
                Ok(ticket) => tickets.push(ticket),
                Err(e) => return (tickets, e),
            }
        }
    });
    assert!(matches!(refused, TrySubmitError::WouldBlock(_)));
    let group = log.group(1).unwrap();
    let end = group.indexes().unwrap().end;
    assert_eq!(end, tickets.len() as u64, "a refused batch must not be visible");
    let wakes = Arc::new(WakeCounter::default());
    let mut submitting = log.submit_async(refused.into_batch());
    assert!(poll(&mut submitting, &wakes).is_pending());
    assert_eq!(group.indexes().unwrap().end, end);
    gate_guard.0.open();
    until(|| wakes.woken() > 0);
    tickets.push(finish(&mut submitting).unwrap());
    assert_eq!(group.indexes().unwrap().end, end + 1);
    for ticket in tickets {
        ticket.wait().unwrap();
    }
    // A conflicting batch is a failure rather than backpressure, and the error returns the batch.
    let first = entry(&log);
    let second = entry(&log);
    drop(log.try_submit(first).unwrap());
    let refused = log.try_submit(second).unwrap_err();
    assert!(!matches!(refused, TrySubmitError::WouldBlock(_)), "{refused}");
    assert!(!refused.into_batch().is_empty());
}

#[cfg(feature = "raft")]
mod raft {
    use super::*;
    use ::raft::eraftpb::{ConfState, Entry, Message, MessageType};
    use seawall::raft::{Node, NodeConfig, RaftLog, RaftOptions, drive_all_async};

    fn open(disk: Arc<HangingDisk>) -> RaftLog {
        let log = RaftOptions::new().create_by_default().node_id(1).wal(options()).open_on(disk).unwrap();
        for group in 1..=2 {
            log.create_group(group, ConfState::from((vec![1], vec![]))).unwrap();
        }
        until(|| log.wal().stats().segments_prepared == 2 && log.wal().health().longest_call.is_none());
        log
    }

    /// Fills the staging buffer with unrelated records, once a sync hangs. That may be the sync of
    /// a node's commit index, which keeps the first record staged.
    fn fill_with_records(log: &RaftLog, gate: &Gate) {
        drop(raw_records::submit(log.wal(), &one(0)).unwrap());
        gate.await_hanging(1);
        while raw_records::try_submit(log.wal(), &one(1)).unwrap().is_some() {}
    }

    #[test]
    fn raft_log_submits() {
        let (_dir, disk, gate_guard) = hanging();
        let log = open(disk);
        let gate_guard = gate_guard; // dropped before the log, which closes
        gate_guard.0.close("fdatasync", ".seg");
        fill_with_records(&log, &gate_guard.0);
        let mut batch = log.batch();
        let entry = Entry { index: 1, term: 1, data: vec![0; 1000].into(), ..Entry::default() };
        batch.append(1, &[entry]).unwrap();
        let other = log.clone();
        let refused = with_timeout(move || other.try_submit(batch).map_err(Box::new)).unwrap_err();
        assert!(matches!(*refused, TrySubmitError::WouldBlock(_)));
        let wakes = Arc::new(WakeCounter::default());
        let mut submitting = log.submit_async(refused.into_batch());
        assert!(poll(&mut submitting, &wakes).is_pending());
        gate_guard.0.open();
        until(|| wakes.woken() > 0);
        finish(&mut submitting).unwrap().wait().unwrap();
        assert_eq!(::raft::Storage::last_index(&log.group(1).unwrap()), Ok(1));
    }

    /// A Ready with nothing to write, such as a leader's heartbeats, is processed despite
    /// backpressure.
    #[test]
    fn heartbeats_ignore_backpressure() {
        let (_dir, disk, gate_guard) = hanging();
        let log = open(disk);
        let gate_guard = gate_guard; // dropped before the log, which closes
        log.create_group(3, ConfState::from((vec![1, 2], vec![]))).unwrap();
        let mut node = Node::new(NodeConfig::new(1), log.group(3).unwrap()).unwrap();
        node.campaign().unwrap();
        // The other member votes for it.
        let begun = Instant::now();
        while !node.is_leader() || node.in_flight() > 0 {
            assert!(begun.elapsed() < DEADLINE);
            for message in node.wait_durable().unwrap().messages {
                let answer = match message.get_msg_type() {
                    MessageType::MsgRequestPreVote => MessageType::MsgRequestPreVoteResponse,
                    MessageType::MsgRequestVote => MessageType::MsgRequestVoteResponse,
                    _ => continue,
                };
                let mut vote = Message { from: 2, to: 1, term: message.term, ..Message::default() };
                vote.set_msg_type(answer);
                node.step(vote).unwrap();
            }
        }
        // Write the leader's first entry.
        drop(node.drive().unwrap());
        drop(node.wait_durable().unwrap());
        assert_eq!(node.in_flight(), 0);
        gate_guard.0.close("fdatasync", ".seg");
        fill_with_records(&log, &gate_guard.0);
        let wakes = Arc::new(WakeCounter::default());
        node.set_waker(&Waker::from(Arc::clone(&wakes)));
        let sent = with_timeout(move || {
            for _ in 0..2 {
                node.tick().unwrap();
            }
            let sent = node.drive().unwrap().messages.len();
            // A Ready with something to write is held back.
            drop(node.propose(vec![1; 1000], Duration::from_mins(1)).unwrap());
            assert!(node.drive().unwrap().is_empty());
            sent
        });
        assert!(sent > 0);
    }

    fn leader(log: &RaftLog, group: u64) -> Node {
        let mut node = Node::new(NodeConfig::new(1), log.group(group).unwrap()).unwrap();
        node.campaign().unwrap();
        // Drive until the node is idle.
        loop {
            let out = node.wait_durable().unwrap();
            if out.is_empty() && node.is_leader() && node.in_flight() == 0 {
                return node;
            }
            for apply in out.apply {
                node.report_applied(apply.last().0).unwrap();
            }
        }
    }

    /// The Ready stays pending, and nothing in it is lost.
    #[test]
    fn node_with_waker_does_not_block() {
        let (_dir, disk, gate_guard) = hanging();
        let log = open(disk);
        let gate_guard = gate_guard; // dropped before the log, which closes
        let mut node = leader(&log, 1);
        gate_guard.0.close("fdatasync", ".seg");
        fill_with_records(&log, &gate_guard.0);
        let wakes = Arc::new(WakeCounter::default());
        node.set_waker(&Waker::from(Arc::clone(&wakes)));
        let proposal = node.propose(vec![1; 1000], Duration::from_mins(1)).unwrap();
        let (before, mut node) = with_timeout(move || {
            let before = node.storage().recovered().last_index;
            for _ in 0..3 {
                assert!(node.drive().unwrap().is_empty());
                node.tick().unwrap();
            }
            (before, node)
        });
        assert_eq!(node.storage().recovered().last_index, before, "nothing was submitted");
        assert_eq!(wakes.woken(), 0);
        gate_guard.0.open();
        until(|| wakes.woken() > 0);
        let begun = Instant::now();
        while proposal.outcome().is_none() {
            assert!(begun.elapsed() < DEADLINE);
            let out = node.drive().unwrap();
            for apply in out.apply {
                node.report_applied(apply.last().0).unwrap();
            }
        }
        proposal.outcome().unwrap().unwrap();
    }

    /// Control: without a waker the node cannot be notified, so `drive` blocks.
    #[test]
    fn node_without_waker_blocks() {
        let (_dir, disk, gate_guard) = hanging();
        let log = open(disk);
        let gate_guard = gate_guard; // dropped before the log, which closes
        let mut node = leader(&log, 1);
        gate_guard.0.close("fdatasync", ".seg");
        fill_with_records(&log, &gate_guard.0);
        let _proposal = node.propose(vec![1; 1000], Duration::from_mins(1)).unwrap();
        let driven = in_background(move || drop(node.drive().unwrap()));
        assert!(driven.recv_timeout(Duration::from_millis(300)).is_err(), "drive did not block");
        gate_guard.0.open();
        driven.recv_timeout(DEADLINE).unwrap();
    }

    #[test]
    fn drive_async_is_cancel_safe() {
        let (_dir, disk, gate_guard) = hanging();
        let log = open(disk);
        let gate_guard = gate_guard; // dropped before the log, which closes
        let mut node = leader(&log, 1);
        let wakes = Arc::new(WakeCounter::default());
        assert!(poll(&mut node.drive_async(), &wakes).is_pending(), "there is nothing to do");
        gate_guard.0.close("fdatasync", ".seg");
        let proposal = node.propose(vec![1; 1000], Duration::from_mins(1)).unwrap();
        for _ in 0..3 {
            // Dropped after one poll each time, as in a select.
            assert!(poll(&mut node.drive_async(), &wakes).is_pending(), "it is not durable");
        }
        gate_guard.0.await_hanging(1);
        gate_guard.0.open();
        until(|| wakes.woken() > 0);
        while proposal.outcome().is_none() {
            for apply in finish(&mut node.drive_async()).unwrap().apply {
                node.report_applied(apply.last().0).unwrap();
            }
        }
        proposal.outcome().unwrap().unwrap();
    }

    #[test]
    fn drive_all_async_completes_proposals() {
        let (_dir, disk, gate_guard) = hanging();
        let log = open(disk);
        let gate_guard = gate_guard; // dropped before the log, which closes
        let mut nodes = [leader(&log, 1), leader(&log, 2)];
        gate_guard.0.close("fdatasync", ".seg");
        let proposals: Vec<_> =
            nodes.iter_mut().map(|n| n.propose(vec![1; 1000], Duration::from_mins(1)).unwrap()).collect();
        let wakes = Arc::new(WakeCounter::default());
        assert!(poll(&mut drive_all_async(&mut nodes), &wakes).is_pending());
        gate_guard.0.open();
        while proposals.iter().any(|proposal| proposal.outcome().is_none()) {
            let driven = finish(&mut drive_all_async(&mut nodes));
            assert!(driven.failed.is_empty());
            for out in driven.outputs {
                let node = nodes.iter_mut().find(|node| node.group() == out.group).unwrap();
                for apply in out.apply {
                    node.report_applied(apply.last().0).unwrap();
                }
            }
        }
    }
}

#[test]
fn batch_can_be_submitted_by_reference() {
    let dir = quick_dir();
    let wal = options().open(dir.path()).unwrap();
    let batch = one(1);
    let made = AtomicBool::new(false);
    while !made.load(Ordering::Relaxed) {
        // The first segment may not be ready yet.
        made.store(wal.try_submit(&batch).is_ok(), Ordering::Relaxed);
    }
    finish(&mut wal.submit_async(&batch)).unwrap().wait().unwrap();
    assert_eq!(numbers(&wal), [1, 1]);
}
