//! The search for W16 under openraft: the store refuses a group that may have lost data.
//! `tests/ways_in/lost_data` has the ways to lose it, and the same search under raft-rs.

#[path = "../../../../tests/ways_in/lost_data/ways.rs"]
mod ways;

use std::assert_matches;
use std::sync::Arc;

use openraft::storage::RaftLogStorage as _;
use seawall::groups::repair::Rules;
use seawall::io::Disk;
use seawall::io::sim::{Rng, SimDisk};
use seawall_archive::{Archiver, Store};
use seawall_openraft::{Error, GroupStore, Log, LogOptions};

use self::ways::{GROUP, Victim, Way, crash, crash_and_retry, lose, on, search, wal};
use crate::support::Nodes;
use crate::support::version::{Vote, append, entry, id};

const LEADER: u64 = 1;
const VICTIM: u64 = 2;
const OTHER: u64 = 3;

/// A follower, which calls its store as openraft does.
struct Follower {
    rng: Rng,
    log: Option<Log>,
    /// The term in which it has voted for the leader.
    term: u64,
    /// The number of entries that it has acknowledged.
    entries: u64,
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(future)
}

fn open(disk: Arc<dyn Disk>) -> Result<Log, Error> {
    LogOptions::new().wal(wal()).open_on(disk)
}

fn first_start(node: u64, disk: Arc<dyn Disk>) -> Log {
    LogOptions::new().first_start(true).node_id(node).wal(wal()).open_on(disk).unwrap()
}

fn store(log: &Log) -> Result<GroupStore<Nodes>, Error> {
    block_on(log.group(GROUP))
}

impl Follower {
    fn log(&self) -> &Log {
        self.log.as_ref().unwrap()
    }
}

impl Victim for Follower {
    fn found(&mut self, disk: Arc<dyn Disk>) {
        self.log = Some(first_start(VICTIM, disk));
        block_on(store(self.log()).unwrap().save_vote(&Vote::new(self.term, LEADER))).unwrap();
    }

    fn start(&mut self, disk: Arc<dyn Disk>) {
        self.log = Some(open(disk).unwrap());
    }

    fn acknowledge(&mut self, command: &str) {
        let others = vec!["another command"; self.rng.below(5) as usize];
        for command in others.into_iter().chain([command]) {
            let entries = vec![entry(id(self.term, LEADER, self.entries), command)];
            drop(block_on(append(self.log(), &mut store(self.log()).unwrap(), entries)).unwrap());
            self.log().group_log().sync().unwrap();
            self.entries += 1;
        }
    }

    fn stop(&mut self) {
        // The close fails if the primary has.
        drop(self.log.take().unwrap().group_log().close());
    }

    fn backup(&self) -> SimDisk {
        let dir = tempfile::tempdir().unwrap();
        self.log().group_log().backup(dir.path()).unwrap();
        let backup = SimDisk::new();
        for file in std::fs::read_dir(&dir).unwrap().map(Result::unwrap) {
            backup.put(file.file_name().to_str().unwrap(), std::fs::read(file.path()).unwrap());
        }
        backup
    }

    fn archiver(&self, store: Arc<dyn Store>) -> Archiver {
        Archiver::new(self.log().group_log().wal(), store)
    }

    fn remove_group(&mut self) {
        block_on(self.log().remove_group(GROUP)).unwrap();
    }

    fn other_directory(&mut self) -> SimDisk {
        let disk = SimDisk::new();
        let log = first_start(OTHER, on(&disk));
        block_on(store(&log).unwrap().save_vote(&Vote::new(self.term, OTHER))).unwrap();
        crash(&disk, &mut self.rng)
    }

    fn rules() -> Rules {
        Rules::of_opaque_replicas()
    }
}

/// Opens the log, after starts during which the power may have failed.
fn restart(disk: &mut SimDisk, rng: &mut Rng) -> Log {
    *disk = crash_and_retry(disk, rng, |disk| drop(open(on(disk)).unwrap()));
    open(on(disk)).unwrap()
}

/// Nothing but the operator's consent makes the group usable.
fn check_refused(mut disk: SimDisk, acknowledged: u64, rng: &mut Rng) {
    for _ in 0..2 {
        let log = restart(&mut disk, rng);
        assert_matches!(store(&log), Err(Error::LostData { .. } | Error::NoGroup { .. }));
        assert_matches!(log.first_start().group_blocking::<Nodes>(GROUP), Err(Error::LostData { .. }));
        let refused = store(&log.first_start()).unwrap_err().to_string();
        assert!(refused.contains(&format!("--group {GROUP} --restored --yes")), "{refused}");
    }
    // The mark outlives the group.
    let mut copy = disk.kill();
    let log = restart(&mut copy, rng);
    if log.groups() == [GROUP] {
        block_on(log.remove_group(GROUP)).unwrap();
        assert_matches!(store(&restart(&mut copy, rng).first_start()), Err(Error::LostData { .. }));
    }
    assert_eq!(restart(&mut disk, rng).group_log().unmark(|_| true).unwrap(), [GROUP]);
    let log = restart(&mut disk, rng);
    let last = block_on(store(&log.first_start()).unwrap().get_log_state()).unwrap().last_log_id;
    assert!(last.is_none_or(|last| last.index + 1 < acknowledged), "the way has lost nothing");
}

/// Only a declared first start creates the group again.
fn check_new_group(mut disk: SimDisk, rng: &mut Rng) {
    assert_matches!(store(&restart(&mut disk, rng)), Err(Error::NoGroup { .. }));
    let log = restart(&mut disk, rng);
    block_on(store(&log.first_start()).unwrap().save_vote(&Vote::new(1, OTHER))).unwrap();
}

/// The member may have created that group after its backup, and voted in it.
#[test]
fn the_store_refuses_a_group_that_a_restored_log_creates() {
    const LATER: u64 = 8;
    let rng = &mut Rng::new(1);
    let mut follower = Follower { term: 1, rng: Rng::new(2), log: None, entries: 0 };
    let mut disk = lose(Way::Backup, &mut follower, rng);
    let create = |log: &Log, group| log.first_start().group_blocking::<Nodes>(group).map(drop);
    let log = restart(&mut disk, rng);
    assert!(matches!(create(&log, LATER), Err(Error::LostData { group: LATER, .. })));
    // The refusal advises this.
    assert_eq!(log.group_log().unmark(|group| group == LATER).unwrap(), [LATER]);
    create(&log, LATER).unwrap();

    let log = restart(&mut disk, rng);
    assert!(matches!(create(&log, LATER + 1), Err(Error::LostData { .. })));
    log.group_log().unmark(|group| group == GROUP).unwrap();
    create(&log, LATER + 2).unwrap();
}

#[test]
fn the_store_refuses_a_group_that_lost_data() {
    search(|way, rng| {
        let mut follower =
            Follower { term: 1 + rng.below(5), rng: Rng::new(rng.draw()), log: None, entries: 0 };
        let disk = lose(way, &mut follower, rng);
        match way {
            // The store sees no messages, and openraft cannot catch up without voting.
            Way::PeersProof | Way::LostDisk => {}
            Way::EmptyDirectory => {
                assert_matches!(open(on(&disk)), Err(Error::NoLog { .. }));
                let missing = Log::open(tempfile::tempdir().unwrap().path().join("missing"));
                assert_matches!(missing, Err(Error::NoLog { .. }));
            }
            // openraft does not tell its store the node's id, so this way needs the option.
            Way::OtherDirectory => {
                let refused = LogOptions::new().node_id(VICTIM).wal(wal()).open_on(on(&disk)).unwrap_err();
                assert!(refused.to_string().contains("belongs to owner 3"), "{refused}");
            }
            Way::RemovedThenFounded | Way::RemovedThenJoined => check_new_group(disk, rng),
            _ => check_refused(disk, follower.entries, rng),
        }
    });
}
