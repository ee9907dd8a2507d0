//! A member that has forgotten what it acknowledged does not take part (W16).
//!
//! Raft counts on every acknowledgement and every vote. A member whose directory was emptied, exchanged or restored
//! from a backup has lost some of them, and may help to elect a leader without entries that its own acknowledgement
//! committed. So a node that meets proof of this neither votes nor campaigns until it has again what it lost. That is
//! durable before anything that follows leaves the node, and it survives restarts and snapshots.
//!
//! ```text
//!                 proof, or NodeConfig::restored_from_backup
//!   takes part ─────────────────────────────────────────────> has forgotten: { index, term }, the index may rise
//!       ^                                                         │ a leader's append says how far its log reached
//!       │  committed and durable up to the index, or an           v
//!       └─ entry of a later term is committed and durable ─── has forgotten: { index, term }, final
//! ```
//!
//! # What is proof
//!
//! References are to raft 0.7.0. "Acknowledged" means that the message left this node, which it does only after the
//! log was durable. A message may be late, lost or doubled; none of these rules depends on order.
//!
//! * **A heartbeat whose commit index is beyond the last entry here.** It carries `min(matched, committed)` of the
//!   leader (`RaftCore::send_heartbeat`). `matched` starts at 0 in each term (`Progress::reset`; `Progress::new` for a
//!   new member) and only an accepting `MsgAppendResponse` of this node in that term raises it. So this node had that
//!   entry durably, and it is committed, so no correct leader has made this node remove it since. The rule holds
//!   for a late heartbeat of an earlier term, too. A member that merely lags has a `matched` that it has acknowledged.
//! * **A heartbeat with a commit index above 0 in a term that is not known here.** It was acknowledged in that term, and
//!   the term is durable before the acknowledgement leaves.
//! * **A vote for this node in a term that it does not know**: it asked for it, and its term is durable before a request
//!   leaves. A granted vote carries the term of the request (`Raft::step`). A pre-vote is asked for one term above the
//!   own one. A refusal carries the other's own term, and proves nothing.
//! * **An accepted append of this node in a term that it does not know**: it led that term. (A `MsgAppendResponse` with
//!   index 0 proves nothing: it is also the answer to a leader of an earlier term.)
//!
//! A lagging leader, an append that does not fit, or a higher term alone prove nothing.
//!
//! # What must be reached
//!
//! A leader that counts this node for more than it has may commit entries with that count even now, up to its
//! `matched`, which it does not tell. Its appends do: they begin at or above `matched`, unless it has already gone back because
//! of this node's rejections. So the index is the highest of the proven commit index, the commit index in the next append,
//! and where appends of that leader began. A leader of a later term was elected without this node, by a quorum
//! that overlaps any other in a member that has not forgotten. So its log is complete, and an entry of its term is enough.
//!
//! # How it gets there
//!
//! It still follows: appends and snapshots are stored and acknowledged, which are true statements. It confirms no
//! reads, because it may have acknowledged a newer leader. A leader that replicates ignores rejections at or below
//! `matched` (`Progress::maybe_decr_to`), so the node also rejects the entry after it: that makes the leader probe, and a
//! probe may go below `matched`. A leader sends nothing when it believes that this node has everything. So the node answers a
//! heartbeat that proves this in the same way: it rejects the entry after the commit index. Once it knows the leader of its term, it counts as
//! having voted for it.

use ::raft::StateRole;
use ::raft::eraftpb::{Message, MessageType};

use super::error::{NodeError, NodeResult};
use super::{Node, trace};
use crate::raft::{Error, Forgotten, GroupStorage, WriteBatch};
use crate::util::mutant::mutant;

/// What this member has lost: as known here, and as last passed to the log.
#[derive(Debug)]
pub(super) struct Lost {
    known: Option<Forgotten>,
    stored: Option<Forgotten>,
    /// The highest index after which an append began, and the term of that append.
    began: (u64, u64),
}

impl Lost {
    pub(super) fn of(storage: &GroupStorage) -> Self {
        let known = storage.recovered().forgotten;
        Lost { known, stored: known, began: (0, 0) }
    }

    pub(super) fn known(&self) -> Option<Forgotten> {
        self.known
    }

    /// Whether the node may vote and campaign.
    pub(super) fn may_vote(&self) -> bool {
        mutant!(self.known.is_none(), ForgottenVote => true)
    }

    /// Whether the log does not know yet what is known here.
    pub(super) fn is_unstored(&self) -> bool {
        self.known != self.stored
    }

    pub(super) fn stage(&self, group: u64, batch: &mut WriteBatch) -> Result<(), Error> {
        if self.is_unstored() { batch.set_forgotten(group, self.known) } else { Ok(()) }
    }

    pub(super) fn set_stored(&mut self) {
        self.stored = self.known;
    }

    /// It is proved that at least `index` was acknowledged, in `term` or before.
    fn prove(&mut self, index: u64, term: u64) {
        let known = self.known.get_or_insert(Forgotten { index, term, is_final: false });
        if term > known.term {
            known.is_final = false;
        }
        known.index = known.index.max(index);
        known.term = known.term.max(term);
    }

    /// A leader's append shows how far its log reached.
    fn learn_from(&mut self, append: &Message) {
        self.began = self.began.max((append.term, append.index));
        let Some(known) = &mut self.known else { return };
        if known.is_final || append.term < known.term {
            return;
        }
        known.index = known.index.max(append.commit).max(self.began.1);
        known.term = append.term;
        known.is_final = true;
    }
}

/// Records that the group's replica was restored from a backup, before anything else happens.
pub(super) fn declare(storage: &GroupStorage) -> NodeResult<()> {
    let (group, recovered) = (storage.id(), storage.recovered());
    if recovered.forgotten.is_some() {
        return Ok(());
    }
    let mut batch = storage.log().batch();
    batch.set_forgotten(group, Some(Forgotten::declared(&recovered)))?;
    storage.log().commit(batch)?;
    Ok(())
}

impl Node {
    /// Looks for proof in a message that passed the other checks. The error names the proof.
    pub(super) fn look_for_proof(&mut self, m: &Message) -> NodeResult<()> {
        let (group, from, term) = (self.group, m.from, self.raft.term);
        let last = self.raft.raft_log.last_index();
        let unknown_term = |told: u64| NodeError::LostTerm { group, from, told, term };
        let (error, index, proved) = match m.get_msg_type() {
            MessageType::MsgHeartbeat if m.commit > last => {
                (NodeError::LostEntries { group, from, commit: m.commit, last }, m.commit, m.term)
            }
            MessageType::MsgHeartbeat if m.commit > 0 && m.term > term => {
                (unknown_term(m.term), m.commit, m.term)
            }
            MessageType::MsgRequestVoteResponse if !m.reject && m.term > term => {
                (unknown_term(m.term), 0, m.term)
            }
            MessageType::MsgRequestPreVoteResponse if !m.reject && m.term > term + 1 => {
                (unknown_term(m.term - 1), 0, m.term - 1)
            }
            MessageType::MsgAppendResponse if !m.reject && m.index > 0 && m.term > term => {
                (unknown_term(m.term), m.index, m.term)
            }
            _ => return Ok(()),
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
        // Neither a candidate nor a leader any more; and a term that it once had is its term again.
        if proved > term || self.raft.state != StateRole::Follower {
            self.with_raft(|raft| raft.become_follower(proved.max(term)))?;
        }
        Err(error)
    }

    /// Votes and requests that have not left the node never will.
    fn withdraw_votes(&mut self) -> NodeResult<()> {
        if self.lost.may_vote() {
            return Ok(());
        }
        self.persists.retain_messages(|m| !is_vote(m));
        self.with_raft(|raft| raft.withdraw(is_vote))
    }

    /// What a node that has forgotten passes on to raft of a message.
    pub(super) fn only_following(&mut self, mut m: Message) -> NodeResult<Option<Message>> {
        if m.get_msg_type() == MessageType::MsgAppend && m.term >= self.raft.term {
            self.lost.learn_from(&m);
        }
        if self.lost.known().is_none() {
            return Ok(Some(m));
        }
        let may_vote = self.lost.may_vote();
        match m.get_msg_type() {
            // Silence is what a candidate gets from a node that is down.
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
                // Raft ignores all of an append that begins below the commit index, and a probe of this leader may never begin above.
                let committed = self.raft.raft_log.committed;
                let entries = m.take_entries().into_iter();
                let (known, new): (Vec<_>, Vec<_>) = entries.partition(|entry| entry.index <= committed);
                if let Some(last) = known.last() {
                    (m.index, m.log_term) = (last.index, last.term);
                }
                #[allow(clippy::useless_conversion)]
                // `RepeatedField` under one codec, `Vec` under the other
                m.set_entries(new.into());
                Ok(Some(m))
            }
            MessageType::MsgHeartbeat => {
                m.commit = m.commit.min(self.known_to_match(m.term));
                // An answer without the context confirms no read.
                #[allow(clippy::useless_conversion)] // `Bytes` under one codec, `Vec<u8>` under the other
                let no_context = Vec::new().into();
                m.set_context(no_context);
                Ok(Some(m))
            }
            _ => Ok(Some(m)),
        }
    }

    /// Up to which index the log here is certainly that of the leader of this term: all of it, if its last entry is the
    /// leader's own.
    fn known_to_match(&self, term: u64) -> u64 {
        let log = &self.raft.raft_log;
        let last = log.last_index();
        if log.term(last).is_ok_and(|of_last| of_last == term) { last } else { log.committed }
    }

    /// After a leader's message: helps it to find out where the log here ends, and adopts it as the one voted for.
    pub(super) fn after_leader(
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

    /// The error of everything that would be a vote.
    pub(super) fn must_not_vote(&self) -> NodeError {
        let Forgotten { index, term, .. } =
            self.lost.known().unwrap_or(Forgotten { index: 0, term: 0, is_final: false });
        NodeError::HasForgotten { group: self.group, index, term, last: self.raft.raft_log.last_index() }
    }

    /// Ends the state once everything is there again.
    pub(super) fn recall(&mut self) {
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
