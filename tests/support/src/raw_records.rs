//! Appends records to the `Wal` below groups, which its public methods refuse. Tests use this to
//! forge records, to fill the log's buffer, and to write the logs of older releases.

use seawall::{Batch, BatchLsns, Flush, Lsn, Result, SubmitOptions, Ticket, Wait, Wal};

pub fn submit(wal: &Wal, batch: &Batch) -> Result<Ticket> {
    wal.submit_with(batch, SubmitOptions::new(), || Ok(()), |_| {})
}

pub fn submit_from_reserve(wal: &Wal, batch: &Batch) -> Result<Ticket> {
    wal.submit_with(batch, SubmitOptions::new().use_reserve(true), || Ok(()), |_| {})
}

/// `None` under backpressure.
pub fn try_submit(wal: &Wal, batch: &Batch) -> Result<Option<Ticket>> {
    wal.submit_waiting(batch, SubmitOptions::new(), Wait::Never, || Ok(()), |_| {}, |()| {})
}

pub fn commit(wal: &Wal, batch: &Batch) -> Result<BatchLsns> {
    let how = SubmitOptions::new().flush(Flush::ByCaller);
    wal.submit_with(batch, how, || Ok::<_, seawall::Error>(()), |_| {})?.wait()
}

pub fn append(wal: &Wal, payload: impl AsRef<[u8]>) -> Result<Lsn> {
    let mut batch = wal.batch();
    batch.push(payload);
    Ok(commit(wal, &batch)?.first)
}
