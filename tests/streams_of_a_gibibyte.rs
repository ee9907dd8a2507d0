//! Streaming a 1 GiB snapshot between two nodes needs memory for only one chunk.
//!
//! This binary has a single test, because its allocator counts all allocations. The data is
//! generated and checked on the fly, so that the test measures the nodes and not a disk.
#![cfg(feature = "raft")]

use std::io::{self, Read, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use raft::eraftpb::{ConfState, Message};
use seawall::Options;
use seawall::raft::{
    Apply, Node, NodeConfig, OutgoingSnapshot, Provided, RaftLog, RaftOptions, SnapshotData,
    SnapshotProvider, SnapshotRequest,
};
use seawall_test_support::counting_allocator::peak_of;
use tempfile::TempDir;

#[global_allocator]
static ALLOCATOR: seawall_test_support::counting_allocator::Counting =
    seawall_test_support::counting_allocator::Counting;

const LEN: u64 = 1 << 30;
const CHUNK: usize = 1 << 20;

/// The data repeats after a prime number of bytes, so that no two chunks are the same.
const PERIOD: usize = 1_048_573;

static DATA: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let numbers =
        std::iter::successors(Some(1_u32), |n| Some(n.wrapping_mul(1_664_525).wrapping_add(1_013_904_223)));
    numbers.take(PERIOD).map(|n| n.to_be_bytes()[0]).collect()
});

/// Returns the data from position `at` to the end of the current period.
fn piece(at: u64) -> &'static [u8] {
    &DATA[usize::try_from(at % PERIOD as u64).unwrap()..]
}

struct Generated(u64);

impl Read for Generated {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let read = piece(self.0).read(buf)?;
        self.0 += read as u64;
        Ok(read)
    }
}

struct Checked(Arc<AtomicU64>);

impl Write for Checked {
    fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
        let expected = piece(self.0.load(Ordering::Relaxed));
        let len = buf.len().min(expected.len());
        self.0.fetch_add(len as u64, Ordering::Relaxed);
        if buf[..len] == expected[..len] { Ok(len) } else { Err(io::ErrorKind::InvalidData.into()) }
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Huge(AtomicU64);

impl SnapshotProvider for Huge {
    fn provide(&self, request: &SnapshotRequest) -> Provided {
        self.0.fetch_add(1, Ordering::Relaxed);
        Provided::Snapshot { index: request.at_most, data: SnapshotData::new(LEN, Generated(0)) }
    }
}

fn start(dir: &TempDir, id: u64) -> (RaftLog, Node) {
    let wal = Options::new().segment_size(4 << 20);
    let log = RaftOptions::new()
        .create_by_default()
        .node_id(id)
        .wal(wal)
        .snapshots_on_demand(Arc::new(Huge(AtomicU64::new(0))))
        .open(dir.path())
        .unwrap();
    let members = ConfState::from((vec![1], vec![2]));
    let group = log.create_group(1, members.clone()).unwrap();
    let node = Node::new(NodeConfig::new(id).state_machine(0, 0, members), group).unwrap();
    (log, node)
}

/// Drives a node until it is idle, applying entries. Returns its messages, outgoing snapshots and
/// snapshots to install.
fn settle(node: &mut Node) -> (Vec<Message>, Vec<OutgoingSnapshot>, Vec<Apply>) {
    let mut messages = Vec::new();
    let mut snapshots = Vec::new();
    let mut rest = Vec::new();
    loop {
        let out = node.wait_durable().unwrap();
        if out.is_empty() && node.in_flight() == 0 {
            return (messages, snapshots, rest);
        }
        messages.extend(out.messages);
        snapshots.extend(out.snapshots);
        for apply in out.apply {
            match apply {
                Apply::Entries(_) => node.report_durably_applied(apply.last().0).unwrap(),
                Apply::Snapshot(_) => rest.push(apply),
            }
        }
    }
}

#[test]
fn a_snapshot_of_a_gibibyte_takes_the_memory_of_a_chunk() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (_log, mut leader) = start(&dirs[0], 1);
    let (_other, mut learner) = start(&dirs[1], 2);
    leader.campaign().unwrap();
    drop(settle(&mut leader));
    for n in 0..20u8 {
        let _open = leader.propose(vec![n; 100], Duration::from_mins(1)).unwrap();
        drop(settle(&mut leader));
    }
    let applied = leader.status().applied;
    assert_eq!(leader.compact(applied).unwrap(), applied);
    let mut snapshot = None;
    while snapshot.is_none() {
        leader.tick().unwrap();
        let (messages, mut snapshots, _) = settle(&mut leader);
        snapshot = snapshots.pop();
        for message in messages {
            drop(learner.step(message));
        }
        for message in settle(&mut learner).0 {
            drop(leader.step(message));
        }
    }
    let received = Arc::new(AtomicU64::new(0));
    LazyLock::force(&DATA);
    let mut to_install = Vec::new();
    let used = peak_of(|| {
        let mut snapshot = snapshot.take().unwrap();
        let writer = Box::new(Checked(Arc::clone(&received)));
        let mut receiving = learner.receive_snapshot_into(snapshot.message().clone(), writer).unwrap();
        let mut chunk = vec![0; CHUNK / 4];
        loop {
            match snapshot.read(&mut chunk).unwrap() {
                0 => break,
                n => receiving.write_all(&chunk[..n]).unwrap(),
            }
        }
        receiving.finish().unwrap();
        to_install = settle(&mut learner).2;
    });
    println!("{LEN} bytes: {used} bytes of heap");
    assert_eq!(received.load(Ordering::Relaxed), LEN);
    assert!(used < 2 * CHUNK, "{used} bytes of heap");
    let Some(Apply::Snapshot(handed_out)) = to_install.pop() else { panic!("nothing was handed out") };
    learner.report_durably_applied(handed_out.index()).unwrap();
    leader.report_snapshot(2, true).unwrap();
    for _ in 0..10 {
        leader.tick().unwrap();
        for message in settle(&mut leader).0 {
            drop(learner.step(message));
        }
        for message in settle(&mut learner).0 {
            drop(leader.step(message));
        }
    }
    assert_eq!(learner.status().applied, leader.status().applied);
}
