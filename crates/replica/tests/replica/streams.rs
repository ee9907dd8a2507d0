//! Replicated streams. The simulator searches their faults; these tests show their calls and costs.

use std::assert_matches;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use seawall::io::Disk;
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::raft::lost_quorum::{NewMembers, RecoverError, Survey};
use seawall::streams::Keep;
use seawall_replica::{BatchId, Error, FailureReason, HostOptions, Stream, StreamState};
use tokio::time::{sleep, timeout};

use crate::cluster::{Cluster, GROUP, Journal, Note, found, host, log_options, status_when};
use crate::corruption::{FIRST, corrupt};
use crate::mesh::Mesh;
use crate::restores::{backup_of, recover};

type Streams = Cluster<StreamState>;

const MESSAGE_BYTES: usize = 20 << 10;

impl Streams {
    async fn run(&mut self, id: u64, disk: SimDisk) {
        self.start_with(id, disk, StreamState::new()).await.unwrap();
    }

    async fn three() -> Streams {
        let mut cluster = Streams::empty(3, |_| HostOptions::new());
        cluster.found_with([(); 3].map(|()| StreamState::new())).await;
        cluster.elect_first().await;
        cluster
    }

    fn stream(&self, id: u64) -> Stream {
        self.replica(id).stream()
    }
}

fn message(offset: u64) -> Vec<u8> {
    let mut bytes = (FIRST + offset).to_le_bytes().to_vec();
    bytes.resize(MESSAGE_BYTES, 1);
    bytes
}

async fn append(stream: &Stream, offsets: std::ops::Range<u64>) {
    for offset in offsets {
        assert_eq!(stream.append(&[message(offset)]).await.unwrap(), offset..offset + 1);
    }
}

async fn assert_has(stream: &Stream, offsets: std::ops::Range<u64>) {
    timeout(Duration::from_mins(1), stream.wait_for(offsets.end - 1)).await.unwrap().unwrap();
    assert_eq!(stream.offsets().await.unwrap(), offsets);
    if let Some(trimmed) = offsets.start.checked_sub(1) {
        let read = stream.read(trimmed, 1).await.map(|messages| messages.len());
        assert_matches!(read, Err(Error::Trimmed { first, .. }) if first == offsets.start);
    }
    let messages = stream.read(offsets.start, u64::MAX).await.unwrap();
    assert_eq!(messages.iter().map(|it| it.offset).collect::<Vec<_>>(), Vec::from_iter(offsets));
    assert!(messages.iter().all(|it| it.payload == message(it.offset)));
}

#[tokio::test(start_paused = true)]
async fn offsets_are_dense_across_members_and_elections() {
    let cluster = Streams::three().await;
    let waiting = tokio::spawn({
        let stream = cluster.stream(3);
        async move { stream.wait_for(8).await }
    });
    for id in 1..=3 {
        assert!(!waiting.is_finished());
        cluster.replica(id).transfer_leader(id % 3 + 1).await.unwrap();
        let batch = [0, 1, 2].map(|number| format!("{id}.{number}"));
        assert_eq!(cluster.stream(id).append(&batch).await.unwrap(), 3 * id - 3..3 * id);
    }
    waiting.await.unwrap().unwrap();
    let stream = cluster.stream(3);
    let read = async |offset, max_bytes| {
        let messages = stream.read(offset, max_bytes).await.unwrap();
        messages.iter().map(|it| String::from_utf8(it.payload.to_vec()).unwrap()).collect::<Vec<_>>()
    };
    assert_eq!(read(4, 1).await, ["2.1", "2.2"]);
    assert_eq!(read(5, 1 << 20).await, ["2.2", "3.0", "3.1", "3.2"]);
    assert!(read(9, 1 << 20).await.is_empty());
    assert_matches!(stream.append(&[""; 0]).await, Err(Error::Invalid { .. }));
    assert_matches!(stream.append(&[vec![0; 9 << 20]]).await, Err(Error::Refused { .. }));
    assert_matches!(stream.trim_before(10).await, Err(Error::Invalid { .. }));
}

#[tokio::test(start_paused = true)]
async fn a_producer_retries_at_another_host_without_a_duplicate() {
    let mut cluster = Streams::three().await;
    let producer = cluster.stream(1).register_producer().await.unwrap();
    let batch = |sequence| BatchId { producer, sequence };
    assert_eq!(cluster.stream(1).append_once(batch(0), &[message(0)]).await.unwrap(), 0..1);
    cluster.kill(1, CrashStyle::KeepAll);
    let stream = cluster.stream(2).within(Duration::from_secs(30));
    assert_eq!(stream.append_once(batch(0), &[message(0)]).await.unwrap(), 0..1);
    assert_matches!(stream.append_once(batch(2), &[message(2)]).await, Err(Error::Refused { .. }));
    assert_eq!(stream.append_once(batch(1), &[message(1)]).await.unwrap(), 1..2);
    assert_has(&cluster.stream(3), 0..2).await;

    for _ in 0..1024 {
        stream.register_producer().await.unwrap();
    }
    let forgotten = stream.append_once(batch(1), &[message(1)]).await.unwrap_err();
    assert!(matches!(forgotten, Error::UnknownProducer { .. }) && !forgotten.had_no_effect(), "{forgotten}");
}

#[tokio::test(start_paused = true)]
async fn retention_is_replicated_and_frees_the_disk() {
    let cluster = Streams::three().await;
    let stream = cluster.stream(2);
    append(&stream, 0..300).await;
    // The stream's times come from the real clock.
    std::thread::sleep(Duration::from_millis(1500));
    let between = SystemTime::now();
    append(&stream, 300..310).await;
    assert!(cluster.file_bytes(3, ".seg") > 300 * MESSAGE_BYTES);
    assert!(cluster.file_bytes(3, ".snap") < 4096, "a snapshot holds no message");
    assert_eq!(cluster.stream(3).find_time(between).await.unwrap(), Some(300));
    assert_eq!(stream.find_time(SystemTime::now() + Duration::from_secs(1)).await.unwrap(), None);

    assert_eq!(stream.trim(Keep::all()).await.unwrap(), 0);
    assert_eq!(stream.trim_before(7).await.unwrap(), 7);
    assert_eq!(stream.trim(Keep::all().about(100 * MESSAGE_BYTES as u64)).await.unwrap(), 210);
    let age = between.elapsed().unwrap() + Duration::from_millis(750);
    assert_eq!(stream.trim(Keep::all().for_at_most(age)).await.unwrap(), 300);
    sleep(Duration::from_secs(15)).await;
    for id in 1..=3 {
        assert_has(&cluster.stream(id), 300..310).await;
        // Up to 16 freed files stay as spares, so the directory shows less of the difference.
        let segments = cluster.servers[&id].host.log().unwrap().wal().segments().len();
        assert!(segments <= 3, "{segments} of 256 KiB each");
    }
}

#[tokio::test(start_paused = true)]
async fn a_consumer_learns_of_a_trim_that_leaves_no_message() {
    let cluster = Streams::three().await;
    let stream = cluster.stream(2);
    append(&stream, 0..3).await;
    assert_eq!(stream.read(0, 1).await.unwrap().len(), 1);
    stream.trim_before(3).await.unwrap();
    timeout(Duration::from_mins(1), stream.wait_for(1)).await.unwrap().unwrap();
    assert_matches!(stream.read(1, 1).await, Err(Error::Trimmed { offset: 1, first: 3, .. }));
    assert!(stream.read(3, 1).await.unwrap().is_empty());
}

/// Without its peers, a restarted member may not have replayed the trim that compacted its log.
#[tokio::test(start_paused = true)]
async fn a_restarted_member_does_not_skip_trimmed_messages() {
    let mut cluster = Streams::three().await;
    append(&cluster.stream(1), 0..250).await;
    sleep(Duration::from_secs(5)).await;
    cluster.stream(1).trim_before(100).await.unwrap();
    status_when(cluster.replica(3), |status| status.node.first > 100).await;
    let [_, _, third] = [1, 2, 3].map(|id| cluster.kill(id, CrashStyle::KeepAll));
    cluster.run(3, third).await;
    let read = cluster.stream(3).read(99, 1).await.map(|messages| messages.len());
    assert_matches!(read, Err(Error::Trimmed { offset: 99, first: 100, .. }));
}

#[tokio::test(start_paused = true)]
async fn new_and_lagging_members_get_the_retained_entries_and_nothing_else() {
    let mut cluster = Streams::three().await;
    let lagging = cluster.kill(3, CrashStyle::KeepAll);
    let stream = cluster.stream(1);
    append(&stream, 0..200).await;
    stream.trim_before(150).await.unwrap();
    sleep(Duration::from_secs(10)).await;
    cluster.run(3, lagging).await;
    cluster.run(4, SimDisk::new()).await;
    cluster.replica(1).within(Duration::from_mins(1)).set_members([1, 2, 3, 4], []).await.unwrap();
    for id in [3, 4] {
        assert_has(&cluster.stream(id), 150..200).await;
        assert_eq!(cluster.stored(id).first_index, cluster.stored(1).first_index);
        let disk = cluster.kill(id, CrashStyle::KeepAll);
        cluster.run(id, disk).await;
        assert_has(&cluster.stream(id), 150..200).await;
    }
    cluster.replica(4).transfer_leader(4).await.unwrap();
    append(&cluster.stream(4), 200..201).await;
}

/// Member 3 has its snapshot, and only a part of the retained messages `10..200`.
async fn with_third_member_catching_up() -> Streams {
    let mut cluster = Streams::three().await;
    let lagging = cluster.kill(3, CrashStyle::KeepAll);
    append(&cluster.stream(1), 0..200).await;
    cluster.stream(1).trim_before(10).await.unwrap();
    sleep(Duration::from_secs(10)).await;
    cluster.mesh.throttle(1 << 20);
    cluster.run(3, lagging).await;
    status_when(cluster.replica(3), |status| status.snapshots_received == 1 && status.node.last > 30).await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_member_that_is_catching_up_resumes_after_a_restart_and_cannot_be_recovered() {
    let mut cluster = with_third_member_catching_up().await;
    let disk = cluster.kill(3, CrashStyle::KeepAll);
    let survey = Survey::of(&(Arc::new(disk.clone()) as Arc<dyn Disk>), &log_options(Some(3))).unwrap();
    let recovery = survey.replica(GROUP).unwrap().recovery(&NewMembers::voters([3]));
    assert_matches!(recovery, Err(RecoverError::CatchingUp { .. }));
    drop(survey);
    cluster.run(3, disk).await;
    assert_has(&cluster.stream(3), 10..200).await;
    assert_eq!(cluster.replica(3).status().await.unwrap().snapshots_received, 0);
}

#[tokio::test(start_paused = true)]
async fn a_member_that_is_catching_up_helps_to_replace_a_dead_leader() {
    let mut cluster = with_third_member_catching_up().await;
    let leader = cluster.replica(3).status().await.unwrap().leader.unwrap();
    cluster.kill(leader, CrashStyle::KeepAll);
    let survivor = if leader == 1 { 2 } else { 1 };
    append(&cluster.stream(survivor).within(Duration::from_mins(1)), 200..201).await;
    assert_has(&cluster.stream(3), 10..201).await;
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_message_below_the_snapshot_is_kept_until_a_peer_repairs_it() {
    let mut cluster = Streams::three().await;
    append(&cluster.stream(1), 0..250).await;
    assert_has(&cluster.stream(3), 0..250).await;
    sleep(Duration::from_secs(5)).await;
    assert!(cluster.stored(3).snapshot.is_some());
    let [first, second, third] = [1, 2, 3].map(|id| cluster.kill(id, CrashStyle::KeepAll));
    corrupt(&third, ".seg", FIRST + 20);
    cluster.run(3, third).await;
    let stream = cluster.stream(3);
    assert_eq!(stream.read(0, u64::MAX).await.unwrap().len(), 20);
    assert_matches!(stream.read(20, 1).await, Err(Error::Unavailable { .. }));
    sleep(Duration::from_secs(30)).await;
    assert_eq!(stream.read(21, 1).await.unwrap()[0].offset, 21);
    cluster.run(1, first).await;
    cluster.run(2, second).await;
    status_when(cluster.replica(3), |status| status.node.repaired == 1).await;
    assert_has(&stream, 0..250).await;
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_message_above_the_snapshot_does_not_look_like_the_end() {
    let mut cluster = Streams::three().await;
    append(&cluster.stream(1), 0..60).await;
    sleep(Duration::from_secs(5)).await;
    let [first, _, third] = [1, 2, 3].map(|id| cluster.kill(id, CrashStyle::KeepAll));
    corrupt(&third, ".seg", FIRST + 20);
    cluster.run(3, third).await;
    sleep(Duration::from_secs(5)).await;
    let stream = cluster.stream(3);
    assert_eq!(stream.read(0, u64::MAX).await.unwrap().len(), 20);
    for offset in [20, 40] {
        assert_matches!(stream.read(offset, 1).await, Err(Error::Unavailable { .. }));
    }
    cluster.run(1, first).await;
    status_when(cluster.replica(3), |status| status.node.repaired == 1).await;
    assert_has(&stream, 0..60).await;
    assert!(stream.read(60, 1).await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_trim_just_past_a_corrupt_message_drops_it() {
    let mut cluster = Streams::three().await;
    append(&cluster.stream(1), 0..250).await;
    assert_has(&cluster.stream(3), 0..250).await;
    sleep(Duration::from_secs(5)).await;
    for (id, disk) in [1, 2, 3].map(|id| (id, cluster.kill(id, CrashStyle::KeepAll))) {
        corrupt(&disk, ".seg", FIRST + 20);
        cluster.run(id, disk).await;
    }
    cluster.elect_first().await;
    assert!(cluster.stream(1).read(20, 1).await.is_err());
    let status = status_when(cluster.replica(1), |status| !status.node.corrupt.is_empty()).await;
    assert_eq!(cluster.stream(1).trim_before(21).await.unwrap(), 21);
    sleep(Duration::from_secs(30)).await;
    assert!(cluster.stored(1).first_index > status.node.corrupt[0].index);
    assert_has(&cluster.stream(1), 21..250).await;
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_snapshot_costs_no_message() {
    let mut cluster = Streams::three().await;
    append(&cluster.stream(1), 0..250).await;
    cluster.stream(1).trim_before(100).await.unwrap();
    status_when(cluster.replica(3), |status| status.node.first > 100).await;
    let disk = cluster.kill(3, CrashStyle::KeepAll);
    for name in disk.files().into_iter().filter(|name| name.ends_with(".snap")) {
        disk.take(&name);
    }
    cluster.run(3, disk).await;
    assert_has(&cluster.stream(3), 100..250).await;
}

#[tokio::test(start_paused = true)]
async fn a_group_of_another_state_machine_does_not_run_as_a_stream() {
    let (host, _syncing) = host(&Mesh::default(), 1, &SimDisk::new()).await;
    found(&host, GROUP, [1], Journal::default()).await.propose(Note(1, 0)).await.unwrap();
    host.stop_group(GROUP).await;
    let replica = host.open(GROUP, StreamState::new()).await.unwrap();
    replica.ended().await;
    assert_eq!(replica.failure(), Some(FailureReason::UnknownFormat));
    let journal = host.open(GROUP, Journal::default()).await.unwrap();
    assert_eq!(journal.read(Clone::clone).await.unwrap().0, [1]);
}

#[tokio::test(start_paused = true)]
async fn the_id_changes_only_when_offsets_may_be_used_again() {
    let mut cluster = Streams::three().await;
    append(&cluster.stream(1), 0..2).await;
    let first = cluster.stream(1).id().await.unwrap();
    cluster.replica(1).transfer_leader(3).await.unwrap();
    assert_eq!(cluster.stream(2).id().await.unwrap(), first);
    let backups = [(); 2].map(|()| backup_of(&cluster.servers[&1].host));
    let in_place = cluster.servers[&1].disk.kill();

    let mut ids = vec![0, first];
    for disk in backups.into_iter().chain([in_place]) {
        cluster.servers.clear();
        recover(Arc::new(disk.clone()), 1, &NewMembers::voters([1]));
        cluster.run(1, disk.clone()).await;
        let id = cluster.stream(1).id().await.unwrap();
        assert!(!ids.contains(&id), "{ids:?}");
        ids.push(id);
        cluster.servers.clear();
        cluster.run(1, disk.kill()).await;
        assert_eq!(cluster.stream(1).id().await.unwrap(), id);
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_with_a_full_disk_recovers_after_a_trim() {
    // The leader compacts beyond the follower's last entry in one case, and not in the other.
    for (first, end) in [(290, 300), (120, 210)] {
        let cluster = Streams::three().await;
        let disk = &cluster.servers[&3].disk;
        disk.set_space(Some(cluster.file_bytes(3, "") as u64 + (3 << 20)));
        append(&cluster.stream(1), 0..end).await;
        sleep(Duration::from_secs(5)).await;
        assert!(cluster.servers[&3].host.log().unwrap().wal().health().full.is_some());

        cluster.stream(1).trim_before(first).await.unwrap();
        assert_has(&cluster.stream(3), first..end).await;
    }
}
