//! The steps that are possible in each state, as the model checker sees them.

use std::ops::RangeInclusive;
use std::sync::Arc;

use stateright::{Model, Property};

use super::cluster::Cluster;
use super::faults::Fault;
use super::properties::properties;
use super::raft_replica::{Content, RaftReplica, Role};
use super::scenario::{MemberChange, Mutant, Scenario};
use crate::identity::{Electorate, Origin};
use crate::wire::registry::RegistryChange;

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
        voter: u64,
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
    /// A request for another replica arrives, and no leader acts on the announcement.
    Misaddress {
        member: u64,
    },
    /// The replicas of these members announce themselves, and the leader proposes the next entry.
    Toggle {
        leader: u64,
        members: Vec<u64>,
    },
    Begin {
        leader: u64,
        change: RegistryChange,
    },
    Suffer {
        fault: Fault,
        member: u64,
    },
}

impl Model for Scenario {
    type State = Cluster;
    type Action = Move;

    fn init_states(&self) -> Vec<Cluster> {
        vec![Cluster::new(self)]
    }

    fn actions(&self, cluster: &Cluster, moves: &mut Vec<Move>) {
        for replica in &cluster.replicas {
            if replica.applied < replica.commit {
                moves.push(Move::Apply { member: replica.member() });
            }
            if replica.is_leader() {
                self.appends(cluster, replica, moves);
                self.proposals(cluster, replica, moves);
            } else if replica.may_lead(self) {
                self.vote_requests(cluster, replica, moves);
            }
            if self.may_be_misaddressed(cluster, replica) {
                moves.push(Move::Misaddress { member: replica.member() });
            }
        }
        moves.extend((0..cluster.delayed.len()).map(|position| Move::Deliver { position }));
        let Some(choice) = self.faults.get(cluster.faults.past.len()) else { return };
        for &fault in choice.faults {
            let members = choice.members.iter().filter(|member| cluster.may_suffer(fault, **member, self));
            moves.extend(members.map(|&member| Move::Suffer { fault, member }));
        }
    }

    fn next_state(&self, cluster: &Cluster, next: Move) -> Option<Cluster> {
        let mut cluster = cluster.clone();
        match next {
            Move::Campaign { candidate, term, voter, delay } => {
                cluster.campaign(candidate, term);
                cluster.send(cluster.replica(candidate).request(voter), delay, self);
            }
            Move::AskVote { candidate: from, voter: to, delay }
            | Move::Append { leader: from, follower: to, delay } => {
                cluster.send(cluster.replica(from).request(to), delay, self);
            }
            Move::Deliver { position } => {
                let packet = cluster.delayed.remove(position);
                cluster.send(packet, Delay::None, self);
            }
            Move::Apply { member } => {
                cluster.replica_mut(member).apply_next(self);
                cluster.advance(member, self);
            }
            Move::Command { leader } => {
                cluster.commands += 1;
                let command = Content::Command(cluster.commands);
                cluster.replica_mut(leader).propose(command);
            }
            Move::ChangeMembers { leader, change } => {
                cluster.replica_mut(leader).propose(Content::Members(change));
            }
            Move::Misaddress { member } => cluster.misaddress(member, self),
            Move::Toggle { leader, members } => cluster.toggle(leader, &members, self),
            Move::Begin { leader, change } => {
                cluster.replica_mut(leader).propose(Content::Registry(Arc::new(change)));
            }
            Move::Suffer { fault, member } => cluster.suffer(fault, member, self),
        }
        Some(cluster)
    }

    fn properties(&self) -> Vec<Property<Scenario>> {
        properties(self)
    }
}

impl Scenario {
    fn possible_delays(&self, cluster: &Cluster) -> impl Iterator<Item = Delay> {
        let delays: &[Delay] = if cluster.delays < self.delays {
            &[Delay::None, Delay::Request, Delay::Response]
        } else {
            &[Delay::None]
        };
        delays.iter().copied()
    }

    fn vote_requests(&self, cluster: &Cluster, replica: &RaftReplica, moves: &mut Vec<Move>) {
        let candidate = replica.member();
        for voter in replica.peers() {
            let peer = cluster.replica(voter);
            if !peer.admits_vote_request(candidate, replica.stamp_for(voter), self) {
                continue;
            }
            let would_vote = |term: &u8| peer.would_vote(candidate, *term, replica.log_end());
            if matches!(replica.role, Role::Candidate { votes } if !votes.contains(voter))
                && would_vote(&replica.term)
            {
                moves.extend(self.possible_delays(cluster).map(|delay| Move::AskVote {
                    candidate,
                    voter,
                    delay,
                }));
            }
            // Rejected pre-votes teach a candidate the voter's term.
            if let Some(term) = self.next_terms(replica).find(would_vote)
                && replica.applied == replica.commit
            {
                let delays = self.possible_delays(cluster);
                moves.extend(delays.map(|delay| Move::Campaign { candidate, term, voter, delay }));
            }
        }
    }

    /// Restates `Member::leave_old_terms`.
    fn next_terms(&self, replica: &RaftReplica) -> RangeInclusive<u8> {
        if replica.credentials.electorate() == Electorate::Restored && !self.has(Mutant::ReusesTerms) {
            return replica.term.max(self.max_term) + 1..=self.max_term + 1;
        }
        replica.term + 1..=self.max_term
    }

    fn appends(&self, cluster: &Cluster, replica: &RaftReplica, moves: &mut Vec<Move>) {
        let leader = replica.member();
        for follower in replica.peers() {
            let peer = cluster.replica(follower);
            let has_news = replica.matched(follower) < replica.log.len() || peer.commit < replica.commit;
            let is_obeyed =
                peer.term <= replica.term && peer.obeys(leader, replica.stamp_for(follower), self);
            // A delayed request may meet another replica than the present one.
            let delays = self.possible_delays(cluster).filter(|delay| is_obeyed || *delay == Delay::Request);
            moves.extend(delays.filter(|_| has_news).map(|delay| Move::Append { leader, follower, delay }));
        }
    }

    fn proposals(&self, cluster: &Cluster, replica: &RaftReplica, moves: &mut Vec<Move>) {
        let leader = replica.member();
        if cluster.commands < self.commands {
            moves.push(Move::Command { leader });
        }
        if !replica.is_settled() {
            return;
        }
        let done = replica.log.iter().filter(|entry| matches!(entry.content, Content::Members(_))).count();
        moves.extend(self.member_changes.get(done).map(|&change| Move::ChangeMembers { leader, change }));
        if !replica.is_registered() {
            return moves.extend(replica.begin().map(|change| Move::Begin { leader, change }));
        }
        let mut subsets = vec![Vec::new()];
        for member in replica.peers().filter(|peer| cluster.is_misaddressed(replica, *peer)) {
            if replica.credentials.shares_timeline(cluster.replica(member).credentials.announcement()) {
                let larger: Vec<_> = subsets.iter().map(|subset| [&subset[..], &[member]].concat()).collect();
                subsets.extend(larger);
            }
        }
        moves.extend(subsets.into_iter().skip(1).map(|members| Move::Toggle { leader, members }));
    }

    /// Whether a leader or a candidate can send a request that changes this replica's origin.
    fn may_be_misaddressed(&self, cluster: &Cluster, replica: &RaftReplica) -> bool {
        let member = replica.member();
        let is_sender = |peer: &RaftReplica| {
            peer.member() != member && peer.voters.contains(member) && peer.may_lead(self)
        };
        matches!(replica.credentials.origin, Origin::New | Origin::Restored)
            && cluster.replicas.iter().any(|peer| is_sender(peer) && cluster.is_misaddressed(peer, member))
    }
}
