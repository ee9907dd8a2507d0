//! Who leads a member's group, and the member's state while it does.

use seawall::raft::Node;
use seawall::raft::raft::eraftpb::Message;
use tokio::time::Instant;

use crate::balance::Stake;
use crate::context::limits::Limits;
use crate::health::liveness::ACTIVE_TICKS;
use crate::leader::Leader;

pub(super) struct Leadership {
    /// The highest term seen in any message from a leader.
    term: u64,
    /// The leader and `term` when they were last checked.
    checked: (Option<u64>, u64),
    since: Instant,
    own: Option<Box<Leader>>,
    stake: Stake,
    /// A leader's request to take over, and the tick of its arrival. Raft ignores it while a
    /// committed configuration change is unapplied, so it is repeated for a while.
    handover: Option<(Box<Message>, u64)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LeaderChange {
    /// The same member leads in a later term.
    Term,
    Member,
}

impl Leadership {
    pub(super) fn new(stake: Stake) -> Leadership {
        Leadership { term: 0, checked: (None, 0), since: Instant::now(), own: None, stake, handover: None }
    }

    pub(super) fn set_voters(&mut self, own: u64, voters: &[u64]) {
        self.stake.set_voters(own, voters);
    }

    pub(super) fn term(&self) -> u64 {
        self.term
    }

    pub(super) fn heard_leader(&mut self, term: u64) {
        self.term = self.term.max(term);
    }

    /// When another member, or none, began to lead.
    pub(super) fn since(&self) -> Instant {
        self.since
    }

    pub(super) fn is_own(&self) -> bool {
        self.own.is_some()
    }

    pub(super) fn own(&self) -> Option<&Leader> {
        self.own.as_deref()
    }

    pub(super) fn own_mut(&mut self) -> Option<&mut Leader> {
        self.own.as_deref_mut()
    }

    pub(super) fn keep_handover(&mut self, request: Message, now: u64) {
        self.handover = Some((Box::new(request), now));
    }

    /// The request to take over, if its sender still leads and still waits.
    pub(super) fn handover(&self, now: u64) -> Option<Message> {
        let (request, arrived) = self.handover.as_ref()?;
        (now < arrived + ACTIVE_TICKS).then(|| Message::clone(request))
    }

    /// Follows the node, whose leader is `leader`. After a change, a leader starts with a new
    /// state.
    pub(super) fn update(
        &mut self,
        node: &Node,
        leader: Option<u64>,
        limits: &Limits,
        now: u64,
    ) -> Option<LeaderChange> {
        let current = (leader, self.term);
        let (previous, _) = self.checked;
        if std::mem::replace(&mut self.checked, current) == current {
            return None;
        }
        self.handover = None;
        self.own = node.is_leader().then(|| Box::new(Leader::new(node.last_index(), limits, now)));
        self.stake.set_leading(self.is_own());
        if leader == previous {
            return Some(LeaderChange::Term);
        }
        self.since = Instant::now();
        Some(LeaderChange::Member)
    }
}
