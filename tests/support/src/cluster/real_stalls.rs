//! Disks that stall under logs with threads. Meanwhile no call may block that promises not to, and
//! afterwards the wakers alone must get every waiting write done.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::task::Wake;
use std::time::{Duration, Instant};

use seawall::Batch;
use seawall::io::sim::CrashStyle;

use super::driver::Pace;
use super::events::{Checked, Kind, Violation};
use super::nodes::{Cluster, Drive};
use super::plan::flip;
use super::process::Process;
use super::ready_loop::LoopDriver;

/// A step that takes this long is blocked, even on a busy machine.
const LIMIT: Duration = Duration::from_secs(30);

/// The calls after a stall at which a power failure is checked.
const CRASH_POINTS: usize = 6;

/// Whether a driver's waker was woken.
#[derive(Debug, Default)]
pub struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::SeqCst);
    }
}

/// Ends all stalls when a step does not return. Its thread ends when it is dropped.
pub struct Watchdog {
    steps: mpsc::Sender<()>,
    has_fired: Arc<AtomicBool>,
}

impl Watchdog {
    pub fn over<'a>(processes: impl Iterator<Item = &'a Process>) -> Watchdog {
        let gates: Vec<_> = processes.map(|process| Arc::clone(&process.gate)).collect();
        let (steps, seen) = mpsc::channel();
        let has_fired = Arc::new(AtomicBool::new(false));
        let fired = Arc::clone(&has_fired);
        std::thread::spawn(move || {
            loop {
                match seen.recv_timeout(LIMIT) {
                    Ok(()) => {}
                    Err(RecvTimeoutError::Disconnected) => return,
                    Err(RecvTimeoutError::Timeout) => {
                        fired.store(true, Ordering::SeqCst);
                        gates.iter().for_each(|gate| gate.open());
                    }
                }
            }
        });
        Watchdog { steps, has_fired }
    }
}

impl Cluster {
    /// Takes a step under the watchdog, if the episode has one.
    pub(super) fn watched(&mut self, step: fn(&mut Cluster) -> Checked) -> Checked {
        let Some(watchdog) = &self.watchdog else { return step(self) };
        watchdog.steps.send(()).unwrap();
        let has_fired = Arc::clone(&watchdog.has_fired);
        step(self)?;
        if has_fired.load(Ordering::SeqCst) {
            return Err(Violation::new(Kind::Blocked, "a call has waited for a stalled disk"));
        }
        self.hangs.take_ended(self.now).into_iter().try_for_each(|id| self.resume(id))
    }

    pub(super) fn stall_for_real(&mut self, id: u64) -> Checked {
        // Both drivers wait for the disk while they store a snapshot.
        self.drive(id, Drive::All(Pace::Wait))?;
        let Some(running) = &self.processes[&id].running else { return Ok(()) };
        if running.replicas.values().any(|replica| replica.driver.status().is_installing) || self.is_hung(id)
        {
            return Ok(());
        }
        self.hang(id);
        if flip(&mut self.rng) {
            self.fill_buffer(id);
        }
        Ok(())
    }

    /// Lets other records take the buffer of a stalled log, so that not even a commit index fits.
    fn fill_buffer(&self, id: u64) {
        let running = self.processes[&id].running.as_ref().unwrap();
        // A log with records and no group is another program's.
        if running.replicas.is_empty() {
            return;
        }
        let wal = running.log.wal();
        for bytes in [1000, 1] {
            let mut filler = Batch::new();
            filler.push(vec![0; bytes]);
            while matches!(crate::raw_records::try_submit(wal, &filler), Ok(Some(_))) {}
        }
    }

    /// Lets the logs of an episode that has ended close.
    pub(super) fn end_stalls(&mut self) {
        for process in self.processes.values_mut() {
            process.gate.open();
            process.setup.has_threads = false;
        }
    }

    /// Ends a stall, and from then on drives only the groups whose wakers are woken.
    fn resume(&mut self, id: u64) -> Checked {
        let groups: Vec<u64> =
            self.processes[&id].running.as_ref().unwrap().replicas.keys().copied().collect();
        for &group in &groups {
            self.replica(id, group).unwrap().woken.0.store(true, Ordering::SeqCst);
        }
        self.drive_woken(id, &groups)?;
        self.processes[&id].disk.keep_history();
        self.processes[&id].gate.open();
        let deadline = Instant::now() + LIMIT / 2;
        while let Some(group) =
            groups.iter().find(|group| self.replica(id, **group).unwrap().driver.is_writing())
        {
            if Instant::now() > deadline {
                return Err(Violation::new(Kind::Blocked, format!("node {id}, group {group} is not woken")));
            }
            std::thread::sleep(Duration::from_micros(200));
            self.drive_woken(id, &groups)?;
        }
        self.check_power_failures(id)
    }

    /// Checks what a power failure would have left while the postponed writes were made.
    fn check_power_failures(&mut self, id: u64) -> Checked {
        let process = &self.processes[&id];
        for call in process.disk.history().into_iter().take(CRASH_POINTS) {
            let left = process.disk.before(call).unwrap().crash(CrashStyle::KeepAll);
            let unreadable = |e| Violation::new(Kind::Forgotten, format!("node {id}, call {call}: {e}"));
            let log = process.setup.open(id, &left).map_err(unreadable)?;
            for group in log.groups() {
                self.oracle.facts(group).check_order_of_writes(id, &log.group(group).unwrap())?;
            }
        }
        Ok(())
    }

    fn drive_woken(&mut self, id: u64, groups: &[u64]) -> Checked {
        for &group in groups {
            let replica = self.replica(id, group).unwrap();
            if replica.woken.0.swap(false, Ordering::SeqCst) {
                // The power can fail after any batch, if the next one does not fit into its block.
                replica.driver.as_loop().into_iter().for_each(LoopDriver::submit_once);
                let storage = replica.driver.storage().clone();
                self.oracle.facts(group).check_order_of_writes(id, &storage)?;
                let replica = self.replica(id, group).unwrap();
                let handout = match replica.driver.as_loop() {
                    Some(driver) => driver.take_all_without_waiting(),
                    None => replica.driver.drive(Pace::NeverWait),
                };
                self.absorb(id, vec![handout], Drive::One(group, Pace::NeverWait))?;
            }
        }
        Ok(())
    }
}
