//! Detects that this member has lost acknowledged data, and keeps it out of elections (guarantee
//! W16 in `docs/reference/guarantees.md`).
//!
//! Raft's safety depends on every acknowledgement and vote being durable. A member whose directory
//! was wiped, swapped or restored from a backup has lost some of them, and could help elect a
//! leader that lacks entries committed with this member's acknowledgement. A node that sees proof
//! of such a loss therefore neither votes nor campaigns until it has recovered the lost entries.
//! This state is made durable before any later message is sent, and survives restarts and
//! snapshots.
//!
//! ```text
//!            a proof, or the mark that the log has stored
//! healthy ───────────────────────────────────────────────> Forgotten { index, term }: may rise
//!    ^                                                         │ a leader's append bounds
//!    │  applied and durable up to the index, or an             v what was acknowledged
//!    └─ entry of a later term is applied and durable ───── Forgotten { index, term }: final
//! ```
//!
//! # Proofs
//!
//! References are to raft 0.7.0. "Acknowledged" means that the message was sent, which happens only
//! after the log was durable. Messages may be delayed, lost or duplicated; no rule depends on their
//! order.
//!
//! * **A heartbeat whose commit index is beyond the local last index.** A heartbeat carries the
//!   leader's `min(matched, committed)` (`RaftCore::send_heartbeat`). `matched` starts at 0 in each
//!   term (`Progress::reset`; `Progress::new` for a new member), and only a successful
//!   `MsgAppendResponse` from this node in that term raises it. So this node had the entry durably,
//!   and because the entry is committed, no correct leader has truncated it since. The rule also
//!   holds for a delayed heartbeat from an earlier term. A member that merely lags does not trigger
//!   it: its `matched` is an index that it acknowledged and still has.
//! * **A heartbeat with a nonzero commit index in a term above the local term.** This node
//!   acknowledged an entry in that term, and a term is durable before any acknowledgement in it is
//!   sent.
//! * **A granted vote in a term above the local term.** This node requested the vote, and its term
//!   is durable before a request is sent. A granted vote carries the term of the request
//!   (`Raft::step`); a pre-vote is requested for the local term plus one. A rejection carries the
//!   sender's own term and proves nothing.
//! * **A successful append response in a term above the local term.** This node was the leader of
//!   that term. (A `MsgAppendResponse` with index 0 proves nothing, because it is also the reply to
//!   a stale leader.)
//!
//! A lagging leader, a mismatched append, or a higher term alone proves nothing. Nor does a late
//! message of an earlier group with this id. The member starts above the terms of that group.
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
//! # A leader that may be deposed
//!
//! A mark from the log does not tell in which terms this node took part. A leader that it had
//! helped to replace could commit other entries with its acknowledgements. So the node acknowledges
//! only committed entries, and its mark stays, until its leader has answered a linearizable read,
//! which a quorum without this node has confirmed. If the others are no quorum, as of all entries
//! that the leader has committed, nobody can confirm the leader, and the node trusts it.
//!
//! # Catching up
//!
//! The node keeps following: it stores and acknowledges appends and snapshots, and those
//! acknowledgements are truthful. It does not confirm reads, because it may have acknowledged a
//! newer leader before the loss. A leader in the replicate state ignores rejections at or below
//! `matched` (`Progress::maybe_decr_to`), so the node also rejects the next index. That switches
//! the leader to probing, and a probe may go below `matched`. A leader that believes this node is
//! up to date sends no appends at all, so the node answers a heartbeat in the same way, by
//! rejecting the index after the commit index. It records a vote for the leader of its term.
//!
//! A command that the node applies again may create a group that it has also lost. The log marks
//! such a group only while this one is marked, so the mark waits for the state machine.

use ::raft::eraftpb::{Entry, Message, MessageType};
use ::raft::{INVALID_ID, ProgressState, Raft, StateRole};

use super::guards::message_to;
use super::writer::applying::Applying;
use crate::groups::raft_interface::MarkedApply;
use crate::raft::{Forgotten, GroupStorage, Result, SafeStorage, WriteBatch};
use crate::util::random::random_u64;
use crate::util::trace::event;

/// The entry and the term that this member once had, according to a message.
#[derive(Clone, Copy, Debug)]
pub(in crate::raft) struct Proof {
    /// An index that it has acknowledged, or 0.
    pub(in crate::raft) index: u64,
    /// A term in which it took part.
    pub(in crate::raft) term: u64,
    pub(in crate::raft) lost: Lost,
}

/// The part of a [`Proof`] that the member's log lacks.
#[derive(Clone, Copy, Debug)]
pub(in crate::raft) enum Lost {
    /// The log ends at `last`.
    Entries { last: u64 },
    /// The log has only the term `known`.
    Term { known: u64 },
}

/// Looks for proof of a data loss in a message that has passed the other checks.
#[inline(always)]
pub(super) fn find_proof(raft: &Raft<SafeStorage>, m: &Message) -> Option<Proof> {
    let of_term = |index, term| Some(Proof { index, term, lost: Lost::Term { known: raft.term } });
    match m.get_msg_type() {
        MessageType::MsgHeartbeat if m.commit > raft.raft_log.last_index() => Some(Proof {
            index: m.commit,
            term: m.term,
            lost: Lost::Entries { last: raft.raft_log.last_index() },
        }),
        MessageType::MsgHeartbeat if m.commit > 0 && m.term > raft.term => of_term(m.commit, m.term),
        MessageType::MsgRequestVoteResponse if !m.reject && m.term > raft.term => of_term(0, m.term),
        MessageType::MsgRequestPreVoteResponse if !m.reject && m.term > raft.term + 1 => {
            of_term(0, m.term - 1)
        }
        MessageType::MsgAppendResponse if !m.reject && m.index > 0 && m.term > raft.term => {
            of_term(m.index, m.term)
        }
        _ => None,
    }
}

/// Whether a message asks for a vote, or answers such a request.
pub(super) fn is_about_votes(m: &Message) -> bool {
    matches!(
        m.get_msg_type(),
        MessageType::MsgRequestVote
            | MessageType::MsgRequestPreVote
            | MessageType::MsgRequestVoteResponse
            | MessageType::MsgRequestPreVoteResponse
    )
}

/// This member's mark.
#[derive(Debug, Default)]
pub(super) struct DataLoss {
    known: Option<Forgotten>,
    /// Whether the mark has changed since it was last written to the log.
    is_unstored: bool,
    /// The highest append seen.
    began: AppendStart,
    /// The ticks since a marked member last heard from its leader.
    silence: u64,
    /// The context of the read that shows that the leader is not deposed, if the log had the mark.
    question: Option<[u8; 8]>,
    doubts_leader: bool,
    /// See `GroupStorage::earlier_term`.
    earlier_term: u64,
    /// Held from the handing out of work until it is applied.
    marked_apply: Option<MarkedApply>,
}

/// An append's term and previous index. The order of the fields makes the term compare first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct AppendStart {
    term: u64,
    previous_index: u64,
}

impl DataLoss {
    pub(super) fn of(storage: &GroupStorage, id: u64) -> Self {
        let known = storage.recovered().forgotten;
        let doubts_leader = known.is_some_and(|mark| !mark.is_final);
        let question = doubts_leader.then(|| random_u64().to_le_bytes());
        let earlier_term = storage.earlier_term(id);
        DataLoss { known, question, doubts_leader, earlier_term, ..DataLoss::default() }
    }

    pub(super) fn known(&self) -> Option<Forgotten> {
        self.known
    }

    /// Whether the member must neither vote nor campaign.
    #[inline]
    pub(super) fn is_marked(&self) -> bool {
        self.known.is_some()
    }

    #[inline]
    pub(super) fn is_unstored(&self) -> bool {
        self.is_unstored
    }

    pub(super) fn stage(&self, group: u64, batch: &mut WriteBatch) -> Result<()> {
        if self.is_unstored { batch.set_forgotten(group, self.known) } else { Ok(()) }
    }

    pub(super) fn set_stored(&mut self) {
        self.is_unstored = false;
    }

    fn set(&mut self, mark: Option<Forgotten>) {
        self.is_unstored |= mark != self.known;
        self.known = mark;
    }

    /// Marks the member, and restores the term that it once had.
    pub(super) fn prove(&mut self, raft: &mut Raft<SafeStorage>, proof: Proof) {
        let term = proof.term.max(raft.term);
        let mut mark = self.known.unwrap_or_else(|| {
            let group = raft.store().group().id();
            event!(error, target: "seawall::raft", group = group, index = proof.index, term = proof.term,
                "this member has lost acknowledged data: it neither votes nor campaigns");
            Forgotten::at_least(proof.index, term)
        });
        mark.is_final &= term <= mark.term;
        mark.index = mark.index.max(proof.index);
        mark.term = mark.term.max(term);
        self.set(Some(mark));
        if term > raft.term || raft.state != StateRole::Follower {
            raft.become_follower(term, INVALID_ID);
        }
    }

    /// Notes an append of the present term or a later one, which makes the index to recover final.
    #[inline(always)]
    pub(super) fn note_append(&mut self, raft: &Raft<SafeStorage>, append: &Message) {
        self.began = self.began.max(AppendStart { term: append.term, previous_index: append.index });
        let Some(mark) = self.known.filter(|mark| !mark.is_final && append.term >= mark.term) else { return };
        let others = raft.prs().iter().map(|(id, _)| *id).filter(|id| *id != raft.id);
        self.doubts_leader &=
            raft.raft_log.applied < append.commit || raft.prs().has_quorum(&others.collect());
        if !self.doubts_leader {
            let index = mark.index.max(append.commit).max(self.began.previous_index);
            self.set(Some(Forgotten { index, term: append.term, is_final: true }));
        }
    }

    /// Whether a `MsgReadIndexResp` answers this member's own question. `term` is the member's.
    pub(super) fn take_answer(&mut self, answer: &Message, term: u64) -> bool {
        let is_own = self.question.is_some_and(|own| answer.entries.iter().any(|read| read.data[..] == own));
        // The leader of a later term says nothing about the one that this member follows.
        self.doubts_leader &= !(is_own && answer.term <= term);
        is_own
    }

    /// Whether a message of a lower term than the member's may have been sent to an earlier group.
    #[inline]
    pub(super) fn is_of_earlier_group(&self, m: &Message, term: u64) -> bool {
        m.term <= self.earlier_term && m.term < term && !self.is_marked()
    }

    /// Moves above the terms in which this member may have voted in an earlier group. A marked one
    /// moves only to its mark's term, because it could not help to replace a leader of that term.
    pub(super) fn leave_earlier_terms(&self, raft: &mut Raft<SafeStorage>) {
        let above_earlier = self.earlier_term.saturating_add(u64::from(self.earlier_term > 0));
        let term = self.known.map_or(above_earlier, |mark| mark.term);
        if term > raft.term {
            raft.become_follower(term, INVALID_ID);
        }
    }

    /// Makes the log mark its new groups until the work that is being handed out is applied.
    #[cold]
    pub(super) fn begin_apply(&mut self, storage: &GroupStorage) {
        self.marked_apply = Some(storage.shared().log().marked_apply());
    }

    /// The state machine must have finished the work up to `applying.applied`.
    pub(super) fn finish_apply(&mut self, applying: &Applying) {
        if applying.applied >= applying.handed_out {
            self.marked_apply = None;
        }
    }

    /// Lets some ticks pass, perhaps none, and clears the mark once the member has caught up.
    #[allow(clippy::useless_conversion)] // `Bytes` under one codec, `Vec<u8>` under the other
    pub(super) fn review(&mut self, raft: &mut Raft<SafeStorage>, applying: &Applying, ticks: u64) {
        self.finish_apply(applying);
        raft.store().group().as_group().end_loading();
        // Raft would forget a silent leader only by a campaign.
        self.silence = self.silence.saturating_add(ticks);
        if self.silence >= raft.election_timeout() as u64 {
            raft.leader_id = INVALID_ID;
        }
        if let Some(question) =
            self.question.filter(|_| self.doubts_leader && ticks > 0 && raft.leader_id != INVALID_ID)
        {
            let mut read = Message { term: 0, ..message_to(raft, raft.leader_id, MessageType::MsgReadIndex) };
            read.entries.push(Entry { data: question[..].to_owned().into(), ..Entry::default() });
            raft.msgs.push(read);
        }
        let Some(Forgotten { index, term, is_final: true }) = self.known else { return };
        let log = &raft.raft_log;
        let mut has = log.committed.min(log.persisted);
        // A host's groups have no member id. It gives each new replica a new id instead of a mark.
        if !matches!(raft.store().group().has_member_id(), Ok(false)) {
            has = has.min(applying.applied);
        }
        if has >= index || log.term(has).is_ok_and(|reached| reached > term) {
            self.set(None);
            self.marked_apply = None;
            let group = raft.store().group().id();
            event!(info, target: "seawall::raft", group = group, index = has, "this member has caught up");
        }
    }
}

/// Passes to raft the part of a message that a marked member may act on.
pub(super) fn step_marked(
    lost: &mut DataLoss,
    raft: &mut Raft<SafeStorage>,
    mut m: Message,
) -> ::raft::Result<()> {
    let log = &raft.raft_log;
    let mut counted = None;
    match m.get_msg_type() {
        // To a candidate, this member appears to be down.
        _ if is_about_votes(&m) => return Ok(()),
        MessageType::MsgAppend | MessageType::MsgHeartbeat if m.term < raft.term => {
            tell_term(raft, m.from);
            return Ok(());
        }
        MessageType::MsgAppend => {
            // Raft ignores an entire append that starts below the commit index, and this leader's
            // probes might all start there.
            let entries = m.take_entries().into_iter();
            let (known, new): (Vec<_>, Vec<_>) = entries.partition(|entry| entry.index <= log.committed);
            if let Some(last) = known.last() {
                m.index = last.index;
                m.log_term = last.term;
            }
            #[allow(clippy::useless_conversion)] // `RepeatedField` under one codec, `Vec` under the other
            m.set_entries(new.into());
        }
        MessageType::MsgHeartbeat => {
            let awaits_append = m.commit > 0 && lost.known.is_some_and(|mark| !mark.is_final);
            counted = Some(m.commit).filter(|commit| awaits_append || *commit > log.last_index());
            // Only an entry of the leader's own term shows that the two logs match.
            let matched = if log.last_term() == m.term { log.last_index() } else { log.committed };
            m.commit = m.commit.min(matched);
            // Without the context, the response confirms no read.
            m.context.clear();
        }
        _ => {}
    }
    let Message { from, term, .. } = m;
    let previous_index = m.entries.first().map(|_| m.index);
    let outcome = raft.step(m);
    if lost.doubts_leader {
        let committed = raft.raft_log.committed;
        let answers = raft.msgs.iter_mut().filter(|m| m.get_msg_type() == MessageType::MsgAppendResponse);
        answers.filter(|answer| !answer.reject).for_each(|answer| answer.index = answer.index.min(committed));
    }
    if raft.leader_id == from && raft.term == term {
        lost.silence = 0;
        help_leader_probe(raft, previous_index, counted);
    }
    outcome
}

/// By default raft tells a leader of its later term only by a campaign.
#[cold]
pub(super) fn tell_term(raft: &mut Raft<SafeStorage>, leader: u64) {
    raft.msgs.push(message_to(raft, leader, MessageType::MsgAppendResponse));
}

/// Lets a leader forget the position of a member that rejects the index after its last entry. Raft
/// would send no further probe to a member that it believes to be up to date.
#[cold]
pub(super) fn forget_position(raft: &mut Raft<SafeStorage>, rejection: &Message) {
    if raft.state == StateRole::Leader
        && rejection.index > raft.raft_log.last_index()
        && let Some(peer) = raft.mut_prs().get_mut(rejection.from)
        && peer.state == ProgressState::Probe
    {
        peer.matched = 0;
    }
}

/// Records a vote for the leader, and sends the rejections that make it probe for the end of this
/// log. `previous_index` is that of an append, and `counted` the commit index of a heartbeat.
fn help_leader_probe(raft: &mut Raft<SafeStorage>, previous_index: Option<u64>, counted: Option<u64>) {
    if raft.vote == INVALID_ID {
        raft.vote = raft.leader_id;
    }
    if let Some(answer) = raft.msgs.last()
        && answer.get_msg_type() == MessageType::MsgAppendResponse
        && answer.reject
        && Some(answer.index) == previous_index
    {
        raft.msgs.push(Message { index: answer.index + 1, ..answer.clone() });
    }
    let Some(counted) = counted else { return };
    let last = raft.raft_log.last_index().min(counted);
    // The rejection that the leader acts on depends on its state: `last` while it is probing,
    // `counted + 1` while it believes that this member is up to date, `counted` after a snapshot.
    for index in [last, counted + 1, counted] {
        if index >= raft.raft_log.first_index() && (last < counted || index > last) {
            let rejection = message_to(raft, raft.leader_id, MessageType::MsgAppendResponse);
            raft.msgs.push(Message { index, reject: true, reject_hint: last, ..rejection });
        }
    }
}
