//! Only a declared first start creates a log or a group.

use std::assert_matches;

use openraft::storage::RaftLogStorage as _;
use seawall::Options;
use seawall_openraft::{Error, Log, LogOptions};

use crate::support::Nodes;
use crate::support::version::{Vote, id};

fn of_node(id: u64) -> LogOptions {
    LogOptions::new().node_id(id)
}

#[tokio::test]
async fn a_missing_log_is_refused() {
    let mount_point = tempfile::tempdir().unwrap();
    let missing = mount_point.path().join("missing");
    for dir in [mount_point.path(), &missing] {
        for opened in [Log::open(dir), of_node(1).open_async(dir).await] {
            let refused = opened.unwrap_err();
            assert_matches!(refused, Error::NoLog { .. });
            assert!(refused.to_string().contains("`LogOptions::first_start`"), "{refused}");
        }
    }
    assert!(!missing.exists());
}

#[tokio::test]
async fn a_missing_group_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    // The second round repeats the first start.
    for group in [1, 2] {
        let log = of_node(1).first_start(true).open(&dir).unwrap();
        log.group::<Nodes>(group).await.unwrap();
        log.close().await.unwrap();
    }
    let log = of_node(1).open(&dir).unwrap();
    log.group::<Nodes>(1).await.unwrap();
    log.first_start().group::<Nodes>(3).await.unwrap();
    assert_matches!(log.group::<Nodes>(4).await, Err(Error::NoGroup { group: 4 }));
    assert_matches!(log.group_blocking::<Nodes>(4), Err(Error::NoGroup { group: 4 }));
    assert_eq!(log.groups(), [1, 2, 3]);
}

#[tokio::test]
async fn the_option_of_the_underlying_log_declares_a_first_start_too() {
    let dir = tempfile::tempdir().unwrap();
    let log = of_node(1).wal(Options::new().create_if_missing(true)).open(&dir).unwrap();
    log.group::<Nodes>(1).await.unwrap();
}

#[tokio::test]
async fn a_first_start_is_refused_once_a_group_has_voted_or_committed() {
    for has_voted in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let log = of_node(1).first_start(true).open(&dir).unwrap();
        log.group::<Nodes>(1).await.unwrap();
        let mut store = log.group::<Nodes>(2).await.unwrap();
        if has_voted {
            store.save_vote(&Vote::new(1, 3)).await.unwrap();
        } else {
            store.save_committed(Some(id(1, 3, 0))).await.unwrap();
        }
        log.close().await.unwrap();

        for declared in [of_node(1).first_start(true), of_node(1).wal(Options::new().create_if_missing(true))]
        {
            let refused = declared.open(&dir).unwrap_err();
            assert!(matches!(refused, Error::NotFirstStart { group: 2, .. }), "{refused}");
        }
        of_node(1).open(&dir).unwrap().first_start().group::<Nodes>(3).await.unwrap();
    }
}

#[test]
fn a_new_log_belongs_to_its_node() {
    let dir = tempfile::tempdir().unwrap();
    assert_matches!(LogOptions::new().first_start(true).open(&dir), Err(Error::NoNodeId));
    drop(of_node(3).first_start(true).open(&dir).unwrap());
    let refused = of_node(2).open(&dir).unwrap_err();
    assert!(refused.to_string().contains("belongs to owner 3"), "{refused}");
}
