//! W19 on a real frozen file system. A process appends to a log with a standby, and is killed
//! before, during or after a freeze of the primary. The next process must find every acknowledged
//! record.
//!
//! `SEAWALL_KILLS` sets the number of kills.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use libtest_mimic::{Failed, Trial};
use seawall::io::sim::Rng;
use seawall::{Options, verify};

/// The two directories; set if this process is the child.
pub const FIRST: &str = "SEAWALL_TEST_FIRST_DISK";
const SECOND: &str = "SEAWALL_TEST_SECOND_DISK";

pub fn trials() -> Vec<Trial> {
    let possible = Frozen::new().is_some_and(|frozen| frozen.freeze() && frozen.thaw());
    let name = "w19_kill_while_primary_is_frozen";
    vec![Trial::test(name, killed).with_kind("needs mount and fsfreeze").with_ignored_flag(!possible)]
}

/// A file system that can be frozen. It is thawed and unmounted on drop.
struct Frozen {
    at: PathBuf,
    _dir: tempfile::TempDir,
}

fn run(command: &str, args: &[&str], at: &Path) -> bool {
    Command::new(command).args(args).arg(at).output().is_ok_and(|o| o.status.success())
}

impl Frozen {
    fn new() -> Option<Self> {
        let dir = tempfile::tempdir().ok()?;
        let image = dir.path().join("image");
        let at = dir.path().join("mounted");
        std::fs::create_dir(&at).ok()?;
        let made = run("truncate", &["-s", "128M"], &image)
            && run("mkfs.ext4", &["-q", "-F"], &image)
            && run("mount", &["-o", "loop", image.to_str()?], &at);
        made.then_some(Frozen { at, _dir: dir })
    }

    fn freeze(&self) -> bool {
        run("fsfreeze", &["--freeze"], &self.at)
    }

    fn thaw(&self) -> bool {
        run("fsfreeze", &["--unfreeze"], &self.at)
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        self.thaw();
        for _ in 0..100 {
            if run("umount", &[], &self.at) {
                return;
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}

/// Checks the recovered records, then appends until it is killed.
pub fn append(first: &Path) -> ! {
    let second = std::env::var_os(SECOND).unwrap_or_default();
    let options = Options::new().segment_size(256 << 10).wait_for_lock(Duration::from_mins(1));
    // Fail back quickly, so that kills often hit a failover or failback.
    let options = options.standby(second).return_after(Duration::from_millis(50));
    let wal = options.open(first).unwrap();
    let found = wal.iter().map(|record| number(record.unwrap().payload())).collect::<Vec<_>>();
    assert!(found.windows(2).all(|pair| pair[0] + 1 == pair[1]), "{found:?}");
    let mut next = found.last().map_or(0, |last| last + 1);
    println!("found {next}");
    loop {
        let lsn = wal.append([&next.to_le_bytes()[..], &[7; 2000]].concat()).unwrap();
        next += 1;
        println!("acknowledged {next}");
        if next % 300 == 0 {
            wal.release(lsn).unwrap();
        }
    }
}

fn number(payload: &[u8]) -> u64 {
    u64::from_le_bytes(*payload.first_chunk().unwrap())
}

fn killed() -> Result<(), Failed> {
    let kills = std::env::var("SEAWALL_KILLS").ok().and_then(|n| n.parse().ok()).unwrap_or(8);
    let frozen = Frozen::new().ok_or("mounting failed, although it worked earlier")?;
    let first = frozen.at.join("log");
    let second = tempfile::tempdir()?;
    let mut rng = Rng::new(19);
    let acknowledged = AtomicU64::new(0);
    let mut failovers = 0;
    for kill in 0..kills {
        let mut child = Command::new(std::env::current_exe()?)
            .env(FIRST, &first)
            .env(SECOND, second.path())
            .stdout(Stdio::piped())
            .spawn()?;
        let lines = BufReader::new(child.stdout.take().ok_or("no output")?).lines();
        std::thread::scope(|scope| {
            let reader = scope.spawn(|| {
                for line in lines.map_while(Result::ok) {
                    let Some((what, n)) = line.split_once(' ') else { continue };
                    let n: u64 = n.parse().unwrap();
                    let before = acknowledged.swap(n, Ordering::SeqCst);
                    assert!(n >= before, "kill {kill}: {before} were acknowledged, and {what} {n}");
                }
            });
            // The child is running once it acknowledges a new record.
            let begun = std::time::Instant::now();
            let before = acknowledged.load(Ordering::SeqCst);
            while acknowledged.load(Ordering::SeqCst) <= before && begun.elapsed() < Duration::from_mins(1) {
                std::thread::sleep(Duration::from_millis(1));
            }
            std::thread::sleep(Duration::from_millis(rng.below(200)));
            assert!(frozen.freeze());
            let at_freeze = acknowledged.load(Ordering::SeqCst);
            std::thread::sleep(Duration::from_millis(rng.below(700)));
            let has_failed_over = || acknowledged.load(Ordering::SeqCst) > at_freeze + 20;
            // Wait as long as needed until at least one child has failed over.
            let begun = std::time::Instant::now();
            while failovers == 0 && !has_failed_over() && begun.elapsed() < Duration::from_mins(1) {
                std::thread::sleep(Duration::from_millis(1));
            }
            failovers += u64::from(has_failed_over());
            let is_thawed_first = rng.below(3) == 0;
            if is_thawed_first {
                assert!(frozen.thaw());
                std::thread::sleep(Duration::from_millis(rng.below(300)));
            }
            child.kill().unwrap();
            if !is_thawed_first {
                // A process cannot exit while one of its calls is stalled.
                std::thread::sleep(Duration::from_millis(rng.below(50)));
                assert!(frozen.thaw());
            }
            child.wait().unwrap();
            reader.join().unwrap();
        });
    }
    println!("{} acknowledged, {failovers} of {kills} processes failed over", acknowledged.into_inner());
    assert!(failovers > 0, "no process failed over");
    assert!(verify(&first)?.is_ok());
    Ok(())
}
