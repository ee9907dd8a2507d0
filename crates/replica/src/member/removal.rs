//! How a replica learns that its member was removed.
//!
//! Its own log is not enough. The entry may never arrive, because a leader stops sending to a
//! removed member. And an entry that does arrive may be history, if the member was added again
//! later. So a replica that is in doubt asks its peers, which answer after a read barrier.

use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use crate::error::Error;
use crate::mailbox::Mailbox;
use crate::mailbox::route::FrameSender;

/// Ticks without a leader before a replica asks, and between its questions.
const ASK_TICKS: u64 = 30;

/// The same for a replica that has a reason for its doubt.
const URGENT_ASK_TICKS: u64 = 3;

const MAX_QUESTIONS: usize = 16;

/// The asking side.
#[derive(Default)]
pub(super) struct Removal {
    /// The replica has applied its removal, but a leader had committed more.
    is_unconfirmed: bool,
    /// The highest commit index in a leader's append since the replica started.
    leader_commit: Option<u64>,
    /// The tick of the last message from a leader.
    leader_heard_at: Option<u64>,
    /// The tick of the last message from a leader, or of the last question.
    quiet_since: Option<u64>,
    questions_asked: usize,
}

impl Removal {
    pub(super) fn heard_leader(&mut self, now: u64) {
        self.leader_heard_at = Some(now);
        self.quiet_since = Some(now);
    }

    /// Whether no leader sends to this replica any more, as is the case after its removal.
    pub(super) fn has_no_leader(&self, now: u64) -> bool {
        self.leader_heard_at.is_none_or(|tick| now >= tick + ASK_TICKS)
    }

    pub(super) fn heard_commit(&mut self, commit: u64) {
        self.leader_commit = self.leader_commit.max(Some(commit));
    }

    pub(super) fn is_unconfirmed(&self) -> bool {
        self.is_unconfirmed
    }

    pub(super) fn set_unconfirmed(&mut self, is_unconfirmed: bool) {
        self.is_unconfirmed = is_unconfirmed;
    }

    /// Whether the replica has applied all that it knows a leader to have committed.
    pub(super) fn is_current(&self, applied: u64) -> bool {
        self.leader_commit.is_some_and(|commit| applied >= commit)
    }

    /// Whether it is time to ask, which this call counts as done.
    pub(super) fn take_turn_to_ask(&mut self, now: u64) -> bool {
        self.take_turn(now, if self.is_unconfirmed { URGENT_ASK_TICKS } else { ASK_TICKS })
    }

    pub(super) fn take_turn_to_ask_urgently(&mut self, now: u64) -> bool {
        self.take_turn(now, URGENT_ASK_TICKS)
    }

    fn take_turn(&mut self, now: u64, wait: u64) -> bool {
        let is_due = now >= *self.quiet_since.get_or_insert(now) + wait;
        if is_due {
            self.quiet_since = Some(now);
            self.questions_asked += 1;
        }
        is_due
    }

    pub(super) fn questions_asked(&self) -> usize {
        self.questions_asked
    }
}

/// The answering side: the questions of replicas that are no members here.
#[derive(Default)]
pub(super) struct MembershipQuestions(Vec<Question>);

struct Question {
    asker: FrameSender,
    arrived: u64,
    /// `None` once the read barrier has been passed.
    barrier: Option<oneshot::Receiver<Result<(), Error>>>,
}

impl MembershipQuestions {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn push(&mut self, asker: FrameSender, mailbox: &Mailbox, now: u64) {
        if self.0.len() < MAX_QUESTIONS
            && self.0.iter().all(|question| question.asker.member != asker.member)
            && let Ok(barrier) = mailbox.read_barrier()
        {
            self.0.push(Question { asker, arrived: now, barrier: Some(barrier) });
        }
    }

    /// Takes the askers whose barrier had been passed at the previous call. The members that the
    /// driver has seen applied since then are current enough to answer them.
    pub(super) fn take_answerable(&mut self, now: u64) -> Vec<FrameSender> {
        let answerable = self.0.extract_if(.., |question| question.barrier.is_none());
        let answerable = answerable.map(|question| question.asker).collect();
        self.0.retain_mut(|question| match question.barrier.as_mut().map(oneshot::Receiver::try_recv) {
            Some(Ok(Ok(()))) => question.barrier.take().is_some(),
            Some(Err(TryRecvError::Empty)) => now < question.arrived + ASK_TICKS,
            _ => false,
        });
        answerable
    }
}
