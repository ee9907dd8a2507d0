//! Tests the `RawNode` loop from the rustdoc of `RaftLog::submit`, including across a power
//! failure.

use std::sync::Arc;

use raft::eraftpb::{ConfState, MessageType};
use raft::{Config, RawNode};
use seawall::io::Disk;
use seawall::io::sim::{CrashStyle, SimDisk};
use seawall::raft::{RaftOptions, SafeStorage};
use seawall_test_support::gated_disk::HangingDisk;
use seawall_test_support::raw_loop::Member;

const GROUP: u64 = 7;

/// Starts member `id` from this disk. The group has voter 1 and learner 2.
fn start(id: u64, disk: Arc<dyn Disk>) -> Member {
    let log = RaftOptions::new().node_id(id).open_on(disk).unwrap();
    let members = ConfState::from((vec![1], vec![2]));
    let storage = log.group(GROUP).unwrap_or_else(|| log.create_group(GROUP, members).unwrap());
    let start = storage.start_from(0, 0).unwrap();
    let config = Config { id, applied: start.applied, ..Config::default() };
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    let raw = RawNode::new(&config, SafeStorage::new(storage), &logger).unwrap();
    Member { group: GROUP, log, raw, to_send: vec![], to_apply: vec![], in_flight: Default::default() }
}

/// Exchanges messages until both members are quiet. With `waits`, also waits for their writes.
fn exchange(one: &mut Member, two: &mut Member, waits: bool) {
    loop {
        for member in [&mut *one, &mut *two] {
            member.run().unwrap();
            while waits && !member.in_flight.is_empty() {
                std::thread::yield_now();
                member.durable().unwrap();
            }
        }
        let to_two = std::mem::take(&mut one.to_send);
        let to_one = std::mem::take(&mut two.to_send);
        if to_one.is_empty() && to_two.is_empty() {
            return;
        }
        to_one.into_iter().for_each(|m| one.raw.step(m).unwrap());
        to_two.into_iter().for_each(|m| two.raw.step(m).unwrap());
    }
}

/// Returns the applied commands with their index and term.
fn applied(member: &Member) -> Vec<(u64, u64, Vec<u8>)> {
    member.to_apply.iter().map(|e| (e.index, e.term, e.data.to_vec())).collect()
}

/// The only voter elects itself while its disk is stalled. If it sent messages before the term was
/// durable, it would reuse the term with different entries after the power failure, and the learner
/// would keep the old ones.
#[test]
fn voter_and_learner_agree_after_power_failure() {
    let disk = SimDisk::new();
    let (hanging, gate) = HangingDisk::new(Arc::new(disk.clone()));
    let mut voter = start(1, hanging);
    let mut learner = start(2, Arc::new(SimDisk::new()));
    gate.close("fdatasync", ".seg");
    voter.raw.campaign().unwrap();
    voter.run().unwrap();
    voter.raw.propose(vec![], b"lost".to_vec()).unwrap();
    exchange(&mut voter, &mut learner, false);
    assert!(voter.raw.raft.state == raft::StateRole::Leader && voter.in_flight.len() == 2);

    let left = disk.crash(CrashStyle::LoseAll);
    gate.open();
    drop(voter);
    let mut voter = start(1, Arc::new(left));
    voter.raw.campaign().unwrap();
    exchange(&mut voter, &mut learner, true);
    voter.raw.propose(vec![], b"kept".to_vec()).unwrap();
    for _ in 0..30 {
        voter.raw.tick();
        exchange(&mut voter, &mut learner, true);
    }
    assert_eq!(applied(&voter).last().map(|(.., data)| data.as_slice()), Some(&b"kept"[..]));
    assert_eq!(applied(&learner), applied(&voter));
}

/// Once its term is durable, a leader sends entries before they are on its own disk.
#[test]
fn leader_replicates_before_own_sync() {
    let (hanging, gate) = HangingDisk::new(Arc::new(SimDisk::new()));
    let mut voter = start(1, hanging);
    let mut learner = start(2, Arc::new(SimDisk::new()));
    voter.raw.campaign().unwrap();
    exchange(&mut voter, &mut learner, true);
    gate.close("fdatasync", ".seg");
    voter.raw.propose(vec![], b"a".to_vec()).unwrap();
    voter.run().unwrap();
    assert!(voter.to_send.iter().any(|m| m.get_msg_type() == MessageType::MsgAppend && m.entries.len() == 1));
    gate.open();
}

#[test]
fn rustdoc_matches_tested_loop() {
    let lines = include_str!("../../src/raft/log.rs").lines();
    let docs = lines.filter_map(|line| line.trim_start().strip_prefix("///"));
    let shown: Vec<_> = docs.map(|line| line.strip_prefix(' ').unwrap_or(line)).collect();
    assert!(shown.join("\n").contains(include_str!("../support/src/raw_loop.rs").trim()));
}
