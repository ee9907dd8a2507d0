//! Makes a closed log let go of its files when this process opens the log again.
//!
//! An application may keep a handle of a closed log for long, and can still read through it. Its
//! descriptors and mappings would keep every file that the new owner deletes on the disk. So the
//! new owner closes and unmaps them. The closed handle then opens a file by name for each read.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use super::Closer;
use crate::error::LogUuid;
use crate::io::Dirs;

struct ClosedLog {
    uuid: LogUuid,
    closer: Weak<Closer>,
}

static CLOSED_LOGS: Mutex<Vec<ClosedLog>> = Mutex::new(Vec::new());

/// `None` in a child that was forked while another thread held the lock.
fn lock() -> Option<MutexGuard<'static, Vec<ClosedLog>>> {
    CLOSED_LOGS.try_lock_for(Duration::from_secs(1))
}

/// Remembers a log that has been closed, for as long as a handle of it exists.
pub(super) fn remember(closer: &Arc<Closer>) {
    // A simulated file takes no disk space.
    let has_real_files = closer.segments.table().newest().is_some_and(|newest| newest.file.is_mappable());
    if !has_real_files {
        return;
    }
    let closed = ClosedLog { uuid: closer.segments.uuid(), closer: Arc::downgrade(closer) };
    let Some(mut logs) = lock() else { return };
    logs.retain(|log| log.closer.strong_count() > 0 && !log.closer.ptr_eq(&closed.closer));
    logs.push(closed);
}

/// Closes and unmaps the files of the closed logs with this UUID, if they were in these
/// directories. A backup has the UUID of its original, but deletes none of that log's files.
pub(super) fn release_files(uuid: LogUuid, dirs: &Dirs) {
    let Some(logs) = lock() else { return };
    let same_uuid = logs.iter().filter(|log| log.uuid == uuid);
    let closed: Vec<Weak<Closer>> = same_uuid.map(|log| Weak::clone(&log.closer)).collect();
    drop(logs);
    for closer in closed.iter().filter_map(Weak::upgrade) {
        if closer.opener.is_here() && closer.segments.is_in(dirs) {
            closer.pipeline.drop_segments();
            closer.segments.release_files();
            forget(&closer);
        }
    }
}

fn forget(closer: &Arc<Closer>) {
    let Some(mut logs) = lock() else { return };
    logs.retain(|log| !log.closer.ptr_eq(&Arc::downgrade(closer)));
}
