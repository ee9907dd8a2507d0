//! The state machine: a hash of the order of its commands. It shows each of them to the oracle.

use std::any::Any;
use std::io::{self, Read, Write};
use std::ops::Range;
use std::time::Duration;

use seawall_replica::{Durable, SnapshotView, StateMachine, StreamAnswer, StreamState};

use super::Boot;
use super::request::{Command, CommandKind, Reply, Request, decode, encode};
use crate::kernel;
use crate::oracle::{Incarnation, Position};
use crate::random::mix;
use crate::report::{self, Property, fail};

/// Part of the message of every panic that the simulator causes on purpose.
pub const INJECTED: &str = "injected fault";

const SNAPSHOT_END: &[u8] = b"END";

/// The time for which a snapshot may be on its way before its receiver starts.
const IN_TRANSIT: Duration = Duration::from_secs(2);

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

/// The state in a durable state machine's database.
pub fn stored_position(mut database: &[u8]) -> Position {
    State::decode(&mut database).expect("a transaction begins with the state").position
}

pub struct Journal {
    boot: &'static Boot,
    incarnation: &'static Incarnation,
    started_at: Duration,
    state: State,
    /// `None` unless the group is a stream.
    stream: Option<StreamState>,
}

/// Writes a stream's state with its length, because it would read all that follows.
fn save_stream(stream: Option<&StreamState>, to: &mut dyn Write) -> io::Result<()> {
    let Some(stream) = stream else { return Ok(()) };
    let mut bytes = Vec::new();
    stream.save(&mut bytes)?;
    to.write_all(&[encode([bytes.len() as u64]), bytes].concat())
}

impl Journal {
    pub fn new(boot: &'static Boot, incarnation: &'static Incarnation) -> Journal {
        let stored =
            boot.volume.lock().transaction(incarnation.group).map(|mut bytes| State::decode(&mut bytes));
        let state = stored.transpose().unwrap().unwrap_or_default();
        let stream = boot.scenario.is_stream(incarnation.group).then(StreamState::new);
        let journal = Journal { boot, incarnation, started_at: kernel::now(), state, stream };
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

    fn apply_command(&mut self, index: u64, command: Command) {
        assert_ne!(command.kind, CommandKind::Poison, "{INJECTED}: a poisoned command");
        self.suffer_faults();
        let is_misread = command.kind == CommandKind::Versioned && self.boot.application_version < 2;
        let Position { commands, hash } = self.state.position;
        self.state.position =
            Position { commands: commands + 1, hash: mix(hash, command.id.0) ^ u64::from(is_misread) };
        if self.stream.is_none() {
            self.state.retained = (self.state.retained + command.padding).min(self.boot.scenario.state_bytes);
        }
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
    }

    /// `offsets` are those of the command's batch, or without one those of the stream.
    fn check_offsets(&self, command: Option<Command>, offsets: &Range<u64>) {
        let member = self.boot.id;
        let Some(history) = self.incarnation.live_history().filter(|it| !it.is_stranded(member)) else {
            return;
        };
        match command {
            Some(command) => history.check_offsets(command.id, offsets),
            None => self.incarnation.retention().check_start(&history, offsets.start),
        }
    }
}

impl StateMachine for Journal {
    type Command = Request;
    type Answer = Reply;

    fn apply(&mut self, _: Request) -> Reply {
        unreachable!("the library calls only `apply_at`")
    }

    fn apply_at(&mut self, index: u64, request: Request) -> Reply {
        request.command().into_iter().for_each(|command| self.apply_command(index, command));
        let mut of_stream = None;
        if let Request::Stamped { head, command } = request {
            of_stream = self.stream.as_mut().map(|stream| stream.apply_at(index, head));
            // The answer to a batch that was sent again has that batch's offsets.
            if let Some(StreamAnswer::Offsets(offsets)) = &of_stream
                && (command.is_some() || head.is_trim())
            {
                self.check_offsets(command, offsets);
            }
        }
        Reply { of_stream, position: self.state.position }
    }

    fn required_version(request: &Request) -> u32 {
        if request.command().is_some_and(|command| command.kind == CommandKind::Versioned) { 2 } else { 0 }
    }

    fn stream_state(&self) -> Option<&dyn Any> {
        self.stream.as_ref()?.stream_state()
    }

    fn digest(&self) -> Option<u64> {
        self.boot.scenario.has_digests.then(|| mix(self.state.position.hash, self.state.tainted_by))
    }

    fn save(&self, to: &mut dyn Write) -> io::Result<()> {
        save_stream(self.stream.as_ref(), to)?;
        self.state.save(to, self.boot)
    }

    fn snapshot_view(&self) -> io::Result<Option<SnapshotView>> {
        let Journal { boot, state, .. } = *self;
        let stream = self.stream.clone();
        let save =
            move |to: &mut dyn Write| save_stream(stream.as_ref(), to).and_then(|()| state.save(to, boot));
        Ok((boot.scenario.has_snapshot_views || boot.has_snapshots_on_demand)
            .then(|| SnapshotView::new(save)))
    }

    fn load(&mut self, from: &mut dyn Read) -> io::Result<()> {
        if let Some(stream) = &mut self.stream {
            let [length] = decode(from)?;
            stream.load(&mut from.take(length))?;
        }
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
        Ok(volume
            .transaction(self.incarnation.group)
            .map(|bytes| bytes[State::default().encode().len()..].to_vec()))
    }

    fn begin(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn commit(&mut self, position: &[u8]) -> io::Result<()> {
        std::thread::sleep(self.boot.scenario.sync_time);
        self.block_while_hanging();
        let transaction = kernel::unaccounted(|| [&self.state.encode(), position].concat());
        let mut volume = self.boot.volume.lock();
        let database = volume.databases.entry(self.incarnation.group).or_default();
        // In a run with snapshots on demand, a database syncs only when it is told to.
        if !self.boot.scenario.has_on_demand() {
            database.synced = kernel::unaccounted(|| transaction.clone());
        }
        database.committed = transaction;
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        std::thread::sleep(self.boot.scenario.sync_time);
        if let Some(database) = self.boot.volume.lock().databases.get_mut(&self.incarnation.group) {
            database.synced = kernel::unaccounted(|| database.committed.clone());
        }
        Ok(())
    }
}
