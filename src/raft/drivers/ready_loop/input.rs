//! The calls through which messages, proposals and elections reach raft.

use ::raft::eraftpb::{ConfChangeV2, Message, MessageType};
use ::raft::{INVALID_ID, RawNode, StateRole, StorageError};

use super::suspicion::Verdict;
use super::{ReadyLoop, incoming};
use crate::Flush;
use crate::groups::Position;
use crate::raft::drivers::driving::changes::{ChangeProblem, check_change};
use crate::raft::drivers::driving::data_loss::Proof;
use crate::raft::drivers::driving::refusal::Refusal;
use crate::raft::drivers::driving::snapshot_data::{self, Declared};
use crate::raft::store::codec::conf_change::encode_change;
use crate::raft::{Error, Forgotten, ReceivedSnapshot, SafeStorage};

/// Giving raft its input.
impl ReadyLoop {
    /// Passes a peer's message to raft, like `RawNode::step`, unless raft would panic at it or the
    /// log could not store its entries. Then take the loop's work.
    ///
    /// A message may claim that this member has acknowledged data which it lacks. The member then
    /// steps down, and takes no part in elections until the claim is settled
    /// ([`Refusal::MayHaveLostData`]). If the sender repeats it for an election timeout, the loop
    /// stops with [`Error::LostData`]. The log records the claim and its outcome, and this call
    /// waits for those writes.
    ///
    /// # Errors
    /// The message was dropped.
    pub fn step(&mut self, raw: &mut RawNode<SafeStorage>, mut message: Message) -> Result<(), Refusal> {
        self.check_running(raw)?;
        self.writer.guard(raw).check_envelope(&message)?;
        if message.get_msg_type() == MessageType::MsgSnapshot {
            let storage = self.writer.storage();
            let snapshot = message.get_snapshot();
            let index = snapshot.get_metadata().index;
            // Raft only answers a snapshot below its commit index, so that one needs no data.
            let is_needed = index >= raw.raft.raft_log.committed;
            let is_empty_state = snapshot_data::is(&message, Declared::Empty);
            if is_needed && incoming::lacks_data(storage, snapshot, is_empty_state) {
                return Err(Refusal::SnapshotWithoutData { group: storage.id(), from: message.from, index });
            }
        }
        if !self.admits(raw, &mut message)? {
            return Ok(());
        }
        self.step_admitted(raw, message)
    }

    /// Like [`ReadyLoop::step`], for a snapshot whose data was
    /// [streamed](crate::raft::GroupStorage::stream_snapshots) into `received`. If raft accepts it,
    /// [`Work::Restore`](super::Work::Restore) has only the metadata: read the data from
    /// [`GroupStorage::snapshot_source`](crate::raft::GroupStorage::snapshot_source).
    ///
    /// # Errors
    /// A storage error that wraps [`Error::OtherSnapshot`] if `received` does not match the
    /// message, or else a [`Refusal`].
    pub fn step_snapshot(
        &mut self,
        raw: &mut RawNode<SafeStorage>,
        mut message: Message,
        received: ReceivedSnapshot,
    ) -> ::raft::Result<()> {
        let metadata = message.get_snapshot().get_metadata();
        let at = Position { index: metadata.index, term: metadata.term };
        received.check(Some(self.writer.storage().as_group()), at, metadata.get_conf_state())?;
        // The loop's next call returns the error.
        if self.check_running(raw).is_err() {
            return Ok(());
        }
        let stepped = self.writer.guard(raw).check_envelope(&message).and_then(|()| {
            if self.admits(raw, &mut message)? { self.step_admitted(raw, message) } else { Ok(()) }
        });
        stepped.map_err(|refusal| StorageError::Other(Box::new(refusal)))?;
        if raw.snap().is_some_and(|pending| pending.get_metadata().index == at.index) {
            self.writer.set_received(received);
        }
        Ok(())
    }

    /// Proposes a command, like `RawNode::propose`, unless the log could not store it. A follower
    /// forwards it to the leader. Then take the loop's work.
    ///
    /// A leader sends the proposals since the loop's last call together, in messages of at most
    /// `Config::max_size_per_msg` bytes.
    ///
    /// # Errors
    /// [`Refusal::EntryTooLarge`], [`Refusal::ProposalDropped`], [`Refusal::Stopped`]. Nothing was
    /// appended or forwarded.
    pub fn propose(
        &mut self,
        raw: &mut RawNode<SafeStorage>,
        context: Vec<u8>,
        data: Vec<u8>,
    ) -> Result<(), Refusal> {
        self.check_running(raw)?;
        self.writer.guard(raw).check_entry(&context, &data)?;
        self.writer.propose(raw, context, data).map_err(|_| self.proposal_dropped())
    }

    /// Proposes a change of the members at the leader. Then take the loop's work.
    ///
    /// `RawNode::propose_conf_change` returns `Ok` for a change that raft drops. After `Ok` from
    /// this call, the leader has appended the change, which takes effect if it is committed. As
    /// with any entry, a change of the leader can discard it. An empty change leaves a joint
    /// configuration.
    ///
    /// # Errors
    /// [`Refusal::NotNow`] if this member does not lead, or an earlier change may not be applied
    /// yet; [`Refusal::InvalidChange`] for a change that does not fit the members, or that removes
    /// or demotes this leader; otherwise as [`ReadyLoop::propose`].
    pub fn propose_conf_change(
        &mut self,
        raw: &mut RawNode<SafeStorage>,
        context: Vec<u8>,
        change: ConfChangeV2,
    ) -> Result<(), Refusal> {
        self.check_running(raw)?;
        let group = self.writer.storage().id();
        // A follower would forward the change, and never learn that the leader has dropped it.
        if raw.raft.state != StateRole::Leader {
            return Err(Refusal::NotNow {
                group,
                why: "this node does not lead; propose the change at the leader",
            });
        }
        match check_change(&raw.raft, &change) {
            Ok(()) => {}
            Err(ChangeProblem::EarlierIsPending) => {
                let why = "an earlier change may not be applied yet; take the loop's work and try again";
                return Err(Refusal::NotNow { group, why });
            }
            Err(problem) => return Err(Refusal::InvalidChange { group, why: problem.to_string() }),
        }
        self.writer.guard(raw).check_entry(&context, &encode_change(&change))?;
        raw.propose_conf_change(context, change).map_err(|_| self.proposal_dropped())
    }

    /// Starts an election, like `RawNode::campaign`. Then take the loop's work. A leader does
    /// nothing, and so does a member that has yet to apply a committed change of the members.
    ///
    /// # Errors
    /// [`Refusal::NotNow`] if this member is not a voter, while it stores a snapshot, or while it
    /// is the only voter and writes entries; [`Refusal::MayHaveLostData`]; [`Refusal::Stopped`].
    pub fn campaign(&mut self, raw: &mut RawNode<SafeStorage>) -> Result<(), Refusal> {
        self.check_running(raw)?;
        if raw.raft.state == StateRole::Leader {
            return Ok(());
        }
        if let Some(from) = self.suspicion.claimant() {
            return Err(Refusal::MayHaveLostData { group: self.writer.storage().id(), from });
        }
        let guard = self.writer.guard(raw);
        guard.check_is_voter()?;
        guard.check_may_elect()?;
        self.clock.count(&raw.raft);
        let outcome = raw.campaign();
        self.end_call(raw, outcome)
    }

    /// Checks a message whose envelope was checked. `false` if it is valid, but must be ignored.
    #[inline(always)]
    fn admits(&mut self, raw: &mut RawNode<SafeStorage>, message: &mut Message) -> Result<bool, Refusal> {
        // The checks need the whole log, also after a direct call of `RawNode::step`.
        incoming::keep_later_entries(&mut raw.raft).map_err(|e| self.stop(e))?;
        let guard = self.writer.guard(raw);
        guard.check_content(message)?;
        if guard.must_ignore(message) {
            return Ok(false);
        }
        if message.get_msg_type() == MessageType::MsgTimeoutNow {
            guard.check_may_elect()?;
        }
        if self.suspicion.must_judge(&raw.raft, message) { self.judge(raw, message) } else { Ok(true) }
    }

    /// Checks a message that claims a loss of data, or that reaches a suspect.
    #[cold]
    fn judge(&mut self, raw: &mut RawNode<SafeStorage>, message: &mut Message) -> Result<bool, Refusal> {
        let verdict = self.suspicion.judge(&raw.raft, message);
        self.suspicion.store(self.writer.storage(), Flush::ByCaller).map_err(|e| self.stop(e))?;
        match verdict {
            Verdict::Admit => Ok(true),
            Verdict::AdmitWithoutRead => {
                message.context = Default::default();
                Ok(true)
            }
            Verdict::Drop { claimant } => {
                self.abstain(raw);
                Err(Refusal::MayHaveLostData { group: self.writer.storage().id(), from: claimant })
            }
            Verdict::Confirmed(proof) => {
                self.mark_data_loss(proof, raw.raft.term).map_err(|e| self.stop(e))?;
                Err(self.stop(Error::LostData { group: self.writer.storage().id(), from: message.from }))
            }
        }
    }

    /// Whether this member may have lost data.
    #[inline]
    pub(super) fn is_suspect(&self) -> bool {
        self.suspicion.claimant().is_some()
    }

    /// Takes a suspect out of any election, including one that the application's ticks have begun,
    /// and discards the messages that it must not send.
    #[cold]
    pub(super) fn abstain(&mut self, raw: &mut RawNode<SafeStorage>) {
        self.clock.count(&raw.raft);
        if raw.raft.state != StateRole::Follower {
            raw.raft.become_follower(raw.raft.term, INVALID_ID);
        }
        raw.raft.election_elapsed = 0;
        self.clock.skip(&raw.raft);
        let timeout = raw.raft.election_timeout() as u64;
        self.writer.retain_messages(raw, |message| !self.suspicion.withholds(message, timeout));
    }

    #[inline(always)]
    fn step_admitted(&mut self, raw: &mut RawNode<SafeStorage>, message: Message) -> Result<(), Refusal> {
        // `RawNode::step` would only repeat the checks for a local type and for an unknown peer.
        self.clock.count(&raw.raft);
        let outcome = raw.raft.step(message);
        self.end_call(raw, outcome)
    }

    /// Follows a call that may have restarted the timer from which the loop reads the ticks.
    #[inline(always)]
    fn end_call(&mut self, raw: &RawNode<SafeStorage>, outcome: ::raft::Result<()>) -> Result<(), Refusal> {
        self.clock.skip(&raw.raft);
        // The checks leave raft no other error.
        debug_assert!(matches!(outcome, Ok(()) | Err(::raft::Error::ProposalDropped)), "{outcome:?}");
        outcome.map_err(|_| self.proposal_dropped())
    }

    /// Durably marks the group, so that a service manager cannot restart it into an election.
    #[cold]
    fn mark_data_loss(&self, proof: Proof, term: u64) -> Result<(), Error> {
        let storage = self.writer.storage();
        let forgotten = Forgotten { index: proof.index, term: proof.term.max(term), is_final: false };
        let ticket = storage.submit_until_admitted(Flush::ByCaller, |batch| {
            batch.set_forgotten(storage.id(), Some(forgotten))
        })?;
        ticket.wait()?;
        Ok(())
    }

    #[inline]
    fn check_running(&mut self, raw: &RawNode<SafeStorage>) -> Result<(), Refusal> {
        self.check(raw).map_err(|e| self.stop(e))
    }

    #[cold]
    fn stop(&mut self, error: Error) -> Refusal {
        Refusal::Stopped(self.writer.fail(error))
    }

    fn proposal_dropped(&self) -> Refusal {
        Refusal::ProposalDropped { group: self.writer.storage().id() }
    }
}
