//! Raft groups come back from archives by the steps of the guide's chapter: a single member, a whole cluster, and the only replica that is left.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crate::tool_support::{contents, seawall, text};
use seawall::raft::NodeError;
use seawall_archive::{Archiver, Directory, Error, Moment, restore};
use seawall_test_support::node::{GROUP, Group, Member};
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
        let store = |id: &u64| Arc::new(Directory::open(above.join(format!("backup/node-{id}"))).unwrap());
        let mut archiver =
            |id| Archiver::new(group.member(id).log(), store(&id)).keep_until_saved(1 << 30).unwrap();
        let archivers = NODES.into_iter().map(&mut archiver).collect();
        Cluster { group, archivers }
    }

    /// Adds these commands. Each node then has a new snapshot, which replaces the one before, and no entries up to it.
    fn run(&mut self, commands: std::ops::Range<u8>) {
        let middle = commands.start + commands.end.abs_diff(commands.start) / 2;
        for n in commands {
            drop(self.group.propose(1, &[n]));
            self.group.settle();
            if n == middle {
                self.group.tick();
                for id in NODES {
                    let (at, data) =
                        (self.group.node(id).status().applied, self.group.member(id).snapshot_data());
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

/// The commands of one section of the chapter, with the paths and the time of this test.
fn steps(section: &str, above: &Path) -> Vec<Vec<String>> {
    let chapter = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/guide/archive.md");
    let chapter = std::fs::read_to_string(chapter).unwrap();
    let (_, section) = chapter.split_once(&format!("\n## {section}\n")).unwrap();
    let section = section.split("\n## ").next().unwrap();
    let time = first_moment(above);
    let word = |word: &str| {
        word.replace("/mnt/backup/", &format!("{}/backup/", above.display()))
            .replace("/restore/", &format!("{}/restore/", above.display()))
            .replace("/var/lib/", &format!("{}/restore/", above.display()))
            .replace("TIME", &time)
    };
    let commands = section.lines().filter_map(|line| line.trim().strip_prefix("seawall "));
    let words = |line: &str| line.replace("\"2026-12-21 03:00:00\"", "TIME").split(' ').map(word).collect();
    commands.map(words).collect()
}

/// The first moment that was saved of node 1.
fn first_moment(above: &Path) -> String {
    let moments = text(&seawall(&["restore", above.join("backup/node-1").to_str().unwrap()]));
    moments.split("  up to").next().unwrap().to_owned()
}

fn follow(steps: &[Vec<String>]) -> Vec<String> {
    let run = |step: &Vec<String>| {
        let output = seawall(&step.iter().map(String::as_str).collect::<Vec<_>>());
        assert!(output.status.success(), "{step:?}: {}", text(&output));
        text(&output)
    };
    steps.iter().map(run).collect()
}

fn restored(above: &Path, id: u64) -> PathBuf {
    above.join(format!("restore/node-{id}"))
}

#[test]
fn a_whole_cluster_begins_anew_as_it_was_at_a_time() {
    let above = TempDir::new().unwrap();
    std::fs::create_dir(above.path().join("restore")).unwrap();
    let mut cluster = Cluster::new(above.path());
    cluster.run(0..20);
    cluster.save();
    let expected = cluster.group.commands(2);
    assert_eq!(expected.len(), 20);
    // What is written in later seconds is left out, and the snapshot that it replaced comes back.
    std::thread::sleep(Duration::from_millis(1100));
    cluster.run(20..60);
    cluster.save();
    drop(cluster);

    let steps = steps("A whole cluster", above.path());
    assert_eq!(steps.len(), 7, "{steps:?}");
    follow(&steps);
    let members = NODES.map(|id| (id, Member::found(id, restored(above.path(), id))));
    let mut group = Group { members: members.into(), ..Group::new(&[]) };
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
fn a_snapshot_that_was_replaced_between_two_steps_comes_back() {
    let above = TempDir::new().unwrap();
    let mut cluster = Cluster::new(above.path());
    cluster.run(0..20);
    cluster.save();
    cluster.run(20..40);
    let (time, expected) = (SystemTime::now(), cluster.group.commands(2));
    std::thread::sleep(Duration::from_millis(1100));
    cluster.run(40..60);
    let snapshots = cluster.group.member(2).dir().join("snapshots");
    assert_eq!(contents(&snapshots).len(), 3, "they are kept until they are saved");
    cluster.save();
    assert_eq!(contents(&snapshots).len(), 1, "and no longer");

    let store = Directory::open(above.path().join("backup/node-2")).unwrap();
    let dir = above.path().join("copy");
    restore(&store, &dir, Moment::At(time)).unwrap();
    let mut member = Member::found(2, dir);
    member.settle();
    // Those after its snapshot are committed as far as it knew.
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
    let said = follow(&steps("One member of Raft groups", above.path()));
    assert!(said[0].contains("1 Raft groups have other voters"), "{said:?}");

    let mut group = cluster.group;
    group.members.insert(3, Member::found(3, restored(above.path(), 3)));
    assert!(group.node(3).status().forgotten.is_some());
    let refused = group.node(3).campaign().unwrap_err();
    assert!(matches!(refused, NodeError::HasForgotten { .. }), "{refused}");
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
fn the_only_replica_that_is_left_goes_on_alone() {
    let above = TempDir::new().unwrap();
    std::fs::create_dir(above.path().join("restore")).unwrap();
    let mut cluster = Cluster::new(above.path());
    cluster.run(0..20);
    cluster.save();
    // The archive of the log below has no snapshots.
    let store = Arc::new(Directory::open(above.path().join("other")).unwrap());
    let refused = Archiver::new(cluster.group.member(1).log().wal(), store).save();
    assert!(matches!(refused, Err(Error::LeavesOutSnapshots)), "{refused:?}");
    drop(cluster);
    let (archive, dir) = (above.path().join("backup/node-2"), restored(above.path(), 2));
    let (archive, at) = (archive.to_str().unwrap(), dir.to_str().unwrap());
    let group = GROUP.to_string();
    let words = |words: &[&str]| words.iter().map(ToString::to_string).collect::<Vec<_>>();
    follow(&[
        words(&["archive", "restore", archive, at]),
        words(&["recover", at, "--group", &group, "--voters", "2", "--yes"]),
    ]);
    let mut alone = Group { members: [(2, Member::found(2, dir.clone()))].into(), ..Group::new(&[]) };
    alone.elect(2);
    assert_eq!(alone.commands(2).len(), 20);

    // Node 9 is no member of anything here.
    let nowhere = restored(above.path(), 9);
    let refused =
        seawall(&["archive", "restore", archive, nowhere.to_str().unwrap(), "--whole-cluster", "9"]);
    assert_eq!(refused.status.code(), Some(2), "{}", text(&refused));
    assert!(text(&refused).contains("a member of none") && !nowhere.exists(), "{}", text(&refused));
}
