//! The state of a cluster, merged from the answers of its hosts.

use std::collections::{BTreeMap, BTreeSet};

use seawall_replica::admin::{AdminClient, HostOverview, ReplicaOverview};

use crate::failure::Failure;

pub(super) struct Cluster {
    /// The hosts that have answered, by id.
    pub(super) hosts: BTreeMap<u64, AnsweringHost>,
    pub(super) silent: Vec<SilentEndpoint>,
    pub(super) groups: BTreeMap<u64, Group>,
    /// By group, the hosts that still store a replica which has ended with its removal.
    pub(super) removed: BTreeMap<u64, Vec<u64>>,
}

pub(super) struct AnsweringHost {
    pub(super) client: AdminClient,
    /// Its replicas have moved to [`Cluster::groups`].
    pub(super) overview: HostOverview,
}

pub(super) struct SilentEndpoint {
    pub(super) endpoint: String,
    pub(super) error: String,
}

#[derive(Default)]
pub(super) struct Group {
    pub(super) leader: Option<u64>,
    /// The view of the replica that knows most, which is the leader's if that has answered.
    pub(super) view: ReplicaOverview,
    /// By host. A host may still have a replica after it has left the group.
    pub(super) replicas: BTreeMap<u64, ReplicaOverview>,
}

/// Text from another process, without the characters that control a terminal.
pub(super) fn printable(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { ' ' } else { c }).collect()
}

impl Group {
    pub(super) fn members(&self) -> impl Iterator<Item = u64> {
        self.view.voters.iter().chain(&self.view.learners).copied()
    }

    pub(super) fn has(&self, host: u64) -> bool {
        self.members().any(|member| member == host)
    }

    fn choose_view(&mut self, hosts: &BTreeMap<u64, AnsweringHost>) {
        let rank = |(host, replica): &(&u64, &ReplicaOverview)| {
            (!replica.voters.is_empty(), replica.leader == Some(**host), replica.term, replica.applied)
        };
        let Some((host, view)) = self.replicas.iter().max_by_key(rank) else { return };
        // A follower's word counts only if the leader itself could not be asked.
        self.leader = view.leader.filter(|leader| leader == host || !hosts.contains_key(leader));
        self.view = view.clone();
    }
}

impl Cluster {
    /// Fails if no endpoint answers, or the answers are not of one cluster.
    pub(super) async fn ask(clients: &[AdminClient]) -> Result<Cluster, Failure> {
        let asking = |client: AdminClient| tokio::spawn(async move { client.overview().await });
        let answers: Vec<_> = clients.iter().cloned().map(asking).collect();
        let mut hosts = Vec::new();
        let mut silent = Vec::new();
        for (client, answer) in clients.iter().zip(answers) {
            match answer.await.map_err(std::io::Error::from)? {
                Ok(overview) => hosts.push(AnsweringHost { client: client.clone(), overview }),
                Err(e) => {
                    let error = printable(&e.to_string());
                    silent.push(SilentEndpoint { endpoint: client.endpoint().to_owned(), error });
                }
            }
        }
        if hosts.is_empty() {
            let reasons: String =
                silent.iter().map(|it| format!("\n  {}: {}", it.endpoint, it.error)).collect();
            return Err(Failure::Undone(format!("no host answered:{reasons}")));
        }
        Cluster::merge(hosts, silent)
    }

    pub(super) fn merge(
        answers: Vec<AnsweringHost>,
        silent: Vec<SilentEndpoint>,
    ) -> Result<Cluster, Failure> {
        let names = answers.iter().map(|host| host.overview.cluster_name.clone());
        let names: BTreeSet<_> = names.filter(|name| !name.is_empty()).collect();
        if names.len() > 1 {
            return Err(Failure::Undone(format!("the endpoints belong to different clusters: {names:?}")));
        }
        let mut hosts = BTreeMap::new();
        let mut groups = BTreeMap::<u64, Group>::new();
        let mut removed = BTreeMap::<u64, Vec<u64>>::new();
        for mut host in answers {
            let id = host.overview.id;
            for replica in std::mem::take(&mut host.overview.replicas) {
                if replica.is_removed {
                    removed.entry(replica.group).or_default().push(id);
                } else {
                    groups.entry(replica.group).or_default().replicas.insert(id, replica);
                }
            }
            let endpoint = host.client.endpoint().to_owned();
            if let Some(other) = hosts.insert(id, host) {
                let other = other.client.endpoint();
                return Err(Failure::Undone(format!(
                    "{other} and {endpoint} are both host {id}: name each host once"
                )));
            }
        }
        groups.values_mut().for_each(|group| group.choose_view(&hosts));
        Ok(Cluster { hosts, silent, groups, removed })
    }

    pub(super) fn host(&self, id: u64) -> Result<&AnsweringHost, Failure> {
        self.hosts
            .get(&id)
            .ok_or_else(|| Failure::Undone(format!("none of the endpoints has answered as host {id}")))
    }

    pub(super) fn group(&self, id: u64) -> Result<&Group, Failure> {
        self.groups.get(&id).ok_or_else(|| Failure::Undone(format!("no host that answered has a group {id}")))
    }

    /// The number of replicas by host, for the hosts that have answered or are members of a group.
    pub(super) fn replica_counts(&self) -> BTreeMap<u64, usize> {
        let mut counts: BTreeMap<_, _> = self.hosts.keys().map(|id| (*id, 0)).collect();
        self.groups.values().flat_map(Group::members).for_each(|id| *counts.entry(id).or_default() += 1);
        counts
    }

    pub(super) fn is_drained(&self, id: u64) -> bool {
        self.hosts.get(&id).is_some_and(|host| host.overview.is_drained)
    }

    /// Why a host, once stopped, would not return to its groups.
    pub(super) fn restart_problem(&self, id: u64) -> Option<String> {
        let why = self.hosts.get(&id)?.overview.certificate_problem.as_ref()?;
        Some(printable(&format!("its certificate files are unusable, so do not restart it: {why}")))
    }

    pub(super) fn led_by(&self, host: u64) -> impl Iterator<Item = u64> {
        self.groups.iter().filter(move |(_, group)| group.leader == Some(host)).map(|(id, _)| *id)
    }

    /// The address at which members reach a host.
    pub(super) fn address(&self, id: u64) -> Option<&str> {
        let own = self.hosts.get(&id).map(|host| &*host.overview.address);
        let mut peers = self.hosts.values().flat_map(|host| &host.overview.peers);
        own.or_else(|| peers.find(|peer| peer.id == id).map(|peer| &*peer.address))
    }

    /// Why the others cannot reach a host that has not answered.
    pub(super) fn why_down(&self, id: u64) -> Option<&str> {
        let peers = self.hosts.values().flat_map(|host| &host.overview.peers);
        peers
            .filter(|peer| peer.id == id && !self.hosts.contains_key(&id))
            .find_map(|peer| peer.error.as_deref())
    }

    /// A host that can change a group: a member that runs it, preferably the leader, and `leaving`
    /// only as a last resort.
    pub(super) fn agent(&self, group: &Group, leaving: Option<u64>) -> Option<&AdminClient> {
        let running =
            group.replicas.iter().filter(|(id, replica)| group.has(**id) && !replica.voters.is_empty());
        let (id, _) = running.max_by_key(|(id, replica)| {
            (replica.defect.is_none(), Some(**id) != leaving, Some(**id) == group.leader)
        })?;
        self.hosts.get(id).map(|host| &host.client)
    }
}
