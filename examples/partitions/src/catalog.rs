//! The state machine of the metadata group: the topics, and the hosts' addresses for clients.

use std::collections::BTreeMap;
use std::ops::Range;

use seawall_replica::{InMemory, Json};
use serde::{Deserialize, Serialize};

/// The id of the metadata group. The partitions have the ids from 1 on.
pub(crate) const GROUP: u64 = 0;

pub(crate) const COPIES: usize = 3;

/// The limits of each partition. Without one, it keeps all messages.
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Retention {
    pub(crate) retain_bytes: Option<u64>,
    pub(crate) retain_seconds: Option<u64>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Topic {
    pub(crate) partitions: Range<u64>,
    pub(crate) retention: Retention,
    /// The hosts on which the partitions begin. The operator may move them later.
    first_hosts: Vec<u64>,
    /// The hosts that have seen the partitions founded. After the first, none may found them again.
    created_on: Vec<u64>,
}

impl Topic {
    pub(crate) fn first_voters(&self, partition: u64) -> Vec<u64> {
        let hosts = self.first_hosts.iter().copied();
        let start = partition as usize % hosts.len().max(1);
        hosts.clone().cycle().skip(start).take(COPIES.min(hosts.len())).collect()
    }

    pub(crate) fn is_created(&self) -> bool {
        !self.created_on.is_empty()
    }

    pub(crate) fn awaits(&self, host: u64) -> bool {
        self.first_hosts.contains(&host) && !self.created_on.contains(&host)
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Change {
    /// Does nothing if the topic exists.
    CreateTopic {
        name: String,
        partitions: u64,
        retention: Retention,
        hosts: Vec<u64>,
    },
    /// Names the topic by its first partition, because its name may have been reused.
    Created {
        first_partition: u64,
        host: u64,
    },
    SetRetention {
        name: String,
        retention: Retention,
    },
    DeleteTopic {
        name: String,
    },
    SetHttpAddress {
        host: u64,
        address: String,
    },
}

impl Json for Change {}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Catalog {
    pub(crate) topics: BTreeMap<String, Topic>,
    /// The id of a deleted partition is never used again.
    last_partition: u64,
    pub(crate) http_addresses: BTreeMap<u64, String>,
}

impl Json for Catalog {}

impl Catalog {
    pub(crate) fn is_deleted(&self, partition: u64) -> bool {
        let is_listed = self.topics.values().any(|topic| topic.partitions.contains(&partition));
        partition <= self.last_partition && !is_listed
    }

    fn apply(&mut self, change: Change) {
        match change {
            Change::CreateTopic { name, .. } if self.topics.contains_key(&name) => {}
            Change::CreateTopic { name, partitions, retention, hosts } => {
                let first = self.last_partition + 1;
                self.last_partition += partitions;
                let partitions = first..first + partitions;
                let topic = Topic { partitions, retention, first_hosts: hosts, created_on: Vec::new() };
                self.topics.insert(name, topic);
            }
            Change::Created { first_partition, host } => {
                let topic = self.topics.values_mut().find(|topic| topic.partitions.start == first_partition);
                if let Some(topic) = topic.filter(|topic| topic.awaits(host)) {
                    topic.created_on.push(host);
                }
            }
            Change::SetRetention { name, retention } => {
                if let Some(topic) = self.topics.get_mut(&name) {
                    topic.retention = retention;
                }
            }
            Change::DeleteTopic { name } => drop(self.topics.remove(&name)),
            Change::SetHttpAddress { host, address } => drop(self.http_addresses.insert(host, address)),
        }
    }
}

pub(crate) type Metadata = InMemory<Catalog, Change, ()>;

pub(crate) fn empty() -> Metadata {
    InMemory::new(Catalog::default(), Catalog::apply)
}
