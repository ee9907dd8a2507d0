//! A service that leaves it to `Partitions` to open, join and delete its replicas.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use parking_lot::Mutex;
use seawall_replica::admin::{AdminCall, call_directly};
use seawall_replica::{Factory, Partitions, Replica};
use tokio::sync::watch;

use super::journal::Journal;
use super::process::{Process, Service};
use crate::oracle::Incarnation;
use crate::report::{self, Property, fail};

#[derive(Default)]
pub(super) struct PartitionSet {
    partitions: watch::Sender<Option<Partitions<Journal>>>,
    /// By group, the replicas that have got their state machine, and no handle yet.
    opened: Mutex<BTreeMap<u64, Opened>>,
}

struct Opened {
    incarnation: &'static Incarnation,
    is_empty: bool,
}

struct Journals(&'static Process);

impl Factory for Journals {
    type Machine = Journal;

    fn open(&self, group: u64) -> io::Result<Journal> {
        let process = self.0;
        let service = process.service().ok_or_else(|| io::Error::other("the process is stopping"))?;
        // No id is used twice in such a run.
        let incarnation = Incarnation::first_of(group);
        let is_empty = service.log.group(group).is_none();
        if is_empty {
            report::reached("a partition starts empty");
            // A member that is removed and added again gets a new replica.
            let may_be_added = incarnation.membership().may_be_removed_after(process.id(), Duration::ZERO);
            let has_record = process.boot.volume.lock().has_recorded_deletion(group);
            if incarnation.is_retired() && has_record && !may_be_added {
                fail(Property::StaysDeleted, format!("{incarnation} has returned to {}", process.boot.site));
            }
            process.complete_addresses(&service);
        }
        process.record_start(incarnation, !is_empty);
        process.partition_set().opened.lock().insert(group, Opened { incarnation, is_empty });
        Ok(Journal::new(&process.boot, incarnation))
    }
}

impl PartitionSet {
    pub(super) fn close(&self) {
        self.partitions.send_replace(None);
    }
}

impl Process {
    /// Runs for as long as the service does.
    pub(super) async fn run_partitions(&'static self) {
        let Some(Service { host, .. }) = self.service() else { return };
        report::called("Partitions::start");
        let Ok(partitions) = Partitions::start(&host, .., Journals(self)).await else { return };
        drop(host);
        report::called("Partitions::watch");
        let mut replicas = partitions.watch();
        replicas.mark_changed();
        if self.service().is_some() {
            self.partition_set().partitions.send_replace(Some(partitions));
        }
        while replicas.changed().await.is_ok() {
            let running = replicas.borrow_and_update().clone();
            running.into_iter().for_each(|(group, replica)| self.adopt_partition(group, replica));
        }
    }

    fn adopt_partition(&'static self, group: u64, replica: Replica<Journal>) {
        let opened = self.partition_set().opened.lock().remove(&group);
        if let Some(Opened { incarnation, is_empty }) = opened {
            self.adopt(incarnation, replica, is_empty);
        }
    }

    async fn partitions(&self) -> Option<Partitions<Journal>> {
        self.partition_set().partitions.subscribe().wait_for(Option::is_some).await.ok()?.clone()
    }

    /// Returns whether the replica runs, or will be joined without a call. Otherwise the operator
    /// has stopped or deleted it, and must start it by hand.
    pub(super) async fn start_partition(&'static self, incarnation: &'static Incarnation) -> bool {
        let group = incarnation.group;
        let (Some(partitions), Some(service)) = (self.partitions().await, self.service()) else {
            return false;
        };
        report::called("Partitions::get");
        if let Some(replica) = partitions.get(group) {
            self.adopt_partition(group, replica);
        }
        report::called("Host::replicas");
        match service.host.replicas().get(&group) {
            None => {
                // The host joins only at the request of a leader that it lists.
                self.complete_addresses(&service);
                !self.boot.volume.lock().deleted.contains(&group)
            }
            Some(Err(seawall_replica::Error::Removed { .. })) => true,
            Some(_) => self.replicas.runs(incarnation),
        }
    }

    pub async fn init_new_partition(
        &self,
        incarnation: &Incarnation,
    ) -> Option<Result<bool, seawall_replica::Error>> {
        let partitions = self.partitions().await?;
        report::called("Partitions::init_new");
        Some(partitions.init_new(incarnation.group, incarnation.founders.clone()).await)
    }

    pub(super) async fn delete_partition(&'static self, group: u64) -> Result<(), seawall_replica::Error> {
        let partitions = self.partitions().await.ok_or(seawall_replica::Error::Stopped { group })?;
        report::called("Partitions::delete");
        self.boot.volume.lock().deleted.insert(group);
        if self.boot.conditions.with(|now| now.had_shortage) {
            self.boot.volume.lock().deleted_while_full.insert(group);
        }
        match self.service().filter(|_| group.is_multiple_of(2)) {
            Some(Service { host, .. }) => {
                call_directly(&host, AdminCall::Delete { group }, Duration::MAX).await.map(drop)
            }
            None => partitions.delete(group).await,
        }
    }
}
