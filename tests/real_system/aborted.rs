//! W1 and W19 on an ext4 whose journal aborts under a running writer. After a check of the file
//! system, the log must hold every acknowledged record.
//!
//! Without a defence, a few aborts in a hundred lose a record. `SEAWALL_ABORTS` sets their number.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use libtest_mimic::{Failed, Trial};
use seawall::Options;
use seawall::io::sim::Rng;

/// The most records in a log. The abort normally comes long before.
const RECORDS: usize = 300;

pub fn trials() -> Vec<Trial> {
    let possible = Ext4::new().is_some_and(|ext4| ext4.abort());
    let trial = |name: &str, has_standby| {
        Trial::test(name, move || aborts(has_standby)).with_kind("needs mount").with_ignored_flag(!possible)
    };
    vec![trial("ext4_journal_abort", false), trial("ext4_journal_abort_with_standby", true)]
}

/// An ext4 with a journal, in an image file. It is unmounted on drop.
struct Ext4 {
    image: PathBuf,
    at: PathBuf,
    dir: tempfile::TempDir,
}

fn run(command: &str, args: &[&str], paths: &[&Path]) -> Option<i32> {
    Command::new(command).args(args).args(paths).output().ok()?.status.code()
}

impl Ext4 {
    fn new() -> Option<Self> {
        let dir = tempfile::tempdir().ok()?;
        let ext4 = Ext4 { image: dir.path().join("image"), at: dir.path().join("mounted"), dir };
        std::fs::create_dir(&ext4.at).ok()?;
        std::fs::File::create(&ext4.image).ok()?.set_len(96 << 20).ok()?;
        (run("mkfs.ext4", &["-qF", "-b", "4096"], &[&ext4.image]) == Some(0) && ext4.mount()).then_some(ext4)
    }

    fn mount(&self) -> bool {
        run("mount", &["-o", "loop"], &[&self.image, &self.at]) == Some(0)
    }

    /// A process that another test has just forked may keep the file system busy for a moment.
    fn unmount(&self) -> bool {
        let is_mounted = || run("mountpoint", &["-q"], &[&self.at]) == Some(0);
        (0..100).any(|tries| {
            std::thread::sleep(Duration::from_millis(tries));
            run("umount", &[], &[&self.at]) == Some(0) || !is_mounted()
        })
    }

    fn abort(&self) -> bool {
        run("mount", &["-o", "remount,abort"], &[&self.at]) == Some(0)
    }

    /// Unmounts, replays the journal, and mounts again. Status 1 means that errors were corrected.
    fn recover(&self) -> bool {
        self.unmount() && matches!(run("e2fsck", &["-fy"], &[&self.image]), Some(0 | 1)) && self.mount()
    }
}

impl Drop for Ext4 {
    fn drop(&mut self) {
        self.unmount();
    }
}

fn aborts(has_standby: bool) -> Result<(), Failed> {
    let rounds = std::env::var("SEAWALL_ABORTS").map_or(Ok(3), |rounds| rounds.parse())?;
    let (mut failures, mut rng) = (Vec::new(), Rng::new(1));
    let record: Vec<u8> = (0..3750).flat_map(|_| rng.draw().to_le_bytes()).collect();
    for round in 0..rounds {
        let ext4 = Ext4::new().ok_or("cannot mount")?;
        let mut options = Options::new().failover_after(Duration::from_secs(60));
        if has_standby {
            options = options.standby(ext4.dir.path().join("standby"));
        }
        let (wal, acknowledged) = (options.open(ext4.at.join("log"))?, AtomicUsize::new(0));
        let is_aborted = std::thread::scope(|threads| {
            threads.spawn(|| {
                let is_done = |n| n == RECORDS || wal.stats().failovers > 0;
                while !is_done(acknowledged.load(Ordering::Relaxed)) && wal.append(&record).is_ok() {
                    acknowledged.fetch_add(1, Ordering::Relaxed);
                }
            });
            ext4.abort()
        });
        drop(wal);
        if !is_aborted || !ext4.recover() {
            return Err("cannot abort and recover the file system".into());
        }
        let acknowledged = acknowledged.into_inner();
        match options.open(ext4.at.join("log")).map(|wal| wal.iter().map_while(Result::ok).count()) {
            Ok(found) if found >= acknowledged => {}
            found => failures.push(format!("round {round}: {acknowledged} acknowledged, found {found:?}")),
        }
    }
    if failures.is_empty() { Ok(()) } else { Err(failures.join("\n").into()) }
}
