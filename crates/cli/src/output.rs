//! All output of the CLI: standard output, standard error and files. A failed write always affects
//! the exit status.
//!
//! ```text
//!  say! ──> buffer, flushed in chunks ─> standard output ──> finish: the exit status
//!                                            │
//!  dump, tail  <── is_open, flush ──────────┘  so that they stop on a closed pipe
//! ```

use std::fmt;
use std::fs::File;
use std::io::{self, IsTerminal as _, Write as _};
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::failure::Failure;
use crate::progress::{self, Write};

/// The exit status that a shell reports for a broken pipe: 128 + SIGPIPE.
const READER_GONE: u8 = 141;

/// Size of the output buffer.
const BUFFER_SIZE: usize = 64 << 10;

/// Prints a line to standard output, like `println!`. A write error is reflected in the exit
/// status.
macro_rules! say {
    ($($text:tt)*) => { $crate::output::line(format_args!($($text)*)) };
}
pub(crate) use say;

/// The format of a command's standard output, which `--json` selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    Text,
    Json,
}

struct Output {
    buffer: Vec<u8>,
    /// The first write error. Nothing more is written after it.
    error: Option<io::Error>,
}

static OUTPUT: Mutex<Output> = Mutex::new(Output { buffer: Vec::new(), error: None });

fn output() -> MutexGuard<'static, Output> {
    OUTPUT.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Output {
    fn write(&mut self) {
        let buffer = std::mem::take(&mut self.buffer);
        if buffer.is_empty() || self.error.is_some() {
            return;
        }
        let mut out = io::stdout().lock();
        let kind = if out.is_terminal() {
            Write::Terminal
        } else if buffer.len() < BUFFER_SIZE {
            Write::Redirected
        } else {
            Write::Bulk
        };
        self.error = progress::suspend(kind, || out.write_all(&buffer).and_then(|()| out.flush())).err();
    }
}

/// Prints `text` and a newline to standard output. The macro [`say`] expands to a call of this
/// function.
pub(crate) fn line(text: fmt::Arguments<'_>) {
    print(format!("{text}\n").as_bytes());
}

/// Prints bytes without adding a newline.
pub(crate) fn print(text: &[u8]) {
    let mut output = output();
    output.buffer.extend_from_slice(text);
    if output.buffer.len() >= BUFFER_SIZE {
        output.write();
    }
}

/// Whether all writes so far have succeeded. If not, a command with long output can stop.
pub(crate) fn is_open() -> bool {
    output().error.is_none()
}

/// Flushes the buffer, for long-running commands. Returns whether the output is still open.
pub(crate) fn flush() -> bool {
    let mut output = output();
    output.write();
    if output.error.is_none() && reader_has_gone() {
        output.error = Some(io::ErrorKind::BrokenPipe.into());
    }
    output.error.is_none()
}

/// Detects a closed pipe without writing to it.
#[cfg(unix)]
fn reader_has_gone() -> bool {
    use rustix::event::{PollFd, PollFlags, Timespec, poll};
    let out = io::stdout();
    let mut one = [PollFd::new(&out, PollFlags::empty())];
    let at_once = Timespec { tv_sec: 0, tv_nsec: 0 };
    poll(&mut one, Some(&at_once)).is_ok() && one.iter().any(|of| of.revents().contains(PollFlags::ERR))
}

#[cfg(not(unix))]
fn reader_has_gone() -> bool {
    false
}

/// Flushes the buffer. Returns the command's exit status, or a failure status if output was lost.
pub(crate) fn finish(status: u8) -> u8 {
    progress::stop();
    let mut output = output();
    output.write();
    match &output.error {
        None => status,
        Some(e) if e.kind() == io::ErrorKind::BrokenPipe => READER_GONE,
        Some(e) => {
            warn(&format!("cannot write the output: {e}"));
            2
        }
    }
}

/// Prints a problem to standard error. A write error is ignored, because there is nowhere to report
/// it.
pub(crate) fn warn(problem: &dyn fmt::Display) {
    let text = format!("seawall: {problem}\n");
    drop(progress::suspend(Write::Terminal, || io::stderr().write_all(text.as_bytes())));
}

/// Writes a file, and removes it again if the write fails.
pub(crate) fn file(path: &Path, contents: &str) -> Result<(), Failure> {
    let failed = |e: io::Error| Failure::Undone(format!("cannot write {}: {e}", path.display()));
    let mut file = File::create(path).map_err(failed)?;
    file.write_all(contents.as_bytes()).map_err(|e| {
        // Do not remove a device or a pipe.
        if file.metadata().is_ok_and(|data| data.is_file()) {
            drop(std::fs::remove_file(path));
        }
        failed(e)
    })
}
