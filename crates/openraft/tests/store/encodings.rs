//! Commands that plain MessagePack cannot round-trip, and stored snapshots, survive a restart and
//! stay readable in later versions.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use openraft::entry::RaftEntry as _;
use openraft::impls::leader_id_adv::LeaderId;
use openraft::storage::{
    RaftLogReader as _, RaftLogStorage as _, RaftLogStorageExt as _, RaftSnapshotBuilder as _,
    RaftStateMachine as _,
};
use openraft::type_config::alias::{EntryOf, LogIdOf};
use openraft::{LogId, Vote};
use seawall::Options;
use seawall_openraft::{Log, LogOptions};
use seawall_test_support::golden::{self as golden, files_in};
use serde::{Deserialize, Serialize};

use crate::support::Machine;
use crate::support::any_start::AnyStart as _;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "kind")]
pub enum Command {
    Put {
        key: String,
    },
    Join {
        at: SocketAddr,
    },
    Hosts {
        #[serde(flatten)]
        hosts: BTreeMap<String, IpAddr>,
    },
    Store {
        value: Value,
    },
    Lossy {
        #[serde(rename(serialize = "a", deserialize = "b"))]
        field: u8,
    },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Value {
    Ip(IpAddr),
    Text(String),
    Bytes(serde_bytes::ByteBuf),
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

openraft::declare_raft_types!(pub Types: D = Command, R = String);

fn commands() -> Vec<Command> {
    let at: SocketAddr = "10.0.0.1:7001".parse().unwrap();
    vec![
        Command::Put { key: "k".into() },
        Command::Join { at },
        Command::Hosts { hosts: [("a".into(), "::1".parse().unwrap())].into() },
        Command::Store { value: Value::Ip(at.ip()) },
        Command::Store { value: Value::Bytes(b"ab".to_vec().into()) },
    ]
}

fn id(index: u64) -> LogIdOf<Types> {
    LogId::new(LeaderId { term: 1, node_id: 1 }, index)
}

fn open(dir: &Path) -> Log {
    LogOptions::new().node_id(1).wal(Options::new().segment_size(32 << 10)).open_or_create(dir).unwrap()
}

/// A state whose snapshot takes several chunks.
fn state() -> Vec<String> {
    (0..100).map(|n| format!("{n} {}", "x".repeat(100))).collect()
}

/// Writes a snapshot at index 9 that replaces an earlier one, and then the commands.
async fn write(dir: &Path) {
    let log = open(dir);
    let mut store = log.group::<Types>(1).await.unwrap();
    let mut machine = store.durable_snapshots(Machine::<Types>::default()).await.unwrap();
    for (index, state) in [(4, Vec::new()), (9, state())] {
        machine.inner().set_applied(id(index));
        machine.inner().set_data(state);
        machine.get_snapshot_builder().await.build_snapshot().await.unwrap();
    }
    store.purge(id(9)).await.unwrap();
    let entries =
        (10..).zip(commands()).map(|(index, command)| EntryOf::<Types>::new_normal(id(index), command));
    store.blocking_append(entries.collect::<Vec<_>>()).await.unwrap();
    store.save_vote(&Vote::new_committed(1, 1)).await.unwrap();
    drop((store, machine));
    log.close().await.unwrap();
}

async fn check(dir: &Path) {
    let log = open(dir);
    let mut store = log.group::<Types>(1).await.unwrap();
    let read = store.get_log_reader().await.try_get_log_entries(..).await.unwrap();
    let written =
        (10..).zip(commands()).map(|(index, command)| EntryOf::<Types>::new_normal(id(index), command));
    assert_eq!(format!("{read:?}"), format!("{:?}", written.collect::<Vec<_>>()));
    let machine = store.durable_snapshots(Machine::<Types>::default()).await.unwrap();
    assert!(machine.inner().applied() == Some(id(9)) && machine.inner().data() == state());

    let records = log.group_log().wal().iter().map(Result::unwrap);
    let entries = records.filter(|record| record.label().is_some_and(|label| label.stream == 1));
    let escaped = entries.filter_map(|record| record.payload().strip_prefix(&[0xc1]).map(|rest| rest[0]));
    assert_eq!(escaped.collect::<BTreeSet<u8>>(), [1, 2].into(), "the log lacks a form of the encoding");
}

#[tokio::test]
async fn commands_and_the_snapshot_are_read_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path()).await;
    check(dir.path()).await;
}

#[tokio::test]
async fn an_entry_that_would_not_decode_is_not_acknowledged() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = open(dir.path()).group::<Types>(1).await.unwrap();
    let refused =
        store.blocking_append([EntryOf::<Types>::new_normal(id(0), Command::Lossy { field: 1 })]).await;
    assert!(refused.unwrap_err().to_string().contains("does not decode"));
    assert_eq!(store.get_log_state().await.unwrap().last_log_id, None);
}

#[tokio::test]
async fn golden_logs_keep_their_commands_and_their_snapshot() {
    for name in golden::logs_of("encodings") {
        check(golden::copy_of(&name).path()).await;
    }
}

#[tokio::test]
#[ignore = "writes the golden log of a new format version; never changes those of a released one"]
async fn write_golden_log() {
    let name = golden::name("encodings", "closed");
    let dir = tempfile::tempdir().unwrap();
    if !golden::is_there(&name) {
        write(dir.path()).await;
        golden::write(&name, &files_in(dir.path()), None);
    }
}
