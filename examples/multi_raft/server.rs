//! One server: a member of every group, in one log. Each group replicates a number that only rises,
//! so a repeated command is harmless.

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::task::{Wake, Waker};
use std::time::{Duration, Instant};

use raft::eraftpb::{ConfState, EntryType, Message};
use raft::{RawNode, ReadState};
use seawall::raft::{GroupFailure, GroupHandler, RaftOptions, ReadyLoop, SafeStorage, Work};

use crate::transport::{self, Transport};
use crate::{Fallible, GROUPS};

const TICK: Duration = Duration::from_millis(50);

/// The entries that stay in the log at a checkpoint.
const KEEP: u64 = 10;

/// The most events that share one call of `run_all`, so that a flood cannot delay the ticks.
const MAX_EVENTS: usize = 4096;

pub(crate) enum Event {
    Message { group: u64, message: Box<Message> },
    Woken { group: u64 },
    Line(String),
    Stop,
}

/// Tells the server which group's write has become durable.
struct GroupWaker {
    group: u64,
    events: Sender<Event>,
}

impl Wake for GroupWaker {
    fn wake(self: Arc<Self>) {
        drop(self.events.send(Event::Woken { group: self.group })); // fails only after the stop
    }
}

struct Member {
    group: u64,
    raw: RawNode<SafeStorage>,
    ready_loop: ReadyLoop,
    /// The state machine.
    value: u64,
    /// The contexts of the proposals whose clients wait at this server.
    writes: HashSet<Vec<u8>>,
    /// The confirmed reads whose index is not applied yet.
    reads: Vec<ReadState>,
}

/// The parts that all groups share.
struct Server {
    transport: Transport,
    /// The groups that have had input since the last `run_all`.
    with_input: HashSet<u64>,
}

type Groups = HashMap<u64, RefCell<Member>>;

impl GroupHandler for Server {
    type Member = Member;
    type Error = Box<dyn std::error::Error>;

    fn parts(member: &mut Member) -> (&mut ReadyLoop, &mut RawNode<SafeStorage>) {
        (&mut member.ready_loop, &mut member.raw)
    }

    fn handle(&mut self, member: &mut Member, work: Work) -> Fallible<()> {
        match work {
            Work::Send(messages) => messages.iter().try_for_each(|m| self.transport.send(member.group, m))?,
            Work::Apply(entries) => {
                for entry in entries {
                    if entry.get_entry_type() == EntryType::EntryNormal && !entry.data.is_empty() {
                        member.value = member.value.max(u64::from_le_bytes(entry.data[..].try_into()?));
                    }
                    if member.writes.remove(&entry.context[..]) {
                        answer(&entry.context, member.value);
                    }
                }
            }
            Work::Restore(snapshot) => member.value = u64::from_le_bytes(snapshot.data[..].try_into()?),
            Work::Reads(confirmed) => member.reads.extend(confirmed),
            // A new leader may discard the proposals. Their clients ask again.
            Work::Leader(_) => member.writes.clear(),
            Work::Checkpoint(_) => {} // `snapshot` answers it
        }
        let applied = member.ready_loop.applied();
        for read in member.reads.extract_if(.., |read| read.index <= applied) {
            answer(&read.request_ctx, member.value);
        }
        Ok(())
    }

    fn snapshot(&mut self, member: &mut Member) -> Option<Vec<u8>> {
        Some(member.value.to_le_bytes().to_vec())
    }

    fn flush(&mut self) {
        self.transport.flush();
    }
}

fn answer(request: &[u8], value: u64) {
    println!("{} {value}", String::from_utf8_lossy(request));
}

impl Server {
    /// Handles `peer ID ADDRESS`, `NUMBER GROUP raise VALUE` or `NUMBER GROUP read`. The client
    /// never uses a number twice, so that can be raft's context.
    fn take_line(&mut self, groups: &Groups, line: &str) -> Fallible<()> {
        let words: Vec<&str> = line.split(' ').collect();
        let (context, group, request) = match words[..] {
            ["peer", id, address] => return self.transport.connect(id.parse()?, address),
            [number, group, ref request @ ..] => (number.as_bytes().to_vec(), group.parse()?, request),
            _ => return Err("malformed request".into()),
        };
        let member = &mut *groups.get(&group).ok_or("no such group")?.borrow_mut();
        self.with_input.insert(group);
        if let ["raise", value] = request {
            let command = value.parse::<u64>()?.to_le_bytes().to_vec();
            // A refusal usually means that no leader is known yet. The client asks again.
            if member.ready_loop.propose(&mut member.raw, context.clone(), command).is_ok() {
                member.writes.insert(context);
            }
        } else {
            member.raw.read_index(context);
        }
        Ok(())
    }

    fn step(&mut self, groups: &Groups, group: u64, message: Message) {
        let Some(member) = groups.get(&group) else { return };
        let member = &mut *member.borrow_mut();
        if let Err(refusal) = member.ready_loop.step(&mut member.raw, message) {
            eprintln!("{refusal}");
        }
        self.with_input.insert(group);
    }

    /// Does the work of the groups that have had input. Their writes share one sync.
    fn run_groups(&mut self, groups: &Groups) -> Fallible<()> {
        let ids = std::mem::take(&mut self.with_input);
        let members = ids.iter().filter_map(|id| groups.get(id)).map(RefCell::borrow_mut);
        for failure in ReadyLoop::run_all(self, members, KEEP) {
            match failure {
                GroupFailure::Checkpoint { .. } => eprintln!("{failure}"),
                // A real server would start this one group again.
                _ => return Err(failure.to_string().into()),
            }
        }
        Ok(())
    }
}

fn start_groups(id: u64, dir: &str, is_first_start: bool, events: &Sender<Event>) -> Fallible<Groups> {
    let log = RaftOptions::new().first_start(is_first_start).open(dir)?;
    if is_first_start && log.groups().is_empty() {
        let mut batch = log.batch();
        for group in 1..=GROUPS {
            batch.create_group(group, &ConfState::from((vec![1, 2, 3], vec![])))?;
        }
        log.commit(batch)?;
    }
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    let mut groups = Groups::new();
    for group in log.groups() {
        let storage = log.group(group).ok_or("a group is missing")?;
        let (mut raw, mut ready_loop) = ReadyLoop::start(&ReadyLoop::config(id), storage, &logger)?;
        // With wakers, `run_all` does not wait for the sync.
        ready_loop.set_waker(&mut raw, &Waker::from(Arc::new(GroupWaker { group, events: events.clone() })));
        let member = Member { group, raw, ready_loop, value: 0, writes: HashSet::new(), reads: Vec::new() };
        groups.insert(group, RefCell::new(member));
    }
    Ok(groups)
}

pub(crate) fn run(id: u64, dir: &str, is_first_start: bool) -> Fallible<()> {
    let (sender, events) = channel();
    let groups = start_groups(id, dir, is_first_start, &sender)?;
    let listener = TcpListener::bind("127.0.0.1:0")?;
    println!("{}", listener.local_addr()?);
    let for_peers = sender.clone();
    std::thread::spawn(move || transport::receive(&listener, &for_peers));
    std::thread::spawn(move || {
        let lines = std::io::stdin().lines().map_while(Result::ok);
        lines.map(Event::Line).chain([Event::Stop]).try_for_each(|event| sender.send(event).ok())
    });

    let mut server = Server { transport: Transport::default(), with_input: HashSet::new() };
    let mut next_tick = Instant::now();
    loop {
        // Only a tick visits all groups.
        if Instant::now() >= next_tick {
            next_tick = Instant::now() + TICK;
            for (group, member) in &groups {
                member.borrow_mut().raw.tick();
                server.with_input.insert(*group);
            }
        }
        server.run_groups(&groups)?;

        let first = events.recv_timeout(next_tick.saturating_duration_since(Instant::now()));
        for event in first.into_iter().chain(events.try_iter()).take(MAX_EVENTS) {
            match event {
                Event::Message { group, message } => server.step(&groups, group, *message),
                Event::Woken { group } => server.with_input.extend([group]),
                Event::Line(line) => server.take_line(&groups, &line)?,
                Event::Stop => return Ok(()),
            }
        }
    }
}
