//! W1 and W19 on an ext4 whose journal aborts under a running writer. After a check of the file
//! system, the log must hold every acknowledged record.
//!
//! Without a defence, a few aborts in a hundred lose a record. `SEAWALL_ABORTS` sets their number.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use libtest_mimic::{Failed, Trial};
use seawall::io::sim::Rng;
use seawall::{Compression, Options, Wal};

/// The most records in a log. The abort normally comes long before.
const RECORDS: usize = 300;

/// The log's directory; set if this process is a child.
pub const CHILD: &str = "SEAWALL_TEST_PROBED_DIR";
/// Disables the probe, in a child or for the aborts.
pub const DISABLE: &str = "SEAWALL_TEST_PROBE_DISABLED";

#[derive(Clone, Copy, PartialEq)]
enum Setup {
    Plain,
    Standby,
    Overlay,
    FastCommit,
    OverlayOnFastCommit,
}

impl Setup {
    fn has_overlay(self) -> bool {
        matches!(self, Setup::Overlay | Setup::OverlayOnFastCommit)
    }

    fn has_fast_commit(self) -> bool {
        matches!(self, Setup::FastCommit | Setup::OverlayOnFastCommit)
    }
}

pub fn trials() -> Vec<Trial> {
    let can_abort = Ext4::new(Setup::Plain).is_some_and(|ext4| ext4.abort());
    let trial = |name: &str, setup, run: fn(Setup) -> Result<(), Failed>| {
        let possible = can_abort && Ext4::new(setup).is_some();
        Trial::test(name, move || run(setup)).with_kind("needs mount").with_ignored_flag(!possible)
    };
    let has_strace = run("strace", &["-e", "trace=none", "true"], &[]) == Some(0);
    let traced = |name, setup| {
        let trial = trial(name, setup, probe_is_denied_or_disabled).with_kind("needs mount and strace");
        if has_strace { trial } else { trial.with_ignored_flag(true) }
    };
    vec![
        trial("ext4_journal_abort", Setup::Plain, aborts),
        trial("ext4_journal_abort_with_standby", Setup::Standby, aborts),
        trial("ext4_journal_abort_under_overlayfs", Setup::Overlay, aborts),
        trial("ext4_journal_abort_with_fast_commit", Setup::FastCommit, aborts),
        trial("ext4_probe_keeps_fast_commits", Setup::FastCommit, keeps_fast_commits),
        trial("ext4_journal_abort_under_overlayfs_with_fast_commit", Setup::OverlayOnFastCommit, aborts),
        trial(
            "ext4_probe_keeps_fast_commits_under_overlayfs",
            Setup::OverlayOnFastCommit,
            keeps_fast_commits,
        ),
        traced("ext4_probe_in_a_sandbox", Setup::Plain),
        traced("ext4_probe_in_a_sandbox_under_overlayfs", Setup::Overlay),
    ]
}

/// An ext4 with a journal, in an image file. It is unmounted on drop.
struct Ext4 {
    image: PathBuf,
    at: PathBuf,
    dir: tempfile::TempDir,
    setup: Setup,
}

fn run(command: &str, args: &[&str], paths: &[&Path]) -> Option<i32> {
    Command::new(command).args(args).args(paths).output().ok()?.status.code()
}

impl Ext4 {
    fn new(setup: Setup) -> Option<Self> {
        let dir = tempfile::tempdir().ok()?;
        let ext4 = Ext4 { image: dir.path().join("image"), at: dir.path().join("mounted"), dir, setup };
        std::fs::create_dir(&ext4.at).ok()?;
        std::fs::File::create(&ext4.image).ok()?.set_len(96 << 20).ok()?;
        let features = if setup.has_fast_commit() { "fast_commit" } else { "has_journal" };
        let made = run("mkfs.ext4", &["-qF", "-b", "4096", "-O", features], &[&ext4.image]);
        (made == Some(0) && ext4.mount()).then_some(ext4)
    }

    fn overlay(&self) -> PathBuf {
        self.dir.path().join("overlay")
    }

    fn log(&self) -> PathBuf {
        if self.setup.has_overlay() { self.overlay().join("log") } else { self.at.join("log") }
    }

    fn mount(&self) -> bool {
        run("mount", &["-o", "loop"], &[&self.image, &self.at]) == Some(0)
            && (!self.setup.has_overlay() || self.mount_overlay())
    }

    fn mount_overlay(&self) -> bool {
        let layers = ["lower", "upper", "work"].map(|name| self.at.join(name));
        let [lower, upper, work] = layers.each_ref().map(|dir| dir.display());
        let options = format!("lowerdir={lower},upperdir={upper},workdir={work}");
        layers.iter().chain([&self.overlay()]).all(|dir| std::fs::create_dir_all(dir).is_ok())
            && run("mount", &["-t", "overlay", "-o", &options, "overlay"], &[&self.overlay()]) == Some(0)
    }

    /// A process that another test has just forked may keep a file system busy for a moment.
    fn unmount(&self) -> bool {
        [&self.overlay(), &self.at].into_iter().all(|at| {
            (0..100).any(|tries| {
                std::thread::sleep(Duration::from_millis(tries));
                run("umount", &[], &[at]) == Some(0) || run("mountpoint", &["-q"], &[at]) != Some(0)
            })
        })
    }

    fn abort(&self) -> bool {
        run("mount", &["-o", "remount,abort"], &[&self.at]) == Some(0)
    }

    /// Unmounts, replays the journal, and mounts again. Status 1 means that errors were corrected.
    fn recover(&self) -> bool {
        // e2fsck 1.47.0 fails after it has replayed fast commits, so the mount does that.
        let is_checked =
            || self.setup.has_fast_commit() || matches!(run("e2fsck", &["-fy"], &[&self.image]), Some(0 | 1));
        self.unmount() && is_checked() && self.mount()
    }
}

impl Drop for Ext4 {
    fn drop(&mut self) {
        self.unmount();
    }
}

fn aborts(setup: Setup) -> Result<(), Failed> {
    let rounds = std::env::var("SEAWALL_ABORTS").map_or(Ok(3), |rounds| rounds.parse())?;
    let mut failures = Vec::new();
    let mut rng = Rng::new(1);
    let record: Vec<u8> = (0..3750).flat_map(|_| rng.draw().to_le_bytes()).collect();
    for round in 0..rounds {
        let ext4 = Ext4::new(setup).ok_or("cannot mount")?;
        let mut options = Options::new().failover_after(Duration::from_mins(1));
        if setup == Setup::Standby {
            options = options.standby(ext4.dir.path().join("standby"));
        }
        let wal = options.open(ext4.log())?;
        let acknowledged = AtomicUsize::new(0);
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
        match options.open(ext4.log()).map(|wal| wal.iter().map_while(Result::ok).count()) {
            Ok(found) if found >= acknowledged => {}
            found => failures.push(format!("round {round}: {acknowledged} acknowledged, found {found:?}")),
        }
    }
    if failures.is_empty() { Ok(()) } else { Err(failures.join("\n").into()) }
}

/// A log without threads prepares a segment when a commit waits for it, and then skips zero-filling
/// if it may.
fn append_large_blocks(dir: &Path) -> Result<Wal, seawall::Error> {
    let options = Options::new().segment_size(8 << 20).first_segment_size(8 << 20).threads(false);
    let wal = options.compression(Compression::Never).open(dir)?;
    for _ in 0..100 {
        wal.append([7; 100_000])?;
    }
    Ok(wal)
}

fn keeps_fast_commits(setup: Setup) -> Result<(), Failed> {
    let ext4 = Ext4::new(setup).ok_or("cannot mount")?;
    let device = Command::new("findmnt").args(["-no", "SOURCE"]).arg(&ext4.at).output()?.stdout;
    let counters = String::from_utf8(device)?.trim().replace("/dev/", "/proc/fs/ext4/") + "/fc_info";
    let prevented = || -> Result<u64, Failed> {
        let counters = std::fs::read_to_string(&counters)?;
        let count = counters.lines().find_map(|line| line.strip_prefix("\"Extended attributes changed\":"));
        Ok(count.ok_or("no such counter")?.trim().parse()?)
    };
    let before = prevented()?;
    drop(append_large_blocks(&ext4.log())?);
    // The first probe detects the feature. overlayfs sets attributes of its own.
    match prevented()? - before {
        ..=3 => Ok(()),
        count => Err(format!("{count} fast commits were prevented").into()),
    }
}

/// Appends, prints the log's condition, and ends the process.
pub fn run_child(dir: &Path) -> ! {
    let wal = append_large_blocks(dir).unwrap();
    println!("{}", wal.health().condition());
    std::process::exit(0)
}

fn probe_is_denied_or_disabled(setup: Setup) -> Result<(), Failed> {
    for is_disabled in [false, true] {
        let ext4 = Ext4::new(setup).ok_or("cannot mount")?;
        let trace = ext4.dir.path().join("trace");
        let mut command = Command::new("strace");
        command.args(["-f", "-e", "trace=fremovexattr", "-e", "inject=fremovexattr:error=EPERM", "-o"]);
        command.arg(&trace).arg(std::env::current_exe()?).env(CHILD, ext4.log()).env_remove(DISABLE);
        command.envs(is_disabled.then_some((DISABLE, "1")));
        let condition = String::from_utf8(command.output()?.stdout)?;
        let calls = std::fs::read_to_string(trace)?.matches("fremovexattr(").count();
        let expected = if is_disabled { "healthy" } else { "the probe of ext4's journal is denied" };
        if !condition.starts_with(expected) || calls != usize::from(!is_disabled) {
            return Err(format!("{calls} calls, and the condition is: {condition}").into());
        }
        let log = if setup.has_overlay() { ext4.at.join("upper/log") } else { ext4.log() };
        let mut segments: Vec<_> = std::fs::read_dir(log)?.flatten().map(|file| file.path()).collect();
        segments.retain(|path| path.extension().is_some_and(|ending| ending == "seg"));
        let extents = Command::new("filefrag").arg("-v").args(&segments).output()?.stdout;
        let extents = String::from_utf8(extents)?;
        if segments.len() < 2 || extents.contains("unwritten") || !extents.contains("eof") {
            return Err(format!("the segments are not zero-filled: {extents}").into());
        }
    }
    Ok(())
}
