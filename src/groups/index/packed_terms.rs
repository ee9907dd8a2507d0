//! A compact form for many runs of terms.
//!
//! A stream stores offsets as terms, so each record with several messages is a run of its own. Its
//! indexes and terms then rise by steps of similar size, and only the deviations need memory: none
//! if all records have equally many messages, and usually two or three bytes per record otherwise.

use super::terms::TermRun;

/// Consecutive runs of entries with the same term. There is at least one.
#[derive(Clone, Debug)]
pub(super) struct PackedRuns {
    len: usize,
    firsts: Column,
    terms: Column,
}

/// A sequence whose nth number is `base + n * step + deviation[n]`. All arithmetic wraps, so any
/// sequence can be stored.
#[derive(Clone, Debug)]
struct Column {
    base: u64,
    step: u64,
    /// The size of each deviation in bytes.
    width: usize,
    deviations: Box<[u8]>,
}

impl Column {
    fn of(numbers: impl Iterator<Item = u64> + Clone) -> Column {
        let base = numbers.clone().next().unwrap_or(0);
        let steps = numbers.clone().zip(numbers.clone().skip(1)).map(|(a, b)| b.wrapping_sub(a));
        let step = steps.min().unwrap_or(0);
        let deviation =
            |(number, n): (u64, u64)| number.wrapping_sub(base).wrapping_sub(n.wrapping_mul(step));
        let deviations = numbers.zip(0..).map(deviation);
        let largest = deviations.clone().max().unwrap_or(0);
        let width = (u64::BITS - largest.leading_zeros()).div_ceil(8) as usize;
        let deviations = deviations.flat_map(|deviation| deviation.to_le_bytes().into_iter().take(width));
        Column { base, step, width, deviations: deviations.collect() }
    }

    fn get(&self, n: usize) -> u64 {
        let bytes = self.deviations.iter().skip(n * self.width).take(self.width);
        let deviation = bytes.rev().fold(0, |high, byte| high << 8 | u64::from(*byte));
        self.base.wrapping_add((n as u64).wrapping_mul(self.step)).wrapping_add(deviation)
    }
}

impl PackedRuns {
    pub(super) fn of(runs: &[TermRun]) -> PackedRuns {
        debug_assert!(!runs.is_empty());
        PackedRuns {
            len: runs.len(),
            firsts: Column::of(runs.iter().map(|run| run.first)),
            terms: Column::of(runs.iter().map(|run| run.term)),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn run(&self, n: usize) -> TermRun {
        TermRun { first: self.firsts.get(n), term: self.terms.get(n) }
    }

    /// The number of the last run that begins at or before `index`; 0 if none does.
    pub(super) fn position(&self, index: u64) -> usize {
        let mut lo = 0;
        let mut hi = self.len;
        while hi - lo > 1 {
            let middle = lo + (hi - lo) / 2;
            if self.firsts.get(middle) <= index {
                lo = middle;
            } else {
                hi = middle;
            }
        }
        lo
    }
}
