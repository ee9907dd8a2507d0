//! The starts of a directory, by which its peers notice that it was rolled back.

use super::cursor::{Cursor, put_u64};

/// The number of starts that a directory remembers.
const REMEMBERED_STARTS: usize = 16;

/// One start of a host on a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Start {
    /// The directory's incarnation, a random number that it replaces when it finds itself rolled
    /// back.
    pub(crate) incarnation: u64,
    pub(crate) count: u64,
    /// A random number that the host draws at each start.
    pub(crate) run: u64,
}

impl Start {
    pub(crate) fn encode(&self, to: &mut Vec<u8>) {
        [self.incarnation, self.count, self.run].into_iter().for_each(|number| put_u64(to, number));
    }

    pub(crate) fn decode(from: &mut Cursor<'_>) -> Option<Start> {
        Some(Start { incarnation: from.u64()?, count: from.u64()?, run: from.u64()? })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Starts {
    latest: Start,
    /// The runs before the latest, newest first.
    earlier: Vec<u64>,
}

impl Starts {
    pub(crate) fn first(incarnation: u64, run: u64) -> Starts {
        Starts { latest: Start { incarnation, count: 1, run }, earlier: Vec::new() }
    }

    pub(crate) fn latest(&self) -> Start {
        self.latest
    }

    pub(crate) fn add(&mut self, run: u64) {
        self.earlier.insert(0, std::mem::replace(&mut self.latest.run, run));
        self.earlier.truncate(REMEMBERED_STARTS);
        self.latest.count = self.latest.count.saturating_add(1);
    }

    /// Whether this incarnation has had a start that it no longer knows of. A start that is too old
    /// to be remembered proves nothing.
    pub(crate) fn has_forgotten(&self, start: Start) -> bool {
        if start.incarnation != self.latest.incarnation {
            return false;
        }
        let Some(age) = self.latest.count.checked_sub(start.count) else { return true };
        let mut runs = [&self.latest.run].into_iter().chain(&self.earlier);
        usize::try_from(age).ok().and_then(|age| runs.nth(age)).is_some_and(|run| *run != start.run)
    }

    pub(crate) fn encode(&self, to: &mut Vec<u8>) {
        self.latest.encode(to);
        put_u64(to, self.earlier.len() as u64);
        self.earlier.iter().for_each(|run| put_u64(to, *run));
    }

    pub(crate) fn decode(from: &mut Cursor<'_>) -> Option<Starts> {
        Some(Starts { latest: Start::decode(from)?, earlier: from.list(Cursor::u64)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rolled_back_directory_has_forgotten_a_start_even_after_more_starts() {
        let image = Starts::first(7, 100);
        let mut original = image.clone();
        original.add(101);
        let seen = original.latest();
        let mut restored = image.clone();
        assert!(restored.has_forgotten(seen));
        for run in 200..200 + REMEMBERED_STARTS as u64 {
            restored.add(run);
            original.add(run);
            assert!(restored.has_forgotten(seen));
            assert!(!original.has_forgotten(seen) && !original.has_forgotten(image.latest()));
        }
        assert!(!Starts::first(8, 300).has_forgotten(seen), "another incarnation makes no claim");
    }
}
