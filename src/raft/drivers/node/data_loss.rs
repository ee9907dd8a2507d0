//! Detects that this member has lost acknowledged data, and keeps it out of elections (guarantee
//! W16 in `docs/reference/guarantees-raft.md`).
//!
//! Raft's safety depends on every acknowledgement and vote being durable. A member whose directory
//! was wiped, swapped or restored from a backup has lost some of them, and could help elect a
//! leader that lacks entries committed with this member's acknowledgement. A node that sees proof
//! of such a loss therefore neither votes nor campaigns until it has recovered the lost entries.
//! This state is made durable before any later message is sent, and survives restarts and
//! snapshots.
//!
//! ```text
//!            proof, or NodeConfig::restored_from_backup
//! healthy ───────────────────────────────────────────────> Forgotten { index, term }: may rise
//!    ^                                                         │ a leader's append bounds
//!    │  committed and durable up to the index, or an           v what was acknowledged
//!    └─ entry of a later term is committed and durable ─── Forgotten { index, term }: final
//! ```
//!
//! [`driving::data_loss`](crate::raft::drivers::driving::data_loss) says which messages are proof.
//!
//! # The index to recover
//!
//! A leader whose `matched` for this node is too high can still use it to commit entries, up to
//! `matched`. The leader does not send that value, but its appends bound it: their previous index
//! is at or above `matched`, unless this node's rejections have already made the leader back up.
//! The target is therefore the maximum of the proven commit index, the commit index in the next
//! append, and the previous indexes of that leader's appends. A leader of a later term was elected
//! without this node, by a quorum that intersects every other quorum in a member that has not lost
//! data. Its log is therefore complete, and a committed entry of its term also ends the recovery.
//!
//! # Catching up
//!
//! The node keeps following: it stores and acknowledges appends and snapshots, and those
//! acknowledgements are truthful. It does not confirm reads, because it may have acknowledged a
//! newer leader before the loss. A leader in the replicate state ignores rejections at or below
//! `matched` (`Progress::maybe_decr_to`), so the node also rejects the next index. That switches
//! the leader to probing, and a probe may go below `matched`. A leader that believes this node is
//! up to date sends no appends at all, so the node answers a heartbeat that proves the loss in the
//! same way, by rejecting the index after the commit index. Once the node knows the leader of its
//! term, it records a vote for that leader.

use ::raft::StateRole;
use ::raft::eraftpb::{Message, MessageType};

use super::error::{NodeError, NodeResult};
use super::{Node, trace};
use crate::raft::drivers::driving::data_loss::{Lost, Proof, find_proof};
use crate::raft::{Error, Forgotten, GroupStorage, WriteBatch};

/// The data-loss state of this member: the current value, and the value last written to the log.
#[derive(Debug)]
pub(super) struct DataLoss {
    known: Option<Forgotten>,
    stored: Option<Forgotten>,
    /// The highest append seen.
    began: AppendStart,
}

/// An append's term and previous index. The order of the fields makes the term compare first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct AppendStart {
    term: u64,
    previous_index: u64,
}

impl DataLoss {
    pub(super) fn of(storage: &GroupStorage) -> Self {
        let known = storage.recovered().forgotten;
        DataLoss { known, stored: known, began: AppendStart::default() }
    }

    pub(super) fn known(&self) -> Option<Forgotten> {
        self.known
    }

    /// Whether the node may vote and campaign.
    pub(super) fn may_vote(&self) -> bool {
        self.known.is_none()
    }

    /// Whether the data-loss state has changed since it was last written to the log.
    pub(super) fn is_unstored(&self) -> bool {
        self.known != self.stored
    }

    pub(super) fn stage(&self, group: u64, batch: &mut WriteBatch) -> Result<(), Error> {
        if self.is_unstored() { batch.set_forgotten(group, self.known) } else { Ok(()) }
    }

    pub(super) fn set_stored(&mut self) {
        self.stored = self.known;
    }

    /// Records proof that at least `index` was acknowledged, in `term` or earlier.
    fn prove(&mut self, index: u64, term: u64) {
        let known = self.known.get_or_insert(Forgotten { index, term, is_final: false });
        if term > known.term {
            known.is_final = false;
        }
        known.index = known.index.max(index);
        known.term = known.term.max(term);
    }

    /// Uses a leader's append to finalize the index that this node, after a data loss, must reach
    /// before it votes again.
    fn learn_from(&mut self, append: &Message) {
        self.began = self.began.max(AppendStart { term: append.term, previous_index: append.index });
        let Some(known) = &mut self.known else { return };
        if known.is_final || append.term < known.term {
            return;
        }
        known.index = known.index.max(append.commit).max(self.began.previous_index);
        known.term = append.term;
        known.is_final = true;
    }
}

/// Durably records that this replica was restored from a backup. Called before the node starts.
pub(super) fn declare(storage: &GroupStorage) -> NodeResult<()> {
    let group = storage.id();
    let recovered = storage.recovered();
    if recovered.forgotten.is_some() {
        return Ok(());
    }
    let mut batch = storage.log().batch();
    batch.set_forgotten(group, Some(Forgotten::declared(&recovered)))?;
    storage.log().commit(batch)?;
    Ok(())
}

impl Node {
    /// Checks a validated message for proof of data loss. The returned error describes the proof.
    pub(super) fn detect_data_loss(&mut self, m: &Message) -> NodeResult<()> {
        let Some(Proof { index, term: proved, lost }) = find_proof(&self.raft, m) else { return Ok(()) };
        let group = self.group;
        let from = m.from;
        let term = self.raft.term;
        let last = self.raft.raft_log.last_index();
        let error = match lost {
            Lost::Entries => NodeError::LostEntries { group, from, commit: index, last },
            Lost::Term => NodeError::LostTerm { group, from, told: proved, term },
        };
        if self.lost.known().is_none() {
            trace::event!(
                error,
                group = group,
                node = self.config.id,
                from = from,
                index = index,
                term = proved,
                last = last,
                "this node has forgotten what it acknowledged: it neither votes nor campaigns"
            );
        }
        self.lost.prove(index, proved.max(term));
        self.withdraw_votes()?;
        // Step down, and restore the term that the message proves this node once had.
        if proved > term || self.raft.state != StateRole::Follower {
            self.with_raft(|raft| raft.become_follower(proved.max(term)))?;
        }
        Err(error)
    }

    /// Discards the votes and vote requests that have not been sent yet.
    fn withdraw_votes(&mut self) -> NodeResult<()> {
        if self.lost.may_vote() {
            return Ok(());
        }
        self.persists.retain_messages(|m| !is_vote(m));
        self.with_raft(|raft| raft.withdraw(is_vote))
    }

    /// Filters a message for a node that has lost data. Returns the part that raft may process.
    pub(super) fn filter_after_data_loss(&mut self, mut m: Message) -> NodeResult<Option<Message>> {
        if m.get_msg_type() == MessageType::MsgAppend && m.term >= self.raft.term {
            self.lost.learn_from(&m);
        }
        if self.lost.known().is_none() {
            return Ok(Some(m));
        }
        let may_vote = self.lost.may_vote();
        match m.get_msg_type() {
            // Do not respond: to the candidate, this node appears to be down.
            MessageType::MsgRequestVote
            | MessageType::MsgRequestPreVote
            | MessageType::MsgRequestVoteResponse
            | MessageType::MsgRequestPreVoteResponse
                if !may_vote =>
            {
                Ok(None)
            }
            MessageType::MsgTimeoutNow if !may_vote => Err(self.must_not_vote()),
            MessageType::MsgAppend => {
                // Raft ignores an entire append that starts below the commit index, and this
                // leader's probes might all start there. Strip the committed prefix.
                let committed = self.raft.raft_log.committed;
                let entries = m.take_entries().into_iter();
                let (known, new): (Vec<_>, Vec<_>) = entries.partition(|entry| entry.index <= committed);
                if let Some(last) = known.last() {
                    m.index = last.index;
                    m.log_term = last.term;
                }
                #[allow(clippy::useless_conversion)]
                // `RepeatedField` under one codec, `Vec` under the other
                m.set_entries(new.into());
                Ok(Some(m))
            }
            MessageType::MsgHeartbeat => {
                m.commit = m.commit.min(self.known_to_match(m.term));
                // Strip the context, so that the response does not confirm a read.
                #[allow(clippy::useless_conversion)] // `Bytes` under one codec, `Vec<u8>` under the other
                let no_context = Vec::new().into();
                m.set_context(no_context);
                Ok(Some(m))
            }
            _ => Ok(Some(m)),
        }
    }

    /// The index up to which the local log is known to match that of the leader of `term`: the last
    /// index if the last entry is from that term, otherwise the commit index.
    fn known_to_match(&self, term: u64) -> u64 {
        let log = &self.raft.raft_log;
        let last = log.last_index();
        if log.term(last).is_ok_and(|of_last| of_last == term) { last } else { log.committed }
    }

    /// On a node that has lost data, after a message from the leader: sends the append rejections
    /// that make the leader probe for the end of the local log, and records a vote for that leader.
    /// `began` is the message's previous index if it had entries; `counted` is an index beyond the
    /// local log that the leader believes this node has.
    pub(super) fn help_leader_probe(
        &mut self,
        from: u64,
        term: u64,
        began: Option<u64>,
        counted: Option<u64>,
    ) -> NodeResult<()> {
        let raft = &self.raft;
        if self.lost.known().is_none() || raft.leader_id != from || raft.term != term {
            return Ok(());
        }
        self.with_raft(|raft| raft.adopt_leader(began, counted))
    }

    /// The error for an attempt to vote or campaign while this node is recovering from a data loss.
    pub(super) fn must_not_vote(&self) -> NodeError {
        let Forgotten { index, term, .. } =
            self.lost.known().unwrap_or(Forgotten { index: 0, term: 0, is_final: false });
        NodeError::HasForgotten { group: self.group, index, term, last: self.raft.raft_log.last_index() }
    }

    /// Clears the data-loss state once the node has caught up.
    pub(super) fn clear_data_loss_if_recovered(&mut self) {
        let Some(Forgotten { index, term, is_final: true }) = self.lost.known() else { return };
        let log = &self.raft.raft_log;
        let has = log.committed.min(log.persisted);
        if has >= index || log.term(has).is_ok_and(|reached| reached > term) {
            self.lost.known = None;
            trace::event!(
                info,
                group = self.group,
                node = self.config.id,
                index = has,
                "this node has again what it had forgotten"
            );
        }
    }
}

fn is_vote(m: &Message) -> bool {
    matches!(
        m.get_msg_type(),
        MessageType::MsgRequestVote
            | MessageType::MsgRequestPreVote
            | MessageType::MsgRequestVoteResponse
            | MessageType::MsgRequestPreVoteResponse
    )
}
