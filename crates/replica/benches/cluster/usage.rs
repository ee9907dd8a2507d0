//! The resources that processes have used, from `/proc`.

use std::path::Path;
use std::time::Duration;

#[derive(Clone, Copy, Default)]
pub(crate) struct Usage {
    pub(crate) cpu: Duration,
    pub(crate) context_switches: u64,
}

impl Usage {
    /// The sum over these processes so far; `None` on systems other than Linux.
    pub(crate) fn of(process_ids: &[u32]) -> Option<Usage> {
        let mut sum = Usage::default();
        for id in process_ids {
            let process = Path::new("/proc").join(id.to_string());
            sum.cpu += cpu_time(&process)?;
            sum.context_switches += context_switches(&process)?;
        }
        Some(sum)
    }

    pub(crate) fn since(earlier: Option<Usage>, process_ids: &[u32]) -> Option<Usage> {
        Usage::of(process_ids).zip(earlier).map(|(now, earlier)| Usage {
            cpu: now.cpu.saturating_sub(earlier.cpu),
            context_switches: now.context_switches.saturating_sub(earlier.context_switches),
        })
    }
}

/// The resident memory of a process, in bytes.
pub(crate) fn resident_bytes(process_id: u32) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{process_id}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    Some(1024 * line.split_whitespace().next()?.parse::<u64>().ok()?)
}

/// User and system time, including that of threads that have exited.
fn cpu_time(process: &Path) -> Option<Duration> {
    let stat = std::fs::read_to_string(process.join("stat")).ok()?;
    let times = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
    Some(Duration::from_millis(10 * times.filter_map(|time| time.parse::<u64>().ok()).sum::<u64>()))
}

fn context_switches(process: &Path) -> Option<u64> {
    let threads = std::fs::read_dir(process.join("task")).ok()?.flatten();
    let statuses: String =
        threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("status")).ok()).collect();
    let counts = statuses.lines().filter_map(|line| line.split_once("ctxt_switches:"));
    Some(counts.filter_map(|(_, count)| count.trim().parse::<u64>().ok()).sum())
}
