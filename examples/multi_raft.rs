//! Ten thousand Raft groups in one log, on one thread: one sync for all groups with new entries.
//!
//! `cargo run --release --example multi_raft`
//!
//! Each group has one voter, so that the example needs no network.

use std::error::Error;
use std::time::Instant;

use raft::eraftpb::ConfState;
use raft::{Config, RawNode};
use seawall::raft::{GroupHandler, RaftLog, RaftOptions, ReadyLoop, SafeStorage, Work};

const GROUPS: u64 = 10_000;
const ROUNDS: u64 = 5;
const COMMAND: [u8; 100] = [7; 100];

/// The entries that stay in the log at a checkpoint.
const KEEP: u64 = 10;

type Failure = Box<dyn Error>;

/// One group. Its state machine counts the commands.
struct Member {
    raw: RawNode<SafeStorage>,
    ready_loop: ReadyLoop,
    commands: u64,
}

/// The parts that all groups share. A real server has its transport here.
struct Server;

impl GroupHandler for Server {
    type Member = Member;
    type Error = Failure;

    fn parts(member: &mut Member) -> (&mut ReadyLoop, &mut RawNode<SafeStorage>) {
        (&mut member.ready_loop, &mut member.raw)
    }

    fn handle(&mut self, member: &mut Member, work: Work) -> Result<(), Failure> {
        match work {
            Work::Apply(entries) => {
                member.commands += entries.iter().filter(|entry| !entry.data.is_empty()).count() as u64;
            }
            Work::Restore(snapshot) => member.commands = u64::from_le_bytes(snapshot.data[..].try_into()?),
            // The only voter has nobody to send to, and `snapshot` answers the checkpoints.
            Work::Send(_) | Work::Checkpoint(_) | Work::Reads(_) | Work::Leader(_) => {}
        }
        Ok(())
    }

    fn snapshot(&mut self, member: &mut Member) -> Option<Vec<u8>> {
        Some(member.commands.to_le_bytes().to_vec())
    }
}

/// Does the work of these members. A real server would restart a failed group, and continue.
fn run(members: &mut [Member]) -> Result<(), Failure> {
    match ReadyLoop::run_all(&mut Server, members, KEEP).first() {
        Some(failure) => Err(failure.to_string().into()),
        None => Ok(()),
    }
}

/// Prints the cost of `work`: time, bytes of log, syncs. Returns the syncs.
fn measured(log: &RaftLog, what: &str, work: impl FnOnce() -> Result<(), Failure>) -> Result<u64, Failure> {
    let before = log.wal().stats();
    let start = Instant::now();
    work()?;
    let after = log.wal().stats();
    let took = start.elapsed();
    let bytes = after.written_bytes - before.written_bytes;
    let syncs = after.syncs - before.syncs;
    println!("{what:<44} {:>7.0} ms {:>6} KiB {syncs:>5} syncs", took.as_secs_f64() * 1e3, bytes / 1024);
    Ok(syncs)
}

/// Creates the groups in one batch.
fn create(log: &RaftLog) -> Result<(), Failure> {
    let members = ConfState::from((vec![1], vec![]));
    let mut batch = log.batch();
    for group in 1..=GROUPS {
        batch.create_group(group, &members)?;
    }
    log.commit(batch)?;
    Ok(())
}

/// Starts every group of the log.
fn start(log: &RaftLog) -> Result<Vec<Member>, Failure> {
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    let mut members = Vec::new();
    for group in log.groups() {
        let storage = log.group(group).ok_or("a group is missing")?;
        let (raw, ready_loop) = ReadyLoop::start(&Config::new(1), storage, &logger)?;
        members.push(Member { raw, ready_loop, commands: 0 });
    }
    Ok(members)
}

fn elect(members: &mut [Member]) -> Result<(), Failure> {
    for member in members.iter_mut() {
        member.ready_loop.campaign(&mut member.raw)?;
    }
    run(members)
}

/// Commits one command in each of these groups.
fn commit(members: &mut [Member]) -> Result<(), Failure> {
    for member in members.iter_mut() {
        member.ready_loop.propose(&mut member.raw, Vec::new(), COMMAND.to_vec())?;
    }
    run(members)
}

fn main() -> Result<(), Failure> {
    let dir = tempfile::tempdir()?;
    let log = RaftOptions::new().first_start(true).open(dir.path())?;
    measured(&log, "10,000 groups created in one batch", || create(&log))?;
    let mut members = start(&log)?;
    measured(&log, "an election in each", || elect(&mut members))?;

    for round in 1..=ROUNDS {
        let what = format!("round {round}: a command for each, in one call");
        let syncs = measured(&log, &what, || commit(&mut members))?;
        assert!(syncs <= 10, "expected one sync, plus any for new segments and marker blocks: {syncs}");
    }
    // For comparison: a sync for each group.
    measured(&log, "a command for 100 of them, a call for each", || {
        members[..100].chunks_mut(1).try_for_each(commit)
    })?;

    let space = log.space()?;
    println!("{} KiB live, in files of {} KiB", space.live_bytes / 1024, space.disk_bytes / 1024);
    drop(members);
    log.close()?;

    let begun = Instant::now();
    let log = RaftLog::open(dir.path())?;
    println!("reopened in {:.0} ms", begun.elapsed().as_secs_f64() * 1e3);
    let mut members = start(&log)?;
    run(&mut members)?;
    assert_eq!(members.len() as u64, GROUPS);
    for (member, group) in members.iter().zip(1..) {
        let commands = if group <= 100 { ROUNDS + 1 } else { ROUNDS };
        assert_eq!(member.commands, commands, "group {group}");
    }
    println!("every group is as before");
    Ok(())
}
