//! Starts the real process of one run.

use std::ffi::OsString;
use std::io::Read as _;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use crate::kernel;
use crate::report::{Property, Report, Violation};
use crate::run::Run;

/// The first argument of such a process. The second is the run.
pub const CHILD_ARGUMENT: &str = "--perform";

/// A run that takes longer in real time is spinning.
const MAX_REAL_TIME: Duration = Duration::from_mins(2);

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
    let json = output.recv_timeout(MAX_REAL_TIME).ok().and_then(Result::ok);
    child.kill().expect("a child can be killed");
    let status = child.wait().expect("a child can be awaited");
    json.and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_else(|| {
        let detail = format!("no report within {MAX_REAL_TIME:?} of real time; {status}");
        Report { violation: Some(Violation { property: Property::Terminates, detail }), ..Report::default() }
    })
}
