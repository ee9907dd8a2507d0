//! Injects disk faults into a running node from the OS level, without changing its binary.
//!
//! `strace` intercepts the node's system calls to delay a sync by seconds, or to fail a sync or a
//! read. A full disk is real: each node has its own small file system, and a ballast file takes the
//! free space. Both need privileges and are skipped without them.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use crate::Fallible;

/// The fault to inject into the node's system calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskFault {
    SlowSync(Duration),
    FailedSync,
    FailedRead,
}

impl DiskFault {
    /// Whether the fault makes calls fail, after which a node is allowed to exit.
    pub(crate) fn is_failure(self) -> bool {
        !matches!(self, DiskFault::SlowSync(_))
    }

    fn expression(self) -> String {
        match self {
            DiskFault::SlowSync(time) => format!("fdatasync,fsync:delay_enter={}", time.as_micros()),
            DiskFault::FailedSync => "fdatasync,fsync:error=EIO".to_owned(),
            DiskFault::FailedRead => "pread64:error=EIO".to_owned(),
        }
    }
}

/// A fault that lasts until this is dropped, or the node ends.
pub(crate) struct Injected(Child);

impl Injected {
    /// Attaches `strace` to a process. If `files` is not empty, only calls on those files are
    /// affected.
    pub(crate) fn begin(pid: u32, fault: DiskFault, files: &[PathBuf]) -> Fallible<Self> {
        let expression = fault.expression();
        let calls = expression.split(':').next().unwrap_or_default();
        let mut tracer = Command::new("strace")
            .args(["-f", "-p", &pid.to_string(), "-o", "/dev/null", "-e"])
            .arg(format!("trace={calls}"))
            .arg("-e")
            .arg(format!("inject={expression}"))
            .args(files.iter().flat_map(|file| [OsStr::new("-P"), file.as_os_str()]))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(|e| format!("strace: {e}"))?;
        // strace reports either that it has attached or why it could not.
        let mut said = [0; 200];
        let n = tracer.stderr.as_mut().map_or(Ok(0), |stderr| stderr.read(&mut said))?;
        let said = String::from_utf8_lossy(said.get(..n).unwrap_or_default()).into_owned();
        if said.contains("attached") {
            return Ok(Injected(tracer));
        }
        tracer.wait()?;
        Err(said.trim().into())
    }
}

impl Drop for Injected {
    fn drop(&mut self) {
        // This signal makes strace detach. If strace has already exited, so has the node.
        let pid = i32::try_from(self.0.id()).ok().and_then(Pid::from_raw);
        if pid.is_none_or(|pid| kill_process(pid, Signal::INT).is_err()) {
            drop(self.0.kill());
        }
        drop(self.0.wait());
    }
}

/// A small file system in memory, for one node.
pub(crate) struct SmallDisk {
    at: PathBuf,
}

const SIZE: &str = "size=192m";

impl SmallDisk {
    /// Mounts it at this directory.
    pub(crate) fn mount(at: &Path) -> Fallible<Self> {
        fs::create_dir_all(at)?;
        let done = Command::new("mount").args(["-t", "tmpfs", "-o", SIZE, "tmpfs"]).arg(at).output();
        let done = done.map_err(|e| format!("mount: {e}"))?;
        if done.status.success() {
            return Ok(SmallDisk { at: at.to_owned() });
        }
        Err(String::from_utf8_lossy(&done.stderr).trim().replace(&*at.to_string_lossy(), "DIR").into())
    }

    fn ballast(&self) -> PathBuf {
        self.at.join("ballast")
    }

    pub(crate) fn is_full(&self) -> bool {
        self.ballast().exists()
    }

    /// Takes all free space.
    pub(crate) fn fill(&self) -> Fallible<()> {
        let mut ballast = File::create(self.ballast())?;
        let piece = vec![0; 1 << 16];
        loop {
            match ballast.write_all(&piece) {
                Err(e) if e.kind() == io::ErrorKind::StorageFull => return Ok(()),
                done => done?,
            }
        }
    }

    pub(crate) fn free(&self) -> Fallible<()> {
        match fs::remove_file(self.ballast()) {
            // Two overlapping faults filled the disk, and the other already removed the ballast.
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
            done => Ok(done?),
        }
    }
}

impl Drop for SmallDisk {
    /// Unmounts and discards the file system. One that is still in use stays mounted and can be
    /// inspected.
    fn drop(&mut self) {
        for _ in 0..50 {
            if Command::new("umount").arg(&self.at).output().is_ok_and(|done| done.status.success()) {
                return;
            }
            thread::sleep(Duration::from_millis(20));
        }
        eprintln!("{} stays mounted", self.at.display());
    }
}
