//! The archive behaves as it did in the release.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use seawall::{Options, Wal};
use seawall_archive::{Archiver, Directory, Error, Moment, Plan, Store, moments, restore, status, verify};

/// An application's own store.
#[derive(Default)]
struct Memory(Mutex<BTreeMap<String, Vec<u8>>>);

impl Store for Memory {
    fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.0.lock().unwrap().insert(name.to_owned(), bytes.to_vec());
        Ok(())
    }

    fn get(&self, name: &str) -> io::Result<Vec<u8>> {
        self.0.lock().unwrap().get(name).cloned().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn list(&self, prefix: &str) -> io::Result<Vec<String>> {
        Ok(self.0.lock().unwrap().keys().filter(|name| name.starts_with(prefix)).cloned().collect())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.lock().unwrap().remove(name);
        Ok(())
    }
}

fn open(dir: &Path) -> Wal {
    Options::new().segment_size(1 << 20).open(dir).unwrap()
}

fn records(dir: &Path) -> Vec<Vec<u8>> {
    open(dir).iter().map(|record| record.unwrap().payload().to_vec()).collect()
}

#[test]
fn a_saved_log_is_verified_and_restored() {
    let dir = tempfile::tempdir().unwrap();
    let wal = open(&dir.path().join("log"));
    let store = Arc::new(Memory::default());
    let mut archiver = Archiver::new(&wal, store.clone());
    wal.append(b"one").unwrap();
    let first = archiver.save().unwrap();
    wal.append(b"two").unwrap();
    let second = archiver.save().unwrap();
    assert!(first.end < second.end && second.bytes > 0);

    assert!(verify(&*store, |_| {}).unwrap().is_ok());
    assert_eq!(status(&*store).unwrap().last.0, second.end);
    let ends: Vec<_> = moments(&*store).unwrap().into_iter().map(|(end, _)| end).collect();
    assert_eq!(ends, [first.end, second.end]);

    let (latest, earlier) = (dir.path().join("latest"), dir.path().join("earlier"));
    assert_eq!(restore(&*store, &latest, Moment::Latest).unwrap().end, second.end);
    assert_eq!(records(&latest), [b"one", b"two"]);
    Plan::new(&*store, Moment::Below(first.end)).unwrap().restore(&earlier, |_| {}).unwrap();
    assert_eq!(records(&earlier), [b"one"]);
}

#[test]
fn a_background_archiver_saves_when_it_is_stopped() {
    let (dir, archive) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let wal = open(&dir.path().join("log"));
    let store = Arc::new(Directory::open(archive.path()).unwrap());
    let archiver = Archiver::new(&wal, store.clone()).keep_until_saved(64 << 20).unwrap();
    let running = archiver.every(Duration::from_secs(3600));
    wal.append(b"last").unwrap();
    running.stop().unwrap();

    let copy = dir.path().join("copy");
    restore(&*store, &copy, Moment::Latest).unwrap();
    assert_eq!(records(&copy), [b"last"]);
}

#[test]
fn the_archive_of_another_log_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let store = Arc::new(Memory::default());
    let save = |name: &str| {
        let wal = open(&dir.path().join(name));
        wal.append(name).unwrap();
        Archiver::new(&wal, store.clone()).save()
    };
    save("first").unwrap();
    assert!(matches!(save("second"), Err(Error::OtherLog { .. })));
}

#[test]
fn a_corrupt_object_is_reported_and_not_restored() {
    let dir = tempfile::tempdir().unwrap();
    let wal = open(&dir.path().join("log"));
    let store = Arc::new(Memory::default());
    wal.append(b"needle").unwrap();
    Archiver::new(&wal, store.clone()).save().unwrap();
    for bytes in store.0.lock().unwrap().values_mut() {
        if let Some(at) = bytes.windows(6).position(|window| window == b"needle") {
            bytes[at] ^= 1;
        }
    }
    assert!(!verify(&*store, |_| {}).unwrap().is_ok());
    assert!(restore(&*store, dir.path().join("copy"), Moment::Latest).is_err());
}
