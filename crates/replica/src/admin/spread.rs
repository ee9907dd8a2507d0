//! Chooses the hosts that get replicas in `retire` and `replicate`.

#![allow(missing_docs, clippy::missing_errors_doc)] // Not a stable API.

use std::collections::BTreeMap;

use super::cluster::{Cluster, Group, list_groups};
use super::plan::{Change, NewRole, Plan, PlanError, PlanPurpose};

struct Spreader<'a> {
    cluster: &'a Cluster,
    /// The replicas by host, after the changes so far.
    counts: BTreeMap<u64, usize>,
    changes: Vec<Change>,
    /// The groups for which no host is left.
    unplaced: Vec<u64>,
}

impl<'a> Spreader<'a> {
    fn new(cluster: &'a Cluster) -> Self {
        Spreader { cluster, counts: cluster.replica_counts(), changes: Vec::new(), unplaced: Vec::new() }
    }

    /// Plans a new voter on the host that has the fewest replicas. A learner comes first, because
    /// it has the data already. A drained host comes late, because it is about to stop, and
    /// one that is nearly full comes last.
    fn add_voter(&mut self, id: u64, group: &Group, role: NewRole) {
        let planned = self.changes.iter().rev().take_while(|change| change.group == id);
        let planned: Vec<u64> = planned.map(|change| change.to).collect();
        let can_vote = |host: &u64| {
            let joins = group.is_partition()
                && self.cluster.hosts.get(host).is_some_and(|it| it.overview.has_partitions);
            let has_replica = group.has(*host) || group.waiting().any(|waiting| waiting == *host);
            (joins || has_replica) && !group.view.voters.contains(host) && !planned.contains(host)
        };
        let cluster = self.cluster;
        let rank = |host: &u64| {
            (
                cluster.is_short_of_space(*host),
                cluster.is_drained(*host),
                !group.has(*host),
                self.counts.get(host).copied(),
            )
        };
        let Some(to) = self.cluster.hosts.keys().copied().filter(can_vote).min_by_key(rank) else {
            return self.unplaced.push(id);
        };
        *self.counts.entry(to).or_default() += usize::from(!group.has(to));
        self.changes.push(Change { group: id, to, role });
    }

    fn finish(mut self, purpose: PlanPurpose, gaps: Vec<String>) -> Result<Plan, PlanError> {
        self.unplaced.dedup();
        if !self.unplaced.is_empty() {
            return Err(PlanError::NoHostLeft(self.unplaced));
        }
        Ok(Plan { purpose, changes: self.changes, gaps, hint: None })
    }
}

pub(super) fn of_retire(cluster: &Cluster, groups: &[u64], host: u64) -> Result<Plan, PlanError> {
    let mut sizes = BTreeMap::<usize, usize>::new();
    cluster.groups.values().for_each(|group| *sizes.entry(group.view.voters.len()).or_default() += 1);
    let usual =
        sizes.into_iter().max_by_key(|(size, groups)| (size % 2, *groups)).map_or(0, |(size, _)| size);
    let mut spreader = Spreader::new(cluster);
    for &id in groups {
        let group = cluster.group(id)?;
        let voters = &group.view.voters;
        let role = NewRole::SuccessorOf(host);
        // An interrupted change has added the successor already.
        let has_successor =
            voters.len().is_multiple_of(2) && voters.len() > group.intended_voters().unwrap_or(usual);
        let staying = voters.iter().copied().filter(|voter| *voter != host);
        // A successor that is a voter already makes the change a plain removal.
        match staying.max_by_key(|voter| cluster.hosts.contains_key(voter)) {
            Some(to) if has_successor || !voters.contains(&host) => {
                spreader.changes.push(Change { group: id, to, role })
            }
            _ => spreader.add_voter(id, group, role),
        }
    }
    spreader.finish(PlanPurpose::Retire(host), Vec::new())
}

pub fn of_replicate(cluster: &Cluster, only: &[u64], voters: Option<usize>) -> Result<Plan, PlanError> {
    only.iter().try_for_each(|id| cluster.group(*id).map(drop))?;
    let mut spreader = Spreader::new(cluster);
    let mut unknown = Vec::new();
    for (&id, group) in cluster.groups.iter().filter(|(id, _)| only.is_empty() || only.contains(id)) {
        match group.view.voters.len() {
            0 => unknown.push(id),
            present => {
                let intended = voters.or(group.intended_voters()).unwrap_or(present);
                (present..intended).for_each(|_| spreader.add_voter(id, group, NewRole::Voter));
            }
        }
    }
    let gap = (!unknown.is_empty())
        .then(|| format!("not checked, because no replica runs: {}", list_groups(&unknown)));
    let mut plan = spreader.finish(PlanPurpose::Add, gap.into_iter().collect())?;
    if voters.is_none() && cluster.groups.values().all(|group| group.intended_voters().is_none()) {
        plan.hint =
            Some("no host sets `HostOptions::intended_voters`: give the number with --voters".to_owned());
    }
    let chosen = cluster.groups.iter().filter(|(id, _)| only.is_empty() || only.contains(id));
    let larger = chosen.filter(|(_, group)| voters.is_some_and(|voters| group.view.voters.len() > voters));
    let larger: Vec<u64> = larger.map(|(id, _)| *id).collect();
    if !larger.is_empty() {
        plan.hint = Some(format!(
            "more voters remain in {}, because this command removes none. Your program can, with \
             `Replica::set_members`",
            list_groups(&larger)
        ));
    }
    Ok(plan)
}
