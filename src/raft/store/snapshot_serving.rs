//! Answers raft's request for a snapshot, from the group's file or from its provider.

use std::sync::Arc;

use ::raft::eraftpb::{ConfState, Message, Snapshot};

use super::codec::conf_state::is_listed;
use super::codec::{declaration, state_fields};
use super::snapshot::provider::{Provided, SnapshotData, SnapshotProvider, SnapshotRequest};
use super::state::{Durable, Fixed, Snapshots};
use super::storage::GroupStorage;
use super::validate_batch::compacted;
use crate::groups::Position;
use crate::groups::raft_interface::GroupContents;
use crate::raft::error::{Error, Result};
use crate::util::trace;

impl GroupStorage {
    /// Sets the provider for this group's on-demand snapshots, overriding the log's
    /// ([`RaftOptions::snapshots_on_demand`](crate::raft::RaftOptions::snapshots_on_demand)).
    pub fn set_snapshot_provider(&self, provider: Arc<dyn SnapshotProvider>) {
        if self.shared().is_here() {
            self.shared().providers().set_provider(self.id(), provider);
        }
    }

    /// Enables snapshot streaming for this group until the log is closed. Raft's snapshot messages
    /// then carry no data; the sender gets it from [`GroupStorage::take_snapshot`]. A
    /// [`Node`](crate::raft::Node) does this automatically.
    ///
    /// With your own `RawNode`, in short (`docs/embed/large-snapshots.md` has all steps):
    ///
    /// 1. Call this once on every member, before you start raft.
    /// 2. Pass each `MsgSnapshot` to `GroupStorage::take_snapshot`. Send the message and the data
    ///    to the other member over any connection, and call `report_snapshot`.
    /// 3. The receiver writes the data to [`GroupStorage::snapshot_receiver`], which checks its
    ///    length, and only then passes the message to raft.
    pub fn stream_snapshots(&self) {
        if self.shared().is_here() {
            self.shared().providers().stream(self.id());
        }
    }

    /// Takes the data for a `MsgSnapshot`, and writes its length into that message, which must be
    /// sent afterwards. `None` if the data was already taken, or if raft has since made another
    /// snapshot for that member.
    #[must_use]
    pub fn take_snapshot(&self, message: &mut Message) -> Option<SnapshotData> {
        if !self.shared().is_here() {
            return None;
        }
        let metadata = message.get_snapshot().get_metadata();
        let at = Position { index: metadata.index, term: metadata.term };
        let data = self.shared().providers().take(self.id(), message.to, at)?;
        declaration::declare_length(message, data.len());
        Some(data)
    }

    /// A snapshot at or above `request_index`. `None` if there is none yet; raft asks again.
    pub(in crate::raft) fn snapshot_for(&self, request_index: u64, to: u64) -> Result<Option<Snapshot>> {
        let group = self.read()?;
        let Fixed { snapshots, conf_index, .. } = state_fields::fixed_of(group.state());
        let request_index = request_index.max(if self.retains_entries() { conf_index } else { 0 });
        match snapshots {
            Snapshots::Kept(Some(newest)) if newest.at.index >= request_index => {
                drop(group);
                let may_predate_member = newest.at.index < conf_index;
                match self.kept(to, may_predate_member) {
                    // File descriptors can run out when many members lag at once. Raft asks again.
                    Err(Error::Log(e)) if e.is_shortage() => {
                        trace::event!(
                            warn,
                            target: "seawall::node",
                            group = self.id(),
                            to = to,
                            error = e.to_string(),
                            "a snapshot cannot be sent yet"
                        );
                        Ok(None)
                    }
                    kept => kept,
                }
            }
            Snapshots::Kept(_) => Ok(None),
            Snapshots::OnDemand(durable) => {
                let request = self.request(&group, durable, request_index, to);
                drop(group);
                self.provided(&request)
            }
        }
    }

    /// Like [`GroupStorage::snapshot_for`], but a corrupt snapshot is recorded, and counts as not
    /// available yet.
    pub(in crate::raft) fn intact_snapshot_for(
        &self,
        request_index: u64,
        to: u64,
    ) -> Result<Option<Snapshot>> {
        if self.corrupt_snapshot().is_some() {
            return Ok(None);
        }
        self.snapshot_for(request_index, to).or_else(|e| self.find_corrupt_snapshot()?.map(|_| None).ok_or(e))
    }

    fn kept(&self, to: u64, may_predate_member: bool) -> Result<Option<Snapshot>> {
        // The member would discard it, and the leader would wait for its acknowledgement. A caller
        // that names no receiver, such as a migration, gets any snapshot.
        if may_predate_member
            && to != ::raft::INVALID_ID
            && self.open_snapshot()?.is_some_and(|source| !is_listed(source.conf_state(), to))
        {
            return Ok(None);
        }
        if !self.shared().providers().streams(self.id()) {
            return self.snapshot_data();
        }
        let Some(source) = self.open_snapshot()? else { return Ok(None) };
        let mut at = Position { index: source.index(), term: source.term() };
        if self.retains_entries() {
            let group = self.read()?;
            // Raft has no snapshot at index 0. The first entry of a log is a leader's empty one.
            let index = compacted(&group).index.max(1);
            let Some(term) = group.term(index).filter(|_| index <= at.index) else { return Ok(None) };
            at = Position { index, term };
        }
        let conf_state = source.conf_state().clone();
        Ok(self.hand_over(to, at, conf_state, SnapshotData::from_file(source)))
    }

    fn request(
        &self,
        group: &GroupContents,
        durable: Durable,
        request_index: u64,
        to: u64,
    ) -> SnapshotRequest {
        let Fixed { conf_index, hard, .. } = state_fields::fixed_of(group.state());
        SnapshotRequest {
            group: self.id(),
            to,
            // The stored ConfState is valid from its own index up to the applied index.
            at_least: request_index.max(conf_index).max(compacted(group).index).max(1),
            at_most: if self.stores_members_first() { hard.commit } else { durable.applied.index },
            conf_state: state_fields::checked_conf_of(group.state()),
        }
    }

    /// Requests a snapshot from the application. `None` if it is not ready yet.
    fn provided(&self, request: &SnapshotRequest) -> Result<Option<Snapshot>> {
        let Some(provider) = self.shared().providers().provider(self.id()) else { return Ok(None) };
        if request.at_least > request.at_most {
            return Ok(None);
        }
        // Called without a lock, because the provider may read the group.
        let Provided::Snapshot { index, data } = provider.provide(request) else { return Ok(None) };
        let term = self.read()?.term(index);
        match term.filter(|_| (request.at_least..=request.at_most).contains(&index)) {
            Some(term) => {
                let at = Position { index, term };
                Ok(self.hand_over(request.to, at, request.conf_state.clone(), data))
            }
            // The snapshot predates a configuration change or a compaction. Raft asks again.
            None => Ok(None),
        }
    }

    /// Builds raft's `Snapshot`. If the group streams its snapshots, the data is stored for
    /// `take_snapshot`; otherwise it is inlined. `None` if the data cannot be read; raft asks
    /// again.
    fn hand_over(
        &self,
        to: u64,
        at: Position,
        conf_state: ConfState,
        data: SnapshotData,
    ) -> Option<Snapshot> {
        let mut snapshot = Snapshot::default();
        if let Some(mut data) = self.shared().providers().put(self.id(), to, at, data) {
            match data.read_rest() {
                #[allow(clippy::useless_conversion)] // `Bytes` under one codec, `Vec<u8>` under the other
                Ok(bytes) => snapshot.data = bytes.into(),
                Err(e) => {
                    let group = self.id();
                    let index = at.index;
                    let error = e.to_string();
                    trace::event!(
                        warn,
                        target: "seawall::node",
                        group = group,
                        to = to,
                        index = index,
                        error = error.as_str(),
                        "a snapshot made on demand cannot be read"
                    );
                    return None;
                }
            }
        }
        let meta = snapshot.mut_metadata();
        meta.index = at.index;
        meta.term = at.term;
        meta.set_conf_state(conf_state);
        Some(snapshot)
    }
}
