//! A future that is dropped while it waits leaves neither its task nor memory behind.
//!
//! Only the drivers of Raft keep the waker of their last poll, as their `set_waker` does.

use std::sync::Arc;

use seawall::Options;
use seawall::groups::{EntryKind, GroupOptions};
use seawall::io::{Disk, RealDisk};
use seawall::streams::Streams;
use seawall_test_support::counting_allocator::allocated;
use seawall_test_support::gated_disk::{Gate, HangingDisk, quick_dir};
use seawall_test_support::task::{Task, abandon};

use crate::ALONE;

/// Abandons many futures, each of which must let go of its task at once.
fn check_leaves_nothing<F: Future>(what: &str, mut future: impl FnMut() -> F) {
    let mut round = || {
        let before = allocated();
        let mut ready = 0;
        let mut kept = 0;
        for _ in 0..5000 {
            let task = Task::new();
            ready += usize::from(task.poll(&mut Box::pin(future())));
            kept += usize::from(task.is_referenced());
        }
        // A flush that begins late frees buffer space for one more submit.
        assert!(ready <= 2 && kept == 0, "{what}: {ready} futures did not wait, and {kept} tasks are kept");
        allocated().saturating_sub(before)
    };
    // The log's own threads may allocate during one of the rounds.
    let heap = round().min(round()).min(round());
    assert!(heap < 20_000, "{what}: {heap} bytes");
}

/// Opens its gate when it is dropped, so that a failed test can close its log.
struct Stall(Arc<Gate>);

impl Stall {
    fn of(gate: &Arc<Gate>) -> Stall {
        gate.close_all();
        Stall(Arc::clone(gate))
    }
}

impl Drop for Stall {
    fn drop(&mut self) {
        self.0.open();
    }
}

fn gated(dir: &tempfile::TempDir) -> (Arc<dyn Disk>, Arc<Gate>) {
    let (disk, gate) = HangingDisk::new(Arc::new(RealDisk::open(dir.path()).unwrap()));
    (disk, gate)
}

/// One record of 5,000 bytes fills the staging buffer.
fn small_buffer() -> Options {
    Options::new().max_staged_size(4096)
}

#[test]
fn waits_for_an_entry() {
    let _alone = ALONE.lock();
    let dir = quick_dir();
    let (disk, gate) = gated(&dir);
    let streams = Streams::of(GroupOptions::new().open_on(disk).unwrap()).unwrap();
    let stream = streams.stream("idle").unwrap();
    let _stall = Stall::of(&gate);
    check_leaves_nothing("an idle stream", || stream.wait_for_async(0));
    check_leaves_nothing("an idle group", || stream.group().wait_for_async(0));
    drop(stream.submit(b"not durable", 1, seawall::Flush::WithNext).unwrap());
    check_leaves_nothing("a message that is not durable", || stream.wait_for_async(0));
}

#[test]
fn submits_and_tickets_of_a_plain_log() {
    let _alone = ALONE.lock();
    let dir = quick_dir();
    let (disk, gate) = gated(&dir);
    let wal = small_buffer().open_on(disk).unwrap();
    wal.append(b"first").unwrap();
    let mut batch = wal.batch();
    batch.push([7; 5000]);
    let stall = Stall::of(&gate);
    let tickets: Vec<Task> = std::iter::from_fn(|| wal.try_submit(&batch).ok()).map(abandon).collect();
    gate.await_hanging(1);
    while wal.try_submit(&batch).is_ok() {}
    check_leaves_nothing("Wal::submit_async", || wal.submit_async(&batch));
    assert!(!tickets.iter().any(Task::is_referenced));
    drop(stall);
    wal.commit(&batch).unwrap();
}

/// An empty batch takes no buffer space, so no backpressure limits the number of its tickets.
#[test]
fn tickets_of_empty_batches() {
    let _alone = ALONE.lock();
    let dir = quick_dir();
    let (disk, gate) = gated(&dir);
    let wal = Options::new().open_on(disk).unwrap();
    wal.append(b"first").unwrap();
    let mut batch = wal.batch();
    batch.push(b"not durable");
    let stall = Stall::of(&gate);
    let mut awaited = wal.submit(&batch).unwrap();
    let task = Task::new();
    task.poll_pending(&mut awaited);
    gate.await_hanging(1);
    check_leaves_nothing("Ticket", || wal.submit(wal.batch()).unwrap());
    drop(stall);
    task.await_release();
    assert!(task.was_woken());
}

#[test]
fn submits_of_groups() {
    let _alone = ALONE.lock();
    let dir = quick_dir();
    let (disk, gate) = gated(&dir);
    let log = GroupOptions::new().wal(small_buffer()).open_on(disk).unwrap();
    let group = log.create_group(1, None).unwrap();
    let batch = || {
        let mut batch = log.batch();
        let next = group.indexes().unwrap().end;
        batch.append(1, next).unwrap().push(0, EntryKind::ZERO, &[&[7; 5000]]).unwrap();
        batch
    };
    let _stall = Stall::of(&gate);
    drop(log.try_submit(batch()));
    gate.await_hanging(1);
    while log.try_submit(batch()).is_ok() {}
    check_leaves_nothing("GroupLog::submit_async", || log.submit_async(batch()));
}

#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
mod raft {
    use seawall::raft::raft::Config;
    use seawall::raft::{RaftOptions, ReadyLoop, drive_all_async, slog};
    use seawall_test_support::node::{Group, SOON};
    use seawall_test_support::raft::{conf, entry};

    use super::*;

    #[test]
    fn submits() {
        let _alone = ALONE.lock();
        let dir = quick_dir();
        let (disk, gate) = gated(&dir);
        let log =
            RaftOptions::new().create_by_default().node_id(1).wal(small_buffer()).open_on(disk).unwrap();
        drop(log.create_group(1, conf(&[1])).unwrap());
        let batch = || {
            let mut large = entry(1, 1);
            large.data = vec![7; 5000].into();
            let mut batch = log.batch();
            batch.append(1, &[large]).unwrap();
            batch
        };
        let _stall = Stall::of(&gate);
        drop(log.try_submit(batch()));
        gate.await_hanging(1);
        while log.try_submit(batch()).is_ok() {}
        check_leaves_nothing("RaftLog::submit_async", || log.submit_async(batch()));
    }

    /// A driver keeps the waker of its last poll, as `set_waker` does.
    #[test]
    fn waits_of_a_node() {
        let _alone = ALONE.lock();
        let mut group = Group::new(&[1]);
        group.elect(1);
        let member = group.member(1);
        let mut tasks = Vec::new();
        for _ in 0..100 {
            tasks.push(abandon(member.node().drive_async()));
            tasks.push(abandon(drive_all_async([member.node()])));
        }
        assert!(tasks.iter().filter(|task| task.is_referenced()).count() <= 1);

        member.gate.shut();
        assert!(!abandon(member.node().propose(b"x".to_vec(), SOON).unwrap()).is_referenced());
        for _ in 0..100 {
            tasks.push(abandon(member.node().drive_async()));
        }
        member.gate.open();
        member.settle();
        drop(abandon(member.node().drive_async()));
        tasks.iter().for_each(Task::await_release);
    }

    #[test]
    fn waits_of_a_ready_loop() {
        let _alone = ALONE.lock();
        let dir = quick_dir();
        let (disk, gate) = gated(&dir);
        let log = RaftOptions::new().create_by_default().node_id(1).open_on(disk).unwrap();
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let storage = log.create_group(1, conf(&[1])).unwrap();
        let (mut raw, mut ready_loop) = ReadyLoop::start(&Config::new(1), storage, &logger).unwrap();
        let stall = Stall::of(&gate);
        ready_loop.campaign(&mut raw).unwrap();
        while Task::new().poll(&mut Box::pin(ready_loop.next_async(&mut raw))) {
            assert!(!ready_loop.is_idle(&raw));
        }
        let tasks: Vec<Task> = (0..100).map(|_| abandon(ready_loop.next_async(&mut raw))).collect();
        drop(stall);
        while ready_loop.next(&mut raw).unwrap().is_some() {}
        tasks[..99].iter().for_each(Task::await_release);
    }
}
