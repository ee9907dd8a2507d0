//! Sets the wall clocks of running nodes.
//!
//! libfaketime intercepts a node's time calls and reads the clock offset from a file. The monotonic
//! clock is unaffected, as when an administrator or NTP sets the time.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::Fallible;

/// libfaketime, if it is installed.
#[derive(Clone)]
pub(crate) struct Clocks {
    library: Option<PathBuf>,
}

impl Clocks {
    pub(crate) fn find() -> Self {
        let folders = fs::read_dir("/usr/lib").into_iter().flatten().flatten().map(|entry| entry.path());
        let mut libraries = folders.map(|folder| folder.join("faketime/libfaketime.so.1"));
        Clocks { library: libraries.find(|library| library.exists()) }
    }

    /// Makes the node that `command` starts read its clock offset from `file`.
    pub(crate) fn give(&self, command: &mut Command, file: &Path) -> Fallible<()> {
        let Some(library) = &self.library else { return Ok(()) };
        if !file.exists() {
            fs::write(file, "+0")?;
        }
        command
            .env("LD_PRELOAD", library)
            .env("FAKETIME_TIMESTAMP_FILE", file)
            .env("FAKETIME_DONT_FAKE_MONOTONIC", "1")
            // Seconds until the file is read again.
            .env("FAKETIME_CACHE_DURATION", "1");
        Ok(())
    }

    /// Sets the clock that reads `file` to `off` seconds from the true time. Fails if that is not
    /// possible on this machine.
    pub(crate) fn set(&self, file: &Path, off: i64) -> Fallible<()> {
        if self.library.is_none() {
            return Err("libfaketime is not installed".into());
        }
        // Replace the file atomically, because a node may be reading it.
        let new = file.with_extension("new");
        fs::write(&new, format!("{off:+}"))?;
        Ok(fs::rename(new, file)?)
    }
}
