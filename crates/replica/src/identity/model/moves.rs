//! The steps that are possible in each state, as the model checker sees them.

use stateright::{Model, Property};

use super::cluster::ClusterState;
use super::faults::Fault;
use super::host::Transition;
use super::properties::properties;
use super::raft_replica::{Content, LogEntry, RaftReplica, Role};
use super::scenario::{MemberChange, Scenario};

/// The half of an exchange that stays in the network. It is lost if it is never delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Delay {
    None,
    Request,
    Response,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Move {
    /// A replica starts an election, and asks its first voter.
    Campaign {
        candidate: u64,
        term: u8,
        /// `None` for an only voter.
        voter: Option<u64>,
        delay: Delay,
    },
    AskVote {
        candidate: u64,
        voter: u64,
        delay: Delay,
    },
    Append {
        leader: u64,
        follower: u64,
        delay: Delay,
    },
    Snapshot {
        leader: u64,
        follower: u64,
        delay: Delay,
    },
    /// A delayed message arrives.
    Deliver {
        position: usize,
    },
    Apply {
        member: u64,
    },
    Command {
        leader: u64,
    },
    ChangeMembers {
        leader: u64,
        change: MemberChange,
    },
    /// A replica keeps refusing a request, and no leader acts on its announcement.
    Insist {
        from: u64,
        to: u64,
    },
    /// These members keep refusing a leader's requests, and it may then change the registry.
    Register {
        leader: u64,
        members: Vec<u64>,
    },
    Tick {
        member: u64,
    },
    Suffer {
        fault: Fault,
        member: u64,
    },
}

impl Model for Scenario {
    type State = ClusterState;
    type Action = Move;

    fn init_states(&self) -> Vec<ClusterState> {
        vec![ClusterState::new(self)]
    }

    fn actions(&self, cluster: &ClusterState, moves: &mut Vec<Move>) {
        for replica in cluster.replicas.iter().filter(|replica| replica.role != Role::Ended) {
            if replica.applied < replica.commit {
                moves.push(Move::Apply { member: replica.member() });
            }
            if self.asks {
                moves.push(Move::Tick { member: replica.member() });
            }
            if !replica.is_leader() && !replica.may_lead(self) {
                continue;
            }
            let peers = replica.peers().filter(|peer| replica.is_leader() || replica.voters.contains(*peer));
            let (obeying, refusing): (Vec<u64>, Vec<u64>) =
                peers.partition(|peer| cluster.replica(*peer).obeys(replica, self));
            moves.extend(refusing.iter().map(|&to| Move::Insist { from: replica.member(), to }));
            if replica.is_leader() {
                self.appends(cluster, replica, &obeying, moves);
                self.proposals(cluster, replica, &refusing, moves);
            } else {
                self.vote_requests(cluster, replica, &obeying, moves);
            }
        }
        moves.extend((0..cluster.delayed.len()).map(|position| Move::Deliver { position }));
        let Some(choice) = self.faults.get(cluster.faults.past.len()) else { return };
        for &fault in choice.faults {
            let members = choice.members.iter().filter(|member| cluster.may_suffer(fault, **member));
            moves.extend(members.map(|&member| Move::Suffer { fault, member }));
        }
    }

    fn next_state(&self, cluster: &ClusterState, next: Move) -> Option<ClusterState> {
        let mut step = Transition::new(cluster.clone(), self);
        match next {
            Move::Campaign { candidate, term, voter, delay } => {
                step.campaign(candidate, term, voter)?;
                if let Some(voter) = voter {
                    step.send(step.cluster.replica(candidate).request(voter), delay);
                }
            }
            Move::AskVote { candidate: from, voter: to, delay }
            | Move::Append { leader: from, follower: to, delay } => {
                step.send(step.cluster.replica(from).request(to), delay);
            }
            Move::Snapshot { leader, follower, delay } => {
                step.send(step.cluster.replica(leader).snapshot(follower), delay);
            }
            Move::Deliver { position } => {
                let packet = step.cluster.delayed.remove(position);
                step.send(packet, Delay::None);
            }
            Move::Apply { member } => {
                step.apply_next(member);
                step.advance(member);
            }
            Move::Command { leader } => {
                step.cluster.commands += 1;
                let command = Content::Command(step.cluster.commands);
                step.cluster.replica_mut(leader).propose(command);
                step.advance(leader);
            }
            Move::ChangeMembers { leader, change } => {
                step.cluster.replica_mut(leader).propose(Content::Members(change));
                step.advance(leader);
            }
            Move::Insist { from, to } => step.repeat_request(from, to),
            Move::Register { leader, members } => {
                members.into_iter().for_each(|member| step.repeat_request(leader, member));
                step.offer_proposal(leader);
                step.advance(leader);
            }
            Move::Tick { member } => step.tick(member),
            Move::Suffer { fault, member } => step.suffer(fault, member),
        }
        Some(step.finish())
    }

    fn properties(&self) -> Vec<Property<Scenario>> {
        properties(self)
    }
}

impl Scenario {
    fn possible_delays(&self, cluster: &ClusterState) -> impl Iterator<Item = Delay> {
        let delays: &[Delay] = if cluster.delays < self.delays {
            &[Delay::None, Delay::Request, Delay::Response]
        } else {
            &[Delay::None]
        };
        delays.iter().copied()
    }

    fn vote_requests(
        &self,
        cluster: &ClusterState,
        replica: &RaftReplica,
        obeying: &[u64],
        moves: &mut Vec<Move>,
    ) {
        let candidate = replica.member();
        let campaigns = |would_vote: &dyn Fn(u8) -> bool| {
            // Rejected pre-votes teach a candidate the voter's term.
            let next = (replica.term + 1..=self.max_term).find(|term| would_vote(*term));
            next.into_iter().filter(|_| replica.applied == replica.commit)
        };
        if replica.voters.iter().eq([candidate]) {
            let alone = |term| Move::Campaign { candidate, term, voter: None, delay: Delay::None };
            moves.extend(campaigns(&|_| true).map(alone));
        }
        for &voter in obeying {
            let would_vote = |term: u8| cluster.replica(voter).would_vote(candidate, term, replica.log_end());
            if matches!(replica.role, Role::Candidate { votes } if !votes.contains(voter))
                && would_vote(replica.term)
            {
                let delays = self.possible_delays(cluster);
                moves.extend(delays.map(|delay| Move::AskVote { candidate, voter, delay }));
            }
            for term in campaigns(&would_vote) {
                let delays = self.possible_delays(cluster);
                moves.extend(delays.map(|delay| Move::Campaign {
                    candidate,
                    term,
                    voter: Some(voter),
                    delay,
                }));
            }
        }
    }

    fn appends(&self, cluster: &ClusterState, replica: &RaftReplica, obeying: &[u64], moves: &mut Vec<Move>) {
        let leader = replica.member();
        for follower in replica.peers() {
            let peer = cluster.replica(follower);
            let has_news = replica.matched(follower) < replica.log.len() || peer.commit < replica.commit;
            let is_obeyed = peer.term <= replica.term && obeying.contains(&follower);
            // A delayed request may meet another replica than the present one.
            let delays = self.possible_delays(cluster).filter(|delay| is_obeyed || *delay == Delay::Request);
            let unapplied = replica.log.get(peer.applied..replica.applied).unwrap_or_default();
            let lacks_change = unapplied.iter().any(LogEntry::is_change);
            for delay in delays.filter(|_| has_news) {
                moves.push(Move::Append { leader, follower, delay });
                if self.has_snapshots && lacks_change {
                    moves.push(Move::Snapshot { leader, follower, delay });
                }
            }
        }
    }

    fn proposals(
        &self,
        cluster: &ClusterState,
        replica: &RaftReplica,
        refusing: &[u64],
        moves: &mut Vec<Move>,
    ) {
        let leader = replica.member();
        if cluster.commands < self.commands {
            moves.push(Move::Command { leader });
        }
        if !replica.is_settled() {
            return;
        }
        let done = replica.log.iter().filter(|entry| matches!(entry.content, Content::Members(_))).count();
        let change = self.member_changes.get(done);
        moves.extend(change.map(|&change| Move::ChangeMembers { leader, change }));
        let mut subsets = vec![Vec::new()];
        for &member in refusing {
            let larger: Vec<_> = subsets.iter().map(|subset| [&subset[..], &[member]].concat()).collect();
            subsets.extend(larger);
        }
        moves.extend(subsets.into_iter().skip(1).map(|members| Move::Register { leader, members }));
    }
}
