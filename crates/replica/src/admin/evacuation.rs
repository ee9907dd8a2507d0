//! Decides the rounds in which `seawall cluster replace` and `retire` empty a host. The caller
//! makes the moves, asks the hosts again, and passes their answers and the time.
//!
//! A partition that is being founded may have the host among its first voters, although no replica
//! shows that yet. An application may also have chosen the voters of a partition, and found it only
//! after the foundings that are under way. So the host is empty only if all of these steps find no
//! replica on it:
//!
//! ```text
//!   moves ──> await the foundings ──> pause ──> await the foundings ──> done
//!     ^_______________|_________________|_______________|   a group has the host
//! ```

#![allow(missing_docs, clippy::missing_errors_doc, clippy::must_use_candidate)] // Not a stable API.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use super::cluster::{Cluster, Group, list_groups};
use super::overview::ReplicaOverview;
use super::plan::{self, Change, Plan, PlanError};
use super::spread;
use crate::identity::FIRST_ENTRIES;

/// An application may never stop creating partitions on the host.
const MAX_MOVE_ROUNDS: usize = 5;

/// An abandoned founding looks like one that is under way, so a wait ends when none has finished
/// for this long.
const MAX_TIME_WITHOUT_PROGRESS: Duration = Duration::from_secs(10);

/// The time for an application to begin the foundings whose voters it has chosen already.
const FOUNDING_PAUSE: Duration = Duration::from_secs(2);

/// The longest time until the others notice that a host has lost power. A founding that names the
/// host waits for it that long, and leaves no trace meanwhile.
const FAILURE_DETECTION_TIME: Duration = Duration::from_secs(15);

/// Where the replicas go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewHosts {
    One(u64),
    /// The hosts that have the fewest.
    Emptiest,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Next {
    /// Make all these changes, or else stop.
    Move(Vec<Change>),
    Wait,
    /// The host is a member of no group.
    Done,
}

/// Why the host is not known to be empty.
#[derive(Debug, thiserror::Error)]
pub enum EvacuationError {
    #[error("new partitions still appear on host {host}: stop your program from naming it as a voter")]
    StillAppearing { host: u64, changes: Vec<Change> },
    #[error("host {host} is still a member of {}: run the command again", list_groups(.groups))]
    StillMember { host: u64, groups: Vec<u64> },
    #[error(
        "host {host} may be a member of {}, whose members no replica knows. Let the founding finish, start a \
         replica, or delete the group, and run the command again",
        list_groups(.groups)
    )]
    UnknownMembers { host: u64, groups: Vec<u64> },
    #[error(
        "hosts {unasked:?} did not answer, and may share groups with host {host}: add their endpoints, and run \
         the command again"
    )]
    Unasked { host: u64, unasked: Vec<u64> },
    #[error(
        "host {host} is running but did not answer, and may have the only copy of a group: add its endpoint, and \
         run the command again"
    )]
    RunningUnasked { host: u64 },
    #[error(transparent)]
    Plan(#[from] PlanError),
}

#[derive(Clone, Copy, Debug)]
enum EvacuationPhase {
    Moved,
    FirstWait,
    Pause { until: Instant },
    LastWait,
}

#[derive(Debug)]
pub struct Evacuation {
    host: u64,
    destination: NewHosts,
    phase: EvacuationPhase,
    rounds: usize,
    /// The host has listed its groups, even if it has stopped since.
    was_asked: bool,
    /// From then on, no founding waits for the host.
    unblocked_at: Instant,
    /// A lagging replica may still show the host in these. A second plan for such a group could
    /// choose another successor, and leave it behind as a learner.
    moved: BTreeSet<u64>,
    awaited: BTreeSet<u64>,
    progressed_at: Instant,
    /// The groups that were awaited in vain.
    stalled: BTreeSet<u64>,
}

/// Whether a partition has not had its first leader yet. Groups outside `Partitions` may wait for
/// an operator instead.
fn is_being_founded(group: &Group) -> bool {
    let is_new = |replica: &ReplicaOverview| replica.error.is_none() && replica.applied <= FIRST_ENTRIES;
    group.is_partition() && group.leader.is_none() && group.replicas.values().all(is_new)
}

fn groups_where(cluster: &Cluster, holds: impl Fn(u64, &Group) -> bool) -> Vec<u64> {
    cluster.groups.iter().filter(|(id, group)| holds(**id, group)).map(|(id, _)| *id).collect()
}

impl Evacuation {
    /// Returns the plan of the first round too.
    pub fn begin(
        cluster: &Cluster,
        host: u64,
        destination: NewHosts,
        now: Instant,
    ) -> Result<(Evacuation, Plan), PlanError> {
        match destination {
            NewHosts::One(new) => plan::check_hosts(cluster, Some(host), new)?,
            NewHosts::Emptiest => plan::check_known(cluster, host)?,
        }
        let was_asked = cluster.hosts.contains_key(&host);
        let is_unnoticed = !was_asked && (cluster.why_down(host).is_none() || cluster.is_connected_to(host));
        let mut evacuation = Evacuation {
            host,
            destination,
            phase: EvacuationPhase::Moved,
            rounds: 0,
            was_asked,
            unblocked_at: if is_unnoticed { now + FAILURE_DETECTION_TIME } else { now },
            moved: BTreeSet::new(),
            awaited: BTreeSet::new(),
            progressed_at: now,
            stalled: BTreeSet::new(),
        };
        let mut plan = evacuation.plan_round(cluster, evacuation.due(cluster))?;
        if !was_asked {
            plan.hint = Some(format!(
                "host {host} did not answer, so a group whose only copy is there was not seen. Keep its disk until \
                 `status` counts all your groups; `seawall groups DIR` lists those on it"
            ));
        }
        Ok((evacuation, plan))
    }

    /// Call it once all changes so far are made.
    pub fn next(&mut self, cluster: &Cluster, now: Instant) -> Result<Next, EvacuationError> {
        if matches!(self.phase, EvacuationPhase::Moved) {
            self.begin_wait(cluster, now);
            self.phase = EvacuationPhase::FirstWait;
        }
        self.update_wait(cluster, now);
        if !self.awaited.is_empty() {
            return Ok(Next::Wait);
        }

        let due = self.due(cluster);
        if !due.is_empty() {
            let changes = self.plan_round(cluster, due)?.changes;
            if self.rounds > MAX_MOVE_ROUNDS {
                return Err(EvacuationError::StillAppearing { host: self.host, changes });
            }
            return Ok(Next::Move(changes));
        }

        match self.phase {
            EvacuationPhase::Moved | EvacuationPhase::FirstWait => {
                self.phase = EvacuationPhase::Pause { until: now.max(self.unblocked_at) + FOUNDING_PAUSE }
            }
            EvacuationPhase::Pause { until } if now < until => {}
            EvacuationPhase::Pause { .. } => {
                self.begin_wait(cluster, now);
                self.phase = EvacuationPhase::LastWait;
                return self.next(cluster, now);
            }
            // Later foundings may never end, so only those that show the host are awaited.
            EvacuationPhase::LastWait if self.is_in_later_founding(cluster) => self.begin_wait(cluster, now),
            EvacuationPhase::LastWait => {
                self.check_empty(cluster)?;
                return Ok(Next::Done);
            }
        }
        Ok(Next::Wait)
    }

    fn is_unsettled(&self, id: u64, group: &Group) -> bool {
        let is_move_unseen = self.moved.contains(&id) && group.has(self.host);
        (is_being_founded(group) || is_move_unseen) && !self.stalled.contains(&id)
    }

    fn begin_wait(&mut self, cluster: &Cluster, now: Instant) {
        self.awaited = BTreeSet::from_iter(groups_where(cluster, |id, group| self.is_unsettled(id, group)));
        self.progressed_at = now;
    }

    fn update_wait(&mut self, cluster: &Cluster, now: Instant) {
        let remaining =
            groups_where(cluster, |id, group| self.awaited.contains(&id) && self.is_unsettled(id, group));
        if remaining.len() < self.awaited.len() {
            self.awaited = BTreeSet::from_iter(remaining);
            self.progressed_at = now;
        } else if now >= self.progressed_at + MAX_TIME_WITHOUT_PROGRESS {
            self.stalled.append(&mut self.awaited);
        }
    }

    /// The groups to move now.
    fn due(&self, cluster: &Cluster) -> Vec<u64> {
        groups_where(cluster, |id, group| {
            group.has(self.host) && !self.moved.contains(&id) && !self.is_unsettled(id, group)
        })
    }

    fn plan_round(&mut self, cluster: &Cluster, groups: Vec<u64>) -> Result<Plan, PlanError> {
        let plan = match self.destination {
            NewHosts::One(new) => plan::of_replace(&groups, self.host, new),
            NewHosts::Emptiest => spread::of_retire(cluster, &groups, self.host)?,
        };
        self.moved.extend(groups);
        self.rounds += 1;
        self.phase = EvacuationPhase::Moved;
        Ok(plan)
    }

    fn is_in_later_founding(&self, cluster: &Cluster) -> bool {
        let shows_host = |group: &Group| group.has(self.host) || group.replicas.contains_key(&self.host);
        cluster.groups.iter().any(|(id, group)| self.is_unsettled(*id, group) && shows_host(group))
    }

    fn check_empty(&self, cluster: &Cluster) -> Result<(), EvacuationError> {
        let host = self.host;
        let groups = groups_where(cluster, |_, group| group.has(host));
        if !groups.is_empty() {
            return Err(EvacuationError::StillMember { host, groups });
        }

        // A host that answers shows all its groups. Otherwise only their other members do.
        let has_answered = cluster.hosts.contains_key(&host);
        let groups = groups_where(cluster, |id, group| {
            let awaits_operator = !group.is_partition() && group.replicas.values().all(|it| it.awaits_init);
            let is_unknown =
                group.view.voters.is_empty() && !awaits_operator && !self.is_unsettled(id, group);
            is_unknown && (!has_answered || group.replicas.contains_key(&host))
        });
        if !groups.is_empty() {
            return Err(EvacuationError::UnknownMembers { host, groups });
        }

        let is_unasked = |id: &u64| {
            let may_be_up = !cluster.hosts.contains_key(id) && cluster.why_down(*id).is_none();
            may_be_up && self.destination != NewHosts::One(*id)
        };
        let unasked: Vec<u64> = cluster.replica_counts().into_keys().filter(is_unasked).collect();
        if !has_answered && !unasked.is_empty() {
            return Err(EvacuationError::Unasked { host, unasked });
        }

        // The pause has outlasted every connection to a host that was dead at the start.
        if !self.was_asked && !has_answered && cluster.is_connected_to(host) {
            return Err(EvacuationError::RunningUnasked { host });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::admin::cluster::AnsweringHost;
    use crate::admin::overview::PeerOverview;
    use crate::admin::{AdminClient, HostOverview};

    /// Only host 1 answers. It leads groups 1, 2 and so on, which are being founded if they have no
    /// voters.
    fn cluster(voters: &[&[u64]]) -> Cluster {
        let replica = |(group, voters): (u64, &&[u64])| ReplicaOverview {
            group,
            is_partition: true,
            voters: voters.to_vec(),
            leader: voters.first().copied(),
            ..ReplicaOverview::default()
        };
        let replicas = (1..).zip(voters).map(replica).collect();
        let overview = HostOverview { id: 1, replicas, ..HostOverview::default() };
        let answer = AnsweringHost { client: AdminClient::new("unused"), overview };
        Cluster::merge(vec![answer], Vec::new()).unwrap()
    }

    /// The first decision other than a wait, after host 3 has replaced host 2 in group 1. The hosts
    /// are asked each second, and the last of their `answers` lasts.
    fn decision(answers: &[&[&[u64]]]) -> Result<Next, EvacuationError> {
        let began = Instant::now();
        let (mut evacuation, _) = Evacuation::begin(&cluster(&[&[1, 2]]), 2, NewHosts::One(3), began)?;
        for second in 0..60 {
            let cluster = cluster(answers[second.min(answers.len() - 1)]);
            match evacuation.next(&cluster, began + Duration::from_secs(second as u64))? {
                Next::Wait => {}
                next => return Ok(next),
            }
        }
        Ok(Next::Wait)
    }

    #[test]
    fn a_founding_that_has_waited_for_the_silent_host_is_moved_too() {
        let mut answers: Vec<&[&[u64]]> = vec![&[&[1, 3]]; 11];
        answers.push(&[&[1, 3], &[]]);
        answers.push(&[&[1, 3], &[1, 2]]);
        assert_eq!(decision(&answers).unwrap(), Next::Move(plan::of_replace(&[2], 2, 3).changes));
    }

    /// The last decision about host 2, which has left all known groups, if host 1 stays connected
    /// to it for this long. Host 3 cannot reach it.
    fn decision_if_connected_for(seconds: u64) -> Result<Next, EvacuationError> {
        let cluster_at = |second: u64| {
            let connected = PeerOverview {
                id: 2,
                address: "host 2".to_owned(),
                error: None,
                is_connected: second < seconds,
                is_silent: false,
                is_congested: false,
                is_former: false,
            };
            let error = Some("refused".to_owned());
            let refused = PeerOverview { error, is_connected: false, ..connected.clone() };
            let answer = |id, peer| AnsweringHost {
                client: AdminClient::new("unused"),
                overview: HostOverview { id, peers: vec![peer], ..HostOverview::default() },
            };
            Cluster::merge(vec![answer(1, connected), answer(3, refused)], Vec::new()).unwrap()
        };
        let began = Instant::now();
        let (mut evacuation, _) = Evacuation::begin(&cluster_at(0), 2, NewHosts::One(3), began)?;
        for second in 0..60 {
            match evacuation.next(&cluster_at(second), began + Duration::from_secs(second))? {
                Next::Wait => {}
                next => return Ok(next),
            }
        }
        Ok(Next::Wait)
    }

    #[test]
    fn a_host_that_did_not_answer_is_called_empty_only_if_it_is_dead() {
        assert_eq!(decision_if_connected_for(0).unwrap(), Next::Done);
        assert_eq!(decision_if_connected_for(FAILURE_DETECTION_TIME.as_secs()).unwrap(), Next::Done);
        assert_matches!(decision_if_connected_for(60), Err(EvacuationError::RunningUnasked { host: 2 }));
    }

    #[test]
    fn a_lagging_answer_does_not_repeat_a_move() {
        assert_eq!(decision(&[&[&[1, 2, 3]], &[&[1, 3]]]).unwrap(), Next::Done);
    }

    #[test]
    fn a_host_that_may_have_a_replica_is_not_called_empty() {
        assert_matches!(decision(&[&[&[1, 2, 3]]]), Err(EvacuationError::StillMember { .. }));
        assert_matches!(decision(&[&[&[1, 3], &[]]]), Err(EvacuationError::UnknownMembers { .. }));
        assert_matches!(decision(&[&[&[1, 3], &[1, 4]]]), Err(EvacuationError::Unasked { .. }));
    }
}
