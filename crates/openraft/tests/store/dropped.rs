//! A group that a repair has dropped with its vote cannot be created again.

use std::sync::Arc;

use seawall::Options;
use seawall::groups::repair::DropPlan;
use seawall::io::Disk;
use seawall::io::sim::SimDisk;
use seawall_openraft::Error;

use crate::copy::{open, other};
use crate::support::Nodes;

#[tokio::test]
async fn a_dropped_group_gets_no_new_store() {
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

    let log = open(&disk).unwrap();
    let refused = log.group::<Nodes>(1).await.unwrap_err();
    let Error::Dropped { group: 1, mark } = refused else { panic!("{refused}") };
    assert!(!log.groups().contains(&1));
    drop(log.group::<Nodes>(3).await.unwrap());
    log.close().await.unwrap();

    // The way out that the error names.
    let disk = disk.kill();
    disk.remove(mark.file_name().unwrap().to_str().unwrap()).unwrap();
    open(&disk).unwrap().group::<Nodes>(1).await.unwrap();
}
