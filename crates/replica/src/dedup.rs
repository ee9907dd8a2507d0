//! Which commands have been applied: the part of the replicated state that keeps one from being applied twice.
//!
//! A command may be in the log more than once: its proposer sends it again when it cannot know whether it arrived. Each copy has the
//! same header. What is remembered changes with the state machine, entry by entry, and is in each snapshot, so that all members decide the
//! same at the same index. How long answers are kept decides only whether a late copy gets its answer; releases may differ in that.
//!
//! It is bounded, and forgets by rules that depend on the log alone:
//!
//! * A session says below which number it will not ask again. Those are forgotten.
//! * Of more than [`SESSIONS`], the one that was used least recently is forgotten, and `floor` rises to where it was used last.
//! * Of more than [`ANSWERS`] bytes in a session, the lowest answers are forgotten, but not that the commands were applied.
//! * When a session begins, all answers of those that were not used for [`IDLE`] entries are forgotten in this way. Their processes have
//!   ended, most likely, and what is remembered is written with each transaction of a durable state machine.
//!
//! A session that is not here is new, or forgotten. It was opened before all of its commands, so one that was forgotten was opened below the
//! floor. Its commands are refused, whether they were applied or not; one opened at the floor or above is new.

use std::collections::BTreeMap;

use crate::envelope::CommandHeader;

/// Sessions that are remembered. Each run of a replica that proposes something is one.
const SESSIONS: usize = 64;

/// Bytes of answers that are remembered for a session.
const ANSWERS: usize = 1 << 20;

/// Entries after which hardly anybody asks a session for its last answers.
const IDLE: u64 = 1_000_000;

/// The commands of a session that can be open at the same time.
pub(crate) const WINDOW: u64 = 16_384;

/// What was decided about a copy of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// It is the first one: apply it, and [`Dedup::record`] the answer.
    New,
    /// It was applied. `None` if the answer is not remembered.
    Repeated(Option<Vec<u8>>),
    /// Its session does not ask for it any more.
    Past,
    /// Its session may have been forgotten, so whether it was applied is not known any more.
    Forgotten,
}

/// The commands that a session may still ask for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Session {
    /// The index of its last command.
    used: u64,
    /// It will not ask for numbers below.
    below: u64,
    /// The numbers applied, with the answers.
    applied: BTreeMap<u64, Option<Vec<u8>>>,
    /// Bytes of these answers.
    bytes: usize,
}

/// The applied commands of all sessions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Dedup {
    floor: u64,
    sessions: BTreeMap<u128, Session>,
}

impl Dedup {
    /// Decides about a copy of a command that was committed at this index.
    pub(crate) fn judge(&mut self, index: u64, header: &CommandHeader) -> Verdict {
        if !self.sessions.contains_key(&header.session) {
            if header.opened < self.floor {
                return Verdict::Forgotten;
            }
            self.make_room();
            self.forget_answers(index);
        }
        let session = self.sessions.entry(header.session).or_default();
        session.used = index;
        if header.number < session.below {
            return Verdict::Past;
        }
        let oldest = header.number.saturating_add(1).saturating_sub(WINDOW);
        session.forget_below(header.below.min(header.number).max(oldest));
        match session.applied.get(&header.number) {
            Some(answer) => Verdict::Repeated(answer.clone()),
            None => Verdict::New,
        }
    }

    /// A command was applied, with this answer; `None` if it has none that can be remembered.
    pub(crate) fn record(&mut self, header: &CommandHeader, answer: Option<Vec<u8>>) {
        if let Some(session) = self.sessions.get_mut(&header.session) {
            session.record(header.number, answer);
        }
    }

    /// Whether the session may have been forgotten.
    pub(crate) fn may_have_forgotten(&self, session: u128, opened: u64) -> bool {
        !self.sessions.contains_key(&session) && opened < self.floor
    }

    /// The answer of an applied command; `None` if it was not applied.
    pub(crate) fn answer(&self, session: u128, number: u64) -> Option<Option<Vec<u8>>> {
        self.sessions.get(&session)?.applied.get(&number).cloned()
    }

    /// Forgets the session that was used least recently, if there are too many.
    fn make_room(&mut self) {
        if self.sessions.len() < SESSIONS {
            return;
        }
        let oldest = self.sessions.iter().min_by_key(|(_, session)| session.used).map(|(id, _)| *id);
        if let Some(session) = oldest.and_then(|id| self.sessions.remove(&id)) {
            self.floor = self.floor.max(session.used);
        }
    }

    /// Forgets the answers of sessions that are not in use any more at this index.
    fn forget_answers(&mut self, index: u64) {
        for session in self.sessions.values_mut().filter(|session| session.used.saturating_add(IDLE) < index)
        {
            session.applied.values_mut().for_each(|answer| *answer = None);
            session.bytes = 0;
        }
    }

    /// For a snapshot.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut to = Vec::new();
        let put = |to: &mut Vec<u8>, number: u64| to.extend_from_slice(&number.to_le_bytes());
        put(&mut to, self.floor);
        put(&mut to, self.sessions.len() as u64);
        for (id, session) in &self.sessions {
            to.extend_from_slice(&id.to_le_bytes());
            put(&mut to, session.used);
            put(&mut to, session.below);
            put(&mut to, session.applied.len() as u64);
            for (number, answer) in &session.applied {
                put(&mut to, *number);
                put(&mut to, answer.as_ref().map_or(u64::MAX, |answer| answer.len() as u64));
                to.extend_from_slice(answer.as_deref().unwrap_or_default());
            }
        }
        to
    }

    /// From a snapshot; `None` if the bytes are something else.
    pub(crate) fn decode(mut from: &[u8]) -> Option<Dedup> {
        fn number(from: &mut &[u8]) -> Option<u64> {
            let (number, rest) = from.split_first_chunk()?;
            *from = rest;
            Some(u64::from_le_bytes(*number))
        }
        let from = &mut from;
        let mut dedup = Dedup { floor: number(from)?, ..Dedup::default() };
        for _ in 0..number(from)? {
            let (id, rest) = from.split_first_chunk()?;
            *from = rest;
            let mut session = Session { used: number(from)?, below: number(from)?, ..Session::default() };
            for _ in 0..number(from)? {
                let (command, len) = (number(from)?, number(from)?);
                let answer = match len {
                    u64::MAX => None,
                    len => {
                        let (answer, rest) = from.split_at_checked(usize::try_from(len).ok()?)?;
                        *from = rest;
                        Some(answer.to_vec())
                    }
                };
                session.record(command, answer);
            }
            dedup.sessions.insert(u128::from_le_bytes(*id), session);
        }
        from.is_empty().then_some(dedup)
    }
}

impl Session {
    fn forget_below(&mut self, below: u64) {
        self.below = self.below.max(below);
        while let Some(first) = self.applied.first_entry().filter(|first| *first.key() < self.below) {
            self.bytes -= first.remove().map_or(0, |answer| answer.len());
        }
    }

    fn record(&mut self, number: u64, answer: Option<Vec<u8>>) {
        self.bytes += answer.as_ref().map_or(0, Vec::len);
        self.applied.insert(number, answer);
        for answer in self.applied.values_mut() {
            if self.bytes <= ANSWERS {
                break;
            }
            self.bytes -= answer.take().map_or(0, |answer| answer.len());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn header(session: u128, opened: u64, number: u64, below: u64) -> CommandHeader {
        CommandHeader { session, opened, number, below }
    }

    /// Applies if it is to be, and answers with the index.
    fn apply(dedup: &mut Dedup, index: u64, header: CommandHeader) -> Verdict {
        let verdict = dedup.judge(index, &header);
        if verdict == Verdict::New {
            dedup.record(&header, Some(index.to_le_bytes().to_vec()));
        }
        verdict
    }

    fn answer(index: u64) -> Verdict {
        Verdict::Repeated(Some(index.to_le_bytes().to_vec()))
    }

    #[test]
    fn a_copy_gets_the_first_ones_answer() {
        let mut dedup = Dedup::default();
        assert_eq!(apply(&mut dedup, 1, header(7, 0, 1, 1)), Verdict::New);
        assert_eq!(apply(&mut dedup, 2, header(7, 0, 2, 1)), Verdict::New);
        assert_eq!(apply(&mut dedup, 3, header(7, 0, 1, 1)), answer(1));
        assert_eq!(apply(&mut dedup, 4, header(8, 0, 1, 1)), Verdict::New);
        // The first is done with, so its late copy is none of a new command.
        assert_eq!(apply(&mut dedup, 5, header(7, 0, 3, 2)), Verdict::New);
        assert_eq!(apply(&mut dedup, 6, header(7, 0, 1, 1)), Verdict::Past);
        assert_eq!(apply(&mut dedup, 7, header(7, 0, 2, 2)), answer(2));
        assert_eq!(Dedup::decode(&dedup.encode()), Some(dedup));
    }

    #[test]
    fn a_forgotten_session_is_not_taken_for_a_new_one() {
        let mut dedup = Dedup::default();
        for session in 0..=SESSIONS as u64 {
            assert_eq!(apply(&mut dedup, session + 1, header(session.into(), session, 1, 1)), Verdict::New);
        }
        assert!(dedup.may_have_forgotten(0, 0));
        assert_eq!(apply(&mut dedup, 100, header(0, 0, 1, 1)), Verdict::Forgotten);
        assert_eq!(apply(&mut dedup, 101, header(0, 0, 2, 1)), Verdict::Forgotten);
        // The next one knows that the log has gone on.
        assert_eq!(apply(&mut dedup, 102, header(1000, 101, 1, 1)), Verdict::New);
    }

    #[test]
    fn answers_are_forgotten_before_commands() {
        let mut dedup = Dedup::default();
        let large = || Some(vec![1; ANSWERS / 2]);
        for number in [2, 3, 1] {
            assert_eq!(dedup.judge(number, &header(7, 0, number, 1)), Verdict::New);
            dedup.record(&header(7, 0, number, 1), large());
        }
        assert_eq!(Dedup::decode(&dedup.encode()), Some(dedup.clone()));
        assert_eq!(dedup.judge(4, &header(7, 0, 1, 1)), Verdict::Repeated(None));
        assert_eq!(dedup.judge(5, &header(7, 0, 3, 1)), Verdict::Repeated(large()));
        assert_eq!(dedup.answer(7, 1), Some(None));
        assert_eq!(dedup.answer(7, 4), None);
    }

    #[test]
    fn the_answers_of_a_process_that_ended_long_ago_take_no_room() {
        let mut dedup = Dedup::default();
        for session in 0..5 {
            dedup.judge(session + 1, &header(session.into(), session, 1, 1));
            dedup.record(&header(session.into(), session, 1, 1), Some(vec![1; ANSWERS]));
        }
        apply(&mut dedup, IDLE + 4, header(9, IDLE, 1, 1));
        // Two were used within so many entries.
        assert!((2 * ANSWERS..3 * ANSWERS).contains(&dedup.encode().len()));
        assert_eq!(apply(&mut dedup, IDLE + 5, header(0, 0, 1, 1)), Verdict::Repeated(None));
        assert_eq!(
            apply(&mut dedup, IDLE + 6, header(4, 4, 1, 1)),
            Verdict::Repeated(Some(vec![1; ANSWERS]))
        );
    }

    /// Proposers that come and go, whose commands are in the log up to three times, late and in any order; and members that load a snapshot now
    /// and then. All members decide alike, and nothing is applied twice.
    #[test]
    fn members_agree_and_nothing_is_applied_twice() {
        let mut random = 7_u64;
        let mut below = |n: usize| {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            usize::try_from(random >> 33).unwrap() % n
        };
        let mut members = [Dedup::default(), Dedup::default(), Dedup::default()];
        let (mut proposers, mut late, mut applied) = (Vec::new(), Vec::new(), BTreeSet::new());
        let (mut verdicts, mut sessions) = (BTreeSet::new(), 0);
        for index in 1..30_000 {
            // More than can be remembered: most are idle for long.
            if proposers.len() < 80 || below(50) == 0 {
                sessions += 1;
                proposers.push(header(sessions, index - 1, 0, 1));
            }
            let len = proposers.len();
            let which = if below(4) == 0 { below(len) } else { (len - 1).saturating_sub(below(5)) };
            let proposer = &mut proposers[which];
            proposer.number += 1;
            proposer.below = proposer.below.max(proposer.number.saturating_sub(below(5) as u64));
            late.extend(vec![*proposer; 1 + below(3)]);
            let command = late.swap_remove(below(late.len()));

            let decided = members.each_mut().map(|member| apply(member, index, command));
            assert!(decided.iter().all(|verdict| *verdict == decided[0]), "{decided:?}");
            if decided[0] == Verdict::New {
                assert!(applied.insert((command.session, command.number)), "{command:?} again");
            }
            verdicts.insert(match decided[0] {
                Verdict::New => "new",
                Verdict::Repeated(_) => "repeated",
                Verdict::Past => "past",
                Verdict::Forgotten => "forgotten",
            });
            if below(100) == 0 {
                let snapshot = members[0].encode();
                members[below(3)] = Dedup::decode(&snapshot).unwrap();
            }
        }
        assert_eq!(members[0], members[1]);
        assert_eq!(verdicts.len(), 4, "{verdicts:?}");
    }

    #[test]
    fn damaged_bytes_are_refused() {
        let mut dedup = Dedup::default();
        apply(&mut dedup, 1, header(7, 0, 1, 1));
        let bytes = dedup.encode();
        for len in 0..bytes.len() {
            assert_eq!(Dedup::decode(&bytes[..len]), None);
        }
        assert_eq!(Dedup::decode(&[&bytes[..], &[0]].concat()), None);
    }
}
