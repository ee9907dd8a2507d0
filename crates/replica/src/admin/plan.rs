//! Chooses the replicas that `move`, `replace` and `add` change.

#![allow(missing_docs, clippy::missing_errors_doc, clippy::must_use_candidate)] // Not a stable API.

use std::collections::{BTreeMap, BTreeSet};

use super::client::AdminClient;
use super::cluster::{Cluster, ClusterError, Group, list_groups};
use super::message::AdminCall;

/// Why a command has no plan.
#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    #[error("the two hosts must differ, and ids begin at 1")]
    InvalidHosts,
    #[error("no host that answered knows a host {0}")]
    UnknownHost(u64),
    #[error("group {group} has no replica to move: its voters are {voters:?}")]
    NothingToMove { group: u64, voters: Vec<u64> },
    #[error(
        "no host is left to vote in {}. Start another host and add its endpoint. For a group outside \
         `Partitions`, that host must have started the group",
        list_groups(.0)
    )]
    NoHostLeft(Vec<u64>),
    #[error(transparent)]
    Cluster(#[from] ClusterError),
}

/// A host gets a replica of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Change {
    pub group: u64,
    pub to: u64,
    pub role: NewRole,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewRole {
    /// It takes the role of this host, which leaves the group.
    SuccessorOf(u64),
    Voter,
    Learner,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlanPurpose {
    MoveTo(u64),
    Retire(u64),
    Add,
}

#[derive(Debug)]
pub struct Plan {
    pub purpose: PlanPurpose,
    /// Those of one group are carried out in their order.
    pub changes: Vec<Change>,
    /// The reasons why the plan may lack groups.
    pub gaps: Vec<String>,
    /// Advice that does not affect the exit status.
    pub hint: Option<String>,
}

impl Change {
    pub fn from(self) -> Option<u64> {
        match self.role {
            NewRole::SuccessorOf(from) => Some(from),
            NewRole::Voter | NewRole::Learner => None,
        }
    }
}

#[derive(Debug)]
pub struct HostCall {
    pub client: AdminClient,
    pub call: AdminCall,
}

/// The calls of one change. A new member applies its log before it votes, because a voter that lags
/// could not stand in for the one that leaves.
pub fn calls_of(cluster: &Cluster, state: &Group, change: Change) -> Option<Vec<HostCall>> {
    let Change { group, to, role } = change;
    let agent = cluster.agent(state, change.from())?;
    let on_agent = |call| HostCall { client: agent.clone(), call };
    let mut calls = Vec::new();
    if let Some(target) = cluster.hosts.get(&to)
        && !state.view.voters.contains(&to)
    {
        calls.push(on_agent(AdminCall::Add { group, member: to, votes: false }));
        calls.push(HostCall { client: target.client.clone(), call: AdminCall::CatchUp { group } });
    }
    calls.push(on_agent(match role {
        NewRole::SuccessorOf(old) => AdminCall::Replace { group, old, new: to },
        NewRole::Voter | NewRole::Learner => {
            AdminCall::Add { group, member: to, votes: role == NewRole::Voter }
        }
    }));
    Some(calls)
}

pub(super) fn check_hosts(cluster: &Cluster, from: Option<u64>, to: u64) -> Result<(), PlanError> {
    if to == 0 || from == Some(to) {
        return Err(PlanError::InvalidHosts);
    }
    from.map_or(Ok(()), |from| check_known(cluster, from))
}

pub(super) fn check_known(cluster: &Cluster, host: u64) -> Result<(), PlanError> {
    if cluster.address(host).is_none() && !cluster.replica_counts().contains_key(&host) {
        return Err(PlanError::UnknownHost(host));
    }
    Ok(())
}

pub fn of_add(cluster: &Cluster, group: u64, to: u64) -> Result<Plan, PlanError> {
    cluster.host(to)?;
    let change = (!cluster.group(group)?.has(to)).then_some(Change { group, to, role: NewRole::Learner });
    Ok(Plan {
        purpose: PlanPurpose::Add,
        changes: change.into_iter().collect(),
        gaps: Vec::new(),
        hint: None,
    })
}

pub(super) fn of_replace(groups: &[u64], old: u64, new: u64) -> Plan {
    let changes = groups.iter().map(|&group| Change { group, to: new, role: NewRole::SuccessorOf(old) });
    Plan { purpose: PlanPurpose::MoveTo(new), changes: changes.collect(), gaps: Vec::new(), hint: None }
}

pub fn of_move(cluster: &Cluster, groups: &[u64], from: Option<u64>, to: u64) -> Result<Plan, PlanError> {
    check_hosts(cluster, from, to)?;
    let mut planner = Planner::new(cluster, from, to);
    for id in BTreeSet::from_iter(groups) {
        let group = cluster.group(*id)?;
        let is_done = match from {
            Some(from) => !group.has(from) && group.has(to),
            None => group.view.voters.contains(&to) && !planner.is_unfinished(group),
        };
        if !is_done {
            let source = planner
                .source(group)
                .ok_or_else(|| PlanError::NothingToMove { group: *id, voters: group.view.voters.clone() })?;
            planner.add(*id, group, source);
        }
    }
    if groups.is_empty() {
        planner.fill();
    }
    let stays = |from: &u64| groups.is_empty() && planner.changes.is_empty() && planner.count(*from) > 0;
    let hint = from.filter(stays).map(|from| {
        format!("host {to} has its share already. To empty host {from}, run `seawall cluster retire {from}`")
    });
    Ok(Plan { purpose: PlanPurpose::MoveTo(to), changes: planner.changes, gaps: Vec::new(), hint })
}

struct Planner<'a> {
    cluster: &'a Cluster,
    from: Option<u64>,
    to: u64,
    /// The replicas by host, after the changes so far.
    counts: BTreeMap<u64, usize>,
    /// The most common number of voters.
    usual_voters: usize,
    changes: Vec<Change>,
}

impl<'a> Planner<'a> {
    fn new(cluster: &'a Cluster, from: Option<u64>, to: u64) -> Self {
        let mut sizes = BTreeMap::<usize, usize>::new();
        cluster.groups.values().for_each(|group| *sizes.entry(group.view.voters.len()).or_default() += 1);
        let usual_voters = sizes.into_iter().max_by_key(|(_, groups)| *groups).map_or(0, |(size, _)| size);
        Planner { cluster, from, to, counts: cluster.replica_counts(), usual_voters, changes: Vec::new() }
    }

    fn count(&self, host: u64) -> usize {
        self.counts.get(&host).copied().unwrap_or(0)
    }

    /// Whether an interrupted move has added the target, and not removed its predecessor.
    fn is_unfinished(&self, group: &Group) -> bool {
        let voters = &group.view.voters;
        let has_extra_voter = voters.len() == self.usual_voters + 1 && voters.len().is_multiple_of(2);
        group.view.learners.contains(&self.to) || (voters.contains(&self.to) && has_extra_voter)
    }

    /// The member whose replica moves: a dead one, or else the one that has the most.
    fn source(&self, group: &Group) -> Option<u64> {
        if let Some(from) = self.from {
            return group.has(from).then_some(from);
        }
        let others = group.view.voters.iter().copied().filter(|host| *host != self.to);
        others.max_by_key(|host| {
            (self.cluster.why_down(*host).is_some(), self.count(*host), group.leader != Some(*host))
        })
    }

    fn add(&mut self, id: u64, group: &Group, from: u64) {
        self.counts.insert(from, self.count(from).saturating_sub(1));
        *self.counts.entry(self.to).or_default() += usize::from(!group.has(self.to));
        self.changes.push(Change { group: id, to: self.to, role: NewRole::SuccessorOf(from) });
    }

    /// Finishes interrupted moves, and then moves replicas while that evens the counts out.
    fn fill(&mut self) {
        let cluster = self.cluster;
        // A group outside `Partitions`, such as one with the metadata, is needed where it is.
        let has_partitions = cluster.hosts.values().any(|host| host.overview.has_partitions);
        let movable = || cluster.groups.iter().filter(|(_, group)| group.is_partition() || !has_partitions);
        self.counts.values_mut().for_each(|count| *count = 0);
        movable()
            .flat_map(|(_, group)| group.members())
            .for_each(|id| *self.counts.entry(id).or_default() += 1);
        for (id, group) in movable() {
            if let Some(source) = self.source(group).filter(|_| self.is_unfinished(group)) {
                self.add(*id, group, source);
            }
        }
        let mut candidates: Vec<_> = movable().filter(|(_, group)| !group.has(self.to)).collect();
        // The fullest hosts give first. Otherwise one that shares few groups with them could be
        // left with less than its share.
        let highest = self.counts.values().copied().max().unwrap_or(0);
        for level in (0..=highest).rev() {
            candidates.retain(|(id, group)| {
                let is_due = |source: &u64| self.count(*source) >= level.max(self.count(self.to) + 2);
                self.source(group).filter(is_due).inspect(|source| self.add(**id, group, *source)).is_none()
            });
            if level < self.count(self.to) + 2 {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::cluster::AnsweringHost;
    use crate::admin::{HostOverview, ReplicaOverview};

    /// Host 1 answers for groups 1, 2 and so on, which have these voters.
    fn cluster(voters: impl IntoIterator<Item = Vec<u64>>) -> Cluster {
        let replica = |(group, voters)| ReplicaOverview { group, voters, ..ReplicaOverview::default() };
        let overview =
            HostOverview { id: 1, replicas: (1..).zip(voters).map(replica).collect(), ..Default::default() };
        Cluster::merge(vec![AnsweringHost { client: AdminClient::new("unused"), overview }], Vec::new())
            .unwrap()
    }

    fn given_by(plan: &Plan) -> [usize; 3] {
        [1, 2, 3].map(|host| plan.changes.iter().filter(|change| change.from() == Some(host)).count())
    }

    #[test]
    fn a_new_host_gets_its_share_from_all_others() {
        let cluster = cluster(vec![vec![1, 2, 3]; 300]);
        assert_eq!(given_by(&of_move(&cluster, &[], None, 4).unwrap()), [75; 3]);
        assert_eq!(given_by(&of_move(&cluster, &[], Some(2), 4).unwrap()), [0, 150, 0]);
        assert_eq!(given_by(&of_move(&cluster, &[], None, 3).unwrap()), [0; 3]);
    }

    #[test]
    fn an_interrupted_move_is_finished_but_no_group_shrinks_below_the_usual_size() {
        let interrupted = cluster([vec![1, 2, 3, 4], vec![1, 2, 4], vec![1, 3, 4], vec![2, 3, 4]]);
        assert_eq!(
            of_move(&interrupted, &[], None, 4).unwrap().changes,
            [Change { group: 1, to: 4, role: NewRole::SuccessorOf(3) }]
        );
        assert_eq!(of_move(&interrupted, &[1, 2, 1], None, 4).unwrap().changes.len(), 1);
        assert!(of_move(&cluster(vec![vec![1, 2, 3, 4]; 5]), &[], None, 4).unwrap().changes.is_empty());
    }

    #[test]
    fn unknown_groups_and_hosts_are_refused() {
        let cluster = cluster([vec![1, 2, 3], vec![1, 2, 5]]);
        for (groups, from, to) in
            [(&[9][..], None, 4), (&[], Some(8), 4), (&[1], Some(5), 4), (&[], Some(1), 1)]
        {
            assert!(of_move(&cluster, groups, from, to).is_err(), "{groups:?} {from:?}");
        }
    }
}
