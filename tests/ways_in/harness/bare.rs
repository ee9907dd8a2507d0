//! A `RawNode` on the store. The numbers are the rules of `docs/embed/own-ready-handling.md`.

use raft::eraftpb::{ConfChange, ConfChangeV2, ConfState, Entry, EntryType, MessageType};
use raft::{Config, INVALID_ID, RawNode, SnapshotStatus, StateRole};
use seawall::Flush;
use seawall::raft::{GroupStorage, RaftLog, SafeStorage};

use super::{App, Driver, Input, Outcome, Pace, lists, logger};

pub struct Bare {
    raw: RawNode<SafeStorage>,
    storage: GroupStorage,
    log: RaftLog,
    /// Raft started with the changes up to this index.
    conf_state_index: u64,
    /// Whether the members have changed since the last checkpoint.
    needs_checkpoint: bool,
}

impl Bare {
    pub fn start(config: &Config, storage: GroupStorage, app: &mut App) -> Outcome<Bare> {
        // Rule 1.
        let mut term = 0;
        if let Some(snapshot) = storage.snapshot_data()? {
            app.restore(snapshot.get_metadata().index, &snapshot.data);
            term = snapshot.get_metadata().term;
        }
        let start = storage.start_from(app.applied, term)?;
        assert!(start.conf_changes.is_empty(), "a checkpoint stores its members");
        let config = Config { applied: start.applied, ..config.clone() };
        let raw = RawNode::new(&config, SafeStorage::new(storage.clone()), &logger())?;
        let conf_state_index = start.conf_state_index;
        let needs_checkpoint = conf_state_index > start.applied;
        Ok(Bare { raw, log: storage.log(), storage, conf_state_index, needs_checkpoint })
    }

    /// Rule 2.
    fn check(&self) -> Outcome {
        match self.raw.store().error() {
            Some(error) => Err(error.clone().into()),
            None => Ok(()),
        }
    }

    fn handle_ready(&mut self, app: &mut App) -> Outcome {
        let group = self.storage.id();
        let mut ready = self.raw.ready();
        self.check()?;
        // Rules 3, 4 and 14: no message leaves before the sync.
        let mut batch = self.log.batch();
        batch.ready(group, &ready)?;
        self.log.commit(batch)?;
        app.outbox.extend(ready.take_messages());
        app.outbox.extend(ready.take_persisted_messages());
        if !ready.snapshot().is_empty() {
            app.restore(ready.snapshot().get_metadata().index, &ready.snapshot().data);
        }
        self.apply(app, ready.take_committed_entries())?;

        let mut light = self.raw.advance_append(ready);
        self.check()?;
        // Rules 5, 10 and 14.
        let mut batch = self.log.batch();
        batch.light_ready(group, &light)?;
        drop(self.log.submit_with(batch, Flush::WithNext)?);
        if light.committed_entries().iter().any(|entry| entry.get_entry_type() != EntryType::EntryNormal) {
            self.log.sync()?;
        }
        app.outbox.extend(light.take_messages());
        self.apply(app, light.take_committed_entries())?;
        self.raw.advance_apply_to(app.applied);
        Ok(())
    }

    fn apply(&mut self, app: &mut App, entries: Vec<Entry>) -> Outcome {
        for entry in entries {
            app.apply(&entry)?;
            if entry.index <= self.conf_state_index {
                continue;
            }
            let outcome = match entry.get_entry_type() {
                EntryType::EntryNormal => continue,
                EntryType::EntryConfChange => self.raw.apply_conf_change(&decode::<ConfChange>(&entry)?),
                EntryType::EntryConfChangeV2 => self.raw.apply_conf_change(&decode::<ConfChangeV2>(&entry)?),
            };
            // Every member ignores a change that does not fit.
            let Ok(members) = outcome else { continue };
            // Rule 6.
            let mut batch = self.log.batch();
            batch.set_conf_state(self.storage.id(), entry.index, &members)?;
            drop(self.log.submit_with(batch, Flush::WithNext)?);
            self.needs_checkpoint = true;
            app.is_removed = !lists(&members, app.id);
            // Rule 7.
            if self.is_leader() && !self.raw.raft.promotable() {
                self.raw.raft.become_follower(self.raw.raft.term, INVALID_ID);
            }
        }
        Ok(())
    }
}

fn decode<M: protobuf::Message + Default>(entry: &Entry) -> Outcome<M> {
    let mut change = M::default();
    change.merge_from_bytes(&entry.data)?;
    Ok(change)
}

impl Driver for Bare {
    fn give(&mut self, input: Input) -> Outcome {
        match input {
            Input::Tick => _ = self.raw.tick(),
            Input::Campaign => self.raw.campaign()?,
            Input::Propose(command) => self.raw.propose(Vec::new(), command)?,
            Input::Change(change) => self.raw.propose_conf_change(Vec::new(), change)?,
            Input::Step(message) => self.raw.step(*message)?,
        }
        self.check()
    }

    fn run(&mut self, app: &mut App, _: Pace) -> Outcome {
        let sent_before = app.outbox.len();
        while self.raw.has_ready() {
            self.handle_ready(app)?;
        }
        // Rule 8.
        if self.needs_checkpoint {
            self.checkpoint(app, 0)?;
        }
        // Raft waits for the transport's report. If the message is lost, the next probe shows that.
        for message in &app.outbox[sent_before..] {
            if message.get_msg_type() == MessageType::MsgSnapshot {
                self.raw.report_snapshot(message.to, SnapshotStatus::Finish);
            }
        }
        Ok(())
    }

    fn checkpoint(&mut self, app: &App, keep: u64) -> Outcome {
        // During a replay, raft has the members of a later entry.
        if app.applied >= self.conf_state_index {
            self.storage.checkpoint(app.applied, &self.members(), app.state(), keep)?;
            self.needs_checkpoint &= keep > 0;
        }
        Ok(())
    }

    fn is_leader(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    fn members(&self) -> ConfState {
        self.raw.raft.prs().conf().to_conf_state()
    }
}
