//! What must not block does not: on a disk that hangs, `try_submit`, the poll of an awaited submit and the drive of a node
//! with a waker return, for as long as it hangs. A submit that waits is the control: it hangs, too.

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
use seawall_test_support::gate::{DEADLINE, Gate, HangingDisk, quick_dir};

/// What may be staged.
const STAGED: u64 = 16 << 10;

fn options() -> Options {
    Options::new().segment_size(64 << 10).max_staged_size(STAGED).idle_marker(Duration::from_secs(3600))
}

fn hanging() -> (tempfile::TempDir, Arc<HangingDisk>, Opens) {
    let dir = quick_dir();
    let (disk, gate) = HangingDisk::new(Arc::new(RealDisk::open(dir.path()).unwrap()));
    (dir, disk, Opens(gate))
}

/// Opens the gate when the test ends, however it does.
struct Opens(Arc<Gate>);

impl Drop for Opens {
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
        assert!(begun.elapsed() < DEADLINE, "never");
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
fn in_time<T: Send + 'static>(f: impl FnOnce() -> T + Send + 'static) -> T {
    beside(f).recv_timeout(DEADLINE).expect("it blocks")
}

fn beside<T: Send + 'static>(f: impl FnOnce() -> T + Send + 'static) -> Receiver<T> {
    let (send, receive) = channel();
    std::thread::spawn(move || drop(send.send(f())));
    receive
}

#[derive(Default)]
struct Bell(AtomicUsize);

impl Wake for Bell {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}

impl Bell {
    fn rung(&self) -> usize {
        self.0.load(Ordering::SeqCst)
    }
}

fn poll<F: Future + Unpin>(future: &mut F, bell: &Arc<Bell>) -> Poll<F::Output> {
    Pin::new(future).poll(&mut Context::from_waker(&Waker::from(Arc::clone(bell))))
}

/// Polls like an executor, without sleeping for longer than a moment.
fn finish<F: Future + Unpin>(future: &mut F) -> F::Output {
    let bell = Arc::new(Bell::default());
    loop {
        let before = bell.rung();
        if let Poll::Ready(done) = poll(future, &bell) {
            return done;
        }
        until(|| bell.rung() > before);
    }
}

/// One more entry for group 1.
fn entry(log: &GroupLog) -> WriteBatch {
    let mut batch = log.batch();
    let next = batch.end_index(1).unwrap();
    batch.append(1, next).unwrap().push(1, EntryKind::default(), &[&[0; 1000]]).unwrap();
    batch
}

/// Submits until there is no room. Returns the tickets.
fn fill(wal: &Wal, next: &mut u32) -> Vec<Ticket> {
    let mut tickets = Vec::new();
    loop {
        match wal.try_submit(one(*next)) {
            Ok(ticket) => {
                tickets.push(ticket);
                *next += 1;
            }
            Err(e) => {
                assert!(e.would_block(), "{e}");
                assert_eq!(e.into_batch().size_in_log(), one(*next).size_in_log());
                return tickets;
            }
        }
        assert!(tickets.len() < 1000, "it is never full");
    }
}

#[test]
fn while_a_sync_or_a_write_hangs_nothing_blocks_that_must_not() {
    for op in ["fdatasync", "write"] {
        let (_dir, disk, opens) = hanging();
        let wal = options().open_on(disk).unwrap();
        let opens = opens; // dropped before the log, which closes
        at_rest(&wal);
        opens.0.close(op, ".seg");
        let log = wal.clone();
        let (tickets, mut next) = in_time(move || {
            let mut next = 0;
            // The first block hangs at the disk; as much again is staged behind it.
            let mut tickets = vec![log.try_submit(one(0)).unwrap()];
            next += 1;
            until(|| log.stats().staged_bytes == 0);
            tickets.extend(fill(&log, &mut next));
            (tickets, next)
        });
        opens.0.await_hanging(1);
        assert!(tickets.len() as u64 >= STAGED / 1100, "{}", tickets.len());

        let log = wal.clone();
        let first_in_line = next;
        let (mut waiting, bells) = in_time(move || {
            let mut waiting: Vec<_> = (0..5).map(|n| log.submit_async(one(first_in_line + n))).collect();
            let bells: Vec<_> = waiting.iter().map(|_| Arc::new(Bell::default())).collect();
            for (submitting, bell) in waiting.iter_mut().zip(&bells) {
                assert!(poll(submitting, bell).is_pending());
                assert!(poll(submitting, bell).is_pending(), "the second poll, too");
            }
            assert!(log.try_submit(one(0)).unwrap_err().would_block());
            (waiting, bells)
        });
        next += 5;
        // The control.
        let log = wal.clone();
        let blocks = beside(move || drop(log.submit(one(u32::MAX)).unwrap()));
        assert!(
            blocks.recv_timeout(Duration::from_millis(300)).is_err(),
            "a submit that waits does not wait"
        );
        assert!(bells.iter().all(|bell| bell.rung() == 0), "there is no room yet");
        assert!(tickets.iter().all(|ticket| !ticket.is_durable()));

        // One gives up. Its batch is not in the log, and it holds nobody up.
        drop(waiting.remove(2));
        opens.0.open();
        blocks.recv_timeout(DEADLINE).unwrap();
        until(|| bells[0].rung() > 0);
        for submitting in &mut waiting {
            drop(finish(submitting).unwrap());
        }
        for ticket in tickets {
            ticket.wait().unwrap();
        }
        wal.append(b"last").unwrap();
        let expected: Vec<u32> = (0..next).filter(|n| *n != first_in_line + 2).collect();
        let found: Vec<u32> = numbers(&wal).into_iter().filter(|n| *n != u32::MAX).collect();
        assert_eq!(found, expected, "in the order of submission");
    }
}

#[test]
fn while_the_next_segment_is_not_made_nothing_blocks_that_must_not() {
    let (_dir, disk, opens) = hanging();
    let wal = options().max_staged_size(1 << 20).open_on(disk).unwrap();
    let opens = opens; // dropped before the log, which closes
    at_rest(&wal);
    opens.0.close("create", "");
    // The rest of the first segment, and the second one, which may come a moment later.
    let mut next = 0;
    until(|| {
        let (log, mut end) = (wal.clone(), next);
        let (tickets, end) = in_time(move || (fill(&log, &mut end), end));
        next = end;
        for ticket in tickets {
            ticket.wait().unwrap();
        }
        wal.stats().rotations == 1
    });
    let bell = Arc::new(Bell::default());
    let mut submitting = wal.submit_async(one(next));
    assert!(poll(&mut submitting, &bell).is_pending());
    assert_eq!(wal.stats().staged_bytes, 0, "only the segment is missing");
    let log = wal.clone();
    let blocks = beside(move || drop(log.submit(one(u32::MAX)).unwrap()));
    assert!(blocks.recv_timeout(Duration::from_millis(200)).is_err(), "a submit that waits does not wait");
    assert_eq!(bell.rung(), 0);
    opens.0.open();
    blocks.recv_timeout(DEADLINE).unwrap();
    until(|| bell.rung() > 0);
    finish(&mut submitting).unwrap().wait().unwrap();
    let found: Vec<u32> = numbers(&wal).into_iter().filter(|n| *n != u32::MAX).collect();
    assert_eq!(found, (0..=next).collect::<Vec<_>>());
}

#[test]
fn closing_ends_what_waits_for_room() {
    let (_dir, disk, opens) = hanging();
    let wal = options().open_on(disk).unwrap();
    let opens = opens; // dropped before the log, which closes
    at_rest(&wal);
    opens.0.close("fdatasync", ".seg");
    drop(wal.submit(one(0)).unwrap());
    until(|| wal.stats().staged_bytes == 0);
    drop(fill(&wal, &mut 1));
    let bell = Arc::new(Bell::default());
    let mut submitting = wal.submit_async(one(99));
    assert!(poll(&mut submitting, &bell).is_pending());
    let log = wal.clone();
    let closed = beside(move || log.close());
    until(|| bell.rung() > 0);
    assert!(matches!(poll(&mut submitting, &bell), Poll::Ready(Err(Error::Closed))));
    assert!(submitting.into_batch().is_some(), "the batch is not lost");
    match wal.try_submit(one(99)) {
        Err(TrySubmitError::Failed { error: Error::Closed, batch }) => assert_eq!(batch.len(), 1),
        other => panic!("{other:?}"),
    }
    opens.0.open();
    closed.recv_timeout(DEADLINE).unwrap().unwrap();
}

#[test]
fn a_failed_sync_ends_what_waits_for_room() {
    let (_dir, disk, opens) = hanging();
    let wal = options().open_on(disk).unwrap();
    let opens = opens; // dropped before the log, which closes
    at_rest(&wal);
    opens.0.let_fail(true);
    opens.0.close("fdatasync", ".seg");
    drop(wal.submit(one(0)).unwrap());
    until(|| wal.stats().staged_bytes == 0);
    drop(fill(&wal, &mut 1));
    let bell = Arc::new(Bell::default());
    let mut submitting = wal.submit_async(one(99));
    assert!(poll(&mut submitting, &bell).is_pending());
    opens.0.await_hanging(1);
    opens.0.open();
    until(|| bell.rung() > 0);
    assert!(matches!(poll(&mut submitting, &bell), Poll::Ready(Err(Error::Poisoned { .. }))));
    assert!(matches!(
        wal.try_submit(one(1)),
        Err(TrySubmitError::Failed { error: Error::Poisoned { .. }, .. })
    ));
}

/// What was submitted to be flushed with something else, or by a caller that does not come, is flushed when room is needed.
#[test]
fn nobody_waits_for_room_that_only_another_submit_would_make() {
    for flush in [Flush::WithNext, Flush::ByCaller] {
        let dir = quick_dir();
        let wal = options().open(dir.path()).unwrap();
        at_rest(&wal);
        let log = wal.clone();
        in_time(move || {
            let how = SubmitOptions::new().flush(flush);
            for n in 0..100 {
                drop(log.submit_with(one(n), how, || Ok::<_, Error>(()), |_| {}).unwrap());
            }
            for n in 100..200 {
                let mut submitter = log.submitter();
                let batch = one(n);
                let mut submitting = std::future::poll_fn(|cx| {
                    let wait = Wait::Task(&mut submitter, cx);
                    let submitted = log.submit_waiting(&batch, how, wait, || Ok::<_, Error>(()), |_| {});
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
fn those_who_wait_are_not_overtaken() {
    let (_dir, disk, opens) = hanging();
    let wal = options().open_on(disk).unwrap();
    let opens = opens; // dropped before the log, which closes
    at_rest(&wal);
    opens.0.close("fdatasync", ".seg");
    drop(wal.submit(one(0)).unwrap());
    until(|| wal.stats().staged_bytes == 0);
    drop(wal.try_submit(one(1)).unwrap());
    let mut large = Batch::new();
    for _ in 0..15 {
        large.push([1; 1010]);
    }
    assert!(large.size_in_log() <= STAGED && large.size_in_log() + one(1).size_in_log() > STAGED);
    let bells: Vec<_> = (0..2).map(|_| Arc::new(Bell::default())).collect();
    let (mut first, mut second) = (wal.submit_async(large), wal.submit_async(one(2)));
    assert!(poll(&mut first, &bells[0]).is_pending());
    assert!(poll(&mut second, &bells[1]).is_pending(), "it would fit, but is not first");
    assert!(wal.try_submit(one(3)).unwrap_err().would_block(), "it would fit, but others wait");
    drop(first);
    until(|| bells[1].rung() > 0);
    let second = finish(&mut second).unwrap();
    drop(wal.try_submit(one(3)).unwrap());
    opens.0.open();
    second.wait().unwrap();
    wal.append(b"last").unwrap();
    assert_eq!(numbers(&wal), [0, 1, 2, 3]);
}

/// Threads that block, threads that try and tasks, with little room, over many rotations: what was accepted is there, once,
/// in the order of each one's submissions; and nothing else is.
#[test]
fn nothing_is_lost_or_doubled_and_everyone_s_order_is_kept() {
    let dir = quick_dir();
    let wal = options().open(dir.path()).unwrap();
    let refused = AtomicUsize::new(0);
    let all: Vec<Vec<u32>> = std::thread::scope(|scope| {
        let handles: Vec<_> = (0..6u32)
            .map(|id| {
                let (wal, refused) = (&wal, &refused);
                scope.spawn(move || {
                    let mut accepted = Vec::new();
                    let mut last = None;
                    for n in 0..300u32 {
                        let number = id << 16 | n;
                        let ticket = match id % 3 {
                            0 => wal.submit(one(number)).unwrap(),
                            1 => {
                                let mut submitting = wal.submit_async(one(number));
                                // Now and then one gives up.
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
                                    assert!(e.would_block());
                                    refused.fetch_add(1, Ordering::Relaxed);
                                    std::thread::yield_now();
                                    continue;
                                }
                            },
                        };
                        assert!(last.is_none_or(|last| last < ticket.lsn()));
                        last = Some(ticket.lsn());
                        accepted.push(number);
                    }
                    accepted
                })
            })
            .collect();
        handles.into_iter().map(|handle| handle.join().unwrap()).collect()
    });
    wal.close().unwrap();
    assert!(refused.load(Ordering::Relaxed) > 0, "there was always room: the test tests nothing");
    drop(wal);
    let found = numbers(&options().open(dir.path()).unwrap());
    for (id, accepted) in (0u32..).zip(&all) {
        let of_id: Vec<u32> = found.iter().copied().filter(|n| n >> 16 == id).collect();
        assert_eq!(&of_id, accepted);
    }
    assert_eq!(found.len(), all.iter().map(Vec::len).sum::<usize>());
}

/// Nor does one that only wants the system to have it.
#[test]
fn an_awaited_write_does_not_wait_for_a_call_that_hangs() {
    let (_dir, disk, opens) = hanging();
    let log = GroupOptions::new().wal(options()).open_on(disk).unwrap();
    let opens = opens; // dropped before the log, which closes
    log.create_group(1, None).unwrap();
    until(|| log.wal().stats().segments_prepared == 2 && log.wal().health().longest_call.is_none());
    opens.0.close("write", ".seg");
    let first = log.try_submit(entry(&log)).unwrap();
    opens.0.await_hanging(1);
    let other = log.clone();
    let second = in_time(move || finish(&mut other.submit_async_with(entry(&other), Flush::Soon)).unwrap());
    opens.0.open();
    first.wait().unwrap();
    second.wait().unwrap();
}

#[test]
fn what_frees_space_does_not_wait_behind_what_fills_the_log() {
    let (_dir, disk, opens) = hanging();
    let wal = options().open_on(disk).unwrap();
    let opens = opens; // dropped before the log, which closes
    at_rest(&wal);
    opens.0.close("fdatasync", ".seg");
    let (log, before) = (wal.clone(), wal.stats().blocks);
    let frees = in_time(move || {
        let first = log.try_submit(one(0)).unwrap();
        until(|| log.stats().staged_bytes == 0);
        fill(&log, &mut 1);
        assert!(!first.is_durable());
        log.submit_from_reserve(one(0)).unwrap()
    });
    opens.0.open();
    frees.wait().unwrap();
    // It has a block to itself: together with what was staged, it might not fit into the reserve if an open must copy it.
    assert_eq!(wal.stats().blocks - before, 3);
}

#[test]
fn a_log_of_groups_neither() {
    let (_dir, disk, opens) = hanging();
    let log = GroupOptions::new().wal(options()).open_on(disk).unwrap();
    let opens = opens; // dropped before the log, which closes
    log.create_group(1, None).unwrap();
    until(|| log.wal().stats().segments_prepared == 2 && log.wal().health().longest_call.is_none());
    opens.0.close("fdatasync", ".seg");
    let other = log.clone();
    let (mut tickets, refused) = in_time(move || {
        let mut tickets = vec![other.try_submit(entry(&other)).unwrap()];
        until(|| other.wal().stats().staged_bytes == 0);
        loop {
            match other.try_submit(entry(&other)) {
                Ok(ticket) => tickets.push(ticket),
                Err(e) => return (tickets, e),
            }
        }
    });
    assert!(refused.would_block());
    let group = log.group(1).unwrap();
    let end = group.indexes().unwrap().end;
    assert_eq!(end, tickets.len() as u64, "what was refused is not visible");
    let bell = Arc::new(Bell::default());
    let mut submitting = log.submit_async(refused.into_batch());
    assert!(poll(&mut submitting, &bell).is_pending());
    assert_eq!(group.indexes().unwrap().end, end);
    opens.0.open();
    until(|| bell.rung() > 0);
    tickets.push(finish(&mut submitting).unwrap());
    assert_eq!(group.indexes().unwrap().end, end + 1);
    for ticket in tickets {
        ticket.wait().unwrap();
    }
    // A batch that was refused for its contents is an error, with the batch.
    let (first, second) = (entry(&log), entry(&log));
    drop(log.try_submit(first).unwrap());
    let refused = log.try_submit(second).unwrap_err();
    assert!(!refused.would_block(), "{refused}");
    assert!(!refused.into_batch().is_empty());
}

#[cfg(feature = "raft")]
mod raft {
    use super::*;
    use ::raft::eraftpb::{ConfState, Entry, Message, MessageType};
    use seawall::raft::{Node, NodeConfig, RaftLog, RaftOptions, drive_all_async};

    fn open(disk: Arc<HangingDisk>) -> RaftLog {
        let log = RaftOptions::new().node_id(1).wal(options()).open_on(disk).unwrap();
        for group in 1..=2 {
            log.create_group(group, ConfState::from((vec![1], vec![]))).unwrap();
        }
        until(|| log.wal().stats().segments_prepared == 2 && log.wal().health().longest_call.is_none());
        log
    }

    /// Others fill the log.
    fn fill_with_records(log: &RaftLog) {
        drop(log.wal().submit(one(0)).unwrap());
        until(|| log.wal().stats().staged_bytes == 0);
        drop(fill(log.wal(), &mut 1));
    }

    #[test]
    fn a_raft_log_neither() {
        let (_dir, disk, opens) = hanging();
        let log = open(disk);
        let opens = opens; // dropped before the log, which closes
        opens.0.close("fdatasync", ".seg");
        fill_with_records(&log);
        let mut batch = log.batch();
        let entry = Entry { index: 1, term: 1, data: vec![0; 1000].into(), ..Entry::default() };
        batch.append(1, &[entry]).unwrap();
        let other = log.clone();
        let refused = in_time(move || other.try_submit(batch).map_err(Box::new)).unwrap_err();
        assert!(refused.would_block());
        let bell = Arc::new(Bell::default());
        let mut submitting = log.submit_async(refused.into_batch());
        assert!(poll(&mut submitting, &bell).is_pending());
        opens.0.open();
        until(|| bell.rung() > 0);
        finish(&mut submitting).unwrap().wait().unwrap();
        assert_eq!(::raft::Storage::last_index(&log.group(1).unwrap()), Ok(1));
    }

    /// A Ready without anything to be written goes out all the same: a leader's heartbeats.
    #[test]
    fn messages_need_no_room() {
        let (_dir, disk, opens) = hanging();
        let log = open(disk);
        let opens = opens; // dropped before the log, which closes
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
        // Its first entry.
        drop(node.drive().unwrap());
        drop(node.wait_durable().unwrap());
        assert_eq!(node.in_flight(), 0);
        opens.0.close("fdatasync", ".seg");
        fill_with_records(&log);
        let bell = Arc::new(Bell::default());
        node.set_waker(&Waker::from(Arc::clone(&bell)));
        let sent = in_time(move || {
            for _ in 0..2 {
                node.tick().unwrap();
            }
            let sent = node.drive().unwrap().messages.len();
            // With something to be written, nothing goes out.
            drop(node.propose(vec![1; 1000], Duration::from_secs(60)).unwrap());
            assert!(node.drive().unwrap().is_empty());
            sent
        });
        assert!(sent > 0);
    }

    fn leader(log: &RaftLog, group: u64) -> Node {
        let mut node = Node::new(NodeConfig::new(1), log.group(group).unwrap()).unwrap();
        node.campaign().unwrap();
        // Until there is nothing to do.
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

    /// The Ready stays where it is, and nothing of it is lost.
    #[test]
    fn a_node_with_a_waker_is_left_undriven_while_there_is_no_room() {
        let (_dir, disk, opens) = hanging();
        let log = open(disk);
        let opens = opens; // dropped before the log, which closes
        let mut node = leader(&log, 1);
        opens.0.close("fdatasync", ".seg");
        fill_with_records(&log);
        let bell = Arc::new(Bell::default());
        node.set_waker(&Waker::from(Arc::clone(&bell)));
        let proposal = node.propose(vec![1; 1000], Duration::from_secs(60)).unwrap();
        let (before, mut node) = in_time(move || {
            let before = node.storage().recovered().last_index;
            for _ in 0..3 {
                assert!(node.drive().unwrap().is_empty());
                node.tick().unwrap();
            }
            (before, node)
        });
        assert_eq!(node.storage().recovered().last_index, before, "nothing was submitted");
        assert_eq!(bell.rung(), 0);
        opens.0.open();
        until(|| bell.rung() > 0);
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

    /// The control: without a waker nobody could be told, so the call waits.
    #[test]
    fn a_node_without_a_waker_waits_for_room() {
        let (_dir, disk, opens) = hanging();
        let log = open(disk);
        let opens = opens; // dropped before the log, which closes
        let mut node = leader(&log, 1);
        opens.0.close("fdatasync", ".seg");
        fill_with_records(&log);
        let _proposal = node.propose(vec![1; 1000], Duration::from_secs(60)).unwrap();
        let driven = beside(move || drop(node.drive().unwrap()));
        assert!(driven.recv_timeout(Duration::from_millis(300)).is_err(), "it does not wait");
        opens.0.open();
        driven.recv_timeout(DEADLINE).unwrap();
    }

    #[test]
    fn a_node_is_driven_by_a_task_and_nothing_is_lost_when_the_task_gives_up() {
        let (_dir, disk, opens) = hanging();
        let log = open(disk);
        let opens = opens; // dropped before the log, which closes
        let mut node = leader(&log, 1);
        let bell = Arc::new(Bell::default());
        assert!(poll(&mut node.drive_async(), &bell).is_pending(), "there is nothing to do");
        opens.0.close("fdatasync", ".seg");
        let proposal = node.propose(vec![1; 1000], Duration::from_secs(60)).unwrap();
        for _ in 0..3 {
            // Dropped after one poll each time, as in a select.
            assert!(poll(&mut node.drive_async(), &bell).is_pending(), "it is not durable");
        }
        opens.0.await_hanging(1);
        opens.0.open();
        until(|| bell.rung() > 0);
        while proposal.outcome().is_none() {
            for apply in finish(&mut node.drive_async()).unwrap().apply {
                node.report_applied(apply.last().0).unwrap();
            }
        }
        proposal.outcome().unwrap().unwrap();
    }

    #[test]
    fn many_nodes_are_driven_by_a_task() {
        let (_dir, disk, opens) = hanging();
        let log = open(disk);
        let opens = opens; // dropped before the log, which closes
        let mut nodes = [leader(&log, 1), leader(&log, 2)];
        opens.0.close("fdatasync", ".seg");
        let proposals: Vec<_> =
            nodes.iter_mut().map(|n| n.propose(vec![1; 1000], Duration::from_secs(60)).unwrap()).collect();
        let bell = Arc::new(Bell::default());
        assert!(poll(&mut drive_all_async(&mut nodes), &bell).is_pending());
        opens.0.open();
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
fn a_reference_can_be_submitted_too() {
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
