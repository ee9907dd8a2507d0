//! A `Node`.

use std::collections::VecDeque;
use std::io::Write as _;
use std::time::Duration;

use raft::eraftpb::{ConfState, Message};
use seawall::raft::{Apply, GroupStorage, Node, NodeConfig, NodeError};

use super::{App, Driver, Input, Outcome, Pace, Tuning};

/// A proposal's timeout runs on the clock.
const NEVER: Duration = Duration::from_secs(1 << 30);

pub struct OnNode {
    node: Node,
    unapplied: VecDeque<Apply>,
    calls: u64,
}

impl OnNode {
    pub fn start(id: u64, tuning: Tuning, storage: GroupStorage, app: &mut App) -> Outcome<OnNode> {
        let mut config = NodeConfig::new(id)
            .election_timeout(tuning.timeout..tuning.timeout + 1)
            .pre_vote(tuning.pre_vote)
            .max_message_size(tuning.max_message_size);
        if let Some(snapshot) = storage.snapshot_data()? {
            let metadata = snapshot.get_metadata();
            app.restore(metadata.index, &snapshot.data);
            config = config.applied(metadata.index, metadata.term);
        }
        Ok(OnNode { node: Node::new(config, storage)?, unapplied: VecDeque::new(), calls: 0 })
    }

    fn apply(&mut self, app: &mut App, apply: Apply) -> Outcome {
        match &apply {
            Apply::Snapshot(snapshot) => app.restore(snapshot.index(), &snapshot.data()?),
            Apply::Entries(entries) => entries.iter().try_for_each(|entry| app.apply(entry))?,
        }
        Ok(self.node.report_applied(apply.last().0)?)
    }
}

impl Driver for OnNode {
    fn give(&mut self, input: Input) -> Outcome {
        match input {
            Input::Tick => self.node.tick()?,
            Input::Campaign => self.node.campaign()?,
            Input::Propose(command) => _ = self.node.propose_untracked(command)?,
            Input::Change(change) => drop(self.node.propose_conf_change(change, NEVER)?),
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
            output.inline_snapshots()?;
            app.outbox.extend(output.messages);
            app.is_removed |= output.removed;
            self.unapplied.extend(output.apply);
            // At the slow pace, the state machine lags behind the node.
            self.calls += 1;
            while (pace == Pace::All || self.calls.is_multiple_of(3))
                && let Some(apply) = self.unapplied.pop_front()
            {
                self.apply(app, apply)?;
            }
            if output.wanted_snapshot.is_some_and(|index| index <= app.applied) {
                self.checkpoint(app, 0)?;
            }
            if is_idle || pace == Pace::Little {
                return Ok(());
            }
        }
    }

    fn checkpoint(&mut self, app: &App, keep: u64) -> Outcome {
        match self.node.save_snapshot(app.applied, app.state()) {
            Ok(()) => _ = self.node.compact(app.applied.saturating_sub(keep))?,
            // The group has a snapshot at this index, or a replay has not reached the members.
            Err(NodeError::BadIndex { .. }) => {}
            Err(e) => return Err(e.into()),
        }
        Ok(())
    }

    fn is_leader(&self) -> bool {
        self.node.is_leader()
    }

    fn members(&self) -> ConfState {
        self.node.conf_state()
    }
}
