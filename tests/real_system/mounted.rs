//! Logs on real file systems: small ones that fill up, one mounted over an open log, and a newly
//! created one.

use std::path::{Path, PathBuf};
use std::process::Command;

use libtest_mimic::{Failed, Trial};
use raft::Config;
use seawall::groups::{GroupLog, GroupOptions, Position, State};
use seawall::raft::{RaftOptions, ReadyLoop, Work};
use seawall::{Options, Wal, verify};
use seawall_test_support::full_disk::{
    GROUPS, all_entries, compact_and_purge, create, fill, grow, options, save,
};
use seawall_test_support::process::{alone, drop_privileges, give_to_nobody, in_forked_child};
use seawall_test_support::raft::conf;

pub fn trials() -> Vec<Trial> {
    let mounts = |kind| Mounted::new(kind).is_some();
    let ext4 = mounts("ext4");
    let xfs = mounts("xfs");
    let btrfs = mounts("btrfs");
    let tmpfs = mounts("tmpfs");
    let trial = |name: &str, possible: bool, test: fn() -> Result<(), Failed>| {
        Trial::test(name, test).with_kind("needs mount").with_ignored_flag(!possible)
    };
    vec![
        trial("full_ext4", ext4, || full("ext4")),
        trial("full_xfs", xfs, || full("xfs")),
        trial("full_btrfs", btrfs, || full("btrfs")),
        trial("full_tmpfs", tmpfs, || full("tmpfs")),
        trial("queue_drains_on_full_ext4", ext4, || queue_drains("ext4")),
        trial("queue_drains_on_full_tmpfs", tmpfs, || queue_drains("tmpfs")),
        trial("seventy_compactions_on_full_ext4", ext4, || seventy_compactions("ext4")),
        trial("seventy_compactions_on_full_tmpfs", tmpfs, || seventy_compactions("tmpfs")),
        trial("checkpoint_on_full_ext4", ext4, || checkpoint_without_a_free_byte("ext4")),
        trial("checkpoint_on_full_xfs", xfs, || checkpoint_without_a_free_byte("xfs")),
        trial("checkpoint_on_full_tmpfs", tmpfs, || checkpoint_without_a_free_byte("tmpfs")),
        trial("many_checkpoints_on_full_ext4", ext4, || many_checkpoints("ext4")),
        trial("many_checkpoints_on_full_tmpfs", tmpfs, || many_checkpoints("tmpfs")),
        trial("groups_join_large_segments_on_tmpfs", tmpfs, groups_join_large_segments),
        trial("ext4_filled_externally", ext4, || filled_by_others("ext4", Copied::Not)),
        trial("xfs_filled_externally", xfs, || filled_by_others("xfs", Copied::Not)),
        trial("btrfs_filled_externally", btrfs, || filled_by_others("btrfs", Copied::Not)),
        trial("xfs_filled_externally_after_reflink", xfs, || filled_by_others("xfs", Copied::ByCp)),
        trial("btrfs_filled_externally_after_copy", btrfs, || filled_by_others("btrfs", Copied::ByCp)),
        trial("a_neighbour_keeps_filling_ext4", ext4, || neighbour_keeps_filling("ext4")),
        trial("a_neighbour_keeps_filling_xfs", xfs, || neighbour_keeps_filling("xfs")),
        trial("shared_extents_are_not_reserved_on_xfs", xfs, shared_extents_on_xfs),
        trial("truncation_frees_space_on_btrfs", btrfs, truncation_on_btrfs),
        trial("btrfs_space_usage", btrfs, size_on_btrfs),
        trial("w14_mount_over_open_log", tmpfs, mounted_over),
        trial("backup_with_unreadable_lost_and_found", ext4, backup_onto_new),
    ]
}

/// A file system with about 8 MiB of free space, in a file or in memory. It is unmounted on drop.
pub struct Mounted {
    at: PathBuf,
    kind: String,
    dir: tempfile::TempDir,
}

impl Drop for Mounted {
    fn drop(&mut self) {
        let mut tries = 0;
        while !run("umount", &[self.at.to_str().unwrap_or_default()]) {
            // A failed test may still have files open.
            if std::thread::panicking() {
                return;
            }
            // A process that another test has just forked may hold them too, until it calls `exec`.
            tries += 1;
            assert!(tries < 100, "{} stays mounted", self.at.display());
            std::thread::sleep(std::time::Duration::from_millis(50));
        }
    }
}

fn run(command: &str, args: &[&str]) -> bool {
    Command::new(command).args(args).output().is_ok_and(|o| o.status.success())
}

/// Other tests attach and detach loop devices meanwhile, so a failed step is reported and repeated.
fn format_and_mount(kind: &str, image: &str, at: &str) -> bool {
    let run_patiently = |command: &str, args: &[&str]| {
        (0..3).any(|_| match Command::new(command).args(args).output() {
            Ok(output) if !output.status.success() => {
                eprintln!("{command}: {}", String::from_utf8_lossy(&output.stderr).trim_end());
                false
            }
            started => started.is_ok(),
        })
    };
    run_patiently(&format!("mkfs.{kind}"), &["-q", image])
        && run_patiently("mount", &["-o", "loop", image, at])
}

impl Mounted {
    /// Returns `None` if this process cannot mount.
    pub fn new(kind: &str) -> Option<Mounted> {
        let dir = tempfile::tempdir().ok()?;
        let image = dir.path().join("image");
        let at = dir.path().join("mounted");
        std::fs::create_dir(&at).ok()?;
        let from = image.to_str()?;
        let target = at.to_str()?;
        let mounted = match kind {
            "ext4" => {
                run("truncate", &["-s", "8M", from])
                    && run("mkfs.ext4", &["-q", "-F", "-O", "^has_journal", from])
                    && run("mount", &["-o", "loop", from, target])
            }
            "ext4_with_journal" => {
                run("truncate", &["-s", "32M", from])
                    && run("mkfs.ext4", &["-q", "-F", from])
                    && run("mount", &["-o", "loop", from, target])
            }
            // These have a larger minimum size.
            "xfs" | "btrfs" => run("truncate", &["-s", "320M", from]) && format_and_mount(kind, from, target),
            _ => mount_memory(&at),
        };
        // Create the guard only if the mount succeeded.
        let mounted = mounted.then(|| Mounted { at, kind: kind.to_owned(), dir })?;
        mounted.leave(8 << 20).then_some(mounted)
    }

    /// An empty file system of this size, with the default options of its `mkfs`.
    pub fn with_size(kind: &str, bytes: u64) -> Option<Mounted> {
        let dir = tempfile::tempdir().ok()?;
        let image = dir.path().join("image");
        let at = dir.path().join("mounted");
        std::fs::create_dir(&at).ok()?;
        std::fs::File::create(&image).ok()?.set_len(bytes).ok()?;
        let is_mounted = format_and_mount(kind, image.to_str()?, at.to_str()?);
        if is_mounted { Some(Mounted { at, kind: kind.to_owned(), dir }) } else { None }
    }

    pub fn path(&self) -> &Path {
        &self.at
    }

    /// Mounts a copy of the image. The copy lacks all that this file system has not written to its
    /// device, like the disk after a power failure.
    pub fn after_power_failure(&self) -> Option<Mounted> {
        let dir = tempfile::tempdir().ok()?;
        let image = dir.path().join("image");
        let at = dir.path().join("mounted");
        std::fs::create_dir(&at).ok()?;
        let from = image.to_str()?;
        let target = at.to_str()?;
        run("cp", &[self.dir.path().join("image").to_str()?, from]).then_some(())?;
        if self.kind == "ext4" {
            // Without a journal the bitmaps need a repair. The exit status is not 0 after one.
            run("e2fsck", &["-f", "-y", from]);
        }
        let options = if self.kind == "xfs" { "loop,nouuid" } else { "loop" };
        run("mount", &["-o", options, from, target]).then(|| Mounted { at, kind: self.kind.clone(), dir })
    }

    /// Removes a file or directory and syncs, because btrfs frees the space only at its next
    /// commit.
    pub fn remove(&self, name: &str) -> Result<(), Failed> {
        let path = self.at.join(name);
        if path.is_dir() {
            std::fs::remove_dir_all(path)?
        } else {
            std::fs::remove_file(path)?
        }
        self.free().ok_or("it cannot be synced")?;
        Ok(())
    }

    fn free(&self) -> Option<u64> {
        run("sync", &["-f", self.at.to_str()?]).then_some(())?;
        fs2::available_space(&self.at).ok()
    }

    /// Allocates a file so that only `bytes` remain free.
    pub fn leave(&self, bytes: u64) -> bool {
        let Some(more) = self.free().and_then(|free| free.checked_sub(bytes)) else { return true };
        let file = self.at.join("taken");
        more == 0 || run("fallocate", &["-l", &more.to_string(), file.to_str().unwrap_or_default()])
    }
}

fn mount_memory(at: &Path) -> bool {
    run("mount", &["-t", "tmpfs", "-o", "size=8m", "tmpfs", at.to_str().unwrap_or_default()])
}

fn full(kind: &str) -> Result<(), Failed> {
    let mounted = Mounted::new(kind).ok_or("mounting failed, although it worked earlier")?;
    let place = mounted.at.join("log");
    // Set aside space for snapshots, which cannot use the reserve. The background preallocation
    // could otherwise take it first.
    std::fs::write(mounted.at.join("something"), vec![1; 768 << 10])?;
    let log = options(256 << 10).open(&place)?;
    create(&log);
    (0..600).for_each(|n| grow(&log, 1 + n % GROUPS).unwrap());
    save(&log);
    fill(&log);
    let seen = all_entries(&log);
    assert!(compact_and_purge(&log) > 0);
    assert!(fill(&log) > 50);
    drop(log);
    // Another file takes the remaining space.
    drop(std::fs::write(mounted.at.join("ballast"), vec![1; 8 << 20]));
    let log = options(256 << 10).open(&place)?;
    assert!(all_entries(&log)[0].last().unwrap().0 >= seen[0].last().unwrap().0);
    fill(&log);
    mounted.remove("something")?;
    save(&log);
    compact_and_purge(&log);
    assert!(fill(&log) > 50);
    log.close()?;
    assert!(verify(&place)?.is_ok());
    println!("{kind}: {} entries before it was full", seen.iter().map(Vec::len).sum::<usize>());
    Ok(())
}

/// A queue with default options drops one entry for each commit, until a segment is freed.
fn queue_drains(kind: &str) -> Result<(), Failed> {
    let mounted = Mounted::new(kind).ok_or("mounting failed, although it worked earlier")?;
    let place = mounted.at.join("log");
    let mut log = GroupLog::open(&place)?;
    let queue = log.create_group(0, None)?;
    while let Ok((_, ticket)) = queue.append(&[[7; 200]; 100]) {
        ticket.wait()?;
    }
    let last = queue.last()?.ok_or("nothing was appended")?;
    drop(queue);
    let compact = |log: &GroupLog, index| {
        let mut batch = log.batch();
        batch.purge(0, Position { index, ..last })?;
        log.commit(batch)
    };
    let oldest = log.wal().first_lsn();
    let mut refusals = 0;
    for index in 0..last.index {
        // Each refusal asks the file system for space, so try less often after the first.
        if refusals > 0 && index % 100 != 0 {
            continue;
        }
        if let Err(refused) = compact(&log, index) {
            assert!(refused.is_full(), "{refused}");
            refusals += 1;
            if refusals == 1 {
                drop(log);
                fill_up(&mounted.at.join("ballast"))?;
                log = GroupLog::open(&place)?;
            }
        }
        if index % 100 == 0 {
            log.purge()?;
        }
        if log.wal().first_lsn() > oldest {
            break;
        }
    }
    assert!(refusals > 0 && log.wal().first_lsn() > oldest, "{refusals} refusals");
    compact(&log, last.index)?;
    log.purge()?;
    log.group(0).ok_or("the queue is gone")?.append(&["there is space again"])?.1.wait()?;
    Ok(())
}

/// The first compactions leave whole segments to a purge, so the later ones need none before them.
fn seventy_compactions(kind: &str) -> Result<(), Failed> {
    let mounted = Mounted::new(kind).ok_or("mounting failed, although it worked earlier")?;
    if !mounted.leave(1500 << 10) {
        return Err("the file system cannot be filled".into());
    }
    // With threads, the log would purge between the compactions.
    let wal = Options::new().segment_size(256 << 10).threads(false);
    let log = GroupOptions::new().wal(wal).open(mounted.at.join("log"))?;
    let queue = log.create_group(0, None)?;
    while let Ok((_, ticket)) = queue.append(&[[7; 3000]; 30]) {
        ticket.wait()?;
    }
    for n in 1..=70 {
        let mut batch = log.batch();
        batch.purge(0, Position { index: 2 * n - 1, term: 0 })?;
        log.commit(batch)?;
    }
    assert!(log.purge()?.segments_freed > 0);
    Ok(())
}

/// A `ReadyLoop` with default options saves a checkpoint after another file has taken every byte.
fn checkpoint_without_a_free_byte(kind: &str) -> Result<(), Failed> {
    let mounted = Mounted::new(kind).ok_or("mounting failed, although it worked earlier")?;
    // The log may leave XFS too little space for a new inode.
    std::fs::File::create(mounted.at.join("ballast"))?;
    let log = RaftOptions::new().create_by_default().open(mounted.at.join("log"))?;
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    let (mut raw, mut ready_loop) =
        ReadyLoop::start(&Config::new(1), log.create_group(1, conf(&[1]))?, &logger)?;
    ready_loop.campaign(&mut raw)?;
    let mut applied = 0;
    while applied < 100 {
        match ready_loop.next(&mut raw)? {
            Some(Work::Apply(entries)) => applied = entries.last().ok_or("no entry")?.index,
            Some(_) => {}
            None => raw.propose(vec![], vec![7; 20_000])?,
        }
    }
    fill_up(&mounted.at.join("ballast"))?;
    let oldest = log.wal().first_lsn();
    ready_loop.checkpoint(&raw, applied, [1; 100], 0)?;
    log.purge()?;
    assert!(log.wal().first_lsn() > oldest);
    Ok(())
}

/// More Raft groups than the reserve could pay for share every block, and save their checkpoints
/// one by one.
fn many_checkpoints(kind: &str) -> Result<(), Failed> {
    const GROUPS: u64 = 300;
    let mounted = Mounted::new(kind).ok_or("mounting failed, although it worked earlier")?;
    // With threads, the log would purge between the checkpoints, so that none is refused.
    let wal = Options::new().threads(false);
    let log = RaftOptions::new().create_by_default().wal(wal).open(mounted.at.join("log"))?;
    let mut batch = log.batch();
    (0..GROUPS).try_for_each(|group| batch.create_group(group, &conf(&[1])))?;
    log.commit(batch)?;
    let append = |index| {
        let mut entry = seawall_test_support::raft::entry(index, 1);
        entry.data = vec![7; 200].into();
        let mut batch = log.batch();
        (0..GROUPS).try_for_each(|group| batch.append(group, std::slice::from_ref(&entry)))?;
        (0..GROUPS).try_for_each(|group| batch.set_commit(group, index))?;
        log.commit(batch)
    };
    let last = (1..).take_while(|index| append(*index).is_ok()).last().ok_or("no space")?;
    fill_up(&mounted.at.join("ballast"))?;
    let mut purges = 0;
    for group in 0..GROUPS {
        let storage = log.group(group).ok_or("no group")?;
        let checkpoint = || storage.checkpoint(last, &conf(&[1]), [1; 100], 0);
        if checkpoint().is_err() {
            purges += 1;
            log.purge()?;
            checkpoint()?;
        }
    }
    assert!(purges > 0, "the reserve has paid for all checkpoints");
    log.purge()?;
    append(last + 1)?;
    Ok(())
}

/// A reserve that could relocate one of these segments would take a quarter of the volume.
fn groups_join_large_segments() -> Result<(), Failed> {
    let mounted = Mounted::new("tmpfs").ok_or("mounting failed, although it worked earlier")?;
    assert!(run("mount", &["-o", "remount,size=128m", mounted.at.to_str().ok_or("not UTF-8")?]));
    let log = RaftOptions::new().create_by_default().open(mounted.at.join("log"))?;
    log.create_group(0, conf(&[1]))?;
    let append = |first: u64, count: u64| {
        let mut batch = log.batch();
        for index in first..first + count {
            let mut entry = seawall_test_support::raft::entry(index, 1);
            entry.data = vec![7; 100_000].into();
            batch.append(0, &[entry])?;
        }
        log.commit(batch)
    };
    // This batch needs a segment of 32 MiB.
    append(1, 200)?;
    let mut batch = log.batch();
    (1..1000).try_for_each(|group| batch.create_group(group, &conf(&[1])))?;
    log.commit(batch)?;
    // A refusal makes the next segment smaller.
    let fits = |index: &u64| append(*index, 1).or_else(|_| append(*index, 1)).is_ok();
    let entries = (201..).take_while(fits).last().ok_or("no space")?;
    assert!(entries > 1000, "only {entries} entries of 100 KB fit");
    Ok(())
}

/// Whether the log's files are copied before the disk fills up.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Copied {
    Not,
    /// Copied with `cp`, which uses reflinks where the file system supports them.
    ByCp,
}

/// Writes until there is no space at all.
pub fn fill_up(path: &Path) -> std::io::Result<()> {
    use std::io::Write as _;
    let mut file = std::fs::File::create(path)?;
    let noise: Vec<u8> =
        (0..1u32 << 20).map(|n| (n.wrapping_mul(2_654_435_761) >> 13).to_le_bytes()[0]).collect();
    let mut size = noise.len();
    while size >= 4096 {
        if file.write_all(&noise[..size]).is_err() {
            size /= 2;
        }
    }
    // Some file systems report a full disk only at the sync.
    drop(file.sync_all());
    Ok(())
}

/// Another file fills the disk. The log uses its preallocated space, then reports a full disk
/// without being poisoned, and can be released, closed and reopened.
fn filled_by_others(kind: &str, copied: Copied) -> Result<(), Failed> {
    const RECORD: usize = 30_000;
    let mounted = Mounted::new(kind).ok_or("mounting failed, although it worked earlier")?;
    let place = mounted.at.join("log");
    let options = Options::new().segment_size(1 << 20).max_staged_size(256 << 10);
    let wal = options.open(&place)?;
    let mut lsns = Vec::new();
    for n in 0..40u8 {
        lsns.push(wal.append([n; RECORD])?);
    }
    // The next segment is ready.
    while wal.stats().spare_bytes < 1 << 20 || wal.stats().reserve_bytes == 0 {
        std::thread::sleep(std::time::Duration::from_millis(5));
    }
    if copied == Copied::ByCp {
        // Files marked for in-place writes are copied in full, so the copy may run out of space.
        run("cp", &["-r", place.to_str().unwrap(), mounted.at.join("copy").to_str().unwrap()]);
        assert!(std::fs::read_dir(mounted.at.join("copy"))?.count() > 3);
    }
    fill_up(&mounted.at.join("others"))?;
    let until_full = |wal: &Wal, lsns: &mut Vec<seawall::Lsn>| -> Result<usize, Failed> {
        for more in 0..1000 {
            match wal.append([7; RECORD]) {
                Ok(lsn) => lsns.push(lsn),
                Err(e) if e.is_full() && wal.poisoned().is_none() => return Ok(more),
                Err(e) => return Err(format!("after {more} more records: {e}").into()),
            }
        }
        Err("the disk is not full".into())
    };
    let served = until_full(&wal, &mut lsns)?;
    wal.release(lsns[lsns.len() - 2])?;
    let after_release = until_full(&wal, &mut lsns)?;
    println!("{kind}: {served} records on the full disk, and {after_release} after a release");
    if copied == Copied::Not {
        // The rest of the active segment and the preallocated one were writable.
        assert!(served >= 30 && after_release >= 30, "{served} {after_release}");
    }
    wal.close()?;
    drop(wal);
    let wal = options.open(&place)?;
    assert_eq!(wal.iter().last().ok_or("it is empty")??.lsn(), *lsns.last().unwrap());
    until_full(&wal, &mut lsns)?;
    mounted.remove("others")?;
    if copied == Copied::ByCp {
        mounted.remove("copy")?;
    }
    wal.append(b"there is room again")?;
    wal.close()?;
    assert!(verify(&place)?.is_ok());
    Ok(())
}

/// Each refused append tries to restore the reserve, and each open allocates it again. Neither may
/// release any of its space, which the neighbour would take.
fn neighbour_keeps_filling(kind: &str) -> Result<(), Failed> {
    let mounted = Mounted::new(kind).ok_or("mounting failed, although it worked earlier")?;
    let place = mounted.at.join("log");
    let options = GroupOptions::new().wal(Options::new().segment_size(1 << 20).threads(false));
    let mut log = options.clone().open(&place)?;
    let mut batch = log.batch();
    batch.create_group(0, None, State::new())?;
    log.commit(batch)?;
    let append = |log: &GroupLog| {
        log.group(0).unwrap().append(&[vec![7; 3000]]).is_ok_and(|(_, ticket)| ticket.wait().is_ok())
    };
    let drop_up_to = |log: &GroupLog, index| {
        let mut batch = log.batch();
        batch.purge(0, Position { index, term: 0 })?;
        log.commit(batch)
    };
    let mut ballast = std::fs::File::create(mounted.at.join("ballast"))?;
    let mut take_free_space = || {
        use std::io::Write as _;
        while ballast.write_all(&[7; 4096]).is_ok() {}
        drop(ballast.sync_all());
    };
    let reserve = || std::fs::metadata(place.join("reserve")).map(|file| file.len());

    while append(&log) {}
    take_free_space();
    drop_up_to(&log, 1)?;
    let spent = reserve()?;
    for round in 0..20 {
        take_free_space();
        assert!(!append(&log));
        assert!(reserve()? >= spent, "round {round}: {} of {spent} bytes", reserve()?);
    }
    for round in 0..5 {
        log.close()?;
        drop(log);
        take_free_space();
        log = options.clone().open(&place)?;
        assert!(!append(&log));
        assert!(reserve()? >= spent, "open {round}: {} of {spent} bytes", reserve()?);
    }
    take_free_space();
    drop_up_to(&log, log.group(0).ok_or("no group")?.indexes()?.end - 1)?;
    log.purge()?;
    assert!(append(&log));
    Ok(())
}

/// A write to an extent that a reflink copy shares needs new space.
fn shared_extents_on_xfs() -> Result<(), Failed> {
    const SIZE: u64 = 1 << 20;
    let mounted = Mounted::new("xfs").ok_or("mounting failed, although it worked earlier")?;
    let path = |name: &str| mounted.at.join(name).to_str().unwrap().to_owned();
    let disk = seawall::io::open_directory(&mounted.at)?;
    let owned = disk.create("owned")?;
    owned.allocate(SIZE)?;
    let shared = disk.create("shared")?;
    std::fs::write(path("shared"), vec![7; 1 << 20])?;
    assert!(run("cp", &["--reflink=always", &path("shared"), &path("copy")]));
    fill_up(&mounted.at.join("ballast"))?;
    owned.allocate(SIZE)?;
    assert_eq!(shared.allocate(SIZE).unwrap_err().kind(), std::io::ErrorKind::StorageFull);
    Ok(())
}

/// The reserve is spent by truncating it.
fn truncation_on_btrfs() -> Result<(), Failed> {
    let mounted = Mounted::new("btrfs").ok_or("mounting failed, although it worked earlier")?;
    mounted.remove("taken")?;
    let file = seawall::io::open_directory(&mounted.at)?.create("reserve")?;
    file.write_in_place()?;
    file.allocate(2 << 20)?;
    let before = mounted.free().ok_or("free space")?;
    file.set_len(20 << 10)?;
    let freed = mounted.free().ok_or("free space")?.saturating_sub(before);
    assert!(freed >= (2 << 20) - (128 << 10), "{freed} bytes");
    Ok(())
}

fn size_on_btrfs() -> Result<(), Failed> {
    let mounted = Mounted::new("btrfs").ok_or("mounting failed, although it worked earlier")?;
    mounted.remove("taken")?;
    let before = mounted.free().ok_or("free space")?;
    let wal = Options::new().segment_size(8 << 20).open(mounted.at.join("log"))?;
    for n in 0..1200u32 {
        wal.append(n.to_le_bytes().repeat(12_500))?;
    }
    wal.close()?;
    let files: u64 =
        std::fs::read_dir(mounted.at.join("log"))?.map(|e| e?.metadata()).map(|m| m.unwrap().len()).sum();
    let takes = before - mounted.free().ok_or("free space")?;
    println!("files of {} KiB take {} KiB", files >> 10, takes >> 10);
    assert!(takes < files + files / 10, "files of {files} bytes take {takes}");
    Ok(())
}

fn mounted_over() -> Result<(), Failed> {
    let dir = tempfile::tempdir()?;
    let small = Options::new().segment_size(64 << 10);
    let wal = small.open(dir.path())?;
    assert!(mount_memory(dir.path()));
    let appended = (0..200u8).try_for_each(|n| wal.append([n; 3000]).map(drop)).and_then(|()| wal.close());
    let over = std::fs::read_dir(dir.path()).map(Iterator::count);
    assert!(run("umount", &[dir.path().to_str().unwrap()]));
    appended?;
    assert_eq!(over?, 0, "the log wrote to the file system mounted over it");
    assert!(verify(dir.path())?.is_ok());
    assert_eq!(Wal::open(dir.path())?.iter().count(), 200);
    Ok(())
}

fn backup_onto_new() -> Result<(), Failed> {
    if !alone("backup_with_unreadable_lost_and_found") {
        return Ok(());
    }
    let mounted = Mounted::new("ext4").ok_or("mounting failed, although it worked earlier")?;
    assert!(mounted.at.join("lost+found").is_dir());
    let source = tempfile::tempdir()?;
    for dir in [source.path(), mounted.at.as_path(), mounted.at.parent().unwrap()] {
        give_to_nobody(dir)?;
    }
    in_forked_child((), |()| {
        drop_privileges();
        assert!(std::fs::read_dir(mounted.at.join("lost+found")).is_err());
        let wal = Options::new().segment_size(64 << 10).open(source.path()).unwrap();
        for n in 0..100u8 {
            wal.append([n; 3000]).unwrap();
        }
        wal.backup(&mounted.at, |_| Ok(())).unwrap();
        wal.close().unwrap();
    });
    assert!(verify(&mounted.at)?.is_ok());
    assert_eq!(Wal::open(&mounted.at)?.iter().count(), 100);
    Ok(())
}
