//! Starts the real process of one run.

use std::ffi::OsString;
use std::io::Read as _;
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;

use crate::kernel;
use crate::report::{Property, Report, Violation};
use crate::run::Run;

/// The first argument of such a process. The second is the run.
pub const CHILD_ARGUMENT: &str = "--perform";

/// A run counts as hung if it has used no CPU time for this long.
const MAX_STANDSTILL: Duration = Duration::from_mins(2);

/// A run counts as endless beyond this. Unlike real time, it does not depend on the machine's load.
const MAX_CPU_TIME: Duration = Duration::from_mins(5);

/// The environment variables that a run sees.
pub fn child_variables() -> impl Iterator<Item = (OsString, OsString)> {
    std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"SEAWALL_"))
}

pub fn perform(run: &Run) -> Report {
    // That name stays valid when a build replaces the program during a search.
    let mut command = Command::new("/proc/self/exe");
    command.arg(CHILD_ARGUMENT).arg(serde_json::to_string(run).unwrap());
    command.env_clear().stdout(Stdio::piped());
    command.envs(child_variables());
    // One arena that keeps its memory, in huge pages, saves page faults.
    command.env("GLIBC_TUNABLES", "glibc.malloc.arena_max=1:glibc.malloc.hugetlb=1:glibc.malloc.mmap_threshold=33554432:glibc.malloc.trim_threshold=1073741824");
    kernel::disable_address_randomization(&mut command);
    let mut child = command.spawn().expect("the simulator can start itself");
    let mut stdout = child.stdout.take().expect("it is piped");
    let (done, output) = mpsc::channel();
    std::thread::spawn(move || {
        let mut json = Vec::new();
        done.send(stdout.read_to_end(&mut json).map(|_| json))
    });
    let json = await_output(&output, child.id()).and_then(Result::ok);
    child.kill().expect("a child can be killed");
    let status = child.wait().expect("a child can be awaited");
    json.and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_else(|| {
        let detail = format!("no report: the run has stood still, run without end, or crashed; {status}");
        Report { violation: Some(Violation { property: Property::Terminates, detail }), ..Report::default() }
    })
}

/// Waits for as long as the process makes progress.
fn await_output<T>(output: &Receiver<T>, process: u32) -> Option<T> {
    let mut used = Duration::ZERO;
    loop {
        match output.recv_timeout(MAX_STANDSTILL) {
            Err(RecvTimeoutError::Timeout) => {}
            received => return received.ok(),
        }
        let now = cpu_time(process)?;
        if now == used || now > MAX_CPU_TIME {
            return None;
        }
        used = now;
    }
}

fn cpu_time(process: u32) -> Option<Duration> {
    // Linux reports these times in hundredths of a second, after the process's name.
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
    let mut times = stat.rsplit_once(") ")?.1.split(' ').skip(11).map(str::parse::<u64>);
    let user = times.next()?.ok()?;
    let system = times.next()?.ok()?;
    Some(Duration::from_millis(10 * (user + system)))
}
