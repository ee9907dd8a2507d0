//! Errors of the Raft layer as its user encounters them: each says what happened, to which group,
//! index or file, and what to do next. Every variant of `raft::Error` occurs here.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft::RawNode;
use seawall::io::sim::{Call, Fault, FaultPlan, SimDisk, Trigger};
use seawall::raft::{Error, GroupHandler, RaftOptions, ReadyLoop, Result, SafeStorage, Work, WriteBatch};
use seawall::{Batch, Label, Lsn, Options};
use seawall_test_support::codec::xor;
use seawall_test_support::encryption::with_keys;
use seawall_test_support::errors::{Met, check, met, met_in, variants, words};
use seawall_test_support::raft::*;
use seawall_test_support::raw_records;

const ERRORS_OF_GROUPS: &str = include_str!("../../src/groups/types/error.rs");

const SITUATIONS: &[fn() -> Vec<Met>] = &[
    invalid_entries,
    invalid_hard_states,
    invalid_applied_and_conf_states,
    invalid_compactions,
    wrong_snapshot_policy,
    snapshots_to_install,
    snapshots_to_save,
    groups_and_batches,
    wrong_directory,
    repeated_first_start,
    disk_that_is_not_lost,
    interrupted_migration,
    directory_of_raft_engine,
    corrupt_snapshot,
    wrong_replacement,
    keys_above_limits,
    corrupt_key,
    key_above_a_lowered_limit,
    state_above_a_segment,
    newer_snapshot_format,
    missing_snapshot,
    failing_disk,
    missing_codec,
    entry_too_large_to_reencrypt,
    malformed_records,
    incomplete_groups,
    mismatched_starts,
    misused_ready_loops,
    streamed_snapshot_without_data,
    failed_state_machine,
];

#[test]
fn every_error_is_actionable() {
    let all: Vec<Met> = SITUATIONS.iter().flat_map(|situation| situation()).collect();
    // The macro, which precedes its first call, has the variants that `groups::Error` has too.
    let (shared, _) = ERRORS_OF_GROUPS.split_once("with_group_errors! {").unwrap();
    check(&[shared, include_str!("../../src/raft/error.rs")].concat(), "Error", &all, &[]);
}

/// Covers every reason that `Error::Content` and `Error::Incomplete` can carry.
#[test]
fn every_replay_failure_reason_is_covered() {
    let reasons =
        |all: Vec<(Error, String)>| all.into_iter().filter_map(|(e, _)| reason(&e)).collect::<BTreeSet<_>>();
    // Replay never fails with these two. Only verification reports them: see the tests of streams.
    // `NotRaft` is tested with the refused opens.
    let is_of_replay = |name: &String| !["Tombstone", "FallingOffset", "NotRaft"].contains(&name.as_str());
    let problems = variants(ERRORS_OF_GROUPS, "ContentProblem").into_iter().filter(is_of_replay);
    assert_eq!(reasons(malformed_record_errors()), problems.collect());
    assert_eq!(
        reasons(incomplete_group_errors()),
        variants(ERRORS_OF_GROUPS, "Missing").into_iter().collect()
    );
}

fn reason(e: &Error) -> Option<String> {
    let said = match e {
        Error::Content { problem, .. } => format!("{problem:?}"),
        Error::Incomplete { what, .. } => format!("{what:?}"),
        _ => return None,
    };
    Some(said.chars().take_while(char::is_ascii_alphanumeric).collect())
}

/// Returns the error of `call` on a new batch of the standard test log.
fn refused(call: impl Fn(&mut WriteBatch) -> Result<()>) -> Error {
    let node = seasoned();
    call(&mut node.log().batch()).unwrap_err()
}

fn disk_that_is_not_lost() -> Vec<Met> {
    let dir = tempfile::tempdir().unwrap();
    RaftOptions::new().open_group(&dir, 7, Some(conf(&[1]))).unwrap().log().close().unwrap();
    vec![met_in(
        dir.path(),
        RaftOptions::new().lost_disk(true).open(&dir).unwrap_err(),
        "a lost disk was declared, but the log in DIR has its groups. Start this member without that declaration, \
         such as a flag `--lost-disk`: set `RaftOptions::lost_disk(false)`. If the directory is an older copy, see \
         docs/recover/lost-data.md",
    )]
}

fn repeated_first_start() -> Vec<Met> {
    let dir = tempfile::tempdir().unwrap();
    let open = || RaftOptions::new().open_group(&dir, 7, Some(conf(&[1])));
    let log = open().unwrap().log();
    let mut batch = log.batch();
    batch.set_hard_state(7, &hard(1, 1, 0)).unwrap();
    log.commit(batch).unwrap();
    log.close().unwrap();
    vec![met_in(
        dir.path(),
        open().unwrap_err(),
        "a first start was declared, but group 7 in DIR has already voted or committed. Start this member without \
         that declaration, such as a flag `--init`, which would let it run on an empty log if its volume were not \
         mounted: pass no members to `RaftOptions::open_group`, or set `RaftOptions::first_start(false)`",
    )]
}

fn misused_ready_loops() -> Vec<Met> {
    let node = Node::with(options().wal(Options::new().max_record_size(100)));
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    let start = |group, id| ReadyLoop::start(&raft::Config::new(id), node.group(group), &logger);
    let [(_, mut of_7), (mut raw_8, mut of_8), (mut raw_9, mut of_9)] = [7, 8, 9].map(|group| {
        node.log().create_group(group, conf(&[1])).unwrap();
        let (mut raw, ready_loop) = start(group, 1).unwrap();
        raw.campaign().unwrap();
        (raw, ready_loop)
    });
    node.log().create_group(10, conf(&[1])).unwrap();
    drop(start(10, 1).unwrap());
    raw_8.propose(vec![], vec![0; 101]).unwrap();
    let taken = raw_9.ready();
    raw_9.advance(taken);
    raw_9.propose(vec![], vec![0]).unwrap();
    vec![
        met(
            start(10, 2).map(drop).unwrap_err(),
            "group 10 cannot be started: this member's id is 2, but the data belongs to member 1: check the id and \
             the directory. A member must not start on a copy of another member's directory",
        ),
        met(
            of_7.next(&mut raw_8).unwrap_err(),
            "group 7: its `ReadyLoop` was given another `RawNode`: pass the one that was started with it",
        ),
        met(
            of_8.next(&mut raw_8).unwrap_err(),
            "group 8: entry 2 has 101 bytes, but the limit is 100 (`Options::max_record_size`). Refuse such \
             proposals, or raise the limit on every member, and start this member again",
        ),
        met(
            of_9.next(&mut raw_9).unwrap_err(),
            "group 9: `RawNode::ready` was called outside its `ReadyLoop`, so that Ready was not stored. Remove \
             the calls of `ready` and `advance`",
        ),
    ]
}

fn streamed_snapshot_without_data() -> Vec<Met> {
    let node = Node::with(options());
    let storage = node.log().create_group(7, conf(&[1, 2])).unwrap();
    storage.stream_snapshots();
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    let (mut raw, mut ready_loop) = ReadyLoop::start(&raft::Config::new(1), storage, &logger).unwrap();
    let mut message = raft::eraftpb::Message::default();
    message.set_msg_type(raft::eraftpb::MessageType::MsgSnapshot);
    message.from = 2;
    message.to = 1;
    message.term = 1;
    let metadata = message.mut_snapshot().mut_metadata();
    metadata.index = 5;
    metadata.term = 1;
    metadata.set_conf_state(conf(&[1, 2]));
    raw.step(message).unwrap();
    vec![met(
        ready_loop.next(&mut raw).unwrap_err(),
        "group 7: `RawNode::step` was given the snapshot at 5, which has no data. Receive a streamed snapshot with \
         `GroupStorage::snapshot_receiver` first, and keep the result until the Ready is stored. Under a `ReadyLoop`, pass \
         messages to its `step` or `step_snapshot`",
    )]
}

fn failed_state_machine() -> Vec<Met> {
    struct Failing;
    impl GroupHandler for Failing {
        type Member = (RawNode<SafeStorage>, ReadyLoop);
        type Error = ();

        fn parts((raw, ready_loop): &mut Self::Member) -> (&mut ReadyLoop, &mut RawNode<SafeStorage>) {
            (ready_loop, raw)
        }

        fn handle(&mut self, _: &mut Self::Member, work: Work) -> std::result::Result<(), ()> {
            if matches!(work, Work::Apply(_)) { Err(()) } else { Ok(()) }
        }

        fn snapshot(&mut self, _: &mut Self::Member) -> Option<Vec<u8>> {
            None
        }
    }
    let node = Node::with(options());
    let storage = node.log().create_group(7, conf(&[1])).unwrap();
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    let mut member = ReadyLoop::start(&ReadyLoop::config(1), storage, &logger).unwrap();
    member.0.campaign().unwrap();
    assert_eq!(ReadyLoop::run_all(&mut Failing, [&mut member], 0).len(), 1);
    vec![met(
        member.1.next(&mut member.0).unwrap_err(),
        "group 7: the state machine has failed to apply the work up to index 1, so it is incomplete. Fix the \
         cause, and start the member again. A state machine in memory must start empty",
    )]
}

fn directory_of_raft_engine() -> Vec<Met> {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("0000000000000001.raftlog"), [1; 100]).unwrap();
    vec![met_in(
        dir.path(),
        options().open(dir.path()).unwrap_err(),
        "DIR holds a raft-engine log. A new log there would be empty, and this node would forget its votes \
         and entries. Convert it with `seawall import-raft-engine DIR NEW`, or open it with `RaftOptions::migrate`",
    )]
}

fn invalid_entries() -> Vec<Met> {
    vec![
        met(refused(|b| b.append(7, &[entry(42, 3)])), "group 7: entry 42 would leave a gap: append from 41"),
        met(
            refused(|b| b.append(7, &[entry(10, 2)])),
            "group 7: entry 10 is below the first index 11: entries there were compacted. Continue from \
             11, or from a snapshot",
        ),
        met(
            refused(|b| b.append(7, &[entry(25, 9)])),
            "group 7: entry 25 would overwrite a committed one (commit is 25): reject the message that \
             contained it, and check that this directory is the node's own",
        ),
        met(
            refused(|b| b.append(7, &[entry(41, 3), entry(43, 3)])),
            "group 7: entry 43 follows where 42 was expected: entries of one call must be consecutive, \
             so split it",
        ),
        met(
            refused(|b| b.append(7, &[entry(41, 2)])),
            "group 7: entry 41 has term 2, but the one before it has 3. Terms must not decrease: reject \
             the message that contained it",
        ),
        met(
            refused(|b| b.install_snapshot(7, &snapshot(u64::MAX, 3, &[1]))),
            "group 7: index 18446744073709551615 is the highest possible number, but the log needs the \
             one after its last index: reject its source",
        ),
    ]
}

fn keys_above_limits() -> Vec<Met> {
    vec![
        met(
            refused(|b| b.delete(7, &[0; 1025])),
            "a key of 1025 bytes exceeds the limit of 1024: use a shorter key",
        ),
        met(
            refused(|b| b.put(7, b"key", &vec![0; 2 << 20])),
            "a value of 2097152 bytes exceeds the limit of 1048576: split it, or store it in an entry",
        ),
    ]
}

fn corrupt_key() -> Vec<Met> {
    let dir = tempfile::tempdir().unwrap();
    let log = options().open(dir.path()).unwrap();
    log.create_group(7, conf(&[1])).unwrap();
    let mut batch = log.batch();
    batch.put(7, b"peer/2", b"address").unwrap();
    let lsn = log.commit(batch).unwrap().first;
    let path = log.wal().segment_reader(log.wal().segments()[0].id).unwrap().path().to_owned();
    drop(log);
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[8192 + usize::try_from(lsn.get()).unwrap() + 48] ^= 1;
    std::fs::write(&path, bytes).unwrap();
    let e = options().open(dir.path()).unwrap_err();
    let Error::CorruptKey { source, .. } = &e else { panic!("{e}") };
    let expected = format!(
        "the record of the key \"peer/2\" of group 7 is corrupt, and no peer has a copy of a key. The cause: {source}"
    );
    vec![met(e, expected)]
}

fn key_above_a_lowered_limit() -> Vec<Met> {
    let dir = tempfile::tempdir().unwrap();
    let log = RaftOptions::new().first_start(true).open(&dir).unwrap();
    log.create_group(7, conf(&[1])).unwrap();
    let mut batch = log.batch();
    batch.put(7, b"peers", &[1; 100_000]).unwrap();
    log.commit(batch).unwrap();
    drop(log);
    let e = seawall::groups::GroupOptions::new()
        .wal(Options::new().segment_size(64 << 10))
        .open(&dir)
        .unwrap()
        .erase()
        .unwrap_err();
    let e = Error::from(e);
    let Error::KeyNotRelocated { source, .. } = &e else { panic!("{e}") };
    let expected = format!(
        "the key \"peers\" of group 7 cannot be relocated, so its segment cannot be freed. Reopen the log with the \
         `segment_size` and `max_record_size` that it was written with, or delete the key. The cause: {source}"
    );
    vec![met(e, expected)]
}

fn state_above_a_segment() -> Vec<Met> {
    use seawall::groups::{Field, GroupOptions, Position};
    let options = GroupOptions::new().wal(Options::new().segment_size(16 << 10));
    let log = options.open_on(Arc::new(SimDisk::new())).unwrap();
    log.create_group(7, None).unwrap();
    for field in &Field::ALL[..2] {
        let mut batch = log.batch();
        batch.set(7, *field, Position::default(), &[1; 5000]).unwrap();
        log.commit(batch).unwrap();
    }
    let e = Error::from(log.erase().unwrap_err());
    let Error::StateNotRelocated { source, .. } = &e else { panic!("{e}") };
    let expected = format!(
        "the state of group 7 cannot be relocated, so its segment cannot be freed. Reopen the log with a larger \
         `segment_size`, or shorten the group's fields. The cause: {source}"
    );
    vec![met(e, expected)]
}

fn invalid_hard_states() -> Vec<Met> {
    vec![
        met(
            refused(|b| b.set_hard_state(7, &hard(2, 2, 25))),
            "group 7: HardState term 2 is below the stored 3. Terms must not decrease: store the \
             HardStates in raft's order",
        ),
        met(
            refused(|b| b.set_hard_state(7, &hard(3, 2, 24))),
            "group 7: HardState commit 24 is below the stored 25. It must not decrease: store the \
             HardStates in raft's order",
        ),
        met(
            refused(|b| b.set_hard_state(7, &hard(3, 1, 25))),
            "group 7: in term 3 the vote went to 2 and cannot change to 1: vote in a higher term, and check that this \
             directory is the node's own",
        ),
        met(
            refused(|b| b.set_hard_state(7, &hard(3, 2, 41))),
            "group 7: HardState commit 41 is beyond the last index 40: append the entries first",
        ),
    ]
}

fn invalid_applied_and_conf_states() -> Vec<Met> {
    vec![
        met(
            refused(|b| b.set_applied(7, 26, 3)),
            "group 7: applied 26 is beyond the stored commit index 25. If raft has committed that entry, store the commit \
             index first: stage the HardState, `WriteBatch::light_ready` or `WriteBatch::set_commit`. Otherwise pass the \
             index that the state machine has applied",
        ),
        met(
            refused(|b| b.snapshots_on_demand(7, 20, 2).and_then(|()| b.set_durably_applied(7, 19, 2))),
            "group 7: applied 19 is below the stored 20. It must not decrease: report what is applied in order",
        ),
        met(
            refused(|b| b.set_applied(7, 22, 2)),
            "group 7: index 22 has term 3, not 2: take the term from the log, or check its source",
        ),
        met(
            refused(|b| b.set_conf_state(7, 17, &conf(&[1]))),
            "group 7: ConfState of index 17 is older than the stored one of index 18: store them in the \
             order of their changes",
        ),
        met(
            refused(|b| b.set_conf_state(7, 26, &conf(&[1]))),
            "group 7: ConfState of index 26 is beyond commit 25: store the HardState first or in the \
             same batch",
        ),
    ]
}

fn invalid_compactions() -> Vec<Met> {
    vec![
        met(
            refused(|b| b.compact(7, 21)),
            "group 7: compaction to 21 is beyond the applied index 20: apply first, or compact less",
        ),
        met(
            refused(|b| b.compact(7, 16)),
            "group 7: compaction to 16 is beyond the newest snapshot (15, 0 = none): save a snapshot first",
        ),
    ]
}

fn wrong_snapshot_policy() -> Vec<Met> {
    let node = seasoned();
    let kept = node.log().batch().set_durably_applied(7, 18, 2).unwrap_err();
    node.commit(|batch| batch.snapshots_on_demand(7, 18, 2));
    let mut batch = node.log().batch();
    vec![
        met(
            kept,
            "group 7: its snapshots are kept beside the log: save one with `save_snapshot`, or switch to a durable \
         state machine with `snapshots_on_demand`",
        ),
        met(
            node.group(7).save_snapshot(20, conf(&[1]), b"").unwrap_err(),
            "group 7: its snapshots are made on demand, and none is kept beside the log: report what is durably applied, answer \
             with a `SnapshotProvider`, or switch to files with `keep_snapshots`",
        ),
        met(
            batch.compact(7, 19).unwrap_err(),
            "group 7: compaction to 19 is beyond what the state machine has durably applied (18): report what is durable first, or \
             compact less",
        ),
        met(
            batch.install_snapshot(7, &snapshot(50, 3, &[1, 2])).unwrap_err(),
            "group 7: snapshot at 50 was not announced: announce it with `announce_snapshot`, commit, install it in the state \
             machine, and only then in the log",
        ),
    ]
}

fn mismatched_starts() -> Vec<Met> {
    let node = seasoned();
    let start = |index, term| node.group(7).start_from(index, term).unwrap_err();
    let mut all = vec![
        met(
            start(41, 3),
            "group 7: the state machine says it applied up to 41, but the log can continue only from [10, 40]. If \
             below: restore the state machine from the newest snapshot first. If above: the log is older than the state \
             machine, so they do not belong together",
        ),
        met(
            start(30, 2),
            "group 7: the state machine applied index 30 with term 2, but the log has term 3 there, so they do not belong \
             together. Check which directory this process was given, or restore the state machine from this log's newest \
             snapshot",
        ),
    ];
    node.commit(|batch| batch.set_conf_state(7, 20, &conf(&[1, 1])));
    all.push(met(
        start(30, 3),
        "group 7 cannot be started: its configuration lists a node twice. Store its members as of index 20 with \
         `WriteBatch::set_conf_state`",
    ));
    all
}

fn snapshots_to_install() -> Vec<Met> {
    let install = |index, term, voters: &'static [u64]| {
        refused(move |b| b.install_snapshot(7, &snapshot(index, term, voters)))
    };
    vec![
        met(install(20, 3, &[1]), "group 7: snapshot at 20 is out of date because commit is 25: ignore it"),
        met(
            install(50, 2, &[1]),
            "group 7: snapshot at 50 has term 2, which is below 3, the term before it: reject it, \
             because it belongs to another history",
        ),
        met(
            install(50, 3, &[]),
            "group 7: snapshot at 50 has an empty ConfState, so no leader could be elected from it: \
             create it with the members at that index",
        ),
        met(
            mismatched_received_snapshot(),
            "group 7: the snapshot to be installed is at 0; the one received at 50 differs in index, \
             term or members, or belongs to another group: receive the right one",
        ),
        met(
            receive_nothing_of(8),
            "group 7: the snapshot at 50 has 8 bytes, but the transport has delivered 0. Drop its message, and let the \
             sender report the failure to raft, which sends a snapshot again",
        ),
        met(
            receive_nothing_of(0),
            "group 7: the message of the snapshot at 50 does not declare the length of its data. Send the message after \
             `GroupStorage::take_snapshot` has written that into it, with its `context` and `reject_hint`",
        ),
    ]
}

fn receive_nothing_of(declared: usize) -> Error {
    let message = seawall_test_support::raft::streamed(&snapshot(50, 3, &[1]), declared);
    seasoned().group(7).snapshot_receiver(&message).and_then(|receiver| receiver.finish()).unwrap_err()
}

fn mismatched_received_snapshot() -> Error {
    let node = seasoned();
    let message = seawall_test_support::raft::streamed(&snapshot(50, 3, &[1]), 8);
    let mut receiver = node.group(7).snapshot_receiver(&message).unwrap();
    receiver.write_all(b"the data").unwrap();
    let received = receiver.finish().unwrap();
    node.log().batch().ready_received(7, &raft::Ready::default(), received).unwrap_err()
}

fn snapshots_to_save() -> Vec<Met> {
    let node = seasoned();
    let save = |index| node.group(7).save_snapshot(index, conf(&[1]), b"x").unwrap_err();
    vec![
        met(save(21), "group 7: snapshot at 21 is beyond the applied index 20: record what is applied first"),
        met(save(14), "group 7: snapshot at 14 is not newer than the one at 15: keep that one"),
    ]
}

fn groups_and_batches() -> Vec<Met> {
    let node = seasoned();
    let another = seasoned();
    let mut first = node.log().batch();
    let mut second = node.log().batch();
    first.append(7, &[entry(41, 3)]).unwrap();
    second.append(7, &[entry(41, 4)]).unwrap();
    node.log().commit(first).unwrap();
    let mut all = vec![
        met(
            node.log().commit(second).unwrap_err(),
            "group 7 was changed by another batch since this one was checked: build the batch again",
        ),
        met(
            node.log().commit(another.log().batch()).unwrap_err(),
            "the batch was made by another log: submit it to the one whose `batch` made it",
        ),
        met(
            node.log().create_group(7, conf(&[1])).unwrap_err(),
            "group 7 exists; open it with `group`, or remove it first",
        ),
        met(
            node.log().remove_group(8).unwrap_err(),
            "group 8 does not exist in this log, or was removed; create it with `create_group`",
        ),
    ];
    let old = node.group(7);
    node.log().remove_group(7).unwrap();
    all.push(met(
        old.snapshot_data().unwrap_err(),
        "group 7 does not exist in this log, or was removed; create it with `create_group`",
    ));
    all
}

fn interrupted_migration() -> Vec<Met> {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("migrating"), b"").unwrap();
    vec![met_in(
        dir.path(),
        RaftOptions::new().first_start(true).open(dir.path()).unwrap_err(),
        "DIR: a migration or a restore into this log was interrupted, so its groups may be incomplete. Open it \
         with `RaftOptions::migrate`, which finishes a migration, or restore it again",
    )]
}

fn wrong_directory() -> Vec<Met> {
    let mut node = seasoned();
    let dir = node.dir.path().to_owned();
    let locked = RaftOptions::new().create_by_default().open(&dir).unwrap_err();
    node.close();
    let plain = tempfile::tempdir().unwrap();
    let undeclared = seawall::raft::RaftLog::open(plain.path()).unwrap_err();
    seawall::Wal::open(plain.path()).unwrap().append(b"another program's").unwrap();
    vec![
        met_in(
            plain.path(),
            undeclared,
            "DIR holds no Raft log. If this member has run before, check the path and that its volume is mounted: it \
             must not start without its votes and entries. Only at its first start, pass the initial members to \
             `RaftOptions::open_group`, or set `RaftOptions::first_start`. If its disk is lost, see \
             docs/recover/lost-data.md",
        ),
        met_in(
            plain.path(),
            RaftOptions::new().create_by_default().open(plain.path()).unwrap_err(),
            "DIR holds a log with records and no group: it is another program's; open it with `Wal`, or choose another \
             directory",
        ),
        met_in(
            &dir,
            locked,
            "DIR is locked: another process, or another handle in this one, has this log open. Close it first; the lock of a killed process \
             is released once it has exited",
        ),
        met(
            RaftOptions::new().create_by_default().node_id(0).open(&dir).unwrap_err(),
            "node id 0 is invalid: raft uses it for \"nobody\"; number the nodes from 1",
        ),
        met_in(
            &dir,
            RaftOptions::new().create_by_default().node_id(2).open(&dir).unwrap_err(),
            "DIR belongs to owner 1, but was opened as owner 2. Check the directory and the identity \
             that the program was started with",
        ),
    ]
}

/// Returns the path of the log's only snapshot, and its name as it appears in messages.
fn snapshot_file(dir: &Path) -> (PathBuf, String) {
    let files: Vec<_> =
        std::fs::read_dir(dir.join("snapshots")).unwrap().map(|f| f.unwrap().path()).collect();
    assert_eq!(files.len(), 1);
    let name = format!("DIR/snapshots/{}", files[0].file_name().unwrap().to_str().unwrap());
    (files[0].clone(), name)
}

const DAMAGED: &str = "it affects stream 7 [15..=15]. Nothing was changed: keep the directory as it is, \
                       and run `seawall repair DIR`, or replace this member by one with a new id (a backup lacks its latest votes and entries, \
         so it is safe only for a group's only voter)";

fn corrupt_snapshot() -> Vec<Met> {
    let mut node = seasoned();
    let (path, name) = snapshot_file(node.dir.path());
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[200] ^= 1;
    std::fs::write(&path, &bytes).unwrap();
    let expected = format!("{name} at offset 89: a payload does not match its checksum; {DAMAGED}");
    let group = node.group(7);
    let whole = met_in(node.dir.path(), group.snapshot_data().unwrap_err(), expected.as_str());
    // A streaming read returns an `io::Error` that wraps the same error.
    let mut source = group.snapshot_source().unwrap().unwrap();
    let e = source.read_to_end(&mut Vec::new()).unwrap_err();
    assert_eq!(e.kind(), std::io::ErrorKind::InvalidData);
    let inside = e.get_ref().unwrap().downcast_ref::<Error>().unwrap().clone();
    let streamed = met_in(node.dir.path(), inside, expected);
    drop((source, group));
    node.close();
    std::fs::write(&path, &bytes[..300]).unwrap();
    node.reopen();
    let cut = node.group(7).snapshot_data().unwrap_err();
    let expected = format!("{name} at offset 300: the file is too short; {DAMAGED}");
    vec![whole, streamed, met_in(node.dir.path(), cut, expected)]
}

fn newer_snapshot_format() -> Vec<Met> {
    let mut node = seasoned();
    node.close();
    let (path, name) = snapshot_file(node.dir.path());
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[8..12].copy_from_slice(&3u32.to_le_bytes());
    // Without a matching checksum, another version is corruption.
    let conf_len = u32::from_le_bytes(bytes[12..16].try_into().unwrap()) as usize;
    let checksum = crc32fast::hash(&[&bytes[..76], &bytes[80..80 + conf_len]].concat());
    bytes[76..80].copy_from_slice(&checksum.to_le_bytes());
    std::fs::write(&path, &bytes).unwrap();
    node.reopen();
    let newer = node.group(7).snapshot_data().unwrap_err();
    vec![met_in(
        node.dir.path(),
        newer,
        format!(
            "{name}: format version 3 is not supported; this build reads up to 2. The file is not \
             damaged: open it with a newer release"
        ),
    )]
}

fn entry_too_large_to_reencrypt() -> Vec<Met> {
    let dir = tempfile::tempdir().unwrap();
    let log = RaftOptions::new().first_start(true).open(dir.path()).unwrap();
    log.create_group(7, conf(&[1])).unwrap();
    let mut large = entry(1, 1);
    large.data = vec![7; 20_000].into();
    let mut batch = log.batch();
    batch.append(7, &[large]).unwrap();
    log.commit(batch).unwrap();
    log.close().unwrap();
    let wal = Options::new().segment_size(16 << 10).encryption(with_keys(&[1]));
    let refused =
        RaftOptions::new().create_by_default().wal(wal).open(dir.path()).unwrap().reencrypt().unwrap_err();
    let Error::NotReencrypted { source, .. } = &refused else { panic!("{refused}") };
    let expected = format!(
        "group 7: entry 1 cannot be re-encrypted, and keeps its old key or its plain text. Reopen the log with \
         a larger `segment_size`, or purge the entry, and call `reencrypt` again. The cause: {source}"
    );
    vec![met(refused, expected)]
}

fn missing_snapshot() -> Vec<Met> {
    let mut node = seasoned();
    node.close();
    let (path, name) = snapshot_file(node.dir.path());
    std::fs::remove_file(path).unwrap();
    node.reopen();
    let missing = node.group(7).snapshot_data().unwrap_err();
    vec![met_in(node.dir.path(), missing, format!("{name} at offset 0: the file is missing; {DAMAGED}"))]
}

fn failing_disk() -> Vec<Met> {
    let disk = SimDisk::new();
    let wal = Options::new().segment_size(SEGMENT).threads(false);
    let log = RaftOptions::new().first_start(true).wal(wal).open_on(Arc::new(disk.clone())).unwrap();
    log.create_group(7, conf(&[1])).unwrap();
    let segment =
        format!("DIR/{}", log.wal().segment_reader(log.wal().segments()[0].id).unwrap().file_name());
    disk.plan(FaultPlan::none().with(Trigger::From(Call::Sync, 0), Fault::Os(5)));
    let mut batch = log.batch();
    batch.append(7, &[entry(1, 1)]).unwrap();
    let expected = format!(
        "the log is poisoned: fdatasync {segment} failed earlier ({}). What was acknowledged is safe; close the log, find the cause, \
         and open it again",
        words(5)
    );
    vec![met_in(Path::new("sim"), log.commit(batch).unwrap_err(), expected)]
}

fn missing_codec() -> Vec<Met> {
    let with = |wal: Options| RaftOptions::new().create_by_default().wal(wal.segment_size(SEGMENT));
    let mut node = Node::with(with(Options::new().codec(xor(1))));
    node.create(7);
    node.close();
    let without = with(Options::new()).open(node.dir.path()).unwrap_err();
    vec![met_in(
        node.dir.path(),
        without,
        "DIR/superblock: the records at LSN 8192 need codec 300, which this handle does not have. The log is intact: pass the codec to \
         `Options::codec` or `Options::decode_with`, or to `LogView::decode_with`"
            .to_owned(),
    )]
}

/// Adds a record in the Raft layer's format, labelled with kind, group, index and term.
fn record(batch: &mut Batch, (kind, stream, sequence, extra): (u8, u64, u64, u64), payload: &[u8]) {
    batch.push_labelled(Label { kind, stream, sequence, extra }, &[payload]);
}

/// Appends raw records after the creation of group 7. Returns the error of the next open and the
/// first record's LSN.
fn opened_with(records: impl FnOnce(&mut Batch)) -> (Error, Lsn) {
    let mut node = Node::new();
    node.create(7);
    let mut batch = node.log().wal().batch();
    records(&mut batch);
    let lsn = raw_records::commit(node.log().wal(), &batch).unwrap().first;
    node.close();
    (options().open(node.dir.path()).unwrap_err(), lsn)
}

fn malformed_records() -> Vec<Met> {
    malformed_record_errors().into_iter().map(|(e, expected)| met(e, expected)).collect()
}

/// The kinds are those of `src/groups/codec/mod.rs`, the fields those of
/// `src/raft/store/codec/mod.rs`.
fn malformed_record_errors() -> Vec<(Error, String)> {
    let content = |label: (u8, u64, u64, u64), payload: &[u8], problem: &str| {
        let (e, lsn) = opened_with(|batch| record(batch, label, payload));
        (e, content_message(lsn, label.2, problem))
    };
    // Fields are validated after replay, so the error points to the group's first State record.
    let field = |label: (u8, u64, u64, u64), payload: &[u8], problem: &str| {
        let (e, _) = opened_with(|batch| record(batch, label, payload));
        (e, content_message(Lsn::new(40), 0, problem))
    };
    vec![
        content((0xef, 7, 5, 0), b"", "its kind 0xef is unknown; it may come from a newer release"),
        field((0xc5, 7, 0, 0), &[9, 0], "its version 9 is unknown; it comes from a newer release"),
        field((0xc0, 7, 0, 1), &[0; 7], "it is cut short"),
        field((0xc0, 7, 0, 1), &[0; 9], "it is too long"),
        content((0x80, 7, u64::MAX, 1), b"x", "its field \"index\" is out of range"),
        field((0xc5, 7, 0, 0), &[1, 2], "its field \"auto_leave\" is out of range"),
        contradiction(),
    ]
}

/// Two entries of one segment with a gap between them.
fn contradiction() -> (Error, String) {
    let (e, first) = opened_with(|batch| {
        record(batch, (0x80, 7, 1, 1), b"12345678");
        record(batch, (0x80, 7, 3, 1), b"12345678");
    });
    let second = first.plus(Batch::record_size(8, true));
    (e, content_message(second, 3, "it contradicts the records before it"))
}

fn content_message(lsn: Lsn, index: u64, problem: &str) -> String {
    format!(
        "the record at LSN {lsn} (group 7, index {index}) cannot be interpreted: {problem}. Nothing was \
         changed: open it with the release that wrote it; if that also refuses, \
         replace this member by one with a new id (a backup lacks its latest votes and entries, \
         so it is safe only for a group's only voter)"
    )
}

fn incomplete_groups() -> Vec<Met> {
    incomplete_group_errors().into_iter().map(|(e, expected)| met(e, expected)).collect()
}

fn incomplete_group_errors() -> Vec<(Error, String)> {
    let whole = |label: (u8, u64, u64, u64), payload: &[u8], what: &str| {
        let (e, _) = opened_with(|batch| record(batch, label, payload));
        let expected = format!(
            "group {} is incomplete: {what}. Nothing was changed: keep the directory as it is, and \
             run `seawall repair` on it, or replace this member by one with a new id (a backup lacks its latest votes and entries, \
         so it is safe only for a group's only voter)",
            label.1
        );
        (e, expected)
    };
    vec![
        whole((0x80, 9, 1, 1), b"x", "its State record is missing at index 1"),
        whole((0x80, 7, 2, 1), b"x", "entries are missing at index 1"),
        whole((0xc0, 7, 5, 1), &[0; 8], "committed entries are missing at index 1"),
        whole((0xc4, 7, 3, 1), b"", "the applied index lies outside the log at index 3"),
    ]
}

fn wrong_replacement() -> Vec<Met> {
    use seawall_test_support::bit_rot::{self, GROUP};
    let disk = SimDisk::new();
    let log = bit_rot::open(&disk, 1, bit_rot::options());
    bit_rot::create(&log, &[1], &[1], 1);
    bit_rot::seal(&log);
    let mut copy = bit_rot::entry(1, 1);
    bit_rot::corrupt(&disk, &copy.data);
    copy.data = Vec::new().into();
    let refused = log.group(GROUP).unwrap().replace_entry(&copy);
    vec![met(
        refused.unwrap_err(),
        "group 7: the replacement for entry 1 was refused, because its length differs from the original's. Nothing was \
         changed; take it from another member of the same group",
    )]
}
