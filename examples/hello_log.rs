//! A tour of the log API: append, read, submit, reopen, replay and checkpoint.
//!
//! `cargo run -p hello_log`

use std::error::Error;

use seawall::{Options, Wal};

fn main() -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;

    // A log is a directory. It is created if it is missing.
    let wal = Wal::open(dir.path())?;

    // Append one record. When `append` returns, the record is durable and survives any crash.
    let hello = wal.append(b"hello")?;
    println!("\"hello\" is at LSN {hello}");
    assert_eq!(wal.read(hello)?.payload(), b"hello");

    // A batch is atomic: after a crash, either all of its records are present or none is.
    let mut batch = wal.batch();
    let debit = batch.push(b"debit Alice 5");
    let credit = batch.push(b"credit Bob 5");

    // `submit` assigns the LSNs without waiting for the sync. The ticket completes when the batch
    // is durable.
    let ticket = wal.submit(&batch)?;
    let debit = ticket.lsn_of(debit);
    let credit = ticket.lsn_of(credit);
    assert_eq!(wal.read(debit)?.payload(), b"debit Alice 5", "readable once it is submitted");
    ticket.wait()?;
    println!("the transfer is at LSN {debit} and {credit}");

    // Close and reopen the log. LSNs do not change.
    wal.close()?;
    drop(wal);
    let wal = Options::new().open(dir.path())?;
    println!("after reopening: {}", wal.recovery());

    // A replay returns every record after the checkpoint, or an error. This log has no checkpoint
    // yet.
    let mut found = Vec::new();
    for record in wal.replay()? {
        let record = record?;
        println!("  {:>6}  {}", record.lsn().get(), String::from_utf8_lossy(record.payload()));
        found.push(record.payload().to_vec());
    }
    assert_eq!(found, [&b"hello"[..], b"debit Alice 5", b"credit Bob 5"]);

    // Once your own files hold these records, tell the log. No replay returns them again, and their
    // space is reclaimed in whole segments.
    wal.checkpoint(credit)?;
    assert_eq!(wal.replay()?.count(), 0);
    println!("{} bytes of files for {} records", wal.stats().disk_bytes, found.len());
    wal.close()?;
    Ok(())
}
