//! Scenarios of batches that need not be durable at once.

use super::*;

impl Log {
    /// The device has it when this returns, synced or not.
    fn write(&self, len: usize) -> Result<Ticket> {
        let ticket = self.submit_soon(len)?;
        let is_written = ticket.is_written();
        let written = self.device.extents.lock().unwrap().iter().map(|e| e.written).max();
        assert!(is_written && written >= Some(ticket.end()), "only up to {written:?}");
        Ok(ticket)
    }
}

#[test]
fn what_need_not_be_durable_is_written_beside_commits_and_synced_by_itself() {
    // The interval has always passed, or never.
    for every in [Duration::ZERO, Duration::from_secs(3600)] {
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
                log.poll_to_the_end(log.write(30).unwrap()).unwrap();
            });
            together(&options().sync_every(every), None, vec![writes(), writes(), waits]).unwrap();
        });
    }
}

#[test]
fn a_failure_reaches_those_who_write_without_waiting() {
    for failing in 0..3 {
        explore(move || {
            let writes = part(|log| {
                for len in [10, 3000, 2500] {
                    poisoned_or(log.pipeline.submit(&batch(len), SubmitOptions::new().flush(Flush::Soon)));
                }
            });
            let commits = || part(|log| (0..3).for_each(|_| poisoned_or(log.append(2500))));
            poisoned_or(together(&options(), Some(failing), vec![writes, commits(), commits()]));
        });
    }
}

#[test]
fn what_could_not_be_written_early_is_written_whole_by_its_flush() {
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
            together_on(device, &options(), vec![writes(), writes(), writes()]).unwrap();
        });
    }
}
