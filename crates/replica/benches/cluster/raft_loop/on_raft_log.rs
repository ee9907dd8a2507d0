//! A store on `RaftLog`, with its default options. Raft reads the entries from the log.

use std::path::Path;

use seawall::raft::raft::eraftpb::{ConfState, Entry};
use seawall::raft::raft::{LightReady, Ready};
use seawall::raft::{GroupStorage, RaftLog, RaftOptions, SnapshotPolicy, WriteBatch};

use super::store::Store;
use crate::Failure;
use crate::workload::Workload;

const PURGE_BYTES: u64 = 64 << 20;

pub(super) struct OnRaftLog {
    log: RaftLog,
    batch: WriteBatch,
}

impl Store for OnRaftLog {
    type Storage = GroupStorage;

    fn open(dir: &Path, _: Workload) -> Result<OnRaftLog, Failure> {
        let log = RaftOptions::new().create_by_default().purge_in_background(PURGE_BYTES).open(dir)?;
        Ok(OnRaftLog { batch: log.batch(), log })
    }

    fn create_group(&mut self, group: u64, members: ConfState) -> Result<GroupStorage, Failure> {
        Ok(self.log.create_group_with(group, members, SnapshotPolicy::OnDemand)?)
    }

    fn stage(&mut self, group: u64, _: &GroupStorage, ready: &Ready) -> Result<(), Failure> {
        Ok(self.batch.ready(group, ready)?)
    }

    fn stage_commit(&mut self, group: u64, light: &LightReady) -> Result<(), Failure> {
        Ok(self.batch.light_ready(group, light)?)
    }

    fn compact(&mut self, group: u64, _: &GroupStorage, applied: &Entry, first: u64) -> Result<(), Failure> {
        self.batch.set_durably_applied(group, applied.index, applied.term)?;
        Ok(self.batch.compact(group, first - 1)?)
    }

    fn write(&mut self, must_sync: bool) -> Result<(), Failure> {
        if must_sync {
            self.log.commit(std::mem::replace(&mut self.batch, self.log.batch()))?;
        }
        Ok(())
    }
}
