//! What the connections of a host share: who the members are and where, a queue for each, and where its own groups are.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use parking_lot::{Mutex, RwLock};
use seawall::raft::raft::eraftpb::MessageType;
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::frame::Frame;
use crate::admin::{Goal, Reply};
use crate::envelope::CommandHeader;
use crate::event::{Event, Route, What};
use crate::tasks::Tasks;
use crate::transport::AnyTransport;

/// Frames that may wait for a member, and their bytes. What is more is lost, and raft sends it again.
const FRAMES: usize = 8192;
const BYTES: usize = 64 << 20;

/// Connections that others may have opened here, and snapshots that may be on their way out, at the same time.
const CONNECTIONS: usize = 1024;
const SNAPSHOTS: usize = 8;

pub(crate) struct Network {
    pub(super) id: u64,
    /// Drawn for this run of the process.
    pub(super) run: u64,
    pub(super) transport: Arc<dyn AnyTransport>,
    pub(super) tasks: Arc<Tasks>,
    pub(super) connections: Arc<Semaphore>,
    pub(super) snapshots: Arc<Semaphore>,
    /// The runs of each member that have been heard of, the present one last.
    pub(super) runs: Mutex<HashMap<u64, Vec<u64>>>,
    addresses: RwLock<BTreeMap<u64, String>>,
    peers: RwLock<HashMap<u64, Arc<Peer>>>,
    /// By group.
    routes: RwLock<HashMap<u64, Route>>,
    /// What others were asked to see to, by number.
    goals: Mutex<HashMap<u64, oneshot::Sender<Reply>>>,
    next_order: AtomicU64,
    /// Why a connection from elsewhere was refused last.
    refused: Mutex<Option<String>>,
}

/// What waits for a member.
pub(super) struct Peer {
    queue: mpsc::Sender<Frame>,
    bytes: AtomicUsize,
    trouble: Mutex<Option<String>>,
}

impl Peer {
    /// A frame has left the queue.
    pub(super) fn took(&self, frame: &Frame) {
        self.bytes.fetch_sub(frame.weight(), Ordering::Relaxed);
    }

    /// Why it cannot be reached; `None` if it can.
    pub(super) fn set_trouble(&self, what: Option<String>) {
        *self.trouble.lock() = what;
    }
}

impl Network {
    pub(crate) fn new(
        id: u64,
        run: u64,
        transport: Arc<dyn AnyTransport>,
        tasks: &Arc<Tasks>,
    ) -> Arc<Network> {
        Arc::new(Network {
            id,
            run,
            transport,
            tasks: Arc::clone(tasks),
            connections: Arc::new(Semaphore::new(CONNECTIONS)),
            snapshots: Arc::new(Semaphore::new(SNAPSHOTS)),
            runs: Mutex::default(),
            addresses: RwLock::default(),
            peers: RwLock::default(),
            routes: RwLock::default(),
            goals: Mutex::default(),
            next_order: AtomicU64::new(1),
            refused: Mutex::default(),
        })
    }

    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    /// Where a member is.
    pub(crate) fn address(&self, id: u64) -> Option<String> {
        self.addresses.read().get(&id).cloned()
    }

    pub(super) fn set_address(&self, id: u64, address: String) {
        self.addresses.write().insert(id, address);
    }

    /// The queue of a member, if it is new.
    pub(super) fn add_peer(&self, id: u64) -> Option<(Arc<Peer>, mpsc::Receiver<Frame>)> {
        let mut peers = self.peers.write();
        if id == self.id || peers.contains_key(&id) {
            return None;
        }
        let (queue, frames) = mpsc::channel(FRAMES);
        let peer = Arc::new(Peer { queue, bytes: AtomicUsize::new(0), trouble: Mutex::default() });
        peers.insert(id, Arc::clone(&peer));
        Some((peer, frames))
    }

    /// Why a member cannot be reached, if that was tried.
    pub(crate) fn trouble(&self, id: u64) -> Option<String> {
        self.peers.read().get(&id)?.trouble.lock().clone()
    }

    /// Why a connection from elsewhere was refused last.
    pub(crate) fn refused(&self) -> Option<String> {
        self.refused.lock().clone()
    }

    pub(super) fn set_refused(&self, why: String) {
        *self.refused.lock() = Some(why);
    }

    /// Queues a frame for a member. Never waits; `false` if the frame is lost.
    pub(crate) fn send(&self, to: u64, frame: Frame) -> bool {
        let peers = self.peers.read();
        let Some(peer) = peers.get(&to) else { return false };
        let weight = frame.weight();
        if peer.bytes.load(Ordering::Relaxed) + weight > BYTES {
            return false;
        }
        peer.bytes.fetch_add(weight, Ordering::Relaxed);
        let sent = peer.queue.try_send(frame).is_ok();
        if !sent {
            peer.bytes.fetch_sub(weight, Ordering::Relaxed);
        }
        sent
    }

    pub(crate) fn set_route(&self, group: u64, route: Route) {
        self.routes.write().insert(group, route);
    }

    pub(super) fn route(&self, group: u64) -> Option<Route> {
        self.routes.read().get(&group).cloned()
    }

    /// Asks a member to see to this. It may not be the leader any more.
    pub(crate) fn ask(&self, to: u64, group: u64, goal: Goal) -> oneshot::Receiver<Reply> {
        let (reply, answer) = oneshot::channel();
        let number = self.next_order.fetch_add(1, Ordering::Relaxed);
        let mut goals = self.goals.lock();
        goals.retain(|_, reply| !reply.is_closed());
        goals.insert(number, reply);
        drop(goals);
        if !self.send(to, Frame::Goal { group, number, goal }) {
            self.reply(number, Reply::Later(format!("member {to} cannot be reached")));
        }
        answer
    }

    pub(super) fn reply(&self, number: u64, reply: Reply) {
        if let Some(asked) = self.goals.lock().remove(&number) {
            drop(asked.send(reply));
        }
    }

    /// A frame certainly did not arrive. Whoever can do something about it is told, if there is time to listen.
    pub(super) fn lost(&self, to: u64, frame: Frame) {
        let (group, what) = match frame {
            Frame::Message { group, message } if message.get_msg_type() == MessageType::MsgAppend => {
                (group, What::Unreachable { to })
            }
            Frame::Command { group, entry } => match CommandHeader::split(&entry) {
                Some((header, _)) => {
                    (group, What::NotTaken { session: header.session, number: header.number, never: None })
                }
                None => return,
            },
            Frame::Goal { number, .. } => {
                return self.reply(number, Reply::Later(format!("member {to} cannot be reached")));
            }
            _ => return,
        };
        if let Some(Route { driver, place }) = self.route(group) {
            drop(driver.try_send(Event { place, what }));
        }
    }
}
