//! A `RawNode` on the store, with the loop of `docs/embed/own-ready-handling.md`.

use std::io::Write as _;

use raft::eraftpb::{ConfState, Entry, Message, MessageType};
use raft::{Config, RawNode, SnapshotStatus, StateRole};
use seawall::raft::{GroupStorage, ReceivedSnapshot, SafeStorage};

use super::{App, Driver, Input, Outcome, Pace, READ, Status, lists, logger};

pub struct Bare {
    raw: RawNode<SafeStorage>,
    /// A streamed snapshot that the next Ready may install.
    received: Option<ReceivedSnapshot>,
}

impl Bare {
    pub fn start(config: &Config, storage: GroupStorage, app: &mut App) -> Outcome<Bare> {
        let snapshot = storage.snapshot_data()?.unwrap_or_default();
        if !snapshot.is_empty() {
            app.restore(snapshot.get_metadata().index, &snapshot.data);
        }
        let raw = storage.start(config, &logger(), snapshot.get_metadata())?;
        Ok(Bare { raw, received: None })
    }

    fn handle_ready(&mut self, app: &mut App, pace: Pace) -> Outcome {
        let mut ready = self.raw.ready();
        // The order of raft's examples is as valid as the manual's.
        if pace == Pace::Little {
            self.apply(app, ready.take_committed_entries())?;
        }
        SafeStorage::save_ready(&self.raw, &ready)?;
        self.received = None;
        app.send(ready.take_messages());
        app.send(ready.take_persisted_messages());
        if !ready.snapshot().is_empty() {
            app.restore_from(self.raw.store().group(), ready.snapshot())?;
        }
        self.apply(app, ready.take_committed_entries())?;

        let mut light = self.raw.advance(ready);
        SafeStorage::save_commit(&self.raw)?;
        app.send(light.take_messages());
        self.apply(app, light.take_committed_entries())?;
        self.raw.advance_apply();
        Ok(())
    }

    fn apply(&mut self, app: &mut App, entries: Vec<Entry>) -> Outcome {
        for entry in entries {
            app.apply(&entry)?;
            if let Some(members) = SafeStorage::apply_conf_change(&mut self.raw, &entry)? {
                app.is_removed = !lists(&members, app.id);
                if app.saves_checkpoints {
                    self.raw.store().group().checkpoint(entry.index, &members, app.state(), 0)?;
                }
            }
        }
        Ok(())
    }
}

impl Driver for Bare {
    fn give(&mut self, input: Input) -> Outcome {
        match input {
            Input::Tick => _ = self.raw.tick(),
            Input::Campaign if !self.raw.raft.promotable() => return Err("raft would panic".into()),
            Input::Campaign => self.raw.campaign()?,
            Input::Propose(command) => self.raw.propose(Vec::new(), command)?,
            Input::Change(change) | Input::CheckedChange(change) => {
                self.raw.propose_conf_change(Vec::new(), change)?
            }
            Input::Read => self.raw.read_index(READ.to_vec()),
            Input::Unreachable(peer) => self.raw.report_unreachable(peer),
            Input::SnapshotDelivered(peer) => self.raw.report_snapshot(peer, SnapshotStatus::Finish),
            Input::Step(message) => self.raw.step(*message)?,
        }
        Ok(())
    }

    fn receive(&mut self, message: Message, data: &[u8]) -> Outcome {
        let mut receiver = self.raw.store().group().snapshot_receiver(&message)?;
        receiver.write_all(data)?;
        self.received = Some(receiver.finish()?);
        Ok(self.raw.step(message)?)
    }

    fn run(&mut self, app: &mut App, pace: Pace) -> Outcome {
        let sent_before = app.outbox.len();
        while self.raw.has_ready() {
            self.handle_ready(app, pace)?;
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
        let storage = self.raw.store().group();
        // During a replay, the stored members are those of a later entry.
        if app.applied >= storage.recovered().conf_state_index {
            storage.checkpoint(app.applied, &storage.conf_state(), app.state(), keep)?;
        }
        Ok(())
    }

    fn status(&self) -> Status {
        Status::of(&self.raw)
    }

    fn raw(&mut self) -> Option<&mut RawNode<SafeStorage>> {
        Some(&mut self.raw)
    }

    fn is_leader(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    fn members(&self) -> ConfState {
        self.raw.raft.prs().conf().to_conf_state()
    }
}
