//! Failover scenarios.

use std::sync::Arc;

use shuttle::thread;

use super::{Device, StubManager, explore, options, part, run_concurrently_on};
use crate::error::Result;
use crate::lsn::{Lsn, SegmentId};
use crate::wal::segment::Segment;

impl StubManager {
    pub(super) fn fail_over_from(&self, left: &Segment, first_lsn: Lsn) -> Result<Arc<Segment>> {
        let mut extents = self.device.extents.lock().unwrap();
        let old = extents.iter_mut().rfind(|e| e.first == left.first_lsn()).unwrap();
        // The failed segment now ends at `first_lsn`.
        old.written = old.written.min(first_lsn);
        old.synced = old.synced.min(first_lsn);
        old.is_failed_over = true;
        drop(extents);
        self.calls.lock().take();
        thread::yield_now();
        let mut requests = self.requests.lock();
        requests.made += 1;
        let id = SegmentId::new(requests.made);
        drop(requests);
        self.make(id, first_lsn, left.limit().since(first_lsn))
    }
}

#[test]
fn all_writes_are_acknowledged_after_a_failover() {
    for failing in 0..5 {
        explore(move || {
            let writer = || part(|log| (0..3).for_each(|_| assert!(log.append(3000).is_ok())));
            let tickets = part(|log| {
                let all: Vec<_> = (0..3).map(|_| log.submit(2500).unwrap()).collect();
                all.into_iter().for_each(|ticket| assert!(log.wait(ticket).is_ok()));
            });
            let device = Device { failing: Some(failing), standby: true, ..Device::default() };
            run_concurrently_on(device, &options(), vec![writer(), writer(), tickets]).unwrap();
        });
    }
}

#[test]
fn an_abandoned_call_is_harmless_whenever_it_returns() {
    explore(|| {
        let writer = || part(|log| (0..3).for_each(|_| assert!(log.append(3000).is_ok())));
        let writes_unsynced = part(|log| {
            for len in [10, 700, 2500] {
                let ticket = log.submit_soon(len).unwrap();
                assert!(log.wait(ticket).is_ok());
            }
        });
        let device = Device { hangs: true, standby: true, ..Device::default() };
        run_concurrently_on(device, &options(), vec![writer(), writer(), writes_unsynced]).unwrap();
    });
}
