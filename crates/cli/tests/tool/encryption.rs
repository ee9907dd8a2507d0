//! The commands on an encrypted log: without a key, with a wrong one, and with the right one.

use std::assert_matches;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use raft::eraftpb::{ConfState, Entry, HardState};
use seawall::Options;
use seawall::encryption::Encryption;
use seawall::raft::{RaftLog, RaftOptions};
use seawall_archive::{Archiver, Directory};
use seawall_test_support::codec::xor;
use seawall_test_support::encryption::files_with;
use seawall_test_support::golden::{self, files_in};
use tempfile::TempDir;

use crate::tool_support::{damage_an_entry, edit, segments, text};

const MARKER: &str = "nobody's business";

/// A directory in which the commands run. Node `n` has its log in `log-n` and its key in `keys-n`.
struct Site(TempDir);

impl Site {
    fn with_nodes(nodes: &[u64]) -> Site {
        let site = Site(TempDir::new().unwrap());
        for node in nodes {
            site.run(0, &format!("key new keys-{node}"));
            fill(&site.open(*node, &format!("log-{node}")));
        }
        site
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn open(&self, node: u64, dir: &str) -> RaftLog {
        let keys = Encryption::from_key_file(self.path(&format!("keys-{node}"))).unwrap();
        open(node, Options::new().encryption(keys), &self.path(dir))
    }

    fn key_id(&self, node: u64) -> String {
        Encryption::from_key_file(self.path(&format!("keys-{node}"))).unwrap().current_key().to_string()
    }

    #[track_caller]
    fn run(&self, status: i32, command: &str) -> String {
        let mut tool = std::process::Command::new(env!("CARGO_BIN_EXE_seawall"));
        let output = tool.args(command.split(' ')).current_dir(self.0.path()).output().unwrap();
        assert_eq!(output.status.code(), Some(status), "{command}: {}", text(&output));
        text(&output)
    }

    #[track_caller]
    fn says(&self, status: i32, command: &str, expected: &str) {
        let said = self.run(status, command);
        assert!(said.contains(expected), "{command}: {said}");
    }

    /// The output of `key needed` without a key, apart from its warning about snapshots.
    fn needed(&self, dir: &str) -> String {
        let said = self.run(0, &format!("key needed {dir}"));
        said.lines().filter(|line| !line.contains("not checked")).collect()
    }

    fn assert_no_plain_text(&self) {
        assert_eq!(files_with(self.0.path(), MARKER.as_bytes()), [""; 0]);
    }
}

fn open(node: u64, options: Options, dir: &Path) -> RaftLog {
    // Without marker blocks and failovers, the layout of the segments does not depend on timing.
    let never = Duration::from_hours(1);
    let options = options.segment_size(32 << 10).idle_marker(never).failover_after(never);
    RaftOptions::new().create_by_default().node_id(node).wal(options).open(dir).unwrap()
}

fn fill(log: &RaftLog) {
    let group = log.create_group(8, ConfState::from((vec![1, 2, 3, 4, 5], vec![]))).unwrap();
    for index in 1..=20 {
        let mut entry = Entry::default();
        entry.index = index;
        entry.term = 2;
        entry.data = MARKER.repeat(30).into_bytes().into();
        let mut hard = HardState::default();
        hard.term = 2;
        hard.commit = index;
        let mut batch = log.batch();
        batch.append(8, &[entry]).unwrap();
        batch.set_hard_state(8, &hard).unwrap();
        batch.set_applied(8, index, 2).unwrap();
        log.commit(batch).unwrap();
    }
    group.save_snapshot(10, group.conf_state(), MARKER).unwrap();
}

const INSPECTIONS: [&str; 5] = ["verify", "inspect", "groups", "map", "report"];

#[test]
fn inspection_without_the_key_or_codec_says_what_it_did_not_check() {
    let site = Site::with_nodes(&[1]);
    fill(&open(1, Options::new().codec(xor(7)), &site.path("encoded")));
    for (dir, reason) in [("log-1", "no key was given"), ("encoded", "codec 300")] {
        for command in INSPECTIONS {
            let said = site.run(if command == "verify" { 2 } else { 0 }, &format!("{command} {dir}"));
            assert!(said.contains("not checked") && said.contains(reason), "{command} {dir}: {said}");
        }
        assert!(std::fs::read_to_string(site.path("seawall-report.html")).unwrap().contains(reason));
        site.says(2, &format!("verify {dir}"), "1 groups, 1 snapshots verify");
        damage_an_entry(&site.path(dir), 0);
        for command in INSPECTIONS {
            site.run(1, &format!("{command} {dir}"));
        }
    }
    assert!(!site.run(1, "dump log-1").contains(MARKER));
}

#[test]
fn verify_never_calls_a_log_intact_that_it_could_not_check() {
    let site = Site::with_nodes(&[1]);
    fill(&open(1, Options::new().codec(xor(7)), &site.path("encoded")));
    for dir in ["log-1", "encoded"] {
        for command in ["verify", "repair"] {
            assert!(!site.run(2, &format!("{command} {dir}")).contains("is intact"));
        }
        site.says(2, &format!("verify {dir} --json"), "\"complete\": false");
        site.says(2, &format!("verify {dir}"), "the check is incomplete");
        site.says(2, &format!("verify {dir} --json"), "\"ok\": false");
        site.run(0, &format!("report {dir}"));
        assert!(!std::fs::read_to_string(site.path("seawall-report.html")).unwrap().contains("is intact"));
    }
    site.says(0, "verify log-1 --key-file keys-1", "the log is intact");

    std::fs::remove_file(site.path("encoded/superblock")).unwrap();
    site.says(2, "repair encoded --owner 1 --yes", "the groups were not checked");
    assert!(site.path("encoded/superblock").exists());
}

#[test]
fn verify_finds_a_missing_snapshot_without_the_key_or_codec() {
    let site = Site::with_nodes(&[1]);
    fill(&open(1, Options::new().codec(xor(7)), &site.path("encoded")));
    // The record that refers to this log's snapshot is freed, so that only a footer describes it.
    let purged = open(1, Options::new().codec(xor(7)), &site.path("purged"));
    fill(&purged);
    let with_reference = purged.wal().durable_lsn();
    purged.create_group(9, ConfState::from((vec![1], vec![]))).unwrap();
    let append = |index| {
        let mut batch = purged.batch();
        batch.append(9, &[Entry { index, term: 1, data: vec![7; 8000].into(), ..Entry::default() }]).unwrap();
        let term = purged.group(9).unwrap().hard_state().term.max(1);
        batch.set_hard_state(9, &HardState { term, commit: index, ..HardState::default() }).unwrap();
        batch.set_applied(9, index, 1).unwrap();
        purged.commit(batch).unwrap();
    };
    (1..=60).for_each(append);
    purged.remove_group(9).unwrap();
    while purged.wal().first_lsn() < with_reference {
        assert!(purged.purge().unwrap().segments_freed > 0);
    }
    purged.create_group(9, ConfState::from((vec![1], vec![]))).unwrap();
    (1..=8).for_each(append);
    purged.close().unwrap();

    for (dir, status) in [("log-1", 2), ("encoded", 2), ("purged", 2)] {
        site.run(status, &format!("verify {dir}"));
        for snapshot in site.path(dir).join("snapshots").read_dir().unwrap() {
            std::fs::remove_file(snapshot.unwrap().path()).unwrap();
        }
        site.says(1, &format!("verify {dir}"), "0000000000000008-000000000000000a-0000000000000002-");
    }
}

#[test]
fn with_the_key_nothing_is_left_unchecked_and_a_wrong_key_is_named() {
    let site = Site::with_nodes(&[1, 2]);
    let needed =
        format!("with key {}, which is not among the given keys ({})", site.key_id(1), site.key_id(2));
    for command in INSPECTIONS.into_iter().chain(["dump", "repair --cut"]) {
        assert!(!site.run(0, &format!("{command} log-1 --key-file keys-1")).contains("not checked"));
        site.says(2, &format!("{command} log-1 --key-file keys-2"), &needed);
    }
    site.says(0, "dump log-1 --key-file keys-1", MARKER);
    site.says(2, "verify log-1 --key-file nowhere", "cannot read the key file nowhere");
    site.says(2, "verify log-1 --key-file log-1/superblock", "is not a valid key file");
}

#[test]
fn key_files_are_created_once_and_logs_list_their_keys() {
    let site = Site::with_nodes(&[1]);
    let first = site.key_id(1);
    #[cfg(unix)]
    assert_eq!(std::os::unix::fs::MetadataExt::mode(&site.path("keys-1").metadata().unwrap()) & 0o777, 0o600);
    site.says(2, "key new keys-1", "cannot create the key file");
    assert_eq!(site.key_id(1), first);
    let added = site.run(0, "key add keys-1");
    assert!(added.contains(&site.key_id(1)) && !added.contains(&first), "{added}");
    assert_eq!(site.needed("log-1"), first);
    site.open(1, "log-1").reencrypt().unwrap();
    assert_eq!(site.needed("log-1"), site.key_id(1));
}

/// Node 1 is archived under its first key, and again after a rotation. Returns both keys.
fn rotate_and_archive(site: &Site) -> [String; 2] {
    let old = site.key_id(1);
    let archive = |log: &RaftLog| {
        Archiver::new(log, Arc::new(Directory::open(site.path("archive")).unwrap())).save().unwrap();
    };
    archive(&site.open(1, "log-1"));
    site.run(0, "key add keys-1");
    let log = site.open(1, "log-1");
    log.reencrypt().unwrap();
    archive(&log);
    // The log has retained its old segments for that run, so the manual's steps repeat the call.
    log.reencrypt().unwrap();
    [old, site.key_id(1)]
}

#[test]
fn an_archive_lists_its_keys_and_does_not_verify_without_one() {
    let site = Site::with_nodes(&[1]);
    let [old, new] = rotate_and_archive(&site);
    let listed = site.run(0, "archive keys archive");
    assert!(listed.contains(&format!("{new}  needed by 1 of 2")) && listed.contains(&old), "{listed}");
    assert!(!listed.contains("plain text"), "{listed}");
    site.says(0, "archive verify archive", "not checked: whether you have the keys");
    site.says(0, "archive verify archive --key-file keys-1", "every restore point can be restored");

    site.run(0, &format!("key remove keys-1 {old} --force"));
    let said = site.run(2, "archive verify archive --key-file keys-1");
    assert!(said.contains(&format!("missing key {old}")) && !said.contains("every restore point"), "{said}");
    site.says(2, "archive verify archive --key-file keys-1 --json", "\"ok\": false");

    edit(&crate::archive::a_part(&site.path("archive")), |bytes| bytes[100] ^= 1);
    let said = site.run(1, "archive keys archive");
    assert!(said.contains("cannot tell which keys") && !said.contains(&new), "{said}");
}

#[test]
fn an_archive_lists_plain_text_and_a_key_that_only_a_snapshot_needs() {
    let site = Site::with_nodes(&[]);
    fill(&open(1, Options::new(), &site.path("log-1")));
    site.run(0, "key new keys-1");
    let keys = Encryption::from_key_file(site.path("keys-1")).unwrap();
    let of_snapshot = keys.current_key();
    let log = open(1, Options::new().encryption(keys.clone()), &site.path("log-1"));
    let group = log.group(8).unwrap();
    let sink = group.snapshot_sink(15, &group.conf_state()).unwrap();
    site.run(0, "key add keys-1");
    keys.reload().unwrap();
    sink.finish().unwrap();
    Archiver::new(&log, Arc::new(Directory::open(site.path("archive")).unwrap())).save().unwrap();
    for expected in [of_snapshot.to_string(), site.key_id(1), "plain text in 1 of 1".to_owned()] {
        site.says(0, "archive keys archive", &expected);
    }
}

#[test]
fn a_key_is_removed_only_when_nothing_needs_it() {
    let site = Site::with_nodes(&[1]);
    site.open(1, "log-1").backup(site.path("backup")).unwrap();
    let [old, new] = rotate_and_archive(&site);
    let before = std::fs::read(site.path("keys-1")).unwrap();
    let remove = format!("key remove keys-1 {old}");
    site.says(2, &remove, "--log");
    site.says(2, &format!("key remove keys-1 {new} --force"), "would change the current key");
    site.says(2, "key remove keys-1 00000000 --force", &old);
    site.says(2, &format!("{remove} --log backup"), "backup needs it");
    site.says(2, &format!("{remove} --log log-1"), "Add --archive");
    site.says(2, &format!("{remove} --log log-1 --archive archive"), "archive needs it for");
    site.run(2, &format!("{remove} --log mistyped"));
    std::fs::remove_dir_all(site.path("log-1/archiver")).unwrap();
    for copy in ["repair-1", "corrupt-1"] {
        std::fs::rename(site.path("backup"), site.path("log-1").join(copy)).unwrap();
        site.says(2, &format!("{remove} --log log-1"), copy);
        site.says(0, "key needed log-1", copy);
        std::fs::rename(site.path("log-1").join(copy), site.path("backup")).unwrap();
    }
    assert_eq!(std::fs::read(site.path("keys-1")).unwrap(), before);

    site.says(0, &format!("{remove} --log log-1"), "Checked: log-1");
    site.run(0, "verify log-1 --key-file keys-1");
    site.says(2, "verify backup --key-file keys-1", &old);
    std::fs::write(site.path("saved-keys"), before).unwrap();
    site.says(0, "key import keys-1 saved-keys", &format!("wrote key {old}"));
    site.run(0, "verify backup --key-file keys-1");
    assert_eq!(site.key_id(1), new);
}

#[test]
fn a_bare_key_is_imported_as_its_error_advises() {
    let site = Site::with_nodes(&[]);
    let id = |byte| seawall::encryption::Key::from_bytes(&[byte; 32]).id().to_string();
    let keys = Encryption::new(seawall::encryption::Key::from_bytes(&[0xff; 32])).unwrap();
    fill(&open(1, Options::new().encryption(keys), &site.path("log-1")));
    let forms =
        [format!("{}\n", "ff".repeat(32)).into(), format!("{}8=\r\n", "/".repeat(42)).into(), vec![0xff; 32]];
    for bare in forms {
        std::fs::write(site.path("bare"), bare).unwrap();
        site.says(2, "verify log-1 --key-file bare", "`seawall key import NEW_FILE THIS_FILE`");
        site.says(0, "key import keys-1 bare", &id(0xff));
        site.run(0, "verify log-1 --key-file keys-1");
        std::fs::remove_file(site.path("keys-1")).unwrap();
    }
    site.run(0, "key import keys-1 bare");
    std::fs::write(site.path("second"), "ab".repeat(32)).unwrap();
    site.says(0, "key import keys-1 second", "pass --current");
    assert_eq!(site.key_id(1), id(0xff));
    site.says(0, "key import keys-1 second --current", "already has");
    assert_eq!(site.key_id(1), id(0xab));
    let typed = "cd".repeat(32);
    assert!(!site.run(2, &format!("key import keys-1 {typed}")).contains(&typed));
}

#[test]
fn repair_changes_nothing_without_the_key_and_copies_from_a_peer_with_another() {
    let site = Site::with_nodes(&[1, 2]);
    damage_an_entry(&site.path("log-1"), 0);
    let before = files_in(site.0.path());
    for how in ["--cut", "--accept-loss", "--from log-2"] {
        site.says(2, &format!("repair log-1 {how} --yes"), "--key-file");
        site.says(2, &format!("repair log-1 {how} --yes --key-file keys-2"), &site.key_id(1));
    }
    site.says(2, "repair log-1 --from log-2 --yes --key-file keys-1", &site.key_id(2));
    assert!(files_in(site.0.path()) == before);

    site.run(0, "repair log-1 --from log-2 --yes --key-file keys-2 --key-file keys-1");
    site.run(0, "verify log-1 --key-file keys-1");
    assert_eq!(site.needed("log-1"), site.key_id(1));
    site.assert_no_plain_text();
    site.run(0, "repair log-1 --undo --yes");
    site.run(0, "repair log-1 --yes --accept-loss --key-file keys-1");
    site.assert_no_plain_text();
}

#[test]
fn recover_writes_with_each_members_own_key() {
    let site = Site::with_nodes(&[1, 2]);
    let recover = "recover log-1 log-2 --all-groups --voters 1,2 --yes";
    site.says(2, recover, "--key-file");
    site.run(0, &format!("{recover} --key-file keys-2 --key-file keys-1"));
    let is_recovered = |node| {
        assert_eq!(site.needed(&format!("log-{node}")), site.key_id(node));
        site.open(node, &format!("log-{node}")).group(8).unwrap().recovered().forced_conf.is_some()
    };
    assert!([1, 2].map(is_recovered).contains(&true));
    site.assert_no_plain_text();
}

#[test]
fn an_archive_restores_without_the_key_and_a_whole_cluster_with_it() {
    let site = Site::with_nodes(&[1]);
    let log = site.open(1, "log-1");
    Archiver::new(&log, Arc::new(Directory::open(site.path("archive")).unwrap())).save().unwrap();
    drop(log);
    site.run(0, "archive verify archive");
    site.says(0, "archive restore archive member", "marked as restored");
    assert!(site.open(1, "member").group(8).unwrap().recovered().forgotten.is_some());

    site.says(2, "restore node-2 --node 2 --from archive --accept-loss", "--key-file");
    site.run(0, "restore node-2 --node 2 --from archive --accept-loss --key-file keys-1");
    site.assert_no_plain_text();
    let keys = Encryption::from_key_file(site.path("keys-1")).unwrap();
    let group = open(2, Options::new().encryption(keys), &site.path("node-2")).group(8).unwrap();
    assert_eq!(group.recovered().forgotten, None);
    assert_eq!(group.snapshot_data().unwrap().unwrap().get_data(), MARKER.as_bytes());
}

#[test]
fn an_archive_with_a_snapshot_list_is_checked_and_restored() {
    let site = Site::with_nodes(&[1]);
    let log = site.open(1, "log-1");
    let mut archiver = Archiver::new(&log, Arc::new(Directory::open(site.path("archive")).unwrap()));
    let members = ConfState::from((vec![1], vec![]));
    for id in 100..120 {
        let group = log.create_group(id, members.clone()).unwrap();
        let mut batch = log.batch();
        batch.append(id, &[Entry { index: 1, term: 1, ..Entry::default() }]).unwrap();
        batch.set_hard_state(id, &HardState { term: 1, commit: 1, ..HardState::default() }).unwrap();
        batch.set_applied(id, 1, 1).unwrap();
        log.commit(batch).unwrap();
        group.save_snapshot(1, members.clone(), MARKER.as_bytes()).unwrap();
        if id >= 117 {
            archiver.save().unwrap();
        }
    }
    assert!(site.path("archive/files/lists").is_dir());
    site.says(0, "archive keys archive", &site.key_id(1));
    site.says(0, "archive verify archive --key-file keys-1", "every restore point can be restored");
    site.run(0, "archive restore archive member");
    assert!(!site.path("member/lists").exists());
    site.says(0, "verify member --key-file keys-1", "the log is intact");
    let names = |dir| files_in(&site.path(dir)).into_keys().collect::<Vec<_>>();
    assert_eq!(names("member/snapshots"), names("log-1/snapshots"));
    site.assert_no_plain_text();
}

#[test]
fn upgrade_writes_an_encrypted_log() {
    let site = Site::with_nodes(&[]);
    site.run(0, "key new keys-1");
    for name in ["v0-raft-closed", "v0-log-closed"] {
        golden::put(&site.path(name), &files_in(&golden::golden_file(name)));
    }
    site.run(0, "upgrade v0-raft-closed groups --key-file keys-1");
    assert_eq!(site.needed("groups"), site.key_id(1));
    site.says(2, "upgrade v0-log-closed records --key-file keys-1", "cannot encrypt it");
}

#[test]
fn a_key_file_does_not_encrypt_a_plain_log() {
    let site = Site::with_nodes(&[1]);
    let standby = Options::new().standby(site.path("standby"));
    let log = open(1, standby, &site.path("plain"));
    fill(&log);
    Archiver::new(&log, Arc::new(Directory::open(site.path("archive")).unwrap())).save().unwrap();
    drop(log);
    site.run(0, "repair plain --give-up-standby --yes --key-file keys-1");
    site.run(0, "recover plain --all-groups --voters 1 --yes --key-file keys-1");
    site.run(0, "restore restored --node 1 --from archive --accept-loss --key-file keys-1");
    for dir in ["plain", "restored"] {
        assert_eq!(open(1, Options::new(), &site.path(dir)).groups(), [8]);
    }
}

#[test]
fn a_purge_needs_the_key_and_encrypts_no_plain_log() {
    let site = Site::with_nodes(&[1]);
    site.run(2, "purge log-1");
    site.run(0, "purge log-1 --key-file keys-1");
    site.assert_no_plain_text();
    fill(&open(2, Options::new(), &site.path("plain")));
    site.run(0, "purge plain --key-file keys-1");
    site.says(0, "dump plain", MARKER);
    open(2, Options::new(), &site.path("plain")).close().unwrap();
}

#[test]
fn a_log_without_encrypted_records_is_refused_before_anything_is_written() {
    let site = Site::with_nodes(&[]);
    site.run(0, "key new keys-1");
    for (dir, reason) in [("log", "--key-file"), ("encoded", "codec 300")] {
        fill(&open(1, Options::new(), &site.path(dir)));
        match dir {
            "log" => drop(site.open(1, dir)),
            _ => drop(open(1, Options::new().codec(xor(7)), &site.path(dir))),
        }
        let before = files_in(site.0.path());
        for command in [format!("recover {dir} --all-groups --voters 1 --yes"), format!("purge {dir}")] {
            let said = site.run(2, &command);
            assert!(said.contains(reason) && !said.contains("WRITTEN"), "{command}: {said}");
        }
        damage_an_entry(&site.path(dir), 0);
        let damaged = files_in(site.0.path());
        assert!(damaged.keys().eq(before.keys()));
        site.says(2, &format!("repair {dir} --yes --accept-loss"), reason);
        assert!(files_in(site.0.path()) == damaged);
    }
    site.says(2, "repair log --cut --yes", "--key-file");
    site.run(0, "repair encoded --cut --yes --accept-loss");
    site.says(0, "key needed log", "opens only with a key");
}

/// A limit on the file's size stops the append partway, as a full disk does.
#[cfg(unix)]
#[test]
fn an_interrupted_key_add_leaves_the_key_file_usable() {
    let site = Site::with_nodes(&[]);
    site.run(0, "key new keys-1");
    let mut last = site.key_id(1);
    let add = || {
        let mut shell = std::process::Command::new("sh");
        shell.args(["-c", "ulimit -f 1; exec \"$0\" key add keys-1", env!("CARGO_BIN_EXE_seawall")]);
        shell.current_dir(site.0.path()).output().unwrap().status.success()
    };
    while add() {
        last = site.key_id(1);
    }
    assert_eq!(site.key_id(1), last);
    assert!(!std::fs::read(site.path("keys-1")).unwrap().ends_with(b"\n"));
    let added = site.run(0, "key add keys-1");
    assert!(added.contains(&site.key_id(1)), "{added}");
}

#[test]
fn key_needed_lists_nothing_if_a_file_is_missing_or_corrupt() {
    let site = Site::with_nodes(&[1]);
    let log = site.path("log-1");
    let refuses = |arguments: &str, file: &str| {
        let said = site.run(1, &format!("key needed log-1{arguments}"));
        assert!(said.contains("cannot tell which keys") && said.contains(file), "{said}");
        assert!(!said.contains(&site.key_id(1)), "{said}");
    };
    let segment = segments(&log).remove(0);
    let snapshot = log.join("snapshots").read_dir().unwrap().next().unwrap().unwrap().path();
    let name = |file: &Path| file.file_name().unwrap().to_str().unwrap().to_owned();

    std::fs::rename(&segment, site.path("aside")).unwrap();
    refuses("", "missing");
    std::fs::rename(site.path("aside"), &segment).unwrap();

    std::fs::rename(&snapshot, site.path("aside")).unwrap();
    refuses(" --key-file keys-1", &name(&snapshot));
    site.says(0, "key needed log-1", "not checked: whether a snapshot is missing");
    std::fs::rename(site.path("aside"), &snapshot).unwrap();

    edit(&snapshot, |bytes| bytes[20] ^= 1);
    refuses("", &name(&snapshot));
    edit(&snapshot, |bytes| bytes[20] ^= 1);
    assert_eq!(site.run(0, "key needed log-1 --key-file keys-1").trim(), site.key_id(1));

    damage_an_entry(&log, 0);
    refuses("", &name(&segment));
}

#[test]
fn key_usage_of_an_open_log_fails_if_a_key_may_be_hidden() {
    let site = Site::with_nodes(&[1]);
    let log = site.open(1, "log-1");
    let assert_corrupt = |log: &RaftLog| {
        let error = log.key_usage().unwrap_err();
        assert_matches!(error, seawall::raft::Error::Log(seawall::Error::Corruption(_)));
    };
    log.key_usage().unwrap();
    let snapshot = site.path("log-1/snapshots").read_dir().unwrap().next().unwrap().unwrap().path();
    edit(&snapshot, |bytes| bytes[20] ^= 1);
    assert_corrupt(&log);
    std::fs::remove_file(&snapshot).unwrap();
    assert_corrupt(&log);

    // The segment that is being written has no footer that lists its keys.
    let keys = Encryption::from_key_file(site.path("keys-1")).unwrap();
    let wal = Options::new().segment_size(32 << 10).encryption(keys).open(site.path("wal")).unwrap();
    wal.append([7; 1000]).unwrap();
    wal.append([7; 1000]).unwrap();
    let mut file = std::fs::File::options().write(true).open(&segments(&site.path("wal"))[0]).unwrap();
    std::io::Seek::seek(&mut file, std::io::SeekFrom::Start(8192 + 500)).unwrap();
    std::io::Write::write_all(&mut file, &[0; 16]).unwrap();
    assert_matches!(wal.key_usage(), Err(seawall::Error::Corruption(_)));
}

#[test]
fn tail_follows_a_rotation() {
    use std::io::{BufRead as _, BufReader};

    let site = Site::with_nodes(&[]);
    site.run(0, "key new keys-1");
    let keys = Encryption::from_key_file(site.path("keys-1")).unwrap();
    let wal = Options::new().encryption(keys.clone()).open(site.path("log")).unwrap();
    wal.append("old key").unwrap();
    let mut tail = std::process::Command::new(env!("CARGO_BIN_EXE_seawall"))
        .args("tail log --from 0 --count 2 --key-file keys-1".split(' '))
        .current_dir(site.0.path())
        .stdout(std::process::Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(tail.stdout.take().unwrap()).lines();
    let first = lines.next();
    site.run(0, "key add keys-1");
    keys.reload().unwrap();
    wal.append("new key").unwrap();
    assert!(tail.wait().unwrap().success());
    assert!(first.unwrap().unwrap().contains("old key"));
    assert!(lines.next().unwrap().unwrap().contains("new key"));
}

#[test]
fn a_standby_is_not_copied_without_the_key() {
    let site = Site::with_nodes(&[]);
    site.run(0, "key new keys-1");
    site.run(0, "key new keys-2");
    let keys = Encryption::from_key_file(site.path("keys-1")).unwrap();
    fill(&open(1, Options::new().encryption(keys).standby(site.path("standby")), &site.path("log")));
    // As after a failover, only the standby has this segment.
    let segment = segments(&site.path("log")).pop().unwrap();
    std::fs::rename(&segment, site.path("standby").join(segment.file_name().unwrap())).unwrap();
    let before = files_in(site.0.path());
    site.says(2, "repair log --give-up-standby --yes", "--key-file");
    site.says(2, "repair log --give-up-standby --yes --key-file keys-2", &site.key_id(1));
    assert!(files_in(site.0.path()) == before);
    site.run(0, "repair log --give-up-standby --yes --key-file keys-1");
    assert!(segment.exists());
}

#[test]
fn dump_decodes_a_compressed_record_that_is_longer_than_its_segment() {
    let site = Site::with_nodes(&[]);
    site.run(0, "key new keys");
    let keys = Encryption::from_key_file(site.path("keys")).unwrap();
    let wal = Options::new().encryption(keys).codec(Arc::new(seawall::Lz4));
    let wal = wal.open(site.path("log")).unwrap();
    wal.append(vec![b'x'; 20 << 20]).unwrap();
    wal.close().unwrap();
    assert!(seawall::LogView::open(site.path("log")).unwrap().segments()[0].capacity() < 20 << 20);
    site.says(0, "dump log --key-file keys", "20971520 bytes: xxxx");
}

#[test]
fn an_appended_key_that_does_not_become_current_is_reported() {
    let site = Site::with_nodes(&[1]);
    let current = site.key_id(1);
    site.run(0, "key new other");
    let other = std::fs::read_to_string(site.path("other")).unwrap();
    let dated = std::fs::read_to_string(site.path("keys-1")).unwrap();
    let (undated, _) = other.split_once(" # added").unwrap();
    std::fs::write(site.path("keys-1"), dated + undated).unwrap();
    assert_eq!(site.key_id(1), current);
    site.says(0, "verify log-1 --key-file keys-1", "it is not the current key");
    site.run(0, "key add keys-1");
    assert!(!site.run(0, "verify log-1 --key-file keys-1").contains("not the current key"));
}
