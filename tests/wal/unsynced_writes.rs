//! `Wal::write`: written batches survive a process kill at any I/O call. A power failure leaves
//! whole batches in order, including all durable ones. The log syncs in the background.

use std::assert_matches;
use std::sync::Arc;
use std::time::{Duration, Instant};

use seawall::format::DATA_START;
use seawall::groups::GroupOptions;
use seawall::groups::inspect::GroupView;
use seawall::inspect::SegmentReader;
use seawall::io::sim::{Call, CrashStyle, Fault, FaultPlan, Rng, SimDisk, Trigger};
use seawall::io::{Access, Disk, write_all_at};
use seawall::{Batch, Error, Flush, LogView, Options, SubmitOptions, Wal};
use seawall_test_support::common::{open, options};
use seawall_test_support::search::{seeds, sized};
use seawall_test_support::wait::until;

/// Batches of many sizes: several in a page, and some over several pages.
fn batch(n: u64, rng: &mut Rng) -> Batch {
    let mut batch = Batch::new();
    let size = [60, 300, 3_000, 9_000][usize::try_from(rng.below(4)).unwrap()];
    for part in 0..2u8 {
        let mut payload = n.to_le_bytes().to_vec();
        payload.resize(9 + usize::try_from(rng.below(size)).unwrap(), part);
        batch.push(payload);
    }
    batch
}

/// The numbers of the batches in the log, which are whole and in order.
fn numbers(wal: &Wal) -> Vec<u64> {
    let number = |payload: &[u8]| u64::from_le_bytes(payload[..8].try_into().unwrap());
    let records: Vec<_> = wal.iter().map(|r| number(r.unwrap().payload())).collect();
    let (pairs, rest) = records.as_chunks::<2>();
    assert!(rest.is_empty() && pairs.iter().all(|[a, b]| a == b), "half a batch: {records:?}");
    pairs.iter().map(|[n, _]| *n).collect()
}

/// How many batches had been reported as written and as durable before an I/O call.
#[derive(Clone, Copy, Debug, Default)]
struct Promised {
    written: u64,
    durable: u64,
}

/// Writes a log, most batches without a sync. Returns the acknowledged counts at each I/O call.
fn fill(options: &Options, disk: &SimDisk, seed: u64) -> Vec<(u64, Promised)> {
    let mut rng = Rng::new(seed);
    let wal = open(options, disk).unwrap();
    let mut promised = Promised::default();
    let mut history = vec![(disk.calls(), promised)];
    for n in 0..40 {
        let batch = batch(n, &mut rng);
        if rng.below(8) == 0 {
            wal.commit(&batch).unwrap();
            promised.durable = n + 1;
        } else {
            let ticket = wal.write(&batch).unwrap();
            assert!(ticket.is_written());
            if ticket.is_durable() {
                promised.durable = n + 1;
            }
        }
        promised.written = n + 1;
        history.push((disk.calls(), promised));
    }
    history
}

fn at(history: &[(u64, Promised)], call: u64) -> Promised {
    history.iter().rev().find(|(from, _)| *from <= call).map_or_else(Promised::default, |(_, p)| *p)
}

/// Returns the states that a kill at `call` can leave: the disk before the call and, for a
/// multi-page write, after each prefix of its pages.
fn killed_at(disk: &SimDisk, call: u64, next: Option<u64>) -> Vec<SimDisk> {
    const PAGE: usize = 4096;
    let before = disk.before(call).unwrap();
    let mut states = vec![before.kill()];
    let line = &disk.trace()[usize::try_from(call).unwrap()];
    let words: Vec<&str> = line.split(' ').collect();
    if let [_, "write", len, "bytes", "at", offset, "of", name] = words[..]
        && let Some(after) = next.and_then(|next| disk.before(next))
    {
        let start: usize = offset.parse().unwrap();
        let len: usize = len.parse().unwrap();
        let written = after.contents(name).unwrap();
        for end in (start + 1..start + len).filter(|end| end % PAGE == 0) {
            let state = before.kill();
            let file = state.open(name, Access::ReadWrite).unwrap();
            write_all_at(&*file, &written[start..end], start as u64).unwrap();
            states.push(state);
        }
    }
    states
}

/// Alignments of blocks: the default, that of a sector, and one with which headers may cross a
/// page.
const ALIGNMENTS: [u32; 3] = [4096, 512, 8];

#[test]
fn kill_at_any_call_keeps_written_batches() {
    let mut kills = 0;
    let mut beyond_durable = 0;
    for seed in seeds(0..sized(2, 6)) {
        let options = options().segment_size(64 << 10).block_align(ALIGNMENTS[seed as usize % 3]);
        let disk = SimDisk::new();
        disk.keep_history();
        let history = fill(&options, &disk, seed);
        // Skip the calls that create the log.
        let created = history[0].0;
        let calls: Vec<u64> = disk.history().into_iter().filter(|call| *call >= created).collect();
        let states = calls.iter().enumerate().flat_map(|(n, call)| {
            killed_at(&disk, *call, calls.get(n + 1).copied()).into_iter().map(|state| (*call, state))
        });
        for (call, killed) in states {
            let promised = at(&history, call);
            let seen = LogView::open_on(&(Arc::new(killed.clone()) as _)).unwrap();
            let wal = open(&options, &killed).unwrap();
            let found = numbers(&wal);
            assert!(found.iter().copied().eq(0..found.len() as u64), "seed {seed}, call {call}: {found:?}");
            assert!(
                found.len() as u64 >= promised.written,
                "seed {seed}, call {call}: {promised:?}, {found:?}"
            );
            let seen: usize = seen.segments().iter().map(|segment| segment.heads().count()).sum();
            assert_eq!(seen, 2 * found.len(), "seed {seed}, call {call}: the view and the open disagree");
            kills += 1;
            beyond_durable += u64::from(promised.written > promised.durable);
            if call % 16 == 0 {
                // The recovered data is durable, and the log accepts writes.
                wal.write(batch(found.len() as u64, &mut Rng::new(call))).unwrap().wait().unwrap();
                drop(wal);
                let wal = open(&options, &killed.crash(CrashStyle::LoseAll)).unwrap();
                assert_eq!(numbers(&wal).len(), found.len() + 1, "seed {seed}, call {call}");
            }
        }
    }
    assert!(
        kills > sized(200, 600) && beyond_durable > kills / 2,
        "{kills} kills, {beyond_durable} with something to lose"
    );
}

#[test]
fn power_failure_keeps_durable_prefix() {
    let mut lost = 0;
    for seed in seeds(100..sized(101, 106)) {
        let options = options().segment_size(64 << 10);
        let disk = SimDisk::new();
        disk.keep_history();
        let history = fill(&options, &disk, seed);
        for call in disk.history() {
            let promised = at(&history, call);
            for style in [CrashStyle::LoseAll, CrashStyle::Chaos(call), CrashStyle::Chaos(!call)] {
                let wal = open(&options, &disk.before(call).unwrap().crash(style)).unwrap();
                let found = numbers(&wal);
                assert!(
                    found.iter().copied().eq(0..found.len() as u64),
                    "seed {seed}, call {call}: {found:?}"
                );
                assert!(found.len() as u64 >= promised.durable, "seed {seed}, call {call}, {style:?}");
                lost += u64::from((found.len() as u64) < promised.written);
            }
        }
    }
    assert!(lost > sized(100, 600), "only {lost} power failures lost unsynced writes");
}

/// After a failed unsynced write, the flush rewrites the batch, or the log is poisoned.
#[test]
fn failed_write_is_retried_or_poisons() {
    // Use one segment, so that no rotation triggers a flush.
    let options = options().segment_size(256 << 10);
    for fault in [Fault::Error(std::io::ErrorKind::StorageFull), Fault::Os(5), Fault::Nothing, Fault::Short] {
        for nth in 0..6 {
            let disk = SimDisk::new();
            let wal = open(&options, &disk).unwrap();
            wal.append(b"first").unwrap();
            disk.plan(FaultPlan::none().with(Trigger::Nth(Call::Write, nth), fault));
            for n in 0..4 {
                let ticket = wal.write(batch(n, &mut Rng::new(n))).unwrap();
                assert!(ticket.is_written(), "{fault:?} at write {nth}: batch {n}");
            }
            assert_eq!(open(&options, &disk.kill()).unwrap().iter().count(), 9, "{fault:?} at write {nth}");
        }
    }
    let disk = SimDisk::new();
    let wal = open(&options, &disk).unwrap();
    wal.append(b"first").unwrap();
    disk.plan(FaultPlan::none().with(Trigger::From(Call::Write, 0), Fault::Os(5)));
    let failed = wal.write(batch(0, &mut Rng::new(0))).unwrap_err();
    assert_matches!(failed, Error::Poisoned { .. });
}

#[test]
fn group_entries_survive_kill() {
    let disk = SimDisk::new();
    let open = |disk: &SimDisk| GroupOptions::new().wal(options()).open_on(Arc::new(disk.clone())).unwrap();
    let log = open(&disk);
    let stream = log.create_group(7, None).unwrap();
    stream.append(&["durable"]).unwrap().1.wait().unwrap();
    let (indexes, ticket) = stream.write(&["written", "together"]).unwrap();
    assert!(indexes == (1..3) && ticket.is_written() && !ticket.is_durable());
    let indexes = |disk: &SimDisk| open(disk).group(7).unwrap().indexes().unwrap();
    assert_eq!(indexes(&disk.kill()), 0..3);
    assert_eq!(indexes(&disk.crash(CrashStyle::LoseAll)), 0..1);
}

/// A view keeps seeing the same records, and no corruption, while a writer extends the partial
/// block.
#[test]
fn view_is_stable_while_block_grows() {
    let disk = SimDisk::new();
    let wal = open(&options().segment_size(1 << 20), &disk).unwrap();
    wal.append(b"durable").unwrap();
    let write = |payload: &[u8]| {
        let mut batch = Batch::new();
        batch.push(payload);
        wal.write(batch).unwrap().lsns().first
    };
    let seen = [write(b"seen"), write(&[1; 5_000])];
    let view = LogView::open_on(&(Arc::new(disk.clone()) as Arc<dyn Disk>)).unwrap();
    write(&[2; 9_000]);
    let segment = view.segments().last().unwrap();
    let lsns = |heads: &mut dyn Iterator<Item = seawall::Result<seawall::inspect::RecordHead>>| {
        heads.map(|head| head.unwrap().lsn).skip(1).collect::<Vec<_>>()
    };
    assert_eq!(lsns(&mut segment.heads()), seen);
    assert_eq!(lsns(&mut segment.salvage()), seen);
}

/// This includes a batch that starts inside the extent that the view covers.
#[test]
fn view_hides_later_batches() {
    let disk = SimDisk::new();
    let log =
        GroupOptions::new().wal(options().segment_size(1 << 20)).open_on(Arc::new(disk.clone())).unwrap();
    let stream = log.create_group(7, None).unwrap();
    stream.append(&["durable"]).unwrap().1.wait().unwrap();
    assert!(stream.write(&["seen"]).unwrap().1.is_written());
    let view = LogView::open_on(&(Arc::new(disk) as Arc<dyn Disk>)).unwrap();
    let segment = view.segments().last().unwrap();
    let seen = (segment.count().unwrap(), segment.heads().count(), segment.salvage().count());
    for later in [&[vec![1; 100]][..], &[vec![2; 100], vec![2; 9_000]]] {
        let (_, ticket) = stream.write(later).unwrap();
        assert_eq!((segment.count().unwrap(), segment.heads().count(), segment.salvage().count()), seen);
        assert_eq!(GroupView::of(&view).unwrap().indexes(7), Some(0..2));
        assert_matches!(segment.read(ticket.lsns().first), Err(Error::NotFound { .. }));
    }
}

/// The segment is much larger than the data written to it.
#[test]
fn partial_block_reads_are_bounded() {
    let bytes_read = |disk: &SimDisk, since: usize| -> Vec<usize> {
        let of = |line: &String| line.split_once(": read ")?.1.split_once(" bytes")?.0.parse().ok();
        disk.trace().iter().skip(since).filter_map(of).collect()
    };
    let disk = SimDisk::new();
    let large = options().segment_size(64 << 20).first_segment_size(64 << 20);
    let wal = open(&large, &disk).unwrap();
    wal.append(b"durable").unwrap();
    let write = |len| {
        let mut batch = Batch::new();
        batch.push(vec![1; len]);
        assert!(wal.write(batch).unwrap().is_written());
    };
    write(10);
    let killed = disk.kill();
    let before = killed.trace().len();
    open(&large, &killed).unwrap();
    let most = bytes_read(&killed, before).into_iter().max();
    assert!(most < Some(2 << 20), "{most:?}");

    // Counting records reads only the block header, however long the records are.
    (0..8).for_each(|_| write(1 << 20));
    let view = LogView::open_on(&(Arc::new(disk.clone()) as Arc<dyn Disk>)).unwrap();
    let before = disk.trace().len();
    assert_eq!(view.segments()[0].count().unwrap(), (2, 10));
    let all: usize = bytes_read(&disk, before).iter().sum();
    assert!(all < 2 << 20, "{all}");
}

/// The next open moves the last block to a new file and writes a footer at its old offset.
#[test]
fn view_detects_rewritten_tail() {
    let disk = SimDisk::new();
    let wal = open(&options(), &disk).unwrap();
    let [first, last] = [1, 2].map(|n| wal.append([n; 100]).unwrap());
    let killed = disk.kill();
    let view = LogView::open_on(&(Arc::new(killed.clone()) as Arc<dyn Disk>)).unwrap();
    let segment = &view.segments()[0];
    segment.read(last).unwrap();
    assert!(!view.has_released(segment.id()).unwrap() && !view.has_changed().unwrap());
    let wal = open(&options(), &killed).unwrap();
    wal.append([3; 100]).unwrap();
    wal.close().unwrap();
    segment.read(first).unwrap();
    assert!(matches!(segment.read(last), Err(Error::Corruption(_))), "{:?}", segment.read(last));
    assert!(view.has_released(segment.id()).unwrap() && view.has_changed().unwrap());
}

/// The segment's first block is unconfirmed, so the next open rewrites the whole segment, and no
/// later segment refers to the old one.
#[test]
fn view_detects_replaced_newest_segment() {
    let view_of = |disk: &SimDisk| LogView::open_on(&(Arc::new(disk.clone()) as Arc<dyn Disk>)).unwrap();
    let disk = SimDisk::new();
    // First for a log's only segment, then with earlier segments.
    for earlier in 0..3 {
        let wal = open(&options(), &disk).unwrap();
        assert!(!wal.write(batch(0, &mut Rng::new(0))).unwrap().is_durable());
        let killed = disk.kill();
        wal.close().unwrap();
        let view = view_of(&killed);
        let changed = || {
            let released = view.segments().iter().map(|segment| view.has_released(segment.id()).unwrap());
            (released.collect::<Vec<_>>(), view.has_changed().unwrap())
        };
        assert_eq!(changed(), (vec![false; earlier + 1], false));
        let wal = open(&options(), &killed).unwrap();
        let newest = view.segments()[earlier].id();
        assert!(view_of(&killed).segments().iter().all(|segment| segment.id() != newest));
        let only_newest = [vec![false; earlier], vec![true]].concat();
        assert_eq!(changed(), (only_newest.clone(), true));
        // The result stays the same after more segments are added.
        for _ in 0..9 {
            wal.append([1; 9_000]).unwrap();
        }
        assert_eq!(changed(), (only_newest, true));
    }
}

/// With corruption earlier in the segment, the end of the log is found by scanning backwards.
#[test]
fn corrupt_log_exposes_partial_block() {
    let disk = SimDisk::new();
    let wal = open(&options().segment_size(1 << 20), &disk).unwrap();
    let damaged = wal.append([1; 500]).unwrap();
    wal.append([2; 500]).unwrap();
    let mut large = Batch::new();
    large.push([3; 9_000]);
    let written: Vec<_> = (0..3).map(|_| wal.write(&large).unwrap().end()).collect();
    let killed = disk.kill();
    let name = killed.files().into_iter().find(|name| name.ends_with(".seg")).unwrap();
    let file = killed.open(&name, Access::ReadWrite).unwrap();
    write_all_at(&*file, &[0xff; 8], DATA_START + damaged.get()).unwrap();
    let view = LogView::open_damaged_on(&(Arc::new(killed) as Arc<dyn Disk>)).unwrap();
    assert!(view.damage().is_some());
    assert!(view.end_lsn() >= written[2], "the view ends at {}, the log at {}", view.end_lsn(), written[2]);
    let found: Vec<_> = view.segments().iter().flat_map(SegmentReader::salvage).collect();
    assert_eq!(found.iter().filter(|head| head.is_ok()).count(), 1 + 3, "{found:?}");
    assert_eq!(found.iter().filter(|head| head.is_err()).count(), 1, "{found:?}");
}

#[test]
fn background_sync_covers_many_batches() {
    let dir = tempfile::tempdir().unwrap();
    let every = Duration::from_millis(200);
    let wal = Options::new().sync_every(every).open(dir.path()).unwrap();
    wal.append(b"first").unwrap();
    let before = wal.stats().blocks;
    let begun = Instant::now();
    let mut newest = None;
    for n in 0..500 {
        newest = Some(wal.write(batch(n, &mut Rng::new(n))).unwrap());
    }
    let took = begun.elapsed();
    let newest = newest.unwrap();
    assert!(newest.is_written());
    until("it is durable", || newest.is_durable());
    let most = 3 + u64::try_from(begun.elapsed().as_millis() / every.as_millis()).unwrap() * 2;
    let blocks = wal.stats().blocks - before;
    assert!(blocks <= most, "{blocks} blocks for 500 batches written within {took:?}");
}

#[test]
fn waiting_triggers_immediate_sync() {
    let dir = tempfile::tempdir().unwrap();
    let wal = Options::new().sync_every(Duration::from_hours(1)).open(dir.path()).unwrap();
    let ticket = wal.write(batch(0, &mut Rng::new(0))).unwrap();
    ticket.wait().unwrap();
    let ticket = wal.write(batch(1, &mut Rng::new(1))).unwrap();
    wal.commit(Batch::new()).unwrap();
    assert!(ticket.is_durable());
    let (done, completed) = std::sync::mpsc::channel();
    wal.write(batch(2, &mut Rng::new(2))).unwrap().on_done(move |lsn| done.send(lsn).unwrap());
    completed.recv_timeout(Duration::from_secs(30)).unwrap().unwrap();
    let last = wal.write(batch(3, &mut Rng::new(3))).unwrap();
    wal.close().unwrap();
    assert!(last.is_durable());
    assert_eq!(numbers(&Options::new().open(dir.path()).unwrap()), [0, 1, 2, 3]);
}

/// No later caller triggers a flush, so the commit thread must.
#[test]
fn sync_happens_after_deferred_batch() {
    let dir = tempfile::tempdir().unwrap();
    let wal = Options::new().sync_every(Duration::from_millis(20)).open(dir.path()).unwrap();
    for n in 0..5 {
        let deferred = SubmitOptions::new().flush(Flush::WithNext);
        let deferred =
            wal.submit_with(batch(n, &mut Rng::new(n)), deferred, || Ok::<_, Error>(()), |_| {}).unwrap();
        let written = wal.write(batch(n, &mut Rng::new(n))).unwrap();
        until("both are durable", || deferred.is_durable() && written.is_durable());
    }
}

/// A callback may write without waiting for a sync, even at the start of a segment.
#[test]
fn callback_may_write() {
    let dir = tempfile::tempdir().unwrap();
    let wal = Options::new().segment_size(32 << 10).open(dir.path()).unwrap();
    let (done, completed) = std::sync::mpsc::channel();
    for n in 0..60 {
        let again = wal.clone();
        let done = done.clone();
        wal.write(batch(n, &mut Rng::new(n))).unwrap().on_done(move |_| {
            let ticket = again.write(batch(n, &mut Rng::new(!n)));
            drop(again);
            done.send(ticket.map(drop)).unwrap();
        });
        completed.recv_timeout(Duration::from_secs(30)).unwrap().unwrap();
    }
}

#[test]
fn concurrent_writes_and_commits() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options::new().segment_size(1 << 20).sync_every(Duration::from_millis(5));
    let wal = options.open(dir.path()).unwrap();
    std::thread::scope(|scope| {
        for thread in 0..6u64 {
            let wal = &wal;
            scope.spawn(move || {
                for n in 0..300u64 {
                    let batch = batch(thread << 32 | n, &mut Rng::new(thread << 32 | n));
                    if thread < 2 {
                        wal.commit(&batch).unwrap();
                    } else {
                        assert!(wal.write(&batch).unwrap().is_written());
                    }
                }
            });
        }
    });
    // Verify the files of the open log, which is the state that a kill would leave.
    let found = seawall::verify(dir.path()).unwrap();
    assert!(found.is_ok(), "{found:?}");
    // The last writes may not be synced yet.
    wal.commit(Batch::new()).unwrap();
    let mut found = numbers(&wal);
    assert_eq!(found.len(), 6 * 300);
    found.sort_by_key(|n| n >> 32);
    assert!(found.chunks(300).all(|of_thread| of_thread.windows(2).all(|w| w[0] + 1 == w[1])));
}
