//! Type-checks the items of `seawall::raft::repair`.

use std::fmt::Debug;
use std::sync::Arc;

#[rustfmt::skip]
pub fn check() {
    names!(seawall::raft::repair { DropPlan, Dropped, LostEntries, LostSnapshot, files_beside_the_log });
    values!({ files_beside_the_log: fn() -> seawall::repair::Layer });

    values!(DropPlan {
        apply: fn(&DropPlan, Option<&Arc<dyn seawall::io::Disk>>) -> Result<seawall::repair::Repaired, seawall::raft::Error>,
        dropped: fn(&DropPlan) -> &[Dropped],
        end_lsn: fn(&DropPlan) -> seawall::Lsn,
        is_empty: fn(&DropPlan) -> bool,
        of: fn(&Arc<dyn seawall::io::Disk>, &seawall::raft::RaftOptions) -> Result<DropPlan, seawall::raft::Error>,
        opens_as_it_is: fn(&DropPlan) -> bool,
        problems: fn(&DropPlan) -> &[seawall::error::Corruption],
        survivors: fn(&DropPlan) -> &std::collections::BTreeMap<u64, seawall::raft::Recovered>,
    });
    bounds!(DropPlan: Send, Sync, Unpin);
    implements!(DropPlan: Debug);

    fields!(Dropped {
        entries: Vec<seawall::groups::repair::LostEntries>,
        group: u64,
        snapshot: Option<LostSnapshot>,
        state: seawall::raft::Recovered,
    });
    bounds!(Dropped: Send, Sync, Unpin);
    implements!(Dropped: Clone, PartialEq, Debug);

    fields!(LostSnapshot { index: u64, reason: seawall::error::CorruptionReason, term: u64 });
    bounds!(LostSnapshot: Send, Sync, Unpin);
    implements!(LostSnapshot: Clone, Copy, Eq, PartialEq, Debug);
}
