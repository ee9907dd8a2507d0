//! How the leader serves admin requests.
//!
//! Invariants:
//!
//! * **No stale answers.** Requests are served in order. Each waits for a read barrier, which
//!   proves that this member still led after the request arrived, and for all earlier changes to be
//!   applied.
//! * **No change costs the group its quorum.** Unless it is forced, a change of the voters is
//!   proposed only after a majority of the resulting voters has been heard from since the request
//!   arrived, and has caught up.
//! * **No change costs the group its right state.** Unless it is forced, a removal leaves a voter
//!   that is not known to have diverged.

use std::collections::VecDeque;

use seawall::raft::raft::eraftpb::ConfChangeType;
use seawall::raft::{Node, NodeResult};
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use crate::context::telemetry::event;
use crate::error::Error;
use crate::health::liveness::ACTIVE_TICKS;
use crate::leader::controller::Controller;
use crate::leader::led_group::LedGroup;
use crate::mailbox::reads::NO_TIMEOUT;
use crate::network::Source;
use crate::wire::admin_request::{Operation, Reply, Request, Responder};
use crate::wire::metadata::{Control, StoredAddress};

/// A learner may be promoted when it lacks at most this many entries.
const MAX_PROMOTION_LAG: u64 = 1000;

/// Ticks that a caller waits for a reply before it repeats its request.
pub(crate) const REPLY_TICKS: u64 = 20;

/// Ticks until a queued request is answered with `Retry`. This is less than [`REPLY_TICKS`], so
/// that the request has left the queue before the caller repeats it.
const EXPIRY_TICKS: u64 = REPLY_TICKS - 2;

/// Ticks within which a learner that is up answers, even if the leader has to connect again.
const LEARNER_TICKS: u64 = 15;

const MAX_QUEUED: usize = 64;

#[derive(Default)]
pub(crate) struct AdminQueue(VecDeque<QueuedRequest>);

struct QueuedRequest {
    request: Request,
    responder: Responder,
    arrived: u64,
    /// The commit index when the request arrived.
    committed: u64,
    /// `None` once the read barrier has been passed.
    barrier: Option<oneshot::Receiver<Result<(), Error>>>,
}

/// The result of evaluating the request at the front of the queue.
enum Step {
    Reply(Reply),
    /// The request stays queued and is evaluated again later. The reason is sent to the caller if
    /// the request expires.
    Wait(&'static str),
}

fn retry(why: impl Into<String>) -> Step {
    Step::Reply(Reply::Retry(why.into()))
}

fn refuse(why: impl Into<String>) -> Step {
    Step::Reply(Reply::Refused(why.into()))
}

const UNCOMMITTED: Step = Step::Wait("the change is not committed yet");
const DONE: Step = Step::Reply(Reply::Done);

fn proposed(result: NodeResult<()>) -> Step {
    result.map_or_else(|e| retry(e.to_string()), |()| UNCOMMITTED)
}

impl AdminQueue {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn has_removal(&self) -> bool {
        self.0.iter().any(|queued| queued.request.operation == Operation::Remove)
    }

    pub(crate) fn push(&mut self, group: &mut LedGroup<'_>, request: Request, responder: Responder) {
        if request.operation == Operation::AppendEmpty {
            let appended = group.node.propose(Vec::new(), NO_TIMEOUT);
            return responder(appended.map_or_else(|e| Reply::Retry(e.to_string()), |_| Reply::Done));
        }
        if self.0.len() >= MAX_QUEUED {
            return responder(Reply::Retry("the leader has too many membership requests".to_owned()));
        }
        match group.mailbox.read_barrier() {
            Ok(barrier) => self.0.push_back(QueuedRequest {
                request,
                responder,
                arrived: group.now,
                committed: group.node.status().commit,
                barrier: Some(barrier),
            }),
            Err(_) => responder(Reply::Retry("the leader is stopping".to_owned())),
        }
    }

    pub(crate) fn serve(&mut self, group: &mut LedGroup<'_>, controller: &mut Controller) {
        while let Some(mut first) = self.0.pop_front() {
            match first.step(group, controller) {
                Step::Reply(reply) => (first.responder)(reply),
                Step::Wait(why) if group.now >= first.arrived + EXPIRY_TICKS => {
                    (first.responder)(Reply::Retry(why.to_owned()))
                }
                Step::Wait(_) => return self.0.push_front(first),
            }
        }
    }
}

impl Drop for AdminQueue {
    fn drop(&mut self) {
        self.0
            .drain(..)
            .for_each(|queued| (queued.responder)(Reply::Retry("the leader has changed".to_owned())));
    }
}

impl QueuedRequest {
    fn step(&mut self, group: &mut LedGroup<'_>, controller: &mut Controller) -> Step {
        match self.barrier.as_mut().map(oneshot::Receiver::try_recv) {
            None | Some(Ok(Ok(()))) => self.barrier = None,
            Some(Err(TryRecvError::Empty)) => {
                return Step::Wait("the leader cannot confirm that it has a majority");
            }
            Some(_) => return retry("the leader is stopping"),
        }
        if !controller.is_settled(group) {
            return UNCOMMITTED;
        }
        let conf = group.node.conf_state();
        let own = group.node.id();
        let id = self.request.member;
        if !conf.voters_outgoing.is_empty() {
            return retry("the group is in a joint configuration");
        }
        let is_voter = conf.voters.contains(&id);
        let is_learner = conf.learners.contains(&id);
        let not_a_member = || refuse(format!("member {id} is not in the group: add it as a learner first"));
        let is_superseded = self.request.predecessor.is_some_and(|old| !conf.voters.contains(&old));
        match self.request.operation {
            Operation::AddLearner if is_voter || is_learner => DONE,
            Operation::AddLearner => self.add_learner(group, controller),
            Operation::Promote if is_voter => DONE,
            Operation::Promote if !is_learner => not_a_member(),
            Operation::Promote if is_superseded => refuse(format!(
                "another change has removed the voter that member {id} was to replace, so member {id} stays a \
                 learner. Remove it with `seawall cluster move {} --from {id} --to {own}`",
                group.node.group()
            )),
            Operation::Promote => match lag(group.node, id) {
                None => retry(format!("member {id} has not received any entry yet")),
                Some(0..=MAX_PROMOTION_LAG) => self
                    .check_majority(group, &[conf.voters, vec![id]].concat())
                    .or_else(|| self.check_learner(group))
                    .unwrap_or_else(|| self.change(group, controller, ConfChangeType::AddNode)),
                Some(entries) => retry(format!("member {id} still lacks {entries} entries")),
            },
            Operation::Remove if is_learner => self.change(group, controller, ConfChangeType::RemoveNode),
            Operation::Remove if is_voter => self.remove_voter(group, controller, conf.voters),
            Operation::Remove | Operation::AppendEmpty => DONE,
            Operation::TransferLeader if id == own => DONE,
            Operation::TransferLeader if !is_voter => refuse(format!("member {id} does not vote")),
            // A transfer blocks proposals until it times out, so leadership is not transferred to a
            // member that does not respond.
            Operation::TransferLeader if !group.liveness.is_active(id, group.now) => {
                retry(format!("member {id} does not respond"))
            }
            Operation::TransferLeader => hand_over(group.node, id),
            Operation::SetAddress if !is_voter && !is_learner => not_a_member(),
            Operation::SetAddress => self.set_address(group, controller),
            Operation::PreferLeader if id != 0 && !is_voter => refuse(format!("member {id} does not vote")),
            Operation::PreferLeader => prefer_leader(group, controller, Some(id).filter(|id| *id != 0)),
        }
    }

    fn change(&self, group: &mut LedGroup<'_>, controller: &mut Controller, kind: ConfChangeType) -> Step {
        let Request { member, is_forced, .. } = self.request;
        event!(
            info,
            "proposing a membership change",
            group = group.node.group(),
            peer = member,
            change = format!("{kind:?}"),
            forced = is_forced
        );
        proposed(controller.change_membership(group.node, member, kind))
    }

    fn add_learner(&self, group: &mut LedGroup<'_>, controller: &mut Controller) -> Step {
        let own = group.node.id();
        let id = self.request.member;
        if let Some(address) = self.request.address.clone() {
            group.network.set_address(id, address, Source::Fallback);
        }
        let Some(address) = group.network.address(id) else {
            return refuse(format!(
                "member {own}, which leads, has no address of member {id}: call `Host::set_address` first"
            ));
        };
        // The entry with the learner's address precedes the membership change in the log, so every
        // member that knows the new learner also knows its address.
        if let Err(e) = controller
            .propose(group.node, Control::SetAddress(id, StoredAddress { address, is_update: false }))
        {
            return retry(e.to_string());
        }
        self.change(group, controller, ConfChangeType::AddLearnerNode)
    }

    fn remove_voter(
        &self,
        group: &mut LedGroup<'_>,
        controller: &mut Controller,
        mut voters: Vec<u64>,
    ) -> Step {
        let own = group.node.id();
        let id = self.request.member;
        voters.retain(|voter| *voter != id);
        if voters.is_empty() {
            return refuse(format!("member {own} leads, and nobody else could"));
        }
        if (voters.len() as u64) < self.request.min_voters {
            return refuse(format!("another change has removed a voter meanwhile, so member {id} stays"));
        }
        let has_diverged = group.is_outvoted;
        if !self.request.is_forced && !has_diverged(id) && voters.iter().all(|voter| has_diverged(*voter)) {
            return refuse(format!(
                "member {id} is the last voter whose state has not diverged. Replace {voters:?} first, or insist \
                 with `Replica::forced`"
            ));
        }
        if let Some(step) = self.check_majority(group, &voters) {
            return step;
        }
        if id != own {
            return self.change(group, controller, ConfChangeType::RemoveNode);
        }
        let balancer = &group.network.context().balancer;
        match group.liveness.successor(group.node, balancer, group.is_outvoted, self.arrived, group.now) {
            Some(successor) => hand_over(group.node, successor),
            None => Step::Wait("no other voter can take over from the leader yet"),
        }
    }

    /// Returns `None` unless the learner may have lost the entries that it has acknowledged. One
    /// that is merely down may be promoted.
    fn check_learner(&self, group: &LedGroup<'_>) -> Option<Step> {
        let id = self.request.member;
        if self.request.is_forced || group.liveness.was_heard_since(id, self.arrived + 1) {
            return None;
        }
        let has_lost_data = group.liveness.unregistered(group.now).any(|peer| peer == id);
        let may_answer = group.now < self.arrived + LEARNER_TICKS;
        (has_lost_data || may_answer)
            .then_some(Step::Wait("the learner has not shown that it still has its data"))
    }

    /// Returns `None` if the change to these voters may proceed.
    fn check_majority(&self, group: &LedGroup<'_>, voters: &[u64]) -> Option<Step> {
        // Count only messages from after the tick in which the request arrived: a message in that
        // same tick may have been sent before the request.
        let is_live = |id: u64| id == group.node.id() || group.liveness.was_heard_since(id, self.arrived + 1);
        let silent: Vec<_> = voters.iter().copied().filter(|id| !is_live(*id)).collect();
        if self.request.is_forced {
            return None;
        }
        if 2 * silent.len() < voters.len() {
            let is_unable = |id: &&u64| silent.contains(id) || !can_commit(group, **id, self.committed);
            let unable: Vec<_> = voters.iter().filter(is_unable).collect();
            let why = || {
                format!("of the resulting voters {voters:?}, {unable:?} have not caught up, and are needed")
            };
            // A healthy member gets there within a round trip.
            let may_wait = group.now <= self.arrived + ACTIVE_TICKS;
            let step = || if may_wait { Step::Wait("the members are catching up") } else { retry(why()) };
            return (2 * unable.len() >= voters.len()).then(step);
        }
        if group.now <= self.arrived + ACTIVE_TICKS {
            return Some(Step::Wait("the leader is checking which members are up"));
        }
        Some(refuse(format!(
            "the change would leave no live majority: of the resulting voters {voters:?}, {silent:?} did not respond. \
             Bring those back or remove them first, or insist with `Replica::forced`"
        )))
    }

    fn set_address(&self, group: &mut LedGroup<'_>, controller: &mut Controller) -> Step {
        let Some(address) = self.request.address.clone() else { return refuse("the address is empty") };
        let id = self.request.member;
        let address = StoredAddress { address, is_update: true };
        // Use the new address at once, because the member that moved may be needed to commit the
        // entry that stores the address.
        group.network.set_address(id, address.address.clone(), Source::Replicated);
        match group.metadata.addresses.get(&id) {
            Some(stored) if *stored == address => DONE,
            _ => proposed(controller.propose(group.node, Control::SetAddress(id, address))),
        }
    }
}

fn prefer_leader(group: &mut LedGroup<'_>, controller: &mut Controller, member: Option<u64>) -> Step {
    if group.metadata.preferred_leader == member {
        DONE
    } else if group.metadata.registry.is_some() {
        proposed(controller.propose(group.node, Control::SetPreferredLeader(member)))
    } else {
        retry("the group is registering its replicas")
    }
}

/// Whether a voter that responds also has the log up to `index`, and applies it. A lag that is
/// small in entries may be minutes long in bytes.
fn can_commit(group: &LedGroup<'_>, id: u64, index: u64) -> bool {
    let is_current = group.node.status().peers.iter().any(|peer| peer.id == id && peer.matched >= index);
    id == group.node.id() || (is_current && !group.liveness.is_hanging(id, group.now))
}

fn hand_over(node: &mut Node, to: u64) -> Step {
    match node.transfer_leader(to) {
        Ok(()) => retry(format!("leadership is being transferred to member {to}")),
        Err(e) => retry(e.to_string()),
    }
}

/// The number of entries that a member lacks; `None` if it has none at all.
fn lag(node: &Node, id: u64) -> Option<u64> {
    let status = node.status();
    let matched = status.peers.iter().find(|peer| peer.id == id).map(|peer| peer.matched);
    matched.filter(|matched| *matched > 0).map(|matched| status.last.saturating_sub(matched))
}
