//! What the committer has learned about waiting for threads: see [`gather`](super::linger).

/// If they do not come back, the next so many blocks leave at once: each time twice as many, up to this.
const LONGEST_PAUSE: u32 = 1024;

/// The first pause when others need the processor.
const WHILE_BUSY: u32 = 64;

/// Whether threads came back lately.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Habit {
    /// Blocks until they are waited for again.
    left: u32,
    /// Length of the last pause.
    pause: u32,
    /// The last attempt has shown that other threads keep the processors busy.
    is_busy: bool,
}

impl Habit {
    /// A block is durable. Returns whether those who wait for the next one may leave it to the committer: on a busy machine each further thread that
    /// has a part in a flush delays it.
    pub(super) fn allows_committer(&mut self) -> bool {
        self.left = self.left.saturating_sub(1);
        self.left == 0 || !self.is_busy
    }

    /// Whether to wait for threads now.
    pub(super) fn is_worth_it(&self) -> bool {
        self.left == 0
    }

    /// How an attempt ended.
    pub(super) fn learn(&mut self, came_back: bool, is_busy: bool) {
        let longer = (self.pause * 2).clamp(if is_busy { WHILE_BUSY } else { 2 }, LONGEST_PAUSE);
        self.pause = if came_back && !is_busy { self.pause / 2 } else { longer };
        (self.left, self.is_busy) = (self.pause, is_busy);
    }
}

#[cfg(all(test, not(shuttle)))]
mod tests {
    use super::*;

    /// After how many of the next blocks threads are waited for, and how many blocks the committer may flush, if each attempt ends like this.
    fn of_a_thousand(habit: &mut Habit, came_back: bool, is_busy: bool) -> (usize, usize) {
        let (mut attempts, mut allowed) = (0, 0);
        for _ in 0..1000 {
            allowed += usize::from(habit.allows_committer());
            if habit.is_worth_it() {
                habit.learn(came_back, is_busy);
                attempts += 1;
            }
        }
        (attempts, allowed)
    }

    #[test]
    fn threads_are_waited_for_while_that_pays() {
        let mut habit = Habit::default();
        assert_eq!(of_a_thousand(&mut habit, true, false), (1000, 1000));
        assert_eq!(of_a_thousand(&mut habit, false, false), (9, 1000));
        let mut habit = Habit::default();
        assert_eq!(of_a_thousand(&mut habit, false, true), (5, 5));
        // A quiet machine is trusted again after a while.
        let [_, _, _, last] = [(); 4].map(|()| of_a_thousand(&mut habit, true, false));
        assert_eq!(last, (1000, 1000));
    }
}
