//! Forced recovery: gives a group a new membership after a majority of its voters is permanently
//! lost.
//!
//! **Never use this while a majority is alive**; propose a configuration change instead. Otherwise
//! two disjoint majorities can commit different entries at the same index (split brain).
//!
//! ```text
//!   the most advanced survivor           commit          last
//!     ... ───────────────────────────────┼───────────────┤
//!   afterwards                                           │ recovery                   │
//!     ... ───────────────────────────────────────────────┼ remove 2, remove 4, remove 5 ┤ commit, ConfState {1, 3}
//! ```
//!
//! The recovery becomes part of the group's log. One configuration change per added or removed
//! member is appended on **one** replica, the most advanced survivor, and is marked committed there
//! without a quorum, together with all earlier entries. Other survivors and future members receive
//! these entries through normal replication and reach the same ConfState. No other replica is
//! modified, and uncommitted configuration changes at the end of the log need no special handling:
//! they take effect in log order, before the recovery.
//!
//! Two simpler designs do not work. Writing a ConfState on each survivor needs the same index on
//! all of them, although their logs differ, and a node that later joins from entries or an older
//! snapshot would not learn it. Truncating uncommitted changes could drop acknowledged entries.
//!
//! The recovery's entries have their own term, far above all earlier ones ([`Recovery::term`]), and
//! different for each recovery. If two replicas are recovered by mistake, their logs are therefore
//! detectably different, and the store refuses to merge them.
//!
//! Every entry of the chosen replica is kept, including those after its commit index, which may or
//! may not have been acknowledged. Entries that only the lost replicas had are lost. Raft's
//! up-to-date rule (last term, then last index) selects the replica that has every acknowledged
//! entry that any survivor has.
//!
//! ```no_run
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use seawall::Options;
//! use seawall::raft::RaftOptions;
//! use seawall::raft::lost_quorum::{NewMembers, Survey};
//!
//! let disk = Options::new().create_if_missing(false).disk("/var/lib/node-1".as_ref())?;
//! let survey = Survey::of(&disk, &RaftOptions::new())?; // changes nothing
//! let replica = survey.replica(7).ok_or("no such group")?;
//! println!("last {:?}, commit {}", replica.progress(), replica.state.commit); // compare with the other survivors
//! let recovery = replica.recovery(&NewMembers::voters([1, 3]))?;
//! let done = survey.apply(&[recovery], None)?;
//! println!("the copies are in {:?}", done.undo_dir);
//! # Ok(())
//! # }
//! ```
//!
//! A lost member that an uncommitted change adds is removed again, and a group in a joint
//! configuration leaves it first. The term rises by a multiple of 2^32, so a message from the old
//! group is never mistaken for one from the new. The replica records the last recovery in its
//! state, which survives snapshots: see `forced_conf` in `GroupStorage::recovered`.

mod directory_binding;
mod error;
mod membership_changes;
mod recovery;
mod replica_state;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ::raft::eraftpb::HardState;

use super::repair_rules::files_beside_the_log;
use super::view::RaftView;
use crate::error::{Corruption, CorruptionReason, Error as LogError, RepairProblem};
use crate::groups::inspect::GroupView;
use crate::io::Disk;
use crate::raft::error::Error;
use crate::raft::store::batch::WriteBatch;
use crate::raft::store::log::RaftLog;
use crate::raft::store::member_id::{check_member, stored_member};
use crate::raft::store::options::RaftOptions;
use crate::repair::{OfflineLog, Repaired};
use crate::wal::segment::SegmentReader;
use crate::{Flush, LogView};

pub use crate::raft::store::state::ForcedConf;
#[doc(hidden)]
pub use directory_binding::DirectoryFingerprint;
pub use error::{RecoverError, RecoverResult};
pub use membership_changes::NewMembers;
pub use recovery::Recovery;
pub use replica_state::Replica;

/// A read-only scan of all replicas in one directory. Creating it takes no lock.
#[derive(Debug)]
pub struct Survey {
    disk: Arc<dyn Disk>,
    options: RaftOptions,
    view: LogView,
    groups: RaftView,
    node: Option<u64>,
    /// The groups that were surveyed; `None` for all.
    only: Option<BTreeSet<u64>>,
    replicas: BTreeMap<u64, Replica>,
}

impl Survey {
    /// Reads the Raft log in `disk`. Uses the codecs of `options`, and its node id if there is one.
    ///
    /// # Errors
    /// As [`LogView::open_on`] and [`RaftView::of`]; `OwnerMismatch` for another node's directory.
    pub fn of(disk: &Arc<dyn Disk>, options: &RaftOptions) -> RecoverResult<Survey> {
        Survey::read(disk, options, None)
    }

    /// Like [`Survey::of`], for these groups only. It accepts corruption that affects only others.
    ///
    /// # Errors
    /// As [`Survey::of`].
    #[doc(hidden)]
    pub fn of_groups(disk: &Arc<dyn Disk>, options: &RaftOptions, groups: &[u64]) -> RecoverResult<Survey> {
        Survey::read(disk, options, Some(groups.iter().copied().collect()))
    }

    fn read(
        disk: &Arc<dyn Disk>,
        options: &RaftOptions,
        only: Option<BTreeSet<u64>>,
    ) -> RecoverResult<Survey> {
        let below = options.below()?;
        let view = LogView::open_damaged_on(disk).map_err(Error::from)?.with_codecs_of(&below);
        if let Some(damage) = view.damage()
            && (only.is_none() || !is_within_one_record(damage))
        {
            return Err(Error::from(LogError::from(damage.clone())).into());
        }
        below.check_owner(disk.path(), view.owner()).map_err(Error::from)?;
        view.check_keys().map_err(Error::from)?;
        let node = view.owner().or(below.expected_owner());
        let groups = match (RaftView::of(&view), &only) {
            (Err(Error::Log(LogError::Corruption(_))), Some(only)) => despite_corruption(&view, only)?,
            (groups, _) => groups?,
        };
        let directory = replica_state::Directory(fingerprint_of(&**disk)?);
        let is_surveyed = |id: &u64| only.as_ref().is_none_or(|only| only.contains(id));
        let surveyed: Vec<_> = groups.contents().filter(|(id, _)| is_surveyed(id)).collect();
        let changes = replica_state::ConfChanges::read(&view, &surveyed)?;
        let mut replicas = BTreeMap::new();
        for (id, contents) in surveyed {
            if let (None, Some(node)) = (view.owner(), node) {
                check_member(id, contents, node)?;
            }
            let member = node.or(stored_member(id, contents)?);
            replicas.insert(id, Replica::of(id, contents, &changes, &view, member, directory)?);
        }
        Ok(Survey { disk: Arc::clone(disk), options: options.clone(), view, groups, node, only, replicas })
    }

    pub(super) fn view(&self) -> &LogView {
        &self.view
    }

    pub(super) fn groups(&self) -> &GroupView {
        self.groups.below()
    }

    /// The node that the directory is pinned to, or else the node in the options.
    #[must_use]
    pub fn node(&self) -> Option<u64> {
        self.node
    }

    /// The replicas, by ascending group.
    pub fn replicas(&self) -> impl Iterator<Item = &Replica> {
        self.replicas.values()
    }

    /// The replica of this group.
    #[must_use]
    pub fn replica(&self, group: u64) -> Option<&Replica> {
        self.replicas.get(&group)
    }

    /// Performs recoveries that were planned from this survey. First saves undo copies into
    /// `undo_dir`, which must be empty, or into a new directory `repair-<n>` in the log's
    /// directory; then writes one batch per group. [`undo`](crate::repair::undo) restores the
    /// previous state, provided that no node has been started since.
    ///
    /// Each group is recovered atomically. After an interruption, the remaining groups are
    /// unchanged.
    ///
    /// # Errors
    /// [`LogError::Locked`] while a writer has the log open; [`LogError::Repair`] when the log has
    /// changed since the survey, or `undo_dir` is in use. In these cases nothing was changed.
    /// Otherwise as [`RaftOptions::open`] and [`RaftLog::commit`].
    pub fn apply(
        &self,
        recoveries: &[Recovery],
        undo_dir: Option<&Arc<dyn Disk>>,
    ) -> RecoverResult<Repaired> {
        if recoveries.is_empty() {
            return Ok(Repaired::nothing());
        }
        let log = OfflineLog::lock(&self.disk).map_err(Error::from)?;
        let again = Survey::read(&self.disk, &self.options, self.only.clone())?;
        let is_planned = |r: &Recovery| again.replica(r.group()) == Some(r.replica());
        if !recoveries.iter().all(is_planned) {
            let path = self.disk.path().to_owned();
            return Err(Error::Log(LogError::Repair { path, problem: RepairProblem::Changed }).into());
        }
        let ended = again.view.segments().split_last().map_or(&[][..], |(_, ended)| ended);
        let untouched: Vec<&str> =
            ended.iter().filter(|s| s.summary().is_some()).map(|s| s.file_name()).collect();
        let saved =
            log.save(&again.view, undo_dir, &untouched, &[files_beside_the_log()]).map_err(Error::from)?;
        let log = RaftLog::open_offline(log, &self.options, &again.view)?;
        let directory = fingerprint_of(&**log.wal().disk())?;
        for recovery in recoveries {
            drop(log.submit_with(recovery_batch(&log, recovery, directory)?, Flush::WithNext)?);
        }
        log.sync()?;
        let done = saved.finish(Repaired::nothing()).map_err(Error::from)?;
        log.close()?;
        Ok(done)
    }
}

/// Whether an open accepts the corruption even in a segment without a footer.
fn is_within_one_record(corruption: &Corruption) -> bool {
    matches!(corruption.reason, CorruptionReason::Payload | CorruptionReason::Padding)
}

/// The groups of a corrupt log, if the corruption affects none of `needed`. The footer of each
/// corrupt segment, or the corrupt record's label, must tell what is affected.
fn despite_corruption(view: &LogView, needed: &BTreeSet<u64>) -> Result<RaftView, Error> {
    let (groups, problems) = RaftView::salvage(view)?;
    let spares_needed = |problem: &Error| match problem {
        Error::Log(LogError::Corruption(corruption)) => {
            let has_footer = |it: &SegmentReader| it.path() == corruption.file && it.summary().is_some();
            let is_attributed = is_within_one_record(corruption) || view.segments().iter().any(has_footer);
            is_attributed && !corruption.hit.iter().any(|hit| needed.contains(&hit.stream))
        }
        _ => false,
    };
    problems.into_iter().find(|problem| !spares_needed(problem)).map_or(Ok(groups), Err)
}

pub(super) fn fingerprint_of(disk: &dyn Disk) -> Result<Option<DirectoryFingerprint>, Error> {
    Ok(DirectoryFingerprint::of(disk).map_err(LogError::at("open", disk.path().to_owned()))?)
}

/// One recovery as an ordinary, fully validated batch.
pub(super) fn recovery_batch(
    log: &RaftLog,
    recovery: &Recovery,
    directory: Option<DirectoryFingerprint>,
) -> Result<WriteBatch, Error> {
    let group = recovery.group();
    let forced = recovery.forced();
    let mut hard = HardState::default();
    hard.term = recovery.term();
    hard.vote = recovery.node();
    hard.commit = forced.index;
    let mut entries = recovery.entries().to_vec();
    if let (Some(directory), Some(last)) = (directory, entries.last_mut()) {
        directory.add_to(last);
    }
    let mut batch = log.batch();
    batch.append(group, &entries)?;
    batch.set_hard_state(group, &hard)?;
    batch.set_conf_state(group, forced.index, &forced.after)?;
    batch.set_forced(group, forced)?;
    // If this replica had lost acknowledged data, let it vote again: the peers that it would catch
    // up from are gone.
    batch.set_forgotten(group, None)?;
    Ok(batch)
}
