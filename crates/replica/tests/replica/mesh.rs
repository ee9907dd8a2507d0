//! An in-memory network that can drop, duplicate, reorder, delay and throttle frames, and be
//! partitioned.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use seawall_replica::Transport;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, ReadHalf, WriteHalf, duplex, split};
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep, sleep_until};

/// Percentages of all frames.
#[derive(Clone, Copy, Debug, Default)]
pub struct Faults {
    pub lost: u64,
    pub repeated: u64,
    /// Delivered after the next frame.
    pub late: u64,
}

#[derive(Default)]
struct Links {
    listeners: BTreeMap<String, mpsc::UnboundedSender<DuplexStream>>,
    /// Partitioned addresses. Their connections stay open and deliver nothing.
    cut: BTreeSet<String>,
    /// Pairs of addresses that are partitioned only from each other.
    apart: BTreeSet<[String; 2]>,
    /// The one-way latency to and from these addresses.
    far: BTreeMap<String, Duration>,
    faults: Faults,
    /// Bytes per second of each new connection. Such connections have no other faults.
    bandwidth: Option<u32>,
    /// The time that opening a connection takes.
    connect_time: Duration,
    /// See [`Mesh::garble_after`].
    last_words: Option<[u8; 8]>,
    random: u64,
    frames: u64,
    /// The addresses that any host has tried to connect to.
    called: BTreeSet<String>,
    disconnect_all: Arc<Notify>,
    /// By the caller's address.
    disconnect_from: BTreeMap<String, Arc<Notify>>,
}

#[derive(Clone, Default)]
pub struct Mesh(Arc<Mutex<Links>>);

pub struct Endpoint {
    mesh: Mesh,
    address: String,
    incoming: tokio::sync::Mutex<mpsc::UnboundedReceiver<DuplexStream>>,
}

enum Fate {
    Delivered,
    Lost,
    Repeated,
    Late,
}

impl Mesh {
    pub fn seeded(seed: u64) -> Mesh {
        let mesh = Mesh::default();
        mesh.0.lock().random = seed;
        mesh
    }

    /// Listens on an address, replacing any earlier listener.
    pub fn listen(&self, address: &str) -> Endpoint {
        let (listener, incoming) = mpsc::unbounded_channel();
        self.0.lock().listeners.insert(address.to_owned(), listener);
        Endpoint { mesh: self.clone(), address: address.to_owned(), incoming: incoming.into() }
    }

    pub fn set_faults(&self, faults: Faults) {
        self.0.lock().faults = faults;
    }

    pub fn throttle(&self, bytes_per_second: u32) {
        self.0.lock().bandwidth = Some(bytes_per_second);
    }

    pub fn set_connect_time(&self, time: Duration) {
        self.0.lock().connect_time = time;
    }

    pub fn cut_between(&self, a: &str, b: &str) {
        self.0.lock().apart.extend([[a, b], [b, a]].map(|ends| ends.map(str::to_owned)));
    }

    pub fn cut(&self, address: &str) {
        self.0.lock().cut.insert(address.to_owned());
    }

    /// Follows the next frame that has these bytes with an invalid one, and cuts its sender off.
    pub fn garble_after(&self, bytes: [u8; 8]) {
        self.0.lock().last_words = Some(bytes);
    }

    fn garble(&self, sender: &str, frame: &mut Vec<u8>) {
        let mut links = self.0.lock();
        if links.last_words.take_if(|words| frame.array_windows().any(|bytes| bytes == words)).is_some() {
            frame.extend([1, 0, 0, 0, u8::MAX]);
            links.cut.insert(sender.to_owned());
        }
    }

    /// Adds latency to every frame to or from this address.
    pub fn set_latency(&self, address: &str, delay: Duration) {
        self.0.lock().far.insert(address.to_owned(), delay);
    }

    fn delay(&self, ends: &[String; 2]) -> Duration {
        let links = self.0.lock();
        ends.iter().filter_map(|end| links.far.get(end)).sum()
    }

    /// The number of frames sent so far.
    pub fn frames(&self) -> u64 {
        self.0.lock().frames
    }

    pub fn called(&self) -> Vec<String> {
        self.0.lock().called.iter().cloned().collect()
    }

    /// Closes all connections.
    pub fn disconnect_all(&self) {
        self.0.lock().disconnect_all.notify_waiters();
    }

    /// Closes the connections that this address has opened.
    pub fn disconnect_from(&self, address: &str) {
        self.0.lock().disconnect_from[address].notify_waiters();
    }

    pub fn heal(&self) {
        let mut links = self.0.lock();
        links.cut.clear();
        links.apart.clear();
        links.faults = Faults::default();
    }

    fn fate(&self, ends: &[String; 2]) -> Fate {
        let mut links = self.0.lock();
        links.frames += 1;
        links.random =
            links.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let draw = (links.random >> 33) % 100;
        let Faults { lost, repeated, late } = links.faults;
        match draw {
            _ if ends.iter().any(|end| links.cut.contains(end)) => Fate::Lost,
            _ if links.apart.contains(ends) => Fate::Lost,
            draw if draw < lost => Fate::Lost,
            draw if draw < lost + repeated => Fate::Repeated,
            draw if draw < lost + repeated + late => Fate::Late,
            _ => Fate::Delivered,
        }
    }

    /// Carries frames in one direction. The first frame, a hello or its reply, is exempt from
    /// faults.
    async fn carry(
        self,
        ends: [String; 2],
        mut from: ReadHalf<DuplexStream>,
        mut to: WriteHalf<DuplexStream>,
    ) -> io::Result<()> {
        let bandwidth = self.0.lock().bandwidth;
        if let Some(bandwidth) = bandwidth {
            let mut buffer = vec![0; 1 << 15];
            while let length @ 1.. = from.read(&mut buffer).await? {
                sleep(Duration::from_secs(length as u64) / bandwidth).await;
                to.write_all(&buffer[..length]).await?;
            }
            return to.shutdown().await;
        }
        let (line, mut arriving) = mpsc::unbounded_channel::<(Instant, Vec<u8>)>();
        let send = async {
            while let Some((at, frames)) = arriving.recv().await {
                sleep_until(at).await;
                to.write_all(&frames).await?;
            }
            if !ends.iter().any(|end| self.0.lock().cut.contains(end)) {
                to.shutdown().await?;
            }
            Ok::<_, io::Error>(())
        };
        let mut is_first = true;
        let mut held = Vec::new();
        let take = async {
            // Dropped at the end of the stream; frames in flight are still delivered.
            let line = line;
            while let Ok(length) = from.read_u32_le().await {
                let mut frame = length.to_le_bytes().to_vec();
                (&mut from).take(length.into()).read_to_end(&mut frame).await?;
                let fate = if std::mem::take(&mut is_first) { Fate::Delivered } else { self.fate(&ends) };
                match fate {
                    Fate::Lost => continue,
                    Fate::Late => {
                        held.extend(frame);
                        continue;
                    }
                    Fate::Repeated => frame.extend(frame.clone()),
                    Fate::Delivered => {}
                }
                frame.append(&mut held);
                self.garble(&ends[0], &mut frame);
                let at = Instant::now() + self.delay(&ends);
                line.send((at, frame)).map_err(|_| io::ErrorKind::BrokenPipe)?;
            }
            Ok(())
        };
        tokio::try_join!(take, send).map(|((), ())| ())
    }
}

impl Transport for Endpoint {
    type Stream = DuplexStream;

    fn is_local(&self) -> bool {
        true
    }

    async fn connect(&self, address: &str) -> io::Result<DuplexStream> {
        let connect_time = self.mesh.0.lock().connect_time;
        if !connect_time.is_zero() {
            sleep(connect_time).await;
        }
        let ends = [self.address.clone(), address.to_owned()];
        let mut links = self.mesh.0.lock();
        links.called.insert(address.to_owned());
        let disconnect = Arc::clone(links.disconnect_from.entry(self.address.clone()).or_default());
        let is_cut = ends.iter().any(|end| links.cut.contains(end));
        let listener = links.listeners.get(address).filter(|_| !is_cut);
        let listener = listener.ok_or(io::ErrorKind::ConnectionRefused)?;
        let (near, a) = duplex(1 << 16);
        let (b, far) = duplex(1 << 16);
        listener.send(far).map_err(|_| io::ErrorKind::ConnectionRefused)?;
        let (from_near, to_near) = split(a);
        let (from_far, to_far) = split(b);
        let there = self.mesh.clone().carry(ends.clone(), from_near, to_far);
        let back = self.mesh.clone().carry(ends, from_far, to_near);
        let disconnect_all = Arc::clone(&links.disconnect_all);
        tokio::spawn(async move {
            tokio::select! {
                _ = async { tokio::join!(there, back) } => {}
                () = disconnect_all.notified() => {}
                () = disconnect.notified() => {}
            }
        });
        Ok(near)
    }

    async fn accept(&self) -> io::Result<DuplexStream> {
        match self.incoming.lock().await.recv().await {
            Some(stream) => Ok(stream),
            None => std::future::pending().await,
        }
    }
}
