//! Opens a read-only view of a log with this build's codecs and the given keys, and retries reads
//! that race with a writer.

use std::path::Path;
use std::time::{Duration, Instant};

use seawall::{LogView, Options};

use crate::failure::Failure;
use crate::{keys, output};

/// A log that changes during a read is read at least this many times, and for at least
/// [`RETRY_FOR`].
const READS: usize = 3;
const RETRY_FOR: Duration = Duration::from_secs(5);

/// The warning for a log that changed during every attempt.
pub(crate) const CHANGED: &str = "a writer released segments while the log was read, so what is shown is uncertain: \
                                  there may be more records, and apparent corruption may not be real";

/// The result of reading a log that may have a concurrent writer.
pub(crate) struct Seen<T> {
    pub(crate) found: T,
    /// False if a concurrent writer may have caused spurious problems or omissions.
    pub(crate) is_certain: bool,
}

impl<T> Seen<T> {
    /// Warns of an uncertain result, for commands whose output is useful anyway. The caller must
    /// also mark its own output as uncertain.
    pub(crate) fn with_warning(self) -> Seen<T> {
        if !self.is_certain {
            output::warn(&CHANGED);
        }
        self
    }

    pub(crate) fn certain(self) -> Result<T, Failure> {
        if self.is_certain { Ok(self.found) } else { Err(too_fast()) }
    }
}

fn too_fast() -> Failure {
    Failure::Undone("a writer releases segments faster than they can be read: try again".to_owned())
}

/// Applies `read` to the log, skipping corrupt records. A segment that a writer releases meanwhile
/// may appear corrupt or missing, so problems count only if the log did not change. A log that
/// shows problems and has changed is read again; if that keeps happening, the result is an error.
pub(crate) fn read<T>(
    dir: &Path,
    read: impl FnMut(&LogView) -> Result<T, Failure>,
    wrong: impl Fn(&T) -> bool,
) -> Result<T, Failure> {
    read_from(None, dir, read, wrong)?.certain()
}

/// Like [`read`], but may return an uncertain result. The first attempt uses `opened`, because each
/// new view scans the newest segment.
pub(crate) fn read_from<T>(
    opened: Option<LogView>,
    dir: &Path,
    read: impl FnMut(&LogView) -> Result<T, Failure>,
    wrong: impl Fn(&T) -> bool,
) -> Result<Seen<T>, Failure> {
    read_for(RETRY_FOR, opened, dir, read, wrong)
}

fn read_for<T>(
    patience: Duration,
    mut opened: Option<LogView>,
    dir: &Path,
    mut read: impl FnMut(&LogView) -> Result<T, Failure>,
    wrong: impl Fn(&T) -> bool,
) -> Result<Seen<T>, Failure> {
    let begun = Instant::now();
    let mut reads = 0;
    loop {
        let log = match opened.take() {
            Some(log) => log,
            None => open_damaged(dir)?,
        };
        let found = read(&log);
        reads += 1;
        let is_certain = found.as_ref().is_ok_and(|found| !wrong(found)) || !changed(&log);
        if is_certain {
            return Ok(Seen { found: found?, is_certain });
        }
        if reads >= READS && begun.elapsed() >= patience {
            return Ok(Seen { found: found.map_err(|_| too_fast())?, is_certain });
        }
    }
}

/// Whether a writer has released or shortened any of the view's segments. A log whose superblock
/// cannot be read has no writer, so it counts as unchanged.
fn changed(log: &LogView) -> bool {
    log.has_changed().unwrap_or(false)
}

pub(crate) fn open_damaged(dir: &Path) -> seawall::Result<LogView> {
    let log = decoding(LogView::open_damaged(dir)?);
    keys::check_given(&log)?;
    Ok(log)
}

/// The codecs of this build and the given keys, for a view or a repair plan. Do not open a log with
/// them, because that would encrypt a plain one: use [`options_to_open`].
pub(crate) fn options() -> Options {
    with_codecs(keys::options())
}

/// Options for opening the log that `log` shows, which keep its encryption as it is.
#[cfg_attr(not(any(feature = "raft-protobuf", feature = "raft-prost")), allow(dead_code))]
pub(crate) fn options_to_open(log: &LogView) -> Options {
    log.keeping_encryption(options())
}

#[cfg(feature = "lz4")]
pub(crate) fn with_codecs(options: Options) -> Options {
    options.decode_with(std::sync::Arc::new(seawall::Lz4))
}

#[cfg(not(feature = "lz4"))]
pub(crate) fn with_codecs(options: Options) -> Options {
    options
}

pub(crate) fn decoding(log: LogView) -> LogView {
    log.with_codecs_of(&options())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_corrupt_log_that_keeps_changing_is_read_a_bounded_number_of_times() {
        let dir = tempfile::tempdir().unwrap();
        let wal = Options::new().segment_size(16 << 10).threads(false).open(dir.path()).unwrap();
        let mut reads = 0;
        let mut look = |releases: bool| {
            reads = 0;
            let seen = read_for(
                Duration::ZERO,
                None,
                dir.path(),
                |_| {
                    reads += 1;
                    while releases && wal.segments().len() < 3 {
                        wal.append([7; 5000]).unwrap();
                    }
                    let newest = wal.segments().last().unwrap().first_lsn;
                    wal.release(if releases { newest } else { wal.first_lsn() }).unwrap();
                    Ok(reads)
                },
                |_| true,
            );
            let seen = seen.unwrap();
            (seen.found, seen.certain())
        };
        // An uncertain result must not be returned as fact.
        assert_eq!(look(true), (READS, Err(too_fast())));
        assert_eq!(look(false), (1, Ok(1)));
    }
}
