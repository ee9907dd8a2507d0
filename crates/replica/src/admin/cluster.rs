//! The state of a cluster, merged from the answers of its hosts.

#![allow(missing_docs, clippy::missing_errors_doc, clippy::must_use_candidate)] // Not a stable API.

use std::collections::{BTreeMap, BTreeSet};

use super::client::AdminClient;
use super::overview::{HostOverview, PeerOverview, ReplicaOverview};
use crate::util::fork::fork_of;

/// The groups that a list in a message shows.
const GROUPS_SHOWN: usize = 8;

#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    #[error("no host answered:{}", .0.iter().map(|it| format!("\n  {}: {}", it.endpoint, it.error)).collect::<String>())]
    NoAnswer(Vec<SilentEndpoint>),
    #[error("the endpoints belong to different clusters: {0:?}")]
    SeveralClusters(BTreeSet<String>),
    #[error("{first} and {second} are both host {host}: name each host once")]
    DuplicateHost { host: u64, first: String, second: String },
    #[error("none of the endpoints has answered as host {0}")]
    UnknownHost(u64),
    #[error("no host that answered has a group {0}. If it has been deleted, leave it out")]
    UnknownGroup(u64),
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),
}

#[derive(Debug)]
pub struct Cluster {
    /// The hosts that have answered, by id.
    pub hosts: BTreeMap<u64, AnsweringHost>,
    pub silent: Vec<SilentEndpoint>,
    pub groups: BTreeMap<u64, Group>,
    /// By group, and then by host, the replicas that have ended with their removal.
    pub removed: BTreeMap<u64, BTreeMap<u64, ReplicaOverview>>,
}

#[derive(Debug)]
pub struct AnsweringHost {
    pub client: AdminClient,
    /// Its replicas have moved to [`Cluster::groups`].
    pub overview: HostOverview,
}

#[derive(Debug)]
pub struct SilentEndpoint {
    pub endpoint: String,
    pub error: String,
}

#[derive(Debug, Default)]
pub struct Group {
    pub leader: Option<u64>,
    /// The view of the replica that knows most, which is the leader's if that has answered.
    pub view: ReplicaOverview,
    /// By host. A host may still have a replica after it has left the group.
    pub replicas: BTreeMap<u64, ReplicaOverview>,
}

/// Text from another process, without the characters that control a terminal.
pub fn printable(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { ' ' } else { c }).collect()
}

/// Names some groups, and counts the rest.
pub fn list_groups(groups: &[u64]) -> String {
    let shown: Vec<_> = groups.iter().take(GROUPS_SHOWN).map(u64::to_string).collect();
    let rest = groups.len() - shown.len();
    let more = if rest > 0 { format!(" and {rest} more") } else { String::new() };
    format!("{} {}{more}", if groups.len() == 1 { "group" } else { "groups" }, shown.join(", "))
}

pub(super) fn have_other_ids(first: &ReplicaOverview, second: &ReplicaOverview) -> bool {
    first.cluster_id.as_ref().zip(second.cluster_id.as_ref()).is_some_and(|(first, second)| first != second)
}

impl Group {
    pub fn members(&self) -> impl Iterator<Item = u64> {
        self.view.voters.iter().chain(&self.view.learners).copied()
    }

    pub fn has(&self, host: u64) -> bool {
        self.members().any(|member| member == host)
    }

    /// Whether `Partitions` starts and deletes the group's replicas.
    pub fn is_partition(&self) -> bool {
        self.replicas.values().any(|replica| replica.is_partition)
    }

    /// The hosts whose empty replicas wait to be added.
    pub fn waiting(&self) -> impl Iterator<Item = u64> {
        let waits = |(host, replica): &(&u64, &ReplicaOverview)| {
            !self.has(**host) && replica.error.is_none() && replica.voters.is_empty() && replica.applied == 0
        };
        self.replicas.iter().filter(waits).map(|(host, _)| *host)
    }

    pub fn intended_voters(&self) -> Option<usize> {
        self.replicas.values().filter_map(|replica| replica.intended_voters).max()
    }

    /// The size of the largest replica.
    pub fn bytes(&self) -> u64 {
        self.replicas.values().map(|replica| replica.bytes).max().unwrap_or(0)
    }

    /// The hosts whose replicas are of another group with this id than [`Group::view`], or of a
    /// history that a restore has left.
    pub fn of_other_group(&self) -> Vec<u64> {
        let is_other = |(host, replica): &(&u64, &ReplicaOverview)| {
            // A member with an earlier term may only lag, unless it has a leader of its own.
            let is_apart =
                !self.has(**host) || replica.leader.is_some_and(|leader| Some(leader) != self.view.leader);
            let has_other_terms = fork_of(replica.term) != fork_of(self.view.term) && is_apart;
            !replica.voters.is_empty() && (have_other_ids(replica, &self.view) || has_other_terms)
        };
        self.replicas.iter().filter(is_other).map(|(host, _)| *host).collect()
    }

    fn choose_view(&mut self, hosts: &BTreeMap<u64, AnsweringHost>) {
        // Terms compare only within one cluster id. A second leader is usually alone.
        let support = |replica: &ReplicaOverview| {
            let same = || {
                self.replicas
                    .values()
                    .filter(|it| it.cluster_id.is_some() && it.cluster_id == replica.cluster_id)
            };
            (same().count(), same().map(|other| other.voters.len()).max())
        };
        let has_two_ids =
            self.replicas.values().any(|a| self.replicas.values().any(|b| have_other_ids(a, b)));
        let rank = |(host, replica): &(&u64, &ReplicaOverview)| {
            let support = has_two_ids.then(|| support(replica));
            (
                !replica.voters.is_empty(),
                support,
                replica.leader == Some(**host),
                replica.term,
                replica.applied,
            )
        };
        let Some((host, view)) = self.replicas.iter().max_by_key(rank) else { return };
        // A follower's word counts only if the leader itself could not be asked.
        self.leader = view.leader.filter(|leader| leader == host || !hosts.contains_key(leader));
        self.view = view.clone();
    }
}

impl Cluster {
    /// Fails if no endpoint answers, or the answers are not of one cluster.
    pub async fn ask(clients: &[AdminClient]) -> Result<Cluster, ClusterError> {
        let asking = |client: AdminClient| tokio::spawn(async move { client.overview().await });
        let answers: Vec<_> = clients.iter().cloned().map(asking).collect();
        let mut hosts = Vec::new();
        let mut silent = Vec::new();
        for (client, answer) in clients.iter().zip(answers) {
            match answer.await? {
                Ok(overview) => hosts.push(AnsweringHost { client: client.clone(), overview }),
                Err(e) => {
                    let error = printable(&e.to_string());
                    silent.push(SilentEndpoint { endpoint: client.endpoint().to_owned(), error });
                }
            }
        }
        if hosts.is_empty() {
            return Err(ClusterError::NoAnswer(silent));
        }
        Cluster::merge(hosts, silent)
    }

    pub fn merge(answers: Vec<AnsweringHost>, silent: Vec<SilentEndpoint>) -> Result<Cluster, ClusterError> {
        let names = answers.iter().map(|host| host.overview.cluster_name.clone());
        let names: BTreeSet<_> = names.filter(|name| !name.is_empty()).collect();
        if names.len() > 1 {
            return Err(ClusterError::SeveralClusters(names));
        }
        let mut hosts = BTreeMap::new();
        let mut groups = BTreeMap::<u64, Group>::new();
        let mut removed = BTreeMap::<u64, BTreeMap<_, _>>::new();
        for mut host in answers {
            let id = host.overview.id;
            for replica in std::mem::take(&mut host.overview.replicas) {
                if replica.is_removed {
                    removed.entry(replica.group).or_default().insert(id, replica);
                } else {
                    groups.entry(replica.group).or_default().replicas.insert(id, replica);
                }
            }
            let endpoint = host.client.endpoint().to_owned();
            if let Some(other) = hosts.insert(id, host) {
                let first = other.client.endpoint().to_owned();
                return Err(ClusterError::DuplicateHost { host: id, first, second: endpoint });
            }
        }
        groups.values_mut().for_each(|group| group.choose_view(&hosts));
        Ok(Cluster { hosts, silent, groups, removed })
    }

    pub fn host(&self, id: u64) -> Result<&AnsweringHost, ClusterError> {
        self.hosts.get(&id).ok_or(ClusterError::UnknownHost(id))
    }

    pub fn group(&self, id: u64) -> Result<&Group, ClusterError> {
        self.groups.get(&id).ok_or(ClusterError::UnknownGroup(id))
    }

    /// The number of replicas by host, for the hosts that have answered or are members of a group.
    pub fn replica_counts(&self) -> BTreeMap<u64, usize> {
        let mut counts: BTreeMap<_, _> = self.hosts.keys().map(|id| (*id, 0)).collect();
        self.groups.values().flat_map(Group::members).for_each(|id| *counts.entry(id).or_default() += 1);
        counts
    }

    pub fn is_short_of_space(&self, id: u64) -> bool {
        self.hosts.get(&id).is_some_and(|host| host.overview.is_short_of_space || host.overview.is_disk_full)
    }

    pub fn is_drained(&self, id: u64) -> bool {
        self.hosts.get(&id).is_some_and(|host| host.overview.is_drained)
    }

    /// Why a host, once stopped, would not return to its groups.
    pub fn restart_problem(&self, id: u64) -> Option<String> {
        let why = self.hosts.get(&id)?.overview.certificate_problem.as_ref()?;
        Some(printable(&format!("its certificate files are unusable, so do not restart it: {why}")))
    }

    pub fn led_by(&self, host: u64) -> impl Iterator<Item = u64> {
        self.groups.iter().filter(move |(_, group)| group.leader == Some(host)).map(|(id, _)| *id)
    }

    /// The address at which members reach a host.
    pub fn address(&self, id: u64) -> Option<&str> {
        let own = self.hosts.get(&id).map(|host| &*host.overview.address);
        let mut peers = self.hosts.values().flat_map(|host| &host.overview.peers);
        own.or_else(|| peers.find(|peer| peer.id == id).map(|peer| &*peer.address))
    }

    /// Why the others cannot reach a host that has not answered.
    pub fn why_down(&self, id: u64) -> Option<&str> {
        let peers = self.hosts.values().flat_map(|host| &host.overview.peers);
        peers
            .filter(|peer| peer.id == id && !self.hosts.contains_key(&id))
            .find_map(|peer| peer.error.as_deref())
    }

    /// Whether a host that has answered has a connection to host `id`.
    pub fn is_connected_to(&self, id: u64) -> bool {
        let mut peers = self.hosts.values().flat_map(|host| &host.overview.peers);
        peers.any(|peer| peer.id == id && peer.is_connected)
    }

    /// One of these hosts whose connection to host `id` has a fault.
    pub fn complainant(&self, id: u64, among: &[u64], has_fault: fn(&PeerOverview) -> bool) -> Option<u64> {
        let complains = |other: &u64| {
            let mut peers = self.hosts.get(other).into_iter().flat_map(|host| &host.overview.peers);
            peers.any(|peer| peer.id == id && has_fault(peer))
        };
        among.iter().copied().find(complains)
    }

    /// A host that can change a group: a member that runs it, preferably the leader, and `leaving`
    /// only as a last resort.
    pub fn agent(&self, group: &Group, leaving: Option<u64>) -> Option<&AdminClient> {
        let running =
            group.replicas.iter().filter(|(id, replica)| group.has(**id) && !replica.voters.is_empty());
        let (id, _) = running.max_by_key(|(id, replica)| {
            (replica.defect.is_none(), Some(**id) != leaving, Some(**id) == group.leader)
        })?;
        self.hosts.get(id).map(|host| &host.client)
    }
}
