//! What is too old goes, and nothing that a moment needs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant, SystemTime};

use crate::archiver::Archiver;
use crate::error::{Error, Result};
use crate::history::in_time;
use crate::moment::{self, Content, Key};
use crate::parts::Parts;
use crate::store::Store;

/// An archiver looks at least so often for what is too old.
const EACH: Duration = Duration::from_secs(3600);

/// After a look an archiver waits for so many times as long: a store with many moments takes long to list them.
const PAUSE: u32 = 100;

/// The same while it has not seen all of them.
const SHORT_PAUSE: u32 = 10;

/// A clock that goes wrong by more than this between two looks was set.
const DRIFT: Duration = Duration::from_secs(60);

/// Which files the moments need that are kept.
#[derive(Debug, Default)]
pub(crate) struct Needed {
    /// The last moment that needs each.
    files: BTreeMap<String, Key>,
    /// Those whose needs are known.
    known: BTreeSet<Key>,
    /// When it was looked last, and what the log's clock said then.
    looked: Option<(Instant, SystemTime)>,
    /// How long to wait then.
    pause: Duration,
}

impl Needed {
    pub(crate) fn learn(&mut self, key: Key, content: Content) {
        for (file, _) in content.files() {
            let last = self.files.entry(file).or_insert(key);
            *last = key.max(*last);
        }
        self.known.insert(key);
    }
}

impl Archiver {
    /// Forgets moments that are older than this, except the newest of them, and what only they needed, now and then after something was saved.
    #[must_use]
    pub fn keep_for(mut self, age: Duration) -> Archiver {
        self.age = Some(age);
        self
    }

    /// Forgets moments that are older than this, except the newest of them, and what only they needed. Returns how many were forgotten.
    ///
    /// Call it on the archiver that saves. One that saves by itself does it too: see [`Archiver::keep_for`].
    ///
    /// # Errors
    /// [`Error::Store`]: what was not removed will be by the next call.
    pub fn forget_older_than(&mut self, age: Duration) -> Result<usize> {
        Ok(self.forget(age, None)?.unwrap_or(0))
    }

    /// Does what [`Archiver::keep_for`] says, if it is time, for an archiver that saves at this interval. What takes longer than a part of it goes on
    /// after the next moment.
    pub(crate) fn forget_what_is_old(&mut self, interval: Duration) -> Result<()> {
        let Some(age) = self.age else { return Ok(()) };
        let now = self.log.wal().now();
        // A clock that is wrong must not cost the archive: it has to agree with itself for a while.
        let Some((looked, then)) = self.needed.looked else {
            (self.needed.looked, self.needed.pause) = (Some((Instant::now(), now)), EACH.min(interval * 10));
            return Ok(());
        };
        let passed = looked.elapsed();
        let is_right = then + passed <= now + DRIFT && now <= then + passed + DRIFT;
        if passed < self.needed.pause {
            return Ok(());
        }
        let begun = Instant::now();
        let done = if is_right { self.forget(age, Some(interval / 10)) } else { Ok(Some(0)) };
        let took = begun.elapsed();
        let is_done = matches!(done, Ok(Some(_)));
        let pause = if is_done { (took * PAUSE).max(interval * 10) } else { took * SHORT_PAUSE };
        (self.needed.looked, self.needed.pause) = (Some((Instant::now(), now)), pause.min(EACH));
        done.map(drop)
    }

    /// Returns how many moments were forgotten; `None` if there was no time for all of them. Each call does something of it.
    fn forget(&mut self, age: Duration, most: Option<Duration>) -> Result<Option<usize>> {
        let since = self.log.wal().now().checked_sub(age).unwrap_or(SystemTime::UNIX_EPOCH);
        let (store, needed) = (&*self.store, &mut self.needed);
        let begun = Instant::now();
        let all = moment::all(store)?;
        let turn = Turn { until: most.map(|most| Instant::now() + most) }.after_list(begun);
        let run = in_time(&all);
        let new = run.partition_point(|at| all.get(*at).is_some_and(|key| key.time() < since));
        let old = new.checked_sub(1).and_then(|newest| run.get(newest)).copied().unwrap_or(0);
        let (old, rest) = all.split_at(old);
        for key in rest.iter().filter(|key| !needed.known.contains(key)).copied().collect::<Vec<_>>() {
            needed.learn(key, Content::read(store, key)?);
            if turn.is_over() {
                return Ok(None);
            }
        }
        // Another archiver may be about to name files that no moment has named yet.
        let saves = self.there.as_ref().is_some_and(|there| there.last == all.last().copied());
        let mut files = BTreeSet::new();
        for key in old.iter().filter(|_| !saves) {
            files.extend(Content::read(store, *key)?.files().map(|(name, _)| name));
        }
        // First the moments, so that none ever names what is gone.
        if !turn.remove(store, old.iter().map(|key| key.name()))? {
            return Ok(None);
        }
        let first = rest.first().copied();
        needed.known.retain(|key| Some(*key) >= first);
        needed.files.retain(|_, last| Some(*last) >= first);
        let mut there = self.there.as_mut();
        files.extend(there.iter().filter(|_| saves).flat_map(|there| there.files.keys().cloned()));
        files.retain(|file| !needed.files.contains_key(file));
        // What was saved for a moment that is still to come may go, too. It is saved again, also if not all is removed now.
        if let Some(there) = &mut there {
            there.beside.retain(|_, (file, _)| !files.contains(file));
            there.files.extend(files.iter().map(|file| (file.clone(), 0)));
        }
        for (nth, file) in files.into_iter().enumerate() {
            if nth > 0 && turn.is_over() {
                return Ok(None);
            }
            let begun = Instant::now();
            let parts = Parts::of_file(store, &file)?;
            if !turn.after_list(begun).remove(store, parts.names())? {
                return Ok(None);
            }
            there.iter_mut().for_each(|there| _ = there.files.remove(&file));
        }
        Ok(Some(old.len()))
    }
}

/// The time for a part of the work.
struct Turn {
    until: Option<Instant>,
}

impl Turn {
    /// Goes on for at least as long as the list took that was begun then: otherwise a large archive would grow faster than anything is removed.
    fn after_list(&self, begun: Instant) -> Turn {
        Turn { until: self.until.map(|until| until.max(Instant::now() + begun.elapsed())) }
    }

    fn is_over(&self) -> bool {
        self.until.is_some_and(|until| until < Instant::now())
    }

    /// Returns whether there was time for all.
    fn remove(&self, store: &dyn Store, names: impl Iterator<Item = String>) -> Result<bool> {
        for name in names {
            store.remove(&name).map_err(Error::store("remove", &name))?;
            if self.is_over() {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::restore::moments;
    use crate::store::Directory;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    #[test]
    fn a_clock_that_is_wrong_for_a_while_costs_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let clock = Arc::new(AtomicU64::new(0));
        let at = |seconds: u64| SystemTime::UNIX_EPOCH + Duration::from_secs(1_700_000_000 + seconds);
        let now = Arc::clone(&clock);
        let options = seawall::Options::new().clock(move || at(now.load(Ordering::Relaxed)));
        let wal = options.open(dir.path().join("log")).unwrap();
        let store = Arc::new(Directory::open(dir.path().join("archive")).unwrap());
        let mut archiver = Archiver::new(&wal, store.clone()).keep_for(Duration::from_secs(500));
        for seconds in [100, 200, 300, 1000] {
            clock.store(seconds, Ordering::Relaxed);
            wal.append(b"a record").unwrap();
            archiver.save().unwrap();
        }
        let mut look = |seconds| {
            clock.store(seconds, Ordering::Relaxed);
            while archiver.needed.looked.is_some_and(|(looked, _)| looked.elapsed() < archiver.needed.pause) {
                std::thread::yield_now();
            }
            archiver.forget_what_is_old(Duration::from_millis(1)).unwrap();
            moments(&*store).unwrap()[0].1
        };
        for seconds in [1_000_000, 1010, 2_000_000, 1020] {
            assert_eq!(look(seconds), at(100), "when it is {seconds}");
        }
        // Each time a part of it is done.
        assert!((0..100).any(|_| look(1020) == at(300)));
    }
}
