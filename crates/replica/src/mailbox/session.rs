//! The commands that this replica has proposed and that have no outcome yet.
//!
//! Every replica applies every command, its own included, so the answer comes from the local state
//! machine and cannot be lost on the network. The [`Session`], which numbers and tracks these
//! commands, only has to get each command into the log: it sends the command to the leader, and
//! resends it whenever it may not have arrived. [Deduplication](crate::wire::dedup) makes sure that
//! only one copy takes effect.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use tokio::sync::oneshot;

use crate::context::byte_budget::Reservation;
use crate::context::limits::Limits;
use crate::error::Error;
use crate::util::random::random_id;
use crate::wire::dedup::{CommandHeader, Dedup, WINDOW};
use crate::wire::envelope::Payload;

/// Ticks until a forwarded command is resent. The delay doubles with each resend.
const RESEND_TICKS: u64 = 10;

/// The approximate limit on the bytes of commands that one call of [`Session::take_queued`] copies.
const BATCH_BYTES: u64 = 256 << 10;

/// An encoded answer, or why there is none.
pub(crate) type Outcome = Result<Vec<u8>, Error>;

/// An encoded command that has passed admission.
#[derive(Debug)]
pub(crate) struct AdmittedCommand {
    pub(crate) bytes: Vec<u8>,
    pub(crate) required_version: u32,
    pub(crate) reservation: Reservation,
}

#[derive(Debug)]
pub(crate) struct Session {
    id: u128,
    opened: u64,
    next: u64,
    pending: BTreeMap<u64, Pending>,
    /// The pending commands that wait to be sent.
    queued: BTreeSet<u64>,
    /// The bytes of all pending commands, and of those that are not queued.
    bytes: u64,
    sent_bytes: u64,
    max_sent_bytes: u64,
    pause: Option<Pause>,
    /// In the order of their withdrawal. The first one is above the lowest pending command.
    withdrawn: VecDeque<Withdrawn>,
}

/// A command that may still reach the log, although nobody waits for it. The group ignores it only
/// after a command that was sent when no lower one was pending, so later commands wait for that.
#[derive(Debug)]
struct Withdrawn {
    number: u64,
    /// The number of the first command that was submitted after the withdrawal.
    successor: u64,
}

/// The reason why sending is paused. Retrying on every iteration of the driver's loop would copy
/// the same commands again and again, and starve Raft's ticks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pause {
    /// The leader, or the queue to it, is full. Retry at the next tick.
    Remote,
    /// This member leads and cannot append more entries for now. Retry at the next tick or when an
    /// entry is applied.
    Local,
}

#[derive(Debug)]
struct Pending {
    command: AdmittedCommand,
    /// The number of times the command was sent and may have reached the log.
    copies: u32,
    /// The tick at which to resend; `None` if queued, or known to be in the leader's log.
    resend_at: Option<u64>,
    reply: oneshot::Sender<Outcome>,
}

fn new_id() -> u128 {
    u128::from(random_id()) << 64 | u128::from(random_id())
}

impl Session {
    pub(crate) fn new(limits: &Limits) -> Self {
        Session {
            id: new_id(),
            opened: 0,
            next: 1,
            pending: BTreeMap::new(),
            queued: BTreeSet::new(),
            bytes: 0,
            sent_bytes: 0,
            max_sent_bytes: limits.sent_bytes,
            pause: None,
            withdrawn: VecDeque::new(),
        }
    }

    pub(crate) fn id(&self) -> u128 {
        self.id
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.pending.is_empty()
    }

    /// An empty B-tree keeps its last node.
    pub(crate) fn shrink_to_fit(&mut self) {
        if self.is_idle() {
            self.pending = BTreeMap::new();
            self.queued = BTreeSet::new();
        }
        self.withdrawn.shrink_to_fit();
    }

    pub(crate) fn pending(&self) -> u64 {
        self.pending.len() as u64
    }

    pub(crate) fn queued(&self) -> u64 {
        self.queued.len() as u64
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Queues a command and returns its number; `None` if the number would be too far ahead of the
    /// lowest pending one for the deduplication table.
    pub(crate) fn submit(
        &mut self,
        applied: u64,
        command: AdmittedCommand,
    ) -> Option<(u64, oneshot::Receiver<Outcome>)> {
        let number = self.next;
        if number == 1 {
            self.opened = applied;
        }
        if number - self.lowest_pending() >= WINDOW {
            return None;
        }
        let (reply, outcome) = oneshot::channel();
        self.next += 1;
        self.bytes += command.reservation.bytes();
        self.pending.insert(number, Pending { command, copies: 0, resend_at: None, reply });
        self.queued.insert(number);
        Some((number, outcome))
    }

    fn remove(&mut self, number: u64) -> Option<Pending> {
        let pending = self.pending.remove(&number)?;
        self.bytes -= pending.command.reservation.bytes();
        if !self.queued.remove(&number) {
            self.sent_bytes -= pending.command.reservation.bytes();
        }
        while self.withdrawn.front().is_some_and(|first| first.number < self.lowest_pending()) {
            self.withdrawn.pop_front();
        }
        Some(pending)
    }

    fn requeue(&mut self, number: u64) {
        if let Some(pending) = self.pending.get_mut(&number)
            && self.queued.insert(number)
        {
            pending.resend_at = None;
            self.sent_bytes -= pending.command.reservation.bytes();
        }
    }

    /// Stops sending a command. Returns true if it certainly is not in the log and never will be.
    pub(crate) fn withdraw(&mut self, number: u64) -> bool {
        let Some(pending) = self.remove(number) else { return false };
        if pending.copies > 0 && number > self.lowest_pending() {
            self.withdrawn.push_back(Withdrawn { number, successor: self.next });
        }
        pending.copies == 0
    }

    fn lowest_pending(&self) -> u64 {
        self.pending.first_key_value().map_or(self.next, |(first, _)| *first)
    }

    /// Whether [`Session::take_queued`] would return anything.
    pub(crate) fn can_send(&self) -> bool {
        let is_free = |number: &u64| self.withdrawn.front().is_none_or(|first| *number < first.successor);
        self.pause.is_none()
            && self.sent_bytes < self.max_sent_bytes
            && self.queued.first().is_some_and(is_free)
    }

    /// The numbers and entry data of the next commands to send.
    pub(crate) fn take_queued(&mut self, now: u64, is_leader: bool) -> Vec<(u64, Vec<u8>)> {
        let below = self.lowest_pending();
        let limit = self.sent_bytes + BATCH_BYTES;
        let mut entries = Vec::new();
        while self.can_send()
            && self.sent_bytes < limit
            && let Some(number) = self.queued.pop_first()
            && let Some(pending) = self.pending.get_mut(&number)
        {
            // The leader's own commands cannot be lost in transit, and a leader change resends all
            // commands anyway, so they need no resend timer.
            pending.resend_at = (!is_leader).then(|| now + (RESEND_TICKS << pending.copies.min(6)));
            pending.copies += 1;
            let AdmittedCommand { bytes, required_version, reservation } = &pending.command;
            self.sent_bytes += reservation.bytes();
            let header = CommandHeader { session: self.id, opened: self.opened, number, below };
            entries.push((
                number,
                Payload::Command { header, required_version: *required_version, command: bytes }.encode(),
            ));
        }
        entries
    }

    /// Requeues a command and pauses sending, because one copy certainly did not reach the log.
    pub(crate) fn reject(&mut self, number: u64, pause: Pause) {
        if let Some(pending) = self.pending.get_mut(&number) {
            pending.copies = pending.copies.saturating_sub(1);
            self.pause = Some(pause);
            self.requeue(number);
        }
    }

    /// Records that the command is in the current leader's log, so it needs no resending until the
    /// leader changes.
    pub(crate) fn confirm(&mut self, number: u64) {
        if let Some(pending) = self.pending.get_mut(&number) {
            pending.resend_at = None;
        }
    }

    pub(crate) fn entries_applied(&mut self) {
        self.pause = self.pause.filter(|pause| *pause != Pause::Local);
    }

    pub(crate) fn tick(&mut self, now: u64) {
        self.pause = None;
        let is_due = |pending: &Pending| pending.resend_at.is_some_and(|tick| tick <= now);
        let due: Vec<_> =
            self.pending.iter().filter(|(_, pending)| is_due(pending)).map(|(number, _)| *number).collect();
        due.into_iter().for_each(|number| self.requeue(number));
    }

    /// Queues every command again, because a new leader may lack what the previous one was sent.
    pub(crate) fn resend_all(&mut self) {
        self.pending.values_mut().for_each(|pending| pending.resend_at = None);
        self.queued.extend(self.pending.keys());
        self.sent_bytes = 0;
        self.pause = None;
    }

    pub(crate) fn complete(&mut self, number: u64, outcome: Outcome) {
        if let Some(pending) = self.remove(number) {
            // The proposer may be gone.
            drop(pending.reply.send(outcome));
        }
    }

    /// Starts a new session, because the group has evicted this one from its deduplication table
    /// and ignores its commands. No pending command was applied, or this replica would have seen
    /// it, so all of them are resent in the new session.
    pub(crate) fn renew(&mut self, applied: u64) {
        self.id = new_id();
        self.opened = applied;
        self.pending.values_mut().for_each(|pending| pending.copies = 0);
        self.resend_all();
    }

    /// Takes the outcomes of pending commands from a snapshot that replaced their entries.
    pub(crate) fn snapshot_installed(&mut self, applied: u64, dedup: &Dedup, group: u64) {
        let copies: Vec<_> = self.pending.iter().map(|(number, pending)| (*number, pending.copies)).collect();
        if dedup.may_have_evicted(self.id, self.opened) {
            for (number, _) in copies.into_iter().filter(|(_, copies)| *copies > 0) {
                self.complete(number, Err(Error::Forgotten { group }));
            }
            return self.renew(applied);
        }
        for (number, _) in copies {
            if let Some(answer) = dedup.answer(self.id, number) {
                self.complete(number, cached_outcome(answer, group));
            }
        }
    }

    /// Fails all pending commands, because the replica has ended.
    pub(crate) fn fail_all(&mut self, why: &Error) {
        while let Some((number, _)) = self.pending.first_key_value() {
            self.complete(*number, Err(why.clone()));
        }
    }
}

/// The outcome of a command that was applied earlier, from the deduplication table.
pub(crate) fn cached_outcome(answer: Option<Vec<u8>>, group: u64) -> Outcome {
    let why = "this member did not apply it itself, and the answer is no longer cached";
    answer.ok_or_else(|| Error::NoAnswer { group, why: why.to_owned() })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::context::Context;

    fn command(length: usize) -> AdmittedCommand {
        let reservation = Context::for_test().pending_bytes.reserve(length as u64, u64::MAX).unwrap();
        AdmittedCommand { bytes: vec![0; length], required_version: 0, reservation }
    }

    fn headers(entries: &[(u64, Vec<u8>)]) -> Vec<(u64, u64)> {
        entries
            .iter()
            .map(|(_, data)| CommandHeader::of(data).unwrap())
            .map(|h| (h.number, h.below))
            .collect()
    }

    #[test]
    fn a_command_is_resent_until_it_has_an_outcome() {
        let mut session = Session::new(&Limits::DEFAULT);
        let (first, mut outcome) = session.submit(0, command(3)).unwrap();
        let (second, _outcome) = session.submit(0, command(3)).unwrap();
        assert_eq!(headers(&session.take_queued(5, false)), [(1, 1), (2, 1)]);
        session.tick(5 + RESEND_TICKS - 1);
        assert!(!session.can_send());
        session.tick(5 + RESEND_TICKS);
        assert_eq!(session.take_queued(5 + RESEND_TICKS, true).len(), 2);
        session.tick(1000);
        assert!(!session.can_send(), "this member leads");
        session.resend_all();
        assert!(!session.withdraw(second));
        session.complete(first, Ok(b"3".to_vec()));
        assert_eq!(outcome.try_recv().unwrap().unwrap(), b"3");
        assert!(session.is_idle() && session.bytes == 0 && session.sent_bytes == 0);
        // The next command's header tells the group that the earlier ones are finished.
        session.submit(0, command(3)).unwrap();
        assert_eq!(headers(&session.take_queued(1000, false)), [(3, 3)]);
        session.confirm(3);
        session.tick(2000);
        assert!(!session.can_send(), "the leader has it");
    }

    #[test]
    fn a_rejected_command_waits_for_a_tick_and_has_no_effect() {
        let mut session = Session::new(&Limits::DEFAULT);
        let (number, _outcome) = session.submit(0, command(3)).unwrap();
        session.take_queued(1, false);
        session.reject(number, Pause::Remote);
        session.entries_applied();
        assert!(session.take_queued(1, false).is_empty());
        session.tick(2);
        assert!(session.can_send());
        assert!(session.withdraw(number));
        assert!(!session.withdraw(number), "an unknown command may have been applied");
    }

    #[test]
    fn the_successor_of_a_withdrawn_command_makes_the_group_ignore_it() {
        let mut session = Session::new(&Limits::DEFAULT);
        let _outcomes = [session.submit(0, command(3)), session.submit(0, command(3))];
        session.take_queued(1, false);
        session.withdraw(2);
        let _outcome = session.submit(0, command(3));
        session.resend_all();
        assert_eq!(headers(&session.take_queued(1, false)), [(1, 1)]);
        session.complete(1, Ok(Vec::new()));
        assert_eq!(headers(&session.take_queued(1, false)), [(3, 3)]);
    }

    #[test]
    fn the_bytes_in_flight_are_limited() {
        let mut session = Session::new(&Limits::DEFAULT);
        let _outcomes: Vec<_> = (0..20).map(|_| session.submit(0, command(1 << 20))).collect();
        assert_eq!((0..100).map(|_| session.take_queued(1, true).len()).sum::<usize>(), 16);
        session.complete(1, Ok(Vec::new()));
        assert_eq!(session.take_queued(1, true).len(), 1);
    }

    #[test]
    fn a_snapshot_provides_the_outcomes() {
        let mut session = Session::new(&Limits::DEFAULT);
        let (first, mut applied) = session.submit(0, command(3)).unwrap();
        let (_, mut pending) = session.submit(0, command(3)).unwrap();
        let entries = session.take_queued(1, false);
        let mut dedup = Dedup::default();
        let header = CommandHeader::of(&entries[0].1).unwrap();
        dedup.classify(9, &header);
        dedup.record(&header, Some(b"3".to_vec()));
        session.snapshot_installed(9, &dedup, 7);
        assert_eq!(applied.try_recv().unwrap().unwrap(), b"3");
        assert!(pending.try_recv().is_err() && !session.withdraw(first));

        // Sixty-four other sessions evict this one.
        for other in 0..64 {
            dedup.classify(
                10 + other,
                &CommandHeader { session: other.into(), opened: 9, number: 1, below: 1 },
            );
        }
        session.snapshot_installed(100, &dedup, 7);
        assert_matches!(pending.try_recv().unwrap(), Err(Error::Forgotten { .. }));
    }

    #[test]
    fn pending_commands_stay_within_the_deduplication_window() {
        let mut session = Session::new(&Limits::DEFAULT);
        let budget = Context::for_test().pending_bytes.clone();
        let command = || AdmittedCommand {
            bytes: Vec::new(),
            required_version: 0,
            reservation: budget.reserve(0, 0).unwrap(),
        };
        let pending: Vec<_> = (0..WINDOW).map(|_| session.submit(0, command()).unwrap()).collect();
        assert!(session.submit(0, command()).is_none());
        session.withdraw(pending[0].0);
        assert!(session.submit(0, command()).is_some());
    }
}
