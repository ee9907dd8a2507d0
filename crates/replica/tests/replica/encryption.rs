//! W27: the files of an encrypted service hold none of its commands, answers or state. These tests
//! use real directories and loopback TCP.

use std::collections::BTreeMap;
use std::io::{Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use seawall::raft::{RaftLog, RaftOptions};
use seawall::{Compression, LogView, Options};
use seawall_archive::{Archiver, Directory, Moment};
use seawall_replica::{Error, Host, HostOptions, InMemory, Replica, Tcp};
use seawall_test_support::encryption::{KeyService, files_with, ids, with_keys};
use seawall_test_support::golden::files_in;
use tempfile::TempDir;

use crate::cluster::found;

// The markers share no substring, so the first of each survives the archive's compression.
const IN_COMMAND: &str = "<COMMAND-MARKER>";
const IN_ANSWER: &str = "[answer.marker]";
const IN_STATE: &str = "{State_Marking}";

type Ledger = InMemory<String, String, String>;

fn ledger() -> Ledger {
    InMemory::new(String::new(), |state: &mut String, command: String| {
        state.push_str(&command.replace(IN_COMMAND, IN_STATE));
        IN_ANSWER.to_owned()
    })
}

fn command(number: u64) -> String {
    format!("{IN_COMMAND} {number:03} {}\n", "-".repeat(500))
}

#[derive(Clone, Copy, PartialEq)]
enum Storage {
    Plain,
    Encrypted,
}

struct Member {
    host: Host,
    replica: Replica<Ledger>,
    /// Each member has its own key, whose number is its id.
    keys: KeyService,
}

struct Service {
    dir: TempDir,
    storage: Storage,
    listeners: BTreeMap<u64, Tcp>,
    addresses: Vec<(u64, String)>,
    members: BTreeMap<u64, Member>,
    commands: u64,
}

fn log_options(id: u64, wal: Options) -> RaftOptions {
    // Compression would hide a marker from the search.
    RaftOptions::new()
        .create_by_default()
        .node_id(id)
        .wal(wal.segment_size(256 << 10).compression(Compression::Never))
}

impl Service {
    async fn of_three(storage: Storage) -> Service {
        let dir = TempDir::new().unwrap();
        let mut listeners = BTreeMap::new();
        for id in 1..=4 {
            listeners.insert(id, Tcp::listen("127.0.0.1:0").await.unwrap());
        }
        let addresses =
            listeners.iter().map(|(id, tcp)| (*id, tcp.local_addr().unwrap().to_string())).collect();
        let mut service =
            Service { dir, storage, listeners, addresses, members: BTreeMap::new(), commands: 0 };
        for id in 1..=3 {
            service.start(id).await;
        }
        service
    }

    fn path(&self, name: impl ToString) -> PathBuf {
        self.dir.path().join(name.to_string())
    }

    /// The first start of member 3 founds the group of the members 1 to 3. Member 4 joins it.
    async fn start(&mut self, id: u64) {
        let keys = KeyService::of(&[id as u8]);
        let wal = match self.storage {
            Storage::Plain => Options::new(),
            Storage::Encrypted => Options::new().encryption(keys.encryption.clone()),
        };
        let options = HostOptions::new().snapshot_every(30).tick(Duration::from_millis(20));
        let options = options.transport(self.listeners.remove(&id).unwrap());
        let host =
            options.start_in(self.path(id), log_options(id, wal), self.addresses.clone()).await.unwrap();
        let replica = if id == 3 && host.log().unwrap().group(1).is_none() {
            found(&host, 1, 1..=3, ledger()).await
        } else {
            host.open(1, ledger()).await.unwrap()
        };
        self.members.insert(id, Member { host, replica: replica.within(Duration::from_mins(1)), keys });
    }

    fn log(&self, id: u64) -> RaftLog {
        self.members[&id].host.log().unwrap()
    }

    async fn propose(&mut self, count: u64) {
        for _ in 0..count {
            assert_eq!(self.members[&1].replica.propose(command(self.commands)).await.unwrap(), IN_ANSWER);
            self.commands += 1;
        }
    }

    async fn assert_all_have_the_state(&self) {
        let expected: String = (0..self.commands).map(command).collect();
        for member in self.members.values() {
            let state = member.replica.read(|ledger| ledger.state.clone()).await.unwrap();
            assert!(state == expected.replace(IN_COMMAND, IN_STATE));
        }
    }

    async fn stop(&mut self) {
        while let Some((_, member)) = self.members.pop_first() {
            member.host.shutdown().await;
        }
    }
}

async fn wait_until(what: &str, mut is_so: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !is_so().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_mins(1), waiting).await.expect(what);
}

/// Overwrites bytes in the payload of the newest command.
fn corrupt_newest_command(dir: &Path) {
    let view = LogView::open(dir).unwrap();
    let is_command =
        |head: &seawall::inspect::RecordHead| head.payload_len > 500 && head.label.unwrap().kind < 0xc0;
    let newest_in = |segment| {
        Some((segment, seawall::inspect::SegmentReader::heads(segment).flatten().filter(is_command).last()?))
    };
    let (segment, head) = view.segments().iter().rev().find_map(newest_in).unwrap();
    let mut file = std::fs::File::options().write(true).open(segment.path()).unwrap();
    file.seek(SeekFrom::Start(8192 + head.lsn.get() - segment.first_lsn().get() + 300)).unwrap();
    file.write_all(b"bit rot").unwrap();
    file.sync_data().unwrap();
}

/// Takes a service through its life, and returns the directory with all files that it leaves.
async fn life_of_a_service(storage: Storage) -> TempDir {
    let mut service = Service::of_three(storage).await;
    let archive = Arc::new(Directory::open(service.path("archive")).unwrap());
    let mut archiver = Archiver::new(&service.log(1), archive.clone());
    service.propose(70).await;
    let has_compacted = |id| service.log(id).group(1).unwrap().recovered().first_index > 1;
    wait_until("snapshots", async || (1..=3).all(has_compacted)).await;
    archiver.save().unwrap();

    // The replacement starts from a snapshot of a member with another key.
    service.start(4).await;
    let first = &service.members[&1].replica;
    first.add_learner(4).await.unwrap();
    first.promote(4).await.unwrap();
    first.remove(3).await.unwrap();
    service.members.remove(&3).unwrap().host.shutdown().await;
    service.propose(3).await;
    service.assert_all_have_the_state().await;
    assert!(service.log(4).group(1).unwrap().recovered().first_index > 1);

    service.log(2).wal().commit(seawall::Batch::new()).unwrap();
    corrupt_newest_command(&service.path(2));
    assert_eq!(service.log(2).group(1).unwrap().find_corrupt_entries().unwrap().len(), 1);
    let second = &service.members[&2].replica;
    wait_until("healing", async || second.status().await.unwrap().node.repaired > 0).await;
    // A backup refuses a corrupt segment.
    wait_until("the purge of the corrupt segment", async || !service.log(2).has_corrupt_segment()).await;

    for id in [1, 2, 4].into_iter().filter(|_| storage == Storage::Encrypted) {
        service.members[&id].keys.rotate(10 + id as u8);
        let log = service.log(id);
        let rotation = tokio::task::spawn_blocking(move || log.reencrypt().unwrap());
        service.propose(10).await;
        assert!(!rotation.await.unwrap().has_plain_text);
        // A batch or a snapshot may have been under way, and the log retains what is not archived.
        let log = service.log(id);
        let is_rotated = async || {
            archiver.save().unwrap();
            log.reencrypt().unwrap().keys == ids(&[10 + id as u8])
        };
        wait_until("rotation", is_rotated).await;
    }
    service.propose(5).await;
    service.assert_all_have_the_state().await;

    service.log(2).backup(service.path("backup")).unwrap();
    archiver.save().unwrap();
    drop(archiver);
    service.stop().await;
    seawall_archive::restore(&*archive, service.path("restored"), Moment::Latest).unwrap();
    service.dir
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn w27_no_file_has_a_marker() {
    let dir = life_of_a_service(Storage::Encrypted).await;
    for marker in [IN_COMMAND, IN_ANSWER, IN_STATE] {
        assert_eq!(files_with(dir.path(), marker.as_bytes()), [""; 0], "{marker}");
    }
    // The data is there, and needs only the new keys.
    for (name, id) in [("1", 1), ("2", 2), ("4", 4), ("backup", 2), ("restored", 1)] {
        let options = log_options(id, Options::new().encryption(with_keys(&[10 + id as u8])));
        let snapshot = options.open(dir.path().join(name)).unwrap().group(1).unwrap().snapshot_data();
        assert!(String::from_utf8_lossy(snapshot.unwrap().unwrap().get_data()).contains(IN_STATE), "{name}");
    }
}

/// Negative control.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_encryption_every_directory_has_the_markers() {
    let dir = life_of_a_service(Storage::Plain).await;
    for name in ["1", "2", "3", "4", "backup", "archive", "restored"] {
        for marker in [IN_COMMAND, IN_ANSWER, IN_STATE] {
            assert!(!files_with(&dir.path().join(name), marker.as_bytes()).is_empty(), "{name}: {marker}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_is_never_set_aside_without_its_key() {
    let mut service = Service::of_three(Storage::Encrypted).await;
    service.propose(5).await;
    service.assert_all_have_the_state().await;
    // A log is set aside only once its group has a registry, which precedes quiescence.
    let replica = &service.members[&3].replica;
    wait_until("the group is quiescent", async || replica.status().await.unwrap().is_quiescent).await;
    service.stop().await;
    let dir = service.path(3);
    let start = async |wal: Options| -> Result<Host, Error> {
        let options = HostOptions::new().transport(Tcp::listen("127.0.0.1:0").await.unwrap());
        options.start_in(&dir, log_options(3, wal), [(3, "127.0.0.1:0")]).await
    };
    for is_corrupt in [false, true] {
        if is_corrupt {
            std::fs::write(dir.join("superblock"), [7; 8192]).unwrap();
        }
        let before = files_in(&dir);
        for wal in [Options::new(), Options::new().encryption(with_keys(&[1]))] {
            let refused = start(wal).await.unwrap_err().to_string();
            assert!(refused.contains("is encrypted"), "{refused}");
            assert!(files_in(&dir) == before);
        }
    }
    start(Options::new().encryption(with_keys(&[3]))).await.unwrap().shutdown().await;
    assert!(dir.join("corrupt-1").is_dir());
}
