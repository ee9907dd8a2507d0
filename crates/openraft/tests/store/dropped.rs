//! A group that a repair has dropped with its vote casts no second one.

use std::sync::Arc;

use openraft::storage::RaftLogStorage as _;
use seawall::Options;
use seawall::groups::repair::DropPlan;
use seawall::io::Disk;
use seawall::io::sim::SimDisk;
use seawall_openraft::{Log, LogOptions};

use crate::copy::{open, other};
use crate::support::Nodes;
use crate::support::version::{Vote, append, entry, id, read_vote};

/// A log in which a repair has dropped group 1.
async fn with_dropped_group() -> SimDisk {
    let disk = SimDisk::new();
    let log = open(&disk).unwrap();
    drop(other(&log).await);
    log.close().await.unwrap();
    // The corrupt segment must have its footer.
    let log = open(&disk).unwrap();
    drop(log.copy_group::<Nodes, _>(2, &mut log.group::<Nodes>(1).await.unwrap()).await.unwrap());
    log.close().await.unwrap();
    let disk = disk.kill();
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let view = seawall::LogView::open_on(&shared).unwrap();
    let corrupt = view.segments().iter().find_map(|segment| {
        let mut bytes = disk.contents(segment.file_name())?;
        let at = bytes.windows(12).position(|part| part == b"100100100100")?;
        bytes[at] ^= 1;
        Some((segment.file_name().to_owned(), bytes))
    });
    drop(view);
    let (name, bytes) = corrupt.unwrap();
    disk.put(&name, bytes);
    DropPlan::of(&shared, &Options::new().threads(false)).unwrap().apply(None).unwrap();
    disk
}

/// Whether the store of group 1 accepts the last of these votes, after the earlier ones.
async fn saves(log: Log, is_founder: bool, votes: &[Vote]) -> bool {
    let mut store = log.group::<Nodes>(1).await.unwrap();
    if is_founder {
        drop(append(&log, &mut store, vec![entry(id(0, 0, 0), "members".to_owned())]).await.unwrap());
    }
    let (last, earlier) = votes.split_last().unwrap();
    for vote in earlier {
        store.save_vote(vote).await.unwrap();
    }
    let Err(refused) = store.save_vote(last).await else { return true };
    assert!(refused.to_string().contains("a repair has dropped it"), "{refused}");
    assert_eq!(read_vote(&mut store).await.unwrap().as_ref(), earlier.last());
    false
}

#[tokio::test]
async fn a_dropped_group_grants_no_vote_before_it_has_had_a_leader() {
    let disk = with_dropped_group().await;
    let log = || open(&disk.kill()).unwrap();
    assert!(!saves(log(), false, &[Vote::new(1, 2)]).await);
    assert!(!saves(log(), false, &[Vote::new(3, 2)]).await);
    // The application initializes its node at every start.
    assert!(!saves(log(), true, &[Vote::new(3, 2)]).await);
    assert!(!saves(log(), true, &[Vote::new(1, 1), Vote::new(2, 1), Vote::new(3, 2)]).await);
    log().group::<Nodes>(3).await.unwrap().save_vote(&Vote::new(3, 2)).await.unwrap();

    // The way out that the error names.
    let disk = disk.kill();
    disk.remove("dropped-group-1.term-0.commit-0.members").unwrap();
    assert!(saves(open(&disk).unwrap(), false, &[Vote::new(3, 2)]).await);
}

#[tokio::test]
async fn an_only_voter_and_a_new_member_start_afresh() {
    let disk = with_dropped_group().await;
    let log = || open(&disk.kill()).unwrap();
    let log_of_node_1 = || {
        let options = Options::new().threads(false).mmap(false);
        LogOptions::new().wal(options).node_id(1).open_on(Arc::new(disk.kill())).unwrap()
    };
    let alone = [Vote::new(1, 1), Vote::new_committed(1, 1), Vote::new(2, 2)];
    assert!(saves(log(), true, &alone).await);
    assert!(saves(log_of_node_1(), true, &alone).await);

    let following = [Vote::new_committed(3, 5), Vote::new(4, 2)];
    assert!(saves(log(), false, &following).await);
    assert!(!saves(log_of_node_1(), false, &following[..1]).await);
}
