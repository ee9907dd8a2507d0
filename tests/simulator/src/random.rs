//! Seeded random choices.

use std::ops::RangeInclusive;
use std::time::Duration;

use seawall::io::sim::Rng;

/// Adds a number to a hash.
pub fn mix(hash: u64, number: u64) -> u64 {
    Rng::new(hash.rotate_left(23) ^ number).draw()
}

#[derive(Clone, Debug)]
pub struct Random(Rng);

impl Random {
    pub fn new(seed: u64) -> Random {
        Random(Rng::new(seed))
    }

    pub fn draw(&mut self) -> u64 {
        self.0.draw()
    }

    /// An independent sequence.
    pub fn fork(&mut self) -> Random {
        Random::new(self.draw())
    }

    pub fn between(&mut self, range: RangeInclusive<u64>) -> u64 {
        range.start() + self.0.below(range.end() - range.start() + 1)
    }

    pub fn one_in(&mut self, cases: u64) -> bool {
        self.0.below(cases) == 0
    }

    pub fn choose<T>(&mut self, items: impl IntoIterator<Item = T>) -> Option<T> {
        let items: Vec<T> = items.into_iter().collect();
        let at = self.0.below(items.len() as u64) as usize;
        items.into_iter().nth(at)
    }

    pub fn one_of<T, const N: usize>(&mut self, items: [T; N]) -> T {
        self.choose(items).expect("the array is not empty")
    }

    /// Up to `count` of the items, in random order.
    pub fn sample<T>(&mut self, items: impl IntoIterator<Item = T>, count: usize) -> Vec<T> {
        let mut items: Vec<T> = items.into_iter().collect();
        let count = count.min(items.len());
        (0..count).map(|_| items.swap_remove(self.0.below(items.len() as u64) as usize)).collect()
    }

    /// A number in the range, in which each order of magnitude is equally likely.
    pub fn magnitude(&mut self, range: RangeInclusive<u64>) -> u64 {
        let bits = self.between(range.start().max(&1).ilog2().into()..=range.end().max(&1).ilog2().into());
        self.between(1 << bits..=(2 << bits) - 1).clamp(*range.start(), *range.end())
    }

    /// A [`Random::magnitude`] of milliseconds.
    pub fn millis(&mut self, range: RangeInclusive<u64>) -> Duration {
        Duration::from_millis(self.magnitude(range))
    }
}
