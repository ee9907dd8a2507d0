//! What runs while there is a handle: the drivers, the network, and the log under all groups.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use seawall::raft::RaftLog;
use tokio::sync::{mpsc, oneshot};
use tokio::time::interval;

use crate::driver::{Control, Driver, Member};
use crate::error::Error;
use crate::event::{Event, Route};
use crate::mailbox::Mailbox;
use crate::network::Network;
use crate::settings::Settings;
use crate::tasks::Tasks;
use crate::wakeups::{Wakeup, Wakeups};

/// Events that may wait for a driver. Whoever has more waits.
const EVENTS: usize = 4096;

/// How often it is looked whether segments can be freed, and the bytes after which it is worth it.
const PURGE_EVERY: Duration = Duration::from_secs(2);
const PURGE_AFTER: u64 = 16 << 20;

/// A running host. It ends when nobody has a handle on it any more, as if it were killed.
pub(crate) struct Running {
    pub(crate) id: u64,
    pub(crate) settings: Settings,
    pub(crate) network: Arc<Network>,
    pub(crate) tasks: Arc<Tasks>,
    /// `None` when the host was shut down.
    log: Mutex<Option<RaftLog>>,
    /// Held by whoever closes it.
    closing: Arc<tokio::sync::Mutex<()>>,
    drivers: Vec<Driving>,
    next_driver: AtomicUsize,
    mailboxes: Mutex<HashMap<u64, Arc<Mailbox>>>,
    /// Why segments could not be freed last.
    trouble: Arc<Mutex<Option<String>>>,
}

/// A running driver.
struct Driving {
    wakeups: Arc<Wakeups>,
    events: mpsc::Sender<Event>,
    control: mpsc::UnboundedSender<Control>,
    next_place: AtomicUsize,
}

impl Running {
    pub(crate) fn start(
        settings: Settings,
        log: RaftLog,
        network: Arc<Network>,
        tasks: Arc<Tasks>,
    ) -> Running {
        let id = network.id();
        let drivers = (0..settings.drivers).map(|_| Driving::start(id, settings, &network, &tasks)).collect();
        let trouble = Arc::default();
        tasks.spawn(purge(log.clone(), Arc::clone(&tasks), Arc::clone(&trouble)));
        Running {
            id,
            settings,
            network,
            tasks,
            log: Mutex::new(Some(log)),
            closing: Arc::default(),
            drivers,
            next_driver: AtomicUsize::new(0),
            mailboxes: Mutex::default(),
            trouble,
        }
    }

    pub(crate) fn log(&self, group: u64) -> Result<RaftLog, Error> {
        self.log.lock().clone().ok_or(Error::Stopped { group })
    }

    pub(crate) fn trouble(&self) -> Option<String> {
        self.trouble.lock().clone()
    }

    /// A place for a new group, and what wakes its driver.
    pub(crate) fn assign(&self) -> (usize, Arc<Wakeup>) {
        let driver = self.next_driver.fetch_add(1, Ordering::Relaxed) % self.drivers.len().max(1);
        let (wakeups, place) = match self.drivers.get(driver) {
            Some(driving) => {
                (Arc::clone(&driving.wakeups), driving.next_place.fetch_add(1, Ordering::Relaxed))
            }
            None => (Arc::default(), 0),
        };
        (driver, Wakeup::new(place, &wakeups))
    }

    /// Hands a group to its driver.
    pub(crate) fn add(&self, driver: usize, mailbox: &Arc<Mailbox>, member: Member) -> Result<Route, Error> {
        let group = mailbox.group();
        let driving = self.drivers.get(driver).ok_or(Error::Stopped { group })?;
        let added = driving.control.send(Control::Add(Box::new(member)));
        added.map_err(|_| Error::Stopped { group })?;
        let route = Route { driver: driving.events.clone(), place: mailbox.wakeup().place() };
        self.network.set_route(group, route.clone());
        self.mailboxes.lock().insert(group, Arc::clone(mailbox));
        Ok(route)
    }

    /// Hands leadership over, ends everything, and closes the log.
    pub(crate) async fn stop(&self) {
        let stopped: Vec<_> = self.drivers.iter().map(Driving::stop).collect();
        for driver in stopped {
            // One that is gone has stopped.
            drop(driver.await);
        }
        // Whoever stops the host too returns when the log is closed, not before.
        let closing = Arc::clone(&self.closing).lock_owned().await;
        self.tasks.end().await;
        self.end();
        let log = self.log.lock().take();
        // Closing it waits for the disk. It is open as long as the program has a handle of its own.
        let close = move || {
            drop(log);
            drop(closing);
        };
        drop(tokio::task::spawn_blocking(close).await);
    }

    fn end(&self) {
        for (group, mailbox) in self.mailboxes.lock().drain() {
            mailbox.end(&Error::Stopped { group });
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.end();
        self.tasks.abort();
    }
}

impl Driving {
    fn start(id: u64, settings: Settings, network: &Arc<Network>, tasks: &Tasks) -> Driving {
        let wakeups = Arc::new(Wakeups::default());
        let ((events, inbox), (control, controlled)) = (mpsc::channel(EVENTS), mpsc::unbounded_channel());
        let driver = Driver {
            id,
            settings,
            wakeups: Arc::clone(&wakeups),
            network: Arc::clone(network),
            own: events.clone(),
            inbox,
            control: controlled,
            places: Vec::new(),
            now: 0,
        };
        tasks.spawn(driver.run());
        Driving { wakeups, events, control, next_place: AtomicUsize::new(0) }
    }

    fn stop(&self) -> oneshot::Receiver<()> {
        let (reply, stopped) = oneshot::channel();
        drop(self.control.send(Control::Stop(reply)));
        stopped
    }
}

/// Frees segments that no group needs, as long as the host runs.
async fn purge(log: RaftLog, tasks: Arc<Tasks>, trouble: Arc<Mutex<Option<String>>>) {
    let (mut clock, mut last) = (interval(PURGE_EVERY), log.wal().next_lsn());
    loop {
        clock.tick().await;
        let next = log.wal().next_lsn();
        if next.get().saturating_sub(last.get()) < PURGE_AFTER {
            continue;
        }
        last = next;
        let log = log.clone();
        let purged = tasks.block(move || log.purge().map(drop).map_err(|e| e.to_string())).await;
        *trouble.lock() = purged.and_then(|purged| purged).err();
    }
}
