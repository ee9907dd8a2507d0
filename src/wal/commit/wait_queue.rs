//! The line of tasks that wait for room.
//!
//! ```text
//!   head                                              end
//!   [called] [called] [waits] [waits] [waits] ... <-- a newcomer, if anyone waits
//!       \______ each tries when it is polled
//! ```
//!
//! When there is room, as many tasks are *called* (woken) as fit into it, from the head. A called task that finds the
//! room taken, by a blocking caller, keeps its position and waits to be called again. A task that has got its place in the
//! log, or gives up, leaves the line and lets the next ones be called.
//!
//! **Invariants.**
//!
//! 1. A task that is not in the line is served only if nobody in it waits: so nobody is overtaken by those who come
//!    later, only by blocking calls, which do not use the line.
//! 2. A task that was called and is not polled delays the others no longer than until the next call: its room is
//!    then given to the next ones.

use std::collections::VecDeque;
use std::sync::Arc;

use super::waiter::TaskSlot;

/// A position in the line; positions rise.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Turn(u64);

#[derive(Debug)]
struct Member {
    position: Turn,
    /// Bytes that it wants to stage.
    len: u64,
    called: bool,
    task: Arc<TaskSlot>,
}

/// See the module's documentation.
#[derive(Debug, Default)]
pub(super) struct Line {
    members: VecDeque<Member>,
    last: u64,
    /// Number of members that were not called, or came in vain.
    waiting: usize,
}

/// The room to be given out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Call {
    /// Something has changed: all of it, also what was offered to members that did not come.
    Anew,
    /// What those that were called and have not come leave of it.
    Rest,
}

impl Line {
    /// Adds a member that waits.
    pub(super) fn join(&mut self, len: u64, task: Arc<TaskSlot>) -> Turn {
        self.last += 1;
        let position = Turn(self.last);
        self.members.push_back(Member { position, len, called: false, task });
        self.waiting += 1;
        position
    }

    /// Removes a member, if it is in the line.
    pub(super) fn leave(&mut self, position: Turn) {
        let found = self.find(position).and_then(|at| self.members.remove(at));
        if found.is_some_and(|member| !member.called) {
            self.waiting -= 1;
        }
    }

    /// The member came in vain: it waits to be called again, with this many bytes.
    pub(super) fn wait_again(&mut self, position: Turn, len: u64) {
        let Some(member) = self.find(position).and_then(|at| self.members.get_mut(at)) else { return };
        member.len = len;
        if std::mem::replace(&mut member.called, false) {
            self.waiting += 1;
        }
    }

    /// Whether it is the turn of this member, or of a task that is not in the line.
    pub(super) fn is_turn_of(&self, position: Option<Turn>) -> bool {
        let waits = self.members.iter().find(|member| !member.called);
        self.waiting == 0 || waits.is_none_or(|first| position.is_some_and(|mine| mine <= first.position))
    }

    /// Whether anyone waits.
    pub(super) fn is_waiting(&self) -> bool {
        self.waiting > 0
    }

    /// Calls the members that fit into `room` bytes, from the head; at least one if `any`, when the log has room for any
    /// batch. Returns their tasks, to be woken when no lock is held.
    pub(super) fn call(&mut self, mut room: u64, mut any: bool, call: Call) -> Vec<Arc<TaskSlot>> {
        let mut tasks = Vec::new();
        for member in &mut self.members {
            if self.waiting == 0 {
                break;
            }
            if member.called && call == Call::Anew {
                continue;
            }
            match room.checked_sub(member.len) {
                Some(rest) => room = rest,
                None if any => room = 0,
                None => break,
            }
            any = false;
            if !std::mem::replace(&mut member.called, true) {
                self.waiting -= 1;
                tasks.push(Arc::clone(&member.task));
            }
        }
        tasks
    }

    /// Empties the line. Returns all tasks, to be woken when no lock is held.
    pub(super) fn take_all(&mut self) -> Vec<Arc<TaskSlot>> {
        self.waiting = 0;
        self.members.drain(..).map(|member| member.task).collect()
    }

    fn find(&self, position: Turn) -> Option<usize> {
        self.members.binary_search_by_key(&position, |member| member.position).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn positions(line: &Line, called: bool) -> Vec<u64> {
        line.members.iter().filter(|m| m.called == called).map(|m| m.position.0).collect()
    }

    fn of(lens: &[u64]) -> Line {
        let mut line = Line::default();
        for len in lens {
            line.join(*len, Arc::default());
        }
        line
    }

    #[test]
    fn as_many_are_called_as_fit_from_the_head() {
        let mut line = of(&[10, 10, 10]);
        assert!(!line.is_turn_of(None) && line.is_turn_of(Some(Turn(1))));
        assert!(!line.is_turn_of(Some(Turn(2))));
        assert_eq!(line.call(25, true, Call::Anew).len(), 2);
        assert_eq!((positions(&line, true), positions(&line, false)), (vec![1, 2], vec![3]));
        assert!(line.is_turn_of(Some(Turn(1))) && line.is_turn_of(Some(Turn(2))));
        assert!(line.is_turn_of(Some(Turn(3))) && !line.is_turn_of(None));
        // Those that were called still have what they were called for.
        assert_eq!(line.call(25, true, Call::Rest).len(), 0);
        line.leave(Turn(1));
        assert_eq!(line.call(25, true, Call::Rest).len(), 1);
        assert!(!line.is_waiting() && line.is_turn_of(None));
    }

    #[test]
    fn a_small_one_does_not_overtake_a_large_one() {
        let mut line = of(&[100, 1]);
        assert!(line.call(50, false, Call::Anew).is_empty());
        assert_eq!(line.call(50, true, Call::Anew).len(), 1, "an empty log takes any batch");
        assert_eq!(positions(&line, true), [1]);
    }

    #[test]
    fn one_that_does_not_come_delays_the_others_until_the_next_call_only() {
        let mut line = of(&[100, 100]);
        assert_eq!(line.call(100, true, Call::Anew).len(), 1);
        assert_eq!(line.call(100, true, Call::Rest).len(), 0);
        assert_eq!(line.call(100, true, Call::Anew).len(), 1);
        assert_eq!(positions(&line, true), [1, 2]);
    }

    #[test]
    fn one_that_came_in_vain_keeps_its_position() {
        let mut line = of(&[10, 10]);
        assert_eq!(line.call(20, true, Call::Anew).len(), 2);
        line.wait_again(Turn(1), 10);
        assert!(line.is_turn_of(Some(Turn(1))) && !line.is_turn_of(Some(Turn(2))));
        assert_eq!(line.call(10, true, Call::Anew).len(), 1);
        assert_eq!(positions(&line, true), [1, 2]);
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        /// Whatever happens, the count is right, and when the log is empty again and again, everybody is called.
        #[test]
        fn everybody_is_called_in_the_end(steps in proptest::collection::vec((0u8..5, 0u64..12, 1u64..50), 1..60)) {
            let mut line = Line::default();
            for (what, which, len) in steps {
                match what {
                    0 | 1 => drop(line.join(len, Arc::default())),
                    2 => line.leave(Turn(which)),
                    3 => line.wait_again(Turn(which), len),
                    _ => drop(line.call(len, which > 6, if which % 2 == 0 { Call::Anew } else { Call::Rest })),
                }
                prop_assert_eq!(line.waiting, positions(&line, false).len());
                prop_assert_eq!(line.is_turn_of(None), line.waiting == 0);
            }
            for _ in 0..line.members.len() {
                let before = line.waiting;
                line.call(0, true, Call::Anew);
                prop_assert!(before == 0 || line.waiting < before);
            }
            prop_assert!(!line.is_waiting());
        }
    }
}
