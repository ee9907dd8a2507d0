//! A `Node`.

use std::collections::VecDeque;
use std::io::{Read, Write as _};
use std::time::Duration;

use raft::eraftpb::{ConfState, Message};
use seawall::raft::{Apply, GroupStorage, Node, NodeConfig, NodeError, OutgoingSnapshot, Role};

use super::{App, Driver, Input, Outcome, Pace, Peer, READ, Status, Tuning};

/// A proposal's timeout runs on the clock.
pub const NEVER: Duration = Duration::from_secs(1 << 30);

pub struct OnNode {
    node: Node,
    unapplied: VecDeque<Apply>,
    calls: u64,
    /// The snapshots whose messages were sent without their data. `None` if it inlines them.
    streams: Option<Vec<OutgoingSnapshot>>,
}

impl OnNode {
    pub fn start(id: u64, tuning: Tuning, storage: GroupStorage, app: &mut App) -> Outcome<OnNode> {
        let mut config = NodeConfig::new(id)
            .election_timeout(tuning.timeout..tuning.timeout + 1)
            .pre_vote(tuning.pre_vote)
            .check_quorum(tuning.check_quorum)
            .max_message_size(tuning.max_message_size);
        if let Some(bytes) = tuning.max_uncommitted_size {
            config = config.max_uncommitted_size(bytes);
        }
        if let Some(ticks) = tuning.snapshot_deadline {
            config = config.snapshot_deadline(ticks);
        }
        if let Some(database) = &app.database {
            let at = database.contents().position.clone();
            config = config.state_machine(at.index, at.term, at.get_conf_state().clone());
        } else if let Some(snapshot) = storage.snapshot_data()? {
            let metadata = snapshot.get_metadata();
            app.restore(metadata.index, &snapshot.data);
            config = config.applied(metadata.index, metadata.term);
        }
        Ok(OnNode { node: Node::new(config, storage)?, unapplied: VecDeque::new(), calls: 0, streams: None })
    }

    fn apply(&mut self, app: &mut App, apply: Apply) -> Outcome {
        match &apply {
            Apply::Snapshot(snapshot) => app.install(snapshot.metadata(), snapshot.data()?),
            Apply::Entries(entries) => entries.iter().try_for_each(|entry| app.apply(entry))?,
        }
        let (index, _) = apply.last();
        if app.database.is_none() {
            self.node.report_applied(index)?;
        } else if app.deferred.is_none() {
            self.node.report_durably_applied(index)?;
        }
        Ok(())
    }
}

impl Driver for OnNode {
    fn give(&mut self, input: Input) -> Outcome {
        match input {
            Input::Tick => self.node.tick()?,
            Input::Campaign => self.node.campaign()?,
            Input::Propose(command) => _ = self.node.propose_untracked(command)?,
            Input::Change(change) | Input::CheckedChange(change) => {
                drop(self.node.propose_conf_change(change, NEVER)?);
            }
            Input::Read => _ = self.node.read_index(NEVER)?,
            Input::Unreachable(peer) => self.node.report_unreachable(peer)?,
            Input::SnapshotDelivered(peer) => self.node.report_snapshot(peer, true)?,
            Input::Step(message) => self.node.step(*message)?,
        }
        Ok(())
    }

    fn receive(&mut self, message: Message, data: &[u8]) -> Outcome {
        let mut receiving = self.node.receive_snapshot(message)?;
        receiving.write_all(data)?;
        Ok(receiving.finish()?)
    }

    fn run(&mut self, app: &mut App, pace: Pace) -> Outcome {
        loop {
            let mut output = if pace == Pace::All { self.node.wait_durable()? } else { self.node.drive()? };
            let is_idle = output.is_empty() && self.unapplied.is_empty() && self.node.in_flight() == 0;
            if let Some(streams) = &mut self.streams {
                output.messages.extend(output.snapshots.iter().map(|snapshot| snapshot.message().clone()));
                streams.append(&mut output.snapshots);
            }
            output.inline_snapshots()?;
            app.send(output.messages);
            app.reads.extend(output.reads.iter().map(|_| READ.to_vec()));
            app.wanted_checkpoint = output.wanted_snapshot.or(app.wanted_checkpoint);
            app.is_removed |= output.removed;
            self.unapplied.extend(output.apply);
            // At the slow pace, the state machine lags behind the node.
            self.calls += 1;
            while (pace == Pace::All || self.calls.is_multiple_of(3))
                && let Some(apply) = self.unapplied.pop_front()
            {
                self.apply(app, apply)?;
            }
            if app.saves_checkpoints && output.wanted_snapshot.is_some_and(|index| index <= app.applied) {
                self.checkpoint(app, 0)?;
            }
            if is_idle || pace == Pace::Little {
                return Ok(());
            }
        }
    }

    fn checkpoint(&mut self, app: &App, keep: u64) -> Outcome {
        if app.database.is_some() {
            self.node.compact(app.applied.saturating_sub(keep))?;
            return Ok(());
        }
        match self.node.save_snapshot(app.applied, app.state()) {
            Ok(()) => _ = self.node.compact(app.applied.saturating_sub(keep))?,
            // The group has a snapshot at this index, or a replay has not reached the members.
            Err(NodeError::BadIndex { .. }) => {}
            Err(e) => return Err(e.into()),
        }
        Ok(())
    }

    fn stream_snapshots(&mut self, _: &GroupStorage) {
        self.streams.get_or_insert_default();
    }

    fn take_stream(&mut self, _: &GroupStorage, message: &mut Message) -> Box<dyn Read> {
        let streams = self.streams.as_mut().unwrap();
        let newest = streams.iter().rposition(|stream| stream.message() == message).unwrap();
        Box::new(streams.remove(newest))
    }

    fn report_installed(&mut self, index: u64) -> Outcome {
        Ok(self.node.report_durably_applied(index)?)
    }

    fn status(&self) -> Status {
        let status = self.node.status();
        let peers =
            status.peers.iter().map(|peer| (peer.id, Peer { state: peer.state, matched: peer.matched }));
        Status {
            is_follower: status.role == Role::Follower,
            term: status.term,
            vote: status.vote,
            leader: status.leader,
            commit: status.commit,
            last: status.last,
            peers: peers.collect(),
        }
    }

    fn node(&mut self) -> Option<&mut Node> {
        Some(&mut self.node)
    }

    fn is_leader(&self) -> bool {
        self.node.is_leader()
    }

    fn members(&self) -> ConfState {
        self.node.conf_state()
    }
}
