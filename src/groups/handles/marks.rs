//! Turns the log's [`LostData`] into the marks of its Raft groups, for raft-rs and openraft alike.
//!
//! A group that exists gets its field [`MARK`]. One that is gone gets a [`GroupTombstone`], which
//! passes the mark on to the next group with its id. Any number of groups share one sync.

use std::ops::Bound;

use super::group::Group;
use super::log::GroupLog;
use crate::groups::store::batch::WriteBatch;
use crate::groups::types::error::Result;
use crate::groups::types::group_tombstone::{GroupTombstone, PREFIX};
use crate::groups::types::key_types::KeyScope;
use crate::groups::types::position::Position;
use crate::groups::types::raft_signature::{
    HARD_STATE, MARK, MEMBER_ID, is_of_openraft, is_of_raft, mark_of,
};
use crate::groups::types::state::State;
use crate::{Flush, LostData, SubmitOptions, Wait};

/// The value of [`MARK`] while no leader has said how much the member must catch up.
const NOT_FINAL: [u8; 1] = [0];

impl WriteBatch {
    /// Marks a Raft group with this state, until a leader has said how much it must catch up.
    ///
    /// # Errors
    /// As [`WriteBatch::set`].
    #[doc(hidden)]
    pub fn mark(&mut self, group: u64, state: &State) -> Result<()> {
        let (hard, _) = state.get(HARD_STATE).unwrap_or_default();
        let earlier = mark_of(state).unwrap_or_default();
        let at = Position { index: hard.index.max(earlier.index), term: hard.term.max(earlier.term) };
        self.set(group, MARK, at, &NOT_FINAL)
    }
}

impl Group {
    /// Whether a loss in its log marks this group.
    ///
    /// A host takes new replica ids instead, which may still vote in a forced recovery. Only the
    /// application's own groups in its log have a member id.
    pub(super) fn takes_mark(&self, is_log_of_host: bool) -> Result<bool> {
        let state = self.state()?;
        let is_hosted = is_log_of_host && !self.has_member_id()?;
        Ok(is_of_openraft(&state) || (is_of_raft(&state) && !is_hosted))
    }

    /// Whether a driver of the application has run this Raft group. A host's groups have no id.
    pub(crate) fn has_member_id(&self) -> Result<bool> {
        Ok(self.read()?.key(MEMBER_ID).is_some())
    }

    /// Whether this Raft group may have lost acknowledged data.
    ///
    /// # Errors
    /// As [`Group::state`].
    #[doc(hidden)]
    pub fn is_marked(&self) -> Result<bool> {
        let state = self.state()?;
        Ok((is_of_raft(&state) || is_of_openraft(&state)) && mark_of(&state).is_some())
    }
}

impl GroupLog {
    /// Durably marks the Raft groups that may have lost acknowledged data, including those that the
    /// log has yet to create, and clears the log's record of the loss. A Raft layer calls it at the
    /// end of its open.
    ///
    /// # Errors
    /// [`Error::Log`](crate::groups::Error::Log).
    #[doc(hidden)]
    pub fn mark_after_loss(&self) -> Result<()> {
        let disk = self.wal().disk();
        let lost = LostData::read(&**disk, self.wal().durable_lsn())?;
        if lost == LostData::default() {
            return Ok(());
        }
        if lost.affects_all {
            self.submit_restore_keys()?;
        }
        let is_of_host = LostData::is_of_host(&**disk)?;
        let mut batch = self.batch();
        for id in self.groups().into_iter().filter(|id| lost.affects_all || lost.groups.contains_key(id)) {
            let Some(group) = self.group(id) else { continue };
            if group.takes_mark(is_of_host)? {
                batch.mark(id, &group.state()?)?;
                self.submit_if_large(&mut batch)?;
            }
        }
        for (&id, &term) in lost.groups.iter().filter(|(id, _)| self.group(**id).is_none()) {
            let term = self.tombstone(id)?.term.max(term);
            batch.put_tombstone(id, GroupTombstone { term, member: 0, has_lost_data: true })?;
            self.submit_if_large(&mut batch)?;
        }
        self.commit_marks(batch)?;
        // A host clears the record itself.
        if !LostData::awaits_host(&**disk)? {
            LostData::clear(&**disk, self.wal().durable_lsn())?;
        }
        Ok(())
    }

    /// Accepts a loss of data in the `chosen` Raft groups, as `seawall recover --restored` does, so
    /// that they vote with the data that they have. Returns the groups that were marked.
    ///
    /// Call it before they start, and only for an only voter or a cluster that was restored as a
    /// whole (`docs/recover/lost-data.md`). Any other member could replace committed entries.
    ///
    /// # Errors
    /// [`Error::Log`](crate::groups::Error::Log).
    pub fn unmark(&self, chosen: impl Fn(u64) -> bool) -> Result<Vec<u64>> {
        let mut unmarked = Vec::new();
        let mut batch = self.batch();
        for group in self.groups().into_iter().filter(|id| chosen(*id)).filter_map(|id| self.group(id)) {
            if group.is_marked()? {
                batch.set(group.id(), MARK, Position::default(), &[])?;
                unmarked.push(group.id());
                self.submit_if_large(&mut batch)?;
            }
        }
        for id in self.ids_with_tombstone().into_iter().filter(|id| chosen(*id) && self.group(*id).is_none())
        {
            if self.tombstone(id)?.has_lost_data {
                batch.delete(KeyScope::Log, &GroupTombstone::key(id))?;
                unmarked.push(id);
                self.submit_if_large(&mut batch)?;
            }
        }
        if !unmarked.is_empty() {
            self.commit_marks(batch)?;
        }
        unmarked.sort_unstable();
        Ok(unmarked)
    }

    /// What the log remembers of earlier groups with this id; the default if there was none.
    ///
    /// # Errors
    /// [`Error::Content`](crate::groups::Error::Content) if a newer release has written it.
    #[doc(hidden)]
    pub fn tombstone(&self, group: u64) -> Result<GroupTombstone> {
        self.wal().opener().check()?;
        self.all_groups().log_keys().contents.read().keys.tombstone(group)
    }

    fn ids_with_tombstone(&self) -> Vec<u64> {
        let contents = self.all_groups().log_keys().contents.read();
        let keys = contents.keys.range(Bound::Included(PREFIX), Bound::Unbounded);
        keys.filter_map(|(key, _)| GroupTombstone::group_of(key)).collect()
    }

    pub(super) fn submit_if_large(&self, batch: &mut WriteBatch) -> Result<()> {
        if batch.size_in_log() > self.wal().max_batch_size() / 2 {
            self.submit_marks(std::mem::replace(batch, self.batch()))?;
        }
        Ok(())
    }

    pub(super) fn commit_marks(&self, last: WriteBatch) -> Result<()> {
        self.submit_marks(last)?;
        self.sync()
    }

    /// Marks make no purge due, because the undo of an earlier repair needs the old segments.
    pub(super) fn submit_marks(&self, mut batch: WriteBatch) -> Result<()> {
        self.wal().opener().check()?;
        if batch.is_empty() {
            return Ok(());
        }
        // A log must open on a full disk, or nothing could free its space.
        batch.allow_reserve();
        let options = SubmitOptions::new().flush(Flush::WithNext);
        Wait::block(|wait| batch.submit(options, wait, &mut |_, _| {})).map(drop)
    }
}
