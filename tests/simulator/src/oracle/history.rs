//! The one sequence of commands that all members of a group must apply.
//!
//! A state is a count of commands and a hash of their order. Whichever member first applies a
//! command at a position fixes that position for all. A command is unique and is applied during
//! its call or later, so the history is linearizable exactly if no member contradicts the sequence,
//! each answer is the command's position, and each read includes all that was applied before it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use crate::environment::VolumeId;
use crate::kernel;
use crate::report::{Property, fail};

/// The state of a state machine, and the answer to the command that led to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    pub commands: u64,
    pub hash: u64,
}

/// Commands are numbered in the order in which they are submitted to their group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CommandId(pub u64);

impl CommandId {
    /// The size of the command's batch in a stream.
    pub fn message_count(self) -> u64 {
        1 + self.0 % 3
    }
}

/// One lifetime of one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Proposer(pub u64);

struct Submitted {
    proposer: Proposer,
    at: Duration,
    padding: u64,
    position: Option<Position>,
    is_acknowledged: bool,
    has_no_effect: bool,
    /// If the proposal was dropped, the id that the next command got.
    dropped_before: Option<CommandId>,
}

struct Applied {
    command: CommandId,
    hash: u64,
    log_index: u64,
    /// In a stream, the offset after its messages.
    end_offset: u64,
    at: Duration,
}

/// The knowledge at the start of a read.
#[derive(Clone, Copy)]
pub struct ReadStart {
    at_least: u64,
    forks: u64,
}

#[derive(Default)]
pub struct History {
    /// For messages, such as "group 3".
    name: String,
    submitted: Vec<Submitted>,
    applied: Vec<Applied>,
    /// By proposer, its latest command that has been applied.
    latest: BTreeMap<Proposer, CommandId>,
    /// By member, the commands in its state.
    progress: BTreeMap<u64, u64>,
    bytes: u64,
    /// The commands that were submitted and not refused.
    admitted: u64,
    /// The largest backlog in this second and in the one before.
    backlogs: BTreeMap<u64, u64>,
    /// The number of times that an operator has discarded the end of the history.
    forks: u64,
    /// The number of commands that were submitted before the last fork.
    submitted_at_fork: u64,
    /// The members that may still hold a discarded end.
    stranded: BTreeSet<u64>,
    /// The members whose logs may end before a fork: they were restored from a copy, or had yet to
    /// catch up.
    may_precede_fork: BTreeSet<u64>,
    /// The volumes that stranded members have left, which may return.
    stranded_volumes: BTreeSet<VolumeId>,
    /// By `Stream::id`, the number of forks at which a member has shown it.
    stream_ids: BTreeMap<u64, u64>,
    /// By member, the volume of its last start.
    volumes: BTreeMap<u64, VolumeId>,
}

impl History {
    pub fn new(name: String) -> History {
        History { name, ..History::default() }
    }

    pub fn len(&self) -> u64 {
        self.applied.len() as u64
    }

    /// The log index of the last command.
    pub fn last_index(&self) -> u64 {
        self.applied.last().map_or(0, |applied| applied.log_index)
    }

    /// The total size of all commands that were submitted.
    pub fn submitted_bytes(&self) -> u64 {
        self.bytes
    }

    /// An upper bound of the commands that any member has lately had to apply. A report of a
    /// backlog takes a moment to arrive and to expire.
    pub fn backlog(&mut self) -> u64 {
        let now = kernel::now().as_secs();
        let backlog = self.admitted.saturating_sub(self.progress.values().copied().min().unwrap_or(0));
        self.backlogs.retain(|second, _| second + 1 >= now);
        let peak = self.backlogs.entry(now).or_default();
        *peak = backlog.max(*peak);
        self.backlogs.values().copied().max().unwrap_or(0)
    }

    /// The number of commands in a member's state.
    pub fn progress_of(&self, member: u64) -> Option<u64> {
        self.progress.get(&member).copied()
    }

    pub fn forks(&self) -> u64 {
        self.forks
    }

    pub fn is_stranded(&self, member: u64) -> bool {
        self.stranded.contains(&member)
    }

    pub fn submit(&mut self, proposer: Proposer, bytes: u64) -> CommandId {
        self.bytes += bytes;
        self.admitted += 1;
        self.submitted.push(Submitted {
            proposer,
            at: kernel::now(),
            padding: bytes,
            position: None,
            is_acknowledged: false,
            has_no_effect: false,
            dropped_before: None,
        });
        CommandId(self.submitted.len() as u64 - 1)
    }

    /// Records that a member's state machine was created or loaded with this state.
    pub fn load(&mut self, member: u64, state: Position) {
        self.progress.insert(member, state.commands);
        if !self.is_stranded(member) && !self.contains(state) {
            fail(
                Property::EqualStates,
                format!("{}: member {member} loads unknown state {state:?}", self.name),
            );
        }
    }

    /// Records that a member has applied a command, and has reached `state`.
    pub fn apply(&mut self, member: u64, command: CommandId, log_index: u64, state: Position) {
        self.backlog();
        self.progress.insert(member, state.commands);
        self.notice_rejoin(member, command);
        if self.is_stranded(member) {
            return;
        }
        let what = || format!("{}: member {member} applies {command:?} at index {log_index}", self.name);
        match self.applied.get(state.commands as usize - 1) {
            Some(first) if first.hash == state.hash && first.log_index == log_index => {}
            Some(first) => {
                let mut replaced = self.applied[state.commands as usize - 1..].iter();
                let lost = replaced.find(|old| self.submitted[old.command.0 as usize].is_acknowledged);
                match lost.filter(|_| first.command != command) {
                    Some(lost) => fail(
                        Property::NoLostWrite,
                        format!("{}, so the acknowledged {:?} is lost", what(), lost.command),
                    ),
                    None => fail(
                        Property::EqualStates,
                        format!("{}, unlike one with {:?} at {}", what(), first.command, first.log_index),
                    ),
                }
            }
            None => self.extend(command, log_index, state, &what()),
        }
    }

    /// Ends a member's time as a stranded one if only the real group can have sent it this command.
    fn notice_rejoin(&mut self, member: u64, command: CommandId) {
        if command.0 >= self.submitted_at_fork && self.may_precede_fork.contains(&member) {
            self.stranded.remove(&member);
        }
    }

    fn extend(&mut self, command: CommandId, log_index: u64, state: Position, what: &str) {
        let submitted = &mut self.submitted[command.0 as usize];
        if let Some(earlier) = submitted.position.replace(state) {
            fail(Property::ExactlyOnce, format!("{what}, although it is command {}", earlier.commands));
        }
        if submitted.has_no_effect {
            fail(Property::NoEffect, format!("{what}, although its error said that it had no effect"));
        }
        let latest = self.latest.entry(submitted.proposer).or_insert(command);
        if submitted.dropped_before.is_some_and(|next| *latest >= next) {
            let why = format!("{what}, after {latest:?}, which was submitted when it had been dropped");
            fail(Property::DroppedProposalOrder, why);
        }
        *latest = command.max(*latest);
        let end_offset = self.end_offset() + command.message_count();
        self.applied.push(Applied { command, hash: state.hash, log_index, end_offset, at: kernel::now() });
    }

    /// Records a command's answer; `None` if the answer says only that it was applied.
    pub fn acknowledge(&mut self, command: CommandId, answer: Option<Position>) {
        let submitted = &mut self.submitted[command.0 as usize];
        submitted.is_acknowledged = true;
        let wrong = match (submitted.position, answer) {
            (None, _) => "was acknowledged, but no member has applied it".to_owned(),
            (Some(position), Some(answer)) if answer != position => {
                format!("got {answer:?}, not {position:?}")
            }
            _ => return,
        };
        fail(Property::ExactlyOnce, format!("{}: {command:?} {wrong}", self.name));
    }

    pub fn refuse(&mut self, command: CommandId, bytes: u64, error: &str) {
        self.bytes -= bytes;
        self.admitted -= 1;
        let submitted = &mut self.submitted[command.0 as usize];
        submitted.has_no_effect = true;
        if submitted.position.is_some() {
            fail(Property::NoEffect, format!("{}: {command:?} was applied, but got: {error}", self.name));
        }
    }

    pub fn drop_proposal(&mut self, command: CommandId) {
        let next = CommandId(self.submitted.len() as u64);
        self.submitted[command.0 as usize].dropped_before = Some(next);
    }

    /// Begins a read of a state that may be `age` out of date.
    pub fn begin_read(&self, age: Duration) -> ReadStart {
        let due = kernel::now().checked_sub(age);
        let at_least = self.applied.partition_point(|applied| Some(applied.at) <= due) as u64;
        ReadStart { at_least, forks: self.forks }
    }

    pub fn end_read(&self, member: u64, start: ReadStart, state: Position) {
        let what = || format!("{}: member {member} reads {} commands", self.name, state.commands);
        if start.forks != self.forks {
            return;
        }
        if !self.contains(state) {
            fail(Property::EqualStates, format!("{}, which are not those of the other members", what()));
        }
        let missed = self.applied.get(state.commands as usize..start.at_least as usize).unwrap_or_default();
        if let Some(lost) = missed.iter().find(|old| self.submitted[old.command.0 as usize].is_acknowledged) {
            fail(Property::FreshReads, format!("{}, without the acknowledged {:?}", what(), lost.command));
        }
        if !missed.is_empty() {
            fail(Property::FreshReads, format!("{}, but {} had been applied", what(), start.at_least));
        }
    }

    fn contains(&self, state: Position) -> bool {
        let last = (state.commands as usize).checked_sub(1);
        last.is_none_or(|last| self.applied.get(last).is_some_and(|applied| applied.hash == state.hash))
    }

    /// The index up to which a log has this history, if it is committed up to `commit`, and has the
    /// `uncommitted` commands at their indexes.
    pub fn common_index(&self, commit: u64, uncommitted: &BTreeMap<u64, CommandId>) -> u64 {
        let later = self.applied.iter().filter(|applied| applied.log_index > commit);
        let is_same = |(applied, (index, command)): &(&Applied, (&u64, &CommandId))| {
            applied.log_index == **index && applied.command == **command
        };
        later.zip(uncommitted).take_while(is_same).last().map_or(commit, |(applied, _)| applied.log_index)
    }

    /// Accepts the loss of what the one remaining copy lacks. It has the entries up to `log_index`,
    /// and at least `commands` commands. The `stranded` members may keep the lost ones.
    pub fn fork(&mut self, log_index: u64, commands: u64, stranded: BTreeSet<u64>) {
        let kept = self.applied.partition_point(|applied| applied.log_index <= log_index);
        for lost in self.applied.split_off(kept.max(commands as usize)) {
            let submitted = &mut self.submitted[lost.command.0 as usize];
            submitted.position = None;
            submitted.is_acknowledged = false;
        }
        self.latest.clear();
        self.forks += 1;
        self.submitted_at_fork = self.submitted.len() as u64;
        self.stranded = stranded;
    }

    pub fn set_stranded(&mut self, member: u64, is_stranded: bool) {
        if is_stranded {
            self.stranded.insert(member);
        } else {
            self.stranded.remove(&member);
        }
    }

    /// Strands a member that alone was recovered by force. Its log now has entries that the group
    /// lacks, so no leader registers it, even if its log once ended before an earlier fork.
    pub fn set_recovered_alone(&mut self, member: u64) {
        self.stranded.insert(member);
        self.may_precede_fork.remove(&member);
    }

    pub fn set_may_precede_fork(&mut self, member: u64) {
        self.may_precede_fork.insert(member);
    }

    /// Takes the state of a healthy member. A leader registers a log that ends before the fork, so
    /// such a member is no longer stranded if its state is in the history.
    pub fn rejoin(&mut self, member: u64, state: Position) {
        if self.may_precede_fork.contains(&member) && self.contains(state) {
            self.stranded.remove(&member);
        }
    }

    /// Records that a member starts on a volume that `has_data` of the group or not.
    pub fn start(&mut self, member: u64, volume: VolumeId, has_data: bool) {
        let left = self.volumes.insert(member, volume).filter(|left| *left != volume);
        let was_stranded = self.stranded_volumes.remove(&volume);
        if !has_data && self.stranded.remove(&member) {
            self.stranded_volumes.extend(left);
        } else if has_data && was_stranded {
            self.stranded.insert(member);
        }
    }
}

/// The history as a stream's messages.
impl History {
    pub fn end_offset(&self) -> u64 {
        self.applied.last().map_or(0, |applied| applied.end_offset)
    }

    /// The command that holds an offset, and those after it.
    fn applied_from(&self, offset: u64) -> &[Applied] {
        &self.applied[self.applied.partition_point(|applied| applied.end_offset <= offset)..]
    }

    /// The command that holds an offset, and the message's number in its batch.
    pub fn message_at(&self, offset: u64) -> Option<(CommandId, u64)> {
        let Applied { command, end_offset, .. } = *self.applied_from(offset).first()?;
        Some((command, offset + command.message_count() - end_offset))
    }

    pub fn submitted_at(&self, offset: u64) -> Option<Duration> {
        self.message_at(offset).map(|(command, _)| self.submitted[command.0 as usize].at)
    }

    /// The size of the batches after the one that holds an offset, as a stream counts it.
    pub fn bytes_after(&self, offset: u64) -> u64 {
        let size = |id: CommandId| 36 + self.submitted[id.0 as usize].padding + 20 * (id.message_count() - 1);
        self.applied_from(offset).iter().skip(1).map(|applied| size(applied.command)).sum()
    }

    /// Each fork has one id, which no other has.
    pub fn check_stream_id(&mut self, id: u64) {
        let forks = self.forks;
        if let Some((other, at)) =
            self.stream_ids.iter().find(|(other, at)| (**other == id) != (**at == forks))
        {
            let what =
                format!("{} has the id {id} after {forks} forks, and had {other} after {at}", self.name);
            fail(Property::StreamOffsets, what);
        }
        self.stream_ids.insert(id, forks);
    }

    pub fn check_offsets(&self, command: CommandId, offsets: &Range<u64>) {
        let count = command.message_count();
        if self.message_at(offsets.start) != Some((command, 0)) || offsets.end != offsets.start + count {
            fail(
                Property::StreamOffsets,
                format!("{}: {command:?} has got the offsets {offsets:?}", self.name),
            );
        }
    }
}
