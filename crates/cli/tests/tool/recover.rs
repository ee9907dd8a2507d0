//! `seawall recover` compares the survivors of a group, shows its plan, modifies only the most
//! advanced replica, and can be undone. The recovery stays visible afterwards.

use std::path::Path;
use std::process::{Command, Output};

use raft::eraftpb::{ConfState, Entry, EntryType, HardState};
use seawall::raft::{Node, NodeConfig, RaftLog, RaftOptions, Recovered};
use seawall_test_support::golden;
use serde_json::Value;
use tempfile::TempDir;

fn seawall(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_seawall")).args(args).output().unwrap()
}

fn text(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

fn json(args: &[&str]) -> Value {
    let output = seawall(&[args, &["--json"]].concat());
    assert_eq!(output.status.code(), Some(0), "{}", text(&output));
    serde_json::from_slice(&output.stdout).unwrap()
}

/// The directory of a node with groups of these members; each has entries up to `last` of this
/// term.
fn node(id: u64, groups: &[(u64, &[u64])], last: u64, term: u64) -> TempDir {
    let dir = TempDir::new().unwrap();
    let log = RaftOptions::new().create_by_default().node_id(id).open(dir.path()).unwrap();
    for (group, voters) in groups {
        log.create_group(*group, ConfState::from((voters.to_vec(), vec![]))).unwrap();
        let entries: Vec<Entry> = (1..=last)
            .map(|index| {
                let mut entry = Entry::default();
                entry.index = index;
                entry.term = if index == last { term } else { 1 };
                entry
            })
            .collect();
        let mut hard = HardState::default();
        hard.term = term;
        hard.commit = 5;
        let mut batch = log.batch();
        batch.append(*group, &entries).unwrap();
        batch.set_hard_state(*group, &hard).unwrap();
        log.commit(batch).unwrap();
    }
    log.close().unwrap();
    dir
}

fn at(dir: &TempDir) -> String {
    dir.path().to_str().unwrap().to_owned()
}

fn state_in(log: &RaftLog, group: u64) -> Recovered {
    log.group(group).unwrap().recovered()
}

fn state(dir: &Path, group: u64) -> Recovered {
    state_in(&RaftLog::open(dir).unwrap(), group)
}

const FIVE: &[u64] = &[1, 2, 3, 4, 5];

#[test]
fn the_most_advanced_of_two_survivors_is_recovered_and_can_be_undone() {
    let one = node(1, &[(7, FIVE)], 9, 2);
    let three = node(3, &[(7, FIVE)], 8, 3);
    let a = at(&one);
    let b = at(&three);
    let before = (state(one.path(), 7), state(three.path(), 7));
    // Without --voters: only a comparison.
    let output = seawall(&["recover", &a, &b, "--group", "7"]);
    assert_eq!(output.status.code(), Some(0), "{}", text(&output));
    for word in
        ["last entry 9 of term 2", "last entry 8 of term 3", "most advanced: node 3", "name the survivors"]
    {
        assert!(text(&output).contains(word), "{word}: {}", text(&output));
    }
    // Without --yes: only a plan.
    let plan = ["recover", &a, &b, "--group", "7", "--voters", "1,3"];
    for more in [&[][..], &["--dry-run"]] {
        let output = seawall(&[&plan[..], more].concat());
        assert_eq!(output.status.code(), Some(0), "{}", text(&output));
        for word in [
            "become [1, 3]",
            "entries 6 to 8 are kept: they may have been acknowledged or not",
            "3 configuration changes",
            "MUST NEVER BE STARTED AGAIN",
            "nothing was changed; add --yes to apply",
        ] {
            assert!(text(&output).contains(word), "{word}: {}", text(&output));
        }
        assert!(!text(&output).contains("warning"), "{}", text(&output));
    }
    assert_eq!((state(one.path(), 7), state(three.path(), 7)), before);
    // With --yes: only the most advanced replica is modified.
    let document = json(&[&plan[..], &["--yes"]].concat());
    assert_eq!(document["done"], true);
    assert_eq!(document["written"].as_array().unwrap().len(), 1);
    assert_eq!(document["written"][0]["dir"], b.as_str());
    let recovery = &document["groups"][0]["recovery"];
    assert_eq!((&recovery["first"], &recovery["last"]), (&9.into(), &11.into()));
    assert_eq!(state(one.path(), 7), before.0);
    let recovered = state(three.path(), 7);
    assert_eq!(recovered.conf_state.voters, [1, 3]);
    assert_eq!((recovered.last_index, recovered.commit), (11, 11));
    // The recovery is visible in `groups` and `dump`.
    let groups = seawall(&["groups", &b]);
    assert!(text(&groups).contains("were forced to [1, 3] at entry 11"), "{}", text(&groups));
    assert_eq!(json(&["groups", &b])["groups"][0]["recovery"]["voters"], serde_json::json!([1, 3]));
    let dump = seawall(&["dump", &b, "--group", "7", "--hex"]);
    assert_eq!(dump.status.code(), Some(0));
    let said: String = b"recovery from a lost quorum".iter().map(|b| format!("{b:02x}")).collect();
    assert!(text(&dump).contains(&said));
    assert_eq!(seawall(&["verify", &b]).status.code(), Some(0));
    // Undo it.
    let undo = document["written"][0]["undo_dir"].as_str().unwrap();
    let output = seawall(&["repair", &b, "--undo", "--yes", "--undo-dir", undo]);
    assert_eq!(output.status.code(), Some(0), "{}", text(&output));
    assert_eq!(state(three.path(), 7), before.1);
}

#[test]
fn each_group_is_recovered_if_it_lost_a_majority_and_left_if_not() {
    let members: &[(u64, &[u64])] = &[(1, &[1, 2, 3]), (2, &[1, 4, 5]), (3, &[1, 2])];
    let one = node(1, members, 6, 2);
    let args = ["recover", &at(&one), "--all-groups", "--voters", "1,2"];
    let document = json(&[&args[..], &["--yes"]].concat());
    let groups = document["groups"].as_array().unwrap();
    let left: Vec<bool> = groups.iter().map(|group| group["left"].is_string()).collect();
    assert_eq!(left, [true, false, true]);
    assert_eq!(state(one.path(), 1).conf_state.voters, [1, 2, 3]);
    assert_eq!(state(one.path(), 2).conf_state.voters, [1]);
    // A second run has nothing to do.
    let again = seawall(&[&args[..], &["--yes"]].concat());
    assert_eq!(again.status.code(), Some(0), "{}", text(&again));
    assert!(text(&again).contains("there is nothing to recover"), "{}", text(&again));
}

/// Appends the removal of this member to a group, uncommitted.
fn begin_removal(dir: &Path, group: u64, member: u8) {
    let log = RaftLog::open(dir).unwrap();
    let mut entry = Entry::default();
    entry.set_entry_type(EntryType::EntryConfChangeV2);
    entry.index = state_in(&log, group).last_index + 1;
    entry.term = 2;
    // A ConfChangeV2 with one ConfChangeSingle: type 1, and the node.
    entry.data = vec![0x12, 4, 0x08, 1, 0x10, member].into();
    let mut batch = log.batch();
    batch.append(group, &[entry]).unwrap();
    log.commit(batch).unwrap();
    log.close().unwrap();
}

/// Only the operator can know whether the others continued without node 1, so its group must be
/// named explicitly.
#[test]
fn all_groups_skips_a_group_that_was_removing_this_node() {
    let one = node(1, &[(1, &[1, 2]), (2, &[1, 2, 3])], 6, 2);
    begin_removal(one.path(), 1, 2);
    begin_removal(one.path(), 2, 1);
    let before = state(one.path(), 2);
    let recover = |which: &[&str]| json(&[&["recover", &at(&one), "--voters", "1", "--yes"], which].concat());
    let plan = seawall(&["recover", &at(&one), "--voters", "1", "--all-groups"]);
    assert!(plan.status.success() && text(&plan).contains("may have no quorum: [2]"), "{}", text(&plan));
    let output = seawall(&["recover", &at(&one), "--voters", "1", "--all-groups", "--yes", "--json"]);
    assert_eq!(output.status.code(), Some(1), "{}", text(&output));
    let document: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert!(document["groups"][0]["left"].is_null(), "{document:#}");
    assert!(document["groups"][1]["left"].as_str().unwrap().contains("removes that node"), "{document:#}");
    assert_eq!(state(one.path(), 2), before);
    let document = recover(&["--group", "2"]);
    let warnings = document["groups"][0]["recovery"]["warnings"].to_string();
    assert!(warnings.contains("removes node 1"), "{warnings}");
    for group in [1, 2] {
        assert_eq!(state(one.path(), group).conf_state.voters, [1]);
    }
}

#[test]
fn a_group_is_recovered_although_another_is_corrupt() {
    recover_beside_a_corrupt_entry(3);
}

#[test]
fn a_group_is_recovered_although_another_is_corrupt_in_the_newest_segment() {
    recover_beside_a_corrupt_entry(39);
}

fn recover_beside_a_corrupt_entry(index: u64) {
    let dir = TempDir::new().unwrap();
    let options =
        RaftOptions::new().create_by_default().node_id(1).wal(seawall::Options::new().segment_size(64 << 10));
    let log = options.clone().open(dir.path()).unwrap();
    for group in [1, 2] {
        log.create_group(group, ConfState::from((vec![1, 2, 3], vec![]))).unwrap();
    }
    for (index, group) in (1..=40).flat_map(|index| [(index, 1), (index, 2)]) {
        let mut entry = Entry::default();
        entry.index = index;
        entry.term = 1;
        entry.data = format!("entry {index} of group {group}.").repeat(50).into_bytes().into();
        let mut hard = HardState::default();
        hard.term = 1;
        let mut batch = log.batch();
        batch.append(group, &[entry]).unwrap();
        batch.set_hard_state(group, &hard).unwrap();
        log.commit(batch).unwrap();
    }
    log.close().unwrap();
    drop(log);
    let needle = format!("entry {index} of group 2.").into_bytes();
    for segment in crate::tool_support::segments(dir.path()) {
        crate::tool_support::edit(&segment, |bytes| {
            if let Some(at) = bytes.windows(needle.len()).position(|window| window == needle) {
                bytes[at] ^= 1;
            }
        });
    }

    let recover = |group| seawall(&["recover", &at(&dir), "--group", group, "--voters", "1", "--yes"]);
    let refused = recover("2");
    assert!(
        refused.status.code() == Some(1) && text(&refused).contains("seawall repair"),
        "{}",
        text(&refused)
    );
    let recovered = recover("1");
    assert!(recovered.status.success(), "{}", text(&recovered));
    assert_eq!(state_in(&options.open(dir.path()).unwrap(), 1).conf_state.voters, [1]);
}

/// A voter counts until its removal is committed, although the configuration at the end of the log
/// no longer has it.
#[test]
fn a_voter_with_an_uncommitted_removal_still_counts() {
    let groups: &[(u64, &[u64])] = &[(1, &[1, 2]), (2, &[1, 2, 3])];
    let one = node(1, groups, 6, 2);
    let two = node(2, groups, 6, 2);
    groups.iter().for_each(|(group, _)| begin_removal(one.path(), *group, 2));
    let a = at(&one);
    let b = at(&two);
    let warnings = |document: &Value, group: usize| -> Vec<String> {
        let warnings = &document["groups"][group]["recovery"]["warnings"];
        serde_json::from_value(warnings.clone()).unwrap()
    };
    for which in [&["--all-groups"][..], &["--group", "1,2"]] {
        let alone = json(&[&["recover", &a, "--voters", "1"], which].concat());
        let compared = json(&[&["recover", &a, &b, "--voters", "1"], which].concat());
        for group in [0, 1] {
            let warnings_alone = warnings(&alone, group);
            assert!(
                matches!(&warnings_alone[..], [one] if one.contains("removes the votes of nodes [2]")),
                "{alone:#}"
            );
            assert!(warnings(&compared, group).is_empty(), "{compared:#}");
        }
    }
    // Both nodes of the first group are present; the second group loses its majority once it
    // applies the removal.
    let document = json(&["recover", &a, "--voters", "1,2", "--all-groups"]);
    assert!(document["groups"][0]["left"].as_str().unwrap().contains("are a majority of its voters [1, 2]"));
    assert_eq!(document["groups"][1]["recovery"]["voters"], serde_json::json!([1]));
    assert_eq!(warnings(&document, 1).len(), 1, "{document:#}");
}

#[test]
fn possible_data_loss_is_warned_about() {
    let one = node(1, &[(7, FIVE)], 6, 1);
    let two = node(2, &[(7, FIVE)], 9, 1);
    let a = at(&one);
    let b = at(&two);
    let said = |args: &[&str]| text(&seawall(&[&["recover"], args].concat()));
    // Node 2's directory was not given.
    let output = said(&[&a, "--group", "7", "--voters", "1,2"]);
    assert!(output.contains("the directories of nodes [2] were not compared"), "{output}");
    // Its directory is more advanced, and it is left out.
    let output = said(&[&a, &b, "--group", "7", "--voters", "1"]);
    assert!(output.contains("is more advanced, and its node is not among the new voters"), "{output}");
    let seven = node(1, &[(7, &[1, 2, 3, 4, 5, 6, 7])], 6, 1);
    let output = said(&[&at(&seven), "--group", "7", "--voters", "1,2,3"]);
    assert!(output.contains("can elect a leader without this replica"), "{output}");
}

#[test]
fn a_loss_that_another_directory_shows_needs_consent() {
    const SEVEN: &[u64] = &[1, 2, 3, 4, 5, 6, 7];
    for voters in ["1", "1,2,3"] {
        let nodes = [(1, 6), (2, 9), (3, 6)].map(|(id, last)| node(id, &[(7, SEVEN)], last, 1));
        let [a, b, c] = nodes.each_ref().map(at);
        let args = ["recover", &a, &b, &c, "--group", "7", "--voters", voters, "--yes"];
        let refused = seawall(&args);
        assert_eq!(refused.status.code(), Some(2), "{}", text(&refused));
        assert!(text(&refused).contains("  loss: ") && text(&refused).contains("--accept-loss"));
        assert!(nodes.iter().all(|dir| state(dir.path(), 7).forced_conf.is_none()));
        assert_eq!(json(&[&args[..], &["--accept-loss"]].concat())["done"], true);
    }
}

#[test]
fn a_migration_warns_of_no_node_that_leaves_and_of_no_other_leader() {
    let one = node(1, &[(7, &[1, 2, 3])], 6, 1);
    let output = text(&seawall(&["recover", &at(&one), "--group", "7", "--voters", "1,2,3", "--restored"]));
    assert!(output.contains("add --yes to apply"), "{output}");
    assert!(!output.contains("NEVER") && !output.contains("without this replica"), "{output}");
}

/// The replica's `stored_groups.rs` describes these directories.
fn stored_hosts(release: &str) -> (TempDir, [String; 3]) {
    let hosts =
        Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../replica/tests/golden/hosts-{release}"));
    let copy = TempDir::new().unwrap();
    golden::put(copy.path(), &golden::files_in(&hosts));
    let dirs = [1, 2, 3].map(|id| copy.path().join(format!("host-{id}")).display().to_string());
    (copy, dirs)
}

#[test]
fn a_recovery_does_not_make_a_replica_that_lags_the_most_advanced() {
    let (_copy, [one, _, three]) = stored_hosts("641c9905");
    let options = ["--group", "1", "--voters", "1,2,3", "--restored", "--yes"];
    for _ in 0..2 {
        json(&[&["recover", &three], &options[..]].concat());
    }
    let alone = text(&seawall(&["recover", &one, &three, "--group", "1", "--voters", "3"]));
    assert!(alone.contains(&format!("{one} is more advanced")), "{alone}");
    assert!(alone.contains("an unfinished recovery follows"), "{alone}");
    let both = seawall(&["recover", &one, &three, "--group", "1", "--voters", "1,3", "--yes"]);
    assert!(text(&both).contains("Undo that recovery"), "{}", text(&both));
    assert!(!both.status.success() && !Path::new(&one).join("repair-1").exists());
    let plan = &json(&[&["recover", &one, &three], &options[..]].concat())["groups"][0];
    assert_eq!((&plan["most_advanced"], &plan["recovery"]["dir"]), (&one.clone().into(), &one.into()));
    assert!(plan["recovery"]["warnings"].to_string().contains("has an earlier recovery"), "{plan:#}");
}

#[test]
fn a_group_that_cannot_be_migrated_does_not_stop_the_others() {
    let (_copy, [one, ..]) = stored_hosts("ff621e98");
    let output = seawall(&["recover", &one, "--all-groups", "--voters", "1,2,3", "--restored", "--yes"]);
    assert_eq!(output.status.code(), Some(1), "{}", text(&output));
    assert!(text(&output).contains("`--group 1 --voters 1`"), "{}", text(&output));
    let is_recovered = |group| {
        state_in(&RaftOptions::new().create_by_default().open(&one).unwrap(), group).forced_conf.is_some()
    };
    assert_eq!([1, 2, 3].map(is_recovered), [false, false, true]);
}

#[test]
fn a_migration_of_all_groups_leaves_those_with_a_registry() {
    let (_copy, dirs) = stored_hosts("ff621e98");
    let options = ["--all-groups", "--voters", "1,2,3", "--restored", "--yes"];
    let plan = json(&[&["recover", &dirs[0], &dirs[1], &dirs[2]], &options[..]].concat());
    let groups = plan["groups"].as_array().unwrap().iter();
    let recovered = groups.filter(|group| !group["recovery"].is_null()).map(|group| &group["group"]);
    assert_eq!(recovered.collect::<Vec<_>>(), [3], "{plan:#}");
}

#[test]
fn a_migration_of_all_groups_promotes_no_learner() {
    let dirs = [1, 3].map(|id| node(id, &[(7, &[1, 2])], 6, 1));
    for dir in &dirs {
        let log = RaftOptions::new().create_by_default().open(dir.path()).unwrap();
        let mut batch = log.batch();
        batch.set_conf_state(7, 1, &ConfState::from((vec![1, 2], vec![3]))).unwrap();
        log.commit(batch).unwrap();
    }
    let [voter, learner] = dirs.each_ref().map(at);
    let options = ["--all-groups", "--voters", "1,2,3", "--restored"];
    let plan = json(&[&["recover", &voter, &learner], &options[..]].concat());
    assert_eq!(plan["groups"][0]["recovery"]["learners"], serde_json::json!([3]), "{plan:#}");
    // The recovered replica has to lead.
    let plan = json(&[&["recover", &learner], &options[..]].concat());
    assert_eq!(plan["groups"][0]["recovery"]["learners"], serde_json::json!([]), "{plan:#}");
}

#[test]
fn invalid_recoveries_are_refused_and_change_nothing() {
    let one = node(1, &[(7, FIVE)], 6, 2);
    let a = at(&one);
    let before = state(one.path(), 7);
    let refused = |args: &[&str], word: &str| {
        let output = seawall(&[&["recover"], args].concat());
        assert_eq!(output.status.code(), Some(2), "{args:?}: {}", text(&output));
        assert!(text(&output).contains(word), "{word}: {}", text(&output));
    };
    refused(&[&a, "--group", "7", "--voters", "1,9", "--yes"], "[9] are not among its members");
    refused(&[&a, "--group", "7", "--voters", "2,3", "--yes"], "which is not among the new voters");
    refused(&[&a, "--group", "7", "--voters", "1,2,3", "--yes"], "are a majority of its voters");
    refused(&[&a, "--group", "8", "--voters", "1", "--yes"], "group 8 is in none of these directories");
    refused(&[&a, "--group", "7", "--yes"], "--voters");
    refused(&[&a, "--voters", "1", "--yes"], "--group");
    refused(&[&a, "--group", "7", "--voters", "1", "--drop-learners", "2", "--yes"], "cannot be dropped");
    refused(&[&a, &a, "--group", "7", "--voters", "1"], "is a second directory of node 1");
    let running = RaftLog::open(one.path()).unwrap();
    refused(&[&a, "--group", "7", "--voters", "1", "--yes"], "is locked");
    drop(running);
    assert_eq!(state(one.path(), 7), before);
    assert!(!one.path().join("repair-1").exists());
}

/// An operator who mistook the error for a refusal would restart the old nodes.
#[test]
fn a_partial_recovery_is_reported_and_a_second_run_completes_it() {
    // Each is more advanced in one group.
    let one = node(1, &[(7, FIVE)], 9, 2);
    let three = node(3, &[(8, FIVE)], 9, 2);
    let running = RaftLog::open(three.path()).unwrap();
    let args = ["recover", &at(&one), &at(&three), "--group", "7,8", "--voters", "1,3", "--yes"];
    let half = seawall(&args);
    assert_eq!(half.status.code(), Some(2), "{}", text(&half));
    for word in ["is locked", "IS WRITTEN ALREADY", "--undo", "MUST NEVER BE STARTED AGAIN"] {
        assert!(text(&half).contains(word), "{word}: {}", text(&half));
    }
    drop(running);
    let done = state(one.path(), 7);
    assert_eq!(done.conf_state.voters, [1, 3]);
    // The same command again does the rest.
    let document = json(&args);
    assert!(document["groups"][0]["left"].as_str().unwrap().contains("already"), "{document:#}");
    assert_eq!(state(one.path(), 7), done);
    assert_eq!(state(three.path(), 8).conf_state.voters, [1, 3]);
}

#[test]
fn a_directory_that_names_no_node_is_given_one() {
    let dir = TempDir::new().unwrap();
    let log = RaftOptions::new().create_by_default().open(dir.path()).unwrap();
    log.create_group(7, ConfState::from((FIVE.to_vec(), vec![]))).unwrap();
    log.close().unwrap();
    let recover = |more: &[&str]| {
        let output =
            seawall(&[&["recover", &at(&dir), "--group", "7", "--voters", "2", "--yes"], more].concat());
        (output.status.code(), text(&output))
    };
    let (status, said) = recover(&[]);
    assert!(status == Some(2) && said.contains("--node-id"), "{said}");
    let (status, said) = recover(&["--node-id", "2"]);
    assert_eq!(status, Some(0), "{said}");
    assert_eq!(state(dir.path(), 7).conf_state.voters, [2]);
}

/// Gives a directory the files of a host whose replica of group 7 has this origin.
fn set_origin(dir: &TempDir, origin: u8) {
    let write = |name: &str, head: &[u8], numbers: &[u64], tail: &[u8]| {
        let numbers: Vec<u8> = numbers.iter().flat_map(|number| number.to_le_bytes()).collect();
        let mut bytes = [head, &numbers, tail].concat();
        bytes.extend(seawall::format::crc32(&bytes).to_le_bytes());
        std::fs::write(dir.path().join("replica").join(name), bytes).unwrap();
    };
    std::fs::create_dir_all(dir.path().join("replica")).unwrap();
    write("identity", b"seawallR\x01", &[1, 1, 10, 11, 0, 0], &[]);
    write("incarnations", b"seawallI\x01", &[11, 5, 1, 100, 0, 0, 1, 7, 3, 9, 4], &[origin, 0]);
}

#[test]
fn a_restore_is_refused_unless_a_majority_can_elect_the_recovered_replica() {
    const ORIGINAL: u8 = 1;
    const RESTORED: u8 = 2;
    const ROLLED_BACK: u8 = 3;
    // Node 1 is the most advanced.
    let dirs = [1, 2, 3].map(|id| node(id, &[(7, &[1, 2, 3])], 20 - id, 2));
    let paths = dirs.each_ref().map(at);
    let recover = |voters| {
        let flags = ["--group", "7", "--restored", "--voters", voters];
        seawall(&[&["recover", &paths[0], &paths[1], &paths[2]], &flags[..]].concat())
    };
    for (origins, is_elected) in [
        ([ORIGINAL, RESTORED, RESTORED], false),
        ([RESTORED, ORIGINAL, ROLLED_BACK], false),
        ([ORIGINAL, ORIGINAL, RESTORED], true),
        ([ROLLED_BACK, RESTORED, ORIGINAL], true),
    ] {
        dirs.iter().zip(origins).for_each(|(dir, origin)| set_origin(dir, origin));
        let output = recover("1,2,3");
        assert_eq!(output.status.code(), Some(if is_elected { 0 } else { 2 }), "{origins:?}");
        assert_eq!(text(&output).contains("--voters 1`"), !is_elected, "{}", text(&output));
        assert!(recover("1").status.success());
    }
    std::fs::write(dirs[1].path().join("replica/truncated"), "").unwrap();
    assert!(text(&recover("1,2,3")).contains("nodes [2, 3] would not elect node 1"));
}

#[test]
fn a_restore_is_refused_if_the_other_backups_lack_the_group() {
    let dirs = [(1, 7), (2, 8), (3, 8)].map(|(id, group)| node(id, &[(group, &[1, 2, 3])], 20, 2));
    let paths = dirs.each_ref().map(at);
    let flags = ["--group", "7", "--restored", "--voters", "1,2,3"];
    let output = seawall(&[&["recover", &paths[0], &paths[1], &paths[2]], &flags[..]].concat());
    assert!(text(&output).contains("nodes [2, 3] would not elect node 1"), "{}", text(&output));
}

#[test]
fn a_survivor_that_has_lost_data_does_not_count_as_a_voter() {
    for voters in [&[1, 2, 3][..], FIVE] {
        let one = node(1, &[(7, voters)], 9, 2);
        let two = node(2, &[(7, voters)], 8, 2);
        std::fs::write(two.path().join("lost-data"), b"").unwrap();
        let output = seawall(&["recover", &at(&one), &at(&two), "--all-groups", "--voters", "1,2", "--yes"]);
        assert_eq!(output.status.code(), Some(1), "{}", text(&output));
        assert!(text(&output).contains("--group 7 --voters 1"), "{}", text(&output));
        json(&["recover", &at(&one), &at(&two), "--group", "7", "--voters", "1", "--yes"]);
        assert_eq!(state(one.path(), 7).conf_state.voters, [1]);
    }
}

#[test]
fn the_applications_only_voter_in_the_log_of_a_host_is_unmarked() {
    let one = node(1, &[(7, &[1])], 9, 2);
    let start =
        || Node::new(NodeConfig::new(1), RaftLog::open(one.path()).unwrap().group(7).unwrap()).map(drop);
    start().unwrap();
    std::fs::create_dir(one.path().join("replica")).unwrap();
    for (has_host_started, selection) in [(false, &["--all-groups"][..]), (true, &["--group", "7"])] {
        std::fs::write(one.path().join("lost-data"), b"").unwrap();
        start().unwrap_err();
        if has_host_started {
            std::fs::remove_file(one.path().join("lost-data")).unwrap();
        }
        json(&[&["recover", &at(&one), "--restored", "--yes"], selection].concat());
        start().unwrap();
    }
}

#[test]
fn the_backups_of_hosts_are_recovered_together() {
    let backups = [1, 2, 3].map(|id| node(id, &[(7, &[1, 2, 3])], 9, 2));
    backups.iter().for_each(|backup| std::fs::write(backup.path().join("lost-data"), b"").unwrap());
    let [one, two, three] = backups.each_ref().map(at);
    json(&["recover", &one, &two, &three, "--all-groups", "--voters", "1,2,3", "--restored", "--yes"]);
}
