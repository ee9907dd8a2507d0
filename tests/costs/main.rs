//! No call costs more than its job. Each test counts reads, wake-ups or heap bytes, and none
//! measures time. This is a separate test binary because it counts allocations.

mod dropped_futures;
mod purging;
mod reading;
mod reopening;
mod repairing;
mod streams;

use parking_lot::Mutex;
use seawall_test_support::counting_allocator::Counting;
use seawall_test_support::meter::Meter;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// The allocator counts for the whole process, so one test runs at a time.
static ALONE: Mutex<()> = Mutex::new(());
