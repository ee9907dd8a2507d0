//! A log written by a released version opens with every entry, vote and log id intact, and accepts
//! new writes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::io;
use std::path::Path;
use std::time::Duration;

use openraft::entry::RaftEntry as _;
use openraft::impls::BasicNode;
use openraft::impls::leader_id_adv::LeaderId;
use openraft::storage::{RaftLogReader as _, RaftLogStorage as _, RaftLogStorageExt as _};
use openraft::type_config::alias::{CommittedLeaderIdOf, EntryOf, LogIdOf, VoteOf};
use openraft::{LogId, Membership, RaftTypeConfig, Vote};
use seawall::{Options, Verdict, groups};
use seawall_openraft::{Codec, GroupStore, Log, LogOptions, MessagePack};
use seawall_test_support::golden::{self as golden, Files, files_in};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::support::{Nodes, Terms};

struct Json;

impl Codec for Json {
    const NAME: &'static str = "json";
    fn encode<T: Serialize>(value: &T, to: &mut Vec<u8>) -> io::Result<()> {
        Ok(serde_json::to_writer(to, value)?)
    }
    fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
        Ok(serde_json::from_slice(bytes)?)
    }
}

/// A group's contents as text.
async fn group<C: RaftTypeConfig, K: Codec>(log: &Log, id: u64) -> String {
    let mut store: GroupStore<C, K> = log.group_with_codec(id).await.unwrap();
    let state = store.get_log_state().await.unwrap();
    let committed = store.read_committed().await.unwrap();
    let mut reader = store.get_log_reader().await;
    let vote = reader.read_vote().await.unwrap();
    let mut text = format!("group {id}: vote {}\n", serde_json::to_string(&vote).unwrap());
    for (what, at) in
        [("purged", state.last_purged_log_id), ("last", state.last_log_id), ("committed", committed)]
    {
        writeln!(text, "  {what} {}", serde_json::to_string(&at).unwrap()).unwrap();
    }
    for entry in reader.try_get_log_entries(..).await.unwrap() {
        writeln!(text, "  {}", serde_json::to_string(&entry).unwrap()).unwrap();
    }
    text
}

async fn see(log: &Log) -> String {
    let mut text = format!("groups {:?}\n", log.groups());
    text += &group::<Nodes, MessagePack>(log, 1).await;
    text += &group::<Terms, MessagePack>(log, 2).await;
    text + &group::<Nodes, Json>(log, 3).await
}

/// Opens the directory, and returns the verdict of `verify` and the contents as text.
async fn open(dir: &Path) -> (Log, String) {
    let verdict = groups::inspect::verify(dir).unwrap().verdict();
    let options =
        LogOptions::new().durable_state_machines(true).node_id(1).wal(Options::new().segment_size(32 << 10));
    let log = options.open(dir).unwrap();
    let found = format!("{verdict:?}\n{}", see(&log).await);
    (log, found)
}

#[tokio::test]
async fn golden_logs_open_intact_and_accept_writes() {
    for name in golden::logs_of("openraft") {
        let dir = golden::copy_of(&name);
        let (log, found) = open(dir.path()).await;
        golden::check(&name, &found);
        let mut store = log.group::<Nodes>(1).await.unwrap();
        let last = store.get_log_state().await.unwrap().last_log_id.unwrap().index;
        store.save_vote(&Vote::new_committed(9, 2)).await.unwrap();
        store.blocking_append([normal(9, last + 1), normal(9, last + 2)]).await.unwrap();
        store.purge(id(9, last + 1)).await.unwrap();
        drop(store);
        let changed = see(&log).await;
        assert!(changed.contains("more") || !found.ends_with(&changed));
        log.close().await.unwrap();
        drop(log);
        assert_eq!(open(dir.path()).await.1, format!("{:?}\n{changed}", Verdict::Whole), "{name}");
    }
}

#[test]
fn golden_files_never_change() {
    golden::check_that_none_changed();
}

/// Run by hand, once per format version: `cargo test -p seawall-openraft --test store golden_ --
/// --ignored --test-threads 1`.
#[tokio::test]
#[ignore = "writes the golden logs of a new format version; never changes those of a released one"]
async fn write_golden_logs() {
    for history in ["closed", "killed"] {
        let name = golden::name("openraft", history);
        if !golden::is_there(&name) {
            let files = written(history == "closed").await;
            let copy = tempfile::tempdir().unwrap();
            golden::put(copy.path(), &files);
            golden::write(&name, &files, Some(&open(copy.path()).await.1));
        }
    }
}

fn id(term: u64, index: u64) -> LogIdOf<Nodes> {
    LogId::new(LeaderId { term, node_id: 2 }, index)
}

fn normal(term: u64, index: u64) -> EntryOf<Nodes> {
    EntryOf::<Nodes>::new_normal(id(term, index), format!("command {index}").repeat(1 + index as usize % 30))
}

fn members() -> Membership<u64, BasicNode> {
    let nodes = BTreeMap::from([1, 2, 3].map(|id| (id, BasicNode::new(format!("10.0.0.{id}:7001")))));
    Membership::new(vec![BTreeSet::from([1, 2]), BTreeSet::from([2])], nodes).unwrap()
}

/// Writes groups with both kinds of leader id, all kinds of entries, a truncation, a purge, and a
/// second codec. The files of a killed process are copied from the open log.
async fn written(closed: bool) -> Files {
    let dir = tempfile::tempdir().unwrap();
    let wal = Options::new().segment_size(32 << 10).idle_marker(Duration::from_hours(1));
    let log = LogOptions::new()
        .durable_state_machines(true)
        .first_start(true)
        .node_id(1)
        .wal(wal)
        .purge_in_background(32 << 10)
        .open(dir.path())
        .unwrap();

    let mut nodes = log.group::<Nodes>(1).await.unwrap();
    for from in (0..60).step_by(6) {
        nodes.blocking_append((from..from + 6).map(|index| normal(1, index))).await.unwrap();
    }
    nodes.truncate_after(Some(id(1, 49))).await.unwrap();
    let new_leader =
        [EntryOf::<Nodes>::new_blank(id(3, 50)), EntryOf::<Nodes>::new_membership(id(3, 51), members())];
    nodes.blocking_append(new_leader.into_iter().chain([normal(3, 52), normal(3, 53)])).await.unwrap();
    nodes.purge(id(1, 40)).await.unwrap();
    nodes.save_committed(Some(id(1, 45))).await.unwrap();
    nodes.save_vote(&Vote::new_committed(3, 2)).await.unwrap();

    let mut terms = log.group::<Terms>(2).await.unwrap();
    let at = |index| LogId::new(CommittedLeaderIdOf::<Terms>::new(4), index);
    let entry = |index| EntryOf::<Terms>::new_normal(at(index), format!("a term only {index}"));
    terms.blocking_append((0..5).map(entry)).await.unwrap();
    terms.save_vote(&VoteOf::<Terms>::new(5, 1)).await.unwrap();

    let mut json = log.group_with_codec::<Nodes, Json>(3).await.unwrap();
    let first = EntryOf::<Nodes>::new_membership(id(1, 0), members());
    json.blocking_append([first, normal(2, 1), EntryOf::<Nodes>::new_blank(id(2, 2))]).await.unwrap();
    json.save_vote(&Vote::new(7, 3)).await.unwrap();
    let before = files_in(dir.path());
    drop((nodes, terms, json));
    log.close().await.unwrap();
    if closed { files_in(dir.path()) } else { before }
}
