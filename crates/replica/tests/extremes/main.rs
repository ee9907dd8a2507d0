//! Calls that are dropped while they wait, and extreme values of options. This is a separate test
//! binary because it counts allocations, and because its panic hook sees the hosts' tasks.

#[allow(dead_code)]
#[path = "../replica/cluster.rs"]
mod cluster;
mod dropped_calls;
#[allow(dead_code)]
#[path = "../replica/mesh.rs"]
mod mesh;
mod options;

use parking_lot::Mutex;
use seawall_test_support::counting_allocator::Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// The allocator and the panic hook belong to the whole process, so one test runs at a time.
static ALONE: Mutex<()> = Mutex::new(());

/// Each pool thread takes heap, and without a limit a busy machine would start more in every round.
const BLOCKING_THREADS: usize = 8;

fn run_alone(test: impl Future<Output = ()>) {
    let _alone = ALONE.lock();
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .start_paused(true)
        .max_blocking_threads(BLOCKING_THREADS)
        .build()
        .unwrap()
        .block_on(test);
}
