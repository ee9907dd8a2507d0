//! Tells a real loss of data from a stray message that looks like proof of one.
//!
//! [`find_proof`] holds only for messages of this group. A late message of an earlier group with
//! the same id, or a misrouted one, looks the same, and the mark of a loss cannot be undone. So one
//! message is only a *claim*. A leader repeats a true claim with each heartbeat.
//!
//! ```text
//!             claim              repeated for an election timeout
//!   healthy ─────────> suspect ───────────────────────────────────> marked, and stopped
//!      ^                  │ the sender has contradicted its claim, and not made it for a timeout;
//!      └──────────────────┘ or an entry of a later term is committed here;
//!                           or the sender has been silent for two timeouts, and either is no voter
//!                           or claims a term that another node has led
//! ```
//!
//! **Invariants.**
//!
//! * Raft never sees a claim, nor another message of its sender in that term, which could hide the
//!   loss by replacing a part of it.
//! * A suspect neither votes, campaigns nor leads. Silence does not end that if the sender may be
//!   the leader, because the moment after a leader's death is when a vote does harm.
//! * For an election timeout after its last repetition, a claim is *fresh*, and no message refutes
//!   it. A contradiction may be an older message that the claim has overtaken.
//! * While a claim is fresh, a suspect acknowledges neither entries nor reads of an earlier term.
//!   Their leader may be deposed, and would overwrite committed entries or serve a stale read with
//!   this member's help. The limit keeps a stray message from stopping replication for good.
//! * A claim is durable before `step` returns, and is fresh again after a restart.

use ::raft::eraftpb::{Message, MessageType};
use ::raft::{INVALID_ID, Raft, Storage};

use super::stored_claims::{self, StoredClaim};
use crate::Flush;
use crate::raft::drivers::driving::data_loss::{Proof, find_proof};
use crate::raft::{GroupStorage, Result};

/// The most senders whose claims are kept. One is enough to keep the member from voting.
const MAX_CLAIMS: usize = 16;

/// The claims that are neither confirmed nor refuted, at most one for each sender.
#[derive(Debug)]
pub(super) struct Suspicion {
    claims: Vec<Claim>,
    /// The claims as the log has them.
    in_log: Vec<StoredClaim>,
}

#[derive(Debug)]
struct Claim {
    stored: StoredClaim,
    /// The ticks since the sender began to repeat it without a long pause.
    age: u64,
    /// The ticks since the sender last made it.
    silence: u64,
    /// Whether the sender has contradicted the claim since it last made it.
    is_contradicted: bool,
}

/// The decision about a message.
#[derive(Clone, Copy, Debug)]
pub(super) enum Verdict {
    Admit,
    /// Answer the heartbeat, so that a healthy leader stays in office, but confirm no read.
    AdmitWithoutRead,
    /// Drop it, because of this node's claim.
    Drop {
        claimant: u64,
    },
    /// The member has lost data.
    Confirmed(Proof),
}

/// Whether a message asks for a vote, or answers such a request.
fn is_about_votes(message: &Message) -> bool {
    matches!(
        message.get_msg_type(),
        MessageType::MsgRequestVote
            | MessageType::MsgRequestPreVote
            | MessageType::MsgRequestVoteResponse
            | MessageType::MsgRequestPreVoteResponse
            | MessageType::MsgTimeoutNow
    )
}

impl Suspicion {
    pub(super) fn load<S: Storage>(storage: &GroupStorage, raft: &Raft<S>) -> Result<Suspicion> {
        let in_log = stored_claims::load(storage)?;
        let mut suspicion = Suspicion { claims: in_log.iter().copied().map(Claim::new).collect(), in_log };
        // A recovery from a lost quorum, or another driver, may have committed in a later term.
        suspicion.advance(raft, 0);
        Ok(suspicion)
    }

    /// Writes the claims if they have changed. With [`Flush::ByCaller`], it waits for the disk.
    pub(super) fn store(&mut self, storage: &GroupStorage, flush: Flush) -> Result<()> {
        let claims: Vec<StoredClaim> = self.claims.iter().map(|claim| claim.stored).collect();
        if claims != self.in_log {
            stored_claims::store(storage, &claims, flush)?;
            self.in_log = claims;
        }
        Ok(())
    }

    /// A node whose claim is open, if the member is a suspect.
    #[inline]
    pub(super) fn claimant(&self) -> Option<u64> {
        self.claims.first().map(|claim| claim.stored.from)
    }

    /// Whether a message needs [`Suspicion::judge`]. Any other one is admitted.
    #[inline(always)]
    pub(super) fn must_judge<S: Storage>(&self, raft: &Raft<S>, message: &Message) -> bool {
        !self.claims.is_empty() || find_proof(raft, message).is_some()
    }

    /// Judges a message that has passed the other checks.
    pub(super) fn judge<S: Storage>(&mut self, raft: &Raft<S>, message: &Message) -> Verdict {
        match find_proof(raft, message) {
            Some(proof) => self.note_claim(raft, message.from, proof),
            None => self.judge_as_suspect(message, raft.election_timeout() as u64),
        }
    }

    fn note_claim<S: Storage>(&mut self, raft: &Raft<S>, from: u64, proof: Proof) -> Verdict {
        let timeout = raft.election_timeout() as u64;
        let mut new =
            Claim::new(StoredClaim { from, index: proof.index, term: proof.term, has_other_leader: false });
        // A leader is about to step down, and then no longer knows that it has led.
        new.note_leader(raft);
        let is_full = self.claims.len() >= MAX_CLAIMS;
        match self.claims.iter_mut().find(|claim| claim.stored.from == from) {
            // An overtaken claim must not lower the term below which leaders count as deposed.
            Some(claim) if claim.supersedes(proof.term, timeout) => claim.is_contradicted = false,
            Some(claim) if claim.stored.term != proof.term || claim.is_interrupted(timeout) => *claim = new,
            Some(claim) if claim.age >= timeout => return Verdict::Confirmed(proof),
            Some(claim) => claim.silence = 0,
            None if is_full => {}
            None => self.claims.push(new),
        }
        Verdict::Drop { claimant: from }
    }

    fn judge_as_suspect(&mut self, message: &Message, timeout: u64) -> Verdict {
        for claim in &mut self.claims {
            claim.is_contradicted |= claim.is_contradicted_by(message);
        }
        self.claims.retain(|claim| !claim.is_refuted(timeout));
        if let Some(claim) = self.claims.iter().find(|claim| claim.bars(message, timeout)) {
            return Verdict::Drop { claimant: claim.stored.from };
        }
        let is_heartbeat = message.get_msg_type() == MessageType::MsgHeartbeat;
        if is_heartbeat && self.claims.iter().any(|claim| claim.supersedes(message.term, timeout)) {
            return Verdict::AdmitWithoutRead;
        }
        Verdict::Admit
    }

    /// Whether a suspect must discard a message that it has yet to send.
    pub(super) fn withholds(&self, message: &Message, timeout: u64) -> bool {
        let is_acknowledgement = match message.get_msg_type() {
            MessageType::MsgAppendResponse => true,
            MessageType::MsgHeartbeatResponse => !message.context.is_empty(),
            _ => false,
        };
        let is_superseded = self.claims.iter().any(|claim| claim.supersedes(message.term, timeout));
        is_about_votes(message) || (is_acknowledgement && is_superseded)
    }

    /// Lets some ticks pass, perhaps none, and drops the claims that no longer matter.
    pub(super) fn advance<S: Storage>(&mut self, raft: &Raft<S>, ticks: u64) {
        let voters = raft.prs().conf().voters();
        let timeout = raft.election_timeout() as u64;
        let longest_silence = timeout.saturating_mul(2);
        self.claims.retain_mut(|claim| {
            claim.age = claim.age.saturating_add(ticks);
            claim.silence = claim.silence.saturating_add(ticks);
            claim.note_leader(raft);
            // That term's leader was elected without this member, so its log is complete.
            let has_caught_up = committed_term(raft) > claim.stored.term;
            // A member that was emptied and started like a new one knows no voters.
            let may_be_voter = voters.contains(claim.stored.from) || raft.prs().iter().len() == 0;
            let may_be_leader = may_be_voter && !claim.stored.has_other_leader;
            !has_caught_up && !claim.is_refuted(timeout) && (may_be_leader || claim.silence < longest_silence)
        });
    }
}

/// The term of the last committed entry that is durable here.
fn committed_term<S: Storage>(raft: &Raft<S>) -> u64 {
    let log = &raft.raft_log;
    log.term(log.committed.min(log.persisted)).unwrap_or(0)
}

impl Claim {
    fn new(stored: StoredClaim) -> Claim {
        Claim { stored, age: 0, silence: 0, is_contradicted: false }
    }

    fn is_fresh(&self, timeout: u64) -> bool {
        self.silence < timeout
    }

    /// Whether a repetition counts as a new claim.
    fn is_interrupted(&self, timeout: u64) -> bool {
        self.is_contradicted || !self.is_fresh(timeout)
    }

    fn is_refuted(&self, timeout: u64) -> bool {
        self.is_contradicted && !self.is_fresh(timeout)
    }

    /// Whether the leader of `term` must be treated as deposed.
    fn supersedes(&self, term: u64, timeout: u64) -> bool {
        term < self.stored.term && self.is_fresh(timeout)
    }

    /// Whether raft must not see a message while this claim is open.
    fn bars(&self, message: &Message, timeout: u64) -> bool {
        let is_of_claim = message.from == self.stored.from && message.term == self.stored.term;
        let is_append = message.get_msg_type() == MessageType::MsgAppend;
        is_about_votes(message) || is_of_claim || (is_append && self.supersedes(message.term, timeout))
    }

    /// Notes whether another node than the sender leads the claim's term. That leader has all
    /// committed entries, and makes a claim of its own if this member has lost any.
    fn note_leader<S: Storage>(&mut self, raft: &Raft<S>) {
        let is_up_to_date = raft.term == self.stored.term && committed_term(raft) == raft.term;
        if is_up_to_date && raft.leader_id != INVALID_ID && raft.leader_id != self.stored.from {
            self.stored.has_other_leader = true;
        }
    }

    /// Whether a message that is no claim shows that its sender has not reached the claim's term or
    /// index, or leads that term and misses nothing.
    fn is_contradicted_by(&self, message: &Message) -> bool {
        if message.from != self.stored.from {
            return false;
        }
        let StoredClaim { index, term, .. } = self.stored;
        match message.get_msg_type() {
            MessageType::MsgHeartbeat => message.term <= term,
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote => {
                message.term <= term || message.index < index
            }
            _ => false,
        }
    }
}
