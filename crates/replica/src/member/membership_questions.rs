//! The questions about membership that a member has in flight: its own, and those of hosts that are
//! no members here.

use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use crate::error::Error;
use crate::mailbox::Mailbox;
use crate::wire::stamp::FrameSender;

/// The ticks after which a question is dropped. Its asker repeats it.
const QUESTION_TICKS: u64 = 30;

const MAX_QUESTIONS: usize = 16;

#[derive(Default)]
pub(super) struct MembershipQuestions {
    received: Vec<Question>,
    outsiders_asked: usize,
}

struct Question {
    asker: FrameSender,
    arrived: u64,
    /// `None` once the read barrier has been passed.
    barrier: Option<oneshot::Receiver<Result<(), Error>>>,
}

impl MembershipQuestions {
    /// Whether no question waits for this member's answer.
    pub(super) fn is_empty(&self) -> bool {
        self.received.is_empty()
    }

    pub(super) fn push(&mut self, asker: FrameSender, mailbox: &Mailbox, now: u64) {
        if self.received.len() < MAX_QUESTIONS
            && self.received.iter().all(|question| question.asker.member != asker.member)
            && let Ok(barrier) = mailbox.read_barrier()
        {
            self.received.push(Question { asker, arrived: now, barrier: Some(barrier) });
        }
    }

    /// Takes the askers whose barrier had been passed at the previous call. The members that the
    /// driver has seen applied since then are current enough to answer them.
    pub(super) fn take_answerable(&mut self, now: u64) -> Vec<FrameSender> {
        let answerable = self.received.extract_if(.., |question| question.barrier.is_none());
        let answerable = answerable.map(|question| question.asker).collect();
        self.received.retain_mut(|question| {
            match question.barrier.as_mut().map(oneshot::Receiver::try_recv) {
                Some(Ok(Ok(()))) => question.barrier.take().is_some(),
                Some(Err(TryRecvError::Empty)) => now < question.arrived + QUESTION_TICKS,
                _ => false,
            }
        });
        answerable
    }

    /// Each of these hosts in turn.
    pub(super) fn next_outsider(&mut self, outsiders: &[u64]) -> Option<u64> {
        self.outsiders_asked += 1;
        outsiders.get(self.outsiders_asked.checked_rem(outsiders.len())?).copied()
    }
}
