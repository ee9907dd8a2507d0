//! A Raft log written by a released version opens with every entry, state and snapshot intact, and
//! accepts writes.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use raft::Storage as _;
use raft::eraftpb::{ConfState, EntryType, Message, MessageType};
use seawall::io::{Disk, RealDisk};
use seawall::raft::inspect::verify_on;
use seawall::raft::lost_quorum::{DirectoryFingerprint, NewMembers, Survey};
use seawall::raft::{NodeConfig, RaftLog, RaftOptions, SnapshotPolicy};
use seawall::{Options, Verdict};
use seawall_test_support::codec;
use seawall_test_support::golden::{self as golden, Files, files_in, quote};
use seawall_test_support::raft::{Node, conf, entries, entry, hard, options, snapshot, state_at};

/// Renders the log's contents as text.
fn see(log: &RaftLog) -> String {
    let mut text = format!("log {}, node {:?}\n", log.wal().uuid(), log.node_id());
    for id in log.groups() {
        let group = log.group(id).unwrap();
        let found = group.recovered();
        let first = found.first_index;
        let last = found.last_index;
        let mut line = |what: String| text.push_str(&format!("{what}\n"));
        line(format!("group {id}: {first}..={last} after term {}", group.term(first - 1).unwrap()));
        line(format!("  term {}, vote {}, commit {}", found.term, found.vote, found.commit));
        line(format!("  applied {} in term {}", found.applied, found.applied_term));
        line(format!("  members at {}: {}", found.conf_state_index, members(&found.conf_state)));
        line(format!("  durably applied {:?}, announced {:?}", found.durably_applied, found.announced));
        if let Some(f) = found.forgotten {
            line(format!("  forgotten {} in term {}, final {}", f.index, f.term, f.is_final));
        }
        if let Some(f) = found.forced_conf {
            line(format!("  forced at {} in term {}, time {}", f.index, f.term, f.unix_time));
            line(format!("    from {} to {}", members(&f.before), members(&f.after)));
        }
        if let Some(snapshot) = group.snapshot_data().unwrap() {
            let meta = snapshot.get_metadata();
            assert_eq!(found.snapshot, Some((meta.index, meta.term)));
            let conf = members(meta.get_conf_state());
            let data = quote(snapshot.get_data());
            line(format!("  snapshot at {} in term {}, {conf}: {data}", meta.index, meta.term));
        }
        for e in entries(&group, first, last + 1, None).unwrap() {
            let kind = e.get_entry_type();
            let data = quote(&e.data);
            let context = quote(&e.context);
            line(format!("  {} in term {}, {kind:?}, context {context}: {data}", e.index, e.term));
        }
    }
    text
}

fn members(cs: &ConfState) -> String {
    let joint = format!("{:?} {:?} {}", cs.voters_outgoing, cs.learners_next, cs.auto_leave);
    format!("{:?} {:?} {joint}", cs.voters, cs.learners)
}

fn disk(dir: &Path) -> Arc<dyn Disk> {
    Arc::new(RealDisk::open(dir).unwrap())
}

/// Options that differ from those the log was written with. Only its codecs must be known.
fn other_options() -> RaftOptions {
    let wal = Options::new().segment_size(32 << 10);
    RaftOptions::new()
        .create_by_default()
        .node_id(1)
        .wal(codec::all().into_iter().fold(wal, Options::decode_with))
}

/// Verifies and opens the log, and renders the verdict and the contents.
fn open(dir: &Path) -> (RaftLog, String) {
    let options = other_options();
    let verdict = verify_on(&disk(dir), &options, |_| {}).unwrap().verdict();
    let log = options.open(dir).unwrap();
    let found = format!("{verdict:?}\n{}", see(&log));
    (log, found)
}

#[test]
fn released_logs_open_and_accept_writes() {
    for name in golden::logs_of("raft") {
        let dir = golden::copy_of(&name);
        let (log, found) = open(dir.path());
        golden::check(&name, &found);
        for id in log.groups() {
            let now = log.group(id).unwrap().recovered();
            let term = now.term.max(now.last_term);
            let mut batch = log.batch();
            batch.append(id, &[entry(now.last_index + 1, term)]).unwrap();
            batch.set_hard_state(id, &hard(term + 1, 1, now.commit)).unwrap();
            if let Some((index, _)) = now.snapshot.filter(|(index, _)| *index >= now.first_index) {
                batch.compact(id, index).unwrap();
            }
            log.commit(batch).unwrap();
        }
        log.purge().unwrap();
        let changed = see(&log);
        assert!(!found.ends_with(&changed));
        log.close().unwrap();
        drop(log);
        assert_eq!(open(dir.path()).1, format!("{:?}\n{changed}", Verdict::Whole), "{name}");
    }
}

/// Replaying the golden log's history with the current code gives the same contents.
#[test]
fn same_history_gives_same_contents() {
    let old = golden::copy_of("v1-raft-compacted");
    let new = compacted();
    let [old, new] = [old.path(), new.dir.path()].map(|dir| small().open(dir).unwrap());
    assert!(old.wal().recovery().clean, "{}", old.wal().recovery());
    let groups = |log| see(log).split_once('\n').unwrap().1.to_owned();
    assert_eq!(groups(&old), groups(&new));
}

/// The context of the entry that ends the recovery of group 1.
fn context_of_recovery(log: &RaftLog) -> String {
    let group = log.group(1).unwrap();
    let index = group.recovered().forced_conf.unwrap().index;
    let entry = entries(&group, index, index + 1, None).unwrap().remove(0);
    // The context is the last field of the encoded change.
    let data = String::from_utf8_lossy(&entry.data);
    data[data.find("recovery from").unwrap()..].to_owned()
}

#[test]
fn released_recovery_names_its_directory() {
    let copy = golden::copy_of("v2-raft-recovered");
    let (log, _) = open(copy.path());
    let context = context_of_recovery(&log);
    let (_, directory) = context.split_once(", in directory ").unwrap();
    let (inode, created) = directory.split_once('/').unwrap();
    let original = DirectoryFingerprint { inode: inode.parse().unwrap(), created: created.parse().unwrap() };
    let group = log.group(1).unwrap();
    assert!(original.has_recovered(&group));
    assert!(!DirectoryFingerprint { inode: original.inode + 1, ..original }.has_recovered(&group));

    // The present code names a directory in the same form.
    let dir = recovered();
    let DirectoryFingerprint { inode, created } =
        DirectoryFingerprint::of(&*disk(dir.path())).unwrap().unwrap();
    let context = context_of_recovery(&open(dir.path()).0);
    assert!(context.ends_with(&format!(", in directory {inode}/{created}")), "{context}");
}

/// Run manually, once for each new format version:
/// `cargo test --test raft_log golden_ -- --ignored`.
#[test]
#[ignore = "writes the golden logs of a new format version; never changes those of a released one"]
fn write_golden_logs() {
    let histories: [(_, fn() -> Files); 4] = [
        ("compacted", || files_in(compacted().dir.path())),
        ("closed", closed),
        ("killed", killed),
        ("recovered", || files_in(recovered().path())),
    ];
    for (history, write) in histories {
        let name = golden::name("raft", history);
        if !golden::is_there(&name) {
            let files = write();
            let copy = tempfile::tempdir().unwrap();
            golden::put(copy.path(), &files);
            golden::write(&name, &files, Some(&open(copy.path()).1));
        }
    }
}

/// Small, so that the golden log has several segments and little space.
fn small() -> RaftOptions {
    options().wal(Options::new().segment_size(16 << 10).spare_segments(0))
}

/// Writes one example of each kind of group state.
fn compacted() -> Node {
    let mut node = Node::with(small());
    for id in [1, 2, 3, 5] {
        node.create(id);
    }
    // Entries that are committed, applied and compacted after a snapshot, with an uncommitted tail.
    for (from, term) in [(1, 2), (31, 2), (61, 3)] {
        node.append_committed(1, from, from + 29, term);
    }
    node.snapshot_at(1, 70);
    node.compact(1, 50);
    node.append(1, &[entry(91, 4), entry(92, 4)]);
    // A suffix that was overwritten.
    node.append(2, &(1..=9).map(|index| entry(index, 1)).collect::<Vec<_>>());
    node.append(2, &[entry(4, 3)]);
    node.commit(|batch| batch.install_snapshot(3, &snapshot(100, 3, &[1, 4])));
    // A durable state machine with on-demand snapshots.
    node.log().create_group_with(4, conf(&[1]), SnapshotPolicy::OnDemand).unwrap();
    node.append_committed(4, 1, 20, 5);
    node.commit(|batch| {
        batch.set_hard_state(4, &hard(6, 1, 20))?;
        batch.set_durably_applied(4, 15, 5)
    });
    node.compact(4, 10);
    node.commit(|batch| batch.remove_group(5));
    node.log().purge().unwrap();
    node.close();
    node
}

/// Covers members in all roles, entries of all types with contexts, an announced snapshot, a member
/// that lost acknowledged data, and a group recovered from a lost quorum.
fn closed() -> Files {
    let wal = Options::new().segment_size(32 << 10).block_align(512).codec(codec::xor(0x5a));
    let mut node = Node::with(options().wal(wal));
    let mut joint = conf(&[1, 2, 3]);
    joint.learners = vec![4];
    joint.learners_next = vec![5];
    joint.voters_outgoing = vec![1, 2, 5];
    joint.auto_leave = true;
    node.create(1);
    let types = [EntryType::EntryNormal, EntryType::EntryConfChange, EntryType::EntryConfChangeV2];
    let typed = |index: u64| {
        let mut entry = entry(index, 2);
        entry.set_entry_type(types[usize::try_from(index).unwrap() % 3]);
        entry.context = vec![b'c'; usize::try_from(index).unwrap() % 4].into();
        entry
    };
    node.append(1, &(1..=12).map(typed).collect::<Vec<_>>());
    node.commit(|batch| {
        batch.set_hard_state(1, &hard(2, 3, 12))?;
        batch.set_conf_state(1, 8, &joint)?;
        batch.set_applied(1, 10, 2)
    });
    node.group(1).save_snapshot(10, joint.clone(), state_at(10)).unwrap();

    let mut received = snapshot(300, 6, &[1, 2]);
    received.mut_metadata().set_conf_state(joint);
    node.log().create_group_with(2, conf(&[1, 2]), SnapshotPolicy::OnDemand).unwrap();
    node.commit(|batch| batch.announce_snapshot(2, received.get_metadata()));
    node.log().create_group_behind(3, received.get_metadata()).unwrap();
    node.append_committed(3, 301, 305, 7);

    node.create(4);
    let mut driven = seawall::raft::Node::new(NodeConfig::new(1), node.group(4)).unwrap();
    let mut beat = Message::default();
    beat.set_msg_type(MessageType::MsgHeartbeat);
    beat.from = 2;
    beat.to = 1;
    beat.term = 4;
    beat.commit = 5;
    driven.step(beat).unwrap_err();
    drop(driven.wait_durable().unwrap());
    drop(driven);

    node.create(5);
    node.append_committed(5, 1, 6, 1);
    node.close();
    let dir = node.dir;
    let survey = Survey::of(&disk(dir.path()), &other_options()).unwrap();
    let recovery = survey.replica(5).unwrap().recovery(&NewMembers::voters([1])).unwrap();
    let copies = tempfile::tempdir().unwrap();
    survey.apply(&[recovery], Some(&disk(copies.path()))).unwrap();
    files_in(dir.path())
}

/// A group that was recovered from a lost quorum. Its last entry names the directory.
fn recovered() -> tempfile::TempDir {
    let mut node = Node::with(small());
    node.create(1);
    node.append_committed(1, 1, 3, 1);
    node.close();
    let dir = node.dir;
    let survey = Survey::of(&disk(dir.path()), &small()).unwrap();
    let recovery = survey.replica(1).unwrap().recovery(&NewMembers::voters([1])).unwrap();
    let copies = tempfile::tempdir().unwrap();
    survey.apply(&[recovery], Some(&disk(copies.path()))).unwrap();
    dir
}

/// Copies the files of an open log, which simulates a kill: the newest blocks are unconfirmed, and
/// a snapshot is half written.
fn killed() -> Files {
    let wal = Options::new().segment_size(32 << 10).idle_marker(Duration::from_hours(1));
    let node = Node::with(options().wal(wal));
    for id in [1, 2] {
        node.create(id);
        for (from, term) in [(1, 1), (21, 2), (41, 2)] {
            node.append_committed(id, from, from + 19, term);
        }
    }
    node.snapshot_at(1, 50);
    node.compact(1, 45);
    node.log().purge().unwrap();
    node.append(1, &[entry(61, 3), entry(62, 3)]);
    node.commit(|batch| batch.set_applied(1, 55, 2));
    let mut sink = node.group(1).snapshot_sink(55, &conf(&[1, 2, 3])).unwrap();
    std::io::Write::write_all(&mut sink, &state_at(55)).unwrap();
    files_in(node.dir.path())
}
