//! W28: bytes that were handed out never change, whatever a later owner of the log does, in this
//! process or in another one.

use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use seawall::io::{Disk, RealDisk};
use seawall::repair::{Choice, Plan, undo};
use seawall::{LogView, Lsn, Options, Record, Wal};
use seawall_test_support::intercepted_disk::{InterceptedDisk, Interceptor};
use seawall_test_support::process::{alone, fork_and, in_forked_child};

const LEN: usize = 3000;
const KEPT: u8 = 1;

/// Without threads, footers and recycling are complete when a call returns.
fn options() -> Options {
    let options = Options::new().segment_size(32 << 10).spare_segments(8);
    options.threads(false).idle_marker(Duration::from_hours(1))
}

/// Fills a few segments, and returns their records.
fn write_and_read(wal: &Wal) -> Vec<Record> {
    let lsns: Vec<Lsn> = (0..15).map(|_| wal.append([KEPT; LEN]).unwrap()).collect();
    lsns.into_iter().map(|lsn| wal.read(lsn).unwrap()).collect()
}

/// Appends and releases until every earlier file has had its turn to be recycled.
fn churn(wal: &Wal) {
    for _ in 0..100 {
        wal.release(wal.append([2; LEN]).unwrap()).unwrap();
    }
    assert!(wal.stats().segments_recycled > 5, "new files are still recycled: {:?}", wal.stats());
    assert!(wal.background_error().is_none(), "{:?}", wal.background_error());
}

fn assert_unchanged(records: &[Record]) {
    for record in records {
        assert!(record.payload() == [KEPT; LEN], "the record at {} has changed", record.lsn());
    }
}

fn records_of_closed_log(dir: &Path) -> Vec<Record> {
    write_and_read(&options().open(dir).unwrap())
}

fn segment_files(dir: &Path) -> Vec<PathBuf> {
    let files = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let mut files: Vec<_> = files.filter(|path| path.extension().is_some_and(|e| e == "seg")).collect();
    files.sort();
    files
}

fn overwrite(path: &Path, offset: u64, bytes: &[u8]) {
    std::fs::File::options().write(true).open(path).unwrap().write_all_at(bytes, offset).unwrap();
}

/// The file and the offset of an LSN.
fn location(dir: &Path, lsn: Lsn) -> (PathBuf, u64) {
    let view = LogView::open(dir).unwrap();
    let segment = view.segments().iter().rfind(|segment| segment.first_lsn() <= lsn).unwrap();
    (segment.path().to_owned(), seawall::format::DATA_START + lsn.get() - segment.first_lsn().get())
}

#[test]
fn across_a_reopen() {
    let dir = tempfile::tempdir().unwrap();
    let kept = records_of_closed_log(dir.path());
    churn(&options().open(dir.path()).unwrap());
    assert_unchanged(&kept);
}

#[test]
fn from_a_closed_handle_that_is_read_after_the_reopen() {
    let dir = tempfile::tempdir().unwrap();
    let closed = options().open(dir.path()).unwrap();
    let lsns: Vec<Lsn> = write_and_read(&closed).iter().map(Record::lsn).collect();
    closed.close().unwrap();
    let wal = options().open(dir.path()).unwrap();
    let kept: Vec<Record> = lsns.iter().map(|lsn| closed.read(*lsn).unwrap()).collect();
    drop(closed);
    churn(&wal);
    assert_unchanged(&kept);
}

#[test]
fn from_a_closed_handle_of_a_deleted_log_whose_backup_is_opened() {
    let [original, backup] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let closed = options().open(original.path()).unwrap();
    let lsns: Vec<Lsn> = write_and_read(&closed).iter().map(Record::lsn).collect();
    closed.backup(backup.path(), |_| Ok(())).unwrap();
    closed.close().unwrap();
    original.close().unwrap();
    churn(&options().open(backup.path()).unwrap());
    let kept: Vec<Record> = lsns.iter().map(|lsn| closed.read(*lsn).unwrap()).collect();
    assert_unchanged(&kept);
}

#[test]
#[cfg(feature = "raft")]
fn a_raft_entry_across_a_reopen() {
    use raft::Storage as _;
    use raft::eraftpb::{ConfState, Entry};

    let dir = tempfile::tempdir().unwrap();
    let log = seawall::raft::RaftOptions::new().first_start(true).wal(options()).open(dir.path()).unwrap();
    let mut conf = ConfState::default();
    conf.voters = vec![1];
    let storage = log.create_group(1, conf).unwrap();
    let mut entry = Entry::default();
    entry.index = storage.recovered().last_index + 1;
    entry.term = 9;
    entry.data = vec![KEPT; LEN].into();
    let mut batch = log.batch();
    batch.append(1, std::slice::from_ref(&entry)).unwrap();
    log.commit(batch).unwrap();
    let context = raft::GetEntriesContext::empty(false);
    let kept = storage.entries(entry.index, entry.index + 1, None, context).unwrap();
    drop((storage, log));
    churn(&options().open(dir.path()).unwrap());
    assert!(kept == [entry]);
}

#[test]
fn while_another_process_recycles() {
    if !alone("kept_bytes::while_another_process_recycles") {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let kept = in_forked_child(records_of_closed_log(dir.path()), |inherited| {
        drop(inherited);
        churn(&options().open(dir.path()).unwrap());
    });
    assert_unchanged(&kept);
}

#[test]
fn in_a_forked_child_while_its_parent_recycles() {
    if !alone("kept_bytes::in_a_forked_child_while_its_parent_recycles") {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let wal = options().open(dir.path()).unwrap();
    let (mut done, parent) = std::io::pipe().unwrap();
    let ((kept, parent), child) = fork_and((write_and_read(&wal), parent), |(kept, parent)| {
        drop(parent);
        std::io::copy(&mut done, &mut std::io::sink()).unwrap();
        assert_unchanged(&kept);
    });
    drop(kept);
    churn(&wal);
    drop(parent);
    child.wait_for_success();
}

#[test]
fn through_hard_links() {
    let [dir, linked] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let kept = records_of_closed_log(dir.path());
    std::fs::copy(dir.path().join("superblock"), linked.path().join("superblock")).unwrap();
    for file in segment_files(dir.path()) {
        std::fs::hard_link(&file, linked.path().join(file.file_name().unwrap())).unwrap();
    }
    churn(&options().open(linked.path()).unwrap());
    assert_unchanged(&kept);
}

#[test]
fn in_a_log_with_a_standby() {
    let [dir, standby] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let open = || options().threads(true).standby(standby.path()).open(dir.path()).unwrap();
    let kept = write_and_read(&open());
    churn(&open());
    assert_unchanged(&kept);
}

#[test]
fn from_a_view_beside_a_writer() {
    let dir = tempfile::tempdir().unwrap();
    let wal = options().open(dir.path()).unwrap();
    drop(write_and_read(&wal));
    let view = LogView::open(dir.path()).unwrap();
    let segment = &view.segments()[0];
    let kept: Vec<Record> = segment.heads().map(|head| segment.read(head.unwrap().lsn).unwrap()).collect();
    churn(&wal);
    assert_unchanged(&kept);
}

/// Recovery moves the last block to a new segment, so the old segment's footer belongs where that
/// block was.
#[test]
fn when_recovery_rewrites_the_tail() {
    let dir = tempfile::tempdir().unwrap();
    let wal = options().open(dir.path()).unwrap();
    let lsns = [(); 2].map(|()| wal.append([KEPT; LEN]).unwrap());
    let kept = lsns.map(|lsn| wal.read(lsn).unwrap());
    // Take back what the close writes, as if the log had been poisoned instead.
    let superblock = std::fs::read(dir.path().join("superblock")).unwrap();
    let (file, marker) = location(dir.path(), wal.durable_lsn());
    drop(wal);
    overwrite(&dir.path().join("superblock"), 0, &superblock);
    overwrite(&file, marker, &[0; 512]);

    let wal = options().open(dir.path()).unwrap();
    assert!(wal.recovery().rewritten > 0, "{}", wal.recovery());
    let fill_segments = || (0..20).for_each(|_| _ = wal.append([2; LEN]).unwrap());
    fill_segments();
    assert_unchanged(&kept);
    assert_eq!(wal.segments()[0].footer_bytes, 0);
    drop(kept);
    fill_segments();
    assert!(wal.segments()[0].footer_bytes > 0, "the footer is written once the bytes are dropped");
}

#[test]
fn kept_bytes_of_a_closed_log_delay_no_footer() {
    let dir = tempfile::tempdir().unwrap();
    let kept = records_of_closed_log(dir.path());
    let wal = options().open(dir.path()).unwrap();
    let inherited = wal.segments().len();
    drop(write_and_read(&wal));
    assert!(wal.segments()[..inherited].iter().all(|segment| segment.footer_bytes > 0));
    assert_unchanged(&kept);
}

#[test]
fn across_a_repair_and_its_undo() {
    let dir = tempfile::tempdir().unwrap();
    let mut kept = records_of_closed_log(dir.path());
    let corrupt = kept.remove(8).lsn();
    let (file, offset) = location(dir.path(), corrupt);
    overwrite(&file, offset + 100, b"corrupt");
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::open(dir.path()).unwrap());
    let repair = || Plan::of(&disk, Choice::Cut).unwrap().apply(None).unwrap().undo_dir.unwrap();

    let undo_dir: Arc<dyn Disk> = Arc::new(RealDisk::open(&repair()).unwrap());
    kept.extend(records_of_closed_log(dir.path()));
    undo(&disk, &undo_dir).unwrap();
    assert_unchanged(&kept);
    repair();
    churn(&options().open(dir.path()).unwrap());
    assert_unchanged(&kept);
}

#[test]
fn files_are_recycled_once_the_bytes_are_dropped() {
    // A child that another test has just forked would pin the files too.
    if !alone("kept_bytes::files_are_recycled_once_the_bytes_are_dropped") {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let kept = records_of_closed_log(dir.path());
    let oldest = std::fs::File::open(&segment_files(dir.path())[0]).unwrap();
    let wal = options().open(dir.path()).unwrap();
    drop(kept);
    churn(&wal);
    assert_eq!(oldest.metadata().unwrap().nlink(), 1, "the file was deleted instead of recycled");
}

/// A directory whose files hide those of the OS, as those of an application's own `Disk` may.
#[derive(Clone)]
struct HidesFiles;

impl Interceptor for HidesFiles {
    const SHOWS_OS_FILES: bool = false;
}

#[test]
fn across_a_reopen_on_a_disk_that_hides_its_files() {
    let dir = tempfile::tempdir().unwrap();
    let kept = records_of_closed_log(dir.path());
    let disk = InterceptedDisk::wrap(Arc::new(RealDisk::open(dir.path()).unwrap()), HidesFiles);
    let wal = options().open_on(disk).unwrap();
    churn(&wal);
    assert_unchanged(&kept);
}
