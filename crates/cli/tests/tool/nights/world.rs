//! [`World`]: a stopped log with a random history, its running peer and its backup.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use seawall::encryption::Encryption;
use seawall::io::sim::Rng;
use seawall::{Compression, LogView, Options};
use seawall_test_support::gated_disk::quick_dir;
use tempfile::TempDir;

use super::contents::{Contents, Layer, Log};
use super::member::{Member, Replicated};
use crate::tool_support::{seawall, segments};

/// The node id of the log that is repaired. Its peer is node 2.
pub const NODE: u64 = 1;

#[derive(Clone, Copy, Debug)]
pub struct Setup {
    pub layer: Layer,
    pub is_encrypted: bool,
    pub has_standby: bool,
    pub shrinks: bool,
    /// Whether the log was left as a killed process leaves it.
    pub is_killed: bool,
    pub has_peer: bool,
    pub has_backup: bool,
    pub block_align: u32,
    compression: Compression,
    steps: u64,
}

impl Setup {
    fn draw(rng: &mut Rng) -> Setup {
        let layers = [Layer::Records, Layer::Groups, Layer::Streams, Layer::Raft, Layer::Raft, Layer::Raft];
        let layer = layers[rng.below(6) as usize];
        Setup {
            layer,
            is_encrypted: rng.below(4) == 0,
            has_standby: rng.below(5) == 0,
            shrinks: rng.below(2) == 0,
            is_killed: rng.below(4) == 0,
            has_peer: layer != Layer::Records && rng.below(2) == 0,
            has_backup: rng.below(4) == 0,
            compression: if rng.below(5) == 0 { Compression::Always } else { Compression::Never },
            block_align: [8, 8, 512, 4096][rng.below(4) as usize],
            steps: 60 + rng.below(200),
        }
    }
}

/// The end of a group's log, as its leader sees it.
#[derive(Clone, Copy, Default)]
struct Leader {
    last: u64,
    term: u64,
    commit: u64,
}

#[derive(Default)]
struct Leaders {
    groups: BTreeMap<u64, Leader>,
    created: u64,
}

impl Leaders {
    fn next(&mut self, rng: &mut Rng) -> Replicated {
        if self.groups.len() < 2 || rng.below(40) == 0 {
            self.created += 1;
            self.groups.insert(self.created, Leader { term: 1, ..Leader::default() });
            return Replicated::Create { group: self.created, is_on_demand: rng.below(4) == 0 };
        }
        // Every third group falls idle.
        let busy = self.groups.iter().filter(|(id, leader)| *id % 3 > 0 || leader.last < 4);
        let busy: Vec<u64> = busy.map(|(id, _)| *id).collect();
        let group = busy[rng.below(busy.len() as u64) as usize];
        if group > 2 && rng.below(40) == 0 {
            self.groups.remove(&group);
            return Replicated::Remove { group };
        }
        let leader = self.groups.get_mut(&group).unwrap();
        if rng.below(8) == 0 {
            leader.term += 1;
            leader.last -= rng.below(leader.last - leader.commit + 1);
        }
        let first = leader.last + 1;
        let count = 1 + rng.below(4);
        leader.last += count;
        leader.commit = leader.commit.max(leader.last.saturating_sub(rng.below(4)));
        Replicated::Append { group, first, count, term: leader.term, commit: leader.commit }
    }
}

pub struct World {
    root: TempDir,
    pub setup: Setup,
    /// The log's contents before it was damaged.
    pub truth: Contents,
    /// The peer, which is still running.
    pub peer: Option<Log>,
    /// The contents that a repair must get from the peer, if that is known.
    pub usable_of_peer: Option<Contents>,
    /// The files of the log's segments, oldest first.
    pub segments: Vec<PathBuf>,
}

impl World {
    pub fn build(rng: &mut Rng) -> World {
        let setup = Setup::draw(rng);
        let mut world = World {
            root: quick_dir(),
            setup,
            truth: Contents::default(),
            peer: None,
            usable_of_peer: None,
            segments: Vec::new(),
        };
        if setup.is_encrypted {
            assert!(seawall(&["key", "new", world.path("keys").to_str().unwrap()]).status.success());
        }
        let mut ours = world.member("log", NODE, rng);
        let mut peer = setup.has_peer.then(|| world.member("peer", 2, rng));
        let mut leaders = Leaders::default();
        let backup_at = setup.steps - 1 - rng.below(setup.steps / 2);
        for step in 0..setup.steps {
            let next = leaders.next(rng);
            for member in std::iter::once(&mut ours).chain(&mut peer) {
                member.follow(next);
                if member.rng.below(2) == 0 {
                    member.act();
                }
            }
            if setup.has_backup && step == backup_at {
                back_up(&ours.log, &world.path("backup"));
            }
            if rng.below(100) == 0 || (setup.has_standby && step == setup.steps * 3 / 4) {
                ours.log.close();
                world.move_a_segment_to_the_standby(rng);
                ours = world.member("log", NODE, rng);
            }
        }
        world.stop(ours);
        if let Some(member) = &mut peer {
            for _ in 0..rng.below(60) {
                member.follow(leaders.next(rng));
                member.act();
            }
        }
        world.peer = peer.map(|member| member.log);
        world.segments = segments(&world.dir());
        let on_standby = |file: &PathBuf| world.root.path().join("standby").join(file.file_name().unwrap());
        world.segments =
            world.segments.iter().map(|it| if it.exists() { it.clone() } else { on_standby(it) }).collect();
        world
    }

    fn stop(&mut self, ours: Member) {
        ours.log.write_filler();
        self.truth = ours.log.contents();
        let killed = self.setup.is_killed.then(|| self.files());
        ours.log.close();
        if let Some(files) = killed {
            self.put_back(&files);
        }
    }

    /// Has the same result as a failover, without depending on time.
    fn move_a_segment_to_the_standby(&self, rng: &mut Rng) {
        let mut files = segments(&self.dir());
        files.retain(|file| self.setup.has_standby && file.exists());
        if !files.is_empty() {
            let file = &files[rng.below(files.len() as u64) as usize];
            std::fs::rename(file, self.path("standby").join(file.file_name().unwrap())).unwrap();
        }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    /// The groups that have a readable record other than a key.
    pub fn readable_groups(&self) -> BTreeSet<u64> {
        let Ok(view) = LogView::open_damaged(self.dir()) else { return BTreeSet::new() };
        let heads = view.segments().iter().flat_map(|segment| segment.salvage().flatten());
        let labels = heads.filter_map(|head| head.label);
        labels.filter(|label| (0x80..0xf0).contains(&label.kind)).map(|label| label.stream).collect()
    }

    pub fn dir(&self) -> PathBuf {
        self.path("log")
    }

    /// The application's options, without the standby.
    pub fn options(&self) -> Options {
        let options = Options::new()
            .segment_size(32 << 10)
            .block_align(self.setup.block_align)
            .compression(self.setup.compression)
            .idle_marker(Duration::from_hours(1))
            .threads(false);
        match self.setup.is_encrypted {
            true => options.encryption(Encryption::from_key_file(self.path("keys")).unwrap()),
            false => options,
        }
    }

    /// Opens a log as the application does.
    pub fn open(&self, name: &str, node: u64) -> Result<Log, String> {
        let mut options = self.options();
        if self.setup.has_standby && name == "log" {
            options = options.standby(self.path("standby")).failover_after(Duration::from_hours(1));
        }
        let disk = options.disk(&self.path(name)).map_err(|e| e.to_string())?;
        let log = Log::open(self.setup.layer, node, options, disk)?;
        match &log {
            Log::Groups(log) if self.setup.shrinks => log.allow_shrinking(),
            Log::Raft(log) if self.setup.shrinks => log.allow_shrinking(),
            _ => {}
        }
        Ok(log)
    }

    fn member(&self, name: &str, node: u64, rng: &mut Rng) -> Member {
        Member { layer: self.setup.layer, log: self.open(name, node).unwrap(), rng: Rng::new(rng.draw()) }
    }

    /// The files of the log, its snapshots and its standby, by their path below the root.
    pub fn files(&self) -> BTreeMap<String, Vec<u8>> {
        let mut files = BTreeMap::new();
        for dir in ["log", "log/snapshots", "standby"] {
            for entry in std::fs::read_dir(self.path(dir)).into_iter().flatten().map(Result::unwrap) {
                if entry.path().is_file() {
                    let name = format!("{dir}/{}", entry.file_name().to_str().unwrap());
                    files.insert(name, std::fs::read(entry.path()).unwrap());
                }
            }
        }
        files
    }

    pub fn put_back(&self, files: &BTreeMap<String, Vec<u8>>) {
        self.files().keys().for_each(|name| std::fs::remove_file(self.path(name)).unwrap());
        files.iter().for_each(|(name, bytes)| std::fs::write(self.path(name), bytes).unwrap());
    }
}

fn back_up(log: &Log, dir: &Path) {
    match log {
        Log::Records(wal) => drop(wal.backup(dir, |_| Ok(())).unwrap()),
        Log::Groups(log) => drop(log.backup(dir).unwrap()),
        Log::Raft(log) => drop(log.backup(dir).unwrap()),
    }
}
