//! Reads one copy of a member's log, without changing it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use super::{RestoreError, Result};
use crate::groups::KeyScope;
use crate::groups::raft_interface::StoredGroup;
use crate::io::Disk;
use crate::raft::lost_quorum::{Replica, Survey};
use crate::raft::store::codec::state_fields;
use crate::raft::store::snapshot::{SnapshotFiles, SnapshotSource};
use crate::raft::{Error, RaftOptions};
use crate::wal::segment::SegmentReader;
use crate::{Error as LogError, LogView, Options};

/// The log's own keys with this prefix are tombstones, which matter only to the original cluster.
const RESERVED_PREFIX: &[u8] = b"\xff\xffseawall/";

#[derive(Debug)]
pub(super) struct LogCopy {
    survey: Survey,
    snapshots: SnapshotFiles,
    member: Option<u64>,
}

impl LogCopy {
    pub(super) fn read(disk: &Arc<dyn Disk>, options: &Options) -> Result<LogCopy> {
        let survey = Survey::of(disk, &RaftOptions::new().wal(options.clone()))?;
        let ids: BTreeSet<u64> = survey.replicas().filter_map(|replica| replica.node).collect();
        if ids.len() > 1 {
            return Err(RestoreError::SeveralMembers { copy: disk.path().to_owned() });
        }
        let view = survey.view();
        let snapshots = SnapshotFiles::of(disk, view.uuid())?.with_keys(view.keys());
        Ok(LogCopy { member: survey.node().or(ids.first().copied()), survey, snapshots })
    }

    pub(super) fn path(&self) -> &Path {
        self.view().disk().path()
    }

    pub(super) fn view(&self) -> &LogView {
        self.survey.view()
    }

    pub(super) fn member(&self) -> Option<u64> {
        self.member
    }

    pub(super) fn groups(&self) -> impl Iterator<Item = u64> {
        self.survey.replicas().map(|replica| replica.group)
    }

    pub(super) fn replica(&self, group: u64) -> Option<&Replica> {
        self.survey.replica(group)
    }

    pub(super) fn stored(&self, group: u64) -> Result<StoredGroup<'_>> {
        let contents = self.survey.groups().get(group).ok_or(Error::NoSuchGroup { group })?;
        Ok(StoredGroup { id: group, view: self.view(), contents })
    }

    pub(super) fn keys(&self, scope: KeyScope) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.survey.groups().keys(scope)
    }

    /// The application's keys that belong to no group.
    pub(super) fn log_keys(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.keys(KeyScope::Log).filter(|(key, _)| !key.starts_with(RESERVED_PREFIX))
    }

    pub(super) fn last_write(&self) -> Option<u64> {
        let mut times = self.view().segments().iter().rev().map(SegmentReader::last_time);
        times.find(|time| *time > 0).map(u64::from)
    }

    pub(super) fn snapshot(&self, group: u64) -> Result<Option<SnapshotSource>> {
        let file = state_fields::fixed_of(self.stored(group)?.contents.state()).snapshot();
        Ok(file.map(|file| self.snapshots.open(group, file)).transpose()?)
    }

    /// Reads the entries and snapshots of these groups. Returns the size of the largest entry for
    /// each group in which nothing is corrupt. `on_read` is called after each entry.
    pub(super) fn check(
        &self,
        groups: impl Iterator<Item = u64>,
        mut on_read: impl FnMut(),
    ) -> Result<BTreeMap<u64, u64>> {
        let mut intact = BTreeMap::new();
        let mut stored = Vec::new();
        for group in groups {
            if unless_corrupt(self.check_snapshot(group))?.is_some() {
                intact.insert(group, 0);
                stored.push(self.stored(group)?);
            }
        }
        for (group, index) in StoredGroup::entries_of(&stored) {
            let Some(largest) = intact.get_mut(&group.id) else { continue };
            let Some(entry) = unless_corrupt(group.entry(index).map_err(RestoreError::from))? else {
                intact.remove(&group.id);
                continue;
            };
            *largest = (*largest).max(entry.record.payload().len() as u64);
            on_read();
        }
        Ok(intact)
    }

    fn check_snapshot(&self, group: u64) -> Result<()> {
        if let Some(mut snapshot) = self.snapshot(group)? {
            snapshot.for_each_chunk(|_| Ok(()))?;
        }
        Ok(())
    }
}

fn unless_corrupt<T>(read: Result<T>) -> Result<Option<T>> {
    match read {
        Err(RestoreError::Storage(Error::Log(LogError::Corruption(_) | LogError::NotFound { .. }))) => {
            Ok(None)
        }
        read => read.map(Some),
    }
}
