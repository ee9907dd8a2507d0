//! The resources that Linux charges to this process, its threads and its finished children.
#![allow(unsafe_code)]

use std::fs::File;
use std::io::Read as _;
use std::os::fd::FromRawFd as _;
use std::time::Duration;

/// Reads and writes through system calls. Accesses to a mapping are not included.
#[derive(Clone, Copy, Debug)]
pub struct Io {
    pub bytes_read: u64,
    pub bytes_written: u64,
    pub reads: u64,
    pub writes: u64,
}

impl Io {
    /// The counters of a running process so far.
    pub fn of_process(id: u32) -> Io {
        Io::parse(&std::fs::read_to_string(format!("/proc/{id}/io")).unwrap())
    }

    /// Parses the text of `/proc/PID/io`.
    pub fn parse(counters: &str) -> Io {
        let value =
            |name| counters.lines().find_map(|line| line.strip_prefix(name)).unwrap().parse().unwrap();
        Io {
            bytes_read: value("rchar: "),
            bytes_written: value("wchar: "),
            reads: value("syscr: "),
            writes: value("syscw: "),
        }
    }
}

fn rusage(who: libc::c_int) -> libc::rusage {
    // SAFETY: zero is a valid `rusage`, and the call writes into a variable of ours.
    unsafe {
        let mut usage = std::mem::zeroed();
        assert_eq!(libc::getrusage(who, &raw mut usage), 0);
        usage
    }
}

/// User and system time.
pub fn cpu_time() -> Duration {
    let times = [libc::RUSAGE_SELF, libc::RUSAGE_CHILDREN].map(rusage).map(|of| [of.ru_utime, of.ru_stime]);
    times
        .as_flattened()
        .iter()
        .map(|time| Duration::new(time.tv_sec as u64, time.tv_usec as u32 * 1000))
        .sum()
}

/// The largest resident size of any finished child, in bytes. A child begins with that of its
/// parent, so only a small parent learns anything from it.
pub fn peak_rss_of_children() -> u64 {
    rusage(libc::RUSAGE_CHILDREN).ru_maxrss as u64 * 1024
}

/// Counts a kernel tracepoint in this thread, and in the threads and processes that it starts
/// later, as `perf stat` does.
pub struct Tracepoint(File);

impl Tracepoint {
    /// Returns `None` without root, or if `tracefs` is not mounted.
    pub fn count(name: &str) -> Option<Tracepoint> {
        const TYPE_TRACEPOINT: u64 = 2;
        const SIZE: u64 = 64;
        const INHERIT: u64 = 1 << 1;
        const CLOSE_ON_EXEC: libc::c_ulong = 1 << 3;
        if cfg!(target_endian = "big") {
            return None;
        }
        let id = std::fs::read_to_string(format!("/sys/kernel/tracing/events/{name}/id")).ok()?;
        // The first version of `perf_event_attr`.
        let attributes = [TYPE_TRACEPOINT | SIZE << 32, id.trim().parse().ok()?, 0, 0, 0, INHERIT, 0, 0];
        // SAFETY: the kernel reads `SIZE` bytes, which is the size of the array.
        let descriptor = unsafe {
            libc::syscall(libc::SYS_perf_event_open, attributes.as_ptr(), 0, -1, -1, CLOSE_ON_EXEC)
        };
        if descriptor < 0 {
            return None;
        }
        // SAFETY: the descriptor is new, and nothing else owns it.
        Some(Tracepoint(unsafe { File::from_raw_fd(descriptor as i32) }))
    }

    pub fn get(&self) -> u64 {
        let mut count = [0; 8];
        (&self.0).read_exact(&mut count).unwrap();
        u64::from_ne_bytes(count)
    }
}
