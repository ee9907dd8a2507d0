//! The network between the nodes: one proxy per link, so that each direction can fail separately.
//!
//! Each node has its own address in 127.0.0.0/8. As the address of each peer, it is given that of
//! the proxy for their link.
//!
//! ```text
//!   node 1 ──> 127.x.y.2:7001 ──link 1→2──> 127.x.y.2:7000  node 2
//!         <─────────────────────link 2→1──
//! ```
//!
//! Clients connect to the nodes directly. A cut link buffers its data, as TCP retransmission would,
//! so messages sent before and during a partition may arrive after it. Alternatively its
//! connections break, and the data in flight is lost.
//!
//! TCP delivers reliably and in order, but Raft must not depend on that. An unreliable link
//! therefore handles each message separately: some are dropped, some arrive late on a new
//! connection, and some arrive twice. A network namespace would need privileges and could only drop
//! packets, which TCP retransmits. Messages inside TLS cannot be told apart, so an unreliable link
//! breaks such connections at random instead.

use std::collections::BTreeMap;
use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread;
use std::time::Duration;

use crate::Fallible;
use crate::wire::{Form, Part, split_frame};

const PORT: u16 = 7000;
/// How soon a change of a link takes effect.
const PROMPT: Duration = Duration::from_millis(5);
const CONNECT_WITHIN: Duration = Duration::from_secs(1);
/// The maximum delay of a late message. It exceeds the duration of an election.
const LATEST: Duration = Duration::from_millis(800);

/// One direction between two nodes.
#[derive(Debug, Default)]
struct Link {
    is_cut: AtomicBool,
    /// Milliseconds that each message waits.
    delay: AtomicU32,
    is_unreliable: AtomicBool,
    /// Connections made before the last break are closed.
    breaks: AtomicU32,
}

/// All nodes and links. Dropping it ends the proxies.
pub(crate) struct Network {
    form: Form,
    nodes: BTreeMap<u64, SocketAddr>,
    links: BTreeMap<(u64, u64), Arc<Link>>,
    is_over: Arc<AtomicBool>,
    /// Keeps other runs from using the same addresses.
    reserved: TcpListener,
}

impl Network {
    /// Creates a network for nodes with these ids, each below 200, that speak the given protocol.
    pub(crate) fn new(form: Form, ids: &[u64]) -> Fallible<Self> {
        let (reserved, [x, y]) = reserve()?;
        let address = |id: u64, port| -> Fallible<SocketAddr> {
            Ok((Ipv4Addr::new(127, x, y, u8::try_from(id)?), port).into())
        };
        let nodes: BTreeMap<_, _> =
            ids.iter().map(|id| Ok((*id, address(*id, PORT)?))).collect::<Fallible<_>>()?;
        let pairs = ids.iter().flat_map(|a| ids.iter().filter(move |b| a != *b).map(|b| (*a, *b)));
        let links: BTreeMap<_, Arc<Link>> = pairs.map(|pair| (pair, Arc::default())).collect();
        let network = Network { form, nodes, links, is_over: Arc::default(), reserved };
        for (from, to) in network.links.keys() {
            let listener = TcpListener::bind(network.seen_by(*from, *to)?)?;
            network.serve(listener, *from, *to)?;
        }
        Ok(network)
    }

    pub(crate) fn nodes(&self) -> &BTreeMap<u64, SocketAddr> {
        &self.nodes
    }

    /// The address under which `from` knows `to`.
    pub(crate) fn seen_by(&self, from: u64, to: u64) -> Fallible<SocketAddr> {
        let mut address = *self.nodes.get(&to).ok_or("no such node")?;
        if from != to {
            address.set_port(PORT + u16::try_from(from)?);
        }
        Ok(address)
    }

    /// An address in this network's range that belongs to no node.
    pub(crate) fn spare_address(&self) -> Fallible<SocketAddr> {
        Ok((self.reserved.local_addr()?.ip(), PORT + 1).into())
    }

    fn serve(&self, listener: TcpListener, from: u64, to: u64) -> Fallible<()> {
        let target = *self.nodes.get(&to).ok_or("no such node")?;
        let there = self.link(from, to)?;
        let back = self.link(to, from)?;
        let form = self.form;
        let is_over = Arc::clone(&self.is_over);
        thread::Builder::new().name(format!("{from}-{to}")).spawn(move || {
            // The last connection comes from `drop`.
            for stream in listener.incoming().flatten() {
                if is_over.load(Ordering::Relaxed) {
                    return;
                }
                let there = Arc::clone(&there);
                let back = Arc::clone(&back);
                let is_over = Arc::clone(&is_over);
                let serve = move || connect(stream, target, form, [&there, &back], &is_over);
                // If no thread can be spawned, the connection is closed.
                drop(thread::Builder::new().spawn(serve));
            }
        })?;
        Ok(())
    }

    fn link(&self, from: u64, to: u64) -> Fallible<Arc<Link>> {
        Ok(Arc::clone(self.links.get(&(from, to)).ok_or("no such link")?))
    }

    /// Cuts or restores the links in one direction that `choose` accepts. The others stay as they
    /// are.
    pub(crate) fn cut(&self, is_cut: bool, choose: impl Fn(u64, u64) -> bool) {
        for ((from, to), link) in &self.links {
            if choose(*from, *to) {
                link.is_cut.store(is_cut, Ordering::Relaxed);
            }
        }
    }

    /// Breaks all connections between nodes, losing the data in flight.
    pub(crate) fn break_connections(&self) {
        for link in self.links.values() {
            link.breaks.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Loses, delays or doubles some of the messages that are sent to or by this node.
    pub(crate) fn make_unreliable(&self, node: u64, is_unreliable: bool) {
        for (_, link) in self.links.iter().filter(|((from, to), _)| *from == node || *to == node) {
            link.is_unreliable.store(is_unreliable, Ordering::Relaxed);
        }
    }

    /// Delays everything that is sent to or by this node.
    pub(crate) fn delay(&self, node: u64, delay: Duration) {
        for (_, link) in self.links.iter().filter(|((from, to), _)| *from == node || *to == node) {
            link.delay.store(delay.as_millis() as u32, Ordering::Relaxed);
        }
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
        for address in self.links.keys().filter_map(|(from, to)| self.seen_by(*from, *to).ok()) {
            drop(TcpStream::connect_timeout(&address, CONNECT_WITHIN));
        }
    }
}

/// Finds an unused range of 127.0.0.0/8. Client connections take their ephemeral ports on
/// 127.0.0.1, so they cannot collide with a node's port.
fn reserve() -> Fallible<(TcpListener, [u8; 2])> {
    let mut last = None;
    for _ in 0..100 {
        let [x, y] = [fastrand::u8(1..255), fastrand::u8(1..255)];
        match TcpListener::bind((Ipv4Addr::new(127, x, y, 250), PORT)) {
            Ok(listener) => return Ok((listener, [x, y])),
            Err(e) => last = Some(e),
        }
    }
    Err(last.map_or_else(|| "no address".into(), Into::into))
}

/// Serves one connection until it ends or breaks.
fn connect(
    near: TcpStream,
    target: SocketAddr,
    form: Form,
    [there, back]: [&Arc<Link>; 2],
    is_over: &Arc<AtomicBool>,
) {
    let broken = breaks(there, back);
    let is_over = || is_over.load(Ordering::Relaxed) || breaks(there, back) != broken;
    if !there.wait(is_over) {
        return;
    }
    let Ok(far) = TcpStream::connect_timeout(&target, CONNECT_WITHIN) else { return };
    let (Ok(near_too), Ok(far_too)) = (near.try_clone(), far.try_clone()) else { return };
    thread::scope(|scope| {
        let requests = Direction { form, link: there, target: Some(target) };
        scope.spawn(move || requests.serve(near, far, is_over));
        Direction { form, link: back, target: None }.serve(far_too, near_too, is_over);
    });
}

fn breaks(there: &Link, back: &Link) -> u32 {
    there.breaks.load(Ordering::Relaxed).wrapping_add(back.breaks.load(Ordering::Relaxed))
}

impl Link {
    /// Waits while the link is cut. Returns false if the connection is over before that.
    fn wait(&self, is_over: impl Fn() -> bool) -> bool {
        while !is_over() {
            if !self.is_cut.load(Ordering::Relaxed) {
                return true;
            }
            thread::sleep(PROMPT);
        }
        false
    }
}

/// How an unreliable link treats a message.
enum Fate {
    Delivered,
    /// Later ones may overtake it.
    Late,
    /// Delivered now, and again later.
    Doubled,
    Lost,
}

/// One direction of a connection.
struct Direction<'a> {
    form: Form,
    link: &'a Arc<Link>,
    /// The address for delivering a message on a separate connection. Responses have none.
    target: Option<SocketAddr>,
}

impl Direction<'_> {
    /// Forwards incoming data, subject to the link's faults.
    fn serve(&self, mut from: TcpStream, mut to: TcpStream, is_over: impl Fn() -> bool) {
        // However the copy ended, shut down both ends. That fails harmlessly for an end that is
        // gone.
        drop(self.copy(&mut from, &mut to, is_over));
        drop(from.shutdown(Shutdown::Both));
        drop(to.shutdown(Shutdown::Both));
    }

    fn copy(&self, from: &mut TcpStream, to: &mut TcpStream, is_over: impl Fn() -> bool) -> io::Result<()> {
        from.set_nonblocking(false)?;
        from.set_read_timeout(Some(PROMPT * 10))?;
        to.set_nodelay(true)?;
        let mut buffer = vec![0; 1 << 16];
        let mut received = Vec::new();
        let mut greeting = Vec::new();
        // The stream is parsed as messages until something else appears, such as snapshot data.
        let mut has_messages = self.form != Form::Encrypted;
        while !is_over() {
            let n = match from.read(&mut buffer) {
                // The sender may have died within a message.
                Ok(0) => return to.write_all(&received),
                Err(e) if matches!(e.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut) => continue,
                n => n?,
            };
            received.extend_from_slice(buffer.get(..n).unwrap_or_default());
            thread::sleep(Duration::from_millis(self.link.delay.load(Ordering::Relaxed).into()));
            if !self.link.wait(&is_over) {
                return Ok(());
            }
            let is_unreliable = self.link.is_unreliable.load(Ordering::Relaxed);
            if self.form == Form::Encrypted && is_unreliable && fastrand::u8(..20) == 0 {
                return Ok(());
            }
            let mut rest = received.as_slice();
            let mut delivered = Vec::new();
            while has_messages && let Some((frame, behind)) = split_frame(rest) {
                let arrives = match self.form.part(&greeting, frame) {
                    Part::Greeting => {
                        greeting.extend_from_slice(frame);
                        true
                    }
                    Part::Message { may_come_twice } => {
                        self.arrives_in_time(&greeting, frame, may_come_twice)
                    }
                    Part::Other => {
                        has_messages = false;
                        break;
                    }
                };
                if arrives {
                    delivered.extend_from_slice(frame);
                }
                rest = behind;
            }
            if !has_messages {
                delivered.extend_from_slice(rest);
                rest = &[];
            }
            to.write_all(&delivered)?;
            received = rest.to_vec();
        }
        Ok(())
    }

    /// Decides how to treat a message. Returns whether to deliver it now.
    fn arrives_in_time(&self, greeting: &[u8], message: &[u8], may_come_twice: bool) -> bool {
        let fate = match fastrand::u8(..10) {
            _ if !self.link.is_unreliable.load(Ordering::Relaxed) => Fate::Delivered,
            0 => Fate::Lost,
            1 | 2 => Fate::Late,
            3 if may_come_twice => Fate::Doubled,
            _ => Fate::Delivered,
        };
        if matches!(fate, Fate::Late | Fate::Doubled)
            && let Some(target) = self.target
        {
            let message = [greeting, message].concat();
            let link = Arc::clone(self.link);
            // If no thread can be spawned, the message is lost.
            drop(thread::Builder::new().spawn(move || deliver_late(&message, target, &link)));
        }
        matches!(fate, Fate::Delivered | Fate::Doubled)
    }
}

fn deliver_late(message: &[u8], target: SocketAddr, link: &Link) -> io::Result<()> {
    thread::sleep(LATEST.mul_f64(fastrand::f64()));
    if link.is_cut.load(Ordering::Relaxed) {
        return Ok(());
    }
    let mut stream = TcpStream::connect_timeout(&target, CONNECT_WITHIN)?;
    stream.write_all(message)?;
    stream.shutdown(Shutdown::Write)?;
    // The response is discarded.
    stream.set_read_timeout(Some(CONNECT_WITHIN))?;
    io::copy(&mut stream, &mut io::sink()).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::MEMBER;

    /// A Raft message: its length, its kind and one byte of payload.
    const MESSAGE: [u8; 6] = [2, 0, 0, 0, 1, b'?'];

    /// A member's handshake for a connection with this purpose.
    fn greeting(purpose: u8) -> Vec<u8> {
        [&MEMBER[..], &[33, 0, 0, 0], b"seawall\x01", &[purpose], &[0; 24]].concat()
    }

    /// Runs node 2 as an echo server. Returns a connection to it from node 1.
    fn echo(network: &Network) -> TcpStream {
        let listener = TcpListener::bind(network.nodes()[&2]).unwrap();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                thread::spawn(move || io::copy(&mut stream.try_clone().unwrap(), &mut &stream));
            }
        });
        let stream = TcpStream::connect(network.seen_by(1, 2).unwrap()).unwrap();
        stream.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
        stream
    }

    fn answers(stream: &mut TcpStream) -> io::Result<()> {
        stream.write_all(&MESSAGE)?;
        hears(stream)
    }

    fn hears(stream: &mut TcpStream) -> io::Result<()> {
        stream.read_exact(&mut [0; 6])
    }

    #[test]
    fn a_partition_cuts_each_direction_and_delivers_late() {
        let network = Network::new(Form::Replica, &[1, 2, 3]).unwrap();
        let mut stream = echo(&network);
        answers(&mut stream).unwrap();
        for cut in [(1, 2), (2, 1)] {
            network.cut(true, |from, to| (from, to) == cut);
            assert_eq!(answers(&mut stream).unwrap_err().kind(), io::ErrorKind::WouldBlock);
            network.cut(false, |_, _| true);
            hears(&mut stream).unwrap();
        }
        // A cut elsewhere does not matter.
        network.cut(true, |from, to| from == 3 || to == 3);
        answers(&mut stream).unwrap();
    }

    #[test]
    fn data_on_a_broken_connection_is_lost() {
        let network = Network::new(Form::Replica, &[1, 2]).unwrap();
        let mut stream = echo(&network);
        answers(&mut stream).unwrap();
        network.cut(true, |_, _| true);
        stream.write_all(&MESSAGE).unwrap();
        network.break_connections();
        network.cut(false, |_, _| true);
        assert_eq!(hears(&mut stream).unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    }

    /// Sends numbered messages to node 2. Returns those that arrived on the first connection, and
    /// those that arrived on any.
    fn arrived(is_unreliable: bool) -> (Vec<u8>, Vec<u8>) {
        let network = Network::new(Form::Replica, &[1, 2]).unwrap();
        let listener = TcpListener::bind(network.nodes()[&2]).unwrap();
        network.make_unreliable(1, is_unreliable);
        let mut stream = TcpStream::connect(network.seen_by(1, 2).unwrap()).unwrap();
        let (mut first, _) = listener.accept().unwrap();
        stream.write_all(&greeting(1)).unwrap();
        (0..200).for_each(|n| stream.write_all(&[2, 0, 0, 0, 1, n]).unwrap());
        stream.shutdown(Shutdown::Write).unwrap();
        let numbers = |from: &mut TcpStream| {
            let mut all = Vec::new();
            from.read_to_end(&mut all).unwrap();
            let messages = all.strip_prefix(&*greeting(1)).expect("each connection begins with a greeting");
            messages.chunks(6).map(|message| message[5]).collect::<Vec<_>>()
        };
        let in_time = numbers(&mut first);
        thread::sleep(LATEST + CONNECT_WITHIN / 2);
        listener.set_nonblocking(true).unwrap();
        let late = listener.incoming().map_while(Result::ok).flat_map(|mut stream| {
            stream.set_nonblocking(false).unwrap();
            numbers(&mut stream)
        });
        let all = in_time.iter().copied().chain(late).collect();
        (in_time, all)
    }

    #[test]
    fn an_unreliable_link_loses_delays_and_doubles_messages() {
        let numbers: Vec<u8> = (0..200).collect();
        assert_eq!(arrived(false), (numbers.clone(), numbers.clone()));

        let (in_time, all) = arrived(true);
        let times = |n: &u8| all.iter().filter(|other| *other == n).count();
        assert!(numbers.iter().any(|n| times(n) == 0), "none is lost");
        assert!(numbers.iter().any(|n| times(n) == 2), "none is doubled");
        assert!(numbers.iter().any(|n| times(n) == 1 && !in_time.contains(n)), "none is late");
        assert!(in_time.is_sorted());
    }

    #[test]
    fn non_message_data_is_always_delivered() {
        let network = Network::new(Form::Replica, &[1, 2]).unwrap();
        network.make_unreliable(2, true);
        let mut stream = echo(&network);
        // Snapshot data follows its frame and may look like anything, including messages.
        let sent = [greeting(2), MESSAGE.repeat(500)].concat();
        stream.write_all(&sent).unwrap();
        let mut heard = vec![0; sent.len()];
        stream.read_exact(&mut heard).unwrap();
        assert_eq!(heard, sent);
    }
}
