//! A `Raft` of openraft 0.10 that reaches no peer, so that a test can play the peers.

use std::collections::BTreeMap;
use std::sync::Arc;

use openraft::Config;
use openraft::impls::BasicNode;
use openraft::raft::{AppendEntriesRequest, VoteRequest};
use seawall_openraft::GroupStore;

use crate::support::Nodes;
pub use crate::support::network::Member;
use crate::support::network::Network;
use crate::support::version::{Failure, Id, StateMachine, Vote};

pub async fn start(id: u64, config: Config, store: GroupStore<Nodes>, machine: StateMachine) -> Member {
    Member::new(id, Arc::new(config), Network::default().of(1), store, machine).await.unwrap()
}

pub async fn initialize(member: &Member, voters: BTreeMap<u64, BasicNode>) {
    member.initialize(voters).await.unwrap();
}

pub async fn grants(member: &Member, vote: Vote, last: Id) -> Result<bool, Failure> {
    Ok(member.vote(VoteRequest::new(vote, Some(last))).await?.vote_granted)
}

pub async fn heartbeat(member: &Member, vote: Vote) -> Result<(), Failure> {
    let request = AppendEntriesRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None };
    drop(member.append_entries(request).await?);
    Ok(())
}
