//! A log store whose log is reopened before each call. `restarted_calls` implements openraft's
//! traits for it.

use std::sync::Arc;

use openraft::RaftTypeConfig;
use seawall::groups::KeyScope;
use seawall::io::sim::{CrashStyle, FaultPlan, SimDisk};
use seawall_openraft::{GroupStore, Log, LogOptions};
use tokio::sync::{Mutex, MutexGuard};

use super::any_start::AnyStart as _;

const GROUP: u64 = 7;

/// How the log stops before it is reopened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// An orderly close.
    Closed,
    /// A power loss, which drops all unsynced data.
    PowerOff,
}

/// The restarting store. A clone shares its state and serves as its reader.
pub struct Restarted<C: RaftTypeConfig> {
    machine: Arc<Mutex<Machine<C>>>,
}

impl<C: RaftTypeConfig> Clone for Restarted<C> {
    fn clone(&self) -> Self {
        Restarted { machine: Arc::clone(&self.machine) }
    }
}

/// The simulated machine that runs the log.
pub struct Machine<C: RaftTypeConfig> {
    options: LogOptions,
    end: End,
    faults: FaultPlan,
    disk: SimDisk,
    log: Log,
    /// `None` while the log is being reopened.
    store: Option<GroupStore<C>>,
}

impl<C: RaftTypeConfig> Machine<C> {
    pub fn store(&mut self) -> &mut GroupStore<C> {
        self.store.as_mut().unwrap()
    }

    /// Makes unsynced writes durable, by syncing an unrelated record after them.
    pub async fn cover(&mut self) {
        let below = self.log.group_log().clone();
        let mut batch = below.batch();
        batch.put(KeyScope::Log, b"something", b"else").unwrap();
        tokio::task::spawn_blocking(move || below.commit(batch)).await.unwrap().unwrap();
    }
}

impl<C: RaftTypeConfig> Restarted<C> {
    /// An empty log.
    pub async fn new(options: LogOptions, end: End, faults: FaultPlan) -> Self {
        let disk = SimDisk::new();
        disk.plan(faults.clone());
        let log = options.clone().first_start(true).open_on(Arc::new(disk.clone())).unwrap();
        let store = Some(log.group(GROUP).await.unwrap());
        Restarted { machine: Arc::new(Mutex::new(Machine { options, end, faults, disk, log, store })) }
    }

    /// Reopens the log and returns the machine.
    pub async fn restart(&self) -> MutexGuard<'_, Machine<C>> {
        let mut machine = self.machine.lock().await;
        machine.store = None;
        if machine.end == End::PowerOff {
            machine.disk = machine.disk.crash(CrashStyle::LoseAll);
            machine.disk.plan(machine.faults.clone());
        } else {
            machine.log.close().await.unwrap();
        }
        machine.log = machine.options.clone().open_or_create_on(Arc::new(machine.disk.clone())).unwrap();
        machine.store = Some(machine.log.group(GROUP).await.unwrap());
        machine
    }
}
