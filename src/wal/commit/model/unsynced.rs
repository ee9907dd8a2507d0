//! Scenarios for writes without an immediate sync.

use super::*;

impl Log {
    /// Writes a batch, and asserts that it has reached the device, synced or not.
    fn write(&self, len: usize) -> Result<Ticket> {
        let ticket = self.submit_soon(len)?;
        let is_written = ticket.is_written();
        let written = self.device.extents.lock().unwrap().iter().map(|e| e.written).max();
        assert!(is_written && written >= Some(ticket.end()), "only up to {written:?}");
        Ok(ticket)
    }
}

#[test]
fn unsynced_writes_run_alongside_commits_and_are_synced_eventually() {
    // The model has no clock, so test both extremes: a sync interval that has always expired, and
    // one that never does.
    for every in [Duration::ZERO, Duration::from_hours(1)] {
        explore(move || {
            let writes = || {
                part(|log| {
                    for len in [10, 700, 3000, 2500] {
                        drop(log.write(len).unwrap());
                    }
                })
            };
            let waits = part(|log| {
                log.wait(log.write(20).unwrap()).unwrap();
                log.append(2500).unwrap();
                log.poll_until_done(log.write(30).unwrap()).unwrap();
            });
            run_concurrently(&options().sync_every(every), None, vec![writes(), writes(), waits]).unwrap();
        });
    }
}

/// Two blocks of these batches exceed the limit, so a write often has to wait for the block in
/// flight.
#[test]
fn unsynced_writes_continue_after_backpressure() {
    explore(|| {
        let writes = || part(|log| (0..4).for_each(|_| drop(log.write(700).unwrap())));
        run_concurrently(&options().max_staged_size(1536), None, vec![writes(), writes()]).unwrap();
    });
}

#[test]
fn a_failed_sync_is_reported_to_unsynced_writers() {
    for failing in 0..3 {
        explore(move || {
            let writes = part(|log| {
                for len in [10, 3000, 2500] {
                    poisoned_or(log.pipeline.submit(&batch(len), SubmitOptions::new().flush(Flush::Soon)));
                }
            });
            let commits = || part(|log| (0..3).for_each(|_| poisoned_or(log.append(2500))));
            poisoned_or(run_concurrently(&options(), Some(failing), vec![writes, commits(), commits()]));
        });
    }
}

#[test]
fn the_flush_rewrites_a_block_whose_unsynced_write_failed() {
    for full in 0..8 {
        explore(move || {
            let writes = || {
                part(|log| {
                    for len in [10, 600, 3000, 2500] {
                        drop(log.write(len).unwrap());
                    }
                })
            };
            let device = Device { full: Some(full), ..Device::default() };
            run_concurrently_on(device, &options(), vec![writes(), writes(), writes()]).unwrap();
        });
    }
}
