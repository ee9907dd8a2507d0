//! The commands that this replica has proposed and that have no outcome yet.
//!
//! Each replica applies all commands, its own among them. So the outcome of a command is what this member's state machine says, and there is
//! no answer on the way that could be lost. What remains is to see to it that the command gets into the log: it is sent to
//! the leader, and sent again whenever it may not have arrived. Only one copy [takes effect](crate::dedup).

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use tokio::sync::oneshot;

use crate::dedup::{Dedup, WINDOW};
use crate::envelope::CommandHeader;
use crate::error::Error;

/// Ticks after which a command that was sent to another member is sent again; twice as many each further time.
const AGAIN: u64 = 10;

/// An encoded answer, or why there is none.
pub(crate) type Outcome = Result<Vec<u8>, Error>;

#[derive(Debug)]
pub(crate) struct Session {
    id: u128,
    opened: u64,
    next: u64,
    open: BTreeMap<u64, Open>,
    /// Those of them that are to be sent now.
    unsent: BTreeSet<u64>,
}

/// A command without an outcome.
#[derive(Debug)]
struct Open {
    command: Arc<[u8]>,
    /// Copies that may have got into the log.
    copies: u32,
    /// The tick at which it is to be sent again.
    due: Option<u64>,
    reply: oneshot::Sender<Outcome>,
}

/// Draws an id that no other session has.
fn draw() -> u128 {
    // The standard library draws the keys of its hashers from the system's random source, once for each thread, and changes
    // them each time.
    let half = || u128::from(RandomState::new().hash_one((std::process::id(), std::time::SystemTime::now())));
    (half() << 64) | half()
}

impl Session {
    pub(crate) fn new() -> Self {
        Session { id: draw(), opened: 0, next: 1, open: BTreeMap::new(), unsent: BTreeSet::new() }
    }

    pub(crate) fn id(&self) -> u128 {
        self.id
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.open.is_empty()
    }

    /// Takes a command, to be sent; `None` if too many are open.
    pub(crate) fn open(
        &mut self,
        applied: u64,
        command: Arc<[u8]>,
    ) -> Option<(u64, oneshot::Receiver<Outcome>)> {
        let (reply, outcome) = oneshot::channel();
        let number = self.next;
        if number == 1 {
            self.opened = applied;
        }
        if number - self.below(number) >= WINDOW {
            return None;
        }
        self.next += 1;
        self.open.insert(number, Open { command, copies: 0, due: None, reply });
        self.unsent.insert(number);
        Some((number, outcome))
    }

    /// Nobody waits for this one any more. Returns whether it certainly did not get into the log, and never will.
    pub(crate) fn withdraw(&mut self, number: u64) -> bool {
        self.unsent.remove(&number);
        self.open.remove(&number).is_some_and(|open| open.copies == 0)
    }

    /// The lowest number that may still be asked for.
    fn below(&self, otherwise: u64) -> u64 {
        self.open.first_key_value().map_or(otherwise, |(first, _)| *first)
    }

    /// The entries to be sent now: to this node itself, if it leads, or to another one.
    pub(crate) fn take_unsent(&mut self, now: u64, is_leader: bool) -> Vec<(u64, Vec<u8>)> {
        let below = self.below(self.next);
        let mut entries = Vec::with_capacity(self.unsent.len());
        for number in std::mem::take(&mut self.unsent) {
            let Some(open) = self.open.get_mut(&number) else { continue };
            // Nothing is lost on the way to this node itself. If it loses its leadership, all are sent again.
            open.due = (!is_leader).then(|| now + (AGAIN << open.copies.min(6)));
            open.copies += 1;
            let header = CommandHeader { session: self.id, opened: self.opened, number, below };
            entries.push((number, header.before(&open.command)));
        }
        entries
    }

    /// A command that was taken did not get anywhere; it is sent again at this tick, or as soon as the driver looks.
    pub(crate) fn was_not_sent(&mut self, number: u64, due: Option<u64>) {
        if let Some(open) = self.open.get_mut(&number) {
            open.copies = open.copies.saturating_sub(1);
            open.due = due;
            if due.is_none() {
                self.unsent.insert(number);
            }
        }
    }

    /// A tick has passed. Returns whether something is to be sent.
    pub(crate) fn tick(&mut self, now: u64) -> bool {
        let due = self.open.iter().filter(|(_, open)| open.due.is_some_and(|due| due <= now));
        self.unsent.extend(due.map(|(number, _)| *number));
        !self.unsent.is_empty()
    }

    /// Another leader: it may not have what the last one was sent.
    pub(crate) fn send_all_again(&mut self) {
        self.unsent.extend(self.open.keys());
    }

    /// The outcome of a command is known.
    pub(crate) fn answer(&mut self, number: u64, outcome: Outcome) {
        self.unsent.remove(&number);
        if let Some(open) = self.open.remove(&number) {
            // Whoever asked may be gone.
            drop(open.reply.send(outcome));
        }
    }

    /// All members have forgotten this session, and refuse its commands. None of the open ones was applied, or this replica
    /// would know: they go into a new session, which begins here.
    pub(crate) fn renew(&mut self, applied: u64) {
        (self.id, self.opened) = (draw(), applied);
        self.open.values_mut().for_each(|open| open.copies = 0);
        self.send_all_again();
    }

    /// A snapshot has replaced entries that this replica has not seen: it also says what became of the open commands.
    pub(crate) fn skip_to(&mut self, applied: u64, dedup: &Dedup, group: u64) {
        if dedup.may_have_forgotten(self.id, self.opened) {
            let sent: Vec<_> =
                self.open.iter().filter(|(_, open)| open.copies > 0).map(|(n, _)| *n).collect();
            for number in sent {
                self.answer(number, Err(Error::Forgotten { group }));
            }
            return self.renew(applied);
        }
        let numbers: Vec<_> = self.open.keys().copied().collect();
        for number in numbers {
            if let Some(answer) = dedup.answer(self.id, number) {
                self.answer(number, remembered(answer, group));
            }
        }
    }

    /// Nothing will become of the open commands here.
    pub(crate) fn end(&mut self, why: &Error) {
        self.unsent.clear();
        for (_, open) in std::mem::take(&mut self.open) {
            drop(open.reply.send(Err(why.clone())));
        }
    }
}

/// The outcome of a command that was applied before.
pub(crate) fn remembered(answer: Option<Vec<u8>>, group: u64) -> Outcome {
    let why = "this member did not apply it itself, and only so many are remembered";
    answer.ok_or_else(|| Error::NoAnswer { group, why: why.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command() -> Arc<[u8]> {
        Arc::from(&b"add"[..])
    }

    fn headers(entries: &[(u64, Vec<u8>)]) -> Vec<(u64, u64)> {
        entries
            .iter()
            .map(|(_, data)| CommandHeader::split(data).unwrap().0)
            .map(|l| (l.number, l.below))
            .collect()
    }

    #[test]
    fn a_command_is_sent_until_there_is_an_outcome() {
        let mut session = Session::new();
        let (first, mut outcome) = session.open(0, command()).unwrap();
        let (second, _gone) = session.open(0, command()).unwrap();
        assert_eq!(headers(&session.take_unsent(5, false)), [(1, 1), (2, 1)]);
        assert!(!session.tick(5 + AGAIN - 1));
        assert!(session.tick(5 + AGAIN));
        assert_eq!(session.take_unsent(5 + AGAIN, true).len(), 2);
        assert!(!session.tick(1000), "the leader is here");
        session.send_all_again();
        assert!(!session.withdraw(second));
        session.answer(first, Ok(b"3".to_vec()));
        assert_eq!(outcome.try_recv().unwrap().unwrap(), b"3");
        assert!(session.take_unsent(1000, true).is_empty() && session.is_idle());
        // The next one says that the others are done with.
        session.open(0, command()).unwrap();
        assert_eq!(headers(&session.take_unsent(1000, true)), [(3, 3)]);
    }

    #[test]
    fn a_refused_copy_is_none() {
        let mut session = Session::new();
        let (number, _outcome) = session.open(0, command()).unwrap();
        session.take_unsent(1, false);
        session.was_not_sent(number, Some(2));
        assert!(session.tick(2));
        assert!(session.withdraw(number));
        assert!(!session.withdraw(number), "it may have an outcome");
    }

    #[test]
    fn a_snapshot_tells_what_became_of_them() {
        let mut session = Session::new();
        let (first, mut applied) = session.open(0, command()).unwrap();
        let (_, mut open) = session.open(0, command()).unwrap();
        let entries = session.take_unsent(1, false);
        let mut dedup = Dedup::default();
        let (header, _) = CommandHeader::split(&entries[0].1).unwrap();
        dedup.judge(9, &header);
        dedup.record(&header, Some(b"3".to_vec()));
        session.skip_to(9, &dedup, 7);
        assert_eq!(applied.try_recv().unwrap().unwrap(), b"3");
        assert!(open.try_recv().is_err() && !session.withdraw(first));

        // Sixty-four others have proposed since.
        for other in 0..64 {
            dedup.judge(10 + other, &CommandHeader { session: other.into(), opened: 9, number: 1, below: 1 });
        }
        session.skip_to(100, &dedup, 7);
        assert!(matches!(open.try_recv().unwrap(), Err(Error::Forgotten { .. })));
    }

    #[test]
    fn no_more_are_open_than_are_remembered() {
        let mut session = Session::new();
        let kept: Vec<_> = (0..WINDOW).map(|_| session.open(0, command()).unwrap()).collect();
        assert!(session.open(0, command()).is_none());
        session.withdraw(kept[0].0);
        assert!(session.open(0, command()).is_some());
    }
}
