//! Repairs a Raft log by copying its unreadable entries and snapshots from another member's log.

use std::sync::Arc;

use ::raft::eraftpb::SnapshotMetadata;

use super::repair::{files_beside_the_log, lost_snapshots};
use crate::groups::Position;
use crate::groups::repair::{self as below, Wanted};
use crate::io::Disk;
use crate::raft::error::{Error, Result};
use crate::raft::store::codec::state_fields;
use crate::raft::store::log::RaftLog;
use crate::raft::store::options::RaftOptions;
use crate::raft::store::snapshot::{SnapshotFiles, SnapshotSource};
use crate::repair::Repaired;

/// A plan for replacing unreadable entries and snapshots with copies from another member's log. It
/// extends [`groups::repair::CopyPlan`](below::CopyPlan) to snapshots. The replica keeps its id,
/// because it loses nothing.
#[derive(Debug)]
pub struct CopyPlan {
    entries: below::CopyPlan,
    options: RaftOptions,
    snapshots: Vec<Wanted>,
    copies: Vec<SnapshotSource>,
}

impl CopyPlan {
    /// Finds the unreadable entries and snapshots of the log in `disk`, and looks for them in
    /// `source`. Takes no lock and changes nothing.
    ///
    /// # Errors
    /// As [`DropPlan::of`](super::repair::DropPlan::of), or if `source` has no log.
    pub fn of(disk: &Arc<dyn Disk>, source: &Arc<dyn Disk>, options: &RaftOptions) -> Result<CopyPlan> {
        let entries = below::CopyPlan::of(disk, source, &options.below()?)?;
        let files =
            SnapshotFiles::of(source, entries.source.view.uuid())?.with_keys(entries.source.view.keys());
        let mut snapshots = Vec::new();
        let mut copies = Vec::new();
        for (group, (lost, _)) in lost_snapshots(disk, &entries.damage)? {
            let at = Position { index: lost.index, term: lost.term };
            let copy = find(&entries, &files, group);
            copy.iter().try_for_each(SnapshotSource::check_key)?;
            snapshots.push(Wanted { group, at, problem: copy.as_ref().err().copied() });
            copies.extend(copy);
        }
        Ok(CopyPlan { entries, options: options.clone(), snapshots, copies })
    }

    /// The unreadable entries, by ascending group and index.
    #[must_use]
    pub fn entries(&self) -> &[Wanted] {
        self.entries.entries()
    }

    /// The unreadable snapshots, by ascending group.
    #[must_use]
    pub fn snapshots(&self) -> &[Wanted] {
        &self.snapshots
    }

    /// Leaves the corrupt segments in the log instead of freeing them: see
    /// [`groups::repair::CopyPlan::keep_segments`](below::CopyPlan::keep_segments).
    #[must_use]
    pub fn keep_segments(self) -> Self {
        CopyPlan { entries: self.entries.keep_segments(), ..self }
    }

    /// Performs the repair: see [`groups::repair::CopyPlan::apply`](below::CopyPlan::apply).
    ///
    /// # Errors
    /// As [`DropPlan::apply`](super::repair::DropPlan::apply).
    pub fn apply(&self, undo_dir: Option<&Arc<dyn Disk>>) -> Result<Repaired> {
        if self.entries().iter().chain(&self.snapshots).all(|wanted| wanted.problem.is_some()) {
            return Ok(Repaired::nothing());
        }
        let (log, saved) = self.entries.lock_and_save(undo_dir, &[files_beside_the_log()])?;
        let log = RaftLog::open_offline(log, &self.options, &self.entries.damage.view)?;
        for copy in &self.copies {
            let mut metadata = SnapshotMetadata::default();
            metadata.index = copy.index();
            metadata.term = copy.term();
            metadata.set_conf_state(copy.conf_state().clone());
            let group = log.group(copy.group()).ok_or(Error::NoSuchGroup { group: copy.group() })?;
            group.replace_snapshot(&metadata, copy.clone())?;
        }
        self.entries.replace_entries(log.shared().log())?;
        log.close()?;
        Ok(saved.finish()?)
    }
}

/// The source log's snapshot of `group`, if it is intact, and if the log being repaired has applied
/// the snapshot's last entry and has the same term for it.
fn find(plan: &below::CopyPlan, files: &SnapshotFiles, group: u64) -> Result<SnapshotSource, &'static str> {
    let (our_group, their_group) = plan.both(group)?;
    let ours = our_group.contents;
    let theirs = their_group.contents;
    let file = state_fields::decode(theirs.state()).ok().and_then(|fixed| fixed.snapshot());
    let file = file.ok_or("the other log has no snapshot")?;
    if file.at.index > state_fields::fixed_of(ours.state()).applied.index {
        return Err("the other log's snapshot is beyond the entries that were applied here");
    }
    if ours.term(file.at.index) != Some(file.at.term) {
        return Err("this log does not continue the other log's snapshot");
    }
    our_group.check_neighbors(their_group, file.at.index)?;
    files
        .verify(group, file)
        .and_then(|()| files.open(group, file))
        .or(Err("the other log's snapshot is unreadable too"))
}
