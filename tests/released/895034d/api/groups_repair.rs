//! Type-checks the items of `seawall::groups::repair`.

use std::fmt::Debug;
use std::ops::Range;
use std::sync::Arc;

#[rustfmt::skip]
pub fn check() {
    names!(seawall::groups::repair { DropPlan, LostEntries });

    values!(DropPlan {
        apply: fn(&DropPlan, Option<&Arc<dyn seawall::io::Disk>>) -> Result<seawall::repair::Repaired, seawall::groups::Error>,
        dropped: fn(&DropPlan) -> &std::collections::BTreeMap<u64, Vec<LostEntries>>,
        end_lsn: fn(&DropPlan) -> seawall::Lsn,
        indexes: fn(&DropPlan, u64) -> Option<Range<u64>>,
        is_empty: fn(&DropPlan) -> bool,
        of: fn(&Arc<dyn seawall::io::Disk>, &seawall::Options) -> Result<DropPlan, seawall::groups::Error>,
        problems: fn(&DropPlan) -> &[seawall::error::Corruption],
    });
    calls!(DropPlan {
        fn survivors(a: &DropPlan) -> impl Iterator<Item = u64> + '_ { DropPlan::survivors(a) }
    });
    bounds!(DropPlan: Send, Sync, Unpin);
    implements!(DropPlan: Debug);

    fields!(LostEntries { first: u64, last: u64, term: u64 });
    bounds!(LostEntries: Send, Sync, Unpin);
    implements!(LostEntries: Clone, Copy, Eq, PartialEq, Debug);
}
