//! The superblock follows the durable LSN of a running log, so that a zeroed or reverted tail is
//! noticed unless it is very young.

use std::assert_matches;
use std::sync::Arc;
use std::time::{Duration, Instant};

use seawall::format::PAGE;
use seawall::format::superblock::{FILE_NAME, Superblock};
use seawall::io::Disk;
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::{Error, LogView, Lsn, Options, Wal};

/// Far more than the second that an update takes on an idle machine.
const TIMEOUT: Duration = Duration::from_secs(30);

/// One segment takes all writes, so no rotation updates the superblock.
fn open(disk: &SimDisk) -> Result<Wal, Error> {
    let options = Options::new().segment_size(2 << 20).first_segment_size(2 << 20).block_align(8);
    options.open_on(Arc::new(disk.clone()))
}

/// The durable LSN that both slots of the superblock record.
fn recorded(disk: &SimDisk) -> Lsn {
    let bytes = disk.contents(FILE_NAME).unwrap();
    let slots = bytes.as_chunks::<PAGE>().0.iter().map(|page| Superblock::decode(page).unwrap().durable);
    slots.min().unwrap()
}

fn wait_until(mut holds: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !holds() {
        assert!(begun.elapsed() < TIMEOUT, "the superblock does not record the durable LSN");
        std::thread::sleep(Duration::from_millis(2));
    }
}

fn first_segment(disk: &SimDisk) -> String {
    disk.files().into_iter().filter(|name| name.ends_with(".seg")).min().unwrap()
}

/// Crashes the disk, and puts `earlier` in place of the first segment.
fn assert_revert_is_refused(disk: &SimDisk, earlier: Vec<u8>) {
    let crashed = disk.crash(CrashStyle::LoseAll);
    let name = first_segment(&crashed);
    crashed.remove(&name).unwrap();
    crashed.put(&name, earlier);
    assert_matches!(open(&crashed), Err(Error::Corruption(_)));
}

#[test]
fn an_idle_log_records_its_last_write() {
    let disk = SimDisk::new();
    let wal = open(&disk).unwrap();
    wal.append(b"first").unwrap();
    let earlier = disk.contents(&first_segment(&disk)).unwrap();
    let last = (0..30).map(|_| wal.append(b"command").unwrap()).max().unwrap();
    wait_until(|| recorded(&disk) > last);
    assert_revert_is_refused(&disk, earlier);

    let killed = disk.kill();
    assert!(!LogView::open_on(&(Arc::new(killed.clone()) as _)).unwrap().was_closed());
    assert_eq!(open(&killed).unwrap().iter().count(), 31);
    wal.close().unwrap();
    assert!(open(&disk).unwrap().recovery().clean);
}

#[test]
fn a_busy_log_records_its_progress_at_most_once_a_second() {
    let disk = SimDisk::new();
    let begun = Instant::now();
    let wal = open(&disk).unwrap();
    wal.append(b"first").unwrap();
    let earlier = disk.contents(&first_segment(&disk)).unwrap();
    let mut seen = vec![wal.append(b"second").unwrap()];
    wait_until(|| {
        wal.append(b"command").unwrap();
        let now = recorded(&disk);
        if Some(&now) > seen.last() {
            seen.push(now);
        }
        seen.len() == 3
    });
    assert!(begun.elapsed() >= Duration::from_secs(2));
    assert_eq!(wal.stats().rotations, 0);
    assert_revert_is_refused(&disk, earlier);
}
