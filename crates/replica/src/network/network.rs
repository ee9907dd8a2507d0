//! The host's table of peers and of local groups, through which every frame is routed.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use seawall::raft::RaftLog;
use seawall::raft::raft::Storage as _;
use seawall::raft::raft::eraftpb::MessageType;
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::time::{Instant, sleep};

use super::awaited_replies::AwaitedReplies;
use super::group_lookup::Lookups;
use super::heartbeat_channel::Received;
use super::init_exchange::InitExchange;
use super::peer::{Interest, Lane, Peer, Source};
use super::snapshot_queue::SnapshotQueue;
use crate::context::Context;
use crate::context::telemetry::event;
use crate::mailbox::route::{EventKind, Route};
use crate::network::transport::AnyTransport;
use crate::reason::TroubleReason;
use crate::util::hooks::{self, RareBranch};
use crate::util::random::random_id;
use crate::wire::admin_request::{Reply, Request};
use crate::wire::cluster_id::ClusterId;
use crate::wire::dedup::CommandHeader;
use crate::wire::frame::{Body, Frame};
use crate::wire::group_lookup::GroupLookup;
use crate::wire::heartbeat::Heartbeat;
use crate::wire::introduction::MAX_HISTORIES;
use crate::wire::registration::{ForkEvidence, Registration};
use crate::wire::registry::HistoryId;
use crate::wire::stamp::{Addressee, ReplicaId, Stamp};
use crate::wire::starts::Start;

/// The time after a host's start for which [`Network::meet_peers`] waits for a silent member.
const MEETING_PATIENCE: Duration = Duration::from_secs(2);
const MEETING_POLL: Duration = Duration::from_millis(5);
const MEETING_RETRY: Duration = Duration::from_secs(2);

/// How a host opens and accepts connections.
pub(crate) struct Link {
    pub(crate) transport: Arc<dyn AnyTransport>,
    #[cfg(feature = "tls")]
    pub(crate) tls: Option<crate::network::tls::Tls>,
}

/// Starts the task that serves one send queue. It is passed in as a function pointer to avoid a
/// module cycle: `sending` already depends on this module.
pub(super) type StartSender = fn(&Arc<Network>, Arc<Peer>, Lane);

pub(crate) struct Network {
    context: Arc<Context>,
    link: Link,
    start_sender: StartSender,
    /// `None` once the host has stopped, so that the log can close.
    log: Mutex<Option<RaftLog>>,
    /// Notified when the directory has found itself rolled back.
    rollbacks: watch::Sender<()>,
    started: Instant,
    own_address: Mutex<(String, Source)>,
    peers: RwLock<BTreeMap<u64, Arc<Peer>>>,
    generation: Arc<AtomicU64>,
    /// The route to the driver of each local group, by group id.
    routes: RwLock<HashMap<u64, Route>>,
    requests: AwaitedReplies<Reply>,
    /// A reply is from a group that this host is no member of.
    membership_questions: AwaitedReplies<ForkEvidence>,
    lookups: Lookups,
    init_exchange: InitExchange,
    snapshots: SnapshotQueue,
    inbound_bytes: Arc<Semaphore>,
    /// Whether frames or heartbeats may be waiting for [`Network::flush`].
    has_queued: AtomicBool,
    /// Whether [`Network::meet_peers`] has been called.
    is_meeting: AtomicBool,
    /// The drivers that have ticked since the last host heartbeat, and how often.
    ticked: Mutex<BTreeMap<usize, u64>>,
}

impl Network {
    pub(super) fn new(
        context: &Arc<Context>,
        log: RaftLog,
        link: Link,
        start_sender: StartSender,
    ) -> Arc<Network> {
        Arc::new(Network {
            context: Arc::clone(context),
            link,
            start_sender,
            log: Mutex::new(Some(log)),
            rollbacks: watch::Sender::new(()),
            started: Instant::now(),
            own_address: Mutex::new((String::new(), Source::Fallback)),
            peers: RwLock::default(),
            generation: Arc::default(),
            routes: RwLock::default(),
            requests: AwaitedReplies::default(),
            membership_questions: AwaitedReplies::default(),
            lookups: Lookups::default(),
            init_exchange: InitExchange::default(),
            snapshots: SnapshotQueue::new(context.settings.limits),
            inbound_bytes: Arc::new(Semaphore::new(context.settings.limits.inbound_bytes as usize)),
            has_queued: AtomicBool::new(false),
            is_meeting: AtomicBool::new(false),
            ticked: Mutex::default(),
        })
    }

    pub(crate) fn context(&self) -> &Arc<Context> {
        &self.context
    }

    pub(super) fn transport(&self) -> &dyn AnyTransport {
        &*self.link.transport
    }

    #[cfg(feature = "tls")]
    pub(crate) fn tls(&self) -> Option<&crate::network::tls::Tls> {
        self.link.tls.as_ref()
    }

    pub(super) fn lookups(&self) -> &Lookups {
        &self.lookups
    }

    pub(super) fn init_exchange(&self) -> &InitExchange {
        &self.init_exchange
    }

    pub(super) fn snapshots(&self) -> &SnapshotQueue {
        &self.snapshots
    }

    pub(super) fn inbound_bytes(&self) -> Arc<Semaphore> {
        Arc::clone(&self.inbound_bytes)
    }

    pub(crate) fn release_log(&self) {
        let log = self.log.lock().take();
        drop(log);
    }

    /// Whether no group in the log, running or not, has entries that were made in this directory.
    pub(super) fn is_blank(&self) -> bool {
        let Some(log) = self.log.lock().clone() else { return false };
        let is_empty = |id: u64| log.group(id).is_none_or(|group| group.last_index() == Ok(0));
        log.groups().into_iter().all(|id| self.context.incarnations.is_restored(id) || is_empty(id))
    }

    /// The groups in the log, running or not, that have entries and this member, in ascending
    /// order.
    fn groups_with(&self, member: u64) -> impl Iterator<Item = u64> {
        let log = self.log.lock().clone();
        let ids = log.iter().flat_map(RaftLog::groups).collect::<Vec<_>>();
        ids.into_iter().filter(move |id| {
            let group =
                log.as_ref().and_then(|log| log.group(*id)).filter(|group| group.last_index() != Ok(0));
            let conf = group.map(|group| group.conf_state()).unwrap_or_default();
            [conf.voters, conf.learners, conf.voters_outgoing].iter().any(|ids| ids.contains(&member))
        })
    }

    /// The histories that a member is most likely to know too: those of the groups with it, and
    /// then any others, because a deleted or empty replica no longer knows its members.
    pub(super) fn histories_with(&self, member: u64) -> Vec<HistoryId> {
        let mut known = self.context.incarnations.histories();
        let common = self.groups_with(member).filter_map(|id| known.remove(&id));
        let common: Vec<_> = common.take(MAX_HISTORIES).collect();
        common.into_iter().chain(known.into_values()).take(MAX_HISTORIES).collect()
    }

    /// Takes a start of this host that a peer remembers, and declares all data lost if the
    /// directory has forgotten it.
    pub(super) fn check_rollback(&self, peer: u64, remembered: Start) {
        let context = &self.context;
        if let Err(why) = context.set_aside.check_rollback(remembered) {
            context.troubles.record(
                TroubleReason::Storage,
                format_args!("a log that was set aside is outdated; never put it back: {why}"),
            );
        }
        let log = self.log.lock().clone();
        let may_exist = |group| log.as_ref().is_none_or(|log| log.group(group).is_some());
        if context.incarnations.check_rollback(remembered, may_exist) {
            event!(error, "this directory was rolled back", member = context.id, peer = peer);
            context.troubles.record(TroubleReason::LostData, format_args!(
                "member {peer} has met a later start of this directory, which was therefore rolled back or cloned"
            ));
            context.sync_identity_soon();
            self.rollbacks.send_replace(());
        }
    }

    /// Completes at the next rollback. The host then shows another start, and a peer that is still
    /// connected to the earlier one would take it for a second process.
    pub(super) fn next_rollback(&self) -> impl Future<Output = ()> + use<> {
        let mut rollbacks = self.rollbacks.subscribe();
        async move { rollbacks.changed().await.unwrap_or_default() }
    }

    pub(super) fn peer(&self, id: u64) -> Option<Arc<Peer>> {
        self.peers.read().get(&id).cloned()
    }

    /// The members that have an address, in ascending order.
    pub(crate) fn peer_ids(&self) -> Vec<u64> {
        self.peers.read().keys().copied().collect()
    }

    /// A counter that changes whenever a member's address or application version does.
    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    pub(crate) fn address(&self, id: u64) -> Option<String> {
        self.sourced_address(id).map(|(address, _)| address)
    }

    pub(crate) fn sourced_address(&self, id: u64) -> Option<(String, Source)> {
        if id == self.context.id {
            return Some(self.own_address.lock().clone());
        }
        self.peer(id).map(|peer| peer.sourced_address())
    }

    /// Adds a member or changes its address. Connections to a superseded address are closed.
    pub(crate) fn set_address(self: &Arc<Self>, id: u64, address: String, source: Source) {
        if id == self.context.id {
            let mut own = self.own_address.lock();
            match source {
                Source::Configured | Source::Set => *own = (address, source),
                // The group has stored a different address for this member. Keep the local one, but
                // demote it from `Set`, so that this host does not propose it over the group's.
                Source::Replicated if own.0 != address => own.1 = Source::Configured,
                Source::Replicated | Source::Fallback | Source::Introduced => return,
            }
            self.generation.fetch_add(1, Ordering::Release);
            return;
        }
        let mut peers = self.peers.write();
        if let Some(peer) = peers.get(&id) {
            return peer.set_address(address, source);
        }
        let unreachable = self.context.metrics.peer_unreachable(id);
        let peer = Peer::new(
            id,
            (address, source),
            Arc::clone(&self.generation),
            unreachable,
            &self.context.settings.limits,
        );
        peers.insert(id, Arc::clone(&peer));
        drop(peers);
        self.generation.fetch_add(1, Ordering::Release);
        for lane in Lane::ALL {
            (self.start_sender)(self, Arc::clone(&peer), lane);
        }
    }

    /// `None` if there has been no handshake with the member since this host started.
    pub(crate) fn application_version(&self, id: u64) -> Option<u32> {
        if id == self.context.id {
            return Some(self.context.settings.application_version);
        }
        self.peer(id)?.application_version()
    }

    /// The address that a member advertises, if this host is connected to it there.
    pub(crate) fn confirmed_address(&self, id: u64) -> Option<String> {
        self.peer(id)?.confirmed_address()
    }

    /// Why a member is unreachable, if it is known to be.
    pub(crate) fn error(&self, id: u64) -> Option<String> {
        match self.peer(id) {
            Some(peer) => peer.error(),
            None => (id != self.context.id).then(|| "its address is not known".to_owned()),
        }
    }

    #[cfg(feature = "admin")]
    pub(crate) fn set_listed(&self, id: u64, is_listed: bool) {
        self.peer(id).inspect(|peer| peer.set_listed(is_listed));
    }

    /// Whether this host is neither listed nor a member of a group here.
    pub(crate) fn is_former(&self, id: u64) -> bool {
        self.peer(id).is_some_and(|peer| peer.is_former())
    }

    #[cfg(feature = "admin")]
    pub(crate) fn is_connected(&self, id: u64) -> bool {
        self.peer(id).is_some_and(|peer| peer.connected_start().is_some())
    }

    pub(crate) fn is_listening(&self, id: u64) -> bool {
        self.peer(id).is_some_and(|peer| peer.is_listening())
    }

    /// Calls a member without waiting for the reconnect backoff, unless it is connected.
    pub(crate) fn retry_now(&self, id: u64) {
        if let Some(peer) = self.peer(id) {
            peer.retry_now();
        }
    }

    /// Calls every listed member, and waits briefly for each to answer or to fail. Those that have
    /// not answered are called again in the background.
    pub(crate) async fn meet_peers(&self) {
        let peers: Vec<_> = self.peers.read().values().cloned().collect();
        if !self.is_meeting.swap(true, Ordering::Relaxed) {
            self.context.tasks.spawn(keep_calling(peers.clone()));
        }
        let _interests: Vec<_> = peers.iter().cloned().map(Peer::register_interest).collect();
        let is_met = |peer: &Arc<Peer>| peer.application_version().is_some() || peer.error().is_some();
        while !peers.iter().all(is_met) && self.started.elapsed() < MEETING_PATIENCE {
            sleep(MEETING_POLL).await;
        }
    }

    pub(crate) fn keep_connected(&self, id: u64) -> Option<Interest> {
        self.peer(id).map(Peer::register_interest)
    }

    /// Like [`Network::send`], but the frame waits for [`Network::flush`], with which a driver ends
    /// its turn.
    pub(crate) fn queue(&self, to: u64, frame: &Frame) -> bool {
        let is_queued = !hooks::takes(RareBranch::FullSendQueue)
            && self.peers.read().get(&to).is_some_and(|peer| peer.queue(Lane::of(frame)).push(frame));
        self.has_queued.store(true, Ordering::Release);
        is_queued
    }

    /// Sends the queued frames, and the queued heartbeats in one frame for each peer.
    pub(crate) fn flush(&self) {
        if self.has_queued.swap(false, Ordering::AcqRel) {
            self.peers.read().values().for_each(|peer| peer.flush());
        }
    }

    /// Sends a frame to a member without waiting. Returns false if the frame was dropped.
    pub(crate) fn send(&self, to: u64, frame: Frame) -> bool {
        !hooks::takes(RareBranch::FullSendQueue)
            && self.peers.read().get(&to).is_some_and(|peer| peer.send(frame))
    }

    pub(crate) fn set_route(&self, group: u64, route: Route) {
        self.routes.write().insert(group, route);
    }

    pub(crate) fn remove_route(&self, group: u64) {
        self.routes.write().remove(&group);
    }

    pub(crate) fn route(&self, group: u64) -> Option<Route> {
        self.routes.read().get(&group).cloned()
    }

    pub(super) fn has_cluster_id(&self) -> bool {
        self.routes.read().values().any(|route| route.stamp().cluster_id.is_some())
    }

    /// Sends an admin request to a member, which may no longer be the leader.
    pub(crate) fn request(
        &self,
        to: u64,
        group: u64,
        stamp: Stamp,
        request: Request,
    ) -> oneshot::Receiver<Reply> {
        let number = random_id();
        let receiver = self.requests.expect_reply(number);
        if !self.send(to, Frame { group, stamp, body: Body::AdminRequest { number, request } }) {
            self.complete_request(number, Reply::Retry(format!("member {to} cannot be reached")));
        }
        receiver
    }

    /// Asks hosts whether this one is a member of a group. There is a reply only if it is not.
    ///
    /// The question has a random replica id as its sender. The answer is addressed to that id, so
    /// it cannot be one to an earlier question.
    pub(crate) fn ask_membership(
        &self,
        hosts: &[u64],
        group: u64,
        cluster_id: Option<ClusterId>,
    ) -> oneshot::Receiver<ForkEvidence> {
        let asker = ReplicaId::from_hash(random_id());
        let receiver = self.membership_questions.expect_reply(asker.number());
        let stamp = Stamp { cluster_id, sender: Some(asker), to: Addressee::Nobody };
        for host in hosts {
            self.send(*host, Frame { group, stamp, body: Body::Registration(Registration::AskMembership) });
        }
        receiver
    }

    /// Completes [`Network::ask_membership`] if this frame answers it.
    pub(super) fn check_membership_answer(&self, frame: &Frame) {
        if let Body::Registration(Registration::NotAMember(evidence)) = frame.body
            && let Addressee::Replica(asker) = frame.stamp.to
        {
            self.membership_questions.complete(asker.number(), evidence);
        }
    }

    pub(super) fn complete_request(&self, number: u64, reply: Reply) {
        self.requests.complete(number, reply);
    }

    /// Reports a frame that was certainly not sent, so that its origin can retry early.
    pub(super) fn report_unsent(&self, to: u64, frame: Frame) {
        let kind = match frame.body {
            Body::Raft(message) if message.get_msg_type() == MessageType::MsgAppend => {
                EventKind::Unreachable { to }
            }
            Body::Command(entry) => match CommandHeader::of(&entry) {
                Some(CommandHeader { session, number, .. }) => {
                    EventKind::Rejected { session, number, refusal: None }
                }
                None => return,
            },
            Body::AdminRequest { number, .. } => {
                let why = format!("member {to} cannot be reached");
                return self.complete_request(number, Reply::Retry(why));
            }
            Body::GroupLookup(GroupLookup::Question { number }) => {
                return self.lookups.record_answer(number, to, None);
            }
            _ => return,
        };
        if let Some(route) = self.route(frame.group) {
            route.try_send(kind);
        }
    }
}

/// Calls each peer until it has answered once, because only a peer can show that the directory is
/// an image. A group that has removed this member never calls it.
async fn keep_calling(mut peers: Vec<Arc<Peer>>) {
    while !peers.is_empty() {
        sleep(MEETING_RETRY).await;
        peers.retain(|peer| peer.application_version().is_none());
        peers.iter().for_each(|peer| peer.retry_now());
    }
}

/// Merged heartbeats. The peer notices a dropped frame by its number, so none is reported here.
impl Network {
    pub(crate) fn queue_heartbeat(&self, to: u64, heartbeat: Heartbeat) {
        if let Some(peer) = self.peers.read().get(&to) {
            peer.heartbeats().push(heartbeat, |frame| _ = peer.send(frame));
            self.has_queued.store(true, Ordering::Release);
        }
    }

    /// Sends a host heartbeat once every driver has ticked. The host thus falls silent if any
    /// driver is blocked, and the groups of that driver get other leaders. Returns the ticks of
    /// this driver since the last host heartbeat.
    pub(crate) fn driver_ticked(&self, driver: usize) -> u64 {
        let mut ticked = self.ticked.lock();
        let silence = *ticked.entry(driver).and_modify(|ticks| *ticks += 1).or_insert(1);
        if ticked.len() == self.context.settings.drivers {
            ticked.clear();
            self.send_host_heartbeats();
            return 0;
        }
        silence
    }

    fn send_host_heartbeats(&self) {
        let report = self.context.balancer.tick();
        let is_short_of_space = self.context.disk_space.is_short(self.context.id);
        for peer in self.peers.read().values().filter(|peer| peer.has_interest()) {
            // Frames would pile up for a peer that has never answered.
            if peer.application_version().is_none() {
                continue;
            }
            peer.heartbeats().send_host_heartbeat(|frame| _ = peer.send(frame));
            if let Some(report) = report {
                peer.send(Frame { group: 0, stamp: Stamp::default(), body: Body::HostReport(report) });
            }
            if is_short_of_space {
                peer.send(Frame { group: 0, stamp: Stamp::default(), body: Body::ShortOfSpace });
            }
        }
    }

    pub(crate) fn received_heartbeats(&self) -> Vec<(u64, Received)> {
        self.peers.read().iter().map(|(id, peer)| (*id, peer.heartbeats().received())).collect()
    }
}
