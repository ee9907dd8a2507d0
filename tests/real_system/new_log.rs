//! A new log on a real file system: the number of its syncs, and the durability of its path.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use libtest_mimic::{Failed, Trial};
use raft::eraftpb::{ConfState, Entry};
use seawall::Options;
use seawall::groups::{EntryKind, GroupOptions};
use seawall::raft::RaftOptions;

use crate::mounted::Mounted;

/// The kind of log that the child process creates; set if this process is that child.
pub const KIND: &str = "SEAWALL_TEST_NEW_LOG_KIND";
const DIR: &str = "SEAWALL_TEST_NEW_LOG_DIR";

const DEEP: &str = "a/b/c/d/e/f/g/log";

pub fn trials() -> Vec<Trial> {
    let mut trials = Vec::new();
    for kind in ["ext4", "ext4_with_journal", "xfs"] {
        let mounts = Mounted::new(kind).is_some();
        let syncs = Trial::test(format!("new_log_takes_ten_syncs_on_{kind}"), || count_syncs(kind));
        let path = Trial::test(format!("w1_deep_path_survives_on_{kind}"), || deep_path_survives(kind));
        let traces = mounts && crate::injected::can_inject();
        trials.push(syncs.with_kind("needs mount and strace").with_ignored_flag(!traces));
        trials.push(path.with_kind("needs mount").with_ignored_flag(!mounts));
    }
    trials
}

/// Opens a log, appends once and closes it; then ends the process. A group has to be created first,
/// which is a commit of its own.
pub fn run_child(kind: &str) -> ! {
    let dir = std::env::var_os(DIR).unwrap();
    // A slow machine must not make the log idle between two calls.
    let options = Options::new().idle_marker(Duration::from_hours(1));
    match kind {
        "wal" => {
            let wal = options.open(dir).unwrap();
            wal.append(b"a record").unwrap();
            wal.close().unwrap();
        }
        "groups" => {
            let log = GroupOptions::new().wal(options).open(dir).unwrap();
            log.create_group(1, None).unwrap();
            let mut batch = log.batch();
            batch.append(1, 0).unwrap().push(1, EntryKind::ZERO, &[b"an entry"]).unwrap();
            log.commit(batch).unwrap();
            log.close().unwrap();
        }
        _ => {
            let log = RaftOptions::new().create_by_default().wal(options).node_id(1).open(dir).unwrap();
            log.create_group(1, ConfState::from((vec![1], vec![]))).unwrap();
            let mut batch = log.batch();
            let mut entry = Entry::default();
            entry.index = 1;
            entry.term = 1;
            batch.append(1, &[entry]).unwrap();
            log.commit(batch).unwrap();
            log.close().unwrap();
        }
    }
    std::process::exit(0)
}

fn count_syncs(file_system: &str) -> Result<(), Failed> {
    let mounted = Mounted::new(file_system).ok_or("it cannot be mounted")?;
    for (kind, expected) in [("wal", 9), ("groups", 10), ("raft", 10)] {
        // The log's directory exists, or the log creates it, or it and its parent.
        for missing in 0..3 {
            let top = mounted.path().join("a");
            let dir = mounted.path().join(DEEP);
            std::fs::create_dir_all(dir.ancestors().nth(missing).ok_or("too few ancestors")?)?;
            let calls = traced_syncs(kind, &dir)?;
            assert_eq!(calls.len(), expected, "{kind} with {missing} missing directories: {calls:#?}");
            std::fs::remove_dir_all(top)?;
        }
    }
    Ok(())
}

/// The child's system calls that sync anything.
fn traced_syncs(kind: &str, dir: &Path) -> Result<Vec<String>, Failed> {
    let calls = tempfile::NamedTempFile::new()?;
    let traced = Command::new("strace")
        .args(["-f", "-qq", "-y", "-e", "signal=none", "-e", "trace=/sync", "-o"])
        .arg(calls.path())
        .arg(std::env::current_exe()?)
        .env(KIND, kind)
        .env(DIR, dir)
        .output()?;
    assert!(traced.status.success(), "{traced:?}");
    let calls = std::fs::read_to_string(calls)?;
    Ok(calls.lines().filter(|line| line.contains("sync(")).map(str::to_owned).collect())
}

/// The log syncs only its two nearest ancestors, and relies on the file system for the others.
fn deep_path_survives(file_system: &str) -> Result<(), Failed> {
    let mounted = Mounted::new(file_system).ok_or("it cannot be mounted")?;
    std::fs::create_dir_all(mounted.path().join(DEEP))?;
    let wal = Options::new().open(mounted.path().join(DEEP))?;
    let lsn = wal.append(b"a record")?;
    let restarted = mounted.after_power_failure().ok_or("the copy cannot be mounted")?;
    let found = Options::new().create_if_missing(false).open(restarted.path().join(DEEP))?;
    assert_eq!(found.read(lsn)?.payload(), b"a record");
    Ok(())
}
