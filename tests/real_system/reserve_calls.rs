//! The system calls that the reserve makes, as `strace` sees them.

use std::process::Command;

use libtest_mimic::{Failed, Trial};
use seawall::Options;
use seawall::raft::RaftOptions;
use seawall_test_support::raft::{conf, entry};

use crate::mounted::Mounted;

/// What the child process does; set if this process is that child.
pub const JOB: &str = "SEAWALL_TEST_RESERVE_JOB";
const DIR: &str = "SEAWALL_TEST_RESERVE_DIR";

pub fn trials() -> Vec<Trial> {
    let trial = |name: &str, kind: &'static str, test: fn(&str) -> Result<(), Failed>| {
        let is_possible = Mounted::new(kind).is_some() && crate::injected::can_inject();
        let trial = Trial::test(format!("{name}_on_{kind}"), move || test(kind));
        trial.with_kind("needs mount and strace").with_ignored_flag(!is_possible)
    };
    vec![
        trial("full_disk_needs_no_ioctl", "ext4", full_disk_needs_no_ioctl),
        trial("full_disk_needs_no_ioctl", "tmpfs", full_disk_needs_no_ioctl),
        trial("new_groups_allocate_only_the_growth", "ext4", new_groups_allocate_only_the_growth),
        trial("new_groups_allocate_only_the_growth", "xfs", new_groups_allocate_only_the_growth),
        trial("new_groups_allocate_only_the_growth", "btrfs", new_groups_allocate_only_the_growth),
    ]
}

/// Does the job, and ends the process.
pub fn run_child(job: &str) -> ! {
    let dir = std::env::var_os(DIR).unwrap();
    // Without threads, the reserve grows after each group, however busy the machine is.
    let log = RaftOptions::new()
        .create_by_default()
        .node_id(1)
        .wal(Options::new().threads(false))
        .open(dir)
        .unwrap();
    let append = |indexes: std::ops::Range<u64>| {
        let mut batch = log.batch();
        for index in indexes {
            let mut entry = entry(index, 1);
            entry.data = vec![7; 100_000].into();
            batch.append(0, &[entry])?;
            batch.set_commit(0, index)?;
        }
        log.commit(batch)
    };
    log.create_group(0, conf(&[1])).unwrap();
    if job == "fill" {
        let refused = (1..).find_map(|index| append(index..index + 1).err()).unwrap();
        assert!(refused.is_full(), "{refused}");
        let last = log.group(0).unwrap().recovered().last_index;
        log.group(0).unwrap().checkpoint(last, &conf(&[1]), [1; 100], 0).unwrap();
        assert!(log.purge().unwrap().segments_freed > 0);
    } else {
        // The reserve grows most if the segments are large.
        append(1..200).unwrap();
        (1..1000).for_each(|group| drop(log.create_group(group, conf(&[1])).unwrap()));
    }
    log.close().unwrap();
    std::process::exit(0)
}

/// The child's calls of this name, each with the path of its file.
fn traced(mounted: &Mounted, job: &str, call: &str) -> Result<Vec<String>, Failed> {
    let calls = tempfile::NamedTempFile::new()?;
    let traced = Command::new("strace")
        .args(["-f", "-qq", "-y", "--seccomp-bpf", "-e", "signal=none", "-e", &format!("trace={call}"), "-o"])
        .arg(calls.path())
        .arg(std::env::current_exe()?)
        .env(JOB, job)
        .env(DIR, mounted.path().join("log"))
        .output()?;
    assert!(traced.status.success(), "{traced:?}");
    Ok(std::fs::read_to_string(calls)?.lines().map(str::to_owned).collect())
}

/// A seccomp filter may kill the process for that call.
fn full_disk_needs_no_ioctl(kind: &str) -> Result<(), Failed> {
    let mounted = Mounted::new(kind).ok_or("it cannot be mounted")?;
    let calls = traced(&mounted, "fill", "ioctl")?;
    assert!(calls.is_empty(), "{} calls, such as {}", calls.len(), calls[0]);
    Ok(())
}

fn new_groups_allocate_only_the_growth(kind: &str) -> Result<(), Failed> {
    let mounted = Mounted::with_size(kind, 4 << 30).ok_or("it cannot be mounted")?;
    let mut calls = traced(&mounted, "create", "fallocate")?;
    calls.retain(|call| call.contains("/reserve>"));
    let length = |call: &String| -> u64 {
        let (arguments, _) = call.split_once(')').unwrap();
        arguments.rsplit(", ").next().unwrap().parse().unwrap()
    };
    let allocated: u64 = calls.iter().filter(|call| !call.contains("UNSHARE")).map(length).sum();
    let reserve = std::fs::metadata(mounted.path().join("log/reserve"))?.len();
    println!("{kind}: {} calls allocate {allocated} bytes for a reserve of {reserve}", calls.len());
    assert!(reserve > 32 << 20, "the reserve has not grown");
    assert!(allocated < 2 * reserve);
    // On btrfs, each extent takes a call of its own.
    assert!(calls.len() < if kind == "btrfs" { 600 } else { 200 });
    Ok(())
}
