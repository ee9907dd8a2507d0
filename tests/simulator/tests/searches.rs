//! Short searches with fixed seeds, and checks of the simulator itself.

#![cfg(all(target_os = "linux", target_env = "gnu"))]

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

/// The rare states that the fixed seeds need not reach, with the faults that lead to each. Those
/// that the simulator's sources name literally are required too.
const RARE_STATES: &[(&str, &str)] = &[
    ("a follower needs a corrupt entry of its leader", "drill-corrupt-leader"),
    ("a member needs a corrupt entry that its peers have compacted", "drill-compacted-peers"),
    ("a receiver breaks while another member needs a snapshot", "drill-stalled-receiver"),
    ("a host without replicas survives a restore", "restore-majority"),
    ("a host is emptied in several rounds", "drill-retire"),
    ("two hosts replace one voter", "drill-replacement"),
    ("an old member returns after a forced recovery", "drill-lost-quorum"),
    ("a majority is restored after an earlier fork", "drill-restore"),
    (
        "a mistaken recovery follows an earlier fork",
        "restore-majority,drill-mistaken-recovery --first-seed 40677",
    ),
    ("a restored host has only some of the groups", "drill-restore"),
    ("unequal backups are restored", "drill-restore"),
    ("two foundings meet only at their common voters", "drill-rival-inits"),
    ("a call on a disk fails: Read", "disk-error"),
    ("a call on a disk fails: Sync", "disk-error"),
    ("a fault is aimed at Announcement", "aim-at-registration"),
    ("a fault is aimed at SnapshotBegins", "aim-at-snapshot"),
    ("a fault is aimed at Vote", "aim-at-election"),
    ("a forced recovery keeps entries beyond the commit index", "replace-disk,blackout,aim-at-commit"),
    ("a former only voter is emptied", "former-only-voter"),
    ("a former only voter is restored", "former-only-voter"),
    ("a host is stopped on a healthy verdict", "kill"),
    ("a host starts on a copy of its files", "restore-backup,roll-back-image"),
    ("a stream fills the disk of one follower", "drill-full-follower"),
    ("a consumer is overtaken by a trim", "kill"),
    ("a producer is evicted", "kill"),
    ("an appended batch is sent again", "kill"),
    ("an unfinished founding is repeated", "create-group,aim-at-snapshot,replace-disk"),
    (
        "a host remembers a group that no host has",
        "recreate-group,create-group,replace-disk,aim-at-snapshot,late-frames,slow-link",
    ),
    ("a log is rewritten under another key", "reencrypt"),
    ("a majority is restored", "restore-majority"),
    ("a replica fails: OldApplication", "roll-back-application"),
    ("a replica fails: Stranded", "drill-lost-quorum"),
    ("a snapshot cannot be saved", "break-saving"),
    ("a state machine diverges", "diverge-state-machine"),
    ("an image is restored with its identity file", "roll-back-image"),
    ("an unfit leader hands over", "hang-state-machine"),
    ("bit rot on two hosts", "rot-any-file"),
    ("found a corrupt entry", "rot-sealed-data,rot-last-block,kill"),
    ("segment shrunk", "kill"),
    ("the outcome of a command is forgotten", "churn-sessions"),
    ("this directory was rolled back", "roll-back-image"),
    ("torn tail truncated", "rot-last-block"),
];

fn command() -> Command {
    Command::new(env!("CARGO_BIN_EXE_simulator"))
}

fn simulator(arguments: &str) -> String {
    run(&mut command(), arguments)
}

fn run(simulator: &mut Command, arguments: &str) -> String {
    let output = simulator.args(arguments.split(' ')).output().unwrap();
    assert!(matches!(output.status.code(), Some(0 | 1)), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// The states that the sources below a directory report with a literal.
fn states_in(directory: &Path) -> Vec<String> {
    let sources = sources_in(directory);
    let literals = sources.iter().flat_map(|source| source.split("report::reached(\"").skip(1));
    literals.map(|rest| rest.split('"').next().unwrap().to_owned()).collect()
}

/// The texts of all files below a directory.
fn sources_in(directory: &Path) -> Vec<String> {
    let in_entry = |entry: std::io::Result<std::fs::DirEntry>| {
        let path = entry.unwrap().path();
        if path.is_dir() { sources_in(&path) } else { vec![std::fs::read_to_string(path).unwrap()] }
    };
    std::fs::read_dir(directory).unwrap().flat_map(in_entry).collect()
}

/// The documented methods of the replica's handles in a formatted source file, as `Host::open`.
fn public_calls(source: &str) -> Vec<String> {
    let mut calls = Vec::new();
    let mut handle = None;
    let mut is_hidden = false;
    for line in source.lines() {
        if line.starts_with("impl") {
            let is_for = |name: &&str| line.split([' ', '<']).any(|word| word == *name);
            handle = ["Host", "Replica", "Proposal", "Partitions"].into_iter().find(is_for);
            // The simulator wraps a stream's state machine, so it has no `Replica<StreamState>`.
            handle = handle.filter(|_| !line.contains("<StreamState>"));
        }
        is_hidden = (is_hidden && !line.is_empty()) || line == "    #[doc(hidden)]";
        let method = line.strip_prefix("    pub fn ").or_else(|| line.strip_prefix("    pub async fn "));
        if let (Some(handle), Some(method), false) = (handle, method, is_hidden) {
            calls.push(format!("{handle}::{}", method.split(['<', '(']).next().unwrap()));
        }
    }
    calls
}

/// Searches with few kinds of faults until an action or a state is reached.
fn assert_reaches(name: &str, faults: &str) {
    let mut search = command();
    search.args(["search", "--reach", name]);
    let output = run(&mut search, &format!("--seeds 1000 --mix dense --coverage --only {faults}"));
    let is_reached = output.contains(&format!(" state {name}\n"))
        || (output.contains(&format!(" action {name},")) && !output.contains(&format!(" 0 action {name},")));
    assert!(is_reached && output.ends_with(" 0 failed\n"), "{name}: {output}");
}

fn line<'a>(output: &'a str, prefix: &str) -> &'a str {
    output
        .lines()
        .find_map(|line| line.strip_prefix(prefix))
        .unwrap_or_else(|| panic!("no {prefix}: {output}"))
}

/// A shrunk run names its steps, and a trace shows its messages. Neither may change the seed's run.
#[test]
fn a_seed_reproduces_its_run_with_named_steps_and_shown_messages() {
    let mut hashes = BTreeSet::new();
    for (seed, mix) in [(0, "broad"), (1, "broad"), (0, "dense"), (1, "dense")] {
        let replay = format!("replay {seed} --mix {mix}");
        let plain = simulator(&replay);
        let steps: Vec<_> =
            line(&plain, "steps: ").split(", ").map(|step| step.split(' ').next().unwrap()).collect();
        let detailed = simulator(&format!("{replay} --show messages --steps {}", steps.join(",")));
        assert!(detailed.contains("message out") && !plain.contains("message out"), "{replay}");
        // The lines have their times, and the last ones have the hash of the run and its verdict.
        let mut remaining = detailed.lines();
        for line in plain.lines().filter(|line| !line.starts_with("repeat: ")) {
            assert!(remaining.any(|other| other == line), "only the plain {replay} has: {line}");
        }
        hashes.insert(line(&plain, "trace hash: ").to_owned());
    }
    assert_eq!(hashes.len(), 4);
}

#[test]
#[ignore = "takes minutes; `.ci/run simulator-long` runs it"]
fn fixed_seeds_pass_and_reach_every_action_and_rare_state() {
    let outputs =
        ["broad", "dense"].map(|mix| simulator(&format!("search --seeds 150 --coverage --mix {mix}")));
    for output in &outputs {
        assert_eq!(line(output, "simulator: "), "150 passed, 0 failed", "{output}");
    }
    let output = outputs.concat();

    let unreached = |output: &String| -> BTreeSet<String> {
        let actions = output.lines().filter_map(|line| line.trim_start().strip_prefix("0 action "));
        actions.map(|rest| rest.split(',').next().unwrap().to_owned()).collect()
    };
    for action in unreached(&outputs[0]).intersection(&unreached(&outputs[1])) {
        assert_reaches(action, action);
    }
    let mut states = BTreeSet::from_iter(states_in(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src")));
    states.extend(RARE_STATES.iter().map(|(state, _)| (*state).to_owned()));
    for state in states.iter().filter(|state| !output.contains(&format!(" state {state}\n"))) {
        let listed = RARE_STATES.iter().find(|(listed, _)| listed == state);
        let (_, faults) = listed.unwrap_or_else(|| panic!("add \"{state}\" to RARE_STATES"));
        assert_reaches(state, faults);
    }
}

#[test]
#[ignore = "takes ten minutes without optimization; `.ci/run simulator` runs it"]
fn an_action_makes_each_public_call() {
    let replica = sources_in(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crates/replica/src"));
    let mut calls: Vec<String> = replica.iter().flat_map(|source| public_calls(source)).collect();
    assert!(calls.len() > 20, "{calls:?}");
    for first in (0..300).step_by(6) {
        let output = simulator(&format!("search --first-seed {first} --seeds 6 --coverage --mix dense"));
        assert_eq!(line(&output, "simulator: "), "6 passed, 0 failed", "{output}");
        calls.retain(|call| !output.contains(&format!(" call {call}\n")));
        if calls.is_empty() {
            return;
        }
    }
    panic!("no action calls {calls:?}");
}

/// Negative controls: without each guard, a random search reports the harm that the guard prevents.
/// It starts at a seed that is known to, but a change to the code can move that to a later one.
#[test]
#[ignore = "needs the build of `.ci/run mutations`"]
fn the_selected_mutant_is_detected() {
    let controls = [
        ("AnyCluster", 7, "cross-address", &["EqualStates", "ExplainedFailure"][..]),
        ("AnyReplica", 27, "replace-disk,missing-volume,swap-outage,kill --mix dense", &["OneLeaderPerTerm"]),
        ("AnyRemoval", 18, "drill-lost-quorum --mix dense", &["LeftBehindIsKept"]),
        ("AnyTail", 102, "rot-last-block", &["NoLostWrite", "FreshReads", "EqualStates"]),
        ("MessagesEarly", 0, "kill", &["DurableMessages"]),
        ("VoteUnsaved", 0, "kill", &["DurableMessages"]),
        ("AnyLag", 182, "kill", &["HealthyVerdict"]),
        ("AnyVersion", 6, "upgrade-application,roll-back-application", &["EqualStates"]),
        ("AnyMajority", 59, "kill,remove", &["SafeMembershipChange"]),
        ("AnyCertificate", 0, "rotate-certificates", &["CertificatesRenew"]),
        ("OldCertificates", 0, "rotate-certificates", &["ElectsLeader", "CatchesUp", "Serves"]),
        ("EarlySequencer", 23, "kill,isolate,transfer-leader", &["ExplainedFailure"]),
        (
            "UnstrippedCopy",
            140,
            "isolate,interrupt-proposer,transfer-leader",
            &["ExplainedFailure", "StreamOffsets"],
        ),
        ("NoPreemption", 71, "drill-stalled-receiver --mix dense", &["CatchesUp"]),
        ("NoAdmission", 66, "slow-link", &["BoundedMemory"]),
        ("NoFailureDetection", 6, "power-failure,isolate", &["ElectsLeader", "Serves"]),
    ];
    let mutant = std::env::var("SEAWALL_MUTATION").expect("no mutant is selected");
    let (_, known_seed, faults, harms) = controls.iter().find(|(name, ..)| *name == mutant).unwrap();
    let harms = harms.join(",");
    let output = simulator(&format!(
        "search --jobs 1 --first-seed {known_seed} --seeds 2000 --only {faults} --until {harms}"
    ));
    println!("{mutant}: {}", line(&output, "found: "));
}
