//! Short searches with fixed seeds, and checks of the simulator itself.

#![cfg(all(target_os = "linux", target_env = "gnu"))]

use std::collections::BTreeSet;
use std::process::Command;

/// The runs that fail because of faults that are still open.
const KNOWN_FAULTS: &str = include_str!("../known_faults.txt");

fn simulator(arguments: &str) -> String {
    run(Command::new(env!("CARGO_BIN_EXE_simulator")), arguments)
}

fn run(mut simulator: Command, arguments: &str) -> String {
    let output = simulator.args(arguments.split(' ')).output().unwrap();
    assert!(matches!(output.status.code(), Some(0 | 1)), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn line<'a>(output: &'a str, prefix: &str) -> &'a str {
    output
        .lines()
        .find_map(|line| line.strip_prefix(prefix))
        .unwrap_or_else(|| panic!("no {prefix}: {output}"))
}

#[test]
fn a_seed_reproduces_its_run() {
    let mut hashes = BTreeSet::new();
    for seed in 0..12 {
        let first = simulator(&format!("replay {seed}"));
        assert_eq!(first, simulator(&format!("replay {seed}")), "seed {seed}");
        hashes.insert(line(&first, "trace hash: ").to_owned());
    }
    assert_eq!(hashes.len(), 12);
}

#[test]
fn fixed_seeds_pass_and_reach_every_public_call() {
    let output = simulator("search --seeds 300 --coverage");
    assert_eq!(line(&output, "simulator: "), "300 passed, 0 failed", "{output}");

    let api =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../api/seawall-replica.txt")).unwrap();
    let items = api.lines().filter_map(|line| line.strip_prefix("seawall_replica::")?.split_once(": "));
    let is_handle = |name: &&str| {
        ["Host::", "Replica::", "Proposal::", "Partitions::"].iter().any(|of| name.starts_with(of))
    };
    let calls: Vec<&str> = items.map(|(name, _)| name).filter(is_handle).collect();
    assert!(calls.len() > 20, "{calls:?}");
    for call in calls {
        assert!(output.contains(&format!(" call {call}\n")), "no action calls {call}");
    }
}

#[test]
fn known_faults_still_fail() {
    for fault in KNOWN_FAULTS.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (arguments, property) = fault.split_once(" => ").unwrap();
        let output = simulator(&format!("search --seeds 1000 --until {property} --first-seed {arguments}"));
        assert!(output.contains("found: "), "{fault} no longer fails: {output}");
    }
}

/// Negative controls: without each guard, a random search reports the harm that the guard prevents.
#[test]
#[cfg_attr(not(mutation), ignore = "needs --cfg mutation")]
fn the_search_notices_each_missing_guard() {
    for (mutant, actions, harms) in [
        ("AnyCluster", "cross-address", &["EqualStates", "ExplainedFailure"][..]),
        ("AnyReplica", "replace-disk,missing-volume,swap-outage,kill", &["NoLostWrite", "FreshReads"]),
        ("AnyVersion", "upgrade,roll-back-application", &["EqualStates"]),
        ("AnyMajority", "kill,remove", &["SafeMembershipChange"]),
        ("AnyCertificate", "rotate-certificates", &["CertificatesRenew"]),
        ("OldCertificates", "rotate-certificates", &["ElectsLeader", "CatchesUp", "Serves"]),
        ("NoAdmission", "slow-link", &["BoundedMemory"]),
        ("NoFailureDetection", "power-failure,isolate", &["ElectsLeader", "Serves"]),
    ] {
        let harms = harms.join(",");
        let mut mutated = Command::new(env!("CARGO_BIN_EXE_simulator"));
        mutated.env("SEAWALL_MUTATION", mutant);
        let output = run(mutated, &format!("search --seeds 2000 --only {actions} --until {harms}"));
        let found = line(&output, "found: ");
        println!("{mutant}: {found}");
    }
}
