//! W7: runs the bodies of the fuzz targets over the committed seeds and pseudo-random inputs. A
//! finding of the fuzzer becomes a seed, and so a permanent test.

// `Bytes` under one codec of the raft crate, `Vec<u8>` under the other.
#![allow(clippy::useless_conversion)]

use std::path::PathBuf;

use seawall_test_support::fuzz::TARGETS;
use seawall_test_support::fuzz::seeds::pseudo_random;
use seawall_test_support::search;

fn seeds(target: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("fuzz_seeds").join(target)
}

#[test]
fn seed_corpus() {
    for (target, run) in TARGETS {
        let mut count = 0;
        for file in std::fs::read_dir(seeds(target)).unwrap() {
            let path = file.unwrap().path();
            let input = std::fs::read(&path).unwrap();
            if let Err(panic) = std::panic::catch_unwind(|| run(&input)) {
                eprintln!("failed on {}", path.display());
                std::panic::resume_unwind(panic);
            }
            count += 1;
        }
        assert!(count >= 12, "{target} has {count} seeds");
    }
}

/// Negative control: the fuzz checks detect lost batches and altered payloads.
#[test]
fn checks_detect_wrong_log() {
    let log = &seawall_test_support::fuzz::real_log::logs()[0];
    let older = &log.versions[1];
    let now = log.versions.last().unwrap();
    let noticed = |files: &seawall_test_support::fuzz::directory::Files, change: fn(&mut Vec<u8>)| {
        let disk = seawall_test_support::fuzz::directory::disk_of(files);
        let wal = seawall_test_support::fuzz::directory::options()
            .open_on(seawall_test_support::fuzz::directory::shared(&disk))
            .unwrap();
        let mut found = seawall_test_support::fuzz::read_back::show(&wal, &disk);
        change(&mut found.records[3].1);
        std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            seawall_test_support::fuzz::open_mutated::is_a_prefix(log, &found, &[]);
            seawall_test_support::fuzz::open_mutated::assert_proven_records_present(
                log,
                &wal,
                seawall_test_support::fuzz::read_back::proven(now),
                &[],
            );
        }))
        .is_err()
    };
    assert!(!noticed(now, |_| {}));
    assert!(noticed(older, |_| {}), "lost durable records went undetected");
    assert!(noticed(now, |payload| payload.push(0)), "a payload was changed");
}

fn random_inputs(target: &str, count: u64) {
    let (_, run) = TARGETS.iter().find(|(name, _)| *name == target).unwrap();
    for seed in search::seeds(0..count) {
        run(&pseudo_random(seed));
    }
}

#[test]
fn random_open_arbitrary() {
    random_inputs("open_arbitrary", 200);
}

#[test]
fn random_open_mutated() {
    random_inputs("open_mutated", 150);
}

#[test]
fn random_decode() {
    random_inputs("decode", 2000);
}

#[test]
fn random_encrypted() {
    random_inputs("encrypted", 100);
}

#[test]
fn random_verify_tool() {
    random_inputs("verify_tool", 100);
}

#[test]
fn random_replay_ops() {
    random_inputs("replay_ops", 60);
}

#[cfg(feature = "raft")]
#[test]
fn random_raft_ops() {
    random_inputs("raft_ops", 30);
}

#[cfg(feature = "raft")]
#[test]
fn random_raft_arbitrary() {
    random_inputs("raft_arbitrary", 100);
}

#[cfg(feature = "raft")]
#[test]
fn random_repair_mutated() {
    random_inputs("repair_mutated", 40);
}

/// Regenerates the seeds, choosing inputs whose observable outcomes differ.
#[test]
#[ignore = "writes tests/fuzz_seeds"]
fn make_seeds() {
    for (target, _) in TARGETS {
        let dir = seeds(target);
        std::fs::create_dir_all(&dir).unwrap();
        for (n, input) in seawall_test_support::fuzz::seeds::choose(32, 3000, |input| {
            seawall_test_support::fuzz::seeds::outcome(target, input)
        })
        .iter()
        .enumerate()
        {
            std::fs::write(dir.join(format!("{n:02}")), input).unwrap();
        }
    }
}
