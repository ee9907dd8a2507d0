//! Whenever a stream uses offsets again, its consumers find out. `streams_model` combines these
//! events at random.

use std::assert_matches;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use seawall::groups::inspect::GroupView;
use seawall::groups::{Error as GroupError, GroupOptions, WriteBatch};
use seawall::streams::{Error, Stream, StreamInfo, Streams};
use seawall::{LogView, Options};
use seawall_test_support::golden;

use crate::streams_support::Env;

fn append(stream: &Stream, messages: u64) {
    for _ in 0..messages {
        stream.append("a message").unwrap();
    }
}

fn store_position(streams: &Streams, stream: &Stream, consumer: &str, offset: u64) {
    let mut batch = streams.batch();
    batch.set_position(stream, consumer, offset);
    streams.commit(&batch).unwrap();
}

fn truncation(stream: &Stream, from: u64) -> WriteBatch {
    let mut batch = stream.group().log().batch();
    batch.truncate(stream.group().id(), from).unwrap();
    batch
}

#[test]
fn a_consumer_beyond_a_restored_end_finds_out() {
    let env = Env::new();
    let backup = tempfile::tempdir().unwrap();
    let streams = env.open();
    let orders = streams.stream("orders").unwrap();
    append(&orders, 40);
    streams.log().backup(backup.path()).unwrap();
    append(&orders, 60);
    assert!(orders.read(101, 1).unwrap().is_empty(), "this stream has lost nothing");

    let restored = Streams::open(backup.path()).unwrap();
    let stream = restored.stream("orders").unwrap();
    assert_ne!(stream.id(), orders.id());
    assert_matches!(stream.read(100, 1), Err(Error::Position { offset: 100, end: 40 }));
    assert!(stream.read(40, 1).unwrap().is_empty());

    restored.log().close().unwrap();
    let reopened = Streams::open(backup.path()).unwrap();
    assert_eq!(reopened.stream("orders").unwrap().id(), stream.id());
    assert!(seawall::verify(backup.path()).unwrap().foreign.is_empty());
}

#[test]
fn an_operator_can_mark_a_copy_as_rewound() {
    let env = Env::new();
    let mut ids = Vec::new();
    for _ in 0..3 {
        let streams = env.open();
        let id = streams.stream("orders").unwrap().id();
        assert!(!ids.contains(&id));
        ids.push(id);
        streams.log().close().unwrap();
        env.disk.put("rewound", []);
    }
    assert_eq!(env.disk.files().iter().filter(|name| name.starts_with("history-")).count(), 1);
}

#[test]
fn a_lost_standby_changes_the_ids() {
    let [primary, standby, copy] = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let options = Options::new().segment_size(64 << 10);
    let open = |options, dir| Streams::of(GroupOptions::new().wal(options).open(dir).unwrap()).unwrap();
    let streams = open(options.clone().standby(standby.path()), primary.path());
    let id = streams.stream("orders").unwrap().id();
    streams.log().close().unwrap();
    // The superblock of an open log says that the standby may hold records.
    let streams = open(options.clone().threads(false), primary.path());
    let mut files = golden::files_in(primary.path());
    files.remove("lock");
    golden::put(copy.path(), &files);
    streams.log().close().unwrap();
    drop(standby);

    let alone = open(options.give_up_standby(true), copy.path());
    assert!(alone.log().wal().recovery().lost_standby.is_some());
    assert_ne!(alone.stream("orders").unwrap().id(), id);
}

#[test]
fn a_view_shows_the_id_that_consumers_see() {
    let env = Env::new();
    env.open().stream("orders").unwrap().group().log().close().unwrap();
    env.disk.put("rewound", []);
    let stream = env.open().stream("orders").unwrap();
    append(&stream, 2);
    stream.group().log().commit(truncation(&stream, 1)).unwrap();
    let view = GroupView::of(&LogView::open_on(&env.as_disk()).unwrap()).unwrap();
    assert_eq!(StreamInfo::all(&view)[&stream.group().id()].id, stream.id());
}

#[test]
fn a_truncation_conflicts_with_a_position_that_it_has_not_seen() {
    let streams = Env::new().open();
    let stream = streams.stream("orders").unwrap();
    append(&stream, 10);
    store_position(&streams, &stream, "slow", 2);
    let stale = truncation(&stream, 4);
    store_position(&streams, &stream, "fast", 10);
    assert_matches!(streams.log().commit(stale), Err(GroupError::BatchConflict { .. }));

    let mut twice = truncation(&stream, 6);
    twice.truncate(stream.group().id(), 4).unwrap();
    streams.log().commit(twice).unwrap();
    assert_eq!(stream.position("fast").unwrap(), Some(4));
    assert_eq!(stream.position("slow").unwrap(), Some(2));
}

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

fn poll_once<T>(future: impl Future<Output = T>) -> Poll<T> {
    pin!(future).poll(&mut Context::from_waker(Waker::noop()))
}

#[test]
fn waiting_for_a_lost_offset_fails() {
    let backup = tempfile::tempdir().unwrap();
    let streams = Env::new().open();
    let orders = streams.stream("orders").unwrap();
    append(&orders, 4);
    streams.log().backup(backup.path()).unwrap();
    append(&orders, 6);
    assert!(poll_once(orders.wait_for_async(100)).is_pending(), "this stream has lost nothing");
    streams.log().commit(truncation(&orders, 4)).unwrap();
    let restored = Streams::open(backup.path()).unwrap();
    for stream in [orders, restored.stream("orders").unwrap()] {
        let lost = poll_once(stream.wait_for_async(10));
        assert_matches!(lost, Poll::Ready(Err(Error::Position { offset: 10, end: 4 })));
        assert_matches!(stream.wait_for(10), Err(Error::Position { offset: 10, end: 4 }));
        assert!(poll_once(stream.wait_for_async(4)).is_pending());
        assert!(stream.wait_for(3).unwrap());
    }
}

#[test]
fn a_blocked_waiter_finds_out_about_a_truncation() {
    // With eight replacements, the awaited offset exists again before the task is polled.
    for replacements in [0, 8] {
        let streams = Env::new().open();
        let stream = streams.stream("orders").unwrap();
        append(&stream, 10);
        let woken = Arc::new(Woken::default());
        let waker = Arc::clone(&woken).into();
        let mut context = Context::from_waker(&waker);
        let mut task = pin!(stream.wait_for_async(10));
        assert!(task.as_mut().poll(&mut context).is_pending());
        let blocked = stream.clone();
        let (sender, outcome) = std::sync::mpsc::channel();
        std::thread::spawn(move || sender.send(blocked.wait_for(11)));
        // The thread fails whether or not it has blocked by the time of the truncation.
        std::thread::sleep(std::time::Duration::from_millis(50));
        streams.log().commit(truncation(&stream, 4)).unwrap();
        assert!(woken.0.load(Ordering::Relaxed));
        let outcome = outcome.recv_timeout(std::time::Duration::from_secs(30)).unwrap();
        assert_matches!(outcome, Err(Error::Position { offset: 11, end: 4 }));
        append(&stream, replacements);
        let lost = task.as_mut().poll(&mut context);
        assert_matches!(lost, Poll::Ready(Err(Error::Position { offset: 10, .. })));
    }
}

#[test]
fn a_waiter_on_a_removed_stream_is_told_about_the_stream() {
    let streams = Env::new().open();
    let stream = streams.stream("orders").unwrap();
    streams.remove("orders").unwrap();
    let removed = stream.wait_for(0).unwrap_err();
    assert!(removed.is_removed() && removed.to_string().contains("`Streams::stream`"), "{removed}");
}

/// A stream with 4 messages, in a log that was restored from a backup.
fn restored(backup: &std::path::Path) -> Streams {
    let streams = Env::new().open();
    append(&streams.stream("orders").unwrap(), 4);
    streams.log().backup(backup).unwrap();
    Streams::open(backup).unwrap()
}

#[test]
fn a_consumer_of_the_restored_stream_may_wait_ahead_of_its_end() {
    let backup = tempfile::tempdir().unwrap();
    let streams = restored(backup.path());
    let starts: [fn(&Stream); 5] = [
        |stream| assert_eq!(stream.offsets().unwrap(), 0..4),
        |stream| drop(stream.read(0, 1).unwrap()),
        |stream| assert!(stream.wait_for(3).unwrap()),
        |stream| assert_eq!(stream.position("billing").unwrap(), None),
        |stream| drop(stream.positions().unwrap()),
    ];
    for start in starts {
        let stream = streams.stream("orders").unwrap();
        let of_stale_consumer = stream.clone();
        start(&stream);
        assert!(stream.read(8, 1).unwrap().is_empty());
        assert!(poll_once(stream.clone().wait_for_async(8)).is_pending());
        assert_matches!(of_stale_consumer.read(8, 1), Err(Error::Position { offset: 8, end: 4 }));
    }
    let stream = streams.stream("orders").unwrap();
    let mut wait = pin!(stream.wait_for_async(stream.offsets().unwrap().end + 4));
    let mut context = Context::from_waker(Waker::noop());
    assert!(wait.as_mut().poll(&mut context).is_pending());
    append(&stream, 5);
    assert_matches!(wait.poll(&mut context), Poll::Ready(Ok(true)));
}

#[test]
fn after_a_truncation_a_running_consumer_is_refused_only_the_discarded_offsets() {
    let streams = Env::new().open();
    let stream = streams.stream("orders").unwrap();
    append(&stream, 10);
    assert_eq!(stream.read(0, u64::MAX).unwrap().len(), 10);
    streams.log().commit(truncation(&stream, 6)).unwrap();
    streams.log().commit(truncation(&stream, 4)).unwrap();
    assert_eq!(stream.offsets().unwrap(), 0..4);
    for offset in 0..14 {
        assert_eq!(stream.read(offset, 1).is_err(), (5..=10).contains(&offset), "{offset}");
    }
}
