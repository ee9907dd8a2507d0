//! The deduplication table: the part of the replicated state that keeps a command from being
//! applied twice.
//!
//! A command may be in the log more than once, because its proposer resends it when it cannot know
//! whether it arrived. All copies have the same session (a random id that the proposing replica
//! draws at its start, and again if the table evicts it) and sequence number. The table changes
//! entry by entry with the state machine and is part of every snapshot, so all members reach the
//! same verdict at the same index. How long answers are cached affects only whether a late copy
//! gets its answer, not whether it is applied, so versions of this crate may differ in that.
//!
//! The table is bounded, and evicts by rules that depend only on the log:
//!
//! * Each command says below which number its session will not resend. Those numbers are dropped.
//! * Beyond [`MAX_SESSIONS`], the least recently used session is evicted, and `floor` rises to the
//!   index of its last command.
//! * Beyond [`MAX_ANSWER_BYTES`] in one session, the oldest answers are dropped. Their command
//!   numbers stay in the table, so duplicates are still detected.
//! * When a new session appears, sessions that have been idle for [`IDLE_ENTRIES`] lose all their
//!   answers. Their processes have most likely exited, and a durable state machine writes the whole
//!   table in every transaction.
//!
//! A session that is not in the table is either new or evicted. A session is opened before all of
//! its commands, so an evicted one was opened below the floor. The commands of such a session are
//! ignored, whether or not they were applied. A session opened at or above the floor is new.

use std::collections::VecDeque;

use crate::wire::cursor::{Cursor, put_u64};

/// The number of proposer sessions that the deduplication table holds. A replica that proposes
/// anything uses a new session after each restart.
const MAX_SESSIONS: usize = 64;

/// Bytes of cached answers per session.
const MAX_ANSWER_BYTES: usize = 1 << 20;

/// A session that has had no command for this many log entries is unlikely to need its cached
/// answers.
const IDLE_ENTRIES: u64 = 1_000_000;

/// The maximum span of a session's pending command numbers, from the lowest to the highest.
pub(crate) const WINDOW: u64 = 16_384;

/// Identifies a command for deduplication. Every copy of a command has the same session and number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CommandHeader {
    /// The id of the proposer's session. A replica draws a new one at each start.
    pub(crate) session: u128,
    /// An index that was applied before the session sent its first command.
    pub(crate) opened: u64,
    /// The command's sequence number in the session, from 1.
    pub(crate) number: u64,
    /// The session will not resend commands with lower numbers than this.
    pub(crate) below: u64,
}

/// The verdict on one copy of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Classification {
    /// This is the first copy: apply it, and [`Dedup::record`] the answer.
    New,
    /// The command was applied before. `None` if its answer is no longer cached.
    Duplicate(Option<Vec<u8>>),
    /// The session no longer waits for this command.
    Stale,
    /// The session may have been evicted, so it is unknown whether the command was applied.
    Evicted,
}

/// The applied commands that a session may still resend.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct SessionRecord {
    id: u128,
    /// The log index of the session's last command.
    used: u64,
    /// The session will not resend numbers below this one.
    below: u64,
    /// Ascending by number. Commands mostly arrive in that order.
    applied: VecDeque<AppliedCommand>,
    /// The total size of the answers in `applied`.
    bytes: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct AppliedCommand {
    number: u64,
    /// `None` if the answer is not cached.
    answer: Option<Vec<u8>>,
}

/// The applied commands of all sessions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Dedup {
    floor: u64,
    /// Ascending by id. Most groups have one session, for which a B-tree would allocate eleven.
    sessions: Vec<SessionRecord>,
}

impl Dedup {
    fn session(&self, id: u128) -> Option<&SessionRecord> {
        self.sessions.get(self.sessions.binary_search_by_key(&id, |session| session.id).ok()?)
    }

    fn session_mut(&mut self, id: u128) -> Option<&mut SessionRecord> {
        let position = self.sessions.binary_search_by_key(&id, |session| session.id).ok()?;
        self.sessions.get_mut(position)
    }

    /// Classifies a copy of a command that was committed at this index.
    pub(crate) fn classify(&mut self, index: u64, header: &CommandHeader) -> Classification {
        if header.opened >= self.floor && self.session(header.session).is_none() {
            self.open_session(index, header.session);
        }
        let Some(session) = self.session_mut(header.session) else { return Classification::Evicted };
        session.used = index;
        if header.number < session.below {
            return Classification::Stale;
        }
        let oldest = header.number.saturating_add(1).saturating_sub(WINDOW);
        session.drop_below(header.below.min(header.number).max(oldest));
        match session.find(header.number) {
            Some(command) => Classification::Duplicate(command.answer.clone()),
            None => Classification::New,
        }
    }

    fn open_session(&mut self, index: u64, id: u128) {
        self.evict_if_full();
        self.drop_idle_answers(index);
        let position = self.sessions.partition_point(|session| session.id < id);
        self.sessions.reserve_exact(1);
        let applied = VecDeque::with_capacity(1);
        self.sessions.insert(position, SessionRecord { id, applied, ..SessionRecord::default() });
    }

    /// Whether [`Dedup::classify`] would return [`Classification::New`].
    pub(crate) fn is_new(&self, header: &CommandHeader) -> bool {
        match self.session(header.session) {
            Some(session) => header.number >= session.below && session.find(header.number).is_none(),
            None => header.opened >= self.floor,
        }
    }

    /// Records that a command was applied. `answer` is `None` if it could not be encoded.
    pub(crate) fn record(&mut self, header: &CommandHeader, answer: Option<Vec<u8>>) {
        if let Some(session) = self.session_mut(header.session) {
            session.record(header.number, answer);
        }
    }

    /// Whether the session, which was opened at log index `opened`, may have been evicted from the
    /// deduplication table.
    pub(crate) fn may_have_evicted(&self, session: u128, opened: u64) -> bool {
        self.session(session).is_none() && opened < self.floor
    }

    /// The answer of an applied command; `None` if it was not applied.
    pub(crate) fn answer(&self, session: u128, number: u64) -> Option<Option<Vec<u8>>> {
        Some(self.session(session)?.find(number)?.answer.clone())
    }

    /// Evicts the least recently used session if the table is full.
    fn evict_if_full(&mut self) {
        if self.sessions.len() < MAX_SESSIONS {
            return;
        }
        let oldest = self.sessions.iter().enumerate().min_by_key(|(_, session)| session.used);
        if let Some((position, _)) = oldest {
            self.floor = self.floor.max(self.sessions.remove(position).used);
        }
    }

    /// Drops the answers of the sessions that are idle at this index.
    fn drop_idle_answers(&mut self, index: u64) {
        for session in &mut self.sessions {
            if session.used.saturating_add(IDLE_ENTRIES) < index {
                session.applied.iter_mut().for_each(|command| command.answer = None);
                session.bytes = 0;
            }
        }
    }

    /// Encodes the table for a snapshot, or for the position that a durable state machine stores
    /// with its data.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut to = Vec::new();
        put_u64(&mut to, self.floor);
        put_u64(&mut to, self.sessions.len() as u64);
        for session in &self.sessions {
            to.extend_from_slice(&session.id.to_le_bytes());
            put_u64(&mut to, session.used);
            put_u64(&mut to, session.below);
            put_u64(&mut to, session.applied.len() as u64);
            for AppliedCommand { number, answer } in &session.applied {
                put_u64(&mut to, *number);
                put_u64(&mut to, answer.as_ref().map_or(u64::MAX, |answer| answer.len() as u64));
                to.extend_from_slice(answer.as_deref().unwrap_or_default());
            }
        }
        to
    }

    /// Returns `None` if the bytes are malformed.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Dedup> {
        let from = &mut Cursor::new(bytes);
        let dedup = Dedup { floor: from.u64()?, sessions: from.list(SessionRecord::decode)? };
        let is_ascending = dedup.sessions.is_sorted_by(|a, b| a.id < b.id);
        (is_ascending && from.is_empty()).then_some(dedup)
    }
}

impl SessionRecord {
    fn decode(from: &mut Cursor<'_>) -> Option<SessionRecord> {
        let mut session = SessionRecord {
            id: from.u128()?,
            used: from.u64()?,
            below: from.u64()?,
            ..SessionRecord::default()
        };
        for _ in 0..from.u64()? {
            let number = from.u64()?;
            if session.applied.back().is_some_and(|last| last.number >= number) {
                return None;
            }
            let length = from.u64()?;
            let answer = if length == u64::MAX { None } else { Some(from.bytes(length)?.to_vec()) };
            session.record(number, answer);
        }
        Some(session)
    }

    fn find(&self, number: u64) -> Option<&AppliedCommand> {
        self.applied.get(self.applied.binary_search_by_key(&number, |command| command.number).ok()?)
    }

    fn drop_below(&mut self, below: u64) {
        self.below = self.below.max(below);
        while let Some(first) = self.applied.front().filter(|first| first.number < self.below) {
            self.bytes -= first.answer.as_ref().map_or(0, Vec::len);
            self.applied.pop_front();
        }
        // The capacity of a burst would otherwise stay for good.
        if self.applied.capacity() > 4 * self.applied.len().max(4) {
            self.applied.shrink_to(2 * self.applied.len());
        }
    }

    /// Adds a command that is not in the record.
    fn record(&mut self, number: u64, answer: Option<Vec<u8>>) {
        debug_assert!(self.find(number).is_none(), "command {number} is applied twice");
        self.bytes += answer.as_ref().map_or(0, Vec::len);
        let position = self.applied.partition_point(|command| command.number < number);
        self.applied.insert(position, AppliedCommand { number, answer });
        for command in &mut self.applied {
            if self.bytes <= MAX_ANSWER_BYTES {
                break;
            }
            self.bytes -= command.answer.take().map_or(0, |answer| answer.len());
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

    /// Applies the command if it is new, with its index as the answer.
    fn apply(dedup: &mut Dedup, index: u64, header: CommandHeader) -> Classification {
        let verdict = dedup.classify(index, &header);
        if verdict == Classification::New {
            dedup.record(&header, Some(index.to_le_bytes().to_vec()));
        }
        verdict
    }

    fn answer(index: u64) -> Classification {
        Classification::Duplicate(Some(index.to_le_bytes().to_vec()))
    }

    #[test]
    fn a_duplicate_gets_the_original_answer() {
        let mut dedup = Dedup::default();
        assert_eq!(apply(&mut dedup, 1, header(7, 0, 1, 1)), Classification::New);
        assert_eq!(apply(&mut dedup, 2, header(7, 0, 2, 1)), Classification::New);
        assert_eq!(apply(&mut dedup, 3, header(7, 0, 1, 1)), answer(1));
        assert_eq!(apply(&mut dedup, 4, header(8, 0, 1, 1)), Classification::New);
        // The session has finished command 1, so a late copy of it must not count as new.
        assert_eq!(apply(&mut dedup, 5, header(7, 0, 3, 2)), Classification::New);
        assert_eq!(apply(&mut dedup, 6, header(7, 0, 1, 1)), Classification::Stale);
        assert_eq!(apply(&mut dedup, 7, header(7, 0, 2, 2)), answer(2));
        assert_eq!(Dedup::decode(&dedup.encode()), Some(dedup));
    }

    #[test]
    fn an_evicted_session_is_not_mistaken_for_a_new_one() {
        let mut dedup = Dedup::default();
        for session in 0..=MAX_SESSIONS as u64 {
            assert_eq!(
                apply(&mut dedup, session + 1, header(session.into(), session, 1, 1)),
                Classification::New
            );
        }
        assert!(dedup.may_have_evicted(0, 0));
        assert_eq!(apply(&mut dedup, 100, header(0, 0, 1, 1)), Classification::Evicted);
        assert_eq!(apply(&mut dedup, 101, header(0, 0, 2, 1)), Classification::Evicted);
        // A session that was opened after the last command of every evicted session is new.
        assert_eq!(apply(&mut dedup, 102, header(1000, 101, 1, 1)), Classification::New);
    }

    #[test]
    fn answers_are_dropped_before_command_numbers() {
        let mut dedup = Dedup::default();
        let large = || Some(vec![1; MAX_ANSWER_BYTES / 2]);
        for number in [2, 3, 1] {
            assert_eq!(dedup.classify(number, &header(7, 0, number, 1)), Classification::New);
            dedup.record(&header(7, 0, number, 1), large());
        }
        assert_eq!(Dedup::decode(&dedup.encode()), Some(dedup.clone()));
        assert_eq!(dedup.classify(4, &header(7, 0, 1, 1)), Classification::Duplicate(None));
        assert_eq!(dedup.classify(5, &header(7, 0, 3, 1)), Classification::Duplicate(large()));
        assert_eq!(dedup.answer(7, 1), Some(None));
        assert_eq!(dedup.answer(7, 4), None);
    }

    #[test]
    fn idle_sessions_lose_their_answers() {
        let mut dedup = Dedup::default();
        for session in 0..5 {
            dedup.classify(session + 1, &header(session.into(), session, 1, 1));
            dedup.record(&header(session.into(), session, 1, 1), Some(vec![1; MAX_ANSWER_BYTES]));
        }
        apply(&mut dedup, IDLE_ENTRIES + 4, header(9, IDLE_ENTRIES, 1, 1));
        // Only the last two sessions are not idle yet.
        assert!((2 * MAX_ANSWER_BYTES..3 * MAX_ANSWER_BYTES).contains(&dedup.encode().len()));
        assert_eq!(apply(&mut dedup, IDLE_ENTRIES + 5, header(0, 0, 1, 1)), Classification::Duplicate(None));
        assert_eq!(
            apply(&mut dedup, IDLE_ENTRIES + 6, header(4, 4, 1, 1)),
            Classification::Duplicate(Some(vec![1; MAX_ANSWER_BYTES]))
        );
    }

    /// Proposers come and go, and their commands are in the log up to three times, late and out of
    /// order. Members occasionally load a snapshot. All members must reach the same verdicts and
    /// apply nothing twice.
    #[test]
    fn members_agree_and_nothing_is_applied_twice() {
        let mut random = 7_u64;
        let mut below = |n: usize| {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            usize::try_from(random >> 33).unwrap() % n
        };
        let mut members = [Dedup::default(), Dedup::default(), Dedup::default()];
        let mut proposers = Vec::new();
        let mut late = Vec::new();
        let mut applied = BTreeSet::new();
        let mut verdicts = BTreeSet::new();
        let mut sessions = 0;
        for index in 1..30_000 {
            // There are more sessions than the table holds, and most are idle for a long time.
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
            if decided[0] == Classification::New {
                assert!(applied.insert((command.session, command.number)), "{command:?} again");
            }
            verdicts.insert(match decided[0] {
                Classification::New => "new",
                Classification::Duplicate(_) => "repeated",
                Classification::Stale => "past",
                Classification::Evicted => "forgotten",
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
    fn malformed_bytes_are_rejected() {
        let mut dedup = Dedup::default();
        apply(&mut dedup, 1, header(7, 0, 1, 1));
        let bytes = dedup.encode();
        for len in 0..bytes.len() {
            assert_eq!(Dedup::decode(&bytes[..len]), None);
        }
        assert_eq!(Dedup::decode(&[&bytes[..], &[0]].concat()), None);
    }
}
