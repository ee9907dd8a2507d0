//! A member whose log is too corrupt to open is rebuilt from its peers.

use std::collections::BTreeMap;
use std::sync::Arc;

use seawall::io::sim::{CrashStyle, Fault, FaultPlan, SECTOR, SimDisk, Trigger};
use seawall::io::{Access, Disk, write_all_at};
use seawall_replica::{Error, HostOptions, Status};

use crate::cluster::{
    Cluster, GROUP, How, Journal, Note, Server, log_options, once, start_syncing, status_says, status_when,
};

const COMMANDS: u64 = 25;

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

/// The sectors of each file that are not all zeros.
fn written_sectors(disk: &SimDisk) -> Vec<(String, usize)> {
    let of_file = |name: String| {
        let bytes = disk.contents(&name).unwrap();
        let is_written = |(_, sector): &(usize, &[u8])| sector.iter().any(|byte| *byte != 0);
        let written: Vec<_> = bytes.chunks(SECTOR).enumerate().filter(is_written).map(|(at, _)| at).collect();
        written.into_iter().map(move |sector| (name.clone(), sector))
    };
    disk.files().into_iter().flat_map(of_file).collect()
}

#[tokio::test(start_paused = true)]
async fn a_member_returns_whichever_sector_is_corrupt() {
    let mut original = cluster().await;
    let disks = [1, 2, 3].map(|id| original.kill(id, CrashStyle::KeepAll));
    let sectors = written_sectors(&disks[2]);
    let mut rebuilt = 0;
    for (name, sector) in &sectors {
        println!("sector {sector} of {name}");
        let mut cluster = Cluster::new(2, |_| HostOptions::new());
        let [first, second, third] = disks.each_ref().map(|disk| disk.crash(CrashStyle::KeepAll));
        overwrite_sector(&third, name, *sector);
        cluster.start(1, first, How::Open).await;
        cluster.start(2, second, How::Open).await;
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
            cluster.start(id, disk.crash(CrashStyle::KeepAll), How::Open).await;
        }
        cluster.settle().await;
        cluster.replica(1).transfer_leader(leader).await.unwrap();
        cluster.settle().await;
        cluster
    };
    let sectors = written_sectors(&running(3).await.servers[&3].disk);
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
    for call in 0.. {
        let mut cluster = Cluster::new(3, |_| HostOptions::new());
        let [first, second, third] = disks.each_ref().map(|disk| disk.crash(CrashStyle::KeepAll));
        let third = lose_superblock(third);
        third.plan(FaultPlan::none().with(Trigger::At(call), Fault::PowerOff));
        let is_complete = start(&mut cluster, 3, third.clone(), HostOptions::new()).await.is_ok();
        cluster.servers.clear();
        let third = third.crash(CrashStyle::Chaos(call));
        cluster.start(1, first, How::Open).await;
        cluster.start(2, second, How::Open).await;
        start(&mut cluster, 3, third.clone(), HostOptions::new()).await.unwrap();
        assert_is_whole(&mut cluster).await;
        assert!(
            data_files(&third, "corrupt-1/") == data_files(&disks[2], ""),
            "after a crash at call {call}: {:#?}",
            third.files()
        );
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
    cluster.start(2, stale, How::Open).await;
    status_says(cluster.replica(3), "sim/corrupt-1").await;
    cluster.replica(2).read(Journal::clone).await.unwrap_err();
    cluster.start(1, first, How::Open).await;
    cluster.settle().await;
    assert_eq!(cluster.journal().await.last(), Some(&100));
}

#[tokio::test(start_paused = true)]
async fn a_log_stays_where_it_is_if_it_is_needed_or_too_large() {
    let mut three = cluster().await;
    let of_three = three.kill(3, CrashStyle::KeepAll);
    three.start(3, of_three.crash(CrashStyle::KeepAll), How::Open).await;
    three.replica(3).within(std::time::Duration::from_secs(20)).remove(2).await.unwrap();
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

#[tokio::test]
async fn a_log_on_a_real_disk_is_rebuilt_although_it_must_not_be_created() {
    let mut cluster = Cluster::new(4, |_| HostOptions::new());
    cluster.start(1, SimDisk::new(), How::Create(3)).await;
    cluster.start(2, SimDisk::new(), How::Create(3)).await;
    let dir = tempfile::tempdir().unwrap();
    let start = async |is_first| {
        let wal = seawall::Options::new().segment_size(256 << 10).create_if_missing(is_first);
        let options = HostOptions::new().timeout(std::time::Duration::from_secs(60)).snapshot_every(2);
        let options = options.transport(cluster.mesh.listen(&cluster.addresses[2].1));
        options.start_in(dir.path(), log_options(Some(3)).wal(wal), cluster.addresses.clone()).await.unwrap()
    };
    let host = start(true).await;
    let replica = host.create(GROUP, [1, 2, 3], Journal::default()).await.unwrap();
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
