//! A log that goes on in its other directory.

use std::sync::Arc;

use shuttle::thread;

use super::{Device, Manager, explore, options, part, together_on};
use crate::error::Result;
use crate::lsn::{Lsn, SegmentId};
use crate::wal::segment::Segment;

impl Manager {
    pub(super) fn fail_over_from(&self, left: &Segment, first_lsn: Lsn) -> Result<Arc<Segment>> {
        let mut extents = self.device.extents.lock().unwrap();
        let old = extents.iter_mut().rfind(|e| e.first == left.first_lsn()).unwrap();
        // What lies behind this counts for nothing any more.
        (old.written, old.synced, old.is_left) =
            (old.written.min(first_lsn), old.synced.min(first_lsn), true);
        drop(extents);
        self.calls.lock().take();
        thread::yield_now();
        let mut asked = self.asked.lock();
        asked.made += 1;
        let id = SegmentId::new(asked.made);
        drop(asked);
        self.make(id, first_lsn, left.limit().since(first_lsn))
    }
}

#[test]
fn a_second_disk_takes_over_and_everybody_is_acknowledged() {
    for failing in 0..5 {
        explore(move || {
            let writer = || part(|log| (0..3).for_each(|_| assert!(log.append(3000).is_ok())));
            let tickets = part(|log| {
                let all: Vec<_> = (0..3).map(|_| log.submit(2500).unwrap()).collect();
                all.into_iter().for_each(|ticket| assert!(log.wait(ticket).is_ok()));
            });
            let device = Device { failing: Some(failing), standby: true, ..Device::default() };
            together_on(device, &options(), vec![writer(), writer(), tickets]).unwrap();
        });
    }
}

#[test]
fn a_call_that_was_given_up_counts_for_nothing_whenever_it_returns() {
    explore(|| {
        let writer = || part(|log| (0..3).for_each(|_| assert!(log.append(3000).is_ok())));
        let writes_early = part(|log| {
            for len in [10, 700, 2500] {
                let ticket = log.submit_soon(len).unwrap();
                assert!(log.wait(ticket).is_ok());
            }
        });
        let device = Device { hangs: true, standby: true, ..Device::default() };
        together_on(device, &options(), vec![writer(), writer(), writes_early]).unwrap();
    });
}
