//! Type-checks the items of `seawall::io::sim`.

use std::fmt::{Debug, Display};
use std::hash::Hash;

#[rustfmt::skip]
pub fn check() {
    names!(seawall::io::sim {
        Call, CrashStyle, Fate, Fault, FaultPlan, Rng, SECTOR, SimDisk, SyncFailure, TEAR, Trigger, Unsynced,
    });
    values!({ SECTOR: usize, TEAR: usize });

    all_variants!(Call {
        Create {}, List {}, Lock {}, Open {}, Read {}, Remove {}, Rename {}, Resize {}, Space {}, Stat {},
        Sync {}, SyncDir {}, Write {},
    });
    values!(Call { changes: fn(Call) -> bool });
    bounds!(Call: Send, Sync, Unpin);
    implements!(Call: Clone, Copy, Eq, PartialEq, Debug, Hash);

    all_variants!(CrashStyle { Chaos { 0: u64 }, KeepAll {}, LoseAll {}, Subset { 0: u64 } });
    bounds!(CrashStyle: Send, Sync, Unpin);
    implements!(CrashStyle: Clone, Copy, Eq, PartialEq, Debug);

    all_variants!(Fate { Garbage { 0: u64 }, Kept {}, Lost {}, Older { 0: u8 }, Torn { 0: u8 }, Zeroed {} });
    bounds!(Fate: Send, Sync, Unpin);
    implements!(Fate: Clone, Copy, Eq, PartialEq, Debug, Hash);

    all_variants!(Fault {
        Error { 0: std::io::ErrorKind },
        Lie {},
        Nothing {},
        Os { 0: i32 },
        PowerOff {},
        Short {},
        Sync { 0: SyncFailure },
    });
    bounds!(Fault: Send, Sync, Unpin);
    implements!(Fault: Clone, Copy, Eq, PartialEq, Debug);

    values!(FaultPlan {
        none: fn() -> FaultPlan,
        power_off_at: fn(u64) -> FaultPlan,
        with: fn(FaultPlan, Trigger, Fault) -> FaultPlan,
    });
    bounds!(FaultPlan: Send, Sync, Unpin);
    implements!(FaultPlan: Clone, Default, Eq, PartialEq, Debug);

    values!(Rng {
        below: fn(&mut Rng, u64) -> u64,
        draw: fn(&mut Rng) -> u64,
        new: fn(u64) -> Rng,
    });
    bounds!(Rng: Send, Sync, Unpin);
    implements!(Rng: Clone, Debug);

    values!(SimDisk {
        before: fn(&SimDisk, u64) -> Option<SimDisk>,
        break_sector: fn(&SimDisk, &str, usize),
        calls: fn(&SimDisk) -> u64,
        contents: fn(&SimDisk, &str) -> Option<Vec<u8>>,
        copy_on_write: fn(&SimDisk),
        crash: fn(&SimDisk, CrashStyle) -> SimDisk,
        crash_as: fn(&SimDisk, &[Fate]) -> SimDisk,
        evict: fn(&SimDisk),
        fates: fn(&SimDisk, CrashStyle) -> Vec<Fate>,
        files: fn(&SimDisk) -> Vec<String>,
        fingerprint: fn(&SimDisk) -> u64,
        history: fn(&SimDisk) -> Vec<u64>,
        keep_history: fn(&SimDisk),
        kill: fn(&SimDisk) -> SimDisk,
        move_directory: fn(&SimDisk, &str, &str) -> std::io::Result<()>,
        new: fn() -> SimDisk,
        plan: fn(&SimDisk, FaultPlan),
        remove_directory: fn(&SimDisk, &str) -> std::io::Result<()>,
        set_space: fn(&SimDisk, Option<u64>),
        share_files: fn(&SimDisk),
        take: fn(&SimDisk, &str) -> Option<Vec<u8>>,
        trace: fn(&SimDisk) -> Vec<String>,
        unsynced: fn(&SimDisk) -> Vec<Unsynced>,
        unsynced_sectors: fn(&SimDisk) -> usize,
    });
    calls!(SimDisk {
        fn put(a: &SimDisk, b: &str, c: impl AsRef<[u8]>) { SimDisk::put(a, b, c) }
    });
    bounds!(SimDisk: Send, Sync, Unpin);
    implements!(SimDisk: Clone, Default, seawall::io::Disk, Debug);

    all_variants!(SyncFailure { DropsPages {}, KeepsDirty {} });
    bounds!(SyncFailure: Send, Sync, Unpin);
    implements!(SyncFailure: Clone, Copy, Eq, PartialEq, Debug);

    all_variants!(Trigger {
        At { 0: u64 },
        From { 0: Call, 1: u64 },
        Nth { 0: Call, 1: u64 },
        Since { 0: u64 },
    });
    bounds!(Trigger: Send, Sync, Unpin);
    implements!(Trigger: Clone, Copy, Eq, PartialEq, Debug);

    values!(Unsynced {
        is_sector: fn(&Unsynced) -> bool,
        older: fn(&Unsynced) -> usize,
        same: fn(&Unsynced) -> bool,
    });
    bounds!(Unsynced: Send, Sync, Unpin);
    implements!(Unsynced: Clone, Debug, Display);
}
