//! Whatever a loop accepts is written, however large it is in the log.

use std::assert_matches;
use std::sync::Arc;

use raft::eraftpb::{Entry, MessageType};
use raft::{Config, NO_LIMIT};
use seawall::Options;
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::raft::{Error, RaftLog, RaftOptions, Refusal};
use seawall_test_support::codec::Padding;
use seawall_test_support::raft::{conf, entry, snapshot};

use super::member::{Member, after_a_split, append_after, from_leader, settle};
use super::{GROUP, SEGMENT};

fn wal() -> Options {
    Options::new().segment_size(SEGMENT).threads(false)
}

fn open(disk: &SimDisk, wal: Options) -> RaftLog {
    RaftOptions::new().create_by_default().wal(wal).open_on(Arc::new(disk.clone())).unwrap()
}

/// A leader and its follower, whose messages have no limit.
fn pair(wal: &Options) -> [Member; 2] {
    let [mut leader, mut follower] = [1, 2].map(|id| {
        let storage = open(&SimDisk::new(), wal.clone()).create_group(GROUP, conf(&[1, 2])).unwrap();
        let mut member = Member::start(&Config { max_size_per_msg: NO_LIMIT, ..Config::new(id) }, storage);
        member.saves_checkpoints = false;
        member
    });
    leader.campaign().unwrap();
    settle(&mut [&mut leader, &mut follower]);
    [leader, follower]
}

fn sized_entry(index: u64, bytes: usize) -> Entry {
    let mut entry = entry(index, 1);
    entry.data = vec![7; bytes].into();
    entry
}

/// With small segments, the largest entry leaves no space for a HardState in its batch.
#[test]
fn an_entry_of_the_largest_size_is_committed_and_a_larger_one_is_refused() {
    for wal in [wal().max_record_size(1000), wal()] {
        let [mut leader, mut follower] = pair(&wal);
        let max = leader.storage().log().wal().max_record_size() as usize;
        for (context, overhead) in [(&b""[..], 0), (b"id", 6)] {
            for member in [&mut leader, &mut follower] {
                let refusal = member.propose(context, &vec![7; max - overhead + 1]).unwrap_err();
                assert_matches!(refusal, Refusal::EntryTooLarge { .. });
                member.propose(context, &vec![7; max - overhead]).unwrap();
                member.propose(context, &vec![7; max - overhead]).unwrap();
            }
            settle(&mut [&mut leader, &mut follower]);
        }
        assert_eq!((leader.state.len(), follower.state.len()), (8, 8));
        assert_eq!(follower.storage().hard_state().commit, 9);
    }
}

#[test]
fn an_entry_that_a_codec_enlarges_beyond_a_segment_is_refused() {
    let [mut leader, mut follower] = pair(&wal().codec(Arc::new(Padding)));
    let max = leader.storage().log().wal().max_record_size() as usize;
    let accepted = (max - 300..=max).rev().position(|bytes| leader.propose(b"", &vec![7; bytes]).is_ok());
    assert!(accepted.is_some_and(|refused| refused > 0), "{accepted:?}");
    settle(&mut [&mut leader, &mut follower]);
    assert_eq!(follower.state, [7]);
}

#[test]
fn a_forwarded_proposal_that_is_too_large_is_refused() {
    let [mut leader, mut follower] = pair(&wal().max_record_size(1000));
    follower.raw.propose(vec![], vec![7; 1001]).unwrap();
    follower.run();
    let refusal = leader.step(follower.outbox.pop().unwrap()).unwrap_err();
    assert_matches!(refusal, Refusal::EntryTooLarge { size: 1001, max: 1000, .. });
    leader.run();
}

#[test]
fn keys_beyond_one_batch_are_refused_at_the_call() {
    let [mut leader, mut follower] = pair(&wal());
    let mut put = |key: &u32| leader.ready_loop.put(GROUP, &key.to_le_bytes(), &[7; 1000]);
    let accepted = (0..200).find(|key| put(key).is_err()).unwrap();
    assert_matches!(put(&accepted), Err(Error::Log(seawall::Error::BatchTooLarge { .. })));
    // The keys leave no space for this entry.
    leader.propose(b"", &[7; 2000]).unwrap();
    settle(&mut [&mut leader, &mut follower]);
    let last = leader.storage().log().get(GROUP, &(accepted - 1).to_le_bytes()).unwrap();
    assert!(accepted > 50 && last.is_some() && follower.state == [7]);
    leader.ready_loop.put(GROUP, &accepted.to_le_bytes(), &[7; 1000]).unwrap();
}

#[test]
fn a_follower_catches_up_although_its_codec_pads_small_entries() {
    let [mut leader, mut follower] = pair(&wal().codec(Arc::new(Padding)));
    for _ in 0..1000 {
        leader.propose(b"", b"x").unwrap();
        leader.run();
    }
    leader.outbox.clear();
    for _ in 0..10 {
        leader.raw.tick();
        settle(&mut [&mut leader, &mut follower]);
    }
    assert_eq!(follower.state.len(), 1000);
}

/// Each crash leaves the state of a member that had received a shorter append.
#[test]
fn each_part_of_a_ready_has_the_term_and_the_commit_index() {
    let disk = SimDisk::new();
    let mut follower = Member::on(2, &open(&disk, wal()), &conf(&[1, 2]));
    let max = follower.storage().log().wal().max_record_size() as usize;
    let sizes = [max, 10, 30_000, 30_000, 30_000, max, max, 10, max];
    let entries: Vec<Entry> = (1..).zip(sizes).map(|(index, bytes)| sized_entry(index, bytes)).collect();
    follower.step(append_after(0, &entries, 9)).unwrap();
    disk.keep_history();
    follower.run();
    assert_eq!((follower.state.len(), follower.storage().hard_state().commit), (9, 9));
    assert_eq!(follower.storage().durable_index(), 9);

    let mut lengths = Vec::new();
    for call in disk.history() {
        let left = open(&disk.before(call).unwrap().crash(CrashStyle::KeepAll), wal());
        let stored = left.group(GROUP).unwrap().recovered();
        assert!(stored.last_index == 0 || (stored.term == 1 && stored.commit + 1 >= stored.last_index));
        lengths.push(stored.last_index);
    }
    lengths.dedup();
    assert!(lengths.len() > 4, "{lengths:?}");
}

/// The snapshot discards the log, and a crash before the last part would lose the entries.
#[test]
fn a_late_snapshot_is_not_written_apart_from_the_acknowledged_entries_after_it() {
    let mut member = after_a_split();
    let entries: Vec<Entry> = (7..=10).map(|index| sized_entry(index, 30_000)).collect();
    member.raw.step(append_after(6, &entries, 0)).unwrap();
    member.run();
    member.raw.request_snapshot().unwrap();
    let mut late = from_leader(MessageType::MsgSnapshot);
    late.set_snapshot(snapshot(5, 1, &[1, 2]));
    member.raw.step(late).unwrap();
    let written = member.storage().log().wal().next_lsn();
    member.try_run().unwrap_err();
    assert_eq!(member.storage().log().wal().next_lsn(), written);
}
