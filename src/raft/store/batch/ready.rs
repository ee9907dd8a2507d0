//! Stages a whole Ready, and checks that its member may run the group.

use ::raft::Ready;
use ::raft::eraftpb::{Snapshot, SnapshotMetadata};

use super::{WriteBatch, position_and_members};
use crate::raft::error::{Error, Result, StartProblem};
use crate::raft::store::codec::state_fields;
use crate::raft::store::member_id::{self, stored_member};
use crate::raft::store::snapshot_receiver::ReceivedSnapshot;
use crate::raft::store::state::{Fixed, Hard, Snapshots};
use crate::raft::store::storage::GroupStorage;
use crate::raft::store::validate_batch::View;

impl WriteBatch {
    /// Stages a Ready's snapshot, entries and HardState as one unit.
    ///
    /// A snapshot's data is written to its file here, before this returns. If the group
    /// [streams](crate::raft::GroupStorage::stream_snapshots) its snapshots, the application must
    /// still hold the [`ReceivedSnapshot`] of one without data.
    ///
    /// # Errors
    /// As [`WriteBatch::install_snapshot`], [`WriteBatch::append`] and
    /// [`WriteBatch::set_hard_state`]. [`Error::CannotStart`] if the Ready is another member's, or
    /// if the group may have lost data: do not send its messages.
    #[inline]
    pub fn ready(&mut self, group: u64, rd: &Ready) -> Result<()> {
        let received = self.streamed_data(group, rd.snapshot())?;
        self.stage_own_ready(group, rd, received)
    }

    /// Like [`WriteBatch::ready`], for a Ready whose snapshot data was received separately
    /// ([`GroupStorage::snapshot_receiver`](crate::raft::GroupStorage::snapshot_receiver)); any
    /// data in the Ready is ignored.
    ///
    /// # Errors
    /// As [`WriteBatch::ready`]; [`Error::OtherSnapshot`] when the Ready's snapshot is not the one
    /// that was received. The received file is then removed when the last clone of `received` is
    /// dropped.
    pub fn ready_received(&mut self, group: u64, rd: &Ready, received: ReceivedSnapshot) -> Result<()> {
        self.stage_own_ready(group, rd, Some(received))
    }

    /// The file with the data of a snapshot that has none itself, if the log must store that data.
    #[inline]
    pub(in crate::raft::store) fn streamed_data(
        &mut self,
        group: u64,
        snapshot: &Snapshot,
    ) -> Result<Option<ReceivedSnapshot>> {
        if snapshot.is_empty() || !snapshot.data.is_empty() {
            return Ok(None);
        }
        match self.view(group)?.1.fixed().snapshots {
            Snapshots::Kept(_) => self.received(group, snapshot.get_metadata()),
            // The announcement has checked it, and the database has the data.
            Snapshots::OnDemand(_) => Ok(None),
        }
    }

    /// The received snapshot with this metadata, which a group that streams must have. Without it,
    /// the state machine would be replaced by an empty or a truncated one.
    pub(super) fn received(
        &self,
        group: u64,
        metadata: &SnapshotMetadata,
    ) -> Result<Option<ReceivedSnapshot>> {
        let (at, _) = position_and_members(metadata);
        let stored = self.shared.log().group(group);
        match stored.and_then(|stored| self.shared.received_files().find(&stored, at)) {
            Some(received) => Ok(Some(received)),
            None if self.shared.providers().streams(group)
                || self.shared.received_files().has_begun(group, at) =>
            {
                Err(Error::SnapshotNotReceived { group, index: at.index })
            }
            None => Ok(None),
        }
    }

    /// Stages a Ready of the application's own loop. It may have called `RawNode::new` itself,
    /// which does not tell the store the member's id.
    fn stage_own_ready(&mut self, group: u64, rd: &Ready, received: Option<ReceivedSnapshot>) -> Result<()> {
        let (nth, view) = self.view(group)?;
        if view.fixed().forgotten.is_some() {
            return Err(Error::CannotStart { group, problem: StartProblem::NeedsDriver });
        }
        let Some(member) = member_id::member_of(rd) else {
            if rd.must_sync() && self.shared.unidentified().has(group) {
                let members = self.groups.look(nth, |group| state_fields::checked_conf_of(group.state()))?;
                if member_id::lacks_its_messages(rd, &members) {
                    return Err(Error::CannotStart { group, problem: StartProblem::UnknownMember });
                }
            }
            return self.stage_ready(group, rd, received);
        };
        let owner = self.shared.wal().owner();
        let stored = self.groups.look(nth, |contents| {
            member_id::check_runs(group, contents, owner, member)?;
            stored_member(group, contents)
        })??;
        self.shared.unidentified().remove(group);
        if let Some(term) = member_id::term_of_vote(rd)
            && let Some(stored) = self.shared.log().group(group)
            && term <= GroupStorage::new(self.shared.clone(), stored).earlier_term(member)
        {
            // The member may have cast another vote in that term, in an earlier group with this id.
            return Err(Error::CannotStart { group, problem: StartProblem::NeedsDriver });
        }
        self.stage_ready(group, rd, received)?;
        // A commit index alone may have to use the reserve, which a key would prevent.
        if stored != Some(member) && rd.must_sync() {
            member_id::stage(&mut self.groups, group, member)?;
        }
        Ok(())
    }

    /// Stages a Ready of a `RawNode` whose start the store has checked.
    pub(in crate::raft) fn stage_ready(
        &mut self,
        group: u64,
        rd: &Ready,
        received: Option<ReceivedSnapshot>,
    ) -> Result<()> {
        let snapshot = rd.snapshot();
        let has_snapshot = snapshot.get_metadata().index != 0 || received.is_some();
        let (nth, mut view) = self.view(group)?;
        if has_snapshot {
            let (at, conf) = position_and_members(snapshot.get_metadata());
            if let Some(received) = &received {
                received.check(self.shared.log().group(group).as_ref(), at, conf)?;
            }
            view.install(&|index| self.groups.term(nth, index), at, conf)?;
        }
        self.check_ready(nth, &mut view, rd)?;
        if has_snapshot {
            let (_, before) = self.view(group)?;
            self.stage_install(group, snapshot, received, &before, &mut view)?;
        }
        self.stage_checked_ready(group, nth, rd)?;
        self.store_view(nth, view);
        Ok(())
    }

    /// Like [`WriteBatch::ready`], if nothing but keys will follow for this group in this batch. No
    /// view is needed then, so only the HardState is decoded.
    pub(in crate::raft) fn last_ready(&mut self, group: u64, rd: &Ready) -> Result<()> {
        let nth = self.groups.existing(group)?;
        if rd.snapshot().has_metadata() || self.views.get(nth).is_some_and(Option::is_some) {
            return self.stage_ready(group, rd, None);
        }
        let hard = self.groups.look(nth, |group| state_fields::hard_of(group.state()))?;
        let mut view = View::new(self.extent(group, nth)?, Fixed { hard, ..Fixed::default() });
        self.check_ready(nth, &mut view, rd)?;
        self.stage_checked_ready(group, nth, rd)
    }

    /// Validates a Ready's entries and HardState, and adds them to the view.
    #[inline(always)]
    fn check_ready(&self, nth: usize, view: &mut View, rd: &Ready) -> Result<()> {
        view.append(&|index| self.groups.term(nth, index), rd.entries())?;
        rd.hs().map_or(Ok(()), |hard| view.set_hard(Hard::of(hard)))
    }

    #[inline(always)]
    fn stage_checked_ready(&mut self, group: u64, nth: usize, rd: &Ready) -> Result<()> {
        self.stage_entries(nth, rd.entries())?;
        rd.hs().map_or(Ok(()), |hard| self.stage_hard(group, Hard::of(hard)))
    }
}
