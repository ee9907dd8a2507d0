//! Measures how long one call blocks a thread of an async runtime. 1,000 tasks on two threads each
//! submit a batch and await its ticket, across many segment rotations. The non-blocking calls are
//! compared with the blocking `submit`.
//!
//! `cargo run --release --example async_latency -- [SECONDS] [DIRECTORY]`
//!
//! Each row gives the latency percentiles and the maximum for one kind of call. The maximum
//! includes OS scheduling delays, so it is meaningful only on an otherwise idle machine.

use std::error::Error;
use std::future::Future;
use std::path::Path;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use seawall::{Batch, Options, Ticket, TrySubmitError, Wal};

const TASKS: usize = 1000;
const PAYLOAD: usize = 256;

/// The durations of all calls of one kind.
#[derive(Default)]
struct Calls(Mutex<Vec<Duration>>);

impl Calls {
    fn time<T>(&self, call: impl FnOnce() -> T) -> T {
        let begun = Instant::now();
        let done = call();
        let took = begun.elapsed();
        if let Ok(mut all) = self.0.lock() {
            all.push(took);
        }
        done
    }

    fn print(&self, name: &str) {
        let Ok(mut all) = self.0.lock() else { return };
        all.sort_unstable();
        let at = |part: f64| {
            let n = (all.len() as f64 * part) as usize;
            all.get(n.min(all.len().saturating_sub(1))).copied().unwrap_or_default().as_micros()
        };
        println!(
            "{name:<28} {:>9} calls   p50 {:>6} us   p99 {:>6} us   p99.9 {:>6} us   max {:>7} us",
            all.len(),
            at(0.5),
            at(0.99),
            at(0.999),
            at(1.0),
        );
    }
}

/// Measures each poll of a future.
struct Polls<'a, F>(F, &'a Calls);

impl<F: Future + Unpin> Future for Polls<'_, F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let Polls(future, calls) = &mut *self;
        calls.time(|| Pin::new(future).poll(cx))
    }
}

/// How a task submits.
#[derive(Clone, Copy)]
enum How {
    Submit,
    Try,
    Await,
}

/// The latencies of one kind of submit call, and of polling the tickets.
#[derive(Default)]
struct Measured {
    submits: Calls,
    tickets: Calls,
}

async fn submit(wal: &Wal, batch: Batch, how: How, submits: &Calls) -> Result<Ticket, seawall::Error> {
    match how {
        How::Submit => submits.time(|| wal.submit(&batch)),
        How::Try => match submits.time(|| wal.try_submit(&batch)) {
            Ok(ticket) => Ok(ticket),
            Err(TrySubmitError::Failed { error, .. }) => Err(error),
            // The refused call was timed too. Now wait asynchronously.
            Err(TrySubmitError::WouldBlock(_)) => wal.submit_async(&batch).await,
        },
        How::Await => Polls(wal.submit_async(batch), submits).await,
    }
}

async fn task(
    wal: Wal,
    how: How,
    measured: Arc<Measured>,
    stop: Arc<AtomicBool>,
) -> Result<(), seawall::Error> {
    while !stop.load(Ordering::Relaxed) {
        let mut batch = wal.batch();
        batch.push([7; PAYLOAD]);
        let ticket = submit(&wal, batch, how, &measured.submits).await?;
        Polls(ticket, &measured.tickets).await?;
    }
    Ok(())
}

/// One thread of a runtime, with half of the tasks.
fn worker(wal: &Wal, how: How, measured: &Arc<Measured>, stop: &Arc<AtomicBool>) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_current_thread().build().map_err(|e| e.to_string())?;
    let local = tokio::task::LocalSet::new();
    let tasks: Vec<_> = (0..TASKS / 2)
        .map(|_| local.spawn_local(task(wal.clone(), how, Arc::clone(measured), Arc::clone(stop))))
        .collect();
    runtime.block_on(local.run_until(async {
        for task in tasks {
            task.await.map_err(|e| e.to_string())?.map_err(|e| e.to_string())?;
        }
        Ok(())
    }))
}

/// Runs the tasks for this long.
fn run(dir: &Path, how: How, name: &str, time: Duration) -> Result<(), Box<dyn Error>> {
    // Small segments cause many rotations, and a small staging buffer causes backpressure.
    let wal = Options::new().segment_size(4 << 20).max_staged_size(64 << 10).open(dir)?;
    let measured = Arc::new(Measured::default());
    let stop = Arc::new(AtomicBool::new(false));
    std::thread::scope(|scope| {
        let threads = [(); 2].map(|()| scope.spawn(|| worker(&wal, how, &measured, &stop)));
        // Release durable records, so that segments are recycled as they are in production.
        let end = Instant::now() + time;
        while Instant::now() < end {
            std::thread::sleep(Duration::from_millis(20));
            wal.release(wal.durable_lsn())?;
        }
        stop.store(true, Ordering::Relaxed);
        for thread in threads {
            thread.join().map_err(|_| "a worker panicked")??;
        }
        Ok::<_, Box<dyn Error>>(())
    })?;
    measured.submits.print(name);
    measured.tickets.print("  poll of its ticket");
    let stats = wal.stats();
    println!(
        "  {} rotations, {} waits for buffer space, {} waits for a segment",
        stats.rotations, stats.space_waits, stats.segment_waits
    );
    wal.close()?;
    Ok(())
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let seconds: u64 = arguments.next().map_or(Ok(3), |n| n.parse())?;
    let own = tempfile::tempdir()?;
    let dir = arguments.next().map_or_else(|| own.path().to_owned(), Into::into);
    println!("{TASKS} tasks on 2 threads, {PAYLOAD} B each, {seconds} s for each kind of call");
    for (how, name, under) in [
        (How::Try, "try_submit", "try"),
        (How::Await, "poll of submit_async", "await"),
        (How::Submit, "submit (may wait)", "submit"),
    ] {
        run(&dir.join(under), how, name, Duration::from_secs(seconds))?;
    }
    Ok(())
}
