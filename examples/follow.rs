//! Following a log: a second thread reads records as they become durable, and a `LogView` reads the
//! files without taking the directory lock.
//!
//! `cargo run --release --example follow`

use std::error::Error;

use seawall::{LogView, Lsn, Options, Record, Wal};

const RECORDS: u64 = 2000;

/// Applies records to this thread's state, here a sum. `Wal::follow` yields only durable records,
/// so the state never has to be rolled back. The iterator ends when the log is closed.
fn follow(wal: &Wal, from: Lsn) -> Result<(u64, u64), seawall::Error> {
    let mut sum = 0;
    let mut seen = 0;
    for record in wal.follow(from) {
        sum += number(&record?);
        seen += 1;
    }
    Ok((sum, seen))
}

fn number(record: &Record) -> u64 {
    record.payload().first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
}

fn main() -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    let wal = Options::new().segment_size(256 << 10).open(dir.path())?;

    std::thread::scope(|scope| -> Result<(), Box<dyn Error>> {
        // The first follower reads from the beginning while the log grows.
        let early = scope.spawn(|| follow(&wal, Lsn::ZERO));

        let mut middle = Lsn::ZERO;
        for n in 0..RECORDS {
            let mut batch = wal.batch();
            batch.push([&n.to_le_bytes()[..], &[0; 500]].concat());
            let ticket = wal.submit(&batch)?;
            if n == RECORDS / 2 {
                middle = ticket.lsns().first;
            }
        }

        // The second starts in the middle. To resume, a follower only has to remember an LSN.
        let log = &wal;
        let late = scope.spawn(move || follow(log, middle));

        // Another process can read the log at any time, as the CLI does. A view takes no lock,
        // modifies nothing, and sees the records written so far.
        let view = LogView::open(dir.path())?;
        let records = view.segments().iter().flat_map(|segment| segment.heads()).count();
        println!(
            "read-only view, during the writes: {records} records in {} segments",
            view.segments().len()
        );

        wal.close()?;
        let early = early.join().map_err(|_| "panicked")??;
        let late = late.join().map_err(|_| "panicked")??;
        println!("from the beginning: {} records, sum {}", early.1, early.0);
        println!("from LSN {middle}: {} records, sum {}", late.1, late.0);
        assert_eq!(early, ((0..RECORDS).sum(), RECORDS));
        assert_eq!(late, ((RECORDS / 2..RECORDS).sum(), RECORDS / 2));
        Ok(())
    })?;

    // Once the log is closed, a view sees every record.
    let view = LogView::open(dir.path())?;
    let records = view.segments().iter().flat_map(|segment| segment.heads()).count();
    println!("read-only view, after closing: {records} records, closed: {}", view.was_closed());
    assert_eq!(records as u64, RECORDS);
    assert!(view.was_closed());
    Ok(())
}
