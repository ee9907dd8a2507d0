//! A task that drives the Raft nodes of many groups. All their writes in one turn (one iteration of
//! the loop below) go into one batch with one sync.
//!
//! ```text
//!   loop:  wakeup, event or tick ──> prepare the woken groups ──> drive_all ──> act on the outputs
//! ```
//!
//! The driver owns its nodes, and never waits for anything but its next input.

use std::sync::Arc;
use std::time::Duration;

use seawall::raft::{Driven, drive_all};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{MissedTickBehavior, interval};

use crate::driver_events::{Event, Route};
use crate::driver_wakeups::{Wakeup, Wakeups};
use crate::error::Error;
use crate::host_context::Context;
use crate::raft_member::Member;

/// The capacity of a driver's inbox. Senders wait when it is full.
const INBOX: usize = 4096;

/// The maximum number of events that are handled before the nodes are driven.
const EVENTS_PER_TURN: usize = 512;

enum Control {
    Add(Box<Member>),
    /// Stop all members and exit. The reply comes after the nodes are dropped.
    Stop(oneshot::Sender<()>),
}

/// The host's handle on a driver.
pub(crate) struct DriverHandle {
    wakeups: Arc<Wakeups>,
    events: mpsc::Sender<Event>,
    control: mpsc::UnboundedSender<Control>,
}

struct Driver {
    wakeups: Arc<Wakeups>,
    inbox: mpsc::Receiver<Event>,
    control: mpsc::UnboundedReceiver<Control>,
    /// This host's member of each group, indexed by slot. A slot is never reused, so a late event
    /// cannot reach another group.
    slots: Vec<Option<Box<Member>>>,
    /// Ticks since the start.
    now: u64,
    /// The callers of [`DriverHandle::stop`].
    stoppers: Vec<oneshot::Sender<()>>,
}

impl DriverHandle {
    pub(crate) fn start(context: &Context) -> DriverHandle {
        let wakeups = Arc::new(Wakeups::default());
        let ((events, inbox), (sender, control)) = (mpsc::channel(INBOX), mpsc::unbounded_channel());
        let driver = Driver {
            wakeups: Arc::clone(&wakeups),
            inbox,
            control,
            slots: Vec::new(),
            now: 0,
            stoppers: Vec::new(),
        };
        context.tasks.spawn(driver.run(context.settings.tick));
        DriverHandle { wakeups, events, control: sender }
    }

    /// The route for events to the group that will be added at `slot`, and the handle that wakes
    /// the driver for that group.
    pub(crate) fn address(&self, slot: usize) -> (Route, Arc<Wakeup>) {
        (Route::new(self.events.clone(), slot), Wakeup::new(slot, &self.wakeups))
    }

    /// Returns false if the driver has stopped.
    pub(crate) fn add(&self, member: Box<Member>) -> bool {
        self.control.send(Control::Add(member)).is_ok()
    }

    /// The receiver completes when the driver has exited.
    pub(crate) fn stop(&self) -> oneshot::Receiver<()> {
        let (reply, stopped) = oneshot::channel();
        drop(self.control.send(Control::Stop(reply)));
        stopped
    }
}

impl Driver {
    async fn run(mut self, tick: Duration) {
        let mut clock = interval(tick);
        // Do not make up for missed ticks: after a pause of this process, a burst of ticks would
        // make the peers look silent.
        clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut events = Vec::with_capacity(EVENTS_PER_TURN);
        while self.stoppers.is_empty() || !self.slots.iter().flatten().all(|member| member.can_stop()) {
            let mut control = None;
            tokio::select! {
                () = self.wakeups.wait() => {}
                _ = self.inbox.recv_many(&mut events, EVENTS_PER_TURN) => {}
                first = self.control.recv() => match first {
                    Some(first) => control = Some(first),
                    None => return,
                },
                _ = clock.tick() => {
                    self.now += 1;
                    self.slots.iter_mut().flatten().for_each(|member| member.tick(self.now));
                }
            }
            // Clients that were just answered are likely to propose again. Let them run first, so
            // that their proposals share one sync.
            tokio::task::yield_now().await;
            // A group is added before any event for it is sent, so control messages come first.
            while let Some(next) = control.take().or_else(|| self.control.try_recv().ok()) {
                self.obey(next);
            }
            for event in events.drain(..) {
                if let Some(Some(member)) = self.slots.get_mut(event.slot) {
                    member.handle(event.kind);
                }
            }
            self.turn();
        }
        for member in self.slots.drain(..).flatten() {
            member.mailbox().end(&Error::Stopped { group: member.mailbox().group() });
        }
        for stopper in self.stoppers {
            // The caller may be gone.
            stopper.send(()).ok();
        }
    }

    fn obey(&mut self, control: Control) {
        match control {
            Control::Add(mut member) => {
                let wakeup = member.mailbox().wakeup();
                let slot = wakeup.slot();
                // A wakeup that came while the group's entry in `slots` was still empty has been
                // discarded, so wake the group again.
                wakeup.clear();
                wakeup.wake_driver();
                member.set_clock(self.now);
                if !self.stoppers.is_empty() {
                    member.begin_stop();
                }
                self.slots.resize_with(self.slots.len().max(slot + 1), || None);
                self.put(member);
            }
            Control::Stop(reply) => {
                self.slots.iter_mut().flatten().for_each(|member| member.begin_stop());
                self.stoppers.push(reply);
            }
        }
    }

    fn put(&mut self, member: Box<Member>) {
        if let Some(slot) = self.slots.get_mut(member.mailbox().wakeup().slot()) {
            *slot = Some(member);
        }
    }

    /// Drives the groups that were woken.
    fn turn(&mut self) {
        let woken = self.wakeups.take().into_iter();
        let mut members: Vec<_> =
            woken.filter_map(|slot| self.slots.get_mut(slot).and_then(Option::take)).collect();
        for member in &mut members {
            member.mailbox().wakeup().clear();
            member.prepare();
        }
        let Driven { outputs, failed, .. } = drive_all(members.iter_mut().map(|member| member.node_mut()));
        let mut outputs = outputs.into_iter().peekable();
        for mut member in members {
            let group = member.mailbox().group();
            // The outputs are in the order in which the nodes were driven, which is that of this
            // loop.
            member.finish(outputs.next_if(|output| output.group == group));
            if let Some((_, e)) = failed.iter().find(|(failed, _)| *failed == group) {
                member.mailbox().fail(e.to_string());
            }
            // When the whole host stops, every member keeps voting until all can stop.
            if self.stoppers.is_empty() && member.can_stop() {
                member.mailbox().end(&Error::Stopped { group });
            }
            if !member.mailbox().has_ended() {
                self.put(member);
            }
        }
    }
}
