//! `seawall repair` in single cases, of which `nights` searches the combinations.

use std::path::{Path, PathBuf};

use raft::eraftpb::{ConfState, Entry, HardState};
use seawall::groups::{EntryKind, GroupOptions, Position};
use seawall::raft::{RaftLog, RaftOptions};
use seawall::{LogView, Options};
use seawall_test_support::raw_records;
use tempfile::TempDir;

use crate::tool_support::{damage_an_entry, edit, raft_log, seawall, segments, text};

/// A directory with the logs of one case.
struct Site(TempDir);

impl Site {
    /// With the closed log `ours`.
    fn new() -> Site {
        let site = Site(TempDir::new().unwrap());
        raft_log(&site.path("ours")).close().unwrap();
        site
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn segments(&self) -> Vec<PathBuf> {
        segments(&self.path("ours"))
    }

    fn open(&self) -> RaftLog {
        RaftOptions::new().create_by_default().open(self.path("ours")).unwrap()
    }

    #[track_caller]
    fn run(&self, status: i32, command: &str) -> String {
        let mut tool = std::process::Command::new(env!("CARGO_BIN_EXE_seawall"));
        let output = tool.args(command.split(' ')).current_dir(self.0.path()).output().unwrap();
        assert_eq!(output.status.code(), Some(status), "{command}: {}", text(&output));
        text(&output)
    }

    #[track_caller]
    fn says(&self, status: i32, command: &str, expected: &[&str]) {
        let said = self.run(status, command);
        assert!(expected.iter().all(|part| said.contains(part)), "{command}: {said}");
    }
}

fn append(log: &RaftLog, group: u64, index: u64, len: usize) {
    let mut entry = Entry::default();
    entry.index = index;
    entry.term = 3;
    entry.data = format!("entry {index}.").repeat(len / 10).into_bytes().into();
    let mut hard = HardState::default();
    hard.term = 3;
    hard.commit = index;
    let mut batch = log.batch();
    batch.append(group, &[entry]).unwrap();
    batch.set_hard_state(group, &hard).unwrap();
    batch.set_applied(group, index, 3).unwrap();
    log.commit(batch).unwrap();
}

fn flip_in(file: &Path, needle: &[u8]) {
    edit(file, |bytes| {
        let at = bytes.windows(needle.len()).position(|window| window == needle).unwrap();
        bytes[at] ^= 1;
    });
}

#[test]
fn loss_needs_its_own_flag() {
    let site = Site::new();
    let files = site.segments();
    std::fs::remove_file(&files[1]).unwrap();
    std::fs::remove_file(site.path("ours/superblock")).unwrap();
    site.says(1, "repair ours --owner 3 --yes", &["add --from", "--accept-loss"]);
    assert!(RaftOptions::new().open(site.path("ours")).is_err());
    site.says(0, "repair ours --owner 3 --yes --accept-loss", &["must not vote"]);
    site.open().close().unwrap();
}

#[test]
fn a_later_start_needs_no_lost_superblock_and_warns_the_member() {
    let site = Site::new();
    let files = site.segments();
    std::fs::remove_file(&files[0]).unwrap();
    site.says(2, "repair ours --oldest 99", &["no usable segment 99"]);
    site.says(1, "repair ours --oldest 2 --yes", &["discard the segments before 2", "must not vote"]);
    site.run(0, "repair ours --oldest 2 --yes --accept-loss");
    site.open().close().unwrap();
}

#[test]
fn the_newest_segment_is_repaired_from_a_peer() {
    let site = Site::new();
    let peer = raft_log(&site.path("peer"));
    let ours = site.open();
    for index in 41..=43 {
        [&ours, &peer].iter().for_each(|log| append(log, 8, index, 100));
    }
    ours.close().unwrap();
    drop(ours);
    flip_in(site.segments().last().unwrap(), b"entry 42.");
    site.says(0, "repair ours --from peer --yes", &["entry 42 (term 3): replaced"]);
    assert_eq!(site.open().group(8).unwrap().recovered(), peer.group(8).unwrap().recovered());
}

#[test]
fn a_snapshot_is_taken_from_a_peer_that_has_written_on() {
    let site = Site::new();
    let peer = raft_log(&site.path("peer"));
    (41..=50).for_each(|index| append(&peer, 7, index, 100));
    let group = peer.group(7).unwrap();
    group.save_snapshot(48, group.conf_state(), b"later").unwrap();
    let mut batch = peer.batch();
    batch.compact(7, 45).unwrap();
    peer.commit(batch).unwrap();
    let snapshot = std::fs::read_dir(site.path("ours/snapshots")).unwrap().next().unwrap().unwrap();
    flip_in(&snapshot.path(), b"state");
    site.says(0, "repair ours --from peer --yes", &["replaced by the other log's, at 48"]);
    assert!(site.open().group(7).unwrap().recovered().last_index >= 48);
}

#[test]
fn padding_and_the_head_of_a_footer_are_repaired_without_a_source() {
    let site = Site::new();
    let log = LogView::open(site.path("ours")).unwrap();
    let oldest = &log.segments()[0];
    let footer = 8192 + usize::try_from(oldest.end_lsn().distance_from(oldest.first_lsn()).unwrap()).unwrap();
    drop(log);
    for (at, step) in [(footer - 1, "zero the padding"), (footer + 2, "footer to be rewritten")] {
        // The footer's checksum is random, and a byte that becomes zero looks like a torn write.
        edit(&site.segments()[0], |bytes| bytes[at] ^= if bytes[at] == 1 { 2 } else { 1 });
        site.says(1, "verify ours", &["seawall repair ours"]);
        site.says(0, "repair ours --yes", &[step]);
        site.run(0, "verify ours");
    }
}

#[test]
fn a_superblock_is_rebuilt_beside_a_standby() {
    let site = Site(TempDir::new().unwrap());
    let options =
        RaftOptions::new().create_by_default().node_id(3).wal(Options::new().standby(site.path("standby")));
    let log = options.clone().open(site.path("ours")).unwrap();
    log.create_group(7, ConfState::from((vec![3], vec![]))).unwrap();
    append(&log, 7, 1, 100);
    log.close().unwrap();
    drop(log);
    std::fs::remove_file(site.path("ours/superblock")).unwrap();
    site.says(1, "repair ours --standby standby", &["write a new superblock"]);
    site.run(0, "repair ours --standby standby --owner 3 --yes");
    assert_eq!(options.open(site.path("ours")).unwrap().group(7).unwrap().recovered().last_index, 1);
}

#[test]
fn a_host_keeps_its_id_and_is_told_of_the_rebuild() {
    let site = Site::new();
    std::fs::create_dir(site.path("ours/replica")).unwrap();
    damage_an_entry(&site.path("ours"), 1);
    for command in ["repair ours", "repair ours --cut"] {
        let plan = site.run(1, command);
        assert!(plan.contains("`start_in`") && plan.contains("keeps its member id"), "{plan}");
        assert!(!plan.contains("new id"), "{plan}");
    }
}

#[test]
fn the_applications_own_records_move_only_with_consent() {
    let site = Site::new();
    let _peer = raft_log(&site.path("peer"));
    let log = site.open();
    raw_records::append(log.wal(), b"the application's own").unwrap();
    log.close().unwrap();
    drop(log);
    damage_an_entry(&site.path("ours"), 0);
    site.says(1, "repair ours --from peer --yes", &["entry 2 (term 2): replaced", "get new LSNs"]);
    let plan = site.run(0, "repair ours --yes --accept-loss");
    assert!(!plan.contains("must not vote"), "{plan}");
    let dump = seawall(&["dump", site.path("ours").to_str().unwrap()]);
    assert!(text(&dump).contains("the application's own"), "{}", text(&dump));
    assert_eq!(site.open().group(8).unwrap().recovered().last_index, 40);
}

#[test]
fn a_cut_after_a_shrunk_segment_warns_of_a_mixed_state() {
    let site = Site(TempDir::new().unwrap());
    let wal = Options::new().segment_size(256 << 10).block_align(512).threads(false);
    let log = GroupOptions::new().wal(wal).open(site.path("ours")).unwrap();
    log.allow_shrinking();
    let [keeps, purges] = [1, 2].map(|id| log.create_group(id, None).unwrap());
    for _ in 0..60 {
        keeps.append(&[[1; 4000]]).unwrap().1.wait().unwrap();
        purges.append(&[[2; 4000]; 9]).unwrap().1.wait().unwrap();
    }
    let mut batch = log.batch();
    batch.purge(2, purges.last().unwrap().unwrap()).unwrap();
    log.commit(batch).unwrap();
    log.purge().unwrap();
    log.close().unwrap();
    let shrunk = site.segments().remove(2);
    edit(&shrunk, |bytes| bytes[9000] ^= 1);
    site.says(1, "repair ours --cut", &["STATE THAT IT NEVER HAD"]);
}

#[test]
fn a_cut_after_a_released_segment_warns_of_a_mixed_state() {
    let site = Site::new();
    let log = site.open();
    log.remove_group(7).unwrap();
    (41..=50).for_each(|index| append(&log, 8, index, 100));
    let group = log.group(8).unwrap();
    group.save_snapshot(45, group.conf_state(), b"state").unwrap();
    let mut batch = log.batch();
    batch.compact(8, 45).unwrap();
    log.commit(batch).unwrap();
    log.purge().unwrap();
    log.close().unwrap();
    flip_in(site.segments().last().unwrap(), b"entry 48.");
    site.says(1, "repair ours --cut", &["STATE THAT IT NEVER HAD"]);
    let said = site.run(1, "repair ours --cut");
    assert!(!said.contains("not a group of tikv/raft"), "{said}");
}

#[test]
fn a_corrupt_peer_fills_a_hole_from_its_records_before_the_corruption() {
    let site = Site::new();
    let peer = raft_log(&site.path("peer"));
    (41..=43).for_each(|index| append(&peer, 8, index, 100));
    peer.close().unwrap();
    edit(segments(&site.path("peer")).last().unwrap(), |bytes| {
        let payload = bytes.windows(9).position(|window| window == b"entry 42.").unwrap();
        bytes[payload - 30..payload - 20].fill(0x77);
    });
    std::fs::remove_file(&site.segments()[1]).unwrap();
    site.says(0, "repair ours --from peer --yes --accept-loss", &["peer is corrupt too"]);
    assert!(site.open().group(8).unwrap().recovered().last_index >= 40);
}

#[test]
fn a_torn_tail_is_truncated_so_that_the_log_verifies() {
    let site = Site::new();
    let log = LogView::open(site.path("ours")).unwrap();
    let end = usize::try_from(log.segments().last().unwrap().used_bytes()).unwrap();
    drop(log);
    edit(site.segments().last().unwrap(), |bytes| bytes[end..end + 20].fill(0x77));
    site.run(3, "verify ours");
    site.says(0, "repair ours --yes", &["truncate the torn tail"]);
    site.run(0, "verify ours");
}

#[test]
fn a_log_that_has_lost_its_only_segment_takes_the_groups_of_its_peer() {
    let site = Site(TempDir::new().unwrap());
    let open = |name| GroupOptions::new().open(site.path(name)).unwrap();
    for log in [open("ours"), open("peer")] {
        log.create_group(1, None).unwrap().append(&[b"entry"]).unwrap().1.wait().unwrap();
    }
    std::fs::remove_file(site.segments().remove(0)).unwrap();
    site.run(0, "repair ours --from peer --yes --accept-loss");
    assert_eq!(open("ours").group(1).unwrap().indexes().unwrap(), 0..1);
}

/// The backup ends within a segment, of which the log has had more.
#[test]
fn a_log_that_has_lost_its_end_keeps_all_that_its_backup_has() {
    for kept_files in [0, 3] {
        let site = Site(TempDir::new().unwrap());
        let open = || Options::new().segment_size(32 << 10).open(site.path("ours")).unwrap();
        let wal = open();
        (0..100).for_each(|number| _ = wal.append([number; 100]).unwrap());
        wal.backup(site.path("backup"), |_| Ok(())).unwrap();
        (100..102).for_each(|number| _ = wal.append([number; 100]).unwrap());
        wal.close().unwrap();
        drop(wal);
        site.segments().iter().skip(kept_files).for_each(|file| std::fs::remove_file(file).unwrap());
        site.says(1, "repair ours --from backup --yes", &["--accept-loss"]);
        site.run(0, "repair ours --from backup --yes --accept-loss");
        let wal = open();
        let numbers = wal.iter().filter_map(|record| record.unwrap().payload().first().copied());
        assert_eq!(numbers.collect::<Vec<_>>(), Vec::from_iter(0..100), "{kept_files} files kept");
    }
}

/// Writes two logs whose entries have these terms from index 1 on, removes the segments of our
/// entries 4 and 5, and returns the terms that our log has after a repair from the peer.
fn terms_after_a_hole(ours: &[u64], peer: &[u64]) -> Vec<u64> {
    let site = Site(TempDir::new().unwrap());
    let options = GroupOptions::new().wal(Options::new().segment_size(32 << 10));
    for (name, terms) in [("ours", ours), ("peer", peer)] {
        let log = options.clone().open(site.path(name)).unwrap();
        log.create_group(1, Some(Position::default())).unwrap();
        for (index, term) in (1..).zip(terms) {
            // No segment holds two of these.
            let payload = format!("entry {index}.").repeat(2100);
            let mut batch = log.batch();
            batch.append(1, index).unwrap().push(*term, EntryKind::ZERO, &[payload.as_bytes()]).unwrap();
            log.commit(batch).unwrap();
        }
        log.close().unwrap();
    }
    for segment in site.segments() {
        let bytes = std::fs::read(&segment).unwrap();
        if bytes.windows(8).any(|window| window == b"entry 4." || window == b"entry 5.") {
            std::fs::remove_file(segment).unwrap();
        }
    }
    site.run(0, "repair ours --from peer --yes --accept-loss");
    let log = options.open(site.path("ours")).unwrap();
    let group = log.group(1).unwrap();
    group.indexes().unwrap().map(|index| group.term(index).unwrap().unwrap()).collect()
}

#[test]
fn a_hole_is_filled_as_far_as_the_peer_has_the_term_that_follows_it() {
    let ours = [1, 1, 1, 2, 2, 2];
    assert_eq!(terms_after_a_hole(&ours, &[1, 1, 1, 2, 2, 3]), ours);
    assert_eq!(terms_after_a_hole(&ours, &[1, 1, 1, 2, 3, 3]), [1, 1, 1, 2]);
}

#[test]
fn an_entry_of_a_later_term_does_not_fill_a_hole() {
    assert_eq!(terms_after_a_hole(&[1, 1, 1, 2, 2, 2], &[1, 1, 1, 2, 3]), [1, 1, 1, 2]);
}

/// The same records remain of both logs, and only the first had the peer's entries 4 and 5.
#[test]
fn a_hole_is_not_filled_from_a_peer_that_has_diverged_without_a_common_term() {
    for ours in [[1, 1, 1, 2, 2, 4], [1, 1, 1, 3, 3, 4]] {
        assert_eq!(terms_after_a_hole(&ours, &[1, 1, 1, 2, 2, 5]), [1, 1, 1]);
    }
}
