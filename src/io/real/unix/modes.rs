//! The modes of new files and directories on Unix.
//!
//! **Invariant.** Whatever the umask, other users never get a permission, and the group gets only
//! what the operator has given it on the containing directory. An entry is created with its mode,
//! which the umask can only narrow, so it is never more open than that. A crash before the `chmod`
//! that undoes the umask leaves it too private at worst.

use std::os::fd::AsFd;

use rustix::fs::{Mode, fchmod, fstat};
use rustix::io::{Errno, retry_on_intr};

/// The modes of the files and subdirectories of one directory.
#[derive(Clone, Copy, Debug)]
pub(super) struct Modes {
    pub(super) file: Mode,
    pub(super) directory: Mode,
}

impl Modes {
    pub(super) fn within(directory: impl AsFd) -> Result<Modes, Errno> {
        let mode = Mode::from_raw_mode(retry_on_intr(|| fstat(&directory))?.st_mode);
        // A plain `mkdir` gives 0755 or 0775, which says nothing about the operator's wishes. No
        // umask sets the setgid bit.
        let is_deliberate = !mode.intersects(Mode::RWXO) || mode.contains(Mode::SGID);
        let group = if is_deliberate { mode & Mode::RWXG } else { Mode::empty() };
        Ok(Modes {
            file: Mode::RUSR | Mode::WUSR | (group - Mode::XGRP),
            directory: Mode::RWXU | group | (mode & Mode::SGID),
        })
    }
}

/// Gives an open file or directory this mode, if it can. Some file systems have fixed modes, and
/// only a file's owner may change its mode. Neither must stop the log.
pub(super) fn set_mode(file: impl AsFd, mode: Mode) {
    // Even a `chmod` that changes nothing costs a journal write, and may clear the setgid bit.
    if fstat(&file).is_ok_and(|stat| Mode::from_raw_mode(stat.st_mode) != mode) {
        let _changed = retry_on_intr(|| fchmod(&file, mode));
    }
}
