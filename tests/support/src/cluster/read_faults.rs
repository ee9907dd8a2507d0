//! Read faults that affect one group on an otherwise healthy disk: a corrupt or unreadable entry,
//! or a snapshot that cannot be opened.
//!
//! Such a fault may stop that group's node on this process, but nothing else (W17). The fault is
//! then cleared and the node restarts on the same log, while the other groups keep running.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;
use raft::{GetEntriesContext, Storage as _};
use seawall::io::sim::{Rng, SimDisk};
use seawall::io::{Disk, File};
use seawall::raft::{Error, GroupStorage, NodeError};

use super::Sabotage;
use super::driver::{DriverKind, Pace, Status};
use super::events::{Checked, Event, Kind, Violation};
use super::nodes::{Cluster, Drive};
use crate::intercepted_disk::{InterceptedDisk, Interceptor, Op};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum What {
    /// One bit of an entry is flipped on read.
    Damage,
    /// An entry cannot be read.
    Entry,
    /// Opening a snapshot fails for lack of file descriptors.
    Snapshot,
}

/// The active read fault on a process's disk.
#[derive(Clone, Debug)]
struct ReadFault {
    group: u64,
    what: What,
    /// The files and offsets of the entry, or the name prefixes of the snapshots.
    places: Vec<(String, u64)>,
}

/// The text of the error with which a snapshot file cannot be created.
pub const FAILED_SAVE: &str = "a planned failure to save a snapshot";

/// Counts the syncs of the directory of snapshots.
#[derive(Debug, Default)]
struct SnapshotSyncs {
    count: u64,
    has_new_name: bool,
}

/// The read fault state, shared by a process and its disk.
#[derive(Debug, Default)]
pub struct ReadFaults {
    read_fault: Mutex<Option<ReadFault>>,
    /// Set while the simulation's own checks read, to suspend the fault.
    paused: Mutex<bool>,
    fails_next_save: Mutex<bool>,
    snapshot_syncs: Mutex<SnapshotSyncs>,
    /// The files and offsets of flipped bits. They outlast the process.
    pub rot: Mutex<BTreeSet<(String, u64)>>,
}

impl ReadFaults {
    /// The state for the next start of the process.
    pub fn restarted(&self) -> ReadFaults {
        ReadFaults { rot: Mutex::new(self.rot.lock().clone()), ..ReadFaults::default() }
    }

    /// The group that has a read fault, if any.
    pub fn group(&self) -> Option<u64> {
        self.read_fault.lock().as_ref().map(|read_fault| read_fault.group)
    }

    /// Whether no fault is active or planned.
    pub fn is_quiet(&self) -> bool {
        self.group().is_none() && !*self.fails_next_save.lock()
    }

    pub fn fail_next_save(&self) {
        *self.fails_next_save.lock() = true;
    }

    /// The number of syncs that have made the names of snapshots durable.
    pub fn snapshot_syncs(&self) -> u64 {
        self.snapshot_syncs.lock().count
    }

    pub fn cure(&self) {
        *self.fails_next_save.lock() = false;
        *self.read_fault.lock() = None;
    }

    /// Runs a closure with the fault suspended.
    pub fn without<T>(&self, what: impl FnOnce() -> T) -> T {
        *self.paused.lock() = true;
        let done = what();
        *self.paused.lock() = false;
        done
    }

    /// Clears the fault for bytes that are being overwritten. The file may have held an obsolete
    /// copy of the entry there.
    fn heal(&self, file: &str, bytes: Range<u64>) {
        self.rot.lock().retain(|(name, at)| name != file || !bytes.contains(at));
        if let Some(read_fault) = &mut *self.read_fault.lock() {
            read_fault.places.retain(|(name, at)| name != file || !bytes.contains(at));
        }
    }

    fn now(&self) -> Option<ReadFault> {
        self.read_fault.lock().clone().filter(|_| !*self.paused.lock())
    }
}

/// A disk wrapper that injects a process's read faults.
pub type ReadFaultDisk = InterceptedDisk<Arc<ReadFaults>>;

impl ReadFaultDisk {
    pub fn of(disk: Arc<dyn Disk>, read_faults: &Arc<ReadFaults>) -> Arc<dyn Disk> {
        InterceptedDisk::wrap(disk, Arc::clone(read_faults))
    }
}

impl Interceptor for Arc<ReadFaults> {
    fn around<T>(&self, op: Op<'_>, name: &str, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        if matches!(op, Op::Open(_))
            && let Some(ReadFault { what: What::Snapshot, places, .. }) = self.now()
            && places.iter().any(|(begin, _)| name.starts_with(begin))
        {
            return Err(io::Error::from_raw_os_error(24));
        }
        if op == Op::Create && name.contains(".snap") && std::mem::take(&mut *self.fails_next_save.lock()) {
            return Err(io::Error::other(FAILED_SAVE));
        }
        if matches!(op, Op::Rename { to } if to.ends_with(".snap")) {
            self.snapshot_syncs.lock().has_new_name = true;
        }
        call()
    }

    fn sync_directory(&self, disk: &dyn Disk) -> io::Result<()> {
        // The log's own directory is synced too, whenever a loan changes the size of the reserve.
        if disk.path().ends_with("snapshots") {
            let mut syncs = self.snapshot_syncs.lock();
            syncs.count += u64::from(std::mem::take(&mut syncs.has_new_name));
        }
        disk.sync()
    }

    fn read_at(&self, file: &dyn File, name: &str, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let n = file.read_at(buf, offset)?;
        let rot = self.rot.lock();
        let is_paused = *self.paused.lock();
        for (_, at) in rot.iter().filter(|(other, _)| other == name && !is_paused) {
            // Two bits, because one in a header would be corrected.
            if let Some(byte) = at.checked_sub(offset).and_then(|at| buf[..n].get_mut(at as usize)) {
                *byte ^= 6;
            }
        }
        let Some(ReadFault { what, places, .. }) = self.now() else { return Ok(n) };
        for (_, at) in places.iter().filter(|(other, _)| other == name) {
            let within = at.checked_sub(offset).and_then(|at| buf[..n].get_mut(at as usize));
            match (what, within) {
                (What::Damage, Some(byte)) => *byte ^= 1,
                (What::Entry, Some(_)) => return Err(io::Error::from_raw_os_error(5)),
                _ => {}
            }
        }
        Ok(n)
    }

    fn write_at(&self, file: &dyn File, name: &str, buf: &[u8], offset: u64) -> io::Result<usize> {
        let n = file.write_at(buf, offset)?;
        self.heal(name, offset..offset + n as u64);
        Ok(n)
    }
}

/// Picks an entry that the node is about to read, for its state machine or for a lagging follower.
fn needed(status: &Status, rng: &mut Rng) -> u64 {
    let to_apply = status.commit.saturating_sub(status.handed_out);
    let lagging = status.slowest_next.unwrap_or(status.last);
    if to_apply > 0 {
        status.handed_out + 1 + rng.below(to_apply)
    } else {
        lagging.min(status.last).max(status.first)
    }
}

/// The files and offsets that hold the command at `index`.
pub fn places_of_entry(disk: &SimDisk, storage: &GroupStorage, index: u64) -> Vec<(String, u64)> {
    let Ok(found) = storage.entries(index, index + 1, None, GetEntriesContext::empty(false)) else {
        return vec![];
    };
    // Each command starts with a unique number, so it can be found by its bytes.
    let Some(data) = found.first().map(|e| &e.data[..]).filter(|data| data.len() >= 64) else {
        return vec![];
    };
    let mut places = Vec::new();
    for name in disk.files().into_iter().filter(|name| name.ends_with(".seg")) {
        let bytes = disk.contents(&name).unwrap_or_default();
        let all = bytes.windows(data.len()).enumerate().filter(|(_, window)| *window == data);
        places.extend(all.map(|(at, _)| (name.clone(), at as u64)));
    }
    places
}

impl Cluster {
    /// Injects a read fault for one group on this process, or clears the active fault if there is
    /// one.
    pub(super) fn toggle_read_fault(&mut self, id: u64, group: u64) -> Checked {
        if let Some(ailing) = self.processes[&id].read_faults.group() {
            // A loop reports a read that has failed inside raft only at its next call.
            if self.mix.driver() == DriverKind::ReadyLoop {
                self.drive(id, Drive::One(ailing, Pace::NeverWait))?;
            }
            self.processes[&id].read_faults.cure();
            return Ok(());
        }
        let is_well = !self.faulty.may_fail(id) && !self.is_hung(id) && self.sabotage == Sabotage::None;
        if !is_well || self.replica(id, group).is_none() {
            return Ok(());
        }
        let what = [What::Damage, What::Entry, What::Snapshot][self.rng.below(3) as usize];
        let mut places = vec![(format!("{group:016x}-"), 0)];
        if what != What::Snapshot {
            // Restart the node, because a node reads the most right after it starts.
            self.replace(id, group)?;
            let mut rng = self.rng.clone();
            let Some(replica) = self.replica(id, group) else { return Ok(()) };
            let index = needed(&replica.driver.status(), &mut rng);
            let storage = replica.driver.storage().clone();
            places = places_of_entry(&self.processes[&id].disk, &storage, index);
        }
        if !places.is_empty() {
            *self.processes[&id].read_faults.read_fault.lock() = Some(ReadFault { group, what, places });
            self.tally.read_faults += 1;
            self.note(Event::Ails { node: id, group, what: format!("{what:?}") });
        }
        Ok(())
    }

    /// Restarts one group's node while the other nodes on its log keep running.
    pub(super) fn replace(&mut self, id: u64, group: u64) -> Checked {
        let process = self.processes.get_mut(&id).unwrap();
        match process.replace(group, &mut self.rng) {
            Ok(()) => self.check_start(id, group),
            Err(e) => Err(Violation::new(
                Kind::FaultNotIsolated,
                format!("node {id}, group {group}, started again: {e}"),
            )),
        }
    }

    /// Returns whether `error` comes from this process's injected read fault. If the fault stopped
    /// the affected node, clears it and restarts the node. Checks that no other node stopped.
    pub(super) fn is_read_fault(&mut self, id: u64, error: &NodeError) -> Checked<bool> {
        let process = self.processes.get_mut(&id).unwrap();
        let (Some(group), Some(running)) = (process.read_faults.group(), &process.running) else {
            return Ok(false);
        };
        let cause = match error {
            NodeError::Failed { cause, .. } => cause,
            other => other,
        };
        let cannot_read = matches!(
            cause,
            NodeError::Storage(Error::Log(seawall::Error::Corruption(_) | seawall::Error::Io { .. }))
        );
        let failed = running.replicas.iter().filter(|(_, replica)| replica.driver.status().has_failed);
        let failed: Vec<u64> = failed.map(|(group, _)| *group).collect();
        if !cannot_read || running.is_poisoned() || failed.iter().any(|failed| *failed != group) {
            let what =
                format!("node {id}: group {group} cannot be read, and groups {failed:?} fail: {error}");
            return Err(Violation::new(Kind::FaultNotIsolated, what));
        }
        if failed.is_empty() {
            // The error came from a purge or from sending a snapshot.
            return Ok(true);
        }
        process.read_faults.cure();
        self.tally.nodes_replaced += 1;
        self.note(Event::Replaced { node: id, group });
        self.replace(id, group).map(|()| true)
    }
}
