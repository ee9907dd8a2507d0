//! Several layers share one log. Each keeps its own index in log order, holds the records that it
//! needs, and leaves the other layers' records alone.

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use seawall::groups::{self, GroupLog, GroupOptions, Position};
use seawall::{Batch, Error, Flush, Label, Lsn, Options, SubmitOptions, Wal};
use seawall_test_support::common::idle::until_undisturbed;
use seawall_test_support::raw_records;

fn options() -> Options {
    Options::new().segment_size(64 << 10).block_align(512).idle_marker(Duration::from_hours(1))
}

/// Why this test's layer refuses a batch.
#[derive(Debug, PartialEq)]
enum Refused {
    Stale,
    Log(String),
}

impl From<Error> for Refused {
    fn from(e: Error) -> Self {
        Refused::Log(e.to_string())
    }
}

#[test]
fn index_updates_follow_log_order() {
    let dir = tempfile::tempdir().unwrap();
    let wal = options().open(dir.path()).unwrap();
    let index: Arc<Mutex<Vec<(Lsn, u64)>>> = Arc::default();
    std::thread::scope(|scope| {
        for writer in 0..4u64 {
            let wal = wal.clone();
            let index = Arc::clone(&index);
            scope.spawn(move || {
                for n in 0..200u64 {
                    let value = writer * 1000 + n;
                    let mut batch = Batch::new();
                    let record = batch.push(value.to_le_bytes());
                    let ticket = wal.submit_with(
                        &batch,
                        SubmitOptions::new(),
                        || Ok::<_, Error>(()),
                        |at| {
                            index.lock().unwrap().push((at.lsn_of(record), value));
                        },
                    );
                    ticket.unwrap().wait().unwrap();
                }
            });
        }
    });
    let read: Vec<(Lsn, u64)> = wal
        .iter()
        .map(|record| record.unwrap())
        .map(|record| (record.lsn(), u64::from_le_bytes(record.payload().try_into().unwrap())))
        .collect();
    assert_eq!(read.len(), 800);
    assert_eq!(*index.lock().unwrap(), read);
}

/// Refusing the first batch of a block or segment must not leave an empty block, which an open
/// would treat as corruption.
#[test]
fn refused_batch_leaves_no_empty_block() {
    let refuse = |wal: &Wal| {
        let mut batch = Batch::new();
        batch.push([7; 3000]);
        let refused = wal.submit_with(&batch, SubmitOptions::new(), || Err(Refused::Stale), |_| {});
        assert_eq!(refused.unwrap_err(), Refused::Stale);
    };
    for threads in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let options = options().segment_size(16 << 10).threads(threads);
        let mut records: u64 = 0;
        for run in 0..5u64 {
            let wal = options.open(dir.path()).unwrap();
            assert!(wal.recovery().cut.is_empty(), "{:?}", wal.recovery());
            assert_eq!(wal.iter().filter(Result::is_ok).count() as u64, records, "run {run}");
            refuse(&wal);
            for n in 0..run * 10 {
                wal.append([n as u8; 600]).unwrap();
                records += 1;
                refuse(&wal);
            }
            if run == 4 {
                assert!(wal.segments().len() > 3);
            }
            wal.close().unwrap();
            let report = seawall::verify(dir.path()).unwrap();
            assert!(report.is_ok() && report.torn.is_empty(), "run {run}: {report}");
        }
    }
}

/// The same with concurrent writers: the refused batch may come first in a block that another
/// thread is about to flush.
#[test]
fn refused_batch_with_concurrent_writers() {
    let dir = tempfile::tempdir().unwrap();
    let wal = options().open(dir.path()).unwrap();
    std::thread::scope(|scope| {
        for writer in 0..3u64 {
            let wal = wal.clone();
            scope.spawn(move || {
                for n in 0..300u64 {
                    let mut batch = Batch::new();
                    batch.push((writer * 1000 + n).to_le_bytes());
                    let admit = || if n % 3 == writer { Ok(()) } else { Err(Refused::Stale) };
                    if let Ok(ticket) = wal.submit_with(&batch, SubmitOptions::new(), admit, |_| {}) {
                        ticket.wait().unwrap();
                    }
                }
            });
        }
    });
    wal.close().unwrap();
    drop(wal);
    let wal = options().open(dir.path()).unwrap();
    assert_eq!(wal.iter().filter(Result::is_ok).count(), 300);
}

#[test]
fn refused_batch_leaves_no_record() {
    let dir = tempfile::tempdir().unwrap();
    let wal = options().open(dir.path()).unwrap();
    let mut batch = Batch::new();
    batch.push(b"refused");
    let refused = wal
        .submit_with(
            &batch,
            SubmitOptions::new(),
            || Err(Refused::Stale),
            |_| panic!("a refused batch was assigned an LSN"),
        )
        .unwrap_err();
    assert_eq!(refused, Refused::Stale);
    wal.append(b"next").unwrap();
    assert_eq!(wal.iter().map(|r| r.unwrap().into_bytes()).collect::<Vec<_>>(), [&b"next"[..]]);

    wal.close().unwrap();
    let closed = wal.submit_with(&batch, SubmitOptions::new(), || Err(Refused::Stale), |_| {}).unwrap_err();
    assert!(matches!(closed, Refused::Log(_)), "the log's own error takes precedence: {closed:?}");
}

fn lazily(wal: &Wal, payload: &[u8]) -> seawall::Ticket {
    let mut batch = Batch::new();
    batch.push(payload);
    wal.submit_with(&batch, SubmitOptions::new().flush(Flush::WithNext), || Ok::<_, Error>(()), |_| {})
        .unwrap()
}

#[test]
fn deferred_flush_shares_next_sync() {
    let dir = tempfile::tempdir().unwrap();
    let wal = options().open(dir.path()).unwrap();
    wal.append(b"first").unwrap();
    until_undisturbed(|| {
        let before = wal.stats().syncs;
        let tickets: Vec<_> = (0..50).map(|n: u8| lazily(&wal, &[n])).collect();
        std::thread::sleep(Duration::from_millis(100));
        let were_deferred = !tickets.iter().any(seawall::Ticket::is_durable) && wal.stats().syncs == before;
        wal.append(b"one that does").unwrap();
        assert!(tickets.iter().all(seawall::Ticket::is_durable));
        were_deferred && wal.stats().syncs == before + 1
    });

    // Waiting on the ticket triggers the flush.
    lazily(&wal, b"waited for").wait().unwrap();
    // So does awaiting it, even after the commit thread has gone to sleep.
    std::thread::sleep(Duration::from_secs(2));
    let awaited = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .unwrap()
        .block_on(async { tokio::time::timeout(Duration::from_mins(1), lazily(&wal, b"awaited")).await });
    awaited.expect("it is never flushed").unwrap();
    // So does closing the log.
    drop(lazily(&wal, b"closed"));
    wal.close().unwrap();
    drop(wal);
    let wal = options().open(dir.path()).unwrap();
    let last = wal.iter().last().unwrap().unwrap();
    assert_eq!(last.payload(), b"closed");
}

fn fill(wal: &Wal, bytes: usize) {
    for _ in 0..bytes / 1000 {
        wal.append([7; 1000]).unwrap();
    }
}

#[test]
fn hold_prevents_release() {
    let dir = tempfile::tempdir().unwrap();
    let wal = options().open(dir.path()).unwrap();
    fill(&wal, 200_000);
    let middle = wal.segments()[1].first_lsn.plus(2000);
    let low = wal.hold(middle).unwrap();
    let high = wal.hold(wal.durable_lsn()).unwrap();
    assert_eq!(wal.lowest_hold(), Some(middle));
    wal.release(wal.durable_lsn()).unwrap();
    assert_eq!(wal.first_lsn(), wal.segments()[0].first_lsn);
    assert!(wal.first_lsn() <= middle && wal.segments()[0].end_lsn > middle, "{:?}", wal.segments());
    let released = wal.hold(Lsn::ZERO).unwrap_err();
    assert_matches!(released, Error::Released { .. });

    // A hold only moves forward. Dropping it allows the release.
    low.advance(Lsn::ZERO);
    assert_eq!(low.lsn(), middle);
    drop(low);
    assert_eq!(wal.lowest_hold(), Some(high.lsn()));
    let segments = wal.segments().len();
    wal.release(wal.durable_lsn()).unwrap();
    assert!(wal.segments().len() < segments);
}

/// Older releases let an application append records beside groups. Such a log opens, and the
/// records survive purges while they are held.
#[test]
fn purge_keeps_held_foreign_records() {
    let dir = tempfile::tempdir().unwrap();
    let open = || GroupOptions::new().wal(options()).open(dir.path()).unwrap();
    let log = open();
    let group = log.create_group(1, None).unwrap();
    let mut theirs = BTreeMap::new();
    for round in 0..40u64 {
        group.append(&[[1; 2000]]).unwrap().1.wait().unwrap();
        let mut batch = log.wal().batch();
        let label = Label { kind: (round % 128) as u8, stream: 1, sequence: round, extra: 9 };
        batch.push_labelled(label, &[&round.to_le_bytes()]);
        batch.push(b"without a label");
        theirs.insert(raw_records::commit(log.wal(), &batch).unwrap().first, round);
    }
    let held = log.wal().hold(*theirs.keys().next().unwrap()).unwrap();
    let purge = |log: &GroupLog| {
        let mut batch = log.batch();
        batch.purge(1, Position { index: 38, term: 0 }).unwrap();
        log.commit(batch).unwrap();
        log.purge().unwrap()
    };
    let report = purge(&log);
    assert_eq!((report.segments_freed, report.held_from), (0, Some(held.lsn())), "{report:?}");
    let check = |log: &GroupLog| {
        for (lsn, round) in &theirs {
            assert_eq!(log.wal().read(*lsn).unwrap().payload(), round.to_le_bytes());
        }
        let group = log.group(1).unwrap();
        assert_eq!(group.entries(group.indexes().unwrap(), u64::MAX).unwrap().len(), 1);
    };
    check(&log);
    drop((held, group));
    log.close().unwrap();
    drop(log);
    let log = open();
    check(&log);
    // Control: without the hold, the records are released.
    assert!(log.purge().unwrap().segments_freed > 0);
    assert!(log.wal().first_lsn() > *theirs.keys().next().unwrap());
}

/// Several segments of records without a group.
fn plain_log(dir: &std::path::Path) -> Vec<Lsn> {
    let wal = options().open(dir).unwrap();
    let records = (0..100u8).map(|n| wal.append([n; 3000]).unwrap()).collect();
    wal.close().unwrap();
    records
}

/// The first purge would free all of its records.
#[test]
fn group_log_refuses_plain_log() {
    let dir = tempfile::tempdir().unwrap();
    let records = plain_log(dir.path());
    let groups = GroupOptions::new().wal(options().owner(3)).purge_in_background(64 << 10);
    let refused = groups.open(dir.path()).unwrap_err();
    assert_matches!(refused, groups::Error::NotGroups { .. });

    let wal = options().open(dir.path()).unwrap();
    assert_eq!(wal.owner(), None);
    assert_eq!(wal.iter().map(|record| record.unwrap().lsn()).collect::<Vec<_>>(), records);
    wal.close().unwrap();
}

#[test]
fn log_opens_after_last_group_is_removed() {
    let dir = tempfile::tempdir().unwrap();
    let open = || GroupOptions::new().wal(options()).open(dir.path()).unwrap();
    let log = open();
    log.create_group(1, None).unwrap();
    raw_records::append(log.wal(), b"beside it").unwrap();
    log.remove_group(1).unwrap();
    log.close().unwrap();
    assert!(open().groups().is_empty());
}

#[test]
fn owner_is_set_once() {
    let dir = tempfile::tempdir().unwrap();
    options().open(dir.path()).unwrap().close().unwrap();
    for _ in 0..2 {
        let wal = options().owner(3).open(dir.path()).unwrap();
        assert_eq!(wal.owner(), Some(3));
        wal.close().unwrap();
    }
    assert_matches!(options().owner(4).open(dir.path()), Err(Error::OwnerMismatch { .. }));
    assert_eq!(options().open(dir.path()).unwrap().owner(), Some(3));
}
