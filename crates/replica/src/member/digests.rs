//! Compares the state digests that the members of a group computed at the same log index.

use std::collections::BTreeMap;

/// The number of recent comparisons that are kept, so that slow members can still report.
const MAX_ROUNDS: usize = 8;

/// Ticks to wait for a majority when digests differ. After that, every member that reported counts
/// as diverged.
const TIE_TICKS: u64 = 50;

#[derive(Debug, Default)]
pub(crate) struct Digests {
    /// By log index.
    rounds: BTreeMap<u64, Round>,
    /// By member, its latest comparison.
    results: BTreeMap<u64, Compared>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Compared {
    index: u64,
    differs: bool,
    has_majority: bool,
}

impl Compared {
    /// A majority's verdict stays even if its members have left since.
    fn outweighs_tie_at(self, index: u64) -> bool {
        self.has_majority && (self.differs || self.index >= index)
    }
}

#[derive(Debug)]
struct Round {
    started: u64,
    digests: BTreeMap<u64, u64>,
}

impl Round {
    /// The digest that most of these members have reported.
    fn majority(&self, members: &[u64]) -> Option<u64> {
        let reported = || members.iter().filter_map(|member| self.digests.get(member).copied());
        reported().find(|digest| 2 * reported().filter(|other| other == digest).count() > members.len())
    }
}

impl Digests {
    pub(crate) fn record(&mut self, member: u64, index: u64, digest: u64, now: u64) {
        let round =
            self.rounds.entry(index).or_insert_with(|| Round { started: now, digests: BTreeMap::new() });
        round.digests.insert(member, digest);
        if self.rounds.len() > MAX_ROUNDS {
            self.rounds.pop_first();
        }
    }

    /// Takes a member's own word that it has lost the comparison at `index`.
    pub(crate) fn record_outvoted(&mut self, member: u64, index: u64) {
        let result = self.results.entry(member).or_default();
        if result.index <= index {
            *result = Compared { index, differs: true, has_majority: true };
        }
    }

    /// Updates `results`, each member's outcome in its latest comparison of digests. A member
    /// differs if its digest is not that of the majority. A majority of three or more `voters` is
    /// enough after a wait, because a learner may be down for long. If digests differ and there is
    /// no majority, it is unknown which is right, so all members that reported count as diverged.
    ///
    /// Such a tie leaves out the members that a majority has judged. Otherwise it would acquit an
    /// outvoted member, and accuse a correct one, whenever a third is down.
    pub(crate) fn evaluate(&mut self, members: &[u64], voters: impl Fn() -> Vec<u64>, now: u64) {
        self.results.retain(|member, _| members.contains(member));
        for (&index, round) in &self.rounds {
            let reported = || round.digests.iter().filter(|(member, _)| members.contains(member));
            let has_waited = now >= round.started + TIE_TICKS;
            let mut majority = round.majority(members);
            if majority.is_none() && has_waited && round.digests.len() > 2 {
                let voters = voters();
                if voters.len() >= 3 {
                    majority = round.majority(&voters);
                }
            }
            let is_tie = || {
                let is_open = |member| !self.results.get(member).is_some_and(|it| it.outweighs_tie_at(index));
                let mut digests = reported().filter(|(member, _)| is_open(*member)).map(|(_, digest)| digest);
                digests.next().is_some_and(|first| digests.any(|other| other != first))
            };
            if majority.is_none() && (!has_waited || !is_tie()) {
                continue;
            }
            for (member, digest) in reported() {
                let result = self.results.entry(*member).or_default();
                if result.index <= index && (majority.is_some() || !result.outweighs_tie_at(index)) {
                    *result = Compared {
                        index,
                        differs: Some(*digest) != majority,
                        has_majority: majority.is_some(),
                    };
                }
            }
        }
    }

    /// A member's digest at `index`, if it is that of a majority of `members`.
    pub(crate) fn in_majority(&self, member: u64, index: u64, members: &[u64]) -> Option<u64> {
        let round = self.rounds.get(&index)?;
        round.majority(members).filter(|digest| round.digests.get(&member) == Some(digest))
    }

    /// The members that differed in their latest comparison, with its index.
    pub(crate) fn diverged(&self) -> impl Iterator<Item = (u64, u64)> {
        self.results
            .iter()
            .filter(|(_, result)| result.differs)
            .map(|(member, result)| (*member, result.index))
    }

    /// The index of a member's latest digest, if that differs from the one of a majority.
    pub(crate) fn outvoted_at(&self, member: u64) -> Option<u64> {
        let result = self.results.get(&member)?;
        (result.differs && result.has_majority).then_some(result.index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_minority_is_named_until_it_agrees_again() {
        let mut digests = Digests::default();
        let mut report = |member, index, digest, now| {
            digests.record(member, index, digest, now);
            digests.evaluate(&[1, 2, 3], || vec![1, 2, 3], now);
            digests.diverged().collect::<Vec<_>>()
        };
        assert_eq!(report(1, 10, 7, 0), []);
        assert_eq!(report(2, 10, 8, 0), [], "member 3 will decide");
        assert_eq!(report(2, 10, 8, TIE_TICKS), [(1, 10), (2, 10)]);
        assert_eq!(report(3, 10, 7, TIE_TICKS), [(2, 10)]);
        report(1, 20, 9, 100);
        assert_eq!(report(3, 20, 9, 100), [(2, 10)], "silence does not clear the alarm");
        assert_eq!(report(2, 20, 9, 100), []);
    }

    #[test]
    fn a_learner_that_is_down_causes_no_tie() {
        let mut digests = Digests::default();
        for (member, digest) in [(1, 7), (2, 7), (3, 8)] {
            digests.record(member, 10, digest, 0);
        }
        digests.evaluate(&[1, 2, 3, 4], || vec![1, 2, 3], TIE_TICKS);
        assert_eq!((digests.diverged().count(), digests.outvoted_at(3)), (1, Some(10)));
    }

    #[test]
    fn a_tie_neither_acquits_an_outvoted_member_nor_accuses_its_opponent() {
        let mut digests = Digests::default();
        let mut compare = |index, reports: &[(u64, u64)]| {
            reports.iter().for_each(|(member, digest)| digests.record(*member, index, *digest, 0));
            digests.evaluate(&[1, 2, 3], || vec![1, 2, 3], TIE_TICKS);
            (digests.diverged().map(|(member, _)| member).collect::<Vec<_>>(), digests.outvoted_at(1))
        };
        assert_eq!(compare(10, &[(1, 8), (2, 7), (3, 7)]), (vec![1], Some(10)));
        assert_eq!(compare(20, &[(1, 8), (3, 7)]), (vec![1], Some(10)), "member 2 is down");
        compare(30, &[(1, 7), (2, 7)]);
        assert_eq!(compare(30, &[]), (vec![], None), "member 1 was replaced, and member 3 is down");
        compare(40, &[(1, 8), (2, 7), (3, 7)]);
        assert_eq!(compare(50, &[(1, 8), (2, 7), (3, 9)]), (vec![1, 2, 3], Some(40)));
    }
}
