//! Atomic batches across streams, consumer positions and stream ids.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use seawall::groups::inspect::GroupView;
use seawall::io::Disk;
use seawall::streams::{Error, Keep, StreamInfo};
use seawall::{Flush, LogView};

use crate::streams_support::{Env, contents};

#[test]
fn a_batch_is_applied_whole_or_not_at_all() {
    let env = Env::new();
    let streams = env.open();
    let [inbox, outbox, gone] = ["inbox", "outbox", "gone"].map(|name| streams.stream(name).unwrap());
    inbox.write("many", 500).unwrap().1.wait().unwrap();
    streams.remove("gone").unwrap();
    let good = || {
        let mut batch = streams.batch();
        batch.append(&outbox, "a", 2);
        batch.append(&inbox, String::from("b"), 1);
        batch.append(&outbox, b"c", 3);
        batch.set_position(&inbox, "worker", 7);
        batch.set_position(&inbox, "worker", 501);
        batch
    };
    let other_log = Env::new().open().stream("inbox").unwrap();
    let mut bad = [(); 6].map(|()| good());
    bad[0].append(&inbox, "", 0);
    bad[1].append(&gone, "", 1);
    bad[2].set_position(&inbox, "worker", 502);
    bad[3].set_position(&inbox, "", 0);
    bad[4].append(&other_log, "", 1);
    bad[5].append(&inbox, vec![0; 1 << 20], 1);
    let errors = bad.map(|batch| streams.commit(&batch).unwrap_err());
    assert!(matches!(errors[0], Error::Count { .. }) && errors[1].is_removed(), "{errors:?}");
    assert_matches!(errors[2..4], [Error::Position { offset: 502, end: 501 }, Error::Name { .. }]);
    assert!(outbox.offsets().unwrap().is_empty() && inbox.positions().unwrap().is_empty());

    assert_eq!(streams.commit(&good()).unwrap(), [0..2, 500..501, 2..5]);
    assert_eq!(contents(&outbox), [(0..2, "a".into()), (2..5, "c".into())]);
    assert_eq!([3, 5].map(|offset| outbox.record_at(offset).unwrap()), [Some(2..5), None]);
    streams.log().close().unwrap();
    assert_eq!(env.open().stream("inbox").unwrap().position("worker").unwrap(), Some(501));

    let disk: Arc<dyn Disk> = Arc::new(env.disk.clone());
    let view = GroupView::of(&LogView::open_on(&disk).unwrap()).unwrap();
    let info = &StreamInfo::all(&view)[&inbox.group().id()];
    assert_eq!((&*info.name, info.id, &info.offsets), ("inbox", inbox.id(), &(0..501)));
    assert_eq!(info.positions["worker"], 501);
    assert_eq!(StreamInfo::offsets_of(&view, outbox.group().id(), 1), Some(2..5));
}

#[test]
fn a_recreated_stream_has_a_new_id_and_no_positions() {
    let env = Env::new();
    let streams = env.open();
    let old = streams.stream("orders").unwrap();
    let mut batch = streams.batch();
    batch.append(&old, "many", 100);
    (0..100).for_each(|n| batch.set_position(&old, format!("consumer {n}"), n));
    streams.commit(&batch).unwrap();
    let mut batch = streams.batch();
    batch.remove_position(&old, "consumer 7");
    streams.commit(&batch).unwrap();
    assert_eq!((old.positions().unwrap().len(), old.position("consumer 7").unwrap()), (99, None));
    streams.remove("orders").unwrap();
    assert!(old.position("consumer 1").unwrap_err().is_removed());
    streams.log().close().unwrap();

    let streams = env.open();
    let new = streams.stream("orders").unwrap();
    assert_eq!(new.group().id(), old.group().id());
    assert_ne!(new.id(), old.id());
    assert!(new.positions().unwrap().is_empty());
    streams.trim(|_| Keep::all()).unwrap();
    assert_eq!(streams.log().groups(), [new.group().id()]);
}

#[test]
fn a_wide_batch_commits_beside_busy_writers() {
    let streams = Env::with(seawall::Options::new().without_timers()).open();
    let all = streams.create_all((0..300).map(|n| format!("partition {n}"))).unwrap();
    assert!(streams.log().wal().stats().syncs < 10);
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !done.load(Ordering::Relaxed) {
                drop(all[0].submit("", 1, Flush::WithNext).unwrap());
            }
        });
        let mut batch = streams.batch();
        all.iter().for_each(|stream| batch.append(stream, "broadcast", 1));
        let committed = (0..5).try_for_each(|_| streams.commit(&batch).map(drop));
        done.store(true, Ordering::Relaxed);
        committed.unwrap();
    });
    assert_eq!(all[299].offsets().unwrap(), 0..5);
}
