//! Full disks on copy-on-write file systems. Preallocated space stays writable. If a snapshot or
//! reflink shares that space, the log frees other space instead. The log is not poisoned, can
//! release segments, and reopens.

use std::assert_matches;
use std::sync::Arc;

use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::io::{Access, Disk as _};
use seawall::{Error, Lsn, Options, Wal};

const RECORD: usize = 13_000;
/// Records per segment.
const RECORDS_PER_SEGMENT: usize = 3;

fn options() -> Options {
    Options::new().segment_size(64 << 10).max_staged_size(16 << 10).mmap(false).threads(false)
}

fn open(disk: &SimDisk) -> Wal {
    options().open_on(Arc::new(disk.clone())).unwrap()
}

/// Simulates another process taking all free space.
fn fill(disk: &SimDisk) {
    disk.set_space(Some(u64::MAX / 2));
    let used = u64::MAX / 2 - disk.free_space().unwrap();
    disk.set_space(Some(used));
}

/// Appends until the disk is full; returns the records.
fn until_full(wal: &Wal) -> Vec<Lsn> {
    let mut lsns = Vec::new();
    loop {
        match wal.append([7; RECORD]) {
            Ok(lsn) => lsns.push(lsn),
            Err(e) => {
                assert!(e.is_full(), "{e}");
                assert!(wal.poisoned().is_none());
                return lsns;
            }
        }
    }
}

fn open_with_records(disk: &SimDisk, records: u8) -> (Wal, Vec<Lsn>) {
    let wal = open(disk);
    let lsns = (0..records).map(|n| wal.append([n; RECORD]).unwrap()).collect();
    (wal, lsns)
}

#[test]
fn preallocated_space_stays_writable() {
    for records in 1..14 {
        let disk = SimDisk::new();
        disk.copy_on_write();
        let (wal, _) = open_with_records(&disk, records);
        if records > 8 {
            // Recycled files are overwritten in place too.
            wal.release(wal.durable_lsn()).unwrap();
        }
        fill(&disk);
        // The rest of the active segment and the preallocated one remain writable.
        let more = until_full(&wal);
        assert!(more.len() >= RECORDS_PER_SEGMENT, "{records}: {}", more.len());
        assert!(disk.contents("reserve").is_some(), "{records}: the reserve was freed");
        wal.release(more[more.len() - 1]).unwrap();
        assert!(until_full(&wal).len() >= RECORDS_PER_SEGMENT, "{records}: no space after a release");
        drop(wal);
        assert!(open(&disk).recovery().cut.is_empty());
    }
}

/// Files from an earlier release were not marked for in-place writes.
#[test]
fn copy_on_write_files_are_not_recycled() {
    let disk = SimDisk::new();
    let (wal, _) = open_with_records(&disk, 12);
    wal.release(wal.durable_lsn()).unwrap();
    assert!(wal.stats().spare_segments > 0);
    drop(wal);
    for name in disk.files() {
        disk.put(&name, disk.contents(&name).unwrap());
    }
    disk.copy_on_write();
    let (wal, _) = open_with_records(&disk, 20);
    let superblock = disk.open("superblock", Access::ReadWrite).unwrap();
    assert!(superblock.write_in_place().unwrap(), "the superblock was not moved to a new file");
    let stats = wal.stats();
    assert_eq!((stats.segments_recycled, stats.background_errors), (0, 0), "{stats:?}");
    wal.release(wal.durable_lsn()).unwrap();
    (0..20).for_each(|_| assert!(wal.append([1; RECORD]).is_ok()));
    assert!(wal.stats().segments_recycled > 0);
}

#[test]
fn shared_extents_make_log_free_space() {
    for copies_on_write in [false, true] {
        for records in 1..14 {
            let disk = SimDisk::new();
            if copies_on_write {
                disk.copy_on_write();
            }
            let (wal, mut lsns) = open_with_records(&disk, records);
            disk.share_files();
            fill(&disk);
            lsns.extend(until_full(&wal));
            let what = format!("{copies_on_write} {records}");
            assert!(lsns.len() > usize::from(records), "{what}: accepted records were not written");
            // The release frees no space, because the copy holds the extents, but it still takes
            // effect.
            wal.release(lsns[lsns.len() - 1]).unwrap();
            until_full(&wal);
            let found = [disk.clone(), disk.kill(), disk.crash(CrashStyle::LoseAll)];
            let first = wal.first_lsn();
            let kept = wal.iter().count();
            drop(wal);
            for disk in found {
                let wal = open(&disk);
                assert_eq!((wal.first_lsn(), wal.iter().count()), (first, kept), "{what}");
                // Space becomes available, for example because the copy was deleted.
                disk.set_space(Some(u64::MAX / 2));
                wal.append([1; RECORD]).unwrap();
            }
        }
    }
}

/// Shared extents on a full disk, with concurrent writers.
#[test]
fn accepted_batches_are_written_on_full_disk() {
    for round in 0..60u64 {
        let disk = SimDisk::new();
        let wal = options().threads(true).max_staged_size(64 << 10).open_on(Arc::new(disk.clone())).unwrap();
        (0..round % 9).for_each(|_| assert!(wal.append([1; RECORD]).is_ok()));
        disk.share_files();
        fill(&disk);
        let written: usize = std::thread::scope(|scope| {
            let writer = || {
                let mut written = 0;
                for _ in 0..12 {
                    let mut batch = wal.batch();
                    batch.push([2; 3000]);
                    match wal.submit(&batch).map(|ticket| ticket.wait()) {
                        Ok(Ok(_)) => written += 1,
                        Err(e) if e.is_full() => {}
                        Ok(Err(e)) | Err(e) => panic!("{e}\n{}", disk.trace().join("\n")),
                    }
                }
                written
            };
            let writers: Vec<_> = (0..4).map(|_| scope.spawn(writer)).collect();
            writers.into_iter().map(|writer| writer.join().unwrap()).sum()
        });
        let before = usize::try_from(round % 9).unwrap();
        assert_eq!(wal.iter().count(), before + written);
        disk.set_space(None);
        // The first append may get the error of a preallocation that began while the disk was full.
        wal.append([3; RECORD]).or_else(|_| wal.append([3; RECORD])).unwrap();
        wal.close().unwrap();
        assert_eq!(open(&disk.crash(CrashStyle::LoseAll)).iter().count(), before + written + 1);
    }
}

/// The log has no reserve or spare file left to free.
#[test]
fn no_space_to_free_poisons_until_reopen() {
    let disk = SimDisk::new();
    let (wal, lsns) = open_with_records(&disk, 5);
    disk.share_files();
    fill(&disk);
    disk.take("reserve");
    fill(&disk);
    let e = loop {
        if let Err(e) = wal.append([1; RECORD]) {
            break e;
        }
    };
    assert_matches!(e, Error::Poisoned { .. });
    assert!(e.to_string().contains("free space"), "{e}");
    drop(wal);
    disk.set_space(None);
    assert!(open(&disk).iter().count() >= lsns.len());
}

/// `cp --sparse=always` turns a file of zeros into a hole.
#[cfg(unix)]
#[test]
fn sparse_reserve_is_reallocated() {
    use std::os::unix::fs::MetadataExt as _;
    let dir = tempfile::tempdir().unwrap();
    let options = || Options::new().segment_size(256 << 10).threads(false);
    options().open(dir.path()).unwrap().append(b"one").unwrap();
    let reserve = dir.path().join("reserve");
    let len = std::fs::metadata(&reserve).unwrap().len();
    std::fs::File::create(&reserve).unwrap().set_len(len).unwrap();
    assert_eq!(std::fs::metadata(&reserve).unwrap().blocks(), 0);
    let wal = options().open(dir.path()).unwrap();
    wal.append(b"two").unwrap();
    let found = std::fs::metadata(&reserve).unwrap();
    assert_eq!((found.len(), wal.stats().reserve_bytes), (len, len));
    assert!(found.blocks() * 512 >= len, "{} blocks", found.blocks());
}

/// Released files are shorter than new segments, so the log deletes one to extend another. The
/// error of a preallocation that began before the release must not be returned after it.
#[test]
fn release_makes_space_available_at_once() {
    for threads in [false, true] {
        for records in 4..14 {
            let disk = SimDisk::new();
            let wal = options().threads(threads).open_on(Arc::new(disk.clone())).unwrap();
            (0..records).for_each(|_| assert!(wal.append([1; RECORD]).is_ok()));
            fill(&disk);
            let last = until_full(&wal).pop().unwrap_or(wal.durable_lsn());
            wal.release(last).unwrap();
            assert!(!until_full(&wal).is_empty(), "{threads} {records}");
        }
    }
}
