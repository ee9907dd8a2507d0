//! raft's `Storage` on a `seawall::groups::Group`, to copy if you use a renamed fork of raft.
//!
//! It needs only `seawall` with `default-features = false`. Replace `raft` by your fork, and the
//! calls of `protobuf::Message` by its codec. The snapshot is a field of the group, so it must fit
//! into a record (16 MiB by default). Keep a larger one in a file, and its name in the field.
//!
//! `cargo run --example storage_on_group`

use std::error::Error;

use protobuf::Message as _;
use raft::eraftpb::{ConfChange, ConfChangeV2, ConfState, Entry, EntryType, HardState, Message, Snapshot};
use raft::{Config, GetEntriesContext, RaftState, RawNode, Ready, Storage, StorageError};
use seawall::Flush;
use seawall::groups::{EntryKind, Field, Group, GroupLog, Position, State};

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

const HARD_STATE: Field = Field::ALL[0];
/// The newest snapshot. Its members are those that raft starts with; a replay applies the later
/// changes again.
const SNAPSHOT: Field = Field::ALL[4];

/// The storage of one Raft group.
#[derive(Clone)]
pub struct GroupStore(Group);

fn position(snapshot: &Snapshot) -> Position {
    Position { index: snapshot.get_metadata().index, term: snapshot.get_metadata().term }
}

/// raft panics on this error, as it does on any failure of its storage.
fn failed(e: impl Into<Box<dyn Error + Send + Sync>>) -> raft::Error {
    StorageError::Other(e.into()).into()
}

impl GroupStore {
    /// Opens the group, or creates it. Every initial member passes the same `members`, and a member
    /// that is added later passes none.
    pub fn open(log: &GroupLog, id: u64, members: ConfState) -> Result<GroupStore> {
        if let Some(group) = log.group(id) {
            return Ok(GroupStore(group));
        }
        // A group with members begins after a snapshot, which is how a later member learns them.
        let mut snapshot = Snapshot::default();
        let start = u64::from(!members.voters.is_empty());
        snapshot.mut_metadata().index = start;
        snapshot.mut_metadata().term = start;
        snapshot.mut_metadata().set_conf_state(members);
        let at = position(&snapshot);
        let state = State::new().with(SNAPSHOT, at, &snapshot.write_to_bytes()?);
        Ok(GroupStore(log.create_group_with(id, Some(at), state)?))
    }

    fn field<M: protobuf::Message>(&self, field: Field) -> raft::Result<M> {
        let state = self.0.state().map_err(failed)?;
        M::parse_from_bytes(state.get(field).map_or(&[][..], |(_, bytes)| bytes)).map_err(failed)
    }

    /// Stores a Ready's snapshot, entries and HardState atomically. They are durable on return,
    /// unless raft does not need that.
    pub fn save(&self, ready: &Ready) -> Result<()> {
        let log = self.0.log();
        let id = self.0.id();
        let mut batch = log.batch();
        if !ready.snapshot().is_empty() {
            let at = position(ready.snapshot());
            let state = self.0.state()?.with(SNAPSHOT, at, &ready.snapshot().write_to_bytes()?);
            batch.reset(id, Some(at), state)?;
        }
        if let Some(first) = ready.entries().first() {
            // This replaces the entries from `first` on.
            let mut appender = batch.append(id, first.index)?;
            for entry in ready.entries() {
                appender.push(entry.term, EntryKind::default(), &[&entry.write_to_bytes()?])?;
            }
        }
        if let Some(hard_state) = ready.hs() {
            batch.set(id, HARD_STATE, Position::default(), &hard_state.write_to_bytes()?)?;
        }
        if ready.must_sync() {
            log.commit(batch)?;
        } else {
            drop(log.submit_with(batch, Flush::WithNext)?);
        }
        Ok(())
    }

    /// Saves the state machine as of an applied index, and compacts the log up to there.
    pub fn checkpoint(&self, index: u64, members: ConfState, data: Vec<u8>) -> Result<()> {
        let mut snapshot = Snapshot::default();
        snapshot.mut_metadata().index = index;
        snapshot.mut_metadata().term = self.term(index)?;
        snapshot.mut_metadata().set_conf_state(members);
        snapshot.data = data.into();
        let log = self.0.log();
        let mut batch = log.batch();
        batch.set(self.0.id(), SNAPSHOT, position(&snapshot), &snapshot.write_to_bytes()?)?;
        batch.purge(self.0.id(), position(&snapshot))?;
        log.commit(batch)?;
        Ok(())
    }
}

impl Storage for GroupStore {
    fn initial_state(&self) -> raft::Result<RaftState> {
        let mut snapshot: Snapshot = self.field(SNAPSHOT)?;
        let mut hard_state: HardState = self.field(HARD_STATE)?;
        hard_state.commit = hard_state.commit.max(position(&snapshot).index);
        hard_state.term = hard_state.term.max(position(&snapshot).term);
        Ok(RaftState::new(hard_state, snapshot.mut_metadata().take_conf_state()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low < self.first_index()? {
            return Err(StorageError::Compacted.into());
        }
        let stored = self.0.entries(low..high, max_size.into().unwrap_or(u64::MAX)).map_err(failed)?;
        stored
            .iter()
            .map(|entry| Entry::parse_from_carllerche_bytes(&entry.payload).map_err(failed))
            .collect()
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        match self.0.term(index).map_err(failed)? {
            Some(term) => Ok(term),
            None if index < self.first_index()? => Err(StorageError::Compacted.into()),
            None => Err(StorageError::Unavailable.into()),
        }
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.0.indexes().map_err(failed)?.start)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.0.indexes().map_err(failed)?.end - 1)
    }

    fn snapshot(&self, request_index: u64, _to: u64) -> raft::Result<Snapshot> {
        let snapshot: Snapshot = self.field(SNAPSHOT)?;
        if position(&snapshot).index < request_index.max(1) {
            return Err(StorageError::SnapshotTemporarilyUnavailable.into());
        }
        Ok(snapshot)
    }
}

/// A member whose state machine is the concatenation of its commands.
pub struct Member {
    /// Call `tick`, `step` and `propose` on it, and then [`Member::run`].
    pub raw: RawNode<GroupStore>,
    /// The state machine.
    pub commands: Vec<u8>,
    /// The messages to send. Call `report_snapshot` for a snapshot among them.
    pub outbox: Vec<Message>,
}

impl Member {
    /// Starts from the newest snapshot. Raft then delivers the entries after it again.
    pub fn start(config: &Config, store: GroupStore) -> Result<Member> {
        let snapshot: Snapshot = store.field(SNAPSHOT)?;
        let config = Config { applied: position(&snapshot).index, ..config.clone() };
        let raw = RawNode::new(&config, store, &slog::Logger::root(slog::Discard, slog::o!()))?;
        Ok(Member { raw, commands: snapshot.data.to_vec(), outbox: Vec::new() })
    }

    /// Handles everything that raft has ready.
    pub fn run(&mut self) -> Result<()> {
        while self.raw.has_ready() {
            let mut ready = self.raw.ready();
            // No message leaves before this returns, so each one's term and entries are durable.
            self.raw.store().save(&ready)?;
            self.outbox.extend(ready.take_messages());
            self.outbox.extend(ready.take_persisted_messages());
            if !ready.snapshot().is_empty() {
                self.commands = ready.snapshot().data.to_vec();
            }
            let committed = ready.take_committed_entries();
            // Unlike `advance`, these calls leave a new commit index to the next Ready.
            let number = ready.number();
            self.raw.advance_append_async(ready);
            self.raw.on_persist_ready(number);
            let have_members_changed = self.apply(committed)?;
            self.raw.advance_apply();
            if have_members_changed {
                // A new member discards a snapshot that does not list it.
                self.checkpoint()?;
            }
        }
        Ok(())
    }

    /// Returns whether the members have changed.
    fn apply(&mut self, committed: Vec<Entry>) -> Result<bool> {
        let mut have_members_changed = false;
        for entry in committed {
            // Raft rejects a change that does not fit, identically on every member.
            have_members_changed |= match entry.get_entry_type() {
                EntryType::EntryNormal => {
                    self.commands.extend(&entry.data[..]);
                    false
                }
                EntryType::EntryConfChange => {
                    self.raw.apply_conf_change(&ConfChange::parse_from_bytes(&entry.data)?).is_ok()
                }
                EntryType::EntryConfChangeV2 => {
                    self.raw.apply_conf_change(&ConfChangeV2::parse_from_bytes(&entry.data)?).is_ok()
                }
            };
        }
        if have_members_changed && !self.raw.raft.promotable() {
            // A leader that was removed would panic at its next commit.
            self.raw.raft.become_follower(self.raw.raft.term, raft::INVALID_ID);
        }
        Ok(have_members_changed)
    }

    /// Call this from time to time after [`Member::run`], or the log grows forever.
    pub fn checkpoint(&self) -> Result<()> {
        let raft = &self.raw.raft;
        let members = raft.prs().conf().to_conf_state();
        self.raw.store().checkpoint(raft.raft_log.applied, members, self.commands.clone())
    }
}

fn main() -> Result<()> {
    let dir = tempfile::tempdir()?;
    for command in ["a", "b", "c"] {
        let log = GroupLog::open(dir.path())?;
        let store = GroupStore::open(&log, 7, ConfState::from((vec![1], vec![])))?;
        let mut member = Member::start(&Config::new(1), store)?;
        member.run()?;
        println!("started with {:?}", String::from_utf8_lossy(&member.commands));
        member.checkpoint()?;
        member.raw.campaign()?;
        member.raw.propose(vec![], Vec::from(command))?;
        member.run()?;
    }
    Ok(())
}
