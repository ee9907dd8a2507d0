//! The kinds of logs, and one interface to all of them.

use std::hint::black_box;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use raft::eraftpb::Entry;
use seawall::groups::{EntryKind, GroupLog, GroupOptions, State};
use seawall::raft::{RaftLog, RaftOptions};
use seawall::streams::{Stream, Streams};
use seawall::{Compression, Flush, Options, Ticket, Wal};
use seawall_test_support::encryption::with_keys;
use seawall_test_support::raft::{conf, entries, hard};

/// The length of every record's payload.
pub(crate) const PAYLOAD: usize = 200;

/// The records in one commit of a bulk write.
pub(crate) const BATCH: u64 = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layer {
    Plain,
    Groups,
    Streams,
    Raft,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    None,
    Compressed,
    Encrypted,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Kind {
    pub(crate) name: &'static str,
    pub(crate) layer: Layer,
    pub(crate) encoding: Encoding,
    /// Whether the log has a group for every 50 records, instead of four groups.
    pub(crate) has_many: bool,
}

const fn kind(name: &'static str, layer: Layer, encoding: Encoding, has_many: bool) -> Kind {
    Kind { name, layer, encoding, has_many }
}

pub(crate) const KINDS: [Kind; 9] = [
    kind("plain", Layer::Plain, Encoding::None, false),
    kind("plain-compressed", Layer::Plain, Encoding::Compressed, false),
    kind("plain-encrypted", Layer::Plain, Encoding::Encrypted, false),
    kind("groups-few-compressed", Layer::Groups, Encoding::Compressed, false),
    kind("groups-many-encrypted", Layer::Groups, Encoding::Encrypted, true),
    kind("streams-few", Layer::Streams, Encoding::None, false),
    kind("streams-many", Layer::Streams, Encoding::None, true),
    kind("raft-few", Layer::Raft, Encoding::None, false),
    kind("raft-many", Layer::Raft, Encoding::None, true),
];

impl Kind {
    pub(crate) fn is_encrypted(self) -> bool {
        self.encoding == Encoding::Encrypted
    }

    pub(crate) fn options(self) -> Options {
        let options = Options::new().compression(Compression::Never);
        match self.encoding {
            Encoding::None => options,
            Encoding::Compressed => options.compression(Compression::Always),
            Encoding::Encrypted => options.encryption(with_keys(&[1])),
        }
    }
}

pub(crate) fn raft_options(wal: Options) -> RaftOptions {
    RaftOptions::new().create_by_default().node_id(1).wal(wal)
}

/// A number that looks random.
pub(crate) fn scattered(number: u64) -> u64 {
    let product = (number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (product ^ product >> 32).wrapping_mul(0xd6e8_feb8_6659_fd93) >> 1
}

/// Printable text, of which about half can be compressed away.
pub(crate) fn payload(number: u64) -> [u8; PAYLOAD] {
    let mut bytes = [b'.'; PAYLOAD];
    for (word, at) in bytes[..PAYLOAD / 2].as_chunks_mut::<8>().0.iter_mut().zip(number * 16..) {
        *word = (scattered(at) & 0x1f1f_1f1f_1f1f_1f1f | 0x4040_4040_4040_4040).to_le_bytes();
    }
    bytes
}

pub(crate) fn raft_entry(index: u64, number: u64) -> Entry {
    Entry { index, term: 1, data: payload(number).to_vec().into(), ..Entry::default() }
}

/// The smallest executor, so that no runtime's cost is measured.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    struct Unpark(std::thread::Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
    let mut future = std::pin::pin!(future);
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => std::thread::park(),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Interface {
    Blocking,
    Async,
}

enum Handle {
    Plain(Wal),
    Groups(GroupLog),
    Streams(Streams, Vec<Stream>),
    Raft(RaftLog),
}

/// An open log. Record `n` is in the group `n % groups + 1`, so a batch is spread over the groups.
pub(crate) struct Log {
    handle: Handle,
    groups: u64,
}

/// Evaluates an expression with the `GroupLog` or `RaftLog`, whose methods have the same names.
macro_rules! with_groups {
    ($log:expr, |$name:ident| $call:expr) => {
        match $log.as_raft() {
            Some($name) => $call,
            None => {
                let $name = $log.as_groups();
                $call
            }
        }
    };
}
pub(crate) use with_groups;

impl Log {
    pub(crate) fn open(layer: Layer, options: Options, groups: u64, dir: &Path) -> Log {
        let handle = match layer {
            Layer::Plain => Handle::Plain(options.open(dir).unwrap()),
            Layer::Groups => Handle::Groups(GroupOptions::new().wal(options).open(dir).unwrap()),
            Layer::Streams => {
                let streams = Streams::of(GroupOptions::new().wal(options).open(dir).unwrap()).unwrap();
                let all = streams.create_all((1..=groups).map(|id| format!("stream-{id}"))).unwrap();
                Handle::Streams(streams, all)
            }
            Layer::Raft => Handle::Raft(raft_options(options).open(dir).unwrap()),
        };
        Log { handle, groups }
    }

    pub(crate) fn wal(&self) -> &Wal {
        match &self.handle {
            Handle::Plain(wal) => wal,
            _ => with_groups!(self, |log| log.wal()),
        }
    }

    pub(crate) fn as_raft(&self) -> Option<&RaftLog> {
        if let Handle::Raft(log) = &self.handle { Some(log) } else { None }
    }

    pub(crate) fn as_groups(&self) -> &GroupLog {
        match &self.handle {
            Handle::Groups(log) => log,
            _ => self.as_streams().0.log(),
        }
    }

    pub(crate) fn as_streams(&self) -> (&Streams, &[Stream]) {
        let Handle::Streams(streams, all) = &self.handle else { panic!("the log has no streams") };
        (streams, all)
    }

    pub(crate) fn close(&self) {
        match &self.handle {
            Handle::Plain(wal) => wal.close().unwrap(),
            _ => with_groups!(self, |log| log.close().unwrap()),
        }
    }

    /// Creates these groups in one commit.
    pub(crate) fn create(&self, ids: Range<u64>) {
        match &self.handle {
            Handle::Plain(_) => {}
            Handle::Groups(log) => {
                let mut batch = log.batch();
                ids.for_each(|id| batch.create_group(id, None, State::new()).unwrap());
                log.commit(batch).unwrap();
            }
            Handle::Streams(streams, _) => {
                drop(streams.create_all(ids.map(|id| format!("stream-{id}"))).unwrap())
            }
            Handle::Raft(log) => {
                let mut batch = log.batch();
                ids.for_each(|id| batch.create_group(id, &conf(&[1])).unwrap());
                log.commit(batch).unwrap();
            }
        }
    }

    /// Commits these records, `per_commit` at a time.
    pub(crate) fn write(&self, records: Range<u64>, per_commit: u64, interface: Interface) {
        for first in records.clone().step_by(per_commit as usize) {
            self.commit(first..records.end.min(first + per_commit), interface);
        }
    }

    fn commit(&self, records: Range<u64>, interface: Interface) {
        let firsts = records.clone().take(self.groups as usize);
        let of_group = |first| (first..records.end).step_by(self.groups as usize);
        macro_rules! commit {
            ($log:expr, $batch:expr) => {
                match interface {
                    Interface::Blocking => $log.commit($batch).unwrap(),
                    Interface::Async => await_ticket(block_on($log.submit_async($batch)).unwrap()),
                }
            };
        }
        match &self.handle {
            Handle::Plain(wal) => {
                let mut batch = wal.batch();
                for number in records.clone() {
                    batch.push(payload(number));
                }
                commit!(wal, batch);
            }
            Handle::Groups(log) => {
                let mut batch = log.batch();
                for first in firsts {
                    let mut appender = batch.append(first % self.groups + 1, first / self.groups).unwrap();
                    for number in of_group(first) {
                        appender.push(0, EntryKind::ZERO, &[&payload(number)]).unwrap();
                    }
                }
                commit!(log, batch);
            }
            Handle::Streams(streams, all) => {
                let mut batch = streams.batch();
                for number in records.clone() {
                    batch.append(&all[(number % self.groups) as usize], payload(number), MESSAGES);
                }
                match interface {
                    Interface::Blocking => drop(streams.commit(&batch).unwrap()),
                    Interface::Async => _ = await_ticket(streams.submit(&batch, Flush::Now).unwrap().1),
                }
            }
            Handle::Raft(log) => {
                let mut batch = log.batch();
                for first in firsts {
                    let id = first % self.groups + 1;
                    let new: Vec<_> = of_group(first).map(|n| raft_entry(n / self.groups + 1, n)).collect();
                    batch.append(id, &new).unwrap();
                    batch.set_hard_state(id, &hard(1, 1, new[new.len() - 1].index)).unwrap();
                }
                commit!(log, batch);
            }
        }
    }

    /// Reads a range of one group's records, counted from 0, in pieces of a mebibyte.
    pub(crate) fn read(&self, id: u64, mut range: Range<u64>) {
        const MOST: u64 = 1 << 20;
        while !range.is_empty() {
            let read = match &self.handle {
                Handle::Plain(_) => panic!("the log has no groups"),
                Handle::Groups(log) => log.group(id).unwrap().entries(range.clone(), MOST).unwrap().len(),
                Handle::Streams(_, all) => {
                    let bytes = MOST.min((range.end - range.start) * PAYLOAD as u64);
                    all[id as usize - 1].read(range.start * MESSAGES, bytes).unwrap().len()
                }
                Handle::Raft(log) => {
                    entries(&log.group(id).unwrap(), range.start + 1, range.end + 1, MOST).unwrap().len()
                }
            };
            assert_ne!(black_box(read), 0);
            range.start += read as u64;
        }
    }
}

/// The messages in each record of a stream.
pub(crate) const MESSAGES: u64 = 10;

fn await_ticket(ticket: Ticket) -> seawall::BatchLsns {
    block_on(ticket).unwrap()
}
