//! Which groups the store refuses after a repair. `lost_data.rs` has the search over all losses.

use std::sync::Arc;

use seawall::Options;
use seawall::groups::repair::DropPlan;
use seawall::io::Disk;
use seawall::io::sim::SimDisk;
use seawall::repair::{Choice, Plan};
use seawall_openraft::{Error, Log};

use crate::copy::{copy, open, other};
use crate::support::Nodes;

/// A log with a corrupt entry in group 1, after group 3 and before group 2 was created.
async fn corrupt() -> SimDisk {
    let disk = SimDisk::new();
    let log = open(&disk).unwrap();
    drop(log.group::<Nodes>(3).await.unwrap());
    log.close().await.unwrap();
    let log = open(&disk).unwrap();
    drop(other(&log).await);
    log.close().await.unwrap();
    // The corrupt segment must have its footer.
    let log = open(&disk).unwrap();
    drop(copy(&log, 2, &mut log.group::<Nodes>(1).await.unwrap()).await.unwrap());
    log.close().await.unwrap();
    let disk = disk.kill();
    let view = seawall::LogView::open_on(&on(&disk)).unwrap();
    let corrupt = view.segments().iter().find_map(|segment| {
        let mut bytes = disk.contents(segment.file_name())?;
        let at = bytes.windows(12).position(|part| part == b"100100100100")?;
        bytes[at] ^= 1;
        Some((segment.file_name().to_owned(), bytes))
    });
    drop(view);
    let (name, bytes) = corrupt.unwrap();
    disk.put(&name, bytes);
    disk
}

fn on(disk: &SimDisk) -> Arc<dyn Disk> {
    Arc::new(disk.clone())
}

async fn is_refused(log: &Log, group: u64) -> bool {
    match log.group::<Nodes>(group).await {
        Ok(_) => false,
        Err(e @ Error::LostData { .. }) => {
            assert!(e.to_string().contains(&format!("--group {group} --restored --yes")), "{e}");
            true
        }
        Err(e) => panic!("{e}"),
    }
}

#[tokio::test]
async fn a_dropped_group_is_refused_until_the_operator_accepts_the_loss() {
    let disk = corrupt().await;
    DropPlan::of(&on(&disk), &Options::new().threads(false)).unwrap().apply(None).unwrap();
    let log = open(&disk).unwrap();
    assert!(is_refused(&log, 1).await);
    assert!(!is_refused(&log, 2).await);
    assert_eq!(log.group_log().unmark(|_| true).unwrap(), [1]);
    assert!(!is_refused(&log, 1).await);
}

#[tokio::test]
async fn the_groups_that_a_truncation_shortens_or_discards_are_refused() {
    let disk = corrupt().await;
    Plan::of(&on(&disk), Choice::Cut).unwrap().apply(None).unwrap();
    let log = open(&disk).unwrap();
    assert_eq!(log.groups(), [3]);
    // While the group that is left is marked, so is any new one.
    assert!(is_refused(&log, 3).await && is_refused(&log, 5).await);
    log.group_log().unmark(|group| group == 3).unwrap();
    for group in [1, 2, 4] {
        assert_eq!(is_refused(&log, group).await, group != 4, "group {group}");
    }
}
