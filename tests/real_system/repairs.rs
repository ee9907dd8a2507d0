//! Repairs on a real ext4 that has little free space.

use std::io::Write as _;
use std::path::Path;
use std::sync::Arc;

use libtest_mimic::{Failed, Trial};
use raft::eraftpb::{Entry, HardState};
use seawall::error::RepairProblem;
use seawall::groups::repair::RepairPlan;
use seawall::io::Disk;
use seawall::raft::repair::{CopyPlan, rules};
use seawall::raft::{Error, RaftLog, RaftOptions};
use seawall::repair::{Consent, Diagnosis, Only, Request};
use seawall::{LogView, Options, open_log, verify};
use seawall_test_support::codec::xor;
use seawall_test_support::raft::conf;

use crate::mounted::Mounted;

const SEGMENT: u64 = 256 << 10;
const ENTRIES: u64 = 1200;

pub fn trials() -> Vec<Trial> {
    let ext4 = Mounted::new("ext4").is_some();
    let trial = |name: &str, test: fn() -> Result<(), Failed>| {
        Trial::test(name, test).with_kind("needs mount").with_ignored_flag(!ext4)
    };
    vec![
        trial("repair_uses_the_blocks_that_ext4_reserves_for_root", root_uses_its_blocks),
        trial("repair_cuts_with_less_than_a_segment_free", cut_in_little_space),
        trial("repair_copies_with_a_codec_with_less_than_two_segments_free", copy_in_little_space),
        trial("repair_of_a_zeroed_sector_needs_no_copy_of_the_log", zeroed_sector),
        trial("repair_leaves_the_mark_of_a_dropped_group_durable", dropped_group),
        trial("marks_of_a_backup_and_a_checkpoint_are_durable", empty_marks),
    ]
}

fn options() -> Options {
    Options::new().segment_size(SEGMENT).threads(false)
}

fn open(options: Options, dir: &Path) -> Result<RaftLog, Error> {
    RaftOptions::new().create_by_default().wal(options).open(dir)
}

/// Writes a group with about seven segments of entries.
fn write(options: Options, dir: &Path) -> Result<(), Failed> {
    let log = open(options, dir)?;
    log.create_group(1, conf(&[1, 2, 3]))?;
    for first in (1..=ENTRIES).step_by(10) {
        let entry =
            |index| Entry { index, term: 1, data: vec![index as u8; 1000].into(), ..Entry::default() };
        let mut batch = log.batch();
        batch.append(1, &(first..first + 10).map(entry).collect::<Vec<_>>())?;
        batch.set_hard_state(1, &HardState { term: 1, vote: 2, commit: first, ..HardState::default() })?;
        log.commit(batch)?;
    }
    Ok(log.close()?)
}

/// A log on ext4, and a peer and an undo directory on another volume.
struct Site {
    mounted: Mounted,
    elsewhere: tempfile::TempDir,
}

impl Site {
    fn new(options: &Options) -> Result<Site, Failed> {
        let mounted = Mounted::new("ext4").ok_or("mounting failed, although it worked earlier")?;
        let site = Site { mounted, elsewhere: tempfile::tempdir()? };
        write(options.clone(), &site.dir())?;
        write(options.clone(), &site.elsewhere.path().join("peer"))?;
        Ok(site)
    }

    fn dir(&self) -> std::path::PathBuf {
        self.mounted.path().join("log")
    }

    fn other(&self, name: &str) -> Result<Arc<dyn Disk>, Failed> {
        Ok(Options::new().disk(&self.elsewhere.path().join(name))?)
    }

    /// Changes the third segment.
    fn corrupt(&self, change: impl FnOnce(&mut [u8])) -> Result<(), Failed> {
        let file = LogView::open(self.dir())?.segments()[2].path().to_owned();
        let mut bytes = std::fs::read(&file)?;
        change(&mut bytes);
        std::fs::write(&file, bytes)?;
        Ok(std::fs::File::open(file)?.sync_all()?)
    }

    /// Leaves this many bytes that root can allocate.
    fn leave_for_root(&self, bytes: u64) -> Result<(), Failed> {
        let ballast = self.mounted.path().join("ballast");
        let mut file = std::fs::OpenOptions::new().create(true).append(true).open(ballast)?;
        // ext4 refuses a large write long before it is full.
        while file.write_all(&[1; 4096]).is_ok() {}
        file.sync_all()?;
        file.set_len(file.metadata()?.len() - bytes)?;
        Ok(file.sync_all()?)
    }

    fn plan(&self, only: Option<Only>, sources: Vec<Arc<dyn Disk>>) -> Result<RepairPlan, Failed> {
        let request = Request { only, sources, ..Request::default() };
        Ok(RepairPlan::of(Diagnosis::locked(&open_log(&self.dir())?, request)?, Some(rules()))?)
    }

    fn check_whole(&self, options: Options) -> Result<(), Failed> {
        let report = verify(self.dir())?;
        assert!(report.is_ok(), "{report}");
        let state = open(options, &self.dir())?.group(1).ok_or("the group is gone")?.recovered();
        assert_eq!((state.last_index, state.forgotten), (ENTRIES, None));
        Ok(())
    }
}

fn root_uses_its_blocks() -> Result<(), Failed> {
    let site = Site::new(&options())?;
    site.corrupt(|bytes| bytes[22_000] ^= 1)?;
    let plan = || site.plan(None, vec![site.other("peer")?]);
    let needed = plan()?.space_needed(Consent::Lossless)?.undo;
    site.leave_for_root(needed / 2)?;
    let refusal = plan()?.apply(Consent::Lossless, None).unwrap_err();
    let seawall::groups::Error::Log(seawall::Error::Repair {
        problem: RepairProblem::NoSpace { .. }, ..
    }) = refusal
    else {
        return Err(refusal.into());
    };

    site.leave_for_root(needed + (64 << 10))?;
    assert!(open_log(&site.dir())?.free_space()? < needed, "other users could repair the log too");
    plan()?.apply(Consent::Lossless, None)?;
    std::fs::remove_file(site.mounted.path().join("ballast"))?;
    site.check_whole(options())
}

fn cut_in_little_space() -> Result<(), Failed> {
    let site = Site::new(&options())?;
    site.corrupt(|bytes| bytes[30_000] ^= 1)?;
    site.leave_for_root(0)?;
    let names = || open_log(&site.dir()).map(|dir| dir.list().map(std::collections::BTreeSet::from_iter));
    let before = names()??;
    site.plan(Some(Only::Cut), Vec::new())?.apply(Consent::Loss, Some(&site.other("undo")?)).unwrap_err();
    assert_eq!(names()??, before);

    site.leave_for_root(SEGMENT / 4)?;
    site.plan(Some(Only::Cut), Vec::new())?.apply(Consent::Loss, Some(&site.other("undo")?))?;
    assert!(verify(site.dir())?.is_ok());
    Ok(())
}

fn copy_in_little_space() -> Result<(), Failed> {
    let options = options().codec(xor(7));
    let site = Site::new(&options)?;
    site.corrupt(|bytes| bytes[22_000] ^= 1)?;
    site.leave_for_root(SEGMENT + SEGMENT / 4)?;
    let raft_options = RaftOptions::new().create_by_default().wal(options.clone());
    let plan = CopyPlan::of(&open_log(&site.dir())?, &site.other("peer")?, &raft_options)?;
    plan.apply(Some(&site.other("undo")?))?;
    site.check_whole(options)
}

fn zeroed_sector() -> Result<(), Failed> {
    let site = Site::new(&options())?;
    // The page has a block's header, and the headers of four entries.
    site.corrupt(|bytes| bytes[20 << 10..24 << 10].fill(0))?;
    site.leave_for_root(4 * SEGMENT)?;
    site.plan(None, vec![site.other("peer")?])?.apply(Consent::Lossless, None)?;
    site.check_whole(options())
}

fn dropped_group() -> Result<(), Failed> {
    let site = Site::new(&options())?;
    site.corrupt(|bytes| bytes[22_000] ^= 1)?;
    site.plan(Some(Only::DropGroups), Vec::new())?.apply(Consent::Loss, None)?;
    let restarted = site.mounted.after_power_failure().ok_or("the copy cannot be mounted")?;
    let log = open(options(), &restarted.path().join("log"))?;
    let storage = log.create_group(1, conf(&[1, 2, 3]))?;
    assert!(storage.recovered().forgotten.is_some());
    Ok(())
}

/// On ext4 without a journal, syncing a directory does not write the inode of a new file.
fn empty_marks() -> Result<(), Failed> {
    let mut lost = Vec::new();
    for mark in ["log/checkpointed", "backup/rewound"] {
        let mounted = Mounted::new("ext4").ok_or("mounting failed, although it worked earlier")?;
        let wal = options().open(mounted.path().join("log"))?;
        let lsn = wal.append(b"a record")?;
        if mark.starts_with("log") {
            wal.checkpoint(lsn)?;
        } else {
            wal.backup(mounted.path().join("backup"), |_| Ok(()))?;
        }
        let restarted = mounted.after_power_failure().ok_or("the copy cannot be mounted")?;
        if !restarted.path().join(mark).is_file() {
            lost.push(mark);
        }
    }
    assert!(lost.is_empty(), "{lost:?}");
    Ok(())
}
