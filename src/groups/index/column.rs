//! A compact sequence of numbers that rise by steps of similar size.

/// A sequence whose nth number is `base + n * step + deviation[n]`. All arithmetic wraps, so any
/// sequence can be stored.
#[derive(Clone, Debug)]
pub(super) struct Column {
    base: u64,
    step: u64,
    /// The size of each deviation in bytes.
    width: usize,
    deviations: Box<[u8]>,
}

impl Column {
    pub(super) fn of(numbers: impl Iterator<Item = u64> + Clone) -> Column {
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

    pub(super) fn get(&self, n: usize) -> u64 {
        let bytes = self.deviations.iter().skip(n * self.width).take(self.width);
        let deviation = bytes.rev().fold(0, |high, byte| high << 8 | u64::from(*byte));
        self.base.wrapping_add((n as u64).wrapping_mul(self.step)).wrapping_add(deviation)
    }
}
