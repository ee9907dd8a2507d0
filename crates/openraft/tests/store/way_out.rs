//! A full disk always has a way out: the search of `seawall_test_support::way_out` on the log
//! store, and one case that openraft itself drives.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use openraft::storage::{RaftLogStorage as _, RaftSnapshotBuilder as _, RaftStateMachine as _};
use openraft::{Config, SnapshotPolicy};
use seawall::Options;
use seawall::groups::Space;
use seawall::io::Disk;
use seawall::io::sim::{Rng, SimDisk};
use seawall_openraft::{DurableSnapshots, GroupStore, Log, LogOptions};
use seawall_test_support::search::seeds;
use seawall_test_support::way_out::{
    Application, Layer, Opened, Refused, drop_one_by_one, pick, refused, run_seed,
};
use tokio::runtime::Runtime;

use crate::support::Nodes;
use crate::support::any_start::AnyStart as _;
use crate::support::network::{Member, Network};
use crate::support::version::{StateMachine, append, entry, id};

/// Where the state machines keep their snapshots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Snapshots {
    InDatabase,
    InLog(Habits),
}

/// How the state machines save their snapshots in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Habits {
    /// The most data that a snapshot has.
    state: usize,
    /// Whether all groups save their snapshots before the first of them drops its entries.
    saves_all_first: bool,
}

impl Habits {
    const PLAIN: Habits = Habits { state: 0, saves_all_first: false };

    fn draw(rng: &mut Rng) -> Habits {
        Habits { state: pick(rng, &[0, 0, 3000, 15_000]), saves_all_first: rng.below(3) == 0 }
    }
}

impl Layer for Snapshots {
    fn open(self, disk: Arc<dyn Disk>, wal: Options) -> Opened {
        let log =
            LogOptions::new().durable_state_machines(true).node_id(1).wal(wal).open_or_create_on(disk)?;
        let runtime = Arc::new(tokio::runtime::Builder::new_current_thread().build()?);
        Ok(Box::new(Stores { groups: HashMap::new(), log, snapshots: self, runtime }))
    }
}

struct Group {
    store: GroupStore<Nodes>,
    machine: Option<DurableSnapshots<Nodes, StateMachine>>,
}

/// Makes openraft's calls to the stores of one log. An item counts once it is committed.
struct Stores {
    groups: HashMap<u64, Group>,
    log: Log,
    snapshots: Snapshots,
    runtime: Arc<Runtime>,
}

fn of_store(error: &dyn std::error::Error) -> Refused {
    refused(error.to_string().contains("no storage space"), error)
}

impl Stores {
    async fn open_group(&mut self, id: u64) -> Result<(), Refused> {
        if !self.groups.contains_key(&id) {
            let store = self.log.group(id).await.map_err(|e| of_store(&e))?;
            let machine = match self.snapshots {
                Snapshots::InDatabase => None,
                Snapshots::InLog(_) => {
                    Some(store.durable_snapshots(StateMachine::default()).await.map_err(|e| of_store(&e))?)
                }
            };
            self.groups.insert(id, Group { store, machine });
        }
        Ok(())
    }

    async fn group(&mut self, id: u64) -> &mut Group {
        self.open_group(id).await.unwrap();
        self.groups.get_mut(&id).unwrap()
    }

    async fn replicate(&mut self, group: u64, items: Range<u64>, size: usize) -> Result<(), Refused> {
        let log = self.log.clone();
        let store = &mut self.group(group).await.store;
        let entries = items.clone().map(|index| entry(id(1, 1, index), "x".repeat(size))).collect();
        drop(append(&log, store, entries).await.map_err(|e| of_store(&*e))?);
        let committed = store.save_committed(Some(id(1, 1, items.end - 1))).await;
        log.group_log().sync().unwrap();
        committed.map_err(|e| of_store(&e))
    }

    async fn save_snapshot(&mut self, group: u64, index: u64, item_size: usize) -> Result<(), Refused> {
        let Snapshots::InLog(habits) = self.snapshots else { return Ok(()) };
        let machine = self.group(group).await.machine.as_mut().unwrap();
        // No log could free space for groups whose states are larger than their entries.
        let state = habits.state.min((index as usize + 1) * item_size / 3);
        machine.inner().set_data(vec!["x".repeat(97); state / 100]);
        machine.inner().set_applied(id(1, 1, index));
        machine.get_snapshot_builder().await.build_snapshot().await.map(drop).map_err(|e| of_store(&e))
    }

    async fn compact(&mut self, group: u64, index: u64, item_size: usize) -> Result<(), Refused> {
        self.save_snapshot(group, index, item_size).await?;
        self.group(group).await.store.purge(id(1, 1, index)).await.map_err(|e| of_store(&e))?;
        self.log.group_log().sync().unwrap();
        Ok(())
    }
}

/// The index after a group's last committed entry, from the field that holds it.
fn committed_end(log: &Log, group: u64) -> u64 {
    let state = log.group_log().group(group).unwrap().state().unwrap();
    state.get(seawall::groups::Field::ALL[8]).map_or(0, |(at, _)| at.index + 1)
}

impl Application for Stores {
    fn create(&mut self, groups: Range<u64>) -> Result<(), Refused> {
        let runtime = Arc::clone(&self.runtime);
        for id in groups {
            runtime.block_on(self.open_group(id))?;
        }
        Ok(())
    }

    /// Each takes a few blocks of its own.
    fn groups_per_segment(&self, segment_size: u64) -> u64 {
        segment_size / (20 << 10)
    }

    fn append(&mut self, group: u64, items: Range<u64>, size: usize) -> Result<(), Refused> {
        Arc::clone(&self.runtime).block_on(self.replicate(group, items, size))
    }

    fn drop_items(&mut self, dropped: &[Range<u64>], size: usize) -> Result<(), Refused> {
        let log = self.log.clone();
        let runtime = Arc::clone(&self.runtime);
        let ends = |group, end| end == committed_end(&log, group);
        if matches!(self.snapshots, Snapshots::InLog(Habits { saves_all_first: true, .. })) {
            // A refused snapshot is repeated with its compaction.
            drop(drop_one_by_one(dropped, ends, |group, end| {
                runtime.block_on(self.save_snapshot(group, end - 1, size))
            }));
        }
        drop_one_by_one(dropped, ends, |group, end| runtime.block_on(self.compact(group, end - 1, size)))
    }

    /// Each snapshot adds entries to the group that holds it.
    fn prepared(&self) -> u64 {
        let log = self.log.group_log();
        log.groups().into_iter().map(|id| log.group(id).unwrap().indexes().unwrap().end).sum()
    }

    fn count(&mut self, group: u64) -> u64 {
        committed_end(&self.log, group) - self.log.group_log().group(group).unwrap().indexes().unwrap().start
    }

    fn group_with_id(&self, id: u64) -> Option<u64> {
        self.log.groups().into_iter().find(|group| *group == id)
    }

    fn space(&self) -> Space {
        self.log.group_log().space().unwrap()
    }

    fn purge(&self) {
        self.log.group_log().purge().unwrap();
    }

    fn close(&mut self) {
        self.log.group_log().close().unwrap();
    }
}

fn run_with(habits: Habits, seed: u64) -> u64 {
    run_seed(&[Snapshots::InDatabase, Snapshots::InLog(habits)], seed)
}

fn run(seed: u64) -> u64 {
    run_with(Habits::draw(&mut Rng::new(!seed)), seed)
}

#[test]
fn a_full_disk_always_has_a_way_out() {
    let refusals: u64 = seeds((0..8).chain([12])).map(run).sum();
    assert!(refusals > 0, "no purge had to wait for more dropped data");
}

/// The States of 400 groups grow, so a relocation writes a piece that is larger than a segment.
#[test]
fn a_large_piece_does_not_raise_the_share() {
    run_with(Habits::PLAIN, 20_297);
    run_with(Habits::PLAIN, 20_661);
}

/// Most of 200 groups have one entry, which is smaller than the metadata of its snapshot.
#[test]
fn the_reserve_pays_for_the_first_checkpoints_of_idle_groups() {
    run_with(Habits::PLAIN, 20_323);
    run(37_811);
}

/// The group that holds the snapshots counts as a second one, and must not claim the whole share.
#[test]
fn the_last_snapshot_of_a_single_group_may_use_the_share() {
    run(60_695);
}

/// Hundreds of purges each free a part of a page, which a neighbour would take.
#[test]
fn a_neighbour_cannot_wear_the_reserve_down() {
    for seed in [22_687, 25_765, 27_337] {
        run(seed);
    }
}

#[test]
fn a_snapshot_of_several_chunks_can_use_the_reserve() {
    run(20_199);
}

/// The steps of `docs/recover/openraft.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_has_filled_its_disk_frees_it() {
    let timeout = Some(Duration::from_secs(30));
    let disk = SimDisk::new();
    disk.set_space(Some(1 << 20));
    let log = LogOptions::new()
        .durable_state_machines(true)
        .first_start(true)
        .node_id(1)
        .wal(Options::new().segment_size(64 << 10))
        .open_on(Arc::new(disk))
        .unwrap();
    let config = Config {
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: 0,
        enable_leader_restore: Some(false),
        ..Config::default()
    };
    let start = async |config: Config| {
        let store = loop {
            // The stopped member drops its store a moment later.
            match log.group::<Nodes>(1).await {
                Err(seawall_openraft::Error::InUse { .. }) => tokio::task::yield_now().await,
                store => break store.unwrap(),
            }
        };
        let config = Arc::new(config.validate().unwrap());
        Member::new(1, config, Network::default().of(1), store, StateMachine::default()).await.unwrap()
    };
    let member = start(config.clone()).await;
    member.initialize(BTreeMap::from([(1, Default::default())])).await.unwrap();
    member.wait(timeout).current_leader(1, "elected").await.unwrap();
    while member.client_write("x".repeat(3000)).await.is_ok() {}
    drop(member.shutdown().await);
    drop(member);

    let member = start(Config { enable_elect: false, ..config }).await;
    member.trigger().snapshot().await.unwrap();
    member.wait(timeout).metrics(|metrics| metrics.purged.is_some(), "purged").await.unwrap();
    assert!(log.group_log().purge().unwrap().disk_bytes < 400 << 10);
    member.runtime_config().elect(true);
    member.wait(timeout).metrics(|metrics| metrics.state.is_leader(), "elected").await.unwrap();
    member.client_write("there is space again".to_owned()).await.unwrap();
    member.shutdown().await.unwrap();
}
