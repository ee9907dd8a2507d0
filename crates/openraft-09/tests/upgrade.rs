//! An application can upgrade from openraft 0.9 to 0.10 in the same directory, and downgrade again.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Cursor;
use std::path::Path;

use openraft::storage::{RaftLogStorage as _, RaftLogStorageExt as _};
use openraft::{
    BasicNode, CommittedLeaderId, Entry, EntryPayload, LogId, Membership, RaftLogReader as _, Vote,
};
use openraft_010::RaftTypeConfig;
use openraft_010::storage::{RaftLogReader as _, RaftLogStorage as _, RaftLogStorageExt as _};
use seawall_openraft_010 as later;
use serde_json::{Value, json};

openraft::declare_raft_types!(Before: D = String, R = String);

mod after {
    openraft_010::declare_raft_types!(pub Nodes: D = String, R = String);
    openraft_010::declare_raft_types!(
        pub Terms:
            D = String,
            R = String,
            LeaderId = openraft_010::impls::leader_id_std::LeaderId<u64, u64>
    );
}

fn id(term: u64, node: u64, index: u64) -> LogId<u64> {
    LogId::new(CommittedLeaderId::new(term, node), index)
}

/// Every kind of entry.
fn entries() -> Vec<Entry<Before>> {
    let nodes: BTreeMap<u64, BasicNode> =
        (1..=4).map(|id| (id, BasicNode::new(format!("node {id}")))).collect();
    let joint = vec![BTreeSet::from([1, 2, 3]), BTreeSet::from([2, 3, 4])];
    let payloads = [
        EntryPayload::Membership(Membership::new(vec![BTreeSet::from([1])], BTreeSet::from([2]))),
        EntryPayload::Blank,
        EntryPayload::Normal("x = 1".to_owned()),
        EntryPayload::Membership(Membership::new(joint, nodes)),
        EntryPayload::Normal("y = 200".to_owned()),
    ];
    (0..).zip(payloads).map(|(index, payload)| Entry { log_id: id(3, 1, index), payload }).collect()
}

/// A group's entries, vote, and committed and last purged log ids, as JSON.
async fn seen_before(dir: &Path) -> Value {
    let log = seawall_openraft::LogOptions::new().durable_state_machines(true).open_async(dir).await.unwrap();
    let mut store = log.group::<Before>(7).await.unwrap();
    let entries = store.try_get_log_entries(..).await.unwrap();
    let vote = store.read_vote().await.unwrap();
    let committed = store.read_committed().await.unwrap();
    json!([entries, vote, committed, store.get_log_state().await.unwrap().last_purged_log_id])
}

async fn seen_after<C: RaftTypeConfig>(store: &mut later::GroupStore<C>) -> Value {
    let mut reader = store.get_log_reader().await;
    let entries = reader.try_get_log_entries(..).await.unwrap();
    let vote = reader.read_vote().await.unwrap();
    let committed = store.read_committed().await.unwrap();
    json!([entries, vote, committed, store.get_log_state().await.unwrap().last_purged_log_id])
}

/// Compares the contents, then appends an entry, raises the vote and purges an entry.
async fn continue_writing<C: RaftTypeConfig>(dir: &Path, before: &Value) -> Value {
    let log = later::LogOptions::new().durable_state_machines(true).open_async(dir).await.unwrap();
    let mut store = log.group::<C>(7).await.unwrap();
    assert_eq!(seen_after(&mut store).await, *before);
    let mut entry = before[0][3].clone();
    entry["log_id"]["index"] = json!(5);
    let entry: C::Entry = serde_json::from_value(entry).unwrap();
    store.blocking_append([entry]).await.unwrap();
    let mut vote = before[1].clone();
    vote["leader_id"]["term"] = json!(4);
    store.save_vote(&serde_json::from_value(vote).unwrap()).await.unwrap();
    let second: C::Entry = serde_json::from_value(before[0][0].clone()).unwrap();
    store.purge(openraft_010::entry::RaftEntry::log_id(&second)).await.unwrap();
    seen_after(&mut store).await
}

#[tokio::test]
async fn one_directory_serves_both() {
    let dir = tempfile::tempdir().unwrap();
    let log = seawall_openraft::LogOptions::new()
        .durable_state_machines(true)
        .first_start(true)
        .node_id(1)
        .open_async(dir.path())
        .await
        .unwrap();
    let mut store = log.group::<Before>(7).await.unwrap();
    store.save_vote(&Vote::new_committed(3, 1)).await.unwrap();
    store.blocking_append(entries()).await.unwrap();
    store.save_committed(Some(id(3, 1, 3))).await.unwrap();
    store.purge(id(3, 1, 0)).await.unwrap();
    drop((store, log));

    let mut before = seen_before(dir.path()).await;
    // Only under 0.9 does a newly opened store return its vote as not committed.
    assert_eq!(before[1]["committed"], false);
    before[1]["committed"] = json!(true);
    assert_eq!(before[0], json!(entries()[1..]));
    // In 0.10, the feature `single-term-leader` became a choice of type.
    let terms = json!(CommittedLeaderId::<u64>::new(1, 2)).is_u64();
    let mut after = match terms {
        true => continue_writing::<after::Terms>(dir.path(), &before).await,
        false => continue_writing::<after::Nodes>(dir.path(), &before).await,
    };
    assert_eq!(after[0].as_array().unwrap().len(), 4);
    assert_eq!(after[1]["leader_id"]["term"], 4);
    after[1]["committed"] = json!(false);
    assert_eq!(seen_before(dir.path()).await, after);
}
