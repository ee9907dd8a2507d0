//! The calls that store raft's output, for an application that handles each `Ready` itself.
//!
//! **Invariants.**
//!
//! * A Ready's entries are never stored without the commit index that came with them. A member that
//!   has a change of the members in its log must know that the previous one is committed, or it
//!   could restart two configurations behind, and a minority could elect it.
//! * The members are stored in the call that applies their change. They thus precede in the log any
//!   applied index or checkpoint that includes that change.
//! * A commit index costs a sync only if it covers a change of the members.

use ::raft::eraftpb::{ConfState, Entry, EntryType};
use ::raft::{RawNode, Ready};

use super::batch::WriteBatch;
use super::group_submit::OnBackpressure;
use super::member_id;
use super::raft_rules::{PreviousWrite, apply_change, commits_change};
use super::safe_storage::SafeStorage;
use super::split_write::{Interrupted, Parts, check_splittable, is_too_large};
use super::storage::GroupStorage;
use crate::raft::error::{Error, Result};
use crate::{Flush, Ticket};

/// # Storing raft's output
///
/// Each call first returns the [recorded error](SafeStorage::error), if there is one. After any
/// error, send nothing more, and drop the `RawNode`.
impl SafeStorage {
    /// Stores a Ready's snapshot, entries and HardState. Call it before you send the Ready's
    /// messages, and before `RawNode::advance`. The committed entries may be applied before or
    /// after it.
    ///
    /// The call waits for an fsync only if a message may depend on the write, so a Ready with just
    /// a commit index usually costs none. A Ready that exceeds one batch is written in parts.
    ///
    /// # Errors
    /// As [`WriteBatch::ready`] and [`RaftLog::commit`](crate::raft::RaftLog::commit);
    /// [`Error::EntryTooLarge`].
    pub fn save_ready(raw: &RawNode<SafeStorage>, ready: &Ready) -> Result<()> {
        let storage = raw.store().for_own_loop()?;
        if storage.shared().unidentified().has(storage.id()) {
            storage.bind_member(raw.raft.id, false)?;
        }
        if !ready.must_sync() {
            // Such a Ready can still repeat a vote that another member has stored.
            let owner = storage.shared().wal().owner();
            member_id::check_runs(storage.id(), &*storage.read()?, owner, raw.raft.id)?;
            return save_commit_index(raw, ready.ss().is_some());
        }
        let group = storage.id();
        // Unlike the Ready's, this has the commit index of a `LightReady` that was not stored.
        let hard_state = raw.raft.hard_state();
        let whole = storage.submit_blocking(Flush::ByCaller, |batch| {
            batch.ready(group, ready)?;
            batch.raise_commit(group, hard_state.commit)
        });
        let ticket = match whole {
            Err(refusal) if is_too_large(&refusal) => {
                check_splittable(storage, ready, refusal)?;
                let parts = Parts::new(storage.clone(), hard_state, OnBackpressure::Block);
                submit_in_parts(storage, &parts, ready).map_err(Interrupted::into_error)?
            }
            submitted => submitted?,
        };
        ticket.wait()?;
        Ok(())
    }

    /// Stores raft's commit index, if it has advanced. Call it after `RawNode::advance`, before you
    /// send the messages of its `LightReady`.
    ///
    /// The call waits for an fsync only on a leader that has committed a change of the members.
    ///
    /// # Errors
    /// As [`RaftLog::commit`](crate::raft::RaftLog::commit).
    pub fn save_commit(raw: &RawNode<SafeStorage>) -> Result<()> {
        raw.store().for_own_loop()?;
        save_commit_index(raw, false)
    }

    /// Passes the configuration change in a committed entry to raft, and durably stores the
    /// resulting members. It takes the place of `RawNode::apply_conf_change`. A leader that is no
    /// longer a voter steps down.
    ///
    /// Returns the members as of this entry, even if it is replayed after a restart. Returns `None`
    /// if the entry is no configuration change, if the change does not fit the members and has no
    /// effect, or if it is replayed and a later change has replaced it.
    ///
    /// # Errors
    /// [`Error::ConfStateBeyondCommit`] for an entry that raft has not handed out as committed;
    /// [`Error::UnusableConfState`] on a new member whose leader has sent it no snapshot;
    /// otherwise as [`RaftLog::commit`](crate::raft::RaftLog::commit).
    pub fn apply_conf_change(raw: &mut RawNode<SafeStorage>, entry: &Entry) -> Result<Option<ConfState>> {
        if entry.get_entry_type() == EntryType::EntryNormal {
            return Ok(None);
        }
        let storage = raw.store().for_own_loop()?.clone();
        // Raft starts with the stored members, and has those of a snapshot as soon as it accepts
        // that.
        let stored = storage.recovered();
        if entry.index < stored.conf_state_index || raw.snap().is_some() {
            return Ok(None);
        }
        if entry.index == stored.conf_state_index {
            return Ok(Some(stored.conf_state));
        }
        // A joining member has received the log in place of a snapshot. It would apply only the
        // later changes, and could conclude that it is the only voter.
        if stored.conf_state.voters.is_empty() && entry.index > 1 {
            let why = "it has joined without a snapshot, so it lacks the initial members";
            return Err(Error::UnusableConfState { group: storage.id(), index: entry.index, why });
        }
        let Ok(members) = apply_change(raw, entry) else { return Ok(None) };
        let stage = |batch: &mut WriteBatch| batch.set_conf_state(storage.id(), entry.index, &members);
        storage.submit_until_admitted(Flush::ByCaller, stage)?.wait()?;
        Ok(Some(members))
    }

    /// The group, unless raft's output must not be stored by the application.
    fn for_own_loop(&self) -> Result<&GroupStorage> {
        if let Some(error) = self.error() {
            return Err(error.clone());
        }
        if self.has_ready_loop() {
            return Err(Error::ReadyTakenElsewhere { group: self.group().id() });
        }
        Ok(self.group())
    }
}

fn save_commit_index(raw: &RawNode<SafeStorage>, may_have_led: bool) -> Result<()> {
    let storage = raw.store().group();
    // If raft has taken input since its last Ready, it may be about to replace stored entries.
    let log = &raw.raft.raft_log;
    let commit = log.committed.min(log.unstable.offset - 1);
    let previous = PreviousWrite { commit: storage.hard_state().commit, may_have_led };
    if commit <= previous.commit || raw.snap().is_some() {
        return Ok(());
    }
    let must_sync = commits_change(&raw.raft, previous);
    let flush = if must_sync { Flush::ByCaller } else { Flush::WithNext };
    let ticket = storage.submit_blocking(flush, |batch| {
        // Only committed entries can be compacted, so a full disk must take the commit index.
        batch.allow_reserve_up_to(storage.id(), commit)?;
        batch.raise_commit(storage.id(), commit)
    })?;
    if must_sync {
        ticket.wait()?;
    }
    Ok(())
}

/// Returns the ticket of the last part.
fn submit_in_parts(storage: &GroupStorage, parts: &Parts, ready: &Ready) -> Result<Ticket, Interrupted> {
    let stage_snapshot = |batch: &mut WriteBatch| {
        if ready.snapshot().is_empty() {
            return Ok(());
        }
        let received = batch.streamed_data(storage.id(), ready.snapshot())?;
        batch.install(storage.id(), ready.snapshot(), received)
    };
    drop(parts.submit_ready(stage_snapshot, ready.entries(), &mut 0)?);
    // An entry that fills a batch has left no space for its commit index.
    parts.submit_hard_state()
}
