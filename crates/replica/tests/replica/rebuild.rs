//! A member whose log is too corrupt to open is rebuilt from its peers.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use seawall::groups::KeyScope;
use seawall::io::sim::{Call, CrashStyle, Fault, FaultPlan, SECTOR, SimDisk, Trigger};
use seawall::io::{Access, Disk, write_all_at};
use seawall::raft::raft::eraftpb::{ConfState, SnapshotMetadata};
use seawall::raft::repair::DropPlan;
use seawall::repair::{Choice, Plan, undo};
use seawall_replica::{Error, HostOptions, Status, TroubleReason};
use tokio::time::sleep;

use crate::cluster::{
    Cluster, GROUP, Journal, Note, Server, address, fill, found, log_options, once, start_syncing,
    status_says, status_when, status_with,
};

const COMMANDS: u64 = 25;

/// A sweep tries one case in `sampled`, and every case with `SEAWALL_DAMAGE=all`.
fn stride(sampled: usize) -> usize {
    if std::env::var("SEAWALL_DAMAGE").is_ok_and(|which| which == "all") { 1 } else { sampled }
}

/// Three members with a snapshot, a sealed segment, and commands in the newest segment.
async fn cluster() -> Cluster {
    let mut cluster = Cluster::new(1, |_| HostOptions::new().snapshot_every(20)).with_three().await;
    cluster.settle().await;
    for command in 0..COMMANDS {
        let padding = if command == 10 { 200 << 10 } else { 0 };
        cluster.replica(1).propose(Note(command, padding)).await.unwrap();
    }
    cluster.settle().await;
    cluster.restart(3).await;
    cluster.settle().await;
    cluster
}

async fn start(cluster: &mut Cluster, id: u64, disk: SimDisk, options: HostOptions) -> Result<(), Error> {
    let options = options.transport(cluster.mesh.listen(&cluster.addresses[id as usize - 1].1));
    let host =
        options.start_on(Arc::new(disk.clone()), log_options(Some(id)), cluster.addresses.clone()).await?;
    let syncing = start_syncing(&host.log().unwrap());
    let replica = host.open(GROUP, Journal::default()).await?;
    cluster.servers.insert(id, Server { host, replica, disk, syncing });
    Ok(())
}

fn overwrite_sector(disk: &SimDisk, name: &str, sector: usize) {
    let mut bytes = disk.take(name).unwrap();
    bytes.iter_mut().skip(sector * SECTOR).take(SECTOR).for_each(|byte| *byte ^= 0x5a);
    disk.put(name, bytes);
}

fn lose_superblock(disk: SimDisk) -> SimDisk {
    disk.take("superblock").unwrap();
    disk
}

/// The contents of the segments and snapshots whose names have this prefix, by the rest of their
/// names.
fn data_files(disk: &SimDisk, prefix: &str) -> BTreeMap<String, Vec<u8>> {
    let is_data =
        |name: &&str| !name.starts_with("corrupt-") && (name.ends_with(".seg") || name.ends_with(".snap"));
    let file =
        |name: &String| Some((name.strip_prefix(prefix).filter(is_data)?.to_owned(), disk.contents(name)?));
    disk.files().iter().filter_map(file).collect()
}

/// Member 3 has all commands, and its vote counts.
async fn assert_is_whole(cluster: &mut Cluster) {
    once(cluster.replica(3).clone(), COMMANDS).await.unwrap();
    cluster.kill(1, CrashStyle::LoseAll);
    once(cluster.replica(3).clone(), COMMANDS + 1).await.unwrap();
    assert_eq!(cluster.journal().await, Vec::from_iter(0..COMMANDS + 2));
}

/// A sample of each file's sectors that are not all zeros, beginning with the first.
fn written_sectors(disk: &SimDisk, sampled: usize) -> Vec<(String, usize)> {
    let of_file = |name: String| {
        let bytes = disk.contents(&name).unwrap();
        let is_written = |(_, sector): &(usize, &[u8])| sector.iter().any(|byte| *byte != 0);
        let written: Vec<_> = bytes.chunks(SECTOR).enumerate().filter(is_written).map(|(at, _)| at).collect();
        written.into_iter().step_by(stride(sampled)).map(move |sector| (name.clone(), sector))
    };
    disk.files().into_iter().flat_map(of_file).collect()
}

#[tokio::test(start_paused = true)]
async fn a_member_returns_whichever_sector_is_corrupt() {
    sweep_sectors(overwrite_sector, 3).await;
}

#[tokio::test(start_paused = true)]
async fn a_member_returns_whichever_sector_is_unreadable() {
    sweep_sectors(SimDisk::break_sector, 4).await;
}

async fn sweep_sectors(harm: fn(&SimDisk, &str, usize), sampled: usize) {
    let mut original = cluster().await;
    let disks = [1, 2, 3].map(|id| original.kill(id, CrashStyle::KeepAll));
    let sectors = written_sectors(&disks[2], sampled);
    let mut rebuilt = 0;
    for (name, sector) in &sectors {
        println!("sector {sector} of {name}");
        let mut cluster = Cluster::new(2, |_| HostOptions::new());
        let [first, second, third] = disks.each_ref().map(|disk| disk.crash(CrashStyle::KeepAll));
        harm(&third, name, *sector);
        cluster.start(1, first).await;
        cluster.start(2, second).await;
        start(&mut cluster, 3, third.clone(), HostOptions::new()).await.unwrap();
        assert_is_whole(&mut cluster).await;
        rebuilt += usize::from(third.open_dir("corrupt-1").is_ok());
    }
    println!("{rebuilt} of {} sectors needed a rebuild", sectors.len());
    assert!(0 < rebuilt && rebuilt < sectors.len());
}

#[tokio::test(start_paused = true)]
async fn a_running_member_stays_whole_whichever_sector_becomes_corrupt() {
    let mut original = cluster().await;
    let disks = [1, 2, 3].map(|id| original.kill(id, CrashStyle::KeepAll));
    let running = async |leader| {
        let mut cluster = Cluster::new(2, |_| HostOptions::new());
        for (id, disk) in (1..).zip(&disks) {
            cluster.start(id, disk.crash(CrashStyle::KeepAll)).await;
        }
        cluster.settle().await;
        cluster.replica(1).transfer_leader(leader).await.unwrap();
        cluster.settle().await;
        cluster
    };
    let sectors = written_sectors(&running(3).await.servers[&3].disk, 5);
    let mut noticed = 0;
    for ((name, sector), leader) in sectors.iter().zip([2, 3].into_iter().cycle()) {
        let mut cluster = running(leader).await;
        let disk = cluster.servers[&3].disk.clone();
        println!("sector {sector} of {name}");
        let file = disk.open(name, Access::ReadWrite).unwrap();
        let bytes = disk.contents(name).unwrap();
        let rotten: Vec<u8> =
            bytes.iter().skip(sector * SECTOR).take(SECTOR).map(|byte| byte ^ 0x5a).collect();
        write_all_at(&*file, &rotten, (sector * SECTOR) as u64).and_then(|()| file.sync_data()).unwrap();
        drop(file);

        let log = cluster.servers[&3].host.log().unwrap();
        log.scrub().unwrap();
        noticed += usize::from(!log.wal().health().unreadable.is_empty());
        let is_healthy =
            |status: &Status| status.node.corrupt.is_empty() && log.wal().health().unreadable.is_empty();
        status_when(cluster.replica(3), is_healthy).await;
        cluster.replica(3).read(|_| ()).await.unwrap();
        drop(log);
        let disk = cluster.kill(3, CrashStyle::LoseAll);
        start(&mut cluster, 3, disk, HostOptions::new()).await.unwrap();
        assert_is_whole(&mut cluster).await;
    }
    println!("the scrubber noticed {noticed} of {} sectors", sectors.len());
    assert!(noticed > 0);
}

#[tokio::test(start_paused = true)]
async fn a_rebuild_keeps_every_file_and_resumes_after_a_crash_at_any_call() {
    let mut original = cluster().await;
    let disks = [1, 2, 3].map(|id| original.kill(id, CrashStyle::KeepAll));
    for call in (0..).step_by(stride(17)) {
        let mut cluster = Cluster::new(3, |_| HostOptions::new());
        let [first, second, third] = disks.each_ref().map(|disk| disk.crash(CrashStyle::KeepAll));
        let third = lose_superblock(third);
        third.plan(FaultPlan::none().with(Trigger::At(call), Fault::PowerOff));
        let is_complete = start(&mut cluster, 3, third.clone(), HostOptions::new()).await.is_ok();
        cluster.servers.clear();
        let third = third.crash(CrashStyle::Chaos(call));
        cluster.start(1, first).await;
        cluster.start(2, second).await;
        start(&mut cluster, 3, third.clone(), HostOptions::new()).await.unwrap();
        assert_is_whole(&mut cluster).await;
        assert!(
            data_files(&third, "corrupt-1/") == data_files(&disks[2], ""),
            "after a crash at call {call}: {:#?}",
            third.files()
        );
        for name in ["replica/identity", "replica/incarnations", "replica/groups"] {
            let copy = third.contents(&format!("corrupt-1/{name}"));
            assert_eq!(copy, disks[2].contents(name), "{name} after a crash at call {call}");
        }
        if is_complete {
            assert!(call > 20, "{call}");
            return;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_rebuilt_member_says_so_and_elects_no_stale_leader() {
    let mut cluster = cluster().await;
    let stale = cluster.kill(2, CrashStyle::KeepAll);
    once(cluster.replica(1).clone(), 100).await.unwrap();
    let first = cluster.kill(1, CrashStyle::KeepAll);
    let third = lose_superblock(cluster.kill(3, CrashStyle::KeepAll));
    start(&mut cluster, 3, third, HostOptions::new()).await.unwrap();
    cluster.start(2, stale).await;
    status_says(cluster.replica(3), "sim/corrupt-1").await;
    cluster.replica(2).read(Journal::clone).await.unwrap_err();
    cluster.start(1, first).await;
    cluster.settle().await;
    assert_eq!(cluster.journal().await.last(), Some(&100));
}

#[tokio::test(start_paused = true)]
async fn a_log_stays_where_it_is_if_it_is_needed_or_too_large() {
    let mut three = cluster().await;
    let of_three = three.kill(3, CrashStyle::KeepAll);
    three.start(3, of_three.crash(CrashStyle::KeepAll)).await;
    three.replica(3).within(Duration::from_secs(20)).remove(2).await.unwrap();
    three.servers.remove(&2);
    three.settle().await;
    let of_two = three.kill(3, CrashStyle::KeepAll);
    for (disk, limit, reason) in [
        (&of_two, u64::MAX, "group 7 is not known to have a majority"),
        (&of_three, 1000, "`HostOptions::max_set_aside` allows 1000"),
        (&of_three, 0, "superblock"),
    ] {
        let disk = lose_superblock(disk.crash(CrashStyle::KeepAll));
        let before = data_files(&disk, "");
        let refusal = start(&mut three, 3, disk.clone(), HostOptions::new().max_set_aside(limit)).await;
        let refusal = refusal.unwrap_err().to_string();
        assert!(refusal.contains(reason), "{refusal}");
        assert!(data_files(&disk, "") == before);
    }
}

#[tokio::test(start_paused = true)]
async fn a_log_that_may_be_rebuilt_refuses_the_applications_own_records() {
    const OWN: u64 = 500;
    for (options, may_rebuild) in [(HostOptions::new(), true), (HostOptions::new().max_set_aside(0), false)] {
        let mut cluster = Cluster::new(1, |_| HostOptions::new());
        cluster.addresses = vec![(1, address(1))];
        start(&mut cluster, 1, SimDisk::new(), options).await.unwrap();
        let log = cluster.servers[&1].host.log().unwrap();
        let members = ConfState::from((vec![1], vec![]));
        let mut behind = SnapshotMetadata { index: 5, term: 1, ..Default::default() };
        behind.set_conf_state(members.clone());
        let outcomes = [
            log.batch().put(KeyScope::Log, b"store id", b"17"),
            log.batch().put(GROUP, b"peer/2", b"10.0.0.2:7000"),
            log.batch().create_group(OWN, &members),
            log.create_group(OWN, members).map(drop),
            log.create_group_behind(OWN + 1, &behind).map(drop),
        ];
        for outcome in outcomes {
            assert_eq!(outcome.is_err(), may_rebuild, "{outcome:?}");
            assert!(outcome.err().is_none_or(|e| e.to_string().contains("max_set_aside")));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_records_that_the_log_has_become_indispensable() {
    let mut cluster = cluster().await;
    cluster.replica(1).within(Duration::from_secs(20)).transfer_leader(1).await.unwrap();
    // The write in the background fails, and the host stops before it is repeated.
    let disk = cluster.servers[&3].disk.clone();
    disk.plan(FaultPlan::none().with(Trigger::From(Call::Rename, 0), Fault::Os(5)));
    cluster.replica(1).remove(2).await.unwrap();
    status_says(cluster.replica(3), "replica/groups").await;
    disk.plan(FaultPlan::none());
    cluster.servers[&3].host.clone().shutdown().await;

    let disk = lose_superblock(cluster.kill(3, CrashStyle::KeepAll));
    let refusal = start(&mut cluster, 3, disk, HostOptions::new()).await.unwrap_err().to_string();
    assert!(refusal.contains("group 7 is not known to have a majority"), "{refusal}");
}

#[tokio::test]
async fn a_log_on_a_real_disk_is_rebuilt_although_it_must_not_be_created() {
    let mut cluster = Cluster::new(4, |_| HostOptions::new());
    cluster.start(1, SimDisk::new()).await;
    cluster.start(2, SimDisk::new()).await;
    let dir = tempfile::tempdir().unwrap();
    let start = async |is_first| {
        let log =
            log_options(Some(3)).first_start(is_first).wal(seawall::Options::new().segment_size(256 << 10));
        let options = HostOptions::new().timeout(Duration::from_mins(1)).snapshot_every(2);
        let options = options.transport(cluster.mesh.listen(&cluster.addresses[2].1));
        options.start_in(dir.path(), log, cluster.addresses.clone()).await.unwrap()
    };
    let host = start(true).await;
    let replica = found(&host, GROUP, [1, 2, 3], Journal::default()).await;
    cluster.settle().await;
    once(replica, 1).await.unwrap();
    host.shutdown().await;
    std::fs::write(dir.path().join("superblock"), [7; 8192]).unwrap();
    std::fs::write(dir.path().join("notes.txt"), "foreign").unwrap();

    let host = start(false).await;
    let replica = host.open(GROUP, Journal::default()).await.unwrap();
    assert_eq!(replica.read(Journal::clone).await.unwrap().0, [1]);
    assert_eq!(std::fs::read(dir.path().join("corrupt-1/superblock")).unwrap(), [7; 8192]);
    assert!(dir.path().join("corrupt-1/snapshots").read_dir().unwrap().count() > 0);
    assert!(dir.path().join("notes.txt").exists());
    host.shutdown().await;
}

/// The offsets of a file's headers: its start, and for the log's own files the second page too.
fn header_bytes(name: &str, bytes: &[u8]) -> Vec<usize> {
    let (starts, length) = match name {
        _ if name.ends_with(".snap") => (vec![0], 96),
        _ if name.starts_with("replica/") => (vec![0], 12),
        _ => (vec![0, 4096], 64),
    };
    let is_written = |at: &usize| bytes.iter().skip(*at).take(length).any(|byte| *byte != 0);
    starts.into_iter().filter(is_written).flat_map(|at| at..at + length).collect()
}

#[tokio::test(start_paused = true)]
async fn a_member_returns_whichever_header_byte_has_a_flipped_bit() {
    let mut original = cluster().await;
    let disks = [1, 2, 3].map(|id| original.kill(id, CrashStyle::KeepAll));
    let names = disks[2].files();
    for kind in [".snap", ".seg", "superblock", "identity", "incarnations", "groups"] {
        let name = names.iter().find(|name| name.ends_with(kind)).unwrap();
        let intact = disks[2].contents(name).unwrap();
        let offsets = header_bytes(name, &intact);
        assert!(!offsets.is_empty(), "{name}");
        for at in offsets.into_iter().step_by(stride(13)) {
            println!("byte {at} of {name}");
            let mut cluster = Cluster::new(2, |_| HostOptions::new());
            let [first, second, third] = disks.each_ref().map(|disk| disk.crash(CrashStyle::KeepAll));
            let mut bytes = third.take(name).unwrap();
            bytes[at] ^= 1 << ((at + 2) % 8);
            third.put(name, bytes);
            cluster.start(1, first).await;
            cluster.start(2, second).await;
            start(&mut cluster, 3, third, HostOptions::new()).await.unwrap();
            assert_is_whole(&mut cluster).await;
        }
    }
}

fn change_snapshots(disk: &SimDisk, change: impl Fn(&mut Vec<u8>)) {
    for name in disk.files().iter().filter(|name| name.ends_with(".snap")) {
        let mut bytes = disk.take(name).unwrap();
        change(&mut bytes);
        disk.put(name, bytes);
    }
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_of_a_newer_version_is_refused_and_kept() {
    let mut cluster = cluster().await;
    let disk = cluster.kill(3, CrashStyle::KeepAll);
    change_snapshots(&disk, |bytes| {
        bytes[8] = 3;
        let conf_len = u32::from_le_bytes(bytes[12..16].try_into().unwrap()) as usize;
        let checksum = crc32fast::hash(&[&bytes[..76], &bytes[80..80 + conf_len]].concat());
        bytes[76..80].copy_from_slice(&checksum.to_le_bytes());
    });
    let refusal = start(&mut cluster, 3, disk.clone(), HostOptions::new()).await.unwrap_err().to_string();
    assert!(refusal.contains("version 3"), "{refusal}");
    assert!(disk.open_dir("corrupt-1").is_err());
}

async fn no_leader_because(cluster: &Cluster, id: u64, text: &str) {
    let says = |status: &Status| status.why_no_leader.as_ref().is_some_and(|why| why.contains(text));
    status_when(cluster.replica(id), says).await;
}

#[tokio::test(start_paused = true)]
async fn members_without_a_snapshot_say_that_they_cannot_lead() {
    let mut cluster = cluster().await;
    fill(cluster.replica(1), 100).await;
    cluster.settle().await;
    let disks = [1, 2, 3].map(|id| cluster.kill(id, CrashStyle::KeepAll));
    for (id, disk) in (1..=2).zip(disks) {
        change_snapshots(&disk, Vec::clear);
        cluster.start(id, disk).await;
    }
    no_leader_because(&cluster, 1, "cannot lead until a peer has sent one").await;
}

/// Restarts a member without its superblock.
async fn rebuild(cluster: &mut Cluster, id: u64, disk: SimDisk) {
    start(cluster, id, lose_superblock(disk), HostOptions::new()).await.unwrap();
}

/// The directory `corrupt-1` as a disk of its own.
fn corrupt_log(disk: &SimDisk) -> SimDisk {
    let log = SimDisk::new();
    for name in disk.files() {
        if let Some(within) = name.strip_prefix("corrupt-1/") {
            log.put(within, disk.contents(&name).unwrap());
        }
    }
    log
}

fn shared(disk: &SimDisk) -> Arc<dyn Disk> {
    Arc::new(disk.clone())
}

fn repair(disk: &SimDisk, choice: Choice) {
    Plan::of(&shared(disk), choice).unwrap().apply(None).unwrap();
}

/// The directory `corrupt-1` as a disk of its own, repaired.
fn set_aside_log(disk: &SimDisk, id: u64) -> SimDisk {
    let log = corrupt_log(disk);
    repair(&log, Choice::RebuildSuperblock { owner: Some(id), oldest: None });
    log
}

async fn put_back(cluster: &mut Cluster, id: u64) {
    let log = set_aside_log(&cluster.kill(id, CrashStyle::KeepAll), id);
    // The operator accepts that nothing proves the end of a log with a new superblock.
    assert!(seawall::LostData::awaits_host(&log).unwrap());
    seawall::LostData::clear(&log, seawall::Lsn::ZERO).unwrap();
    start(cluster, id, log, HostOptions::new()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_majority_that_was_rebuilt_says_so_and_returns_with_its_repaired_logs() {
    for members in [&[2, 3][..], &[1, 2, 3]] {
        let mut cluster = cluster().await;
        cluster.replica(1).transfer_leader(1).await.unwrap();
        let disks: Vec<_> = members.iter().map(|id| cluster.kill(*id, CrashStyle::KeepAll)).collect();
        for (id, disk) in members.iter().zip(disks) {
            rebuild(&mut cluster, *id, disk).await;
        }
        sleep(Duration::from_secs(10)).await;
        cluster.restart(3).await;
        for id in members {
            no_leader_because(&cluster, *id, "was set aside in sim/corrupt-1").await;
        }
        for id in members {
            put_back(&mut cluster, *id).await;
        }
        cluster.settle().await;
        assert_is_whole(&mut cluster).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_log_that_is_put_back_after_its_successor_was_registered_elects_no_stale_leader() {
    let mut cluster = cluster().await;
    let third = cluster.kill(3, CrashStyle::KeepAll);
    rebuild(&mut cluster, 3, third).await;
    cluster.settle().await;
    let stale = cluster.kill(2, CrashStyle::KeepAll);
    once(cluster.replica(1).clone(), 100).await.unwrap();
    let first = cluster.kill(1, CrashStyle::KeepAll);
    put_back(&mut cluster, 3).await;
    cluster.start(2, stale).await;
    sleep(Duration::from_secs(20)).await;
    cluster.replica(2).read(Journal::clone).await.unwrap_err();
    cluster.start(1, first).await;
    cluster.settle().await;
    assert_eq!(cluster.journal().await.last(), Some(&100));
}

#[tokio::test(start_paused = true)]
async fn a_rebuild_does_not_hide_that_the_log_was_rolled_back() {
    let mut cluster = cluster().await;
    let image = cluster.kill(3, CrashStyle::KeepAll);
    cluster.start(3, image.crash(CrashStyle::KeepAll)).await;
    cluster.settle().await;
    let stale = cluster.kill(2, CrashStyle::KeepAll);
    once(cluster.replica(1).clone(), 100).await.unwrap();
    let first = cluster.kill(1, CrashStyle::KeepAll);
    cluster.kill(3, CrashStyle::KeepAll);
    rebuild(&mut cluster, 3, image).await;
    cluster.start(2, stale).await;
    sleep(Duration::from_secs(10)).await;
    put_back(&mut cluster, 3).await;
    sleep(Duration::from_secs(20)).await;
    cluster.replica(2).read(Journal::clone).await.unwrap_err();
    cluster.start(1, first).await;
    cluster.settle().await;
    assert_eq!(cluster.journal().await.last(), Some(&100));
}

#[tokio::test(start_paused = true)]
async fn a_log_that_is_put_back_without_its_identity_is_refused() {
    let mut cluster = cluster().await;
    let third = cluster.kill(3, CrashStyle::KeepAll);
    rebuild(&mut cluster, 3, third).await;
    let rebuilt = cluster.kill(3, CrashStyle::KeepAll);
    let mixed = set_aside_log(&rebuilt, 3);
    for name in rebuilt.files().iter().filter(|name| name.contains("replica/")) {
        mixed.take(name);
        mixed.put(name, rebuilt.contents(name).unwrap());
    }
    let refusal = start(&mut cluster, 3, mixed, HostOptions::new()).await.unwrap_err().to_string();
    assert!(refusal.contains("replace `replica` with sim/corrupt-1/replica"), "{refusal}");
}

#[tokio::test(start_paused = true)]
async fn truncated_logs_do_not_vote_until_the_repair_is_undone() {
    const COMMAND: u64 = 0x5eaa_0000_2222_0000;
    let mut cluster = Cluster::new(1, |_| HostOptions::new()).with_three().await;
    cluster.settle().await;
    for command in COMMAND..COMMAND + 30 {
        cluster.replica(1).propose(Note(command, 100)).await.unwrap();
    }
    cluster.settle().await;
    cluster.kill(1, CrashStyle::KeepAll);
    let mut sectors = BTreeMap::new();
    for (id, disk) in [2, 3].map(|id| (id, cluster.kill(id, CrashStyle::KeepAll))) {
        let find = |name: String| {
            let at =
                disk.contents(&name)?.windows(8).position(|bytes| bytes == (COMMAND + 15).to_le_bytes())?;
            Some((name, at / SECTOR))
        };
        let (name, sector) = disk.files().into_iter().find_map(find).unwrap();
        overwrite_sector(&disk, &name, sector);
        sectors.insert(id, (name, sector));
        start(&mut cluster, id, disk, HostOptions::new()).await.unwrap();
        let log = corrupt_log(&cluster.kill(id, CrashStyle::KeepAll));
        repair(&log, Choice::Cut);
        start(&mut cluster, id, log, HostOptions::new()).await.unwrap();
    }
    cluster.restart(3).await;
    sleep(Duration::from_secs(10)).await;
    cluster.replica(2).read(|_| ()).await.unwrap_err();
    no_leader_because(&cluster, 2, "run `seawall recover --restored`").await;

    for (id, disk) in [2, 3].map(|id| (id, cluster.kill(id, CrashStyle::KeepAll))) {
        undo(&shared(&disk), &disk.open_dir("repair-1").unwrap()).unwrap();
        // Overwriting a sector twice restores it.
        let (name, sector) = &sectors[&id];
        overwrite_sector(&disk, name, *sector);
        start(&mut cluster, id, disk, HostOptions::new()).await.unwrap();
    }
    let journal = cluster.replica(2).within(Duration::from_secs(30)).read(Journal::clone).await.unwrap();
    assert_eq!(journal.0, Vec::from_iter(COMMAND..COMMAND + 30));
}

#[tokio::test(start_paused = true)]
async fn logs_that_are_truncated_before_their_first_registry_do_not_vote() {
    let mut original = Cluster::new(1, |_| HostOptions::new()).with_three().await;
    original.settle().await;
    once(original.replica(1).clone(), 0).await.unwrap();
    original.settle().await;
    let disks = [2, 3].map(|id| original.kill(id, CrashStyle::KeepAll));
    let mut tried = 0;
    for (name, sector) in written_sectors(&disks[0], 1).iter().filter(|(name, _)| name.ends_with(".seg")) {
        let mut cluster = Cluster::new(2, |_| HostOptions::new());
        for (id, disk) in (2..).zip(&disks) {
            let disk = disk.crash(CrashStyle::KeepAll);
            overwrite_sector(&disk, name, *sector);
            let plan = Plan::of(&shared(&disk), Choice::Cut).ok().filter(|plan| plan.loss().is_some());
            let Some(plan) = plan else { continue };
            plan.apply(None).unwrap();
            match start(&mut cluster, id, disk, HostOptions::new()).await {
                Ok(()) => {}
                Err(e) => println!("sector {sector} of {name}: {e}"),
            }
        }
        if cluster.servers.len() == 2 {
            tried += 1;
            sleep(Duration::from_secs(6)).await;
            let status = cluster.replica(2).status().await.unwrap();
            assert_eq!(status.leader, None, "sector {sector} of {name}: {status}");
        }
    }
    assert!(tried > 2, "{tried}");
}

#[tokio::test(start_paused = true)]
async fn a_truncated_member_is_registered_anew_by_the_others() {
    let mut cluster = cluster().await;
    let disk = cluster.kill(3, CrashStyle::KeepAll);
    let sectors = written_sectors(&disk, 1);
    let mut in_segments = sectors.iter().filter(|(name, _)| name.ends_with(".seg"));
    let is_cut = |(name, sector): &(String, usize)| {
        let copy = disk.crash(CrashStyle::KeepAll);
        overwrite_sector(&copy, name, *sector);
        Plan::of(&shared(&copy), Choice::Cut).is_ok_and(|plan| plan.loss().is_some())
    };
    let (name, sector) = in_segments.rfind(|sector| is_cut(sector)).unwrap();
    overwrite_sector(&disk, name, *sector);
    repair(&disk, Choice::Cut);
    assert!(disk.contents("lost-data").is_some());
    start(&mut cluster, 3, disk.clone(), HostOptions::new()).await.unwrap();
    assert!(disk.contents("lost-data").is_none());
    assert_is_whole(&mut cluster).await;
}

#[tokio::test(start_paused = true)]
async fn a_member_whose_group_was_dropped_joins_again_and_elects_no_stale_leader() {
    let mut cluster = cluster().await;
    let stale = cluster.kill(2, CrashStyle::KeepAll);
    once(cluster.replica(1).clone(), 100).await.unwrap();
    let first = cluster.kill(1, CrashStyle::KeepAll);
    let third = cluster.kill(3, CrashStyle::KeepAll);
    change_snapshots(&third, |bytes| *bytes.last_mut().unwrap() ^= 1);
    let plan = DropPlan::of(&shared(&third), &log_options(Some(3))).unwrap();
    assert_eq!(plan.dropped().len(), 1);
    plan.apply(None).unwrap();

    cluster.start(3, third).await;
    cluster.start(2, stale).await;
    sleep(Duration::from_secs(10)).await;
    cluster.replica(2).read(Journal::clone).await.unwrap_err();

    cluster.start(1, first).await;
    once(cluster.replica(3).clone(), 101).await.unwrap();
    cluster.settle().await;
    cluster.kill(1, CrashStyle::LoseAll);
    once(cluster.replica(3).clone(), 102).await.unwrap();
    assert!(cluster.journal().await.ends_with(&[100, 101, 102]));
}

#[tokio::test(start_paused = true)]
async fn another_member_changes_nothing_in_a_directory_whose_superblock_names_no_owner() {
    let mut cluster = cluster().await;
    cluster.kill(2, CrashStyle::KeepAll);
    let corrupt = lose_superblock(cluster.kill(3, CrashStyle::KeepAll));
    let ownerless = corrupt.crash(CrashStyle::KeepAll);
    repair(&ownerless, Choice::RebuildSuperblock { owner: None, oldest: None });
    let half_moved = corrupt.crash(CrashStyle::KeepAll);
    half_moved.plan(FaultPlan::none().with(Trigger::From(Call::Rename, 2), Fault::PowerOff));
    start(&mut cluster, 3, half_moved.clone(), HostOptions::new()).await.unwrap_err();
    for disk in [corrupt, ownerless, half_moved.crash(CrashStyle::KeepAll)] {
        let contents = || Vec::from_iter(disk.files().into_iter().map(|name| (disk.contents(&name), name)));
        let before = contents();
        let refusal = start(&mut cluster, 2, disk.clone(), HostOptions::new()).await.unwrap_err().to_string();
        assert!(refusal.contains("belongs to owner 3"), "{refusal}");
        assert!(contents() == before);
    }
}

#[tokio::test(start_paused = true)]
async fn an_io_error_that_is_no_bad_sector_sets_nothing_aside() {
    const EIO: Fault = Fault::Os(5);
    let mut cluster = cluster().await;
    let original = cluster.kill(3, CrashStyle::KeepAll);
    // The first read is that of `replica/groups`, and the next is the log's.
    for (trigger, fault, starts) in [
        (Trigger::Nth(Call::Read, 0), EIO, true),
        (Trigger::Nth(Call::Read, 1), EIO, true),
        (Trigger::From(Call::Read, 0), EIO, false),
        (Trigger::From(Call::Read, 1), Fault::Error(ErrorKind::PermissionDenied), false),
        (Trigger::From(Call::List, 0), EIO, false),
    ] {
        let disk = original.crash(CrashStyle::KeepAll);
        disk.plan(FaultPlan::none().with(trigger, fault));
        let started = start(&mut cluster, 3, disk.clone(), HostOptions::new()).await;
        assert_eq!(started.is_ok(), starts, "{trigger:?}: {started:?}");
        assert!(!disk.files().iter().any(|name| name.starts_with("corrupt-")), "{trigger:?}");
        cluster.servers.remove(&3);
    }
}

#[cfg(unix)]
#[tokio::test]
async fn a_leader_whose_snapshot_directory_is_removed_still_brings_a_follower_up_to_date() {
    let mut cluster = Cluster::new(5, |_| HostOptions::new());
    let dir = tempfile::tempdir().unwrap();
    let options = HostOptions::new().timeout(Duration::from_mins(1)).snapshot_every(2).retained_bytes(0);
    let options = options.transport(cluster.mesh.listen(&cluster.addresses[0].1));
    let log = log_options(Some(1)).wal(seawall::Options::new().segment_size(256 << 10));
    let host = options.start_in(dir.path(), log, cluster.addresses.clone()).await.unwrap();
    let leader = found(&host, GROUP, [1], Journal::default()).await;
    for command in 0..4 {
        once(leader.clone(), command).await.unwrap();
    }
    status_when(&leader, |status| status.node.first > 1).await;
    sleep(Duration::from_millis(200)).await;
    std::fs::remove_dir_all(dir.path().join("snapshots")).unwrap();

    cluster.start(2, SimDisk::new()).await;
    leader.add_learner(2).await.unwrap();
    assert_eq!(
        cluster.replica(2).within(Duration::from_mins(1)).read(Journal::clone).await.unwrap().0,
        [0, 1, 2, 3]
    );
    assert!(dir.path().join("snapshots").read_dir().unwrap().count() > 0);
    host.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_running_host_rewrites_the_files_beside_its_log() {
    let mut cluster = cluster().await;
    cluster.servers[&3].host.drain().await.unwrap();
    for name in ["identity", "incarnations", "groups"] {
        cluster.servers[&3].disk.put(&format!("replica/{name}"), b"rot");
    }
    tokio::time::sleep(std::time::Duration::from_secs(61)).await;
    status_with(cluster.replica(3), TroubleReason::CorruptFile).await;
    cluster.restart(3).await;
    assert!(cluster.servers[&3].host.is_drained());
    assert_is_whole(&mut cluster).await;

    let disk = cluster.kill(3, CrashStyle::KeepAll);
    disk.put("replica/groups", b"rot");
    start(&mut cluster, 3, disk, HostOptions::new()).await.unwrap();
    status_says(cluster.replica(3), "drain it again").await;
}
