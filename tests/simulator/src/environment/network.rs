//! TCP between the simulated machines, and the life and death of their processes.
//!
//! A stream delivers its bytes in order or not at all, as TCP does. A partition holds them back,
//! and only a reset loses them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::io;
use std::pin::Pin;
use std::sync::LazyLock;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use parking_lot::Mutex;
use seawall_replica::Transport;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{Notify, mpsc};
use tokio::time::{Sleep, sleep};

use crate::kernel::{self, Pid};
use crate::report;

/// The bytes of one direction of a connection that may be unread.
const WINDOW: usize = 1 << 20;

/// The interval at which an unanswered connection attempt is repeated.
const SYN_RETRY: Duration = Duration::from_secs(1);

/// A machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Site {
    Simulator,
    Host(u64),
    /// A second machine that runs with a copy of a host's volume.
    Clone(u64),
    /// A host of another cluster.
    Foreign(u64),
}

impl fmt::Display for Site {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Site::Simulator => write!(f, "operator"),
            Site::Host(id) => write!(f, "host {id}"),
            Site::Clone(id) => write!(f, "clone of {id}"),
            Site::Foreign(id) => write!(f, "foreign host {id}"),
        }
    }
}

/// One direction between two machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Link {
    pub from: Site,
    pub to: Site,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Death {
    /// The operating system closes the connections of the process, and keeps its page cache.
    Kill,
    /// The machine falls silent, and loses unsynced data.
    PowerFailure,
}

#[derive(Debug, Default)]
pub struct NetworkFaults {
    pub blocked: BTreeSet<Link>,
    /// Bytes per second of each connection to or from a machine.
    pub bandwidth: BTreeMap<Site, u32>,
    pub extra_latency: BTreeMap<Site, Duration>,
}

struct Packet {
    due: Duration,
    /// Empty at the end of the stream.
    bytes: VecDeque<u8>,
}

/// One direction of a connection.
struct Pipe {
    link: Link,
    /// The processes at both ends.
    ends: [Pid; 2],
    packets: VecDeque<Packet>,
    unread: usize,
    is_closed: bool,
    is_reset: bool,
    /// Nothing arrives for now.
    is_held: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl Pipe {
    fn wake(&mut self) {
        self.reader.take().into_iter().chain(self.writer.take()).for_each(Waker::wake);
    }
}

struct Binding {
    pid: Pid,
    callers: mpsc::UnboundedSender<Stream>,
}

#[derive(Default)]
struct Network {
    latency: Duration,
    faults: NetworkFaults,
    sites: BTreeMap<Pid, Site>,
    deaths: BTreeMap<Pid, Death>,
    bindings: BTreeMap<String, Binding>,
    pipes: Vec<Pipe>,
}

static NETWORK: LazyLock<Mutex<Network>> = LazyLock::new(Mutex::default);
static DEATHS: Notify = Notify::const_new();

fn with_network<T>(call: impl FnOnce(&mut Network) -> T) -> T {
    kernel::unaccounted(|| call(&mut NETWORK.lock()))
}

pub fn set_latency(one_way: Duration) {
    with_network(|network| network.latency = one_way);
}

pub fn change_faults<T>(change: impl FnOnce(&mut NetworkFaults) -> T) -> T {
    with_network(|network| {
        network.pipes.iter_mut().for_each(Pipe::wake);
        change(&mut network.faults)
    })
}

/// Lets the bytes that wait for a slow link arrive as on a healthy one.
pub fn end_congestion() {
    with_network(|network| {
        let latest = kernel::now() + network.latency;
        for pipe in &mut network.pipes {
            pipe.packets.iter_mut().for_each(|packet| packet.due = packet.due.min(latest));
            pipe.wake();
        }
    });
}

/// An upper bound of the time that a short message takes on any link.
pub fn longest_delay() -> Duration {
    with_network(|network| {
        network.latency + 2 * network.faults.extra_latency.values().max().copied().unwrap_or_default()
    })
}

pub fn site_of(pid: Pid) -> Site {
    with_network(|network| network.sites.get(&pid).copied().unwrap_or(Site::Simulator))
}

/// Registers a new process on a machine, which then refuses the connections of earlier ones.
pub fn begin_process(site: Site) -> Pid {
    let pid = kernel::new_process();
    with_network(|network| {
        let has_lost_power = |pid: &Pid| network.deaths.get(pid) == Some(&Death::PowerFailure);
        let is_stale = |pid: &Pid| has_lost_power(pid) && network.sites.get(pid) == Some(&site);
        for pipe in network.pipes.iter_mut().filter(|pipe| pipe.ends.iter().any(is_stale)) {
            pipe.is_reset = true;
            pipe.wake();
        }
        network.sites.insert(pid, site);
    });
    pid
}

/// Ends a process, unless it is dead already. Does not return if it is the caller's own.
pub fn end_process(pid: Pid, death: Death) {
    with_network(|network| {
        if *network.deaths.entry(pid).or_insert(death) == Death::Kill {
            for at in 0..network.pipes.len() {
                if network.pipes[at].ends[0] == pid {
                    network.close(at);
                }
            }
        }
    });
    DEATHS.notify_waiters();
    kernel::kill(pid);
}

pub fn death_of(pid: Pid) -> Option<Death> {
    with_network(|network| network.deaths.get(&pid).copied())
}

/// Completes when a process has died. Only the simulator's own thread waits for that.
pub async fn died(pid: Pid) {
    while death_of(pid).is_none() {
        DEATHS.notified().await;
    }
}

/// Resets all connections of a machine, as a restarted firewall does.
pub fn reset_connections(site: Site) {
    with_network(|network| {
        for pipe in network.pipes.iter_mut().filter(|pipe| [pipe.link.from, pipe.link.to].contains(&site)) {
            pipe.is_reset = true;
            pipe.wake();
        }
    });
}

/// Holds back what a process sends on its present connections, until this value is dropped.
pub struct HeldConnections(Pid);

pub fn hold_connections(pid: Pid) -> HeldConnections {
    with_network(|network| network.set_held(pid, true));
    HeldConnections(pid)
}

impl Drop for HeldConnections {
    fn drop(&mut self) {
        with_network(|network| network.set_held(self.0, false));
    }
}

impl Network {
    fn set_held(&mut self, sender: Pid, is_held: bool) {
        for pipe in self.pipes.iter_mut().filter(|pipe| pipe.ends[0] == sender) {
            pipe.is_held = is_held;
            pipe.wake();
        }
    }

    fn delay(&self, link: Link) -> Duration {
        let extra = [link.from, link.to].into_iter().filter_map(|site| self.faults.extra_latency.get(&site));
        self.latency + extra.sum::<Duration>()
    }

    fn send(&mut self, at: usize, bytes: &[u8]) {
        let link = self.pipes[at].link;
        let bandwidth = [link.from, link.to].iter().filter_map(|site| self.faults.bandwidth.get(site)).min();
        let transmission = bandwidth.map(|rate| Duration::from_secs(bytes.len() as u64) / *rate);
        let earliest = kernel::now() + self.delay(link);
        let pipe = &mut self.pipes[at];
        let previous = pipe.packets.back().map(|packet| packet.due).unwrap_or_default();
        let due = earliest.max(previous) + transmission.unwrap_or_default();
        pipe.packets.push_back(Packet { due, bytes: bytes.to_vec().into() });
        pipe.unread += bytes.len();
        pipe.reader.take().into_iter().for_each(Waker::wake);
    }

    fn close(&mut self, at: usize) {
        if !std::mem::replace(&mut self.pipes[at].is_closed, true) {
            self.send(at, &[]);
            // A writer that waits for the window gets no more of it.
            self.pipes[at ^ 1].wake();
        }
    }

    fn add_pipe(&mut self, from: Pid, to: Pid) -> usize {
        self.pipes.push(Pipe {
            link: Link { from: self.sites[&from], to: self.sites[&to] },
            ends: [from, to],
            packets: VecDeque::new(),
            unread: 0,
            is_closed: false,
            is_reset: false,
            is_held: false,
            reader: None,
            writer: None,
        });
        self.pipes.len() - 1
    }

    /// The process at an address, and the round trip to it; `None` if nothing would answer.
    fn route(&self, caller: Pid, address: &str) -> Option<Route> {
        let callee = self.bindings.get(address)?.pid;
        let there = Link { from: self.sites[&caller], to: self.sites[&callee] };
        let back = Link { from: there.to, to: there.from };
        let is_silent = self.deaths.get(&callee) == Some(&Death::PowerFailure)
            || [there, back].iter().any(|link| self.faults.blocked.contains(link));
        (!is_silent).then(|| Route { callee, round_trip: 2 * self.delay(there) })
    }
}

struct Route {
    callee: Pid,
    round_trip: Duration,
}

/// The [`Transport`] of one host.
pub struct Endpoint {
    pid: Pid,
    callers: tokio::sync::Mutex<mpsc::UnboundedReceiver<Stream>>,
}

impl Endpoint {
    /// Binds the calling process to an address. The machine's earlier address falls silent.
    pub fn listen(address: &str) -> Endpoint {
        let pid = kernel::current_process();
        let (sender, receiver) = mpsc::unbounded_channel();
        // Dropped outside the lock, because it may hold streams.
        let _unbound: Vec<Binding> = with_network(|network| {
            let is_own = |binding: &Binding| network.sites[&binding.pid] == network.sites[&pid];
            let own = network.bindings.iter().filter(|(_, binding)| is_own(binding));
            let own: Vec<String> = own.map(|(address, _)| address.clone()).collect();
            let mut unbound: Vec<_> = own.iter().filter_map(|old| network.bindings.remove(old)).collect();
            unbound.extend(network.bindings.insert(address.to_owned(), Binding { pid, callers: sender }));
            unbound
        });
        Endpoint { pid, callers: receiver.into() }
    }
}

impl Transport for Endpoint {
    type Stream = Stream;

    fn is_local(&self) -> bool {
        true
    }

    async fn connect(&self, address: &str) -> io::Result<Stream> {
        let route = loop {
            match with_network(|network| network.route(self.pid, address)) {
                Some(route) => break route,
                None => sleep(SYN_RETRY).await,
            }
        };
        sleep(route.round_trip).await;
        let callers = with_network(|network| {
            let is_listening =
                |bound: &&Binding| bound.pid == route.callee && !network.deaths.contains_key(&bound.pid);
            network.bindings.get(address).filter(is_listening).map(|bound| bound.callers.clone())
        });
        let callers = callers.ok_or(io::ErrorKind::ConnectionRefused)?;
        let outgoing = with_network(|network| {
            let outgoing = network.add_pipe(self.pid, route.callee);
            network.add_pipe(route.callee, self.pid);
            outgoing
        });
        callers
            .send(Stream { outgoing: outgoing ^ 1, timer: None })
            .or(Err(io::ErrorKind::ConnectionRefused))?;
        Ok(Stream { outgoing, timer: None })
    }

    async fn accept(&self) -> io::Result<Stream> {
        match self.callers.lock().await.recv().await {
            Some(stream) => Ok(stream),
            None => std::future::pending().await,
        }
    }
}

/// One end of a connection.
pub struct Stream {
    /// The index of the pipe that this end writes. It reads the other one of the pair.
    outgoing: usize,
    /// Runs until the next packet is due.
    timer: Option<Pin<Box<Sleep>>>,
}

enum Arrival {
    Done(io::Result<()>),
    After(Duration),
    Unknown,
}

impl Stream {
    fn receive(&self, network: &mut Network, waker: &Waker, to: &mut ReadBuf<'_>) -> Arrival {
        let pipe = &mut network.pipes[self.outgoing ^ 1];
        pipe.reader = Some(waker.clone());
        match pipe.packets.front_mut() {
            _ if pipe.is_held || network.faults.blocked.contains(&pipe.link) => Arrival::Unknown,
            _ if pipe.is_reset => Arrival::Done(Err(io::ErrorKind::ConnectionReset.into())),
            None => Arrival::Unknown,
            Some(packet) if packet.due > kernel::now() => Arrival::After(packet.due - kernel::now()),
            Some(packet) => {
                let length = packet.bytes.len().min(to.remaining());
                to.put_slice(&packet.bytes.make_contiguous()[..length]);
                packet.bytes.drain(..length);
                // The end of the stream stays, for every later read.
                if length > 0 && packet.bytes.is_empty() {
                    pipe.packets.pop_front();
                }
                pipe.unread -= length;
                pipe.writer.take().into_iter().for_each(Waker::wake);
                Arrival::Done(Ok(()))
            }
        }
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        to: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            match with_network(|network| self.receive(network, cx.waker(), to)) {
                Arrival::Done(result) => return Poll::Ready(result),
                Arrival::Unknown => return Poll::Pending,
                Arrival::After(time) => ready!(self.timer.insert(Box::pin(sleep(time))).as_mut().poll(cx)),
            }
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        with_network(|network| {
            let back = &network.pipes[self.outgoing ^ 1];
            let is_refused =
                (back.is_reset || back.is_closed) && !network.faults.blocked.contains(&back.link);
            let pipe = &mut network.pipes[self.outgoing];
            // Packets are small enough for a slow link to show steady progress.
            let length = bytes.len().min(WINDOW - pipe.unread).min(64 << 10);
            if length > 0 {
                report::hash(bytes);
                network.send(self.outgoing, &bytes[..length]);
            } else if is_refused {
                return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
            } else if !bytes.is_empty() {
                pipe.writer = Some(cx.waker().clone());
                return Poll::Pending;
            }
            Poll::Ready(Ok(length))
        })
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        with_network(|network| network.close(self.outgoing));
        Poll::Ready(Ok(()))
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        with_network(|network| network.close(self.outgoing));
    }
}
