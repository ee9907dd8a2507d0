//! The replicated state of one group: the application's state machine plus the library's own state.
//! Everything here is synchronous; the [applier](crate::apply::applier) decides on which thread it
//! runs.

use std::any::Any;
use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::ops::RangeInclusive;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use seawall::groups::Position;
use seawall::raft::raft::eraftpb::{ConfState, Entry, EntryType, SnapshotMetadata};
use seawall::raft::{IncomingSnapshot, SnapshotSource};

use super::error::{ApplicationError, ApplyError, Versioned};
use crate::application::data::Data as _;
use crate::application::snapshot_view::SnapshotView;
use crate::application::state_machine::StateMachine;
use crate::context::Context;
use crate::error::Error;
use crate::identity::mix;
use crate::mailbox::effects::{Digest, Effects};
use crate::mailbox::session::{Outcome, cached_outcome};
use crate::stream::command::StreamCommand;
use crate::stream::feed::StreamBounds;
use crate::stream::sequencer::Sequencer;
use crate::stream::state::{StreamState, encode_reached, read_reached};
use crate::util::fork::fork_of;
use crate::wire::cluster_id::ClusterId;
use crate::wire::dedup::{Classification, CommandHeader};
use crate::wire::envelope::{Payload, SystemState};
use crate::wire::installed_members::StoredPosition;
use crate::wire::metadata::Control;
use crate::wire::protobuf::decode_conf_change;

pub(crate) struct ReplicatedState<M> {
    group: u64,
    context: Arc<Context>,
    machine: M,
    system: SystemState,
    /// The last applied entry.
    applied: Position,
    /// The position that a stream's snapshot has brought the state to, until `applied` reaches it.
    ahead: Option<Position>,
    is_durable: bool,
    /// The members of the snapshot at `applied`, while the log may have yet to install it.
    installed_members: Option<ConfState>,
    /// False while the state is being changed, and for good if the change fails, so that nobody
    /// reads a half-changed state.
    is_consistent: bool,
    /// The indexes of a transaction that failed in an earlier run. These entries get
    /// one transaction each, so that a repeated failure names one command.
    failed_batch: Option<RangeInclusive<u64>>,
}

/// Calls the application's code and turns a panic into its message.
fn catch<T>(call: impl FnOnce() -> T) -> Result<T, ApplicationError> {
    // Unwind safety does not matter: after a panic in a change, the state is never used again.
    catch_unwind(AssertUnwindSafe(call))
        .map_err(|panic| ApplicationError::Panic(panic_message(&*panic).to_owned()))
}

fn catch_io<T>(call: impl FnOnce() -> io::Result<T>) -> Result<T, ApplicationError> {
    Ok(catch(call)??)
}

fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("a panic without a message")
}

impl<M: StateMachine> ReplicatedState<M> {
    /// Recovers what a durable state machine has stored. [`ReplicatedState::restore`] completes the
    /// start.
    pub(crate) fn recover(group: u64, context: &Arc<Context>, mut machine: M) -> Result<Self, ApplyError> {
        let stored = machine.durable().map(|durable| durable.position()).transpose()?;
        let parts = stored.as_ref().and_then(|stored| stored.as_deref()).map(StoredPosition::decode);
        let parts = parts.transpose().map_err(ApplyError::Position)?;
        let position = parts.as_ref().map(|parts| SystemState::from_position(parts.position));
        let (applied, system) = position.transpose().map_err(ApplyError::Position)?.unwrap_or_default();
        Ok(ReplicatedState {
            group,
            context: Arc::clone(context),
            machine,
            system,
            applied,
            ahead: None,
            is_durable: stored.is_some(),
            installed_members: parts.and_then(|parts| parts.members),
            is_consistent: true,
            failed_batch: context.directories.failed_batch(group),
        })
    }

    /// Forgets the recovered position, which is beyond the end of a new log. Such a log begins with
    /// a snapshot, which replaces the state.
    pub(crate) fn await_snapshot(&mut self) {
        self.applied = Position::default();
        self.system = SystemState::default();
        self.installed_members = None;
    }

    /// Loads a snapshot that is later than the recovered state, if there is one.
    pub(crate) fn restore(&mut self, snapshot: Option<SnapshotSource>) -> Result<(), ApplyError> {
        if let Some(mut snapshot) = snapshot {
            self.installed_members = None;
            self.load(Position { index: snapshot.index(), term: snapshot.term() }, &mut snapshot)?;
        }
        self.check_version(Versioned::StoredState, self.system.metadata.required_version)
    }

    /// The state machine; `None` after a failure that may have left it half changed.
    pub(crate) fn machine(&self) -> Option<&M> {
        self.is_consistent.then_some(&self.machine)
    }

    pub(crate) fn system(&self) -> &SystemState {
        &self.system
    }

    pub(crate) fn applied(&self) -> Position {
        self.applied
    }

    /// A hash that changes whenever the group is taken back in time; 0 without a cluster id.
    pub(crate) fn history_id(&self) -> u64 {
        let metadata = &self.system.metadata;
        if metadata.cluster_id.is_none() {
            return 0;
        }
        // A recovery in place keeps the group's history, and shows only in the term.
        let fork = metadata.registry.as_ref().filter(|registry| registry.history() != registry.parent());
        let parts = [
            ClusterId::number(metadata.cluster_id),
            fork.map_or(0, |registry| registry.history().0),
            fork_of(self.applied.term),
        ];
        parts.into_iter().fold(0, |hash, part| mix(hash ^ part)).max(1)
    }

    pub(crate) fn is_durable(&self) -> bool {
        self.is_durable
    }

    fn stream(&self) -> Option<&StreamState> {
        StreamState::of(&self.machine)
    }

    /// `None` unless the group is a stream.
    pub(crate) fn stream_bounds(&self) -> Option<StreamBounds> {
        Some(self.stream()?.bounds(self.applied.index, self.ahead.is_some()))
    }

    /// The sequencer for a leader whose log has no command above `index`, once that is applied.
    pub(crate) fn sequencer(&self, index: u64) -> Option<Sequencer> {
        let is_current = self.applied.index >= index;
        let stream = self.stream().filter(|_| is_current && self.is_consistent && self.ahead.is_none())?;
        Some(Sequencer::new(stream.clone(), self.system.dedup.clone()))
    }

    /// The bytes that precede the state machine's in a snapshot.
    fn snapshot_header(&self, required_version: u32) -> Vec<u8> {
        let mut header = self.system.snapshot_header(required_version);
        if self.stream().is_some() {
            header.append(&mut encode_reached(self.ahead.unwrap_or(self.applied)));
        }
        header
    }

    /// Whether the database replaces snapshot files.
    pub(crate) fn is_on_demand(&self) -> bool {
        self.is_durable && self.context.settings.snapshots_on_demand
    }

    /// The snapshot that was the database's last transaction, if it came on demand.
    pub(crate) fn installed_snapshot(&self) -> Option<SnapshotMetadata> {
        let mut metadata = SnapshotMetadata::default();
        metadata.index = self.applied.index;
        metadata.term = self.applied.term;
        metadata.set_conf_state(self.installed_members.clone()?);
        Some(metadata)
    }

    /// Makes the state survive a power failure.
    pub(crate) fn sync(&mut self) -> Result<(), ApplyError> {
        if !std::mem::take(&mut self.is_consistent) {
            return Err(ApplyError::FailedEarlier);
        }
        catch_io(|| self.machine.durable().map_or(Ok(()), |durable| durable.sync()))
            .map_err(ApplyError::Sync)?;
        self.is_consistent = true;
        Ok(())
    }

    pub(crate) fn digest(&self) -> Result<Option<u64>, ApplyError> {
        catch(|| self.machine.digest()).map_err(ApplyError::DigestPanic)
    }

    fn check_version(&self, what: Versioned, required: u32) -> Result<(), ApplyError> {
        let own = self.context.settings.application_version;
        if required > own {
            return Err(ApplyError::OldApplication { what, required, own });
        }
        Ok(())
    }

    fn begin(&mut self) -> Result<(), ApplyError> {
        if !std::mem::take(&mut self.is_consistent) {
            return Err(ApplyError::FailedEarlier);
        }
        catch_io(|| self.machine.durable().map_or(Ok(()), |durable| durable.begin()))
            .map_err(ApplyError::Begin)
    }

    fn commit(&mut self) -> Result<(), ApplicationError> {
        if let Some(durable) = self.machine.durable() {
            let mut position = self.system.position(self.applied);
            if let Some(members) = self.installed_members.clone() {
                position = StoredPosition { members: Some(members), position: &position }.encode();
            }
            catch_io(|| durable.commit(&position))?;
        }
        self.is_consistent = true;
        Ok(())
    }

    pub(crate) fn save(&self, to: &mut dyn Write) -> Result<(), ApplyError> {
        let machine = self.machine().ok_or(ApplyError::FailedEarlier)?;
        let save = || {
            to.write_all(&self.snapshot_header(machine.snapshot_version()))?;
            machine.save(to)
        };
        Ok(catch_io(save)?)
    }

    /// A view that writes what [`ReplicatedState::save`] would write now, if the state machine
    /// offers one. It turns a panic into an error.
    pub(crate) fn view(&self) -> Result<Option<SnapshotView>, ApplyError> {
        let machine = self.machine().ok_or(ApplyError::FailedEarlier)?;
        let Some(view) = catch_io(|| machine.snapshot_view())? else { return Ok(None) };
        let header = self.snapshot_header(catch(|| machine.snapshot_version())?);
        Ok(Some(SnapshotView::new(move |to| {
            to.write_all(&header)?;
            catch(|| view.save(to)).map_err(io::Error::other)?
        })))
    }

    /// Replaces the whole state with another member's snapshot. On demand, the result is durable.
    pub(crate) fn install(
        &mut self,
        snapshot: &IncomingSnapshot,
        from: &mut dyn Read,
    ) -> Result<(), ApplyError> {
        self.installed_members = self.is_on_demand().then(|| snapshot.conf_state().clone());
        self.load(Position { index: snapshot.index(), term: snapshot.term() }, from)?;
        if self.is_on_demand() { self.sync() } else { Ok(()) }
    }

    /// Replaces the whole state with a snapshot at this position.
    fn load(&mut self, at: Position, from: &mut dyn Read) -> Result<(), ApplyError> {
        let mut from = io::BufReader::new(from);
        let (system, required_version) = SystemState::read_snapshot_header(&mut from)?;
        self.check_version(Versioned::Snapshot, required_version)?;
        let reached = self.stream().map(|_| read_reached(&mut from)).transpose()?;
        self.begin()?;
        self.ahead = reached.filter(|reached| reached.index > at.index);
        self.system = system;
        self.applied = at;
        catch_io(|| self.machine.load(&mut from))?;
        self.commit().map_err(ApplyError::CommitOfSnapshot)
    }

    /// Applies entries from the front, in one transaction, until none is left or `time` is used up.
    /// `session` is this replica's own session, whose commands' outcomes are returned.
    pub(crate) fn apply(
        &mut self,
        entries: &mut VecDeque<Entry>,
        session: u128,
        time: Duration,
    ) -> Result<Effects, ApplyError> {
        let mut effects = Effects::default();
        let first = self.applied.index + 1;
        let failed_batch = self.failed_batch.clone();
        let is_suspect = |index| failed_batch.as_ref().is_some_and(|batch| batch.contains(&index));
        self.begin()?;
        self.installed_members = None;
        // One entry is applied however long it takes, so it needs no clock.
        let started = (entries.len() > 1).then(Instant::now);
        while let Some(entry) = entries.pop_front() {
            self.applied = Position { index: entry.index, term: entry.term };
            effects.entries += 1;
            effects.bytes += entry.data.len() as u64;
            if self.ahead.is_some() {
                self.skip_entry()?;
            } else if entry.get_entry_type() == EntryType::EntryNormal && !entry.data.is_empty() {
                self.apply_entry(&entry, session, &mut effects)?;
            } else if entry.get_entry_type() == EntryType::EntryConfChangeV2
                && let Some(change) = decode_conf_change(&entry.data)
            {
                self.system.metadata.apply_conf_change(entry.index, &change);
                effects.metadata = Some(Box::new(self.system.metadata.clone()));
            }
            let is_time_up = started.is_some_and(|started| started.elapsed() >= time);
            if is_suspect(entry.index) || is_suspect(entry.index + 1) || is_time_up {
                break;
            }
        }
        self.commit().map_err(|source| self.commit_failed(first, source))?;
        Ok(effects)
    }

    /// Passes an entry that the state has got from a snapshot.
    fn skip_entry(&mut self) -> Result<(), ApplyError> {
        match self.ahead.take_if(|ahead| ahead.index <= self.applied.index) {
            Some(ahead) if ahead != self.applied => Err(ApplyError::OtherStream { index: ahead.index }),
            _ => Ok(()),
        }
    }

    /// The offsets of a stream's later entries depend on each command, so it cannot skip one.
    fn is_skipped(&self, index: u64) -> bool {
        self.context.settings.skipped.contains(&(self.group, index)) && self.stream().is_none()
    }

    fn commit_failed(&self, first: u64, source: ApplicationError) -> ApplyError {
        let last = self.applied.index;
        if first == last {
            return ApplyError::CommitOfCommand { index: last, source };
        }
        self.context.directories.set_failed_batch(self.group, first..=last);
        let is_recorded = self.context.sync_identity_blocking().is_ok();
        ApplyError::CommitOfBatch { first, last, is_recorded, source }
    }

    fn apply_entry(&mut self, entry: &Entry, session: u128, effects: &mut Effects) -> Result<(), ApplyError> {
        let index = entry.index;
        let (header, required_version, command) = match Payload::decode(&entry.data) {
            Err(source) => return Err(ApplyError::Entry { index, source }),
            Ok(Payload::Command { header, required_version, command }) => (header, required_version, command),
            Ok(Payload::Control(Control::CompareDigests)) => {
                effects.digest = self.digest()?.map(|value| Digest { index, value });
                return Ok(());
            }
            Ok(Payload::Control(control)) => {
                self.system.metadata.apply(control);
                effects.metadata = Some(Box::new(self.system.metadata.clone()));
                return Ok(());
            }
        };
        let outcome = match if seawall::without('d') { Classification::New } else { self.system.dedup.classify(index, &header) } {
            Classification::New if self.is_skipped(index) => {
                // Record the skipped command like an applied one, so that later copies are ignored
                // too.
                self.system.dedup.record(&header, None);
                effects.skipped.push(index);
                Err(Error::Refused {
                    group: self.group,
                    why: format!("the operator skipped the command at index {index}"),
                })
            }
            Classification::New => self.execute(index, &header, required_version, command)?,
            Classification::Duplicate(answer) => cached_outcome(answer, self.group),
            Classification::Stale => return Ok(()),
            Classification::Evicted => {
                effects.is_session_evicted |= header.session == session;
                return Ok(());
            }
        };
        if header.session == session {
            effects.outcomes.push((header.number, outcome));
        }
        Ok(())
    }

    fn execute(
        &mut self,
        index: u64,
        header: &CommandHeader,
        required_version: u32,
        command: &[u8],
    ) -> Result<Outcome, ApplyError> {
        if required_version > self.system.metadata.required_version {
            self.check_version(Versioned::Command(index), required_version)?;
            self.system.metadata.required_version = required_version;
        }
        if let Some(stream) = self.stream() {
            let command =
                StreamCommand::parse(command).map_err(|source| ApplyError::NoStream { index, source })?;
            if !stream.expects(&command) {
                return Err(ApplyError::UnexpectedStamp { index });
            }
        }
        let command = catch(|| M::Command::decode(command))
            .map_err(|source| ApplyError::DecoderPanic { index, source })?
            .map_err(|source| ApplyError::Undecodable { index, source })?;
        let answer = catch(|| self.machine.apply_at(index, command).encode())
            .map_err(|source| ApplyError::ApplyPanic { index, source })?;
        if !seawall::without('d') {
            self.system.dedup.record(header, answer.as_ref().ok().cloned());
        }
        Ok(answer
            .map_err(|e| Error::NoAnswer { group: self.group, why: format!("it cannot be encoded: {e}") }))
    }
}
