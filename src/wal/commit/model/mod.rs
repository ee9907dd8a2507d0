//! Runs the commit path under a model checker: `RUSTFLAGS="--cfg shuttle" cargo test --lib
//! --release commit::model`. A stub replaces the segment manager, which keeps executions short;
//! `manager::model` runs the real one.
//!
//! Shuttle runs a scenario's threads one at a time, and picks the next thread at every lock,
//! condition variable, atomic, park and I/O call. A scenario ends only when all threads have
//! exited, so a lost wake-up shows as a deadlock. Shuttle reports the schedule that led to it.
//!
//! ```text
//!  writers, waiters, wakers, closer, manager --> Pipeline --> ModelFile: written, synced
//!        |                                                       ^
//!        +---- acknowledged up to here? must be synced up to here+
//! ```
//!
//! `SEAWALL_SCHEDULES` sets the number of schedules for each scenario.
#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing)] // these are tests

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use shuttle::scheduler::{PctScheduler, RandomScheduler};
use shuttle::{Config, MaxSteps, Runner, thread};

use device::{Device, Extent, ModelFile};

use super::{Batch, Flush, Pipeline, PipelineParts, SubmitOptions, Submitter, Submitting, Ticket, Wait};
use crate::error::{Error, LogUuid, Result};
use crate::format::segment::Generation;
use crate::io::{File, Opener, TimedCalls, UrgencyCheck};
use crate::lsn::{Lsn, SegmentId};
use crate::util::sync::{Condvar, Mutex, MutexGuard};
use crate::wal::observe::stats::Counters;
use crate::wal::options::Options;
use crate::wal::segment::{Progress, Segment, SegmentSource, SpacePool, Tip};
use crate::wal::stall_detector::Monitor;

const SEGMENT: u64 = 16 << 10;

/// A stub for the segment manager that creates segments on request.
#[derive(Debug)]
struct StubManager {
    device: Arc<Device>,
    requests: Mutex<Requests>,
    changed: Condvar,
    room: Mutex<()>,
    capacity: u64,
    /// The primary's timeouts, if they are enabled and the log has not failed over.
    calls: Mutex<Option<Arc<TimedCalls>>>,
}

#[derive(Debug, Default)]
struct Requests {
    first: Option<Lsn>,
    /// The capacity of the requested segment, if it is oversized.
    oversized: Option<u64>,
    made: u64,
    stop: bool,
}

impl SegmentSource for StubManager {
    fn request(&self, first_lsn: Lsn, _: SpacePool) {
        self.requests.lock().first = Some(first_lsn);
        self.changed.notify_all();
    }

    fn request_oversized(&self, first_lsn: Lsn, batch: u64) {
        let mut requests = self.requests.lock();
        requests.first = Some(first_lsn);
        requests.oversized = Some(batch.next_multiple_of(512) + 1024);
        drop(requests);
        self.changed.notify_all();
    }

    fn started(&self, segment: &Arc<Segment>, predecessor: Tip) {
        assert!(self.device.holds(predecessor.end));
        assert!(predecessor.end <= segment.first_lsn());
    }

    fn pause_preallocation(&self) -> MutexGuard<'_, ()> {
        self.room.lock()
    }

    fn reclaim_space(&self) -> bool {
        true
    }

    fn fail_over(&self, left: &Arc<Segment>, first_lsn: Lsn) -> Option<Result<Arc<Segment>>> {
        self.device.standby.then(|| self.fail_over_from(left, first_lsn))
    }

    fn discard(&self, segment: Arc<Segment>) {
        let extents = self.device.extents.lock().unwrap();
        let first = segment.first_lsn();
        assert!(
            extents.iter().any(|e| e.first == first && e.written == first),
            "a discarded segment has a block"
        );
    }

    fn discard_later(&self, segments: Vec<Arc<Segment>>) {
        segments.into_iter().for_each(|segment| self.discard(segment));
    }

    fn watch_for_stalls(&self) {}

    fn request_file_check(&self) {}

    fn has_work(&self) -> bool {
        self.requests.lock().first.is_some()
    }

    fn work(&self, offer: &dyn Fn(Result<Arc<Segment>>)) -> Result<()> {
        let _room = self.room.lock();
        let mut requests = self.requests.lock();
        let first = requests.first.take().unwrap();
        requests.made += 1;
        let id = SegmentId::new(requests.made);
        let capacity = requests.oversized.take().unwrap_or(self.capacity);
        drop(requests);
        offer(self.make(id, first, capacity));
        Ok(())
    }

    fn wait_for_work(&self) -> bool {
        let mut requests = self.requests.lock();
        while requests.first.is_none() && !requests.stop {
            self.changed.wait(&mut requests);
        }
        requests.first.is_some()
    }

    fn stop(&self) {
        self.requests.lock().stop = true;
        self.changed.notify_all();
    }
}

impl StubManager {
    fn make(&self, id: SegmentId, first_lsn: Lsn, capacity: u64) -> Result<Arc<Segment>> {
        let at = {
            let mut extents = self.device.extents.lock().unwrap();
            extents.push(Extent {
                first: first_lsn,
                written: first_lsn,
                synced: first_lsn,
                is_failed_over: false,
            });
            extents.len() - 1
        };
        let generation = Generation {
            version: 2,
            uuid: LogUuid([1; 16]),
            id,
            salt: id.get(),
            first_lsn,
            capacity,
            block_align: 512,
            recycled: false,
            before: None,
            shrunk: None,
        };
        let file: Arc<dyn File> = Arc::new(ModelFile { device: Arc::clone(&self.device), at });
        let file = match &*self.calls.lock() {
            Some(calls) => calls.wrap_file(file),
            None => file,
        };
        Segment::new(generation, file, format!("{id}"), "model".into(), false).map(Arc::new)
    }
}

/// The log that the threads of a scenario share.
#[derive(Clone)]
struct Log {
    pipeline: Arc<Pipeline>,
    device: Arc<Device>,
    /// The primary's timeouts, if they are enabled.
    calls: Option<Arc<TimedCalls>>,
}

impl Log {
    fn open(options: &Options, device: Device) -> Self {
        let options = options.clone().segment_size(SEGMENT).block_align(512).check().unwrap();
        let calls = device.hangs.then(|| {
            let calls = Arc::new(TimedCalls::new(Duration::from_hours(1)));
            calls.enable_timeouts(&(Arc::new(|| true) as UrgencyCheck));
            calls
        });
        let device = Arc::new(device);
        let segments = Arc::new(StubManager {
            device: Arc::clone(&device),
            requests: Mutex::default(),
            changed: Condvar::new(),
            room: Mutex::default(),
            capacity: options.capacity,
            calls: Mutex::new(calls.clone()),
        });
        let counters = Arc::new(Counters::default());
        let opener = Opener::of(std::path::Path::new("model"));
        let pipeline = Arc::new(Pipeline::new(PipelineParts {
            monitor: Arc::new(Monitor::new(opener.clone(), &options, Arc::clone(&counters), Arc::default())),
            opener,
            progress: Arc::new(Progress::new(Lsn::ZERO, options.threads)),
            options,
            counters,
            segments: Arc::clone(&segments) as _,
            tip: Tip { segment: None, end: Lsn::ZERO, digest: 0 },
            current: None,
        }));
        pipeline.start_manager().unwrap();
        segments.request(Lsn::ZERO, SpacePool::Ordinary);
        Log { pipeline, device, calls }
    }

    fn check_acknowledged(&self, end: Lsn) {
        assert!(self.device.holds(end), "acknowledged up to {end}, but not on the device");
    }

    fn append(&self, len: usize) -> Result<Lsn> {
        let batch = batch(len);
        let first = self.pipeline.commit(&batch)?.first;
        self.check_acknowledged(first.plus(batch.size_in_log()));
        Ok(first)
    }

    fn submit(&self, len: usize) -> Result<Ticket> {
        self.pipeline.submit(&batch(len), SubmitOptions::new())
    }

    /// Submits a batch and writes it without a sync. The write may time out and finish later.
    fn submit_soon(&self, len: usize) -> Result<Ticket> {
        self.pipeline.submit(&batch(len), SubmitOptions::new().flush(Flush::Soon))
    }

    fn wait(&self, ticket: Ticket) -> Result<Lsn> {
        let end = ticket.end();
        let first = ticket.wait()?.first;
        self.check_acknowledged(end);
        Ok(first)
    }

    /// Polls the ticket like an executor, sleeping until it is woken.
    fn poll_until_done(&self, ticket: Ticket) -> Result<Lsn> {
        let end = ticket.end();
        block_on(ticket).inspect(|_| self.check_acknowledged(end))?;
        Ok(end)
    }

    fn submitting(&self, len: usize) -> Submitting<Batch> {
        Submitting::new(&self.pipeline, batch(len))
    }

    /// Returns `None` if the submit would block.
    fn try_submit(&self, len: usize) -> Result<Option<Ticket>> {
        self.pipeline.submit_waiting(
            &batch(len),
            SubmitOptions::new(),
            Wait::Never,
            || Ok(()),
            |_| {},
            |()| {},
        )
    }

    /// Registers a callback that checks the outcome, and counts it in `calls`.
    fn on_done(&self, ticket: Ticket, calls: &Arc<Calls>) {
        let log = self.clone();
        let calls = Arc::clone(calls);
        let end = ticket.end();
        calls.registered.fetch_add(1, Ordering::SeqCst);
        ticket.on_done(move |outcome| {
            // This would deadlock if the callback ran under the state lock.
            assert!(log.pipeline.end() >= end);
            match outcome {
                Ok(_) => log.check_acknowledged(end),
                Err(Error::Poisoned { .. }) => {}
                Err(e) => panic!("{e}"),
            }
            calls.called.fetch_add(1, Ordering::SeqCst);
        });
    }
}

/// Counts registered and invoked callbacks.
#[derive(Debug, Default)]
struct Calls {
    registered: AtomicUsize,
    called: AtomicUsize,
}

impl Calls {
    fn check(&self) {
        assert_eq!(self.called.load(Ordering::SeqCst), self.registered.load(Ordering::SeqCst));
    }
}

/// A waker that a task sleeps on. `thread::park` would hide lost wake-ups, because shuttle may end
/// it spuriously.
#[derive(Debug, Default)]
struct Signal {
    is_set: Mutex<bool>,
    changed: Condvar,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        *self.is_set.lock() = true;
        self.changed.notify_all();
    }
}

impl Signal {
    fn sleep(&self) {
        let mut is_set = self.is_set.lock();
        while !*is_set {
            self.changed.wait(&mut is_set);
        }
        *is_set = false;
    }
}

fn block_on<F: Future>(future: F) -> F::Output {
    let signal = Arc::new(Signal::default());
    let waker = Waker::from(Arc::clone(&signal));
    let mut future = std::pin::pin!(future);
    loop {
        if let Poll::Ready(done) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return done;
        }
        signal.sleep();
    }
}

fn batch(len: usize) -> Batch {
    let mut batch = Batch::new();
    batch.push(vec![7; len]);
    batch
}

fn schedules() -> usize {
    std::env::var("SEAWALL_SCHEDULES").ok().and_then(|n| n.parse().ok()).unwrap_or(20_000)
}

/// Runs a scenario under many schedules: half random, and half from PCT (probabilistic concurrency
/// testing), which inserts a few preemptions.
fn explore(scenario: impl Fn() + Send + Sync + 'static) {
    let scenario = Arc::new(scenario);
    let mut config = Config::new();
    config.max_steps = MaxSteps::FailAfter(100_000);
    let each = schedules() / 2;
    let random = Arc::clone(&scenario);
    Runner::new(RandomScheduler::new(each), config.clone()).run(move || random());
    Runner::new(PctScheduler::new(3, each), config).run(move || scenario());
}

mod device;
mod failover;
mod nonblocking_api;
mod unsynced;

type Part = Box<dyn FnOnce(&Log) + Send>;

fn part(f: impl FnOnce(&Log) + Send + 'static) -> Part {
    Box::new(f)
}

/// Opens a log, runs each part on its own thread, and closes the log.
fn run_concurrently(options: &Options, failing: Option<usize>, parts: Vec<Part>) -> Result<()> {
    run_concurrently_on(Device { failing, ..Device::default() }, options, parts)
}

fn run_concurrently_on(device: Device, options: &Options, parts: Vec<Part>) -> Result<()> {
    let log = Log::open(options, device);
    let handles: Vec<_> = parts
        .into_iter()
        .map(|part| {
            let log = log.clone();
            thread::spawn(move || part(&log))
        })
        .collect();
    for handle in handles {
        handle.join().unwrap();
    }
    let closed = log.pipeline.close();
    // The files stay in use until every abandoned call has returned.
    while log.calls.as_ref().is_some_and(|calls| calls.is_stalled()) {
        thread::yield_now();
    }
    closed
}

fn options() -> Options {
    // The model has no clock: the schedule decides when the log has been idle long enough to write
    // a marker block (an empty block that proves the previous one durable).
    Options::new().idle_marker(Duration::ZERO)
}

/// Asserts that an operation either succeeded or reported that the log is poisoned.
fn poisoned_or<T>(result: Result<T>) {
    match result {
        Ok(_) | Err(Error::Poisoned { .. }) => {}
        Err(e) => panic!("{e}"),
    }
}

#[test]
fn blocking_writers_are_all_acknowledged_after_their_sync() {
    explore(|| {
        let writer = || {
            part(|log| {
                log.append(10).unwrap();
                log.append(700).unwrap();
            })
        };
        run_concurrently(&options(), None, vec![writer(), writer(), writer()]).unwrap();
    });
}

#[test]
fn oversized_and_ordinary_batches_compete_for_the_next_segment() {
    const OVERSIZED: usize = SEGMENT as usize;
    explore(|| {
        let ordinary = part(|log| {
            log.append(5000).unwrap();
            log.append(5000).unwrap();
        });
        let blocks = part(|log| {
            log.append(OVERSIZED).unwrap();
        });
        let awaits = part(|log| {
            log.poll_until_done(block_on(log.submitting(2 * OVERSIZED)).unwrap()).unwrap();
        });
        let gives_up = part(|log| drop(log.try_submit(OVERSIZED).unwrap()));
        run_concurrently(&options(), None, vec![ordinary, blocks, awaits, gives_up]).unwrap();
    });
}

#[test]
fn tickets_are_flushed_whether_waited_for_polled_or_dropped() {
    explore(|| {
        let waits = part(|log| {
            let tickets = [log.submit(10).unwrap(), log.submit(20).unwrap()];
            for ticket in tickets {
                log.wait(ticket).unwrap();
            }
        });
        let polls = part(|log| {
            log.poll_until_done(log.submit(30).unwrap()).unwrap();
        });
        let drops = part(|log| {
            let dropped = log.submit(40).unwrap();
            let end = dropped.end();
            drop(dropped);
            assert!(log.pipeline.wait_durable_beyond(Lsn::new(end.get() - 1)).unwrap());
            log.check_acknowledged(end);
        });
        run_concurrently(&options(), None, vec![waits, polls, drops]).unwrap();
    });
}

#[test]
fn a_failed_sync_wakes_all_waiters() {
    for failing in 0..3 {
        explore(move || {
            let blocks = || {
                part(|log| {
                    poisoned_or(log.append(10));
                    poisoned_or(log.append(10));
                })
            };
            let tickets = part(|log| {
                poisoned_or(log.submit(20).and_then(|t| log.wait(t)));
                poisoned_or(log.submit(20).and_then(|t| log.poll_until_done(t)));
            });
            let follows = part(|log| poisoned_or(log.pipeline.wait_durable_beyond(Lsn::new(2000))));
            let last = part(move |log| {
                // Issue enough syncs to reach the failing one.
                (0..4).for_each(|_| poisoned_or(log.append(600)));
            });
            poisoned_or(run_concurrently(&options(), Some(failing), vec![blocks(), tickets, follows, last]));
        });
    }
}

#[test]
fn a_block_is_retried_after_freeing_space_on_a_full_disk() {
    for full in 0..4 {
        explore(move || {
            let writer = || part(|log| (0..3).for_each(|_| assert!(log.append(3000).is_ok())));
            let tickets = part(|log| {
                let all: Vec<_> = (0..3).map(|_| log.submit(2500).unwrap()).collect();
                all.into_iter().for_each(|ticket| assert!(log.wait(ticket).is_ok()));
            });
            let device = Device { full: Some(full), ..Device::default() };
            run_concurrently_on(device, &options(), vec![writer(), writer(), tickets]).unwrap();
        });
    }
}

#[test]
fn a_rotation_waits_for_its_segment_and_for_its_predecessor() {
    explore(|| {
        let writer = || {
            part(|log| {
                for _ in 0..3 {
                    log.append(3000).unwrap();
                }
            })
        };
        let tickets = part(|log| {
            let all: Vec<_> = (0..3).map(|_| log.submit(2500).unwrap()).collect();
            for ticket in all {
                log.wait(ticket).unwrap();
            }
        });
        run_concurrently(&options(), None, vec![writer(), writer(), tickets]).unwrap();
    });
}

#[test]
fn a_failed_sync_during_a_rotation_wakes_all_waiters() {
    for failing in 1..4 {
        explore(move || {
            let writer = || part(|log| (0..3).for_each(|_| poisoned_or(log.append(3000))));
            let tickets = part(|log| {
                let all: Vec<_> = (0..3).map(|_| log.submit(2500)).collect();
                all.into_iter().for_each(|t| poisoned_or(t.and_then(|t| log.wait(t))));
            });
            poisoned_or(run_concurrently(&options(), Some(failing), vec![writer(), writer(), tickets]));
        });
    }
}

#[test]
fn backpressure_starves_no_writer() {
    explore(|| {
        let submits = || {
            part(|log| {
                for _ in 0..3 {
                    drop(log.submit(600).unwrap());
                    assert!(log.pipeline.staged_bytes() <= 1000);
                }
            })
        };
        let writer = part(|log| {
            log.append(600).unwrap();
        });
        run_concurrently(&options().max_staged_size(1000), None, vec![submits(), submits(), writer]).unwrap();
    });
}

#[test]
fn close_wakes_all_waiters() {
    fn closed_or<T>(result: Result<T>) {
        match result {
            Ok(_) | Err(Error::Closed) => {}
            Err(e) => panic!("{e}"),
        }
    }
    explore(|| {
        let writer = part(|log| {
            closed_or(log.append(10));
            closed_or(log.append(10));
        });
        let tickets = part(|log| {
            // A batch that was submitted before the close is made durable by the close.
            let ticket = log.submit(20);
            match ticket {
                Ok(ticket) => {
                    log.poll_until_done(ticket).unwrap();
                }
                Err(e) => closed_or::<()>(Err(e)),
            }
        });
        let follows = part(|log| closed_or(log.pipeline.wait_durable_beyond(Lsn::new(100_000))));
        let closes = part(|log| log.pipeline.close().unwrap());
        run_concurrently(&options(), None, vec![writer, tickets, follows, closes]).unwrap();
    });
}

#[test]
fn close_wakes_all_waiters_when_a_sync_fails() {
    explore(|| {
        let any = |result: Result<()>| match result {
            Ok(()) | Err(Error::Closed | Error::Poisoned { .. }) => {}
            Err(e) => panic!("{e}"),
        };
        let writer = part(move |log| {
            any(log.append(10).map(drop));
            any(log.append(10).map(drop));
        });
        let tickets = part(move |log| any(log.submit(20).and_then(|t| log.wait(t)).map(drop)));
        let closes = part(move |log| any(log.pipeline.close()));
        any(run_concurrently(&options(), Some(1), vec![writer, tickets, closes]));
    });
}
