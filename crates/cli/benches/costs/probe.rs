//! Measures a piece of work.

use std::time::Duration;

use seawall_test_support::counting_allocator::peak_of;
use seawall_test_support::process::usage::{Io, Tracepoint, cpu_time};

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cost {
    pub(crate) cpu_micros: u64,
    pub(crate) bytes_read: u64,
    pub(crate) bytes_written: u64,
    pub(crate) calls: u64,
    pub(crate) syncs: u64,
    /// The growth of the heap, or the resident size of a command.
    pub(crate) peak_memory: u64,
}

pub(crate) struct Probe {
    calls: Option<Tracepoint>,
    syncs: Vec<Tracepoint>,
}

impl Probe {
    /// Must be called before any thread is started.
    pub(crate) fn new() -> Probe {
        let syncs = ["syscalls/sys_enter_fsync", "syscalls/sys_enter_fdatasync"];
        Probe {
            calls: Tracepoint::count("raw_syscalls/sys_enter"),
            syncs: syncs.into_iter().filter_map(Tracepoint::count).collect(),
        }
    }

    pub(crate) fn counts_all_calls(&self) -> bool {
        self.calls.is_some()
    }

    pub(crate) fn measure<T>(&self, work: impl FnOnce() -> T) -> (T, Cost) {
        self.totals_when_idle();
        let before = self.totals();
        let mut result = None;
        let peak = peak_of(|| result = Some(work()));
        let after = self.totals_when_idle();
        let cost = Cost {
            cpu_micros: after.cpu_micros - before.cpu_micros,
            bytes_read: after.bytes_read - before.bytes_read,
            bytes_written: after.bytes_written - before.bytes_written,
            calls: after.calls - before.calls,
            syncs: after.syncs - before.syncs,
            peak_memory: peak as u64,
        };
        (result.unwrap(), cost)
    }

    /// Waits for background threads, so that their work is charged to the call that caused it.
    fn totals_when_idle(&self) -> Cost {
        loop {
            let totals = self.totals();
            std::thread::sleep(Duration::from_millis(15));
            let later = self.totals();
            let is_quiet =
                later.bytes_written == totals.bytes_written && later.cpu_micros - totals.cpu_micros < 1000;
            if is_quiet && busy_threads() <= 1 {
                return totals;
            }
        }
    }

    fn totals(&self) -> Cost {
        let io = Io::of_process(std::process::id());
        Cost {
            cpu_micros: cpu_time().as_micros() as u64,
            bytes_read: io.bytes_read,
            bytes_written: io.bytes_written,
            calls: self.calls.as_ref().map_or(io.reads + io.writes, Tracepoint::get),
            syncs: self.syncs.iter().map(Tracepoint::get).sum(),
            peak_memory: 0,
        }
    }
}

/// The threads that are runnable or wait for the device, including this one. A zero-fill that waits
/// for a slow sync neither writes nor uses the CPU.
fn busy_threads() -> usize {
    let threads = std::fs::read_dir("/proc/self/task").unwrap();
    let states = threads.filter_map(|thread| std::fs::read_to_string(thread.ok()?.path().join("stat")).ok());
    states.filter(|stat| stat.contains(") R ") || stat.contains(") D ")).count()
}
