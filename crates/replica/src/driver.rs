//! A task that drives the Raft nodes of many groups. All their writes in one turn (one iteration of
//! the loop below) go into one batch with one sync.
//!
//! ```text
//!   loop:  wakeup, event or tick ──> prepare the woken groups ──> drive_all ──> act on the outputs
//! ```
//!
//! Buffers cross between tasks, and not messages. A connection hands over the frames of one read
//! together, and the frames of a turn go to each peer's connection together at its end.
//!
//! The driver owns its nodes, and never waits for anything but its next input. A tick skips the
//! [quiescent](crate::member::quiescence) members, apart from a few that are checked in rotation,
//! and all of them when a peer or the log has changed.
//!
//! The members get their ticks in a *sweep*, a few in each turn, and each turn handles many more
//! messages than that. So a host with more awake groups than it can serve slows their timers down,
//! instead of spending its time on heartbeats and elections that time out.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::ops::Range;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use seawall::Condition;
use seawall::raft::{Driven, drive_all};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{MissedTickBehavior, interval, sleep};

use crate::error::Error;
use crate::mailbox::inbox::{EventBatch, Inbox, InboxSender, inbox};
use crate::mailbox::route::{Event, Route};
use crate::mailbox::wakeup::{Wakeup, Wakeups};
use crate::member::Member;
use crate::member::driver_clock::DriverClock;
use crate::member::notice_timer::NoticeTimer;
use crate::network::Network;

/// After this many events, the nodes are driven before further batches are handled.
const EVENTS_PER_TURN: usize = 1024;

/// The number of groups that a tick checks even if they are quiescent. The checks serve slow
/// timers, such as those of gauges and digests.
const CHECKS_PER_TICK: usize = 32;

enum DriverCommand {
    Add(Box<Member>),
    /// Stop all members and exit. The reply comes after the nodes are dropped.
    Stop(oneshot::Sender<()>),
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct LogCondition {
    /// The log is stalled, poisoned or closed.
    is_unusable: bool,
    corrupt_ranges: usize,
}

/// The members that get a tick.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Scope {
    Awake,
    All,
}

struct Sweep {
    next_slot: usize,
    /// The slots whose members get a tick even if they are quiescent.
    checked: Range<usize>,
}

/// The host's handle on a driver.
pub(crate) struct DriverHandle {
    wakeups: Arc<Wakeups>,
    events: InboxSender<Event>,
    control: mpsc::UnboundedSender<DriverCommand>,
}

struct Driver {
    network: Arc<Network>,
    wakeups: Arc<Wakeups>,
    inbox: Inbox<Event>,
    control: mpsc::UnboundedReceiver<DriverCommand>,
    /// This host's member of each group, indexed by slot. A slot is never reused, so a late event
    /// cannot reach another group.
    slots: Vec<Option<Box<Member>>>,
    /// By slot, whether the member was neither quiescent nor parked after its last turn. A sweep
    /// thus does not touch the memory of the others.
    awake: Vec<bool>,
    /// The slots that have had an event or a tick since the last turn. A slot may be repeated.
    woken: Vec<usize>,
    /// A buffer that is empty between turns.
    #[allow(clippy::vec_box)] // A member is too large to be moved.
    in_turn: Vec<Box<Member>>,
    commands: Vec<crate::mailbox::wakeup::BareCommand>,
    clock: DriverClock,
    /// The first slot that the next tick checks even if it is quiescent.
    next_check: usize,
    sweep: Option<Sweep>,
    /// The sweep for the ticks that have passed since the present one began.
    next_sweep: Option<Scope>,
    /// As of the last tick.
    log_condition: LogCondition,
    notices: NoticeTimer,
    /// Whether the last turn had more than one group, or more than one entry in progress.
    has_concurrent_work: bool,
    /// The callers of [`DriverHandle::stop`].
    stoppers: Vec<oneshot::Sender<()>>,
}

impl DriverHandle {
    pub(crate) fn start(network: &Arc<Network>, number: usize) -> DriverHandle {
        let context = network.context();
        let wakeups = Arc::new(Wakeups::default());
        let (events, inbox) = inbox();
        let (sender, control) = mpsc::unbounded_channel();
        let driver = Driver {
            network: Arc::clone(network),
            wakeups: Arc::clone(&wakeups),
            inbox,
            control,
            slots: Vec::new(),
            awake: Vec::new(),
            woken: Vec::new(),
            in_turn: Vec::new(),
            commands: Vec::new(),
            clock: DriverClock::new(Arc::clone(network), number),
            next_check: 0,
            sweep: None,
            next_sweep: None,
            log_condition: LogCondition::default(),
            notices: NoticeTimer::new(context.settings.tick),
            has_concurrent_work: false,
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
        self.control.send(DriverCommand::Add(member)).is_ok()
    }

    /// The receiver completes when the driver has exited.
    pub(crate) fn stop(&self) -> oneshot::Receiver<()> {
        let (reply, stopped) = oneshot::channel();
        drop(self.control.send(DriverCommand::Stop(reply)));
        stopped
    }
}

impl Driver {
    async fn run(mut self, tick: Duration) {
        let mut ticks = interval(tick);
        // Do not make up for missed ticks: after a pause of this process, a burst of ticks would
        // make the peers look silent.
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut batches = Vec::new();
        let mut notices_due = std::pin::pin!(sleep(Duration::ZERO));
        while self.stoppers.is_empty() || !self.slots.iter().flatten().all(|member| member.can_stop()) {
            let mut control = None;
            let is_sweeping = self.sweep.is_some() || self.next_sweep.is_some();
            tokio::select! {
                () = self.wakeups.wait() => {}
                Some(batch) = self.inbox.recv() => batches.push(batch),
                first = self.control.recv() => match first {
                    Some(first) => control = Some(first),
                    None => return,
                },
                _ = ticks.tick() => self.tick(),
                () = &mut notices_due, if self.notices.next_check().is_some() => self.send_notices(),
                () = std::future::ready(()), if is_sweeping => {}
            }
            // `select!` chooses at random. With long turns, a tick that waited for its choice would
            // make this host look silent.
            if poll_fn(|task| Poll::Ready(ticks.poll_tick(task))).await.is_ready() {
                self.tick();
            }
            // Clients that were just answered are likely to propose again. Let them run first, so
            // that their proposals share one sync. A lone client would only pay for the system
            // call.
            if self.has_concurrent_work || is_sweeping {
                tokio::task::yield_now().await;
            }
            self.fill_from_inbox(&mut batches);
            // A group is added before any event for it is sent, so control messages come first.
            while let Some(next) = control.take().or_else(|| self.control.try_recv().ok()) {
                self.obey(next);
            }
            for batch in batches.drain(..) {
                let mut events = batch.events.into_iter();
                while let Some(event) = events.next() {
                    if let Some(Some(next)) = events.as_slice().first().and_then(|next| self.slots.get(next.slot)) {
                        prefetch(next);
                    }
                    self.handle(event);
                }
            }
            self.continue_sweep();
            self.turn();
            self.start_elections();
            if let Some(check) = self.notices.next_check().filter(|check| *check != notices_due.deadline()) {
                notices_due.as_mut().reset(check);
            }
        }
        for member in self.slots.drain(..).flatten() {
            member.mailbox().end(&Error::Stopped { group: member.mailbox().group() });
        }
        self.network.flush();
        for stopper in self.stoppers {
            // The caller may be gone.
            stopper.send(()).ok();
        }
    }

    fn fill_from_inbox(&mut self, batches: &mut Vec<EventBatch<Event>>) {
        let mut count: usize = batches.iter().map(|batch| batch.events.len()).sum();
        while count < EVENTS_PER_TURN
            && let Ok(batch) = self.inbox.try_recv()
        {
            count += batch.events.len();
            batches.push(batch);
        }
    }

    fn handle(&mut self, event: Event) {
        // A refused append makes the follower reject all later ones, and the leader repeat them.
        let member = self.slots.get(event.slot).and_then(Option::as_ref);
        if member.is_some_and(|member| member.needs_turn_before(&event.kind)) {
            self.turn();
        }
        if let Some(Some(member)) = self.slots.get_mut(event.slot) {
            member.set_clock(&self.clock);
            member.handle(event.kind, event.sender);
            self.woken.push(event.slot);
        }
    }

    fn tick(&mut self) {
        let has_peer_changed = self.clock.tick();
        let condition = self.read_log_condition();
        if condition.is_unusable || !self.stoppers.is_empty() {
            self.network.context().balancer.set_unready();
        }
        let has_log_changed = std::mem::replace(&mut self.log_condition, condition) != condition;
        let scope = if has_log_changed || has_peer_changed { Scope::All } else { Scope::Awake };
        self.next_sweep = self.next_sweep.max(Some(scope));
    }

    fn begin_sweep(&mut self) -> Option<Sweep> {
        if self.next_sweep.take()? == Scope::All {
            return Some(Sweep { next_slot: 0, checked: 0..usize::MAX });
        }
        // The slots of replicas that have ended stay empty, and must not slow the rotation down.
        let mut occupied =
            self.slots.iter().enumerate().skip(self.next_check).filter(|(_, slot)| slot.is_some());
        let end = occupied.nth(CHECKS_PER_TICK).map_or(self.slots.len(), |(slot, _)| slot);
        let checked = self.next_check..end;
        self.next_check = if checked.end < self.slots.len() { checked.end } else { 0 };
        Some(Sweep { next_slot: 0, checked })
    }

    fn continue_sweep(&mut self) {
        let Some(sweep) = self.sweep.take().or_else(|| self.begin_sweep()) else { return };
        let mut ticks_left = self.network.context().settings.limits.ticks_per_turn;
        for (slot, member) in self.slots.iter_mut().enumerate().skip(sweep.next_slot) {
            if ticks_left == 0 {
                self.sweep = Some(Sweep { next_slot: slot, ..sweep });
                return;
            }
            if let Some(member) = member
                && (sweep.checked.contains(&slot) || self.awake.get(slot) == Some(&true))
            {
                member.set_clock(&self.clock);
                member.tick(&mut self.clock);
                self.woken.push(slot);
                ticks_left -= 1;
            }
        }
    }

    fn start_elections(&mut self) {
        while let Some(candidate) = self.clock.next_candidate() {
            if let Some(Some(member)) = self.slots.get_mut(candidate.slot)
                && member.is_parked_in(candidate.pool)
            {
                member.set_clock(&self.clock);
                member.unpark(&mut self.clock);
            }
        }
    }

    fn read_log_condition(&mut self) -> LogCondition {
        let Some(member) = self.slots.iter_mut().flatten().next() else { return LogCondition::default() };
        let log = member.node_mut().storage().log();
        let health = log.wal().health();
        let is_stalled = matches!(health.condition(), Condition::Poisoned(_) | Condition::Busy(_));
        LogCondition {
            is_unusable: is_stalled || log.wal().is_closed(),
            corrupt_ranges: health.unreadable.len(),
        }
    }

    fn send_notices(&mut self) {
        for slot in self.notices.take_due() {
            if let Some(Some(member)) = self.slots.get_mut(slot) {
                member.outbox().send_notices();
            }
        }
    }

    fn obey(&mut self, control: DriverCommand) {
        match control {
            DriverCommand::Add(mut member) => {
                let wakeup = member.mailbox().wakeup();
                let slot = wakeup.slot();
                // A wakeup that came while the group's entry in `slots` was still empty has been
                // discarded, so wake the group again.
                wakeup.wake_driver();
                member.set_clock(&self.clock);
                if !self.stoppers.is_empty() {
                    member.begin_stop();
                }
                self.slots.resize_with(self.slots.len().max(slot + 1), || None);
                self.awake.resize(self.slots.len(), false);
                self.put(member);
            }
            DriverCommand::Stop(reply) => {
                for member in self.slots.iter_mut().flatten() {
                    member.set_clock(&self.clock);
                    member.begin_stop();
                }
                self.stoppers.push(reply);
            }
        }
    }

    fn put(&mut self, member: Box<Member>) {
        let slot = member.slot();
        if let (Some(slot), Some(is_awake)) = (self.slots.get_mut(slot), self.awake.get_mut(slot)) {
            *is_awake = !(member.is_quiescent() || member.is_parked());
            *slot = Some(member);
        }
    }

    /// Drives the groups that were woken.
    fn turn(&mut self) {
        if seawall::without('s') {
            self.wakeups.take_commands(&mut self.commands);
            for (slot, command, reply) in self.commands.drain(..) {
                if let Some(Some(member)) = self.slots.get_mut(slot) {
                    member.propose_bare(command, reply);
                    self.woken.push(slot);
                }
            }
        }
        self.wakeups.take(&mut self.woken);
        let mut members = std::mem::take(&mut self.in_turn);
        members.extend(self.woken.drain(..).filter_map(|slot| self.slots.get_mut(slot)?.take()));
        let mut rest = members.iter_mut();
        while let Some(member) = rest.next() {
            if let Some(next) = rest.as_slice().first() {
                prefetch(next);
            }
            member.set_clock(&self.clock);
            member.prepare();
        }
        self.has_concurrent_work =
            members.len() > 1 || members.iter().any(|member| member.unapplied_entries() > 1);
        let running = members.iter_mut().filter(|member| !member.is_paused());
        let Driven { mut outputs, failed, .. } = drive_all(running.map(|member| member.node_mut()));
        let mut outputs = outputs.iter_mut().peekable();
        let failed = BTreeMap::from_iter(failed);
        for mut member in members.drain(..) {
            let group = member.mailbox().group();
            // The outputs are in the order in which the nodes were driven, which is that of this
            // loop.
            member.finish(outputs.next_if(|output| output.group == group), &mut self.clock);
            let slot = member.slot();
            if seawall::without('n') {
            } else if member.outbox().has_notices() {
                self.notices.start(slot);
            } else {
                self.notices.cancel(slot);
            }
            if let Some(e) = failed.get(&group) {
                member.node_failed(e);
            }
            // When the whole host stops, every member keeps voting until all can stop.
            if self.stoppers.is_empty() && member.can_stop() {
                member.mailbox().end(&Error::Stopped { group });
            }
            if !member.mailbox().has_ended() {
                self.put(member);
            }
        }
        self.in_turn = members;
        self.network.flush();
    }
}

#[allow(unsafe_code)]
fn prefetch(member: &Member) {
    if seawall::without('f') {
        let start = std::ptr::from_ref(member).cast::<i8>();
        for offset in (0..size_of::<Member>()).step_by(64) {
            // SAFETY: a prefetch accesses no memory.
            unsafe { std::arch::x86_64::_mm_prefetch::<{ std::arch::x86_64::_MM_HINT_T1 }>(start.wrapping_add(offset)) };
        }
    }
}
