//! A group that a repair has dropped with its vote cannot be created again.

use std::sync::Arc;

use seawall::Options;
use seawall::groups::repair::DropPlan;
use seawall::io::Disk;
use seawall::io::sim::SimDisk;
use seawall::repair::{Choice, Plan};
use seawall_openraft::Error;

use crate::copy::{open, other};
use crate::support::Nodes;

#[tokio::test]
async fn a_dropped_group_gets_no_new_store() {
    for is_cut in [false, true] {
        let disk = SimDisk::new();
        let log = open(&disk).unwrap();
        // A truncation must have an intact block to keep.
        drop(log.group::<Nodes>(0).await.unwrap());
        log.sync().await.unwrap();
        drop(other(&log).await);
        log.close().await.unwrap();
        // The corrupt segment must have its footer.
        let log = open(&disk).unwrap();
        drop(log.copy_group::<Nodes, _>(2, &mut log.group::<Nodes>(1).await.unwrap()).await.unwrap());
        log.close().await.unwrap();
        let disk = disk.kill();
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let first = seawall::LogView::open_on(&shared).unwrap().segments()[0].file_name().to_owned();
        let corrupt = disk.files().into_iter().filter(|name| *name >= first).find_map(|name| {
            let mut bytes = disk.contents(&name)?;
            let at = bytes.windows(12).position(|part| part == b"100100100100")?;
            bytes[at] ^= 1;
            Some((name, bytes))
        });
        let (name, bytes) = corrupt.unwrap();
        disk.put(&name, bytes);
        let dropped = if is_cut {
            Plan::of(&shared, Choice::Cut).unwrap().apply(None).unwrap();
            2
        } else {
            DropPlan::of(&shared, &Options::new().threads(false)).unwrap().apply(None).unwrap();
            1
        };

        let log = open(&disk).unwrap();
        let refused = log.group::<Nodes>(dropped).await.unwrap_err();
        let Error::Dropped { group, mark } = refused else { panic!("{refused}") };
        assert_eq!(group, dropped);
        assert!(!log.groups().contains(&dropped));
        assert_eq!(log.group::<Nodes>(3).await.is_err(), is_cut);
        log.close().await.unwrap();

        // The way out that the error names.
        let disk = disk.kill();
        disk.remove(mark.file_name().unwrap().to_str().unwrap()).unwrap();
        open(&disk).unwrap().group::<Nodes>(dropped).await.unwrap();
    }
}
