//! The parts of openraft's log store contract that its own test suite does not cover.

use std::assert_matches;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::TryStreamExt as _;
use openraft::entry::RaftEntry as _;
use openraft::impls::leader_id_adv::LeaderId;
use openraft::storage::{
    IOFlushed, LogState, RaftLogReader as _, RaftLogStorage as _, RaftLogStorageExt as _,
};
use openraft::type_config::TypeConfigExt as _;
use openraft::type_config::alias::{EntryOf, LogIdOf, VoteOf};
use openraft::{LogId, Vote};
use seawall::Options;
use seawall::groups::GroupLog;
use seawall_openraft::{Codec, Error, GroupStore, Log, LogOptions, MessagePack};

use crate::support::any_start::AnyStart as _;
use crate::support::{Nodes, Terms};

type Entry = EntryOf<Nodes>;
type Id = LogIdOf<Nodes>;

fn id(term: u64, node_id: u64, index: u64) -> Id {
    LogId::new(LeaderId { term, node_id }, index)
}

fn entry(term: u64, node: u64, index: u64, bytes: usize) -> Entry {
    Entry::new_normal(id(term, node, index), "x".repeat(bytes))
}

/// Entries of one leader.
fn entries(range: std::ops::Range<u64>, bytes: usize) -> Vec<Entry> {
    range.map(|index| entry(1, 1, index, bytes)).collect()
}

fn small() -> LogOptions {
    LogOptions::new()
        .durable_state_machines(true)
        .node_id(1)
        .wal(Options::new().segment_size(64 << 10))
        .purge_in_background(64 << 10)
}

async fn state(store: &mut GroupStore<Nodes>) -> (Option<Id>, Option<Id>) {
    let LogState { last_purged_log_id, last_log_id } = store.get_log_state().await.unwrap();
    (last_purged_log_id, last_log_id)
}

async fn indexes(store: &mut GroupStore<Nodes>) -> Vec<u64> {
    let read = store.get_log_reader().await.try_get_log_entries(..).await.unwrap();
    read.iter().map(|entry| entry.index()).collect()
}

fn reason(e: &std::io::Error) -> &Error {
    e.get_ref().unwrap().downcast_ref().unwrap()
}

#[tokio::test]
async fn log_ids_and_votes_round_trip() {
    let dir = tempfile::tempdir().unwrap();
    let log = LogOptions::new()
        .durable_state_machines(true)
        .first_start(true)
        .node_id(1)
        .open_async(dir.path())
        .await
        .unwrap();
    let mut store = log.group::<Nodes>(1).await.unwrap();
    // Two successive leaders in one term.
    store.blocking_append([entry(3, 8, 0, 1), entry(3, 9, 1, 1), entry(3, 9, 2, 1)]).await.unwrap();
    store.purge(id(3, 8, 0)).await.unwrap();
    store.save_committed(Some(id(3, 9, 1))).await.unwrap();
    store.save_vote(&Vote::new(3, 9)).await.unwrap();
    store.save_vote(&Vote::new_committed(3, 9)).await.unwrap();
    drop((store, log));

    let log = LogOptions::new().durable_state_machines(true).open_async(dir.path()).await.unwrap();
    let mut store = log.group::<Nodes>(1).await.unwrap();
    assert_eq!(state(&mut store).await, (Some(id(3, 8, 0)), Some(id(3, 9, 2))));
    assert_eq!(store.read_committed().await.unwrap(), Some(id(3, 9, 1)));
    assert_eq!(store.get_log_reader().await.read_vote().await.unwrap(), Some(Vote::new_committed(3, 9)));
    // Purge beyond the end: only the last purged log id remains.
    store.purge(id(4, 7, 10)).await.unwrap();
    store.save_committed(None).await.unwrap();
    store.save_vote(&Vote::new(5, 1)).await.unwrap();
    drop((store, log));

    let log = LogOptions::new().durable_state_machines(true).open_async(dir.path()).await.unwrap();
    let mut store = log.group::<Nodes>(1).await.unwrap();
    assert_eq!(state(&mut store).await, (Some(id(4, 7, 10)), Some(id(4, 7, 10))));
    assert_eq!(store.read_committed().await.unwrap(), None);
    store.blocking_append([entry(5, 1, 11, 1)]).await.unwrap();
    assert_eq!(state(&mut store).await, (Some(id(4, 7, 10)), Some(id(5, 1, 11))));
}

#[tokio::test]
async fn a_vote_never_regresses() {
    let dir = tempfile::tempdir().unwrap();
    let log = LogOptions::new().first_start(true).node_id(1).open(dir.path()).unwrap();
    let mut nodes = log.group::<Nodes>(1).await.unwrap();
    nodes.save_vote(&Vote::new_committed(2, 5)).await.unwrap();
    for lower in [Vote::new(1, 9), Vote::new(2, 4), Vote::new(2, 5)] {
        let refused = nodes.save_vote(&lower).await.unwrap_err();
        assert!(matches!(reason(&refused), Error::VoteFalls { group: 1, .. }), "{refused}");
    }
    nodes.save_vote(&Vote::new(2, 6)).await.unwrap();

    // With one leader per term, candidates are incomparable: only one vote per term, until a leader
    // is elected.
    let mut terms = log.group::<Terms>(2).await.unwrap();
    terms.save_vote(&VoteOf::<Terms>::new(2, 5)).await.unwrap();
    terms.save_vote(&VoteOf::<Terms>::new(2, 6)).await.unwrap_err();
    terms.save_vote(&VoteOf::<Terms>::new_committed(2, 6)).await.unwrap();
    terms.save_vote(&VoteOf::<Terms>::new(3, 1)).await.unwrap();
}

#[tokio::test]
async fn truncating_with_and_without_replacement() {
    let dir = tempfile::tempdir().unwrap();
    let log =
        LogOptions::new().durable_state_machines(true).first_start(true).node_id(1).open(dir.path()).unwrap();
    let mut store = log.group::<Nodes>(1).await.unwrap();
    store.blocking_append(entries(0..10, 1)).await.unwrap();
    store.truncate_after(Some(id(1, 1, 6))).await.unwrap();
    assert_eq!((state(&mut store).await.1, indexes(&mut store).await.len()), (Some(id(1, 1, 6)), 7));
    // openraft truncates before it overwrites, but the store must also handle an overwrite alone.
    store.blocking_append([entry(2, 2, 4, 1), entry(2, 2, 5, 1)]).await.unwrap();
    assert_eq!((state(&mut store).await.1, indexes(&mut store).await.len()), (Some(id(2, 2, 5)), 6));
    store.purge(id(1, 1, 2)).await.unwrap();
    store.truncate_after(None).await.unwrap();
    assert_eq!(state(&mut store).await, (Some(id(1, 1, 2)), Some(id(1, 1, 2))));
    store.blocking_append([entry(3, 1, 3, 1)]).await.unwrap();
    assert_eq!(indexes(&mut store).await, [3]);
}

#[tokio::test]
async fn gaps_are_rejected_and_reported_to_the_callback() {
    let dir = tempfile::tempdir().unwrap();
    let log =
        LogOptions::new().durable_state_machines(true).first_start(true).node_id(1).open(dir.path()).unwrap();
    let mut store = log.group::<Nodes>(1).await.unwrap();
    store.blocking_append(entries(0..3, 1)).await.unwrap();
    for hole in [vec![entry(1, 1, 4, 1)], vec![entry(1, 1, 3, 1), entry(1, 1, 5, 1)]] {
        let (send, receive) = Nodes::oneshot();
        let refused = store.append(hole, IOFlushed::signal(send)).await.unwrap_err();
        assert!(matches!(reason(&refused), Error::Log(_)), "{refused}");
        assert_eq!(receive.await.unwrap().unwrap_err().to_string(), refused.to_string());
    }
    store.purge(id(1, 1, 2)).await.unwrap();
    assert!(store.blocking_append([entry(1, 1, 4, 1)]).await.is_err(), "after the last purged one comes 3");
    store.blocking_append([entry(1, 1, 3, 1)]).await.unwrap();
    // Purged entries stay purged.
    store.blocking_append(entries(1..5, 1)).await.unwrap();
    assert_eq!(indexes(&mut store).await, [3, 4]);
}

/// One append spans several segments, and is acknowledged once.
#[tokio::test]
async fn an_append_may_be_larger_than_a_segment() {
    let dir = tempfile::tempdir().unwrap();
    let log = small().open_or_create(dir.path()).unwrap();
    let mut store = log.group::<Nodes>(1).await.unwrap();
    let large: Vec<Entry> = (0..40).map(|index| entry(1, 1, index, 3000 + index as usize * 50)).collect();
    let (send, receive) = Nodes::oneshot();
    store.append(large.clone(), IOFlushed::signal(send)).await.unwrap();
    assert_eq!(indexes(&mut store).await.len(), 40, "readable at once");
    receive.await.unwrap().unwrap();
    assert!(log.group_log().wal().segments().len() > 2);
    assert_eq!(log.group_log().group(1).unwrap().durable_end().unwrap(), 40);
    drop((store, log));

    let log = small().open_or_create(dir.path()).unwrap();
    let mut reader = log.group::<Nodes>(1).await.unwrap().get_log_reader().await;
    assert_eq!(reader.try_get_log_entries(0..40).await.unwrap(), large);
}

#[tokio::test]
async fn an_oversized_entry_is_rejected_without_affecting_other_groups() {
    let dir = tempfile::tempdir().unwrap();
    let log = small().open_or_create(dir.path()).unwrap();
    let mut one = log.group::<Nodes>(1).await.unwrap();
    let mut other = log.group::<Nodes>(2).await.unwrap();
    assert!(one.blocking_append(entries(0..1, 100 << 10)).await.is_err());
    other.blocking_append(entries(0..1, 10 << 10)).await.unwrap();
    one.blocking_append(entries(0..1, 10)).await.unwrap();
}

#[tokio::test]
async fn reads_are_limited_by_bytes() {
    let dir = tempfile::tempdir().unwrap();
    let log = small().max_read_size(10_000).open_or_create(dir.path()).unwrap();
    let mut store = log.group::<Nodes>(1).await.unwrap();
    store.blocking_append(entries(0..100, 1000)).await.unwrap();
    store.blocking_append(entries(100..101, 20_000)).await.unwrap();
    let mut reader = store.get_log_reader().await;
    let some = reader.limited_get_log_entries(20, 100).await.unwrap();
    assert!((5..10).contains(&some.len()) && some[0].index() == 20, "{}", some.len());
    assert_eq!(reader.limited_get_log_entries(100, 101).await.unwrap().len(), 1, "at least one");
    // The stream for a state machine returns all entries, in chunks.
    store.purge(id(1, 1, 9)).await.unwrap();
    let all: Vec<Entry> = reader.entries_stream(5..200).await.try_collect().await.unwrap();
    assert!(all.iter().map(|entry| entry.index()).eq(10..101));
    // openraft tolerates purged entries only at the beginning of a range.
    for (start, purged) in [(10, 49), (50, 100)] {
        let mut stream = std::pin::pin!(reader.entries_stream(start..101).await);
        stream.try_next().await.unwrap();
        store.purge(id(1, 1, purged)).await.unwrap();
        let rest = stream.map_ok(|entry| entry.index()).try_collect::<Vec<_>>().await;
        assert!(rest.is_err(), "{rest:?}");
    }
}

#[tokio::test]
async fn a_group_has_one_store_one_codec_and_one_node() {
    enum Json {}
    impl Codec for Json {
        const NAME: &'static str = "json";
        fn encode<T: serde::Serialize>(value: &T, to: &mut Vec<u8>) -> std::io::Result<()> {
            Ok(serde_json::to_writer(to, value)?)
        }
        fn decode<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> std::io::Result<T> {
            Ok(serde_json::from_slice(bytes)?)
        }
    }

    let dir = tempfile::tempdir().unwrap();
    let log = LogOptions::new().first_start(true).node_id(0).open(dir.path()).unwrap();
    let store = log.group::<Nodes>(1).await.unwrap();
    assert_matches!(log.group::<Nodes>(1).await, Err(Error::InUse { group: 1 }));
    assert_matches!(log.remove_group(1).await, Err(Error::InUse { group: 1 }));
    drop(store);
    let refused = log.group_with_codec::<Nodes, Json>(1).await.unwrap_err();
    assert_matches!(refused, Error::OtherCodec { group: 1, .. });
    log.remove_group(1).await.unwrap();
    let mut store = log.group_with_codec::<Nodes, Json>(1).await.unwrap();
    store.blocking_append(entries(0..3, 1)).await.unwrap();
    assert_eq!(store.get_log_reader().await.try_get_log_entries(..).await.unwrap(), entries(0..3, 1));
    let below: &GroupLog = log.group_log();
    below.create_group(2, None).unwrap();
    assert_matches!(log.group::<Nodes>(2).await, Err(Error::NotOpenraft { group: 2 }));
    assert_eq!(log.groups(), [1, 2]);
    drop(store);
    log.close().await.unwrap();

    let other = LogOptions::new().first_start(true).node_id(1).open(dir.path()).unwrap_err();
    assert!(other.to_string().contains("owner") || other.to_string().contains("belongs"), "{other}");
    Log::open(dir.path()).unwrap();
}

/// One group is idle from the start, and another is purged as it grows. The idle group must not pin
/// old segments.
#[tokio::test]
async fn an_idle_group_does_not_pin_segments() {
    let dir = tempfile::tempdir().unwrap();
    let log = small().open_or_create(dir.path()).unwrap();
    let mut idle = log.group::<Nodes>(1).await.unwrap();
    idle.save_vote(&Vote::new(1, 1)).await.unwrap();
    idle.blocking_append(entries(0..3, 100)).await.unwrap();
    let mut busy = log.group::<Nodes>(2).await.unwrap();
    for first in (0..4000).step_by(20) {
        busy.blocking_append(entries(first..first + 20, 1000)).await.unwrap();
        busy.purge(id(1, 1, first + 10)).await.unwrap();
    }
    let files = || -> u64 {
        log.group_log()
            .wal()
            .segments()
            .iter()
            .map(|segment| segment.end_lsn.get() - segment.first_lsn.get())
            .sum()
    };
    let live = log.group_log().space().unwrap().live_bytes;
    for _ in 0..3000 {
        if files() <= 2 * live + 3 * (64 << 10) {
            break;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert!(files() <= 2 * live + 3 * (64 << 10), "{} bytes for {live}", files());
    assert_eq!(indexes(&mut idle).await, [0, 1, 2]);
}

/// The tail is overwritten repeatedly, each time by one leader, and no read may mix two leaders'
/// entries. With more threads than cores, some are preempted in the middle of a read.
#[tokio::test(flavor = "multi_thread", worker_threads = 12)]
async fn reads_are_atomic_during_truncation() {
    let dir = tempfile::tempdir().unwrap();
    let log = LogOptions::new().first_start(true).node_id(1).open(dir.path()).unwrap();
    let mut store = log.group::<Nodes>(1).await.unwrap();
    store.blocking_append(entries(0..1, 1)).await.unwrap();
    let ended = Arc::new(AtomicBool::new(false));
    let mut readers = Vec::new();
    for _ in 0..10 {
        let mut reader = store.get_log_reader().await;
        let ended = Arc::clone(&ended);
        readers.push(tokio::spawn(async move {
            while !ended.load(Ordering::Relaxed) {
                let read = reader.try_get_log_entries(1..600).await.unwrap();
                let leaders: BTreeSet<u64> =
                    read.iter().map(|entry| entry.log_id().leader_id.node_id).collect();
                assert!(leaders.len() <= 1, "{leaders:?}");
            }
        }));
    }
    for leader in 0..100 {
        store.truncate_after(Some(id(1, 1, 0))).await.unwrap();
        let new: Vec<Entry> = (1..600).map(|index| entry(1, leader, index, 1)).collect();
        store.append(new, IOFlushed::noop()).await.unwrap();
    }
    ended.store(true, Ordering::Relaxed);
    for reader in readers {
        reader.await.unwrap();
    }
}

/// The background purge would otherwise free all of another application's records.
#[test]
fn another_programs_log_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let wal = seawall::Wal::open(dir.path()).unwrap();
    wal.append(b"another program's").unwrap();
    wal.close().unwrap();
    let refused = LogOptions::new().first_start(true).node_id(1).open(dir.path()).unwrap_err();
    assert_matches!(refused, Error::Log(seawall::groups::Error::NotGroups { .. }));
}

#[tokio::test]
async fn clones_share_one_store() {
    let dir = tempfile::tempdir().unwrap();
    let log = LogOptions::new().first_start(true).node_id(1).open(dir.path()).unwrap();
    let mut store = log.group_blocking::<Nodes>(1).unwrap();
    let mut clone = store.clone();
    store.blocking_append(entries(0..2, 1)).await.unwrap();
    clone.blocking_append(entries(2..3, 1)).await.unwrap();
    assert_eq!(indexes(&mut store).await, [0, 1, 2]);
    drop(store);
    assert_matches!(log.group_blocking::<Nodes>(1), Err(Error::InUse { group: 1 }));
    drop(clone);
    assert_eq!(indexes(&mut log.group_blocking(1).unwrap()).await, [0, 1, 2]);
}

#[tokio::test]
async fn an_entry_is_acknowledged_only_if_it_decodes() {
    #[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize)]
    #[serde(tag = "kind")]
    enum Command {
        Join {
            at: std::net::SocketAddr,
        },
        #[serde(skip_deserializing)]
        Unreadable,
    }
    impl std::fmt::Display for Command {
        fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            write!(f, "{self:?}")
        }
    }
    openraft::declare_raft_types!(Commands: D = Command, R = ());

    let dir = tempfile::tempdir().unwrap();
    let mut store = LogOptions::new()
        .first_start(true)
        .node_id(1)
        .open(dir.path())
        .unwrap()
        .group::<Commands>(1)
        .await
        .unwrap();
    let entry = |index, command| EntryOf::<Commands>::new_normal(id(1, 1, index), command);
    let join = entry(0, Command::Join { at: ([127, 0, 0, 1], 80).into() });
    store.blocking_append([join.clone()]).await.unwrap();
    let rejected = store.append([entry(1, Command::Unreadable)], IOFlushed::noop()).await.unwrap_err();
    assert!(matches!(reason(&rejected), Error::Codec { group: 1, .. }), "{rejected}");
    drop(store);
    let mut store = LogOptions::new()
        .first_start(true)
        .node_id(1)
        .open(dir.path())
        .unwrap()
        .group::<Commands>(1)
        .await
        .unwrap();
    assert_eq!(store.get_log_reader().await.try_get_log_entries(..).await.unwrap(), [join]);
}

/// The default codec, except that it must never be asked to encode an entry that is too large.
enum Watched {}

impl Codec for Watched {
    const NAME: &'static str = "watched";

    fn encode<T: serde::Serialize>(value: &T, to: &mut Vec<u8>) -> std::io::Result<()> {
        MessagePack::encode(value, to).inspect(|()| assert!(to.len() < 1000, "it was encoded"))
    }

    fn decode<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> std::io::Result<T> {
        MessagePack::decode(bytes)
    }

    fn length_above<T: serde::Serialize>(value: &T, max: u64) -> Option<u64> {
        MessagePack::length_above(value, max)
    }
}

#[tokio::test]
async fn an_oversized_entry_is_refused_without_being_encoded() {
    let dir = tempfile::tempdir().unwrap();
    let log = LogOptions::new()
        .first_start(true)
        .node_id(1)
        .wal(Options::new().max_record_size(1000))
        .open(dir.path())
        .unwrap();
    let mut store = log.group_with_codec::<Nodes, Watched>(1).await.unwrap();
    let error = store.append([entry(1, 1, 0, 1000)], IOFlushed::noop()).await.unwrap_err();
    assert!(error.to_string().contains("exceeds the limit of 1000"), "{error}");
    store.blocking_append([entry(1, 1, 0, 800)]).await.unwrap();
}
