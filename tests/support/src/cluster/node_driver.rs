//! A `Node` as the simulation's driver.

use std::time::Duration;

use raft::eraftpb::{ConfChangeV2, ConfState};
use seawall::raft::{Apply, GroupStorage, Node, NodeError, NodeResult, Output, Proposal, Role};

use super::driver::{Driver, Handout, Item, Pace, Proposed, ReadKey, Status};
use super::network::Envelope;

/// Requests never time out, because a wall-clock timeout would make runs nondeterministic.
const NEVER: Duration = Duration::from_secs(1 << 30);

fn item(apply: Apply) -> Item {
    match apply {
        Apply::Entries(entries) => Item::Entries(entries),
        Apply::Snapshot(snapshot) => Item::Snapshot {
            metadata: snapshot.metadata().clone(),
            data: snapshot.data().unwrap_or_default(),
        },
    }
}

fn handout(mut output: Output) -> Handout {
    // A snapshot that cannot be read counts as a lost message.
    drop(output.inline_snapshots());
    let group = output.group;
    Handout {
        messages: output.messages.into_iter().map(|message| Envelope::of(group, message)).collect(),
        repairs: output.repairs,
        items: output.apply.into_iter().map(item).collect(),
        reads: output.reads.into_iter().map(|(id, index)| (ReadKey::Id(id), index)).collect(),
        wants_snapshot: output.wanted_snapshot.is_some(),
        ..Handout::of(group)
    }
}

fn failure(group: u64, error: NodeError) -> Handout {
    Handout { errors: vec![error], ..Handout::of(group) }
}

fn proposed(proposal: Proposal) -> Option<Proposed> {
    Some(Proposed { index: proposal.position().0, handle: Some(proposal) })
}

pub fn drive_all(nodes: Vec<&mut Node>) -> Vec<Handout> {
    let driven = seawall::raft::drive_all(nodes);
    let failures = driven.failed.into_iter().map(|(group, error)| failure(group, error));
    driven.outputs.into_iter().map(handout).chain(failures).collect()
}

impl Driver for Node {
    fn storage(&self) -> &GroupStorage {
        Node::storage(self)
    }

    fn status(&self) -> Status {
        let status = Node::status(self);
        Status {
            id: status.id,
            group: status.group,
            term: status.term,
            is_leader: status.role == Role::Leader && !status.failed,
            commit: status.commit,
            raft_commit: status.commit,
            first: status.first,
            last: status.last,
            handed_out: status.handed_out,
            own_match: status.peers.iter().find(|peer| peer.id == status.id).map_or(0, |own| own.matched),
            slowest_next: status.peers.iter().map(|peer| peer.next).min(),
            is_installing: status.installing.is_some(),
            has_failed: status.failed,
            has_lost_data: status.forgotten.is_some(),
        }
    }

    fn conf_state(&self) -> ConfState {
        Node::conf_state(self)
    }

    fn is_writing(&self) -> bool {
        let status = Node::status(self);
        status.in_flight > 0 || (status.visible < status.last && status.installing.is_none())
    }

    fn describe(&self) -> String {
        format!("{} {:?}", Node::status(self), Node::conf_state(self))
    }

    fn set_waker(&mut self, waker: &std::task::Waker) {
        Node::set_waker(self, waker);
    }

    fn drive(&mut self, pace: Pace) -> Handout {
        let output = match pace {
            Pace::NeverWait => Node::drive(self),
            Pace::Wait => self.wait_durable(),
        };
        output.map_or_else(|error| failure(self.group(), error), handout)
    }

    fn tick(&mut self) -> NodeResult<()> {
        Node::tick(self)
    }

    fn step(&mut self, envelope: Envelope) -> NodeResult<()> {
        Node::step(self, envelope.message)
    }

    fn campaign(&mut self) -> NodeResult<()> {
        Node::campaign(self)
    }

    fn transfer_leader(&mut self, to: u64) -> NodeResult<()> {
        Node::transfer_leader(self, to)
    }

    // Both reports fail only if the peer is no longer a member, or the node is about to be
    // restarted.
    fn report_snapshot(&mut self, to: u64, was_delivered: bool) {
        drop(Node::report_snapshot(self, to, was_delivered));
    }

    fn report_unreachable(&mut self, to: u64) {
        drop(Node::report_unreachable(self, to));
    }

    fn propose(&mut self, data: Vec<u8>) -> NodeResult<Option<Proposed>> {
        Node::propose(self, data, NEVER).map(proposed)
    }

    fn propose_change(&mut self, change: ConfChangeV2) -> NodeResult<Option<Proposed>> {
        self.propose_conf_change(change, NEVER).map(proposed)
    }

    fn read_index(&mut self) -> NodeResult<ReadKey> {
        Node::read_index(self, NEVER).map(ReadKey::Id)
    }

    fn as_node(&self) -> Option<&Node> {
        Some(self)
    }

    fn as_node_mut(&mut self) -> Option<&mut Node> {
        Some(self)
    }
}
