//! The messages of the abstract Raft, and a replica's handling of each.

use std::collections::BTreeMap;

use super::history::{History, Lineage};
use super::raft_replica::{Content, LogEnd, LogEntry, PeerProgress, RaftReplica, Role};
use super::scenario::{Mutant, Scenario};
use crate::identity::{Electorate, Judgement, MessageClass, Origin};
use crate::wire::cluster_id::ClusterId;
use crate::wire::stamp::{Addressee, Stamp};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Rpc {
    RequestVote(LogEnd),
    Vote,
    Append { log: Vec<LogEntry>, commit: usize, lineage: Lineage },
    Appended { index: usize },
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Packet {
    pub(super) from: u64,
    pub(super) to: u64,
    pub(super) stamp: Stamp,
    pub(super) term: u8,
    pub(super) rpc: Rpc,
}

impl RaftReplica {
    pub(super) fn stamp_for(&self, member: u64) -> Stamp {
        Stamp {
            cluster_id: ClusterId::new(1).filter(|_| self.has_cluster_id()),
            sender: Some(self.credentials.id),
            to: self.credentials.addressee(member),
            last_heard: None,
        }
    }

    fn packet(&self, to: u64, rpc: Rpc) -> Packet {
        Packet { from: self.member(), to, stamp: self.stamp_for(to), term: self.term, rpc }
    }

    /// A leader's append, or a candidate's vote request.
    pub(super) fn request(&self, to: u64) -> Packet {
        let rpc = if self.is_leader() {
            Rpc::Append { log: self.log.clone(), commit: self.commit, lineage: self.lineage }
        } else {
            Rpc::RequestVote(self.log_end())
        };
        self.packet(to, rpc)
    }

    /// Restates `ReplicaIdentity::judge`.
    pub(super) fn judge_request(&self, from: u64, stamp: Stamp) -> Judgement {
        let may_have_lost_entries = self.credentials.origin == Origin::New && self.log.is_empty();
        if may_have_lost_entries && stamp.to == Addressee::Replica(self.credentials.id) {
            return Judgement::Misaddressed;
        }
        self.credentials.judge(from, stamp, MessageClass::Request)
    }

    pub(super) fn obeys(&self, from: u64, stamp: Stamp, scenario: &Scenario) -> bool {
        scenario.has(Mutant::ObeysAnyAddressee) || self.judge_request(from, stamp) == Judgement::Accept
    }

    /// Restates `Member::may_elect_founder`.
    pub(super) fn admits_vote_request(&self, from: u64, stamp: Stamp, scenario: &Scenario) -> bool {
        let has_lost_entries =
            stamp.cluster_id.is_some() && self.log.is_empty() && !scenario.has(Mutant::EmptyReplicaElects);
        let may_elect_founder = !self.voters.is_empty() && !has_lost_entries;
        self.obeys(from, stamp, scenario) && (stamp.to != Addressee::Founder || may_elect_founder)
    }

    fn admits(&self, packet: &Packet, scenario: &Scenario) -> bool {
        match packet.rpc {
            Rpc::RequestVote(_) => self.admits_vote_request(packet.from, packet.stamp, scenario),
            Rpc::Append { .. } => self.obeys(packet.from, packet.stamp, scenario),
            Rpc::Vote | Rpc::Appended { .. } => {
                let judgement = self.credentials.judge(packet.from, packet.stamp, MessageClass::Response);
                let counts = judgement == Judgement::Accept || scenario.has(Mutant::CountsAnySender);
                counts && self.voters.contains(packet.from)
            }
        }
    }

    /// Returns the response. Rejections are left out, because they count towards no quorum.
    pub(super) fn receive(
        &mut self,
        packet: Packet,
        scenario: &Scenario,
        history: &mut History,
    ) -> Option<Packet> {
        if packet.term < self.term || !self.admits(&packet, scenario) {
            return None;
        }
        self.observe_term(packet.term);
        match packet.rpc {
            Rpc::RequestVote(end) => self.would_vote(packet.from, packet.term, end).then(|| {
                self.vote = Some(packet.from);
                self.packet(packet.from, Rpc::Vote)
            }),
            Rpc::Append { log, commit, lineage } => {
                self.role = Role::Follower;
                self.append(&log, commit).then(|| {
                    self.lineage = lineage;
                    self.packet(packet.from, Rpc::Appended { index: log.len() })
                })
            }
            Rpc::Vote => {
                self.count_vote(packet.from, history);
                None
            }
            Rpc::Appended { index } => {
                let responder = packet.stamp.sender.filter(|_| !self.is_registered());
                let matched = self.matched(packet.from).max(index);
                if let Role::Leader { progress } = &mut self.role {
                    progress.insert(packet.from, PeerProgress { matched, responder });
                }
                None
            }
        }
    }

    fn count_vote(&mut self, voter: u64, history: &mut History) {
        let Role::Candidate { votes } = &mut self.role else { return };
        *votes = votes.with(voter);
        if !self.voters.has_majority(|member| votes.contains(member)) {
            return;
        }
        if self.credentials.electorate() == Electorate::Restored {
            self.lineage = Lineage::Restored;
        }
        history.record_election(self.lineage, self.term);
        self.role = Role::Leader { progress: BTreeMap::new() };
        self.propose(Content::Empty);
    }
}
