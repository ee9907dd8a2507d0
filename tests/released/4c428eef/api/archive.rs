//! Type-checks the items that `seawall-archive` gained.

use std::time::{Duration, SystemTime};

use seawall::Lsn;

#[rustfmt::skip]
fn check() {
    names!(seawall_archive { Error, Gap, Plan, Report, Restored, Running, Saved, Status });

    variants!(Error {
        MissingSnapshots { groups: Vec<u64> },
        SplitsBatch { after: Lsn, before: Option<Lsn> },
    });
    bounds!(Gap: Send, Sync, Unpin, Copy, Eq, std::fmt::Debug);
    fields!(Gap {
        after: (Lsn, SystemTime),
        before: (Lsn, SystemTime),
    });
    values!(Plan {
        force: fn(Plan<'static>) -> Plan<'static>,
    });
    fields!(Report {
        gaps: Vec<Gap>,
    });
    fields!(Restored {
        may_split_batch: bool,
        missing_snapshots: usize,
    });
    values!(Running {
        check: fn(&Running) -> Result<Saved, Error>,
        stop_within: fn(Running, Duration) -> Result<Saved, Error>,
    });
    fields!(Saved {
        last_gap: Option<Gap>,
    });
    fields!(Status {
        gaps: Vec<Gap>,
    });
}
