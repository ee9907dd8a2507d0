//! The events that connections and handles send to the driver of a group.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use seawall::raft::raft::eraftpb::{Message, MessageType};
use seawall::raft::{NodeResult, NodeStatus, RepairMessage, SnapshotReceiving};
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::time::Instant;

use super::inbox::{Batches, InboxSender};
use crate::identity::{Awaited, FrameKind, ReservationKey, SenderLog};
use crate::wire::admin_request::{Request, Responder};
use crate::wire::group_lookup::Whereabouts;
use crate::wire::heartbeat::{Heartbeat, HeartbeatKind};
use crate::wire::load::Load;
use crate::wire::registration::Registration;
use crate::wire::stamp::{FrameSender, ReplicaId, Stamp};

/// The destination of a running group's events: its driver's inbox, and the group's index (`slot`)
/// in that driver's table of groups.
#[derive(Clone)]
pub(crate) struct Route(Arc<Destination>);

struct Destination {
    driver: InboxSender<Event>,
    slot: usize,
    /// The stamp of a frame to no replica in particular, for connections and handles.
    stamp: Mutex<Stamp>,
}

pub(crate) struct Event {
    pub(crate) slot: usize,
    pub(crate) kind: EventKind,
    /// `None` for an event of this host.
    pub(crate) sender: Option<FrameSender>,
    /// The event's share of the host's limit on received bytes that wait for the drivers.
    _permit: Option<OwnedSemaphorePermit>,
}

#[allow(clippy::large_enum_variant)] // Most events are Raft's.
pub(crate) enum EventKind {
    Raft(Message),
    Repair(RepairMessage),
    Registration(Registration),
    /// `epoch` is that of the frame which carried the heartbeat, if the caller is a known member.
    Heartbeat {
        from: u64,
        epoch: Option<u64>,
        heartbeat: Heartbeat,
    },
    /// A heartbeat from the leader of a group with the same id, but another cluster id.
    Rival {
        leader: u64,
    },
    Founder(FounderCall),
    /// A follower forwards the data of an entry.
    Command {
        from: u64,
        entry: Vec<u8>,
    },
    /// A forwarded command was not appended. With a `refusal`, no leader will append it.
    Rejected {
        session: u128,
        number: u64,
        refusal: Option<String>,
    },
    Admin {
        request: Request,
        responder: Responder,
    },
    Load {
        from: u64,
        load: Load,
    },
    Digest {
        from: u64,
        index: u64,
        digest: u64,
    },
    Outvoted {
        from: u64,
        index: u64,
    },
    Trimmed {
        index: u64,
    },
    /// The data of the snapshot in this message is about to arrive.
    ReceiveSnapshot {
        message: Box<Message>,
        reply: oneshot::Sender<NodeResult<SnapshotReceiving>>,
    },
    /// A snapshot that was postponed can be sent now.
    SnapshotSeat(Seat),
    SnapshotSent {
        to: u64,
        delivered: bool,
    },
    /// An append for the member `to` was dropped.
    Unreachable {
        to: u64,
    },
    Report {
        reply: oneshot::Sender<Report>,
    },
    /// Another host asks where the group is.
    Locate {
        responder: Box<dyn FnOnce(Whereabouts) + Send>,
    },
    /// Check now, instead of at the next tick, whether another member should lead.
    PlaceLeader,
    /// Hand over leadership and stop this replica.
    Stop,
}

/// The steps of [`init`](crate::init) on a replica. One that is no longer unused drops the reply.
pub(crate) enum FounderCall {
    /// Replies with the replica's id, which is not durable yet.
    Reserve { key: ReservationKey, reply: oneshot::Sender<ReplicaId> },
    /// Stops the Raft node of the replica with this id from writing, and replies with its term.
    Pause { replica: ReplicaId, reply: oneshot::Sender<u64> },
    /// Starts the paused node again from its log.
    Resume,
}

/// The right to wait with an open snapshot for a transfer to one member.
pub(crate) struct Seat {
    receiver: u64,
    _permit: Option<OwnedSemaphorePermit>,
}

impl Seat {
    pub(crate) fn new(receiver: u64, permit: Option<OwnedSemaphorePermit>) -> Seat {
        Seat { receiver, _permit: permit }
    }

    pub(crate) fn receiver(&self) -> u64 {
        self.receiver
    }
}

/// The driver's part of a [`Status`](crate::Status).
pub(crate) struct Report {
    pub(crate) node: NodeStatus,
    pub(crate) is_quiescent: bool,
    pub(crate) awaited: Option<Awaited>,
    pub(crate) has_registry: bool,
    /// The members that have lately answered with a replica that is not registered.
    pub(crate) unregistered: Vec<u64>,
    /// Whether the registry names another replica for one of them, whose data is then lost.
    pub(crate) is_any_replaced: bool,
    /// The members whose registered replica has not answered lately.
    pub(crate) silent: Vec<u64>,
    /// When the leader last changed.
    pub(crate) since: Instant,
    /// The apply lag of the members that have one, this member included.
    pub(crate) lags: Vec<(u64, Duration)>,
    /// The members whose state digest differs, with the index of the comparison.
    pub(crate) diverged: Vec<(u64, u64)>,
}

impl Route {
    pub(crate) fn new(driver: InboxSender<Event>, slot: usize) -> Route {
        Route(Arc::new(Destination { driver, slot, stamp: Mutex::default() }))
    }

    pub(crate) fn stamp(&self) -> Stamp {
        *self.0.stamp.lock()
    }

    pub(crate) fn set_stamp(&self, stamp: Stamp) {
        *self.0.stamp.lock() = stamp;
    }

    /// Waits for space in the driver's inbox. The event is dropped if the driver has stopped.
    pub(crate) async fn send(&self, kind: EventKind) {
        self.0.driver.send(vec![self.local_event(kind)]).await;
    }

    /// Drops the event if the driver's inbox is full.
    pub(crate) fn try_send(&self, kind: EventKind) {
        self.0.driver.try_send(vec![self.local_event(kind)]);
    }

    fn local_event(&self, kind: EventKind) -> Event {
        Event { slot: self.0.slot, kind, sender: None, _permit: None }
    }

    /// Adds the content of a peer's frame to the events that a connection is about to hand over.
    pub(crate) fn deliver(
        &self,
        deliveries: &mut Batches<Event>,
        sender: FrameSender,
        kind: EventKind,
        permit: Option<OwnedSemaphorePermit>,
    ) {
        deliveries
            .push(&self.0.driver, Event { slot: self.0.slot, kind, sender: Some(sender), _permit: permit });
    }
}

impl EventKind {
    /// The part that the event plays in Raft, if a peer has sent it.
    pub(crate) fn frame_kind(&self) -> FrameKind {
        match self {
            EventKind::Raft(message) => match message.get_msg_type() {
                MessageType::MsgAppend
                | MessageType::MsgHeartbeat
                | MessageType::MsgSnapshot
                | MessageType::MsgTimeoutNow => FrameKind::LeaderRequest,
                MessageType::MsgRequestVote | MessageType::MsgRequestPreVote => FrameKind::VoteRequest,
                MessageType::MsgReadIndex | MessageType::MsgReadIndexResp => FrameKind::Other,
                _ => FrameKind::Response,
            },
            EventKind::Heartbeat { heartbeat, .. } => match heartbeat.kind {
                HeartbeatKind::Request | HeartbeatKind::Quiesce => FrameKind::LeaderRequest,
                HeartbeatKind::Response | HeartbeatKind::Quiesced => FrameKind::Response,
                HeartbeatKind::Wake => FrameKind::Other,
            },
            EventKind::ReceiveSnapshot { .. } => FrameKind::LeaderRequest,
            EventKind::Repair(_)
            | EventKind::Digest { .. }
            | EventKind::Outvoted { .. }
            | EventKind::Load { .. } => FrameKind::Response,
            EventKind::Registration(message) => FrameKind::Registration(*message),
            _ => FrameKind::Other,
        }
    }

    /// The sender's term and last entry, if the event is a leader's or a candidate's request.
    pub(crate) fn sender_log(&self) -> Option<SenderLog> {
        if !matches!(self.frame_kind(), FrameKind::LeaderRequest | FrameKind::VoteRequest) {
            return None;
        }
        let of_message = |m: &Message| SenderLog { term: m.term, last_term: m.log_term, last_index: m.index };
        match self {
            EventKind::Raft(message) => Some(of_message(message)),
            EventKind::ReceiveSnapshot { message, .. } => Some(of_message(message)),
            EventKind::Heartbeat { heartbeat, .. } => {
                Some(SenderLog { term: heartbeat.term, last_term: 0, last_index: 0 })
            }
            _ => None,
        }
    }
}
