//! The logs that are compared.

mod device;
mod fjall;
mod okaywal;
mod open_wal;
mod raft_engine;
mod raft_log;
mod seawall;
mod shared_sync;
mod wal_db;

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use crate::subject::{GroupSubject, Subject};

pub use device::{Device, padded};
pub use seawall::entries;

/// Seawall comes first, because the ratios compare it with each of the others.
pub const LOGS: &[Subject] = &[
    Subject { name: "seawall", open: seawall::open, shared: true },
    Subject { name: "raft-engine", open: raft_engine::open, shared: true },
    Subject { name: "raft-engine, recycling", open: raft_engine::open_recycling, shared: true },
    Subject { name: "raft-log", open: raft_log::open, shared: true },
    Subject { name: "okaywal", open: okaywal::open, shared: true },
    Subject { name: "wal-db", open: wal_db::open, shared: true },
    Subject { name: "open-wal", open: open_wal::open, shared: false },
];

/// A bare group-commit loop, as an upper bound for any log with blocking writers.
pub const SHARED_SYNC: Subject =
    Subject { name: "shared syncs alone", open: shared_sync::open, shared: true };

/// The sync interval for logs that write without waiting for a sync.
const SYNC_EVERY: Duration = Duration::from_millis(100);

/// The logs configured to write without waiting for a sync.
pub const EARLY: &[Subject] = &[
    Subject { name: "seawall", open: seawall::open_early, shared: true },
    Subject { name: "raft-engine", open: raft_engine::open_early, shared: true },
    Subject { name: "raft-engine, no timer", open: raft_engine::open_early_without_timer, shared: true },
    Subject { name: "fjall", open: fjall::open_early, shared: true },
];

/// A thread that syncs a log which does not do so by itself.
struct Syncing(Option<(Sender<()>, JoinHandle<()>)>);

impl Syncing {
    fn begin(sync: impl Fn() + Send + 'static) -> Syncing {
        let (end, ended) = channel();
        let thread = std::thread::spawn(move || {
            while ended.recv_timeout(SYNC_EVERY) == Err(RecvTimeoutError::Timeout) {
                sync();
            }
        });
        Syncing(Some((end, thread)))
    }
}

impl Drop for Syncing {
    fn drop(&mut self) {
        if let Some((end, thread)) = self.0.take() {
            drop(end);
            thread.join().expect("the thread that syncs");
        }
    }
}

pub const GROUP_STORES: &[GroupSubject] = &[
    GroupSubject { name: "seawall", open: seawall::open_groups },
    GroupSubject { name: "raft-engine", open: raft_engine::open_groups },
];

/// The group stores, both configured to always compress.
pub const COMPRESSING: &[GroupSubject] = &[
    GroupSubject { name: "seawall", open: seawall::open_groups_compressing },
    GroupSubject { name: "raft-engine", open: raft_engine::open_groups },
];

/// Seawall with compression always on, for the workloads that measure its benefit.
pub const ALWAYS: GroupSubject =
    GroupSubject { name: "seawall, compressing always", open: seawall::open_groups_compressing };

/// raft-engine with file recycling, for the workloads that free and reuse files.
pub const RECYCLING: GroupSubject =
    GroupSubject { name: "raft-engine, recycling", open: raft_engine::open_groups_recycling };

/// The stores for the steady-state workload, which compacts without snapshot files.
pub const AT_WORK: &[GroupSubject] = &[
    GroupSubject { name: "seawall", open: seawall::open_groups_on_demand },
    GroupSubject { name: "raft-engine", open: raft_engine::open_groups },
    RECYCLING,
];

/// The stores for the workload that is shaped like TiKV's.
pub const LIKE_TIKV: &[GroupSubject] = &[
    GroupSubject { name: "seawall", open: seawall::open_groups_on_demand },
    RECYCLING,
    GroupSubject { name: "raft-engine, recycling at 256 MB", open: raft_engine::open_groups_at_256_mb },
];
