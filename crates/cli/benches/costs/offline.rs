//! Calls that examine a closed log, and the archive.

use std::hint::black_box;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use seawall::LogView;
use seawall::groups::inspect::GroupView;
use seawall::groups::{self};
use seawall::raft::inspect::RaftView;
use seawall::raft::{self};
use seawall::repair::{Choice, Plan};
use seawall_archive::{Archiver, Directory, Moment};
use seawall_test_support::raft::conf;

use crate::baseline::Step::{self, Compress, Decompress, Files, Index, Read, Scan, Seek};
use crate::logs::{Interface, Layer, Log, payload, raft_options};
use crate::raft_drivers::applied_log;
use crate::reasons::{
    ARCHIVE_CHECKS, ARCHIVED_SNAPSHOTS, DECRYPTION, HEADERS, LIVENESS, LOSS, SEARCH, SMALL_RUNS, SOURCE,
};
use crate::report::Outcome;
use crate::run::{ALL, Case, GROUPED, Run, case, disk};
use crate::writes::copy_job;

pub(crate) const ARCHIVED: &str = "plain-compressed plain-encrypted raft-many";

pub(crate) const CASES: &[Case] = &[
    case("LogView: open", ALL, |run| run.measure(&end_job(run), || view(run))).needs(&[SEARCH]),
    case("LogView: read every record", "plain", |run| {
        let view = view(run);
        run.measure(&[Read(run.records)], || {
            for segment in view.segments() {
                segment.heads().for_each(|head| drop(black_box(segment.read(head.unwrap().lsn).unwrap())));
            }
        })
    }),
    case("LogView: the groups", GROUPED, |run| {
        let view = view(run);
        run.measure(&view_job(run), || match run.kind.layer {
            Layer::Raft => drop(RaftView::of(&view).unwrap()),
            _ => drop(GroupView::of(&view).unwrap()),
        })
    })
    .needs(&[HEADERS]),
    case("verify", ALL, |run| {
        let (disk, options) = (disk(&run.dir()), run.kind.options());
        run.measure(&verify_job(run), || match run.kind.layer {
            Layer::Plain => drop(seawall::inspect::verify_on(&disk).unwrap()),
            Layer::Raft => drop(raft::inspect::verify_on(&disk, &raft_options(options), |_| {}).unwrap()),
            _ => drop(groups::inspect::verify_on(&disk, &options, |_| {}).unwrap()),
        })
    })
    .needs(&[SEARCH, DECRYPTION]),
    case("plan to truncate a corrupt log", "plain", |run| {
        let disk = disk(&corrupt_copy(run));
        run.measure(&verify_job(run), || Plan::of(&disk, Choice::Cut).unwrap())
    })
    .needs(&[SEARCH, LOSS]),
    case("plan to drop corrupt groups", "groups raft", |run| {
        let (disk, options) = (disk(&corrupt_copy(run)), run.kind.options());
        run.measure(&verify_job(run), || match run.kind.layer {
            Layer::Raft => drop(raft::repair::DropPlan::of(&disk, &raft_options(options)).unwrap()),
            _ => drop(groups::repair::DropPlan::of(&disk, &options).unwrap()),
        })
    })
    .needs(&[SEARCH, DECRYPTION, LOSS]),
    case("plan to repair from a copy", "groups raft", |run| {
        let (source, disk, options) = (disk(&run.dir()), disk(&corrupt_copy(run)), run.kind.options());
        run.measure(&verify_job(run), || match run.kind.layer {
            Layer::Raft => drop(raft::repair::CopyPlan::of(&disk, &source, &raft_options(options)).unwrap()),
            _ => drop(groups::repair::CopyPlan::of(&disk, &source, &options).unwrap()),
        })
    })
    .needs(&[SEARCH, DECRYPTION, LOSS, SOURCE]),
    case("survey for a lost quorum", "raft", |run| {
        let (disk, options) = (disk(&run.dir()), raft_options(run.kind.options()));
        run.measure(&verify_job(run), || raft::lost_quorum::Survey::of(&disk, &options).unwrap())
    })
    .needs(&[SEARCH, LIVENESS]),
    case("archive: first run", ARCHIVED, |run| {
        let log = run.open_copy();
        let mut archiver = archiver(&log, &run.empty_dir());
        run.measure(&[&copy_job(run)[..], &[Compress(run.bytes)]].concat(), || archiver.save().unwrap())
    })
    .needs(&[ARCHIVE_CHECKS]),
    case("archive: 20 runs after one record each", ARCHIVED, |run| small_runs(run, &run.open_copy()))
        .needs(&[ARCHIVE_CHECKS]),
    case("archive: 20 runs beside many snapshots", "raft-many", |run| {
        let log = applied_log(run);
        for id in 1..=run.groups / 10 {
            log.as_raft().unwrap().group(id).unwrap().save_snapshot(1, conf(&[1]), payload(id)).unwrap();
        }
        small_runs(run, &log)
    })
    .needs(&[ARCHIVE_CHECKS, ARCHIVED_SNAPSHOTS]),
    case("archive: verify", ARCHIVED, |run| {
        let store = Directory::open(archive(run)).unwrap();
        run.measure(&[Scan(run.bytes), Read(run.records)], || {
            seawall_archive::verify(&store, |_| {}).unwrap()
        })
    }),
    case("archive: restore", ARCHIVED, |run| {
        let (store, to) = (Directory::open(archive(run)).unwrap(), run.empty_dir());
        run.measure(&restore_job(run), || seawall_archive::restore(&store, to, Moment::Latest).unwrap())
    }),
];

fn view(run: &Run<'_>) -> LogView {
    LogView::open(run.dir()).unwrap().with_codecs_of(&run.kind.options())
}

/// Finds the end of the log. Only a checksum of each record in the newest segment shows where the
/// intact ones end.
pub(crate) fn end_job(run: &Run<'_>) -> [Step; 2] {
    [Seek(run.segments), Step::read_bytes(run.newest_bytes)]
}

/// Finds the end of the log, and each group's entries in each segment.
pub(crate) fn view_job(run: &Run<'_>) -> Vec<Step> {
    let index_bytes = if run.groups > 0 { 4 * run.records } else { 0 };
    [&end_job(run)[..], &[Scan(index_bytes), Index(run.groups * run.segments)]].concat()
}

/// Checks every record, and finds each entry's group.
pub(crate) fn verify_job(run: &Run<'_>) -> [Step; 2] {
    [Step::read_bytes(run.bytes), Index(if run.kind.has_many { run.records } else { 0 })]
}

/// Decompresses the archive's objects into a log, and checks its records.
pub(crate) fn restore_job(run: &Run<'_>) -> Vec<Step> {
    [&copy_job(run)[..], &[Decompress(run.bytes), Read(run.records)]].concat()
}

/// A copy with 16 wrong bytes in the middle of the log's first segment.
pub(crate) fn corrupt_copy(run: &Run<'_>) -> PathBuf {
    let dir = run.copy();
    let view = LogView::open(&dir).unwrap();
    let segment = view.segments().iter().find(|segment| segment.used_bytes() > 500_000).unwrap();
    let bytes = std::fs::read(segment.path()).unwrap();
    let middle = segment.used_bytes() as usize / 2;
    // A compressed block leaves a part of its range unwritten.
    let written = middle + bytes[middle..].windows(16).position(|part| !part.contains(&0)).unwrap();
    let file = std::fs::File::options().write(true).open(segment.path()).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&file, &[0xff; 16], written as u64).unwrap();
    dir
}

fn archiver(log: &Log, dir: &Path) -> Archiver {
    let store = Arc::new(Directory::open(dir).unwrap());
    match log.as_raft() {
        Some(log) => Archiver::new(log, store),
        None => Archiver::new(log.wal(), store),
    }
}

/// An archive of the log, which no case may change.
pub(crate) fn archive(run: &Run<'_>) -> PathBuf {
    let dir = run.beside("archive");
    if !dir.exists() {
        archiver(&run.open_copy(), &dir).save().unwrap();
    }
    dir
}

/// Each run stores the new bytes and a restore point.
fn small_runs(run: &Run<'_>, log: &Log) -> Outcome {
    let mut archiver = archiver(log, &run.empty_dir());
    archiver.save().unwrap();
    run.measure(&[Step::Commit { records: SMALL_RUNS, syncs: SMALL_RUNS }, Files(2 * SMALL_RUNS)], || {
        for number in run.records..run.records + SMALL_RUNS {
            log.write(number..number + 1, 1, Interface::Blocking);
            archiver.save().unwrap();
        }
    })
}
