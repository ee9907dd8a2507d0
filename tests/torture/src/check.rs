//! Checks a key's history for linearizability, and shrinks a failing history.
//!
//! `todc-utils` does the search. This module adds two things. An unanswered operation is treated as
//! ending after all others, since taking effect last is equivalent to never taking effect. And the
//! search has a time limit, after which the history is undecided.

use std::cell::Cell;
use std::time::{Duration, Instant};

use todc_utils::linearizability::WGLChecker;
use todc_utils::linearizability::history::{Action as Entry, History};
use todc_utils::specifications::Specification;

use crate::history::{Action, Operation, Value};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Linearizable,
    Wrong,
    /// The search took too long.
    Undecided,
}

thread_local! {
    /// The deadline of this thread's search. It is thread-local because a specification cannot
    /// carry it.
    static DEADLINE: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// The sequential specification of one key.
struct Register;

impl Specification for Register {
    type State = Value;
    type Operation = Action;

    fn init() -> Value {
        Value::new()
    }

    fn apply(action: &Action, now: &Value) -> (bool, Value) {
        // Past the deadline, reject every operation so that the search ends quickly.
        if DEADLINE.get().is_none_or(|end| Instant::now() > end) {
            DEADLINE.set(None);
            return (false, now.clone());
        }
        match action {
            Action::Read { found } => (found == now, now.clone()),
            Action::Put(n) => (true, vec![*n]),
            Action::Append(n) => (true, [now.as_slice(), &[*n]].concat()),
            Action::Swap { old, new, done } => {
                let fits = old == now;
                (done.is_none_or(|done| done == fits), if fits { vec![*new] } else { now.clone() })
            }
        }
    }
}

/// Searches for a sequential order of the operations that explains all answers.
pub(crate) fn check(operations: &[Operation], within: Duration) -> Verdict {
    if operations.is_empty() {
        return Verdict::Linearizable;
    }
    let mut events = Vec::with_capacity(2 * operations.len());
    for (n, operation) in operations.iter().enumerate() {
        // On a tie, order calls before answers, which is the weaker constraint.
        events.push((operation.begun, false, n));
        events.push((operation.ended.unwrap_or(Duration::MAX), true, n));
    }
    events.sort_unstable();
    let entry = |(_, is_end, n): (Duration, bool, usize)| {
        let action = operations.get(n)?.action.clone();
        Some((n, if is_end { Entry::Response(action) } else { Entry::Call(action) }))
    };
    let history = History::from_actions(events.into_iter().filter_map(entry).collect());
    DEADLINE.set(Some(Instant::now() + within));
    let is_linearizable = WGLChecker::<Register>::is_linearizable(history);
    match (is_linearizable, DEADLINE.take()) {
        (true, _) => Verdict::Linearizable,
        (false, Some(_)) => Verdict::Wrong,
        (false, None) => Verdict::Undecided,
    }
}

/// Shrinks a failing history. Removing a read, a refused swap, or a write that no other operation
/// saw or was refused by keeps a linearizable history linearizable. So a violation in the result is
/// also one in the original.
pub(crate) fn smallest_failing(mut operations: Vec<Operation>, within: Duration) -> Vec<Operation> {
    loop {
        let before = operations.len();
        let mut n = operations.len();
        while n > 0 {
            n -= 1;
            let mut fewer = operations.clone();
            let left_out = fewer.remove(n).action;
            let matters = |written: u32| {
                fewer.iter().any(|o| o.action.is_refused() || o.action.seen().contains(&written))
            };
            let may_go = left_out.is_refused() || !left_out.written().is_some_and(matters);
            if may_go && check(&fewer, within) == Verdict::Wrong {
                operations = fewer;
            }
        }
        if operations.len() == before {
            return operations;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOON: Duration = Duration::from_secs(10);

    fn at(begun: u64, ended: u64, action: Action) -> Operation {
        let ended = (ended > 0).then_some(Duration::from_millis(ended));
        Operation { client: 0, node: 1, action, begun: Duration::from_millis(begun), ended }
    }

    fn read(found: &[u32]) -> Action {
        Action::Read { found: found.to_vec() }
    }

    fn swap(old: &[u32], new: u32, done: Option<bool>) -> Action {
        Action::Swap { old: old.to_vec(), new, done }
    }

    #[track_caller]
    fn expect(verdict: Verdict, history: &[Operation]) {
        assert_eq!(check(history, SOON), verdict, "{history:#?}");
    }

    #[test]
    fn correct_history_is_accepted() {
        expect(Verdict::Linearizable, &[]);
        expect(
            Verdict::Linearizable,
            &[
                at(0, 1, read(&[])),
                at(1, 5, Action::Put(1)),
                // While a write is in flight, reads may see the old value and then the new one.
                at(2, 3, read(&[])),
                at(3, 4, read(&[1])),
                at(6, 7, Action::Append(2)),
                at(8, 9, swap(&[1], 3, Some(false))),
                at(8, 9, swap(&[1, 2], 4, Some(true))),
                at(10, 11, read(&[4])),
            ],
        );
    }

    #[test]
    fn a_stale_read_is_found() {
        let stale = [at(0, 1, Action::Put(1)), at(2, 3, Action::Put(2)), at(4, 5, read(&[1]))];
        expect(Verdict::Wrong, &stale);
        // A read that returns an older value than an earlier read is stale too.
        expect(Verdict::Wrong, &[at(0, 9, Action::Put(1)), at(1, 2, read(&[1])), at(3, 4, read(&[]))]);
    }

    #[test]
    fn a_lost_write_and_one_that_took_effect_twice_are_found() {
        expect(Verdict::Wrong, &[at(0, 1, Action::Put(1)), at(2, 3, read(&[]))]);
        expect(Verdict::Wrong, &[at(0, 1, Action::Append(1)), at(2, 3, read(&[1, 1]))]);
        let both = [at(0, 1, swap(&[], 1, Some(true))), at(0, 1, swap(&[], 2, Some(true)))];
        expect(Verdict::Wrong, &both);
    }

    #[test]
    fn a_write_without_an_answer_may_take_effect_late_or_never() {
        let unknown = at(0, 0, Action::Put(1));
        expect(Verdict::Linearizable, &[unknown.clone(), at(2, 3, read(&[])), at(4, 5, read(&[1]))]);
        expect(Verdict::Linearizable, &[unknown.clone(), at(2, 3, read(&[]))]);
        expect(Verdict::Wrong, &[unknown, at(2, 3, read(&[1])), at(4, 5, read(&[]))]);
        expect(Verdict::Linearizable, &[at(0, 0, swap(&[], 1, None)), at(2, 3, read(&[1]))]);
    }

    #[test]
    fn a_search_without_time_is_undecided() {
        let history = [at(0, 1, Action::Put(1)), at(2, 3, read(&[]))];
        assert_eq!(check(&history, Duration::ZERO), Verdict::Undecided);
    }

    #[test]
    fn failing_history_is_shrunk() {
        let mut history: Vec<_> = (0..40).map(|n| at(10 * n, 10 * n + 5, Action::Put(n as u32))).collect();
        history.extend((0..40).map(|n| at(10 * n + 6, 10 * n + 7, read(&[n as u32]))));
        expect(Verdict::Linearizable, &history);
        history.push(at(301, 302, read(&[12])));
        let small = smallest_failing(history, SOON);
        // Three operations suffice: the write that was read, a later write proven by a read or its
        // acknowledgement, and the stale read.
        assert!(small.len() <= 3, "{small:#?}");
        assert_eq!(check(&small, SOON), Verdict::Wrong);
    }
}
