//! The oracle: what one copy of the log held, and when. It knows nothing about the archive's logic.

use seawall::Lsn;

/// A record, by its LSN and the unique number in its payload.
pub type Record = (Lsn, u64);

/// The state of the log after one step.
#[derive(Clone, Copy, Debug)]
pub struct Observation {
    /// The reading of the log's clock.
    pub clock: u64,
    /// The clock's error in seconds.
    pub skew: i64,
    /// The log held `records[first..count]`.
    pub first: usize,
    pub count: usize,
    /// The timeline on which this state reached the store, if it did.
    pub captured: Option<u32>,
}

#[derive(Clone, Debug, Default)]
pub struct Truth {
    /// Every record that the log ever had, including those of the log it was restored from.
    pub records: Vec<Record>,
    pub trace: Vec<Observation>,
}

impl Truth {
    /// Whether `restored` ends with record `count`, has no holes, and goes back at least to
    /// `first`. It may begin earlier: a restore keeps segments that the log had released.
    pub fn is_state(&self, restored: &[Record], first: usize, count: usize) -> bool {
        self.records[..count].ends_with(restored) && restored.len() >= count - first.min(count)
    }

    pub fn is_current(&self, restored: &[Record]) -> bool {
        self.trace.last().is_some_and(|now| self.is_state(restored, now.first, now.count))
    }

    pub fn has_written(&self, timeline: u32) -> bool {
        self.trace.iter().any(|seen| seen.captured == Some(timeline))
    }

    /// Whether the log held `restored` at the end of `second`. `is_range_end` says that the next
    /// second is not restorable, so that a state captured during `second` is also right.
    pub fn held_at(&self, timeline: u32, second: u64, is_range_end: bool, restored: &[Record]) -> bool {
        let captures = || self.trace.iter().filter(|seen| seen.captured.is_some());
        let may_be_partial = is_range_end || captures().any(|seen| seen.clock == second + 1);
        let is_captured =
            |seen: &Observation| seen.clock == second && self.is_state(restored, seen.first, seen.count);
        if may_be_partial && captures().any(is_captured) {
            return true;
        }
        // Records written after the log's last run on a timeline never reached it. The range still
        // continues if another timeline begins in the next second, or a clone continues this one.
        let last_on_timeline = captures().rfind(|seen| seen.captured == Some(timeline));
        if [captures().next_back(), last_on_timeline].into_iter().flatten().any(is_captured) {
            return true;
        }
        // If the clock was right around this second, no wrong reading may stand in for it.
        let is_known = captures().any(|seen| seen.skew == 0 && seen.clock <= second);
        let mut crossings = Vec::new();
        for (at, seen) in self.trace.iter().enumerate().filter(|(_, seen)| seen.clock <= second) {
            let next = self.trace.get(at + 1);
            if next.is_none_or(|next| next.clock > second || next.clock < seen.clock) {
                let is_true =
                    seen.skew == 0 && (seen.clock == second || next.is_some_and(|next| next.skew == 0));
                crossings.push((at, is_true));
            }
        }
        if is_known && crossings.iter().any(|(_, is_true)| *is_true) {
            crossings.retain(|(_, is_true)| *is_true);
        }
        crossings.into_iter().any(|(at, _)| self.matches_from(at, restored))
    }

    /// The log never lets timestamps decrease within a segment. So records that were written while
    /// the clock was behind, between two runs, look as if they followed the previous record at
    /// once.
    fn matches_from(&self, at: usize, restored: &[Record]) -> bool {
        let seen = self.trace[at];
        let mut count = seen.count;
        let later = self.trace[at..].iter();
        for next in later {
            if next.count > count && next.skew >= seen.skew {
                return false;
            }
            count = next.count;
            if self.is_state(restored, seen.first, count) {
                return true;
            }
        }
        false
    }
}
