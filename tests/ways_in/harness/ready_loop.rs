//! A `ReadyLoop`, by `next` or by `run_all`.

use std::error::Error;
use std::io::Write as _;

use raft::eraftpb::{ConfState, Message};
use raft::{Config, RawNode, SnapshotStatus, StateRole};
use seawall::raft::{ChangeOutcome, GroupFailure, GroupHandler, GroupStorage, ReadyLoop, SafeStorage, Work};

use super::{App, Driver, Input, Outcome, Pace, READ, Status, WayIn, lists, logger};

pub struct Loop {
    raw: RawNode<SafeStorage>,
    ready_loop: ReadyLoop,
    way_in: WayIn,
}

impl Loop {
    pub fn start(way_in: WayIn, config: &Config, storage: GroupStorage, app: &App) -> Outcome<Loop> {
        let (raw, ready_loop) = match &app.database {
            Some(database) => {
                let position = database.contents().position.clone();
                ReadyLoop::start_durable(config, storage, &logger(), &position)?
            }
            None => ReadyLoop::start(config, storage, &logger())?,
        };
        Ok(Loop { raw, ready_loop, way_in })
    }

    fn handle(&mut self, app: &mut App, work: Work) -> Outcome {
        match work {
            Work::Send(messages) => app.send(messages),
            Work::Apply(entries) => {
                self.apply(|| entries.iter().try_for_each(|entry| app.apply(entry)))?;
                for entry in &entries {
                    if let Some(ChangeOutcome::Applied(members)) = self.ready_loop.change_outcome(entry) {
                        app.is_removed = !lists(&members, app.id);
                    }
                }
            }
            Work::Restore(snapshot) => {
                let storage = self.raw.store().group().clone();
                self.apply(|| app.restore_from(&storage, &snapshot))?;
            }
            Work::Checkpoint(index) => {
                app.wanted_checkpoint = Some(index);
                if app.database.is_some() {
                    if app.deferred.is_none() {
                        self.ready_loop.checkpoint_durable(&self.raw, index, 0)?;
                    }
                } else if app.saves_checkpoints {
                    self.ready_loop.checkpoint(&self.raw, index, app.state(), 0)?;
                }
            }
            Work::Reads(reads) => app.reads.extend(reads.into_iter().map(|read| read.request_ctx)),
            Work::Leader(_) => {}
        }
        Ok(())
    }

    /// `run_all` must stop the loop by itself.
    fn apply(&mut self, change: impl FnOnce() -> Outcome) -> Outcome {
        if self.way_in == WayIn::RunAll {
            return change();
        }
        Ok(self.ready_loop.apply(|| change().map_err(|e| e.to_string()))?)
    }

    fn run_all(&mut self, app: &mut App) -> Outcome {
        // The call after the one that has written a snapshot's file installs it, or compacts.
        loop {
            match ReadyLoop::run_all(app, [&mut *self], 0).pop() {
                Some(GroupFailure::Handler { error, .. }) => return Err(error),
                Some(GroupFailure::Stopped { error, .. } | GroupFailure::Checkpoint { error, .. }) => {
                    return Err(error.into());
                }
                None if self.ready_loop.is_idle(&self.raw) => return Ok(()),
                None => {}
            }
        }
    }
}

impl GroupHandler for App {
    type Member = Loop;
    type Error = Box<dyn Error>;

    fn parts(member: &mut Loop) -> (&mut ReadyLoop, &mut RawNode<SafeStorage>) {
        (&mut member.ready_loop, &mut member.raw)
    }

    fn handle(&mut self, member: &mut Loop, work: Work) -> Outcome {
        member.handle(self, work)
    }

    fn snapshot(&mut self, _: &mut Loop) -> Option<Vec<u8>> {
        if self.saves_checkpoints && self.database.is_none() { Some(self.state()) } else { None }
    }
}

impl Driver for Loop {
    fn give(&mut self, input: Input) -> Outcome {
        match input {
            Input::Tick => _ = self.raw.tick(),
            Input::Campaign => self.ready_loop.campaign(&mut self.raw)?,
            Input::Propose(command) => self.ready_loop.propose(&mut self.raw, Vec::new(), command)?,
            Input::Change(change) => self.raw.propose_conf_change(Vec::new(), change)?,
            Input::CheckedChange(change) => {
                self.ready_loop.propose_conf_change(&mut self.raw, Vec::new(), change)?;
            }
            Input::Read => self.raw.read_index(READ.to_vec()),
            Input::Unreachable(peer) => self.raw.report_unreachable(peer),
            Input::SnapshotDelivered(peer) => self.raw.report_snapshot(peer, SnapshotStatus::Finish),
            Input::Step(message) => self.ready_loop.step(&mut self.raw, *message)?,
        }
        Ok(())
    }

    fn receive(&mut self, message: Message, data: &[u8]) -> Outcome {
        let mut receiver = self.raw.store().group().snapshot_receiver(&message)?;
        receiver.write_all(data)?;
        Ok(self.ready_loop.step_snapshot(&mut self.raw, message, receiver.finish()?)?)
    }

    fn run(&mut self, app: &mut App, pace: Pace) -> Outcome {
        if self.way_in == WayIn::RunAll {
            return self.run_all(app);
        }
        if pace == Pace::Little {
            let Some(work) = self.ready_loop.try_next(&mut self.raw)? else { return Ok(()) };
            return self.handle(app, work);
        }
        while let Some(work) = self.ready_loop.next(&mut self.raw)? {
            self.handle(app, work)?;
        }
        Ok(())
    }

    fn checkpoint(&mut self, app: &App, keep: u64) -> Outcome {
        if app.database.is_some() {
            return Ok(self.ready_loop.checkpoint_durable(&self.raw, app.applied, keep)?);
        }
        Ok(self.ready_loop.checkpoint(&self.raw, app.applied, app.state(), keep)?)
    }

    fn report_installed(&mut self, index: u64) -> Outcome {
        Ok(self.ready_loop.checkpoint_durable(&self.raw, index, 0)?)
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
