//! A repair's writes and its plan stay in proportion to the damage, however large the log is.

use std::path::Path;

use seawall::Options;
use seawall::groups::{GroupLog, GroupOptions};
use serde_json::Value;
use tempfile::TempDir;

use crate::tool_support::{contents, edit, seawall, segments, text};

const SEGMENT: u64 = 32 << 10;

fn open(dir: &Path) -> GroupLog {
    GroupOptions::new()
        .wal(Options::new().segment_size(SEGMENT).block_align(8).threads(false))
        .open(dir)
        .unwrap()
}

fn append(log: &GroupLog, group: u64, payload: &str) {
    log.group(group).unwrap().append(&[payload]).unwrap().1.wait().unwrap();
}

#[test]
fn one_flipped_byte_changes_and_copies_only_its_own_segment() {
    let [ours, peer] = [(); 2].map(|()| {
        let dir = TempDir::new().unwrap();
        let log = open(dir.path());
        log.create_group(1, None).unwrap();
        (0..60).for_each(|index| append(&log, 1, &format!("entry {index}.").repeat(800)));
        log.close().unwrap();
        dir
    });
    let intact = contents(ours.path());
    let files = segments(ours.path());
    edit(&files[7], |bytes| bytes[9000] ^= 1);
    let [dir, from] = [&ours, &peer].map(|dir| dir.path().to_str().unwrap());
    let done = seawall(&["repair", dir, "--from", from, "--yes", "--json"]);
    assert!(done.status.success(), "{}", text(&done));
    assert!(contents(ours.path()) == intact);
    let done: Value = serde_json::from_slice(&done.stdout).unwrap();
    let copied: usize = contents(&ours.path().join("repair-1")).iter().map(|(_, bytes)| bytes.len()).sum();
    let stated = done["space"]["undo_bytes"].as_u64().unwrap();
    assert!(files.len() > 15 && copied as u64 <= stated && stated < 5 * SEGMENT, "{copied}: {done}");
    assert_eq!(done["space"]["log_bytes"], 0);
}

#[test]
fn a_plan_for_many_groups_is_short_and_ends_with_the_certain_loss() {
    let dir = TempDir::new().unwrap();
    let log = open(dir.path());
    (1..=300).for_each(|group| drop(log.create_group(group, None).unwrap()));
    (0..20).for_each(|index| append(&log, 150, &format!("entry {index}.").repeat(800)));
    log.close().unwrap();
    drop(log);
    let files = segments(dir.path());
    std::fs::remove_file(&files[files.len() - 3]).unwrap();
    let said = text(&seawall(&["repair", dir.path().to_str().unwrap()]));
    let lines: Vec<&str> = said.lines().filter(|line| !line.is_empty()).collect();
    assert!(lines.len() < 40 && said.contains("280 more groups that may have lost data"), "{said}");
    assert!(lines[lines.len() - 2].contains("group 150 loses entries"), "{said}");
    let missing = files[files.len() - 3].file_name().unwrap().to_str().unwrap();
    assert!(lines[0].contains(&format!("there is no file {}-*.seg", &missing[..20])), "{said}");
}
