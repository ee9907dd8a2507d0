//! Reconciles a group's log with its state machine before raft starts.
//!
//! After a restart the two may be at different positions. An in-memory state machine has only its
//! snapshot. A durable one may be ahead of the stored commit index, because a commit index alone is
//! not synced. Raft takes one number, `Config::applied`, and panics if it is beyond the commit
//! index. [`GroupStorage::start_from`] resolves the differences:
//!
//! ```text
//!    compacted      ConfState index            applied             commit         last
//!  ──────┼───────────────────┼────────────────────┼───────────────────┼─────────────┤
//!        │                   └─ conf_changes ─────┘ └──── replayed ───┘
//!        └ the lowest possible `applied`               the highest possible `applied` ┘
//! ```
//!
//! An applied entry was committed, and its index and term identify it uniquely. It is therefore
//! safe to raise the commit index to it, which is done durably before raft starts.

use std::ops::Range;

use ::raft::eraftpb::{ConfState, Entry, EntryType};

use super::storage::GroupStorage;
use crate::raft::error::{Error, Result};
use crate::{Flush, Ticket};

/// Bytes of entries read at a time when scanning for configuration changes.
const CHUNK: u64 = 1 << 20;

/// The starting point for a member of a group, returned by [`GroupStorage::start_from`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Start {
    /// For `raft::Config::applied`: the last entry that the state machine contains.
    pub applied: u64,
    /// The indexes of the committed entries after `applied`. Raft hands them out first.
    pub replayed: Range<u64>,
    /// The index from which the stored ConfState holds. Raft starts with that ConfState, so a
    /// configuration change at or below this index must not be applied again, although raft hands
    /// it out if it is among the replayed entries.
    pub conf_state_index: u64,
    /// The configuration changes that the state machine contains and the stored ConfState does not,
    /// ascending. Pass each to `RawNode::apply_conf_change` before anything else, and store the
    /// resulting ConfState with the next batch.
    pub conf_changes: Vec<Entry>,
}

impl GroupStorage {
    /// Prepares `RawNode::new` on a `Storage` of your own that delegates to this group. Otherwise
    /// call [`GroupStorage::start`].
    ///
    /// The state machine contains everything up to the entry at `index` and `term`; `(0, 0)` if it
    /// is empty. The call durably raises the stored commit index if the state machine is ahead of
    /// it.
    ///
    /// For an in-memory state machine, pass the index and term of the snapshot that it was restored
    /// from (`Recovered::snapshot`), not `Recovered::applied`: the entries in between would be
    /// skipped. For a durable state machine, pass the position that it stored with its data.
    ///
    /// Store a ConfState before the applied index that includes its change, or in the same batch:
    /// changes up to the stored applied index are taken to be in the stored ConfState.
    ///
    /// # Errors
    /// [`Error::AppliedOutOfRange`], [`Error::AppliedTermMismatch`] when log and state machine do
    /// not belong together; [`Error::UnusableConfState`]; [`Error::NoSuchGroup`]; [`Error::Log`].
    pub fn start_from(&self, index: u64, term: u64) -> Result<Start> {
        let (start, commit) = self.submit_start(index, term)?;
        commit.map(Ticket::wait).transpose()?;
        Ok(start)
    }

    /// Like [`GroupStorage::start_from`], but leaves the raised commit index to the log's next
    /// sync. If a crash loses it, the next start raises it again.
    pub(in crate::raft) fn submit_start(&self, index: u64, term: u64) -> Result<(Start, Option<Ticket>)> {
        let group = self.id();
        let found = self.read()?.term(index);
        let recovered = self.recovered();
        let lowest = recovered.first_index.saturating_sub(1);
        // The stored commit index may lag the applied index, but every applied entry was durable in
        // this log first.
        let highest = recovered.last_index;
        let Some(found) = found.filter(|_| (lowest..=highest).contains(&index)) else {
            return Err(Error::AppliedOutOfRange { group, index, lowest, highest });
        };
        if found != term {
            return Err(Error::AppliedTermMismatch { group, index, given: term, found });
        }
        check_members(group, recovered.conf_state_index, &recovered.conf_state)?;
        let stored = recovered.conf_state_index.max(recovered.applied);
        let conf_changes = self.conf_changes(stored.saturating_add(1).max(recovered.first_index), index)?;
        let mut commit = None;
        if index > recovered.commit {
            let mut batch = self.log().batch();
            // A member that cannot start cannot compact either.
            batch.allow_reserve_up_to(group, index)?;
            batch.set_commit(group, index)?;
            commit = Some(self.log().submit_with(batch, Flush::WithNext)?);
        }
        let start = Start {
            applied: index,
            replayed: index.saturating_add(1)..recovered.commit.max(index).saturating_add(1),
            conf_state_index: recovered.conf_state_index,
            conf_changes,
        };
        Ok((start, commit))
    }

    /// The configuration changes among the entries from `first` to `last`, both ends included.
    pub(super) fn conf_changes(&self, first: u64, last: u64) -> Result<Vec<Entry>> {
        let mut changes = Vec::new();
        let mut next = first;
        let end = last.saturating_add(1);
        while next < end {
            let entries = self.collect(next..end, Some(CHUNK))?;
            let Some(newest) = entries.last() else { break };
            next = newest.index.saturating_add(1);
            changes.extend(entries.into_iter().filter(|e| e.get_entry_type() != EntryType::EntryNormal));
        }
        Ok(changes)
    }
}

/// Checks that raft can start with this configuration, in effect from `index` on. An empty one is
/// valid: the node is waiting for its first snapshot.
pub(crate) fn check_members(group: u64, index: u64, members: &ConfState) -> Result<()> {
    match check_conf_state(members) {
        Err(why) if *members != ConfState::default() => Err(Error::UnusableConfState { group, index, why }),
        _ => Ok(()),
    }
}

/// Whether raft can be started with this configuration; if not, the reason.
///
/// raft 0.7.0 (`confchange::restore`, `Raft::restore`) panics if it cannot rebuild a ConfState
/// exactly.
pub(crate) fn check_conf_state(state: &ConfState) -> Result<(), &'static str> {
    let voters = state.get_voters();
    let outgoing = state.get_voters_outgoing();
    let learners = state.get_learners();
    let next = state.get_learners_next();
    if voters.is_empty() {
        return Err("its configuration has no voters");
    }
    let all = [voters, outgoing, learners, next];
    if all.iter().any(|ids| ids.contains(&0)) {
        return Err("its configuration has a node with id 0");
    }
    for ids in all {
        let mut sorted = ids.to_vec();
        sorted.sort_unstable();
        sorted.dedup();
        if sorted.len() != ids.len() {
            return Err("its configuration lists a node twice");
        }
    }
    if learners.iter().any(|id| voters.contains(id) || outgoing.contains(id)) {
        return Err("its configuration has a node that is both voter and learner");
    }
    if next.iter().any(|id| !outgoing.contains(id) || voters.contains(id)) {
        return Err("its configuration has a next learner that is not an outgoing voter");
    }
    if outgoing.is_empty() && state.auto_leave {
        return Err("its configuration leaves a joint state without being in one");
    }
    Ok(())
}
