//! Archives a log, restores it, and reads its record.

use std::sync::Arc;
use std::time::Duration;

use seawall::Wal;
use seawall_archive::{Archiver, Directory, Moment, restore};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let wal = Wal::open("log")?;
    let store = Arc::new(Directory::open("archive")?);
    let lsn = wal.append(b"hello")?;
    Archiver::new(&wal, store.clone()).every(Duration::from_mins(1)).stop()?;

    restore(&*store, "restored", Moment::Latest)?;
    assert_eq!(Wal::open("restored")?.read(lsn)?.payload(), b"hello");
    Ok(())
}
