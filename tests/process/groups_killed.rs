//! SIGKILL while many groups append, overwrite, compact, save and install snapshots, and are
//! created, removed and relocated. Each group recovers to its acknowledged state, possibly plus
//! whole operations that were in flight.
//!
//! `SEAWALL_KILLS=N cargo test --release --test process groups_killed::` is the long form.
#![cfg(feature = "raft")]

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use seawall_test_support::killed::oracle::Known;
use seawall_test_support::killed::{child as killed, options};
use seawall_test_support::process::{process_for, was_killed};
use seawall_test_support::search::sized;

const DIR: &str = "SEAWALL_TEST_RAFT_KILLED_DIR";
const SEED: &str = "SEAWALL_TEST_RAFT_KILLED_SEED";
const ACK_EARLY: &str = "SEAWALL_TEST_RAFT_KILLED_HASTY";

/// Not a test: the process that gets killed.
#[test]
fn child() {
    let Ok(dir) = std::env::var(DIR) else { return };
    let ack_early = std::env::var_os(ACK_EARLY).is_some();
    killed::run(Path::new(&dir), std::env::var(SEED).unwrap().parse().unwrap(), ack_early);
}

/// When a child is killed.
#[derive(Clone, Copy, Debug)]
enum When {
    /// After it has printed this many lines.
    Lines(usize),
    /// After this time, possibly while it opens the log.
    Time(Duration),
}

impl When {
    fn of(cycle: u64) -> When {
        match cycle % 5 {
            0 => When::Time(Duration::from_micros(500 + cycle * 7919 % 12_000)),
            _ => When::Lines(15 + usize::try_from(cycle * 37 % 250).unwrap()),
        }
    }
}

fn run_and_kill(dir: &Path, cycle: u64, ack_early: bool, known: &mut Known) {
    let mut command = process_for("groups_killed::child");
    command.env(DIR, dir).env(SEED, cycle.to_string()).stdout(Stdio::piped()).stderr(Stdio::piped());
    if ack_early {
        command.env(ACK_EARLY, "yes");
    }
    let mut child = command.spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut printed: Vec<String> = Vec::new();
    match When::of(cycle) {
        When::Time(time) => std::thread::sleep(time),
        When::Lines(n) => printed.extend(lines.by_ref().take(n).map_while(Result::ok)),
    }
    child.kill().unwrap();
    // Lines printed before the kill count as acknowledgements.
    printed.extend(lines.map_while(Result::ok));
    let ended = child.wait_with_output().unwrap();
    // Make sure that the child was killed and did not panic.
    let said = String::from_utf8_lossy(&ended.stderr);
    assert!(was_killed(ended.status), "cycle {cycle}: {:?}: {said}", ended.status);
    printed.iter().for_each(|line| known.take(line));
}

#[test]
fn acknowledged_state_survives_kill() {
    let dir = tempfile::tempdir().unwrap();
    let cycles = std::env::var("SEAWALL_KILLS").ok().and_then(|n| n.parse().ok()).unwrap_or(sized(40, 100));
    // Create the log first, so that there is always one to verify.
    drop(options().open(dir.path()).unwrap());
    let mut known = Known::default();
    let mut rewritten = 0u64;
    let mut segments = 0;
    for cycle in 0..cycles {
        run_and_kill(dir.path(), cycle, false, &mut known);
        // Sometimes skip the check, so that the next child recovers the killed log itself.
        if cycle % 3 == 1 && cycle + 1 < cycles {
            continue;
        }
        let report = seawall::verify(dir.path()).unwrap();
        assert!(report.is_ok(), "cycle {cycle}: {report:?}");
        let log = options().open(dir.path()).unwrap();
        rewritten += u64::from(log.wal().recovery().rewritten > 0);
        segments = segments.max(log.wal().segments().last().map_or(0, |s| s.id.get()));
        known.check(&log);
    }
    let Known {
        acknowledged,
        opened,
        recovered_in_flight,
        by_kind,
        purges_that_freed,
        entries_relocated,
        ..
    } = known;
    println!(
        "{cycles} kills, {opened} opened by children; {acknowledged} operations acknowledged, none lost; \
         {recovered_in_flight} found that were under way; {segments} segments; {rewritten} tails written again; {purges_that_freed} purges freed segments, {entries_relocated} entries relocated; \
         asked for: {by_kind:?}"
    );
    assert!(acknowledged > cycles * 5 && opened > cycles / 2 && recovered_in_flight > 0, "nothing happened");
    assert!(entries_relocated > 0 && purges_that_freed > 0, "nothing was purged");
    assert_eq!(by_kind.len(), 6, "{by_kind:?}");
}

/// Negative control: a child that acknowledges batches before they are written is detected.
#[test]
fn early_acknowledgement_is_detected() {
    let dir = tempfile::tempdir().unwrap();
    let mut known = Known::default();
    let found = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
        for cycle in 0..300 {
            run_and_kill(dir.path(), cycle, true, &mut known);
        }
    }));
    let Err(panic) = found else { panic!("nothing was found") };
    let what = panic.downcast_ref::<String>().unwrap();
    assert!(what.contains("neither the acknowledged state") || what.contains("half a batch"), "{what}");
}
