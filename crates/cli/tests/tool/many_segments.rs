//! A log with far more segments than the process may open files: reads, backups, purges and the CLI
//! work, and descriptors and mappings stay bounded. `SEAWALL_SEGMENTS` sets the size.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Instant;

use seawall::groups::{GroupLog, GroupOptions, Position};
use seawall::io::RealDisk;
use seawall::{LogView, Options};
use seawall_test_support::process::{Limit, alone};

const OPEN_FILES: usize = 256;
const MAPPED_SEGMENTS: usize = 1024;

fn open(dir: &Path) -> GroupLog {
    let wal = Options::new().segment_size(16 << 10).block_align(8);
    GroupOptions::new().wal(wal).open(dir).unwrap()
}

/// One entry fills a segment.
fn payload(index: u64) -> Vec<u8> {
    index.to_le_bytes().repeat(875)
}

/// Thousands of syncs take no time in memory.
fn directory_in_memory() -> tempfile::TempDir {
    let parent = std::env::var_os("TMPDIR").unwrap_or("/dev/shm".into());
    tempfile::tempdir_in(parent).or_else(|_| tempfile::tempdir()).unwrap()
}

fn fill(log: &GroupLog, entries: u64) {
    let group = log.create_group(1, None).unwrap();
    for index in 0..entries {
        group.append(&[payload(index)]).unwrap().1.wait().unwrap();
    }
}

fn read_all(log: &GroupLog, entries: u64) {
    let group = log.group(1).unwrap();
    // Both directions, so that evicted segments are needed again.
    for index in (0..entries).chain((0..entries).rev()) {
        assert!(group.entries(index..index + 1, u64::MAX).unwrap()[0].payload == payload(index));
    }
}

fn descriptors() -> usize {
    std::fs::read_dir("/proc/self/fd").unwrap().count()
}

/// Checks the bounds, and prints the figures for `--nocapture`.
fn check_resources(step: &str, since: &mut Instant) {
    let maps = std::fs::read_to_string("/proc/self/maps").unwrap();
    let mappings = maps.lines().filter(|line| line.contains(".seg")).count();
    let descriptors = descriptors();
    println!("{step}: {descriptors} descriptors, {mappings} mappings, {:?}", since.elapsed());
    assert!(descriptors <= OPEN_FILES / 2, "{step}: {descriptors} descriptors");
    assert!(mappings <= MAPPED_SEGMENTS + 8, "{step}: {mappings} mappings");
    *since = Instant::now();
}

/// The CLI inherits the limit.
fn run_cli(args: &[&str], dir: &Path) {
    let output = Command::new(env!("CARGO_BIN_EXE_seawall")).args(args).arg(dir).output().unwrap();
    assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn descriptors_and_mappings_do_not_grow_with_the_log() {
    if !alone("many_segments::descriptors_and_mappings_do_not_grow_with_the_log") {
        return;
    }
    let segments: u64 = std::env::var("SEAWALL_SEGMENTS").map_or(1200, |n| n.parse().unwrap());
    Limit::OpenFiles.set(OPEN_FILES as u64);
    let root = directory_in_memory();
    let [dir, backup] = ["log", "backup"].map(|name| root.path().join(name));
    let clock = &mut Instant::now();

    let log = open(&dir);
    fill(&log, segments);
    assert!(log.wal().stats().segments >= segments);
    check_resources("append", clock);
    read_all(&log, segments);
    check_resources("read", clock);
    log.close().unwrap();
    drop(log);

    let log = open(&dir);
    check_resources("open", clock);
    let kept = log.group(1).unwrap().entries(0..segments, u64::MAX).unwrap();
    assert!(kept.iter().all(|entry| entry.payload == payload(entry.index)));
    assert!(kept.len() as u64 == segments && descriptors() <= OPEN_FILES / 2);
    drop(kept);
    read_all(&log, segments);
    assert_eq!(log.wal().stats().without_mapping, 0);
    check_resources("keep every entry, then read", clock);

    for command in ["verify", "inspect", "groups", "map"] {
        run_cli(&[command], &dir);
    }
    check_resources("CLI", clock);

    // The purge releases every segment that the backup has yet to copy.
    let view = LogView::open(&dir).unwrap();
    let capture = log.wal().capture().unwrap();
    let mut batch = log.batch();
    batch.purge(1, Position { index: segments - 1, term: 0 }).unwrap();
    log.commit(batch).unwrap();
    log.purge().unwrap();
    assert!(log.wal().stats().segments < 5);
    let target = Arc::new(RealDisk::open_or_create(&backup).unwrap());
    let copy = capture.copy_to(target).unwrap();
    copy.finish().unwrap();
    check_resources("purge during a backup", clock);

    // The files that the backup needed are deleted without a further call.
    let deadline = Instant::now() + std::time::Duration::from_mins(2);
    while std::fs::read_dir(&dir).unwrap().count() > 100 {
        assert!(Instant::now() < deadline, "released files remain");
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
    let stale = &view.segments()[view.segments().len() / 2];
    assert!(stale.heads().all(|head| matches!(head, Ok(_) | Err(seawall::Error::Corruption(_)))));
    assert!(view.has_released(stale.id()).unwrap());
    assert!(log.wal().background_error().is_none());
    drop((view, log));

    read_all(&open(&backup), segments);
    run_cli(&["verify"], &backup);
    check_resources("read the backup", clock);
}

#[test]
fn the_logs_of_a_process_share_the_descriptors() {
    if !alone("many_segments::the_logs_of_a_process_share_the_descriptors") {
        return;
    }
    Limit::OpenFiles.set(1024);
    let root = directory_in_memory();
    let dirs: Vec<_> = (0..16).map(|number| root.path().join(number.to_string())).collect();
    for dir in &dirs {
        fill(&open(dir), 150);
    }
    let logs: Vec<GroupLog> = dirs.iter().map(|dir| open(dir)).collect();
    logs.iter().for_each(|log| read_all(log, 150));
    assert!(descriptors() <= 768, "{} descriptors", descriptors());
}

/// The descriptors and mappings of this process that keep deleted files below `dir` on the disk.
fn deleted_files_in_use(dir: &Path) -> Vec<String> {
    let maps = std::fs::read_to_string("/proc/self/maps").unwrap();
    let descriptors = std::fs::read_dir("/proc/self/fd").unwrap();
    let targets = descriptors.filter_map(|entry| std::fs::read_link(entry.ok()?.path()).ok());
    let uses = targets.map(|path| path.display().to_string()).chain(maps.lines().map(str::to_owned));
    uses.filter(|name| name.contains(dir.to_str().unwrap()) && name.ends_with(".seg (deleted)")).collect()
}

#[test]
fn a_closed_group_holds_no_files_once_the_log_is_reopened() {
    const ENTRIES: u64 = 20_000;
    let dir = directory_in_memory();
    let open = || GroupOptions::new().wal(Options::new().segment_size(256 << 10)).open(dir.path()).unwrap();
    let append = |log: &GroupLog| {
        for _ in 0..ENTRIES / 1000 {
            log.group(1).unwrap().append(&[[7; 40]; 1000]).unwrap().1.wait().unwrap();
        }
    };
    // The first handle has written its segments, and the second has found them. With this many
    // entries in a segment, its footer is mapped too.
    let log = open();
    let writer = log.create_group(1, None).unwrap();
    append(&log);
    log.close().unwrap();
    let log = open();
    let reader = log.group(1).unwrap();
    assert_eq!(reader.entries(0..ENTRIES, u64::MAX).unwrap().len() as u64, ENTRIES);
    log.close().unwrap();

    let log = open();
    for closed in [&writer, &reader] {
        let entries = closed.entries(0..ENTRIES, u64::MAX).unwrap();
        assert!(entries.len() as u64 == ENTRIES && entries.iter().all(|entry| entry.payload == [7; 40][..]));
    }
    append(&log);
    let mut batch = log.batch();
    batch.purge(1, Position { index: 2 * ENTRIES - 1, term: 0 }).unwrap();
    log.commit(batch).unwrap();
    log.purge().unwrap();
    assert!(log.wal().stats().segments < 4);
    log.close().unwrap();
    drop(log);
    assert_eq!(deleted_files_in_use(dir.path()), [""; 0]);
    // A purged entry stays readable for as long as its file waits to be recycled.
    assert!(reader.entries(0..1, u64::MAX).ok().is_none_or(|entries| entries[0].payload == [7; 40][..]));
}
