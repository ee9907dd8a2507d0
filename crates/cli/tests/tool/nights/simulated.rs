//! A night's log on a simulated disk, where the library repairs it.

use std::collections::BTreeMap;
use std::sync::Arc;

use seawall::groups::repair::{RepairPlan, Rules};
use seawall::io::Disk;
use seawall::io::sim::SimDisk;
use seawall::repair::{Diagnosis, Only, Request};

use super::contents::{Contents, Layer, Log};
use super::world::{NODE, World};

pub type Files = BTreeMap<String, Vec<u8>>;

pub fn on(disk: &SimDisk) -> Arc<dyn Disk> {
    Arc::new(disk.clone())
}

/// The files that an undo restores.
pub fn files(disk: &SimDisk) -> Files {
    let is_of_log = |name: &String| name == "superblock" || name.ends_with(".seg") || name.ends_with(".snap");
    let names = disk.files().into_iter().filter(|name| is_of_log(name) && !name.starts_with("repair-"));
    names.map(|name| (name.clone(), disk.contents(&name).unwrap())).collect()
}

pub fn plan(world: &World, disk: &SimDisk) -> seawall::groups::Result<RepairPlan> {
    restricted_plan(world, &on(disk), None)
}

pub fn restricted_plan(
    world: &World,
    disk: &Arc<dyn Disk>,
    only: Option<Only>,
) -> seawall::groups::Result<RepairPlan> {
    let sources = [("peer", world.setup.has_peer), ("backup", world.setup.has_backup)].into_iter();
    let sources =
        sources.filter(|(_, exists)| *exists).map(|(name, _)| seawall::open_log(&world.path(name)).unwrap());
    let request = Request {
        options: world.options(),
        sources: sources.collect(),
        only,
        owner: Some(NODE),
        ..Request::default()
    };
    let rules = match world.setup.layer {
        Layer::Records => None,
        Layer::Groups | Layer::Streams => Some(Rules::of_plain_groups()),
        Layer::Raft => Some(seawall::raft::repair::rules()),
    };
    RepairPlan::of(Diagnosis::locked(disk, request)?, rules)
}

pub fn contents(world: &World, disk: &SimDisk) -> Contents {
    let log = Log::open(world.setup.layer, NODE, world.options(), on(&disk.kill())).unwrap();
    let mut contents = log.contents();
    // Released records may come back with a rebuilt superblock, and the filler is no record.
    contents.records.retain(|lsn, payload| world.truth.records.contains_key(lsn) && !payload.is_empty());
    contents
}

/// A copy of the world's log, which must have no standby.
pub fn disk_of(world: &World) -> SimDisk {
    let disk = SimDisk::new();
    if world.setup.layer == Layer::Raft {
        disk.subdir("snapshots").unwrap();
    }
    world.files().iter().for_each(|(name, bytes)| disk.put(name.strip_prefix("log/").unwrap(), bytes));
    disk
}
