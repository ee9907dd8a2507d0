//! The FIFO queue of tasks under backpressure.
//!
//! ```text
//!   head                                                  tail
//!   [woken] [woken] [waiting] [waiting] [waiting] ... <-- a new task, if any is waiting
//!       \______ each retries when it is polled
//! ```
//!
//! When buffer space becomes free, as many tasks as fit into it are woken, starting at the head. A
//! woken task that finds the space taken by a blocking caller keeps its position and waits again. A
//! task leaves the queue when its batch is staged or it is cancelled, which lets further tasks be
//! woken.
//!
//! **Invariants.**
//!
//! 1. A task outside the queue is served only if no task in the queue is waiting. So only blocking
//!    calls, which bypass the queue, can overtake a queued task.
//! 2. A task that has been woken but is not polled delays the others only until the next wake-up,
//!    which offers its space to them.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::wal::commit::waiter::TaskSlot;

/// A position in the queue. Positions increase from head to tail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position(u64);

#[derive(Debug)]
struct Member {
    position: Position,
    /// The size of the task's batch in bytes.
    len: u64,
    woken: bool,
    task: Arc<TaskSlot>,
}

/// The FIFO queue of tasks that wait for buffer space or for the next segment.
#[derive(Debug, Default)]
pub(crate) struct WaitQueue {
    members: VecDeque<Member>,
    last: u64,
    /// The number of members that are not marked as woken.
    waiting: usize,
}

/// How much of the free buffer space a wake-up offers to the queued tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Budget {
    /// All free space, including space that was offered to woken tasks that have not been polled
    /// yet.
    Full,
    /// Only the space that has not been offered to a woken task yet.
    Remaining,
}

impl WaitQueue {
    /// Adds a waiting member at the tail.
    pub(crate) fn join(&mut self, len: u64, task: Arc<TaskSlot>) -> Position {
        self.last += 1;
        let position = Position(self.last);
        self.members.push_back(Member { position, len, woken: false, task });
        self.waiting += 1;
        position
    }

    /// Removes a member, if it is in the queue.
    pub(crate) fn leave(&mut self, position: Position) {
        let found = self.find(position).and_then(|at| self.members.remove(at));
        if found.is_some_and(|member| !member.woken) {
            self.waiting -= 1;
        }
    }

    /// Marks a member that found no space as waiting again, for `len` bytes.
    pub(crate) fn wait_again(&mut self, position: Position, len: u64) {
        let Some(member) = self.find(position).and_then(|at| self.members.get_mut(at)) else { return };
        member.len = len;
        if std::mem::replace(&mut member.woken, false) {
            self.waiting += 1;
        }
    }

    /// Whether no waiting member is ahead of `position`. `None` stands for a task outside the
    /// queue.
    pub(crate) fn may_proceed(&self, position: Option<Position>) -> bool {
        let waits = self.members.iter().find(|member| !member.woken);
        self.waiting == 0 || waits.is_none_or(|first| position.is_some_and(|mine| mine <= first.position))
    }

    /// Whether any member still has to be woken.
    pub(super) fn is_waiting(&self) -> bool {
        self.waiting > 0
    }

    /// Marks as woken the members that fit into `space` bytes, starting at the head. `at_least_one`
    /// means that the staging area is empty and takes a batch of any size. Returns the tasks, to be
    /// woken when no lock is held.
    pub(super) fn wake(
        &mut self,
        mut space: u64,
        mut at_least_one: bool,
        budget: Budget,
    ) -> Vec<Arc<TaskSlot>> {
        let mut tasks = Vec::new();
        for member in &mut self.members {
            if self.waiting == 0 {
                break;
            }
            if member.woken && budget == Budget::Full {
                continue;
            }
            match space.checked_sub(member.len) {
                Some(rest) => space = rest,
                None if at_least_one => space = 0,
                None => break,
            }
            at_least_one = false;
            if !std::mem::replace(&mut member.woken, true) {
                self.waiting -= 1;
                tasks.push(Arc::clone(&member.task));
            }
        }
        tasks
    }

    /// Empties the queue. Returns all tasks, to be woken when no lock is held.
    pub(super) fn take_all(&mut self) -> Vec<Arc<TaskSlot>> {
        self.waiting = 0;
        self.members.drain(..).map(|member| member.task).collect()
    }

    fn find(&self, position: Position) -> Option<usize> {
        self.members.binary_search_by_key(&position, |member| member.position).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn positions(queue: &WaitQueue, woken: bool) -> Vec<u64> {
        queue.members.iter().filter(|m| m.woken == woken).map(|m| m.position.0).collect()
    }

    fn of(lens: &[u64]) -> WaitQueue {
        let mut queue = WaitQueue::default();
        for len in lens {
            queue.join(*len, Arc::default());
        }
        queue
    }

    #[test]
    fn wakes_as_many_tasks_as_fit_in_order() {
        let mut queue = of(&[10, 10, 10]);
        assert!(!queue.may_proceed(None) && queue.may_proceed(Some(Position(1))));
        assert!(!queue.may_proceed(Some(Position(2))));
        assert_eq!(queue.wake(25, true, Budget::Full).len(), 2);
        assert_eq!((positions(&queue, true), positions(&queue, false)), (vec![1, 2], vec![3]));
        assert!(queue.may_proceed(Some(Position(1))) && queue.may_proceed(Some(Position(2))));
        assert!(queue.may_proceed(Some(Position(3))) && !queue.may_proceed(None));
        // The woken tasks keep the space that they were offered.
        assert_eq!(queue.wake(25, true, Budget::Remaining).len(), 0);
        queue.leave(Position(1));
        assert_eq!(queue.wake(25, true, Budget::Remaining).len(), 1);
        assert!(!queue.is_waiting() && queue.may_proceed(None));
    }

    #[test]
    fn a_small_batch_does_not_overtake_a_large_one() {
        let mut queue = of(&[100, 1]);
        assert!(queue.wake(50, false, Budget::Full).is_empty());
        assert_eq!(queue.wake(50, true, Budget::Full).len(), 1, "an empty log takes any batch");
        assert_eq!(positions(&queue, true), [1]);
    }

    #[test]
    fn an_unpolled_task_delays_others_only_until_the_next_wake_up() {
        let mut queue = of(&[100, 100]);
        assert_eq!(queue.wake(100, true, Budget::Full).len(), 1);
        assert_eq!(queue.wake(100, true, Budget::Remaining).len(), 0);
        assert_eq!(queue.wake(100, true, Budget::Full).len(), 1);
        assert_eq!(positions(&queue, true), [1, 2]);
    }

    #[test]
    fn a_task_that_finds_no_space_keeps_its_position() {
        let mut queue = of(&[10, 10]);
        assert_eq!(queue.wake(20, true, Budget::Full).len(), 2);
        queue.wait_again(Position(1), 10);
        assert!(queue.may_proceed(Some(Position(1))) && !queue.may_proceed(Some(Position(2))));
        assert_eq!(queue.wake(10, true, Budget::Full).len(), 1);
        assert_eq!(positions(&queue, true), [1, 2]);
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        /// The count of waiting members is always right, and every member is woken if staging keeps
        /// draining.
        #[test]
        fn every_task_is_eventually_woken(steps in proptest::collection::vec((0u8..5, 0u64..12, 1u64..50), 1..60)) {
            let mut queue = WaitQueue::default();
            for (what, which, len) in steps {
                match what {
                    0 | 1 => drop(queue.join(len, Arc::default())),
                    2 => queue.leave(Position(which)),
                    3 => queue.wait_again(Position(which), len),
                    _ => drop(queue.wake(len, which > 6, if which % 2 == 0 { Budget::Full } else { Budget::Remaining })),
                }
                prop_assert_eq!(queue.waiting, positions(&queue, false).len());
                prop_assert_eq!(queue.may_proceed(None), queue.waiting == 0);
            }
            for _ in 0..queue.members.len() {
                let before = queue.waiting;
                queue.wake(0, true, Budget::Full);
                prop_assert!(before == 0 || queue.waiting < before);
            }
            prop_assert!(!queue.is_waiting());
        }
    }
}
