//! The calls through which messages, proposals and elections reach raft.

pub(in crate::raft) mod changes;
pub(in crate::raft) mod guard;
pub(super) mod refusal;
pub(super) mod snapshot_request;

use ::raft::eraftpb::{ConfChangeV2, Message, MessageType};
use ::raft::{INVALID_ID, RawNode, StateRole, StorageError};

use self::changes::{ChangeProblem, check_change, forget_dropped_change};
use self::refusal::Refusal;
use super::ReadyLoop;
use super::lost_data::{Proof, find_proof, forget_position, is_about_votes, step_marked, tell_term};
use super::members::{joining, removal};
use super::snapshots::incoming::{self, Admitted};
use super::snapshots::outgoing::note_delivery;
use crate::groups::Position;
use crate::raft::store::codec::conf_change::encode_change;
use crate::raft::{Error, ReceivedSnapshot, SafeStorage};

/// # Giving raft its input
impl ReadyLoop {
    /// Passes a peer's message to raft, like `RawNode::step`, unless raft would panic at it or the
    /// log could not store its entries. Then take the loop's work.
    ///
    /// A message may prove that this member has acknowledged data which it lacks
    /// ([`Refusal::MayHaveLostData`]). The member then keeps following, but neither votes nor
    /// campaigns until it has caught up. The log records that.
    ///
    /// # Errors
    /// The message was dropped, or it proves a loss of data.
    pub fn step(&mut self, raw: &mut RawNode<SafeStorage>, message: Message) -> Result<(), Refusal> {
        self.check_message(raw, &message)?;
        let from = message.from;
        let proof = if message.get_msg_type() == MessageType::MsgSnapshot {
            // Raft only answers a snapshot below its commit index, so that one needs no data.
            self.check_has_data(&message, raw.raft.raft_log.committed)?;
            self.deliver_snapshot(raw, message, None)?
        } else {
            self.deliver(raw, message)?
        };
        if proof.is_some() { Err(self.has_lost_data(from)) } else { Ok(()) }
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
        message: Message,
        received: ReceivedSnapshot,
    ) -> ::raft::Result<()> {
        let metadata = message.get_snapshot().get_metadata();
        let at = Position { index: metadata.index, term: metadata.term };
        received.check(Some(self.writer.storage().as_group()), at, metadata.get_conf_state())?;
        match self
            .check_message(raw, &message)
            .and_then(|()| self.deliver_snapshot(raw, message, Some(received)))
        {
            // The loop's next call returns the error.
            Ok(_) | Err(Refusal::Stopped(_)) => Ok(()),
            Err(refusal) => Err(StorageError::Other(Box::new(refusal)).into()),
        }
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
        forget_dropped_change(&mut raw.raft);
        match check_change(&raw.raft, &change) {
            Ok(()) => {}
            Err(ChangeProblem::EarlierIsPending) => {
                let why = "an earlier change may not be applied yet; try again when it is";
                return Err(Refusal::NotNow { group, why });
            }
            Err(problem) => return Err(Refusal::InvalidChange { group, why: problem.to_string() }),
        }
        self.writer.guard(raw).check_entry(&context, &encode_change(&change))?;
        let outcome = raw.propose_conf_change(context, change);
        self.check_outcome(raw, outcome)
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
        self.check_may_campaign(raw, raw.raft.id)?;
        self.writer.guard(raw).check_is_voter()?;
        let outcome = self.elect(raw, RawNode::campaign)?;
        self.check_outcome(raw, outcome)
    }

    /// Makes a call of raft that may begin an election. Raft would read all unapplied entries at
    /// once, in order to look for a change of the members.
    #[cold]
    pub(in crate::raft) fn elect<T>(
        &mut self,
        raw: &mut RawNode<SafeStorage>,
        call: impl FnOnce(&mut RawNode<SafeStorage>) -> T,
    ) -> Result<T, Refusal> {
        let log = &raw.raft.raft_log;
        let applied = log.applied;
        let searched = log.committed.min(log.unstable.offset - 1).max(applied);
        if raw.store().changes_among(applied + 1..searched + 1).map_err(|e| self.stop(e))?.is_empty() {
            raw.raft.raft_log.applied = searched;
        }
        self.clock.count(&raw.raft);
        let outcome = call(raw);
        raw.raft.raft_log.applied = applied;
        self.clock.skip(&raw.raft);
        Ok(outcome)
    }

    fn check_may_campaign(&self, raw: &RawNode<SafeStorage>, asked_by: u64) -> Result<(), Refusal> {
        if self.writer.lost.is_marked() {
            return Err(self.has_lost_data(asked_by));
        }
        self.writer.guard(raw).check_may_elect()
    }

    /// Checks that raft can handle a message.
    #[inline(always)]
    pub(in crate::raft) fn check_message(
        &mut self,
        raw: &mut RawNode<SafeStorage>,
        message: &Message,
    ) -> Result<(), Refusal> {
        self.check_running(raw)?;
        // The checks need the whole log, also after a direct call of `RawNode::step`.
        incoming::keep_later_entries(&mut raw.raft).map_err(|e| self.stop(e))?;
        let guard = self.writer.guard(raw);
        guard.check_envelope(message)?;
        guard.check_content(message)
    }

    /// Refuses the message of a streamed snapshot, which the log would store as an empty state.
    #[cold]
    pub(in crate::raft) fn check_has_data(&self, message: &Message, needed_from: u64) -> Result<(), Refusal> {
        let storage = self.writer.storage();
        let index = message.get_snapshot().get_metadata().index;
        if index >= needed_from && incoming::lacks_data(message) {
            return Err(Refusal::SnapshotWithoutData { group: storage.id(), from: message.from, index });
        }
        Ok(())
    }

    /// Like [`ReadyLoop::deliver`], for a snapshot whose data is in the message, in `received`, or
    /// with the application.
    #[cold]
    pub(in crate::raft) fn deliver_snapshot(
        &mut self,
        raw: &mut RawNode<SafeStorage>,
        message: Message,
        received: Option<ReceivedSnapshot>,
    ) -> Result<Option<Proof>, Refusal> {
        let admitted = Admitted::of(self.writer.storage(), &message, received);
        let was_pending = raw.snap().map(|pending| pending.get_metadata().index);
        let proof = self.deliver(raw, message)?;
        if raw.snap().map(|pending| pending.get_metadata().index) != was_pending {
            self.writer.incoming.admit(admitted);
        }
        Ok(proof)
    }

    /// Passes a message to raft that [`ReadyLoop::check_message`] has accepted. Returns its proof
    /// that this member has lost data, if it is one.
    #[inline(always)]
    pub(in crate::raft) fn deliver(
        &mut self,
        raw: &mut RawNode<SafeStorage>,
        message: Message,
    ) -> Result<Option<Proof>, Refusal> {
        match message.get_msg_type() {
            MessageType::MsgAppend | MessageType::MsgHeartbeat
                if self.writer.lost.is_of_earlier_group(&message, raw.raft.term) =>
            {
                tell_term(&mut raw.raft, message.from);
                return Ok(None);
            }
            MessageType::MsgAppend if message.term >= raw.raft.term => {
                self.writer.lost.note_append(&raw.raft, &message);
                self.writer.members.removal.note_leader(&message);
            }
            MessageType::MsgAppendResponse if message.reject => forget_position(&mut raw.raft, &message),
            MessageType::MsgAppendResponse if self.outgoing.has_transfers() => note_delivery(raw, &message),
            MessageType::MsgHeartbeat => self.writer.members.removal.note_leader(&message),
            MessageType::MsgReadIndexResp if self.writer.lost.take_answer(&message, raw.raft.term) => {
                return Ok(None);
            }
            MessageType::MsgTimeoutNow => {
                self.check_may_campaign(raw, message.from)?;
                let outcome = self.elect(raw, |raw| raw.raft.step(message))?;
                return self.check_outcome(raw, outcome).map(|()| None);
            }
            MessageType::MsgRequestPreVote | MessageType::MsgSnapshot
                if self.writer.guard(raw).must_ignore(&message) =>
            {
                return Ok(None);
            }
            MessageType::MsgRequestPreVote => removal::answer_former_member(&mut raw.raft, &message),
            _ => {}
        }
        self.clock.count(&raw.raft);
        let proof = find_proof(&raw.raft, &message);
        let outcome = if proof.is_none() && !self.writer.lost.is_marked() {
            // `RawNode::step` would only repeat the checks for a local type and an unknown peer.
            raw.raft.step(message)
        } else {
            self.step_after_loss(raw, message, proof)
        };
        joining::drop_log_without_members(&mut raw.raft);
        self.clock.skip(&raw.raft);
        self.check_outcome(raw, outcome).map(|()| proof)
    }

    #[cold]
    fn step_after_loss(
        &mut self,
        raw: &mut RawNode<SafeStorage>,
        message: Message,
        proof: Option<Proof>,
    ) -> ::raft::Result<()> {
        if let Some(proof) = proof {
            self.writer.lost.prove(&mut raw.raft, proof);
            self.abstain(raw);
            // The leader of an earlier term may be deposed, and must get no help with a commit or a
            // read.
            let term = raw.raft.term;
            self.writer.retain_messages(raw, |message| message.term == 0 || message.term >= term);
        }
        step_marked(&mut self.writer.lost, &mut raw.raft, message)
    }

    /// Takes a marked member out of any election, including one that the application's own calls of
    /// raft have begun, and discards its unsent votes.
    #[cold]
    pub(super) fn abstain(&mut self, raw: &mut RawNode<SafeStorage>) {
        if raw.raft.state != StateRole::Follower {
            raw.raft.become_follower(raw.raft.term, INVALID_ID);
        }
        raw.raft.election_elapsed = 0;
        self.writer.retain_messages(raw, |message| !is_about_votes(message));
    }

    #[inline(always)]
    fn check_outcome(
        &self,
        raw: &mut RawNode<SafeStorage>,
        outcome: ::raft::Result<()>,
    ) -> Result<(), Refusal> {
        // The checks leave raft no other error.
        debug_assert!(matches!(outcome, Ok(()) | Err(::raft::Error::ProposalDropped)), "{outcome:?}");
        outcome.map_err(|_| {
            forget_dropped_change(&mut raw.raft);
            self.proposal_dropped()
        })
    }

    fn has_lost_data(&self, from: u64) -> Refusal {
        Refusal::MayHaveLostData { group: self.writer.storage().id(), from }
    }

    #[inline(always)]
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
