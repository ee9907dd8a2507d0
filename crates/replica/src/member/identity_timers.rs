//! Runs the timers of a member's [`Identity`](crate::identity::Identity) on its driver's ticks.

use crate::identity::IdentityTimer;

#[derive(Default)]
pub(super) struct IdentityTimers {
    /// The driver's tick when it first called the member. Timers start before that.
    origin: Option<u64>,
    /// The ticks since then.
    now: u64,
    deadlines: Vec<TimerDeadline>,
}

struct TimerDeadline {
    timer: IdentityTimer,
    tick: u64,
}

impl IdentityTimers {
    pub(super) fn set_now(&mut self, tick: u64) {
        self.now = tick - *self.origin.get_or_insert(tick);
    }

    pub(super) fn start(&mut self, timer: IdentityTimer) {
        let tick = self.now + timer.ticks();
        match self.deadlines.iter_mut().find(|deadline| deadline.timer == timer) {
            Some(deadline) => deadline.tick = tick,
            None => self.deadlines.push(TimerDeadline { timer, tick }),
        }
    }

    /// Whether [`IdentityTimers::start`] would change nothing.
    pub(super) fn has_just_started(&self, timer: IdentityTimer) -> bool {
        let tick = self.now + timer.ticks();
        self.deadlines.iter().any(|deadline| deadline.timer == timer && deadline.tick == tick)
    }

    pub(super) fn take_expired(&mut self) -> Option<IdentityTimer> {
        let position = self.deadlines.iter().position(|deadline| deadline.tick <= self.now)?;
        Some(self.deadlines.swap_remove(position).timer)
    }
}
