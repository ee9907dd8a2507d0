//! Type-checks the items of `seawall::repair`.

use std::fmt::Debug;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

#[rustfmt::skip]
pub fn check() {
    names!(seawall::repair {
        Choice, Layer, Loss, NewSuperblock, Plan, Repaired, UNDO_DIR_PREFIX, Undone, undo,
    });
    values!({
        UNDO_DIR_PREFIX: &str,
        undo: fn(&Arc<dyn seawall::io::Disk>, &Arc<dyn seawall::io::Disk>) -> Result<Undone, seawall::Error>,
    });

    all_variants!(Choice {
        Cut {},
        RebuildFooters {},
        RebuildSuperblock { oldest: Option<seawall::SegmentId>, owner: Option<u64> },
    });
    bounds!(Choice: Send, Sync, Unpin);
    implements!(Choice: Clone, Copy, Eq, PartialEq, Debug);

    literal!(Layer { directory: String, ending: String });
    bounds!(Layer: Send, Sync, Unpin);
    implements!(Layer: Clone, Eq, PartialEq, Debug);

    fields!(Loss {
        bytes: u64,
        damage: Vec<seawall::error::Corruption>,
        lsns: Range<seawall::Lsn>,
        records: u64,
        streams: Vec<seawall::StreamRange>,
        unreadable: Vec<String>,
    });
    bounds!(Loss: Send, Sync, Unpin);
    implements!(Loss: Clone, Debug);

    fields!(NewSuperblock {
        before: Option<seawall::SegmentId>,
        durable: seawall::Lsn,
        newest: Option<seawall::SegmentId>,
        oldest: seawall::SegmentId,
        owner: Option<u64>,
        uuid: seawall::LogUuid,
    });
    bounds!(NewSuperblock: Send, Sync, Unpin);
    implements!(NewSuperblock: Clone, Copy, Eq, PartialEq, Debug);

    values!(Plan {
        apply: fn(&Plan, Option<&Arc<dyn seawall::io::Disk>>) -> Result<Repaired, seawall::Error>,
        files_to_remove: fn(&Plan) -> Vec<String>,
        footers_to_rebuild: fn(&Plan) -> Vec<String>,
        is_empty: fn(&Plan) -> bool,
        loss: fn(&Plan) -> Option<&Loss>,
        of: fn(&Arc<dyn seawall::io::Disk>, Choice) -> Result<Plan, seawall::Error>,
        opens_as_it_is: fn(&Plan) -> bool,
        problems: fn(&Plan) -> &[seawall::error::Corruption],
        problems_left: fn(&Plan) -> &[seawall::error::Corruption],
        remaining: fn(&Plan) -> seawall::LogView,
        superblock: fn(&Plan) -> Option<NewSuperblock>,
    });
    calls!(Plan {
        fn with_directory(a: Plan, b: impl Into<String>, c: impl Into<String>) -> Plan {
            Plan::with_directory(a, b, c)
        }
    });
    bounds!(Plan: Send, Sync, Unpin);
    implements!(Plan: Debug);

    fields!(Repaired {
        copied: Vec<String>,
        footers: Vec<String>,
        removed: Vec<String>,
        undo_dir: Option<PathBuf>,
        written: Option<String>,
    });
    bounds!(Repaired: Send, Sync, Unpin);
    implements!(Repaired: Clone, Debug);

    fields!(Undone { removed: Vec<String>, restored: Vec<String> });
    bounds!(Undone: Send, Sync, Unpin);
    implements!(Undone: Clone, Default, Debug);
}
