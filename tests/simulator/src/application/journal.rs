//! The state machine: a hash of the order of its commands. It shows each of them to the oracle.

use std::io::{self, Read, Write};
use std::time::Duration;

use seawall_replica::{Data, Durable, SnapshotView, StateMachine};

use super::Boot;
use crate::kernel;
use crate::oracle::{CommandId, Incarnation, Position};
use crate::random::mix;
use crate::report::{self, Property, fail};

/// Part of the message of every panic that the simulator causes on purpose.
pub const INJECTED: &str = "injected fault";

/// The first bytes of every command, by which bit rot finds it in a file.
pub const COMMAND_MARKER: &[u8; 8] = b"COMMAND:";

const SNAPSHOT_END: &[u8] = b"END";

/// The time for which a snapshot may be on its way before its receiver starts.
const IN_TRANSIT: Duration = Duration::from_secs(2);

type DataError = Box<dyn std::error::Error + Send + Sync>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommandKind {
    Plain = 0,
    /// Requires application version 2, because version 1 misreads it.
    Versioned = 1,
    /// Every member panics.
    Poison = 2,
}

#[derive(Clone, Copy, Debug)]
pub struct Command {
    pub incarnation: usize,
    pub id: CommandId,
    pub kind: CommandKind,
    pub padding: u64,
}

fn encode<const N: usize>(numbers: [u64; N]) -> Vec<u8> {
    numbers.into_iter().flat_map(u64::to_le_bytes).collect()
}

fn decode<const N: usize>(from: &mut dyn Read) -> io::Result<[u64; N]> {
    let mut numbers = [[0; 8]; N];
    from.read_exact(numbers.as_flattened_mut())?;
    Ok(numbers.map(u64::from_le_bytes))
}

impl Data for Command {
    fn encode(&self) -> Result<Vec<u8>, DataError> {
        let marker = u64::from_le_bytes(*COMMAND_MARKER);
        let mut bytes = encode([marker, self.incarnation as u64, self.id.0, self.kind as u64]);
        bytes.resize(bytes.len() + self.padding as usize, 0xa5);
        Ok(bytes)
    }

    fn decode(mut bytes: &[u8]) -> Result<Self, DataError> {
        let [_, incarnation, id, kind] = decode(&mut bytes)?;
        let kind = [CommandKind::Plain, CommandKind::Versioned, CommandKind::Poison][kind as usize];
        Ok(Command {
            incarnation: incarnation as usize,
            id: CommandId(id),
            kind,
            padding: bytes.len() as u64,
        })
    }
}

impl Data for Position {
    fn encode(&self) -> Result<Vec<u8>, DataError> {
        Ok(encode([self.commands, self.hash]))
    }

    fn decode(mut bytes: &[u8]) -> Result<Self, DataError> {
        let [commands, hash] = decode(&mut bytes)?;
        Ok(Position { commands, hash })
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct State {
    position: Position,
    /// The bytes of commands that the state retains, which only its snapshots really hold.
    retained: u64,
    /// The member whose state machine got a command wrong, or 0. Only the digest shows it.
    tainted_by: u64,
}

impl State {
    fn encode(&self) -> Vec<u8> {
        encode([self.position.commands, self.position.hash, self.retained, self.tainted_by])
    }

    fn decode(from: &mut dyn Read) -> io::Result<State> {
        let [commands, hash, retained, tainted_by] = decode(from)?;
        Ok(State { position: Position { commands, hash }, retained, tainted_by })
    }

    fn save(&self, to: &mut dyn Write, boot: &Boot) -> io::Result<()> {
        let snapshot = [&self.encode()[..], &vec![0x5a; self.retained as usize], SNAPSHOT_END].concat();
        if !boot.conditions.with(|now| now.fails_saves) {
            return to.write_all(&snapshot);
        }
        report::reached("a snapshot cannot be saved");
        to.write_all(&snapshot[..self.position.hash as usize % snapshot.len()])?;
        assert!(self.position.commands.is_multiple_of(2), "{INJECTED}: a panic while saving");
        Err(io::Error::other(INJECTED))
    }

    fn load(from: &mut dyn Read) -> io::Result<State> {
        let state = State::decode(from)?;
        io::copy(&mut from.take(state.retained), &mut io::sink())?;
        let mut end = Vec::new();
        from.read_to_end(&mut end)?;
        if end == SNAPSHOT_END {
            Ok(state)
        } else {
            Err(io::Error::other("the snapshot has the wrong length"))
        }
    }
}

/// The command in an entry's data, if it has one.
pub fn command_in(entry: &[u8]) -> Option<CommandId> {
    let start = entry.windows(COMMAND_MARKER.len()).position(|window| window == COMMAND_MARKER)?;
    Command::decode(&entry[start..]).ok().map(|command| command.id)
}

/// The state in a durable state machine's database.
pub fn stored_position(mut database: &[u8]) -> Position {
    State::decode(&mut database).expect("a transaction begins with the state").position
}

pub struct Journal {
    boot: &'static Boot,
    incarnation: &'static Incarnation,
    started_at: Duration,
    state: State,
}

impl Journal {
    pub fn new(boot: &'static Boot, incarnation: &'static Incarnation) -> Journal {
        let database = boot.volume.lock().databases.get(&incarnation.group).cloned();
        let state = database.map(|bytes| State::decode(&mut &bytes[..]).unwrap()).unwrap_or_default();
        let journal = Journal { boot, incarnation, started_at: kernel::now(), state };
        journal.report_load();
        journal
    }

    pub fn position(&self) -> Position {
        self.state.position
    }

    fn report_load(&self) {
        if let Some(mut history) = self.incarnation.live_history() {
            history.load(self.boot.id, self.state.position);
        }
    }

    fn block_while_hanging(&self) {
        self.boot.conditions.block_while(|now| now.hanging.contains(&self.incarnation.group));
    }

    fn suffer_faults(&mut self) {
        let group = self.incarnation.group;
        let conditions = self.boot.conditions;
        let delay = conditions.with(|now| now.apply_delay);
        if !delay.is_zero() {
            std::thread::sleep(delay);
        }
        if !self.boot.scenario.is_durable(group) {
            self.block_while_hanging();
        }
        assert!(!conditions.with(|now| now.panicking.remove(&group)), "{INJECTED}: a transient panic");
        if conditions.with(|now| now.diverging.remove(&group)) {
            report::reached("a state machine diverges");
            self.state.tainted_by = self.boot.id;
            self.incarnation.placement().tainted.insert(self.boot.id);
        }
    }
}

impl StateMachine for Journal {
    type Command = Command;
    type Answer = Position;

    fn apply(&mut self, _: Command) -> Position {
        unreachable!("the library calls only `apply_at`")
    }

    fn apply_at(&mut self, index: u64, command: Command) -> Position {
        assert_ne!(command.kind, CommandKind::Poison, "{INJECTED}: a poisoned command");
        self.suffer_faults();
        let is_misread = command.kind == CommandKind::Versioned && self.boot.release.application_version < 2;
        let Position { commands, hash } = self.state.position;
        self.state.position =
            Position { commands: commands + 1, hash: mix(hash, command.id.0) ^ u64::from(is_misread) };
        self.state.retained = (self.state.retained + command.padding).min(self.boot.scenario.state_bytes);
        if let Some(mut history) = self.incarnation.live_history() {
            if command.incarnation != self.incarnation.number {
                let what = format!(
                    "member {} applies a command of another cluster or a deleted group",
                    self.boot.id
                );
                fail(Property::EqualStates, format!("{}: {what}", self.incarnation));
            }
            kernel::unaccounted(|| history.apply(self.boot.id, command.id, index, self.state.position));
        }
        self.state.position
    }

    fn required_version(command: &Command) -> u32 {
        if command.kind == CommandKind::Versioned { 2 } else { 0 }
    }

    fn digest(&self) -> Option<u64> {
        self.boot.scenario.has_digests.then(|| mix(self.state.position.hash, self.state.tainted_by))
    }

    fn save(&self, to: &mut dyn Write) -> io::Result<()> {
        self.state.save(to, self.boot)
    }

    fn snapshot_view(&self) -> io::Result<Option<SnapshotView>> {
        let Journal { boot, state, .. } = *self;
        Ok(boot.scenario.has_snapshot_views.then(|| SnapshotView::new(move |to| state.save(to, boot))))
    }

    fn load(&mut self, from: &mut dyn Read) -> io::Result<()> {
        self.state = State::load(from)?;
        self.report_load();
        let source = self.state.tainted_by;
        let named_at = self.incarnation.membership().named_as_diverged_at(source);
        // A member that has loaded such a state before may be loading its own snapshot.
        let is_news = source != 0 && self.incarnation.placement().tainted.insert(self.boot.id);
        if is_news && named_at.is_some_and(|at| at + IN_TRANSIT < self.started_at) {
            let what = format!("member {} loads the state of the diverged member {source}", self.boot.id);
            fail(Property::DivergenceContained, format!("{}: {what}", self.incarnation));
        }
        Ok(())
    }

    fn durable(&mut self) -> Option<&mut dyn Durable> {
        if self.boot.scenario.is_durable(self.incarnation.group) { Some(self) } else { None }
    }
}

impl Durable for Journal {
    fn position(&mut self) -> io::Result<Option<Vec<u8>>> {
        let volume = self.boot.volume.lock();
        let database = volume.databases.get(&self.incarnation.group);
        Ok(database.map(|bytes| bytes[State::default().encode().len()..].to_vec()))
    }

    fn begin(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn commit(&mut self, position: &[u8]) -> io::Result<()> {
        std::thread::sleep(self.boot.scenario.sync_time);
        self.block_while_hanging();
        let transaction = kernel::unaccounted(|| [&self.state.encode(), position].concat());
        self.boot.volume.lock().databases.insert(self.incarnation.group, transaction);
        Ok(())
    }
}
