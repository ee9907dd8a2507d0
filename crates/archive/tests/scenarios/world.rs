//! A log, an archive in a directory, and a clock that the test sets.

use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use seawall::{Lsn, Options, Wal};
use seawall_archive::{Archiver, Directory, Error, Moment, Plan, StateAge, Store, restore, status};

const START: i64 = 1_700_000_000;
pub const TEN_YEARS: i64 = 315_360_000;

pub fn at(second: i64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs((START + second).try_into().unwrap())
}

pub fn second_of(time: SystemTime) -> i64 {
    i64::try_from(time.duration_since(UNIX_EPOCH).unwrap().as_secs()).unwrap() - START
}

/// Sees each call as (operation, name, size), and may fail it or answer a listing with nothing.
type Hook = dyn Fn(&str, &str, usize) -> io::Result<Option<Vec<String>>> + Send + Sync;

/// A directory whose calls a test can intercept.
pub struct Hooked {
    pub directory: Directory,
    hook: Mutex<Arc<Hook>>,
}

impl Hooked {
    pub fn set(
        &self,
        hook: impl Fn(&str, &str, usize) -> io::Result<Option<Vec<String>>> + Send + Sync + 'static,
    ) {
        *self.hook.lock().unwrap() = Arc::new(hook);
    }

    pub fn reset(&self) {
        self.set(|_, _, _| Ok(None));
    }

    fn call(&self, op: &str, name: &str, size: usize) -> io::Result<Option<Vec<String>>> {
        let hook = Arc::clone(&self.hook.lock().unwrap());
        hook(op, name, size)
    }
}

impl Store for Hooked {
    fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.call("put", name, bytes.len())?;
        // Without syncs, which would only make the tests slow.
        let path = PathBuf::from(self.location().unwrap()).join(name);
        std::fs::create_dir_all(path.parent().unwrap())?;
        std::fs::write(path.with_extension("unfinished"), bytes)?;
        std::fs::rename(path.with_extension("unfinished"), path)
    }

    fn get(&self, name: &str) -> io::Result<Vec<u8>> {
        self.call("get", name, 0)?;
        self.directory.get(name)
    }

    fn list(&self, prefix: &str) -> io::Result<Vec<String>> {
        self.call("list", prefix, 0)?.map_or_else(|| self.directory.list(prefix), Ok)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.call("remove", name, 0)?;
        self.directory.remove(name)
    }

    fn location(&self) -> Option<String> {
        self.directory.location()
    }
}

pub struct World {
    above: tempfile::TempDir,
    clock: Arc<AtomicI64>,
    pub store: Arc<Hooked>,
}

impl World {
    pub fn new() -> World {
        let above = tempfile::tempdir().unwrap();
        let directory = Directory::open(above.path().join("archive")).unwrap();
        let store = Arc::new(Hooked { directory, hook: Mutex::new(Arc::new(|_, _, _| Ok(None))) });
        World { above, clock: Arc::default(), store }
    }

    pub fn dir(&self, name: &str) -> PathBuf {
        self.above.path().join(name)
    }

    pub fn set_clock(&self, second: i64) {
        self.clock.store(second, Ordering::Relaxed);
    }

    pub fn options(&self) -> Options {
        let clock = Arc::clone(&self.clock);
        Options::new().segment_size(64 << 10).threads(false).clock(move || at(clock.load(Ordering::Relaxed)))
    }

    pub fn open(&self, name: &str) -> Wal {
        self.options().open(self.dir(name)).unwrap()
    }

    pub fn archiver(&self, wal: &Wal) -> Archiver {
        Archiver::new(wal, self.store.clone())
    }

    /// Sets the clock, and appends a record that holds that second.
    pub fn write(&self, wal: &Wal, second: i64) -> Lsn {
        self.set_clock(second);
        wal.append(second.to_le_bytes().repeat(500)).unwrap()
    }

    /// Writes and saves at each of these seconds.
    pub fn run(&self, wal: &Wal, archiver: &mut Archiver, seconds: impl IntoIterator<Item = i64>) {
        for second in seconds {
            self.write(wal, second);
            archiver.save().unwrap();
        }
    }

    pub fn restore_and_open(&self, name: &str, moment: Moment) -> Wal {
        restore(&*self.store, self.dir(name), moment).unwrap();
        self.open(name)
    }

    /// Restores the log for a state into a new directory, verifies it and opens it.
    pub fn restore_for(&self, moment: Moment, age: &StateAge) -> Result<Wal, Error> {
        let dir = self.new_dir();
        Plan::new(&*self.store, moment)?.for_state(age)?.restore(&dir, |_| {})?;
        assert!(!dir.join("lost-data").exists());
        let report = seawall::verify(&dir).unwrap();
        assert!(report.is_ok(), "{report}");
        Ok(self.options().open(dir).unwrap())
    }

    /// Backs up the log. The tests keep its state in memory.
    pub fn backup(&self, wal: &Wal) -> StateAge {
        let dir = self.new_dir();
        wal.backup(&dir, |_| Ok(())).unwrap();
        StateAge::Backup(dir)
    }

    fn new_dir(&self) -> PathBuf {
        (0..).map(|number| self.dir(&format!("copy-{number}"))).find(|dir| !dir.exists()).unwrap()
    }

    /// The seconds in the records of a restored log.
    pub fn restored(&self, moment: Moment) -> Result<Vec<i64>, Error> {
        let dir = tempfile::tempdir().unwrap();
        restore(&*self.store, dir.path(), moment)?;
        let report = seawall::verify(dir.path()).unwrap();
        // An operator must not take the restored mark for a stray file.
        assert!(report.is_ok() && !report.to_string().contains("not part of the log"), "{report}");
        Ok(seconds_in(&self.options().open(dir.path()).unwrap()))
    }

    pub fn as_of(&self, second: i64) -> Result<Vec<i64>, Error> {
        self.restored(Moment::At(at(second)))
    }

    pub fn ranges(&self) -> Vec<(i64, i64)> {
        let ranges = status(&*self.store).unwrap().ranges;
        ranges.iter().map(|range| (second_of(*range.start()), second_of(*range.end()))).collect()
    }

    pub fn objects(&self, prefix: &str) -> Vec<String> {
        let mut names = self.store.directory.list(prefix).unwrap();
        names.sort();
        names
    }
}

pub fn seconds_in(wal: &Wal) -> Vec<i64> {
    wal.iter().map(|record| second_in(&record.unwrap())).collect()
}

/// The seconds in the records that a replay returns.
pub fn replayed(wal: &Wal) -> Vec<i64> {
    wal.replay().unwrap().map(|record| second_in(&record.unwrap())).collect()
}

fn second_in(record: &seawall::Record) -> i64 {
    i64::from_le_bytes(record.payload()[..8].try_into().unwrap())
}

pub fn all(seconds: impl IntoIterator<Item = i64>) -> Vec<i64> {
    seconds.into_iter().collect()
}

/// Bytes that do not compress.
pub fn noise(rng: &mut seawall::io::sim::Rng, len: usize) -> Vec<u8> {
    std::iter::repeat_with(|| rng.draw().to_le_bytes()).flatten().take(len).collect()
}
