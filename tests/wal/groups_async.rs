//! `GroupLog` features for async callers: submits that trigger no sync of their own, and finding
//! out which entries can be read without disk I/O.

use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use seawall::groups::{EntryKind, Field, GroupLog, GroupOptions, Position, State, WriteBatch};
use seawall::io::sim::SimDisk;
use seawall::{Flush, Options, Ticket};
use seawall_test_support::common::idle::until_undisturbed;

fn log(dir: &tempfile::TempDir) -> GroupLog {
    let wal_options = Options::new().segment_size(64 << 10).idle_marker(Duration::from_hours(1));
    GroupOptions::new().wal(wal_options).open(dir.path()).unwrap()
}

/// Submits a batch that must not hit backpressure.
fn submit(log: &GroupLog, batch: WriteBatch, flush: Flush) -> Ticket {
    let mut submitting = log.submit_async_with(batch, flush);
    match Pin::new(&mut submitting).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(ticket) => ticket.unwrap(),
        Poll::Pending => panic!("unexpected backpressure"),
    }
}

fn note(log: &GroupLog, value: &[u8]) -> WriteBatch {
    let mut batch = log.batch();
    batch.set(1, Field::ALL[8], Position::default(), value).unwrap();
    batch
}

#[test]
fn async_submit_can_defer_flush() {
    let dir = tempfile::tempdir().unwrap();
    let log = log(&dir);
    log.create_group(1, None).unwrap();
    until_undisturbed(|| {
        let syncs = log.wal().stats().syncs;
        let lazy = submit(&log, note(&log, b"lazy"), Flush::WithNext);
        std::thread::sleep(Duration::from_millis(100));
        let was_deferred = !lazy.is_durable() && log.wal().stats().syncs == syncs;

        submit(&log, note(&log, b"now"), Flush::Now).wait().unwrap();
        assert!(lazy.is_durable(), "earlier submits must be durable too");
        was_deferred && log.wal().stats().syncs == syncs + 1
    });
}

/// A simulation polls tickets to observe durability, so polling must not flush.
#[test]
fn without_threads_only_waiting_flushes() {
    let wal_options = Options::new().segment_size(64 << 10).threads(false);
    let log = GroupOptions::new().wal(wal_options).open_on(Arc::new(SimDisk::new())).unwrap();
    log.create_group(1, None).unwrap();
    let mut ticket = submit(&log, note(&log, b"x"), Flush::WithNext);
    assert!(!ticket.is_durable());
    let polled = Pin::new(&mut ticket).poll(&mut Context::from_waker(Waker::noop()));
    assert!(polled.is_pending() && !ticket.is_durable());
    ticket.wait().unwrap();
}

#[test]
fn entries_are_recent_until_footer_is_written() {
    let dir = tempfile::tempdir().unwrap();
    let log = log(&dir);
    let group = log.create_group(1, None).unwrap();
    assert!(!group.are_recent(0..1).unwrap(), "it has no entry");
    for index in 0..300 {
        let mut batch = log.batch();
        batch.append(1, index).unwrap().push(1, EntryKind::ZERO, &[&[7; 1000]]).unwrap();
        log.commit(batch).unwrap();
        assert!(group.are_recent(index..index + 1).unwrap());
    }
    let since = Instant::now();
    while group.are_recent(0..1).unwrap() {
        assert!(since.elapsed() < Duration::from_secs(30), "the first segment never got its footer");
        std::thread::sleep(Duration::from_millis(5));
    }
    assert!(!group.are_recent(300..301).unwrap());
}

#[test]
fn durable_reset_wakes_waiter_for_skipped_entry() {
    struct Woken(AtomicBool);
    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let wal_options = Options::new().segment_size(64 << 10).threads(false);
    let log = GroupOptions::new().wal(wal_options).open_on(Arc::new(SimDisk::new())).unwrap();
    let group = log.create_group(1, None).unwrap();
    let woken = Arc::new(Woken(AtomicBool::new(false)));
    let waker = Waker::from(Arc::clone(&woken));
    let mut waiting = pin!(group.wait_for_async(10));
    let mut batch = log.batch();
    batch.reset(1, Some(Position { index: 50, term: 1 }), State::new()).unwrap();
    let reset = submit(&log, batch, Flush::WithNext);
    assert!(waiting.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    reset.wait().unwrap();
    assert!(woken.0.load(Ordering::Relaxed));
    assert!(waiting.as_mut().poll(&mut Context::from_waker(&waker)).is_ready());
}

/// No background thread would flush the entry.
#[test]
fn without_threads_wait_for_flushes() {
    let wal_options = Options::new().threads(false);
    let log = GroupOptions::new().wal(wal_options).open_on(Arc::new(SimDisk::new())).unwrap();
    let group = log.create_group(1, None).unwrap();
    let (indexes, ticket) = group.append(&[b"an entry"]).unwrap();
    drop(ticket);
    assert!(group.wait_for(indexes.start).unwrap());
    assert_eq!(group.durable_end().unwrap(), indexes.end);
}
