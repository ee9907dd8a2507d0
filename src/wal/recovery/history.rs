//! `History`: a number that changes whenever a log may have lost acknowledged records, so that it
//! will use their LSNs, indexes and offsets again.
//!
//! ```text
//!  backup, restore, repair, undo, lost standby ──> `rewound` ── next open ──> `history-<random>`
//! ```
//!
//! The open draws the number, and not the operation that loses the records, because one backup can
//! be copied into place several times. Both files are empty: they cannot be torn or corrupt, and
//! need no space on a full disk.
//!
//! Only streams use the number. They start a log at history 0, and a repair leaves no mark in a
//! directory without a history, so that its undo restores that directory exactly.
//!
//! **Invariant.** `rewound` is durable before the shorter log can be opened, and an open syncs the
//! directory before anyone sees the number. A crash in between leaves either `rewound` or a new
//! random number, so a number that was in use before the loss never returns.

use crate::error::{Error, Result};
use crate::io::{Disk, names, sync_names};
use crate::wal::segment::create_mark;

/// The name of the file that makes the next open begin a new history.
pub(crate) const REWOUND: &str = "rewound";

const PREFIX: &str = "history-";

/// The history that a log's directory records.
#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    /// At most one, unless an open was interrupted.
    numbers: Vec<u64>,
    is_rewound: bool,
}

impl History {
    /// Finds the history among the file names of a log's directory.
    pub(crate) fn of(names: &[String]) -> History {
        History {
            numbers: names.iter().filter_map(|name| parse(name)).collect(),
            is_rewound: names.iter().any(|name| name == REWOUND),
        }
    }

    /// 0 for a log that was never rewound. A rewound log that has not been opened since has a
    /// provisional number.
    pub(crate) fn number(&self) -> u64 {
        self.numbers.iter().fold(u64::from(self.is_rewound), |all, number| all ^ number)
    }

    /// Whether the next open begins a new history.
    pub(super) fn is_rewound(&self) -> bool {
        self.is_rewound
    }

    /// Whether the directory has a history file.
    pub(crate) fn is_tracked(&self) -> bool {
        !self.numbers.is_empty()
    }

    /// Durably starts history 0 in a directory that has no history file.
    pub(crate) fn start(primary: &dyn Disk) -> Result<()> {
        create_mark(primary, &file_name(0))
    }

    /// Durably records that the log in `primary` is about to lose acknowledged records, or is a
    /// copy that may lack some.
    pub(crate) fn mark_rewound(primary: &dyn Disk) -> Result<()> {
        create_mark(primary, REWOUND)
    }

    /// Like [`History::mark_rewound`], if the directory has a history file.
    pub(crate) fn mark_rewound_if_tracked(primary: &dyn Disk) -> Result<()> {
        if History::of(&names(primary)?).is_tracked() { History::mark_rewound(primary) } else { Ok(()) }
    }

    /// Like [`History::mark_rewound`], while the log is being opened.
    pub(super) fn rewind(&mut self, primary: &dyn Disk) -> Result<()> {
        self.is_rewound = true;
        History::mark_rewound(primary)
    }

    /// Begins a new history with the number `random`, if the log was rewound.
    pub(super) fn settle(&mut self, primary: &dyn Disk, random: impl FnOnce() -> u64) -> Result<()> {
        if !self.is_rewound {
            return Ok(());
        }
        let number = random();
        let renamed = primary.rename(REWOUND, &file_name(number));
        renamed.map_err(Error::at("rename", primary.path().join(REWOUND)))?;
        for name in self.numbers.iter().copied().map(file_name) {
            primary.remove(&name).map_err(Error::at("remove", primary.path().join(&name)))?;
        }
        sync_names(primary)?;
        *self = History { numbers: vec![number], is_rewound: false };
        Ok(())
    }

    /// Whether a file with this name records the history.
    pub(super) fn has_file(name: &str) -> bool {
        name == REWOUND || parse(name).is_some()
    }
}

fn file_name(number: u64) -> String {
    format!("{PREFIX}{number:016x}")
}

fn parse(name: &str) -> Option<u64> {
    let number = u64::from_str_radix(name.strip_prefix(PREFIX)?, 16).ok()?;
    (file_name(number) == name).then_some(number)
}
