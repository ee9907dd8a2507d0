//! Starts, stops and deletes the replicas of a process.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use seawall::raft::raft::Storage as _;
use seawall::raft::{Error as StoreError, NodeError};
use seawall_replica::{Error, Replica};
use tokio::sync::OwnedMutexGuard;

use super::journal::Journal;
use super::process::{Process, Service};
use super::{Ending, Handle};
use crate::environment::network::Site;
use crate::oracle::Incarnation;
use crate::report::{self, Property, fail, note};

#[derive(Default)]
struct Slot {
    /// Held during a call that starts, stops or deletes the group. A cancelled call releases it
    /// early, so such calls overlap only in the ways that cancellation allows.
    busy: Arc<tokio::sync::Mutex<()>>,
    handle: Option<Handle>,
    /// The reason why the last replica has ended, or did not start.
    ending: Option<Ending>,
    /// Whether `ending` is that of a replica that ran.
    has_run: bool,
}

/// The replicas of a process, by group.
#[derive(Default)]
pub struct Replicas(Mutex<BTreeMap<u64, Slot>>);

impl Replicas {
    /// Only for the process's own tasks, which may be the last to drop the handle.
    pub fn handle(&self, group: u64) -> Option<Handle> {
        self.0.lock().get(&group)?.handle.clone()
    }

    pub fn runs(&self, incarnation: &Incarnation) -> bool {
        let slots = self.0.lock();
        let handle = slots.get(&incarnation.group).and_then(|slot| slot.handle.as_ref());
        handle.is_some_and(|handle| handle.incarnation.number == incarnation.number)
    }

    pub fn leads(&self, group: u64) -> bool {
        report::called("Replica::is_leader");
        self.0
            .lock()
            .get(&group)
            .and_then(|slot| slot.handle.as_ref())
            .is_some_and(|it| it.replica.is_leader())
    }

    /// Whether a replica leads as its group's only voter.
    pub fn leads_alone(&self, group: u64) -> bool {
        let slots = self.0.lock();
        let handle = slots.get(&group).and_then(|slot| slot.handle.as_ref());
        handle.is_some_and(|it| it.replica.is_leader() && it.replica.watch().borrow().voters.len() == 1)
    }

    pub fn knows_no_members(&self, group: u64) -> bool {
        let slots = self.0.lock();
        let handle = slots.get(&group).and_then(|slot| slot.handle.as_ref());
        handle.is_some_and(|handle| handle.replica.watch().borrow().voters.is_empty())
    }

    pub fn ending(&self, group: u64) -> Option<Ending> {
        self.0.lock().get(&group)?.ending.clone()
    }

    /// Whether the last replica of a group ended while it ran, rather than at its start.
    pub fn has_failed(&self, group: u64) -> bool {
        self.0.lock().get(&group).is_some_and(|slot| slot.has_run)
    }

    pub(super) fn ended(&self, handle: &Handle, why: Ending) {
        let mut slots = self.0.lock();
        let slot = slots.entry(handle.incarnation.group).or_default();
        if slot.handle.take_if(|current| current.proposer == handle.proposer).is_some() {
            slot.ending = Some(why);
            slot.has_run = true;
        }
    }

    pub(super) fn forget_all(&self) {
        let slots = std::mem::take(&mut *self.0.lock());
        drop(slots);
    }

    fn set(&self, group: u64, replica: Result<Handle, Ending>) {
        let mut slots = self.0.lock();
        let slot = slots.entry(group).or_default();
        slot.ending = replica.as_ref().err().cloned();
        slot.has_run = false;
        slot.handle = replica.ok();
    }

    async fn lock(&self, group: u64) -> OwnedMutexGuard<()> {
        let busy = Arc::clone(&self.0.lock().entry(group).or_default().busy);
        busy.lock_owned().await
    }
}

impl Process {
    /// Starts all groups of the host at once, and deletes those that it should not have.
    pub(super) async fn start_replicas(&'static self) {
        let Some(service) = self.service() else { return };
        for &incarnation in &self.boot.groups {
            self.spawn(async move { _ = self.start_replica(incarnation).await });
        }
        for group in service.log.groups() {
            let is_unplaced = self.boot.groups.iter().all(|incarnation| incarnation.group != group);
            if is_unplaced && !self.is_left_to_partitions(&service, group) {
                self.spawn(async move { _ = self.delete_unplaced(group).await });
            }
        }
    }

    /// Returns whether the replica runs.
    pub async fn start_replica(&'static self, incarnation: &'static Incarnation) -> bool {
        let group = incarnation.group;
        let _busy = self.replicas.lock(group).await;
        let Some(service) = self.service() else { return false };
        if self.replicas.runs(incarnation) || !incarnation.is_placed_on(self.id()) {
            return self.replicas.runs(incarnation);
        }
        if self.boot.scenario.uses_partitions && self.start_partition(incarnation).await {
            return true;
        }
        let is_stale =
            self.stored_incarnation(&service, group).is_some_and(|old| old.number != incarnation.number);
        if is_stale && !self.delete(&service, group).await {
            return false;
        }
        let is_empty = service.log.group(group).is_none();
        if is_empty {
            self.complete_addresses(&service);
        }
        self.record_start(incarnation, !is_empty);
        report::called("Host::open");
        match service.host.open(group, Journal::new(&self.boot, incarnation)).await {
            Ok(replica) => {
                self.adopt(incarnation, replica, is_empty);
                true
            }
            Err(_) if self.replicas.runs(incarnation) => true,
            Err(e) => {
                report::called("Host::failure");
                self.replicas
                    .set(group, Err(Ending { error: e.clone(), reason: service.host.failure(group) }));
                note(format_args!("{} cannot start {incarnation}: {e}", self.boot.site));
                self.empty_database_if_ahead(group, &e);
                // After a cancelled start, the group may run without a handle.
                service.host.stop_group(group).await;
                false
            }
        }
    }

    /// The guide's remedy for a database that has applied entries of a corrupt last block, or of a
    /// replica whose cancelled deletion has finished during the start, which then creates an empty
    /// replica.
    fn empty_database_if_ahead(&self, group: u64, error: &Error) {
        let Error::Storage(NodeError::Storage(StoreError::AppliedOutOfRange { index, highest, .. })) = error
        else {
            return;
        };
        let mut volume = self.boot.volume.lock();
        let is_deleted = *highest == 0 && volume.being_deleted.remove(&group);
        if index > highest && (volume.has_rotten_tail || is_deleted) {
            volume.databases.remove(&group);
        }
    }

    /// Takes a replica that has just started.
    pub(super) fn adopt(
        &'static self,
        incarnation: &'static Incarnation,
        replica: Replica<Journal>,
        is_empty: bool,
    ) {
        let handle = Handle::new(&self.boot, incarnation, replica, is_empty);
        self.replicas.set(incarnation.group, Ok(handle.clone()));
        incarnation.placement().unstarted.remove(&self.id());
        self.spawn(self.watch_replica(handle));
    }

    async fn watch_replica(&'static self, handle: Handle) {
        self.replicas.ended(
            &handle,
            handle.watch(|index| self.service()?.log.group(handle.incarnation.group)?.term(index).ok()).await,
        );
        if !handle.await_outcomes(Duration::from_secs(3)).await {
            let what =
                format!("{} has ended on {}, and a command still waits", handle.incarnation, self.boot.site);
            fail(Property::CallsReturn, what);
        }
    }

    /// Opens a group whose replica was deleted, without emptying its durable state machine.
    pub async fn open_with_database(&'static self, incarnation: &'static Incarnation) -> Option<Error> {
        let service = self.service()?;
        let journal = Journal::new(&self.boot, incarnation);
        service.host.open(incarnation.group, journal).await.err()
    }

    /// An empty replica has no stored addresses, so the operator gives the host all of them.
    pub fn complete_addresses(&self, service: &Service) {
        let neglected = std::mem::take(&mut self.boot.volume.lock().neglected_addresses);
        for (member, address) in
            self.boot.addresses.iter().filter(|(member, _)| neglected.contains_key(member))
        {
            service.host.set_address(*member, address);
        }
    }

    pub(super) fn record_start(&self, incarnation: &Incarnation, has_data: bool) {
        let mut volume = self.boot.volume.lock();
        volume.incarnations.insert(incarnation.group, incarnation.number);
        if !has_data {
            volume.databases.remove(&incarnation.group);
            volume.being_deleted.remove(&incarnation.group);
        }
        // A clone runs beside its member, which keeps its own volume.
        if matches!(self.boot.site, Site::Clone(_)) {
            return;
        }
        incarnation.history().start(self.id(), volume.id, has_data);
        let is_first = incarnation.placement().unstarted.remove(&self.id());
        // A founding by a majority may leave this replica out of its registry.
        let is_needed = !incarnation.placement().is_founded_by_majority;
        if is_first && is_needed && !incarnation.placement().is_founded {
            incarnation.membership().start_first(self.id(), volume.id);
        } else {
            incarnation.membership().start(self.id(), volume.id, has_data);
        }
    }

    fn stored_incarnation(&self, service: &Service, group: u64) -> Option<&'static Incarnation> {
        service.log.group(group)?;
        Some(Incarnation::numbered(self.boot.volume.lock().incarnations[&group]))
    }

    pub async fn stop_replica(&'static self, group: u64) {
        let _busy = self.replicas.lock(group).await;
        if let Some(service) = self.service() {
            self.replicas.set(group, Err(Ending::stopped(group)));
            report::called("Host::stop_group");
            service.host.stop_group(group).await;
        }
    }

    /// Whether `Partitions` must delete a replica by itself, because this host has left the group.
    fn is_left_to_partitions(&self, service: &Service, group: u64) -> bool {
        let has_left =
            |stored: &Incarnation| !stored.is_retired() && !stored.membership().newest().has(self.id());
        self.boot.scenario.uses_partitions && self.stored_incarnation(service, group).is_some_and(has_left)
    }

    /// Deletes a group unless it is placed on this host. Returns whether the log lacks it now.
    pub async fn delete_unplaced(&'static self, group: u64) -> bool {
        let _busy = self.replicas.lock(group).await;
        let Some(service) = self.service() else { return false };
        if self.is_left_to_partitions(&service, group)
            && !matches!(service.host.replicas().get(&group), Some(Err(Error::Stopped { .. })))
        {
            return false;
        }
        match self.stored_incarnation(&service, group) {
            Some(stored) => !stored.is_placed_on(self.id()) && self.delete(&service, group).await,
            None => true,
        }
    }

    /// Deletes a group even if it is placed on this host. Returns whether the log lacks it now.
    pub async fn delete_replica(&'static self, group: u64) -> bool {
        let _busy = self.replicas.lock(group).await;
        let Some(service) = self.service() else { return false };
        self.delete(&service, group).await
    }

    async fn delete_group(&'static self, service: &Service, group: u64) -> Result<(), Error> {
        if self.boot.scenario.uses_partitions {
            return self.delete_partition(group).await;
        }
        report::called("Host::delete_group");
        service.host.delete_group(group).await
    }

    async fn delete(&'static self, service: &Service, group: u64) -> bool {
        let Some(stored) = self.stored_incarnation(service, group) else {
            // `Partitions` has deleted it first, and its last error asks for nothing more.
            self.replicas.set(group, Err(Ending::stopped(group)));
            return true;
        };
        let running = self.replicas.handle(group);
        if running.is_none() && !self.boot.scenario.uses_partitions {
            // The replica replays its log, which may be that of an abandoned history.
            if !matches!(self.boot.site, Site::Clone(_)) {
                let volume = self.boot.volume.lock().id;
                stored.history().start(self.id(), volume, true);
            }
            // Only a group that has been started can be deleted. It may be running already.
            drop(service.host.open(group, Journal::new(&self.boot, stored)).await);
        }
        let was_running = match &running {
            Some(handle) => handle.replica.status().await.is_ok(),
            None => false,
        };
        self.replicas.set(group, Err(Ending::stopped(group)));
        // A reserved replica has only its id to lose, which even an interrupted deletion takes.
        let is_empty = service.log.group(group).is_some_and(|storage| storage.recovered().last_index == 0);
        if is_empty && matches!(self.boot.site, Site::Host(_)) {
            stored.membership().start(self.id(), self.boot.volume.lock().id, false);
        }
        self.boot.volume.lock().being_deleted.insert(group);
        let Err(e) = self.delete_group(service, group).await else {
            self.boot.volume.lock().impersonates.remove(&group);
            return true;
        };
        note(format_args!("{} cannot delete {stored}: {e}", self.boot.site));
        if let Some(handle) = running.filter(|_| was_running && e.had_no_effect())
            && let Err(Error::Stopped { .. }) = handle.replica.status().await
        {
            fail(Property::NoEffect, format!("`delete_group` has stopped {stored}, but says: {e}"));
        }
        false
    }
}
