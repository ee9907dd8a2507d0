//! Type-checks the items of `seawall::report`.

use std::fmt::{Debug, Display};
use std::ops::Range;
use std::path::PathBuf;

#[rustfmt::skip]
pub fn check() {
    names!(seawall::report { Cut, Recovery });

    fields!(Cut {
        bytes: u64,
        file: PathBuf,
        lsns: Range<seawall::Lsn>,
        offset: u64,
        proven: seawall::Lsn,
        reason: seawall::error::CorruptionReason,
        streams: Vec<seawall::StreamRange>,
    });
    bounds!(Cut: Send, Sync, Unpin);
    implements!(Cut: Clone, serde::Serialize, Debug, Display);
}
