//! Restores Raft groups by the steps in the guide: one member, a cluster, and a sole survivor.

use std::assert_matches;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crate::archive::expect;
use crate::page_support::Page;
use crate::tool_support::{contents, seawall, text};
use raft::eraftpb::{ConfState, Entry};
use seawall::Options;
use seawall::raft::{NodeError, RaftOptions};
use seawall_archive::{Archiver, Directory, Error, Moment, Plan, restore};
use seawall_test_support::codec::xor;
use seawall_test_support::node::{GROUP, Group, Member};
use seawall_test_support::raw_records;
use tempfile::TempDir;

const NODES: [u64; 3] = [1, 2, 3];

/// A cluster, each node of which is archived in `backup`.
struct Cluster {
    group: Group,
    archivers: Vec<Archiver>,
}

impl Cluster {
    fn new(above: &Path) -> Cluster {
        let mut group = Group::new(&NODES);
        group.elect(1);
        let store =
            |id: &u64| Arc::new(Directory::open(above.join(format!("mnt/backup/node-{id}"))).unwrap());
        let mut archiver = |id| Archiver::new(group.member(id).log(), store(&id));
        let archivers = NODES.into_iter().map(&mut archiver).collect();
        Cluster { group, archivers }
    }

    /// Proposes these commands. Halfway through, each node saves a snapshot and compacts its log.
    fn run(&mut self, commands: std::ops::Range<u8>) {
        let middle = commands.start + commands.end.abs_diff(commands.start) / 2;
        for n in commands {
            drop(self.group.propose(1, &[n]));
            self.group.settle();
            if n == middle {
                self.group.tick();
                for id in NODES {
                    let at = self.group.node(id).status().applied;
                    let data = self.group.member(id).snapshot_data();
                    self.group.node(id).save_snapshot(at, data).unwrap();
                    self.group.node(id).compact(at).unwrap();
                }
            }
        }
        self.group.tick();
    }

    fn save(&mut self) {
        for archiver in &mut self.archivers {
            archiver.save().unwrap();
        }
    }
}

/// The time of an archive's first restore point.
pub(crate) fn first_restore_point(archive: &Path) -> String {
    let moments = text(&seawall(&["archive", "list", archive.to_str().unwrap()]));
    moments.split("  up to").next().unwrap().to_owned()
}

fn restored(above: &Path, id: u64) -> PathBuf {
    above.join(format!("restore/node-{id}"))
}

#[test]
fn a_whole_cluster_is_restored_to_a_point_in_time() {
    let above = TempDir::new().unwrap();
    std::fs::create_dir(above.path().join("restore")).unwrap();
    let mut cluster = Cluster::new(above.path());
    cluster.run(0..20);
    cluster.save();
    let expected = cluster.group.commands(2);
    assert_eq!(expected.len(), 20);
    // Later writes are left out, and the snapshot that they replaced is restored.
    std::thread::sleep(Duration::from_millis(1100));
    cluster.run(20..60);
    cluster.save();
    drop(cluster);

    let at = first_restore_point(&above.path().join("mnt/backup/node-3"));
    let archives = NODES.map(|id| above.path().join(format!("mnt/backup/node-{id}")).display().to_string());
    let restore = |id: u64, at: &str, status, said: &str| {
        let dir = restored(above.path(), id).display().to_string();
        let [one, two, three] = &archives;
        expect(
            &["restore", &dir, "--node", &id.to_string(), "--at", at, "--from", one, two, three],
            status,
            said,
        );
    };
    restore(1, "10 minutes ago", 2, "now differs between the machines");
    restore(1, "2020-01-01", 2, "node-1: the archive begins at");
    restore(1, "2099-01-01", 2, "which is before --at");
    NODES.into_iter().for_each(|id| restore(id, &at, 0, "mnt/backup/node-"));
    assert_eq!(std::fs::read_dir(above.path().join("restore")).unwrap().count(), 3);
    let members = NODES.map(|id| Member::found(id, restored(above.path(), id)));
    let mut group = Group::of(members);
    group.elect(3);
    drop(group.propose(3, b"and so on"));
    group.tick_until_equal();
    group.tick();
    for id in NODES {
        let commands = group.commands(id);
        assert_eq!(commands[..20], expected, "node {id}");
        assert_eq!(commands[20..], [b"and so on"], "node {id}");
    }
}

#[test]
fn a_snapshot_that_was_replaced_between_two_runs_is_restored() {
    let above = TempDir::new().unwrap();
    let mut cluster = Cluster::new(above.path());
    cluster.run(0..20);
    cluster.save();
    cluster.run(20..40);
    let time = SystemTime::now();
    let expected = cluster.group.commands(2);
    std::thread::sleep(Duration::from_millis(1100));
    cluster.run(40..60);
    let snapshots = cluster.group.member(2).dir().join("snapshots");
    assert_eq!(contents(&snapshots).len(), 3, "they are kept until they are saved");
    cluster.save();
    assert_eq!(contents(&snapshots).len(), 1, "and no longer");

    let store = Directory::open(above.path().join("mnt/backup/node-2")).unwrap();
    let dir = above.path().join("copy");
    restore(&store, &dir, Moment::At(time)).unwrap();
    let mut member = Member::found(2, dir);
    member.settle();
    // The member applies the entries after its snapshot that it knew to be committed.
    let commands: Vec<_> = member.commands.values().cloned().collect();
    assert!(commands.len() > 30 && expected.starts_with(&commands), "{commands:?}");
}

#[test]
fn a_single_member_does_not_vote_before_it_is_up_to_date() {
    let above = TempDir::new().unwrap();
    std::fs::create_dir(above.path().join("restore")).unwrap();
    let mut cluster = Cluster::new(above.path());
    cluster.run(0..20);
    cluster.save();
    // It acknowledges more, and is gone.
    cluster.run(20..30);
    cluster.group.members.remove(&3);
    let mut page = Page::read("recover/lost-data.md#Restoring one member", above.path());
    page.run(0);

    let mut group = cluster.group;
    group.members.insert(3, Member::found(3, page.path("/var/lib/node-3")));
    assert!(group.node(3).status().forgotten.is_some());
    let refused = group.node(3).campaign().unwrap_err();
    assert_matches!(refused, NodeError::HasForgotten { .. });
    for _ in 0..40 {
        group.tick();
    }
    drop(group.propose(1, b"more"));
    group.tick_until_equal();
    for _ in 0..3 {
        group.tick();
    }
    assert_eq!(group.node(3).status().forgotten, None);
    assert_eq!(group.commands(3), group.commands(1));
    group.elect(3);
}

#[test]
fn the_last_surviving_member_continues_alone() {
    let above = TempDir::new().unwrap();
    std::fs::create_dir(above.path().join("restore")).unwrap();
    let mut cluster = Cluster::new(above.path());
    cluster.run(0..20);
    cluster.save();
    // Archiving the underlying `Wal` would leave out the snapshots.
    let store = Arc::new(Directory::open(above.path().join("other")).unwrap());
    let refused = Archiver::new(cluster.group.member(1).log().wal(), store).save();
    assert_matches!(refused, Err(Error::LeavesOutSnapshots));
    drop(cluster);
    let archive = above.path().join("mnt/backup/node-2");
    let dir = restored(above.path(), 2);
    let archive = archive.to_str().unwrap();
    let at = dir.to_str().unwrap();
    let group = GROUP.to_string();
    expect(&["archive", "restore", archive, at], 0, "");
    expect(&["recover", at, "--group", &group, "--voters", "2", "--yes"], 0, "");
    let mut alone = Group::of([Member::found(2, dir.clone())]);
    alone.elect(2);
    assert_eq!(alone.commands(2).len(), 20);
}

/// A log with a group of three voters, after one record of the application's own.
fn member_with_own_record(options: &RaftOptions, dir: &Path, archive: &Path) {
    let log = options.clone().open(dir).unwrap();
    raw_records::append(log.wal(), b"the application's own").unwrap();
    let mut members = ConfState::default();
    members.voters = NODES.to_vec();
    log.create_group(GROUP, members).unwrap();
    Archiver::new(&log, Arc::new(Directory::open(archive).unwrap())).save().unwrap();
}

#[test]
fn a_restored_member_is_marked_whatever_its_codec_and_whoever_restores_it() {
    for (wal, said) in
        [(Options::new(), "1 Raft groups"), (Options::new().codec(xor(7)), "marked as restored")]
    {
        let above = TempDir::new().unwrap();
        let options = RaftOptions::new().create_by_default().node_id(3).wal(wal);
        let [log, archive, by_tool, by_library] =
            ["log", "archive", "by tool", "by library"].map(|name| above.path().join(name));
        member_with_own_record(&options, &log, &archive);
        expect(&["archive", "restore", archive.to_str().unwrap(), by_tool.to_str().unwrap()], 0, said);
        restore(&Directory::open(&archive).unwrap(), &by_library, Moment::Latest).unwrap();
        for dir in [by_tool, by_library] {
            let is_waiting =
                |log: &seawall::raft::RaftLog, id| log.group(id).unwrap().recovered().forgotten.is_some();
            let log = options.clone().open(&dir).unwrap();
            assert!(is_waiting(&log, GROUP), "{dir:?}");
            // The loss is recorded once: after the member has caught up, no open marks a new group.
            log.unmark(|_| true).unwrap();
            log.create_group(GROUP + 1, log.group(GROUP).unwrap().conf_state()).unwrap();
            drop(log);
            let log = options.clone().open(&dir).unwrap();
            assert!(!is_waiting(&log, GROUP) && !is_waiting(&log, GROUP + 1), "{dir:?}");
        }
    }
}

#[test]
fn a_raft_log_is_recognized_without_its_snapshot_directory() {
    let plain = (Options::new(), 0, "1 group");
    for (wal, status, said) in [plain, (Options::new().codec(xor(7)), 2, "codec 300")] {
        let above = TempDir::new().unwrap();
        let log = above.path().join("log");
        member_with_own_record(
            &RaftOptions::new().create_by_default().node_id(3).wal(wal),
            &log,
            &above.path().join("archive"),
        );
        std::fs::remove_dir(log.join("snapshots")).unwrap();
        let dir = log.to_str().unwrap();
        expect(&["verify", dir], status, said);
        let said = if status == 0 { "" } else { said };
        expect(&["recover", dir, "--all-groups"], status, said);
        expect(&["repair", dir], status, "");
    }
}

/// `recover` opens the log, which applies the mark. Undoing it must not leave the member unmarked.
#[test]
fn the_mark_survives_an_undone_recovery() {
    let above = TempDir::new().unwrap();
    let options = RaftOptions::new().create_by_default().node_id(3);
    let archive = above.path().join("archive");
    let dir = above.path().join("restored");
    member_with_own_record(&options, &above.path().join("log"), &archive);
    restore(&Directory::open(&archive).unwrap(), &dir, Moment::Latest).unwrap();
    let at = dir.to_str().unwrap();
    expect(&["recover", at, "--all-groups", "--voters", "3", "--yes"], 0, "");
    expect(&["repair", at, "--undo", "--yes"], 0, "");
    assert!(options.open(&dir).unwrap().group(GROUP).unwrap().recovered().forgotten.is_some());
}

fn append(log: &seawall::raft::RaftLog, indexes: std::ops::RangeInclusive<u64>, term: u64) {
    let entry = |index| {
        let mut entry = Entry::default();
        entry.index = index;
        entry.term = term;
        entry.data = vec![7; 3000].into();
        entry
    };
    let mut batch = log.batch();
    batch.append(GROUP, &indexes.map(entry).collect::<Vec<_>>()).unwrap();
    log.commit(batch).unwrap();
}

#[test]
fn a_restore_that_would_lack_a_snapshot_is_refused_whatever_the_codec() {
    for wal in [Options::new(), Options::new().codec(xor(7))] {
        let above = TempDir::new().unwrap();
        let [archive, copy] = ["archive", "copy"].map(|name| above.path().join(name).display().to_string());
        let store = Arc::new(Directory::open(&archive).unwrap());
        let log = RaftOptions::new()
            .create_by_default()
            .node_id(1)
            .wal(wal)
            .open(above.path().join("log"))
            .unwrap();
        let members = ConfState::from((vec![1], vec![]));
        let group = log.create_group(GROUP, members.clone()).unwrap();
        append(&log, 1..=3, 1);
        let mut archiver = Archiver::new(&log, store.clone()).keep_until_saved(0).unwrap();
        let ends = [1, 2, 3].map(|index| {
            let mut batch = log.batch();
            let mut hard_state = group.hard_state();
            hard_state.term = 1;
            hard_state.commit = index;
            batch.set_hard_state(GROUP, &hard_state).unwrap();
            batch.set_applied(GROUP, index, 1).unwrap();
            log.commit(batch).unwrap();
            group.save_snapshot(index, members.clone(), b"state").unwrap();
            log.commit(log.batch()).unwrap();
            log.remove_obsolete_snapshots();
            if index != 2 {
                archiver.save().unwrap();
            }
            log.wal().durable_lsn()
        });
        let refused = restore(&*store, above.path().join("by library"), Moment::Below(ends[1]));
        assert_matches!(&refused, Err(Error::MissingSnapshots { groups }) if *groups == [GROUP]);
        Plan::new(&*store, Moment::Below(ends[0]))
            .unwrap()
            .restore(above.path().join("whole"), |_| {})
            .unwrap();
        let below = ends[1].to_string();
        expect(
            &["archive", "restore", &archive, &copy, "--below", &below],
            2,
            "group 7 would lack its snapshot",
        );
        assert!(!Path::new(&copy).exists());
        expect(&["archive", "restore", &archive, &copy, "--below", &below, "--force"], 0, "1 groups lack");
    }
}
