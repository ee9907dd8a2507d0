//! A leader's placement state: whether it is pinned, and its pending transfer.

use std::collections::BTreeMap;

/// A transfer has failed if the member still leads after this many ticks. Raft abandons it earlier.
pub(crate) const TRANSFER_TICKS: u64 = 15;

/// A failed transfer has stopped the group's commands for a while, so an optional one is not
/// repeated for this many ticks.
const BACKOFF_TICKS: u64 = 300;

/// A new leader stays for this many ticks, within which the caller of an explicit transfer pins it.
/// That also spaces the moves of one group while several hosts even out their load.
const TENURE_TICKS: u64 = 50;

/// A request for a transfer to a drained host is refused once it has been repeated for this many
/// ticks.
const RESUME_TICKS: u64 = 10;

/// A leader that is to be removed hands over first. Its successor stays for this many ticks even if
/// it is drained, within which the caller repeats the removal there.
const REMOVAL_TICKS: u64 = 10;

pub(super) struct Placement {
    elected_at: u64,
    /// An operator has transferred leadership here.
    is_pinned: bool,
    may_move_at: u64,
    transfer: Option<Transfer>,
    /// By drained member, the tick of the first recent request for a transfer to it.
    drained_targets: BTreeMap<u64, u64>,
}

struct Transfer {
    to: u64,
    deadline: u64,
}

impl Placement {
    pub(super) fn new(now: u64) -> Placement {
        Placement {
            elected_at: now,
            is_pinned: false,
            may_move_at: now + TENURE_TICKS,
            transfer: None,
            drained_targets: BTreeMap::new(),
        }
    }

    pub(super) fn set_pinned(&mut self, is_pinned: bool) {
        self.is_pinned = is_pinned;
    }

    /// Whether leadership may move although this member could keep it.
    pub(super) fn may_move(&self, now: u64) -> bool {
        !self.is_pinned && now >= self.may_move_at
    }

    pub(super) fn may_get_removal(&self, now: u64) -> bool {
        now < self.elected_at + REMOVAL_TICKS
    }

    /// Takes a request for a transfer to a drained member. Returns whether it may still wait.
    pub(super) fn await_resume(&mut self, member: u64, now: u64) -> bool {
        self.drained_targets.retain(|_, first| now < *first + 2 * RESUME_TICKS);
        let may_wait = now < *self.drained_targets.entry(member).or_insert(now) + RESUME_TICKS;
        if !may_wait {
            self.drained_targets.remove(&member);
        }
        may_wait
    }

    pub(super) fn is_transferring(&self) -> bool {
        self.transfer.is_some()
    }

    pub(super) fn begin_transfer(&mut self, to: u64, now: u64) {
        self.transfer = Some(Transfer { to, deadline: now + TRANSFER_TICKS });
    }

    /// Ends a transfer that is overdue, and returns the member that has not taken over.
    pub(super) fn take_failed_transfer(&mut self, now: u64) -> Option<u64> {
        let failed = self.transfer.take_if(|transfer| transfer.deadline <= now)?;
        self.may_move_at = now + BACKOFF_TICKS;
        Some(failed.to)
    }
}
