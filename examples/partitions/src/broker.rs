//! One host of the broker. It makes its partitions match the catalog of topics.

use std::time::Duration;

use seawall::streams::Keep;
use seawall_replica::{Error, Host, Partitions, Replica, StreamState};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::Fallible;
use crate::catalog::{self, Catalog, Change, Metadata, Retention, Topic};

/// The interval of retention, and of further attempts after an error.
const ROUND: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(crate) struct Broker {
    pub(crate) host: Host,
    pub(crate) metadata: Replica<Metadata>,
    pub(crate) partitions: Partitions<StreamState>,
}

impl Broker {
    pub(crate) async fn start(host: &Host) -> Result<Broker, Error> {
        // An empty replica waits for its leader, or for `seawall cluster init` or `add`.
        let metadata = host.open(catalog::GROUP, catalog::empty()).await?;
        // Opens the partitions that the log has, joins those that add this host, and deletes those
        // that remove it.
        let partitions = Partitions::start(host, 1.., |_| StreamState::new()).await?;
        Ok(Broker { host: host.clone(), metadata, partitions })
    }

    /// Founds the metadata group, and creates a first topic. Both steps can be repeated.
    pub(crate) async fn found_cluster(&self, partitions: u64) -> Result<(), Error> {
        while let Err(e) = self.host.init(catalog::GROUP, [1, 2, 3]).await {
            if !e.is_transient() {
                return Err(e);
            }
        }
        loop {
            let (name, retention) = ("default".to_owned(), Retention::default());
            let change = Change::CreateTopic { name, partitions, retention, hosts: vec![1, 2, 3] };
            match self.metadata.propose(change).await {
                Err(e) if e.is_transient() => sleep(ROUND).await,
                done => return done,
            }
        }
    }

    /// Returns when the host has been retired, or its replica of the metadata has ended otherwise.
    pub(crate) async fn follow_catalog(&self, http_address: &str) -> Result<(), Error> {
        loop {
            // A stale catalog could make a host with a new disk create a partition a second time.
            match self.metadata.read(|metadata| metadata.state.clone()).await {
                Ok(catalog) => {
                    if let Err(e) = self.match_catalog(&catalog, http_address).await {
                        eprintln!("trying again: {e}");
                    }
                    let change = self.metadata.wait_for(|now| (now.state != catalog).then_some(()));
                    // The next read reports an error.
                    drop(timeout(ROUND, change).await);
                }
                Err(e) if e.is_transient() => sleep(ROUND).await,
                Err(Error::Removed { .. }) => return self.host.delete_group(catalog::GROUP).await,
                Err(e) => return Err(e),
            }
        }
    }

    async fn match_catalog(&self, catalog: &Catalog, http_address: &str) -> Fallible<()> {
        let host = self.host.id();
        // Deletions come first, because the other steps may need the space.
        let stored = self.host.replicas().into_keys().filter(|group| *group != catalog::GROUP);
        for partition in stored.filter(|partition| catalog.is_deleted(*partition)) {
            self.partitions.delete(partition).await?;
        }
        if catalog.http_addresses.get(&host).is_none_or(|known| known != http_address) {
            self.metadata.propose(Change::SetHttpAddress { host, address: http_address.to_owned() }).await?;
        }
        for topic in catalog.topics.values() {
            self.apply_retention(topic).await?;
        }
        // This comes last, because it fails while most of a partition's first voters are down.
        // One topic that fails must not hold up the others.
        let mut creating = JoinSet::new();
        for topic in catalog.topics.values().filter(|topic| !topic.is_created() && topic.awaits(host)) {
            creating.spawn(self.clone().create_partitions(topic.clone()));
        }
        creating.join_all().await.into_iter().collect()
    }

    /// The catalog shows that the ids are new, so a host that is down need not be asked.
    async fn create_partitions(self, topic: Topic) -> Fallible<()> {
        let mut creating = JoinSet::new();
        for partition in topic.partitions.clone() {
            let partitions = self.partitions.clone();
            let voters = topic.first_voters(partition);
            creating.spawn(async move { partitions.init_new(partition, voters).await });
        }
        creating.join_all().await.into_iter().collect::<Result<Vec<_>, _>>()?;
        let created = Change::Created { first_partition: topic.partitions.start, host: self.host.id() };
        Ok(self.metadata.propose(created).await?)
    }

    /// Trims the partitions that this host leads.
    async fn apply_retention(&self, topic: &Topic) -> Result<(), Error> {
        let Retention { retain_bytes, retain_seconds } = topic.retention;
        let keep = retain_bytes.into_iter().fold(Keep::all(), Keep::about);
        let keep = retain_seconds.map(Duration::from_secs).into_iter().fold(keep, Keep::for_at_most);
        let replicas = topic.partitions.clone().filter_map(|partition| self.partitions.get(partition));
        for replica in replicas.filter(|replica| replica.is_leader() && keep != Keep::all()) {
            replica.stream().trim(keep).await?;
        }
        Ok(())
    }
}
