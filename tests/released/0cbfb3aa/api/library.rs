//! Type-checks the items that `seawall` gained.

use std::fmt::Debug;
use std::path::Path;

use seawall::raft::raft::eraftpb::{ConfState, Entry};

#[rustfmt::skip]
fn root() {
    names!(seawall { Options });
    names!(seawall::error { RepairProblem });
    names!(seawall::groups { GroupOptions });

    variants!(RepairProblem {
        UnfinishedUndo {},
        Unverified {},
    });
    values!(GroupOptions {
        wal_options: fn(&GroupOptions) -> &Options,
    });
}

#[rustfmt::skip]
fn raft() {
    names!(seawall::raft {
        ChangeOutcome, CheckpointBatch, GroupStorage, KeyScope, RaftOptions, ReadyLoop, Result,
    });
    names!(seawall::raft::lost_quorum { NewMembers });

    bounds!(ChangeOutcome: Send, Sync, Unpin, Clone, PartialEq, Debug);
    all_variants!(ChangeOutcome {
        Applied { 0: ConfState },
        Ignored {},
    });
    bounds!(CheckpointBatch: Send, Sync, Unpin, Default, Debug);
    values!(CheckpointBatch {
        commit: fn(CheckpointBatch) -> Result<()>,
        new: fn() -> CheckpointBatch,
    });
    values!(NewMembers {
        restored: fn(NewMembers) -> NewMembers,
    });
    values!(ReadyLoop {
        change_outcome: fn(&ReadyLoop, &Entry) -> Option<ChangeOutcome>,
        checkpoint_in: fn(&mut ReadyLoop, &mut CheckpointBatch, u64, Vec<u8>, u64) -> Result<()>,
    });
    compiles! {
        fn open_group(a: RaftOptions, b: impl AsRef<Path>, c: u64, d: Option<ConfState>) -> Result<GroupStorage> {
            a.open_group(b, c, d)
        }
        fn put(a: &mut ReadyLoop, b: impl Into<KeyScope>, c: &[u8], d: &[u8]) -> Result<()> {
            a.put(b, c, d)
        }
        fn delete(a: &mut ReadyLoop, b: impl Into<KeyScope>, c: &[u8]) -> Result<()> {
            a.delete(b, c)
        }
    }
}
