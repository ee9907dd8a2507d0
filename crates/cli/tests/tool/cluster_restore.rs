//! `seawall restore`, and the library's plan below it, on logs whose placement the test chooses.
//! `raft_archives` and `host_pages` start restored nodes and hosts.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use raft::eraftpb::{ConfState, Entry, HardState};
use raft::{GetEntriesContext, Storage as _};
use seawall::Options;
use seawall::io::Disk;
use seawall::io::sim::{CrashStyle, FaultPlan, SimDisk};
use seawall::raft::restore::{Member, Plan};
use seawall::raft::{KeyScope, RaftLog, RaftOptions};
use seawall_test_support::codec::xor;
use seawall_test_support::golden;
use tempfile::TempDir;

use crate::tool_support::{contents, edit, seawall, segments, text};

const NODES: [u64; 5] = [1, 2, 3, 4, 5];

/// Backups, each in a directory that is named after its node.
pub(crate) struct Copies(TempDir);

/// Group `g` is on the nodes from `g` on, so that no node has all groups.
fn voters_of(group: u64) -> Vec<u64> {
    (0..3).map(|step| (group - 1 + step) % 5 + 1).collect()
}

fn command(group: u64, index: u64) -> Vec<u8> {
    format!("command {index} of group {group};").repeat(40).into_bytes()
}

fn append(log: &RaftLog, group: u64, terms: &[u64], commit: u64) {
    let first = log.group(group).unwrap().recovered().last_index + 1;
    let entry = |(index, term): (u64, &u64)| {
        let mut entry = Entry::default();
        entry.index = index;
        entry.term = *term;
        entry.data = command(group, index).into();
        entry
    };
    let mut hard = HardState::default();
    hard.term = *terms.last().unwrap();
    hard.commit = commit;
    let mut batch = log.batch();
    batch.append(group, &(first..).zip(terms).map(entry).collect::<Vec<_>>()).unwrap();
    batch.set_hard_state(group, &hard).unwrap();
    log.commit(batch).unwrap();
}

fn create(log: &RaftLog, group: u64) {
    log.create_group(group, ConfState::from((voters_of(group), vec![]))).unwrap();
}

/// Each group has a snapshot at entry 4. Node `n` has `4 + 2 * n` entries, of which the last is not
/// known to be committed.
fn fill(log: &RaftLog, node: u64) {
    for group in NODES.into_iter().filter(|group| voters_of(*group).contains(&node)) {
        create(log, group);
        append(log, group, &vec![1; 4 + 2 * node as usize], 3 + 2 * node);
        let storage = log.group(group).unwrap();
        storage.checkpoint(4, &storage.conf_state(), format!("state of {group}"), 0).unwrap();
        let mut batch = log.batch();
        batch.put(group, b"key", &[node as u8]).unwrap();
        batch.put(KeyScope::Log, b"store", &[node as u8]).unwrap();
        log.commit(batch).unwrap();
    }
}

/// Asserts that a log has what the restore of all five nodes gives to `node`.
fn assert_is_restored(log: &RaftLog, node: u64) {
    let groups: Vec<u64> = NODES.into_iter().filter(|group| voters_of(*group).contains(&node)).collect();
    assert_eq!(log.groups(), groups);
    assert_eq!(log.get(KeyScope::Log, b"store").unwrap(), Some(vec![node as u8]));
    for group in groups {
        let best = voters_of(group).into_iter().max().unwrap();
        let storage = log.group(group).unwrap();
        let state = storage.recovered();
        assert_eq!((state.first_index, state.last_index, state.commit), (5, 4 + 2 * best, 3 + 2 * best));
        assert_eq!((state.forgotten, state.forced_conf), (None, None));
        let entries =
            storage.entries(5, state.last_index + 1, None, GetEntriesContext::empty(false)).unwrap();
        assert!(entries.iter().all(|entry| entry.data == command(group, entry.index)));
        assert_eq!(storage.snapshot_data().unwrap().unwrap().data, format!("state of {group}"));
        assert_eq!(log.get(group, b"key").unwrap(), Some(vec![best as u8]));
    }
}

impl Copies {
    fn new() -> Copies {
        Copies(TempDir::new().unwrap())
    }

    pub(crate) fn of_five_nodes() -> Copies {
        let copies = Copies::new();
        NODES.into_iter().for_each(|node| copies.add(node, Options::new(), |log| fill(log, node)));
        copies
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn add(&self, node: u64, wal: Options, write: impl FnOnce(&RaftLog)) {
        let original = TempDir::new().unwrap();
        let wal = wal.compression(seawall::Compression::Never);
        let log =
            RaftOptions::new().create_by_default().node_id(node).wal(wal).open(original.path()).unwrap();
        write(&log);
        log.backup(self.path(&node.to_string())).unwrap();
    }

    /// Restores into `new`, and returns the output.
    #[track_caller]
    fn restore(&self, status: i32, options: &str, from: &[u64]) -> String {
        drop(std::fs::remove_dir_all(self.path("new")));
        let paths = from.iter().map(|node| self.path(&node.to_string()));
        let paths: Vec<String> = paths.map(|path| path.display().to_string()).collect();
        let new = self.path("new").display().to_string();
        let mut args = vec!["restore", &new];
        args.extend(options.split(' ').chain(["--from"]).chain(paths.iter().map(String::as_str)));
        let output = seawall(&args);
        assert_eq!(output.status.code(), Some(status), "{}", text(&output));
        assert_eq!(self.path("new").exists(), status == 0);
        assert!(!self.path("new.restoring").exists());
        text(&output)
    }

    fn open_restored(&self, node: u64) -> RaftLog {
        RaftOptions::new().node_id(node).open(self.path("new")).unwrap()
    }

    fn corrupt_snapshot(&self, node: u64, group: u64) {
        let snapshots = self.path(&node.to_string()).join("snapshots");
        let files = contents(&snapshots);
        let (name, bytes) =
            files.iter().find(|(name, _)| name.starts_with(&format!("{group:016x}"))).unwrap();
        edit(&snapshots.join(name), |file| file[bytes.len() - 20] ^= 1);
    }
}

#[test]
fn each_node_gets_its_groups_from_their_most_advanced_copies_in_any_order() {
    let copies = Copies::of_five_nodes();
    let before = NODES.map(|node| contents(&copies.path(&node.to_string())));
    let mut plans = Vec::new();
    let mut from = NODES;
    for node in NODES {
        from.rotate_left(2);
        let output = copies.restore(0, &format!("--node {node}"), &from);
        assert!(output.contains("it has 3 of the 5 groups"), "{output}");
        plans.push(output.lines().last().unwrap().to_owned());
        assert_is_restored(&copies.open_restored(node), node);
    }
    assert!(plans.iter().all(|plan| *plan == plans[0]), "{plans:?}");
    assert!(before == NODES.map(|node| contents(&copies.path(&node.to_string()))));
    let other = copies.restore(0, "--node 1 --accept-loss", &[1, 2, 3, 4]);
    assert_ne!(other.lines().last().unwrap(), plans[0]);
    assert!(copies.restore(2, "--node 9", &NODES).contains("member 9 belongs to no group"));
}

#[test]
fn a_member_without_a_copy_is_a_loss() {
    let copies = Copies::of_five_nodes();
    assert!(copies.restore(2, "--node 1", &[1, 2]).contains("no copy is of members [3, 4, 5]"));
    assert!(copies.restore(0, "--node 5 --accept-loss", &[1, 2]).contains("loss: no copy"));
    let log = copies.open_restored(5);
    assert_eq!(log.groups(), [4, 5]);
    assert_eq!(log.get(KeyScope::Log, b"store").unwrap(), None);
}

/// As a release has written them that stored no member id.
#[test]
fn copies_that_name_no_member_count_once_each_and_lose_their_own_keys() {
    let copies = Copies::new();
    for node in 1..=4 {
        let log = RaftOptions::new().create_by_default().open(copies.path(&node.to_string())).unwrap();
        create(&log, 1);
        append(&log, 1, &[1], 1);
        if node == 4 {
            let mut batch = log.batch();
            batch.put(KeyScope::Log, b"store", b"4").unwrap();
            log.commit(batch).unwrap();
        }
    }
    copies.restore(0, "--node 1", &[1, 2, 3]);
    assert!(copies.restore(2, "--node 1", &[1, 1, 1]).contains("no copy is of members"));
    assert!(copies.restore(2, "--node 1", &[1, 2, 4]).contains("4 does not record its member"));
}

#[cfg(unix)]
#[test]
fn root_gives_the_log_to_the_owner_of_an_existing_directory() {
    use std::os::unix::fs::{MetadataExt as _, chown};

    const SERVICE: u32 = 65534;
    let copies = Copies::of_five_nodes();
    let [new, copy] = ["new", "1"].map(|name| copies.path(name).display().to_string());
    std::fs::create_dir(&new).unwrap();
    // Only root can do that, and any other user keeps the directory.
    drop(chown(&new, Some(SERVICE), None));
    assert!(seawall(&["restore", &new, "--node", "1", "--accept-loss", "--from", &copy]).status.success());
    let owner = |name: &str| std::fs::metadata(copies.path(name)).unwrap().uid();
    assert_eq!(owner("new/superblock"), owner("new"));
}

#[test]
fn a_deposed_leaders_longer_log_is_not_the_most_advanced() {
    let copies = Copies::new();
    for (node, terms) in [(1, &[1, 1, 2][..]), (2, &[1; 9]), (3, &[1])] {
        copies.add(node, Options::new(), |log| {
            create(log, 1);
            append(log, 1, terms, 1);
        });
    }
    assert!(copies.restore(0, "--node 2", &[1, 2, 3]).contains("up to entry 3 of term 2"));
}

#[test]
fn copies_that_have_committed_different_entries_are_a_loss() {
    let copies = Copies::new();
    for (node, terms) in [(1, [1, 3]), (2, [1, 2]), (3, [1, 3])] {
        copies.add(node, Options::new(), |log| {
            create(log, 1);
            append(log, 1, &terms, 2);
        });
    }
    assert!(copies.restore(2, "--node 1", &[1, 2, 3]).contains("group 1 has other committed entries in"));
}

#[test]
fn a_group_of_which_only_an_empty_replica_is_left_is_a_loss() {
    let copies = Copies::new();
    for node in NODES {
        copies.add(node, Options::new(), |log| {
            fill(log, node);
            if node == 4 {
                log.create_group(9, ConfState::default()).unwrap();
            }
        });
    }
    assert!(copies.restore(2, "--node 1", &NODES).contains("group 9 has no copy"));
}

#[test]
fn a_corrupt_replica_is_passed_over_on_every_machine() {
    let copies = Copies::of_five_nodes();
    copies.corrupt_snapshot(1, 1);
    copies.restore(0, "--node 1", &NODES);
    assert_is_restored(&copies.open_restored(1), 1);

    // Node 5 is no member of group 1, and must still refuse.
    copies.corrupt_snapshot(3, 1);
    assert!(copies.restore(2, "--node 5", &NODES).contains("group 1 had reached entry 10"));
    assert!(copies.restore(0, "--node 1 --accept-loss", &NODES).contains("group 1: up to entry 8"));

    let needle = command(1, 6);
    edit(&segments(&copies.path("2"))[0], |bytes| {
        let at = bytes.windows(needle.len()).position(|window| window == needle).unwrap();
        bytes[at] ^= 1;
    });
    let output = copies.restore(1, "--node 1", &NODES);
    assert!(output.contains("Repair that copy"), "{output}");
}

/// The recovered replica would otherwise have committed entries that the others could overwrite.
#[test]
fn a_node_that_is_restored_as_a_host_does_not_vote() {
    let copies = Copies::of_five_nodes();
    copies.restore(0, "--host 1", &NODES);
    assert!(copies.open_restored(1).group(1).unwrap().recovered().forgotten.is_some());
}

#[test]
fn an_entry_above_the_default_limit_is_restored() {
    const LARGE: usize = 70 << 20;
    let copies = Copies::new();
    copies.add(1, Options::new().segment_size(128 << 20).max_record_size(80 << 20), |log| {
        log.create_group(1, ConfState::from((vec![1], vec![]))).unwrap();
        let mut entry = Entry::default();
        entry.index = 1;
        entry.term = 1;
        entry.data = vec![7; LARGE].into();
        let mut batch = log.batch();
        batch.append(1, &[entry]).unwrap();
        log.commit(batch).unwrap();
    });
    copies.restore(0, "--node 1", &[1]);
    let storage = copies.open_restored(1).group(1).unwrap();
    assert_eq!(storage.entries(1, 2, None, GetEntriesContext::empty(false)).unwrap()[0].data.len(), LARGE);
}

/// Both were written by earlier releases, and are named by relative paths.
#[test]
fn an_old_backup_names_the_database_that_it_needs_and_an_old_archive_is_read() {
    let copies = Copies::new();
    let backup = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden/v2-raft-compacted");
    golden::put(&copies.path("backup"), &golden::files_in(&backup));
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("../archive/tests/golden/layout-1/raft/archive");
    golden::put(&copies.path("archive"), &golden::files_in(&archive));
    for (copy, said) in
        [("backup", "group 4: use the database that belongs to backup"), ("archive", "from archive")]
    {
        let mut restore = Command::new(env!("CARGO_BIN_EXE_seawall"));
        restore.args(["restore", &format!("from-{copy}"), "--node", "1", "--accept-loss", "--from", copy]);
        let output = restore.current_dir(copies.0.path()).output().unwrap();
        assert!(output.status.success() && text(&output).contains(said), "{}", text(&output));
    }
}

#[test]
fn wrong_copies_are_named() {
    let copies = Copies::of_five_nodes();
    assert!(copies.restore(2, "--node 1", &[1, 7]).contains("there is no such directory"));
    std::fs::create_dir(copies.path("7")).unwrap();
    assert!(
        copies.restore(2, "--node 1", &[1, 7]).contains("7: it is neither a finished backup nor an archive")
    );
    assert!(copies.restore(2, "--node 1 --at 2026-01-01", &NODES).contains("--at is only for archives"));
}

/// The library's call has no staging directory, and reads the application's own codec.
#[test]
fn a_restore_that_a_power_failure_interrupts_does_not_open() {
    let options = || Options::new().codec(xor(7)).segment_size(64 << 10).threads(false);
    let copies = Copies::new();
    NODES.into_iter().for_each(|node| copies.add(node, options(), |log| fill(log, node)));
    let disks = NODES.map(|node| seawall::open_log(&copies.path(&node.to_string())).unwrap());
    let plan = Plan::new(&disks, &options(), |_| {}).unwrap();
    let open = |disk: SimDisk| RaftOptions::new().wal(options()).open_on(Arc::new(disk));
    for calls in 0.. {
        let disk = SimDisk::new();
        disk.plan(FaultPlan::power_off_at(calls));
        let written = plan.write(Member::Node(2), Arc::new(disk.clone()) as Arc<dyn Disk>);
        for seed in 0..4 {
            match open(disk.crash(CrashStyle::Chaos(seed))) {
                Ok(log) => assert_is_restored(&log, 2),
                Err(e) => assert!(written.is_err(), "{e}"),
            }
        }
        if written.is_ok() {
            assert!(calls > 20 && plan.write(Member::Node(2), Arc::new(disk.kill())).is_err());
            break;
        }
    }
}
