//! Decides when a stalled transfer loses its group's only view to another member.
//!
//! A receiver that is dead, partitioned or has a stalled disk would otherwise hold the view until
//! its connection times out. The member that waits meanwhile may be needed for a quorum.
//!
//! **Invariant.** A member that was preempted preempts no other until it has received a view. Two
//! receivers that are merely slow therefore cannot interrupt each other for ever.

use std::collections::BTreeSet;

/// The ticks for which a member waits behind a transfer that makes no progress.
const MAX_STALLED_TICKS: u64 = 100;

#[derive(Debug, Default)]
pub(super) struct ViewContention {
    transfer: Option<ViewTransfer>,
    preempted: BTreeSet<u64>,
}

#[derive(Debug)]
struct ViewTransfer {
    receiver: u64,
    /// The chunks that the view had written when it was last seen to wait for the receiver.
    blocked_at: Option<u64>,
    /// The ticks for which another member has waited since then, if one has.
    waited: Option<u64>,
}

impl ViewContention {
    pub(super) fn begin_transfer(&mut self, receiver: u64) {
        self.transfer = Some(ViewTransfer { receiver, blocked_at: None, waited: None });
    }

    /// Records a request that has to wait.
    pub(super) fn record_request(&mut self, member: u64) {
        if let Some(transfer) = &mut self.transfer
            && transfer.receiver != member
            && !self.preempted.contains(&member)
        {
            transfer.waited.get_or_insert(0);
        }
    }

    /// Advances by one tick, with the pipe's [`blocked_at`](super::pipe::Pipe::blocked_at). Returns
    /// whether the transfer is preempted now.
    pub(super) fn tick(&mut self, blocked_at: Option<u64>) -> bool {
        let Some(transfer) = &mut self.transfer else { return false };
        let is_stalled = blocked_at.is_some() && blocked_at == transfer.blocked_at;
        transfer.blocked_at = blocked_at;
        transfer.waited = if is_stalled { transfer.waited.map(|ticks| ticks + 1) } else { None };
        if transfer.waited < Some(MAX_STALLED_TICKS) {
            return false;
        }
        self.preempted.insert(transfer.receiver);
        self.transfer = None;
        true
    }

    /// Records that the transfer has taken all of the view's data.
    pub(super) fn record_completion(&mut self) {
        if let Some(transfer) = &self.transfer {
            self.preempted.remove(&transfer.receiver);
        }
    }

    pub(super) fn end_transfer(&mut self) {
        self.transfer = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STALLED: fn(u64) -> Option<u64> = |_| Some(1);

    fn is_preempted(
        contention: &mut ViewContention,
        receiver: u64,
        asker: u64,
        blocked_at: fn(u64) -> Option<u64>,
    ) -> bool {
        contention.begin_transfer(receiver);
        (0..3 * MAX_STALLED_TICKS).any(|tick| {
            contention.record_request(asker);
            contention.tick(blocked_at(tick))
        })
    }

    #[test]
    fn only_a_stalled_receiver_is_preempted_and_only_by_another() {
        let contention = &mut ViewContention::default();
        let slow_receiver = |tick| Some(tick / (MAX_STALLED_TICKS - 1));
        let slow_view = |_| None;
        assert!(!is_preempted(contention, 2, 3, slow_receiver));
        assert!(!is_preempted(contention, 2, 3, slow_view));
        assert!(!is_preempted(contention, 2, 2, STALLED));
        assert!(is_preempted(contention, 2, 3, STALLED));
    }

    #[test]
    fn a_preempted_member_preempts_nobody_until_it_has_had_a_view() {
        let contention = &mut ViewContention::default();
        assert!(is_preempted(contention, 2, 3, STALLED));
        assert!(!is_preempted(contention, 3, 2, STALLED));
        contention.begin_transfer(2);
        contention.record_completion();
        assert!(is_preempted(contention, 3, 2, STALLED));
    }
}
