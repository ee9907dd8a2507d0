//! The verdict table, which decides whether the first invalid position is a clean end, a torn tail
//! or corruption.
//!
//! *X* is that position. *D* is the highest LSN that any surviving evidence proves durable: a later
//! block, a footer, a successor's header, the superblock. A read that fails with an I/O error never
//! gets here: the result is that error, not the end of the log. The same holds for a file of a
//! newer version or of another log.
//!
//! Recovery looks up each finding here and adds its location: `segment_catalog` for missing or
//! inconsistent files, and `tail` for their contents.

use crate::error::{Corruption, Result};
use crate::lsn::Lsn;
use crate::wal::options::TailPolicy;

/// The segment that X, the first invalid position, lies in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Within {
    /// A sealed segment, before the end that its successor records.
    Sealed,
    /// The newest segment.
    Newest,
}

/// The first invalid position (X) relative to the highest LSN that is proven durable (D).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Proof {
    /// X is below D: the invalid data is proven to have been durable.
    Below,
    /// X is at or above D: nothing proves that the invalid data was durable.
    Beyond,
}

/// The finding at X, the first invalid position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Found {
    /// Bytes never written in this generation of the file.
    Unwritten,
    /// Something that was written and is incomplete.
    Torn,
    /// A segment that the chain or the superblock refers to is missing.
    Missing,
    /// A segment claims another segment's LSNs.
    Overlap,
    /// The file is shorter than its preallocated length, which no crash can cause.
    Short,
}

/// The known facts about X, the first invalid position. An unknown or irrelevant fact is `None`,
/// and matches only rows that do not require it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Facts {
    pub(crate) within: Option<Within>,
    pub(crate) proof: Option<Proof>,
    pub(crate) found: Found,
    pub(crate) policy: Option<TailPolicy>,
}

impl Facts {
    /// A contradiction between files, whatever they contain.
    pub(crate) const fn of_files(found: Found) -> Self {
        Facts { within: None, proof: None, found, policy: None }
    }

    /// A finding in a sealed segment, before its end.
    pub(crate) const fn of_sealed(found: Found) -> Self {
        Facts { within: Some(Within::Sealed), proof: Some(Proof::Below), found, policy: None }
    }

    /// A finding at position `x` of the newest segment. `proven` is the highest LSN that is proven
    /// durable.
    pub(crate) fn of_newest(x: Lsn, proven: Lsn, found: Found, policy: TailPolicy) -> Self {
        let proof = if x < proven { Proof::Below } else { Proof::Beyond };
        Facts { within: Some(Within::Newest), proof: Some(proof), found, policy: Some(policy) }
    }
}

/// The action that recovery takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The log ends at the first invalid position, and nothing was written after it.
    CleanEnd,
    /// The log ends at the first invalid position; the rest is truncated and reported.
    Cut,
    /// Corruption: refuse and change nothing.
    Refuse,
    /// The evidence is inconclusive and the policy forbids truncating: refuse and change nothing.
    RefuseUnproven,
}

impl Verdict {
    /// The error with which the log is refused, if it is.
    pub(crate) fn refuse(self, damage: impl FnOnce() -> Corruption) -> Result<()> {
        match self {
            Verdict::CleanEnd | Verdict::Cut => Ok(()),
            Verdict::Refuse | Verdict::RefuseUnproven => Err(damage().into()),
        }
    }
}

struct Row {
    within: Option<Within>,
    proof: Option<Proof>,
    found: Option<Found>,
    policy: Option<TailPolicy>,
    verdict: Verdict,
}

const ANY: Row = Row { within: None, proof: None, found: None, policy: None, verdict: Verdict::Refuse };

/// The first matching row decides; if none matches, the log is refused.
#[rustfmt::skip]
const TABLE: &[Row] = &[
    Row { found: Some(Found::Missing), verdict: Verdict::Refuse, ..ANY },
    Row { found: Some(Found::Overlap), verdict: Verdict::Refuse, ..ANY },
    Row { found: Some(Found::Short), verdict: Verdict::Refuse, ..ANY },
    Row { within: Some(Within::Sealed), verdict: Verdict::Refuse, ..ANY },
    Row { proof: Some(Proof::Below), verdict: Verdict::Refuse, ..ANY },
    Row { within: Some(Within::Newest), proof: Some(Proof::Beyond), found: Some(Found::Unwritten), verdict: Verdict::CleanEnd, ..ANY },
    Row { within: Some(Within::Newest), proof: Some(Proof::Beyond), found: Some(Found::Torn), policy: Some(TailPolicy::Truncate), verdict: Verdict::Cut },
    Row { within: Some(Within::Newest), proof: Some(Proof::Beyond), found: Some(Found::Torn), policy: Some(TailPolicy::Refuse), verdict: Verdict::RefuseUnproven },
];

/// Looks up the verdict.
pub(crate) fn decide(facts: Facts) -> Verdict {
    fn fits<T: PartialEq>(row: Option<T>, fact: Option<T>) -> bool {
        row.is_none() || row == fact
    }
    TABLE
        .iter()
        .find(|row| {
            fits(row.within, facts.within)
                && fits(row.proof, facts.proof)
                && fits(row.found, Some(facts.found))
                && fits(row.policy, facts.policy)
        })
        .map_or(Verdict::Refuse, |row| row.verdict)
}

#[cfg(test)]
mod tests {
    use super::*;

    const FOUND: [Found; 5] = [Found::Unwritten, Found::Torn, Found::Missing, Found::Overlap, Found::Short];

    /// Compares the table's verdict for every combination of facts with the rules, which are
    /// spelled out independently here.
    #[test]
    fn all_combinations() {
        let mut seen = 0;
        for within in [None, Some(Within::Sealed), Some(Within::Newest)] {
            for proof in [None, Some(Proof::Below), Some(Proof::Beyond)] {
                for found in FOUND {
                    for policy in [None, Some(TailPolicy::Truncate), Some(TailPolicy::Refuse)] {
                        let expected = if matches!(found, Found::Missing | Found::Overlap | Found::Short) {
                            // A referenced segment is missing, two claim the same LSNs, or a file
                            // was cut short.
                            Verdict::Refuse
                        } else if within == Some(Within::Sealed) {
                            // A bad byte in a sealed segment.
                            Verdict::Refuse
                        } else if proof == Some(Proof::Below) {
                            // The invalid position is below an LSN that is proven durable.
                            Verdict::Refuse
                        } else if within.is_none() || proof.is_none() {
                            // Data is discarded only if it is known to be an unconfirmed tail.
                            Verdict::Refuse
                        } else if found == Found::Unwritten {
                            // All blocks pass their checksums, and only unwritten or stale bytes
                            // follow.
                            Verdict::CleanEnd
                        } else {
                            // Invalid data that is not proven durable may be a torn write or
                            // corruption, so the policy decides.
                            match policy {
                                Some(TailPolicy::Truncate) => Verdict::Cut,
                                Some(TailPolicy::Refuse) => Verdict::RefuseUnproven,
                                None => Verdict::Refuse,
                            }
                        };
                        let facts = Facts { within, proof, found, policy };
                        assert_eq!(decide(facts), expected, "{facts:?}");
                        seen += 1;
                    }
                }
            }
        }
        assert_eq!(seen, 135);
    }

    /// Every row is needed: each is the first match for some query that recovery makes.
    #[test]
    fn every_row_is_reached() {
        let mut asked = FOUND.map(Facts::of_files).to_vec();
        asked.extend(FOUND.map(Facts::of_sealed));
        for (x, proven) in [(Lsn::ZERO, Lsn::new(8)), (Lsn::new(8), Lsn::new(8))] {
            for policy in [TailPolicy::Truncate, TailPolicy::Refuse] {
                asked.extend(FOUND.map(|found| Facts::of_newest(x, proven, found, policy)));
            }
        }
        let first = |facts: &Facts| {
            TABLE.iter().position(|row| {
                row.within.is_none_or(|within| Some(within) == facts.within)
                    && row.proof.is_none_or(|proof| Some(proof) == facts.proof)
                    && row.found.is_none_or(|found| found == facts.found)
                    && row.policy.is_none_or(|policy| Some(policy) == facts.policy)
            })
        };
        let reached: std::collections::BTreeSet<_> = asked.iter().filter_map(first).collect();
        assert_eq!(reached.len(), TABLE.len());
    }
}
