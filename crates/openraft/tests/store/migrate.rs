//! A migration happens once, and a stale old store is never used again.

use std::assert_matches;
use std::path::Path;

use openraft::storage::RaftLogStorage as _;
use seawall::io::sim::{CrashStyle, FaultPlan, SimDisk};
use seawall_openraft::{Error, GroupStore, Log};
use tempfile::TempDir;

use crate::copy::{copy, open, other, read};
use crate::support::Nodes;
use crate::support::version::{Vote, append, entry, id};

struct Old {
    log: Log,
    store: GroupStore<Nodes>,
    dir: TempDir,
}

impl Old {
    async fn new() -> Old {
        let log = open(&SimDisk::new()).unwrap();
        Old { store: other(&log).await, log, dir: tempfile::tempdir().unwrap() }
    }

    async fn migrate(&mut self, to: &Log) -> Result<GroupStore<Nodes>, Error> {
        to.migrate_group(7, &mut self.store, self.dir.path()).await
    }
}

fn new_log() -> Log {
    open(&SimDisk::new()).unwrap()
}

#[tokio::test]
async fn an_unmounted_volume_is_not_taken_for_a_first_start() {
    let mut old = Old::new().await;
    let log = new_log();
    let mut store = old.migrate(&log).await.unwrap();
    drop(append(&log, &mut store, vec![entry(id(3, 5, 700), "only in the new log")]).await.unwrap());
    drop(store);

    // The empty mount point, and then the same with a group that other code created there.
    let empty = new_log();
    for _ in 0..2 {
        let refused = old.migrate(&empty).await.unwrap_err();
        assert_matches!(refused, Error::AlreadyMigrated { group: 7, .. });
        drop(empty.group::<Nodes>(7).await.unwrap());
    }
    let last = old.migrate(&log).await.unwrap().get_log_state().await.unwrap().last_log_id;
    assert_eq!(last, Some(id(3, 5, 700)));

    log.remove_group(7).await.unwrap();
    assert_matches!(old.migrate(&log).await, Err(Error::AlreadyMigrated { .. }));
}

#[tokio::test]
async fn a_migration_is_completed_after_a_power_loss_at_any_call() {
    let mut old = Old::new().await;
    let all = read(&mut old.store).await;
    for call in 0.. {
        old.dir = tempfile::tempdir().unwrap();
        let disk = SimDisk::new();
        let log = open(&disk).unwrap();
        disk.plan(FaultPlan::power_off_at(call));
        let migrated = old.migrate(&log).await.is_ok();
        let log = open(&disk.crash(CrashStyle::LoseAll)).unwrap();
        assert_eq!(read(&mut old.migrate(&log).await.unwrap()).await, all, "call {call}");
        if migrated {
            assert!(call > 5, "{call}");
            return;
        }
    }
}

#[tokio::test]
async fn a_group_that_was_copied_or_created_earlier_gets_its_record() {
    for copied in [true, false] {
        let mut old = Old::new().await;
        let log = new_log();
        match copied {
            true => drop(copy(&log, 7, &mut old.store).await.unwrap()),
            false => drop(log.group::<Nodes>(7).await.unwrap()),
        }
        assert_eq!(read(&mut old.migrate(&log).await.unwrap()).await, read(&mut old.store).await);
        assert_matches!(old.migrate(&new_log()).await, Err(Error::AlreadyMigrated { .. }));
    }
}

#[tokio::test]
async fn an_old_store_that_was_used_again_is_refused() {
    for (recorded, votes) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut old = Old::new().await;
        let log = new_log();
        match recorded {
            true => drop(old.migrate(&log).await.unwrap()),
            false => drop(copy(&log, 7, &mut old.store).await.unwrap()),
        }
        match votes {
            true => old.store.save_vote(&Vote::new(4, 5)).await.unwrap(),
            false => drop(append(&old.log, &mut old.store, vec![entry(id(3, 5, 700), "")]).await.unwrap()),
        }
        let refused = old.migrate(&log).await.unwrap_err();
        assert_matches!(refused, Error::SourceChanged { group: 7 });
    }
}

#[tokio::test]
async fn the_old_store_may_be_purged() {
    let mut old = Old::new().await;
    let log = new_log();
    let all = read(&mut old.migrate(&log).await.unwrap()).await;
    old.store.purge(id(3, 5, 900)).await.unwrap();
    assert_eq!(read(&mut old.migrate(&log).await.unwrap()).await, all);
}

#[tokio::test]
async fn an_unusable_record_stops_the_migration() {
    let mut old = Old::new().await;
    let log = new_log();
    let record = old.dir.path().join("seawall-migrated-group-7");
    let missing = old.dir.path().join("missing");
    let mut refusal = async |dir: &Path| {
        let refused = log.migrate_group::<Nodes, _>(7, &mut old.store, dir).await.unwrap_err();
        assert!(matches!(refused, Error::MigrationRecord { .. }) && log.groups().is_empty(), "{refused}");
        refused.to_string()
    };
    refusal(&missing).await;
    for (content, says) in [("", "EOF"), ("{\"version\":1}", "lacks"), ("{\"version\":2}", "newer version")] {
        std::fs::write(&record, content).unwrap();
        assert!(refusal(record.parent().unwrap()).await.contains(says));
    }
}
