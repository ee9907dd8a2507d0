//! Starts raft on a group. Every check of the stored state that must precede a `RawNode` is here,
//! for the application's own loop and for the drivers alike.

use std::sync::Arc;

use ::raft::eraftpb::SnapshotMetadata;
use ::raft::{Config, INVALID_ID, RawNode};
use slog::Logger;

use super::raft_rules::is_only_voter;
use super::raft_shared::Drive;
use super::safe_storage::SafeStorage;
use super::state::SnapshotPolicy;
use super::storage::{Face, GroupStorage};
use crate::raft::error::{Error, Result, StartProblem};

/// Upper bound for `Config::max_inflight_msgs`. Raft preallocates 8 bytes per slot for each peer.
pub(in crate::raft) const MAX_INFLIGHT: usize = 1 << 24;

impl GroupStorage {
    /// Starts raft on this group, for an application that handles each `Ready` itself. It takes the
    /// place of `RawNode::new`. [`SafeStorage`] has the calls that store raft's output, and the
    /// manual (`docs/embed/own-ready-handling.md`) a complete program.
    ///
    /// `position` has the index and term of the last entry that **the state machine** contains, and
    /// `config.applied` is ignored. Raft hands out the committed entries after that one.
    ///
    /// | state machine | `position` |
    /// |---|---|
    /// | empty | `SnapshotMetadata::default()` |
    /// | restored from [`GroupStorage::snapshot_data`] | that snapshot's metadata |
    /// | a database | the index and term that it has stored, and the members of the last snapshot that it installed |
    ///
    /// The group belongs to the member `config.id` from now on. This call and the drivers refuse
    /// the group until this `RawNode`, and all clones of its store, are dropped.
    ///
    /// # Errors
    /// [`Error::CannotStart`], such as for another member's directory, or for a group that may have
    /// lost data; the errors of [`GroupStorage::start_from`].
    pub fn start(
        &self,
        config: &Config,
        logger: &Logger,
        position: &SnapshotMetadata,
    ) -> Result<RawNode<SafeStorage>> {
        let drive = self.claim(config, false)?;
        if self.snapshot_policy() == SnapshotPolicy::OnDemand {
            self.check_provider()?;
        }
        self.finish_announced(position)?;
        self.wait_until_durable()?;
        let (start, _commit) = self.submit_start(position.index, position.term)?;
        let config = Config { applied: start.applied, ..config.clone() };
        let mut raw = self.new_raw_node(&config, None, logger)?;
        raw.mut_store().hold(Arc::new(drive));

        // The member may have voted in any term of an earlier group with this id. A vote for itself
        // rules out a second one, and still lets it follow the leader of the last such term.
        let earlier_term = self.earlier_term(config.id);
        if earlier_term > raw.raft.term {
            raw.raft.become_follower(earlier_term, INVALID_ID);
            raw.raft.vote = config.id;
        }
        // Only with pre-vote or check-quorum does raft tell a leader of a lower term to move on.
        if earlier_term > 0 && earlier_term == raw.raft.term {
            raw.raft.pre_vote = true;
        }
        for change in &start.conf_changes {
            SafeStorage::apply_conf_change(&mut raw, change)?;
        }
        Ok(raw)
    }

    /// Checks that raft may start on this group with this configuration, and claims the group.
    pub(in crate::raft) fn claim(&self, config: &Config, is_hosted: bool) -> Result<Drive> {
        self.shared().check_opener()?;
        // Raft's own check doubles `election_tick`, and overflows.
        if config.max_election_tick == 0 && config.election_tick > usize::MAX / 2 {
            let why = "election_tick is out of range".to_owned();
            return Err(self.cannot_start(StartProblem::InvalidConfig { why }));
        }
        config.validate().map_err(|e| self.invalid_config(&e))?;
        let drive = self.shared().drive(self.id()).ok_or(self.cannot_start(StartProblem::AlreadyDriven))?;
        self.bind_member(config.id, is_hosted)?;
        Ok(drive)
    }

    /// Fails if nothing provides the snapshots of a group that makes them on demand.
    pub(in crate::raft) fn check_provider(&self) -> Result<()> {
        match self.shared().providers().provider(self.id()) {
            Some(_) => Ok(()),
            None => Err(self.cannot_start(StartProblem::NoProvider)),
        }
    }

    /// Completes an installation that a crash has interrupted after the database had the snapshot,
    /// and before the log had. If the database is ahead for another reason, the start reports that.
    pub(in crate::raft) fn finish_announced(&self, position: &SnapshotMetadata) -> Result<()> {
        if self.recovered().announced == Some((position.index, position.term)) {
            self.finish_snapshot(position)?;
        }
        Ok(())
    }

    /// Waits until the group is durable, because raft assumes that its initial state is. An earlier
    /// `RawNode` on the same open log may have left a batch in flight. An untouched group does not
    /// wait for the writes of others, or a host would pay a sync for each group that it starts.
    pub(in crate::raft) fn wait_until_durable(&self) -> Result<()> {
        let wal = self.shared().wal();
        let durable = wal.durable_lsn();
        if durable < wal.next_lsn() && !self.read()?.is_untouched(durable) {
            wal.sync()?;
        }
        Ok(())
    }

    /// Creates the `RawNode` of a claimed group. Only a driver keeps a marked member out of
    /// elections, so such a member starts under no other loop.
    pub(in crate::raft) fn new_raw_node(
        &self,
        config: &Config,
        driver: Option<Face>,
        logger: &Logger,
    ) -> Result<RawNode<SafeStorage>> {
        let mut config = config.clone();
        config.max_inflight_msgs = config.max_inflight_msgs.min(MAX_INFLIGHT);
        let raw = SafeStorage::new_raw_node(&config, self.driven_by(driver), logger)
            .map_err(|e| self.invalid_config(&e))?;
        if self.recovered().forgotten.is_none() {
            return Ok(raw);
        }
        if is_only_voter(&raw.raft) {
            // No leader could bring it up to date. Its snapshot must not keep new groups marked.
            self.as_group().end_loading();
            return Err(self.cannot_start(StartProblem::LostData));
        }
        match driver {
            Some(_) => Ok(raw),
            None => Err(self.cannot_start(StartProblem::NeedsDriver)),
        }
    }

    pub(in crate::raft) fn cannot_start(&self, problem: StartProblem) -> Error {
        Error::CannotStart { group: self.id(), problem }
    }

    fn invalid_config(&self, error: &::raft::Error) -> Error {
        self.cannot_start(StartProblem::InvalidConfig { why: error.to_string() })
    }
}
