//! Measures the reads of a command with the counters of `/proc`.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use seawall::groups::GroupOptions;
use seawall::streams::Streams;
use seawall::{Batch, Options, Wal};

use crate::read_counts::Reads;

const RECORDS: u64 = 100_000;

/// Writes a plain log of small records, and returns its size in bytes.
fn plain_log(dir: &Path, segment_size: u64) -> u64 {
    let wal = Options::new().segment_size(segment_size).open(dir).unwrap();
    for _ in 0..RECORDS / 1000 {
        let mut batch = Batch::new();
        for _ in 0..1000 {
            batch.push([7; 16]);
        }
        wal.commit(batch).unwrap();
    }
    wal.close().unwrap();
    wal.durable_lsn().get()
}

#[test]
fn no_command_takes_a_pass_to_learn_that_a_log_is_plain() {
    let dir = tempfile::tempdir().unwrap();
    let bytes = plain_log(dir.path(), 128 << 10);
    // Half a pass is left for opening the log.
    for (command, passes) in [("verify", 1), ("repair", 1), ("inspect", 2), ("map", 2)] {
        let reads = Reads::of_command(&[command, dir.path().to_str().unwrap()]);
        println!("{command} of {bytes} bytes: {reads:?}");
        assert!(
            reads.calls < RECORDS / 50 && reads.bytes < passes * bytes + bytes / 2,
            "{command}: {reads:?}"
        );
    }
}

/// Counts the passes of each command line over a log in `dir` that is one segment of `bytes`.
fn check_passes(dir: &Path, bytes: u64, options: &[&str], limits: &[(&str, f64)]) {
    let mut too_costly = Vec::new();
    for (line, limit) in limits {
        let args: Vec<_> = line.split(' ').chain(dir.to_str()).chain(options.iter().copied()).collect();
        let passes = Reads::of_command(&args).bytes as f64 / bytes as f64;
        println!("{line} {options:?}: {passes:.2} passes");
        if passes > *limit {
            too_costly.push(format!("{line}: {passes:.2} passes"));
        }
    }
    assert!(too_costly.is_empty(), "{too_costly:#?}");
}

/// Nearly fills one segment with a stream, in blocks that are a little larger than a scan's reads.
/// Returns the log's size in bytes.
fn one_segment_of_a_stream(dir: &Path, options: Options) -> u64 {
    let size = 8 << 20;
    let options =
        options.first_segment_size(size).segment_size(size).compression(seawall::Compression::Never);
    let streams = Streams::of(GroupOptions::new().wal(options).open(dir).unwrap()).unwrap();
    let stream = streams.stream("orders").unwrap();
    for _ in 0..29 {
        let mut batch = streams.batch();
        (0..66).for_each(|_| batch.append(&stream, [7; 4000], 1));
        streams.commit(&batch).unwrap();
    }
    streams.log().close().unwrap();
    assert_eq!(streams.log().wal().segments().len(), 1);
    streams.log().wal().durable_lsn().get()
}

#[test]
fn commands_open_one_view_and_replay_its_groups_once() {
    let dir = tempfile::tempdir().unwrap();
    let bytes = one_segment_of_a_stream(dir.path(), Options::new());
    // The view with its checksums, the replay and the space usage take a pass each.
    let limits = [
        ("dump --stream orders --index 7", 5.7),
        ("verify", 2.9),
        ("inspect", 3.9),
        ("groups", 3.9),
        ("map", 3.9),
        ("purge", 5.5),
    ];
    check_passes(dir.path(), bytes, &[], &limits);
}

#[cfg(feature = "encryption")]
#[test]
fn commands_check_the_keys_of_a_view_once() {
    use seawall_test_support::encryption::{key, with_keys};

    let dir = tempfile::tempdir().unwrap();
    let log = dir.path().join("log");
    let keys = dir.path().join("keys");
    seawall::encryption::KeyFile::new(&keys).create_with(&key(1)).unwrap();
    let bytes = one_segment_of_a_stream(&log, Options::new().encryption(with_keys(&[1])));
    let limits = [("verify", 4.9), ("groups", 5.9)];
    check_passes(&log, bytes, &["--key-file", keys.to_str().unwrap()], &limits);
}

#[test]
#[cfg(feature = "raft-protobuf")]
fn an_upgrade_reads_no_more_for_many_groups_than_for_one() {
    use seawall_test_support::legacy_format::{self, CREATED, ENTRY, new_group, push};

    let reads_for = |groups: u64| {
        let dir = tempfile::tempdir().unwrap();
        let options = Options::new().owner(3).compression(seawall::Compression::Never);
        let wal = options.open(dir.path()).unwrap();
        let mut batch = wal.batch();
        (1..=groups).for_each(|id| push(&mut batch, CREATED, id, 0, &new_group()));
        (0..20_000).for_each(|n| push(&mut batch, ENTRY, n % groups + 1, n / groups + 1, &[7; 200]));
        wal.commit(batch).unwrap();
        wal.close().unwrap();
        drop(wal);
        legacy_format::convert(dir.path());
        Reads::of_command(&["upgrade", "--dry-run", dir.path().to_str().unwrap()]).bytes
    };
    let (one, many) = (reads_for(1), reads_for(100));
    assert!(many < one * 5 / 4, "{many} bytes against {one}");
}

#[test]
fn groups_are_found_after_any_number_of_own_records() {
    let dir = tempfile::tempdir().unwrap();
    let of_groups = tempfile::tempdir().unwrap();
    let log = GroupOptions::new().open(of_groups.path()).unwrap();
    log.create_group(7, None).unwrap();
    let mut batch = Batch::new();
    for _ in 0..1000 {
        batch.push(b"own");
    }
    for record in log.wal().iter().map(Result::unwrap) {
        batch.push_labelled(record.label().unwrap(), &[record.payload()]);
    }
    let wal = Wal::open(dir.path()).unwrap();
    wal.commit(batch).unwrap();
    wal.close().unwrap();
    for (command, key, expected) in [("verify", "/groups/count", 1), ("groups", "/groups/0/group", 7)] {
        let mut seawall = Command::new(env!("CARGO_BIN_EXE_seawall"));
        let output = seawall.args([command, "--json"]).arg(dir.path()).output().unwrap();
        let document: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(document.pointer(key), Some(&expected.into()), "{document}");
    }
}

#[cfg(feature = "raft-protobuf")]
mod of_raft {
    use raft::eraftpb::{ConfState, Entry};
    use seawall::raft::RaftOptions;

    use super::*;

    const GROUPS: u64 = 50;
    const ENTRIES: u64 = 20_000;
    /// It has no record after its creation.
    const IDLE_GROUP: u64 = 99;

    /// Writes unapplied entries, in turn for each group. Returns the log's size in bytes.
    fn raft_log(dir: &Path) -> u64 {
        let wal = Options::new().segment_size(128 << 10).compression(seawall::Compression::Never);
        let log = RaftOptions::new().create_by_default().node_id(1).wal(wal).open(dir).unwrap();
        for group in (1..=GROUPS).chain([IDLE_GROUP]) {
            log.create_group(group, ConfState::from((vec![1, 2, 3], vec![]))).unwrap();
        }
        for index in 1..=ENTRIES / GROUPS {
            let entries = [Entry { index, term: 1, data: vec![7; 200].into(), ..Entry::default() }];
            let mut batch = log.batch();
            for group in 1..=GROUPS {
                batch.append(group, &entries).unwrap();
            }
            log.commit(batch).unwrap();
        }
        log.close().unwrap();
        log.wal().durable_lsn().get()
    }

    #[test]
    fn an_archive_is_restored_with_one_replay() {
        let root = tempfile::tempdir().unwrap();
        let [dir, archive, new] = ["log", "archive", "new"].map(|name| root.path().join(name));
        let bytes = raft_log(&dir);
        let store = std::sync::Arc::new(seawall_archive::Directory::open(&archive).unwrap());
        seawall_archive::Archiver::new(&RaftOptions::new().open(&dir).unwrap(), store).save().unwrap();
        let reads =
            Reads::of_command(&["archive", "restore", archive.to_str().unwrap(), new.to_str().unwrap()]);
        let passes = reads.bytes as f64 / bytes as f64;
        assert!(passes < 4.0, "{passes:.2} passes");
    }

    #[test]
    fn plans_and_dumps_read_only_what_they_need() {
        let dir = tempfile::tempdir().unwrap();
        let bytes = raft_log(dir.path());
        let mut too_costly = Vec::new();
        let mut check = |line: &str, status, passes: f64| {
            let args: Vec<_> = line.split(' ').chain(dir.path().to_str()).collect();
            let reads = Reads::of_command_with_status(&args, status);
            let measured = reads.bytes as f64 / bytes as f64;
            println!("{line}: {measured:.2} passes, {reads:?}");
            if measured > passes || reads.calls > ENTRIES / 4 {
                too_costly.push(format!("{line}: {measured:.2} passes, {reads:?}"));
            }
        };
        check(&format!("dump --group {IDLE_GROUP}"), 0, 0.5);
        check("dump --group 99999", 2, 0.5);
        check("dump --index 400", 0, 1.7);
        check("recover --all-groups --voters 1", 0, 3.0);
        check("repair", 0, 2.0);
        assert!(too_costly.is_empty(), "{too_costly:#?}");
    }

    #[test]
    fn a_restore_does_not_read_group_by_group() {
        let dir = tempfile::tempdir().unwrap();
        let (old, new) = (dir.path().join("old"), dir.path().join("new"));
        let bytes = raft_log(&old);
        let line = ["restore", new.to_str().unwrap(), "--node", "1", "--accept-loss", "--from"];
        let reads = Reads::of_command(&[&line[..], &[old.to_str().unwrap()]].concat());
        println!("restore of {bytes} bytes: {reads:?}");
        assert!(reads.calls < ENTRIES / 4, "{reads:?}");
    }

    #[test]
    fn an_undo_opens_one_view() {
        let dir = tempfile::tempdir().unwrap();
        let size = 8 << 20;
        let wal = Options::new().first_segment_size(size).segment_size(size);
        let log = RaftOptions::new().first_start(true).node_id(1).wal(wal).open(dir.path()).unwrap();
        log.create_group(1, ConfState::from((vec![1, 2, 3], vec![]))).unwrap();
        log.close().unwrap();
        drop(log);
        std::fs::write(dir.path().join("superblock"), [0xff; 8192]).unwrap();
        Reads::of_command(&["repair", dir.path().to_str().unwrap(), "--yes", "--accept-loss"]);
        // The undo also checks its copy of the segment, and restores it.
        check_passes(dir.path(), size, &[], &[("repair --undo", 1.5), ("repair --undo --yes", 3.5)]);
    }

    #[test]
    fn a_rewrite_does_not_read_group_by_group() {
        let dir = tempfile::tempdir().unwrap();
        let bytes = raft_log(dir.path());
        let view = seawall::LogView::open(dir.path()).unwrap();
        let path = view.segments()[2].path().to_owned();
        drop(view);
        let mut contents = std::fs::read(&path).unwrap();
        let payload = contents.windows(100).position(|part| part == [7; 100]).unwrap();
        contents[payload..payload + 100].fill(0xff);
        std::fs::write(&path, contents).unwrap();
        let log = dir.path().to_str().unwrap();
        let plan = Reads::of_command_with_status(&["repair", log], 1);
        let repair = Reads::of_command(&["repair", log, "--yes", "--accept-loss"]);
        println!("repair of {bytes} bytes: {plan:?}, {repair:?}");
        assert!(!path.exists(), "the log was not rewritten");
        assert!(plan.calls < ENTRIES / 4 && plan.bytes < 5 * bytes, "{plan:?}");
        // The final open maps nothing, and reads each header for its replay and for the footer.
        assert!(repair.calls < 3 * ENTRIES, "{repair:?}");
    }
}

#[test]
fn tail_does_not_scan_an_unchanged_log_at_each_poll() {
    let dir = tempfile::tempdir().unwrap();
    let bytes = plain_log(dir.path(), 4 << 20);
    let mut tail = Command::new(env!("CARGO_BIN_EXE_seawall"))
        .args(["tail", "--every", "0", "--count", "1", dir.path().to_str().unwrap()])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    // Each poll makes at least one call.
    let start = Instant::now();
    let mut reads = Reads::of_process(tail.id());
    while reads.calls < 10_000 && start.elapsed() < Duration::from_mins(2) {
        std::thread::sleep(Duration::from_millis(10));
        reads = Reads::of_process(tail.id());
    }
    let wal = Wal::open(dir.path()).unwrap();
    wal.append(b"after the pause").unwrap();
    while tail.try_wait().unwrap().is_none() && start.elapsed() < Duration::from_mins(3) {
        std::thread::sleep(Duration::from_millis(10));
    }
    tail.kill().unwrap();
    let shown = tail.wait_with_output().unwrap().stdout;
    println!("tail of {bytes} bytes: {reads:?}");
    assert!(reads.bytes < 80 * bytes, "{reads:?}");
    assert!(String::from_utf8(shown).unwrap().contains("after the pause"));
}
